//! Decides how much spare capacity a pool needs until a new node can be ready.

use super::load::MINUTE;
use super::peak::PeakModel;
use super::provisioning::{Lever, Provisioning};
use super::{HINDSIGHT, LocalClock, MinuteLoad, Safety, Steering};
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
        (f64::from((wanted / size).ceil() as u32) * size).min(self.most_spare_cores())
    }
}

/// What Petrel has learned about the requests of one pool.
#[derive(Debug, Clone)]
pub struct PoolModel {
    plan: PoolPlan,
    /// `None` if the history has less than a day of values.
    peaks: Option<PeakModel>,
    /// Whether spare nodes lower the loss in a replay of the history.
    gains: bool,
}

impl PoolModel {
    pub fn learn(history: &MinuteLoad, plan: &PoolPlan) -> Self {
        let history = history.learnable();
        let (peaks, past) = PeakModel::learn(&history, &plan.provisioning(), &plan.clock).unzip();
        let decisions = past.into_iter().flatten().map(|(at, peak)| (at, plan.spare_cores(peak.headroom)));
        let gains = plan.loss(&plan.replay(&history, decisions)) < plan.loss(&plan.replay(&history, []));
        PoolModel { plan: plan.clone(), peaks, gains }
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
        let forecast = self.peaks.as_ref().filter(|_| self.gains).map_or(0.0, |peaks| {
            peaks.forecast(latest).map_or_else(|| peaks.highest_rise_at(latest.end()), |peak| peak.headroom)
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
        let (mut decisions, mut spare) = (decisions.into_iter().peekable(), self.usual());
        self.pool.simulate(load.values(), |minute| {
            while let Some((_, due)) = decisions.next_if(|(at, _)| *at <= load.time_at(minute)) {
                spare = due;
            }
            spare
        })
    }

    fn shortage_price(&self) -> f64 {
        PENDING * self.safety.shortage_price()
    }
}
