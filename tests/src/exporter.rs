//! Stands in for the exporters of kube-prometheus-stack. The series of kube-state-metrics follow the
//! objects of a cluster. Those of kubelets and applications are staged.

use anyhow::Result;
use axum::{Router, routing::get};
use kube::Client;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The pause between two reads of the cluster.
const REFRESH: Duration = Duration::from_secs(3);

/// A series whose value grows by `per_second`.
#[derive(Clone)]
pub struct Staged {
    /// The name with the labels.
    pub series: String,
    pub start: f64,
    pub per_second: f64,
}

/// Writes the series of one object with `add(name, more labels, value)`.
type Describe = fn(&Value, &mut dyn FnMut(&str, String, f64));

/// The path of a list, the label with an object's name, and the object's series.
const LISTS: [(&str, &str, Describe); 5] = [
    ("/api/v1/pods", "pod", pod),
    ("/api/v1/nodes", "node", node),
    ("/apis/apps/v1/deployments", "deployment", deployment),
    ("/apis/batch/v1/jobs", "job_name", job),
    ("/apis/autoscaling/v2/horizontalpodautoscalers", "horizontalpodautoscaler", autoscaler),
];

pub struct Exporter {
    address: String,
    staged: Arc<Mutex<Vec<Staged>>>,
}

impl Exporter {
    /// Serves the series on loopback, as long as the runtime exists.
    pub async fn start(client: Client) -> Result<Exporter> {
        let (staged, began) = (Arc::new(Mutex::new(Vec::<Staged>::new())), Instant::now());
        let read = staged.clone();
        let of_stage = move || {
            let seconds = began.elapsed().as_secs_f64();
            let line = |one: &Staged| format!("{} {}\n", one.series, one.start + one.per_second * seconds);
            let text: String = read.lock().expect("no panic").iter().map(line).collect();
            std::future::ready(text)
        };
        // Like kube-state-metrics, answer from a cache. A slow API server then fails no scrape.
        let (fresh, cached) = tokio::sync::watch::channel(state(&client).await?);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(REFRESH).await;
                if let Ok(text) = state(&client).await {
                    fresh.send_replace(text);
                }
            }
        });
        let of_objects = move || std::future::ready(cached.borrow().clone());
        let router = Router::new().route("/staged", get(of_stage)).route("/state", get(of_objects));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(Exporter { address, staged })
    }

    pub fn stage(&self, series: Staged) {
        self.staged.lock().expect("no panic").push(series);
    }

    /// Returns `scrape_configs` with the target labels that the Prometheus operator gives.
    pub fn scrapes(&self) -> Value {
        let service = "kps-kube-state-metrics";
        let own = json!({"job": "kube-state-metrics", "namespace": "monitoring", "service": service,
            "pod": format!("{service}-x2k4p"), "container": "kube-state-metrics", "endpoint": "http"});
        let scrape = |path: &str, labels: Value| {
            json!({"job_name": path, "metrics_path": format!("/{path}"), "honor_labels": true,
                "scrape_interval": "3s", "static_configs": [{"targets": [self.address], "labels": labels}]})
        };
        json!([scrape("state", own), scrape("staged", json!({}))])
    }
}

async fn state(client: &Client) -> Result<String> {
    let mut lines = Vec::new();
    for (path, label, describe) in LISTS {
        let list: Value = client.request(axum::http::Request::get(path).body(Vec::new())?).await?;
        for object in items(&list["items"]) {
            let metadata = &object["metadata"];
            let namespace = metadata["namespace"].as_str().map(|name| format!(",namespace=\"{name}\""));
            let uid = (label == "pod").then(|| format!(",uid={}", metadata["uid"]));
            let own = format!(
                "{label}={}{}{}",
                metadata["name"],
                namespace.unwrap_or_default(),
                uid.unwrap_or_default()
            );
            describe(object, &mut |name, more, value| {
                lines.push(format!("kube_{name}{{{own}{more}}} {value}\n"))
            });
        }
    }
    Ok(lines.concat())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_default()
}

fn holds(object: &Value, condition: &str, status: &str) -> f64 {
    let mut all = items(&object["status"]["conditions"]);
    f64::from(u8::from(all.any(|one| one["type"] == condition && one["status"] == status)))
}

fn pod(pod: &Value, add: &mut dyn FnMut(&str, String, f64)) {
    let owner = pod["metadata"]["ownerReferences"][0]["kind"].as_str().unwrap_or("<none>");
    add("pod_owner", format!(",owner_kind=\"{owner}\""), 1.0);
    add("pod_status_phase", format!(",phase={}", pod["status"]["phase"]), 1.0);
    add("pod_status_ready", ",condition=\"true\"".into(), holds(pod, "Ready", "True"));
    for status in items(&pod["status"]["containerStatuses"]) {
        if let Some(reason) = status["state"]["waiting"]["reason"].as_str() {
            let labels = format!(",container={},reason=\"{reason}\"", status["name"]);
            add("pod_container_status_waiting_reason", labels, 1.0);
        }
    }
    for container in items(&pod["spec"]["containers"]) {
        let limit = container["resources"]["limits"]["cpu"].as_str();
        if let Some(limit) = limit.and_then(|limit| limit.parse::<model::Quantity>().ok()) {
            let labels = format!(",container={},resource=\"cpu\"", container["name"]);
            add("pod_container_resource_limits", labels, limit.millis() as f64 / 1000.0);
        }
    }
}

fn node(node: &Value, add: &mut dyn FnMut(&str, String, f64)) {
    add("node_spec_unschedulable", String::new(), f64::from(u8::from(node["spec"]["unschedulable"] == true)));
    for name in ["Ready", "MemoryPressure", "DiskPressure"] {
        add(
            "node_status_condition",
            format!(",condition=\"{name}\",status=\"true\""),
            holds(node, name, "True"),
        );
    }
}

fn deployment(deployment: &Value, add: &mut dyn FnMut(&str, String, f64)) {
    let status = &deployment["status"];
    add("deployment_spec_replicas", String::new(), number(&deployment["spec"]["replicas"]));
    add("deployment_status_replicas_available", String::new(), number(&status["availableReplicas"]));
    add("deployment_status_replicas_updated", String::new(), number(&status["updatedReplicas"]));
    let labels = ",condition=\"Progressing\",status=\"false\"".into();
    add("deployment_status_condition", labels, holds(deployment, "Progressing", "False"));
}

fn job(job: &Value, add: &mut dyn FnMut(&str, String, f64)) {
    add("job_failed", ",condition=\"true\"".into(), holds(job, "Failed", "True"));
}

fn autoscaler(hpa: &Value, add: &mut dyn FnMut(&str, String, f64)) {
    add("horizontalpodautoscaler_spec_min_replicas", String::new(), number(&hpa["spec"]["minReplicas"]));
    add("horizontalpodautoscaler_spec_max_replicas", String::new(), number(&hpa["spec"]["maxReplicas"]));
    let current = number(&hpa["status"]["currentReplicas"]);
    add("horizontalpodautoscaler_status_current_replicas", String::new(), current);
}
