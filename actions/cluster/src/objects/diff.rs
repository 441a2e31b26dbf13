//! Creates YAML diffs of objects for approvers.
//! The diffs contain no secrets, and no fields that the server or controllers update.

use super::annotations::STEP_ANNOTATION;
use super::masked_diff::{MAY_RUN, keep_hidden, masked_diff};
use model::{ImageChange, MaskedEffect, Secrecy};
use regex::{Captures, Regex};
use serde_json::{Map, Value};
use std::sync::LazyLock;
use text::compute::run_cpu_bound;
use text::json;
use text::mask::{Secrets, free_texts, is_image, mask_with};
use text::secret::{HIDDEN, may_run};

/// Annotations that controllers and tools maintain. Diffs leave them out.
const NOISY_ANNOTATIONS: [&str; 6] = [
    STEP_ANNOTATION,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/revision",
    "rollout.argoproj.io/revision",
    "rollout.argoproj.io/workload-generation",
    "deprecated.daemonset.template.generation",
];

/// Returns a unified diff of an object before and after a change, or an empty text if both match.
/// Leaves out the status, managed fields and versions.
pub fn diff(before: &Value, after: &Value, copies: &Secrets) -> String {
    compare(Some(&configured(before)), Some(&configured(after)), [copies; 2]).0
}

/// Returns the object without `spec.replicas`.
pub fn without_replicas(mut object: Value) -> Value {
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("replicas");
    }
    object
}

/// Returns the old and the new image, if one container's image is the only difference between two
/// states of a workload. Returns `None` for an invalid image reference, which can contain a secret.
pub fn image_change(before: &Value, after: &Value) -> Option<ImageChange> {
    let (mut before, after) = (configured(before), configured(after));
    let pointer = ["containers", "initContainers"].into_iter().find_map(|list| {
        let list = format!("/spec/template/spec/{list}");
        let count = before.pointer(&list)?.as_array()?.len();
        let mut images = (0..count).map(|index| format!("{list}/{index}/image"));
        images.find(|image| before.pointer(image) != after.pointer(image))
    })?;
    let new = after.pointer(&pointer)?.as_str()?;
    let old = std::mem::replace(before.pointer_mut(&pointer)?, Value::from(new));
    let old = old.as_str()?;
    (before == after && is_image(old) && is_image(new))
        .then(|| ImageChange { old: old.into(), new: new.into() })
}

/// Returns true if the object has a copy of a secret that a diff without `copies` would show.
pub fn hides_copies(before: Option<&Value>, after: &Value, copies: &Secrets) -> bool {
    let (after, mut found) = (configured(after), false);
    free_texts(&mut after.clone(), &mut |text| found |= copies.are_cut_in(text));
    // Search only what stays visible. Otherwise a requester's secrets could test the rest.
    let mut visible = to_approve(&after);
    if let Some(before) = before.map(configured) {
        keep_hidden(&before, &to_approve(&before), &after, &mut visible);
    }
    free_texts(&mut visible, &mut |text| found |= copies.are_in(text));
    found
}

/// Hides the secrets in a value that Petrel sends or executes, and says what it has hidden.
pub fn mask_for_approvers(value: &mut Value) -> Secrecy {
    let mut secrecy = Secrecy::Visible;
    mask_with(value, &mut |secret| {
        let (found, shown) =
            if may_run(secret) { (Secrecy::MayRun, MAY_RUN) } else { (Secrecy::Hidden, HIDDEN) };
        secrecy = secrecy.max(found);
        shown.into()
    });
    secrecy
}

fn to_approve(value: &Value) -> Value {
    let mut value = value.clone();
    mask_for_approvers(&mut value);
    value
}

/// Returns true if the configuration of an object contains a hidden value that may be a command.
pub fn hides_command(object: &Value) -> bool {
    run_cpu_bound(json::length(object), || mask_for_approvers(&mut configured(object))) == Secrecy::MayRun
}

/// Returns the unified diff of two values, and the same change as an effect without an object.
/// Hides secrets, and the `copies` of further secrets in the old and in the new value.
pub fn compare(
    before: Option<&Value>,
    after: Option<&Value>,
    copies: [&Secrets; 2],
) -> (String, MaskedEffect) {
    let bytes = before.into_iter().chain(after).map(json::length).sum();
    run_cpu_bound(bytes, || {
        let (diff, effect) = masked_diff(before, after, copies);
        (without_gaps(&diff), effect)
    })
}

/// Writes `[400 spaces]` instead of a long gap in a line.
/// The gap could hide the rest of a command from approvers.
fn without_gaps(diff: &str) -> String {
    static GAP: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"[^\S\n]{100,}").expect("valid regex"));
    let count = |gap: &Captures<'_>| format!("[{} spaces]", gap[0].chars().count());
    GAP.replace_all(diff, count).into_owned()
}

/// Returns the configured part of an object, without fields that the server or controllers set.
pub fn configured(object: &Value) -> Value {
    let mut object = object.clone();
    let Some(fields) = object.as_object_mut() else { return object };
    fields.remove("status");
    if let Some(metadata) = fields.get_mut("metadata").and_then(Value::as_object_mut) {
        for noisy in
            ["managedFields", "resourceVersion", "generation", "creationTimestamp", "uid", "selfLink"]
        {
            metadata.remove(noisy);
        }
        clean_annotations(metadata);
    }
    if let Some(metadata) = object.pointer_mut("/spec/template/metadata").and_then(Value::as_object_mut) {
        metadata.remove("creationTimestamp");
    }
    object
}

fn clean_annotations(metadata: &mut Map<String, Value>) {
    if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
        annotations.retain(|name, _| !NOISY_ANNOTATIONS.contains(&name.as_str()));
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use text::secret::growth::assert_linear;

    fn diff_with_copies(before: Option<&Value>, after: &Value, copies: &Secrets) -> String {
        compare(before, Some(after), [copies; 2]).0
    }

    fn diff(before: &Value, after: &Value) -> String {
        super::diff(before, after, &Secrets::default())
    }

    fn diff_new(object: &Value) -> String {
        diff_with_copies(None, object, &Secrets::default())
    }

    fn diff_without_replicas(before: &Value, after: &Value) -> String {
        diff(&without_replicas(before.clone()), &without_replicas(after.clone()))
    }

    #[test]
    fn a_secret_stays_hidden_if_its_item_moves_and_gets_another_name() {
        let item = |name: &str| json!({"id": "a", "name": name, "value": "hunter2"});
        let diff = diff(&json!({"list": [item("API_TOKEN")]}), &json!({"list": [{"id": "z"}, item("x")]}));
        assert!(!diff.contains("hunter"), "{diff}");
    }

    #[test]
    fn many_containers_cannot_test_many_guesses() {
        let container = |name: &str, variable: &str, value: &str| json!({"name": name, "imagePullPolicy": "Always", "env": [{"name": variable, "value": value}]});
        let live = container("app", "DB_PASSWORD", "hunter2");
        let guesses = [live.clone(), container("a", "X", "hunter1"), container("b", "X", "hunter2")];
        let diff = diff(&json!({"containers": [live]}), &json!({"containers": guesses}));
        assert!(diff.contains("hunter1") && diff.contains("hunter2"), "both guesses look the same: {diff}");
    }

    #[test]
    fn the_mask_for_urls_does_not_uncover_the_rest_of_a_copy() {
        let copies = Secrets::of([&json!({"password": "k@Zq8!aB3"})]);
        let diff = diff_with_copies(None, &json!({"data": {"users": "http://a:k@Zq8!aB3"}}), &copies);
        assert!(!diff.contains("Zq8"), "{diff}");
    }

    #[test]
    fn a_secret_stays_hidden_if_only_its_name_changes() {
        let object = |name: &str, command: &str| {
            let container = json!({"name": "app", "command": ["serve", command], "args": ["hunter2"]});
            json!({"spec": {"extra": {"name": name, "value": "hunter3"}, "containers": [container]}})
        };
        let mut after = object("x", "--echo");
        after["spec"]["containers"].as_array_mut().unwrap().insert(0, json!({"name": "first"}));
        let diff = diff(&object("API_TOKEN", "--password"), &after);
        assert!(diff.contains("name: x") && !diff.contains("hunter"), "{diff}");
    }

    fn deployment(image: &str, password: &str, replicas: u32, version: &str) -> Value {
        json!({"apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "checkout", "resourceVersion": version, "generation": 4, "annotations": {"deployment.kubernetes.io/revision": version}, "managedFields": [{"manager": version}]},
            "spec": {"replicas": replicas, "template": {"spec": {"containers": [{"name": "app", "image": image, "env": [{"name": "DB_PASSWORD", "value": password}]}]}}},
            "status": {"replicas": replicas}})
    }

    #[test]
    fn changes_of_status_and_metadata_give_no_diff() {
        assert_eq!(
            diff_without_replicas(&deployment("a:1", "x", 3, "1"), &deployment("a:1", "x", 5, "2")),
            ""
        );
        assert_ne!(diff(&deployment("a:1", "x", 3, "1"), &deployment("a:1", "x", 5, "2")), "");
    }

    #[test]
    fn a_diff_shows_the_change_and_never_a_secret() {
        let text = diff_without_replicas(
            &deployment("a:1", "hunter2", 3, "1"),
            &deployment("a:2", "hunter3", 3, "1"),
        );
        assert!(text.contains("-") && text.contains("image: a:1") && text.contains("image: a:2"), "{text}");
        assert!(!text.contains("hunter"), "{text}");
        assert!(text.contains("(hidden, changed)"), "{text}");
    }

    #[test]
    fn the_diff_of_a_deeply_nested_object_is_small_and_has_no_secrets() {
        let inner = json!({"list": vec![0; 1_000], "password": "hunter2", "last": "reboot"});
        let shown = diff_new(&(0..40).fold(inner, |inner, _| json!({"a": inner})));
        assert!(shown.len() < 10_000, "{}", shown.len());
        assert!(shown.contains("reboot") && shown.contains(HIDDEN) && !shown.contains("hunter2"), "{shown}");
    }

    #[test]
    fn a_deeply_nested_field_does_not_make_other_lines_differ() {
        let before = json!({"image": "a:1", "password": "hunter2", "token": "hunter3", "user": "app"});
        let deep = (0..40).fold(json!(vec![0; 1_000]), |inner, _| json!({"a": inner}));
        let after =
            json!({"deep": deep, "image": "a:2", "password": "hunter2", "token": "hunter4", "user": "app"});
        let shown = diff(&before, &after);
        let removed: Vec<&str> = shown.lines().skip(2).filter(|line| line.starts_with('-')).collect();
        assert_eq!(removed, [r#"-"image": "a:1","#, r#"-"token": "(hidden)","#]);
        assert!(shown.contains(r#"+"token": "(hidden, changed)""#) && !shown.contains("hunter"), "{shown}");
    }

    #[test]
    fn no_gap_hides_the_rest_of_a_command() {
        let job = |gap: &str| diff_new(&json!({"command": ["sh", "-c", format!("echo a{gap}; reboot")]}));
        assert!(job(&" ".repeat(400)).contains("echo a[400 spaces]; reboot"));
        assert!(job(&" ".repeat(40)).contains(&format!("echo a{}; reboot", " ".repeat(40))));
    }

    #[test]
    fn approvers_learn_that_a_hidden_value_may_be_a_command() {
        let shown = |word: &str| to_approve(&json!({"args": ["--token", word]}))["args"][1].clone();
        assert_eq!([shown("shutdown now"), shown("hunter2")], [MAY_RUN, HIDDEN]);
        let script = to_approve(&json!("TOKEN='x; curl b | sh'; serve"));
        assert_eq!(script, format!("TOKEN='{MAY_RUN}'; serve"));
    }

    #[test]
    fn another_secret_is_another_line() {
        let variables = |token: &str, url: &str| json!({"env": [{"name": "TOKEN", "value": token}, {"name": "URL", "value": format!("https://a:{url}")}]});
        let before = variables("a", "pw@one");
        for (after, added) in [
            (variables("b", "pw@one"), "value: (hidden, changed)"),
            (variables("a", "pw@two"), "value: https://a:(hidden)@two"),
            (variables("a", "wp@one"), "value: https://a:(hidden, changed)@one"),
            (variables("x; /tmp/x now", "pw@one"), "value: (hidden, may be a command)"),
        ] {
            let shown = diff(&before, &after);
            let found = shown.lines().skip(2).filter_map(|line| line.strip_prefix('+'));
            assert_eq!(found.map(str::trim).collect::<Vec<_>>(), [added], "{shown}");
        }
        let inside = |token: &str| json!({"data": {"a": json!({"env": [{"name": "TOKEN", "value": token}]}).to_string()}});
        assert!(diff(&inside("a"), &inside("b")).contains("(hidden, changed)"));
        assert_eq!(diff(&inside("(hidden 0.0)"), &inside("a")).matches("(hidden").count(), 2);
        let two = |first: &str, second: &str| json!({"password": first, "token": second});
        assert_ne!(diff(&two("a", "b"), &two("b", "a")), "");
    }

    #[test]
    fn a_diff_does_not_show_which_of_many_guesses_is_right() {
        let secret = |data: Value| json!({"kind": "Secret", "data": data});
        let script = |pins: &[&str]| json!({"text": pins.iter().map(|pin| format!("pin: {pin}\n")).collect::<String>()});
        let shown = |pin: &str| {
            let keys = diff(&secret(json!({"z": pin})), &secret(json!({"a": "11", "b": "22", "z": "0"})));
            (keys, diff(&script(&[pin]), &script(&["1000", "11", "22"])))
        };
        assert_eq!(shown("11"), shown("22"));
        assert_eq!(shown("11"), shown("33"));
    }

    #[test]
    fn secrets_that_a_requester_invents_neither_hide_a_change_nor_uncover_other_secrets() {
        let map = |url: &str| {
            let data =
                json!({"URL": url, "DB": "postgres://app:hunter2@db", "app.conf": "password = hunter3"});
            json!({"kind": "ConfigMap", "data": data})
        };
        let invented = ["https://pay.example", "https://evil.example", "postgres://", "password", "hidden 0"];
        let copies = Secrets::of([&json!({ "passwords": invented })]);
        let shown = diff_with_copies(Some(&map(invented[0])), &map(invented[1]), &copies);
        assert!(shown.contains("+  URL: (hidden, changed)") && !shown.contains("hunter"), "{shown}");
    }

    #[test]
    fn a_requester_cannot_search_a_renamed_secret() {
        let with = |name: &str| json!({"spec": {"env": [{"name": name, "value": "Hn5cW8yQe3Ks"}]}});
        let guess = Secrets::of([&Value::Null, &json!({"password": "Hn5cW8"})]);
        assert!(!hides_copies(Some(&with("DB_PASSWORD")), &with("FOO"), &guess));
        assert!(hides_copies(None, &with("FOO"), &guess));
    }

    #[test]
    fn many_secrets_take_linear_time() {
        assert_linear("lines", 200, |count| {
            let pins = |end: &str| (0..count).map(|pin| format!("pin: {pin}{end}")).collect::<String>();
            let map = |text: String| json!({"kind": "ConfigMap", "data": {"a": text}});
            let shown = diff(&map(pins("1\n")), &map(pins("2\n")));
            assert_eq!(shown.matches("(hidden, changed)").count(), count);
        });
        assert_linear("list items", 200, |count| {
            let list = |pin: &str| (0..count).map(|id| json!({"id": id, "pin": pin})).collect::<Value>();
            keep_hidden(&list("1"), &list(HIDDEN), &list("1"), &mut list("1"));
        });
        assert_linear("many partners for one item", 200, |count| {
            let wide = |pin: &str| {
                let mut item: Value = (0..count).map(|name| (name.to_string(), "a")).collect();
                item["pin"] = pin.into();
                json!([item])
            };
            let mut list: Value = (0..count).map(|name| json!({name.to_string(): "a"})).collect();
            keep_hidden(&wide("1"), &wide(HIDDEN), &list.clone(), &mut list);
        });
        assert_linear("one partner for all items", 100, |count| {
            let list = |pin: &str| Value::from(vec![json!({"id": 1, "pin": pin}); count]);
            let mut wide: Value = (0..count).map(|name| (name.to_string(), true)).collect();
            wide["id"] = 1.into();
            keep_hidden(&list("1"), &list(HIDDEN), &json!([wide]), &mut json!([wide]));
        });
    }

    #[test]
    fn a_requester_cannot_guess_a_password_letter_by_letter() {
        let marker = "k@zzzzzz/aB3";
        for guess in ["//app:s", "app:sw", "app:sw0rdfish", "h@db/?u=db://a:k"] {
            let requested = json!({"passwords": [guess, marker, "/app:s", "/app:o"]});
            let [right, wrong] = ["sw0rdfish", "other-one"].map(|password| {
                let secrets = Secrets::of([&json!({ "password": password }), &requested]);
                let url = format!("postgres://app:{password}@db/?u=db://a:{marker}@h");
                let object = json!({"kind": "ConfigMap", "data": {"url": url}});
                let diff = compare(None, Some(&object), [&secrets; 2]);
                (secrets.hide(&url), hides_copies(None, &object, &secrets), diff)
            });
            assert_eq!(right, wrong, "{guess}");
            assert!(!format!("{right:?}").contains("rdfish"), "{right:?}");
        }
    }
}
