//! Decides whether a service is clearly worse after a change than before it.
//!
//! Real services have bursts of errors, slow outliers and cold caches. So a signal counts as worse
//! only if its rise is large, lasts until the end of the watch, and is unusual for this service.

mod errors;
mod latency;
mod restarts;
pub mod sudden;

use crate::stat::median;

/// Number of steps that a watch lasts.
pub const STEPS: usize = 6;
/// A watch with little traffic can go on for up to this many steps.
pub const MOST_STEPS: usize = 26;
/// Number of steps before the change that show what is usual.
pub const STEPS_BEFORE: usize = 60;
/// Number of steps in which new pods may warm up.
const WARM_UP: usize = 2;
/// Fewer requests after the warm-up say nothing about errors and latency.
const LEAST_REQUESTS: f64 = 30.0;
/// With fewer requests after the warm-up, errors that rise to 5 % often go unnoticed.
const ENOUGH_REQUESTS: f64 = 800.0;
/// The steps after the warm-up are compared in this many parts, however long the watch is.
const PARTS: usize = STEPS - WARM_UP;
/// With fewer requests in the steps before a change, a watch cannot expect [`LEAST_REQUESTS`].
pub const LEAST_REQUESTS_BEFORE: f64 = LEAST_REQUESTS * (STEPS_BEFORE / PARTS) as f64;
/// The same for a watch that can last [`MOST_STEPS`].
pub const LEAST_REQUESTS_BEFORE_LONG: f64 =
    LEAST_REQUESTS * STEPS_BEFORE as f64 / (MOST_STEPS - WARM_UP) as f64;

/// What all pods of a workload did in one step of time. Whatever was not measured is zero.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Step {
    pub requests: f64,
    pub failed: f64,
    /// The number of requests whose duration is known, and the sum of these durations.
    pub timed: f64,
    pub seconds: f64,
    pub restarts: f64,
    /// The restarts that followed an OOM kill.
    pub oom_kills: f64,
    pub pods: f64,
}

/// The steps before a change began, and those since its pods are ready. Both are oldest first.
#[derive(Clone, Copy, Debug)]
pub struct Periods<'a> {
    pub before: &'a [Step],
    pub after: &'a [Step],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// The share of failed requests.
    Errors,
    /// The mean duration of a request in seconds.
    Latency,
    /// The number of restarts in the length of a watch.
    Restarts,
    OomKills,
}

/// One signal before and after a change.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shift {
    pub signal: Signal,
    pub before: f64,
    pub after: f64,
    pub is_worse: bool,
    /// Whether the signal had already risen just before the change.
    pub was_rising: bool,
}

/// Why a change may not be the cause of a worse signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The service was already getting worse.
    IllBefore,
    /// The service has far more requests than before.
    MoreLoad,
    /// Most neighbours got worse, too.
    Neighbours,
}

impl<'a> Periods<'a> {
    /// Returns each signal that has enough data. Before the last step, only drastic rises count as
    /// worse. `allowed` is the share of requests that may fail, if an objective names one.
    pub fn compare(self, allowed: Option<f64>) -> Vec<Shift> {
        let size = (self.warm().len() / PARTS).max(1);
        let after = &[&self.after[..WARM_UP.min(self.after.len())], &merged(self.warm(), size)].concat();
        // Only errors gain from a longer watch. With so few requests, the mean latency is too random.
        let first = Periods { after: &self.after[..STEPS.min(self.after.len())], ..self };
        let requests = [errors::compare(Periods { after, ..self }, allowed), latency::compare(first)];
        requests.into_iter().chain(restarts::compare(first)).flatten().collect()
    }

    /// Returns how many steps a complete watch should have at its next look, if it has seen some
    /// requests, but too few to notice a moderate rise.
    pub fn longer_watch(self) -> Option<usize> {
        let has_traffic = sum(self.before, |step| step.requests) >= LEAST_REQUESTS_BEFORE_LONG;
        let has_too_few = sum(self.warm(), |step| step.requests) < ENOUGH_REQUESTS;
        (self.is_complete() && self.after.len() < MOST_STEPS && has_traffic && has_too_few)
            .then(|| (2 * self.after.len() - WARM_UP).min(MOST_STEPS))
    }

    /// Returns what else can explain a worse signal. `neighbours` are other workloads at the same
    /// times. Callers of a broken service suffer too, so only the median neighbour counts.
    pub fn doubt(self, worse: Shift, neighbours: &[Periods<'_>]) -> Option<Doubt> {
        if self.compare(None).iter().any(|shift| shift.was_rising) || worse.was_rising {
            return Some(Doubt::IllBefore);
        }
        if worse.signal == Signal::Latency && self.has_more_load() {
            return Some(Doubt::MoreLoad);
        }
        let theirs = neighbours.iter().flat_map(|other| other.compare(None));
        let theirs: Vec<Shift> = theirs.filter(|shift| shift.signal == worse.signal).collect();
        let alike = theirs.iter().filter(|shift| shift.resembles(worse)).count();
        (2 * alike > theirs.len()).then_some(Doubt::Neighbours)
    }

    /// Returns the share of failed requests after the warm-up, if it is large whatever was before.
    pub fn large_share_of_errors(self) -> Option<f64> {
        let warm = self.warm();
        let all = Step {
            requests: sum(warm, |step| step.requests),
            failed: sum(warm, |step| step.failed),
            ..Step::default()
        };
        sudden::fails_often(all).then(|| all.failed / all.requests)
    }

    /// Returns true if a complete watch has seen no request, although there was no pause before.
    pub fn have_requests_ended(self) -> bool {
        let is_busy = |part: &[Step]| sum(part, |step| step.requests) >= LEAST_REQUESTS;
        let (_, lately) = split_last(self.before, 3 * PARTS);
        self.is_complete()
            && !lately.is_empty()
            && lately.chunks(PARTS).all(is_busy)
            && self.warm().iter().all(|step| step.requests == 0.0)
    }

    fn is_complete(self) -> bool {
        self.after.len() >= STEPS
    }

    fn warm(self) -> &'a [Step] {
        self.after.get(WARM_UP..).unwrap_or_default()
    }

    fn has_more_load(self) -> bool {
        let load = |steps: &[Step]| median(steps.iter().map(|step| step.timed).filter(|timed| *timed > 0.0));
        load(self.warm()) >= 2.0 * load(self.before)
    }
}

impl Shift {
    /// Returns true if this signal rose by a good part of the rise of `other`.
    fn resembles(self, other: Shift) -> bool {
        match self.signal {
            Signal::Latency => self.after / self.before >= (other.after / other.before).sqrt(),
            _ => self.after - self.before >= (other.after - other.before) / 4.0,
        }
    }
}

/// Adds up the requests and failures of each `size` steps. Leaves out the oldest steps if they fill no part.
fn merged(steps: &[Step], size: usize) -> Vec<Step> {
    let add = |part: &[Step]| Step {
        requests: sum(part, |step| step.requests),
        failed: sum(part, |step| step.failed),
        ..Step::default()
    };
    steps.rchunks_exact(size).rev().map(add).collect()
}

fn sum(steps: &[Step], part: impl Fn(&Step) -> f64) -> f64 {
    steps.iter().map(part).sum()
}

/// Splits steps into the older ones and the last `count`.
fn split_last<T>(steps: &[T], count: usize) -> (&[T], &[T]) {
    steps.split_at(steps.len().saturating_sub(count))
}
