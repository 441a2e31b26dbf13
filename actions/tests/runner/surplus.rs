//! Tests that a run waits until a smaller StatefulSet has removed its surplus pods.

use super::apply::apply;
use super::environment::{Environment, NAMESPACE, deployment, eventually};
use super::plans::{environment, paused};
use actions::gate::SubmitOutcome;
use ledger::{Condition, Plan, RequestId, RequestState};
use serde_json::Value;

#[tokio::test]
async fn the_undo_of_a_scale_up_waits_for_the_surplus_pods_of_a_stateful_set() {
    let env = with_database("surplus_undo", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale sts/db 2 --for 1h").await;
    paused(&env, id).await;
    set_finalizers(&env, "db-1", &["example.org/hold"]);
    env.cancel(id).await;
    waits_for_a_pod(&env, id).await;
    set_finalizers(&env, "db-1", &[]);
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn an_autoscaler_may_change_the_replicas_after_an_undo() {
    let env = with_database("surplus_autoscaler", 1).await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale sts/db 3 --for 1h").await;
    paused(&env, id).await;
    set_finalizers(&env, "db-2", &["example.org/hold"]);
    env.cancel(id).await;
    waits_for_a_pod(&env, id).await;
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
    waits_for_a_pod(&env, request.id).await;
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
    let set = env.practice.get("apps/v1", "StatefulSet", Some(NAMESPACE), "db").expect("the set");
    assert_eq!(set["spec"]["replicas"], 1);
}

#[tokio::test]
async fn an_undo_says_that_deleted_claims_do_not_come_back() {
    let env = with_database("surplus_claims", 1).await;
    let _runner = env.runner("w1").await;
    let with_loss = |plan: &mut Plan| {
        plan.blast.data_loss = Some("deletes claims".into());
        plan.verify.conditions =
            vec![Condition::Gone { object: plan.steps[0].object().expect("the set").clone() }];
        plan.verify.within_s = 1;
    };
    let note = env.ends(env.ask_with("scale sts/db 2", with_loss).await, RequestState::RolledBack).await;
    let on_card = actions::runner::main_reasons(&note).last();
    assert_eq!(on_card, Some("An undo does not bring back deleted volume claims"), "{note}");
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

fn set_finalizers(env: &Environment, pod: &str, finalizers: &[&str]) {
    let mut pod = env.practice.get("v1", "Pod", Some(NAMESPACE), pod).expect("the pod");
    pod["metadata"]["finalizers"] = finalizers.into();
    env.practice.apply(pod);
}

async fn waits_for_a_pod(env: &Environment, id: RequestId) {
    eventually("the wait for the pod", async || {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.run.and_then(|run| run.progress).is_some_and(|text| text.contains("must still terminate"))
    })
    .await;
}
