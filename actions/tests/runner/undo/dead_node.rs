//! Tests changes while a node is down. Its pods are not ready, and stay terminating if deleted.

use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use actions::query::QueryContext;
use cluster::readiness::{Readiness, health};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Api, Patch, PatchParams};
use model::RequestState;
use serde_json::{Value, json};

/// Returns the workload `db`. A StatefulSet or Deployment has three replicas.
fn workload(kind: &str) -> Value {
    let mut db = deployment("db", 3, "shop/db:1");
    db["kind"] = kind.into();
    match kind {
        "StatefulSet" => db["spec"]["podManagementPolicy"] = "Parallel".into(),
        "DaemonSet" => {
            db["spec"].as_object_mut().expect("a spec").remove("replicas");
            db["spec"]["template"]["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
        }
        _ => {}
    }
    db
}

/// Starts a workload, and stops the node of its first pod. Returns the names of the pods.
async fn with_dead_node(name: &str, workload: Value) -> (Environment, Vec<String>) {
    let env = Environment::new(name).await;
    env.practice.apply(workload);
    env.practice.settled().await;
    let pods = env.admin().list("v1", "Pod", Some(NAMESPACE), None, None, 10).await.expect("pods");
    let node = pods[0]["spec"]["nodeName"].as_str().expect("a node");
    set_fault(&env, node, "node-not-ready".into()).await;
    (env, pods.iter().map(|pod| pod["metadata"]["name"].as_str().expect("a name").into()).collect())
}

/// Null ends the fault.
async fn set_fault(env: &Environment, node: &str, fault: Value) {
    let nodes: Api<Node> = Api::all(env.client().await);
    let change = json!({"metadata": {"annotations": {"practice.petrel.dev/fault": fault}}});
    nodes.patch(node, &PatchParams::default(), &Patch::Merge(change)).await.expect("a fault");
    env.practice.settled().await;
}

/// Deletes a pod, as Kubernetes does five minutes after its node went down.
async fn evict(env: &Environment, pod: &str) {
    let pods: Api<Pod> = Api::namespaced(env.client().await, NAMESPACE);
    pods.delete(pod, &Default::default()).await.expect("a deletion");
    env.practice.settled().await;
}

async fn is_healthy(env: &Environment, kind: &str, changed_at: Timestamp) -> bool {
    health(&env.cluster(), Some(NAMESPACE), kind, "db", changed_at).await == Readiness::Current
}

#[tokio::test]
async fn a_stateful_set_keeps_the_replicas_that_replace_a_lost_pod() {
    let (env, pods) = with_dead_node("dead_node_scale", workload("StatefulSet")).await;
    evict(&env, &pods[0]).await;
    let _runner = env.runner("w1").await;
    let id = env.ask_with("scale sts/db 5", |plan| plan.verify.within_s = 10).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_stateful_set_keeps_a_template_that_works_on_all_other_nodes() {
    let (env, _) = with_dead_node("dead_node_template", workload("StatefulSet")).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image sts/db app=shop/db:2").await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert!(note.starts_with("pods ready, except for node-"), "{note}");
    assert!(is_healthy(&env, "StatefulSet", Timestamp::now()).await);
}

#[tokio::test]
async fn a_template_that_reaches_no_pod_of_a_stateful_set_is_undone() {
    let mut db = workload("StatefulSet");
    db["spec"]["podManagementPolicy"] = "OrderedReady".into();
    let (env, _) = with_dead_node("dead_node_ordered", db).await;
    let _runner = env.runner("w1").await;
    let id = env.ask_with("set-image sts/db app=shop/db:2", |plan| plan.verify.within_s = 5).await;
    let notes = env.view(id).await.request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.starts_with("the node of pod db-0 seems to be down")), "{notes:?}");
    env.ends(id, RequestState::RolledBack).await;
}

#[tokio::test]
async fn a_person_must_approve_a_rollout_that_would_stop_all_pods_and_start_none() {
    let mut db = workload("Deployment");
    db["spec"]["strategy"] = json!({"type": "Recreate"});
    db["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"configMapRef": {"name": "db", "optional": true}}]);
    let (env, pods) = with_dead_node("dead_node_recreate", db).await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "db", "namespace": NAMESPACE}, "data": {"level": "info"}}));
    evict(&env, &pods[0]).await;
    for line in ["restart deploy/db", "config-set configmap/db level=debug"] {
        let reason = env.planned(line, |_| {}).await.plan.blast.approval_reason;
        assert!(matches!(reason.expect(line), model::Danger::WaitsForLostPod { .. }));
    }
}

#[tokio::test]
async fn a_temporary_change_stays_while_its_undo_would_stop_all_pods_and_start_none() {
    let env = Environment::new("dead_node_temporary").await;
    let mut db = workload("Deployment");
    db["spec"]["strategy"] = json!({"type": "Recreate"});
    env.practice.apply(db);
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/db app=shop/db:2 --for 1h").await;
    crate::runner::plans::paused(&env, id).await;
    let pod = env.get("Pod", &env.pod("db").await).expect("a pod");
    let node = pod["spec"]["nodeName"].as_str().expect("a node");
    set_fault(&env, node, "node-not-ready".into()).await;
    env.cancel(id).await;
    let late = async || env.view(id).await.run.filter(|run| run.undo_is_late)?.progress;
    let progress = eventually("the undo to wait", late).await;
    assert!(progress.ends_with("delete that node first"), "{progress}");
    assert_eq!(env.get("Deployment", "db").expect("the workload")["status"]["readyReplicas"], 2);
    set_fault(&env, node, Value::Null).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_deployment_keeps_new_replicas_while_a_lost_pod_waits_for_its_eviction() {
    let (env, _) = with_dead_node("dead_node_replicas", workload("Deployment")).await;
    let _runner = env.runner("w1").await;
    let id = env.ask_with("scale deploy/db 5", |plan| plan.verify.within_s = 10).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn logs_and_commands_avoid_a_lost_pod_and_its_deletion_waits_only_for_the_replacement() {
    let (env, pods) = with_dead_node("dead_node_pod", workload("Deployment")).await;
    let cluster = env.cluster();
    let chosen = cluster::owner::running_pod(&cluster, Some(NAMESPACE), "Deployment", "db").await;
    assert_eq!(chosen.expect("an answer").as_ref(), Some(&pods[1]));
    let logs = capacity::BUILT_IN.queries().find(|query| query.name() == "logs").expect("the query");
    let matches = logs.command().try_get_matches_from(["logs", "deploy/db"]).expect("a line");
    let context =
        QueryContext { cluster: &cluster, namespace: Some(NAMESPACE), matches: &matches, ledger: None };
    logs.answer(context).await.expect("the log of another pod");

    let _runner = env.runner("w1").await;
    env.ends(env.ask(&format!("delete-pod pod/{}", pods[0])).await, RequestState::Succeeded).await;
    assert!(env.get("Pod", &pods[0]).is_some(), "it stays terminating");
}

#[tokio::test]
async fn a_lost_pod_of_a_daemon_set_fails_neither_the_deletion_of_another_nor_a_check_of_its_health() {
    let (env, pods) = with_dead_node("dead_node_daemons", workload("DaemonSet")).await;
    evict(&env, &pods[0]).await;
    let _runner = env.runner("w1").await;
    env.ends(env.ask(&format!("delete-pod pod/{}", pods[1])).await, RequestState::Succeeded).await;
    assert!(is_healthy(&env, "DaemonSet", Timestamp::now()).await);
    assert!(
        !is_healthy(&env, "DaemonSet", Timestamp::UNIX_EPOCH).await,
        "the change may have stopped the node"
    );
}
