//! The one loop of retries: decides whether a failed call gets another try, reports its error, hands
//! the run to a better connection, and waits.

use super::client::ClusterAccess;
use super::handover::{LONG_OUTAGE, has_recent_answer};
use super::reported_error::ReportedError;
use crate::runner::lease::{Backoff, Interruption, Result};
use ledger::Clock;
use std::fmt::Display;
use std::time::Duration;
use tokio::time::Instant;

/// Why a try has failed.
pub(crate) enum Setback<'e> {
    /// A write was based on an outdated object. A quick retry gets in between a controller's writes.
    Outdated,
    /// Something else must happen first. This worker keeps the run, and the card shows nothing.
    Pending,
    /// Like `Pending`, and the card shows this reason.
    Blocked(&'e (dyn Display + Sync)),
    /// A call got no answer. A replica with a better connection may take over.
    Outage,
    /// Like `Outage`, and the card shows this error.
    Error(&'e (dyn Display + Sync)),
    /// Like `Error`, before the first change of the run.
    BeforeChange(&'e str),
}

/// The state of a loop of retries.
pub(crate) struct Retry {
    clock: Clock,
    pub began: Instant,
    limit: Duration,
    delays: Backoff,
    quick_delays: Backoff,
    reported: ReportedError,
}

impl Retry {
    /// Retries for as long as the run waits for its cluster.
    pub fn new(access: &ClusterAccess<'_>) -> Retry {
        Retry::within(access, access.timeout())
    }

    pub fn until(access: &ClusterAccess<'_>, end: Instant) -> Retry {
        Retry::within(access, end.saturating_duration_since(access.lease.instant()))
    }

    pub fn within(access: &ClusterAccess<'_>, limit: Duration) -> Retry {
        Retry {
            clock: access.lease.ledger.clock().clone(),
            began: access.lease.instant(),
            limit,
            delays: backoff(),
            quick_delays: Backoff::new(Duration::from_millis(5), Duration::from_millis(250)),
            reported: ReportedError::default(),
        }
    }

    pub fn elapsed(&self) -> Duration {
        self.clock.instant() - self.began
    }

    pub fn is_over(&self) -> bool {
        self.elapsed() >= self.limit
    }

    /// Waits for the next try. Returns false at once if the time is over.
    pub async fn again(&mut self, access: &ClusterAccess<'_>, setback: Setback<'_>) -> Result<bool> {
        if self.is_over() {
            return Ok(false);
        }
        self.wait(access, setback).await.map(|()| true)
    }

    /// Waits for the next try, even if the time is over.
    pub async fn wait(&mut self, access: &ClusterAccess<'_>, setback: Setback<'_>) -> Result<()> {
        if matches!(setback, Setback::Outage | Setback::Error(_) | Setback::BeforeChange(_)) {
            Box::pin(yield_to_better_connection(access)).await?;
        }
        match setback {
            Setback::Outdated => return access.lease.pause(self.quick_delays.next()).await,
            Setback::Error(error) | Setback::Blocked(error) if self.reported.update(&error) => {
                Box::pin(report(access, error.to_string())).await?;
            }
            Setback::BeforeChange(error) if self.reported.update(&error) => {
                tracing::warn!(error, "cannot check the cluster before the first step; trying again");
                access
                    .lease
                    .show_progress(&format!("Nothing has changed yet. Trying again: {error}"))
                    .await?;
            }
            _ => {}
        }
        access.lease.pause(self.delays.next()).await
    }

    /// Removes the error from the card.
    pub async fn finish(&mut self, access: &ClusterAccess<'_>) -> Result<()> {
        if std::mem::take(&mut self.reported).exists() { access.lease.clear_progress().await } else { Ok(()) }
    }
}

/// Returns the pauses between two tries, or between two looks at something that takes time.
pub(crate) fn backoff() -> Backoff {
    Backoff::new(Duration::from_millis(50), Duration::from_secs(2))
}

/// Ends this attempt if the cluster has a new configuration, or if only another replica reaches it.
/// A loop that polls without a [`Retry`] calls this after a failed call.
pub(crate) async fn yield_to_better_connection(access: &ClusterAccess<'_>) -> Result<()> {
    let ClusterAccess { cluster, lease, .. } = access;
    if access.is_replaced() {
        return Err(Interruption::Stopping);
    }
    if access.outages.failed_calls.record(Instant::now()) >= LONG_OUTAGE {
        let watched = lease.write(|| lease.ledger.inventory().watched_clusters()).await?;
        if has_recent_answer(&watched, cluster.name(), lease.now()) && !cluster.answers().await {
            tracing::warn!("this replica cannot reach the cluster, but another one can");
            return Err(Interruption::HandedOver);
        }
    }
    Ok(())
}

/// Reports in the log and on the request's card that a call failed and will be retried.
async fn report(access: &ClusterAccess<'_>, error: String) -> Result<()> {
    if !access.must_undo() {
        tracing::warn!(%error, "a call failed; trying again");
        return access.lease.show_progress(&format!("Trying again: {error}")).await;
    }
    tracing::warn!(%error, "cannot undo a change yet; trying again");
    let (ledger, line) = (&access.lease.ledger, format!("Not undone yet. Trying again: {error}"));
    access.lease.write(|| ledger.runs().report_late_undo(access.lease.fence(), &line)).await
}
