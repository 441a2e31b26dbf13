//! Tests of the inbox and outbox: nothing is lost, handled twice or posted twice.

use crate::support::{connect, eventually, fresh, owner, typed};
use jiff::Timestamp;
use ledger::private::test_database;
use ledger::{Arrival, CardSubject, ChatEvent, Delivery, DeliveryLimits, GatewaySession, Ledger, Wake};
use model::{Actor, Platform, RequestId, RoomId, SubjectId};
use serde_json::json;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);
/// A claim with this length expires at once, like that of a dead worker.
const DEAD: Duration = Duration::ZERO;

fn ann() -> Actor {
    "console:ann".parse().unwrap()
}

fn bob() -> Actor {
    "console:bob".parse().unwrap()
}

fn ops() -> RoomId {
    RoomId("console:ops".into())
}

fn line(text: &str) -> ChatEvent {
    ChatEvent::Line { text: text.into() }
}

async fn claim(ledger: &Ledger, worker: &str, lease: Duration) -> Vec<Delivery> {
    ledger.chat().claim_deliveries(Platform::Console, worker, lease, &DeliveryLimits::of(10)).await.unwrap()
}

#[tokio::test]
async fn concurrent_calls_with_one_key_post_one_card() {
    let (ledger, _) = fresh("say").await;
    let card = json!({ "title": "hello \u{0} <b>" });
    let said = futures::future::join_all(
        (0..16).map(|_| async { ledger.chat().post("k1", &ops(), None, &card).await.unwrap() }),
    )
    .await;
    assert!(said.iter().all(|id| *id == said[0]));
    let due = claim(&ledger, "w", LONG).await;
    assert_eq!(due.len(), 1);
    let found = (due[0].card, &due[0].subject, due[0].version, due[0].attempts);
    assert_eq!(found, (said[0], &CardSubject::Fixed(card), 1, 0));
    assert!(ledger.chat().mark_delivered(&due[0], "m1").await.unwrap());
    assert_eq!(claim(&ledger, "w", LONG).await, []);
}

#[tokio::test]
async fn another_worker_takes_over_a_delivery_and_the_first_can_change_nothing() {
    let (ledger, _) = fresh("outbox").await;
    let request = RequestId::new();
    ledger.chat().show_request_in_room(request, &ops()).await.unwrap();
    let first = claim(&ledger, "dies", DEAD).await.remove(0);
    let second = claim(&ledger, "lives", LONG).await.remove(0);
    assert_eq!((first.attempts, second.attempts, &second.subject), (0, 1, &CardSubject::Request(request)));
    assert_eq!(claim(&ledger, "third", LONG).await, [], "held");
    ledger.chat().record_failed_delivery(&first, "late", Duration::ZERO, LONG).await.unwrap();
    assert_eq!(claim(&ledger, "third", LONG).await, [], "still held");
    assert!(!ledger.chat().mark_delivered(&first, "wrong").await.unwrap());
    assert!(ledger.chat().mark_delivered(&second, "right").await.unwrap());
    assert_eq!(claim(&ledger, "third", LONG).await, [], "delivered");
}

#[tokio::test]
async fn a_failed_delivery_is_retried_after_a_pause() {
    let (ledger, _) = fresh("wait").await;
    ledger.chat().post("k", &ops(), Some(&ann()), &json!(1)).await.unwrap();
    let first = claim(&ledger, "w", LONG).await.remove(0);
    assert_eq!(first.only_for, Some(ann()));
    ledger.chat().record_failed_delivery(&first, "platform is down", LONG, LONG).await.unwrap();
    assert_eq!(claim(&ledger, "w", LONG).await, []);
    ledger.chat().record_failed_delivery(&first, "it is back", Duration::ZERO, LONG).await.unwrap();
    let again = claim(&ledger, "w", LONG).await.remove(0);
    assert_eq!((again.card, again.attempts), (first.card, 1));
}

#[tokio::test]
async fn a_card_is_delivered_to_each_room_by_its_own_platform() {
    let (ledger, _) = fresh("places").await;
    let request = RequestId::new();
    let slack = RoomId("slack:T1:C9".into());
    let card = ledger.chat().show_request_in_room(request, &ops()).await.unwrap();
    for room in [&ops(), &slack, &slack] {
        assert_eq!(
            ledger.chat().show_request_in_room(request, room).await.unwrap(),
            card,
            "one card per request"
        );
    }
    let here = claim(&ledger, "w", LONG).await;
    let there =
        ledger.chat().claim_deliveries(Platform::Slack, "w", LONG, &DeliveryLimits::of(10)).await.unwrap();
    assert_eq!((here.len(), &here[0].room, there.len(), &there[0].room), (1, &ops(), 1, &slack));
}

#[tokio::test]
async fn deliveries_are_claimed_oldest_first_and_by_one_worker_each() {
    let (ledger, _) = fresh("order").await;
    for n in 0..40 {
        ledger.chat().post(&format!("k{n}"), &ops(), None, &json!(n)).await.unwrap();
    }
    let first =
        ledger.chat().claim_deliveries(Platform::Console, "w", LONG, &DeliveryLimits::of(8)).await.unwrap();
    let expected: Vec<CardSubject> = (0..8).map(|n| CardSubject::Fixed(json!(n))).collect();
    assert_eq!(first.iter().map(|delivery| delivery.subject.clone()).collect::<Vec<_>>(), expected);
    let claims = futures::future::join_all((0..8).map(|_| claim(&ledger, "w", LONG))).await;
    let mut cards: Vec<_> = claims.iter().flatten().map(|delivery| delivery.card).collect();
    cards.sort();
    cards.dedup();
    assert_eq!((claims.iter().map(Vec::len).sum::<usize>(), cards.len()), (32, 32));
}

fn arrival(key: &str, event: &ChatEvent) -> Arrival {
    Arrival {
        key: key.into(),
        actor: ann(),
        room: ops(),
        event: event.clone(),
        reply_to: None,
        sent_at: None,
        thread: None,
    }
}

#[tokio::test]
async fn an_event_is_stored_once_whatever_the_number_of_retries() {
    let (ledger, _) = fresh("inbox").await;
    let receive = async || {
        ledger
            .chat()
            .receive(&arrival("slack:E1", &line("get pods")), "w", LONG, Timestamp::now())
            .await
            .unwrap()
    };
    let received: Vec<_> =
        futures::future::join_all((0..16).map(|_| receive())).await.into_iter().flatten().collect();
    assert_eq!(received.len(), 1);
    let found = (&received[0].actor, &received[0].room, &received[0].event);
    assert_eq!(found, (&ann(), &ops(), &line("get pods")));
    assert_eq!(
        ledger.chat().claim_inbox("other", LONG, 10).await.unwrap(),
        [],
        "the process that received the event holds it"
    );
    ledger.chat().mark_handled(&received[0]).await.unwrap();
    assert_eq!(receive().await, None, "the key stays known after the event was handled");
}

#[tokio::test]
async fn an_event_whose_handler_died_is_taken_over_oldest_first() {
    let (ledger, _) = fresh("takeover").await;
    let now = Timestamp::from_microsecond(Timestamp::now().as_microsecond()).unwrap();
    let click = ChatEvent::Click {
        button: "approve".into(),
        subject: SubjectId::new(),
        digest: "ab".into(),
        reason: Some("ok".into()),
        typed: None,
    };
    let mut dead = Vec::new();
    for (key, event) in [("1", &line("one")), ("2", &click), ("3", &line("three"))] {
        dead.extend(ledger.chat().receive(&arrival(key, event), "dies", DEAD, now).await.unwrap());
    }
    let taken = ledger.chat().claim_inbox("lives", LONG, 2).await.unwrap();
    assert_eq!(taken.iter().map(|event| event.key.as_str()).collect::<Vec<_>>(), ["1", "2"]);
    assert_eq!((&taken[1].event, taken[1].at, taken[1].id), (&click, now, dead[1].id));
    ledger.chat().mark_handled(&taken[0]).await.unwrap();
    // The first worker was only slow. Its late call must not affect the claim of the other worker.
    ledger.chat().mark_handled(&dead[1]).await.unwrap();
    ledger.chat().mark_handled(&dead[2]).await.unwrap();
    assert_eq!(ledger.chat().claim_inbox("third", LONG, 10).await.unwrap(), []);
    assert!(taken[1].token > dead[1].token);
}

#[tokio::test]
async fn an_unreadable_event_does_not_delay_others() {
    let (ledger, owner_url) = fresh("unreadable").await;
    for key in ["1", "2"] {
        ledger.chat().post(key, &ops(), None, &json!(key)).await.unwrap();
        ledger.chat().receive(&arrival(key, &line(key)), "dies", DEAD, Timestamp::now()).await.unwrap();
    }
    let newer = "update inbox set event = '{\"did\": \"waved\"}' where key = '1';
                 update delivery set only_for = 'nobody' where card = (select id from card where key = '1')";
    sqlx::raw_sql(newer).execute(&owner(&owner_url).await).await.unwrap();
    let events = ledger.chat().claim_inbox("w", LONG, 9).await.unwrap();
    assert_eq!(events.iter().map(|event| event.key.as_str()).collect::<Vec<_>>(), ["2"]);
    let due = claim(&ledger, "w", LONG).await;
    let found = due.iter().map(|delivery| &delivery.subject).collect::<Vec<_>>();
    assert_eq!(found, [&CardSubject::Fixed(json!("2"))]);
}

#[tokio::test]
async fn a_typed_line_is_shown_once_and_only_in_its_room() {
    let (ledger, _) = fresh("rooms").await;
    let dev = RoomId("console:dev".into());
    let now = Timestamp::now();
    let id =
        ledger.chat().store_room_line("k1", &ops(), &ann(), "scale <b>\0", &json!({}), now).await.unwrap();
    assert_eq!(
        ledger.chat().store_room_line("k1", &ops(), &ann(), "scale <b>\0", &json!({}), now).await.unwrap(),
        id
    );
    ledger.chat().store_room_line("k2", &dev, &bob(), "get pods", &json!({}), now).await.unwrap();
    let room = ledger.chat().room(&ops(), &bob(), None, 10).await.unwrap();
    assert_eq!(room.len(), 1);
    let found = (room[0].id, room[0].author.clone(), room[0].text.as_deref(), &room[0].card);
    assert_eq!(found, (id, Some(ann()), Some("scale <b>\u{fffd}"), &None));
    assert_eq!(
        ledger.chat().room(&dev, &ann(), None, 10).await.unwrap()[0].text.as_deref(),
        Some("get pods")
    );
}

#[tokio::test]
async fn a_room_is_read_page_by_page_oldest_first() {
    let (ledger, _) = fresh("pages").await;
    for n in 0..7 {
        let (key, text, now) = (format!("k{n}"), n.to_string(), Timestamp::now());
        ledger.chat().store_room_line(&key, &ops(), &ann(), &text, &json!({}), now).await.unwrap();
    }
    let texts = |room: &[ledger::RoomMessage]| {
        room.iter().filter_map(|message| message.text.clone()).collect::<String>()
    };
    let newest = ledger.chat().room(&ops(), &ann(), None, 4).await.unwrap();
    let older = ledger.chat().room(&ops(), &ann(), Some(newest[0].id), 4).await.unwrap();
    assert_eq!((texts(&newest), texts(&older)), ("3456".into(), "012".into()));
}

#[tokio::test]
async fn a_card_is_one_message_and_a_worker_without_its_claim_changes_nothing() {
    let (ledger, _) = fresh("roomcard").await;
    let request = RequestId::new();
    ledger.chat().show_request_in_room(request, &ops()).await.unwrap();
    let slow = claim(&ledger, "slow", DEAD).await.remove(0);
    let quick = claim(&ledger, "quick", LONG).await.remove(0);
    let now = Timestamp::now();
    let id = ledger.chat().store_room_card(&quick, &json!("old"), now).await.unwrap();
    let shown = ledger.chat().room_message(id, &bob()).await.unwrap().unwrap();
    let found = (shown.card, shown.edited_at, shown.request, shown.author);
    assert_eq!(found, (Some(json!("old")), None, Some(request), None));
    assert_eq!(ledger.chat().store_room_card(&quick, &json!("new"), now).await.unwrap(), id);
    assert_eq!(ledger.chat().store_room_card(&slow, &json!("stale"), now).await.unwrap(), id);
    let room = ledger.chat().room(&ops(), &bob(), None, 10).await.unwrap();
    assert_eq!((room.len(), &room[0].card, room[0].edited_at.is_some()), (1, &Some(json!("new")), true));
}

#[tokio::test]
async fn only_its_reader_sees_a_private_card() {
    let (ledger, _) = fresh("private").await;
    ledger.chat().post("k", &ops(), Some(&ann()), &json!("only you")).await.unwrap();
    let delivery = claim(&ledger, "w", LONG).await.remove(0);
    let id = ledger.chat().store_room_card(&delivery, &json!("only you"), Timestamp::now()).await.unwrap();
    assert_eq!(ledger.chat().room(&ops(), &ann(), None, 10).await.unwrap().len(), 1);
    assert_eq!(ledger.chat().room(&ops(), &bob(), None, 10).await.unwrap(), []);
    assert!(ledger.chat().room_message(id, &ann()).await.unwrap().is_some());
    assert_eq!(ledger.chat().room_message(id, &bob()).await.unwrap(), None);
}

#[tokio::test]
async fn a_lease_has_one_holder_and_its_epoch_grows_with_each_change() {
    let (ledger, _) = fresh("lease").await;
    let take =
        async |holder: &str, lasts| ledger.replicas().take_lease("checkpoint", holder, lasts).await.unwrap();
    let takes = ["a", "b", "c", "d"].map(|holder| take(holder, LONG));
    let held: Vec<_> = futures::future::join_all(takes).await.into_iter().flatten().collect();
    assert_eq!(held.len(), 1);
    let held = &held[0];
    assert_eq!(take(&held.holder, LONG).await.as_ref(), Some(held), "renewed");
    assert_eq!(take("other", LONG).await, None);
    ledger.replicas().release_lease(held).await.unwrap();
    let other = take("other", LONG).await.expect("the first holder has returned the lease");
    assert_eq!(other.epoch, held.epoch + 1);
    ledger.replicas().release_lease(held).await.unwrap();
    assert_eq!(take("third", LONG).await, None, "a process cannot return a lease that it has lost");
    take("other", DEAD).await.expect("a lease that expires at once");
    assert_eq!(take("third", LONG).await.expect("it ran out").epoch, other.epoch + 1);
}

#[tokio::test]
async fn events_of_a_dead_process_are_claimed_at_once_and_those_of_a_living_one_are_not() {
    let (url, _) = test_database("orphaned").await.unwrap();
    let (first, heir) = (connect(url.clone()).await, connect(url).await);
    let inbound = first
        .chat()
        .receive(&typed("k", "ann", "help"), "first", LONG, Timestamp::now())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        heir.chat().claim_inbox("heir", LONG, 9).await.unwrap(),
        [],
        "the first process is handling the event"
    );
    first.close().await;
    let claimed = eventually("the first one's connections to be gone", async || {
        heir.chat().claim_inbox("heir", LONG, 9).await.unwrap().pop()
    })
    .await;
    assert_eq!((claimed.id, claimed.token), (inbound.id, inbound.token + 1));
    assert_eq!(
        heir.chat().claim_inbox("third", LONG, 9).await.unwrap(),
        [],
        "the second process is handling the event"
    );
}

#[tokio::test]
async fn a_lease_for_one_piece_of_work_is_short_and_is_renewed_until_the_work_ends() {
    let (url, _) = test_database("with_lease").await.unwrap();
    let (ledger, pool) = (connect(url.clone()).await, owner(&url).await);
    let end = async || {
        let query = "select until::text from lease where name = 'agent' and until < now() + '11 s'";
        sqlx::query_scalar::<_, String>(query).fetch_one(&pool).await.expect("a short lease")
    };
    let work = async {
        let first = end().await;
        eventually("a renewal", async || (end().await != first).then_some(())).await;
        ledger.replicas().take_lease("agent", "other", LONG).await.unwrap()
    };
    assert_eq!(ledger.replicas().with_lease("agent", work).await.unwrap(), None);
    assert!(ledger.replicas().take_lease("agent", "other", LONG).await.unwrap().is_some());
}

#[tokio::test]
async fn only_the_lease_of_a_dead_process_can_be_taken_over_at_once() {
    let (url, _) = test_database("inherited").await.unwrap();
    let (listener, heir) = (connect(url.clone()).await, connect(url).await);
    let held =
        listener.replicas().take_lease("gateway", "listener", LONG).await.unwrap().expect("nobody holds it");
    assert_eq!(heir.replicas().inherit_lease("gateway", "heir", LONG).await.unwrap(), None, "it lives");
    assert_eq!(
        heir.replicas().inherit_lease("other", "heir", LONG).await.unwrap(),
        None,
        "this lease does not exist"
    );
    let session = |seq| GatewaySession {
        session: "s".into(),
        bot: "9".into(),
        url: Some("wss://resume.example".into()),
        seq: Some(seq),
    };
    assert!(listener.chat().store_gateway_session(&held, "app", &session(7)).await.unwrap());
    let late = listener.clone();
    listener.close().await;
    let inherited = eventually("the listener's connections to be gone", async || {
        heir.replicas().inherit_lease("gateway", "heir", LONG).await.unwrap()
    })
    .await;
    assert_eq!((inherited.holder.as_str(), inherited.epoch), ("heir", held.epoch + 1));
    assert!(late.ping().await.is_err());
    assert!(
        !heir.chat().store_gateway_session(&held, "app", &session(9)).await.unwrap(),
        "another process has taken over the lease"
    );
    assert_eq!(heir.chat().gateway_session("app").await.unwrap(), Some(session(7)));
    assert!(heir.chat().store_gateway_session(&inherited, "app", &session(8)).await.unwrap());
    assert_eq!(heir.chat().gateway_session("app").await.unwrap(), Some(session(8)));
    assert_eq!(heir.chat().gateway_session("another").await.unwrap(), None);
}

#[tokio::test]
async fn work_under_a_lease_runs_in_one_replica_and_is_dropped_when_another_has_the_lease() {
    let (ledger, owner_url) = fresh("alone").await;
    let (begun, mut beginnings) = tokio::sync::mpsc::unbounded_channel();
    let alone = |holder: &'static str| {
        let (ledger, begun) = (ledger.clone(), begun.clone());
        let work = move |lease: ledger::Lease| {
            begun.send((holder, lease.epoch)).unwrap();
            std::future::pending()
        };
        tokio::spawn(
            async move { ledger.replicas().alone("work", holder, std::future::pending(), work).await },
        )
    };
    let first = alone("first");
    assert_eq!(beginnings.recv().await, Some(("first", 1)));
    let _second = alone("second");
    let owner = owner(&owner_url).await;
    let query = sqlx::query_scalar("select extract(epoch from until - clock_timestamp())::float8 from lease");
    let ends_in: f64 = query.fetch_one(&owner).await.unwrap();
    assert!(ends_in <= 10.0, "a dead holder would block others for {ends_in} s");
    // Another replica takes the lease. The first one notices at its next renewal.
    let query = sqlx::query("update lease set until = now() - interval '1 s', process = 'gone'");
    query.execute(&owner).await.unwrap();
    let next = beginnings.recv().await.unwrap();
    assert_eq!(next.1, 2, "{next:?}");
    first.abort();
}

#[tokio::test]
async fn listeners_receive_wakes_for_cards_rooms_and_lost_connections() {
    let (ledger, owner_url) = fresh("wakes").await;
    let url = owner_url.replace("petrel_owner", "petrel");
    let other = connect(url.clone()).await;
    let _listening = ledger.listen().await.unwrap();
    let (mut wakes, mut deaf) = (ledger.subscribe(), other.subscribe());
    for (n, by) in [&ledger, &other].into_iter().enumerate() {
        by.chat().post(&format!("k{n}"), &ops(), None, &json!(1)).await.unwrap();
        assert_eq!(
            wakes.recv().await,
            Ok(Wake::Card),
            "a process hears its own changes, and those of others through the database"
        );
        let (key, now) = (format!("m{n}"), Timestamp::now());
        let message =
            by.chat().store_room_line(&key, &ops(), &ann(), "hello", &json!({}), now).await.unwrap();
        assert_eq!(wakes.recv().await, Ok(Wake::Room { room: ops(), message }));
    }
    assert_eq!(deaf.recv().await, Ok(Wake::Card), "a process hears its own changes without listening");
    assert!(wakes.is_empty(), "nothing twice");

    let same_role = owner(&url).await;
    let cut = "select count(pg_terminate_backend(pid)) from pg_stat_activity
               where datname = current_database() and query ilike 'listen%' and pid <> pg_backend_pid()";
    assert_eq!(sqlx::query_scalar::<_, i64>(cut).fetch_one(&same_role).await.unwrap(), 1);
    assert_eq!(wakes.recv().await, Ok(Wake::Lost));
    eventually("wakes to come again", async || {
        other.chat().post(&RequestId::new().to_string(), &ops(), None, &json!(2)).await.unwrap();
        listening(&same_role).await == 1
    })
    .await;
    other.chat().post("again", &ops(), None, &json!(2)).await.unwrap();
    assert_eq!(wakes.recv().await, Ok(Wake::Card));
}

async fn listening(pool: &sqlx::PgPool) -> i64 {
    let query = sqlx::query_scalar(
        "select count(*) from pg_stat_activity where datname = current_database() and query ilike 'listen%'",
    );
    query.fetch_one(pool).await.unwrap()
}
