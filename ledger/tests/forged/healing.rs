//! Attacks on incidents and limits of healing, with the password of the serving role.

use crate::sealing::verify;
use crate::support::*;
use jiff::{SignedDuration, Timestamp};
use ledger::*;
use model::incident::{
    CircuitBreaker, End, Handling, HealingAttempt, HealingResult, Incident, Matcher, Silence, Storm,
};
use model::*;
use serde_json::json;
use sqlx::raw_sql;

fn noted(incident: &Incident, note: &str) -> HealingChange {
    let handling = Handling { note: Some(note.into()), ..Handling::default() };
    HealingChange::new(incident.clone(), handling, NOW)
}

/// A circuit breaker after this number of ineffective healings.
fn breaker(incident: &Incident, ineffective: u32) -> CircuitBreaker {
    CircuitBreaker { ineffective, ..CircuitBreaker::new("r", incident.group.clone()) }
}

/// Stores new incidents. Returns the state before the change.
pub async fn store_batch(ledger: &Ledger, incidents: &[&Incident], alerts: Vec<AlertUpdate>) -> BatchState {
    let groups = incidents.iter().map(|incident| incident.group.clone()).collect();
    let incidents = incidents.iter().map(|incident| incident_update(incident)).collect();
    let (keys, mut seen) = (BatchKeys { groups, ..BatchKeys::default() }, None);
    let done = ledger.incidents().apply_event_batch(&keys, NOW, |state| {
        seen = Some(state);
        BatchChanges { alerts, incidents, ..BatchChanges::default() }
    });
    assert!(done.await.unwrap(), "no other replica applies events");
    seen.unwrap()
}

/// Writes `change`. Returns the state on which the decision was based.
async fn decide(ledger: &Ledger, id: IncidentId, change: Option<HealingChange>) -> Option<HealingState> {
    let since =
        HistoryWindow { attempts: Some(at(0) - SignedDuration::from_hours(1)), ..HistoryWindow::default() };
    ledger.incidents().change_incident(id, &since, NOW, |state| (change.clone(), state)).await.unwrap()
}

#[tokio::test]
async fn alerts_are_selected_by_their_source_whatever_their_labels_contain() {
    let (ledger, _) = fresh_with_sql("hostilesource").await;
    let (incident, alert) = opened("web");
    let mut event = firing("web");
    let cluster = event.subject.cluster.clone().unwrap();
    event.source = format!("watch/{cluster}");
    event.labels.insert("source".into(), format!("label/{cluster}"));
    event.labels.insert("text".into(), "a\0b \\u".into());
    let row = AlertUpdate { alert, settle_at: None, began_at: Some(NOW), event: Some(event.clone()) };
    store_batch(&ledger, &[&incident], vec![row]).await;
    assert!(ledger.signals().reported_clusters("label/", &[]).await.unwrap().is_empty());
    assert_eq!(ledger.signals().reported_clusters("watch/", &[]).await.unwrap(), [cluster.as_str()]);
    let much_later = NOW + SignedDuration::from_hours(30 * 24);
    let active = ledger.signals().active_reports(&cluster, &event.source, much_later).await.unwrap();
    assert_eq!(active, [event], "an active alert has no age limit");
}

#[tokio::test]
async fn a_forged_incident_is_never_handled_and_blocks_no_other() {
    let (ledger, pool) = fresh_with_sql("hostileincident").await;
    let (honest, alert) = opened("web");
    let event = firing("web");
    let row = AlertUpdate {
        alert: alert.clone(),
        settle_at: None,
        began_at: Some(NOW),
        event: Some(event.clone()),
    };
    store_batch(&ledger, &[&honest], vec![row]).await;
    let (database, _) = opened("database");
    write(
        &pool,
        &format!(
            "insert into incident (id, group_key, cluster, doc, handling, opened_at, due_at, signature)
             select '00000000-0000-7000-8000-000000000001', '{}', cluster, doc, handling, opened_at, due_at, signature
             from incident;
             insert into alert select 'forged', cluster, name, incident, is_active, settle_at, began_at, doc, event, at, signature, event_signature
             from alert",
            database.group.key()
        ),
    )
    .await;
    let forged = IncidentId("00000000-0000-7000-8000-000000000001".parse().unwrap());
    let claimed =
        ledger.incidents().claim_incidents(9, &[], None, SignedDuration::ZERO, at(1)).await.unwrap().claimed;
    assert_eq!(claimed.iter().map(|(incident, _)| incident.id).collect::<Vec<_>>(), [honest.id]);
    assert_eq!(ledger.incidents().incident(forged).await.unwrap(), None);
    assert_eq!(decide(&ledger, forged, None).await, None);
    let state = decide(&ledger, honest.id, None).await.unwrap();
    assert_eq!(state.alerts, [(alert, event)]);
    assert_eq!(ledger.incidents().alerts(honest.id).await.unwrap(), state.alerts);

    assert_eq!(store_batch(&ledger, &[&database], vec![]).await.incidents, []);
    assert_eq!(ledger.incidents().incident(database.id).await.unwrap().unwrap().0, database);
}

#[tokio::test]
async fn recorded_healings_cannot_be_removed_in_the_database() {
    let (ledger, pool) = fresh_with_sql("hostilecourse").await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], vec![]).await;
    let mut tx = pool.acquire().await.unwrap();
    raw_sql("create temp table before as select * from incident").execute(&mut *tx).await.unwrap();
    decide(&ledger, incident.id, Some(noted(&incident, "second"))).await.unwrap();
    let back = "update incident set handling = before.handling, revision = before.revision, signature = before.signature from before";
    let error = raw_sql(back).execute(&mut *tx).await.unwrap_err().to_string();
    assert!(error.contains("earlier revision"), "{error}");
    let back = "update incident set handling = before.handling, signature = before.signature from before";
    raw_sql(back).execute(&mut *tx).await.unwrap();
    assert_eq!(
        ledger.incidents().incident(incident.id).await.unwrap(),
        None,
        "the signature is of another revision"
    );
}

#[tokio::test]
async fn forged_silences_and_storms_are_ignored_and_forged_limits_call_for_a_person() {
    let (ledger, pool) = fresh_with_sql("hostilelimits").await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], vec![]).await;
    let id = RequestId::new();
    let matcher = Matcher { name: Some("web".into()), ..Matcher::default() };
    let (since, hour) = (Timestamp::now().max(NOW), SignedDuration::from_hours(1));
    let target = incident.group.clone();
    let begun = HealingAttempt {
        rule: "r".into(),
        target,
        at: NOW,
        healed: false,
        rolled_back: false,
        is_exempt: false,
    };
    let change = HealingChange {
        breaker: Some(breaker(&incident, 1)),
        started: Some((id, begun.clone())),
        silences: vec![Silence::new(id.0, matcher, since, hour, "bob", "").unwrap()],
        ..noted(&incident, "")
    };
    decide(&ledger, incident.id, Some(change)).await.unwrap();
    let ended = HealingAttempt { healed: true, ..begun };
    let change =
        HealingChange { ended: Some((id, HealingResult::Effective, ended.clone())), ..noted(&incident, "") };
    decide(&ledger, incident.id, Some(change)).await.unwrap();
    let storm = Storm::Rages { since: NOW, quiet: None };
    ledger
        .incidents()
        .change_storm("prod", NOW, |_| Some(StormChange { storm, entry: None, messages: Vec::new() }))
        .await
        .unwrap();
    let state = decide(&ledger, incident.id, None).await.unwrap();
    assert_eq!((state.silences.len(), state.attempts.as_slice()), (1, &[ended][..]));
    assert_eq!((state.storm.storm, state.limits_forged, ledger.forged_rows()), (storm, false, 0));

    let error = refused(&pool, "update silence set until = now()").await;
    assert!(error.contains("permission denied"), "{error}");
    write(
        &pool,
        &format!(
            "insert into silence (id, doc, until, signature) select gen_random_uuid(), doc, '2100-01-01', signature from silence;
             update storm set doc = '\"calm\"'; update breaker set doc = '{}'",
            json!(breaker(&incident, 2))
        ),
    )
    .await;
    let state = decide(&ledger, incident.id, None).await.unwrap();
    assert_eq!((state.silences.len(), state.storm.storm, state.limits_forged), (1, Storm::Calm, true));
    assert_eq!(ledger.forged_rows(), 3);
}

#[tokio::test]
async fn verification_names_incidents_and_limits_that_changed_only_in_the_database() {
    let (ledger, pool) = fresh_with_sql("hostileend").await;
    let [web, api] = ["web", "api"].map(|name| opened(name).0);
    store_batch(&ledger, &[&web, &api], vec![]).await;
    let mut ended = Incident { end: Some(End::Itself), ..web.clone() };
    ended.times.recovered = Some(NOW);
    let healed = HealingChange { breaker: Some(breaker(&web, 1)), ..noted(&ended, "") };
    decide(&ledger, web.id, Some(healed)).await.unwrap();
    assert_eq!(verify(&ledger).await.faults, []);
    write(
        &pool,
        &format!(
            "update incident set ended_at = now() where id = '{}'; update breaker set doc = '{}'",
            api.id,
            json!(breaker(&web, 3))
        ),
    )
    .await;
    let faults = verify(&ledger).await.faults;
    let ended = format!("incident {}: somebody ended it in the database", api.id);
    let limits = format!("breaker r at {}: Petrel did not sign it", web.group.key());
    assert_eq!(faults, [limits, ended].map(|what| Fault::Forged { what }));
}

/// Stores an incident with one alert. Returns the update that stored the alert.
async fn store_alert(ledger: &Ledger, name: &str) -> AlertUpdate {
    let (incident, alert) = opened(name);
    let update = AlertUpdate { alert, settle_at: None, began_at: Some(NOW), event: Some(firing(name)) };
    store_batch(ledger, &[&incident], vec![update.clone()]).await;
    update
}

#[tokio::test]
async fn verification_names_forged_alerts_and_waiting_events() {
    let (ledger, pool) = fresh_with_sql("hostileverifyalert").await;
    let web = store_alert(&ledger, "web").await.alert.fingerprint;
    let api = store_alert(&ledger, "api").await.alert.fingerprint;
    let old = NewEvent { key: "k".into(), event: firing("web") };
    ledger.signals().receive_events("prom", &[old], Timestamp::UNIX_EPOCH).await.unwrap();
    assert_eq!(verify(&ledger).await.faults, []);
    write(
        &pool,
        "update alert set is_active = false where name = 'web';
         update alert set event = '{}' where name = 'api';
         insert into event (key, at) values ('forged', now());
         insert into event_waiting (intake, body, at, key, signature) values ('prom', '{}', now(), 'forged', '')",
    )
    .await;
    let mut rows = ["event forged".to_string(), format!("alert {web}"), format!("alert event {api}")];
    rows.sort();
    let expected = rows.map(|row| Fault::Forged { what: format!("{row}: Petrel did not sign it") });
    assert_eq!(verify(&ledger).await.faults, expected);
}

#[tokio::test]
async fn an_empty_signature_cannot_hide_a_new_row_from_verification() {
    let (ledger, pool) = fresh_with_sql("hostileunsigned").await;
    store_alert(&ledger, "web").await;
    for statement in [
        "update alert set signature = ''",
        "update alert set event_signature = ''",
        "insert into alert (fingerprint, name, is_active, doc, event, at) values ('f', 'n', true, '1', '1', now())",
        "update incident set signature = ''",
        r#"insert into breaker (rule, group_key, doc) values ('r', 'p', '{"ineffective": 0}')"#,
        "insert into attempt (id, incident, rule, doc, at) select id, id, 'r', '1', now() from incident",
        "insert into silence (id, doc, until) values (gen_random_uuid(), '1', now())",
    ] {
        let error = refused(&pool, statement).await;
        assert!(error.contains("signed"), "{statement}: {error}");
    }
}

#[tokio::test]
async fn verification_reports_an_alert_without_a_signature() {
    let (ledger, owner_url) = fresh("oldalert").await;
    store_alert(&ledger, "web").await;
    write(
        &owner(&owner_url).await,
        "alter table alert disable trigger alert_stays_signed;
         update alert set signature = '', event_signature = '';
         alter table alert enable trigger alert_stays_signed",
    )
    .await;
    assert!(matches!(verify(&ledger).await.faults[..], [Fault::Forged { .. }, Fault::Forged { .. }]));
}
