//! Tests the Prometheus client with a simulated server. The end-to-end tests use a real one.

pub mod standin;

use cluster::install_tls;
use connect::metric::{MetricError, Prometheus, PrometheusConfig, Range, Reading};
use jiff::Timestamp;
use standin::StandIn;
use std::time::Duration;

const NOTHING: &str = r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;

fn prometheus(url: &str, more: &str) -> Prometheus {
    install_tls();
    let config: PrometheusConfig = toml::from_str(&format!("url = '{url}'\ntimeout_s = 1\n{more}")).unwrap();
    Prometheus::new("lab", config)
}

fn patient(url: &str) -> Prometheus {
    install_tls();
    Prometheus::new("lab", toml::from_str(&format!("url = '{url}'")).unwrap())
}

fn now() -> Timestamp {
    "2026-11-21T12:00:00Z".parse().unwrap()
}

#[tokio::test]
async fn a_long_range_is_queried_in_pieces_and_joined() {
    let server = StandIn::start(|line| {
        let number = |name: &str| -> i64 {
            let after = line.split(&format!("{name}=")).nth(1).unwrap();
            after.split(['&', ' ']).next().unwrap().parse().unwrap()
        };
        let (start, end) = (number("start"), number("end"));
        if (end - start) / 60 >= 11_000 {
            let error = "exceeded maximum resolution of 11,000 points per timeseries";
            return (400, format!(r#"{{"status":"error","errorType":"bad_data","error":"{error}"}}"#));
        }
        let points: Vec<String> =
            (start..=end).step_by(60).map(|at| format!(r#"[{at},"{}"]"#, at % 7)).collect();
        let matrix = format!(r#"[{{"metric":{{"a":"b"}},"values":[{}]}}]"#, points.join(","));
        let data = format!(r#"{{"resultType":"matrix","result":{matrix}}}"#);
        (200, format!(r#"{{"status":"success","warnings":["one store is down"],"data":{data}}}"#))
    })
    .await;
    let range = Range::before(now(), Duration::from_secs(25_000 * 60), Duration::from_secs(60));
    let answer = prometheus(&server.url, "").line("up", range).await.unwrap();
    let moments: Vec<i64> = answer.data.iter().map(|(at, _)| *at).collect();
    assert_eq!(moments, (range.start()..=range.end()).step_by(60).collect::<Vec<_>>());
    assert!(answer.data.iter().all(|(at, value)| *value == (at % 7) as f64));
    assert_eq!((server.asked().len(), answer.warnings.len()), (3, 1));
    assert!(server.asked()[0].starts_with("GET /base/api/v1/query_range?"));
}

#[tokio::test]
async fn credentials_are_sent_and_read_again_for_each_query() {
    let server = StandIn::start(|_| (200, NOTHING.into())).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secret");
    let bearer = prometheus(&server.url, &format!("token_file = '{}'", file.display()));
    for token in ["one", "two"] {
        std::fs::write(&file, format!("{token}\n")).unwrap();
        assert_eq!(bearer.value("up", now()).await.unwrap().data, Reading::Missing);
    }
    let basic = prometheus(&server.url, &format!("user = 'ann'\npassword_file = '{}'", file.display()));
    basic.value("up", now()).await.unwrap();
    let headers: Vec<String> = server
        .asked()
        .iter()
        .flat_map(|head| {
            head.lines()
                .filter_map(|line| line.strip_prefix("authorization: "))
                .map(String::from)
                .collect::<Vec<_>>()
        })
        .collect();
    assert_eq!(headers, ["Bearer one", "Bearer two", "Basic YW5uOnR3bw=="]);
    std::fs::remove_file(&file).unwrap();
    let error = bearer.value("up", now()).await.unwrap_err().to_string();
    assert!(error.contains("cannot read") && error.contains("secret"), "{error}");
}

#[tokio::test]
async fn queries_reach_a_tenant_of_mimir_below_a_url_with_a_trailing_slash() {
    let server = StandIn::start(|_| (200, NOTHING.into())).await;
    prometheus(&format!("{}/", server.url), "tenant = 'shop'").value("up", now()).await.unwrap();
    let asked = &server.asked()[0];
    assert!(asked.starts_with("GET /base/api/v1/query?") && asked.contains("x-scope-orgid: shop"), "{asked}");
}

#[tokio::test]
async fn an_error_that_repeats_the_token_does_not_reveal_it() {
    let server = StandIn::start(|_| (400, "unknown tenant sw0rdfish".into())).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "sw0rdfish").unwrap();
    let client = prometheus(&server.url, &format!("token_file = '{}'", file.path().display()));
    let error = client.value("up", now()).await.unwrap_err().to_string();
    assert!(error.contains("unknown tenant (hidden)"), "{error}");
}

#[tokio::test]
async fn only_the_first_warnings_of_an_answer_are_kept() {
    let warnings: Vec<String> = (0..1000).map(|number| format!("warning {number}")).collect();
    let answer = NOTHING.replacen('{', &format!(r#"{{"warnings":{warnings:?},"#), 1);
    let server = StandIn::start(move |_| (200, answer.clone())).await;
    let kept = patient(&server.url).value("up", now()).await.unwrap().warnings;
    assert_eq!(Vec::from_iter(kept.iter().map(ToString::to_string)), warnings[..10]);
}

#[tokio::test]
async fn an_endless_answer_is_cut_off() {
    let server = StandIn::start(|_| (200, " ".repeat(33 << 20))).await;
    let error = patient(&server.url).value("up", now()).await.unwrap_err();
    assert!(matches!(error, MetricError::TooLarge { limit_mib: 32, .. }), "{error}");
}

#[tokio::test]
async fn slow_and_dead_servers_are_distinguished_from_missing_data() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let error = prometheus(&url, "").value("up", now()).await.unwrap_err();
    assert!(matches!(error, MetricError::Timeout { seconds: 1, .. }), "{error}");
    drop(silent);
    let error = prometheus(&url, "").value("up", now()).await.unwrap_err();
    assert!(matches!(error, MetricError::Unreachable { .. }), "{error}");
    let said = error.to_string();
    assert!(said.contains("refused") && !said.contains("query?"), "{said}");
}

#[tokio::test]
async fn redirects_are_not_followed() {
    let server = StandIn::start(|_| (302, String::new())).await;
    let error = prometheus(&server.url, "").value("up", now()).await.unwrap_err();
    assert!(matches!(error, MetricError::Unreadable { .. }), "{error}");
}

#[tokio::test]
async fn a_check_names_the_metrics_that_are_not_scraped() {
    let server = StandIn::start(|line| {
        let sample = r#"{"metric":{},"value":[1,"3"]}"#;
        let result = if line.contains("kube_pod_info") { "" } else { sample };
        (200, format!(r#"{{"status":"success","data":{{"resultType":"vector","result":[{result}]}}}}"#))
    })
    .await;
    let look = prometheus(&server.url, "labels = { cluster = 'a\"b' }").health(now()).await.unwrap();
    assert_eq!(look.missing, [("kube_pod_info", "kube-state-metrics")]);
    assert!(server.asked()[0].contains("%7Bcluster%3D%22a%5C%22b%22%2C%7D"), "{}", server.asked()[0]);
}
