//! The card of a request, in every state.

use super::{
    badge,
    fields::fields,
    state::{
        failed_verification, has_expired, is_left_in_effect, is_undoing, sentence, status, temporary_until,
        view_tone,
    },
    steps::{checks, steps},
    time,
    title::{change, title},
};
use crate::{
    access::guard::{self, Guard},
    cards::{
        button::{Button, ButtonAction, ButtonStyle},
        card::{Card, UnreadSummary},
        field::{CardField, GuardedField},
        visible::without_backticks,
    },
    shown::{self, Shown},
};
use actions::catalogue::{ValueKind, steps_to_undo};
use actions::words;
use jiff::Timestamp;
use ledger::{Relation, RequestView};
use model::{Decision, Phase, QuestionKind, Request, RequestState, RunChoice, RunQuestion, SubjectId};
use std::collections::BTreeMap;

/// The card of a request, which chats keep up to date.
pub fn request(view: &RequestView, labels: &BTreeMap<String, String>, now: Timestamp) -> Card {
    let request = &view.request;
    let plan = &request.plan;
    let past_time = has_expired(request, now);
    let asked = view.asks();
    let mut card = Card {
        status: Some(status(view, now)),
        cluster: Some(badge(&plan.target.cluster, labels)),
        text: sentence(view, now).map(|text| shown::request::state(view, text)),
        fields: fields(view),
        code: shown::request::code(view),
        steps: steps(view),
        buttons: buttons(view, past_time),
        footer: Some(format!("Request {} · {}", request.id.short(), time(request.created_at))),
        link: Some(format!("/requests/{}", request.id)),
        subject: Some(SubjectId::of_request(request.id)),
        digest: Some(asked.map_or(request.digest_for_votes(), RunQuestion::digest).to_string()),
        finished: is_finished(request, past_time) && !is_left_in_effect(view),
        news: (request.ask.break_glass && view.run.is_some())
            .then(|| UnreadSummary::BreakGlass { change: change(request) }),
        guard: Guard::view(view),
        ..Card::titled(view_tone(view, now), title(request))
    };
    if let Some(clusters) = skipped_clusters(request, past_time) {
        card.append_text(Shown::own(format!("The change does not continue on {clusters}.")));
    }
    for older in view.others(Relation::Replaces) {
        card.fields.insert(
            card.key_field_count(),
            CardField::key("Replaces", Shown::own(format!("Request {}", older.short()))),
        );
    }
    let warnings = view.run.as_ref().and_then(|run| run.warnings.as_deref());
    if let Some(warnings) = warnings.filter(|_| request.state != RequestState::Succeeded) {
        card.insert_guarded(
            0,
            GuardedField::Warnings,
            Shown::events(without_backticks(warnings)),
            vec![guard::warnings(view)],
        );
    }
    card
}

/// Returns the clusters of `--then` if a request has ended without success.
fn skipped_clusters(request: &Request, past_time: bool) -> Option<String> {
    let has_stopped = past_time
        || request.state.is_final()
            && !matches!(request.state, RequestState::Succeeded | RequestState::Planned);
    let definition = capacity::BUILT_IN.action(&request.ask.action).filter(|_| has_stopped)?.definition();
    let (_, clusters) = definition.given(ValueKind::NextClusters, &request.ask.parameters)?;
    Some(without_backticks(&clusters.replace(',', ", ")))
}

/// The request with all its details at this moment, without buttons.
pub fn details(view: &RequestView, labels: &BTreeMap<String, String>, now: Timestamp) -> Card {
    let request = &view.request;
    let plan = &request.plan;
    let mut card = self::request(view, labels, now);
    (card.buttons, card.finished, card.news) = (Vec::new(), false, None);
    let mut more = |label: &str, value: String| card.fields.push(CardField::new(label, Shown::own(value)));
    let is_foreign = request.outcome.as_ref().is_some_and(|outcome| outcome.foreign_change().is_some());
    if let Some(report) = failed_verification(request).or(request.note.as_deref().filter(|_| is_foreign)) {
        more("Full report", report.to_string());
    }
    more("Command", request.ask.line.clone());
    more("Identity", request.ask.actor.to_string());
    let (Decision::Refuse { rule, .. } | Decision::Allow { rule } | Decision::Needs { rule, .. }) =
        &request.decision;
    more("Policy", format!("rule \"{rule}\", version {}", request.policy));
    more("Success means", checks(plan));
    more(
        "Undo",
        match plan.undo.as_slice() {
            [] => "not possible".into(),
            undo => {
                let steps =
                    undo.iter().map(|step| words::step_in(Phase::Undo, step.for_display(), &plan.target));
                steps.collect::<Vec<_>>().join(", ")
            }
        },
    );
    if let Some(run) = &view.run {
        more("Run", format!("{} (plan revision {})", run.id.short(), run.revision));
    }
    more("Plan digest", request.digest.to_string());
    more("Id", request.id.to_string());
    card.footer = Some(format!("As of {}", time(now)));
    card
}

/// Alerts a person that the result of a run is unknown, or that its undo has failed.
pub fn alarm(view: &RequestView, labels: &BTreeMap<String, String>, now: Timestamp) -> Card {
    let mut card = self::request(view, labels, now);
    card.title = format!("{}: {}", status(view, now), card.title);
    (card.code, card.news) = (None, None);
    // Omit the buttons. This message links to the request's own card, which has them.
    (card.buttons, card.subject, card.digest) = (Vec::new(), None, None);
    card
}

/// Alerts people that a started run needs their decision.
pub fn question(view: &RequestView, labels: &BTreeMap<String, String>, now: Timestamp) -> Card {
    let mut card = alarm(view, labels, now);
    card.title = format!("Needs a decision: {}", title(&view.request));
    // Petrel never updates this message, so buttons with answers would become outdated. Link to the
    // request's page, which shows the current choices.
    card.buttons = vec![Button {
        link: card.link.clone(),
        ..Button::action(ButtonAction::Details, "Decide", ButtonStyle::Primary)
    }];
    card
}

/// Returns true if the request needs no more attention. A successful break-glass change still needs
/// a review.
fn is_finished(request: &Request, past_time: bool) -> bool {
    let ended =
        matches!(request.state, RequestState::Succeeded | RequestState::Expired | RequestState::Cancelled);
    past_time || ended && !request.ask.break_glass
}

fn buttons(view: &RequestView, past_time: bool) -> Vec<Button> {
    let (request, button) = (&view.request, Button::action);
    let mut buttons = Vec::new();
    if let (RequestState::Awaiting, Decision::Needs { quorum, .. }, false) =
        (request.state, &request.decision, past_time)
    {
        let wants_typed = quorum.type_cluster.then(|| request.plan.target.cluster.clone());
        buttons
            .push(Button { wants_typed, ..button(ButtonAction::Approve, "Approve", ButtonStyle::Primary) });
        buttons
            .push(Button { wants_reason: true, ..button(ButtonAction::Deny, "Deny", ButtonStyle::Danger) });
    }
    if let Some(asked) = view.asks() {
        let is_paused = matches!(asked.asks, QuestionKind::Paused { .. });
        let choices = asked.choices(&request.plan, &view.steps).into_iter().map(|choice| match choice {
            RunChoice::Approve => button(ButtonAction::Approve, "Approve", ButtonStyle::Primary),
            RunChoice::Deny => {
                Button { wants_reason: true, ..button(ButtonAction::Deny, "Deny", ButtonStyle::Danger) }
            }
            RunChoice::Retry if is_paused => button(ButtonAction::Retry, "Continue", ButtonStyle::Primary),
            RunChoice::Retry => button(ButtonAction::Retry, "Try again", ButtonStyle::Primary),
            RunChoice::Skip => {
                Button { wants_reason: true, ..button(ButtonAction::Skip, "Skip step", ButtonStyle::Plain) }
            }
            RunChoice::Undo => button(ButtonAction::Undo, "Undo", ButtonStyle::Danger),
        });
        buttons.extend(choices);
    }
    if !request.state.is_final() && !past_time && request.cancel.is_none() {
        let has_started = matches!(request.state, RequestState::Running | RequestState::Verifying);
        let plan = &request.plan;
        // A runbook with `on stop` says itself what a stop means.
        let has_cleanup =
            plan.steps.iter().any(|step| matches!(step.for_display(), model::Step::OnStop { .. }));
        let has_choice =
            !plan.undo.is_empty() && !plan.is_short_lived() && !has_cleanup && view.asks().is_none();
        let (action, label) = match has_started {
            true if temporary_until(view).is_some() => (ButtonAction::Cancel, "End early"),
            true if has_choice && !is_undoing(view) => (ButtonAction::Stop, "Stop"),
            true => (ButtonAction::Cancel, "Stop"),
            false => (ButtonAction::Cancel, "Withdraw request"),
        };
        buttons.push(button(action, label, ButtonStyle::Plain));
    }
    if steps_to_undo(view).is_ok() && view.others(Relation::ReplacedBy).next().is_none() {
        let line = Some(format!("undo {}", request.id));
        buttons.push(Button { line, ..button(ButtonAction::Undo, "Undo", ButtonStyle::Plain) });
    }
    buttons.push(button(ButtonAction::Details, "Details", ButtonStyle::Plain));
    buttons
}
