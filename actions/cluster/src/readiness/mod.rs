//! Decides whether an object has reached the state that a plan expects.
//!
//! [`Readiness::of`] is a pure function of [`Facts`]: an object, its pods and their nodes. If it
//! needs a fact that nobody has read yet, it names that fact, and [`Facts::decide`] reads it. So a
//! check reads only what its result depends on, and everything at most once.

mod autoscaler;
mod condition;
mod containers;
mod daemon_set;
mod deadline;
mod facts;
mod fault;
mod present;
mod progress;
mod replicas;
mod rollout;
mod stateful_set;
mod status;
mod unready;
mod workload;

pub use condition::{evaluate, object_of, subject_of};
pub use containers::{ContainerCheck, Sightings};
pub use deadline::{RolloutWork, VerifyDeadline};
pub use facts::{Facts, Lack};
pub use fault::{MISSING_COMMAND, MISSING_IMAGE, is_fault};
pub use present::PresentRelease;
pub use rollout::{blocking_pods, health};
pub use stateful_set::is_below_partition;
pub use status::*;
pub use unready::{ContainerProblem, ReadFailure, Unready};

use crate::views::{Pod, View};
use jiff::Timestamp;
use std::fmt;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The object has the expected state.
    Current,
    /// Waiting may help.
    InProgress(Unready),
    /// Petrel cannot tell. That never counts as success.
    Unknown(Unready),
    /// Waiting does not help.
    Failed(Unready),
    /// The object was deleted, or replaced by another one.
    Gone(Unready),
}

impl Readiness {
    /// Combines the results of two conditions that must both hold. Of equal ones, the first counts.
    pub fn worse(self, other: Readiness) -> Readiness {
        let rank = |readiness: &Readiness| match readiness {
            Readiness::Current => 0,
            // Any other wait outranks these, after which an undo would do harm.
            Readiness::InProgress(Unready::SurplusPods(_) | Unready::JobRunning { .. }) => 1,
            Readiness::InProgress(_) => 2,
            Readiness::Unknown(_) => 3,
            Readiness::Failed(_) => 4,
            Readiness::Gone(_) => 5,
        };
        if rank(&other) > rank(&self) { other } else { self }
    }

    pub fn worst(all: impl IntoIterator<Item = Readiness>) -> Readiness {
        all.into_iter().fold(Readiness::Current, Readiness::worse)
    }

    /// Returns `None` if the object is current.
    pub fn reason(&self) -> Option<&Unready> {
        match self {
            Readiness::Current => None,
            Readiness::InProgress(why)
            | Readiness::Unknown(why)
            | Readiness::Failed(why)
            | Readiness::Gone(why) => Some(why),
        }
    }

    /// Returns `Current` without a reason to wait.
    fn unless(waiting: Option<Unready>) -> Readiness {
        waiting.map_or(Readiness::Current, Readiness::InProgress)
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.reason() {
            Some(why) => why.fmt(f),
            None => f.write_str("ready"),
        }
    }
}

/// What a check knows about the change that it verifies.
#[derive(Debug, Default)]
pub struct ChangeContext<'a> {
    pub now: Timestamp,
    /// The time since the start of verification.
    pub elapsed: Duration,
    /// When the object was changed. Nodes that went down later may be a result of the change.
    pub changed_at: Option<Timestamp>,
    /// Without it, the check assumes that the object's status is up to date.
    pub written: Option<LastWrites>,
    /// The uids of the pods that were not ready before the change, and need not become ready.
    pub unready_pods: &'a [String],
    /// The names of the nodes that were not ready before the change.
    pub unready_nodes: &'a [String],
    /// Whether to look behind a status that says "in progress". That costs further reads.
    pub is_thorough: bool,
}

impl ChangeContext<'_> {
    fn excuses(&self, pod: &Pod) -> bool {
        self.unready_pods.iter().any(|uid| Some(uid.as_str()) == pod.uid())
    }
}

/// Facts about a run's last changes. They show whether an object's status may be outdated.
#[derive(Debug)]
pub struct LastWrites {
    /// Seconds since the last change.
    pub ago_s: i64,
    /// When the Deployment had last exceeded its progress deadline, at the time of the change.
    pub exceeded: Option<String>,
    /// True if the change is the fault of a drill, whose rollout is meant to get stuck.
    pub is_fault: bool,
}

#[cfg(test)]
mod tests;
