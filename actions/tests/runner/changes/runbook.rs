//! Tests runbooks, from the command to the end of the run.

use crate::environment::load_runbooks;
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use crate::runner::plans;
use crate::{environment::with_rights, runbook::write::*};
use actions::runbook::{Runbook, Statement};
use model::FormulaOperation::*;
use model::{RequestState, Step};
use serde_json::{Value, json};
use std::time::Duration;

/// Creates an environment with exactly the permissions that the runbook declares.
async fn environment(name: &str, runbook: Runbook) -> (Environment, tempfile::NamedTempFile) {
    let action = runbook.load(capacity::BUILT_IN);
    load_runbooks(vec![action]);
    let env = Environment::new(name).await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), with_rights(&env.practice, &action.rights())).expect("a kubeconfig");
    let path = file.path().to_path_buf();
    (env.configured(|config| config.kubeconfig = Some(path)), file)
}

async fn cpu_limits(env: &Environment) -> Vec<Value> {
    let pods = env.cluster().list("v1", "Pod", Some(NAMESPACE), None, None, 10).await.expect("pods");
    pods.iter().map(|pod| pod["spec"]["containers"][0]["resources"]["limits"]["cpu"].clone()).collect()
}

#[tokio::test]
async fn a_temporary_runbook_does_not_build_on_another_temporary_change() {
    let steps = vec![set("it.spec.replicas", value(6))];
    let runbook = Runbook { lasts: Some(value(3600)), ..runbook("boost", "Deployment", steps) };
    load_runbooks(vec![runbook.load(capacity::BUILT_IN)]);
    let env = Environment::new("runbook_overlap").await;
    env.deployment("checkout", 2).await;
    env.deployment("cart", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    crate::runner::plans::paused(&env, id).await;
    let why = env.refused("boost deploy/checkout").await;
    assert!(why.contains(&format!("request {}", id.short())), "{why}");
    env.planned("boost deploy/cart", |_| {}).await;
}

#[tokio::test]
async fn pods_get_more_cpu_for_a_while_without_a_restart() {
    let more = set("pod.spec.containers.app.resources.limits.cpu", value("2"));
    let steps = vec![each("pod", call("pods", [at("it")]), 2, vec![more])];
    let runbook = Runbook { lasts: Some(value(1)), ..runbook("cpu-burst", "Deployment", steps) };
    let (env, _file) = environment("runbook_burst", runbook).await;
    let mut workload = deployment("checkout", 2, "shop/app:1");
    workload["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "100m"}, "limits": {"cpu": "1"}});
    env.practice.apply(workload);
    env.practice.settled().await;

    let id = env.ask("cpu-burst deploy/checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let resized = env.effects().into_iter().filter(|call| call.subresource == "resize");
    let resized: Vec<String> = resized.map(|call| call.name).collect();
    assert_eq!((resized.len(), &resized[0], &resized[1]), (4, &resized[3], &resized[2]), "{resized:?}");
    assert_eq!(cpu_limits(&env).await, ["1", "1"]);
}

#[tokio::test]
async fn a_runbook_that_reads_the_live_state_is_planned_only_once() {
    let steps = vec![
        set("it.spec.replicas", value(3)),
        wait(60, op(now("it.status.readyReplicas"), Equal, value(3))),
        set("it.metadata.annotations>example.org/ready", call("text", [now("it.status.readyReplicas")])),
    ];
    let (env, _file) = environment("runbook_live", runbook("grow-it", "Deployment", steps)).await;
    env.deployment("checkout", 2).await;
    let id = env.ask("grow-it deploy/checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.view(id).await.request.revision, 1);
    let annotations = &env.get("Deployment", "checkout").expect("it")["metadata"]["annotations"];
    assert_eq!(annotations["example.org/ready"], "3");
}

#[tokio::test]
async fn defaults_of_the_api_server_and_earlier_actions_are_no_changes_by_others() {
    let container = "it.spec.template.spec.containers.app";
    let steps = vec![
        set(&format!("{container}.ports"), value(json!([{"containerPort": 80}]))),
        set(&format!("{container}.workingDir"), value("/one")),
        step("restart", [at("it")]),
        set(&format!("{container}.workingDir"), value("/two")),
    ];
    let (env, _file) = environment("runbook_defaults", runbook("edit-it", "Deployment", steps)).await;
    env.deployment("checkout", 1).await;
    env.practice.mutate_writes(|object| {
        if let Some(port) = object.pointer_mut("/spec/template/spec/containers/0/ports/0") {
            port["protocol"] = "TCP".into();
        }
    });
    let id = env.ask("edit-it deploy/checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_set_whose_new_pods_crash_fails_before_the_next_item() {
    let crash = set("web.spec.template.spec.containers.app.image", value("crash"));
    let steps = vec![Statement::Each {
        name: "web".into(),
        items: at("it"),
        at_once: 1,
        may_fail: 0,
        steps: vec![crash],
    }];
    let runbook = Runbook { many: true, undo_on_failure: true, ..runbook("break-it", "Deployment", steps) };
    let (env, _file) = environment("runbook_crash", runbook).await;
    env.deployment("cart", 1).await;
    env.deployment("checkout", 1).await;
    let id = env.ask("break-it deploy/cart,checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.image("cart"), "shop/app:1");
    assert!(env.effects().iter().all(|call| call.name != "checkout"));
}

#[tokio::test]
async fn an_undo_keeps_a_new_namespace_and_deletes_a_new_workload() {
    let namespace = json!({"metadata": {"name": "new"}});
    let steps = vec![
        step("create", [value("Namespace"), value(namespace)]),
        step("create", [value("Deployment"), value(deployment("web", 1, "shop/app:1"))]),
        wait(1, op(now("it.status.readyReplicas"), Equal, value(5))),
    ];
    let runbook = Runbook { undo_on_failure: true, ..runbook("set-up", "Deployment", steps) };
    let (env, _file) = environment("runbook_namespace", runbook).await;
    env.deployment("checkout", 1).await;
    let id = env.ask("set-up deploy/checkout").await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("Petrel kept Namespace new"), "{note}");
    let kept = env.practice.get("v1", "Namespace", None, "new").expect("the namespace");
    assert!(kept["metadata"]["deletionTimestamp"].is_null());
    assert_eq!(env.get("Deployment", "web"), None);
}

#[tokio::test]
async fn a_runbook_cannot_create_a_workload_that_takes_over_existing_pods() {
    let steps = vec![step("create", [value("Deployment"), value(deployment("web", 1, "shop/app:2"))])];
    let (env, _file) = environment("runbook_adoption", runbook("adopt", "Deployment", steps)).await;
    let mut orphan = deployment("web", 1, "shop/app:1");
    (orphan["kind"], orphan["metadata"]["name"]) = (json!("ReplicaSet"), json!("web-old"));
    env.practice.apply(orphan);
    env.deployment("checkout", 1).await;
    let refusal = env.refused("adopt deploy/checkout").await;
    assert!(refusal.contains("the new Deployment web would take over existing pods"), "{refusal}");
}

#[tokio::test]
async fn a_cleanup_never_makes_the_first_change() {
    let steps = vec![
        Statement::OnStop(None, vec![set("it.spec.replicas", value(0))]),
        wait(3600, op(now("it.status.readyReplicas"), Equal, value(5))),
        set("it.spec.replicas", value(3)),
    ];
    let (env, _file) = environment("runbook_stop", runbook("grow-later", "Deployment", steps)).await;
    env.deployment("checkout", 2).await;
    let id = env.ask("grow-later deploy/checkout").await;
    let _runner = env.runner("w1").await;
    crate::runner::plans::paused(&env, id).await;
    env.cancel(id).await;
    env.ends(id, RequestState::Cancelled).await;
    assert_eq!(env.replicas("checkout"), 2);
}

/// Returns the body of a StatefulSet with volume claims.
fn with_claims() -> Value {
    let mut set = deployment("db", 1, "shop/app:1");
    let storage = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": storage}]);
    set
}

#[tokio::test]
async fn a_temporary_change_cannot_create_a_stateful_set_that_deletes_its_claims() {
    let mut set = with_claims();
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
    let steps = vec![step("create", [value("StatefulSet"), value(set)])];
    let runbook = Runbook { lasts: Some(value(60)), ..runbook("add-db", "Deployment", steps) };
    let (env, _file) = environment("runbook_claims", runbook).await;
    env.deployment("checkout", 1).await;
    let refusal = env.refused("add-db deploy/checkout").await;
    assert!(refusal.contains("this change cannot be temporary"), "{refusal}");
}

#[tokio::test]
async fn a_temporary_change_cannot_change_when_a_stateful_set_deletes_its_claims() {
    let steps = vec![
        bound("db", step("create", [value("StatefulSet"), value(with_claims())])),
        set("db.spec.persistentVolumeClaimRetentionPolicy", value(json!({"whenDeleted": "Delete"}))),
    ];
    let runbook = Runbook { lasts: Some(value(60)), ..runbook("retain-db", "Deployment", steps) };
    let (env, _file) = environment("runbook_retention", runbook).await;
    env.deployment("checkout", 1).await;
    let refusal = env.refused("retain-db deploy/checkout").await;
    assert!(refusal.contains("StatefulSet db gets another retention policy"), "{refusal}");
}

#[tokio::test]
async fn a_temporary_change_cannot_make_a_config_map_immutable() {
    let steps = vec![set("it.immutable", value(true))];
    let runbook = Runbook { lasts: Some(value(60)), ..runbook("seal", "ConfigMap", steps) };
    let (env, _file) = environment("runbook_immutable", runbook).await;
    let metadata = json!({"name": "settings", "namespace": "shop"});
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));
    let refusal = env.refused("seal configmap/settings").await;
    assert!(refusal.contains("cannot be temporary: Kubernetes cannot undo it"), "{refusal}");
}

#[tokio::test]
async fn an_undo_keeps_the_settings_of_a_workload_that_it_keeps() {
    let mut set = deployment("db", 1, "shop/app:1");
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
    let steps = vec![
        step("create", [value("StatefulSet"), value(set)]),
        step("create", [value("ConfigMap"), value(json!({"metadata": {"name": "settings"}}))]),
        wait(1, op(now("it.status.readyReplicas"), Equal, value(5))),
    ];
    let runbook = Runbook { undo_on_failure: true, ..runbook("set-up-db", "Deployment", steps) };
    let (env, _file) = environment("runbook_needed", runbook).await;
    env.deployment("checkout", 1).await;
    let id = env.ask("set-up-db deploy/checkout").await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("Petrel kept ConfigMap settings") && !note.contains("kubectl"), "{note}");
    assert!(env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "settings").is_some());
}

#[tokio::test]
async fn a_run_creates_no_workload_if_pods_for_it_have_appeared_meanwhile() {
    let steps = vec![
        set("it.spec.replicas", value(2)),
        wait(60, op(now("it.spec.replicas"), Equal, value(3))),
        step("create", [value("Deployment"), value(deployment("web", 1, "shop/app:2"))]),
    ];
    let (env, _file) = environment("runbook_late_pods", runbook("add-web", "Deployment", steps)).await;
    env.deployment("checkout", 1).await;
    let id = env.ask("add-web deploy/checkout").await;
    let _runner = env.runner("w1").await;
    eventually("the first step", || async { env.replicas("checkout") == 2 }).await;
    let mut orphan = deployment("web", 1, "shop/app:1");
    (orphan["kind"], orphan["metadata"]["name"]) = (json!("ReplicaSet"), json!("web-old"));
    env.practice.apply(orphan);
    env.deployment("checkout", 3).await;

    let question = format!("{:?}", crate::runner::plans::asked(&env, id).await);
    assert!(question.contains("would take over pods that appeared during the run"), "{question}");
    assert_eq!(env.get("Deployment", "web"), None);
}

#[tokio::test]
async fn the_end_of_a_temporary_change_keeps_a_workload_that_has_adopted_older_pods() {
    let set = deployment("web", 1, "shop/app:1");
    let spec = set["spec"]["template"]["spec"].clone();
    let steps = vec![step("create", [value("ReplicaSet"), value(set)])];
    let runbook = Runbook { lasts: Some(value(3600)), ..runbook("add-for-now", "Deployment", steps) };
    let (env, _file) = environment("runbook_temporary_adoption", runbook).await;
    let metadata = json!({"name": "old", "namespace": NAMESPACE});
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}));
    env.deployment("checkout", 1).await;
    // Creation times have whole seconds, and Petrel ignores a difference of one.
    env.advance(std::time::Duration::from_secs(2));
    let id = env.ask("add-for-now deploy/checkout").await;
    let _runner = env.runner("w1").await;
    crate::runner::plans::paused(&env, id).await;
    let uid = env.get("ReplicaSet", "web").expect("it")["metadata"]["uid"].take();
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": uid, "controller": true});
    let mut old = env.practice.get("v1", "Pod", Some(NAMESPACE), "old").expect("the pod");
    (old["metadata"]["labels"], old["metadata"]["ownerReferences"]) = (json!({"app": "web"}), json!([owner]));
    env.practice.apply(old);
    // The ReplicaSet now has too many pods, and removes its newest one.
    env.practice.settled().await;
    env.cancel(id).await;

    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("could stop pods that existed before"), "{note}");
}

#[tokio::test]
async fn null_removes_a_label_also_together_with_a_change_in_a_list() {
    let fields = vec![
        (at("it.spec.template.spec.containers.app.image"), value("shop/app:2")),
        (at("it.metadata.labels>track"), value(Value::Null)),
    ];
    let steps = vec![Statement::Set(fields), wait(600, value(false))];
    let runbook = Runbook { undo_on_failure: true, ..runbook("untrack", "Deployment", steps) };
    let (env, _file) = environment("runbook_null", runbook).await;
    let mut workload = deployment("checkout", 1, "shop/app:1");
    workload["metadata"]["labels"] = json!({"track": "canary"});
    env.practice.apply(workload);
    env.practice.settled().await;
    let track = || env.get("Deployment", "checkout").unwrap()["metadata"]["labels"].get("track").cloned();

    let id = env.ask("untrack deploy/checkout").await;
    let _runner = env.runner("w1").await;
    crate::runner::plans::paused(&env, id).await;
    assert_eq!(track(), None);
    env.cancel(id).await;
    let (_, note) = env.end(id).await;
    assert_eq!(track(), Some("canary".into()), "{note}");
}

#[tokio::test]
async fn a_json_patch_creates_a_missing_map_and_keeps_an_existing_one() {
    let with_image = |image: &str, key: &str, new: Value| {
        Statement::Set(vec![
            (at("it.spec.template.spec.containers.app.image"), value(image)),
            (at(&format!("it.spec.template.metadata.annotations>{key}")), value(new)),
        ])
    };
    let (remove, add) =
        (with_image("shop/app:2", "a", Value::Null), with_image("shop/app:3", "b", "2".into()));
    let restarts = vec![remove.clone(), step("restart", [at("it")]), add.clone()];
    let runbooks =
        [runbook("plain", "Deployment", vec![remove, add]), runbook("restarts", "Deployment", restarts)];
    load_runbooks(runbooks.map(|runbook| runbook.load(capacity::BUILT_IN)).into());
    let env = Environment::new("runbook_maps").await;
    let _runner = env.runner("w1").await;
    for (name, keys) in [("plain", 1), ("restarts", 2)] {
        let mut workload = deployment(name, 1, "shop/app:1");
        workload["spec"]["template"]["metadata"]["annotations"] = json!({"a": "1"});
        env.practice.apply(workload);
        env.practice.settled().await;
        env.ends(env.ask(&format!("{name} deploy/{name}")).await, RequestState::Succeeded).await;
        let found =
            env.get("Deployment", name).unwrap()["spec"]["template"]["metadata"]["annotations"].take();
        assert!(found["b"] == "2" && found.as_object().unwrap().len() == keys, "{found}");
    }
}

#[tokio::test]
async fn a_set_keeps_what_an_earlier_command_has_put_into_a_new_map() {
    let annotation = |key: &str| at(&format!("it.spec.template.metadata.annotations>{key}"));
    let fields = vec![
        (annotation("a"), value(Value::Null)),
        (annotation("b"), value("2")),
        (at("it.spec.template.spec.containers.app.resources.limits.memory"), value("1Gi")),
    ];
    let (first, later) =
        (vec![Statement::Set(fields.clone())], vec![step("restart", [at("it")]), Statement::Set(fields)]);
    load_runbooks(vec![
        runbook("first", "Deployment", first).load(capacity::BUILT_IN),
        runbook("later", "Deployment", later).load(capacity::BUILT_IN),
    ]);
    let env = Environment::new("runbook_new_maps").await;
    let _runner = env.runner("w1").await;
    for (name, keys) in [("first", 1), ("later", 2)] {
        env.deployment(name, 1).await;
        env.ends(env.ask(&format!("{name} deploy/{name}")).await, RequestState::Succeeded).await;
        let template = env.get("Deployment", name).unwrap()["spec"]["template"].take();
        assert_eq!(template["metadata"]["annotations"].as_object().unwrap().len(), keys, "{template}");
        assert_eq!(template["spec"]["containers"][0]["resources"]["limits"]["memory"], "1Gi");
    }
}

#[tokio::test]
async fn a_set_cannot_remove_a_field_that_only_an_earlier_command_creates() {
    let arguments = vec![(None, at("it")), (Some("limits".into()), value("cpu=2"))];
    let steps = vec![
        Statement::Call { name: "set_resources".into(), arguments, binds: None },
        set("it.spec.template.spec.containers.app.resources.limits.cpu", value(Value::Null)),
    ];
    let (env, _file) = environment("runbook_late_null", runbook("limit-it", "Deployment", steps)).await;
    env.deployment("checkout", 1).await;
    let why = env.refused("limit-it deploy/checkout").await;
    assert!(why.contains("cannot see what an earlier step changes"), "{why}");
}

#[tokio::test]
async fn a_creation_that_arrives_after_its_retry_does_not_outlive_a_later_deletion() {
    let object = model::ObjectRef::new("v1", "ConfigMap", Some(NAMESPACE), "scratch");
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "scratch"}});
    let create = Step::Create { object: object.clone(), body };
    let delete = Step::Delete { object, grace_period_seconds: None };
    let cleanup = Step::OnStop { when: None, steps: vec![delete.clone()] };
    let wait = plans::wait(None, 3600);
    let check = async |name: &str, steps: Vec<Step>| {
        let mut env = plans::environment(name).await;
        env.can_arrive_for = Duration::from_secs(15);
        env.practice.faults().fail_only("/configmaps");
        env.practice.faults().deliver_late(Duration::from_secs(10));
        let _runner = env.runner("w1").await;
        let id = plans::ask(&env, steps, model::Flow::default()).await;
        plans::paused(&env, id).await;
        env.cancel(id).await;
        env.end(id).await;
        let creations = || env.effects().into_iter().filter(|effect| effect.verb == "create").count();
        assert_eq!(creations(), 1, "{name}");
        eventually("the late write", async || env.practice.faults().has_delivered_late()).await;
        assert_eq!(
            (creations(), env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "scratch")),
            (1, None),
            "{name}"
        );
    };
    tokio::join!(
        Box::pin(check("runner_late_copy_step", vec![create.clone(), delete, wait.clone()])),
        Box::pin(check("runner_late_copy_cleanup", vec![cleanup, create, wait])),
    );
}
