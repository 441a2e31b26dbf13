//! Forged rows that cannot be read, or that make statements fail, must not stop any worker.

use crate::changes::waiting::frozen;
use crate::forged::healing::store_batch;
use crate::sealing::{record, verify};
use crate::support::{
    LEASE, actor, allow, at, claimed, fresh, fresh_with_sql, insert_copy, needs, opened, owner, plan,
    refused, request, store, submitted, typed, write,
};
use jiff::{SignedDuration, Timestamp};
use ledger::{
    CountSelection, DeliveryLimits, EntryFilter, Fault, HistoryWindow, InventoryFilter, RedeemOutcome,
    RequestFilter, RequestOrigin, Retention, StoreOutcome, VersionFilter,
};
use model::{Phase, Platform, Request, RequestId, RequestState, Target};
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test]
async fn lists_leave_out_rows_that_cannot_be_read() {
    let (ledger, sql) = fresh_with_sql("rowslists").await;
    submitted(&ledger, "web", needs(1)).await;
    write(
        &sql,
        r#"insert into known_object (cluster, kind, namespace, name, uid, labels, images, details, created_at, changed_at, digest)
           select 'prod', 'Pod', 'shop', 'pod-' || n, gen_random_uuid(), '{}', '{}', details::jsonb, now(), now(), 1
           from (values (1, '{"claims": ["data"]}'), (2, '{"ready": 1e999, "claims": 5}'), (3, '{"claims": [null]}')) as pods (n, details);
           insert into object_version (cluster, kind, namespace, name, number, at, manager, changes, config)
           values ('prod', 'Deployment', 'shop', 'web', 1, now(), 'x', '{}', '{"a": 1}'),
                  ('prod', 'Deployment', 'shop', 'web', 2, now(), 'x', '{without_field}', '{"a": 1e999}');
           insert into log_messages values ('web', '"\ud800"', now());
           insert into log_memory values ('otlp', 'web', '1e999', now());
           insert into inspected values ('prod', 'a', '{"a": "b"}', now()), ('prod', 'b', '1e999', now())"#,
    )
    .await;
    let insert_requests = insert_copy(&sql, "request").await;
    write(
        &sql,
        &format!(
            r#"create temp table copy as select * from request;
               update copy set id = '00000000-0000-7000-8000-000000000001', key = 'x', plan = '{{"summary": "\u0000"}}';
               {insert_requests}"#
        ),
    )
    .await;
    let all = InventoryFilter { limit: 9, ..InventoryFilter::default() };
    let names: Vec<String> =
        ledger.inventory().list(&all).await.unwrap().into_iter().map(|one| one.name).collect();
    assert_eq!(names, ["pod-1"]);
    assert_eq!(ledger.inventory().claim_users(&["prod".into()]).await.unwrap().len(), 1);
    let web = Target::new("prod", Some("shop"), "Deployment", "web");
    assert_eq!(ledger.inventory().versions(&VersionFilter::of(&web, 9)).await.unwrap().len(), 2);
    assert_eq!(ledger.inventory().configuration(&web, 1).await.unwrap(), Some(json!({"a": 1})));
    assert_eq!(ledger.inventory().configuration(&web, 2).await.unwrap(), None);
    assert_eq!(ledger.signals().log_messages("web").await.unwrap(), None);
    assert_eq!(
        ledger.signals().lock_log_memory("otlp", &["web".into()]).await.unwrap().docs["web"],
        Value::Null
    );
    assert_eq!(ledger.signals().inspection_results("prod").await.unwrap(), [json!({"a": "b"})]);
    let search = RequestFilter { text: Some("scale".into()), limit: 9, ..RequestFilter::default() };
    assert_eq!(ledger.requests().list(&search).await.unwrap().len(), 1);
    let ignored = ledger.forged_rows();
    ledger.inventory().list(&all).await.unwrap();
    assert_eq!(ledger.forged_rows(), ignored, "each forged row is logged and counted once");
}

#[tokio::test]
async fn an_entry_that_cannot_be_read_is_listed_and_exported_as_text() {
    let (ledger, sql) = fresh_with_sql("rowsentry").await;
    write(&sql, "insert into entry (at, kind, actor, body) values (now(), 'x', 'x:y', '[1e999]')").await;
    let newest = EntryFilter { limit: 1, ..EntryFilter::default() };
    assert_eq!(ledger.audit().entries(&newest).await.unwrap()[0].body, "[1e999]", "people see every entry");
    ledger.audit().seal().await.unwrap();
    let mut exported = String::new();
    let keep_last = |line: &str| {
        exported = line.into();
        Ok(())
    };
    ledger.audit().export(None, &Default::default(), keep_last).await.unwrap();
    assert_eq!(serde_json::from_str::<Value>(&exported).unwrap()["body"], "[1e999]", "receivers can read it");
}

#[tokio::test]
async fn forged_healings_cannot_stop_healing_in_a_cluster() {
    let (ledger, sql) = fresh_with_sql("rowshealing").await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], vec![]).await;
    write(
        &sql,
        &format!(
            r#"insert into attempt (id, incident, rule, cluster, doc, at, signature)
               select gen_random_uuid(), id, 'r', cluster, '"\u0000"', '{}', 'x' from incident;
               insert into breaker (rule, group_key, cluster, doc, signature)
               select 'r', group_key, cluster, '{{"ineffective": 1, "rule": 1e999}}', 'x' from incident;
               update incident set due_at = '9000-01-01'"#,
            at(0)
        ),
    )
    .await;
    let claims = ledger
        .incidents()
        .claim_incidents(9, &[], None, SignedDuration::from_secs(9), at(1))
        .await
        .unwrap()
        .claimed;
    assert_eq!(claims.len(), 1, "a forged time cannot postpone the incident");
    let since = HistoryWindow { attempts: Some(at(-60)), ..HistoryWindow::default() };
    let state = ledger
        .incidents()
        .change_incident(incident.id, &since, at(1), |state| (None, state))
        .await
        .unwrap()
        .unwrap();
    assert_eq!((state.attempts.len(), state.limits_forged), (0, true), "a person must approve");
    assert_eq!((state.breaker("r").ineffective, state.breaker("r").under_way), (1, None));
    write(
        &sql,
        r#"insert into incident (id, group_key, cluster, doc, handling, opened_at, due_at, signature)
           select gen_random_uuid(), 'p', cluster, '{"end": "\u0000"}', '{}', opened_at, due_at, 'x' from incident"#,
    )
    .await;
    assert_eq!(ledger.incidents().rule_figures(at(-60)).await.unwrap(), []);
    let ends = ledger.incidents().incident_figures(at(-60)).await.unwrap();
    assert_eq!(ends, [("open".to_string(), 1)], "statistics leave out forged rows");
    assert_eq!(ledger.incidents().helped_before(&incident).await.unwrap(), []);
    // A healing with a time in the future would count towards the limits for ever.
    write(&sql, "insert into attempt (id, incident, rule, cluster, doc, at, signature) select gen_random_uuid(), id, 'r', cluster, '1', '9000-01-01', 'x' from incident").await;
    let since = HistoryWindow { attempts: Some(at(1)), ..HistoryWindow::default() };
    let state = ledger
        .incidents()
        .change_incident(incident.id, &since, at(2), |state| (None, state))
        .await
        .unwrap()
        .unwrap();
    assert_eq!((state.attempts.len(), state.breakers.len()), (0, 1));
}

#[tokio::test]
async fn a_run_whose_steps_cannot_be_read_frees_its_target() {
    let (ledger, sql) = fresh_with_sql("rowsstep").await;
    let broken = submitted(&ledger, "web", allow()).await;
    let claim = claimed(&ledger, "w1", Duration::ZERO).await;
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({}), at(3)).await.unwrap();
    write(&sql, "update step set intent = '1e999'").await;
    let next = submitted(&ledger, "web", allow()).await;
    assert_eq!(ledger.runs().claim_runs("w2", LEASE, 9, at(4)).await.unwrap(), []);
    assert_eq!(
        ledger.requests().view(broken.id).await.unwrap().unwrap().request.state,
        RequestState::Unknown
    );
    assert_eq!(claimed(&ledger, "w2", LEASE).await.request.id, next.id);
}

#[tokio::test]
async fn no_number_and_no_lease_can_stop_the_workers() {
    let (ledger, sql) = fresh_with_sql("rowsnumbers").await;
    let card = ledger.chat().post("k", &typed("k", "ann", "").room, None, &json!({})).await.unwrap();
    submitted(&ledger, "web", allow()).await;
    for change in [
        "update run set token = 9223372036854775807",
        "update run set waits_for = 'x', attempt = -5",
        "update run set worker = 'x', lease_until = now()",
        "update run set worker = 'x', started_at = now(), attempt = 1, lease_until = '9000-01-01'",
        "insert into run (id, request, revision, target, phase, queued_at, approval, worker, lease_until)
         select gen_random_uuid(), request, 2, target, 'act', now(), '', 'x', now() from run",
        "update card set version = 9223372036854775807 where request is not null",
        "update delivery set token = 9223372036854775807",
        "insert into known_object (cluster, kind, name, uid, labels, images, details, created_at, changed_at, digest)
         values ('prod', 'Pod', 'a', gen_random_uuid(), '{}', '{null}', '{}', now(), now(), 1)",
        "insert into incident (id, group_key, doc, handling, opened_at, due_at, signature)
         values (gen_random_uuid(), 'p', '{}', '{}', now(), now(), '')",
    ] {
        refused(&sql, change).await;
    }
    let mark_as_shown = "update delivery set wanted = 1000, shown = 1000, message = 'x'";
    write(&sql, &format!("{mark_as_shown} where card <> '{}'", card.0)).await;
    assert_eq!(ledger.runs().claim_runs("w", LEASE, 9, at(1)).await.unwrap().len(), 1);
    let due =
        ledger.chat().claim_deliveries(Platform::Console, "w", LEASE, &DeliveryLimits::of(9)).await.unwrap();
    assert_eq!(due.len(), 2, "the card of the request is drawn again");

    ledger.replicas().take_lease("sealer", "w", LEASE).await.unwrap().unwrap();
    write(
        &sql,
        "update lease set holder = 'x', process = null, until = '9000-01-01', epoch = 9223372036854775807",
    )
    .await;
    assert!(ledger.replicas().take_lease("sealer", "w", LEASE).await.unwrap().is_some());
}

#[tokio::test]
async fn forged_rows_from_the_future_hide_no_others_and_use_up_no_cap() {
    let (ledger, sql) = fresh_with_sql("rowsfuture").await;
    let honest = submitted(&ledger, "web", needs(1)).await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], vec![]).await;
    let insert_requests = insert_copy(&sql, "request").await;
    write(
        &sql,
        &format!(
            "create temp table copy as select r.* from request r, generate_series(1, 300);
             update copy set id = gen_random_uuid(), key = gen_random_uuid(), created_at = '8000-01-01';
             {insert_requests};
             insert into incident (id, group_key, cluster, doc, handling, opened_at, ended_at, due_at, signature)
             select gen_random_uuid(), group_key, cluster, doc, handling, '8000-01-01', '8000-01-01', due_at, signature from incident;
             insert into chart select n, 'ann', '', '8000-01-01' from generate_series(1, 20) n"
        ),
    )
    .await;
    let newest =
        ledger.requests().list(&RequestFilter { limit: 1, ..RequestFilter::default() }).await.unwrap();
    assert_eq!(newest.iter().map(|request| request.id).collect::<Vec<_>>(), [honest.id]);
    let undecided = ledger.requests().undecided().await.unwrap();
    assert_eq!(undecided.iter().map(|view| view.request.id).collect::<Vec<_>>(), [honest.id]);
    assert_eq!(ledger.incidents().list(false, 1).await.unwrap()[0].0, incident);

    let ann = &honest.ask.person;
    let counted =
        CountSelection { person_last_hour: true, cluster_last_hour: true, ..CountSelection::default() };
    let activity =
        ledger.requests().activity(ann, "scale", &honest.ask.target, counted, at(1)).await.unwrap();
    assert_eq!((activity.person_last_hour, activity.cluster_last_hour), (1, 1));
    let next = request("api", needs(1));
    let stored = ledger
        .requests()
        .submit(&next, &plan("api"), &[], &RequestOrigin::Agent { requests_per_hour: 2 })
        .await
        .unwrap();
    assert_eq!(stored, StoreOutcome::New);
    assert!(ledger.requests().store_chart(ann, b"chart", Timestamp::now()).await.unwrap().is_some());
}

#[tokio::test]
async fn forged_rows_take_the_place_of_no_message_and_no_waiting_run() {
    let (ledger, sql) = fresh_with_sql("rowsplace").await;
    let (room, ann) = (typed("k", "ann", "").room, actor("ann"));
    for text in ["one", "two", "three"] {
        ledger.chat().store_room_line(text, &room, &ann, text, &json!({}), at(1)).await.unwrap();
    }
    let waits = frozen(&ledger).await;
    submitted(&ledger, "web", needs(1)).await;
    // Forge runs for a real request. Also forge whole requests with their runs.
    let insert_requests = insert_copy(&sql, "request").await;
    write(
        &sql,
        &format!(
            "insert into room_message (key, room, author, text, guard, at)
             select n, 'console:ops', 'console:ann', 'x', '1e999', now() from generate_series(1, 9) n;
             create temp table copy as select r.* from request r, generate_series(1, 1000) where state = 'awaiting';
             insert into run (id, request, revision, target, phase, queued_at, approval, waits_for)
             select gen_random_uuid(), id, n, target, 'act', '2000-01-01', '', 'x'
             from request, generate_series(2, 1001) n where state = 'awaiting';
             update copy set id = gen_random_uuid(), key = gen_random_uuid();
             {insert_requests};
             insert into run (id, request, revision, target, phase, queued_at, approval, waits_for)
             select gen_random_uuid(), id, revision, target, 'act', '2000-01-01', '', 'x' from copy"
        ),
    )
    .await;
    let page = ledger.chat().room(&room, &actor("bob"), None, 2).await.unwrap();
    let texts: Vec<_> = page.into_iter().filter_map(|message| message.text).collect();
    assert_eq!(texts, ["two", "three"]);
    let waiting = ledger.runs().waiting(None).await.unwrap();
    assert_eq!(waiting.iter().map(|(request, _)| request.id).collect::<Vec<_>>(), [waits.id]);
}

#[tokio::test]
async fn no_number_can_freeze_a_card_or_break_a_counter() {
    let (ledger, sql) = fresh_with_sql("rowscounters").await;
    let (room, now) = (typed("k", "ann", "").room, Timestamp::now());
    submitted(&ledger, "web", needs(1)).await;
    let delivery = ledger
        .chat()
        .claim_deliveries(Platform::Console, "w", LEASE, &DeliveryLimits::of(1))
        .await
        .unwrap()
        .remove(0);
    ledger.chat().store_room_card(&delivery, &json!({"title": "old"}), now).await.unwrap();
    ledger
        .audit()
        .record_unknown_identity_refusal("sign_in.refused", "console:eve", None, &json!({}), now)
        .await
        .unwrap();
    write(
        &sql,
        "update room_message set token = 9223372036854775807; update unknown_identity set count = 9223372036854775807;
         insert into link_attempt values ('slack:T1:U1', 2147483647, now())",
    )
    .await;
    ledger.chat().store_room_card(&delivery, &json!({"title": "new"}), now).await.unwrap();
    let shown = ledger.chat().room(&room, &actor("bob"), None, 9).await.unwrap().remove(0);
    assert_eq!(shown.card, Some(json!({"title": "new"})));
    ledger
        .audit()
        .record_unknown_identity_refusal("sign_in.refused", "console:eve", None, &json!({}), now)
        .await
        .unwrap();
    let redeemed = ledger.people().redeem_link(&[1; 32], &"slack:T1:U1".parse().unwrap(), now).await.unwrap();
    assert_eq!(redeemed, RedeemOutcome::TooMany);
}

#[tokio::test]
async fn a_forged_request_does_not_take_the_key_of_a_later_one() {
    let (ledger, sql) = fresh_with_sql("rowskey").await;
    submitted(&ledger, "web", needs(1)).await;
    let insert_requests = insert_copy(&sql, "request").await;
    write(
        &sql,
        &format!(
            "create temp table copy as select * from request;
             update copy set id = '00000000-0000-7000-8000-000000000001', key = 'schedule/nightly/1';
             {insert_requests}"
        ),
    )
    .await;
    let mut nightly = request("api", needs(1));
    nightly.ask.key = "schedule/nightly/1".into();
    assert_eq!(store(&ledger, &nightly, &plan("api")).await, StoreOutcome::New);
    let again = Request { id: RequestId::new(), ..nightly.clone() };
    let StoreOutcome::Duplicate(known) =
        ledger.requests().submit(&again, &plan("api"), &[], &RequestOrigin::Other).await.unwrap()
    else {
        panic!("the same key makes only one request");
    };
    assert_eq!(known.id, nightly.id);
}

#[tokio::test]
async fn a_backdated_message_does_not_stop_the_pruning_of_old_rows() {
    let (ledger, sql) = fresh_with_sql("rowsprune").await;
    ledger.chat().receive(&typed("k", "ann", "help"), "w", LEASE, Timestamp::now()).await.unwrap().unwrap();
    write(
        &sql,
        "update inbox set handled_at = '2000-01-01'; insert into ended_session values ('old', '2000-01-01')",
    )
    .await;
    assert_eq!(ledger.prune(Retention::default(), 9, Timestamp::now()).await.unwrap(), 1);
}

#[tokio::test]
async fn strangers_fill_neither_the_inbox_nor_the_log() {
    let (ledger, sql) = fresh_with_sql("rowsstrangers").await;
    let now = Timestamp::now();
    let refuse = async |actor: &str| {
        ledger
            .audit()
            .record_unknown_identity_refusal("ask.rejected", actor, None, &json!({}), now)
            .await
            .unwrap()
    };
    let receive = async |by: &str, key: usize| {
        ledger.chat().receive(&typed(&format!("{by} {key}"), by, "help"), "w", LEASE, now).await.unwrap()
    };
    let mut stored = 0;
    while receive("eve", stored).await.is_some() {
        refuse("console:eve").await;
        stored += 1;
    }
    assert!(stored >= 10, "{stored}");
    assert!(receive("ann", 0).await.is_some());
    write(
        &sql,
        "insert into unknown_identity select 'ask.rejected', 'console:' || n, '', date_trunc('hour', now(), 'UTC'), 1, '{}'
         from generate_series(1, 1000) n; insert into unknown_identity values ('', '', '', '2000-01-01', 1, '{}')",
    )
    .await;
    refuse("console:one").await;
    refuse("console:two").await;
    assert_eq!(
        ledger.audit().record_unknown_identities(now + SignedDuration::from_hours(1)).await.unwrap(),
        1002
    );
}

/// Forges a row in each table that speaks for a person, a vote on the request `known`, and the
/// submission of the request `unknown`.
async fn forge_rows_of_people(sql: &sqlx::PgPool, known: RequestId, unknown: RequestId) {
    write(
        sql,
        &format!(
            r#"insert into identity (actor, person, by_actor, linked_at, signature) values ('slack:T1:EVE', 'ann', 'console:ann', now(), '');
               insert into passkey values ('k', 'ann', '', 0, now(), '');
               insert into session (id, actor, groups, expires_at, signature) values ('s', 'console:ann', '{{}}', now(), '');
               insert into inbox (id, key, actor, room, event, at, worker, due_at, signature)
               values (gen_random_uuid(), 'k', 'console:ann', 'console:ops', '1', now(), 'w', now(), '');
               insert into room_message (room, card, card_id, at, signature) select 'console:ops', '1', id, now(), ''
               from card where request = '{known}';
               insert into accepted_finding values ('prod', 'f', '1', now(), '');
               insert into object_version values ('prod', 'Deployment', 'shop', 'web', 1, now(), 'x', null, '{{}}', '1');
               update object_version set accepted_by = 'ann', accept_signature = '';
               insert into silence (id, doc, until, signature) values (gen_random_uuid(), '1', now(), 'x');
               insert into attempt (id, incident, rule, doc, at, signature) select gen_random_uuid(), id, 'r', '1', now(), 'x' from incident;
               insert into audit_position values ('siem', 9, '');
               insert into answer values ('{known}', 'q', 'bob', 'console:bob', '{{}}', 'approve', null, now(), '');
               insert into entry (at, kind, actor, request, body) values (now(), 'vote.approved', 'console:bob', '{known}', '"\u0000"'),
                   (now(), 'request.submitted', 'console:bob', '{unknown}', '1e999')"#
        ),
    )
    .await;
}

#[tokio::test]
async fn verification_names_each_forged_row_that_speaks_for_a_person() {
    let (ledger, sql) = fresh_with_sql("rowsverify").await;
    let known = submitted(&ledger, "web", needs(2)).await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], vec![]).await;
    // This entry tells a pipeline the result. It does not change the state of the request.
    let posted = json!({"state": "approved"});
    ledger.audit().record("callback.posted", "petrel", Some(known.id), &posted, at(1)).await.unwrap();
    assert_eq!(verify(&ledger).await.faults, []);
    let unknown = RequestId::new();
    forge_rows_of_people(&sql, known.id, unknown).await;
    let (mut requests, mut rows) = (Vec::new(), Vec::new());
    for fault in verify(&ledger).await.faults {
        match fault {
            Fault::Unexplained { request, .. } => requests.push(request),
            Fault::Forged { what } => rows.push(what.split([' ', ':']).next().unwrap().to_string()),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(
        requests,
        [known.id, known.id, unknown],
        "a forged answer, a forged vote and a forged request"
    );
    let kinds = [
        "accepted", "accepted", "attempt", "audit", "link", "message", "passkey", "room", "session",
        "silence",
    ];
    assert_eq!(rows, kinds);
}

#[tokio::test]
async fn an_entry_that_grows_when_it_is_escaped_does_not_exceed_the_limit_of_syslog() {
    let (ledger, sql) = fresh_with_sql("rowsescaped").await;
    write(
        &sql,
        r#"insert into entry (at, kind, actor, body) values
             (now(), 'x', repeat(chr(1), 990), to_json(repeat('a', 5900))),
             (now(), 'x', 'x:y', ('["\ud800","' || repeat('\\', 3400) || '"]')::json),
             (now(), repeat(chr(1), 1000), repeat(chr(1), 1000), '1')"#,
    )
    .await;
    ledger.audit().seal().await.unwrap();
    let page = ledger.audit().sealed_after(0, 7_000).await.unwrap();
    let measured = page.iter().map(|entry| (entry.line.len() < 7_000, entry.line.contains("too_large")));
    assert_eq!(measured.collect::<Vec<_>>(), [(true, true); 3]);
}

#[tokio::test]
async fn large_entries_are_read_in_small_pages_or_without_their_bodies() {
    let (ledger, sql) = fresh_with_sql("rowslarge").await;
    let id = submitted(&ledger, "web", needs(1)).await.id;
    write(
        &sql,
        &format!(
            "insert into entry (at, kind, actor, request, body) values
                 (now(), 'vote.approved', 'x:y', '{id}', to_json(repeat('x', 17000000))),
                 (now(), repeat('x', 2000), 'x:y', null, '1');
             insert into entry (at, kind, actor, body)
             select now(), 'x', 'x:y', to_json(repeat('x', 900000)) from generate_series(1, 5)"
        ),
    )
    .await;
    ledger.audit().seal().await.unwrap();
    let page = ledger.audit().sealed_after(0, 1_000_000).await.unwrap();
    let is_stub = |line: &str| serde_json::from_str::<Value>(line).unwrap()["too_large"].is_u64();
    let stubs: Vec<bool> = page.iter().map(|entry| is_stub(&entry.line)).collect();
    assert_eq!(stubs, [false, true, true, false, false, false]);
    let stub: Value = serde_json::from_str(&page[1].line).unwrap();
    assert_eq!(json!([stub["kind"], stub["actor"], stub["request"]]), json!(["vote.approved", "x:y", id.0]));
    assert_eq!(ledger.audit().export(None, &Default::default(), |_| Ok(())).await.unwrap(), 8);

    let listed = ledger.audit().entries(&EntryFilter { limit: 9, ..EntryFilter::default() }).await.unwrap();
    let stubs: Vec<bool> = listed.iter().map(|entry| entry.body["too_large"].is_u64()).collect();
    assert_eq!(stubs, [false, false, true, true, true, false, true, false]);

    let what = "its entries in the audit log are too large to compare".into();
    assert_eq!(verify(&ledger).await.faults, [Fault::Unexplained { request: id, what }]);
    let huge = "insert into entry (at, kind, actor, body) values (now(), 'x', repeat('x', 1 << 27), '1')";
    assert!(refused(&sql, huge).await.contains("entry_size"));
}

#[tokio::test]
async fn a_huge_vote_or_a_failed_check_hides_no_other_fault() {
    let (ledger, owner_url) = fresh("rowshugevote").await;
    let sql = owner(&owner_url).await;
    let mut expected = Vec::new();
    for (name, bytes, what) in [
        ("huge", 1 << 27, "its rows are too large to compare"),
        ("small", 1, "1 of its votes and answers are not signed by Petrel"),
    ] {
        let request = submitted(&ledger, name, needs(1)).await.id;
        let vote = format!(
            "insert into vote (request, revision, person, actor, groups, verdict, digest, reason, at, signature)
             select id, revision, 'eve', 'console:eve', '{{}}', 'approve', digest, repeat('x', {bytes}), now(), 'x:y'
             from request where id = '{request}'"
        );
        write(&sql, &vote).await;
        expected.push(Fault::Unexplained { request, what: what.into() });
    }
    write(&sql, "alter table passkey rename to unreadable; alter table silence rename to lost").await;
    let found = ledger.audit().verify(&[], &[], |_, _| {}).await.unwrap();
    assert_eq!((found.faults, found.unfinished.len()), (expected, 2));
}

#[tokio::test]
async fn a_truncated_log_is_found_if_a_receiver_has_more() {
    let (ledger, owner_url) = fresh("rowscut").await;
    for _ in 0..2 {
        record(&ledger, 5).await;
        ledger.audit().seal().await.unwrap();
    }
    ledger.audit().store_audit_position("siem", 10).await.unwrap();
    let cut = "alter table entry disable trigger user; alter table seal disable trigger user;
               delete from seal where first_seq = 6; delete from entry where id > 5";
    write(&owner(&owner_url).await, cut).await;
    assert_eq!(verify(&ledger).await.faults, [Fault::CutTail { ends: 5, signed: 10 }]);
}

#[tokio::test]
async fn constraints_refuse_unreadable_values_in_every_time_and_list_column() {
    let (_ledger, owner_url) = fresh("rowscolumns").await;
    let query = sqlx::query_scalar(
        "select c.relname || '.' || a.attname from pg_attribute a join pg_class c on c.oid = a.attrelid
         where c.relnamespace = 'public'::regnamespace and c.relkind = 'r' and not c.relispartition
           and c.relname <> '_sqlx_migrations' and a.atttypid in ('timestamptz'::regtype, 'text[]'::regtype) and a.attnum > 0 and not a.attisdropped
           and not exists (select from pg_constraint k where k.conrelid = c.oid and k.contype = 'c' and a.attnum = any (k.conkey)
               and pg_get_constraintdef(k.oid) ~ '9999|array_ndims')
           and not exists (select from pg_proc where proname = 'is_valid_' || c.relname
               and prosrc ~ ('(array\\[[^]]*|is_list\\(\\w)\\.' || a.attname || '\\M'))",
    );
    let unconstrained: Vec<String> = query.fetch_all(&owner(&owner_url).await).await.unwrap();
    assert_eq!(unconstrained, [""; 0], "add the constraints of migration 0163");
}
