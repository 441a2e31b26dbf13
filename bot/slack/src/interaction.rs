//! Parses clicks on Petrel's buttons, and submitted forms with a reason or a cluster's name.

use super::received::{
    ConfirmationForm, FormMetadata, InvalidPayload, ParsedPayload, actor, arrival, room_id,
};
use super::text;
use app::chat::button::ButtonPayload;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The block id and the action id of a form's only input.
pub const INPUT: (&str, &str) = ("petrel_input", "petrel_typed");
/// The prefix of the action ids of Petrel's buttons.
pub const ACTION: &str = "petrel.";
/// The callback id of Petrel's forms.
pub const FORM: &str = "petrel_press";

#[derive(Deserialize)]
struct SlackObjectRef {
    id: String,
}

#[derive(Deserialize)]
struct InteractionUser {
    id: String,
    team_id: Option<String>,
}

/// Parses the `payload` of an interaction, which is a click or a submitted form.
pub fn interaction(payload: Value) -> Result<ParsedPayload, InvalidPayload> {
    match payload.get("type").and_then(Value::as_str) {
        Some("block_actions") => click(serde_json::from_value(payload).map_err(InvalidPayload::new)?),
        Some("view_submission") => submission(serde_json::from_value(payload).map_err(InvalidPayload::new)?),
        Some(_) => Ok(ParsedPayload::Ignored("an interaction that Petrel does not offer")),
        None => Err(InvalidPayload::new("an interaction without a type")),
    }
}

/// Whether a click, or the click that opened a form, was on a message that only its person sees.
pub fn is_on_private_message(payload: &Value) -> bool {
    let memo = payload["view"]["private_metadata"].as_str();
    let memo = memo.and_then(|memo| serde_json::from_str::<FormMetadata>(memo).ok());
    memo.map_or(payload["container"]["is_ephemeral"] == true, |memo| memo.is_private)
}

#[derive(Deserialize)]
struct SlackClick {
    team: Option<SlackObjectRef>,
    user: InteractionUser,
    trigger_id: String,
    channel: Option<SlackObjectRef>,
    container: Option<Container>,
    message: Option<Value>,
    response_url: Option<String>,
    #[serde(default)]
    actions: Vec<Pressed>,
}

#[derive(Deserialize)]
struct Container {
    channel_id: Option<String>,
    #[serde(default)]
    is_ephemeral: bool,
}

#[derive(Deserialize)]
struct Pressed {
    #[serde(default)]
    action_id: String,
    value: Option<String>,
}

fn click(click: SlackClick) -> Result<ParsedPayload, InvalidPayload> {
    let Some(pressed) = click.actions.iter().find(|pressed| pressed.action_id.starts_with(ACTION)) else {
        return Ok(ParsedPayload::Ignored("a click on another app's button"));
    };
    let clicked = pressed.value.as_deref().unwrap_or_default();
    let action = match ButtonPayload::decode(clicked) {
        Ok(action) => action,
        Err(why) => return Ok(ParsedPayload::Rejected { url: click.response_url, why: why.to_string() }),
    };
    let team = team(click.team, &click.user)?;
    let is_private = click.container.as_ref().is_some_and(|container| container.is_ephemeral);
    let channel = click.container.and_then(|container| container.channel_id);
    let channel =
        channel.or(click.channel.map(|channel| channel.id)).ok_or(InvalidPayload::new("no channel"))?;
    let room = room_id(&team, &channel)?;
    let user_team = click.user.team_id.unwrap_or(team);
    if action.wants_reason() || action.wants_typed() {
        let first_line = click.message.as_ref().and_then(|message| message["text"].as_str()?.lines().next());
        let headline = match (first_line.filter(|line| !line.trim().is_empty()), &action) {
            (Some(line), _) => text::unescaped(line),
            (None, ButtonPayload::Decide(token)) => format!("{} {}", action.verb(), token.subject.short()),
            (None, ButtonPayload::Send { line, .. }) => line.clone(),
        };
        let memo = FormMetadata { clicked: clicked.to_string(), room, url: click.response_url, is_private };
        return Ok(ParsedPayload::OpenForm(Box::new(ConfirmationForm {
            trigger: click.trigger_id,
            action,
            memo,
            actor: actor(&user_team, &click.user.id)?,
            headline,
        })));
    }
    let key = format!("slack:click:{}", click.trigger_id);
    arrival(key, (&user_team, &click.user.id), room, action.event(None, None), click.response_url)
}

#[derive(Deserialize)]
struct FormSubmission {
    team: Option<SlackObjectRef>,
    user: InteractionUser,
    trigger_id: Option<String>,
    view: View,
}

#[derive(Deserialize)]
struct View {
    id: String,
    #[serde(default)]
    hash: String,
    #[serde(default)]
    callback_id: String,
    #[serde(default)]
    private_metadata: String,
    state: Option<ViewState>,
}

#[derive(Deserialize)]
struct ViewState {
    #[serde(default)]
    values: BTreeMap<String, BTreeMap<String, InputValue>>,
}

#[derive(Deserialize)]
struct InputValue {
    value: Option<String>,
}

fn submission(sent: FormSubmission) -> Result<ParsedPayload, InvalidPayload> {
    if sent.view.callback_id != FORM {
        return Ok(ParsedPayload::Ignored("another app's form"));
    }
    let memo: FormMetadata =
        serde_json::from_str(&sent.view.private_metadata).map_err(InvalidPayload::new)?;
    let action = ButtonPayload::decode(&memo.clicked).map_err(InvalidPayload::new)?;
    let mut values = sent.view.state.map(|state| state.values).unwrap_or_default();
    let typed =
        values.remove(INPUT.0).and_then(|mut block| block.remove(INPUT.1)).and_then(|typed| typed.value);
    let typed = typed.map(|text| text::storable(text.trim())).filter(|text| !text.is_empty());
    let (reason, typed) = if action.wants_reason() { (typed, None) } else { (None, typed) };
    let event = action.event(reason, typed);
    // Identify the event by its trigger. If Slack sends none, use the form's id and version.
    let once = sent.trigger_id.unwrap_or_else(|| format!("{}:{}", sent.view.id, sent.view.hash));
    let team = team(sent.team, &sent.user)?;
    let user_team = sent.user.team_id.unwrap_or(team);
    arrival(format!("slack:form:{once}"), (&user_team, &sent.user.id), memo.room, event, memo.url)
}

/// Returns the workspace of the app. If the app is installed for a whole organisation, Slack names
/// no workspace, so this returns the user's workspace.
fn team(team: Option<SlackObjectRef>, user: &InteractionUser) -> Result<String, InvalidPayload> {
    team.map(|team| team.id).or(user.team_id.clone()).ok_or(InvalidPayload::new("no team"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use app::cards::ButtonToken;
    use ledger::{Arrival, ChatEvent};
    use model::{Digest, SubjectId};
    use serde_json::json;

    fn arrival(received: Result<ParsedPayload, InvalidPayload>) -> Arrival {
        match received {
            Ok(ParsedPayload::Event(arrival)) => *arrival,
            other => panic!("no event: {other:?}"),
        }
    }

    fn button(wants_reason: bool, wants_typed: bool) -> ButtonToken {
        let (subject, digest) = (SubjectId::new(), Digest([7; 32]));
        ButtonToken { button: "approve".into(), subject, digest, wants_reason, wants_typed }
    }

    fn click_on(button: &ButtonToken) -> Value {
        json!({ "type": "block_actions", "team": null, "enterprise": { "id": "E1" }, "user": { "id": "U2", "team_id": "T2" },
                "trigger_id": "1.2.a", "container": { "channel_id": "C1" }, "response_url": "https://hooks.example/1",
                "message": { "text": "title &amp; more\nrest", "blocks": [{ "type": "of tomorrow" }] },
                "actions": [{ "action_id": "petrel.approve", "value": button.encode() }] })
    }

    #[test]
    fn a_simple_click_counts_at_once_and_one_that_needs_text_opens_a_form() {
        let plain = button(false, false);
        let received = arrival(interaction(click_on(&plain)));
        assert_eq!(
            (received.key.as_str(), received.actor.as_str(), received.room.0.as_str()),
            ("slack:click:1.2.a", "slack:T2:U2", "slack:T2:C1")
        );
        assert!(
            matches!(&received.event, ChatEvent::Click { button, subject, typed: None, .. } if button == "approve" && *subject == plain.subject)
        );
        assert!(received.reply_to.unwrap().contains("https://hooks.example/1"));

        let guarded = button(false, true);
        let Ok(ParsedPayload::OpenForm(form)) = interaction(click_on(&guarded)) else { panic!("no form") };
        assert_eq!((form.trigger.as_str(), form.headline.as_str()), ("1.2.a", "title & more"));
        let sent = json!({ "type": "view_submission", "team": { "id": "T1" }, "user": { "id": "U2", "team_id": "T2" },
            "view": { "id": "V1", "hash": "h1", "callback_id": FORM, "private_metadata": json!(form.memo).to_string(),
                      "state": { "values": { INPUT.0: { INPUT.1: { "type": "plain_text_input", "value": " prod-eu " } } } } } });
        let received = arrival(interaction(sent));
        assert_eq!((received.key.as_str(), received.room.0.as_str()), ("slack:form:V1:h1", "slack:T2:C1"));
        assert!(
            matches!(&received.event, ChatEvent::Click { typed: Some(typed), reason: None, .. } if typed == "prod-eu")
        );
    }

    #[test]
    fn a_damaged_button_is_rejected_with_a_reason_and_buttons_of_other_apps_are_ignored() {
        let mut click = click_on(&button(false, false));
        click["actions"][0]["value"] = json!("approve.damaged");
        let Ok(ParsedPayload::Rejected { url: Some(_), why }) = interaction(click.clone()) else {
            panic!("not rejected")
        };
        assert!(why.contains("this button is outdated or damaged"), "{why}");
        click["actions"][0]["action_id"] = json!("somebody.else");
        assert!(matches!(interaction(click), Ok(ParsedPayload::Ignored(_))));
    }
}
