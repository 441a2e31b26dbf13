//! Reads the load of one workload from Prometheus and from the stored copy.

use crate::lasting::TemporaryTimes;
use actions::catalogue::PlanError;
use actions::query::QueryError;
use cluster::{Cluster, ClusterError};
use connect::metric::{MetricError, MetricHistory, MetricScope, Range, SETTLED, pod_group, resolution};
use forecast::capacity::scaling::MinuteLoad;
use jiff::Timestamp;
use ledger::{Ledger, LedgerError};
use model::{LoadDay, LoadMeasure, LoadSummary, ObjectRef, WORKLOADS, kinds};
use std::time::Duration;

const MINUTE: Duration = Duration::from_mins(1);
/// Each Prometheus keeps at least this much, so shorter questions do not read the copy.
const ALWAYS_KEPT: i64 = 6 * 3600;

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Metric(#[from] MetricError),
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

impl From<LoadError> for PlanError {
    fn from(error: LoadError) -> PlanError {
        use MetricError::{Partial, Timeout, Unavailable, Unreachable};
        match error {
            LoadError::Metric(
                error @ (Unreachable { .. } | Timeout { .. } | Unavailable { .. } | Partial { .. }),
            ) => PlanError::Unavailable(error.to_string()),
            LoadError::Metric(error) => PlanError::Invalid(error.to_string()),
            LoadError::Ledger(error) => error.into(),
            LoadError::Cluster(error) => error.into(),
        }
    }
}

impl From<LoadError> for QueryError {
    fn from(error: LoadError) -> QueryError {
        match error {
            LoadError::Metric(error @ MetricError::NoQuery { .. }) => QueryError::Invalid(error.to_string()),
            LoadError::Metric(error) => error.into(),
            LoadError::Ledger(error) => error.into(),
            LoadError::Cluster(error) => error.into(),
        }
    }
}

/// Returns the end of the last hour of which Prometheus has all samples, in Unix seconds.
pub fn last_full_hour(at: Timestamp) -> i64 {
    (at - SETTLED).as_second().div_euclid(3600) * 3600
}

/// Where the load of a cluster's workloads comes from. Without a ledger, only Prometheus is read.
#[derive(Clone, Copy)]
pub struct LoadSource<'a> {
    pub cluster: &'a Cluster,
    pub ledger: Option<&'a Ledger>,
}

impl LoadSource<'_> {
    /// Returns a metric of a workload in the minutes before `end`. Each minute has the value that
    /// Prometheus shows at its end.
    pub async fn minutes(
        self,
        workload: &ObjectRef,
        metric: &str,
        end: Timestamp,
        length: Duration,
    ) -> Result<MinuteLoad, LoadError> {
        let range = Range::before(end, length.saturating_sub(MINUTE), MINUTE);
        let promql = self.cluster.prometheus()?.metric(metric, MetricScope::of(workload), MINUTE)?.promql;
        let measured = self.complete_line(&promql, range).await?;
        let measured = self.with_stops(workload, metric, range, measured).await?;
        Ok(in_minutes(range, &self.with_copy(workload, metric, range, measured).await?))
    }

    /// Like [`LoadSource::minutes`], for any query that returns one series.
    pub async fn minutes_of(
        self,
        promql: &str,
        end: Timestamp,
        length: Duration,
    ) -> Result<MinuteLoad, LoadError> {
        let range = Range::before(end, length.saturating_sub(MINUTE), MINUTE);
        Ok(in_minutes(range, &self.complete_line(promql, range).await?))
    }

    /// Returns a metric of a workload or a namespace, for a forecast of length `horizon`.
    pub async fn history(
        self,
        target: &ObjectRef,
        metric: &str,
        horizon: Duration,
        now: Timestamp,
    ) -> Result<MetricHistory, LoadError> {
        let (prometheus, (length, step)) = (self.cluster.prometheus()?, resolution(horizon));
        let promql = prometheus.metric(metric, MetricScope::of(target), step)?.promql;
        let range = Range::before(now - SETTLED, length, step);
        let answer = prometheus.line(&promql, range).await?;
        let measured = self.with_stops(target, metric, range, answer.data).await?;
        let points = self.with_copy(target, metric, range, measured).await?;
        let calendar = self.cluster.capacity().calendar.clone();
        Ok(MetricHistory { calendar, ..MetricHistory::of(promql, range, &points, answer.warnings) })
    }

    /// Summarises the days before the last full hour. The same `at` gives the same summary.
    pub async fn summary(self, workload: &ObjectRef, at: Timestamp) -> Result<LoadSummary, LoadError> {
        let (prometheus, end) = (self.cluster.prometheus()?, last_full_hour(at));
        let start = end - LoadSummary::COVERS;
        let recorded = match self.ledger {
            Some(ledger) => ledger.inventory().load_period(self.cluster.name()).await?,
            None => None,
        };
        let mut days = self.stored_days(workload, start..end).await?;
        let recorded = recorded.filter(|recorded| recorded.start <= start && !days.is_empty());
        let missing = recorded.map_or(start, |recorded| recorded.end.max(start))..end;
        if !missing.is_empty() {
            let mut measured = Box::pin(prometheus.load(Some(workload), missing)).await?;
            for day in measured.remove(&pod_group(workload)).unwrap_or_default() {
                day.add_to(&mut days);
            }
        }
        let mut prepared = TemporaryTimes::of_preparations(self.ledger, self.cluster.name(), start).await?;
        let prepared = prepared.remove(&pod_group(workload)).unwrap_or_default();
        let settings = self.cluster.capacity();
        Ok(LoadSummary::of(&days, end, |at| settings.calendar.is_special(at) || prepared.contain(at)))
    }

    async fn complete_line(self, promql: &str, range: Range) -> Result<Vec<(i64, f64)>, MetricError> {
        self.cluster.prometheus()?.line(promql, range).await?.complete()
    }

    /// Adds zeros for the time in which a workload was scaled to zero, and so had no samples.
    async fn with_stops(
        self,
        workload: &ObjectRef,
        metric: &str,
        range: Range,
        mut measured: Vec<(i64, f64)>,
    ) -> Result<Vec<(i64, f64)>, MetricError> {
        let has_gaps = measured.len() as i64 <= (range.end() - range.start()) / range.step();
        let can_stop = kinds![Deployment, StatefulSet].contains(&workload.kind);
        if has_gaps && can_stop && matches!(metric, "cpu" | "memory") {
            let prometheus = self.cluster.prometheus()?;
            let replicas = prometheus.metric("replicas", MetricScope::of(workload), MINUTE)?.promql;
            let replicas = prometheus.line(&replicas, range).await?.data;
            measured.extend(replicas.into_iter().filter(|(_, count)| *count == 0.0));
            measured.sort_by_key(|(at, _)| *at);
            measured.dedup_by_key(|(at, _)| *at);
        }
        Ok(measured)
    }

    /// Puts the stored values before the oldest one that Prometheus still has.
    async fn with_copy(
        self,
        workload: &ObjectRef,
        metric: &str,
        range: Range,
        measured: Vec<(i64, f64)>,
    ) -> Result<Vec<(i64, f64)>, LoadError> {
        let measure = match metric {
            // A configured query can measure something else than the copy has.
            _ if self.cluster.prometheus()?.configured(metric, &workload.kind).is_some() => {
                return Ok(measured);
            }
            "cpu" => LoadMeasure::Cpu,
            "memory" => LoadMeasure::Memory,
            "replicas" => LoadMeasure::Pods,
            _ => return Ok(measured),
        };
        let until = measured.first().map_or(range.end() + 1, |(at, _)| *at);
        if until <= range.start() || range.end() - range.start() < ALWAYS_KEPT {
            return Ok(measured);
        }
        let days = self.stored_days(workload, range.start() - range.step()..until).await?;
        let stored: Vec<_> = days.iter().flat_map(|day| day.points(measure, "")).collect();
        let older = resample(&stored, measure.step(), range).take_while(|(at, _)| *at < until);
        Ok(older.chain(measured).collect())
    }

    async fn stored_days(
        self,
        workload: &ObjectRef,
        period: std::ops::Range<i64>,
    ) -> Result<Vec<LoadDay>, LedgerError> {
        let Some(ledger) = self.ledger.filter(|_| WORKLOADS.contains(&workload.kind)) else {
            return Ok(Vec::new());
        };
        let key = [pod_group(workload)];
        let mut days = ledger.inventory().load_days(self.cluster.name(), &key, period).await?;
        Ok(days.remove(&key[0]).unwrap_or_default())
    }
}

/// Returns for each step of `range` the mean of the stored values that overlap it.
fn resample(stored: &[(i64, f64)], stored_step: i64, range: Range) -> impl Iterator<Item = (i64, f64)> {
    (range.start()..=range.end()).step_by(range.step() as usize).filter_map(move |at| {
        let first = stored.partition_point(|(end, _)| *end <= at - range.step());
        let values = &stored[first..stored.partition_point(|(end, _)| *end < at + stored_step)];
        let sum: f64 = values.iter().map(|(_, value)| value).sum();
        (!values.is_empty()).then(|| (at, sum / values.len() as f64))
    })
}

fn in_minutes(range: Range, points: &[(i64, f64)]) -> MinuteLoad {
    let mut values = vec![f64::NAN; ((range.end() - range.start()) / 60 + 1) as usize];
    for (at, value) in points {
        let place = usize::try_from(at.saturating_sub(range.start()).div_euclid(60));
        if let Some(slot) = place.ok().and_then(|place| values.get_mut(place)) {
            *slot = *value;
        }
    }
    MinuteLoad::new(range.start() - 60, values)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(end: i64, length: u64, step: u64) -> Range {
        Range::before(
            Timestamp::from_second(end).unwrap(),
            Duration::from_secs(length),
            Duration::from_secs(step),
        )
    }

    #[test]
    fn stored_values_fill_shorter_and_longer_steps_and_leave_their_gaps() {
        let stored = [(300, 1.0), (600, 3.0), (1200, 5.0)];
        let at = |range: Range| resample(&stored, 300, range).collect::<Vec<_>>();
        assert_eq!(at(range(1200, 900, 300)), stored);
        assert_eq!(at(range(1800, 1200, 600)), [(600, 2.0), (1200, 5.0)]);
        assert_eq!(at(range(360, 120, 60)), [(240, 1.0), (300, 1.0), (360, 3.0)]);
        assert!(at(range(900, 240, 60)).is_empty());
    }

    #[test]
    fn minutes_end_at_the_asked_time_and_have_gaps() {
        let load = in_minutes(range(659, 120, 60), &[(0, 9.0), (480, 1.0), (600, 2.0)]);
        assert_eq!((load.start(), load.end()), (420, 600));
        assert_eq!(format!("{:?}", load.values().to_vec()), "[1.0, NaN, 2.0]");
    }
}
