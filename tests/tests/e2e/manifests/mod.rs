//! Checks the manifests in `deploy/` and the objects that the chart renders.

mod access;
mod external_metrics;
mod installations;
mod pod_security;
mod schema;
mod values;

pub use installations::INSTALLATIONS;

use serde_json::Value;
use std::path::Path;

/// Kinds that operators define. Kubernetes itself has no types for them.
const OPERATOR_KINDS: [&str; 5] =
    ["HTTPRoute", "ServiceMonitor", "PrometheusRule", "ScaledObject", "TriggerAuthentication"];

fn deploy_folder() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy"))
}

fn of_kind<'a>(objects: &'a [Value], kind: &'static str) -> impl Iterator<Item = &'a Value> {
    objects.iter().filter(move |object| object["kind"] == kind)
}

fn first_of_kind<'a>(objects: &'a [Value], kind: &'static str) -> &'a Value {
    of_kind(objects, kind).next().expect(kind)
}

/// Returns the value of a key from the first ConfigMap or Secret that has the key.
fn data_entry<'a>(objects: &'a [Value], key: &str) -> &'a str {
    objects.iter().find_map(|object| object["data"][key].as_str()).expect(key)
}
