//! Tests where Petrel spends its time: little on quiet incidents, and first on critical alerts.

use super::{Simulation, alert_labels};
use crate::environment;
use heal::intake::{AllowedClusters, IntakeContext, alertmanager};
use heal::react::reconciler;
use jiff::SignedDuration;
use ledger::NewEvent;
use model::event::Severity;
use serde_json::json;

/// Handles the incidents that are due. Returns their number.
async fn look(sim: &Simulation) -> usize {
    let lease = SignedDuration::from_secs(30);
    let due =
        sim.app.ledger.incidents().claim_incidents(10, &[], None, lease, sim.now).await.unwrap().claimed;
    for incident in &due {
        reconciler::reconcile(&sim.app.healer, incident.clone(), sim.now).await.unwrap();
    }
    due.len()
}

#[tokio::test]
async fn an_old_incident_without_a_rule_rests_until_the_rules_change_and_delays_no_later_alert() {
    let mut sim = Simulation::new("resting").await;
    sim.fail_healings().await;
    let fire = async |sim: &Simulation, name: &str| {
        let mut labels = alert_labels("dead");
        labels["alertname"] = name.into();
        let alerts = json!([{"status": "firing", "startsAt": sim.now, "labels": labels}]);
        environment::report(&sim.app, alerts, sim.now).await;
    };
    fire(&sim, "Other").await;
    sim.advance_minutes(600);
    let mut looks = 0;
    for _ in 0..45 {
        looks += look(&sim).await;
        sim.advance_minutes(1);
    }
    assert_eq!(looks, 2);
    sim.app.ledger.incidents().wake_resting(sim.now).await.unwrap();
    assert_eq!((look(&sim).await, look(&sim).await), (1, 0));
    fire(&sim, "Sick").await;
    assert_eq!(sim.reconciled_incident().await.0.healings.len(), 1);
}

#[tokio::test]
async fn incidents_without_a_rule_rest_longer_among_many_that_are_as_severe() {
    let mut sim = Simulation::new("resting_many").await;
    let alert = |nth: usize| {
        let severity = if nth == 0 { "critical" } else { "warning" };
        let labels = json!({"alertname": format!("Other{nth}"), "severity": severity});
        json!({"status": "firing", "startsAt": sim.now, "labels": labels})
    };
    environment::report(&sim.app, (0..50).map(alert).collect(), sim.now).await;
    let mut looks = Vec::new();
    for _ in 0..3 {
        let mut count = 0;
        while let due @ 1.. = look(&sim).await {
            count += due;
        }
        looks.push(count);
        sim.now += SignedDuration::from_secs(90);
    }
    assert_eq!(looks, [50, 1, 50]);
}

#[tokio::test]
async fn a_critical_alert_overtakes_a_burst_with_its_earlier_events() {
    let sim = Simulation::new("resting_burst").await;
    let alert = |name: String, severity: &str| json!({"status": "firing", "startsAt": sim.now, "labels": {"alertname": name, "severity": severity}});
    let mut alerts = Vec::from_iter((0..20).map(|nth| alert(format!("Noise{nth}"), "warning")));
    alerts.extend(["warning", "critical"].map(|severity| alert("Down".into(), severity)));
    let body = json!({"version": "4", "alerts": alerts}).to_string();
    let context = IntakeContext { scope: AllowedClusters::Any(None), received: sim.now };
    let events = alertmanager::read(body.as_bytes(), context).unwrap().events.into_iter().enumerate();
    let events = Vec::from_iter(events.map(|(nth, event)| NewEvent { key: nth.to_string(), event }));
    sim.app.ledger.signals().receive_events("test", &events, sim.now).await.unwrap();
    let waiting = sim.app.ledger.signals().waiting_events(4, sim.now).await.unwrap();
    let batch = Vec::from_iter(waiting.into_iter().filter_map(|one| one.event));
    assert_eq!(
        Vec::from_iter(batch.iter().map(|one| one.name.as_str())),
        ["Noise0", "Noise1", "Down", "Down"]
    );
    assert_eq!((batch[2].severity, batch[3].severity), (Severity::WARNING, Severity::CRITICAL));
}
