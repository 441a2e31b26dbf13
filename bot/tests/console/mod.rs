//! Tests the console over HTTP with a real database.

mod auditors;
mod calendar;
mod editor;
mod environment;
mod forms;
mod incidents;
mod live;
mod oidc;
mod passkeys;
mod rooms;
mod sign_in;
mod truth;

use crate::browser::Browser;
use app::cards;
use app::cards::{Card, draw};
use axum::{
    body::Body,
    http::{Request as HttpRequest, StatusCode, header},
};
use environment::{Console, HOSTILE};
use jiff::Timestamp;
use ledger::testing::eventually;
use model::*;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

#[tokio::test]
async fn every_response_has_a_content_security_policy() {
    let console = Console::new("console_csp").await;
    let ann = console.sign_in("ann").await;
    for path in ["/", "/sign-in", "/requests", "/nowhere", "/static/nothing"] {
        let policy = ann.get(path).await.policy;
        for part in ["default-src 'none'", "script-src 'self'", "frame-ancestors 'none'", "base-uri 'none'"] {
            assert!(policy.contains(part), "{path}: {policy}");
        }
        assert!(!policy.contains("unsafe"), "{path}: {policy}");
    }
}

#[tokio::test]
async fn an_address_that_the_database_cannot_read_is_refused() {
    let console = Console::new("console_nul").await;
    let ann = Browser::sign_in(bot::serve::router(console.app.clone()), "ann").await;
    assert_eq!(ann.get("/requests?text=%00").await.status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn pictures_need_a_session() {
    let console = Console::new("console_picture").await;
    let ann = console.sign_in("ann").await;
    let kept = ledger::StoredPicture {
        id: model::PictureId::new(),
        alt: "load <of> checkout".into(),
        svg: "<svg xmlns=\"http://www.w3.org/2000/svg\"/>".into(),
        png: b"PNG".to_vec(),
        guard: json!({}),
    };
    console.app.ledger.chat().store_picture(&kept, Timestamp::now()).await.unwrap();
    let picture = Some(cards::Picture { id: kept.id, alt: kept.alt.clone() });
    let shown = Card { picture, ..Card::titled(cards::Tone::Neutral, "Load") };
    console
        .app
        .ledger
        .chat()
        .post("k", &RoomId("console:ops".into()), None, &draw::json(&shown))
        .await
        .unwrap();
    let path = format!("/pictures/{}.svg", kept.id);
    let image = format!("<img class=\"picture\" src=\"{path}\" alt=\"load &lt;of&gt; checkout\"");
    eventually("the picture", async || ann.get("/rooms/ops").await.text.contains(&image)).await;
    let shown = ann.get(&path).await;
    assert_eq!(shown.text, kept.svg);
    assert_eq!(shown.caching, "no-store", "after signing out, the browser must not have it");
    assert_eq!(ann.get(&path.replace("svg", "png")).await.text, "PNG");
    for wrong in [
        path.replace("svg", "exe"),
        format!("/pictures/{}.svg", model::PictureId::new()),
        "/pictures/x".into(),
    ] {
        assert_eq!(ann.get(&wrong).await.status, StatusCode::NOT_FOUND, "{wrong}");
    }
    assert_eq!(console.signed_out().get(&path).await.status, StatusCode::SEE_OTHER);
}

#[tokio::test]
async fn a_form_sends_the_command_that_people_would_type() {
    let console = Console::new("console_form").await;
    let ann = console.sign_in("ann").await;
    let page = ann.get("/commands/requests?state=failed").await.text;
    assert!(page.contains("<option value=\"failed\" selected>"), "{page}");
    let page = ann.get("/commands/approve?id=1f3c9a2b&typed=by-link&code=by-link").await.text;
    assert!(page.contains("1f3c9a2b") && !page.contains("by-link"), "{page}");
    let csrf = ann.csrf().await;
    let send = async |command: &str, key: &str, values: &[(&str, &str)]| {
        let own = [("csrf", csrf.as_str()), ("form_key", key), ("form_room", "ops")];
        ann.post(&format!("/commands/{command}"), &[&own, values].concat(), "text/html").await
    };
    let values = [("state", "failed"), ("all", "on"), ("by", ""), ("limit", "20")];
    assert_eq!(send("requests", "k0123456789", &values).await.location, "/rooms/ops");
    assert!(ann.get("/rooms/ops").await.text.contains("requests --all --state failed</p>"));
    let wrong = send("restart", "k1123456789", &[("target", "checkout")]).await.text;
    assert!(wrong.contains("needs its kind") && wrong.contains("value=\"checkout\""), "{wrong}");
    let file = [("target", "shop"), ("cluster", "prod-eu"), ("manifests", "kind: <A>")];
    let wrong = send("apply", "k2123456789", &file).await.text;
    assert!(wrong.contains("needs apiVersion") && wrong.contains("kind: &lt;A&gt;</textarea>"), "{wrong}");
    assert_eq!(ann.get("/commands/frobnicate").await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_forged_form_has_no_effect() {
    let console = Console::new("console_csrf").await;
    let (ann, bob) = (console.sign_in("ann").await, console.sign_in("bob").await);
    let request = console.request("stale cache").await;
    for csrf in [String::new(), "0000".into(), ann.csrf().await] {
        let form = [("csrf", csrf), ("key", "k0123456789".into())];
        let page = bob.send_click(&request, "approve", &form, "application/json").await;
        assert_eq!(page.status, StatusCode::FORBIDDEN, "{form:?}");
    }
    let forged = HttpRequest::post("/say")
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header("sec-fetch-site", "cross-site");
    let body = format!("csrf={}&key=k0123456789&room=ops&text=help", bob.csrf().await);
    assert_eq!(bob.send(forged, Body::from(body)).await.status(), StatusCode::FORBIDDEN);
    let view = console.app.ledger.requests().view(request.id).await.unwrap().unwrap();
    assert_eq!((view.request.state, view.votes.len()), (RequestState::Awaiting, 0));
    assert!(
        console.app.ledger.chat().claim_inbox("test", Duration::from_secs(1), 10).await.unwrap().is_empty()
    );
}

#[tokio::test]
async fn a_sibling_subdomain_can_link_to_a_room_but_not_load_it_unseen() {
    let console = Console::new("console_sibling").await;
    let bob = console.sign_in("bob").await;
    for (kind, status) in [("image", StatusCode::FORBIDDEN), ("document", StatusCode::OK)] {
        let request = HttpRequest::get("/rooms/ops")
            .header("sec-fetch-site", "same-site")
            .header("sec-fetch-dest", kind);
        assert_eq!(bob.send(request, Body::empty()).await.status(), status, "{kind}");
    }
    let prefetch =
        HttpRequest::get("/rooms/ops").header("sec-fetch-site", "none").header("sec-purpose", "prefetch");
    assert_eq!(bob.send(prefetch, Body::empty()).await.status(), StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn one_person_cannot_send_commands_without_end() {
    let console = Console::new("console_rate").await;
    let ann = console.sign_in("ann").await;
    console.app.rates.admit("console:ann", 1_000_000, 6_000, Instant::now());
    let csrf = ann.csrf().await;
    let form = [("csrf", csrf.as_str()), ("key", "k0123456789"), ("room", "ops"), ("text", "help")];
    let terminal = "0".repeat(64);
    // Each of these forms writes to the audit log.
    for (path, form) in [
        ("/say", &form[..]),
        ("/policy", &[("csrf", &csrf), ("command", "help")]),
        ("/terminal", &[("csrf", &csrf), ("id", &terminal)]),
    ] {
        let page = ann.post(path, form, "application/json").await;
        assert_eq!(page.status, StatusCode::TOO_MANY_REQUESTS, "{path}: {}", page.text);
    }
}

#[tokio::test]
async fn the_audit_log_names_the_change_and_its_target() {
    let console = Console::new("console_audit_rows").await;
    console.request("stale cache").await;
    let page = console.sign_in("ann").await.get("/audit").await.text;
    assert!(page.contains("ann submitted “Scale Deployment checkout from 3 to 6 replicas”."), "{page}");
    assert!(page.contains("prod-eu: shop/Deployment checkout</p>"), "{page}");
}

#[tokio::test]
async fn hostile_text_is_escaped() {
    let console = Console::new("console_hostile").await;
    let ann = console.sign_in("ann").await;
    let mut live = ann.events("room=ops").await;
    let request = console.request(HOSTILE).await;
    let drawn = live.until("the card", |html| html.contains("Scale Deployment checkout")).await;
    ann.say(HOSTILE).await;
    let shown = [
        "/rooms/ops".to_string(),
        "/requests".to_string(),
        format!("/requests/{}", request.id),
        "/audit".to_string(),
    ];
    for path in shown {
        let page = ann.get(&path).await;
        assert_eq!(page.status, StatusCode::OK, "{path}");
        assert!(!page.text.contains("<img") && !page.text.contains("<script>"), "{path}");
        assert!(!page.text.contains('\u{202e}'), "{path}");
        assert!(page.text.contains("&lt;script&gt;alert(2)&lt;/script&gt;[U+202E]gpj.exe"), "{path}");
    }
    assert!(!drawn.contains("<img") && !drawn.contains('\u{202e}'), "{drawn}");
}

#[tokio::test]
async fn only_the_requester_sees_that_they_cannot_approve() {
    let console = Console::new("console_own").await;
    let (ann, bob) = (console.sign_in("ann").await, console.sign_in("bob").await);
    let mut live = ann.events("room=ops").await;
    let request = console.request("stale cache").await;
    let id = format!("data-request=\"{}\"", request.id);
    live.until("the card", |html| html.contains(&id)).await;
    let said = ann.click(&request, "approve", "", "application/json").await;
    let said: Value = serde_json::from_str(&said.text).unwrap();
    let notice = said["notice"].as_str().unwrap();
    assert!(notice.contains("data-notice") && notice.contains("You asked for this yourself"), "{notice}");
    // Without JavaScript, the response is the whole page, with the notice next to the card.
    let page = ann.click(&request, "approve", "", "text/html").await;
    assert_eq!(page.status, StatusCode::OK);
    assert!(page.text.contains("You asked for this yourself"), "{}", page.text);
    assert!(!bob.get("/rooms/ops").await.text.contains("You asked for this yourself"), "others see it");
    assert_eq!(
        console.app.ledger.requests().view(request.id).await.unwrap().unwrap().request.state,
        RequestState::Awaiting
    );
}

#[tokio::test]
async fn people_see_only_the_buttons_that_work_for_them() {
    let console = Console::new("console_buttons").await;
    let (ann, bob) = (console.sign_in("ann").await, console.sign_in("bob").await);
    let request = console.request("stale cache").await;
    let path = format!("/requests/{}", request.id);
    let has = |page: &str, button: &str| page.contains(&format!("data-button=\"{button}\""));
    let id = format!("data-request=\"{}\"", request.id);
    ann.events("room=ops").await.until("the card", |html| html.contains(&id)).await;
    for path in ["/rooms/ops", &path] {
        let (own, approver) = (ann.get(path).await.text, bob.get(path).await.text);
        assert!(!has(&own, "approve") && !has(&own, "deny") && has(&own, "cancel"), "{path}: {own}");
        assert!(has(&approver, "approve") && has(&approver, "deny"), "{path}: {approver}");
        assert!(!has(&approver, "cancel"), "approvers deny a request instead: {approver}");
        assert!(own.contains("Are you sure?") && approver.contains("name=\"reason\" required"), "{path}");
    }
    ann.click(&request, "cancel", "", "text/html").await;
    let is_folded = "<details data-keep=\"card\">";
    let in_room = async || ann.get("/rooms/ops").await.text.contains(is_folded);
    eventually("a folded card in the room", in_room).await;
    assert!(!ann.get(&path).await.text.contains(is_folded));
}

#[tokio::test]
async fn an_approver_reads_the_impact_and_the_warnings_before_the_button() {
    let console = Console::new("console_order").await;
    let (bob, request) = (console.sign_in("bob").await, console.request("stale cache").await);
    for (page, button) in [("", "data-button=\"approve\""), ("/passkey", "You have no passkey yet")] {
        let page = bob.get(&format!("/requests/{}{page}", request.id)).await.text;
        let place = |text: &str| page.find(text).expect(&page);
        assert!(place(">Impact") < place(">Warning") && place(">Warning") < place(button), "{page}");
    }
}

#[tokio::test]
async fn the_passkey_page_shows_the_card_and_the_plan_without_the_buttons() {
    let console = Console::new("console_passkey").await;
    let (bob, request) = (console.sign_in("bob").await, console.request("stale cache").await);
    let page = bob.get(&format!("/requests/{}/passkey", request.id)).await.text;
    for part in ["<dt>Why</dt>", "stale cache", "<h3>Steps</h3>", "<h3>Undo</h3>", "Command: "] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("data-button"), "{page}");
}

#[tokio::test]
async fn a_denial_shows_its_reason() {
    let console = Console::new("console_deny").await;
    let bob = console.sign_in("bob").await;
    let request = console.request("stale cache").await;
    let page = bob.click(&request, "deny", "not during the sale", "text/html").await;
    assert_eq!(page.status, StatusCode::SEE_OTHER, "{}", page.text);
    assert_eq!(page.location, format!("/rooms/ops#r-{}", request.id));
    let page = bob.get(&format!("/requests/{}", request.id)).await.text;
    assert!(page.contains("not during the sale") && page.contains("Denied"), "{page}");
}

#[tokio::test]
async fn a_repeated_form_counts_as_one_click() {
    let console = Console::new("console_twice").await;
    let bob = console.sign_in("bob").await;
    let request = console.request("stale cache").await;
    let form = [("csrf", bob.csrf().await), ("key", "k0123456789".into())];
    for _ in 0..2 {
        let page = bob.send_click(&request, "approve", &form, "application/json").await;
        assert_eq!(page.text, "{\"notice\":null}");
    }
    assert_eq!(console.app.ledger.requests().view(request.id).await.unwrap().unwrap().votes.len(), 1);
}

#[tokio::test]
async fn a_typing_error_comes_with_a_button_for_the_right_command() {
    let console = Console::new("console_instead_of").await;
    let bob = console.sign_in("bob").await;
    let said: Value = serde_json::from_str(&bob.say("whoma").await.text).unwrap();
    let whisper = said["whisper"].as_str().unwrap();
    assert!(whisper.contains("name=\"text\" value=\"whoami\""), "{whisper}");
    let deny = format!("deny {}", console.request("stale cache").await.id.short());
    let said: Value = serde_json::from_str(&bob.say(&deny).await.text).unwrap();
    assert!(said["whisper"].as_str().unwrap().contains("name=\"why\" required"), "{said}");
    let csrf = bob.csrf().await;
    let fields =
        [("csrf", csrf.as_str()), ("key", "k0123456789"), ("room", "ops"), ("text", &deny), ("why", "a b")];
    bob.post("/say", &fields, "application/json").await;
    let room = bob.get("/rooms/ops").await.text;
    assert!(room.contains("deny --why=&quot;a b&quot; "), "{room}");
    assert!(!room.contains("whoma<") && !room.contains(&format!("{deny}<")), "mistakes are gone: {room}");
}

#[tokio::test]
async fn policy_explains_its_decision_without_a_request() {
    let console = Console::new("console_explain").await;
    let ann = console.sign_in("ann").await;
    let linked = ann.get("/policy?command=whoami").await.text;
    assert!(!linked.contains("Petrel answers this command itself"), "a link must not start planning");
    let page =
        ann.post("/policy", &[("csrf", &ann.csrf().await), ("command", "whoami")], "text/html").await.text;
    assert!(page.contains("Petrel answers this command itself") && page.contains("console:bob"), "{page}");
    let search = ann.get("/search?q=restart").await.text;
    assert!(search.contains("href=\"/commands/restart\""), "{search}");
}

#[tokio::test]
async fn a_cluster_that_never_answers_does_not_block_the_page() {
    let console = Console::new("console_silent").await;
    let ann = console.sign_in("ann").await;
    let page = tokio::time::timeout(Duration::from_secs(8), ann.get("/clusters"))
        .await
        .expect("the page waits for a dead cluster");
    assert!(
        page.text.contains("data-cluster=\"prod-eu\"") && page.text.contains("no answer"),
        "{}",
        page.text
    );
}

#[tokio::test]
async fn a_prometheus_that_does_not_answer_is_no_forecast_of_enough_space() {
    let dead =
        |config: &str| config.replace("labels =", "prometheus = { url = 'http://127.0.0.1:9' }\nlabels =");
    let console = Console::with("console_no_forecast", dead).await;
    let page = console.sign_in("ann").await.get("/").await.text;
    assert!(
        page.contains("No complete forecast for prod-eu") && !page.contains("None is forecast"),
        "{page}"
    );
}
