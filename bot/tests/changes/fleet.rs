//! Tests the overview of all workloads, and the requests that change several of them.

use crate::environment::{Environment, ROOM, served};
use app::cards::{Card, draw};
use app::commands::reply::Reply;
use axum::Router;
use capacity::load::last_full_hour;
use cluster::Permit;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use model::{LoadDay, LoadMeasure, LoadSummary, ObjectRef, PatchKind};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const MIB: f64 = 1_048_576.0;
const POOL_LABEL: &str = "node.cluster.x-k8s.io/pool";
const MACHINES: &str = "cluster.x-k8s.io/v1beta2";

/// Starts a shop whose Prometheus answers nothing, so that only the stored history counts.
pub(super) async fn environment(name: &str, more: &str) -> Environment {
    let config =
        format!("[cluster.prometheus]\nurl = \"{}\"\nwatch_s = 0\n{more}", served(Router::new()).await);
    let env = Environment::with(name, &config).await;
    env.is_known().await;
    env
}

/// Stores a steady history of a Deployment in the namespace `shop`.
pub(super) async fn store_load(env: &Environment, name: &str, pods: f64, cores: f64, bytes_per_pod: f64) {
    use LoadMeasure::{BusiestCpu, ContainerCpu, Cpu, Memory, PeakMemory, Pods};
    // The history also covers the next hour, which may begin during the test.
    let (key, end) = (format!("shop/Deployment/{name}"), last_full_hour(Timestamp::now()) + 3600);
    let day = |ago: i64| {
        let mut day = LoadDay::around(end - ago * LoadDay::SECONDS);
        let of_all = [(Cpu, cores), (Memory, bytes_per_pod * pods), (Pods, pods)];
        let of_container = [(ContainerCpu, cores), (BusiestCpu, cores / pods), (PeakMemory, bytes_per_pod)];
        for (measure, value) in of_all.into_iter().chain(of_container) {
            let (start, container) = (day.start(), if measure.is_of_container() { name } else { "" });
            let points =
                (1..=LoadDay::SECONDS / measure.step()).map(|count| (start + count * measure.step(), value));
            day.add(measure, container, points);
        }
        day
    };
    let (inventory, days) = (env.app.ledger.inventory(), Vec::from_iter((0..10).rev().map(day)));
    let summary = [(key.clone(), LoadSummary::of(&days, end, |_| false))];
    inventory
        .store_load_days("prod-eu", &Vec::from_iter(days.into_iter().map(|day| (key.clone(), day))))
        .await
        .unwrap();
    inventory.store_load_summaries("prod-eu", end - LoadSummary::COVERS..end, &summary).await.unwrap();
    inventory.store_load_period("prod-eu", end - 2 * LoadDay::KEPT..end).await.unwrap();
}

fn row<'a>(card: &'a Card, workload: &str) -> &'a [String] {
    let rows = &card.table.as_ref().expect("a table").rows;
    rows.iter().find(|row| row[0].ends_with(workload)).expect("the workload")
}

fn cpu_request(env: &Environment, name: &str) -> Value {
    let deployment = env.object("apps/v1", "Deployment", name);
    deployment["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn capacity_and_cost_agree_and_one_request_applies_the_advice() {
    let env = environment("fleet_resize", ROOM).await;
    env.answer("ann", "capacity", &["still reading the history of prod-eu"]).await;
    assert!(env.said("ann", "capacity -c prod").await.contains("no cluster"));
    store_load(&env, "checkout", 3.0, 0.15, 190.0 * MIB).await;
    store_load(&env, "cart", 2.0, 0.8, 140.0 * MIB).await;
    let capacity = env.answer("ann", "capacity -n shop", &["Too large", "Too small", "No data yet"]).await;
    let cost = env.answer("ann", "cost --by workload -n shop", &["rightsize deployment/checkout"]).await;
    assert_eq!(row(&capacity, "/checkout")[2..4], row(&cost, "/checkout")[1..3]);
    let by_risk = env.answer("ann", "capacity --by risk -n shop", &["At risk: 1"]).await;
    assert!(by_risk.table.unwrap().rows[0][0].ends_with("/cart"));

    let line = capacity.buttons[0].line.as_deref().unwrap();
    assert_eq!(line, "resize ns/shop --only deployment/checkout,deployment/cart -c prod-eu");
    let card = env.ask(line).await;
    // Newer measurements do not void the approval.
    store_load(&env, "cart", 2.0, 1.6, 140.0 * MIB).await;
    env.approve(&card).await;
    for name in ["checkout", "cart"] {
        let (advice, set) = (&row(&capacity, name)[4], cpu_request(&env, name));
        assert!(advice.contains(&format!("→ {}", set.as_str().unwrap())), "{advice}, but {set}");
    }
    // The history has outlasted the rollout.
    env.answer("ann", "capacity -n shop", &["Right size"]).await;
    let said = env.said("ann", "resize ns/shop --only checkout").await;
    assert!(said.contains("checkout (the size is right)"), "{said}");
}

/// Adds a pool with one node, and a workload of which two pods fill a node.
async fn add_pool(env: &Environment) {
    simulator::definitions(simulator::Product::ClusterApi)
        .into_iter()
        .for_each(|definition| env.apply(definition));
    let (pool, labels) = (json!({POOL_LABEL: "render"}), json!({"app": "render"}));
    env.apply(json!({"apiVersion": MACHINES, "kind": "MachineDeployment", "metadata": {"name": "render", "namespace": "shop"},
        "spec": {"clusterName": "prod-eu", "replicas": 1, "selector": {"matchLabels": pool},
            "template": {"metadata": {"labels": pool}, "spec": {"clusterName": "prod-eu"}}}}));
    let container =
        json!({"name": "app", "image": "example/render:1", "resources": {"requests": {"cpu": "6"}}});
    env.apply(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "render", "namespace": "shop"},
        "spec": {"replicas": 2, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"nodeSelector": pool, "containers": [container]}}}}));
    env.settled().await;
    env.answer("ann", "nodes forecast", &["render"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repaired_shortage_disappears_before_the_next_forecast() {
    let env = environment("fleet_repaired", ROOM).await;
    add_pool(&env).await;
    let set_replicas = |api_version: &str, kind: &str, replicas: u32| {
        let mut object = env.object(api_version, kind, "render");
        object["spec"]["replicas"] = replicas.into();
        object["metadata"].as_object_mut().unwrap().remove("resourceVersion");
        env.apply(object);
    };
    set_replicas("apps/v1", "Deployment", 3);
    let (cluster, ledger) = (env.app.clusters.get("prod-eu").unwrap(), &env.app.ledger);
    let ahead = Duration::from_hours(24);
    eventually("the pending pod", async || {
        !capacity::nodes::pools_that_run_out(&cluster, Some(ledger), ahead, ledger.now())
            .await
            .unwrap()
            .is_empty()
    })
    .await;
    let shortages = async || {
        let forecast = env.app.snapshots.capacity(&cluster, ledger, Duration::from_secs(30)).await.unwrap();
        Vec::from_iter(forecast.shortages.iter().map(|one| one.what.clone()))
    };
    assert_eq!(shortages().await, ["room of node pool render"]);
    set_replicas(MACHINES, "MachineDeployment", 2);
    eventually("the repair", async || shortages().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepare_raises_autoscalers_replicas_and_nodes_and_gives_them_back() {
    let env = environment("fleet_prepare", ROOM).await;
    add_pool(&env).await;
    store_load(&env, "frontend", 3.0, 0.2, 90.0 * MIB).await;
    let sizes = || {
        let hpa = env.object("autoscaling/v2", "HorizontalPodAutoscaler", "frontend");
        let (pool, render) = (
            env.object(MACHINES, "MachineDeployment", "render"),
            env.object("apps/v1", "Deployment", "render"),
        );
        let fields =
            [(&hpa, "minReplicas"), (&hpa, "maxReplicas"), (&render, "replicas"), (&pool, "replicas")];
        fields.map(|(object, field)| object["spec"][field].as_u64().unwrap())
    };
    let lasting = async || {
        let [capacity, nodes] =
            ["capacity -n shop", "nodes forecast"].map(|line| env.answer("ann", line, &[]));
        let (capacity, nodes) = (capacity.await, nodes.await);
        let needed = row(&nodes, "render")[6..].to_vec();
        (["/frontend", "/render"].map(|name| row(&capacity, name).to_vec()), needed)
    };
    let line = "prepare ns/shop --load 3x --for 1h --only frontend,render";
    // The inventory may not have the new node and pods yet.
    eventually("a plan with nodes", async || {
        let said = env.said("ann", &format!("{line} --dry-run")).await;
        if said.contains("from 1 to 3 nodes") { Ok(()) } else { Err(said) }
    })
    .await;
    let Reply::Request(request) = env.reply("ann", line).await else { panic!("no request") };
    assert!(
        request.plan.blast.note_lines().concat().contains("drains and removes the nodes that it has added")
    );
    let card = env.titled("ops", "ann", "for 3x load").await;
    let shown = draw::text(&card, str::to_string);
    assert!(
        shown.contains("give frontend 8 to 12 replicas") && shown.contains("give render 6 replicas"),
        "{shown}"
    );

    store_load(&env, "frontend", 3.0, 0.4, 90.0 * MIB).await;
    let before = lasting().await;
    env.post("bob", &format!("approve {}", request.id)).await;
    let has = async |wanted: [u64; 4]| {
        eventually("the sizes", async || Some(sizes()).filter(|now| *now == wanted).ok_or(sizes())).await
    };
    has([8, 12, 6, 3]).await;
    eventually("the wait for its end", async || {
        let view = env.app.ledger.requests().view(request.id).await.unwrap().unwrap();
        view.temporary.is_some_and(|change| change.in_effect_until().is_some())
    })
    .await;
    eventually("the new pods in the inventory", async || {
        let found = env.said("ann", "find deploy/render").await;
        if found.contains("6/6 ready") { Ok(()) } else { Err(found) }
    })
    .await;
    assert_eq!(lasting().await, before, "costs, advice and the needed nodes");
    let again = env.said("ann", "prepare ns/shop --load 3x --for 1h --only render --at \"in 24h\"").await;
    assert!(again.contains("has changed Deployment render temporarily"), "{again}");
    env.post("ann", &format!("end-early {}", request.id)).await;
    has([3, 8, 2, 1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_preparation_starts_before_the_load_and_warns_of_quotas() {
    let env = Environment::new("fleet_planned").await;
    env.apply(
        json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "shop", "namespace": "shop"},
        "spec": {"hard": {"pods": "20"}}}),
    );
    let quota = ObjectRef::new("v1", "ResourceQuota", Some("shop"), "shop");
    let status = json!({"status": {"hard": {"pods": "20"}, "used": {"pods": "10"}}});
    let cluster = env.app.clusters.get("prod-eu").unwrap();
    cluster.patch_subresource(Permit::FOR_TESTS, &quota, "status", PatchKind::Merge, &status).await.unwrap();
    let at = Timestamp::from_second(Timestamp::now().as_second() + 86_400).unwrap();
    let reply = env.reply("ann", &format!("prepare ns/shop --load 3x --for 4h --at {at}")).await;
    let Reply::Request(request) = reply else { panic!("{reply:#?}") };
    assert_eq!(request.ask.not_before, Some(at - SignedDuration::from_mins(15)));
    assert_eq!(request.plan.temporary_for(), Some(SignedDuration::from_mins(4 * 60 + 15)));
    let notes = request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.ends_with("busy hours: frontend")), "{notes:?}");
    assert!(notes.iter().any(|note| note.contains("quota shop will refuse")), "{notes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_preparation_adapts_to_the_sizes_at_its_start_and_gives_those_back() {
    let env = Environment::new("fleet_adapted").await;
    let hpa = || env.object("autoscaling/v2", "HorizontalPodAutoscaler", "frontend");
    // With its lead of 15 minutes, the request starts in three seconds, or else when it is approved.
    let line = "prepare ns/shop --load 2x --for 1h --only cart,checkout,frontend --no-nodes --at \"in 903s\"";
    let reply = env.reply("ann", line).await;
    let Reply::Request(request) = reply else { panic!("{reply:#?}") };
    assert!(request.ask.not_before.is_some());

    env.delete("apps/v1", "Deployment", Some("shop"), "cart");
    env.scale_by_hand(4);
    let mut large = hpa();
    large["spec"]["minReplicas"] = 16.into();
    large["spec"]["maxReplicas"] = 24.into();
    env.apply(large);
    env.post("bob", &format!("approve {}", request.id)).await;
    let view = eventually("the wait for its end", async || {
        let view = env.app.ledger.requests().view(request.id).await.unwrap().unwrap();
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        let is_in_effect = view.temporary.as_ref().is_some_and(|change| change.in_effect_until().is_some());
        is_in_effect.then_some(view)
    })
    .await;
    assert_eq!(env.replicas(), 6);
    assert_eq!(hpa()["spec"]["minReplicas"], 16);
    let facts = format!("{:?}", view.request.plan.blast.facts);
    assert!(
        facts.contains("cart (it is gone)") && facts.contains("frontend (its bounds are enough)"),
        "{facts}"
    );

    let entry = env.records("request.replanned").await.remove(0).body;
    assert_eq!([&entry["was"], &entry["digest"]], [&json!(request.digest), &json!(view.request.digest)]);
    assert_eq!(entry["kept_votes"], json!(["console:bob"]));
    assert_eq!(env.records("vote.approved").await.len(), 1);

    env.post("ann", &format!("end-early {}", request.id)).await;
    eventually("the size that it found", async || env.replicas() == 4).await;
    assert_eq!(hpa()["spec"]["minReplicas"], 16);
    let found = Box::pin(env.app.ledger.audit().verify(&[], &[], |_, _| {})).await.unwrap();
    assert!(found.faults.is_empty(), "{:?}", found.faults);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepare_drains_and_gives_back_only_the_nodes_that_it_has_added() {
    let env = Environment::new("fleet_own_nodes").await;
    add_pool(&env).await;
    let cluster = env.app.clusters.get("prod-eu").unwrap();
    let nodes = async |is_wanted: fn(&Value) -> bool| -> Vec<String> {
        let all = cluster.list("v1", "Node", None, None, None, u32::MAX).await.unwrap();
        let own =
            all.iter().filter(|node| node["metadata"]["labels"][POOL_LABEL] == "render" && is_wanted(node));
        own.map(|node| node["metadata"]["name"].as_str().unwrap().to_string()).collect()
    };
    let old = nodes(|_| true).await;
    let line = "prepare ns/shop --load 3x --for 1h --only render";
    eventually("a plan with nodes", async || {
        env.said("ann", &format!("{line} --dry-run")).await.contains("from 1 to 3 nodes")
    })
    .await;
    let Reply::Request(request) = env.reply("ann", line).await else { panic!("no request") };
    env.post("bob", &format!("approve {}", request.id)).await;
    eventually("the wait for its end", async || {
        let view = env.app.ledger.requests().view(request.id).await.unwrap().unwrap();
        view.temporary.is_some_and(|change| change.in_effect_until().is_some())
    })
    .await;
    env.settled().await;
    let mut added = nodes(|_| true).await;
    added.retain(|name| !old.contains(name));
    assert_eq!(added.len(), 2);

    // A budget keeps a pod on one of the added nodes.
    let metadata = json!({"name": "guest", "namespace": "shop", "labels": {"app": "guest"}});
    env.apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata,
        "spec": {"nodeName": added[0], "containers": [{"name": "app", "image": "example/guest:1"}]}}));
    env.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "guest"}}}}));
    env.settled().await;
    env.post("ann", &format!("end-early {}", request.id)).await;
    let size = || env.object(MACHINES, "MachineDeployment", "render")["spec"]["replicas"].clone();
    eventually("the drain", async || {
        assert_eq!(size(), 3);
        let run = env.app.ledger.requests().view(request.id).await.unwrap().unwrap().run.unwrap();
        run.progress.is_some_and(|line| line.contains("1 pod remains"))
    })
    .await;
    assert_eq!(nodes(|node| node["spec"]["unschedulable"] == true).await, added);
    env.delete("policy/v1", "PodDisruptionBudget", Some("shop"), "guest");
    eventually("the old size", async || size() == 1).await;
    env.settled().await;
    assert_eq!(nodes(|_| true).await, old);
}
