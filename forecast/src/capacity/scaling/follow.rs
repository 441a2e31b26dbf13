//! Follows a plan over a recorded load, and simulates the autoscaler under its decisions.

use super::{HISTORY, LOOK_BACK, MinuteLoad, RELEARN};
use crate::capacity::replay::ReplayOutcome;
use std::time::Duration;

/// A kind of plan: what it sets, and how its autoscaler responds.
pub trait Steering {
    type Setting: Copy + PartialEq;
    /// The time between two decisions. They are due when the Unix time is a multiple of it.
    const RENEWAL: Duration;

    /// Returns the decision as a function of the latest load, or `None` if the history is too short
    /// to forecast.
    fn learn(&self, history: &MinuteLoad) -> Option<impl Fn(&MinuteLoad) -> Self::Setting>;

    /// Returns the setting without a plan.
    fn usual(&self) -> Self::Setting;

    /// Simulates the autoscaler under `decisions`, which are sorted by their Unix times.
    fn replay(
        &self,
        load: &MinuteLoad,
        decisions: impl IntoIterator<Item = (i64, Self::Setting)>,
    ) -> ReplayOutcome;

    /// Returns how many idle cores cost as much as one missing core.
    fn shortage_price(&self) -> f64;

    /// Returns the idle capacity plus the price of the missing capacity.
    fn loss(&self, outcome: &ReplayOutcome) -> f64 {
        outcome.idle + self.shortage_price() * outcome.missing
    }
}

/// What a plan would have done with a recorded load.
#[derive(Debug, Clone, PartialEq)]
pub struct Followed<Setting> {
    /// The first setting and each change, with their Unix times.
    pub decisions: Vec<(i64, Setting)>,
    /// The time in which the history was too short to forecast.
    pub without_forecast: Duration,
    pub planned: ReplayOutcome,
    /// The outcome of [`Steering::usual`].
    pub usual: ReplayOutcome,
}

/// Learns from the beginning of `load`, and decides for the rest. Each decision sees only the
/// minutes before it. Returns `None` if no load is known after the time to `learn`.
pub fn follow<S: Steering>(load: &MinuteLoad, learn: Duration, plan: &S) -> Option<Followed<S::Setting>> {
    let rest = load.last(load.length().checked_sub(learn)?);
    rest.first_known()?;
    let (minutes, period) = (rest.values().len(), (RELEARN.as_secs() / 60) as usize);
    let mut decisions: Vec<(i64, S::Setting)> = Vec::new();
    let mut without_forecast = Duration::ZERO;
    for first in (0..minutes).step_by(period) {
        let (now, end) = (rest.time_at(first), minutes.min(first + period));
        let history = load.before(now, Duration::from_secs(now.abs_diff(load.start())).min(HISTORY));
        let model = plan.learn(&history);
        if model.is_none() {
            without_forecast += Duration::from_mins((end - first) as u64);
        }
        for minute in (first..end).filter(|minute| *minute == 0 || rest.is_renewal(*minute, S::RENEWAL)) {
            let now = rest.time_at(minute);
            let setting = model.as_ref().map_or(plan.usual(), |decide| decide(&load.before(now, LOOK_BACK)));
            if decisions.last().is_none_or(|(_, last)| *last != setting) {
                decisions.push((now, setting));
            }
        }
    }
    let planned = plan.replay(&rest, decisions.iter().copied());
    let usual = plan.replay(&rest, [(rest.start(), plan.usual())]);
    Some(Followed { decisions, without_forecast, planned, usual })
}
