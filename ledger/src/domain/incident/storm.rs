//! Alert storms (G9): while many workloads of a cluster are unhealthy, every change by Petrel needs
//! an approval.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Number of open incidents at which an alert storm begins.
pub const STORM_INCIDENTS: usize = 20;
/// Number of new alerts within a minute at which an alert storm begins.
const STORM_ALERTS: usize = 100;
/// A storm ends when open incidents and new alerts have stayed below half of their thresholds for
/// this long.
const CALM: SignedDuration = SignedDuration::from_mins(10);

/// The counts that determine whether a cluster is in an alert storm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StormCounts {
    /// Number of open incidents.
    pub unhealthy: usize,
    /// Number of alerts that began within the last minute.
    pub arrivals: usize,
}

/// Whether a cluster is in an alert storm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Storm {
    #[default]
    Calm,
    Rages {
        since: Timestamp,
        /// When the counts of open incidents and new alerts both dropped below half of their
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
        let reaches =
            |part: usize| load.unhealthy * part >= STORM_INCIDENTS || load.arrivals * part >= STORM_ALERTS;
        match self {
            Storm::Calm if reaches(1) => (Storm::Rages { since: now, quiet: None }, StormTransition::Begins),
            Storm::Calm => (Storm::Calm, StormTransition::None),
            Storm::Rages { since, .. } if reaches(2) => {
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
