//! Parses manifest files.

use base64::prelude::{BASE64_STANDARD, Engine};
use cluster::memory_of;
use cluster::objects::{configured, text};
use model::{Kind, WORKLOADS_AND_JOBS};
use serde_json::Value;
use text::compute::run_cpu_bound;
use text::yaml::{
    MAX_ALIASED, MAX_ANCHORED, MAX_FILE_BYTES, MAX_NODES, check_syntax, expanded_size, parse_problem,
    without_lists,
};

/// Maximum number of objects in a file.
const MAX_OBJECTS: usize = 100;
/// Maximum size of an object's API version, kind, namespace or name. The audit log quotes them, and
/// no dry run checks an object in a namespace that the file creates.
const MAX_NAME_BYTES: usize = 1_000;
/// Maximum memory for the parsed objects of a file, in bytes. Planning makes several copies.
const MAX_MEMORY: usize = 24 << 20;

/// Parses the objects of a YAML or JSON file, and removes the fields that only the server sets.
/// Sorts objects so that each one comes after those that it needs.
/// The error quotes nothing from the file, because the file can contain secrets.
pub fn read(file: &str) -> Result<Vec<Value>, String> {
    if file.len() > MAX_FILE_BYTES {
        return Err("the file is larger than 1 MB; split it into several requests".into());
    }
    run_cpu_bound(expanded_size(file), || parse(file))
}

fn parse(file: &str) -> Result<Vec<Value>, String> {
    let options = serde_saphyr::options! {
        // Like Kubernetes, read 0644 as an octal number.
        legacy_octal_numbers: true,
        // Like kubectl, take the last value, because rendered charts often set a label twice.
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_ALIASED },
        budget: serde_saphyr::budget! {
            max_total_scalar_bytes: MAX_FILE_BYTES,
            max_nodes: MAX_NODES,
            max_recorded_anchor_events: MAX_ANCHORED,
        },
    };
    let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(file, options)
        .map_err(|error| format!("the file {}", parse_problem(&error)))?;
    if documents.iter().map(memory_of).sum::<usize>() > MAX_MEMORY {
        return Err("the file has too many fields; split it into several requests".into());
    }
    check_syntax(file).map_err(|problem| format!("the file {problem}"))?;
    let mut objects = without_lists(documents);
    if objects.is_empty() || objects.len() > MAX_OBJECTS {
        return Err(format!("the file has {} objects; it can have 1 to {MAX_OBJECTS}", objects.len()));
    }
    let mut known = Vec::new();
    for (index, object) in objects.iter_mut().enumerate() {
        let name =
            ["/apiVersion", "/kind", "/metadata/namespace", "/metadata/name"].map(|at| text(object, at));
        if [&name[0], &name[1], &name[3]].into_iter().any(String::is_empty) {
            return Err(format!("object {} needs apiVersion, kind and metadata.name", index + 1));
        }
        if name.iter().any(|part| part.len() > MAX_NAME_BYTES) {
            return Err(format!(
                "object {} has an apiVersion, kind, namespace or name of more than {MAX_NAME_BYTES} bytes",
                index + 1
            ));
        }
        if known.contains(&name) {
            return Err(format!("the file contains {} {} twice; remove one", name[1], name[3]));
        }
        known.push(name);
        *object = configured(object);
    }
    objects.sort_by_key(|object| rank(&text(object, "/kind")));
    Ok(objects)
}

/// Moves the `stringData` of a Secret to `data`, as the API server does. Otherwise Petrel would own
/// a field that is never stored, and could neither remove its keys nor detect changes by others.
pub fn encode_string_data(object: &mut Value) {
    let is_secret = object["apiVersion"] == "v1" && object["kind"] == Kind::Secret;
    let has_map = object["data"].is_null() || object["data"].is_object();
    // Leave wrong types as they are, so that the API server reports them.
    let texts = object["stringData"].as_object().filter(|all| all.values().all(Value::is_string));
    let Some(texts) = texts.filter(|_| is_secret && has_map).cloned() else { return };
    for (key, text) in texts {
        object["data"][key] = BASE64_STANDARD.encode(text.as_str().unwrap_or_default()).into();
    }
    object.as_object_mut().map(|fields| fields.remove("stringData"));
}

/// Returns the position of a kind in a plan. Pods come after the objects that they refer to.
fn rank(kind: &str) -> u8 {
    match kind {
        "Namespace" => 0,
        "ServiceAccount" | "ConfigMap" | "Secret" | "PersistentVolumeClaim" | "Role" | "ClusterRole" => 1,
        kind if kind == Kind::Pod || WORKLOADS_AND_JOBS.contains(kind) => 3,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(kind: &str, name: &str) -> String {
        format!("apiVersion: v1\nkind: {kind}\nmetadata: {{name: {name}, uid: u1}}\nstatus: {{}}\n")
    }

    #[test]
    fn a_file_has_its_objects_in_the_order_of_their_creation() {
        let list = "apiVersion: v1\nkind: List\nitems:\n- kind: List\n  items:\n  - {apiVersion: v1, kind: Namespace, metadata: {name: a}}\n";
        let file = ["# comment\n", &object("Pod", "b"), &object("ConfigMap", "c"), list].join("---\n");
        let objects = read(&file).unwrap();
        let names: Vec<String> = objects.iter().map(|object| text(object, "/metadata/name")).collect();
        assert_eq!(names, ["a", "c", "b"]);
        assert_eq!(
            objects[1],
            serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}})
        );
        assert_eq!(
            read("{\"apiVersion\": \"v1\", \"kind\": \"Pod\", \"metadata\": {\"name\": \"a\"}}")
                .unwrap()
                .len(),
            1
        );
    }

    #[test]
    fn the_texts_of_a_secret_become_its_data() {
        let file = object("Secret", "a") + "data: {a: eA==, b: eA==}\nstringData: {b: text}";
        let mut secret = read(&file).unwrap().remove(0);
        encode_string_data(&mut secret);
        assert_eq!(secret["data"], serde_json::json!({"a": "eA==", "b": "dGV4dA=="}));
        assert_eq!(secret.get("stringData"), None);
    }

    #[test]
    fn aliases_cannot_make_a_small_file_large() {
        let list = |name: &str, item: &str| format!("{name}: &{name} [{}]\n", [item; 9].join(", "));
        let file = |more: &str| format!("{more}apiVersion: v1\nkind: Pod\nmetadata: {{name: a}}\n");
        let nested = [("a", "x"), ("b", "*a"), ("c", "*b"), ("d", "*c"), ("e", "*d")];
        let lists: Vec<String> = nested.iter().map(|(name, item)| list(name, item)).collect();
        assert_eq!(read(&file(&lists[..3].concat())).unwrap().len(), 1);
        assert!(read(&file(&lists.concat())).is_err());
        let long = format!("a: &a {}\n", "x".repeat(MAX_FILE_BYTES / 5));
        assert!(read(&file(&[long, list("b", "*a")].concat())).is_err());
    }

    #[test]
    fn the_last_of_two_labels_counts_but_no_section_is_dropped() {
        let objects = read("{apiVersion: v1, kind: Pod, metadata: {name: a, labels: {team: a, team: b}}}");
        assert_eq!(objects.unwrap()[0]["metadata"]["labels"], serde_json::json!({"team": "b"}));
        let said = read(&(object("Pod", "a") + &object("Pod", "b"))).unwrap_err();
        assert!(said.contains("same key twice, in lines 3 and 7"), "{said}");
    }

    #[test]
    fn numbers_are_read_as_kubernetes_reads_them() {
        let file = "{apiVersion: v1, kind: Pod, metadata: {name: a}, mode: 0644}";
        assert_eq!(read(file).unwrap()[0]["mode"], 0o644);
    }

    #[test]
    fn the_error_says_what_is_wrong_and_quotes_nothing() {
        let twice = [object("Pod", "a"), object("Pod", "a")].join("---\n");
        let many: String = (0..=MAX_OBJECTS).map(|at| object("Pod", &format!("p{at}")) + "---\n").collect();
        let aliases = format!("a: &a [{}]\nb: [{}]", "hunter2,".repeat(1_000), "*a,".repeat(20));
        let anchors = (0..20).fold("0,".repeat(10_000), |inner, level| format!("&a{level} [{inner}]"));
        for (file, why) in [
            ("data:\n  password: 'hunter2\n", "the file is not valid YAML"),
            ("kind: Secret\ndata: {a: hunter2}", "object 1 needs apiVersion, kind and metadata.name"),
            ("hunter2", "object 1 needs apiVersion"),
            ("", "the file has 0 objects"),
            (&object(&"K".repeat(900_000), "a"), "object 1 has an apiVersion, kind, namespace or name of"),
            (&object("Pod", &"a".repeat(1_001)), "object 1 has an apiVersion, kind, namespace or name of"),
            (&aliases, "the file has too many values, aliases or levels"),
            (&anchors, "the file has too many values, aliases or levels"),
            (&format!("[{}]", "a: 0,".repeat(40_000)), "the file has too many fields; split it"),
            (&twice, "the file contains Pod a twice; remove one"),
            (&many, "the file has 101 objects; it can have 1 to 100"),
            (&"#".repeat(MAX_FILE_BYTES + 1), "the file is larger than 1 MB; split it into several requests"),
        ] {
            let error = read(file).unwrap_err();
            assert!(error.starts_with(why) && !error.contains("hunter2"), "{error}");
        }
    }
}
