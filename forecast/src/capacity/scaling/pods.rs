//! Decides the minimum, the target and the scale-down window of a workload's autoscaler.

use super::choice::{self, Tuning};
use super::load::MINUTE;
use super::peak::PeakModel;
use super::provisioning::{Lever, Provisioning};
use super::{HINDSIGHT, LOOK_BACK, LocalClock, MinuteLoad, Safety, Steering, seasons};
use crate::capacity::Replica;
use crate::capacity::replay::{Autoscaler, ReplayOutcome, simulate};
use ndarray::s;
use std::time::Duration;

/// The time between two decisions. They are due when the Unix time is a multiple of it.
pub const RENEWAL: Duration = Duration::from_mins(3);
/// The target of the usual autoscaler, in percent. It applies while there is no forecast.
pub const USUAL_TARGET: u32 = Tuning::USUAL.target;
pub const LOWEST_TARGET: u32 = 40;
/// An HPA adds pods 10 % above its target. Up to this target it does so before the pods exceed their
/// requests, so it also works while nobody renews its minimum.
pub const HIGHEST_TARGET: u32 = 90;

/// What people decide about a workload. All decisions stay within it.
#[derive(Debug, Clone)]
pub struct ScalingPlan {
    pub pod: Replica,
    /// The lowest minimum.
    pub min: u32,
    /// The autoscaler's maximum. It wins over `min`.
    pub max: u32,
    pub safety: Safety,
    /// Days and weeks follow this clock.
    pub clock: LocalClock,
}

impl ScalingPlan {
    fn provisioning(&self) -> Provisioning {
        let step = self.pod.carries(1.0);
        // The smooth replay rounds up by half a pod on average.
        let [least, most] = [self.min.min(self.max), self.max].map(|pods| (f64::from(pods) - 0.5) * step);
        Provisioning {
            lever: Lever::Minimum { least, most },
            renewal: RENEWAL,
            // The load changes between two samples, so the sample after the start-up counts too.
            start_up: self.pod.start_up.saturating_add(MINUTE),
            keeps: MINUTE,
            step,
            // A higher price would fit the few highest peaks of the history. The reserve adds the rest.
            shortage_price: HINDSIGHT * self.shortage_price().min(Safety::Normal.shortage_price()),
        }
    }

    /// Returns the replicas that serve `load` at this utilisation, within the bounds.
    pub(super) fn replicas(&self, load: f64, utilisation: f64) -> u32 {
        self.pod.needed(load, utilisation).max(self.min).min(self.max)
    }
}

/// The settings of an autoscaler until the next decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HpaSettings {
    pub min: u32,
    /// The target utilisation, in percent of the resource request.
    pub target: u32,
    /// The stabilization window for scaling down.
    pub down_window: Duration,
}

/// What Petrel has learned about the load of one workload.
#[derive(Debug, Clone)]
pub struct ScalingModel {
    plan: ScalingPlan,
    /// `None` if the history has less than a day of values.
    peaks: Option<PeakModel>,
    tuning: Tuning,
}

impl ScalingModel {
    /// Learns to forecast peaks, and chooses the settings with the lowest loss in a replay of the
    /// history. With less than a day of values, the model decides on the usual autoscaler.
    pub fn learn(history: &MinuteLoad, plan: &ScalingPlan) -> Self {
        ScalingModel::learn_with(history, plan, None)
    }

    /// Like [`ScalingModel::learn`], for an autoscaler that keeps its target and its window.
    pub fn learn_minimum(history: &MinuteLoad, plan: &ScalingPlan, target: u32, window: Duration) -> Self {
        ScalingModel::learn_with(history, plan, Some(Tuning::keeping(target, window)))
    }

    fn learn_with(history: &MinuteLoad, plan: &ScalingPlan, kept: Option<Tuning>) -> Self {
        let history = history.learnable();
        let (peaks, tuning) = match PeakModel::learn(&history, &plan.provisioning(), &plan.clock) {
            Some((peaks, past)) => (Some(peaks), choice::best(&history, &past, plan, kept)),
            None => (None, kept.unwrap_or(Tuning::USUAL)),
        };
        ScalingModel { plan: plan.clone(), peaks, tuning }
    }

    /// Returns the absolute error of the peaks that the model expects from the Unix time `since` on,
    /// as a fraction of the peaks in `load`.
    pub fn error(&self, load: &MinuteLoad, since: i64) -> Option<f64> {
        let (peaks, ahead) = (self.peaks.as_ref()?, self.plan.provisioning().minutes_ahead());
        let renewals = (0..load.values().len().saturating_sub(ahead))
            .filter(|minute| load.is_renewal(*minute, RENEWAL) && load.time_at(*minute) >= since);
        let pairs = renewals.filter_map(|minute| {
            let real =
                seasons::known(load.values().slice_move(s![minute..minute + ahead])).reduce(f64::max)?;
            Some((peaks.forecast(&load.before(load.time_at(minute), LOOK_BACK))?.median, real))
        });
        let (off, sum) = pairs
            .fold((0.0, 0.0), |(off, sum), (expected, real)| (off + (expected - real).abs(), sum + real));
        (sum > 0.0).then(|| off / sum)
    }

    /// Returns whether the history was long enough to forecast.
    pub fn forecasts(&self) -> bool {
        self.peaks.is_some()
    }

    /// Decides the settings from the end of `latest` on. If its last minutes are unknown, the
    /// minimum covers the highest earlier peak at this time of day, and the autoscaler keeps at
    /// least the usual reserve.
    pub fn decide(&self, latest: &MinuteLoad) -> HpaSettings {
        let Some(peaks) = &self.peaks else { return self.tuning.settings(0.0, &self.plan) };
        match peaks.forecast(latest) {
            Some(peak) => self.tuning.settings(peak.with_reserve(self.tuning.reserve), &self.plan),
            None => self.tuning.at_least_usual().settings(peaks.highest_peak_at(latest.end()), &self.plan),
        }
    }
}

impl Steering for ScalingPlan {
    type Setting = HpaSettings;
    const RENEWAL: Duration = RENEWAL;

    fn learn(&self, history: &MinuteLoad) -> Option<impl Fn(&MinuteLoad) -> HpaSettings> {
        let model = ScalingModel::learn(history, self);
        model.forecasts().then_some(move |latest: &MinuteLoad| model.decide(latest))
    }

    /// An autoscaler with [`USUAL_TARGET`], default behaviour and the same bounds.
    fn usual(&self) -> HpaSettings {
        Tuning::USUAL.settings(0.0, self)
    }

    /// Starts with the pods that the usual autoscaler has for the first known load.
    fn replay(
        &self,
        load: &MinuteLoad,
        decisions: impl IntoIterator<Item = (i64, HpaSettings)>,
    ) -> ReplayOutcome {
        observe(load, self, USUAL_TARGET, decisions, |_, _, _| ())
    }

    fn shortage_price(&self) -> f64 {
        self.safety.shortage_price()
    }
}

/// Like [`Steering::replay`], but returns the ready pods in each minute. The first pods are those
/// that `target` needs.
pub(super) fn ready_pods(
    load: &MinuteLoad,
    plan: &ScalingPlan,
    target: u32,
    decisions: impl IntoIterator<Item = (i64, HpaSettings)>,
) -> MinuteLoad {
    let mut pods = Vec::with_capacity(load.values().len());
    observe(load, plan, target, decisions, |second, ready, min| {
        // KEDA stops the last pod of a workload without load.
        let is_stopped = plan.min == 0 && min <= 1 && load.values().get(pods.len()) == Some(&0.0);
        if second.is_multiple_of(60) {
            pods.push(if is_stopped { 0.0 } else { f64::from(ready) });
        }
    });
    // The simulation ends at the beginning of the last minute.
    pods.extend(pods.last().copied());
    MinuteLoad::new(load.start(), pods)
}

fn observe(
    load: &MinuteLoad,
    plan: &ScalingPlan,
    target: u32,
    decisions: impl IntoIterator<Item = (i64, HpaSettings)>,
    mut see: impl FnMut(u64, u32, u32),
) -> ReplayOutcome {
    let first = load.first_known().unwrap_or(0.0);
    let replicas = plan.replicas(first, f64::from(target) / 100.0);
    // A simulated workload without pods would never start again.
    let spec = Autoscaler::new(plan.min.max(1), plan.max, target);
    let (mut decisions, mut min) = (decisions.into_iter().peekable(), 0);
    simulate(load.values(), MINUTE, &plan.pod, &spec, replicas, |second, ready, spec| {
        see(second, ready, min);
        while let Some((_, due)) = decisions.next_if(|(at, _)| *at <= load.start() + second as i64) {
            (min, spec.target, spec.down.window) = (due.min, due.target, due.down_window);
        }
        min
    })
}
