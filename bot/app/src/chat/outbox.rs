//! Delivers cards: claims the cards that are due, draws them from the current state, and lets the
//! chat platform post or edit them.
//!
//! Each platform has its own worker, so that an unavailable platform does not delay others. Each
//! room has a limit of concurrent deliveries, so that a slow room does not delay others.

use super::last_drawn::LastDrawn;
use super::platform::{ChatPlatform, DeliveryError, FailureKind, LONGEST_PAUSE};
use super::{ceiling, symptom};
use crate::App;
use crate::access::is_direct_channel;
use crate::cards::{Card, Tone, draw, incident, request, summary};
use crate::commands::suggest::nearest::without_refused;
use crate::shown::{Audience, card_for};
use connect::trace;
use futures::FutureExt;
use ledger::{CARD_EDIT_DELAY, CardSubject, Delivery, DeliveryLimits, LedgerError, Queue, Ticker, Wake};
use model::{Actor, Platform, RequestId, RoomId, RunMessage};
use serde_json::Value;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};
use text::backoff::Backoff;
use tokio::task::JoinSet;
use tracing::{Instrument, Span, debug_span};

/// Duration of a worker's claim on a delivery. Then another replica takes over.
const LEASE: Duration = Duration::from_secs(10);
/// Timeout of a delivery, counted from its claim. Shorter than [`LEASE`], so that a replica cannot
/// send an old card after another replica has sent a newer one.
const DEADLINE: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_secs(1);
/// How long to collect database notifications before one query handles them all. Every step of a
/// run sends a notification, but most steps change no card.
const COLLECT_NOTIFICATIONS: Duration = Duration::from_millis(20);
const MAX_CONCURRENT_DELIVERIES: usize = 16;
/// So many attempts take about a minute.
const AUDIENCE_ATTEMPTS: u32 = 8;
/// Petrel gives up on a card after its delivery has kept failing for this long.
const GIVE_UP_AFTER: Duration = Duration::from_secs(24 * 3600);
/// Like [`GIVE_UP_AFTER`], for rooms that refuse every card until a person changes their settings.
const GIVE_UP_BLOCKED_AFTER: Duration = Duration::from_secs(3600);

/// Prefix for the keys of messages that only announce the change of a card. Petrel reports no error
/// if it cannot deliver them.
pub const NEWS: &str = Delivery::NEWS;

/// Delivers cards to one platform until Petrel stops.
pub async fn work(app: App, chat: Arc<dyn ChatPlatform>) {
    let wakes = app.ledger.subscribe();
    let mut ticker = Ticker::new(POLL, &app.stop).only_when_due(&app.ledger, Queue::Cards).woken_by(
        wakes,
        |wake| *wake == Wake::Card,
        COLLECT_NOTIFICATIONS,
    );
    let mut rooms = BusyRooms::default();
    let last_drawn = Arc::<LastDrawn>::default();
    let mut tasks: JoinSet<FinishedDelivery> = JoinSet::new();
    loop {
        tokio::select! {
            is_running = ticker.next() => if !is_running { break },
            Some(done) = tasks.join_next() => {
                if let Ok(done) = done {
                    rooms.end(done, Instant::now());
                }
                // Claim more cards now, because a delivery has ended.
                ticker.wait(Duration::ZERO);
                continue;
            }
        }
        let limit = MAX_CONCURRENT_DELIVERIES - tasks.len();
        let claimed_at = Instant::now();
        let claimed = if limit == 0 { Vec::new() } else { claim(&app, &*chat, &rooms, limit).await };
        for delivery in claimed {
            rooms.begin(&delivery.room);
            let (app, chat, last_drawn) = (app.clone(), chat.clone(), last_drawn.clone());
            tasks.spawn(async move {
                let room = delivery.room.clone();
                // A panic must not end the worker. The card's claim expires.
                let deliver =
                    deliver(&app, &*chat, &last_drawn, &delivery, claimed_at).instrument(span(&delivery));
                let pause = AssertUnwindSafe(deliver).catch_unwind().await;
                FinishedDelivery { room, pause: pause.unwrap_or_default() }
            });
        }
        if let Some(pause) = rooms.until_next_due(Instant::now()) {
            ticker.wait(pause.min(POLL));
        }
    }
    // Wait for deliveries in progress, so that Petrel stores their outcome.
    while tasks.join_next().await.is_some() {}
}

async fn claim(app: &App, chat: &dyn ChatPlatform, rooms: &BusyRooms, limit: usize) -> Vec<Delivery> {
    let at_once = chat.at_once();
    let limits = DeliveryLimits {
        limit: limit as u32,
        per_room: at_once,
        except: rooms.full_or_paused(at_once, Instant::now()),
    };
    app.ledger.chat().claim_deliveries(chat.platform(), &app.worker, LEASE, &limits).await.unwrap_or_else(
        |error| {
            tracing::warn!(%error, platform = %chat.platform(), "cannot claim cards to deliver");
            Vec::new()
        },
    )
}

struct FinishedDelivery {
    room: RoomId,
    /// The pause that the platform demands for this room.
    pause: Option<Duration>,
}

/// The rooms with deliveries in progress, and the paused rooms.
#[derive(Default)]
struct BusyRooms {
    busy: HashMap<RoomId, u32>,
    paused: HashMap<RoomId, Instant>,
    /// When the last delivered card may be edited again: the time of its delivery plus
    /// `CARD_EDIT_DELAY`.
    editable_at: Option<Instant>,
}

impl BusyRooms {
    fn begin(&mut self, room: &RoomId) {
        *self.busy.entry(room.clone()).or_default() += 1;
    }

    fn end(&mut self, FinishedDelivery { room, pause }: FinishedDelivery, now: Instant) {
        self.editable_at = Some(now + CARD_EDIT_DELAY);
        if let Some(count) = self.busy.get_mut(&room) {
            *count -= 1;
            if *count == 0 {
                self.busy.remove(&room);
            }
        }
        self.paused.retain(|_, until| *until > now);
        if let Some(pause) = pause {
            self.paused.insert(room, now + pause.min(LONGEST_PAUSE));
        }
    }

    /// Returns the rooms for which the worker claims no cards now.
    fn full_or_paused(&self, at_once: u32, now: Instant) -> Vec<RoomId> {
        let full = self.busy.iter().filter(|(_, count)| **count >= at_once).map(|(room, _)| room);
        let paused = self.paused.iter().filter(|(_, until)| **until > now).map(|(room, _)| room);
        full.chain(paused).cloned().collect()
    }

    /// Returns the time until a card can become due without a database notification.
    fn until_next_due(&self, now: Instant) -> Option<Duration> {
        let times = self.paused.values().copied().chain(self.editable_at);
        times.filter(|time| *time > now).min().map(|time| time - now)
    }
}

/// Returns the trace span of a delivery. It belongs to the trace of the card's request or command.
fn span(delivery: &Delivery) -> Span {
    let id = match (&delivery.subject, &delivery.reply) {
        (CardSubject::Request(id), _) => *id,
        (_, Some(reply)) => RequestId(reply.event.0),
        _ => return Span::none(),
    };
    let platform = delivery.room.platform().map(Platform::as_str);
    let span = debug_span!(
        "send card",
        otel.kind = "producer",
        messaging.system = platform,
        messaging.operation.name = if delivery.message.is_some() { "edit" } else { "post" },
    );
    trace::part_of(id, span)
}

/// Delivers a card. Returns the pause that the platform demands for this room.
async fn deliver(
    app: &App,
    chat: &dyn ChatPlatform,
    last_drawn: &LastDrawn,
    delivery: &Delivery,
    claimed_at: Instant,
) -> Option<Duration> {
    let started = Instant::now();
    // Count a panic as a failure, so that the retries slow down and end.
    let sent =
        AssertUnwindSafe(draw_and_send(app, chat, last_drawn, delivery, claimed_at)).catch_unwind().await;
    let panicked = |_| Err(DeliveryError::later("a bug prevents this card; see Petrel's log"));
    let (stored, pause) = match sent.unwrap_or_else(panicked) {
        Ok(None) => (app.ledger.chat().skip_delivery(delivery).await, None),
        Ok(Some(sent)) => {
            app.metrics.chat.delivery_duration.observe(started.elapsed().as_secs_f64());
            (store_success(app, delivery, sent).await, None)
        }
        Err(undelivered) => {
            // Do not pause a room that refuses the bot. Answers to slash commands need no access.
            let pause = undelivered.after.filter(|_| undelivered.kind != FailureKind::Blocked);
            (handle_failure(app, delivery, undelivered).await, pause)
        }
    };
    if let Err(error) = stored {
        // Only log the error. The claim will expire, and the next delivery then finds the message
        // and edits it.
        tracing::warn!(card.id = %delivery.card, %error, "cannot store the outcome of a delivery; delivering again");
    }
    pause
}

struct SentCard {
    /// The id of the chat message that shows the card.
    message: String,
    has_secret: bool,
}

/// Draws a card and sends it, unless its message already shows the same card. Returns `None` if
/// the room needs no message.
async fn draw_and_send(
    app: &App,
    chat: &dyn ChatPlatform,
    last_drawn: &LastDrawn,
    delivery: &Delivery,
    claimed_at: Instant,
) -> Result<Option<SentCard>, DeliveryError> {
    if symptom::is_covered(app, delivery).await.map_err(DeliveryError::later)? {
        return Ok(None);
    }
    if Box::pin(ceiling::is_folded(app, delivery)).await.map_err(DeliveryError::later)? {
        return Ok(None);
    }
    // The deadline does not interrupt drawing. A picture that takes too long is still stored, so
    // the next attempt reuses it. Fetching a picture's metrics takes at most half of `DEADLINE`.
    let card = draw_card(app, delivery).await.map_err(DeliveryError::later)?;
    let card = card_for(audience(app, delivery).await?, card);
    let message = match last_drawn.message(delivery, &card) {
        Some(message) => message.to_string(),
        None => send_in_time(claimed_at.elapsed(), chat.deliver(delivery, &card)).await?,
    };
    last_drawn.remember(delivery, &card);
    Ok(Some(SentCard { message, has_secret: card.has_secret }))
}

/// Returns who reads a delivery. If the chat does not tell, tries again, and then assumes guests.
async fn audience(app: &App, delivery: &Delivery) -> Result<Audience, DeliveryError> {
    if delivery.only_for.is_some() {
        return Ok(Audience::Private);
    }
    let assumed = (delivery.attempts >= AUDIENCE_ATTEMPTS).then_some(Audience::Guests);
    let unknown = || DeliveryError::later("the chat does not say who is in the channel");
    let audience = app.audience(&delivery.room).await.or(assumed);
    audience.ok_or_else(|| DeliveryError { posted_nothing: true, ..unknown() })
}

/// Runs `send` with the rest of [`DEADLINE`] as its timeout. Does not start it if no time is left.
async fn send_in_time(
    since_claim: Duration,
    send: impl Future<Output = Result<String, DeliveryError>>,
) -> Result<String, DeliveryError> {
    let seconds = DEADLINE.as_secs();
    let Some(left) = DEADLINE.checked_sub(since_claim) else {
        let late = DeliveryError::later(format!("the card was not ready within {seconds} s"));
        return Err(DeliveryError { posted_nothing: true, ..late });
    };
    let sent = tokio::time::timeout(left, send).await;
    sent.unwrap_or_else(|_| Err(DeliveryError::later(format!("no answer within {seconds} s"))))
}

async fn store_success(app: &App, delivery: &Delivery, sent: SentCard) -> Result<(), LedgerError> {
    if sent.has_secret {
        app.ledger
            .chat()
            .mark_delivered_and_replace(delivery, &sent.message, &draw::json(&draw::shown_once()))
            .await?;
    } else {
        app.ledger.chat().mark_delivered(delivery, &sent.message).await?;
    }
    Ok(())
}

/// Stores a failed attempt, and either schedules the next attempt or gives up.
async fn handle_failure(
    app: &App,
    delivery: &Delivery,
    undelivered: DeliveryError,
) -> Result<(), LedgerError> {
    let DeliveryError { why, after, kind, posted_nothing } = undelivered;
    if posted_nothing && !delivery.may_be_posted {
        app.ledger.chat().mark_not_posted(delivery).await?;
    }
    let (card, room, attempts) = (delivery.card, &delivery.room, delivery.attempts);
    if kind == FailureKind::Paced {
        tracing::debug!(card.id = %card, %room, ?after, "a card waits for the rate limit");
        return app.ledger.chat().postpone_delivery(delivery, after.unwrap_or(POLL)).await;
    }
    if gives_up_at_once(delivery, kind) {
        tracing::info!(card.id = %card, %room, why, "cannot deliver a message to this room");
        tell_requester(app, delivery).await?;
        return app
            .ledger
            .chat()
            .record_failed_delivery(delivery, &why, Duration::ZERO, Duration::ZERO)
            .await
            .map(drop);
    }
    if let Some(platform) = room.platform() {
        app.metrics.count_delivery_failure(platform);
    }
    tracing::warn!(card.id = %card, %room, attempts, why, "cannot deliver a card; trying again");
    let given_up = match kind {
        FailureKind::Gone => app.ledger.chat().repost_deleted_card(delivery, &why).await?,
        FailureKind::Blocked => {
            tell_requester(app, delivery).await?;
            let wait = after.unwrap_or_else(|| long_back_off(attempts));
            app.ledger.chat().record_failed_delivery(delivery, &why, wait, GIVE_UP_BLOCKED_AFTER).await?
        }
        FailureKind::Later | FailureKind::Paced | FailureKind::Closed => {
            let wait = after.unwrap_or_else(|| back_off(attempts));
            app.ledger.chat().record_failed_delivery(delivery, &why, wait, GIVE_UP_AFTER).await?
        }
    };
    if given_up {
        tracing::error!(card.id = %card, %room, why, "stopped delivering a card");
    }
    Ok(())
}

/// Whether Petrel drops a message after one failure, without telling operators.
fn gives_up_at_once(delivery: &Delivery, kind: FailureKind) -> bool {
    // Do not retry a placeholder such as "Still looking", because it could arrive after the real
    // answer.
    delivery.is_progress()
        || kind == FailureKind::Closed
        || (kind == FailureKind::Blocked && delivery.is_news())
}

/// Sends a message directly to the requester if the room of the request cannot receive it. This
/// happens if somebody types `/petrel` in a conversation that the app has not joined. Idempotent.
async fn tell_requester(app: &App, delivery: &Delivery) -> Result<(), LedgerError> {
    let (Some(key), CardSubject::Fixed(card), None) = (&delivery.key, &delivery.subject, &delivery.only_for)
    else {
        return Ok(());
    };
    if let Some(actor) = requester(app, delivery).await?
        && let Ok(card) = serde_json::from_value::<Card>(card.clone())
    {
        let card = draw::json(&for_person(app, &actor, card).await?);
        app.ledger
            .chat()
            .post(&format!("{key}:requester"), &RoomId::direct(&actor), Some(&actor), &card)
            .await?;
    }
    Ok(())
}

/// Returns the id of the request that a card shows, or that a message reports on. For a message
/// about an incident, returns the incident's id, which matches no request.
fn request_id(delivery: &Delivery) -> Option<RequestId> {
    if let CardSubject::Request(id) = &delivery.subject {
        return Some(*id);
    }
    if let CardSubject::Fixed(content) = &delivery.subject
        && let Ok(RunMessage { told_by, .. }) = serde_json::from_value(content.clone())
    {
        return Some(told_by);
    }
    let key = delivery.key.as_deref()?;
    let id = |prefix: &str| key.strip_prefix(prefix)?.split([':', '/']).next()?.parse::<RequestId>().ok();
    [NEWS, "question:", "unknown:", "then:", "plan/"].into_iter().find_map(id)
}

/// Returns who made the request of a delivery, if they made it in the room of that delivery.
async fn requester(app: &App, delivery: &Delivery) -> Result<Option<Actor>, LedgerError> {
    let Some(id) = request_id(delivery) else { return Ok(None) };
    let ask = app.ledger.requests().view(id).await?.map(|view| view.request.ask);
    Ok(ask.filter(|ask| ask.room.as_ref() == Some(&delivery.room)).map(|ask| ask.actor))
}

async fn draw_card(app: &App, delivery: &Delivery) -> Result<Card, String> {
    let card = match &delivery.subject {
        CardSubject::Fixed(content) => draw_fixed(app, content).await,
        CardSubject::Request(id) => {
            let view = app.ledger.requests().view(*id).await.map_err(|error| error.to_string())?;
            let view = view.ok_or("its request does not exist")?;
            Ok(request::with_picture(app, &view, app.now()).await)
        }
        CardSubject::Incident(id) => {
            let card = incident::incident(app, *id, false, app.now()).await;
            let card = card.map_err(|error| error.to_string())?;
            let card = card.ok_or("its incident does not exist")?;
            Box::pin(symptom::shrunk(app, &delivery.room, *id, card)).await.map_err(|error| error.to_string())
        }
        CardSubject::Summary => {
            Box::pin(summary::summary(app, delivery, app.now())).await.map_err(|error| error.to_string())
        }
    }?;
    for_readers(app, delivery, card).await.map_err(|error| error.to_string())
}

/// Returns a card without the parts that the readers of a delivery may not see (G13).
async fn for_readers(app: &App, delivery: &Delivery, card: Card) -> Result<Card, LedgerError> {
    let (room, now) = (&delivery.room, app.now());
    let card = match (&delivery.only_for, &delivery.subject) {
        // A stored card was drawn for its recipient, so it needs no filtering.
        (Some(_), CardSubject::Fixed(_)) => return Ok(card),
        (Some(actor), _) => return for_person(app, actor, card).await,
        (None, _) if !is_direct_channel(room) => card,
        // The answer to a command in a direct conversation was drawn for the person who asked.
        (None, CardSubject::Fixed(_)) if request_id(delivery).is_none() => card,
        (None, _) => match requester(app, delivery).await? {
            Some(actor) => for_person(app, &actor, card).await?,
            None => app.card_for_unknown_reader(room, card, now).unwrap_or_else(hidden),
        },
    };
    Ok(app.card_for_room(room, card, now))
}

/// Draws a message from the ledger: a notice about healing, the message of a run, or a stored card.
async fn draw_fixed(app: &App, content: &Value) -> Result<Card, String> {
    if let Ok(notice) = serde_json::from_value(content.clone()) {
        return Ok(draw::notice(&notice, |cluster| app.labels(cluster)));
    }
    if let Ok(RunMessage { told_by, text }) = serde_json::from_value(content.clone()) {
        let view = app.ledger.requests().view(told_by).await.map_err(|error| error.to_string())?;
        let request = view.ok_or("its request does not exist")?.request;
        return Ok(draw::message(&request, &app.labels(&request.plan.target.cluster), &text));
    }
    serde_json::from_value(content.clone()).map_err(|error| error.to_string())
}

/// Returns a card without the parts that this person may not see.
async fn for_person(app: &App, actor: &Actor, card: Card) -> Result<Card, LedgerError> {
    let (Some(who), now) = (app.gate.who(actor).await?, app.now()) else { return Ok(hidden()) };
    let card = app.card_for_person(&who, card, now);
    Ok(card.map_or_else(hidden, |card| without_refused(app, actor, &who, card, now)))
}

/// Returns the message that replaces a card which its reader may not see. It omits even the title,
/// because the card of a fix can have the title of its incident, which names the alerts.
fn hidden() -> Card {
    Card {
        text: Some("Type `requests --all` to list the requests that you may read.".into()),
        ..Card::titled(Tone::Neutral, "Details are hidden")
    }
}

/// Returns the delay before the next attempt: from 200 ms, doubling, up to a minute.
fn back_off(attempts: u32) -> Duration {
    Backoff::new(Duration::from_millis(200), Duration::from_secs(60)).nth(attempts)
}

/// Returns the delay for rooms that refuse every card: from a minute, doubling, up to 15 minutes.
fn long_back_off(attempts: u32) -> Duration {
    Backoff::new(Duration::from_secs(60), Duration::from_secs(900)).nth(attempts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_card_is_not_sent_after_the_deadline_of_its_claim() {
        let send = async || Ok::<_, DeliveryError>("message".to_string());
        assert!(send_in_time(Duration::ZERO, send()).await.is_ok());
        assert!(send_in_time(LEASE, send()).await.unwrap_err().posted_nothing);
        assert!(!send_in_time(DEADLINE, std::future::pending()).await.unwrap_err().posted_nothing);
    }

    #[test]
    fn retries_back_off_from_200_ms_to_a_minute() {
        assert_eq!(back_off(0), Duration::from_millis(200));
        assert_eq!(back_off(3), Duration::from_millis(1600));
        assert_eq!(back_off(u32::MAX), Duration::from_secs(60));
        assert_eq!((long_back_off(0), long_back_off(9)), (Duration::from_secs(60), Duration::from_secs(900)));
    }

    #[test]
    fn nothing_is_claimed_for_a_room_that_is_full_or_paused() {
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let [a, b] = ["slack:T1:A", "slack:T1:B"].map(|room| RoomId(room.into()));
        let mut rooms = BusyRooms::default();
        rooms.begin(&a);
        assert_eq!(rooms.full_or_paused(1, now), std::slice::from_ref(&a));
        assert!(rooms.full_or_paused(2, now).is_empty());
        rooms.begin(&b);
        rooms.end(FinishedDelivery { room: a.clone(), pause: Some(second) }, now);
        rooms.end(FinishedDelivery { room: b, pause: None }, now);
        assert_eq!(rooms.full_or_paused(1, now), [a]);
        assert!(rooms.full_or_paused(1, now + second).is_empty());
    }

    #[test]
    fn the_worker_claims_again_when_a_card_may_be_edited_and_when_a_pause_ends() {
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let mut rooms = BusyRooms::default();
        assert_eq!(rooms.until_next_due(now), None);
        rooms.end(FinishedDelivery { room: RoomId("slack:T1:A".into()), pause: Some(second) }, now);
        assert_eq!(rooms.until_next_due(now), Some(CARD_EDIT_DELAY));
        assert_eq!(rooms.until_next_due(now + CARD_EDIT_DELAY), Some(second - CARD_EDIT_DELAY));
        assert_eq!(rooms.until_next_due(now + second), None);
    }
}
