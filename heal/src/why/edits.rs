//! Tells an edit that can break something from a new label or annotation.

use ledger::{Ledger, Result};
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

fn content(configuration: Option<Value>) -> Option<Value> {
    let mut configuration = configuration?;
    configuration.as_object_mut()?.remove("metadata");
    Some(configuration)
}
