//! `scale-nodes` sets how many nodes a pool has, by number or from the forecast. If Karpenter or the
//! Cluster Autoscaler sizes the pool, it sets their limit.

use super::owner::PoolOwner;
use crate::nodes::{PoolHistory, PoolOutlook};
use actions::catalogue::{POOL, prelude::*};
use actions::nodes::{Layout, Pool};
use cluster::{MACHINE_DEPLOYMENTS, MACHINES, NODE_POOLS, NODES, PERSISTENT_VOLUMES, POD_EVICTIONS};
use connect::metric::SETTLED;
use std::time::Duration;

const MAX_NODES: u32 = 1_000;
/// Timeout for reading a pool's history from Prometheus if the request gives a number of nodes.
/// Only the card needs the history then.
const OPTIONAL_HISTORY_TIMEOUT: Duration = Duration::from_secs(4);
/// Time limit in seconds for scaling a node pool. It is long, because the provider has to create
/// machines and boot them.
const WITHIN_S: u32 = 30 * 60;

pub struct ScaleNodes;

const DEFINITION: Definition = Definition {
    name: action_name::SCALE_NODES,
    about: "Set how many nodes a pool has, by number or from the forecast",
    targets: Targets {
        kinds: &["MachineDeployment", "NodePool", POOL],
        refusal: "is not a node pool",
        many: false,
    },
    parameters: &[
        Parameter::after_target(
            "nodes",
            ValueKind::Count(1..=MAX_NODES),
            "Number of nodes, or the limit of an autoscaler; by default what the pods will need",
        )
        .optional(),
        Parameter::option("days", ValueKind::Count(1..=180), "How far the forecast looks ahead").or("30"),
    ],
    example: "scale-nodes md/workers -n capi -c prod-eu --why \"it runs out in a week\"",
    risk: Risk::High,
    rights: &[
        (&[Get, Patch], &[MACHINE_DEPLOYMENTS, NODE_POOLS]),
        (&[List], &[MACHINES, NODES, PODS, PERSISTENT_VOLUMES]),
        (&[Get, Patch], &[MACHINES, NODES]),
        (&[Create], &[POD_EVICTIONS]),
    ],
};

#[derive(Deserialize)]
struct ScaleNodesParameters {
    nodes: Option<u32>,
    days: u64,
}

impl Action for ScaleNodes {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let ScaleNodesParameters { nodes: asked, days } = read_parameters(context.parameters)?;
    // The size follows from the pods, so read them from the cluster itself.
    let layout = Layout::read(context.cluster, None).await?;
    let owner = PoolOwner::read(&context, &layout).await?;
    let (now, name) = (owner.size, owner.subject.kind_and_name());
    let Some(pool) = owner.pool.clone() else {
        let Some(wanted) = asked.filter(|asked| *asked >= now) else {
            return Err(PlanError::Invalid(format!(
                "the nodes of {name} are not in this cluster, so Petrel cannot tell how many it needs; it can only \
                 grow to a number that you name"
            )));
        };
        return verified(context, &owner, wanted, BlastRadius::default()).await;
    };
    let patience = if asked.is_some() { OPTIONAL_HISTORY_TIMEOUT } else { Duration::MAX };
    let history = history(&context, &layout, &pool, patience).await;
    let providers = [(pool.name.clone(), owner.provider())].into();
    let (known, ahead) = (history.clone().unwrap_or_default(), Duration::from_secs(days * 86_400));
    let outlook = PoolOutlook::of_all(&layout, vec![pool], providers, known, ahead).remove(0);
    let (needed_now, needed_then) =
        (outlook.size_for(outlook.needed_now), outlook.size_for(outlook.needed_then));
    if asked.is_none() && needed_then <= now {
        let size = size_in_words(&owner);
        return Err(PlanError::Nothing(format!(
            "{name} has {size}; that is enough for {days} days, headroom included"
        )));
    }
    let wanted = asked.unwrap_or(needed_then);
    // Growing a pool always helps, even if it stays too small.
    if wanted < now && wanted < needed_now {
        return Err(PlanError::Invalid(format!(
            "the pods on {name} already need {needed_now} nodes to survive the loss of one; {wanted} are too few"
        )));
    }
    let mut facts = vec![
        ("Needed now".to_string(), format!("{needed_now} nodes, headroom included")),
        (format!("Needed in {days} days"), format!("{needed_then} nodes")),
        ("Runs out".to_string(), outlook.end.to_string()),
    ];
    let growth = history.err().map(|why| format!("unknown: {why}")).or_else(|| outlook.growth_in_words());
    facts.extend(growth.map(|growth| ("Growth".to_string(), growth)));
    if outlook.misfits > 0 {
        facts.push(("Pods that no new node takes".into(), outlook.misfits.to_string()));
    }
    let mut blast = BlastRadius { facts, ..BlastRadius::default() };
    if wanted < now && !outlook.is_autoscaled() {
        blast.notes.push(Note::RemovesNodes { count: now - wanted, now });
        blast.notes.push(Note::NodeDataLost);
    } else if wanted < needed_then {
        blast.notes.push(Note::FewerThanForecast);
    }
    if wanted > now {
        tolerate_unready_nodes(&owner, &mut blast);
    }
    verified(context, &owner, wanted, blast).await
}

async fn history(
    context: &PlanContext<'_>,
    layout: &Layout,
    pool: &Pool<'_>,
    patience: Duration,
) -> Result<Vec<PoolHistory>, String> {
    let pools = std::slice::from_ref(pool);
    let read = PoolHistory::read(context.cluster, context.ledger, layout, pools, context.at - SETTLED);
    tokio::time::timeout(patience, Box::pin(read))
        .await
        .unwrap_or_else(|_| Err("Prometheus is too slow".into()))
}

fn size_in_words(owner: &PoolOwner<'_>) -> String {
    match owner.size {
        u32::MAX => "no limit".into(),
        size if owner.provider().adds_nodes() => format!("a limit of {size} nodes"),
        size => format!("{size} nodes"),
    }
}

/// Returns the plan, which waits until a fixed pool has its nodes.
async fn verified(
    context: PlanContext<'_>,
    owner: &PoolOwner<'_>,
    wanted: u32,
    blast: BlastRadius,
) -> Result<Plan> {
    let subject = &owner.subject;
    if wanted == owner.size {
        return Err(PlanError::Nothing(format!("{} has {}", subject.kind_and_name(), size_in_words(owner))));
    }
    let status = |pointer: String| Condition::Field {
        object: subject.reference.clone(),
        pointer,
        equals: wanted.into(),
    };
    let conditions: Vec<Condition> = owner.counts().into_iter().map(status).collect();
    let draft = owner.draft(wanted).await?;
    Draft { blast, conditions, within_s: WITHIN_S, ..draft }.plan(context, subject)
}

/// Records the unready nodes that verification does not wait for. Records no more than the pool's
/// status lacks, because the pool may have replaced some of them already.
fn tolerate_unready_nodes(owner: &PoolOwner<'_>, blast: &mut BlastRadius) {
    let counts =
        owner.counts().into_iter().filter_map(|pointer| owner.subject.object.pointer(&pointer)?.as_u64());
    let lacking = counts.min().map_or(0, |ready| u64::from(owner.size).saturating_sub(ready));
    let unready = owner.pool.iter().flat_map(Pool::nodes).filter(|node| !node.is_ready);
    blast.unready_nodes = unready.take(lacking as usize).map(|node| node.name.clone()).collect();
    if !blast.unready_nodes.is_empty() {
        let count = blast.unready_nodes.len();
        blast.notes.push(Note::UnreadyNodes { count });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::catalogue::typed;

    #[test]
    fn the_number_of_nodes_is_optional_but_not_zero() {
        let (named, parameters) = typed(&ScaleNodes, "scale-nodes md/workers").unwrap();
        assert_eq!((named.kind.as_str(), parameters), ("MachineDeployment", json!({"days": 30})));
        assert_eq!(
            typed(&ScaleNodes, "scale-nodes md/workers 5 --days 7").unwrap().1,
            json!({"days": 7, "nodes": 5})
        );
        assert_eq!(
            typed(&ScaleNodes, "scale-nodes pool/spot").unwrap().0,
            KindAndName { kind: "Pool".into(), name: "spot".into() }
        );
        assert!(typed(&ScaleNodes, "scale-nodes md/workers 0").is_err());
        assert!(
            typed(&ScaleNodes, "scale-nodes deploy/checkout 3").unwrap_err().contains("is not a node pool")
        );
    }
}
