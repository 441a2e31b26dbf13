//! Simulates kubelets. The nodes stay ready, and containers exist only in the status of pods.

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::{
    api::{
        coordination::v1::Lease,
        core::v1::{Event, Node, Pod},
    },
    apimachinery::pkg::apis::meta::v1::{MicroTime, Time},
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
    runtime::{WatchStreamExt, watcher},
};
use serde_json::{Value, json};
use simulator::container;
use simulator::container::{Behaviour, Report};
use std::{collections::HashMap, time::Duration};
use tokio::sync::watch;

/// Creates the nodes, and simulates their kubelets as long as the runtime exists. `port` is the
/// port of the kubelets' API.
pub async fn start(client: Client, speed: Duration, nodes: u32, port: u16) -> Result<()> {
    let names: Vec<String> = (1..=nodes).map(|index| format!("node-{index}")).collect();
    for (index, name) in (1..).zip(&names) {
        let mut node = simulator::node(index);
        node["status"]["nodeInfo"]["kubeletVersion"] = json!("v1.34.0");
        node["status"]["addresses"] =
            json!([{"type": "InternalIP", "address": "127.0.0.1"}, {"type": "Hostname", "address": name}]);
        node["status"]["daemonEndpoints"] = json!({"kubeletEndpoint": {"Port": port}});
        let nodes: Api<Node> = Api::all(client.clone());
        nodes.create(&PostParams::default(), &serde_json::from_value(node)?).await?;
    }
    let leases: Api<Lease> = Api::namespaced(client.clone(), "kube-node-lease");
    tokio::spawn(async move {
        loop {
            for name in &names {
                if let Err(error) = renew(&leases, name).await {
                    eprintln!("the lease of {name}: {error}");
                }
            }
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
    });
    tokio::spawn(run_pods(client, speed));
    Ok(())
}

pub(super) async fn renew(leases: &Api<Lease>, node: &str) -> kube::Result<Lease> {
    let spec = json!({"holderIdentity": node, "leaseDurationSeconds": 40, "renewTime": MicroTime(jiff::Timestamp::now())});
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": node}, "spec": spec});
    leases.patch(node, &PatchParams::apply("kubelet").force(), &Patch::Apply(lease)).await
}

/// Simulates the containers of all pods that the scheduler has assigned to a node.
async fn run_pods(client: Client, speed: Duration) {
    let assigned = watcher::Config::default().fields("spec.nodeName!=");
    let mut events = watcher(Api::<Pod>::all(client.clone()), assigned).default_backoff().boxed();
    let mut pods: HashMap<String, watch::Sender<Value>> = HashMap::new();
    while let Some(event) = events.next().await {
        match event {
            Ok(watcher::Event::Apply(pod) | watcher::Event::InitApply(pod)) => {
                let uid = pod.uid().unwrap_or_default();
                let value = with_type(&pod);
                if let Some(known) = pods.get(&uid) {
                    known.send_replace(value);
                    continue;
                }
                let (sender, receiver) = watch::channel(value);
                pods.insert(uid, sender);
                let containers = Containers {
                    pods: Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default()),
                    events: Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default()),
                    speed,
                };
                tokio::spawn(async move {
                    // Like a real kubelet, try again after an error as long as the pod exists.
                    while let Err(error) = containers.live(receiver.clone()).await {
                        eprintln!("pod {}: {error:#}", pod.name_any());
                        tokio::time::sleep(Duration::from_secs(1)).await;
                        if receiver.has_changed().is_err() {
                            break;
                        }
                    }
                });
            }
            Ok(watcher::Event::Delete(pod)) => drop(pods.remove(&pod.uid().unwrap_or_default())),
            Ok(_) => {}
            Err(error) => eprintln!("the watch of pods: {error}"),
        }
    }
}

fn with_type(pod: &Pod) -> Value {
    serde_json::to_value(pod).expect("a pod is JSON")
}

fn is_deleting(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// The simulated containers of one pod.
struct Containers {
    pods: Api<Pod>,
    events: Api<Event>,
    speed: Duration,
}

impl Containers {
    /// Simulates the containers until the pod is deleted.
    async fn live(&self, pod: watch::Receiver<Value>) -> Result<()> {
        tokio::select! {
            result = self.run(pod.clone()) => result?,
            _ = until(pod.clone(), is_deleting) => {}
        }
        let Some(last) = until(pod.clone(), is_deleting).await else { return Ok(()) };
        self.record(&last, container::stopping(&last)).await?;
        let grace = last["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or(0);
        tokio::time::sleep(self.speed.min(Duration::from_secs(grace))).await;
        let last = pod.borrow().clone();
        if let Some(report) = container::stopped(&last, jiff::Timestamp::now()) {
            self.report(&last, report).await?;
        }
        let uid = last["metadata"]["uid"].as_str().map(str::to_owned);
        let now = DeleteParams {
            grace_period_seconds: Some(0),
            preconditions: Some(Preconditions { uid, ..Preconditions::default() }),
            ..DeleteParams::default()
        };
        match self.pods.delete(name(&last), &now).await {
            Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => Ok(()),
            result => result.map(drop).context("delete"),
        }
    }

    /// Starts the containers, and restarts them when their images change.
    /// Returns when a Job's pod has finished.
    async fn run(&self, pod: watch::Receiver<Value>) -> Result<()> {
        loop {
            let images = container::images(&pod.borrow());
            tokio::select! {
                result = self.start(pod.clone()) => return result,
                changed = until(pod.clone(), |pod| container::images(pod) != images) => {
                    if changed.is_none() {
                        return Ok(());
                    }
                }
            }
        }
    }

    async fn start(&self, mut changes: watch::Receiver<Value>) -> Result<()> {
        let pod = changes.borrow_and_update().clone();
        let behaviour = Behaviour::of(&pod);
        let mut pod = self.report(&pod, container::creating(&pod, jiff::Timestamp::now())).await?;
        tokio::time::sleep(behaviour.delay(self.speed)).await;
        match behaviour {
            Behaviour::Missing => {
                self.report(&pod, container::missing(&pod, jiff::Timestamp::now())).await?;
                return std::future::pending().await;
            }
            Behaviour::Crash => self.record(&pod, container::started(&pod)).await?,
            _ => pod = self.report(&pod, container::running(&pod, jiff::Timestamp::now())).await?,
        }
        let fails = container::fails(&pod);
        let is_restarted = fails && container::is_restarted(&pod);
        if container::ends(&pod) && !is_restarted {
            tokio::time::sleep(self.speed).await;
            return self
                .report(&pod, container::finished(&pod, fails.into(), jiff::Timestamp::now()))
                .await
                .map(drop);
        }
        if behaviour == Behaviour::Crash || is_restarted {
            loop {
                let (report, wait) = container::crashed(&pod, jiff::Timestamp::now());
                pod = self.report(&pod, report).await?;
                tokio::time::sleep(wait).await;
            }
        }
        // Wait until the watch shows the last report. A resize would write an older status back.
        let reported = version(&pod);
        until(changes.clone(), |seen| version(seen) >= reported).await;
        loop {
            let pod = changes.borrow_and_update().clone();
            if let Some(status) = container::resized(&pod) {
                self.report(&pod, Report { status, events: Vec::new() }).await?;
            }
            if changes.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    async fn report(&self, pod: &Value, report: Report) -> Result<Value> {
        let manager = PatchParams { field_manager: Some("kubelet".into()), ..PatchParams::default() };
        let change = json!({"metadata": {"uid": pod["metadata"]["uid"]}, "status": report.status});
        // Use a merge patch, because a strategic merge patch would keep the reasons of earlier
        // conditions.
        let written = self.pods.patch_status(name(pod), &manager, &Patch::Merge(change)).await;
        self.record(pod, report.events).await?;
        Ok(with_type(&written.context("write the status")?))
    }

    async fn record(&self, pod: &Value, events: Vec<container::Event>) -> Result<()> {
        for container::Event { warning, reason, message } in events {
            let now = json!(Time(jiff::Timestamp::now()));
            let metadata = &pod["metadata"];
            let source = json!({"component": "kubelet", "host": pod["spec"]["nodeName"]});
            let event = json!({
                "metadata": {"generateName": format!("{}.", name(pod))},
                "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": metadata["namespace"], "name": metadata["name"],
                    "uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]},
                "reason": reason, "message": message, "type": if warning { "Warning" } else { "Normal" }, "source": source,
                "reportingComponent": "kubelet", "reportingInstance": pod["spec"]["nodeName"],
                "firstTimestamp": now, "lastTimestamp": now, "count": 1,
            });
            match self.events.create(&PostParams::default(), &serde_json::from_value(event)?).await {
                // A namespace that is being deleted accepts no events.
                Err(kube::Error::Api(status)) if [403, 404].contains(&status.code) => {}
                result => drop(result.context("write an event")?),
            }
        }
        Ok(())
    }
}

/// Waits until the pod is in a certain state. Returns `None` if the pod is deleted first.
async fn until(mut pod: watch::Receiver<Value>, reached: impl Fn(&Value) -> bool) -> Option<Value> {
    pod.wait_for(|pod| reached(pod)).await.ok().map(|pod| pod.clone())
}

/// Returns the `resourceVersion`, which grows with each write in etcd.
fn version(pod: &Value) -> u64 {
    pod["metadata"]["resourceVersion"].as_str().and_then(|version| version.parse().ok()).unwrap_or(0)
}

fn name(pod: &Value) -> &str {
    pod["metadata"]["name"].as_str().unwrap_or_default()
}
