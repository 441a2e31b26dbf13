//! Judges changes by native histograms, which have no series `_count` and `_sum`.

use super::conventions::{CHANGED, SCRAPES, client, judge, just_watched, summary};
use std::time::Duration;
use tests::prometheus::Prometheus;

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 128 {
        bytes.push(number as u8 | 128);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

fn number(field: u8, value: u64) -> Vec<u8> {
    [vec![field << 3], varint(value)].concat()
}

fn nested(field: u8, content: &[u8]) -> Vec<u8> {
    [&[field << 3 | 2], &varint(content.len() as u64)[..], content].concat()
}

/// Returns a `WriteRequest` of Prometheus' protocol with one series. In each scrape, it counts
/// `requests` of this duration.
fn series(labels: &[(&str, &str)], times: impl Iterator<Item = i64>, requests: u64, seconds: f64) -> Vec<u8> {
    let labels = labels.iter().flat_map(|(name, value)| {
        nested(1, &[nested(1, name.as_bytes()), nested(2, value.as_bytes())].concat())
    });
    let histograms = (1..).zip(times).flat_map(|(scrapes, at)| {
        let count: u64 = scrapes * requests;
        let sum = [&[3 << 3 | 1], &(count as f64 * seconds).to_le_bytes()[..]].concat();
        // All requests are in the zero bucket.
        nested(4, &[number(1, count), sum, number(6, count), number(15, at as u64 * 1000)].concat())
    });
    nested(1, &labels.chain(histograms).collect::<Vec<u8>>())
}

/// Returns a Snappy block that consists of one literal.
fn snappy(data: &[u8]) -> Vec<u8> {
    [&varint(data.len() as u64)[..], &[63 << 2], &(data.len() as u32 - 1).to_le_bytes(), data].concat()
}

#[tokio::test]
async fn native_histograms_judge_errors_and_latency() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let (first, times) = just_watched();
    let (old, new) = (("web-7d9f8c5b4-x2k4q", 0..CHANGED), ("web-5b6c7d8f9-b9w7z", CHANGED..SCRAPES));
    let mut body = Vec::new();
    for (namespace, (pod, scrapes), code, requests, seconds) in [
        ("errors", old.clone(), "200", 200, 0.04),
        ("errors", new.clone(), "200", 130, 0.04),
        ("errors", new.clone(), "500", 70, 0.04),
        ("slow", old, "200", 200, 0.04),
        ("slow", new, "200", 200, 0.1),
    ] {
        let labels = [
            ("__name__", "http_server_request_duration_seconds"),
            ("http_response_status_code", code),
            ("namespace", namespace),
            ("pod", pod),
        ];
        body.extend(series(&labels, scrapes.map(|scrape| first + 30 * scrape), requests, seconds));
    }
    let server = Prometheus::receiving().await.expect("a prometheus");
    let write = standins::http::client().post(format!("{}/api/v1/write", server.url)).body(snappy(&body));
    let write = write.header("content-type", "application/x-protobuf").header("content-encoding", "snappy");
    write.send().await.and_then(|answer| answer.error_for_status()).expect("a remote write");

    let prometheus = client(&server);
    assert_eq!(summary(judge(&prometheus, "errors", times).await), "Errors 0 -> 0.35");
    assert_eq!(summary(judge(&prometheus, "slow", times).await), "Latency 0.04 -> 0.1");
    let found = prometheus.workloads_with_signals(times.end()).await.expect("the workloads");
    assert_eq!(Vec::from_iter(&found["OpenTelemetry"]), ["errors/web", "slow/web"]);
    let failing = prometheus.suddenly_failing(Duration::from_secs(30), times.end()).await.expect("a survey");
    assert_eq!(Vec::from_iter(failing), [("errors".into(), "web".into())]);
}
