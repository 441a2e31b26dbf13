//! Translates a standing plan and its pods into the terms of `forecast::capacity::scaling`.

use actions::catalogue::{PlanError, Result};
use cluster::views::{Bound, Pod, View, Workload, units};
use forecast::capacity::Replica;
use forecast::capacity::scaling::{
    HIGHEST_TARGET, HpaSettings, LocalClock, MinuteLoad, Safety, ScalingModel, ScalingPlan, SteadyScaling,
    USUAL_TARGET,
};
use model::{PodPlan, PreviousScaling, SafetyLevel, ScalerSetting};
use std::time::Duration;

/// The start-up time to assume if no pod shows it.
const USUAL_START_UP: Duration = Duration::from_secs(60);
/// Start-up times are rounded up to one of these values, in seconds.
const START_UPS: [u64; 9] = [5, 15, 30, 60, 120, 180, 300, 600, 900];
/// How much CPU a container without a limit may use, as a multiple of its request.
const UNLIMITED: f64 = 10.0;
/// The default stabilization window for scaling down.
const USUAL_WINDOW_S: u32 = 300;

/// A plan as the arithmetic sees it: an HPA that scales by CPU.
#[derive(Clone, Debug)]
pub struct PlanShape {
    pub scaling: ScalingPlan,
    pub rest: SteadyScaling,
    pub previous: SteadyScaling,
    moves_target: bool,
}

impl PlanShape {
    pub(super) fn new(plan: &PodPlan, pod: Replica, clock: LocalClock) -> PlanShape {
        let (terms, state) = (&plan.terms, &plan.state);
        let percent =
            |setting: &ScalerSetting| setting.target.or(terms.usual_percent).unwrap_or(USUAL_TARGET);
        let share = served_share(percent(&state.rest), state.rest.target.is_some());
        let idle = terms.load.as_ref().map_or(0.0, |load| load.idle_cores);
        let pod = Replica { request: pod.request * share, burst: (pod.burst / share).max(1.0), idle, ..pod };
        let steady = |setting: ScalerSetting| SteadyScaling {
            settings: HpaSettings {
                min: setting.min,
                target: (f64::from(percent(&setting)) / share).round().max(1.0) as u32,
                down_window: Duration::from_secs(setting.down_window_s.unwrap_or(USUAL_WINDOW_S).into()),
            },
            max: setting.max,
        };
        let previous = match state.previous {
            PreviousScaling::Autoscaler(setting) => setting,
            PreviousScaling::Fixed(pods) => ScalerSetting { min: pods, max: pods, ..state.rest },
        };
        let safety = safety(terms.safety);
        let min = state.rest.min.min(terms.rest.min);
        PlanShape {
            scaling: ScalingPlan { pod, min, max: state.rest.max, safety, clock },
            rest: steady(state.rest),
            previous: steady(previous),
            moves_target: state.moves_target,
        }
    }

    /// Takes seconds of CPU time.
    pub fn learn(&self, history: &MinuteLoad) -> ScalingModel {
        let HpaSettings { target, down_window, .. } = self.rest.settings;
        match self.moves_target {
            true => ScalingModel::learn(history, &self.scaling),
            false => ScalingModel::learn_minimum(history, &self.scaling, target, down_window),
        }
    }

    /// Returns true if the model of one shape also serves the other.
    pub fn learns_like(&self, other: &PlanShape) -> bool {
        (self.scaling.pod, self.rest, self.moves_target)
            == (other.scaling.pod, other.rest, other.moves_target)
    }

    /// Returns false if the plan only ever adds pods to those of the previous autoscaler.
    pub fn can_have_fewer_pods(&self) -> bool {
        let (rest, previous) = (self.rest, self.previous);
        self.moves_target || rest.settings.min < previous.settings.min || rest.max < previous.max
    }
}

pub(super) fn safety(level: SafetyLevel) -> Safety {
    match level {
        SafetyLevel::Low => Safety::Low,
        SafetyLevel::Normal => Safety::Normal,
        SafetyLevel::High => Safety::High,
    }
}

/// Returns how much CPU a pod can serve, as a multiple of its request, if its autoscaler keeps it at
/// `percent`. Another metric than CPU is taken to keep the usual reserve.
fn served_share(percent: u32, is_cpu_target: bool) -> f64 {
    let of = |full: u32| f64::from(percent.max(1)) / f64::from(full);
    let least = if is_cpu_target { 1.0 } else { of(USUAL_TARGET).min(1.0) };
    least.max(of(HIGHEST_TARGET))
}

/// Returns the size and the start-up time of a workload's pods.
pub(super) fn replica(workload: &Workload, pods: &[Pod]) -> Result<Replica> {
    let (mut request, mut limit) = (0.0, Some(0.0));
    for container in workload.admitted_containers(pods) {
        let amount = |bound: Bound| bound.of(container, "cpu").map(units);
        // A container without a request gets its limit as request.
        let Some(requested) =
            amount(Bound::Request).or_else(|| amount(Bound::Limit)).filter(|cores| *cores > 0.0)
        else {
            let name = &container.name;
            return Err(PlanError::Invalid(format!(
                "container {name} has no CPU request; set one with set-resources"
            )));
        };
        request += requested;
        limit = limit.zip(amount(Bound::Limit)).map(|(sum, limit)| sum + limit);
    }
    if request <= 0.0 {
        return Err(PlanError::Invalid("the workload has no containers".into()));
    }
    let burst = limit.map_or(UNLIMITED, |limit: f64| (limit / request).max(1.0));
    Ok(Replica { request, idle: 0.0, burst, start_up: start_up(pods) })
}

/// Returns the 90th percentile of the pods' start-up times, rounded up.
fn start_up(pods: &[Pod]) -> Duration {
    let mut times: Vec<Duration> = pods.iter().filter_map(ready_after).collect();
    times.sort_unstable();
    let Some(slow) = times.get((times.len() * 9).div_ceil(10).saturating_sub(1)) else {
        return USUAL_START_UP;
    };
    let rounded = START_UPS.into_iter().find(|known| *known >= slow.as_secs());
    Duration::from_secs(rounded.unwrap_or(START_UPS[START_UPS.len() - 1]))
}

/// Returns the time from a pod's creation until it was ready. Returns `None` if the pod is not ready
/// or was restarted.
pub(super) fn ready_after(pod: &Pod) -> Option<Duration> {
    let is_restarted = pod.containers().any(|container| !container.is_init && container.restarts() > 0);
    let took = pod.readiness_changed_at()?.duration_since(pod.created_at()?);
    Duration::try_from(took).ok().filter(|_| pod.has_condition("Ready") && !is_restarted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn the_size_of_a_pod_is_the_sum_of_its_containers() {
        let size = |second: Value| {
            let object = json!({"kind": "Deployment", "spec": {"template": {"spec": {"containers": [
                {"name": "app", "resources": {"requests": {"cpu": "250m"}, "limits": {"cpu": "1"}}},
                {"name": "side", "resources": second}]}}}});
            replica(&Workload::read(&object).unwrap(), &[])
                .map(|pod| (pod.request, pod.burst))
                .map_err(|error| error.to_string())
        };
        assert_eq!(size(json!({"limits": {"cpu": "250m"}})), Ok((0.5, 2.5)));
        assert_eq!(size(json!({"requests": {"cpu": "250m"}})), Ok((0.5, UNLIMITED)));
        assert!(size(json!({})).unwrap_err().contains("container side has no CPU request"));
    }

    #[test]
    fn the_start_up_time_is_that_of_slow_pods_without_restarts() {
        let pod = |ready: &str, restarts: u32| {
            json!({"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}, "status": {
                "containerStatuses": [{"restartCount": restarts}],
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": ready}]}})
        };
        assert_eq!(start_up(&[]), USUAL_START_UP);
        let pods =
            [pod("2026-01-01T00:00:20Z", 0), pod("2026-01-01T00:01:50Z", 0), pod("2026-01-01T09:00:00Z", 3)];
        assert_eq!(start_up(&pods.each_ref().map(Pod::from)), Duration::from_secs(120));
    }

    #[test]
    fn a_pod_serves_its_request_unless_its_autoscaler_shows_otherwise() {
        for (percent, is_cpu_target, share) in [
            (40, true, 1.0),
            (90, true, 1.0),
            (180, true, 2.0),
            (35, false, 0.5),
            (80, false, 1.0),
            (180, false, 2.0),
        ] {
            assert_eq!(served_share(percent, is_cpu_target), share, "{percent} %");
        }
    }
}
