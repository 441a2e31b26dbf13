//! `rollback` returns a workload to the pod template of an earlier revision.

use super::{change::strategic_patch, prelude::*};
use crate::cluster::ClusterError;
use crate::json::items;
use crate::objects::{PodRevision, STEP_ANNOTATION, canonical, revisions};
use crate::policy::Access;
use jiff::{SignedDuration, Timestamp};
use ledger::{
    IncidentFilter, LedgerError, RequestFilter, RequestState, UndoWhen, event::Workload, incident::Group,
};
use std::ops::RangeInclusive;

/// How many of a workload's newest incidents Petrel compares with its revisions.
const MAX_INCIDENTS: u32 = 100;
/// How many of a workload's newest requests Petrel compares with its revisions.
const MAX_REQUESTS: u32 = 100;
/// Tolerated difference between the clocks of Petrel and the cluster.
const SKEW: SignedDuration = SignedDuration::from_secs(5);

pub struct Rollback;

const DEFINITION: Definition = Definition {
    name: "rollback",
    about: "Go back to an earlier revision of a workload's pods",
    targets: Targets { kinds: &WORKLOADS, refusal: "has no revisions to go back to", many: false },
    parameters: &[
        Parameter::option(
            "to",
            Kind::Count(1..=999_999),
            "The revision, as `describe` lists it; by default the release before the current one",
        ),
        TEMPORARY,
    ],
    example: "rollback deploy/checkout --to 41 -n shop -c prod-eu --why \"errors since the release\"",
    risk: Risk::High,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
    ],
};

impl Action for Rollback {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn goes_back(&self, parameters: &Value) -> bool {
        parameters["to"].is_null()
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    subject.not_paused("roll back")?;
    let revisions = revisions(&subject.cluster, &subject.object).await?;
    let current = canonical(subject.template());
    let to = context.parameters["to"].as_u64();
    let attempts = attempts(context).await.map_err(|error| PlanError::Busy(error.to_string()))?;
    let mut useful =
        if to.is_none() { releases(&revisions, &current, was_undone(&subject)) } else { Vec::new() };
    useful.retain(|revision| revision.template == current || !is_attempt(&attempts, revision));
    let wanted = choose(&useful, &current, is_observed(&subject), None)
        .or_else(|_| choose(&revisions, &current, is_observed(&subject), to))
        .map_err(|why| PlanError::Invalid(format!("{}: {why}", subject.words())))?;
    if wanted.template == current {
        return Err(PlanError::Nothing(format!(
            "{} runs revision {} already",
            subject.words(),
            wanted.number
        )));
    }
    let change = json!({"spec": {"template": strategic_patch(&current, &wanted.template)}});
    let mut draft = Draft::rollout(&subject, PatchKind::Strategic, change).await?;
    if !is_in(&wanted.template, &canonical(&draft.after["spec"]["template"])) {
        return Err(PlanError::Invalid(format!(
            "a dry run shows that revision {} cannot be restored exactly; use set-image or set-resources",
            wanted.number
        )));
    }
    let blast = &mut draft.blast;
    // In a stuck rollout, some pods still run the wanted revision. The Deployment keeps them.
    blast.pods = blast.pods.saturating_sub(wanted.pods);
    if was_rolled_back(&revisions, wanted) || is_attempt(&attempts, wanted) {
        blast.notes.push(format!(
            "revision {} was itself rolled back before; choose another one with --to, unless its fault is fixed",
            wanted.number
        ));
        // Require approval, so that a person reads this warning before the rollback.
        // A request with `--to` needs none, because it names the revision.
        if to.is_none() {
            blast.with_person = Some(format!(
                "revision {0} was itself rolled back before; if its fault is fixed, add --to {0}",
                wanted.number
            ));
        }
    } else if had_incident(&revisions, wanted, &incident_starts(context).await) {
        // Name no details, because some readers of the request may not read the incident.
        blast.notes.push(format!(
            "an incident began while the release of revision {} was running; if that release caused it, choose another revision with --to",
            wanted.number
        ));
    }
    if to.is_none() {
        blast.notes.extend(doubts(&attempts, &revisions, wanted));
    }
    if !wanted.cause.is_empty() {
        blast.facts.push((format!("Revision {}", wanted.number), wanted.cause.clone()));
    }
    draft.risk = Risk::High;
    draft.conditions = subject.rollout_conditions(images_are(&subject, &draft.after));
    let pods = super::workload::replaced_pods(draft.blast.pods);
    draft.summary = format!("roll back {} to revision {} ({pods})", subject.words(), wanted.number);
    temporary(context, draft.plan(context, &subject)?).await
}

/// Returns the conditions for a rollback without a rollout: the containers have these images.
/// Petrel does not compare the complete template, because it could contain secrets.
fn images_are(subject: &LiveTarget, after: &Value) -> Vec<Condition> {
    let containers = items(&after["spec"]["template"]["spec"]["containers"]).enumerate();
    containers
        .map(|(index, container)| Condition::Field {
            object: subject.reference.clone(),
            pointer: format!("/spec/template/spec/containers/{index}/image"),
            equals: container["image"].clone(),
        })
        .collect()
}

/// Returns true if the new template contains everything of the wanted one.
/// The server may add defaults that an old revision does not have.
fn is_in(wanted: &Value, after: &Value) -> bool {
    match (wanted, after) {
        (Value::Object(wanted), Value::Object(after)) => {
            wanted.iter().all(|(key, wanted)| is_in(wanted, after.get(key).unwrap_or(&Value::Null)))
        }
        (Value::Array(wanted), Value::Array(after)) => {
            wanted.len() == after.len()
                && wanted.iter().zip(after).all(|(wanted, after)| is_in(wanted, after))
        }
        (wanted, after) => wanted == after,
    }
}

/// Returns true if the controller has created a revision of the current template.
fn is_observed(subject: &LiveTarget) -> bool {
    subject.object["status"]["observedGeneration"].as_i64()
        >= subject.object["metadata"]["generation"].as_i64()
}

/// Returns true if Petrel's last change of the workload was an undo.
fn was_undone(subject: &LiveTarget) -> bool {
    let step = subject.object["metadata"]["annotations"][STEP_ANNOTATION].as_str();
    step.is_some_and(|step| step.contains("/undo/"))
}

/// Leaves out revisions that would not help: those that differ from the current one only by a
/// restart, and after an undo, the attempts that Petrel has undone.
fn releases(revisions: &[PodRevision], current: &Value, was_undone: bool) -> Vec<PodRevision> {
    let age = |revision: &PodRevision| (revision.made, revision.first);
    let restored = revisions.iter().rfind(|revision| revision.template == *current).filter(|_| was_undone);
    let is_useless = |revision: &PodRevision| {
        without_restart(&revision.template) == without_restart(current)
            || restored.is_some_and(|restored| age(revision) > age(restored))
    };
    revisions.iter().filter(|one| one.template == *current || !is_useless(one)).cloned().collect()
}

/// A change of the pod template that was not meant to stay, or that failed.
struct Attempt {
    /// The patch of the template.
    change: Value,
    /// The time of its request.
    during: RangeInclusive<Timestamp>,
}

/// Returns the target's drills, temporary changes and failed changes that have ended.
async fn attempts(context: PlanContext<'_>) -> Result<Vec<Attempt>, LedgerError> {
    let Some(ledger) = context.ledger.filter(|_| context.target.kind == "Deployment") else {
        return Ok(Vec::new());
    };
    let filter = RequestFilter {
        targets: vec![context.target.key()],
        states: vec![RequestState::Succeeded, RequestState::RolledBack],
        limit: MAX_REQUESTS,
        ..RequestFilter::default()
    };
    let mut attempts = Vec::new();
    for request in ledger.requests(&filter).await? {
        let change = request.plan.steps.iter().find_map(|step| match step.shown() {
            Step::Patch { body, .. } => body.pointer("/spec/template").cloned(),
            _ => None,
        });
        let Some(change) = change else { continue };
        let is_temporary = request.plan.flow.undo == UndoWhen::Always;
        if request.state == RequestState::RolledBack
            || request.plan.fault().is_some()
            || is_temporary && !ledger.is_merged(request.id).await?
        {
            attempts.push(Attempt { change, during: request.created_at - SKEW..=request.updated_at + SKEW });
        }
    }
    Ok(attempts)
}

/// Returns true if a revision was created during an attempt, contains its change, and has never
/// been a release. A release shows as a use of the revision that no attempt explains.
fn is_attempt(attempts: &[Attempt], revision: &PodRevision) -> bool {
    let is_in_it = |attempt: &Attempt| has_change(&revision.template, &attempt.change);
    let mut origins = attempts.iter().filter(|one| one.during.contains(&revision.made) && is_in_it(one));
    origins.any(|origin| {
        // The undo of another attempt in the same time also returns to the revision.
        let explains = |one: &&Attempt| is_in_it(one) || origin.during.contains(one.during.start());
        revision.uses <= attempts.iter().filter(explains).count()
    })
}

/// Returns warnings if attempts make it uncertain that `wanted` is the previous release.
fn doubts(attempts: &[Attempt], revisions: &[PodRevision], wanted: &PodRevision) -> Vec<String> {
    let skipped = revisions.iter().filter(|one| one.number > wanted.number && is_attempt(attempts, one));
    let skipped: Vec<String> = skipped.map(|revision| revision.number.to_string()).collect();
    let mut doubts = Vec::new();
    if !skipped.is_empty() {
        doubts.push(format!(
            "skips revisions from the time of a drill, or of a failed or temporary change: {}; choose one with --to",
            skipped.join(", ")
        ));
    }
    if wanted.uses > 1 && attempts.iter().any(|attempt| has_change(&wanted.template, &attempt.change)) {
        doubts.push(format!(
            "a failed or temporary change has used revision {}, so it may not be the previous release",
            wanted.number
        ));
    }
    doubts
}

/// Returns true if a template has all values of a patch. Items of lists are matched by their names.
fn has_change(template: &Value, change: &Value) -> bool {
    match change {
        Value::Object(fields) => {
            fields.iter().all(|(name, value)| name.starts_with('$') || has_change(&template[name], value))
        }
        Value::Array(all) if all.iter().any(|item| item["name"].is_string()) => {
            all.iter().all(|item| items(template).any(|own| has_change(own, item)))
        }
        value => template == value,
    }
}

fn without_restart(template: &Value) -> Value {
    let mut template = template.clone();
    let mut annotations = template["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    annotations.remove("kubectl.kubernetes.io/restartedAt");
    template["metadata"]["annotations"] = annotations.into();
    template
}

/// Returns the revision with the number `to`, or the one before the current revision.
/// An old server may have written other defaults, so that no revision equals the template exactly.
/// In this case, the newest revision is the current one, if `is_observed`.
fn choose<'a>(
    revisions: &'a [PodRevision],
    current: &Value,
    observed: bool,
    to: Option<u64>,
) -> Result<&'a PodRevision, String> {
    let known =
        || revisions.iter().map(|revision| revision.number.to_string()).collect::<Vec<_>>().join(", ");
    match to {
        // A rollback gives a revision a new number. Accept its first number too.
        Some(to) => revisions
            .iter()
            .find(|revision| revision.number == to)
            .or_else(|| revisions.iter().find(|revision| revision.first == to))
            .ok_or_else(|| format!("there is no revision {to}; there are {}", known())),
        None => {
            let now = revisions
                .iter()
                .rposition(|revision| revision.template == *current)
                .unwrap_or(revisions.len().saturating_sub(usize::from(observed)));
            revisions[..now].last().ok_or_else(|| "there is no earlier revision".to_string())
        }
    }
}

/// Counts pods that run an older template. A paused Deployment replaces them when it resumes.
pub(super) async fn pods_of_other_templates(subject: &LiveTarget) -> Result<u32, ClusterError> {
    let current = canonical(subject.template());
    let revisions = revisions(&subject.cluster, &subject.object).await?;
    let others = revisions.iter().filter(|revision| revision.template != current);
    Ok(others.map(|revision| revision.pods).sum())
}

/// Returns true if an older revision replaced this one.
/// A revision that is used again gets a new number, so the number does not show its age.
/// If two revisions were created in the same second, their first numbers decide.
fn was_rolled_back(revisions: &[PodRevision], revision: &PodRevision) -> bool {
    let mut next = revisions.iter().filter(|next| next.number == revision.number + 1);
    next.any(|next| (next.made, next.first) < (revision.made, revision.first))
}

/// Returns when the target's incidents began, or nothing if the requester may not read them (G13).
/// The digest does not cover notes, so a later incident does not invalidate an approval.
async fn incident_starts(context: PlanContext<'_>) -> Vec<Timestamp> {
    let target = context.target;
    let access = Access { query: "events".into(), ..Access::describe(target) };
    let Some(ledger) = context.ledger.filter(|_| (context.may_read)(&access).is_ok()) else {
        return Vec::new();
    };
    let group = Group::Workload {
        cluster: Some(target.cluster.clone()),
        namespace: target.namespace.clone(),
        workload: Workload { kind: target.kind.clone(), name: target.name.clone() },
    };
    let filter = IncidentFilter { group: Some(group), limit: MAX_INCIDENTS, ..IncidentFilter::default() };
    match ledger.find_incidents(&filter).await {
        Ok(incidents) => incidents.iter().map(|(incident, _)| incident.times.began).collect(),
        Err(error) => {
            // A missing warning must not prevent a rollback.
            tracing::warn!(%error, "could not read the incidents for the plan of a rollback");
            Vec::new()
        }
    }
}

/// Returns true if an incident began while `wanted` was the current revision, or one that differs
/// from it only by a restart. Kubernetes does not record when a workload returned to a revision.
/// So this only checks the time from the creation of a revision to the creation of its successor.
fn had_incident(revisions: &[PodRevision], wanted: &PodRevision, starts: &[Timestamp]) -> bool {
    let mut by_age: Vec<&PodRevision> = revisions.iter().collect();
    by_age.sort_by_key(|revision| (revision.made, revision.first));
    let release = without_restart(&wanted.template);
    by_age.windows(2).any(|pair| {
        let (revision, next) = (pair[0], pair[1]);
        next.first == revision.first + 1
            && without_restart(&revision.template) == release
            && starts.iter().any(|start| (revision.made..next.made).contains(start))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: u64, image: &str) -> PodRevision {
        let (template, made) = (json!({"image": image}), Timestamp::from_second(number as i64).unwrap());
        PodRevision { number, template, cause: String::new(), pods: 0, made, first: number, uses: 1 }
    }

    #[test]
    fn a_revision_counts_as_rolled_back_if_an_older_one_replaced_it() {
        let again = |first: u64, number: u64| PodRevision { number, ..revision(first, "again") };
        let rolled_back = |revisions: [PodRevision; 2]| was_rolled_back(&revisions, &revisions[0]);
        assert!(rolled_back([revision(2, "b"), again(1, 3)]));
        assert!(rolled_back([again(2, 4), again(1, 5)]), "the revision was rolled back twice");
        assert!(!rolled_back([revision(2, "b"), revision(3, "c")]));
        assert!(!rolled_back([again(1, 3), again(2, 4)]), "the same fault returned, as in a second drill");
        assert!(
            !rolled_back([revision(2, "b"), again(1, 5)]),
            "the revision that replaced it no longer exists"
        );
        let at_once = |revision: PodRevision| PodRevision { made: Timestamp::UNIX_EPOCH, ..revision };
        assert!(rolled_back([at_once(revision(2, "b")), at_once(again(1, 3))]), "within one second");
    }

    #[test]
    fn a_revision_is_an_attempt_unless_it_has_also_been_a_release() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let tried = |image, from, to| Attempt { change: json!({"image": image}), during: at(from)..=at(to) };
        let used = |uses| PodRevision { uses, ..revision(3, "debug") };
        let once = [tried("debug", 2, 5)];
        assert!(is_attempt(&once, &used(1)));
        assert!(!is_attempt(&once, &used(2)), "somebody has released it since");
        assert!(!is_attempt(&once, &revision(1, "debug")), "it is older than the attempt");
        assert!(!is_attempt(&once, &revision(4, "good")), "the undo has created it");
        let doubt = |wanted: &PodRevision| doubts(&once, &[used(1)], wanted).concat();
        assert!(doubt(&revision(1, "good")).contains("temporary change: 3;"));
        assert!(doubt(&used(2)).contains("may not be the previous release"));
        assert_eq!(doubt(&revision(4, "good")), "");
        assert!(is_attempt(&[tried("debug", 2, 5), tried("debug", 8, 9)], &used(2)));
        assert!(is_attempt(&[tried("debug", 2, 5), tried("repair", 4, 4)], &used(2)));
    }

    #[test]
    fn an_incident_belongs_to_the_release_that_was_running_when_it_began() {
        let blamed = |all: &[PodRevision], second: i64| -> Vec<u64> {
            let starts = [Timestamp::from_second(second).unwrap()];
            all.iter().filter(|one| had_incident(all, one, &starts)).map(|one| one.number).collect()
        };
        let mut restarted = revision(3, "broken");
        restarted.template["metadata"] = json!({"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}});
        let all = [revision(1, "good"), revision(2, "broken"), restarted, revision(4, "fixed")];
        assert_eq!(blamed(&all, 2), [2, 3], "a restart is the same release");
        assert!(blamed(&all, 0).is_empty() && blamed(&all, 4).is_empty());
        let again = PodRevision { number: 3, ..revision(1, "a") };
        let all = [revision(2, "b"), again, revision(4, "c")];
        assert!(blamed(&all, 3).is_empty(), "nobody knows when revision 3 replaced revision 2");
    }

    #[test]
    fn without_a_number_the_previous_revision_is_chosen() {
        let revisions = [revision(1, "a"), revision(3, "b"), revision(4, "c")];
        let before = |image: &str, observed: bool| {
            choose(&revisions, &json!({"image": image}), observed, None).map(|revision| revision.number)
        };
        assert_eq!(before("c", true), Ok(3));
        assert_eq!(before("b", true), Ok(1));
        assert_eq!(before("a", true), Err("there is no earlier revision".into()));
        assert_eq!(before("new", false), Ok(4), "the current one has no revision yet");
        assert_eq!(before("c with other defaults", true), Ok(3));
        assert_eq!(choose(&[], &json!({}), true, None).err().unwrap(), "there is no earlier revision");
    }

    #[test]
    fn without_a_number_restarts_and_undone_attempts_are_skipped() {
        let broken = json!({"image": "broken"});
        let mut restarted = revision(3, "broken");
        restarted.template["metadata"] = json!({"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}});
        let restored = PodRevision { number: 5, ..revision(2, "broken") };
        let all = [revision(1, "good"), restarted, revision(4, "attempt"), restored];
        let numbers = |was_undone| -> Vec<u64> {
            releases(&all, &broken, was_undone).iter().map(|revision| revision.number).collect()
        };
        assert_eq!(numbers(true), [1, 5]);
        assert_eq!(numbers(false), [1, 4, 5]);
    }

    #[test]
    fn with_a_number_that_revision_is_chosen_or_refused() {
        let revisions = [revision(1, "a"), revision(3, "b"), revision(4, "c")];
        assert_eq!(choose(&revisions, &json!({"image": "c"}), true, Some(1)).unwrap().number, 1);
        let found = choose(&revisions, &json!({"image": "c"}), true, Some(2)).err().unwrap();
        assert_eq!(found, "there is no revision 2; there are 1, 3, 4");
    }

    #[test]
    fn defaults_of_the_server_are_ignored_and_remaining_values_are_not() {
        let wanted = json!({"spec": {"containers": [{"name": "app", "image": "a:1"}]}});
        assert!(is_in(
            &wanted,
            &json!({"spec": {"containers": [{"name": "app", "image": "a:1", "newDefault": true}], "other": 1}})
        ));
        assert!(!is_in(&wanted, &json!({"spec": {"containers": [{"name": "app", "image": "a:2"}]}})));
        assert!(!is_in(
            &wanted,
            &json!({"spec": {"containers": [{"name": "app", "image": "a:1"}, {"name": "proxy"}]}})
        ));
    }
}
