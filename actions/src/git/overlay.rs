//! Sets values that only a Kustomize base has, with a patch in the overlay.
//! A change of the base would reach all of its overlays, and so other clusters.

use super::changes::ManifestChange;
use super::checkout::Checkout;
use super::error::{GitError, Result};
use super::manifest::{self, ManifestFile, NAMED_LISTS};
use super::paths::{folder_of, is_below, is_kustomization, resolve};
use super::usage::{references, used_files};
use cluster::objects::yaml;
use model::{ObjectRef, api_group};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use text::yaml::YamlNode;

/// Returns the changed and the new files, or `None` unless exactly one Kustomization among `files`
/// has a base with the object.
pub async fn edit(
    checkout: &Checkout<'_>,
    files: &[ManifestFile],
    object: &ObjectRef,
    changes: &[ManifestChange],
) -> Result<Option<Vec<ManifestFile>>> {
    let mut overlays = Vec::new();
    for overlay in files {
        let Some(original) = before_overlay(overlay, object) else { continue };
        let mut paths = BTreeSet::new();
        for base in references(overlay) {
            if !is_below(&base, folder_of(&overlay.path)) {
                paths.extend(used_files(checkout, &base).await?);
            }
        }
        let base = checkout.read_all(Vec::from_iter(paths)).await?;
        if base.iter().any(|file| has_manifest(file, &original)) {
            overlays.push((overlay, original));
        }
    }
    let [(overlay, original)] = overlays.as_slice() else { return Ok(None) };
    let object = ObjectRef { name: original.name.clone(), ..object.clone() };
    set_in_overlay(files, overlay, &object, changes).map(Some)
}

/// Returns the object as a base has it, without the prefix and suffix that a Kustomization adds.
/// The namespace is `None` if the Kustomization replaces it. Returns `None` if the file is no
/// Kustomization, or produces only other names or namespaces.
fn before_overlay(file: &ManifestFile, object: &ObjectRef) -> Option<ObjectRef> {
    let root = is_kustomization(&file.path).then(|| YamlNode::read(&file.text).ok())??.into_iter().next()?;
    let name = object.name.strip_prefix(root.text("namePrefix").unwrap_or_default())?;
    let name = name.strip_suffix(root.text("nameSuffix").unwrap_or_default())?;
    let namespace = match root.text("namespace").zip(object.namespace.as_deref()) {
        Some((own, wanted)) if own != wanted => return None,
        Some(_) => None,
        None => object.namespace.as_deref(),
    };
    Some(ObjectRef::new(&object.api_version, &object.kind, namespace, name))
}

/// Returns true if a file has the manifest of an object. A missing namespace matches any.
fn has_manifest(file: &ManifestFile, object: &ObjectRef) -> bool {
    YamlNode::read(&file.text).unwrap_or_default().iter().any(|root| {
        let metadata = |field: &str| root.get("metadata").and_then(|metadata| metadata.text(field));
        root.text("kind") == Some(&object.kind)
            && metadata("name") == Some(&object.name)
            && metadata("namespace")
                .zip(object.namespace.as_deref())
                .is_none_or(|(own, wanted)| own == wanted)
    })
}

/// Edits the values that `files` have, and adds a patch for the others to `overlay`.
fn set_in_overlay(
    files: &[ManifestFile],
    overlay: &ManifestFile,
    object: &ObjectRef,
    changes: &[ManifestChange],
) -> Result<Vec<ManifestFile>> {
    let edit = |changes: &[ManifestChange]| manifest::edit(files.to_vec(), object, changes, &BTreeMap::new());
    let (mut present, mut missing) = (Vec::new(), Vec::new());
    for change in changes {
        match edit(slice::from_ref(change)) {
            Err(GitError::NotSet(_)) => missing.push(change),
            // The overlay lacks the field to remove, but the base may have it.
            Err(GitError::Unchanged) if change.new.is_null() => missing.push(change),
            _ => present.push(change.clone()),
        }
    }
    let mut changed = match edit(&present) {
        Err(GitError::Unchanged) if !missing.is_empty() => Vec::new(),
        edited => edited?,
    };
    if missing.is_empty() {
        return Ok(changed);
    }
    let by_hand =
        || GitError::Refused(format!("only a base has this value; add a patch to {} by hand", overlay.path));
    let path_of = |name: &str| resolve(folder_of(&overlay.path), name).unwrap_or_default();
    let mut name = format!("{}-patch.yaml", object.name);
    for number in 2.. {
        if files.iter().all(|file| file.path != path_of(&name)) {
            break;
        }
        name = format!("{}-patch-{number}.yaml", object.name);
    }
    let edited = changed.iter().position(|file| file.path == overlay.path);
    let text = edited.map_or_else(|| overlay.text.clone(), |index| changed.remove(index).text);
    let text = with_patch(&text, &name, object).ok_or_else(by_hand)?;
    let patch = patch(object, &missing).ok_or_else(by_hand)?;
    changed.push(ManifestFile { path: overlay.path.clone(), text });
    changed.push(ManifestFile { path: path_of(&name), text: format!("{}\n", yaml(&patch).trim_end()) });
    Ok(changed)
}

/// Returns a strategic merge patch with the changes, or `None` if it would replace a list.
fn patch(object: &ObjectRef, changes: &[&ManifestChange]) -> Option<Value> {
    // Kustomize knows how to merge the lists of Kubernetes' own kinds only.
    let is_built_in = !api_group(&object.api_version).contains('.');
    let mut patch =
        json!({"apiVersion": object.api_version, "kind": object.kind, "metadata": {"name": object.name}});
    for change in changes {
        let (mut field, mut path) = (&mut patch, change.path.iter());
        while let Some(name) = path.next() {
            field = &mut field[name];
            if !NAMED_LISTS.contains(&name.as_str()) {
                continue;
            }
            let item = path
                .next()
                .filter(|_| is_built_in && matches!(name.as_str(), "containers" | "initContainers"))?;
            if field.is_null() {
                *field = json!([]);
            }
            let list = field.as_array_mut()?;
            let index = list.iter().position(|one| one["name"] == *item).unwrap_or(list.len());
            if index == list.len() {
                list.push(json!({"name": item}));
            }
            field = &mut list[index];
        }
        *field = change.new.clone();
    }
    Some(patch)
}

/// Adds a file to the end of `patches` in the text of a Kustomization, so that it overrides the
/// other patches. Returns `None` unless the list has one item per line.
fn with_patch(text: &str, file: &str, object: &ObjectRef) -> Option<String> {
    let YamlNode::Map(fields) = YamlNode::read(text).ok()?.into_iter().next()? else { return None };
    let entry = yaml(&json!([{"path": file, "target": {"kind": object.kind, "name": object.name}}]));
    let mut lines: Vec<String> = text.lines().map(String::from).collect();
    let list = fields.iter().position(|field| field.name == "patches");
    if list.is_none() {
        lines.push("patches:".into());
    }
    let mut end = list.and_then(|list| fields.get(list + 1)).map_or(lines.len(), |next| next.line - 1);
    // Comments before the next field belong to that field.
    while lines.get(end.checked_sub(1)?).is_some_and(|line| line.is_empty() || line.starts_with('#')) {
        end -= 1;
    }
    let first_item = lines.iter().skip(list.map_or(0, |list| fields[list].line));
    let first_item =
        first_item.map(String::as_str).find(|line| line.trim_start().starts_with('-') && *line != "---");
    let indent = " ".repeat(first_item.and_then(|line| line.find('-')).unwrap_or_default());
    lines.splice(end..end, entry.lines().map(|line| format!("{indent}{line}")));
    let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let text = lines.join(newline) + newline;
    let documents = YamlNode::read(&text).ok()?;
    let YamlNode::List(patches) = documents.first()?.get("patches")? else { return None };
    (patches.last()?.text("path") == Some(file)).then_some(text)
}

#[cfg(test)]
#[path = "overlay_tests.rs"]
mod tests;
