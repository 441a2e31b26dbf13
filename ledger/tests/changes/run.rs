//! Tests of the queue of runs: claims, leases and fencing tokens.

use crate::support::*;
use futures::future::join_all;
use jiff::Timestamp;
use ledger::*;
use model::*;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

/// A lease with this length expires at once, like that of a dead worker.
const NO_LEASE: Duration = Duration::ZERO;
static EMPTY_OUTCOME: LazyLock<Value> = LazyLock::new(|| json!({}));

fn ending(state: StepState, second: i64) -> StepEnding<'static> {
    StepEnding { state, outcome: &EMPTY_OUTCOME, at: at(second) }
}

fn failed() -> Outcome {
    model::examples::ended::failed("a test")
}

/// Claims the next run, if one is free.
pub async fn try_claim(ledger: &Ledger, worker: &str, now: Timestamp) -> Option<Claim> {
    ledger.runs().claim_runs(worker, LEASE, 1, now).await.unwrap().pop()
}

fn assert_fenced<T: std::fmt::Debug>(result: Result<T, LedgerError>) {
    assert!(matches!(result, Err(LedgerError::Fenced(_))), "{result:?}");
}

/// Executes one step, fails its verification, and undoes it. Returns the ended request.
async fn act_and_roll_back(ledger: &Ledger, fence: &Fence) -> Request {
    ledger.runs().intend_step(fence, Phase::Act, 0, &json!({"resourceVersion": "41"}), at(3)).await.unwrap();
    let done = StepEnding { state: StepState::Done, outcome: &json!({"resourceVersion": "42"}), at: at(4) };
    ledger.runs().finish_step(fence, Phase::Act, 0, done).await.unwrap();
    assert_eq!(ledger.runs().begin_verify(fence, at(300), at(5)).await.unwrap(), at(300));
    ledger.runs().store_progress(fence, "4 of 6 pods ready", at(99)).await.unwrap();
    ledger.runs().begin_undo(fence, UndoCause::VerificationFailed, "pods crash", at(6)).await.unwrap();
    ledger.runs().intend_step(fence, Phase::Undo, 0, &json!({}), at(7)).await.unwrap();
    ledger.runs().finish_step(fence, Phase::Undo, 0, ending(StepState::Done, 8)).await.unwrap();
    let outcome =
        model::examples::ended::with_failure(RunFailure::UnverifiedUndone, "pods crash; back to 3 replicas");
    ledger.runs().end_run(fence, &outcome, at(9)).await.unwrap()
}

#[tokio::test]
async fn every_change_of_a_run_is_logged() {
    let (ledger, pool) = fresh_with_sql("life").await;
    let request = submitted(&ledger, "checkout", needs(1)).await;
    cast(&ledger, request.id, &vote(&request, "bob")).await.unwrap();
    let Claim { fence, .. } = claimed(&ledger, "w1", LEASE).await;
    act_and_roll_back(&ledger, &fence).await;

    let query =
        sqlx::query_scalar("select kind from entry where request = $1 order by id").bind(request.id.0);
    let kinds: Vec<String> = query.fetch_all(&pool).await.unwrap();
    assert_eq!(
        kinds,
        [
            "request.submitted",
            "vote.approved",
            "run.claimed",
            "step.intended",
            "step.done",
            "run.verifying",
            "run.undoing",
            "step.intended",
            "step.done",
            "run.ended",
        ]
    );
}

#[tokio::test]
async fn huge_texts_are_truncated_in_the_audit_log_and_the_log_stays_valid() {
    let (ledger, _) = fresh("hugeentry").await;
    submitted(&ledger, "checkout", allow()).await;
    let Claim { fence, .. } = claimed(&ledger, "w1", LEASE).await;
    let huge = json!({"answer": "x".repeat(300_000)});
    ledger.runs().intend_step(&fence, Phase::Act, 0, &json!({}), at(3)).await.unwrap();
    let done = StepEnding { state: StepState::Done, outcome: &huge, at: at(4) };
    ledger.runs().finish_step(&fence, Phase::Act, 0, done).await.unwrap();
    ledger.audit().record("script.ran", "petrel", None, &huge, at(5)).await.unwrap();

    let entries = ledger.audit().entries(&EntryFilter { limit: 2, ..EntryFilter::default() }).await.unwrap();
    let (script, step) = (&entries[0].body, &entries[1].body);
    assert_eq!(script["answer"]["bytes"], 300_002);
    assert!(step["outcome"]["truncated"].as_str().unwrap().starts_with(r#"{"answer":"xxx"#));
    assert_eq!(step["phase"], "act", "small fields stay");

    ledger.runs().end_run(&fence, &failed(), at(6)).await.unwrap();
    ledger.audit().seal().await.unwrap();
    let found = ledger.audit().verify(&[], &[], |_, _| {}).await.unwrap();
    assert!(found.faults.is_empty(), "{:?}", found.faults);
}

#[tokio::test]
async fn the_view_of_a_request_follows_its_run() {
    let (ledger, _) = fresh("runview").await;
    let request = submitted(&ledger, "checkout", allow()).await;

    let Claim { fence, run, request: started, steps, .. } = claimed(&ledger, "w1", LEASE).await;
    assert_eq!((run.attempt, run.phase, run.started_at), (1, Phase::Act, Some(at(2))));
    assert_eq!((started.state, started.expires_at, steps), (RequestState::Running, None, vec![]));
    assert_eq!(view_of(&ledger, request.id).await.request, started);
    assert_eq!(ledger.runs().queue_depth().await.unwrap(), QueueDepth { queued: 0, running: 1 });

    let ended = act_and_roll_back(&ledger, &fence).await;
    let view = view_of(&ledger, request.id).await;
    assert_eq!((view.request.state, &view.request), (RequestState::RolledBack, &ended));
    let run = view.run.unwrap();
    let found = (run.phase, run.ended_at, run.undo_because.as_deref());
    assert_eq!(found, (Phase::Done, Some(at(9)), Some("pods crash")));
    assert_eq!(run.undo_cause, Some(UndoCause::VerificationFailed));
    assert_eq!(view.request.failure, Some(RunFailure::UnverifiedUndone));
    let steps: Vec<_> =
        view.steps.iter().map(|step| (step.phase, step.index, step.state, step.ended_at)).collect();
    assert_eq!(
        steps,
        [(Phase::Act, 0, StepState::Done, Some(at(4))), (Phase::Undo, 0, StepState::Done, Some(at(8)))]
    );
    assert_eq!(view.steps[0].outcome, Some(json!({"resourceVersion": "42"})));
    assert_eq!(ledger.runs().queue_depth().await.unwrap(), QueueDepth { queued: 0, running: 0 });
}

#[tokio::test]
async fn an_undo_is_overdue_from_its_report_until_its_step_ends() {
    let (ledger, _) = fresh("lateundo").await;
    submitted(&ledger, "checkout", allow()).await;
    let Claim { fence, .. } = claimed(&ledger, "w1", LEASE).await;
    let overdue_undos = async || ledger.gauges().await.unwrap().overdue_undos.len();
    ledger.runs().begin_verify(&fence, at(300), at(5)).await.unwrap();
    ledger.runs().report_late_undo(&fence, "the cluster does not answer").await.unwrap();
    ledger.runs().begin_undo(&fence, UndoCause::VerificationFailed, "pods crash", at(6)).await.unwrap();
    assert_eq!(overdue_undos().await, 0, "a report from before the undo does not count");
    ledger.runs().intend_step(&fence, Phase::Undo, 0, &json!({}), at(7)).await.unwrap();
    ledger.runs().report_late_undo(&fence, "the cluster refuses").await.unwrap();
    assert_eq!(overdue_undos().await, 1);
    ledger.runs().finish_step(&fence, Phase::Undo, 0, ending(StepState::Done, 8)).await.unwrap();
    assert_eq!(overdue_undos().await, 0);
}

#[tokio::test]
async fn many_workers_claim_each_run_once() {
    let (ledger, _) = fresh("manyworkers").await;
    for n in 0..30 {
        submitted(&ledger, &format!("d{n}"), allow()).await;
    }
    let workers = (0..10).map(|n| {
        let ledger = ledger.clone();
        async move {
            let mut runs = Vec::new();
            while let Some(claim) = try_claim(&ledger, &format!("w{n}"), at(2)).await {
                runs.push(claim.run.id);
            }
            runs
        }
    });
    let claims: Vec<RunId> = join_all(workers).await.into_iter().flatten().collect();
    assert_eq!(claims.len(), 30);
    assert_eq!(claims.iter().collect::<HashSet<_>>().len(), 30);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_is_approved_during_a_claim_is_claimed_next() {
    let (ledger, _) = fresh("meanwhile").await;
    let mut waiting = Vec::new();
    for n in 0..200 {
        waiting.push(submitted(&ledger, &format!("d{n}"), needs(1)).await);
    }
    let voting = async {
        for request in &waiting {
            cast(&ledger, request.id, &vote(request, "bob")).await.unwrap();
        }
    };
    let claimed = Mutex::new(HashSet::new());
    let claiming = join_all((0..4).map(|n| {
        let (ledger, claimed) = (&ledger, &claimed);
        async move {
            while claimed.lock().unwrap().len() < 200 {
                let claims = ledger.runs().claim_runs(&format!("w{n}"), LEASE, 8, at(2)).await.unwrap();
                claimed.lock().unwrap().extend(claims.iter().map(|claim| claim.run.id));
            }
        }
    }));
    let both = async { tokio::join!(voting, claiming) };
    let finished = tokio::time::timeout(PATIENCE, both).await;
    assert!(finished.is_ok(), "{} of 200 were claimed", claimed.lock().unwrap().len());
}

#[tokio::test]
async fn a_target_has_one_live_run_at_a_time() {
    let (ledger, pool) = fresh_with_sql("onetarget").await;
    for _ in 0..5 {
        submitted(&ledger, "checkout", allow()).await;
    }
    for queued in (0..5).rev() {
        let attempts = (0..5).map(|n| {
            let ledger = ledger.clone();
            async move { try_claim(&ledger, &format!("w{n}"), at(2)).await }
        });
        let claims: Vec<Claim> = join_all(attempts).await.into_iter().flatten().collect();
        assert_eq!(claims.len(), 1);
        assert_eq!(ledger.runs().queue_depth().await.unwrap(), QueueDepth { queued, running: 1 });
        ledger.runs().end_run(&claims[0].fence, &failed(), at(3)).await.unwrap();
    }

    submitted(&ledger, "checkout", allow()).await;
    submitted(&ledger, "checkout", allow()).await;
    claimed(&ledger, "w1", LEASE).await;
    let second = sqlx::query(
        "update run set started_at = now(), attempt = 1 where started_at is null and ended_at is null",
    );
    assert!(second.execute(&pool).await.is_err(), "the database refuses a second active run");
}

#[tokio::test]
async fn break_glass_requests_come_first() {
    let (ledger, _) = fresh("urgent").await;
    let ordinary = submitted(&ledger, "checkout", allow()).await;
    let other = submitted(&ledger, "cart", allow()).await;
    let mut urgent = request("checkout", allow());
    urgent.ask.break_glass = true;
    store(&ledger, &urgent, &plan("checkout")).await;
    let mut order = Vec::new();
    while let Some(claim) = try_claim(&ledger, "w1", at(2)).await {
        ledger.runs().end_run(&claim.fence, &failed(), at(3)).await.unwrap();
        order.push(claim.request.id);
    }
    assert_eq!(order, [urgent.id, ordinary.id, other.id]);
}

/// Submits an approved request that drains `nodes`. `target` is the text that selects them.
async fn submit_drain(ledger: &Ledger, target: &str, nodes: &[&str]) -> RequestId {
    let node = |name: &str| ObjectRef::new("v1", "Node", None, name);
    let mut plan = plan("checkout");
    (plan.target.kind, plan.target.name, plan.target.namespace) = ("Node".into(), target.into(), None);
    plan.steps = vec![Step::Drain {
        nodes: nodes.iter().map(|name| node(name)).collect(),
        within_s: 60,
        force: false,
    }];
    let ask = Ask { target: plan.target.clone(), ..ask("checkout") };
    let request = Request::new(RequestId::new(), ask, masked_plan(&plan), allow(), "policy-1".into(), NOW);
    store(ledger, &request, &plan).await;
    request.id
}

#[tokio::test]
async fn runs_on_the_same_node_exclude_each_other_however_their_targets_are_written() {
    let (ledger, _) = fresh("several").await;
    let drain = async |target: &str, nodes: &[&str]| submit_drain(&ledger, target, nodes).await;
    let first = drain("a,b", &["a", "b"]).await;
    let (single, selector) = (drain("a", &["a"]).await, drain("pool=gpu", &["b", "c"]).await);
    let free = drain("d", &["d"]).await;
    let claim = async || {
        // The claims of one batch have no order.
        let mut claims = ledger.runs().claim_runs("w1", LEASE, 9, at(2)).await.unwrap();
        claims.sort_by_key(|claim| [first, single, selector, free].map(|id| id != claim.request.id));
        claims
    };
    let ids = |claims: &[Claim]| claims.iter().map(|claim| claim.request.id).collect::<Vec<_>>();
    let claims = claim().await;
    assert_eq!(ids(&claims), [first, free]);
    let node = |name: &str| Target { name: name.into(), ..claims[0].request.plan.target.clone() };
    assert_eq!(ledger.requests().running_beside(single, &node("a")).await.unwrap()[0].id, first);
    for (names, is_busy) in [("a", true), ("z,a", true), ("z", false)] {
        let (ann, counts) = (Person("ann".into()), CountSelection::default());
        let activity = ledger.requests().activity(&ann, "drain", &node(names), counts, at(2)).await.unwrap();
        assert_eq!(activity.target_busy == Some(first), is_busy, "{names}");
    }
    assert!(
        ledger.requests().is_locked(&node("a")).await.unwrap()
            && !ledger.requests().is_locked(&node("c")).await.unwrap()
    );
    ledger.runs().end_run(&claims[0].fence, &failed(), at(3)).await.unwrap();
    assert_eq!(ids(&claim().await), [single, selector]);
}

/// Submits an approved request whose target is a namespace, and which changes the object `name`.
async fn submit_file(ledger: &Ledger, namespace: &str, name: &str) -> RequestId {
    let mut plan = plan(name);
    plan.target = Target::new(&plan.target.cluster, None, "Namespace", namespace);
    let ask = Ask { action: "apply".into(), target: plan.target.clone(), ..ask(name) };
    let request = Request::new(RequestId::new(), ask, masked_plan(&plan), allow(), "policy-1".into(), NOW);
    store(ledger, &request, &plan).await;
    request.id
}

#[tokio::test]
async fn a_run_locks_the_objects_that_it_changes_but_not_against_break_glass() {
    let (ledger, _) = fresh("objects").await;
    let claim = async || ledger.runs().claim_runs("w1", LEASE, 9, at(2)).await.unwrap();
    let ids = |claims: &[Claim]| claims.iter().map(|claim| claim.request.id).collect::<Vec<_>>();
    let file = submit_file(&ledger, "shop", "checkout").await;
    let (second_file, direct) =
        (submit_file(&ledger, "default", "checkout").await, submitted(&ledger, "checkout", allow()).await.id);
    let third_file = submit_file(&ledger, "other", "checkout").await;
    let elsewhere = submitted(&ledger, "cart", allow()).await.id;
    let mut held = claim().await;
    assert_eq!(ids(&held), [file, elsewhere]);
    let beside = ledger.requests().running_beside(direct, &plan("checkout").target).await.unwrap();
    assert_eq!(beside.iter().map(|request| request.id).collect::<Vec<_>>(), [file]);

    let mut urgent = request("checkout", allow());
    urgent.ask.break_glass = true;
    store(&ledger, &urgent, &plan("checkout")).await;
    held.extend(claim().await);
    assert_eq!(ids(&held), [file, elsewhere, urgent.id]);

    for next in [second_file, direct, third_file] {
        for claim in &held {
            ledger.runs().end_run(&claim.fence, &failed(), at(3)).await.unwrap();
        }
        held = claim().await;
        assert_eq!(ids(&held), [next]);
    }
}

#[tokio::test]
async fn runs_do_not_drain_a_node_and_run_a_program_on_it_at_the_same_time() {
    let (ledger, _) = fresh("hosts").await;
    let node = ObjectRef { kind: "Node".into(), namespace: None, ..object("a") };
    let drain = Step::Drain { nodes: vec![node.clone()], within_s: 60, force: false };
    let program = Step::OnHost { node, command: vec!["reboot".into()], at_once: 1 };
    for (name, step) in [("checkout", drain), ("cart", program)] {
        let plan = Plan { steps: vec![step], ..plan(name) };
        let request = Request::new(RequestId::new(), ask(name), masked_plan(&plan), allow(), "p".into(), NOW);
        store(&ledger, &request, &plan).await;
    }
    assert_eq!(ledger.runs().claim_runs("w1", LEASE, 9, at(2)).await.unwrap().len(), 1);
}

#[tokio::test]
async fn the_end_of_a_temporary_break_glass_change_waits_for_a_file_with_its_object() {
    let (ledger, _) = fresh("urgentend").await;
    let mut urgent = request("checkout", allow());
    urgent.ask.break_glass = true;
    store(&ledger, &urgent, &plan("checkout")).await;
    let Claim { fence, run, .. } = claimed(&ledger, "w1", LEASE).await;
    let wait = RunWait { frees_target: true, ..RunWait::new("its end", at(2), Timestamp::UNIX_EPOCH) };
    ledger.runs().pause_run(&fence, &wait, at(2)).await.unwrap();
    submit_file(&ledger, "shop", "checkout").await;
    let file = claimed(&ledger, "w1", LEASE).await;

    ledger.runs().wake_run(run.id).await.unwrap();
    assert_eq!(try_claim(&ledger, "w1", at(61)).await, None);
    ledger.runs().end_run(&file.fence, &failed(), at(62)).await.unwrap();
    assert_eq!(try_claim(&ledger, "w1", at(63)).await.unwrap().request.id, urgent.id);
}

#[tokio::test]
async fn two_break_glass_requests_for_one_object_do_not_stall_the_queue() {
    let (ledger, _) = fresh("urgentboth").await;
    submit_file(&ledger, "shop", "checkout").await;
    let blocker = claimed(&ledger, "w1", LEASE).await;
    let mut plan = plan("checkout");
    let urgent = |plan: &Plan, key: &str, now| {
        let ask = Ask { break_glass: true, target: plan.target.clone(), ..ask(key) };
        Request::new(RequestId::new(), ask, masked_plan(plan), allow(), "policy-1".into(), now)
    };
    store(&ledger, &urgent(&plan, "temporary", at(1)), &plan).await;
    let temporary = try_claim(&ledger, "w1", at(2)).await.unwrap();
    let wait = RunWait { frees_target: true, ..RunWait::new("its end", at(2), Timestamp::UNIX_EPOCH) };
    ledger.runs().pause_run(&temporary.fence, &wait, at(2)).await.unwrap();
    ledger.runs().wake_run(temporary.run.id).await.unwrap();
    plan.target = blocker.plan.target.clone();
    store(&ledger, &urgent(&plan, "older file", NOW), &plan).await;
    ledger.runs().end_run(&blocker.fence, &failed(), at(3)).await.unwrap();

    let claims = tokio::time::timeout(LEASE, ledger.runs().claim_runs("w1", LEASE, 9, at(4))).await;
    assert_eq!(claims.expect("an end of the retries").unwrap().len(), 2);
}

#[tokio::test]
async fn rebuilds_in_one_namespace_run_one_at_a_time() {
    let (ledger, _) = fresh("rebuilds").await;
    let submit = async |action: &str, namespace: &str, name: &str| {
        let mut plan = plan(name);
        plan.target.namespace = Some(namespace.into());
        let ask = Ask { action: action.into(), target: plan.target.clone(), ..ask(name) };
        let request =
            Request::new(RequestId::new(), ask, masked_plan(&plan), allow(), "policy-1".into(), NOW);
        store(&ledger, &request, &plan).await;
        request.id
    };
    let first = submit("kafka-rebuild-broker", "events", "a").await;
    let second = submit("kafka-rebuild-broker", "events", "b").await;
    let same_target = submit("delete-pod", "events", "a").await;
    let elsewhere = submit("kafka-rebuild-broker", "logs", "c").await;
    let claim = async || ledger.runs().claim_runs("w1", LEASE, 9, at(2)).await.unwrap();
    let ids = |claims: &[Claim]| claims.iter().map(|claim| claim.request.id).collect::<Vec<_>>();
    let claims = claim().await;
    assert_eq!(ids(&claims), [first, elsewhere]);
    ledger.runs().end_run(&claims[0].fence, &failed(), at(3)).await.unwrap();
    assert_eq!(ids(&claim().await), [second, same_target]);
}

#[tokio::test]
async fn claims_at_the_same_moment_start_no_two_runs_on_a_node() {
    let (ledger, pool) = fresh_with_sql("moment").await;
    submit_drain(&ledger, "a,b", &["a", "b"]).await;
    let single = submit_drain(&ledger, "a", &["a"]).await;
    assert_no_claim_beside(&ledger, &pool, single).await;
}

#[tokio::test]
async fn claims_at_the_same_moment_start_no_two_runs_on_an_object_of_a_file() {
    let (ledger, pool) = fresh_with_sql("momentfile").await;
    submit_file(&ledger, "shop", "checkout").await;
    let single = submitted(&ledger, "checkout", allow()).await;
    assert_no_claim_beside(&ledger, &pool, single.id).await;
}

/// Claims the run of `single`, and asserts that a concurrent claim gets no other run.
async fn assert_no_claim_beside(ledger: &Ledger, pool: &sqlx::PgPool, single: RequestId) {
    // This claim is not committed yet, so the next claim cannot see it.
    let mut first = pool.begin().await.unwrap();
    let claim = "update run set started_at = now(), attempt = 1, token = token + 1, worker = 'w1',
                     lease_until = now() + interval '1 minute' where request = $1";
    sqlx::query(claim).bind(single.0).execute(&mut *first).await.unwrap();
    let commit = async {
        let waiting_lock = "select true from pg_locks where locktype = 'advisory' and not granted
                     and database = (select oid from pg_database where datname = current_database())";
        let is_blocked =
            async || sqlx::query_scalar::<_, bool>(waiting_lock).fetch_optional(pool).await.unwrap();
        eventually("the second claim", is_blocked).await;
        first.commit().await.unwrap();
    };
    let (second, ()) = tokio::join!(ledger.runs().claim_runs("w2", LEASE, 9, at(2)), commit);
    assert!(second.unwrap().is_empty(), "the object is in use");
}

#[tokio::test]
async fn ending_an_untried_step_is_idempotent() {
    let (ledger, pool) = fresh_with_sql("untried").await;
    let request = submitted(&ledger, "checkout", allow()).await;
    let Claim { fence, .. } = claimed(&ledger, "w1", LEASE).await;
    let end = async |state, second| ledger.runs().end_untried_step(&fence, 0, ending(state, second)).await;
    for _ in 0..2 {
        end(StepState::Failed, 3).await.unwrap();
    }
    end(StepState::Failed, 4).await.unwrap();
    end(StepState::Skipped, 5).await.unwrap();
    assert!(end(StepState::Failed, 6).await.is_err(), "a person has skipped it");
    let step = &view_of(&ledger, request.id).await.steps[0];
    assert_eq!((step.state, step.ended_at), (StepState::Skipped, Some(at(5))));
    let entries = sqlx::query_scalar::<_, i64>("select count(*) from entry where kind = 'step.failed'");
    assert_eq!(entries.fetch_one(&pool).await.unwrap(), 2);
}

#[tokio::test]
async fn a_takeover_knows_the_steps_and_blocks_the_earlier_worker() {
    let (ledger, _) = fresh("rescue").await;
    submitted(&ledger, "checkout", allow()).await;
    let earlier = claimed(&ledger, "w1", NO_LEASE).await;
    ledger.runs().intend_step(&earlier.fence, Phase::Act, 0, &json!({"try": 1}), at(3)).await.unwrap();
    let takeover = claimed(&ledger, "w2", LEASE).await;
    let found = (takeover.run.id, takeover.run.attempt, takeover.request.state);
    assert_eq!(found, (earlier.run.id, 2, RequestState::Running));
    assert_eq!((takeover.steps.len(), takeover.steps[0].state), (1, StepState::Intended));
    assert!(takeover.fence.token > earlier.fence.token);
    assert_eq!(takeover.run.started_at, earlier.run.started_at);

    let old = &earlier.fence;
    assert_fenced(ledger.runs().heartbeat(old, LEASE).await);
    assert_fenced(ledger.runs().intend_step(old, Phase::Act, 1, &json!({}), at(4)).await);
    assert_fenced(ledger.runs().finish_step(old, Phase::Act, 0, ending(StepState::Done, 4)).await);
    assert_fenced(ledger.runs().begin_verify(old, at(300), at(4)).await);
    assert_fenced(ledger.runs().begin_undo(old, UndoCause::Other, "no", at(4)).await);
    assert_fenced(ledger.runs().store_progress(old, "no", at(99)).await);
    let new_plan = plan("checkout");
    let replan = Replan {
        plan: &new_plan,
        masked: &masked_plan(&new_plan),
        decision: &allow(),
        policy: "p",
        cluster_labels: &Default::default(),
    };
    assert_fenced(ledger.runs().replan(old, replan, &[], at(4)).await);
    assert_fenced(ledger.runs().end_run(old, &failed(), at(4)).await);
    assert_fenced(ledger.runs().release_run(old).await);
    let view = view_of(&ledger, earlier.request.id).await;
    assert_eq!(
        (view.request, view.steps),
        (takeover.request, takeover.steps),
        "the old worker wrote nothing"
    );
}

#[tokio::test]
async fn a_heartbeat_keeps_the_claim() {
    let (ledger, _) = fresh("heartbeat").await;
    submitted(&ledger, "checkout", allow()).await;
    let claim = claimed(&ledger, "w1", NO_LEASE).await;
    ledger.runs().heartbeat(&claim.fence, LEASE).await.unwrap();
    assert_eq!(try_claim(&ledger, "w2", at(3)).await, None);
}

#[tokio::test]
async fn a_started_run_is_late_while_no_worker_continues_it() {
    let (ledger, sql) = fresh_with_sql("late_started").await;
    let late_runs = async || ledger.gauges().await.unwrap().late_runs;
    submitted(&ledger, "checkout", allow()).await;
    sqlx::raw_sql("update run set queued_at = now() - interval '1 hour'").execute(&sql).await.unwrap();
    assert_eq!(late_runs().await, 1);
    let claim = claimed(&ledger, "w1", LEASE).await;
    assert_eq!(late_runs().await, 0);
    sqlx::raw_sql("update run set lease_until = now() - interval '2 minutes'").execute(&sql).await.unwrap();
    assert_eq!(late_runs().await, 1, "its worker has died");
    ledger.runs().release_run(&claim.fence).await.unwrap();
    assert_eq!(late_runs().await, 1);
}

#[tokio::test]
async fn a_released_run_is_free_at_once_but_its_target_is_not() {
    let (ledger, _) = fresh("released").await;
    let first = submitted(&ledger, "checkout", allow()).await;
    submitted(&ledger, "checkout", allow()).await;
    let claim = claimed(&ledger, "w1", LEASE).await;
    ledger.runs().release_run(&claim.fence).await.unwrap();
    assert_fenced(ledger.runs().heartbeat(&claim.fence, LEASE).await);
    assert_fenced(ledger.runs().end_run(&claim.fence, &failed(), at(3)).await);
    let next = claimed(&ledger, "w2", LEASE).await;
    assert_eq!((next.request.id, next.run.attempt), (first.id, 2));
    assert_eq!(try_claim(&ledger, "w3", at(3)).await, None);
    ledger.runs().release_run(&next.fence).await.unwrap();
    assert_eq!(claimed(&ledger, "w3", LEASE).await.run.attempt, 2, "a release uses up no attempt");
}

#[tokio::test]
async fn a_write_whose_answer_was_lost_may_be_repeated() {
    let (ledger, pool) = fresh_with_sql("repeated").await;
    let request = submitted(&ledger, "checkout", allow()).await;
    let Claim { fence, .. } = claimed(&ledger, "w1", LEASE).await;
    for version in ["41", "42"] {
        ledger
            .runs()
            .intend_step(&fence, Phase::Act, 0, &json!({"resourceVersion": version}), at(3))
            .await
            .unwrap();
    }
    for _ in 0..2 {
        ledger.runs().finish_step(&fence, Phase::Act, 0, ending(StepState::Done, 4)).await.unwrap();
    }
    let other = ledger.runs().finish_step(&fence, Phase::Act, 0, ending(StepState::Failed, 4)).await;
    assert!(matches!(other, Err(LedgerError::Corrupt { .. })), "an outcome is final: {other:?}");
    assert!(
        ledger.runs().intend_step(&fence, Phase::Act, 0, &json!({}), at(4)).await.is_err(),
        "a completed step cannot start again"
    );
    assert_eq!(ledger.runs().begin_verify(&fence, at(300), at(5)).await.unwrap(), at(300));
    assert_eq!(ledger.runs().begin_verify(&fence, at(400), at(6)).await.unwrap(), at(300));
    let ended = ledger.runs().end_run(&fence, &Outcome::SUCCEEDED, at(7)).await.unwrap();
    assert_eq!(ledger.runs().end_run(&fence, &Outcome::SUCCEEDED, at(8)).await.unwrap(), ended);
    assert_eq!(view_of(&ledger, request.id).await.steps[0].intent, json!({"resourceVersion": "42"}));
    let query = sqlx::query_scalar(
        "select count(*) from entry where kind in ('step.done', 'run.verifying', 'run.ended')",
    );
    let entries: i64 = query.fetch_one(&pool).await.unwrap();
    assert_eq!(entries, 3);
}

/// Claims a new request, and stores the intent of its only step.
async fn with_begun_step(ledger: &Ledger, name: &str) -> (Claim, StepRecord) {
    let request = submitted(ledger, name, allow()).await;
    let claim = try_claim(ledger, "w", at(2)).await.unwrap();
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({}), at(3)).await.unwrap();
    (claim, view_of(ledger, request.id).await.steps.remove(0))
}

#[tokio::test]
async fn the_combined_writes_of_a_run_happen_once_and_only_for_its_worker() {
    let (ledger, _) = fresh("combined").await;
    let (claim, begun) = with_begun_step(&ledger, "checkout").await;
    let stale = Claim { fence: Fence { token: claim.fence.token - 1, ..claim.fence }, ..claim.clone() };
    let runs = ledger.runs();
    assert!(runs.end_claimed_run(&claim, &Outcome::SUCCEEDED, at(4)).await.is_err(), "not verified");
    for (by, expected) in [(&stale, None), (&claim, Some(at(300))), (&claim, None)] {
        let until = runs.finish_last_step(by, &begun, ending(StepState::Done, 4), at(300)).await;
        assert_eq!(until.unwrap(), expected);
    }
    assert_eq!(runs.begin_verify(&claim.fence, at(400), at(5)).await.unwrap(), at(300));
    assert_fenced(runs.end_claimed_run(&stale, &Outcome::SUCCEEDED, at(6)).await);
    let ended = runs.end_claimed_run(&claim, &Outcome::SUCCEEDED, at(6)).await.unwrap();
    assert_eq!(runs.end_claimed_run(&claim, &Outcome::SUCCEEDED, at(7)).await.unwrap(), ended);
    let view = view_of(&ledger, ended.id).await;
    assert!(view.request.has_succeeded && view.steps[0].state == StepState::Done, "{view:?}");
    let filter = EntryFilter { request: Some(ended.id), limit: 9, ..EntryFilter::default() };
    let mut entries = ledger.audit().entries(&filter).await.unwrap();
    entries.sort_by_key(|entry| entry.id);
    let kinds = Vec::from_iter(entries.iter().map(|entry| entry.kind.as_str()));
    assert_eq!(kinds[2..], ["step.intended", "step.done", "run.verifying", "run.ended"]);
}

#[tokio::test]
async fn the_end_of_a_run_names_a_cancellation_that_its_worker_has_not_seen() {
    let (ledger, _) = fresh("unseen_cancellation").await;
    let (claim, begun) = with_begun_step(&ledger, "checkout").await;
    ledger.runs().finish_last_step(&claim, &begun, ending(StepState::Done, 4), at(300)).await.unwrap();
    let by = &claim.request.ask.actor;
    ledger.requests().cancel(claim.request.id, by, None, None, at(5)).await.unwrap();
    let ended = ledger.runs().end_claimed_run(&claim, &Outcome::SUCCEEDED, at(6)).await.unwrap();
    assert_eq!((ended.state, ended.cancel.as_ref()), (RequestState::Succeeded, Some(by)));
}

#[tokio::test]
async fn a_run_succeeds_only_after_verification() {
    let (ledger, _) = fresh("verified").await;
    let request = submitted(&ledger, "checkout", allow()).await;
    let claim = claimed(&ledger, "w1", LEASE).await;
    assert!(ledger.runs().end_run(&claim.fence, &Outcome::SUCCEEDED, at(3)).await.is_err());
    assert_eq!(view_of(&ledger, request.id).await.request.state, RequestState::Running);
}

#[tokio::test]
async fn the_database_refuses_invalid_changes_of_runs_and_steps() {
    let (ledger, pool) = fresh_with_sql("guards").await;
    submitted(&ledger, "ended", allow()).await;
    let ended = claimed(&ledger, "w1", LEASE).await;
    ledger.runs().intend_step(&ended.fence, Phase::Act, 0, &json!({}), at(3)).await.unwrap();
    ledger.runs().finish_step(&ended.fence, Phase::Act, 0, ending(StepState::Unknown, 4)).await.unwrap();
    ledger.runs().end_run(&ended.fence, &model::examples::ended::unknown("look"), at(5)).await.unwrap();
    submitted(&ledger, "live", allow()).await;
    claimed(&ledger, "w1", LEASE).await;
    for statement in [
        "update run set phase = 'act', ended_at = null where phase = 'done'",
        "update run set token = token - 1 where phase = 'act'",
        "update run set attempt = 0, started_at = null where phase = 'act'",
        "update run set phase = 'done', ended_at = now() where phase = 'act'",
        "update run set phase = 'verify' where phase = 'act'",
        "update run set target = 'other' where phase = 'act'",
        "insert into run (id, request, revision, target, phase, queued_at, approval)
         select gen_random_uuid(), request, revision, target, 'act', now(), approval from run where phase = 'act'",
        "update step set state = 'done'",
        "delete from step",
        "delete from run",
    ] {
        let code = error_code(&pool, statement).await;
        let expected = [CHECK_VIOLATION, UNIQUE_VIOLATION, INSUFFICIENT_PRIVILEGE];
        assert!(expected.contains(&code.as_str()), "{statement}: {code}");
    }
}

#[tokio::test]
async fn a_running_job_does_not_block_a_file_with_its_cron_job() {
    for (action, claimed) in [("run-job", 1), ("scale", 0)] {
        let (ledger, _) = fresh(&format!("runningjob{claimed}")).await;
        let claim = async || ledger.runs().claim_runs("w1", LEASE, 9, at(2)).await.unwrap();
        let mut first = request("report", allow());
        first.ask.action = action.into();
        store(&ledger, &first, &plan("report")).await;
        let held = claim().await;
        submitted(&ledger, "report", allow()).await;
        submit_file(&ledger, "shop", "report").await;
        assert!(claim().await.is_empty(), "the Job does not exist yet");
        ledger.runs().begin_verify(&held[0].fence, at(600), at(2)).await.unwrap();
        assert_eq!(claim().await.len(), claimed, "{action}");
    }
}
