//! Tests the runner against failing clusters.
//! A change happens at most once; an uncertain result is `Unknown`.

use crate::runner::course::act::cron_job;
use crate::runner::environment::{Environment, NAMESPACE, RunnerTask, broken_webhook, eventually};
use cluster::Permit;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use kube::api::{Patch, PatchParams};
use model::{RequestId, RequestState, StepState, UndoWhen};
use serde_json::json;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::SeqCst},
};
use std::time::Duration;

#[tokio::test]
async fn an_answer_that_is_lost_is_read_back_and_the_change_is_not_repeated() {
    let env = Environment::new("runner_lost").await;
    env.deployment("checkout", 2).await;
    env.practice.apply(cron_job());
    let delete = format!("delete-pod pod/{}", env.pod("checkout").await);
    // Drop two responses for commands that send a dry run before their first step.
    for (line, lost) in [(delete.as_str(), 2), ("scale deploy/checkout 4", 1), ("run-job cj/nightly", 2)] {
        let before = env.effects().len();
        let id = env.ask(line).await;
        env.practice.faults().drop_answers(lost);
        let _runner = env.runner("w1").await;
        env.ends(id, RequestState::Succeeded).await;
        assert_eq!(env.effects().len(), before + 1, "{line}");
    }
}

#[tokio::test]
async fn a_run_survives_server_errors_and_latency() {
    let env = Environment::new("runner_errors").await;
    env.deployment("checkout", 2).await;
    let ids = [env.ask("scale deploy/checkout 4").await, env.ask("restart deploy/checkout").await];
    env.practice.faults().latency(Duration::from_millis(30));
    env.practice.faults().fail_share(0.3, 503);
    let _runner = env.runner("w1").await;
    for id in ids {
        env.ends(id, RequestState::Succeeded).await;
    }
    assert_eq!(env.step_keys().len(), 2);
}

#[tokio::test]
async fn a_run_on_a_dead_cluster_fails_without_a_change() {
    let env = Environment::new("runner_dead").await;
    env.deployment("checkout", 2).await;
    let id = env.ask_with("scale deploy/checkout 4", |plan| plan.verify.within_s = 2).await;
    env.practice.faults().refuse(true);
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("nothing was done") && note.contains("Request the change again"), "{note}");
    assert_eq!(env.step_keys(), Vec::<String>::new());
}

#[tokio::test]
async fn a_run_waits_for_a_cluster_that_is_back_in_time() {
    let env = Environment::new("runner_back").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("scale deploy/checkout 4").await;
    env.practice.faults().refuse(true);
    let _runner = env.runner("w1").await;
    eventually("the card to say why nothing happens", || async {
        env.view(id).await.run?.progress.filter(|line| line.contains("Trying again"))
    })
    .await;
    env.practice.faults().refuse(false);
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_change_that_cannot_be_read_back_is_unknown_and_the_message_says_where_to_look() {
    let env = Environment::new("runner_unknown").await;
    env.deployment("checkout", 2).await;
    let id = env.ask_with("scale deploy/checkout 4", |plan| plan.verify.within_s = 2).await;
    // The cluster fails before it answers the read after the change.
    env.practice.faults().latency(Duration::from_millis(300));
    env.practice.faults().drop_answers(1);
    let _runner = env.runner("w1").await;
    eventually("the effect", || async { !env.step_keys().is_empty() }).await;
    env.practice.faults().refuse(true);
    let note = env.ends(id, RequestState::Unknown).await;
    assert_eq!(env.ledger.gauges().await.unwrap().unknown_runs.len(), 1, "/metrics reports it");
    assert!(
        note.contains(&format!("{id}/1/act/0"))
            && note.contains("get deployment.apps checkout -n shop -o yaml")
            && note.contains("describe deployment/checkout -n shop -c prod"),
        "{note}"
    );
}

/// Starts a runner. The cluster stores the first change, and fails before it confirms that change.
async fn lose_cluster_after_change(env: &Environment) -> RunnerTask {
    env.practice.faults().latency(Duration::from_millis(700));
    env.practice.faults().drop_answers(1);
    let runner = env.runner("w1").await;
    eventually("the effect", || async { !env.step_keys().is_empty() }).await;
    env.practice.faults().refuse(true);
    runner
}

async fn wait_for_unknown_step(env: &Environment, id: RequestId) {
    let is_unknown = async || env.view(id).await.steps.iter().any(|step| step.state == StepState::Unknown);
    eventually("an unknown step", is_unknown).await;
}

#[tokio::test]
async fn a_drill_removes_a_fault_that_the_cluster_never_confirmed() {
    let env = Environment::new("runner_unconfirmed_drill").await;
    env.deployment("checkout", 1).await;
    let id = env.ask_with("drill bad-image deploy/checkout", |plan| plan.verify.within_s = 4).await;
    let _runner = lose_cluster_after_change(&env).await;
    wait_for_unknown_step(&env, id).await;
    env.practice.faults().clear();
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.starts_with("step 1 was not confirmed: "), "{note}");
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_drill_removes_a_fault_that_arrives_after_petrel_has_given_up() {
    let env = Environment::new("runner_late_drill").await;
    env.deployment("checkout", 1).await;
    let planned = env.planned("drill bad-image deploy/checkout", |plan| plan.verify.within_s = 4).await;
    let id = env.submit(&planned).await;
    // A gateway keeps the patch, and answers that the server is too slow.
    env.practice.faults().spare_reads(true);
    env.practice.faults().fail_next(u32::MAX, 504);
    let _runner = env.runner("w1").await;
    wait_for_unknown_step(&env, id).await;
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    env.practice.faults().clear();
    let view = env.view(id).await;
    let model::Step::Patch { object, kind, mut body } = planned.plan.steps[0].as_ref().clone() else {
        panic!("the fault is a patch")
    };
    body["metadata"]["annotations"][crate::runner::environment::STEP] = view.steps[0].intent["key"].clone();
    env.admin().patch(Permit::FOR_TESTS, &object, kind, &body).await.expect("the late patch");
    assert_ne!(body["spec"]["template"]["spec"]["containers"][0]["image"], "shop/app:1");
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_cancellation_does_not_hide_that_a_change_may_have_happened() {
    let env = Environment::new("runner_unknown_cancelled").await;
    env.deployment("checkout", 1).await;
    let id = env.ask_with("scale deploy/checkout 2", |plan| plan.verify.within_s = 8).await;
    let _runner = lose_cluster_after_change(&env).await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("may have been done"), "{note}");
}

#[tokio::test]
async fn a_run_that_loses_its_cluster_says_why_it_waits_and_reports_no_undo_that_it_never_sent() {
    let env = Environment::new("runner_lost_before_undo").await;
    env.deployment("checkout", 2).await;
    let id = env
        .ask_with("set-image deploy/checkout app=shop/app:2", |plan| {
            (plan.verify.within_s, plan.flow.undo) = (4, UndoWhen::AfterFailure);
        })
        .await;
    let _runner = lose_cluster_after_change(&env).await;
    eventually("the reason on the card", || async {
        env.view(id).await.run?.progress.filter(|line| line.starts_with("Trying again: "))
    })
    .await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.starts_with("step 1 was not confirmed: "), "{note}");
    assert!(note.contains("the undo failed too") && !note.contains("While undoing"), "{note}");
}

#[tokio::test]
async fn an_undo_waits_only_once_for_a_lost_cluster() {
    let env = Environment::new("runner_lost_many_undos").await;
    env.deployment("checkout", 2).await;
    let id = env
        .ask_with("set-image deploy/checkout app=shop/app:2", |plan| {
            (plan.verify.within_s, plan.flow.undo) = (4, UndoWhen::AfterFailure);
            // A wait of 4 s for each of these steps would exceed the time limit of the test.
            plan.undo = vec![plan.undo[0].clone(); 40];
        })
        .await;
    let _runner = lose_cluster_after_change(&env).await;
    env.ends(id, RequestState::Unknown).await;
}

#[tokio::test]
async fn a_change_that_a_broken_webhook_refuses_has_surely_not_happened() {
    let env = Environment::new("runner_webhook").await;
    env.deployment("checkout", 2).await;
    let id = env.ask_with("scale deploy/checkout 4", |plan| plan.verify.within_s = 2).await;
    env.practice.apply(broken_webhook("UPDATE", "deployments"));
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("nothing was done") && note.contains("failed calling webhook"), "{note}");
}

#[tokio::test]
async fn a_controller_that_writes_ten_times_a_second_does_not_fail_the_run() {
    let env = Environment::new("runner_busy").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("scale deploy/checkout 4").await;
    env.practice.faults().latency(Duration::from_millis(2));
    let written = Arc::new(AtomicU32::new(0));
    let statuses: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let busy = tokio::spawn({
        let written = written.clone();
        async move {
            let mut ticks = tokio::time::interval(Duration::from_millis(100));
            loop {
                ticks.tick().await;
                let status = json!({"status": {"collisionCount": written.load(SeqCst)}});
                let done =
                    statuses.patch_status("checkout", &PatchParams::default(), &Patch::Merge(status)).await;
                written.fetch_add(u32::from(done.is_ok()), SeqCst);
            }
        }
    });
    eventually("its first writes", || async { written.load(SeqCst) > 3 }).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.view(id).await.request.revision, 1);
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0")]);
    busy.abort();
}

#[tokio::test]
async fn a_forbidden_change_fails_without_an_effect() {
    let env = Environment::new("runner_invalid").await;
    env.deployment("checkout", 2).await;
    let id = env
        .ask_with("scale deploy/checkout 4", |plan| match &mut plan.steps[0] {
            model::Step::Patch { body, .. } => *body = json!({"spec": {"replicas": -1}}),
            _ => unreachable!("scale is a patch"),
        })
        .await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("nothing was done") && note.contains("invalid"), "{note}");
}
