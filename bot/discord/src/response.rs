//! The initial responses to Discord's interactions, as JSON. Discord documents the numbers of their
//! types: <https://docs.discord.com/developers/interactions/receiving-and-responding>.

use super::{draw, escape::plain};
use app::cards::{ButtonAction, Card, Tone};
use app::chat::button::ButtonPayload;
use app::shown::Shown;
use serde_json::{Value, json};
use serenity::all::{InputTextStyle, MessageFlags};
use serenity::builder::{CreateActionRow, CreateInputText, CreateInteractionResponse, CreateModal};

/// The custom id of a modal's input for the reason.
pub const REASON: &str = "reason";
/// The custom id of a modal's input for the cluster's name.
pub const TYPED: &str = "typed";

/// How Petrel acknowledged an interaction. This decides how Petrel can use the interaction's token
/// later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledged {
    /// Everybody sees "Petrel is thinking…", which the answer replaces.
    Public,
    /// Only the person sees "Petrel is thinking…".
    Private,
    /// Nobody sees the acknowledgement. Petrel uses this for clicks, whose answer is a new message.
    Silent,
}

/// The address for the answer to an interaction, which the inbox stores as `Arrival::reply_to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscordReplyTarget {
    pub acknowledged: Acknowledged,
    /// The interaction's token, which authorizes the answer.
    pub token: String,
}

impl DiscordReplyTarget {
    pub fn encode(&self) -> String {
        let acknowledged = match self.acknowledged {
            Acknowledged::Public => "public",
            Acknowledged::Private => "private",
            Acknowledged::Silent => "silent",
        };
        format!("{acknowledged} {}", self.token)
    }

    pub fn decode(text: &str) -> Option<DiscordReplyTarget> {
        let (acknowledged, token) = text.split_once(' ')?;
        let acknowledged = match acknowledged {
            "public" => Acknowledged::Public,
            "private" => Acknowledged::Private,
            "silent" => Acknowledged::Silent,
            _ => return None,
        };
        Some(DiscordReplyTarget { acknowledged, token: token.to_string() })
    }
}

impl Acknowledged {
    /// Returns a response of type 5 or 6, which announces a later answer.
    pub fn response(self) -> Value {
        match self {
            Acknowledged::Public => json!({ "type": 5 }),
            Acknowledged::Private => {
                json!({ "type": 5, "data": { "flags": MessageFlags::EPHEMERAL.bits() } })
            }
            Acknowledged::Silent => json!({ "type": 6 }),
        }
    }
}

/// Returns the response to a ping (type 1).
pub fn pong() -> Value {
    json!({ "type": 1 })
}

/// Returns a response with a message that only the person sees (type 4).
pub fn private(card: &Card, address: &dyn Fn(&str) -> String) -> Value {
    json!({ "type": 4, "data": ephemeral(draw::message(card, address)) })
}

/// Returns a response with a message that everybody in the channel sees (type 4).
pub fn public(card: &Card, address: &dyn Fn(&str) -> String) -> Value {
    json!({ "type": 4, "data": draw::message(card, address) })
}

/// Returns a response that removes the buttons of the clicked message (type 7).
pub fn without_buttons() -> Value {
    json!({ "type": 7, "data": { "components": [] } })
}

/// Marks a message as visible only to the person who used the command or button.
pub fn ephemeral(mut message: Value) -> Value {
    message["flags"] = json!(MessageFlags::EPHEMERAL.bits());
    message
}

/// Returns a response with completions for a command's option (type 8). Omits long completions,
/// because a shortened one could have another meaning.
pub fn choices(choices: Vec<String>) -> Value {
    let fits = |text: &String| !text.is_empty() && text.encode_utf16().count() <= 100;
    let choices: Vec<Value> = choices
        .into_iter()
        .filter(fits)
        .take(25)
        .map(|text| json!({ "name": plain(&text, 100), "value": text }))
        .collect();
    json!({ "type": 8, "data": { "choices": choices } })
}

/// Returns a response that opens a modal for a reason or a cluster's name (type 9). Returns `None`
/// if the button needs no text.
pub fn modal(action: &ButtonPayload) -> Option<Value> {
    let mut inputs = Vec::new();
    if action.wants_typed() {
        inputs.push(
            CreateInputText::new(InputTextStyle::Short, "The cluster's name, as the card shows it", TYPED)
                .max_length(100)
                .required(true),
        );
    }
    if action.wants_reason() {
        inputs.push(
            CreateInputText::new(InputTextStyle::Paragraph, "Reason (everybody can read it)", REASON)
                .max_length(500)
                .required(true),
        );
    }
    let title = match action {
        // Always open a modal for "cancel", so that a wrong click does not withdraw a request.
        ButtonPayload::Decide(token) if token.button == ButtonAction::Cancel.id() => {
            let label = "Reason (optional; everybody can read it)";
            let input = CreateInputText::new(InputTextStyle::Short, label, REASON);
            inputs.push(input.max_length(500).required(false));
            format!("Withdraw or stop request {}", token.subject.short())
        }
        ButtonPayload::Decide(token) => format!("{} request {}", action.verb(), token.subject.short()),
        ButtonPayload::Send { .. } => action.verb(),
    };
    if inputs.is_empty() {
        return None;
    }
    let rows = inputs.into_iter().map(CreateActionRow::InputText).collect();
    Some(json!(CreateInteractionResponse::Modal(
        CreateModal::new(action.encode(), plain(&title, 45)).components(rows)
    )))
}

/// Returns a card that contains only a title and a text.
pub fn hint(title: &str, text: &str) -> Card {
    Card { text: Some(Shown::own(text.to_string())), ..Card::titled(Tone::Neutral, title) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use app::cards::ButtonToken;
    use model::{Digest, SubjectId};

    #[test]
    fn a_reply_target_survives_storage() {
        for acknowledged in [Acknowledged::Public, Acknowledged::Private, Acknowledged::Silent] {
            let target = DiscordReplyTarget { acknowledged, token: "aW.x-_".into() };
            assert_eq!(DiscordReplyTarget::decode(&target.encode()), Some(target));
        }
        assert_eq!(DiscordReplyTarget::decode("https://hooks.slack.example/x"), None);
    }

    #[test]
    fn initial_responses_have_discords_types() {
        assert_eq!(pong(), json!({ "type": 1 }));
        assert_eq!(Acknowledged::Silent.response(), json!({ "type": 6 }));
        assert_eq!(Acknowledged::Public.response()["type"], 5);
        assert_eq!(Acknowledged::Private.response()["data"]["flags"], 64);
        let private = private(&hint("a", "b"), &str::to_string);
        assert_eq!((&private["type"], &private["data"]["flags"]), (&json!(4), &json!(64)));
        let choices = choices((0..40).map(|n| n.to_string()).chain(["x".repeat(101)]).collect());
        assert_eq!(choices["data"]["choices"].as_array().unwrap().len(), 25);
    }

    #[test]
    fn buttons_that_need_text_open_a_modal_within_discords_limits() {
        let button = |wants_reason, wants_typed| {
            let (button, subject, digest) = ("deny".into(), SubjectId::new(), Digest([1; 32]));
            ButtonPayload::Decide(ButtonToken { button, subject, digest, wants_reason, wants_typed })
        };
        assert_eq!(modal(&button(false, false)), None);
        let modal = modal(&button(true, true)).unwrap();
        let data = &modal["data"];
        assert_eq!((&modal["type"], data["components"].as_array().unwrap().len()), (&json!(9), 2));
        assert!(
            data["title"].as_str().unwrap().len() <= 45 && data["custom_id"].as_str().unwrap().len() <= 100
        );
        for row in data["components"].as_array().unwrap() {
            let input = &row["components"][0];
            assert_eq!(
                (&row["type"], &input["type"], &input["required"]),
                (&json!(1), &json!(4), &json!(true))
            );
            assert!(input["label"].as_str().unwrap().len() <= 45);
        }
    }
}
