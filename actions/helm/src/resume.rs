//! Decides how a second `helm` completes a command that was interrupted.
//!
//! `helm` may apply the same manifests twice, but no hook may run twice (G5). `helm` runs either
//! all hooks of a command or none, so the interrupted one must have begun none or finished all.

use super::release::{Hook, MAX_RELEASE_MEMORY, Revision, objects, unpack};
use cluster::objects::text;
use cluster::views::Pod;
use cluster::{Cluster, Result};
use jiff::Timestamp;
use model::ObjectRef;
use serde::Deserialize;
use serde_json::Value;
use text::json::{self, has_condition};

/// The deletion policy with which `helm` deletes the object of a hook after its success.
const DELETED_AFTER_SUCCESS: &str = "hook-succeeded";

/// What an interrupted command has done with one of its hooks.
#[derive(Clone, Debug, Default)]
pub struct HookRun {
    runs_before: bool,
    runs_after: bool,
    is_deleted_after_success: bool,
    /// The phase that `helm` has recorded. It records `Running` before it creates the object, and
    /// the end only before the next hook. `None` if this command has not begun the hook.
    phase: Option<String>,
    /// The object that this command has created, with its uid.
    live: Option<(ObjectRef, Value)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HookState {
    NotBegun,
    Running,
    Succeeded,
    FailedOrUnknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    WithHooks,
    WithoutHooks,
    /// A hook still runs.
    Later,
    Impossible,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredHooks {
    hooks: Vec<StoredHook>,
}

#[derive(Deserialize)]
struct StoredHook {
    #[serde(flatten)]
    hook: Hook,
    #[serde(default)]
    last_run: Value,
}

/// Reads the hooks that `command`, such as `upgrade`, runs for a pending revision. The command
/// `began` at that time.
pub async fn hook_runs(
    cluster: &Cluster,
    revision: &Revision,
    command: &str,
    began: Timestamp,
) -> Result<Vec<HookRun>> {
    let stored = unpack(&revision.secret(cluster).await?);
    let stored = stored.and_then(|stored| json::read_within::<StoredHooks>(&stored, MAX_RELEASE_MEMORY).ok());
    let time = |value: &Value, pointer: &str| text(value, pointer).parse::<Timestamp>().ok();
    let mut runs = Vec::new();
    for StoredHook { hook, last_run } in stored.ok_or_else(|| revision.unreadable("it is damaged"))?.hooks {
        let [runs_before, runs_after] =
            ["pre", "post"].map(|when| hook.events.contains(&format!("{when}-{command}")));
        if !runs_before && !runs_after {
            continue;
        }
        // A rollback copies the hooks of an earlier revision with their last runs.
        let has_begun = time(&last_run, "/started_at").is_some_and(|at| at >= began);
        for (object, _) in objects(cluster, &revision.namespace, &hook.manifest).await? {
            let is_own = |live: &Value| {
                has_begun || time(live, "/metadata/creationTimestamp").is_some_and(|at| at >= began)
            };
            let live = cluster.find(&object).await?.filter(is_own);
            runs.push(HookRun {
                runs_before,
                runs_after,
                is_deleted_after_success: hook.delete_policies.iter().any(|one| one == DELETED_AFTER_SUCCESS),
                phase: has_begun.then(|| text(&last_run, "/phase")),
                live: live
                    .map(|live| (ObjectRef { uid: Some(text(&live, "/metadata/uid")), ..object }, live)),
            });
        }
    }
    Ok(runs)
}

impl HookRun {
    /// Returns the object that `helm` would have deleted after the success of the hook.
    pub fn leftover(&self) -> Option<&ObjectRef> {
        self.live.as_ref().filter(|_| self.is_deleted_after_success).map(|(object, _)| object)
    }

    fn state(&self, has_written_objects: bool) -> HookState {
        match (self.phase.as_deref(), &self.live) {
            (None, None) => HookState::NotBegun,
            // Such a hook runs twice in one command, and has only one record.
            _ if self.runs_before && self.runs_after => HookState::FailedOrUnknown,
            // `helm` writes the objects of a release only after the hooks before them.
            _ if self.runs_before && has_written_objects => HookState::Succeeded,
            (Some("Succeeded"), _) => HookState::Succeeded,
            (_, None) => HookState::FailedOrUnknown,
            (_, Some((object, live))) => {
                match (object.kind.as_str(), Pod::from(live).status.phase.as_deref()) {
                    ("Job", _) if has_condition(live, "Complete") => HookState::Succeeded,
                    ("Job", _) if has_condition(live, "Failed") => HookState::FailedOrUnknown,
                    ("Pod", Some("Succeeded")) => HookState::Succeeded,
                    ("Pod", Some("Failed")) => HookState::FailedOrUnknown,
                    ("Job" | "Pod", _) => HookState::Running,
                    // `helm` waits only for Jobs and pods.
                    _ => HookState::Succeeded,
                }
            }
        }
    }
}

/// `has_written_objects` is true if the interrupted command has written an object of the release.
pub fn resumption(hooks: &[HookRun], has_written_objects: bool) -> Resumption {
    let states = Vec::from_iter(hooks.iter().map(|hook| hook.state(has_written_objects)));
    if states.iter().all(|state| *state == HookState::NotBegun) {
        Resumption::WithHooks
    } else if states.contains(&HookState::NotBegun) || states.contains(&HookState::FailedOrUnknown) {
        Resumption::Impossible
    } else if states.contains(&HookState::Running) {
        Resumption::Later
    } else {
        Resumption::WithoutHooks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_command_continues_only_if_no_hook_runs_twice_or_is_left_out() {
        let before = HookRun { runs_before: true, ..HookRun::default() };
        let after = HookRun { runs_after: true, ..HookRun::default() };
        let begun = |hook: &HookRun| HookRun { phase: Some("Running".into()), ..hook.clone() };
        let job = |hook: &HookRun, condition: &str| {
            let live = json!({"status": {"conditions": [{"type": condition, "status": "True"}]}});
            HookRun { live: Some((ObjectRef::new("batch/v1", "Job", None, "migrate"), live)), ..begun(hook) }
        };
        let both = HookRun { runs_after: true, ..before.clone() };
        for (hooks, has_written_objects, expected) in [
            (vec![], true, Resumption::WithHooks),
            (vec![after.clone()], true, Resumption::WithHooks),
            (vec![job(&before, "Running")], false, Resumption::Later),
            (vec![job(&before, "Complete")], false, Resumption::WithoutHooks),
            (vec![job(&before, "Failed")], false, Resumption::Impossible),
            (vec![begun(&before)], false, Resumption::Impossible),
            (vec![begun(&before), job(&after, "Complete")], true, Resumption::WithoutHooks),
            (vec![job(&before, "Complete"), after.clone()], true, Resumption::Impossible),
            (vec![job(&both, "Complete")], true, Resumption::Impossible),
        ] {
            assert_eq!(resumption(&hooks, has_written_objects), expected, "{hooks:?}");
        }
    }
}
