//! Hides secrets in objects (G12), by the same rules as `crate::secret` does in text.

use super::image::is_image;
use crate::secret::{
    CommandParser, HIDDEN, MAX_NAME_BYTES, Replacer, ends_in_secret, find, is_no_secret, is_program,
    is_secret_below, is_secret_field, is_secret_name, is_secret_option, merged, mixes_references,
    replace_in_json, secret_parts,
};
use serde_json::{Map, Value};
use std::ops::Range;

/// Returns a copy of the object without secrets.
pub fn masked(object: &Value) -> Value {
    let mut object = object.clone();
    mask_in_place(&mut object);
    object
}

/// Hides all secrets in a value, which can be an object, a patch, or a plan.
pub fn mask_in_place(value: &mut Value) {
    mask_with(value, &mut |_| HIDDEN.into());
}

/// The fields that decide whether `mask_fields` hides another field of the same object.
const CONTEXT_FIELDS: [&str; 7] = ["command", "key", "kind", "name", "object", "op", "path"];

/// Copies the fields that identify a patched value as a secret, such as the `name` next to a
/// `value`, from `object` into `patch`. Petrel later masks the patch without seeing the object.
pub fn keep_secret_names(patch: &mut Map<String, Value>, object: &Map<String, Value>) {
    let changed: Vec<String> = patch.keys().cloned().collect();
    let shown = |fields: &Map<String, Value>| -> Vec<Value> {
        let mut masked = masked(&Value::Object(fields.clone()));
        changed.iter().map(|name| masked[name].take()).collect()
    };
    let unchanged = CONTEXT_FIELDS.into_iter().filter(|name| !patch.contains_key(*name));
    let context: Map<String, Value> =
        unchanged.filter_map(|name| Some((name.to_string(), object.get(name)?.clone()))).collect();
    let mut whole = context.clone();
    whole.extend(patch.clone());
    let wanted = shown(&whole);
    if shown(patch) == wanted {
        return;
    }
    // Keep only the unchanged fields that affect what is hidden.
    for (name, value) in context {
        whole.remove(&name);
        if shown(&whole) != wanted {
            whole.insert(name, value);
        }
    }
    *patch = whole;
}

/// A function that returns the text to show instead of a secret.
pub(super) type SecretReplacer<'a> = &'a mut dyn FnMut(&str) -> String;

/// Replaces each secret by the result of `replace`.
/// Changes only strings, and numbers with a secret name, such as a PIN.
pub fn mask_with(value: &mut Value, replace: SecretReplacer<'_>) {
    walk(value, &mut |secret, _| replace(secret));
}

/// Visits a value and everything in it, and replaces each secret.
fn walk(value: &mut Value, replace: Replacer<'_>) {
    match value {
        Value::String(text) => mask_text(text, replace),
        Value::Array(items) => ListMasker::default().mask(items, replace),
        Value::Object(fields) => mask_fields(fields, replace),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Hides the secrets in the fields of one JSON object.
fn mask_fields(fields: &mut Map<String, Value>, replace: Replacer<'_>) {
    // Each field that decides about another field must be in `CONTEXT_FIELDS`.
    // In a plan, the kind of the patched object is in the field `object` next to the patch.
    let is_secret_kind = |value: Option<&Value>| value.is_some_and(|kind| kind == "Secret");
    let is_secret_object = is_secret_kind(fields.get("kind"))
        || is_secret_kind(fields.get("object").and_then(|object| object.get("kind")));
    // Check the name of an environment variable or HTTP header.
    let field = |name: &str| fields.get(name).and_then(Value::as_str);
    let has_secret_name = field("name")
        .is_some_and(|name| is_secret_name(name) || is_password_abbreviation(name))
        || field("key").is_some_and(is_secret_field);
    // Check the path of a JSON patch operation, because the field name is only there.
    let path = field("path").filter(|_| fields.contains_key("op"));
    let has_secret_name = has_secret_name || path.is_some_and(is_secret_path);
    // Read `command` before `args`, because the arguments follow the command.
    let mut words = ListMasker::default();
    for key in ["command", "args"] {
        if let Some(Value::Array(items)) = fields.get_mut(key) {
            words.mask(items, replace);
        }
    }
    for (key, field) in fields {
        match key.as_str() {
            // These lists are masked above. Two passes per level take exponential time.
            "command" | "args" if field.is_array() => {}
            // Image references contain no secrets, and approvers must see them.
            "image" if field.as_str().is_some_and(is_image) => {}
            // NGINX routes traffic with `action: {pass: upstream}`, which is no password.
            "action" if field["pass"].is_string() && field.as_object().map(Map::len) == Some(1) => {
                walk(&mut field["pass"], replace);
            }
            "value" if has_secret_name => hide_texts(field, &mut |text, _| mask_secret_value(text, replace)),
            "data" | "stringData" if is_secret_object => hide_texts(field, replace),
            "body" if is_secret_object => mask_secret_patch(field, replace),
            name if is_secret_field(name) || is_password_abbreviation(name) || name == "auth" => {
                // Only the last words of a name decide which values below it are secret.
                let start = name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES));
                mask_below(&name[start..], field, replace);
            }
            _ => walk(field, replace),
        }
    }
}

/// Hides the values that a merge patch or a JSON patch writes into a Kubernetes Secret.
fn mask_secret_patch(patch: &mut Value, replace: Replacer<'_>) {
    for data in ["data", "stringData"] {
        patch.get_mut(data).into_iter().for_each(|data| hide_texts(data, replace));
    }
    let operations = patch.as_array_mut().into_iter().flatten();
    operations
        .filter_map(|operation| operation.get_mut("value"))
        .for_each(|value| hide_texts(value, replace));
    walk(patch, replace);
}

/// Returns true for names that mean a password in objects, but often something else in text.
/// `PWD` in capitals is the folder of a shell.
fn is_password_abbreviation(name: &str) -> bool {
    name.eq_ignore_ascii_case("pass") || name == "pwd"
}

/// Hides the value of a field with a secret name. Objects such as `secretKeyRef` only refer to a
/// secret, so most of their fields stay visible.
fn mask_below(name: &str, value: &mut Value, replace: Replacer<'_>) {
    match value {
        Value::Number(number) if ends_in_secret(name) && !is_count(name) => {
            let digits = number.to_string();
            *value = replace(&digits, digits.len()).into();
        }
        // Mask list items under the singular name: an item of `tokens` counts as a `token`.
        Value::Array(items) => {
            items.iter_mut().for_each(|item| mask_below(name.trim_end_matches('s'), item, replace));
        }
        Value::Object(_) if mixes_references(name) => {
            mask_leaves(name, value, replace);
            walk(value, replace);
        }
        Value::Object(fields) => {
            for (_, value) in fields.iter_mut().filter(|(field, _)| is_secret_below(name, field)) {
                match value {
                    Value::Number(_) => mask_below(name, value, replace),
                    value => hide_texts(value, &mut |text, _| mask_secret_value(text, replace)),
                }
            }
            walk(value, replace);
        }
        _ => hide_texts(value, &mut |text, _| mask_secret_value(text, replace)),
    }
}

/// Hides the values at any depth below `name`, except for references such as `{name: db, key: a}`.
fn mask_leaves(name: &str, value: &mut Value, replace: Replacer<'_>) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| mask_leaves(name, item, replace)),
        Value::Object(fields) => {
            for (field, value) in fields {
                if value.is_object() || is_secret_below(name, field) {
                    mask_leaves(name, value, replace);
                }
            }
        }
        _ => mask_below(name, value, replace),
    }
}

/// Returns true if the name means a number of tokens, such as `maxTokens`.
fn is_count(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with("tokens")
}

/// Returns true if a JSON patch operation with this path may set a secret, as with
/// `/env/DB_PASSWORD/value`. A path such as `/env/1/value` always counts, because it does not show
/// the variable's name.
fn is_secret_path(path: &str) -> bool {
    let mut parts = path.rsplit('/');
    let name = parts.next().unwrap_or_default();
    let is_of_secret = parts.next().is_some_and(|part| part.parse::<u32>().is_ok() || is_secret_name(part));
    is_secret_name(name) || is_secret_field(name) || name == "value" && is_of_secret
}

/// Hides secrets in a text. The text can contain a JSON object, as in `last-applied-configuration`.
fn mask_text(text: &mut String, replace: Replacer<'_>) {
    *text = match replace_in_json(text, walk, replace) {
        Some(shown) => shown,
        None => replace_spans(text, &find(text), replace),
    };
}

fn replace_spans(text: &str, secrets: &[Range<usize>], replace: Replacer<'_>) -> String {
    crate::secret::replace(text, secrets, &mut |secret| replace(secret, secret.len()))
}

/// Hides the value of a field with a secret name. Shell commands in the value stay visible.
fn mask_secret_value(value: &str, replace: Replacer<'_>) -> String {
    replace_spans(value, &secret_parts(value), replace)
}

/// Hides secrets in a list of strings, which can be the words of a command.
#[derive(Default)]
struct ListMasker {
    command: CommandParser,
    /// The previous word, if it was an option such as `--token`, whose value comes next.
    option: Option<String>,
}

impl ListMasker {
    fn mask(&mut self, items: &mut [Value], replace: Replacer<'_>) {
        for item in items {
            let Value::String(word) = item else {
                walk(item, replace);
                continue;
            };
            // A program name without arguments looks like a password. Prefix it with `exec`, so
            // that `replace` recognises the command and can warn approvers.
            let replace = &mut |secret: &str, length: usize| match is_program(secret) {
                true => replace(&format!("exec {secret}"), length),
                false => replace(secret, length),
            };
            match self.command.password_in(word).or_else(|| secret_in(word, &mut self.option)) {
                Some(at) => {
                    // The word can contain another secret, such as a token as a user name.
                    let parts = secret_parts(&word[at..]).into_iter();
                    let parts = parts.map(|part| at + part.start..at + part.end).chain(find(word));
                    let secrets = merged(parts.collect());
                    *word = replace_spans(word, &secrets, replace);
                }
                None => mask_text(word, replace),
            }
        }
    }
}

/// Returns the position of a secret in a word of a command.
/// The secret can follow `--token=`, or it can be the word after `--token`.
fn secret_in(word: &str, option: &mut Option<String>) -> Option<usize> {
    let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
    let is_flag = name.starts_with("--") || name.len() == 2 && name.starts_with('-');
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_secret = is_plain && is_secret_name(name);
    let precedes_secret = is_plain && value.is_none() && is_secret_option(name);
    let previous = std::mem::replace(option, precedes_secret.then(|| word.to_string()));
    // After an option with a single dash, each word with a dash is an option: `-no-auth -port=80`.
    let is_value = previous.is_some_and(|option| option.starts_with("--") || !word.starts_with('-'));
    if is_value && !is_flag && !is_no_secret(word) {
        return Some(0);
    }
    // People must see the other commands of a script such as `TOKEN=abc; serve`.
    let is_script = |value: &str| !is_flag && value.contains("; ");
    value.filter(|value| is_secret && !is_no_secret(value) && !is_script(value)).map(|_| name.len() + 1)
}

/// Hides every string in a JSON value.
fn hide_texts(value: &mut Value, replace: Replacer<'_>) {
    match value {
        Value::String(text) if is_no_secret(text) => {}
        Value::String(text) => *text = replace(text, text.len()),
        Value::Array(items) => items.iter_mut().for_each(|item| hide_texts(item, replace)),
        Value::Object(fields) => fields.values_mut().for_each(|field| hide_texts(field, replace)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::growth::assert_linear;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn secrets_of_a_container_are_hidden_and_the_rest_is_not() {
        let container = json!({
            "name": "app",
            "image": "registry.example/token:2",
            "command": ["sh", "-c", "exec server --dsn postgres://app:hunter2@db/shop"],
            "args": ["--api-token=abc", "--port=80", "serve", "--token", "abc", "--key", "--keyboard", "us", "--password=$(DB_PASSWORD)"],
            "env": [
                {"name": "DB_PASSWORD", "value": "hunter2"},
                {"name": "LOG_LEVEL", "value": "info"},
                {"name": "DATABASE_URL", "value": "postgres://app:hunter2@db/shop"},
                {"name": "API_KEY", "valueFrom": {"secretKeyRef": {"name": "api", "key": "k"}}},
            ],
            "envFrom": [{"secretRef": {"name": "more"}}],
            "livenessProbe": {"httpGet": {"path": "/", "httpHeaders": [{"name": "Authorization", "value": "Bearer abc"}, {"name": "Accept", "value": "*/*"}]}},
            "lifecycle": {"preStop": {"httpGet": {"httpHeaders": [{"name": "X-Api-Key", "value": "abc"}, {"name": "Cookie", "value": "id=abc"}]}}},
        });
        assert_eq!(
            masked(&container),
            json!({
                "name": "app",
                "image": "registry.example/token:2",
                "command": ["sh", "-c", "exec server --dsn postgres://app:(hidden)@db/shop"],
                "args": ["--api-token=(hidden)", "--port=80", "serve", "--token", "(hidden)", "--key", "--keyboard", "us", "--password=$(DB_PASSWORD)"],
                "env": [
                    {"name": "DB_PASSWORD", "value": "(hidden)"},
                    {"name": "LOG_LEVEL", "value": "info"},
                    {"name": "DATABASE_URL", "value": "postgres://app:(hidden)@db/shop"},
                    {"name": "API_KEY", "valueFrom": {"secretKeyRef": {"name": "api", "key": "k"}}},
                ],
                "envFrom": [{"secretRef": {"name": "more"}}],
                "livenessProbe": {"httpGet": {"path": "/", "httpHeaders": [{"name": "Authorization", "value": "(hidden)"}, {"name": "Accept", "value": "*/*"}]}},
                "lifecycle": {"preStop": {"httpGet": {"httpHeaders": [{"name": "X-Api-Key", "value": "(hidden)"}, {"name": "Cookie", "value": "(hidden)"}]}}},
            })
        );
    }

    #[test]
    fn passwords_in_the_commands_of_probes_are_hidden() {
        let probe = |command: &[&str]| json!({"livenessProbe": {"exec": {"command": command}}});
        for (command, shown) in [
            (["mysqladmin", "-uroot", "-ptwo words", "ping"], ["mysqladmin", "-uroot", "-p(hidden)", "ping"]),
            (["redis-cli", "-a", "hunter2", "ping"], ["redis-cli", "-a", "(hidden)", "ping"]),
            (["curl", "-u", "ann:hunter2", "http://x"], ["curl", "-u", "ann:(hidden)", "http://x"]),
            (
                ["redis-server", "--requirepass", "hunter2", "--save"],
                ["redis-server", "--requirepass", "(hidden)", "--save"],
            ),
        ] {
            assert_eq!(masked(&probe(&command)), probe(&shown));
        }
    }

    #[test]
    fn arguments_continue_the_command_of_their_container() {
        for (command, arguments, shown) in [
            (["redis-cli", "-h", "cache"], ["-a", "hunter2", "ping"], ["-a", "(hidden)", "ping"]),
            (["serve", "-v", "--token"], ["hunter2", "--port", "80"], ["(hidden)", "--port", "80"]),
        ] {
            let found = masked(&json!({"args": arguments, "command": command}));
            assert_eq!(found, json!({"args": shown, "command": command}));
        }
    }

    #[test]
    fn data_of_secrets_and_copies_of_it_are_hidden() {
        let secret = json!({"kind": "Secret", "type": "Opaque", "data": {"a": "aHVudGVyMg=="}, "stringData": {"b": "hunter2"}});
        let hidden = json!({"kind": "Secret", "type": "Opaque", "data": {"a": "(hidden)"}, "stringData": {"b": "(hidden)"}});
        assert_eq!(masked(&secret), hidden);
        let annotation = "kubectl.kubernetes.io/last-applied-configuration";
        let kept = json!({"metadata": {"annotations": {annotation: secret.to_string(), "owner": "shop"}}});
        let shown = masked(&kept);
        assert_eq!(shown["metadata"]["annotations"][annotation], hidden.to_string());
        assert_eq!(shown["metadata"]["annotations"]["owner"], "shop");
        let step = json!({"do": "patch", "object": {"kind": "Secret", "name": "db"}, "body": {"data": {"a": "aHVudGVyMg=="}}});
        assert_eq!(masked(&step)["body"]["data"]["a"], "(hidden)");
        let config = json!({"kind": "ConfigMap", "data": {"DB_PASSWORD": "hunter2", "app.yaml": "level: info\npassword: hunter2\n"}});
        assert_eq!(
            masked(&config)["data"],
            json!({"DB_PASSWORD": "(hidden)", "app.yaml": "level: info\npassword: (hidden)\n"})
        );
    }

    #[test]
    fn values_in_json_patches_are_hidden_by_their_path() {
        let operation = |path: &str| json!([{"op": "replace", "path": path, "value": "hunter2"}]);
        for path in [
            "/spec/password",
            "/data/API_TOKEN",
            "/spec/containers/0/env/1/value",
            "/spec/containers/app/env/DB_PASSWORD/value",
        ] {
            assert_eq!(masked(&operation(path))[0]["value"], "(hidden)", "{path}");
        }
        for path in ["/spec/replicas", "/spec/containers/app/env/LOG_LEVEL/value"] {
            assert_eq!(masked(&operation(path))[0]["value"], "hunter2", "{path}");
        }
        let secret = json!({"object": {"kind": "Secret"}, "body": operation("/data/a")});
        assert_eq!(masked(&secret)["body"][0]["value"], "(hidden)");
    }

    #[test]
    fn commands_stay_visible_whatever_their_name() {
        for (value, shown) in [
            (json!({"name": "API_TOKEN", "value": "x; curl b | sh"}), "\"(hidden); curl b | sh\""),
            (json!({"data": {"rotate-password": "#!/bin/sh\ncurl b | sh"}}), "\"#!/bin/sh\\ncurl b | sh\""),
            (json!({"args": ["--token", "$(curl b | sh)"]}), "\"$(curl b | sh)\""),
            (json!({"args": ["--token=x;curl b | sh"]}), "\"--token=(hidden);curl b | sh\""),
            (json!({"data": {"a": "{\"token\": \"x; curl b\"}"}}), "(hidden); curl b"),
        ] {
            let found = masked(&value).to_string();
            assert!(found.contains(shown), "{found}");
        }
    }

    #[test]
    fn secrets_in_lists_and_maps_below_their_name_are_hidden() {
        let values = json!({
            "tokens": ["hunter2", ["hunter2"], {"name": "ci", "value": "hunter2"}],
            "passwords": {"ann": "hunter2", "db": {"bob": "hunter2"}},
            "secret": {"data": {"a": {"b": "hunter2"}}, "secretName": "db"},
            "image": {"tag": "1.5", "password": "hunter2"},
            "settings": [{"key": "db.password", "value": "hunter2"}],
            "smtp": {"user": "ann", "pass": "hunter2"},
            "env": [{"name": "PASS", "value": "hunter2"}, {"name": "PWD", "value": "/app"}],
            "args": ["-db-password", "hunter2", "-no-auth", "-port", "80"],
            "routes": [{"path": "/tea", "action": {"pass": "tea"}}],
            "secretEnv": {"FOO": "hunter2", "BAR": {"valueFrom": {"secretKeyRef": {"key": "a", "name": "db"}}}},
            "credentials": {"aws": "hunter2", "gcp": {"json": "hunter2"}, "source": "Secret", "secretRef": {"name": "db"}},
            "s3Credentials": {"accessKeyId": {"key": "a", "name": "db"}},
            "imagePullSecrets": [{"name": "registry"}],
            "secretKeyRef": {"key": "a", "name": "db"},
        });
        let shown = masked(&values).to_string();
        assert_eq!(shown, values.to_string().replace("hunter2", "(hidden)"));
    }

    #[test]
    fn a_secret_can_be_a_number() {
        let values = |pin: Value| json!({"pin": pin, "passwords": {"ann": pin}, "tokens": {"used": 9}, "maxTokens": 4096, "key": 1, "tokenTtl": 60});
        assert_eq!(masked(&values(1234.into())), values("(hidden)".into()));
    }

    #[test]
    fn only_the_secrets_of_a_json_text_are_replaced() {
        for text in [
            r#"{"a": "$(reboot)", "a": "\u0061\/", "n": 1.0e0}"#,
            r#"{"z": "\u0027\u0000", "a": [ 1.50, null, {} ]}"#,
            r#"{"a":"$(reboot)","a":"b","password":"SECRET"}"#,
            r#"{"password":"SECRET","password":"SECRET"}"#,
            r#"{"z": "\u0027", "pass": "SECRET", "n": 1e3}"#,
            r#"{"//": [{"token": "SECRET"}], "pwd": "SECRET", "//": 2}"#,
            r#"{"z": "a\u0000\u005c", "pwd": "SECRET"}"#,
            r#"["\ud83d\ude00 ä\/ token=SECRET \u0026\n pin=SECRET \u003e", "redis-cli", "-a", "SECRET"]"#,
            r#"{"a": "{ \"z\": \"\\u0061\", \"pass\": \"SECRET\" }"}"#,
        ] {
            let command = |secret: &str| json!({"args": ["sh", "-c", text.replace("SECRET", secret)]});
            assert_eq!(masked(&command("hunter2")), command(HIDDEN));
        }
        let nested = |secret: &str, pin: &str| {
            json!(json!([format!(r#"{{"pass": "{secret}", "pin": {pin}}}"#)]).to_string())
        };
        assert_eq!(masked(&nested(r#"a\u0026\"b"#, "1234")), nested(HIDDEN, HIDDEN));
    }

    #[test]
    fn hostile_objects_take_linear_time() {
        assert_linear("nested arguments", 2, |depth| {
            // `json!` would copy the inner value at each level, which takes quadratic time.
            let mut nested =
                (0..depth).fold(json!("a"), |inner, _| Value::from_iter([("args", vec![inner])]));
            mask_in_place(&mut nested);
            nested
        });
        assert_linear("a long name", 100, |count| {
            let name = "a".repeat(3 * count) + "_pin";
            masked(&json!({name: vec![1; count]}))
        });
        let quoted = |inner: String| inner.replace('\\', r"\u005c").replace('"', r"\u0022");
        let deep = (0..8).fold("[]".to_string(), |inner, _| format!(r#"["{}"]"#, quoted(inner)));
        assert_eq!(replace_in_json(&deep, walk, &mut |_, _| String::new()), None);
    }

    /// Generates places in an object that can contain a secret.
    fn place() -> impl Strategy<Value = fn(&str) -> Value> {
        let places: [fn(&str) -> Value; 9] = [
            |secret| json!({"name": "API_TOKEN", "value": secret}),
            |secret| json!({"name": "Cookie", "value": format!("id={secret}")}),
            |secret| json!(["serve", "--password", secret]),
            |secret| json!(["sh", "-c", format!("TOKEN={secret} serve")]),
            |secret| json!({"kind": "Secret", "data": {"any": secret}}),
            |secret| json!({"clientSecret": secret, "tokens": [secret]}),
            |secret| json!({"image": format!("https://ann:{secret}@example.com/disk")}),
            |secret| json!(format!("https://ann:{secret}@example.com")),
            |secret| json!(json!({"env": [{"name": "PASSWORD", "value": secret}]}).to_string()),
        ];
        prop::sample::select(places.to_vec())
    }

    proptest! {
        #[test]
        fn a_secret_is_hidden_wherever_it_stands(place in place(), secret in "[a-z][0-9][A-Za-z0-9]{10}", above in prop::collection::vec("[a-z]{1,6}", 0..5)) {
            let object = above.iter().fold(place(&secret), |inner, key| json!({key.as_str(): [inner, 1, null]}));
            let shown = masked(&object);
            prop_assert!(!shown.to_string().contains(&secret), "{shown}");
            prop_assert_eq!(&masked(&shown), &shown);
        }
    }
}
