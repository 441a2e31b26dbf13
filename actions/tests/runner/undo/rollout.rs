//! Tests rollouts that their controllers do not complete.

use crate::runner::environment::{Environment, NAMESPACE};
use k8s_openapi::api::core::v1::Node;
use kube::api::{Api, Patch, PatchParams};
use model::RequestState;
use serde_json::{Value, json};

fn set(kind: &str, image: &str) -> Value {
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db", "namespace": NAMESPACE},
        "spec": {"selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [{"name": "app", "image": image}]}}}})
}

async fn pods(env: &Environment) -> Vec<Value> {
    env.admin().list("v1", "Pod", Some(NAMESPACE), None, None, 10).await.expect("pods")
}

#[tokio::test]
async fn a_pod_that_cannot_start_is_replaced_after_a_rollback_and_an_undo() {
    let env = Environment::new("runner_forced_rollback").await;
    for image in ["shop/db:1", "shop/db:nope"] {
        env.practice.apply(set("StatefulSet", image));
        env.practice.settled().await;
    }
    let _runner = env.runner("w1").await;
    let id = env.ask("rollback sts/db").await;
    env.ends(id, RequestState::Succeeded).await;
    let id = env.ask("set-image sts/db app=shop/db:nope").await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.ends_with("Undone"), "{note}");
    assert_eq!(pods(&env).await[0]["spec"]["containers"][0]["image"], "shop/db:1");
}

#[tokio::test]
async fn a_refused_statefulset_rollback_says_that_the_earlier_release_is_uncertain() {
    let env = Environment::new("runner_hidden_release").await;
    for image in ["shop/db:1", "shop/db:2", "shop/db:1"] {
        env.practice.apply(set("StatefulSet", image));
        env.practice.settled().await;
        // Kubernetes records the age of a revision in whole seconds.
        env.advance(std::time::Duration::from_secs(1));
    }
    let _runner = env.runner("w1").await;
    env.ends(env.ask("set-image sts/db app=shop/db:nope").await, RequestState::RolledBack).await;
    let why = env.refused("rollback sts/db").await;
    assert!(why.contains("cannot tell whether one of the revisions"), "{why}");
}

#[tokio::test]
async fn a_rollback_of_a_statefulset_to_a_temporary_image_needs_approval_or_its_number() {
    let env = Environment::new("runner_temporary_revision").await;
    env.practice.apply(set("StatefulSet", "shop/db:1"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let temporary = env.ask("set-image sts/db app=shop/db:2 --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;
    env.ends(env.ask("restart sts/db").await, RequestState::Succeeded).await;
    env.cancel(temporary).await;
    env.ends(temporary, RequestState::Succeeded).await;
    let plan = env.planned("rollback sts/db", |_| {}).await.plan;
    assert!(plan.blast.approval_reason.is_some());
    assert!(plan.blast.note_lines().iter().any(|note| note.contains("temporary or undone")));
    let plan = env.planned("rollback sts/db --to 3", |_| {}).await.plan;
    assert!(plan.blast.approval_reason.is_none());
}

#[tokio::test]
async fn a_temporary_change_that_stays_in_a_pod_with_updates_on_delete_ends_as_unknown() {
    let env = Environment::new("runner_on_delete").await;
    let mut db = set("StatefulSet", "shop/db:1");
    db["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
    env.practice.apply(db);
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image sts/db app=shop/db:debug --for 1h").await;
    crate::runner::plans::paused(&env, id).await;
    env.practice.delete("v1", "Pod", Some(NAMESPACE), "db-0");
    env.practice.settled().await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("keep the change until somebody deletes them"), "{note}");
}

#[tokio::test]
async fn an_undo_is_complete_only_if_no_pod_runs_the_change() {
    partition_keeps_the_temporary_image("runner_partition_undo", "shop/db:debug").await;
}

#[tokio::test]
async fn an_overwritten_temporary_image_that_stays_in_a_pod_ends_as_unknown() {
    partition_keeps_the_temporary_image("runner_partition_canary", "shop/db:2").await;
}

/// Sets a partition and this image during a temporary change, and expects the result `unknown`.
async fn partition_keeps_the_temporary_image(name: &str, image: &str) {
    let env = Environment::new(name).await;
    env.practice.apply(set("StatefulSet", "shop/db:1"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image sts/db app=shop/db:debug --for 1h").await;
    crate::runner::plans::paused(&env, id).await;
    let mut db = env.get("StatefulSet", "db").expect("the StatefulSet");
    db["spec"]["updateStrategy"] = json!({"type": "RollingUpdate", "rollingUpdate": {"partition": 1}});
    db["spec"]["template"]["spec"]["containers"][0]["image"] = json!(image);
    env.practice.apply(db);
    env.practice.settled().await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("Not undone: StatefulSet db has a rolling update partition"), "{note}");
}

/// Restarts a DaemonSet with this `rollingUpdate` and these tolerations while a node is down.
async fn restarts_without_a_node(name: &str, rolling: Value, tolerations: Value) {
    let env = Environment::new(name).await;
    let mut agent = set("DaemonSet", "shop/agent:1");
    agent["spec"]["updateStrategy"] = json!({"type": "RollingUpdate", "rollingUpdate": rolling});
    agent["spec"]["template"]["spec"]["tolerations"] = tolerations;
    env.practice.apply(agent);
    env.practice.settled().await;
    let nodes: Api<Node> = Api::all(env.client().await);
    let silent = json!({"metadata": {"annotations": {"practice.petrel.dev/fault": "node-not-ready"}}});
    nodes.patch("node-1", &PatchParams::default(), &Patch::Merge(silent)).await.expect("a fault");
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("restart ds/db").await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert_eq!(note, "pods ready, except for node-1, which is down");
    for pod in pods(&env).await {
        let restarted = pod["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"].is_string();
        assert!(restarted || pod["spec"]["nodeName"] == "node-1", "{pod}");
    }
}

#[tokio::test]
async fn a_node_that_is_down_does_not_stop_the_restart_of_a_daemon_set() {
    restarts_without_a_node("runner_node_down", json!({"maxUnavailable": 1}), json!([])).await;
}

#[tokio::test]
async fn a_node_that_is_down_does_not_stop_the_restart_of_a_daemon_set_with_surge() {
    let (rolling, all) = (json!({"maxUnavailable": 0, "maxSurge": 1}), json!([{"operator": "Exists"}]));
    restarts_without_a_node("runner_node_down_surge", rolling, all).await;
}
