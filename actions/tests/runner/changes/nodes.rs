//! Tests node pools of Cluster API and Karpenter.
//! Pools grow for pending pods, and shrink again if no node appears.
//! The status of the pool verifies the change.

use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use actions::query::QueryContext;
use model::RequestState;
use serde_json::{Value, json};

const GROUP: &str = "cluster.x-k8s.io/v1beta1";

/// Creates a cluster with the kinds of Cluster API and the pool `workers`.
/// The pool has three nodes with sixteen cores each. Twelve pods request three cores each.
async fn pool(name: &str) -> Environment {
    let env = Environment::new(name).await;
    for kind in ["MachineDeployment", "Machine"] {
        env.practice.apply(simulator::definition(GROUP, kind));
    }
    env.practice.settled().await;
    env.practice.apply(json!({"apiVersion": GROUP, "kind": "MachineDeployment",
        "metadata": {"name": "workers", "namespace": NAMESPACE}, "spec": {"clusterName": "prod", "replicas": 3}}));
    (1..=3).for_each(|index| machine(&env, index));
    let mut checkout = deployment("checkout", 12, "shop/app:1");
    checkout["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "3", "memory": "1Gi"}});
    env.practice.apply(checkout);
    env.practice.settled().await;
    env
}

fn machine(env: &Environment, index: u32) {
    let labels = json!({"cluster.x-k8s.io/deployment-name": "workers"});
    env.practice.apply(json!({"apiVersion": GROUP, "kind": "Machine",
        "metadata": {"name": format!("workers-{index}"), "namespace": NAMESPACE, "labels": labels},
        "status": {"nodeRef": {"name": format!("node-{index}")}}}));
}

fn workers(env: &Environment) -> Value {
    env.practice.get(GROUP, "MachineDeployment", Some(NAMESPACE), "workers").expect("the pool")
}

/// Acts like Cluster API after a change of `replicas`.
/// Creates machines, and updates the status of the pool when their nodes exist.
async fn provide_machines(env: &Environment) {
    let wanted = eventually("more nodes to be wanted", || async {
        workers(env)["spec"]["replicas"].as_u64().filter(|wanted| *wanted != 3)
    })
    .await;
    (4..=wanted as u32).for_each(|index| machine(env, index));
    let mut pool = workers(env);
    pool["status"] = json!({"replicas": wanted, "readyReplicas": wanted});
    env.practice.apply(pool);
}

async fn forecast(env: &Environment) -> actions::query::Answer {
    let command =
        capacity::BUILT_IN.queries().find(|query| query.name() == "nodes-forecast").expect("the query");
    let matches = command.command().try_get_matches_from(["nodes-forecast"]).expect("a line");
    command
        .answer(QueryContext { cluster: &env.cluster(), namespace: None, matches: &matches, ledger: None })
        .await
        .expect("an answer")
}

#[tokio::test]
async fn a_pool_grows_to_what_its_pods_need_and_is_verified_by_its_own_status() {
    let env = pool("runner_nodes").await;
    let told = forecast(&env).await;
    let text = told.text.expect("words");
    assert!(text.contains("`scale-nodes md/workers -n shop -c prod --days 30`"), "{text}");

    let _runner = env.runner("w1").await;
    let id = env.ask("scale-nodes md/workers").await;
    provide_machines(&env).await;
    env.ends(id, RequestState::Succeeded).await;
    let request = env.view(id).await.request;
    // The pool grows to six nodes: three for the pods, two for the loss of a zone, and one for the
    // loss of another node.
    assert_eq!(request.plan.summary, "scale MachineDeployment workers from 3 to 6 nodes");
    assert!(request.plan.diff.contains("replicas: 6"), "{}", request.plan.diff);
    assert_eq!(workers(&env)["spec"]["replicas"], 6);
}

#[tokio::test]
async fn the_forecast_names_the_pools_without_nodes() {
    let env = pool("runner_nodes_empty").await;
    for definition in simulator::definitions(simulator::Product::Karpenter) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    let mut node = env.practice.get("v1", "Node", None, "node-1").expect("a node");
    node["metadata"]["labels"]["karpenter.sh/nodepool"] = "web".into();
    env.practice.apply(node);
    for name in ["web", "gpu"] {
        env.practice
            .apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name},
            "spec": {"limits": {"cpu": "50"}}}));
    }
    let told = forecast(&env).await;
    let empty = ("pools without nodes".to_string(), "gpu".to_string());
    assert!(told.fields.contains(&empty), "{:?}", told.fields);
}

#[tokio::test]
async fn a_pool_keeps_its_new_nodes_if_an_old_one_stays_down() {
    let env = pool("runner_nodes_down").await;
    let report = |all: u32, ready: u32| {
        let mut pool = workers(&env);
        pool["status"] = json!({"replicas": all, "readyReplicas": ready});
        env.practice.apply(pool);
    };
    let mut node = env.practice.get("v1", "Node", None, "node-1").expect("a node");
    node["metadata"]["annotations"]["practice.petrel.dev/fault"] = "node-not-ready".into();
    env.practice.apply(node);
    env.practice.settled().await;
    report(3, 3);
    let notes = env.planned("scale-nodes md/workers 6", |_| {}).await.plan.blast.note_lines();
    assert!(!notes.iter().any(|note| note.contains("not ready")), "the node is replaced: {notes:?}");
    report(3, 2);
    let _runner = env.runner("w1").await;
    let id = env.ask("scale-nodes md/workers 6").await;
    let shown = env.until(id, &[RequestState::Verifying]).await.request.plan;
    assert!(!json!(shown).to_string().contains("node-1"), "readers may lack the right to see nodes");
    report(6, 4);
    let progress =
        async || env.view(id).await.run?.progress.filter(|line| line.contains("readyReplicas is 4"));
    eventually("a wait for the third new node", progress).await;
    report(6, 5);
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_pool_grows_to_a_given_number_while_prometheus_hangs() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let config = json!({"url": format!("http://{}", silent.local_addr().expect("an address"))});
    let env = pool("runner_nodes_slow").await;
    let env =
        env.configured(|cluster| cluster.prometheus = serde_json::from_value(config).expect("a config"));
    let facts = env.planned("scale-nodes md/workers 6", |_| {}).await.plan.blast.facts;
    assert!(facts.contains(&("Growth".into(), "unknown: Prometheus is too slow".into())), "{facts:?}");
}

#[tokio::test]
async fn a_pool_shrinks_again_if_its_nodes_never_appear() {
    let env = pool("runner_nodes_late").await;
    let _runner = env.runner("w1").await;
    let id = env.ask_with("scale-nodes md/workers 5", |plan| plan.verify.within_s = 1).await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(workers(&env)["spec"]["replicas"], 3);
}

#[tokio::test]
async fn a_pool_never_shrinks_below_what_its_pods_need() {
    let env = pool("runner_nodes_few").await;
    let refused = async |line: &str| env.refused(line).await;
    let said = refused("scale-nodes md/workers 2").await;
    assert!(said.contains("already need 6 nodes"), "{said}");
    let said = refused("scale-nodes md/workers 3").await;
    assert!(said.starts_with("nothing to do: MachineDeployment workers has 3 nodes"), "{said}");
    let said = refused("scale-nodes md/others").await;
    assert!(said.contains("others"), "{said}");
}

#[tokio::test]
async fn a_pool_of_the_cluster_autoscaler_gets_a_higher_limit_and_keeps_its_replicas() {
    const LIMIT: &str = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size";
    let env = pool("runner_nodes_limit").await;
    let mut pool = workers(&env);
    pool["metadata"]["annotations"] = json!({LIMIT: "3"});
    env.practice.apply(pool);
    let _runner = env.runner("w1").await;
    env.ends(env.ask("scale-nodes md/workers").await, RequestState::Succeeded).await;
    let pool = workers(&env);
    assert_eq!(
        (&pool["metadata"]["annotations"][LIMIT], &pool["spec"]["replicas"]),
        (&json!("4"), &json!(3))
    );
    assert!(env.refused("scale-nodes md/workers").await.contains("has a limit of 4 nodes"));
}

#[tokio::test]
async fn a_pool_of_karpenter_gets_a_higher_limit_and_spare_nodes() {
    const KARPENTER: &str = "karpenter.sh/v1";
    let env = pool("runner_nodes_karpenter").await;
    for definition in simulator::definitions(simulator::Product::Karpenter) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    for index in 1..=3 {
        let mut node = env.practice.get("v1", "Node", None, &format!("node-{index}")).expect("a node");
        node["metadata"]["labels"]["karpenter.sh/nodepool"] = "web".into();
        env.practice.apply(node);
    }
    env.practice.apply(json!({"apiVersion": KARPENTER, "kind": "NodePool", "metadata": {"name": "web"},
        "spec": {"limits": {"cpu": "50"}}}));
    let notes = async |line: &str| env.planned(line, |_| {}).await.plan.blast.note_lines().join("; ");
    let drained = notes("drain node/node-1").await;
    assert!(
        drained.contains("no room for 2 pods") && drained.contains("beyond the limit of Karpenter"),
        "{drained}"
    );

    let _runner = env.runner("w1").await;
    env.ends(env.ask("scale-nodes nodepool/web").await, RequestState::Succeeded).await;
    let pool = env.practice.get(KARPENTER, "NodePool", None, "web").expect("the pool");
    assert_eq!(pool["spec"]["limits"], json!({"cpu": "64"}));
    let scaled = notes("scale deploy/checkout 17").await;
    assert!(scaled.contains("1 more node, which Karpenter can add"), "{scaled}");

    let id = env.ask("spare-nodes pool/web 1 --for 1s").await;
    env.ends(id, RequestState::Succeeded).await;
    assert!(env.practice.get("scheduling.k8s.io/v1", "PriorityClass", None, "petrel-spare").is_some());
    let name = format!("petrel-spare-web-{}", id.short());
    assert!(env.view(id).await.request.plan.diff.contains(&name));
    assert_eq!(env.practice.get("apps/v1", "Deployment", Some(NAMESPACE), &name), None);
}

#[tokio::test]
async fn a_pool_whose_nodes_are_in_another_cluster_can_only_grow_to_a_given_number() {
    let env = pool("runner_nodes_elsewhere").await;
    for index in 1..=3 {
        assert!(env.practice.delete(GROUP, "Machine", Some(NAMESPACE), &format!("workers-{index}")));
        machine(&env, 100 + index);
    }
    for line in ["scale-nodes md/workers", "scale-nodes md/workers 1"] {
        assert!(env.refused(line).await.contains("are not in this cluster"), "{line}");
    }
    assert_eq!(env.planned("scale-nodes md/workers 5", |_| {}).await.plan.blast.facts, []);
}

#[tokio::test]
async fn a_configured_pool_is_scaled_through_its_own_object() {
    const EKS: &str = "eks.services.k8s.aws/v1alpha1";
    let env = pool("runner_nodes_config").await.configured(|config| {
        // Nodes without a provider's label belong to the pool `nodes`.
        let pool = "name = 'nodes'\napi_version = 'eks.services.k8s.aws/v1alpha1'\nkind = 'Nodegroup'\nnamespace = 'shop'\n\
            object = 'prod'\nnodes = '/spec/scalingConfig/desiredSize'\nready = '/status/ready'";
        config.pools = vec![toml::from_str(pool).expect("a pool")];
    });
    env.practice.apply(simulator::definition(EKS, "Nodegroup"));
    env.practice.settled().await;
    let group = |wanted: u32| {
        json!({"apiVersion": EKS, "kind": "Nodegroup", "metadata": {"name": "prod", "namespace": NAMESPACE},
        "spec": {"scalingConfig": {"minSize": 1, "desiredSize": wanted}}, "status": {"ready": wanted}})
    };
    env.practice.apply(group(3));
    let read = || env.practice.get(EKS, "Nodegroup", Some(NAMESPACE), "prod").expect("the group");
    let _runner = env.runner("w1").await;
    let id = env.ask("scale-nodes pool/nodes").await;
    eventually("six nodes to be wanted", || async { read()["spec"]["scalingConfig"]["desiredSize"] == 6 })
        .await;
    let mut grown = read();
    grown["status"]["ready"] = 6.into();
    env.practice.apply(grown);
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(read()["spec"]["scalingConfig"]["minSize"], 1, "nothing else has changed");
    let late = env.ask_with("scale-nodes pool/nodes 9", |plan| plan.verify.within_s = 1).await;
    env.ends(late, RequestState::RolledBack).await;
    assert_eq!(read()["spec"]["scalingConfig"]["desiredSize"], 6);
    let said = env.refused("scale-nodes pool/spot").await;
    assert!(said.contains("names no pool spot; there are: nodes -n shop"), "{said}");
}

#[tokio::test]
async fn prepare_adds_no_nodes_to_a_pool_that_would_choose_which_to_remove() {
    let env = pool("runner_nodes_prepare").await;
    for definition in simulator::definitions(simulator::Product::Karpenter) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    env.practice
        .apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"},
        "spec": {"replicas": 3, "template": {"spec": {"requirements": []}}}}));
    env.practice.settled().await;
    let mut checkout =
        env.practice.get("apps/v1", "Deployment", Some(NAMESPACE), "checkout").expect("the workload");
    checkout["spec"]["template"]["spec"]["nodeSelector"] = json!({"karpenter.sh/nodepool": "web"});
    env.practice.apply(checkout);
    env.practice.settled().await;
    let plan = env.planned("prepare ns/shop --load 3x --for 1h --only checkout", |_| {}).await.plan;
    let notes = plan.blast.note_lines().join("; ");
    assert!(!json!(plan.steps).to_string().contains("NodePool"), "{notes}");
    assert!(notes.contains("`scale-nodes nodepool/web "), "{notes}");
}
