//! Prepares the completion of a Helm command that a crash or a restart of Petrel has interrupted.

use super::fixes::{foreign_fields, read_manifests};
use super::step::HelmStep;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::read::{ReadOutcome, read_with_retries, retry_deadline};
use crate::runner::access::retry::backoff;
use crate::runner::lease::Result;
use crate::runner::records::effect::has_key;
use crate::runner::records::footprints::Footprints;
use cluster::{Cluster, ClusterError, Permit};
use helm::{HookRun, Resumption, Revision};
use jiff::SignedDuration;
use model::{ObjectRef, Phase};

/// How long `helm` waits for a hook.
const HOOK_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

/// How a second `helm` completes the command.
pub(crate) struct Remainder {
    pub skips_hooks: bool,
    /// The objects of finished hooks that the first `helm` would have deleted.
    leftovers: Vec<ObjectRef>,
}

/// Waits for the hooks that still run. Returns `None` if the command cannot be completed: somebody
/// has cancelled the request or changed an object, or a hook has failed or would run twice.
pub(crate) async fn remainder(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    step: &HelmStep<'_>,
    pending: &Revision,
) -> Result<Option<Remainder>> {
    let Ok(cluster) = access.as_requester() else { return Ok(None) };
    let (give_up_at, mut backoff) = (access.lease.now() + HOOK_TIMEOUT, backoff());
    let remainder = loop {
        let retry_until = retry_deadline(access);
        let read =
            read_with_retries(access, retry_until, || observe(access, footprints, &cluster, step, pending))
                .await?;
        let ReadOutcome::Read((resumption, hooks)) = read else { break None };
        match resumption {
            _ if step.phase == Phase::Act && access.lease.cancelled().is_some() => break None,
            Resumption::Later if access.lease.now() < give_up_at => {
                access.lease.show_progress("waiting for a hook of the interrupted Helm command").await?;
                access.lease.pause(backoff.next()).await?;
            }
            Resumption::Later | Resumption::Impossible => break None,
            Resumption::WithHooks | Resumption::WithoutHooks => {
                let leftovers = hooks.iter().filter_map(HookRun::leftover).cloned().collect();
                break Some(Remainder { skips_hooks: resumption == Resumption::WithoutHooks, leftovers });
            }
        }
    };
    access.lease.clear_progress().await?;
    Ok(remainder)
}

async fn observe(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    cluster: &Cluster,
    step: &HelmStep<'_>,
    pending: &Revision,
) -> Result<(Resumption, Vec<HookRun>), ClusterError> {
    let began = footprints
        .history
        .record(step.phase, step.index)
        .map(|record| record.intended_at)
        .unwrap_or_default();
    let mut has_written_objects = false;
    for (object, manifests) in read_manifests(&access.cluster, footprints.history.plan)
        .await?
        .iter()
        .filter(|(one, _)| helm::is_protected(one))
    {
        let Some(live) = cluster.find(object).await? else { continue };
        has_written_objects |= has_key(&live, &step.key);
        // An undo makes this check itself, just before `helm` starts.
        if step.phase == Phase::Act
            && foreign_fields(access, footprints, object, manifests, &live).await?.is_some()
        {
            return Ok((Resumption::Impossible, Vec::new()));
        }
    }
    let hooks = helm::hook_runs(cluster, pending, &step.arguments[0], began).await?;
    Ok((helm::resumption(&hooks, has_written_objects), hooks))
}

impl Remainder {
    /// Deletes the approved leftovers of hooks. The next command could not create them again.
    pub async fn delete_leftovers(&self, permit: &Permit, cluster: &Cluster, step: &HelmStep<'_>) {
        for object in
            self.leftovers.iter().filter(|one| step.deletes.iter().any(|approved| approved.is_same(one)))
        {
            match cluster.delete(permit, object, None).await {
                Ok(()) | Err(ClusterError::NotFound { .. }) => {}
                Err(error) => {
                    tracing::warn!(%error, object.kind, object.name, "cannot delete the object of a finished hook")
                }
            }
        }
    }
}
