//! Copies the load of all workloads from Prometheus to the database, and keeps a summary of each.
//!
//! The recorded period has no holes. It grows forwards every hour, and backwards until it has 90 days.
//! Every write may be repeated, so a crash or a second recorder does no harm.

use crate::lasting::TemporaryTimes;
use crate::load::{LoadError, last_full_hour};
use cluster::Cluster;
use connect::metric::pod_group;
use jiff::Timestamp;
use ledger::Ledger;
use model::{LoadDay, LoadSummary, WORKLOADS};
use std::collections::BTreeSet;
use std::ops::Range;

const HOUR: i64 = 3600;
/// How many workloads one statement reads or writes.
const BATCH: usize = 100;

/// Records the load of one cluster.
pub struct LoadRecorder {
    /// The longest period of one query, in seconds. It shrinks until Prometheus can answer.
    span: i64,
}

impl Default for LoadRecorder {
    fn default() -> LoadRecorder {
        LoadRecorder { span: LoadDay::SECONDS }
    }
}

impl LoadRecorder {
    /// Records what summaries need and renews them, or else records one older period. Returns true if
    /// there is more to do. Waits for the cluster's inventory, which names the workloads.
    pub async fn turn(
        &mut self,
        ledger: &Ledger,
        cluster: &Cluster,
        now: Timestamp,
    ) -> Result<bool, LoadError> {
        let (inventory, name, end) = (ledger.inventory(), cluster.name(), last_full_hour(now));
        if !inventory.watched_clusters().await?.iter().any(|watched| watched.cluster == name) {
            return Ok(false);
        }
        let names = inventory.object_names(name, &WORKLOADS.to_strings()).await?;
        let workloads: BTreeSet<String> = names.iter().map(pod_group).collect();
        let stored = inventory.load_period(name).await?;
        let mut recorded = stored.filter(|period| period.end > end - LoadDay::KEPT).unwrap_or(end..end);
        let mut failure = None;
        while let Some(slice) = next_slice(&recorded, end, self.span) {
            let is_old = slice.end <= end - LoadSummary::COVERS;
            match Box::pin(record(ledger, cluster, &workloads, slice.clone())).await {
                Ok(()) => {
                    recorded = recorded.start.min(slice.start)..recorded.end.max(slice.end);
                    inventory.store_load_period(name, recorded.clone()).await?;
                }
                Err(LoadError::Metric(error))
                    if error.may_be_too_much() && slice.end - slice.start > HOUR =>
                {
                    self.span = (slice.end - slice.start) / HOUR / 2 * HOUR
                }
                Err(error) => failure = Some(error),
            }
            if is_old || failure.is_some() {
                break;
            }
        }
        if !recorded.is_empty() {
            Box::pin(summarise(ledger, cluster, &workloads, &recorded)).await?;
        }
        match failure {
            Some(error) => {
                // Shorter periods have not helped.
                *self = LoadRecorder::default();
                Err(error)
            }
            None => Ok(next_slice(&recorded, end, self.span).is_some()),
        }
    }
}

/// Returns the next period to record. It adjoins the recorded one, and lies within one day.
fn next_slice(recorded: &Range<i64>, end: i64, span: i64) -> Option<Range<i64>> {
    let (since, until) = (recorded.start, recorded.end);
    if until < end {
        return Some(until..end.min(until + span).min(LoadDay::start_of(until) + LoadDay::SECONDS));
    }
    (since > end - LoadDay::KEPT).then(|| (since - span).max(LoadDay::start_of(since - 1))..since)
}

async fn record(
    ledger: &Ledger,
    cluster: &Cluster,
    workloads: &BTreeSet<String>,
    slice: Range<i64>,
) -> Result<(), LoadError> {
    let mut measured = cluster.prometheus()?.load(None, slice.clone()).await?;
    measured.retain(|workload, _| workloads.contains(workload));
    let keys: Vec<String> = measured.keys().cloned().collect();
    for batch in keys.chunks(BATCH) {
        let mut stored = ledger.inventory().load_days(cluster.name(), batch, slice.clone()).await?;
        let mut days = Vec::new();
        for workload in batch {
            let mut day = stored
                .remove(workload)
                .and_then(|mut days| days.pop())
                .unwrap_or(LoadDay::around(slice.start));
            measured[workload].iter().for_each(|new| day.merge(new));
            days.push((workload.clone(), day));
        }
        ledger.inventory().store_load_days(cluster.name(), &days).await?;
    }
    Ok(())
}

/// Renews the summaries that were made from another period, and adds those of new workloads.
async fn summarise(
    ledger: &Ledger,
    cluster: &Cluster,
    workloads: &BTreeSet<String>,
    recorded: &Range<i64>,
) -> Result<(), LoadError> {
    let (inventory, name, end) = (ledger.inventory(), cluster.name(), recorded.end);
    let period = recorded.start.max(end - LoadSummary::COVERS)..end;
    let current = inventory.summarised_workloads(name, period.clone()).await?;
    let due: Vec<String> =
        workloads.iter().filter(|workload| !current.contains(*workload)).cloned().collect();
    if due.is_empty() {
        return Ok(());
    }
    let mut prepared = TemporaryTimes::of_preparations(Some(ledger), name, period.start).await?;
    for batch in due.chunks(BATCH) {
        let (days, settings) = (inventory.load_days(name, batch, period.clone()).await?, cluster.capacity());
        let mut summaries = Vec::new();
        for workload in batch {
            let own = days.get(workload).map(Vec::as_slice).unwrap_or_default();
            let prepared = prepared.remove(workload).unwrap_or_default();
            let is_special = |at| settings.calendar.is_special(at) || prepared.contain(at);
            summaries.push((workload.clone(), LoadSummary::of(own, end, is_special)));
            // A batch would keep the other tasks of this thread waiting.
            tokio::task::yield_now().await;
        }
        inventory.store_load_summaries(name, period.clone(), &summaries).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_cover_the_new_hours_first_and_then_the_past_without_crossing_midnight() {
        let end = 200 * LoadDay::SECONDS + 5 * HOUR;
        for (mut recorded, span) in [(end..end, 24 * HOUR), (end - 40 * HOUR..end - 30 * HOUR, 7 * HOUR)] {
            while let Some(slice) = next_slice(&recorded, end, span) {
                assert!(!slice.is_empty() && slice.end - slice.start <= span, "{slice:?}");
                assert_eq!(LoadDay::start_of(slice.start), LoadDay::start_of(slice.end - 1));
                recorded = match recorded.end < end {
                    true => {
                        assert_eq!(slice.start, recorded.end);
                        recorded.start..slice.end
                    }
                    false => {
                        assert_eq!(slice.end, recorded.start);
                        slice.start..recorded.end
                    }
                };
            }
            assert!(recorded.end == end && recorded.start <= end - LoadDay::KEPT);
        }
    }
}
