//! Tests of runs that have started and wait for people.

use crate::support::*;
use ledger::*;
use model::*;
use sqlx::Executor;

fn question(second: i64) -> RunQuestion {
    RunQuestion { step: 0, asks: QuestionKind::Failure { why: "no answer".into() }, asked_at: at(second) }
}

fn wait(question: Option<RunQuestion>) -> RunWait {
    RunWait { question, ..RunWait::new("somebody decides", at(3), at(9_000)) }
}

async fn pause(ledger: &Ledger, claim: &Claim, question: &RunQuestion) {
    let wait = wait(Some(question.clone()));
    assert_eq!(ledger.runs().pause_run(&claim.fence, &wait, at(3)).await.unwrap(), None);
}

/// Creates a request whose run asks `question(3)`.
async fn asking(ledger: &Ledger) -> (Request, Claim) {
    let request = submitted(ledger, "checkout", allow()).await;
    let claim = claimed(ledger, "w1", LEASE).await;
    pause(ledger, &claim, &question(3)).await;
    (request, claim)
}

/// Lets a break-glass request interrupt a waiting run. Returns the break-glass request.
async fn interrupted(ledger: &Ledger) -> Request {
    let mut urgent = request("checkout", allow());
    urgent.ask.break_glass = true;
    store(ledger, &urgent, &plan("checkout")).await;
    ledger.runs().preempt_waiting_runs(at(4)).await.unwrap();
    urgent
}

fn given(person: &str, choice: RunChoice) -> GivenChoice {
    let (person, actor) = (Person(person.into()), actor(person));
    GivenChoice { person, actor, groups: Vec::new(), choice, reason: None, at: at(4) }
}

#[tokio::test]
async fn a_run_that_asks_is_free_again_after_the_first_answer_to_this_question() {
    let (ledger, _) = fresh("asks").await;
    let (request, claim) = asking(&ledger).await;
    assert!(ledger.runs().heartbeat(&claim.fence, LEASE).await.is_err(), "the worker has released the run");
    assert_eq!(ledger.runs().claim_runs("w2", LEASE, 9, at(4)).await.unwrap(), []);

    let answer = async |given: &GivenChoice, seen: &RunQuestion| {
        ledger.runs().answer(request.id, given, Some(seen.digest()), None).await.unwrap()
    };
    let retry = given("bob", RunChoice::Retry);
    assert_eq!(answer(&retry, &question(2)).await, DecisionOutcome::Refused(Refusal::Answered));
    let impossible = answer(&given("bob", RunChoice::Undo), &question(3)).await;
    assert!(matches!(impossible, DecisionOutcome::Refused(_)), "nothing was done: {impossible:?}");
    assert!(matches!(answer(&retry, &question(3)).await, DecisionOutcome::Accepted(_)));
    let late = answer(&given("cat", RunChoice::Skip), &question(3)).await;
    assert!(matches!(late, DecisionOutcome::Refused(_)), "{late:?}");
    // The transaction of the refused answer may still hold the lock of the run for a moment.
    let claim = eventually("a worker to claim the run", async || {
        ledger.runs().claim_runs("w2", LEASE, 1, at(4)).await.unwrap().pop()
    })
    .await;
    assert_eq!((claim.run.question, claim.answers), (Some(question(3)), vec![retry]));
}

#[tokio::test]
async fn if_the_approval_needed_a_passkey_so_do_approving_the_rest_and_skipping() {
    let (ledger, _) = fresh("answer_passkey").await;
    let guarded = Decision::Needs { rule: "prod".into(), quorum: Quorum { passkey: true, ..quorum(1) } };
    // One approval is not enough, so the first run keeps waiting and no worker can claim it.
    let rest = QuestionKind::Approval { quorum: quorum(2), show: serde_json::Value::Null };
    for (name, asks, choice) in
        [("web", rest, RunChoice::Approve), ("api", question(3).asks, RunChoice::Skip)]
    {
        let request = submitted(&ledger, name, guarded.clone()).await;
        let (bob, asked) = (given("bob", choice), RunQuestion { asks, ..question(3) });
        let plan = Some(request.digest);
        ledger
            .requests()
            .vote(request.id, &vote(&request, "bob"), &Start::immediately(), plan)
            .await
            .unwrap();
        pause(&ledger, &claimed(&ledger, "w1", LEASE).await, &asked).await;
        let refused = ledger.runs().answer(request.id, &bob, None, plan).await.unwrap();
        assert_eq!(refused, DecisionOutcome::Refused(Refusal::Passkey), "he has confirmed only the plan");
        let outcome = ledger.runs().answer(request.id, &bob, None, Some(asked.digest())).await;
        assert!(matches!(outcome.unwrap(), DecisionOutcome::Accepted(_)));
    }
}

#[tokio::test]
async fn nobody_hears_of_an_interruption_before_its_commit() {
    let (ledger, owner_url) = fresh("interrupt_wake").await;
    let (waiting, _) = asking(&ledger).await;
    let mut urgent = request("checkout", allow());
    urgent.ask.break_glass = true;
    store(&ledger, &urgent, &plan("checkout")).await;
    let sql = owner(&owner_url).await;
    let fail_commits = "create function fail_commit() returns trigger language plpgsql as $$ begin raise 'no commit'; end $$;
        create constraint trigger fail_commit after update on run deferrable initially deferred
        for each row execute function fail_commit()";
    write(&sql, fail_commits).await;
    let mut wakes = ledger.subscribe();
    assert!(ledger.runs().preempt_waiting_runs(at(4)).await.is_err());
    assert!(wakes.try_recv().is_err());

    write(&sql, "drop trigger fail_commit on run").await;
    ledger.runs().preempt_waiting_runs(at(4)).await.unwrap();
    assert!(std::iter::from_fn(|| wakes.try_recv().ok()).any(|wake| wake == Wake::Request(waiting.id)));
}

#[tokio::test]
async fn a_typed_answer_that_is_older_than_the_question_does_not_count() {
    let (ledger, _) = fresh("answer_older").await;
    let (request, _) = asking(&ledger).await;
    let typed_at = async |second| {
        let answer = GivenChoice { at: at(second), ..given("bob", RunChoice::Retry) };
        ledger.runs().answer(request.id, &answer, None, None).await.unwrap()
    };
    assert_eq!(typed_at(2).await, DecisionOutcome::Refused(Refusal::Answered));
    assert!(matches!(typed_at(4).await, DecisionOutcome::Accepted(_)));
}

#[tokio::test]
async fn an_answer_does_not_continue_a_run_that_leaves_its_target_meanwhile() {
    let (ledger, sql) = fresh_with_sql("answer_meanwhile").await;
    let (request, claim) = asking(&ledger).await;

    // Lock the run in the same way as `preempt_waiting_runs`.
    let mut leaves = sql.begin().await.unwrap();
    let paused = RunQuestion { step: 0, asks: QuestionKind::Paused { by: request.id }, asked_at: at(4) };
    let stored = serde_json::to_string(&paused).unwrap();
    let signature =
        ledger.keys().sign("question", &serde_json::json!([["id", claim.run.id], ["question", stored]]));
    let leave =
        "update run set frees_target = true, waits_until = null, due_at = null, question = $1::text::json,
        question_signature = $2";
    sqlx::query(leave).bind(stored).bind(signature).execute(&mut *leaves).await.unwrap();
    let answer = tokio::spawn({
        let (ledger, id) = (ledger.clone(), request.id);
        async move {
            let given = given("bob", RunChoice::Retry);
            ledger.runs().answer(id, &given, Some(question(3).digest()), None).await.unwrap()
        }
    });
    eventually("the answer to wait for the run", async || {
        let waits =
            "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
        sqlx::query(waits).fetch_optional(&sql).await.unwrap()
    })
    .await;
    leaves.commit().await.unwrap();
    let refused = answer.await.unwrap();
    assert_eq!(refused, DecisionOutcome::Refused(Refusal::NotAsked), "nobody answered");
}

#[tokio::test]
async fn people_hear_of_a_question_that_is_asked_while_the_last_one_is_posted() {
    let (ledger, _) = fresh("asks_meanwhile").await;
    let (_, claim) = asking(&ledger).await;
    let first = ledger.chat().claim_notices(LEASE, 9).await.unwrap().remove(0);

    ledger.runs().wake_run(claim.run.id).await.unwrap();
    let claim = claimed(&ledger, "w2", LEASE).await;
    pause(&ledger, &claim, &question(4)).await;
    ledger.chat().mark_notice_posted(&first).await.unwrap();
    let second = ledger.chat().claim_notices(LEASE, 9).await.unwrap();
    assert_eq!(second.len(), 1, "the next question is news: {second:?}");
}

#[tokio::test]
async fn a_worker_looks_at_a_wait_that_the_poller_cannot_read() {
    let (ledger, sql) = fresh_with_sql("unreadable_wait").await;
    let (_, claim) = asking(&ledger).await;
    sql.execute("update run set due_at = now(), watch = '{}'").await.unwrap();
    let due = ledger.runs().due_runs().await.unwrap();
    assert_eq!((due[0].run, &due[0].watch), (claim.run.id, &None));
}

#[tokio::test]
async fn an_answer_that_nobody_gave_does_not_count() {
    let (ledger, sql) = fresh_with_sql("forged_answer").await;
    let (request, _) = asking(&ledger).await;
    let forged = sqlx::query(
        "insert into answer (request, question, person, actor, groups, choice, at, signature)
         select $1, $2, 'bob', 'console:bob', '{}', 'skip', now(), ask_signature from request where id = $1",
    );
    forged.bind(request.id.0).bind(question(3).digest().to_string()).execute(&sql).await.unwrap();
    sql.execute("update run set waits_for = null, waits_until = null, due_at = null").await.unwrap();
    assert_eq!(claimed(&ledger, "w2", LEASE).await.answers, []);
}

/// With a forged question, people would approve something other than they see.
#[tokio::test]
async fn a_forged_question_is_not_shown_and_has_no_answer() {
    let (ledger, sql) = fresh_with_sql("forged_question").await;
    let (request, _) = asking(&ledger).await;
    let asked = async || ledger.requests().view(request.id).await.unwrap().unwrap().run.unwrap().question;
    assert_eq!(asked().await, Some(question(3)));

    sql.execute("update run set question = replace(question::text, 'no answer', 'all is well')::json")
        .await
        .unwrap();
    assert_eq!(asked().await, None);
    let answer = ledger.runs().answer(request.id, &given("bob", RunChoice::Retry), None, None).await.unwrap();
    assert!(matches!(answer, DecisionOutcome::Refused(_)), "{answer:?}");
}

/// With a forged watch, Petrel would read any object for an attacker and show it on the card.
#[tokio::test]
async fn a_forged_watch_is_not_looked_at() {
    let (ledger, sql) = fresh_with_sql("forged_watch").await;
    submitted(&ledger, "checkout", allow()).await;
    let claim = claimed(&ledger, "w1", LEASE).await;
    let watch =
        PolledConditions { cluster: "prod-eu".into(), person: Person("ann".into()), conditions: Vec::new() };
    let wait = RunWait { watch: Some(watch.clone()), due_at: at(3), ..wait(None) };
    assert_eq!(ledger.runs().pause_run(&claim.fence, &wait, at(3)).await.unwrap(), None);
    let looked = async || ledger.runs().due_runs().await.unwrap().remove(0).watch;
    sql.execute("update run set due_at = now()").await.unwrap();
    assert_eq!(looked().await, Some(watch));
    sql.execute("update run set due_at = now(), watch = replace(watch::text, 'ann', 'bob')::json")
        .await
        .unwrap();
    assert_eq!(looked().await, None);
}

#[tokio::test]
async fn a_run_that_left_its_target_comes_before_new_requests_once_a_person_continues_it() {
    let (ledger, _) = fresh("aside").await;
    let (paused, _) = asking(&ledger).await;
    let urgent = interrupted(&ledger).await;

    let next = async || {
        let claims = ledger.runs().claim_runs("w2", LEASE, 9, at(5)).await.unwrap();
        assert_eq!(claims.len(), 1, "one run at a time: {claims:?}");
        let end = model::examples::ended::failed("a test");
        ledger.runs().end_run(&claims[0].fence, &end, at(6)).await.unwrap().id
    };
    assert_eq!(next().await, urgent.id);
    let new = submitted(&ledger, "checkout", allow()).await;
    let answer = ledger.runs().answer(paused.id, &given("ann", RunChoice::Retry), None, None).await.unwrap();
    assert!(matches!(answer, DecisionOutcome::Accepted(_)), "{answer:?}");
    assert_eq!(next().await, paused.id);
    assert_eq!(next().await, new.id);
}

#[tokio::test]
async fn an_approval_lasts_as_much_longer_as_the_run_waits() {
    let (ledger, _) = fresh("pause_start_by").await;
    submitted(&ledger, "checkout", allow()).await;
    let claim = claimed(&ledger, "w1", LEASE).await;
    assert_eq!(claim.start_by, at(APPROVAL_LASTS_S));
    pause(&ledger, &claim, &question(3)).await;
    ledger.runs().wake_run(claim.run.id).await.unwrap();
    assert_eq!(claimed(&ledger, "w2", LEASE).await.start_by, at(9_900));
    let verified = ledger.audit().verify(&[], &[], |_, _| {}).await.unwrap();
    assert_eq!(verified.faults, [], "the longer approval is signed");
}

#[tokio::test]
async fn a_run_that_does_not_hold_its_target_continues_when_its_wait_ends() {
    let (ledger, sql) = fresh_with_sql("aside_until").await;
    let (paused, _) = asking(&ledger).await;
    interrupted(&ledger).await;
    let claim = claimed(&ledger, "w2", LEASE).await;
    ledger.runs().end_run(&claim.fence, &model::examples::ended::failed("a test"), at(6)).await.unwrap();

    // Simulate that the planned end of the wait has passed without an answer.
    let passes =
        "update run set waits_until = now(), due_at = now() where frees_target and due_at = waits_until";
    assert_eq!(sql.execute(passes).await.unwrap().rows_affected(), 1);
    let due = ledger.runs().due_runs().await.unwrap();
    assert_eq!(due.len(), 1, "{due:?}");
    ledger.runs().wake_run(due[0].run).await.unwrap();
    let claims = ledger.runs().claim_runs("w3", LEASE, 9, at(7)).await.unwrap();
    assert_eq!(claims.iter().map(|claim| claim.request.id).collect::<Vec<_>>(), [paused.id]);
}

#[tokio::test]
async fn a_run_that_break_glass_has_paused_is_not_an_overdue_undo() {
    let (ledger, sql) = fresh_with_sql("paused_not_overdue").await;
    asking(&ledger).await;
    interrupted(&ledger).await;
    sql.execute("update run set waits_until = now() where frees_target").await.unwrap();
    assert_eq!(ledger.gauges().await.unwrap().overdue_undos.len(), 0);
}
