//! Tests that free text from a cluster reaches a shared room only if a person posts it (G12).

use super::platforms::typed;
use crate::environment::{Environment, ROOM};
use app::cards::{Card, draw};
use ledger::{ChatEvent, EntryFilter, testing::eventually};

/// The value of `currency` in the ConfigMap `checkout`, and a new one. No pattern finds them.
const OLD: &str = "EUR";
const NEW: &str = "Zq7rT2mX";

async fn environment(name: &str, setting: &str) -> Environment {
    Environment::with(name, &ROOM.replace("free_text = true", setting)).await
}

fn has_button(card: &Card, id: &str) -> bool {
    card.buttons.iter().any(|button| button.id == id)
}

fn json(card: &Card) -> String {
    draw::json(card).to_string()
}

async fn click(env: &Environment, who: &str, button: &str, card: &Card) -> Option<Card> {
    let (subject, digest) = (card.subject.unwrap(), card.digest.clone().unwrap());
    let event = ChatEvent::Click { button: button.into(), subject, digest, reason: None, typed: None };
    env.event(&format!("console:{who}"), "console:ops", event).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_with_free_text_is_approved_in_its_private_view() {
    let env = environment("shown_plan", "").await;
    let card = env.ask(&format!("config-set configmap/checkout currency={NEW}")).await;
    assert!(json(&card).contains("currency") && !has_button(&card, "approve"), "{card:#?}");

    let approve = typed(&format!("approve {}", card.subject.unwrap()));
    let after_typing = env.event("console:bob", "console:ops", approve).await.unwrap();
    let view = click(&env, "bob", "show", &card).await.unwrap();
    for view in [&after_typing, &view] {
        assert!(
            json(view).contains(OLD) && json(view).contains(NEW) && has_button(view, "approve"),
            "{view:#?}"
        );
    }
    assert!(!has_button(&click(&env, "ann", "show", &card).await.unwrap(), "approve"), "ann has asked");

    env.approve(&view).await;
    assert_eq!(env.object("v1", "ConfigMap", "checkout")["data"]["currency"], NEW);
    for card in [card, env.card("ops", "Succeeded").await] {
        assert!(!json(&card).contains(OLD) && !json(&card).contains(NEW), "{card:#?}");
    }
    env.reply("ann", &format!("config-set configmap/missing currency={NEW}")).await;
    let all = EntryFilter { limit: 100, ..EntryFilter::default() };
    let log = format!("{:?}", env.app.ledger.audit().entries(&all).await.unwrap());
    assert!(
        log.contains("configmap/missing") && log.contains("currency=(hidden)") && !log.contains(NEW),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_with_harmless_values_is_approved_in_the_room() {
    let env = environment("shown_harmless", "").await;
    let card = env.ask("set-image deploy/checkout checkout=registry.example/checkout:9").await;
    let diff = &card.code.as_ref().unwrap().text;
    assert!(diff.contains("image: registry.example/checkout:9") && !diff.contains("env"), "{diff}");
    assert!(has_button(&card, "approve") && !has_button(&card, "show"), "{card:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_with_free_text_reaches_the_room_when_its_reader_posts_it() {
    let env = environment("shown_answer", "").await;
    let answer = env.event("console:ann", "console:ops", typed("describe deploy/checkout")).await.unwrap();
    for line in ["logs deploy/checkout", "events", "get events", "timeline deploy/checkout"] {
        let answer = env.event("console:ann", "console:ops", typed(line)).await;
        assert!(answer.is_some_and(|answer| has_button(&answer, "post")), "{line}");
    }
    assert!(click(&env, "bob", "post", &answer).await.is_some(), "bob has not seen the answer");
    assert_eq!(click(&env, "ann", "post", &answer).await, None);
    assert!(click(&env, "ann", "post", &answer).await.is_some(), "an answer is posted once");
    let posted = env.titled("ops", "bob", &answer.title).await;
    assert!(posted.code.is_some());
    assert_eq!(posted.code.unwrap().text, answer.code.unwrap().text.as_str());
    assert_eq!(env.cards("ops", "bob").await.len(), 1);
    assert_eq!(env.post("ann", "get pods").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_card_of_an_incident_counts_log_lines_and_shows_them_privately() {
    let env = environment("shown_incident", "notices = [\"incidents\"]").await;
    env.incident().await;
    let card = eventually("the log", async || {
        let card = env.titled("ops", "bob", "Sick").await;
        if card.code.is_some() { Ok(card) } else { Err(card) }
    })
    .await;
    let log = click(&env, "bob", "show", &card).await.unwrap().code.unwrap().text;
    assert!(card.code.as_ref().unwrap().text.starts_with(&log.lines().count().to_string()), "{card:#?}");
    assert!(log.lines().all(|line| !draw::text(&card, str::to_string).contains(line)), "{card:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_see_nothing_about_a_cluster() {
    let env = environment("shown_guests", "guests = true\nfree_text = true").await;
    let answer = env.event("console:ann", "console:ops", typed("get pods")).await.unwrap();
    assert!(answer.table.is_some() && !has_button(&answer, "post"));
    let card = env.ask("scale deploy/checkout 6").await;
    assert!(!draw::text(&card, str::to_string).contains("checkout"), "{card:#?}");
    env.approve(&click(&env, "bob", "show", &card).await.unwrap()).await;
    assert_eq!(env.replicas(), 6);
}
