//! Executes scripts in the sandbox, and sends messages to people. Repeating them does no harm.

use super::question;
use crate::runner::access::client::ClusterAccess;
use crate::runner::formulas::answers::kept;
use crate::runner::lease::Result;
use crate::runner::records::failure::Failure;
use crate::runner::records::result::StepResult;
use crate::runner::worker::Runner;
use actions::script;
use model::{Claim, Phase, Request, RunMessage};
use serde_json::{Value, json};
use text::mask::Secrets;

/// Runs a program in the sandbox.
/// Returns its output for later steps, either parsed from JSON or as a text.
pub(crate) async fn run_script(
    runner: &Runner,
    request: &Request,
    command: &[String],
) -> (StepResult, Option<Value>) {
    let (ledger, actor) = (&runner.ledger, &request.ask.actor);
    let line = shell_words::join(command);
    match script::run_in_sandbox(ledger, &runner.sandbox, actor, &line).await {
        Ok(output) => {
            let output = output.trim();
            let body = text::json::read(output.as_bytes()).unwrap_or_else(|_| Value::from(output));
            (StepResult::Done, kept(json!({"headers": {}, "body": body}), &Secrets::default()))
        }
        Err(error) => (StepResult::Failed(Failure::reported(error)), None),
    }
}

/// Posts a message in a chat room.
/// If no room has this name, posts it in the room of the request.
/// A run never fails because of a message.
pub(crate) async fn notify(
    runner: &Runner,
    access: &ClusterAccess<'_>,
    claim: &Claim,
    phase: Phase,
    index: u32,
    room: &str,
    text: &Value,
) -> Result<StepResult> {
    let (ledger, request) = (&runner.ledger, &claim.request);
    let Some(room_id) = runner.rooms.get(room).or(request.ask.room.as_ref()) else {
        tracing::warn!(room, "a runbook writes to a chat room that is not configured");
        return Ok(StepResult::Done);
    };
    let text = match question::display_value(access, text).await {
        Value::String(text) => text,
        other => other.to_string(),
    };
    let key = format!("told:{}:{}:{index}", claim.run.id, phase.as_str());
    let message = json!(RunMessage { told_by: request.id, text });
    access.lease.write(|| ledger.chat().post(&key, room_id, None, &message)).await?;
    Ok(StepResult::Done)
}
