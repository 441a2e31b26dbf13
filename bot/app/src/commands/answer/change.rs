//! Submits a command that asks for a change, and explains why if no request results.

use crate::App;
use crate::access::{Guard, guard};
use crate::cards::{Button, ButtonStyle, Card, Tone, code_span, draw, literal, request};
use crate::commands::grammar::{AskLine, CommandText, attached, send_with_reason};
use crate::commands::line::ask_from_person;
use crate::commands::reply::{Caller, Reply};
use crate::commands::suggest::nearest::{is_missing, private_suggestion};
use crate::shown::Shown;
use actions::policy::Access;
use engine::gate::{Rejection, SubmitOutcome};
use ledger::{LedgerError, RequestOrigin};
use model::{Ask, Refusal, Request, RequestId, Target};
use text::secret::hide_typed;

/// Submits `command`, which is the parsed form of `text`. A new request gets the id `id`.
pub(super) async fn submit_change(
    app: &App,
    id: RequestId,
    caller: &Caller,
    command: AskLine,
    text: &str,
) -> Result<Reply, LedgerError> {
    let CommandText { line: typed, file } = attached(text);
    let canonical = hide_typed(&command.canonical);
    let has_secret = canonical != command.canonical;
    // A button with a suggested command can send neither a file nor a secret.
    let may_suggest = file.is_none() && !has_secret;
    let ask = match ask_from_person(&app.policy.current(), caller, command, typed) {
        Ok(ask) => ask,
        Err(refusal) => return Ok(Reply::Refused(refusal)),
    };
    if let Err(why) = app.config.callbacks.check(&ask) {
        return Ok(Reply::private_error(Card::titled(Tone::Bad, why)));
    }
    let submitted = app.gate.submit(ask.clone(), &RequestOrigin::Command(id), caller.now).await?;
    // The gate has reported a missing `--why` without checking that the target exists. If the
    // target is missing too, report that first.
    if matches!(submitted, SubmitOutcome::Rejected(Rejection::Refused(Refusal::NeedsWhy)))
        && may_suggest
        && is_missing(app, &caller.who, &ask.target, caller.now).await
    {
        return reply_missing_target(app, caller, &ask.target, &canonical).await;
    }
    match submitted {
        SubmitOutcome::Request { request, .. } if request.ask.key == caller.key => {
            Ok(Reply::Request(request))
        }
        SubmitOutcome::Request { request, .. } if request.state.is_final() => {
            Ok(Reply::public(draw::taken_back(&request, &app.labels(&request.plan.target.cluster))))
        }
        SubmitOutcome::Request { request, .. } => {
            already_requested(app, caller, &request, "makes the same change").await
        }
        // In a chat, offer a button that asks for the missing reason.
        SubmitOutcome::Rejected(Rejection::Refused(Refusal::NeedsWhy))
            if caller.room.is_some() && file.is_none() =>
        {
            ask_for_reason(app, caller, &ask, &canonical, typed).await
        }
        SubmitOutcome::Rejected(Rejection::Refused(refusal)) => Ok(Reply::Refused(refusal)),
        SubmitOutcome::Rejected(rejection) => {
            let mut card = no_plan_card(app, &ask.target, &canonical, rejection.reason());
            card.is_outage = matches!(rejection, Rejection::Unavailable(_));
            // The error of a webhook, a chart or a runbook can quote any value.
            card.is_free_text = matches!(rejection, Rejection::NoPlan(_));
            let access = guard::no_plan(&ask.action, &ask.target);
            // A public error needs a guard, which must not hide the error from its own caller. An
            // API call has no room, and needs a public error to get the HTTP status 422.
            let may_be_public =
                caller.room.is_none() || app.may_query(&caller.who, &access, caller.now).is_ok();
            if may_be_public {
                card.guard = Guard::all([card.guard, access.into()]);
            }
            // Suggest other targets only after "not found", and not after errors such as a timeout.
            if matches!(rejection, Rejection::NotFound(_))
                && may_suggest
                && let Some(suggestion) = private_suggestion(app, caller, &canonical, &card).await
            {
                return Ok(suggestion);
            }
            // Reply privately to a command with a file. The console shows the error next to it.
            let is_public = may_be_public && file.is_none();
            Ok(if is_public { Reply::public_error(card) } else { Reply::private_error(card) })
        }
    }
}

/// Tells only the caller that the target of the command `canonical` does not exist. Suggests other
/// targets.
async fn reply_missing_target(
    app: &App,
    caller: &Caller,
    target: &Target,
    canonical: &str,
) -> Result<Reply, LedgerError> {
    let namespace = target.namespace.as_deref().unwrap_or_default();
    let why = format!("{} {namespace}/{} does not exist", target.kind, target.name);
    let card = no_plan_card(app, target, canonical, why);
    let card = app.with_staleness_note(card, std::slice::from_ref(&target.cluster), caller.now).await?;
    let suggestion = private_suggestion(app, caller, canonical, &card).await;
    Ok(suggestion.unwrap_or_else(|| Reply::private_error(card)))
}

/// Answers a command that repeats the request `same`. `similarity` says what the two share.
async fn already_requested(
    app: &App,
    caller: &Caller,
    same: &Request,
    similarity: &str,
) -> Result<Reply, LedgerError> {
    let can_approve = app.gate.may_approve(&caller.who, same).await?;
    let status = if can_approve { "you can approve it" } else { "is waiting for approval" };
    Ok(Reply::private(Card {
        text: Some(Shown::own(format!("Request {} {similarity}, and {status}.", same.id.short()))),
        buttons: vec![Button {
            link: Some(format!("/requests/{}", same.id)),
            ..Button::new("open", "Show request", ButtonStyle::Primary)
        }],
        ..Card::titled(Tone::Waiting, "This is already requested")
    }))
}

/// Asks for the missing `--why` of a command, and names any request that already waits for the same
/// target. If that request has the same command, asks for no reason.
async fn ask_for_reason(
    app: &App,
    caller: &Caller,
    ask: &Ask,
    canonical: &str,
    typed: &str,
) -> Result<Reply, LedgerError> {
    let filter = request::awaiting(&cluster::normalize_target(ask.target.clone()));
    let mut others = app.requests_for(&caller.who, filter, caller.now).await?.rows;
    others.retain(|other| request::is_in_time(other, caller.now));
    if let Some(same) = others.iter().find(|other| other.ask.is_same_change(ask)) {
        // There is no new plan to compare. `rollback` or `scale +2` may mean another change by now.
        let similarity = "was planned earlier from the same command";
        return already_requested(app, caller, same, similarity).await;
    }
    let mut card = Card {
        text: Some(Shown::own(format!("{}\nNothing was requested yet.", code_span(canonical)))),
        buttons: vec![send_with_reason(typed.into())],
        ..Card::titled(Tone::Bad, "Needs a reason")
    };
    request::add_earlier(app, &others, &caller.who, &mut card).await?;
    Ok(Reply::private_error(card))
}

/// Returns the card that says why the command `canonical` has no plan.
fn no_plan_card(app: &App, target: &Target, canonical: &str, why: String) -> Card {
    Card {
        guard: Access::describe(target).into(),
        text: Some("Nothing was changed.".into()),
        cluster: Some(draw::badge(&target.cluster, &app.labels(&target.cluster))),
        footer: Some(literal(canonical)),
        ..Card::titled(Tone::Bad, why)
    }
}
