//! Tests temporary changes, which a run undoes at its end.

use crate::metric::standin::StandIn;
use crate::runner::changes::apply::apply;
use crate::runner::environment::{NAMESPACE, deployment, eventually};
use crate::runner::plans::{all_replicas, ask, environment, has_replicas, object, paused, scale, wait};
use cluster::ClusterConfig;
use engine::gate::SubmitOutcome;
use ledger::RequestView;
use ledger::testing::PATIENCE;
use model::{Condition, Flow, RequestState, Step, UndoWhen};
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test]
async fn a_temporary_change_is_taken_back_at_its_end_after_a_failure_and_when_it_is_cancelled() {
    let env = environment("steps_temporary").await;
    let flow = Flow { undo: UndoWhen::Always, ..Flow::default() };
    let _runner = env.runner("w1").await;
    let id = ask(&env, vec![scale("cart", 3), wait(None, 1)], flow.clone()).await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Succeeded, [2, 2, 2]), "{note}");

    let id = ask(&env, vec![scale("cart", 3), scale("stock", -1), wait(None, 3600)], flow.clone()).await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::RolledBack, [2, 2, 2]), "{note}");
    assert!(note.starts_with("step 3 failed"), "{note}");

    let id = ask(&env, vec![scale("cart", 3), wait(None, 3600)], flow).await;
    paused(&env, id).await;
    assert_eq!(all_replicas(&env), [4, 3, 2]);
    env.cancel(id).await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Succeeded, [2, 2, 2]), "{note}");
}

#[tokio::test]
async fn an_undo_that_a_webhook_overrules_ends_as_unknown() {
    for (name, line) in [
        ("replicas", "scale deploy/checkout 4 --for 1h"),
        ("image", "set-image deploy/checkout app=shop/app:2 --for 1h"),
    ] {
        let env = environment(&format!("steps_overruled_{name}")).await;
        let (_runner, id) = (env.runner("w1").await, env.ask(line).await);
        paused(&env, id).await;
        env.practice.mutate_writes(match name {
            "replicas" => |object| object["spec"]["replicas"] = 3.into(),
            _ => |object| object["spec"]["template"]["spec"]["containers"][0]["image"] = "shop/app:2".into(),
        });
        env.cancel(id).await;
        let note = env.ends(id, RequestState::Unknown).await;
        assert!(note.contains("did not store its values"), "{note}");
    }
}

#[tokio::test]
async fn a_temporary_change_of_a_deleted_deployment_does_not_stay() {
    let env = environment("steps_temporary_deleted").await;
    let _runner = env.runner("w1").await;
    let flow = Flow { undo: UndoWhen::Always, ..Flow::default() };
    let id = ask(&env, vec![wait(has_replicas("cart", 3), 3600), wait(None, 3600)], flow).await;
    paused(&env, id).await;
    assert!(env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "checkout"));
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.starts_with("Deployment checkout no longer exists, so there is nothing to undo"), "{note}");
}

#[tokio::test]
async fn a_late_copy_of_a_deleted_deployment_with_the_change_ends_as_unknown() {
    let check = async |name: &str, line: &str| {
        let env = environment(&format!("steps_late_copy_{name}")).await;
        let runner = env.runner("w1").await;
        let id = env.ask(line).await;
        match name {
            "drill" => drop(env.until(id, &[RequestState::Verifying]).await),
            _ => drop(paused(&env, id).await),
        }
        runner.stop().await;
        let copy = deployment("checkout", env.replicas("checkout") as u32, &env.image("checkout"));
        let set_finalizers = |names: &[&str]| {
            let mut held = env.get("Deployment", "checkout").expect("it");
            held["metadata"]["finalizers"] = names.into();
            env.practice.apply(held);
        };
        set_finalizers(&["example.org/slow"]);
        env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "checkout");
        env.cancel(id).await;
        let mut parts = env.parts();
        parts.stable_for = PATIENCE;
        let _runner = parts.runner("w2", Duration::from_secs(1)).await;
        tokio::time::sleep(Duration::from_secs(4)).await;
        set_finalizers(&[]);
        eventually("the deletion", async || env.get("Deployment", "checkout").is_none()).await;
        tokio::time::sleep(Duration::from_secs(4)).await;
        env.practice.apply(copy);
        let note = env.ends(id, RequestState::Unknown).await;
        assert!(note.contains("created again"), "{note}");
    };
    tokio::join!(
        Box::pin(check("drill", "drill bad-image deploy/checkout --for 10m")),
        Box::pin(check("scale", "scale deploy/checkout 3 --for 1h")),
    );
}

#[tokio::test]
async fn a_temporary_change_outlasts_a_brief_refusal_and_calls_people_after_a_long_one() {
    let env = environment("steps_temporary_refused").await;
    let _runner = env.runner("w1").await;
    for (refusals, end, replicas) in [(3, RequestState::Succeeded, 2), (u32::MAX, RequestState::Unknown, 3)] {
        let id = env.ask("scale deploy/checkout 3 --for 1h").await;
        let is_in_effect = async || {
            let view = env.view(id).await;
            view.request.plan.temporary_until(&view.steps).and(view.run?.waits_for)
        };
        eventually("the change", is_in_effect).await;
        env.practice.faults().fail_next(refusals, 403);
        env.cancel(id).await;
        if end == RequestState::Unknown {
            let says_so = async || {
                let is_counted = env.ledger.gauges().await.unwrap().overdue_undos.len() == 1;
                let progress = env.view(id).await.run?.progress;
                progress.filter(|line| is_counted && line.starts_with("Not undone yet"))
            };
            eventually("the progress line and the gauge", says_so).await;
        }
        let (state, note) = env.end(id).await;
        assert_eq!((state, env.replicas("checkout")), (end, replicas), "{note}");
        let failure = (end == RequestState::Unknown).then_some(model::RunFailure::UndoFailed);
        assert_eq!(env.view(id).await.request.failure, failure, "{note}");
    }
}

#[tokio::test]
async fn the_undo_of_a_temporary_change_outlasts_a_refusal_after_a_long_outage() {
    let env = environment("steps_temporary_outage").await;
    let _runner = env.runner("w1").await;
    for do_reads_work in [false, true] {
        let id = env.ask("scale deploy/checkout 3 --for 1h").await;
        paused(&env, id).await;
        env.practice.faults().spare_reads(do_reads_work);
        env.practice.faults().fail_next(u32::MAX, if do_reads_work { 503 } else { 429 });
        env.cancel(id).await;
        // In tests, the runner retries a refused undo for five seconds.
        tokio::time::sleep(std::time::Duration::from_secs(7)).await;
        env.practice.faults().fail_next(1, 403);
        env.ends(id, RequestState::Succeeded).await;
        assert_eq!(env.replicas("checkout"), 2);
    }
}

#[tokio::test]
async fn an_undo_that_waits_for_its_cluster_uses_a_new_address() {
    let env = environment("steps_temporary_address").await;
    let runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 3 --for 1h").await;
    paused(&env, id).await;
    // Nothing listens on this port.
    let server = Some("http://127.0.0.1:1".to_string());
    runner.clusters.replace(vec![ClusterConfig { server, kubeconfig: None, ..env.config.clone() }]);
    env.cancel(id).await;
    let is_late = |line: &String| line.contains("Not undone yet");
    eventually("a failed undo", || async { env.view(id).await.run?.progress.filter(is_late) }).await;
    runner.clusters.replace(vec![env.config.clone()]);
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn an_undo_goes_to_a_replica_that_can_reach_its_cluster() {
    let env = environment("steps_temporary_route").await;
    let cut_off = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 3 --for 1h").await;
    paused(&env, id).await;
    let gateway = StandIn::start(|_| (503, "no healthy upstream".into())).await;
    let server = Some(gateway.url.clone());
    cut_off.clusters.replace(vec![ClusterConfig { server, kubeconfig: None, ..env.config.clone() }]);
    env.cancel(id).await;
    let is_late = |line: &String| line.contains("Not undone yet");
    eventually("a failed undo", || async { env.view(id).await.run?.progress.filter(is_late) }).await;
    let _other = env.runner("w2").await;
    eventually("the undo, while the other replica watches the cluster", async || {
        env.ledger
            .inventory()
            .mark_inventory_current(&env.config.name, &[], jiff::Timestamp::now())
            .await
            .unwrap();
        env.replicas("checkout") == 2
    })
    .await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_check_that_waits_for_its_cluster_uses_a_new_address() {
    let env = environment("steps_check_address").await;
    let runner = env.runner("w1").await;
    let id = ask(&env, vec![endless_check()], Flow::default()).await;
    let card_says = async |text: &str| {
        eventually(text, async || {
            let progress = env.view(id).await.run.and_then(|run| run.progress).unwrap_or_default();
            if progress.contains(text) { Ok(()) } else { Err(progress) }
        })
        .await
    };
    card_says("cart").await;
    // Nothing listens on this port.
    let server = Some("http://127.0.0.1:1".to_string());
    runner.clusters.replace(vec![ClusterConfig { server, kubeconfig: None, ..env.config.clone() }]);
    env.practice.faults().fail_share(1.0, 503);
    card_says("refused").await;
}

#[tokio::test]
async fn a_temporary_change_is_overdue_if_an_outage_prolongs_its_check() {
    let env = environment("steps_temporary_overdue").await;
    let _runner = env.runner("w1").await;
    let flow = Flow { undo: UndoWhen::Always, ..Flow::default() };
    let overdue_undos = async || env.ledger.gauges().await.unwrap().overdue_undos.len();
    for (lasts_s, code, expected) in [(1, 503, 1), (1, 403, 1), (3600, 503, 0)] {
        let id = ask(&env, vec![endless_check(), wait(None, lasts_s)], flow.clone()).await;
        eventually("the check", async || env.view(id).await.run?.progress).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(overdue_undos().await, 0, "a slow check is not overdue while the cluster answers");

        let before = env.view(id).await.run.unwrap().progress;
        env.practice.faults().fail_share(1.0, code);
        let shows_outage =
            async || env.view(id).await.run?.progress.filter(|line| Some(line) != before.as_ref());
        let line = eventually("the outage on the card", shows_outage).await;
        assert_eq!(overdue_undos().await, expected, "{line}");
        assert_eq!(line.starts_with("Not undone yet"), expected == 1, "{line}");

        env.practice.faults().clear();
        eventually("the end of the outage", async || overdue_undos().await == 0).await;
        env.cancel(id).await;
        env.end(id).await;
        assert_eq!(env.replicas("checkout"), 2);
    }
}

#[tokio::test]
async fn the_time_of_a_temporary_change_starts_no_later_than_the_deadline_of_its_check() {
    let env = environment("steps_temporary_late_check").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    let RequestView { request, mut steps, .. } = paused(&env, id).await;
    let Step::Wait { within_s, .. } = request.plan.steps[1].for_display() else { panic!("no check") };
    let deadline = steps[0].intended_at + Duration::from_secs((*within_s).into());
    let hour = Duration::from_secs(3600);
    assert_eq!(request.plan.temporary_until(&steps), Some(steps[2].intended_at + hour));
    // The check begins only after an outage of a day.
    steps[1].intended_at += 24 * hour;
    steps[2].intended_at += 24 * hour;
    assert_eq!(request.plan.temporary_until(&steps), Some(deadline + hour));
}

#[tokio::test]
async fn a_temporary_change_ends_at_once_if_its_time_has_passed_during_an_outage() {
    let env = environment("steps_temporary_time_passed").await;
    let runner = env.runner("w1").await;
    let check = Step::Wait { conditions: vec![Condition::Gone { object: object("cart") }], within_s: 4 };
    let id = ask(&env, vec![check, wait(None, 4)], Flow { undo: UndoWhen::Always, ..Flow::default() }).await;
    eventually("the check", async || env.view(id).await.steps.len() == 2).await;
    drop(runner);
    assert!(env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "cart"));
    // Let the deadline of the check and the time of the change pass.
    tokio::time::sleep(Duration::from_secs(8)).await;
    let _runner = env.runner("w2").await;
    env.ends(id, RequestState::Succeeded).await;
    let steps = env.view(id).await.steps;
    let waited = steps[3].intended_at.duration_since(steps[2].intended_at);
    assert!(waited.as_secs() < 4, "the undo began after {waited:?}");
}

/// Returns a step that waits for a deletion that never happens.
fn endless_check() -> Step {
    Step::Wait { conditions: vec![Condition::Gone { object: object("cart") }], within_s: 600 }
}

#[tokio::test]
async fn a_temporary_change_outlasts_a_gateway_that_answers_404() {
    let env = environment("steps_temporary_gateway").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 3 --for 1h").await;
    paused(&env, id).await;
    let card_says = async |error: &str| {
        eventually(error, || async { env.view(id).await.run?.progress.filter(|line| line.contains(error)) })
            .await
    };
    env.practice.faults().lose_route(Some(404));
    env.cancel(id).await;
    card_says("a gateway answered 404").await;
    env.practice.faults().fail_share(1.0, 503);
    env.practice.faults().lose_route(None);
    card_says("(503)").await;
    env.practice.faults().clear();
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn a_second_temporary_change_keeps_a_value_that_it_shares_with_the_first() {
    let env = environment("steps_temporary_same_value").await;
    let _runner = env.runner("w1").await;
    let limits = || {
        let mut object = env.get("Deployment", "checkout").expect("it");
        object["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"].take()
    };
    let first = env.ask_as_bob("set-resources deploy/checkout --limits cpu=2 --for 1h", |_| {}).await;
    paused(&env, first).await;
    let second = env.ask("set-resources deploy/checkout --limits cpu=2,memory=1Gi --for 4h").await;
    paused(&env, second).await;
    for (id, left) in [(first, json!({"cpu": "2", "memory": "1Gi"})), (second, Value::Null)] {
        env.cancel(id).await;
        env.ends(id, RequestState::Succeeded).await;
        assert_eq!(limits(), left);
    }
}

#[tokio::test]
async fn a_plan_names_only_the_temporary_changes_of_its_own_fields() {
    let env = environment("steps_temporary_warning").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=shop/app:2 --for 1h").await;
    paused(&env, id).await;
    for (line, is_named) in
        [("set-image deploy/checkout app=shop/app:2", true), ("scale deploy/checkout 3", false)]
    {
        let notes = env.planned(line, |_| {}).await.plan.blast.note_lines().join("; ");
        assert_eq!(notes.contains(&id.short()), is_named, "{line}: {notes}");
    }
    let outcome = apply(&env, &[deployment("checkout", 3, "shop/app:2")]).await;
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("{outcome:?}") };
    env.ends(request.id, RequestState::Succeeded).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.image("checkout"), "shop/app:2");
}
