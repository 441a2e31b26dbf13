//! Checks what a Helm change or its undo has left behind: missing or surplus objects, and hooks
//! that still run.

use super::fixes::hook_objects;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::outages::is_transient;
use crate::runner::access::read::{ReadOutcome, read_with_retries, retry_deadline};
use crate::runner::lease::Result;
use crate::runner::records::history::History;
use actions::catalogue::helm_undo_differs;
use cluster::objects::harm::deletion_loses_data;
use cluster::objects::{annotation, is_live, listed};
use cluster::readiness::is_terminating;
use helm::names::{HOOK_ANNOTATION, RELEASE_NAME_ANNOTATION, RESOURCE_POLICY_ANNOTATION};
use model::outcome::{Reason, Remark, plain};
use model::{Kind, ObjectRef, Outcome, Phase, Plan, RequestState, Step, StepState, kinds};
use serde_json::Value;
use text::json::has_condition;
use tokio::time::Instant;

const STATE_DIFFERS: &str = "Petrel rolled the release back, but the stored revision differs from the earlier \
                             state of the cluster. The diff shows how, under \"after a failure\". Check these objects.";

/// Returns the problems of a completed Helm undo with advice, if there are any.
pub(crate) async fn check_helm_undo(access: &ClusterAccess<'_>, plan: &Plan) -> Result<Option<String>> {
    let problems = [check_restored(access, plan).await?, check_deleted(access, plan, Phase::Undo).await?];
    Ok(problems.into_iter().flatten().reduce(|first, second| format!("{first} {second}")))
}

/// Returns a message if objects remain that the Helm step of a phase should have deleted.
/// `helm` reports success even if it has skipped an object that it could not read.
async fn check_deleted(access: &ClusterAccess<'_>, plan: &Plan, phase: Phase) -> Result<Option<String>> {
    let Some(Step::Helm { release, deletes, .. }) = plan.step(phase, 0) else { return Ok(None) };
    let retry_until = retry_deadline(access);
    let (hooks, mut left) = (hook_objects(plan), Vec::new());
    for object in deletes.iter().filter(|object| !hooks.contains(object)) {
        let name = format!("{} {}", object.kind, object.name);
        match read_with_retries(access, retry_until, || access.cluster.find(object)).await? {
            ReadOutcome::Read(Some(live)) if is_left_behind(object, &live, release, phase) => left.push(name),
            ReadOutcome::Unreadable(error) if is_transient(&error) => {
                return Ok(Some(plain(&format!("Petrel cannot check whether {name} is deleted: {error}."))));
            }
            // The change can have deleted Petrel's right to read the object.
            _ => {}
        }
    }
    let names = plain(&listed(&left, " and "));
    Ok((!left.is_empty())
        .then(|| format!("Helm has finished, but has not deleted {names}. Do that with kubectl.")))
}

/// Checks the objects that a Helm change has deleted and its undo should have restored. Returns
/// the problem and advice, if any. `helm` also reports success for an object that is still
/// terminating, such as a volume claim that a pod mounts.
async fn check_restored(access: &ClusterAccess<'_>, plan: &Plan) -> Result<Option<String>> {
    let (Some(Step::Helm { deletes, .. }), Some(Step::Helm { release, command, .. })) =
        (plan.steps.first(), plan.undo.first())
    else {
        return Ok(None);
    };
    // The command is `rollback REVISION`. The undo of an installation has no revision, and
    // restores nothing.
    let Some(revision) = command.get(1) else { return Ok(None) };
    let retry_until = retry_deadline(access);
    let mut problems = Vec::new();
    let hooks = hook_objects(plan);
    for object in deletes.iter().filter(|object| !hooks.contains(object)) {
        let found = read_with_retries(access, retry_until, || access.cluster.find(object)).await?;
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

/// Adds leftovers to the outcome of a Helm change: skipped deletions after a success, and
/// unfinished hooks otherwise. The Jobs and pods of hooks outlive `helm` and its undo.
pub(crate) async fn with_helm_leftovers(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    outcome: Outcome,
) -> Result<Outcome> {
    let retry_until = match outcome.state() {
        // Do not undo a healthy change because of a leftover.
        RequestState::Succeeded if outcome == Outcome::SUCCEEDED => {
            let left = Box::pin(check_deleted(access, history.plan, Phase::Act)).await?;
            return Ok(left.map_or(outcome, |left| Outcome::stopped(Reason::Error(left), true)));
        }
        RequestState::Succeeded | RequestState::Unverified => return Ok(outcome),
        RequestState::RolledBack => retry_deadline(access),
        // Do not retry, because the run may already have waited for a lost cluster.
        _ => access.lease.instant(),
    };
    let hooks = unfinished_hooks(access, history, retry_until).await?;
    Ok(outcome.with((!hooks.is_empty()).then(|| Remark::UnfinishedHooks(plain(&hooks.join("; "))))))
}

/// Returns a text for each Job or pod of a hook that may still run, such as
/// `hook Job shop/migrate has not finished`.
async fn unfinished_hooks(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    retry_until: Instant,
) -> Result<Vec<String>> {
    let mut hooks = Vec::new();
    let (Some(Step::Helm { deletes, .. }), Some(record)) =
        (history.plan.steps.first(), history.record(Phase::Act, 0))
    else {
        return Ok(hooks);
    };
    // `deletes` contains the objects of all hooks that the step or its undo can run.
    for object in deletes {
        if !kinds![Job, Pod].contains(&object.kind) {
            continue;
        }
        let problem = match read_with_retries(access, retry_until, || access.cluster.find(object)).await? {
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

/// Returns true if an object still belongs to a release, although a step should have deleted it.
fn is_left_behind(object: &ObjectRef, live: &Value, release: &ObjectRef, phase: Phase) -> bool {
    // Only the undo's list of deletions includes objects that stay on purpose.
    let is_kept = phase == Phase::Undo
        && (annotation(live, RESOURCE_POLICY_ANNOTATION).is_some() || deletion_loses_data(object, live));
    !is_kept
        && !is_terminating(live)
        && annotation(live, RELEASE_NAME_ANNOTATION) == Some(release.name.as_str())
        && annotation(live, HOOK_ANNOTATION).is_none()
}

/// Returns the problem of an object that an undo should have restored, such as `is gone`.
fn why_not_restored(object: &ObjectRef, found: ReadOutcome<Option<Value>>) -> Option<String> {
    match found {
        ReadOutcome::Read(Some(live)) => is_terminating(&live).then(|| "is still being deleted".to_string()),
        // Kubernetes can delete a Job as soon as it ends.
        ReadOutcome::Read(None) if object.kind == Kind::Job => None,
        ReadOutcome::Read(None) => Some("is gone".to_string()),
        ReadOutcome::Unreadable(error) => Some(format!("cannot be checked: {error}")),
    }
}

/// Returns true if a Job or a pod belongs to a hook, and still runs or waits to run.
fn is_unfinished_hook(live: &Value) -> bool {
    let has_ended = !is_live(live) || has_condition(live, "Complete") || has_condition(live, "Failed");
    annotation(live, HOOK_ANNOTATION).is_some() && !has_ended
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
