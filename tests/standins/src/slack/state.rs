//! The data of the simulated Slack workspace, such as people, channels and all messages.

use crate::bucket::Buckets;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

pub const TEAM: &str = "T0PETREL1";
/// Petrel's user id.
pub const BOT: &str = "U0PETREL1";
pub const BOT_ID: &str = "B0PETREL1";
/// Petrel's id as a Slack app.
pub const APP: &str = "A0PETREL1";
pub const BOT_TOKEN: &str = "xoxb-0123456789-stand-in";
pub const APP_TOKEN: &str = "xapp-1-A0PETREL1-0123456789-stand-in";
pub const SIGNING_SECRET: &str = "8f742231b10e8888abcd99yyyzzz85a5";

const SCOPES: &str = "app_mentions:read channels:history channels:join channels:read chat:write commands \
    files:read files:write groups:history groups:read im:history im:write users:read";

#[derive(Clone, Debug)]
pub struct User {
    pub id: String,
    pub name: String,
    pub bot: bool,
    /// Whether somebody has deactivated the account.
    pub disabled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Public,
    /// A private channel, which people can join only after an invitation.
    Private,
    /// Direct messages between several people.
    Group,
    /// A channel for direct messages between Petrel and this person.
    Direct(String),
}

#[derive(Clone, Debug)]
pub struct Channel {
    /// The channel's id, such as `C0OPS0000` or `D0ANN0000`.
    pub id: String,
    /// The channel's name, such as `ops`. Empty for direct messages.
    pub name: String,
    pub kind: Kind,
    pub members: BTreeSet<String>,
    pub archived: bool,
    pub messages: BTreeMap<String, Message>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Content {
    /// The text that notifications show. Messages without blocks show it too.
    pub text: String,
    pub blocks: Vec<Value>,
}

#[derive(Clone, Debug)]
pub struct Message {
    /// The timestamp, which is also the message's id, such as `1700000000.000100`.
    pub ts: String,
    pub channel: String,
    pub user: String,
    pub only_for: Option<String>,
    /// The message at the start of the thread, if this one is a reply.
    pub thread: Option<String>,
    /// False for a reply that only its thread shows.
    pub is_in_channel: bool,
    pub content: Content,
    /// Earlier versions of the message, oldest first.
    pub before: Vec<Content>,
    pub metadata: Option<Value>,
    pub deleted: bool,
    pub at: Instant,
    pub edited_at: Option<Instant>,
    pub files: Vec<String>,
}

impl Message {
    /// Returns the message in the format of the Web API and of events.
    pub fn json(&self, with_metadata: bool) -> Value {
        let mut json = json!({
            "type": "message", "user": self.user, "ts": self.ts, "text": self.content.text, "team": TEAM,
        });
        if self.user == BOT {
            json["bot_id"] = json!(BOT_ID);
            json["app_id"] = json!(APP);
        }
        if !self.content.blocks.is_empty() {
            json["blocks"] = json!(self.content.blocks);
        }
        if let Some(thread) = &self.thread {
            json["thread_ts"] = json!(thread);
            if self.is_in_channel {
                json["subtype"] = json!("thread_broadcast");
            }
        }
        if self.edited_at.is_some() {
            json["edited"] = json!({"user": self.user, "ts": self.ts});
        }
        if let (true, Some(metadata)) = (with_metadata, &self.metadata) {
            json["metadata"] = metadata.clone();
        }
        json
    }
}

#[derive(Clone, Debug)]
pub struct Modal {
    pub id: String,
    pub user: String,
    pub view: Value,
    pub open: bool,
    /// Petrel's error messages for the inputs, by the id of their block.
    pub errors: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
pub struct Call {
    /// The called method, such as `chat.postMessage`.
    pub name: String,
    pub error: Option<String>,
    pub at: Instant,
}

/// A trigger, which allows Petrel to open one modal.
pub(super) struct Trigger {
    pub at: Instant,
    pub user: String,
    pub used: bool,
}

pub(super) struct ResponseUrl {
    pub at: Instant,
    pub uses: u32,
    pub channel: String,
    pub user: String,
    /// The `ts` of the message on which the person has clicked.
    pub clicked: Option<String>,
}

pub(super) struct Upload {
    pub name: String,
    pub length: u64,
    pub bytes: Option<Vec<u8>>,
}

pub(super) struct State {
    pub users: BTreeMap<String, User>,
    pub channels: BTreeMap<String, Channel>,
    /// The ids of guest accounts.
    pub guests: BTreeSet<String>,
    /// The ids of the channels that Slack Connect shares with another company.
    pub connected: BTreeSet<String>,
    pub modals: Vec<Modal>,
    pub triggers: HashMap<String, Trigger>,
    pub responses: HashMap<String, ResponseUrl>,
    pub uploads: HashMap<String, Upload>,
    pub scopes: BTreeSet<String>,
    /// An error that all calls return, such as `token_revoked`.
    pub auth_error: Option<String>,
    pub buckets: Buckets,
    pub calls: Vec<Call>,
    counter: u64,
    last_ts: u64,
}

impl State {
    pub fn new() -> State {
        let mut state = State {
            users: BTreeMap::new(),
            channels: BTreeMap::new(),
            guests: BTreeSet::new(),
            connected: BTreeSet::new(),
            modals: Vec::new(),
            triggers: HashMap::new(),
            responses: HashMap::new(),
            uploads: HashMap::new(),
            scopes: SCOPES.split(' ').map(String::from).collect(),
            auth_error: None,
            buckets: Buckets::default(),
            calls: Vec::new(),
            counter: 0,
            last_ts: 0,
        };
        state
            .users
            .insert(BOT.into(), User { id: BOT.into(), name: "petrel".into(), bot: true, disabled: false });
        state
    }

    pub fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// Returns a new timestamp, later than all before.
    pub fn ts(&mut self) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        self.last_ts = now.max(self.last_ts + 1);
        format!("{}.{:06}", self.last_ts / 1_000_000, self.last_ts % 1_000_000)
    }

    /// Returns the channel for direct messages between Petrel and a person.
    pub fn direct(&mut self, user: &str) -> String {
        let id = format!("D{}", &user[1..]);
        self.channels.entry(id.clone()).or_insert_with(|| Channel {
            id: id.clone(),
            name: String::new(),
            kind: Kind::Direct(user.to_string()),
            members: [user.to_string(), BOT.to_string()].into(),
            archived: false,
            messages: BTreeMap::new(),
        });
        id
    }

    /// Adds a message to a channel. Returns its timestamp.
    pub fn post(&mut self, channel: &str, user: &str, only_for: Option<String>, content: Content) -> String {
        let ts = self.ts();
        let message = Message {
            ts: ts.clone(),
            channel: channel.to_string(),
            user: user.to_string(),
            only_for,
            thread: None,
            is_in_channel: true,
            content,
            before: Vec::new(),
            metadata: None,
            deleted: false,
            at: Instant::now(),
            edited_at: None,
            files: Vec::new(),
        };
        if let Some(channel) = self.channels.get_mut(channel) {
            channel.messages.insert(ts.clone(), message);
        }
        ts
    }

    /// Makes a message a reply in a thread.
    pub fn move_to_thread(&mut self, channel: &str, ts: &str, thread: &str, also_in_channel: bool) {
        if let Some(message) = self.channels.get_mut(channel).and_then(|channel| channel.messages.get_mut(ts))
        {
            (message.thread, message.is_in_channel) = (Some(thread.into()), also_in_channel);
        }
    }

    /// Creates a trigger for something that a person just did. Returns its id.
    pub fn trigger(&mut self, user: &str) -> String {
        let id = format!("{}.{}.{}", self.next(), 1_700_000_000, uuid::Uuid::new_v4().simple());
        self.triggers.insert(id.clone(), Trigger { at: Instant::now(), user: user.to_string(), used: false });
        id
    }

    /// Creates a `response_url`. Returns the id at the end of its path.
    pub fn response(&mut self, channel: &str, user: &str) -> String {
        let id = uuid::Uuid::new_v4().simple().to_string();
        let (channel, user) = (channel.to_string(), user.to_string());
        let url = ResponseUrl { at: Instant::now(), uses: 0, channel, user, clicked: None };
        self.responses.insert(id.clone(), url);
        id
    }
}

impl Message {
    /// Replaces the content, and keeps the old version.
    pub(super) fn edit(&mut self, content: Content) {
        let before = std::mem::replace(&mut self.content, content);
        self.before.push(before);
        self.edited_at = Some(Instant::now());
    }
}
