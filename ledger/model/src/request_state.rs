//! The states of a request.

use serde::{Deserialize, Serialize};

names! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    pub enum RequestState {
        /// The final state of a dry run.
        Planned = "planned",
        /// The request waits for votes until `expires_at`.
        Awaiting = "awaiting",
        /// The run waits for a worker.
        Approved = "approved",
        /// A worker is changing the cluster.
        Running = "running",
        /// All steps are done, and Petrel checks their effect.
        Verifying = "verifying",
        /// The change is done, and has passed the checks of its plan.
        Succeeded = "succeeded",
        /// The change is done and stays, but Petrel could not see its pods or its signals (G15).
        Unverified = "unverified",
        Refused = "refused",
        Denied = "denied",
        /// Nobody approved the request in time, or it could not start in time.
        Expired = "expired",
        Cancelled = "cancelled",
        /// The run failed, and its changes were not completely undone.
        Failed = "failed",
        /// A step or the verification failed, and the previous state is restored.
        RolledBack = "rolled_back",
        /// Petrel cannot find out whether a step took effect. A person must look.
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
