//! Parses interactions, which Discord sends when somebody uses the slash command, a button or a
//! modal. The payload is the same over the gateway and HTTP. The parser ignores unknown fields and
//! validates every value.

use crate::slash::options::{FilledOptions, RawOption};
use app::cards::InvalidButtonToken;
use app::chat::button::ButtonPayload;
use app::settings::{DIRECT, is_id};
use model::RoomId;
use serde::{Deserialize, Deserializer};
use serenity::all::InteractionType;

/// Maximum length of a token. Tokens from Discord have about 200 characters.
const LONGEST_TOKEN: usize = 1_024;

/// A payload from Discord.
#[derive(Debug, PartialEq)]
pub enum DiscordPayload {
    /// Discord tests whether the endpoint responds.
    Ping,
    Interaction(Box<Interaction>),
}

#[derive(Debug, PartialEq)]
pub struct Interaction {
    /// The interaction's id, which identifies repeated events.
    pub id: String,
    /// The token for responses, valid for 15 minutes.
    pub token: String,
    pub from: Sender,
    /// The id of the parent: a thread's channel, or a channel's category. Empty if there is no
    /// parent.
    pub parent: String,
    pub used: InteractionSource,
    /// Whether only the sender sees the message with the clicked button.
    pub is_on_private_message: bool,
}

/// The person who caused the interaction, and the channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The id of the guild. `None` in direct messages.
    pub guild: Option<String>,
    /// The id of a channel, a thread, or a conversation of direct messages.
    pub channel: String,
    pub user: String,
}

impl Sender {
    /// Returns the place of the channel, such as `discord:100:7` or `discord:dm:9`.
    pub fn room_id(&self) -> RoomId {
        RoomId(format!("discord:{}:{}", self.guild.as_deref().unwrap_or(DIRECT), self.channel))
    }
}

/// The element that the person used.
#[derive(Debug, PartialEq)]
pub enum InteractionSource {
    /// The command `/petrel` with its options.
    Command(FilledOptions),
    /// A partly typed `/petrel`, for which Discord requests completions.
    Completion(FilledOptions),
    Button(Result<ButtonPayload, InvalidButtonToken>),
    /// A modal that the person has submitted.
    Modal {
        /// The button that opened the modal.
        button: Result<ButtonPayload, InvalidButtonToken>,
        reason: Option<String>,
        /// The typed name of the cluster, if the modal asked for it.
        typed: Option<String>,
    },
}

/// The reason why a payload is not a valid interaction.
#[derive(Debug, thiserror::Error)]
pub enum InvalidInteraction {
    #[error("cannot parse the Discord interaction: {0}")]
    Shape(#[from] serde_json::Error),
    /// A field is missing or has an invalid value.
    #[error("the Discord interaction lacks {0}")]
    Lacks(&'static str),
    #[error("unknown interaction type {0}")]
    Unknown(u8),
}

#[derive(Deserialize)]
struct Payload {
    #[serde(rename = "type")]
    kind: u8,
    #[serde(default, deserialize_with = "id")]
    id: String,
    #[serde(default)]
    token: String,
    #[serde(default, deserialize_with = "id")]
    guild_id: String,
    #[serde(default, deserialize_with = "id")]
    channel_id: String,
    channel: Option<InteractionChannel>,
    member: Option<GuildMember>,
    user: Option<HasId>,
    data: Option<Data>,
    message: Option<ClickedMessage>,
}

#[derive(Deserialize)]
struct ClickedMessage {
    flags: Option<u64>,
}

#[derive(Deserialize)]
struct HasId {
    #[serde(deserialize_with = "id")]
    id: String,
}

#[derive(Deserialize)]
struct InteractionChannel {
    #[serde(deserialize_with = "id")]
    id: String,
    #[serde(default, deserialize_with = "id")]
    parent_id: String,
}

#[derive(Deserialize)]
struct GuildMember {
    user: HasId,
}

#[derive(Default, Deserialize)]
struct Data {
    #[serde(default)]
    options: Vec<RawOption>,
    #[serde(default)]
    custom_id: String,
    #[serde(default)]
    components: Vec<Component>,
}

/// An input, or an action row or label that contains inputs.
#[derive(Deserialize)]
struct Component {
    #[serde(default)]
    custom_id: String,
    value: Option<String>,
    #[serde(default)]
    components: Vec<Component>,
    component: Option<Box<Component>>,
}

/// Accepts an id as a string or as a number.
fn id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum RawId {
        Text(String),
        Number(u64),
        Nothing(()),
    }
    Ok(match RawId::deserialize(deserializer)? {
        RawId::Text(text) => text,
        RawId::Number(number) => number.to_string(),
        RawId::Nothing(()) => String::new(),
    })
}

/// Whether a token is safe as a part of a URL path.
fn is_token(text: &str) -> bool {
    (1..=LONGEST_TOKEN).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.' | b'=' | b'~'))
}

pub fn read(bytes: &[u8]) -> Result<DiscordPayload, InvalidInteraction> {
    check(text::json::read(bytes)?)
}

pub fn read_value(value: serde_json::Value) -> Result<DiscordPayload, InvalidInteraction> {
    check(serde_json::from_value(value)?)
}

fn check(payload: Payload) -> Result<DiscordPayload, InvalidInteraction> {
    use InvalidInteraction::Lacks;
    let kind = InteractionType::from(payload.kind);
    if kind == InteractionType::Ping {
        return Ok(DiscordPayload::Ping);
    }
    let user = payload.member.map(|member| member.user).or(payload.user);
    let user = user.map(|user| user.id).unwrap_or_default();
    let parent = payload.channel.as_ref().map(|channel| channel.parent_id.clone()).unwrap_or_default();
    let channel = if payload.channel_id.is_empty() {
        payload.channel.map(|channel| channel.id).unwrap_or_default()
    } else {
        payload.channel_id
    };
    let guild = Some(payload.guild_id).filter(|guild| !guild.is_empty());
    for (is_valid, what) in [
        (is_id(&payload.id), "an id"),
        (is_token(&payload.token), "a token"),
        (is_id(&user), "a user"),
        (is_id(&channel), "a channel"),
        (guild.as_deref().is_none_or(is_id), "a guild's id"),
    ] {
        if !is_valid {
            return Err(Lacks(what));
        }
    }
    let data = payload.data.ok_or(Lacks("data"))?;
    let used = match kind {
        InteractionType::Command => InteractionSource::Command(FilledOptions::new(data.options)),
        InteractionType::Autocomplete => InteractionSource::Completion(FilledOptions::new(data.options)),
        InteractionType::Component => InteractionSource::Button(ButtonPayload::decode(&data.custom_id)),
        InteractionType::Modal => {
            let input = |name: &str| input(&data.components, name);
            InteractionSource::Modal {
                button: ButtonPayload::decode(&data.custom_id),
                reason: input("reason"),
                typed: input("typed"),
            }
        }
        _ => return Err(InvalidInteraction::Unknown(payload.kind)),
    };
    let from = Sender { guild, channel, user };
    let flags = payload.message.and_then(|message| message.flags).unwrap_or_default();
    let is_on_private_message = flags & serenity::all::MessageFlags::EPHEMERAL.bits() != 0;
    let interaction =
        Interaction { id: payload.id, token: payload.token, from, parent, used, is_on_private_message };
    Ok(DiscordPayload::Interaction(Box::new(interaction)))
}

/// Returns the text of an input, or `None` if it is blank.
fn input(components: &[Component], name: &str) -> Option<String> {
    components.iter().find_map(|component| {
        if component.custom_id == name {
            return component.value.clone().filter(|text| !text.trim().is_empty());
        }
        let inner = component.component.as_deref().map(std::slice::from_ref).unwrap_or_default();
        input(&component.components, name).or_else(|| input(inner, name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn interaction(value: Value) -> Interaction {
        match read(value.to_string().as_bytes()).unwrap() {
            DiscordPayload::Interaction(interaction) => *interaction,
            DiscordPayload::Ping => panic!("not a ping"),
        }
    }

    fn with(kind: u8, data: Value) -> Value {
        json!({
            "id": "1", "application_id": "2", "type": kind, "token": "aW50.x-_", "version": 1, "guild_id": "3",
            "channel_id": "4", "member": { "user": { "id": "5", "username": "ann" }, "roles": [] }, "data": data,
        })
    }

    #[test]
    fn a_command_contains_its_options_and_its_sender() {
        let command = interaction(with(
            2,
            json!({ "id": "9", "name": "petrel", "type": 1, "options": [
            { "name": "command", "type": 3, "value": "scale" },
            { "name": "arguments", "type": 4, "value": 6 },
        ] }),
        ));
        assert_eq!(command.from, Sender { guild: Some("3".into()), channel: "4".into(), user: "5".into() });
        let InteractionSource::Command(options) = command.used else { panic!("a command") };
        assert_eq!(
            (options.get("command"), options.get("arguments"), options.get("why")),
            (Some("scale"), Some("6"), None)
        );
    }

    #[test]
    fn direct_messages_have_no_guild() {
        let mut value = with(2, json!({ "name": "petrel" }));
        value["guild_id"] = Value::Null;
        value["member"] = Value::Null;
        value["user"] = json!({ "id": 7 });
        assert_eq!(interaction(value).from, Sender { guild: None, channel: "4".into(), user: "7".into() });
    }

    #[test]
    fn the_text_of_a_modal_can_be_in_rows_or_in_labels() {
        let rows =
            json!([{ "type": 1, "components": [{ "type": 4, "custom_id": "reason", "value": "not now" }] }]);
        let labels =
            json!([{ "type": 18, "component": { "type": 4, "custom_id": "reason", "value": "not now" } }]);
        for components in [rows, labels] {
            let InteractionSource::Modal { reason, typed, button } =
                interaction(with(5, json!({ "custom_id": "x", "components": components }))).used
            else {
                panic!("a modal")
            };
            assert_eq!((reason.as_deref(), typed, button), (Some("not now"), None, Err(InvalidButtonToken)));
        }
    }

    #[test]
    fn errors_name_the_missing_field_and_ids_cannot_change_a_path() {
        let broken = |change: fn(&mut Value)| {
            let mut value = with(2, json!({ "name": "petrel" }));
            change(&mut value);
            read(value.to_string().as_bytes()).unwrap_err().to_string()
        };
        assert_eq!(broken(|value| value["id"] = json!("../x")), "the Discord interaction lacks an id");
        assert_eq!(broken(|value| value["token"] = json!("a/b")), "the Discord interaction lacks a token");
        assert_eq!(broken(|value| value["member"] = Value::Null), "the Discord interaction lacks a user");
        assert_eq!(
            broken(|value| value["guild_id"] = json!("a:b")),
            "the Discord interaction lacks a guild's id"
        );
        assert_eq!(broken(|value| value["data"] = Value::Null), "the Discord interaction lacks data");
        assert_eq!(broken(|value| value["type"] = json!(99)), "unknown interaction type 99");
        assert!(read(b"{").is_err());
        assert!(matches!(read(br#"{"type":1,"version":1}"#), Ok(DiscordPayload::Ping)));
    }
}
