//! Measures the latency of the chat interfaces: `./dev bench chat`.
//!
//! Runs the real programs with simulated chat platforms. Postgres (durable), the practice cluster,
//! Petrel, both platforms and the load generator share one machine.

use anyhow::{Context, Result};
use serde_json::json;
use standins::{discord, slack};
use std::time::{Duration, Instant};
use tests::api::FINAL;
use tests::environment::{Environment, EnvironmentOptions, EventTransport};
use tests::figure::{self, latencies, row};
use tests::interface::{ViaDiscord, ViaSlack};
use tokio::task::JoinSet;

const RATE: u64 = 100;
const SECONDS: u64 = 10;
const BURST: u64 = 2000;
const BURST_SECONDS: u64 = 10;
const CLICKS: usize = 16;

pub async fn measure() -> Result<()> {
    figure::head();
    for transport in [EventTransport::Connection, EventTransport::Http] {
        let ms = commands(Platform::Slack(transport), RATE * SECONDS, RATE).await?;
        latencies(
            &format!("Slack, {}: event in -> durable -> acknowledged, {RATE}/s", name(transport)),
            ms,
            "<= 50 ms",
        );
        let ms = commands(Platform::Discord(transport), RATE * SECONDS, RATE).await?;
        latencies(
            &format!("Discord, {}: event in -> durable -> acknowledged, {RATE}/s", name(transport)),
            ms,
            "<= 50 ms",
        );
    }
    clicks().await?;
    for platform in
        [Platform::Slack(EventTransport::Connection), Platform::Discord(EventTransport::Connection)]
    {
        let mut ms = commands(platform, BURST, BURST / BURST_SECONDS).await?;
        ms.sort_by(f64::total_cmp);
        let late = ms.iter().filter(|ms| **ms > 3000.0).count();
        let who = match platform {
            Platform::Slack(_) => "Slack",
            Platform::Discord(_) => "Discord",
        };
        row(
            &format!("{who}: burst of {BURST} events in {BURST_SECONDS} s: lost"),
            format!("{}", BURST as usize - ms.len()),
            "0",
        );
        row(&format!("{who}: burst: acknowledged later than 3 s"), late.to_string(), "0");
        row(&format!("{who}: burst: slowest"), format!("{:.0} ms", ms.last().context("some")?), "");
    }
    Ok(())
}

#[derive(Clone, Copy)]
enum Platform {
    Slack(EventTransport),
    Discord(EventTransport),
}

fn name(transport: EventTransport) -> &'static str {
    match transport {
        EventTransport::Connection => "connection",
        EventTransport::Http => "HTTP",
    }
}

/// Sets rate limits of the platforms that are too high to slow down the benchmark.
fn unhindered(options: EnvironmentOptions) -> EnvironmentOptions {
    let slack_rules = slack::Rules { faster: 1000.0, ..slack::Rules::default() };
    let discord_rules = discord::Rules { faster: 1000.0, ..discord::Rules::default() };
    EnvironmentOptions { slack_rules, discord_rules, ..options }
}

/// Sends commands at a steady rate. Returns the time until each acknowledgement in milliseconds.
/// Petrel acknowledges a command after it has stored it. The first second is a warm-up.
async fn commands(platform: Platform, count: u64, rate: u64) -> Result<Vec<f64>> {
    let options = match platform {
        Platform::Slack(transport) => {
            EnvironmentOptions { slack: Some(transport), ..EnvironmentOptions::default() }
        }
        Platform::Discord(transport) => {
            EnvironmentOptions { discord: Some(transport), ..EnvironmentOptions::default() }
        }
    };
    let env = Environment::with_options(1, unhindered(options)).await?;
    let mut tasks = JoinSet::new();
    let mut tick = tokio::time::interval(Duration::from_micros(1_000_000 / rate));
    for _ in 0..rate {
        tick.tick().await;
        command(&env, platform, &mut tasks);
    }
    while let Some(done) = tasks.join_next().await {
        done?;
    }
    tick.reset();
    for _ in 0..count {
        tick.tick().await;
        command(&env, platform, &mut tasks);
    }
    let mut ms = Vec::new();
    while let Some(done) = tasks.join_next().await {
        ms.extend(done?.map(|took| took.as_secs_f64() * 1000.0));
    }
    Ok(ms)
}

/// Starts a task that sends one command. The task returns the time until the acknowledgement.
fn command(env: &Environment, platform: Platform, tasks: &mut JoinSet<Option<Duration>>) {
    match platform {
        Platform::Slack(_) => {
            let slack = env.slack().clone();
            tasks.spawn(async move {
                let (ann, ops) = (slack::account("ann"), slack::channel_id("ops"));
                slack.command(&ann, &ops, "whoami").await.acknowledged
            });
        }
        Platform::Discord(_) => {
            let discord = env.discord().clone();
            tasks.spawn(async move {
                let options = json!([{"name": "command", "type": 3, "value": "clusters"}]);
                let (ann, ops) = (discord::account("ann"), discord::channel_id("ops"));
                discord.command(&ann, &ops, "petrel", options).await.answered
            });
        }
    }
}

/// Measures the time from a click in Slack to the edited card on each platform. Makes one request
/// after another, with the platforms' real rate limits.
async fn clicks() -> Result<()> {
    let mut options = EnvironmentOptions::both(EventTransport::Connection);
    (options.slack_rules, options.discord_rules) = (slack::Rules::default(), discord::Rules::default());
    options.room_settings = "notices = [\"approvals\"]".into();
    let env = Environment::with_options(1, options).await?;
    env.cluster.deployment("checkout", 1).await?;
    let (in_slack, in_discord) = (ViaSlack::new(env.slack()), ViaDiscord::new(env.discord(), false));
    let (ann, ops) = (env.api("ann"), slack::channel_id("ops"));
    let (mut slack_ms, mut discord_ms) = (Vec::new(), Vec::new());
    for n in 0..CLICKS {
        // Ann cancels every second request, so only half of the requests change the replicas.
        let applied = n.div_ceil(2);
        let line = format!("scale deploy/checkout {}{}", 1 + (applied + 1) % 2, env.scope_options());
        let id = ann.request_for(&line).await;
        let card = in_slack.card_soon(&id).await;
        in_discord.card_soon(&id).await;
        // Wait for the minimum interval between card updates, so that the measurement excludes it.
        tokio::time::sleep(ledger::CARD_EDIT_DELAY).await;
        let clicked = Instant::now();
        let button = if n % 2 == 0 { "approve" } else { "withdraw" };
        let who = if n % 2 == 0 { "bob" } else { "ann" };
        env.slack().click(&slack::account(who), &ops, &card.ts, button).await?;
        let (mut slack_at, mut discord_at) = (None, None);
        while (slack_at.is_none() || discord_at.is_none()) && clicked.elapsed() < Duration::from_secs(20) {
            slack_at = slack_at.or_else(|| in_slack.card(&id)?.edited_at.filter(|at| *at > clicked));
            discord_at = discord_at.or_else(|| in_discord.card(&id)?.edited_at.filter(|at| *at > clicked));
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let ms = |at: Option<Instant>| at.map(|at| (at - clicked).as_secs_f64() * 1000.0);
        slack_ms.push(ms(slack_at).context("an edit in Slack")?);
        discord_ms.push(ms(discord_at).context("an edit in Discord")?);
        ann.wait_for(&id, &FINAL).await;
        // One request every four seconds stays below the platforms' limit of 50 edits per minute.
        tokio::time::sleep(Duration::from_secs(4).saturating_sub(clicked.elapsed())).await;
    }
    latencies("click -> card edited in Slack", slack_ms, "<= 1000 ms");
    latencies("click -> card edited in Discord", discord_ms, "<= 1000 ms");
    Ok(())
}
