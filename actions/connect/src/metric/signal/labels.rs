//! What the labels of a request say: whether it has failed, and whether it was only a probe.

use std::collections::BTreeMap;

/// The label that Petrel's queries add to tell their results apart.
pub const TAG: &str = "petrel";
/// The label that [`sum_requests`] adds to probes.
const PROBE: &str = "petrel_probe";

/// The labels that can say whether a request has failed.
const STATUS_LABELS: &str = "code,status,status_code,response_code,http_response_status_code,\
                             http_status_code,classification,grpc_code,grpc_response_status";
/// The labels that can have the path of a request. The Prometheus operator takes `endpoint` for
/// the name of a port.
const PATH_LABELS: &str =
    r#""handler","path","route","uri","url","endpoint","exported_endpoint","http_route","http_target""#;
/// The usual paths of probes and scrapes.
const PROBE_PATHS: &str = "(/-|/q|/api|/api/v[0-9]+)?/_*(health(z|y|.?check)?|live(z|ness)?|readyz?|\
                           readiness|startupz?|ping)(/(live|ready|liveness|readiness|started))?/?|\
                           /metrics/?|/actuator.*";

/// The numbers and names of the gRPC codes that OpenTelemetry treats as errors of a server.
const GRPC_FAILURES: [&str; 12] = [
    "2",
    "unknown",
    "4",
    "deadlineexceeded",
    "12",
    "unimplemented",
    "13",
    "internal",
    "14",
    "unavailable",
    "15",
    "dataloss",
];
/// The other names of gRPC codes.
const GRPC_ANSWERS: [&str; 12] = [
    "ok",
    "canceled",
    "cancelled",
    "invalidargument",
    "notfound",
    "alreadyexists",
    "permissiondenied",
    "resourceexhausted",
    "failedprecondition",
    "aborted",
    "outofrange",
    "unauthenticated",
];

/// Returns a query that adds up series by the labels `by`, each followed by a comma. It keeps apart
/// what [`is_failure`] and [`is_probe`] need.
///
/// Matchers for the paths would be simpler, but make a query too long for a URL.
pub fn sum_requests(by: &str, series: &str) -> String {
    let paths = format!(r#"label_join({series},"petrel_path"," ",{PATH_LABELS})"#);
    let marked =
        format!(r#"label_replace({paths},"{PROBE}","1","petrel_path","(.* )?({PROBE_PATHS})( .*)?")"#);
    format!("sum by ({by}{PROBE},{STATUS_LABELS}) ({marked})")
}

/// Returns true for the probes and scrapes in a result of [`sum_requests`].
pub fn is_probe(labels: &BTreeMap<String, String>) -> bool {
    // VictoriaMetrics gives the other series this label with an empty value.
    labels.get(PROBE).is_some_and(|value| !value.is_empty())
}

/// Returns true if these labels mean that the server has failed. Returns `None` if they do not say,
/// and for probes.
pub fn is_failure(labels: &BTreeMap<String, String>) -> Option<bool> {
    let status = labels.iter().filter(|(label, _)| STATUS_LABELS.split(',').any(|known| known == *label));
    let failed = status.filter_map(|(label, value)| {
        // Go writes `DeadlineExceeded`. Java and Python write `DEADLINE_EXCEEDED`, also as `code`.
        let code = value.replace('_', "").to_ascii_lowercase();
        let has_grpc_failure = GRPC_FAILURES.contains(&code.as_str());
        match label.as_str() {
            "classification" => Some(code == "failure"),
            "grpc_code" | "grpc_response_status" => Some(has_grpc_failure),
            _ if code.starts_with(|first: char| first.is_ascii_digit()) => Some(code.starts_with('5')),
            "code" if has_grpc_failure || GRPC_ANSWERS.contains(&code.as_str()) => Some(has_grpc_failure),
            _ => None,
        }
    });
    failed.max().filter(|_| !is_probe(labels))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_of_the_server_are_failures() {
        for (labels, expected) in [
            (&[("code", "503")][..], Some(true)),
            (&[("status", "5xx")], Some(true)),
            (&[("status", "404"), (TAG, "5")], Some(false)),
            (&[("response_code", "200"), ("grpc_response_status", "14")], Some(true)),
            (&[("status_code", "200"), ("classification", "failure")], Some(true)),
            (&[("grpc_code", "NotFound")], Some(false)),
            (&[("grpc_code", "DATA_LOSS")], Some(true)),
            (&[("grpc_code", "5")], Some(false)),
            (&[("code", "UNAVAILABLE")], Some(true)),
            (&[("code", "CANCELLED")], Some(false)),
            (&[("code", "200"), ("namespace", "5g-core")], Some(false)),
            (&[("code", "503"), (PROBE, "1")], None),
            (&[("status", "done")], None),
            (&[], None),
        ] {
            let map = labels.iter().map(|(label, value)| (label.to_string(), value.to_string())).collect();
            assert_eq!(is_failure(&map), expected, "{labels:?}");
        }
    }
}
