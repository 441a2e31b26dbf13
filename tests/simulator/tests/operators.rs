//! Tests the simulated operators.
//! If the schemas of the products are available, all objects must match them.

use crate::world::{World, until};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim};
use kube::ResourceExt;
use kube::api::{Api, DynamicObject, ListParams, Patch, PatchParams, ValidationDirective};
use kube::discovery::ApiResource;
use serde_json::{Value, json};
use simulator::{Product, definitions};
use std::path::Path;

struct Products {
    world: World,
    definitions: Vec<Value>,
}

impl Products {
    async fn with(product: Product) -> Products {
        let mut definitions = definitions(product);
        definitions.iter_mut().for_each(with_schema);
        let world = World::new().await;
        definitions.iter().for_each(|definition| drop(world.practice.apply(definition.clone())));
        Products { world, definitions }
    }

    fn api(&self, kind: &str) -> Api<DynamicObject> {
        let definition = self.definitions.iter().find(|one| one["spec"]["names"]["kind"] == kind).unwrap();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let spec = &definition["spec"];
        let (group, version) =
            (text(&spec["group"]), text(&spec["versions"].as_array().unwrap().last().unwrap()["name"]));
        let resource = ApiResource {
            api_version: format!("{group}/{version}"),
            group,
            version,
            kind: kind.into(),
            plural: text(&spec["names"]["plural"]),
        };
        match text(&spec["scope"]).as_str() {
            "Cluster" => Api::all_with(self.world.client.clone(), &resource),
            _ => Api::default_namespaced_with(self.world.client.clone(), &resource),
        }
    }

    async fn get(&self, kind: &str, name: &str) -> Value {
        serde_json::to_value(self.api(kind).get(name).await.unwrap()).unwrap()
    }

    /// Creates an object in the newest version of its kind.
    async fn create(&self, kind: &str, name: &str, labels: Value, spec: Value) {
        let body = json!({"metadata": {"name": name, "labels": labels}, "spec": spec});
        self.api(kind).create(&Default::default(), &serde_json::from_value(body).unwrap()).await.unwrap();
        self.world.practice.settled().await;
    }

    async fn patch(&self, kind: &str, name: &str, patch: Value) {
        let patch = Patch::Merge(patch);
        self.api(kind).patch(name, &PatchParams::default(), &patch).await.unwrap();
        self.world.practice.settled().await;
    }

    /// Fails the test if an object has unknown fields or invalid values, also in its status.
    async fn fit_their_schemas(&self) {
        let strict =
            PatchParams { field_validation: Some(ValidationDirective::Strict), ..Default::default() };
        for definition in &self.definitions {
            let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
            for object in self.api(kind).list(&ListParams::default()).await.unwrap() {
                let name = object.metadata.name.unwrap();
                let unchanged = Patch::Merge(json!({}));
                let result = self.api(kind).patch(&name, &strict, &unchanged).await;
                result.unwrap_or_else(|error| panic!("{kind} {name}: {error}"));
            }
        }
    }

    /// Returns the nodes whose names start with this prefix.
    async fn nodes(&self, prefix: &str) -> Vec<String> {
        let all = Api::<Node>::all(self.world.client.clone()).list(&ListParams::default()).await.unwrap();
        all.iter().map(ResourceExt::name_any).filter(|name| name.starts_with(prefix)).collect()
    }
}

/// Uses the product's real CustomResourceDefinition if `shared/schemas/kubernetes` next to the
/// project's folder has a copy.
fn with_schema(definition: &mut Value) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/schemas/kubernetes");
    let plural = definition["spec"]["names"]["plural"].as_str().unwrap();
    let singular = definition["spec"]["names"]["singular"].as_str().unwrap();
    for entry in std::fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        if name.ends_with(&format!("-{plural}")) || name.ends_with(&format!("-{singular}")) {
            let real: Value = serde_saphyr::from_slice(&std::fs::read(path).unwrap()).unwrap();
            assert_eq!(real["metadata"]["name"], definition["metadata"]["name"]);
            definition["spec"] = real["spec"].clone();
            return;
        }
    }
}

async fn kafka() -> Products {
    let products = Products::with(Product::Strimzi).await;
    for object in simulator::kafka("default") {
        products.world.practice.apply(object);
    }
    products.world.practice.settled().await;
    products
}

/// Requests a rebalance and approves it. Returns its state before and after the approval.
async fn rebalance(kafka: &Products, name: &str, mode: &str, brokers: &[i64]) -> (String, String) {
    let state = async || {
        let state = &kafka.get("KafkaRebalance", name).await["status"]["conditions"][0]["type"];
        state.as_str().unwrap().to_owned()
    };
    let spec = json!({"mode": mode, "brokers": brokers});
    kafka.create("KafkaRebalance", name, json!({"strimzi.io/cluster": "main"}), spec).await;
    let proposed = state().await;
    let approve = json!({"metadata": {"annotations": {"strimzi.io/rebalance": "approve"}}});
    kafka.patch("KafkaRebalance", name, approve).await;
    (proposed, state().await)
}

#[tokio::test]
async fn kafka_brokers_get_data_by_a_rebalance_and_leave_when_they_have_none() {
    let kafka = kafka().await;
    let ids = async || kafka.get("KafkaNodePool", "events").await["status"]["nodeIds"].clone();
    assert_eq!(ids().await, json!([3, 4, 5]));
    kafka.patch("KafkaNodePool", "events", json!({"spec": {"replicas": 5}})).await;
    assert_eq!(ids().await, json!([3, 4, 5, 6, 7]));
    let ready = |state: &str| ("ProposalReady".to_owned(), state.to_owned());
    assert_eq!(rebalance(&kafka, "in", "add-brokers", &[6, 7]).await, ready("Ready"));
    let annotations = &kafka.get("KafkaRebalance", "in").await["metadata"]["annotations"];
    assert!(annotations["strimzi.io/rebalance"].is_null(), "{annotations}");

    kafka.patch("KafkaNodePool", "events", json!({"spec": {"replicas": 4}})).await;
    assert_eq!(ids().await, json!([3, 4, 5, 6, 7]), "the broker has partitions");
    let warning = kafka.get("Kafka", "main").await["status"]["conditions"][0].clone();
    assert_eq!(warning["reason"], "ScaleDownPreventionCheck");
    assert_eq!(rebalance(&kafka, "out", "remove-brokers", &[7]).await, ready("Ready"));
    assert_eq!(ids().await, json!([3, 4, 5, 6]));
    kafka.fit_their_schemas().await;
}

#[tokio::test]
async fn a_rebalance_fails_or_never_ends_if_the_test_wants_that() {
    let kafka = kafka().await;
    let fault = |fault: &str| json!({"metadata": {"annotations": {"practice.petrel.dev/rebalance": fault}}});
    kafka.patch("Kafka", "main", fault("fail")).await;
    assert_eq!(rebalance(&kafka, "a", "full", &[]).await.0, "NotReady");
    kafka.patch("Kafka", "main", fault("stuck")).await;
    assert_eq!(rebalance(&kafka, "b", "full", &[]).await.1, "Rebalancing");
    kafka.patch("Kafka", "main", fault("restart")).await;
    assert_eq!(rebalance(&kafka, "c", "full", &[]).await, ("ProposalReady".into(), "ProposalReady".into()));
    assert_eq!(rebalance(&kafka, "d", "add-brokers", &[99]).await.0, "NotReady");
    kafka.fit_their_schemas().await;
}

#[tokio::test]
async fn kafka_brokers_restart_when_their_pool_changes_or_somebody_asks_for_it() {
    let kafka = kafka().await;
    let uid = |name: &str| kafka.world.object("v1", "Pod", name)["metadata"]["uid"].clone();
    let before = uid("main-events-3");
    kafka
        .patch("KafkaNodePool", "events", json!({"spec": {"resources": {"requests": {"cpu": "200m"}}}}))
        .await;
    let resized = uid("main-events-3");
    assert_ne!(before, resized);
    let restart = json!({"metadata": {"annotations": {"strimzi.io/manual-rolling-update": "true"}}});
    kafka.patch("StrimziPodSet", "main-events", restart).await;
    let restarted = uid("main-events-3");
    assert_ne!(resized, restarted);
    let set = kafka.get("StrimziPodSet", "main-events").await;
    assert!(set["metadata"]["annotations"]["strimzi.io/manual-rolling-update"].is_null());

    let disk = || {
        kafka.world.object("v1", "PersistentVolumeClaim", "data-0-main-events-3")["metadata"]["uid"].clone()
    };
    let (old, mut pod) = (disk(), kafka.world.object("v1", "Pod", "main-events-3"));
    pod["metadata"]["annotations"]["strimzi.io/delete-pod-and-pvc"] = json!("true");
    kafka.world.practice.apply(pod);
    kafka.world.practice.settled().await;
    assert_ne!(restarted, uid("main-events-3"));
    assert_ne!(old, disk());
    kafka.fit_their_schemas().await;
}

#[tokio::test]
async fn elasticsearch_moves_shards_before_a_node_leaves_and_stalls_without_room() {
    let elastic = Products::with(Product::Eck).await;
    let spec = json!({"version": "9.2.0", "nodeSets": [{"name": "hot", "count": 3}]});
    elastic.create("Elasticsearch", "logs", json!({}), spec).await;
    let status = async || {
        let status = elastic.get("Elasticsearch", "logs").await["status"].clone();
        (status["phase"].clone(), status["health"].clone(), status["availableNodes"].clone())
    };
    let resized = |count: u32| json!({"spec": {"nodeSets": [{"name": "hot", "count": count}]}});
    let settled = |phase: &str, nodes: u32| (json!(phase), json!("green"), json!(nodes));
    until("three nodes are ready", async || status().await == settled("Ready", 3)).await;
    elastic.patch("Elasticsearch", "logs", resized(2)).await;
    until("a node has left", async || status().await == settled("Ready", 2)).await;
    let claims = elastic.world.api::<PersistentVolumeClaim>().list(&ListParams::default()).await.unwrap();
    let claims: Vec<String> = claims.iter().map(ResourceExt::name_any).collect();
    assert_eq!(claims, ["elasticsearch-data-logs-es-hot-0", "elasticsearch-data-logs-es-hot-1"]);

    let copies = json!({"metadata": {"annotations": {"practice.petrel.dev/copies": "2"}}});
    elastic.patch("Elasticsearch", "logs", copies).await;
    elastic.patch("Elasticsearch", "logs", resized(1)).await;
    until("the change is stalled", async || status().await == settled("Stalled", 2)).await;
    elastic.patch("Elasticsearch", "logs", resized(2)).await;
    let uid = || elastic.world.object("v1", "Pod", "logs-es-hot-0")["metadata"]["uid"].clone();
    let before = uid();
    let restart = json!({"metadata": {"annotations": {"eck.k8s.elastic.co/restart-trigger": "now"}}});
    elastic.patch("Elasticsearch", "logs", restart).await;
    until("all nodes have restarted", async || uid() != before && status().await == settled("Ready", 2))
        .await;
}

#[tokio::test]
async fn machines_of_cluster_api_become_nodes_and_marked_ones_leave_first() {
    let machines = Products::with(Product::ClusterApi).await;
    let reference = json!({"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "Metal3MachineTemplate", "name": "workers"});
    let labels = json!({"pool": "workers"});
    let spec = json!({"clusterName": "prod", "replicas": 2, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"clusterName": "prod", "bootstrap": {"dataSecretName": "join"}, "infrastructureRef": reference}}});
    machines.create("MachineDeployment", "workers", json!({}), spec).await;
    let first = machines.nodes("workers-").await;
    assert_eq!(first.len(), 2);
    let status = machines.get("MachineDeployment", "workers").await["status"].clone();
    assert_eq!((&status["readyReplicas"], &status["phase"]), (&json!(2), &json!("Running")));

    let mark = json!({"metadata": {"annotations": {"cluster.x-k8s.io/delete-machine": "yes"}}});
    machines.patch("Machine", &first[0], mark).await;
    machines.patch("MachineDeployment", "workers", json!({"spec": {"replicas": 1}})).await;
    assert_eq!(machines.nodes("workers-").await, first[1..]);
    machines.fit_their_schemas().await;
}

#[tokio::test]
async fn a_static_pool_of_karpenter_has_as_many_nodes_as_it_says() {
    let karpenter = Products::with(Product::Karpenter).await;
    let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "default"});
    let spec = json!({"replicas": 2, "template": {"spec": {"nodeClassRef": class, "requirements": []}}});
    karpenter.create("NodePool", "gpu", json!({}), spec).await;
    let nodes = async || {
        let status = karpenter.get("NodePool", "gpu").await["status"]["nodes"].clone();
        (karpenter.nodes("gpu-").await.len(), status)
    };
    assert_eq!(nodes().await, (2, json!(2)));
    karpenter.fit_their_schemas().await;
    karpenter.patch("NodePool", "gpu", json!({"spec": {"replicas": 1}})).await;
    assert_eq!(nodes().await, (1, json!(1)));
}

#[tokio::test]
async fn an_autoscaled_pool_follows_its_pods_which_take_the_place_of_lower_ones() {
    let karpenter = Products::with(Product::Karpenter).await;
    let practice = &karpenter.world.practice;
    let run = async |name: &str, replicas: u32, class: &str| {
        let (labels, resources) = (json!({"app": name}), json!({"requests": {"cpu": "8"}}));
        let pod = json!({"nodeSelector": {"karpenter.sh/nodepool": "web"}, "priorityClassName": class,
            "containers": [{"name": "app", "image": "app:1", "resources": resources}]});
        practice.apply(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}}));
        practice.settled().await;
        practice.clock().advance(std::time::Duration::from_secs(5));
    };
    let has = async |nodes: usize, name: &str, ready: u64| {
        let found = practice.get("apps/v1", "Deployment", Some("default"), name).unwrap();
        karpenter.nodes("web-").await.len() == nodes
            && found["status"]["readyReplicas"].as_u64().unwrap_or(0) == ready
    };
    practice.apply(json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "low"}, "value": -10}));
    let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "default"});
    practice.apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool",
        "metadata": {"name": "web", "annotations": {"practice.petrel.dev/autoscale": "on"}},
        "spec": {"limits": {"cpu": "32"}, "template": {"spec": {"nodeClassRef": class, "requirements": []}}}}));
    run("spare", 4, "low").await;
    until("two nodes", async || has(2, "spare", 4).await).await;
    run("job", 3, "").await;
    until("the job on these nodes", async || has(2, "job", 3).await).await;
    run("spare", 0, "low").await;
    run("job", 0, "").await;
    until("the last node", async || has(1, "job", 0).await).await;
}

#[tokio::test]
async fn a_rollout_pauses_until_somebody_continues_promotes_or_aborts_it() {
    let rollouts = Products::with(Product::ArgoRollouts).await;
    let template = |image: &str| json!({"metadata": {"labels": {"app": "shop"}}, "spec": {"containers": [{"name": "app", "image": image}]}});
    let steps = json!([{"setWeight": 20}, {"pause": {}}, {"setWeight": 50}, {"pause": {}}]);
    let spec = json!({"replicas": 3, "selector": {"matchLabels": {"app": "shop"}}, "template": template("shop:1"), "strategy": {"canary": {"steps": steps}}});
    rollouts.create("Rollout", "shop", json!({}), spec).await;
    let status = async || {
        let status = rollouts.get("Rollout", "shop").await["status"].clone();
        (
            status["phase"].as_str().unwrap().to_owned(),
            status["canary"]["weights"]["canary"]["weight"].clone(),
        )
    };
    let set = async |status: Value| {
        let patch = Patch::Merge(json!({"status": status}));
        rollouts.api("Rollout").patch_status("shop", &PatchParams::default(), &patch).await.unwrap();
        rollouts.world.practice.settled().await;
    };
    assert_eq!(status().await, ("Healthy".into(), json!(0)));
    rollouts.patch("Rollout", "shop", json!({"spec": {"template": template("shop:2")}})).await;
    assert_eq!(status().await, ("Paused".into(), json!(20)));
    set(json!({"pauseConditions": null})).await;
    assert_eq!(status().await, ("Paused".into(), json!(50)));
    rollouts.fit_their_schemas().await;
    set(json!({"abort": true})).await;
    assert_eq!(status().await, ("Degraded".into(), json!(0)));
    rollouts.patch("Rollout", "shop", json!({"spec": {"template": template("shop:3")}})).await;
    assert_eq!(status().await, ("Paused".into(), json!(20)));
    set(json!({"promoteFull": true})).await;
    assert_eq!(status().await, ("Healthy".into(), json!(0)));
}
