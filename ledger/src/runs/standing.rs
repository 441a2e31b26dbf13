//! The records of standing plans. The success of a request starts its plans, in the same
//! transaction. Afterwards only the holder of a lease writes them, together with the audit log.

use crate::audit::entry_body::body_text;
use crate::database::connection::DbConnection;
use crate::database::record::{JsonText, row};
use crate::database::time::{Time, utc};
use crate::replicas::lease::lock_lease;
use crate::signed::{Document, Signed};
use crate::{Lease, Ledger, Result, StandingPlans, sql};
use jiff::Timestamp;
use model::{ActivePlan, PlanProgress, PlanTerms, Request, RequestId, StandingPlan, StandingTerms, Target};
use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

row! {
    #[derive(Serialize)]
    pub(crate) struct StandingColumns {
        request: Uuid,
        workload: String,
        cluster: String,
        began_at: Time,
        terms: JsonText,
        state: JsonText,
        ended_at: Option<Time>,
    }
}

impl Document for StandingColumns {
    const KIND: &str = "standing plan";
    const TABLE: &str = "standing_plan";

    fn name(&self) -> String {
        format!("of request {}", RequestId(self.request))
    }
}

/// The column `state`.
#[derive(Serialize)]
struct StoredPlanState<'a, S> {
    #[serde(flatten)]
    state: &'a S,
    #[serde(flatten)]
    progress: &'a PlanProgress,
}

impl StandingColumns {
    fn of<T: PlanTerms>(plan: &ActivePlan<T>, ended_at: Option<Timestamp>) -> StandingColumns {
        StandingColumns {
            request: plan.request.0,
            workload: plan.target().key(),
            cluster: plan.cluster.clone(),
            began_at: Time::of(plan.began_at),
            terms: JsonText::of(&plan.terms),
            state: JsonText::of(&StoredPlanState { state: &plan.state, progress: &plan.progress }),
            ended_at: ended_at.map(Time::of),
        }
    }

    fn open(self, ledger: &Ledger) -> Option<StandingPlan> {
        match ledger.parse_or_ignore::<StandingTerms>(Self::KIND, &self.terms.0)? {
            StandingTerms::Pods(terms) => self.open_with(ledger, terms),
            StandingTerms::Pool(terms) => self.open_with(ledger, terms),
        }
    }

    fn open_with<T: PlanTerms>(self, ledger: &Ledger, terms: T) -> Option<StandingPlan> {
        Some(T::any(ActivePlan {
            request: RequestId(self.request),
            cluster: self.cluster,
            began_at: self.began_at.get(),
            terms,
            state: ledger.parse_or_ignore(Self::KIND, &self.state.0)?,
            progress: ledger.parse_or_ignore(Self::KIND, &self.state.0)?,
        }))
    }
}

/// What the audit log says about a change of a standing plan.
#[derive(Clone, Debug)]
pub struct StandingEntry {
    pub kind: &'static str,
    /// A JSON object.
    pub body: Value,
}

impl StandingPlans<'_> {
    /// Returns the names of the clusters that have active plans.
    pub async fn clusters(self) -> Result<Vec<String>> {
        let query = sqlx::query_scalar!("select distinct cluster from standing_plan where ended_at is null");
        query.fetch_all(&self.pool).await.map_err(sql("find the clusters with standing plans"))
    }

    /// Lists the active plans of one cluster or of all clusters, oldest first.
    pub async fn active(self, cluster: Option<&str>) -> Result<Vec<StandingPlan>> {
        let query = sqlx::query_scalar!(
            r#"select s as "columns!: Signed<StandingColumns>" from standing_plan s
               where ended_at is null and ($1::text is null or cluster = $1) order by began_at"#,
            cluster
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list standing plans"))?;
        Ok(self.verified(rows).into_iter().filter_map(|columns| columns.open(&self)).collect())
    }

    /// Returns the newest active plan of a workload or a pool.
    pub async fn of_workload(self, workload: &Target) -> Result<Option<StandingPlan>> {
        let query = sqlx::query_scalar!(
            r#"select s as "columns!: Signed<StandingColumns>" from standing_plan s
               where ended_at is null and cluster = $1 and workload = $2 order by began_at desc"#,
            workload.cluster,
            workload.key()
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read a standing plan"))?;
        Ok(self.verified(rows).into_iter().find_map(|columns| columns.open(&self)))
    }

    pub async fn store<T: PlanTerms>(
        self,
        lease: &Lease,
        plan: &ActivePlan<T>,
        entry: Option<StandingEntry>,
        now: Timestamp,
    ) -> Result<()> {
        self.write_as_holder(lease, plan, None, entry, now).await
    }

    /// Stores the intent of a step in the audit log, if this replica has the lease (G5, G10). The step
    /// is `intended`, or the way back of a plan that ends. Returns false if the approval does not
    /// cover the step (G3), and during a hold.
    pub async fn intend_step<T: PlanTerms>(
        self,
        lease: &Lease,
        plan: &ActivePlan<T>,
        now: Timestamp,
    ) -> Result<bool> {
        let entry = match (T::covered_step(plan), &plan.progress.ending) {
            (_, Some(why)) => {
                let body = json!({"why": why, "to": T::way_back(&plan.state)});
                StandingEntry { kind: "plan.giving_back", body }
            }
            (Some([from, to]), None) => {
                StandingEntry { kind: "plan.step", body: json!({"from": from, "to": to}) }
            }
            (None, None) => return Ok(false),
        };
        if self.replicas().hold().await?.is_some() {
            return Ok(false);
        }
        self.write_as_holder(lease, plan, None, Some(entry), now).await.map(|()| true)
    }

    /// Ends a plan that has nothing more to give back.
    pub async fn end<T: PlanTerms>(self, lease: &Lease, plan: &ActivePlan<T>, now: Timestamp) -> Result<()> {
        let entry = StandingEntry { kind: "plan.ended", body: json!({"why": plan.progress.ending}) };
        self.write_as_holder(lease, plan, Some(now), Some(entry), now).await
    }

    async fn write_as_holder<T: PlanTerms>(
        self,
        lease: &Lease,
        plan: &ActivePlan<T>,
        ended_at: Option<Timestamp>,
        entry: Option<StandingEntry>,
        now: Timestamp,
    ) -> Result<()> {
        let db_error = sql("store a standing plan");
        let mut tx = self.begin().await.map_err(db_error)?;
        lock_lease(&mut tx, lease).await?;
        write(&mut tx, &self, plan, ended_at).await?;
        if let Some(entry) = entry {
            record(&mut tx, plan, entry, now).await?;
        }
        tx.commit().await.map_err(db_error)
    }
}

/// Starts the standing plans of a locked request that has just succeeded.
pub(crate) async fn begin(tx: &mut DbConnection, ledger: &Ledger, request: &Request) -> Result<()> {
    for terms in &request.plan.flow.standing {
        match terms.clone() {
            StandingTerms::Pods(terms) => begin_one(tx, ledger, request, terms).await?,
            StandingTerms::Pool(terms) => begin_one(tx, ledger, request, terms).await?,
        }
    }
    Ok(())
}

async fn begin_one<T: PlanTerms>(
    tx: &mut DbConnection,
    ledger: &Ledger,
    request: &Request,
    terms: T,
) -> Result<()> {
    let entry = StandingEntry { kind: "plan.begun", body: json!({"terms": terms}) };
    let plan = ActivePlan::begin(request.id, &request.plan.target.cluster, terms, request.updated_at);
    write(tx, ledger, &plan, None).await?;
    record(tx, &plan, entry, request.updated_at).await
}

async fn write<T: PlanTerms>(
    tx: &mut DbConnection,
    ledger: &Ledger,
    plan: &ActivePlan<T>,
    ended_at: Option<Timestamp>,
) -> Result<()> {
    let columns = StandingColumns::of(plan, ended_at);
    let query = sqlx::query!(
        "/* standing.write */ insert into standing_plan
             (request, workload, cluster, began_at, terms, state, ended_at, signature)
         values ($1, $2, $3, $4, $5::text::json, $6::text::json, $7, $8)
         on conflict (request, workload) do update
         set terms = excluded.terms, state = excluded.state, ended_at = excluded.ended_at,
             signature = excluded.signature",
        columns.request,
        columns.workload,
        columns.cluster,
        columns.began_at.0,
        columns.terms.0.as_str(),
        columns.state.0.as_str(),
        columns.ended_at.map(|at| at.0),
        columns.sign(&ledger.keys)
    );
    query.execute(tx).await.map(drop).map_err(sql("write a standing plan"))
}

/// Writes an entry without redrawing the request's card, because a plan has hundreds a day.
async fn record<T: PlanTerms>(
    tx: &mut DbConnection,
    plan: &ActivePlan<T>,
    StandingEntry { kind, mut body }: StandingEntry,
    now: Timestamp,
) -> Result<()> {
    body["workload"] = plan.target().key().into();
    let query = sqlx::query!(
        "insert into entry (at, kind, actor, request, body) values ($1, $2, 'petrel', $3, $4::text::json)",
        utc(now),
        kind,
        plan.request.0,
        body_text(&body)
    );
    query.execute(tx).await.map(drop).map_err(sql("record a change of a standing plan"))
}
