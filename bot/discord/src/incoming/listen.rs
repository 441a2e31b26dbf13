//! Long-running tasks of the Discord bot. One replica listens to the gateway, and every replica
//! keeps the slash command registered.

use super::gateway::ListeningEnd;
use super::interaction::{self, DiscordPayload};
use super::message::{self, UserMessage};
use super::pending::UnstoredEvents;
use super::receive::{self, InteractionOutcome};
use super::session::SessionState;
use super::{gateway, thread};
use crate::client::Discord;
use crate::rest::Failed;
use crate::slash::command;
use crate::{response, snowflake};
use app::App;
use app::cards::draw;
use app::chat::inbox;
use app::commands::files;
use futures::future::join_all;
use ledger::{Arrival, ClaimedEvent, GatewaySession, Lease};
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use text::backoff::Backoff;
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
/// How long Petrel tries to store a message.
const RETRY_FOR: Duration = Duration::from_secs(5 * 60);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Listens to the gateway whenever this replica holds the lease. Resumes the session of the
/// previous holder.
pub async fn listen(discord: Arc<Discord>) {
    let app = &discord.app;
    let stop = &app.stop;
    while !stop.is_cancelled() {
        // The previous holder of the lease may still be connected. This is harmless, because
        // Discord allows one connection per session, and the inbox recognises duplicate events.
        match app.ledger.replicas().take_or_inherit_lease(LEASE, &app.worker, LEASE_LASTS).await {
            Ok(Some(lease)) => listen_with_lease(&discord, &lease).await,
            Ok(None) => wait(&discord, TRY_EVERY.mul_f64(0.75 + rand::random::<f64>() / 2.0)).await,
            Err(error) => {
                tracing::warn!(%error, "cannot take the lease of Discord's gateway");
                wait(&discord, RENEW_EVERY).await;
            }
        }
    }
}

/// Returns when the lease is lost, Discord is unreachable, or Petrel stops. After a permanent
/// error, releases the lease and waits until Petrel stops.
async fn listen_with_lease(discord: &Arc<Discord>, lease: &Lease) {
    let (app, application) = (&discord.app, discord.api.application_id());
    let stored = app.ledger.chat().gateway_session(application).await.unwrap_or_else(|error| {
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
    let end = tokio::select! {
        end = gateway::listen(discord, &listener, session, lost) => end,
        never = store_regularly(&listener, lease) => match never {},
    };
    store(&listener, lease).await;
    if let Err(error) = app.ledger.replicas().release_lease(lease).await {
        tracing::debug!(%error, "cannot return the lease of Discord's gateway");
    }
    match end {
        ListeningEnd::Stopped => {}
        ListeningEnd::Unreachable => {
            tracing::info!(lease = LEASE, "gave up a lease, so that another replica can try");
            wait(discord, 4 * TRY_EVERY).await;
        }
        // Leave the gateway to other replicas, which may already have a new token.
        ListeningEnd::Refused(advice) => {
            tracing::error!("{advice}");
            app.stop.cancelled().await;
        }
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
    match ledger.chat().store_gateway_session(lease, application, &session).await {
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
        let renewal = discord.app.ledger.replicas().take_lease(&lease.name, &lease.holder, LEASE_LASTS);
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
    for scope in command::scopes(&guilds) {
        attempts.push(register_in(&discord, scope));
    }
    join_all(attempts).await;
}

/// Retries until the registration succeeds, or Petrel stops.
async fn register_in(discord: &Discord, scope: command::RegistrationScope<'_>) {
    let guild = scope.guild();
    for delay in Backoff::new(Duration::from_secs(5), Duration::from_secs(3_600)).delays() {
        match command::register(&discord.api, scope).await {
            Ok(changed) => return tracing::info!(changed, guild, "/petrel is registered with Discord"),
            Err(error) => {
                tracing::warn!(%error, guild, retry_in_s = delay.as_secs(), "cannot register /petrel with Discord")
            }
        }
        wait(discord, delay).await;
        if discord.app.stop.is_cancelled() {
            return;
        }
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
        let is_input = matches!(kind, "INTERACTION_CREATE" | "MESSAGE_CREATE");
        if let Some(sent_at) = data["id"].as_str().filter(|_| is_input).and_then(snowflake::created_at) {
            self.discord.app.late_commands.note_arrival(sent_at, self.discord.app.now());
        }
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
    let received = match receive::receive(&discord.app, interaction, discord.app.now()).await {
        Ok(received) => received,
        // Without a response, Discord tells the person that the interaction failed.
        Err(error) => return tracing::warn!(%error, interaction.id = id, "cannot store an interaction"),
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
    let (app, started) = (&discord.app, Instant::now());
    loop {
        let permit = discord.storing.acquire().await;
        let stored = store_message(discord, &written).await;
        drop(permit);
        let error = match stored {
            Ok(Some(inbound)) => return inbox::spawn(app, inbound),
            Ok(None) => return,
            Err(error) => error,
        };
        tracing::warn!(%error, message.id = written.id, "cannot store a message");
        let failed = error.downcast_ref::<Failed>();
        let Some(delay) = retry_delay(started.elapsed(), failed) else { break };
        if failed.is_some() && delay == MAX_RETRY_DELAY {
            let text = "Discord has a problem, and Petrel keeps trying. Do not send the command again.";
            tell_author(app, &written, "delayed", text).await;
        }
        // Keep waiting during a shutdown. The event then stays pending, so the next replica gets it.
        tokio::time::sleep(delay).await;
    }
    tracing::error!(message.id = written.id, "gave up on a message that could not be stored");
    let text = "Petrel gave up. Its log says why. Check `requests --by me` before you try again.";
    tell_author(app, &written, "lost", text).await;
}

/// Returns the delay before the next attempt to store a message, or `None` to give up. `failed` is
/// the error of the last attempt, if it came from Discord.
fn retry_delay(elapsed: Duration, failed: Option<&Failed>) -> Option<Duration> {
    let is_permanent = matches!(failed, Some(Failed::Refused { status: 403 | 404, .. }));
    let delay = elapsed.clamp(Duration::from_millis(200), MAX_RETRY_DELAY);
    (elapsed < RETRY_FOR && !is_permanent).then_some(delay)
}

/// Tells the author of a message privately what happened to it, once for each `state`.
async fn tell_author(app: &App, written: &UserMessage, state: &str, text: &str) {
    let (key, room) = (format!("discord:{}:{state}", written.id), written.from.room_id());
    let card = draw::json(&response::hint(&format!("Your command is {state}"), text));
    let posted = match receive::actor(app, &written.from).await {
        Ok(actor) => app.ledger.chat().post(&key, &room, Some(&actor), &card).await,
        Err(error) => Err(error),
    };
    if let Err(error) = posted {
        tracing::warn!(%error, message.id = written.id, "cannot notify the author of a message");
    }
}

/// Stores a message in the inbox. Returns `None` if the inbox already contains it, or if its thread
/// takes no commands.
async fn store_message(discord: &Discord, written: &UserMessage) -> anyhow::Result<Option<ClaimedEvent>> {
    let UserMessage { id, from, text, .. } = written;
    let (app, key, room) = (&discord.app, format!("discord:{id}"), from.room_id());
    let actor = receive::actor(app, from).await?;
    // Check whether the thread takes commands only for known people, so that strangers cause no
    // calls to Discord. The inbox refuses their commands anyway.
    let is_known = app.gate.who(&actor).await?.is_some();
    let incident = thread::incident(app, from).await?;
    if is_known && incident.is_none() && thread::is_closed_for_message(discord, from).await? {
        app.ledger.chat().post(&key, &room, None, &draw::json(&thread::refusal())).await?;
        return Ok(None);
    }
    let mut event = files::event(text.clone(), written.files.clone());
    if let Some(incident) = &incident {
        app::chat::thread::complete(app, &actor, incident, &mut event, app.now()).await?;
    }
    let (room, thread) = incident.map_or((room, None), |(room, _)| (room, Some(from.channel.clone())));
    let sent_at = snowflake::created_at(id);
    let arrival = Arrival { key, actor, room, event, reply_to: None, sent_at, thread };
    Ok(inbox::receive(app, &arrival, app.now()).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_retried_every_few_seconds_until_the_failure_is_permanent() {
        let delay = |seconds: u64, status: u16| {
            let failed =
                Failed::Refused { what: "", status, code: 0, webhook: false, message: String::new() };
            retry_delay(Duration::from_secs(seconds), Some(&failed))
        };
        assert_eq!(delay(35, 503), Some(MAX_RETRY_DELAY));
        assert_eq!(delay(300, 503), None);
        assert_eq!(delay(0, 404), None);
    }
}
