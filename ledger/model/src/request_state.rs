//! The states of a request.

use serde::{Deserialize, Serialize};

names! {
    /// [`RequestState::meaning`] explains each state.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    pub enum RequestState {
        Planned = "planned",
        Awaiting = "awaiting",
        Approved = "approved",
        Running = "running",
        Verifying = "verifying",
        Succeeded = "succeeded",
        Unverified = "unverified",
        Refused = "refused",
        Denied = "denied",
        Expired = "expired",
        Cancelled = "cancelled",
        Failed = "failed",
        RolledBack = "rolled_back",
        Unknown = "unknown",
    }
}

impl RequestState {
    /// The states of requests that have not ended.
    pub const OPEN: [RequestState; 4] =
        [RequestState::Awaiting, RequestState::Approved, RequestState::Running, RequestState::Verifying];

    pub fn is_final(self) -> bool {
        !RequestState::OPEN.contains(&self)
    }

    /// Returns true if all steps are done and stay, whether or not Petrel could verify them.
    pub fn is_carried_out(self) -> bool {
        matches!(self, RequestState::Succeeded | RequestState::Unverified)
    }

    /// Explains the state for the manual.
    pub fn meaning(self) -> &'static str {
        match self {
            RequestState::Planned => "A dry run has shown the plan, and changed nothing.",
            RequestState::Awaiting => "The request waits for votes.",
            RequestState::Approved => {
                "The request waits for its start, for earlier requests, or for a worker."
            }
            RequestState::Running => {
                "Petrel is changing the cluster or waits for a decision, or a temporary change is in effect."
            }
            RequestState::Verifying => "All steps are done, and Petrel checks their effect.",
            RequestState::Succeeded => "The change is done, and has passed the checks of its plan.",
            RequestState::Unverified => {
                "The change is done and stays, but Petrel could not see its pods or its signals."
            }
            RequestState::Refused => "The policy does not allow the change. Nothing was changed.",
            RequestState::Denied => {
                "An approver has denied the request before its start. Nothing was changed."
            }
            RequestState::Expired => {
                "Nobody approved the request in time, or it could not start in time. Nothing was changed."
            }
            RequestState::Cancelled => {
                "Somebody has withdrawn or stopped the request, or it is no longer needed. Its card says what stays."
            }
            RequestState::Failed => "The run has failed, and changes may remain. Its card says which.",
            RequestState::RolledBack => {
                "A step or the verification has failed, and Petrel has undone the change."
            }
            RequestState::Unknown => {
                "Petrel cannot find out whether a step or an undo took effect. A person must check the target."
            }
        }
    }

    /// Returns the state as people read it. The API, metrics and the database use `as_str`.
    pub fn word(self) -> &'static str {
        match self {
            RequestState::Planned => "dry run",
            RequestState::Awaiting => "needs approval",
            // Say "undone", because people would confuse "rolled back" with the action `rollback`.
            RequestState::RolledBack => "undone",
            state => state.as_str(),
        }
    }
}
