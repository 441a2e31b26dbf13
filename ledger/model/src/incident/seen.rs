//! What a person saw of an incident. Their silence, denial or takeover covers no more (G14).

use super::incident::Incident;
use crate::event::{Event, Severity};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The alerts and the severity on the card of an incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    pub names: BTreeSet<String>,
    pub severity: Severity,
}

impl Seen {
    pub fn of(incident: &Incident) -> Seen {
        Seen { names: incident.names.clone(), severity: incident.severity }
    }

    pub fn covers(&self, event: &Event) -> bool {
        event.severity <= self.severity && self.names.contains(&event.name)
    }
}

/// A person has denied the fix of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    pub seen: Seen,
    /// The number of healings that the incident had. 0 if it has inherited the denial.
    pub(super) healings: usize,
}
