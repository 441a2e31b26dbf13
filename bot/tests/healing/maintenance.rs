//! Tests maintenance windows, during which no rule acts.

use super::rules::{escalations, report_in_shop};
use super::{NO_SERVER, Simulation, alert_labels, cluster_config};
use crate::browser::Browser;
use crate::environment::{self, Environment, Shop, actor};
use heal::react::people::Intervention;
use jiff::SignedDuration;
use ledger::{Entry, EntryFilter};
use model::RequestState;
use serde_json::json;

const BEGIN_IN_CLUSTER: &str =
    r#"maintenance 2h -c dead --why "database upgrade to postgres://app:hunter22@db""#;
const BEGIN_IN_SHOP: &str = r#"maintenance 1h -c dead -n shop --why "new checkout""#;
const END_IN_CLUSTER: &str = "maintenance --end -c dead";
const END_IN_SHOP: &str = "maintenance --end -c dead -n shop";

const RULE_WITH_COMMAND: &str = r#"rule "restart" {
  on alert "Sick"
  when exec in pod("db-0", container: "db") "df" -> parse("([0-9]+)%") > 95
  then [ restart(workload) ]
}
"#;

async fn with_maintenance_of_cluster_and_shop(name: &str) -> Simulation {
    let sim = Simulation::new(name).await;
    sim.expect_reply("bob", BEGIN_IN_CLUSTER, "Maintenance of dead").await;
    sim.expect_reply("bob", BEGIN_IN_SHOP, "Maintenance of dead/shop").await;
    sim
}

async fn audit_entries(sim: &Simulation) -> Vec<Entry> {
    let filter = EntryFilter { kind: Some("maintenance.".into()), limit: 9, ..EntryFilter::default() };
    sim.app.ledger.audit().entries(&filter).await.unwrap()
}

#[tokio::test]
async fn policy_decides_who_may_begin_and_who_may_see_maintenance() {
    let sim = with_maintenance_of_cluster_and_shop("healing_maintenance_policy").await;
    sim.expect_reply("joe", BEGIN_IN_CLUSTER, "Ask someone of sre.").await;
    let for_bob = sim.say("bob", "calendar").await;
    assert!(for_bob.contains("database upgrade") && for_bob.contains("new checkout"), "{for_bob}");
    assert!(!for_bob.contains("hunter22"), "the calendar shows no secret");
    let for_eve = sim.say("eve", "calendar").await;
    assert!(for_eve.contains("database upgrade") && !for_eve.contains("new checkout"), "{for_eve}");
    assert_eq!(audit_entries(&sim).await.len(), 2, "joe began no maintenance");
}

#[tokio::test]
async fn nothing_is_healed_during_maintenance_until_somebody_ends_it() {
    let mut sim = with_maintenance_of_cluster_and_shop("healing_maintenance").await;
    sim.fire_alert().await;
    assert_eq!(sim.reconcile_and_count_healings().await, 0);
    sim.advance_minutes(10);
    sim.expect_reply("bob", END_IN_SHOP, "has ended").await;
    assert_eq!(sim.reconcile_and_count_healings().await, 0, "the cluster is still in maintenance");
    sim.expect_reply("bob", END_IN_CLUSTER, "has ended").await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1, "rules act at once");
    sim.expect_reply("bob", END_IN_CLUSTER, "There is no maintenance").await;
    sim.expect_reply("bob", "calendar", "Nothing is planned").await;

    let entries = audit_entries(&sim).await;
    assert_eq!(entries.len(), 4, "two beginnings and two ends");
    assert!(!format!("{entries:?}").contains("hunter22"), "the audit log keeps no secret");
}

#[tokio::test]
async fn an_incident_shows_the_maintenance_that_covers_it() {
    let mut sim = Simulation::with_firing_alert("healing_maintenance_shown").await;
    sim.say("bob", "maintenance 1h -c dead -n other --why disks").await;
    sim.say("bob", r#"maintenance 1h --at "in 2h" -c dead -n shop --why disks"#).await;
    assert!(!sim.incident_card().await.text.unwrap().contains("Maintenance"));
    sim.advance_minutes(121);
    let text = sim.incident_card().await.text.unwrap();
    assert!(text.starts_with("Maintenance by bob until 2026-03-01 15:00"), "{text}");
    sim.expect_reply("bob", "incidents", "in maintenance").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maintenance_needs_a_namespace_that_exists_and_shows_on_its_pages() {
    let console = "[[console.person]]\nperson = \"bob\"\ntoken_env = \"bob\"\n";
    let env = Environment::under(super::POLICY, "healing_maintenance_typo", console).await;
    env.is_known().await;
    let reply = env.said("bob", "maintenance 1h -c prod-eu -n shpo --why disks").await;
    assert!(reply.contains("no namespace 'shpo'") && reply.contains("Did you mean shop?"), "{reply}");
    assert!(env.records("maintenance.").await.is_empty());

    env.said("bob", "maintenance 1h -c prod-eu -n shop --why disks").await;
    let bob = Browser::sign_in(bot::serve::router(env.app.clone()), "bob").await;
    for (path, is_covered) in
        [("", true), ("/shop", true), ("/shop/deployment/checkout", true), ("/default", false)]
    {
        let page = bob.get(&format!("/clusters/prod-eu{path}")).await.text;
        assert_eq!(page.contains("disks (by bob)"), is_covered, "{path}: {page}");
    }
}

#[tokio::test]
async fn a_command_that_arrives_twice_ends_no_other_maintenance() {
    let sim = Simulation::new("healing_maintenance_twice").await;
    sim.expect_reply("bob", r#"maintenance 1h --at "in 5h" -c dead --why disks"#, "Maintenance of").await;
    for (line, key) in [(BEGIN_IN_CLUSTER, "1"), (END_IN_CLUSTER, "2")] {
        sim.say_with_key("bob", line, key).await;
        let second = sim.say_with_key("bob", line, key).await;
        assert!(second.contains("has already run this command"), "{second}");
    }
    let calendar = sim.say("bob", "calendar").await;
    assert!(calendar.contains("disks") && !calendar.contains("database upgrade"), "{calendar}");
    assert_eq!(audit_entries(&sim).await.len(), 3);
}

async fn reconcile_and_count_commands(sim: &Simulation) -> usize {
    sim.reconcile().await;
    let filter = EntryFilter { kind: Some("script.".into()), limit: 9, ..EntryFilter::default() };
    sim.app.ledger.audit().entries(&filter).await.unwrap().len()
}

#[tokio::test]
async fn no_command_of_a_condition_runs_during_maintenance_or_after_a_takeover() {
    let mut sim = Simulation::new("healing_maintenance_commands").await;
    std::fs::write(sim.rules.path().join("a.heal"), RULE_WITH_COMMAND).unwrap();
    sim.restart();
    sim.expect_reply("bob", BEGIN_IN_SHOP, "Maintenance of dead/shop").await;
    sim.fire_alert().await;
    assert_eq!(reconcile_and_count_commands(&sim).await, 0, "the namespace is in maintenance");
    sim.intervene(&actor("bob"), Intervention::TakeOver).await;
    sim.expect_reply("bob", END_IN_SHOP, "has ended").await;
    assert_eq!(reconcile_and_count_commands(&sim).await, 0, "bob has taken over");

    sim.advance_minutes(1);
    sim.resolve_alert().await;
    sim.advance_minutes(1);
    let alert = json!({"status": "firing", "labels": alert_labels("dead"), "startsAt": sim.now});
    environment::report(&sim.app, json!([alert]), sim.now).await;
    assert_eq!(reconcile_and_count_commands(&sim).await, 0, "the new incident inherits the takeover");
    let incident = sim.open_incident().await;
    assert!(incident.taken.is_some() && incident.attended_by().is_none(), "{incident:?}");
    assert!(incident.escalated.is_some(), "people hear that the problem is back");
    let due = sim
        .app
        .ledger
        .incidents()
        .claim_incidents(10, &[], None, SignedDuration::ZERO, sim.now)
        .await
        .unwrap()
        .claimed;
    assert!(due.is_empty(), "the reconciler waits before it tries the rules again");

    sim.intervene(&actor("bob"), Intervention::HandBack).await;
    assert_ne!(reconcile_and_count_commands(&sim).await, 0, "healing is allowed again");
}

#[tokio::test]
async fn planned_maintenance_is_announced_and_stops_healing_when_it_begins() {
    let mut sim = Simulation::with_firing_alert("healing_planned_maintenance").await;
    sim.fail_healings().await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
    let begin_later = r#"maintenance 1h --at "in 2h" -c dead --why "new disks""#;
    sim.expect_reply("bob", begin_later, "2026-03-01 14:00:00 UTC").await;
    sim.expect_reply("bob", "calendar", "new disks").await;
    sim.advance_minutes(121);
    sim.fire_alert().await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1, "the maintenance has begun");
    sim.expect_reply("bob", END_IN_CLUSTER, "has ended").await;
    assert_eq!(sim.reconcile_and_count_healings().await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maintenance_stops_a_running_rule_until_it_ends() {
    let shop = Shop::start().await;
    // The request waits for a runner, or its step waits for the cluster.
    for (name, cluster, state) in [
        ("request", shop.config(), Some(RequestState::Cancelled)),
        ("step", cluster_config("prod-eu", NO_SERVER), None),
    ] {
        let mut sim = Simulation::new(&format!("healing_maintenance_stops_{name}")).await;
        sim.use_cluster(cluster);
        report_in_shop(&sim, "firing").await;
        let id = sim.reconciled_incident().await.0.healings[0].request;
        sim.use_cluster(shop.config());
        sim.expect_reply("bob", "maintenance 1h -c prod-eu --why disks", "Maintenance of").await;
        sim.advance_minutes(1);
        assert_eq!(sim.reconciled_incident().await.1.execution, None, "{name}");
        let request = sim.app.ledger.requests().view(id).await.unwrap();
        assert_eq!((request.map(|view| view.request.state), escalations(&sim).await), (state, 0));
        sim.advance_minutes(60);
        assert_eq!(sim.reconcile_and_count_healings().await, 2, "{name}");
    }
}
