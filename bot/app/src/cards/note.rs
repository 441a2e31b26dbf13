//! Why an answer from the inventory is incomplete.

use super::draw;
use actions::volumes::MAX_OBJECTS;
use jiff::SignedDuration;
use std::fmt;
use text::duration::show;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InventoryNote {
    NotRead {
        cluster: String,
    },
    Old {
        cluster: String,
        age: SignedDuration,
    },
    /// The inventory keeps the objects of these resources that it has read earlier.
    Unwatched {
        cluster: String,
        resources: Vec<String>,
    },
    UnknownVolumeUsers {
        cluster: String,
    },
    NoPrometheus {
        cluster: String,
    },
    HistoryLoading {
        cluster: String,
    },
    UsageHidden {
        cluster: String,
    },
    PlansMissing {
        cluster: String,
    },
    TooManyObjects,
    FirstResults(u32),
    MostExpensiveVolumes(usize),
    RecentlyIdleVolumes {
        count: usize,
        idle: SignedDuration,
    },
}

impl InventoryNote {
    /// Returns `None` if there are no notes.
    pub fn join(notes: &[InventoryNote], separator: &str) -> Option<String> {
        (!notes.is_empty()).then(|| Vec::from_iter(notes.iter().map(ToString::to_string)).join(separator))
    }
}

impl fmt::Display for InventoryNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRead { cluster } => write!(f, "Petrel has not read {cluster} yet"),
            Self::Old { cluster, age } => {
                write!(f, "The data of {cluster} is {} old", draw::length(age.as_secs()))
            }
            Self::Unwatched { cluster, resources } => {
                write!(
                    f,
                    "Missing or outdated: {}, which Petrel cannot watch in {cluster}",
                    resources.join(", ")
                )
            }
            Self::UnknownVolumeUsers { cluster } => {
                write!(f, "{cluster} is left out, because Petrel cannot see what uses its volumes")
            }
            Self::NoPrometheus { cluster } => {
                write!(f, "No usage data for {cluster}, because it has no Prometheus")
            }
            Self::HistoryLoading { cluster } => {
                write!(
                    f,
                    "Petrel is still reading the history of {cluster}, so costs and advice are incomplete"
                )
            }
            Self::UsageHidden { cluster } => {
                write!(f, "No usage data for {cluster} where you may not use `top`")
            }
            Self::PlansMissing { cluster } => {
                write!(
                    f,
                    "Petrel has not replayed all standing plans for {cluster} yet, so the saving can be higher"
                )
            }
            Self::TooManyObjects => {
                write!(f, "Petrel read only {MAX_OBJECTS} objects; name a cluster with `-c`")
            }
            Self::FirstResults(count) => {
                write!(f, "Showing the first {count} results; add a word to narrow the search")
            }
            Self::MostExpensiveVolumes(count) => write!(f, "Showing the {count} most expensive volumes"),
            Self::RecentlyIdleVolumes { count, idle } => {
                let idle = show(idle.unsigned_abs());
                write!(
                    f,
                    "Volumes that have been idle for less than {idle}: {count}; `--idle 0s` includes them"
                )
            }
        }
    }
}
