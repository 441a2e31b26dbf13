//! Hides the secrets in the description, the values and the notes of a release.

use super::release::{Release, parse_objects};
use crate::cluster::{Result, without_objects};
use crate::compute::mask_or_omit;
use crate::objects::{Secrets, masked, yaml};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

/// Maximum number of words to take from Secrets. With that many, the notes are too large to show.
const MAX_WORDS: usize = 100_000;

impl Release {
    pub fn description(&self) -> String {
        let description = &self.info.description;
        let bytes = description.len() + self.config.to_string().len();
        mask_or_omit(bytes, || Secrets::of([&self.config]).hide(&without_objects(description)))
    }

    /// Returns the values that people have set, and the notes of the chart, without secrets.
    pub fn values_and_notes(&self) -> String {
        let values = match &self.config {
            Value::Null => "none\n".into(),
            config => mask_or_omit(config.to_string().len(), || yaml(&masked(config))),
        };
        format!("VALUES\n{}\n\nNOTES\n{}", values.trim_end(), self.notes())
    }

    fn notes(&self) -> String {
        let notes = &self.info.notes;
        if notes.is_empty() {
            return String::new();
        }
        let Ok(sources) = self.sources_of_secrets() else {
            return "(not shown: Petrel cannot parse the manifests, so it cannot hide their passwords)"
                .into();
        };
        mask_or_omit(notes.len() + sources.to_string().len(), || Secrets::of([&sources]).hide(notes))
    }

    /// Returns everything that can contain a password of the notes: the values, the chart's
    /// defaults, the objects, and the decoded data of the Secrets.
    fn sources_of_secrets(&self) -> Result<Value> {
        // Parse all manifests as one text, so that the parser's limits apply to their sum.
        let hooks = self.hooks.iter().map(|hook| hook.manifest.as_str());
        let manifests: Vec<&str> = hooks.chain([self.manifest.as_str()]).collect();
        let objects = parse_objects(&manifests.join("\n---\n"))?.into_iter().map(|(_, object)| object);
        let (secrets, others): (Vec<Value>, Vec<Value>) = objects
            .filter(|object| object["kind"] != "CustomResourceDefinition")
            .partition(|object| object["kind"] == "Secret");
        let data: Vec<String> = secrets.iter().flat_map(decoded_data).collect();
        // A URL or a file in a Secret contains the password as one of its words.
        let words = data.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric()));
        let words: Vec<&str> = words.filter(|word| looks_generated(word)).take(MAX_WORDS).collect();
        let mut sources =
            vec![json!([self.config, self.chart.values, data, { "passwords": (&data, words) }])];
        sources.extend(others);
        Ok(sources.into())
    }
}

/// Returns the values of a Secret as texts.
fn decoded_data(secret: &Value) -> impl Iterator<Item = String> {
    let texts =
        |field: &str| secret[field].as_object().into_iter().flatten().filter_map(|(_, value)| value.as_str());
    // Like Kubernetes, ignore line breaks in base64.
    let bytes = texts("data").filter_map(|text| BASE64_STANDARD.decode(text.replace(['\r', '\n'], "")).ok());
    bytes.filter_map(|bytes| String::from_utf8(bytes).ok()).chain(texts("stringData").map(String::from))
}

/// Returns true for a long word with a digit or a capital letter after its first character.
fn looks_generated(word: &str) -> bool {
    word.len() >= 8 && word.bytes().skip(1).any(|byte| !byte.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::super::release::Hook;
    use super::*;

    #[test]
    fn huge_texts_of_a_release_are_left_out() {
        let mut release = Release::default();
        (release.info.description, release.info.notes) = ("a ".repeat(2 << 20), "b ".repeat(2 << 20));
        assert!([release.description(), release.notes()] == ["(too large to show)"; 2]);
    }

    #[test]
    fn notes_are_left_out_if_the_manifests_together_exceed_a_limit_of_the_parser() {
        let long_texts = format!("{{a: &a {}, b: [{}]}}", "a".repeat(300_000), "*a,".repeat(30));
        for manifest in [long_texts, "- 0\n".repeat(150_000)] {
            let mut release = Release { manifest: manifest.clone(), ..Release::default() };
            (release.info.notes, release.config) = ("Log in with hunter2".into(), json!({"replicas": 2}));
            assert_eq!(release.values_and_notes(), "VALUES\nreplicas: 2\n\nNOTES\nLog in with hunter2");
            release.hooks.push(Hook { manifest, ..Hook::default() });
            let shown = release.values_and_notes();
            assert!(shown.starts_with("VALUES\nreplicas: 2\n\nNOTES\n(not shown: "), "{shown}");
        }
    }

    #[test]
    fn notes_hide_a_generated_password_wherever_the_chart_stores_it() {
        let secret = |field: &str, text: &str| json!({"kind": "Secret", field: {"a": text}});
        for (password, object) in [
            ("swordfish", secret("data", "c3dvcmRm\naXNo\n")),
            ("swordfish", secret("stringData", "postgres://admin:swordfish@db/shop")),
            ("swordfish", secret("stringData", "user = admin\nadmin_password = swordfish")),
            ("qZPlaN76QnE4", secret("data", &BASE64_STANDARD.encode("<login>admin qZPlaN76QnE4</login>"))),
            ("swordfish", json!({"kind": "Pod", "env": [{"name": "ADMIN_PASSWORD", "value": "swordfish"}]})),
        ] {
            let mut release = Release { manifest: object.to_string(), ..Release::default() };
            release.info.notes = format!("Log in as admin with {password}");
            assert_eq!(release.notes(), "Log in as admin with (hidden)", "{object}");
        }
    }

    #[test]
    fn values_and_notes_show_no_secret_of_the_release() {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "web"},
            "data": {"a": BASE64_STANDARD.encode("hunter2-a")}, "stringData": {"b": "hunter2-b"}});
        let config = json!({"envRenderSecret": {"DSN": "hunter2-d", "name": "visible"},
            "secretValues": {"a": "hunter2-e"}, "secretFiles": {"a": "hunter2-f"}, "token": "a=#!hunter2-g"});
        let release = json!({"manifest": secret.to_string(), "chart": {"values": {"password": "hunter2-c"}},
            "config": config, "info": {"notes": "Use hunter2-a or hunter2-b or hunter2-c"}});
        let shown = serde_json::from_value::<Release>(release).unwrap().values_and_notes();
        assert!(!shown.contains("hunter2") && shown.contains("name: visible"), "{shown}");
    }
}
