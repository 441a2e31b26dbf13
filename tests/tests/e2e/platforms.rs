//! Tests the connections to each chat platform: authentication, reconnects and rate limits.

use serde_json::json;
use std::time::{Duration, Instant};
use tests::environment::{Environment, EnvironmentOptions, EventTransport};
use tests::fault::PlatformFault;
use tests::interface::{Interface, ViaDiscord, ViaSlack, discord_request, fill, slack_request};
use tests::{discord, slack, wait};

async fn environment(count: usize, options: EnvironmentOptions) -> Environment {
    let env = Environment::with_options(count, options).await.expect("an environment");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    env
}

/// Sends a direct message in Slack and in Discord. Returns both answers.
async fn direct_answers(env: &Environment, who: &str, line: &str) -> (String, String) {
    let (slack, discord) = (env.slack(), env.discord());
    let outcome = slack.direct(&slack::account(who), line).await;
    assert!(outcome.acknowledged.is_some(), "'{line}' was not acknowledged by Slack's interface");
    assert!(discord.direct(&discord::account(who), line).await, "Petrel is not connected to Discord");
    let (in_slack, in_discord) =
        (slack.direct_channel(&slack::account(who)), discord.direct_channel(&discord::account(who)));
    wait::until(&format!("answers to '{line}'\n{}", env.logs()), || async {
        let slack = slack.messages(&in_slack).into_iter().rev().find(|one| one.user == slack::BOT)?;
        let discord =
            discord.messages(&in_discord).into_iter().rev().find(|one| one.author == discord::APP)?;
        Some((slack.content.read(), discord.content.read()))
    })
    .await
}

#[tokio::test]
async fn a_discord_thread_does_not_bypass_the_commands_of_its_channel() {
    let options = EnvironmentOptions {
        room_settings: r#"commands = ["get"]"#.into(),
        ..EnvironmentOptions::both(EventTransport::Connection)
    };
    let env = environment(1, options).await;
    let (discord, ann) = (env.discord(), discord::account("ann"));
    let thread = discord.add_thread("talk", &discord::channel_id("ops"));
    let options = json!([{"name": "command", "type": 3, "value": "clusters"}]);
    discord.command(&ann, &thread, "petrel", options).await;
    assert!(discord.mention(&ann, &thread, "clusters").await);
    wait::until("two refusals", || async {
        let seen = discord.seen_by(&ann, &thread);
        let refusals =
            seen.iter().filter(|one| one.content.read().contains("Commands are not allowed in this thread"));
        (refusals.count() == 2).then_some(())
    })
    .await;
}

#[tokio::test]
async fn unsigned_forged_and_old_requests_are_refused() {
    let env = environment(1, EnvironmentOptions::both(EventTransport::Http)).await;
    let (slack, base) = (env.slack(), env.replicas[0].base.clone());
    let command = format!(
        "command=%2Fpetrel&text=restart+deploy%2Fcheckout+-n+{}&team_id={}&channel_id={}&user_id={}&trigger_id=1.2.x",
        env.cluster.namespace,
        slack::TEAM,
        slack::channel_id("ops"),
        slack::account("ann"),
    );
    let url = format!("{base}/slack/commands");
    let (now, old) = (Duration::ZERO, Duration::from_secs(301));
    assert_eq!(slack.forge(&url, "somebody-elses-secret", now, &command).await, 401, "forged");
    assert_eq!(
        slack.forge(&url, slack::SIGNING_SECRET, old, &command).await,
        401,
        "a copy of an old request"
    );
    assert!(slack.verify_url(&format!("{base}/slack/events")).await);
    let interactions = format!("{base}/discord/interactions");
    assert_eq!(env.discord().verify_url(&interactions).await, (200, 401, true), "good, forged, pong");
    assert!(env.cluster.effects().is_empty(), "no refused request had an effect");
    assert_eq!(slack.forge(&url, slack::SIGNING_SECRET, now, &command).await, 200);
    assert_eq!(slack.forge(&url, slack::SIGNING_SECRET, now, &command).await, 200, "a valid request again");
    let restarts = || async {
        let cards = slack.messages(&slack::channel_id("ops"));
        let mut requests: Vec<_> = cards.iter().filter_map(slack_request).collect();
        requests.dedup();
        requests.first().cloned().map(|_| requests.len())
    };
    assert_eq!(wait::until("the card", restarts).await, 1);
    let events = format!("{base}/slack/events");
    assert_eq!(slack.forge(&events, slack::SIGNING_SECRET, now, "{").await, 400);
    // Petrel closes the connection after a large request, so the answer can be lost.
    let large = slack.forge(&events, slack::SIGNING_SECRET, now, &"x".repeat(2 << 20)).await;
    assert!([0, 413].contains(&large), "{large}");
}

#[tokio::test]
async fn direct_messages_are_commands_with_direct_answers() {
    let env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    let line = format!("get deploy{}", env.scope_options());
    let (slack, discord) = direct_answers(&env, "ann", &line).await;
    assert!(slack.contains("checkout") && discord.contains("checkout"), "{slack}\n{discord}");
    let (slack, discord) = direct_answers(&env, "zed", "whoami").await;
    for refusal in [slack, discord] {
        assert!(refusal.to_lowercase().contains("ask"), "says whom to ask: {refusal}");
    }
}

#[tokio::test]
async fn discord_completes_names_from_the_current_cluster() {
    let env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    let complete_for = async |who: &str, option: &str, typed: &str| -> Vec<String> {
        let mut options = vec![json!({"name": option, "type": 3, "value": typed, "focused": true})];
        if option == "target" {
            options.push(json!({"name": "namespace", "type": 3, "value": env.cluster.namespace}));
        }
        let (user, ops) = (discord::account(who), discord::channel_id("ops"));
        let choices = env.discord().complete(&user, &ops, "petrel", json!(options)).await;
        choices.iter().filter_map(|choice| choice["value"].as_str().map(String::from)).collect()
    };
    let complete = async |option: &str, typed: &str| complete_for("ann", option, typed).await;
    wait::until("the first names", || async {
        complete("target", "check").await.contains(&"deploy/checkout".to_string()).then_some(())
    })
    .await;
    assert!(complete("namespace", "").await.contains(&env.cluster.namespace));
    assert_eq!(complete("cluster", "te").await, ["test"]);
    assert!(complete_for("zed", "cluster", "").await.is_empty(), "unknown people see no names");
    env.cluster.deployment("brand-new", 1).await.expect("a deployment");
    wait::until("a name that was not there before", || async {
        complete("target", "brand").await.contains(&"deploy/brand-new".to_string()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn after_a_kill_discords_session_is_resumed_and_missed_commands_run_once() {
    let mut env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    let discord = env.discord().clone();
    let by = ViaDiscord::new(&discord, false);
    by.say("ann", "whoami").await;
    let identified = discord.identifies();
    env.replicas[0].process.kill().await;
    wait::until("the connection to be gone", || async { (discord.connections() == 0).then_some(()) }).await;
    let line = format!("restart deploy/checkout{}", env.scope_options());
    let (ann, ops) = (discord::account("ann"), discord::channel_id("ops"));
    assert!(discord.mention(&ann, &ops, &line).await, "the session can be resumed");
    env.start().await.expect("a new replica");
    let done = || async {
        let cards: Vec<_> = discord.messages(&ops).into_iter().filter(|one| !one.deleted).collect();
        let cards: Vec<_> = cards.iter().filter(|one| discord_request(one).is_some()).collect();
        let text = cards.first()?.content.read();
        text.contains("Succeeded").then_some(cards.len())
    };
    assert_eq!(wait::until("the missed command to run", done).await, 1);
    assert_eq!(discord.identifies(), identified, "Petrel resumed the session");
    // When one replica is killed, the second one answers within Discord's limit of three seconds.
    // On a busy machine, some answers may be late, but not all.
    let options = json!([{"name": "command", "type": 3, "value": "whoami"}]);
    let mut answered = None;
    for first in 1..4 {
        env.start().await.expect("another replica");
        let resumed = discord.resumes();
        env.replicas[first].process.kill().await;
        wait::until("the connection to be gone", || async {
            (discord.connections() == 0 || discord.resumes() > resumed).then_some(())
        })
        .await;
        answered = discord.command(&ann, &ops, "petrel", options.clone()).await.answered;
        if answered.is_some_and(|took| took < Duration::from_secs(3)) {
            break;
        }
    }
    assert!(answered.is_some_and(|took| took < Duration::from_secs(3)), "{answered:?}\n{}", env.logs());
    // When a replica stops, the next one resumes its session.
    env.start().await.expect("another replica");
    let old = env.replicas.len() - 2;
    env.replicas[old].process.terminate().await;
    wait::until("the next connection", || async { (discord.connections() == 1).then_some(()) }).await;
    assert!(discord.command(&ann, &ops, "petrel", options).await.answered.is_some(), "{}", env.logs());
    assert_eq!(discord.identifies(), identified);
    let registered = discord.calls().into_iter().filter(|call| call.name.starts_with("PUT /applications"));
    assert_eq!(registered.count(), 1, "all replicas together registered the commands once");
}

#[tokio::test]
async fn discords_session_is_resumed_if_possible_and_replaced_if_not() {
    let mut options = EnvironmentOptions::both(EventTransport::Connection);
    options.discord_rules.heartbeat = Duration::from_secs(3);
    let env = environment(1, options).await;
    let discord = env.discord();
    let by = ViaDiscord::new(discord, false);
    let identified = discord.identifies();
    let (bob, ops) = (discord::account("bob"), discord::channel_id("ops"));
    let heard = async |step: usize| {
        assert!(discord.mention(&bob, &ops, &format!("history nothing-{step}")).await, "step {step}");
        wait::until(&format!("an answer after step {step}\n{}", env.logs()), || async {
            let said =
                discord.messages(&ops).into_iter().chain(discord.messages(&discord.direct_channel(&bob)));
            said.into_iter()
                .any(|one| {
                    one.author == discord::APP && one.content.read().contains(&format!("nothing-{step}"))
                })
                .then_some(())
        })
        .await;
    };
    // Put a request to reconnect between the failures, so that Petrel keeps its session. After
    // three failed short connections in a row, it would start a new one.
    discord.drop_connections();
    heard(1).await;
    discord.ask_to_reconnect();
    heard(2).await;
    discord.close_connections(4_000);
    heard(3).await;
    let resumed = discord.resumes();
    discord.faults().plan("heartbeat", PlatformFault::LoseAnswer);
    wait::until("a new connection", || async { (discord.resumes() > resumed).then_some(()) }).await;
    heard(4).await;
    assert_eq!(discord.identifies(), identified, "Petrel resumes the session each time");
    discord.invalidate_sessions();
    wait::until("a new session", || async { (discord.identifies() > identified).then_some(()) }).await;
    env.connected().await;
    assert!(by.say("bob", "whoami").await.text.contains("bob"));
}

#[tokio::test]
async fn a_broken_resume_address_leads_to_a_new_session() {
    let env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    let discord = env.discord();
    let identified = discord.identifies();
    discord.break_resumes(true);
    discord.drop_connections();
    wait::until("a new session", || async { (discord.identifies() > identified).then_some(()) }).await;
    env.connected().await;
    assert!(ViaDiscord::new(discord, false).say("bob", "whoami").await.text.contains("bob"));
}

#[tokio::test]
async fn slack_has_several_sockets_that_are_replaced_without_a_gap() {
    let env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    let slack = env.slack();
    let several = || async { (slack.sockets() >= 2).then_some(()) };
    wait::until("several sockets", several).await;
    let by = ViaSlack::new(slack);
    for reason in ["refresh_requested", "warning"] {
        slack.disconnect(reason);
        assert!(by.say("ann", "whoami").await.text.contains("ann"), "while Slack replaces a socket");
        wait::until("several sockets again", several).await;
    }
    slack.drop_sockets();
    env.connected_to_slack().await;
    assert!(by.say("ann", "whoami").await.text.contains("ann"), "after all sockets broke");

    let url = format!("{}/metrics", env.replicas[0].base);
    wait::until("the metrics to count the connections", || async {
        let text = tests::http::client().get(&url).send().await.ok()?.text().await.ok()?;
        let has = |series: &str| text.contains(&format!("petrel_chat_connected{series}\n"));
        (has("{platform=\"slack\"} 2") && has("{platform=\"discord\"} 1")).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_replica_that_stops_still_takes_commands_while_it_handles_others() {
    let mut env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    let slack = env.slack().clone();
    wait::until("both sockets", || async { (slack.sockets() == 2).then_some(()) }).await;
    // Connect with Petrel's own database role, because other roles cannot see its statements.
    let url = env.owner_url.replace("petrel_owner@", "petrel@");
    let pool = sqlx::PgPool::connect(&url).await.expect("the database");
    let mut lock = pool.begin().await.expect("a transaction");
    sqlx::query("lock table inbox in share mode").execute(&mut *lock).await.expect("a lock");
    let command = || {
        let slack = slack.clone();
        tokio::spawn(async move {
            slack.command(&slack::account("ann"), &slack::channel_id("ops"), "whoami").await
        })
    };
    let in_progress = async |in_progress: i64| {
        wait::until(&format!("{in_progress} commands in progress"), || async {
            let waiting = "select count(*) from pg_stat_activity
                where datname = current_database() and wait_event_type = 'Lock' and query like '%inbox.receive%'";
            let waiting: i64 = sqlx::query_scalar(waiting).fetch_one(&pool).await.ok()?;
            (waiting == in_progress).then_some(())
        })
        .await;
    };
    let first = command();
    in_progress(1).await;
    let mut replica = env.replicas.remove(0);
    let stopped = tokio::spawn(async move { replica.process.terminate().await });
    wait::until("the other socket to close", || async { (slack.sockets() == 1).then_some(()) }).await;
    let second = command();
    in_progress(2).await;
    lock.rollback().await.expect("the end of the lock");
    for asked in [first, second] {
        assert!(asked.await.expect("a task").acknowledged.is_some(), "{}", env.logs());
    }
    assert_eq!(stopped.await.expect("a task"), Some(0));
}

#[tokio::test]
async fn approvers_must_type_the_right_name_of_a_protected_cluster() {
    let env = environment(1, EnvironmentOptions::both(EventTransport::Connection)).await;
    env.cluster.deployment("guarded", 1).await.expect("a deployment");
    let (slack, discord) = (env.slack(), env.discord());
    let (by_slack, by_discord) = (ViaSlack::new(slack), ViaDiscord::new(discord, false));
    let line = format!("scale deploy/guarded 2{}", env.scope_options());
    let id = by_slack.say("ann", &line).await.request.expect("a request");
    let (bob, ops) = (slack::account("bob"), slack::channel_id("ops"));
    let card = by_slack.card_soon(&id).await;
    let clicked = slack.click(&bob, &ops, &card.ts, "approve").await.expect("a button");
    let modal = match clicked.modal {
        Some(modal) => modal,
        None => wait::until("the modal", || async { slack.modal(&bob) }).await,
    };
    assert_eq!(
        env.api("ann").request(&id).await.expect("it")["state"],
        "awaiting",
        "opening the form does not vote"
    );
    let wrong = slack.submit(&bob, &modal, |_| "tset".into()).await;
    assert!(wrong.said["errors"].to_string().contains("as the card shows it"), "{}", wrong.said);
    assert_eq!(env.api("ann").request(&id).await.expect("it")["state"], "awaiting");
    let modal = slack.modal(&bob).expect("the form stays open");
    slack.submit(&bob, &modal, fill).await;
    wait::until("the run", || async {
        by_slack.card(&id)?.content.read().contains("Succeeded").then_some(())
    })
    .await;

    let id = by_discord.say("ann", &format!("scale deploy/guarded 3{}", env.scope_options())).await.request;
    let id = id.expect("a request");
    let (bob, ops) = (discord::account("bob"), discord::channel_id("ops"));
    let card = by_discord.card_soon(&id).await;
    discord.click(&bob, &ops, card.id, "approve").await.expect("a button");
    let modal = discord.modal(&bob).expect("a modal");
    discord.submit(&modal, |_| "tset".into()).await;
    let told = wait::until("the message that the name is wrong", || async {
        let seen = discord.seen_by(&bob, &ops).into_iter();
        seen.filter(|one| one.only_for.is_some()).find(|one| one.content.read().contains("test"))
    })
    .await;
    assert_eq!(env.api("ann").request(&id).await.expect("it")["state"], "awaiting");
    discord.click(&bob, &ops, told.id, "approve").await.expect("the button again");
    discord.submit(&discord.modal(&bob).expect("a modal"), fill).await;
    wait::until("the run", || async {
        by_discord.card(&id)?.content.read().contains("Succeeded").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_click_with_an_expired_trigger_has_no_effect_and_is_explained() {
    let mut options = EnvironmentOptions::both(EventTransport::Connection);
    options.slack_rules.trigger = Duration::ZERO;
    let env = environment(1, options).await;
    env.cluster.deployment("guarded", 1).await.expect("a deployment");
    let (slack, by) = (env.slack(), ViaSlack::new(env.slack()));
    let id = by
        .say("ann", &format!("scale deploy/guarded 2{}", env.scope_options()))
        .await
        .request
        .expect("a request");
    let (bob, ops) = (slack::account("bob"), slack::channel_id("ops"));
    let card = by.card_soon(&id).await;
    slack.click(&bob, &ops, &card.ts, "approve").await.expect("a button");
    wait::until("the message that explains what to do", || async {
        let seen = slack.seen_by(&bob, &ops);
        seen.iter()
            .any(|one| one.only_for.is_some() && one.content.read().contains("Click again"))
            .then_some(())
    })
    .await;
    assert!(slack.modal(&bob).is_none());
    assert_eq!(env.api("ann").request(&id).await.expect("it")["state"], "awaiting");
}

#[tokio::test]
async fn a_vote_in_one_chat_updates_the_card_in_the_other_within_two_seconds() {
    // The limit is two seconds because Slack accepts only one message per second in a room, and
    // Petrel may post the result before it edits the card.
    const LIMIT: Duration = Duration::from_secs(2);
    let mut options = EnvironmentOptions::both(EventTransport::Connection);
    options.room_settings = "notices = [\"approvals\"]".into();
    let env = environment(1, options).await;
    let (by_slack, by_discord) = (ViaSlack::new(env.slack()), ViaDiscord::new(env.discord(), false));
    // On a busy machine, some updates may be late, but not all.
    let mut late = Vec::new();
    for replicas in 2..7 {
        let line = format!("scale deploy/checkout {replicas}{}", env.scope_options());
        let id = by_slack.say("ann", &line).await.request.expect("a request");
        let card = by_discord.card_soon(&id).await;
        by_slack.card_soon(&id).await;
        let (bob, ops) = (discord::account("bob"), discord::channel_id("ops"));
        env.discord().click(&bob, &ops, card.id, "deny").await.expect("a button");
        let modal = env.discord().modal(&bob).expect("a modal");
        let voted = Instant::now();
        env.discord().submit(&modal, fill).await;
        wait::until("the vote on Slack's card", || async {
            by_slack.card(&id)?.content.read().contains("Denied").then_some(())
        })
        .await;
        match voted.elapsed() {
            took if took <= LIMIT => return,
            took => late.push(took),
        }
    }
    panic!("never within two seconds: {late:?}");
}

/// Returns the lines of `petrel check` about the chat platforms, after the title `what`.
async fn checked(env: &Environment, what: &str) -> String {
    let printed = env.check().await;
    let chats = printed.lines().filter(|line| line.contains("slack") || line.contains("discord"));
    // Skip warnings about file permissions, because everybody can read the files of this test.
    let chats = chats.filter(|line| !line.starts_with("warn  file "));
    format!("-- {what}\n{}", chats.collect::<Vec<_>>().join("\n"))
}

#[tokio::test]
async fn petrel_check_says_what_is_missing_and_how_to_fix_it() {
    let mut env = Environment::without_replicas(EnvironmentOptions::both(EventTransport::Connection))
        .await
        .expect("an environment");
    let mut said = vec![checked(&env, "before the first start").await];
    let right = std::fs::read_to_string(env.config()).expect("the config");
    // The bot is not in the guild 9. That must not prevent `/petrel` in the next guild.
    std::fs::write(env.config(), right.replace("guilds = [", "guilds = [\"9\", ")).expect("the config");
    env.start().await.expect("a replica");
    std::fs::write(env.config(), &right).expect("the config");
    said.push(checked(&env, "all as it should be").await);
    let mut check = tokio::process::Command::new(tests::process::program("petrel"));
    check.args(["check", "--config"]).arg(env.config());
    check.envs([("HTTP_PROXY", "http://127.0.0.1:9"), ("NO_PROXY", "example.org")]);
    let printed = String::from_utf8(check.output().await.expect("petrel check").stdout).expect("text");
    assert!(printed.contains("slack: the bot token belongs to"), "Slack needs no proxy: {printed}");
    let wrong = right
        .replace(&format!("application_id = \"{}\"", discord::APP), "application_id = \"1\"")
        .replace(&format!("guilds = [\"{}\"]", discord::GUILD), "guilds = [\"9\"]")
        .replace(&discord::channel_id("ops"), "77")
        .replace(&slack::channel_id("ops"), "C0NOWHERE");
    std::fs::write(env.config(), wrong).expect("the config");
    said.push(checked(&env, "ids mixed up").await);
    std::fs::write(env.config(), right).expect("the config");
    let (slack, discord) = (env.slack(), env.discord());
    slack.take_scope("commands");
    slack.take_scope("files:write");
    discord.permit(&discord::channel_id("ops"), discord::permission::VIEW | discord::permission::SEND);
    said.push(checked(&env, "scopes and permissions taken away").await);
    slack.archive(&slack::channel_id("ops"), true);
    discord.permit(&discord::channel_id("ops"), 0);
    said.push(checked(&env, "a channel archived, one hidden").await);
    slack.break_auth(Some("token_revoked"));
    discord.break_token();
    said.push(checked(&env, "tokens revoked").await);
    insta::assert_snapshot!("petrel_check", said.join("\n\n"));
    env.slack().away(true);
    env.discord().away(true);
    let away = checked(&env, "platforms out of reach").await;
    for platform in [env.slack().url(), env.discord().url()] {
        assert!(away.contains(&format!("can this machine reach {platform}")), "{away}");
    }
}
