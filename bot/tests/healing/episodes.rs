//! Tests when an outage ends, and what happens to the alerts that outlast it.

use super::{Simulation, alert_labels, folder_with_rule};
use crate::environment::{self, Shop};
use heal::react::assign_events::EventAssigner;
use heal::react::recovery::report_outlasting_alerts;
use jiff::{SignedDuration, Timestamp};
use model::incident::End;
use model::{
    Health, JudgedRelease, Occasion, Outcome, ReleaseVerdict, ServiceSignal, SignalFigure, SignalFigures,
    Target,
};
use serde_json::json;
use std::time::Duration;

async fn fire(sim: &Simulation, cluster: &str, name: &str, severity: &str) {
    let mut labels = alert_labels(cluster);
    labels["alertname"] = name.into();
    labels["severity"] = severity.into();
    let alert = json!({"status": "firing", "startsAt": sim.now, "labels": labels});
    environment::report(&sim.app, json!([alert]), sim.now).await;
}

fn errors(per_million: u64) -> SignalFigures {
    let figure = SignalFigure { signal: ServiceSignal::Errors, before: 2_000, after: per_million };
    SignalFigures { workload: None, figures: vec![figure] }
}

fn worse() -> Health {
    Health::Worse { found: errors(350_000), stays: None }
}

/// Stores a watch of `checkout` that has just ended with these verdicts.
async fn judge(sim: &Simulation, cluster: &str, verdicts: Vec<Health>) {
    let workload = Target::new(cluster, Some("shop"), "Deployment", "checkout");
    let (inventory, changed_at) = (sim.app.ledger.inventory(), sim.now - SignedDuration::from_mins(10));
    inventory.begin_watch(&workload, Occasion::Release, changed_at).await.unwrap();
    let mut watch = inventory.watches(&workload, 1).await.unwrap().remove(0);
    let verdict =
        |health| ReleaseVerdict { at: sim.now, changed_at, release: JudgedRelease::default(), health };
    watch.progress.verdicts = verdicts.into_iter().map(verdict).collect();
    watch.due_at = None;
    inventory.store_watch(&watch).await.unwrap();
}

async fn open_incidents_after(sim: &mut Simulation, minutes: i64) -> usize {
    sim.advance_minutes(minutes);
    let now = sim.now;
    report_outlasting_alerts(&sim.app.healer, now).await.unwrap();
    EventAssigner::default().next_batch(&sim.app.healer, || now).await.unwrap();
    sim.app.ledger.incidents().list(true, 9).await.unwrap().len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_that_ends_the_errors_has_helped_although_the_error_budget_still_burns() {
    let (mut sim, shop) = (Simulation::new("episode_burn").await, Shop::start().await);
    sim.rules = folder_with_rule(
        r#"on alert "ErrorBudgetBurn" {
          then [ restart(workload) ]
          verify within 5m { alert resolved }
          else [ escalate("alerts") ]
        }"#,
    );
    sim.use_cluster(shop.config());
    // The database starts no run that has expired by its own clock.
    sim.now = Timestamp::now();
    fire(&sim, "prod-eu", "ErrorBudgetBurn", "critical").await;
    sim.reconcile().await;
    let ledger = sim.app.ledger.clone();
    let claim = ledger.runs().claim_runs("w", Duration::from_secs(60), 1, sim.now).await.unwrap().remove(0);
    ledger.runs().begin_verify(&claim.fence, sim.now, sim.now).await.unwrap();
    ledger.runs().end_run(&claim.fence, &Outcome::SUCCEEDED, sim.now).await.unwrap();
    sim.advance_minutes(1);
    assert_eq!(sim.reconciled_incident().await.0.end, None);

    sim.advance_minutes(2);
    judge(&sim, "prod-eu", vec![worse(), Health::NotWorse(errors(2_000))]).await;
    let (incident, _) = sim.reconciled_incident().await;
    assert!(matches!(incident.end, Some(End::Healed { .. })), "{incident:?}");
    assert_eq!((incident.escalated, incident.severity.number()), (None, 5));
    assert_eq!(open_incidents_after(&mut sim, 6 * 60).await, 0, "the alert still looks back");
    assert_eq!(open_incidents_after(&mut sim, 2 * 60).await, 1, "the budget burns for another reason");
}

#[tokio::test]
async fn health_ends_only_an_outage_that_it_has_seen_and_can_measure() {
    let good = || Health::NotWorse(errors(2_000));
    for (name, other, verdicts, ends) in [
        ("good", ("TargetDown", "warning"), vec![worse(), good()], true),
        ("idle", ("TargetDown", "warning"), vec![worse(), Health::TooLittleTraffic], true),
        ("unknown", ("TargetDown", "warning"), vec![worse(), Health::Unreadable], false),
        ("unseen", ("TargetDown", "warning"), vec![good()], false),
        ("queue", ("QueueStuck", "critical"), vec![worse(), good()], false),
        ("backup", ("BackupFailure", "critical"), vec![worse(), good()], false),
        ("disk", ("DiskFull", "critical"), vec![worse(), good()], false),
    ] {
        let mut sim = Simulation::new(&format!("episode_{name}")).await;
        fire(&sim, "dead", "ManyErrors", "warning").await;
        fire(&sim, "dead", other.0, other.1).await;
        sim.advance_minutes(3);
        judge(&sim, "dead", verdicts).await;
        assert_eq!(sim.reconciled_incident().await.0.end.is_some(), ends, "{name}");
        assert_eq!(open_incidents_after(&mut sim, 5).await, usize::from(!ends), "{name}");
        assert_eq!(
            open_incidents_after(&mut sim, 30).await,
            1,
            "{name}: an alert that lasts has an incident"
        );
    }
}

#[tokio::test]
async fn a_late_alert_about_crashes_that_have_ended_opens_no_second_outage() {
    let mut sim = Simulation::new("episode_echo").await;
    fire(&sim, "dead", "CrashLoopBackOff", "warning").await;
    let (began, mut labels) = (sim.now, alert_labels("dead"));
    labels["alertname"] = "CrashLoopBackOff".into();
    labels["severity"] = "warning".into();
    sim.advance_minutes(1);
    let end = json!({"status": "resolved", "startsAt": began, "endsAt": sim.now, "labels": labels});
    environment::report(&sim.app, json!([end]), sim.now).await;
    fire(&sim, "dead", "KubePodCrashLooping", "warning").await;
    assert_eq!(open_incidents_after(&mut sim, 5).await, 0);
    assert_eq!(open_incidents_after(&mut sim, 30).await, 1, "an alert that lasts has an incident");
}
