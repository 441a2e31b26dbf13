//! Petrel says "verified" only about pods that work, whoever has released them.

use super::{IMAGES, Shop, container, real_node, service};
use diagnosis::ChangeKind;
use jiff::Timestamp;
use model::incident::Cause;
use model::{Health, Target};
use serde_json::{Value, json};
use standins::wait;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

fn text(request: &Value) -> &str {
    request["card"]["text"].as_str().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_errors_is_undone_although_prometheus_fails_at_first() {
    let Some(shop) = Shop::open(&[service("web", &[])], 36).await else { return };
    shop.warm_up("web", 20).await;
    shop.monitoring.is_down.store(true, Relaxed);
    let id = shop.change(&format!("set-image deploy/web app={IMAGES}:errors")).await;
    let has_failed = async || {
        let request = shop.env.api("ann").request(&id).await.ok()?;
        assert_eq!(request["done"], false, "{request:#}");
        text(&request).contains("Prometheus failed").then_some(())
    };
    wait::until("a look without an answer", has_failed).await;
    shop.monitoring.is_down.store(false, Relaxed);
    let request = shop.end(&id).await;
    assert!(request["state"] == "rolled_back" && text(&request).contains("errors 0"), "{request:#}");
    assert_eq!(shop.container("web").await["image"], format!("{IMAGES}:1.0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_or_a_sidecar_that_dies_again_and_again_is_undone_long_before_the_watch_ends() {
    let mut meshed = service("meshed", &[]);
    let variables = json!([{"name": "PORT", "value": "8081"}]);
    meshed["spec"]["template"]["spec"]["initContainers"] = json!([{"name": "proxy", "image": format!("{IMAGES}:1.0"), "restartPolicy": "Always", "env": variables}]);
    // One neighbour stays well, so that the crashes are not those of the whole namespace.
    let Some(shop) = Shop::open(&[service("web", &[]), meshed, service("calm", &[])], 1800).await else {
        return;
    };
    for name in ["web", "meshed"] {
        shop.warm_up(name, 1).await;
    }
    // Without an answer, the watch does not depend on how much Prometheus has seen.
    shop.monitoring.is_down.store(true, Relaxed);
    let mut requests = Vec::new();
    for (name, container) in [("web", "app"), ("meshed", "proxy")] {
        requests.push((
            container,
            shop.change(&format!("set-image deploy/{name} {container}={IMAGES}:dies")).await,
        ));
    }
    for (container, id) in requests {
        let request = shop.end(&id).await;
        assert!(request["state"] == "rolled_back" && text(&request).contains(container), "{request:#}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_errors_by_others_gets_an_incident_whose_proposal_heals_it() {
    let Some(shop) = Shop::open(&[service("web", &[])], 36).await else { return };
    shop.warm_up("web", 20).await;
    shop.release("web", "errors").await;
    let (_, handling) = shop.incident("web", |incident| !incident.healings.is_empty()).await;
    let release = handling.cause().and_then(Cause::own_change).map(|change| &change.kind);
    assert!(matches!(release, Some(ChangeKind::Release { revision: 2, .. })), "{:?}", handling.cause());
    let fix = shop.accept_proposal("web").await;
    assert_eq!((&fix["action"], &fix["state"]), (&json!("rollback"), &json!("succeeded")), "{fix:#}");
    shop.incident("web", |incident| incident.active == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_that_never_becomes_ready_gets_an_incident_whose_proposal_heals_it() {
    let mut web = service("web", &[]);
    web["spec"]["progressDeadlineSeconds"] = 30.into();
    let Some(shop) = Shop::open(&[web], 12).await else { return };
    shop.warm_up("web", 5).await;
    let mut template = service("web", &[("PORT", "9")])["spec"]["template"].take();
    template["metadata"]["annotations"] = json!({"practice.petrel.dev/behaviour": "unready"});
    let patch = json!({"spec": {"template": template}});
    shop.env.cluster.patch_as_someone_else("apps/v1", "Deployment", "web", patch).await.expect("a release");
    let fix = shop.accept_proposal("web").await;
    assert_eq!((&fix["action"], &fix["state"]), (&json!("rollback"), &json!("succeeded")), "{fix:#}");
    shop.incident("web", |incident| incident.active == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_service_that_fails_many_requests_does_not_pass_its_pipeline() {
    let mut fresh = service("web", &[]);
    container(&mut fresh)["image"] = format!("{IMAGES}:errors").into();
    let Some(shop) = Shop::open(&[fresh], 48).await else { return };
    let (api, line) =
        (shop.env.api("ann"), format!("verify deploy/web -n {} -c measured", shop.env.cluster.namespace));
    let verdict = wait::until("a verdict", || async {
        let answer = api.ask(&uuid::Uuid::new_v4().to_string(), &line).await.ok()?.to_string();
        (!answer.contains("No verdict yet")).then_some(answer)
    })
    .await;
    assert!(verdict.contains("% of the requests fail"), "{verdict}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_whose_dependency_is_gone_gets_an_incident_without_a_release() {
    let mut workloads = [
        service("web", &[("NEEDS", "db")]),
        service("cart", &[("NEEDS", "cache")]),
        service("db", &[]),
        service("cache", &[]),
    ];
    // The callers start when their dependencies answer.
    for caller in &mut workloads[..2] {
        container(caller)["readinessProbe"]["initialDelaySeconds"] = 5.into();
    }
    let Some(shop) = Shop::open(&workloads, 24).await else { return };
    // A survey compares with the time 40 s earlier.
    let cluster = &shop.env.cluster;
    let answered = format!(r#"http_requests_total{{namespace="{}",code="200"}}"#, cluster.namespace);
    shop.monitoring.until(&format!("count({answered} offset 55s > 0) == 4")).await;
    let (no_pods, wrong) = (json!({"spec": {"replicas": 0}}), json!({"spec": {"selector": {"app": "cash"}}}));
    cluster.patch_as_someone_else("apps/v1", "Deployment", "db", no_pods).await.expect("a change");
    cluster.patch_as_someone_else("v1", "Service", "cache", wrong).await.expect("a change");
    for name in ["web", "cart"] {
        assert_eq!(shop.incident(name, |_| true).await.0.alert_names(), "FailingRequests");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_releases_at_once_send_prometheus_a_few_queries_at_a_time() {
    if real_node().is_some() {
        return eprintln!("skipped: one node has no room for these pods");
    }
    let names = Vec::from_iter((0..30).map(|index| format!("web{index}")));
    let workloads = Vec::from_iter(names.iter().map(|name| service(name, &[])));
    let Some(shop) = Shop::open(&workloads, 24).await else { return };
    shop.warm_up("web29", 20).await;
    shop.monitoring.take_queries();
    for name in &names {
        shop.release(name, "2.0").await;
    }
    for name in &names {
        let target = Target::new("measured", Some(&shop.env.cluster.namespace), "Deployment", name);
        let verdict = wait::until("a verdict", || async {
            shop.env.ledger.inventory().watches(&target, 1).await.ok()?.pop()?.progress.verdicts.pop()
        })
        .await;
        assert!(matches!(verdict.health, Health::NotWorse(_)), "{name}: {verdict:?}");
    }
    let (queries, at_once) = shop.monitoring.take_queries();
    assert!((names.len()..=18 * names.len()).contains(&queries), "{queries} different queries");
    assert!(at_once <= 12, "{at_once} queries at once");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_release_gets_its_incident_only_after_the_analysis_of_its_rollout() {
    const ROLLOUT: &str = "argoproj.io/v1alpha1";
    const ANALYSIS: &str = "practice.petrel.dev/analysis";
    if real_node().is_some() {
        return eprintln!("skipped: only a practice cluster has simulated operators");
    }
    let mut web = service("web", &[]);
    (web["apiVersion"], web["kind"]) = (ROLLOUT.into(), "Rollout".into());
    web["metadata"]["annotations"][ANALYSIS] = "running".into();
    web["spec"]["strategy"] = json!({"canary": {"steps": [{"setWeight": 100}, {"analysis": {}}]}});
    let Some(shop) = Shop::open(&[web.clone()], 24).await else { return };
    shop.warm_up("web", 20).await;
    let (cluster, ledger) = (&shop.env.cluster, &shop.env.ledger);
    container(&mut web)["image"] = format!("{IMAGES}:errors").into();
    let patch = json!({"spec": {"template": web["spec"]["template"]}});
    cluster.patch_as_someone_else(ROLLOUT, "Rollout", "web", patch).await.expect("a release");

    let target = Target::new("measured", Some(&cluster.namespace), "Rollout", "web");
    wait::until("a watch that goes on after its round", || async {
        let watch = ledger.inventory().watches(&target, 1).await.ok()?.pop()?;
        assert_eq!((watch.progress.alarm, watch.progress.verdicts), (None, Vec::new()));
        (watch.progress.round?.ready + Duration::from_secs(30) < Timestamp::now()).then_some(())
    })
    .await;
    let ended = json!({"metadata": {"annotations": {ANALYSIS: null}}});
    cluster.patch_as_someone_else(ROLLOUT, "Rollout", "web", ended).await.expect("a change");
    wait::until("the incident", || async { ledger.incidents().list(false, 10).await.ok()?.pop() }).await;
}
