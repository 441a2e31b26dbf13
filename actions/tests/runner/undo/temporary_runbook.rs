//! Tests the undo of runbooks whose objects others change meanwhile.

use crate::environment::load_runbooks;
use crate::runbook::write::{at, now, op, runbook, set, value, wait};
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use actions::runbook::{Runbook, Statement};
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Api, Patch, PatchParams};
use model::{FormulaOperation, ObjectRef, RequestId, RequestState};
use serde_json::{Value, json};
use std::time::Duration;

/// Runs a temporary runbook on `checkout`, and waits until its changes are in effect.
async fn in_effect(env: &Environment, steps: Vec<Statement>) -> RequestId {
    in_effect_on(env, "Deployment", steps).await
}

async fn in_effect_on(env: &Environment, kind: &str, steps: Vec<Statement>) -> RequestId {
    load_runbooks(vec![
        Runbook { lasts: Some(value(3600)), ..runbook("boost", kind, steps) }.load(capacity::BUILT_IN),
    ]);
    let id = env.ask(&format!("boost {kind}/checkout")).await;
    let is_in_effect = async || {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.request.plan.temporary_until(&view.steps)
    };
    eventually("the changes", is_in_effect).await;
    id
}

/// Changes the spec of `checkout` as somebody else.
async fn change(env: &Environment, spec: Value) {
    let deployments = Api::<Deployment>::namespaced(env.client().await, NAMESPACE);
    let patch = Patch::Merge(json!({ "spec": spec }));
    deployments.patch("checkout", &PatchParams::default(), &patch).await.expect("a change");
}

fn spec(env: &Environment) -> Value {
    env.get("Deployment", "checkout").expect("the Deployment")["spec"].take()
}

#[tokio::test]
async fn the_undo_follows_a_list_item_and_keeps_the_fields_of_others() {
    let env = Environment::new("temporary_runbook_list").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let limit = set("it.spec.template.spec.containers.app.resources.limits.memory", value("128Mi"));
    let id = in_effect(&env, vec![limit]).await;
    let mut app = spec(&env)["template"]["spec"]["containers"][0].take();
    app["resources"]["limits"]["cpu"] = "10m".into();
    let containers = json!([{"name": "proxy", "image": "shop/app:1"}, app]);
    change(&env, json!({"template": {"spec": {"containers": containers}}})).await;

    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(spec(&env)["template"]["spec"]["containers"][1]["resources"]["limits"], json!({"cpu": "10m"}));
}

#[tokio::test]
async fn the_undo_of_several_steps_overwrites_no_later_change() {
    let env = Environment::new("temporary_runbook_steps").await;
    let _runner = env.runner("w1").await;
    let (replicas, history) =
        (set("it.spec.replicas", value(4)), set("it.spec.revisionHistoryLimit", value(3)));
    let arguments = vec![(None, at("it")), (Some("replicas".into()), value(4))];
    let scale = Statement::Call { name: "scale".into(), arguments, binds: None };
    // Two `set` steps share one undo step. An action has its own.
    for (first, others_set, end, left) in [
        (&replicas, 4, RequestState::Succeeded, (2, 10)),
        (&scale, 4, RequestState::Succeeded, (2, 10)),
        (&replicas, 2, RequestState::Succeeded, (2, 10)),
        (&scale, 7, RequestState::Unknown, (7, 3)),
        (&replicas, 7, RequestState::Unknown, (7, 3)),
    ] {
        env.deployment("checkout", 2).await;
        change(&env, json!({"revisionHistoryLimit": 10})).await;
        let id = in_effect(&env, vec![first.clone(), history.clone()]).await;
        change(&env, json!({"replicas": others_set, "progressDeadlineSeconds": 900})).await;
        env.cancel(id).await;
        let note = env.ends(id, end).await;
        let spec = spec(&env);
        assert_eq!(json!([spec["replicas"], spec["revisionHistoryLimit"]]), json!(left), "{note}");
    }
}

#[tokio::test]
async fn a_warning_does_not_name_a_request_that_concerns_other_namespaces() {
    let env = Environment::new("temporary_runbook_hidden").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let elsewhere = ObjectRef::new("v1", "ConfigMap", Some("vault"), "keys");
    let id =
        env.ask_as_bob("scale deploy/checkout 4 --for 1h", |plan| plan.flow.reads.extend([elsewhere])).await;
    crate::runner::plans::paused(&env, id).await;
    for line in ["scale deploy/checkout 4", "scale deploy/checkout 5 --for 1h"] {
        let why = env.planned(line, |_| {}).await.plan.blast.note_lines().join("; ");
        assert!(why.contains("of another request") && !why.contains(&id.short()), "{line}: {why}");
    }
}

#[tokio::test]
async fn the_undo_restores_the_exact_spec_after_steps_that_build_on_each_other() {
    let env = Environment::new("temporary_runbook_exact").await;
    let _runner = env.runner("w1").await;
    let app =
        |field: &str, to: Value| set(&format!("it.spec.template.spec.containers.app.{field}"), value(to));
    let secrets =
        |name: &str| set("it.spec.template.spec.imagePullSecrets", value(json!([{ "name": name }])));
    let profile = set("it.spec.template.spec.securityContext.seccompProfile.type", value("Unconfined"));
    let cases = [
        vec![secrets("a"), secrets("b")],
        vec![app("resources.requests.memory", "1Gi".into()), app("resources.requests", json!({"cpu": "1"}))],
        vec![app("lifecycle.preStop.httpGet.port", 80.into())],
        vec![profile.clone()],
        vec![set("it.metadata.annotations.incident", value("1")), profile],
    ];
    env.deployment("checkout", 2).await;
    for (number, steps) in cases.into_iter().enumerate() {
        for is_touched in [false, true] {
            let before = spec(&env)["template"].take();
            let id = in_effect(&env, steps.clone()).await;
            if is_touched {
                change(&env, json!({"progressDeadlineSeconds": 900 + number})).await;
            }
            env.cancel(id).await;
            env.ends(id, RequestState::Succeeded).await;
            assert_eq!(spec(&env)["template"], before, "case {number}, touched: {is_touched}");
        }
    }
}

#[tokio::test]
async fn the_undo_after_a_failure_keeps_what_others_have_changed_between_two_steps() {
    let steps = vec![
        set("it.spec.revisionHistoryLimit", value(3)),
        wait(3600, op(now("it.spec.replicas"), FormulaOperation::Equal, value(3))),
        set("it.spec.progressDeadlineSeconds", value(900)),
        wait(1, op(now("it.spec.replicas"), FormulaOperation::Equal, value(9))),
    ];
    load_runbooks(vec![
        Runbook { undo_on_failure: true, ..runbook("tune", "Deployment", steps) }.load(capacity::BUILT_IN),
    ]);
    let env = Environment::new("runbook_between_steps").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("tune deploy/checkout").await;
    eventually("the first change", async || spec(&env)["revisionHistoryLimit"] == 3).await;
    change(&env, json!({"revisionHistoryLimit": 5, "replicas": 3})).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert_eq!(spec(&env)["revisionHistoryLimit"], 5, "{note}");
}

#[tokio::test]
async fn the_undo_of_a_whole_object_keeps_a_value_that_others_have_changed_in_it() {
    let env = Environment::new("temporary_runbook_whole").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let requests = |memory: &str| json!({"requests": {"memory": memory}});
    let whole = set("it.spec.template.spec.containers.app.resources", value(requests("1Gi")));
    let id =
        in_effect(&env, vec![whole, set("it.spec.template.spec.containers.app.image", value("shop/app:2"))])
            .await;
    let app = json!({"name": "app", "image": "shop/app:2", "resources": requests("2Gi")});
    change(&env, json!({"template": {"spec": {"containers": [app]}}})).await;
    env.cancel(id).await;
    env.ends(id, RequestState::Unknown).await;
    assert_eq!(spec(&env)["template"]["spec"]["containers"][0]["resources"], requests("2Gi"));
}

#[tokio::test]
async fn a_temporary_change_that_somebody_reverts_or_halts_early_is_not_reported_as_in_effect() {
    let env = Environment::new("temporary_reverted_early").await;
    // The verification lasts until the test has interfered.
    let mut parts = env.parts();
    parts.stable_for = Duration::from_secs(600);
    let _runner = parts.runner("w1", Duration::from_secs(1)).await;
    let image = "set-image deploy/checkout app=shop/app:2 --for 1h";
    let old_image = json!({"template": {"spec": {"containers": [{"name": "app", "image": "shop/app:1"}]}}});
    let restored = (RequestState::Failed, "Deployment checkout already has its previous values");
    for (line, interference, (end, reason)) in [
        ("scale deploy/checkout 4 --for 1h", json!({"replicas": 2}), restored),
        (image, old_image, restored),
        (image, json!({"replicas": 0}), (RequestState::RolledBack, "Deployment checkout: spec.replicas")),
    ] {
        env.deployment("checkout", 2).await;
        let id = env.ask(line).await;
        eventually("the verification", async || env.view(id).await.steps.len() == 2).await;
        change(&env, interference).await;
        let note = env.ends(id, end).await;
        assert!(note.contains(reason), "{line}: {note}");
        assert_eq!(env.image("checkout"), "shop/app:1");
    }
}

#[tokio::test]
async fn the_undo_removes_a_new_parent_that_is_invalid_without_the_runbooks_values() {
    let env = Environment::new("temporary_runbook_invalid").await;
    env.deployment("checkout", 2).await;
    change(&env, json!({"strategy": {"type": "Recreate", "rollingUpdate": null}})).await;
    let _runner = env.runner("w1").await;
    // The API server adds `maxUnavailable`, which `Recreate` forbids.
    let rolling = Statement::Set(vec![
        (at("it.spec.strategy.type"), value("RollingUpdate")),
        (at("it.spec.strategy.rollingUpdate.maxSurge"), value(1)),
    ]);
    let id = in_effect(&env, vec![rolling]).await;
    change(&env, json!({"progressDeadlineSeconds": 900})).await;
    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(spec(&env)["strategy"], json!({"type": "Recreate"}));
    assert_eq!(spec(&env)["progressDeadlineSeconds"], 900);
}

#[tokio::test]
async fn the_undo_removes_the_defaults_of_a_new_strategy() {
    let env = Environment::new("temporary_runbook_strategy").await;
    env.deployment("checkout", 2).await;
    change(&env, json!({"strategy": {"type": "Recreate", "rollingUpdate": null}})).await;
    let _runner = env.runner("w1").await;
    let rolling = set("it.spec.strategy.type", value("RollingUpdate"));
    let image = set("it.spec.template.spec.containers.app.image", value("shop/app:2"));
    let whole = set("it.spec.strategy", value(json!({"type": "RollingUpdate"})));
    let [no_strategy, no_type] =
        ["strategy", "strategy.type"].map(|field| set(&format!("it.spec.{field}"), value(Value::Null)));
    for steps in [vec![rolling.clone()], vec![image, rolling], vec![whole], vec![no_strategy], vec![no_type]]
    {
        let id = in_effect(&env, steps).await;
        assert_eq!(spec(&env)["strategy"]["type"], "RollingUpdate");
        env.cancel(id).await;
        env.ends(id, RequestState::Succeeded).await;
        assert_eq!(spec(&env)["strategy"], json!({"type": "Recreate"}));
    }
}

/// Makes the Service `checkout` internal for an hour. Returns the request and the earlier spec.
async fn hide_service(env: &Environment) -> (RequestId, Value) {
    let ports = json!([{"name": "http", "port": 80, "nodePort": 30080}]);
    apply_service(env, json!({"type": "NodePort", "externalTrafficPolicy": "Local", "ports": ports}));
    let before = service_spec(env);
    (in_effect_on(env, "Service", vec![set("it.spec.type", value("ClusterIP"))]).await, before)
}

fn apply_service(env: &Environment, spec: Value) {
    let metadata = json!({"name": "checkout", "namespace": NAMESPACE});
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
}

fn service_spec(env: &Environment) -> Value {
    env.practice.get("v1", "Service", Some(NAMESPACE), "checkout").expect("the Service")["spec"].take()
}

#[tokio::test]
async fn the_undo_restores_the_fields_that_a_service_has_lost_with_its_type() {
    let env = Environment::new("temporary_runbook_service").await;
    let _runner = env.runner("w1").await;
    let (id, before) = hide_service(&env).await;
    assert!(service_spec(&env)["ports"][0]["nodePort"].is_null());
    let diff = env.view(id).await.request.plan.diff;
    assert!(diff.contains("-spec.externalTrafficPolicy"), "{diff}");
    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(service_spec(&env), before);
}

#[tokio::test]
async fn the_undo_of_a_service_type_keeps_the_ports_of_others() {
    let env = Environment::new("temporary_runbook_ports").await;
    let _runner = env.runner("w1").await;
    let (http, admin) = (json!({"name": "http", "port": 80}), json!({"name": "admin", "port": 9000}));
    for (kind, ports) in [
        ("NodePort", json!([{"name": "http", "port": 80, "nodePort": 30555}])),
        ("ClusterIP", json!([http, admin])),
        ("ClusterIP", json!([admin])),
    ] {
        let (id, _) = hide_service(&env).await;
        apply_service(&env, json!({"type": kind, "ports": ports}));
        let of_others = service_spec(&env);
        env.cancel(id).await;
        let note = env.ends(id, RequestState::Unknown).await;
        assert_eq!(service_spec(&env), of_others, "{note}");
    }
}

#[tokio::test]
async fn a_late_change_of_a_service_type_keeps_a_port_that_others_have_added() {
    let steps = vec![
        set("it.metadata.labels.state", value("hiding")),
        wait(3600, op(now("it.spec.publishNotReadyAddresses"), FormulaOperation::Equal, value(true))),
        set("it.spec.type", value("ClusterIP")),
    ];
    load_runbooks(vec![
        Runbook { undo_on_failure: true, ..runbook("hide", "Service", steps) }.load(capacity::BUILT_IN),
    ]);
    let env = Environment::new("runbook_late_service_type").await;
    let _runner = env.runner("w1").await;
    let (http, admin) =
        (json!({"name": "http", "port": 80, "nodePort": 30080}), json!({"name": "admin", "port": 81}));
    apply_service(&env, json!({"type": "NodePort", "ports": [http]}));
    let id = env.ask("hide Service/checkout").await;
    crate::runner::plans::paused(&env, id).await;
    apply_service(
        &env,
        json!({"type": "NodePort", "ports": [http, admin], "publishNotReadyAddresses": true}),
    );
    let (_, note) = env.end(id).await;
    assert_eq!(service_spec(&env)["ports"][1]["name"], "admin", "{note}");
    assert!(note.contains("lacks a value that the plan expects"), "{note}");
}

#[tokio::test]
async fn a_late_change_of_a_strategy_keeps_the_settings_of_others() {
    let steps = vec![
        set("it.spec.revisionHistoryLimit", value(3)),
        wait(3600, op(now("it.spec.strategy.type"), FormulaOperation::Equal, value("RollingUpdate"))),
        set("it.spec.strategy.type", value("RollingUpdate")),
    ];
    load_runbooks(vec![
        Runbook { undo_on_failure: true, ..runbook("roll", "Deployment", steps) }.load(capacity::BUILT_IN),
    ]);
    let env = Environment::new("runbook_late_strategy").await;
    env.deployment("checkout", 2).await;
    change(&env, json!({"strategy": {"type": "Recreate", "rollingUpdate": null}})).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("roll deploy/checkout").await;
    crate::runner::plans::paused(&env, id).await;
    let strategy = json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
    change(&env, json!({ "strategy": strategy })).await;
    let (_, note) = env.end(id).await;
    assert_eq!(spec(&env)["strategy"], strategy, "{note}");
}

#[tokio::test]
async fn the_undo_replaces_the_pod_that_blocks_a_stateful_set() {
    let env = Environment::new("temporary_runbook_unblock").await;
    let _runner = env.runner("w1").await;
    let mut checkout = deployment("checkout", 1, "shop/app:1");
    checkout["kind"] = "StatefulSet".into();
    env.practice.apply(checkout);
    env.practice.settled().await;
    let image = || Some(env.get("Pod", "checkout-0")?["spec"]["containers"][0]["image"].clone());
    let crash = set("it.spec.template.spec.containers.app.image", value("crash"));
    let boost = Runbook { lasts: Some(value(3600)), ..runbook("boost", "StatefulSet", vec![crash]) };
    load_runbooks(vec![boost.load(capacity::BUILT_IN)]);
    let id = env.ask("boost StatefulSet/checkout").await;
    let notes = env.view(id).await.request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.starts_with("an undo deletes the pods")), "{notes:?}");
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("pod checkout-0"), "{note}");
    assert_eq!(image(), Some(json!("shop/app:1")));
}

#[tokio::test]
async fn the_undo_of_an_unchanged_template_deletes_no_pod() {
    let env = Environment::new("temporary_runbook_same_template").await;
    let _runner = env.runner("w1").await;
    let image = || Some(env.get("Pod", "checkout-0")?["spec"]["containers"][0]["image"].clone());
    for version in ["crash", "shop/app:2"] {
        let mut checkout = deployment("checkout", 1, version);
        checkout["kind"] = "StatefulSet".into();
        env.practice.apply(checkout);
        eventually("the broken pod", async || image() == Some(json!("crash"))).await;
    }
    let same_image = set("it.spec.template.spec.containers.app.image", value("shop/app:2"));
    let id =
        in_effect_on(&env, "StatefulSet", vec![set("it.metadata.labels.debug", value("on")), same_image])
            .await;
    env.cancel(id).await;
    let progress = eventually("the check of the undo", async || {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.run?.progress.filter(|line| line.contains("pods") || line.contains("replacing"))
    });
    assert!(!progress.await.contains("replacing"));
    assert_eq!(image(), Some(json!("crash")));
}

#[tokio::test]
async fn the_undo_of_a_label_does_not_check_the_pods() {
    let env = Environment::new("temporary_runbook_label").await;
    env.practice.apply(deployment("checkout", 1, "crash"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = in_effect(&env, vec![set("it.metadata.labels.debug", value("on"))]).await;
    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn an_undo_that_leaves_crashing_pods_is_counted_for_an_alert() {
    let env = Environment::new("temporary_runbook_unhealthy").await;
    env.practice.apply(deployment("checkout", 1, "crash"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = in_effect(&env, vec![set("it.spec.replicas", value(2))]).await;
    assert_eq!(env.ledger.gauges().await.unwrap().unhealthy_undos.len(), 0);
    env.cancel(id).await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.ledger.gauges().await.unwrap().unhealthy_undos.len(), 1);
}

#[tokio::test]
async fn a_runbook_that_undoes_its_failures_warns_of_an_irreversible_change() {
    let env = Environment::new("runbook_irreversible").await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "level", "namespace": NAMESPACE}}));
    let seal = runbook("seal", "ConfigMap", vec![set("it.immutable", value(true))]);
    load_runbooks(vec![Runbook { undo_on_failure: true, ..seal }.load(capacity::BUILT_IN)]);
    assert!(env.planned("seal ConfigMap/level", |_| {}).await.plan.blast.is_irreversible);
}

#[tokio::test]
async fn a_side_effect_does_not_count_as_a_change_by_others_if_the_run_ends_early() {
    let steps = vec![
        set("it.spec.strategy.type", value("RollingUpdate")),
        wait(3600, op(now("it.spec.replicas"), FormulaOperation::Equal, value(9))),
        set("it.spec.revisionHistoryLimit", value(3)),
    ];
    load_runbooks(vec![
        Runbook { lasts: Some(value(3600)), ..runbook("roll", "Deployment", steps) }.load(capacity::BUILT_IN),
    ]);
    let env = Environment::new("temporary_runbook_early_end").await;
    env.deployment("checkout", 2).await;
    change(&env, json!({"strategy": {"type": "Recreate", "rollingUpdate": null}})).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("roll deploy/checkout").await;
    crate::runner::plans::paused(&env, id).await;
    change(&env, json!({"progressDeadlineSeconds": 900})).await;
    env.cancel(id).await;
    let (_, note) = env.end(id).await;
    assert_eq!(spec(&env)["strategy"], json!({"type": "Recreate"}), "{note}");
}
