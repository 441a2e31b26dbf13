//! Tests runs with several steps, which wait, ask people, and undo their changes.

use super::environment::{Environment, NAMESPACE, deployment, eventually};
use jiff::{SignedDuration, Timestamp};
use ledger::{
    APPROVAL_LASTS_S, Condition, CountSelection, DecisionOutcome, EntryFilter, Flow, Formula,
    FormulaOperation, Item, MaskedPlanWithDigest, ObjectRef, PatchKind, Phase, Plan, PolledConditions,
    QuestionKind, Read, Refusal, Request, RequestId, RequestState, RequestView, Run, RunChoice, RunQuestion,
    RunWait, Step, StepState, UndoWhen, placeholder,
};
use serde_json::{Value, json};
use std::time::Duration;

const SCALE: &str = "scale deploy/checkout 4";

fn object(name: &str) -> ObjectRef {
    ObjectRef::new("apps/v1", "Deployment", Some(NAMESPACE), name)
}

pub fn scale(name: &str, replicas: impl Into<Value>) -> Step {
    let body = json!({"spec": {"replicas": replicas.into()}});
    Step::Patch { object: object(name), kind: PatchKind::Merge, body }
}

/// Returns the formula `now(Deployment NAME).spec.replicas`.
pub fn replicas(name: &str) -> Formula {
    let field =
        |from: Formula, name: &str| Formula::Field(Box::new(from), Box::new(Formula::Value(name.into())));
    field(field(Formula::Read(Read::Object(object(name))), "spec"), "replicas")
}

fn wait(until: Option<Formula>, within_s: u32) -> Step {
    Step::Wait { conditions: vec![Condition::Live { until, fails: None, show: None }], within_s }
}

pub fn approve(groups: &[&str], show: impl Into<Value>) -> Step {
    let groups = groups.iter().map(ToString::to_string).collect();
    Step::Approve { groups, show: show.into(), within_s: 3600 }
}

fn has_replicas(name: &str, wanted: i64) -> Option<Formula> {
    let wanted = Box::new(Formula::Value(wanted.into()));
    Some(Formula::Operation(Box::new(replicas(name)), FormulaOperation::Equal, wanted))
}

/// Creates a cluster with the Deployments `checkout`, `cart` and `stock`, with two replicas each.
pub async fn environment(name: &str) -> Environment {
    let env = Environment::new(name).await;
    for name in ["checkout", "cart", "stock"] {
        env.practice.apply(deployment(name, 2, "shop/app:1"));
    }
    env.practice.settled().await;
    env
}

/// Submits a plan that scales `checkout` to 4, and then executes these steps.
/// Each scaled Deployment has an undo step.
pub async fn ask(env: &Environment, steps: Vec<Step>, flow: Flow) -> RequestId {
    let plan = |plan: &mut Plan| {
        plan.steps.extend(steps);
        plan.undo = vec![scale("stock", 2), scale("cart", 2), scale("checkout", 2)];
        plan.verify.conditions.clear();
        plan.flow = flow;
    };
    env.ask_with(SCALE, plan).await
}

pub async fn paused(env: &Environment, id: RequestId) -> RequestView {
    eventually("the run to wait", || async {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.run.as_ref().is_some_and(|run| run.waits_for.is_some()).then_some(view)
    })
    .await
}

pub async fn asked(env: &Environment, id: RequestId) -> RunQuestion {
    paused(env, id).await.run.as_ref().and_then(Run::asks).expect("a question").clone()
}

pub async fn answer(
    env: &Environment,
    id: RequestId,
    who: &str,
    choice: RunChoice,
    why: Option<&str>,
) -> DecisionOutcome {
    let who = format!("console:{who}").parse().unwrap();
    env.gate().answer(id, &who, choice, None, why, Timestamp::now()).await.unwrap()
}

pub fn all_replicas(env: &Environment) -> [i64; 3] {
    ["checkout", "cart", "stock"].map(|name| env.replicas(name))
}

#[tokio::test]
async fn a_wait_for_zero_says_how_much_is_done_since_it_began() {
    let env = environment("steps_falling").await;
    let id = ask(&env, vec![wait(has_replicas("cart", 0), 3600)], Flow::default()).await;
    let _runner = env.runner("w1").await;
    paused(&env, id).await;
    env.practice.apply(deployment("cart", 1, "shop/app:1"));
    eventually("the progress", || async {
        let progress = env.view(id).await.run?.progress?;
        progress.ends_with("is 1, not 0; 1 of 2 done").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_waiting_run_has_no_worker_and_no_place_below_a_cap_but_keeps_its_target() {
    let env = environment("steps_wait").await;
    let id = ask(&env, vec![wait(has_replicas("cart", 3), 3600), scale("stock", 3)], Flow::default()).await;
    let runner = env.runner("w1").await;
    let view = paused(&env, id).await;
    let progress = view.run.unwrap().progress.unwrap();
    assert!(progress.ends_with("is 2 of 3"), "{progress}");
    runner.stop().await;

    assert_eq!(env.ledger.queue_depth().await.unwrap(), (0, 0));
    let (ask, all) = (&view.request.ask, CountSelection { running: true, ..CountSelection::default() });
    let activity =
        env.ledger.activity(&ask.person, "scale", &ask.target, all, Timestamp::now()).await.unwrap();
    assert_eq!((activity.cluster_running, activity.target_busy), (0, Some(id)));
    let next = env.ask("restart deploy/checkout").await;
    let claims = env.ledger.claim_runs("w", Duration::from_secs(1), 9, Timestamp::now()).await.unwrap();
    assert!(claims.is_empty(), "the target is taken");

    let _runner = env.runner("w2").await;
    env.practice.apply(deployment("cart", 3, "shop/app:1"));
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(all_replicas(&env), [4, 3, 3]);
    env.ends(next, RequestState::Succeeded).await;
}

/// Writes the record of a step that is done, as a worker does.
pub async fn record(env: &Environment, index: u32, at: Timestamp) {
    let ledger = &env.ledger;
    let claims = ledger.claim_runs("w0", Duration::from_secs(9), 9, at).await.unwrap();
    let fence = &claims[0].fence;
    ledger.intend_step(fence, Phase::Act, index, &json!({}), at).await.unwrap();
    ledger.finish_step(fence, Phase::Act, index, StepState::Done, &json!({}), at).await.unwrap();
    ledger.release_run(fence).await.unwrap();
}

/// Creates a run whose first step, a wait, is done. The run has not changed anything yet.
async fn after_a_wait(env: &Environment) -> RequestId {
    let plan = |plan: &mut Plan| {
        plan.steps.insert(0, wait(None, 1));
        plan.verify.conditions.clear();
    };
    let id = env.ask_with(SCALE, plan).await;
    record(env, 0, Timestamp::now()).await;
    id
}

#[tokio::test]
async fn a_run_that_begins_with_a_wait_makes_no_first_change_in_a_freeze() {
    let freeze = "[[freeze]]\nname = \"stocktaking\"\nfrom = \"0 0 0 * * *\"\nlasts = \"24h\"\n";
    let env = environment("steps_freeze").await.ruled(freeze);
    let id = after_a_wait(&env).await;
    let _runner = env.runner("w1").await;
    let run = paused(&env, id).await.run.unwrap();
    let waits_for = run.waits_for.unwrap();
    assert!(waits_for.starts_with("the freeze \"stocktaking\" ends, "), "{waits_for}");
    assert_eq!(all_replicas(&env), [2, 2, 2]);

    env.rule("");
    env.ledger.wake_run(run.id).await.unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Succeeded, [4, 2, 2]), "{note}");
}

#[tokio::test]
async fn a_run_that_begins_with_a_wait_checks_its_plan_again_before_the_first_change() {
    let env = environment("steps_replan").await;
    let id = after_a_wait(&env).await;
    env.practice.apply(deployment("checkout", 3, "shop/app:1"));
    let _runner = env.runner("w1").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, env.view(id).await.request.revision), (RequestState::Succeeded, 2), "{note}");
    assert_eq!(env.keys(), [format!("{id}/2/act/0")], "only the new plan was allowed");
}

#[tokio::test]
async fn a_run_that_begins_with_a_wait_makes_no_first_change_after_its_approval_has_expired() {
    let env = environment("steps_expired").await;
    let Request { id, ask, plan, digest, decision, policy, .. } =
        env.planned(SCALE, |plan| plan.steps.insert(0, wait(None, 1))).await;
    let asked = Timestamp::now() - SignedDuration::from_secs(APPROVAL_LASTS_S + 60);
    env.submit(&Request::new(id, ask, MaskedPlanWithDigest { plan, digest }, decision, policy, asked)).await;
    record(&env, 0, asked + SignedDuration::from_secs(1)).await;
    let _runner = env.runner("w1").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Failed, [2, 2, 2]), "{note}");
    assert!(note.contains("its approval expired"), "{note}");
}

#[tokio::test]
async fn a_step_writes_values_that_are_read_when_it_runs() {
    let env = environment("steps_live").await;
    let more = Formula::Operation(
        Box::new(replicas("checkout")),
        FormulaOperation::Plus,
        Box::new(Formula::Value(1.into())),
    );
    let id = ask(&env, vec![scale("cart", placeholder(&more))], Flow::default()).await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(all_replicas(&env), [4, 5, 2]);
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
    let late = env.gate().answer(id, &bob, RunChoice::Undo, Some(first.digest()), None, now).await.unwrap();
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
async fn a_waiting_run_can_be_cancelled() {
    let env = environment("steps_cancel").await;
    let id = ask(&env, vec![wait(has_replicas("cart", 3), 3600)], Flow::default()).await;
    let _runner = env.runner("w1").await;
    paused(&env, id).await;
    env.cancel(id).await;
    let note = env.ends(id, RequestState::Cancelled).await;
    assert!(
        note.contains("step 1 of 2 (change Deployment checkout) was done and remains in effect"),
        "{note}"
    );
}

#[tokio::test]
async fn runs_that_wait_for_a_silent_cluster_do_not_delay_others() {
    let env = environment("steps_silent").await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let config = json!({
        "name": "silent", "server": format!("http://{}", silent.local_addr().unwrap()), "timeout_s": 1000,
    });
    let stuck = ask(&env, vec![wait(has_replicas("cart", 3), 3600)], Flow::default()).await;
    let now = Timestamp::now();
    let claim = env.ledger.claim_runs("w0", Duration::from_secs(9), 9, now).await.unwrap().remove(0);
    let conditions = vec![Condition::Live { until: has_replicas("cart", 3), fails: None, show: None }];
    let watch = PolledConditions { cluster: "silent".into(), person: claim.request.ask.person, conditions };
    let until = RunWait::new("the cart has grown", now, now + SignedDuration::from_hours(1));
    let until = RunWait { watch: Some(watch), due_at: now, ..until };
    env.ledger.pause_run(&claim.fence, &until, now).await.unwrap();

    let mut parts = env.parts();
    parts.configs.push(serde_json::from_value(config).unwrap());
    let _runner = parts.runner("w1", Duration::from_secs(1)).await;
    let other = env
        .ask_with("scale deploy/stock 3", |plan| plan.steps.push(wait(has_replicas("cart", 3), 3600)))
        .await;
    paused(&env, other).await;
    env.practice.apply(deployment("cart", 3, "shop/app:1"));
    env.ends(other, RequestState::Succeeded).await;
    assert!(!env.view(stuck).await.request.state.is_final());
}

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
                let is_counted = env.ledger.gauges().await.unwrap().overdue_undos == 1;
                let progress = env.view(id).await.run?.progress;
                progress.filter(|line| is_counted && line.starts_with("Not undone yet"))
            };
            eventually("the progress line and the gauge", says_so).await;
        }
        let (state, note) = env.end(id).await;
        assert_eq!((state, env.replicas("checkout")), (end, replicas), "{note}");
        let failure = (end == RequestState::Unknown).then_some(ledger::RunFailure::UndoFailed);
        assert_eq!(env.view(id).await.request.failure, failure, "{note}");
    }
}

#[tokio::test]
async fn a_second_temporary_change_of_the_same_field_is_refused() {
    let env = environment("steps_temporary_twice").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    paused(&env, id).await;
    for line in
        ["scale deploy/checkout 6 --for 2h", "drill bad-image deploy/checkout", "scale deploy/checkout 4"]
    {
        let why = env.refused(line).await;
        assert!(why.contains(&format!("request {}", id.short())), "{line}: {why}");
    }
    env.planned("set-image deploy/checkout app=shop/app:2 --for 2h", |_| {}).await;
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
    let claims = env.ledger.claim_runs("w1", Duration::from_secs(1), 1, now).await.unwrap();
    let fence = &claims[0].fence;
    for (index, state) in [(0, Some(StepState::Done)), (1, Some(StepState::Failed)), (2, None)] {
        env.ledger.intend_step(fence, Phase::Act, index, &json!({"key": ""}), now).await.unwrap();
        if let Some(state) = state {
            env.ledger.finish_step(fence, Phase::Act, index, state, &json!({}), now).await.unwrap();
        }
    }

    let _runner = env.runner("w2").await;
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Succeeded, [2, 2, 3]), "{note}");
    assert_eq!(env.view(id).await.steps[2].state, StepState::Skipped);
}

#[tokio::test]
async fn a_waiting_run_leaves_its_target_to_a_break_glass_request_until_a_person_continues_it() {
    let env = environment("steps_aside").await;
    let id = ask(&env, vec![wait(has_replicas("cart", 3), 3600), scale("stock", 3)], Flow::default()).await;
    let _runner = env.runner("w1").await;
    paused(&env, id).await;
    let mut urgent = env.planned("restart deploy/checkout", |_| {}).await;
    urgent.ask.break_glass = true;
    env.submit(&urgent).await;
    assert_eq!(env.end(urgent.id).await.0, RequestState::Succeeded);

    env.practice.apply(deployment("cart", 3, "shop/app:1"));
    assert_eq!(asked(&env, id).await.asks, QuestionKind::Paused { by: urgent.id });
    assert_eq!(env.ledger.due_runs().await.unwrap(), [], "only a person wakes it");
    answer(&env, id, "ann", RunChoice::Retry, None).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(all_replicas(&env), [4, 3, 3]);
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
    env.ledger.cancel(id, &"console:ann".parse().unwrap(), None, None, Timestamp::now()).await.unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::Cancelled, [4, 1, 2]), "{note}");
}

/// Counts the audit log entries that runners wrote for a request, except `run.claimed`.
pub async fn writes(env: &Environment, id: RequestId) -> usize {
    let filter = EntryFilter { request: Some(id), limit: 200, ..EntryFilter::default() };
    let entries = env.ledger.entries(&filter).await.unwrap();
    entries.iter().filter(|entry| entry.actor.starts_with("runner:") && entry.kind != "run.claimed").count()
}

/// The test kills the runner after each of its writes.
/// People approve, and later choose to undo the failed run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_dies_after_each_write_makes_each_change_once() {
    let env = environment("steps_dying").await;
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
    let (mut written, mut deaths) = (0, 0);
    loop {
        let runner = env.runner_with(&format!("w{deaths}"), Duration::from_millis(600)).await;
        let view = ledger::testing::as_soon_as("another write", || async {
            let view = env.view(id).await;
            match view.run.as_ref().and_then(Run::asks).map(|asked| &asked.asks) {
                Some(QuestionKind::Approval { .. }) => {
                    drop(answer(&env, id, "bob", RunChoice::Approve, None).await)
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
    assert!(deaths > 12, "{deaths}");
    let (state, note) = env.end(id).await;
    assert_eq!((state, all_replicas(&env)), (RequestState::RolledBack, [2, 2, 2]), "{note}");
    let expected = ["act/0", "act/2", "stop/1", "undo/1", "undo/2"].map(|step| format!("{id}/1/{step}"));
    assert_eq!(env.keys(), expected);
}
