//! Posts cards as Slack messages, and edits them.
//!
//! The metadata of each message contains the id of its card. If the response to a post is lost,
//! Petrel searches 300 messages of the channel or the thread for that id, and edits the one that it
//! finds. A message can appear twice if the search cannot see it, for example an ephemeral message
//! or one in a channel whose history the app may not read.

use super::api::{InThread, MessageRef, SlackApi};
use super::draw::{self, Message};
use super::failure::SlackFailure;
use super::rate_limit::{ApiMethod, SlackRateLimit};
use super::reply::SlackReplyTarget;
use app::cards::Card;
use app::chat::platform::{ChatPlatform, DeliveryError, LONGEST_PAUSE};
use futures::future::BoxFuture;
use ledger::{Delivery, Ledger};
use model::{Actor, PictureId, Platform, RoomId};
use slack_morphism::SlackFileId;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Maximum number of attempts to post a card with its picture, while Slack processes the upload.
/// The attempts take about six seconds in total. If all fail, Petrel posts the card without the
/// picture.
const PICTURE_ATTEMPTS: u32 = 5;
/// Half the time limit of a delivery. The other half is for the card itself.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(4);
/// Delay before retrying a post whose outcome is unknown, because Slack may still process it.
const UNCLEAR: Duration = Duration::from_secs(1);
/// Delay before the next call after Slack rejected the token.
const TOKEN_REJECTED: Duration = Duration::from_secs(30);
/// Seconds by which the clocks of Slack and Petrel may differ.
const CLOCK_SKEW: u64 = 120;
/// The stored message id of messages that Petrel cannot edit: ephemeral messages and answers at a
/// `response_url`.
const NOT_EDITABLE: &str = "unseen";

/// The Slack method that sends a message.
#[derive(Clone, Copy)]
enum Via<'a> {
    Post { channel: &'a str },
    Update(&'a MessageRef),
    Ephemeral { channel: &'a str, user: &'a str },
    ResponseUrl { url: &'a str, to_all: bool },
}

/// Why a message was not posted or edited.
enum Stopped {
    /// Slack refused the call, and nothing happened. The caller may try another method.
    Refused(SlackFailure),
    Undelivered(DeliveryError),
}

impl From<DeliveryError> for Stopped {
    fn from(undelivered: DeliveryError) -> Stopped {
        Stopped::Undelivered(undelivered)
    }
}

/// Maximum number of file ids to remember. Petrel uploads a forgotten picture again.
const MAX_FILES: usize = 10_000;

pub struct Slack {
    api: Arc<SlackApi>,
    /// Contains the pictures of cards.
    ledger: Ledger,
    /// Turns a console path into an absolute URL.
    address: Box<dyn Fn(&str) -> String + Send + Sync>,
    rate_limit: Mutex<SlackRateLimit>,
    /// Slack's file ids of uploaded pictures.
    files: Mutex<HashMap<PictureId, SlackFileId>>,
}

impl Slack {
    pub fn new(
        api: Arc<SlackApi>,
        ledger: Ledger,
        address: impl Fn(&str) -> String + Send + Sync + 'static,
    ) -> Slack {
        Slack {
            api,
            ledger,
            address: Box::new(address),
            rate_limit: Mutex::default(),
            files: Mutex::default(),
        }
    }

    /// Returns the file id of the card's picture, and uploads the picture if necessary. Returns
    /// `None` if this fails; the card then shows a description of the picture.
    async fn picture(&self, card: &Card) -> Option<SlackFileId> {
        let id = card.picture.as_ref()?.id;
        let uploaded = self.files.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
        if uploaded.is_some() {
            return uploaded;
        }
        let stored = self.ledger.chat().picture(id).await;
        let stored = stored.inspect_err(|error| tracing::warn!(%error, "cannot read a picture")).ok()??;
        let upload = tokio::time::timeout(UPLOAD_TIMEOUT, self.api.upload(&stored.alt, &stored.png)).await;
        match upload.inspect_err(|_| tracing::warn!("Slack did not accept a picture in time")).ok()? {
            Ok(file) => {
                let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
                if files.len() >= MAX_FILES {
                    files.clear();
                }
                files.insert(id, file.clone());
                Some(file)
            }
            Err(failure) => {
                tracing::warn!("{}", failure.explain("cannot upload a picture to Slack"));
                None
            }
        }
    }

    async fn send(&self, delivery: &Delivery, card: &Card) -> Result<String, DeliveryError> {
        let channel = channel(&delivery.room)?;
        let picture = self.picture(card).await;
        let message = draw::message(card, &self.address, picture.as_ref());
        let reply = SlackReplyTarget::of(delivery, self.ledger.now());
        match (delivery.message.as_deref(), &delivery.only_for) {
            (Some(NOT_EDITABLE), _) => Ok(NOT_EDITABLE.into()),
            (Some(id), _) => self.edit(delivery, id, &message).await,
            (None, Some(actor)) => self.send_to_one(delivery, channel, actor, reply, &message).await,
            (None, None) => self.send_to_all(delivery, channel, reply, &message).await,
        }
    }

    async fn edit(&self, delivery: &Delivery, id: &str, message: &Message) -> Result<String, DeliveryError> {
        match self.update(delivery, &parse_id(id)?, message).await {
            Ok(()) => Ok(id.to_string()),
            Err(Stopped::Refused(failure)) if failure.is_beyond_edit() => {
                Err(DeliveryError::gone(failure.explain("cannot edit the card")))
            }
            Err(stopped) => Err(self.give_up(stopped, "edit the card")),
        }
    }

    /// Posts in the channel. If the app cannot post there, answers at the `response_url` or sends a
    /// direct message to the person who typed the command.
    async fn send_to_all(
        &self,
        delivery: &Delivery,
        channel: &str,
        reply: Option<SlackReplyTarget>,
        message: &Message,
    ) -> Result<String, DeliveryError> {
        let stopped = match self.post(delivery, channel, message).await {
            Ok(posted) => return Ok(message_id(&posted)),
            Err(stopped) => stopped,
        };
        let is_out_of_reach = matches!(&stopped, Stopped::Refused(failure) if failure.is_out_of_reach());
        let Some(reply) = reply.filter(|_| is_out_of_reach) else {
            return Err(self.give_up(stopped, "post the card"));
        };
        // Do not post cards of requests and incidents to a response_url. They change for hours, but
        // Petrel cannot edit such an answer.
        let changes = !matches!(delivery.subject, ledger::CardSubject::Fixed(_));
        if let Some(url) = reply.url.as_deref().filter(|_| !changes) {
            // In a direct conversation between two people, answer only the person who asked. The
            // other person may not be allowed to read the answer. Do the same where administrators
            // have forbidden posts.
            let is_restricted = matches!(&stopped, Stopped::Refused(failure) if failure.is_restricted());
            let to_all = !channel.starts_with('D') && !is_restricted;
            match self.send_message(delivery, message, Via::ResponseUrl { url, to_all }).await {
                Ok(_) => return Ok(NOT_EDITABLE.into()),
                Err(failure) => {
                    tracing::debug!(card.id = %delivery.card, ?failure, "cannot answer at the response_url")
                }
            }
        }
        let posted = self.send_directly(delivery, &reply.user, message).await?;
        if let Some(url) = reply.url.as_deref().filter(|_| changes) {
            let why = "Petrel cannot post in this channel, so it sent you the request's card as a direct \
                       message. If it is not a member here, type `/invite @petrel`.";
            if let Err(failure) = self.api.respond(url, &draw::sentence(why), false).await {
                tracing::debug!(card.id = %delivery.card, ?failure, "cannot tell a person that the card is a direct message");
            }
        }
        Ok(message_id(&posted))
    }

    /// Shows the message to one person only.
    async fn send_to_one(
        &self,
        delivery: &Delivery,
        channel: &str,
        actor: &Actor,
        reply: Option<SlackReplyTarget>,
        message: &Message,
    ) -> Result<String, DeliveryError> {
        let user = match actor.as_str().split(':').collect::<Vec<_>>()[..] {
            ["slack", _, user] => user,
            _ => return Err(DeliveryError::later(format!("{actor} is not a Slack user"))),
        };
        if let Some(url) = reply.and_then(|reply| reply.url).filter(|_| delivery.thread.is_none()) {
            match self.send_message(delivery, message, Via::ResponseUrl { url: &url, to_all: false }).await {
                Ok(_) => return Ok(NOT_EDITABLE.into()),
                // Slack may have shown the answer. Showing it twice is better than losing it.
                Err(failure) => {
                    tracing::debug!(card.id = %delivery.card, ?failure, "cannot answer at the response_url")
                }
            }
        }
        // In a direct conversation nobody else reads the message, so post a permanent one.
        if channel.starts_with('D') {
            match self.post(delivery, channel, message).await {
                Ok(posted) => return Ok(message_id(&posted)),
                Err(Stopped::Refused(failure)) if failure.is_out_of_reach() => {}
                Err(stopped) => return Err(self.give_up(stopped, "write to the person")),
            }
        } else if channel != user {
            // A place made by `RoomId::direct` names the person instead of a channel.
            self.acquire(ApiMethod::Ephemeral, channel)?;
            match self.send_message(delivery, message, Via::Ephemeral { channel, user }).await {
                Ok(_) => return Ok(NOT_EDITABLE.into()),
                Err(failure) if failure.is_out_of_reach() => {}
                Err(failure) => {
                    return Err(self.failed(ApiMethod::Ephemeral, channel, &failure, "answer the person"));
                }
            }
        }
        self.send_directly(delivery, user, message).await.map(|posted| message_id(&posted))
    }

    async fn send_directly(
        &self,
        delivery: &Delivery,
        user: &str,
        message: &Message,
    ) -> Result<MessageRef, DeliveryError> {
        self.acquire(ApiMethod::Open, "")?;
        let channel = self.api.open_direct_channel(user).await.map_err(|failure| {
            self.failed(ApiMethod::Open, "", &failure, "open a conversation with the person")
        })?;
        let posted = self.post(delivery, &channel, message).await;
        posted.map_err(|stopped| self.give_up(stopped, "write to the person"))
    }

    /// Posts the message. If an earlier attempt has posted it already, edits that message instead.
    async fn post(
        &self,
        delivery: &Delivery,
        channel: &str,
        message: &Message,
    ) -> Result<MessageRef, Stopped> {
        if delivery.may_be_posted
            && let Some(posted) = self.find(delivery, channel).await?
        {
            match self.update(delivery, &posted, message).await {
                // The message is too old to edit, or somebody deleted it. Post a new one.
                Err(Stopped::Refused(failure)) if failure.is_beyond_edit() => {}
                edited => {
                    tracing::info!(card.id = %delivery.card, room = %delivery.room,
                        "an earlier attempt already posted this card; reusing its Slack message");
                    return edited.map(|()| posted);
                }
            }
        }
        self.acquire(ApiMethod::Post, channel)?;
        let failure = match self.send_message(delivery, message, Via::Post { channel }).await {
            Ok(posted) => return Ok(posted),
            Err(failure) => failure,
        };
        if let SlackFailure::Unclear(_) = failure {
            let undelivered = self.failed(ApiMethod::Post, channel, &failure, "post the card");
            return Err(DeliveryError { after: Some(UNCLEAR), ..undelivered }.into());
        }
        Err(match failure {
            SlackFailure::Limited(_) => {
                self.failed(ApiMethod::Post, channel, &failure, "post the card").into()
            }
            failure => Stopped::Refused(failure),
        })
    }

    async fn update(&self, delivery: &Delivery, at: &MessageRef, message: &Message) -> Result<(), Stopped> {
        self.acquire(ApiMethod::Update, &at.channel)?;
        match self.send_message(delivery, message, Via::Update(at)).await {
            Ok(_) => Ok(()),
            // Repeating an edit is harmless, so retry even if this one may have worked.
            Err(failure @ (SlackFailure::Unclear(_) | SlackFailure::Limited(_))) => {
                Err(self.failed(ApiMethod::Update, &at.channel, &failure, "edit the card").into())
            }
            Err(failure) => Err(Stopped::Refused(failure)),
        }
    }

    /// Sends the message and returns its channel and id. If Slack rejects the layout, retries with
    /// simpler ones, down to plain text.
    async fn send_message(
        &self,
        delivery: &Delivery,
        message: &Message,
        via: Via<'_>,
    ) -> Result<MessageRef, SlackFailure> {
        let not_editable = |()| MessageRef { channel: String::new(), ts: NOT_EDITABLE.into() };
        let mut message = Cow::Borrowed(message);
        loop {
            let result = match via {
                Via::Post { channel } => {
                    self.api
                        .post(channel, &message, &delivery.card.to_string(), thread(delivery, channel))
                        .await
                }
                Via::Update(at) => self.api.update(at, &message).await.map(|()| at.clone()),
                Via::Ephemeral { channel, user } => self
                    .api
                    .post_ephemeral(channel, user, &message, thread(delivery, channel))
                    .await
                    .map(not_editable),
                Via::ResponseUrl { url, to_all } => {
                    self.api.respond(url, &message, to_all).await.map(not_editable)
                }
            };
            let failure = match result {
                Err(failure) if failure.is_about_blocks() => failure,
                result => return result,
            };
            let picture_may_be_late = message.has_picture() && delivery.attempts < PICTURE_ATTEMPTS;
            match message.simpler() {
                Some(simpler) if !picture_may_be_late => {
                    tracing::warn!(card.id = %delivery.card, room = %delivery.room, code = failure.code(),
                        "Slack rejects the layout of a card; sending a simpler one");
                    message = Cow::Owned(simpler);
                }
                _ => return Err(failure),
            }
        }
    }

    /// Searches the channel for the message of an earlier attempt.
    async fn find(&self, delivery: &Delivery, channel: &str) -> Result<Option<MessageRef>, DeliveryError> {
        self.acquire(ApiMethod::History, "")?;
        // A card's id contains its creation time (UUIDv7). No message of the card is older.
        let made = delivery.card.0.get_timestamp().map_or(0, |at| at.to_unix().0);
        let since = made.saturating_sub(CLOCK_SKEW);
        match self.api.find(channel, thread(delivery, channel), &delivery.card.to_string(), since).await {
            Ok(found) => Ok(found),
            Err(failure @ SlackFailure::Refused { .. })
                if !failure.is_about_token() && !failure.affects_all_rooms() =>
            {
                tracing::warn!(card.id = %delivery.card, room = %delivery.room, "{}",
                    failure.explain("cannot search for an earlier message, so the card may appear twice"));
                Ok(None)
            }
            Err(failure) => Err(self.failed(ApiMethod::History, "", &failure, "search for the card")),
        }
    }

    fn acquire(&self, method: ApiMethod, channel: &str) -> Result<(), DeliveryError> {
        let mut limit = self.rate_limit.lock().unwrap_or_else(PoisonError::into_inner);
        limit.acquire(method, channel, Instant::now()).map_err(DeliveryError::paced)
    }

    /// Converts a failure like [`Slack::undelivered`], and applies Slack's `Retry-After`.
    fn failed(&self, method: ApiMethod, channel: &str, failure: &SlackFailure, what: &str) -> DeliveryError {
        if let SlackFailure::Limited(wait) = failure {
            let mut limit = self.rate_limit.lock().unwrap_or_else(PoisonError::into_inner);
            limit.pause_method(method, channel, *wait, Instant::now());
        }
        self.undelivered(failure, what)
    }

    fn give_up(&self, stopped: Stopped, what: &str) -> DeliveryError {
        match stopped {
            Stopped::Refused(failure) => self.undelivered(&failure, what),
            Stopped::Undelivered(undelivered) => undelivered,
        }
    }

    fn undelivered(&self, failure: &SlackFailure, what: &str) -> DeliveryError {
        let why = failure.explain(&format!("cannot {what}"));
        let undelivered = if failure.is_about_token() {
            let mut limit = self.rate_limit.lock().unwrap_or_else(PoisonError::into_inner);
            limit.pause_all(TOKEN_REJECTED, Instant::now());
            DeliveryError { after: Some(TOKEN_REJECTED), ..DeliveryError::later(why) }
        } else {
            match failure {
                SlackFailure::Limited(wait) => {
                    DeliveryError { after: Some(LONGEST_PAUSE.min(*wait)), ..DeliveryError::later(why) }
                }
                SlackFailure::Unclear(_) => DeliveryError::later(why),
                // Slack has not processed the picture yet. See `send_message`.
                SlackFailure::Refused { .. } if failure.is_about_blocks() => DeliveryError::later(why),
                SlackFailure::Refused { .. } if failure.affects_all_rooms() => DeliveryError::later(why),
                SlackFailure::Refused { .. } if failure.is_closed() => DeliveryError::closed(why),
                SlackFailure::Refused { .. } => DeliveryError::blocked(why),
            }
        };
        DeliveryError { posted_nothing: !matches!(failure, SlackFailure::Unclear(_)), ..undelivered }
    }
}

impl ChatPlatform for Slack {
    fn platform(&self) -> Platform {
        Platform::Slack
    }

    fn deliver<'a>(
        &'a self,
        delivery: &'a Delivery,
        card: &'a Card,
    ) -> BoxFuture<'a, Result<String, DeliveryError>> {
        Box::pin(self.send(delivery, card))
    }
}

/// Returns the channel of a place, such as `C1` for `slack:T1:C1`.
fn channel(room: &RoomId) -> Result<&str, DeliveryError> {
    let channel = room.local_id().split_once(':').map(|(_, channel)| channel);
    channel.filter(|channel| !channel.is_empty()).ok_or_else(|| {
        DeliveryError::later(format!("{room} is not a channel; write slack:workspace:channel"))
    })
}

/// Returns the thread of a delivery, if it is in this channel. The channel also shows the card of a
/// request, because approvers may not follow the thread.
fn thread<'a>(delivery: &'a Delivery, channel: &str) -> Option<InThread<'a>> {
    let ts = delivery.thread.as_deref()?.strip_prefix(channel)?.strip_prefix(':')?;
    Some(InThread { ts, also_in_channel: matches!(delivery.subject, ledger::CardSubject::Request(_)) })
}

/// Formats the message id that the ledger stores. The id includes the channel, because a card can
/// end up in a direct message instead of its room.
fn message_id(posted: &MessageRef) -> String {
    format!("{}:{}", posted.channel, posted.ts)
}

fn parse_id(id: &str) -> Result<MessageRef, DeliveryError> {
    let (channel, ts) = id
        .split_once(':')
        .ok_or_else(|| DeliveryError::later(format!("'{id}' is not the id of a Slack message")))?;
    Ok(MessageRef { channel: channel.into(), ts: ts.into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use app::chat::platform::FailureKind;

    #[tokio::test]
    async fn a_temporary_refusal_does_not_block_the_room() {
        cluster::install_tls();
        let api = SlackApi::new("http://127.0.0.1:1", &"token".to_string().into()).unwrap();
        let slack =
            Slack::new(Arc::new(api), ledger::testing::fresh("slack_refusal").await.0, str::to_string);
        for (code, kind) in [("team_added_to_org", FailureKind::Later), ("is_archived", FailureKind::Blocked)]
        {
            let refusal = SlackFailure::Refused { code: code.into(), needed: None };
            assert_eq!(slack.undelivered(&refusal, "post the card").kind, kind);
        }
    }
}
