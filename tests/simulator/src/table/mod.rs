//! Tables, which `kubectl get` requests. Built-in kinds have the same columns as on a real server,
//! and custom kinds the columns of their CustomResourceDefinition.

mod cell;
mod custom;
mod pod;
mod printers;
mod workload;

use crate::object::text;
use crate::resource::Resource;
use jiff::Timestamp;
use serde_json::{Value, json};

/// Returns whether a client prefers a table, with an `Accept` header such as
/// `application/json;as=Table;v=v1;g=meta.k8s.io`.
pub(crate) fn is_wanted(accept: &str) -> bool {
    let first = accept.split(',').next().unwrap_or_default();
    let has = |wanted: &str| first.split(';').any(|part| part.trim() == wanted);
    has("as=Table") && has("v=v1") && has("g=meta.k8s.io")
}

/// Returns a table with one row for each object. `metadata` is that of the requested list, or of
/// the single requested object.
pub(crate) fn table<'a>(
    resource: &Resource,
    metadata: &Value,
    objects: impl Iterator<Item = &'a Value>,
    now: Timestamp,
) -> Value {
    let row = |object: &Value| {
        let cells: Vec<Value> = match resource.custom {
            true => custom::cells(resource, object, now),
            false => printers::cells(resource, object, now).into_iter().map(|(_, cell)| cell).collect(),
        };
        let metadata = &object["metadata"];
        let mut row = json!({"cells": cells, "object": {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": metadata}});
        let phase = text(object, &["status", "phase"]);
        if resource.is("pods") && matches!(phase, "Succeeded" | "Failed") {
            row["conditions"] = json!([{"type": "Completed", "status": "True", "reason": phase}]);
        }
        row
    };
    let columns = if resource.custom { custom::columns(resource) } else { printers::columns(resource) };
    json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": metadata, "columnDefinitions": columns, "rows": objects.map(row).collect::<Vec<_>>()})
}
