//! Tests that blocks, limits and conditions apply to every start of a rule.

use super::rules::{escalations, release_in, report_in_shop, report_with_labels};
use super::{Simulation, folder_with_rule};
use crate::environment::{Shop, actor};
use heal::react::people::Intervention;
use jiff::{SignedDuration, Timestamp};
use ledger::{EntryFilter, RequestFilter};
use model::incident::HealingResult;
use model::{Outcome, RunFailure};
use serde_json::json;
use std::time::Duration;

async fn in_shop(name: &str, rules: &str) -> (Simulation, Shop) {
    let (mut sim, shop) = (Simulation::new(name).await, Shop::start().await);
    sim.rules = folder_with_rule(rules);
    sim.use_cluster(shop.config());
    // The database starts no run that has expired by its own clock.
    sim.now = Timestamp::now();
    (sim, shop)
}

/// Ends the approved run as a runner would after a success.
async fn succeed(sim: &Simulation) {
    let ledger = &sim.app.ledger;
    let claim = ledger.runs().claim_runs("w", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
    ledger.runs().begin_verify(&claim.fence, sim.now, sim.now).await.unwrap();
    ledger.runs().end_run(&claim.fence, &Outcome::SUCCEEDED, sim.now).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_is_blocked_if_its_healings_succeed_and_its_alert_keeps_firing() {
    let (mut sim, _shop) = in_shop("healing_no_cure", super::RESTART_RULE).await;
    report_in_shop(&sim, "firing").await;
    let ledger = sim.app.ledger.clone();
    for attempt in 1..=3 {
        assert_eq!(sim.reconcile_and_count_healings().await, attempt);
        succeed(&sim).await;
        sim.advance_minutes(1);
        sim.reconcile().await;
        sim.advance_minutes(6);
    }
    for _ in 0..2 {
        assert_eq!(sim.reconcile_and_count_healings().await, 3);
        sim.advance_minutes(60);
    }
    assert_eq!(escalations(&sim).await, 1);
    let entries =
        ledger.audit().entries(&EntryFilter { limit: 100, ..EntryFilter::default() }).await.unwrap();
    assert_eq!(entries.iter().filter(|entry| entry.kind == "rule.blocked").count(), 1);
}

#[tokio::test]
async fn a_limit_looks_back_a_month() {
    let mut sim = Simulation::with_firing_alert("healing_month").await;
    sim.rules = folder_with_rule(
        r#"on alert "Sick" {
          limit 1 per 30d per workload
          then [ restart(workload) ]
        }"#,
    );
    sim.fail_healings().await;
    for minutes in [3, 29 * 24 * 60, 2 * 24 * 60] {
        assert_eq!(sim.reconcile_and_count_healings().await, 1);
        sim.advance_minutes(minutes);
    }
    assert_eq!(sim.reconcile_and_count_healings().await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_that_only_notifies_runs_once_and_does_not_stop_the_rules_of_other_alerts() {
    let rules = format!("on alert \"Slow\" {{ then [ escalate(\"alerts\") ] }}\n{}", super::RESTART_RULE);
    let (mut sim, _shop) = in_shop("healing_after_notice", &rules).await;
    super::rules::report_beside(&sim, "Slow", "warning").await;
    for _ in 0..2 {
        assert_eq!(sim.reconcile_and_count_healings().await, 0);
        sim.advance_minutes(20);
    }
    report_in_shop(&sim, "firing").await;
    assert_eq!((sim.reconcile_and_count_healings().await, escalations(&sim).await), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_does_not_start_for_an_alert_whose_conditions_it_has_not_evaluated() {
    let rule =
        r#"on alert "Sick" { condition(workload, "Available") == "False" then [ escalate("alerts") ] }"#;
    let (sim, shop) = in_shop("healing_late_alert", rule).await;
    report_in_shop(&sim, "firing").await;
    shop.practice.faults().latency(Duration::from_millis(500));
    let calls = shop.practice.faults().calls();
    tokio::join!(sim.reconcile(), async {
        let is_evaluating = async || shop.practice.faults().calls() > calls;
        ledger::testing::as_soon_as("the read of the condition", is_evaluating).await;
        report_with_labels(&sim, [json!({"path": "/pay"})]).await;
    });
    assert_eq!(escalations(&sim).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alert_keeps_its_workload_and_its_silence_if_petrel_cannot_read_its_pod() {
    let (mut sim, shop) =
        in_shop("healing_lost_owner", r#"on alert "Sick" { then [ delete_pod(pod) ] }"#).await;
    let cluster = sim.app.clusters.get("prod-eu").unwrap();
    let pods = cluster.list("v1", "Pod", Some("shop"), Some("app=checkout"), None, 9).await.unwrap();
    let labels =
        |severity| [json!({"deployment": null, "pod": pods[0]["metadata"]["name"], "severity": severity})];
    report_with_labels(&sim, labels("warning")).await;
    let mut other = labels("critical");
    other[0]["alertname"] = "Down".into();
    report_with_labels(&sim, other).await;
    let silence = Intervention::Silence { lasts: SignedDuration::from_hours(8), why: "known".into() };
    sim.intervene(&actor("bob"), silence).await;
    let id = sim.open_incident().await.id;
    // Only a higher severity replaces the stored event.
    for (severity, has_workload) in [("warning", true), ("critical", false)] {
        sim.advance_minutes(61);
        shop.practice.faults().fail_share(1.0, 403);
        report_with_labels(&sim, labels(severity)).await;
        shop.practice.faults().clear();
        let alerts = sim.app.ledger.incidents().alerts(id).await.unwrap();
        let (_, event) = alerts.iter().find(|(alert, _)| alert.name == "Sick").unwrap();
        assert_eq!(event.subject.workload.is_some(), has_workload, "{severity}");
    }
    assert_eq!(sim.reconcile_and_count_healings().await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_does_not_repeat_its_first_step_if_the_policy_refuses_the_second() {
    // The policy refuses the rollback, because it needs an approval that no rule asks for.
    let rule = r#"on alert "Sick" {
      then [ restart(workload), rollback(workload) ]
      verify within 5m { alert resolved }
    }"#;
    let (mut sim, shop) = in_shop("healing_second_refused", rule).await;
    release_in(&shop).await;
    // The alert is older than the release.
    sim.now -= SignedDuration::from_mins(1);
    report_in_shop(&sim, "firing").await;
    sim.advance_minutes(1);
    sim.reconcile().await;
    succeed(&sim).await;
    for minutes in [1, 10] {
        sim.advance_minutes(minutes);
        assert_eq!(sim.reconcile_and_count_healings().await, 1);
    }
    let why = sim.reconciled_incident().await.1.stop_reason.unwrap();
    assert!(why.contains("newer than the incident"), "{why}");
}

async fn count_requests(sim: &Simulation) -> usize {
    sim.app
        .ledger
        .requests()
        .list(&RequestFilter { limit: 9, ..RequestFilter::default() })
        .await
        .unwrap()
        .len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_runs_no_else_if_a_person_stops_its_running_request() {
    let rule = r#"on alert "Sick" {
      then [ notify("alerts"), restart(workload) ]
      else [ scale(workload, replicas: +1) ]
    }"#;
    let failed = |failure| model::examples::ended::with_failure(failure, "stopped");
    let ends = [
        model::examples::ended::undone("stopped"),
        failed(RunFailure::PartlyUndoneUnhealthy),
        failed(RunFailure::UndoFailed),
    ];
    for (index, end) in ends.into_iter().enumerate() {
        let (mut sim, _shop) = in_shop(&format!("healing_stopped_run_{index}"), rule).await;
        report_in_shop(&sim, "firing").await;
        let (id, ledger) = (sim.reconciled_incident().await.0.healings[0].request, sim.app.ledger.clone());
        let claim =
            ledger.runs().claim_runs("w", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
        assert_eq!(claim.request.id, id, "the incident names the first request, also after a `notify`");
        ledger.requests().cancel(id, &actor("bob"), None, None, sim.now).await.unwrap();
        ledger.runs().end_run(&claim.fence, &end, sim.now).await.unwrap();
        sim.advance_minutes(1);
        let result = sim.reconciled_incident().await.0.healings[0].result;
        assert_eq!((result, count_requests(&sim).await), (Some(HealingResult::NotDone), 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_person_has_stopped_a_request_of_else_the_rule_only_notifies() {
    let rule = r#"on alert "Sick" {
      then [ restart("deploy/missing") ]
      else [ restart(workload), scale(workload, replicas: +1), escalate("alerts") ]
    }"#;
    let (mut sim, _shop) = in_shop("healing_stopped_else", rule).await;
    report_in_shop(&sim, "firing").await;
    let id = sim.reconciled_incident().await.1.request.unwrap();
    sim.app.ledger.requests().cancel(id, &actor("bob"), None, None, sim.now).await.unwrap();
    sim.advance_minutes(1);
    sim.reconcile().await;
    assert_eq!((count_requests(&sim).await, escalations(&sim).await), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silence_that_begins_while_petrel_evaluates_a_condition_stops_the_rule() {
    let rule =
        r#"on alert "Sick" { condition(workload, "Available") == "True" then [ escalate("alerts") ] }"#;
    let (sim, shop) = in_shop("healing_late_silence", rule).await;
    report_in_shop(&sim, "firing").await;
    // Store the silence in advance, so that the test does not depend on timing.
    let (id, later) = (sim.open_incident().await.id, sim.now + SignedDuration::from_secs(1));
    let silence = Intervention::Silence { lasts: SignedDuration::from_hours(1), why: "known".into() };
    app::commands::healing::intervene::intervene(&sim.app, &actor("bob"), id, &silence, "1", later)
        .await
        .unwrap();
    shop.practice.faults().latency(Duration::from_secs(1));
    let incident = sim.app.ledger.incidents().incident(id).await.unwrap().unwrap();
    heal::react::reconciler::reconcile(&sim.app.healer, incident, sim.now).await.unwrap();
    assert_eq!(escalations(&sim).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_step_needs_approval_if_the_alert_has_begun_to_flap() {
    let rule = r#"on alert "Sick" { then [ wait 10m, restart(workload) ] }"#;
    let (mut sim, _shop) = in_shop("healing_flaps_later", rule).await;
    report_with_labels(&sim, [json!({})]).await;
    sim.reconcile().await;
    for _ in 0..3 {
        sim.advance_minutes(1);
        report_in_shop(&sim, "resolved").await;
        sim.advance_minutes(1);
        report_with_labels(&sim, [json!({})]).await;
    }
    sim.advance_minutes(5);
    // The policy has no rule that asks for approval, so it refuses the restart.
    let why = sim.reconciled_incident().await.1.stop_reason.unwrap();
    assert!(why.contains("keeps changing"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_restart_of_a_workload_that_may_only_report_on_a_queue_needs_approval() {
    for (name, step, queue, needs_approval) in [
        ("healing_reporter", "restart(workload)", Some("mail"), true),
        ("healing_no_reporter", "restart(workload)", None, false),
        ("healing_consumer", "scale(workload, replicas: 5)", Some("mail"), false),
    ] {
        let (sim, _shop) = in_shop(name, &format!("on alert \"Sick\" {{ then [ {step} ] }}")).await;
        let cluster = sim.app.clusters.get("prod-eu").unwrap();
        let pods = cluster.list("v1", "Pod", Some("shop"), Some("app=checkout"), None, 9).await.unwrap();
        let pod = &pods[0]["metadata"]["name"];
        report_with_labels(
            &sim,
            [json!({"deployment": null, "job": "checkout", "pod": pod, "queue": queue})],
        )
        .await;
        // The policy has no rule that asks for approval, so it refuses a fix that needs one.
        let (incident, handling) = sim.reconciled_incident().await;
        let is_doubted = handling.stop_reason.is_some_and(|why| why.contains("may only report"));
        assert_eq!((incident.healings.len(), is_doubted), (1, needs_approval), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_counts_as_recent_for_a_few_seconds_after_its_end() {
    let (mut sim, _shop) = in_shop("healing_recent_run", super::RESTART_RULE).await;
    report_in_shop(&sim, "firing").await;
    sim.reconcile().await;
    let (incident, ledger) = (sim.open_incident().await, sim.app.ledger.clone());
    let has_recent_run = async || ledger.incidents().context(&incident).await.unwrap().has_recent_run;
    assert!(!has_recent_run().await, "the run has not started");
    sim.now = ledger.now();
    succeed(&sim).await;
    assert!(has_recent_run().await);
    ledger.clock().advance(Duration::from_mins(1));
    assert!(!has_recent_run().await);
}
