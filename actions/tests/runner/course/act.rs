//! Tests successful runs, and runs whose plan is no longer valid.

use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use jiff::Timestamp;
use model::{RequestState, StepState};
use serde_json::json;
use std::time::Duration;

#[tokio::test]
async fn every_change_of_a_workload_takes_effect_once_and_is_verified() {
    let env = Environment::new("runner_actions").await;
    env.deployment("checkout", 3).await;
    let _runner = env.runner("w1").await;
    let lines = [
        "scale deploy/checkout 5",
        "restart deploy/checkout",
        "pause deploy/checkout",
        "resume deploy/checkout",
        "set-image deploy/checkout app=shop/app:2",
        "set-resources deploy/checkout --container app --requests cpu=100m",
        "rollback deploy/checkout",
    ];
    for line in lines {
        let id = env.ask(line).await;
        assert_eq!(env.end(id).await.0, RequestState::Succeeded, "{line}: {}", env.end(id).await.1);
        let keys: Vec<String> =
            env.step_keys().into_iter().filter(|key| key.starts_with(&id.to_string())).collect();
        assert_eq!(keys, [format!("{id}/1/act/0")], "{line}");
        let view = env.view(id).await;
        assert_eq!(view.steps.iter().map(|step| step.state).collect::<Vec<_>>(), [StepState::Done], "{line}");
    }
    assert_eq!(env.effects().len(), lines.len(), "and nothing else was written");
    assert_eq!(env.replicas("checkout"), 5);
    env.idle().await;
}

#[tokio::test]
async fn a_pod_is_deleted_once_and_its_replacement_is_not() {
    let env = Environment::new("runner_delete_pod").await;
    env.deployment("checkout", 2).await;
    let pod = env.pod("checkout").await;
    let _runner = env.runner("w1").await;
    let id = env.ask(&format!("delete-pod pod/{pod}")).await;
    env.ends(id, RequestState::Succeeded).await;
    assert!(env.get("Pod", &pod).is_none());
    assert_eq!(env.effects().iter().map(|call| call.subresource.as_str()).collect::<Vec<_>>(), ["eviction"]);
}

#[tokio::test]
async fn a_job_is_created_once_and_watched_to_its_end() {
    let env = Environment::new("runner_job").await;
    env.practice.apply(cron_job());
    let _runner = env.runner("w1").await;
    let id = env.ask("run-job cj/nightly").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0")]);
}

#[tokio::test]
async fn the_result_of_a_job_is_read_although_its_cron_job_keeps_no_finished_jobs() {
    let env = Environment::new("runner_job_history").await;
    let mut nightly = cron_job();
    nightly["spec"]["successfulJobsHistoryLimit"] = json!(0);
    env.practice.apply(nightly);
    let _runner = env.runner("w1").await;
    let id = env.ask_with("run-job cj/nightly", |plan| plan.verify.within_s = 5).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn the_result_of_a_deleted_job_is_unknown() {
    let env = Environment::new("runner_job_deleted").await;
    let mut nightly = cron_job();
    // The pod never starts, so the Job never ends.
    nightly["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["image"] = json!("missing");
    env.practice.apply(nightly);
    let _runner = env.runner("w1").await;
    let id = env.ask("run-job cj/nightly").await;
    let view = env.until(id, &[RequestState::Verifying]).await;
    let job = view.request.plan.steps[0].for_display().object().expect("the Job");
    assert!(env.practice.delete("batch/v1", "Job", Some(NAMESPACE), &job.name));
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("no longer exists"), "{note}");
}

pub fn cron_job() -> serde_json::Value {
    let container = json!({"name": "app", "image": "shop/report:1"});
    json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly", "namespace": NAMESPACE},
        "spec": {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}}},
    })
}

#[tokio::test]
async fn if_the_plan_would_differ_petrel_asks_again() {
    let env = Environment::new("runner_replan_asks").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    env.practice.apply(deployment("checkout", 2, "shop/app:9"));
    let _runner = env.runner("w1").await;
    let view = env.until(id, &[RequestState::Awaiting]).await;
    assert_eq!(view.request.state, RequestState::Awaiting, "policy wants a vote on this one");
    assert_eq!(view.request.revision, 2);
    assert_eq!(env.step_keys(), Vec::<String>::new());
    assert_eq!(env.image("checkout"), "shop/app:9");
    env.idle().await;
}

#[tokio::test]
async fn a_run_whose_action_only_a_newer_version_can_plan_again_is_left_to_its_replicas() {
    let env = Environment::new("runner_newer_action").await;
    env.deployment("checkout", 2).await;
    let id = env.ask_with("scale deploy/checkout 6", |plan| plan.action = "teleport".into()).await;
    env.deployment("checkout", 4).await;
    let old = env.runner("w1").await;
    let again = || async { env.view(id).await.run.is_some_and(|run| run.attempt > 1) };
    eventually("another attempt", again).await;
    assert_eq!(env.view(id).await.request.state, RequestState::Running);
    old.stop().await;

    let more = async || {
        let claimed = env.ledger.runs().claim_runs("w2", Duration::ZERO, 1, Timestamp::now()).await.unwrap();
        claimed.first().is_some_and(|claim| claim.run.attempt >= 30)
    };
    eventually("many attempts", more).await;
    let _runner = env.runner("w3").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("no replica of Petrel knows the action teleport"), "{note}");
}

#[tokio::test]
async fn if_the_plan_would_differ_and_is_allowed_the_new_plan_runs() {
    let env = Environment::new("runner_replan_runs").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("scale deploy/checkout 6").await;
    env.deployment("checkout", 4).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let view = env.view(id).await;
    assert_eq!(
        (view.request.revision, view.request.plan.summary.contains("from 4")),
        (2, true),
        "{}",
        view.request.plan.summary
    );
    assert_eq!(env.step_keys(), [format!("{id}/2/act/0")]);
}

#[tokio::test]
async fn a_rollback_skips_an_undone_attempt_also_after_later_changes() {
    let env = Environment::new("runner_undone_attempt").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let run = async |line: &str| env.ends(env.ask(line).await, RequestState::Succeeded).await;
    run("set-image deploy/checkout app=shop/app:2").await;
    let temporary = env.ask("set-image deploy/checkout app=shop/app:debug --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;
    run("scale deploy/checkout 3").await;
    run("restart deploy/checkout").await;
    env.cancel(temporary).await;
    env.ends(temporary, RequestState::Succeeded).await;
    run("scale deploy/checkout 2").await;
    run("rollback deploy/checkout").await;
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_rollback_returns_to_a_release_from_the_time_of_a_temporary_change_without_that_change() {
    let env = Environment::new("runner_release_meanwhile").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let run = async |line: &str| env.ends(env.ask(line).await, RequestState::Succeeded).await;
    let temporary = env.ask("set-resources deploy/checkout --limits cpu=7 --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;
    run("set-image deploy/checkout app=shop/app:2").await;
    run("set-image deploy/checkout app=shop/app:3").await;
    env.cancel(temporary).await;
    env.ends(temporary, RequestState::Succeeded).await;
    run("rollback deploy/checkout").await;
    assert_eq!(env.image("checkout"), "shop/app:2");
    let deployment = env.get("Deployment", "checkout").expect("the Deployment");
    assert_ne!(deployment["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["cpu"], "7");
    let again = env.planned("rollback deploy/checkout", |_| {}).await.plan;
    assert!(again.blast.approval_reason.is_some(), "it would return to shop/app:3");
}

#[tokio::test]
async fn a_temporary_change_of_lists_is_undone_also_if_the_cluster_stored_other_values() {
    let env = Environment::new("runner_temporary_lists").await;
    let app = json!({"name": "app", "image": "shop/app:1", "env": [{"name": "A", "value": "1"}]});
    let mut released = app.clone();
    released["env"] = json!([{"name": "A", "value": "1"}, {"name": "B", "value": "2"}]);
    for containers in [json!([app]), json!([released, {"name": "proxy", "image": "shop/proxy:1"}])] {
        let mut object = deployment("checkout", 1, "shop/app:1");
        object["spec"]["template"]["spec"]["containers"] = containers;
        env.practice.apply(object);
        env.practice.settled().await;
    }
    let pod =
        || env.get("Deployment", "checkout").expect("the Deployment")["spec"]["template"]["spec"].take();
    let before = pod();
    let _runner = env.runner("w1").await;
    let undone_after_restart = async |temporary: model::RequestId| {
        crate::runner::plans::paused(&env, temporary).await;
        assert_ne!(pod(), before);
        env.ends(env.ask("restart deploy/checkout").await, RequestState::Succeeded).await;
        env.cancel(temporary).await;
        env.ends(temporary, RequestState::Succeeded).await;
        assert_eq!(pod(), before);
    };
    undone_after_restart(env.ask("rollback deploy/checkout --to 1 --for 1h").await).await;

    // The cluster sets a removed field to its default, so it stores another value than the patch.
    let remove_default = |plan: &mut model::Plan| {
        let model::Step::Patch { body, .. } = &mut plan.steps[0] else { panic!("not a patch") };
        body["spec"]["template"]["spec"]["containers"][0]["terminationMessagePath"] = json!(null);
    };
    let line = "set-image deploy/checkout app=shop/app:debug --for 1h";
    undone_after_restart(env.ask_with(line, remove_default).await).await;
}

#[tokio::test]
async fn the_end_of_a_temporary_change_keeps_a_label_that_somebody_has_overwritten() {
    let env = Environment::new("runner_temporary_label").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let label = |plan: &mut model::Plan| {
        for (step, value) in [(&mut plan.steps[0], json!("ours")), (&mut plan.undo[0], json!(null))] {
            let model::Step::Patch { body, .. } = step else { panic!("not a patch") };
            *body = json!({"metadata": {"labels": {"debug": value}}});
        }
    };
    let temporary = env.ask_with("set-image deploy/checkout app=shop/app:debug --for 1h", label).await;
    crate::runner::plans::paused(&env, temporary).await;
    let checkout = || env.get("Deployment", "checkout").expect("the Deployment");
    let mut changed = checkout();
    changed["metadata"]["labels"]["debug"] = json!("theirs");
    env.practice.apply(changed);
    env.cancel(temporary).await;
    env.ends(temporary, RequestState::Failed).await;
    assert_eq!(checkout()["metadata"]["labels"]["debug"], "theirs");
}

#[tokio::test]
async fn a_temporary_image_that_stays_in_paused_pods_or_in_a_new_object_ends_as_unknown() {
    let env = Environment::new("runner_image_stays").await;
    let _runner = env.runner("w1").await;
    for (name, why) in [("paused", "is paused"), ("replaced", "created again")] {
        env.deployment(name, 1).await;
        let temporary = env.ask(&format!("set-image deploy/{name} app=shop/app:debug --for 1h")).await;
        crate::runner::plans::paused(&env, temporary).await;
        if name == "paused" {
            env.ends(env.ask("pause deploy/paused").await, RequestState::Succeeded).await;
        } else {
            env.practice.delete("apps/v1", "Deployment", Some(crate::runner::environment::NAMESPACE), name);
            env.practice.apply(crate::runner::environment::deployment(name, 1, "shop/app:debug"));
        }
        env.cancel(temporary).await;
        let note = env.ends(temporary, RequestState::Unknown).await;
        assert!(note.contains(why), "{note}");
    }
}

#[tokio::test]
async fn a_temporary_image_in_a_renamed_container_ends_as_unknown() {
    let env = Environment::new("runner_image_renamed").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let temporary = env.ask("set-image deploy/checkout app=shop/app:debug --for 1h").await;
    crate::runner::plans::paused(&env, temporary).await;
    let mut renamed = env.get("Deployment", "checkout").expect("it");
    renamed["spec"]["template"]["spec"]["containers"][0]["name"] = json!("main");
    env.practice.apply(renamed);
    env.cancel(temporary).await;
    let note = env.ends(temporary, RequestState::Unknown).await;
    assert!(note.contains("containers.app.image"), "{note}");
}

#[tokio::test]
async fn a_new_warning_that_needs_a_person_needs_a_new_approval() {
    let env = Environment::new("runner_new_danger").await;
    env.deployment("checkout", 1).await;
    let runner = env.runner("w1").await;
    for line in ["set-image deploy/checkout app=shop/app:2", "rollback deploy/checkout"] {
        env.ends(env.ask(line).await, RequestState::Succeeded).await;
    }
    runner.stop().await;
    let id = env.ask_with("rollback deploy/checkout", |plan| plan.blast.approval_reason = None).await;
    let mut labelled = env.get("Deployment", "checkout").expect("it");
    labelled["metadata"]["labels"]["team"] = json!("shop");
    env.practice.apply(labelled);
    let _runner = env.runner("w2").await;
    let view = env.until(id, &[RequestState::Awaiting]).await;
    assert_ne!(view.request.state, RequestState::Succeeded);
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_new_label_does_not_need_a_new_approval() {
    let env = Environment::new("runner_label").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    let mut labelled = env.get("Deployment", "checkout").expect("it");
    labelled["metadata"]["labels"]["team"] = json!("shop");
    env.practice.apply(labelled);
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.view(id).await.request.revision, 1, "nobody is asked again");
    assert_eq!(env.get("Deployment", "checkout").expect("it")["metadata"]["labels"]["team"], "shop");
}

#[tokio::test]
async fn a_run_fails_without_a_change_if_its_target_was_deleted() {
    let env = Environment::new("runner_gone").await;
    env.deployment("checkout", 1).await;
    let id = env.ask("restart deploy/checkout").await;
    assert!(env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "checkout"));
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("nothing was done") && note.contains("does not exist"), "{note}");
}

#[tokio::test]
async fn a_request_for_the_current_state_changes_nothing() {
    let env = Environment::new("runner_already").await;
    env.deployment("checkout", 1).await;
    let id = env.ask("scale deploy/checkout 3").await;
    env.deployment("checkout", 3).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Cancelled).await;
    assert!(note.starts_with("nothing was done: "), "{note}");
}

#[tokio::test]
async fn verification_reports_its_progress() {
    let env = Environment::new("runner_progress").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    let line =
        eventually("a line of progress", || async { env.view(id).await.run.and_then(|run| run.progress) })
            .await;
    assert!(!line.is_empty());
}
