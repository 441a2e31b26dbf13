//! `spare-nodes` keeps empty nodes in an autoscaled pool for some time. Placeholder pods make the
//! autoscaler add the nodes, and give way at once to other pods. This needs no feature of the autoscaler.

use super::owner::named_pool;
use crate::nodes::MAX_SPARE_NODES;
use actions::catalogue::effect::{self, Diff, Effect};
use actions::catalogue::{POOL, prelude::*};
use actions::nodes::{ClusterNode, Layout, PROVIDERS, SPARE_PREFIX, providers};
use cluster::{CONFIG_MAPS, NODES, PERSISTENT_VOLUMES, PRIORITY_CLASSES, is_dns_label};
use model::{Flow, Kind, Quantity};

const PRIORITY_CLASS: &str = "petrel-spare";
/// The lowest priority for which the Cluster Autoscaler adds nodes by default.
const PRIORITY: i32 = -10;
const IMAGE: &str = "registry.k8s.io/pause:3.10";
const MAX_AMOUNT_BYTES: usize = 20;

pub struct SpareNodes;

const DEFINITION: Definition = Definition {
    name: "spare-nodes",
    about: "Keep empty nodes ready in an autoscaled pool for some time",
    targets: Targets { kinds: &[POOL], refusal: "is not a node pool", many: false },
    parameters: &[
        Parameter::after_target("nodes", ValueKind::Count(1..=MAX_SPARE_NODES), "Number of empty nodes"),
        Parameter { help: "How long, such as 2h", ..TEMPORARY.required() },
        Parameter::option(
            "cpu",
            ValueKind::Text,
            "Cores to reserve for each node, such as 3; by default most of a node",
        ),
        Parameter::option("memory", ValueKind::Text, "Memory to reserve for each node, such as 12Gi"),
    ],
    example: "spare-nodes pool/web 2 --for 3h -n default -c prod-eu --why \"the sale starts\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Create, Patch, Delete], &[DEPLOYMENTS]),
        (&[Get, Create], &[PRIORITY_CLASSES]),
        (&[List], &[NODES, PODS, PERSISTENT_VOLUMES]),
        (&[List], &PROVIDERS),
        (&[Get], &[CONFIG_MAPS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    nodes: u32,
    cpu: Option<String>,
    memory: Option<String>,
}

impl Action for SpareNodes {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let Parameters { cpu, memory, .. } = read_parameters(parameters)?;
        let is_valid = |text: &str| {
            text.len() <= MAX_AMOUNT_BYTES && text.parse::<Quantity>().is_ok_and(|amount| amount.millis() > 0)
        };
        match cpu.iter().chain(&memory).find(|text| !is_valid(text)) {
            Some(text) => {
                Err(ArgumentError::at(text, "write an amount above zero, such as 3, 500m or 12Gi".into()))
            }
            None => Ok(()),
        }
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let PlanContext { cluster, target, .. } = context;
    let Parameters { nodes, cpu, memory } = read_parameters(context.parameters)?;
    let layout = Layout::read(cluster, context.ledger).await?;
    let pool = named_pool(&layout, &target.name)?;
    let mut blast = effect::scaled(0, nodes);
    match providers(cluster, &layout).await?.get(&pool.name) {
        Some(provider) if !provider.adds_nodes() => {
            return Err(PlanError::Invalid(format!(
                "pool {} has no autoscaler; use `scale-nodes`",
                pool.name
            )));
        }
        Some(provider) if pool.size() + nodes > provider.max_nodes => {
            blast.notes.push(Note::PoolLimit);
        }
        Some(_) => {}
        None => blast.notes.push(Note::NoPoolAutoscaler),
    }
    // The id of the request lets the spare nodes of two peaks overlap.
    let own =
        Some(pool.name.as_str()).filter(|name| is_dns_label(name) && name.len() <= 32).unwrap_or("nodes");
    let name = format!("{SPARE_PREFIX}{own}-{}", context.request.short());
    let class = ObjectRef::new("scheduling.k8s.io/v1", "PriorityClass", None, PRIORITY_CLASS);
    let object = Kind::Deployment.object(target.namespace.as_deref(), &name);
    let [usual_cpu, usual_memory] = pool.template().placeholder();
    let amounts = json!({"cpu": cpu.unwrap_or(usual_cpu), "memory": memory.unwrap_or(usual_memory)});
    let mut new = vec![(object.clone(), placeholders(&object, pool.template(), nodes, &amounts))];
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
    let summary =
        format!("keep {nodes} spare {} in pool {}", if nodes == 1 { "node" } else { "nodes" }, pool.name);
    let plan = Plan {
        steps,
        blast,
        undo: vec![Step::Delete { object, grace_period_seconds: None }],
        flow: Flow { policy_per_object: true, ..Flow::default() },
        ..diff.added_to(context.blank_plan(summary))
    };
    apply_time_limit(context, plan).await
}

/// Returns a Deployment whose pods request `amounts` on nodes like this one.
fn placeholders(object: &ObjectRef, like: &ClusterNode, nodes: u32, amounts: &Value) -> Value {
    let labels = json!({"petrel.dev/spare": object.name});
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
        "spec": {"replicas": nodes, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}})
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::catalogue::typed;

    #[test]
    fn spare_nodes_need_an_end_and_amounts_above_zero() {
        let read = |options: &str| typed(&SpareNodes, &format!("spare-nodes pool/web 2 {options}"));
        assert!(read("--for 1h --cpu 2500m --memory 12Gi").is_ok());
        for wrong in ["--cpu 3", "--for 1h --cpu 0", "--for 1h --memory much"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
