//! Tests the undo of `apply`.

use crate::runner::changes::apply::{applied, apply, data, planned, settings, verifying};
use crate::runner::environment::{Environment, NAMESPACE, broken_webhook, deployment, eventually};
use engine::gate::SubmitOutcome;
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Pod};
use kube::api::{Api, Patch, PatchParams};
use model::{Phase, RequestState, Risk, Step};
use serde_json::json;
use std::time::Duration;

/// Makes Petrel an administrator, because the generated roles can create only common kinds.
async fn with_all_rights(name: &str) -> Environment {
    let env = Environment::new(name).await;
    env.admin();
    env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"))
}

#[tokio::test]
async fn if_a_rollout_fails_new_objects_are_deleted_and_others_are_restored() {
    let env = Environment::new("runner_apply_undo").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let objects = [settings(json!({"LOG_LEVEL": "info"})), deployment("checkout", 1, "crash")];
    let (_, state, note) = applied(&env, &objects).await;
    assert_eq!(state, RequestState::RolledBack, "{note}");
    assert_eq!((data(&env), env.image("checkout").as_str()), (None, "shop/app:1"));
}

#[tokio::test]
async fn a_file_fails_if_somebody_repairs_its_workload_and_its_new_objects_stay() {
    let env = Environment::new("runner_apply_repaired").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    // The first file changes a Deployment, and the second one creates one.
    for name in ["checkout", "web"] {
        let objects = [settings(json!({"LOG_LEVEL": "info"})), deployment(name, 1, "crash")];
        let id = verifying(&env, &objects).await;
        let mut repaired = env.get("Deployment", name).expect("it");
        repaired["spec"]["template"]["spec"]["containers"][0]["image"] = json!("shop/app:3");
        env.practice.apply(repaired);
        let note = env.ends(id, RequestState::Failed).await;
        assert!(note.contains("containers.app.image") && note.contains("type `undo "), "{note}");
        assert_eq!(env.image(name), "shop/app:3");
        assert!(env.practice.delete("v1", "ConfigMap", Some(NAMESPACE), "settings"));
    }
}

#[tokio::test]
async fn an_incomplete_undo_still_replaces_the_pod_that_blocks_a_stateful_set() {
    let env = Environment::new("runner_apply_incomplete_unblock").await;
    let _runner = env.runner("w1").await;
    let file = |image: &str| {
        let mut set = deployment("db", 1, image);
        set["kind"] = "StatefulSet".into();
        [settings(json!({"IMAGE": image})), set]
    };
    applied(&env, &file("shop/app:1")).await;
    let id = verifying(&env, &file("crash")).await;
    let mut edited = env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "settings").expect("it");
    edited["data"]["IMAGE"] = "of somebody else".into();
    env.practice.apply(edited);
    let note = env.ends(id, RequestState::Failed).await;
    let pod = env.get("Pod", "db-0").expect("the pod");
    assert_eq!(pod["spec"]["containers"][0]["image"], "shop/app:1", "{note}");
}

#[tokio::test]
async fn an_undo_that_restores_on_delete_updates_reports_the_crashing_pod_at_once() {
    let env = Environment::new("runner_apply_undo_on_delete").await;
    let _runner = env.runner("w1").await;
    let file = |image: &str, strategy: &str| {
        let mut set = deployment("agent", 1, image);
        set["kind"] = "DaemonSet".into();
        set["spec"].as_object_mut().expect("a spec").remove("replicas");
        set["spec"]["updateStrategy"] = json!({ "type": strategy });
        [set]
    };
    applied(&env, &file("shop/app:1", "OnDelete")).await;
    env.practice.settled().await;
    let (_, state, note) = applied(&env, &file("crash", "RollingUpdate")).await;
    assert_eq!(state, RequestState::Unknown, "{note}");
    assert!(note.contains("keep the change until somebody deletes them"), "{note}");
}

#[tokio::test]
async fn an_undo_that_restores_a_partition_reports_the_crashing_pod_at_once() {
    let env = Environment::new("runner_apply_undo_partition").await;
    let _runner = env.runner("w1").await;
    let file = |image: &str, partition: u32| {
        let mut set = deployment("db", 2, image);
        set["kind"] = "StatefulSet".into();
        set["spec"]["updateStrategy"] = json!({"rollingUpdate": {"partition": partition}});
        [set]
    };
    applied(&env, &file("shop/app:1", 2)).await;
    let (_, state, note) = applied(&env, &file("crash", 0)).await;
    assert_eq!(state, RequestState::Unknown, "{note}");
    assert!(note.contains("has a rolling update partition"), "{note}");
}

#[tokio::test]
async fn a_workload_that_still_crashes_does_not_stop_the_undo_of_a_stateful_set() {
    let env = Environment::new("runner_apply_unblock_each").await;
    let set = |image: &str| {
        let mut set = deployment("db", 1, image);
        set["kind"] = "StatefulSet".into();
        set["spec"]["template"]["metadata"]["annotations"] =
            json!({"practice.petrel.dev/behaviour": "unready with shop/app:2"});
        set
    };
    env.practice.apply(deployment("web", 1, "crash:1"));
    env.practice.apply(set("shop/app:1"));
    let image = || Some(env.get("Pod", "db-0")?["spec"]["containers"][0]["image"].clone());
    eventually("the first pod", async || image()).await;
    let _runner = env.runner("w1").await;
    let id = verifying(&env, &[set("shop/app:2"), deployment("web", 1, "crash:2")]).await;
    eventually("the unready pod", async || image() == Some(json!("shop/app:2"))).await;
    let template = || env.get("StatefulSet", "db").expect("the set")["spec"]["template"].clone();
    eventually("the undo", async || template()["spec"]["containers"][0]["image"] == "shop/app:1").await;
    // Petrel gives an unready pod a minute to start.
    env.advance(std::time::Duration::from_mins(1));
    eventually("the restored pod", async || image() == Some(json!("shop/app:1"))).await;
    env.end(id).await;
}

#[tokio::test]
async fn an_undo_names_each_restored_stateful_set_that_still_fails() {
    let env = Environment::new("runner_apply_each_problem").await;
    let sets = |image: &str| {
        ["db", "queue"].map(|name| {
            let mut set = deployment(name, 1, image);
            set["kind"] = "StatefulSet".into();
            set
        })
    };
    for set in sets("crash:1") {
        env.practice.apply(set);
    }
    let _runner = env.runner("w1").await;
    let (_, _, note) = applied(&env, &sets("crash:2")).await;
    let (_, problems) = note.split_once("there is a problem").expect(&note);
    assert!(problems.contains("db-0") && problems.contains("queue-0"), "{note}");
}

#[tokio::test]
async fn an_undo_deletes_a_new_workload_that_was_autoscaled_and_keeps_a_bound_claim() {
    let env = Environment::new("runner_apply_controllers").await;
    let _runner = env.runner("w1").await;
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let kind = "PersistentVolumeClaim";
    let claim = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "data"}, "spec": spec});
    let id = verifying(&env, &[claim, deployment("web", 1, "crash")]).await;
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let scale = Patch::Merge(json!({"spec": {"replicas": 2}}));
    let autoscaler =
        PatchParams { field_manager: Some("kube-controller-manager".into()), ..PatchParams::default() };
    deployments.patch_scale("web", &autoscaler, &scale).await.expect("scaled");
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("Undone. Petrel kept PersistentVolumeClaim data, because"), "{note}");
    assert_eq!(env.get("Deployment", "web"), None);
    assert!(env.practice.get("v1", kind, Some(NAMESPACE), "data").is_some());
}

#[tokio::test]
async fn an_undo_keeps_a_new_object_that_somebody_edits_after_a_crash() {
    let env = Environment::new("runner_apply_crashed_undo").await;
    env.deployment("checkout", 1).await;
    // The webhook delays the deletion until the worker is dead.
    env.practice.apply(broken_webhook("DELETE", "configmaps"));
    let first = env.runner("w1").await;
    let id = verifying(&env, &[settings(json!({"A": "1"})), deployment("checkout", 1, "crash")]).await;
    eventually("the deletion to begin", || async {
        let view = env.view(id).await;
        let is_deletion =
            |index: u32| matches!(view.request.plan.undo[index as usize].as_ref(), Step::Delete { .. });
        view.steps.iter().any(|step| step.phase == Phase::Undo && is_deletion(step.index))
    })
    .await;
    drop(first);
    let mut edited = env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "settings").expect("it");
    edited["data"]["A"] = json!("2");
    env.practice.apply(edited);
    let _second = env.runner("w2").await;
    let (_, note) = env.end(id).await;
    assert!(note.contains("has changed ConfigMap settings in the meantime"), "{note}");
    assert_eq!(data(&env), Some(json!({"A": "2"})));
}

#[tokio::test]
async fn an_undo_restores_settings_before_the_workload_that_reads_them() {
    let env = with_all_rights("runner_apply_order").await;
    let _runner = env.runner("w1").await;
    applied(&env, &[settings(json!({"A": "1"})), deployment("web", 1, "shop/app:1")]).await;
    let limits = json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"},
        "spec": {"limits": [{"type": "Container", "default": {"memory": "8Mi"}}]},
    });
    let broken = [settings(json!({"A": "2"})), limits, deployment("web", 1, "shop/app:crash")];
    let plan = planned(&env, &broken).await;
    let kinds: Vec<&str> =
        plan.undo.iter().map(|step| step.for_display().object().unwrap().kind.as_str()).collect();
    assert_eq!(kinds, ["LimitRange", "ConfigMap", "Deployment"]);
}

#[tokio::test]
async fn an_undo_warns_if_a_workload_stays_and_its_settings_are_restored() {
    let env = Environment::new("runner_apply_stays").await;
    let _runner = env.runner("w1").await;
    applied(&env, &[settings(json!({"A": "1"})), deployment("web", 1, "shop/app:1")]).await;
    let mut broken = deployment("web", 1, "crash");
    broken["metadata"]["labels"]["release"] = json!("2");
    let id = verifying(&env, &[settings(json!({"A": "1", "B": "2"})), broken]).await;
    // A label does not stop the verification, but the undo would overwrite it.
    let mut repaired = env.get("Deployment", "web").expect("it");
    repaired["metadata"]["labels"]["release"] = json!("3");
    env.practice.apply(repaired);
    let note = env.ends(id, RequestState::Failed).await;
    assert!(
        note.contains("Petrel restored ConfigMap settings, so check that Deployment web can still run"),
        "{note}"
    );
    assert!(note.contains(r#"The previous state was: {"Deployment web":"#), "{note}");
}

#[tokio::test]
async fn an_undo_keeps_a_new_namespace() {
    let env = with_all_rights("runner_apply_namespace").await;
    let _runner = env.runner("w1").await;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "new"}});
    let (_, state, note) = applied(&env, &[namespace, deployment("web", 1, "crash")]).await;
    assert_eq!(state, RequestState::RolledBack, "{note}");
    assert!(note.contains("Petrel kept Namespace new, because a deletion could lose data"), "{note}");
    let kept = env.practice.get("v1", "Namespace", None, "new").expect("the namespace");
    assert!(kept["metadata"]["deletionTimestamp"].is_null());
}

#[tokio::test]
async fn an_undo_keeps_a_new_workload_that_has_adopted_older_pods() {
    let env = with_all_rights("runner_apply_adopted").await;
    let _runner = env.runner("w1").await;
    let mut orphan = deployment("web", 1, "shop/app:1");
    (orphan["kind"], orphan["metadata"]["name"]) = (json!("ReplicaSet"), json!("web-old"));
    env.practice.apply(orphan);
    let pods: Api<Pod> = Api::namespaced(env.client().await, NAMESPACE);
    let has_pod = async || !pods.list(&Default::default()).await.expect("pods").items.is_empty();
    eventually("the pod of the ReplicaSet", has_pod).await;

    let spec = json!({"hard": {"pods": "9"}});
    let quota =
        json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"}, "spec": spec});
    let (id, state, note) =
        applied(&env, &[settings(json!({"A": "1"})), quota, deployment("web", 1, "crash")]).await;
    assert_eq!(env.practice.get("v1", "ResourceQuota", Some(NAMESPACE), "few"), None, "{note}");
    assert_eq!(state, RequestState::Unknown, "{note}");
    assert!(note.contains("the deletion of Deployment web could stop pods that existed before"), "{note}");
    assert!(!note.contains("kubectl"), "{note}");
    assert!(env.get("Deployment", "web").is_some() && data(&env).is_some());
    let plan = env.view(id).await.request.plan;
    assert!(plan.blast.note_lines().iter().any(|note| note.contains("takes over existing pods")), "{plan:?}");
    assert_eq!(plan.risk, Risk::High);
}

#[tokio::test]
async fn an_undo_keeps_a_workload_that_has_adopted_pods_during_the_run() {
    let env = Environment::new("runner_apply_adopted_late").await;
    let _runner = env.runner("w1").await;
    // The plan ignores this pod, because no Deployment adopts a pod without a template hash.
    let template = deployment("web", 1, "shop/app:1")["spec"]["template"].take();
    let metadata = json!({"name": "debug", "namespace": NAMESPACE, "labels": {"app": "web"}});
    env.practice
        .apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]}));
    let mut old = deployment("old", 1, "shop/app:1");
    old["kind"] = json!("ReplicaSet");
    env.practice.apply(old);
    // Creation times have whole seconds, and Petrel ignores a difference of one.
    env.advance(std::time::Duration::from_secs(2));
    // Delay the run, so that the test can adopt the ReplicaSet before the undo.
    env.practice.faults().latency(Duration::from_millis(100));
    let id = verifying(&env, &[deployment("web", 1, "crash")]).await;
    let uid = env.get("Deployment", "web").expect("it")["metadata"]["uid"].take();
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": uid, "controller": true});
    let mut old = env.get("ReplicaSet", "old").expect("it");
    (old["metadata"]["labels"], old["metadata"]["ownerReferences"]) = (json!({"app": "web"}), json!([owner]));
    env.practice.apply(old);
    env.practice.faults().clear();

    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("could stop pods that existed before"), "{note}");
    assert_eq!(env.view(id).await.request.plan.undo.len(), 1, "the plan expected no adoption");
}

#[tokio::test]
async fn an_undo_keeps_a_new_stateful_set_that_would_delete_its_claims() {
    let env = Environment::new("runner_apply_claims").await;
    let _runner = env.runner("w1").await;
    let mut set = deployment("db", 1, "crash");
    set["kind"] = json!("StatefulSet");
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
    let storage = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": storage}]);
    let (id, _, note) = applied(&env, &[set]).await;
    let warnings = env.view(id).await.request.plan.blast.note_lines();
    assert!(!warnings.iter().any(|warning| warning.contains("after an undo")), "{warnings:?}");
    assert!(note.contains("Petrel kept StatefulSet db") && !note.contains("delete statefulset"), "{note}");
    assert!(env.get("StatefulSet", "db").is_some());
}

#[tokio::test]
async fn a_later_object_of_a_file_does_not_overwrite_a_newer_value() {
    let env = Environment::new("runner_apply_hotfix").await;
    env.deployment("web", 1).await;
    let objects = [settings(json!({"A": "1"})), deployment("web", 1, "shop/app:2")];
    let SubmitOutcome::Request { request, .. } = apply(&env, &objects).await else { panic!("no request") };
    // Delay the run, so that the test can change the Deployment between the two steps.
    env.practice.faults().latency(Duration::from_millis(500));
    let _runner = env.runner("w1").await;
    eventually("the first step", || async { data(&env).is_some() }).await;
    env.practice.apply(deployment("web", 1, "shop/app:9"));
    env.practice.faults().clear();

    let note = env.ends(request.id, RequestState::RolledBack).await;
    assert!(note.contains("somebody has changed Deployment web since the run began"), "{note}");
    assert_eq!((data(&env), env.image("web").as_str()), (None, "shop/app:9"));
}

#[tokio::test]
async fn an_incomplete_undo_after_a_failed_step_fires_an_alert() {
    let env = Environment::new("runner_apply_incomplete").await;
    env.deployment("web", 1).await;
    let objects = [settings(json!({"LOG_LEVEL": "info"})), deployment("web", 1, "shop/app:2")];
    let SubmitOutcome::Request { request, .. } = apply(&env, &objects).await else { panic!("no request") };
    env.practice.faults().latency(Duration::from_millis(500));
    let _runner = env.runner("w1").await;
    eventually("the first step", || async { data(&env).is_some() }).await;
    // The first change makes step 2 fail, and the second one prevents the undo of step 1.
    env.practice.apply(deployment("web", 1, "shop/app:9"));
    crate::runner::changes::apply::set_log_level(&env, "debug");
    env.practice.faults().clear();

    let note = env.ends(request.id, RequestState::Failed).await;
    assert_eq!(env.ledger.gauges().await.unwrap().unverified_changes, [request.id], "{note}");
}

#[tokio::test]
async fn the_next_file_removes_a_key_of_string_data() {
    let env = Environment::new("runner_apply_string_data").await;
    // Use an administrator, because the generated roles do not include Secrets.
    env.admin();
    let env = env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"));
    let _runner = env.runner("w1").await;
    for texts in [json!({"a": "1", "b": "2"}), json!({"a": "1"})] {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": texts});
        let (id, state, note) = crate::runner::changes::apply::applied(&env, &[secret]).await;
        // A real API server records the owner of `stringData`, and not of the keys that it stores.
        let steps = json!(env.view(id).await.request.plan.steps).to_string();
        assert!(!steps.contains("stringData"), "{steps}");
        assert_eq!(state, RequestState::Succeeded, "{note}");
    }
    let secret = env
        .practice
        .get("v1", "Secret", Some(crate::runner::environment::NAMESPACE), "db")
        .expect("a Secret");
    assert_eq!(secret["data"], json!({"a": "MQ=="}));
}
