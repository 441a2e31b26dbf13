//! Tests rollbacks whose workload changes while they wait.

use crate::runner::environment::{Environment, deployment};
use crate::runner::releases::release::{Helm, WORKLOAD};
use jiff::Timestamp;
use ledger::RequestOrigin;
use model::examples;
use model::{Request, RequestState};
use serde_json::json;

const HAS_CHANGED: &str = "nothing was done: Deployment checkout has changed since the request. \
                           If you still need a rollback, choose the revision with --to.";

/// Stores a request that waits for approval.
async fn unapproved(env: &Environment, line: &str) -> model::RequestId {
    let now = Timestamp::now();
    let (ask, plan) = env.plan_at(line, now).await;
    let (id, plan) = (ask.key.parse().expect("an id"), plan.expect("a plan"));
    let shown = actions::catalogue::masked_plan(&plan, env.ledger.keys());
    let request = Request::new(id, ask, shown, examples::needs(2), "test".into(), now);
    env.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.expect("submitted");
    request.id
}

#[tokio::test]
async fn a_waiting_request_is_cancelled_only_if_it_would_have_no_second_effect() {
    let env = Environment::new("runner_second_effect").await;
    env.deployment("checkout", 1).await;
    let absolute = unapproved(&env, "scale deploy/checkout 2").await;
    let relative = unapproved(&env, "scale deploy/checkout +1").await;
    let restart = unapproved(&env, "restart deploy/checkout").await;
    let runner = env.runner("w1").await;
    for line in ["restart deploy/checkout", "scale deploy/checkout +1"] {
        env.ends(env.ask(line).await, RequestState::Succeeded).await;
    }
    env.ends(absolute, RequestState::Cancelled).await;
    runner.stop().await;
    for id in [relative, restart] {
        assert_eq!(env.view(id).await.request.state, RequestState::Awaiting);
    }
}

#[tokio::test]
async fn a_rollback_is_cancelled_when_a_new_image_has_replaced_the_release() {
    let env = Environment::new("runner_rollback_after_image").await;
    env.deployment("checkout", 1).await;
    let runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    runner.stop().await;
    let fix = env.ask("set-image deploy/checkout app=shop/app:3").await;
    let approved = env.ask("rollback deploy/checkout").await;
    let waiting = unapproved(&env, "rollback deploy/checkout").await;
    let _runner = env.runner("w2").await;
    let note = env.ends(waiting, RequestState::Cancelled).await;
    let why =
        format!("nothing was done: request {} changed the release while this rollback waited.", fix.short());
    assert!(note.starts_with(&why), "{note}");
    let note = env.ends(approved, RequestState::Cancelled).await;
    assert_eq!(note, HAS_CHANGED);
    assert_eq!(env.image("checkout"), "shop/app:3");
}

#[tokio::test]
async fn the_second_of_two_rollbacks_does_not_return_to_the_broken_release() {
    let env = Environment::new("runner_two_rollbacks").await;
    env.deployment("checkout", 2).await;
    let good = env.image("checkout");
    let runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    runner.stop().await;
    let first = env.ask("rollback deploy/checkout").await;
    let second = env.ask("rollback deploy/checkout").await;
    let by_number = env.ask("rollback deploy/checkout --to 1").await;
    let other_image = unapproved(&env, "set-image deploy/checkout app=shop/app:3").await;
    let same_image = unapproved(&env, "set-image deploy/checkout app=shop/app:1").await;
    let same_rollback = unapproved(&env, "rollback deploy/checkout").await;
    let _runner = env.runner("w2").await;
    env.ends(first, RequestState::Succeeded).await;
    let note = env.ends(same_rollback, RequestState::Cancelled).await;
    assert_eq!(note, format!("no longer needed: request {} has made the same change", first.short()));
    let note = env.ends(same_image, RequestState::Cancelled).await;
    let why = format!("after request {}, Deployment checkout already runs these images", first.short());
    assert_eq!(note, format!("nothing was done: {why}"));
    env.until(other_image, &[RequestState::Awaiting]).await;
    assert_eq!(env.ends(second, RequestState::Cancelled).await, HAS_CHANGED);
    let note = env.ends(by_number, RequestState::Cancelled).await;
    assert!(note.starts_with("nothing was done: "), "{note}");
    assert_eq!(env.image("checkout"), good);
    let (_, again) = env.plan_at("rollback deploy/checkout", Timestamp::now()).await;
    let notes = again.expect("a plan").blast.note_lines();
    assert!(notes[0].contains(&format!("was rolled back by request {} at ", first.short())), "{notes:?}");
}

#[tokio::test]
async fn a_release_that_a_rule_has_rolled_back_returns_only_by_its_number() {
    let env = Environment::new("runner_rollback_after_fix").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    let mut fix = env.planned("rollback deploy/checkout", |_| {}).await;
    fix.ask.healing_rule = Some("back".into());
    env.ends(env.submit(&fix).await, RequestState::Succeeded).await;
    let why = env.refused("rollback deploy/checkout").await;
    assert!(why.ends_with("no earlier release was healthy; to go back anyway, add --to 2"), "{why}");
}

#[tokio::test]
async fn a_restart_does_not_cancel_a_waiting_rollback() {
    let env = Environment::new("runner_rollback_after_restart").await;
    env.deployment("checkout", 1).await;
    let runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    runner.stop().await;
    env.ask("restart deploy/checkout").await;
    let rollback = env.ask("rollback deploy/checkout").await;
    let _runner = env.runner("w2").await;
    env.ends(rollback, RequestState::Succeeded).await;
    assert_eq!(env.view(rollback).await.request.revision, 2, "the plan also removes the restart");
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_rollback_is_cancelled_if_petrel_has_undone_the_only_release() {
    let env = Environment::new("runner_rollback_after_undo").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let temporary = env.ask("set-image deploy/checkout app=shop/app:2 --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;
    let rollback = env.planned("rollback deploy/checkout", |_| {}).await;
    env.cancel(temporary).await;
    env.end(temporary).await;
    let note = env.ends(env.submit(&rollback).await, RequestState::Cancelled).await;
    assert_eq!(note, HAS_CHANGED);
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_rollback_does_not_remove_a_release_that_came_after_the_request() {
    let env = Environment::new("runner_rollback_after_two").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    let rollback = env.planned("rollback deploy/checkout", |_| {}).await;
    for line in ["rollback deploy/checkout", "set-image deploy/checkout app=shop/app:3"] {
        env.ends(env.ask(line).await, RequestState::Succeeded).await;
    }
    assert_eq!(env.ends(env.submit(&rollback).await, RequestState::Cancelled).await, HAS_CHANGED);
    assert_eq!(env.image("checkout"), "shop/app:3");
}

#[tokio::test]
async fn a_rollback_warns_of_a_temporary_change_of_the_pods() {
    let env = Environment::new("runner_rollback_during_temporary").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    let earlier = env.planned("rollback deploy/checkout", |_| {}).await;
    let temporary = env.ask("set-image deploy/checkout app=shop/app:1 --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;

    let note = env.ends(env.submit(&earlier).await, RequestState::Cancelled).await;
    assert!(note.starts_with("nothing was done: "), "{note}");
    assert!(note.contains("It has a temporary change"), "{note}");

    let notes = env.planned("rollback deploy/checkout", |_| {}).await.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("might remove only that change")), "{notes:?}");
}

#[tokio::test]
async fn a_helm_rollback_after_an_undone_upgrade_says_that_nothing_was_done() {
    let Some(helm) = Helm::new("release_rollback_after_undo").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds(&format!("helm-upgrade web {chart} --set replicas=2")).await;
    let rollback = helm.env.planned("helm-rollback web", |_| {}).await;
    let upgrade = helm.env.ask(&format!("helm-upgrade web {chart} --set image=crash")).await;
    helm.env.ends(upgrade, RequestState::RolledBack).await;
    let note = helm.env.ends(helm.env.submit(&rollback).await, RequestState::Cancelled).await;
    assert!(note.starts_with("nothing was done: the last change of release web was a rollback"), "{note}");
}

#[tokio::test]
async fn a_lasting_repair_keeps_waiting_while_a_temporary_one_is_in_effect() {
    let env = Environment::new("runner_repair_during_temporary").await;
    let mut workload = deployment("checkout", 1, "shop/app:2");
    let containers = workload["spec"]["template"]["spec"]["containers"].as_array_mut().expect("a list");
    containers.push(json!({"name": "proxy", "image": "shop/proxy:2"}));
    env.practice.apply(workload);
    env.practice.settled().await;
    let runner = env.runner("w1").await;
    let repair = unapproved(&env, "set-image deploy/checkout app=shop/app:1").await;
    crate::runner::plans::paused(&env, env.ask("set-image deploy/checkout app=shop/app:1 --for 1h").await)
        .await;
    let line = "set-image deploy/checkout app=shop/app:1 proxy=shop/proxy:1";
    let duplicate = unapproved(&env, line).await;
    env.ends(env.ask(line).await, RequestState::Succeeded).await;
    // The runner cancels obsolete requests before it stops.
    runner.stop().await;
    for waiting in [repair, duplicate] {
        assert_eq!(env.view(waiting).await.request.state, RequestState::Awaiting);
    }
}

#[tokio::test]
async fn a_reused_revision_does_not_show_the_cause_of_the_release_that_it_replaced() {
    let env = Environment::new("runner_rollback_cause").await;
    let release = async |tag: u32, cause: &str| {
        let mut object = deployment("checkout", 1, &format!("shop/app:{tag}"));
        object["metadata"]["annotations"] = json!({"kubernetes.io/change-cause": cause});
        env.practice.apply(object);
        env.practice.settled().await;
    };
    let facts = async |revision: u32| {
        let line = format!("rollback deploy/checkout --to {revision}");
        format!("{:?}", env.planned(&line, |_| {}).await.plan.blast.quotes)
    };
    // A rollback changes only the template, so revision 3 inherits the cause of revision 2.
    for (tag, cause) in [(1, "first release"), (2, "broken release"), (1, "broken release"), (3, "next")] {
        release(tag, cause).await;
    }
    assert!(facts(2).await.contains("broken release"));
    assert!(!facts(3).await.contains("broken release"));
}

#[tokio::test]
async fn a_rollback_of_a_repair_needs_approval_even_if_the_broken_release_was_restarted() {
    let env = Environment::new("runner_rollback_of_repair").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let release = |tag: u32| format!("set-image deploy/checkout app=shop/app:{tag}");
    for line in [release(2), "restart deploy/checkout".into(), release(1)] {
        env.ends(env.ask(&line).await, RequestState::Succeeded).await;
    }
    let reason = env.planned("rollback deploy/checkout", |_| {}).await.plan.blast.approval_reason;
    assert!(reason.is_some_and(|reason| reason == model::Danger::RevisionWasRolledBack { revision: 3 }));
}

#[tokio::test]
async fn a_rollback_of_a_repair_needs_approval_during_and_after_a_temporary_change() {
    let env = Environment::new("runner_repair_with_limits").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:2").await, RequestState::Succeeded).await;
    let temporary = env.ask("set-resources deploy/checkout --limits memory=1Gi --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;
    env.ends(env.ask("set-image deploy/checkout app=shop/app:1").await, RequestState::Succeeded).await;
    let reason = async || {
        env.planned("rollback deploy/checkout", |_| {})
            .await
            .plan
            .blast
            .approval_reason
            .map(|why| why.to_string())
            .unwrap_or_default()
    };
    let during = reason().await;
    env.cancel(temporary).await;
    env.end(temporary).await;
    env.practice.settled().await;
    let after = reason().await;
    assert!(during.starts_with("revision 3 was itself rolled back"), "{during}");
    assert!(after.starts_with("revision 2 was itself rolled back"), "{after}");
}

#[tokio::test]
async fn a_revision_that_a_list_may_have_shortened_is_not_restored() {
    let env = Environment::new("runner_rollback_huge").await;
    env.deployment("checkout", 0).await;
    let checkout = env.get("Deployment", "checkout").expect("it");
    let mut template = checkout["spec"]["template"].clone();
    template["spec"]["readinessGates"] = vec![json!({"conditionType": "a"}); 13_000].into();
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "checkout",
        "uid": checkout["metadata"]["uid"], "controller": true});
    let metadata = json!({"name": "checkout-old", "namespace": "shop", "labels": template["metadata"]["labels"],
        "annotations": {"deployment.kubernetes.io/revision": "0"}, "ownerReferences": [owner]});
    let spec = json!({"replicas": 0, "selector": checkout["spec"]["selector"], "template": template});
    env.practice
        .apply(json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": spec}));
    let why = env.refused("rollback deploy/checkout").await;
    assert!(why.contains("ReplicaSet checkout-old is too large"), "{why}");
}

#[tokio::test]
async fn a_rollback_finds_the_previous_release_among_hundreds() {
    let env = Environment::new("runner_rollback_history").await;
    for image in ["shop/app:1", "shop/app:2", "shop/app:3"] {
        let mut workload = deployment("checkout", 1, image);
        workload["spec"]["revisionHistoryLimit"] = json!(i32::MAX);
        env.practice.apply(workload);
        env.practice.settled().await;
    }
    // These ReplicaSets have the same labels, and come first in the list.
    for index in 0..500 {
        let mut old = deployment("checkout", 0, "shop/app:0");
        let owner = json!({"apiVersion": "example.org/v1", "kind": "Other", "name": "other", "uid": "1",
            "controller": true});
        old["kind"] = json!("ReplicaSet");
        old["metadata"]["name"] = json!(format!("a-{index}"));
        old["metadata"]["labels"] = old["spec"]["selector"]["matchLabels"].clone();
        old["metadata"]["ownerReferences"] = json!([owner]);
        env.practice.apply(old);
    }
    let plan = env.plan_at("rollback deploy/checkout", Timestamp::now()).await.1.expect("a plan");
    assert!(plan.diff.contains("shop/app:2"), "{}", plan.diff);
}
