//! Encrypted plans, one for each revision of a request. Unlike the plan that people see, an
//! encrypted plan contains the secrets.

use crate::database::connection::DbConnection;
use crate::database::error::corrupt;
use crate::{Result, Runs, sql};
use jiff::Timestamp;
use model::{Encrypted, KeyError, Keys, Plan, Request, RequestId};
use std::collections::HashMap;

/// Encrypts the plan of a new revision. Returns `None` if the request can no longer run.
pub(crate) fn encrypt(keys: &Keys, request: &Request, plan: &Plan) -> Result<Option<Encrypted>> {
    if request.state.is_final() {
        return Ok(None);
    }
    let text = serde_json::to_vec(plan).map_err(|error| corrupt("write a plan", error))?;
    Ok(Some(keys.encrypt(&bound_to(request), &text)))
}

/// Stores the encrypted plan of a new revision if the request can still run. When the request ends,
/// the database trigger `request_over` deletes it.
pub(crate) async fn store(tx: &mut DbConnection, keys: &Keys, request: &Request, plan: &Plan) -> Result<()> {
    let Some(Encrypted { key, bytes }) = encrypt(keys, request, plan)? else { return Ok(()) };
    let query = sqlx::query!(
        "insert into encrypted_plan (request, revision, key, plan) values ($1, $2, $3, $4)",
        request.id.0,
        request.revision as i32,
        key,
        bytes
    );
    query.execute(tx).await.map(drop).map_err(sql("store a plan"))
}

/// Decrypts the approved plan. Fails if the plan was changed or belongs to another request.
pub(crate) fn decrypt(keys: &Keys, request: &Request, encrypted: &Encrypted) -> Result<Plan, KeyError> {
    let text = keys.decrypt(&bound_to(request), encrypted)?;
    let plan: Plan = serde_json::from_slice(&text).map_err(|_| KeyError::Forged)?;

    if plan.has_digest(&request.digest, keys) { Ok(plan) } else { Err(KeyError::Forged) }
}

/// Decrypts only the parameters, which a plan of any form has.
pub(crate) fn parameters(keys: &Keys, request: &Request, encrypted: &Encrypted) -> Option<serde_json::Value> {
    let text = keys.decrypt(&bound_to(request), encrypted).ok()?;
    serde_json::from_slice::<serde_json::Value>(&text).ok()?.get("parameters").cloned()
}

fn bound_to(request: &Request) -> String {
    format!("plan {}/{}", request.id, request.revision)
}

impl Runs<'_> {
    /// Lists the ids of keys that open runs need, but that this process's key file lacks. This
    /// process cannot execute these runs.
    pub async fn missing_keys(self) -> Result<Vec<String>> {
        let query = sqlx::query_scalar!(
            "select distinct p.key from run u join encrypted_plan p on p.request = u.request and p.revision = u.revision
             where u.ended_at is null and p.key <> all($1)",
            &self.keys.ids()[..]
        );
        query.fetch_all(&self.pool).await.map_err(sql("look for missing keys"))
    }

    /// Lists the requests, with their targets, whose queued run needs a key that this process
    /// lacks. Checks no signatures, so a target may be forged.
    pub async fn stranded_runs(self) -> Result<HashMap<RequestId, String>> {
        let query = sqlx::query!(
            "select u.request, u.target from run u join encrypted_plan p on p.request = u.request and p.revision = u.revision
             where u.ended_at is null and p.key <> all($1)
               and (u.lease_until < now() or u.lease_until is null and u.waits_for is null)",
            &self.keys.ids()[..]
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("look for runs without a key"))?;
        Ok(rows.into_iter().map(|row| (RequestId(row.request), row.target)).collect())
    }

    /// Ends a run for which no replica has the key. Otherwise it would block its target for ever.
    pub async fn end_stranded(self, id: RequestId, now: Timestamp) -> Result<()> {
        let because = "No replica has the key to decrypt this request's plan. Petrel undoes nothing. Check the target by hand.";
        self.end_forged(id, because, now).await.map(drop)
    }
}
