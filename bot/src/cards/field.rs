//! The labels of a card's fields, and the fields that need an extra permission.

use crate::access::guard::GuardedPart;

/// A field that needs an extra permission. A stored card identifies the field only by its label,
/// because earlier versions of Petrel read a field as a pair of texts and hide it by its label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuardedField {
    /// The pod of the shown log lines.
    LogOf,
    Fix,
    WhyFixesStopped,
    ChangedBefore,
    ChangedSince,
    HelpedBefore,
    /// Another request for the same target that waits for approval.
    EarlierRequest,
    /// The person who has taken over the incident of a fix that waits for approval.
    TakenOver,
    /// The Kubernetes warning events of a workload that a request verifies.
    Warnings,
}

impl GuardedField {
    /// Do not change a label: during an upgrade, the previous version would show the field to
    /// everybody.
    pub(super) fn label(self) -> &'static str {
        match self {
            GuardedField::LogOf => "Log of",
            GuardedField::Fix => "Fix",
            GuardedField::WhyFixesStopped => "Why fixes stopped",
            GuardedField::ChangedBefore => "Changed shortly before",
            GuardedField::ChangedSince => "Changed since",
            GuardedField::HelpedBefore => "Helped before",
            GuardedField::EarlierRequest => "Earlier request",
            GuardedField::Warnings => "Kubernetes warnings",
            GuardedField::TakenOver => TAKEN_OVER,
        }
    }

    /// Returns the field with this label, or `None` if the field needs no extra permission.
    pub(super) fn of(label: &str) -> Option<GuardedField> {
        use GuardedField::*;
        // Cards of earlier versions have this label.
        if label == "Reason" {
            return Some(WhyFixesStopped);
        }
        let all = [
            LogOf,
            Fix,
            WhyFixesStopped,
            ChangedBefore,
            ChangedSince,
            HelpedBefore,
            EarlierRequest,
            TakenOver,
            Warnings,
        ];
        all.into_iter().find(|field| field.label() == label)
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
pub const TAKEN_OVER: &str = "Taken over";
pub const STARTS: &str = "Starts";
pub const WHY: &str = "Why";
pub const REQUESTED_BY: &str = "Requested by";
pub const ERROR_BUDGET: &str = "Error budget";
pub const ON_CALL_NOW: &str = "On call now";
pub const CAN_APPROVE: &str = "Can approve";
/// Labels of the fields that approvers need for their decision.
pub(super) const KEY_FIELDS: [&str; 8] =
    [IMPACT, WARNING, STARTS, WHY, REQUESTED_BY, ERROR_BUDGET, ON_CALL_NOW, CAN_APPROVE];
