//! Extracts the configuration of an object, who changed it, and when. Does no I/O.

use super::{STEP_ANNOTATION, controller, request_of_key, text};
use crate::{FIELD_MANAGER, is_huge};
use jiff::Timestamp;
use model::{
    Keys, Kinds, RequestId, SECRET_HASH_DIGITS, SECRET_HASH_PREFIX, SECRET_KEY_DIGITS, SeenConfiguration,
    kinds, variant_with_same_key,
};
use serde_json::{Value, json};
use text::json::{any_text, items};
use text::mask::masked;
use text::secret::{HIDDEN, find, hide};

/// Kinds of objects whose versions Petrel stores.
const VERSIONED: Kinds = kinds![
    Deployment,
    StatefulSet,
    DaemonSet,
    Rollout,
    CronJob,
    Job,
    Service,
    Ingress,
    NetworkPolicy,
    ConfigMap,
    PersistentVolumeClaim,
    HorizontalPodAutoscaler,
    PodDisruptionBudget,
    ResourceQuota,
    LimitRange
];
/// Annotations that controllers and tools write for themselves. They are not configuration.
const NOTES: [&str; 13] = [
    STEP_ANNOTATION,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/revision",
    "rollout.argoproj.io/revision",
    "rollout.argoproj.io/workload-generation",
    "deprecated.daemonset.template.generation",
    "control-plane.alpha.kubernetes.io/leader",
    "endpoints.kubernetes.io/last-change-trigger-time",
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.beta.kubernetes.io/storage-provisioner",
    "volume.kubernetes.io/storage-provisioner",
    "volume.kubernetes.io/selected-node",
];
/// The field manager of `helm`.
pub const HELM_MANAGER: &str = "helm";
const AUTOSCALER: &str = "kube-controller-manager";
/// The version of a huge object has this field instead of content. Its value is the object's
/// resource version. An owner could freeze the generation, and so hide changes from `drift`.
pub const TOO_LARGE_FIELD: &str = "tooLargeToCompare";

/// Returns the configuration of an object, without its status and the fields that the API server
/// adds. Replaces each secret by a keyed hash, so that changes remain visible. The hash differs per
/// object, so nobody can test guesses in an object of their own.
fn configuration(cluster: &str, object: &Value, keys: &Keys) -> Value {
    let plain = plain(object);
    let mut hashed = masked(&plain);
    let place = json!([cluster, plain["metadata"]["namespace"], plain["metadata"]["name"]]).to_string();
    hash_hidden(&plain, &mut hashed, &|secrets| keys.sign("hidden value", &(&place, secrets)));
    hashed
}

/// Returns one variant of the configuration `doc` for each key except the first, with the secrets
/// hashed by that key. Returns nothing if `doc` has no secrets.
fn other_docs(cluster: &str, object: &Value, keys: &Keys, doc: &Value) -> Vec<Value> {
    if !any_text(doc, |text| text.contains(SECRET_HASH_PREFIX)) {
        return Vec::new();
    }
    keys.others().map(|key| configuration(cluster, object, &key)).collect()
}

/// Returns the configuration of an object. Hashes its secrets with the key of the stored version
/// `earlier`, so that the two can be compared.
pub fn comparable_configuration(cluster: &str, object: &Value, keys: &Keys, earlier: &Value) -> Value {
    let doc = configuration(cluster, object, keys);
    let others = other_docs(cluster, object, keys, &doc);
    variant_with_same_key(earlier, doc, others)
}

/// The label that selects Petrel's placeholder pods.
pub const SPARE_LABEL: &str = "petrel.dev/spare";

/// Returns the configuration including its secrets, or `None` for objects without versions.
pub fn versioned(kind: &str, object: &Value) -> Option<Value> {
    let is_made_by_cron_job = kind == "Job" && controller(object).is_some();
    // A standing plan scales its placeholders every minute, and the audit log has these steps.
    let is_placeholder = object["spec"]["selector"]["matchLabels"][SPARE_LABEL].is_string();
    (VERSIONED.contains(kind) && !is_made_by_cron_job && !is_placeholder).then(|| plain(object))
}

/// Returns an object's configuration and who changed it. Set `is_new_step` if the object's
/// [`STEP_ANNOTATION`] is new. A step changes an object only once, so later changes with the same
/// annotation are not Petrel's.
pub fn seen(
    cluster: &str,
    object: &Value,
    keys: &Keys,
    now: Timestamp,
    is_new_step: bool,
) -> SeenConfiguration {
    let changes = items(&object["metadata"]["managedFields"]);
    let is_ours = |entry: &Value| entry["manager"] == FIELD_MANAGER;
    let configured = changes.filter(|entry| configures(entry) && (is_new_step || !is_ours(entry)));
    // An entry from the future would count as the author of every later change.
    let configured = configured
        .filter(|entry| is_ours(entry) || time(entry).is_none_or(|at| now.duration_until(at).as_mins() < 1));
    // Times only have whole seconds. If two are equal, Petrel's own change counts as the last one.
    let last = configured.max_by_key(|entry| (time(entry), is_ours(entry)));
    let manager = last.map(|entry| text(entry, "/manager")).unwrap_or_default();
    // In a Helm command of Petrel, `helm` writes the annotation under its own name.
    let may_be_step = manager == FIELD_MANAGER || manager == HELM_MANAGER && is_new_step;
    let step = object["metadata"]["annotations"][STEP_ANNOTATION].as_str().filter(|_| may_be_step);
    let request = step.and_then(request_of_key);
    let doc = configuration(cluster, object, keys);
    SeenConfiguration {
        other_docs: other_docs(cluster, object, keys, &doc),
        doc,
        is_scaled: owners_of_replicas(object).any(|entry| entry["manager"] == AUTOSCALER),
        at: last.and_then(time).unwrap_or(now),
        manager,
        request,
    }
}

/// Returns who has set the replicas through the subresource `scale`, as `kubectl scale` does. Such an
/// entry has no time, so only a caller that sees new replicas knows that it is the last one.
pub fn scaled_by(object: &Value) -> Option<String> {
    let is_scale = |entry: &&Value| entry["subresource"] == "scale" && configures(entry);
    owners_of_replicas(object).find(is_scale).map(|entry| text(entry, "/manager"))
}

fn owners_of_replicas(object: &Value) -> impl Iterator<Item = &Value> {
    items(&object["metadata"]["managedFields"])
        .filter(|entry| entry["fieldsV1"]["f:spec"]["f:replicas"].is_object())
}

/// Returns the request in the object's annotation, unless somebody may have written the object
/// since the request was created. A watcher that has missed a run needs this, because Petrel
/// removes its own field manager at the end of the run.
pub fn missed_request(object: &Value) -> Option<RequestId> {
    let request = request_of_key(object["metadata"]["annotations"][STEP_ANNOTATION].as_str()?)?;
    let created_s = request.created_at()?.as_second();
    let is_older = |entry: &Value| time(entry).is_some_and(|at| at.as_second() < created_s);
    let entries = object["metadata"]["managedFields"].as_array()?;
    entries.iter().all(|entry| !configures(entry) || is_older(entry)).then_some(request)
}

/// Returns false for the entries in `managedFields` of the status and of an autoscaler.
fn configures(entry: &Value) -> bool {
    let is_autoscaler = entry["manager"] == AUTOSCALER && entry["subresource"] == "scale";
    entry["subresource"] != "status" && !is_autoscaler
}

fn time(entry: &Value) -> Option<Timestamp> {
    text(entry, "/time").parse().ok()
}

fn plain(object: &Value) -> Value {
    let metadata = &object["metadata"];
    let mut kept = json!({ "name": metadata["name"], "namespace": metadata["namespace"] });
    if is_huge(object) {
        let change = &metadata["resourceVersion"];
        let (api_version, kind) = (&object["apiVersion"], &object["kind"]);
        return json!({"apiVersion": api_version, "kind": kind, "metadata": kept, TOO_LARGE_FIELD: change});
    }
    let mut plain = object.clone();
    let Some(fields) = plain.as_object_mut() else { return plain };
    fields.remove("status");
    for field in ["labels", "annotations"] {
        let mut all = metadata[field].as_object().cloned().unwrap_or_default();
        all.retain(|key, _| !NOTES.contains(&key.as_str()));
        if !all.is_empty() {
            kept[field] = all.into();
        }
    }
    fields.insert("metadata".into(), kept);
    plain
}

/// Adds a hash of the secret to each hidden value.
fn hash_hidden(plain: &Value, masked: &mut Value, sign: &dyn Fn(&[&str]) -> String) {
    match (plain, masked) {
        (Value::Object(plain), Value::Object(masked)) => {
            let both = plain.values().zip(masked.values_mut());
            both.for_each(|(plain, masked)| hash_hidden(plain, masked, sign));
        }
        (Value::Array(plain), Value::Array(masked)) => {
            plain.iter().zip(masked).for_each(|(plain, masked)| hash_hidden(plain, masked, sign));
        }
        (plain, Value::String(masked)) if *plain != *masked => {
            let plain = plain.as_str().map_or_else(|| plain.to_string(), String::from);
            // Hash only the password in `postgres://app:hunter2@db`, so a new host keeps the hash.
            let mut secrets: Vec<&str> = find(&plain).into_iter().map(|at| &plain[at]).collect();
            if *masked != hide(&plain) {
                secrets = vec![&plain];
            }
            let signature = sign(&secrets);
            let (key, hash) = signature.split_once(':').unwrap_or_default();
            let [key, hash] = [(key, SECRET_KEY_DIGITS), (hash, SECRET_HASH_DIGITS)]
                .map(|(text, end)| text.get(..end).unwrap_or(text));
            *masked = masked.replace(HIDDEN, &format!("{SECRET_HASH_PREFIX}{key}.{hash})"));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples::{TEST_KEY, test_keys};

    fn deployment(password: &str, url: &str) -> Value {
        let env = json!([{"name": "DB_PASSWORD", "value": password}, {"name": "URL", "value": url}]);
        json!({
            "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "shop", "uid": "1", "resourceVersion": "7",
                "annotations": {"deployment.kubernetes.io/revision": "3"}},
            "spec": {"template": {"spec": {"containers": [{"name": "app", "env": env}]}}},
            "status": {"readyReplicas": 1},
        })
    }

    #[test]
    fn a_changed_secret_is_visible_and_stays_secret() {
        let on = |cluster: &str, password: &str, url: &str| {
            configuration(cluster, &deployment(password, url), &test_keys())
        };
        let of = |password: &str, url: &str| on("prod", password, url);
        let before = of("hunter2", "postgres://app:pw1@db1/shop");
        assert_eq!(before, of("hunter2", "postgres://app:pw1@db1/shop"));
        assert!(!before.to_string().contains("hunter2") && !before.to_string().contains("pw1"), "{before}");
        assert_eq!(before["metadata"], json!({"name": "web", "namespace": "shop"}));
        assert!(before["status"].is_null());
        assert_ne!(before, of("hunter3", "postgres://app:pw1@db1/shop"));
        assert_ne!(before, on("lab", "hunter2", "postgres://app:pw1@db1/shop"), "a guess proves nothing");
        let url = |doc: &Value| text(doc, "/spec/template/spec/containers/0/env/1/value");
        let moved = of("hunter2", "postgres://app:pw1@db2/shop");
        assert_eq!(url(&before).replace("db1", "db2"), url(&moved), "the password is the same");
        let inside = |token: &str| {
            let text = json!([{"name": "TOKEN", "value": token}, {"password": "same"}]).to_string();
            configuration("prod", &json!({"data": {"a": text}}), &test_keys())
        };
        assert_ne!(inside("a"), inside("b"));
    }

    #[test]
    fn an_unchanged_secret_has_the_same_hash_after_a_change_of_the_key() {
        let object = deployment("hunter2", "postgres://app:pw1@db1/shop");
        let stored = configuration("prod", &object, &test_keys());
        let keys = Keys::parse(&format!("{}\n{TEST_KEY}", "ab".repeat(32))).unwrap();
        assert_eq!(comparable_configuration("prod", &object, &keys, &stored), stored);
        assert_eq!(seen("prod", &object, &keys, Timestamp::UNIX_EPOCH, true).other_docs, [stored]);
    }

    #[test]
    fn the_author_is_the_last_manager_that_did_not_only_write_the_status() {
        let entry = |manager: &str, subresource: &str, minute: u8| json!({"manager": manager, "subresource": subresource, "time": format!("2026-12-23T12:{minute:02}:00Z")});
        let by = |managers: Value| {
            let mut object = deployment("", "");
            object["metadata"]["managedFields"] = managers;
            object["metadata"]["annotations"][STEP_ANNOTATION] =
                "0193f0d2-7c1b-7000-8000-000000000001/1/act/0".into();
            seen("prod", &object, &test_keys(), "2026-12-23T12:10:00Z".parse().unwrap(), true)
        };
        let future = json!({"manager": "forged", "time": "2100-01-01T00:00:00Z"});
        assert_eq!(by(json!([entry("helm", "", 1), future])).manager, "helm");
        let controller = entry("kube-controller-manager", "status", 9);
        let edited = by(json!([entry("petrel", "", 1), entry("kubectl-edit", "", 2), controller]));
        assert_eq!((edited.manager.as_str(), edited.request), ("kubectl-edit", None));
        assert_eq!(edited.at.to_string(), "2026-12-23T12:02:00Z");
        let changed = by(json!([entry("petrel", "", 3), entry("kubectl-edit", "", 2), controller]));
        assert!(changed.manager == "petrel" && changed.request.is_some());
        let mut scaled = entry("kube-controller-manager", "scale", 4);
        scaled["fieldsV1"] = json!({"f:spec": {"f:replicas": {}}});
        assert!(by(json!([scaled])).is_scaled && !changed.is_scaled);
    }

    #[test]
    fn jobs_of_a_cron_job_have_no_versions() {
        let owned =
            json!({"metadata": {"ownerReferences": [{"kind": "CronJob", "name": "a", "controller": true}]}});
        assert!(versioned("Job", &owned).is_none() && versioned("Job", &json!({})).is_some());
        assert!(versioned("Pod", &json!({})).is_none());
    }
}
