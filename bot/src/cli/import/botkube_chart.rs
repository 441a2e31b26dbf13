//! Completes Helm values with the defaults of Botkube's chart, because most files contain only
//! what differs from them: <https://github.com/kubeshop/botkube/blob/main/helm/botkube/values.yaml>.

use serde_json::{Value, json};

/// The Kubernetes sources that the chart enables.
const SOURCES: [&str; 5] = [
    "k8s-recommendation-events",
    "k8s-all-events",
    "k8s-err-events",
    "k8s-err-with-logs-events",
    "k8s-create-events",
];

/// Parses a file of values, and adds the defaults that decide what a channel can do.
pub fn with_defaults(text: &str) -> Result<Value, String> {
    let options = serde_saphyr::options! { duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins };
    let documents: Vec<Value> =
        serde_saphyr::from_multiple_with_options(text, options).map_err(|error| error.to_string())?;
    let mut values = json!({});
    documents.into_iter().filter(Value::is_object).for_each(|document| merge(&mut values, document));
    let mut all = defaults(&values);
    merge(&mut all, values);
    Ok(all)
}

fn defaults(values: &Value) -> Value {
    let group = "botkube-plugins-default";
    let context = json!({"rbac": {"group": {"type": "Static", "static": {"values": [group]}}}});
    let mut defaults = json!({
        "rbac": {"groups": {group: {"rules": [{"verbs": ["get", "watch", "list"]}]}}},
        "executors": {"k8s-default-tools": {"botkube/kubectl": {"context": context}}},
    });
    for source in SOURCES {
        defaults["sources"][source]["botkube/kubernetes"] =
            json!({"enabled": true, "config": {"namespaces": {"include": [".*"]}}});
    }
    for platform in ["socketSlack", "slack", "discord"] {
        // Unless the values name the default channel, it is only a placeholder.
        if values["communications"]["default-group"][platform]["channels"]["default"].is_object() {
            defaults["communications"]["default-group"][platform]["channels"]["default"]["bindings"] = json!({
                "executors": ["k8s-default-tools"],
                "sources": ["k8s-err-events", "k8s-recommendation-events"],
            });
        }
    }
    defaults
}

/// Merges maps key by key, like Helm. Lists, `null` and all other values replace the old value.
fn merge(old: &mut Value, new: Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in new {
                merge(old.entry(key).or_insert(Value::Null), value);
            }
        }
        (old, new) => *old = new,
    }
}
