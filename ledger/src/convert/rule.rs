//! Rules that rewrite the documents of marked rows. A rule works on plain JSON, and leaves a document
//! that already has its form.

use super::rows::update_rows;
use crate::Result;
use crate::database::record::{JsonText, Record};
use crate::database::rows::read;
use model::Keys;
use serde_json::Value;
use sqlx::PgConnection;

/// A table, the column of the signature that covers the changed columns, and a function. It returns
/// the new columns of a row, always with the same keys, or `None` to keep the row.
pub(super) type Rule = (&'static str, &'static str, fn(&Record, &Keys) -> Option<Value>);

pub(super) async fn apply(tx: &mut PgConnection, rules: &[Rule], keys: &Keys, mark: &str) -> Result<()> {
    for &(table, signature, rule) in rules {
        update_rows(tx, table, &format!("{signature} = '{mark}'"), |row| Ok(rule(row, keys))).await?;
    }
    Ok(())
}

pub(super) fn document(row: &Record, column: &str) -> Option<Value> {
    read(&row.get::<JsonText>(column).ok()?.0).ok()
}

pub(super) fn rename(object: &mut Value, old: &str, new: &str) {
    if let Some(value) = object.as_object_mut().and_then(|fields| fields.remove(old)) {
        object[new] = value;
    }
}

/// Adds a field that older documents lack.
pub(super) fn fill(object: &mut Value, key: &str, value: Value) {
    if let Some(fields) = object.as_object_mut() {
        fields.entry(key).or_insert(value);
    }
}
