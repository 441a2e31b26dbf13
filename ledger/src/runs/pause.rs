//! Runs that have started, and now wait for a condition or for people. No worker holds such a run.
//! The runner's poller checks the condition, and answers from people wake the run.

use crate::database::connection::DbConnection;
use crate::database::record::JsonText;
use crate::database::rows::read;
use crate::database::time::{timestamp, utc};
use crate::requests::change::{record, wake_paused};
use crate::runs::answer_row::AnswerRow;
use crate::runs::lock::{Locked, lock_request, lock_run_and_request};
use crate::runs::run_row::{Approval, Question, RunRow, Verification, Watch};
use crate::runs::step_row::StepRow;
use crate::signed::{Document, Signed};
use crate::{DecisionOutcome, LedgerError, Result, Runs, Wake, sql};
use jiff::Timestamp;
use model::{
    Actor, Condition, Digest, Fence, GivenChoice, Person, Phase, ProgressLine, QuestionKind, Refusal,
    Request, RequestId, Run, RunChoice, RunId, RunQuestion, approval_ends, entry_kind,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sqlx::PgExecutor;

/// Why a started run waits.
#[derive(Clone, Debug, PartialEq)]
pub struct RunWait {
    /// Completes the sentence `Waiting until ...`.
    pub waits_for: String,
    /// The last line of progress, for the card.
    pub progress: Option<String>,
    /// See [`ProgressLine::percent`].
    pub percent: Option<u8>,
    pub since: Timestamp,
    /// The wait ends at this time at the latest.
    pub until: Timestamp,
    /// The run must make its first change by this time. Otherwise its approval expires (G2).
    pub start_by: Timestamp,
    /// Conditions that the poller checks. `None` if only a worker can check them, or if there are
    /// none.
    pub watch: Option<PolledConditions>,
    /// When the poller checks `watch` next. Without `watch`, the run wakes at this time.
    pub due_at: Timestamp,
    pub question: Option<RunQuestion>,
    /// Whether other runs may change the target during the wait.
    pub frees_target: bool,
    /// Whether the change has passed its verification, and the run only waits to check the
    /// conditions once more.
    pub is_verified: bool,
}

impl RunWait {
    /// Creates a wait that only ends at `until`.
    pub fn new(waits_for: impl Into<String>, since: Timestamp, until: Timestamp) -> RunWait {
        RunWait {
            waits_for: waits_for.into(),
            progress: None,
            percent: None,
            since,
            until,
            start_by: approval_ends(until),
            watch: None,
            due_at: until,
            question: None,
            frees_target: false,
            is_verified: false,
        }
    }
}

/// Conditions that the poller checks. They contain no secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PolledConditions {
    pub cluster: String,
    /// The person to impersonate in clusters that require it.
    pub person: Person,
    pub conditions: Vec<Condition>,
}

/// A waiting run whose conditions must be checked.
#[derive(Clone, Debug, PartialEq)]
pub struct DueRun {
    pub run: RunId,
    pub watch: Option<PolledConditions>,
    pub progress: Option<String>,
    pub until: Option<Timestamp>,
}

/// The current question of a run, with the answers that people can give.
struct OpenQuestion {
    asked: RunQuestion,
    choices: Vec<RunChoice>,
}

impl Runs<'_> {
    /// Pauses a started run, releases its worker and returns `None`. If the run is cancelled and is
    /// not in its undo phase, writes nothing and returns who cancelled the run.
    pub async fn pause_run(self, fence: &Fence, wait: &RunWait, now: Timestamp) -> Result<Option<Actor>> {
        let db_error = sql("pause a run");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Locked::Held { run, request, runner } = lock_run_and_request(&mut tx, &self, fence).await? else {
            return Err(LedgerError::Fenced(fence.run));
        };
        if request.cancel.is_some() && run.phase != Phase::Undo {
            return Ok(request.cancel);
        }
        let watch = Watch { id: run.id.0, watch: wait.watch.as_ref().map(JsonText::of) };
        let question = Question { id: run.id.0, question: wait.question.as_ref().map(JsonText::of) };
        let query = sqlx::query!(
            "/* run.pause */ update run
             set worker = null, lease_until = null, at_work_since = null, attempt = 1, waits_for = $2, progress = $3,
                 waits_since = $4, waits_until = $5, watch = $6::text::json, due_at = $7, question = $8::text::json,
                 start_by = $9, approval = $10, frees_target = $11, verified = (phase = 'verify'), verified_signature = $12,
                 undo_is_late = false, watch_signature = $13, question_signature = $14, progress_percent = $15
             where id = $1",
            run.id.0,
            wait.waits_for,
            wait.progress,
            utc(wait.since),
            utc(wait.until),
            watch.watch.as_ref().map(|text| text.0.as_str()),
            utc(wait.due_at),
            question.question.as_ref().map(|text| text.0.as_str()),
            utc(wait.start_by),
            Approval::new(&request, run.id, wait.start_by).sign(&self.keys),
            wait.frees_target,
            wait.is_verified.then(|| Verification { id: run.id.0 }.sign(&self.keys)),
            watch.sign(&self.keys),
            question.sign(&self.keys),
            wait.percent.map(i16::from)
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        let body = json!({
            "run": run.id, "waits_for": wait.waits_for, "until": wait.until, "question": wait.question,
        });
        record(&mut tx, request.id, entry_kind::RUN_WAITING, &runner, body, now).await?;
        tx.commit().await.map_err(db_error)?;
        self.requests().wake_for(&request);
        Ok(None)
    }

    /// Claims up to 200 waiting runs that are due. Each run is due again after 5 % of the time that
    /// it has already waited. If this replica dies, another replica checks the run then.
    pub async fn due_runs(self) -> Result<Vec<DueRun>> {
        let query = sqlx::query!(
            r#"/* run.due */ with due as (
                select id from run where due_at <= $1 and ended_at is null order by due_at limit 200
                for no key update skip locked)
             update run set due_at = greatest($1 + interval '1 second',
                least($1 + interval '2 minutes', $1 + ($1 - waits_since) / 20, waits_until))
             from due where run.id = due.id
             returning run.id, run as "watch!: Signed<Watch>", progress, waits_until"#,
            utc(self.now())
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("find waiting runs that are due"))?;
        let due = rows.into_iter().map(|row| DueRun {
            run: RunId(row.id),
            watch: self.read_watch(row.watch),
            progress: row.progress,
            until: row.waits_until.map(timestamp),
        });
        Ok(due.collect())
    }

    /// Returns `None` if there are no conditions, or if their signature is invalid. A worker then
    /// checks the conditions instead of the poller.
    fn read_watch(self, row: Signed<Watch>) -> Option<PolledConditions> {
        row.unverified().watch.as_ref()?;
        read(&row.verify(&self)?.watch?.0).ok()
    }

    /// Wakes a waiting run, so that a worker can claim it. A run that does not hold its target
    /// wakes only after its planned end.
    pub async fn wake_run(self, run: RunId) -> Result<()> {
        let query = sqlx::query!(
            "/* run.wake */ update run set waits_for = null, waits_until = null, due_at = null, watch = null
             where id = $1 and started_at is not null and ended_at is null and waits_for is not null
                 and (not frees_target or waits_until <= $2)",
            run.0,
            utc(self.now())
        );
        query.execute(&self.pool).await.map_err(sql("wake a run"))?;
        self.wake(Wake::Run);
        Ok(())
    }

    /// Interrupts waiting runs whose targets an approved break-glass request needs.
    pub async fn preempt_waiting_runs(self, now: Timestamp) -> Result<()> {
        let db_error = sql("give a target to a break-glass request");
        let mut tx = self.begin().await.map_err(db_error)?;
        let query = sqlx::query!(
            r#"/* run.leave */ select waiting.id, waiting.request, emergency.request as "by"
               from run emergency join run waiting on shares_target(waiting, emergency)
               where emergency.urgent and emergency.ended_at is null and emergency.lease_until is null
                 and emergency.waits_for is null and emergency.started_at is null
                 and waiting.started_at is not null and waiting.ended_at is null and waiting.waits_for is not null
                 and not waiting.frees_target
               for no key update of waiting skip locked"#
        );
        let runs = query.fetch_all(&mut *tx).await.map_err(db_error)?;
        if runs.is_empty() {
            return Ok(());
        }
        for run in &runs {
            let by = RequestId(run.by);
            let question =
                RunQuestion { step: 0, asks: QuestionKind::Paused { by }, asked_at: timestamp(utc(now)) };
            let question = Question { id: run.id, question: Some(JsonText::of(&question)) };
            let query = sqlx::query!(
                "update run set frees_target = true, waits_for = 'somebody continues it', due_at = waits_until, watch = null,
                     progress = $2, question = $3::text::json, question_signature = $4
                 where id = $1",
                run.id,
                format!("paused, because break-glass request {} needs the same target", by.short()),
                question.question.as_ref().map(|text| text.0.as_str()),
                question.sign(&self.keys)
            );
            query.execute(&mut *tx).await.map_err(db_error)?;
            let request = RequestId(run.request);
            record(&mut tx, request, entry_kind::RUN_PAUSED, "petrel", json!({"run": run.id, "by": by}), now)
                .await?;
        }
        tx.commit().await.map_err(db_error)?;
        for run in runs {
            self.wake(Wake::Request(RequestId(run.request)));
        }
        self.wake(Wake::Notice);
        self.wake(Wake::Run);
        Ok(())
    }

    /// Stores a line of progress for the card of a waiting run.
    pub async fn show_wait(self, run: RunId, progress: &ProgressLine) -> Result<()> {
        let query = sqlx::query_scalar!(
            "/* run.show_wait */ with changed as (
                update run set progress = $2, progress_percent = $3
                where id = $1 and waits_for is not null returning request),
             redrawn as (update card set version = version + 1 from changed where card.request = changed.request)
             -- Does not wait for the disk, because a lost line does no harm.
             select request from changed, set_config('synchronous_commit', 'off', true)",
            run.0,
            progress.text,
            progress.percent.map(i16::from)
        );
        let request =
            query.fetch_optional(&self.pool).await.map_err(sql("write the progress of a waiting run"))?;
        if let Some(request) = request {
            self.wake(Wake::Request(RequestId(request)));
        }
        Ok(())
    }

    /// Stores a person's answer to the question of a run. Once enough people have answered, a
    /// worker continues the run. `seen` identifies the question that the person saw. `None` means
    /// the current one.
    /// `passkey_for` is the digest that the person has just confirmed with a passkey.
    pub async fn answer(
        self,
        id: RequestId,
        given: &GivenChoice,
        seen: Option<Digest>,
        passkey_for: Option<Digest>,
    ) -> Result<DecisionOutcome> {
        let db_error = sql("answer a run's question");
        let refused = |refusal| Ok(DecisionOutcome::Refused(refusal));
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(request) = lock_request(&mut tx, &self, id).await? else {
            return refused(Refusal::NoSuchRequest);
        };
        let Some(OpenQuestion { asked, choices }) = self.lock_question(&mut tx, &request).await? else {
            return refused(Refusal::NotAsked);
        };
        let digest = asked.digest();
        if let Some(refusal) = refuse_outdated(&asked, seen, given.at) {
            return refused(refusal);
        }
        if !choices.contains(&given.choice) {
            return refused(Refusal::NotAsked);
        }
        let mut answers = self.answers(&mut *tx, id, &digest).await?;
        if answers.iter().any(|earlier| earlier.person == given.person || earlier.actor == given.actor) {
            return refused(Refusal::VotedAlready);
        }
        if asked.needs_passkey(&request.decision) == Some(given.choice) && passkey_for != Some(digest) {
            return refused(Refusal::Passkey);
        }
        self.insert_answer(&mut tx, id, &digest, given).await?;
        answers.push(given.clone());
        let is_settled = asked.settled(&request.ask.person, &answers).is_some();
        if is_settled {
            wake_paused(&mut tx, id).await?;
        }
        let body = json!({
            "person": given.person, "groups": given.groups, "choice": given.choice, "reason": given.reason, "question": asked,
        });
        record(&mut tx, id, entry_kind::RUN_ANSWERED, given.actor.as_str(), body, given.at).await?;
        tx.commit().await.map_err(db_error)?;
        self.requests().wake_for(&request);
        if is_settled {
            self.wake(Wake::Run);
        }
        Ok(DecisionOutcome::Accepted(request))
    }

    /// Locks the run of a locked request, and returns its question if it has one. The run needs its
    /// own lock, because `preempt_waiting_runs` replaces the question without locking the request.
    async fn lock_question(self, tx: &mut DbConnection, request: &Request) -> Result<Option<OpenQuestion>> {
        let query = sqlx::query!(
            r#"select u as "run!: RunRow",
                   array(select s from step s where s.run = u.id order by s.phase, s.index) as "steps!: Vec<Signed<StepRow>>"
               from run u where u.request = $1 and u.revision = $2 for no key update"#,
            request.id.0,
            request.revision as i32
        );
        let row = query.fetch_optional(tx).await.map_err(sql("read a run's question"))?;
        let Some(row) = row else { return Ok(None) };
        let run = row.run.run(&self);
        let steps: Vec<_> = row.steps.into_iter().filter_map(|row| StepRow::open(row, &self)).collect();
        let Some(asked) = run.as_ref().and_then(Run::asks) else { return Ok(None) };
        Ok(Some(OpenQuestion { asked: asked.clone(), choices: asked.choices(&request.plan, &steps) }))
    }

    async fn insert_answer(
        self,
        tx: &mut DbConnection,
        id: RequestId,
        question: &Digest,
        given: &GivenChoice,
    ) -> Result<()> {
        let query = sqlx::query!(
            "/* run.answer */ insert into answer (request, question, person, actor, groups, choice, reason, at, signature)
             values ($1, $2, $3, $4, $5, $6, $7, $8, $9)",
            id.0,
            question.to_string(),
            given.person.0,
            given.actor.as_str(),
            &given.groups[..],
            given.choice.as_str(),
            given.reason,
            utc(given.at),
            AnswerRow::new(id, question, given).sign(&self.keys)
        );
        query.execute(tx).await.map(drop).map_err(sql("answer a run's question"))
    }

    /// Returns true if somebody has answered another question of a request than `current`.
    pub async fn has_earlier_answer(self, id: RequestId, current: &RunQuestion) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from answer where request = $1 and question <> $2) as "exists!""#,
            id.0,
            current.digest().to_string()
        );
        query.fetch_one(&self.pool).await.map_err(sql("read the answers to a run's question"))
    }

    /// Returns the answers to a question, oldest first. Ignores answers without a valid signature.
    pub async fn answers_to(self, id: RequestId, question: &Digest) -> Result<Vec<GivenChoice>> {
        self.answers(&self.pool, id, question).await
    }

    async fn answers(
        self,
        executor: impl PgExecutor<'_>,
        id: RequestId,
        question: &Digest,
    ) -> Result<Vec<GivenChoice>> {
        let query = sqlx::query_scalar!(
            r#"select a as "answer!: Signed<AnswerRow>" from answer a
               where request = $1 and question = $2 order by at, person"#,
            id.0,
            question.to_string()
        );
        let rows = query.fetch_all(executor).await.map_err(sql("read the answers to a run's question"))?;
        Ok(rows.into_iter().filter_map(|row| AnswerRow::open(row, &self)).collect())
    }
}

/// Refuses an answer that was meant for an earlier question than `current`. `seen` identifies the
/// question that the person saw, if it is known.
fn refuse_outdated(current: &RunQuestion, seen: Option<Digest>, answered_at: Timestamp) -> Option<Refusal> {
    match seen {
        Some(seen) if seen == current.digest() => None,
        // A break-glass request can replace a question that nobody has answered.
        Some(_) if matches!(current.asks, QuestionKind::Paused { .. }) => Some(Refusal::NotAsked),
        Some(_) => Some(Refusal::Answered),
        // A typed answer does not say which question it is for. If it is older than the current
        // question, it was meant for an earlier question and has waited in the inbox.
        None => (answered_at < current.asked_at).then_some(Refusal::Answered),
    }
}
