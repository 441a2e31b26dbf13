//! Finds copies of secrets. A Helm chart can write its values to any place, without their names.

use super::mask::mask;
use crate::secret::HIDDEN;
use base64::{Engine, prelude::BASE64_STANDARD};
use regex::{Captures, Regex};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Minimum length of a copy in bytes. Shorter secrets are often parts of other words.
const SHORTEST: usize = 6;

/// Fields of Kubernetes' own kinds that can contain any text.
const TEXTS: [&str; 7] = ["data", "binaryData", "stringData", "annotations", "args", "command", "value"];

/// The secrets in some values, such as those of a Helm release.
pub struct Secrets {
    /// The lines of each secret, and each secret in base64.
    texts: BTreeSet<String>,
    pattern: Option<Regex>,
}

impl Secrets {
    /// Finds the secrets in values, for example by the names of their fields.
    pub fn of<'a>(values: impl IntoIterator<Item = &'a Value>) -> Secrets {
        let mut texts = BTreeSet::new();
        for value in values {
            mask(&mut value.clone(), &mut |secret| {
                texts.extend(secret.lines().map(|line| line.trim().to_string()));
                texts.insert(BASE64_STANDARD.encode(secret));
                HIDDEN.into()
            });
        }
        texts.retain(|text| text.len() >= SHORTEST);
        // Prefer the longest, because one secret can begin with another.
        let mut longest: Vec<&String> = texts.iter().collect();
        longest.sort_by_key(|text| Reverse(text.len()));
        let escaped: Vec<String> = longest.into_iter().map(|text| regex::escape(text)).collect();
        let any = || Regex::new(&escaped.join("|")).or_else(|_| Regex::new("(?s).+"));
        // If there are too many secrets for a pattern, each text counts as secret.
        let pattern = if escaped.is_empty() { None } else { any().ok() };
        Secrets { texts, pattern }
    }

    /// Returns true if the text is one of the secrets, perhaps in base64.
    pub fn contains(&self, text: &str) -> bool {
        self.texts.contains(text)
    }

    /// Hides all copies of the secrets in a text.
    pub fn hide(&self, text: &str) -> String {
        self.replace(text, &|_| HIDDEN)
    }

    fn replace(&self, text: &str, shown: &dyn Fn(&str) -> &'static str) -> String {
        match &self.pattern {
            Some(pattern) => pattern.replace_all(text, |found: &Captures<'_>| shown(&found[0])).into_owned(),
            None => text.into(),
        }
    }

    /// Replaces copies of the secrets in those fields of an object that can contain any text.
    /// Approvers must see all others, such as images, names and rights.
    pub fn replace_in(&self, object: &mut Value, shown: &dyn Fn(&str) -> &'static str) {
        self.replace_below(object, false, shown);
        let group = object["apiVersion"].as_str().unwrap_or_default();
        let is_custom = group.contains('.') && !group.contains(".k8s.io/");
        if let Some(spec) = object.get_mut("spec").filter(|_| is_custom) {
            self.replace_below(spec, true, shown);
        }
    }

    fn replace_below(&self, value: &mut Value, is_text: bool, shown: &dyn Fn(&str) -> &'static str) {
        match value {
            Value::String(text) if is_text => *text = self.replace(text, shown),
            Value::Array(items) => {
                items.iter_mut().for_each(|item| self.replace_below(item, is_text, shown));
            }
            Value::Object(fields) => {
                for (name, field) in fields.iter_mut().filter(|(name, _)| *name != "image") {
                    self.replace_below(field, is_text || TEXTS.contains(&name.as_str()), shown);
                }
            }
            _ => {}
        }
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
    fn a_value_with_a_secret_name_hides_no_image_name_or_right() {
        let secrets = Secrets::of([&json!({"password": "cluster-admin", "token": "evil/app:1"})]);
        let shown = |mut object: Value| {
            secrets.replace_in(&mut object, &|_| HIDDEN);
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
