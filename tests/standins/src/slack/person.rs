//! Functions for everything that people do and see in the simulated Slack workspace.

use super::state::{APP, BOT, TEAM, User};
use super::{Channel, Content, Kind, Message, Modal, Outcome, Slack, post};
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub struct Clicked {
    pub outcome: Outcome,
    pub modal: Option<Modal>,
}

/// Formats typed text in the same way as Slack: escapes it, and marks links and mail addresses.
fn typed(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let word = |word: &str| {
        let known = [".com/", ".org/", ".net/", ".io/", ".dev/"];
        if word.starts_with("http://") || word.starts_with("https://") {
            format!("<{word}>")
        } else if known.iter().any(|end| word.contains(end)) && !word.contains('=') {
            format!("<http://{word}|{word}>")
        } else if word.contains('@') && word.contains(".com") {
            format!("<mailto:{word}|{word}>")
        } else {
            word.to_string()
        }
    };
    escaped.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

pub fn account(name: &str) -> String {
    format!("U0{:0<7}", name.to_uppercase())
}

pub fn channel_id(name: &str) -> String {
    format!("C0{:0<7}", name.replace('-', "").to_uppercase())
}

impl Slack {
    /// Adds a person to the workspace and to its public channels. Returns the user id.
    pub fn add_person(&self, name: &str) -> String {
        let id = account(name);
        let mut state = self.lock();
        let user = User { id: id.clone(), name: name.to_string(), bot: false, disabled: false };
        state.users.insert(id.clone(), user);
        for channel in state.channels.values_mut().filter(|channel| channel.kind == Kind::Public) {
            channel.members.insert(id.clone());
        }
        id
    }

    /// Adds a channel with all people as members, and Petrel if `invited`. Returns the id.
    pub fn add_channel(&self, name: &str, kind: Kind, invited: bool) -> String {
        let id = channel_id(name);
        let mut state = self.lock();
        let mut members: BTreeSet<_> = state.users.keys().filter(|user| *user != BOT).cloned().collect();
        if invited {
            members.insert(BOT.to_string());
        }
        let channel = Channel {
            id: id.clone(),
            name: name.to_string(),
            kind,
            members,
            archived: false,
            messages: Default::default(),
        };
        state.channels.insert(id.clone(), channel);
        id
    }

    /// Adds a guest account, which is a member of only one channel.
    pub fn add_guest(&self, name: &str, channel: &str) {
        self.add_member(name, channel);
        self.lock().guests.insert(account(name));
    }

    /// Adds an account, and makes it a member of one channel.
    pub fn add_member(&self, name: &str, channel: &str) {
        let (id, mut state) = (account(name), self.lock());
        state
            .users
            .insert(id.clone(), User { id: id.clone(), name: name.into(), bot: false, disabled: false });
        state.channels.get_mut(channel).expect("a channel").members.insert(id);
    }

    /// Adds a member whose account the app cannot read, such as a person of another workspace.
    pub fn add_invisible_member(&self, name: &str, channel: &str) {
        self.lock().channels.get_mut(channel).expect("a channel").members.insert(account(name));
    }

    pub fn share_with_other_company(&self, channel: &str) {
        self.lock().connected.insert(channel.into());
    }

    pub fn disable(&self, user: &str) {
        if let Some(user) = self.lock().users.get_mut(user) {
            user.disabled = true;
        }
    }

    pub fn archive(&self, channel: &str, archived: bool) {
        if let Some(channel) = self.lock().channels.get_mut(channel) {
            channel.archived = archived;
        }
    }

    pub fn delete(&self, channel: &str, ts: &str) {
        if let Some(message) =
            self.lock().channels.get_mut(channel).and_then(|channel| channel.messages.get_mut(ts))
        {
            message.deleted = true;
        }
    }

    /// Returns all messages of a channel, oldest first, including deleted and ephemeral ones.
    pub fn messages(&self, channel: &str) -> Vec<Message> {
        let state = self.lock();
        state
            .channels
            .get(channel)
            .map(|channel| channel.messages.values().cloned().collect())
            .unwrap_or_default()
    }

    pub fn seen_by(&self, user: &str, channel: &str) -> Vec<Message> {
        let seen = |message: &Message| {
            !message.deleted && message.only_for.as_ref().is_none_or(|only_for| only_for == user)
        };
        self.messages(channel).into_iter().filter(|message| message.is_in_channel).filter(seen).collect()
    }

    /// Returns the replies that a person sees in a thread.
    pub fn seen_in_thread(&self, user: &str, channel: &str, thread: &str) -> Vec<Message> {
        let mut replies = self.messages(channel);
        replies.retain(|message| !message.deleted && message.thread.as_deref() == Some(thread));
        replies.retain(|message| message.only_for.as_ref().is_none_or(|only_for| only_for == user));
        replies
    }

    /// Returns the channel for direct messages between `user` and Petrel.
    pub fn direct_channel(&self, user: &str) -> String {
        self.lock().direct(user)
    }

    /// Adds a direct conversation between two people, without Petrel. Returns its id.
    pub fn add_conversation(&self, people: [&str; 2]) -> String {
        let mut state = self.lock();
        let channel = Channel {
            id: format!("D0{:07}", state.next()),
            name: String::new(),
            kind: Kind::Private,
            members: people.map(String::from).into(),
            archived: false,
            messages: Default::default(),
        };
        let id = channel.id.clone();
        state.channels.insert(id.clone(), channel);
        id
    }

    /// Types `/petrel text` in a channel.
    pub async fn command(&self, user: &str, channel: &str, text: &str) -> Outcome {
        let payload = {
            let mut state = self.lock();
            let trigger = state.trigger(user);
            let response = state.response(channel, user);
            let place = &state.channels[channel];
            let name = if place.name.is_empty() { "directmessage" } else { &place.name };
            json!({
                "token": "legacy-verification-token", "team_id": TEAM, "team_domain": "petrel-test",
                "channel_id": channel, "channel_name": name, "user_id": user, "user_name": state.users[user].name,
                "command": "/petrel", "text": text.trim(), "api_app_id": APP, "is_enterprise_install": "false",
                "response_url": self.response_url(&response), "trigger_id": trigger,
            })
        };
        let outcome = self.deliver("slash_commands", payload).await;
        if outcome.said.is_object()
            && (outcome.said.get("text").is_some() || outcome.said.get("blocks").is_some())
        {
            let said = post::say(&mut self.lock(), channel, user, &outcome.said);
            said.expect("an answer that Slack accepts");
        }
        outcome
    }

    fn response_url(&self, id: &str) -> String {
        format!("http://{}/response/{id}", self.server().address())
    }

    /// Types `@petrel text` in a channel.
    pub async fn mention(&self, user: &str, channel: &str, text: &str) -> Outcome {
        self.write(user, channel, "app_mention", &format!("<@{BOT}> {}", typed(text)), None).await
    }

    /// Types `@petrel text` in the thread of a message, with "Also send to channel".
    pub async fn broadcast(&self, user: &str, channel: &str, thread: &str, text: &str) -> Outcome {
        self.write(user, channel, "app_mention", &format!("<@{BOT}> {}", typed(text)), Some((thread, true)))
            .await
    }

    /// Types `@petrel text` in the thread of a message.
    pub async fn reply(&self, user: &str, channel: &str, thread: &str, text: &str) -> Outcome {
        self.write(user, channel, "app_mention", &format!("<@{BOT}> {}", typed(text)), Some((thread, false)))
            .await
    }

    pub async fn direct(&self, user: &str, text: &str) -> Outcome {
        let channel = self.direct_channel(user);
        self.write(user, &channel, "message", &typed(text), None).await
    }

    async fn write(
        &self,
        user: &str,
        channel: &str,
        kind: &str,
        text: &str,
        thread: Option<(&str, bool)>,
    ) -> Outcome {
        let content = Content { text: text.to_string(), ..Content::default() };
        let ts = self.lock().post(channel, user, None, content);
        let mut event = json!({
            "type": kind, "user": user, "text": text, "ts": ts, "channel": channel, "event_ts": ts, "team": TEAM,
            "client_msg_id": uuid::Uuid::new_v4(),
            "blocks": [{"type": "rich_text", "block_id": "Xy1z", "elements": [{"type": "rich_text_section",
                "elements": [{"type": "text", "text": text}]}]}],
        });
        if kind == "message" {
            event["channel_type"] = json!("im");
        }
        if let Some((thread, also_in_channel)) = thread {
            self.lock().move_to_thread(channel, &ts, thread, also_in_channel);
            if also_in_channel {
                event["subtype"] = json!("thread_broadcast");
            }
            event["thread_ts"] = json!(thread);
        }
        self.event(event).await
    }

    /// Clicks the button with this label. The button may belong to an earlier version of the
    /// message, which an outdated screen still shows.
    pub async fn click(&self, user: &str, channel: &str, ts: &str, label: &str) -> anyhow::Result<Clicked> {
        let (payload, before) = {
            let mut state = self.lock();
            let message = state.channels[channel].messages.get(ts).cloned();
            let message = message.ok_or_else(|| anyhow::anyhow!("no message {ts} in {channel}"))?;
            let (block, button) = message
                .seen()
                .find_map(|content| content.button(label))
                .ok_or_else(|| anyhow::anyhow!("no button '{label}' was ever on {:#?}", message.content))?;
            anyhow::ensure!(button.get("url").is_none(), "'{label}' is a link");
            let trigger = state.trigger(user);
            let response = state.response(channel, user);
            state.responses.get_mut(&response).expect("made above").clicked = Some(ts.to_string());
            let name = state.users[user].name.clone();
            let ephemeral = message.only_for.is_some();
            let mut action = json!({
                "type": "button", "action_id": button["action_id"], "block_id": block, "text": button["text"],
                "action_ts": state.ts(),
            });
            for field in ["value", "style"] {
                if let Some(value) = button.get(field) {
                    action[field] = value.clone();
                }
            }
            let mut payload = json!({
                "type": "block_actions", "api_app_id": APP, "token": "legacy-verification-token",
                "user": {"id": user, "username": name, "name": name, "team_id": TEAM},
                "container": {"type": "message", "message_ts": ts, "channel_id": channel, "is_ephemeral": ephemeral},
                "trigger_id": trigger, "team": {"id": TEAM, "domain": "petrel-test"}, "enterprise": null,
                "is_enterprise_install": false,
                "channel": {"id": channel, "name": state.channels[channel].name},
                "state": {"values": {}}, "response_url": self.response_url(&response), "actions": [action],
            });
            if let Some(thread) = &message.thread {
                payload["container"]["thread_ts"] = json!(thread);
            }
            if !ephemeral {
                payload["message"] = message.json(true);
            }
            (payload, state.modals.len())
        };
        let outcome = self.deliver("interactive", payload).await;
        let modal = self.lock().modals[before..].iter().find(|modal| modal.user == user).cloned();
        Ok(Clicked { outcome, modal })
    }

    pub fn modal(&self, user: &str) -> Option<Modal> {
        self.lock().modals.iter().rev().find(|modal| modal.user == user && modal.open).cloned()
    }

    /// Fills in a modal and sends it. `fill` returns the input for each label.
    pub async fn submit(&self, user: &str, modal: &Modal, fill: impl Fn(&str) -> String) -> Outcome {
        let mut values = json!({});
        for block in modal.view["blocks"].as_array().into_iter().flatten() {
            if block["type"] == "input" {
                let label = block["label"]["text"].as_str().unwrap_or_default();
                let (id, action) = (&block["block_id"], &block["element"]["action_id"]);
                let text = fill(label);
                values[id.as_str().unwrap_or_default()][action.as_str().unwrap_or_default()] = json!({
                    "type": block["element"]["type"],
                    "value": if text.is_empty() { Value::Null } else { json!(text) },
                });
            }
        }
        let payload = {
            let mut state = self.lock();
            let trigger = state.trigger(user);
            let name = state.users[user].name.clone();
            let mut view = modal.view.clone();
            view["id"] = json!(modal.id);
            view["state"] = json!({"values": values});
            json!({
                "type": "view_submission", "team": {"id": TEAM, "domain": "petrel-test"},
                "user": {"id": user, "username": name, "name": name, "team_id": TEAM}, "api_app_id": APP,
                "token": "legacy-verification-token", "trigger_id": trigger, "view": view, "response_urls": [],
                "is_enterprise_install": false, "enterprise": null,
            })
        };
        let outcome = self.deliver("interactive", payload).await;
        let mut state = self.lock();
        let shown = state.modals.iter_mut().find(|one| one.id == modal.id).expect("the modal");
        match outcome.said["response_action"].as_str() {
            Some("errors") => {
                shown.errors = serde_json::from_value(outcome.said["errors"].clone()).unwrap_or_default();
            }
            _ if outcome.acknowledged.is_some() => shown.open = false,
            _ => {}
        }
        outcome
    }
}

impl Message {
    /// Returns all versions of the message, newest first.
    pub fn seen(&self) -> impl Iterator<Item = &Content> {
        std::iter::once(&self.content).chain(self.before.iter().rev())
    }
}

impl Content {
    /// Returns all buttons, each with the id of its block.
    pub fn buttons(&self) -> Vec<(Value, Value)> {
        let mut buttons = Vec::new();
        for block in &self.blocks {
            let elements = block["elements"].as_array().into_iter().flatten();
            for element in elements.chain(block.get("accessory")) {
                if element["type"] == "button" {
                    buttons.push((block["block_id"].clone(), element.clone()));
                }
            }
        }
        buttons
    }

    /// Returns the button whose label contains this text, and the id of its block.
    pub fn button(&self, label: &str) -> Option<(Value, Value)> {
        let says = |button: &Value| {
            button["text"]["text"]
                .as_str()
                .is_some_and(|text| text.to_lowercase().contains(&label.to_lowercase()))
        };
        self.buttons().into_iter().find(|(_, button)| says(button))
    }
}

#[cfg(test)]
mod tests {
    use super::typed;

    #[test]
    fn slack_escapes_what_people_type_and_links_what_looks_like_an_address() {
        assert_eq!(typed("a < b & c"), "a &lt; b &amp; c");
        assert_eq!(typed("see https://a.b/c now"), "see <https://a.b/c> now");
        assert_eq!(typed("gcr.io/shop/app:1"), "<http://gcr.io/shop/app:1|gcr.io/shop/app:1>");
    }
}
