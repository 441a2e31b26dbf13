//! Tests how runs react to the signals of their service. A stand-in replaces Prometheus.

use crate::metric::standin::StandIn;
use crate::runner::changes::apply::{applied, data, settings};
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use crate::runner::releases::release::{HOOK, Helm, WORKLOAD};
use model::outcome::Remark;
use model::{Health, RequestId, RequestState, WhyKept};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The value of the label by which Petrel's search recognises `http_requests_total`.
const CLIENT_LIBRARY: &str = "6";
/// The matcher `pod!=""` in a URL, with which Petrel asks about a whole namespace.
const OF_NEIGHBOURS: &str = "pod%21%3D";

/// Starts a Prometheus in which each workload fails 35 % of its requests from its change on.
async fn failing_service() -> StandIn {
    StandIn::start(answer_of_failing_service).await
}

fn answer_of_failing_service(line: &str) -> (u16, String) {
    let number = |name: &str| {
        line.split(['?', '&', ' ']).find_map(|part| part.strip_prefix(name)?.parse::<i64>().ok())
    };
    let (kind, result) = match number("start=").zip(number("end=")) {
        None => {
            let labels = json!({"petrel": CLIENT_LIBRARY, "code": "200"});
            ("vector", json!([{"metric": labels, "value": [1, "9000"]}]))
        }
        Some((start, end)) if line.contains("http_requests_total") && !line.contains(OF_NEIGHBOURS) => {
            let series = |code: &str, from: i64, count: &str| {
                let values: Vec<Value> = (from..=end).map(|at| json!([at, count])).collect();
                json!({"metric": {"code": code}, "values": values})
            };
            ("matrix", json!([series("200", start, "130"), series("500", start + 60, "70")]))
        }
        Some(_) => ("matrix", json!([])),
    };
    (200, json!({"status": "success", "data": {"resultType": kind, "result": result}}).to_string())
}

fn watched(env: Environment, prometheus: &StandIn) -> Environment {
    watched_with(env, prometheus, "watch_s = 6")
}

fn watched_with(env: Environment, prometheus: &StandIn, settings: &str) -> Environment {
    let config = toml::from_str(&format!("url = '{}'\n{settings}", prometheus.url)).expect("a config");
    env.configured(|cluster| cluster.prometheus = Some(config))
}

async fn remarks(env: &Environment, id: RequestId) -> Vec<Remark> {
    env.ends(id, RequestState::Succeeded).await;
    env.view(id).await.request.outcome.expect("an outcome").remarks
}

#[tokio::test]
async fn a_file_and_a_setting_that_cause_errors_are_undone() {
    let prometheus = failing_service().await;
    let env = watched(Environment::new("signals_file").await, &prometheus);
    let (mut map, mut reader) =
        (settings(json!({"LOG_LEVEL": "info"})), deployment("reader", 1, "shop/app:1"));
    map["metadata"]["namespace"] = NAMESPACE.into();
    reader["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"configMapRef": {"name": "settings"}}]);
    for object in [map, reader] {
        env.practice.apply(object);
    }
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let setting = env.ask("config-set configmap/settings LOG_LEVEL=debug").await;
    let (_, state, note) = applied(&env, &[deployment("checkout", 1, "shop/app:2")]).await;
    assert_eq!((state, env.image("checkout").as_str()), (RequestState::RolledBack, "shop/app:1"), "{note}");
    env.ends(setting, RequestState::RolledBack).await;
    assert_eq!(data(&env), Some(json!({"LOG_LEVEL": "info"})));
}

#[tokio::test]
async fn a_release_that_causes_errors_is_undone_unless_it_has_a_migration() {
    let Some(helm) = Helm::new("signals_release").await else { return };
    let prometheus = failing_service().await;
    let helm = Helm { env: watched(helm.env, &prometheus), ..helm };
    let (env, next) = (&helm.env, WORKLOAD.replace("{{ .Values.image }}", "shop/app:2"));
    let _runner = env.runner("w1").await;
    let first = helm.upload("1.0.0", WORKLOAD).await;
    assert_eq!(remarks(env, env.ask(&format!("helm-install web {first}")).await).await, []);
    let second = helm.upload("1.1.0", &next).await;
    env.ends(env.ask(&format!("helm-upgrade web {second}")).await, RequestState::RolledBack).await;
    assert_eq!(env.image("web"), "shop/app:1");
    let third = helm.upload("1.2.0", &format!("{next}{HOOK}")).await;
    let found = remarks(env, env.ask(&format!("helm-upgrade web {third}")).await).await;
    let is_kept =
        matches!(found[..], [Remark::Signals(Health::Worse { stays: Some(WhyKept::Irreversible), .. })]);
    assert!(is_kept && env.image("web") == "shop/app:2", "{found:?}");
}

#[tokio::test]
async fn a_run_without_signals_ends_after_one_query() {
    let empty = json!({"status": "success", "data": {"resultType": "vector", "result": []}}).to_string();
    let prometheus = StandIn::start(move |_| (200, empty.clone())).await;
    let env = Environment::with_prometheus("signals_none", &prometheus.url).await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    assert_eq!((remarks(&env, id).await, prometheus.asked().len()), (vec![], 1));
}

#[tokio::test]
async fn a_change_whose_signals_stay_unreadable_ends_unverified_and_stays() {
    let prometheus = StandIn::start(|_| (503, "down".into())).await;
    let env = watched_with(Environment::new("signals_down").await, &prometheus, "watch_s = 6\nretry_s = 1");
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    env.ends(id, RequestState::Unverified).await;
    let view = env.view(id).await;
    assert!(!view.request.has_succeeded && actions::catalogue::steps_to_undo(&view).is_ok());
    assert_eq!(env.image("checkout"), "shop/app:2");
}

#[tokio::test]
async fn a_bad_release_is_undone_when_prometheus_answers_again() {
    // More looks fail than a watch has.
    let asked = Arc::new(AtomicUsize::new(0));
    let prometheus = StandIn::start(move |line| match asked.fetch_add(1, Relaxed) {
        ..6 => (503, "down".into()),
        _ => answer_of_failing_service(line),
    })
    .await;
    let env = watched(Environment::new("signals_back").await, &prometheus);
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::RolledBack).await;
}

#[tokio::test]
async fn a_version_that_keeps_crashing_is_undone_while_prometheus_is_down() {
    let prometheus = StandIn::start(|_| (503, "down".into())).await;
    let env = watched_with(Environment::new("signals_crash").await, &prometheus, "watch_s = 1800");
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    eventually("the watch", async || env.view(id).await.run.is_some_and(|run| run.waits_for.is_some())).await;
    let pods = kube::Api::<cluster::views::core::Pod>::namespaced(env.client().await, NAMESPACE);
    for pod in pods.list(&Default::default()).await.expect("the pods") {
        let mut status = json!(pod.status);
        status["containerStatuses"][0]["restartCount"] = 2.into();
        let crashed = kube::api::Patch::Merge(json!({"status": status}));
        // An old pod can go meanwhile.
        let _ =
            pods.patch_status(&pod.metadata.name.unwrap_or_default(), &Default::default(), &crashed).await;
    }
    let workload = env.view(id).await.request.plan.target;
    env.ledger.runs().wake_watching(&[workload]).await.expect("a wake-up");
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("crashes of container app 0 → 2"), "{note}");
}

#[tokio::test]
async fn somebody_elses_release_during_the_watch_is_left_alone() {
    let prometheus = failing_service().await;
    let env = watched(Environment::new("signals_foreign").await, &prometheus);
    env.deployment("checkout", 1).await;
    let runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    let is_watching = async || env.view(id).await.run.is_some_and(|run| run.waits_for.is_some());
    eventually("the watch", is_watching).await;
    runner.stop().await;
    let mut other = env.get("Deployment", "checkout").expect("the deployment");
    other["spec"]["template"]["spec"]["containers"][0]["args"] = json!(["--new-cache"]);
    env.practice.apply(other);
    let _runner = env.runner("w2").await;
    assert_eq!(remarks(&env, id).await, [Remark::Signals(Health::Followed)]);
    assert_eq!(env.image("checkout"), "shop/app:2");
}
