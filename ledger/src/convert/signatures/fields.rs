//! Builds the JSON that an old signature covers from the columns of its row.

use crate::database::record::{JsonText, Record};
use crate::database::time::{Time, micros};
use jiff::Timestamp;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use sqlx::{TypeInfo, Value as _};
use uuid::Uuid;

/// JSON that keeps the order of its keys.
pub(super) enum Fields {
    One(Value),
    List(Vec<Fields>),
    Object(Vec<(&'static str, Value)>),
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Fields::One(value) => value.serialize(serializer),
            Fields::List(items) => serializer.collect_seq(items),
            Fields::Object(fields) => serializer.collect_map(fields.iter().map(|(key, value)| (key, value))),
        }
    }
}

pub(super) fn field(row: &Record, column: &str) -> sqlx::Result<Fields> {
    value(row, column).map(Fields::One)
}

pub(super) fn list(row: &Record, columns: &str) -> sqlx::Result<Fields> {
    columns.split_whitespace().map(|column| field(row, column)).collect::<sqlx::Result<_>>().map(Fields::List)
}

/// `key=column` names a key that differs from its column. `column?` is left out if it is null.
pub(super) fn object(row: &Record, columns: &'static str) -> sqlx::Result<Fields> {
    let mut fields = Vec::new();
    for word in columns.split_whitespace() {
        let column = word.split_once('=').map_or(word, |(_, column)| column);
        let value = value(row, column.trim_end_matches('?'))?;
        if !(word.ends_with('?') && value.is_null()) {
            fields.push((word.split(['=', ':', '?']).next().unwrap_or(word), value));
        }
    }
    Ok(Fields::Object(fields))
}

/// Appends an item to a list.
pub(super) fn then(list: sqlx::Result<Fields>, item: sqlx::Result<Fields>) -> sqlx::Result<Fields> {
    let mut items = match list? {
        Fields::List(items) => items,
        other => vec![other],
    };
    items.push(item?);
    Ok(Fields::List(items))
}

pub(super) fn with_document(row: &Record, columns: &str, document: &str) -> sqlx::Result<Fields> {
    Ok(Fields::List(vec![list(row, columns)?, field(row, document)?]))
}

/// Returns a column as it was signed: a time in microseconds, bytes in hex, JSON as its text.
/// `column:form` selects another form.
fn value(row: &Record, column: &str) -> sqlx::Result<Value> {
    let (name, form) = column.split_once(':').unwrap_or((column, ""));
    let value = match row.column(name)?.type_info().name() {
        "UUID" => json!(row.get::<Option<Uuid>>(name)?),
        "BOOL" => json!(row.get::<Option<bool>>(name)?),
        "INT2" => json!(row.get::<Option<i16>>(name)?),
        "INT4" => json!(row.get::<Option<i32>>(name)?),
        "INT8" => json!(row.get::<Option<i64>>(name)?),
        "TIMESTAMPTZ" => json!(row.get::<Option<Time>>(name)?),
        "BYTEA" => json!(row.get::<Option<Vec<u8>>>(name)?.map(hex::encode)),
        "JSON" => json!(row.get::<Option<JsonText>>(name)?),
        "TEXT[]" => json!(row.get::<Option<Vec<String>>>(name)?),
        _ => json!(row.get::<Option<String>>(name)?),
    };
    Ok(match form {
        "text" => value.to_string().into(),
        "bytes" => json!(row.get::<Option<Vec<u8>>>(name)?),
        "time" => json!(row.get::<Time>(name)?.get()),
        "hash" => hex::encode(Sha256::digest(value.as_str().unwrap_or_default())).into(),
        "or_min" if value.is_null() => micros(Timestamp::MIN).into(),
        "or_null" if value.is_null() => "null".into(),
        _ => value,
    })
}
