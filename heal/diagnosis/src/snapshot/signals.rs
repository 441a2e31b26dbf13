//! Measurements of a workload or a node.

use crate::Measure;
use crate::blame::{Observation, excess};
use std::collections::BTreeMap;

/// Unusual failures count if they are at least this share of the requests.
const MANY_ERRORS: f64 = 0.005;
/// Unusual delays count if they are at least this share of the time that requests took.
const MUCH_SLOWER: f64 = 0.2;
const MUCH_MORE_LOAD: f64 = 1.5;

/// Whatever was not measured is empty. All series of one object have the same steps.
#[derive(Clone, Debug, Default)]
pub struct Signals {
    /// The time between two values.
    pub step_seconds: f64,
    /// Requests a second.
    pub requests: Series,
    /// The requests a second that are usual at this time of the day and week.
    pub usual_requests: Option<f64>,
    /// The share of failed requests.
    pub errors: Series,
    /// The mean or median duration of a request, in seconds.
    pub latency: Series,
    /// A high percentile of the duration, in seconds.
    pub tail_latency: Series,
    /// Cores, of the busiest pod.
    pub cpu: Series,
    /// The recent share of the time in which each container is throttled.
    pub throttled: BTreeMap<String, f64>,
    /// Bytes, of the largest pod.
    pub memory: Series,
    /// Bytes a second.
    pub disk_reads: Series,
    pub disk_writes: Series,
    /// TCP segments a second that were sent again.
    pub retransmits: Series,
}

/// Oldest first. A step without a measurement is NaN.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// Before the problem.
    pub normal: Vec<f64>,
    pub recent: Vec<f64>,
}

impl Signals {
    /// Returns `Errors` or `Latency`, if clearly more requests fail or take longer.
    pub fn risen(&self) -> Option<Measure> {
        [Measure::Errors, Measure::Latency].into_iter().find(|measure| self.has_risen(*measure))
    }

    /// Returns how many times the usual requests arrive, if that is much more.
    pub fn load(&self) -> Option<f64> {
        let usual = self.usual_requests.unwrap_or_else(|| mean(&self.requests.normal));
        Some(self.recent_requests() / usual).filter(|times| times.is_finite() && *times >= MUCH_MORE_LOAD)
    }

    pub(crate) fn recent_requests(&self) -> f64 {
        mean(&self.requests.recent)
    }

    pub(crate) fn has_risen(&self, measure: Measure) -> bool {
        let (requests, cost) = totals(&self.observe(measure).1);
        self.excess(measure)
            > if measure == Measure::Errors { MANY_ERRORS * requests } else { MUCH_SLOWER * cost }
    }

    /// See [`excess`].
    pub(crate) fn excess(&self, measure: Measure) -> f64 {
        let (normal, recent) = self.observe(measure);
        excess(&normal, &recent)
    }

    /// Returns the share of failures or the latency of all requests, before and now.
    pub(crate) fn means(&self, measure: Measure) -> (f64, f64) {
        let (normal, recent) = self.observe(measure);
        let [normal, recent] = [totals(&normal), totals(&recent)].map(|(requests, cost)| cost / requests);
        (normal, recent)
    }

    /// Returns for how many seconds more requests have been failing.
    pub(crate) fn failing_for(&self) -> Option<f64> {
        let usual = quantile(&self.errors.normal, 0.9)?;
        let first = self.errors.recent.iter().position(|share| *share > usual + MANY_ERRORS)?;
        Some((self.errors.recent.len() - first) as f64 * self.step_seconds)
    }

    /// A median misses a delay of few requests, so the tail counts half.
    fn observe(&self, measure: Measure) -> (Vec<Observation>, Vec<Observation>) {
        let period = |of: fn(&Series) -> &Vec<f64>| {
            let (costs, tails) = match measure {
                Measure::Errors => (of(&self.errors), &[][..]),
                _ => (of(&self.latency), &of(&self.tail_latency)[..]),
            };
            let observe = |(at, cost): (usize, &f64)| Observation {
                requests: of(&self.requests).get(at).copied().unwrap_or(1.0),
                cost: tails.get(at).map_or(*cost, |tail| (cost + tail) / 2.0),
            };
            costs.iter().enumerate().map(observe).collect()
        };
        (period(|series| &series.normal), period(|series| &series.recent))
    }
}

/// Skips steps without requests.
fn mean(requests: &[f64]) -> f64 {
    let counted = Vec::from_iter(requests.iter().filter(|requests| **requests > 0.0));
    counted.iter().copied().sum::<f64>() / counted.len() as f64
}

/// Returns the sum of the requests, and of their costs.
fn totals(steps: &[Observation]) -> (f64, f64) {
    let measured = steps.iter().filter(|step| (step.cost * step.requests).is_finite());
    measured.fold((0.0, 0.0), |(requests, cost), step| {
        (requests + step.requests, cost + step.cost * step.requests)
    })
}

impl Series {
    /// Returns the medians of both periods.
    pub(crate) fn levels(&self) -> Option<(f64, f64)> {
        quantile(&self.normal, 0.5).zip(self.level())
    }

    /// Returns the recent median.
    pub(crate) fn level(&self) -> Option<f64> {
        quantile(&self.recent, 0.5)
    }
}

/// Skips steps without a measurement.
pub(crate) fn quantile(values: &[f64], share: f64) -> Option<f64> {
    let mut sorted = Vec::from_iter(values.iter().copied().filter(|value| value.is_finite()));
    sorted.sort_by(f64::total_cmp);
    let position = share * sorted.len().checked_sub(1)? as f64;
    let (below, above) = (sorted[position.floor() as usize], sorted[position.ceil() as usize]);
    Some(below + (above - below) * position.fract())
}
