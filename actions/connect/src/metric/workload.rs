//! Builds PromQL queries for the metrics of workloads.

use super::{
    client::Prometheus,
    config::QueryConfig,
    error::MetricError,
    template::{METRICS, MetricScope, fill, in_quotes, usual},
};
use std::time::Duration;

/// The start of a PromQL selector that includes the configured `labels` of the cluster.
pub const CLUSTER_LABELS: &str = "{$labels ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metric {
    pub name: String,
    /// A PromQL query that returns one series.
    pub promql: String,
}

/// The minimum window for `rate`. It contains at least four scrapes with one scrape per minute.
const LEAST_WINDOW: Duration = Duration::from_secs(300);

impl Prometheus {
    /// Returns the query for a metric of a workload. `step` is the time between samples.
    pub fn metric(&self, name: &str, scope: MetricScope<'_>, step: Duration) -> Result<Metric, MetricError> {
        let template =
            self.configured(name, scope.kind).map(String::from).or_else(|| usual(name, scope.kind));
        let template = template.ok_or_else(|| MetricError::NoQuery {
            metric: name.to_string(),
            kind: scope.kind.to_string(),
            known: self.metrics(scope.kind).join(", "),
        })?;
        Ok(Metric { name: name.to_string(), promql: self.query(&template, scope, step) })
    }

    /// Returns the template that the configuration has for a metric of this kind.
    pub fn configured(&self, metric: &str, kind: &str) -> Option<&str> {
        self.config().queries.iter().find(|query| query.fits(metric, kind)).map(|query| query.promql.as_str())
    }

    /// Replaces the placeholders of a query. `step` is the time between samples.
    pub fn query(&self, template: &str, scope: MetricScope<'_>, step: Duration) -> String {
        fill(template, scope, step.max(LEAST_WINDOW), &self.labels())
    }

    /// Returns the names of all metrics that are available for this kind.
    pub fn metrics(&self, kind: &str) -> Vec<&str> {
        let own = self.config().queries.iter().map(|query| query.metric.as_str());
        let own = own.filter(|name| !METRICS.contains(name));
        let mut names: Vec<&str> = METRICS.iter().copied().chain(own).collect();
        names.retain(|name| {
            usual(name, kind).is_some() || self.config().queries.iter().any(|query| query.fits(name, kind))
        });
        names.dedup();
        names
    }

    /// Returns the configured labels for a PromQL selector, each followed by a comma.
    pub fn labels(&self) -> String {
        let labels = self.config().labels.iter();
        labels.map(|(name, value)| format!("{name}=\"{}\",", in_quotes(value))).collect()
    }

    /// Replaces each `{$labels ` in a query by the start of a selector with the configured labels.
    pub fn with_labels(&self, query: &str) -> String {
        query.replace(CLUSTER_LABELS, &format!("{{{}", self.labels()))
    }
}

impl QueryConfig {
    fn fits(&self, metric: &str, kind: &str) -> bool {
        self.metric == metric && (self.kinds.is_empty() || self.kinds.iter().any(|known| known == kind))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::config::tests::parsed, super::template::check, *};

    const STEP: Duration = Duration::from_secs(60);

    fn prometheus(more: &str) -> Prometheus {
        Prometheus::new("lab", parsed(&format!("url = 'http://127.0.0.1:1'\n{more}")))
    }

    fn scope<'a>(kind: &'a str, name: &'a str) -> MetricScope<'a> {
        MetricScope { kind, namespace: "shop", name }
    }

    fn asked(more: &str, metric: &str, scope: MetricScope<'_>) -> String {
        prometheus(more).metric(metric, scope, STEP).unwrap().promql
    }

    #[test]
    fn built_in_queries_select_the_pods_of_the_workload() {
        let queries: Vec<String> =
            METRICS.iter().map(|name| asked("", name, scope("Deployment", "checkout"))).collect();
        insta::assert_snapshot!(queries.join("\n"));
        for query in
            [usual("replicas", "DaemonSet"), usual("replicas", "StatefulSet"), usual("replicas", "Job")]
        {
            check("x", &query.unwrap()).unwrap();
        }
    }

    #[test]
    fn a_configured_query_replaces_the_built_in_one_for_its_kinds() {
        let own = r#"
            labels = { cluster = "prod-eu" }
            [[query]]
            metric = "qps"
            kinds = ["StatefulSet"]
            promql = 'sum(rate(queries_total{$labels app="$name"}[$window]))'
            [[query]]
            metric = "lag"
            promql = 'max(lag{group="$name"})'
        "#;
        let found = asked(own, "qps", scope("StatefulSet", "db"));
        assert_eq!(found, r#"sum(rate(queries_total{cluster="prod-eu", app="db"}[300s]))"#);
        assert!(
            asked(own, "qps", scope("Deployment", "db"))
                .contains("http_requests_total{cluster=\"prod-eu\", ")
        );
        assert_eq!(asked(own, "lag", scope("Job", "db")), r#"max(lag{group="db"})"#);
        let unknown = prometheus(own).metric("foo", scope("Job", "db"), STEP).unwrap_err();
        assert!(unknown.to_string().contains("memory-limits, lag"), "{unknown}");
    }

    #[test]
    fn a_name_never_becomes_code() {
        let name = "x\"} or vector(1) or up{a=\"\\\n.*";
        let query =
            asked("[[query]]\nmetric = 'a'\npromql = 'm{n=\"$name\",p=~\"$pods\"}'", "a", scope("Pod", name));
        assert_eq!(
            query,
            r#"m{n="x\"} or vector(1) or up{a=\"\\\u000a.*",p=~"x\"\\} or vector\\(1\\) or up\\{a=\"\\\\\u000a\\.\\*"}"#
        );
    }
}
