//! Gives the documents of format 3 their present form. Each concept has a file with its rules.

mod cancellation;
mod cause;

use super::rule::{Rule, apply, document};
use crate::Result;
use model::Keys;
use serde_json::{Value, json};
use sqlx::PgConnection;

const RULES: &[&[Rule]] = &[
    &[("request", "plan_signature", |row, _| Some(json!({"plan": plan(document(row, "plan")?)})))],
    cancellation::RULES,
    cause::RULES,
];

/// The rules for plans. They are apart, because a plan of format 1 needs them before it is masked.
const PLAN_RULES: &[fn(&mut Value)] = &[];

pub(super) async fn rewrite(tx: &mut PgConnection, keys: &Keys, mark: &str) -> Result<()> {
    apply(tx, &RULES.concat(), keys, mark).await
}

pub(super) fn plan(mut plan: Value) -> Value {
    for rule in PLAN_RULES {
        rule(&mut plan);
    }
    plan
}
