//! The imports that most actions need.

pub use super::action::{Action, PlanContext, PlanError, Result, read_parameters};
pub use super::definition::{Definition, Targets};
pub use super::draft::{Draft, retry_on_conflict};
pub use super::parameter::{Parameter, ValueKind};
pub use super::temporary::{TEMPORARY, apply_time_limit};
pub use super::workload::{LiveTarget, ROLLOUT, pods};
pub use cluster::Verb::{Create, Delete, Get, List, Patch};
pub use cluster::argument::ArgumentError;
pub use cluster::objects::KindAndName;
pub use cluster::views::View;
pub use cluster::{
    ARGO_ROLLOUTS, AUTOSCALERS, DAEMON_SETS, DEPLOYMENTS, DISRUPTION_BUDGETS, LIMIT_RANGES, PODS, QUOTAS,
    REPLICA_SETS, STATEFUL_SETS,
};
pub use futures::future::BoxFuture;
pub use model::{BlastRadius, Condition, Note, ObjectRef, PatchKind, Plan, Risk, Step, Verify, action_name};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
