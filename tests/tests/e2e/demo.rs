//! Tests the demo program, with a real Prometheus and Alertmanager.

use reqwest::Method;
use serde_json::{Value, json};
use standins::wait;
use std::path::Path;
use tests::alerting::Alerting;
use tests::api::Api;
use tests::process::Process;

struct Demo {
    process: Process,
    base: String,
}

impl Demo {
    /// Starts the demo and waits until it prints its welcome message.
    async fn start(folder: &Path) -> Demo {
        let (data, listen) =
            (folder.join("data"), format!("127.0.0.1:{}", simulator::free_port().expect("a port")));
        let arguments =
            ["--data", data.to_str().expect("a path"), "--listen", &listen, "--trouble-after", "5"];
        let process = Process::spawn("demo", &arguments, &[], &folder.join("demo.log")).expect("the demo");
        let demo = Demo { process, base: format!("http://{listen}") };
        demo.says(&format!("Petrel is ready: {}", demo.base)).await;
        let port = std::fs::read_to_string(data.join("prometheus/port")).expect("the port of Prometheus");
        let answer = standins::http::client().get(format!("http://127.0.0.1:{port}/-/ready")).send().await;
        assert!(answer.expect("Prometheus runs before the welcome message").status().is_success());
        demo
    }

    async fn says(&self, words: &str) {
        let said = wait::within(3 * wait::PATIENCE, || async {
            let log = std::fs::read_to_string(&self.process.log).ok()?;
            log.contains(words).then_some(())
        })
        .await;
        assert!(said.is_some(), "the demo did not say {words:?}: {}", self.process.tail());
    }

    fn api(&self, folder: &Path, name: &str) -> Api {
        let token =
            std::fs::read_to_string(folder.join("data").join(format!("{name}.token"))).expect("a token");
        Api::new(&self.base, token.trim())
    }
}

async fn requests(api: &Api) -> Option<Vec<Value>> {
    let (_, answer) = api.call(Method::GET, "/requests", None, None).await.ok()?;
    answer["requests"].as_array().cloned()
}

/// Adds two brokers to the demo's Kafka cluster with a runbook.
async fn kafka(ann: &Api) {
    let id = &ann.request_for("kafka scale-out events --add 2 -n kafka -c staging").await;
    wait::until("the question whether data may move", || async {
        let progress = ann.request(id).await.ok()?["run"]["progress"].as_str()?.to_string();
        progress.contains("needs approval").then_some(())
    })
    .await;
    ann.approve(id).await;
    ann.wait_for(id, &["succeeded"]).await;
}

/// Waits until each answer about capacity has something to show.
async fn capacity(ann: &Api) {
    for (line, words) in [
        ("capacity -c prod-eu", &["Rollout/catalog", "Too large", "Too small", "Deployment/mailer"][..]),
        ("cost -c prod-eu", &["Rightsize catalog", "that nothing uses"]),
        ("nodes forecast -c prod-eu", &["indexing", "a day"]),
    ] {
        wait::until(line, || async {
            let said = ann.ask(&line.replace(' ', "-"), line).await.ok()?.to_string();
            words.iter().all(|word| said.contains(word)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn the_demo_forecasts_and_heals_a_bad_release_after_one_click_and_starts_again() {
    if !Alerting::is_installed() {
        return println!("skipped: prometheus and prometheus-alertmanager are not installed");
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut demo = Demo::start(folder.path()).await;
    // The sign-in links open the room that the welcome message mentions.
    demo.says("/sign-in?to=/rooms/ops#token=").await;
    demo.says("Stay in #ops").await;
    let ann = demo.api(folder.path(), "ann");
    demo.says("Two weeks of metrics are ready").await;
    let forecast =
        ann.ask_until_accepted("forecast-1", "forecast deploy/checkout -n shop -c prod-eu").await.to_string();
    assert!(forecast.contains("checkout"), "{forecast}");
    wait::until("three error budgets", || async {
        let said = ann.ask("objectives-1", "objectives").await.ok()?.to_string();
        (said.matches("% left").count() == 3).then_some(())
    })
    .await;
    capacity(&ann).await;
    kafka(&ann).await;

    demo.says("is crashing in prod-eu").await;
    let request = wait::until("a request to roll back", || async {
        let all = requests(&ann).await?;
        all.into_iter().find(|request| request["state"] == "awaiting")
    })
    .await;
    let id = request["id"].as_str().expect("an id").to_string();
    assert_eq!(request["action"], "rollback", "{request}");
    let incidents = ann.ask_until_accepted("incidents-1", "incidents").await.to_string();
    assert!(incidents.contains("keeps crashing"), "{incidents}");
    let (_, opened) =
        ann.call(Method::GET, "/entries?kind=incident.opened", None, None).await.expect("entries");
    let in_production = |entry: &&Value| entry["body"]["where"].to_string().contains("prod-eu");
    let first = opened["entries"].as_array().and_then(|entries| entries.iter().rfind(in_production));
    assert_eq!(first.expect("an entry")["actor"], "alert:no_database", "log patrol is faster than the alert");
    ann.approve(&id).await;
    ann.wait_for(&id, &["succeeded"]).await;
    wait::until("the incident to end as healed", || async {
        let stats = ann.ask("stats-1", "stats --days 1").await.ok()?;
        stats["card"]["fields"].as_array()?.contains(&json!(["healed", "1"])).then_some(())
    })
    .await;
    assert_eq!(demo.process.terminate().await, Some(0), "{}", demo.process.tail());

    let mut again = Demo::start(folder.path()).await;
    let known = requests(&again.api(folder.path(), "ann")).await.expect("requests");
    assert!(known.iter().any(|request| request["id"] == id.as_str()), "the second start keeps the requests");
    assert_eq!(again.process.terminate().await, Some(0), "{}", again.process.tail());
}
