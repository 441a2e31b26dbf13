//! Tests the command `people`, which links identities. Also tests that nobody can steal an
//! identity. In the policy file, bob has the identities `console:bob` and `slack:T1:UBOB`.

use crate::browser::Browser;
use crate::environment::{Environment, ROOM, app, ledger};
use app::cards::{Card, Tone, draw};
use app::chat::inbox;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::people;
use axum::{body::Body, http::Request};
use bot::serve;
use discord::incoming::interaction::Sender;
use engine::identity::link_command;
use futures::FutureExt;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{Arrival, ChatEvent, DeliveryLimits, LinkOffer, Passkey, RedeemOutcome, RequestFilter, testing};
use model::{Actor, Person, Platform, RequestId, RequestState, RoomId};
use std::{collections::BTreeSet, time::Duration};

const NEW: &str = "discord:G1:77";
const CONSOLE: &str = r#"
[[room]]
id = "console:ops"
[console]
person = [{ person = "bob", token_env = "bob" }, { person = "eve", token_env = "eve" }]
"#;

/// Types a command in a chat. Returns the private answer as text.
async fn types(env: &Environment, who: &str, line: &str) -> String {
    let room = match who.split(':').next().unwrap() {
        "discord" => "discord:G1:C7".to_string(),
        kind => format!("{kind}:ops"),
    };
    let answer = env.event(who, &room, ChatEvent::Line { text: line.into() }).await;
    answer.map(|card| draw::text(&card, str::to_string)).unwrap_or_default()
}

/// Returns a code with which `new` can become bob.
async fn code_for(env: &Environment, new: &str) -> String {
    let shown = types(env, "console:bob", &link_command(&new.parse().unwrap())).await;
    let code = shown.split('`').nth(1).and_then(|line| line.strip_prefix("people link "));
    code.unwrap_or_else(|| panic!("no code in {shown}")).to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linked_identity_is_the_same_person_and_has_no_second_vote() {
    let env = Environment::new("people_link").await;
    let stranger = types(&env, NEW, "whoami").await;
    assert!(
        stranger.contains("Petrel does not know") && stranger.contains(&format!("`people link {NEW}`")),
        "{stranger}"
    );
    let code = code_for(&env, NEW).await;
    let linked = types(&env, NEW, &format!("People link {}.", code.to_lowercase())).await;
    assert!(linked.contains("You are bob in this chat"), "{linked}");
    assert!(types(&env, NEW, "whoami").await.contains("You are bob"));
    let mine = types(&env, "slack:T1:UBOB", "people").await;
    assert!(mine.contains("console:bob") && mine.contains("discord:G1:77  linked by console:bob"), "{mine}");
    let told = env.cards("ops", "bob").await;
    assert!(told.iter().all(|card| !draw::json(card).to_string().contains(&code)), "the code is not stored");

    // Two identities of the same person count as one voter.
    let card = env.ask("scale deploy/checkout 9").await;
    let id = card.subject.unwrap().as_request();
    assert!(types(&env, NEW, &format!("approve {id}")).await.contains("approved"));
    let again = types(&env, "console:bob", &format!("approve {id}")).await;
    assert!(!again.is_empty(), "bob has voted");
    let view = env.app.ledger.requests().view(id).await.unwrap().unwrap();
    assert_eq!((view.votes.len(), view.votes[0].person.0.as_str()), (1, "bob"));

    // A linked identity cannot vote on a request of the same person.
    assert_eq!(types(&env, "console:bob", "scale deploy/cart 7 -n shop -c prod-eu").await, "");
    let his = RequestFilter { person: Some(Person("bob".into())), limit: 1, ..RequestFilter::default() };
    let own = env.app.ledger.requests().list(&his).await.unwrap().remove(0);
    assert_eq!(own.state, RequestState::Awaiting);
    let refused = types(&env, NEW, &format!("approve {}", own.id)).await;
    assert!(refused.contains("You asked for this yourself"), "{refused}");

    let unlinked = types(&env, "console:bob", &format!("people unlink {NEW}")).await;
    assert!(unlinked.contains("was unlinked"), "{unlinked}");
    assert!(types(&env, NEW, "whoami").await.contains("Petrel does not know"));
    let kinds: Vec<String> = env.records("people.").await.into_iter().rev().map(|entry| entry.kind).collect();
    assert_eq!(kinds, ["people.offered", "people.linked", "people.unlinked"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_works_only_for_the_identity_that_it_was_made_for() {
    let env = Environment::new("people_overheard").await;
    let line = format!("people link {}", code_for(&env, NEW).await);
    let stranger = types(&env, "discord:G1:666", &line).await;
    assert!(stranger.contains("The code is not valid"), "{stranger}");
    let eve = types(&env, "console:eve", &line).await;
    assert!(eve.contains("already knows you as eve"), "{eve}");
    assert!(types(&env, NEW, &line).await.contains("You are bob"), "others cannot use up the code");
    assert_eq!(env.app.ledger.people().links(&Person("bob".into())).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_needs_the_identity_of_a_chat() {
    let env = Environment::new("people_which").await;
    for (line, answer) in [
        ("people link", "send Petrel `whoami` there"),
        ("people link U012AB3CD", "send Petrel `whoami` there"),
        ("people link api:stolen", "Only identities of a chat can be linked"),
    ] {
        let shown = types(&env, "console:bob", line).await;
        assert!(shown.contains(answer), "{line}: {shown}");
    }
    assert!(env.records("people.").await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identity_that_is_locked_out_cannot_tell_the_right_code_from_a_wrong_one() {
    let env = Environment::new("people_guess").await;
    let code = code_for(&env, NEW).await;
    let mut wrong = String::new();
    for _ in 0..6 {
        wrong = types(&env, NEW, "people link AAAA-AAAA-AAAA").await;
    }
    assert!(wrong.contains("Too many wrong codes"), "{wrong}");
    assert_eq!(types(&env, NEW, &format!("people link {code}")).await, wrong);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_link_of_a_thief_is_noticed_links_no_further_identities_and_is_undone_with_one_command() {
    let env = Environment::new("people_thief").await;
    // The thief has stolen bob's session. Petrel notifies bob in the room that showed the code.
    let thief = "discord:G1:666";
    let code = code_for(&env, thief).await;
    assert!(types(&env, thief, &format!("people link {code}")).await.contains("You are bob"));
    let told = env.titled("ops", "bob", "was linked to you").await;
    assert!(told.text.unwrap().contains("people unlink discord:G1:666"));
    let none = env.cards("ops", "ann").await;
    assert!(none.iter().all(|card| !card.title.ends_with("was linked to you")), "nobody else");
    let further = types(&env, thief, "people link discord:G1:667").await;
    assert!(further.contains("it cannot link others"), "{further}");
    let out = types(&env, thief, "people unlink console:bob").await;
    assert!(out.contains("is in the policy file"), "{out}");
    types(&env, "slack:T1:UBOB", &format!("people unlink {thief}")).await;
    assert!(types(&env, thief, "get pods -n shop -c prod-eu").await.contains("Petrel does not know"));
    env.titled("ops", "bob", "was unlinked from you").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_and_a_code_end_with_the_identity_that_made_them() {
    let env = Environment::new("people_removed").await;
    let (ledger, now, lasts) = (&env.app.ledger, Timestamp::now(), SignedDuration::from_mins(1));
    // Simulate that this identity of bob has left the policy file since it asked for its codes.
    let actor = "slack:T1:UOLD".parse().unwrap();
    let offer = LinkOffer { person: Person("bob".into()), actor, room: None, key: "k".into() };
    ledger.people().offer_link(&offer, &[1; 32], lasts, now).await.unwrap();
    ledger.people().redeem_link(&[1; 32], &NEW.parse().unwrap(), now).await.unwrap();
    assert!(types(&env, NEW, "whoami").await.contains("Petrel does not know"));
    assert!(types(&env, "console:bob", "people").await.contains("does not count"));

    let offer = LinkOffer { key: "k2".into(), ..offer };
    let hash = people::code_hash(&"discord:G1:666".parse().unwrap(), "AAAA-BBBB-CCCC");
    ledger.people().offer_link(&offer, &hash, lasts, now).await.unwrap();
    let late = types(&env, "discord:G1:666", "people link AAAA-BBBB-CCCC").await;
    assert!(late.contains("has lost its place in the policy file"), "{late}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_policy_file_overrides_links() {
    let env = Environment::new("people_policy").await;
    let (ledger, now) = (&env.app.ledger, Timestamp::now());
    // Simulate that somebody adds eve's identity to the policy file after bob has linked it.
    let offer = LinkOffer {
        person: Person("bob".into()),
        actor: "console:bob".parse().unwrap(),
        room: None,
        key: "k".into(),
    };
    assert!(ledger.people().offer_link(&offer, &[1; 32], SignedDuration::from_mins(1), now).await.unwrap());
    let eve: Actor = "console:eve".parse().unwrap();
    assert!(matches!(
        ledger.people().redeem_link(&[1; 32], &eve, now).await.unwrap(),
        RedeemOutcome::Linked(_)
    ));
    assert!(types(&env, "console:eve", "whoami").await.contains("You are eve"));
    let bobs = types(&env, "console:bob", "people").await;
    assert!(bobs.contains("linked, but the policy file assigns it to eve"), "{bobs}");
    let (policy, bob) = (env.app.policy.current(), &offer.person);
    assert!(!people::actors_of(&env.app, bob).await.unwrap().contains(&eve), "bob would sign eve out");
    assert_eq!(engine::identity::linked(&policy, ledger, bob).await.unwrap(), []);

    // Petrel ignores a link to a person who is not in the policy file.
    let gone = LinkOffer { person: Person("zoe".into()), key: "z".into(), ..offer };
    assert!(ledger.people().offer_link(&gone, &[2; 32], SignedDuration::from_mins(1), now).await.unwrap());
    let theirs: Actor = NEW.parse().unwrap();
    assert!(matches!(
        ledger.people().redeem_link(&[2; 32], &theirs, now).await.unwrap(),
        RedeemOutcome::Linked(_)
    ));
    assert!(types(&env, NEW, "whoami").await.contains("Petrel does not know"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_is_deleted_from_the_outbox_after_delivery() {
    let env = Environment::new("people_outbox").await;
    // Send the answer through the outbox, as for Slack and Discord.
    let room = RoomId("console:ops".into());
    let arrival = Arrival {
        key: "outbox-1".into(),
        actor: "console:bob".parse().unwrap(),
        room: room.clone(),
        event: ChatEvent::Line { text: format!("people link {NEW}") },
        reply_to: None,
        sent_at: None,
        thread: None,
    };
    let app = &env.app;
    let inbound = app
        .ledger
        .chat()
        .receive(&arrival, &app.worker, inbox::LEASE, Timestamp::now())
        .await
        .unwrap()
        .unwrap();
    inbox::spawn(app, inbound);
    let answer = eventually("an answer", async || env.cards("ops", "bob").await.pop()).await;
    assert_eq!(answer.title, "Shown only once", "the database has no copy of the code");
}

#[tokio::test]
async fn many_unknown_people_cannot_fill_the_outbox() {
    let app = app(ledger("people_flood").await, "", SEVERAL_CHATS);
    let senders = (100..140).map(|number| format!("slack:T1:U{number}")).chain(["slack:T1:U2".into()]);
    let mut answered = Vec::new();
    for sender in senders {
        let (room, event) = (RoomId("slack:T1:C1".into()), ChatEvent::Line { text: "help".into() });
        let actor = sender.parse().unwrap();
        let arrival =
            Arrival { key: sender, actor, room, event, reply_to: None, sent_at: None, thread: None };
        let inbound = inbox::receive(&app, &arrival, Timestamp::now()).await.unwrap().unwrap();
        let before = app.ledger.gauges().await.unwrap().undelivered_cards;
        inbox::finish(&app, &inbound, Some(&Card::titled(Tone::Neutral, "An answer"))).await;
        answered.push(app.ledger.gauges().await.unwrap().undelivered_cards > before);
    }
    assert!(answered[0] && answered[10..40].contains(&false) && answered[40], "{answered:?}");
}

pub const SEVERAL_CHATS: &str = r#"
machine = [
    { name = "robot", identities = ["schedule:robot"], groups = ["machines"] },
]
rule = [
    { name = "all", action = "*", decide = "allow" },
]

[[person]]
name = "bob"
identities = ["console:bob", "discord:100:2", "discord:dm:5", "slack:T1:U2", "api:bob"]
groups = ["sre"]
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_and_machines_cannot_link_and_cannot_be_linked() {
    let env = Environment::under(SEVERAL_CHATS, "people_tokens", ROOM).await;
    for line in ["people link discord:100:3", "people unlink discord:100:2"] {
        let refused = types(&env, "api:bob", line).await;
        assert!(refused.contains("api:bob cannot link or remove identities"), "{refused}");
    }
    let machine = types(&env, "schedule:robot", "people link").await;
    assert!(machine.contains("schedule:robot cannot link or remove identities"), "{machine}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_with_a_chat_identity_cannot_link() {
    let env = Environment::under(SEVERAL_CHATS, "people_machine", ROOM).await;
    let (ledger, now) = (&env.app.ledger, Timestamp::now());
    // The policy file allows no chat identity for a machine. Simulate a link from a time when robot
    // was a person.
    let offer = LinkOffer {
        person: Person("robot".into()),
        actor: "schedule:robot".parse().unwrap(),
        room: None,
        key: "k".into(),
    };
    assert!(ledger.people().offer_link(&offer, &[1; 32], SignedDuration::from_mins(1), now).await.unwrap());
    let linked: Actor = NEW.parse().unwrap();
    assert!(matches!(
        ledger.people().redeem_link(&[1; 32], &linked, now).await.unwrap(),
        RedeemOutcome::Linked(_)
    ));
    let refused = types(&env, NEW, "people link discord:G1:78").await;
    assert!(refused.contains("Only people can link identities"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_person_is_notified_of_a_new_identity_in_every_chat_where_petrel_knows_them() {
    let config = "[[room]]\nid = \"console:ops\"\n[discord]\napplication_id = \"900\"\ntoken_env = \"DISCORD\"\n\
         [slack]\nbot_token_env = \"SLACK_BOT\"\nsigning_secret_env = \"SLACK\"\n";
    let app = app(ledger("people_told").await, config, SEVERAL_CHATS);
    let say = async |who: &str, line: &str| {
        let (id, room) = (RequestId::new(), RoomId(format!("{}:ops", who.split(':').next().unwrap())));
        let actor = who.parse().unwrap();
        let incoming = IncomingCommand {
            id,
            actor: &actor,
            room: Some(&room),
            key: &id.to_string(),
            text: line,
            now: Timestamp::now(),
            sent_at: None,
        };
        let reply = answer_command(&app, incoming).await;
        format!("{:?}", reply.unwrap())
    };
    let offered = say("console:bob", "people link discord:100:77").await;
    let code = offered.split('`').nth(1).unwrap_or_else(|| panic!("no code in {offered}"));
    assert!(say("discord:100:77", code).await.contains("You are bob in this chat"));
    let mut told = BTreeSet::new();
    for platform in Platform::ALL {
        let lease = Duration::from_secs(1);
        let due = app
            .ledger
            .chat()
            .claim_deliveries(platform, "test", lease, &DeliveryLimits::of(9))
            .await
            .unwrap();
        told.extend(due.into_iter().filter_map(|delivery| Some(delivery.only_for?.to_string())));
    }
    // Petrel warns all of bob's earlier identities, but not the newly linked one. It knows Discord
    // user 2 from a server, and user 5 only from direct messages.
    assert_eq!(Vec::from_iter(told), ["console:bob", "discord:100:2", "discord:dm:5", "slack:T1:U2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replayed_message_cannot_use_an_expired_code() {
    let app = app(ledger("people_replayed").await, "[[room]]\nid = \"console:ops\"\n", SEVERAL_CHATS);
    // Date the messages back to a time when the link code was still valid.
    let then = Timestamp::now() - SignedDuration::from_mins(11);
    let say = async |who: &str, line: &str| {
        let (id, room, actor) = (RequestId::new(), RoomId("console:ops".into()), who.parse().unwrap());
        let incoming = IncomingCommand {
            id,
            actor: &actor,
            room: Some(&room),
            key: &id.to_string(),
            text: line,
            now: then,
            sent_at: None,
        };
        let reply = answer_command(&app, incoming).await;
        format!("{:?}", reply.unwrap())
    };
    let offered = say("console:bob", "people link console:new").await;
    let code = offered.split('`').nth(1).unwrap_or_else(|| panic!("no code in {offered}"));
    let refused = say("console:new", code).await;
    assert!(refused.contains("The code is not valid"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thief_who_disconnects_does_not_prevent_the_warning() {
    let env = Environment::new("people_disconnect").await;
    let (code, thief) = (code_for(&env, "oidc:corp:eve").await, "oidc:corp:eve".parse::<Actor>().unwrap());
    let passkey = Passkey { id: "new".into(), key: vec![4; 65], counter: 0, added_at: Timestamp::now() };
    // The server drops the future of a request when its client disconnects.
    people::redeem(&env.app, &thief, &code).now_or_never();
    people::add_passkey(&env.app, Person("bob".into()), thief, passkey, 0).now_or_never();
    for warning in ["was linked to you", "A passkey was added"] {
        eventually(warning, async || {
            env.cards("ops", "bob").await.iter().any(|card| card.title.contains(warning))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_ends_during_the_command_gets_no_code() {
    let (ledger, owner_url) = testing::fresh("people_sign_out").await;
    cluster::install_tls();
    let bob = Browser::sign_in(serve::router(app(ledger, CONSOLE, SEVERAL_CHATS)), "bob").await;
    let csrf = bob.csrf().await;
    let form =
        [("csrf", csrf.as_str()), ("key", "12345678"), ("room", "ops"), ("text", "people link slack:T1:U3")];
    let (link, sign_out) =
        (bob.post("/say", &form, "application/json"), bob.post("/sign-out", &form[..1], "text/html"));
    let page = testing::interrupt_command(&owner_url, link, sign_out).await;
    assert_eq!(page.status, 401, "{}", page.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_handled_even_if_the_browser_disconnects() {
    let (ledger, owner_url) = testing::fresh("people_disconnect").await;
    cluster::install_tls();
    let bob = Browser::sign_in(serve::router(app(ledger.clone(), CONSOLE, SEVERAL_CHATS)), "bob").await;
    let csrf = bob.csrf().await;
    let form = [("csrf", csrf.as_str()), ("key", "12345678"), ("room", "ops"), ("text", "whoami")];
    let (command, connection) = futures::future::abortable(Box::pin(bob.post("/say", &form, "text/html")));
    let answer = testing::interrupt_command(&owner_url, command, async { connection.abort() }).await;
    assert!(answer.is_err());
    let filter = ledger::EntryFilter { kind: Some("query.".into()), limit: 1, ..Default::default() };
    testing::eventually("the command", async || ledger.audit().entries(&filter).await.unwrap().pop()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_person_who_is_unlinked_while_their_form_arrives_reads_nothing() {
    let app = app(ledger("people_slow_form").await, CONSOLE, SEVERAL_CHATS);
    let (eve, ledger) = ("console:eve".parse().unwrap(), app.ledger.clone());
    link_to_bob(&ledger, &eve).await;
    let browser = Browser::sign_in(serve::router(app), "eve").await;
    let csrf = browser.csrf().await;
    let body = futures::stream::once(async move {
        ledger.people().unlink(&Person("bob".into()), &eve, &eve, Timestamp::now()).await.unwrap();
        Ok::<_, std::io::Error>(format!("csrf={csrf}&key=12345678&room=ops&text=whoami"))
    });
    let form = Request::post("/say").header("content-type", "application/x-www-form-urlencoded");
    assert_eq!(browser.send(form, Body::from_stream(body)).await.status(), 403);
}

#[tokio::test]
async fn in_direct_messages_on_discord_the_policy_file_comes_before_a_link() {
    let config = "[discord]\napplication_id = \"900\"\ntoken_env = \"DISCORD\"\nguilds = [\"100\"]\n";
    let app = app(ledger("people_direct").await, config, SEVERAL_CHATS);
    link_to_bob(&app.ledger, &"discord:dm:2".parse().unwrap()).await;
    let sender = Sender { guild: None, channel: "1".into(), user: "2".into() };
    assert_eq!(discord::actor(&app, &sender).await.unwrap().as_str(), "discord:100:2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_in_a_warning_removes_an_identity_with_a_quotation_mark() {
    let env = Environment::new("people_quote").await;
    let line = format!("people link {}", code_for(&env, "oidc:corp:o'brien").await);
    env.event("oidc:corp:o'brien", "console:ops", ChatEvent::Line { text: line }).await;
    let warning = env.titled("ops", "bob", "was linked to you").await.text.unwrap();
    let answer = types(&env, "console:bob", warning.split('`').nth(1).unwrap()).await;
    assert!(answer.contains("o'brien was unlinked"), "{answer}");
}

pub async fn link_to_bob(ledger: &ledger::Ledger, new: &Actor) {
    let (actor, now) = ("console:bob".parse().unwrap(), Timestamp::now());
    let offer = LinkOffer { person: Person("bob".into()), actor, room: None, key: "k".into() };
    ledger.people().offer_link(&offer, &[1; 32], SignedDuration::from_mins(1), now).await.unwrap();
    ledger.people().redeem_link(&[1; 32], new, now).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unlinking_an_identity_of_the_policy_file_removes_its_earlier_link() {
    let env = Environment::new("people_earlier_link").await;
    let (ledger, now, bob) = (&env.app.ledger, Timestamp::now(), Person("bob".into()));
    let offer =
        LinkOffer { person: bob.clone(), actor: "console:bob".parse().unwrap(), room: None, key: "k".into() };
    ledger.people().offer_link(&offer, &[1; 32], SignedDuration::from_mins(1), now).await.unwrap();
    ledger.people().redeem_link(&[1; 32], &"slack:T1:UBOB".parse().unwrap(), now).await.unwrap();
    assert_eq!(ledger.people().links(&bob).await.unwrap().len(), 1);
    assert!(types(&env, "console:bob", "people unlink slack:T1:UBOB").await.contains("remove it there"));
    assert!(ledger.people().links(&bob).await.unwrap().is_empty());
}
