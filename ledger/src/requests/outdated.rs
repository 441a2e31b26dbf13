//! Waiting requests whose plan has an older form, after a conversion of the stored format. Such a
//! request gets no run until it has a new plan.

use super::change::{queue_run, record, write_state};
use super::request_row::RequestRow;
use crate::database::connection::DbConnection;
use crate::database::error::corrupt;
use crate::runs::encrypted_plan;
use crate::runs::lock::lock_request;
use crate::runs::run::write_new_plan;
use crate::{Replan, Requests, Result, sql};
use jiff::Timestamp;
use model::{Encrypted, Request, RequestId, RequestState, entry_kind};
use serde_json::{Value, json};

const REPLACE: &str = "replace an outdated plan";
const NO_NEW_PLAN: &str =
    "Petrel was upgraded, and cannot plan this request again. Repeat the command to see why.";

/// A waiting request that needs a new plan.
#[derive(Clone, Debug)]
pub struct OutdatedRequest {
    pub request: Request,
    /// The parameters with their secrets and files. `None` if Petrel cannot decrypt them.
    pub parameters: Option<Value>,
}

impl Requests<'_> {
    /// Lists the requests that need a new plan, oldest first.
    pub async fn outdated(self) -> Result<Vec<OutdatedRequest>> {
        let query = sqlx::query!(
            r#"select r as "request!: RequestRow", p.key, p.plan
               from outdated_plan o join request r on r.id = o.request
                   join encrypted_plan p on p.request = r.id and p.revision = r.revision
               order by r.created_at"#
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list outdated plans"))?;
        let open = |request: Request, encrypted| OutdatedRequest {
            parameters: encrypted_plan::parameters(&self.keys, &request, &encrypted),
            request,
        };
        let rows = rows.into_iter().map(|row| (row.request, Encrypted { key: row.key, bytes: row.plan }));
        Ok(rows.filter_map(|(row, encrypted)| Some(open(row.request(&self)?, encrypted))).collect())
    }

    /// Gives an outdated request its next revision, for which earlier votes do not count (G3).
    /// Without a new plan, the request expires. Does nothing if another replica was faster.
    pub async fn replace_outdated(
        self,
        id: RequestId,
        new: Option<Replan<'_>>,
        now: Timestamp,
    ) -> Result<()> {
        let db_error = sql(REPLACE);
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(old) = lock_request(&mut tx, &self, id).await? else { return Ok(()) };
        let query = sqlx::query_scalar!("select request from outdated_plan where request = $1", id.0);
        let is_outdated = query.fetch_optional(&mut *tx).await.map_err(db_error)?.is_some();
        // Only a request that waits has an expiry.
        let Some(expires_at) = old.expires_at.filter(|_| is_outdated) else { return Ok(()) };
        let request = match new.filter(|_| now < expires_at) {
            Some(new) => self.store_next_revision(&mut tx, old, new, now).await?,
            None => expire(&mut tx, old, now).await?,
        };
        let query = sqlx::query!("delete from outdated_plan where request = $1", id.0);
        query.execute(&mut *tx).await.map_err(db_error)?;
        queue_run(&mut tx, &self.keys, &request, None).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        Ok(())
    }

    async fn store_next_revision(
        self,
        tx: &mut DbConnection,
        old: Request,
        Replan { plan, masked, decision, policy, cluster_labels }: Replan<'_>,
        now: Timestamp,
    ) -> Result<Request> {
        let was = old.digest;
        // The rules are those for a plan that changes between the claim and the first step.
        let mut request = Request { state: RequestState::Running, ..old }
            .replan(masked.clone(), decision.clone(), policy.into(), now)
            .map_err(|refusal| corrupt(REPLACE, refusal))?;
        request.ask.cluster_labels = Some(cluster_labels.clone());
        write_new_plan(tx, &self.keys, &request).await?;
        encrypted_plan::store(tx, &self.keys, &request, plan).await?;
        let body = json!({
            "revision": request.revision, "was": was, "digest": request.digest, "summary": request.plan.summary,
            "decision": request.decision, "policy": request.policy, "state": request.state,
        });
        record(tx, request.id, entry_kind::REQUEST_REPLANNED, "petrel", body, now).await?;
        // The trigger that writes notices covers neither case.
        let query = sqlx::query!(
            "insert into notice (request, revision, kind)
             select id, revision, case state when 'awaiting' then 'approvals' else 'result' end
             from request where id = $1 and state <> 'approved' on conflict do nothing",
            request.id.0
        );
        query.execute(tx).await.map_err(sql(REPLACE))?;
        Ok(request)
    }
}

async fn expire(tx: &mut DbConnection, old: Request, now: Timestamp) -> Result<Request> {
    let (state, note) = (RequestState::Expired, Some(NO_NEW_PLAN.into()));
    let request =
        Request { state, note, expires_at: None, updated_at: model::to_the_microsecond(now), ..old };
    write_state(tx, &request).await?;
    record(tx, request.id, entry_kind::REQUEST_EXPIRED, "petrel", json!({"note": request.note}), now).await?;
    Ok(request)
}
