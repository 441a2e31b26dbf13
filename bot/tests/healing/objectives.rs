//! Tests error budgets, from measurements in Prometheus to the console and the policy.

use crate::{
    browser::Browser,
    environment::{Environment, ROOM, served},
};
use axum::{Json, Router, extract::Query, routing::get};
use bot::serve;
use jiff::Timestamp;
use ledger::testing::eventually;
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"] },
    { name = "eve", identities = ["console:eve"] },
]
rule = [
    { name = "eve reads nothing in the shop", action = "query", decide = "refuse",
      when = 'actor.person == "eve" && target.namespace == "shop"' },
    { name = "a spent error budget stops risky changes", action = "*", decide = "refuse",
      when = 'plan.risk != "low" && plan.error_budget <= 0', message = "The error budget is spent." },
    { name = "the rest is allowed", action = "*", decide = "allow" },
]
"#;

/// A fake Prometheus that reports 100 requests per second.
#[derive(Clone, Default)]
struct Metrics {
    /// The share of failed requests, or `None` if Prometheus is down.
    failed: Arc<Mutex<Option<f64>>>,
    /// Whether recent samples are missing.
    is_silent: Arc<AtomicBool>,
    /// Whether no request has failed in the last 5 minutes.
    has_recovered: Arc<AtomicBool>,
}

impl Metrics {
    fn fail(&self, share: Option<f64>) {
        *self.failed.lock().unwrap() = share;
    }

    fn value(&self, query: &str) -> Option<String> {
        let failed = (*self.failed.lock().unwrap())?;
        Some((100.0 * if query.contains("code=~") { 1.0 - failed } else { 1.0 }).to_string())
    }

    fn router(self) -> Router {
        let success = |kind: &str, result: Value| json!({"status": "success", "data": {"resultType": kind, "result": result}});
        let down = || json!({"status": "error", "errorType": "unavailable", "error": "shutting down"});
        let other = self.clone();
        let instant = async move |Query(asked): Query<HashMap<String, String>>| {
            let Some(value) = self.value(&asked["query"]) else { return Json(down()) };
            if self.is_silent.load(SeqCst) {
                return Json(success("vector", json!([])));
            }
            let windows = 0..asked["query"].matches("label_replace").count();
            let sample = |window: usize| {
                let value = if window == 0 && self.has_recovered.load(SeqCst) { "100" } else { &value };
                json!({"metric": {"window": window.to_string()}, "value": [1, value]})
            };
            Json(success("vector", windows.map(sample).collect()))
        };
        let range = async move |Query(asked): Query<HashMap<String, String>>| {
            let Some(value) = other.value(&asked["query"]) else { return Json(down()) };
            let number = |name: &str| asked[name].parse::<f64>().unwrap() as usize;
            let times = (number("start")..=number("end")).step_by(number("step"));
            let values: Vec<Value> = times.map(|at| json!([at, value])).collect();
            Json(success("matrix", json!([{"metric": {}, "values": values}])))
        };
        Router::new().route("/api/v1/query", get(instant)).route("/api/v1/query_range", get(range))
    }
}

fn objective(name: &str) -> String {
    format!(
        "objective \"{name}\" {{\n  workload \"deploy/checkout\"\n  namespace \"shop\"\n  target 99.9%\n}}\n"
    )
}

/// Replaces the service level objective, so that Petrel measures it again immediately.
fn define(env: &Environment, folder: &Path, name: &str) {
    std::fs::write(folder.join("a.heal"), objective(name)).unwrap();
    env.app.healer.rules.reload().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spent_error_budget_opens_an_incident_and_stops_risky_changes() {
    let (metrics, folder) = (Metrics::default(), tempfile::tempdir().unwrap());
    let url = served(metrics.clone().router()).await;
    let config = format!(
        "[cluster.prometheus]\nurl = \"{url}\"\n{ROOM}notices = [\"incidents\"]\n[heal]\nrules = {:?}\n\
         [[console.person]]\nperson = \"ann\"\ntoken_env = \"ANN\"\n",
        folder.path()
    );
    let env = Environment::under(POLICY, "objectives", &config).await;
    let restart = async || env.said("ann", "restart deploy/checkout --dry-run").await;
    let incidents = async || env.app.ledger.incidents().list(true, 9).await.unwrap().len();

    metrics.fail(Some(0.0005));
    define(&env, folder.path(), "checkout answers");
    env.answer("ann", "objectives", &["checkout answers", "99.9% within 30d", "50 % left"]).await;
    env.answer("eve", "objectives", &["There are no objectives"]).await;
    assert!(!restart().await.contains("is spent"));
    assert_eq!(incidents().await, 0);

    metrics.fail(Some(0.02));
    define(&env, folder.path(), "checkout is well");
    env.answer("ann", "objectives -n shop", &["spent, with 1900 % more failures", "20 times"]).await;
    assert!(restart().await.contains("The error budget is spent."));
    let card = env.titled("ops", "ann", "shop/checkout burns its error budget").await;
    assert!(card.text.unwrap().contains("2 % of the requests failed in the last hour"));
    let budget = card.fields.iter().find(|field| field.label == "Error budget").unwrap();
    assert!(
        budget.value.starts_with("spent") && budget.value.ends_with("(objective \"checkout is well\")"),
        "{budget:?}"
    );
    let browser = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    let page = browser.get("/clusters/prod-eu/shop/deployment/checkout").await.text;
    assert!(page.contains("Error budget") && page.contains("Target: 99.9% within 30d"), "{page}");

    metrics.fail(Some(0.0));
    define(&env, folder.path(), "checkout is well again");
    eventually("the end of the incident", async || incidents().await == 0).await;
    assert!(!restart().await.contains("is spent"));

    metrics.fail(None);
    define(&env, folder.path(), "checkout is unknown");
    env.answer("ann", "objectives", &["unknown: Prometheus for cluster prod-eu", "shutting down"]).await;
    assert!(restart().await.contains("The error budget is spent."), "an unknown budget is never full");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alert_about_an_error_budget_stays_while_samples_are_missing() {
    let (metrics, folder) = (Metrics::default(), tempfile::tempdir().unwrap());
    let url = served(metrics.clone().router()).await;
    let config =
        format!("[cluster.prometheus]\nurl = \"{url}\"\n{ROOM}[heal]\nrules = {:?}\n", folder.path());
    metrics.fail(Some(0.02));
    std::fs::write(folder.path().join("a.heal"), [objective("kept"), objective("removed")].concat()).unwrap();
    let env = Environment::under(POLICY, "objectives_silent", &config).await;
    env.app.healer.rules.reload().unwrap();
    let burning = async || -> Vec<String> {
        let active =
            env.app.ledger.signals().active_reports("prod-eu", "objectives/prod-eu", Timestamp::now()).await;
        active.unwrap().iter().filter_map(|event| event.labels.get("objective").cloned()).collect()
    };
    eventually("both alerts", async || burning().await.len() == 2).await;

    // The end of the removed objective's alert shows that Petrel has measured again.
    metrics.is_silent.store(true, SeqCst);
    define(&env, folder.path(), "kept");
    eventually("the next measurement", async || burning().await.len() < 2).await;
    assert_eq!(burning().await, ["kept"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_critical_alert_ends_with_the_recovery_and_a_longer_period_reads_older_data() {
    let (metrics, folder) = (Metrics::default(), tempfile::tempdir().unwrap());
    let url = served(metrics.clone().router()).await;
    let config =
        format!("[cluster.prometheus]\nurl = \"{url}\"\n{ROOM}[heal]\nrules = {:?}\n", folder.path());
    metrics.fail(Some(0.02));
    std::fs::write(folder.path().join("a.heal"), objective("a").replace('%', "% within 7d")).unwrap();
    let env = Environment::under(POLICY, "objectives_recovered", &config).await;
    env.app.healer.rules.reload().unwrap();
    let severities = async || -> Vec<u8> {
        let active =
            env.app.ledger.signals().active_reports("prod-eu", "objectives/prod-eu", Timestamp::now()).await;
        active.unwrap().iter().map(|event| event.severity.number()).collect()
    };
    eventually("the critical alert", async || severities().await == [5]).await;
    metrics.has_recovered.store(true, SeqCst);
    define(&env, folder.path(), "a");
    eventually("its end", async || severities().await.is_empty()).await;
    let measured = env.app.ledger.signals().measured_objectives(None).await.unwrap();
    assert_eq!(measured[0].doc["past"].as_array().unwrap().len(), 30 * 4);
}
