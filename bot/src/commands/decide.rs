//! Decisions about a request, typed or clicked: `approve`, `deny`, `cancel`, `retry`, `skip` and
//! `undo`.

use super::grammar::OwnLine;
use super::reply::{Caller, CommandResult, Reply, Stop};
use super::requests::resolve_id;
use super::undo;
use crate::app::App;
use actions::gate::{Ballot, RunAnswer};
use jiff::Timestamp;
use ledger::{Actor, DecisionOutcome, Digest, LedgerError, RequestId, RequestState, RunChoice, Verdict};

/// Handles `approve <ID>` and `deny <ID>`.
pub async fn handle_vote(app: &App, caller: &Caller, command: &OwnLine, verdict: Verdict) -> CommandResult {
    let request = resolve_id_unless_late(app, caller, command).await?;
    let ballot = Ballot {
        request,
        actor: caller.actor.clone(),
        verdict,
        digest: digest_of_revision(app, request, command).await?,
        reason: command.why(),
        typed: command.text("typed").map(String::from),
        passkey_for: None,
    };
    Ok(vote(app, &ballot, caller.now).await?)
}

/// Returns the digest of the plan that `--revision` names, or `None` without that option. An
/// outdated revision gets an empty digest, so that the gate refuses and records the vote.
async fn digest_of_revision(
    app: &App,
    request: RequestId,
    command: &OwnLine,
) -> Result<Option<String>, LedgerError> {
    let Ok(Some(revision)) = command.matches.try_get_one::<u32>("revision") else { return Ok(None) };
    let view = app.ledger.view(request).await?.filter(|view| view.request.revision == *revision);
    let Some(view) = view else { return Ok(Some(String::new())) };
    // After the start, an approval answers the run's question, which has another digest.
    Ok((view.request.state == RequestState::Awaiting).then(|| view.request.digest_for_votes().to_string()))
}

/// Handles `cancel <ID>`.
pub async fn handle_cancel(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let request = resolve_id(app, caller, command).await?;
    Ok(cancel(app, &caller.actor, request, command.why().as_deref(), caller.now).await?)
}

/// Handles `retry <ID>`, `skip <ID>` and `undo <ID>`.
pub async fn handle_answer(
    app: &App,
    caller: &Caller,
    command: &OwnLine,
    choice: RunChoice,
) -> CommandResult {
    let request = resolve_id_unless_late(app, caller, command).await?;
    let reply =
        answer(app, &caller.actor, request, choice, None, command.why().as_deref(), caller.now).await?;
    if choice == RunChoice::Undo
        && matches!(reply, Reply::Refused(_))
        && let Some(view) = app.view_for(&caller.who, request, caller.now).await?
        && view.request.state.is_final()
    {
        return Ok(Reply::private_error(undo::advice(&view.request)));
    }
    Ok(reply)
}

/// Returns the request that a typed vote or answer names. Refuses a command that the person sent
/// before the request got its current plan or question.
async fn resolve_id_unless_late(app: &App, caller: &Caller, command: &OwnLine) -> Result<RequestId, Stop> {
    let request = resolve_id(app, caller, command).await?;
    if let Some(sent_at) = caller.sent_at
        && let Some(refusal) = app.gate.refuse_late(request, &caller.actor, sent_at, caller.now).await?
    {
        return Err(refusal.into());
    }
    Ok(request)
}

/// Answers the question of a started run. `seen` is the digest of the question on the clicked card.
pub async fn answer(
    app: &App,
    actor: &Actor,
    request: RequestId,
    choice: RunChoice,
    seen: Option<Digest>,
    why: Option<&str>,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let given = RunAnswer { request, actor, choice, question: seen, why, passkey_for: None };
    Ok(match app.gate.answer(given, now).await? {
        DecisionOutcome::Accepted(request) => Reply::Request(Box::new(request)),
        DecisionOutcome::Refused(refusal) => {
            Reply::Refused(app.refusal_for(actor, request, refusal, now).await?)
        }
    })
}

pub async fn vote(app: &App, ballot: &Ballot, now: Timestamp) -> Result<Reply, LedgerError> {
    Ok(match app.gate.vote(ballot, now).await? {
        DecisionOutcome::Accepted(request) => Reply::Request(Box::new(request)),
        DecisionOutcome::Refused(refusal) => {
            Reply::Refused(app.refusal_for(&ballot.actor, ballot.request, refusal, now).await?)
        }
    })
}

pub async fn cancel(
    app: &App,
    actor: &Actor,
    request: RequestId,
    why: Option<&str>,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    Ok(match app.gate.cancel(request, actor, why, now).await? {
        DecisionOutcome::Accepted(request) => Reply::Request(Box::new(request)),
        DecisionOutcome::Refused(refusal) => {
            Reply::Refused(app.refusal_for(actor, request, refusal, now).await?)
        }
    })
}
