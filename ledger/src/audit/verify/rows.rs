//! Checks requests, votes, answers, runs and steps: their signatures, and whether they match the
//! audit log.

use super::found::{AuditResult, Fault};
use super::read::SharedSnapshot;
use crate::database::connection::DbConnection;
use crate::database::record::{JsonText, row};
use crate::database::rows::read;
use crate::database::time::Time;
use crate::requests::request_row::RequestRow;
use crate::requests::vote_row::VoteRow;
use crate::runs::answer_row::AnswerRow;
use crate::runs::run_row::{Approval, Verification};
use crate::runs::step_row::StepRow;
use crate::signed::Signed;
use crate::{Audit, Result, sql};
use futures::TryStreamExt;
use model::{
    Decision, GivenChoice, Request, RequestId, RequestState, Tally, Verdict, Vote, entry_kind, tally,
};
use serde::Deserialize;
use std::collections::BTreeSet;
use uuid::Uuid;

const COMPARE: &str = "compare requests with the audit log";
/// Maximum total size of one request's audit entries about votes and states. Only forged entries
/// reach it.
const MAX_ENTRIES_BYTES: i64 = 16 << 20;
/// Maximum total size of a request with its votes, answers, runs and steps. Only forged rows reach
/// it. Postgres refuses values above 1 GB.
const MAX_ROWS_BYTES: i64 = 128 << 20;

row! {
    /// A run, and the signed approval that it needs to start.
    struct ApprovedRun {
        id: Uuid,
        revision: i32,
        started_at: Option<Time>,
    } with {
        approval: Signed<Approval>,
        verification: Signed<Verification>,
    }
}

struct CastVote {
    revision: u32,
    vote: Vote,
}

row! {
    /// An entry of the audit log about a request.
    struct Recorded {
        kind: String,
        actor: String,
        /// Any JSON value, because an attacker with the serving role can write entries.
        body: JsonText,
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RecordedBody {
    revision: u32,
    choice: String,
    state: Option<String>,
    dry_run: bool,
    run: Option<String>,
    /// The identities whose approvals have passed to a new plan.
    kept_votes: Vec<String>,
}

impl Recorded {
    fn body(&self) -> RecordedBody {
        read(&self.body.0).unwrap_or_default()
    }

    /// Whether this log entry leaves its request in `state`. `None` if the entry names no state.
    fn leads_to(&self, state: RequestState) -> Option<bool> {
        use RequestState::{Expired, Failed, Unknown};
        let is_change = ["request.", "vote.", "run."].iter().any(|family| self.kind.starts_with(family));
        match self.kind.as_str() {
            entry_kind::REQUEST_EXPIRED => Some(state == Expired),
            // A forged request ends in one of these states, but its log entry does not say in
            // which.
            entry_kind::REQUEST_FORGED => Some(matches!(state, Expired | Failed | Unknown)),
            _ => self.body().state.filter(|_| is_change).map(|recorded| recorded == state.as_str()),
        }
    }

    /// Returns the decisions of people, in the same format as `vote` and `answer`.
    fn decisions(&self) -> Vec<String> {
        match self.kind.as_str() {
            entry_kind::VOTE_APPROVED | entry_kind::VOTE_DENIED => {
                vec![vote(&self.kind, &self.actor, self.body().revision)]
            }
            entry_kind::RUN_ANSWERED => vec![answer(&self.actor, &self.body().choice)],
            entry_kind::REQUEST_REPLANNED => {
                let RecordedBody { kept_votes, revision, .. } = self.body();
                kept_votes.iter().map(|actor| vote(entry_kind::VOTE_APPROVED, actor, revision)).collect()
            }
            _ => Vec::new(),
        }
    }
}

fn vote(kind: &str, actor: &str, revision: u32) -> String {
    format!("{kind} by {actor} for plan {revision}")
}

fn answer(actor: &str, choice: &str) -> String {
    format!("{} by {actor} with {choice}", entry_kind::RUN_ANSWERED)
}

/// Whether the policy or enough of these votes approve the current plan of a request.
fn is_approved(request: &Request, votes: &[Vote]) -> bool {
    match &request.decision {
        Decision::Allow { .. } => true,
        Decision::Needs { quorum, .. } => tally(quorum, &request.ask.person, votes) == Tally::Approved,
        Decision::Refuse { .. } => false,
    }
}

/// Adds a fault for each request whose rows are too large to compare. Returns their ids.
async fn find_oversized_requests(conn: &mut DbConnection, found: &mut AuditResult) -> Result<Vec<Uuid>> {
    let query = sqlx::query_scalar!(
        r#"select request as "request!" from (
               select id as request, octet_length(r::text) as bytes from request r
               union all select request, octet_length(v::text) from vote v
               union all select request, octet_length(a::text) from answer a
               union all select request, octet_length(u::text) from run u
               union all select u.request, octet_length(s::text) from run u join step s on s.run = u.id) sizes
           group by request having sum(bytes) > $1::bigint"#,
        MAX_ROWS_BYTES
    );
    let ids = query.fetch_all(conn).await.map_err(sql(COMPARE))?;
    for id in &ids {
        let what = "its rows are too large to compare".into();
        found.add(Fault::Unexplained { request: RequestId(*id), what });
    }
    Ok(ids)
}

impl Audit<'_> {
    /// Adds a fault for each request whose signature is invalid or whose state does not match the
    /// log. Does the same for votes, answers, runs and steps.
    /// Keeps one request in memory at a time.
    pub(super) async fn compare_rows(
        self,
        snapshots: &SharedSnapshot,
        found: &mut AuditResult,
    ) -> Result<()> {
        let mut conn = snapshots.join().await?;
        let oversized = find_oversized_requests(&mut conn, found).await?;
        let mut requests = sqlx::query!(
            r#"select r.id, r as "request!: RequestRow",
                array(select v from vote v where v.request = r.id) as "votes!: Vec<Signed<VoteRow>>",
                array(select a from answer a where a.request = r.id) as "answers!: Vec<Signed<AnswerRow>>",
                array(select u from run u where u.request = r.id) as "runs!: Vec<ApprovedRun>",
                array(select s from run u join step s on s.run = u.id where u.request = r.id) as "steps!: Vec<Signed<StepRow>>",
                (select case when coalesce(max(bytes), 0) <= $1::bigint
                        then coalesce(array_agg(e order by id) filter (where bytes <= $1::bigint), '{}') end
                    from (select id, e, sum(octet_length(e::text)) over (order by id) as bytes from entry e
                        where e.request = r.id and split_part(e.kind, '.', 1) in ('request', 'vote', 'run')
                    ) sized) as "entries?: Vec<Recorded>"
               from request r where r.id <> all ($2) order by r.id"#,
            MAX_ENTRIES_BYTES,
            &oversized
        )
        .fetch(&mut conn);
        while let Some(row) = requests.try_next().await.map_err(sql(COMPARE))? {
            let id = RequestId(row.id);
            let mut fault = |what: String| found.add(Fault::Unexplained { request: id, what });
            let Some(request) = row.request.request(&self) else {
                fault("Petrel did not sign it".into());
                continue;
            };
            let Some(entries) = row.entries else {
                fault("its entries in the audit log are too large to compare".into());
                continue;
            };

            if !entries.iter().any(|entry| entry.kind == entry_kind::REQUEST_SUBMITTED) {
                fault("the audit log does not say who requested it".into());
            }
            let stored = row.votes.len() + row.answers.len();
            let votes = row.votes.into_iter().filter_map(|row| {
                Some(CastVote {
                    revision: row.unverified().revision.unsigned_abs(),
                    vote: VoteRow::open(row, &self)?,
                })
            });
            let votes: Vec<_> = votes.collect();
            let answers: Vec<_> =
                row.answers.into_iter().filter_map(|row| AnswerRow::open(row, &self)).collect();
            let unsigned = stored - votes.len() - answers.len();
            if unsigned > 0 {
                fault(format!("{unsigned} of its votes and answers are not signed by Petrel"));
            }
            compare_decisions(&votes, &answers, &entries, &mut fault);
            let starts = compare_starts(&row.runs, &entries);
            self.check_runs(&request, row.runs, &votes, &mut fault);
            starts.into_iter().chain(self.unsigned_results(&request, row.steps)).for_each(&mut fault);
            compare_state(&request, &votes, &entries, &mut fault);
        }
        drop(requests);
        find_deleted_requests(&mut conn, found).await?;
        find_decisions_without_request(&mut conn, found).await
    }

    /// Calls `fault` for each run of the current plan that has no valid approval, and for each run
    /// whose verification has a wrong signature. Also reports a forged approval without a run.
    fn check_runs(
        self,
        request: &Request,
        runs: Vec<ApprovedRun>,
        votes: &[CastVote],
        mut fault: impl FnMut(String),
    ) {
        let current = votes.iter().filter(|row| row.revision == request.revision);
        let is_approved = is_approved(request, &current.map(|row| row.vote.clone()).collect::<Vec<_>>());
        let may_run =
            matches!(request.state, RequestState::Approved | RequestState::Running | RequestState::Verifying);
        if may_run && !is_approved && runs.iter().all(|run| run.revision != request.revision as i32) {
            fault(format!("its state is {}, but nobody approved it", request.state.as_str()));
        }
        for ApprovedRun { id, revision, approval, verification, .. } in runs {
            // Only the run of the current revision can be checked, because earlier plans are not
            // stored.
            if revision == request.revision as i32
                && !(is_approved && Approval::start_by(approval, request, &self).is_some())
            {
                fault(format!("nobody approved its run {id}"));
            }
            // A missing signature is harmless, because Petrel then treats the run as not verified.
            if verification.signature().is_some() && verification.verify(&self).is_none() {
                fault(format!("Petrel did not sign the verification of its run {id}"));
            }
        }
    }

    /// Returns a message if steps of a request lack a valid signature, and another message if its
    /// success lacks one.
    fn unsigned_results(self, request: &Request, steps: Vec<Signed<StepRow>>) -> Vec<String> {
        let unsigned_steps = steps.len() - self.verified(steps).len();
        let mut unsigned = Vec::new();
        if unsigned_steps > 0 {
            unsigned.push(format!("{unsigned_steps} of its steps are not signed by Petrel"));
        }
        if request.state == RequestState::Succeeded && !request.has_succeeded {
            unsigned.push("Petrel did not sign its success".into());
        }
        unsigned
    }
}

/// Compares the votes and answers of a request with its log entries.
fn compare_decisions(
    votes: &[CastVote],
    answers: &[GivenChoice],
    entries: &[Recorded],
    mut fault: impl FnMut(String),
) {
    let votes = votes.iter().map(|row| {
        let kind = if row.vote.verdict == Verdict::Approve {
            entry_kind::VOTE_APPROVED
        } else {
            entry_kind::VOTE_DENIED
        };
        vote(kind, row.vote.actor.as_str(), row.revision)
    });
    let answers = answers.iter().map(|given| answer(given.actor.as_str(), given.choice.as_str()));
    // Each decision must have exactly one log entry.
    let mut decisions: Vec<String> = votes.chain(answers).collect();
    for recorded in entries.iter().flat_map(Recorded::decisions) {
        match decisions.iter().position(|decision| *decision == recorded) {
            Some(at) => drop(decisions.swap_remove(at)),
            None => fault(format!("the audit log has \"{recorded}\", but no such vote or answer exists")),
        }
    }
    for missing in decisions {
        fault(format!("\"{missing}\" is not in the audit log"));
    }
}

/// Compares the runs of a request with its `run.claimed` log entries. Returns the faults.
fn compare_starts(runs: &[ApprovedRun], entries: &[Recorded]) -> Vec<String> {
    let claims = entries.iter().filter(|entry| entry.kind == "run.claimed");
    let claimed: BTreeSet<String> =
        claims.map(|entry| entry.body().run.unwrap_or_else(|| "without an id".into())).collect();
    let unlogged =
        runs.iter().filter(|run| run.started_at.is_some() && !claimed.contains(&run.id.to_string()));
    let unknown = claimed.iter().filter(|id| !runs.iter().any(|run| run.id.to_string() == **id));
    let unlogged = unlogged.map(|run| format!("the start of its run {} is not in the audit log", run.id));
    unlogged
        .chain(unknown.map(|id| format!("the audit log has the start of a run {id}, but no such run exists")))
        .collect()
}

/// Compares the state of a request with the last state in its log entries, and a denial with
/// the signed votes.
fn compare_state(request: &Request, votes: &[CastVote], entries: &[Recorded], mut fault: impl FnMut(String)) {
    // Log entries about claims and about the start of verification contain no state.
    let decided = request.state == RequestState::Approved || request.state.is_final();
    if decided && entries.iter().rev().find_map(|entry| entry.leads_to(request.state)) != Some(true) {
        fault(format!("its state is {}, but the audit log has another state", request.state.as_str()));
    }
    let denies = |row: &CastVote| row.revision == request.revision && row.vote.verdict == Verdict::Deny;
    if request.state == RequestState::Denied && !votes.iter().any(denies) {
        fault("its state is denied, but nobody denied it".into());
    }
}

/// Adds a fault for each vote or answer in the audit log whose request does not exist.
async fn find_decisions_without_request(conn: &mut DbConnection, found: &mut AuditResult) -> Result<()> {
    let mut entries = sqlx::query_scalar!(
        "select id from entry e where kind in ('vote.approved', 'vote.denied', 'run.answered')
             and not exists (select from request r where r.id = e.request) order by id"
    )
    .fetch(conn);
    while let Some(id) = entries.try_next().await.map_err(sql(COMPARE))? {
        found.add(Fault::Forged { what: format!("entry {id} is a vote or an answer for no known request") });
    }
    Ok(())
}

/// Adds a fault for each request that is in the audit log, but has no row.
async fn find_deleted_requests(conn: &mut DbConnection, found: &mut AuditResult) -> Result<()> {
    let mut missing = sqlx::query!(
        r#"select request as "request!", body::text as "body!" from entry e
               where kind = 'request.submitted' and request is not null
                 and not exists (select from request r where r.id = e.request) order by request"#
    )
    .fetch(conn);
    while let Some(row) = missing.try_next().await.map_err(sql(COMPARE))? {
        // Petrel deletes old dry runs.
        if !read::<RecordedBody>(&row.body).unwrap_or_default().dry_run {
            let what = "the request is in the audit log, but its row is missing".into();
            found.add(Fault::Unexplained { request: RequestId(row.request), what });
        }
    }
    Ok(())
}
