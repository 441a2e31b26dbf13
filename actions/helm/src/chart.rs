//! Creates the chart that Petrel applies. It contains the approved manifests as text.
//! So `helm` renders no templates, which could produce new random values or read from the cluster.
//!
//! Name, version and values are those of the original chart.
//! People can therefore continue with plain Helm.

use super::names::{HOOK_ANNOTATION, RESOURCE_POLICY_ANNOTATION};
use super::release::{ChartInfo, Hook, Release, STEP};
use super::run::HelmError;
use super::stored::check_stored;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster::objects::{annotation, configured};
use flate2::{Compression, write::GzEncoder};
use model::Kind;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::Write;
use text::compute::run_cpu_bound;
use text::json::for_yaml;
use text::yaml::without_lists;

/// Maximum size of all manifests of a release in bytes, both as rendered and as JSON.
/// People must be able to read the plan.
pub const LARGEST_MANIFESTS: usize = 8 << 20;
/// Maximum size of one file in a chart that `helm` loads.
const LARGEST_FILE: usize = 5_242_000;
/// Maximum size of the data of a Secret. Helm stores each revision in one.
const LARGEST_SECRET: usize = 1 << 20;

pub fn too_large() -> String {
    format!("the release has more than {} MB of manifests", LARGEST_MANIFESTS >> 20)
}

/// Returns the parts of a rendered chart that a plan stores.
pub fn approved(rendered: &Release) -> Value {
    let hooks: String = rendered.hooks.iter().map(|hook| hook.manifest.as_str()).collect();
    let mut metadata = rendered.chart.metadata.clone();
    if let Some(fields) = metadata.as_object_mut() {
        // Remove the chart's dependencies, because the rendered manifests already include their
        // objects.
        fields.remove("dependencies");
    }
    json!({
        "metadata": metadata,
        "defaults": rendered.chart.values,
        "values": rendered.config,
        "manifests": format!("{}{hooks}", rendered.manifest),
        "hooks": rendered.hooks,
        "notes": rendered.info.notes,
        "definitions": rendered.definitions,
    })
}

/// Returns true if the chart of a step has CustomResourceDefinitions in its folder `crds`.
pub fn has_definitions(chart: &Value) -> bool {
    chart["definitions"].as_str().is_some_and(|text| !text.trim().is_empty())
}

/// Returns the release that an approved chart creates.
/// Returns `None` for plans of earlier versions of Petrel, which lack details of the hooks.
pub fn release(chart: &Value) -> Option<Release> {
    let hooks: Vec<Hook> = serde_json::from_value(chart["hooks"].clone()).ok()?;
    if hooks.iter().any(|hook| hook.kind.is_empty()) {
        return None;
    }
    let manifests = chart["manifests"].as_str()?;
    // The text of the manifests ends with the hooks, so cut them off.
    let end = manifests.len().checked_sub(hooks.iter().map(|hook| hook.manifest.len()).sum())?;
    Some(Release {
        chart: ChartInfo { metadata: chart["metadata"].clone(), ..ChartInfo::default() },
        config: chart["values"].clone(),
        manifest: manifests.get(..end)?.into(),
        hooks,
        definitions: chart["definitions"].as_str()?.into(),
        ..Release::default()
    })
}

/// A template that prints the manifests in the value `texts` as JSON.
pub const MANIFESTS: &str = r#"{"texts": [{{ range $at, $text := .Values.texts }}{{ if $at }}, {{ end }}[{{ range $at, $document := regexSplit "(?m)^---.*$" $text -1 }}{{ if $at }}, {{ end }}{{ fromYaml $document | toJson }}{{ end }}]{{ end }}]}"#;
/// A template that prints all values as JSON.
pub const VALUES: &str = r#"{"values": {{ toJson .Values }}}"#;

/// Returns a chart with one template, with which `helm` converts YAML to JSON.
pub fn reader(template: &str) -> std::io::Result<Vec<u8>> {
    pack(&[
        ("chart/Chart.yaml", json!({"apiVersion": "v2", "name": "reader", "version": "1.0.0"}).to_string()),
        ("chart/templates/all.yaml", template.into()),
    ])
}

/// Returns the manifests that [`MANIFESTS`] has printed, as JSON. Fails if one is not valid, or if
/// they exceed [`LARGEST_MANIFESTS`] together.
pub fn manifests(printed: &[u8]) -> Result<Vec<String>, HelmError> {
    #[derive(Deserialize)]
    struct Printed {
        texts: Vec<Vec<Value>>,
    }
    let printed: Printed =
        text::json::read(printed).map_err(|error| format!("helm did not print manifests: {error}"))?;
    let mut bytes_left = LARGEST_MANIFESTS;
    let manifest = |documents: Vec<Value>| -> Result<String, HelmError> {
        let mut manifest = String::new();
        for document in documents.iter().filter(|document| **document != json!({})) {
            check(document)?;
            let text = unambiguous_json(&cleaned(document), bytes_left).ok_or_else(too_large)?;
            bytes_left -= text.len();
            manifest.extend(["---\n", text.as_str(), "\n"]);
        }
        Ok(manifest)
    };
    printed.texts.into_iter().map(manifest).collect()
}

/// Fails if `helm` would do something else with a manifest than its diff shows.
fn check(document: &Value) -> Result<(), HelmError> {
    let text = |field: &str| document[field].as_str().unwrap_or_default();
    let (items, kind, api_version) = (document["items"].as_array(), text("kind"), text("apiVersion"));
    // Require a kind. `helm` would derive a list item's missing kind from the list, and so create
    // an object that no approver has seen.
    if kind.is_empty() || items.is_none() && api_version.is_empty() {
        return Err(HelmError::Failed(
            "a manifest of the release is not valid YAML, or has no apiVersion or kind".into(),
        ));
    }
    // Refuse spellings such as `Metadata` or `Annotations`. `helm` accepts them when it looks for
    // hooks, but the API server does not.
    let fields = [document, &document["metadata"]].into_iter().filter_map(Value::as_object).flatten();
    let is_variant = |name: &String| {
        ["metadata", "annotations"]
            .iter()
            .any(|field| name != field && name.to_uppercase() == field.to_uppercase())
    };
    if let Some(name) = fields.map(|(name, _)| name).find(|name| is_variant(name)) {
        return Err(HelmError::Failed(format!(
            "a manifest of the release has the field {name}; write it in small letters"
        )));
    }
    // If `items` is not a list, `helm` would treat the manifest as an empty list, but Petrel would
    // treat it as an object.
    if items.is_none() && document.get("items").is_some() {
        return Err(HelmError::Failed(format!(
            "a {kind} of the release has a field items that is not a list; remove it"
        )));
    }
    if let Some(items) = items {
        return items.iter().try_for_each(check);
    }
    // Refuse patch directives in built-in kinds, because `helm` changes these kinds with strategic
    // merge patches, which execute the directives.
    let is_custom = api_version.contains('.') && !api_version.contains(".k8s.io/");
    match directive(document).filter(|_| !is_custom) {
        Some(name) => Err(HelmError::Failed(format!(
            "a manifest of the release contains {name}, whose effect no diff shows; remove it"
        ))),
        None => Ok(()),
    }
}

/// Fails if `helm` would treat a document of a normalized release differently than the plan.
pub fn check_places(release: &Release) -> Result<(), HelmError> {
    // A crafted name of a template file can inject a hook into the ordinary manifests, after `helm`
    // has separated the hooks from them.
    if parsed(&release.manifest)
        .any(|document| document["metadata"]["annotations"].get(HOOK_ANNOTATION).is_some())
    {
        return Err(HelmError::Failed(
            "the chart has a hook among its ordinary manifests; check the names of its files".into(),
        ));
    }
    // `helm` reads the events of a hook before Petrel normalizes the manifest. So text after `---`
    // can supply other events than the normalized manifest has.
    let agrees = |hook: &Hook| parsed(&hook.manifest).all(|document| events_of(&document) == hook.events);
    if !release.hooks.iter().all(agrees) {
        return Err(HelmError::Failed(format!(
            "the events of a hook differ from its annotation {HOOK_ANNOTATION}; \
             check the chart's templates for text after ---"
        )));
    }
    // Allow only CustomResourceDefinitions in the folder `crds/`, because `helm` does not check who
    // owns the objects there.
    let is_definition = |document: Value| {
        document["kind"] == Kind::CustomResourceDefinition
            && document["apiVersion"] == "apiextensions.k8s.io/v1"
    };
    if !without_lists(parsed(&release.definitions).collect()).into_iter().all(is_definition) {
        return Err(HelmError::Failed(
            "the chart's folder crds may contain only CustomResourceDefinitions; move the rest to templates"
                .into(),
        ));
    }
    Ok(())
}

/// Returns the events in the annotation of a hook, as `helm` spells them in a release.
fn events_of(document: &Value) -> Vec<String> {
    let events = annotation(document, HOOK_ANNOTATION).unwrap_or_default();
    // `test-success` is the name that Helm 2 had for `test`.
    events.split(',').map(|event| event.trim().to_lowercase().replace("test-success", "test")).collect()
}

/// Returns the documents that `helm uninstall` deletes: all without any resource policy.
/// Like `helm`, ignores the policy on the items of a list. The input must come from [`manifests`].
pub fn removed_by_uninstall(manifests: &str) -> String {
    let is_removed = |text: &&str| {
        serde_json::from_str::<Value>(text).is_ok_and(|document| {
            document["metadata"]["annotations"].get(RESOURCE_POLICY_ANNOTATION).is_none()
        })
    };
    documents(manifests).filter(is_removed).map(|text| format!("---\n{text}\n")).collect()
}

/// Parses manifests that [`manifests`] has written.
pub fn parsed(manifests: &str) -> impl Iterator<Item = Value> {
    documents(manifests).filter_map(|document| serde_json::from_str(document).ok())
}

/// Finds a key that the API server executes in a strategic merge patch. A dry run ignores it.
fn directive(value: &Value) -> Option<&'static str> {
    const DIRECTIVES: [&str; 4] = ["$patch", "$retainKeys", "$deleteFromPrimitiveList", "$setElementOrder"];
    match value {
        Value::Array(items) => items.iter().find_map(directive),
        Value::Object(fields) => fields.iter().find_map(|(key, field)| {
            DIRECTIVES.into_iter().find(|name| key.starts_with(name)).or_else(|| directive(field))
        }),
        _ => None,
    }
}

/// Returns a manifest without the fields that diffs leave out.
fn cleaned(document: &Value) -> Value {
    let mut document = configured(document);
    if let Some(Value::Array(items)) = document.get_mut("items") {
        items.iter_mut().for_each(|item| *item = cleaned(item));
    }
    document
}

/// Returns JSON text that YAML parsers read in the same way, or `None` if it exceeds `limit` bytes.
pub fn unambiguous_json(value: &Value, limit: usize) -> Option<String> {
    let text = text::json::escape_for_yaml(&text::json::indented(value, limit)?);
    // Escape `<no value>`, because `helm` removes it from everything that a template prints.
    Some(text.replace("<no value>", r"\u003cno value>")).filter(|text| text.len() <= limit)
}

/// Fails if `helm` could not load the result of [`archive`], or store its revision.
pub fn check_sizes(chart: &Value) -> Result<(), HelmError> {
    let is_too_large = |field: &&str| chart[field].as_str().is_some_and(|text| text.len() > LARGEST_FILE);
    if let Some(field) = ["manifests", "definitions"].into_iter().find(is_too_large) {
        return Err(HelmError::Failed(format!(
            "the release has more than 5 MB of {field}, which Helm cannot load from one file"
        )));
    }
    // Estimate the size of the revision, which Helm compresses and then encodes in base64.
    let stored = ["manifests", "defaults", "values", "notes"].map(|field| chart[field].to_string()).concat();
    let compressed =
        run_cpu_bound(stored.len(), || gzip(stored.as_bytes())).map_err(|error| error.to_string())?;
    if compressed.len() * 4 / 3 > LARGEST_SECRET {
        return Err(HelmError::Failed(
            "the release is too large for the Secret in which Helm stores it (1 MiB); split the chart".into(),
        ));
    }
    Ok(())
}

/// Returns the packed chart for `helm`. `key` identifies the step that applies it.
///
/// The manifests are in a subchart, because Helm copies all files of the main chart into the Secret
/// of the revision, where space is scarce.
pub fn archive(chart: &Value, key: &str) -> std::io::Result<Vec<u8>> {
    let text = |field: &str| chart[field].as_str().unwrap_or_default().to_string();
    let mut metadata = chart["metadata"].clone();
    metadata["annotations"][STEP] = key.into();
    let subchart = json!({"apiVersion": "v2", "name": "petrel-manifests", "version": "1.0.0"});
    let mut files = vec![
        ("chart/Chart.yaml", for_yaml(&metadata)),
        ("chart/values.yaml", for_yaml(&chart["defaults"])),
        ("chart/notes.txt", text("notes")),
        ("chart/templates/NOTES.txt", r#"{{ .Files.Get "notes.txt" }}"#.into()),
        ("chart/charts/sub/Chart.yaml", subchart.to_string()),
        ("chart/charts/sub/manifests.yaml", text("manifests")),
        ("chart/charts/sub/templates/all.yaml", r#"{{ .Files.Get "manifests.yaml" }}"#.into()),
    ];
    // Leave out an empty file, because Helm refuses it.
    files.extend(has_definitions(chart).then(|| ("chart/charts/sub/crds/all.yaml", text("definitions"))));
    pack(&files)
}

/// Returns the schema of a chart's values, or `None` if it refers to other schemas.
/// `helm` would read every file and call every address that the schema names.
pub fn schema(rendered: &Release) -> Option<Value> {
    let text = BASE64_STANDARD.decode(rendered.chart.schema.as_ref()?).ok()?;
    text::json::read(&text).ok().filter(is_self_contained)
}

/// Returns a chart without templates. With it, `helm` checks the values of another chart.
pub fn only_values(rendered: &Release, schema: &Value) -> std::io::Result<Vec<u8>> {
    let (name, version) = (&rendered.chart.metadata["name"], &rendered.chart.metadata["version"]);
    pack(&[
        ("chart/Chart.yaml", for_yaml(&json!({"apiVersion": "v2", "name": name, "version": version}))),
        ("chart/values.yaml", for_yaml(&rendered.chart.values)),
        ("chart/values.schema.json", schema.to_string()),
    ])
}

/// Returns true if `helm` can use a JSON Schema without loading a file or a URL. Each reference
/// must point into the same document, and `$schema` must name a standard draft.
fn is_self_contained(schema: &Value) -> bool {
    match schema {
        Value::Object(fields) => fields.iter().all(|(name, value)| match (name.as_str(), value) {
            ("$ref" | "$dynamicRef" | "$recursiveRef", Value::String(other)) => other.starts_with('#'),
            ("$schema", Value::String(draft)) => {
                let address = draft.strip_prefix("http://").or(draft.strip_prefix("https://"));
                address.is_some_and(|address| address.starts_with("json-schema.org/"))
            }
            _ => is_self_contained(value),
        }),
        Value::Array(all) => all.iter().all(is_self_contained),
        _ => true,
    }
}

/// Returns true if a revision has exactly the objects and hooks of a chart from a plan.
pub fn is_revision_of(chart: &Value, revision: &Release) -> bool {
    fn content(release: &Release) -> (Vec<&str>, Vec<(Vec<&str>, Value)>) {
        let mut objects: Vec<&str> = documents(&release.manifest).collect();
        // `helm` sorts the objects by their kind again.
        objects.sort_unstable();
        let hooks = release.hooks.iter().map(|hook| (documents(&hook.manifest).collect(), hook.settings()));
        (objects, hooks.collect())
    }
    // `documents` drops the line `# Source:`. `check_stored` ensures that it hides no YAML.
    check_stored(revision).is_ok()
        && release(chart).is_some_and(|approved| content(&approved) == content(revision))
}

/// Splits manifests that [`manifests`] has written. Helm adds a comment to each.
fn documents(manifests: &str) -> impl Iterator<Item = &str> {
    let documents = manifests.strip_prefix("---\n").unwrap_or(manifests).split("\n---\n").map(|document| {
        let text = document.strip_prefix("# Source: ").and_then(|text| text.split_once('\n'));
        text.map_or(document, |(_, text)| text).trim_ascii_end()
    });
    documents.filter(|document| !document.is_empty())
}

fn pack(files: &[(&str, String)]) -> std::io::Result<Vec<u8>> {
    gzip(&tar(files))
}

fn gzip(bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(bytes)?;
    packed.finish()
}

/// Returns a tar archive in the ustar format.
fn tar(files: &[(&str, String)]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, text) in files {
        let mut header = [0; 512];
        let size = format!("{:011o}", text.len());
        // The checksum is calculated with spaces in its own field.
        for (at, field) in
            [(0, *name), (100, "0000644"), (124, &size), (148, "        "), (156, "0"), (257, "ustar\x0000")]
        {
            header[at..at + field.len()].copy_from_slice(field.as_bytes());
        }
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        archive.extend(header);
        archive.extend(text.as_bytes());
        archive.resize(archive.len().next_multiple_of(512), 0);
    }
    archive.resize(archive.len() + 1024, 0);
    archive
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_for_helm_have_no_character_that_yaml_would_change() {
        let odd = json!({"text": "a\u{85}b"});
        let packed = archive(&json!({"metadata": odd, "defaults": odd}), "key").unwrap();
        let files = std::io::read_to_string(flate2::read::GzDecoder::new(&packed[..])).unwrap();
        assert_eq!(files.matches(r"a\u0085b").count(), 2);
    }

    #[test]
    fn a_schema_cannot_name_another_file_or_address() {
        let draft = "https://json-schema.org/draft/2020-12/schema";
        assert!(is_self_contained(&json!({"$schema": draft, "properties": {"a": {"$ref": "#/$defs/a"}}})));
        for schema in [
            json!({"$schema": "http://127.0.0.1:9090/?://json-schema.org/"}),
            json!({"$schema": "file:///etc/petrel/keys#://json-schema.org/"}),
            json!({"properties": {"a": {"$ref": "http://127.0.0.1:9090/"}}}),
        ] {
            assert!(!is_self_contained(&schema), "{schema}");
        }
    }

    #[test]
    fn a_manifest_cannot_contain_directives_for_patches() {
        let with = |api_version: &str, key: &str| json!({"apiVersion": api_version, "kind": "Any", "spec": {"containers": [{key: "evil/root"}]}});
        for key in ["$deleteFromPrimitiveList/image", "$retainKeys", "$patch", "$setElementOrder/env"] {
            assert!(check(&with("apps/v1", key)).unwrap_err().to_string().contains("no diff shows"), "{key}");
            let list = json!({"apiVersion": "example.org/v1", "kind": "List", "items": [with("v1", key)]});
            assert!(check(&list).is_err(), "{key}");
        }
        assert_eq!(check(&with("apiextensions.k8s.io/v1", "$ref")), Ok(()));
        assert_eq!(check(&with("kyverno.io/v1", "$patch")), Ok(()));
    }

    #[test]
    fn hooks_and_definitions_are_only_in_their_own_places() {
        let hook = json!({"kind": "List", "metadata": {"annotations": {"helm.sh/hook": "pre-install"}}, "items": []});
        let manifest = format!("---\n{hook:#}\n");
        assert!(
            check_places(&Release { manifest, ..Release::default() })
                .unwrap_err()
                .to_string()
                .contains("a hook")
        );
        let definitions = format!("---\n{}\n", json!({"apiVersion": "v1", "kind": "Secret"}));
        assert!(
            check_places(&Release { definitions, ..Release::default() })
                .unwrap_err()
                .to_string()
                .contains("crds")
        );
        assert!(
            check(&json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"Annotationſ": {}}})).is_err()
        );
    }

    #[test]
    fn a_hook_has_the_events_of_its_annotation() {
        for (annotation, events, is_accepted) in [
            (json!("Pre-Install, post-upgrade"), &["pre-install", "post-upgrade"][..], true),
            (json!("test-success"), &["test"], true),
            (json!("test,pre-upgrade"), &["test"], false),
            (Value::Null, &["test"], false),
        ] {
            let manifest =
                format!("---\n{}\n", json!({"metadata": {"annotations": {"helm.sh/hook": annotation}}}));
            let events = events.iter().map(ToString::to_string).collect();
            let hooks = vec![Hook { manifest, events, ..Hook::default() }];
            let checked = check_places(&Release { hooks, ..Release::default() });
            assert_eq!(checked.is_ok(), is_accepted, "{annotation}");
        }
    }

    #[test]
    fn a_revision_of_a_chart_has_all_its_objects_and_hooks_in_their_roles() {
        let document = |kind: &str| format!("{:#}", json!({"kind": kind}));
        let [job, map, pod] = ["Job", "ConfigMap", "Pod"].map(document);
        let hook = |manifest: String| Hook {
            manifest,
            kind: "Job".into(),
            events: vec!["test".into()],
            ..Hook::default()
        };
        let (manifest, hooks) = (format!("---\n{pod}\n---\n{map}\n"), vec![hook(format!("---\n{job}\n"))]);
        let chart = approved(&Release { manifest, hooks, ..Release::default() });
        let manifest = format!("---\n# Source: a\n{map}\n---\n# Source: a\n{pod}\n");
        let stored = Release { manifest, hooks: vec![hook(job.clone())], ..Release::default() };
        assert!(is_revision_of(&chart, &stored));
        let forgeries: [&dyn Fn(&mut Release); 9] = [
            &|one| one.manifest = format!("---\n{map}\n"),
            &|one| one.manifest += &format!("---\n{job}\n"),
            &|one| one.manifest = format!("---\n{map}---\n{pod}\n"),
            &|one| one.manifest = one.manifest.replace("Source: a", "Source: a\rkind: Secret"),
            &|one| one.hooks.clear(),
            &|one| one.hooks.push(hook(map.clone())),
            &|one| one.hooks[0].events = vec!["pre-delete".into()],
            &|one| one.hooks[0].delete_policies = vec!["hook-succeeded".into()],
            &|one| one.hooks[0].weight = 1,
        ];
        for forge in forgeries {
            let mut forged = stored.clone();
            forge(&mut forged);
            assert!(!is_revision_of(&chart, &forged), "{forged:?}");
        }
    }

    #[test]
    fn a_stored_chart_without_the_details_of_its_hooks_is_not_reused() {
        let chart = |hook: Value| json!({"manifests": "", "definitions": "", "hooks": [hook]});
        assert!(release(&chart(json!({"events": ["test"], "kind": "Job"}))).is_some());
        assert!(release(&chart(json!({"events": ["test"]}))).is_none());
    }

    #[test]
    fn an_object_cannot_look_like_an_empty_list() {
        assert!(check(&json!({"apiVersion": "v1", "kind": "Secret", "items": null})).is_err());
    }

    #[test]
    fn a_chart_has_no_file_that_helm_cannot_load() {
        let check = |size: usize| check_sizes(&json!({"definitions": "x".repeat(size)}));
        assert!(check(LARGEST_FILE).is_ok() && check(LARGEST_FILE + 1).is_err());
    }

    #[test]
    fn an_uninstall_keeps_only_whole_documents() {
        let kept =
            json!({"kind": "Secret", "metadata": {"annotations": {"helm.sh/resource-policy": "keep"}}});
        let list = format!("---\n{:#}\n", json!({"kind": "List", "items": [kept]}));
        assert_eq!(removed_by_uninstall(&format!("---\n{kept}\n{list}")), list);
        assert_eq!(removed_by_uninstall(&format!("---\n{kept}\n").replace("keep", "delete")), "");
    }

    #[test]
    fn all_manifests_share_one_limit_that_includes_their_indentation() {
        // This document is 50 kB without indentation, and 5 MB with it.
        let spec = (0..100).fold(json!(vec![0; 25_000]), |inner, _| Value::Array(vec![inner]));
        let document = json!({"apiVersion": "v1", "kind": "Any", "spec": spec});
        let read =
            |count: usize| manifests(json!({"texts": vec![[&document]; count]}).to_string().as_bytes());
        assert!(read(1) == Ok(vec![format!("---\n{document:#}\n")]));
        assert_eq!(read(2).err(), Some(too_large().into()));
    }

    #[test]
    fn json_stays_the_same_in_yaml() {
        assert_eq!(unambiguous_json(&json!("ä\n\u{2028}b: c"), 100).unwrap(), r#""ä\n\u2028b: c""#);
    }
}
