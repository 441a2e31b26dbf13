//! The serving role must not be able to reset circuit breakers and caps (G8).

use crate::forged::healing::store_batch;
use crate::support::{
    at, cancel, eventually, firing, fresh, fresh_with_sql, incident_update, needs, opened, owner, submitted,
};
use jiff::SignedDuration;
use ledger::{
    ActionSuccessRate, BatchChanges, BatchKeys, CLAIMS_PER_CLUSTER, HealingChange, HistoryWindow, Wakeups,
};
use model::IncidentId;
use model::incident::{CircuitBreaker, Group, Handling, Healing, HealingAttempt, HealingResult, Incident};
use serde_json::json;
use sqlx::{AssertSqlSafe, PgPool, raw_sql};

/// Rows with a blocked rule, a finished healing and a running one.
const SCENE: &str = r#"
    insert into incident (id, group_key, doc, handling, opened_at, due_at, signature)
        values ('00000000-0000-0000-0000-000000000001', 'p', '{}', '{}', now(), now(), 'x');
    insert into attempt (id, incident, rule, doc, at, signature) values
        ('00000000-0000-0000-0000-000000000002', '00000000-0000-0000-0000-000000000001', 'r', '{}', now(), 'x'),
        ('00000000-0000-0000-0000-000000000003', '00000000-0000-0000-0000-000000000001', 'r', '{}', now(), 'x');
    update attempt set ended_at = now(), result = 'ineffective' where id = '00000000-0000-0000-0000-000000000002';
    insert into breaker (rule, group_key, doc, blocked_at, signature) values
        ('r', 'p', '{"ineffective": 3, "last": ["2026-01-01T00:00:00Z", false]}', now(), 'x'),
        ('s', 'p', '{"ineffective": 2, "last": ["2026-01-01T00:00:00Z", false]}', null, 'x'),
        ('t', 'p', '{"ineffective": 2, "last": ["2026-01-01T00:00:00Z", true]}', null, 'x');
"#;

const LIFTED: &str =
    r#"update breaker set doc = '{"ineffective": 0, "last": null}', blocked_at = null where rule = 'r'"#;

async fn scene(name: &str) -> PgPool {
    let (_ledger, owner_url) = fresh(name).await;
    let pool = owner(&owner_url.replace("petrel_owner", "petrel")).await;
    raw_sql(SCENE).execute(&pool).await.expect("the scene");
    pool
}

async fn refused(pool: &PgPool, change: &str) -> String {
    let done = raw_sql(AssertSqlSafe(change.to_string())).execute(pool).await;
    done.expect_err(change).to_string()
}

#[tokio::test]
async fn the_result_of_a_fix_never_changes() {
    let pool = scene("healing_attempts").await;
    for change in [
        "update attempt set result = 'effective' where ended_at is not null",
        "update attempt set at = now() - interval '2 hours'",
        "update attempt set rule = 'another'",
    ] {
        let why = refused(&pool, change).await;
        assert!(why.contains("has ended, or another one"), "{change}: {why}");
    }
    assert!(refused(&pool, "delete from attempt").await.contains("permission denied"));
    let end = "update attempt set ended_at = now(), result = 'effective' where ended_at is null";
    raw_sql(end).execute(&pool).await.expect("it ends");
}

#[tokio::test]
async fn a_counter_of_failed_attempts_falls_only_after_a_success_or_by_a_person() {
    let pool = scene("healing_brakes").await;
    let forget = |rule: &str| {
        format!(r#"update breaker set doc = '{{"ineffective": 0, "last": null}}' where rule = '{rule}'"#)
    };
    for change in [forget("r"), forget("s"), "update breaker set rule = 'x' where rule = 's'".into()] {
        let why = refused(&pool, &change).await;
        assert!(why.contains("counts less than before"), "{change}: {why}");
    }
    raw_sql(AssertSqlSafe(forget("t"))).execute(&pool).await.expect("it had helped");
    assert!(refused(&pool, "delete from breaker").await.contains("permission denied"));
}

#[tokio::test]
async fn a_block_is_lifted_only_with_a_log_entry() {
    let pool = scene("healing_blocks").await;
    let why = refused(&pool, LIFTED).await;
    assert!(why.contains("nobody is on record"), "{why}");
    // A log entry from another transaction does not permit unblocking the rule.
    let entry = r#"insert into entry (at, kind, actor, body) values (now(), 'rule.unblocked', 'console:bob', '{"rule": "r", "group_key": "p"}')"#;
    raw_sql(entry).execute(&pool).await.expect("an entry");
    assert!(refused(&pool, LIFTED).await.contains("nobody is on record"));
    raw_sql(AssertSqlSafe(format!("begin; {LIFTED}; {entry}; commit"))).execute(&pool).await.expect("lifted");
}

#[tokio::test]
async fn a_fix_that_helped_is_known_for_its_target_and_for_the_same_alert_nearby() {
    let (ledger, _) = fresh("healing_helped").await;
    let incident = |name: &str, healings: Vec<Healing>| Incident { healings, ..opened(name).0 };
    let fixes = async |results: &[HealingResult]| {
        let mut healings = Vec::new();
        for result in results {
            let request = submitted(&ledger, &IncidentId::new().to_string(), needs(1)).await.id;
            healings.push(Healing {
                rule: "r".into(),
                request,
                asked: at(0),
                result: Some(*result),
                has_no_request: false,
                is_partial: false,
                awaits: None,
            });
        }
        healings
    };
    let healed = incident("web", fixes(&[HealingResult::Ineffective, HealingResult::Effective]).await);
    store_batch(&ledger, &[&healed], vec![]).await;
    let (rule, target) = ("r".to_string(), healed.group.clone());
    let attempt =
        HealingAttempt { rule, target, at: at(0), healed: true, rolled_back: false, is_exempt: false };
    let started = Some((healed.healings[0].request, attempt));
    let change = HealingChange { started, ..HealingChange::new(healed.clone(), Handling::default(), at(0)) };
    ledger
        .incidents()
        .change_incident(healed.id, &HistoryWindow::default(), at(0), |_| (Some(change.clone()), ()))
        .await
        .unwrap();
    let last = ledger.requests().view(healed.healings[1].request).await.unwrap().unwrap().request;
    let last = (last.id, last.created_at);
    let helped = ActionSuccessRate { action: "scale".into(), helped: 1, tried: 2, last };
    let again = incident("web", Vec::new());
    assert_eq!(ledger.incidents().helped_before(&again).await.unwrap(), std::slice::from_ref(&helped));
    assert_eq!(
        ledger.incidents().helped_before(&healed).await.unwrap(),
        [],
        "an incident does not count itself"
    );
    let other = incident("db", Vec::new());
    assert_eq!(
        ledger.incidents().helped_before(&other).await.unwrap(),
        [],
        "the alert and the workload are different"
    );
    let same_alert = Incident { names: healed.names.clone(), ..other };
    assert_eq!(ledger.incidents().helped_before(&same_alert).await.unwrap(), [helped]);
    let Group::Workload { cluster, workload, .. } = same_alert.group.clone() else { panic!("a workload") };
    let group = Group::Workload { cluster, namespace: Some("payroll".into()), workload };
    assert_eq!(
        ledger.incidents().helped_before(&Incident { group, ..same_alert }).await.unwrap(),
        [],
        "elsewhere"
    );
}

#[tokio::test]
async fn unblocking_a_rule_waits_for_changes_in_its_cluster_before_it_locks_anything() {
    let (ledger, sql) = fresh_with_sql("healing_unblock").await;
    let target = Group::of(&firing("web"));
    let query = sqlx::query(
        "insert into breaker (rule, group_key, doc, blocked_at, signature) values ('r', $1, $2::json, now(), 'x')",
    )
    .bind(target.key())
    .bind(json!(CircuitBreaker::new("r", target.clone())));
    query.execute(&sql).await.expect("a blocked rule");
    let mut change = sql.begin().await.expect("a change of an incident");
    let query = raw_sql("select pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(''))");
    query.execute(&mut *change).await.expect("the cluster's lock");
    let unblocked = tokio::spawn(async move {
        ledger.incidents().unblock("r", &target, at(0), |_| None).await.expect("an answer")
    });
    eventually("the other one to wait", async || {
        let waits =
            "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
        sqlx::query(waits).fetch_optional(&sql).await.expect("the waiting connections")
    })
    .await;
    raw_sql("select from breaker for update nowait")
        .execute(&mut *change)
        .await
        .expect("the circuit breaker is not locked");
    change.commit().await.expect("the end of the change");
    assert!(!unblocked.await.expect("no panic"), "nothing was decided");
}

#[tokio::test]
async fn newer_blocks_of_other_targets_do_not_hide_a_block() {
    let (ledger, sql) = fresh_with_sql("healing_many_blocks").await;
    let target = |number: u32| Group::of(&firing(&format!("web-{number}")));
    for number in 0..=100 {
        let insert = "insert into breaker (rule, group_key, doc, blocked_at, signature) values ('r', $1, $2::json, now(), 'x')";
        let breaker = json!(CircuitBreaker::new("r", target(number)));
        sqlx::query(insert).bind(target(number).key()).bind(breaker).execute(&sql).await.unwrap();
    }
    let found = ledger.incidents().blocked_breakers(Some(&target(0))).await.unwrap();
    assert_eq!(found.into_iter().map(|breaker| breaker.target).collect::<Vec<_>>(), [target(0)]);
}

#[tokio::test]
async fn an_incident_is_claimed_after_a_wake_about_its_request() {
    let (ledger, sql) = fresh_with_sql("healing_heard").await;
    let request = submitted(&ledger, "one", needs(1)).await;
    let (incident, _) = opened("web");
    let id = incident.id;
    let changes = BatchChanges { incidents: vec![incident_update(&incident)], ..BatchChanges::default() };
    ledger
        .incidents()
        .apply_event_batch(&BatchKeys::default(), at(0), |_| changes)
        .await
        .expect("an incident");
    let waits = "update incident set due_at = '2055-01-16', request = $1, request_state = 'awaiting'";
    sqlx::query(waits).bind(request.id.0).execute(&sql).await.expect("it waits");
    let claims = async |except: &[IncidentId], heard: Option<&Wakeups>| {
        let claimed =
            ledger.incidents().claim_incidents(9, except, heard, SignedDuration::from_secs(1), at(0)).await;
        let again = "update incident set due_at = '2055-01-16', request_state = 'awaiting'";
        raw_sql(again).execute(&sql).await.expect("it waits again");
        claimed.expect("claims").claimed.len()
    };
    let of_request = Wakeups { requests: vec![request.id], ..Wakeups::default() };
    let of_incident = Wakeups { incidents: vec![id], ..Wakeups::default() };
    assert_eq!(claims(&[], Some(&of_request)).await, 0, "the request has not changed");
    cancel(&ledger, request.id, "ann", None, at(1)).await.expect("cancelled");
    assert_eq!(claims(&[], Some(&Wakeups::default())).await, 0, "no worker has heard of the incident");
    assert_eq!(claims(&[], Some(&of_request)).await, 1);
    assert_eq!(claims(&[], Some(&of_incident)).await, 1);
    assert_eq!(claims(&[], None).await, 1);
    assert_eq!(claims(&[id], None).await, 0, "the caller is already working on the incident");
}

#[tokio::test]
async fn a_change_of_only_the_due_time_redraws_no_card() {
    let (ledger, sql) = fresh_with_sql("healing_postponed").await;
    let (incident, _) = opened("web");
    let mut update = incident_update(&incident);
    update.rooms = vec![model::RoomId("console:ops".into())];
    let changes = BatchChanges { incidents: vec![update], ..BatchChanges::default() };
    ledger
        .incidents()
        .apply_event_batch(&BatchKeys::default(), at(0), |_| changes)
        .await
        .expect("an incident");
    let mut versions: Vec<i64> = Vec::new();
    for (second, note) in [(60, "waits"), (120, "waits"), (180, "waits longer")] {
        let decide = |mut state: ledger::HealingState| {
            state.handling.note = Some(note.into());
            (Some(HealingChange::new(state.incident, state.handling, at(second))), ())
        };
        ledger
            .incidents()
            .change_incident(incident.id, &HistoryWindow::default(), at(0), decide)
            .await
            .unwrap();
        let due =
            sqlx::query_scalar("select extract(epoch from due_at)::bigint from incident").fetch_one(&sql);
        assert_eq!(due.await.ok(), Some(at(second).as_second()));
        versions.push(sqlx::query_scalar("select version::bigint from card").fetch_one(&sql).await.unwrap());
    }
    assert_eq!([versions[1] - versions[0], versions[2] - versions[1]], [0, 1]);
}

#[tokio::test]
async fn the_incidents_of_one_cluster_cannot_take_all_claims() {
    let (ledger, owner_url) = fresh("healing_fair").await;
    let sql = owner(&owner_url).await;
    let incidents =
        (0..2 * CLAIMS_PER_CLUSTER).map(|number| incident_update(&opened(&format!("web-{number}")).0));
    let changes = BatchChanges { incidents: incidents.collect(), ..BatchChanges::default() };
    ledger.incidents().apply_event_batch(&BatchKeys::default(), at(0), |_| changes).await.expect("incidents");
    let claim = async |busy: &[IncidentId]| {
        let claimed =
            ledger.incidents().claim_incidents(99, busy, None, SignedDuration::from_secs(9), at(1)).await;
        claimed.expect("claims").claimed.into_iter().map(|(incident, _)| incident.id).collect::<Vec<_>>()
    };
    let busy = claim(&[]).await;
    assert_eq!(busy.len(), CLAIMS_PER_CLUSTER);
    let waiting =
        ledger.incidents().claim_incidents(99, &busy, None, SignedDuration::ZERO, at(1)).await.unwrap();
    assert_eq!((waiting.claimed.len(), waiting.next.len()), (0, CLAIMS_PER_CLUSTER));
    assert_eq!(claim(&busy[1..]).await.len(), 1);
    let query = sqlx::query("update incident set cluster = 'slow' where id = any ($1)");
    query.bind(busy.iter().map(|id| id.0).collect::<Vec<_>>()).execute(&sql).await.expect("another cluster");
    assert_eq!(claim(&busy).await.len(), CLAIMS_PER_CLUSTER - 1);
}

#[tokio::test]
async fn a_start_is_decided_again_if_another_one_has_used_the_limits_meanwhile() {
    for (is_exempt, expected) in [(false, vec![0, 0, 1]), (true, vec![0, 0])] {
        let (ledger, sql) = fresh_with_sql(&format!("healing_starts_{is_exempt}")).await;
        let incidents = [opened("web").0, opened("api").0];
        let updates = incidents.iter().map(incident_update).collect();
        let changes = BatchChanges { incidents: updates, ..BatchChanges::default() };
        ledger.incidents().apply_event_batch(&BatchKeys::default(), at(0), |_| changes).await.unwrap();
        let mut lock = sql.begin().await.unwrap();
        let query = "select pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce(cluster, ''))) from incident";
        raw_sql(query).execute(&mut *lock).await.expect("the cluster's lock");
        let (decided, mut decisions) = tokio::sync::mpsc::unbounded_channel();
        let window =
            HistoryWindow { attempts: Some(at(-60)), has_only_own_limits: true, ..HistoryWindow::default() };
        let decide = |state: ledger::HealingState| {
            decided.send(state.attempts.len()).unwrap();
            let (breaker, target) = (Some(state.breaker("r")), state.incident.group.clone());
            let attempt = HealingAttempt {
                rule: "r".into(),
                target,
                at: at(0),
                healed: false,
                rolled_back: false,
                is_exempt,
            };
            let started = Some((model::RequestId::new(), attempt));
            (
                Some(HealingChange {
                    breaker,
                    started,
                    ..HealingChange::new(state.incident, state.handling, at(9))
                }),
                (),
            )
        };
        let starts =
            incidents.iter().map(|one| ledger.incidents().change_incident(one.id, &window, at(0), decide));
        let mut seen = Vec::new();
        let release = async {
            while seen.len() < 2 {
                seen.extend(decisions.recv().await);
            }
            lock.commit().await.unwrap();
        };
        tokio::join!(futures::future::try_join_all(starts), release).0.expect("both starts");
        seen.extend(decisions.try_recv());
        assert_eq!(seen, expected, "a healing that needs approval does not depend on the others");
        let stored: i64 = sqlx::query_scalar("select count(*) from attempt").fetch_one(&sql).await.unwrap();
        assert_eq!(stored, 2);
    }
}

#[tokio::test]
async fn a_change_is_decided_again_if_its_incident_was_woken_meanwhile() {
    let (ledger, sql) = fresh_with_sql("healing_woken").await;
    let (incident, _) = opened("web");
    let changes = BatchChanges { incidents: vec![incident_update(&incident)], ..BatchChanges::default() };
    ledger.incidents().apply_event_batch(&BatchKeys::default(), at(0), |_| changes).await.unwrap();
    let mut wake = sql.begin().await.unwrap();
    raw_sql("update incident set due_at = due_at").execute(&mut *wake).await.unwrap();
    let (decided, mut decisions) = tokio::sync::mpsc::unbounded_channel();
    let decide = |state: ledger::HealingState| {
        decided.send(()).unwrap();
        (Some(HealingChange::new(state.incident, state.handling, at(600))), ())
    };
    let commit = async {
        decisions.recv().await;
        wake.commit().await.unwrap();
    };
    let window = HistoryWindow::nothing();
    let (changed, ()) =
        tokio::join!(ledger.incidents().change_incident(incident.id, &window, at(0), decide), commit);
    assert_eq!((changed.unwrap(), decisions.len()), (Some(()), 1));
}

#[tokio::test]
async fn a_start_is_decided_again_if_a_storm_or_a_silence_has_begun_meanwhile() {
    let storm = "insert into storm (cluster, doc, is_active, signature) values ('prod', '{}', true, 'x')";
    let silence =
        "insert into silence (id, doc, until, signature) values (gen_random_uuid(), '{}', '2999-01-01', 'x')";
    for (name, begin) in [("healing_late_storm", storm), ("healing_late_stop", silence)] {
        let (ledger, sql) = fresh_with_sql(name).await;
        let group = serde_json::from_value(json!({"node": {"cluster": "prod", "node": "n1"}})).unwrap();
        let incident = Incident { group, ..opened("web").0 };
        let changes = BatchChanges { incidents: vec![incident_update(&incident)], ..BatchChanges::default() };
        ledger.incidents().apply_event_batch(&BatchKeys::default(), at(0), |_| changes).await.unwrap();
        let mut other = sql.begin().await.unwrap();
        let lock = "select pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext('prod'))";
        raw_sql(lock).execute(&mut *other).await.unwrap();
        raw_sql(begin).execute(&mut *other).await.unwrap();
        let (decided, mut decisions) = tokio::sync::mpsc::unbounded_channel();
        let decide = |state: ledger::HealingState| {
            decided.send(()).unwrap();
            let breaker = Some(state.breaker("r"));
            (Some(HealingChange { breaker, ..HealingChange::new(state.incident, state.handling, at(9)) }), ())
        };
        let commit = async {
            decisions.recv().await;
            other.commit().await.unwrap();
        };
        let window = HistoryWindow::default();
        let (changed, ()) =
            tokio::join!(ledger.incidents().change_incident(incident.id, &window, at(0), decide), commit);
        assert_eq!((changed.unwrap(), decisions.len()), (Some(()), 1), "{name}");
    }
}
