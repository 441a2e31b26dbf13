//! Tests that a layout which Petrel reads for some pods gives the answers of the whole layout.

use crate::environment::Environment;
use actions::nodes::examples::{HOST, ZONE, nodes, pod, spec};
use actions::nodes::{ClusterNode, Layout, PodShape};
use actions::watcher::inventory_entry;
use cluster::Cluster;
use cluster::views::{View, Workload};
use ledger::Ledger;
use model::{PodFocus, SeenObject, SeenObjects};
use serde_json::{Value, json};
use std::time::Duration;
use uuid::Uuid;

/// Returns a ledger with a current inventory of these objects.
async fn inventory_of(name: &str, cluster: &Cluster, objects: Vec<Value>) -> Ledger {
    let (ledger, _) = ledger::testing::fresh(name).await;
    let seen = |mut object: Value| {
        object["metadata"]["uid"] = json!(Uuid::new_v4());
        let object = inventory_entry(cluster.name(), object["kind"].as_str().unwrap(), &object).unwrap();
        SeenObject { object, digest: 0, configurations: Vec::new() }
    };
    let batch = SeenObjects { seen: objects.into_iter().map(seen).collect(), gone: Vec::new() };
    let lease =
        ledger.replicas().take_lease("watcher", "test", Duration::from_secs(30)).await.unwrap().unwrap();
    ledger.inventory().store_inventory(&lease, cluster.name(), &batch, cluster.now()).await.unwrap();
    ledger.inventory().mark_inventory_current(cluster.name(), &[], cluster.now()).await.unwrap();
    ledger
}

/// Returns four nodes with four cores. On each, 25 workloads request one core together.
fn busy_nodes() -> Vec<Value> {
    let other = |n: usize| pod(&format!("StatefulSet/app-{n}"), &format!("n{}", n % 4), "40m", &Value::Null);
    nodes(4, 2).into_iter().chain((0..100).map(other)).collect()
}

fn affinity(kind: &str, selector: Value, topology: &str) -> Value {
    let term = json!({"topologyKey": topology, "labelSelector": selector});
    json!({"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}})
}

fn app(name: &str) -> Value {
    json!({"matchLabels": {"app": name}})
}

fn shape(name: &str, more: &Value) -> PodShape {
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": spec("1", more)});
    let metadata = json!({"name": name, "namespace": "shop"});
    let set = json!({"kind": "StatefulSet", "metadata": metadata, "spec": {"template": template}});
    let set = Workload::read(&set).unwrap();
    PodShape::of(&set, &set.pod_spec)
}

#[tokio::test]
async fn the_pods_that_a_rule_is_about_keep_their_shape() {
    let environment = Environment::empty().await;
    let (cluster, mut objects) = (&environment.cluster, busy_nodes());
    let port = json!({"containers": [{"name": "app", "ports": [{"containerPort": 80, "hostPort": 80}],
        "resources": {"requests": {"cpu": "1"}}}]});
    objects.extend([
        pod("StatefulSet/db", "n0", "0", &affinity("podAntiAffinity", app("batch"), ZONE)),
        pod("StatefulSet/spare", "n1", "3", &json!({"priority": -10})),
        pod("StatefulSet/proxy", "n2", "1", &port),
        pod("DaemonSet/agent", "n3", "1", &Value::Null),
        // Its only node is n1.
        pod("StatefulSet/waiting", "", "3", &affinity("podAffinity", app("app-1"), HOST)),
    ]);
    let ledger = inventory_of("layout_rules", cluster, objects).await;
    let whole = Layout::read(cluster, Some(&ledger)).await.unwrap();
    let one_of =
        json!({"matchExpressions": [{"key": "app", "operator": "In", "values": ["app-0", "app-2"]}]});
    // The nodes have 3, 0, 2 and 2 free cores.
    for (name, more, room) in [
        ("web", json!({}), 7),
        ("batch", json!({}), 2),
        ("web", port, 2),
        ("web", affinity("podAffinity", app("app-4"), HOST), 3),
        ("web", affinity("podAntiAffinity", app("app-3"), HOST), 5),
        ("web", affinity("podAntiAffinity", one_of, HOST), 2),
    ] {
        let shape = shape(name, &more);
        let focused = Layout::read_for(cluster, Some(&ledger), &[&shape]).await.unwrap();
        assert_eq!([&focused, &whole].map(|layout| layout.room_for(&shape, 99)), [room; 2], "{name}: {more}");
    }
    let sums =
        |node: &ClusterNode| (node.workloads, (node.requested.cpu * 1000.0).round(), node.overhead.cpu);
    let nodes = Layout::read_nodes(cluster, Some(&ledger)).await.unwrap();
    assert_eq!(Vec::from_iter(nodes.iter().map(sums)), Vec::from_iter(whole.nodes.iter().map(sums)));
}

#[tokio::test]
async fn other_workloads_of_one_size_are_one_row() {
    let environment = Environment::empty().await;
    let ledger = inventory_of("layout_rows", &environment.cluster, busy_nodes()).await;
    let focus = PodFocus { owners: ["StatefulSet/app-7".to_string()].into(), ..PodFocus::default() };
    let pods =
        ledger.inventory().grouped_pods(environment.cluster.name(), Some(&focus)).await.unwrap().unwrap();
    assert_eq!((pods.alike.len(), pods.others.len(), pods.others[0].1.len()), (1, 1, 99));
}
