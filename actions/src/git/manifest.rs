//! Edits manifests so that they contain the change of a plan.
//! Supports plain YAML, the `replicas` and `images` of Kustomize, and values of Helm charts.

use crate::objects::yaml;
use crate::yaml::{YamlNode, written};
use ledger::{MaskedPlan, MaskedStep, ObjectRef, PatchKind, Step};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// The lists of named items in a pod. Petrel adds no such list to a manifest, because a request may
/// not contain all fields of its items.
const NAMED_LISTS: &[&str] = &[
    "claims",
    "containers",
    "env",
    "httpHeaders",
    "imagePullSecrets",
    "initContainers",
    "options",
    "ports",
    "resourceClaims",
    "schedulingGates",
    "sysctls",
    "volumeDevices",
    "volumeMounts",
    "volumes",
];
const KUSTOMIZATIONS: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Why [`edit`] changed no file.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    /// The files have no place for this field. Other files may have one.
    #[error("no manifest sets {0}")]
    NotSet(String),
    #[error("{0}")]
    Refused(String),
}

pub struct ManifestFile {
    pub path: String,
    pub text: String,
}

/// A changed field of a manifest, with a path such as
/// `["spec", "template", "spec", "containers", "app", "image"]`.
#[derive(Debug, PartialEq)]
pub struct ManifestChange {
    pub path: Vec<String>,
    pub old: Value,
    /// The new value. Null removes the field.
    pub new: Value,
}

impl ManifestChange {
    fn field_name(&self) -> &str {
        self.path.last().map_or("", String::as_str)
    }
}

/// Returns the object that a plan changes, and the changed fields.
/// Fails unless the plan only changes fields of one object.
pub fn changes(plan: &MaskedPlan) -> Result<(ObjectRef, Vec<ManifestChange>), String> {
    let patches_of = |steps: &[MaskedStep]| -> Vec<(ObjectRef, Value)> {
        let patches = steps.iter().filter_map(|step| match step.for_display() {
            Step::Patch { object, kind: PatchKind::Merge | PatchKind::Strategic, body } => {
                Some((object.clone(), body.clone()))
            }
            _ => None,
        });
        patches.collect()
    };
    let changes_one_object =
        plan.steps.iter().filter(|step| step.for_display().object().is_some()).count() == 1;
    let Some((object, body)) = patches_of(&plan.steps).pop().filter(|_| changes_one_object) else {
        return Err("Petrel can edit manifests only if the request sets fields of a single object".into());
    };
    let (mut new, mut old) = (BTreeMap::new(), BTreeMap::new());
    collect_fields(&body["spec"], &mut vec!["spec".into()], &mut new)?;
    if let Some((_, body)) = patches_of(&plan.undo).pop() {
        // Ignore errors, because the old values only help to find images.
        let _ = collect_fields(&body["spec"], &mut vec!["spec".into()], &mut old);
    }
    let change = |(path, new): (Vec<String>, Value)| {
        let old = old.remove(&path).unwrap_or_default();
        ManifestChange { path, old, new }
    };
    let changes: Vec<ManifestChange> = new.into_iter().map(change).collect();
    match changes.iter().any(|change| change.new.as_str().is_some_and(|text| text.contains("(hidden"))) {
        true => Err("the change contains a secret; edit the manifests by hand".into()),
        false => Ok((object, changes)),
    }
}

/// Collects the fields that a patch sets. Paths contain the names of list items, not their index.
/// Fails if a part of the patch is not supported, but still collects the other parts.
fn collect_fields(
    body: &Value,
    path: &mut Vec<String>,
    found: &mut BTreeMap<Vec<String>, Value>,
) -> Result<(), String> {
    let parts: Vec<(&str, &Value)> = match body {
        Value::Object(fields) => fields.iter().map(|(name, value)| (name.as_str(), value)).collect(),
        Value::Array(items) => {
            let named = items.iter().map(|item| Some((item["name"].as_str()?, item)));
            named
                .collect::<Option<_>>()
                .ok_or("Petrel cannot change a list whose items have no names; edit the manifests by hand")?
        }
        leaf => {
            found.insert(path.clone(), leaf.clone());
            return Ok(());
        }
    };
    let mut result = Ok(());
    for (name, part) in parts {
        if name.starts_with('$') {
            result = Err("this change is too complex for Petrel; edit the manifests by hand".into());
            continue;
        }
        // Skip the name of a list item, because it is already part of the path.
        if name != "name" || !part.is_string() {
            path.push(name.into());
            result = result.and(collect_fields(part, path, found));
            path.pop();
        }
    }
    result
}

/// Positions of values in a file, each with its new value.
type TextEdits = Vec<(Range<usize>, Value)>;

/// Returns the changed files. `values` maps fields of workloads to Helm values:
/// `checkout.replicas` to `web.replicaCount`.
pub fn edit(
    files: Vec<ManifestFile>,
    object: &ObjectRef,
    changes: &[ManifestChange],
    values: &BTreeMap<String, String>,
) -> Result<Vec<ManifestFile>, EditError> {
    let mut documents: Vec<(usize, YamlNode)> = Vec::new();
    for (index, file) in files.iter().enumerate() {
        // Skip Helm templates, because they are not valid YAML.
        let read = YamlNode::read(&file.text).unwrap_or_default();
        documents.extend(read.into_iter().map(|document| (index, document)));
    }
    let mut edits: Vec<(usize, Range<usize>, Value)> = Vec::new();
    // Fields that no manifest has yet, by file and position.
    let mut missing: BTreeMap<(usize, usize), Value> = BTreeMap::new();
    for change in changes {
        let what = format!("{} of {} {}", change.path.join("."), object.kind, object.name);
        let helm_value = values.get(&format!("{}.{}", object.name, change.field_name()));
        let found = find_edits(&files, &documents, object, change, helm_value.map(String::as_str));
        let found = found.map_err(EditError::Refused)?;
        match (found.as_slice(), &change.new) {
            ([], Value::Null) => {}
            ([], new) => {
                let places =
                    documents.iter().filter(|_| helm_value.is_none()).filter_map(|(index, document)| {
                        let (at, path) = insertion_point(document, &files[*index].text, object, change)?;
                        Some(((*index, at), path))
                    });
                let [(place, path)] = places.collect::<Vec<_>>()[..] else {
                    return Err(EditError::NotSet(what));
                };
                let fields = missing.entry(place).or_default();
                *path.iter().fold(fields, |fields, name| &mut fields[name]) = new.clone();
            }
            (_, Value::Null) => {
                return Err(EditError::Refused(format!("remove {what} from the manifests by hand")));
            }
            ([(index, places)], _) => {
                edits.extend(places.iter().map(|(at, new)| (*index, at.clone(), new.clone())));
            }
            (several, _) => {
                let names: Vec<&str> = several.iter().map(|(index, _)| files[*index].path.as_str()).collect();
                return Err(EditError::Refused(format!(
                    "several manifests set {what}: {}",
                    names.join(", ")
                )));
            }
        }
    }
    edits.extend(missing.into_iter().map(|((index, at), fields)| (index, at..at, fields)));
    apply(files, edits).map_err(EditError::Refused)
}

/// Returns the edits of each document that sets the changed field, with the index of its file.
/// `helm_value` is the path of the Helm value that sets the field, if there is one.
fn find_edits(
    files: &[ManifestFile],
    documents: &[(usize, YamlNode)],
    object: &ObjectRef,
    change: &ManifestChange,
    helm_value: Option<&str>,
) -> Result<Vec<(usize, TextEdits)>, String> {
    let (mut kustomizations, mut others) = (Vec::new(), Vec::new());
    for (index, document) in documents {
        let name = files[*index].path.rsplit('/').next().unwrap_or_default();
        let (found, edits) = match helm_value {
            Some(path) => (&mut others, in_values(document, path, change)?),
            None if KUSTOMIZATIONS.contains(&name) => {
                (&mut kustomizations, in_kustomization(document, object, change)?)
            }
            None => (&mut others, in_manifest(document, object, change)),
        };
        if !edits.is_empty() {
            found.push((*index, edits));
        }
    }
    // If a Kustomization sets the field, change only that, because it overrides the manifests.
    Ok(if kustomizations.is_empty() { others } else { kustomizations })
}

/// Applies edits and returns the changed files.
/// Each edit has the index of a file, a position in it, and the new value.
fn apply(
    mut files: Vec<ManifestFile>,
    mut edits: Vec<(usize, Range<usize>, Value)>,
) -> Result<Vec<ManifestFile>, String> {
    edits.sort_by_key(|(index, at, _)| std::cmp::Reverse((*index, at.start)));
    edits.dedup();
    let mut changed = vec![false; files.len()];
    for (index, at, new) in edits {
        let text = &mut files[index].text;
        let new = match new {
            Value::String(new) => written(&text[at.clone()], &new),
            fields @ Value::Object(_) => indented_yaml(&text[..at.start], &fields),
            new => new.to_string(),
        };
        changed[index] |= text[at.clone()] != new;
        text.replace_range(at, &new);
    }
    let changed: Vec<ManifestFile> =
        files.into_iter().zip(changed).filter_map(|(file, is_changed)| is_changed.then_some(file)).collect();
    match changed.is_empty() {
        true => Err("the manifests contain this change already".into()),
        false => Ok(changed),
    }
}

/// Returns the edit that replaces a scalar, or no edit if the node is missing or is no scalar.
fn replace_scalar(node: Option<&YamlNode>, new: impl Into<Value>) -> TextEdits {
    match node {
        Some(YamlNode::Scalar { at, .. }) => vec![(at.clone(), new.into())],
        _ => Vec::new(),
    }
}

fn describes(document: &YamlNode, object: &ObjectRef) -> bool {
    let metadata = document.get("metadata");
    document.text("kind") == Some(&object.kind)
        && metadata.and_then(|metadata| metadata.text("name")) == Some(&object.name)
        && metadata
            .and_then(|metadata| metadata.text("namespace"))
            .is_none_or(|namespace| object.namespace.as_deref() == Some(namespace))
}

fn in_manifest(document: &YamlNode, object: &ObjectRef, change: &ManifestChange) -> TextEdits {
    let field = document.at(change.path.iter().map(String::as_str));
    replace_scalar(field.filter(|_| describes(document, object)), change.new.clone())
}

/// Returns the position in a manifest where a missing field can be added.
/// Also returns the part of the field's path that is missing.
fn insertion_point<'c>(
    document: &YamlNode,
    text: &str,
    object: &ObjectRef,
    change: &'c ManifestChange,
) -> Option<(usize, &'c [String])> {
    let (mut node, mut path) = (document, change.path.as_slice());
    while let Some((name, rest)) = path.split_first()
        && let Some(below) = node.get(name)
    {
        (node, path) = (below, rest);
    }
    let YamlNode::Map(fields) = node else { return None };
    let at = fields.last()?.at;
    let fits = describes(document, object)
        && !path.is_empty()
        && !path.iter().any(|name| NAMED_LISTS.contains(&name.as_str()))
        // Add fields only to YAML with one field per line, not to `{a: 1}`.
        && text[..at].rsplit('\n').next()?.chars().all(|c| " -".contains(c));
    fits.then_some((at, path))
}

/// Formats new fields as YAML, indented for insertion before an existing field. `before` is the
/// text of the file up to that field.
fn indented_yaml(before: &str, fields: &Value) -> String {
    let column = before.rsplit('\n').next().unwrap_or_default().len();
    let next_line = format!("\n{}", " ".repeat(column));
    format!("{}{next_line}", yaml(fields).trim_end().replace('\n', &next_line))
}

fn in_kustomization(
    document: &YamlNode,
    object: &ObjectRef,
    change: &ManifestChange,
) -> Result<TextEdits, String> {
    if change.path == ["spec", "replicas"] {
        let count = document.at(["replicas", object.name.as_str(), "count"].into_iter());
        return Ok(replace_scalar(count, change.new.clone()));
    }
    let (Some(old), Some(new), Some(YamlNode::List(images))) =
        (change.old.as_str(), change.new.as_str(), document.get("images"))
    else {
        return Ok(Vec::new());
    };
    let ((old_repository, _), (repository, tag)) = (split_image(old), split_image(new));
    let image = images
        .iter()
        .find(|image| [image.text("newName"), image.text("name")].contains(&Some(old_repository)));
    let Some(image) = image.filter(|_| change.field_name() == "image") else { return Ok(Vec::new()) };
    let by_hand = || format!("set the image {new} in the Kustomization by hand");
    let mut places = replace_scalar(image.get("newTag"), tag.ok_or_else(by_hand)?);
    if old_repository != repository {
        places.extend(replace_scalar(Some(image.get("newName").ok_or_else(by_hand)?), repository));
    }
    if places.is_empty() { Err(by_hand()) } else { Ok(places) }
}

/// Fails if the value belongs to another image than the changed one, or cannot hold the new image.
fn in_values(document: &YamlNode, path: &str, change: &ManifestChange) -> Result<TextEdits, String> {
    let field = document.at(path.split('.'));
    let (Some(YamlNode::Scalar { text, .. }), Some(new), "image") =
        (field, change.new.as_str(), change.field_name())
    else {
        return Ok(replace_scalar(field, change.new.clone()));
    };
    let (text, old) = (text.as_str(), change.old.as_str().unwrap_or_default());
    if text == old || text == new {
        return Ok(replace_scalar(field, new));
    }
    // Charts have separate values for the repository and the tag of an image.
    // Check the repository too, because a sidecar can have the same tag as the application.
    let ((old_repository, old_tag), (repository, tag)) = (split_image(old), split_image(new));
    let parent = path.rsplit_once('.').and_then(|(parent, _)| document.at(parent.split('.')));
    let named = parent.and_then(|parent| parent.text("repository"));
    let is_same = old_repository == repository && named.is_none_or(|named| old_repository.ends_with(named));
    match tag {
        Some(tag) if is_same && (old_tag == Some(text) || tag == text) => Ok(replace_scalar(field, tag)),
        _ => Err(format!(
            "cannot update {path} safely: it does not match the current image, or changing the tag is not \
             enough; set the image {new} in the Helm values by hand"
        )),
    }
}

/// Returns the repository and the tag of an image. Returns no tag if the image has a digest.
fn split_image(image: &str) -> (&str, Option<&str>) {
    if let Some((name, _)) = image.split_once('@') {
        return (split_image(name).0, None);
    }
    match image.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
        _ => (image, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn checkout() -> ObjectRef {
        ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout")
    }

    fn change(path: &str, old: Value, new: Value) -> ManifestChange {
        ManifestChange { path: path.split('/').map(String::from).collect(), old, new }
    }

    fn replicas(new: u32) -> ManifestChange {
        change("spec/replicas", json!(3), new.into())
    }

    fn image(new: &str) -> ManifestChange {
        change("spec/template/spec/containers/app/image", json!("example/app:1.42"), new.into())
    }

    const MANIFEST: &str = "# The shop.\nkind: Service\nmetadata: {name: checkout}\n---\nkind: Deployment\nmetadata:\n  name: checkout   # keep\nspec:\n  replicas: 3  # for the sale\n  template:\n    spec:\n      containers:\n        - image: 'example/app:1.42'\n          name: app\n        - {name: proxy, image: \"envoy:1\"}\n";

    fn edited(
        files: &[(&str, &str)],
        changes: &[ManifestChange],
        values: &[(&str, &str)],
    ) -> Result<String, String> {
        let file = |(path, text): &(&str, &str)| ManifestFile { path: (*path).into(), text: (*text).into() };
        let values = values.iter().map(|(from, to)| (from.to_string(), to.to_string())).collect();
        let edited = edit(files.iter().map(file).collect(), &checkout(), changes, &values);
        let edited = edited.map_err(|error| error.to_string())?;
        Ok(edited.into_iter().map(|file| format!("{}\n{}", file.path, file.text)).collect())
    }

    #[test]
    fn only_the_values_of_a_manifest_change() {
        let after = edited(&[("a/shop.yaml", MANIFEST)], &[replicas(6), image("example/app:1.43")], &[]);
        let expected = MANIFEST.replace("replicas: 3 ", "replicas: 6 ").replace("1.42", "1.43");
        assert_eq!(after, Ok(format!("a/shop.yaml\n{expected}")));
        assert!(edited(&[("a.yaml", MANIFEST)], &[replicas(3)], &[]).unwrap_err().contains("already"));
        let without = MANIFEST.replace("  replicas: 3  # for the sale\n", "");
        let resource = |name: &str, new: &str| {
            change(
                &format!("spec/template/spec/containers/app/resources/limits/{name}"),
                Value::Null,
                json!(new),
            )
        };
        let changes = [replicas(6), resource("cpu", "2"), resource("memory", "1Gi")];
        let after = edited(&[("a.yaml", &without)], &changes, &[]).unwrap();
        let expected = without
            .replace("  template:", "  replicas: 6\n  template:")
            .replace("          name: app", "          resources:\n            limits:\n              cpu: \"2\"\n              memory: 1Gi\n          name: app");
        assert_eq!(after, format!("a.yaml\n{expected}"));
        let elsewhere = MANIFEST.replace("  name: checkout ", "  namespace: test\n  name: checkout ");
        let missing = edited(&[("a.yaml", &elsewhere)], &[replicas(6)], &[]);
        assert_eq!(missing.unwrap_err(), "no manifest sets spec.replicas of Deployment checkout");
        let twice = edited(&[("a.yaml", MANIFEST), ("b.yaml", MANIFEST)], &[replicas(6)], &[]);
        assert!(twice.unwrap_err().ends_with("a.yaml, b.yaml"));
    }

    #[test]
    fn a_missing_list_is_not_added_as_a_map() {
        let variable = change("spec/template/spec/containers/app/env/A/value", Value::Null, json!("1"));
        let refused = edited(&[("a.yaml", MANIFEST)], &[variable], &[]).unwrap_err();
        assert!(refused.starts_with("no manifest sets"), "{refused}");
    }

    #[test]
    fn the_old_image_is_found_in_an_undo_that_also_removes_a_variable() {
        let undo = json!({"env": [{"name": "A", "$patch": "delete"}], "image": "app:1"});
        let mut found = BTreeMap::new();
        assert!(collect_fields(&undo, &mut Vec::new(), &mut found).is_err());
        assert_eq!(found, BTreeMap::from([(vec!["image".to_string()], json!("app:1"))]));
    }

    #[test]
    fn a_kustomization_overrides_the_manifests() {
        let own =
            "images:\n- name: example/app\n  newTag: \"1.42\"\nreplicas:\n- {name: checkout, count: 3}\n";
        let files = [("shop/base.yaml", MANIFEST), ("shop/kustomization.yaml", own)];
        let after = edited(&files, &[replicas(6), image("example/app:1.50")], &[]);
        let expected = own.replace("1.42", "1.50").replace("count: 3", "count: 6");
        assert_eq!(after, Ok(format!("shop/kustomization.yaml\n{expected}")));
        assert!(edited(&files, &[image("other/app:1")], &[]).unwrap_err().contains("by hand"));
    }

    #[test]
    fn values_of_a_chart_have_names_of_their_own() {
        let own = "checkout:\n  count: 3\n  image:\n    repository: example/app\n    tag: 1.42\n";
        let names = [("checkout.replicas", "checkout.count"), ("checkout.image", "checkout.image.tag")];
        let after = edited(&[("values.yaml", own)], &[replicas(6), image("example/app:1.50")], &names);
        let expected = own.replace("count: 3", "count: 6").replace("tag: 1.42", "tag: \"1.50\"");
        assert_eq!(after, Ok(format!("values.yaml\n{expected}")), "without quotes, the tag would be 1.5");
        let sidecar =
            |old: &str| change("spec/template/spec/containers/proxy/image", json!(old), json!("envoy:1.31"));
        for wrong in [
            sidecar("envoy:1.30"),
            sidecar("envoy:1.42"),
            image("other/app:2"),
            image("example/app@sha256:ab"),
        ] {
            let refused = edited(&[("values.yaml", own)], &[wrong], &names).unwrap_err();
            assert!(refused.contains("by hand"), "{refused}");
        }
        let (whole, names) = ([("values.yaml", "image: example/app:1.42\n")], [("checkout.image", "image")]);
        let after = edited(&whole, &[image("other/app:2")], &names);
        assert_eq!(after.as_deref(), Ok("values.yaml\nimage: other/app:2\n"));
        assert!(edited(&whole, &[sidecar("envoy:1.30")], &names).unwrap_err().contains("by hand"));
    }
}
