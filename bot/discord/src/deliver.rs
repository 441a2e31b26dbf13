//! Posts cards as Discord messages, and edits them.
//!
//! - The answer to an interaction replaces its initial response (`@original`). Repeating this is
//!   harmless.
//! - The bot posts all other messages, with a nonce from the card and the place. For some minutes,
//!   Discord returns the existing message for a known nonce. If the result of a post is unknown,
//!   Petrel also searches the channel's newest messages before it posts again.
//! - Edits use the bot's token, so they still work after the interaction's token has expired.
//! - The card of an incident starts a thread. Petrel stores a message in a thread as `thread/id`.
//! - A private answer is a follow-up message that only one person sees. If the initial response is
//!   public, Petrel deletes it first, because Discord would make the first follow-up public too.
//!   Without a valid token, private answers are direct messages, except for typing errors.

use super::client::Discord;
use super::failure::{
    ARCHIVED_THREAD, MISSING_PERMISSIONS, NO_DIRECT_MESSAGES, UNKNOWN_MESSAGE, undelivered,
};
use super::response::{Acknowledged, DiscordReplyTarget};
use super::rest::{Failed, Post};
use super::{draw, response, snowflake};
use crate::slash::command;
use app::cards::{ButtonToken, Card, Code, visible};
use app::chat::platform::{ChatPlatform, DeliveryError};
use app::settings::DIRECT;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use ledger::{CardSubject, Delivery, LedgerError};
use model::{Platform, RoomId, SubjectId};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::borrow::Cow;

/// How long to use an interaction's token. It is valid for 15 minutes, but clocks can differ.
const TOKEN_LASTS: SignedDuration = SignedDuration::from_secs(14 * 60 + 30);
/// Maximum time that Discord needs to process Petrel's initial response.
const RESPONSE_ARRIVES: SignedDuration = SignedDuration::from_secs(5);
/// Maximum length of the name of a thread.
const THREAD_NAME: usize = 100;

impl ChatPlatform for Discord {
    fn platform(&self) -> Platform {
        Platform::Discord
    }

    fn deliver<'a>(
        &'a self,
        delivery: &'a Delivery,
        card: &'a Card,
    ) -> BoxFuture<'a, Result<String, DeliveryError>> {
        Box::pin(async move {
            let address = |path: &str| self.address(path);
            let correction = self.correction(delivery, card);
            let (delivery, card) =
                correction.as_ref().map_or((delivery, card), |(for_all, short)| (for_all, short));
            let message = self.with_picture(draw::message(card, &address), card).await;
            let has_picture = message.png.is_some();
            let sent = match self.send(delivery, message, self.app.now()).await {
                // Without the permission to attach files, Discord refuses the whole message.
                Err(failed) if has_picture && failed.code() == Some(MISSING_PERMISSIONS) => {
                    self.send(delivery, draw::message(card, &address).into(), self.app.now()).await
                }
                Err(failed) if failed.is_status(400) && failed.code() != Some(ARCHIVED_THREAD) => {
                    tracing::warn!(card.id = %delivery.card, room = %delivery.room, %failed,
                        "Discord rejects the layout of a card; sending it as text");
                    self.send(delivery, draw::plain_text(card, &address).into(), self.app.now()).await
                }
                sent => sent,
            };
            if let Ok(message) = &sent {
                self.start_thread(delivery, message, card).await;
            }
            sent.map_err(|failed| DeliveryError {
                // Check only the last call. If an earlier call posted a message, the card is
                // already marked `may_be_posted`.
                posted_nothing: failed.left_nothing(),
                ..undelivered(&failed, delivery.attempts)
            })
        })
    }
}

/// A card that is being delivered.
struct Sending<'a> {
    delivery: &'a Delivery,
    channel: Cow<'a, str>,
    message: Post,
    /// The interaction that the card answers. `None` if its token has expired.
    reply: Option<InteractionReply>,
}

struct InteractionReply {
    target: DiscordReplyTarget,
    /// Whether Discord may still be processing the initial response. See [`RESPONSE_ARRIVES`].
    is_fresh: bool,
}

impl Discord {
    /// Starts the thread of a new incident. If that fails, people can still start it themselves.
    async fn start_thread(&self, delivery: &Delivery, message: &str, card: &Card) {
        let (CardSubject::Incident(id), None, None) =
            (&delivery.subject, &delivery.message, &delivery.only_for)
        else {
            return;
        };
        let Some((_, channel)) = delivery.room.local_id().split_once(':') else { return };
        let title = &card.incident.as_deref().unwrap_or(card).title;
        let name: String =
            format!("{}: {}", id.short(), visible::line(title)).chars().take(THREAD_NAME).collect();
        if let Err(failed) = self.api.start_thread(channel, message, &name).await {
            tracing::info!(room = %delivery.room, %failed, "cannot start the thread of an incident");
        }
    }

    /// Sends a card in its thread. Uses the channel if that thread does not exist, or is locked.
    async fn send(&self, delivery: &Delivery, message: Post, now: Timestamp) -> Result<String, Failed> {
        let (thread, id) = match delivery.message.as_deref() {
            Some(stored) => {
                stored.split_once('/').map_or((None, Some(stored)), |(thread, id)| (Some(thread), Some(id)))
            }
            None => (delivery.thread.as_deref(), None),
        };
        let Some(thread) = thread else { return self.send_in(None, id, delivery, message, now).await };
        match self.send_in(Some(thread), id, delivery, message.clone(), now).await {
            Ok(sent) if delivery.only_for.is_none() => Ok(format!("{thread}/{sent}")),
            Err(Failed::Refused { status: 403 | 404, webhook: false, .. }) if id.is_none() => {
                self.send_in(None, None, delivery, message, now).await
            }
            sent => sent,
        }
    }

    /// Posts a message, or edits the one with this `id`.
    async fn send_in(
        &self,
        thread: Option<&str>,
        id: Option<&str>,
        delivery: &Delivery,
        message: Post,
        now: Timestamp,
    ) -> Result<String, Failed> {
        let room = delivery.room.local_id().split_once(':');
        let (guild, channel) = room.ok_or(Failed::Lost {
            what: "find a channel",
            why: "the room is not a Discord channel".into(),
        })?;
        let reply = delivery.reply.as_ref().filter(|reply| now.duration_since(reply.at) < TOKEN_LASTS);
        let reply = reply.and_then(|reply| {
            let is_fresh = now.duration_since(reply.at) < RESPONSE_ARRIVES;
            Some(InteractionReply { target: DiscordReplyTarget::decode(&reply.to)?, is_fresh })
        });
        let sending = Sending { delivery, channel: thread.unwrap_or(channel).into(), message, reply };
        if delivery.is_progress() {
            return self.show_progress(&sending).await;
        }
        if delivery.only_for.is_some() && (guild != DIRECT || is_to_person(delivery)) {
            return match id {
                None => self.send_to_one(&sending).await,
                // A private card that is edited is always a direct message: only private copies of
                // request cards change, and Petrel sends those directly.
                Some(message) => self.edit(&self.directly(&sending).await?, message).await,
            };
        }
        match id {
            Some(message) => self.edit(&sending, message).await,
            None => self.send_to_all(&sending).await,
        }
    }

    /// Returns a public correction for a mistyped command in a mention, because people easily miss
    /// a direct message. The correction can contain names, so this returns `None` unless everybody
    /// in the room may read all of them.
    fn correction(&self, delivery: &Delivery, card: &Card) -> Option<(Delivery, Card)> {
        let is_mention = delivery.only_for.is_some() && delivery.reply.is_none();
        let short = short_correction(card).filter(|_| is_mention)?;
        let may_read = self.app.room_may_read_all_names(&delivery.room, self.app.now());
        may_read.then(|| (Delivery { only_for: None, ..delivery.clone() }, short))
    }

    /// Attaches the card's picture, if it is still stored.
    async fn with_picture(&self, mut body: Value, card: &Card) -> Post {
        let Some(picture) = &card.picture else { return body.into() };
        match self.app.ledger.chat().picture(picture.id).await {
            Ok(Some(stored)) => {
                draw::attach(&mut body, &stored.alt);
                Post { body, png: Some(stored.png) }
            }
            Ok(None) => body.into(),
            Err(error) => {
                tracing::warn!(%error, picture.id = %picture.id, "cannot read a picture; sending the card without it");
                body.into()
            }
        }
    }

    /// Shows the typing indicator, unless the response to an interaction already shows progress.
    async fn show_progress(&self, sending: &Sending<'_>) -> Result<String, Failed> {
        if sending.reply.is_none() {
            self.api.show_typing(&sending.channel).await?;
        }
        Ok("wait".into())
    }

    async fn send_to_all(&self, sending: &Sending<'_>) -> Result<String, Failed> {
        match &sending.reply {
            // The message that replaced the initial response was deleted, so post a new one.
            _ if sending.delivery.reposted => self.post(sending).await,
            Some(InteractionReply {
                target: DiscordReplyTarget { acknowledged: Acknowledged::Public, token },
                is_fresh,
            }) => match self.api.edit_original(token, &sending.message).await {
                Err(failed) if is_gone(&failed, *is_fresh) => self.post(sending).await,
                outcome => outcome,
            },
            Some(InteractionReply {
                target: DiscordReplyTarget { acknowledged: Acknowledged::Private, token },
                ..
            }) => {
                let posted = self.post(sending).await?;
                let card = response::hint("Done", "See the card in the channel.");
                let message = draw::message(&card, &|path| self.address(path)).into();
                if let Err(error) = self.api.edit_original(token, &message).await {
                    tracing::debug!(%error, "cannot tell a person that the answer is in the channel");
                }
                Ok(posted)
            }
            _ => self.post(sending).await,
        }
    }

    async fn edit(&self, sending: &Sending<'_>, id: &str) -> Result<String, Failed> {
        let target = sending.reply.as_ref().map(|reply| &reply.target);
        match (self.api.edit(&sending.channel, id, &sending.message).await, target) {
            (Ok(_), _) => Ok(id.to_string()),
            // The bot is not in the channel, but can still edit its response to the interaction.
            (Err(failed), Some(DiscordReplyTarget { acknowledged: Acknowledged::Public, token }))
                if failed.is_status(403) =>
            {
                self.api.edit_original(token, &sending.message).await.map(|_| id.to_string())
            }
            (Err(failed), _) => Err(failed),
        }
    }

    async fn post(&self, sending: &Sending<'_>) -> Result<String, Failed> {
        let delivery = sending.delivery;
        let nonce = nonce(delivery, "");
        if delivery.may_be_posted
            && let Some(id) = self.find(sending, &nonce).await?
        {
            return self.api.edit(&sending.channel, &id, &sending.message).await;
        }
        let posted = self.api.post(&sending.channel, &nonce, &sending.message).await;
        match (delivery.may_be_posted, &delivery.subject) {
            // Edit the message, because Discord may have returned an outdated one from an earlier
            // attempt.
            (true, CardSubject::Request(_) | CardSubject::Incident(_) | CardSubject::Summary) => {
                self.api.edit(&sending.channel, &posted?, &sending.message).await
            }
            _ => posted,
        }
    }

    /// Searches the channel for the message of an earlier attempt, by its nonce, its request or its
    /// text. Finds nothing if the bot may not read the channel.
    async fn find(&self, sending: &Sending<'_>, nonce: &str) -> Result<Option<String>, Failed> {
        let recent = match self.api.recent(&sending.channel).await {
            Err(failed @ Failed::Refused { status: ..500, .. }) => {
                tracing::debug!(%failed, "cannot search for an earlier message");
                return Ok(None);
            }
            recent => recent?,
        };
        let has_button = |message: &Value| {
            let wanted = match sending.delivery.subject {
                CardSubject::Request(id) => SubjectId::of_request(id),
                CardSubject::Incident(id) => SubjectId::of_incident(id),
                CardSubject::Summary | CardSubject::Fixed(_) => return false,
            };
            let rows = message["components"].as_array().into_iter().flatten();
            let mut buttons = rows.flat_map(|row| row["components"].as_array().into_iter().flatten());
            buttons.any(|button| {
                ButtonToken::decode(button["custom_id"].as_str().unwrap_or_default())
                    .is_ok_and(|token| token.subject == wanted)
            })
        };
        let has_text = |message: &Value| {
            let embeds = message["embeds"].as_array().map(Vec::as_slice).unwrap_or_default();
            matches!(sending.delivery.subject, CardSubject::Fixed(_))
                && command::is_same(embeds, &sending.message.body["embeds"])
        };
        let candidates = recent.iter().filter(|message| {
            message["author"]["id"].as_str() == Some(self.api.application_id())
                && is_later(message["id"].as_str().unwrap_or_default(), sending.delivery)
                && (message["nonce"] == nonce || has_button(message) || has_text(message))
        });
        for id in candidates.filter_map(|message| message["id"].as_str()) {
            // Skip messages of other cards, which can have the same text.
            let is_in_thread = sending.delivery.thread.as_deref() == Some(&*sending.channel);
            let stored = if is_in_thread { format!("{}/{id}", sending.channel) } else { id.to_string() };
            let is_taken = self.app.ledger.chat().belongs_to_other_card(sending.delivery, &stored).await;
            let unknown =
                |error: LedgerError| Failed::Lost { what: "find a message", why: error.to_string() };
            if !is_taken.map_err(unknown)? {
                return Ok(Some(id.to_string()));
            }
        }
        Ok(None)
    }

    /// Sends an answer that only one person may see.
    async fn send_to_one(&self, sending: &Sending<'_>) -> Result<String, Failed> {
        if let Some(reply) = &sending.reply {
            match self.follow_up(&reply.target, sending).await {
                Err(failed) if is_gone(&failed, reply.is_fresh) => {}
                outcome => return outcome,
            }
        }
        let is_closed =
            |failed: &Failed| failed.code().is_some_and(|code| NO_DIRECT_MESSAGES.contains(&code));
        match async { self.post(&self.directly(sending).await?).await }.await {
            Err(failed) if is_closed(&failed) && !is_to_person(sending.delivery) => {
                self.explain_in_channel(sending).await
            }
            outcome => outcome,
        }
    }

    /// Returns a copy of the message that is addressed to its reader's direct messages.
    async fn directly<'a>(&self, sending: &Sending<'a>) -> Result<Sending<'a>, Failed> {
        let channel = self.api.open_direct_channel(reader(sending.delivery)).await?;
        let (delivery, message) = (sending.delivery, sending.message.clone());
        Ok(Sending { delivery, channel: channel.into(), message, reply: None })
    }

    async fn follow_up(&self, target: &DiscordReplyTarget, sending: &Sending<'_>) -> Result<String, Failed> {
        let Post { body, png } = sending.message.clone();
        let message = Post { body: response::ephemeral(body), png };
        match target.acknowledged {
            Acknowledged::Private => self.api.edit_original(&target.token, &sending.message).await,
            Acknowledged::Silent => self.api.follow_up(&target.token, &message).await,
            Acknowledged::Public => {
                match self.api.delete_original(&target.token).await {
                    // An earlier attempt has already deleted the response.
                    Err(failed) if failed.code() == Some(UNKNOWN_MESSAGE) => {}
                    outcome => outcome?,
                }
                self.api.follow_up(&target.token, &message).await
            }
        }
    }

    /// Tells a person in the channel that their settings block Petrel's direct message. The post
    /// does not reveal the private answer.
    async fn explain_in_channel(&self, sending: &Sending<'_>) -> Result<String, Failed> {
        let user = reader(sending.delivery);
        let text = format!(
            "<@{user}>, Petrel has a private answer for you, but you accept no direct messages from this server. \
             Use `/petrel` here instead: then only you see the answer."
        );
        let message = json!({ "content": text, "allowed_mentions": { "parse": [] } }).into();
        self.api.post(&sending.channel, &nonce(sending.delivery, "closed"), &message).await
    }
}

/// Returns the account of the only person who may see the message.
fn reader(delivery: &Delivery) -> &str {
    let actor = delivery.only_for.as_ref();
    actor.and_then(|actor| actor.as_str().rsplit(':').next()).unwrap_or_default()
}

/// Whether the place stands for a person instead of a channel. See [`RoomId::direct`].
fn is_to_person(delivery: &Delivery) -> bool {
    delivery.only_for.as_ref().is_some_and(|actor| delivery.room == RoomId::direct(actor))
}

/// Whether a message is as new as the card or newer. Returns true if its id contains no time.
fn is_later(id: &str, delivery: &Delivery) -> bool {
    match (snowflake::created_at(id), delivery.card.created_at()) {
        // Allow a difference of one minute between the clocks.
        (Some(at), Some(made)) => at.duration_since(made) > SignedDuration::from_secs(-60),
        _ => true,
    }
}

/// Returns the same nonce for every attempt to post a card in a place. Discord allows 25
/// characters. `purpose` distinguishes several messages about one card.
fn nonce(delivery: &Delivery, purpose: &str) -> String {
    let hash = Sha256::new()
        .chain_update(delivery.card.0)
        .chain_update(&delivery.room.0)
        .chain_update([u8::from(delivery.reposted)])
        .chain_update(purpose)
        .finalize();
    URL_SAFE_NO_PAD.encode(&hash[..16])
}

/// Whether a failed call shows that the interaction's token or initial response is gone. A 404 soon
/// after the response does not count, because Discord may still be processing it.
fn is_gone(failed: &Failed, is_fresh: bool) -> bool {
    failed.is_status(401) || failed.is_status(403) || (failed.is_status(404) && !is_fresh)
}

/// Returns a card that spells out the corrected command, if there is one. Anybody can click the
/// button that sends the command, so all readers must see what it does.
fn short_correction(card: &Card) -> Option<Card> {
    let line = card.buttons.iter().find(|button| button.id == "send")?.line.clone()?;
    let code = Some(Code::plain(line));
    Some(Card { code, footer: None, ..card.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use app::cards::Tone;
    use app::commands::grammar::send_with_reason;
    use model::CardId;

    fn delivery(room: &str) -> Delivery {
        Delivery {
            card: CardId::new(),
            room: RoomId(room.into()),
            only_for: None,
            subject: CardSubject::Fixed(Value::Null),
            key: None,
            reply: None,
            thread: None,
            version: 1,
            message: None,
            reposted: false,
            may_be_posted: false,
            attempts: 0,
            token: 1,
        }
    }

    #[test]
    fn every_card_has_its_own_short_nonce_in_each_place() {
        let (here, there) = (delivery("discord:1:2"), delivery("discord:1:3"));
        let elsewhere = Delivery { room: there.room.clone(), ..here.clone() };
        assert_eq!(nonce(&here, ""), nonce(&here, ""));
        assert_ne!(nonce(&here, ""), nonce(&elsewhere, ""));
        let again = Delivery { reposted: true, ..here.clone() };
        assert_ne!(nonce(&here, ""), nonce(&again, ""), "another message");
        assert!(nonce(&here, "").len() <= 25);
    }

    #[test]
    fn everybody_sees_which_command_a_correction_sends() {
        let line = "restart deploy/checkout -n shop -c prod-eu";
        let card = Card::titled(Tone::Bad, "Not allowed");
        assert_eq!(short_correction(&card), None);
        let card = Card { buttons: vec![send_with_reason(line.into())], ..card };
        assert_eq!(short_correction(&card).unwrap().code.unwrap().text, line);
    }

    #[test]
    fn a_message_that_is_older_than_the_card_does_not_show_it() {
        let delivery = delivery("discord:1:2");
        let snowflake = |ms: i64| (u64::try_from(ms - 1_420_070_400_000).unwrap() << 22).to_string();
        let now = delivery.card.created_at().unwrap().as_millisecond();
        assert!(is_later(&snowflake(now + 5), &delivery));
        assert!(!is_later(&snowflake(now - 3_600_000), &delivery));
        assert!(is_later("m1", &delivery));
    }
}
