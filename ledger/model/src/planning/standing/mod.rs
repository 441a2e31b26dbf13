//! Standing plans: one approval for all steps within bounds, and for the way back (G3, G6).
//! A plan moves the autoscaler of a workload, or the spare nodes of a pool.

mod pods;
mod spare;

pub use pods::*;
pub use spare::*;

use crate::{RequestId, Resources, SignalFigures, Target};
use jiff::{SignedDuration, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;

names! {
    /// The trade-off between idle capacity and shortages.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum SafetyLevel {
        Low = "low",
        #[default]
        Normal = "normal",
        High = "high",
    }
}

/// What people approve. The terms are part of the digest of the request's plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum StandingTerms {
    Pods(PodTerms),
    Pool(SpareTerms),
}

impl StandingTerms {
    pub fn target(&self, cluster: &str) -> Target {
        match self {
            StandingTerms::Pods(terms) => terms.target(cluster),
            StandingTerms::Pool(terms) => terms.target(cluster),
        }
    }

    pub fn of_pods(&self) -> Option<&PodTerms> {
        if let StandingTerms::Pods(terms) = self { Some(terms) } else { None }
    }
}

/// The terms of one kind of plan.
pub trait PlanTerms: Clone + Debug + PartialEq + Serialize + Send + Sync {
    /// What the plan remembers about the objects that it moves.
    type State: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync;
    /// The values that a step writes.
    type Setting: Serialize + Send;

    fn first_state(&self, request: RequestId) -> Self::State;

    fn target(&self, cluster: &str) -> Target;

    /// Returns how long the plan lasts, or `None` if it has no end.
    fn hours(&self) -> Option<u32>;

    /// Returns the values before and after the intended step, if the approval covers it (G3).
    fn covered_step(plan: &ActivePlan<Self>) -> Option<[Self::Setting; 2]>;

    /// Returns what the end of the plan restores, or `None` if it only deletes the plan's own objects.
    fn way_back(state: &Self::State) -> Option<PreviousScaling>;

    /// Returns since when the pods or nodes have their present size, if that is known.
    fn sized_at(state: &Self::State) -> Option<Timestamp>;

    fn any(plan: ActivePlan<Self>) -> StandingPlan;
}

/// A standing plan that a successful request has started.
#[derive(Clone, Debug, PartialEq)]
pub struct ActivePlan<T: PlanTerms> {
    pub request: RequestId,
    pub cluster: String,
    pub began_at: Timestamp,
    pub terms: T,
    pub state: T::State,
    pub progress: PlanProgress,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlanProgress {
    /// How many steps in a row somebody has set back to the previous values.
    pub reverts: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved: Option<PlanSaving>,
    /// The end of the period of the last report.
    pub reported_until: Timestamp,
    /// Why the plan ends. Once this is set, only the way back and the last report remain.
    pub ending: Option<PlanEnd>,
}

impl<T: PlanTerms> ActivePlan<T> {
    pub fn begin(request: RequestId, cluster: &str, terms: T, now: Timestamp) -> ActivePlan<T> {
        let progress = PlanProgress { reverts: 0, saved: None, reported_until: now, ending: None };
        let state = terms.first_state(request);
        ActivePlan { request, cluster: cluster.into(), began_at: now, terms, state, progress }
    }

    /// Returns the workload or the pool.
    pub fn target(&self) -> Target {
        self.terms.target(&self.cluster)
    }

    /// Returns since when the pods have their present size. Earlier pods cannot be compared with a replay.
    pub fn sized_since(&self) -> Timestamp {
        T::sized_at(&self.state).unwrap_or(self.began_at)
    }

    pub fn ends_at(&self) -> Option<Timestamp> {
        self.began_at.checked_add(SignedDuration::from_hours(self.terms.hours()?.into())).ok()
    }
}

/// A standing plan of any kind.
#[derive(Clone, Debug, PartialEq)]
pub enum StandingPlan {
    Pods(Box<PodPlan>),
    Pool(Box<SparePlan>),
}

impl StandingPlan {
    pub fn request(&self) -> RequestId {
        match self {
            StandingPlan::Pods(plan) => plan.request,
            StandingPlan::Pool(plan) => plan.request,
        }
    }

    pub fn target(&self) -> Target {
        match self {
            StandingPlan::Pods(plan) => plan.target(),
            StandingPlan::Pool(plan) => plan.target(),
        }
    }

    pub fn progress(&self) -> &PlanProgress {
        match self {
            StandingPlan::Pods(plan) => &plan.progress,
            StandingPlan::Pool(plan) => &plan.progress,
        }
    }

    pub fn of_pods(self) -> Option<PodPlan> {
        if let StandingPlan::Pods(plan) = self { Some(*plan) } else { None }
    }

    pub fn of_pool(self) -> Option<SparePlan> {
        if let StandingPlan::Pool(plan) = self { Some(*plan) } else { None }
    }
}

/// What a plan has saved since its start, compared with a replay of the time without it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PlanSaving {
    pub until: Timestamp,
    /// The minutes in which the load and the pods are known.
    pub minutes: u32,
    /// The saved requests, multiplied by their hours. Negative if the plan had more pods or nodes.
    pub request_hours: Resources,
    /// For how many minutes less pods were short of CPU, or pending in a pool.
    #[serde(default)]
    pub relieved_minutes: i64,
}

/// Why a standing plan ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanEnd {
    TimeIsOver,
    /// A rollback, an undo or a person has removed the plan's annotation or its placeholders.
    TakenBack,
    Replaced,
    /// The autoscaler is deleted, or scales something else.
    Gone,
    /// Something, such as a GitOps tool, keeps restoring the previous values.
    Reverted,
    /// Somebody else has scaled the placeholders of a pool.
    Overridden,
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
