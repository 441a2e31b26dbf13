//! Changes that do not help are undone, if nobody else has changed the target since (G7).

use crate::runner::environment::{CLUSTER, Environment, NAMESPACE, deployment, eventually};
use cluster::ClusterConfig;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Api, Patch, PatchParams};
use model::{Condition, ObjectRef, RequestState, RunFailure, StepState};
use serde_json::{Value, json};
use simulator::PracticeConfig;
use std::time::Duration;

#[tokio::test]
async fn an_image_that_crashes_is_undone() {
    let env = Environment::new("runner_crash_image").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("CrashLoopBackOff") && note.contains("Undone"), "{note}");
    assert_eq!(env.view(id).await.request.failure, Some(RunFailure::UnverifiedUndone));
    assert_eq!(env.image("checkout"), "shop/app:1");
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0"), format!("{id}/1/undo/0")]);
    let states: Vec<StepState> = env.view(id).await.steps.iter().map(|step| step.state).collect();
    assert_eq!(states, [StepState::Done, StepState::Done]);
}

#[tokio::test]
async fn pods_without_a_readiness_probe_are_not_trusted_at_once() {
    let env = Environment::new("runner_stable").await;
    env.deployment("checkout", 2).await;
    let mut parts = env.parts();
    parts.stable_for = Duration::from_secs(40);
    let _runner = parts.runner("w1", Duration::from_secs(5)).await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    eventually("the check of the ready pods", || async {
        let progress = env.view(id).await.run.and_then(|run| run.progress);
        progress.is_some_and(|line| line.starts_with("checking that the pods keep running for 40 s"))
    })
    .await;
}

#[tokio::test]
async fn undoing_the_restart_of_a_crashing_workload_does_not_wait_for_its_rollout() {
    let env = Environment::new("runner_crashed_before").await;
    env.practice.apply(deployment("checkout", 1, "crash"));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("restart deploy/checkout").await;
    let note = env.ends(id, RequestState::RolledBack).await;
    let (_, problem) = note.split_once("Undone, but there is a problem: ").expect(&note);
    assert!(problem.contains("CrashLoopBackOff"), "{note}");
    assert_eq!(env.view(id).await.request.failure, Some(RunFailure::UnverifiedUnhealthy));
    assert_eq!(env.ledger.gauges().await.unwrap().unhealthy_undos.len(), 1);
}

#[tokio::test]
async fn scaling_is_not_blamed_for_pods_that_were_already_failing() {
    let env = Environment::new("runner_scale_failing").await;
    env.practice.apply(deployment("checkout", 1, "crash"));
    env.practice.settled().await;
    let id = env.ask("scale deploy/checkout 2").await;
    let notes = env.view(id).await.request.plan.blast.note_lines().join("; ");
    assert!(notes.contains("pods are already failing (1 of 1)"), "{notes}");
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 2);
}

/// Runs the command `line` to fix a Deployment whose rollout has exceeded its progress deadline.
/// The simulated controller is slow: after the fix, it briefly reports the old failure with the new
/// `observedGeneration`.
async fn fixes_a_stuck_rollout(name: &str, strategy: &str, line: &str) {
    // The outdated condition stays for twice the `lag`, long enough for the runner to see it.
    let config =
        PracticeConfig { name: CLUSTER.into(), lag: Duration::from_millis(250), ..PracticeConfig::default() };
    let env = Environment::with(name, config).await;
    let release = |image: &str| {
        let mut release = deployment("checkout", 1, image);
        release["spec"]["strategy"] = json!({"type": strategy});
        release
    };
    for image in ["shop/app:1", "shop/app:nope"] {
        env.practice.apply(release(image));
        env.practice.settled().await;
    }
    let exceeded = json!({"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded",
        "lastUpdateTime": "2026-01-01T00:10:00Z", "lastTransitionTime": "2026-01-01T00:10:00Z"});
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let status = Patch::Merge(json!({"status": {"conditions": [exceeded]}}));
    deployments.patch_status("checkout", &PatchParams::default(), &status).await.expect("a status");
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask(line).await;
    env.ends(id, RequestState::Succeeded).await;
    assert!(env.image("checkout").starts_with("shop/app:1"));
}

#[tokio::test]
async fn a_rollback_of_a_stuck_rollout_is_not_undone() {
    fixes_a_stuck_rollout("runner_stuck_rolling", "RollingUpdate", "rollback deploy/checkout").await;
}

#[tokio::test]
async fn a_new_image_for_a_stuck_deployment_that_recreates_its_pods_is_not_undone() {
    let line = "set-image deploy/checkout app=shop/app:1.1";
    fixes_a_stuck_rollout("runner_stuck_recreate", "Recreate", line).await;
}

#[tokio::test]
async fn an_object_that_somebody_else_changed_is_not_undone() {
    let env = Environment::new("runner_changed").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    let mut changed = env.get("Deployment", "checkout").expect("it");
    changed["spec"]["template"]["spec"]["containers"][0]["image"] = json!("crash:2");
    env.practice.apply(changed);
    let note = env.ends(id, RequestState::Failed).await;
    assert!(
        note.contains(
            "Not undone: someone or something else has changed Deployment checkout in the meantime"
        ),
        "{note}"
    );
    assert_eq!((env.image("checkout").as_str(), env.replicas("checkout")), ("crash:2", 2));
    let outcome = env.view(id).await.request.outcome.expect("an outcome");
    assert!(
        outcome.foreign_change().is_some_and(|what| what.contains("containers.app.image")),
        "{outcome:?}"
    );
    assert!(
        env.ledger.gauges().await.unwrap().unverified_changes.is_empty(),
        "nothing of the change is left"
    );
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0")]);
}

#[tokio::test]
async fn a_change_that_somebody_reverts_during_verification_does_not_succeed() {
    let env = Environment::new("runner_reverted_by_hand").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    let mut reverted = env.get("Deployment", "checkout").expect("it");
    reverted["spec"]["template"]["spec"]["containers"][0]["image"] = json!("shop/app:1");
    env.practice.apply(reverted);
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("Deployment checkout in the meantime: spec.template"), "{note}");
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_change_is_undone_although_somebody_has_annotated_the_deployment() {
    let env = Environment::new("runner_annotated").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let annotation = Patch::Merge(json!({"metadata": {"annotations": {"team": "shop"}}}));
    let annotated = deployments.patch("checkout", &PatchParams::default(), &annotation).await.unwrap();
    assert_eq!(annotated.metadata.generation, Some(3), "an annotation raises the generation");
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.image("checkout"), "shop/app:1");
}

#[tokio::test]
async fn a_change_is_undone_although_an_autoscaler_has_scaled_the_workload() {
    let env = Environment::new("runner_scaled").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let scale = Patch::Merge(json!({"spec": {"replicas": 5}}));
    let autoscaler =
        PatchParams { field_manager: Some("kube-controller-manager".into()), ..PatchParams::default() };
    deployments.patch_scale("checkout", &autoscaler, &scale).await.expect("scaled");
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!((env.image("checkout").as_str(), env.replicas("checkout")), ("shop/app:1", 5));
}

#[tokio::test]
async fn a_change_neither_succeeds_nor_is_undone_if_somebody_scales_the_workload_to_zero() {
    let env = Environment::new("runner_scaled_to_zero").await;
    let mut parts = env.parts();
    parts.stable_for = Duration::from_secs(40);
    let _runner = parts.runner("w1", Duration::from_secs(5)).await;
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    for (name, line, why) in [
        ("cart", "scale deploy/cart 3", "scaled the workload to 0 replicas instead of 3"),
        ("checkout", "set-image deploy/checkout app=shop/app:2", "in the meantime: spec.replicas"),
    ] {
        env.deployment(name, 2).await;
        let id = env.ask(line).await;
        env.until(id, &[RequestState::Verifying]).await;
        let scale = Patch::Merge(json!({"spec": {"replicas": 0}}));
        deployments.patch_scale(name, &PatchParams::default(), &scale).await.expect("scaled");
        let note = env.ends(id, RequestState::Failed).await;
        assert!(note.contains(why) && note.contains("Not undone"), "{note}");
        assert_eq!(env.replicas(name), 0);
    }
    assert_eq!(env.image("checkout"), "shop/app:2");
}

#[tokio::test]
async fn a_change_neither_succeeds_nor_is_undone_if_somebody_pauses_its_rollout() {
    let env = Environment::new("runner_rollout_paused").await;
    let mut checkout = deployment("checkout", 2, "shop/app:1");
    checkout["spec"]["template"]["metadata"]["annotations"] =
        json!({"practice.petrel.dev/behaviour": "unready with shop/app:2"});
    env.practice.apply(checkout);
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    env.until(id, &[RequestState::Verifying]).await;
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let pause = Patch::Merge(json!({"spec": {"paused": true}}));
    deployments.patch("checkout", &PatchParams::default(), &pause).await.expect("paused");
    let note = env.ends(id, RequestState::Failed).await;
    assert!(
        note.contains("Deployment checkout in the meantime: spec.paused") && note.contains("Not undone"),
        "{note}"
    );
    assert_eq!(env.view(id).await.request.failure, Some(RunFailure::Unverified));
    assert_eq!(env.image("checkout"), "shop/app:2");
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0")]);
}

#[tokio::test]
async fn a_manual_repair_is_not_undone() {
    let env = Environment::new("runner_replaced").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    // This change removes Petrel's annotation, like a replacement from a file.
    env.practice.apply(deployment("checkout", 2, "shop/app:3"));
    let (state, _) = env.end(id).await;
    assert!(
        [RequestState::Failed, RequestState::Succeeded].contains(&state),
        "the result depends on who repaired the workload first: {state:?}"
    );
    assert_eq!(env.image("checkout"), "shop/app:3");
}

#[tokio::test]
async fn a_change_without_an_effect_in_time_is_undone() {
    let env = Environment::new("runner_late").await;
    env.deployment("checkout", 2).await;
    let never = |plan: &mut model::Plan| {
        plan.verify.within_s = 1;
        let object = plan.steps[0].object().unwrap().clone();
        plan.verify.conditions =
            vec![Condition::Field { object, pointer: "/spec/paused".into(), equals: json!(true) }];
    };
    let id = env.ask_with("scale deploy/checkout 4", never).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("time is up"), "{note}");
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn a_rollout_that_takes_longer_than_its_deadline_succeeds_while_pods_become_ready() {
    let speed = Duration::from_millis(400);
    let config = PracticeConfig { name: CLUSTER.into(), speed, ..PracticeConfig::default() };
    let env = Environment::with("runner_slow_rollout", config).await;
    let mut checkout = deployment("checkout", 8, "shop/app:1");
    checkout["spec"]["strategy"] =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
    env.practice.apply(checkout);
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    // The pods start one after the other, which takes more than three seconds.
    let id = env.ask_with("restart deploy/checkout", |plan| plan.verify.within_s = 2).await;
    let first = env.until(id, &[RequestState::Verifying]).await.run.expect("a run").verify_until;
    env.ends(id, RequestState::Succeeded).await;
    let last = env.view(id).await.run.expect("a run").verify_until;
    assert!(last > first, "the stored deadline moves with the progress: {first:?}, {last:?}");
}

#[tokio::test]
async fn verification_without_data_is_not_a_success() {
    let mut env = Environment::new("runner_inconclusive").await;
    env.deployment("checkout", 2).await;
    let request = env
        .planned("scale deploy/checkout 4", |plan| {
            plan.verify.within_s = 1;
            let object = ObjectRef { name: "hidden".into(), ..plan.steps[0].object().unwrap().clone() };
            plan.verify.conditions.push(Condition::RolloutComplete {
                object: ObjectRef { kind: "Secret".into(), api_version: "v1".into(), uid: None, ..object },
            });
        })
        .await;
    // This token may change Deployments, but read nothing else.
    let allowed: [(&str, &[&str]); 2] =
        [("deployments", &["get", "list", "patch"]), ("replicasets", &["list"])];
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), env.practice.limited_kubeconfig(&allowed)).expect("written");
    let config = ClusterConfig { kubeconfig: Some(file.path().to_path_buf()), ..env.config.clone() };
    env.config = config;
    let id = env.submit(&request).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("inconclusive") && note.contains("does not allow"), "{note}");
}

#[tokio::test]
async fn an_outdated_status_does_not_prove_that_a_deleted_pod_is_replaced() {
    // With this lag, the controllers of workloads do nothing. The test does their work.
    let lag = Duration::from_secs(3600);
    let config = PracticeConfig { name: CLUSTER.into(), lag, ..PracticeConfig::default() };
    let env = Environment::with("runner_outdated_status", config).await;
    let create = |mut object: Value, name: &str, owner: &Value| {
        object["metadata"]["name"] = json!(name);
        object["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1", "kind": owner["kind"],
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"], "controller": true}]);
        env.practice.apply(object)
    };
    let mut manifest = deployment("checkout", 1, "shop/app:1");
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": manifest["metadata"],
        "spec": manifest["spec"]["template"]["spec"]});
    let checkout = env.practice.apply(manifest.clone());
    manifest["kind"] = json!("ReplicaSet");
    let replica_set = create(manifest, "checkout-1", &checkout);
    create(pod.clone(), "checkout-1-old", &replica_set);
    let status = Patch::Merge(json!({"status": {"observedGeneration": 1, "replicas": 1,
        "updatedReplicas": 1, "readyReplicas": 1, "availableReplicas": 1}}));
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    deployments.patch_status("checkout", &PatchParams::default(), &status).await.expect("a status");
    eventually("the pod to run", || async {
        env.get("Pod", "checkout-1-old").is_some_and(|pod| pod["status"]["phase"] == "Running")
    })
    .await;
    let _runner = env.runner("w1").await;
    let id = env.ask("delete-pod pod/checkout-1-old").await;
    eventually("the card to say that the pod is missing", || async {
        env.view(id).await.run?.progress.filter(|line| line == "0 of 1 pods ready")
    })
    .await;
    create(pod, "checkout-1-new", &replica_set);
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_good_change_stays_if_the_api_server_restarts_at_the_deadline() {
    // An API server answers 403 until it has loaded its roles.
    survives_errors_at_the_deadline("runner_late_answer", &[503, 403]).await;
}

#[tokio::test]
async fn a_good_change_stays_if_a_token_rotation_ends_after_the_deadline() {
    survives_errors_at_the_deadline("runner_late_token", &[401]).await;
}

/// Verifies a good change while the cluster answers all calls at the deadline with these statuses,
/// one after the other.
async fn survives_errors_at_the_deadline(name: &str, statuses: &[u16]) {
    let env = Environment::new(name).await;
    env.deployment("checkout", 2).await;
    let mut parts = env.parts();
    parts.stable_for = Duration::from_secs(40);
    let first = parts.runner("w1", Duration::from_secs(5)).await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2").await;
    env.until(id, &[RequestState::Verifying]).await;
    first.stop().await;
    env.practice.settled().await;
    // Move the deadline to now, instead of waiting for it.
    let claims =
        env.ledger.runs().claim_runs("test", Duration::from_secs(60), 1, Timestamp::now()).await.unwrap();
    env.ledger.runs().store_progress(&claims[0].fence, "", Timestamp::now()).await.unwrap();
    env.ledger.runs().release_run(&claims[0].fence).await.unwrap();
    env.practice.faults().fail_share(1.0, statuses[0]);
    let _second = env.runner("w2").await;
    let mut shown = String::new();
    for &status in statuses {
        env.practice.faults().fail_share(1.0, status);
        shown = eventually("the card to say that Petrel waits", || async {
            let line = env.view(id).await.run?.progress;
            line.filter(|line| line.starts_with("Not verified yet") && *line != shown)
        })
        .await;
    }
    env.practice.faults().clear();
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.image("checkout"), "shop/app:2");
}

#[tokio::test]
async fn a_runner_that_stops_hands_over_its_run_at_once() {
    let env = Environment::new("runner_stop").await;
    env.deployment("checkout", 2).await;
    let first = env.runner_with("w1", std::time::Duration::from_secs(3600)).await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    first.stop().await;
    assert_eq!(env.view(id).await.request.state, RequestState::Verifying);
    let _second = env.runner("w2").await;
    env.ends(id, RequestState::RolledBack).await;
    let run = eventually("the run", || async { env.view(id).await.run }).await;
    assert_eq!(run.attempt, 2);
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0"), format!("{id}/1/undo/0")], "no step ran twice");
}

#[tokio::test]
async fn a_pod_that_the_quota_refuses_is_named_as_the_cause() {
    let env = Environment::new("runner_quota").await;
    env.deployment("checkout", 2).await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "compute", "namespace": NAMESPACE}, "spec": {"hard": {"pods": "3"}}}));
    let _runner = env.runner("w1").await;
    let id = env.ask_with("scale deploy/checkout 5", |plan| plan.verify.within_s = 4).await;
    let cause = "exceeded quota: compute, requested: pods=1, used: pods=3, limited: pods=3";
    let progress = eventually("the cause during the verification", || async {
        let run = env.view(id).await.run?;
        run.warnings.filter(|warnings| warnings.contains(cause)).and(run.progress)
    })
    .await;
    let note = env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("time is up: 3 of 5 pods ready"), "{note}");
    assert!(!note.contains("FailedCreate") && !progress.contains("FailedCreate"), "{note}, {progress}");
    let run = env.view(id).await.run.unwrap();
    assert!(run.warnings.unwrap().contains(cause), "the undo keeps the warnings");
    assert_eq!(run.warnings_namespace.as_deref(), Some(NAMESPACE));
}

#[tokio::test]
async fn a_verified_run_removes_the_warnings_that_an_earlier_worker_stored() {
    let env = Environment::new("runner_stale_warnings").await;
    env.deployment("checkout", 2).await;
    let id = env.ask("scale deploy/checkout 1").await;
    let (ledger, lease) = (env.gate().ledger, std::time::Duration::from_secs(3600));
    let claims = ledger.runs().claim_runs("w1", lease, 1, jiff::Timestamp::now()).await.unwrap();
    ledger.runs().store_warnings(&claims[0].fence, Some(NAMESPACE), "FailedCreate").await.unwrap();
    ledger.runs().release_run(&claims[0].fence).await.unwrap();
    let _second = env.runner("w2").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.view(id).await.run.unwrap().warnings, None);
}

#[tokio::test]
async fn an_incomplete_undo_checks_the_deployment_that_it_has_restored() {
    use crate::runner::plans::{self, paused, scale, wait};
    let env = plans::environment("runner_partial_unhealthy").await;
    env.practice.apply(deployment("cart", 2, "crash"));
    env.practice.settled().await;
    let flow = model::Flow { undo: model::UndoWhen::AfterFailure, ..Default::default() };
    let id = plans::ask(&env, vec![scale("cart", 3), wait(None, 600)], flow).await;
    let _runner = env.runner("w1").await;
    paused(&env, id).await;
    env.deployment("checkout", 5).await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("could not verify the restored Deployment cart"), "{note}");
    assert_eq!(env.ledger.gauges().await.unwrap().unhealthy_undos.len(), 1);
}
