//! Standing plans: one approval for all steps of an autoscaler within bounds, and for the way back
//! (G3, G6).

use crate::{Kind, ObjectRef, RequestId, Resources, SignalFigures, Target};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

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

names! {
    /// The trade-off between idle pods and shortages.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum SafetyLevel {
        Low = "low",
        #[default]
        Normal = "normal",
        High = "high",
    }
}

/// A metric that drives the CPU usage, such as requests per second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoadMetric {
    pub name: String,
    pub cores_per_unit: f64,
    /// The cores that a pod uses without load.
    pub idle_cores: f64,
}

/// What people approve. The terms are part of the digest of the request's plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StandingTerms {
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

impl StandingTerms {
    /// Returns the object and the field of its `spec` that a manifest must leave to the plan.
    pub fn moved_field(&self) -> (&ObjectRef, &'static str) {
        match self.previous {
            PreviousScaling::Fixed(_) => (&self.workload, "replicas"),
            _ if self.scaler.kind == Kind::ScaledObject => (&self.scaler, "minReplicaCount"),
            _ => (&self.scaler, "minReplicas"),
        }
    }
}

/// A standing plan that a successful request has started.
#[derive(Clone, Debug, PartialEq)]
pub struct StandingPlan {
    pub request: RequestId,
    pub cluster: String,
    pub began_at: Timestamp,
    pub terms: StandingTerms,
    pub state: StandingState,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StandingState {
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
    /// How many steps in a row somebody has set back to the previous values.
    pub reverts: u32,
    /// The settings from which the open requests for the autoscaler were planned.
    pub planned_from: Vec<PlannedFrom>,
    /// The CPU request of a pod in millicores, and since when it applies.
    #[serde(default)]
    pub pod_size: Option<(u32, Timestamp)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved: Option<PlanSaving>,
    /// The end of the period of the last report.
    pub reported_until: Timestamp,
    /// Why the plan ends. Once this is set, only the way back and the last report remain.
    pub ending: Option<PlanEnd>,
}

/// What a plan has saved since its start, compared with a replay of the previous autoscaler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PlanSaving {
    pub until: Timestamp,
    /// The minutes in which the load and the pods are known.
    pub minutes: u32,
    /// The saved requests, multiplied by their hours. Negative if the plan had more pods.
    pub request_hours: Resources,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFrom {
    pub request: RequestId,
    pub revision: u32,
    pub setting: ScalerSetting,
}

/// Why a standing plan ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanEnd {
    TimeIsOver,
    /// A rollback, an undo or a person has removed the plan's annotation.
    TakenBack,
    Replaced,
    /// The autoscaler is deleted, or scales something else.
    Gone,
    /// Something, such as a GitOps tool, keeps restoring the previous values.
    Reverted,
    Shortage {
        minutes: u32,
        previous_minutes: u32,
    },
    WorseSignals(SignalFigures),
    ForecastError {
        percent: u32,
        limit_percent: u32,
    },
}

impl StandingPlan {
    pub fn begin(request: RequestId, cluster: &str, terms: StandingTerms, now: Timestamp) -> StandingPlan {
        let state = StandingState {
            rest: terms.rest,
            previous: terms.previous,
            moves_target: terms.targets.is_some(),
            written: ScalerSetting { min: terms.first_min.unwrap_or(terms.rest.min), ..terms.rest },
            intended: None,
            forecast_min: terms.rest.min,
            last_request: request,
            reverts: 0,
            planned_from: Vec::new(),
            pod_size: None,
            saved: None,
            reported_until: now,
            ending: None,
        };
        StandingPlan { request, cluster: cluster.into(), began_at: now, terms, state }
    }

    pub fn workload(&self) -> Target {
        let ObjectRef { namespace, kind, name, .. } = &self.terms.workload;
        Target::new(&self.cluster, namespace.as_deref(), kind, name)
    }

    /// Takes note of the CPU request of a pod.
    pub fn note_size(&mut self, millis: u32, now: Timestamp) {
        self.state.pod_size = Some(match self.state.pod_size {
            None => (millis, self.began_at),
            Some(known) if known.0 == millis => known,
            Some(_) => (millis, now),
        });
    }

    /// Returns since when the pods have their present size. Earlier pods cannot be compared with a replay.
    pub fn sized_since(&self) -> Timestamp {
        self.state.pod_size.map_or(self.began_at, |(_, since)| since)
    }

    pub fn ends_at(&self) -> Option<Timestamp> {
        self.began_at.checked_add(SignedDuration::from_hours(self.terms.hours?.into())).ok()
    }

    /// Returns true if the approval covers a step to this setting (G3).
    pub fn covers(&self, wanted: &ScalerSetting) -> bool {
        let StandingState { rest, previous, moves_target, ending, .. } = &self.state;
        if ending.is_some() {
            return *previous == PreviousScaling::Autoscaler(*wanted);
        }
        let highest = self.terms.rest.max.min(rest.max).max(rest.min);
        let is_resting = (wanted.target, wanted.down_window_s) == (rest.target, rest.down_window_s);
        let targets = self.terms.targets.filter(|_| *moves_target).zip(wanted.target);
        let is_moved = targets.is_some_and(|((low, high), target)| (low..=high).contains(&target));
        wanted.max == rest.max && (rest.min..=highest).contains(&wanted.min) && (is_resting || is_moved)
    }
}
