//! Tests which fixes count as helpful, given that alerts end minutes after their problems.

use super::rules::report_in_shop;
use super::{Simulation, folder_with_rule};
use crate::environment::Shop;
use jiff::Timestamp;
use model::Outcome;
use model::incident::{End, HealingResult};
use std::time::Duration;

/// Runs a rule with these clauses until its request has succeeded.
async fn after_fix(name: &str, clauses: &str) -> (Simulation, Shop) {
    let (mut sim, shop) = (Simulation::new(name).await, Shop::start().await);
    sim.rules =
        folder_with_rule(&format!("on alert \"Sick\" {{\n then [ restart(workload) ]\n {clauses}\n}}"));
    sim.use_cluster(shop.config());
    // The database starts no run that has expired by its own clock.
    sim.now = Timestamp::now();
    report_in_shop(&sim, "firing").await;
    sim.reconcile().await;
    let ledger = sim.app.ledger.clone();
    let claim = ledger.runs().claim_runs("w", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
    ledger.runs().begin_verify(&claim.fence, sim.now, sim.now).await.unwrap();
    ledger.runs().end_run(&claim.fence, &Outcome::SUCCEEDED, sim.now).await.unwrap();
    sim.advance_minutes(1);
    sim.reconcile().await;
    (sim, shop)
}

async fn result_after(sim: &mut Simulation, minutes: i64) -> Option<HealingResult> {
    sim.advance_minutes(minutes);
    sim.reconciled_incident().await.0.healings[0].result
}

const VERIFY: &str = "verify within 5m { alert resolved }\n else [ escalate(\"alerts\") ]";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_has_helped_if_its_alert_outlives_the_problem_by_some_minutes() {
    let with_rollout = VERIFY.replace("alert resolved", "alert resolved, rollout healthy");
    for (name, clauses) in [("verify_lag", VERIFY), ("verify_lag_rollout", &with_rollout)] {
        let (mut sim, _shop) = after_fix(name, clauses).await;
        // The rule of the alert looks back five minutes. Then Alertmanager's `group_interval` passes.
        for minutes in [5, 6] {
            assert_eq!(result_after(&mut sim, minutes).await, None);
        }
        report_in_shop(&sim, "resolved").await;
        let (incident, _) = sim.reconciled_incident().await;
        assert!(matches!(incident.end, Some(End::Healed { .. })), "{incident:?}");
        assert_eq!(incident.escalated, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_has_not_helped_if_its_alert_does_not_end() {
    let (mut sim, _shop) = after_fix("verify_no_end", VERIFY).await;
    assert_eq!(result_after(&mut sim, 14).await, None);
    assert_eq!(result_after(&mut sim, 1).await, Some(HealingResult::Ineffective));
    assert!(sim.open_incident().await.escalated.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_that_is_still_broken_gets_no_more_time() {
    let (mut sim, shop) = after_fix("verify_broken", VERIFY).await;
    let mut checkout = shop.practice.get("apps/v1", "Deployment", Some("shop"), "checkout").unwrap();
    checkout["spec"]["template"]["spec"]["containers"][0]["image"] = "registry.example/missing:1".into();
    shop.practice.apply(checkout);
    assert_eq!(result_after(&mut sim, 5).await, Some(HealingResult::Ineffective));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_without_verify_gets_credit_only_if_its_alert_ends_soon() {
    for (minutes, credit) in [(11, 1), (180, 0)] {
        let (mut sim, _shop) = after_fix(&format!("verify_none_{minutes}"), "").await;
        let (ledger, since) = (sim.app.ledger.clone(), Timestamp::UNIX_EPOCH);
        assert_eq!(
            ledger.incidents().rule_figures(since).await.unwrap()[0].healed,
            0,
            "the alert still fires"
        );
        sim.advance_minutes(minutes);
        report_in_shop(&sim, "resolved").await;
        let (incident, _) = sim.reconciled_incident().await;
        assert_eq!(matches!(incident.end, Some(End::Healed { .. })), credit == 1, "{incident:?}");
        let figures = ledger.incidents().rule_figures(since).await.unwrap().remove(0);
        assert_eq!((figures.healed, figures.ineffective), (credit, 1 - credit));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_runs_no_else_during_a_maintenance() {
    let clauses = "verify within 5m { alert resolved }\n else [ scale(workload, replicas: +1) ]";
    let (mut sim, _shop) = after_fix("verify_maintenance", clauses).await;
    sim.expect_reply("bob", "maintenance 1h -c prod-eu --why disks", "Maintenance of").await;
    assert_eq!(result_after(&mut sim, 14).await, None);
    assert_eq!(result_after(&mut sim, 1).await, Some(HealingResult::Ineffective));
    let filter = ledger::RequestFilter { limit: 9, ..Default::default() };
    assert_eq!(sim.app.ledger.requests().list(&filter).await.unwrap().len(), 1);
}
