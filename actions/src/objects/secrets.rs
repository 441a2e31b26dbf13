//! Finds copies of secrets. A Helm chart can write its values to any place, without their names.

use super::mask::{Hidden, mask};
use crate::secret::HIDDEN;
use base64::{Engine, prelude::BASE64_STANDARD};
use regex::Regex;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Minimum length of a copy in bytes. Shorter secrets are often parts of other words.
const MIN_SECRET_BYTES: usize = 6;

/// Fields of Kubernetes' own kinds that can contain any text.
const TEXTS: [&str; 7] = ["data", "binaryData", "stringData", "annotations", "args", "command", "value"];

/// The secrets in some values, such as those of a Helm release.
#[derive(Default)]
pub struct Secrets {
    patterns: Vec<Regex>,
}

impl Secrets {
    /// Finds the secrets in values, for example by the names of their fields.
    ///
    /// Pass stored values before those of a request, because earlier values are hidden first.
    /// Otherwise a requester could hide only the beginning of a stored secret, and read the rest.
    pub fn of<'a>(values: impl IntoIterator<Item = &'a Value>) -> Secrets {
        Secrets { patterns: values.into_iter().filter_map(pattern).collect() }
    }

    /// Hides all copies of the secrets in a text.
    pub fn hide(&self, text: &str) -> String {
        self.replace(text, &mut |_| HIDDEN.into())
    }

    /// Replaces each copy of a secret by the result of `hidden`.
    pub(super) fn replace(&self, text: &str, hidden: Hidden<'_>) -> String {
        replace(text, &self.patterns, hidden)
    }

    /// Returns true if the usual masks hide only a part of a copy in this text. The mask for URLs,
    /// for example, ends at an `@` in the password.
    pub(super) fn are_cut_in(&self, text: &str) -> bool {
        let count = |text: &str| self.patterns.iter().map(|one| one.find_iter(text).count()).sum::<usize>();
        let all = count(text);
        if all == 0 {
            return false;
        }
        let (mut shown, mut hidden) = (Value::from(text), 0);
        mask(&mut shown, &mut |secret| {
            hidden += count(secret);
            " ".into()
        });
        hidden + count(shown.as_str().unwrap_or_default()) < all
    }

    /// Returns true if an object has a copy of a secret that no name or format marks as secret.
    pub fn are_copied_into(&self, object: &Value) -> bool {
        let (mut object, mut found) = (object.clone(), false);
        free_texts(&mut object, &mut |text| found |= self.are_cut_in(text));
        mask(&mut object, &mut |_| String::new());
        free_texts(&mut object, &mut |text| found |= self.patterns.iter().any(|one| one.is_match(text)));
        found
    }

    /// Returns the copies of secrets that a diff of this object would show, for example in names.
    pub fn visible_in(&self, object: &Value) -> BTreeSet<String> {
        let mut object = object.clone();
        free_texts(&mut object, &mut String::clear);
        let mut cut = BTreeSet::new();
        texts_below(&mut object, true, &mut |text| cut.extend(self.are_cut_in(text).then(|| text.clone())));
        mask(&mut object, &mut |_| String::new());
        let (mut found, mut rest) = (cut, vec![&object]);
        while let Some(value) = rest.pop() {
            let texts = match value {
                Value::Object(fields) => {
                    rest.extend(fields.values());
                    fields.keys().cloned().collect()
                }
                Value::Array(items) => {
                    rest.extend(items);
                    Vec::new()
                }
                other => vec![other.as_str().map_or_else(|| other.to_string(), String::from)],
            };
            for text in &texts {
                found.extend(
                    self.patterns.iter().flat_map(|one| one.find_iter(text)).map(|copy| copy.as_str().into()),
                );
            }
        }
        found
    }
}

/// Returns a pattern for the lines of each secret, and for each secret in base64.
fn pattern(values: &Value) -> Option<Regex> {
    let mut texts = Vec::new();
    mask(&mut values.clone(), &mut |secret| {
        texts.extend(secret.lines().map(|line| line.trim().to_string()));
        // Errors quote a text with escapes.
        texts.push(Value::from(secret).to_string().trim_matches('"').into());
        texts.push(BASE64_STANDARD.encode(secret));
        HIDDEN.into()
    });
    texts.retain(|text| text.len() >= MIN_SECRET_BYTES);
    if texts.is_empty() {
        return None;
    }
    // Prefer the longest, because one secret can begin with another.
    texts.sort_by_key(|text| Reverse(text.len()));
    let escaped: Vec<String> = texts.iter().map(|text| regex::escape(text)).collect();
    // Hide the rest of the word too, because a new password is often the old one plus a suffix.
    let pattern = Regex::new(&format!("(?:{})[A-Za-z0-9_-]*", escaped.join("|")));
    // If there are too many secrets for a pattern, each text counts as secret.
    pattern.or_else(|_| Regex::new("(?s).+")).ok()
}

/// Replaces the matches of the first pattern, and those of the other patterns between them.
fn replace(text: &str, patterns: &[Regex], hidden: Hidden<'_>) -> String {
    let Some((first, others)) = patterns.split_first() else { return text.into() };
    let (mut shown, mut end) = (String::new(), 0);
    for found in first.find_iter(text) {
        shown.push_str(&replace(&text[end..found.start()], others, hidden));
        shown.push_str(&hidden(found.as_str()));
        end = found.end();
    }
    shown + &replace(&text[end..], others, hidden)
}

/// Visits the fields of an object that can contain any text.
/// Approvers must see all others, such as images, names and rights.
pub(super) fn free_texts(object: &mut Value, visit: &mut dyn FnMut(&mut String)) {
    let group = object["apiVersion"].as_str().unwrap_or_default();
    let is_custom = group.contains('.') && !group.contains(".k8s.io/");
    for (name, field) in object.as_object_mut().into_iter().flatten() {
        texts_below(field, is_custom && name == "spec" || TEXTS.contains(&name.as_str()), visit);
    }
}

fn texts_below(value: &mut Value, is_text: bool, visit: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(text) if is_text => visit(text),
        Value::Array(items) => items.iter_mut().for_each(|item| texts_below(item, is_text, visit)),
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut().filter(|(name, _)| *name != "image") {
                texts_below(field, is_text || TEXTS.contains(&name.as_str()), visit);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn copies_of_secrets_are_hidden_without_a_telling_name() {
        let key = "-----BEGIN PRIVATE KEY-----\nQWxhZGRpbg\n-----END PRIVATE KEY-----\n";
        let values =
            json!({"database": {"password": "hunter2", "user": "checkout"}, "pin": 12, "tls": {"key": key}});
        let secrets = Secrets::of([&values, &"token: hunter2-b\nlevel: normal".into()]);
        for (text, shown) in [
            ("login checkout hunter2", "login checkout (hidden)"),
            ("dsn=app/hunter2@db, or aHVudGVyMg==", "dsn=app/(hidden)@db, or (hidden)"),
            ("hunter2-b", "(hidden)"),
            ("  QWxhZGRpbg", "  (hidden)"),
            ("normal on port 12", "normal on port 12"),
        ] {
            assert_eq!(secrets.hide(text), shown);
        }
        assert_eq!(Secrets::of([&Value::Null]).hide("hunter2"), "hunter2");
    }

    #[test]
    fn a_requester_cannot_uncover_the_rest_of_a_stored_secret() {
        let secrets = Secrets::of([&json!({"password": "sw0rdfish"}), &json!({"token": "login sw"})]);
        assert_eq!(secrets.hide("login sw0rdfish!"), "login (hidden)!");
    }

    #[test]
    fn a_value_with_a_secret_name_hides_no_image_name_or_right() {
        let secrets = Secrets::of([&json!({"password": "cluster-admin", "token": "evil/app:1"})]);
        let shown = |mut object: Value| {
            free_texts(&mut object, &mut |text| *text = secrets.hide(text));
            object
        };
        let binding =
            json!({"apiVersion": "rbac.authorization.k8s.io/v1", "roleRef": {"name": "cluster-admin"}});
        assert_eq!(shown(binding.clone()), binding);
        let container = |argument: &str| json!({"spec": {"image": "evil/app:1", "args": [argument]}});
        assert_eq!(shown(container("--db=cluster-admin")), container("--db=(hidden)"));
        let custom = |login: &str| json!({"apiVersion": "example.org/v1", "spec": {"login": login, "image": "evil/app:1"}});
        assert_eq!(shown(custom("app cluster-admin")), custom("app (hidden)"));
    }
}
