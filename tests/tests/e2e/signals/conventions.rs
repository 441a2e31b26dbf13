//! Finds and judges the signals of the usual products in recorded metrics.

use connect::metric::{ObjectiveSignal, WatchTimes};
use jiff::Timestamp;
use model::{Health, ObjectRef, SignalFigure, Target, WatchedWorkload};
use std::fmt::Write;
use std::ops::Range;
use std::time::Duration;
use tests::prometheus::{Prometheus, are_installed};

/// The number of scrapes, 30 s apart, and the first one after the change.
pub const SCRAPES: i64 = 70;
pub const CHANGED: i64 = 63;
const NEW: Range<i64> = CHANGED..SCRAPES;

/// A product's counter, its labels with `NS`, `NAME` and `POD`, and the labels of good and of
/// failed requests.
type Product = (&'static str, &'static str, [&'static str; 2]);

const IN_POD: &str = r#"namespace="NS",pod="POD""#;
const CLIENT: Product = ("http_requests_total", IN_POD, [r#"code="200""#, r#"code="500""#]);
const OTEL: &str = "http_server_request_duration_seconds_count";
const OTEL_STATUS: [&str; 2] = [r#"http_response_status_code="200""#, r#"http_response_status_code="503""#];
const STATUS: [&str; 2] = [r#"status="200""#, r#"status="502""#];
const OLDER_OTEL: &str = "http_server_duration_milliseconds_count";
const OLDER_STATUS: [&str; 2] = [r#"http_status_code="200""#, r#"http_status_code="500""#];
const OF_COLLECTOR: &str =
    r#"namespace="otel",pod="collector-0",exported_job="NS/NAME",exported_instance="POD""#;
const GRPC: &str = "grpc_server_handled_total";
const RESTARTS: &str = "kube_pod_container_status_restarts_total";
const PRODUCTS: [Product; 16] = [
    CLIENT,
    (GRPC, IN_POD, [r#"grpc_code="OK""#, r#"grpc_code="DEADLINE_EXCEEDED""#]),
    (GRPC, IN_POD, [r#"code="NOT_FOUND""#, r#"code="INTERNAL""#]),
    (OTEL, OF_COLLECTOR, OTEL_STATUS),
    (OLDER_OTEL, OF_COLLECTOR, OLDER_STATUS),
    (OLDER_OTEL, r#"job="NS/NAME",instance="POD""#, OLDER_STATUS),
    ("http_server_duration_count", IN_POD, OLDER_STATUS),
    ("http_request_duration_seconds_count", IN_POD, [r#"status_code="200""#, r#"status_code="500""#]),
    (
        "istio_requests_total",
        r#"reporter="destination",destination_workload_namespace="NS",destination_workload="NAME",pod="POD""#,
        [r#"response_code="200""#, r#"response_code="503""#],
    ),
    (
        "response_total",
        r#"direction="inbound",namespace="NS",pod="POD""#,
        [r#"classification="success",status_code="200""#, r#"classification="failure",status_code="500""#],
    ),
    (OTEL, IN_POD, OTEL_STATUS),
    (OTEL, r#"k8s_namespace_name="NS",k8s_pod_name="POD""#, OTEL_STATUS),
    (OTEL, r#"job="NS/NAME",instance="POD""#, OTEL_STATUS),
    ("http_server_requests_seconds_count", r#"namespace="NS",pod="POD",uri="/orders""#, STATUS),
    (GRPC, IN_POD, [r#"grpc_code="OK""#, r#"grpc_code="Unavailable""#]),
    (
        "nginx_ingress_controller_requests",
        r#"namespace="ingress",exported_namespace="NS",service="controller",exported_service="NAME",pod="POD""#,
        STATUS,
    ),
];

/// Metrics and labels of the kubelet's probes and of scrapes.
const PROBES: [(&str, &str); 6] = [
    ("http_requests_total", r#"code="200",handler="/healthz""#),
    ("http_requests_total", r#"status="2xx",endpoint="http",exported_endpoint="/health/ready""#),
    ("http_request_duration_seconds_count", r#"status_code="200",path="/metrics""#),
    (OTEL, r#"http_response_status_code="200",http_route="/readyz""#),
    (OLDER_OTEL, r#"http_status_code="200",http_target="/api/health""#),
    ("response_total", r#"direction="inbound",status_code="200",target_port="7000",route_name="probe""#),
];

struct Recording {
    first: i64,
    text: String,
}

impl Recording {
    /// Records a counter that grows by the first amount in each scrape before the change. A new pod
    /// then counts from zero, with the second amount. A series exists once it has counted something.
    fn counter(&mut self, metric: &str, labels: &str, (namespace, name): (&str, &str), growth: [f64; 2]) {
        let pods = [("7d9f8c5b4-x2k4q", 0..CHANGED), ("5b6c7d8f9-b9w7z", NEW)];
        for ((suffix, scrapes), growth) in pods.into_iter().zip(growth).filter(|(_, growth)| *growth > 0.0) {
            let labels = labels.replace("NS", namespace).replace("POD", "NAME-SUFFIX");
            let labels = labels.replace("NAME", name).replace("SUFFIX", suffix);
            for (count, scrape) in (1..).zip(scrapes) {
                let (value, at) = (f64::from(count) * growth, self.first + 30 * scrape);
                let _ = writeln!(self.text, "{metric}{{{labels}}} {value} {at}");
            }
        }
    }

    /// Records a series of the new pod of `web`. `value` gets the number of its scrape, from 1.
    fn series(
        &mut self,
        metric: &str,
        labels: &str,
        namespace: &str,
        scrapes: Range<i64>,
        value: impl Fn(f64) -> f64,
    ) {
        let labels = labels.replace("NS", namespace).replace("POD", "web-5b6c7d8f9-b9w7z");
        for (count, scrape) in (1..).zip(scrapes) {
            let (value, at) = (value(f64::from(count)), self.first + 30 * scrape);
            let _ = writeln!(self.text, "{metric}{{{labels}}} {value} {at}");
        }
    }

    /// Records 200 requests per scrape, of which `failed` fail after the change.
    fn requests(&mut self, (metric, labels, [good, bad]): Product, workload: (&str, &str), failed: f64) {
        self.counter(metric, &format!("{labels},{good}"), workload, [200.0, 200.0 - failed]);
        self.counter(metric, &format!("{labels},{bad}"), workload, [0.0, failed]);
    }
}

fn record(first: i64) -> String {
    let mut all = Recording { first, text: String::new() };
    for (index, product) in PRODUCTS.into_iter().enumerate() {
        all.requests(product, (&format!("product-{index}"), "web"), 70.0);
    }
    for (namespace, failed) in [("outage", [70.0, 50.0, 60.0]), ("caller", [70.0, 70.0, 0.0])] {
        for (name, failed) in ["web", "web-api", "cart"].into_iter().zip(failed) {
            all.requests(CLIENT, (namespace, name), failed);
        }
    }
    for namespace in ["good", "slow", "objective"] {
        all.requests(CLIENT, (namespace, "web"), 0.0);
    }
    all.counter("http_request_duration_seconds_count", IN_POD, ("slow", "web"), [200.0, 200.0]);
    all.counter("http_request_duration_seconds_sum", IN_POD, ("slow", "web"), [8.0, 20.0]);
    all.counter("jobs_total", IN_POD, ("objective", "web"), [200.0, 200.0]);
    all.counter("jobs_done_total", IN_POD, ("objective", "web"), [200.0, 100.0]);
    all.counter(CLIENT.0, &format!(r#"{IN_POD},code="500""#), ("quiet", "web"), [1.0, 1.0]);
    all.requests(PRODUCTS[1], ("java", "web"), 0.0);
    all.counter("grpc_server_handled_latency_seconds_count", IN_POD, ("java", "web"), [200.0, 200.0]);
    all.counter("grpc_server_handled_latency_seconds_sum", IN_POD, ("java", "web"), [8.0, 20.0]);
    all.requests((OLDER_OTEL, IN_POD, OLDER_STATUS), ("python", "web"), 0.0);
    let sum = "http_server_duration_milliseconds_sum";
    all.counter(sum, IN_POD, ("python", "web"), [8000.0, 20_000.0]);
    for (index, (metric, labels)) in PROBES.into_iter().enumerate() {
        all.counter(
            metric,
            &format!("{IN_POD},{labels}"),
            (&format!("probed-{index}"), "web"),
            [200.0, 200.0],
        );
    }
    all.requests(CLIENT, ("diluted", "web"), 70.0);
    all.counter(CLIENT.0, &format!("{IN_POD},{}", PROBES[0].1), ("diluted", "web"), [9000.0, 9000.0]);
    let container = format!(r#"{IN_POD},container="app""#);
    for (namespace, kind) in
        [("crashes", ""), ("memory", ""), ("sidecar", "init_"), ("large-sidecar", "init_")]
    {
        let metric = format!("kube_pod_{kind}container_status_restarts_total");
        all.counter(&metric, &container, (namespace, "web"), [1e-9, 1.0]);
        if !kind.is_empty() {
            all.counter(RESTARTS, &container.replace("app", "main"), (namespace, "web"), [1e-9, 1e-9]);
        }
    }
    for (namespace, kind) in [("memory", ""), ("large-sidecar", "init_")] {
        let metric = format!("kube_pod_{kind}container_status_last_terminated_reason");
        all.series(&metric, &format!(r#"{container},reason="OOMKilled""#), namespace, NEW, |_| 1.0);
    }
    // The old pod has 200 requests in each scrape. The new one is scraped only briefly, or is idle.
    let good = format!(r#"{IN_POD},code="200""#);
    for namespace in ["stale", "unscraped", "idle"] {
        all.counter(CLIENT.0, &good, (namespace, "web"), [200.0, 0.0]);
    }
    all.series(CLIENT.0, &good, "stale", CHANGED..CHANGED + 3, |count| 200.0 * count);
    all.series(CLIENT.0, &good, "idle", NEW, |_| 1.0);
    all.requests(CLIENT, ("gauge", "web"), 70.0);
    all.series("http_request_duration_seconds", IN_POD, "gauge", 0..SCRAPES, |_| 0.04);
    record_canaries(&mut all);
    all.text
}

/// Records Rollouts whose stable pod goes on with 19 times as many requests as the new one.
fn record_canaries(all: &mut Recording) {
    let (istio, by_job) = (PRODUCTS[8], PRODUCTS[12]);
    for (namespace, (metric, labels, [good, bad]), [served, failed], stable) in [
        ("canary-bad", CLIENT, [160.0, 40.0], 3800.0),
        ("canary-good", CLIENT, [200.0, 0.0], 3800.0),
        ("canary-preview", CLIENT, [0.0, 0.0], 3800.0),
        ("canary-mesh", istio, [160.0, 40.0], 3800.0),
        ("canary-hidden", by_job, [160.0, 40.0], 3800.0),
        ("canary-large", by_job, [160.0, 40.0], 200.0),
    ] {
        all.counter(metric, &format!("{labels},{good}"), (namespace, "web"), [0.0, served]);
        all.counter(metric, &format!("{labels},{bad}"), (namespace, "web"), [0.0, failed]);
        let old = format!("{labels},{good}").replace("NAME", "web").replace("POD", "web-7d9f8c5b4-x2k4q");
        all.series(metric, &old, namespace, 0..SCRAPES, |count| stable * count);
    }
}

pub fn client(server: &Prometheus) -> connect::metric::Prometheus {
    cluster::install_tls();
    let config = serde_json::from_value(serde_json::json!({"url": server.url})).expect("a configuration");
    connect::metric::Prometheus::new("measured", config)
}

/// Returns the time of the first scrape, so that the watch has just ended, and the times of the watch.
pub fn just_watched() -> (i64, WatchTimes) {
    let first = (Timestamp::now().as_second() / 30 - CHANGED - 6) * 30 - 7;
    let at = |second| Timestamp::from_second(first + 30 * CHANGED + second).expect("a time");
    (first, WatchTimes::new(at(-10), at(10), Duration::from_secs(180)))
}

pub async fn judge(prometheus: &connect::metric::Prometheus, namespace: &str, times: WatchTimes) -> Health {
    let canary = namespace.starts_with("canary").then(|| "5b6c7d8f9".to_string());
    let object = match canary {
        Some(_) => ObjectRef::new("argoproj.io/v1alpha1", "Rollout", Some(namespace), "web"),
        None => ObjectRef::new("apps/v1", "Deployment", Some(namespace), "web"),
    };
    let convention = prometheus.find_signals(&object, times).await.expect("signals").convention;
    let workload = WatchedWorkload { convention, canary, ..WatchedWorkload::new(object) };
    prometheus.judge(&[workload], times, times.end()).await.expect("a judgement").judgement
}

/// Returns the first worse signal with its figures, or else the kind of the judgement.
pub fn summary(judgement: Health) -> String {
    match judgement {
        Health::Worse { found, stays } => {
            let SignalFigure { signal, before, after } = &found.figures[0];
            let stays = stays.map(|why| format!(", {why:?}")).unwrap_or_default();
            format!("{signal:?} {} -> {}{stays}", *before as f64 / 1e6, *after as f64 / 1e6)
        }
        Health::NotWorse(_) => "NotWorse".into(),
        other => format!("{other:?}"),
    }
}

async fn judges_the_recording(server: &Prometheus, times: WatchTimes) {
    let prometheus = client(server);
    let rate = |metric| format!(r#"sum(rate({metric}{{$labels namespace="$namespace"}}[$window]))"#);
    prometheus.set_objectives(vec![ObjectiveSignal {
        name: "jobs".into(),
        workload: Target::new("measured", Some("objective"), "Deployment", "web"),
        allowed: 0.01,
        queries: Some([rate("jobs_done_total"), rate("jobs_total")]),
    }]);
    let products = (0..PRODUCTS.len()).map(|index| (format!("product-{index}"), "Errors 0 -> 0.35"));
    let probed = (0..PROBES.len()).map(|index| (format!("probed-{index}"), "TooLittleTraffic"));
    let others = [
        ("outage", "Errors 0 -> 0.35, Neighbours"),
        ("caller", "Errors 0 -> 0.35"),
        ("diluted", "Errors 0 -> 0.35"),
        ("slow", "Latency 0.04 -> 0.1"),
        ("java", "Latency 0.04 -> 0.1"),
        ("python", "Latency 0.04 -> 0.1"),
        ("objective", r#"Objective("jobs") 0 -> 0.5"#),
        ("crashes", "Restarts 0 -> 5"),
        ("sidecar", "Restarts 0 -> 5"),
        ("memory", "OomKills 0 -> 5"),
        ("large-sidecar", "OomKills 0 -> 5"),
        ("good", "NotWorse"),
        ("quiet", "TooLittleTraffic"),
        ("idle", "TooLittleTraffic"),
        ("unknown", "TooLittleTraffic"),
        ("gauge", "Errors 0 -> 0.35"),
        ("canary-bad", "Errors 0 -> 0.2"),
        ("canary-mesh", "Errors 0 -> 0.2"),
        ("canary-good", "NotWorse"),
        ("canary-preview", "TooLittleTraffic"),
        ("canary-hidden", "TooLittleTraffic"),
        ("canary-large", "Errors 0 -> 0.1"),
        ("stale", "Unreadable"),
        ("unscraped", "Unreadable"),
    ];
    let mut wrong = Vec::new();
    for (namespace, expected) in products.chain(probed).chain(others.map(|(name, is)| (name.into(), is))) {
        let found = summary(judge(&prometheus, &namespace, times).await);
        wrong.extend((found != expected).then(|| format!("{namespace}: {found} instead of {expected}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    // Petrel does not know the purpose of a release by others.
    for (namespace, expected) in
        [("idle", "RequestsEnded"), ("quiet", "TooLittleTraffic"), ("good", "NotWorse")]
    {
        assert_eq!(summary(judge(&prometheus, namespace, times.patient(0)).await), expected);
    }
    let found = prometheus.workloads_with_signals(times.end()).await.expect("the workloads");
    let failing = prometheus.suddenly_failing(Duration::from_secs(30), times.end()).await.expect("a survey");
    let fails = |namespace: &str| failing.contains(&(namespace.into(), "web".into()));
    assert!(fails("outage") && !fails("good"), "{failing:?}");
    // The collector's pod is one of these workloads.
    assert_eq!((found.len(), found["OpenTelemetry"].len()), (7, 11), "{found:?}");
    assert!(found["Prometheus client"].contains("outage/web-api"), "{found:?}");
}

#[tokio::test]
async fn the_usual_metrics_judge_a_change_without_configuration() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let (first, times) = just_watched();
    judges_the_recording(&Prometheus::with_past(&record(first)).await.expect("a prometheus"), times).await;
}

#[tokio::test]
async fn victoria_metrics_gives_the_same_judgements() {
    if !are_installed(["victoria-metrics"]) {
        return eprintln!("skipped: victoria-metrics is not installed (./dev test installs it)");
    }
    let (first, times) = just_watched();
    judges_the_recording(&Prometheus::victoria_metrics(&record(first)).await.expect("a server"), times).await;
}

/// VictoriaMetrics replaces the points of the last 30 s by the one before them.
#[tokio::test]
async fn victoria_metrics_does_not_turn_one_restart_into_two() {
    if !are_installed(["victoria-metrics"]) {
        return eprintln!("skipped: victoria-metrics is not installed (./dev test installs it)");
    }
    // The restart is in the last step that is older than 30 s, and another step has ended since.
    let now = Timestamp::now().as_second();
    let (step, settled) = (30, (now - 30).div_euclid(30) * 30);
    let mut all = Recording { first: settled - step * (CHANGED + 4) - 7, text: String::new() };
    let labels = format!(r#"{IN_POD},container="app""#);
    all.series(RESTARTS, &labels, "shop", CHANGED..CHANGED + 6, |count| f64::from(count >= 5.0));
    let server = Prometheus::victoria_metrics(&all.text).await.expect("a server");
    let ready = Timestamp::from_second(settled - 5 * step + 3).expect("a time");
    let times = WatchTimes::new(ready, ready, Duration::from_secs(180));
    assert_eq!(judge(&client(&server), "shop", times).await, Health::TooLittleTraffic);
}
