//! The OpenAPI v3 documents of the API server. Each group version has a document with its schemas.

use crate::resource::{Registry, Resource};
use serde_json::{Map, Value, json};
use std::sync::{Arc, LazyLock};

const METADATA: &str = "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const NAMES: &str = "x-kubernetes-group-version-kind";

/// The schemas of the built-in kinds and of their parts, by name. `schemas.py` writes the file.
static BUILT_IN: LazyLock<Map<String, Value>> =
    LazyLock::new(|| serde_json::from_str(include_str!("schemas.json")).expect("schemas.json is an object"));

/// Returns the path of a kind's group version, such as `api/v1` or `apis/apps/v1`.
fn path(resource: &Resource) -> String {
    match resource.group.as_str() {
        "" => format!("api/{}", resource.version),
        group => format!("apis/{group}/{}", resource.version),
    }
}

/// Returns the index, which contains the URL of the document for each group version.
pub(crate) fn index(registry: &Registry) -> Value {
    let document = |path: String| (path.clone(), json!({"serverRelativeURL": format!("/openapi/v3/{path}")}));
    json!({"paths": registry.all().map(|resource| document(path(resource))).collect::<Map<_, _>>()})
}

/// Returns the kinds of a group version, such as `["apis", "apps", "v1"]`.
pub(crate) fn kinds(registry: &Registry, of: &[&str]) -> Vec<Arc<Resource>> {
    let of = of.join("/");
    registry.all().filter(|resource| path(resource) == of).cloned().collect()
}

/// Returns the OpenAPI document of a group version that has these kinds.
pub(crate) fn document(kinds: &[Arc<Resource>]) -> Value {
    let names = |resource: &Resource| json!({"group": resource.group, "version": resource.version, "kind": resource.kind});
    // Returns the OpenAPI document for these kinds. It lists the parameter `fieldValidation`, so
    // that clients let the server check for unknown fields.
    let patch = |resource: &Arc<Resource>| {
        let parameters = json!([{"name": "fieldValidation", "in": "query"}]);
        let patch = json!({NAMES: names(resource), "parameters": parameters, "responses": {}});
        (format!("/{}/{}", path(resource), resource.plural), json!({"patch": patch}))
    };
    let mut schemas = Map::new();
    for resource in kinds {
        let names = json!([names(resource)]);
        let built_in = BUILT_IN.iter().find(|(_, schema)| schema[NAMES] == names);
        let (name, mut schema) =
            built_in.map_or_else(|| custom(resource), |(name, schema)| (name.clone(), schema.clone()));
        schema[NAMES] = names;
        add_referenced(&schema, &mut schemas);
        schemas.insert(name, schema);
    }
    json!({
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes", "version": "v1.36.1"},
        "paths": kinds.iter().map(patch).collect::<Map<_, _>>(),
        "components": {"schemas": schemas},
    })
}

/// Adds all built-in schemas that a value refers to, directly or through others.
fn add_referenced(value: &Value, to: &mut Map<String, Value>) {
    let name = value["$ref"].as_str().and_then(|reference| reference.rsplit('/').next());
    if let Some((name, schema)) = name.and_then(|name| BUILT_IN.get_key_value(name))
        && !to.contains_key(name)
    {
        to.insert(name.clone(), schema.clone());
        add_referenced(schema, to);
    }
    match value {
        Value::Object(fields) => fields.values().for_each(|field| add_referenced(field, to)),
        Value::Array(items) => items.iter().for_each(|item| add_referenced(item, to)),
        _ => {}
    }
}

/// Returns the name and the schema of a custom kind, with the fields that all objects have.
fn custom(resource: &Resource) -> (String, Value) {
    let mut schema = match &resource.schema {
        Value::Null => json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}),
        schema => schema.clone(),
    };
    let fields = [("apiVersion", json!({"type": "string"})), ("kind", json!({"type": "string"}))];
    for (name, field) in fields.into_iter().chain([("metadata", json!({"$ref": METADATA}))]) {
        schema["properties"][name] = field;
    }
    let group: Vec<&str> = resource.group.rsplit('.').collect();
    (format!("{}.{}.{}", group.join("."), resource.version, resource.kind), schema)
}
