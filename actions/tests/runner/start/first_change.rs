//! Tests what can happen between an approval and the first change (G2, G3).

use crate::environment::load_runbooks;
use crate::runbook::write::{at, call, runbook, set};
use crate::runner::environment::{Environment, NAMESPACE, WEBHOOK, broken_webhook, deployment, eventually};
use jiff::{SignedDuration, Timestamp};
use model::{RequestId, RequestState};
use serde_json::json;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const FREEZE: &str = "[[freeze]]\nname = 'f'\nfrom = '0 0 0 * * *'\nlasts = '24h'\n";

/// Submits a request whose change a webhook keeps refusing.
async fn ask_while_refused(env: &Environment) -> RequestId {
    env.deployment("checkout", 2).await;
    let id = env.ask("scale deploy/checkout 4").await;
    env.practice.apply(broken_webhook("UPDATE", "deployments"));
    id
}

#[tokio::test]
async fn a_change_that_the_cluster_keeps_refusing_stops_after_a_cancellation() {
    let env = Environment::new("first_refused_cancel").await;
    let id = ask_while_refused(&env).await;
    let _runner = env.runner("w1").await;
    eventually("the intent", async || env.view(id).await.steps.len() == 1).await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Cancelled).await;
    assert!(note.contains("nothing was done"), "{note}");
}

#[tokio::test]
async fn a_change_that_the_database_has_forgotten_is_not_repeated() {
    let env = Environment::new("first_forgotten").await;
    let earlier = RequestId::new();
    let mut requests = Vec::new();
    for name in ["own", "later", "earlier"] {
        env.deployment(name, 1).await;
        let id = env.ask(&format!("scale deploy/{name} +1")).await;
        // The ids of requests contain their time in milliseconds.
        tokio::time::sleep(Duration::from_millis(5)).await;
        let author = match name {
            "own" => id,
            "later" => RequestId::new(),
            _ => earlier,
        };
        let mut changed = deployment(name, 2, &env.image(name));
        changed["metadata"]["annotations"] = json!({"petrel.dev/step": format!("{author}/1/act/0")});
        env.practice.apply(changed);
        requests.push(id);
    }
    let _runner = env.runner("w1").await;
    for id in &requests[..2] {
        let note = env.ends(*id, RequestState::Unknown).await;
        assert!(note.contains("has no record of it"), "{note}");
    }
    env.ends(requests[2], RequestState::Succeeded).await;
    assert_eq!(["own", "later", "earlier"].map(|name| env.replicas(name)), [2, 2, 3]);
}

#[tokio::test]
async fn petrel_plans_again_if_the_first_object_of_a_selector_is_gone() {
    let env = Environment::new("first_object_gone").await;
    let id = env.ask("drain node/kubernetes.io/os=linux").await;
    assert!(env.practice.delete("v1", "Node", None, "node-1"));
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.view(id).await.request.revision, 2);
}

#[tokio::test]
async fn a_change_that_the_cluster_keeps_refusing_stops_in_a_freeze() {
    let env = Environment::new("first_refused_freeze").await.with_rules("");
    let id = ask_while_refused(&env).await;
    let _runner = env.runner("w1").await;
    eventually("the intent", async || env.view(id).await.steps.len() == 1).await;
    env.replace_rules(FREEZE);
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("a freeze began"), "{note}");
}

#[tokio::test]
async fn petrel_plans_again_if_the_cluster_keeps_refusing_the_first_change() {
    let env = Environment::new("first_refused_long").await;
    let id = ask_while_refused(&env).await;
    let _runner = env.runner("w1").await;
    let progress = eventually("a new check", async || env.view(id).await.run?.progress).await;
    assert!(progress.starts_with("Nothing has changed yet"), "{progress}");
    assert!(env.practice.delete(WEBHOOK.0, WEBHOOK.1, None, "gate"));
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0")]);
}

#[tokio::test]
async fn a_run_waits_for_an_api_server_that_refuses_calls_after_its_restart() {
    let env = Environment::new("first_server_restart").await;
    env.deployment("checkout", 1).await;
    let id = ask_earlier(&env, "scale deploy/checkout 2").await;
    env.practice.faults().fail_next(1, 403);
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
}

/// Submits a request that was allowed a minute ago, so the runner plans it again.
async fn ask_earlier(env: &Environment, line: &str) -> RequestId {
    let at = Timestamp::now() - SignedDuration::from_mins(1);
    env.submit(&env.planned_at(line, at, |_| {}).await).await
}

#[tokio::test]
async fn a_cancellation_or_a_freeze_while_petrel_plans_again_stops_the_change() {
    for (name, is_freeze) in [("first_planning_cancel", false), ("first_planning_freeze", true)] {
        let env = Environment::new(name).await.with_rules("");
        env.deployment("checkout", 2).await;
        let id = ask_earlier(&env, "restart deploy/checkout").await;
        let calls = env.practice.audit().len();
        env.practice.faults().latency(Duration::from_secs(2));
        let _runner = env.runner("w1").await;
        eventually("the dry run", async || env.practice.audit().len() > calls).await;
        match is_freeze {
            true => env.replace_rules(FREEZE),
            false => env.cancel(id).await,
        }
        env.practice.faults().clear();
        eventually("the run to end or wait", async || {
            let view = env.view(id).await;
            view.request.state.is_final() || view.run.is_some_and(|run| run.waits_for.is_some())
        })
        .await;
        let expected = if is_freeze { RequestState::Approved } else { RequestState::Cancelled };
        assert_eq!((env.view(id).await.request.state, env.effects()), (expected, Vec::new()));
    }
}

#[tokio::test]
async fn the_policy_decides_about_an_impact_that_has_grown() {
    let rule = "[[rule]]\nname = 'large'\naction = '*'\nwhen = 'plan.pods > 5'\ndecide = 'refuse'\n";
    let freeze = format!("{FREEZE}when = 'plan.pods > 5'\n");
    for (name, rules, replicas, expected) in [
        ("first_impact_small", rule, 4, (RequestState::Succeeded, 1)),
        ("first_impact_large", rule, 8, (RequestState::Refused, 2)),
        ("first_impact_frozen", &freeze, 8, (RequestState::Refused, 2)),
    ] {
        let env = Environment::new(name).await.with_rules(rules);
        env.deployment("checkout", 2).await;
        let id = env.ask("restart deploy/checkout").await;
        env.deployment("checkout", replicas).await;
        let _runner = env.runner("w1").await;
        let request = env.until(id, &[]).await.request;
        assert_eq!((request.state, request.revision), expected, "{name}: {:?}", request.note);
    }
}

#[tokio::test]
async fn petrel_plans_again_even_if_the_object_of_the_first_step_is_unchanged() {
    let env = Environment::new("first_unchanged").await;
    env.deployment("checkout", 2).await;
    let pod = env.pod("checkout").await;
    let id = ask_earlier(&env, &format!("delete-pod pod/{pod} --force")).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "checkout", "namespace": NAMESPACE},
        "spec": {"minAvailable": 2, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    assert_eq!(env.until(id, &[]).await.request.revision, 2, "the budget is a new warning");
}

#[tokio::test]
async fn a_rollout_that_would_now_stop_all_pods_gets_a_new_plan() {
    let env = Environment::new("first_recreate").await;
    let all_at_once = json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "100%"}});
    for (name, line, strategy, warning) in [
        ("a", "set-image deploy/a app=shop/app:2", json!({"type": "Recreate"}), "Recreate"),
        ("b", "config-set cm/b MODE=new", json!({"type": "Recreate"}), "Recreate"),
        ("c", "restart deploy/c", all_at_once, "maxUnavailable"),
    ] {
        env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": name, "namespace": NAMESPACE}, "data": {"MODE": "old"}}));
        let mut reader = deployment(name, 2, "shop/app:1");
        reader["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
            json!([{"configMapRef": {"name": name}}]);
        env.practice.apply(reader.clone());
        env.practice.settled().await;
        let id = ask_earlier(&env, line).await;
        reader["spec"]["strategy"] = strategy;
        env.practice.apply(reader);
        let runner = env.runner(name).await;
        let request = env.until(id, &[RequestState::Awaiting]).await.request;
        assert_eq!(request.revision, 2, "{line}: {:?}", request.note);
        assert!(request.plan.blast.note_lines().iter().any(|note| note.contains(warning)), "{line}");
        runner.stop().await;
    }
}

fn next_stamp() -> String {
    static WRITES: AtomicU32 = AtomicU32::new(0);
    WRITES.fetch_add(1, Ordering::Relaxed).to_string()
}

#[tokio::test]
async fn a_webhook_that_writes_a_new_annotation_each_time_does_not_change_the_plan() {
    let env = Environment::new("first_stamped").await;
    env.deployment("checkout", 2).await;
    env.practice.mutate_writes(|object| object["metadata"]["annotations"]["at"] = next_stamp().into());
    let _runner = env.runner("w1").await;
    for line in ["scale deploy/checkout 3", "restart deploy/checkout"] {
        let id = ask_earlier(&env, line).await;
        env.ends(id, RequestState::Succeeded).await;
        assert_eq!(env.view(id).await.request.revision, 1);
    }
}

#[tokio::test]
async fn a_request_whose_plan_keeps_changing_ends() {
    let env = Environment::new("first_endless").await.with_rules("");
    env.deployment("checkout", 2).await;
    env.practice.mutate_writes(|object| object["metadata"]["labels"]["at"] = next_stamp().into());
    let id = ask_earlier(&env, "scale deploy/checkout 3").await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("the plan has changed 5 times"), "{note}");
    assert_eq!(env.effects(), []);
}

#[tokio::test]
async fn a_change_that_a_webhook_discards_does_not_succeed() {
    for (name, line) in
        [("image", "set-image deploy/checkout app=shop/app:2"), ("restart", "restart deploy/checkout")]
    {
        let env = Environment::new(&format!("first_discarded_{name}")).await;
        env.deployment("checkout", 2).await;
        let id = env.ask(line).await;
        env.practice.mutate_writes(|object| {
            object["spec"]["template"]["spec"]["containers"][0]["image"] = "shop/app:1".into();
            object["spec"]["template"]["metadata"].as_object_mut().unwrap().remove("annotations");
        });
        let _runner = env.runner("w1").await;
        let note = env.ends(id, RequestState::Failed).await;
        assert!(note.contains("kept the old values"), "{note}");
    }
}

#[tokio::test]
async fn a_restart_is_refused_if_a_webhook_discards_it() {
    let env = Environment::new("first_no_restart").await;
    env.deployment("checkout", 2).await;
    env.practice.mutate_writes(|object| {
        object["spec"]["template"]["metadata"].as_object_mut().unwrap().remove("annotations");
    });
    let why = env.refused("restart deploy/checkout").await;
    assert!(why.contains("discards the restart"), "{why}");
}

#[tokio::test]
async fn a_restart_that_a_restored_database_has_forgotten_is_not_repeated() {
    let env = Environment::new("first_restored").await;
    env.deployment("checkout", 2).await;
    let at = Timestamp::now() - SignedDuration::from_mins(1);
    let id = env.submit(&env.planned_at("restart deploy/checkout", at, |_| {}).await).await;
    let mut restarted = deployment("checkout", 2, "shop/app:1");
    let time = at.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string();
    restarted["spec"]["template"]["metadata"]["annotations"] =
        json!({"kubectl.kubernetes.io/restartedAt": time});
    env.practice.apply(restarted);
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Cancelled).await;
    assert!(note.contains("the workload already has this restart"), "{note}");
}

#[tokio::test]
async fn an_error_of_the_last_check_shows_no_secret() {
    let amount = call("quantity", [at("it.data.n")]);
    load_runbooks(vec![
        runbook("copy", "ConfigMap", vec![set("it.data.copy", call("text", [amount]))])
            .load(capacity::BUILT_IN),
    ]);
    let env = Environment::new("first_secret").await;
    let store = |n: &str| {
        env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "web", "namespace": NAMESPACE}, "data": {"n": n}}))
    };
    env.deployment("checkout", 1).await;
    store("1");
    let id = ask_earlier(&env, "copy cm/web").await;
    store("postgres://app:hunter2@db/shop");
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("it.data.n is not a quantity") && !note.contains("hunter2"), "{note}");
}

#[tokio::test]
async fn a_request_fails_at_once_if_a_webhook_refuses_its_last_check() {
    for code in [401, 404, 409] {
        let env = Environment::new(&format!("first_denied_{code}")).await;
        env.deployment("checkout", 2).await;
        let id = ask_earlier(&env, "scale deploy/checkout 3").await;
        env.practice.faults().deny_writes(code);
        let _runner = env.runner("w1").await;
        let note = env.ends(id, RequestState::Failed).await;
        assert!(
            note.contains("denied the request") && note.contains("Check this admission webhook"),
            "{note}"
        );
    }
}

#[tokio::test]
async fn scale_is_refused_if_a_webhook_chooses_another_number() {
    let env = Environment::new("first_capped").await;
    env.deployment("checkout", 2).await;
    env.practice.mutate_writes(|object| object["spec"]["replicas"] = 3.into());
    let why = env.refused("scale deploy/checkout 5").await;
    assert!(why.contains("to 3 instead of 5"), "{why}");
}

#[tokio::test]
async fn an_approved_request_waits_while_the_token_of_its_cluster_is_replaced() {
    let env = Environment::new("first_token").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("scale deploy/checkout 3").await;
    env.practice.faults().fail_share(1.0, 401);
    let _runner = env.runner("w1").await;
    let progress = eventually("the reason", async || env.view(id).await.run?.progress).await;
    assert!(progress.contains("(401)"), "{progress}");
    env.practice.faults().clear();
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_drain_waits_while_the_token_of_its_cluster_is_replaced() {
    let env = Environment::new("first_token_drain").await;
    env.deployment("checkout", 3).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "none", "namespace": NAMESPACE},
        "spec": {"maxUnavailable": 0, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
    let (_runner, id) = (env.runner("w1").await, env.ask("drain node/node-1").await);
    let progress = async |text: &str| env.view(id).await.run?.progress.filter(|line| line.contains(text));
    eventually("the budget", async || progress("disruption budgets").await).await;
    env.practice.faults().fail_share(1.0, 401);
    eventually("the refused token", async || progress("(401)").await).await;
    env.practice.faults().clear();
    env.practice.delete("policy/v1", "PodDisruptionBudget", Some(NAMESPACE), "none");
    env.ends(id, RequestState::Succeeded).await;
}
