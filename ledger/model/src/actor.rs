//! Identities and people.

use crate::Platform;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// An identity on one platform: `slack:T1:U2`, `discord:G1:U2`, `console:ann`, `api:ci`,
/// `agent:claude`, `kubernetes:prod-eu:ann`, `alert:HighCPU`, `schedule:nightly`,
/// `forecast:checkout`. It consists of immutable ids, never of display names.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Actor(String);

#[derive(Debug, thiserror::Error)]
#[error("'{0}' is not an actor; write kind:name, such as console:ann or slack:T1:U2")]
pub struct NotAnActor(String);

impl Actor {
    /// The platform or source of the identity, such as `slack`, `api` or `alert`.
    pub fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    /// Whether this is an AI agent.
    pub fn is_agent(&self) -> bool {
        self.kind() == "agent"
    }

    /// Returns true for an identity that signs in with OpenID Connect.
    pub fn is_from_provider(&self) -> bool {
        matches!(self.kind(), "oidc" | "email")
    }

    /// Returns where a person uses this identity, or `None` for a machine's.
    pub fn platform(&self) -> Option<Platform> {
        if self.is_from_provider() { Some(Platform::Console) } else { Platform::named(self.kind()) }
    }

    /// Whether this is a person in a chat or the console. Only such identities take part in links.
    pub fn is_in_chat(&self) -> bool {
        self.platform().is_some()
    }

    /// Whether this is an alert, in whose name healing rules make requests.
    pub fn is_alert(&self) -> bool {
        self.kind() == "alert"
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Actor {
    type Err = NotAnActor;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = || NotAnActor(text.chars().take(80).collect());
        let (kind, name) = text.split_once(':').ok_or_else(wrong)?;
        let kind_ok = !kind.is_empty() && kind.bytes().all(|b| b.is_ascii_lowercase());
        let name_ok = !name.is_empty() && text.len() <= 200 && name.chars().all(|c| c.is_ascii_graphic());
        if kind_ok && name_ok { Ok(Self(text.to_string())) } else { Err(wrong()) }
    }
}

impl TryFrom<String> for Actor {
    type Error = NotAnActor;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Actor> for String {
    fn from(actor: Actor) -> Self {
        actor.0
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A human. The policy file names each person once, with all identities and groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Person(pub String);

impl fmt::Display for Person {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
