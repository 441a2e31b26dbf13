//! Records whether a running healing counts towards the hourly limits.

use super::rows::AttemptRow;
use crate::database::record::JsonText;
use crate::signed::{Document, Signed};
use crate::{Incidents, Result, sql};
use model::RequestId;
use model::incident::HealingAttempt;

impl Incidents<'_> {
    /// Sets [`HealingAttempt::is_exempt`] of the healing whose first request is `id`. Writes nothing
    /// if the healing has ended, or has no valid signature.
    pub async fn set_exempt(self, id: RequestId, is_exempt: bool) -> Result<()> {
        let db_error = sql("count a healing");
        let query = sqlx::query_scalar!(
            r#"select a as "attempt!: Signed<AttemptRow>" from attempt a where id = $1"#,
            id.0
        );
        let row = query.fetch_optional(&self.pool).await.map_err(db_error)?;
        let Some(attempt) = row.and_then(|row| AttemptRow::open(row, &self)) else { return Ok(()) };
        let row = AttemptRow { id: id.0, doc: JsonText::of(&HealingAttempt { is_exempt, ..attempt }) };
        let query = sqlx::query!(
            "update attempt set doc = $2::text::json, signature = $3 where id = $1 and ended_at is null",
            row.id,
            row.doc.0,
            row.sign(&self.keys)
        );
        query.execute(&self.pool).await.map(drop).map_err(db_error)
    }
}
