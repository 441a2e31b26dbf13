//! Reads what workloads did in each step of time around a change.

use super::convention::{Convention, Counters, Reach, SCRAPED};
use super::labels::{TAG, is_failure, is_probe, sum_requests};
use super::scope;
use crate::metric::template::{fill, for_revision};
use crate::metric::{MetricError, Prometheus, Range, TimeSeries};
use forecast::verdict::{MOST_STEPS, Periods, STEPS, STEPS_BEFORE, Step};
use futures::future::try_join_all;
use jiff::Timestamp;
use model::ObjectRef;
use std::collections::BTreeMap;
use std::time::Duration;

pub const RESTARTS: &str = "kube_pod_container_status_restarts_total";
/// The beginnings of kube-state-metrics' names. Native sidecars are init containers.
const CONTAINERS: [&str; 2] = ["kube_pod_container_status", "kube_pod_init_container_status"];

/// The times of a watch. Steps end at multiples of their length, as caches of queries require.
#[derive(Clone, Copy, Debug)]
pub struct WatchTimes {
    pub began: Timestamp,
    ready: Timestamp,
    pub(super) step: Duration,
    /// The number of steps of a watch that goes on while there is too little traffic.
    pub(super) patient_steps: Option<usize>,
}

impl WatchTimes {
    /// The change `began`, and its pods were `ready`.
    pub fn new(began: Timestamp, ready: Timestamp, lasts: Duration) -> WatchTimes {
        let step = Duration::from_secs((lasts.as_secs() / STEPS as u64).max(1));
        WatchTimes { began: began.min(ready), ready, step, patient_steps: None }
    }

    /// Returns the times of a watch that has this many steps so far, and can get more.
    pub fn patient(self, steps: usize) -> WatchTimes {
        WatchTimes { patient_steps: Some(steps.clamp(STEPS, MOST_STEPS)), ..self }
    }

    pub fn end(self) -> Timestamp {
        self.end_of_step(self.patient_steps.unwrap_or(STEPS))
    }

    /// Returns the times of a watch that begins where this one ends.
    pub fn at_end(self) -> WatchTimes {
        WatchTimes { began: self.end(), ready: self.end(), ..self }
    }

    /// Returns the next time after `now` at which a verdict is possible.
    pub fn next_look(self, now: Timestamp) -> Timestamp {
        (STEPS / 2..STEPS).map(|count| self.end_of_step(count)).find(|at| *at > now).unwrap_or(self.end())
    }

    fn end_of_step(self, count: usize) -> Timestamp {
        let second = self.floor(self.ready) + count as i64 * self.seconds();
        Timestamp::from_second(second).unwrap_or(self.ready)
    }

    fn seconds(self) -> i64 {
        self.step.as_secs() as i64
    }

    fn floor(self, at: Timestamp) -> i64 {
        at.as_second().div_euclid(self.seconds()) * self.seconds()
    }

    /// Returns the ends of all steps until `now`, including those of the rollout.
    pub(super) fn range(self, now: Timestamp) -> Range {
        let end = now.clamp(self.ready, self.end().max(self.ready));
        let start = self.floor(self.began) - (STEPS_BEFORE as i64 - 1) * self.seconds();
        Range::before(end, Duration::from_secs((self.floor(end) - start).unsigned_abs()), self.step)
    }

    /// Splits the steps of [`WatchTimes::range`].
    pub(super) fn periods(self, steps: &[Step]) -> Periods<'_> {
        let rollout = ((self.floor(self.ready) - self.floor(self.began)) / self.seconds()) as usize;
        let (before, rest) = steps.split_at(STEPS_BEFORE.min(steps.len()));
        Periods { before, after: rest.get(rollout..).unwrap_or_default() }
    }
}

/// Adds the value of a series with these labels to a step.
pub(super) type Add<'a> = &'a (dyn Fn(&mut Step, &TimeSeries, f64) + Sync);

impl Prometheus {
    /// Returns the steps of a workload, or of each workload in its namespace, by name.
    pub(super) async fn steps(
        &self,
        workload: &ObjectRef,
        convention: Option<&Convention>,
        reach: Reach<'_>,
        range: Range,
    ) -> Result<BTreeMap<String, Vec<Step>>, MetricError> {
        let of_pods = |series: String| match reach {
            Reach::Workload | Reach::Revision(_) => format!("sum({series})"),
            _ => format!("sum by ({TAG}) ({})", SCRAPED.with_workload(&series)),
        };
        let containers = |name: &str, filter: &str| {
            CONTAINERS.map(|kind| SCRAPED.select(&format!("{kind}_{name}"), filter, reach))
        };
        let restarts = containers("restarts_total", "");
        let restarts = restarts.map(|all| Counters::Plain(all).growth("max by (pod,container)")).join(" or ");
        let killed = containers("last_terminated_reason", r#"reason="OOMKilled","#).join(" or ");
        let queries: Vec<(String, Add<'_>)> = vec![
            (of_pods(format!("max by (pod) ({restarts})")), &add_restarts),
            (of_pods(format!("({restarts}) and on (pod,container) ({killed}) == 1")), &add_oom_kills),
            (of_pods(format!("max by (pod) ({} * 0 + 1)", SCRAPED.select(RESTARTS, "", reach))), &add_pods),
        ];
        self.request_steps(workload, convention, reach, range, queries).await
    }

    /// Like [`Prometheus::steps`], with only the requests and what the `others` add.
    pub(super) async fn request_steps(
        &self,
        workload: &ObjectRef,
        convention: Option<&Convention>,
        reach: Reach<'_>,
        range: Range,
        others: Vec<(String, Add<'_>)>,
    ) -> Result<BTreeMap<String, Vec<Step>>, MetricError> {
        let unit = convention.map_or(1.0, Convention::unit);
        let add_seconds = |step: &mut Step, _: &TimeSeries, value: f64| step.seconds += value * unit;
        let mut queries: Vec<(String, Add<'_>)> = others;
        if let Some(convention) = convention {
            let count = |counters: &[Counters]| {
                let series = Vec::from_iter(counters.iter().map(|one| one.growth(""))).join(" or ");
                match reach {
                    Reach::Workload | Reach::Revision(_) => sum_requests("", &series),
                    _ => sum_requests(&format!("{TAG},"), &convention.place.with_workload(&series)),
                }
            };
            queries.push((count(&[convention.requests(reach)]), &add_requests));
            queries.push((count(&convention.durations("count", reach)), &add_timed));
            queries.push((count(&convention.durations("sum", reach)), &add_seconds));
        }
        self.gather(workload, reach, queries, range.step(), range).await
    }

    /// Returns the steps according to two templates for good requests and all requests per second.
    pub(super) async fn steps_by_rates(
        &self,
        workload: &ObjectRef,
        [good, total]: &[String; 2],
        reach: Reach<'_>,
        range: Range,
    ) -> Result<Vec<Step>, MetricError> {
        let seconds = range.step() as f64;
        let add_good = |step: &mut Step, _: &TimeSeries, rate: f64| step.failed -= rate * seconds;
        let add_all = |step: &mut Step, _: &TimeSeries, rate: f64| step.requests += rate * seconds;
        let queries: Vec<(String, Add<'_>)> = vec![(good.clone(), &add_good), (total.clone(), &add_all)];
        // A rate needs two samples.
        let steps =
            self.gather(workload, reach, queries, 2 * range.step(), range).await?.into_values().flatten();
        Ok(steps.map(|step| Step { failed: (step.requests + step.failed).max(0.0), ..step }).collect())
    }

    pub(super) async fn gather(
        &self,
        workload: &ObjectRef,
        reach: Reach<'_>,
        queries: Vec<(String, Add<'_>)>,
        window_s: i64,
        range: Range,
    ) -> Result<BTreeMap<String, Vec<Step>>, MetricError> {
        let window = Duration::from_secs(window_s.unsigned_abs());
        let mut texts = Vec::new();
        for (template, _) in &queries {
            let template = match reach {
                Reach::Revision(hash) => &for_revision(template, &workload.name, hash),
                _ => template,
            };
            texts.push(fill(template, scope(workload), window, &self.labels()));
        }
        let mut calls = Vec::new();
        for text in &texts {
            calls.push(self.range(text, range.without_repeated_points()));
        }
        let answers = try_join_all(calls).await?;
        let count = ((range.end() - range.start()) / range.step()) as usize + 1;
        let mut workloads = BTreeMap::new();
        for (answer, (_, add)) in answers.into_iter().zip(&queries) {
            for series in answer.complete()?.into_iter().filter(|series| !is_probe(&series.labels)) {
                let name = series.labels.get(TAG).unwrap_or(&workload.name).clone();
                let steps = workloads.entry(name).or_insert_with(|| vec![Step::default(); count]);
                for (at, value) in series.points.iter().filter(|(_, value)| value.is_finite()) {
                    let index = usize::try_from(at.saturating_sub(range.start()).div_euclid(range.step()));
                    if let Some(step) = index.ok().and_then(|index| steps.get_mut(index)) {
                        add(step, &series, *value);
                    }
                }
            }
        }
        Ok(workloads)
    }
}

fn add_requests(step: &mut Step, series: &TimeSeries, count: f64) {
    if let Some(has_failed) = is_failure(&series.labels) {
        step.requests += count;
        step.failed += if has_failed { count } else { 0.0 };
    }
}

fn add_timed(step: &mut Step, _: &TimeSeries, count: f64) {
    step.timed += count;
}

fn add_restarts(step: &mut Step, _: &TimeSeries, count: f64) {
    step.restarts += count;
}

fn add_oom_kills(step: &mut Step, _: &TimeSeries, count: f64) {
    step.oom_kills += count;
}

pub(super) fn add_pods(step: &mut Step, _: &TimeSeries, count: f64) {
    step.pods += count;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_the_rollout_belong_to_neither_period() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let times = WatchTimes::new(at(3_010), at(3_100), Duration::from_secs(180));
        assert_eq!((times.next_look(at(3_100)), times.next_look(at(3_245))), (at(3_180), at(3_270)));
        let range = times.range(at(9_000));
        let ends = (range.start()..=range.end()).step_by(30);
        let steps: Vec<Step> = ends.map(|end| Step { requests: end as f64, ..Step::default() }).collect();
        let Periods { before, after } = times.periods(&steps);
        assert_eq!((before.len(), after.len()), (STEPS_BEFORE, STEPS));
        assert_eq!((before[STEPS_BEFORE - 1].requests, after[0].requests), (3_000.0, 3_120.0));
    }
}
