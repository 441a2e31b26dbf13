//! Tests `config-set`, which changes a ConfigMap and restarts the workloads that read it.

use crate::runner::changes::apply::{cordon_all, data, set_log_level, settings};
use crate::runner::environment::{Environment, NAMESPACE, STEP, deployment, eventually};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Api, Patch, PatchParams};
use model::RequestState;
use serde_json::{Value, json};

/// Returns a Deployment whose pods read the ConfigMap `settings` when they start.
fn reader(name: &str, image: &str) -> Value {
    let mut reader = deployment(name, 1, image);
    let from = json!([{"configMapRef": {"name": "settings"}}]);
    reader["spec"]["template"]["spec"]["containers"][0]["envFrom"] = from;
    reader
}

#[tokio::test]
async fn a_new_value_restarts_its_readers_and_is_undone_if_one_of_them_fails() {
    let env = Environment::new("runner_config_set").await;
    let mut map = settings(json!({"LOG_LEVEL": "info"}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    for object in [map, reader("a", "shop/app:1"), deployment("other", 1, "shop/app:1")] {
        env.practice.apply(object);
    }
    env.practice.settled().await;
    let restarted = |name: &str| {
        let template = env.get("Deployment", name).expect("it")["spec"]["template"].clone();
        template["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"].as_str().map(String::from)
    };
    let _runner = env.runner("w1").await;
    let id = env.ask("config-set configmap/settings LOG_LEVEL=debug").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, data(&env)), (RequestState::Succeeded, Some(json!({"LOG_LEVEL": "debug"}))), "{note}");
    let first = restarted("a");
    assert!(first.is_some() && restarted("other").is_none());

    let mut broken = reader("b", "crash");
    // The Deployment cannot start. A short deadline keeps the undo from waiting long for it.
    broken["spec"]["progressDeadlineSeconds"] = json!(1);
    env.practice.apply(broken);
    env.practice.settled().await;
    let id = env.ask("config-set configmap/settings LOG_LEVEL=trace").await;
    let (state, note) = env.end(id).await;
    assert_eq!(
        (state, data(&env)),
        (RequestState::RolledBack, Some(json!({"LOG_LEVEL": "debug"}))),
        "{note}"
    );
    assert_eq!(restarted("a"), first, "its pods were replaced once more, and read the old value");
    assert!(env.get("Deployment", "a").expect("it")["metadata"]["annotations"][STEP].is_string());
}

#[tokio::test]
async fn the_undo_of_a_value_names_readers_whose_pods_started_with_it() {
    let env = Environment::new("runner_config_set_evicted").await;
    let mut map = settings(json!({"LOG_LEVEL": "info"}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    let mut unready = reader("a", "shop/app:1");
    unready["spec"]["template"]["spec"]["nodeSelector"] = json!({"pool": "none"});
    for object in [map, unready, reader("b", "shop/app:1")] {
        env.practice.apply(object);
    }
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("config-set configmap/settings LOG_LEVEL=debug").await;
    // Start times have a resolution of one second.
    let next_second = async || {
        let second = Timestamp::now().as_second();
        eventually("the next second", async || Timestamp::now().as_second() > second).await;
    };
    eventually("the new value", async || data(&env) == Some(json!({"LOG_LEVEL": "debug"}))).await;
    next_second().await;
    assert!(env.practice.delete("v1", "Pod", Some(NAMESPACE), &env.pod("b").await));
    env.practice.settled().await;
    next_second().await;
    env.cancel(id).await;
    eventually("the undo", async || data(&env) == Some(json!({"LOG_LEVEL": "info"}))).await;
    // The undo would wait for the pods of `a`, which never start.
    assert!(env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "a"));
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("pods of Deployment b started during the change"), "{note}");
}

#[tokio::test]
async fn a_change_succeeds_although_somebody_restarts_the_workload_during_its_rollout() {
    for (name, command) in
        [("value", "config-set cm/settings LOG_LEVEL=debug"), ("plain", "restart deploy/a")]
    {
        let env = Environment::new(&format!("runner_second_restart_{name}")).await;
        let mut map = settings(json!({"LOG_LEVEL": "info"}));
        map["metadata"]["namespace"] = NAMESPACE.into();
        for object in [map, reader("a", "shop/app:1")] {
            env.practice.apply(object);
        }
        env.practice.settled().await;
        cordon_all(&env, true).await;
        let (id, _runner) = (env.ask(command).await, env.runner("w1").await);
        let has_step =
            async || env.get("Deployment", "a").expect("it")["metadata"]["annotations"][STEP].is_string();
        eventually("the restart", has_step).await;
        let annotations = json!({"kubectl.kubernetes.io/restartedAt": Timestamp::now()});
        let restart = Patch::Merge(json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}));
        let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
        deployments.patch("a", &PatchParams::default(), &restart).await.expect("restarted");
        cordon_all(&env, false).await;
        env.ends(id, RequestState::Succeeded).await;
    }
}

#[tokio::test]
async fn a_new_value_stays_if_somebody_deletes_readers_during_the_run() {
    let env = Environment::new("runner_config_set_gone").await;
    let mut map = settings(json!({"LOG_LEVEL": "info"}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    env.practice.apply(map);
    for name in ["a", "b", "c", "d"] {
        let mut reader = reader(name, "shop/app:1");
        reader["metadata"]["finalizers"] = if name == "c" { json!(["example.org/slow"]) } else { json!([]) };
        env.practice.apply(reader);
    }
    env.practice.settled().await;
    cordon_all(&env, true).await;
    let (id, _runner) = (env.ask("config-set cm/settings LOG_LEVEL=debug").await, env.runner("w1").await);
    let is_restarted =
        |name: &str| env.get("Deployment", name).expect("it")["metadata"]["annotations"][STEP].is_string();
    eventually("the first restart", async || is_restarted("a")).await;
    for name in ["c", "b", "a"] {
        env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), name);
    }
    cordon_all(&env, false).await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert!(
        is_restarted("d")
            && !is_restarted("c")
            && note.contains("a and Deployment b and Deployment c, which"),
        "{note}"
    );
}

#[tokio::test]
async fn a_new_value_does_not_restart_a_reader_that_is_being_deleted() {
    let env = Environment::new("runner_config_set_deleted").await;
    let (mut map, mut leaving) = (settings(json!({"LOG_LEVEL": "info"})), reader("a", "shop/app:1"));
    map["metadata"]["namespace"] = NAMESPACE.into();
    leaving["metadata"]["finalizers"] = json!(["example.org/slow"]);
    for object in [map, leaving, reader("b", "shop/app:1")] {
        env.practice.apply(object);
    }
    env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "a");
    let plan = env.view(env.ask("config-set cm/settings LOG_LEVEL=debug").await).await.request.plan;
    assert!(plan.summary.ends_with("and restart Deployment b"), "{}", plan.summary);
    assert!(
        plan.blast.note_lines().join("; ").contains("Deployment a is being deleted"),
        "{:?}",
        plan.blast.note_lines()
    );
}

#[tokio::test]
async fn a_new_value_neither_succeeds_nor_is_undone_if_somebody_pauses_a_reader_before_its_turn() {
    let env = Environment::new("runner_config_set_paused").await;
    let mut map = settings(json!({"LOG_LEVEL": "info"}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    for object in [map, reader("a", "shop/app:1"), reader("b", "shop/app:1")] {
        env.practice.apply(object);
    }
    env.practice.settled().await;
    cordon_all(&env, true).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("config-set configmap/settings LOG_LEVEL=debug").await;
    eventually("the restart of the first reader", || async {
        env.get("Deployment", "a").expect("it")["metadata"]["annotations"][STEP].is_string()
    })
    .await;
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let pause = Patch::Merge(json!({"spec": {"paused": true}}));
    deployments.patch("b", &PatchParams::default(), &pause).await.expect("paused");
    cordon_all(&env, false).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(["Deployment b", "spec.paused", "type `undo "].iter().all(|part| note.contains(part)), "{note}");
    let map = env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "settings").expect("it");
    assert_eq!(map["data"]["LOG_LEVEL"], "debug");
    assert!(env.view(id).await.steps.iter().all(|step| step.phase != model::Phase::Undo), "{note}");
}

#[tokio::test]
async fn a_new_reader_of_a_config_map_changes_the_plan() {
    let env = Environment::new("runner_config_set_reader").await;
    let mut map = settings(json!({"LOG_LEVEL": "info"}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    env.practice.apply(map);
    let id = env.ask("config-set configmap/settings LOG_LEVEL=debug").await;
    env.practice.apply(reader("a", "shop/app:1"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    eventually("a new plan", || async { env.view(id).await.request.revision == 2 }).await;
}

#[tokio::test]
async fn no_further_reader_restarts_after_somebody_has_changed_the_value() {
    for (level, end) in [("info", RequestState::RolledBack), ("trace", RequestState::Failed)] {
        let env = Environment::new(&format!("runner_config_set_{level}")).await;
        set_log_level(&env, "info");
        for name in ["a", "b"] {
            env.practice.apply(reader(name, "shop/app:1"));
        }
        env.practice.settled().await;
        cordon_all(&env, true).await;
        let (id, _runner) = (env.ask("config-set cm/settings LOG_LEVEL=debug").await, env.runner("w1").await);
        let is_restarted = |name: &str| {
            env.get("Deployment", name).expect("it")["metadata"]["annotations"][STEP].is_string()
        };
        eventually("the first restart", async || is_restarted("a")).await;
        set_log_level(&env, level);
        cordon_all(&env, false).await;
        let note = env.ends(id, end).await;
        let alerts = env.ledger.gauges().await.unwrap().unverified_changes;
        assert!(!alerts.contains(&id), "nothing of the request is left: {note}");
        assert!(note.contains("ConfigMap settings") && !is_restarted("b"), "{note}");
    }
}
