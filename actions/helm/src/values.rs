//! Keeps secrets away from templates that the requester has written (G12).
//!
//! Petrel renders a chart before anybody approves it. A template can print a secret in any
//! encoding, so hiding the output is not enough.

use super::chart::{parsed, unambiguous_json};
use super::fetch::HelmChart;
use super::release::Release;
use super::run::{HelmError, given_values};
use cluster::Cluster;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use text::mask::{Secrets, masked};

/// Maximum size of the values of a release in bytes, as indented JSON.
const LARGEST_VALUES: usize = 8 << 20;
/// Tells people what [`may_become_template`] finds.
const TEMPLATE_SYNTAX: &str = r"{{, \, !!, !<, %TAG, <no value> or a { at the end";

const WRITE_AGAIN: &str = "write these values below the command again";
/// The characters that a plain text can have after its first one, apart from letters and digits.
const PLAIN_PUNCTUATION: &str = "-_./:@+=?&~";

/// Returns the values of a request as `helm` reads them. `file` is YAML.
pub async fn read_values(
    cluster: &Cluster,
    set: &BTreeMap<String, String>,
    file: &str,
) -> Result<Value, HelmError> {
    if set.is_empty() && file.is_empty() {
        return Ok(json!({}));
    }
    // Apply the nulls first. Otherwise `a[0]=null` could hide `a[00]=x` from the checks, although
    // `values_for_helm` repeats `a[00]=x`.
    let options = [set_options(set, is_null), set_options(set, |value| !is_null(value))].concat();
    given_values(cluster, &options, file).await.map_err(|error| error.map_text(without_values))
}

/// Returns the options and the file that give a chart the stored values and those of the request.
/// `given` is the result of [`read_values`] for `set`.
///
/// The file is JSON, which `helm` reads in the same way each time. If YAML has the keys `1` and
/// `"1"`, `helm` chooses one at random, so a check could see the other value.
pub fn values_for_helm(
    stored: &Value,
    given: &Value,
    set: &BTreeMap<String, String>,
) -> Result<(Vec<String>, String), HelmError> {
    let file = unambiguous_json(&merged(stored, given), LARGEST_VALUES)
        .ok_or_else(|| HelmError::Failed("the values are too large or too deeply nested".into()))?;
    // Repeat `--set`, because `helm` reads the numbers in a file as floats, and prints 20270104 as
    // `2.0270104e+07`. A repeated `null` would also remove the chart's default.
    Ok((set_options(set, |value| !is_null(value)), file))
}

/// Returns the options `--set` for the values that pass a test.
fn set_options(set: &BTreeMap<String, String>, test: impl Fn(&str) -> bool) -> Vec<String> {
    let chosen = set.iter().filter(|(_, value)| test(value));
    chosen.flat_map(|(name, value)| ["--set".to_string(), format!("{name}={value}")]).collect()
}

fn is_null(value: &str) -> bool {
    value.eq_ignore_ascii_case("null")
}

/// Merges values like `helm upgrade --reset-then-reuse-values`. A null removes a stored value.
fn merged(stored: &Value, given: &Value) -> Value {
    let (Some(stored), Some(given)) = (stored.as_object(), given.as_object()) else { return given.clone() };
    let mut all = stored.clone();
    for (name, value) in given {
        match all.remove(name).unwrap_or_default() {
            old if value.is_null() && !old.is_null() => {}
            old => drop(all.insert(name.clone(), merged(&old, value))),
        }
    }
    all.into()
}

/// Keeps only the line number of an error about the values. The parser's message can quote a
/// secret, for example a password that begins with `*`.
fn without_values(error: String) -> String {
    if !error.starts_with("helm: ") || error.starts_with("helm: failed parsing --set data") {
        return error;
    }
    let after = error.split_once("yaml: line ").and_then(|(_, rest)| rest.split_once(':'));
    let line = after.and_then(|(number, _)| number.parse::<u16>().ok());
    let place = line.map(|line| format!(" near line {line}")).unwrap_or_default();
    format!("the values are not valid YAML{place}; put texts with special characters in quotes")
}

/// Checks that templates written by the requester can read neither the cluster nor the release's
/// stored secrets. Returns the names of the stored secrets that the chart gets.
pub fn protect_secrets(chart: &HelmChart, before: &Release, given: &Value) -> Result<Vec<String>, String> {
    // Refuse template syntax in values, because many charts execute values as templates, with the
    // function `tpl`.
    if chart.may_look_up && find_text(given, may_become_template).is_some() {
        return Err(format!("values cannot contain {TEMPLATE_SYNTAX}, because this chart may read Secrets"));
    }
    if chart.may_look_up
        && let Some(name) = find_text(&merged(&before.config, given), may_become_template)
    {
        return Err(format!(
            "the release has a value with {TEMPLATE_SYNTAX}, and this chart may read Secrets; \
             replace or remove {name}"
        ));
    }
    let kept = kept_secrets(&before.config, &masked(&before.config), given);
    let why = match (chart.name.as_deref(), why_not_plain(given)) {
        _ if kept.is_empty() => return Ok(kept),
        (None, _) => "an uploaded chart could read the stored secrets".into(),
        (name, _) if name != before.chart.metadata["name"].as_str() => {
            "another chart could read the stored secrets".into()
        }
        (_, Some(why)) if chart.may_look_up => {
            return Err(format!(
                "the chart gets stored secrets, so {why}. If the chart calls lookup, use plain Helm. \
                 If not, {WRITE_AGAIN}: {}",
                kept.join(", ")
            ));
        }
        (_, Some(why)) => format!("the chart gets stored secrets, so {why}"),
        (_, None) => return Ok(kept),
    };
    Err(write_again(&why, &kept))
}

/// Says which value is not plain, if there is one. A chart can print such a value next to a secret.
/// YAML or a template could then move, split or decode that secret.
pub fn why_not_plain(given: &Value) -> Option<String> {
    let name = find_text(given, |text| !is_plain(text))?;
    Some(format!(
        "{name} must be one word of letters, digits and {PLAIN_PUNCTUATION} that begins like a name or a path"
    ))
}

/// Returns true if a text has no special meaning in YAML or in a template, wherever it stands.
fn is_plain(text: &str) -> bool {
    let word = ["--", "-", ".", "_"].iter().find_map(|start| text.strip_prefix(start)).unwrap_or(text);
    text.is_empty()
        || word.starts_with(|c: char| c.is_alphanumeric() || c == '/')
            && word.chars().all(|c| c.is_alphanumeric() || PLAIN_PUNCTUATION.contains(c))
            && !word.ends_with(':')
}

/// Fails if an upgrade moves a stored secret to a field that diffs show, such as an image.
/// `kept` is the result of [`protect_secrets`].
pub fn check_copies(before: &Release, after: &Release, kept: &[String]) -> Result<(), String> {
    // A value can stop counting as a secret, for example if the `name` next to it changes.
    let hidden = kept_secrets(&after.config, &masked(&after.config), &Value::Null);
    if kept.iter().any(|name| !hidden.contains(name)) {
        return Err(write_again("a stored secret would no longer be hidden", kept));
    }
    let secrets = Secrets::of([&before.config]);
    let visible = |release: &Release| -> BTreeSet<String> {
        let manifests = release.hooks.iter().map(|hook| &hook.manifest).chain([&release.manifest]);
        manifests.flat_map(|text| parsed(text)).flat_map(|object| secrets.visible_in(&object)).collect()
    };
    if kept.is_empty() || visible(after).is_subset(&visible(before)) {
        return Ok(());
    }
    Err(write_again("the diff would show a stored secret", kept))
}

/// Returns true if a text has the start of a template, or can get one when a chart joins it with
/// another text or parses it as YAML. Escapes and the tag `!!binary` can both encode `{{`.
fn may_become_template(text: &str) -> bool {
    ["{{", "\\", "!!", "!<", "%TAG"].iter().any(|part| text.contains(part))
        || text.trim_end().ends_with('{')
        // Helm removes `<no value>` from the result of a template, and so joins its neighbours.
        || text.split("<no").skip(1).any(|rest| rest.starts_with(char::is_whitespace))
}

/// Returns the name of a value in which a string or a field name passes the test: `image.tag`.
fn find_text(values: &Value, test: impl Fn(&str) -> bool + Copy) -> Option<String> {
    match values {
        Value::String(text) => test(text).then(String::new),
        Value::Array(items) => items.iter().find_map(|item| find_text(item, test)),
        Value::Object(fields) => fields.iter().find_map(|(name, value)| {
            let below = if test(name) { String::new() } else { find_text(value, test)? };
            Some(if below.is_empty() { name.clone() } else { format!("{name}.{below}") })
        }),
        _ => None,
    }
}

fn write_again(why: &str, names: &[String]) -> String {
    format!("{why}; {WRITE_AGAIN}: {}", names.join(", "))
}

/// Returns the names of the secrets that an upgrade keeps, such as `database.password`.
/// `shown` are the stored values without secrets.
fn kept_secrets(stored: &Value, shown: &Value, given: &Value) -> Vec<String> {
    let mut kept = Vec::new();
    for (name, value) in stored.as_object().into_iter().flatten() {
        match given.get(name) {
            _ if shown[name] == *value => {}
            // A given value replaces the stored one, unless both are objects, which Helm merges.
            Some(inner) if !value.is_object() || !inner.is_object() => {}
            inner if value.is_object() => {
                let below = kept_secrets(value, &shown[name], inner.unwrap_or(&Value::Null));
                kept.extend(below.iter().map(|rest| format!("{name}.{rest}")));
            }
            _ => kept.push(name.clone()),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_cannot_move_a_stored_secret_to_a_visible_field() {
        let release = |object: Value| Release {
            config: json!({"password": "hunter2"}),
            manifest: format!("---\n{object}\n"),
            ..Release::default()
        };
        let check = |object| check_copies(&release(json!({})), &release(object), &["password".into()]);
        assert_eq!(check(json!({"data": {"login": "app hunter2"}})), Ok(()));
        assert!(check(json!({"spec": [{"image": "x hunter2"}]})).is_err());
        assert!(check(json!({"data": {"hunter2": ""}})).is_err());
    }

    #[test]
    fn an_upgrade_cannot_uncover_a_stored_secret_by_changing_its_name() {
        let release = |name: &str| Release {
            config: json!({"env": {"name": name, "value": "hunter2"}}),
            ..Release::default()
        };
        let check = |name| check_copies(&release("DB_PASSWORD"), &release(name), &["env.value".into()]);
        assert_eq!(check("API_TOKEN"), Ok(()));
        assert!(check("COLOUR").unwrap_err().contains("no longer be hidden"));
    }

    #[test]
    fn an_error_about_the_values_quotes_none_of_them() {
        let shown = |error: &str| without_values(format!("helm: cannot parse: yaml: {error}"));
        assert!(!shown("unknown anchor 'hunter2' referenced").contains("hunter2"));
        assert!(shown("line 3: did not find expected key").contains("not valid YAML near line 3;"));
    }

    #[test]
    fn a_text_that_means_something_in_yaml_or_in_a_template_is_not_plain() {
        let yaml =
            ["? x", "?", "- a", "-", "---a", "...", "a:", "a: b", "a,b", "*a", "&a", "|", ">", "#", "<<"];
        for text in yaml.into_iter().chain(["{{1}}", "a\nb", "a\u{2028}", "!!binary", "\"\\x", "[a", "%x"]) {
            assert!(
                why_not_plain(&json!({"a": {"list": [text]}})).unwrap().starts_with("a.list must"),
                "{text}"
            );
            assert!(why_not_plain(&json!({text: 1})).is_some(), "{text}");
        }
        let plain =
            json!(["1.5+a", "https://a.example/?b=1&c=2", "--level=debug", "/data", ".cache", "", -1]);
        assert_eq!(why_not_plain(&plain), None);
    }

    #[test]
    fn given_values_are_merged_with_stored_ones_as_in_helm() {
        let stored = json!({"a": {"b": 1, "c": 2, "d": null}, "list": [1, 2], "e": {"f": 1}, "g": 1});
        let given = json!({"a": {"b": null, "d": null, "h": 3}, "list": [3], "e": 1, "g": {"i": null}});
        let expected = json!({"a": {"c": 2, "d": null, "h": 3}, "list": [3], "e": 1, "g": {"i": null}});
        assert_eq!(merged(&stored, &given), expected);
        assert_eq!(merged(&Value::Null, &given), given);
    }

    #[test]
    fn a_template_is_found_in_the_encodings_of_yaml() {
        let tagged = ["a: !!binary e3s=", "a: !<tag:yaml.org,2002:binary> e3s=", "%TAG ! tag:yaml.org,2002:"];
        for text in tagged.into_iter().chain(["{{ 1 }}", r#"a: "\x7b\u007b""#, "a {", "{<no value>{ 1 }}"]) {
            assert!(may_become_template(text), "{text}");
        }
        for text in ["Passw0rd!", "<noreply@a.example>", r#"{"a": {"b": [1]}}"#, "home: ${HOME}\nname: 'a'"] {
            assert!(!may_become_template(text), "{text}");
        }
    }

    #[test]
    fn only_given_values_replace_stored_secrets() {
        let stored =
            json!({"db": {"user": "app", "password": "a1"}, "env": [{"name": "TOKEN", "value": "b2"}]});
        let kept = |given: Value| kept_secrets(&stored, &masked(&stored), &given);
        assert_eq!(kept(json!({})), ["db.password", "env"]);
        assert_eq!(kept(json!({"db": {"user": "eve"}, "db.password": "x", "env": []})), ["db.password"]);
        assert_eq!(kept(json!({"db": {"password": "new"}})), ["env"]);
    }
}
