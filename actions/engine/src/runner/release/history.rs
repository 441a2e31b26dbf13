//! Finds the result of a Helm step in the history of its release. This works even after a crash.

use crate::runner::records::failure::{Failure, Uninstall};
use crate::runner::records::result::StepResult;
use cluster::{Cluster, ClusterError};
use helm::names::DEPLOYED;
use helm::{Release, Revision};
use model::outcome::Veto;
use model::{ObjectRef, Step};

#[derive(Debug)]
pub(crate) struct NewestRevision {
    pub revision: Revision,
    pub content: Release,
}

/// What the history of a release shows about a step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StepInHistory {
    NotApplied,
    Done,
    /// `helm` has left the revision of the step pending. The text says so.
    Interrupted(String),
    /// The step has changed only a part of the release, or has failed.
    Failed(String),
    ChangedByOthers,
}

/// What the runner knows about a step, apart from [`StepInHistory`].
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct HelmFacts {
    /// Why the last call of `helm` did not complete the step. `None` before the first call.
    pub last_error: Option<String>,
    /// True if the step is an uninstall, and `helm` has reported an error.
    pub has_uninstall_failed: bool,
    /// True if this step may have started `helm`, and the release is `uninstalling`.
    pub is_partly_uninstalled: bool,
    /// True if the step is an uninstall with hooks, and an earlier worker may have run them.
    pub has_unconfirmed_hooks: bool,
    /// Why the step must not begin any more.
    pub too_late: Option<Veto>,
    /// True if this worker or an earlier one may have started `helm`.
    pub has_started: bool,
    pub is_undo: bool,
    /// True if `helm` has ended without an error.
    pub has_reported_success: bool,
    /// True if Petrel has refused writes of `helm`, because of somebody else's change.
    pub is_stopped: bool,
    /// True if `helm` may already have installed the chart's CustomResourceDefinitions.
    pub has_definitions: bool,
}

/// Returns the result of a step, or `None` if `helm` must run now.
pub(crate) fn result_from_history(
    release: &str,
    history: StepInHistory,
    facts: HelmFacts,
) -> Option<StepResult> {
    match history {
        StepInHistory::NotApplied => result_if_not_applied(facts),
        StepInHistory::Done => Some(match facts.last_error {
            // A deleted history does not prove a successful uninstall. Helm deletes it even if a
            // `post-delete` hook fails.
            Some(why) if facts.has_uninstall_failed => {
                partly_uninstalled(Uninstall::FailedWithoutHistory(why))
            }
            // `helm` can ignore a refused deletion.
            Some(why) if facts.is_stopped => StepResult::Unknown(Failure::Reported(why)),
            None if facts.has_unconfirmed_hooks => StepResult::Unknown(Failure::UnconfirmedHooks),
            _ => StepResult::Done,
        }),
        StepInHistory::Interrupted(why) | StepInHistory::Failed(why) => {
            let why = Failure::Reported(facts.last_error.unwrap_or(why));
            Some(if facts.has_definitions { with_definitions(why) } else { StepResult::Unknown(why) })
        }
        StepInHistory::ChangedByOthers => {
            let error = facts.last_error.filter(|_| !facts.is_stopped);
            let why = Failure::ReleaseChanged { release: release.into(), error };
            Some(match (facts.has_started, facts.is_undo) {
                (true, _) => StepResult::Unknown(why),
                (false, true) => StepResult::Conflict(why),
                (false, false) => StepResult::Failed(why),
            })
        }
    }
}

/// Like [`result_from_history`], for a step that the history does not show.
fn result_if_not_applied(facts: HelmFacts) -> Option<StepResult> {
    // `helm` would run all hooks again, even those that have finished (G5).
    if facts.is_partly_uninstalled && facts.has_unconfirmed_hooks {
        return Some(partly_uninstalled(Uninstall::HooksMayHaveRun));
    }
    let Some(why) = facts.last_error else {
        // Do not start `helm` after a cancellation, in a freeze, or after the expiry (G2).
        let why = Failure::Vetoed(facts.too_late?);
        if facts.is_partly_uninstalled {
            return Some(partly_uninstalled(Uninstall::Expired));
        }
        return Some(if facts.has_definitions { with_definitions(why) } else { StepResult::NotSent(why) });
    };
    if facts.is_partly_uninstalled {
        return Some(partly_uninstalled(Uninstall::Failed(why)));
    }
    let why = Failure::Reported(why);
    if facts.has_definitions {
        return Some(with_definitions(why));
    }
    let may_have_written = facts.is_stopped || facts.has_reported_success;
    Some(if may_have_written { StepResult::Unknown(why) } else { StepResult::Failed(why) })
}

fn partly_uninstalled(why: Uninstall) -> StepResult {
    StepResult::Unknown(Failure::PartlyUninstalled(why))
}

fn with_definitions(why: Failure) -> StepResult {
    StepResult::Unknown(Failure::WithDefinitions(Box::new(why)))
}

/// Returns true if a Helm revision has the content that the plan expects under its number. It is
/// either in the approved history, or the result of the change or of its undo.
pub(crate) fn is_approved_revision(steps: &[Step], undo: &[Step], content: &Release) -> bool {
    steps.iter().chain(undo).any(|step| {
        let Step::Helm { revision, command, chart, history, .. } = step else { return false };
        let is_copy_of = |wanted: &str| {
            history.iter().any(|(number, digest)| number.to_string() == wanted && *digest == content.digest())
        };
        if content.version != revision + 1 {
            // This step does not create that revision, so it must be in the approved history.
            return is_copy_of(&content.version.to_string());
        }
        match command.as_slice() {
            [command, restored, ..] if command == "rollback" => is_copy_of(restored),
            _ => helm::is_revision_of(chart, content),
        }
    })
}

/// Returns the newest revision of a release with its content. Helm may change the history during
/// this call.
pub(crate) async fn read_newest(
    cluster: &Cluster,
    release: &ObjectRef,
) -> Result<Option<NewestRevision>, ClusterError> {
    let Some(revision) = helm::newest(cluster, release).await? else { return Ok(None) };
    match revision.read(cluster).await {
        Ok(content) => Ok(Some(NewestRevision { revision, content })),
        // `helm uninstall` has deleted the revision since it was listed.
        Err(ClusterError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

pub(crate) fn is_uninstall(arguments: &[String]) -> bool {
    arguments.first().is_some_and(|command| command == "uninstall")
}

/// Finds out whether a step has happened. `revision` was the newest revision before the step.
pub(crate) fn find_in_history(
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
            StepInHistory::Interrupted(format!("helm was interrupted; the release is {status}"))
        }
        _ => StepInHistory::Failed(content.description()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn revision(number: u32, status: &str, key: &str, description: &str) -> NewestRevision {
        let (namespace, release) = ("shop".into(), "checkout".into());
        let content = json!({
            "chart": {"metadata": {"annotations": {"petrel.dev/step": key}}},
            "info": {"description": description},
        });
        let revision =
            Revision { namespace, release, number, status: status.into(), at: None, uid: String::new() };
        NewestRevision { revision, content: serde_json::from_value(content).unwrap() }
    }

    #[test]
    fn helm_runs_only_once_and_only_before_the_approval_expires() {
        let result = |facts| result_from_history("web", StepInHistory::NotApplied, facts);
        let failed = || HelmFacts { last_error: Some("no".into()), ..HelmFacts::default() };
        assert_eq!(result(HelmFacts::default()), None);
        assert_eq!(result(failed()), Some(StepResult::Failed(Failure::reported("no"))));
        let expired = result(HelmFacts { too_late: Some(Veto::Expired), ..HelmFacts::default() });
        assert_eq!(expired, Some(StepResult::NotSent(Failure::Vetoed(Veto::Expired))));
        let late = HelmFacts { too_late: Some(Veto::Expired), has_definitions: true, ..HelmFacts::default() };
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
        let step = |revision: u32, command: &str, chart: Value| Step::Helm {
            release: ObjectRef::new("helm.sh/v4", "HelmRelease", Some("shop"), "checkout"),
            revision,
            command: command.split(' ').map(String::from).collect(),
            chart,
            objects: Vec::new(),
            deletes: Vec::new(),
            history: history.clone(),
        };
        let made = "---\n{}\n";
        let upgrade = step(3, "upgrade", json!({"manifests": made, "hooks": [], "definitions": ""}));
        let (rollback, undo) = (step(3, "rollback 2", Value::Null), [step(4, "rollback 3", Value::Null)]);
        for (step, content, expected) in [
            (&rollback, content(2, "old"), true),
            (&rollback, content(2, "new"), false),
            (&rollback, content(4, "old"), true),
            (&rollback, content(4, "new"), false),
            (&rollback, content(5, "new"), true),
            (&rollback, content(5, "old"), false),
            (&rollback, content(6, "new"), false),
            (&upgrade, content(3, made), false),
            (&upgrade, content(4, made), true),
            (&upgrade, content(4, "new"), false),
            (&upgrade, content(5, made), false),
        ] {
            let found = is_approved_revision(std::slice::from_ref(step), &undo, &content);
            assert_eq!(found, expected, "{content:?}");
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
                StepInHistory::Interrupted(interrupted.into()),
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

    #[test]
    fn a_stopped_helm_is_neither_done_nor_without_effect() {
        for history in [StepInHistory::Done, StepInHistory::NotApplied] {
            let facts = HelmFacts { last_error: Some("no".into()), is_stopped: true, ..HelmFacts::default() };
            assert_eq!(
                result_from_history("web", history, facts),
                Some(StepResult::Unknown(Failure::reported("no")))
            );
        }
    }

    #[test]
    fn a_success_that_the_history_does_not_show_is_unknown() {
        let facts =
            HelmFacts { last_error: Some("why".into()), has_reported_success: true, ..HelmFacts::default() };
        assert!(matches!(result_if_not_applied(facts), Some(StepResult::Unknown(_))));
    }
}
