//! Executes steps that change a Helm release.
//! The history of the release in the cluster shows what has happened, even after a crash.

use super::effect::{StepOutcome, step_key};
use super::helm_guard::CallGuard;
use super::messages;
use super::step::CAN_ARRIVE_FOR;
use crate::cluster::{Cluster, ClusterError};
use crate::helm::names::{DEPLOYED, UNINSTALLING};
use crate::helm::{self, ProxyRules, Release, ReleaseSnapshots, Revision};
use crate::objects::Secrets;
use crate::runner::attempt::{Attempt, StepResult, backoff, is_transient};
use crate::runner::lease::Result;
use crate::runner::reported_error::ReportedError;
use http::{Method, StatusCode};
use jiff::Timestamp;
use ledger::{ObjectRef, Phase, Step};
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

const DEFINITIONS_NOTE: &str = ". The CustomResourceDefinitions of the chart may remain";

/// The fields of a [`Step::Helm`], with the step's place in the run.
pub(super) struct HelmStep<'a> {
    pub phase: Phase,
    pub index: u32,
    /// Identifies the step in the revision that it creates.
    pub key: String,
    pub release: &'a ObjectRef,
    /// The newest revision before the step. 0 if the release does not exist.
    pub revision: u32,
    pub arguments: &'a [String],
    pub chart: &'a Value,
    pub objects: &'a [ObjectRef],
    pub deletes: &'a [ObjectRef],
}

/// The result of [`Attempt::read_with_retries`].
pub(super) enum ReadOutcome<T> {
    Read(T),
    /// The last error from the cluster.
    Unreadable(ClusterError),
}

#[derive(Debug)]
struct NewestRevision {
    revision: Revision,
    content: Release,
}

/// What the program `helm` reported when it ended.
enum HelmExit {
    Succeeded,
    Failed(String),
}

/// What the history of a release shows about a step.
#[derive(Debug, PartialEq, Eq)]
enum StepInHistory {
    NotApplied,
    Done,
    /// The step has changed only a part of the release, or has failed.
    Failed(String),
    ChangedByOthers,
}

/// What the runner knows about a step, apart from [`StepInHistory`].
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct HelmFacts {
    /// Why the last call of `helm` did not complete the step. `None` before the first call.
    last_error: Option<String>,
    /// True if the step is an uninstall in the plan, and `helm` has reported an error.
    has_uninstall_failed: bool,
    /// True if an uninstall has begun, and has not ended.
    is_partly_uninstalled: bool,
    /// Why the step must not begin any more.
    too_late: Option<String>,
    /// True if this worker or an earlier one may have started `helm`.
    has_started: bool,
    /// True if `helm` may already have installed the chart's CustomResourceDefinitions.
    has_definitions: bool,
}

impl Attempt<'_> {
    /// Executes a Helm step, or continues the step of an earlier worker, and stores the outcome.
    /// The caller must store the intent first. An undo returns `Conflict` if it could lose a fix.
    pub async fn execute_helm_step(&mut self, step: HelmStep<'_>) -> Result<StepResult> {
        let mut snapshots = None;
        let result = Box::pin(self.complete_helm_step(&step, &mut snapshots)).await?;
        let mut outcome = StepOutcome { at: Some(Timestamp::now()), ..StepOutcome::default() };
        if let Some(snapshots) = snapshots.filter(|_| step.phase == Phase::Act) {
            outcome.release_signatures = self.sign_release(&snapshots);
        }
        self.store_result(step.phase, step.index, &result, outcome).await?;
        Ok(result)
    }

    /// Runs `helm` unless the history shows a result. Sets `snapshots` before `helm` starts.
    async fn complete_helm_step(
        &self,
        step: &HelmStep<'_>,
        snapshots: &mut Option<ReleaseSnapshots>,
    ) -> Result<StepResult> {
        let mut retry_until = Instant::now() + self.cluster_timeout();
        let mut exit: Option<HelmExit> = None;
        loop {
            self.lease.ensure_active()?;
            let (cluster, release) = (&self.cluster, step.release);
            let newest = match self.read_with_retries(retry_until, || read_newest(cluster, release)).await? {
                ReadOutcome::Read(newest) => newest,
                ReadOutcome::Unreadable(error) => {
                    return Ok(self.unreadable_result(step, exit.is_some(), "history", &error));
                }
            };
            let facts = self.helm_facts(step, newest.as_ref(), exit.as_ref()).await?;
            let history = self.step_in_history(step, newest.as_ref(), facts.has_started);
            // A call of a crashed worker's `helm` can still arrive, and create a revision.
            let begun_at = self.record(step.phase, step.index).map(|record| record.intended_at);
            if history == StepInHistory::NotApplied
                && facts.too_late.is_some()
                && self.is_left_over(step.phase, step.index)
                && begun_at.is_some_and(|at| Timestamp::now() < at + CAN_ARRIVE_FOR)
            {
                self.lease.pause(Duration::from_secs(1)).await?;
                continue;
            }
            if let Some(result) = result_from_history(&step.release.name, history, facts) {
                return Ok(result);
            }
            // Run `helm` with the requester's permissions, even for an undo. An undo applies hooks
            // and stored manifests, which the requester may have written.
            let as_requester = match self.cluster_as_requester() {
                Ok(as_requester) => as_requester,
                Err(error) => return Ok(StepResult::Failed(error.to_string())),
            };
            let Some(snapshots) = snapshots else {
                match self.read_with_retries(retry_until, || self.prepare_helm(&as_requester, step)).await? {
                    ReadOutcome::Read(Ok(read)) => *snapshots = Some(read),
                    ReadOutcome::Read(Err(why)) => return Ok(StepResult::Conflict(why)),
                    ReadOutcome::Unreadable(error) => {
                        return Ok(self.unreadable_result(step, false, "objects", &error));
                    }
                }
                // These reads can take long, so check the history and the approval again.
                continue;
            };
            exit = Some(self.run_helm(&as_requester, step, snapshots).await);
            // The change can take longer than Petrel waits for the cluster.
            retry_until = Instant::now() + self.cluster_timeout();
        }
    }

    /// Returns the snapshots for a call of `helm`, or why an undo must not run.
    async fn prepare_helm(
        &self,
        as_requester: &Cluster,
        step: &HelmStep<'_>,
    ) -> Result<Result<ReleaseSnapshots, String>, ClusterError> {
        let manifests = self.read_manifests().await?;
        let revision = step.revision + u32::from(!is_uninstall(step.arguments));
        let snapshots = ReleaseSnapshots::read(as_requester, step.release, revision, &manifests).await?;
        if step.phase == Phase::Undo
            && let Some(why) = self.why_helm_must_not_undo(as_requester, &manifests).await?
        {
            return Ok(Err(why));
        }
        Ok(Ok(snapshots))
    }

    /// Returns the result of a step after Petrel has failed to read `part` of its release.
    fn unreadable_result(
        &self,
        step: &HelmStep<'_>,
        has_run: bool,
        part: &str,
        error: &ClusterError,
    ) -> StepResult {
        let why = format!("cannot read the {part} of the Helm release: {error}");
        match has_run || self.is_left_over(step.phase, step.index) {
            true => StepResult::Unknown(why),
            false => StepResult::Failed(why),
        }
    }

    /// Repeats a read while the cluster does not respond, and shows the reason on the card.
    /// An `Err` ends the attempt.
    ///
    /// Unlike [`Attempt::read`], this takes a deadline, so that several reads can share one. It
    /// does not retry refusals, because only the undo of a temporary change or a drill needs that.
    /// It also waits if verification has already lost the cluster.
    pub(super) async fn read_with_retries<T, F>(
        &self,
        retry_until: Instant,
        read: impl Fn() -> F,
    ) -> Result<ReadOutcome<T>>
    where
        F: Future<Output = Result<T, ClusterError>>,
    {
        let (mut backoff, mut reported) = (backoff(), ReportedError::default());
        let outcome = loop {
            let error = match read().await {
                Err(error) if is_transient(&error) && Instant::now() < retry_until => error,
                Err(error) => break ReadOutcome::Unreadable(error),
                Ok(value) => break ReadOutcome::Read(value),
            };
            self.report_retry(&error, &mut reported).await?;
            self.lease.pause(backoff.next()).await?;
        };
        if reported.exists() {
            self.clear_progress().await?;
        }
        Ok(outcome)
    }

    /// Runs `helm`. It can make only approved changes, and only while this worker holds the lease.
    async fn run_helm(
        &self,
        as_requester: &Cluster,
        step: &HelmStep<'_>,
        snapshots: &ReleaseSnapshots,
    ) -> HelmExit {
        let HelmStep { release, arguments, chart, objects, deletes, .. } = *step;
        let guard = CallGuard::new(&self.cluster, release, objects, deletes).await;
        let lease = self.lease;
        let authorize = |method: &Method, path: &str, body: &[u8]| match lease.ensure_held() {
            Ok(()) => guard.authorize(method, path, body),
            Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
        };
        let accepts =
            |content: &Release| is_approved_revision(&self.plan().steps, &self.plan().undo, content);
        let rules = ProxyRules { may: &authorize, knows: &accepts, snapshots: Some(snapshots) };
        match helm::change(as_requester, rules, release, arguments, chart, &step.key).await {
            Ok(()) => HelmExit::Succeeded,
            Err(why) => HelmExit::Failed(why),
        }
    }

    /// `exit` is `None` if this worker has not run `helm` yet.
    async fn helm_facts(
        &self,
        step: &HelmStep<'_>,
        newest: Option<&NewestRevision>,
        exit: Option<&HelmExit>,
    ) -> Result<HelmFacts> {
        let last_error = exit.map(|exit| {
            let why = match exit {
                HelmExit::Succeeded => "helm reported success, but the history does not show it",
                HelmExit::Failed(why) => why.as_str(),
            };
            // An error can contain values of the release.
            let values = [newest.map(|newest| &newest.content.config), Some(&step.chart["values"])];
            helm::sanitize_error(why, &Secrets::of(values.into_iter().flatten()))
        });
        let uninstalls = is_uninstall(step.arguments);
        let (is_act, now) = (step.phase == Phase::Act, Timestamp::now());
        // `helm uninstall` creates no revision, so only the status of the newest revision shows
        // that the uninstall has begun.
        let is_partly_uninstalled =
            uninstalls && newest.is_some_and(|newest| newest.revision.status == UNINSTALLING);
        // An uninstall that has begun continues in a freeze, like every run after its first change.
        let too_late = match is_partly_uninstalled {
            true => (is_act && self.is_grace_period_over(now)).then(|| messages::EXPIRED.into()),
            false => self.why_must_not_send(step.phase).await?,
        };
        let has_started = exit.is_some() || self.is_left_over(step.phase, step.index);
        let definitions = step.chart["definitions"].as_str().unwrap_or_default();
        Ok(HelmFacts {
            last_error,
            has_uninstall_failed: uninstalls && is_act && matches!(exit, Some(HelmExit::Failed(_))),
            is_partly_uninstalled,
            too_late,
            has_started,
            has_definitions: has_started && !definitions.trim().is_empty(),
        })
    }

    /// Like [`find_in_history`], with the additional rules for undo steps.
    fn step_in_history(
        &self,
        step: &HelmStep<'_>,
        newest: Option<&NewestRevision>,
        has_started: bool,
    ) -> StepInHistory {
        match newest.filter(|_| step.phase == Phase::Undo) {
            // An undo step must begin with the revision that this run has created.
            Some(newest)
                if newest.revision.number == step.revision && !self.is_from_first_step(&newest.content) =>
            {
                StepInHistory::ChangedByOthers
            }
            // A rollback after `helm uninstall --keep-history` would install the release again.
            Some(newest) if newest.revision.status == "uninstalled" => StepInHistory::ChangedByOthers,
            // Somebody's rollback proves nothing if this run's `helm` may have continued after it.
            Some(newest) if newest.revision.number > step.revision && !has_started && !self.has_acted() => {
                StepInHistory::ChangedByOthers
            }
            Some(newest) if newest.revision.number < step.revision => StepInHistory::Done,
            _ => find_in_history(step.arguments, &step.key, step.revision, newest),
        }
    }

    /// Returns true if the first step of this run has created this revision.
    fn is_from_first_step(&self, content: &Release) -> bool {
        let key = step_key(self.request(), Phase::Act, 0);
        match self.plan().steps.first() {
            Some(Step::Helm { command, .. }) => content.is_result_of(command, &key),
            _ => false,
        }
    }
}

/// Returns the result of a step, or `None` if `helm` must run now.
fn result_from_history(release: &str, history: StepInHistory, facts: HelmFacts) -> Option<StepResult> {
    match history {
        StepInHistory::NotApplied => result_if_not_applied(facts),
        StepInHistory::Done => Some(match facts.last_error {
            // A deleted history does not prove a successful uninstall. Helm deletes it even if a
            // `post-delete` hook fails.
            Some(why) if facts.has_uninstall_failed => partly_uninstalled(&format!(
                "helm deleted the history of the release, but then failed: {why}"
            )),
            _ => StepResult::Done,
        }),
        StepInHistory::Failed(why) => {
            let note = if facts.has_definitions { DEFINITIONS_NOTE } else { "" };
            Some(StepResult::Unknown(facts.last_error.unwrap_or(why) + note))
        }
        StepInHistory::ChangedByOthers => {
            let changed = format!("somebody else has changed release {release}");
            let why = facts.last_error.map_or(changed.clone(), |why| format!("{changed}. {why}"));
            Some(if facts.has_started { StepResult::Unknown(why) } else { StepResult::Failed(why) })
        }
    }
}

/// Like [`result_from_history`], for a step that the history does not show.
fn result_if_not_applied(facts: HelmFacts) -> Option<StepResult> {
    let Some(why) = facts.last_error else {
        // Do not start `helm` after a cancellation, in a freeze, or after the expiry (G2).
        let why = facts.too_late?;
        if facts.is_partly_uninstalled {
            return Some(partly_uninstalled("helm was interrupted, and the approval has expired since"));
        }
        return Some(match facts.has_definitions {
            true => StepResult::Unknown(why + DEFINITIONS_NOTE),
            false => StepResult::NotSent(why),
        });
    };
    if facts.is_partly_uninstalled {
        return Some(partly_uninstalled(&why));
    }
    if facts.has_definitions {
        return Some(StepResult::Unknown(why + DEFINITIONS_NOTE));
    }
    Some(StepResult::Failed(why))
}

fn partly_uninstalled(why: &str) -> StepResult {
    StepResult::Unknown(format!("partly uninstalled: {why}"))
}

/// Returns true if a Helm revision matches the approved plan: it is in the approved history, or has
/// the content of the approved chart.
fn is_approved_revision(steps: &[Step], undo: &[Step], content: &Release) -> bool {
    let Some(Step::Helm { history, chart, .. }) = steps.first() else { return false };
    let digest = content.digest();
    let is_restored = |number: u32| {
        let rollback = ["rollback".to_string(), number.to_string()];
        let mut all = steps.iter().chain(undo);
        all.any(|step| matches!(step, Step::Helm { command, .. } if command.starts_with(&rollback)))
    };
    match history.iter().find(|(number, _)| *number == content.version) {
        Some((_, approved)) => *approved == digest,
        // Also accept the new revision that a rollback of the plan creates.
        None => {
            helm::contains(chart, content)
                || history.iter().any(|(number, approved)| *approved == digest && is_restored(*number))
        }
    }
}

/// Returns the newest revision of a release with its content. Helm may change the history during
/// this call.
async fn read_newest(cluster: &Cluster, release: &ObjectRef) -> Result<Option<NewestRevision>, ClusterError> {
    let Some(revision) = helm::newest(cluster, release).await? else { return Ok(None) };
    match revision.read(cluster).await {
        Ok(content) => Ok(Some(NewestRevision { revision, content })),
        // `helm uninstall` has deleted the revision since it was listed.
        Err(ClusterError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

pub(super) fn is_uninstall(arguments: &[String]) -> bool {
    arguments.first().is_some_and(|command| command == "uninstall")
}

/// Finds out whether a step has happened. `revision` was the newest revision before the step.
fn find_in_history(
    arguments: &[String],
    key: &str,
    revision: u32,
    newest: Option<&NewestRevision>,
) -> StepInHistory {
    let Some(NewestRevision { revision: newest, content }) = newest else {
        return match revision {
            _ if is_uninstall(arguments) => StepInHistory::Done,
            0 => StepInHistory::NotApplied,
            _ => StepInHistory::ChangedByOthers,
        };
    };
    if newest.number == revision {
        return StepInHistory::NotApplied;
    }
    if newest.number != revision + 1 || !content.is_result_of(arguments, key) {
        return StepInHistory::ChangedByOthers;
    }
    match newest.status.as_str() {
        DEPLOYED => StepInHistory::Done,
        status if newest.is_pending() => {
            StepInHistory::Failed(format!("helm was interrupted; the release is {status}"))
        }
        _ => StepInHistory::Failed(content.description()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn revision(number: u32, status: &str, key: &str, description: &str) -> NewestRevision {
        let (namespace, release) = ("shop".into(), "checkout".into());
        let content = json!({
            "chart": {"metadata": {"annotations": {"petrel.dev/step": key}}},
            "info": {"description": description},
        });
        let revision = Revision { namespace, release, number, status: status.into(), at: None };
        NewestRevision { revision, content: serde_json::from_value(content).unwrap() }
    }

    #[test]
    fn helm_runs_only_once_and_only_before_the_approval_expires() {
        let result = |facts| result_from_history("web", StepInHistory::NotApplied, facts);
        let failed = || HelmFacts { last_error: Some("no".into()), ..HelmFacts::default() };
        assert_eq!(result(HelmFacts::default()), None);
        assert_eq!(result(failed()), Some(StepResult::Failed("no".into())));
        let expired = result(HelmFacts { too_late: Some("late".into()), ..HelmFacts::default() });
        assert_eq!(expired, Some(StepResult::NotSent("late".into())));
        let late = HelmFacts { too_late: Some("late".into()), has_definitions: true, ..HelmFacts::default() };
        assert!(matches!(result(late), Some(StepResult::Unknown(_))));
        let with_definitions = result(HelmFacts { has_definitions: true, ..failed() });
        assert!(matches!(with_definitions, Some(StepResult::Unknown(_))));
    }

    #[test]
    fn helm_uses_only_revisions_that_people_have_approved_or_the_run_has_made() {
        let content = |number: u32, manifest: &str| -> Release {
            serde_json::from_value(json!({"version": number, "manifest": manifest})).unwrap()
        };
        let history = vec![(3, content(3, "new").digest()), (2, content(2, "old").digest())];
        let step = |chart: Value| Step::Helm {
            release: ObjectRef::new("helm.sh/v4", "HelmRelease", Some("shop"), "checkout"),
            revision: 3,
            command: vec!["rollback".into(), "2".into()],
            chart,
            objects: Vec::new(),
            deletes: Vec::new(),
            history: history.clone(),
        };
        let made = "---\n# Source: web/templates/all.yaml\n{\n  \"kind\": \"Job\"\n}\n";
        let chart = json!({"manifests": "---\n{\n  \"kind\": \"Job\"\n}\n---\n{}\n"});
        for (chart, content, expected) in [
            (Value::Null, content(2, "old"), true),
            (Value::Null, content(2, "new"), false),
            (Value::Null, content(3, "another"), false),
            (Value::Null, content(4, "old"), true),
            (Value::Null, content(4, "new"), false),
            (Value::Null, content(4, made), false),
            (chart.clone(), content(4, made), true),
            (chart.clone(), content(4, &made.replace("Job", "Pod")), false),
            (chart, content(3, made), false),
        ] {
            assert_eq!(is_approved_revision(&[step(chart)], &[], &content), expected, "{content:?}");
        }
    }

    #[test]
    fn the_history_tells_whether_a_step_has_happened() {
        let words = |line: &str| line.split(' ').map(String::from).collect::<Vec<_>>();
        let interrupted = "helm was interrupted; the release is pending-upgrade";
        for (line, newest, found) in [
            ("upgrade", Some(revision(3, "deployed", "other", "")), StepInHistory::NotApplied),
            ("upgrade", Some(revision(4, "deployed", "mine", "")), StepInHistory::Done),
            ("upgrade", Some(revision(4, "deployed", "other", "")), StepInHistory::ChangedByOthers),
            ("upgrade", Some(revision(5, "deployed", "mine", "")), StepInHistory::ChangedByOthers),
            ("upgrade", Some(revision(4, "failed", "mine", "no")), StepInHistory::Failed("no".into())),
            (
                "upgrade",
                Some(revision(4, "pending-upgrade", "mine", "")),
                StepInHistory::Failed(interrupted.into()),
            ),
            ("upgrade", None, StepInHistory::ChangedByOthers),
            ("rollback 2", Some(revision(4, "deployed", "other", "Rollback to 2")), StepInHistory::Done),
            (
                "rollback 2",
                Some(revision(4, "deployed", "other", "Rollback to 1")),
                StepInHistory::ChangedByOthers,
            ),
            (
                "rollback 2",
                Some(revision(4, "deployed", "other", "Upgrade complete")),
                StepInHistory::ChangedByOthers,
            ),
            ("uninstall", Some(revision(3, "uninstalling", "other", "")), StepInHistory::NotApplied),
            ("uninstall", None, StepInHistory::Done),
        ] {
            assert_eq!(find_in_history(&words(line), "mine", 3, newest.as_ref()), found, "{line} {newest:?}");
        }
        assert_eq!(find_in_history(&words("install"), "mine", 0, None), StepInHistory::NotApplied);
    }
}
