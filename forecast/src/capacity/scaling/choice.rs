//! Chooses the reserve of the minimum, the target and the scale-down window together, by replaying
//! the history. A forecast that catches the peaks allows a high target. Peaks that nothing
//! announces need a lower one.

use super::peak::PeakForecast;
use super::{HIGHEST_TARGET, HINDSIGHT, HpaSettings, LOWEST_TARGET, MinuteLoad, ScalingPlan, Steering};
use crate::capacity::replay::{ReplayOutcome, TOLERANCE};
use std::time::Duration;

const RESERVES: [f64; 10] = [-0.5, -0.25, -0.125, 0.0, 0.125, 0.25, 0.5, 1.0, 2.0, 4.0];
const TARGETS: [u32; 6] = [LOWEST_TARGET, 50, 60, 70, 80, HIGHEST_TARGET];
const WINDOW_MINUTES: [u64; 4] = [1, 5, 15, 60];
/// A plan is short for about this many times as long as in the replay of the history that it fits.
const FUTURE_MINUTES: f64 = 2.0;
/// A plan may be short for this many minutes a day longer than the usual autoscaler.
const TOLERATED_MINUTES: f64 = 2.0;
/// In each further minute, this share of the mean load counts as missing. A steady service misses
/// little CPU when it is short, so the price of that CPU alone would accept many such minutes.
const ADDED_SHORTAGE: f64 = 0.25;

/// The settings that stay the same until the next model.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Tuning {
    /// See [`PeakForecast::with_reserve`].
    pub reserve: f64,
    pub target: u32,
    down_window: Duration,
}

impl Tuning {
    /// The most common target, and the default window of Kubernetes.
    pub const USUAL: Tuning = Tuning { reserve: 0.0, target: 70, down_window: Duration::from_mins(5) };

    pub fn keeping(target: u32, down_window: Duration) -> Tuning {
        Tuning { target, down_window, ..Tuning::USUAL }
    }

    pub fn at_least_usual(self) -> Tuning {
        let (target, window) = (Tuning::USUAL.target, Tuning::USUAL.down_window);
        Tuning { target: self.target.min(target), down_window: self.down_window.max(window), ..self }
    }

    /// Returns the settings whose minimum serves `peak`.
    pub fn settings(self, peak: f64, plan: &ScalingPlan) -> HpaSettings {
        HpaSettings { min: plan.replicas(peak, 1.0), target: self.target, down_window: self.down_window }
    }

    /// Returns the tunings that differ from this one in at most one setting.
    fn neighbours(self) -> impl Iterator<Item = Tuning> {
        let reserves = RESERVES.map(|reserve| Tuning { reserve, ..self });
        let targets = TARGETS.map(|target| Tuning { target, ..self });
        let windows =
            WINDOW_MINUTES.map(|minutes| Tuning { down_window: Duration::from_mins(minutes), ..self });
        reserves.into_iter().chain(targets).chain(windows)
    }
}

/// Returns the outcome of a replay with the shortages that count for the choice.
fn expected(replayed: ReplayOutcome, usual: &ReplayOutcome) -> ReplayOutcome {
    let tolerated = usual.under_minutes + TOLERATED_MINUTES * replayed.hours / 24.0;
    let added_hours = (FUTURE_MINUTES * replayed.under_minutes - tolerated).max(0.0) / 60.0;
    let added = ADDED_SHORTAGE * replayed.demand * added_hours / replayed.hours;
    ReplayOutcome { missing: HINDSIGHT * replayed.missing + added, ..replayed }
}

/// Starts with the usual autoscaler, and changes one setting at a time while the loss falls.
/// `forecasts` has the forecasts for the Unix times of `history`. If `kept` is set, only its reserve
/// changes.
pub(super) fn best(
    history: &MinuteLoad,
    forecasts: &[(i64, PeakForecast)],
    plan: &ScalingPlan,
    kept: Option<Tuning>,
) -> Tuning {
    let first = kept.unwrap_or(Tuning::USUAL);
    let usual = plan.replay(history, [(history.start(), first.settings(0.0, plan))]);
    let loss = |tuning: Tuning| {
        let decisions = forecasts
            .iter()
            .map(|(at, peak)| (*at, tuning.settings(peak.with_reserve(tuning.reserve), plan)));
        plan.loss(&expected(plan.replay(history, decisions), &usual))
    };
    // The autoscaler adds pods only above its target plus the tolerance. Pods must be able to use
    // that much.
    let is_allowed = |tuning: &Tuning| match kept {
        Some(kept) => *tuning == Tuning { reserve: tuning.reserve, ..kept },
        None => f64::from(tuning.target) / 100.0 * (1.0 + TOLERANCE) < plan.pod.burst,
    };
    let mut tried = vec![first];
    let mut best = (first, loss(first));
    loop {
        let start = best.0;
        for tuning in start.neighbours().filter(is_allowed) {
            if !tried.contains(&tuning) {
                tried.push(tuning);
                let found = loss(tuning);
                if found < best.1 {
                    best = (tuning, found);
                }
            }
        }
        if best.0 == start {
            return start;
        }
    }
}
