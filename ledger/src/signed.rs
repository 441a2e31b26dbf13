//! Signed rows: those that grant authority or state history, such as requests, votes and sessions.
//!
//! An attacker with the password of the serving role can write such rows, but cannot sign them,
//! because the key file is not in the database. Petrel ignores rows without a valid signature. A
//! signature covers the id of its row, so nobody can copy it to another row.

use crate::database::connection::DbConnection;
use crate::database::record::{FromRecord, Record, decode_from_record};
use crate::{Ledger, LedgerError, Result, sql};
use futures::TryStreamExt;
use model::Keys;
use serde::Serialize;
use serde_json::Value;
use sqlx::{AssertSqlSafe, PgExecutor};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::PoisonError;

/// Maximum number of ignored rows that a process remembers and logs.
const MAX_IGNORED: usize = 1_000;
/// Maximum length of an ignored row in the log, in characters.
const MAX_LOGGED_ROW_CHARS: usize = 200;

/// The columns of a row that one signature covers. The signature is a MAC of the kind and of the
/// fields that are not null, with their names. So a new optional field keeps all signatures valid.
/// Any other new field, and a new name, needs a conversion (`crate::convert`).
pub(crate) trait Document: FromRecord + Serialize + Send + Unpin + 'static {
    /// Separates the signatures of different documents, and names them in messages.
    const KIND: &str;
    const TABLE: &str;
    /// The column that holds the signature.
    const SIGNATURE: &str = "signature";
    /// An SQL condition for the rows of the table that have this document.
    const SCOPE: &str = "true";

    /// Identifies the row in messages.
    fn name(&self) -> String;

    /// Returns the signature to store with these columns.
    fn sign(&self, keys: &Keys) -> String {
        keys.sign(Self::KIND, &signed_fields(self))
    }
}

/// Returns the fields that are not null, sorted by name.
fn signed_fields(document: &impl Serialize) -> Vec<(String, Value)> {
    let Ok(Value::Object(fields)) = serde_json::to_value(document) else {
        unreachable!("a document is a struct of strings, numbers and lists")
    };
    let mut fields: Vec<_> = fields.into_iter().filter(|(_, value)| !value.is_null()).collect();
    fields.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    fields
}

/// A document and its signature, as the database returned them.
#[derive(Debug)]
pub(crate) struct Signed<T> {
    document: T,
    signature: Option<String>,
}

impl<T: Document> Signed<T> {
    /// For statements that select single columns, because the whole row is large.
    pub fn stored(document: T, signature: Option<String>) -> Signed<T> {
        Signed { document, signature }
    }

    /// Returns the document if Petrel signed it. Otherwise logs and counts the row.
    pub fn verify(self, ledger: &Ledger) -> Option<T> {
        if ledger.keys.verify(T::KIND, &signed_fields(&self.document), self.signature().unwrap_or_default()) {
            return Some(self.document);
        }
        ledger.ignore(&format!("{} {}", T::KIND, self.document.name()), "Petrel did not sign it");
        None
    }

    /// Like [`Signed::verify`], for a document that counts only if the row has a signature.
    pub fn verify_if_signed(self, ledger: &Ledger) -> Option<T> {
        self.signature.is_some().then(|| self.verify(ledger)).flatten()
    }

    /// Returns columns that may be forged, for example to end or skip their row.
    pub fn unverified(&self) -> &T {
        &self.document
    }

    pub fn signature(&self) -> Option<&str> {
        self.signature.as_deref()
    }

    /// Whether the signature names a key that only the key file of another replica may have.
    pub fn needs_other_key(&self, keys: &Keys) -> bool {
        self.signature().is_some_and(|signature| !keys.has_key_of(signature))
    }
}

impl<T: Document> FromRecord for Signed<T> {
    fn from_record(record: &Record) -> sqlx::Result<Signed<T>> {
        Ok(Signed { document: T::from_record(record)?, signature: record.get(T::SIGNATURE)? })
    }
}

decode_from_record!([T: Document] Signed<T>);

/// See [`Ledger::check_keys`].
pub(crate) async fn check_keys(database: impl PgExecutor<'_>, keys: &Keys) -> Result<()> {
    // `not materialized` lets each search stop at its first match.
    let query = sqlx::query_scalar!(
        r#"with signed (signature) as not materialized (
                 select ask_signature from request
                 union all select signature from vote
                 union all select signature from incident
                 union all select signature from identity
                 union all select signature from passkey
                 union all select signature from session
                 union all select signature from inbox
                 union all select signature from object_version)
             select exists (select from signed where split_part(signature, ':', 1) = any ($1))
                 or not exists (select from signed where signature like '%:%') as "fits!""#,
        &keys.ids()[..]
    );
    let fits = query.fetch_one(database).await.map_err(sql("check the key file"))?;
    if fits { Ok(()) } else { Err(LedgerError::WrongKeys) }
}

impl Ledger {
    /// Fails if the database has signed rows, but none was signed with a key from this process's
    /// key file. One matching row is enough, so that forged rows cannot prevent Petrel from
    /// starting.
    pub async fn check_keys(&self) -> Result<()> {
        check_keys(&self.pool, &self.keys).await
    }

    /// Returns the documents that Petrel signed.
    pub(crate) fn verified<T: Document>(&self, rows: impl IntoIterator<Item = Signed<T>>) -> Vec<T> {
        rows.into_iter().filter_map(|row| row.verify(self)).collect()
    }

    /// Verifies all documents of one kind, for `petrel audit verify`.
    pub(crate) async fn verify_all<T: Document>(&self, mut conn: DbConnection) -> Result<()> {
        let select = format!("select t from {} t where {}", T::TABLE, T::SCOPE);
        let mut rows = sqlx::query_scalar::<_, Signed<T>>(AssertSqlSafe(select)).fetch(&mut conn);
        while let Some(row) = rows.try_next().await.map_err(sql("check the signatures of rows"))? {
            row.verify(self);
        }
        Ok(())
    }

    /// Records that Petrel ignores a row. Logs each row once.
    pub(crate) fn ignore(&self, row: &str, why: impl Display) {
        let row: String = row.chars().take(MAX_LOGGED_ROW_CHARS).collect();
        let mut ignored = self.ignored.lock().unwrap_or_else(PoisonError::into_inner);
        if ignored.len() < MAX_IGNORED && ignored.insert(row.clone(), why.to_string()).is_none() {
            // A forged row must not add its own lines to the log.
            let what = format!("{row}: {why}").replace(char::is_control, " ");
            tracing::error!(
                "ignored a row of the database: {what}. See \"Ignored rows\" in docs/operate/DATABASE.md"
            );
        }
    }

    /// Returns up to 1,000 rows that this process ignored as forged or unreadable, each with the
    /// reason.
    pub(crate) fn ignored_rows(&self) -> BTreeMap<String, String> {
        self.ignored.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Number of rows that this process ignored, at most 1,000.
    pub fn forged_rows(&self) -> u64 {
        self.ignored_rows().len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_optional_field_changes_a_signature_only_if_it_is_set() {
        #[derive(Serialize)]
        struct Old {
            id: u8,
            by: &'static str,
        }
        #[derive(Serialize)]
        struct New {
            by: &'static str,
            why: Option<&'static str>,
            id: u8,
        }
        let old = signed_fields(&Old { id: 1, by: "ann" });
        assert_eq!(signed_fields(&New { id: 1, by: "ann", why: None }), old);
        assert_ne!(signed_fields(&New { id: 1, by: "ann", why: Some("") }), old);
    }
}
