//! Tests the inbox of chat events: recovery after a crash, the limit on attempts, and pruning.

use super::platforms::typed;
use crate::environment::{self, Environment, actor, ops};
use app::chat::inbox;
use app::chat::inbox::{InboxOutcome, LEASE};
use app::workers::prune::prune;
use bot::serve;
use jiff::{SignedDuration, Timestamp};
use ledger::{testing::eventually, *};
use model::*;
use serde_json::json;
use std::time::Duration;
use tokio_util::task::TaskTracker;

const DEAD_PROCESS: &str = "dead";
const RESTART: &str = "restart deploy/checkout";

fn typed_by_ann(key: &str, line: &str) -> Arrival {
    let event = typed(line);
    Arrival {
        key: key.into(),
        actor: actor("ann"),
        room: ops(),
        event,
        reply_to: None,
        sent_at: None,
        thread: None,
    }
}

/// Stores a command whose lease has already expired. The command is also its key.
async fn receive_and_crash(ledger: &Ledger, line: &str) {
    let arrival = typed_by_ann(line, line);
    ledger.chat().receive(&arrival, DEAD_PROCESS, Duration::ZERO, Timestamp::now()).await.unwrap().unwrap();
}

/// Shows ann's command in the room, as the console does. The command is also its key.
async fn show_line(ledger: &Ledger, line: &str) {
    ledger
        .chat()
        .store_room_line(line, &ops(), &actor("ann"), line, &json!({}), Timestamp::now())
        .await
        .unwrap();
}

async fn messages_for(ledger: &Ledger, viewer: &str) -> Vec<RoomMessage> {
    ledger.chat().room(&ops(), &actor(viewer), None, 50).await.unwrap()
}

async fn request_count(ledger: &Ledger) -> usize {
    ledger.requests().list(&RequestFilter { limit: 9, ..RequestFilter::default() }).await.unwrap().len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_a_dead_process_are_handled_once_by_another() {
    let env = Environment::new("chat_rescue").await;
    let ledger = &env.app.ledger;
    for line in [RESTART, "whoami"] {
        receive_and_crash(ledger, line).await;
        let retry =
            ledger.chat().receive(&typed_by_ann(line, line), DEAD_PROCESS, LEASE, Timestamp::now()).await;
        assert_eq!(retry.unwrap(), None, "a platform's retry is not a second event");
    }
    // The process died after the console had shown the second command.
    show_line(ledger, "whoami").await;

    let answers = eventually("both answers", async || {
        let cards = env.cards("ops", "ann").await;
        let has_whoami = cards.iter().any(|card| card.title == "You are ann");
        let has_restart = cards.iter().any(|card| card.status.as_deref() == Some("Succeeded"));
        if has_whoami && has_restart { Ok(cards) } else { Err(cards) }
    })
    .await;
    assert_eq!(answers.len(), 2);
    assert_eq!(env.cards("ops", "bob").await.len(), 1, "a private answer stays private");
    let messages = messages_for(ledger, "bob").await;
    let mut lines: Vec<String> = messages.into_iter().filter_map(|message| message.text).collect();
    lines.sort();
    assert_eq!(lines, [RESTART, "whoami"], "each line is there, once");
    assert_eq!(request_count(ledger).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_whose_failure_was_reported_does_not_run_after_a_crash() {
    let env = Environment::new("chat_rescue_answered").await;
    let ledger = &env.app.ledger;
    let event = ledger.chat().receive(&typed_by_ann("1", RESTART), "other", LEASE, Timestamp::now()).await;
    let event = event.unwrap().unwrap();
    let failure = app::cards::draw::json(&inbox::retry_card());
    ledger.chat().post(&format!("inbox:{}", event.id), &ops(), None, &failure).await.unwrap();
    ledger.chat().end_claim_after(&event, Duration::ZERO).await.unwrap();
    eventually("an empty inbox", async || ledger.gauges().await.unwrap().unhandled_inbox_messages == 0).await;
    assert_eq!(request_count(ledger).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_stays_in_the_inbox_until_its_private_answer_is_stored() {
    let ledger = environment::ledger("chat_private_answer").await;
    let app = environment::app(ledger.clone(), "[[room]]\nid = \"console:ops\"\n", environment::POLICY);
    let claim = async || ledger.chat().claim_inbox(DEAD_PROCESS, Duration::ZERO, 9).await.unwrap().pop();
    receive_and_crash(&ledger, "whoami").await;
    let first = claim().await.unwrap();
    let outcome = Box::pin(inbox::begin(&app, &first)).await;
    let Some(InboxOutcome::Private(card)) = outcome else { panic!("{outcome:?}") };

    let second = claim().await.expect("after a crash, another process can answer");
    inbox::finish(&app, &second, Some(&card)).await;
    assert_eq!(claim().await, None);
    assert!(
        ledger.chat().is_key_used(&format!("inbox:{}", second.id)).await.unwrap(),
        "the outbox has the answer"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_waits_in_a_queue_says_so_and_keeps_its_claim() {
    let (ledger, shop) = (environment::ledger("chat_queued").await, environment::Shop::start().await);
    let app = environment::app(ledger.clone(), &(shop.config() + environment::ROOM), environment::POLICY);
    let claim = async || ledger.chat().claim_inbox(DEAD_PROCESS, Duration::ZERO, 9).await.unwrap().pop();
    receive_and_crash(&ledger, "apply shop\n```\nkind: *alias\n```").await;
    let inbound = claim().await.unwrap();
    let progress = format!("inbox:{}{}", inbound.id, Delivery::PROGRESS);

    let end = environment::block_queue(Some("console:ann"));
    let handled = tokio::spawn(async move { Box::pin(inbox::begin(&app, &inbound)).await });
    eventually("the card that asks to wait", async || ledger.chat().is_key_used(&progress).await.unwrap())
        .await;
    end.send(()).unwrap();
    assert!(matches!(handled.await.unwrap(), Some(InboxOutcome::Private(_))));
    assert_eq!(claim().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_typed_vote_counts_at_its_arrival_and_never_for_a_newer_plan() {
    let env = Environment::new("chat_late_vote").await;
    let (app, replicas) = (&env.app, env.replicas());
    let id = env.ask("scale deploy/checkout 9").await.subject.unwrap().as_request();
    let view = async || app.ledger.requests().view(id).await.unwrap().unwrap();
    let approve = async |key: &str, sent_at: Timestamp| {
        let code = view().await.request.digest_for_votes().short();
        let line = typed_by_ann(key, &format!("approve {id} --code {code}"));
        let arrival = Arrival { actor: actor("bob"), sent_at: Some(sent_at), ..line };
        let inbound =
            app.ledger.chat().receive(&arrival, &app.worker, LEASE, Timestamp::now()).await.unwrap();
        format!("{:?}", Box::pin(inbox::handle(app, &inbound.unwrap())).await)
    };
    let long_ago = Timestamp::now() - SignedDuration::from_hours(1);
    env.scale_by_hand(replicas + 1);
    approve("first plan", long_ago).await;
    eventually("a new plan", async || view().await.request.revision == 2).await;
    assert!(env.records("vote.approved").await[0].at > long_ago + SignedDuration::from_mins(30));

    let refusal = approve("late", long_ago).await;
    assert!(refusal.contains("The plan has changed"), "{refusal}");
    approve("slow clock", Timestamp::now() - SignedDuration::from_secs(1)).await;
    assert_ne!(view().await.request.state, RequestState::Awaiting);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_arrives_long_after_it_was_sent_does_not_run() {
    let env = Environment::new("chat_late_change").await;
    let scale = "scale deploy/checkout 9";
    for (text, minutes, is_refused) in
        [(scale, 60, true), ("maintenance 1h -c prod-eu --why upgrade", 60, true), (scale, 1, false)]
    {
        let line = typed_by_ann(&format!("{text} {minutes}"), text);
        let arrival =
            Arrival { sent_at: Some(Timestamp::now() - SignedDuration::from_mins(minutes)), ..line };
        let inbound = inbox::receive(&env.app, &arrival, Timestamp::now()).await.unwrap().unwrap();
        let outcome = format!("{:?}", Box::pin(inbox::handle(&env.app, &inbound)).await);
        assert_eq!(outcome.contains("minutes late"), is_refused, "{outcome}");
    }
    assert_eq!(env.records("ask.rejected").await.len(), 2);
}

async fn where_ann_may_scale(name: &str) -> Environment {
    let policy = environment::POLICY.replace(r#"["restart"]"#, r#"["restart", "scale"]"#);
    Environment::under(&policy, name, environment::ROOM).await
}

/// Handles a command that ann has sent some seconds ago. Returns the id of its request.
async fn deliver_late(env: &Environment, line: &str, seconds: i64) -> RequestId {
    let sent_at = Some(Timestamp::now() - SignedDuration::from_secs(seconds));
    let arrival = Arrival { sent_at, ..typed_by_ann(line, line) };
    let inbound = inbox::receive(&env.app, &arrival, Timestamp::now()).await.unwrap().unwrap();
    Box::pin(inbox::handle(&env.app, &inbound)).await;
    RequestId(inbound.id.0)
}

async fn ends_as(env: &Environment, id: RequestId, state: RequestState) -> Request {
    let read = async || env.app.ledger.requests().view(id).await.unwrap().expect("a request").request;
    eventually(state.as_str(), async || read().await.state == state).await;
    read().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_commands_that_arrive_together_run_in_the_order_in_which_they_were_sent() {
    let env = where_ann_may_scale("chat_late_order").await;
    // The first command arrives last, and the newest is not late.
    env.app.late_commands.note_arrival(env.app.now() - SignedDuration::from_secs(33), env.app.now());
    let after = async |millis, line, seconds| {
        tokio::time::sleep(Duration::from_millis(millis)).await;
        deliver_late(&env, line, seconds).await
    };
    let (third, second, first) = tokio::join!(
        after(0, "scale deploy/checkout 1", 0),
        after(50, "scale deploy/checkout 4", 30),
        after(100, "scale deploy/checkout 6", 33),
    );
    let mut times = Vec::new();
    for id in [first, second, third] {
        times.push(ends_as(&env, id, RequestState::Succeeded).await.created_at);
    }
    assert!(times.is_sorted(), "the queue uses these times: {times:?}");
    assert_eq!(env.replicas(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_command_does_not_overwrite_its_own_correction() {
    let env = where_ann_may_scale("chat_late_overtaken").await;
    let correction = deliver_late(&env, "scale deploy/checkout 1", 0).await;
    ends_as(&env, correction, RequestState::Succeeded).await;
    let late = deliver_late(&env, "scale deploy/checkout 6", 60).await;
    let note = ends_as(&env, late, RequestState::Failed).await.note.unwrap();
    assert!(note.contains("a command that the requester has sent later"), "{note}");
    // A restart writes other fields, so it still runs.
    ends_as(&env, deliver_late(&env, RESTART, 60).await, RequestState::Succeeded).await;
    assert_eq!(env.replicas(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_command_of_a_dead_process_delays_no_other() {
    let env = Environment::new("chat_rescue_slow").await;
    env.faults().latency(Duration::from_secs(6));
    receive_and_crash(&env.app.ledger, "get deploy").await;
    receive_and_crash(&env.app.ledger, "whoami").await;
    env.titled("ops", "ann", "You are ann").await;
    let cards = env.cards("ops", "ann").await;
    assert!(cards.iter().all(|card| card.table.is_none()), "the slow answer comes later: {cards:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn petrel_stops_trying_a_command_that_always_fails_and_tells_its_author() {
    let ledger = environment::ledger("chat_given_up").await;
    receive_and_crash(&ledger, RESTART).await;
    for _attempt in 0..10 {
        assert_eq!(ledger.chat().claim_inbox(DEAD_PROCESS, Duration::ZERO, 9).await.unwrap().len(), 1);
    }
    let app = environment::app(ledger.clone(), "[[room]]\nid = \"console:ops\"\n", "");
    serve::start_workers(&app, &TaskTracker::new());
    let is_failure = |message: &RoomMessage| json!(message.card).to_string().contains("could not be handled");
    eventually("an answer", async || {
        let messages = messages_for(&ledger, "ann").await;
        if messages.iter().any(is_failure) { Ok(()) } else { Err(messages) }
    })
    .await;
    let filter = EntryFilter { kind: Some("event.given_up".into()), limit: 9, ..EntryFilter::default() };
    assert_eq!(ledger.audit().entries(&filter).await.unwrap().len(), 1);
    assert_eq!(request_count(&ledger).await, 0);
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_rows_are_deleted_in_batches() {
    let env = Environment::new("chat_prune").await;
    let ledger = &env.app.ledger;
    let (now, over_a_week) = (Timestamp::now(), SignedDuration::from_hours(8 * 24));
    for key in 0..600 {
        let arrival = typed_by_ann(&key.to_string(), "help");
        let event =
            ledger.chat().receive(&arrival, "worker", LEASE, now - over_a_week).await.unwrap().unwrap();
        ledger.chat().mark_handled(&event).await.unwrap();
    }
    show_line(ledger, "help").await;
    assert_eq!(prune(&env.app, now).await.unwrap(), 0, "nothing was handled long ago");
    assert_eq!(prune(&env.app, now + over_a_week).await.unwrap(), 600, "more than one batch");
    assert_eq!(messages_for(ledger, "ann").await.len(), 1, "rooms are kept for longer");
}
