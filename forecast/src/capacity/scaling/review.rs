//! Compares pods with the load that they served: those of a plan, and those of another autoscaler.

use super::pods::ready_pods;
use super::{HpaSettings, LOOK_BACK, MinuteLoad, RENEWAL, ScalingModel, ScalingPlan};
use crate::capacity::Replica;
use ndarray::Zip;
use std::time::Duration;

/// The longest time that the trial of a plan replays.
pub(super) const TRIAL: Duration = Duration::from_hours(7 * 24);

/// What a number of pods, or of the nodes of a pool, has cost, in the minutes in which both load and pods are known.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct PodUsage {
    pub minutes: u32,
    pub pod_hours: f64,
    pub short_minutes: u32,
}

impl PodUsage {
    /// Pods are short while they use more than `busy` times their request. `pods` has the number
    /// of ready pods in each minute.
    pub fn of(load: &MinuteLoad, pods: &MinuteLoad, pod: &Replica, busy: f64) -> PodUsage {
        let pods = pods.before(load.end(), load.length());
        let mut usage = PodUsage::default();
        Zip::from(load.values()).and(pods.values()).for_each(|load, pods| {
            if !load.is_nan() && !pods.is_nan() {
                usage.minutes += 1;
                usage.pod_hours += pods / 60.0;
                usage.short_minutes += u32::from(*pods > 0.0 && *load > pods * pod.carries(busy));
            }
        });
        usage
    }

    pub fn mean_pods(&self) -> f64 {
        60.0 * self.pod_hours / f64::from(self.minutes.max(1))
    }
}

/// Limits the `replayed` pods to the `ready` ones in the minutes in which the cluster has failed to
/// start the `wanted` pods, for example for lack of nodes. No autoscaler would have had more then.
pub fn within_reach(
    replayed: &MinuteLoad,
    ready: &MinuteLoad,
    wanted: &MinuteLoad,
    start_up: Duration,
) -> MinuteLoad {
    let (ready, patience) = (ready.before(replayed.end(), replayed.length()), start_up + RENEWAL);
    let pods =
        replayed.values().into_iter().zip(ready.values()).enumerate().map(|(minute, (pods, ready))| {
            let wanted = wanted.before(replayed.time_at(minute + 1), patience);
            if ready < pods && wanted.values().iter().all(|wanted| wanted > ready) { *ready } else { *pods }
        });
    MinuteLoad::new(replayed.start(), pods.collect::<Vec<f64>>())
}

/// An autoscaler whose settings stay the same. Fixed replicas have `max` as their minimum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SteadyScaling {
    pub settings: HpaSettings,
    pub max: u32,
}

impl SteadyScaling {
    /// Returns the ready pods in each minute of `load`.
    pub fn pods(&self, load: &MinuteLoad, plan: &ScalingPlan) -> MinuteLoad {
        let plan = ScalingPlan { min: self.settings.min, max: self.max, ..plan.clone() };
        ready_pods(load, &plan, self.settings.target, [(load.start(), self.settings)])
    }
}

/// A replay of the newest load, with a model that has learned only from the time before it.
#[derive(Debug, Clone, PartialEq)]
pub struct PlanTrial {
    pub load: MinuteLoad,
    /// The ready pods in each minute.
    pub pods: MinuteLoad,
    /// The last decision.
    pub settings: HpaSettings,
}

impl PlanTrial {
    /// Replays the last week, or the second half of a shorter history. Returns `None` if the time
    /// before that is too short to forecast.
    pub fn of(
        history: &MinuteLoad,
        plan: &ScalingPlan,
        learn: impl FnOnce(&MinuteLoad) -> ScalingModel,
    ) -> Option<PlanTrial> {
        let recorded = history.recorded()?;
        let load = history.last((recorded / 2).min(TRIAL));
        let model = learn(&history.before(load.start(), recorded - load.length()));
        if !model.forecasts() {
            return None;
        }
        let renewals =
            (0..load.values().len()).filter(|minute| *minute == 0 || load.is_renewal(*minute, RENEWAL));
        let decide = |now: i64| (now, model.decide(&history.before(now, LOOK_BACK)));
        let decisions: Vec<_> = renewals.map(|minute| decide(load.time_at(minute))).collect();
        let settings = decisions.last()?.1;
        Some(PlanTrial { pods: ready_pods(&load, plan, settings.target, decisions), load, settings })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::scaling::{LocalClock, Safety};

    const POD: Replica = Replica { request: 1.0, idle: 0.0, burst: 2.0, start_up: Duration::from_mins(5) };

    fn plan() -> ScalingPlan {
        ScalingPlan { pod: POD, min: 2, max: 100, safety: Safety::Normal, clock: LocalClock::utc() }
    }

    fn steady(min: u32, max: u32) -> SteadyScaling {
        SteadyScaling { settings: HpaSettings { min, target: 70, down_window: Duration::from_mins(5) }, max }
    }

    #[test]
    fn only_minutes_with_a_known_load_and_known_pods_count() {
        let load = MinuteLoad::new(60, vec![1.0, 5.0, f64::NAN, 5.0, 1.0]);
        let pods = MinuteLoad::new(0, vec![9.0, 3.0, 3.0, 3.0, f64::NAN, 0.0]);
        let usage = PodUsage::of(&load, &pods, &POD, 1.0);
        assert_eq!((usage.minutes, usage.short_minutes, usage.mean_pods().round()), (3, 1, 2.0));
    }

    #[test]
    fn fixed_replicas_stay_and_an_autoscaler_follows_the_load() {
        let load: Vec<f64> = (0..120).map(|minute| if minute < 60 { 3.5 } else { 7.0 }).collect();
        let load = MinuteLoad::new(0, load);
        let usage = |scaling: SteadyScaling| PodUsage::of(&load, &scaling.pods(&load, &plan()), &POD, 1.0);
        let (fixed, scaled) = (usage(steady(6, 6)), usage(steady(2, 100)));
        assert_eq!((fixed.mean_pods().round(), fixed.short_minutes), (6.0, 60));
        assert!((5..=7).contains(&scaled.short_minutes), "{scaled:?}");
    }

    #[test]
    fn an_autoscaler_with_a_minimum_of_zero_has_no_pods_without_load() {
        let load = MinuteLoad::new(0, vec![0.0, 0.0, 0.5, 0.5, 0.5]);
        let pods = |min| steady(min, 9).pods(&load, &plan()).values().to_vec();
        assert_eq!((pods(0), pods(1)), (vec![0.0, 0.0, 1.0, 1.0, 1.0], vec![1.0; 5]));
    }

    #[test]
    fn a_replay_gets_no_pods_that_the_cluster_could_not_start() {
        let minutes = |values: [f64; 7]| MinuteLoad::new(0, values.to_vec());
        let (ready, wanted) =
            (minutes([3.0, 3.0, 3.0, 3.0, 3.0, 3.0, 5.0]), minutes([3.0, 5.0, 5.0, 5.0, 5.0, 5.0, 5.0]));
        let pods = within_reach(&minutes([8.0; 7]), &ready, &wanted, Duration::from_mins(1));
        assert_eq!(pods, minutes([8.0, 8.0, 8.0, 8.0, 3.0, 3.0, 8.0]));
    }

    #[test]
    fn a_trial_replays_half_of_a_short_history_and_needs_two_days() {
        let trial = |days: usize| {
            let wave = (0..days * 1440).map(|minute| 10.0 + 5.0 * (minute as f64 / 229.18).sin());
            let history = MinuteLoad::new(0, wave.collect::<Vec<_>>());
            let history = history.before(history.end(), Duration::from_hours(14 * 24));
            PlanTrial::of(&history, &plan(), |past| ScalingModel::learn(past, &plan()))
        };
        assert_eq!(trial(1), None);
        let PlanTrial { load, pods, .. } = trial(4).unwrap();
        assert_eq!(load.length(), Duration::from_hours(48));
        let [planned, usual] =
            [pods, steady(2, 100).pods(&load, &plan())].map(|pods| PodUsage::of(&load, &pods, &POD, 1.0));
        assert!(planned.pod_hours < 0.9 * usual.pod_hours, "{planned:?} {usual:?}");
    }
}
