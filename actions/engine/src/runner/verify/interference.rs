//! Finds the change by somebody else after which a verification proves nothing (G7). Rollouts also
//! complete after `kubectl rollout undo`, and when they are paused. The run's footprints decide.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::outages::is_transient;
use crate::runner::access::read::list_file;
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::footprints::Footprints;
use crate::runner::records::interference::Interference;
use crate::runner::release::fixes::{foreign_fields, read_manifests, release_footprint};
use crate::runner::release::history::is_uninstall;
use cluster::footprint::{FieldPath, Foreign};
use cluster::objects::RolloutControls;
use cluster::readiness::{is_terminating, object_of};
use cluster::views::{Replicas, Workload};
use cluster::{ClusterError, Result};
use model::{ObjectRef, Step, WORKLOADS, kinds};
use serde_json::Value;

/// Returns the setting with which somebody has stopped an incomplete rollout since the run's change.
/// `first` is what this worker has first read. The step of Helm stores no controls.
pub(crate) fn halted(
    footprints: Footprints<'_>,
    object: &ObjectRef,
    seen: &Value,
    first: Option<RolloutControls>,
) -> Option<Interference> {
    let is_release = matches!(footprints.history.plan.steps.first(), Some(Step::Helm { .. }));
    let mut left = match footprints.history.changes_of(object).next() {
        Some(record) => StepOutcome::of(record)?.controls?,
        None => first.filter(|_| is_release)?,
    };
    // Somebody can halt the reader of a ConfigMap before its turn. The plan restarts no workload that
    // was already paused or used `OnDelete`.
    if footprints.history.plan.flow.restarts_readers {
        (left.is_paused, left.updates_on_delete) = (false, false);
    }
    let setting = RolloutControls::of(seen)?.halted_since(left)?;
    let is_complete = Workload::at(object, seen)?.has_only_new_pods() && setting != Replicas::POINTER;
    (footprints.checks_for_interference() && !is_complete)
        .then(|| Interference::of(object, &Foreign::at(vec![FieldPath::of(setting)], seen, true)))
}

/// Reads the objects of a file or a release again, and returns the first that somebody has changed.
pub(crate) async fn in_manifests(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
) -> Result<Option<Interference>> {
    match footprints.history.plan.steps.first() {
        Some(Step::Helm { release, revision, command, .. }) if !is_uninstall(command) => {
            match helm::newest(&access.cluster, release).await?.map(|newest| newest.number) {
                Some(number) if number == revision + 1 => in_release(access, footprints, release).await,
                Some(number) => {
                    Ok(Some(Interference::whole(release, format!("its newest revision is {number}"))))
                }
                None => Ok(Some(Interference::deleted(release))),
            }
        }
        _ if footprints.history.plan.flow.applies_file => in_file(access, footprints).await,
        _ => Ok(None),
    }
}

/// Checks the objects that the run changes or verifies.
async fn in_release(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    release: &ObjectRef,
) -> Result<Option<Interference>> {
    let all = match read_manifests(&access.cluster, footprints.history.plan).await {
        Err(ClusterError::Conflict { message, .. }) => {
            return Ok(Some(Interference::whole(release, message)));
        }
        read => read?,
    };
    for (object, manifests) in all {
        let mut verified = footprints.history.plan.verify.conditions.iter().filter_map(object_of);
        let is_relevant = manifests.new != manifests.old || verified.any(|one| one.is_same(&object));
        if manifests.new.is_null() || !is_relevant {
            continue;
        }
        let seen = match access.cluster.find(&object).await {
            Ok(Some(seen)) => seen,
            Ok(None) if !may_disappear(&object) => return Ok(Some(Interference::deleted(&object))),
            Err(error) if is_transient(&error) => return Err(error),
            Err(error @ ClusterError::Forbidden { .. }) if access.outages.may_server_be_starting() => {
                return Err(error);
            }
            // With impersonation, Petrel itself can lack the right to read an object.
            _ => continue,
        };
        let fields = match WORKLOADS.contains(&object.kind) {
            true => foreign_fields(access, footprints, &object, &manifests, &seen).await?,
            // Hooks may set the fields that the run has left as they were.
            false => release_footprint(footprints.history, &object)
                .and_then(|written| written.only_changed().rewritten(footprints.keys, &seen)),
        };
        if let Some(fields) = fields {
            return Ok(Some(Interference::of(&object, &fields)));
        }
    }
    Ok(None)
}

async fn in_file(access: &ClusterAccess<'_>, footprints: Footprints<'_>) -> Result<Option<Interference>> {
    let (keys, listed) = (footprints.keys, Box::pin(list_file(access, footprints.history.plan)).await);
    for step in &footprints.history.plan.steps {
        let (Step::Create { object, body } | Step::Patch { object, body, .. }) = step else { continue };
        let Some(seen) = listed.find(&access.cluster, object).await?.filter(|seen| !is_terminating(seen))
        else {
            if may_disappear(object) {
                continue;
            }
            return Ok(Some(Interference::deleted(object)));
        };
        let Some(written) = footprints.of(object, &seen) else { continue };
        // Controllers write metadata, replicas and the fields that a new object leaves empty. In other
        // kinds than those that people repair by hand, they may write any field.
        let must_stay = |path: &FieldPath| {
            let is_set = path.value_in(body).is_some_and(|value| !value.is_null() && value != "");
            helm::is_protected(object)
                && !path.overlaps(&FieldPath::of("/metadata"))
                && !path.is_in(Replicas::POINTER)
                && (is_set || matches!(step, Step::Patch { .. }))
        };
        let content = written.clone().only(|path| !path.is_in("/metadata"));
        let fields = (content.reverted(keys, &seen))
            .or_else(|| written.reverted(keys, &seen))
            .or_else(|| content.only(must_stay).rewritten(keys, &seen));
        if let Some(fields) = fields {
            let may_remain = fields.may_remain || written.is_present_in(keys, &seen);
            return Ok(Some(Interference::of(object, &Foreign { may_remain, ..fields })));
        }
    }
    Ok(None)
}

/// Returns true for kinds whose objects a controller may delete as soon as their work is done.
fn may_disappear(object: &ObjectRef) -> bool {
    let may_be_custom =
        object.api_version.contains('.') && !object.api_version.starts_with("networking.k8s.io/");
    may_be_custom || kinds![Job, Pod].contains(&object.kind)
}
