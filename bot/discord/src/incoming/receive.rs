//! Receives Discord interactions from the gateway or over HTTP: stores each one, and chooses the
//! initial response.
//!
//! Discord needs the initial response within three seconds, and this response decides who can see
//! the answer. So Petrel immediately handles everything that needs no cluster (unknown people,
//! typing errors, votes, help) and answers it privately. It acknowledges other commands publicly
//! and answers later.

use super::interaction::{Interaction, InteractionSource, Sender};
use super::thread;
use crate::response::{Acknowledged, DiscordReplyTarget};
use crate::slash::{choices, command};
use crate::{response, snowflake};
use app::App;
use app::cards::Card;
use app::chat::inbox;
use app::chat::inbox::InboxOutcome;
use app::commands::line;
use app::commands::line::ExpectedAudience;
use app::settings::DIRECT;
use jiff::Timestamp;
use ledger::{Arrival, ChatEvent, ClaimedEvent, LedgerError};
use model::Actor;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;

/// Discord expects the initial response within three seconds, including the time on the network.
const RECEIVE_TIMEOUT: Duration = Duration::from_millis(2_600);
/// Maximum time to compute an immediate answer. After this time, Petrel only acknowledges the event
/// and answers later.
const HANDLE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The response to an interaction, and the remaining work.
#[derive(Debug)]
pub struct InteractionOutcome {
    /// The response to send first.
    pub response: Value,
    /// The event to handle afterwards with `inbox::spawn`.
    pub then: Option<ClaimedEvent>,
    /// The event and its answer, if `response` already contains the answer. The caller sends the
    /// response, and then calls [`inbox::finish`].
    pub answered: Option<(ClaimedEvent, Card)>,
    /// Whether Petrel has received the interaction before.
    pub is_repeated: bool,
}

impl InteractionOutcome {
    fn only(response: Value) -> InteractionOutcome {
        InteractionOutcome { response, then: None, answered: None, is_repeated: false }
    }
}

/// Returns the identity of a sender. A direct message has no guild, so Petrel tries
/// `discord:dm:<id>` first, and then the same account in each configured guild. The policy file
/// comes before all links.
pub async fn actor(app: &App, from: &Sender) -> Result<Actor, LedgerError> {
    let name = |guild: &str| format!("discord:{guild}:{}", from.user).parse::<Actor>();
    let guilds = app.config.discord.iter().flat_map(|config| &config.guilds);
    let candidates = match &from.guild {
        Some(guild) => vec![name(guild)],
        None => std::iter::once(name(DIRECT)).chain(guilds.map(|guild| name(guild))).collect(),
    };
    let mut candidates: Vec<Actor> = candidates.into_iter().flatten().collect();
    let policy = app.policy.current();
    candidates.sort_by_key(|actor| policy.who(actor).is_none());
    for actor in &candidates {
        if app.gate.who(actor).await?.is_some() {
            return Ok(actor.clone());
        }
    }
    // The parser has checked the ids, so there is at least one identity.
    Ok(candidates.into_iter().next().unwrap_or_else(|| unreachable!("valid ids make an actor")))
}

/// Stores an interaction and returns the response within [`RECEIVE_TIMEOUT`]. If the database is
/// slower, the response says so, and a task still stores and handles the interaction. After an
/// error, the caller must not acknowledge the interaction.
pub async fn receive(
    app: &App,
    interaction: Interaction,
    now: Timestamp,
) -> Result<InteractionOutcome, LedgerError> {
    let chosen = Arc::new(OnceLock::<Acknowledged>::new());
    if matches!(interaction.used, InteractionSource::Completion(_)) {
        let completed = tokio::time::timeout(RECEIVE_TIMEOUT, process(app, interaction, &chosen, now)).await;
        return completed.unwrap_or(Ok(InteractionOutcome::only(response::choices(Vec::new()))));
    }
    let id = interaction.id.clone();
    let (sender, mut receiver) = oneshot::channel();
    // Use a task, because an insert can commit even if its future is dropped.
    tokio::spawn({
        let (app, chosen) = (app.clone(), chosen.clone());
        async move {
            let received = process(&app, interaction, &chosen, now).await;
            if let Err(late) = sender.send(received) {
                finish_late(&app, late).await;
            }
        }
    });
    if let Ok(Ok(received)) = tokio::time::timeout(RECEIVE_TIMEOUT, &mut receiver).await {
        return received;
    }
    // The task may have finished since the timeout.
    receiver.close();
    if let Ok(received) = receiver.try_recv() {
        return received;
    }
    tracing::warn!(interaction.id = id, "the database is too slow to store an event from Discord");
    let text = "Your command may or may not have arrived. Wait for an answer here before you try again.";
    let card = response::hint("Petrel's database is slow", text);
    let address = |path: &str| app.config.address(path);
    Ok(InteractionOutcome::only(match *chosen.get_or_init(|| Acknowledged::Silent) {
        // The answer for the room will replace this response, so the room must see it.
        Acknowledged::Public => response::public(&card, &address),
        Acknowledged::Private | Acknowledged::Silent => response::private(&card, &address),
    }))
}

/// Does the remaining work for an interaction that was too slow for the initial response.
async fn finish_late(app: &App, received: Result<InteractionOutcome, LedgerError>) {
    match received {
        Ok(InteractionOutcome { then: Some(inbound), .. }) => inbox::spawn(app, inbound),
        Ok(InteractionOutcome { answered: Some((inbound, card)), .. }) => {
            inbox::finish(app, &inbound, Some(&card)).await;
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot store an interaction"),
    }
}

/// Like [`receive`] without a time limit. This function or the timeout sets `chosen`, whichever is
/// first. So the stored reply address always matches the initial response.
async fn process(
    app: &App,
    interaction: Interaction,
    chosen: &OnceLock<Acknowledged>,
    now: Timestamp,
) -> Result<InteractionOutcome, LedgerError> {
    let Interaction { id, token, from, parent, used, is_on_private_message } = interaction;
    let address = |path: &str| app.config.address(path);
    let incident = thread::incident(app, &from).await?;
    if !matches!(used, InteractionSource::Completion(_))
        && incident.is_none()
        && thread::is_closed(&app.config.rooms, &from, &parent)
    {
        return Ok(InteractionOutcome::only(response::private(&thread::refusal(), &address)));
    }
    let room = incident.as_ref().map_or_else(|| from.room_id(), |(room, _)| room.clone());
    let actor = actor(app, &from).await?;
    let mut event = match used {
        InteractionSource::Completion(options) => {
            let choices = choices::choices(app, &actor, &room, &options, now).await;
            return Ok(InteractionOutcome::only(response::choices(choices)));
        }
        InteractionSource::Command(options) => ChatEvent::Line { text: command::line(&options) },
        InteractionSource::Button(Err(error)) | InteractionSource::Modal { button: Err(error), .. } => {
            let card = response::hint("This button no longer works", &error.to_string());
            return Ok(InteractionOutcome::only(response::private(&card, &address)));
        }
        // Store nothing when a modal opens. The click counts when the person submits the modal.
        InteractionSource::Button(Ok(action)) => match response::modal(&action) {
            Some(modal) => return Ok(InteractionOutcome::only(modal)),
            None => action.event(None, None),
        },
        InteractionSource::Modal { button: Ok(action), reason, typed } => action.event(reason, typed),
    };
    if let Some(incident) = &incident {
        app::chat::thread::complete(app, &actor, incident, &mut event, now).await?;
    }
    let uses_up_copy = is_on_private_message && app::chat::button::settles_card(&app.grammar, &event);
    let (acknowledged, at_once) = match &event {
        // The first response removes the buttons, so the answer is a new message.
        ChatEvent::Line { .. } if uses_up_copy => (Acknowledged::Silent, false),
        ChatEvent::Line { text } => match line::expected_audience(app, &actor, &room, text, now).await? {
            ExpectedAudience::ForRoom => (Acknowledged::Public, false),
            ExpectedAudience::PrivateNow => (Acknowledged::Private, true),
            ExpectedAudience::PrivateLater => (Acknowledged::Private, false),
        },
        _ => (Acknowledged::Silent, true),
    };
    let acknowledged = *chosen.get_or_init(|| acknowledged);
    let reply_to = Some(DiscordReplyTarget { acknowledged, token }.encode());
    let sent_at = snowflake::created_at(&id);
    let thread = incident.map(|_| from.channel);
    let arrival = Arrival { key: format!("discord:{id}"), actor, room, event, reply_to, sent_at, thread };
    Ok(match inbox::receive(app, &arrival, now).await? {
        None => InteractionOutcome {
            is_repeated: true,
            ..InteractionOutcome::only(repeated(acknowledged, &address))
        },
        Some(inbound) if at_once => handle(app, inbound, acknowledged, uses_up_copy).await,
        Some(inbound) => {
            let updates_copy = uses_up_copy && acknowledged == Acknowledged::Silent;
            let response = if updates_copy { response::without_buttons() } else { acknowledged.response() };
            InteractionOutcome { then: Some(inbound), ..InteractionOutcome::only(response) }
        }
    })
}

/// Returns the response to a repeated interaction, which Petrel has answered or will answer.
fn repeated(acknowledged: Acknowledged, address: &dyn Fn(&str) -> String) -> Value {
    match acknowledged {
        Acknowledged::Public | Acknowledged::Silent => acknowledged.response(),
        Acknowledged::Private => {
            let card = response::hint("Received already", "If you got no answer, send it again.");
            response::private(&card, address)
        }
    }
}

/// Handles the event, and puts the answer into Discord's initial response. If that takes too long,
/// the response is only an acknowledgement, and the outbox delivers the answer later.
async fn handle(
    app: &App,
    inbound: ClaimedEvent,
    acknowledged: Acknowledged,
    uses_up_copy: bool,
) -> InteractionOutcome {
    let address = |path: &str| app.config.address(path);
    let mut task = tokio::spawn({
        let (app, inbound) = (app.clone(), inbound.clone());
        async move { inbox::begin(&app, &inbound).await }
    });
    match tokio::time::timeout(HANDLE_TIMEOUT, &mut task).await {
        Ok(Ok(Some(InboxOutcome::Private(card)))) => {
            let response = response::private(&card, &address);
            InteractionOutcome { answered: Some((inbound, card)), ..InteractionOutcome::only(response) }
        }
        Ok(Ok(Some(InboxOutcome::Shown))) if uses_up_copy => {
            InteractionOutcome::only(response::without_buttons())
        }
        Ok(Ok(Some(InboxOutcome::Shown))) if acknowledged == Acknowledged::Silent => {
            InteractionOutcome::only(acknowledged.response())
        }
        Ok(Ok(Some(InboxOutcome::Shown))) => {
            let card = response::hint("Done", "See the card in the channel.");
            InteractionOutcome::only(response::private(&card, &address))
        }
        Ok(Ok(None)) => InteractionOutcome::only(response::private(&inbox::retry_card(), &address)),
        Ok(Err(error)) => {
            tracing::error!(inbox.id = %inbound.id, %error, "handling an event failed; the inbox will retry");
            InteractionOutcome::only(acknowledged.response())
        }
        Err(_) => {
            let app = app.clone();
            tokio::spawn(async move {
                if let Ok(Some(InboxOutcome::Private(card))) = task.await {
                    inbox::finish(&app, &inbound, Some(&card)).await;
                }
            });
            InteractionOutcome::only(acknowledged.response())
        }
    }
}
