//! Tests how nodes are drained.

use crate::runbook::write::{call, now, op, runbook, set, step, value, wait};
use crate::runner::environment::{
    CLUSTER, Environment, NAMESPACE, WEBHOOK, broken_webhook, deployment, eventually,
};
use crate::runner::plans::{self, answer, approve, asked, has_replicas, paused, scale};
use crate::runner::start::freeze::FREEZE;
use actions::runbook::Statement;
use jiff::Timestamp;
use ledger::EntryFilter;
use model::{ObjectRef, Phase, RequestId, RequestState, RunChoice, Step};
use serde_json::{Value, json};
use simulator::PracticeConfig;
use std::time::Duration;

async fn pods_on(env: &Environment, node: &str) -> usize {
    apps_on(env, node).await.len()
}

/// Returns the label `app` of each pod on a node.
async fn apps_on(env: &Environment, node: &str) -> Vec<String> {
    let pods = env.admin().list("v1", "Pod", Some(NAMESPACE), None, None, 20).await.expect("pods");
    let there = pods.iter().filter(|pod| pod["spec"]["nodeName"] == node);
    there.map(|pod| pod["metadata"]["labels"]["app"].as_str().expect("a label").into()).collect()
}

#[tokio::test]
async fn a_pod_that_cannot_be_evicted_does_not_keep_the_others() {
    let env = Environment::new("runner_drain_budgets").await;
    env.deployment("cart", 3).await;
    env.deployment("checkout", 3).await;
    for name in ["one", "two"] {
        env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "cart"}}}}));
    }
    env.practice.settled().await;
    assert_eq!(apps_on(&env, "node-1").await, ["cart", "checkout"]);
    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1").await;
    eventually("the other pod to leave", || async { apps_on(&env, "node-1").await == ["cart"] }).await;
    let progress = || async { env.view(id).await.run?.progress };
    let line = eventually("the reason", progress).await;
    assert!(line.contains("more than one PodDisruptionBudget") && !line.contains("cart"), "{line}");
}

#[tokio::test]
async fn a_drain_outlasts_the_restart_of_the_api_server() {
    let env = Environment::new("runner_drain_restart").await;
    env.deployment("checkout", 3).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "none", "namespace": NAMESPACE},
        "spec": {"maxUnavailable": 0, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1").await;
    let shows = async |words: &str| {
        eventually(words, || async { env.view(id).await.run?.progress.filter(|line| line.contains(words)) })
            .await
    };
    shows("disruption budgets").await;
    // An API server answers 403 until it has loaded its roles.
    for (status, words) in [(503, "unable to handle"), (403, "(403)")] {
        env.practice.faults().fail_share(1.0, status);
        shows(words).await;
    }
    env.practice.faults().clear();
    shows("disruption budgets").await;
}

#[tokio::test]
async fn a_cancelled_drain_evicts_no_more_pods() {
    let config = PracticeConfig { name: CLUSTER.into(), nodes: 1, ..PracticeConfig::default() };
    let env = Environment::with("runner_drain_cancel", config).await;
    env.deployment("checkout", 60).await;
    let id = env.ask("drain node/node-1").await;
    env.practice.faults().latency(Duration::from_millis(700));
    let _runner = env.runner("w1").await;
    let evicted = || env.effects().iter().filter(|call| call.subresource == "eviction").count();
    eventually("the first eviction", || async { evicted() > 0 }).await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Cancelled).await;
    assert!(note.contains("was not completed") && note.contains("`uncordon node/node-1 -c prod`"), "{note}");
    assert!(evicted() < 60, "all pods were evicted");
}

#[tokio::test]
async fn a_drain_that_another_worker_continues_after_its_time_limit_evicts_no_pod() {
    let (env, _) = continue_too_late("runner_drain_late", json!({})).await;
    assert!(env.effects().iter().all(|call| call.subresource != "eviction"));
}

#[tokio::test]
async fn a_drain_that_fails_after_an_eviction_fires_an_alert() {
    let (env, id) = continue_too_late("runner_drain_half", json!({"hasEvicted": true})).await;
    assert_eq!(env.ledger.gauges().await.unwrap().unverified_changes, [id]);
}

/// Lets a worker take over a drain with this stored intent after its time limit. The request fails.
async fn continue_too_late(name: &str, intent: Value) -> (Environment, RequestId) {
    let env = cordoned(name, deployment("checkout", 2, "shop/app:1")).await;
    let without_time = |plan: &mut model::Plan| {
        let Step::Drain { within_s, .. } = &mut plan.steps[0] else { panic!("no drain") };
        *within_s = 0;
    };
    let id = env.ask_with("drain node/node-1", without_time).await;
    let now = Timestamp::now();
    let claims = env.ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.expect("a claim");
    env.ledger.runs().intend_step(&claims[0].fence, Phase::Act, 0, &intent, now).await.expect("an intent");
    env.ledger.runs().store_progress(&claims[0].fence, "a webhook refuses", now).await.expect("a status");
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("time is up") && note.contains("a webhook refuses"), "{note}");
    (env, id)
}

#[tokio::test]
async fn a_drain_stops_when_somebody_uncordons_its_node() {
    let config = PracticeConfig { name: CLUSTER.into(), nodes: 1, ..PracticeConfig::default() };
    let env = Environment::with("runner_drain_uncordon", config).await;
    env.deployment("checkout", 2).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "checkout", "namespace": NAMESPACE},
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "checkout"}}}}));
    let cordon = |is_cordoned: bool| {
        let mut node = env.practice.get("v1", "Node", None, "node-1").expect("the node");
        node["spec"]["unschedulable"] = is_cordoned.into();
        env.practice.apply(node);
    };
    // The node is cordoned already, so the drain is the only step.
    cordon(true);
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1").await;
    eventually("the progress", || async { env.view(id).await.run?.progress }).await;
    cordon(false);
    let note = env.ends(id, RequestState::Failed).await;
    assert!(
        note.contains("node node-1 is no longer cordoned") && note.contains("was not completed"),
        "{note}"
    );
}

#[tokio::test]
async fn a_drain_waits_for_the_pods_of_a_namespace_that_is_being_deleted() {
    let env = Environment::new("runner_drain_namespace").await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "old"}}));
    env.practice
        .apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "report", "namespace": "old"},
        "spec": {"nodeName": "node-1", "containers": [{"name": "app", "image": "shop/report:1"}]}}));
    // This webhook never responds, so Kubernetes cannot delete the pod.
    env.practice.apply(broken_webhook("DELETE", "pods"));
    env.practice.settled().await;
    assert!(env.practice.delete("v1", "Namespace", None, "old"));
    env.practice.settled().await;

    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1 --force").await;
    let progress = || async { env.view(id).await.run?.progress };
    assert_eq!(eventually("the progress", progress).await, "1 pod remains");
    assert!(env.practice.delete(WEBHOOK.0, WEBHOOK.1, None, "gate"));
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_pod_that_returns_to_the_cordoned_node_is_evicted_once_and_a_pending_one_is_reported() {
    let config = PracticeConfig { name: CLUSTER.into(), nodes: 1, ..PracticeConfig::default() };
    let env = Environment::with("runner_drain_tolerant", config).await;
    let mut operator = deployment("operator", 1, "shop/operator:1");
    operator["spec"]["template"]["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
    env.practice.apply(operator);
    env.practice.apply(deployment("checkout", 1, "shop/app:1"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1").await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert!(note.contains("except for 1 new pod in the cluster, which is Pending"), "{note}");
    let evictions = env.effects().iter().filter(|call| call.subresource == "eviction").count();
    assert_eq!((evictions, pods_on(&env, "node-1").await), (2, 1));
}

/// Creates a cluster whose only node runs this Deployment and is cordoned. A drain is then the only
/// step of its plan.
async fn cordoned(name: &str, deployment: Value) -> Environment {
    let config = PracticeConfig { name: CLUSTER.into(), nodes: 1, ..PracticeConfig::default() };
    let env = Environment::with(name, config).await;
    env.practice.apply(deployment);
    env.practice.settled().await;
    let mut node = env.practice.get("v1", "Node", None, "node-1").expect("the node");
    node["spec"]["unschedulable"] = true.into();
    env.practice.apply(node);
    env.practice.settled().await;
    env
}

/// Creates the disruption budget `keep`, which keeps this many pods of `checkout`.
pub async fn keep_pods(env: &Environment, pods: u32) {
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "keep", "namespace": NAMESPACE},
        "spec": {"minAvailable": pods, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
}

pub async fn blocked_by_budget(env: &Environment, id: RequestId) {
    let progress = async || env.view(id).await.run?.progress.filter(|line| line.contains("budgets"));
    eventually("the budget", progress).await;
}

/// Submits a request that executes `before`, drains `node-1`, and executes `after`.
async fn ask_around_a_drain(env: &Environment, before: Vec<Step>, after: Vec<Step>) -> RequestId {
    let nodes = vec![ObjectRef::new("v1", "Node", None, "node-1")];
    let drain = Step::Drain { nodes, within_s: 600, force: false };
    plans::ask(env, [before, vec![drain], after].concat(), model::Flow::default()).await
}

const IDA: &str = "[[person]]\nname = 'ida'\nidentities = ['console:ida']\ngroups = ['sre']\n";

#[tokio::test]
async fn a_drain_without_an_eviction_does_not_use_up_an_approval() {
    for restarts in [false, true] {
        let env = cordoned(&format!("runner_drain_idle_{restarts}"), deployment("checkout", 2, "shop/app:1"))
            .await
            .with_rules(IDA);
        env.deployment("cart", 0).await;
        keep_pods(&env, 4).await;
        let after = vec![plans::wait(has_replicas("cart", 1), 600), scale("cart", 5)];
        let id = ask_around_a_drain(&env, vec![approve(&["sre"], 1)], after).await;
        let mut runner = env.runner("w1").await;
        asked(&env, id).await;
        answer(&env, id, "ida", RunChoice::Approve, None).await;
        blocked_by_budget(&env, id).await;
        if restarts {
            runner.stop().await;
            runner = env.runner("w2").await;
        }
        env.deployment("checkout", 0).await;
        paused(&env, id).await;
        env.replace_rules("");
        env.practice.apply(deployment("cart", 1, "shop/app:1"));
        let question = eventually("the question", async || env.view(id).await.asks().cloned()).await;
        assert!(format!("{question:?}").contains("no longer belongs to ida"), "{question:?}");
        assert_eq!(env.replicas("cart"), 1);
        runner.stop().await;
    }
}

#[tokio::test]
async fn a_drain_that_ends_without_an_eviction_has_changed_nothing() {
    let cleanup = Statement::OnStop(None, vec![set("it.metadata.labels.cleaned", value("yes"))]);
    let drain = step("drain", [call("object", [value("Node"), value("node-1")])]);
    let steps = vec![drain, cleanup, set("it.metadata.labels.seen", value("yes"))];
    crate::environment::load_runbooks(vec![
        runbook("drain-and-fail", "Deployment", steps).load(capacity::BUILT_IN),
    ]);
    for (keep, is_cancelled) in [(2, false), (2, true), (1, false), (1, true)] {
        let has_evicted = keep == 1;
        let env = cordoned(
            &format!("runner_drain_ends_{keep}_{is_cancelled}"),
            deployment("checkout", 2, "shop/app:1"),
        )
        .await;
        env.deployment("cart", 0).await;
        keep_pods(&env, keep).await;
        let (_runner, id) = (env.runner("w1").await, env.ask("drain-and-fail deploy/cart").await);
        blocked_by_budget(&env, id).await;
        if is_cancelled {
            env.cancel(id).await;
        } else {
            let mut node = env.practice.get("v1", "Node", None, "node-1").expect("the node");
            node["spec"]["unschedulable"] = false.into();
            env.practice.apply(node);
        }
        let note =
            env.ends(id, if is_cancelled { RequestState::Cancelled } else { RequestState::Failed }).await;
        assert_eq!(note.starts_with("nothing was done"), !has_evicted, "{note}");
        let cart = env.get("Deployment", "cart").expect("cart");
        assert_eq!(cart["metadata"]["labels"]["cleaned"] == "yes", has_evicted, "{note}");
    }
}

#[tokio::test]
async fn a_freeze_stops_the_cleanup_after_an_interrupted_drain_without_an_eviction() {
    let is_released = op(now("it.spec.replicas"), model::FormulaOperation::Equal, value(1));
    let steps = vec![
        step("drain", [call("object", [value("Node"), value("node-1")])]),
        Statement::OnStop(None, vec![set("it.metadata.labels.cleaned", value("yes"))]),
        wait(600, is_released),
        set("it.metadata.labels.seen", value("yes")),
    ];
    crate::environment::load_runbooks(vec![
        runbook("drain-and-clean", "Deployment", steps).load(capacity::BUILT_IN),
    ]);
    let env = cordoned("runner_drain_cleanup", deployment("checkout", 2, "shop/app:1")).await.with_rules("");
    env.deployment("cart", 0).await;
    keep_pods(&env, 2).await;
    let (runner, id) = (env.runner("w1").await, env.ask("drain-and-clean deploy/cart").await);
    blocked_by_budget(&env, id).await;
    runner.stop().await;
    env.deployment("checkout", 0).await;
    let _runner = env.runner("w2").await;
    paused(&env, id).await;
    env.replace_rules(FREEZE);
    env.practice.apply(deployment("cart", 1, "shop/app:1"));
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("skipped the cleanup, because a freeze began"), "{note}");
    assert!(env.get("Deployment", "cart").expect("cart")["metadata"]["labels"]["cleaned"].is_null());
}

#[tokio::test]
async fn a_freeze_stops_the_cleanup_of_a_cancelled_drain_only_if_it_has_evicted_no_pod() {
    let cleanup = Statement::OnStop(None, vec![set("it.metadata.labels.cleaned", value("yes"))]);
    let drain = step("drain", [call("object", [value("Node"), value("node-1")])]);
    let steps = vec![drain, cleanup, set("it.metadata.labels.seen", value("yes"))];
    crate::environment::load_runbooks(vec![
        runbook("drain-and-stop", "Deployment", steps).load(capacity::BUILT_IN),
    ]);
    for (keep, is_cleaned) in [(2, false), (1, true)] {
        let name = format!("runner_drain_stop_{keep}");
        let env = cordoned(&name, deployment("checkout", 2, "shop/app:1")).await.with_rules("");
        env.deployment("cart", 0).await;
        keep_pods(&env, keep).await;
        let (_runner, id) = (env.runner("w1").await, env.ask("drain-and-stop deploy/cart").await);
        blocked_by_budget(&env, id).await;
        env.replace_rules(FREEZE);
        env.cancel(id).await;
        let (_, note) = env.end(id).await;
        let cart = env.get("Deployment", "cart").expect("cart");
        assert_eq!(cart["metadata"]["labels"]["cleaned"] == "yes", is_cleaned, "{note}");
    }
}

#[tokio::test]
async fn a_freeze_stops_a_cleanup_that_waits_before_the_first_change() {
    let is_released = op(now("it.spec.replicas"), model::FormulaOperation::Equal, value(1));
    let cleanup = vec![wait(600, is_released), set("it.metadata.labels.cleaned", value("yes"))];
    let drain = step("drain", [call("object", [value("Node"), value("node-1")])]);
    let steps = vec![drain, Statement::OnStop(None, cleanup), set("it.metadata.labels.seen", value("yes"))];
    crate::environment::load_runbooks(vec![
        runbook("drain-and-wait", "Deployment", steps).load(capacity::BUILT_IN),
    ]);
    let env =
        cordoned("runner_drain_stop_wait", deployment("checkout", 2, "shop/app:1")).await.with_rules("");
    env.deployment("cart", 0).await;
    keep_pods(&env, 2).await;
    let (runner, id) = (env.runner("w1").await, env.ask("drain-and-wait deploy/cart").await);
    blocked_by_budget(&env, id).await;
    // The next worker cannot know whether the drain has evicted a pod, so it runs the cleanup.
    runner.stop().await;
    env.cancel(id).await;
    let _runner = env.runner("w2").await;
    let is_cleaning =
        async || env.view(id).await.steps.iter().any(|step| step.phase == Phase::Stop).then_some(());
    eventually("the cleanup", is_cleaning).await;
    env.replace_rules(FREEZE);
    env.practice.apply(deployment("cart", 1, "shop/app:1"));
    let (_, note) = env.end(id).await;
    assert!(note.contains("skipped the cleanup, because a freeze began"), "{note}");
}

#[tokio::test]
async fn another_worker_completes_a_drain_that_has_used_its_approval() {
    let env = cordoned("runner_drain_used", deployment("checkout", 2, "shop/app:1")).await.with_rules(IDA);
    keep_pods(&env, 1).await;
    let id = ask_around_a_drain(&env, vec![approve(&["sre"], 1)], Vec::new()).await;
    let runner = env.runner("w1").await;
    asked(&env, id).await;
    answer(&env, id, "ida", RunChoice::Approve, None).await;
    blocked_by_budget(&env, id).await;
    runner.stop().await;
    env.replace_rules("");
    env.practice.delete("policy/v1", "PodDisruptionBudget", Some(NAMESPACE), "keep");
    let _runner = env.runner("w2").await;
    env.ends(id, RequestState::Succeeded).await;
    let filter = EntryFilter { request: Some(id), limit: 200, ..EntryFilter::default() };
    let entries = env.ledger.audit().entries(&filter).await.expect("the audit log");
    let starts = entries.iter().filter(|entry| entry.kind == "step.intended" && entry.body["index"] == 2);
    assert_eq!(starts.count(), 1, "the log shows one start of the drain");
}

#[tokio::test]
async fn a_freeze_holds_back_the_change_after_a_drain_without_an_eviction() {
    let node = || call("object", [value("Node"), value("node-1")]);
    let is_released = op(now("it.spec.replicas"), model::FormulaOperation::Equal, value(1));
    let steps =
        vec![step("drain", [node()]), wait(600, is_released), set("it.metadata.labels.seen", value("yes"))];
    crate::environment::load_runbooks(vec![
        runbook("drain-then-label", "Deployment", steps).load(capacity::BUILT_IN),
    ]);
    let env =
        cordoned("runner_drain_idle_first", deployment("checkout", 2, "shop/app:1")).await.with_rules("");
    env.deployment("cart", 0).await;
    keep_pods(&env, 2).await;
    let (_runner, id) = (env.runner("w1").await, env.ask("drain-then-label deploy/cart").await);
    blocked_by_budget(&env, id).await;
    env.deployment("checkout", 0).await;
    paused(&env, id).await;
    env.replace_rules(FREEZE);
    env.practice.apply(deployment("cart", 1, "shop/app:1"));
    let frozen = async || env.view(id).await.run?.waits_for.filter(|until| until.contains("stocktaking"));
    eventually("the freeze", frozen).await;
    assert!(env.get("Deployment", "cart").expect("cart")["metadata"]["labels"]["seen"].is_null());
}

#[tokio::test]
async fn a_freeze_stops_a_drain_only_until_it_has_evicted_a_pod() {
    for (keep, end) in [(2, RequestState::Failed), (1, RequestState::Succeeded)] {
        let name = format!("runner_drain_frozen_{keep}");
        let env = cordoned(&name, deployment("checkout", 2, "shop/app:1")).await.with_rules("");
        keep_pods(&env, keep).await;
        let (mut runner, id) = (env.runner("w1").await, env.ask("drain node/node-1").await);
        blocked_by_budget(&env, id).await;
        env.replace_rules(FREEZE);
        if end == RequestState::Succeeded {
            // The next worker must know of the eviction too.
            runner.stop().await;
            runner = env.runner("w2").await;
        } else {
            env.end(id).await;
        }
        env.practice.delete("policy/v1", "PodDisruptionBudget", Some(NAMESPACE), "keep");
        let note = env.ends(id, end).await;
        let is_stopped = note.contains("a freeze began") && note.contains("disruption budgets");
        assert_eq!(is_stopped, end == RequestState::Failed, "{note}");
        assert_eq!(apps_on(&env, "node-1").await.is_empty(), !is_stopped);
        runner.stop().await;
    }
}

#[tokio::test]
async fn another_worker_does_not_begin_to_evict_in_a_freeze() {
    let env = cordoned("runner_drain_taken_over", deployment("checkout", 2, "shop/app:1")).await;
    let env = env.with_rules(FREEZE);
    let (id, now) = (env.ask("drain node/node-1").await, Timestamp::now());
    let claims = env.ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.expect("a claim");
    env.ledger.runs().intend_step(&claims[0].fence, Phase::Act, 0, &json!({}), now).await.expect("an intent");
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("the drain stopped, because a freeze began"), "{note}");
    assert!(env.effects().iter().all(|call| call.subresource != "eviction"));
}

#[tokio::test]
async fn a_drain_stops_if_a_workload_is_pinned_to_its_node() {
    let mut pinned = deployment("checkout", 4, "shop/app:1");
    pinned["spec"]["template"]["spec"]["nodeName"] = json!("node-1");
    let env = cordoned("runner_drain_pinned", pinned).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(env.ask("drain node/node-1").await, RequestState::Failed).await;
    assert!(note.contains("new pods keep arriving"), "{note}");
}

#[tokio::test]
async fn another_worker_does_not_evict_a_pod_that_has_returned_to_the_cordoned_node() {
    let since = Timestamp::now();
    let mut operator = deployment("operator", 1, "shop/operator:1");
    operator["spec"]["template"]["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
    let env = cordoned("runner_drain_returned", operator).await;
    let id = env.ask("drain node/node-1").await;
    let claims =
        env.ledger.runs().claim_runs("dead", Duration::ZERO, 1, Timestamp::now()).await.expect("a claim");
    env.ledger
        .runs()
        .intend_step(&claims[0].fence, Phase::Act, 0, &json!({}), since)
        .await
        .expect("an intent");
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.effects(), []);
}

#[tokio::test]
async fn a_drain_without_force_does_not_destroy_a_pod_that_arrives_after_the_plan() {
    let env = cordoned("runner_drain_arrival", deployment("checkout", 1, "shop/app:1")).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "checkout", "namespace": NAMESPACE},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
    let notes = env.planned("drain node/node-1 --force", |_| {}).await.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("pods that arrive later")), "{notes:?}");
    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1").await;
    eventually("the progress", || async { env.view(id).await.run?.progress }).await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "report", "namespace": NAMESPACE},
        "spec": {"nodeName": "node-1", "containers": [{"name": "app", "image": "shop/report:1"}]}}));
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("needs --force: 1 pod has no controller"), "{note}");
    assert!(env.get("Pod", "report").is_some());
}

#[tokio::test]
async fn pods_leave_a_node_one_at_a_time_if_their_budget_says_so() {
    let env = Environment::new("runner_drain").await;
    env.deployment("checkout", 5).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "checkout", "namespace": NAMESPACE},
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
    let pods = env.admin().list("v1", "Pod", Some(NAMESPACE), None, None, 20).await.expect("pods");
    let node = pods[0]["spec"]["nodeName"].as_str().expect("a node").to_string();
    assert!(pods_on(&env, &node).await > 0);

    let _runner = env.runner("w1").await;
    let id = env.ask(&format!("drain node/{node}")).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(pods_on(&env, &node).await, 0);
    let blast = env.view(id).await.request.plan.blast;
    assert_eq!(blast.budgets, ["respected"], "their names can be in namespaces that a reader may not see");
    let facts = blast.facts;
    let next = format!("`uncordon node/{node}` allows new pods again");
    assert!(facts.contains(&("Afterwards".to_string(), next)), "{facts:?}");
    let object = ObjectRef::new("v1", "Node", None, node);
    let found: Value = env.admin().get(&object).await.expect("the node");
    assert_eq!(found["spec"]["unschedulable"], true);
}

#[tokio::test]
async fn the_undo_of_a_drain_succeeds_if_somebody_has_uncordoned_its_node() {
    let config = PracticeConfig { name: CLUSTER.into(), nodes: 1, ..PracticeConfig::default() };
    let env = Environment::with("runner_drain_undo", config).await;
    env.deployment("checkout", 1).await;
    env.practice.apply(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": {"name": "checkout", "namespace": NAMESPACE},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "checkout"}}}}));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("drain node/node-1").await;
    eventually("the progress", || async { env.view(id).await.run?.progress }).await;
    let mut node = env.practice.get("v1", "Node", None, "node-1").expect("the node");
    node["spec"]["unschedulable"] = false.into();
    env.practice.apply(node);
    asked(&env, id).await;
    answer(&env, id, "bob", RunChoice::Undo, None).await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(!note.contains("stays"), "{note}");
}

#[tokio::test]
async fn a_drain_names_the_budget_and_the_pod_unless_the_policy_hides_namespaces() {
    let hiding =
        "[[rule]]\nname = 'hide'\naction = 'query'\nwhen = 'actor.person == \"bob\"'\ndecide = 'refuse'\n";
    for (rules, is_named) in [("", true), (hiding, false)] {
        let env = Environment::new(&format!("drain_names_{is_named}")).await.with_rules(rules);
        env.deployment("checkout", 1).await;
        keep_pods(&env, 1).await;
        let pod = env.pod("checkout").await;
        let node = env.get("Pod", &pod).unwrap()["spec"]["nodeName"].as_str().unwrap().to_string();
        let ask = model::Ask {
            room: None,
            action: "drain".into(),
            parameters: json!({"within_s": 600}),
            target: model::Target::new("prod", None, "Node", node),
            ..model::examples::ask("")
        };
        let submitted = env.gate().submit(ask, &ledger::RequestOrigin::Other, jiff::Timestamp::now()).await;
        let Ok(engine::gate::SubmitOutcome::Request { request, .. }) = submitted else {
            panic!("{submitted:?}")
        };
        let _runner = env.runner("w1").await;
        blocked_by_budget(&env, request.id).await;
        let progress = env.view(request.id).await.run.unwrap().progress.unwrap();
        for text in [progress, request.plan.blast.note_lines().join("; ")] {
            assert_eq!([text.contains(&pod), text.contains("keep")], [is_named; 2], "{text}");
        }
    }
}
