//! Decides how much spare capacity a pool needs until a new node can be ready.

use super::load::MINUTE;
use super::peak::{PeakForecast, PeakModel};
use super::provisioning::{Lever, Provisioning};
use super::review::TRIAL;
use super::{HINDSIGHT, LOOK_BACK, LocalClock, MinuteLoad, PodUsage, Safety, Steering};
use crate::capacity::AutoscaledPool;
use crate::capacity::replay::ReplayOutcome;
use std::time::Duration;

/// The price of a pending core, as a share of the price of a missing one. An autoscaler asks for
/// pods before the running ones are short.
const PENDING: f64 = 0.3;
/// Spare capacity comes in placeholders, of which this many fill a node.
const PLACEHOLDERS: f64 = 8.0;

/// What people decide about a pool. Its load is the sum of the cores that its pods request, with
/// pending pods and without placeholders.
#[derive(Debug, Clone)]
pub struct PoolPlan {
    pub pool: AutoscaledPool,
    /// The most spare nodes.
    pub max_spare: u32,
    pub safety: Safety,
    /// Days and weeks follow this clock.
    pub clock: LocalClock,
}

impl PoolPlan {
    /// Returns the last week, or the second half of a shorter history, with the decisions of a model
    /// that has learned only from the time before it. Returns `None` if that is too short to forecast.
    pub fn trial(&self, history: &MinuteLoad) -> Option<(MinuteLoad, Vec<(i64, f64)>)> {
        let recorded = history.recorded()?;
        let load = history.last((recorded / 2).min(TRIAL));
        let model = PoolModel::learn(&history.before(load.start(), recorded - load.length()), self);
        if !model.forecasts() {
            return None;
        }
        let decide = |now: i64| (now, model.decide(&history.before(now, LOOK_BACK), 0.0));
        let decisions = (0..load.values().len()).map(|minute| decide(load.time_at(minute))).collect();
        Some((load, decisions))
    }

    /// Like [`Steering::replay`], but returns the ready nodes in the `counted` time at the end of `load`.
    /// Their usage has the hours of all nodes, and the minutes with pending pods.
    pub fn nodes(
        &self,
        load: &MinuteLoad,
        counted: Duration,
        decisions: &[(i64, f64)],
    ) -> (MinuteLoad, PodUsage) {
        let mut nodes = Vec::new();
        let spare = self.spare_by_minute(load, decisions.iter().copied());
        self.pool.observe(load.values(), spare, |ready, all| nodes.push((f64::from(ready), f64::from(all))));
        let (first, mut usage) =
            (nodes.len().saturating_sub((counted.as_secs() / 60) as usize), PodUsage::default());
        for (&(ready, all), &cores) in nodes.iter().zip(load.values()).skip(first) {
            if !cores.is_nan() {
                usage.minutes += 1;
                usage.pod_hours += all / 60.0;
                usage.short_minutes += u32::from(cores - ready * self.pool.node_cores > 1e-9 * cores);
            }
        }
        let ready: Vec<f64> = nodes[first..].iter().map(|(ready, _)| *ready).collect();
        (MinuteLoad::new(load.time_at(first), ready).where_known(load), usage)
    }

    /// Returns the spare cores as a function of the minute, which must not go back.
    fn spare_by_minute(
        &self,
        load: &MinuteLoad,
        decisions: impl IntoIterator<Item = (i64, f64)>,
    ) -> impl FnMut(usize) -> f64 {
        let (mut decisions, mut spare) = (decisions.into_iter().peekable(), self.usual());
        move |minute| {
            while let Some((_, due)) = decisions.next_if(|(at, _)| *at <= load.time_at(minute)) {
                spare = due;
            }
            spare
        }
    }

    fn most_spare_cores(&self) -> f64 {
        f64::from(self.max_spare.min(self.pool.limit)) * self.pool.node_cores
    }

    fn provisioning(&self) -> Provisioning {
        Provisioning {
            lever: Lever::Spare { most: self.most_spare_cores() },
            renewal: Self::RENEWAL,
            start_up: self.pool.start_up,
            keeps: self.pool.unneeded,
            step: self.pool.node_cores,
            shortage_price: HINDSIGHT * self.shortage_price(),
        }
    }

    /// Rounds up to whole placeholders, within the bounds.
    fn spare_cores(&self, wanted: f64) -> f64 {
        let size = self.pool.node_cores / PLACEHOLDERS;
        // The seasons have single precision, whose error must not add a placeholder.
        (f64::from((wanted / size - 1e-3).ceil() as u32) * size).min(self.most_spare_cores())
    }
}

/// Which spare cores follow from a forecast.
#[derive(Debug, Clone, Copy)]
enum Reserve {
    Nothing,
    Fitted,
    /// At least the rise that comes on every day. One such rise a day is too rare to move the fit.
    Recurring,
}

impl Reserve {
    fn of(self, peak: &PeakForecast) -> f64 {
        match self {
            Reserve::Nothing => 0.0,
            Reserve::Fitted => peak.headroom,
            Reserve::Recurring => peak.headroom.max(peak.sure_rise),
        }
    }
}

/// What Petrel has learned about the requests of one pool.
#[derive(Debug, Clone)]
pub struct PoolModel {
    plan: PoolPlan,
    /// `None` if the history has less than a day of values.
    peaks: Option<PeakModel>,
    /// It has the lowest loss in a replay of the history.
    reserve: Reserve,
}

impl PoolModel {
    pub fn learn(history: &MinuteLoad, plan: &PoolPlan) -> Self {
        let history = history.learnable();
        let (peaks, past) = PeakModel::learn(&history, &plan.provisioning(), &plan.clock).unzip();
        let losses = [Reserve::Nothing, Reserve::Fitted, Reserve::Recurring].map(|reserve| {
            let decisions = past.iter().flatten().map(|(at, peak)| (*at, plan.spare_cores(reserve.of(peak))));
            (plan.loss(&plan.replay(&history, decisions)), reserve)
        });
        let best = losses.into_iter().min_by(|a, b| a.0.total_cmp(&b.0));
        PoolModel {
            plan: plan.clone(),
            peaks,
            reserve: best.map_or(Reserve::Nothing, |(_, reserve)| reserve),
        }
    }

    /// Returns whether the history was long enough to forecast.
    pub fn forecasts(&self) -> bool {
        self.peaks.is_some()
    }

    /// Returns the spare cores from the end of `latest` on. If its last minutes are unknown, they
    /// cover the highest earlier rise at this time of day.
    ///
    /// `announced` is how many more cores the plans of the pool's workloads will request before a new
    /// node can be ready. The history contains their earlier steps, so the forecast is not added to it.
    pub fn decide(&self, latest: &MinuteLoad, announced: f64) -> f64 {
        let gains = !matches!(self.reserve, Reserve::Nothing);
        let forecast = self.peaks.as_ref().filter(|_| gains).map_or(0.0, |peaks| {
            peaks
                .forecast(latest)
                .map_or_else(|| peaks.highest_rise_at(latest.end()), |peak| self.reserve.of(&peak))
        });
        self.plan.spare_cores(forecast.max(announced))
    }
}

impl Steering for PoolPlan {
    /// The cores that the placeholders request together.
    type Setting = f64;
    /// A placeholder costs a node for several minutes, so it pays to place it late.
    const RENEWAL: Duration = MINUTE;

    fn learn(&self, history: &MinuteLoad) -> Option<impl Fn(&MinuteLoad) -> f64> {
        let model = PoolModel::learn(history, self);
        model.forecasts().then_some(move |latest: &MinuteLoad| model.decide(latest, 0.0))
    }

    fn usual(&self) -> f64 {
        0.0
    }

    fn replay(&self, load: &MinuteLoad, decisions: impl IntoIterator<Item = (i64, f64)>) -> ReplayOutcome {
        self.pool.simulate(load.values(), self.spare_by_minute(load, decisions))
    }

    fn shortage_price(&self) -> f64 {
        PENDING * self.safety.shortage_price()
    }
}
