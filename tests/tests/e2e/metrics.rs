//! Tests forecasts with metrics from a real Prometheus, in chat and for autoscalers.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
};
use serde_json::Value;
use standins::slack::channel_id;
use standins::wait;
use std::{f64::consts::TAU, fmt::Write, path::Path};
use tests::console::Console;
use tests::environment::{Environment, EnvironmentOptions, EventTransport, token};
use tests::interface::{Interface, ViaSlack};
use tests::prometheus::Prometheus;

const DAYS: i64 = 15;
const STEP: i64 = 120;

/// Returns the history of two `checkout` pods as OpenMetrics text. Together they use 1.2 cores on
/// average, with a daily cycle that peaks at noon UTC. Petrel must ignore the pod of
/// `checkout-api`. Memory has only three hours of history.
fn past(namespace: &str) -> String {
    let now = jiff::Timestamp::now().as_second() / STEP * STEP;
    let pods = [
        ("checkout-7d9f8c5b4-x2k4q", 0.6),
        ("checkout-7d9f8c5b4-b9w7z", 0.6),
        ("checkout-api-7d9f8c5b4-b9w7z", 50.0),
    ];
    let mut text = String::new();
    for (pod, cores) in pods {
        let labels = format!("{{namespace=\"{namespace}\",pod=\"{pod}\",container=\"app\"}}");
        let mut used = 0.0;
        for at in (now - DAYS * 86_400..=now).step_by(STEP as usize) {
            let hour = at.rem_euclid(86_400) as f64 / 3600.0;
            used += cores * (1.0 + 0.33 * ((hour - 12.0) / 24.0 * TAU).cos()) * STEP as f64;
            let _ = writeln!(text, "container_cpu_usage_seconds_total{labels} {used:.3} {at}");
        }
        for at in (now - 3 * 3600..=now).step_by(STEP as usize) {
            let _ = writeln!(text, "container_memory_working_set_bytes{labels} 67108864 {at}");
        }
    }
    text
}

/// Adds the cluster `measured` with more settings.
async fn measured(env: Environment, more: &str) -> (Environment, Prometheus) {
    let prometheus = Prometheus::with_past(&past(&env.cluster.namespace)).await.expect("a prometheus");
    let config = env.prometheus_cluster_config(&prometheus.url) + more;
    (env.with_more_config(config).expect("a configuration"), prometheus)
}

/// Returns the first number after the text `after`.
fn cores(text: &str, after: &str) -> f64 {
    let rest = text.split_once(after).unwrap_or_else(|| panic!("no '{after}' in {text}")).1;
    rest.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or_else(|| panic!("{rest}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forecast_in_chat_has_its_numbers_its_reasons_and_its_picture() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let env = Environment::without_replicas(EnvironmentOptions::both(EventTransport::Connection))
        .await
        .expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let (mut env, _prometheus) = measured(env, "").await;
    env.start().await.expect("a replica");
    env.connected_to_slack().await;
    let ann = Console::sign_in(&env.replicas[0].base, &token("ann")).await.expect("signed in");
    let line =
        |more: &str| format!("forecast deploy/checkout {more} -n {} -c measured", env.cluster.namespace);

    let said = ann.say(&line("--explain")).await.expect("an answer");
    let peak = cores(&said.text, "Expected to peak at ");
    assert!((1.5..1.7).contains(&peak), "the peak is a third above the mean of 1.2 cores: {}", said.text);
    let noon = said.text.split_once(" around ").expect("a time").1;
    let noon = noon.split_once(" UTC").expect("a zone").0;
    assert!([" 11:", " 12:"].iter().any(|hour| noon.contains(hour)), "at noon: {}", said.text);
    let around = said.html.split_once(" around ").expect("a time").1;
    assert!(around.starts_with("<time"), "the reader's zone: {around}");
    for words in ["every day", "MASE", "simply repeated", "in the 95 % interval", "0.02 cores", "limits"] {
        assert!(said.text.contains(words), "{words}: {}", said.text);
    }
    let picture = said.html.split_once("/pictures/").expect("a picture").1;
    let picture = picture.split_once(".svg").expect("as SVG").0;
    let svg = ann.page(&format!("/pictures/{picture}.svg")).await.expect("the picture");
    assert!(svg.starts_with("<svg") && svg.contains("cpu of Deployment checkout"), "{}", &svg[..200]);

    let whole =
        ann.say(&format!("forecast ns/{} -c measured", env.cluster.namespace)).await.expect("an answer");
    assert!(whole.text.contains("0.02 cores") && !whole.text.contains("limits"), "{}", whole.text);

    let short = ann.say(&line("--metric memory")).await.expect("an answer");
    assert!(
        short.text.contains("No forecast: memory") && short.text.contains("of history, but only"),
        "{}",
        short.text
    );
    assert!(!short.html.contains("/pictures/"));
    let missing = ann.say(&line("--metric qps")).await.expect("an answer");
    assert!(
        missing.text.contains("There are no samples for the query sum(rate(http_requests_total"),
        "{}",
        missing.text
    );

    ViaSlack::new(env.slack()).say("ann", &line("--horizon 12h")).await;
    // Petrel may post the card first and add the picture in an edit.
    wait::until("the picture in Slack", || async {
        let messages = env.slack().messages(&channel_id("ops"));
        let mut blocks = messages.iter().flat_map(|message| &message.content.blocks);
        let of_checkout = |alt: &str| alt.starts_with("cpu of Deployment checkout");
        blocks
            .any(|block| block["type"] == "image" && block["alt_text"].as_str().is_some_and(of_checkout))
            .then_some(())
    })
    .await;
}

/// Returns three hours of two pods, each with a container of 0.5 cores and 100 bytes and a sidecar
/// of 0.25 cores and 10 bytes. Every container is scraped three times: from cAdvisor, from the
/// kubelet's `/metrics/resource`, and through a leftover Service. kube-state-metrics has two pods.
fn scraped_several_times(now: i64) -> String {
    let kubelets = [
        r#"service="kubelet",metrics_path="/metrics/cadvisor",id="/kubepods/a",image="shop""#,
        r#"service="kubelet",metrics_path="/metrics/resource""#,
        r#"service="old-kubelet",metrics_path="/metrics/cadvisor",id="/kubepods/a",image="shop""#,
    ];
    let mut text = String::new();
    let mut series = |name: &str, labels: String, first: f64, per_second: f64| {
        for passed in (0..=3 * 3600).step_by(60) {
            let (value, at) = (first + per_second * passed as f64, now - 3 * 3600 + passed);
            let _ = writeln!(text, "{name}{{namespace=\"shop\",{labels}}} {value} {at}");
        }
    };
    for pod in ["db-0", "db-1"] {
        for (container, cores, bytes) in [("app", 0.5, 100.0), ("proxy", 0.25, 10.0)] {
            let labels = |more: &str| format!(r#"pod="{pod}",container="{container}",{more}"#);
            for kubelet in kubelets {
                series("container_cpu_usage_seconds_total", labels(kubelet), 0.0, cores);
                series("container_memory_working_set_bytes", labels(kubelet), bytes, 0.0);
            }
            for (instance, kind) in [("a", "requests"), ("b", "requests"), ("a", "limits"), ("b", "limits")] {
                for (resource, value) in [("cpu", cores), ("memory", bytes)] {
                    let labels = labels(&format!(r#"instance="{instance}",resource="{resource}""#));
                    series(&format!("kube_pod_container_resource_{kind}"), labels, value, 0.0);
                }
            }
        }
    }
    text
}

#[tokio::test]
async fn a_container_that_is_scraped_several_times_counts_once() {
    use connect::metric::{CLUSTER, MetricScope};
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    cluster::install_tls();
    let now = jiff::Timestamp::now();
    let server = Prometheus::with_past(&scraped_several_times(now.as_second())).await.expect("a prometheus");
    let config = serde_json::from_value(serde_json::json!({"url": server.url})).expect("a configuration");
    let prometheus = connect::metric::Prometheus::new("measured", config);
    let step = std::time::Duration::from_secs(60);
    let scope = |kind| MetricScope { kind, namespace: "shop", name: "db" };
    let total = |metric, kind| prometheus.metric(metric, scope(kind), step).expect("a query").promql;
    let mut queries = vec![(total("cpu", CLUSTER), vec![1.5]), (total("memory", CLUSTER), vec![220.0])];
    queries.extend(["cpu", "cpu-requests", "cpu-limits"].map(|name| (total(name, "StatefulSet"), vec![1.5])));
    let memory = ["memory", "memory-requests", "memory-limits"];
    queries.extend(memory.map(|name| (total(name, "StatefulSet"), vec![220.0])));
    let values = async |query: &str| {
        let samples = prometheus.instant(query, now).await.expect("an answer").data;
        let mut found: Vec<f64> = samples.iter().map(|one| (one.value * 100.0).round() / 100.0).collect();
        found.sort_by(f64::total_cmp);
        found
    };
    for (query, expected) in queries {
        assert_eq!(values(&query).await, expected, "{query}");
    }
}

/// Writes the certificates for `[[external_metrics]]` into a folder. Returns what a cluster's API
/// server needs to call Petrel: its client certificate, and the certificate authority to trust.
fn certificates(folder: &Path) -> (reqwest::Identity, reqwest::Certificate) {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority =
        CertifiedIssuer::self_signed(parameters, KeyPair::generate().expect("a key")).expect("an authority");
    let sign = |name: &str, purpose: ExtendedKeyUsagePurpose| {
        let mut parameters = CertificateParams::new(vec!["localhost".to_string()]).expect("a name");
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.extended_key_usages = vec![purpose];
        let key = KeyPair::generate().expect("a key");
        (parameters.signed_by(&key, &authority).expect("a certificate").pem(), key.serialize_pem())
    };
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).expect("a file");
    let (certificate, key) = sign("petrel", ExtendedKeyUsagePurpose::ServerAuth);
    write("tls.crt", &certificate);
    write("tls.key", &key);
    write("ca.crt", &authority.pem());
    let (certificate, key) = sign("front-proxy-client", ExtendedKeyUsagePurpose::ClientAuth);
    let identity =
        reqwest::Identity::from_pem(format!("{certificate}{key}").as_bytes()).expect("an identity");
    (identity, reqwest::Certificate::from_pem(authority.pem().as_bytes()).expect("an authority"))
}

/// Returns the lines of `petrel check` about external metrics.
async fn checked(env: &Environment) -> String {
    let printed = env.check().await;
    printed.lines().filter(|line| line.contains("external metrics")).collect::<Vec<_>>().join("\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clusters_api_server_reads_forecasts_over_tls() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let env = Environment::new().await.expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let port = simulator::free_port().expect("a port");
    let more = format!(
        "[[external_metrics]]\nlisten = \"127.0.0.1:{port}\"\ncluster = \"measured\"\ncert_file = \"tls.crt\"\nkey_file = \"tls.key\"\n\
         client_ca_file = \"ca.crt\"\nallowed_names = [\"front-proxy-client\"]\n"
    );
    let (mut env, _prometheus) = measured(env, &more).await;
    let folder = env.config().parent().expect("a folder").to_path_buf();
    let said = checked(&env).await;
    assert!(said.contains("ca.crt") && said.contains("docs/capacity/METRICS.md"), "{said}");
    let (identity, authority) = certificates(&folder);
    let said = checked(&env).await;
    assert!(said.starts_with("ok ") && said.contains("the certificates are usable"), "{said}");
    env.start().await.expect("a replica");

    let client =
        reqwest::Client::builder().tls_certs_only([authority]).identity(identity).build().expect("a client");
    let path =
        format!("apis/external.metrics.k8s.io/v1beta1/namespaces/{}/petrel_forecast", env.cluster.namespace);
    let url = format!(
        "https://localhost:{port}/{path}?labelSelector=workload%3Dcheckout%2Cmetric%3Dcpu%2Cahead%3D24h"
    );
    let answer = client.get(url).send().await.expect("an answer");
    let list: Value = answer.json().await.expect("JSON");
    let value = list["items"][0]["value"].as_str().unwrap_or_else(|| panic!("{list:#}"));
    let cores = value.trim_end_matches('m').parse::<f64>().expect("a number") / 1000.0;
    assert!((1.5..1.8).contains(&cores), "the peak is a third above the mean of 1.2 cores: {list:#}");
}

#[tokio::test]
async fn a_pod_that_has_gone_does_not_count() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    cluster::install_tls();
    let (end, mut past) = (1_767_225_600, String::new());
    // Samples of the past have no mark at their end, so the series of the gone pod ends earlier.
    for (name, pod, until) in [
        ("container_memory_working_set_bytes", "db-0", end),
        ("container_memory_working_set_bytes", "db-1", end - 120),
        ("kube_pod_info", "db-0", end),
        ("kube_pod_info", "db-1", end - 360),
    ] {
        for at in (end - 3600..=until).step_by(60) {
            let _ = writeln!(past, r#"{name}{{namespace="shop",pod="{pod}",container="app"}} 100 {at}"#);
        }
    }
    let server = Prometheus::with_past(&past).await.expect("a prometheus");
    let config = serde_json::from_value(serde_json::json!({"url": server.url})).expect("a configuration");
    let prometheus = connect::metric::Prometheus::new("measured", config);
    let db = model::ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "db");
    let (scope, step) = (connect::metric::MetricScope::of(&db), std::time::Duration::from_mins(1));
    let query = prometheus.metric("memory", scope, step).expect("a query").promql;
    let now = jiff::Timestamp::from_second(end).expect("a time");
    assert_eq!(prometheus.value(&query, now).await.expect("an answer").data.value(), Some(100.0));
    let days = prometheus.load(None, end - 3600..end).await.expect("the load");
    let pods: Vec<_> = days["shop/StatefulSet/db"][0].points(model::LoadMeasure::Pods, "").collect();
    assert_eq!(pods[pods.len() - 2..], [(end - 300, 2.0), (end, 1.0)]);
}
