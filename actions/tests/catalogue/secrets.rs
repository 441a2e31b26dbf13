//! Tests that no diff and no view of an object shows the copy of a secret, with the default role (G12).

use crate::environment::{Environment, all_rights, load_runbooks, with_rights};
use crate::runbook::write::{runbook, set, value};
use actions::catalogue::masked_plan;
use cluster::Cluster;
use model::{Plan, Risk, examples};
use serde_json::{Value, json};

/// Only the Secrets of a Helm release say that these two are passwords.
const OLD: &str = "Zq7rT2mX";
const NEW: &str = "Wy01x9Lm";
/// The object itself says that this is a password.
const NAMED: &str = "correcthorse";

fn metadata(name: &str) -> Value {
    let release = json!({"meta.helm.sh/release-name": "site", "meta.helm.sh/release-namespace": "shop"});
    json!({"name": name, "namespace": "shop", "annotations": release})
}

fn container(login: &str) -> Value {
    let env = [("DB_PASSWORD", NAMED), ("MODE", "verbose"), ("HEAP", "1024Mi"), ("LOGIN", login)];
    json!({"name": "app", "image": "registry.example/site:1", "args": [format!("app/{NAMED}")],
        "env": env.map(|(name, value)| json!({"name": name, "value": value}))})
}

fn deployment(login: &str) -> Value {
    let labels = json!({"app": "site"});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata("site"), "spec": {
        "replicas": 1, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container(login)]}}}})
}

fn settings(level: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata("site"),
        "data": {"LEVEL": "info", "LOGIN": NEW, "site.conf": format!("level {level}\nlogin {NEW}\n")}})
}

/// Returns a cluster with the objects of a Helm release, and a client that has the default role.
async fn release() -> (Environment, Cluster) {
    let env = Environment::shop().await;
    let pod = json!({"spec": {"restartPolicy": "Never", "containers": [container(NEW)]}});
    let nightly = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": metadata("nightly"),
        "spec": {"schedule": "0 3 * * *", "suspend": true, "jobTemplate": {"spec": {"template": pod}}}});
    for object in [deployment(OLD), deployment(NEW), settings("info"), nightly] {
        env.practice.apply(object);
        env.practice.settled().await;
    }
    let cluster = env.also(&with_rights(&env.practice, &all_rights()), 5);
    (env, cluster)
}

fn shown(plan: &Plan) -> String {
    json!(masked_plan(plan, &examples::test_keys()).plan).to_string()
}

fn has_secret(text: &str) -> bool {
    [OLD, NEW, NAMED].iter().any(|secret| text.contains(secret))
}

#[tokio::test]
async fn no_plan_and_no_view_shows_the_copy_of_a_secret_with_the_default_role() {
    let (env, cluster) = release().await;
    let steps = vec![set("it.data.LOGIN", value("nobody"))];
    load_runbooks(vec![runbook("reset-login", "ConfigMap", steps).load(capacity::BUILT_IN)]);
    let mut all = Vec::new();
    for line in [
        "set-image deploy/site app=registry.example/site:2",
        "rollback deploy/site --to 1",
        "run-job cronjob/nightly",
        "config-set cm/site LEVEL=debug",
        "config-set cm/site LOGIN=nobody",
        "reset-login cm/site",
    ] {
        all.push((line.to_string(), shown(&env.plan_on(&cluster, line).await.expect(line))));
    }
    for target in ["deploy/site".to_string(), format!("pod/{}", env.pods("site").await[0])] {
        let line = format!("describe {target}");
        let text = env.ask_on(&cluster, &line, Some("shop")).await.unwrap().code.unwrap();
        assert!(text.contains("verbose") && text.contains("1024Mi"), "{text}");
        all.push((line, text));
    }
    all.retain(|(_, text)| has_secret(text));
    assert!(all.is_empty(), "{all:#?}");
}

#[tokio::test]
async fn a_file_shows_its_changed_lines_and_hides_the_copies_in_the_others() {
    let (env, _) = release().await;
    let mut named = deployment("nobody");
    named["metadata"] = json!({"name": "plain", "namespace": "shop"});
    env.practice.apply(named.clone());
    named["spec"]["template"]["spec"]["containers"][0]["args"] = json!([format!("app/{NAMED}"), "--fast"]);
    let plan = env.plan_file("apply shop", &named.to_string()).await.unwrap();
    assert!(plan.diff.contains("--fast") && !has_secret(&shown(&plan)), "{}", shown(&plan));

    let mut settings = settings("debug");
    settings["metadata"] = json!({"name": "site", "namespace": "shop"});
    let mut live = self::settings("info");
    live["data"]["DB_PASSWORD"] = NEW.into();
    env.practice.apply(live);
    let plan = env.plan_file("apply shop", &settings.to_string()).await.unwrap();
    assert!(plan.diff.contains("level debug") && !has_secret(&shown(&plan)), "{}", shown(&plan));
}

#[tokio::test]
async fn approvers_see_a_typed_value_so_a_right_guess_looks_like_a_wrong_one() {
    let (env, cluster) = release().await;
    let mut seen: Vec<(String, Risk)> = Vec::new();
    for guess in [NEW, "Wy01x9Ln"] {
        let plan = env.plan_on(&cluster, &format!("config-set cm/site GUESS={guess}")).await.unwrap();
        let plan = masked_plan(&plan, &examples::test_keys()).plan;
        assert!(plan.diff.contains(&format!("GUESS: {guess}")), "{}", plan.diff);
        seen.push((json!([plan.diff, plan.steps]).to_string().replace(guess, "?"), plan.risk));
    }
    assert_eq!(seen[0], seen[1]);
}
