//! Tests the delivery of cards to several rooms of a simulated chat platform.

use crate::environment::{Environment, WITHIN, is_result};
use app::cards::{Card, draw};
use app::chat::outbox;
use app::chat::platform::{ChatPlatform, DeliveryError};
use futures::future::BoxFuture;
use jiff::Timestamp;
use ledger::testing::eventually;
use ledger::{ChatEvent, Delivery};
use model::Platform;
use model::RoomId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const ROOMS: &str = r#"
[[room]]
id = "console:ops"
cluster = "prod-eu"
namespace = "shop"
[[room]]
id = "slack:T1:C1"
cluster = "prod-eu"
namespace = "shop"
notices = ["approvals", "break-glass", "unknown"]
[[room]]
id = "slack:T1:C2"
commands = ["get"]
notices = []
[[room]]
id = "discord:G1:C7"
notices = ["approvals"]
notice_clusters = ["prod-eu"]
"#;

/// The behaviour of the simulated platform in a room.
#[derive(Clone, Debug)]
pub enum Mood {
    Fine,
    Hangs,
    /// The platform demands a pause of this duration.
    Busy(Duration),
    Down,
    /// Nobody has invited Petrel.
    Closed,
}

/// A simulated chat platform. Stores all versions of each message by room.
#[derive(Default)]
pub struct FakeChat {
    messages: Mutex<BTreeMap<String, Vec<Vec<Card>>>>,
    moods: Mutex<BTreeMap<String, Mood>>,
    tries: Mutex<BTreeMap<String, Vec<Instant>>>,
}

pub struct Fake(pub Platform, pub Arc<FakeChat>);

impl ChatPlatform for Fake {
    fn platform(&self) -> Platform {
        self.0
    }

    fn deliver<'a>(
        &'a self,
        delivery: &'a Delivery,
        card: &'a Card,
    ) -> BoxFuture<'a, Result<String, DeliveryError>> {
        Box::pin(async move {
            let room = delivery.room.0.clone();
            self.1.tries.lock().unwrap().entry(room.clone()).or_default().push(Instant::now());
            let mood = self.1.moods.lock().unwrap().get(&room).cloned().unwrap_or(Mood::Fine);
            match mood {
                Mood::Hangs => std::future::pending::<()>().await,
                Mood::Busy(wait) => return Err(DeliveryError::paced(wait)),
                Mood::Down => return Err(DeliveryError::later("no answer")),
                Mood::Closed => {
                    let after = Some(Duration::from_secs(3_600));
                    return Err(DeliveryError { after, ..DeliveryError::blocked("not in the channel") });
                }
                Mood::Fine => {}
            }
            let mut messages = self.1.messages.lock().unwrap();
            let there = messages.entry(room).or_default();
            let index = match &delivery.message {
                Some(id) => id.parse::<usize>().unwrap(),
                None => {
                    there.push(Vec::new());
                    there.len() - 1
                }
            };
            there[index].push(card.clone());
            Ok(index.to_string())
        })
    }
}

impl FakeChat {
    fn mood(&self, room: &str, mood: Mood) {
        self.moods.lock().unwrap().insert(room.into(), mood);
    }

    fn tries(&self, room: &str) -> usize {
        self.tries.lock().unwrap().get(room).map_or(0, Vec::len)
    }

    pub fn room(&self, room: &str) -> Vec<Card> {
        let messages = self.messages.lock().unwrap();
        let shown = |message: &Vec<Card>| message.last().filter(|card| !is_result(card)).cloned();
        messages.get(room).into_iter().flatten().filter_map(shown).collect()
    }

    pub async fn until(&self, room: &str, what: &str, is: impl Fn(&[Card]) -> bool) -> Vec<Card> {
        eventually(&format!("{what} in {room}"), async || {
            let cards = self.room(room);
            if is(&cards) { Ok(cards) } else { Err(cards) }
        })
        .await
    }

    pub async fn status(&self, room: &str, status: &str) -> Card {
        let is = |cards: &[Card]| cards.len() == 1 && cards[0].status.as_deref() == Some(status);
        self.until(room, status, is).await.remove(0)
    }
}

async fn environment(name: &str, more: &str) -> (Environment, Arc<FakeChat>) {
    let env = Environment::with(name, &format!("{ROOMS}{more}")).await;
    let platform = Arc::<FakeChat>::default();
    for name in [Platform::Slack, Platform::Discord] {
        tokio::spawn(outbox::work(env.app.clone(), Arc::new(Fake(name, platform.clone()))));
    }
    (env, platform)
}

pub fn typed(text: &str) -> ChatEvent {
    ChatEvent::Line { text: text.into() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_with_an_unknown_result_is_announced() {
    let (env, platform) = environment("doors_unknown", "[runner]\nconcurrency = 0\n").await;
    assert_eq!(env.event("slack:T1:UBOB", "slack:T1:C2", typed("get pods -n shop -c prod-eu")).await, None);
    platform.until("slack:T1:C2", "the answer", |cards| cards.len() == 1).await;
    assert_eq!(env.post("ann", "restart deploy/checkout").await, None);
    let ledger = &env.app.ledger;
    let run = async || {
        let claim = ledger.runs().claim_runs("w", WITHIN, 1, Timestamp::now()).await.unwrap().pop().unwrap();
        let why = model::examples::ended::unknown("the cluster did not answer");
        ledger.runs().end_run(&claim.fence, &why, Timestamp::now()).await.unwrap();
        claim.request.id
    };
    let id = run().await;
    let cards = platform.until("slack:T1:C1", "the alarm", |cards| !cards.is_empty()).await;
    assert!(cards[0].title.starts_with("Result unknown: Restart"), "{}", cards[0].title);
    assert_eq!(cards[0].link, Some(format!("/requests/{id}")));
    let in_both = async || env.cards("ops", "ann").await.len() >= 2;
    eventually("the alarm in the room where it was asked", in_both).await;
    assert_eq!(platform.room("slack:T1:C2").len(), 1, "the room shows only the answer to the command");

    platform.mood("slack:T1:C9", Mood::Closed);
    let line = typed("restart deploy/checkout -n shop -c prod-eu");
    assert_eq!(env.event("slack:T1:UBOB", "slack:T1:C9", line).await, None);
    run().await;
    let is_alarm = |card: &Card| card.title.starts_with("Result unknown: Restart");
    platform.until("slack:T1:UBOB", "the alarm for bob", |cards| cards.iter().any(is_alarm)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_outage_no_room_reads_that_an_answer_will_follow() {
    let (env, platform) = environment("doors_late", "").await;
    platform.mood("slack:T1:DOWN", Mood::Down);
    let (room, ledger) = (RoomId("slack:T1:DOWN".into()), &env.app.ledger);
    let card = draw::json(&Card::titled(app::cards::Tone::Working, "Still looking"));
    ledger.chat().post("inbox:1:wait", &room, None, &card).await.unwrap();
    let given_up = async || {
        let gauges = ledger.gauges().await.unwrap();
        if gauges.undelivered_cards == 0 { Ok(gauges) } else { Err(gauges) }
    };
    assert_eq!(eventually("Petrel to drop the card", given_up).await.given_up_cards, 0);
    assert_eq!(platform.tries("slack:T1:DOWN"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_message_delays_no_other_in_its_room() {
    let (env, platform) = environment("doors_refused", "").await;
    let room = RoomId("discord:1:2".into());
    platform.mood(&room.0, Mood::Closed);
    let card = draw::json(&Card::titled(app::cards::Tone::Working, "A message"));
    env.app.ledger.chat().post("first", &room, None, &card).await.unwrap();
    eventually("the refusal", async || platform.tries(&room.0) == 1).await;
    platform.mood(&room.0, Mood::Fine);
    env.app.ledger.chat().post("second", &room, None, &card).await.unwrap();
    let delivered = platform.until(&room.0, "the second message", |cards| cards.len() == 1);
    tokio::time::timeout(Duration::from_secs(30), delivered).await.expect("no pause of a minute");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_room_delays_no_other_and_catches_up() {
    let (env, platform) = environment("doors_slow", "").await;
    platform.mood("slack:T1:HANGS", Mood::Hangs);
    platform.mood("slack:T1:BUSY", Mood::Busy(Duration::from_millis(400)));
    let say = async |room: &str, n: usize| {
        let card = draw::json(&Card::titled(app::cards::Tone::Neutral, format!("{n}")));
        env.app.ledger.chat().post(&format!("{room}{n}"), &RoomId(room.into()), None, &card).await.unwrap();
    };
    let first = Instant::now();
    for n in 0..40 {
        say("slack:T1:HANGS", n).await;
        say("slack:T1:BUSY", n).await;
    }
    let begun = Instant::now();
    for n in 0..10 {
        say("slack:T1:FINE", n).await;
    }
    platform.until("slack:T1:FINE", "all ten", |cards| cards.len() == 10).await;
    // All cards must arrive before a hanging delivery reaches the outbox's timeout of 8 s.
    assert!(begun.elapsed() < Duration::from_secs(8), "{:?}", begun.elapsed());
    let (hanging, busy) = (platform.tries("slack:T1:HANGS"), platform.tries("slack:T1:BUSY"));
    let so_far = first.elapsed();
    assert!(hanging <= 1 + so_far.as_secs() as usize / 8, "one delivery at a time: {hanging} tries");
    assert!(busy <= 1 + so_far.as_millis() as usize / 400, "waits for the rate limit: {busy} tries");
    platform.mood("slack:T1:BUSY", Mood::Fine);
    platform.until("slack:T1:BUSY", "all that waited", |cards| cards.len() == 40).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_room_accepts_only_its_commands_and_lists_them() {
    let (env, platform) = environment("doors_commands", "").await;
    let line = typed("restart deploy/checkout -n shop -c prod-eu");
    let refused = env.event("slack:T1:UBOB", "slack:T1:C2", line).await.unwrap();
    assert_eq!(refused.title, "`restart` is not allowed in this room");
    assert!(refused.text.unwrap().starts_with("This room allows get."));
    let help = env.event("slack:T1:UBOB", "slack:T1:C2", typed("help")).await.unwrap();
    assert_eq!(help.title, "What you can type");
    assert_eq!(env.records("request.").await, []);
    assert!(platform.room("slack:T1:C2").is_empty(), "the room does not show the refused command");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_room_without_a_command_shows_no_button_for_it() {
    let (env, platform) = environment("doors_buttons", "").await;
    assert_eq!(env.post("ann", "scale deploy/checkout 9").await, None);
    let card = platform.status("slack:T1:C1", "Needs 1 approval").await;
    let id = card.subject.unwrap().as_request();
    env.app.ledger.chat().show_request_in_room(id, &RoomId("slack:T1:C2".into())).await.unwrap();
    let shown = platform.status("slack:T1:C2", "Needs 1 approval").await;
    let offered: Vec<&str> = shown.buttons.iter().map(|button| button.id.as_str()).collect();
    assert_eq!(offered, ["details"]);
    assert!(shown.text.as_ref().unwrap().contains("Approve it in another room"), "{shown:?}");

    let click = |button: &str| ChatEvent::Click {
        button: button.into(),
        subject: card.subject.unwrap(),
        digest: card.digest.clone().unwrap(),
        reason: Some("because".into()),
        typed: None,
    };
    for button in ["approve", "deny", "cancel", "take", "silence"] {
        let refused = env.event("slack:T1:UBOB", "slack:T1:C2", click(button)).await.unwrap();
        assert_eq!(refused.title, format!("`{button}` is not allowed in this room"));
    }
    let details = env.event("slack:T1:UBOB", "slack:T1:C2", click("details")).await.unwrap();
    assert!(details.title.starts_with("Scale"), "{details:?}");
    assert_eq!(env.event("slack:T1:UBOB", "slack:T1:C1", click("deny")).await, None);
    platform.status("slack:T1:C2", "Denied").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reason_with_a_nul_character_is_accepted() {
    let (env, platform) = environment("doors_nul", "").await;
    assert_eq!(env.post("ann", "scale deploy/checkout 9").await, None);
    let card = platform.status("slack:T1:C1", "Needs 1 approval").await;
    let event = ChatEvent::Click {
        button: "deny".into(),
        subject: card.subject.unwrap(),
        digest: card.digest.unwrap(),
        reason: Some("no\0way".into()),
        typed: Some("\0".into()),
    };
    assert_eq!(env.event("slack:T1:UBOB", "slack:T1:C1", event).await, None);
    let denied = platform.status("slack:T1:C1", "Denied").await;
    assert!(denied.text.unwrap().contains("no\u{fffd}way"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_command_lists_what_waits_for_the_person() {
    let (env, platform) = environment("doors_waiting", "").await;
    let nothing = env.event("slack:T1:UBOB", "slack:T1:C1", typed("  ")).await.unwrap();
    assert_eq!(nothing.title, "Nothing is waiting for you");
    assert_eq!(env.post("ann", "scale deploy/checkout 9").await, None);
    let card = platform.status("slack:T1:C1", "Needs 1 approval").await;
    let id = card.subject.unwrap().as_request();
    let waiting = env.event("slack:T1:UBOB", "slack:T1:C1", typed("")).await.unwrap();
    assert_eq!(waiting.title, "1 request needs your approval");
    let table = waiting.table.unwrap();
    assert_eq!((table.rows.len(), &table.links), (1, &vec![format!("/requests/{id}")]));
    assert!(table.rows[0][1].starts_with("your approval until "), "{:?}", table.rows);
    let own = env.post("ann", "waiting").await.unwrap();
    assert!(own.contains("Your open requests") && own.contains("your request: needs 1 approval"), "{own}");
    let guest = env.post("eve", "waiting").await.unwrap();
    assert!(guest.contains("Nothing is waiting for you"), "she may not vote: {guest}");
    assert_eq!(env.click("bob", "deny", &card).await, None);
    let voted = env.event("slack:T1:UBOB", "slack:T1:C1", typed("")).await.unwrap();
    assert_eq!(voted.title, "Nothing is waiting for you");
}
