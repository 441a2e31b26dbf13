//! The labels of a card's fields, and the fields that need an extra permission.

use crate::access::guard::GuardedPart;
use serde::Serialize;

ledger::names! {
    /// A field that needs an extra permission, with its label. A stored card identifies the field
    /// only by its label, because earlier versions of Petrel read a field as a pair of texts.
    ///
    /// Do not change a label: during an upgrade, the previous version would show the field to
    /// everybody.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
    pub enum GuardedField {
        /// The pod of the shown log lines.
        LogOf = "Log of",
        Fix = "Fix",
        WhyFixesStopped = "Why fixes stopped",
        ChangedBefore = "Changed shortly before",
        ChangedSince = "Changed since",
        HelpedBefore = "Helped before",
        /// Another request for the same target that waits for approval.
        EarlierRequest = "Earlier request",
        /// The person who has taken over the incident of a fix that waits for approval.
        TakenOver = "Taken over",
        /// The Kubernetes warning events of a workload that a request verifies.
        Warnings = "Kubernetes warnings",
    }
}

impl GuardedField {
    /// Returns the field with this label, or `None` if the field needs no extra permission.
    pub(super) fn of(label: &str) -> Option<GuardedField> {
        // Cards of earlier versions have this label.
        if label == "Reason" {
            return Some(GuardedField::WhyFixesStopped);
        }
        GuardedField::named(label)
    }

    pub(super) fn part(self) -> GuardedPart {
        match self {
            GuardedField::LogOf => GuardedPart::Log,
            GuardedField::Warnings => GuardedPart::Events,
            GuardedField::Fix | GuardedField::WhyFixesStopped => GuardedPart::Fix,
            GuardedField::ChangedBefore
            | GuardedField::ChangedSince
            | GuardedField::HelpedBefore
            | GuardedField::EarlierRequest
            | GuardedField::TakenOver => GuardedPart::Past,
        }
    }

    /// Whether a reader needs the field to decide what to do.
    pub(super) fn is_key_field(self) -> bool {
        !matches!(self, GuardedField::LogOf | GuardedField::Fix)
    }
}

pub const IMPACT: &str = "Impact";
pub const WARNING: &str = "Warning";
pub const STARTS: &str = "Starts";
pub const WHY: &str = "Why";
pub const REQUESTED_BY: &str = "Requested by";
pub const ERROR_BUDGET: &str = "Error budget";
pub const ON_CALL_NOW: &str = "On call now";
pub const CAN_APPROVE: &str = "Can approve";
/// Labels of the fields that approvers need for their decision.
pub(super) const KEY_FIELDS: [&str; 8] =
    [IMPACT, WARNING, STARTS, WHY, REQUESTED_BY, ERROR_BUDGET, ON_CALL_NOW, CAN_APPROVE];
