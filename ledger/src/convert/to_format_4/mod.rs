//! Gives the documents of format 3 their present form. Each concept has a file with its rules.

mod cancellation;
mod cause;

use super::rule::{Rule, apply};
use crate::Result;
use model::Keys;
use sqlx::PgConnection;

const RULES: &[&[Rule]] = &[cancellation::RULES, cause::RULES];

pub(super) async fn rewrite(tx: &mut PgConnection, keys: &Keys, mark: &str) -> Result<()> {
    apply(tx, &RULES.concat(), keys, mark).await
}
