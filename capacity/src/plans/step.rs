//! The writes of a standing plan. Each names the version of the object that the plan has seen (G7).

use crate::catalogue::marked_patch;
use actions::catalogue::change::merge_patch;
use cluster::views::{PlanMark, Replicas, Scaler, WithJson};
use cluster::{Cluster, ClusterError, DataConsent, Permit, WriteCondition};
use jiff::Timestamp;
use ledger::{Lease, Ledger, LedgerError};
use model::{ObjectRef, PatchKind, PreviousScaling, ScalerSetting, StandingPlan, Step};
use serde_json::{Value, json};

/// A step, and the version of its object on which it is based.
pub(super) struct ScalerStep {
    step: Step,
    seen: Value,
}

impl ScalerStep {
    pub fn to(scaler: &WithJson<Scaler>, setting: &ScalerSetting) -> ScalerStep {
        let spec = merge_patch(scaler.spec(), &scaler.spec_with(setting));
        ScalerStep::patch(&scaler.json, json!({"spec": spec}))
    }

    fn patch(seen: &Value, body: Value) -> ScalerStep {
        let step = Step::Patch { object: ObjectRef::of(seen), kind: PatchKind::Merge, body };
        ScalerStep { step, seen: seen.clone() }
    }

    fn delete(seen: &Value) -> ScalerStep {
        let step = Step::Delete { object: ObjectRef::of(seen), grace_period_seconds: None };
        ScalerStep { step, seen: seen.clone() }
    }

    pub async fn send(&self, permit: &Permit, cluster: &Cluster) -> Result<(), ClusterError> {
        cluster.send(permit, DataConsent::NONE, &self.step, WriteCondition::unchanged(&self.seen)).await?;
        // Otherwise the next server-side apply, for example by Helm, would meet a conflict.
        if let Step::Patch { object, .. } = &self.step
            && let Err(error) = cluster.disown(permit, object, false).await
        {
            tracing::debug!(%error, object.name, "cannot remove Petrel from the object's managedFields");
        }
        Ok(())
    }
}

/// Stores the intent of the plan's next step. Returns `None` if it must not be sent.
pub(super) async fn permit(
    ledger: &Ledger,
    lease: &Lease,
    plan: &StandingPlan,
    now: Timestamp,
) -> Result<Option<Permit>, LedgerError> {
    Ok(ledger.standing().intend_step(lease, plan, now).await?.then(Permit::for_approved_step))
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
                (!is_done).then(|| ScalerStep::patch(&scaler.json, marked_patch(scaler, &spec, None)))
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
            let mut steps = Vec::from_iter(scaler.map(|scaler| ScalerStep::delete(&scaler.json)));
            // A workload that somebody has stopped stays stopped.
            let differs = |live: &Value| ![0, replicas].contains(&Replicas::of(live).or_default());
            let workload = cluster.find(&plan.terms.workload).await?.filter(differs);
            steps.extend(workload.map(|live| ScalerStep::patch(&live, Replicas::patch(replicas))));
            Ok(steps)
        }
    }
}
