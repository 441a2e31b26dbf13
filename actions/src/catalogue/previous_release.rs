//! Finds the release that a workload ran before its current one.
//!
//! This is not always the previous revision. Restarts, drills, temporary changes and failed changes
//! also create revisions, or give an old revision a new number.

use super::prelude::*;
use cluster::objects::{
    ItemIndex, PodRevision, STEP_ANNOTATION, annotation, canonical, is_undo_key, merge_key, without_restart,
};
use cluster::views::Workload;
use cluster::{Cluster, ClusterError, owner};
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, LedgerError, RequestFilter, RequestView};
use model::{MaskedStep, Phase, Request, RequestId, RequestState, StepRecord, StepState, Target, UndoWhen};
use text::json::items;

/// How many of a workload's newest requests Petrel compares with its revisions.
const MAX_REQUESTS: u32 = 100;

/// How far the clock of a cluster may be ahead of Petrel's clock.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(60);

/// What Petrel's own requests say about the revisions of a workload.
#[derive(Default)]
pub(super) struct OwnChanges {
    /// The revision number at which each short-lived change began, newest first. A short-lived
    /// change is a finished drill, temporary change or failed change, and is not a release.
    pub short_lived: Vec<u64>,
    /// The revisions that Petrel rolled back, after a failure or on request, newest first.
    pub rolled_back: Vec<RolledBackRevision>,
    /// When the last short-lived change of a StatefulSet or DaemonSet ended. The other fields are
    /// empty for these kinds, because their revisions do not keep their earlier numbers.
    pub last_short_lived_end: Option<Timestamp>,
}

pub(super) struct RolledBackRevision {
    pub number: u64,
    pub by: RequestId,
    /// When that request ended.
    pub at: Timestamp,
    /// Whether a healing rule has rolled it back, as the fix of an incident.
    pub was_blamed: bool,
}

/// A revision that a rollback can restore.
pub(super) struct RollbackTarget<'a> {
    pub revision: &'a PodRevision,
    /// The template of the revision, without short-lived changes.
    pub template: Value,
}

impl RollbackTarget<'_> {
    pub fn of(revision: &PodRevision) -> RollbackTarget<'_> {
        RollbackTarget { revision, template: revision.template.clone() }
    }
}

/// Returns true if the revisions of this workload keep their earlier numbers.
fn numbers_revisions(workload: &Value) -> bool {
    Workload::read(workload).is_ok_and(|workload| workload.kind.has_replica_sets())
}

/// Reads Petrel's changes of a workload.
pub(super) async fn own_changes(
    ledger: Option<&Ledger>,
    subject: &LiveTarget,
) -> Result<OwnChanges, LedgerError> {
    let Some(ledger) = ledger else { return Ok(OwnChanges::default()) };
    let uid = &Value::from(subject.workload.uid());
    if subject.workload.kind.has_replica_sets() {
        return deployment_changes(ledger, &subject.target, uid).await;
    }
    let last_short_lived_end = last_short_lived_end(ledger, &subject.target, uid).await?;
    Ok(OwnChanges { last_short_lived_end, ..OwnChanges::default() })
}

/// Reads the short-lived changes and rollbacks of the Deployment with this uid.
async fn deployment_changes(
    ledger: &Ledger,
    target: &Target,
    uid: &Value,
) -> Result<OwnChanges, LedgerError> {
    let mut own = OwnChanges::default();
    for request in ledger.requests().list(&finished_requests(target)).await? {
        let plan = &request.plan;
        let is_short_lived = is_short_lived(ledger, &request).await?;
        let is_rollback_to_previous = plan.action == action_name::ROLLBACK && plan.parameters["to"].is_null();
        if !is_short_lived && !is_rollback_to_previous {
            continue;
        }
        let view = ledger.requests().view(request.id).await?;
        let Some(number) = view.and_then(|view| first_revision(&view, uid)) else { continue };
        let was_blamed = !is_short_lived && request.ask.healing_rule.is_some();
        let rolled_back =
            |number| RolledBackRevision { number, by: request.id, at: request.updated_at, was_blamed };
        if is_short_lived {
            own.short_lived.push(number);
        } else {
            // The rollback created `number`, so it replaced the revision before that.
            own.rolled_back.push(rolled_back(number - 1));
        }
        if request.state == RequestState::RolledBack {
            own.rolled_back.push(rolled_back(number));
        }
    }
    own.short_lived.sort_by(|one, other| other.cmp(one));
    Ok(own)
}

/// Returns when the last short-lived change of the StatefulSet or DaemonSet with this uid ended.
async fn last_short_lived_end(
    ledger: &Ledger,
    target: &Target,
    uid: &Value,
) -> Result<Option<Timestamp>, LedgerError> {
    let mut filter = finished_requests(target);
    // A temporary change ends as unknown if pods keep it after Petrel restored the template.
    filter.states.push(RequestState::Unknown);
    let mut ended = None;
    for request in ledger.requests().list(&filter).await? {
        if !is_short_lived(ledger, &request).await? {
            continue;
        }
        let view = ledger.requests().view(request.id).await?;
        if view.is_some_and(|view| template_change(&view, uid).is_some()) {
            ended = Some(request.updated_at).max(ended);
        }
    }
    Ok(ended)
}

fn finished_requests(target: &Target) -> RequestFilter {
    RequestFilter {
        targets: vec![target.key()],
        states: vec![
            RequestState::Succeeded,
            RequestState::Unverified,
            RequestState::RolledBack,
            RequestState::Failed,
        ],
        limit: MAX_REQUESTS,
        ..RequestFilter::default()
    }
}

/// Whether a finished request is a drill, a temporary change, or a change that was rolled back.
async fn is_short_lived(ledger: &Ledger, request: &Request) -> Result<bool, LedgerError> {
    let is_temporary =
        request.plan.flow.undo == UndoWhen::Always && !ledger.requests().is_merged(request.id).await?;
    Ok(request.state == RequestState::RolledBack || is_temporary || request.plan.is_drill())
}

/// Returns the steps that a request has completed on the workload with this uid.
fn done_steps<'a>(view: &'a RequestView, uid: &'a Value) -> impl Iterator<Item = &'a StepRecord> {
    view.steps.iter().filter(move |step| step.state == StepState::Done && step.intent["uid"] == *uid)
}

/// Returns the first step of a request that changed the pod template of the workload with this uid.
fn template_change<'a>(view: &'a RequestView, uid: &'a Value) -> Option<&'a StepRecord> {
    let changes_template =
        |index: u32| view.request.plan.steps.get(index as usize).is_some_and(patches_template);
    done_steps(view, uid).find(|step| step.phase == Phase::Act && changes_template(step.index))
}

pub(super) fn patches_template(step: &MaskedStep) -> bool {
    matches!(step.for_display(), Step::Patch { body, .. } if !cluster::objects::template(body).is_null())
}

/// Returns the revision number that a request's change gave to the Deployment with this uid.
fn first_revision(view: &RequestView, uid: &Value) -> Option<u64> {
    let before = template_change(view, uid)?.intent["revision"].as_u64()?;
    // Ignore a change that created no revision, as in a paused Deployment. In that case, the change
    // and its undo have recorded the same revision number.
    let mut undo = done_steps(view, uid).filter(|step| step.phase == Phase::Undo);
    undo.all(|step| step.intent["revision"] != before).then_some(before + 1)
}

/// Returns the newest release that differs from the current one by more than a restart.
pub(super) fn previous_release<'a>(
    workload: &Value,
    revisions: &'a [PodRevision],
    short_lived: &[u64],
) -> Option<RollbackTarget<'a>> {
    previous_release_where(workload, revisions, short_lived, |_| true)
}

/// Like [`previous_release`], but skips the releases that do not fit.
pub(super) fn previous_release_where<'a>(
    workload: &Value,
    revisions: &'a [PodRevision],
    short_lived: &[u64],
    fits: impl Fn(&RollbackTarget<'a>) -> bool,
) -> Option<RollbackTarget<'a>> {
    let history = history(workload, revisions, short_lived);
    // Take the current template from the newest revision if possible. The workload's own template
    // may equal no revision, because an older API server wrote different defaults.
    let is_observed = Workload::read(workload).is_ok_and(|workload| workload.is_observed());
    let current = match history.last().filter(|_| is_observed) {
        Some(newest) => without_restart(&newest.template),
        None => without_restart(&canonical(cluster::objects::template(workload))),
    };
    let previous = history
        .into_iter()
        .rfind(|release| without_restart(&release.template) != current && fits(release))?;
    if previous.template == previous.revision.template {
        return Some(previous);
    }
    // `history` has removed a short-lived change from this template. Prefer a revision that already
    // contains the result.
    let release = without_restart(&previous.template);
    let same = revisions.iter().rfind(|revision| without_restart(&revision.template) == release);
    Some(same.map_or(previous, RollbackTarget::of))
}

/// Returns what the workload has run, oldest first, as if no short-lived change had happened.
fn history<'a>(
    workload: &Value,
    revisions: &'a [PodRevision],
    short_lived: &[u64],
) -> Vec<RollbackTarget<'a>> {
    if !numbers_revisions(workload) {
        return history_without_numbers(workload, revisions);
    }
    // A revision appears once for each number that it has had.
    let uses_of = |revision: &'a PodRevision| revision.numbers().map(move |number| (number, revision));
    let mut uses: Vec<(u64, &PodRevision)> = revisions.iter().flat_map(uses_of).collect();
    uses.sort_by_key(|(number, _)| *number);
    let mut history: Vec<RollbackTarget> =
        uses.iter().map(|(_, revision)| RollbackTarget::of(revision)).collect();
    let Some(current) = history.pop() else { return history };
    for first_number in short_lived {
        let position = |wanted: u64| uses[..history.len()].iter().position(|(number, _)| *number == wanted);
        let Some(start) = position(*first_number) else { continue };
        // If Kubernetes has deleted the revision that preceded the change, use the current one.
        let before = position(first_number - 1).map_or(&current, |before| &history[before]).template.clone();
        let tried = history[start].template.clone();
        revert_in_releases(&mut history[start..], &tried, &before);
    }
    history.push(current);
    history
}

/// Reverts the change from `before` to `tried` in each release. Stops at the first release that no
/// longer contains the change.
fn revert_in_releases(releases: &mut [RollbackTarget<'_>], tried: &Value, before: &Value) {
    for release in releases {
        let reverted = revert(&release.template, tried, before);
        if reverted == release.template {
            break;
        }
        release.template = reverted;
    }
}

/// Returns the releases of a StatefulSet or DaemonSet. If Petrel's last change was an undo, leaves
/// out the revisions that were created after the restored one.
fn history_without_numbers<'a>(workload: &Value, revisions: &'a [PodRevision]) -> Vec<RollbackTarget<'a>> {
    let restored = revisions.last().filter(|_| was_undone(workload));
    let releases = revisions.iter().filter(|one| restored.is_none_or(|restored| one.age() <= restored.age()));
    releases.map(RollbackTarget::of).collect()
}

/// Returns true if Petrel's last change of the workload was an undo.
fn was_undone(workload: &Value) -> bool {
    let step = annotation(workload, STEP_ANNOTATION);
    step.is_some_and(is_undo_key)
}

/// Returns true if the revision `previous` may come from a change that Petrel undid, instead of
/// from a real release. Always false for Deployments.
pub(super) fn is_uncertain(workload: &Value, revisions: &[PodRevision], previous: &PodRevision) -> bool {
    let Some(current) = revisions.last() else { return false };
    !numbers_revisions(workload)
        && was_undone(workload)
        && previous.number + 1 == current.number
        && revisions.iter().any(|one| previous.age() < one.age() && one.age() < current.age())
}

impl OwnChanges {
    /// Returns true if a short-lived change of a StatefulSet or DaemonSet may have used `previous`.
    /// Returns false if the workload is known to have run `previous` after the last such change.
    pub fn may_have_used(&self, revisions: &[PodRevision], previous: &PodRevision) -> bool {
        // The workload ran `previous` until Kubernetes assigned the next number. Nothing records
        // that time, but all revisions up to that number existed by then.
        let existing = revisions.iter().filter(|one| one.number <= previous.number + 1);
        let ran_until = existing.map(|one| one.created_at).max().unwrap_or(previous.created_at);
        self.last_short_lived_end.is_some_and(|ended| ran_until.duration_since(ended) <= CLOCK_SKEW)
    }
}

/// The current pod template of a workload. A restart does not count as a release.
#[derive(Default)]
pub struct CurrentRelease {
    /// When the workload first ran this release. `None` if it has no revision for it yet.
    pub first_run: Option<Timestamp>,
    /// True if all pods have this release, and some of them are ready.
    pub is_serving: bool,
}

pub async fn current_release(cluster: &Cluster, target: &Target) -> Result<CurrentRelease, ClusterError> {
    let Some(reference) = owner::object(target.namespace.as_deref(), &target.kind, &target.name) else {
        return Ok(CurrentRelease::default());
    };
    let workload = cluster.get_with_template(&reference).await?;
    let Some(view) = Workload::at(&reference, &workload) else { return Ok(CurrentRelease::default()) };
    let revisions = view.revisions(cluster).await?;
    Ok(CurrentRelease {
        first_run: first_run(&canonical(cluster::objects::template(&workload)), &revisions),
        is_serving: view.serves_its_release(),
    })
}

fn first_run(template: &Value, revisions: &[PodRevision]) -> Option<Timestamp> {
    let release = without_restart(template);
    let own = revisions.iter().filter(|revision| without_restart(&revision.template) == release);
    own.map(|revision| revision.created_at).min()
}

/// Reverts the change from `before` to `tried` in the value `now`. Keeps fields that somebody has
/// changed again since.
fn revert(now: &Value, tried: &Value, before: &Value) -> Value {
    if now == tried {
        return before.clone();
    }
    let Some(fields) = now.as_object().filter(|_| tried != before) else { return now.clone() };
    let names = fields.keys().chain(before.as_object().into_iter().flat_map(|fields| fields.keys()));
    let reverted = names.map(|name| {
        let (now, tried, before) = (&now[name], &tried[name], &before[name]);
        match merge_key(name).filter(|_| now.is_array() && now != tried) {
            Some(key) => (name.clone(), revert_list(key, now, tried, before)),
            None => (name.clone(), revert(now, tried, before)),
        }
    });
    // Null marks a field that the revert removes, unless the field was already null.
    Value::Object(reverted.filter(|(name, value)| !value.is_null() || now.get(name) == Some(value)).collect())
}

/// Like [`revert`], for a list whose items are identified by the field `key`.
fn revert_list(key: &str, now: &Value, tried: &Value, before: &Value) -> Value {
    let [in_now, in_tried, in_before] = [now, tried, before].map(|list| ItemIndex::new(items(list), key));
    let kept = items(now).map(|item| revert(item, in_tried.find(item), in_before.find(item)));
    let kept: Vec<Value> = kept.filter(|item| !item.is_null()).collect();
    let in_kept = ItemIndex::new(&kept, key);
    // Put each removed item back after its former predecessor, as the undo does. Kept items
    // have the places 1, 2, 3 and so on. A removed item gets the place of its predecessor, or 0,
    // and the stable sort puts it behind that item.
    let mut list: Vec<(usize, &Value)> = kept.iter().enumerate().map(|(at, item)| (at + 1, item)).collect();
    let mut predecessor = 0;
    for item in items(before) {
        if let Some(position) = in_kept.position(item) {
            predecessor = position + 1;
        } else if !in_now.has(item) && !in_tried.has(item) {
            list.push((predecessor, item));
        }
    }
    list.sort_by_key(|(place, _)| *place);
    list.into_iter().map(|(_, item)| item.clone()).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use cluster::objects::RESTARTED_AT;

    /// Makes a template from an image and the optional marks `+cpu` and `+restart`.
    pub fn template(text: &str) -> Value {
        let mut template =
            json!({"spec": {"containers": [{"name": "app", "image": text.split('+').next()}]}});
        if text.contains("+cpu") {
            template["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "2"}});
        }
        if text.contains("+restart") {
            template["metadata"] = json!({"annotations": {RESTARTED_AT: "now"}});
        }
        template
    }

    fn revision(number: u64, text: &str, created_at: Timestamp) -> PodRevision {
        PodRevision {
            name: String::new(),
            number,
            earlier: Vec::new(),
            template: template(text),
            cause: String::new(),
            pods: 0,
            created_at,
        }
    }

    /// Returns the revisions of a workload that has run the templates in `ran`, in that order.
    pub fn revisions_after(ran: &str) -> Vec<PodRevision> {
        let mut revisions = Vec::<PodRevision>::new();
        for (number, text) in (1..).zip(ran.split(' ')) {
            let (created_at, earlier) = match revisions.iter().position(|old| old.template == template(text))
            {
                Some(old) => (revisions[old].created_at, revisions.remove(old).numbers().collect()),
                None => (Timestamp::from_second(number as i64).unwrap(), Vec::new()),
            };
            revisions.push(PodRevision { earlier, ..revision(number, text, created_at) });
        }
        revisions
    }

    /// Returns the previous release of a workload, or `None` if it is uncertain. `ran` lists the
    /// workload's templates in order. A `?` marks the start of a change that is no release, such as
    /// a drill.
    fn previous(kind: &str, ran: &str) -> Option<Value> {
        let revisions = revisions_after(&ran.replace('?', ""));
        let marked = (1..).zip(ran.split(' ')).filter(|(_, text)| text.starts_with('?'));
        let mut short_lived: Vec<u64> = marked.map(|(number, _)| number).collect();
        short_lived.reverse();
        let step = if short_lived.is_empty() { "" } else { "request/1/undo/0" };
        let workload = json!({"kind": kind, "metadata": {"annotations": {STEP_ANNOTATION: step}}});
        let previous = previous_release(&workload, &revisions, &short_lived)?;
        (!is_uncertain(&workload, &revisions, previous.revision)).then_some(previous.template)
    }

    #[test]
    fn a_release_is_as_old_as_its_first_revision_even_after_a_restart() {
        let at = |second: u64| Timestamp::from_second(second as i64).unwrap();
        let ran = [(1, "1"), (2, "2"), (3, "2+restart"), (4, "3")];
        let revisions = ran.map(|(number, text)| revision(number, text, at(number)));
        let existed = |text: &str| first_run(&template(text), &revisions).is_some_and(|first| first <= at(2));
        assert!(existed("2") && existed("2+restart"));
        assert!(!existed("3"));
        assert!(!existed("4"), "the controller has not created the revision yet");
    }

    #[test]
    fn a_removed_item_returns_to_its_position() {
        let list = |names: &[&str]| -> Value {
            names.iter().map(|name| serde_json::json!({"name": name})).collect()
        };
        let reverted = revert_list("name", &list(&["A", "Z"]), &list(&["A"]), &list(&["FIRST", "A", "B"]));
        assert_eq!(reverted, list(&["FIRST", "A", "B", "Z"]));
    }

    #[test]
    fn the_previous_release_ignores_restarts_and_short_lived_changes() {
        for (ran, expected) in [
            ("1 2 3", "2"),
            ("1 2 1", "2"),
            ("1 2 2+restart", "1"),
            ("1 2 ?debug 2", "1"),
            ("1 2 ?debug 2 ?debug 2", "1"),
            ("1 2 ?debug debug+restart 2+restart", "1"),
            ("1 2 1 3 ?debug 3", "1"),
            ("1 2 3 ?2 3", "2"),
        ] {
            assert_eq!(previous("Deployment", ran), Some(template(expected)), "{ran}");
            if !ran.contains("debug+restart") {
                assert_eq!(previous("StatefulSet", ran), Some(template(expected)), "StatefulSet: {ran}");
            }
        }
        assert_eq!(previous("Deployment", "1 ?debug 1"), None);
        assert_eq!(previous("Deployment", "crash 2 3 ?crash 3"), Some(template("2")));
        assert_eq!(previous("StatefulSet", "crash 2 3 ?crash 3"), None);
    }

    #[test]
    fn releases_during_and_after_a_short_lived_change_count() {
        for (ran, expected) in [
            ("1 ?1+cpu 2+cpu 3+cpu 3", "2"),
            ("1 ?1+cpu 2+cpu 2", "1"),
            ("1 ?2 1 2 3", "2"),
            ("1 2 ?debug 3", "2"),
            ("1 2 ?fault ?fault+cpu fault 2", "1"),
            ("1 2 ?2+cpu ?debug+cpu debug 2", "1"),
            ("1 2 ?debug+cpu 2+cpu", "2"),
            ("?1+cpu 2+cpu 3+cpu 3", "2"),
        ] {
            assert_eq!(previous("Deployment", ran), Some(template(expected)), "{ran}");
        }
    }

    #[test]
    fn a_statefulset_revision_is_in_doubt_unless_it_ran_after_the_last_short_lived_change() {
        let at = |minute: i64| Timestamp::from_second(minute * 60).unwrap();
        let own = OwnChanges { last_short_lived_end: Some(at(30)), ..OwnChanges::default() };
        // Each revision has a number, a template and the minute of its creation.
        let cases = [
            (vec![(1, "1", 0), (2, "2", 10), (3, "2+restart", 20), (4, "1+restart", 30)], true),
            (vec![(1, "1", 0), (2, "2", 10), (3, "2+restart", 20), (4, "1+restart", 31)], true),
            (vec![(2, "bad", 20), (3, "1", 0), (4, "1+restart", 40)], true),
            (vec![(2, "2", 5), (4, "old", 0), (5, "3", 10)], true),
            (vec![(2, "bad", 20), (3, "1", 0), (4, "2", 40)], false),
        ];
        for (ran, is_in_doubt) in cases {
            let revisions: Vec<PodRevision> =
                ran.iter().map(|&(number, text, minute)| revision(number, text, at(minute))).collect();
            let previous = previous_release(&json!({"kind": "StatefulSet"}), &revisions, &[]).unwrap();
            assert_eq!(own.may_have_used(&revisions, previous.revision), is_in_doubt, "{ran:?}");
            assert!(!OwnChanges::default().may_have_used(&revisions, previous.revision));
        }
    }

    #[test]
    fn a_template_without_a_revision_returns_to_the_newest_revision() {
        let revisions = [revision(1, "1", Timestamp::UNIX_EPOCH)];
        let workload =
            json!({"kind": "Deployment", "metadata": {"generation": 2}, "spec": {"template": template("2")}});
        assert!(previous_release(&workload, &revisions, &[]).is_some());
    }
}
