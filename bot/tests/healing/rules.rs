//! Tests when a rule acts, stops acting and finishes.

use super::{POLICY, Simulation, alert_labels, folder_with_rule, heal_config};
use crate::environment::{self, Environment, actor};
use bot::commands::reply::Reply;
use jiff::Timestamp;
use ledger::{testing::eventually, *};
use serde_json::json;
use std::time::Duration;

const TEMPORARY_RULE: &str = r#"rule "grow" {
  on alert "Sick"
  then [ scale(workload, replicas: +1, for: 1h) ]
}
"#;

/// Returns the number of messages that ask people to act.
async fn escalations(sim: &Simulation) -> usize {
    let room = RoomId("console:alerts".into());
    let limits = DeliveryLimits { limit: 100, per_room: 100, except: vec![] };
    let lease = Duration::from_millis(1);
    let due = sim.app.ledger.claim_deliveries(room.platform(), "test", lease, &limits).await.unwrap();
    let is_escalation = |subject: &CardSubject| match subject {
        CardSubject::Fixed(card) => card["healing"] == "escalation",
        _ => false,
    };
    due.iter().filter(|delivery| is_escalation(&delivery.subject)).count()
}

#[tokio::test]
async fn a_rule_is_blocked_after_three_ineffective_healings_until_a_person_unblocks_it() {
    let mut sim = Simulation::with_firing_alert("healing_brake").await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
    sim.advance_minutes(4);
    sim.fire_alert().await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1, "the cooldown lasts five minutes");
    sim.advance_minutes(2);
    assert_eq!(sim.reconcile_and_count_healings().await, 2);
    sim.restart();
    sim.advance_minutes(6);
    assert_eq!(sim.reconcile_and_count_healings().await, 3);
    assert_eq!(escalations(&sim).await, 1);
    assert_eq!(sim.app.ledger.blocked().await.unwrap().len(), 1);

    for _ in 0..5 {
        sim.restart();
        sim.advance_minutes(120);
        sim.fire_alert().await;
        assert_eq!(sim.reconcile_and_count_healings().await, 3, "the rule stays blocked");
    }
    assert_eq!(escalations(&sim).await, 1, "Petrel asks people only once");

    let reply = sim.unblock(&actor("bob")).await;
    let Reply::Public(card) = &reply else { panic!("{reply:?}") };
    assert!(card.title.contains("restart") && !card.guard.is_open(), "{card:?}");
    sim.advance_minutes(1);
    assert_eq!(sim.reconcile_and_count_healings().await, 4, "a person unblocked the rule");
    assert_eq!(sim.incident_card().await.steps.len(), 4, "the card shows every attempt");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_acts_as_its_own_alert_and_does_not_wait_for_the_end_of_its_temporary_change() {
    let rules = folder_with_rule(TEMPORARY_RULE);
    let env = Environment::under(POLICY, "healing_temporary", &heal_config(rules.path())).await;
    env.app.healer.rules.reload().unwrap();
    let (now, ledger) = (Timestamp::now(), &env.app.ledger);
    let alert =
        json!({"status": "firing", "startsAt": now, "endsAt": now, "labels": alert_labels("prod-eu")});
    let mut other = alert.clone();
    other["labels"]["alertname"] = json!("Aaa");
    environment::report(&env.app, json!([other, alert]), now).await;
    let id = eventually("the end of the rule", async || {
        let incidents = ledger.incidents(true, 10).await.unwrap();
        let done = incidents.first().filter(|(_, handling)| handling.execution.is_none());
        done.and_then(|(_, handling)| handling.request).ok_or(incidents)
    })
    .await;
    let request = ledger.view(id).await.unwrap().unwrap().request;
    assert_eq!(request.state, RequestState::Running, "{:?}", request.note);
    assert_eq!(request.ask.actor.as_str(), "alert:Sick");
    for kind in ["incident.proposed", "incident.helped"] {
        let filter = EntryFilter { kind: Some(kind.into()), limit: 1, ..EntryFilter::default() };
        assert_eq!(ledger.entries(&filter).await.unwrap()[0].actor, "alert:Sick", "{kind}");
    }
}
