//! The requests that start and end the standing plan of a pool. The first creates placeholders without
//! replicas, so that no step depends on the present load. The second deletes them.

use super::owner::named_pool;
use super::placeholders;
use crate::load::LoadSource;
use crate::nodes::MAX_SPARE_NODES;
use crate::standing::{PlanReview, PlannedPool, PoolTrial, measure_node};
use actions::catalogue::effect::{Diff, scaled};
use actions::catalogue::prelude::*;
use actions::nodes::Layout;
use cluster::{Cluster, ClusterError};
use connect::metric::SETTLED;
use model::{Flow, PoolNode, Prices, SafetyLevel, SparePlan, SpareTerms, StandingPlan, StandingTerms};
use serde::Serialize;
use std::time::Duration;
use text::duration::show;

/// The versions of the kind CapacityBuffer, newest first.
const BUFFER_VERSIONS: [&str; 2] = ["autoscaling.x-k8s.io/v1beta1", "autoscaling.x-k8s.io/v1alpha1"];

#[derive(Default, PartialEq, Deserialize)]
pub(super) struct SpareOptions {
    max: Option<u32>,
    safety: Option<SafetyLevel>,
    hours: Option<u32>,
}

/// What the first plan of a request has measured. It holds until the request runs.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct SpareBasis {
    node: PoolNode,
    max_nodes: u32,
}

pub(super) async fn propose(context: PlanContext<'_>) -> Result<Plan> {
    let (cluster, name) = (context.cluster, &context.target.name);
    let SpareOptions { max, safety, hours } = read_parameters(context.parameters)?;
    let (safety, layout) =
        (safety.unwrap_or_default(), Box::pin(Layout::read(cluster, context.ledger)).await?);
    let (pool, mut blast) = (named_pool(&layout, name)?, BlastRadius::default());
    let Some(provider) = placeholders::autoscaler(context, &layout, name).await? else {
        return Err(PlanError::Invalid(format!(
            "Petrel has found no autoscaler for pool {name}, so it cannot tell what a standing plan would do"
        )));
    };
    let (least, limit) = (provider.min_nodes, provider.max_nodes);
    let approved = context.approved.and_then(|basis| SpareBasis::deserialize(basis).ok());
    let node = match approved {
        Some(basis) => basis.node,
        None => Box::pin(measure_node(cluster, &pool)).await?,
    };
    let planned = PlannedPool { name: name.clone(), layout: layout.clone(), node, least, limit };
    let source = LoadSource { cluster, ledger: context.ledger };
    let trial =
        Box::pin(planned.trial(source, max.unwrap_or(MAX_SPARE_NODES), safety, context.at - SETTLED)).await?;
    if !trial.gains && approved.is_none() {
        let (time, result) = (replayed(&trial.review), result(&cluster.capacity().prices, &trial));
        return Err(PlanError::Nothing(format!(
            "pool {name} gains nothing from a standing plan. Its last {time}, replayed with one: {result}"
        )));
    }
    let max_nodes = max.or(approved.map(|basis| basis.max_nodes)).unwrap_or(trial.most_nodes.max(1));
    if let Some(earlier) = active_plan(context).await? {
        let SpareTerms { max_nodes: earlier_max, safety: earlier_safety, hours: earlier_hours, .. } =
            earlier.terms;
        if hours.is_none() && (earlier_max, earlier_safety, earlier_hours) == (max_nodes, safety, None) {
            return Err(PlanError::Nothing(format!("pool {name} already has this standing plan")));
        }
        blast.notes.push(Note::ReplacesPoolPlan { request: earlier.request });
    }
    if pool.size().saturating_add(max_nodes) > limit {
        blast.notes.push(Note::PoolLimit);
    }

    let object = placeholders::reference(context, name);
    let [millicores, mebibytes] = [node.millicores, node.mebibytes].map(|all| all / PoolNode::PLACEHOLDERS);
    let amounts = json!({"cpu": format!("{millicores}m"), "memory": format!("{mebibytes}Mi")});
    let mut new = vec![(object.clone(), placeholders::deployment(&object, pool.template(), 0, &amounts))];
    new.extend(Box::pin(buffer_of(cluster, &object)).await?);
    let buffer = new.get(1).map(|(buffer, _)| buffer.clone());
    let terms =
        SpareTerms { pool: name.clone(), placeholders: object, buffer, node, max_nodes, safety, hours };
    blast.facts = facts(&cluster.capacity().prices, &terms, &trial);
    let lasts = hours.map(|hours| format!(", for {hours} h")).unwrap_or_default();
    let summary = format!("keep up to {} in pool {name} by its forecast{lasts}", spare_nodes(max_nodes));
    let mut plan = Box::pin(placeholders::create(context, new, blast, summary)).await?;
    plan.flow.standing = vec![StandingTerms::Pool(terms)];
    plan.flow.basis = Some(json!(SpareBasis { node, max_nodes }));
    Ok(plan)
}

/// Deletes the placeholders. The plan then ends, and deletes its CapacityBuffer.
pub(super) async fn end(context: PlanContext<'_>) -> Result<Plan> {
    let name = &context.target.name;
    let nothing = || PlanError::Nothing(format!("pool {name} has no standing plan"));
    let standing = active_plan(context).await?.ok_or_else(nothing)?;
    let live = context.cluster.find(&standing.terms.placeholders).await?.ok_or_else(nothing)?;
    let object = ObjectRef { uid: cluster::readiness::uid(&live).map(String::from), ..ObjectRef::of(&live) };
    // The replicas change every minute, so the approval must not depend on them.
    let diff = Diff::of_deletion(&object, &json!({"kind": object.kind, "name": object.name}));
    let mut plan = Plan {
        steps: vec![Step::Delete { object: object.clone(), grace_period_seconds: None }],
        blast: scaled(standing.state.written.pods, 0),
        flow: Flow { policy_per_object: true, ..Flow::default() },
        ..context.blank_plan(format!("end the standing plan of pool {name}"))
    };
    plan.verify.conditions.push(Condition::Gone { object });
    Ok(diff.added_to(plan))
}

/// Returns the plan of the pool, in whichever namespace its placeholders are.
async fn active_plan(context: PlanContext<'_>) -> Result<Option<SparePlan>> {
    let Some(ledger) = context.ledger else { return Ok(None) };
    let plans = ledger.standing().active(Some(context.cluster.name())).await?;
    let mut newest_first = plans.into_iter().rev().filter_map(StandingPlan::of_pool);
    Ok(newest_first.find(|plan| plan.terms.pool == context.target.name && plan.progress.ending.is_none()))
}

/// Returns a CapacityBuffer of the pods of this Deployment, if Petrel can create one in this cluster.
async fn buffer_of(cluster: &Cluster, pods: &ObjectRef) -> Result<Option<(ObjectRef, Value)>> {
    for version in BUFFER_VERSIONS {
        let object = ObjectRef::new(version, "CapacityBuffer", pods.namespace.as_deref(), &pods.name);
        let body = json!({"apiVersion": version, "kind": object.kind, "metadata": {"name": pods.name, "namespace": pods.namespace},
            "spec": {"scalableRef": {"apiGroup": "apps", "kind": pods.kind, "name": pods.name}, "replicas": 0}});
        match cluster.try_create(&object, &body).await {
            Ok(_) => return Ok(Some((object, body))),
            Err(error @ ClusterError::Unreachable { .. }) => return Err(error.into()),
            Err(error) => tracing::debug!(%error, version, "cannot use a CapacityBuffer"),
        }
    }
    Ok(None)
}

fn spare_nodes(count: u32) -> String {
    if count == 1 { "1 spare node".into() } else { format!("{count} spare nodes") }
}

fn replayed(review: &PlanReview) -> String {
    show(Duration::from_hours(review.load.length().as_secs().div_ceil(3600)))
}

/// Compares the replay with the same time without a plan.
fn result(prices: &Prices, trial: &PoolTrial) -> String {
    let (review, (with, without)) = (&trial.review, trial.pending_core_hours);
    let (planned, previous) = (review.record.planned, review.record.previous);
    format!(
        "pods pending for {} min instead of {} min, or {with:.1} core hours instead of {without:.1}; nodes for {} instead of {}",
        planned.short_minutes,
        previous.short_minutes,
        prices.words(review.cost(&planned, prices)),
        prices.words(review.cost(&previous, prices))
    )
}

fn facts(prices: &Prices, terms: &SpareTerms, trial: &PoolTrial) -> Vec<(String, String)> {
    let (review, replay, most) = (&trial.review, result(prices, trial), spare_nodes(terms.max_nodes));
    let held = match terms.buffer {
        Some(_) => "a CapacityBuffer while its controller reports it ready, else placeholder pods",
        None => "placeholder pods, which give way to all other pods",
    };
    let extra = prices.words((-review.saved_per_month(prices)).max(0.0));
    let namespace = terms.placeholders.namespace.as_deref().unwrap_or_default();
    let command = format!("with spare-nodes pool/{} 0 -n {namespace}", terms.pool);
    let end = terms.hours.map_or(command, |hours| format!("after {hours} h"));
    vec![
        ("Plan".into(), format!("every minute, up to {most}; {} safety", terms.safety.as_str())),
        ("Money".into(), format!("costs an extra {extra} a month")),
        (format!("Last {}, replayed", replayed(review)), replay),
        ("Held by".into(), held.into()),
        ("Node start-up".into(), show(Duration::from_secs(terms.node.start_up_s.into()))),
        ("If Petrel stops".into(), format!("no spare nodes. After a crash, the pool keeps up to {most}")),
        ("Ends".into(), end),
    ]
}
