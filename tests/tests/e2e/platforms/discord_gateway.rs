//! Tests that Petrel keeps its session at Discord's gateway when connections or replicas fail.
//!
//! A client identifies once per session, so `identifies()` counts the sessions.

use super::slack_sockets::InboxLock;
use super::{assert_answers, over_connections, start_environment, text_option};
use serde_json::json;
use standins::discord::{Discord, account, channel_id};
use standins::fault::PlatformFault;
use standins::{discord, wait};
use std::{fs, time::Duration};
use tests::environment::Environment;
use tests::interface::{ViaDiscord, discord_request};

/// Discord shows an error if the first response to a command takes longer.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(3);

/// After this close code, a client may resume its session.
const UNKNOWN_ERROR: u16 = 4_000;
/// After this close code, a client must not connect with the same token again.
const AUTHENTICATION_FAILED: u16 = 4_004;

#[tokio::test]
async fn after_a_kill_discords_session_is_resumed_and_missed_commands_run_once() {
    let mut env = start_environment(over_connections()).await;
    assert_answers(&ViaDiscord::new(env.discord(), false), "ann", "at the start").await;
    let sessions = env.discord().identifies();

    assert_a_missed_command_runs_once(&mut env).await;
    assert_eq!(env.discord().identifies(), sessions, "the new replica resumed the session");

    assert_a_standby_answers_in_time_after_a_kill(&mut env).await;
    assert_a_standby_answers_after_a_shutdown(&mut env).await;
    assert_eq!(env.discord().identifies(), sessions, "each standby resumed the session");

    let calls = env.discord().calls();
    let registrations = calls.iter().filter(|call| call.name.starts_with("PUT /applications"));
    assert_eq!(registrations.count(), 2, "once for the guild, and once for direct messages");
}

#[tokio::test]
async fn a_burst_of_messages_takes_only_four_connections_to_the_database() {
    let env =
        Environment::without_replicas(over_connections()).await.and_then(Environment::with_many_connections);
    let env = env.expect("an environment").start_replicas(1).await.expect("a replica");
    let (discord, lock) = (env.discord(), InboxLock::acquire(&env).await);
    for _ in 0..20 {
        discord.mention(&account("ann"), &channel_id("ops"), "whoami").await;
    }
    lock.wait_for_blocked_commands(4).await;
    // Give the other messages time to take a connection, too.
    tokio::time::sleep(Duration::from_secs(1)).await;
    lock.wait_for_blocked_commands(4).await;
    lock.release().await;
}

async fn assert_a_missed_command_runs_once(env: &mut Environment) {
    let (discord, ops) = (env.discord().clone(), channel_id("ops"));
    env.replicas[0].process.kill().await;
    wait::until_true("the connection to close", || discord.connections() == 0).await;

    let restart = format!("restart deploy/checkout{}", env.scope_options());
    assert!(discord.mention(&account("ann"), &ops, &restart).await, "the session can be resumed");
    env.start().await.expect("a new replica");

    let cards = wait::until("the missed command to run", || async {
        let mut cards = discord.messages(&ops);
        cards.retain(|message| !message.deleted && discord_request(message).is_some());
        cards.first()?.content.read().contains("Succeeded").then_some(cards.len())
    })
    .await;
    assert_eq!(cards, 1);
}

/// Tries three times, because some answers may be late on a busy machine.
async fn assert_a_standby_answers_in_time_after_a_kill(env: &mut Environment) {
    let discord = env.discord().clone();
    let mut response_times = Vec::new();
    for _ in 0..3 {
        let standby = env.start().await.expect("a standby");
        let resumes = discord.resumes();
        env.replicas[standby - 1].process.kill().await;
        let has_noticed = || discord.connections() == 0 || discord.resumes() > resumes;
        wait::until_true("the connection to close", has_noticed).await;
        match response_time(&discord).await {
            Some(time) if time < RESPONSE_DEADLINE => return,
            late => response_times.push(late),
        }
    }
    panic!("no response within {RESPONSE_DEADLINE:?}: {response_times:?}\n{}", env.logs());
}

async fn assert_a_standby_answers_after_a_shutdown(env: &mut Environment) {
    let standby = env.start().await.expect("a standby");
    env.replicas[standby - 1].process.terminate().await;
    wait::until_true("the standby to connect", || env.discord().connections() == 1).await;
    assert!(response_time(env.discord()).await.is_some(), "{}", env.logs());
}

/// Sends a slash command. Returns `None` if Petrel does not respond.
async fn response_time(discord: &Discord) -> Option<Duration> {
    let options = json!([text_option("command", "whoami")]);
    discord.command(&account("ann"), &channel_id("ops"), "petrel", options).await.answered
}

#[tokio::test]
async fn discords_session_is_resumed_if_possible_and_replaced_if_not() {
    let mut options = over_connections();
    options.discord_rules.heartbeat = Duration::from_secs(3);
    let env = start_environment(options).await;
    let discord = env.discord();
    let sessions = discord.identifies();

    // The request to reconnect comes between the failures. After three short connections in a row
    // that fail, Petrel would start a new session.
    discord.drop_connections();
    assert_a_mention_is_answered(&env, "after-drop").await;
    discord.ask_to_reconnect();
    assert_a_mention_is_answered(&env, "after-reconnect").await;
    discord.close_connections(UNKNOWN_ERROR);
    assert_a_mention_is_answered(&env, "after-close").await;

    let resumes = discord.resumes();
    discord.faults().plan("heartbeat", PlatformFault::LoseAnswer);
    wait::until_true("a new connection", || discord.resumes() > resumes).await;
    assert_a_mention_is_answered(&env, "after-heartbeat").await;
    assert_eq!(discord.identifies(), sessions, "Petrel resumes the session each time");

    discord.invalidate_sessions();
    assert_a_new_session_works(&env, sessions).await;
}

#[tokio::test]
async fn a_broken_resume_address_leads_to_a_new_session() {
    let env = start_environment(over_connections()).await;
    let sessions = env.discord().identifies();

    env.discord().break_resumes(true);
    env.discord().drop_connections();

    assert_a_new_session_works(&env, sessions).await;
}

#[tokio::test]
async fn a_replica_whose_token_discord_rejects_leaves_the_gateway_to_another() {
    let mut env = start_environment(over_connections()).await;
    let standby = env.start().await.expect("a standby");
    env.discord().close_connections(AUTHENTICATION_FAILED);
    let has_connected = || {
        let log = env.replicas[standby].process.tail();
        log.contains("resumed the session with Discord") || log.contains("connected to Discord's gateway")
    };
    wait::until_true("the standby to connect", has_connected).await;
    assert_a_mention_is_answered(&env, "after-rejection").await;
}

#[tokio::test]
async fn the_gateway_connects_when_discords_api_accepts_the_token_again() {
    let mut env = Environment::without_replicas(over_connections()).await.expect("an environment");
    env.discord().break_token(true);
    let replica = env.spawn().expect("a replica");
    let has_advice = || env.replicas[replica].process.tail().contains("rejects the bot's token");
    wait::until_true("advice in the log", has_advice).await;
    env.discord().break_token(false);
    // Petrel makes no calls for a minute.
    let is_connected = || std::future::ready((env.discord().connections() == 1).then_some(()));
    wait::within(Duration::from_mins(1) + wait::PATIENCE, is_connected).await.expect("a connection");
}

#[tokio::test]
async fn a_replica_that_cannot_reach_discord_leaves_the_gateway_to_another() {
    let mut env = Environment::without_replicas(over_connections()).await.expect("an environment");
    let config = fs::read_to_string(env.config()).expect("the config");
    fs::write(env.config(), config.replace(&env.discord().url().to_string(), "http://127.0.0.1:9"))
        .expect("the config");
    let cut_off = env.spawn().expect("a replica");
    let has_failed = || env.replicas[cut_off].process.tail().contains("cannot connect to Discord's gateway");
    wait::until_true("a failed connection", has_failed).await;
    fs::write(env.config(), config).expect("the config");
    env.start().await.expect("a second replica");
    assert_eq!(env.discord().connections(), 1);
}

/// Asks for the history of `marker`, a unique name that Petrel repeats in its answer.
async fn assert_a_mention_is_answered(env: &Environment, marker: &str) {
    let (discord, bob, ops) = (env.discord(), account("bob"), channel_id("ops"));
    assert!(discord.mention(&bob, &ops, &format!("history {marker}")).await, "{marker}");
    wait::until_true(&format!("an answer about {marker}\n{}", env.logs()), || {
        let direct_messages = discord.messages(&discord.direct_channel(&bob));
        let mut messages = discord.messages(&ops).into_iter().chain(direct_messages);
        messages.any(|message| message.author == discord::APP && message.content.read().contains(marker))
    })
    .await;
}

async fn assert_a_new_session_works(env: &Environment, earlier_sessions: u32) {
    wait::until_true("a new session", || env.discord().identifies() > earlier_sessions).await;
    env.connected().await;
    assert_answers(&ViaDiscord::new(env.discord(), false), "bob", "in the new session").await;
}
