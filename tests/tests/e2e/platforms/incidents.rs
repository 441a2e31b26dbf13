//! Tests the conversation about an incident: one card for one cause, its thread, and its summary.

use super::{over_connections, text_option};
use jiff::Timestamp;
use ledger::RequestFilter;
use serde_json::json;
use standins::fault::PlatformFault;
use standins::{discord, slack, wait};
use tests::cluster::deployment;
use tests::environment::{Environment, EnvironmentOptions};
use tests::hook::{self, Hook};

const RULE: &str = "rule \"again\" {\n  on alert \"Errors\"\n  then [ restart(workload) ]\n}\n";

/// Starts Petrel beside `orders`, which calls `ledger`. The pod of `ledger` never becomes ready.
async fn start() -> Environment {
    let (extra_config, room_settings) = (hook::CONFIG.into(), r#"notices = ["incidents"]"#.into());
    let options = EnvironmentOptions { extra_config, room_settings, ..over_connections() };
    let env = Environment::without_replicas(options).await.expect("an environment");
    env.write_rules(RULE).expect("rules");
    let (mut orders, mut ledger) = (deployment("orders", 1), deployment("ledger", 1));
    orders["spec"]["template"]["spec"]["containers"][0]["env"] =
        json!([{"name": "LEDGER", "value": "http://ledger"}]);
    ledger["spec"]["template"]["metadata"]["annotations"] =
        json!({"practice.petrel.dev/behaviour": "unready"});
    let spec = json!({"selector": {"app": "ledger"}, "ports": [{"port": 80}]});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "ledger"}, "spec": spec});
    for object in [orders, ledger, service] {
        env.cluster.create(object).await.expect("an object");
    }
    let env = env.start_replicas(1).await.expect("a replica");
    env.connected().await;
    env
}

#[tokio::test]
async fn a_cause_and_its_symptom_share_a_card_whose_thread_knows_the_workload() {
    let (env, began) = (start().await, Timestamp::now());
    let hook = Hook::new(&env.replicas[0].base);
    let report = async |name: &str, workload: &str, ended: Option<Timestamp>| {
        let labels = json!({"alertname": name, "cluster": "test", "namespace": env.cluster.namespace, "deployment": workload});
        hook.tell(&[hook::alert(labels, began, ended)]).await.expect("an answer");
    };
    let (ann, ops) = (slack::account("ann"), slack::channel_id("ops"));
    let in_slack = || env.slack().seen_by(&ann, &ops);
    let (discord_ann, discord_ops) = (discord::account("ann"), discord::channel_id("ops"));
    let in_discord = |channel: &str| env.discord().seen_by(&discord_ann, channel);

    report("Down", "ledger", None).await;
    wait::until_true("the cards", || !in_slack().is_empty() && !in_discord(&discord_ops).is_empty()).await;
    report("Errors", "orders", None).await;
    let symptom = wait::until("the rule to wait", || async {
        let open = env.ledger.incidents().list(true, 10).await.ok()?;
        open.into_iter().find(|(_, handling)| handling.parent().is_some() && handling.note.is_some())
    })
    .await;
    assert!(symptom.0.healings.is_empty(), "{symptom:?}");
    wait::until_true("the symptom on the card", || {
        in_slack()[0].content.read().contains("Deployment orders")
    })
    .await;
    let details =
        env.api("ann").ask("details", &format!("incident {}", symptom.0.id)).await.expect("details");
    assert!(details.to_string().contains("depends on Deployment ledger."), "{details}");

    let (slack_thread, discord_thread) =
        (in_slack()[0].ts.clone(), in_discord(&discord_ops)[0].id.to_string());
    wait::until_true("Discord's thread", || env.discord().has_channel(&discord_thread)).await;
    env.slack().reply(&ann, &ops, &slack_thread, "scale 2 --dry-run").await;
    let command = json!([text_option("command", "scale 3 --dry-run")]);
    env.discord().command(&discord_ann, &discord_thread, "petrel", command).await;
    let in_both_threads = |text: &str| {
        env.slack()
            .seen_in_thread(&ann, &ops, &slack_thread)
            .iter()
            .any(|one| one.content.read().contains(text))
            && in_discord(&discord_thread).iter().any(|one| one.content.read().contains(text))
    };
    wait::until_true("the plans", || in_both_threads("ledger")).await;
    let filter = RequestFilter { limit: 10, ..RequestFilter::default() };
    let requests = env.ledger.requests().list(&filter).await.expect("requests");
    assert!(requests.iter().all(|request| request.plan.target.name == "ledger"), "{requests:?}");

    report("Errors", "orders", Some(Timestamp::now())).await;
    wait::until("the end of the symptom, and an empty outbox", || async {
        let (symptom, _) = env.ledger.incidents().incident(symptom.0.id).await.ok()??;
        let is_told = env.ledger.incidents().due_calls().await.ok()?.is_empty();
        symptom.end.filter(|_| is_told)?;
        (env.ledger.gauges().await.ok()?.undelivered_cards == 0).then_some(())
    })
    .await;
    // The summary is the next post, and Petrel must find it again in the thread.
    env.slack().faults().plan("chat.postMessage", PlatformFault::LoseAnswer);
    report("Down", "ledger", Some(Timestamp::now())).await;
    wait::until_true("the summaries", || in_both_threads("Summary of incident")).await;
    let summaries = || {
        let replies = env.slack().seen_in_thread(&ann, &ops, &slack_thread).into_iter();
        Vec::from_iter(replies.filter(|one| one.content.read().contains("Summary of incident")))
    };
    wait::until_true("the second attempt", || summaries().len() > 1 || summaries()[0].edited_at.is_some())
        .await;
    assert_eq!(summaries().len(), 1);
}
