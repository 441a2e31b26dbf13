//! Tests the stored load history and the advice on sizes, with a real Prometheus.

use capacity::load::{LoadSource, SizeFinding, sizings};
use serde_json::json;
use standins::wait;
use std::{fmt::Write, time::Duration};
use tests::console::Console;
use tests::environment::{Environment, EnvironmentOptions, token};
use tests::prometheus::Prometheus;

const HOUR: i64 = 3600;
const STEP: i64 = 120;
const MIB: f64 = 1_048_576.0;

/// Returns 40 hours of load. `checkout` has two pods that each use 300m and 100Mi. They were replaced
/// 10 hours ago. Nothing was scraped from 30 to 25 hours ago. `mailer` is throttled, and was killed.
/// `stopped` has no replicas.
fn past(namespace: &str, now: i64) -> String {
    let mut text = String::new();
    let mut series = |name: &str, pod: &str, more: &str, hours_ago: [i64; 2], value: &dyn Fn(f64) -> f64| {
        let [start, end] = hours_ago.map(|hours| now - hours * HOUR);
        let is_scraped = |at: &i64| !(now - 30 * HOUR..now - 25 * HOUR).contains(at);
        for at in (start..=end).step_by(STEP as usize).filter(is_scraped) {
            let value = value((at - start) as f64);
            let _ = writeln!(
                text,
                r#"{name}{{namespace="{namespace}",pod="{pod}",container="app"{more}}} {value} {at}"#
            );
        }
    };
    let (mailer, always) = ("mailer-6b7c8d9f5-b9w7z", [40, 0]);
    for (pod, life, cores) in [
        ("checkout-7d9f8c5b4-x2k4q", [40, 10], 0.3),
        ("checkout-7d9f8c5b4-b9w7z", [40, 10], 0.3),
        ("checkout-5c6f8d9b7-m4n5p", [10, 0], 0.3),
        ("checkout-5c6f8d9b7-q6r7s", [10, 0], 0.3),
        (mailer, always, 0.1),
    ] {
        for scraper in [r#",job="kubelet""#, r#",job="old-kubelet""#] {
            series("container_cpu_usage_seconds_total", pod, scraper, life, &|seconds| cores * seconds);
            series("container_memory_working_set_bytes", pod, scraper, life, &|_| 100.0 * MIB);
        }
    }
    series("container_cpu_cfs_periods_total", mailer, "", always, &|seconds| 10.0 * seconds);
    series("container_cpu_cfs_throttled_periods_total", mailer, "", always, &|seconds| 5.0 * seconds);
    series("kube_pod_container_resource_limits", mailer, r#",resource="cpu""#, always, &|_| 0.2);
    series("kube_pod_container_resource_limits", mailer, r#",resource="memory""#, always, &|_| 128.0 * MIB);
    // The restart lies between the last scrape of one hour and the first of the next.
    let killed_after = (21 * HOUR - now % HOUR) as f64;
    series("kube_pod_container_status_restarts_total", mailer, "", always, &|seconds| {
        f64::from(seconds > killed_after)
    });
    series(
        "kube_pod_container_status_last_terminated_reason",
        mailer,
        r#",reason="OOMKilled""#,
        [20, 0],
        &|_| 1.0,
    );
    for at in (now - 40 * HOUR..=now).step_by(STEP as usize) {
        let _ = writeln!(
            text,
            r#"kube_deployment_spec_replicas{{namespace="{namespace}",deployment="stopped"}} 0 {at}"#
        );
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_survives_rollouts_and_prometheus_and_all_advice_agrees() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let env = Environment::without_replicas(EnvironmentOptions::default()).await.expect("an environment");
    let (namespace, now) = (env.cluster.namespace.clone(), jiff::Timestamp::now());
    let small = json!({"cpu": "200m", "memory": "128Mi"});
    for (name, replicas, resources) in [
        ("checkout", 2, json!({"requests": {"cpu": "1", "memory": "128Mi"}})),
        ("mailer", 1, json!({"requests": small, "limits": small})),
        ("stopped", 0, json!({"requests": small})),
    ] {
        let mut object = tests::cluster::deployment(name, replicas);
        object["spec"]["template"]["spec"]["containers"][0]["resources"] = resources;
        env.cluster.create(object).await.expect("a deployment");
    }
    let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 30}});
    let hpa = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "checkout"},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "checkout"},
        "minReplicas": 2, "maxReplicas": 10, "metrics": [{"type": "Resource", "resource": cpu}]}});
    env.cluster.create(hpa).await.expect("an HPA");
    let prometheus = Prometheus::with_past(&past(&namespace, now.as_second())).await.expect("a prometheus");
    let config = env.prometheus_cluster_config(&prometheus.url);
    let mut env = env.with_more_config(config).expect("a configuration");
    env.start().await.expect("a replica");

    let all = wait::until("the summaries", || async {
        let mut all = sizings(&env.ledger, "measured", Some(&namespace)).await.expect("the sizes");
        all.sort_by(|a, b| a.workload.name.cmp(&b.workload.name));
        all.first().is_some_and(|checkout| checkout.advice.is_ok()).then_some(all)
    })
    .await;
    let [checkout, mailer, stopped] = all.as_slice() else { panic!("{all:?}") };
    assert!((33..=35).contains(&checkout.load.hours), "the gap is unknown: {:?}", checkout.load);
    assert!(
        (checkout.load.mean.cores - 0.6).abs() < 0.02 && (checkout.pods() - 2.0).abs() < 0.05,
        "{checkout:?}"
    );
    let advice = checkout.advice.as_ref().expect("advice").words().join(", ");
    assert_eq!(advice, "cpu 1 → 430m, cpu target 30 % → 70 %");
    let starved = mailer.advice.as_ref().expect("advice");
    assert_eq!(starved.finding, SizeFinding::OutOfMemory);
    assert_eq!(
        starved.words(),
        ["cpu 200m → 300m", "cpu limit 200m → 300m", "memory 128Mi → 240Mi", "memory limit 128Mi → 240Mi"]
    );
    assert!(stopped.advice.is_err() && stopped.used() == Some(Default::default()), "{stopped:?}");

    let ann = Console::sign_in(&env.replicas[0].base, &token("ann")).await.expect("signed in");
    let said =
        ann.say(&format!("rightsize deploy/checkout -n {namespace} -c measured")).await.expect("an answer");
    assert!(said.text.contains(&advice), "{}", said.text);

    let read = |prometheus: serde_json::Value| {
        let config = serde_json::from_value(json!({"name": "measured", "prometheus": prometheus}));
        cluster::Clusters::new(vec![config.expect("a configuration")]).get("measured").expect("the cluster")
    };
    let cluster = read(json!({"url": prometheus.url}));
    let live = LoadSource { cluster: &cluster, ledger: None };
    let minutes =
        live.minutes(&stopped.workload, "cpu", now, Duration::from_hours(3)).await.expect("the load");
    assert_eq!(minutes.values().sum(), 0.0);
    let summary = live.summary(&checkout.workload, now).await.expect("a summary");
    assert_eq!(capacity::load::advise(&checkout.size, &summary).expect("advice").words().join(", "), advice);

    // These labels select no series, as if Prometheus had lost them.
    let cluster = read(json!({"url": prometheus.url, "labels": {"lost": "yes"}}));
    let source = LoadSource { cluster: &cluster, ledger: Some(&env.ledger) };
    let minutes =
        source.minutes(&checkout.workload, "cpu", now, Duration::from_hours(48)).await.expect("the load");
    let cores = |hours_ago: usize| minutes.values()[(48 - hours_ago) * 60];
    assert!(
        [35, 20, 5].map(cores).iter().all(|cores| (cores - 0.6).abs() < 0.01),
        "{:?}",
        [35, 20, 5].map(cores)
    );
    assert!(cores(45).is_nan() && cores(27).is_nan());
}

type ValueAt<'a> = &'a dyn Fn(i64) -> f64;

/// Returns six hours of a pod on `node-1` with an init container and a native sidecar, which was
/// killed at 64Mi.
fn past_with_sidecar(now: i64) -> String {
    let (memory, cpu) = (r#",resource="memory""#, r#",resource="cpu""#);
    let all: [(&str, &str, &str, ValueAt<'_>); 9] = [
        ("container_memory_working_set_bytes", "proxy", "", &|_| 60.0 * MIB),
        ("kube_pod_container_resource_requests", "app", cpu, &|_| 1.0),
        ("kube_pod_init_container_resource_requests", "proxy", cpu, &|_| 0.25),
        ("kube_pod_init_container_resource_requests", "setup", cpu, &|_| 0.5),
        ("kube_pod_init_container_info", "proxy", r#",restart_policy="Always""#, &|_| 1.0),
        ("kube_pod_init_container_info", "setup", "", &|_| 1.0),
        ("kube_pod_init_container_resource_limits", "proxy", memory, &|_| 64.0 * MIB),
        ("kube_pod_init_container_status_restarts_total", "proxy", "", &|at| f64::from(at > now - 3 * HOUR)),
        ("kube_pod_init_container_status_last_terminated_reason", "proxy", r#",reason="OOMKilled""#, &|_| {
            1.0
        }),
    ];
    let mut text = String::new();
    for (name, container, more, value) in all {
        let labels = format!(r#"namespace="shop",pod="db-0",node="node-1",container="{container}"{more}"#);
        for at in (now - 6 * HOUR..=now).step_by(STEP as usize) {
            let _ = writeln!(text, "{name}{{{labels}}} {} {at}", value(at));
        }
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_has_the_kills_and_the_requests_of_native_sidecars() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    cluster::install_tls();
    let now = jiff::Timestamp::now();
    let prometheus = Prometheus::with_past(&past_with_sidecar(now.as_second())).await.expect("a prometheus");
    let config = serde_json::from_value(json!({"name": "measured", "prometheus": {"url": prometheus.url}}));
    let cluster = cluster::Clusters::new(vec![config.expect("a configuration")]).get("measured").expect("it");
    let db = model::ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "db");
    let summary = LoadSource { cluster: &cluster, ledger: None }.summary(&db, now).await.expect("a summary");
    let (prometheus, scope) =
        (cluster.prometheus().expect("a client"), connect::metric::MetricScope::of(&db));
    let query = prometheus.metric("cpu-requests", scope, Duration::from_mins(1)).expect("a query").promql;
    let requested = prometheus.instant(&query, now).await.expect("an answer").data[0].value;
    assert_eq!((summary.containers["proxy"].killed_at, requested), (Some(64.0 * MIB), 1.25));
}

#[tokio::test(flavor = "multi_thread")]
async fn prices_come_from_opencost_unless_they_are_configured() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    cluster::install_tls();
    let (mut past, now) = (String::new(), ledger::Clock::system().now().as_second());
    for (resource, node, price) in
        [("cpu", "a", 0.25), ("cpu", "b", 0.75), ("gpu", "a", 0.0), ("ram", "a", 0.125)]
    {
        let _ = writeln!(past, r#"node_{resource}_hourly_cost{{node="{node}"}} {price} {now}"#);
    }
    let prometheus = Prometheus::with_past(&past).await.expect("a prometheus");
    for (is_configured, expected) in [(false, (0.5, 0.125, 1.0)), (true, (0.03, 0.004, 1.0))] {
        let config =
            serde_json::from_value(json!({"name": "measured", "prometheus": {"url": prometheus.url}}));
        let clusters = cluster::Clusters::new(vec![config.expect("a configuration")]);
        let prices = model::Prices { is_configured, ..Default::default() };
        clusters.set_capacity(cluster::CapacitySettings { prices, ..Default::default() });
        let cluster = clusters.get("measured").expect("the cluster");
        cluster.renew_prices().await.expect("an answer");
        let prices = cluster.capacity().prices.clone();
        assert_eq!((prices.core_hour, prices.gib_hour, prices.gpu_hour), expected);
    }
}

/// Returns four days in which `checkout` has 8 pods that use 1 to 3 cores together in a daily wave, and
/// `mailer` one pod that uses 100m.
fn past_with_wave(namespace: &str, now: i64) -> String {
    let mut text = String::new();
    let checkout = ["b", "c", "d", "f", "g", "h", "j", "k"]
        .map(|end| (format!("checkout-7d9f8c5b4-x2k4{end}"), 0.25, 0.125));
    let pods = [checkout.as_slice(), &[("mailer-6b7c8d9f5-b9w7z".into(), 0.1, 0.0)]].concat();
    for name in ["container_cpu_usage_seconds_total", "container_memory_working_set_bytes"] {
        for (pod, mean, swing) in &pods {
            for seconds in (0..=96 * HOUR).step_by(STEP as usize) {
                let per_radian = 86_400.0 / std::f64::consts::TAU;
                let used = mean * seconds as f64 + swing * per_radian * (seconds as f64 / per_radian).sin();
                let (value, at) =
                    (if name.contains("cpu") { used } else { 100.0 * MIB }, now - 96 * HOUR + seconds);
                let _ = writeln!(
                    text,
                    r#"{name}{{namespace="{namespace}",pod="{pod}",container="app"}} {value} {at}"#
                );
            }
        }
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn petrel_capacity_shows_sizes_and_plans_with_only_a_kubeconfig() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = tests::cluster::Cluster::practice("eu", folder.path(), 3).await.expect("a cluster");
    for (name, replicas, cpu) in [("checkout", 8, "480m"), ("mailer", 1, "1")] {
        let mut object = tests::cluster::deployment(name, replicas);
        object["spec"]["template"]["spec"]["containers"][0]["resources"] =
            json!({"requests": {"cpu": cpu, "memory": "128Mi"}});
        cluster.create(object).await.expect("a deployment");
        cluster.ready("Deployment", name, replicas).await;
    }
    let past = past_with_wave(&cluster.namespace, ledger::Clock::system().now().as_second());
    let prometheus = Prometheus::with_past(&past).await.expect("a prometheus");
    let run = async |out: &str, more: &[&str]| {
        let mut command = tokio::process::Command::new(tests::process::program("petrel"));
        command.args(["capacity", "--prometheus", &prometheus.url, "--out", out]).args(more);
        let output = command
            .current_dir(folder.path())
            .env("KUBECONFIG", &cluster.kubeconfig)
            .output()
            .await
            .expect("petrel");
        let [printed, errors] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        (printed, errors, std::fs::read_to_string(folder.path().join(out)).unwrap_or_default())
    };

    let (printed, errors, file) = run("all.json", &[]).await;
    assert!(
        printed.contains("cpu 1 → 120m") && printed.contains("Standing plans would save"),
        "{printed}{errors}"
    );
    let rows: Vec<serde_json::Value> = serde_json::from_str(&file).expect("JSON");
    let row = |name: &str| rows.iter().find(|row| row["name"] == name).expect("the workload");
    assert_eq!(
        (&row("checkout")["state"], &row("checkout")["saving"]),
        (&json!("Right size"), &row("checkout")["plan_saving"])
    );
    // With its memory, the pod costs 22.27 USD for one core, and 2.99 USD for 120m.
    assert_eq!((&row("mailer")["saving"], &row("mailer")["plan_saving"]), (&json!(19.28), &json!(null)));

    let only = ["-n", cluster.namespace.as_str()];
    let (_, errors, page) = run("shop.html", &only).await;
    assert!(page.contains("a standing plan saves") && page.matches("<img").count() == 2, "{errors}");
    let (_, errors, table) = run("shop.csv", &only).await;
    assert!(
        table.starts_with("cluster,namespace,kind,name,state,") && table.contains(",mailer,Too large,"),
        "{table}{errors}"
    );
    assert!(run("shop.pdf", &only).await.1.contains("ends with .csv, .json or .html"));
    assert!(run("none.csv", &["-n", "shpo"]).await.1.contains("there is no namespace shpo"));
}

#[tokio::test(flavor = "multi_thread")]
async fn petrel_capacity_adds_up_no_clusters_of_a_shared_prometheus() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = tests::cluster::Cluster::practice("eu", folder.path(), 1).await.expect("a cluster");
    let (now, mut past) = (ledger::Clock::system().now().as_second(), String::new());
    for name in ["eu", "us"] {
        for at in (now - 600..now + 3600).step_by(60) {
            past += &format!("kube_node_info{{cluster=\"{name}\",node=\"node-1\"}} 1 {at}\n");
        }
    }
    let prometheus = Prometheus::with_past(&past).await.expect("a prometheus");
    let run = async |more: &[&str]| {
        let mut command = tokio::process::Command::new(tests::process::program("petrel"));
        command.args(["capacity", "--prometheus", &prometheus.url]).args(more);
        let output = command.env("KUBECONFIG", &cluster.kubeconfig).output().await.expect("petrel");
        (output.status.success(), String::from_utf8(output.stderr).expect("text"))
    };
    let (has_worked, errors) = run(&[]).await;
    assert!(!has_worked && errors.contains("cluster=eu") && errors.contains("cluster=us"), "{errors}");
    let (has_worked, errors) = run(&["--prometheus-label", "cluster=eu"]).await;
    assert!(has_worked, "{errors}");
}
