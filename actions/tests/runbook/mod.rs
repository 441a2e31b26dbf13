//! Tests plans of runbooks on a practice cluster.

mod effects;
mod kafka;
mod steps;
pub mod write;

use crate::environment::{Environment, load_runbooks};
use actions::catalogue::PlanError;
use actions::runbook::Runbook;
use model::Plan;

/// Loads a runbook, and plans a command that runs it in the namespace `shop`.
async fn plan(environment: &Environment, runbook: &Runbook, line: &str) -> Result<Plan, PlanError> {
    load_runbooks(vec![runbook.clone().load(capacity::BUILT_IN)]);
    environment.plan(line).await
}

async fn refused(environment: &Environment, runbook: &Runbook, line: &str) -> String {
    plan(environment, runbook, line).await.unwrap_err().to_string()
}
