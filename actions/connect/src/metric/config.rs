//! The configuration of `[cluster.prometheus]`, which provides a cluster's metrics.

use super::template;
use http::HeaderValue;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

crate::table_with_login! {
    /// A server with the Prometheus API, such as Prometheus, Thanos, Mimir or VictoriaMetrics.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub struct PrometheusConfig {
        /// The tenant of Mimir or Cortex, which Petrel sends in the header `X-Scope-OrgID`.
        pub tenant: Option<String>,
        /// If true, `url` names a Service of the cluster, which Petrel reaches through the API server.
        #[serde(default)]
        pub port_forward: bool,
        /// Timeout of a query in seconds.
        #[serde(default = "twenty")]
        pub timeout_s: u64,
        /// How many seconds Petrel watches a workload's signals after a change. 0 turns that off.
        #[serde(default = "three_minutes")]
        pub watch_s: u64,
        /// For how many seconds after a watch Petrel tries again to read its pods and signals.
        #[serde(default = "ten_minutes")]
        pub retry_s: u64,
        /// Labels that select this cluster if the server has several: `{ cluster = "prod-eu" }`.
        #[serde(default)]
        pub labels: BTreeMap<String, String>,
        /// Queries for more metrics, or replacements for built-in queries. The first match wins.
        #[serde(default, rename = "query")]
        pub queries: Vec<QueryConfig>,
    }
}

/// `[[cluster.prometheus.query]]` defines the PromQL query for a metric of workloads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueryConfig {
    /// The metric's name: a built-in one such as `cpu` or `qps`, or a new one.
    pub metric: String,
    /// Kinds of workloads, such as `["StatefulSet"]`. An empty list means all kinds.
    #[serde(default)]
    pub kinds: Vec<String>,
    /// A PromQL query that returns one series. It can contain placeholders.
    /// In double quotes: `$namespace`, `$name`, and `$pods`, a regular expression for pod names.
    /// Outside of quotes: `$window` for `rate`, and `$labels` for the configured `labels`.
    pub promql: String,
}

fn twenty() -> u64 {
    20
}

fn ten_minutes() -> u64 {
    600
}

fn three_minutes() -> u64 {
    180
}

impl PrometheusConfig {
    pub(super) fn tenant_header(&self) -> Result<Option<HeaderValue>, String> {
        let header = self.tenant.as_deref().map(HeaderValue::from_str).transpose();
        header.map_err(|_| "tenant must not contain line breaks or control characters".into())
    }

    /// Checks the configuration without sending a query.
    pub fn check(&self) -> Result<(), String> {
        self.login().check()?;
        self.tenant_header()?;
        if self.timeout_s == 0 {
            return Err("timeout_s = 0 leaves no time to answer; set it to at least 1".into());
        }
        if !matches!(self.watch_s, 0 | 6..=1800) {
            return Err("watch_s must be between 6 and 1800, or 0 to turn the watch off".into());
        }
        if let Some(name) = self.labels.keys().find(|name| !template::is_label(name)) {
            return Err(format!("labels: '{name}' is not a valid label name"));
        }
        for query in &self.queries {
            template::check(&query.metric, &query.promql)?;
        }
        Ok(())
    }

    /// Returns true if both configurations read the same series. Different credentials can select
    /// different tenants of one server.
    pub fn reads_same_series(&self, other: &PrometheusConfig) -> bool {
        // The same name of a Service means another server in each cluster.
        !(self.port_forward || other.port_forward)
            && self.url.trim_end_matches('/') == other.url.trim_end_matches('/')
            && (&self.labels, &self.user, &self.tenant) == (&other.labels, &other.user, &other.tenant)
            && (&self.token_file, &self.token_env) == (&other.token_file, &other.token_env)
    }

    /// Returns true if a query lacks the labels that select this cluster on a shared server.
    pub fn mixes_clusters(&self, promql: &str) -> bool {
        !promql.contains("$labels") && !self.labels.values().all(|value| promql.contains(value))
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn parsed(text: &str) -> PrometheusConfig {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn an_invalid_config_is_refused_with_the_reason() {
        let flaw = |text: &str| parsed(text).check().unwrap_err();
        assert!(flaw("url = 'prometheus:9090'").contains("must begin with http"));
        assert!(flaw("url = 'http://ann:pw@prometheus'").contains("password_file"));
        assert!(flaw("url = 'http://p'\nuser = 'ann'").contains("user with password_file"));
        assert!(flaw("url = 'http://p'\ntoken_file = 'a'\ntoken_env = 'B'").contains("set exactly one of"));
        assert!(flaw("url = 'http://p'\ntimeout_s = 0").contains("at least 1"));
        assert!(flaw("url = 'http://p'\nwatch_s = 3").contains("watch_s"));
        assert!(flaw("url = 'http://p'\nlabels = { 'a b' = 'c' }").contains("'a b'"));
        assert!(flaw("url = 'http://p'\n[[query]]\nmetric = 'qps'\npromql = 'x{a=$name}'").contains("$name"));
        parsed("url = 'https://p/prometheus'\nuser = 'ann'\npassword_file = 'pw'").check().unwrap();
    }
}
