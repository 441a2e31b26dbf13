//! Tests the recorder of the load with a real database and a stand-in for Prometheus.

use axum::extract::Query;
use axum::http::StatusCode;
use capacity::load::{last_full_hour, sizings};
use capacity::recorder::LoadRecorder;
use cluster::{Cluster, Clusters};
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, testing};
use model::{Allowance, ContainerSize, KnownObject, LoadSummary, ObjectDetails, SeenObject, SeenObjects};
use serde_json::json;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const HOUR: i64 = 3600;

/// Returns a cluster in which `web-0` uses 200m and 100Mi in one pod. Its Prometheus refuses more
/// than 12 hours at once, and sends `warnings` with each answer.
async fn measured(warnings: &'static [&'static str]) -> Cluster {
    let answer = move |Query(asked): Query<HashMap<String, String>>| async move {
        let [start, end, step] =
            ["start", "end", "step"].map(|name| asked[name].parse::<f64>().unwrap() as i64);
        if end - start > 12 * HOUR {
            let error = json!({"status": "error", "errorType": "execution", "error": "too many samples"});
            return (StatusCode::UNPROCESSABLE_ENTITY, axum::Json(error));
        }
        let value = match asked["query"].as_str() {
            query if query.contains("kube_pod_container") => "NaN",
            query if query.starts_with("count") => "1",
            query if query.contains("cpu_usage") => "0.2",
            _ => "104857600",
        };
        let mut labels = json!({"namespace": "shop", "workload": "Deployment/web-0"});
        if step == HOUR {
            labels["container"] = "app".into();
        }
        let values: Vec<_> = (start..=end).step_by(step as usize).map(|at| json!([at, value])).collect();
        let data = json!({"resultType": "matrix", "result": [{"metric": labels, "values": values}]});
        (StatusCode::OK, axum::Json(json!({"status": "success", "data": data, "warnings": warnings})))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    let config = serde_json::from_value(json!({"name": "prod", "prometheus": {"url": url}})).unwrap();
    Clusters::new(vec![config]).get("prod").unwrap()
}

/// Stores Deployments with the names `web-0`, `web-1` and so on, which request one core.
async fn store_workloads(ledger: &Ledger, count: u128, now: Timestamp) {
    let request = |amount: f64| Allowance { request: Some(amount), limit: None };
    let app = ContainerSize {
        name: "app".into(),
        cpu: request(1.0),
        memory: request(134_217_728.0),
        ..ContainerSize::default()
    };
    let object = |number: u128| KnownObject {
        cluster: "prod".into(),
        kind: "Deployment".into(),
        namespace: Some("shop".into()),
        name: format!("web-{number}"),
        uid: uuid::Uuid::from_u128(number),
        owner: None,
        labels: Default::default(),
        images: Vec::new(),
        details: ObjectDetails {
            desired: Some(1),
            containers: vec![app.clone()],
            ..ObjectDetails::default()
        },
        created_at: now,
        changed_at: now,
        gone_at: None,
    };
    let seen =
        (0..count).map(|number| SeenObject { object: object(number), digest: 0, configurations: Vec::new() });
    let batch = SeenObjects { seen: seen.collect(), gone: Vec::new() };
    let lease =
        ledger.replicas().take_lease("watcher", "test", Duration::from_mins(10)).await.unwrap().unwrap();
    ledger.inventory().store_inventory(&lease, "prod", &batch, now).await.unwrap();
    ledger.inventory().mark_inventory_current("prod", &[], now).await.unwrap();
}

#[tokio::test]
async fn the_recorder_asks_for_less_at_once_stores_no_partial_answer_and_catches_up() {
    cluster::install_tls();
    let ((ledger, _), now) = (testing::fresh("load_recorder").await, Timestamp::now());
    let (mut recorder, whole, partial) =
        (LoadRecorder::default(), measured(&[]).await, measured(&["a store is down"]).await);
    let recorded = async || ledger.inventory().load_period("prod").await.unwrap();
    assert!(!recorder.turn(&ledger, &whole, now).await.unwrap());
    assert_eq!(recorded().await, None, "without an inventory, all workloads would be dropped");

    store_workloads(&ledger, 1, now).await;
    assert!(recorder.turn(&ledger, &whole, now).await.unwrap(), "older days are left");
    let first = recorded().await.unwrap();
    assert!(first.end == last_full_hour(now) && first.start <= first.end - LoadSummary::COVERS, "{first:?}");

    let later = now + SignedDuration::from_hours(30);
    assert!(recorder.turn(&ledger, &partial, later).await.is_err());
    assert_eq!(recorded().await, Some(first));

    LoadRecorder::default().turn(&ledger, &whole, later).await.unwrap();
    assert_eq!(recorded().await.unwrap().end, last_full_hour(later));
    let web = sizings(&ledger, "prod", None).await.unwrap().remove(0);
    assert_eq!((web.load.hours, web.load.containers["app"].hours), (192, 192));
    assert_eq!(web.advice.unwrap().words(), ["cpu 1 → 230m"]);
}

#[tokio::test]
async fn a_thousand_workloads_get_their_advice_from_the_summaries_alone() {
    let ((ledger, _), now) = (testing::fresh("load_thousand").await, Timestamp::now());
    store_workloads(&ledger, 1000, now).await;
    let app = model::ContainerLoad { hours: 192, busy_cores: 0.2, peak_bytes: 1e8, ..Default::default() };
    let containers = [("app".to_string(), app)].into();
    let summary =
        LoadSummary { hours: 192, spread: vec![0.123_456_789; 20], containers, ..Default::default() };
    let all: Vec<_> =
        (0..1000).map(|number| (format!("shop/Deployment/web-{number}"), summary.clone())).collect();
    ledger.inventory().store_load_summaries("prod", 0..HOUR, &all).await.unwrap();
    let began = Instant::now();
    let found = sizings(&ledger, "prod", Some("shop")).await.unwrap();
    eprintln!("read {} workloads in {:?}", found.len(), began.elapsed());
    assert_eq!(found.iter().filter(|one| one.advised().is_some_and(|all| all.cores == 0.23)).count(), 1000);
    assert!(sizings(&ledger, "prod", Some("sho")).await.unwrap().is_empty());
}
