//! Tests of chat rooms: notices, slow rooms, deleted messages, and rooms that refuse messages.

use crate::sealing::verify;
use crate::support::*;
use jiff::{SignedDuration, Timestamp};
use ledger::*;
use model::*;
use serde_json::json;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);
/// A delay of zero, so that a delivery is due at once.
const NOW_DUE: Duration = Duration::ZERO;

fn room_id(name: &str) -> RoomId {
    RoomId(format!("slack:T1:{name}"))
}

async fn claim(ledger: &Ledger, take: DeliveryLimits) -> Vec<Delivery> {
    ledger.chat().claim_deliveries(Platform::Slack, "w", LONG, &take).await.unwrap()
}

/// Waits for the minimum time between two edits, then claims deliveries.
async fn rested(ledger: &Ledger, take: DeliveryLimits) -> Vec<Delivery> {
    tokio::time::sleep(CARD_EDIT_DELAY).await;
    claim(ledger, take).await
}

async fn notices(ledger: &Ledger, request: &Request) -> Vec<(u32, Notice)> {
    let mut due = ledger.chat().claim_notices(NOW_DUE, 100).await.unwrap();
    due.retain(|due| due.request == request.id);
    due.into_iter().map(|due| (due.revision, due.notice)).collect()
}

#[tokio::test]
async fn each_notice_is_posted_once() {
    let (ledger, _) = fresh("notices").await;
    let waits = submitted(&ledger, "waits", needs(1)).await;
    assert_eq!(notices(&ledger, &waits).await, [(1, Notice::Approvals)]);
    assert_eq!(
        notices(&ledger, &waits).await,
        [(1, Notice::Approvals)],
        "the worker died, so the notice is due again"
    );
    let due = ledger.chat().claim_notices(LONG, 9).await.unwrap().remove(0);
    assert_eq!(ledger.chat().claim_notices(LONG, 9).await.unwrap(), [], "one worker at a time");
    ledger.chat().mark_notice_posted(&due).await.unwrap();

    let mut loud = request("loud", allow());
    loud.ask.break_glass = true;
    store(&ledger, &loud, &plan("loud")).await;
    assert_eq!(notices(&ledger, &loud).await, [(1, Notice::BreakGlass)]);
    let quiet = submitted(&ledger, "quiet", allow()).await;
    assert_eq!(notices(&ledger, &quiet).await, []);
    for _ in 0..2 {
        let claim = ledger.runs().claim_runs("w", LONG, 1, at(2)).await.unwrap().pop().unwrap();
        ledger
            .runs()
            .end_run(&claim.fence, &model::examples::ended::unknown("no answer"), at(3))
            .await
            .unwrap();
    }
    assert_eq!(notices(&ledger, &quiet).await, [(1, Notice::Unknown)]);
    let mut of_loud = notices(&ledger, &loud).await;
    of_loud.sort();
    assert_eq!(of_loud, [(1, Notice::BreakGlass), (1, Notice::Unknown)]);
}

#[tokio::test]
async fn a_busy_room_does_not_delay_other_rooms() {
    let (ledger, _) = fresh("share").await;
    for n in 0..30 {
        ledger.chat().post(&format!("a{n}"), &room_id("A"), None, &json!(n)).await.unwrap();
    }
    ledger.chat().post("b", &room_id("B"), None, &json!("b")).await.unwrap();
    let first = claim(&ledger, DeliveryLimits { limit: 8, per_room: 1, except: Vec::new() }).await;
    let rooms: Vec<&str> = first.iter().map(|delivery| delivery.room.0.as_str()).collect();
    assert_eq!(rooms, ["slack:T1:A", "slack:T1:B"]);
    assert_eq!(first[0].subject, CardSubject::Fixed(json!(0)), "the oldest card of each room comes first");
    let rest = claim(&ledger, DeliveryLimits { limit: 8, per_room: 1, except: vec![room_id("A")] }).await;
    assert_eq!(rest, [], "the claim skips room A");
    ledger.chat().postpone_delivery(&first[0], NOW_DUE).await.unwrap();
    let again = claim(&ledger, DeliveryLimits { limit: 40, per_room: 40, except: Vec::new() }).await;
    let put_off = again.iter().find(|delivery| delivery.card == first[0].card).unwrap();
    assert_eq!((again.len(), put_off.attempts), (30, 0), "a postponed delivery does not count as an attempt");
}

#[tokio::test]
async fn a_card_may_be_posted_unless_every_earlier_claim_posted_nothing() {
    let (ledger, _) = fresh("unposted").await;
    ledger.chat().post("a", &room_id("A"), None, &json!("a")).await.unwrap();
    // The third claim does not report whether it posted the card. So later claims must assume that
    // the card may already exist, even if they post nothing themselves.
    let claims = [(false, true), (false, true), (false, false), (true, true), (true, true)];
    for (may_be_posted, posts_nothing) in claims {
        let delivery = claim(&ledger, DeliveryLimits::of(1)).await.remove(0);
        assert_eq!(delivery.may_be_posted, may_be_posted, "claim {}", delivery.token);
        if posts_nothing {
            ledger.chat().mark_not_posted(&delivery).await.unwrap();
        }
        ledger.chat().postpone_delivery(&delivery, NOW_DUE).await.unwrap();
    }
}

#[tokio::test]
async fn a_deleted_message_is_posted_again_once() {
    let (ledger, _) = fresh("deleted").await;
    let request = submitted(&ledger, "x", needs(1)).await;
    let (room, all) = (room_id("A"), DeliveryLimits::of(9));
    ledger.chat().show_request_in_room(request.id, &room).await.unwrap();
    let posted = claim(&ledger, all.clone()).await.remove(0);
    assert!(ledger.chat().mark_delivered(&posted, "m1").await.unwrap());
    cast(&ledger, request.id, &vote(&request, "bob")).await.unwrap();
    let edit = rested(&ledger, all.clone()).await.remove(0);
    assert_eq!(edit.message.as_deref(), Some("m1"));
    assert!(!ledger.chat().repost_deleted_card(&edit, "message_not_found").await.unwrap(), "not given up");
    let anew = claim(&ledger, all.clone()).await.remove(0);
    assert_eq!(anew.message, None, "posted, not edited");
    assert!(ledger.chat().mark_delivered(&anew, "m2").await.unwrap());
    let run = ledger.runs().claim_runs("w", LONG, 1, at(2)).await.unwrap().pop().unwrap();
    let edit = rested(&ledger, all.clone()).await.remove(0);
    assert_eq!(edit.message.as_deref(), Some("m2"));
    assert!(
        ledger.chat().repost_deleted_card(&edit, "message_not_found").await.unwrap(),
        "after a second deletion, Petrel does not post the card again"
    );
    ledger.runs().store_progress(&run.fence, "4 of 6 pods ready", at(99)).await.unwrap();
    assert_eq!(claim(&ledger, all.clone()).await, []);
    assert_eq!(
        ledger.chat().abandoned_deliveries(request.id).await.unwrap(),
        [(room.clone(), "message_not_found".into())]
    );
    ledger.chat().show_request_in_room(request.id, &room).await.unwrap();
    assert_eq!(claim(&ledger, all).await.remove(0).message, None);
    assert_eq!(ledger.chat().abandoned_deliveries(request.id).await.unwrap(), []);
}

#[tokio::test]
async fn a_change_gives_an_abandoned_card_one_more_attempt() {
    let (ledger, _) = fresh("abandoned_card").await;
    let request = submitted(&ledger, "x", needs(1)).await;
    let next = async || claim(&ledger, DeliveryLimits::of(9)).await.pop();
    let gives_up = async |patience| {
        let delivery = next().await.expect("an attempt");
        ledger.chat().record_failed_delivery(&delivery, "not_in_channel", NOW_DUE, patience).await.unwrap()
    };
    ledger.chat().show_request_in_room(request.id, &room_id("A")).await.unwrap();
    ledger.chat().repost_deleted_card(&next().await.unwrap(), "message_not_found").await.unwrap();
    let short = Duration::from_micros(1);
    assert!(!gives_up(short).await && gives_up(short).await);
    assert_eq!(next().await, None);
    ledger.chat().redraw(&[request.id]).await.unwrap();
    assert!(gives_up(short).await, "the earlier failures still count");

    ledger.chat().show_request_in_room(request.id, &room_id("A")).await.unwrap();
    assert!(gives_up(Duration::ZERO).await);
    ledger.chat().redraw(&[request.id]).await.unwrap();
    assert_eq!(next().await, None, "Petrel does not retry a card that it gave up at once");
}

#[tokio::test]
async fn a_concurrent_change_also_reaches_a_new_room() {
    let (ledger, sql) = fresh_with_sql("further_place").await;
    let request = submitted(&ledger, "x", needs(1)).await;
    // Show the card in another room, in a transaction that is not committed yet.
    let mut showing = sql.begin().await.unwrap();
    let query = sqlx::query("select from card where request = $1 for update").bind(request.id.0);
    query.execute(&mut *showing).await.unwrap();
    let query = sqlx::query("insert into delivery (card, room, wanted) select id, 'slack:T1:A', version from card where request = $1").bind(request.id.0);
    query.execute(&mut *showing).await.unwrap();
    let voting = tokio::spawn({
        let (ledger, vote) = (ledger.clone(), vote(&request, "bob"));
        async move { cast(&ledger, request.id, &vote).await.unwrap() }
    });
    let waits = "select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    testing::as_soon_as("the vote to wait for the card", async || {
        assert!(!voting.is_finished(), "the vote waits for the card");
        sqlx::query_scalar::<_, i64>(waits).fetch_one(&sql).await.unwrap() > 0
    })
    .await;
    showing.commit().await.unwrap();
    voting.await.unwrap();
    let delivery = claim(&ledger, DeliveryLimits::of(9)).await.remove(0);
    assert_eq!((delivery.room, delivery.version), (room_id("A"), 2));
}

#[tokio::test]
async fn a_delivery_is_given_up_after_failing_for_too_long() {
    let (ledger, _) = fresh("dead_letter").await;
    let request = submitted(&ledger, "x", needs(1)).await;
    ledger.chat().show_request_in_room(request.id, &room_id("A")).await.unwrap();
    let fail = async |patience: Duration| {
        let delivery = rested(&ledger, DeliveryLimits::of(9)).await.remove(0);
        ledger
            .chat()
            .record_failed_delivery(&delivery, "channel_is_archived", NOW_DUE, patience)
            .await
            .unwrap()
    };
    assert!(!fail(LONG).await);
    let delivery = claim(&ledger, DeliveryLimits::of(9)).await.remove(0);
    ledger.chat().mark_delivered(&delivery, "m1").await.unwrap();
    cast(&ledger, request.id, &vote(&request, "bob")).await.unwrap();
    assert!(!fail(LONG).await, "the room has been failing for a moment only");
    assert!(fail(Duration::ZERO).await);
    assert_eq!(claim(&ledger, DeliveryLimits::of(9)).await, []);
    ledger.chat().send_request_to_person(request.id, &"slack:T1:U2".parse().unwrap()).await.unwrap();
    assert!(fail(Duration::ZERO).await, "a person who accepts no messages, which operators need not know");
    let rooms = ledger.chat().rooms_given_up().await.unwrap();
    assert_eq!(rooms, [(room_id("A"), 1, "channel_is_archived".into())]);
    let gauges = ledger.gauges().await.unwrap();
    assert_eq!(
        (gauges.given_up_cards, gauges.undelivered_cards),
        (1, 1),
        "the delivery to the request's own room is still due"
    );
    assert_eq!(gauges.late_cards, 0, "this delivery has waited only for a moment");
}

#[tokio::test]
async fn an_event_that_was_put_back_is_claimed_after_its_pause() {
    let (ledger, _) = fresh("put_back").await;
    let first = ledger.chat().receive(&typed("k", "ann", "get pods"), "w", LONG, NOW).await.unwrap().unwrap();
    ledger.chat().end_claim_after(&first, LONG).await.unwrap();
    assert_eq!(ledger.chat().claim_inbox("x", LONG, 9).await.unwrap(), []);
    ledger.chat().end_claim_after(&first, Duration::ZERO).await.unwrap();
    let second = ledger.chat().claim_inbox("x", LONG, 9).await.unwrap().remove(0);
    assert_eq!(second.token, 2);
    ledger.chat().end_claim_after(&first, Duration::ZERO).await.unwrap();
    assert_eq!(ledger.chat().claim_inbox("y", LONG, 9).await.unwrap(), [], "overtaken");
}

#[tokio::test]
async fn an_event_that_is_given_up_is_logged_and_never_claimed_again() {
    let (ledger, _) = fresh("given_up").await;
    let first =
        ledger.chat().receive(&typed("k", "ann", "get pods"), "w", NOW_DUE, NOW).await.unwrap().unwrap();
    let second = ledger.chat().claim_inbox("x", NOW_DUE, 9).await.unwrap().remove(0);
    ledger.chat().give_up_event(&first, "late", NOW).await.unwrap();
    let third = ledger.chat().claim_inbox("x", NOW_DUE, 9).await.unwrap().remove(0);
    assert_eq!((second.token, third.token), (2, 3), "the late call of the first worker changed nothing");
    ledger.chat().give_up_event(&third, "ten tries", NOW).await.unwrap();
    assert_eq!(ledger.chat().claim_inbox("x", NOW_DUE, 9).await.unwrap(), []);
    let filter = EntryFilter { kind: Some("event.given_up".into()), limit: 9, ..EntryFilter::default() };
    let entries = ledger.audit().entries(&filter).await.unwrap();
    assert_eq!((entries.len(), &entries[0].actor[..]), (1, "console:ann"));
    assert_eq!(entries[0].body["because"], "ten tries");
}

#[tokio::test]
async fn only_old_and_finished_chat_data_is_deleted() {
    let (ledger, sql) = fresh_with_sql("prune").await;
    let over = submitted(&ledger, "over", needs(1)).await;
    let open = submitted(&ledger, "open", needs(1)).await;
    cancel(&ledger, over.id, "ann", None, at(9)).await.unwrap();
    for (name, created) in [("referenced", at(-1)), ("dry", NOW)] {
        let ask = Ask { dry_run: true, ..ask(name) };
        let dry = Request::new(
            RequestId::new(),
            ask,
            masked_plan(&plan(name)),
            allow(),
            "policy-1".into(),
            created,
        );
        store(&ledger, &dry, &plan(name)).await;
        if name == "referenced" {
            let query = sqlx::query("insert into drill values ($1, '', '1', now())");
            query.bind(dry.id.0).execute(&sql).await.unwrap();
        }
    }
    let console = RoomId("console:ops".into());
    ledger.chat().post("old", &console, None, &json!("said")).await.unwrap();
    ledger.chat().post("stuck", &room_id("A"), None, &json!("not delivered yet")).await.unwrap();
    ledger.chat().store_room_line("line", &console, &actor("ann"), "hello", &json!({}), NOW).await.unwrap();
    for delivery in
        ledger.chat().claim_deliveries(Platform::Console, "w", LONG, &DeliveryLimits::of(9)).await.unwrap()
    {
        let message = ledger.chat().store_room_card(&delivery, &json!({}), NOW).await.unwrap();
        ledger.chat().mark_delivered(&delivery, &message.to_string()).await.unwrap();
    }
    let picture = StoredPicture {
        id: PictureId::new(),
        alt: "load".into(),
        svg: "<svg/>".into(),
        png: vec![1],
        guard: json!({}),
    };
    ledger.chat().store_picture(&picture, NOW).await.unwrap();
    assert_eq!(ledger.chat().picture(picture.id).await.unwrap().as_ref(), Some(&picture));
    // The database compares the expiry of a session with its own clock.
    let expires = Timestamp::now() - SignedDuration::from_mins(1);
    let session = ledger::Session { actor: actor("ann"), groups: Vec::new(), expires, token: None };
    ledger.people().begin_session("5e5510", &session).await.unwrap();
    ledger.people().end_session("5e5510", &[]).await.unwrap();

    // Choose a time that is late on both clocks. Ids and deliveries use the real clock, while
    // requests and messages use the test's clock.
    let later = Timestamp::now().max(at(100)) + SignedDuration::from_hours(1);
    let keep = Retention { rooms: SignedDuration::ZERO, events: SignedDuration::ZERO };
    let early = Timestamp::now();
    assert_eq!(ledger.prune(Retention::default(), 100, early).await.unwrap(), 0, "nothing is old");
    let mut batches = 0;
    while ledger.prune(keep, 1, later).await.unwrap() > 0 {
        batches += 1;
    }
    assert!(batches > 1, "a batch is small");
    let count = async |table: &str| -> i64 {
        let query = sqlx::AssertSqlSafe(format!("select count(*) from {table}"));
        sqlx::query_scalar(query).fetch_one(&sql).await.unwrap()
    };
    assert_eq!(count("request").await, 3, "only a dry run to which nothing refers is deleted");
    assert_eq!(count("entry").await, 5, "four requests and one cancellation");
    assert_eq!(verify(&ledger).await.faults, []);
    let query = sqlx::query_scalar("select request from card order by request nulls last");
    let left: Vec<Option<uuid::Uuid>> = query.fetch_all(&sql).await.unwrap();
    assert_eq!(
        left,
        [Some(open.id.0), None],
        "the card of the open request, and the card that was never delivered"
    );
    assert_eq!(ledger.chat().room(&console, &actor("ann"), None, 9).await.unwrap().len(), 1);
    assert_eq!(ledger.chat().picture(picture.id).await.unwrap(), None);
    ledger.people().begin_session("5e5510", &session).await.unwrap();
    assert!(
        !ledger.people().has_session_ended("5e5510", &actor("ann"), expires).await.unwrap(),
        "the sign-out is deleted"
    );
    for table in ["entry", "seal", "request", "vote", "run", "step", "identity", "link_offer"] {
        let query = sqlx::AssertSqlSafe(format!("delete from {table}"));
        let refused = sqlx::query(query).execute(&sql).await.unwrap_err();
        assert!(refused.to_string().contains("permission denied"), "{table}: {refused}");
    }
}

#[tokio::test]
async fn a_card_that_moves_to_another_request_stays_in_its_room() {
    let (ledger, _) = fresh("movedcard").await;
    let old = submitted(&ledger, "web", needs(1)).await;
    let draw = async || {
        let delivery = ledger
            .chat()
            .claim_deliveries(Platform::Console, "w", LEASE, &DeliveryLimits::of(1))
            .await
            .unwrap()
            .remove(0);
        ledger.chat().store_room_card(&delivery, &json!({}), NOW).await.unwrap();
        ledger.chat().mark_delivered(&delivery, "1").await.unwrap();
    };
    draw().await;
    let new = request("web", needs(1));
    let origin = RequestOrigin::Renewal(old.id);
    assert_eq!(ledger.requests().submit(&new, &plan("web"), &[], &origin).await.unwrap(), StoreOutcome::New);
    tokio::time::sleep(CARD_EDIT_DELAY).await;
    draw().await;
    let messages = ledger.chat().room(&RoomId("console:ops".into()), &actor("bob"), None, 9).await.unwrap();
    assert_eq!(messages.iter().map(|message| message.request).collect::<Vec<_>>(), [Some(new.id)]);
}

#[tokio::test]
async fn a_result_is_news_if_people_waited_for_it() {
    let (ledger, _) = fresh("results").await;
    let waits = submitted(&ledger, "waits", needs(1)).await;
    let deny = Vote { verdict: Verdict::Deny, ..vote(&waits, "bob") };
    cast(&ledger, waits.id, &deny).await.unwrap();
    let mut all = notices(&ledger, &waits).await;
    all.sort();
    assert_eq!(all, [(1, Notice::Approvals), (1, Notice::Result)]);
    for (name, seconds, expected) in [("quick", 30, vec![]), ("slow", 90, vec![(1, Notice::Result)])] {
        let request = submitted(&ledger, name, allow()).await;
        let claim = ledger.runs().claim_runs("w", LONG, 1, at(2)).await.unwrap().pop().unwrap();
        ledger
            .runs()
            .end_run(&claim.fence, &model::examples::ended::failed("no quota"), at(seconds))
            .await
            .unwrap();
        assert_eq!(notices(&ledger, &request).await, expected, "{name}");
    }
}

#[tokio::test]
async fn the_refusal_of_a_new_plan_is_news_for_those_who_approved_the_old_one() {
    let (ledger, _) = fresh("refused_later").await;
    let waits = submitted(&ledger, "waits", needs(1)).await;
    cast(&ledger, waits.id, &vote(&waits, "bob")).await.unwrap();
    let claim = ledger.runs().claim_runs("w", LONG, 1, at(2)).await.unwrap().pop().unwrap();
    let anew = Plan { diff: "another".into(), ..plan("waits") };
    let refuse = Decision::refuse("night".into(), "Not at night.".into());
    let replan = Replan {
        plan: &anew,
        masked: &masked_plan(&anew),
        decision: &refuse,
        policy: "p",
        cluster_labels: &Default::default(),
    };
    ledger.runs().replan(&claim.fence, replan, &[], at(3)).await.unwrap();
    assert!(notices(&ledger, &waits).await.contains(&(2, Notice::Result)));
}

#[tokio::test]
async fn a_person_gets_the_card_of_a_request_once() {
    let (ledger, _) = fresh("direct").await;
    let waits = submitted(&ledger, "waits", needs(1)).await;
    let bob: Actor = "slack:T1:U2".parse().unwrap();
    for _ in 0..2 {
        ledger.chat().send_request_to_person(waits.id, &bob).await.unwrap();
    }
    let sent = claim(&ledger, DeliveryLimits::of(9)).await;
    assert_eq!(sent.len(), 1);
    assert_eq!((&sent[0].only_for, &sent[0].room), (&Some(bob.clone()), &RoomId::direct(&bob)));
    let shown = ledger.chat().shown_in(waits.id.0).await.unwrap();
    let room = CardDestination { room: RoomId("console:ops".into()), only_for: None };
    assert_eq!(shown, [room, CardDestination { room: RoomId::direct(&bob), only_for: Some(bob) }]);
    let undecided = ledger.requests().undecided().await.unwrap();
    assert_eq!(undecided.iter().map(|view| view.request.id).collect::<Vec<_>>(), [waits.id]);
}

#[tokio::test]
async fn a_direct_message_with_an_invalid_recipient_does_not_count_as_a_room() {
    let (ledger, sql) = fresh_with_sql("invalid_recipient").await;
    let waits = submitted(&ledger, "waits", needs(1)).await;
    let insert = "insert into delivery (card, room, only_for, wanted)
                  select id, 'slack:T1:U2', 'not an identity', version from card where request = $1";
    let inserted = sqlx::query(insert).bind(waits.id.0).execute(&sql).await.unwrap();
    assert_eq!(inserted.rows_affected(), 1);
    let shown = ledger.chat().shown_in(waits.id.0).await.unwrap();
    assert_eq!(shown, [CardDestination { room: RoomId("console:ops".into()), only_for: None }]);
}

#[tokio::test]
async fn new_cards_keep_their_order_after_an_outage() {
    let (ledger, _) = fresh("card_order").await;
    for key in ["first", "second", "third"] {
        ledger.chat().post(key, &room_id("A"), None, &json!(key)).await.unwrap();
    }
    let failed = claim(&ledger, DeliveryLimits::of(9)).await;
    // Each card has failed a different number of times, and so has its own delay.
    for (delivery, wait_ms) in failed.iter().zip([2_000, 600_000, 0]) {
        ledger
            .chat()
            .record_failed_delivery(delivery, "503", Duration::from_millis(wait_ms), LONG)
            .await
            .unwrap();
    }
    let mut retried = Vec::new();
    let give_up = std::time::Instant::now() + testing::PATIENCE;
    while retried.len() < failed.len() && std::time::Instant::now() < give_up {
        retried.extend(rested(&ledger, DeliveryLimits::of(9)).await.iter().map(|delivery| delivery.card));
    }
    assert_eq!(retried, failed.iter().map(|delivery| delivery.card).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_card_that_waits_for_the_rate_limit_keeps_its_place() {
    let (ledger, _) = fresh("card_paced").await;
    for key in ["first", "second"] {
        ledger.chat().post(key, &room_id("A"), None, &json!(key)).await.unwrap();
    }
    let first = claim(&ledger, DeliveryLimits::of(1)).await.remove(0);
    ledger.chat().postpone_delivery(&first, LONG).await.unwrap();
    assert_eq!(claim(&ledger, DeliveryLimits::of(1)).await[0].card, first.card);
}
