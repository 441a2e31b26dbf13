//! `raise_maximum` lets an autoscaler run more replicas, as far as the nodes have room.

use super::nodes::{most_lacking, size_of_pool};
use super::{ComputedStep, Growth, StepTarget};
use crate::healer::Healer;
use actions::catalogue::PlanError;
use actions::nodes::{Layout, PodShape, providers};
use cluster::views::{Pod, Scaler, Workload};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
pub(super) struct MaximumArguments {
    by: Growth,
}

pub(super) async fn raise(
    healer: &Healer,
    at: &StepTarget,
    asked: MaximumArguments,
) -> Result<ComputedStep, PlanError> {
    let workload = at.workload().await?;
    let owners = workload.replica_owners(&at.cluster).await?.complete()?;
    let [owner] = owners.as_slice() else {
        let (kind, name) = (&at.target.kind, &at.target.name);
        return Err(PlanError::Invalid(format!("{kind} {name} has {} autoscalers, not one", owners.len())));
    };
    let max = Scaler::of(&at.cluster, owner).await?.range.max;
    let more = (asked.by.applied_to(f64::from(max)).ceil() as u32).saturating_sub(max).max(1);
    let (more, basis) = match Box::pin(room(healer, at, &workload, more)).await? {
        0 => return Err(PlanError::Invalid("the nodes have no room for another pod".into())),
        room if room < more => (room, format!("the nodes have room for {room} more")),
        _ => (more, format!("{} % more, rounded up, and the nodes have room", asked.by.percent)),
    };
    Ok(ComputedStep::new("hpa", &at.target, json!({ "do": "set", "max": max.saturating_add(more) }), basis))
}

/// Returns how many of `wanted` more pods get a node, also from an autoscaler of nodes.
async fn room(healer: &Healer, at: &StepTarget, workload: &Workload, wanted: u32) -> Result<u32, PlanError> {
    let pods = workload.pods::<Pod>(&at.cluster).await?.items;
    // The template lacks defaults and injected sidecars.
    let like = pods.iter().find(|pod| pod.is_running()).map_or(&workload.pod_spec, |pod| &pod.spec);
    let shape = PodShape::of(workload, like);
    let layout = Layout::read_for(&at.cluster, Some(&healer.ledger), &[&shape]).await?;
    let free = layout.room_for(&shape, wanted);
    if free == wanted {
        return Ok(free);
    }
    let shortage = layout.shortage(&[(shape, wanted)]);
    let providers = providers(&at.cluster, &layout).await?;
    let lacking = most_lacking(&shortage, &providers, |pool| size_of_pool(&layout, pool));
    Ok(if lacking.is_none() && !shortage.nodes.is_empty() { wanted } else { free })
}
