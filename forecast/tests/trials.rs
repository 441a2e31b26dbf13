//! Simulates a service around a change, to measure how often the verdict is right.
//!
//! Each trial draws its own service: the number of pods, how bursty its errors are, how its latency
//! varies and depends on the load, and how its new pods warm up.

use forecast::verdict::sudden::{
    LARGE_SHARE, SURVEY_BACK, SURVEY_EVERY, SURVEY_STEPS, WATCH_AGE, is_suspect,
};
use forecast::verdict::{
    Doubt, LEAST_REQUESTS_BEFORE, LEAST_REQUESTS_BEFORE_LONG, Periods, STEPS, STEPS_BEFORE, Signal, Step,
};
use std::iter::successors;

/// Seconds between two scrapes, and the length of a step.
const SCRAPE: usize = 30;
/// The simulation advances by this many seconds.
const TICK: usize = 5;
/// Minutes of load that a trial needs. The change begins after [`MINUTES_BEFORE`].
pub const MINUTES: usize = 50;
pub const MINUTES_BEFORE: usize = 31;
pub const SURVEYED_MINUTES: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Harmless,
    /// Errors rise from 0.5 % to 5 %.
    MoreErrors,
    DoubledLatency,
    /// A fix that does not help: 20 % of the requests fail since 1 to 10 minutes before it.
    UselessFix,
    /// Nothing changes, and no pod warms up.
    Nothing,
    /// Without a change, 35 % of the requests begin to fail.
    Outage,
}

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn between(&mut self, low: f64, high: f64) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        low + (high - low) * ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.between(0.0, limit as f64) as usize
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * (1.0 - self.between(0.0, 1.0)).ln()).sqrt() * self.between(0.0, std::f64::consts::TAU).cos()
    }

    fn poisson(&mut self, mean: f64) -> f64 {
        if mean > 30.0 {
            return (mean + mean.sqrt() * self.normal()).round().max(0.0);
        }
        let (limit, mut product, mut count) = ((-mean).exp(), self.between(0.0, 1.0), 0.0);
        while product > limit {
            (product, count) = (product * self.between(0.0, 1.0), count + 1.0);
        }
        count
    }
}

/// A log-normal factor with the mean 1, which forgets its past in about a minute.
struct Drift {
    sigma: f64,
    state: f64,
}

impl Drift {
    fn new(sigma: f64, random: &mut Random) -> Drift {
        Drift { sigma, state: random.normal() }
    }

    fn next(&mut self, random: &mut Random) -> f64 {
        let kept = (-(TICK as f64) / 60.0).exp();
        self.state = kept * self.state + (1.0 - kept * kept).sqrt() * random.normal();
        log_normal(self.sigma, self.state)
    }
}

fn log_normal(sigma: f64, normal: f64) -> f64 {
    (sigma * normal - sigma * sigma / 2.0).exp()
}

/// Who watches a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watcher {
    /// The request that has made it, for three minutes.
    Request,
    /// The judge of all releases, for longer while there is too little traffic.
    Judge,
}

/// Returns the signal that the watch finds worse, and the doubt that would prevent an undo or an
/// incident. `load` has the requests per second of each minute.
pub fn watch(
    load: &[f64],
    change: Change,
    watcher: Watcher,
    random: &mut Random,
) -> Option<(Signal, Option<Doubt>)> {
    let began = MINUTES_BEFORE * 60 + random.below(SCRAPE);
    let ready = began + 20 + random.below(160);
    let steps = simulate(load, change, (began, ready), random);
    let (before, after) = (&steps[began / SCRAPE - STEPS_BEFORE..began / SCRAPE], &steps[ready / SCRAPE..]);
    let least = if watcher == Watcher::Judge { LEAST_REQUESTS_BEFORE_LONG } else { LEAST_REQUESTS_BEFORE };
    if before.iter().map(|step| step.requests).sum::<f64>() < least {
        return None;
    }
    let periods = |count: usize| Periods { before, after: &after[..count] };
    let longer =
        successors(Some(STEPS), |count| periods(*count).longer_watch().filter(|_| watcher == Watcher::Judge));
    (STEPS / 2..STEPS).chain(longer).map(periods).find_map(|periods| {
        let worse = periods.compare(None).into_iter().find(|shift| shift.is_worse)?;
        Some((worse.signal, periods.doubt(worse, &[])))
    })
}

/// Returns true if the surveys of [`SURVEYED_MINUTES`] open an incident.
pub fn survey(load: &[f64], change: Change, random: &mut Random) -> bool {
    let first = STEPS_BEFORE + SURVEY_BACK;
    let onset = first * SCRAPE + random.below(SURVEY_EVERY * SCRAPE);
    let steps = simulate(load, change, (onset - 1, onset), random);
    let counted = |end: usize| {
        let add = |all: Step, one: &Step| Step {
            requests: all.requests + one.requests,
            failed: all.failed + one.failed,
            ..all
        };
        steps[end - SURVEY_STEPS..end].iter().fold(Step::default(), add)
    };
    let surveys = (first..first + SURVEYED_MINUTES * 60 / SCRAPE).step_by(SURVEY_EVERY);
    surveys.filter(|now| is_suspect(counted(now - SURVEY_BACK), counted(*now))).any(|now| {
        let before = &steps[now - first..now - SURVEY_BACK];
        [STEPS * 2 / 3, STEPS].into_iter().any(|count| {
            let shifts = Periods { before, after: &steps[now - WATCH_AGE..][..count] }.compare(None);
            shifts.iter().any(|one| one.signal == Signal::Errors && one.is_worse && one.after >= LARGE_SHARE)
        })
    })
}

fn simulate(load: &[f64], change: Change, (began, ready): (usize, usize), random: &mut Random) -> Vec<Step> {
    let usual_load = load[..MINUTES_BEFORE].iter().sum::<f64>() / MINUTES_BEFORE as f64;
    // Each pod is scraped at its own time, so its requests appear up to 30 s late.
    let delays: Vec<usize> = (0..2 + random.below(5)).map(|_| random.below(SCRAPE)).collect();
    let mut error_drift = Drift::new(random.between(0.0, 0.6), random);
    let mut latency_drift = Drift::new(random.between(0.0, 0.12), random);
    let (latency, spread) = (random.between(0.02, 0.3), random.between(0.4, 1.2));
    let (queueing, timeouts) = (random.between(0.0, 0.25), random.between(0.0, 0.001));
    let (cold_latency, cold_errors) = (random.between(0.0, 2.0), random.between(0.0, 0.03));
    let warms_in = random.between(5.0, 30.0);
    let ill_since = began - 60 - random.below(540);
    let (mut expected, mut burst_until) = (vec![Step::default(); MINUTES * 60 / SCRAPE + 1], 0);
    for second in (0..MINUTES * 60).step_by(TICK) {
        let rate = load[second / 60];
        let rolled_out = (second.saturating_sub(began) as f64 / (ready - began) as f64).min(1.0);
        let has_new_pods = f64::from(!matches!(change, Change::Nothing | Change::Outage));
        let cold = has_new_pods * rolled_out * (-(second.saturating_sub(ready) as f64) / warms_in).exp();
        // About twice an hour, a tenth of the requests fail for up to 20 s.
        if random.below(1800 / TICK) == 0 {
            burst_until = second + TICK + random.below(15);
        }
        let mut failing = 0.005 * error_drift.next(random) + cold * cold_errors;
        failing += if second < burst_until { 0.1 } else { 0.0 };
        let mut takes = latency * latency_drift.next(random) * (1.0 + cold * cold_latency);
        takes *= 1.0 - queueing + queueing * (rate / usual_load).min(5.0);
        match change {
            Change::MoreErrors => failing += 0.045 * rolled_out,
            Change::DoubledLatency => takes *= 1.0 + rolled_out,
            Change::UselessFix if second >= ill_since => failing += 0.2,
            Change::Outage if second >= ready => failing += 0.35,
            Change::UselessFix | Change::Harmless | Change::Nothing | Change::Outage => {}
        }
        for delay in &delays {
            let requests = rate * TICK as f64 / delays.len() as f64;
            let step = &mut expected[(second + delay) / SCRAPE];
            step.requests += requests;
            step.failed += requests * failing;
            step.seconds += requests * takes;
        }
    }
    let draw = |expected: Step| {
        let failed = random.poisson(expected.failed);
        let requests = failed + random.poisson(expected.requests - expected.failed);
        // A sum of log-normal durations is about log-normal. A timeout takes 30 times as long.
        let sigma = (1.0 + (spread * spread).exp_m1() / requests.max(1.0)).ln().sqrt();
        let durations =
            requests * log_normal(sigma, random.normal()) + 30.0 * random.poisson(requests * timeouts);
        let seconds = durations * expected.seconds / expected.requests.max(f64::MIN_POSITIVE);
        Step { requests, failed, timed: requests, seconds, ..Step::default() }
    };
    expected.into_iter().map(draw).collect()
}
