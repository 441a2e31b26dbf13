//! Which alerts form one episode, and what people call it.
//!
//! An object can have several open incidents: an outage is one of its own, beside standing warnings.

use super::alert::Alert;
use super::group::Group;
use super::harm::{self, Harm};
use super::incident::Incident;
use super::seen::Seen;
use crate::event::Severity;
use jiff::SignedDuration;

/// Alerts that begin further apart report different problems.
pub const SAME_EPISODE: SignedDuration = SignedDuration::from_hours(1);
/// A warning that begins at most this long before an outage is its first sign, such as a log line.
const FIRST_SIGN: SignedDuration = SignedDuration::from_mins(5);

/// Why an alert belongs to an open incident. Later variants win.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Bond {
    /// The alert began with a warning, and is a warning too, or follows it closely.
    Warning,
    SameHarm,
    /// The alert began with an outage, so it is probably a symptom.
    Outage,
    SameWarning,
}

impl Alert {
    /// Whether this alert alone is an outage.
    pub fn is_harm(&self) -> bool {
        self.severity == Severity::CRITICAL || Harm::of(&self.name).is_some()
    }
}

impl Incident {
    /// Whether the incident is critical, or one of its alerts names a [`Harm`].
    pub fn is_outage(&self) -> bool {
        self.severity == Severity::CRITICAL || self.harm().is_some()
    }

    /// Returns the most specific harm that the alerts name.
    pub fn harm(&self) -> Option<Harm> {
        self.names.iter().filter_map(|name| Harm::of(name)).min()
    }

    /// Whether alerts can join the incident, and keep it open.
    pub fn holds_alerts(&self) -> bool {
        self.end.is_none() && self.harm_ended.is_none()
    }

    fn bond(&self, alert: &Alert) -> Option<Bond> {
        let is_known = self.names.contains(&alert.name) && alert.severity <= self.severity;
        let distance = alert.since.duration_since(self.times.began).abs();
        let began_together = distance <= SAME_EPISODE;
        let bonds = [
            (is_known && !alert.is_harm(), Bond::SameWarning),
            (began_together && self.is_outage(), Bond::Outage),
            (is_known, Bond::SameHarm),
            (began_together && !alert.is_harm() || distance <= FIRST_SIGN, Bond::Warning),
        ];
        bonds.into_iter().find(|(holds, _)| *holds && self.holds_alerts()).map(|(_, bond)| bond)
    }

    /// Returns the open incident that a new alert joins, or else the ended one that its own incident
    /// inherits from. `known` are the incidents of its object.
    pub fn for_alert<'a>(known: &[&'a Incident], alert: &Alert) -> Option<&'a Incident> {
        let bound = known.iter().filter_map(|one| Some((one.bond(alert)?, *one)));
        let open = bound.max_by_key(|(bond, one)| (*bond, one.times.began, one.id)).map(|(_, one)| one);
        let ended = known.iter().copied().filter(|one| one.end.is_some());
        open.or_else(|| ended.max_by_key(|one| (one.names.contains(&alert.name), one.ended_at(), one.id)))
    }

    /// Lets a new incident know that a person works on another open incident of its object. Rules
    /// then only propose their fixes.
    pub fn beside(mut self, known: &[&Incident]) -> Incident {
        let taken = known.iter().find(|other| other.end.is_none() && other.taken.is_some());
        if let Some(other) = taken.filter(|_| self.taken.is_none()) {
            self.taken.clone_from(&other.taken);
            self.taken_for = other.taken_for.clone().or_else(|| Some(Seen::of(other)));
        }
        self
    }

    /// Says what is wrong and where: `shop/api keeps crashing`. An alert that Petrel does not know
    /// speaks for itself: `QueueFull at shop/Deployment api`.
    pub fn title(&self) -> String {
        match (self.sentence(), self.group.namespace()) {
            (Some(sentence), Some(namespace)) => format!("{namespace}/{sentence}").replace('`', "'"),
            (Some(sentence), None) => sentence,
            (None, _) => format!("{} at {}", self.problem(), self.group.place()),
        }
    }

    /// Like [`Incident::title`], for where the place is shown anyway.
    pub fn problem(&self) -> String {
        self.sentence().unwrap_or_else(|| {
            let names = self.names.iter();
            let first = names.min_by_key(|name| self.later_alerts.iter().any(|(_, later)| later == *name));
            match first.filter(|_| self.names.len() > 2) {
                Some(first) => {
                    format!("{} and {} more alerts", first.replace('`', "'"), self.names.len() - 1)
                }
                None => self.alert_names(),
            }
        })
    }

    fn sentence(&self) -> Option<String> {
        let words = harm::words(|name| self.names.contains(name), self.harm().is_some())?;
        let object = match &self.group {
            Group::Workload { workload, .. } => workload.name.clone(),
            Group::Object { object, .. } => object.name.clone(),
            Group::Node { node, .. } => format!("Node {node}"),
            Group::Name { .. } => return None,
        };
        Some(format!("{object} {words}").replace('`', "'"))
    }
}
