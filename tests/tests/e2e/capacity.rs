//! Tests a standing plan from the metrics to its report, with one approval under the chart's policy.

mod owners;
mod pools;

use ledger::{EntryFilter, RequestFilter};
use serde_json::{Value, json};
use standins::slack::channel_id;
use standins::wait;
use std::f64::consts::TAU;
use std::fmt::Write;
use std::fs;
use tests::environment::{Environment, EnvironmentOptions, EventTransport};
use tests::interface::{Interface, ViaSlack};
use tests::prometheus::Prometheus;

const HPA: &str = "HorizontalPodAutoscaler";
const PEOPLE: &str = r#"
[[person]]
name = "ann"
identities = ["slack:T0PETREL1:U0ANN0000", "api:ann"]

[[person]]
name = "bob"
identities = ["slack:T0PETREL1:U0BOB0000"]
groups = ["oncall"]
"#;

/// Returns the rules that the chart installs by default.
fn default_policy() -> String {
    let values = include_str!("../../../deploy/chart/values.yaml");
    let lines = values.lines().skip_while(|line| *line != "policy: |").skip(1);
    let rules: Vec<&str> = lines.take_while(|line| line.is_empty() || line.starts_with(' ')).collect();
    format!("{PEOPLE}\n{}\n", rules.join("\n"))
}

/// Starts a Prometheus with three days of a daily wave, which is now at its peak of `cores`. The
/// samples also cover the next hour, so the test can take any time.
async fn prometheus(namespace: &str, cores: f64) -> Prometheus {
    let now = jiff::Timestamp::now().as_second();
    let times = (now - 3 * 86_400..now + 3600).step_by(30);
    let (mut text, mut used) = (String::new(), 0.0);
    for at in times.clone() {
        used += 30.0 * cores * (0.7 + 0.3 * ((at - now) as f64 / 86_400.0 * TAU).cos());
        let labels = format!(r#"namespace="{namespace}",pod="checkout-7d9f8c5b4-x2k4q",container="app""#);
        let _ = writeln!(text, "container_cpu_usage_seconds_total{{{labels}}} {used:.3} {at}");
    }
    for name in ["kube_deployment_spec_replicas", "kube_deployment_status_replicas_available"] {
        for at in times.clone() {
            let _ = writeln!(text, r#"{name}{{namespace="{namespace}",deployment="checkout"}} 12 {at}"#);
        }
    }
    Prometheus::with_past(&text).await.expect("a prometheus")
}

async fn shop(env: &Environment) {
    let cluster = &env.cluster;
    let resources = json!({"requests": {"cpu": "100m"}, "limits": {"cpu": "200m"}});
    let template = json!({
        // With this CPU usage, only the minimum of the autoscaler adds pods.
        "metadata": {"labels": {"app": "checkout"}, "annotations": {"practice.petrel.dev/cpu": "10m"}},
        "spec": {"containers": [{"name": "app", "image": "shop/app:1", "resources": resources}]},
    });
    let spec = json!({"replicas": 2, "selector": {"matchLabels": {"app": "checkout"}}, "template": template});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "checkout"}, "spec": spec});
    cluster.create(deployment).await.expect("a deployment");
    let metric = json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 40}}});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "checkout"});
    let hpa = json!({"apiVersion": "autoscaling/v2", "kind": HPA, "metadata": {"name": "checkout"},
        "spec": {"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 40, "metrics": [metric]}});
    cluster.create(hpa).await.expect("an HPA");
    cluster.ready("Deployment", "checkout", 2).await;
}

async fn spec(env: &Environment) -> Value {
    env.cluster.get("autoscaling/v2", HPA, "checkout").await["spec"].clone()
}

/// Waits until the HPA has a minimum in this range, and the workload has that many ready pods.
async fn follows(env: &Environment, needed: std::ops::RangeInclusive<u64>) {
    wait::until(&format!("{needed:?} pods"), || async {
        let min = spec(env).await["minReplicas"].as_u64().filter(|min| needed.contains(min))?;
        let ready =
            env.cluster.get("apps/v1", "Deployment", "checkout").await["status"]["readyReplicas"].as_u64()?;
        (ready >= min).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_approval_leads_to_minimums_that_the_hpa_follows_across_a_kill_and_to_a_report() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let options =
        EnvironmentOptions { discord: None, ..EnvironmentOptions::both(EventTransport::Connection) };
    let mut env = Environment::without_replicas(options).await.expect("an environment");
    shop(&env).await;
    let namespace = env.cluster.namespace.clone();
    let (quiet, busy) = (prometheus(&namespace, 0.45).await, prometheus(&namespace, 0.85).await);
    let config = env.prometheus_cluster_config(&quiet.url);
    env = env.with_more_config(config).expect("a configuration");
    fs::write(env.folder().join("policy.toml"), default_policy()).expect("a policy");
    env.start().await.expect("a replica");
    env.connected_to_slack().await;
    let before = spec(&env).await;
    let interface = ViaSlack::new(env.slack());

    let said = interface.say("ann", &format!("hpa propose deploy/checkout -n {namespace} -c measured")).await;
    let request = said.request.unwrap_or_else(|| panic!("no request: {}\n{}", said.text, env.logs()));
    let card = wait::until("the card with its picture", || async {
        let content = interface.card(&request)?.content;
        content.blocks.iter().any(|block| block["type"] == "image").then(|| content.read())
    })
    .await;
    for words in ["a minimum of 2 to 40 pods", "USD a month", "If Petrel stops", "2 to 40 pods at 40 % CPU"] {
        assert!(card.contains(words), "'{words}' is not on the card: {card}");
    }
    assert_eq!(spec(&env).await, before, "nothing changes before an approval");
    interface.click("bob", &request, "approve").await;
    env.succeeds(&request).await;
    follows(&env, 5..=6).await;

    // The next process finds a higher load, and a report that is due.
    env.replicas[0].process.kill().await;
    let config = fs::read_to_string(env.config()).expect("the configuration").replace(&quiet.url, &busy.url);
    fs::write(env.config(), format!("{config}\n[watch]\nreport = \"1s\"\n")).expect("a configuration");
    let second = env.start().await.expect("a replica");
    follows(&env, 9..=10).await;
    let report = wait::until("the report", || async {
        let messages = env.slack().messages(&channel_id("ops"));
        messages
            .iter()
            .map(|message| message.content.read())
            .find(|text| text.contains("Without it, replayed"))
    })
    .await;
    assert!(report.contains("saved") && report.contains("Minutes short of CPU"), "{report}");

    let requests = env.ledger.requests().list(&RequestFilter { limit: 9, ..RequestFilter::default() }).await;
    assert_eq!(requests.expect("the requests").len(), 1);
    let filter = EntryFilter { kind: Some("plan.step".into()), limit: 50, ..EntryFilter::default() };
    assert!(env.ledger.audit().entries(&filter).await.expect("the entries").len() >= 2);

    assert_eq!(env.replicas[second].process.terminate().await, Some(0));
    assert_eq!(spec(&env).await, before, "the last replica leaves the resting setting\n{}", env.logs());
}
