//! The signals by which Petrel judges a change: errors, latency, restarts and OOM kills.
//! `convention` knows the usual metrics, `read` counts with them, `source` says what these counts
//! can prove, and `forecast::verdict` decides.

mod convention;
mod discover;
mod judge;
mod labels;
mod read;
mod source;
mod survey;
mod traffic;

pub use discover::FoundSignals;
pub use judge::SignalLook;
pub use read::WatchTimes;
pub use traffic::Traffic;

/// An objective of a workload, as far as it matters for a change.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectiveSignal {
    pub name: String,
    pub workload: model::Target,
    /// The share of requests that may fail.
    pub allowed: f64,
    /// Templates for good requests and all requests per second, unless the objective counts errors.
    pub queries: Option<[String; 2]>,
}

fn scope(workload: &model::ObjectRef) -> super::MetricScope<'_> {
    let namespace = workload.namespace.as_deref().unwrap_or_default();
    super::MetricScope { kind: &workload.kind, namespace, name: &workload.name }
}
