//! Tests the buttons and forms with which people vote in Slack and Discord.

use super::{over_connections, start_environment};
use standins::{discord, slack, wait};
use std::time::{Duration, Instant};
use tests::environment::{Environment, EnvironmentOptions};
use tests::interface::{Interface, ViaDiscord, ViaSlack, fill};

/// To approve a change of this Deployment, people must type the name of the cluster.
const GUARDED: &str = "guarded";

#[tokio::test]
async fn approvers_must_type_the_right_name_of_a_protected_cluster() {
    let env = start_environment(over_connections()).await;
    env.cluster.deployment(GUARDED, 1).await.expect("a deployment");

    assert_slack_keeps_the_form_open_after_a_typo(&env).await;
    assert_discord_offers_the_button_again_after_a_typo(&env).await;
}

#[tokio::test]
async fn a_form_names_its_request_also_after_a_click_on_a_private_message() {
    let env = start_environment(over_connections()).await;
    env.cluster.deployment(GUARDED, 1).await.expect("a deployment");
    let (slack, bob) = (env.slack(), slack::account("bob"));
    let agency = slack.add_channel("agency", slack::Kind::Public, true);
    slack.add_guest("gus", &agency);
    let line = format!("scale deploy/{GUARDED} 2{}", env.scope_options());
    slack.command(&slack::account("ann"), &agency, &line).await;

    for button in ["Review", "Approve"] {
        let message = wait::until(button, || async {
            slack.seen_by(&bob, &agency).into_iter().find(|one| one.content.button(button).is_some())
        })
        .await;
        slack.click(&bob, &agency, &message.ts, button).await.expect("a button");
    }
    let form = wait::until("the form", || async { slack.modal(&bob) }).await.view["blocks"].to_string();
    assert!(form.contains("guarded from 1 to 2 replicas") && form.contains(&env.cluster.namespace), "{form}");
}

async fn assert_slack_keeps_the_form_open_after_a_typo(env: &Environment) {
    let (slack, chat) = (env.slack(), ViaSlack::new(env.slack()));
    let (bob, ops) = (slack::account("bob"), slack::channel_id("ops"));
    let request = request_scaling(env, &chat, GUARDED, 2).await;
    let card = chat.card_soon(&request).await;

    slack.click(&bob, &ops, &card.ts, "approve").await.expect("a button");
    let form = wait::until("the form", || async { slack.modal(&bob) }).await;
    assert_still_awaiting(env, &request, "opening the form").await;

    let response = slack.submit(&bob, &form, mistype_cluster).await.said;
    assert!(response["errors"].to_string().contains("as the card shows it"), "{response}");
    assert_still_awaiting(env, &request, "a wrong name").await;

    slack.submit(&bob, &slack.modal(&bob).expect("the form stays open"), fill).await;
    wait_for_slack_card(&chat, &request, "Succeeded").await;
}

async fn assert_discord_offers_the_button_again_after_a_typo(env: &Environment) {
    let (discord, chat) = (env.discord(), ViaDiscord::new(env.discord(), false));
    let (bob, ops) = (discord::account("bob"), discord::channel_id("ops"));
    let request = request_scaling(env, &chat, GUARDED, 3).await;
    let card = chat.card_soon(&request).await;

    let form = open_discord_form(env, card.id, "approve").await;
    discord.submit(&form, mistype_cluster).await;
    let hint = wait::until("the private message with the right name", || async {
        let mut messages = discord.seen_by(&bob, &ops).into_iter();
        messages.find(|message| message.only_for.is_some() && message.content.read().contains("test"))
    })
    .await;
    assert_still_awaiting(env, &request, "a wrong name").await;

    let form = open_discord_form(env, hint.id, "approve").await;
    discord.submit(&form, fill).await;
    wait::until_true("Succeeded on Discord's card", || {
        chat.card(&request).is_some_and(|card| card.content.read().contains("Succeeded"))
    })
    .await;
}

fn mistype_cluster(_label: &str) -> String {
    "tset".into()
}

#[tokio::test]
async fn a_click_with_an_expired_trigger_has_no_effect_and_is_explained() {
    let mut options = over_connections();
    options.slack_rules.trigger = Duration::ZERO;
    let env = start_environment(options).await;
    env.cluster.deployment(GUARDED, 1).await.expect("a deployment");
    let (slack, chat) = (env.slack(), ViaSlack::new(env.slack()));
    let (bob, ops) = (slack::account("bob"), slack::channel_id("ops"));
    let request = request_scaling(&env, &chat, GUARDED, 2).await;
    let card = chat.card_soon(&request).await;

    slack.click(&bob, &ops, &card.ts, "approve").await.expect("a button");

    wait::until_true("the private message that explains what to do", || {
        let mut messages = slack.seen_by(&bob, &ops).into_iter();
        messages.any(|message| message.only_for.is_some() && message.content.read().contains("Click again"))
    })
    .await;
    assert!(slack.modal(&bob).is_none());
    assert_still_awaiting(&env, &request, "a click with an expired trigger").await;
}

#[tokio::test]
async fn a_vote_in_one_chat_updates_the_card_in_the_other_within_two_seconds() {
    // Slack accepts only one message per second in a room, and Petrel may post the result before it
    // edits the card.
    const LIMIT: Duration = Duration::from_secs(2);
    let room_settings = r#"notices = ["approvals"]"#.into();
    let env = start_environment(EnvironmentOptions { room_settings, ..over_connections() }).await;
    let (in_slack, in_discord) = (ViaSlack::new(env.slack()), ViaDiscord::new(env.discord(), false));

    // Try five times, because some updates may be late on a busy machine.
    let mut delays = Vec::new();
    for replicas in 2..=6 {
        let request = request_scaling(&env, &in_slack, "checkout", replicas).await;
        let card = in_discord.card_soon(&request).await;
        in_slack.card_soon(&request).await;
        let form = open_discord_form(&env, card.id, "deny").await;

        let voted_at = Instant::now();
        env.discord().submit(&form, fill).await;
        wait_for_slack_card(&in_slack, &request, "Denied").await;
        match voted_at.elapsed() {
            delay if delay <= LIMIT => return,
            delay => delays.push(delay),
        }
    }
    panic!("never within {LIMIT:?}: {delays:?}");
}

/// Lets Ann ask for a number of replicas. Returns the id of her request.
async fn request_scaling(
    env: &Environment,
    chat: &impl Interface,
    deployment: &str,
    replicas: u32,
) -> String {
    let line = format!("scale deploy/{deployment} {replicas}{}", env.scope_options());
    chat.say("ann", &line).await.request.expect("a request")
}

/// Lets Bob click a button of a message.
async fn open_discord_form(env: &Environment, message_id: u64, button: &str) -> discord::Modal {
    let bob = discord::account("bob");
    env.discord().click(&bob, &discord::channel_id("ops"), message_id, button).await.expect("a button");
    env.discord().modal(&bob).expect("a form")
}

async fn wait_for_slack_card(chat: &ViaSlack, request: &str, status: &str) {
    wait::until_true(&format!("{status} on Slack's card"), || {
        chat.card(request).is_some_and(|card| card.content.read().contains(status))
    })
    .await;
}

async fn assert_still_awaiting(env: &Environment, request: &str, attempt: &str) {
    let request = env.api("ann").request(request).await.expect("the request");
    assert_eq!(request["state"], "awaiting", "{attempt} must not count as a vote");
}
