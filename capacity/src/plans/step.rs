//! The writes of a standing plan. Each names the version of the object that the plan has seen (G7).

use crate::catalogue::marked_patch;
use actions::catalogue::change::merge_patch;
use cluster::views::{PlanMark, Replicas, Scaler, WithJson};
use cluster::{Cluster, ClusterError, DataConsent, Permit, WriteCondition};
use jiff::Timestamp;
use ledger::{Lease, Ledger, LedgerError};
use model::{ActivePlan, ObjectRef, PatchKind, PlanTerms, PodPlan, PreviousScaling, ScalerSetting, Step};
use serde_json::{Value, json};

/// A step, and the version of its object on which it is based.
pub(super) struct PlanStep {
    step: Step,
    seen: Value,
}

impl PlanStep {
    pub fn to(scaler: &WithJson<Scaler>, setting: &ScalerSetting) -> PlanStep {
        let spec = merge_patch(scaler.spec(), &scaler.spec_with(setting));
        PlanStep::patch(&scaler.json, json!({"spec": spec}))
    }

    pub fn patch(seen: &Value, body: Value) -> PlanStep {
        let step = Step::Patch { object: ObjectRef::of(seen), kind: PatchKind::Merge, body };
        PlanStep { step, seen: seen.clone() }
    }

    pub fn delete(seen: &Value) -> PlanStep {
        let step = Step::Delete { object: ObjectRef::of(seen), grace_period_seconds: None };
        PlanStep { step, seen: seen.clone() }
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
pub(super) async fn permit<T: PlanTerms>(
    ledger: &Ledger,
    lease: &Lease,
    plan: &ActivePlan<T>,
    now: Timestamp,
) -> Result<Option<Permit>, LedgerError> {
    Ok(ledger.standing().intend_step(lease, plan, now).await?.then(Permit::for_approved_step))
}

/// Returns the steps that remain until the workload scales as it did before the plan. It keeps
/// the replicas that a temporary change has `held`.
pub(super) async fn way_back(
    cluster: &Cluster,
    plan: &PodPlan,
    scaler: Option<&WithJson<Scaler>>,
    held: u32,
) -> Result<Vec<PlanStep>, ClusterError> {
    match plan.state.previous {
        PreviousScaling::Autoscaler(previous) => {
            let restore = |scaler: &WithJson<Scaler>| {
                let spec = match plan.terms.external {
                    Some(_) => scaler.spec_with_forecast(&previous, None),
                    None => scaler.spec_with(&previous),
                };
                let is_done = spec == *scaler.spec() && PlanMark::of(scaler).is_none();
                (!is_done).then(|| PlanStep::patch(&scaler.json, marked_patch(scaler, &spec, None)))
            };
            Ok(scaler.and_then(restore).into_iter().collect())
        }
        // Without the plan's mark, somebody has made the HPA their own.
        PreviousScaling::Fixed(_) if scaler.is_some_and(|scaler| PlanMark::of(scaler).is_none()) => {
            let resting = scaler.filter(|scaler| scaler.setting() != plan.state.rest);
            Ok(resting.map(|scaler| PlanStep::to(scaler, &plan.state.rest)).into_iter().collect())
        }
        PreviousScaling::Fixed(replicas) => {
            let replicas = replicas.max(held);
            let mut steps = Vec::from_iter(scaler.map(|scaler| PlanStep::delete(&scaler.json)));
            // A workload that somebody has stopped stays stopped.
            let differs = |live: &Value| ![0, replicas].contains(&Replicas::of(live).or_default());
            let workload = cluster.find(&plan.terms.workload).await?.filter(differs);
            steps.extend(workload.map(|live| PlanStep::patch(&live, Replicas::patch(replicas))));
            Ok(steps)
        }
    }
}
