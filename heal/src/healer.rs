//! The resources that all healing workers share.

use crate::intake::{EventCounter, otlp};
use crate::objective::Objectives;
use crate::react::EvidenceQueue;
use crate::rules::RulesHandle;
use crate::turns::Turns;
use crate::why::SharedReads;
use cluster::Clusters;
use engine::gate::Gate;
use jiff::Timestamp;
use ledger::Ledger;
use model::RoomId;
use sandbox::Sandbox;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Everything that the healing workers need. Clones are cheap.
#[derive(Clone)]
pub struct Healer {
    pub ledger: Ledger,
    pub clusters: Clusters,
    pub gate: Gate,
    pub rules: RulesHandle,
    /// The objectives and their error budgets, as this replica last read them from the database.
    pub objectives: Objectives,
    pub rooms: Arc<Rooms>,
    pub sandbox: Sandbox,
    pub turns: Turns,
    /// The time for each round of the look for an incident's cause.
    pub cause_timeout: Duration,
    pub shared_reads: SharedReads,
    pub evidence: EvidenceQueue,
    pub events: EventCounter,
    /// The log patterns that this process has learned from OpenTelemetry data.
    pub otlp: otlp::Intakes,
    /// The unique name of this process. It identifies the holder of leases.
    pub worker: String,
    pub stop: CancellationToken,
}

impl Healer {
    pub fn now(&self) -> Timestamp {
        self.ledger.now()
    }
}

/// The chat rooms to which Petrel writes about incidents.
#[derive(Clone, Debug, Default)]
pub struct Rooms {
    /// Chat rooms by the names that rules use, such as `#oncall` or `slack:T1:C9`.
    pub names: BTreeMap<String, RoomId>,
    /// Rooms that show incidents, each with the clusters whose incidents it shows.
    /// `None` means all clusters.
    pub incidents: Vec<(RoomId, Option<BTreeSet<String>>)>,
}

impl Rooms {
    /// Returns the rooms that show the incidents of a cluster.
    pub fn of(&self, cluster: Option<&str>) -> Vec<RoomId> {
        let shows = |clusters: &Option<BTreeSet<String>>| {
            clusters.as_ref().is_none_or(|clusters| cluster.is_some_and(|cluster| clusters.contains(cluster)))
        };
        let rooms = self.incidents.iter().filter(|(_, clusters)| shows(clusters));
        rooms.map(|(room, _)| room.clone()).collect()
    }

    /// Returns the room for a name in a rule.
    /// If the name is unknown, returns the rooms that show the incidents of the cluster.
    pub fn named(&self, name: &str, cluster: Option<&str>) -> Vec<RoomId> {
        self.names.get(name).map_or_else(|| self.of(cluster), |room| vec![room.clone()])
    }
}
