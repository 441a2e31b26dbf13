//! Reads requests for cards, pages and the policy.

use crate::database::time::utc;
use crate::requests::change::single_targets;
use crate::requests::outline::LISTED_ROW;
use crate::requests::pull_request::PullRow;
use crate::requests::request_row::RequestRow;
use crate::requests::search::{push_parties, push_text};
use crate::requests::vote_row::VoteRow;
use crate::runs::run_row::RunRow;
use crate::runs::step_row::StepRow;
use crate::runs::temporary::TemporaryRow;
use crate::signed::Signed;
use crate::{PullRequest, Relation, Requests, Result, sql};
use chrono::{DateTime, Utc};
use jiff::{SignedDuration, Timestamp};
use model::{
    Person, Phase, Request, RequestId, RequestState, Run, RunQuestion, StepRecord, Target, TemporaryChange,
    Vote,
};
use sqlx::{AssertSqlSafe, FromRow, Postgres, QueryBuilder};

/// Maximum number of undecided requests to return.
const MAX_UNDECIDED: usize = 200;
/// Maximum number of requests for several nodes that one search reads.
const MAX_FOR_SEVERAL: u32 = 200;
/// Maximum number of pages to read for one list. A list needs more than one page only if forged
/// rows had to be skipped.
pub(crate) const PAGES: usize = 20;
/// The SQL expression for the request `r` with its whole plan.
const WHOLE_ROW: &str = "r";

/// Selects requests. Each field narrows the selection.
#[derive(Clone, Debug, Default)]
pub struct RequestFilter {
    /// The ids to select, or `None` for any id.
    pub ids: Option<Vec<RequestId>>,
    /// An empty list selects any state.
    pub states: Vec<RequestState>,
    pub cluster: Option<String>,
    pub namespace: Option<String>,
    /// Keys of the targets, as in [`Target::key`]. An empty list selects any target.
    pub targets: Vec<String>,
    /// Requests that count as requests for `targets` and `namespace`, whatever their own target is.
    pub also: Vec<RequestId>,
    pub person: Option<Person>,
    pub action: Option<String>,
    /// Selects only temporary changes.
    pub only_temporary: bool,
    /// Selects only break-glass requests that are running, or were updated at or after this time.
    pub break_glass_since: Option<Timestamp>,
    /// A part of the name of an object that the request changes, or its whole name after a slash.
    pub workload: Option<String>,
    /// A person who has approved the current plan.
    pub approver: Option<Person>,
    /// Beginnings of words in the command, the summary, the note or the reason.
    pub text: Option<String>,
    /// Selects requests that were created after this time.
    pub after: Option<Timestamp>,
    /// Selects requests that were updated after this time. No index covers it, so add a cluster.
    pub updated_after: Option<Timestamp>,
    /// Selects older requests, for paging.
    pub before: Option<Timestamp>,
    /// Maximum number of requests, newest first.
    pub limit: u32,
    /// Reads whole plans instead of outlines. Use this only if few requests can match.
    pub whole_plans: bool,
}

impl RequestFilter {
    /// Returns the column whose index a list must follow, unless another field has a better one. A
    /// generic plan would hope for early hits among all requests, and read them all for a rare value.
    fn leading_column(&self) -> Option<&'static str> {
        let is_broad = self.states.is_empty()
            && self.targets.is_empty()
            && self.ids.is_none()
            && self.text.is_none()
            && self.break_glass_since.is_none();
        let column = self.person.as_ref().map(|_| "person").or(self.cluster.as_ref().map(|_| "cluster"));
        column.filter(|_| is_broad)
    }
}

/// A request with everything that its card and page show.
#[derive(Clone, Debug, PartialEq)]
pub struct RequestView {
    pub request: Request,
    /// Votes on the current revision, oldest first.
    pub votes: Vec<Vote>,
    /// The run for the current revision, if there is one.
    pub run: Option<Run>,
    /// The step records of the run, in order.
    pub steps: Vec<StepRecord>,
    /// The pull request that makes the same change in the manifests.
    pub pull_request: Option<PullRequest>,
    /// The record of a temporary change or a drill that has begun, also after its end.
    pub temporary: Option<TemporaryChange>,
    /// The newest requests that change the same fields. The relations are not signed (G10).
    pub related: Vec<(Relation, RequestId)>,
}

impl RequestView {
    /// Returns the view of a request without votes and without a run.
    pub fn of(request: Request) -> RequestView {
        let (votes, run, steps, pull_request, temporary, related) = Default::default();
        RequestView { request, votes, run, steps, pull_request, temporary, related }
    }

    /// Returns the requests with which this one has the given relation.
    pub fn others(&self, wanted: Relation) -> impl Iterator<Item = RequestId> {
        self.related.iter().filter(move |(relation, _)| *relation == wanted).map(|(_, other)| *other)
    }

    /// Returns the request's note, with the reason why an approved request does not start yet.
    pub fn note(&self) -> Option<String> {
        let note = self.request.note.as_ref()?;
        let until = self.run.as_ref().and_then(|run| run.waits_for.as_ref());
        Some(match until.filter(|_| self.request.state == RequestState::Approved) {
            Some(until) => format!("{note}. Waiting until {until}"),
            None => note.clone(),
        })
    }

    /// Returns the current question of the run. After somebody has stopped the run, only its undo
    /// steps can have questions.
    pub fn asks(&self) -> Option<&RunQuestion> {
        let run = self.run.as_ref()?;
        run.asks().filter(|_| self.request.cancel.is_none() || run.phase == Phase::Undo)
    }
}

/// The database rows of a [`RequestView`].
#[derive(FromRow)]
struct ViewRow {
    created_at: DateTime<Utc>,
    request: RequestRow,
    #[sqlx(flatten)]
    parts: ViewParts,
}

#[derive(FromRow)]
struct ViewParts {
    run: Option<RunRow>,
    votes: Vec<Signed<VoteRow>>,
    steps: Vec<Signed<StepRow>>,
    pull: Option<Signed<PullRow>>,
    temporary_change: Option<TemporaryRow>,
    related: Vec<(String, uuid::Uuid)>,
}

/// Selects the counts that the policy's caps need. All other counts stay 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CountSelection {
    pub person_last_hour: bool,
    pub action_last_hour: bool,
    pub cluster_last_hour: bool,
    /// Enables the three `running` counts.
    pub running: bool,
}

/// Counts for the caps of the policy, all read at the same moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    pub person_last_hour: u32,
    /// Number of requests for this action on this cluster within the last hour.
    pub action_last_hour: u32,
    pub cluster_last_hour: u32,
    /// Number of active requests by this person: approved, running or verifying.
    pub person_running: u32,
    /// Number of active requests for this action on this cluster.
    pub action_running: u32,
    /// Number of active requests on this cluster.
    pub cluster_running: u32,
    /// The active request for the same target, if there is one.
    pub target_busy: Option<RequestId>,
}

impl Requests<'_> {
    /// Finds a request by its id. Reads all parts at the same moment.
    pub async fn view(self, id: RequestId) -> Result<Option<RequestView>> {
        let Some(row) = self.view_row(id, WHOLE_ROW).await? else { return Ok(None) };
        Ok(row.request.request(&self).map(|request| self.read_view(request, row.parts)))
    }

    /// Like [`crate::Requests::view`], for several requests. Returns the newest first.
    pub async fn views(self, ids: &[RequestId]) -> Result<Vec<RequestView>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let select = select_views(WHOLE_ROW, "r.id = any ($1) order by r.created_at desc, r.id desc");
        let query = sqlx::query_as(select).bind(Vec::from_iter(ids.iter().map(|id| id.0)));
        let rows: Vec<ViewRow> = query.fetch_all(&self.pool).await.map_err(sql("view requests"))?;
        let view = |row: ViewRow| Some(self.read_view(row.request.request(&self)?, row.parts));
        Ok(rows.into_iter().filter_map(view).collect())
    }

    /// Returns the ids of the requests that wait for votes. Checks no signatures.
    pub async fn awaiting(self) -> Result<Vec<RequestId>> {
        let query =
            sqlx::query_scalar!("select id from request where expires_at is not null and state = 'awaiting'");
        let ids = query.fetch_all(&self.pool).await.map_err(sql("list waiting requests"))?;
        Ok(ids.into_iter().map(RequestId).collect())
    }

    /// Like [`crate::Requests::view`], with only the outline of the plan.
    pub async fn listed_view(self, id: RequestId) -> Result<Option<RequestView>> {
        let Some(row) = self.view_row(id, LISTED_ROW).await? else { return Ok(None) };
        Ok(self.listed_request(row.request).await?.map(|request| self.read_view(request, row.parts)))
    }

    async fn view_row(self, id: RequestId, request: &'static str) -> Result<Option<ViewRow>> {
        let query = sqlx::query_as(select_views(request, "r.id = $1"));
        query.bind(id.0).fetch_optional(&self.pool).await.map_err(sql("view a request"))
    }

    /// Returns a running request that holds a target or an object for which request `id` waits.
    pub async fn blocker_of(self, id: RequestId) -> Result<Option<RequestId>> {
        let query = sqlx::query_scalar!(
            r#"select other.request as "request!" from run u, run other
               where u.request = $1 and u.started_at is null and u.ended_at is null
                 and other.started_at is not null and other.ended_at is null and not other.frees_target
                 and (shares_target(other, u) or not u.urgent and shares_object(other, u))
               order by other.started_at limit 1"#,
            id.0
        );
        Ok(query.fetch_optional(&self.pool).await.map_err(sql("find a blocking request"))?.map(RequestId))
    }

    /// Returns the newest 200 requests that wait for votes or have a question for people, with the
    /// outlines of their plans.
    pub async fn undecided(self) -> Result<Vec<RequestView>> {
        let (mut found, mut before) = (Vec::new(), None::<DateTime<Utc>>);
        for _ in 0..PAGES {
            let query = sqlx::query_as(select_views(
                LISTED_ROW,
                "r.id in (
                     select id from request where expires_at is not null and state = 'awaiting'
                     union all
                     select request from run where due_at is not null and question is not null and ended_at is null)
                 and ($1::timestamptz is null or r.created_at < $1)
                 order by r.created_at desc limit 200 /* request.undecided */",
            ));
            let rows: Vec<ViewRow> =
                query.bind(before).fetch_all(&self.pool).await.map_err(sql("list undecided requests"))?;
            let is_last = rows.len() < MAX_UNDECIDED;
            before = rows.last().map(|row| row.created_at);
            for row in rows {
                let request = self.listed_request(row.request).await?;
                found.extend(request.map(|request| self.read_view(request, row.parts)));
            }
            if is_last || found.len() >= MAX_UNDECIDED {
                break;
            }
        }
        found.truncate(MAX_UNDECIDED);
        Ok(found)
    }

    fn read_view(self, request: Request, parts: ViewParts) -> RequestView {
        RequestView {
            request,
            votes: parts.votes.into_iter().filter_map(|row| VoteRow::open(row, &self)).collect(),
            run: parts.run.and_then(|run| run.run(&self)),
            steps: parts.steps.into_iter().filter_map(|row| StepRow::open(row, &self)).collect(),
            pull_request: parts.pull.and_then(|row| PullRow::open(row, &self)).map(|(_, pull)| pull),
            temporary: parts.temporary_change.and_then(|row| row.open(&self)),
            related: (parts.related.into_iter())
                .filter_map(|(relation, other)| Some((Relation::named(&relation)?, RequestId(other))))
                .collect(),
        }
    }

    /// Finds requests by the short id that people type. Returns at most 5, newest first.
    pub async fn find_request(self, short: &str) -> Result<Vec<RequestId>> {
        let query = sqlx::query_scalar!(
            "select id from request where right(id::text, 8) = lower($1) order by created_at desc limit 5",
            short
        );
        let ids = query.fetch_all(&self.pool).await.map_err(sql("find a request"))?;
        Ok(ids.into_iter().map(RequestId).collect())
    }

    /// Lists requests, newest first. Each has only the [outline](model::MaskedPlan::into_outline)
    /// of its plan, unless the filter asks for whole plans.
    pub async fn list(self, filter: &RequestFilter) -> Result<Vec<Request>> {
        let (limit, mut found, mut before) = (filter.limit as usize, Vec::new(), filter.before.map(utc));
        for _ in 0..PAGES {
            let rows = self.request_rows(filter, before).await?;
            before = rows.last().map(|(_, created_at)| *created_at);
            let is_last = rows.len() < limit;
            for (row, _) in rows {
                found.extend(if filter.whole_plans {
                    row.request(&self)
                } else {
                    self.listed_request(row).await?
                });
            }
            if is_last || found.len() >= limit {
                break;
            }
        }
        found.truncate(limit);
        Ok(found)
    }

    /// Returns the requests other than `own` that are running or verifying on a target, or
    /// that change it besides their own target. They have whole plans.
    pub async fn running_beside(self, own: RequestId, target: &Target) -> Result<Vec<Request>> {
        let filter = RequestFilter {
            states: vec![RequestState::Running, RequestState::Verifying],
            targets: vec![target.key()],
            limit: 20,
            whole_plans: true,
            ..RequestFilter::default()
        };
        let mut running = self.list(&filter).await?;
        let query = sqlx::query_scalar!(
            r#"select r as "request!: RequestRow" from run u join request r on r.id = u.request
               where u.ended_at is null and u.started_at is not null and $1 = any(u.objects || u.targets)
               limit 20"#,
            target.key()
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list the runs on an object"))?;
        running.extend(rows.into_iter().filter_map(|row| row.request(&self)));
        running.retain(|other| other.id != own);
        Ok(running)
    }

    /// Returns true if a run holds the lock of a target. Drills have a separate lock, and a
    /// temporary change that is in effect has released its lock.
    pub async fn is_locked(self, target: &Target) -> Result<bool> {
        let query = sqlx::query_scalar(
            "select exists (select from run
                 where ended_at is null and started_at is not null and not frees_target
                     and $1 = any(objects || targets || target))",
        );
        query.bind(target.key()).fetch_one(&self.pool).await.map_err(sql("read the lock of a target"))
    }

    /// Reads one page, with the time when each request was made. Forged requests are included.
    async fn request_rows(
        self,
        filter: &RequestFilter,
        before: Option<DateTime<Utc>>,
    ) -> Result<Vec<(RequestRow, DateTime<Utc>)>> {
        // Add only the conditions that are used, so that each combination can use a suitable index.
        let row = if filter.whole_plans { WHOLE_ROW } else { LISTED_ROW };
        let mut query =
            QueryBuilder::<Postgres>::new(format!("select {row}, created_at from request r where true"));
        let is_rare = |state: &RequestState| state.is_final() && *state != RequestState::Succeeded;
        if !filter.states.is_empty() && filter.states.iter().all(is_rare) && filter.targets.is_empty() {
            // A generic plan can use the partial index `request_result` only for literals.
            let states = RequestState::ALL.into_iter().filter(|state| filter.states.contains(state));
            let states = Vec::from_iter(states.map(RequestState::as_str)).join("', '");
            query.push(" and state in ('").push(states).push("')");
        } else if !filter.states.is_empty() {
            let states: Vec<&str> = filter.states.iter().map(|state| state.as_str()).collect();
            query.push(" and state = any(").push_bind(states).push(")");
            if !filter.states.iter().any(|state| state.is_final()) {
                only_open(&mut query, filter);
            }
        }
        if let Some(ids) = &filter.ids {
            let ids: Vec<uuid::Uuid> = ids.iter().map(|id| id.0).collect();
            query.push(" and id = any(").push_bind(ids).push(")");
        }
        if let Some(text) = &filter.text {
            match self.with_words(text).await? {
                Some(ids) if ids.is_empty() => return Ok(Vec::new()),
                Some(ids) => _ = query.push(" and id = any(").push_bind(ids).push(")"),
                None => {}
            }
            push_text(&mut query, text);
        }
        push_parties(&mut query, filter.workload.as_deref(), filter.approver.as_ref());
        query.push(" and (true");
        match filter.targets.as_slice() {
            [] => {}
            // With `any`, Postgres may read all requests instead of the index of targets.
            [one] => _ = query.push(" and target = ").push_bind(one),
            several => _ = query.push(" and target = any(").push_bind(several).push(")"),
        }
        if let Some(namespace) = &filter.namespace {
            query.push(" and namespace = ").push_bind(namespace);
        }
        if !filter.also.is_empty() {
            query
                .push(" or id = any(")
                .push_bind(Vec::from_iter(filter.also.iter().map(|id| id.0)))
                .push(")");
        }
        query.push(")");
        let person = filter.person.as_ref().map(|person| &person.0);
        let leading = filter.leading_column();
        let equal =
            [("cluster", filter.cluster.as_ref()), ("person", person), ("action", filter.action.as_ref())];
        for (column, value) in equal {
            let Some(value) = value else { continue };
            // With `=`, Postgres would drop the column from the order.
            let [open, close] = if leading == Some(column) { [" = any(array[", "])"] } else { [" = ", ""] };
            query.push(" and ").push(column).push(open).push_bind(value).push(close);
        }
        if let Some(before) = before {
            query.push(" and created_at < ").push_bind(before);
        }
        if let Some(after) = filter.after {
            query.push(" and created_at > ").push_bind(utc(after));
        }
        if let Some(after) = filter.updated_after {
            query.push(" and updated_at > ").push_bind(utc(after));
        }
        if let Some(since) = filter.break_glass_since {
            query.push(" and break_glass and (state in ('running', 'verifying') or updated_at >= ");
            query.push_bind(utc(since)).push(")");
        }
        if filter.only_temporary {
            query.push(" and is_temporary");
        }
        let leading = leading.map(|column| format!("{column}, ")).unwrap_or_default();
        query.push(" order by ").push(leading).push("created_at desc limit ").push(filter.limit);
        let query = query.build_query_as();
        query.fetch_all(&self.pool).await.map_err(sql("list requests"))
    }

    /// Returns the requests for a list or a selector of nodes that include one of these nodes, and
    /// have not started or were updated since a time. `keys` are those of [`Target::key`].
    pub async fn for_several_nodes(
        self,
        cluster: &str,
        keys: &[String],
        since: Timestamp,
    ) -> Result<Vec<RequestId>> {
        // See `helm_changes_ended_since` for the 40 days.
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "/* request.several */ select {LISTED_ROW} from request r
             where cluster = $1 and created_at > $2::timestamptz - interval '40 days'
               and (updated_at >= $2 or expires_at is not null)
               and kind = 'Node' and name ~ '[,=!(]' and not dry_run
             order by created_at desc limit {MAX_FOR_SEVERAL}"
        )));
        let rows = query.bind(cluster).bind(utc(since)).fetch_all(&self.pool).await;
        let rows: Vec<RequestRow> = rows.map_err(sql("list requests for several nodes"))?;
        let mut found = Vec::new();
        for row in rows {
            let Some(request) = self.listed_request(row).await? else { continue };
            if single_targets(&request).is_some_and(|nodes| nodes.iter().any(|node| keys.contains(node))) {
                found.push(request.id);
            }
        }
        Ok(found)
    }

    /// Returns the changes of Helm releases that ended after a time, oldest first, with the
    /// outlines of their plans.
    pub async fn helm_changes_ended_since(self, since: Timestamp) -> Result<Vec<Request>> {
        // Skip requests that were created more than 40 days before `since`. They have ended
        // earlier, because a request waits at most 31 days for its planned start, plus some days
        // for a freeze.
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "/* request.ended */ select {LISTED_ROW} from request r
             where action in ('helm-install', 'helm-upgrade')
               and created_at > $1::timestamptz - interval '40 days' and updated_at >= $1
               and state not in ('planned', 'awaiting', 'approved', 'running', 'verifying')
             order by id"
        )));
        let rows = query.bind(utc(since)).fetch_all(&self.pool).await;
        let rows: Vec<RequestRow> = rows.map_err(sql("list requests that have ended"))?;
        let mut changes = Vec::new();
        for row in rows {
            changes.extend(self.listed_request(row).await?);
        }
        Ok(changes)
    }

    /// Returns up to 10,000 pipeline approvals whose callback is pending: they ended after `since`
    /// and have no audit entry `callback.posted`. The list alternates between requesters, and
    /// starts with each requester's latest decision.
    /// Does not check signatures.
    pub async fn pending_callbacks(self, since: Timestamp) -> Result<Vec<RequestId>> {
        // See `helm_changes_ended_since` for the 40 days.
        let query = sqlx::query_scalar!(
            r#"/* request.callbacks */ select id as "id!" from request r
               where action = 'external' and has_callback
                 and created_at > $1::timestamptz - interval '40 days' and updated_at >= $1
                 and state not in ('planned', 'awaiting', 'approved', 'running', 'verifying')
                 and not exists (select from entry e where e.request = r.id and e.kind = 'callback.posted' offset 0)
               order by row_number() over (partition by person order by updated_at desc), id limit 10000"#,
            utc(since)
        );
        let ids = query.fetch_all(&self.pool).await.map_err(sql("list pending callbacks"))?;
        Ok(ids.into_iter().map(RequestId).collect())
    }

    /// Counts requests for the caps of the policy. Ignores dry runs. Also ignores forged requests
    /// with a future time, which would count for ever. `action` is [`model::Ask::judged_action`].
    pub async fn activity(
        self,
        person: &Person,
        action: &str,
        target: &Target,
        counted: CountSelection,
        now: Timestamp,
    ) -> Result<Activity> {
        // Make PostgreSQL skip the counts that the caller does not need, with limit 0 or a false
        // condition. Stop the other counts at 10,000, because no cap is higher.
        let most = |wanted: bool| if wanted { 10_000 } else { 0 };
        // A target can name several objects, as in `node/a,b`.
        let names = target.name.split(',').chain([target.name.as_str()]);
        let keys: Vec<String> =
            names.map(|name| Target { name: name.into(), ..target.clone() }.key()).collect();
        let query = sqlx::query!(
            r#"select
                (select count(*) from (select from request
                    where person = $1 and created_at > $5
                      and created_at < $5::timestamptz + interval '2 hours' and not dry_run limit $6) c) as "person_last_hour!",
                (select count(*) from (select from request
                    where cluster = $3 and action in ($2, 'undo') and created_at > $5
                      and (action = $2 or parameters ->> 'reverses' = $2)
                      and created_at < $5::timestamptz + interval '2 hours' and not dry_run limit $7) c) as "action_last_hour!",
                (select count(*) from (select from request
                    where cluster = $3 and created_at > $5
                      and created_at < $5::timestamptz + interval '2 hours' and not dry_run limit $8) c) as "cluster_last_hour!",
                running.person as "person_running!", running.action as "action_running!", running.cluster as "cluster_running!",
                coalesce(
                    (select request from run where (target = any($4) or targets && $4)
                         and started_at is not null and ended_at is null and not frees_target limit 1),
                    (select request from run where (target = any($4) or targets && $4)
                         and started_at is null and ended_at is null and waits_for is null
                     order by queued_at limit 1)) as target_busy
               from (select count(*) filter (where person = $1) as person,
                            count(*) filter (where cluster = $3
                                and (action = $2 or action = 'undo' and parameters ->> 'reverses' = $2)) as action,
                            count(*) filter (where cluster = $3) as cluster
                     from request join run on run.request = request.id
                     where $9 and run.ended_at is null and run.waits_for is null) running"#,
            person.0,
            action,
            target.cluster,
            &keys,
            utc(now - SignedDuration::from_hours(1)),
            most(counted.person_last_hour),
            most(counted.action_last_hour),
            most(counted.cluster_last_hour),
            counted.running
        );
        let counts = query.fetch_one(&self.pool).await.map_err(sql("count open requests"))?;
        Ok(Activity {
            person_last_hour: counts.person_last_hour as u32,
            action_last_hour: counts.action_last_hour as u32,
            cluster_last_hour: counts.cluster_last_hour as u32,
            person_running: counts.person_running as u32,
            action_running: counts.action_running as u32,
            cluster_running: counts.cluster_running as u32,
            target_busy: counts.target_busy.map(RequestId),
        })
    }
}

/// Returns a query for [`ViewRow`]s. `request` is the expression for the request `r`.
fn select_views(request: &'static str, condition: &'static str) -> AssertSqlSafe<String> {
    AssertSqlSafe(format!(
        "select r.created_at, {request} as request, u as run,
            array(select v from vote v where v.request = r.id and v.revision = r.revision order by v.at) as votes,
            array(select s from step s where s.run = u.id order by s.phase, s.index) as steps,
            (select p from pull_request p where p.request = r.id) as pull,
            (select t from temporary_change t where t.run = u.id) as temporary_change,
            array(select row(x.relation, x.other) from related_request x
                where x.request = r.id order by x.other desc limit 20) as related
         from request r left join run u on u.request = r.id and u.revision = r.revision
         where {condition}"
    ))
}

/// Narrows a query for open requests, because the state has no index. Otherwise Postgres would read
/// all ended requests. Each run makes such queries, so they must not read the whole queue either.
fn only_open(query: &mut QueryBuilder<Postgres>, filter: &RequestFilter) {
    query.push(
        " and id = any(array(select request from run where ended_at is null and started_at is not null",
    );
    if filter.states.iter().any(|state| matches!(state, RequestState::Awaiting | RequestState::Approved)) {
        query.push(" union select id from request where expires_at is not null");
        if let [target] = filter.targets.as_slice() {
            query.push(" and target = ").push_bind(target);
        }
    }
    query.push("))");
}
