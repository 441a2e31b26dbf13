//! Tests the causes that only metrics show, with a real Prometheus.

use super::{alertmanager, prepare_environment};
use diagnosis::Fault;
use jiff::{SignedDuration, Timestamp};
use model::incident::Cause;
use serde_json::json;
use standins::wait;
use std::collections::BTreeMap;
use std::fmt::Write;
use tests::cluster::deployment;
use tests::hook;
use tests::prometheus::Prometheus;

const TOKEN: &str = "other-token-0123456789abcdef";
const WORKLOADS: [&str; 6] = ["front", "orders", "ledger", "db", "busy", "tight"];
const ISTIO: &str = r#"istio_requests_total{reporter="destination",destination_workload_namespace="NS","#;

/// `front` calls `orders`, which calls `ledger`, which calls `db`. Each call shows in another product.
/// Returns each counter with its growth per minute, before the problem and in it.
fn counters() -> Vec<(String, [i64; 2])> {
    let served =
        |name: &str, code: u16| format!(r#"{ISTIO}destination_workload="{name}",response_code="{code}"}}"#);
    let periods = |kind: &str| {
        format!(
            r#"container_cpu_cfs_{kind}periods_total{{namespace="NS",pod="tight-bcdfgh-bcdfg",container="app"}}"#
        )
    };
    let istio = r#"istio_requests_total{reporter="source",source_workload_namespace="NS",source_workload="front",destination_workload_namespace="NS",destination_workload="orders"}"#;
    let linkerd = r#"request_total{direction="outbound",namespace="NS",pod="orders-bcdfgh-bcdfg",dst_namespace="NS",dst_deployment="ledger"}"#;
    let traces = r#"traces_service_graph_request_total{client="ledger",server="db"}"#;
    let mut all = vec![(istio.to_string(), [600, 600])];
    for name in &WORKLOADS[..4] {
        all.extend([(served(name, 200), [600, 480]), (served(name, 503), [0, 120])]);
    }
    all.extend([
        (served("busy", 200), [600, 1800]),
        (linkerd.into(), [600, 600]),
        (traces.into(), [600, 600]),
    ]);
    all.extend([(periods(""), [600, 600]), (periods("throttled_"), [0, 400])]);
    all
}

#[tokio::test]
async fn metrics_lead_to_a_distant_callee_to_load_and_to_throttling() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let env = prepare_environment("").await;
    for name in WORKLOADS {
        let mut object = deployment(name, 1);
        object["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"] = json!({"cpu": "500m"});
        env.cluster.create(object).await.expect("a deployment");
    }
    for name in WORKLOADS {
        env.cluster.ready("Deployment", name, 1).await;
    }
    // The problem began ten minutes ago. The samples go on, so that a slow start does not matter.
    let (now, mut past) = (Timestamp::now(), String::new());
    for (series, [before, since]) in counters() {
        let series = series.replace("\"NS\"", &format!("\"{}\"", env.cluster.namespace));
        for minute in -100..=10_i64 {
            let value = before * (minute.min(-10) + 100) + since * (minute + 10).max(0);
            let _ = writeln!(past, "{series} {value} {}", now.as_second() + 60 * minute);
        }
    }
    let prometheus = Prometheus::with_past(&past).await.expect("a prometheus");
    std::fs::write(env.folder().join("other.token"), TOKEN).expect("a token");
    let intake = "[[intake]]\nname = \"other\"\nkind = \"alertmanager\"\ntoken_file = \"other.token\"\nclusters = [\"measured\"]\n";
    let config = env.prometheus_cluster_config(&prometheus.url) + intake;
    let env =
        env.with_more_config(config).expect("a configuration").start_replicas(1).await.expect("a replica");

    let alerts = ["front", "busy", "tight"].map(|name| {
        let labels = json!({"alertname": "Slow", "cluster": "measured", "namespace": env.cluster.namespace, "deployment": name});
        hook::alert(labels, now - SignedDuration::from_mins(5), None)
    });
    let body = hook::message(&alerts).to_string().into_bytes();
    let (status, answer) =
        alertmanager(&env).post("/hook/alertmanager/other", TOKEN, body).await.expect("an answer");
    assert!(status.is_success(), "{answer}");
    // On a slow machine, only a later search gets to the end of the chain in time.
    let is_complete = |[_, front, _]: &[Cause; 3]| front.callee().is_some_and(|callee| callee.name == "db");
    let causes = wait::until("three causes, of which one is db", || async {
        let open = env.ledger.incidents().list(true, 10).await.ok()?;
        let found = open
            .iter()
            .filter_map(|(incident, handling)| Some((incident.group.place(), handling.cause()?.clone())));
        <[Cause; 3]>::try_from(Vec::from_iter(BTreeMap::from_iter(found).into_values()))
            .ok()
            .filter(is_complete)
    })
    .await;
    let [busy, _, tight] = &causes;
    assert!(matches!(busy.finding.fault, Fault::Load { times } if (times - 3.0).abs() < 0.1), "{busy:?}");
    assert_eq!((tight.word(), tight.container()), ("cpu-limit", Some("app")));

    let charts = wait::until("the charts of errors and load", || async {
        let open = env.ledger.incidents().list(true, 10).await.ok()?;
        let seen: Option<Vec<_>> = open.into_iter().map(|(_, handling)| handling.seen).collect();
        Some(Vec::from_iter(seen?.into_iter().filter_map(|seen| Some(seen.metric?.title))))
    })
    .await;
    for title in ["Deployment front: % of requests that fail", "Deployment busy: requests per minute"] {
        assert!(charts.iter().any(|chart| chart == title), "{charts:?}");
    }
}
