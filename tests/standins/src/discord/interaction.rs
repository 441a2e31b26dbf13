//! Handles Petrel's answers to interactions: the initial response, follow-ups, and edits of both.

use super::error::{
    ANSWERED, Answer, INVALID_TOKEN, NOT_FOUND, No, UNKNOWN_INTERACTION, UNKNOWN_MESSAGE, UNKNOWN_WEBHOOK, ok,
};
use super::state::{APP, EPHEMERAL, LOADING, State};
use super::{Discord, check, commands};
use serde_json::{Value, json};

impl Discord {
    /// Handles the initial response to an interaction, from a callback or from the HTTP answer.
    pub(super) fn first_answer(
        &self,
        state: &mut State,
        id: &str,
        token: &str,
        body: &Value,
    ) -> Result<(), No> {
        let interaction =
            state.interactions.get(token).filter(|one| one.id == id).ok_or(UNKNOWN_INTERACTION)?.clone();
        if interaction.answered.is_some() {
            return Err(ANSWERED);
        }
        let after = interaction.at.elapsed();
        if after > self.shared.rules.respond {
            return Err(UNKNOWN_INTERACTION);
        }
        let kind = body["type"].as_u64().unwrap_or(0) as u8;
        let data = &body["data"];
        let fits = match kind {
            4 | 5 => interaction.kind != 4,
            6 | 7 => [3, 5].contains(&interaction.kind) && interaction.message.is_some(),
            8 => interaction.kind == 4,
            9 => [2, 3].contains(&interaction.kind),
            _ => false,
        };
        if !fits {
            return Err(json!({"code": 50035, "message": "Invalid Form Body", "errors": {"type": {"_errors": [{
                "code": "INTERACTION_APPLICATION_COMMAND_INVALID_TYPE",
                "message": format!("a callback of type {kind} does not answer an interaction of type {}", interaction.kind)}]}}})
            .into());
        }
        let (mut original, mut choices) = (interaction.message, None);
        match kind {
            4 | 5 => {
                let flags = data["flags"].as_u64().unwrap_or(0);
                let content = match kind {
                    4 => check::message(data, None)?,
                    _ if flags & !EPHEMERAL != 0 => {
                        return Err(json!({"code": 50035, "message": "Invalid Form Body", "errors": {"data": {"flags":
                            {"_errors": [{"code": "BITFIELD_INVALID", "message": "Only EPHEMERAL may be set"}]}}}}).into());
                    }
                    _ => Default::default(),
                };
                let message = state.post(&interaction.channel, APP, content);
                message.flags = if kind == 5 { flags | LOADING } else { flags };
                message.only_for = (flags & EPHEMERAL != 0).then(|| interaction.user.clone());
                message.set_allowed_mentions(data);
                original = Some(message.id);
            }
            7 => {
                let clicked = interaction.message.and_then(|id| state.message(&interaction.channel, id));
                let message = clicked.ok_or(UNKNOWN_MESSAGE)?;
                let content = check::message(data, Some(&message.content))?;
                message.edit(content);
            }
            8 => {
                commands::check_choices(data)?;
                choices = Some(data["choices"].clone());
            }
            9 => {
                check::modal(data)?;
                state.modals.push(super::Modal {
                    user: interaction.user.clone(),
                    channel: interaction.channel.clone(),
                    message: interaction.message,
                    data: data.clone(),
                    open: true,
                });
                original = None;
            }
            _ => {}
        }
        let entry = state.interactions.get_mut(token).expect("found above");
        entry.answered = Some(kind);
        entry.after = Some(after);
        entry.original = original;
        entry.choices = choices;
        Ok(())
    }

    /// Returns the interaction of a token.
    /// Fails if the token has expired or Petrel has not responded yet.
    fn living(&self, state: &State, token: &str) -> Result<super::state::Interaction, No> {
        let interaction = state.interactions.get(token).ok_or(INVALID_TOKEN)?;
        if interaction.at.elapsed() > self.shared.rules.token {
            return Err(INVALID_TOKEN);
        }
        if interaction.answered.is_none() {
            return Err(UNKNOWN_WEBHOOK);
        }
        Ok(interaction.clone())
    }

    pub(super) fn follow_up(&self, state: &mut State, token: &str, body: &Value, files: &[String]) -> Answer {
        let interaction = self.living(state, token)?;
        let mut body = body.clone();
        if !files.is_empty() {
            body["attachments"] = json!(files);
        }
        let flags = body["flags"].as_u64().unwrap_or(0);
        let content = check::message(&body, None)?;
        // The first follow-up replaces the message "thinking...".
        let loading = interaction.original.filter(|id| {
            state.message(&interaction.channel, *id).is_some_and(|message| message.flags & LOADING != 0)
        });
        let message = match loading {
            Some(id) => {
                let message = state.message(&interaction.channel, id).expect("found above");
                message.edit(content);
                message
            }
            None => {
                let message = state.post(&interaction.channel, APP, content);
                message.flags = flags;
                message.only_for = (flags & EPHEMERAL != 0).then(|| interaction.user.clone());
                message
            }
        };
        message.set_allowed_mentions(&body);
        let message = message.clone();
        ok(state.message_json(&message))
    }

    /// Handles calls to `@original`, the initial response to an interaction.
    pub(super) fn original(&self, state: &mut State, method: &str, token: &str, body: &Value) -> Answer {
        let interaction = self.living(state, token)?;
        let id = interaction.original.ok_or(UNKNOWN_MESSAGE)?;
        let message = state.message(&interaction.channel, id).ok_or(UNKNOWN_MESSAGE)?;
        match method {
            "PATCH" => {
                let before = (message.flags & LOADING == 0).then_some(&message.content);
                let content = check::message(body, before)?;
                message.edit(content);
                message.set_allowed_mentions(body);
                let message = message.clone();
                ok(state.message_json(&message))
            }
            "DELETE" => {
                message.deleted = true;
                Ok((204, Value::Null))
            }
            _ => Err(NOT_FOUND),
        }
    }
}
