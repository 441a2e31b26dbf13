//! `restore_previous` undoes one change of an object's configuration: the cause of the incident, or
//! else the last one.

use super::{ComputedStep, StepTarget};
use crate::healer::Healer;
use crate::react::shared;
use crate::why::edits::{is_changed_again, is_edit};
use actions::catalogue::PlanError;
use diagnosis::ChangeKind;
use ledger::VersionFilter;
use model::incident::Cause;
use model::{IncidentId, ObjectVersion, action_name};
use serde::Deserialize;
use serde_json::json;

const MAX_VERSIONS: u32 = 20;

#[derive(Deserialize)]
pub(super) struct Arguments {
    /// Whether to restart the incident's workload. Several readers of a ConfigMap always restart,
    /// because no rule acts on the other incidents.
    #[serde(default)]
    restart: bool,
}

pub(super) async fn restore(
    healer: &Healer,
    incident: IncidentId,
    at: &StepTarget,
    arguments: Arguments,
) -> Result<ComputedStep, PlanError> {
    let (kind, name) = (&at.target.kind, &at.target.name);
    let stored = healer.ledger.incidents().incident(incident).await?;
    let cause = stored.as_ref().and_then(|(_, handling)| handling.cause());
    let change = cause.and_then(|cause| cause.finding.change.as_ref());
    let change = change.filter(|change| change.object.kind == *kind && change.object.name == *name);
    let versions = healer.ledger.inventory().versions(&VersionFilter::of(&at.target, MAX_VERSIONS)).await?;
    if let Some((deletion, last)) =
        change.filter(|one| one.kind == ChangeKind::Deletion).zip(versions.first())
    {
        let basis = format!("the version before the deletion at {}", model::format_time(deletion.at));
        return Ok(ComputedStep::new(
            action_name::RESTORE,
            &at.target,
            json!({ "version": last.number }),
            basis,
        ));
    }
    // A new label can have the same second as the cause.
    let from = versions.iter().position(|version| change.is_some_and(|change| change.at == version.at));
    let Some([bad, previous]) = last_edit(healer, &versions[from.unwrap_or(0)..]).await? else {
        return Err(PlanError::Invalid(format!("Petrel has seen no earlier version of {kind} {name}")));
    };
    if is_restore_by_rule(healer, bad).await? {
        return Err(PlanError::Nothing(format!("a rule has already restored {kind} {name}")));
    }
    if is_changed_again(&healer.ledger, &at.target, bad.number).await? {
        return Err(PlanError::Nothing(format!("somebody has changed these values of {kind} {name} again")));
    }
    let mut parameters = json!({ "version": previous.number, "only": true });
    if change.is_some() && cause.and_then(Cause::config_map).is_some() {
        let readers = shared::readers(healer, incident, healer.now()).await?.names;
        if readers.len() > 1 || arguments.restart && !readers.is_empty() {
            parameters["restart"] = readers.join(",").into();
        }
    }
    let basis = format!("the version before the change at {}", model::format_time(bad.at));
    Ok(ComputedStep::new(action_name::RESTORE, &at.target, parameters, basis))
}

/// Returns the last version that is an edit, with the version before it.
async fn last_edit<'a>(
    healer: &Healer,
    versions: &'a [ObjectVersion],
) -> Result<Option<&'a [ObjectVersion]>, PlanError> {
    for pair in versions.windows(2) {
        if is_edit(&healer.ledger, &pair[0]).await? {
            return Ok(Some(pair));
        }
    }
    Ok(versions.windows(2).next())
}

/// The undo of such a version would bring the bad one back.
async fn is_restore_by_rule(healer: &Healer, version: &ObjectVersion) -> Result<bool, PlanError> {
    let Some(request) = version.request else { return Ok(false) };
    let ask = healer.ledger.requests().view(request).await?.map(|view| view.request.ask);
    Ok(ask.is_some_and(|ask| ask.action == action_name::RESTORE && ask.healing_rule.is_some()))
}
