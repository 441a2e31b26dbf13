//! Proposes the settings of an autoscaler: its minimum, maximum and target,
//! and when to raise the minimum before the load rises.

use super::foresight::{CONFIDENCE, floors, needed_now, reaction, rolling, upper};
use super::path::Path;
use super::replay::{Autoscaler, ReplayOutcome, ScheduledMinimum, replay};
use super::{Relation, Replica};
use crate::stat::{median, quantile};
use crate::{Forecast, ForecastRefusal, Model, Options, Series};
use ndarray::{Array1, s};
use std::time::Duration;

/// A forecast with a larger error in its backtest may not control an autoscaler's minimum.
pub const MAX_MAPE: f64 = 0.15;
/// A forecast may control an autoscaler's minimum only if its 95 % interval contained at least this
/// share of the actual values.
pub const LEAST_COVERAGE: f64 = 0.85;
/// Range of target utilisations that can be proposed, in percent.
const TARGETS: std::ops::RangeInclusive<u32> = 40..=85;
/// The target utilisation for a workload without an autoscaler, in percent.
const USUAL_TARGET: u32 = 70;
/// Shortages of up to this many minutes per day are ignored.
const FORGIVEN_MINUTES: f64 = 1.0;
/// Savings of less than this share of the cost are ignored.
const GAIN: f64 = 0.02;
/// The largest cost increase that is acceptable for shorter shortages, as a share of the cost.
const MAX_EXTRA: f64 = 0.10;
/// Number of load scenarios to simulate.
const FUTURES: u32 = 10;

/// A workload for which to propose an autoscaler.
#[derive(Debug, Clone)]
pub struct HpaInput<'a> {
    /// The history of the load. The step between its values must be known.
    pub load: &'a Series,
    /// Converts the load to the resource that the pod requests.
    pub relation: Relation,
    pub pod: Replica,
    pub replicas: u32,
    /// The current autoscaler. `None` if the workload has none.
    pub current: Option<Autoscaler>,
    /// The smallest minimum that may be proposed.
    pub least: u32,
    /// How far ahead to forecast and plan.
    pub ahead: Duration,
}

#[derive(Debug, Clone)]
pub struct Proposal {
    /// Why the autoscaler's minimum does not follow the forecast. If set, the proposal is to keep
    /// the current autoscaler. A workload without one gets an autoscaler with a fixed minimum.
    pub keep: Option<ReasonToKeep>,
    /// The accuracy of the forecast in its backtest.
    pub record: Option<BacktestAccuracy>,
    pub forecast: Option<Forecast>,
    /// The current autoscaler.
    /// For a workload without one, `min` and `max` are its number of replicas.
    pub current: Autoscaler,
    /// The proposed autoscaler. Its `min` applies immediately.
    pub proposed: Autoscaler,
    /// Later changes of the minimum. Empty if the minimum does not follow the forecast.
    pub schedule: Vec<ScheduledMinimum>,
    /// Number of replicas needed to serve the load until pods that start now are ready.
    pub needed_now: u32,
    /// The current and the proposed autoscaler, simulated on the newest part of the history. The
    /// forecasts in this simulation use only earlier values.
    pub past: ReplayComparison,
    /// The current and the proposed autoscaler, simulated on the forecast load.
    pub expected: ReplayComparison,
}

/// Simulation results of the current and the proposed autoscaler.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ReplayComparison {
    pub current: ReplayOutcome,
    pub proposed: ReplayOutcome,
}

impl ReplayComparison {
    /// Returns the share of the cost that the proposal saves. Negative if the proposal costs more.
    pub fn saving(&self) -> f64 {
        if self.current.requested > 0.0 {
            1.0 - self.proposed.requested / self.current.requested
        } else {
            0.0
        }
    }
}

/// The accuracy of a forecast in its backtest, as fractions.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BacktestAccuracy {
    /// Mean absolute percentage error. Undefined if the load was ever zero.
    pub mape: Option<f64>,
    /// Weighted absolute percentage error.
    pub wape: Option<f64>,
    /// Share of actual values inside the 95 % interval.
    pub coverage: f64,
}

/// Why an autoscaler's minimum should not follow the forecast.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ReasonToKeep {
    #[error("no forecast: {0}")]
    Refused(ForecastRefusal),
    #[error("the forecast was off by {:.0} % on average in the backtest; the limit for scaling ahead of time is {:.0} %", mape * 100.0, MAX_MAPE * 100.0)]
    Inaccurate {
        /// The mean absolute percentage error, or the weighted error if the load was ever zero.
        mape: f64,
    },
    #[error("the forecast's 95 % interval contained only {:.0} % of the actual values in the backtest", coverage * 100.0)]
    Overconfident {
        /// Share of actual values inside the 95 % interval.
        coverage: f64,
    },
    #[error("scaling ahead of time neither saved costs nor reduced shortages in the last {hours:.0} h")]
    NoGain { hours: f64 },
}

/// Why Petrel cannot propose an autoscaler.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum NoProposal {
    #[error("the time step of the load history is unknown")]
    NoStep,
    #[error("the load history has no value above zero")]
    NoLoad,
    #[error(
        "a pod requests {request} and uses {idle} of it when idle, so it cannot serve any load; raise its request first"
    )]
    NoRoom { request: f64, idle: f64 },
}

/// Returns an error if a forecast is not accurate enough to control an autoscaler's minimum.
pub fn eligible(record: &BacktestAccuracy) -> Result<(), ReasonToKeep> {
    let mape = record.mape.or(record.wape).unwrap_or(f64::INFINITY);
    if mape.is_nan() || mape > MAX_MAPE {
        return Err(ReasonToKeep::Inaccurate { mape });
    }
    if record.coverage.is_nan() || record.coverage < LEAST_COVERAGE {
        return Err(ReasonToKeep::Overconfident { coverage: record.coverage });
    }
    Ok(())
}

/// Proposes an autoscaler. Its minimum is always enough for the current load.
pub fn propose(question: &HpaInput<'_>) -> Result<Proposal, NoProposal> {
    let step = question.load.step().filter(|step| !step.is_zero()).ok_or(NoProposal::NoStep)?;
    let pod = question.pod;
    if !(pod.request.is_finite() && pod.carries(*TARGETS.start() as f64 / 100.0) > 0.0) {
        return Err(NoProposal::NoRoom { request: pod.request, idle: pod.idle });
    }
    let demand = question.relation.demand(question.load);
    let values = demand.values();
    if !values.iter().any(|v| *v > 0.0) {
        return Err(NoProposal::NoLoad);
    }
    let steps = (question.ahead.as_secs() / step.as_secs().max(1)).max(1) as usize;
    let fitted = Model::fit(&demand, &Options::horizon(steps)).and_then(|model| model.forecast());
    let (forecast, mut keep) = match fitted {
        Ok(forecast) => (Some(forecast), None),
        Err(refusal) => (refusal.clone().anyway(), Some(ReasonToKeep::Refused(refusal))),
    };
    let record = forecast.as_ref().map(BacktestAccuracy::of);
    if keep.is_none() {
        keep = record.as_ref().and_then(|record| eligible(record).err());
    }
    let ahead = forecast.as_ref().map(|forecast| forecast.quantile(CONFIDENCE)).unwrap_or_default();
    let path = upper(values.view(), &ahead);
    let needed_now = needed_now(path.view(), step, &pod);
    let current = question
        .current
        .clone()
        .unwrap_or_else(|| Autoscaler::new(question.replicas, question.replicas, 100));

    let tail = (values.len() - values.len().min(steps)).max(values.len() * 3 / 4);
    let before = RecentLoad { demand: &demand, from: tail, step, pod, replicas: question.replicas };
    let past_current = before.replay(&current, &[]);
    let mut schedule = Vec::new();
    let mut proposed = reactive(question, &demand, step, needed_now);
    let mut past_proposed = before.replay(&proposed, &[]);
    if keep.is_none() {
        match rolling(&demand, tail, steps, &pod, question.least) {
            Err(refusal) => keep = Some(ReasonToKeep::Refused(refusal)),
            Ok(floors) => {
                let (target, outcome) = cheapest(&before, &proposed, &floors, &past_current, &current);
                if gains(&outcome, &past_current) {
                    proposed.target = target;
                    past_proposed = outcome;
                    schedule = self::floors(&path, step, &pod, question.least, step * steps as u32);
                } else {
                    keep = Some(ReasonToKeep::NoGain { hours: outcome.hours });
                }
            }
        }
    }
    if keep.is_some()
        && let Some(current) = &question.current
    {
        proposed = current.clone();
        past_proposed = past_current;
    }
    if let Some(floor) = schedule.first() {
        proposed.min = floor.replicas.max(needed_now);
        proposed.max = most(&proposed, &ahead, &schedule, &pod).max(question.replicas);
    }
    let expected =
        expected(&forecast, values, step, &pod, question.replicas, [&current, &proposed], &schedule);
    let past = ReplayComparison { current: past_current, proposed: past_proposed };
    Ok(Proposal { keep, record, forecast, current, proposed, schedule, needed_now, past, expected })
}

impl BacktestAccuracy {
    fn of(forecast: &Forecast) -> Self {
        let backtest = &forecast.backtest;
        BacktestAccuracy {
            mape: backtest.errors.mape,
            wape: backtest.errors.wape,
            coverage: backtest.coverage95,
        }
    }
}

/// Returns the current autoscaler, or a purely reactive one whose limits fit the load history.
fn reactive(question: &HpaInput<'_>, demand: &Series, step: Duration, needed_now: u32) -> Autoscaler {
    if let Some(current) = &question.current {
        return Autoscaler { max: current.max.max(needed_now), ..current.clone() };
    }
    let target = USUAL_TARGET.min(steepest(demand, step, &question.pod));
    let share = f64::from(target) / 100.0;
    let seen = || demand.values().iter().copied().filter(|v| v.is_finite());
    let low = question.pod.needed(quantile(seen(), 0.05), share);
    let high = question.pod.needed(quantile(seen(), 1.0), share);
    let min = low.max(question.least).max(1);
    Autoscaler::new(
        min,
        high.saturating_add(high / 2).max(min).max(needed_now).max(question.replicas),
        target,
    )
}

/// Returns the highest safe target utilisation for an autoscaler that does not use a forecast. The
/// spare capacity must absorb 99 % of the load increases until new pods are ready.
fn steepest(demand: &Series, step: Duration, pod: &Replica) -> u32 {
    let values = demand.values();
    let usual = median(values.iter().copied().filter(|v| v.is_finite()));
    let line = Path::new(values.view(), step);
    let rises: Array1<f64> = (0..values.len().saturating_sub(1))
        .map(|index| index as f64 * step.as_secs_f64())
        .map(|at| line.most(at, at + reaction(pod).as_secs_f64()) / line.at(at).max(0.05 * usual))
        .filter(|rise| rise.is_finite())
        .collect();
    let rise = quantile(rises, 0.99).max(1.0);
    ((100.0 / rise) as u32 / 5 * 5).clamp(*TARGETS.start(), *TARGETS.end())
}

/// The newest part of the load history, on which autoscalers are simulated.
struct RecentLoad<'a> {
    demand: &'a Series,
    from: usize,
    step: Duration,
    pod: Replica,
    replicas: u32,
}

impl RecentLoad<'_> {
    fn replay(&self, spec: &Autoscaler, floors: &[ScheduledMinimum]) -> ReplayOutcome {
        let load = self.demand.values().slice(s![self.from..]);
        let begin = load.iter().copied().find(|v| v.is_finite()).unwrap_or(0.0);
        let replicas = self
            .pod
            .needed(begin, f64::from(spec.target.max(1)) / 100.0)
            .clamp(spec.min.min(spec.max), spec.max);
        // If `min` equals `max`, there is no autoscaler, and the number of replicas is constant.
        let replicas = if spec.min == spec.max { self.replicas } else { replicas };
        replay(load, self.step, &self.pod, spec, floors, replicas)
    }
}

/// Returns the best target utilisation. Prefers targets that improve on the current autoscaler,
/// then shorter shortages of pods, then lower cost. Shortages count only if they are longer than
/// with the current autoscaler.
fn cheapest(
    before: &RecentLoad<'_>,
    proposed: &Autoscaler,
    floors: &[ScheduledMinimum],
    now: &ReplayOutcome,
    current: &Autoscaler,
) -> (u32, ReplayOutcome) {
    let most = steepest(before.demand, before.step, &before.pod);
    let allowed = now.under_minutes.max(FORGIVEN_MINUTES * now.hours / 24.0);
    let low = floors.iter().map(|floor| floor.replicas).min().unwrap_or(current.min);
    let tried = TARGETS.step_by(5).filter(|&target| target <= most).map(|target| {
        let spec = Autoscaler { min: low, target, ..proposed.clone() };
        (target, before.replay(&spec, floors))
    });
    let order = |a: &ReplayOutcome, b: &ReplayOutcome| {
        let short = |outcome: &ReplayOutcome| outcome.under_minutes.max(allowed);
        let worse = gains(b, now).cmp(&gains(a, now));
        worse.then(short(a).total_cmp(&short(b))).then(a.requested.total_cmp(&b.requested))
    };
    tried.min_by(|a, b| order(&a.1, &b.1)).unwrap_or((*TARGETS.start(), *now))
}

/// Whether a proposal is better than the current autoscaler: lower cost without longer shortages,
/// or shorter shortages at a similar cost.
fn gains(proposed: &ReplayOutcome, current: &ReplayOutcome) -> bool {
    let forgiven = FORGIVEN_MINUTES * current.hours / 24.0;
    let no_worse = proposed.under_minutes <= current.under_minutes.max(forgiven);
    let cheaper = proposed.requested < current.requested * (1.0 - GAIN);
    let safer = proposed.under_minutes < current.under_minutes - forgiven;
    let affordable = proposed.requested <= current.requested * (1.0 + MAX_EXTRA);
    (no_worse && cheaper) || (safer && affordable)
}

/// Returns the maximum for the proposed autoscaler.
/// It is enough for the highest forecast load and for every scheduled minimum.
/// It is never below the current maximum, because a high maximum costs nothing until it is needed.
fn most(proposed: &Autoscaler, ahead: &Array1<f64>, schedule: &[ScheduledMinimum], pod: &Replica) -> u32 {
    let peak = ahead.iter().copied().fold(0.0, f64::max);
    let foreseen = pod.needed(peak, f64::from(proposed.target) / 100.0);
    let floors = schedule.iter().map(|floor| floor.replicas).max().unwrap_or(0);
    foreseen.max(floors).max(proposed.max).max(proposed.min)
}

/// Simulates the current and the proposed autoscaler on equally likely load scenarios. Each
/// scenario follows one quantile of the forecast throughout, because a forecast that is too low or
/// too high usually stays so.
fn expected(
    forecast: &Option<Forecast>,
    past: &Array1<f64>,
    step: Duration,
    pod: &Replica,
    replicas: u32,
    [current, proposed]: [&Autoscaler; 2],
    schedule: &[ScheduledMinimum],
) -> ReplayComparison {
    let Some(forecast) = forecast else { return ReplayComparison::default() };
    let futures: Vec<Array1<f64>> = (0..FUTURES)
        .map(|i| upper(past.view(), &forecast.quantile((f64::from(i) + 0.5) / f64::from(FUTURES))))
        .collect();
    let all = |spec: &Autoscaler, floors: &[ScheduledMinimum]| {
        let told: Vec<ReplayOutcome> =
            futures.iter().map(|load| replay(load, step, pod, spec, floors, replicas)).collect();
        ReplayOutcome::mean(&told)
    };
    // The schedule can only raise `min`, so set `min` to the lowest scheduled value.
    let low = schedule.iter().map(|floor| floor.replicas).min().unwrap_or(proposed.min);
    let scheduled = Autoscaler { min: low.min(proposed.min), ..proposed.clone() };
    ReplayComparison { current: all(current, &[]), proposed: all(&scheduled, schedule) }
}

#[cfg(test)]
#[path = "hpa_tests.rs"]
mod tests;
