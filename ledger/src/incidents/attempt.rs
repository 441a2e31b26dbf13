//! Records whether a running healing counts towards the hourly limits.

use super::rows::AttemptRow;
use crate::database::record::JsonText;
use crate::signed::Document;
use crate::{Incidents, Result, sql};
use model::RequestId;
use model::incident::HealingAttempt;

impl Incidents<'_> {
    /// Replaces the running healing whose first request is `id`. A crash of the database can lose an
    /// exemption, which only leaves the limits stricter.
    pub async fn recount_attempt(self, id: RequestId, attempt: &HealingAttempt) -> Result<()> {
        let row = AttemptRow { id: id.0, doc: JsonText::of(attempt) };
        let query = sqlx::query!(
            "/* incident.recount */ update attempt set doc = $2::text::json, signature = $3
             where id = $1 and ended_at is null
             returning case when $4 then set_config('synchronous_commit', 'off', true) end as durability",
            row.id,
            row.doc.0,
            row.sign(&self.keys),
            attempt.is_exempt
        );
        query.fetch_optional(&self.pool).await.map(drop).map_err(sql("count a healing"))
    }
}
