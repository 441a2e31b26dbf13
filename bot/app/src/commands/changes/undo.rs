//! `undo <ID>` and the button "Stop". A run that goes on undoes its own changes. After its end, the
//! undo is a new request.

use super::decide::{self, decided};
use super::requests::resolve_id;
use crate::App;
use crate::cards::{Button, ButtonStyle, Card, Tone, draw, visible::without_markup};
use crate::commands::grammar::{AT, AskLine, DRY_RUN, OwnLine, ParsedCommand, TICKET, WHY, send_instead};
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use actions::catalogue::{NoUndo, steps_to_undo, undo_parameters};
use actions::policy::PlannedStart;
use jiff::Timestamp;
use ledger::{AfterCancel, LedgerError, RequestView};
use model::{Actor, Refusal, Request, RequestId, RequestState, RunChoice, UndoWhen, WORKLOADS, action_name};

/// Turns `undo <ID>` into the change that it asks for, if that request has ended.
pub async fn as_change(app: &App, caller: &Caller, command: OwnLine) -> Result<ParsedCommand, Stop> {
    let view = view(app, caller, &command).await?;
    // A code names the question of a run, and a late answer must not become a new request.
    if !view.request.state.is_final() || command.text("code").is_some() {
        return Ok(ParsedCommand::Own(command));
    }
    if let Err(why) = steps_to_undo(&view) {
        return Err(Stop::Reply(Reply::private_error(cannot_undo(&view.request, why))));
    }
    let text = |name| command.text(name).filter(|text| !text.trim().is_empty()).map(String::from);
    Ok(ParsedCommand::Ask(AskLine {
        action: action_name::UNDO,
        parameters: undo_parameters(&view.request),
        target: view.request.ask.target,
        why: text(WHY),
        ticket: text(TICKET),
        at: command.matches.get_one::<PlannedStart>(AT).copied(),
        dry_run: command.matches.get_flag(DRY_RUN),
        break_glass: false,
        canonical: command.canonical.clone(),
    }))
}

/// Handles `undo <ID>` for a request that has not ended: answers its question, or stops it.
pub async fn handle_open(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    if command.matches.get_flag(DRY_RUN) || command.matches.get_one::<PlannedStart>(AT).is_some() {
        let reason = "--dry-run and --at work only for a request that has ended.".into();
        return Err(Refusal::Invalid { reason }.into());
    }
    let view = view(app, caller, command).await?;
    let Request { id, plan, state, .. } = &view.request;
    let is_answer =
        view.asks().is_some_and(|asked| asked.choices(plan, &view.steps).contains(&RunChoice::Undo));
    if is_answer || command.text("code").is_some() {
        return decide::handle_answer(app, caller, command, RunChoice::Undo).await;
    }
    if plan.undo.is_empty() && matches!(state, RequestState::Running | RequestState::Verifying) {
        let reason = format!("This change has no undo. `cancel {}` stops it.", id.short());
        return Err(Refusal::Invalid { reason }.into());
    }
    let outcome = app
        .gate
        .cancel_and(AfterCancel::Undo, *id, &caller.actor, command.why().as_deref(), caller.now)
        .await?;
    Ok(decided(app, &caller.actor, *id, outcome, caller.now).await?)
}

async fn view(app: &App, caller: &Caller, command: &OwnLine) -> Result<RequestView, Stop> {
    let id = resolve_id(app, caller, command).await?;
    Ok(app.view_for(&caller.who, id, caller.now).await?.ok_or(Refusal::NoSuchRequest)?)
}

/// Handles the button "Stop": asks whether to undo or keep the changes. The run goes on meanwhile.
pub async fn ask_before_stop(
    app: &App,
    actor: &Actor,
    id: RequestId,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let view = match app.gate.who(actor).await? {
        Some(who) => app.view_for(&who, id, now).await?,
        None => return Ok(Reply::Refused(app.gate.unknown_identity(actor))),
    };
    Ok(match view {
        None => Reply::Refused(Refusal::NoSuchRequest),
        // The gate says why it is too late.
        Some(view) if view.request.state.is_final() || view.request.cancel.is_some() => {
            decide::cancel(app, actor, id, None, now).await?
        }
        Some(view) => Reply::private(undo_or_keep(&view.request)),
    })
}

fn undo_or_keep(request: &Request) -> Card {
    let (id, change) = (request.id, without_markup(&draw::title(request)));
    let undo = Button {
        style: ButtonStyle::Danger,
        ..Button::command("undo", "Stop and undo", format!("undo {id}"))
    };
    let keep = Button::command("keep", "Stop and keep", format!("cancel {id}"));
    let can_keep = request.plan.flow.undo == UndoWhen::Asked || request.state == RequestState::Verifying;
    let (title, more, buttons) = match can_keep {
        true => ("Undo or keep?", "What you keep stays in effect without verification.", vec![undo, keep]),
        false => ("Stop and undo?", "Its steps belong together, so a stop undoes them.", vec![undo]),
    };
    let text = format!("{change}. The request runs until you choose. {more}");
    Card { text: Some(Shown::own(text)), buttons, ..Card::titled(Tone::Waiting, title) }
}

/// Says why a request has no undo, with a button that helps to find the previous state.
fn cannot_undo(request: &Request, why: NoUndo) -> Card {
    let (target, id) = (&request.plan.target, request.id.short());
    let (line, shows) = match why {
        NoUndo::HasSecrets | NoUndo::Irreversible if WORKLOADS.contains(&target.kind) => {
            (format!("versions {}", target.command_arguments()), "lists the earlier versions of the workload")
        }
        _ => (format!("request {id}"), "shows what has happened"),
    };
    Card {
        text: Some(Shown::own(format!("{}. `{line}` {shows}.", draw::upper(&why.to_string())))),
        buttons: vec![send_instead(line)],
        ..Card::titled(Tone::Bad, format!("Petrel cannot undo request {id}"))
    }
}
