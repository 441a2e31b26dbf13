//! Hides the secrets in the description, the values and the notes of a release.

use super::release::{Release, parse_objects};
use crate::cluster::{Result, without_objects};
use crate::compute::mask_or_omit;
use crate::json;
use crate::objects::{Secrets, masked, yaml};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Maximum number of words of the notes to search for. Petrel hides further words without a search.
const MAX_WORDS: usize = 200;

impl Release {
    pub fn description(&self) -> String {
        let description = &self.info.description;
        let bytes = description.len() + json::length(&self.config);
        mask_or_omit(bytes, || Secrets::of([&self.config]).hide(&without_objects(description)))
    }

    /// Returns the values that people have set, and the notes of the chart, without secrets.
    pub fn values_and_notes(&self) -> String {
        let values = match &self.config {
            Value::Null => "none\n".into(),
            config => mask_or_omit(json::length(config), || yaml(&masked(config))),
        };
        format!("VALUES\n{}\n\nNOTES\n{}", values.trim_end(), self.notes())
    }

    fn notes(&self) -> String {
        let notes = &self.info.notes;
        if notes.is_empty() {
            return String::new();
        }
        let Ok(objects) = self.all_objects() else {
            return "(not shown: Petrel cannot parse the manifests, so it cannot hide their passwords)"
                .into();
        };
        let sources = || objects.iter().chain([&self.config, &self.chart.values]);
        mask_or_omit(notes.len() + sources().map(json::length).sum::<usize>(), || {
            let decoded = decoded_secrets(&objects, notes);
            let all: Value = sources().cloned().chain([decoded]).collect();
            Secrets::of([&all]).hide(notes)
        })
    }

    /// Returns the objects of the manifest and the hooks, except CustomResourceDefinitions.
    fn all_objects(&self) -> Result<Vec<Value>> {
        // Parse all manifests as one text, so that the parser's limits apply to their sum.
        let hooks = self.hooks.iter().map(|hook| hook.manifest.as_str());
        let manifests: Vec<&str> = hooks.chain([self.manifest.as_str()]).collect();
        let objects = parse_objects(&manifests.join("\n---\n"))?.into_iter().map(|(_, object)| object);
        Ok(objects.filter(|object| object["kind"] != "CustomResourceDefinition").collect())
    }
}

/// Returns the passwords that masking the objects would miss, in a form for [`Secrets::of`].
fn decoded_secrets(objects: &[Value], notes: &str) -> Value {
    let secrets = objects.iter().filter(|object| object["kind"] == "Secret");
    let data = secrets
        .flat_map(|secret| decoded(&secret["data"]).chain(texts(&secret["stringData"]).map(String::from)));
    let data: Vec<String> = data.collect();
    // A file can contain a password in any syntax. So search the files for the words of the notes.
    let binary_files = objects.iter().flat_map(|object| decoded(&object["binaryData"]));
    let files = data.iter().cloned().chain(binary_files).collect::<Vec<String>>().join("\n");
    let words = notes.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| looks_generated(word));
    let words = BTreeSet::from_iter(words).into_iter().enumerate();
    let copies = words.filter(|(index, word)| *index >= MAX_WORDS || files.contains(word));
    let copies: Vec<&str> = copies.map(|(_, word)| word).collect();
    let whole: Vec<&String> =
        data.iter().filter(|text| !text.contains(char::REPLACEMENT_CHARACTER)).collect();
    json!({ "texts": data, "passwords": (whole, copies) })
}

fn texts(map: &Value) -> impl Iterator<Item = &str> {
    map.as_object().into_iter().flatten().filter_map(|(_, value)| value.as_str())
}

/// Decodes the base64 in a map. Ignores line breaks in it, like Kubernetes.
fn decoded(map: &Value) -> impl Iterator<Item = String> {
    let bytes = texts(map).filter_map(|text| BASE64_STANDARD.decode(text.replace(['\r', '\n'], "")).ok());
    bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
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
            ("qZPlaN76QnE4", secret("data", &BASE64_STANDARD.encode(b"\xe9 admin%3AqZPlaN76QnE4"))),
            ("qZPlaN76QnE4", json!({"kind": "ConfigMap", "binaryData": {"a": "cVpQbGFONzZRbkU0"}})),
            ("swordfish", json!({"kind": "Secret", "metadata": {"annotations": {"password": "swordfish"}}})),
            ("swordfish", json!({"kind": "Pod", "env": [{"name": "ADMIN_PASSWORD", "value": "swordfish"}]})),
        ] {
            let mut release = Release { manifest: object.to_string(), ..Release::default() };
            release.info.notes = format!("Log in at containerPort with {password}");
            assert_eq!(release.notes(), "Log in at containerPort with (hidden)", "{object}");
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
