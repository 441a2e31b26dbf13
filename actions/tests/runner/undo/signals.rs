//! Tests how runs react to the signals of their service. A stand-in replaces Prometheus.

use crate::metric::standin::StandIn;
use crate::runner::changes::apply::{applied, data, settings};
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use crate::runner::releases::release::{HOOK, Helm, WORKLOAD};
use model::outcome::Remark;
use model::{Judgement, RequestId, RequestState, WhyKept};
use serde_json::{Value, json};

/// The value of the label by which Petrel's search recognises `http_requests_total`.
const CLIENT_LIBRARY: &str = "6";
/// The matcher `pod!=""` in a URL, with which Petrel asks about a whole namespace.
const OF_NEIGHBOURS: &str = "pod%21%3D";

/// Starts a Prometheus in which each workload fails 35 % of its requests from its change on.
async fn failing_service() -> StandIn {
    StandIn::start(|line| {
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
    })
    .await
}

fn watched(env: Environment, prometheus: &StandIn) -> Environment {
    let config = toml::from_str(&format!("url = '{}'\nwatch_s = 6", prometheus.url)).expect("a config");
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
        matches!(found[..], [Remark::Signals(Judgement::Worse { stays: Some(WhyKept::Irreversible), .. })]);
    assert!(is_kept && env.image("web") == "shop/app:2", "{found:?}");
}

#[tokio::test]
async fn a_run_without_signals_ends_after_one_query() {
    let empty = json!({"status": "success", "data": {"resultType": "vector", "result": []}}).to_string();
    for (status, expected) in [(200, vec![]), (503, vec![Remark::Signals(Judgement::Unreadable)])] {
        let body = if status == 200 { empty.clone() } else { "down".into() };
        let prometheus = StandIn::start(move |_| (status, body.clone())).await;
        let env = Environment::with_prometheus(&format!("signals_none_{status}"), &prometheus.url).await;
        env.deployment("checkout", 1).await;
        let _runner = env.runner("w1").await;
        let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
        assert_eq!((remarks(&env, id).await, prometheus.asked().len()), (expected, 1));
    }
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
    assert_eq!(remarks(&env, id).await, [Remark::Signals(Judgement::Followed)]);
    assert_eq!(env.image("checkout"), "shop/app:2");
}
