//! One line of a timeline, and the constants that the sources of lines share.

use crate::{
    access::{guard::Guard, permission},
    cards::Tone,
    shown::InRoom,
};
use jiff::Timestamp;
use model::{RequestId, Target};

/// Maximum number of rows that Petrel reads from each source.
pub(super) const MAX_ROWS_PER_SOURCE: u32 = 200;

#[derive(Clone, Debug, PartialEq)]
pub struct TimelineLine {
    pub at: Timestamp,
    pub tone: Tone,
    pub text: String,
    /// What a shared room sees of a change on the card of an incident.
    pub in_room: InRoom,
    /// The person who made the change, or the tool that `managedFields` names.
    pub by: Option<String>,
    /// The console page with details.
    pub link: Option<String>,
    pub request: Option<RequestId>,
    pub guard: Guard,
    /// The object that this timeline entry describes. In a cluster with impersonation, the reader
    /// needs the cluster's permission to see it.
    pub object: Option<Target>,
    /// Whether this change created a new revision of the workload's pods, to which `rollback` can
    /// return.
    pub is_release: bool,
    /// Whether this is a request that has not started, and so has changed nothing yet.
    pub is_pending: bool,
    /// Whether this is a Kubernetes event that only reports a state, such as a kubelet's warning.
    pub is_report: bool,
    /// For a running request, the text without its progress.
    pub without_progress: Option<String>,
}

impl TimelineLine {
    pub fn new(at: Timestamp, text: impl Into<String>, guard: Guard) -> TimelineLine {
        TimelineLine {
            at,
            tone: Tone::Neutral,
            text: text.into(),
            in_room: InRoom::Same,
            by: None,
            link: None,
            request: None,
            guard,
            object: None,
            is_release: false,
            is_pending: false,
            is_report: false,
            without_progress: None,
        }
    }

    /// Whether the line quotes a log, so that its reader needs permission to read logs.
    pub(super) fn is_log(&self) -> bool {
        self.guard.needs.iter().any(|access| access.query == permission::LOGS)
    }
}
