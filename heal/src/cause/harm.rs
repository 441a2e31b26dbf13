//! Decides which alerts a change can explain. Teams release several times a day, so most alerts
//! begin shortly after some change.

use crate::rules::Symptom;
use jiff::SignedDuration;
use model::event::{Event, Origin, Severity};
use model::incident::{Cause, Handling, Harm};

/// The clocks of Prometheus and of the API server can differ by this much.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(10);

/// Whether the alert itself says that a workload serves badly, or that its pods fail.
pub fn reports_harm(event: &Event) -> bool {
    event.severity == Severity::CRITICAL
        || event.is_from_watcher()
        || event.source.starts_with(crate::verdict::SOURCE)
        || event.origin == Origin::Log
        || names_harm(&event.name)
}

/// Whether the name of an alert speaks of errors, latency, or pods that fail.
pub fn names_harm(alert: &str) -> bool {
    Harm::of(alert).is_some_and(|harm| harm != Harm::Node)
}

/// Returns an alert with the cause of its incident, if that cause explains the alert. A change
/// explains only later alerts: the one whose cause Petrel has looked for, and those that report harm.
pub fn symptom<'a>(event: &'a Event, handling: &'a Handling) -> Symptom<'a> {
    let is_diagnosed = handling.diagnosis.as_ref().is_some_and(|one| one.alert == Some(event.fingerprint));
    let explains = |cause: &&Cause| match &cause.finding.change {
        Some(change) if cause.own_change().is_some() || cause.restorable().is_some() => {
            event.started.duration_since(change.at) >= -CLOCK_SKEW && (is_diagnosed || reports_harm(event))
        }
        _ => true,
    };
    let is_outdated = handling.diagnosis.as_ref().is_some_and(|one| one.is_outdated);
    Symptom { event, cause: handling.cause().filter(explains).filter(|_| !is_outdated) }
}
