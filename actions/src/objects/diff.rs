//! Creates YAML diffs of objects for approvers.
//! The diffs contain no secrets, and no fields that the server or controllers update.

use super::annotations::STEP_ANNOTATION;
use super::image::is_image;
use super::mask::mask_with;
use super::secrets::{Secrets, free_texts};
use crate::compute::compute;
use crate::json::{flat, formatted};
use crate::secret::{HIDDEN, may_run, placeholder_prefix};
use ledger::ImageChange;
use regex::{Captures, Regex};
use serde_json::{Map, Value, json};
use similar::{Algorithm, TextDiff, capture_diff_slices};
use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

/// Shown in a diff instead of the new value of a secret.
pub const CHANGED: &str = "(hidden, changed)";
/// Shown instead of the new value of a secret if that value may be a shell command.
/// A plan whose diff adds a line with this marker gets a high risk (G12).
pub const MAY_RUN: &str = "(hidden, may be a command)";
/// Labels the placeholder of a new or changed secret while the diff is computed.
const NEW_LABEL: &str = "new";
/// Replaces [`NEW_LABEL`] if the secret may be a shell command.
const COMMAND_LABEL: &str = "command";

/// Annotations that controllers and tools maintain. Diffs leave them out.
const NOISY_ANNOTATIONS: [&str; 4] = [
    STEP_ANNOTATION,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
];

/// Returns a unified diff of an object before and after a change, or an empty text if both match.
/// Leaves out the status, managed fields and versions.
pub fn diff(before: &Value, after: &Value) -> String {
    diff_with_copies(Some(before), after, &Secrets::default())
}

/// Like [`diff`], but also leaves out `spec.replicas`, because autoscalers change it.
pub fn diff_without_replicas(before: &Value, after: &Value) -> String {
    let [before, after] = [before, after].map(|object| without_replicas(configured(object)));
    unified(Some(&before), Some(&after), &Secrets::default())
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

pub fn diff_new(object: &Value) -> String {
    diff_with_copies(None, object, &Secrets::default())
}

/// Returns the diff of a new or changed object, and also hides the copies of these secrets.
pub fn diff_with_copies(before: Option<&Value>, after: &Value, copies: &Secrets) -> String {
    unified(before.map(configured).as_ref(), Some(&configured(after)), copies)
}

/// Returns the diff for a deletion, which shows only `key_fields` of the object.
pub fn diff_removed(key_fields: &Value) -> String {
    unified(Some(key_fields), None, &Secrets::default())
}

/// Returns a value that Petrel sends or executes as approvers see it, without secrets.
pub fn to_approve(value: &Value) -> Value {
    let mut value = value.clone();
    mask_with(&mut value, &mut |secret| String::from(if may_run(secret) { MAY_RUN } else { HIDDEN }));
    value
}

/// Returns true if the configuration of an object contains a hidden value that may be a command.
pub fn hides_command(object: &Value) -> bool {
    let mut found = false;
    compute(object.to_string().len(), || {
        mask_with(&mut configured(object), &mut |secret| {
            found |= may_run(secret);
            String::from(HIDDEN)
        })
    });
    found
}

fn unified(before: Option<&Value>, after: Option<&Value>, copies: &Secrets) -> String {
    let bytes = json!([before, after]).to_string().len();
    compute(bytes, || without_gaps(&compare(before, after, copies)))
}

/// Writes `[400 spaces]` instead of a long gap in a line.
/// The gap could hide the rest of a command from approvers.
fn without_gaps(diff: &str) -> String {
    static GAP: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"[^\S\n]{100,}").expect("valid regex"));
    let count = |gap: &Captures<'_>| format!("[{} spaces]", gap[0].chars().count());
    GAP.replace_all(diff, count).into_owned()
}

/// Compares two objects as YAML. Secrets are hidden, but a changed secret appears as a changed
/// line.
fn compare(before: Option<&Value>, after: Option<&Value>, copies: &Secrets) -> String {
    let mark = placeholder_prefix();
    let mut secrets = Vec::new();
    let [masked_before, mut masked_after] =
        [before, after].map(|object| Some(marked(object?, copies, &mark, &mut secrets)));
    if let (Some(before), Some(after), Some(masked_before), Some(masked_after)) =
        (before, after, &masked_before, &mut masked_after)
    {
        keep_hidden(before, masked_before, after, masked_after);
    }
    let texts = in_same_format([masked_before, masked_after]);
    let [old, new] = texts.map(|text| MaskedLines::of(&text, &mark, &secrets));
    let [old_text, new_text] = label_secrets(&old, &new, &mark);
    let diff = TextDiff::from_lines(&old_text, &new_text);
    let diff = diff.unified_diff().context_radius(3).header("before", "after").to_string();
    let new_secret_text = if before.is_some() { CHANGED } else { HIDDEN };
    replace_placeholders(&diff, &mark, new_secret_text)
}

/// Returns the old and the new text, in which only unchanged secrets have equal placeholders.
fn label_secrets(old: &MaskedLines, new: &MaskedLines, mark: &str) -> [String; 2] {
    let partners = align_lines(old, new);
    let old_text = old.write(mark, |line, _| line.to_string());
    let new_text = new.write(mark, |line, at| {
        let secret = &new.secrets[line][at];
        match partners[line].filter(|partner| old.secrets[*partner].get(at) == Some(secret)) {
            Some(partner) => partner.to_string(),
            None if may_run(secret) => COMMAND_LABEL.into(),
            None => NEW_LABEL.into(),
        }
    });
    [old_text, new_text]
}

/// Replaces the placeholders of [`label_secrets`] with the texts that approvers see.
fn replace_placeholders(diff: &str, mark: &str, new_secret_text: &str) -> String {
    let shown = marked_parts(diff, mark).flat_map(|(label, text)| match label {
        None => ["", text],
        Some(COMMAND_LABEL) => [MAY_RUN, text],
        Some(NEW_LABEL) => [new_secret_text, text],
        Some(_) => [HIDDEN, text],
    });
    shown.collect()
}

/// Formats both objects as YAML, or both as JSON. With two formats every line would differ, and
/// approvers could not find the change. A missing object gives an empty text.
fn in_same_format(objects: [Option<Value>; 2]) -> [String; 2] {
    match objects.each_ref().map(|object| object.as_ref().map_or(Some(String::new()), limited_yaml)) {
        [Some(before), Some(after)] => [before, after],
        _ => objects.map(|object| object.as_ref().map(flat).unwrap_or_default()),
    }
}

/// Returns for each new line the index of its old line, if it has one. Aligns the lines without
/// their secrets, so that each old secret is compared with only one new secret. Otherwise one dry
/// run could test thousands of guesses for a password.
fn align_lines(old: &MaskedLines, new: &MaskedLines) -> Vec<Option<usize>> {
    let mut partners = vec![None; new.texts.len()];
    for operation in capture_diff_slices(Algorithm::Myers, &old.texts, &new.texts) {
        let (_, old_lines, new_lines) = operation.as_tag_tuple();
        old_lines.zip(new_lines).for_each(|(old_line, new_line)| partners[new_line] = Some(old_line));
    }
    partners
}

/// Returns the object with each secret replaced by a numbered placeholder. Appends the secrets to
/// `secrets`, where the number is their index.
fn marked(object: &Value, copies: &Secrets, mark: &str, secrets: &mut Vec<String>) -> Value {
    let mut object = object.clone();
    let mut numbered = |secret: &str| {
        secrets.push(secret.to_string());
        format!("{mark}{})", secrets.len() - 1)
    };
    free_texts(&mut object, &mut |text| {
        if copies.are_cut_in(text) {
            *text = numbered(text);
        }
    });
    // Mask secrets by their field names first, and hide their copies afterwards. Otherwise a
    // requester could declare the word `password` secret, which would hide that field name and
    // leave its value unmasked.
    mask_with(&mut object, &mut numbered);
    free_texts(&mut object, &mut |text| {
        let hide = |(label, part): (Option<&str>, &str)| {
            let hidden = label.map(|number| format!("{mark}{number})"));
            hidden.unwrap_or_default() + &copies.replace(part, &mut numbered)
        };
        *text = marked_parts(text, mark).map(hide).collect();
    });
    object
}

/// Keeps a value hidden after a change if it was hidden before. Otherwise a requester could reveal
/// a secret by renaming it.
fn keep_hidden(before: &Value, masked_before: &Value, after: &Value, masked_after: &mut Value) {
    match (before, after, masked_after) {
        _ if before == masked_before => {}
        (.., masked_after) if before == after && !before.is_object() && !before.is_array() => {
            *masked_after = masked_before.clone()
        }
        (Value::Object(before), Value::Object(after), Value::Object(masked_after)) => {
            // Read the smaller object, because a large list item can be the partner of many items.
            let smaller = if before.len() < after.len() { before } else { after };
            for name in smaller.keys() {
                if let Some(((before, after), masked_after)) =
                    before.get(name).zip(after.get(name)).zip(masked_after.get_mut(name))
                {
                    keep_hidden(before, &masked_before[name], after, masked_after);
                }
            }
        }
        (Value::Array(before), Value::Array(after), Value::Array(masked_after)) => {
            keep_items_hidden(before, masked_before, after, masked_after);
        }
        _ => {}
    }
}

/// Like [`keep_hidden`], for lists. Compares each old item with the new item at its position, and
/// with the new items that share an identifier with it.
fn keep_items_hidden(before: &[Value], masked_before: &Value, after: &[Value], masked_after: &mut [Value]) {
    let positions = unique_positions(after);
    let masked_items = masked_before.as_array().into_iter().flatten();
    for (at, (before, masked_before)) in before.iter().zip(masked_items).enumerate() {
        let partners = identifiers(masked_before).filter_map(|field| *positions.get(&field)?);
        for partner in partners.chain([at]).collect::<BTreeSet<_>>() {
            if let Some((after, masked_after)) = after.get(partner).zip(masked_after.get_mut(partner)) {
                keep_hidden(before, masked_before, after, masked_after);
            }
        }
    }
}

/// Maps each identifier to the position of its list item, or to `None` if several items have it.
/// Only unique identifiers match moved items, so that a dry run can test few guesses of a secret.
fn unique_positions(items: &[Value]) -> HashMap<(&String, &Value), Option<usize>> {
    let mut positions = HashMap::new();
    for (at, item) in items.iter().enumerate() {
        for field in identifiers(item) {
            positions.entry(field).and_modify(|position| *position = None).or_insert(Some(at));
        }
    }
    positions
}

/// Returns the fields that can identify a list item after it has moved.
fn identifiers(item: &Value) -> impl Iterator<Item = (&String, &Value)> {
    item.as_object().into_iter().flatten().filter(|(_, value)| value.is_string() || value.is_number())
}

/// An object as lines of YAML, apart from its secrets.
struct MaskedLines {
    /// For each line, the texts before, between and after its secrets.
    texts: Vec<Vec<String>>,
    secrets: Vec<Vec<String>>,
}

impl MaskedLines {
    /// Splits an object's text into lines and their secrets. The object must come from [`marked`].
    fn of(text: &str, mark: &str, all: &[String]) -> MaskedLines {
        let mut lines = MaskedLines { texts: Vec::new(), secrets: Vec::new() };
        for line in text.split_inclusive('\n') {
            let secret = |label: &str| label.parse().ok().and_then(|number: usize| all.get(number)).cloned();
            let labels = marked_parts(line, mark).filter_map(|(label, _)| label);
            lines.secrets.push(labels.map(|label| secret(label).unwrap_or_default()).collect());
            lines.texts.push(marked_parts(line, mark).map(|(_, text)| text.to_string()).collect());
        }
        lines
    }

    /// Returns the YAML with a placeholder for each secret. The callback `label` names the
    /// placeholder, given the line number and the secret's index in that line.
    fn write(&self, mark: &str, label: impl Fn(usize, usize) -> String) -> String {
        let mut yaml = String::new();
        for (line, texts) in self.texts.iter().enumerate() {
            for (at, text) in texts.iter().enumerate() {
                if at > 0 {
                    yaml.push_str(&format!("{mark}{})", label(line, at - 1)));
                }
                yaml.push_str(text);
            }
        }
        yaml
    }
}

/// Splits a text at placeholders for secrets, such as `(hidden <random>.12)` with the label `12`.
/// Returns each part with the label that precedes it, if there is one.
fn marked_parts<'a>(text: &'a str, mark: &'a str) -> impl Iterator<Item = (Option<&'a str>, &'a str)> {
    text.split(mark).enumerate().map(|(at, part)| match part.split_once(')').filter(|_| at > 0) {
        Some((label, rest)) => (Some(label), rest),
        None => (None, part),
    })
}

/// Formats a value as YAML with sorted keys. Does not wrap long strings.
/// Returns JSON without indentation if the YAML needs too much memory.
pub fn yaml(value: &Value) -> String {
    limited_yaml(value).unwrap_or_else(|| flat(value))
}

fn limited_yaml(value: &Value) -> Option<String> {
    let options = serde_saphyr::ser_options! { min_fold_chars: usize::MAX, folded_wrap_chars: usize::MAX };
    formatted(value, |out| serde_saphyr::to_io_writer_with_options(out, value, options))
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
    use crate::secret::growth::assert_linear;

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
    fn a_hidden_word_of_a_command_can_be_a_program() {
        let shown = |word: &str| to_approve(&json!({"args": ["--token", word]}))["args"][1].clone();
        for word in ["reboot", "shutdown now"] {
            assert_eq!(shown(word), MAY_RUN);
        }
        assert_eq!(shown("hunter2"), HIDDEN);
        let script = to_approve(&json!(["sh", "-c", "TOKEN=reboot; $TOKEN"]));
        assert_eq!(script[2], format!("TOKEN={MAY_RUN}; $TOKEN"));
    }

    #[test]
    fn a_hidden_block_is_judged_as_a_whole() {
        let shown = |block: &str| to_approve(&json!(format!("# password: |\n  {block}\necho ok")));
        assert_eq!(shown("touch a\n  touch b"), format!("# password: |\n  {MAY_RUN}\necho ok"));
        assert_eq!(shown("hunter2"), format!("# password: |\n  {HIDDEN}\necho ok"));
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
        assert_linear("one partner for all items", 100, |count| {
            let list = |pin: &str| Value::from(vec![json!({"id": 1, "pin": pin}); count]);
            let mut wide: Value = (0..count).map(|name| (name.to_string(), true)).collect();
            wide["id"] = 1.into();
            keep_hidden(&list("1"), &list(HIDDEN), &json!([wide]), &mut json!([wide]));
        });
    }
}
