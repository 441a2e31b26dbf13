//! Tests of requests and votes.

use crate::support::*;
use futures::future::join_all;
use ledger::*;
use model::*;
use serde_json::json;

async fn state(ledger: &Ledger, id: RequestId) -> RequestState {
    ledger.requests().view(id).await.unwrap().unwrap().request.state
}

async fn count(sql: &sqlx::PgPool, query: &'static str) -> i64 {
    sqlx::query_scalar(query).fetch_one(sql).await.unwrap()
}

async fn kinds(sql: &sqlx::PgPool, id: RequestId) -> Vec<String> {
    let query = sqlx::query_scalar("select kind from entry where request = $1 order by id").bind(id.0);
    query.fetch_all(sql).await.unwrap()
}

#[tokio::test]
async fn a_stored_request_is_read_back_unchanged() {
    let (ledger, _) = fresh("comesback").await;
    for decision in [allow(), needs(2), Decision::refuse("default".into(), "no rule allows it".into())] {
        let request = submitted(&ledger, "checkout", decision).await;
        let view = ledger.requests().view(request.id).await.unwrap().unwrap();
        assert_eq!(view.request, request);
        assert_eq!(plan("checkout").digest(ledger.keys()), request.digest);
        assert_eq!(view.run.is_some(), request.state == RequestState::Approved);
        assert_eq!(ledger.requests().request_by_key(&request.ask.key).await.unwrap(), Some(request));
    }
    assert_eq!(ledger.requests().view(RequestId::new()).await.unwrap(), None);
}

#[tokio::test]
async fn a_plan_with_a_character_that_postgres_cannot_store_is_stored_without_it() {
    let (ledger, _) = fresh("nul").await;
    let plan = Plan { diff: "a\0b".into(), ..plan("checkout") };
    let request =
        Request::new(RequestId::new(), ask("checkout"), masked_plan(&plan), allow(), "p".into(), NOW);
    assert_eq!(store(&ledger, &request, &plan).await, StoreOutcome::New);
    assert_eq!(ledger.requests().view(request.id).await.unwrap().unwrap().request.plan.diff, "a\u{fffd}b");
    assert_eq!(claimed(&ledger, "w1", LEASE).await.plan, plan);
}

#[tokio::test]
async fn fifty_simultaneous_votes_make_one_decision_and_at_most_one_run() {
    let (ledger, sql) = fresh_with_sql("fiftyclicks").await;
    let request = submitted(&ledger, "checkout", needs(1)).await;
    let clicks = (0..50).map(|n| {
        let verdict = if n % 2 == 0 { Verdict::Approve } else { Verdict::Deny };
        let vote = Vote { verdict, ..vote(&request, &format!("p{n}")) };
        let ledger = ledger.clone();
        async move { cast(&ledger, request.id, &vote).await }
    });
    let answers = join_all(clicks).await;
    let (counted, refused): (Vec<_>, Vec<_>) = answers.into_iter().partition(|answer| answer.is_ok());
    assert_eq!(counted.len(), 1);
    assert!(refused.iter().all(|answer| matches!(answer, Err(Refusal::TooLate { .. }))), "{refused:?}");
    let decided = counted[0].as_ref().unwrap().state;
    assert_eq!(state(&ledger, request.id).await, decided);
    assert_eq!(count(&sql, "select count(*) from run").await, i64::from(decided == RequestState::Approved));
    assert_eq!(count(&sql, "select count(*) from vote").await, 1);
    assert_eq!(count(&sql, "select count(*) from entry where kind like 'vote.%'").await, 1);
}

#[tokio::test]
async fn an_expired_request_cannot_run_before_it_is_marked_as_expired() {
    let (ledger, sql) = fresh_with_sql("expired").await;
    let approved = submitted(&ledger, "checkout", allow()).await;
    let late = at(APPROVAL_LASTS_S);
    assert_eq!(ledger.runs().claim_runs("w1", LEASE, 1, late).await.unwrap().pop(), None);
    assert_eq!(state(&ledger, approved.id).await, RequestState::Approved);
    assert_eq!(ledger.requests().expire(late, 10).await.unwrap(), 1);
    assert_eq!(state(&ledger, approved.id).await, RequestState::Expired);
    assert_eq!(kinds(&sql, approved.id).await, ["request.submitted", "request.expired"]);
    assert_eq!(ledger.runs().queue_depth().await.unwrap(), QueueDepth { queued: 0, running: 0 });

    let awaiting = submitted(&ledger, "cart", needs(1)).await;
    let vote = Vote { at: at(600), ..vote(&awaiting, "bob") };
    assert!(matches!(cast(&ledger, awaiting.id, &vote).await, Err(Refusal::TooLate { .. })));
}

#[tokio::test]
async fn a_replica_with_a_slow_clock_skips_an_expired_request_and_runs_the_others() {
    let (ledger, _) = fresh("slow_clock").await;
    let slow = jiff::Timestamp::now() - jiff::SignedDuration::from_hours(3);
    let masked = masked_plan(&plan("cart"));
    let expired = Request::new(RequestId::new(), ask("cart"), masked, allow(), "policy-1".into(), slow);
    store(&ledger, &expired, &plan("cart")).await;
    let valid = submitted(&ledger, "checkout", allow()).await;
    assert_eq!(ledger.runs().claim_runs("w1", LEASE, 2, slow).await.unwrap().len(), 1);
    assert_eq!(state(&ledger, valid.id).await, RequestState::Running);
}

#[tokio::test]
async fn only_old_requests_expire() {
    let (ledger, _) = fresh("sweeper").await;
    let old = submitted(&ledger, "checkout", needs(1)).await;
    let approved = submitted(&ledger, "cart", allow()).await;
    assert_eq!(ledger.requests().expire(at(599), 10).await.unwrap(), 0);
    assert_eq!(ledger.requests().expire(at(600), 10).await.unwrap(), 1);
    assert_eq!(state(&ledger, old.id).await, RequestState::Expired);
    assert_eq!(state(&ledger, approved.id).await, RequestState::Approved);
}

#[tokio::test]
async fn a_cancelled_request_never_runs() {
    let (ledger, _) = fresh("calledoff").await;
    let approved = submitted(&ledger, "checkout", allow()).await;
    let cancelled = cancel(&ledger, approved.id, "bob", Some("wrong cluster"), at(1)).await.unwrap();
    assert_eq!(cancelled.note.as_deref(), Some("cancelled by console:bob: wrong cluster"));
    assert_eq!(ledger.runs().claim_runs("w1", LEASE, 1, at(2)).await.unwrap().pop(), None);
    let again = cancel(&ledger, approved.id, "cat", None, at(3)).await;
    assert!(matches!(again, Err(Refusal::TooLate { .. })), "{again:?}");
    assert_eq!(cancel(&ledger, RequestId::new(), "cat", None, at(3)).await, Err(Refusal::NoSuchRequest));

    let running = submitted(&ledger, "cart", allow()).await;
    let claim = ledger.runs().claim_runs("w1", LEASE, 1, at(2)).await.unwrap().pop().unwrap();
    assert_eq!(ledger.runs().heartbeat(&claim.fence, LEASE).await.unwrap(), None);
    let marked = cancel(&ledger, running.id, "bob", None, at(3)).await.unwrap();
    assert_eq!((marked.state, marked.cancel), (RequestState::Running, Some(actor("bob"))));
    assert_eq!(ledger.runs().heartbeat(&claim.fence, LEASE).await.unwrap(), Some(actor("bob")));
}

#[tokio::test]
async fn a_concurrent_claim_and_cancellation_agree() {
    let (ledger, _) = fresh("cancelclaim").await;
    for round in 0..10 {
        let request = submitted(&ledger, &format!("checkout{round}"), allow()).await;
        let bob = actor("bob");
        let (cancelled, claimed) = tokio::join!(
            cancel(&ledger, request.id, "bob", None, at(1)),
            ledger.runs().claim_runs("w1", LEASE, 1, at(1))
        );
        let (cancelled, claimed) = (cancelled.unwrap(), claimed.unwrap());
        match claimed.first() {
            // If the claim won the race, the runner must stop the run. If the cancellation won,
            // nothing was claimed.
            Some(_) => assert_eq!((cancelled.state, cancelled.cancel), (RequestState::Running, Some(bob))),
            None => assert_eq!(cancelled.state, RequestState::Cancelled),
        }
    }
}

#[tokio::test]
async fn requests_are_found_by_person_target_and_state() {
    let (ledger, _) = fresh("found").await;
    let checkout = submitted(&ledger, "checkout", allow()).await;
    let cart = submitted(&ledger, "cart", needs(1)).await;
    let found = async |filter: RequestFilter| {
        let requests = ledger.requests().list(&RequestFilter { limit: 10, ..filter }).await.unwrap();
        requests.into_iter().map(|request| request.id).collect::<Vec<_>>()
    };
    let all = RequestFilter::default;
    assert_eq!(found(all()).await.len(), 2);
    assert_eq!(found(RequestFilter { states: vec![RequestState::Awaiting], ..all() }).await, [cart.id]);
    assert_eq!(
        found(RequestFilter { targets: vec![target("checkout").key()], ..all() }).await,
        [checkout.id]
    );
    assert_eq!(found(RequestFilter { text: Some("SALE cart 3".into()), ..all() }).await, [cart.id]);
    assert_eq!(found(RequestFilter { text: Some("%".into()), ..all() }).await, []);
    assert_eq!(found(RequestFilter { cluster: Some("prod-us".into()), ..all() }).await, []);
    assert_eq!(found(RequestFilter { namespace: cart.ask.target.namespace.clone(), ..all() }).await.len(), 2);
    assert_eq!(found(RequestFilter { namespace: Some("other".into()), ..all() }).await, []);
    assert_eq!(found(RequestFilter { person: Some(Person("bob".into())), ..all() }).await, []);
    assert_eq!(found(RequestFilter { action: Some("scale".into()), before: Some(NOW), ..all() }).await, []);
    assert_eq!(ledger.requests().find_request(&cart.id.short()).await.unwrap(), [cart.id]);
    assert_eq!(ledger.requests().find_request("00000000").await.unwrap(), []);
}

#[tokio::test]
async fn requests_with_a_sequel_are_found_when_they_have_ended() {
    let (ledger, _) = fresh("ended").await;
    let mut ids = Vec::new();
    for action in ["helm-install", "helm-upgrade", "external", "helm-upgrade"] {
        let ask = Ask { action: action.into(), ..ask("web") };
        let shown = masked_plan(&plan("web"));
        let request = Request::new(RequestId::new(), ask, shown, needs(1), "policy-1".into(), NOW);
        store(&ledger, &request, &plan("web")).await;
        ids.push(request.id);
    }
    for id in &ids[..3] {
        cancel(&ledger, *id, "ann", None, at(60)).await.unwrap();
    }
    let ended = ledger.requests().helm_changes_ended_since(at(60)).await.unwrap();
    assert_eq!(ended.iter().map(|request| request.id).collect::<Vec<_>>(), ids[..2]);
    assert!(ledger.requests().helm_changes_ended_since(at(61)).await.unwrap().is_empty());
}

#[tokio::test]
async fn requesters_take_turns_in_the_list_of_pending_callbacks() {
    let (ledger, _) = fresh("callbacks").await;
    let mut ids = Vec::new();
    for (person, second) in [("bob", 60), ("ann", 61), ("ann", 62), ("ann", 63)] {
        let (person, parameters) = (Person(person.into()), json!({"callback": "https://ci.example.org/"}));
        let ask = Ask { action: "external".into(), person, parameters, ..ask("web") };
        let shown = masked_plan(&plan("web"));
        let request = Request::new(RequestId::new(), ask, shown, needs(1), "policy-1".into(), NOW);
        store(&ledger, &request, &plan("web")).await;
        cancel(&ledger, request.id, "ann", None, at(second)).await.unwrap();
        ids.push(request.id);
    }
    ledger.audit().record("callback.posted", "petrel", Some(ids[3]), &json!({}), at(64)).await.unwrap();
    assert_eq!(ledger.requests().pending_callbacks(at(60)).await.unwrap(), [ids[0], ids[2], ids[1]]);
}

const ALL: CountSelection =
    CountSelection { person_last_hour: true, action_last_hour: true, cluster_last_hour: true, running: true };

#[tokio::test]
async fn caps_count_requests_of_the_last_hour_and_running_ones_but_no_dry_runs() {
    let (ledger, _) = fresh("activity").await;
    let checkout = submitted(&ledger, "checkout", allow()).await;
    submitted(&ledger, "cart", needs(1)).await;
    let dry_run = Ask { dry_run: true, ..ask("search") };
    let dry_run = Request::new(
        RequestId::new(),
        dry_run,
        masked_plan(&plan("search")),
        allow(),
        "policy-1".into(),
        NOW,
    );
    store(&ledger, &dry_run, &plan("search")).await;
    let now = ledger
        .requests()
        .activity(&Person("ann".into()), "scale", &target("checkout"), ALL, at(10))
        .await
        .unwrap();
    let expected = Activity {
        person_last_hour: 2,
        action_last_hour: 2,
        cluster_last_hour: 2,
        person_running: 1,
        action_running: 1,
        cluster_running: 1,
        target_busy: Some(checkout.id),
    };
    assert_eq!(now, expected);
    let other = Target { cluster: "prod-us".into(), ..target("checkout") };
    let elsewhere =
        ledger.requests().activity(&Person("bob".into()), "scale", &other, ALL, at(10)).await.unwrap();
    assert_eq!(elsewhere, Activity::default());
    let later = ledger
        .requests()
        .activity(&Person("ann".into()), "scale", &target("cart"), ALL, at(3601))
        .await
        .unwrap();
    assert_eq!((later.person_last_hour, later.cluster_running, later.target_busy), (0, 1, None));
    let none = CountSelection::default();
    let uncounted = ledger
        .requests()
        .activity(&Person("ann".into()), "scale", &target("checkout"), none, at(10))
        .await
        .unwrap();
    assert_eq!(uncounted, Activity { target_busy: Some(checkout.id), ..Activity::default() });
}

#[tokio::test]
async fn a_list_of_open_requests_does_not_read_the_ended_ones() {
    let (ledger, sql) = fresh_with_sql("openlist").await;
    submitted(&ledger, "old", Decision::refuse("default".into(), "no rule allows it".into())).await;
    let copies = "create temp table copy as select copy.* from request r, generate_series(1, 3000) n,
        json_populate_record(r, json_build_object('id', md5(n::text)::uuid, 'key', n)) copy";
    write(&sql, &format!("{copies}; {}", insert_copy(&sql, "request").await)).await;
    write(&sql, "analyze request").await;
    let open = submitted(&ledger, "checkout", needs(1)).await;
    let filter = RequestFilter { states: RequestState::OPEN.into(), limit: 50, ..RequestFilter::default() };
    for _ in 0..100 {
        assert_eq!(listed_ids(&ledger, &filter).await, [open.id]);
    }
    assert!(requests_read_by_100_scans(ledger, &sql).await < 50_000);
}

async fn listed_ids(ledger: &Ledger, filter: &RequestFilter) -> Vec<RequestId> {
    ledger.requests().list(filter).await.unwrap().iter().map(|request| request.id).collect()
}

/// Closes the ledger, because Postgres updates its statistics when the connections end.
async fn requests_read_by_100_scans(ledger: Ledger, sql: &sqlx::PgPool) -> i64 {
    ledger.close().await;
    let scans = "select seq_scan + idx_scan from pg_stat_user_tables where relname = 'request'";
    testing::eventually("the statistics", async || count(sql, scans).await >= 100).await;
    count(sql, "select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 'request'").await
}

#[tokio::test]
async fn lists_by_state_do_not_read_the_whole_queue() {
    let (ledger, sql) = fresh_with_sql("queuelist").await;
    submitted(&ledger, "queued", needs(1)).await;
    let copies = "create temp table copy as select copy.* from request r, generate_series(1, 3000) n,
        json_populate_record(r, json_build_object('id', md5(n::text)::uuid, 'key', n, 'target', n)) copy";
    write(&sql, &format!("{copies}; {}", insert_copy(&sql, "request").await)).await;
    write(&sql, "analyze request").await;
    let open = submitted(&ledger, "checkout", needs(1)).await;
    let running =
        RequestFilter { states: vec![RequestState::Running], limit: 50, ..RequestFilter::default() };
    let failed = RequestFilter { states: vec![RequestState::Failed], ..running.clone() };
    let targets = vec![open.plan.target.key()];
    let for_target = RequestFilter { states: vec![RequestState::Awaiting], targets, ..running.clone() };
    for _ in 0..100 {
        assert_eq!(ledger.requests().list(&running).await.unwrap(), []);
        assert_eq!(ledger.requests().list(&failed).await.unwrap(), []);
        assert_eq!(listed_ids(&ledger, &for_target).await, [open.id]);
    }
    assert!(requests_read_by_100_scans(ledger, &sql).await < 50_000);
}

#[tokio::test]
async fn the_database_refuses_invalid_states() {
    let (ledger, sql) = fresh_with_sql("refuses").await;
    let denied = submitted(&ledger, "denied", needs(1)).await;
    let deny = Vote { verdict: Verdict::Deny, ..vote(&denied, "bob") };
    cast(&ledger, denied.id, &deny).await.unwrap();
    let awaiting = submitted(&ledger, "awaiting", needs(2)).await;
    cast(&ledger, awaiting.id, &vote(&awaiting, "bob")).await.unwrap();
    let dry = Ask { dry_run: true, ..ask("dry") };
    let dry = Request::new(RequestId::new(), dry, masked_plan(&plan("dry")), allow(), "p".into(), NOW);
    store(&ledger, &dry, &plan("dry")).await;

    for query in [
        "update request set state = 'running', expires_at = null where state = 'denied'",
        "update request set note = 'never happened' where state = 'denied'",
        "update request set state = 'running', expires_at = null where state = 'awaiting'",
        "update request set expires_at = null where state = 'awaiting'",
        "update request set state = 'approved', expires_at = now() where state = 'planned'",
        "update request set plan = '{}' where state = 'awaiting'",
        "update request set revision = 2, plan = '{}' where state = 'awaiting'",
        "update request set person = 'bob' where state = 'awaiting'",
        "update request set cancel = 'console:bob' where state = 'awaiting'",
        "delete from request",
        "truncate request cascade",
        "update vote set verdict = 'deny'",
        "delete from vote",
        "insert into vote select request, revision, 'bob', actor, groups, verdict, digest, reason, typed, at from vote",
        "insert into vote select id, revision, person, actor, '{sre}', 'approve', digest, null, null, now() from request
         where state = 'awaiting'",
        "insert into vote select id, revision, 'cat', 'console:cat', '{sre}', 'approve', '\\x00', null, null, now() from request
         where state = 'awaiting'",
        "insert into vote select id, revision, 'cat', 'console:cat', '{sre}', 'approve', digest, null, null, now() from request
         where state = 'denied'",
    ] {
        let result = sqlx::query(query).execute(&sql).await;
        let code = result.as_ref().err().and_then(|error| error.as_database_error()?.code().map(String::from));
        assert!(
            code.as_deref().is_some_and(|code| ["23514", "23505", "42501"].contains(&code)),
            "{query}: {result:?}"
        );
    }
    assert_eq!(json!(state(&ledger, denied.id).await), json!("denied"));
}

#[tokio::test]
async fn lists_contain_outlines_of_plans_and_still_check_their_signatures() {
    let (ledger, owner_url) = fresh("request_outlines").await;
    let small = submitted(&ledger, "cart", needs(1)).await;
    let create = Step::Create { object: object("checkout"), body: json!({"data": "bulk".repeat(10_000)}) };
    let (diff, prior) = ("+bulk\n".repeat(10_000), json!("bulk"));
    let plan = Plan { steps: vec![create], diff, prior, ..plan("checkout") };
    let large =
        Request::new(RequestId::new(), ask("checkout"), masked_plan(&plan), needs(1), "1".into(), at(1));
    store(&ledger, &large, &plan).await;
    let outlines =
        [&large, &small].map(|one| Request { plan: one.plan.clone().into_outline(), ..one.clone() });
    assert!(!format!("{outlines:?}").contains("bulk") && outlines[0].plan.objects() == plan.objects());
    let filter = RequestFilter { limit: 10, ..RequestFilter::default() };
    assert_eq!(ledger.requests().list(&filter).await.unwrap(), outlines);
    let undecided = ledger.requests().undecided().await.unwrap();
    assert_eq!(Vec::from_iter(undecided.into_iter().map(|view| view.request)), outlines);
    assert_eq!(view_of(&ledger, large.id).await.request, large);

    // The outline of the large plan is now in the cache, which must not vouch for other columns.
    let sql = owner(&owner_url).await;
    write(&sql, "alter table request disable trigger user").await;
    for column in ["policy", "line"] {
        write(&sql, &format!("update request set {column} = {column} || 'x'")).await;
        assert_eq!(ledger.requests().list(&filter).await.unwrap(), [], "{column}");
        write(&sql, &format!("update request set {column} = left({column}, -1)")).await;
    }
    // A list does not read a large plan again.
    write(&sql, "update request set plan = replace(plan::text, 'bulk', 'junk')::json").await;
    assert_eq!(ledger.requests().list(&filter).await.unwrap(), outlines);
    assert_eq!(ledger.requests().view(large.id).await.unwrap(), None);
}

#[tokio::test]
async fn the_end_of_a_request_redraws_the_cards_that_name_it_as_a_conflict() {
    let (ledger, sql) = fresh_with_sql("conflictends").await;
    let ends = submitted(&ledger, "checkout", needs(1)).await.id;
    let stays = submitted(&ledger, "cart", needs(1)).await.id;
    let unrelated = submitted(&ledger, "search", needs(1)).await.id;
    ledger.requests().relate(ends, Relation::Conflicts, stays).await.unwrap();
    let version = async |id: RequestId| -> i64 {
        let query = sqlx::query_scalar("select version::bigint from card where request = $1");
        query.bind(id.0).fetch_one(&sql).await.unwrap()
    };
    let before = (version(stays).await, version(unrelated).await);
    ledger.requests().cancel(ends, &actor("ann"), None, None, at(5)).await.unwrap();
    assert_eq!((version(stays).await, version(unrelated).await), (before.0 + 1, before.1));
}
