//! Typed rows. A statement selects a whole row as one value, as in `select r from request r`, and
//! [`row!`] defines a struct that takes its columns by name. So one statement can return a request
//! with its run, votes and steps.
//!
//! A row that does not decode fails its whole statement. So the fields accept everything that their
//! columns can contain, and callers parse names and documents afterwards.

use super::error::corrupt;
use super::rows::without_nul;
use crate::Result;
use serde::Serialize;
use sqlx::error::BoxDynError;
use sqlx::postgres::types::PgRecordDecoder;
use sqlx::postgres::{PgRow, PgTypeInfo, PgTypeKind, PgValue, PgValueRef};
use sqlx::{Column, Decode, Postgres, Row, Type, Value, ValueRef};
use std::sync::Arc;

/// The columns of one row, with their names.
pub(crate) struct Record {
    columns: Arc<[(String, PgTypeInfo)]>,
    values: Vec<PgValue>,
}

pub(crate) trait FromRecord: Sized {
    fn from_record(record: &Record) -> sqlx::Result<Self>;
}

impl Record {
    /// Reads a value whose type is a table.
    pub fn decode(value: PgValueRef<'_>) -> Result<Record, BoxDynError> {
        let PgTypeKind::Composite(columns) = value.type_info().kind().clone() else {
            return Err("the value is no row of a table".into());
        };
        let mut decoder = PgRecordDecoder::new(value)?;
        let mut values = Vec::with_capacity(columns.len());
        for _ in 0..columns.len() {
            values.push(decoder.try_decode::<AnyColumn>()?.0);
        }
        Ok(Record { columns, values })
    }

    pub fn of_row(row: &PgRow) -> sqlx::Result<Record> {
        let columns = row.columns().iter().map(|one| (one.name().to_string(), one.type_info().clone()));
        let values = (0..row.len()).map(|at| Ok(ValueRef::to_owned(&row.try_get_raw(at)?)));
        Ok(Record { columns: columns.collect(), values: values.collect::<sqlx::Result<_>>()? })
    }

    pub fn get<T: for<'r> Decode<'r, Postgres> + Type<Postgres>>(&self, name: &str) -> sqlx::Result<T> {
        self.column(name)?.try_decode()
    }

    pub fn column(&self, name: &str) -> sqlx::Result<&PgValue> {
        let place = self.columns.iter().position(|(known, _)| known == name);
        place.map(|place| &self.values[place]).ok_or_else(|| sqlx::Error::ColumnNotFound(name.into()))
    }
}

struct AnyColumn(PgValue);

impl Type<Postgres> for AnyColumn {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_name("unknown")
    }

    fn compatible(_: &PgTypeInfo) -> bool {
        true
    }
}

impl Decode<'_, Postgres> for AnyColumn {
    fn decode(value: PgValueRef<'_>) -> Result<AnyColumn, BoxDynError> {
        Ok(AnyColumn(ValueRef::to_owned(&value)))
    }
}

/// The exact text of a JSON column, which a signature can cover.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct JsonText(pub String);

impl JsonText {
    /// Never fails for the stored types of `model`, because the keys of their maps are strings.
    pub fn of(value: &impl Serialize) -> JsonText {
        JsonText(serde_json::to_string(value).unwrap_or_default())
    }

    /// Like [`JsonText::of`], for a column in which SQL looks up fields.
    pub fn without_nul(value: &impl Serialize) -> Result<JsonText> {
        let text = serde_json::to_string(value).map_err(|error| corrupt("write a document", error))?;
        Ok(JsonText(without_nul(&text)))
    }
}

impl Type<Postgres> for JsonText {
    fn type_info() -> PgTypeInfo {
        <serde_json::Value as Type<Postgres>>::type_info()
    }

    fn compatible(column: &PgTypeInfo) -> bool {
        <serde_json::Value as Type<Postgres>>::compatible(column)
    }
}

impl Decode<'_, Postgres> for JsonText {
    fn decode(value: PgValueRef<'_>) -> Result<JsonText, BoxDynError> {
        // The binary format of `jsonb` begins with its version.
        Ok(JsonText(value.as_str()?.trim_start_matches('\u{1}').into()))
    }
}

/// Defines a struct with a field for each column that it needs. The fields after `with` are
/// structs that take their columns from the same row.
macro_rules! row {
    (
        $(#[$meta:meta])*
        $vis:vis struct $name:ident { $($(#[$doc:meta])* $column_vis:vis $column:ident: $type:ty,)* }
        $(with { $($(#[$part_doc:meta])* $part_vis:vis $part:ident: $part_type:ty,)+ })?
    ) => {
        $(#[$meta])*
        #[derive(Debug)]
        $vis struct $name {
            $($(#[$doc])* $column_vis $column: $type,)*
            $($($(#[$part_doc])* $part_vis $part: $part_type,)+)?
        }

        impl $crate::database::record::FromRecord for $name {
            fn from_record(record: &$crate::database::record::Record) -> sqlx::Result<Self> {
                Ok($name {
                    $($column: record.get(stringify!($column))?,)*
                    $($($part: $crate::database::record::FromRecord::from_record(record)?,)+)?
                })
            }
        }

        $crate::database::record::decode_from_record!([] $name);
    };
}

/// Lets sqlx decode a [`FromRecord`] type, and arrays of it. The brackets hold its generics.
macro_rules! decode_from_record {
    ([$($generics:tt)*] $type:ty) => {
        impl<$($generics)*> sqlx::Type<sqlx::Postgres> for $type {
            fn type_info() -> sqlx::postgres::PgTypeInfo {
                sqlx::postgres::PgTypeInfo::with_name("record")
            }

            fn compatible(_: &sqlx::postgres::PgTypeInfo) -> bool {
                true
            }
        }

        impl<$($generics)*> sqlx::postgres::PgHasArrayType for $type {
            fn array_type_info() -> sqlx::postgres::PgTypeInfo {
                sqlx::postgres::PgTypeInfo::array_of("record")
            }

            fn array_compatible(_: &sqlx::postgres::PgTypeInfo) -> bool {
                true
            }
        }

        impl<$($generics)*> sqlx::Decode<'_, sqlx::Postgres> for $type {
            fn decode(value: sqlx::postgres::PgValueRef<'_>) -> std::result::Result<Self, sqlx::error::BoxDynError> {
                let record = $crate::database::record::Record::decode(value)?;
                Ok($crate::database::record::FromRecord::from_record(&record)?)
            }
        }
    };
}

pub(crate) use {decode_from_record, row};
