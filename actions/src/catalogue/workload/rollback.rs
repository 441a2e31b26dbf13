//! `rollback` returns a workload to the pod template of an earlier revision.

use super::rolled_back::was_rolled_back;
use crate::catalogue::change::{is_empty_collection, strategic_patch};
use crate::catalogue::planning::running_on_target;
use crate::catalogue::prelude::*;
use crate::catalogue::previous_release::{
    OwnChanges, RollbackTarget, is_uncertain, own_changes, patches_template, previous_release,
    previous_release_where,
};
use crate::policy::Access;
use crate::watcher::release_digest;
use cluster::objects::{PodRevision, canonical, without_restart};
use cluster::views::{Workload, core::PodTemplateSpec, typed};
use cluster::{Cluster, owner};
use jiff::Timestamp;
use ledger::{IncidentFilter, Ledger};
use model::incident::Group;
use model::{Danger, ImageRef, Keys, Kind, ReleaseHistory, Request, Target, UndoWhen, WORKLOADS};
use text::mask::is_image;

/// How many of a workload's newest incidents Petrel compares with its revisions.
const MAX_INCIDENTS: u32 = 100;

pub struct Rollback;

const DEFINITION: Definition = Definition {
    name: action_name::ROLLBACK,
    about: "Go back to an earlier revision of a workload's pods",
    targets: Targets { kinds: WORKLOADS.names, refusal: "has no revisions to go back to", many: false },
    parameters: &[
        Parameter::option(
            "to",
            ValueKind::Count(1..=999_999),
            "The revision, as `describe` lists it; by default the last healthy release",
        ),
        TEMPORARY,
    ],
    example: "rollback deploy/checkout --to 41 -n shop -c prod-eu --why \"errors since the release\"",
    risk: Risk::High,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
    ],
};

#[derive(Deserialize)]
struct RollbackParameters {
    to: Option<u64>,
}

impl Action for Rollback {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn is_relative(&self, parameters: &Value) -> bool {
        matches!(read_parameters(parameters), Ok(RollbackParameters { to: None }))
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let RollbackParameters { to } = read_parameters(context.parameters)?;
    let subject = LiveTarget::read(&context).await?;
    subject.ensure_not_paused("roll back")?;
    let history = WorkloadHistory::read(context.ledger, &subject).await?;
    let WorkloadHistory { revisions, own_changes, .. } = &history;
    let previous = previous_release(&subject.object, revisions, &own_changes.short_lived);
    let unhealthy = previous
        .as_ref()
        .filter(|one| to.is_none() && history.was_unhealthy(&subject, one))
        .map(|one| one.revision);
    let release = match to {
        Some(to) => RollbackTarget::of(find_revision(revisions, to).map_err(|why| refusal(&subject, &why))?),
        None => history.last_healthy(&subject)?,
    };
    let wanted = release.revision;
    let mut draft = draft_rollback(&subject, &release).await?;
    let is_in_doubt =
        is_uncertain(&subject.object, revisions, wanted) || own_changes.may_have_used(revisions, wanted);
    if to.is_none() && is_in_doubt {
        let doubt = Danger::RevisionInDoubt { revision: wanted.number };
        draft.blast.demand_approval(doubt);
    }
    if to.is_none() && running_on_target(&context).await?.iter().any(changes_pods_temporarily) {
        draft.blast.notes.insert(0, Note::TemporaryRelease);
    }
    if let Some(unhealthy) = unhealthy {
        warn_of_unhealthy(&subject, revisions, unhealthy, wanted, &mut draft.blast);
    }
    warn_of_faults(context, &subject, &history, &release, to, &mut draft.blast).await;
    apply_time_limit(context, draft.plan(context, &subject)?).await
}

/// Returns the revision to which `rollback` without `--to` goes, for rules and advice. Fails also if
/// that revision was itself rolled back, because only a person may bring it back.
pub async fn rollback_revision(cluster: &Cluster, ledger: Option<&Ledger>, target: &Target) -> Result<u64> {
    let reference = owner::object(target.namespace.as_deref(), &target.kind, &target.name)
        .ok_or_else(|| PlanError::Invalid(format!("a {} has no revisions to go back to", target.kind)))?;
    let object = cluster.get_with_template(&reference).await?;
    let subject = LiveTarget::new(cluster, reference, object, target.clone());
    let history = WorkloadHistory::read(ledger, &subject).await?;
    let release = history.last_healthy(&subject)?;
    let revision = release.revision.number;
    if history.was_rolled_back(&subject, &release) {
        return Err(refusal(&subject, &Danger::RevisionWasRolledBack { revision }.to_string()));
    }
    Ok(revision)
}

fn refusal(subject: &LiveTarget, why: &str) -> PlanError {
    PlanError::Invalid(format!("{}: {why}", subject.kind_and_name()))
}

fn changes_pods_temporarily(Request { plan, .. }: &Request) -> bool {
    (plan.flow.undo == UndoWhen::Always || plan.is_drill()) && plan.steps.iter().any(patches_template)
}

/// The past of a workload, according to the cluster and to Petrel's database.
struct WorkloadHistory<'a> {
    revisions: Vec<PodRevision>,
    own_changes: OwnChanges,
    /// What the watcher has seen, and the keys of its digests. `None` without a database.
    seen: Option<(ReleaseHistory, &'a Keys)>,
}

impl<'a> WorkloadHistory<'a> {
    async fn read(ledger: Option<&'a Ledger>, subject: &LiveTarget) -> Result<WorkloadHistory<'a>> {
        let revisions = subject.workload.revisions(&subject.cluster).await?;
        let own_changes = own_changes(ledger, subject).await?;
        let seen = match ledger {
            Some(ledger) => Some((ledger.inventory().release_history(&subject.target).await?, ledger.keys())),
            None => None,
        };
        Ok(WorkloadHistory { revisions, own_changes, seen })
    }

    /// Chooses the target of a rollback without `--to`.
    fn last_healthy(&self, subject: &LiveTarget) -> Result<RollbackTarget<'_>> {
        let (object, revisions, short_lived) =
            (&subject.object, &self.revisions, &self.own_changes.short_lived);
        let why_not = || match previous_release(object, revisions, short_lived) {
            Some(previous) => format!(
                "no earlier release was healthy; to go back anyway, add --to {}",
                previous.revision.number
            ),
            None => no_release_text(&subject.workload, revisions),
        };
        previous_release_where(object, revisions, short_lived, |one| !self.was_unhealthy(subject, one))
            .ok_or_else(|| refusal(subject, &why_not()))
    }

    /// If Petrel has not seen the release, it counts as unhealthy if its rollout never completed.
    fn was_unhealthy(&self, subject: &LiveTarget, release: &RollbackTarget<'_>) -> bool {
        let was_healthy = self.seen.as_ref().and_then(|(seen, keys)| {
            let digest = release_digest(keys, subject.workload.uid().unwrap_or_default(), &release.template);
            seen.was_healthy(&digest, &Vec::from_iter(release.revision.numbers()))
        });
        // A Rollout keeps old pods on purpose.
        let has_older_pods = subject.workload.kind == Kind::Deployment
            && self.revisions.iter().any(|one| one.number < release.revision.number && one.pods > 0);
        // A quick fix can come before the verdict about a release.
        let mut blamed = self.own_changes.rolled_back.iter().filter(|earlier| earlier.was_blamed);
        blamed.any(|earlier| earlier.number == release.revision.number)
            || !was_healthy.unwrap_or(!has_older_pods)
    }

    fn was_rolled_back(&self, subject: &LiveTarget, release: &RollbackTarget<'_>) -> bool {
        let RollbackTarget { revision, template } = release;
        self.own_changes.rolled_back.iter().any(|earlier| earlier.number == revision.number)
            || was_rolled_back(&self.revisions, revision, template, &canonical(subject.template()))
    }
}

/// Says that the rollback skips the previous release, which was `unhealthy`.
fn warn_of_unhealthy(
    subject: &LiveTarget,
    revisions: &[PodRevision],
    unhealthy: &PodRevision,
    wanted: &PodRevision,
    blast: &mut BlastRadius,
) {
    let (skipped, number) = (unhealthy.number, wanted.number);
    blast.notes.push(Note::SkipsRevision { skipped });
    // Without this, each repetition of a rollback would go one release further back.
    if was_rolled_back(revisions, unhealthy, &unhealthy.template, &canonical(subject.template())) {
        let why = Danger::AlreadyRolledBack { skipped, revision: number };
        blast.demand_approval(why);
    }
}

/// Drafts the rollback to `release` with a dry run. Fails if the workload already runs this
/// release, or if the patch has no effect.
async fn draft_rollback(subject: &LiveTarget, release: &RollbackTarget<'_>) -> Result<Draft> {
    let (wanted, template) = (release.revision, &release.template);
    let (number, current) = (wanted.number, canonical(subject.template()));
    if *template == current {
        return Err(PlanError::Nothing(format!(
            "{} runs revision {number} already",
            subject.kind_and_name()
        )));
    }
    let change = json!({"spec": {"template": strategic_patch(&current, template)}});
    let mut draft = Draft::rollout(subject, PatchKind::Strategic, change).await?;
    let (restored, blast) = (canonical(cluster::objects::template(&draft.after)), &mut draft.blast);
    if !is_subset(template, &restored) {
        let doubt = format!("a dry run shows that revision {number} cannot be restored exactly");
        if restored == current {
            return Err(PlanError::Invalid(format!("{doubt}; use set-image or set-resources")));
        }
        let warning = Danger::RevisionNotExact { revision: number };
        blast.demand_approval(warning);
    } else if *template == wanted.template {
        // Do not count pods that still run the wanted revision, as in a stuck rollout. The rollback
        // does not replace them. Count at least one, because the release may soon create a pod.
        blast.pods = blast.pods.saturating_sub(wanted.pods).max(1).min(blast.pods);
    }
    if *template != wanted.template {
        blast.notes.push(Note::ReleasedDuringTemporary { number });
    }
    // After an earlier rollback, the revision has the cause of the release that was rolled back.
    if !wanted.cause.is_empty() && wanted.earlier.is_empty() {
        blast.quotes.push((format!("Revision {number}"), wanted.cause.clone()));
    }
    let images = image_conditions(subject, &draft.after);
    draft.verify_rollout_or(subject, images);
    let pods = super::replaced_pods(draft.blast.pods);
    draft.summary = format!("roll back {} to revision {number} ({pods})", subject.kind_and_name());
    Ok(draft)
}

/// Warns if `release` was rolled back before, or if an incident began while it was running.
/// Demands approval if the revision was rolled back before and `--to` is missing. This replaces an
/// earlier reason for approval. `to` is the value of `--to`.
async fn warn_of_faults(
    context: PlanContext<'_>,
    subject: &LiveTarget,
    history: &WorkloadHistory<'_>,
    release: &RollbackTarget<'_>,
    to: Option<u64>,
    blast: &mut BlastRadius,
) {
    let WorkloadHistory { revisions, own_changes, .. } = history;
    let (wanted, current) = (release.revision, canonical(subject.template()));
    let number = wanted.number;
    let tag = restored_tag(&wanted.template, &current).map(|tag| format!(" ({tag})")).unwrap_or_default();
    let earlier = own_changes.rolled_back.iter().find(|earlier| earlier.number == number);
    if history.was_rolled_back(subject, release) {
        let by = earlier.map(|earlier| {
            format!(" by request {} at {}", earlier.by.short(), model::format_time(earlier.at))
        });
        let warning = Note::WasRolledBack { by: by.unwrap_or_default(), number, tag: tag.clone() };
        blast.notes.insert(0, warning);
        // Require approval, so that a person reads this warning before the rollback.
        // A request with `--to` needs none, because it names the revision.
        if to.is_none() {
            blast.approval_reason = Some(Danger::RevisionWasRolledBack { revision: number });
        }
    } else if had_incident(revisions, wanted, &incident_starts(context).await) {
        // The note gives no details of the incident, because some readers of the request may not be
        // allowed to read the incident.
        blast.notes.push(Note::IncidentDuringRelease { number, tag: tag.clone() });
    }
}

/// Returns the image tag that the template `wanted` brings back, such as `3.1.0`. Returns `None`
/// unless exactly one image differs from `current`, and that image has a tag and no digest.
fn restored_tag(wanted: &Value, current: &Value) -> Option<String> {
    let [mut changed, current] = [wanted, current].map(|template| {
        let pod = typed::<PodTemplateSpec>(template).spec.unwrap_or_default();
        Vec::from_iter(pod.containers.into_iter().filter_map(|container| container.image))
    });
    changed.retain(|image| !current.contains(image));
    let [image] = changed.as_slice() else { return None };
    ImageRef::parse(image).tag.filter(|_| is_image(image)).map(String::from)
}

/// Returns conditions that check each container's image, to verify a rollback that starts no
/// rollout. The conditions omit the rest of the template, because it could contain secrets.
fn image_conditions(subject: &LiveTarget, after: &Value) -> Vec<Condition> {
    let containers = Workload::of(subject.workload.kind, after).pod_spec.containers.into_iter().enumerate();
    containers
        .map(|(index, container)| Condition::Field {
            object: subject.reference.clone(),
            pointer: format!("/spec/template/spec/containers/{index}/image"),
            equals: container.image.into(),
        })
        .collect()
}

/// Returns true if the pod template `after` contains all values of the template `wanted`.
/// The server may add defaults that an old revision does not have.
fn is_subset(wanted: &Value, after: &Value) -> bool {
    match (wanted, after) {
        (Value::Object(wanted), Value::Object(after)) => {
            wanted.iter().all(|(key, wanted)| match after.get(key) {
                Some(after) => is_subset(wanted, after),
                None => wanted.is_null() || is_empty_collection(key, wanted),
            })
        }
        (Value::Array(wanted), Value::Array(after)) => {
            wanted.len() == after.len()
                && wanted.iter().zip(after).all(|(wanted, after)| is_subset(wanted, after))
        }
        (wanted, after) => wanted == after,
    }
}

/// Returns the revision that has this number, or had it before the workload returned to it.
fn find_revision(revisions: &[PodRevision], to: u64) -> Result<&PodRevision, String> {
    let found = revisions.iter().find(|revision| revision.numbers().any(|number| number == to));
    found.ok_or_else(|| format!("there is no revision {to}; there are {}", list_numbers(revisions)))
}

/// Explains why a workload has no previous release to return to.
fn no_release_text(workload: &Workload, revisions: &[PodRevision]) -> String {
    match revisions {
        [] | [_] => "there is no earlier revision".to_string(),
        _ if workload.kind != Kind::Deployment => format!(
            "Petrel cannot tell whether one of the revisions {} is an earlier release; use set-image, \
             or choose a revision with --to",
            list_numbers(revisions)
        ),
        _ => format!(
            "there is no earlier release; revisions {} contain only the current release, restarts and \
             undone changes; use set-image, or choose one of these revisions with --to",
            list_numbers(revisions)
        ),
    }
}

fn list_numbers(revisions: &[PodRevision]) -> String {
    revisions.iter().map(|revision| revision.number.to_string()).collect::<Vec<_>>().join(", ")
}

/// Returns when the target's incidents began, or nothing if the requester may not read them (G13).
/// The digest does not cover notes, so a later incident does not invalidate an approval.
async fn incident_starts(context: PlanContext<'_>) -> Vec<Timestamp> {
    let target = context.target;
    let access = Access::events(&target.cluster, Access::describe(target).scope);
    let Some(ledger) = context.ledger.filter(|_| (context.may_read)(&access).is_ok()) else {
        return Vec::new();
    };
    let group = Group::Workload {
        cluster: Some(target.cluster.clone()),
        namespace: target.namespace.clone(),
        workload: model::event::Workload { kind: target.kind.clone(), name: target.name.clone() },
    };
    let filter = IncidentFilter { group: Some(group), limit: MAX_INCIDENTS, ..IncidentFilter::default() };
    match ledger.incidents().find_incidents(&filter).await {
        Ok(incidents) => incidents.iter().map(|(incident, _)| incident.times.began).collect(),
        Err(error) => {
            // Continue without the incidents. They only serve a warning, and must not block a
            // rollback.
            tracing::warn!(%error, "cannot read the incidents for the plan of a rollback");
            Vec::new()
        }
    }
}

/// Returns true if an incident began while the workload ran the revision `wanted`, or a restart of
/// it. Misses incidents after a rollback to that revision, because Kubernetes does not record the
/// time of a rollback.
fn had_incident(revisions: &[PodRevision], wanted: &PodRevision, starts: &[Timestamp]) -> bool {
    let mut by_age: Vec<&PodRevision> = revisions.iter().collect();
    by_age.sort_by_key(|revision| revision.age());
    let release = without_restart(&wanted.template);
    by_age.windows(2).any(|pair| {
        let (revision, next) = (pair[0], pair[1]);
        next.first() == revision.first() + 1
            && without_restart(&revision.template) == release
            && starts.iter().any(|start| (revision.created_at..next.created_at).contains(start))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: u64, image: &str) -> PodRevision {
        let (template, created_at) =
            (json!({"image": image}), Timestamp::from_second(number as i64).unwrap());
        PodRevision {
            name: String::new(),
            number,
            earlier: Vec::new(),
            template,
            cause: String::new(),
            pods: 0,
            created_at,
        }
    }

    fn restarted(number: u64, image: &str) -> PodRevision {
        let mut restarted = revision(number, image);
        restarted.template["metadata"] = json!({"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}});
        restarted
    }

    #[test]
    fn an_incident_belongs_to_the_release_that_was_running_when_it_began() {
        let blamed = |all: &[PodRevision], second: i64| -> Vec<u64> {
            let starts = [Timestamp::from_second(second).unwrap()];
            all.iter().filter(|one| had_incident(all, one, &starts)).map(|one| one.number).collect()
        };
        let all = [revision(1, "good"), revision(2, "broken"), restarted(3, "broken"), revision(4, "fixed")];
        assert_eq!(blamed(&all, 2), [2, 3], "a restart is the same release");
        assert!(blamed(&all, 0).is_empty() && blamed(&all, 4).is_empty());
        let again = PodRevision { number: 3, earlier: vec![1], ..revision(1, "a") };
        let all = [revision(2, "b"), again, revision(4, "c")];
        assert!(blamed(&all, 3).is_empty(), "nobody knows when revision 3 replaced revision 2");
    }

    #[test]
    fn with_a_number_that_revision_is_chosen_or_refused() {
        let revisions = [revision(1, "a"), revision(3, "b"), revision(4, "c")];
        assert_eq!(find_revision(&revisions, 1).unwrap().number, 1);
        let found = find_revision(&revisions, 2).err().unwrap();
        assert_eq!(found, "there is no revision 2; there are 1, 3, 4");
    }

    #[test]
    fn defaults_of_the_server_are_ignored_and_remaining_values_are_not() {
        let wanted = json!({"spec": {"containers": [{"name": "app", "image": "a:1"}]}});
        assert!(is_subset(
            &wanted,
            &json!({"spec": {"containers": [{"name": "app", "image": "a:1", "newDefault": true}], "other": 1}})
        ));
        assert!(!is_subset(&wanted, &json!({"spec": {"containers": [{"name": "app", "image": "a:2"}]}})));
        assert!(!is_subset(
            &wanted,
            &json!({"spec": {"containers": [{"name": "app", "image": "a:1"}, {"name": "proxy"}]}})
        ));
    }

    #[test]
    fn only_an_empty_collection_equals_a_missing_field() {
        assert!(is_subset(&json!({"env": [], "limits": {}}), &json!({})));
        assert!(!is_subset(&json!({"emptyDir": {}}), &json!({})));
    }
}
