//! Tests who sees free text, and who sees answers in channels with guests (G12).

use super::{over_connections, start_environment};
use standins::{slack, wait};
use tests::environment::Environment;

/// Sends `get deploy` as ann, and returns Petrel's answer.
async fn answer_in(env: &Environment, channel: &str) -> slack::Message {
    let (slack, ann) = (env.slack(), slack::account("ann"));
    slack.command(&ann, channel, &format!("get deploy{}", env.scope_options())).await;
    wait::until("the answer", || async {
        slack.seen_by(&ann, channel).into_iter().find(|message| message.content.read().contains("checkout"))
    })
    .await
}

#[tokio::test]
async fn answers_are_private_in_slack_channels_with_guests_or_other_companies() {
    let env = start_environment(over_connections()).await;
    let slack = env.slack();
    let [team, agency, partner] =
        ["team", "agency", "partner"].map(|name| slack.add_channel(name, slack::Kind::Public, true));
    assert_eq!(answer_in(&env, &team).await.only_for, None);

    // Petrel has read the accounts before the guest gets one.
    slack.add_guest("gus", &agency);
    slack.share_with_other_company(&partner);
    for channel in [agency, partner] {
        assert_eq!(answer_in(&env, &channel).await.only_for, Some(slack::account("ann")), "{channel}");
    }
}

#[tokio::test]
async fn answers_are_private_in_slack_if_petrel_cannot_see_every_member() {
    let env = start_environment(over_connections()).await;
    let slack = env.slack();
    let uninvited = slack.add_channel("closed", slack::Kind::Private, false);
    let group = slack.add_channel("group", slack::Kind::Group, true);
    let [known, foreign, crowd] =
        ["known", "foreign", "crowd"].map(|name| slack.add_channel(name, slack::Kind::Private, true));
    slack.add_invisible_member("xia", &foreign);
    assert_eq!(answer_in(&env, &known).await.only_for, None);
    // The guest is on a page of members that Petrel does not read.
    for number in 0..40 {
        slack.add_member(&format!("new{number}x"), &crowd);
    }
    slack.add_guest("zed", &crowd);
    let mut public = Vec::new();
    for channel in [uninvited, group, foreign, crowd] {
        public.extend(answer_in(&env, &channel).await.only_for.is_none().then_some(channel));
    }
    assert!(public.is_empty(), "{public:?}");
}

#[tokio::test]
async fn a_private_answer_reaches_a_slack_channel_when_its_reader_posts_it() {
    let env = start_environment(over_connections()).await;
    let (slack, ops) = (env.slack(), slack::channel_id("ops"));
    let [ann, bob] = ["ann", "bob"].map(slack::account);
    let seen_by = |user: &str| {
        slack.seen_by(user, &ops).into_iter().find(|message| message.content.read().contains("containers"))
    };
    slack.command(&ann, &ops, &format!("describe deploy/checkout{}", env.scope_options())).await;
    let answer = wait::until("the private answer", || async { seen_by(&ann) }).await;
    assert!(seen_by(&bob).is_none());

    slack.click(&ann, &ops, &answer.ts, "Post to the room").await.expect("a button");
    wait::until("the posted answer", || async { seen_by(&bob) }).await;
    let is_gone = || slack.seen_by(&ann, &ops).iter().all(|message| message.ts != answer.ts);
    wait::until_true("the end of the private copy", is_gone).await;
}
