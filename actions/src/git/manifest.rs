//! Edits manifests so that they contain the change of a plan.
//! Supports plain YAML, the `replicas` and `images` of Kustomize, and values of Helm charts.

use super::changes::{METRIC_LISTS, ManifestChange};
use super::error::{GitError, Result};
use super::paths::is_kustomization;
use cluster::objects::yaml;
use model::{ImageRef, ObjectRef};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use text::yaml::{YamlNode, format_scalar_like, is_aliased};

/// The lists of named items in a pod or an autoscaler. Petrel adds no such list to a manifest, because a request may
/// not contain all fields of its items.
pub const NAMED_LISTS: &[&str] = &[
    "claims",
    "containers",
    "env",
    "httpHeaders",
    "imagePullSecrets",
    "initContainers",
    "metrics",
    "options",
    "ports",
    "resourceClaims",
    "schedulingGates",
    "sysctls",
    "triggers",
    "volumeDevices",
    "volumeMounts",
    "volumes",
];

/// The fields of a `spec` that a manifest can leave to an autoscaler or a standing plan.
const MOVED_FIELDS: [&str; 3] = ["replicas", "minReplicas", "minReplicaCount"];

#[derive(Clone)]
pub struct ManifestFile {
    pub path: String,
    pub text: String,
}

/// One YAML document of a file.
struct Document {
    /// The index of the file in the list of files.
    file: usize,
    root: YamlNode,
}

/// A new value for a range of bytes in a file. An empty range inserts the value.
#[derive(Clone, PartialEq)]
struct Edit {
    file: usize,
    range: Range<usize>,
    value: Value,
}

/// The edits in one document that sets a changed field.
struct DocumentEdits {
    /// The index of the file in the list of files.
    file: usize,
    edits: Vec<Edit>,
}

/// A byte offset in a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FileOffset {
    file: usize,
    offset: usize,
}

/// Where a field can be added to a manifest.
struct InsertionPoint<'c> {
    position: FileOffset,
    /// The end of the field's path, which the manifest does not have yet.
    missing_path: &'c [String],
}

/// Returns the changed files. `values` maps fields of workloads to Helm values:
/// `checkout.replicas` to `web.replicaCount`.
pub fn edit(
    files: Vec<ManifestFile>,
    object: &ObjectRef,
    changes: &[ManifestChange],
    values: &BTreeMap<String, String>,
) -> Result<Vec<ManifestFile>> {
    let documents = read_documents(&files);
    let mut edits: Vec<Edit> = Vec::new();
    let mut insertions: BTreeMap<FileOffset, Value> = BTreeMap::new();
    for change in changes {
        let field = format!("{} of {} {}", change.path.join("."), object.kind, object.name);
        let helm_value = values.get(&format!("{}.{}", object.name, helm_key(change)));
        let by_document = find_edits(&files, &documents, object, change, helm_value.map(String::as_str))?;
        if change.new.is_null() && change.path.len() == 2 && MOVED_FIELDS.contains(&change.field_name()) {
            let [DocumentEdits { edits: found, .. }, others @ ..] = by_document.as_slice() else {
                return Err(GitError::NotSet(field));
            };
            let line =
                found.first().filter(|_| others.is_empty()).and_then(|edit| removal(&files, edit, change));
            edits.push(
                line.ok_or_else(|| GitError::Refused(format!("remove {field} from the manifests by hand")))?,
            );
            continue;
        }
        if change.new.is_null() {
            if by_document.is_empty() && !manifest_has_field(&documents, object, change) {
                continue;
            }
            return Err(GitError::Refused(format!("remove {field} from the manifests by hand")));
        }
        match by_document.as_slice() {
            [] if helm_value.is_some() => return Err(GitError::NotSet(field)),
            [] => {
                let point = only_insertion_point(&files, &documents, object, change);
                add_missing_field(&mut insertions, point.ok_or(GitError::NotSet(field))?, &change.new);
            }
            [only] => edits.extend_from_slice(&only.edits),
            several => {
                let paths: Vec<&str> =
                    several.iter().map(|document| files[document.file].path.as_str()).collect();
                let paths = paths.join(", ");
                return Err(GitError::Refused(format!("several manifests set {field}: {paths}")));
            }
        }
    }
    for (FileOffset { file, offset }, value) in insertions {
        edits.push(Edit { file, range: offset..offset, value });
    }
    apply(files, edits)
}

/// Returns the edit that removes the line of a value, if the line has only the changed field.
fn removal(files: &[ManifestFile], value: &Edit, change: &ManifestChange) -> Option<Edit> {
    let text = &files[value.file].text;
    let start = text[..value.range.start].rfind('\n').map_or(0, |at| at + 1);
    let end = text[value.range.end..].find('\n').map_or(text.len(), |at| value.range.end + at + 1);
    let rest = text[value.range.end..end].trim();
    let is_alone = text[start..value.range.start].trim().strip_suffix(':') == Some(change.field_name())
        && (rest.is_empty() || rest.starts_with('#'));
    is_alone.then_some(Edit { file: value.file, range: start..end, value: Value::Null })
}

/// Returns the name of a field in the setting `values`, such as `replicas`. For a container's
/// field except `image`, it starts with the container, as in `app.resources.limits.memory`.
fn helm_key(change: &ManifestChange) -> String {
    let list = change.path.iter().position(|name| name == "containers" || name == "initContainers");
    match list {
        Some(list) if change.field_name() != "image" => change.path[list + 1..].join("."),
        _ => change.field_name().into(),
    }
}

/// Returns the documents of all files. Skips files that are not valid YAML, such as Helm templates.
fn read_documents(files: &[ManifestFile]) -> Vec<Document> {
    let mut documents = Vec::new();
    for (file, manifest) in files.iter().enumerate() {
        let roots = YamlNode::read(&manifest.text).unwrap_or_default();
        documents.extend(roots.into_iter().map(|root| Document { file, root }));
    }
    documents
}

/// Returns true if a manifest of the object has the changed field, with a value of any type.
fn manifest_has_field(documents: &[Document], object: &ObjectRef, change: &ManifestChange) -> bool {
    documents.iter().any(|Document { root, .. }| {
        is_manifest_of(root, object) && root.at(change.path.iter().map(String::as_str)).is_some()
    })
}

/// Returns where a missing field can be added, or `None` unless exactly one document can take it.
fn only_insertion_point<'c>(
    files: &[ManifestFile],
    documents: &[Document],
    object: &ObjectRef,
    change: &'c ManifestChange,
) -> Option<InsertionPoint<'c>> {
    let mut points = documents
        .iter()
        .filter_map(|document| insertion_point(document, &files[document.file].text, object, change));
    let first = points.next()?;
    points.next().is_none().then_some(first)
}

/// Adds a field to the planned insertions. Fields at the same position share their new parents.
fn add_missing_field(insertions: &mut BTreeMap<FileOffset, Value>, point: InsertionPoint<'_>, value: &Value) {
    let mut field = insertions.entry(point.position).or_default();
    for name in point.missing_path {
        field = &mut field[name];
    }
    *field = value.clone();
}

/// Returns the edits for each document that sets the changed field.
/// `helm_value` is the path of the Helm value that sets the field, if there is one.
fn find_edits(
    files: &[ManifestFile],
    documents: &[Document],
    object: &ObjectRef,
    change: &ManifestChange,
    helm_value: Option<&str>,
) -> Result<Vec<DocumentEdits>> {
    let mut by_document = Vec::new();
    if let Some(path) = helm_value {
        for document in documents {
            let edits = edits_in_values(document, path, change)?;
            by_document.push(DocumentEdits { file: document.file, edits });
        }
    } else {
        let (kustomizations, manifests): (Vec<&Document>, Vec<&Document>) =
            documents.iter().partition(|document| is_kustomization(&files[document.file].path));
        // If a Kustomization sets the field, change only that, because it overrides the manifests.
        let overrides = find_kustomization_edits(files, &kustomizations, object, change)?;
        if !overrides.is_empty() {
            return Ok(overrides);
        }
        for document in manifests {
            let edits = edits_in_manifest(document, object, change);
            by_document.push(DocumentEdits { file: document.file, edits });
        }
    }
    by_document.retain(|document| !document.edits.is_empty());
    Ok(by_document)
}

/// Like [`find_edits`], for Kustomizations. Fails if only those of other namespaces set the field.
fn find_kustomization_edits(
    files: &[ManifestFile],
    kustomizations: &[&Document],
    object: &ObjectRef,
    change: &ManifestChange,
) -> Result<Vec<DocumentEdits>> {
    let (mut by_document, mut skipped_file) = (Vec::new(), None);
    for document in kustomizations {
        let edits = edits_in_kustomization(document, object, change);
        if edits.as_ref().is_ok_and(|edits| edits.is_empty()) {
            continue;
        }
        let namespaces = document.root.text("namespace").zip(object.namespace.as_deref());
        if namespaces.is_none_or(|(own, wanted)| own == wanted) {
            by_document.push(DocumentEdits { file: document.file, edits: edits? });
        } else {
            skipped_file = Some(&files[document.file].path);
        }
    }
    // A GitOps tool or an overlay can replace the namespace, so the skipped file may still apply.
    if let Some(file) = skipped_file.filter(|_| by_document.is_empty()) {
        let why = format!("{file} sets this value for another namespace; change the manifests by hand");
        return Err(GitError::Refused(why));
    }
    Ok(by_document)
}

/// Applies edits and returns the changed files.
fn apply(mut files: Vec<ManifestFile>, mut edits: Vec<Edit>) -> Result<Vec<ManifestFile>> {
    // Edit each file from its end, so that the ranges of the remaining edits stay valid.
    edits.sort_by_key(|edit| std::cmp::Reverse(FileOffset { file: edit.file, offset: edit.range.start }));
    edits.dedup();
    if let Some(same) =
        edits.windows(2).find(|two| (two[0].file, &two[0].range) == (two[1].file, &two[1].range))
    {
        let path = &files[same[0].file].path;
        return Err(GitError::Refused(format!(
            "one value in {path} sets several changed fields; edit it by hand"
        )));
    }
    let mut changed = vec![false; files.len()];
    for Edit { file, range, value } in edits {
        let ManifestFile { path, text } = &mut files[file];
        // Flux fills such variables for each cluster, so a fixed value would change all clusters.
        if text[range.clone()].contains("${") {
            return Err(GitError::Refused(format!(
                "{path} takes this value from a variable; change it by hand"
            )));
        }
        let new = match value {
            Value::String(new) => format_scalar_like(&text[range.clone()], &new),
            fields @ Value::Object(_) => indented_yaml(&text[..range.start], &fields),
            Value::Null => String::new(),
            new => new.to_string(),
        };
        if text[range.clone()] == new {
            continue;
        }
        if is_aliased(text, &range) {
            return Err(GitError::Refused(format!(
                "{path} has this value under a YAML anchor, so its aliases would change too; change it by hand"
            )));
        }
        changed[file] = true;
        text.replace_range(range, &new);
    }
    let changed: Vec<ManifestFile> =
        files.into_iter().zip(changed).filter_map(|(file, is_changed)| is_changed.then_some(file)).collect();
    if changed.is_empty() {
        return Err(GitError::Unchanged);
    }
    Ok(changed)
}

/// Returns the edit that replaces a scalar, or no edit if the node is missing or is no scalar.
fn replace_scalar(file: usize, node: Option<&YamlNode>, new: impl Into<Value>) -> Vec<Edit> {
    match node {
        Some(YamlNode::Scalar { at, .. }) => vec![Edit { file, range: at.clone(), value: new.into() }],
        _ => Vec::new(),
    }
}

/// Returns true if the document is the manifest of the object.
fn is_manifest_of(document: &YamlNode, object: &ObjectRef) -> bool {
    let metadata = document.get("metadata");
    document.text("kind") == Some(&object.kind)
        && metadata.and_then(|metadata| metadata.text("name")) == Some(&object.name)
        && metadata
            .and_then(|metadata| metadata.text("namespace"))
            .is_none_or(|namespace| object.namespace.as_deref() == Some(namespace))
}

fn edits_in_manifest(document: &Document, object: &ObjectRef, change: &ManifestChange) -> Vec<Edit> {
    if !is_manifest_of(&document.root, object) {
        return Vec::new();
    }
    replace_scalar(document.file, field_at(&document.root, &change.path), change.new.clone())
}

fn field_at<'a>(root: &'a YamlNode, path: &[String]) -> Option<&'a YamlNode> {
    match path {
        [spec, list, name, rest @ ..] if METRIC_LISTS.contains(&list.as_str()) => {
            let YamlNode::List(metrics) = root.get(spec)?.get(list)? else { return None };
            let is_named = |metric: &&YamlNode| {
                let resource = metric.get("resource").and_then(|resource| resource.text("name"));
                resource.or(metric.text("type")) == Some(name.as_str())
            };
            metrics.iter().find(is_named)?.at(rest.iter().map(String::as_str))
        }
        _ => root.at(path.iter().map(String::as_str)),
    }
}

/// Returns where a missing field can be added to a document. `text` is the document's whole file.
fn insertion_point<'c>(
    document: &Document,
    text: &str,
    object: &ObjectRef,
    change: &'c ManifestChange,
) -> Option<InsertionPoint<'c>> {
    let (mut node, mut path) = (&document.root, change.path.as_slice());
    while let Some((name, rest)) = path.split_first()
        && let Some(below) = node.get(name)
    {
        (node, path) = (below, rest);
    }
    let YamlNode::Map(fields) = node else { return None };
    // Insert before the last field, because the parser knows only where fields start.
    let offset = fields.last()?.at;
    let fits = is_manifest_of(&document.root, object)
        && !path.is_empty()
        // A new field would replace the whole field that `<<` inherits.
        && node.get("<<").is_none()
        && !change.path.iter().any(|name| METRIC_LISTS.contains(&name.as_str()))
        && !path.iter().any(|name| NAMED_LISTS.contains(&name.as_str()))
        // Add fields only to YAML with one field per line, not to `{a: 1}`.
        && text[..offset].rsplit('\n').next()?.chars().all(|c| " -".contains(c));
    fits.then_some(InsertionPoint {
        position: FileOffset { file: document.file, offset },
        missing_path: path,
    })
}

/// Formats new fields as YAML, indented for insertion before an existing field. `before` is the
/// text of the file up to that field.
fn indented_yaml(before: &str, fields: &Value) -> String {
    let column = before.rsplit('\n').next().unwrap_or_default().len();
    let next_line = format!("\n{}", " ".repeat(column));
    format!("{}{next_line}", yaml(fields).trim_end().replace('\n', &next_line))
}

fn edits_in_kustomization(
    document: &Document,
    object: &ObjectRef,
    change: &ManifestChange,
) -> Result<Vec<Edit>> {
    let (file, root) = (document.file, &document.root);
    if change.path == ["spec", "replicas"] {
        let count = root.at(["replicas", object.name.as_str(), "count"].into_iter());
        return Ok(replace_scalar(file, count, change.new.clone()));
    }
    let (Some(old), Some(new), Some(YamlNode::List(images))) =
        (change.old.as_str(), change.new.as_str(), root.get("images"))
    else {
        return Ok(Vec::new());
    };
    let ImageRef { repository: old_repository, tag: old_tag, .. } = ImageRef::parse(old);
    let ImageRef { repository, tag, .. } = ImageRef::parse(new);
    let image = images
        .iter()
        .find(|image| [image.text("newName"), image.text("name")].contains(&Some(old_repository)));
    let Some(image) = image.filter(|_| change.field_name() == "image") else { return Ok(Vec::new()) };
    let by_hand = || GitError::Refused(format!("set the image {new} in the Kustomization by hand"));
    let tag = tag.ok_or_else(by_hand)?;
    let mut edits = replace_scalar(file, image.get("newTag"), tag);
    // A digest overrides the tag.
    if image.get("digest").is_some() || new.contains('@') || edits.is_empty() && old_tag != Some(tag) {
        return Err(by_hand());
    }
    if old_repository != repository {
        edits.extend(replace_scalar(file, Some(image.get("newName").ok_or_else(by_hand)?), repository));
    }
    if edits.is_empty() { Err(by_hand()) } else { Ok(edits) }
}

/// Returns the edit of the Helm value at `path`, if the document has that value. Fails if the value
/// belongs to a different image, or cannot hold the new image.
fn edits_in_values(document: &Document, path: &str, change: &ManifestChange) -> Result<Vec<Edit>> {
    let (file, root) = (document.file, &document.root);
    let field = root.at(path.split('.'));
    let (Some(YamlNode::Scalar { text, .. }), Some(new), "image") =
        (field, change.new.as_str(), change.field_name())
    else {
        return Ok(replace_scalar(file, field, change.new.clone()));
    };
    let (text, old) = (text.as_str(), change.old.as_str().unwrap_or_default());
    if text == old || text == new {
        return Ok(replace_scalar(file, field, new));
    }
    // Charts have separate values for the repository and the tag of an image.
    // Check the repository too, because a sidecar can have the same tag as the application.
    let ImageRef { repository: old_repository, tag: old_tag, .. } = ImageRef::parse(old);
    let ImageRef { repository, tag, .. } = ImageRef::parse(new);
    let parent = path.rsplit_once('.').and_then(|(parent, _)| root.at(parent.split('.')));
    let repository_value = parent.and_then(|parent| parent.text("repository"));
    // The value may omit the registry. Compare whole segments: `app` must not match `my-app`.
    let is_same_repository = old_repository == repository
        && repository_value.is_none_or(|value| Path::new(old_repository).ends_with(value));
    match tag {
        Some(tag) if is_same_repository && (old_tag == Some(text) || tag == text) => {
            Ok(replace_scalar(file, field, tag))
        }
        _ => Err(GitError::Refused(format!(
            "cannot update {path} safely: it does not match the current image, or changing the tag is not \
             enough; set the image {new} in the Helm values by hand"
        ))),
    }
}

#[cfg(test)]
#[path = "manifest_tests.rs"]
mod tests;
