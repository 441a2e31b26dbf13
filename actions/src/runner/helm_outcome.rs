//! Checks what a failed Helm change or its undo has left behind: deleted objects, and hooks that
//! still run.

use super::attempt::Attempt;
use super::effect::is_terminating;
use super::helm::ReadOutcome;
use super::lease::Result;
use super::messages;
use super::report::plain;
use crate::catalogue::helm_undo_differs;
use crate::helm::names::HOOK_ANNOTATION;
use crate::json::has_condition;
use crate::objects::is_live;
use ledger::{ObjectRef, Phase, RunFailure, RunOutcome, Step, StepState};
use serde_json::Value;
use tokio::time::Instant;

const STATE_DIFFERS: &str = "Petrel rolled the release back, but the stored revision differs from the earlier \
                             state of the cluster. The diff shows how, under \"after a failure\". Check these objects.";

impl Attempt<'_> {
    /// Checks the objects that a Helm change has deleted and its undo should have restored. Returns
    /// the problem and advice, if any. `helm` also reports success for an object that is still
    /// terminating, such as a volume claim that a pod mounts.
    pub async fn check_helm_undo(&self) -> Result<Option<String>> {
        let plan = self.plan();
        let (Some(Step::Helm { deletes, .. }), Some(Step::Helm { release, command, .. })) =
            (plan.steps.first(), plan.undo.first())
        else {
            return Ok(None);
        };
        // The command is `rollback REVISION`. The undo of an installation has no revision, and
        // restores nothing.
        let Some(revision) = command.get(1) else { return Ok(None) };
        let retry_until = Instant::now() + self.cluster_timeout();
        let mut problems = Vec::new();
        let hooks = self.hook_objects();
        for object in deletes.iter().filter(|object| !hooks.contains(object)) {
            let found = self.read_with_retries(retry_until, || self.cluster.find(object)).await?;
            if let Some(problem) = why_not_restored(object, found) {
                problems.push(format!("{} {} {problem}", object.kind, object.name));
            }
        }
        let message = format!(
            "Petrel rolled the release back, but {}. Nobody can stop a deletion, so save any data now. \
             When an object is gone, create it again with `helm-rollback {} --to {revision}`.",
            plain(&problems.join("; ")),
            release.name
        );
        if problems.is_empty() {
            return Ok(helm_undo_differs(plan).then(|| STATE_DIFFERS.into()));
        }
        Ok(Some(message))
    }

    /// Adds unfinished hooks to the outcome of a Helm change that did not succeed. Their Jobs and
    /// pods outlive `helm` and its undo, so such a run has not restored the previous state.
    pub async fn with_unfinished_hooks(&self, mut outcome: RunOutcome) -> Result<RunOutcome> {
        match &mut outcome {
            RunOutcome::Succeeded | RunOutcome::SucceededExcept(_) => {}
            RunOutcome::RolledBack(note)
            | RunOutcome::FailedWith(
                RunFailure::UnverifiedUndone | RunFailure::UnverifiedUnhealthy | RunFailure::UndoneUnhealthy,
                note,
            ) => {
                let hooks = self.unfinished_hooks(Instant::now() + self.cluster_timeout()).await?;
                if !hooks.is_empty() {
                    return Ok(RunOutcome::Unknown(messages::unfinished_hooks(note, &hooks)));
                }
            }
            RunOutcome::Failed(note)
            | RunOutcome::Unknown(note)
            | RunOutcome::Cancelled(note)
            | RunOutcome::FailedWith(_, note) => {
                // Do not retry, because the run may already have waited for a lost cluster.
                let hooks = self.unfinished_hooks(Instant::now()).await?;
                if !hooks.is_empty() {
                    *note = messages::unfinished_hooks(note, &hooks);
                }
            }
        }
        Ok(outcome)
    }

    /// Returns a text for each Job or pod of a hook that may still run, such as
    /// `hook Job shop/migrate has not finished`.
    async fn unfinished_hooks(&self, retry_until: Instant) -> Result<Vec<String>> {
        let mut hooks = Vec::new();
        let (Some(Step::Helm { deletes, .. }), Some(record)) =
            (self.plan().steps.first(), self.record(Phase::Act, 0))
        else {
            return Ok(hooks);
        };
        // `deletes` contains the objects of all hooks that the step or its undo can run.
        for object in deletes {
            if !matches!(object.kind.as_str(), "Job" | "Pod") {
                continue;
            }
            let problem = match self.read_with_retries(retry_until, || self.cluster.find(object)).await? {
                ReadOutcome::Read(Some(live)) if is_unfinished_hook(&live) => "has not finished".to_string(),
                ReadOutcome::Unreadable(error) if record.state != StepState::Failed => {
                    format!("cannot be checked: {error}")
                }
                _ => continue,
            };
            let namespace = object.namespace.as_deref().unwrap_or_default();
            hooks.push(format!("hook {} {namespace}/{} {problem}", object.kind, object.name));
        }
        Ok(hooks)
    }
}

/// Returns the problem of an object that an undo should have restored, such as `is gone`.
fn why_not_restored(object: &ObjectRef, found: ReadOutcome<Option<Value>>) -> Option<String> {
    match found {
        ReadOutcome::Read(Some(live)) => is_terminating(&live).then(|| "is still being deleted".to_string()),
        // Kubernetes can delete a Job as soon as it ends.
        ReadOutcome::Read(None) if object.kind == "Job" => None,
        ReadOutcome::Read(None) => Some("is gone".to_string()),
        ReadOutcome::Unreadable(error) => Some(format!("cannot be checked: {error}")),
    }
}

/// Returns true if a Job or a pod belongs to a hook, and still runs or waits to run.
fn is_unfinished_hook(live: &Value) -> bool {
    let has_ended = !is_live(live) || has_condition(live, "Complete") || has_condition(live, "Failed");
    live["metadata"]["annotations"][HOOK_ANNOTATION].is_string() && !has_ended
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_hook_is_unfinished_until_its_job_or_pod_has_ended() {
        let metadata = json!({"annotations": {"helm.sh/hook": "pre-upgrade"}});
        let condition = |name: &str| json!({"conditions": [{"type": name, "status": "True"}]});
        for (status, is_unfinished) in [
            (Value::Null, true),
            (json!({"active": 1, "failed": 2}), true),
            (condition("Complete"), false),
            (condition("Failed"), false),
            (json!({"phase": "Pending"}), true),
            (json!({"phase": "Succeeded"}), false),
        ] {
            let live = json!({"metadata": metadata, "status": status});
            assert_eq!(is_unfinished_hook(&live), is_unfinished, "{status}");
        }
        assert!(!is_unfinished_hook(&json!({"status": {"active": 1}})), "not a hook");
    }
}
