//! Passes a takeover or a denial to a later incident, if the same problem returns.

use super::seen::Seen;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How long a takeover or a denial outlasts its incident. The fault may still be there: replacing a
/// pod ends its alert without repairing anything.
pub const INHERITANCE_WINDOW: SignedDuration = SignedDuration::from_mins(15);

/// What people decided about an incident that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inheritance {
    pub(super) taken: Option<(String, Timestamp)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) taken_for: Option<Seen>,
    pub(super) denied: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) denied_for: Option<Seen>,
    /// The names of the alerts of that incident.
    pub(super) names: BTreeSet<String>,
    pub(super) ended: Timestamp,
}

impl Inheritance {
    pub(super) fn is_valid(&self, now: Timestamp) -> bool {
        now.duration_since(self.ended) < INHERITANCE_WINDOW
    }

    /// Whether an alert of this name, which begins at `now`, means that the problem is back.
    pub(super) fn applies_to(&self, name: &str, now: Timestamp) -> bool {
        self.is_valid(now) && self.names.contains(name)
    }
}
