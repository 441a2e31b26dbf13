//! The result of parsing a payload from Slack, which tells the receiver what to do.

use super::reply::SlackReplyTarget;
use app::chat::button::ButtonPayload;
use ledger::{Arrival, ChatEvent};
use model::{Actor, RoomId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq)]
pub enum ParsedPayload {
    /// The receiver stores this event and handles it.
    Event(Box<Arrival>),
    /// The receiver opens this form. The click counts when the person submits the form.
    OpenForm(Box<ConfirmationForm>),
    /// Slack verifies the URL of the app. The receiver responds with this text.
    Challenge(String),
    /// The click is invalid. The receiver tells the person the reason at the `response_url`.
    Rejected { url: Option<String>, why: String },
    /// Petrel ignores the payload for this reason.
    Ignored(&'static str),
}

/// The payload does not have the documented format.
#[derive(Debug, thiserror::Error)]
#[error("cannot read a payload from Slack: {0}")]
pub struct InvalidPayload(String);

impl InvalidPayload {
    pub fn new(why: impl ToString) -> InvalidPayload {
        InvalidPayload(why.to_string())
    }
}

/// A form that asks for a reason or a cluster's name before a click counts.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfirmationForm {
    /// The `trigger_id`, which allows an app to open one form within three seconds.
    pub trigger: String,
    /// The action of the clicked button.
    pub action: ButtonPayload,
    pub memo: FormMetadata,
    /// The person who has clicked.
    pub actor: Actor,
    /// Says what the button is about. A click on a private message does not contain that message.
    pub headline: String,
}

/// Data that Slack stores with a form and returns when the person submits it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormMetadata {
    /// The encoded `ButtonPayload` of the clicked button.
    pub clicked: String,
    /// The channel that contains the clicked card.
    pub room: RoomId,
    /// The `response_url` of the click.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Whether only the person sees the clicked message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_private: bool,
}

pub fn room_id(team: &str, channel: &str) -> Result<RoomId, InvalidPayload> {
    Ok(RoomId(format!("slack:{}:{}", id(team)?, id(channel)?)))
}

pub fn actor(team: &str, user: &str) -> Result<Actor, InvalidPayload> {
    format!("slack:{}:{}", id(team)?, id(user)?).parse().map_err(InvalidPayload::new)
}

/// Converts an event for the inbox. `key` must be the same if Slack repeats the event.
pub fn arrival(
    key: String,
    (team, user): (&str, &str),
    room: RoomId,
    event: ChatEvent,
    url: Option<String>,
) -> Result<ParsedPayload, InvalidPayload> {
    let actor = actor(team, user)?;
    let reply_to = Some(SlackReplyTarget { user: user.to_string(), url }.encode());
    if key.len() > 300 || key.contains(|c: char| !c.is_ascii_graphic()) {
        return Err(InvalidPayload::new("the event's id is too long, or is not printable ASCII"));
    }
    Ok(ParsedPayload::Event(Box::new(Arrival {
        key,
        actor,
        room,
        event,
        reply_to,
        sent_at: None,
        thread: None,
    })))
}

/// Slack's ids consist of letters and digits.
fn id(text: &str) -> Result<&str, InvalidPayload> {
    let fits = (1..=64).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric());
    let why = "the id of a workspace, channel or user is not 1 to 64 letters and digits";
    if fits { Ok(text) } else { Err(InvalidPayload::new(why)) }
}
