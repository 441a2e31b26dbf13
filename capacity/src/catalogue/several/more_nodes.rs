//! Finds the nodes for the extra pods of a request, and plans the change of their pools.

use super::target_of;
use crate::catalogue::pool::{Provision, provide_nodes};
use actions::catalogue::prelude::*;
use actions::nodes::{Layout, PodShape};
use actions::policy::{Access, Scope};
use cluster::ClusterError;
use cluster::objects::amount;
use model::Target;
use serde::Serialize;
use serde_json::Map;
use std::fmt;

/// For more pods than this, Petrel computes no nodes. Such a number is a mistake.
const MAX_PODS: u64 = 20_000;

/// The new size or limit of a pool. It is chosen once, because the nodes of a pool come and go until
/// the request starts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PoolChange {
    object: ObjectRef,
    patch: Value,
    pub summary: String,
    /// True if the change sets the size of the pool, and not the limit of its autoscaler.
    is_fixed: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MoreNodes {
    pub pools: Vec<PoolChange>,
    /// Where the pods find room.
    pub facts: Vec<String>,
    /// Why some will not. Readers may lack the right to see nodes, so the warnings name an unchanged
    /// pool only if the requester may see it (G13).
    pub warnings: Vec<NodeWarning>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeWarning {
    Unreadable,
    /// This many pods fit on no node.
    Misfits(u32),
    /// People must give the pool this size themselves, which adds `more` nodes.
    ByHand {
        pool: Target,
        size: u32,
        more: u32,
    },
    /// The request does not add this many nodes.
    Missing(u32),
}

impl fmt::Display for NodeWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeWarning::Unreadable => f.write_str("Petrel cannot read the nodes, so it adds none"),
            NodeWarning::Misfits(count) => {
                write!(f, "{} would fit on no node, not even a new one", pods(*count))
            }
            NodeWarning::ByHand { pool, size, more } => write!(
                f,
                "the new pods need {} that this request does not add, because the pool could remove other nodes at \
                 the end; to add them for good: `scale-nodes {}`",
                nodes(*more),
                pool.command_arguments().replacen(' ', &format!(" {size} "), 1)
            ),
            NodeWarning::Missing(count) => write!(
                f,
                "the new pods need {} that this request does not add; `nodes forecast` lists the pools",
                nodes(*count)
            ),
        }
    }
}

impl MoreNodes {
    /// Without `may_change`, only says what is missing.
    pub async fn choose(
        context: PlanContext<'_>,
        extra: &[(PodShape, u32)],
        may_change: bool,
    ) -> Result<MoreNodes> {
        let total: u64 = extra.iter().map(|(_, count)| u64::from(*count)).sum();
        if total > MAX_PODS {
            return Err(PlanError::Invalid(format!("this would add {total} pods; check --load")));
        }
        let mut found = MoreNodes::default();
        let shapes: Vec<&PodShape> = extra.iter().map(|(shape, _)| shape).collect();
        let layout = match Layout::read_for(context.cluster, context.ledger, &shapes).await {
            Err(ClusterError::Forbidden { .. }) => {
                found.warnings.push(NodeWarning::Unreadable);
                return Ok(found);
            }
            layout => layout?,
        };
        let shortage = layout.shortage(extra);
        if shortage.waiting == 0 {
            found.facts.push("the present nodes have room for all new pods".into());
        }
        if shortage.misfits > 0 {
            found.warnings.push(NodeWarning::Misfits(shortage.misfits));
        }
        let (mut by_autoscaler, mut missing) = (0, 0);
        for (pool, &more) in &shortage.nodes {
            let change = match Box::pin(provide_nodes(context, &layout, pool, more)).await {
                Ok(Provision::Allowed) => {
                    by_autoscaler += more;
                    continue;
                }
                Ok(Provision::ByHand { target, size })
                    if (context.may_read)(&Access::describe(&target)).is_ok() =>
                {
                    found.warnings.push(NodeWarning::ByHand { pool: target, size, more });
                    continue;
                }
                Ok(Provision::Limit(plan)) => PoolChange::of(*plan, false),
                Ok(Provision::Size(plan)) => PoolChange::of(*plan, true),
                Err(error) if error.is_unavailable() => return Err(error),
                Ok(Provision::ByHand { .. }) | Err(_) => None,
            };
            match change.filter(|change| may_change && change.is_visible(context)) {
                Some(change) => {
                    found.facts.push(change.summary.clone());
                    found.pools.push(change);
                }
                None => missing += more,
            }
        }
        if by_autoscaler > 0 {
            found
                .facts
                .push(format!("the node autoscaler can add the {} for the new pods", nodes(by_autoscaler)));
        }
        if missing > 0 {
            found.warnings.push(NodeWarning::Missing(missing));
        }
        Ok(found)
    }
}

impl PoolChange {
    fn of(plan: Plan, is_fixed: bool) -> Option<PoolChange> {
        let Some(Step::Patch { object, body, .. }) = plan.steps.into_iter().next() else { return None };
        Some(PoolChange { object, patch: body, summary: plan.summary, is_fixed })
    }

    fn is_visible(&self, context: PlanContext<'_>) -> bool {
        let access = Access { scope: Scope::of_reference(&self.object), ..Access::describe(context.target) };
        (context.may_read)(&access).is_ok()
    }

    /// Returns `None` if the pool is large enough or gone. The plan does not wait for the nodes.
    pub async fn plan(&self, context: PlanContext<'_>) -> Result<Option<Plan>> {
        let attempt = move || async move {
            let object = context.cluster.find(&self.object).await?.unwrap_or_default();
            let Some(patch) = raising_part(&self.patch, &object) else {
                return Err(PlanError::Nothing("the pool is large enough or gone".into()));
            };
            let target = target_of(&context, &self.object);
            let subject = LiveTarget::new(context.cluster, self.object.clone(), object, target);
            let mut draft = Draft::new(&subject, PatchKind::Merge, patch).await?;
            if self.is_fixed {
                draft.risk = Some(Risk::High);
                draft.blast.notes.push(Note::RemovesAddedNodes);
            }
            Draft { summary: self.summary.clone(), about_replicas: true, ..draft }.plan(context, &subject)
        };
        match Box::pin(retry_on_conflict(attempt)).await {
            Err(PlanError::Nothing(_)) => Ok(None),
            planned => planned.map(Some),
        }
    }
}

/// Returns the fields of a merge patch that raise a size or a limit of `live`. The others would shrink
/// a pool that has grown since the request, or limit one that no longer has a limit.
fn raising_part(patch: &Value, live: &Value) -> Option<Value> {
    let Value::Object(fields) = patch else {
        return (!live.is_null() && amount(live) < amount(patch)).then(|| patch.clone());
    };
    let raising: Map<String, Value> = fields
        .iter()
        .filter_map(|(name, part)| Some((name.clone(), raising_part(part, &live[name.as_str()])?)))
        .collect();
    (!raising.is_empty()).then_some(Value::Object(raising))
}

fn nodes(count: u32) -> String {
    if count == 1 { "1 node".into() } else { format!("{count} nodes") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_that_has_grown_since_the_request_does_not_shrink() {
        let size = |nodes: u32| json!({"spec": {"replicas": nodes}});
        let limits = |limits: Value| json!({"spec": {"limits": limits}});
        let wanted = limits(json!({"cpu": "64", "memory": "256Gi"}));
        assert_eq!(raising_part(&size(3), &size(2)), Some(size(3)));
        assert_eq!(raising_part(&size(3), &size(10)), None);
        assert_eq!(raising_part(&size(3), &Value::Null), None);
        assert_eq!(raising_part(&wanted, &limits(json!({}))), None);
        let live = limits(json!({"cpu": 32, "memory": "1Ti"}));
        assert_eq!(raising_part(&wanted, &live), Some(limits(json!({"cpu": "64"}))));
    }
}
