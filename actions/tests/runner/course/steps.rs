//! Tests runs with several steps, which fail, ask people, and undo their changes.

use crate::runner::environment::{NAMESPACE, deployment, eventually};
use crate::runner::plans::{
    SCALE, all_replicas, answer, approve, ask, asked, environment, has_replicas, object, paused, scale, wait,
    writes,
};
use engine::gate::RunAnswer;
use jiff::Timestamp;
use ledger::{DecisionOutcome, StepEnding};
use model::{
    Flow, Formula, Item, ObjectRef, PatchKind, Phase, QuestionKind, Read, Refusal, RequestState, Run,
    RunChoice, Step, StepState, UndoWhen, placeholder,
};
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test]
async fn no_formula_reads_a_secret() {
    let env = environment("steps_secret").await;
    // Use an administrator, who can read the Secret.
    env.admin();
    let env = env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"));
    let metadata = json!({"name": "db", "namespace": NAMESPACE, "labels": {"team": "billing"}});
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
    let secret = Formula::Read(Read::Object(ObjectRef::new("v1", "Secret", Some(NAMESPACE), "db")));
    let field = |from, name: &str| Formula::Field(Box::new(from), Box::new(Formula::Value(name.into())));
    let team = ["metadata", "labels", "team"].into_iter().fold(secret, field);
    let id = ask(&env, vec![approve(&["sre"], placeholder(&team))], Flow::default()).await;
    let _runner = env.runner("w1").await;
    let question = format!("{:?}", asked(&env, id).await);
    assert!(!question.contains("billing"), "{question}");
}

#[tokio::test]
async fn people_repeat_or_skip_a_failed_step() {
    let env = environment("steps_skip").await;
    let id = ask(&env, vec![scale("cart", -1), scale("stock", 3)], Flow::default()).await;
    let _runner = env.runner("w1").await;
    let first = asked(&env, id).await;
    assert!(matches!(&first.asks, QuestionKind::Failure { why } if why.contains("invalid")), "{first:?}");
    assert!(matches!(answer(&env, id, "bob", RunChoice::Retry, None).await, DecisionOutcome::Accepted(_)));
    let second = eventually("another question", || async {
        let view = env.view(id).await;
        view.run.as_ref().and_then(Run::asks).filter(|asked| **asked != first).cloned()
    })
    .await;
    assert_eq!(second.step, 1);

    let (bob, now) = ("console:bob".parse().unwrap(), Timestamp::now());
    let given = RunAnswer { question: Some(first.digest()), ..RunAnswer::new(id, &bob, RunChoice::Undo) };
    let late = env.gate().answer(given, now).await.unwrap();
    assert_eq!(late, DecisionOutcome::Refused(Refusal::Answered));
    let silent = answer(&env, id, "bob", RunChoice::Skip, None).await;
    assert!(matches!(silent, DecisionOutcome::Refused(_)), "a reason is missing: {silent:?}");
    answer(&env, id, "bob", RunChoice::Skip, Some("the cart is closed")).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(all_replicas(&env), [4, 2, 3]);
    let skipped = env.view(id).await.steps.remove(1);
    assert_eq!(skipped.state, StepState::Skipped);
    assert!(skipped.outcome.unwrap().to_string().contains("skipped by bob: the cart is closed"));
}

#[tokio::test]
async fn an_undo_restores_all_that_nobody_else_has_changed() {
    let env = environment("steps_undo").await;
    let steps = vec![scale("cart", 3), scale("stock", -1)];
    let id = ask(&env, steps.clone(), Flow::default()).await;
    let _runner = env.runner("w1").await;
    asked(&env, id).await;
    answer(&env, id, "bob", RunChoice::Undo, None).await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::RolledBack, [2, 2, 2]), "{note}");

    let id = ask(&env, steps, Flow::default()).await;
    asked(&env, id).await;
    env.practice.apply(deployment("cart", 7, "shop/app:1"));
    answer(&env, id, "bob", RunChoice::Undo, None).await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Failed, [2, 7, 2]), "{note}");
    assert!(note.contains("has changed Deployment cart in the meantime"), "{note}");
}

#[tokio::test]
async fn nothing_before_a_point_of_no_return_is_undone() {
    let env = environment("steps_no_undo").await;
    let flow = Flow { undo: UndoWhen::AfterFailure, ..Flow::default() };
    let steps = vec![Step::NoUndo, scale("cart", 3), scale("stock", -1)];
    let id = env
        .ask_with(SCALE, |plan| {
            plan.steps.extend(steps);
            plan.undo = vec![scale("cart", 2), Step::NoUndo, scale("checkout", 2)];
            (plan.flow, plan.verify.conditions) = (flow, Vec::new());
        })
        .await;
    let _runner = env.runner("w1").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::RolledBack, [4, 2, 2]), "{note}");
}

#[tokio::test]
async fn other_items_continue_after_one_has_failed() {
    let env = environment("steps_items").await;
    let item = |name: &str, steps: &[u32]| Item { name: name.into(), steps: steps.to_vec() };
    let items = vec![item("cart", &[1, 3]), item("stock", &[2, 4])];
    let steps = vec![scale("cart", -1), scale("stock", 3), scale("cart", 5), scale("stock", 4)];
    let id = ask(&env, steps, Flow { items, may_fail: 1, ..Flow::default() }).await;
    let _runner = env.runner("w1").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Succeeded, [4, 2, 4]), "{note}");
    let states: Vec<StepState> = env.view(id).await.steps.iter().map(|step| step.state).collect();
    use StepState::{Done, Failed, Skipped};
    assert_eq!(states, [Done, Failed, Done, Skipped, Done]);
}

#[tokio::test]
async fn the_result_of_a_temporary_change_names_its_failed_items() {
    let env = environment("steps_items_temporary").await;
    let item = |name: &str, step: u32| Item { name: name.into(), steps: vec![step] };
    let items = vec![item("cart", 1), item("stock", 2)];
    let flow = Flow { items, may_fail: 1, undo: UndoWhen::Always, ..Flow::default() };
    let id = ask(&env, vec![scale("cart", -1), scale("stock", 3)], flow).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert!(note.ends_with("except for cart, which failed"), "{note}");
}

#[tokio::test]
async fn a_creation_in_a_missing_namespace_fails_at_once() {
    let env = environment("steps_no_namespace").await;
    let object = ObjectRef::new("v1", "ConfigMap", Some("gone"), "notes");
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "notes"}});
    let id = ask(&env, vec![Step::Create { object, body }], Flow::default()).await;
    let _runner = env.runner("w1").await;
    let question = format!("{:?}", asked(&env, id).await);
    assert!(question.contains("Namespace gone does not exist"), "{question}");
}

#[tokio::test]
async fn a_step_of_a_failed_item_does_not_run_after_its_worker_died_while_skipping_it() {
    let env = environment("steps_dead_skip").await;
    let item = |name: &str, steps: &[u32]| Item { name: name.into(), steps: steps.to_vec() };
    let items = vec![item("cart", &[1, 2]), item("stock", &[3])];
    let delete = Step::Delete { object: object("cart"), grace_period_seconds: None };
    let steps = vec![scale("cart", -1), delete, scale("stock", 3)];
    let id = ask(&env, steps, Flow { items, may_fail: 1, ..Flow::default() }).await;

    // Older versions skipped a step with two database writes. Simulate such a worker that crashes
    // between them.
    let now = Timestamp::now();
    let claims = env.ledger.runs().claim_runs("w1", Duration::from_secs(1), 1, now).await.unwrap();
    let fence = &claims[0].fence;
    for (index, state) in [(0, Some(StepState::Done)), (1, Some(StepState::Failed)), (2, None)] {
        env.ledger.runs().intend_step(fence, Phase::Act, index, &json!({"key": ""}), now).await.unwrap();
        if let Some(state) = state {
            let ending = StepEnding { state, outcome: &json!({}), at: now };
            env.ledger.runs().finish_step(fence, Phase::Act, index, ending).await.unwrap();
        }
    }

    let _runner = env.runner("w2").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Succeeded, [2, 2, 3]), "{note}");
    assert_eq!(env.view(id).await.steps[2].state, StepState::Skipped);
}

#[tokio::test]
async fn a_run_that_somebody_stops_ends_what_it_has_begun() {
    let env = environment("steps_stop").await;
    let stop = |when, steps| Step::OnStop { when, steps };
    let steps = vec![
        scale("cart", 3),
        stop(has_replicas("stock", 9), vec![scale("stock", 0)]),
        stop(has_replicas("cart", 3), vec![scale("cart", 1), wait(has_replicas("cart", 1), 60)]),
        wait(has_replicas("stock", 5), 3600),
        // The run ends before this step.
        stop(None, vec![scale("checkout", 0)]),
    ];
    let id = ask(&env, steps, Flow::default()).await;
    let _runner = env.runner("w1").await;
    paused(&env, id).await;
    env.ledger
        .requests()
        .cancel(id, &"console:ann".parse().unwrap(), None, None, Timestamp::now())
        .await
        .unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Cancelled, [4, 1, 2]), "{note}");
}

/// The test kills the runner after each of its writes.
/// People approve, and later choose to undo the failed run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_dies_after_each_write_makes_each_change_once() {
    let mut env = environment("steps_dying").await;
    // The test cannot advance the clock, because it does not know which worker waits for a lost write.
    env.can_arrive_for = Duration::from_secs(5);
    let approve = approve(&[], Value::Null);
    let note = json!({"metadata": {"annotations": {"example.org/ended": "early"}}});
    let note = Step::Patch { object: object("cart"), kind: PatchKind::Merge, body: note };
    let stop =
        Step::OnStop { when: has_replicas("cart", 3), steps: vec![wait(has_replicas("stock", 2), 60), note] };
    let steps = vec![
        wait(has_replicas("stock", 2), 60),
        scale("cart", 3),
        wait(None, 1),
        stop,
        approve,
        scale("stock", -1),
    ];
    let id = ask(&env, steps, Flow::default()).await;
    ledger::testing::allow_one_write_per_worker(&env.owner_url).await;
    let (mut written, mut deaths) = (0, 0);
    loop {
        let runner = env.runner_with(&format!("w{deaths}"), Duration::from_millis(600)).await;
        let view = ledger::testing::eventually("another write", || async {
            let view = env.view(id).await;
            match view.run.as_ref().and_then(Run::asks).map(|asked| &asked.asks) {
                Some(QuestionKind::Approval { .. }) => {
                    drop(answer(&env, id, "ann", RunChoice::Approve, None).await)
                }
                Some(_) => drop(answer(&env, id, "bob", RunChoice::Undo, None).await),
                None => {}
            }
            (view.request.state.is_final() || writes(&env, id).await > written).then_some(view)
        })
        .await;
        drop(runner);
        (written, deaths) = (writes(&env, id).await, deaths + 1);
        if view.request.state.is_final() {
            break;
        }
    }
    assert!(written > 12 && deaths >= written, "{deaths} deaths, {written} writes");
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::RolledBack, [2, 2, 2]), "{note}");
    let expected = ["act/0", "act/2", "stop/1", "undo/1", "undo/2"].map(|step| format!("{id}/1/{step}"));
    assert_eq!(env.step_keys(), expected);
}
