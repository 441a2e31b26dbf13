//! Tells an edit that can break something from a new label or annotation.

use ledger::{Ledger, Result, VersionFilter};
use model::{ChangedField, Kind, ObjectVersion, Target};
use serde_json::Value;

/// Whether a version has changed what its object does. Charts and controllers write labels and
/// annotations all the time, but those of an Ingress are settings.
pub(crate) async fn is_edit(ledger: &Ledger, version: &ObjectVersion) -> Result<bool> {
    if version.changes.is_empty() || version.kind == Kind::Ingress.name() {
        return Ok(!version.changes.is_empty());
    }
    let target = Target::new(&version.cluster, Some(&version.namespace), &version.kind, &version.name);
    let is_annotation = version.changes.iter().all(|change| change.field == ChangedField::Annotation);
    if is_annotation && !model::WORKLOADS.contains(&version.kind) {
        return Ok(false);
    }
    let before = ledger.inventory().configuration(&target, version.number - 1).await?;
    let after = ledger.inventory().configuration(&target, version.number).await?;
    Ok(content(before) != content(after))
}

/// Whether a later version has changed one of the fields that version `number` has changed.
pub(crate) async fn is_changed_again(ledger: &Ledger, target: &Target, number: u32) -> Result<bool> {
    let newest = ledger.inventory().versions(&VersionFilter::of(target, 1)).await?;
    let Some(newest) = newest.first().filter(|newest| newest.number > number) else { return Ok(false) };
    let mut contents = [Value::Null, Value::Null, Value::Null];
    for (slot, number) in contents.iter_mut().zip([number.saturating_sub(1), number, newest.number]) {
        *slot = content(ledger.inventory().configuration(target, number).await?).unwrap_or_default();
    }
    let [before, after, now] = &contents;
    Ok(changes_again(before, after, now))
}

fn changes_again(before: &Value, after: &Value, now: &Value) -> bool {
    let mut names = [before, after].into_iter().filter_map(Value::as_object).flat_map(|all| all.keys());
    match before.is_object() || after.is_object() {
        true => names.any(|name| changes_again(&before[name], &after[name], &now[name])),
        false => before != after && now != after,
    }
}

fn content(configuration: Option<Value>) -> Option<Value> {
    let mut configuration = configuration?;
    configuration.as_object_mut()?.remove("metadata");
    Some(configuration)
}
