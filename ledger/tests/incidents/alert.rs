//! Tests how events change an alert, and how workers claim the incidents of a burst of alerts.

use crate::support::{firing, fresh, incident_update, opened, owner, write};
use jiff::SignedDuration;
use ledger::{BatchChanges, BatchKeys, CLAIMS_PER_CLUSTER};
use model::event::{Event, EventState, Origin, Severity};
use model::examples::at;
use model::incident::Alert;
use std::collections::BTreeSet;
use std::time::Duration;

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

#[tokio::test]
async fn after_quiet_times_a_burst_is_claimed_at_once_and_its_critical_incident_first() {
    let (ledger, owner_url) = fresh("alert_burst").await;
    let quiet_times = "alter table incident set (autovacuum_enabled = off);
        insert into incident (id, group_key, cluster, doc, handling, opened_at, due_at, ended_at, signature)
        select gen_random_uuid(), n, 'prod', json_build_object('pad', repeat('x', 400)), '{}', now(), now(), now(), 'x'
        from generate_series(1, 20000) n;
        analyze";
    write(&owner(&owner_url).await, quiet_times).await;
    let mut critical = opened("payments").0;
    critical.severity = Severity::CRITICAL;
    let burst = (0..5_000).map(|number| incident_update(&opened(&format!("web-{number}")).0)).collect();
    for (second, incidents) in [(0, burst), (30, vec![incident_update(&critical)])] {
        let changes = BatchChanges { incidents, ..BatchChanges::default() };
        ledger.incidents().apply_event_batch(&BatchKeys::default(), at(second), |_| changes).await.unwrap();
    }
    // A claim takes milliseconds. With nested loops, it takes minutes.
    let claim = async |limit| {
        let claim =
            ledger.incidents().claim_incidents(limit, &[], None, SignedDuration::from_secs(15), at(31));
        let claimed = tokio::time::timeout(Duration::from_secs(20), claim).await.expect("an answer in time");
        claimed.unwrap().claimed.into_iter().map(|(incident, _)| incident.id).collect::<Vec<_>>()
    };
    assert_eq!(claim(1).await, [critical.id]);
    for _ in 0..10 {
        let claimed = futures::future::join_all([claim(32), claim(32), claim(32)]).await.concat();
        assert!(claimed.len() >= CLAIMS_PER_CLUSTER);
        assert_eq!(claimed.iter().collect::<BTreeSet<_>>().len(), claimed.len(), "each incident once");
    }
}
