//! Tests `hpa`: proposals from metrics, changes, verification and rollback.

use crate::metric::standin::StandIn;
use crate::runner::environment::{CLUSTER, Environment, NAMESPACE, deployment};
use actions::catalogue::PlanError;
use capacity::load::LoadSource;
use capacity::query::{PeakQuestion, forecast_peak};
use model::{
    Condition, LoadDay, LoadMeasure, Plan, PodChange, RequestState, Risk, SafetyLevel, ScalerSetting,
    StandingPlan,
};
use serde_json::{Value, json};
use std::f64::consts::TAU;
use std::time::Duration;

/// Returns the CPU cores in use at a time of the day, with random noise.
fn cores(at: i64, noise: f64) -> f64 {
    let wobble = ((at / 300).wrapping_mul(2_654_435_761) % 1000) as f64 / 500.0 - 1.0;
    (3.0 + 2.0 * ((at % 86_400) as f64 / 86_400.0 * TAU).sin()) * (1.0 + noise * wobble)
}

/// Starts a Prometheus stand-in. The stand-in returns the CPU use of [`cores`], HTTP requests that
/// need 2m of CPU each, and twelve replicas.
pub async fn prometheus(noise: f64) -> StandIn {
    multiplied(noise, |_| 1.0).await
}

/// Starts a Prometheus stand-in without any series.
pub async fn empty_prometheus() -> StandIn {
    StandIn::start(no_series).await
}

fn no_series(line: &str) -> (u16, String) {
    let kind = if line.contains("start=") { "matrix" } else { "vector" };
    (200, json!({"status": "success", "data": {"resultType": kind, "result": []}}).to_string())
}

/// Like [`prometheus`], with a factor for the load at each time.
async fn multiplied(noise: f64, factor: impl Fn(i64) -> f64 + Send + Sync + 'static) -> StandIn {
    StandIn::start(move |line| {
        if !line.contains("start=") {
            return no_series(line);
        }
        let cores = |at: i64, noise: f64| cores(at, noise) * factor(at);
        let number = |name: &str| -> i64 {
            let after = line.split(&format!("{name}=")).nth(1).expect("a range");
            after.split(['&', ' ']).next().and_then(|text| text.parse().ok()).expect("a number")
        };
        let value = |at: i64| match line {
            line if line.contains("http_requests_total") => (cores(at, noise) - 0.3) / 0.002,
            line if line.contains("kube_deployment_") => 12.0,
            _ => cores(at, noise),
        };
        let moments = (number("start")..=number("end")).step_by(number("step") as usize);
        let points: Vec<String> = moments.map(|at| format!(r#"[{at},"{}"]"#, value(at))).collect();
        let data = format!(
            r#"{{"resultType":"matrix","result":[{{"metric":{{}},"values":[{}]}}]}}"#,
            points.join(",")
        );
        (200, format!(r#"{{"status":"success","data":{data}}}"#))
    })
    .await
}

async fn shop(env: &Environment, hpa: Option<Value>) {
    let mut checkout = deployment("checkout", 6, "shop/app:1");
    checkout["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "500m"}, "limits": {"cpu": "1"}});
    // This annotation keeps the practice cluster's own autoscaler idle.
    checkout["spec"]["template"]["metadata"]["annotations"] = json!({"practice.petrel.dev/cpu": "300m"});
    env.practice.apply(checkout);
    if let Some(spec) = hpa {
        env.practice.apply(json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "checkout-hpa", "namespace": NAMESPACE}, "spec": spec}));
    }
    env.practice.settled().await;
}

fn generous() -> Value {
    let target = json!({"type": "Utilization", "averageUtilization": 40});
    json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "checkout"},
        "minReplicas": 2, "maxReplicas": 40, "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]})
}

fn spec(env: &Environment, name: &str) -> Option<Value> {
    let hpa = env.practice.get("autoscaling/v2", "HorizontalPodAutoscaler", Some(NAMESPACE), name)?;
    Some(hpa["spec"].clone())
}

async fn plan(env: &Environment, line: &str, at: &str) -> Result<Plan, PlanError> {
    env.plan_at(line, at.parse().expect("a time")).await.1
}

#[tokio::test]
async fn a_proposal_starts_a_standing_plan_and_a_second_one_keeps_its_way_back() {
    let env = Environment::with_prometheus("runner_hpa", &prometheus(0.9).await.url).await;
    shop(&env, Some(generous())).await;
    let before = spec(&env, "checkout-hpa").expect("the HPA");
    let _runner = env.runner("w1").await;
    let line = "hpa propose deploy/checkout --min 4 --max 30 --safety high";
    let id = env.ask(line).await;
    env.ends(id, RequestState::Succeeded).await;
    let plans = env.ledger.standing().active(None).await.unwrap();
    let [StandingPlan::Pods(standing)] = plans.as_slice() else { panic!("{plans:?}") };
    let (request, terms) = (&standing.request, &standing.terms);
    assert_eq!((*request, terms.safety, terms.hours), (id, SafetyLevel::High, None));
    assert_eq!(terms.rest, ScalerSetting { min: 4, max: 30, target: Some(40), down_window_s: None });
    assert!(env.refused(line).await.contains("already has this standing plan"));

    let second = env.planned("hpa propose deploy/checkout --hours 8", |_| {}).await.plan;
    assert_eq!(second.flow.standing[0].of_pods().expect("a plan of pods").previous, terms.previous);
    env.ends(env.ask("hpa rollback deploy/checkout").await, RequestState::Succeeded).await;
    assert_eq!(spec(&env, "checkout-hpa"), Some(before));
    assert!(env.refused("hpa rollback deploy/checkout").await.contains("has no standing plan"));
}

#[tokio::test]
async fn the_mean_pods_of_a_workload_leave_out_a_past_prepare() {
    let prometheus = empty_prometheus().await;
    let env = Environment::with_prometheus("runner_prepared_mean", &prometheus.url).await;
    env.deployment("web", 3).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("prepare ns/shop --load 3x --for 4h --no-nodes").await;
    crate::runner::plans::paused(&env, id).await;
    let began = env.ledger.now().as_second();
    env.advance(Duration::from_hours(5));
    env.end(id).await;
    env.advance(Duration::from_hours(2));

    let now = env.ledger.now();
    let days = [LoadDay::SECONDS, 0].map(|ago| {
        let mut day = LoadDay::around(now.as_second() - ago);
        let (start, step) = (day.start(), LoadMeasure::Pods.step());
        let pods = |at: i64| (at, if (began + 60..began + 4 * 3600).contains(&at) { 9.0 } else { 3.0 });
        day.add(LoadMeasure::Pods, "", (1..=LoadDay::SECONDS / step).map(|count| pods(start + count * step)));
        ("shop/Deployment/web".to_string(), day)
    });
    env.ledger.inventory().store_load_days(CLUSTER, &days).await.expect("stored");
    let source = LoadSource { cluster: &env.cluster(), ledger: Some(&env.ledger) };
    let web = model::Kind::Deployment.object(Some(NAMESPACE), "web");
    assert_eq!(source.summary(&web, now).await.expect("a summary").pods, 3.0);
}

#[tokio::test]
async fn in_production_at_least_two_replicas_are_proposed_unless_asked_otherwise() {
    // One pod can carry this load.
    let quiet = multiplied(0.02, |_| 0.02).await;
    let env = Environment::with_prometheus("runner_hpa_two", &quiet.url).await;
    shop(&env, None).await;
    let least = async |env: &Environment, line: &str| {
        let plan = plan(env, line, "2026-11-21T12:00:00Z").await.expect("a proposal");
        let model::Step::Create { body, .. } = &plan.steps[0] else { panic!("{:?}", plan.steps) };
        body["spec"]["minReplicas"].clone()
    };
    assert_eq!(least(&env, "hpa propose deploy/checkout").await, 2);
    assert_eq!(least(&env, "hpa propose deploy/checkout --min 1").await, 1);
    let staging = env.configured(|config| config.labels = [("production".into(), "false".into())].into());
    assert_eq!(least(&staging, "hpa propose deploy/checkout").await, 1);
}

#[tokio::test]
async fn a_minimum_for_which_the_nodes_have_no_room_is_a_high_risk() {
    let env = Environment::with_prometheus("runner_hpa_room", &prometheus(0.02).await.url).await;
    shop(&env, None).await;
    let line = "hpa propose deploy/checkout --min 500";
    let plan = plan(&env, line, "2026-11-21T12:00:00Z").await.expect("a proposal");
    assert_eq!(plan.risk, Risk::High, "{:?}", plan.blast);
    assert!(plan.blast.note_lines().concat().contains("will wait for other nodes"), "{:?}", plan.blast);
}

#[tokio::test]
async fn a_missing_autoscaler_is_created_and_its_rollback_deletes_it() {
    let env = Environment::with_prometheus("runner_hpa_new", &prometheus(0.02).await.url).await;
    shop(&env, None).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("hpa propose deploy/checkout --load qps").await;
    env.ends(id, RequestState::Succeeded).await;
    assert!(spec(&env, "checkout").is_some());
    let facts = env.view(id).await.request.plan.blast.facts;
    let learnt = facts.iter().find(|(label, _)| label == "CPU per load").expect("what a request costs");
    assert!(learnt.1.starts_with("2.0m per unit of load, 25m for an idle pod"), "{learnt:?}");
    let back = env.ask("hpa rollback deploy/checkout").await;
    env.ends(back, RequestState::Succeeded).await;
    assert_eq!(spec(&env, "checkout"), None);
}

#[tokio::test]
async fn a_rollback_restores_the_autoscaler_from_before_a_daily_schedule() {
    let env = Environment::new("runner_hpa_rollback").await;
    shop(&env, None).await;
    let rollback = async |pointer: &str, value: Value| {
        let mut previous = generous();
        *previous.pointer_mut(pointer).expect("a field") = value;
        let annotations = json!({"petrel.dev/previous-hpa": previous.to_string()});
        // The minimum and the maximum keep the workload at its 6 replicas.
        let mut spec = generous();
        spec["minReplicas"] = json!(6);
        spec["maxReplicas"] = json!(6);
        env.practice.apply(json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "checkout-hpa", "namespace": NAMESPACE, "annotations": annotations},
            "spec": spec}));
        plan(&env, "hpa rollback deploy/checkout", "2026-11-21T12:00:00Z").await
    };
    let fewer = rollback("/maxReplicas", json!(2)).await.expect("a plan");
    assert_eq!((fewer.risk, fewer.blast.pods, fewer.blast.change), (Risk::Medium, 4, PodChange::Removed));
    let more = rollback("/minReplicas", json!(9)).await.expect("a plan");
    assert_eq!((more.risk, more.blast.pods, more.blast.change), (Risk::Low, 3, PodChange::Added));
    // Anyone who can edit the HPA can write the annotation.
    let other = rollback("/scaleTargetRef/name", json!("payroll")).await.expect("a plan");
    assert!(!json!(other.steps).to_string().contains("payroll"), "{:?}", other.steps);
}

#[tokio::test]
async fn a_new_autoscaler_says_how_many_of_the_running_pods_it_removes() {
    let env = Environment::with_prometheus("runner_hpa_removes", &prometheus(0.02).await.url).await;
    shop(&env, None).await;
    let mut scaled = env.get("Deployment", "checkout").expect("it");
    scaled["spec"]["replicas"] = json!(60);
    env.practice.apply(scaled);
    let plan = env.planned("hpa propose deploy/checkout --load qps", |_| {}).await.plan;
    let before = ("Before".to_string(), "60 pods regardless of load".to_string());
    assert!(plan.blast.facts.contains(&before), "{:?}", plan.blast);
    assert!(plan.blast.note_lines().iter().any(|note| note.contains("of the 60 pods")), "{:?}", plan.blast);
}

#[tokio::test]
async fn an_autoscaler_can_also_scale_by_the_forecast() {
    let env = Environment::with_prometheus("runner_hpa_external", &prometheus(0.02).await.url).await;
    shop(&env, Some(generous())).await;
    let before = spec(&env, "checkout-hpa").expect("the HPA");
    let _runner = env.runner("w1").await;
    let id = env.ask("hpa propose deploy/checkout --load qps --external predicted_qps").await;
    env.ends(id, RequestState::Succeeded).await;
    let after = spec(&env, "checkout-hpa").expect("the HPA");
    let labels = json!({"workload": "checkout", "kind": "Deployment", "metric": "qps"});
    let metric = &after["metrics"][1]["external"];
    assert_eq!(metric["metric"], json!({"name": "predicted_qps", "selector": {"matchLabels": labels}}));
    // Each HTTP request needs 2m of CPU. An idle pod uses 25m of its 500m CPU request.
    let carries = metric["target"]["averageValue"].as_str().expect("a value").trim_end_matches('m');
    let (carries, expected) = (carries.parse::<f64>().expect("a number") / 1000.0, (500.0 - 25.0) / 2.0);
    assert!((carries / expected - 1.0).abs() < 0.1, "{carries} for {expected}");
    assert_eq!(after["minReplicas"], before["minReplicas"]);
    let notes = env.view(id).await.request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("does not read external metrics yet")), "{notes:?}");

    let back = env.ask("hpa rollback deploy/checkout").await;
    env.ends(back, RequestState::Succeeded).await;
    assert_eq!(spec(&env, "checkout-hpa"), Some(before));
}

#[tokio::test]
async fn the_autoscaler_must_read_the_forecast_if_the_cluster_has_external_metrics() {
    let env = Environment::with_prometheus("runner_hpa_adapter", &prometheus(0.02).await.url).await;
    // This definition adds the API group to discovery, as an adapter such as KEDA does.
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    env.practice.apply(json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "queues.external.metrics.k8s.io"},
        "spec": {"group": "external.metrics.k8s.io", "scope": "Namespaced",
            "names": {"plural": "queues", "kind": "Queue"},
            "versions": [{"name": "v1beta1", "served": true, "storage": true, "schema": schema}]}}));
    shop(&env, Some(generous())).await;
    let line = "hpa propose deploy/checkout --load qps --external predicted_qps";
    let conditions = plan(&env, line, "2026-11-21T12:00:00Z").await.expect("a plan").verify.conditions;
    let Some(Condition::Field { object, pointer, equals }) = conditions.last() else {
        panic!("{conditions:?}")
    };
    assert_eq!(object.name, "checkout-hpa");
    assert_eq!(pointer, "/status/currentMetrics/1/external/metric/name");
    assert_eq!(equals, "predicted_qps");
}

#[tokio::test]
async fn an_outage_of_the_metrics_api_does_not_undo_a_change_and_the_result_says_so() {
    let env = Environment::new("runner_hpa_no_metrics").await;
    // The practice cluster has no values for this metric.
    let mut blind = generous();
    blind["metrics"] = json!([{"type": "External", "external": {"metric": {"name": "queue"},
        "target": {"type": "Value", "value": "1"}}}]);
    shop(&env, Some(blind)).await;
    env.practice.faults().fail_only("metrics.k8s.io/v1beta1/nodes");
    env.practice.faults().fail_share(1.0, 503);
    let object =
        model::ObjectRef::new("autoscaling/v2", "HorizontalPodAutoscaler", Some(NAMESPACE), "checkout-hpa");
    let _runner = env.runner("w1").await;
    let id = env
        .ask_with("restart deploy/checkout", |plan| {
            plan.verify.conditions = vec![Condition::ScalingActive { object }]
        })
        .await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert!(note.ends_with("because the metrics API is down"), "{note}");
}

#[tokio::test]
async fn there_is_no_proposal_without_recent_samples() {
    let last: jiff::Timestamp = "2026-11-20T11:00:00Z".parse().unwrap();
    let prometheus = multiplied(0.02, move |at| if at > last.as_second() { f64::NAN } else { 1.0 }).await;
    let env = Environment::with_prometheus("runner_hpa_stale", &prometheus.url).await;
    shop(&env, None).await;
    let refused = plan(&env, "hpa propose deploy/checkout", "2026-11-21T12:00:00Z").await.unwrap_err();
    assert!(refused.to_string().contains("has no CPU usage of Deployment checkout"), "{refused}");
}

#[tokio::test]
async fn the_peak_for_an_autoscaler_lies_in_the_future() {
    let env = Environment::with_prometheus("runner_hpa_peak", &prometheus(0.02).await.url).await;
    shop(&env, None).await;
    let (target, horizon) = ("deploy/checkout", std::time::Duration::from_mins(2));
    let question = PeakQuestion { namespace: NAMESPACE, target, metric: "cpu", horizon, quantile: 0.5 };
    let now = "2026-11-21T12:00:07Z".parse().unwrap();
    let peak =
        forecast_peak(capacity::load::LoadSource { cluster: &env.cluster(), ledger: None }, question, now)
            .await
            .unwrap();
    assert!((1..=120).contains(&(peak.at - now.as_second())), "{peak:?}");
}

#[tokio::test]
async fn planning_again_gives_the_same_plan() {
    let env = Environment::with_prometheus("runner_hpa_same", &prometheus(0.02).await.url).await;
    shop(&env, Some(generous())).await;
    let at = "2026-11-21T12:00:07Z";
    let planned = async || {
        let (ask, plan) = env.plan_at("hpa propose deploy/checkout", at.parse().expect("a time")).await;
        // The annotation of the autoscaler names the request.
        let plan = plan.expect("a plan");
        json!([plan.steps, plan.undo, plan.flow, plan.verify]).to_string().replace(&ask.key, "ID")
    };
    assert_eq!(planned().await, planned().await);
}

#[tokio::test]
async fn an_autoscaler_with_other_metrics_keeps_them_and_a_missing_prometheus_is_reported() {
    let env = Environment::with_prometheus("runner_hpa_other", &prometheus(0.02).await.url).await;
    let mut memory = generous();
    memory["metrics"][0]["resource"]["name"] = "memory".into();
    shop(&env, Some(memory)).await;
    let at = "2026-11-21T12:00:00Z";
    let terms = plan(&env, "hpa propose deploy/checkout", at).await.expect("a plan").flow.standing.remove(0);
    let terms = terms.of_pods().expect("a plan of pods");
    // Twelve pods have served three cores on average.
    assert_eq!((terms.targets, terms.rest.target), (None, None));
    assert!((Some(45)..=Some(60)).contains(&terms.usual_percent), "{terms:?}");
    let unmeasured = Environment::new("runner_hpa_unmeasured").await;
    shop(&unmeasured, Some(generous())).await;
    let refused = plan(&unmeasured, "hpa propose deploy/checkout", at).await.unwrap_err().to_string();
    assert!(refused.contains("no Prometheus is configured for cluster prod"), "{refused}");
}
