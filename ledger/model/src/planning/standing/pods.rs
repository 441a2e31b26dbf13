//! The standing plan that moves the autoscaler of a workload.

use super::{ActivePlan, PlanTerms, SafetyLevel, StandingPlan};
use crate::{Kind, ObjectRef, RequestId, Target};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

pub type PodPlan = ActivePlan<PodTerms>;

/// The fields of an HPA or a ScaledObject that a standing plan looks after.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScalerSetting {
    pub min: u32,
    pub max: u32,
    /// The target in percent of the CPU requests. `None` if the autoscaler has only other metrics.
    pub target: Option<u32>,
    /// The stabilization window for scaling down. `None` if the autoscaler has the default.
    pub down_window_s: Option<u32>,
}

/// How a workload scaled before its standing plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PreviousScaling {
    Autoscaler(ScalerSetting),
    /// The workload had this number of replicas, and no autoscaler.
    Fixed(u32),
}

/// A metric that drives the CPU usage, such as requests per second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoadMetric {
    pub name: String,
    pub cores_per_unit: f64,
    /// The cores that a pod uses without load.
    pub idle_cores: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PodTerms {
    pub workload: ObjectRef,
    /// The HPA or the ScaledObject.
    pub scaler: ObjectRef,
    /// The setting that is safe without Petrel. The minimum moves between its bounds.
    pub rest: ScalerSetting,
    /// The minimum of a new HPA, if a temporary change holds more replicas than that of `rest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_min: Option<u32>,
    /// The lowest and the highest CPU target. `None` if the plan moves only the minimum.
    pub targets: Option<(u32, u32)>,
    /// The CPU usage at which other metrics than CPU keep the pods, in percent of the requests.
    pub usual_percent: Option<u32>,
    pub safety: SafetyLevel,
    /// How long the plan lasts. `None` if it has no end.
    pub hours: Option<u32>,
    /// `None` if the plan forecasts the CPU usage itself.
    pub load: Option<LoadMetric>,
    /// The name of the external metric with Petrel's forecast that the request adds.
    pub external: Option<String>,
    pub previous: PreviousScaling,
}

impl PodTerms {
    /// Returns the object and the field of its `spec` that a manifest must leave to the plan.
    pub fn moved_field(&self) -> (&ObjectRef, &'static str) {
        match self.previous {
            PreviousScaling::Fixed(_) => (&self.workload, "replicas"),
            _ if self.scaler.kind == Kind::ScaledObject => (&self.scaler, "minReplicaCount"),
            _ => (&self.scaler, "minReplicas"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PodState {
    /// The resting setting and the way back of the terms, with what people have overridden since.
    pub rest: ScalerSetting,
    pub previous: PreviousScaling,
    /// False if the plan moves only the minimum.
    pub moves_target: bool,
    /// The values that the autoscaler had after the last step. Other values are somebody else's (G7).
    pub written: ScalerSetting,
    /// The values of a step that may or may not have arrived (G5).
    pub intended: Option<ScalerSetting>,
    /// The minimum that the last forecast asked for, whatever people have overridden.
    pub forecast_min: u32,
    /// The last request that has changed the autoscaler.
    pub last_request: RequestId,
    /// The settings from which the open requests for the autoscaler were planned.
    pub planned_from: Vec<PlannedFrom>,
    /// The CPU request of a pod in millicores, and since when it applies.
    #[serde(default)]
    pub pod_size: Option<(u32, Timestamp)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFrom {
    pub request: RequestId,
    pub revision: u32,
    pub setting: ScalerSetting,
}

impl PlanTerms for PodTerms {
    type State = PodState;
    type Setting = ScalerSetting;

    fn first_state(&self, request: RequestId) -> PodState {
        PodState {
            rest: self.rest,
            previous: self.previous,
            moves_target: self.targets.is_some(),
            written: ScalerSetting { min: self.first_min.unwrap_or(self.rest.min), ..self.rest },
            intended: None,
            forecast_min: self.rest.min,
            last_request: request,
            planned_from: Vec::new(),
            pod_size: None,
        }
    }

    fn target(&self, cluster: &str) -> Target {
        let ObjectRef { namespace, kind, name, .. } = &self.workload;
        Target::new(cluster, namespace.as_deref(), kind, name)
    }

    fn hours(&self) -> Option<u32> {
        self.hours
    }

    fn covered_step(plan: &PodPlan) -> Option<[ScalerSetting; 2]> {
        Some([plan.state.written, plan.state.intended.filter(|wanted| plan.covers(wanted))?])
    }

    fn way_back(state: &PodState) -> Option<PreviousScaling> {
        Some(state.previous)
    }

    fn sized_at(state: &PodState) -> Option<Timestamp> {
        state.pod_size.map(|(_, since)| since)
    }

    fn any(plan: PodPlan) -> StandingPlan {
        StandingPlan::Pods(Box::new(plan))
    }
}

impl PodPlan {
    /// Takes note of the CPU request of a pod.
    pub fn note_size(&mut self, millis: u32, now: Timestamp) {
        self.state.pod_size = Some(match self.state.pod_size {
            None => (millis, self.began_at),
            Some(known) if known.0 == millis => known,
            Some(_) => (millis, now),
        });
    }

    /// Returns true if the approval covers a step to this setting (G3).
    pub fn covers(&self, wanted: &ScalerSetting) -> bool {
        let PodState { rest, previous, moves_target, .. } = &self.state;
        if self.progress.ending.is_some() {
            return *previous == PreviousScaling::Autoscaler(*wanted);
        }
        let highest = self.terms.rest.max.min(rest.max).max(rest.min);
        let is_resting = (wanted.target, wanted.down_window_s) == (rest.target, rest.down_window_s);
        let targets = self.terms.targets.filter(|_| *moves_target).zip(wanted.target);
        let is_moved = targets.is_some_and(|((low, high), target)| (low..=high).contains(&target));
        wanted.max == rest.max && (rest.min..=highest).contains(&wanted.min) && (is_resting || is_moved)
    }
}
