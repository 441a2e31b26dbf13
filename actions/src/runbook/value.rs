//! Converts evaluated formulas to the JSON values of steps.

use crate::catalogue::{PlanError, Result};
use model::{Formula, has_placeholder, no_value, placeholder};
use serde_json::Value;

pub const RESERVED_KEY_ERROR: &str = "a value contains the key '$', which runbooks cannot write";

/// Converts an evaluated formula to a value for a step. Fails if the value is missing.
/// Only a literal `null` may become null, because null in a patch deletes the field.
pub fn require_value(folded: Formula, formula: &Formula) -> Result<Value> {
    if folded == Formula::Value(Value::Null) && folded != *formula {
        return Err(PlanError::Invalid(no_value(formula)));
    }
    with_placeholders(folded)
}

/// Converts a formula to the JSON body of a step, with placeholders for live values. Refuses data
/// with the placeholder key `$`, so that no object in the cluster can inject a formula.
fn with_placeholders(formula: Formula) -> Result<Value> {
    match formula {
        Formula::Value(value) | Formula::Secret(value) if has_placeholder(&value) => {
            Err(PlanError::Invalid(RESERVED_KEY_ERROR.into()))
        }
        Formula::Value(value) => Ok(value),
        Formula::List(items) => items.into_iter().map(with_placeholders).collect(),
        Formula::Object(fields) => {
            let field = |(key, item): (String, Formula)| match key.as_str() {
                "$" => Err(PlanError::Invalid(RESERVED_KEY_ERROR.into())),
                _ => Ok((key, with_placeholders(item)?)),
            };
            fields.into_iter().map(field).collect()
        }
        live => Ok(placeholder(&live)),
    }
}
