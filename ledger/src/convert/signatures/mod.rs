//! Verifies the signatures of older formats. Each covers a kind and some JSON, in which the order of
//! keys counts. Questions and conditions of runs are missing, because no run is active during the
//! conversion.

mod fields;
mod format_2;
mod format_3;

use super::rows::update_rows;
use super::{CONVERT, OldFormat};
use crate::database::record::Record;
use crate::{LedgerError, Result, sql};
use fields::Fields;
use model::Keys;
use serde_json::json;
use sqlx::{AssertSqlSafe, Executor, PgConnection};

/// Table, column of the signature, kind, and signed fields.
type Signature = (&'static str, &'static str, &'static str, fn(&Record) -> sqlx::Result<Fields>);

fn signatures_of(format: OldFormat) -> &'static [Signature] {
    match format {
        OldFormat::UpToTwo => format_2::SIGNATURES,
        OldFormat::Three => format_3::SIGNATURES,
    }
}

/// Tables whose rows are short-lived, or come back by themselves.
const WITHOUT_HISTORY: &[&str] = &["inbox", "gateway_session", "link_offer", "session", "audit_position"];

/// Fails if a signature names a key that is not in `known`. Nobody could verify its row after the
/// conversion, not even with the key.
pub(super) async fn refuse_missing_keys(
    tx: &mut PgConnection,
    format: OldFormat,
    known: &[String],
) -> Result<()> {
    let lasting = signatures_of(format).iter().filter(|(table, ..)| !WITHOUT_HISTORY.contains(table));
    let signatures: Vec<String> =
        lasting.map(|(table, column, ..)| format!("select {column} from {table}")).collect();
    let select = format!(
        "select left(signature, 16), count(*) from ({}) as signed (signature)
         where signature ~ '^[0-9a-f]{{16}}:' and left(signature, 16) <> all ($1)
         group by 1 order by 2 desc, 1 limit 20",
        signatures.join(" union all ")
    );
    let query = sqlx::query_as::<_, (String, i64)>(AssertSqlSafe(select)).persistent(false).bind(known);
    let missing = query.fetch_all(tx).await.map_err(sql(CONVERT))?;
    if missing.is_empty() { Ok(()) } else { Err(LedgerError::MissingKeys(missing)) }
}

/// Replaces each valid signature by `mark`.
pub(super) async fn mark_valid(
    tx: &mut PgConnection,
    format: OldFormat,
    keys: &Keys,
    mark: &str,
) -> Result<()> {
    // In format 2, an approval covers the digest in the row of its request.
    let join = "alter table run add column approved bytea;
        update run set approved = r.digest from request r where (r.id, r.revision) = (run.request, run.revision)";
    if format == OldFormat::UpToTwo {
        tx.execute(join).await.map_err(sql(CONVERT))?;
    }
    for &(table, column, kind, fields) in signatures_of(format) {
        let mark_if_valid = |row: &Record| {
            let is_valid = keys.verify(kind, &fields(row)?, &row.get::<String>(column)?);
            Ok(is_valid.then(|| json!({column: mark})))
        };
        update_rows(tx, table, &format!("{column} <> ''"), mark_if_valid).await?;
    }
    tx.execute("alter table run drop column if exists approved").await.map(drop).map_err(sql(CONVERT))
}
