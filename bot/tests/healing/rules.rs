//! Tests when a rule acts, stops acting and finishes.

use super::{NO_SERVER, POLICY, Simulation, alert_labels, cluster_config, folder_with_rule, heal_config};
use crate::environment::{self, Environment, Shop, actor};
use app::commands::reply::Reply;
use axum::Router;
use heal::react::{assign_events::EventAssigner, people::Intervention};
use jiff::{SignedDuration, Timestamp};
use ledger::{testing::eventually, *};
use model::incident::HealingResult;
use model::*;
use serde_json::json;
use std::time::Duration;

const TEMPORARY_RULE: &str = r#"rule "grow" {
  on alert "Sick"
  then [ scale(workload, replicas: +1, for: 1h) ]
}
"#;

const ROLLBACK_RULE: &str = r#"rule "back" {
  on alert "Sick"
  then [ rollback(workload) ]
  verify within 5m { alert resolved }
}
"#;

/// Reports an alert in the cluster of [`Shop`]. The alert is older than every release.
pub async fn report_in_shop(sim: &Simulation, status: &str) {
    let labels = alert_labels("prod-eu");
    let alert =
        json!({"status": status, "startsAt": "2020-01-01T00:00:00Z", "endsAt": sim.now, "labels": labels});
    environment::report(&sim.app, json!([alert]), sim.now).await;
}

/// Reports another alert that has begun together with that of [`report_in_shop`].
pub async fn report_beside(sim: &Simulation, name: &str, severity: &str) {
    let mut labels = alert_labels("prod-eu");
    labels["alertname"] = name.into();
    labels["severity"] = severity.into();
    labels["path"] = "/pay".into();
    let alert = json!({"status": "firing", "startsAt": "2020-01-01T00:00:00Z", "labels": labels});
    environment::report(&sim.app, json!([alert]), sim.now).await;
}

/// Gives `checkout` a healthy second release, so that a rollback has a target.
pub async fn release_in(shop: &Shop) {
    let mut checkout = shop.practice.get("apps/v1", "Deployment", Some("shop"), "checkout").unwrap();
    checkout["spec"]["template"]["spec"]["containers"][0]["image"] = "registry.example/shop/app:2.0".into();
    shop.practice.apply(checkout);
    shop.practice.settled().await;
}

/// Returns the number of messages that ask people to act.
pub async fn escalations(sim: &Simulation) -> usize {
    let room = RoomId("console:alerts".into());
    let limits = DeliveryLimits { limit: 100, per_room: 100, except: vec![] };
    let lease = Duration::from_millis(1);
    let due = sim
        .app
        .ledger
        .chat()
        .claim_deliveries(room.platform().unwrap(), "test", lease, &limits)
        .await
        .unwrap();
    let is_escalation = |subject: &CardSubject| match subject {
        CardSubject::Fixed(card) => card["healing"] == "escalation",
        _ => false,
    };
    due.iter().filter(|delivery| is_escalation(&delivery.subject)).count()
}

#[tokio::test]
async fn the_card_keeps_the_reason_of_a_failed_plan_while_the_rule_waits() {
    let mut sim = Simulation::with_firing_alert("healing_no_plan").await;
    sim.fail_healings().await;
    sim.reconcile().await;
    sim.advance_minutes(1);
    sim.fire_alert().await;
    sim.reconcile().await;
    let text = app::cards::draw::text(&sim.incident_card().await, str::to_string);
    assert!(text.contains("waits: ") && text.contains("A step could not start: "), "{text}");
}

#[tokio::test]
async fn a_rule_is_blocked_after_three_ineffective_healings_until_a_person_unblocks_it() {
    let mut sim = Simulation::with_firing_alert("healing_brake").await;
    sim.fail_healings().await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
    sim.advance_minutes(4);
    sim.fire_alert().await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1, "the cooldown lasts five minutes");
    sim.advance_minutes(2);
    assert_eq!(sim.reconcile_and_count_healings().await, 2);
    sim.restart();
    sim.advance_minutes(6);
    assert_eq!(sim.reconcile_and_count_healings().await, 3);
    assert_eq!(escalations(&sim).await, 3, "one for each attempt");
    assert_eq!(sim.app.ledger.incidents().blocked_breakers(None).await.unwrap().len(), 1);

    for _ in 0..5 {
        sim.restart();
        sim.advance_minutes(120);
        sim.fire_alert().await;
        assert_eq!(sim.reconcile_and_count_healings().await, 3, "the rule stays blocked");
    }
    assert_eq!(escalations(&sim).await, 3, "Petrel reports the block only once");

    let advice = format!("`unblock {} --rule ", sim.open_incident().await.id.short());
    assert!(sim.say("bob", "incidents").await.contains(&advice));
    let reply = sim.unblock(&actor("bob")).await;
    let Reply::Public(card) = &reply else { panic!("{reply:?}") };
    assert!(card.title.contains("restart") && !card.guard.is_open(), "{card:?}");
    sim.advance_minutes(1);
    assert_eq!(sim.reconcile_and_count_healings().await, 4, "a person unblocked the rule");
    assert_eq!(sim.incident_card().await.steps.len(), 4, "the card shows every attempt");
}

#[tokio::test]
async fn a_rule_that_cannot_reach_its_cluster_retries_and_then_calls_people_without_failing() {
    let mut sim = Simulation::with_firing_alert("healing_outage").await;
    for minutes in 0..15 {
        let (_, handling) = sim.reconciled_incident().await;
        assert!(handling.execution.is_some_and(|execution| !execution.failed), "after {minutes} minutes");
        sim.advance_minutes(1);
    }
    let (incident, _) = sim.reconciled_incident().await;
    assert_eq!(incident.healings[0].result, Some(HealingResult::NotDone));
    assert_eq!(escalations(&sim).await, 1);
}

#[tokio::test]
async fn a_takeover_ends_the_retries_of_a_step() {
    let sim = Simulation::with_firing_alert("healing_outage_taken").await;
    sim.reconcile().await;
    let bob = sim.app.gate.who(&actor("bob")).await.unwrap().unwrap();
    let waiting = sim.app.needs(&bob, sim.now).await.unwrap();
    assert_eq!(waiting.incidents.len(), 1, "the incident needs a person");
    sim.intervene(&actor("bob"), Intervention::TakeOver).await;
    let (incident, _) = sim.reconciled_incident().await;
    assert_eq!((incident.healings[0].result, incident.escalated), (Some(HealingResult::NotDone), None));
}

/// Simulates a crash while the first step of a rule waits for its plan.
async fn crash_while_planning(sim: &mut Simulation, cluster: &str) {
    let silent = environment::served(Router::new().fallback(std::future::pending::<()>)).await;
    sim.use_cluster(cluster_config(cluster, &silent));
    let has_started = async || !sim.open_incident().await.healings.is_empty();
    tokio::select! {
        () = sim.reconcile() => {}
        () = eventually("the start of the rule", has_started) => {}
    }
}

#[tokio::test]
async fn a_step_that_was_planned_during_a_crash_is_not_requested_after_a_takeover() {
    let mut sim = Simulation::with_firing_alert("healing_crash_taken").await;
    crash_while_planning(&mut sim, "dead").await;
    sim.intervene(&actor("bob"), Intervention::TakeOver).await;
    assert_eq!(sim.reconciled_incident().await.0.healings[0].result, Some(HealingResult::NotDone));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_that_was_planned_during_a_crash_is_not_requested_after_its_alert_has_resolved() {
    let (mut sim, shop) = (Simulation::new("healing_crash_resolved").await, Shop::start().await);
    sim.use_cluster(shop.config());
    report_in_shop(&sim, "firing").await;
    crash_while_planning(&mut sim, "prod-eu").await;
    sim.use_cluster(shop.config());
    sim.advance_minutes(1);
    report_in_shop(&sim, "resolved").await;
    let id = sim.reconciled_incident().await.0.healings[0].request;
    assert!(sim.app.ledger.requests().view(id).await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_waits_for_missed_alerts_is_cancelled_if_its_alert_resolves() {
    let (mut sim, shop) = (Simulation::new("healing_missed_end").await, Shop::start().await);
    // The database starts no run that has expired by its own clock.
    sim.now = Timestamp::now();
    let id = start_restart(&mut sim, &shop).await.id;
    let ledger = sim.app.ledger.clone();
    let claim =
        ledger.runs().claim_runs("test", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
    let wait = RunWait::new("the missed alerts have arrived", sim.now, sim.now + CATCH_UP_TIME);
    ledger.runs().pause_run(&claim.fence, &wait, sim.now).await.unwrap();
    sim.advance_minutes(1);
    report_in_shop(&sim, "resolved").await;
    sim.reconcile().await;
    assert!(ledger.requests().view(id).await.unwrap().unwrap().request.cancel.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_is_requested_after_an_outage_and_cancelled_if_the_alert_resolves_before_its_start() {
    let (mut sim, shop) = (Simulation::new("healing_outage_ends").await, Shop::start().await);
    sim.use_cluster(cluster_config("prod-eu", NO_SERVER));
    report_in_shop(&sim, "firing").await;
    let id = sim.reconciled_incident().await.0.healings[0].request;
    let ledger = sim.app.ledger.clone();
    let state = async || ledger.requests().view(id).await.unwrap().map(|view| view.request.state);
    assert_eq!(state().await, None);

    sim.use_cluster(shop.config());
    sim.advance_minutes(1);
    let (_, handling) = sim.reconciled_incident().await;
    assert_eq!(state().await, Some(RequestState::Approved));
    assert_eq!(handling.execution.unwrap().retrying_since, None);

    // The simulation has no runner, so the request waits as if its target were busy.
    sim.advance_minutes(1);
    report_in_shop(&sim, "resolved").await;
    sim.reconcile().await;
    assert_eq!(state().await, Some(RequestState::Cancelled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_for_an_earlier_alert_needs_approval_for_five_minutes_after_an_outage() {
    let shop = Shop::start().await;
    // The alert begins at minute 0. Its sender gets through at `reported`.
    for (recovered, reported, needs_approval) in [(-1, 0, false), (1, 2, true), (1, 7, false)] {
        let mut sim = Simulation::new(&format!("healing_catch_up_{reported}")).await;
        sim.use_cluster(shop.config());
        let at = |minutes| sim.now + jiff::SignedDuration::from_mins(minutes);
        testing::recover_at(&sim.app.ledger, at(recovered)).await;
        let alert = json!({"status": "firing", "startsAt": at(0), "labels": alert_labels("prod-eu")});
        sim.advance_minutes(reported);
        environment::report(&sim.app, json!([alert]), sim.now).await;
        // The policy has no approvers, so it refuses a fix that needs approval.
        let (_, handling) = sim.reconciled_incident().await;
        let is_refused = handling.stop_reason.is_some_and(|why| why.contains("Petrel was down"));
        assert_eq!(
            (is_refused, handling.execution.is_none()),
            (needs_approval, needs_approval),
            "{reported}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_tries_again_while_people_replace_the_token_of_its_cluster() {
    let (mut sim, shop) = (Simulation::new("healing_token").await, Shop::start().await);
    sim.use_cluster(shop.config());
    report_in_shop(&sim, "firing").await;
    shop.practice.faults().fail_share(1.0, 401);
    let (_, handling) = sim.reconciled_incident().await;
    assert!(handling.execution.is_some_and(|execution| execution.retrying_since.is_some()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn petrel_stops_listing_the_pods_of_a_cluster_after_repeated_timeouts() {
    let (mut sim, shop) = (Simulation::new("healing_slow_lists").await, Shop::start().await);
    sim.use_cluster(shop.config());
    shop.practice.faults().fail_only("/pods");
    shop.practice.faults().latency(Duration::from_secs(4));
    let before = shop.practice.faults().calls();
    report_with_labels(
        &sim,
        (0..40)
            .map(|number| json!({"namespace": format!("team-{number}"), "pod": "web-1", "deployment": null})),
    )
    .await;
    let calls = shop.practice.faults().calls() - before;
    assert!((3..24).contains(&calls), "{calls}");

    // A single slow namespace is not listed again for each batch either.
    let (mut assigner, ledger) = (EventAssigner::default(), &sim.app.ledger);
    let (_, event) = ledger.incidents().firing_alerts(None).await.unwrap().remove(0);
    let before = shop.practice.faults().calls();
    for key in ["first", "second"] {
        ledger
            .signals()
            .receive_events("test", &[NewEvent { key: key.into(), event: event.clone() }], sim.now)
            .await
            .unwrap();
        assigner.next_batch(&sim.app.healer, || sim.now).await.unwrap();
        // A list that only lacks the pod is outdated after a second.
        tokio::time::sleep(Duration::from_millis(1100)).await;
    }
    assert_eq!(shop.practice.faults().calls() - before, 1);
}

/// Starts a rule that restarts a workload of `shop`. Returns the rule's request, which is approved.
async fn start_restart(sim: &mut Simulation, shop: &Shop) -> Request {
    sim.use_cluster(shop.config());
    report_in_shop(sim, "firing").await;
    let id = sim.reconciled_incident().await.0.healings[0].request;
    sim.app.ledger.requests().view(id).await.unwrap().unwrap().request
}

/// Reports firing alerts in the cluster of [`Shop`]. Each item replaces or adds labels.
pub async fn report_with_labels(sim: &Simulation, changes: impl IntoIterator<Item = serde_json::Value>) {
    let alert = |change: serde_json::Value| {
        let mut labels = alert_labels("prod-eu");
        let all = labels.as_object_mut().unwrap();
        all.extend(change.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        json!({"status": "firing", "startsAt": sim.now, "labels": labels})
    };
    environment::report(&sim.app, changes.into_iter().map(alert).collect(), sim.now).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_cancelled_if_its_alert_resolves_unless_one_of_the_same_name_stays() {
    let shop = Shop::start().await;
    for (other, severity, state) in [
        ("Slow", "critical", RequestState::Cancelled),
        ("Sick", "critical", RequestState::Approved),
        ("Sick", "info", RequestState::Cancelled),
    ] {
        let mut sim = Simulation::new(&format!("healing_own_{}_{severity}", other.to_lowercase())).await;
        let id = start_restart(&mut sim, &shop).await.id;
        report_beside(&sim, other, severity).await;
        sim.advance_minutes(1);
        report_in_shop(&sim, "resolved").await;
        assert_eq!(sim.reconciled_incident().await.1.stop_reason, None);
        assert_eq!(sim.app.ledger.requests().view(id).await.unwrap().unwrap().request.state, state);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_alert_of_another_pod_does_not_keep_the_fix_of_a_recovered_pod() {
    let (mut sim, shop) = (Simulation::new("healing_own_pod").await, Shop::start().await);
    sim.rules = folder_with_rule(r#"on alert "Sick" { then [ delete_pod(pod) ] }"#);
    sim.use_cluster(shop.config());
    let cluster = sim.app.clusters.get("prod-eu").unwrap();
    let pods = cluster.list("v1", "Pod", Some("shop"), Some("app=checkout"), None, 9).await.unwrap();
    let report = async |sim: &Simulation, pod: usize, status: &str| {
        let mut labels = alert_labels("prod-eu");
        labels["pod"] = pods[pod]["metadata"]["name"].clone();
        let alert = json!({"status": status, "startsAt": "2020-01-01T00:00:00Z", "endsAt": sim.now, "labels": labels});
        environment::report(&sim.app, json!([alert]), sim.now).await;
    };
    report(&sim, 0, "firing").await;
    let id = sim.reconciled_incident().await.0.healings[0].request;
    sim.advance_minutes(1);
    report(&sim, 1, "firing").await;
    report(&sim, 0, "resolved").await;
    sim.reconcile().await;
    assert_eq!(
        sim.app.ledger.requests().view(id).await.unwrap().unwrap().request.state,
        RequestState::Cancelled
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_warning_nor_many_other_alerts_hide_a_critical_alert_from_its_rule() {
    let (mut sim, shop) = (Simulation::new("healing_hidden_alert").await, Shop::start().await);
    sim.rules = folder_with_rule(r#"on alert "Sick" where severity == 5 { then [ restart(workload) ] }"#);
    sim.use_cluster(shop.config());
    report_with_labels(&sim, (0..20).map(|n| json!({"alertname": "Slow", "path": format!("/{n}")}))).await;
    sim.advance_minutes(1);
    report_with_labels(&sim, ["critical", "warning"].map(|severity| json!({"severity": severity}))).await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_needs_approval_if_its_workload_was_found_after_the_incident_began() {
    let (mut sim, shop) = (Simulation::new("healing_late_workload").await, Shop::start().await);
    let alert = json!({"deployment": null, "pod": "checkout-7d9f8b6c5d-x2k4p"});
    for cluster in [cluster_config("prod-eu", NO_SERVER), shop.config()] {
        sim.use_cluster(cluster);
        report_with_labels(&sim, [alert.clone()]).await;
    }
    let note = sim.reconciled_incident().await.1.note.unwrap_or_default();
    assert!(note.starts_with("A person must approve this (Petrel found the workload only"), "{note}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_of_incidents_show_that_a_fix_needs_approval() {
    let (mut sim, shop) = (Simulation::new("healing_lists").await, Shop::start().await);
    let console = "[[console.person]]\nperson = \"bob\"\ntoken_env = \"bob\"\n";
    let config = heal_config(sim.rules.path()) + &shop.config() + super::ROOM + console;
    let policy = POLICY.replace(r#"decide = "allow""#, r#"decide = "approve", from = ["sre"]"#);
    sim.app = environment::app(sim.app.ledger.clone(), &config, &policy);
    sim.app.healer.rules.reload().unwrap();
    report_in_shop(&sim, "firing").await;
    sim.reconcile().await;
    let bob = crate::browser::Browser::sign_in(bot::serve::router(sim.app.clone()), "bob").await;
    for path in ["/", "/incidents", "/clusters/prod-eu"] {
        let page = bob.get(path).await.text;
        assert!(page.contains(">Needs approval<") && !page.contains(">Healing</span>"), "{path}: {page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alerts_of_a_slow_cluster_share_the_timeouts_of_their_namespaces() {
    let (mut sim, shop) = (Simulation::new("healing_slow_pods").await, Shop::start().await);
    sim.use_cluster(shop.config());
    shop.practice.faults().latency(Duration::from_secs(3));
    let alert =
        |n: u32| json!({"deployment": null, "namespace": format!("n{}", n % 2), "pod": format!("p{n}")});
    // A timeout of 2 s for each alert would take 400 s.
    let reported = report_with_labels(&sim, (0..200).map(alert));
    tokio::time::timeout(testing::PATIENCE, reported).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_starts_again_if_its_alert_returns_while_it_cancels_its_request() {
    let (mut sim, shop) = (Simulation::new("healing_alert_returns").await, Shop::start().await);
    let request = start_restart(&mut sim, &shop).await;
    sim.app.gate.cancel(request.id, &request.ask.actor, None, sim.now).await.unwrap();
    sim.advance_minutes(1);
    assert_eq!(sim.reconcile_and_count_healings().await, 1, "the cooldown applies");
    sim.advance_minutes(6);
    assert_eq!(sim.reconcile_and_count_healings().await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_step_needs_approval_if_the_target_has_changed_during_an_outage() {
    let (mut sim, shop) = (Simulation::new("healing_changed_in_outage").await, Shop::start().await);
    sim.rules =
        folder_with_rule(r#"on alert "Sick" { then [ restart(workload), scale(workload, replicas: 9) ] }"#);
    // The database starts no run that has expired by its own clock.
    sim.now = Timestamp::now();
    start_restart(&mut sim, &shop).await;
    let claim =
        sim.app.ledger.runs().claim_runs("w", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
    let outcome = Outcome::nothing_done(model::outcome::Reason::ChangedInOutage, None);
    sim.app.ledger.runs().end_run(&claim.fence, &outcome, sim.now).await.unwrap();
    sim.advance_minutes(1);
    // The policy has no approvers, so it refuses a fix that needs approval.
    let (_, handling) = sim.reconciled_incident().await;
    assert!(handling.note.as_ref().is_some_and(|note| note.contains("by hand")), "{handling:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancellation_that_comes_too_late_for_a_request_still_stops_its_rule() {
    let (mut sim, shop) = (Simulation::new("healing_late_cancellation").await, Shop::start().await);
    sim.rules = folder_with_rule(r#"on alert "Sick" { then [ restart(workload), restart(workload) ] }"#);
    sim.now = Timestamp::now();
    let id = start_restart(&mut sim, &shop).await.id;
    let (ledger, now) = (sim.app.ledger.clone(), sim.now);
    let fence = ledger.runs().claim_runs("w", Duration::from_secs(60), 1, now).await.unwrap().remove(0).fence;
    ledger.runs().begin_verify(&fence, now, now).await.unwrap();
    ledger.requests().cancel(id, &actor("bob"), None, None, now).await.unwrap();
    ledger.runs().end_run(&fence, &Outcome::SUCCEEDED, now).await.unwrap();
    sim.advance_minutes(1);
    assert_eq!(sim.reconciled_incident().await.0.healings[0].result, Some(HealingResult::NotDone));
    let requests =
        ledger.requests().list(&RequestFilter { limit: 9, ..RequestFilter::default() }).await.unwrap();
    assert_eq!(requests.len(), 1);
}

/// Starts a rule with `verify` and `else`, and cancels its request as the runner would.
async fn with_overtaken_request(name: &str, shop: &Shop) -> Simulation {
    let mut sim = Simulation::new(name).await;
    let rule = r#"on alert "Sick" {
      then [ restart(workload) ]
      verify within 5m { alert resolved }
      else [ escalate("alerts") ]
    }"#;
    sim.rules = folder_with_rule(rule);
    // The database starts no run that has expired by its own clock.
    sim.now = Timestamp::now();
    start_restart(&mut sim, shop).await;
    let claim =
        sim.app.ledger.runs().claim_runs("w", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
    let outcome = model::examples::ended::obsolete("another change came first");
    sim.app.ledger.runs().end_run(&claim.fence, &outcome, sim.now).await.unwrap();
    sim.advance_minutes(1);
    sim
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_runs_its_else_if_the_runner_cancels_its_request_and_the_alert_stays() {
    let shop = Shop::start().await;
    let mut sim = with_overtaken_request("healing_overtaken", &shop).await;
    assert_eq!(sim.reconciled_incident().await.0.escalated, None, "the other change may still help");
    sim.advance_minutes(6);
    testing::recover_at(&sim.app.ledger, sim.now).await;
    assert_eq!(
        sim.reconciled_incident().await.0.escalated,
        None,
        "after an outage, the alert may be outdated"
    );
    sim.advance_minutes(6);
    assert!(sim.reconciled_incident().await.0.escalated.is_some());
    let card = format!("{:?}", sim.incident_card().await);
    assert!(card.contains("cancelled, and the problem remained"), "{card}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healing_goes_on_for_other_alerts_if_another_change_has_resolved_the_alert_of_a_rule() {
    let shop = Shop::start().await;
    let sim = with_overtaken_request("healing_other_alert", &shop).await;
    report_beside(&sim, "Slow", "warning").await;
    report_in_shop(&sim, "resolved").await;
    let (incident, handling) = sim.reconciled_incident().await;
    assert_eq!((incident.active, incident.healings[0].result), (1, Some(HealingResult::NotDone)));
    assert_eq!(handling.stop_reason, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_of_a_release_that_is_newer_than_the_incident_needs_approval() {
    let (mut sim, shop) = (Simulation::new("healing_newer_release").await, Shop::start().await);
    release_in(&shop).await;
    std::fs::write(sim.rules.path().join("a.heal"), ROLLBACK_RULE).unwrap();
    sim.use_cluster(shop.config());
    report_in_shop(&sim, "firing").await;
    // The policy has no rule that asks for approval, so it refuses the rollback.
    let refusal = sim.reconciled_incident().await.1.stop_reason.unwrap();
    assert!(refusal.contains("the current release is newer than the incident"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_of_a_release_that_has_run_for_days_needs_approval() {
    let (mut sim, shop) = (Simulation::new("healing_old_release").await, Shop::start().await);
    release_in(&shop).await;
    std::fs::write(sim.rules.path().join("a.heal"), ROLLBACK_RULE).unwrap();
    sim.now = Timestamp::now() + SignedDuration::from_hours(25);
    sim.use_cluster(shop.config());
    let alert = json!({"status": "firing", "startsAt": sim.now, "labels": alert_labels("prod-eu")});
    environment::report(&sim.app, json!([alert]), sim.now).await;
    let refusal = sim.reconciled_incident().await.1.stop_reason.unwrap();
    assert!(refusal.contains("more than a day older than the incident"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_after_a_failed_pull_needs_approval_if_other_pods_run_the_image() {
    let (mut sim, shop) = (Simulation::new("healing_one_pull").await, Shop::start().await);
    release_in(&shop).await;
    sim.rules = folder_with_rule(&ROLLBACK_RULE.replace("Sick", "ImagePullBackOff"));
    sim.now = Timestamp::now();
    sim.use_cluster(shop.config());
    let mut labels = alert_labels("prod-eu");
    labels["alertname"] = json!("ImagePullBackOff");
    environment::report(
        &sim.app,
        json!([{"status": "firing", "startsAt": sim.now, "labels": labels}]),
        sim.now,
    )
    .await;
    let refusal = sim.reconciled_incident().await.1.stop_reason.unwrap();
    assert!(refusal.contains("other pods run the current release"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_after_a_crash_needs_approval_if_other_pods_of_the_release_are_ready() {
    let (mut sim, shop) = (Simulation::new("healing_one_crash").await, Shop::start().await);
    release_in(&shop).await;
    sim.rules = folder_with_rule(&ROLLBACK_RULE.replace("Sick", "KubePodCrashLooping"));
    sim.now = Timestamp::now();
    sim.use_cluster(shop.config());
    let mut labels = alert_labels("prod-eu");
    labels["alertname"] = json!("KubePodCrashLooping");
    let alert = json!({"status": "firing", "startsAt": sim.now, "labels": labels});
    environment::report(&sim.app, json!([alert]), sim.now).await;
    // The policy has no rule that asks for approval, so it refuses the rollback.
    let refusal = sim.reconciled_incident().await.1.stop_reason.unwrap_or_default();
    assert!(refusal.contains("other pods run the current release"), "{refusal}");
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
        let incidents = ledger.incidents().list(true, 10).await.unwrap();
        let done = incidents.first().filter(|(_, handling)| handling.execution.is_none());
        done.and_then(|(_, handling)| handling.request).ok_or(incidents)
    })
    .await;
    let request = ledger.requests().view(id).await.unwrap().unwrap().request;
    assert_eq!(request.state, RequestState::Running, "{:?}", request.note);
    assert_eq!(request.ask.actor.as_str(), "alert:Sick");
    for kind in ["incident.proposed", "incident.helped"] {
        let filter = EntryFilter { kind: Some(kind.into()), limit: 1, ..EntryFilter::default() };
        assert_eq!(ledger.audit().entries(&filter).await.unwrap()[0].actor, "alert:Sick", "{kind}");
    }
}

#[tokio::test]
async fn attempts_in_staging_do_not_use_up_the_limit_of_a_rule_for_production() {
    let mut sim = Simulation::new("healing_limit_staging").await;
    sim.rules = folder_with_rule(r#"on alert "Sick" { limit 1 per 1h per rule then [ restart(workload) ] }"#);
    let server = environment::served(Router::new()).await;
    let config = |name: &str| cluster_config(name, &server);
    let staging = config("staging") + "labels = { production = \"false\" }\n";
    sim.use_cluster(staging + &config("prod-eu") + &config("prod-us"));
    for (cluster, expected) in [("staging", 1), ("prod-eu", 1), ("prod-us", 0)] {
        let alert = json!({"status": "firing", "startsAt": sim.now, "labels": alert_labels(cluster)});
        environment::report(&sim.app, json!([alert]), sim.now).await;
        sim.reconcile().await;
        let open = sim.app.ledger.incidents().list(true, 10).await.unwrap();
        let (incident, _) = open.iter().find(|(one, _)| one.group.cluster() == Some(cluster)).unwrap();
        assert_eq!(incident.healings.len(), expected, "{cluster}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_prometheus_does_not_discard_the_other_evidence() {
    let url = environment::served(Router::new().fallback(std::future::pending::<String>)).await;
    let env =
        Environment::with("healing_evidence", &format!("[cluster.prometheus]\nurl = \"{url}\"\n")).await;
    let alert = json!({"status": "firing", "startsAt": Timestamp::now(), "labels": alert_labels("prod-eu")});
    environment::report(&env.app, json!([alert]), Timestamp::now()).await;
    let seen = async || env.app.ledger.incidents().list(true, 1).await.unwrap().pop()?.1.seen;
    assert!(eventually("the evidence", seen).await.pod.is_some());
}

#[tokio::test]
async fn many_warnings_do_not_hide_a_critical_alert_of_the_same_name() {
    let mut sim = Simulation::new("healing_many_alerts").await;
    let rule = super::RESTART_RULE.replace(r#"on alert "Sick""#, r#"on alert "Sick" where severity == 5"#);
    std::fs::write(sim.rules.path().join("a.heal"), rule).unwrap();
    sim.restart();
    let alert = |disk: u32, severity: &str, start: Timestamp| {
        let mut labels = alert_labels("dead");
        (labels["disk"], labels["severity"]) = (disk.to_string().into(), severity.into());
        json!({"status": "firing", "startsAt": start, "labels": labels})
    };
    let warnings: Vec<_> = (0..21).map(|disk| alert(disk, "warning", sim.now)).collect();
    environment::report(&sim.app, json!(warnings), sim.now).await;
    let note = sim.reconciled_incident().await.1.note.unwrap();
    assert!(note.contains("the 20 alerts that Petrel has checked"), "{note}");
    sim.advance_minutes(2);
    environment::report(&sim.app, json!([alert(21, "critical", sim.now)]), sim.now).await;
    assert_eq!(sim.reconcile_and_count_healings().await, 1);
}
