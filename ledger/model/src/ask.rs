//! The input of a request.

use crate::{Actor, Person, RoomId, Target};
use jiff::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

/// What somebody asked for, before planning.
#[derive(Clone, Debug, PartialEq)]
pub struct Ask {
    /// The idempotency key of the caller. Submitting it again returns the same request.
    pub key: String,
    pub actor: Actor,
    /// The name of the person behind the identity. For a machine, the name of the machine.
    pub person: Person,
    /// The person's groups that come only from the identity provider. The request keeps a copy,
    /// because the person's session can end before the run starts. Never show these groups.
    pub oidc_groups: Vec<String>,
    /// The labels of the cluster when the policy decided about the current plan. `None` if an
    /// earlier version of Petrel stored that plan.
    pub cluster_labels: Option<BTreeMap<String, String>>,
    /// The name of the healing rule that made the request. `None` also if an earlier version of
    /// Petrel stored the request.
    pub healing_rule: Option<String>,
    /// The chat room that shows the card first. `None` for the API.
    pub room: Option<RoomId>,
    /// The command as the person typed it.
    pub line: String,
    pub action: String,
    pub parameters: Value,
    pub target: Target,
    pub why: Option<String>,
    /// The number of the ticket that explains the change.
    pub ticket: Option<String>,
    /// Whether the person used `break-glass`, for which the policy has special rules.
    pub break_glass: bool,
    /// Whether to plan and show the change without executing it.
    pub dry_run: bool,
    /// Why a person must approve the request even if the policy allows it. For example, Petrel
    /// proposed it during an alert storm.
    pub approval_reason: Option<String>,
    /// The planned start. The run must start within [`crate::APPROVAL_LASTS_S`] after this time.
    pub not_before: Option<Timestamp>,
    /// When the person sent the chat message, created the `Operation`, or typed the command with
    /// `--then`. That can be long before Petrel creates the request.
    pub sent_at: Option<Timestamp>,
}

impl Ask {
    /// Returns the request that this one undoes.
    pub fn undoes(&self) -> Option<crate::RequestId> {
        self.parameters["request"].as_str().filter(|_| self.action == crate::action_name::UNDO)?.parse().ok()
    }

    /// Returns the name of the person who started the pipeline that asks for an approval.
    pub fn started_by(&self) -> Option<&str> {
        self.parameters["started_by"].as_str()
    }

    /// Returns the action that an undo reverses, or `None` if this is no undo.
    pub fn reverses(&self) -> Option<&str> {
        self.parameters["reverses"].as_str().filter(|_| self.action == crate::action_name::UNDO)
    }

    /// Returns the action for rules, freezes and caps. An undo counts as the action that it reverses.
    pub fn judged_action(&self) -> &str {
        self.reverses().unwrap_or(&self.action)
    }

    /// Returns true if both ask for the same change. Ignores the requester and the reason.
    /// The caller must compare the targets, because only planning resolves them.
    pub fn is_same_change(&self, other: &Ask) -> bool {
        self.action == other.action
            && self.parameters == other.parameters
            && self.not_before == other.not_before
            && self.break_glass == other.break_glass
            && self.dry_run == other.dry_run
    }

    /// Creates an `Ask` without options. The gate later sets the person behind the actor.
    pub fn new(key: String, actor: Actor, action: &str, target: Target) -> Ask {
        Ask {
            key,
            person: Person(actor.to_string()),
            oidc_groups: Vec::new(),
            cluster_labels: None,
            healing_rule: None,
            actor,
            room: None,
            line: String::new(),
            action: action.to_string(),
            parameters: serde_json::json!({}),
            target,
            why: None,
            ticket: None,
            break_glass: false,
            dry_run: false,
            approval_reason: None,
            not_before: None,
            sent_at: None,
        }
    }
}
