//! Handles typed commands and clicks exactly once, even if a process dies in between (G11).
//!
//! An interface stores the event with [`receive`], acknowledges it and calls [`handle`] or
//! [`spawn`]. [`work`] takes over the events of processes that died.

use crate::access::needs::wanted_votes;
use crate::cards::{ButtonAction, Card, CardField, Tone, draw, incident};
use crate::commands::answer::{IncomingCommand, answer_command};
use crate::commands::changes::decide::{answer, cancel, vote};
use crate::commands::changes::pull_request;
use crate::commands::grammar::attached;
use crate::commands::healing::intervene::intervene;
use crate::commands::inventory::drift;
use crate::commands::inventory::drift::DriftClickOutcome;
use crate::commands::line::room_refusal_card;
use crate::commands::reply::{Caller, Reply};
use crate::commands::suggest::nearest::without_refused;
use crate::commands::{files, line};
use crate::shown::Shown;
use crate::{App, access, cards, shown};
use engine::gate::Ballot;
use heal::react::people::Intervention;
use jiff::{SignedDuration, Timestamp};
use ledger::{Arrival, ChatEvent, ClaimedEvent, KeptAnswer, LedgerError, Queue, Ticker};
use model::{Actor, Platform, Refusal, Request, RequestId, RequestState, RunChoice, SubjectId, Verdict};
use serde_json::json;
use std::time::{Duration, Instant};
use text::backoff::Backoff;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// How long a process's claim on an inbox event lasts, unless the process renews it. Afterwards,
/// another attempt begins. Both attempts use the same idempotency key.
pub const LEASE: Duration = Duration::from_secs(60);

/// Petrel tells the person to wait if a command takes longer than this.
const FIRST_ANSWER: Duration = Duration::from_millis(2_500);

/// Duration of the silence that the button on an incident's card creates.
const SILENCE: SignedDuration = SignedDuration::from_hours(1);

/// Maximum number of approvers to list in a refusal.
const MAX_NAMES: usize = 10;

const MAX_ATTEMPTS: i64 = 10;

/// Maximum number of answers per minute to all unknown people together. These answers share a
/// chat's rate limit with the cards that ask for approval.
const TO_UNKNOWN_PER_MINUTE: u32 = 10;

/// Interval between searches for events of dead processes.
const RESCUE_EVERY: Duration = Duration::from_secs(2);

/// The result of handling a typed command or click.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "one per event, and short-lived")]
pub enum InboxOutcome {
    /// The room shows the answer, or will show it in a moment.
    Shown,
    /// The interface must show this card to the person now. Nobody else gets it.
    Private(Card),
}

/// Stores an event, and claims it for this process. Returns `None` for a duplicate, or if an
/// unknown identity has sent too many events.
pub async fn receive(
    app: &App,
    arrival: &Arrival,
    now: Timestamp,
) -> Result<Option<ClaimedEvent>, LedgerError> {
    app.ledger.chat().receive(arrival, &app.worker, LEASE, now).await
}

/// Handles an event that [`receive`] has returned. Can wait for slow clusters, so interfaces
/// that must acknowledge an event within seconds call [`spawn`].
pub async fn handle(app: &App, inbound: &ClaimedEvent) -> InboxOutcome {
    let outcome = begin(app, inbound).await;
    if matches!(outcome, Some(InboxOutcome::Private(_))) {
        finish(app, inbound, None).await;
    }
    outcome.unwrap_or_else(|| InboxOutcome::Private(retry_card()))
}

/// Handles an event like [`handle`], but an event with a private answer stays in the inbox until
/// the caller calls [`finish`]. Returns `None` if the database fails. The inbox then tries again.
pub async fn begin(app: &App, inbound: &ClaimedEvent) -> Option<InboxOutcome> {
    match attempt(app, inbound).await {
        Ok(outcome) => Some(outcome),
        Err(error) => {
            put_back(app, inbound, &error).await;
            None
        }
    }
}

/// Marks an event with a private answer as handled. If the person has not received the answer, pass
/// it as `unsent`, and the outbox delivers it. If the database fails, the inbox tries again.
pub async fn finish(app: &App, inbound: &ClaimedEvent, unsent: Option<&Card>) {
    let finished = match unsent {
        Some(card) => answer_privately(app, inbound, card).await,
        None => app.ledger.chat().mark_handled(inbound).await,
    };
    if let Err(error) = finished {
        put_back(app, inbound, &error).await;
    }
}

/// Returns the card that tells a person that Petrel will retry their command.
pub fn retry_card() -> Card {
    Card {
        text: Some("Petrel stored your command and will retry it soon.".into()),
        ..Card::titled(Tone::Bad, "The database does not answer")
    }
}

/// Handles an event like [`handle`], but in a new task. Sends private answers through the outbox.
pub fn spawn(app: &App, inbound: ClaimedEvent) {
    let app = app.clone();
    tokio::spawn(async move {
        if let Err(error) = through_outbox(&app, &inbound).await {
            put_back(&app, &inbound, &error).await;
        }
    });
}

/// Releases an event for another attempt. The delay doubles with each attempt. If the release
/// fails, the event becomes free when its claim expires.
async fn put_back(app: &App, inbound: &ClaimedEvent, error: &LedgerError) {
    tracing::warn!(inbox.id = %inbound.id, attempts = inbound.attempts(), %error, "cannot handle a command or click; trying again later");
    let wait = Backoff::new(Duration::from_secs(2), Duration::from_secs(64))
        .nth(u32::try_from(inbound.attempts().saturating_sub(1)).unwrap_or(0));
    if let Err(error) = app.ledger.chat().end_claim_after(inbound, wait).await {
        tracing::debug!(inbox.id = %inbound.id, %error, "cannot release an event; its claim will expire");
    }
}

/// Takes over events whose process died, until Petrel stops.
pub async fn work(app: App) {
    let mut ticker = Ticker::new(RESCUE_EVERY, &app.stop).only_when_due(&app.ledger, Queue::Inbox);
    while ticker.next().await {
        let claimed = app.ledger.chat().claim_inbox(&app.worker, LEASE, 16).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot fetch unhandled commands and clicks; trying again");
            Vec::new()
        });
        for inbound in claimed {
            tracing::info!(inbox.id = %inbound.id, attempts = inbound.attempts(), "took over an unhandled command or click");
            let app = app.clone();
            // Handle each event in its own task. Otherwise a slow cluster could delay the other
            // events until their claims expire.
            tokio::spawn(async move {
                if let Err(error) = rescue(&app, &inbound).await {
                    put_back(&app, &inbound, &error).await;
                }
            });
        }
    }
}

async fn rescue(app: &App, inbound: &ClaimedEvent) -> Result<(), LedgerError> {
    // Do not try again after an answer, which may have told the person that nothing changed.
    if app.ledger.chat().is_key_used(&key(inbound)).await? {
        return app.ledger.chat().mark_handled(inbound).await;
    }
    // Show the command in the console room, because the dead process may not have shown it.
    if let ChatEvent::Line { text } = &inbound.event
        && inbound.room.is_on(Platform::Console)
    {
        let guard = json!(line::guard(app, &inbound.room, text));
        let shown = attached(text).line;
        app.ledger
            .chat()
            .store_room_line(&inbound.key, &inbound.room, &inbound.actor, shown, &guard, inbound.at)
            .await?;
    }
    if inbound.attempts() > MAX_ATTEMPTS {
        return give_up(app, inbound).await;
    }
    through_outbox(app, inbound).await
}

/// Stops handling an event after too many attempts. Tells the person and writes a log entry.
async fn give_up(app: &App, inbound: &ClaimedEvent) -> Result<(), LedgerError> {
    let why = format!("it could not be handled in {MAX_ATTEMPTS} attempts");
    tracing::error!(inbox.id = %inbound.id, actor = %inbound.actor, room = %inbound.room, why, "gave up on a command or click after too many attempts");
    let card = Card {
        text: Some(Shown::own(format!(
            "Petrel tried {MAX_ATTEMPTS} times and gave up. Its log says why. Check `requests --by me` before you try again."
        ))),
        ..Card::titled(Tone::Bad, "Your last command could not be handled")
    };
    let key = format!("{}:given-up", key(inbound));
    app.ledger.chat().post(&key, &inbound.room, Some(&inbound.actor), &draw::json(&card)).await?;
    app.ledger.chat().give_up_event(inbound, &why, app.now()).await
}

async fn through_outbox(app: &App, inbound: &ClaimedEvent) -> Result<(), LedgerError> {
    if let InboxOutcome::Private(card) = attempt(app, inbound).await? {
        answer_privately(app, inbound, &card).await?;
    }
    Ok(())
}

/// Stores a private answer before it marks the event as handled, so that a crash loses no answer.
async fn answer_privately(app: &App, inbound: &ClaimedEvent, card: &Card) -> Result<(), LedgerError> {
    let is_known = app.gate.who(&inbound.actor).await?.is_some();
    if is_known || app.rates.admit("answers to unknown people", 1, TO_UNKNOWN_PER_MINUTE, Instant::now()) {
        app.ledger.chat().post(&key(inbound), &inbound.room, Some(&inbound.actor), &draw::json(card)).await?;
    }
    app.ledger.chat().mark_handled(inbound).await
}

fn key(inbound: &ClaimedEvent) -> String {
    format!("inbox:{}", inbound.id)
}

/// Handles an event. Marks it as handled, unless the caller must still deliver a private answer.
async fn attempt(app: &App, inbound: &ClaimedEvent) -> Result<InboxOutcome, LedgerError> {
    let has_reply = CancellationToken::new();
    // Use another task, because a long computation blocks this one.
    let reporter = tokio::spawn(report_delay(app.clone(), inbound.clone(), has_reply.clone()));
    let stop_reporter = has_reply.drop_guard();
    let reply = Box::pin(reply(app, inbound)).await;
    drop(stop_reporter);
    // Wait for the task, so that its card cannot arrive after the answer.
    reporter.await.ok();
    let reply = reply?;
    let is_refused = |request: &Request| request.state == RequestState::Refused;
    let is_for_author = match &reply {
        Reply::PrivateError(_) | Reply::Refused(_) => true,
        Reply::Request(request) => is_refused(request),
        _ => false,
    };
    // Remove mistyped and refused commands from the console's room, because only their author needs
    // them.
    if is_for_author && inbound.room.is_on(Platform::Console) {
        app.ledger.chat().remove_line(&inbound.key, &inbound.room).await?;
    }
    let handled = match reply {
        Reply::Public(card) | Reply::PublicError(card) => {
            let private = shown::answer_for_asker(app, &inbound.actor, &inbound.room, &card, inbound.at);
            match Box::pin(private).await? {
                Some(private) => InboxOutcome::Private(private),
                None => {
                    app.ledger.chat().post(&key(inbound), &inbound.room, None, &draw::json(&card)).await?;
                    InboxOutcome::Shown
                }
            }
        }
        Reply::Request(request) if is_refused(&request) => {
            if let Some(view) = app.ledger.requests().view(request.id).await? {
                let card = draw::json(&cards::request::request(app, &view, inbound.at));
                app.ledger.chat().post(&key(inbound), &inbound.room, Some(&inbound.actor), &card).await?;
            }
            InboxOutcome::Shown
        }
        // The person clicked on the request's card, so the room already shows that card.
        Reply::Request(_) if matches!(inbound.event, ChatEvent::Click { .. }) => InboxOutcome::Shown,
        Reply::Request(request) => {
            // Show the card in this room too, because the person may have typed a decision about a
            // request from another room.
            if request.ask.room.as_ref() != Some(&inbound.room) {
                if access::is_direct_channel(&inbound.room) {
                    // Name the recipient, so that each edit shows only what that person may read.
                    app.ledger.chat().send_request_to_person(request.id, &inbound.actor).await?;
                } else {
                    app.ledger.chat().show_request_in_room(request.id, &inbound.room).await?;
                }
            }
            match request.ask.key == key(inbound) {
                true => InboxOutcome::Shown,
                // Confirm the decision privately, because the request's card may have scrolled out
                // of view.
                false => {
                    let labels = app.labels(&request.plan.target.cluster);
                    InboxOutcome::Private(draw::decided(&request, &labels))
                }
            }
        }
        Reply::Private(card) | Reply::PrivateError(card) => InboxOutcome::Private(*card),
        Reply::Refused(refusal) => InboxOutcome::Private(refused(app, inbound, &refusal).await?),
    };
    let handled = match handled {
        InboxOutcome::Private(card) => InboxOutcome::Private(with_usable_buttons(app, inbound, card).await?),
        InboxOutcome::Shown => {
            app.ledger.chat().mark_handled(inbound).await?;
            InboxOutcome::Shown
        }
    };
    app.metrics.inbox_duration.observe(app.now().duration_since(inbound.at).as_secs_f64().max(0.0));
    Ok(handled)
}

async fn with_usable_buttons(app: &App, inbound: &ClaimedEvent, card: Card) -> Result<Card, LedgerError> {
    if card.buttons.is_empty() {
        return Ok(card);
    }
    Ok(match app.gate.who(&inbound.actor).await? {
        Some(who) => without_refused(app, &inbound.actor, &who, card, inbound.at),
        None => card,
    })
}

/// If the reply is late, tells the person to wait. Then renews the claim until the reply is ready.
async fn report_delay(app: App, inbound: ClaimedEvent, has_reply: CancellationToken) {
    if has_reply.run_until_cancelled(sleep(FIRST_ANSWER)).await.is_none() {
        return;
    }
    let card = draw::json(&Card::titled(Tone::Working, "Still looking; the answer follows."));
    let key = key(&inbound) + ledger::Delivery::PROGRESS;
    if let Err(error) = app.ledger.chat().post(&key, &inbound.room, Some(&inbound.actor), &card).await {
        tracing::debug!(inbox.id = %inbound.id, %error, "cannot tell a person that the answer follows");
    }
    loop {
        if let Err(error) = app.ledger.chat().end_claim_after(&inbound, LEASE).await {
            tracing::debug!(inbox.id = %inbound.id, %error, "cannot renew the claim on an event");
        }
        if has_reply.run_until_cancelled(sleep(LEASE / 3)).await.is_none() {
            return;
        }
    }
}

/// Returns the card of a refusal. For a refused vote, the card names the people who may approve.
async fn refused(app: &App, inbound: &ClaimedEvent, refusal: &Refusal) -> Result<Card, LedgerError> {
    let ChatEvent::Click { subject, digest, .. } = &inbound.event else { return Ok(draw::refusal(refusal)) };
    let mut card = draw::refused_click(refusal, *subject, digest);
    let request = subject.as_request();
    if *refusal == Refusal::Passkey {
        let page = app.config.address(&format!("/requests/{request}/passkey"));
        card.text = Some(Shown::own(format!("Confirm this in the console: {page}")));
    }
    if matches!(refusal, Refusal::NotEntitled { .. } | Refusal::OwnRequest)
        && let Some(who) = app.gate.who(&inbound.actor).await?
        && let Some(view) = app.view_for(&who, request, inbound.at).await?
        && let Some(quorum) = wanted_votes(&view, inbound.at)
    {
        let policy = app.policy.current();
        let quorum = policy.quorum_for(&view.request.ask.person, quorum);
        let voters = policy.voters(&quorum.groups).into_iter();
        let others = voters.filter(|(person, _)| *person != view.request.ask.person);
        let names: Vec<String> = others.map(|(person, _)| person.0).collect();
        let more = if names.len() > MAX_NAMES { " and others" } else { "" };
        let names = names[..names.len().min(MAX_NAMES)].join(", ");
        card.fields.push(CardField::new("Who may approve", Shown::own(names + more)));
    }
    Ok(card)
}

async fn reply(app: &App, inbound: &ClaimedEvent) -> Result<Reply, LedgerError> {
    let (actor, now) = (&inbound.actor, inbound.at);
    let (button, subject, digest, reason, typed) = match &inbound.event {
        ChatEvent::Line { text } => {
            let id = RequestId(inbound.id.0);
            let incoming = IncomingCommand {
                id,
                actor,
                room: Some(&inbound.room),
                key: &key(inbound),
                text,
                now,
                sent_at: inbound.sent_at,
            };
            return answer_command(app, incoming).await;
        }
        ChatEvent::Files { text, urls } => {
            let text = match app.gate.who(actor).await? {
                None => text.clone(),
                Some(_) => match files::append(&app.config, &inbound.room, text, urls).await {
                    Ok(text) => text,
                    Err(why) => return Ok(Reply::private_error(Card::titled(Tone::Bad, why))),
                },
            };
            let id = RequestId(inbound.id.0);
            let incoming = IncomingCommand {
                id,
                actor,
                room: Some(&inbound.room),
                key: &key(inbound),
                text: &text,
                now,
                sent_at: inbound.sent_at,
            };
            return answer_command(app, incoming).await;
        }
        ChatEvent::Click { button, subject, digest, reason, typed } => {
            (button, *subject, digest, reason, typed)
        }
    };
    if let Some(room) = app.config.room(&inbound.room).filter(|room| !room.allows_button(button)) {
        return Ok(Reply::private(room_refusal_card(room, button)));
    }
    let Some(action) = ButtonAction::named(button) else {
        return Ok(Reply::private_error(Card {
            text: Some("Open the request or incident in the console, or type `waiting`.".into()),
            ..Card::titled(Tone::Bad, "This button no longer works")
        }));
    };
    if reason.as_ref().is_some_and(|reason| reason.trim().is_empty()) {
        return Ok(Reply::private_error(Card {
            text: Some("Nothing was done, because the reason is empty.".into()),
            ..Card::titled(Tone::Bad, "Needs a reason")
        }));
    }
    let request = subject.as_request();
    let vote = async |verdict| {
        let (actor, digest) = (actor.clone(), Some(digest.clone()));
        let (reason, typed) = (reason.clone(), typed.clone());
        vote(app, &Ballot { request, actor, verdict, digest, reason, typed, passkey_for: None }, now).await
    };
    let answered = async |choice| match digest.parse() {
        Ok(seen) => answer(app, actor, request, choice, Some(seen), reason.as_deref(), now).await,
        Err(_) => Ok(Reply::Refused(Refusal::PlanChanged)),
    };
    let about_incident = async |intervention| {
        intervene(app, actor, subject.as_incident(), &intervention, &key(inbound), now).await
    };
    // Pass clicks of unknown people on to the gate too. The gate refuses their votes and
    // cancellations, and records the attempt.
    match action {
        ButtonAction::Approve => vote(Verdict::Approve).await,
        ButtonAction::Deny => vote(Verdict::Deny).await,
        ButtonAction::Cancel => cancel(app, actor, request, reason.as_deref(), now).await,
        ButtonAction::Stop => crate::commands::changes::undo::ask_before_stop(app, actor, request, now).await,
        ButtonAction::Retry => answered(RunChoice::Retry).await,
        ButtonAction::Skip => answered(RunChoice::Skip).await,
        ButtonAction::Undo => answered(RunChoice::Undo).await,
        ButtonAction::PullRequest => pull_request::open(app, actor, request, now).await,
        ButtonAction::TakeOver => about_incident(Intervention::TakeOver).await,
        ButtonAction::HandBack => about_incident(Intervention::HandBack).await,
        ButtonAction::Silence => {
            about_incident(Intervention::Silence { lasts: SILENCE, why: "from its card".into() }).await
        }
        ButtonAction::AcceptDrift | ButtonAction::Restore => {
            click_on_drift(app, inbound, action, subject, digest).await
        }
        ButtonAction::Details => details(app, actor, subject, now).await,
        ButtonAction::Show => Box::pin(shown::show(app, actor, &inbound.room, subject, now)).await,
        ButtonAction::Post => {
            let kept = KeptAnswer { asker: actor, room: &inbound.room, subject, digest };
            Box::pin(shown::post_answer(app, kept, &key(inbound), now)).await
        }
    }
}

/// Handles the buttons that accept an unapproved change or restore the approved version.
async fn click_on_drift(
    app: &App,
    inbound: &ClaimedEvent,
    action: ButtonAction,
    subject: SubjectId,
    digest: &str,
) -> Result<Reply, LedgerError> {
    let (actor, now) = (&inbound.actor, inbound.at);
    let Some(who) = app.gate.who(actor).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
    };
    let (key, room) = (key(inbound), Some(inbound.room.clone()));
    let caller = Caller { actor: actor.clone(), who, room, key, now, sent_at: inbound.sent_at };
    match drift::click(app, &caller, action, subject.as_object(), digest).await {
        Ok(DriftClickOutcome::Command(typed)) => {
            let (id, room) = (RequestId(inbound.id.0), caller.room.as_ref());
            let incoming = IncomingCommand {
                id,
                actor,
                room,
                key: &caller.key,
                text: &typed,
                now,
                sent_at: caller.sent_at,
            };
            answer_command(app, incoming).await
        }
        Ok(DriftClickOutcome::Answered(reply)) => Ok(reply),
        Err(stop) => stop.into_reply(),
    }
}

/// Shows the details of the request or incident with this id.
async fn details(app: &App, actor: &Actor, subject: SubjectId, now: Timestamp) -> Result<Reply, LedgerError> {
    let Some(who) = app.gate.who(actor).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
    };
    Ok(match app.view_for(&who, subject.as_request(), now).await? {
        Some(view) => Reply::private(cards::request::details(app, &view, now).await?),
        None => {
            let card = Box::pin(incident::unfolded(app, subject.as_incident(), now)).await?;
            let card = card.and_then(|card| app.card_for_person(&who, card, now));
            card.map_or(Reply::Refused(Refusal::NoSuchRequest), Reply::private)
        }
    })
}
