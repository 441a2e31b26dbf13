//! Simulates Slack's methods for channels and direct messages, with the rights of the bot.

use super::request::{Answer, No, flag, number, text};
use super::state::{BOT, Kind, State, User};
use serde_json::{Value, json};

/// Returns the id of a conversation. Fails if the bot cannot see it.
pub(super) fn visible(state: &State, id: &str) -> Result<String, No> {
    let channel = state.channels.get(id).ok_or("channel_not_found")?;
    let seen = channel.kind == Kind::Public || channel.members.contains(BOT);
    if seen { Ok(id.to_string()) } else { Err("channel_not_found".into()) }
}

/// Returns the id of the conversation in `arguments`. Fails if the bot cannot see it, or lacks the
/// scope for reading this kind of conversation.
pub(super) fn readable(state: &State, arguments: &Value) -> Result<String, No> {
    let id = visible(state, text(arguments, "channel").ok_or("channel_not_found")?)?;
    let scope = match state.channels[&id].kind {
        Kind::Public => "channels:read",
        Kind::Private => "groups:read",
        Kind::Group => "mpim:read",
        Kind::Direct(_) => "im:read",
    };
    if state.scopes.contains(scope) { Ok(id) } else { Err(No("missing_scope", json!({"needed": scope}))) }
}

/// Returns an error if the bot cannot write to this conversation.
pub(super) fn writable(state: &State, id: &str) -> Result<(), No> {
    let id = visible(state, id)?;
    let channel = &state.channels[&id];
    if channel.archived {
        return Err("is_archived".into());
    }
    if !channel.members.contains(BOT) {
        return Err("not_in_channel".into());
    }
    Ok(())
}

pub(super) fn existing(state: &State, arguments: &Value) -> Result<(String, String), No> {
    let channel = text(arguments, "channel").ok_or("channel_not_found")?;
    let channel = visible(state, channel)?;
    let ts = text(arguments, "ts").ok_or("message_not_found")?;
    Ok((channel, ts.to_string()))
}

/// Returns a message. Fails if it does not exist or was deleted.
pub(super) fn message<'a>(
    state: &'a mut State,
    channel: &str,
    ts: &str,
) -> Result<&'a mut super::Message, No> {
    let message = state.channels.get_mut(channel).and_then(|channel| channel.messages.get_mut(ts));
    message.filter(|message| !message.deleted).ok_or_else(|| "message_not_found".into())
}

/// Lists the messages of a channel, newest first. Lists a `thread` oldest first, with the message at
/// its start.
pub(super) fn history(state: &State, arguments: &Value, thread: Option<&str>) -> Answer {
    let id = text(arguments, "channel").ok_or("channel_not_found")?;
    let id = visible(state, id)?;
    let channel = &state.channels[&id];
    if !channel.members.contains(BOT) {
        return Err("not_in_channel".into());
    }
    let scope = match channel.kind {
        Kind::Public => "channels:history",
        Kind::Private => "groups:history",
        Kind::Group => "mpim:history",
        Kind::Direct(_) => "im:history",
    };
    if !state.scopes.contains(scope) {
        return Err(No("missing_scope", json!({"needed": scope})));
    }
    let limit = number(arguments, "limit").unwrap_or(100).clamp(1, 999) as usize;
    let oldest = text(arguments, "oldest").unwrap_or("0");
    let cursor = text(arguments, "cursor").and_then(|cursor| cursor.strip_prefix("next_ts:"));
    let mut matching: Vec<_> =
        channel.messages.values().filter(|message| !message.deleted && message.only_for.is_none()).collect();
    if let Some(thread) = thread {
        channel.messages.get(thread).ok_or("thread_not_found")?;
        matching.retain(|one| {
            one.ts == thread || one.thread.as_deref() == Some(thread) && one.ts.as_str() > oldest
        });
        matching.retain(|one| cursor.is_none_or(|cursor| one.ts.as_str() > cursor));
    } else {
        matching.retain(|one| one.is_in_channel && one.ts.as_str() > oldest);
        matching.retain(|one| cursor.is_none_or(|cursor| one.ts.as_str() < cursor));
        matching.reverse();
    }
    let page: Vec<_> = matching.iter().take(limit).collect();
    let more = matching.len() > page.len();
    let next = page.last().filter(|_| more).map(|last| format!("next_ts:{}", last.ts)).unwrap_or_default();
    let with_metadata = flag(arguments, "include_all_metadata");
    Ok(json!({
        "messages": page.iter().map(|message| message.json(with_metadata)).collect::<Vec<_>>(),
        "has_more": more, "response_metadata": {"next_cursor": next},
    }))
}

pub(super) fn describe(state: &State, id: &str) -> Value {
    let channel = &state.channels[id];
    json!({
        "id": channel.id, "name": channel.name, "is_archived": channel.archived,
        "is_im": matches!(channel.kind, Kind::Direct(_)), "is_channel": channel.kind == Kind::Public,
        "is_mpim": channel.kind == Kind::Group,
        "is_private": channel.kind != Kind::Public, "is_member": channel.members.contains(BOT),
        "is_shared": state.connected.contains(id), "is_ext_shared": state.connected.contains(id),
        "is_pending_ext_shared": false,
    })
}

pub(super) fn members(state: &State, arguments: &Value) -> Answer {
    let id = readable(state, arguments)?;
    page(state.channels[&id].members.iter().map(|member| json!(member)).collect(), arguments)
}

pub(super) fn accounts(state: &State, arguments: &Value) -> Answer {
    page(state.users.values().map(|user| account(state, user)).collect(), arguments)
}

pub(super) fn account(state: &State, user: &User) -> Value {
    let is_guest = state.guests.contains(&user.id);
    json!({
        "id": user.id, "name": user.name, "is_bot": user.bot, "deleted": user.disabled,
        "is_restricted": is_guest, "is_ultra_restricted": is_guest,
    })
}

/// Returns one page of a list. Slack can return fewer items than `limit`, and so does this.
fn page(all: Vec<Value>, arguments: &Value) -> Answer {
    const MAX_ITEMS: usize = 4;
    let start = match text(arguments, "cursor") {
        Some(cursor) => cursor.parse::<usize>().map_err(|_| "invalid_cursor")?,
        None => 0,
    };
    let next = if start + MAX_ITEMS < all.len() { (start + MAX_ITEMS).to_string() } else { String::new() };
    let members = Vec::from_iter(all.into_iter().skip(start).take(MAX_ITEMS));
    Ok(json!({"members": members, "response_metadata": {"next_cursor": next}}))
}
