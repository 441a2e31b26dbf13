//! Placeholder pods make an autoscaler add nodes, and give way at once to other pods. This needs no
//! feature of the autoscaler.

use actions::catalogue::effect::{Diff, Effect};
use actions::catalogue::prelude::*;
use actions::nodes::{ClusterNode, Layout, Provider, SPARE_PREFIX, providers};
use cluster::is_dns_label;
use cluster::objects::configuration::SPARE_LABEL;
use model::{Flow, Kind};

const PRIORITY_CLASS: &str = "petrel-spare";
/// The lowest priority for which the Cluster Autoscaler adds nodes by default.
const PRIORITY: i32 = -10;
const IMAGE: &str = "registry.k8s.io/pause:3.10";

/// Returns `None` if Petrel does not know who gives a pool its nodes. Fails if that is no autoscaler.
pub(super) async fn autoscaler(
    context: PlanContext<'_>,
    layout: &Layout,
    pool: &str,
) -> Result<Option<Provider>> {
    match Box::pin(providers(context.cluster, layout)).await?.remove(pool) {
        Some(provider) if !provider.adds_nodes() => {
            Err(PlanError::Invalid(format!("pool {pool} has no autoscaler; use `scale-nodes`")))
        }
        found => Ok(found),
    }
}

/// Names the Deployment of a request. Its id lets the spare nodes of two requests overlap.
pub(super) fn reference(context: PlanContext<'_>, pool: &str) -> ObjectRef {
    let own = Some(pool).filter(|name| is_dns_label(name) && name.len() <= 32).unwrap_or("nodes");
    let name = format!("{SPARE_PREFIX}{own}-{}", context.request.short());
    Kind::Deployment.object(context.target.namespace.as_deref(), &name)
}

/// Returns a plan that creates these objects, and their PriorityClass if it is missing.
pub(super) async fn create(
    context: PlanContext<'_>,
    mut new: Vec<(ObjectRef, Value)>,
    mut blast: BlastRadius,
    summary: String,
) -> Result<Plan> {
    let delete = |(object, _): &(ObjectRef, Value)| Step::Delete {
        object: object.clone(),
        grace_period_seconds: None,
    };
    let (cluster, undo): (_, Vec<Step>) = (context.cluster, new.iter().rev().map(delete).collect());
    let class = ObjectRef::new("scheduling.k8s.io/v1", "PriorityClass", None, PRIORITY_CLASS);
    if cluster.find(&class).await?.is_none() {
        let body = json!({"apiVersion": class.api_version, "kind": class.kind, "metadata": {"name": PRIORITY_CLASS},
            "value": PRIORITY, "preemptionPolicy": "Never"});
        new.insert(0, (class, body));
        blast.notes.push(Note::PriorityClassStays { name: PRIORITY_CLASS });
    }
    let (mut diff, mut steps) = (Diff::default(), Vec::new());
    for (object, body) in new {
        let created = cluster.try_create(&object, &body).await?;
        diff.append(Diff::of(&Effect::creation(&object, &created)));
        steps.push(Step::Create { object, body });
    }
    let flow = Flow { policy_per_object: true, ..Flow::default() };
    Ok(Plan { steps, blast, undo, flow, ..diff.added_to(context.blank_plan(summary)) })
}

/// Returns a Deployment whose pods request `amounts` on nodes like this one.
pub(super) fn deployment(object: &ObjectRef, like: &ClusterNode, replicas: u32, amounts: &Value) -> Value {
    let labels = json!({SPARE_LABEL: object.name});
    let selector: serde_json::Map<String, Value> =
        like.pool_label().into_iter().map(|(key, value)| (key.to_string(), value.into())).collect();
    let tolerations: Vec<Value> =
        like.state.taints.iter().map(|taint| json!({"key": taint.key, "operator": "Exists"})).collect();
    let security = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}, "runAsNonRoot": true,
        "runAsUser": 65535, "seccompProfile": {"type": "RuntimeDefault"}});
    let container = json!({"name": "pause", "image": IMAGE, "securityContext": security,
        "resources": {"requests": amounts, "limits": amounts}});
    let pod = json!({"priorityClassName": PRIORITY_CLASS, "terminationGracePeriodSeconds": 0,
        "automountServiceAccountToken": false, "nodeSelector": selector, "tolerations": tolerations, "containers": [container]});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": object.name, "namespace": object.namespace},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}})
}
