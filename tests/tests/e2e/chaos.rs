//! Tests Petrel while chat platforms duplicate, delay and lose deliveries, and replicas are killed.
//! Each command and each vote must count once, and in the end each card must show the true state.
//! The cluster's audit log shows which changes really happened.

use futures::{StreamExt, stream};
use serde_json::{Value, json};
use standins::discord::Discord;
use standins::fault::Chances;
use standins::slack::Slack;
use standins::{discord, slack, wait};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};
use tests::api::Api;
use tests::environment::{Environment, EnvironmentOptions, EventTransport};
use tests::interface::{discord_request, fill, slack_request};
use tests::long;

/// How long simulated people wait before they repeat a failed command. The command may have arrived
/// despite the error, and a new replica then handles it within seconds.
const LOOK: Duration = Duration::from_secs(30);
const WITHIN: Duration = Duration::from_secs(400);

#[derive(Clone)]
enum Chat {
    Slack(Slack),
    Discord(Discord),
}

#[derive(Debug)]
struct Card {
    request: String,
    text: String,
}

impl Chat {
    fn cards(&self, workload: &str) -> Vec<Card> {
        match self {
            Chat::Slack(slack) => slack
                .messages(&slack::channel_id("ops"))
                .iter()
                .filter(|one| one.user == slack::BOT && one.only_for.is_none() && !one.deleted)
                .map(|one| (slack_request(one), one.content.read()))
                .filter(|(_, text)| text.contains(workload))
                .filter_map(|(request, text)| Some(Card { request: request?, text }))
                .collect(),
            Chat::Discord(discord) => discord
                .messages(&discord::channel_id("ops"))
                .iter()
                .filter(|one| one.author == discord::APP && one.only_for.is_none() && !one.deleted)
                .map(|one| (discord_request(one), one.content.read()))
                .filter(|(_, text)| text.contains(workload))
                .filter_map(|(request, text)| Some(Card { request: request?, text }))
                .collect(),
        }
    }

    fn card(&self, workload: &str) -> Option<Card> {
        self.cards(workload).pop()
    }

    /// Sends a command. Returns true if the command certainly did not arrive.
    async fn command(&self, who: &str, line: &str) -> bool {
        match self {
            Chat::Slack(slack) => {
                slack.command(&slack::account(who), &slack::channel_id("ops"), line).await.lost
            }
            Chat::Discord(discord) => {
                let options = json!([{"name": "command", "type": 3, "value": line}]);
                let ops = discord::channel_id("ops");
                discord.command(&discord::account(who), &ops, "petrel", options).await.lost
            }
        }
    }

    /// Clicks a button on the card of a request, and fills in the form if one opens.
    async fn click(&self, who: &str, request: &str, label: &str) {
        match self {
            Chat::Slack(slack) => {
                let (user, ops) = (slack::account(who), slack::channel_id("ops"));
                let of = |one: &slack::Message| {
                    slack_request(one).as_deref() == Some(request) && one.only_for.is_none()
                };
                let Some(card) = slack.messages(&ops).into_iter().rev().find(of) else { return };
                let _ = slack.click(&user, &ops, &card.ts, label).await;
            }
            Chat::Discord(discord) => {
                let (user, ops) = (discord::account(who), discord::channel_id("ops"));
                let of = |one: &discord::Message| {
                    discord_request(one).as_deref() == Some(request) && one.only_for.is_none()
                };
                let Some(card) = discord.messages(&ops).into_iter().rev().find(of) else { return };
                let _ = discord.click(&user, &ops, card.id, label).await;
                if let Some(modal) = discord.modal(&user) {
                    discord.submit(&modal, fill).await;
                }
            }
        }
    }
}

/// Sends a command again until its card appears. Returns the number of attempts.
async fn ask(chat: &Chat, workload: &str, line: &str) -> usize {
    for typed in 1..20 {
        let lost = chat.command("ann", line).await;
        let typed_at = Instant::now();
        loop {
            if chat.card(workload).is_some() {
                return typed;
            }
            if lost || typed_at.elapsed() > LOOK {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    panic!("'{line}' never led to a card");
}

/// Clicks the button until the vote counts.
/// After that, the card must reach its final state without further clicks.
async fn approve(chat: &Chat, api: &Api, workload: &str) {
    let id = chat.card(workload).expect("the card").request;
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < WITHIN, "no click counts on this card: {:#?}", chat.card(workload));
        chat.click("bob", &id, "approve").await;
        let clicked = Instant::now();
        while clicked.elapsed() < Duration::from_secs(5) {
            let shown = chat.card(workload).expect("the card").text;
            if shown.contains("bob approved") || shown.contains("Succeeded") {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        // If the card did not change, read the state through the API.
        if let Ok(request) = api.request(&id).await
            && request["state"] != "awaiting"
        {
            return;
        }
    }
}

/// Returns the number of changes that each request made in the cluster.
fn effects(env: &Environment) -> BTreeMap<String, usize> {
    let mut count = BTreeMap::new();
    for effect in env.cluster.effects() {
        let key = effect.body.pointer("/metadata/annotations/petrel.dev~1step").and_then(Value::as_str);
        if let Some((request, _)) = key.and_then(|key| key.split_once('/')) {
            *count.entry(request.to_string()).or_default() += 1;
        }
    }
    count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn despite_bad_deliveries_and_kills_each_command_and_vote_counts_once() {
    let (count, kills) = if long() { (1000, 10) } else { (40, 3) };
    let options =
        EnvironmentOptions { large_cluster: long(), ..EnvironmentOptions::both(EventTransport::Connection) };
    let env = Environment::without_replicas(options).await.and_then(Environment::with_many_connections);
    let mut env = env.expect("an environment");
    for _ in 0..2 {
        env.start().await.expect("a replica");
    }
    if !env.cluster.is_own() {
        return println!("skipped: the audit log of this cluster is unknown");
    }
    let made = stream::iter(0..count).map(|n| {
        let cluster = env.cluster.clone();
        async move { cluster.deployment(&format!("app-{n:04}"), 1).await.expect("a deployment") }
    });
    made.buffer_unordered(16).collect::<Vec<()>>().await;

    // A short run has fewer deliveries, so a larger share of them must go wrong.
    let (often, lost) = if long() { (0.05, 0.02) } else { (0.125, 0.05) };
    let chances = Chances { duplicated: often, delayed: often, delay: Duration::from_secs(2), lost };
    let (slack, discord) = (env.slack().clone(), env.discord().clone());
    slack.faults().set_chances(chances);
    discord.faults().set_chances(chances);
    let done = Arc::new(AtomicUsize::new(0));
    let (api, at) = (env.api("ann"), env.scope_options());
    let people = tokio::spawn({
        let (slack, discord, done, api) = (slack.clone(), discord.clone(), done.clone(), api.clone());
        async move {
            let each = stream::iter(0..count).map(|n| {
                let chat =
                    if n % 2 == 0 { Chat::Slack(slack.clone()) } else { Chat::Discord(discord.clone()) };
                let (workload, done, api) = (format!("app-{n:04}"), done.clone(), api.clone());
                let line = format!("scale deploy/{workload} 2{at}");
                async move {
                    let typed = ask(&chat, &workload, &line).await;
                    approve(&chat, &api, &workload).await;
                    done.fetch_add(1, SeqCst);
                    typed
                }
            });
            each.buffered(8).collect::<Vec<usize>>().await
        }
    });
    // Kill replicas at regular intervals during the test.
    for kill in 0..kills {
        let part = (kill + 1) * count / (kills + 2);
        let reached = wait::within(WITHIN, || async {
            (done.load(SeqCst) >= part || people.is_finished()).then_some(())
        });
        reached.await.unwrap_or_else(|| panic!("people did not get {part} of {count} requests approved"));
        env.replicas[kill % 2].process.kill().await;
        env.start().await.expect("a new replica");
        let fresh = env.replicas.pop().expect("the new replica");
        env.replicas[kill % 2] = fresh;
    }
    let typed: Vec<usize> = people.await.expect("the people");
    slack.faults().set_chances(Chances::default());
    discord.faults().set_chances(Chances::default());

    let api = env.api("ann");
    let mut succeeded = Vec::new();
    for (n, &typed) in typed.iter().enumerate() {
        let chat = if n % 2 == 0 { Chat::Slack(slack.clone()) } else { Chat::Discord(discord.clone()) };
        let workload = format!("app-{n:04}");
        // Returns succeeded and other requests, or `None` if a card does not show the true state.
        let truth = async || {
            let (mut done, mut waiting) = (Vec::new(), Vec::new());
            for card in chat.cards(&workload) {
                let request = api.request(&card.request).await.expect("the request");
                let votes = request["votes"].as_array().map_or(0, Vec::len);
                match (request["state"].as_str(), votes) {
                    (Some("succeeded"), 1) if card.text.contains("Succeeded") => done.push(card.request),
                    (Some("awaiting"), 0) if card.text.contains("Needs 1 approval") => {
                        waiting.push(card.request)
                    }
                    (Some("cancelled"), 0) if card.text.contains("Replaced") => waiting.push(card.request),
                    (Some("failed" | "unknown"), _) => panic!("{workload}: {}", card.text),
                    _ => return None,
                }
            }
            Some((done, waiting))
        };
        let Some((mut done, waiting)) = wait::within(WITHIN, &truth).await else {
            panic!(
                "{}\nthe cards do not show the true state of {workload}: {:#?}",
                env.logs(),
                chat.cards(&workload)
            );
        };
        // A command that was sent twice may have created two requests.
        // Then the second one replaces the first, or waits for approval.
        assert!(done.len() == 1 && waiting.len() < typed, "{workload}: {done:?}, {waiting:?}, typed {typed}");
        succeeded.append(&mut done);
    }
    let effects = effects(&env);
    for id in &succeeded {
        assert_eq!(effects.get(id), Some(&1), "request {id}: not exactly one effect");
    }
    assert_eq!(effects.len(), count, "each command once, however often it was delivered");
    let typed: usize = typed.iter().sum();
    println!("{count} commands were sent {typed} times during {kills} kills, and each had one effect");
}
