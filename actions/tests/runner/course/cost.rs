//! Counts the calls that a change costs the cluster.

use crate::runner::environment::Environment;
use crate::runner::undo::correction::send;
use model::RequestState::Succeeded;

#[tokio::test]
async fn a_pause_needs_six_calls_from_request_to_result() {
    let env = Environment::new("runner_cost").await;
    let _runner = env.runner("one").await;
    let mut calls = 0;
    // The first request also asks the cluster for its kinds.
    for name in ["first", "second"] {
        env.deployment(name, 2).await;
        let ask = env.plan_at(&format!("pause deploy/{name}"), jiff::Timestamp::now()).await.0;
        env.practice.settled().await;
        let (before, writes) = (env.practice.faults().calls(), env.practice.audit().len());
        env.ends(send(&env, ask).await, Succeeded).await;
        // The controller can update the status just before Petrel gives up its fields. Petrel then
        // reads the object and writes again.
        let conflicts = env.practice.audit()[writes..].iter().filter(|call| call.code == 409).count();
        calls = env.practice.faults().calls() - before - 2 * conflicts as u64;
    }
    assert!(calls <= 6, "{calls} calls");
    let paused = env.get("Deployment", "second").expect("the Deployment");
    let managers = paused["metadata"]["managedFields"].as_array().expect("field managers");
    assert!(managers.iter().all(|entry| entry["manager"] != "petrel"), "{managers:?}");
}
