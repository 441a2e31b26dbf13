use super::answer::MissingData;

pub type Result<T, E = MetricError> = std::result::Result<T, E>;

/// The reason why a metrics query failed. The text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum MetricError {
    /// The configuration has no `[cluster.prometheus]` for this cluster.
    #[error("no Prometheus is configured for cluster {cluster}; add [cluster.prometheus] with a url")]
    NotConfigured { cluster: String },
    /// Petrel cannot use a setting or a file of `[cluster.prometheus]`.
    #[error("Prometheus for cluster {cluster}: {why}")]
    Config { cluster: String, why: String },
    #[error(
        "Prometheus for cluster {cluster} did not answer: {why}; check [cluster.prometheus] url, and \
         that Prometheus is running"
    )]
    Unreachable { cluster: String, why: String },
    #[error(
        "Prometheus for cluster {cluster} did not answer within {seconds} s; query less data, or raise timeout_s"
    )]
    Timeout { cluster: String, seconds: u64 },
    /// Prometheus responded with status 401 or 403.
    #[error(
        "Prometheus for cluster {cluster} rejected Petrel's credentials ({status}); check the token, or user and password"
    )]
    SignIn { cluster: String, status: u16 },
    #[error("Prometheus for cluster {cluster} rejected the query: {why}: {query}")]
    Query { cluster: String, why: String, query: String },
    #[error(
        "the answer from Prometheus for cluster {cluster} is larger than {limit_mib} MiB; aggregate with sum() or max(), or ask for a shorter time: {query}"
    )]
    TooLarge { cluster: String, limit_mib: usize, query: String },
    #[error("Prometheus returned a partial result: {warning}")]
    Partial { warning: MissingData },
    /// The query found several series, but must find a single one.
    #[error(
        "the query returned {count} series instead of one; aggregate with sum(), max() or avg(): {query}"
    )]
    Several { count: usize, query: String },
    #[error(
        "there is no metric '{metric}' for a {kind}; available: {known}. Define others in [[cluster.prometheus.query]]"
    )]
    NoQuery { metric: String, kind: String, known: String },
    /// The response does not come from the Prometheus API.
    #[error(
        "Prometheus for cluster {cluster} gave an unexpected answer ({why}); check [cluster.prometheus] url"
    )]
    Unreadable { cluster: String, why: String },
    #[error("Prometheus for cluster {cluster} reported an error: {why}")]
    Unavailable { cluster: String, why: String },
}

impl MetricError {
    /// Returns true if the same query can succeed for a shorter period. Prometheus reports its limit
    /// of samples as an error of the query.
    pub fn may_be_too_much(&self) -> bool {
        matches!(self, MetricError::TooLarge { .. } | MetricError::Timeout { .. } | MetricError::Query { .. })
    }
}
