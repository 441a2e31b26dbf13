//! Changes of Argo Rollouts, with their own template and with a `workloadRef`.

use crate::metric::standin::StandIn;
use crate::runner::changes::apply::applied;
use crate::runner::environment::{Environment, NAMESPACE, deployment};
use cluster::Permit;
use jiff::{SignedDuration, Timestamp};
use model::RequestState::{RolledBack, Succeeded};
use model::{ObjectRef, PatchKind};
use serde_json::{Value, json};
use simulator::Product;

const VERSION: &str = "argoproj.io/v1alpha1";

/// Starts a cluster with the Rollout `web` of four pods.
async fn environment(name: &str, has_holder: bool, strategy: Value) -> Environment {
    let env = Environment::new(&format!("{name}_{has_holder}")).await;
    simulator::definitions(Product::ArgoRollouts).into_iter().for_each(|one| drop(env.practice.apply(one)));
    env.practice.settled().await;
    let mut rollout = deployment("web", 4, "shop/app:1");
    if has_holder {
        env.practice.apply(deployment("web", 0, "shop/app:1"));
        let holder = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        rollout["spec"] = json!({"replicas": 4, "workloadRef": holder});
    }
    (rollout["apiVersion"], rollout["kind"], rollout["spec"]["strategy"]) =
        (VERSION.into(), "Rollout".into(), strategy);
    env.practice.apply(rollout);
    env.practice.settled().await;
    env
}

/// Returns a field of each pod, sorted.
async fn of_pods(env: &Environment, pointer: &str) -> Vec<String> {
    env.practice.settled().await;
    let pods = env.cluster().list("v1", "Pod", Some(NAMESPACE), None, None, 50).await.unwrap();
    let mut all = Vec::from_iter(pods.iter().map(|pod| cluster::objects::text(pod, pointer)));
    all.sort();
    all
}

async fn images(env: &Environment) -> Vec<String> {
    of_pods(env, "/spec/containers/0/image").await
}

#[tokio::test]
async fn a_rollout_gets_an_image_more_replicas_and_its_previous_release() {
    for has_holder in [false, true] {
        let env = environment("argo_release", has_holder, json!({"canary": {}})).await;
        let _runner = env.runner("first").await;
        let id = env.ask("set-image rollout/web app=shop/app:2").await;
        env.ends(id, Succeeded).await;
        assert_eq!(env.view(id).await.request.plan.blast.pods, 4);
        assert_eq!(images(&env).await, ["shop/app:2"; 4]);
        env.ends(env.ask("scale ro/web 5").await, Succeeded).await;
        let id = env.ask("rollback rollout/web").await;
        env.ends(id, Succeeded).await;
        assert_eq!(images(&env).await, ["shop/app:1"; 5]);
        let diff = env.view(id).await.request.plan.diff.clone();
        assert!(!diff.lines().any(|line| line.starts_with('+') && line.contains("Policy")), "{diff}");
        let rollout = env.practice.get(VERSION, "Rollout", Some(NAMESPACE), "web").unwrap();
        assert_eq!(rollout["spec"]["template"].is_null(), has_holder);
    }
}

#[tokio::test]
async fn a_change_of_the_deployment_that_holds_the_template_counts_the_pods_of_its_rollout() {
    let env = environment("argo_holder", true, json!({"canary": {}})).await;
    let plan = env.planned("set-image deploy/web app=shop/app:2", |_| {}).await.plan;
    assert_eq!(plan.blast.pods, 4);
    assert!(
        plan.verify
            .conditions
            .iter()
            .filter_map(cluster::readiness::subject_of)
            .all(|one| one.kind == "Rollout")
    );
}

#[tokio::test]
async fn a_release_in_steps_is_verified_until_its_first_pause() {
    let canary = json!({"canary": {"steps": [{"setWeight": 25}, {"pause": {}}]}});
    let blue_green = json!({"blueGreen": {"activeService": "web", "autoPromotionEnabled": false}});
    let mut preview = blue_green.clone();
    preview["blueGreen"]["previewReplicaCount"] = 1.into();
    for (name, strategy, old, new) in [
        ("argo_canary", canary, 3, 1),
        ("argo_blue_green", blue_green, 4, 4),
        ("argo_preview", preview, 4, 1),
    ] {
        let env = environment(name, false, strategy).await;
        let _runner = env.runner("first").await;
        env.ends(env.ask("set-image rollout/web app=shop/app:2").await, Succeeded).await;
        assert_eq!(images(&env).await, [vec!["shop/app:1"; old], vec!["shop/app:2"; new]].concat());
    }
}

#[tokio::test]
async fn an_image_that_crashes_in_a_canary_is_undone() {
    for has_holder in [false, true] {
        let steps = json!({"canary": {"steps": [{"setWeight": 25}, {"pause": {}}]}});
        let env = environment("argo_crash", has_holder, steps).await;
        let _runner = env.runner("first").await;
        env.ends(env.ask("set-image rollout/web app=shop/app:crash").await, RolledBack).await;
        assert_eq!(images(&env).await, ["shop/app:1"; 4]);
    }
}

#[tokio::test]
async fn a_canary_is_undone_for_errors_that_the_stable_pods_hide() {
    let steps = json!({"canary": {"steps": [{"setWeight": 5}, {"pause": {}}]}});
    let env = environment("argo_signals", false, steps).await;
    let prometheus = StandIn::start(|line| {
        let start = line.split(['?', '&']).find_map(|part| part.strip_prefix("start=")?.parse::<i64>().ok());
        let series = |code: &str, count: &str| {
            let values = start.into_iter().flat_map(|start| start..start + 200).map(|at| json!([at, count]));
            json!({"metric": {"code": code}, "values": Vec::from_iter(values)})
        };
        // The pattern for all revisions has `{6,10}` in place of a hash.
        let is_about_canary = line.contains("%22web-") && !line.contains("6%2C10");
        let (kind, result) = match start {
            None => ("vector", json!([{"metric": {"petrel": "6", "code": "200"}, "value": [1, "9000"]}])),
            _ if !line.contains("http_requests_total") => ("matrix", json!([])),
            _ if is_about_canary => ("matrix", json!([series("200", "80"), series("500", "20")])),
            _ => ("matrix", json!([series("200", "1980"), series("500", "20")])),
        };
        (200, json!({"status": "success", "data": {"resultType": kind, "result": result}}).to_string())
    })
    .await;
    let config = toml::from_str(&format!("url = '{}'\nwatch_s = 6", prometheus.url)).expect("a config");
    let env = env.configured(|cluster| cluster.prometheus = Some(config));
    let _runner = env.runner("first").await;
    let note = env.ends(env.ask("set-image rollout/web app=shop/app:2").await, RolledBack).await;
    assert!(note.contains("errors 1 % → 20 %"), "{note}");
    assert_eq!(images(&env).await, ["shop/app:1"; 4]);
}

#[tokio::test]
async fn quantities_that_the_controller_rewrites_are_no_change_of_somebody_else() {
    let env = environment("argo_quantities", false, json!({"canary": {}})).await;
    let _runner = env.runner("first").await;
    let id = env.ask("set-resources rollout/web --limits cpu=1000m,memory=1024Mi").await;
    env.ends(id, Succeeded).await;
    let limits = || {
        let rollout = env.practice.get(VERSION, "Rollout", Some(NAMESPACE), "web").unwrap();
        rollout["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"].clone()
    };
    assert_eq!(limits(), json!({"cpu": "1", "memory": "1Gi"}));
    let mut broken = deployment("web", 4, "shop/app:crash");
    (broken["apiVersion"], broken["kind"], broken["spec"]["strategy"]) =
        (VERSION.into(), "Rollout".into(), json!({"canary": {}}));
    broken["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": 2}});
    let (_, state, note) = applied(&env, &[broken]).await;
    assert_eq!((state, limits()), (RolledBack, json!({"cpu": "1", "memory": "1Gi"})), "{note}");
}

#[tokio::test]
async fn a_rollback_returns_to_the_stable_revision_without_what_the_controller_has_injected() {
    let role = |name: &str| json!({"labels": {"role": name}, "annotations": {"role": name}});
    let apart = json!({"preferredDuringSchedulingIgnoredDuringExecution": {"weight": 1}});
    let strategy = json!({"canary": {"steps": [{"setWeight": 25}, {"pause": {}}], "antiAffinity": apart,
        "stableMetadata": role("stable"), "canaryMetadata": role("canary")}});
    let env = environment("argo_injected", false, strategy).await;
    let _runner = env.runner("first").await;
    let rollout = || env.practice.get(VERSION, "Rollout", Some(NAMESPACE), "web").unwrap();
    env.ends(env.ask("set-image rollout/web app=shop/app:2").await, Succeeded).await;
    let reference = ObjectRef::new(VERSION, "Rollout", Some(NAMESPACE), "web");
    let promote = json!({"status": {"promoteFull": true}});
    env.admin()
        .patch_subresource(Permit::FOR_TESTS, &reference, "status", PatchKind::Merge, &promote)
        .await
        .unwrap();
    env.practice.settled().await;
    let stable = rollout()["spec"]["template"].clone();
    env.ends(env.ask("set-image rollout/web app=shop/app:3").await, Succeeded).await;
    env.ends(env.ask("rollback rollout/web --to 2").await, Succeeded).await;
    assert_eq!(rollout()["spec"]["template"], stable);
    assert_eq!(images(&env).await, ["shop/app:2"; 4]);
}

#[tokio::test]
async fn a_restart_replaces_all_pods_without_the_steps_of_a_release() {
    let env = environment("argo_restart", true, json!({"canary": {"steps": [{"pause": {}}]}})).await;
    let old = of_pods(&env, "/metadata/uid").await;
    // The pods have started while the request was waiting.
    let earlier = Timestamp::now() - SignedDuration::from_secs(90);
    let id = env.submit(&env.planned_at("restart rollout/web", earlier, |_| {}).await).await;
    let _runner = env.runner("first").await;
    env.ends(id, Succeeded).await;
    let new = of_pods(&env, "/metadata/uid").await;
    assert!(new.len() == 4 && new.iter().all(|uid| !old.contains(uid)));
}

#[tokio::test]
async fn a_deleted_pod_is_replaced_by_its_rollout() {
    let env = environment("argo_delete_pod", true, json!({"canary": {}})).await;
    let id = env.ask(&format!("delete-pod pod/{}", env.pod("web").await)).await;
    let _runner = env.runner("first").await;
    env.ends(id, Succeeded).await;
    let plan = env.view(id).await.request.plan;
    let replaces = |one: &model::Condition| matches!(one, model::Condition::PodReplaced { object } if object.kind == "Rollout");
    assert!(plan.blast.total_pods == 4 && plan.verify.conditions.iter().any(replaces));
}
