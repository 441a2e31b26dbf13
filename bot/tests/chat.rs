//! Tests commands and clicks in a chat room, with a real database, a simulated cluster and all
//! workers of a replica.

use crate::environment::{self, Environment, POLICY, ROOM, actor, ops};
use bot::cards::Card;
use bot::commands::completion;
use bot::commands::grammar::{ParseContext, parse};
use bot::serve;
use bot::workers::{inbox, prune};
use jiff::Timestamp;
use ledger::{testing::eventually, *};
use serde_json::json;
use std::time::Duration;
use tokio_util::task::TaskTracker;

/// Waits until ann sees this many cards in the room `ops`.
async fn cards(env: &Environment, count: usize) -> Vec<Card> {
    eventually("cards", async || {
        let cards = env.cards("ops", "ann").await;
        if cards.len() < count { Err(cards) } else { Ok(cards) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_allowed_restart_runs_and_its_card_shows_the_progress() {
    let env = Environment::new("chat_restart").await;
    assert_eq!(env.post("ann", "restart deploy/checkout --why 'stale connections'").await, None);
    let card = env.card("ops", "Succeeded").await;
    assert!(card.cluster.is_some_and(|cluster| cluster.name == "prod-eu" && cluster.production));
    assert!(card.steps.iter().all(|step| step.state == bot::cards::StepLineState::Done), "{:?}", card.steps);
    assert!(card.fields.contains(&bot::cards::CardField::key("Why", "stale connections")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_entitled_person_who_did_not_ask_can_approve() {
    let env = Environment::new("chat_approve").await;
    let before = env.replicas();
    let card = env.ask(&format!("scale deploy/checkout {}", before + 1)).await;
    let own = env.click("ann", "approve", &card).await.expect("a private refusal");
    assert!(own.contains("You asked for this yourself"), "{own}");
    let guest = env.click("eve", "approve", &card).await.expect("a private refusal");
    assert!(guest.contains("Ask someone in sre") && guest.contains("bob, cat"), "says who can: {guest}");
    let stranger = env.click("mallory", "approve", &card).await.expect("a private refusal");
    assert!(!stranger.is_empty() && env.replicas() == before);
    // Petrel records the attempts of unknown people once an hour.
    let later = Timestamp::now() + jiff::SignedDuration::from_hours(1);
    env.app.ledger.record_unknown_identities(later).await.unwrap();
    let tried = env.records("vote.refused").await;
    assert!(tried.iter().any(|entry| entry.actor == "console:mallory"), "{tried:?}");
    let other = Card { digest: Some("00".into()), ..card.clone() };
    let stale = env.click("bob", "approve", &other).await.expect("a private refusal");
    assert!(stale.contains("The plan has changed"), "{stale}");
    env.approve(&card).await;
    let result = env.result("ops").await;
    assert!(result.contains("replicas: done in ") && result.ends_with(", approved by bob"), "{result}");
    assert_eq!(env.replicas(), before + 1);
    let late = env.click("bob", "deny", &card).await.expect("a private refusal");
    assert!(late.contains("Too late"), "{late}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_typed_denial_ends_a_request_and_details_are_private() {
    let env = Environment::new("chat_deny").await;
    let before = env.replicas();
    let card = env.ask(&format!("scale deploy/checkout {}", before + 1)).await;
    let details = env.click("eve", "details", &card).await.expect("a private answer");
    assert!(details.contains("rule \"the rest needs one\"") && details.contains("Undo"), "{details}");
    let id = card.subject.unwrap().as_request().short();
    let bare = env.post("bob", "approve").await.expect("a private answer");
    assert!(bare.contains(&format!("`approve {id}`: Scale ")), "{bare}");
    assert!(!env.post("eve", "approve").await.expect("a private answer").contains(&id), "she may not vote");
    let missing = env.post("bob", &format!("deny {id}")).await.expect("a private answer");
    assert!(missing.contains("also needs --why"), "{missing}");
    let told = env.post("bob", &format!("deny {id} --why 'not during the sale'")).await;
    assert!(told.expect("an answer").contains("replicas: denied"));
    let card = env.card("ops", "Denied").await;
    assert_eq!(card.text.as_deref(), Some("Denied by bob: not during the sale. Nothing was changed."));
    assert_eq!(env.replicas(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn typing_errors_are_private_and_come_with_the_right_command() {
    let env = Environment::new("chat_typo").await;
    let told = env.post("ann", "restart deplyo/checkout").await.expect("a private answer");
    assert!(told.contains("'deplyo' is not a known kind") && told.contains("^^^^^^"), "{told}");
    let told = env.post("ann", "restart deploy/chekout").await.expect("a private answer");
    assert!(told.contains("Deployment shop/chekout does not exist"), "{told}");
    assert!(told.contains("Did you mean `restart deploy/checkout -n shop -c prod-eu`?"), "{told}");
    assert_eq!(env.cards("ops", "ann").await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_reason_is_named_together_with_the_command() {
    let policy = POLICY.replace("[\"restart\"], ", "[\"restart\"], needs_why = true, ");
    let env = Environment::under(&policy, "chat_why", ROOM).await;
    let told = env.post("ann", "restart deploy/checkout").await.expect("a private answer");
    assert_eq!(
        told,
        "Needs a reason\n`restart deploy/checkout -n shop -c prod-eu`\nNothing was requested yet.\n"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_answer_to_a_change_names_a_request_that_already_waits_for_its_target() {
    let policy = POLICY.replace("action = \"*\", ", "action = \"*\", needs_why = true, ");
    let env = Environment::under(&policy, "chat_earlier", ROOM).await;
    let first = env.ask("scale deploy/checkout 7 --why sale").await.subject.unwrap().as_request();
    let same = env.post("bob", "scale deploy/checkout 7").await.expect("a private answer");
    assert!(same.starts_with("This is already requested") && same.contains("you can approve it"), "{same}");

    let names_first = |text: &str| {
        text.contains(&format!("Request {} by ann was already waiting for approval: Scale", first.short()))
            && text.contains("bob can approve that request instead")
    };
    let other = env.post("bob", "pause deploy/checkout").await.expect("a private answer");
    assert!(other.starts_with("Needs a reason") && names_first(&other), "{other}");
    assert_eq!(env.post("bob", "pause deploy/checkout --why errors").await, None);
    let card = env.titled("ops", "bob", "Pause").await;
    let shown = |card: &Card| {
        let has_link = card.buttons.iter().any(|button| button.link == Some(format!("/requests/{first}")));
        (names_first(&bot::cards::draw::text(card, str::to_string)), has_link)
    };
    assert_eq!(shown(&card), (true, true), "{card:#?}");
    assert_eq!(card.guard.past, card.guard.needs);
    let guarded = card.without(bot::access::GuardedPart::Past);
    assert_eq!(shown(&guarded), (false, false), "for an approver who may not describe the target");

    let third = env.post("bob", "scale deploy/checkout 8").await.expect("a private answer");
    assert!(names_first(&third), "bob cannot approve his own, newer request: {third}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_suggestion_corrects_all_mistakes_and_asks_for_the_reason() {
    let policy = POLICY.replace("[\"restart\"], ", "[\"restart\"], needs_why = true, ");
    let env = Environment::under(&policy, "chat_typo_why", ROOM).await;
    env.is_known().await;
    for (line, title) in [
        ("restart deploy/chekout", "Deployment shop/chekout does not exist"),
        ("restart deploy/chekout -n shopp", "Deployment shopp/chekout does not exist"),
        ("restrat deploy/chekout -c prod-ue", "there is no command 'restrat'"),
        ("rollout restart deploy/checkout", "Petrel has its own command for this"),
    ] {
        let event = ChatEvent::Line { text: line.into() };
        let card = env.event("console:ann", "console:ops", event).await.expect("a private answer");
        let [button] = card.buttons.as_slice() else { panic!("{line}: {card:#?}") };
        assert_eq!(card.title, title);
        assert_eq!(button.line.as_deref(), Some("restart deploy/checkout -n shop -c prod-eu"), "{line}");
        assert!(button.wants_reason && button.label == "Send with a reason", "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_without_a_namespace_gets_a_suggestion_that_the_person_may_run() {
    let rules = r#"rule = [
    { name = "guests read no logs", action = "query", decide = "refuse",
      when = '"guests" in actor.groups && action == "logs"' },
    { name = "oncall reads only the shop", action = "query", decide = "refuse",
      when = '"oncall" in actor.groups && action != "clusters" && target.namespace != "shop"' },"#;
    let config = ROOM.replace("namespace = \"shop\"\n", "");
    let env = Environment::under(&POLICY.replace("rule = [", rules), "chat_namespace", &config).await;
    env.is_known().await;
    for (who, line, right) in [
        ("bob", "logs checkout", "logs deployment/checkout"),
        ("bob", "describe deploy/checkout", "describe deploy/checkout"),
        ("bob", "describe pod checkout -n shop", "describe deployment/checkout"),
        ("ann", "logs deploy/checkout", "logs deploy/checkout"),
    ] {
        let told = env.post(who, line).await.expect("a private answer");
        assert!(told.contains(&format!("Did you mean `{right} -n shop -c prod-eu`?")), "{told}");
    }
    let told = env.post("eve", "logs deploy/checkout").await.expect("a private refusal");
    assert!(!told.contains("-n shop"), "{told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_room_of_a_drill_reads_how_it_ended() {
    let env = Environment::new("chat_drill").await;
    let card = env.ask("drill pod-kill deploy/checkout").await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let page = card.link.unwrap().replace("/requests/", "/drills/");
    let report = eventually("the report", async || {
        let cards = env.cards("ops", "ann").await;
        cards.iter().find(|card| card.link.as_ref() == Some(&page)).cloned().ok_or(cards)
    })
    .await;
    assert_eq!(report.title, "Drill pod-kill: Deployment checkout");
    assert!(report.text.unwrap().starts_with("Not detected; fixed after "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn petrel_knows_where_an_object_is_and_completes_the_command() {
    let env = Environment::new("chat_place").await;
    let app = &env.app;
    env.is_known().await;
    for (line, complete) in [
        ("restart deploy/checkout --why 'two words'", "restart deploy/checkout --why \"two words\" "),
        ("restart checkout", "restart deploy/checkout "),
        ("kubectl rollout restart deploy checkout", "restart deploy/checkout "),
        ("restart deploy/checkout -n default", "restart deploy/checkout "),
    ] {
        let event = ChatEvent::Line { text: line.into() };
        let card = env.event("console:ann", "console:lobby", event).await.expect("a private answer");
        let right = format!("{complete}-n shop -c prod-eu");
        let offered: Vec<&str> = card.buttons.iter().filter_map(|button| button.line.as_deref()).collect();
        assert_eq!(offered, [right.as_str()], "{line}: {card:#?}");
        assert!(card.text.is_some_and(|text| text.contains(&format!("`{right}`"))), "it can be copied");
    }
    let (who, clusters) = (app.gate.who(&actor("ann")).await.unwrap().unwrap(), ["prod-eu".to_string()]);
    let typed = "restart check";
    for (cluster, namespace, offered) in [
        (None, None, "deploy/checkout -n shop -c prod-eu"),
        (Some("prod-eu"), None, "deploy/checkout -n shop"),
        (Some("prod-eu"), Some("shop"), "deploy/checkout"),
    ] {
        let context = ParseContext { clusters: &clusters, cluster, namespace, ..ParseContext::default() };
        let words = completion::complete(app, &who, typed, typed.len(), &context, Timestamp::now()).await;
        assert_eq!(words.first().map(String::as_str), Some(offered), "{words:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_are_answered_in_the_room_and_recorded_with_their_defaults() {
    let env = Environment::new("chat_query").await;
    assert_eq!(env.post("eve", "get deploy").await, None);
    let cards = cards(&env, 1).await;
    let table = cards[0].table.as_ref().expect("a table");
    assert!(table.rows.iter().any(|row| row[0] == "checkout"), "{table:?}");
    let records = env.records("query.answered").await;
    assert_eq!(
        (records[0].actor.as_str(), records[0].body["line"].as_str()),
        ("console:eve", Some("get deploy -n shop -c prod-eu"))
    );
    assert!(records[0].body["cluster"] == "prod-eu" && records[0].body["namespace"] == "shop");
    let whoami = env.post("eve", "whoami").await.expect("a private answer");
    assert!(whoami.contains("You are eve"), "{whoami}");
    let stranger = env.post("mallory", "get deploy").await.expect("a private refusal");
    assert!(!stranger.contains("checkout"), "{stranger}");
    let later = Timestamp::now() + jiff::SignedDuration::from_hours(1);
    env.app.ledger.record_unknown_identities(later).await.unwrap();
    let rejected = env.records("ask.rejected").await;
    assert_eq!(
        (rejected[0].actor.as_str(), rejected[0].body["first"]["line"].as_str(), rejected.len()),
        ("console:mallory", Some("get deploy"), 1)
    );
    assert_eq!(env.cards("ops", "ann").await.len(), 1);

    env.answer("eve", "on-call", &["Nobody is listed as on call", "docs/ON-CALL.md"]).await;
    let state = env.answer("eve", "describe deploy/checkout", &["checkout"]).await;
    let (clusters, lines) =
        (["prod-eu".to_string()], state.buttons.iter().filter_map(|one| one.line.as_ref()));
    let context = ParseContext { clusters: &clusters, ..ParseContext::default() };
    assert_eq!(lines.filter(|line| parse(line, &context).is_ok()).count(), 5, "{:#?}", state.buttons);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_a_cluster_is_slow_the_person_reads_that_the_answer_follows() {
    let env = Environment::new("chat_slow").await;
    env.faults().latency(Duration::from_millis(3_500));
    env.post("ann", "get deploy").await;
    let cards = cards(&env, 2).await;
    assert_eq!(cards[0].title, "Still looking; the answer follows.");
    assert!(cards[1].table.is_some());
    assert_eq!(env.cards("ops", "bob").await.len(), 1, "only ann sees that");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_names_the_options_of_kubectl_that_it_ignores() {
    let env = Environment::new("ignored_options").await;
    let notes = ["Petrel ignores `-o`", "YAML or JSON. `describe", "Petrel ignores `-w`"];
    let said = env.said("ann", "get deploy -o yaml -w -n shop -c prod-eu").await;
    assert!(notes.iter().all(|note| said.contains(note)), "{said}");
    assert!(!env.said("ann", "get deploy -n shop -c prod-eu").await.contains("ignores"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn break_glass_runs_at_once_and_every_room_is_notified() {
    let env = Environment::new("chat_glass").await;
    let after = env.replicas() + 1;
    assert_eq!(
        env.post("ann", &format!("break-glass scale deploy/checkout {after} --why 'orders are lost'")).await,
        None
    );
    for room in ["ops", "lobby"] {
        let card = env.card(room, "Succeeded").await;
        assert!(card.title.starts_with("Break-glass: scale"), "{}", card.title);
    }
    assert_eq!(env.replicas(), after);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_a_dead_process_are_handled_once_by_another() {
    let env = Environment::new("chat_rescue").await;
    let (ledger, ann) = (&env.app.ledger, actor("ann"));
    for (key, line) in [("a", "restart deploy/checkout"), ("b", "whoami")] {
        let (actor, event) = (ann.clone(), ChatEvent::Line { text: line.into() });
        let arrival = Arrival { key: key.into(), actor, room: ops(), event, reply_to: None };
        let receive = async |lease| ledger.receive(&arrival, "a-dead-one", lease, Timestamp::now()).await;
        assert!(receive(Duration::from_millis(1)).await.unwrap().is_some());
        let again = receive(inbox::LEASE).await.unwrap();
        assert_eq!(again, None, "a platform's retry is not a second event");
        if key == "b" {
            // Simulate a process that died after the console had shown the command.
            ledger.room_line(key, &ops(), &ann, line, &json!({}), Timestamp::now()).await.unwrap();
        }
    }
    let both = eventually("both answers", async || {
        let cards = env.cards("ops", "ann").await;
        let whoami = cards.iter().any(|card| card.title == "You are ann");
        let restart = cards.iter().any(|card| card.status.as_deref() == Some("Succeeded"));
        if whoami && restart { Ok(cards) } else { Err(cards) }
    });
    assert_eq!(both.await.len(), 2);
    assert_eq!(env.cards("ops", "bob").await.len(), 1, "a private answer stays private");
    let room = ledger.room(&ops(), &actor("bob"), None, 50).await.unwrap();
    let mut lines: Vec<String> = room.into_iter().filter_map(|message| message.text).collect();
    lines.sort();
    assert_eq!(lines, ["restart deploy/checkout", "whoami"], "each line is there, once");
    let requests = ledger.requests(&RequestFilter { limit: 10, ..RequestFilter::default() }).await;
    assert_eq!(requests.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_command_of_a_dead_process_delays_no_other() {
    let env = Environment::new("chat_rescue_slow").await;
    env.faults().latency(Duration::from_secs(6));
    for line in ["get deploy", "whoami"] {
        let event = ChatEvent::Line { text: line.into() };
        let arrival = Arrival { key: line.into(), actor: actor("ann"), room: ops(), event, reply_to: None };
        let ledger = &env.app.ledger;
        ledger.receive(&arrival, "a-dead-one", Duration::ZERO, Timestamp::now()).await.unwrap().unwrap();
    }
    env.titled("ops", "ann", "You are ann").await;
    let cards = env.cards("ops", "ann").await;
    assert!(cards.iter().all(|card| card.table.is_none()), "the slow answer comes later: {cards:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn petrel_stops_trying_a_command_that_always_fails_and_tells_its_author() {
    let ledger = environment::ledger("chat_given_up").await;
    let event = ChatEvent::Line { text: "restart deploy/checkout".into() };
    let arrival = Arrival { key: "a".into(), actor: actor("ann"), room: ops(), event, reply_to: None };
    ledger.receive(&arrival, "dead", Duration::ZERO, Timestamp::now()).await.unwrap().unwrap();
    for _ in 0..10 {
        assert_eq!(ledger.claim_inbox("dead", Duration::ZERO, 9).await.unwrap().len(), 1);
    }
    let app = environment::app(ledger, "[[room]]\nplace = \"console:ops\"\n", "");
    serve::start_workers(&app, &TaskTracker::new());
    eventually("an answer", async || {
        let shown = app.ledger.room(&ops(), &actor("ann"), None, 50).await.unwrap();
        let told = |message: &RoomMessage| json!(message.card).to_string().contains("could not be handled");
        if shown.iter().any(told) { Ok(()) } else { Err(shown) }
    })
    .await;
    let filter = EntryFilter { kind: Some("event.given_up".into()), limit: 9, ..EntryFilter::default() };
    assert_eq!(app.ledger.entries(&filter).await.unwrap().len(), 1);
    assert!(
        app.ledger
            .requests(&RequestFilter { limit: 9, ..RequestFilter::default() })
            .await
            .unwrap()
            .is_empty()
    );
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_rows_are_deleted_in_batches() {
    let env = Environment::new("chat_prune").await;
    let (ledger, room) = (&env.app.ledger, ops());
    let week = jiff::SignedDuration::from_hours(8 * 24);
    for n in 0..600 {
        let event = ChatEvent::Line { text: "help".into() };
        let arrival =
            Arrival { key: n.to_string(), actor: actor("ann"), room: room.clone(), event, reply_to: None };
        let a_week_ago = Timestamp::now() - week;
        let inbound = ledger.receive(&arrival, "w", inbox::LEASE, a_week_ago).await.unwrap().unwrap();
        ledger.handled(&inbound).await.unwrap();
    }
    ledger.room_line("line", &room, &actor("ann"), "help", &json!({}), Timestamp::now()).await.unwrap();
    let in_a_week = Timestamp::now() + week;
    assert_eq!(prune::prune(&env.app, Timestamp::now()).await.unwrap(), 0, "nothing is old");
    assert_eq!(prune::prune(&env.app, in_a_week).await.unwrap(), 600, "more than one batch");
    assert_eq!(
        ledger.room(&room, &actor("ann"), None, 9).await.unwrap().len(),
        1,
        "rooms are kept for longer"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_says_that_it_leaves_out_older_requests() {
    let env = Environment::new("chat_older").await;
    env.ask("scale deploy/checkout +1").await;
    assert_eq!(env.post("ann", "scale deploy/checkout +2").await, None);
    for line in ["requests --limit 1", "requests --limit 3"] {
        assert_eq!(env.post("eve", line).await, None, "{line}");
    }
    let cards = cards(&env, 4).await;
    let has_hint = |title: &str| cards.iter().find(|card| card.title == title).unwrap().text.is_some();
    assert!(has_hint("Requests (1)") && !has_hint("Requests (2)"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_appear_in_lists_in_details_and_in_the_history_of_their_target() {
    let env = Environment::new("chat_lists").await;
    let card = env.ask("scale deploy/checkout +1").await;
    let id = card.subject.unwrap().as_request();
    for line in ["requests".to_string(), format!("request {}", id.short()), "history deploy/checkout".into()]
    {
        assert_eq!(env.post("eve", &line).await, None, "{line}");
    }
    let cards = cards(&env, 4).await;
    let listed = |card: &Card| {
        card.table.as_ref().is_some_and(|table| table.rows.iter().any(|row| row[0] == id.short()))
    };
    assert_eq!(cards.iter().filter(|card| listed(card)).count(), 2);
    assert!(
        cards
            .iter()
            .any(|card| card.fields.iter().any(|one| one.label == "Id" && one.value == id.to_string()))
    );
    let none = env.post("eve", "request 00000000").await.expect("a private answer");
    assert!(none.contains("There is no request 00000000"), "{none}");
    let told = env.post("ann", &format!("cancel {} --why 'changed my mind'", id.short())).await;
    assert!(told.expect("an answer").contains("replicas: withdrawn"));
    let view = env.app.ledger.view(id).await.unwrap().unwrap();
    assert_eq!(view.request.state, RequestState::Cancelled);
}
