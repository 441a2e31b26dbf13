//! Hides the secrets in the description, the values and the notes of a release.

use super::release::{Release, parse_objects};
use super::secret_values::{SecretValues, quotes_value};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster::objects::yaml;
use cluster::{Result, memory_of, without_objects};
use model::Kind;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use text::compute::mask_or_omit;
use text::json;
use text::mask::{Secrets, masked};

/// Maximum memory of the objects that Petrel searches for passwords. The search copies them twice.
const MAX_SEARCHED_MEMORY: usize = 8 << 20;

impl Release {
    pub fn description(&self) -> String {
        let description = &self.info.description;
        let bytes = description.len() + json::length(&self.config);
        // Lists describe many releases, so parse a manifest only if the description quotes a value.
        let values = || match quotes_value(description, &self.config) {
            true => self.secret_values().named(&self.config),
            false => self.config.clone(),
        };
        mask_or_omit(bytes, || Secrets::of([&values()]).hide(&without_objects(description)))
    }

    fn secret_values(&self) -> SecretValues {
        SecretValues::of(self, &Release::default())
    }

    /// Returns the values that people have set, and the notes of the chart, without secrets.
    pub fn values_and_notes(&self) -> String {
        let values = match &self.config {
            Value::Null => "none\n".into(),
            config => mask_or_omit(json::length(config), || {
                yaml(&masked(&self.secret_values().hidden(config, config)))
            }),
        };
        format!("VALUES\n{}\n\nNOTES\n{}", values.trim_end(), self.notes())
    }

    fn notes(&self) -> String {
        let notes = &self.info.notes;
        if notes.is_empty() {
            return String::new();
        }
        let fits = |objects: &Vec<Value>| objects.iter().map(memory_of).sum::<usize>() <= MAX_SEARCHED_MEMORY;
        let Some(objects) = self.all_objects().ok().filter(fits) else {
            return "(not shown: Petrel cannot search the manifests for passwords; use helm get notes)"
                .into();
        };
        let sources = || objects.iter().chain([&self.config, &self.chart.values]);
        mask_or_omit(notes.len() + sources().map(json::length).sum::<usize>(), || {
            let decoded = decoded_secrets(&objects, notes);
            let all: Value =
                sources().cloned().chain([decoded, self.secret_values().named(&self.config)]).collect();
            Secrets::of([&all]).hide_lines(notes)
        })
    }

    /// Returns the objects of the manifest and the hooks, except CustomResourceDefinitions.
    fn all_objects(&self) -> Result<Vec<Value>> {
        // Parse all manifests as one text, so that the parser's limits apply to their sum.
        let hooks = self.hooks.iter().map(|hook| hook.manifest.as_str());
        let manifests: Vec<&str> = hooks.chain([self.manifest.as_str()]).collect();
        let objects = parse_objects(&manifests.join("\n---\n"))?.into_iter().map(|(_, object)| object);
        Ok(objects.filter(|object| object["kind"] != Kind::CustomResourceDefinition).collect())
    }
}

/// Returns the passwords that masking the objects would miss, in a form for [`Secrets::of`].
fn decoded_secrets(objects: &[Value], notes: &str) -> Value {
    let data = data_of_secrets(objects);
    // A file can contain a password in any syntax. So search the files for the words of the notes.
    // Compare whole words, because a requester can add guesses to the notes. Also try each word
    // without its first one or two characters, which can belong to an escape such as `%3A`.
    let binary_files = objects.iter().flat_map(|object| decoded(&object["binaryData"]));
    let files = data.iter().cloned().chain(binary_files).collect::<Vec<String>>().join("\n");
    let in_notes = BTreeSet::from_iter(generated_words(notes));
    let in_files = generated_words(&files).flat_map(|word| [word, &word[1..], &word[2..]]);
    let copies = BTreeSet::from_iter(in_files.filter(|word| in_notes.contains(word)));
    let whole: Vec<&String> =
        data.iter().filter(|text| !text.contains(char::REPLACEMENT_CHARACTER)).collect();
    json!({ "texts": data, "passwords": (whole, copies) })
}

/// Returns the decoded values in the Secrets of a release.
pub(super) fn secret_texts(release: &Release) -> Vec<String> {
    let mut manifests = release.hooks.iter().map(|hook| &hook.manifest).chain([&release.manifest]);
    match manifests.any(|manifest| manifest.contains("Secret")) {
        true => data_of_secrets(&release.all_objects().unwrap_or_default()),
        false => Vec::new(),
    }
}

fn data_of_secrets(objects: &[Value]) -> Vec<String> {
    let secrets = objects.iter().filter(|object| object["kind"] == Kind::Secret);
    let data = secrets
        .flat_map(|secret| decoded(&secret["data"]).chain(texts(&secret["stringData"]).map(String::from)));
    data.collect()
}

fn texts(map: &Value) -> impl Iterator<Item = &str> {
    map.as_object().into_iter().flatten().filter_map(|(_, value)| value.as_str())
}

/// Decodes the base64 in a map. Ignores line breaks in it, like Kubernetes.
fn decoded(map: &Value) -> impl Iterator<Item = String> {
    let bytes = texts(map).filter_map(|text| BASE64_STANDARD.decode(text.replace(['\r', '\n'], "")).ok());
    bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the long words that have a digit or a capital letter after their first character.
fn generated_words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter(|word| word.len() >= 8 && word.bytes().skip(1).any(|byte| !byte.is_ascii_lowercase()))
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
            release.info.notes = format!("Log in at containerPort\nwith {password}");
            assert_eq!(release.notes(), "Log in at containerPort\n(hidden)", "{object}");
        }
    }

    #[test]
    fn the_values_of_a_requester_reveal_no_part_of_a_password_in_the_notes() {
        let data = json!({"a": "k.Zq8-aB3+Lm9x", "b": "auth ZGVwbG95LWJvdDpYazM5"});
        let manifest = json!({"kind": "Secret", "stringData": data}).to_string();
        // The last line prints a value of the requester, with the beginning of a stored word.
        let notes = "Hello\nadmin with k.Zq8-aB3+Lm9x\nredis://app:looked-up@db\nHost: ZGVwbG95LWJvd";
        for guess in ["admin with a", "admin with k", "redis://app:a", "redis://app:l"] {
            let config = json!({"tokens": [guess]});
            let mut release = Release { manifest: manifest.clone(), config, ..Release::default() };
            release.info.notes = notes.into();
            assert_eq!(release.notes(), "Hello\n(hidden)\n(hidden)\nHost: ZGVwbG95LWJvd", "{guess}");
        }
    }

    #[test]
    fn a_manifest_with_many_mappings_is_neither_searched_nor_kept() {
        let manifest = |count: usize| format!("{{kind: ConfigMap, a: [{}]}}", "{a: 0},".repeat(count));
        let mut release = Release { manifest: manifest(20_000), ..Release::default() };
        release.info.notes = "Hello".into();
        assert!(parse_objects(&release.manifest).is_ok() && release.notes().starts_with("(not shown: "));
        let error = parse_objects(&manifest(70_000)).map(drop).unwrap_err().to_string();
        assert!(error.contains("has too many fields"), "{error}");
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
