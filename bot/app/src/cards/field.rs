//! The fields of a card. Labels are only for display. Attributes decide who sees a field and how.

use crate::access::guard::GuardedPart;
use crate::shown::Shown;
use serde::{Deserialize, Serialize};

/// A labelled value on a card.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CardField {
    pub label: String,
    pub value: Shown,
    pub attributes: FieldAttributes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FieldAttributes {
    /// Readers see the field only if they have the permission for this part of the card.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<GuardedPart>,
    /// A reader needs the field to decide what to do.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_key: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<FieldRole>,
}

/// Why an interface may draw a field in a special way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FieldRole {
    /// What a request changes, and its risk.
    Impact,
    Warning,
    /// The console shows a planned time with its time zone, because `--at` uses the policy's zone,
    /// which may differ from the reader's.
    PlannedTime,
    /// The changes that may have caused an incident.
    LikelyCause,
    /// The label is a heading, and the lines of the value take the whole width below it.
    Section,
    /// Which rule has requested a fix, and why. The card of its incident begins with the same facts.
    Origin,
}

impl CardField {
    /// Returns a field that every reader of the card sees.
    pub fn new(label: &str, value: impl Into<Shown>) -> CardField {
        CardField { label: label.into(), value: value.into(), attributes: FieldAttributes::default() }
    }

    /// Returns a field that every reader of the card sees, and needs to decide what to do.
    pub fn key(label: &str, value: impl Into<Shown>) -> CardField {
        let attributes = FieldAttributes { is_key: true, ..FieldAttributes::default() };
        CardField { attributes, ..CardField::new(label, value) }
    }

    /// Returns a field whose value is Petrel's own words. See [`Shown::own`].
    pub fn own((label, value): (String, String)) -> CardField {
        CardField::new(&label, Shown::own(value))
    }

    pub fn with_role(mut self, role: FieldRole) -> CardField {
        self.attributes.role = Some(role);
        self
    }

    pub fn has_role(&self, role: FieldRole) -> bool {
        self.attributes.role == Some(role)
    }

    /// Whether the field stands above the buttons of a fix. The problem and its cause already take half of
    /// a phone's screen, so only the impact and reasons to hesitate do.
    pub fn precedes_buttons_of_fix(&self) -> bool {
        let FieldAttributes { part, is_key, role } = &self.attributes;
        let is_urgent = matches!(role, Some(FieldRole::Impact | FieldRole::Warning | FieldRole::PlannedTime));
        *is_key && (is_urgent || part.is_some())
    }

    pub(super) fn is_in(&self, part: GuardedPart) -> bool {
        self.attributes.part == Some(part)
    }
}

model::names! {
    /// A field that needs an extra permission, with its label.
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
        /// Another request that changes the same fields.
        Conflict = "Conflict",
        /// The person who has taken over the incident of a fix that waits for approval.
        TakenOver = "Taken over",
        /// The Kubernetes warning events of a workload that a request verifies.
        Warnings = "Kubernetes warnings",
        /// The other incidents that the card of an incident stands for.
        SameCause = "Also affected",
        /// The fixes in the summary of an incident.
        Tried = "Tried",
    }
}

impl GuardedField {
    pub(super) fn part(self) -> GuardedPart {
        match self {
            GuardedField::LogOf => GuardedPart::Log,
            GuardedField::Warnings => GuardedPart::Events,
            GuardedField::SameCause => GuardedPart::Symptoms,
            GuardedField::Fix | GuardedField::WhyFixesStopped => GuardedPart::Fix,
            GuardedField::ChangedBefore
            | GuardedField::ChangedSince
            | GuardedField::HelpedBefore
            | GuardedField::Tried
            | GuardedField::EarlierRequest
            | GuardedField::Conflict
            | GuardedField::TakenOver => GuardedPart::Past,
        }
    }

    pub(super) fn attributes(self) -> FieldAttributes {
        let role = match self {
            GuardedField::ChangedBefore => Some(FieldRole::LikelyCause),
            GuardedField::Conflict | GuardedField::TakenOver => Some(FieldRole::Warning),
            _ => None,
        };
        let is_key = !matches!(self, GuardedField::LogOf | GuardedField::Fix);
        FieldAttributes { part: Some(self.part()), is_key, role }
    }
}
