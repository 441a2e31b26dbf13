//! `delete-pod` succeeds when the replacement of the pod is ready, whatever its controller is.

use super::drain::keep_pods;
use crate::runner::environment::{CLUSTER, Environment, NAMESPACE, deployment, eventually};
use model::{RequestState, Risk};
use serde_json::{Value, json};
use simulator::PracticeConfig;
use std::time::Duration;

/// Returns an environment whose controllers create no pods. The tests do their work.
async fn without_controllers(name: &str) -> Environment {
    let lag = Duration::from_secs(3600);
    Environment::with(name, PracticeConfig { name: CLUSTER.into(), lag, ..PracticeConfig::default() }).await
}

async fn add_pod(env: &Environment, name: &str, image: &str, owner: &Value) {
    let workload = deployment("web", 1, image);
    let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": workload["metadata"],
        "spec": workload["spec"]["template"]["spec"]});
    pod["metadata"]["name"] = json!(name);
    pod["metadata"]["ownerReferences"] = json!([{"apiVersion": owner["apiVersion"], "kind": owner["kind"],
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"], "controller": true}]);
    env.practice.apply(pod);
    eventually("the pod to run", || async {
        env.get("Pod", name).is_some_and(|pod| pod["status"]["phase"] == "Running")
    })
    .await;
}

/// Deletes one of two pods while the other one crashes.
async fn waits_only_for_the_replacement(env: &Environment, owner: &Value) {
    add_pod(env, "web-old", "shop/app:1", owner).await;
    add_pod(env, "web-broken", "shop/app:crash", owner).await;
    eventually("the pod to crash", || async {
        env.get("Pod", "web-broken").is_some_and(|pod| pod.to_string().contains("CrashLoopBackOff"))
    })
    .await;
    let _runner = env.runner("w1").await;
    let id = env.ask("delete-pod pod/web-old").await;
    let notes = env.view(id).await.request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("has only 1 of 2 pods ready")), "{notes:?}");
    eventually("the card to say that the pod is missing", || async {
        env.view(id).await.run?.progress.filter(|line| line == "0 of 1 pods ready")
    })
    .await;
    add_pod(env, "web-new", "shop/app:1", owner).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_replica_set_must_replace_the_deleted_pod_but_not_repair_others() {
    let env = without_controllers("runner_delete_of_set").await;
    let mut set = deployment("web", 2, "shop/app:1");
    set["kind"] = json!("ReplicaSet");
    waits_only_for_the_replacement(&env, &env.practice.apply(set)).await;
}

#[tokio::test]
async fn an_operator_must_replace_the_deleted_pod_but_not_repair_others() {
    let env = without_controllers("runner_delete_of_operator").await;
    // Any object can control pods. Petrel has no right to read this one.
    let metadata = &deployment("web", 2, "")["metadata"];
    let owner = env.practice.apply(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
    waits_only_for_the_replacement(&env, &owner).await;
}

#[tokio::test]
async fn a_crashing_replacement_fails_whatever_its_revision_or_controller() {
    let env = without_controllers("runner_delete_crash").await;
    let _runner = env.runner("w1").await;
    // This StatefulSet has no status, so none of its pods counts as the newest revision.
    let web = deployment("web", 1, "shop/app:1");
    let spec = json!({"replicas": 1, "serviceName": "web", "selector": web["spec"]["selector"], "template": web["spec"]["template"]});
    let set =
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": web["metadata"], "spec": spec});
    let operator = json!({"apiVersion": "v1", "kind": "Secret", "metadata": web["metadata"]});
    for (name, owner) in [("a", set), ("b", operator)] {
        let owner = env.practice.apply(owner);
        add_pod(&env, name, "shop/app:1", &owner).await;
        let id = env.ask(&format!("delete-pod pod/{name}")).await;
        env.until(id, &[RequestState::Verifying]).await;
        add_pod(&env, &format!("{name}-new"), "shop/app:crash", &owner).await;
        let note = env.ends(id, RequestState::Failed).await;
        assert!(note.contains("CrashLoopBackOff"), "{note}");
    }
}

#[tokio::test]
async fn the_policy_decides_again_if_the_pod_has_become_the_last_ready_one() {
    let env = without_controllers("runner_delete_last").await;
    let mut set = deployment("web", 2, "shop/app:1");
    set["kind"] = json!("ReplicaSet");
    let set = env.practice.apply(set);
    add_pod(&env, "web-a", "shop/app:1", &set).await;
    add_pod(&env, "web-b", "shop/app:1", &set).await;
    let id = env.ask("delete-pod pod/web-a").await;
    env.practice.delete("v1", "Pod", Some(NAMESPACE), "web-b");
    let _runner = env.runner("w1").await;
    eventually("a new plan", || async { env.view(id).await.request.revision == 2 }).await;
    let plan = env.view(id).await.request.plan;
    assert_eq!(plan.risk, Risk::High);
    assert!(
        plan.blast.note_lines().iter().any(|note| note.contains("the last ready pod")),
        "{:?}",
        plan.blast.note_lines()
    );
}

#[tokio::test]
async fn no_plan_relies_on_a_pod_that_a_list_may_have_shortened() {
    let env = without_controllers("runner_delete_huge").await;
    env.practice.apply(deployment("web", 1, "shop/app:1"));
    let mut pod = deployment("web", 1, "shop/app:1")["spec"]["template"].clone();
    (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
    (pod["metadata"]["name"], pod["metadata"]["namespace"]) = ("web-huge".into(), NAMESPACE.into());
    pod["spec"]["tolerations"] = vec![json!({"key": "a"}); 26_000].into();
    env.practice.apply(pod);
    let why = env.refused("restart deploy/web").await;
    assert!(why.contains("Pod web-huge is too large for Petrel"), "{why}");
}

#[tokio::test]
async fn a_budget_protects_a_ready_pod_unless_the_request_forces_its_deletion() {
    let env = Environment::new("runner_delete_budget").await;
    env.deployment("checkout", 2).await;
    keep_pods(&env, 2).await;
    let pod = env.pod("checkout").await;
    let why = env.refused(&format!("delete-pod pod/{pod}")).await;
    assert!(why.contains("keep") && why.contains("--force"), "{why}");
    let _runner = env.runner("w1").await;
    env.ends(env.ask(&format!("delete-pod pod/{pod} --force")).await, RequestState::Succeeded).await;
    assert!(env.get("Pod", &pod).is_none());
}

#[tokio::test]
async fn a_ready_pod_waits_for_its_budget_and_an_unready_one_does_not() {
    let env = Environment::new("runner_delete_waits").await;
    env.deployment("checkout", 2).await;
    let ready = env.pod("checkout").await;
    let mut broken = deployment("checkout", 1, "shop/app:crash")["spec"]["template"].clone();
    (broken["apiVersion"], broken["kind"]) = ("v1".into(), "Pod".into());
    (broken["metadata"]["name"], broken["metadata"]["namespace"]) = ("broken".into(), NAMESPACE.into());
    env.practice.apply(broken);
    keep_pods(&env, 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask(&format!("delete-pod pod/{ready}")).await;
    eventually("a refused eviction", async || env.practice.audit().iter().any(|call| call.code == 429)).await;
    env.ends(env.ask("delete-pod pod/broken").await, RequestState::Succeeded).await;
    assert!(env.get("Pod", &ready).is_some());
    keep_pods(&env, 1).await;
    env.ends(id, RequestState::Succeeded).await;
}
