//! Alert storms (G9): while new problems arrive quickly in a cluster, or many workloads have
//! recently become unhealthy, every change by Petrel needs an approval. The number of open incidents
//! does not matter, because most clusters have alerts that always fire.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Number of new incidents within [`StormCounts::WINDOW`] at which an alert storm begins.
pub const STORM_INCIDENTS: usize = 20;
/// Number of new alerts within a minute at which an alert storm begins.
const STORM_ALERTS: usize = 100;
/// A storm ends when new incidents and new alerts have stayed below half of their thresholds for
/// this long, and unhealthy workloads below theirs.
const CALM: SignedDuration = SignedDuration::from_mins(10);

/// The rates that determine whether a cluster is in an alert storm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StormCounts {
    /// Number of incidents that opened within [`StormCounts::WINDOW`], without standing problems.
    pub opened: usize,
    /// Number of alerts that began within the last minute.
    pub arrivals: usize,
    /// Number of workloads with bad health that began within [`StormCounts::STANDING_AFTER`].
    pub unhealthy: usize,
}

impl StormCounts {
    pub const WINDOW: SignedDuration = SignedDuration::from_mins(5);
    /// A problem that began longer ago is not new, even if Petrel has only just heard of it, for
    /// example after its installation.
    pub const STANDING_AFTER: SignedDuration = SignedDuration::from_hours(1);
    /// Number of unhealthy workloads at which an alert storm begins.
    pub const MANY_UNHEALTHY: usize = 20;
    /// Higher counts change no decision.
    pub const ENOUGH: usize = STORM_ALERTS;

    pub fn is_storm(self) -> bool {
        self.reaches_part(1) || self.unhealthy >= Self::MANY_UNHEALTHY
    }

    /// Whether a rate has reached its threshold divided by `part`.
    fn reaches_part(self, part: usize) -> bool {
        self.opened * part >= STORM_INCIDENTS || self.arrivals * part >= STORM_ALERTS
    }
}

/// Whether a cluster is in an alert storm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Storm {
    #[default]
    Calm,
    Rages {
        since: Timestamp,
        /// When the counts of new incidents and new alerts both dropped below half of their
        /// thresholds.
        quiet: Option<Timestamp>,
    },
}

/// Whether an alert storm begins or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StormTransition {
    None,
    Begins,
    Ends,
}

impl Storm {
    /// Whether Petrel may change the cluster without approval.
    pub fn allows_acting_alone(self) -> bool {
        self == Storm::Calm
    }

    /// Updates the state of the storm. Call it before each decision, and about every ten seconds.
    pub fn update(self, load: StormCounts, now: Timestamp) -> (Storm, StormTransition) {
        match self {
            Storm::Calm if load.is_storm() => {
                (Storm::Rages { since: now, quiet: None }, StormTransition::Begins)
            }
            Storm::Calm => (Storm::Calm, StormTransition::None),
            Storm::Rages { since, .. } if load.reaches_part(2) || load.is_storm() => {
                (Storm::Rages { since, quiet: None }, StormTransition::None)
            }
            Storm::Rages { since, quiet } => {
                // If the clock was set back, the calm period starts again.
                let quiet = quiet.filter(|quiet| *quiet <= now).unwrap_or(now);
                if now.duration_since(quiet) >= CALM {
                    (Storm::Calm, StormTransition::Ends)
                } else {
                    (Storm::Rages { since, quiet: Some(quiet) }, StormTransition::None)
                }
            }
        }
    }
}
