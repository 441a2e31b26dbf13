//! `floor` hands the minimum of an autoscaler back to its standing plan, after people have overridden it.

use super::standing::{active_plan, find_scaler};
use actions::catalogue::effect::scaled;
use actions::catalogue::prelude::*;
use actions::catalogue::room::growth;
use actions::catalogue::workload::bounds::ScalerChange;
use cluster::views::ReplicaRange;
use cluster::{NODE_METRICS, NODES, SCALED_OBJECTS};
use model::SCALABLE;

pub struct Floor;

const DEFINITION: Definition = Definition {
    name: action_name::FLOOR,
    about: "Set an autoscaler's minimum to what its standing plan says for now, and let the plan move it again",
    targets: Targets { kinds: SCALABLE.names, refusal: "cannot be scaled", many: false },
    parameters: &[],
    example: "floor deploy/checkout -n shop -c prod-eu",
    risk: Risk::Low,
    rights: &[
        (&[Get], &[DEPLOYMENTS, STATEFUL_SETS, ARGO_ROLLOUTS]),
        (&[List], &[PODS, NODES, QUOTAS, LIMIT_RANGES, REPLICA_SETS, NODE_METRICS]),
        (&[Get, List, Patch], &[AUTOSCALERS, SCALED_OBJECTS]),
    ],
};

impl Action for Floor {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let name = subject.kind_and_name();
    let none = || PlanError::Invalid(format!("{name} has no standing plan; request one with hpa propose"));
    let scaler = find_scaler(&subject).await?.ok_or_else(none)?;
    let standing = active_plan(&context, &subject, &scaler).await?.ok_or_else(none)?;
    let ReplicaRange { min: now, max } = scaler.range;
    let min = standing.state.forecast_min.max(standing.terms.rest.min).min(max);
    if now == min {
        return Err(PlanError::Nothing(format!("the minimum already is the plan's, {min}")));
    }
    let replicas = subject.replicas();
    let mut blast = scaled(replicas, min.max(replicas));
    // The risk stays low, because people have approved this minimum with the plan.
    growth::assess(&subject, &subject.pods().await?, min, &mut blast).await;
    let summary = format!("set the minimum of {} of {name} from {now} to the plan's {min}", scaler.title());
    let patch = scaler.range_patch(ReplicaRange { min, max });
    ScalerChange { subject: &subject, scaler: &scaler, patch, summary, blast, risk: Risk::Low }
        .plan(context)
        .await
}
