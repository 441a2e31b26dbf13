//! How the watch of a plan's conditions ends.

use crate::runner::records::interference::Interference;
use cluster::readiness::{Readiness, Unready};
use model::Actor;
use std::fmt;

#[derive(Debug, PartialEq, Eq)]
pub enum WatchEnd {
    /// The result of the last check. If it is in progress or unknown, time is up.
    Checked(Readiness),
    Interfered(Interference),
    /// This tool, such as Argo CD, has overwritten the change.
    Reverted(&'static str),
    /// This person cancelled the run.
    Cancelled(Actor),
}

/// What a watch does if somebody cancels the run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnCancel {
    Stop,
    Continue,
}

impl WatchEnd {
    /// Returns true if nobody can find out any more whether the change helped.
    pub fn is_unknowable(&self) -> bool {
        matches!(self, WatchEnd::Checked(Readiness::Gone(Unready::JobLost(_))))
    }
}

impl fmt::Display for WatchEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WatchEnd::Checked(Readiness::Current) => f.write_str("verified"),
            WatchEnd::Checked(lost) if self.is_unknowable() => write!(f, "{lost}"),
            WatchEnd::Checked(Readiness::InProgress(why)) => {
                write!(f, "verification failed, time is up: {why}")
            }
            WatchEnd::Checked(Readiness::Unknown(why)) => {
                write!(f, "verification was inconclusive, time is up: {why}")
            }
            WatchEnd::Checked(failed) => write!(f, "verification failed: {failed}"),
            WatchEnd::Interfered(found) => {
                write!(
                    f,
                    "verification failed: somebody else has changed {}: {}",
                    found.object_name(),
                    found.fields
                )
            }
            WatchEnd::Reverted(tool) => write!(f, "{tool} has overwritten the change"),
            WatchEnd::Cancelled(by) => write!(f, "cancelled by {by}"),
        }
    }
}
