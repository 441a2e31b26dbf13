//! Steps whose action and numbers depend on the cluster, such as `raise_limit(…, by: 50%)`.
//!
//! Petrel computes them when the step starts. The request is then an ordinary action with absolute
//! values, so people, the policy and the runner all see the same change.

mod job;
mod limit;
mod nodes;
mod replicas;
mod sizes;
mod version;
mod volume;

use super::request::kind_of;
use crate::healer::Healer;
use crate::rules::ANY;
use actions::catalogue::PlanError;
use cluster::views::Workload;
use cluster::{Cluster, owner};
use language::{ADD_NODES, EXPAND_VOLUMES, RAISE_LIMIT, RAISE_MAXIMUM, RESTORE_PREVIOUS, RETRY_JOB};
use model::{IncidentId, ObjectRef, Target};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// An ordinary step that stands for a computed one.
pub(super) struct ComputedStep {
    pub action: &'static str,
    pub target: Target,
    pub parameters: Map<String, Value>,
    /// How Petrel has chosen the numbers. It has no free text from a cluster.
    pub basis: String,
}

impl ComputedStep {
    fn new(action: &'static str, target: &Target, parameters: Value, basis: String) -> ComputedStep {
        let parameters = parameters.as_object().cloned().unwrap_or_default();
        ComputedStep { action, target: target.clone(), parameters, basis }
    }
}

/// An argument such as `by: 25%`.
#[derive(Clone, Copy, Deserialize)]
struct Growth {
    percent: f64,
}

impl Growth {
    fn applied_to(self, size: f64) -> f64 {
        size * (100.0 + self.percent) / 100.0
    }
}

/// The object that a step is about.
struct StepTarget {
    cluster: Cluster,
    target: Target,
    object: ObjectRef,
}

impl StepTarget {
    /// Completes the kind of a target that a rule gives by a short kind, or only by its name.
    async fn find(healer: &Healer, step: &str, given: &Target) -> Result<StepTarget, PlanError> {
        let kind = match given.kind.as_str() {
            ANY if step == EXPAND_VOLUMES => crate::rules::CLAIM,
            ANY => kind_of(&healer.clusters, given).await?,
            kind => kind,
        };
        let object = owner::object(given.namespace.as_deref(), kind, &given.name);
        let object = object.filter(|object| object.namespace.is_some()).ok_or_else(|| {
            PlanError::Invalid(format!("`{step}` cannot find the namespace or kind of {kind} {}", given.name))
        })?;
        let target = Target { kind: object.kind.clone(), ..given.clone() };
        Ok(StepTarget { cluster: healer.clusters.get(&given.cluster)?, target, object })
    }

    async fn workload(&self) -> Result<Workload, PlanError> {
        Ok(self.cluster.view(&self.object).await?)
    }
}

fn arguments<T: DeserializeOwned>(parameters: &Map<String, Value>) -> Result<T, PlanError> {
    serde_json::from_value(Value::Object(parameters.clone()))
        .map_err(|error| PlanError::Invalid(format!("the step has invalid arguments: {error}")))
}

/// Returns `None` for an ordinary step. Fails with the reason if there is nothing to propose.
pub(super) async fn compute(
    healer: &Healer,
    incident: IncidentId,
    step: &str,
    target: Option<&Target>,
    parameters: &Map<String, Value>,
) -> Result<Option<ComputedStep>, PlanError> {
    let is_computed = match step {
        EXPAND_VOLUMES => parameters.get("by").is_some_and(Value::is_object),
        _ => healer.gate.catalogue.action(&step.replace('_', "-")).is_none(),
    };
    let Some(target) = target.filter(|_| is_computed) else { return Ok(None) };
    let find = || StepTarget::find(healer, step, target);
    Ok(Some(match step {
        RAISE_LIMIT => Box::pin(limit::raise(&find().await?, arguments(parameters)?)).await?,
        RAISE_MAXIMUM => Box::pin(replicas::raise(healer, &find().await?, arguments(parameters)?)).await?,
        EXPAND_VOLUMES => Box::pin(volume::expand(&find().await?, arguments(parameters)?)).await?,
        RETRY_JOB => Box::pin(job::retry(&find().await?)).await?,
        ADD_NODES => Box::pin(nodes::add(healer, &find().await?)).await?,
        RESTORE_PREVIOUS => {
            Box::pin(version::restore(healer, incident, &find().await?, arguments(parameters)?)).await?
        }
        _ => return Ok(None),
    }))
}
