//! Tests what counts as a storm, and that a flood delays no other namespace.

use crate::forged::healing::store_batch;
use crate::support::{firing, fresh, incident_update, opened};
use jiff::SignedDuration;
use ledger::{AlertUpdate, BatchChanges, BatchKeys};
use model::event::{Event, Severity};
use model::examples::at;
use model::incident::Group;

#[tokio::test]
async fn only_recent_bad_health_counts_towards_a_storm() {
    let (ledger, _) = fresh("storm_unhealthy").await;
    for (name, source, began) in [
        ("crashing", "kubernetes/prod", 0),
        ("failing", "verdicts/prod", -600),
        ("standing", "kubernetes/prod", -7200),
        ("warned", "alertmanager", 0),
    ] {
        let (mut incident, alert) = opened(name);
        incident.times.began = at(began);
        let event = Some(Event { source: source.into(), ..firing(name) });
        let update = AlertUpdate { alert, settle_at: None, began_at: Some(at(0)), event };
        store_batch(&ledger, &[&incident], vec![update]).await;
    }
    for (second, expected) in [(1800, 2), (3300, 1), (3700, 0)] {
        let states = ledger.incidents().storm_states(at(second)).await.unwrap();
        assert_eq!((states[0].1.load.unhealthy, states[0].1.load.opened), (expected, 0), "{second}");
    }
}

#[tokio::test]
async fn a_critical_incident_overtakes_a_critical_flood_in_another_namespace() {
    let (ledger, _) = fresh("storm_overtakes").await;
    let critical = |name: String| {
        let mut incident = opened(&name).0;
        incident.severity = Severity::CRITICAL;
        incident
    };
    let mut unrelated = critical("payments".into());
    let Group::Workload { namespace, .. } = &mut unrelated.group else { panic!("a workload") };
    *namespace = Some("bank".into());
    let flood = (0..100).map(|number| incident_update(&critical(format!("web-{number}")))).collect();
    for (second, incidents) in [(0, flood), (30, vec![incident_update(&unrelated)])] {
        let changes = BatchChanges { incidents, ..BatchChanges::default() };
        ledger.incidents().apply_event_batch(&BatchKeys::default(), at(second), |_| changes).await.unwrap();
    }
    let claimed =
        ledger.incidents().claim_incidents(1, &[], None, SignedDuration::from_secs(15), at(31)).await;
    assert_eq!(claimed.unwrap().claimed[0].0.id, unrelated.id);
}
