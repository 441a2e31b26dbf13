//! Tests how people take over and silence incidents, and who may do so.

use super::{Simulation, alert_labels};
use crate::environment::{self, actor};
use app::commands::healing::intervene::no_such_incident;
use app::commands::reply::Reply;
use heal::intake::{AllowedClusters, Deduplicate, IntakeContext, alertmanager, lost_end, store_events};
use heal::react::assign_events::EventAssigner;
use heal::react::people::Intervention::{self, HandBack, TakeOver};
use jiff::SignedDuration;
use model::incident::{End, Incident};
use model::{Actor, KnownObject, ObjectDetails, Refusal, SeenObject, SeenObjects};
use serde_json::json;
use std::collections::BTreeMap;

fn silence(minutes: i64) -> Intervention {
    Intervention::Silence { lasts: SignedDuration::from_mins(minutes), why: "known".into() }
}

/// Reports one batch of alerts about the same workload. Each pair is a replica and its status.
async fn report_replicas(sim: &Simulation, replicas: &[(u32, &str)]) {
    let alerts = replicas.iter().map(|(replica, status)| {
        let mut labels = alert_labels("dead");
        labels["replica"] = replica.to_string().into();
        json!({"status": status, "labels": labels, "startsAt": sim.now, "endsAt": sim.now})
    });
    environment::report(&sim.app, alerts.collect(), sim.now).await;
}

#[tokio::test]
async fn a_machine_may_not_unblock_take_over_or_silence() {
    let sim = Simulation::with_firing_alert("healing_machine").await;
    let robot: Actor = "api:robot".parse().unwrap();
    for reply in [
        sim.unblock(&robot).await,
        sim.intervene(&robot, TakeOver).await,
        sim.intervene(&robot, silence(60)).await,
    ] {
        assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
}

#[tokio::test]
async fn policy_decides_who_may_take_over_silence_and_unblock_an_incident() {
    let sim = Simulation::with_firing_alert("healing_allowed").await;
    let before = sim.open_incident().await;
    let (joe, eve) = (actor("joe"), actor("eve"));
    for intervention in [TakeOver, silence(60)] {
        let reply = sim.intervene(&eve, intervention).await;
        assert_eq!(
            reply,
            Reply::private_error(no_such_incident()),
            "eve must not learn that the incident exists"
        );
    }
    let refused = Reply::Refused(Refusal::Policy { reason: "Ask someone of sre.".into() });
    assert_eq!(sim.intervene(&joe, silence(60)).await, refused);
    assert_eq!(sim.unblock(&joe).await, refused);
    assert_eq!(sim.intervene(&actor("ida"), TakeOver).await, refused);
    assert_eq!(sim.open_incident().await, before);
    sim.intervene(&joe, TakeOver).await;
    assert_eq!(sim.open_incident().await.taken.unwrap().0, "joe");
}

#[tokio::test]
async fn a_takeover_outlasts_a_short_end_of_the_problem_until_it_is_handed_back() {
    let mut sim = Simulation::new("healing_inherited").await;
    let bob = actor("bob");
    report_replicas(&sim, &[(0, "firing")]).await;
    sim.intervene(&bob, TakeOver).await;
    report_replicas(&sim, &[(0, "resolved")]).await;
    sim.advance_minutes(15);
    report_replicas(&sim, &[(1, "firing")]).await;
    assert_eq!(sim.open_incident().await.taken, None, "the problem was gone for too long");

    sim.intervene(&bob, TakeOver).await;
    // The problem comes back in the same batch of events, and then after 13 minutes.
    sim.advance_minutes(1);
    report_replicas(&sim, &[(1, "resolved"), (2, "firing")]).await;
    report_replicas(&sim, &[(2, "resolved")]).await;
    sim.advance_minutes(13);
    report_replicas(&sim, &[(3, "firing")]).await;
    assert_eq!(sim.reconcile_and_count_healings().await, 0, "the takeover still holds");
    assert!(sim.open_incident().await.escalated.is_some(), "people hear that the problem is back");
    let card = sim.incident_card().await;
    assert!(card.text.unwrap().contains("The problem returned after bob took over."));
    assert!(card.buttons.iter().any(|button| button.label == "Hand back"));
    let principal = sim.app.gate.who(&bob).await.unwrap().unwrap();
    let waiting = sim.app.needs(&principal, sim.now).await.unwrap();
    assert_eq!(waiting.incidents.len(), 1, "the incident needs a person");

    sim.intervene(&bob, HandBack).await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
}

#[tokio::test]
async fn a_card_shows_a_silence_and_has_a_button_that_ends_it() {
    let sim = Simulation::with_firing_alert("healing_end_silence").await;
    let id = sim.open_incident().await.id;
    for duration in ["2h", "1h"] {
        sim.say("bob", &format!("silence {id} {duration}")).await;
    }
    let card = sim.incident_card().await;
    assert!(card.text.unwrap().starts_with("Silenced by bob until 2026-03-01 14:00"));
    sim.expect_reply("bob", "incidents", "silenced by bob").await;

    let end_silence = format!("silence {} --end", id.short());
    let button = card.buttons.iter().find(|button| button.label == "End silence").unwrap();
    assert_eq!(button.line.as_ref(), Some(&end_silence));
    sim.expect_reply("bob", &end_silence, "no longer silenced").await;
    sim.expect_reply("bob", &end_silence, "is not silenced").await;
    assert!(sim.incident_card().await.buttons.iter().any(|button| button.id == "silence"));
    assert_eq!(sim.reconcile_and_count_healings().await, 1, "the rule acts at once");
}

#[tokio::test]
async fn a_silence_stays_visible_and_can_be_ended_after_its_incident() {
    let mut sim = Simulation::with_firing_alert("healing_silence_after_end").await;
    let id = sim.open_incident().await.id;
    let (begin, end) = (format!("silence {id} 8h --why known"), format!("silence {} --end", id.short()));
    sim.say("bob", &begin).await;
    sim.advance_minutes(1);
    sim.resolve_alert().await;
    assert!(sim.say_with_key("bob", &end, "1").await.contains("no longer silenced"));
    assert_eq!(sim.app.ledger.incidents().silences(sim.now).await.unwrap(), []);

    sim.expect_reply("bob", &begin, "is silenced for 8h").await;
    assert!(sim.say_with_key("bob", &end, "1").await.contains("has already run this command"));
    let card = app::cards::incident::incident(&sim.app, id, false, sim.now).await.unwrap().unwrap();
    assert_eq!(card.buttons.iter().filter(|button| button.line.as_ref() == Some(&end)).count(), 1);
    sim.expect_reply("bob", "calendar", &format!("Deployment/checkout, incident {}", id.short())).await;
    sim.expect_reply("eve", "calendar", "Nothing is planned").await;
}

#[tokio::test]
async fn a_takeover_passes_only_to_the_same_problem() {
    let mut sim = Simulation::with_firing_alert("healing_other_problem").await;
    sim.intervene(&actor("bob"), TakeOver).await;
    sim.advance_minutes(1);
    sim.resolve_alert().await;
    sim.advance_minutes(1);
    let mut labels = alert_labels("dead");
    labels["alertname"] = "Slow".into();
    let slow = json!({"status": "firing", "labels": labels, "startsAt": sim.now});
    environment::report(&sim.app, json!([slow]), sim.now).await;
    assert_eq!(sim.open_incident().await.taken, None);

    sim.advance_minutes(1);
    report_replicas(&sim, &[(1, "firing")]).await;
    assert_eq!(sim.open_incident().await.taken.unwrap().0, "bob", "the first problem is back");
}

#[tokio::test]
async fn a_rule_acts_when_the_silence_ends() {
    let mut sim = Simulation::with_firing_alert("healing_silence").await;
    sim.fail_healings().await;
    let start = sim.now;
    sim.intervene(&actor("bob"), silence(30)).await;
    assert_eq!(sim.reconcile_and_count_healings().await, 0, "the incident is silenced");
    sim.advance_minutes(31);
    assert_eq!(sim.reconcile_and_count_healings().await, 1);

    // The only fix failed, so the incident counts as escalated, not as healed.
    sim.advance_minutes(1);
    sim.resolve_alert().await;
    let (ledger, since) = (&sim.app.ledger, start - SignedDuration::from_hours(1));
    let (incident, _) = ledger.incidents().list(false, 10).await.unwrap().remove(0);
    assert_eq!(incident.end, Some(End::Escalated { to: "console:alerts".into() }));
    let rule = ledger.incidents().rule_figures(since).await.unwrap().remove(0);
    assert_eq!((rule.begun, rule.healed, rule.ineffective, rule.rolled_back), (1, 0, 1, 0));
    assert_eq!(ledger.incidents().incident_figures(since).await.unwrap(), [("escalated".to_string(), 1)]);
}

/// Reports the same firing alert through the intake, which drops repetitions.
async fn repeat_alert(sim: &Simulation) {
    let alert =
        json!({"status": "firing", "labels": alert_labels("dead"), "startsAt": "2026-03-01T11:59:00Z"});
    let body = json!({"version": "4", "alerts": [alert]}).to_string();
    let context = IntakeContext { scope: AllowedClusters::Any(None), received: sim.now };
    let batch = alertmanager::read(body.as_bytes(), context).unwrap();
    store_events(&sim.app.healer, "test", Deduplicate::ByContent, batch, sim.now).await.unwrap();
}

/// Applies the waiting events, and returns the number of firing alerts.
async fn firing(sim: &Simulation) -> usize {
    EventAssigner::default().next_batch(&sim.app.healer, || sim.now).await.unwrap();
    sim.app.ledger.incidents().firing_alerts(None).await.unwrap().len()
}

#[tokio::test]
async fn an_alert_expires_if_its_sender_stops_repeating_it() {
    let mut sim = Simulation::new("healing_expired").await;
    for (hours, expected) in [(25, 1), (25, 1), (27, 0), (1, 1)] {
        repeat_alert(&sim).await;
        assert_eq!(firing(&sim).await, 1);
        sim.advance_minutes(hours * 60);
        lost_end::end_expired(&sim.app.healer, sim.now).await.unwrap();
        assert_eq!(firing(&sim).await, expected, "after {hours} hours");
    }
    sim.advance_minutes(27 * 60);
    ledger::testing::recover_at(&sim.app.ledger, sim.now).await;
    lost_end::end_expired(&sim.app.healer, sim.now).await.unwrap();
    assert_eq!(firing(&sim).await, 1, "Petrel may have missed the repetitions");
}

#[tokio::test]
async fn an_expired_alert_is_no_recovery() {
    let mut sim = Simulation::with_firing_alert("healing_expired_end").await;
    let Incident { id, times, .. } = sim.open_incident().await;
    sim.advance_minutes(27 * 60);
    lost_end::end_expired(&sim.app.healer, sim.now).await.unwrap();
    assert_eq!(firing(&sim).await, 0);
    let figures = sim.app.ledger.incidents().incident_figures(times.began).await.unwrap();
    assert_eq!(figures, [("expired".to_string(), 1)]);
    let card = sim.say("bob", &format!("incident {id}")).await;
    assert!(card.contains("Alert expired"), "{card}");
    assert!(!card.contains("Recovered") && !card.contains("lasted"), "{card}");
}

#[tokio::test]
async fn a_finding_ends_if_its_agent_disappears_with_the_pod_or_the_node() {
    for (kind, namespace, name) in [("Pod", Some("shop"), "checkout-0"), ("Node", None, "node-1")] {
        let mut sim = Simulation::new(&format!("healing_lost_{}", kind.to_lowercase())).await;
        let (store, healer) = (sim.app.ledger.clone(), sim.app.healer.clone());
        let source = json!({"node": "node-1", "namespace": "shop", "pod": "checkout-0"});
        let finding = json!({"severity": 3, "source": source, "per": {},
            "labels": {}, "summary": "a panic", "lines": []});
        let report = async |id: &str, rule: &str, now| {
            let mut finding = finding.clone();
            (finding["id"], finding["rule"], finding["started"]) = (json!(id), json!(rule), json!(now));
            let report = serde_json::from_value(json!({"findings": [finding], "patterns": []})).unwrap();
            let context = IntakeContext { scope: AllowedClusters::Any(Some("dead")), received: now };
            let batch = heal::intake::patrol::receive(&store, &healer.turns, report, context).await.unwrap();
            store_events(&healer, "test", Deduplicate::ByContent, batch, now).await.unwrap();
        };
        report("1", "panic", sim.now).await;
        assert_eq!(firing(&sim).await, 1);

        let object = KnownObject {
            cluster: "dead".into(),
            kind: kind.into(),
            namespace: namespace.map(String::from),
            name: name.into(),
            uid: uuid::Uuid::new_v4(),
            owner: None,
            labels: BTreeMap::new(),
            images: Vec::new(),
            details: ObjectDetails::default(),
            created_at: sim.now,
            changed_at: sim.now,
            gone_at: None,
        };
        let deleted = SeenObjects { seen: Vec::new(), gone: vec![object.uid] };
        let seen = vec![SeenObject { object, digest: 1, configurations: Vec::new() }];
        let (unknown, exists) = (SeenObjects::default(), SeenObjects { seen, gone: Vec::new() });
        let lease =
            store.replicas().take_lease("watcher", "test", ledger::testing::PATIENCE).await.unwrap().unwrap();
        for (batch, expected) in [(unknown, 1), (exists, 1), (deleted, 0)] {
            sim.advance_minutes(10);
            store.inventory().store_inventory(&lease, "dead", &batch, sim.now).await.unwrap();
            lost_end::end_expired(&healer, sim.now).await.unwrap();
            assert_eq!(firing(&sim).await, expected, "{batch:?}");
        }

        // The machine still writes logs after the deletion.
        sim.advance_minutes(1);
        report("2", "not-found", sim.now).await;
        assert_eq!(firing(&sim).await, 1);
        lost_end::end_expired(&healer, sim.now).await.unwrap();
        assert_eq!(firing(&sim).await, 0);
    }
}

#[tokio::test]
async fn a_person_resolves_an_incident_until_its_alert_is_repeated() {
    let mut sim = Simulation::new("healing_resolved").await;
    repeat_alert(&sim).await;
    assert_eq!(firing(&sim).await, 1);
    let id = sim.open_incident().await.id;
    let line = format!("resolve {id} --why over");
    sim.expect_reply("joe", &line, "Ask someone of sre.").await;
    sim.expect_reply("bob", &format!("resolve {id} --why \" \""), "reason is empty").await;
    sim.expect_reply("bob", &line, "You resolved").await;
    assert_eq!(firing(&sim).await, 0);
    assert!(sim.reconciled_incident().await.0.end.is_some());

    sim.advance_minutes(240);
    repeat_alert(&sim).await;
    assert_eq!(firing(&sim).await, 1);
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
    let line = format!("resolve {} --why over", sim.open_incident().await.id);
    sim.expect_reply("bob", &line, "a rule is handling the incident").await;
}

#[tokio::test]
async fn a_command_that_arrives_twice_does_not_undo_what_others_have_done_meanwhile() {
    let sim = Simulation::with_firing_alert("healing_repeated").await;
    let id = sim.open_incident().await.id.short();
    let [take, back] = [format!("take {id}"), format!("take {id} --back")];
    sim.expect_reply("bob", &take, "You took over").await;
    sim.say_with_key("bob", &back, "1").await;
    sim.expect_reply("joe", &take, "You took over").await;
    let second = sim.say_with_key("bob", &back, "1").await;
    assert!(second.contains("has already run this command"), "{second}");
    assert_eq!(sim.open_incident().await.attended_by(), Some("joe"));
}

#[tokio::test]
async fn a_silence_covers_the_next_run_of_a_cron_job_and_a_rule_acts_on_the_last_run() {
    let mut sim = Simulation::new("healing_cron_job").await;
    sim.rules = super::folder_with_rule(r#"on alert "Failed" { then [ retry_job(workload) ] }"#);
    sim.restart();
    for (run, minutes) in [("backup-29984720", 70), ("backup-29984790", 60)] {
        let labels = json!({"alertname": "Failed", "cluster": "dead", "namespace": "shop", "job_name": run});
        let alert = json!({"status": "firing", "labels": labels, "startsAt": sim.now});
        environment::report(&sim.app, json!([alert]), sim.now).await;
        if run.ends_with("720") {
            sim.intervene(&actor("bob"), silence(120)).await;
        }
        assert_eq!(sim.reconcile_and_count_healings().await, 0, "{run} is silenced");
        sim.advance_minutes(minutes);
    }
    let step = sim.reconciled_incident().await.1.execution.expect("a retry").then.remove(0);
    assert_eq!(step.to_string(), "retry_job dead: shop/Job backup-29984790");
}
