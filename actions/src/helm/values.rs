//! Keeps secrets away from templates that the requester has written (G12).
//!
//! Petrel renders a chart before anybody approves it. A template can print a secret in any
//! encoding, so hiding the output is not enough.

use super::chart::{parsed, unambiguous_json};
use super::fetch::HelmChart;
use super::names::SUPERSEDED;
use super::release::Release;
use super::run::given_values;
use crate::cluster::Cluster;
use crate::objects::{Secrets, masked};
use serde_json::Value;
use std::collections::BTreeSet;

/// Maximum size of the values of a request in bytes, as indented JSON.
const LARGEST_VALUES: usize = 8 << 20;
/// Tells people what [`may_become_template`] finds.
const TEMPLATE_SYNTAX: &str = r"{{, \, !!, !<, %TAG, <no value> or a { at the end";

/// Returns YAML values as JSON, which `helm` reads in the same way each time. If the original has
/// the keys `1` and `"1"`, `helm` chooses one at random, so a check could see the other value.
pub async fn unambiguous(cluster: &Cluster, values: &str) -> Result<String, String> {
    if values.is_empty() {
        return Ok(String::new());
    }
    let given = given_values(cluster, &[], values).await.map_err(without_values)?;
    unambiguous_json(&given, LARGEST_VALUES)
        .ok_or_else(|| "the values are too large or too deeply nested".into())
}

/// Keeps only the line number of an error about the values. The parser's message can quote a
/// secret, for example a password that begins with `*`.
fn without_values(error: String) -> String {
    if !error.starts_with("helm: ") {
        return error;
    }
    let after = error.split_once("yaml: line ").and_then(|(_, rest)| rest.split_once(':'));
    let line = after.and_then(|(number, _)| number.parse::<u16>().ok());
    let place = line.map(|line| format!(" near line {line}")).unwrap_or_default();
    format!("the values are not valid YAML{place}; put texts with special characters in quotes")
}

/// Returns true if the values of a revision cannot read the cluster through a template.
/// Revisions that were superseded before the installed revision `before` are harmless, because
/// `helm` does not render them.
pub fn is_harmless(chart: &HelmChart, before: &Release, revision: &Release) -> bool {
    let is_unused = revision.version < before.version && revision.info.status == SUPERSEDED;
    !chart.may_look_up || is_unused || !any_name_or_text(&revision.config, may_become_template)
}

/// Checks that templates written by the requester can read neither the cluster nor the release's
/// stored secrets. Returns the names of the stored secrets that the chart gets. `values` must come
/// from [`unambiguous`].
pub async fn protect_secrets(
    cluster: &Cluster,
    chart: &HelmChart,
    before: &Release,
    set: &[String],
    values: &str,
) -> Result<Vec<String>, String> {
    let shown = masked(&before.config);
    if shown == before.config && !chart.may_look_up {
        return Ok(Vec::new());
    }
    let given = given_values(cluster, set, values).await?;
    // Refuse template syntax in values, because many charts execute values as templates, with the
    // function `tpl`.
    if chart.may_look_up && any_name_or_text(&given, may_become_template) {
        return Err(format!("values cannot contain {TEMPLATE_SYNTAX}, because this chart may read Secrets"));
    }
    if !is_harmless(chart, before, before) {
        return Err(format!(
            "the release has a value with {TEMPLATE_SYNTAX}, and this chart may read Secrets; \
             remove the value with plain Helm first"
        ));
    }
    let kept = kept_secrets(&before.config, &shown, &given);
    let reader = match chart.name.as_deref() {
        _ if kept.is_empty() => return Ok(kept),
        None => "an uploaded chart",
        name if name != before.chart.metadata["name"].as_str() => "another chart",
        _ if has_syntax(&given) => "a value with several lines, or with quotes, brackets, ! or \\",
        _ => return Ok(kept),
    };
    Err(write_again(&format!("{reader} could read the stored secrets"), &kept))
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

/// Returns true if values contain characters that mean something in templates or in YAML. If a
/// chart prints such a value next to a secret, the value can move, split or decode the secret.
fn has_syntax(values: &Value) -> bool {
    let is_syntax = |c: char| c.is_control() || "{[!\\\"'\u{2028}\u{2029}".contains(c);
    any_name_or_text(values, |text| text.contains(is_syntax))
}

/// Returns true if a text has the start of a template, or can get one when a chart joins it with
/// another text or parses it as YAML. Escapes and the tag `!!binary` can both encode `{{`.
fn may_become_template(text: &str) -> bool {
    ["{{", "\\", "!!", "!<", "%TAG"].iter().any(|part| text.contains(part))
        || text.trim_end().ends_with('{')
        // Helm removes `<no value>` from the result of a template, and so joins its neighbours.
        || text.split("<no").skip(1).any(|rest| rest.starts_with(char::is_whitespace))
}

/// Returns true if any string or field name, at any depth, passes the test.
fn any_name_or_text(values: &Value, test: impl Fn(&str) -> bool + Copy) -> bool {
    match values {
        Value::String(text) => test(text),
        Value::Array(items) => items.iter().any(|item| any_name_or_text(item, test)),
        Value::Object(fields) => {
            fields.iter().any(|(name, value)| test(name) || any_name_or_text(value, test))
        }
        _ => false,
    }
}

fn write_again(why: &str, names: &[String]) -> String {
    format!("{why}; write these values below the command again: {}", names.join(", "))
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
    use serde_json::json;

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
    fn templates_tags_and_escapes_in_values_are_syntax() {
        for text in ["{{ .Values }}", "a\nb: c", "!!binary", "\u{1b}[", "\"\\x", "[a"] {
            assert!(has_syntax(&json!({"list": [text]})) && has_syntax(&json!({text: 1})), "{text}");
        }
        let plain =
            json!({"image": {"tag": "1.5+a"}, "url": "https://a.example/?b=1&c=2", "cron": "*/5 * * * *"});
        assert!(!has_syntax(&plain));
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
