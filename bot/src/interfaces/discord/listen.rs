//! Long-running tasks of the Discord bot. One replica listens to the gateway, and every replica
//! keeps the slash command registered.

use super::client::Discord;
use super::interaction::{self, DiscordPayload, Sender};
use super::message::{self, UserMessage};
use super::pending::UnstoredEvents;
use super::receive::{self, InteractionOutcome};
use super::rest::Failed;
use super::session::SessionState;
use super::{command, gateway, snowflake, thread};
use crate::commands::{files, people};
use crate::{cards::draw, workers::inbox};
use futures::future::join_all;
use jiff::Timestamp;
use ledger::{Arrival, ChatEvent, ClaimedEvent, GatewaySession, Lease};
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The lease that the listening replica holds.
const LEASE: &str = "discord.gateway";
/// How long the gateway lease lasts without a renewal. If the holder's process ends, another
/// replica takes over immediately.
const LEASE_LASTS: Duration = Duration::from_secs(6);
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// How often the other replicas try to take the lease. The new holder must answer events within
/// Discord's limit of three seconds.
const TRY_EVERY: Duration = Duration::from_millis(500);
/// How long a replica stays connected to the gateway without renewing its lease. It disconnects
/// before another replica can take over.
const TRUSTED: Duration = Duration::from_secs(5);
/// Minimum time between two writes of the gateway session to the database. After a crash, Discord
/// repeats the events since the last write, and the inbox drops the duplicates.
const STORE_EVERY: Duration = Duration::from_millis(500);
/// Discord expects the initial response within three seconds, including the time on the network.
const RECEIVE_TIMEOUT: Duration = Duration::from_millis(2_600);
/// Maximum number of attempts to store a message.
const ATTEMPTS: u32 = 6;

/// Listens to the gateway whenever this replica holds the lease. Resumes the session of the
/// previous holder.
pub async fn listen(discord: Arc<Discord>) {
    let app = &discord.app;
    let stop = &app.stop;
    while !stop.is_cancelled() {
        // The previous holder of the lease may still be connected. This is harmless, because
        // Discord allows one connection per session, and the inbox recognises duplicate events.
        match app.ledger.take_or_inherit_lease(LEASE, &app.worker, LEASE_LASTS).await {
            Ok(Some(lease)) => listen_with_lease(&discord, &lease).await,
            Ok(None) => wait(&discord, TRY_EVERY.mul_f64(0.75 + rand::random::<f64>() / 2.0)).await,
            Err(error) => {
                tracing::warn!(%error, "cannot take the lease of Discord's gateway");
                wait(&discord, RENEW_EVERY).await;
            }
        }
    }
}

/// Returns when the lease is lost or Petrel stops.
async fn listen_with_lease(discord: &Arc<Discord>, lease: &Lease) {
    let (app, application) = (&discord.app, discord.api.application_id());
    let stored = app.ledger.gateway_session(application).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot resume the last session with Discord's gateway; starting a new one");
        None
    });
    let listener = GatewayListener {
        discord: discord.clone(),
        session: watch::Sender::new(None),
        pending: UnstoredEvents::default(),
    };
    let lost = async {
        tokio::select! {
            () = app.stop.cancelled() => {}
            () = hold(discord, lease) => tracing::warn!("lost the lease of Discord's gateway to another replica"),
        }
    };
    let session = stored.map(SessionState::stored).unwrap_or_default();
    let advice = tokio::select! {
        advice = gateway::listen(discord, &listener, session, lost) => advice,
        never = store_regularly(&listener, lease) => match never {},
    };
    if let Some(advice) = advice {
        // Keep the lease, because every other replica would have the same problem.
        tracing::error!("{advice}");
        tokio::select! {
            () = app.stop.cancelled() => {}
            () = hold(discord, lease) => {}
        }
    }
    store(&listener, lease).await;
    if let Err(error) = app.ledger.release_lease(lease).await {
        tracing::debug!(%error, "cannot return the lease of Discord's gateway");
    }
}

/// Stores the session after each change, so that another replica can resume it.
async fn store_regularly(listener: &GatewayListener, lease: &Lease) -> std::convert::Infallible {
    let mut session = listener.session.subscribe();
    loop {
        if session.changed().await.is_ok() && listener.resumable_session().is_some() {
            store(listener, lease).await;
            tokio::time::sleep(STORE_EVERY).await;
        }
    }
}

async fn store(listener: &GatewayListener, lease: &Lease) {
    let Some(session) = listener.resumable_session() else { return };
    let (ledger, application) = (&listener.discord.app.ledger, listener.discord.api.application_id());
    match ledger.store_gateway_session(lease, application, &session).await {
        Ok(true) => {}
        Ok(false) => tracing::debug!("another replica owns the session with Discord's gateway"),
        Err(error) => tracing::warn!(%error, "cannot store the session with Discord's gateway"),
    }
}

async fn wait(discord: &Discord, time: Duration) {
    tokio::select! {
        () = discord.app.stop.cancelled() => {}
        () = tokio::time::sleep(time) => {}
    }
}

/// Renews the lease. Returns when this replica may have lost it.
async fn hold(discord: &Discord, lease: &Lease) {
    let mut held = Instant::now();
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        let asked = Instant::now();
        let renewal = discord.app.ledger.take_lease(&lease.name, &lease.holder, LEASE_LASTS);
        match tokio::time::timeout(RENEW_EVERY, renewal).await {
            Ok(Ok(Some(renewed))) if renewed.epoch == lease.epoch => held = asked,
            Ok(Ok(_)) => return,
            Ok(Err(error)) => tracing::warn!(%error, "cannot renew the lease of Discord's gateway"),
            Err(_) => tracing::warn!("cannot renew the lease of Discord's gateway in time"),
        }
        if held.elapsed() > TRUSTED - RENEW_EVERY {
            return;
        }
    }
}

/// Registers `/petrel` if its definition has changed. A guild that refuses it delays no other.
pub async fn register(discord: Arc<Discord>) {
    let guilds = discord.app.config.discord.as_ref().map(|config| config.guilds.clone()).unwrap_or_default();
    let mut attempts = Vec::new();
    for guild in command::scopes(&guilds) {
        attempts.push(register_in(&discord, guild));
    }
    join_all(attempts).await;
}

/// Retries until the registration succeeds, or Petrel stops.
async fn register_in(discord: &Discord, guild: Option<&str>) {
    let mut delay = Duration::from_secs(5);
    loop {
        match command::register(&discord.api, guild).await {
            Ok(changed) => return tracing::info!(changed, guild, "/petrel is registered with Discord"),
            Err(error) => {
                tracing::warn!(%error, guild, retry_in_s = delay.as_secs(), "cannot register /petrel with Discord")
            }
        }
        wait(discord, delay).await;
        if discord.app.stop.is_cancelled() {
            return;
        }
        delay = (delay * 2).min(Duration::from_secs(3_600));
    }
}

struct GatewayListener {
    discord: Arc<Discord>,
    session: watch::Sender<Option<GatewaySession>>,
    pending: UnstoredEvents,
}

impl GatewayListener {
    /// Returns the bot's user id. Until the first session reveals it, returns the application's id,
    /// which is the same for newer Discord applications.
    fn bot(&self) -> String {
        let known = self.session.borrow().as_ref().map(|session| session.bot.clone());
        known.filter(|bot| !bot.is_empty()).unwrap_or_else(|| self.discord.api.application_id().to_string())
    }

    /// Returns the session with the sequence number up to which all events are stored.
    fn resumable_session(&self) -> Option<GatewaySession> {
        let session = self.session.borrow().clone()?;
        let seq = session.seq.map(|seq| self.pending.stored_up_to(seq));
        Some(GatewaySession { seq, ..session })
    }
}

impl gateway::Listener for GatewayListener {
    fn session_changed(&self, session: &SessionState) {
        self.session.send_replace(session.to_store());
    }

    fn dispatch(&self, kind: &str, data: Value, seq: Option<u64>) {
        match kind {
            "INTERACTION_CREATE" => {
                let (discord, pending) = (self.discord.clone(), self.pending.begin(seq));
                tokio::spawn(async move {
                    on_interaction(&discord, data).await;
                    drop(pending);
                });
            }
            "MESSAGE_CREATE" => {
                if let Some(written) = message::read(data, &self.bot()) {
                    let (discord, pending) = (self.discord.clone(), self.pending.begin(seq));
                    tokio::spawn(async move {
                        on_message(&discord, written).await;
                        drop(pending);
                    });
                }
            }
            _ => {}
        }
    }
}

async fn on_interaction(discord: &Discord, data: Value) {
    let interaction = match interaction::read_value(data) {
        Ok(DiscordPayload::Interaction(interaction)) => *interaction,
        Ok(DiscordPayload::Ping) => return,
        Err(error) => return tracing::warn!(%error, "cannot read an event from Discord"),
    };
    let (id, token) = (interaction.id.clone(), interaction.token.clone());
    let receive = receive::receive(&discord.app, interaction, Timestamp::now());
    // Without a response, Discord tells the person that the interaction failed.
    let received = match tokio::time::timeout(RECEIVE_TIMEOUT, receive).await {
        Ok(Ok(received)) => received,
        Ok(Err(error)) => {
            return tracing::warn!(%error, interaction.id = id, "cannot store an interaction");
        }
        Err(_) => {
            return tracing::warn!(
                interaction.id = id,
                "timed out storing a Discord command or click; Discord shows it as failed"
            );
        }
    };
    let InteractionOutcome { response, then, answered, is_repeated } = received;
    // Only the replica that received the event first responds.
    let responded = if is_repeated { Ok(()) } else { respond(discord, &id, &token, &response).await };
    if let Err(error) = &responded {
        // The event is stored and will still be handled. The outbox delivers a private answer.
        tracing::warn!(%error, interaction.id = id, "cannot respond to an interaction");
    }
    if let Some((inbound, card)) = answered {
        let unsent = responded.is_err().then_some(&card);
        inbox::finish(&discord.app, &inbound, unsent).await;
    }
    if let Some(inbound) = then {
        inbox::spawn(&discord.app, inbound);
    }
}

/// Sends the initial response. Retries once if Discord fails.
async fn respond(discord: &Discord, id: &str, token: &str, response: &Value) -> Result<(), Failed> {
    /// Discord's error code `Interaction has already been acknowledged`.
    const ACKNOWLEDGED: u64 = 40_060;
    let first = discord.api.respond(id, token, response).await;
    let outcome = match first {
        Err(Failed::Lost { .. } | Failed::Refused { status: 500.., .. }) => {
            discord.api.respond(id, token, response).await
        }
        outcome => outcome,
    };
    outcome.or_else(|failed| if failed.code() == Some(ACKNOWLEDGED) { Ok(()) } else { Err(failed) })
}

async fn on_message(discord: &Discord, written: UserMessage) {
    let app = &discord.app;
    let UserMessage { id, from, text, files } = written;
    let event = files::event(text, files);
    let mut delay = Duration::from_millis(200);
    for _ in 0..ATTEMPTS {
        match store_message(discord, &id, &from, &event).await {
            Ok(Some(inbound)) => return inbox::spawn(app, inbound),
            Ok(None) => return,
            Err(error) => {
                tracing::warn!(%error, message.id = id, "cannot store a message; retrying")
            }
        }
        wait(discord, delay).await;
        delay *= 3;
    }
    tracing::error!(message.id = id, "a message could not be stored and is lost; its author gets no answer");
}

/// Stores a message in the inbox. Returns `None` if the inbox already contains it, or if its thread
/// takes no commands.
async fn store_message(
    discord: &Discord,
    id: &str,
    from: &Sender,
    event: &ChatEvent,
) -> anyhow::Result<Option<ClaimedEvent>> {
    let (app, key, room) = (&discord.app, format!("discord:{id}"), from.room_id());
    let actor = receive::actor(app, from).await?;
    // Check whether the thread takes commands only for known people, so that strangers cause no
    // calls to Discord. The inbox refuses their commands anyway.
    let is_known = app.gate.who(&actor).await?.is_some();
    if is_known && thread::is_closed_for_message(discord, from).await? {
        if let ChatEvent::Line { text } | ChatEvent::Files { text, .. } = event {
            people::invalidate_all_codes(app, &actor, text, Timestamp::now()).await?;
        }
        app.ledger.post(&key, &room, None, &draw::json(&thread::refusal())).await?;
        return Ok(None);
    }
    let sent_at = snowflake::created_at(id);
    let arrival = Arrival { key, actor, room, event: event.clone(), reply_to: None, sent_at };
    Ok(app.ledger.receive(&arrival, &app.worker, inbox::LEASE, Timestamp::now()).await?)
}
