//! Decides from the errors that a worker has seen whether another try can help.

use super::handover::FailedCalls;
use cluster::ClusterError;
use ledger::Clock;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long an API server may refuse calls after its start.
const SERVER_START: Duration = Duration::from_secs(30);
/// How long to retry calls that lack a right, if the run has seen no outage.
const MISSING_RIGHT_RETRY: Duration = Duration::from_secs(3);

/// The failed calls of one attempt.
pub(crate) struct Outages {
    clock: Clock,
    /// How long a refusal counts as new.
    retry_refusals: Duration,
    last_transient_error: Mutex<Option<Instant>>,
    /// The calls that the cluster has refused because of a missing right.
    missing_rights: FailedCalls,
    pub(super) failed_calls: FailedCalls,
}

impl Outages {
    pub fn new(clock: Clock, retry_refusals: Duration) -> Outages {
        let (last_transient_error, missing_rights, failed_calls) = Default::default();
        Outages { clock, retry_refusals, last_transient_error, missing_rights, failed_calls }
    }

    /// Returns true for a transient error, and for a 403 that can come from a starting API server.
    /// Records the error.
    pub fn is_part_of_outage(&self, error: &ClusterError) -> bool {
        if is_transient(error) {
            self.record_transient_error();
            return true;
        }
        // A run that was waiting has not seen the outage before the server's start.
        let is_new = error.is_missing_right()
            && self.missing_rights.record(self.clock.instant()) < MISSING_RIGHT_RETRY;
        is_new || matches!(error, ClusterError::Forbidden { .. }) && self.may_server_be_starting()
    }

    /// Returns true if the cluster has refused a call only for a short time, counted from `began` or
    /// from the last transient error.
    pub fn is_new_refusal(&self, error: &ClusterError, began: Instant) -> bool {
        matches!(error, ClusterError::Forbidden { .. } | ClusterError::Invalid { .. })
            && self.since_transient_error().min(self.clock.instant() - began) < self.retry_refusals
    }

    /// Returns true shortly after a transient error. An API server that has just started answers
    /// 403 until it has loaded its roles: <https://github.com/kubernetes/kubernetes/issues/121635>.
    pub fn may_server_be_starting(&self) -> bool {
        self.since_transient_error() < SERVER_START.min(self.retry_refusals)
    }

    pub fn record_transient_error(&self) {
        *self.last_transient_error.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(self.clock.instant());
    }

    fn since_transient_error(&self) -> Duration {
        let last = *self.last_transient_error.lock().unwrap_or_else(PoisonError::into_inner);
        last.map_or(Duration::MAX, |at| self.clock.instant() - at)
    }
}

/// Returns true if a retry may succeed after this error.
pub(crate) fn is_transient(error: &ClusterError) -> bool {
    match error {
        ClusterError::Other { .. } => true,
        ClusterError::Conflict { is_outdated, .. } => *is_outdated,
        _ => error.is_unavailable(),
    }
}
