//! `describe` shows the parts of an object that help to find a fault.

use super::events;
use super::question::{Answer, Query, QueryContext, Result, flag, place, reference, scope_of, target, typed};
use crate::policy::Scope;
use cluster::objects::{events_about, masked_view, yaml};
use cluster::views::core::{ContainerStateTerminated, PodTemplateSpec};
use cluster::views::{self, Container, Node, Pod, StatusCondition, View, Workload};
use cluster::views::{QueryTable, is_quota_usage};
use cluster::{Cluster, ClusterError, Right, may_read_all};
use futures::future::{BoxFuture, OptionFuture, try_join};
use jiff::Timestamp;
use ledger::Ledger;
use model::{Kind, ObjectRef, Target, WORKLOADS, kinds};
use serde_json::{Map, Value, json};
use text::duration::duration;
use text::json::items;
use text::mask::{redact, redact_image};

/// Maximum number of pods of a workload in the answer.
const PODS: usize = 20;
/// Maximum number of pods that Petrel reads for a workload.
const PODS_READ: u32 = 5_000;
/// Maximum number of revisions in the answer.
const REVISIONS: usize = 5;

pub struct Describe;

impl Query for Describe {
    fn name(&self) -> &'static str {
        "describe"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("describe")
            .about("Show one object: state, conditions, containers, pods, recent events")
            .arg(target("What to show: deploy/checkout, pod/x, node/n1"))
            .arg(flag("no-events", "Leave out the events, which is faster in a large namespace"))
            .after_help("Example: describe deploy/checkout -n shop -c prod-eu")
    }

    fn scope(&self, namespace: Option<&str>, matches: &clap::ArgMatches) -> Scope {
        scope_of(typed(matches, "target"), namespace)
    }

    fn rights(&self) -> Vec<Right> {
        may_read_all()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches, ledger } = context;
        Box::pin(async move {
            let target = reference(typed(matches, "target"), namespace)?;
            describe(cluster, ledger, &target, !matches.get_flag("no-events")).await
        })
    }
}

async fn describe(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    target: &ObjectRef,
    with_events: bool,
) -> Result<Answer> {
    let (object, printed) = try_join(cluster.get_with_template(target), cluster.table_of(target)).await?;
    let printed = QueryTable::read(&target.kind, &printed, false);
    let now = cluster.now();
    let workload = Workload::at(target, &object);
    let stored = Target::new(cluster.name(), target.namespace.as_deref(), &target.kind, &target.name);
    let health =
        OptionFuture::from(ledger.map(|ledger| crate::health::last_seen(ledger, &stored, &object, now)));
    let health = health.await.flatten().map(|text| ("Health".to_string(), text));
    let object = masked_view(&object, &crate::secrets::read(cluster, &[&object]).await);
    let events = with_events.then(|| events_about(cluster, target.namespace.as_deref(), Some(target)));
    let (events, pods, revisions) = futures::join!(
        OptionFuture::from(events),
        pods(cluster, workload.as_ref()),
        newest_revisions(cluster, workload.as_ref(), now),
    );
    let mut pods = pods?;
    let events = events.and_then(|events| match events {
        Ok(found) => {
            let lines = [events::lines(&found.events, target, now), found.unknown].concat();
            (!lines.is_empty()).then(|| format!("events:\n  {}\n", lines.join("\n  ")))
        }
        Err(error) => Some(format!("events: cannot be read: {error}\n")),
    });
    let count = pods.rows.len();
    pods.rows.truncate(PODS);
    Ok(Answer {
        title: format!("{} {} in {}", target.kind, target.name, place(cluster, target.namespace.as_deref())),
        text: (count > PODS).then(|| format!("{PODS} of {count} pods shown")),
        fields: health
            .into_iter()
            .chain(fields(&target.kind, &object, &printed, now))
            .chain(revisions)
            .collect(),
        table: (count > 0).then_some((pods.header, pods.rows)),
        code: spec_section(&target.kind, &object),
        events,
        commands: commands(target, cluster.name()),
        ..Answer::default()
    })
}

/// Returns a field with the revisions to which `rollback --to` can return, if there are any.
async fn newest_revisions(
    cluster: &Cluster,
    workload: Option<&Workload>,
    now: Timestamp,
) -> Option<(String, String)> {
    let text = match workload.filter(|one| WORKLOADS.contains(one.kind))?.revisions(cluster).await {
        Ok(all) if all.len() < 2 => return None,
        Ok(all) => {
            let lines = all.iter().rev().take(REVISIONS).enumerate().map(|(place, revision)| {
                // Kubernetes gives the current revision the highest number, also after a rollback.
                let current = if place == 0 { " (current)" } else { "" };
                let pod = views::typed::<PodTemplateSpec>(&revision.template).spec.unwrap_or_default();
                let images: Vec<String> =
                    pod.containers.iter().filter_map(|one| one.image.as_deref()).map(redact_image).collect();
                format!(
                    "{}{current}: {}, created {} ago",
                    revision.number,
                    images.join(", "),
                    age(Some(revision.created_at), now)
                )
            });
            lines.collect::<Vec<_>>().join("\n")
        }
        Err(error) => format!("cannot be read: {error}"),
    };
    Some(("Revisions".into(), text))
}

/// Returns the commands that people often use for a workload, with labels for buttons.
fn commands(target: &ObjectRef, cluster: &str) -> Vec<(String, String)> {
    const USUAL: [(&str, &str); 5] = [
        ("Show logs", "logs"),
        ("Show changes", "timeline"),
        ("Show forecast", "forecast"),
        ("Restart", "restart"),
        ("Roll back", "rollback"),
    ];
    let ObjectRef { kind, name, namespace: Some(namespace), .. } = target else { return Vec::new() };
    let is_workload = WORKLOADS.contains(kind);
    let object = format!("{}/{name} -n {namespace} -c {cluster}", kind.to_lowercase());
    let usual = USUAL.iter().filter(|_| is_workload);
    usual.map(|(label, command)| (label.to_string(), format!("{command} {object}"))).collect()
}

/// Returns the pods of a workload as a table, like `get`.
async fn pods(cluster: &Cluster, workload: Option<&Workload>) -> Result<QueryTable, ClusterError> {
    let Some((workload, selector)) = workload.and_then(|one| Some((one, one.selector.as_ref()?))) else {
        return Ok(QueryTable::default());
    };
    let labels = selector.to_string();
    let table = cluster.table("v1", "Pod", workload.namespace(), Some(&labels), PODS_READ).await?;
    Ok(QueryTable::of_pods(table, workload))
}

/// Returns pairs of label and value, without empty values.
/// `printed` is the row that `get` shows for the object.
fn fields(kind: &str, object: &Value, printed: &QueryTable, now: Timestamp) -> Vec<(String, String)> {
    let workload = Kind::of_workload("", kind).map(|kind| Workload::of(kind, object));
    // Any kind has the metadata of a pod. Only a pod has the statuses of containers.
    let pod = Pod::from(object);
    let mut fields: Vec<(String, String)> = Vec::new();
    let mut add = |label: &str, value: String| {
        if !value.is_empty() && value != "<none>" {
            // Hide secrets, because messages of controllers and programs can contain them.
            let shown = if is_quota_usage(kind, &value) { value } else { redact(&value) };
            fields.push((label.to_string(), shown.replace('\n', " ")));
        }
    };
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let column =
        |name: &str| printed.first().find(|(column, _)| *column == name).map_or("", |(_, cell)| cell);
    match kind {
        "Pod" => {
            let (state, ready, restarts) = (column("STATUS"), column("READY"), column("RESTARTS"));
            add("Status", format!("{state} ({ready} ready, {restarts} restarts)"));
            add("Message", text(&pod.status.message));
            add("Node", text(&pod.spec.node_name));
            add("IP", text(&pod.status.pod_ip));
            add("QoS", text(&pod.status.qos_class));
        }
        "Node" => {
            add("Status", column("STATUS").into());
            let Node { spec, status, .. } = object.into();
            let info = status.node_info.unwrap_or_default();
            add("Kubelet", info.kubelet_version);
            add("System", info.os_image);
            add("Kernel", info.kernel_version);
            add("Runtime", info.container_runtime_version);
            add("Allocatable", amounts(&json!(status.allocatable)));
            let taints = spec.taints.iter().flatten();
            let taints = taints.map(|taint| format!("{}={}:{}", taint.key, text(&taint.value), taint.effect));
            add("Taints", taints.collect::<Vec<_>>().join(", "));
        }
        _ => {
            // Add the columns of `get`, with readable labels.
            for (label, value) in printed.first() {
                if kind == Kind::Deployment
                    && label == "READY"
                    && let Some(rollout) = workload.as_ref().and_then(unfinished_rollout)
                {
                    add("Ready", format!("{value}, {rollout}"));
                } else if !matches!(label, "NAME" | "AGE" | "IMAGES") {
                    add(&capitalised(label), value.into());
                }
            }
        }
    }
    add("Age", age(pod.created_at(), now));
    add("Strategy", strategy(&object["spec"]));
    if workload.is_some_and(|workload| workload.is_paused && workload.kind.has_replicas()) {
        add("Paused", "yes".into());
    }
    if let Some(owner) = pod.controller() {
        add("Controlled by", format!("{} {}", owner.kind, owner.name));
    }
    for container in pod.active_containers() {
        add(&format!("Container {}", container.name()), container_state(container, now));
    }
    for condition in StatusCondition::all(object) {
        let why = reason(&condition.reason, &condition.message);
        let why = if why.is_empty() { why } else { format!(" ({why})") };
        add(&format!("Condition {}", condition.name), format!("{}{why}", condition.status));
    }
    fields
}

/// Describes the rollout of a Deployment that is stuck or still has old pods. The old pods count as
/// ready, so they can hide that the new release crashes.
fn unfinished_rollout(deployment: &Workload) -> Option<String> {
    let status = &deployment.status;
    let (all, new) = (status.replicas, status.updated);
    let is_stuck = deployment.exceeded_deadline().is_some();
    if !deployment.has_old_pods() && !is_stuck {
        return None;
    }
    let state = if deployment.is_paused {
        "paused"
    } else if is_stuck {
        "stuck"
    } else {
        "in progress"
    };
    // The status does not say whether the pods that are not ready are new or old.
    let not_ready = match all.saturating_sub(status.ready) {
        0 => String::new(),
        1 => ", 1 pod is not ready".into(),
        many => format!(", {many} pods are not ready"),
    };
    Some(format!("rollout {state}: {new} new and {} old{not_ready}", all.saturating_sub(new)))
}

/// Returns the reason and the message of a state, such as `CrashLoopBackOff: back-off 5m0s`.
fn reason(reason: &Option<String>, message: &Option<String>) -> String {
    let parts = [reason, message].into_iter().flatten().map(String::as_str);
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

/// Describes the state of a container and how its last run ended.
/// Example: `CrashLoopBackOff: back-off 5m0s; last run ended 2m ago: OOMKilled, exit code 137`.
fn container_state(container: Container<'_>, now: Timestamp) -> String {
    let mut words = if container.is_running() {
        let ready = if container.is_ready() { "" } else { ", not ready" };
        format!("running for {}{ready}", age(container.running_since(), now))
    } else if let Some(end) = container.end() {
        ended(end)
    } else {
        let waiting = container.status.state.as_ref().and_then(|state| state.waiting.as_ref());
        waiting.map(|waiting| reason(&waiting.reason, &waiting.message)).unwrap_or_default()
    };
    if words.is_empty() {
        words = "waiting".into();
    }
    if let Some(last) = container.last_end() {
        words.push_str(&format!(
            "; last run ended {} ago: {}",
            age(container.last_ended_at(), now),
            ended(last)
        ));
    }
    words
}

fn ended(end: &ContainerStateTerminated) -> String {
    format!("{}, exit code {}", end.reason.as_deref().unwrap_or("ended"), end.exit_code)
}

fn age(at: Option<Timestamp>, now: Timestamp) -> String {
    at.map_or("<unknown>".into(), |at| duration(now.as_second() - at.as_second()))
}

/// Shows the strategy as it is written, also that of a custom resource.
fn strategy(spec: &Value) -> String {
    let strategy = if spec["strategy"].is_object() { &spec["strategy"] } else { &spec["updateStrategy"] };
    let detail = amounts(&strategy["rollingUpdate"]);
    let name = strategy["type"].as_str().unwrap_or_default();
    if detail.is_empty() { name.to_string() } else { format!("{name} ({detail})") }
}

/// Formats resource quantities, such as `cpu 4, memory 16Gi`.
fn amounts(amounts: &Value) -> String {
    let amount = |value: &Value| value.as_str().map_or_else(|| value.to_string(), String::from);
    let all = amounts.as_object().into_iter().flatten();
    all.map(|(name, value)| format!("{name} {}", amount(value))).collect::<Vec<_>>().join(", ")
}

/// Capitalises a column name: `UP-TO-DATE` becomes `Up-to-date`.
fn capitalised(label: &str) -> String {
    let mut characters = label.chars();
    characters.next().map_or(String::new(), |first| {
        first.to_uppercase().chain(characters.flat_map(char::to_lowercase)).collect()
    })
}

/// Returns YAML with the containers of a masked object, or with the spec of some other kinds.
/// Never shows the data of a Secret or ConfigMap.
fn spec_section(kind: &str, object: &Value) -> Option<String> {
    if kinds![Secret, ConfigMap].contains(kind) {
        let data = ["data", "binaryData"].map(|field| object[field].as_object());
        let keys: Vec<&String> = data.into_iter().flatten().flat_map(Map::keys).collect();
        return Some(yaml(&json!({"keys": keys})));
    }
    let pod_spec = ["/spec/template/spec", "/spec/jobTemplate/spec/template/spec", "/spec"]
        .iter()
        .filter_map(|pointer| object.pointer(pointer))
        .find(|spec| spec["containers"].is_array());
    if let Some(pod_spec) = pod_spec {
        let mut shown = Map::new();
        for list in ["initContainers", "containers"] {
            let containers: Vec<Value> = items(&pod_spec[list]).map(brief_container).collect();
            if !containers.is_empty() {
                shown.insert(list.into(), containers.into());
            }
        }
        return Some(yaml(&Value::Object(shown)));
    }
    match kind {
        "Service"
        | "HorizontalPodAutoscaler"
        | "PodDisruptionBudget"
        | "Ingress"
        | "NetworkPolicy"
        | "ResourceQuota"
        | "LimitRange" => Some(yaml(&json!({"spec": object["spec"]}))),
        _ => None,
    }
}

fn brief_container(container: &Value) -> Value {
    const SHOWN_FIELDS: [&str; 11] = [
        "name",
        "image",
        "command",
        "args",
        "ports",
        "resources",
        "env",
        "envFrom",
        "livenessProbe",
        "readinessProbe",
        "startupProbe",
    ];
    let fields = SHOWN_FIELDS
        .iter()
        .filter_map(|field| container.get(*field).map(|value| (field.to_string(), value.clone())));
    Value::Object(fields.filter(|(_, value)| !value.as_object().is_some_and(Map::is_empty)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_shows_its_keys_and_nothing_more() {
        let secret = json!({"type": "Opaque", "data": {"password": "aHVudGVyMg=="}});
        let shown = format!(
            "{:?}{:?}",
            spec_section("Secret", &secret),
            fields("Secret", &secret, &QueryTable::default(), Timestamp::UNIX_EPOCH)
        );
        assert!(shown.contains("password") && !shown.contains("aHVud"), "{shown}");
    }

    #[test]
    fn environment_that_looks_secret_is_hidden() {
        let deployment = json!({"spec": {"template": {"spec": {"containers": [{"name": "app", "env": [{"name": "API_TOKEN", "value": "abc123"}, {"name": "LEVEL", "value": "info"}]}]}}}});
        let shown = spec_section("Deployment", &masked_view(&deployment, &Default::default())).unwrap();
        assert!(shown.contains("info") && shown.contains("(hidden)") && !shown.contains("abc123"), "{shown}");
    }

    #[test]
    fn the_first_field_of_a_deployment_names_an_unfinished_rollout() {
        let printed = QueryTable { header: vec!["READY".into()], rows: vec![vec!["2/2".into()]] };
        let first = |status: &Value| {
            fields("Deployment", &json!({"status": status}), &printed, Timestamp::UNIX_EPOCH).remove(0).1
        };
        assert_eq!(first(&json!({"replicas": 2, "updatedReplicas": 2, "readyReplicas": 2})), "2/2");
        let mut status = json!({"replicas": 3, "updatedReplicas": 1, "readyReplicas": 2});
        assert_eq!(first(&status), "2/2, rollout in progress: 1 new and 2 old, 1 pod is not ready");
        status["conditions"] = json!([{"type": "Progressing", "reason": "ProgressDeadlineExceeded"}]);
        assert!(first(&status).starts_with("2/2, rollout stuck: "));
    }

    #[test]
    fn a_crashing_container_says_why() {
        let container = json!({"state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 5m0s"}}, "lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "2026-01-01T00:58:00Z"}}});
        let pod = Pod::from(&json!({"status": {"containerStatuses": [container]}}));
        let found =
            container_state(pod.containers().next().unwrap(), "2026-01-01T01:00:00Z".parse().unwrap());
        assert_eq!(found, "CrashLoopBackOff: back-off 5m0s; last run ended 2m ago: OOMKilled, exit code 137");
    }

    #[test]
    fn a_quota_shows_the_number_of_secrets() {
        let printed =
            QueryTable { header: vec!["REQUEST".into()], rows: vec![vec!["secrets: 35/50".into()]] };
        let all = fields("ResourceQuota", &json!({}), &printed, Timestamp::UNIX_EPOCH);
        assert!(all.contains(&("Request".into(), "secrets: 35/50".into())), "{all:?}");
    }
}
