//! Tests when an alert storm begins, and which incidents get a page in it.

use super::{POLICY, server};
use crate::environment::{self, app, ledger};
use app::App;
use app::workers::call;
use heal::react::reconciler;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{CardSubject, Delivery, DeliveryLimits, StormChange, StormState};
use model::incident::Storm;
use model::{IncidentId, Platform};
use serde_json::{Value, json};
use std::{ops::Range, time::Duration};

/// Creates a replica without workers that pages `webhook`. Its rule escalates the alert `Sick`.
async fn replica(name: &str, webhook: &str) -> App {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("pager"), webhook).unwrap();
    std::fs::write(folder.path().join("a.heal"), r#"on alert "Sick" { then [ escalate("alerts") ] }"#)
        .unwrap();
    let config = format!(
        "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         [[room]]\nid = \"console:alerts\"\nnotices = [\"incidents\"]\n[heal]\nrules = \"{0}\"\n\
         [call]\nincidents_after = \"0s\"\nwebhook_file = \"{0}/pager\"\n",
        folder.path().display()
    );
    let app = app(ledger(name).await, &config, POLICY);
    app.healer.rules.reload().unwrap();
    app
}

/// Reports one alert for each of the Deployments with these numbers.
async fn report(app: &App, apps: Range<u32>, [name, severity]: [&str; 2], began: Timestamp, now: Timestamp) {
    let alert = |number| {
        let labels = json!({
            "alertname": name, "severity": severity,
            "cluster": "dead", "namespace": "shop", "deployment": format!("app-{number}"),
        });
        json!({"status": "firing", "startsAt": began, "labels": labels})
    };
    environment::report(app, apps.map(alert).collect(), now).await;
}

/// Checks for a storm as the worker does.
async fn is_storm(app: &App, now: Timestamp) -> bool {
    let check = |state: StormState| {
        Some(StormChange { storm: state.storm.update(state.load, now).0, entry: None, messages: Vec::new() })
    };
    app.ledger.incidents().change_storm("dead", now, check).await.unwrap();
    app.ledger.incidents().storm("dead").await.unwrap() != Storm::Calm
}

async fn incident_of(app: &App, number: u32) -> IncidentId {
    let open = app.ledger.incidents().list(true, 99).await.unwrap();
    open.iter().find(|(one, _)| one.group.to_string().ends_with(&format!("app-{number}"))).unwrap().0.id
}

#[tokio::test]
async fn standing_warnings_neither_begin_a_storm_nor_keep_it_going() {
    let (app, now) = (replica("storm_standing", "http://127.0.0.1:9").await, Timestamp::now());
    let after = |minutes| now + SignedDuration::from_mins(minutes);
    report(&app, 0..25, ["JobFailed", "warning"], after(-3 * 24 * 60), now).await;
    assert!(!is_storm(&app, now).await, "the problems are three days old");
    report(&app, 25..35, ["JobFailed", "warning"], after(0), after(1)).await;
    assert!(!is_storm(&app, after(1)).await, "ten incidents are new");
    report(&app, 35..45, ["JobFailed", "warning"], after(0), after(4)).await;
    assert!(is_storm(&app, after(4)).await, "twenty incidents are new");
    assert!(is_storm(&app, after(10)).await, "the ten quiet minutes have just begun");
    assert!(!is_storm(&app, after(20)).await, "45 incidents are open, but none is new");
}

/// Creates a storm of 25 escalated warnings, and waits until Petrel has paged `webhook` about them.
async fn page_about_storm(name: &str, webhook: String) -> App {
    let (app, now) = (replica(name, &webhook).await, Timestamp::now());
    report(&app, 0..25, ["Sick", "warning"], now, now).await;
    assert!(is_storm(&app, now).await);
    for incident in app.ledger.incidents().list(true, 99).await.unwrap() {
        reconciler::reconcile(&app.healer, incident, now).await.unwrap();
    }
    tokio::spawn(call::work(app.clone()));
    eventually("all calls", async || app.ledger.incidents().due_calls().await.unwrap().is_empty()).await;
    app
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_a_storm_warnings_share_one_page_and_each_critical_incident_gets_its_own() {
    let (address, heard) = server("").await;
    let app = page_about_storm("call_storm_once", format!("{address}/page")).await;
    assert_eq!(heard.lock().unwrap().len(), 1);
    // The incident of `app-24` becomes critical, and that of `app-25` is new.
    let now = Timestamp::now();
    report(&app, 24..26, ["Down", "critical"], now, now).await;
    eventually("all calls", async || app.ledger.incidents().due_calls().await.unwrap().is_empty()).await;
    let keys: Vec<Value> = heard.lock().unwrap().iter().map(|page| page["key"].clone()).collect();
    assert_eq!(keys.len(), 3, "{keys:?}");
    for number in [24, 25] {
        assert!(
            keys.contains(&json!(format!("petrel-incident-{}", incident_of(&app, number).await))),
            "{keys:?}"
        );
    }
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_page_about_an_alert_storm_is_reported_once() {
    let (address, _) = server("").await;
    let app = page_about_storm("call_storm", format!("{address}/lost")).await;
    let sent = app
        .ledger
        .chat()
        .claim_deliveries(Platform::Console, "w", Duration::ZERO, &DeliveryLimits::of(99))
        .await
        .unwrap();
    let says = "Alert storm in dead: paging failed";
    let is_warning =
        |one: &&Delivery| matches!(&one.subject, CardSubject::Fixed(card) if card.to_string().contains(says));
    assert_eq!(sent.iter().filter(is_warning).count(), 1);
    app.stop.cancel();
}
