//! Messages about incidents for chat rooms.
//! The card of an incident is not one of them, because it is drawn from the incident.

use ledger::incident::Incident;
use serde::{Deserialize, Serialize};

/// A message for a chat room. The crate `bot` draws it as a card.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "healing", rename_all = "snake_case")]
pub enum HealingNotice {
    /// People must look at an incident now.
    Escalation {
        incident: Incident,
        why: String,
        /// The earlier healing attempts, one line for each.
        history: Vec<String>,
    },
    /// The message of a `notify` step in a rule.
    Message {
        incident: Incident,
        rule: String,
        text: Option<String>,
    },
    StormBegan {
        cluster: String,
    },
    StormEnded {
        cluster: String,
    },
}
