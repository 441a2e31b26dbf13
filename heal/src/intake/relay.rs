//! Tells an application that reports on itself from a program that passes on the metrics of others.
//!
//! No single sign is proof: an application can be named `invoice-exporter`, and a consumer reports
//! on its own queue. So with mixed signs the alert keeps its workload, and a person approves the fix.

use crate::cause::names_harm;
use std::collections::BTreeMap;

/// Parts of the names of programs that pass on metrics.
const NAMES: [&str; 8] = [
    "exporter",
    "pushgateway",
    "opentelemetry-collector",
    "otel-collector",
    "telegraf",
    "kminion",
    "yace",
    "burrow",
];
/// Labels that name a thing outside of the program, without `_` and without the suffix `name`.
const THINGS: [&str; 11] = [
    "queue",
    "topic",
    "consumergroup",
    "partition",
    "subscription",
    "stream",
    "dat",
    "database",
    "bucket",
    "vhost",
    "index",
];

/// What the pod that Prometheus has scraped reports on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportsOn {
    Itself,
    Unclear,
    Others,
}

/// Weighs the signs in an alert. `source` has the names of the scraped pod, or else of its Service.
pub(super) fn judge(source: &str, labels: &BTreeMap<String, String>) -> ReportsOn {
    let alert = labels.get("alertname").map_or("", String::as_str);
    let is_thing = |label: &String| THINGS.contains(&label.replace('_', "").trim_end_matches("name"));
    // Only exporters of cloud metrics write the dimensions and identifiers of a cloud's resources.
    let is_of_cloud =
        |(label, value): (&String, &String)| label.starts_with("dimension_") || value.starts_with("arn:");
    let has_name = NAMES.iter().any(|name| source.contains(name));
    match (has_name, labels.keys().any(is_thing)) {
        _ if alert.to_ascii_lowercase().contains("exporter") => ReportsOn::Itself,
        _ if labels.iter().any(is_of_cloud) && !names_harm(alert) => ReportsOn::Others,
        (true, false) if names_harm(alert) => ReportsOn::Unclear,
        (true, _) => ReportsOn::Others,
        (false, true) => ReportsOn::Unclear,
        (false, false) => ReportsOn::Itself,
    }
}
