//! How the watch of a plan's conditions ends.

use cluster::footprint::Foreign;
use cluster::readiness::{Readiness, Unready};
use model::{Actor, ObjectRef};
use serde::{Deserialize, Serialize};
use std::fmt;
use text::mask::redact;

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

/// A change by somebody else, after which the conditions can hold without proving that this run's
/// change helped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Interference {
    pub object: Box<ObjectRef>,
    /// Names the fields and their authors, or what else has happened to the object.
    pub fields: String,
    /// True if a part of the run's change may still be in the object.
    pub may_remain: bool,
}

impl Interference {
    pub fn of(object: &ObjectRef, fields: &Foreign) -> Interference {
        Interference { may_remain: fields.may_remain, ..Interference::whole(object, fields.to_string()) }
    }

    /// Describes a change that concerns no single field.
    pub fn whole(object: &ObjectRef, what: String) -> Interference {
        Interference { object: Box::new(object.clone()), fields: redact(&what), may_remain: true }
    }

    pub fn deleted(object: &ObjectRef) -> Interference {
        Interference::whole(object, "it was deleted".into())
    }

    pub fn object_name(&self) -> String {
        format!("{} {}", self.object.kind, self.object.name)
    }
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
