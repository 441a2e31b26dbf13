//! `restore_previous` undoes the last change of an object's configuration.

use super::{ComputedStep, StepTarget};
use crate::healer::Healer;
use crate::why::edits::is_edit;
use actions::catalogue::PlanError;
use ledger::VersionFilter;
use serde_json::json;

const MAX_VERSIONS: u32 = 20;

pub(super) async fn restore(healer: &Healer, at: &StepTarget) -> Result<ComputedStep, PlanError> {
    let versions = healer.ledger.inventory().versions(&VersionFilter::of(&at.target, MAX_VERSIONS)).await?;
    let mut chosen = versions.windows(2).next();
    for pair in versions.windows(2) {
        if is_edit(&healer.ledger, &pair[0]).await? {
            chosen = Some(pair);
            break;
        }
    }
    let Some([last, previous]) = chosen else {
        let (kind, name) = (&at.target.kind, &at.target.name);
        return Err(PlanError::Invalid(format!("Petrel has seen no earlier version of {kind} {name}")));
    };
    let basis = format!("the version before the change at {}", model::format_time(last.at));
    Ok(ComputedStep::new("restore", &at.target, json!({ "version": previous.number, "only": true }), basis))
}
