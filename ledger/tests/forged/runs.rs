//! Attacks on runs and their steps with the password of the serving role.

use crate::sealing::verify;
use crate::support::*;
use jiff::{SignedDuration, Timestamp};
use ledger::*;
use model::*;
use serde_json::json;

#[tokio::test]
async fn a_forged_approval_runs_nothing_and_does_not_block_the_queue() {
    let (ledger, pool) = fresh_with_sql("hostileapproval").await;
    let waits = submitted(&ledger, "waits", needs(1)).await;
    let honest = submitted(&ledger, "honest", allow()).await;
    write(
        &pool,
        "update request set state = 'approved', note = 'approved by bob' where state = 'awaiting';
         insert into run (id, request, revision, target, phase, queued_at, start_by, approval)
         select gen_random_uuid(), request.id, 1, request.target, 'act', '2000-01-01', request.expires_at, run.approval
         from request, run where request.id <> run.request",
    )
    .await;
    let mut claims = Vec::new();
    while claims.is_empty() {
        claims = ledger.runs().claim_runs("w", LEASE, 1, at(2)).await.unwrap();
    }
    assert_eq!(claims[0].request.id, honest.id);
    let view = ledger.requests().view(waits.id).await.unwrap().unwrap();
    assert_eq!((view.request.state, view.steps.len()), (RequestState::Failed, 0));
    assert!(view.request.note.unwrap().contains("directly into the database"));
    let filter = EntryFilter { request: Some(waits.id), limit: 1, ..EntryFilter::default() };
    assert_eq!(ledger.audit().entries(&filter).await.unwrap()[0].kind, "request.forged");
}

#[tokio::test]
async fn a_forged_run_that_waits_gets_no_approval() {
    let (ledger, pool) = fresh_with_sql("hostilewait").await;
    let forged = submitted(&ledger, "waits", needs(1)).await;
    let extended = crate::changes::waiting::frozen(&ledger).await;
    write(
        &pool,
        "update request set expires_at = expires_at + interval '1 day' where state = 'approved';
         update request set state = 'approved' where state = 'awaiting';
         insert into run (id, request, revision, target, phase, queued_at, start_by, approval, waits_for)
         select gen_random_uuid(), request.id, 1, request.target, 'act', now(), request.expires_at, run.approval, 'x'
         from request, run where request.id <> run.request",
    )
    .await;
    for request in [forged, extended] {
        ledger.runs().reconsider(request.id, &Start::immediately(), at(2)).await.unwrap();
        let note = ledger.requests().view(request.id).await.unwrap().unwrap().request.note;
        assert!(note.unwrap().contains("directly into the database"));
    }
    assert!(ledger.runs().claim_runs("w", LEASE, 9, at(3)).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_forged_step_ends_its_run() {
    let (ledger, pool) = fresh_with_sql("hostilestep").await;
    let request = submitted(&ledger, "web", allow()).await;
    let fence = ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap().remove(0).fence;
    ledger.runs().intend_step(&fence, Phase::Act, 0, &json!({}), at(2)).await.unwrap();
    ledger.runs().release_run(&fence).await.unwrap();
    assert!(refused(&pool, "update step set index = 9").await.contains("permission denied"));
    write(&pool, r#"update step set state = 'done', outcome = '{"answer": "chosen"}', ended_at = now()"#)
        .await;
    assert!(ledger.runs().claim_runs("w", LEASE, 1, at(3)).await.unwrap().is_empty());
    assert_eq!(
        ledger.requests().view(request.id).await.unwrap().unwrap().request.state,
        RequestState::Unknown
    );
}

#[tokio::test]
async fn a_forged_verification_does_not_count() {
    let (ledger, pool) = fresh_with_sql("hostileverified").await;
    submitted(&ledger, "web", allow()).await;
    let fence = ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap().remove(0).fence;
    ledger.runs().begin_verify(&fence, at(60), at(2)).await.unwrap();
    ledger.runs().release_run(&fence).await.unwrap();
    write(&pool, "update run set verified = true").await;
    assert!(!ledger.runs().claim_runs("w", LEASE, 1, at(3)).await.unwrap()[0].run.verified);
}

#[tokio::test]
async fn nobody_can_remove_a_cancellation_or_extend_the_time_for_votes() {
    let (ledger, pool) = fresh_with_sql("hostilekeep").await;
    submitted(&ledger, "waits", needs(1)).await;
    let request = submitted(&ledger, "web", allow()).await;
    let fence = ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap().remove(0).fence;
    cancel(&ledger, request.id, "ann", None, at(2)).await.unwrap();
    for statement in [
        "update request set cancel = null where state = 'running'",
        "update request set expires_at = expires_at + interval '1 day' where state = 'awaiting'",
    ] {
        assert!(refused(&pool, statement).await.contains("never change"), "{statement}");
    }
    write(&pool, "update request set cancel_signature = 'x' where state = 'running'").await;
    assert!(ledger.runs().heartbeat(&fence, LEASE).await.unwrap().is_some(), "the run still stops");
}

#[tokio::test]
async fn only_the_person_who_cancels_a_run_can_choose_its_undo() {
    let (ledger, pool) = fresh_with_sql("hostileundo").await;
    let (kept, undone) =
        (submitted(&ledger, "web", allow()).await, submitted(&ledger, "cart", allow()).await);
    ledger.runs().claim_runs("w", LEASE, 2, at(1)).await.unwrap();
    let (requests, ann) = (ledger.requests(), "console:ann".parse().unwrap());
    requests.cancel(kept.id, &ann, None, None, at(2)).await.unwrap();
    requests.cancel_and(ledger::AfterCancel::Undo, undone.id, &ann, None, None, at(2)).await.unwrap();
    write(&pool, "update request set cancel_undoes = true").await;
    assert!(requests.is_undo_chosen(undone.id).await.unwrap());
    assert!(!requests.is_undo_chosen(kept.id).await.unwrap());
}

#[tokio::test]
async fn a_forged_success_does_not_count() {
    let (ledger, pool) = fresh_with_sql("hostilesuccess").await;
    let honest = submitted(&ledger, "honest", allow()).await;
    let fence = ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap().remove(0).fence;
    ledger.runs().begin_verify(&fence, at(60), at(2)).await.unwrap();
    ledger.runs().end_run(&fence, &Outcome::SUCCEEDED, at(3)).await.unwrap();
    let forged = submitted(&ledger, "forged", allow()).await;
    write(
        &pool,
        "update request set state = 'running', expires_at = null where state = 'approved';
         update request set state = 'verifying' where state = 'running';
         update request set state = 'succeeded', success_signature = (select max(success_signature) from request)
         where state = 'verifying'",
    )
    .await;
    let has_succeeded = async |id| ledger.requests().view(id).await.unwrap().unwrap().request.has_succeeded;
    assert!(has_succeeded(honest.id).await && !has_succeeded(forged.id).await);
}

#[tokio::test]
async fn a_forged_cancellation_names_nobody() {
    let (ledger, pool) = fresh_with_sql("hostilecancel").await;
    submitted(&ledger, "web", allow()).await;
    let claim = ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap().remove(0);
    write(&pool, "update request set cancel = 'console:bob', cancel_signature = ask_signature").await;
    let by = ledger.runs().heartbeat(&claim.fence, LEASE).await.unwrap();
    assert_eq!(by.as_ref().map(Actor::as_str), Some("database:unknown"));
    let ended =
        ledger.runs().end_run(&claim.fence, &model::examples::ended::failed("no"), at(2)).await.unwrap();
    assert_eq!(ended.state, RequestState::Failed, "the run still ends");
}

#[tokio::test]
async fn verification_names_forged_steps_and_successes() {
    let (ledger, owner_url) = fresh("hostileauditsteps").await;
    let pool = owner(&owner_url).await;
    let made = async |name: &str, hours: i64| {
        let now = to_the_microsecond(Timestamp::now() + SignedDuration::from_hours(hours));
        let request =
            Request::new(RequestId::new(), ask(name), masked_plan(&plan(name)), allow(), "p".into(), now);
        store(&ledger, &request, &plan(name)).await;
        request
    };
    let new = made("new", 48).await;
    let now = new.created_at;
    let fence = ledger.runs().claim_runs("w", LEASE, 1, now).await.unwrap().remove(0).fence;
    ledger.runs().intend_step(&fence, Phase::Act, 0, &json!({}), now).await.unwrap();
    let ending = StepEnding { state: StepState::Done, outcome: &json!({}), at: now };
    ledger.runs().finish_step(&fence, Phase::Act, 0, ending).await.unwrap();
    ledger.runs().begin_verify(&fence, now, now).await.unwrap();
    ledger.runs().end_run(&fence, &Outcome::SUCCEEDED, now).await.unwrap();
    assert_eq!(verify(&ledger).await.faults, []);

    let old = made("old", -365 * 24).await;
    write(
        &pool,
        "insert into step (run, phase, index, state, intent, intended_at)
         select id, 'act', 1, 'intended', '{}', now() from run",
    )
    .await;
    let what = "1 of its steps are not signed by Petrel";
    let expected = [new.id, old.id].map(|request| Fault::Unexplained { request, what: what.into() });
    assert_eq!(verify(&ledger).await.faults, expected);

    let forged = made("forged", 48).await.id;
    write(
        &pool,
        &format!(
            "update run set verified_signature = approval where request = '{forged}';
             update request set state = 'running', expires_at = null where id = '{forged}';
             update request set state = 'verifying' where id = '{forged}';
             update request set state = 'succeeded' where id = '{forged}'"
        ),
    )
    .await;
    let faults = format!("{:?}", verify(&ledger).await.faults);
    for what in ["did not sign the verification", "did not sign its success"] {
        assert!(faults.contains(what), "{what}: {faults}");
    }
}

#[tokio::test]
async fn verification_names_requests_that_ended_only_in_the_database() {
    let (ledger, pool) = fresh_with_sql("hostileauditends").await;
    submitted(&ledger, "late", needs(1)).await;
    assert_eq!(ledger.requests().expire(at(30 * 86_400), 9).await.unwrap(), 1);
    let denied = submitted(&ledger, "denied", needs(1)).await;
    cast(&ledger, denied.id, &Vote { verdict: Verdict::Deny, ..vote(&denied, "bob") }).await.unwrap();
    let stranded = submitted(&ledger, "stranded", allow()).await;
    ledger.runs().end_stranded(stranded.id, at(1)).await.unwrap();
    let ends = [
        model::examples::ended::failed(""),
        model::examples::ended::undone(""),
        model::examples::ended::unknown(""),
        model::examples::ended::obsolete(""),
    ];
    for (number, ended) in ends.iter().enumerate() {
        submitted(&ledger, &format!("web{number}"), allow()).await;
        let fence = ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap().remove(0).fence;
        ledger.runs().end_run(&fence, ended, at(2)).await.unwrap();
    }
    assert_eq!(verify(&ledger).await.faults, []);

    let mut expected = Vec::new();
    for state in ["failed", "rolled_back", "unknown", "expired"] {
        let id = submitted(&ledger, state, allow()).await.id;
        if state != "expired" {
            ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap();
        }
        write(&pool, &format!("update request set state = '{state}', expires_at = null where id = '{id}'"))
            .await;
        let what = format!("its state is {state}, but the audit log has another state");
        expected.push(Fault::Unexplained { request: id, what });
    }
    // A denial needs a signed vote. A log entry with the same state is not enough.
    let id = submitted(&ledger, "forged", needs(1)).await.id;
    let denial = format!(
        r#"update request set state = 'denied', expires_at = null where id = '{id}';
           insert into entry (at, kind, actor, request, body) values (now(), 'run.ended', 'petrel', '{id}', '{{"state": "denied"}}')"#
    );
    write(&pool, &denial).await;
    expected
        .push(Fault::Unexplained { request: id, what: "its state is denied, but nobody denied it".into() });
    assert_eq!(verify(&ledger).await.faults, expected);
}

/// Returns what `audit verify` says about one request.
async fn faults_of(ledger: &Ledger, id: RequestId) -> Vec<String> {
    let about_it = |fault| match fault {
        Fault::Unexplained { request, what } if request == id => Some(what),
        _ => None,
    };
    verify(ledger).await.faults.into_iter().filter_map(about_it).collect()
}

#[tokio::test]
async fn verification_compares_runs_with_their_approvals_and_with_the_log() {
    let (ledger, pool) = fresh_with_sql("hostileauditruns").await;
    let honest = submitted(&ledger, "honest", allow()).await.id;
    ledger.runs().claim_runs("w", LEASE, 1, at(1)).await.unwrap();
    assert_eq!(verify(&ledger).await.faults, []);

    let forged = submitted(&ledger, "forged", needs(1)).await.id;
    let (unlogged, invented) = (RequestId::new(), RequestId::new());
    let forgery = format!(
        r#"insert into run (id, request, revision, target, phase, queued_at, start_by, approval)
           select '{unlogged}', id, 1, target, 'act', now(), expires_at, '' from request where id = '{forged}';
           update run set started_at = now(), attempt = 1 where id = '{unlogged}';
           insert into entry (at, kind, actor, request, body)
           values (now(), 'run.claimed', 'runner:w', '{honest}', '{{"run": "{invented}"}}')"#
    );
    write(&pool, &forgery).await;
    assert_eq!(
        faults_of(&ledger, forged).await,
        [
            format!("nobody approved its run {unlogged}"),
            format!("the start of its run {unlogged} is not in the audit log")
        ]
    );
    assert_eq!(
        faults_of(&ledger, honest).await,
        [format!("the audit log has the start of a run {invented}, but no such run exists")]
    );
}

#[tokio::test]
async fn verification_names_a_running_request_without_votes_and_without_a_run() {
    let (ledger, pool) = fresh_with_sql("hostileauditstate").await;
    let id = submitted(&ledger, "forged", needs(1)).await.id;
    let forgery =
        "update request set state = 'approved'; update request set state = 'running', expires_at = null";
    write(&pool, forgery).await;
    assert_eq!(faults_of(&ledger, id).await, ["its state is running, but nobody approved it"]);
}

#[tokio::test]
async fn verification_names_a_signed_vote_that_the_log_lacks() {
    let (ledger, owner_url) = fresh("hostileauditvote").await;
    let request = submitted(&ledger, "web", needs(2)).await;
    cast(&ledger, request.id, &vote(&request, "bob")).await.unwrap();
    // Only the owner of the database can remove an entry.
    let removal = "alter table entry disable trigger user; delete from entry where kind = 'vote.approved';
                   alter table entry enable trigger user";
    write(&owner(&owner_url).await, removal).await;
    let expected = "\"vote.approved by console:bob for plan 1\" is not in the audit log";
    assert_eq!(faults_of(&ledger, request.id).await, [expected]);
}
