//! The writes of a standing plan. Each names the version of the object that the plan has seen (G7).

use crate::catalogue::marked_patch;
use actions::catalogue::change::merge_patch;
use cluster::objects::require_version;
use cluster::views::{PlanMark, Replicas, Scaler, View, WithJson};
use cluster::{Cluster, ClusterError, WriteMode};
use ledger::StepPermit;
use model::{ObjectRef, PatchKind, PreviousScaling, ScalerSetting, StandingPlan};
use serde_json::{Value, json};

pub(super) enum ScalerStep {
    Patch(ObjectRef, Value),
    Delete(ObjectRef),
}

impl ScalerStep {
    pub fn to(scaler: &WithJson<Scaler>, setting: &ScalerSetting) -> ScalerStep {
        let spec = merge_patch(scaler.spec(), &scaler.spec_with(setting));
        ScalerStep::patch(scaler, json!({"spec": spec}))
    }

    fn patch(scaler: &Scaler, mut body: Value) -> ScalerStep {
        require_version(&mut body, scaler.meta().resource_version.as_deref());
        ScalerStep::Patch(scaler.reference(), body)
    }

    pub async fn send(&self, _: &StepPermit, cluster: &Cluster) -> Result<(), ClusterError> {
        match self {
            ScalerStep::Delete(object) => cluster.delete(object, None, WriteMode::Real).await,
            ScalerStep::Patch(object, body) => {
                cluster.patch(object, PatchKind::Merge, body, WriteMode::Real).await?;
                // Otherwise the next server-side apply, for example by Helm, would meet a conflict.
                if let Err(error) = cluster.disown(object, false).await {
                    tracing::debug!(%error, object.name, "cannot remove Petrel from the object's managedFields");
                }
                Ok(())
            }
        }
    }
}

/// Returns the steps that remain until the workload scales as it did before the plan. It keeps
/// the replicas that a temporary change has `held`.
pub(super) async fn way_back(
    cluster: &Cluster,
    plan: &StandingPlan,
    scaler: Option<&WithJson<Scaler>>,
    held: u32,
) -> Result<Vec<ScalerStep>, ClusterError> {
    match plan.state.previous {
        PreviousScaling::Autoscaler(previous) => {
            let restore = |scaler: &WithJson<Scaler>| {
                let spec = match plan.terms.external {
                    Some(_) => scaler.spec_with_forecast(&previous, None),
                    None => scaler.spec_with(&previous),
                };
                let is_done = spec == *scaler.spec() && PlanMark::of(scaler).is_none();
                (!is_done).then(|| ScalerStep::patch(scaler, marked_patch(scaler, &spec, None)))
            };
            Ok(scaler.and_then(restore).into_iter().collect())
        }
        // Without the plan's mark, somebody has made the HPA their own.
        PreviousScaling::Fixed(_) if scaler.is_some_and(|scaler| PlanMark::of(scaler).is_none()) => {
            let resting = scaler.filter(|scaler| scaler.setting() != plan.state.rest);
            Ok(resting.map(|scaler| ScalerStep::to(scaler, &plan.state.rest)).into_iter().collect())
        }
        PreviousScaling::Fixed(replicas) => {
            let replicas = replicas.max(held);
            let mut steps = Vec::from_iter(scaler.map(|scaler| ScalerStep::Delete(scaler.reference())));
            let workload = &plan.terms.workload;
            let now = cluster.find(workload).await?.map_or(0, |live| Replicas::of(&live).or_default());
            // A workload that somebody has stopped stays stopped.
            if now != 0 && now != replicas {
                steps.push(ScalerStep::Patch(workload.clone(), Replicas::patch(replicas)));
            }
            Ok(steps)
        }
    }
}
