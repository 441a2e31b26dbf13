//! The state of one alert: active or not, flapping or not.

use crate::IncidentId;
use crate::event::{Event, EventState, Fingerprint, Origin, Severity, Subject};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// How long an alert of Alertmanager or Grafana can outlive its problem. Rules such as
/// `KubePodCrashLooping` look back five minutes, and Alertmanager reports an end only with its next
/// `group_interval`, by default up to five minutes later.
pub const ALERT_LAG: SignedDuration = SignedDuration::from_mins(10);
/// If Alertmanager or Grafana report an alert as firing this long after its end, it still fires.
const MAX_DELAY: SignedDuration = SignedDuration::from_hours(1);
/// An alert is flapping if it changes between firing and resolved this many times within
/// [`WINDOW`].
const FLAP_THRESHOLD: usize = 6;
const WINDOW: SignedDuration = SignedDuration::from_mins(30);
/// Flapping ends when the state has not changed for this long.
const SETTLE_AFTER: SignedDuration = SignedDuration::from_mins(15);
/// Maximum number of state changes that Petrel remembers per alert.
const MAX_TURNS: usize = 64;

/// An ongoing problem that a source reports, such as an alert of Alertmanager or a problem in a
/// watched cluster. An episode lasts from "firing" to "resolved".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    pub fingerprint: Fingerprint,
    pub origin: Origin,
    pub name: String,
    pub subject: Subject,
    /// The highest severity of this episode.
    pub severity: Severity,
    /// The highest severity since the alert last began to fire. Unlike `severity`, it starts anew
    /// while the alert flaps. `None` if an earlier version of Petrel stored the alert.
    pub firing_severity: Option<Severity>,
    /// The state that the sender reported last.
    pub firing: bool,
    /// When the alert last began to fire with its highest severity.
    pub since: Timestamp,
    /// When the alert was last resolved, for recognising late events. If the sender reported no end
    /// time, this is the time when the alert last began to fire.
    pub until: Option<Timestamp>,
    /// Number of received events, including repetitions.
    pub reports: u64,
    /// When Petrel last received an event about the alert. `None` if an earlier version of Petrel
    /// stored the alert.
    pub reported_at: Option<Timestamp>,
    /// When Petrel received the first critical event of this episode, which can be long after
    /// `since`. `None` if there was none, or if an earlier version of Petrel received it.
    pub critical_since: Option<Timestamp>,
    /// Whether the state changes often. A flapping alert counts as active, whatever the last event
    /// says.
    pub flapping: bool,
    /// Times of recent state changes, oldest first.
    pub turns: Vec<Timestamp>,
    /// The incident that the alert belongs to, or last belonged to.
    pub incident: Option<IncidentId>,
}

/// How an event changed the state of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertChange {
    /// The alert became active.
    Began,
    /// The alert is still active.
    Again,
    /// The alert is still active, with a higher severity.
    Worse,
    Over,
    /// The sender has stopped repeating the alert. Nobody knows whether its problem has ended.
    Expired,
    /// The event says "resolved", but the alert flaps. It counts as active until the flapping ends.
    Flaps,
    /// The event is old or changes nothing.
    Stale,
}

impl Alert {
    /// The annotation of the event with which Petrel ends an expired alert.
    pub const EXPIRED: &str = "petrel_expired";
    /// The annotation of the event with which Petrel gives an alert a new incident after its outage.
    pub const OUTLASTS: &str = "petrel_outlasts";

    /// Creates an alert from its first event. An event that says "resolved" begins no episode.
    pub fn first(event: &Event, now: Timestamp) -> (Alert, AlertChange) {
        let firing = event.state == EventState::Firing;
        let alert = Alert {
            fingerprint: event.fingerprint,
            origin: event.origin,
            name: event.name.clone(),
            subject: event.subject.clone(),
            severity: event.severity,
            firing_severity: Some(event.severity),
            firing,
            since: event.started,
            until: event.ended,
            reports: 1,
            reported_at: Some(now),
            critical_since: (event.severity == Severity::CRITICAL).then_some(now),
            flapping: false,
            turns: if firing { vec![now] } else { Vec::new() },
            incident: None,
        };
        (alert, if firing { AlertChange::Began } else { AlertChange::Stale })
    }

    /// Whether the alert counts as active for its incident.
    pub fn is_active(&self) -> bool {
        self.firing || self.flapping
    }

    /// Applies an event. Events may arrive twice, late, and in the wrong order.
    pub fn apply_event(mut self, event: &Event, now: Timestamp) -> (Alert, AlertChange) {
        self.reports = self.reports.saturating_add(1);
        self.reported_at = Some(now);
        match event.state {
            EventState::Firing if self.is_late_copy(event, now) => (self, AlertChange::Stale),
            EventState::Firing if self.firing => {
                let worse = event.severity > self.severity;
                // Only Alertmanager and Grafana keep the start time when they repeat an alert.
                let has_begun_again = self.origin == Origin::Alert && event.started > self.since;
                if event.severity == Severity::CRITICAL && (worse || has_begun_again) {
                    self.critical_since = Some(now);
                }
                // Keep the latest start time of the highest severity, because only its end counts.
                // The alert may have ended and begun again without an event about its end.
                self.since = match self.compare_severity(event) {
                    Some(Ordering::Less) => self.since,
                    Some(Ordering::Greater) => event.started,
                    Some(Ordering::Equal) | None => self.since.max(event.started),
                };
                self.severity = self.severity.max(event.severity);
                self.firing_severity = self.firing_severity.max(Some(event.severity));
                (self, if worse { AlertChange::Worse } else { AlertChange::Again })
            }
            EventState::Firing => {
                let was_active = self.is_active();
                let if_critical = (event.severity == Severity::CRITICAL).then_some(now);
                self.critical_since = self.critical_since.filter(|_| was_active).or(if_critical);
                if !was_active {
                    self.subject = event.subject.clone();
                }
                self.firing = true;
                self.firing_severity = Some(event.severity);
                self.since = event.started;
                self.severity = if was_active { self.severity.max(event.severity) } else { event.severity };
                self.record_transition(now, if was_active { AlertChange::Again } else { AlertChange::Began })
            }
            EventState::Resolved if !self.firing => {
                // The end of a later episode can arrive before its start.
                if self.origin == Origin::Event {
                    self.until = self.until.max(event.ended);
                }
                self.firing_severity = self.firing_severity.max(Some(event.severity));
                (self, AlertChange::Stale)
            }
            // The end of a warning does not end the critical alert of the same name.
            EventState::Resolved if self.compare_severity(event) == Some(Ordering::Less) => {
                (self, AlertChange::Stale)
            }
            // Ignore a late event that ends an earlier episode.
            EventState::Resolved if event.ended.is_some_and(|ended| ended < self.since) => {
                (self, AlertChange::Stale)
            }
            EventState::Resolved => {
                self.firing = false;
                self.firing_severity = self.firing_severity.max(Some(event.severity));
                self.until = event.ended.or(Some(self.since));
                let has_expired = event.annotations.contains_key(Alert::EXPIRED);
                self.record_transition(
                    now,
                    if has_expired { AlertChange::Expired } else { AlertChange::Over },
                )
            }
        }
    }

    /// Whether a firing event belongs to an episode that has ended.
    fn is_late_copy(&self, event: &Event, now: Timestamp) -> bool {
        let Some(until) = self.until.filter(|until| !self.firing && event.started < *until) else {
            return false;
        };
        // A watcher reports in order. An earlier time means that the clock of a node was set back.
        if event.is_from_watcher() {
            return false;
        }
        // A finding in logs ends when no records arrive. Late records then begin a new one.
        if self.origin == Origin::Log && event.started > self.since {
            return false;
        }
        // Another rule or another replica of Prometheus can still fire under the same fingerprint.
        let is_repetition = self.origin == Origin::Alert && now.duration_since(until) > MAX_DELAY;
        !is_repetition && self.compare_severity(event) != Some(Ordering::Greater)
    }

    /// Whether the alert also fires with a higher severity than that of `event`.
    pub fn has_higher_severity_than(&self, event: &Event) -> bool {
        self.compare_severity(event) == Some(Ordering::Less)
    }

    /// Compares the severity of an event with `firing_severity`. Only for Alertmanager and Grafana,
    /// which report the beginning and the end of each severity separately.
    fn compare_severity(&self, event: &Event) -> Option<Ordering> {
        let firing = self.firing_severity.filter(|_| self.origin == Origin::Alert)?;
        Some(event.severity.cmp(&firing))
    }

    /// Records that the alert began or ended, and detects flapping. Returns `change`.
    /// If the alert is flapping, replaces `Over` with `Flaps` or `Again`.
    fn record_transition(mut self, now: Timestamp, change: AlertChange) -> (Alert, AlertChange) {
        self.turns.retain(|turn| now.duration_since(*turn) < WINDOW);
        if self.turns.len() == MAX_TURNS {
            self.turns.remove(0);
        }
        self.turns.push(now);
        let was_flapping = self.flapping;
        self.flapping |= self.turns.len() >= FLAP_THRESHOLD;
        let change = match change {
            AlertChange::Over | AlertChange::Expired if was_flapping => AlertChange::Again,
            AlertChange::Over | AlertChange::Expired if self.flapping => AlertChange::Flaps,
            other => other,
        };
        (self, change)
    }

    /// Returns the time at which the alert stops flapping if its state does not change again.
    pub fn settles_at(&self) -> Option<Timestamp> {
        let last = self.turns.last().filter(|_| self.flapping)?;
        Some(last.saturating_add(SETTLE_AFTER).unwrap_or(Timestamp::MAX))
    }

    /// Ends flapping if the state has not changed for a while. Pass the returned change to
    /// [`super::Incident::apply_change`].
    pub fn settle(mut self, now: Timestamp) -> (Alert, Option<AlertChange>) {
        let quiet = self.turns.last().is_none_or(|last| now.duration_since(*last) >= SETTLE_AFTER);
        if !self.flapping || !quiet {
            return (self, None);
        }
        self.flapping = false;
        self.turns.clear();
        let change = if self.firing { AlertChange::Again } else { AlertChange::Over };
        (self, Some(change))
    }
}
