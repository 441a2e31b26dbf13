//! Tests the order of several requests for one target.

use crate::runner::changes::apply::{applied, ask_to_apply, data, settings};
use crate::runner::environment::{Environment, deployment, eventually};
use crate::runner::plans;
use engine::gate::{Ballot, SubmitOutcome};
use jiff::Timestamp;
use ledger::{DecisionOutcome, RequestOrigin};
use model::{Ask, RequestId, RequestState, Verdict};
use serde_json::json;
use std::time::Duration;

const ALLOW_BREAK_GLASS: &str = "[[rule]]\nname = 'urgent'\naction = 'break-glass'\ndecide = 'allow'\n";

async fn break_glass(env: &Environment, line: &str) -> RequestId {
    let mut urgent = env.planned(line, |_| {}).await;
    (urgent.ask.break_glass, urgent.ask.why) = (true, Some("an outage".into()));
    env.submit(&urgent).await
}

/// Requests the image `shop/app:2`, which Bob must approve.
pub async fn ask_for_a_vote(env: &Environment) -> RequestId {
    submit(env, env.planned("set-image deploy/checkout app=shop/app:2", |_| {}).await.ask).await
}

pub async fn submit(env: &Environment, ask: Ask) -> RequestId {
    match env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an outcome") {
        SubmitOutcome::Request { request, .. } => request.id,
        other => panic!("no request: {other:?}"),
    }
}

async fn approve(env: &Environment, request: RequestId) {
    approve_as(env, "console:bob", request).await;
}

pub async fn approve_as(env: &Environment, actor: &str, request: RequestId) {
    let (actor, verdict) = (actor.parse().expect("an actor"), Verdict::Approve);
    let ballot =
        Ballot { request, actor, verdict, digest: None, reason: None, typed: None, passkey_for: None };
    let outcome = env.gate().vote(&ballot, Timestamp::now()).await.expect("an outcome");
    assert!(matches!(outcome, DecisionOutcome::Accepted(_)), "{outcome:?}");
}

/// Submits a break-glass request that restores the image `shop/app:1` after a bad release.
async fn roll_back_a_bad_release(env: &Environment) -> RequestId {
    env.practice.apply(deployment("checkout", 2, "shop/app:9"));
    env.practice.settled().await;
    break_glass(env, "set-image deploy/checkout app=shop/app:1").await
}

#[tokio::test]
async fn a_request_that_gets_a_new_plan_still_runs_before_newer_ones() {
    let env = Environment::new("runner_order").await;
    env.deployment("checkout", 2).await;
    let mut ids = Vec::new();
    for replicas in [3, 4] {
        ids.push(env.ask(&format!("scale deploy/checkout {replicas}")).await);
    }
    // Now only the last request has a current plan.
    env.deployment("checkout", 3).await;
    ids.push(env.ask("scale deploy/checkout 5").await);
    let _runner = env.runner("w1").await;
    for id in ids {
        env.end(id).await;
    }
    assert_eq!(env.replicas("checkout"), 5);
}

#[tokio::test]
async fn a_break_glass_request_warns_of_a_file_that_is_changing_its_object() {
    let env = Environment::new("runner_overlap_warning").await.with_rules(ALLOW_BREAK_GLASS);
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let mut stuck = deployment("checkout", 2, "shop/app:2");
    stuck["spec"]["template"]["spec"]["nodeSelector"] = json!({"pool": "none"});
    crate::runner::changes::apply::verifying(&env, &[stuck]).await;
    let ask = env.planned("scale deploy/checkout 3", |_| {}).await.ask;
    let id = submit(&env, Ask { break_glass: true, why: Some("an outage".into()), ..ask }).await;
    let notes = env.view(id).await.request.plan.blast.note_lines().join("; ");
    assert!(notes.contains("another request is changing this object"), "{notes}");
}

#[tokio::test]
async fn the_answer_that_there_is_nothing_to_do_mentions_a_running_request() {
    let env = Environment::new("runner_nothing_running").await;
    let mut stuck = deployment("checkout", 2, "shop/app:1");
    stuck["spec"]["template"]["spec"]["nodeSelector"] = json!({"pool": "none"});
    env.practice.apply(stuck);
    let _runner = env.runner("w1").await;
    env.until(env.ask("restart deploy/checkout").await, &[RequestState::Verifying]).await;
    let why = env.refused("scale deploy/checkout 2").await;
    assert!(why.contains("(restart) for this target is still running"), "{why}");
}

#[tokio::test]
async fn a_queued_request_is_mentioned_and_does_not_overwrite_a_newer_break_glass_change() {
    let env = Environment::new("runner_overtaken").await;
    env.deployment("checkout", 2).await;
    let older = env.ask("scale deploy/checkout 3").await;
    let why = env.refused("scale deploy/checkout 2").await;
    assert!(
        why.contains(&format!("request {} (scale) for this target has not started", older.short())),
        "{why}"
    );

    break_glass(&env, "scale deploy/checkout 9").await;
    let _runner = env.runner("w1").await;
    let note = env.ends(older, RequestState::Failed).await;
    assert!(note.contains("a newer break-glass change"), "{note}");
    assert_eq!(env.replicas("checkout"), 9);
}

#[tokio::test]
async fn a_queued_request_does_not_overwrite_a_break_glass_change_back_to_the_planned_value() {
    let env = Environment::new("runner_overtaken_same").await;
    env.deployment("checkout", 2).await;
    let (scale, restart) =
        (env.ask("scale deploy/checkout 4").await, env.ask("restart deploy/checkout").await);
    env.deployment("checkout", 3).await;
    break_glass(&env, "scale deploy/checkout 2").await;
    let _runner = env.runner("w1").await;
    env.ends(scale, RequestState::Failed).await;
    env.ends(restart, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn a_request_that_was_approved_before_a_break_glass_change_fails() {
    let env = Environment::new("runner_overtaken_votes").await;
    env.deployment("checkout", 2).await;
    let id = ask_for_a_vote(&env).await;
    approve(&env, id).await;
    roll_back_a_bad_release(&env).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("a newer break-glass change"), "{note}");
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_vote_after_a_break_glass_change_counts() {
    let env = Environment::new("runner_vote_after_urgent").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = ask_for_a_vote(&env).await;
    env.ends(roll_back_a_bad_release(&env).await, RequestState::Succeeded).await;
    approve(&env, id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.image("checkout"), "shop/app:2");
}

#[tokio::test]
async fn a_request_that_was_approved_while_a_break_glass_request_was_queued_fails() {
    let env = Environment::new("runner_vote_while_queued").await;
    env.deployment("checkout", 2).await;
    let id = ask_for_a_vote(&env).await;
    roll_back_a_bad_release(&env).await;
    approve(&env, id).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Failed).await;
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn many_other_requests_do_not_hide_a_break_glass_change() {
    let env = Environment::new("runner_overtaken_hidden").await;
    env.deployment("checkout", 2).await;
    let older = env.ask("scale deploy/checkout 3").await;
    break_glass(&env, "scale deploy/checkout 9").await;
    for _ in 0..50 {
        env.cancel(env.ask("scale deploy/checkout 4").await).await;
    }
    let _runner = env.runner("w1").await;
    env.ends(older, RequestState::Failed).await;
    assert_eq!(env.replicas("checkout"), 9);
}

#[tokio::test]
async fn a_request_for_another_target_does_not_overwrite_a_break_glass_change() {
    let env = plans::environment("runner_overtaken_target").await;
    let _runner = env.runner("w1").await;
    let older = env.planned("scale deploy/checkout 3", |_| {}).await;
    let mut urgent =
        env.planned("scale deploy/cart 4", |plan| plan.steps.push(plans::scale("checkout", 9))).await;
    urgent.ask.break_glass = true;
    env.ends(env.submit(&urgent).await, RequestState::Succeeded).await;
    let note = env.ends(env.submit(&older).await, RequestState::Failed).await;
    assert!(note.contains("a newer break-glass change"), "{note}");
    assert_eq!(env.replicas("checkout"), 9);
}

#[tokio::test]
async fn the_newer_of_two_queued_break_glass_requests_wins() {
    let env = Environment::new("runner_two_urgent").await.with_rules(ALLOW_BREAK_GLASS);
    env.deployment("checkout", 2).await;
    break_glass(&env, "scale deploy/checkout 9").await;
    let newer = break_glass(&env, "scale deploy/checkout 5").await;
    let _runner = env.runner("w1").await;
    env.ends(newer, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 5);
}

#[tokio::test]
async fn a_break_glass_request_starts_after_the_cancellation_of_a_stuck_change() {
    let env = Environment::new("runner_urgent_blocked").await;
    env.deployment("checkout", 2).await;
    // The verification lasts longer than the test.
    let mut parts = env.parts();
    parts.stable_for = Duration::from_secs(600);
    let _runner = parts.runner("w1", Duration::from_secs(1)).await;
    let stuck = env.ask("set-image deploy/checkout app=shop/app:2").await;
    env.until(stuck, &[RequestState::Verifying]).await;
    break_glass(&env, "scale deploy/checkout 5").await;
    env.cancel(stuck).await;
    eventually("the break-glass change", async || env.replicas("checkout") == 5).await;
}

#[tokio::test]
async fn a_request_does_not_restore_a_field_that_a_break_glass_file_has_removed() {
    let env = Environment::new("runner_overtaken_omitted").await.with_rules(ALLOW_BREAK_GLASS);
    let _runner = env.runner("w1").await;
    applied(&env, &[settings(json!({"size": "1"}))]).await;
    let older = env.planned("config-set cm/settings flag=on", |_| {}).await;
    applied(&env, &[settings(json!({"size": "1", "flag": "on"}))]).await;
    let ask = Ask {
        break_glass: true,
        why: Some("an outage".into()),
        ..ask_to_apply(&[settings(json!({"size": "1"}))])
    };
    env.ends(submit(&env, ask).await, RequestState::Succeeded).await;
    env.ends(env.submit(&older).await, RequestState::Failed).await;
    assert_eq!(data(&env), Some(json!({"size": "1"})));
}

#[tokio::test]
async fn a_full_replica_runs_only_break_glass_requests_and_undos() {
    let env = Environment::new("runner_full").await.with_rules(ALLOW_BREAK_GLASS);
    for name in ["checkout", "cart", "stock"] {
        env.deployment(name, 2).await;
    }
    let runner = env.runner("w1").await;
    let temporary = env.ask("scale deploy/cart 3 --for 1h").await;
    plans::paused(&env, temporary).await;
    runner.stop().await;

    let mut parts = env.parts();
    parts.max_runs = 0;
    let _runner = parts.runner("w2", Duration::from_secs(5)).await;
    let ordinary = env.ask("scale deploy/stock 3").await;
    env.ends(break_glass(&env, "scale deploy/checkout 3").await, RequestState::Succeeded).await;
    env.cancel(temporary).await;
    env.end(temporary).await;
    assert_eq!((env.replicas("cart"), env.view(ordinary).await.request.state), (2, RequestState::Approved));
}

#[tokio::test]
async fn only_some_stuck_rollouts_call_their_cluster_at_the_same_time() {
    let env = Environment::new("runner_many_stuck").await;
    let names: Vec<String> = (0..12).map(|number| format!("web-{number}")).collect();
    for name in &names {
        let mut stuck = deployment(name, 0, "shop/app:1");
        stuck["spec"]["template"]["spec"]["nodeSelector"] = json!({"pool": "none"});
        env.practice.apply(stuck);
    }
    env.practice.settled().await;
    let _runner = env.runner_with("w1", Duration::from_secs(30)).await;
    let mut ids = Vec::new();
    for name in &names {
        ids.push(env.ask(&format!("scale deploy/{name} 1")).await);
    }
    for id in ids {
        env.until(id, &[RequestState::Verifying]).await;
    }
    // Each check now hangs in its first call.
    let faults = env.practice.faults();
    faults.latency(Duration::from_secs(60));
    let before = faults.calls();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(faults.calls() - before < 12, "{} calls", faults.calls() - before);
}
