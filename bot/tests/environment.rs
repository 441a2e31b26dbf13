//! The shared environment of the tests: a database, an `App`, a simulated cluster and the workers.

use actions::catalogue::Catalogue;
use actions::policy::{Policy, PolicyHandle};
use app::App;
use app::cards::{Card, draw};
use app::chat::inbox;
use app::chat::inbox::InboxOutcome;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::reply::Reply;
use axum::Router;
use bot::serve;
use heal::{
    intake::{AllowedClusters, IntakeContext, alertmanager},
    react::assign_events::EventAssigner,
};
use jiff::Timestamp;
use ledger::{testing::eventually, *};
use model::*;
use serde_json::{Value, json};
use simulator::{Practice, PracticeConfig};
use std::sync::mpsc;
use std::{path::Path, time::Duration};
use text::compute::{in_queue_of, run_cpu_bound};
use tokio::net::TcpListener;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub const WITHIN: Duration = Duration::from_secs(30);

/// Configuration of the room `ops`, where commands need neither cluster nor namespace, and cards
/// show all their text.
pub const ROOM: &str =
    "[[room]]\nid = \"console:ops\"\nfree_text = true\ncluster = \"prod-eu\"\nnamespace = \"shop\"\n";

pub const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["oncall"] },
    { name = "bob", identities = ["console:bob", "slack:T1:UBOB"], groups = ["sre"] },
    { name = "cat", identities = ["console:cat"], groups = ["sre"] },
    { name = "eve", identities = ["console:eve"], groups = ["guests"] },
]
machine = [
    { name = "clock", identities = ["schedule:*", "forecast:*"], groups = ["machines"] },
]
rule = [
    { name = "restart at once", action = ["restart"], decide = "allow" },
    { name = "break-glass", action = "break-glass", decide = "allow" },
    { name = "the rest needs one", action = "*", decide = "approve", from = ["sre"], within = "30m" },
]
"#;

/// Connects to a new, empty database.
pub async fn ledger(name: &str) -> Ledger {
    cluster::install_tls();
    testing::fresh(name).await.0
}

/// Returns the value of the environment variable that a `token_env` names.
pub fn token(name: &str) -> String {
    let kind = if name == "SLACK_BOT" { "xoxb" } else { "token" };
    format!("{kind}-of-{}-0123456789", name.to_lowercase())
}

/// Serves a router on a free loopback port. Returns the URL.
pub async fn served(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

/// Reports alerts in Alertmanager's format and updates the incidents.
pub async fn report(app: &App, alerts: Value, now: Timestamp) {
    let body = json!({"version": "4", "alerts": alerts}).to_string();
    let context = IntakeContext { scope: AllowedClusters::Any(None), received: now };
    let batch = alertmanager::read(body.as_bytes(), context).unwrap();
    let new = |event| NewEvent { key: RequestId::new().to_string(), event };
    let events: Vec<NewEvent> = batch.events.into_iter().map(new).collect();
    app.ledger.signals().receive_events("test", &events, now).await.unwrap();
    EventAssigner::default().next_batch(&app.healer, || now).await.unwrap();
}

/// Creates an `App` without workers. `config` needs no tables `[database]` and `[policy]`.
/// The shipped healing rules are off, unless it says `pack = true`.
pub fn app(ledger: Ledger, config: &str, policy: &str) -> App {
    app_under(ledger, config, |catalogue: &Catalogue| {
        PolicyHandle::fixed(Policy::parse("policy.toml", policy, catalogue).unwrap())
    })
}

/// Creates an `App` like [`app`], with a policy that can change. Loads the runbooks before the
/// policy, so that `*` in the policy's rules includes them.
pub fn app_under(ledger: Ledger, config: &str, policy: impl FnOnce(&Catalogue) -> PolicyHandle) -> App {
    let config = format!("[database]\nprivate = \"unused\"\n[policy]\nfile = \"unused\"\n{config}");
    let env = |name: &str| (!name.starts_with("PETREL") && !name.starts_with("OTEL")).then(|| token(name));
    let has_pack = config.contains("pack = true");
    let mut config = bot::config::parse(Path::new("/petrel.toml"), &config, &env).unwrap();
    if !has_pack {
        config.heal.pack = heal::rules::Pack::default();
    }
    config.runner.stable_for = std::time::Duration::ZERO;
    // On a busy machine, a look that takes too long would make a fix wait for approval.
    config.heal.cause_timeout = Some(std::time::Duration::from_secs(10));
    config.sandbox.program = env!("CARGO_BIN_EXE_petrel").into();
    let policy = policy(&config.catalogue);
    App::new(config, ledger, policy, CancellationToken::new())
}

/// A simulated cluster with some workloads in the namespace `shop`.
pub struct Shop {
    pub practice: Practice,
    folder: tempfile::TempDir,
}

impl Shop {
    pub async fn start() -> Shop {
        let config = PracticeConfig { name: "prod-eu".into(), ..PracticeConfig::default() };
        let practice = Practice::start(config).await.unwrap();
        practice.seed_shop();
        practice.settled().await;
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("kubeconfig"), practice.kubeconfig()).unwrap();
        Shop { practice, folder }
    }

    /// Connects to a new, empty database, with the clock of this cluster.
    pub async fn ledger(&self, name: &str) -> Ledger {
        cluster::install_tls();
        testing::fresh_with(name, self.practice.clock().clone()).await.0
    }

    /// Returns the table `[[cluster]]` for the configuration. Tests can append further settings to
    /// it.
    pub fn config(&self) -> String {
        let kubeconfig = self.folder.path().join("kubeconfig");
        format!(
            "[[cluster]]\nname = \"prod-eu\"\nkubeconfig = \"{}\"\nlabels = {{ production = \"true\" }}\n",
            kubeconfig.display()
        )
    }
}

/// Chat rooms, a simulated cluster and all workers of a replica. They run until this value is
/// dropped.
pub struct Environment {
    pub app: App,
    pub shop: Shop,
}

impl Drop for Environment {
    fn drop(&mut self) {
        self.app.stop.cancel();
    }
}

/// Whether a card is a line about the result of a request or incident.
pub fn is_result(card: &Card) -> bool {
    card.is_line() && card.subject.is_none()
}

pub fn actor(name: &str) -> Actor {
    format!("console:{name}").parse().unwrap()
}

pub fn ops() -> RoomId {
    RoomId("console:ops".into())
}

impl Environment {
    pub async fn new(name: &str) -> Environment {
        Environment::with(name, &format!("{ROOM}[[room]]\nid = \"console:lobby\"\n")).await
    }

    /// Creates an environment. `more` is the rest of the configuration, including the rooms.
    pub async fn with(name: &str, more: &str) -> Environment {
        Environment::under(POLICY, name, more).await
    }

    pub async fn under(policy: &str, name: &str, more: &str) -> Environment {
        let fixed = |catalogue: &Catalogue| {
            PolicyHandle::fixed(Policy::parse("policy.toml", policy, catalogue).unwrap())
        };
        Environment::under_handle(fixed, name, more).await
    }

    pub async fn under_handle(
        policy: impl FnOnce(&Catalogue) -> PolicyHandle,
        name: &str,
        more: &str,
    ) -> Environment {
        let shop = Shop::start().await;
        let app = app_under(shop.ledger(name).await, &format!("{}{more}", shop.config()), policy);
        serve::start_workers(&app, &TaskTracker::new());
        Environment { app, shop }
    }

    /// Handles an event from a person in a room, as an interface does. Returns the private answer.
    pub async fn event(&self, who: &str, room: &str, event: ChatEvent) -> Option<Card> {
        let (key, actor) = (RequestId::new().to_string(), who.parse().unwrap());
        let arrival = Arrival {
            key,
            actor,
            room: RoomId(room.into()),
            event,
            reply_to: None,
            sent_at: None,
            thread: None,
        };
        let app = &self.app;
        let inbound =
            app.ledger.chat().receive(&arrival, &app.worker, inbox::LEASE, app.now()).await.unwrap();
        // The future is large, and a test with many of them would overflow its stack.
        match Box::pin(inbox::handle(app, &inbound.expect("a new key is a new event"))).await {
            InboxOutcome::Shown => None,
            InboxOutcome::Private(card) => Some(card),
        }
    }

    /// Types a command in the room `ops`. Returns the private answer.
    pub async fn post(&self, who: &str, line: &str) -> Option<String> {
        let event = ChatEvent::Line { text: line.into() };
        let card = self.event(&format!("console:{who}"), "console:ops", event).await?;
        Some(draw::text(&card, str::to_string))
    }

    /// Clicks a card's button. Returns the private answer.
    pub async fn click(&self, who: &str, button: &str, card: &Card) -> Option<String> {
        let event = ChatEvent::Click {
            button: button.into(),
            subject: card.subject.unwrap(),
            digest: card.digest.clone().unwrap(),
            reason: Some("because".into()),
            typed: None,
        };
        let card = self.event(&format!("console:{who}"), "console:ops", event).await?;
        Some(draw::text(&card, str::to_string))
    }

    /// Types a command as ann. Returns the request's card, which waits for an approval.
    pub async fn ask(&self, line: &str) -> Card {
        assert_eq!(self.post("ann", line).await, None);
        self.card("ops", "Needs 1 approval").await
    }

    /// Approves a request as bob, and waits for its end.
    pub async fn approve(&self, card: &Card) {
        assert_eq!(self.click("bob", "approve", card).await, None);
        self.card("ops", "Succeeded").await;
    }

    /// Reports an alert about the Deployment `checkout`. Returns its incident.
    pub async fn incident(&self) -> IncidentId {
        self.report_sick("firing").await;
        let ledger = &self.app.ledger;
        eventually("the incident", async || Some(ledger.incidents().list(true, 1).await.unwrap().pop()?.0.id))
            .await
    }

    /// Reports the alert of [`Self::incident`] as `firing` or `resolved`.
    pub async fn report_sick(&self, status: &str) {
        let now = self.app.now();
        let labels =
            json!({"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": "prod-eu"});
        let end = (status == "resolved").then_some(now);
        let alert = json!({"status": status, "startsAt": now, "endsAt": end, "labels": labels});
        report(&self.app, json!([alert]), now).await;
    }

    /// Returns the reply to a command in the room `ops` without delivering cards.
    pub async fn reply(&self, person: &str, line: &str) -> Reply {
        self.reply_with_key(person, line, &RequestId::new().to_string()).await
    }

    pub async fn reply_with_key(&self, person: &str, line: &str, key: &str) -> Reply {
        let (id, now) = (RequestId::new(), self.app.now());
        let incoming = IncomingCommand {
            id,
            actor: &actor(person),
            room: Some(&ops()),
            key,
            text: line,
            now,
            sent_at: None,
        };
        answer_command(&self.app, incoming).await.unwrap()
    }

    pub async fn said(&self, person: &str, line: &str) -> String {
        format!("{:?}", self.reply(person, line).await).replace('\\', "")
    }

    /// Repeats a command until the answer contains all of these texts.
    pub async fn answer(&self, person: &str, line: &str, texts: &[&str]) -> Card {
        eventually(&format!("{texts:?} in the answer to {line}"), async || {
            let card = match self.reply(person, line).await {
                Reply::Public(card) => *card,
                other => return Err(format!("{other:#?}")),
            };
            let shown = draw::text(&card, str::to_string);
            if texts.iter().all(|text| shown.contains(text)) { Ok(card) } else { Err(shown) }
        })
        .await
    }

    /// Returns the cards that `viewer` sees in a room, oldest first. Omits lines about results.
    pub async fn cards(&self, room: &str, viewer: &str) -> Vec<Card> {
        let mut cards = self.messages(room, viewer).await;
        cards.retain(|card| !is_result(card));
        cards
    }

    /// Waits until a room shows a line about a result, and returns its text.
    pub async fn result(&self, room: &str) -> String {
        eventually("a result", async || {
            let messages = self.messages(room, "ann").await;
            messages.iter().find(|card| is_result(card)).map(|line| line.title.clone()).ok_or(messages)
        })
        .await
    }

    async fn messages(&self, room: &str, viewer: &str) -> Vec<Card> {
        let messages = self
            .app
            .ledger
            .chat()
            .room(&RoomId(format!("console:{room}")), &actor(viewer), None, 50)
            .await
            .unwrap();
        messages
            .into_iter()
            .filter_map(|message| message.card)
            .map(|card| serde_json::from_value(card).unwrap())
            .collect()
    }

    pub async fn card(&self, room: &str, status: &str) -> Card {
        eventually(&format!("a card in {status}"), async || {
            let mut cards = self.cards(room, "ann").await;
            // Ignore cards without a status, which announce slow answers.
            cards.retain(|card| card.status.is_some());
            assert!(cards.len() <= 1, "one card, edited in place: {cards:#?}");
            cards.iter().find(|card| card.status.as_deref() == Some(status)).cloned().ok_or(cards)
        })
        .await
    }

    /// Waits for a card whose title contains a text. The room may have other cards.
    pub async fn titled(&self, room: &str, viewer: &str, title: &str) -> Card {
        eventually(title, async || {
            let cards = self.messages(room, viewer).await;
            cards.iter().rev().find(|card| card.title.contains(title)).cloned().ok_or(cards)
        })
        .await
    }

    pub async fn records(&self, kind: &str) -> Vec<Entry> {
        let filter = EntryFilter { kind: Some(kind.into()), limit: 50, ..EntryFilter::default() };
        self.app.ledger.audit().entries(&filter).await.unwrap()
    }

    pub fn faults(&self) -> &simulator::Faults {
        self.shop.practice.faults()
    }

    pub fn apply(&self, object: Value) {
        self.shop.practice.apply(object);
    }

    /// Deletes an object in the cluster without using Petrel.
    pub fn delete(&self, version: &str, kind: &str, namespace: Option<&str>, name: &str) {
        assert!(self.shop.practice.delete(version, kind, namespace, name), "there is no {kind} {name}");
    }

    /// Waits until the inventory is complete, so that later changes create new versions.
    pub async fn is_known(&self) {
        let ledger = &self.app.ledger;
        eventually("the inventory", async || {
            !ledger.inventory().watched_clusters().await.unwrap().is_empty()
        })
        .await;
    }

    /// Waits until the cluster's controllers have nothing more to do.
    pub async fn settled(&self) {
        self.shop.practice.settled().await;
    }

    /// Returns an object in the namespace `shop`.
    pub fn object(&self, version: &str, kind: &str, name: &str) -> Value {
        self.shop.practice.get(version, kind, Some("shop"), name).unwrap()
    }

    /// Changes the replicas of the Deployment `checkout` without using Petrel.
    pub fn scale_by_hand(&self, replicas: i64) {
        let mut checkout = self.object("apps/v1", "Deployment", "checkout");
        checkout["spec"]["replicas"] = replicas.into();
        self.apply(checkout);
    }

    pub fn replicas(&self) -> i64 {
        self.object("apps/v1", "Deployment", "checkout")["spec"]["replicas"].as_i64().unwrap()
    }
}

/// Blocks the queue of `owner`, or the shared queue, until the returned sender is used or dropped.
/// `send` fails if the block has already timed out.
pub fn block_queue(owner: Option<&'static str>) -> mpsc::Sender<()> {
    let ((begin, has_begun), (end, has_ended)) = (mpsc::channel(), mpsc::channel());
    let wait = move || begin.send(()).map(|()| has_ended.recv_timeout(ledger::testing::PATIENCE));
    let compute = move || run_cpu_bound(usize::MAX, wait);
    std::thread::spawn(move || match owner {
        Some(owner) => futures::executor::block_on(in_queue_of(owner, async { compute() })),
        None => compute(),
    });
    has_begun.recv().unwrap();
    end
}
