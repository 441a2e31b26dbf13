//! The spellings of labels that name Kubernetes objects.

use std::collections::BTreeMap;

/// What scrape configurations, OpenTelemetry, Datadog and cAdvisor write around a word such as `pod`.
/// The labels of a series come before those that only describe its source.
const SPELLINGS: [(&str, &str); 13] = [
    ("exported_", ""),
    ("", ""),
    ("", "_name"),
    ("k8s_", "_name"),
    ("k8s.", ".name"),
    ("k8s_", ""),
    ("kube_", ""),
    ("kube_", "_name"),
    ("container_label_io_kubernetes_pod_", ""),
    ("container_label_io_kubernetes_", "_name"),
    ("kubernetes_", ""),
    ("kubernetes_", "_name"),
    ("pod_", ""),
];

/// Returns the values of all labels that spell this word, the most reliable one first.
pub fn label_values<'a>(labels: &'a BTreeMap<String, String>, word: &str) -> impl Iterator<Item = &'a str> {
    // In Prometheus, `job` names the scrape.
    let is_scrape = move |around: &(&str, &str)| word == "job" && matches!(around, ("" | "exported_", ""));
    let spellings = SPELLINGS.into_iter().filter(move |around| !is_scrape(around));
    let values = spellings.filter_map(move |(before, after)| labels.get(&[before, word, after].concat()));
    values.map(String::as_str).filter(|value| !value.is_empty())
}
