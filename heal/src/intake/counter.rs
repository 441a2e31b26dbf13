//! Counts received events for the metrics endpoint `/metrics`.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::{counter::Counter, family::Family};

/// Number of received events by intake and outcome. Clones share the counters.
pub type EventCounter = Family<EventLabels, Counter>;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct EventLabels {
    /// The name of the `[[intake]]` in the configuration, or `kubernetes` for all watched clusters.
    pub intake: String,
    /// What happened to the event: `new`, `known`, `refused` or `other_cluster`.
    pub outcome: &'static str,
}
