//! Stores what a request's card shows during a watch: the progress and the warnings of Kubernetes.

use super::end::WatchEnd;
use super::stored_warnings::stored_warnings;
use crate::runner::access::client::ClusterAccess;
use crate::runner::lease::Result;
use crate::runner::records::journal::Journal;
use cluster::evidence;
use cluster::readiness::{Readiness, Unready, object_of};
use jiff::Timestamp;
use model::{Condition, Kinds, ProgressLine, kinds};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

/// The kinds whose warning events Petrel stores during verification.
const KINDS_WITH_WARNINGS: Kinds = kinds![Deployment, Rollout, ReplicaSet, StatefulSet, DaemonSet, Job];
/// When to first read warnings about a workload that is not ready.
const FIRST_WARNINGS_AFTER: Duration = Duration::from_secs(2);
/// How often to read warnings about a workload that is not ready.
const WARNINGS_EVERY: Duration = Duration::from_secs(10);
/// Minimum time between two updates of the progress text.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

pub struct WatchReporter<'a> {
    access: &'a ClusterAccess<'a>,
    journal: &'a Journal<'a>,
    conditions: &'a [Condition],
    /// The stored progress, and the stored deadline.
    line: ProgressLine,
    until: Timestamp,
    stored_at: Instant,
    warnings: String,
    warnings_due: Instant,
}

impl<'a> WatchReporter<'a> {
    pub fn new(
        access: &'a ClusterAccess<'a>,
        journal: &'a Journal<'a>,
        conditions: &'a [Condition],
        until: Timestamp,
    ) -> Self {
        let (line, warnings, now) = (ProgressLine::default(), String::new(), journal.lease.instant());
        let warnings_due = now + FIRST_WARNINGS_AFTER;
        WatchReporter { access, journal, conditions, line, until, stored_at: now, warnings, warnings_due }
    }

    /// Stores the progress and the deadline if they have changed.
    pub async fn progress(&mut self, line: ProgressLine, until: Timestamp) -> Result<()> {
        if (line != self.line || until != self.until)
            && self.journal.lease.instant() - self.stored_at >= PROGRESS_EVERY
        {
            let lease = self.journal.lease;
            lease.write(|| lease.ledger.runs().store_progress(lease.fence(), line.clone(), until)).await?;
            (self.line, self.until, self.stored_at) = (line, until, self.journal.lease.instant());
        }
        Ok(())
    }

    /// Like [`WatchReporter::progress`], and updates the warnings from time to time. An undo keeps
    /// the warnings, because they explain why the change failed.
    pub async fn waiting(&mut self, line: ProgressLine, until: Timestamp) -> Result<()> {
        if self.journal.lease.instant() >= self.warnings_due && !self.access.is_undoing {
            self.update_warnings(false).await?;
            self.warnings_due = self.journal.lease.instant() + WARNINGS_EVERY;
        }
        self.progress(line, until).await
    }

    /// Reports that an inconclusive check keeps a temporary change in place, for the alert.
    pub async fn overdue(&mut self, why: &Unready) -> Result<()> {
        let line = format!("Not undone yet. Petrel cannot finish checking the change: {why}");
        if line != self.line.text && self.journal.lease.instant() - self.stored_at >= PROGRESS_EVERY {
            let lease = self.journal.lease;
            lease.write(|| lease.ledger.runs().report_late_undo(lease.fence(), &line)).await?;
            (self.line, self.stored_at) = (line.into(), self.journal.lease.instant());
        }
        Ok(())
    }

    /// Deletes the stored warnings after a verified change, and updates them after a failure.
    pub async fn finish(&mut self, end: &WatchEnd) -> Result<()> {
        let Journal { lease, has_warnings, .. } = self.journal;
        match end {
            WatchEnd::Checked(Readiness::Current)
                if !self.access.is_undoing && has_warnings.swap(false, Relaxed) =>
            {
                lease.write(|| lease.ledger.runs().store_warnings(lease.fence(), None, "")).await
            }
            WatchEnd::Checked(Readiness::Current | Readiness::Gone(Unready::JobLost(_)))
            | WatchEnd::Interfered(_)
            | WatchEnd::Reverted(_)
            | WatchEnd::Cancelled(_) => Ok(()),
            WatchEnd::Checked(_) => self.update_warnings(true).await,
        }
    }

    /// Stores the warning events of the first verified workload since this run's last change. Only
    /// these events explain why a pod was never created. They must stay out of notes and progress
    /// lines, whose readers need only `describe` (G13). The last update asks the cluster, because
    /// the event that explains a failure may not be stored yet.
    async fn update_warnings(&mut self, is_last: bool) -> Result<()> {
        let (Journal { lease, has_warnings, .. }, cluster) = (self.journal, &self.access.cluster);
        let mut objects = self.conditions.iter().filter_map(object_of);
        let about = objects.find(|object| KINDS_WITH_WARNINGS.contains(&object.kind));
        // Round down, because the timestamps of Kubernetes events have no fractions of a second.
        let since =
            self.journal.history().last_change().and_then(|at| Timestamp::from_second(at.as_second()).ok());
        let Some((about, since)) = about.zip(since) else { return Ok(()) };
        let stored = if is_last {
            None
        } else {
            Box::pin(stored_warnings(&lease.ledger, cluster.name(), about, since)).await
        };
        let found = match stored {
            Some(lines) => lines.join("\n"),
            None => evidence::warnings(cluster, about, since).await.join("\n"),
        };
        if !found.is_empty() && found != self.warnings {
            let namespace = about.namespace.as_deref();
            lease.write(|| lease.ledger.runs().store_warnings(lease.fence(), namespace, &found)).await?;
            has_warnings.store(true, Relaxed);
            self.warnings = found;
        }
        Ok(())
    }
}
