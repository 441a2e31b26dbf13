//! Pauses the GitOps tool that would revert a temporary change, and resumes it (G6).

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::late::wait_for_late_write;
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::lease::Result;
use crate::runner::permit::permits::Sending;
use crate::runner::records::failure::Failure;
use crate::runner::records::result::StepResult;
use cluster::objects::{require_version, resource_version};
use cluster::{Cluster, ClusterError, Permit, gitops};
use model::{ObjectRef, PatchKind, Phase};
use serde_json::Value;

/// Pauses a GitOps tool, or resumes it in the undo phase. Safe to repeat after a crash, because the
/// tool's object `owner` records which requests need the pause. `hub` names the cluster of `owner`,
/// if that is not the cluster of the target.
pub(crate) async fn suspend(
    attempt: &Attempt<'_>,
    phase: Phase,
    index: u32,
    owner: &ObjectRef,
    hub: Option<&str>,
) -> Result<StepResult> {
    let (resumes, request) = (phase == Phase::Undo, attempt.request().id);
    let object = || format!("{} {}", owner.kind, owner.name);
    let failed = |error: ClusterError| match resumes {
        true => StepResult::Failed(Failure::StillPaused { object: object(), error: error.to_string() }),
        false => StepResult::Failed(Failure::NotPaused { object: object(), error: error.to_string() }),
    };
    let home = match attempt.access.named_or_own(hub) {
        Ok(home) => home,
        Err(error) => return Ok(failed(error)),
    };
    let mut retry = Retry::new(&attempt.access);
    let mut may_be_paused = attempt.journal.is_left_over(phase, index);
    let mut unanswered_at = may_be_paused.then(|| attempt.lease.now());
    let why_unknown = loop {
        let permit = match attempt.permits.check(attempt.history(), phase, Sending::Change).await? {
            Ok(permit) => permit,
            // An earlier try may have paused the tool. After `Unknown`, the undo resumes it.
            Err(veto) => break Failure::Vetoed(veto),
        };
        attempt.lease.ensure_active()?;
        let error = match home.get(owner).await {
            Ok(seen) => {
                let body = match resumes {
                    true => Ok(gitops::resume(&seen, &owner.kind, request)),
                    false => gitops::pause(&seen, &owner.kind, request),
                };
                let mut body = match body {
                    Ok(Some(body)) => body,
                    Ok(None) => return Ok(StepResult::Done),
                    Err(why) => return Ok(StepResult::Failed(Failure::Reported(why))),
                };
                require_version(&mut body, resource_version(&seen));
                let Err(error) = send(&permit, &attempt.access, phase, &home, owner, &body).await else {
                    return Ok(StepResult::Done);
                };
                if matches!(error, ClusterError::Unreachable { .. }) {
                    unanswered_at = Some(attempt.lease.now());
                }
                error
            }
            // The object no longer exists, so nothing is paused.
            Err(ClusterError::NotFound { .. }) if resumes => return Ok(StepResult::Done),
            Err(error) => error,
        };
        may_be_paused |= matches!(error, ClusterError::Unreachable { .. });
        let is_conflict = matches!(error, ClusterError::Conflict { .. });
        let setback = if is_conflict { Setback::Outdated } else { Setback::Error(&error) };
        if attempt.access.may_retry(&error, retry.began) && retry.again(&attempt.access, setback).await? {
            continue;
        }
        if resumes || !may_be_paused {
            return Ok(failed(error));
        }
        break Failure::MayBePaused { object: object(), error: error.to_string() };
    };
    if let Some(at) = unanswered_at {
        wait_for_late_write(&attempt.access, at).await?;
    }
    Ok(StepResult::Unknown(why_unknown))
}

/// Sends the patch once. Only the pause uses the requester's permissions.
async fn send(
    permit: &Permit,
    access: &ClusterAccess<'_>,
    phase: Phase,
    home: &Cluster,
    owner: &ObjectRef,
    body: &Value,
) -> Result<(), ClusterError> {
    let cluster = match phase {
        Phase::Undo => home.clone(),
        _ => access.as_requester_in(home)?,
    };
    cluster.patch(permit, owner, PatchKind::Merge, body).await.map(drop)
}
