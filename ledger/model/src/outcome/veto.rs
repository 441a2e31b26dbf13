//! Why Petrel may no longer send an approved change.

use crate::Person;
use serde::{Deserialize, Serialize};

/// Why Petrel may no longer send an approved change (G2, G3, G4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Veto {
    Cancelled,
    Expired,
    Frozen,
    StricterPolicy,
    /// The change could overwrite a break-glass change that its approvers have not seen.
    NewerBreakGlass,
    /// The change could overwrite the requester's own correction.
    LaterCommand,
    /// Another rebuild in the namespace has stopped halfway since the approval.
    UnfinishedRebuild,
    /// The identity that made the request no longer belongs to this person.
    RequesterLost(Person),
    MissingVote,
    /// An approval no longer counts. `step` is an `approve` step, or `None` for the request.
    ApproverLost {
        person: Person,
        step: Option<u32>,
        loss: Loss,
    },
}

/// What an approver has lost since the approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    Identity,
    Group,
    Passkey,
}
