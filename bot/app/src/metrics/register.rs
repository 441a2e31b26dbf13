//! Creates metrics and adds them to a registry.

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{self, Metric, Unit};
use std::sync::atomic::AtomicU64;

/// The histogram buckets in seconds. The alert rules use the buckets of 1 s and 3 s.
const BUCKETS: [f64; 12] = [0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 3.0, 10.0, 30.0];

/// Metrics with their descriptions. The library's registry reveals only metrics that have a series.
#[derive(Default)]
pub struct Registry {
    metrics: registry::Registry,
    prefix: &'static str,
    /// The rows of the metrics in the manual.
    pub rows: Vec<String>,
}

impl Registry {
    /// Returns a registry whose names begin with `petrel_`.
    pub fn of_petrel() -> Registry {
        Registry { prefix: "petrel_", ..Registry::default() }
    }

    pub fn register(&mut self, name: &str, help: &str, metric: impl Metric) {
        let name = format!("{}{name}", self.prefix);
        self.describe(&name, help, &metric);
        self.metrics.register(name, help, metric);
    }

    pub fn register_seconds(&mut self, name: &str, help: &str, metric: impl Metric) {
        let name = format!("{}{name}", self.prefix);
        self.describe(&format!("{name}_seconds"), help, &metric);
        self.metrics.register_with_unit(name, help, Unit::Seconds, metric);
    }

    fn describe(&mut self, name: &str, help: &str, metric: &impl Metric) {
        let kind = metric.metric_type();
        let suffix = if matches!(kind, MetricType::Counter) { "_total" } else { "" };
        self.rows.push(format!("| `{name}{suffix}` | {} | {help} |\n", kind.as_str()));
    }

    /// Returns the series in the text format of OpenMetrics.
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = encode_registry(&mut text, &self.metrics);
        text
    }
}

pub fn gauge_value(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

pub fn register_duration(registry: &mut Registry, name: &str, help: &str) -> Histogram {
    let metric = Histogram::new(BUCKETS);
    registry.register_seconds(name, help, metric.clone());
    metric
}

pub fn register_age(registry: &mut Registry, name: &str, help: &str) -> Gauge<f64, AtomicU64> {
    let metric = Gauge::default();
    registry.register_seconds(name, help, metric.clone());
    metric
}

pub fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}
