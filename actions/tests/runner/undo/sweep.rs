//! Tests that the sweep gives back a temporary change whose run cannot go on.

use crate::runner::environment::eventually;
use crate::runner::plans::{ask, environment, has_replicas, paused, wait};
use crate::runner::undo::correction::typed;
use ledger::testing::{forge_steps, set_attempts};
use model::{Flow, RequestState, UndoWhen};

#[tokio::test]
async fn a_temporary_change_is_given_back_if_its_run_keeps_crashing_its_workers() {
    let env = environment("sweep_crashes").await;
    let _runner = env.runner("w1").await;
    let flow = Flow { undo: UndoWhen::Always, ..Flow::default() };
    let id = ask(&env, vec![wait(has_replicas("cart", 3), 3600), wait(None, 3600)], flow).await;
    let run = paused(&env, id).await.run.unwrap();
    set_attempts(&env.owner_url, 30).await;
    env.ledger.runs().wake_run(run.id).await.unwrap();
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn a_temporary_change_is_given_back_when_its_cluster_returns_to_the_configuration() {
    let env = environment("sweep_cluster").await;
    let runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    paused(&env, id).await;
    runner.clusters.replace(Vec::new());
    set_attempts(&env.owner_url, 8).await;
    env.cancel(id).await;
    eventually("the overdue undo", async || env.view(id).await.run.unwrap().undo_is_late).await;
    assert_eq!(env.replicas("checkout"), 4);
    runner.clusters.replace(vec![env.config.clone()]);
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn a_temporary_change_is_given_back_from_its_record_if_its_steps_are_forged() {
    let env = environment("sweep_forged").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    paused(&env, id).await;
    forge_steps(&env.owner_url).await;
    env.cancel(id).await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn a_drill_has_a_record_from_its_fault_until_its_undo() {
    let env = environment("sweep_drill").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("drill bad-image deploy/checkout --for 10m").await;
    env.until(id, &[RequestState::Verifying]).await;
    let active = env.ledger.temporary().active().await.unwrap();
    assert!(
        matches!(&active[..], [one] if one.request == id && one.in_effect_until().is_some()),
        "{active:?}"
    );
    env.cancel(id).await;
    env.end(id).await;
    assert_eq!(env.image("checkout"), "shop/app:1");
    assert_eq!(env.ledger.temporary().active().await.unwrap(), []);
    assert_eq!(env.view(id).await.temporary.unwrap().ended_by.as_deref(), Some("console:bob"));
}

#[tokio::test]
async fn a_correction_takes_over_a_temporary_change_and_restores_the_original_value() {
    let env = environment("sweep_takeover").await;
    let _runner = env.runner("w1").await;
    let mut id = env.ask("scale deploy/checkout 4 --for 1h").await;
    paused(&env, id).await;
    for replicas in [5, 3] {
        let correction = typed(&env, &format!("scale deploy/checkout {replicas} --for 1h")).await;
        env.ends(std::mem::replace(&mut id, correction), RequestState::Succeeded).await;
        assert_eq!(env.replicas("checkout"), replicas);
    }
    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 2);
    assert_eq!(env.step_keys().len(), 4, "three changes, and one undo");
}

#[tokio::test]
async fn a_temporary_change_goes_on_if_its_correction_fails() {
    let env = environment("sweep_failed_takeover").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2 --for 1h").await;
    paused(&env, id).await;
    env.ends(env.ask("set-image deploy/checkout app=crash --for 1h").await, RequestState::RolledBack).await;
    assert_eq!(env.image("checkout"), "shop/app:2");
    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.image("checkout"), "shop/app:1");
}
