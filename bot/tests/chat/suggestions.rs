//! Tests how Petrel corrects and completes commands with what it knows about the cluster.

use super::platforms::typed;
use super::private_answer;
use crate::environment::{Environment, POLICY, ROOM, actor};
use app::commands::grammar::ParseContext;
use app::commands::suggest::completion;
use jiff::Timestamp;

async fn where_a_restart_needs_a_reason(name: &str) -> Environment {
    let policy = POLICY.replace(r#"["restart"], "#, r#"["restart"], needs_why = true, "#);
    Environment::under(&policy, name, ROOM).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn typing_errors_are_private_and_come_with_the_right_command() {
    let env = Environment::new("chat_typo").await;
    env.is_known().await;
    let answer = private_answer(&env, "ann", "restart deplyo/checkout").await;
    assert!(answer.contains("'deplyo' is not a known kind") && answer.contains("^^^^^^"), "{answer}");
    let answer = private_answer(&env, "ann", "restart deploy/chekout").await;
    assert!(answer.contains("Deployment shop/chekout does not exist"), "{answer}");
    assert!(answer.contains("Did you mean `restart deploy/checkout -n shop -c prod-eu`?"), "{answer}");
    assert_eq!(env.cards("ops", "ann").await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_reason_is_named_together_with_the_command() {
    let env = where_a_restart_needs_a_reason("chat_why").await;
    let answer = private_answer(&env, "ann", "restart deploy/checkout").await;
    assert_eq!(
        answer,
        "Needs a reason\n`restart deploy/checkout -n shop -c prod-eu`\nNothing was requested yet.\n"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_suggestion_corrects_all_mistakes_and_asks_for_the_reason() {
    let env = where_a_restart_needs_a_reason("chat_typo_why").await;
    env.is_known().await;
    for (line, title) in [
        ("restart deploy/chekout", "Deployment shop/chekout does not exist"),
        ("restart deploy/chekout -n shopp", "Deployment shopp/chekout does not exist"),
        ("restrat deploy/chekout -c prod-ue", "there is no command 'restrat'"),
        ("rollout restart deploy/checkout", "Petrel has its own command for this"),
    ] {
        let card = env.event("console:ann", "console:ops", typed(line)).await.expect("a private answer");
        let [button] = card.buttons.as_slice() else { panic!("{line}: {card:#?}") };
        assert_eq!(card.title, title);
        assert_eq!(button.line.as_deref(), Some("restart deploy/checkout -n shop -c prod-eu"), "{line}");
        assert!(button.wants_reason && button.label == "Send with a reason", "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_without_a_namespace_gets_a_suggestion_that_the_person_may_run() {
    let rules = r#"rule = [
    { name = "guests read no logs", action = "query", decide = "refuse",
      when = '"guests" in actor.groups && action == "logs"' },
    { name = "oncall reads only the shop", action = "query", decide = "refuse",
      when = '"oncall" in actor.groups && action != "clusters" && target.namespace != "shop"' },"#;
    let config = ROOM.replace("namespace = \"shop\"\n", "");
    let env = Environment::under(&POLICY.replace("rule = [", rules), "chat_namespace", &config).await;
    env.is_known().await;
    for (who, line, suggestion) in [
        ("bob", "logs checkout", "logs deployment/checkout"),
        ("bob", "describe deploy/checkout", "describe deploy/checkout"),
        ("bob", "describe pod checkout -n shop", "describe deployment/checkout"),
        ("ann", "logs deploy/checkout", "logs deploy/checkout"),
    ] {
        let answer = private_answer(&env, who, line).await;
        assert!(answer.contains(&format!("Did you mean `{suggestion} -n shop -c prod-eu`?")), "{answer}");
    }
    let answer = private_answer(&env, "eve", "logs deploy/checkout").await;
    assert!(!answer.contains("-n shop"), "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn petrel_knows_where_an_object_is_and_completes_the_command() {
    let env = Environment::new("chat_place").await;
    env.is_known().await;
    for (line, completed) in [
        ("restart deploy/checkout --why 'two words'", "restart deploy/checkout --why \"two words\""),
        ("restart checkout", "restart deploy/checkout"),
        ("kubectl rollout restart deploy checkout", "restart deploy/checkout"),
        ("restart deploy/checkout -n default", "restart deploy/checkout"),
    ] {
        let card = env.event("console:ann", "console:lobby", typed(line)).await.expect("a private answer");
        let suggestion = format!("{completed} -n shop -c prod-eu");
        let offered: Vec<&str> = card.buttons.iter().filter_map(|button| button.line.as_deref()).collect();
        assert_eq!(offered, [suggestion.as_str()], "{line}: {card:#?}");
        assert!(card.text.is_some_and(|text| text.contains(&format!("`{suggestion}`"))), "it can be copied");
    }

    let ann = env.app.gate.who(&actor("ann")).await.unwrap().unwrap();
    let (clusters, text) = (["prod-eu".to_string()], "restart check");
    for (cluster, namespace, offered) in [
        (None, None, "deploy/checkout -n shop -c prod-eu"),
        (Some("prod-eu"), None, "deploy/checkout -n shop"),
        (Some("prod-eu"), Some("shop"), "deploy/checkout"),
    ] {
        let room = ParseContext { clusters: &clusters, cluster, namespace, ..ParseContext::default() };
        let words = completion::complete(&env.app, &ann, text, text.len(), &room, Timestamp::now()).await;
        assert_eq!(words.first().map(|one| one.word.as_str()), Some(offered), "{words:?}");
    }
}
