//! The watch of a workload after any change, whoever has made it, and its verdicts.

use crate::{Health, SignalFigures, Target, WatchedWorkload};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

names! {
    /// Why Petrel watches a workload.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Occasion {
        /// The workload has another pod template.
        Release = "release",
        /// Its pods are restarted, and so may read another configuration or image.
        Restart = "restart",
        /// A ConfigMap that it reads has other data.
        Configuration = "configuration",
        /// Many of its requests fail, without a change.
        Errors = "errors",
    }
}

/// A workload has at most one open watch. Further changes join it, so that all of them are compared
/// with the time before the first. It ends when the workload is no worse than then.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkloadWatch {
    pub workload: Target,
    pub occasion: Occasion,
    /// The times of the first change and of the latest.
    pub began: Timestamp,
    pub changed_at: Timestamp,
    /// When Petrel looks again. `None` after the end.
    pub due_at: Option<Timestamp>,
    pub progress: WatchProgress,
}

/// It is not signed: it can only open an incident, whose proposals pass the policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchProgress {
    /// `None` while a rollout is in progress.
    pub round: Option<WatchRound>,
    /// Why that rollout does not complete by itself.
    pub rollout_fails: Option<String>,
    /// Oldest first.
    pub verdicts: Vec<ReleaseVerdict>,
    pub alarm: Option<WatchAlarm>,
}

/// One comparison with the time before the watch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WatchRound {
    /// The latest change that this round covers.
    pub changed_at: Timestamp,
    pub ready: Timestamp,
    /// The length of the round, which grows while there is too little traffic.
    pub steps: usize,
    pub release: JudgedRelease,
    pub workload: WatchedWorkload,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReleaseVerdict {
    pub at: Timestamp,
    /// The latest change that this verdict covers.
    pub changed_at: Timestamp,
    pub release: JudgedRelease,
    pub health: Health,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgedRelease {
    /// As in [`WatchedWorkload::template`].
    pub template: String,
    /// The number of the revision, if the workload shows it.
    pub number: Option<u64>,
    pub images: Vec<String>,
}

/// The alert that a watch has raised.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WatchAlarm {
    pub since: Timestamp,
    pub occasion: Occasion,
    pub found: SignalFigures,
}

impl WorkloadWatch {
    /// Returns the verdict that covers the latest change, if it is about this pod template.
    pub fn verdict_about(&self, template: &str) -> Option<&ReleaseVerdict> {
        let last = self.progress.verdicts.last();
        last.filter(|last| last.changed_at == self.changed_at && last.release.template == template)
    }
}
