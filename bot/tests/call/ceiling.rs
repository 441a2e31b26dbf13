//! Tests the ceilings for cards and pages in a flood of incidents.

use super::server;
use crate::environment::{self, Environment, ROOM, app, ledger};
use app::App;
use app::cards::{Card, Tone, draw};
use app::chat::outbox;
use app::chat::platform::{ChatPlatform, DeliveryError};
use app::workers::call;
use futures::future::BoxFuture;
use ledger::testing::eventually;
use ledger::{CardSubject, Delivery};
use model::{CardId, Platform};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["dev"] },
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
]
machine = [{ name = "healer", identities = ["alert:*"], groups = ["machines"] }]
rule = [
    { name = "payroll is secret", action = "query", decide = "refuse",
      when = '"dev" in actor.groups && target.namespace == "payroll"' },
    { name = "one of sre", action = "*", decide = "approve", from = ["sre"] },
]
"#;
const CLUSTER: &str = "[[cluster]]\nname = \"prod-eu\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n";
const SRE: &str = "slack:T1:CSRE";
const ALL: &str = "slack:T1:CALL";

/// A chat that remembers the last state of each message, by its room and card.
#[derive(Default)]
struct Chat(Mutex<BTreeMap<(String, CardId), (CardSubject, Card)>>);

impl ChatPlatform for Chat {
    fn platform(&self) -> Platform {
        Platform::Slack
    }

    fn at_once(&self) -> u32 {
        4
    }

    fn deliver<'a>(
        &'a self,
        delivery: &'a Delivery,
        card: &'a Card,
    ) -> BoxFuture<'a, Result<String, DeliveryError>> {
        let message = (delivery.subject.clone(), card.clone());
        self.0.lock().unwrap().insert((delivery.room.0.clone(), delivery.card), message);
        Box::pin(async move { Ok(delivery.card.to_string()) })
    }
}

impl Chat {
    /// Returns the number of a room's other messages, and its summaries.
    fn room(&self, room: &str) -> (usize, Vec<Card>) {
        let messages = self.0.lock().unwrap();
        let messages = messages.iter().filter(|((place, _), _)| place == room).map(|(_, message)| message);
        let (summaries, others): (Vec<_>, Vec<_>) =
            messages.partition(|(subject, _)| *subject == CardSubject::Summary);
        (others.len(), summaries.into_iter().map(|(_, card)| card.clone()).collect())
    }

    /// Waits until a room has so many cards, and one summary with this text.
    async fn summary(&self, room: &str, cards: usize, says: &str) -> Card {
        eventually(says, async || match self.room(room) {
            (count, summaries)
                if count == cards && summaries.len() == 1 && text(&summaries[0]).contains(says) =>
            {
                Ok(summaries[0].clone())
            }
            other => Err(other),
        })
        .await
    }
}

fn text(card: &Card) -> String {
    draw::text(card, str::to_string)
}

/// Starts two outboxes, as two replicas have them.
async fn start(name: &str) -> (App, Arc<Chat>) {
    let config = format!(
        "{CLUSTER}[[room]]\nid = \"{SRE}\"\ngroups = [\"sre\"]\nnotices = [\"incidents\"]\n\
         [[room]]\nid = \"{ALL}\"\nnotices = [\"incidents\"]\n"
    );
    let (app, chat) = (app(ledger(name).await, &config, POLICY), Arc::new(Chat::default()));
    for _ in 0..2 {
        tokio::spawn(outbox::work(app.clone(), chat.clone()));
    }
    (app, chat)
}

/// Reports an alert for each of the Deployments with these numbers.
async fn report(app: &App, namespace: &str, apps: Range<u32>, [name, severity, status]: [&str; 3]) {
    let now = app.now();
    let alert = |number| {
        let labels = json!({
            "alertname": name, "severity": severity,
            "cluster": "prod-eu", "namespace": namespace, "deployment": format!("app-{number}"),
        });
        let end = (status == "resolved").then_some(now);
        json!({"status": status, "startsAt": "2026-01-01T00:00:00Z", "endsAt": end, "labels": labels})
    };
    environment::report(app, apps.map(alert).collect(), now).await;
    // A new card waits a moment for its cause.
    app.ledger.clock().advance(Duration::from_secs(4));
}

const CRITICAL: [&str; 3] = ["Down", "critical", "firing"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_room_gets_ten_cards_a_minute_and_one_summary_that_follows_the_rest() {
    let (app, chat) = start("ceiling_cards").await;
    report(&app, "shop", 0..25, CRITICAL).await;
    let summary = chat.summary(SRE, 10, "15 open, 15 critical").await;
    assert_eq!((summary.title.as_str(), summary.tone), ("15 more incidents", Tone::Urgent));
    assert!(text(&summary).contains("prod-eu/shop: 15"), "{}", text(&summary));
    assert_eq!(summary.link.as_deref(), Some("/incidents"));

    // The next minute belongs to new incidents, not to the backlog.
    app.ledger.clock().advance(Duration::from_secs(60));
    report(&app, "cart", 0..1, CRITICAL).await;
    report(&app, "shop", 0..25, ["Down", "critical", "resolved"]).await;
    assert_eq!(chat.summary(SRE, 11, "15 ended").await.tone, Tone::Good);
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warnings_leave_room_for_a_critical_incident() {
    let (app, chat) = start("ceiling_reserve").await;
    report(&app, "shop", 0..12, ["Slow", "warning", "firing"]).await;
    chat.summary(SRE, 7, "5 open").await;
    report(&app, "cart", 0..1, CRITICAL).await;
    chat.summary(SRE, 8, "5 open").await;
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_summary_counts_only_what_its_room_may_read() {
    let (app, chat) = start("ceiling_hidden").await;
    report(&app, "shop", 0..12, CRITICAL).await;
    for room in [SRE, ALL] {
        chat.summary(room, 10, "2 open").await;
    }
    report(&app, "payroll", 0..3, CRITICAL).await;
    chat.summary(SRE, 10, "prod-eu/payroll: 3").await;
    report(&app, "shop", 12..13, CRITICAL).await;
    let summary = chat.summary(ALL, 10, "prod-eu/shop: 3").await;
    assert_eq!(summary.title, "3 more incidents");
    assert!(!draw::json(&summary).to_string().contains("payroll"), "{summary:?}");
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fix_of_a_folded_incident_can_be_approved_in_the_room() {
    let folder = tempfile::tempdir().unwrap();
    let rule = r#"on alert "Sick" { then [ scale(workload, replicas: 9) ] }"#;
    std::fs::write(folder.path().join("a.heal"), rule).unwrap();
    let config =
        format!("{ROOM}notices = [\"incidents\"]\n[heal]\nrules = \"{}\"\n", folder.path().display());
    let env = Environment::under(POLICY, "ceiling_approve", &config).await;
    env.app.healer.rules.reload().unwrap();
    report(&env.app, "shop", 0..11, CRITICAL).await;
    env.titled("ops", "bob", "1 more incident").await;
    env.incident().await;
    let summary = eventually("the fix in the summary", async || {
        let cards = env.cards("ops", "bob").await;
        cards.iter().find(|card| text(card).contains("1 to approve")).cloned().ok_or(cards)
    })
    .await;
    env.titled("ops", "bob", ": approval requested").await;
    assert_eq!(summary.buttons[0].line.as_deref(), Some("waiting"));
    let fix = env.app.requests_needing_approval().await.unwrap()[0].short();
    assert!(env.said("bob", "waiting").await.contains(&fix));

    env.reply("bob", &format!("request {fix}")).await;
    let card = eventually("the card of the fix", async || {
        env.cards("ops", "bob").await.into_iter().find(Card::asks_for_approval)
    })
    .await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    assert!(env.app.requests_needing_approval().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn critical_incidents_beyond_ten_a_minute_share_a_page_until_all_have_ended() {
    let ((address, heard), folder) = (server("").await, tempfile::tempdir().unwrap());
    std::fs::write(folder.path().join("pager"), format!("{address}/page")).unwrap();
    let config = format!(
        "{CLUSTER}[call]\nincidents_after = \"0s\"\nwebhook_file = \"{}/pager\"\n",
        folder.path().display()
    );
    let app = app(ledger("ceiling_pages").await, &config, POLICY);
    let keys = |event: &str| -> Vec<String> {
        let heard = heard.lock().unwrap();
        let key = |one: &Value| one["key"].as_str().unwrap().to_string();
        heard.iter().filter(|one| one["event"] == event).map(key).collect()
    };
    let is_idle = async || app.ledger.incidents().due_calls().await.unwrap().is_empty();
    report(&app, "shop", 0..25, CRITICAL).await;
    tokio::spawn(call::work(app.clone()));
    eventually("the pages", is_idle).await;
    let pages = keys("page");
    assert_eq!(pages.len(), 11, "{pages:?}");
    assert!(pages[10].starts_with("petrel-critical-prod-eu-"), "{pages:?}");

    // Somebody may have acknowledged the shared page, so a later incident gets a new one.
    app.ledger.clock().advance(Duration::from_secs(61));
    report(&app, "cart", 0..1, CRITICAL).await;
    eventually("the later page", is_idle).await;
    assert!(keys("page")[11].starts_with("petrel-incident-"), "{:?}", keys("page"));

    report(&app, "shop", 0..25, ["Down", "critical", "resolved"]).await;
    eventually("the ends", is_idle).await;
    assert_eq!(BTreeSet::from_iter(keys("resolve")), BTreeSet::from_iter(pages));
    app.stop.cancel();
}
