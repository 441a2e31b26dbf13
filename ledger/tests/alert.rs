//! Tests how events change an alert.

use crate::support::firing;
use ledger::event::{Event, EventState, Origin, Severity};
use ledger::incident::Alert;
use ledger::testing::at;

#[test]
fn an_alert_remembers_when_petrel_learnt_that_it_is_critical() {
    let event = |origin, severity, started| Event { origin, severity, started: at(started), ..firing("web") };
    let (warning, critical) = (Severity::WARNING, Severity::CRITICAL);
    for (origin, first, started_again, expected) in [
        (Origin::Alert, critical, 0, 10),
        (Origin::Alert, critical, 50, 60),
        (Origin::Alert, warning, 0, 60),
        (Origin::Event, critical, 50, 10),
    ] {
        let (alert, _) = Alert::first(&event(origin, first, 0), at(10));
        let (alert, _) = alert.apply_event(&event(origin, critical, started_again), at(60));
        assert_eq!(alert.critical_since, Some(at(expected)), "{origin:?} {first} {started_again}");
    }
}

#[test]
fn a_warning_and_a_critical_alert_of_the_same_name_end_separately() {
    let fires = |severity| Event { origin: Origin::Alert, severity, started: at(0), ..firing("web") };
    let ends = |severity| Event { state: EventState::Resolved, ended: Some(at(30)), ..fires(severity) };
    let (warning, critical) = (Severity::WARNING, Severity::CRITICAL);
    let begins_late = Event { started: at(35), ..fires(warning) };
    for (events, last_at, is_firing) in [
        ([fires(critical), begins_late.clone(), ends(critical)], 60, false),
        ([begins_late, fires(critical), ends(critical)], 60, false),
        ([fires(critical), ends(warning), fires(warning)], 60, true),
        ([ends(warning), ends(warning), fires(critical)], 60, true),
        ([fires(critical), ends(warning), ends(critical)], 60, false),
        ([ends(critical), ends(warning), fires(critical)], 60, false),
        ([ends(warning), ends(critical), fires(critical)], 60, false),
        ([fires(critical), ends(critical), fires(warning)], 60, false),
        ([fires(critical), ends(critical), fires(warning)], 4 * 3600, true),
    ] {
        let (mut alert, _) = Alert::first(&fires(warning), at(0));
        for (event, received) in events.iter().zip([40, 50, last_at]) {
            (alert, _) = alert.apply_event(event, at(received));
        }
        assert_eq!(alert.firing, is_firing, "{events:?}");
    }
}
