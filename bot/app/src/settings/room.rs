//! `[[room]]`: the settings of a chat room.

use super::is_name;
use crate::commands::grammar;
pub use ledger::Notice;
use model::{Platform, RoomId};
use serde::Deserialize;
use std::collections::BTreeSet;

/// A chat room. Slack and Discord rooms without a `[[room]]` have no defaults, get no notices and
/// allow every command. The console shows only rooms with a `[[room]]`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Room {
    /// The platform and id of the room: `console:ops`, `slack:T1:C9` or `discord:G1:C7`.
    pub id: RoomId,
    /// The policy groups whose members are in this room, or everybody if not set. Petrel posts only
    /// what all of them may read.
    pub groups: Option<BTreeSet<String>>,
    /// Whether the room sees logs and other free text from clusters at once (G12).
    #[serde(default)]
    pub free_text: bool,
    /// Whether the room has guests or people of other companies. If not set, Petrel asks the chat.
    pub guests: Option<bool>,
    /// The default cluster, for commands without `-c`.
    pub cluster: Option<String>,
    /// The default namespace, for commands without `-n`.
    pub namespace: Option<String>,
    /// The commands that people may type or click in this room, or all commands if not set. `help`
    /// and other commands about Petrel itself are always allowed.
    pub commands: Option<BTreeSet<String>>,
    /// The kinds of notices that Petrel posts in this room on its own.
    #[serde(default = "default_notices")]
    pub notices: BTreeSet<Notice>,
    /// The clusters whose notices this room gets, or all clusters if not set.
    pub notice_clusters: Option<BTreeSet<String>>,
}

fn default_notices() -> BTreeSet<Notice> {
    BTreeSet::from([Notice::BreakGlass, Notice::Unknown, Notice::Inspections])
}

impl Room {
    pub fn console(name: &str) -> Room {
        let id = RoomId(format!("console:{name}"));
        Room {
            id,
            groups: None,
            free_text: false,
            guests: None,
            cluster: None,
            namespace: None,
            commands: None,
            notices: default_notices(),
            notice_clusters: None,
        }
    }

    /// Returns the room's name or id on its platform, such as `ops`.
    pub fn name(&self) -> &str {
        self.id.local_id()
    }

    pub fn has(&self, groups: &[String]) -> bool {
        self.groups.as_ref().is_none_or(|of_room| groups.iter().any(|group| of_room.contains(group)))
    }

    pub fn allows_command(&self, command: &str) -> bool {
        self.commands.as_ref().is_none_or(|commands| commands.contains(command))
            || grammar::is_always_allowed(command)
    }

    /// Whether the room allows a button. A button needs the same permission as its command.
    pub fn allows_button(&self, button: &str) -> bool {
        grammar::of_button(button).is_none_or(|command| self.allows_command(command))
    }

    /// Whether the room gets notices of this kind about a cluster.
    pub fn gets_notice(&self, notice: Notice, cluster: &str) -> bool {
        self.notices.contains(&notice)
            && self.notice_clusters.as_ref().is_none_or(|clusters| clusters.contains(cluster))
    }

    pub fn check(&self, clusters: &BTreeSet<&str>, grammar: &grammar::Grammar) -> Result<(), String> {
        let id = &self.id;
        let wrong = |why: String| Err(format!("room {id}: {why}"));
        let is_id =
            |part: &str| (1..=64).contains(&part.len()) && part.bytes().all(|b| b.is_ascii_alphanumeric());
        let fits = match id.platform() {
            Some(Platform::Console) => is_name(id.local_id()),
            Some(Platform::Slack | Platform::Discord) => {
                id.local_id().split_once(':').is_some_and(|(server, room)| is_id(server) && is_id(room))
            }
            None => false,
        };
        if !fits {
            return wrong(
                "write the id as console:name, slack:workspace:channel or discord:guild:channel, with ids, such as \
                 console:ops or slack:T024BE7LD:C061EG9SL"
                    .into(),
            );
        }
        if self.groups.as_ref().is_some_and(BTreeSet::is_empty) {
            return wrong(
                "groups = [] means that nobody is in the room; name groups of the policy file, or remove \
                 `groups` for everybody"
                    .into(),
            );
        }
        let named = self.cluster.iter().chain(self.notice_clusters.iter().flatten());
        for cluster in named {
            if !clusters.contains(cluster.as_str()) {
                return wrong(format!("there is no [[cluster]] named {cluster}"));
            }
        }
        for command in self.commands.iter().flatten() {
            if !grammar.is_command(command) {
                return wrong(format!("there is no command {command}; `petrel docs commands` lists them"));
            }
        }
        Ok(())
    }
}
