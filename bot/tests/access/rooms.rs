//! Tests that rooms in the console and in chat show only what their readers may read (G13).

use super::{MARKER, Production, sign_in};
use crate::chat::platforms::{FakeChat, typed};
use app::cards::Card;
use axum::http::StatusCode;
use model::{RoomId, RunMessage};
use serde_json::json;

const EVERYBODY: &str = "slack:T1:CALL";
const SRE: &str = "slack:T1:CSRE";
const LEADS: &str = "slack:T1:CLEADS";
const DIRECT_WITH_ANN: &str = "slack:T1:DANN";
const DIRECT_WITH_UNKNOWN: &str = "slack:T1:DEVE";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_updates_contain_only_what_the_reader_may_read() {
    let production = Production::new("access_live").await;
    let (ann, eve) = (sign_in(&production.env, "ann").await, sign_in(&production.env, "eve").await);
    let (mut anns_updates, mut eves_updates) = (ann.events("room=ops").await, eve.events("room=ops").await);
    ann.say(&format!("history deploy/{MARKER}-old")).await;
    anns_updates.until("the answer, which has no rows", |html| html.contains("History of")).await;
    eve.say("whoami").await;
    let is_her_own_line = |html: &str| {
        assert!(!html.contains(MARKER), "{html}");
        html.contains("whoami")
    };
    eves_updates.until("her own line", is_her_own_line).await;

    let anns_page = ann.get("/rooms/ops").await.text;
    assert!(anns_page.contains("war-room") && anns_page.contains("whoami"));
    assert!(!eve.get("/").await.text.contains("war-room"), "she is not in that room");
    for path in ["/rooms/war-room", "/events?room=war-room"] {
        assert_eq!(eve.get(path).await.status, StatusCode::NOT_FOUND, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chat_room_shows_only_what_all_its_members_may_read() {
    let production = Production::new("access_rooms").await;
    check_answers(&production).await;
    check_request_cards(&production).await;
    check_incident_cards(&production).await;
    check_conversation_with_unknown_reader(&production).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_of_a_removed_cluster_stays_hidden() {
    let Production { env, request, .. } = Production::new("access_removed").await;
    env.app.clusters.replace(Vec::new());
    for (person, may_read) in [("ann", true), ("eve", false)] {
        let browser = sign_in(&env, person).await;
        for path in ["/audit".to_string(), format!("/requests/{}", request.id)] {
            assert_eq!(browser.get(&path).await.text.contains(MARKER), may_read, "{person}: {path}");
        }
    }
}

async fn check_answers(Production { env, platform, .. }: &Production) {
    let private_answer_in =
        async |room: &str| env.event("slack:T1:UANN", room, typed("get deploy -n shop -c prod-eu")).await;
    let private = private_answer_in(EVERYBODY).await.expect("eve may be in this room");
    assert!(private.table.is_some() && private.footer.unwrap().contains("Only visible to you"));
    assert_eq!(private_answer_in(SRE).await, None, "all of its people may read it");
    platform.until(SRE, "the answer", |cards| cards.iter().any(|card| card.table.is_some())).await;
    assert_eq!(private_answer_in("slack:T2:CSRE").await, None, "another workspace shares this channel");
    assert_eq!(private_answer_in(DIRECT_WITH_ANN).await, None, "nobody else is in a direct conversation");
}

async fn check_request_cards(Production { platform, request, .. }: &Production) {
    let link = format!("/requests/{}", request.id);
    let full = card_with_link(platform, SRE, &link).await;
    assert!(!full.fields.is_empty() && full.buttons.iter().any(|button| button.id == "approve"), "{full:?}");
    let bare = card_with_link(platform, EVERYBODY, &link).await;
    assert!(bare.fields.is_empty() && bare.buttons.is_empty() && bare.code.is_none(), "{bare:?}");
}

async fn check_incident_cards(Production { platform, incident, .. }: &Production) {
    let link = format!("/incidents/{incident}");
    let has_log = |cards: &[Card]| find_by_link(cards, &link).is_some_and(|card| card.code.is_some());
    platform.until(SRE, "the log lines", has_log).await;
    let for_leads = card_with_link(platform, LEADS, &link).await;
    assert!(!for_leads.fields.is_empty() && for_leads.code.is_none(), "leads read no logs: {for_leads:?}");
    let bare = card_with_link(platform, EVERYBODY, &link).await;
    assert!(bare.fields.is_empty() && bare.code.is_none(), "{bare:?}");
}

async fn check_conversation_with_unknown_reader(Production { env, platform, request, .. }: &Production) {
    let room = RoomId(DIRECT_WITH_UNKNOWN.into());
    env.app.ledger.chat().show_request_in_room(request.id, &room).await.unwrap();
    let message = json!(RunMessage { told_by: request.id, text: "scaled".into() });
    env.app.ledger.chat().post("told:1", &room, None, &message).await.unwrap();
    let guard = app::access::Guard::request(request);
    let report = json!(Card { guard, ..Card::titled(app::cards::Tone::Bad, "a report") });
    for key in ["then:ID", "plan/ID/web/report/1", "plan/ID/web/end/1"] {
        let key = key.replace("ID", &request.id.to_string());
        env.app.ledger.chat().post(&key, &room, None, &report).await.unwrap();
    }
    for card in platform.until(DIRECT_WITH_UNKNOWN, "five cards", |cards| cards.len() == 5).await {
        assert_eq!((card.title.as_str(), card.fields.len()), ("Details are hidden", 0));
    }
}

/// Waits until a room has the card with this link.
async fn card_with_link(platform: &FakeChat, room: &str, link: &str) -> Card {
    let cards = platform.until(room, link, |cards| find_by_link(cards, link).is_some()).await;
    find_by_link(&cards, link).unwrap().clone()
}

fn find_by_link<'a>(cards: &'a [Card], link: &str) -> Option<&'a Card> {
    cards.iter().find(|card| card.link.as_deref() == Some(link))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_room_gets_suggested_names_only_if_everybody_may_list_them() {
    use crate::environment::{Shop, app, ledger};
    let (shop, ledger) = (Shop::start().await, ledger("access_names").await);
    for (refused, setting, may_read) in [
        ("logs", "", true),
        ("get", "", false),
        ("clusters", "", false),
        ("logs", "impersonate = true", false),
    ] {
        let policy = format!(
            "person = [{{ name = 'bob', identities = ['discord:1:2'] }}]\n\
             rule = [{{ name = 'no', action = 'query', decide = 'refuse', when = 'action == \"{refused}\"' }}]"
        );
        let app = app(ledger.clone(), &(shop.config() + setting), &policy);
        let room = model::RoomId("discord:1:3".into());
        assert_eq!(
            app.room_may_read_all_names(&room, jiff::Timestamp::now()),
            may_read,
            "{refused} {setting}"
        );
    }
}
