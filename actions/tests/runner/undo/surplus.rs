//! Tests surplus pods: those that a smaller StatefulSet must remove, and those of a stuck rollout.

use crate::runner::changes::apply::apply;
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use crate::runner::plans::{environment, paused};
use cluster::Permit;
use engine::gate::SubmitOutcome;
use model::{Condition, ObjectRef, Plan, RequestId, RequestState, Step};
use serde_json::{Value, json};

#[tokio::test]
async fn the_undo_of_a_scale_up_waits_for_the_surplus_pods_of_a_stateful_set() {
    let env = with_database("surplus_undo", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale sts/db 2 --for 1h").await;
    paused(&env, id).await;
    set_finalizers(&env, "db-1", &["example.org/hold"]);
    env.cancel(id).await;
    waits_for(&env, id, "must still terminate").await;
    set_finalizers(&env, "db-1", &[]);
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_stuck_rollout_does_not_undo_a_scale_up() {
    let env = Environment::new("surplus_stuck_rollout").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let mut stuck = deployment("checkout", 2, "shop/app:2");
    stuck["spec"]["template"]["spec"]["nodeSelector"] = json!({"pool": "none"});
    env.practice.apply(stuck.clone());
    let read = || env.practice.get("apps/v1", "Deployment", Some(NAMESPACE), "checkout").unwrap();
    eventually("the surge pod", async || read()["status"]["replicas"] == 3).await;
    env.ends(env.ask("scale deploy/checkout 3").await, RequestState::Succeeded).await;

    // Kubernetes now lets two pods be unavailable, and replaces them with stuck ones.
    let larger = env.planned("scale deploy/checkout 10", |plan| plan.verify.within_s = 5).await;
    let note = env.ends(env.submit(&larger).await, RequestState::Failed).await;
    assert!(note.contains("an undo could remove healthy pods"), "{note}");
    assert_eq!(env.replicas("checkout"), 10);

    let overruled = env.ask("scale deploy/checkout 16").await;
    env.until(overruled, &[RequestState::Verifying]).await;
    stuck["spec"]["replicas"] = 20.into();
    env.practice.apply(stuck);
    let note = env.ends(overruled, RequestState::Failed).await;
    assert!(note.contains("can discard the later change"), "{note}");
    assert_eq!(env.replicas("checkout"), 20);
}

#[tokio::test]
async fn an_autoscaler_may_change_the_replicas_after_an_undo() {
    let env = with_database("surplus_autoscaler", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale sts/db 3 --for 1h").await;
    paused(&env, id).await;
    set_finalizers(&env, "db-2", &["example.org/hold"]);
    env.cancel(id).await;
    waits_for(&env, id, "must still terminate").await;
    env.practice.apply(database(2));
    set_finalizers(&env, "db-2", &[]);
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_file_that_shrinks_a_stateful_set_waits_for_its_surplus_pods() {
    let env = with_database("surplus_apply", 2).await;
    let _runner = env.runner("w1").await;
    set_finalizers(&env, "db-1", &["example.org/hold"]);
    let outcome = apply(&env, &[database(1)]).await;
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("{outcome:?}") };
    waits_for(&env, request.id, "must still terminate").await;
    set_finalizers(&env, "db-1", &[]);
    env.ends(request.id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_pod_that_does_not_terminate_does_not_undo_a_smaller_stateful_set() {
    let env = with_database("surplus_stays", 3).await;
    let _runner = env.runner("w1").await;
    set_finalizers(&env, "db-1", &["example.org/hold"]);
    let id = env.ask_with("scale sts/db 1", |plan| plan.verify.within_s = 3).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("must still terminate") && note.contains("Not undone"), "{note}");
    assert_eq!(replicas(&env), 1);
}

#[tokio::test]
async fn a_file_with_other_ordinals_waits_until_the_old_pods_are_gone() {
    let env = with_database("surplus_ordinals", 1).await;
    let _runner = env.runner("w1").await;
    refuse_new_pods(&env);
    let mut moved = database(1);
    moved["spec"]["ordinals"] = json!({"start": 3});
    let outcome = apply(&env, &[moved]).await;
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("{outcome:?}") };
    waits_for(&env, request.id, "0 of 1 pods ready").await;
}

#[tokio::test]
async fn the_undo_of_other_ordinals_waits_for_the_original_pods() {
    let env = with_database("surplus_undo_ordinals", 1).await;
    let _runner = env.runner("w1").await;
    let renumber = |plan: &mut Plan| {
        for (steps, ordinals) in [(&mut plan.steps, json!({"start": 3})), (&mut plan.undo, Value::Null)] {
            let Step::Patch { body, .. } = &mut steps[0] else { panic!("{steps:?}") };
            *body = json!({"spec": {"ordinals": ordinals}});
        }
        let Step::Wait { conditions, .. } = &mut plan.steps[1] else { panic!("{:?}", plan.steps) };
        let Condition::Replicas { object, .. } = conditions[0].clone() else { panic!("{conditions:?}") };
        *conditions = vec![Condition::NoSurplusPods { object }];
    };
    let id = env.ask_with("scale sts/db 2 --for 1h", renumber).await;
    paused(&env, id).await;
    refuse_new_pods(&env);
    env.cancel(id).await;
    waits_for(&env, id, "0 of 1 pods ready").await;
}

#[tokio::test]
async fn a_worker_that_takes_over_an_undo_keeps_its_deadline() {
    let env = with_database("undo_takeover", 2).await;
    let first = env.runner("w1").await;
    let id = env.ask("scale sts/db 1 --for 1h").await;
    paused(&env, id).await;
    refuse_new_pods(&env);
    env.cancel(id).await;
    waits_for(&env, id, "1 of 2 pods ready").await;
    let deadline = async || env.view(id).await.run.and_then(|run| run.undo_until).expect("a deadline");
    let before = deadline().await;
    first.stop().await;
    delete_pod(&env, "db-0").await;
    let _second = env.runner("w2").await;
    waits_for(&env, id, "0 of 2 pods ready").await;
    assert_eq!(deadline().await, before);
}

#[tokio::test]
async fn an_undo_says_that_deleted_claims_do_not_come_back() {
    let env = with_database("surplus_claims", 1).await;
    let _runner = env.runner("w1").await;
    let with_loss = |plan: &mut Plan| {
        plan.blast.data_loss = Some(model::Danger::AutoscalerDeletesClaims);
        plan.verify.conditions =
            vec![Condition::Gone { object: plan.steps[0].object().expect("the set").clone() }];
        plan.verify.within_s = 1;
    };
    let id = env.ask_with("scale sts/db 2", with_loss).await;
    let note = env.ends(id, RequestState::RolledBack).await;
    let on_card = env.view(id).await.request.outcome.expect("an outcome").main_reasons().pop();
    assert_eq!(on_card.as_deref(), Some("An undo does not bring back deleted volume claims"), "{note}");
}

fn database(replicas: u32) -> Value {
    let mut set = deployment("db", replicas, "shop/db:1");
    set["kind"] = "StatefulSet".into();
    set
}

async fn with_database(test: &str, replicas: u32) -> Environment {
    let env = environment(test).await;
    env.practice.apply(database(replicas));
    env.practice.settled().await;
    env
}

fn replicas(env: &Environment) -> Value {
    env.practice.get("apps/v1", "StatefulSet", Some(NAMESPACE), "db").expect("the set")["spec"]["replicas"]
        .clone()
}

async fn delete_pod(env: &Environment, name: &str) {
    let pod = env.practice.get("v1", "Pod", Some(NAMESPACE), name).expect("the pod");
    let uid = pod["metadata"]["uid"].as_str().map(String::from);
    let pod = ObjectRef { uid, ..ObjectRef::new("v1", "Pod", Some(NAMESPACE), name) };
    env.admin().delete(Permit::FOR_TESTS, &pod, None).await.expect("a deletion");
}

fn refuse_new_pods(env: &Environment) {
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "spec": {"hard": {"pods": "0"}},
        "metadata": {"name": "full", "namespace": NAMESPACE}});
    env.practice.apply(quota);
}

fn set_finalizers(env: &Environment, pod: &str, finalizers: &[&str]) {
    let mut pod = env.practice.get("v1", "Pod", Some(NAMESPACE), pod).expect("the pod");
    pod["metadata"]["finalizers"] = finalizers.into();
    env.practice.apply(pod);
}

async fn waits_for(env: &Environment, id: RequestId, progress: &str) {
    eventually(progress, async || {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.run.and_then(|run| run.progress).is_some_and(|text| text.contains(progress))
    })
    .await;
}
