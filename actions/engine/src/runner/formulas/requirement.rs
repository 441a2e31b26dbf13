//! Checks the `require` conditions of a runbook's step just before the runner sends its change.

use super::live::late_in;
use crate::runner::access::client::ClusterAccess;
use crate::runner::records::failure::Failure;
use cluster::live;
use model::{LiveValues, Phase, Plan, StepRequirement};
use serde_json::Value;
use std::collections::BTreeSet;
use text::mask::redact;

/// Returns why a step is not safe now. A condition that cannot be evaluated counts as false.
pub(crate) async fn unmet_requirement(
    access: &ClusterAccess<'_>,
    plan: &Plan,
    phase: Phase,
    index: u32,
) -> Option<Failure> {
    if phase != Phase::Act {
        return None;
    }
    // Read in order, because one call can refresh the cache that answers the next.
    for requirement in plan.flow.requirements_of(index) {
        let cluster = match access.as_requester() {
            Ok(cluster) => cluster,
            Err(error) => return Some(Failure::Unmet(unknown(&error.to_string()))),
        };
        let mut reads = BTreeSet::new();
        requirement.condition.reads(&mut reads);
        if let Some(why) = why_unmet(requirement, &live::read(&cluster, reads).await) {
            return Some(Failure::Unmet(why));
        }
    }
    None
}

fn why_unmet(StepRequirement { condition, why, .. }: &StepRequirement, live: &LiveValues) -> Option<String> {
    if let Some(late) = late_in(condition, live) {
        return Some(unknown(&format!("the controller of {late} has not seen the last change")));
    }
    match condition.value(live) {
        Ok(Value::Bool(true)) => None,
        Ok(_) => Some(why.clone()),
        Err(error) => Some(unknown(&error)),
    }
}

fn unknown(why: &str) -> String {
    format!("Petrel cannot tell whether this step is safe: {}", redact(why))
}
