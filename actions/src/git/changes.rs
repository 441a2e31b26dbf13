//! Finds the fields of a manifest that a plan changes.

use super::error::{GitError, Result};
use crate::catalogue::change::merge_patch;
use model::{MaskedPlan, MaskedStep, ObjectRef, PatchKind, Step};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use text::secret::has_hidden_value;

/// The metrics of an HPA and of a ScaledObject. A path names an item by its resource, or else by its
/// type.
pub const METRIC_LISTS: [&str; 2] = ["metrics", "triggers"];

/// A changed field of a manifest, with a path such as
/// `["spec", "template", "spec", "containers", "app", "image"]`.
#[derive(Clone, Debug, PartialEq)]
pub struct ManifestChange {
    pub path: Vec<String>,
    pub old: Value,
    /// The new value. Null removes the field.
    pub new: Value,
}

impl ManifestChange {
    pub fn field_name(&self) -> &str {
        self.path.last().map_or("", String::as_str)
    }
}

struct Patch<'a> {
    object: &'a ObjectRef,
    kind: PatchKind,
    body: &'a Value,
}

/// The changed fields of one object.
pub struct ObjectChanges {
    pub object: ObjectRef,
    pub changes: Vec<ManifestChange>,
}

/// Returns the objects that a plan changes, with their fields. Fails unless the plan only changes
/// fields, and each object once. A standing plan removes the field that it moves.
pub fn of_plan(plan: &MaskedPlan) -> Result<Vec<ObjectChanges>> {
    if let [model::StandingTerms::Pods(terms)] = plan.flow.standing.as_slice() {
        let (object, field) = terms.moved_field();
        let change =
            ManifestChange { path: vec!["spec".into(), field.into()], old: Value::Null, new: Value::Null };
        return Ok(vec![ObjectChanges { object: object.clone(), changes: vec![change] }]);
    }
    let objects: Vec<&ObjectRef> = plan.steps.iter().filter_map(|step| step.for_display().object()).collect();
    let distinct: BTreeSet<&ObjectRef> = objects.iter().copied().collect();
    let all: Vec<Patch<'_>> = patches(&plan.steps).collect();
    if all.is_empty() || all.len() != objects.len() || distinct.len() != objects.len() {
        return Err(GitError::Refused(
            "Petrel can edit manifests only if the request sets fields, once for each object".into(),
        ));
    }
    let of_object = |patch: &Patch<'_>| {
        let undo = patches(&plan.undo).filter(|undo| undo.object == patch.object).last();
        let changes = of_patch(patch, undo.map_or(&Value::Null, |undo| &undo.body["spec"]))?;
        Ok(ObjectChanges { object: patch.object.clone(), changes })
    };
    all.iter().map(of_object).collect()
}

/// `before` is the spec in the undo of the patch.
fn of_patch(patch: &Patch<'_>, before: &Value) -> Result<Vec<ManifestChange>> {
    let mut fields = patch.body.as_object().into_iter().flat_map(|fields| fields.keys());
    if fields.any(|name| name != "spec" && name != "metadata")
        || !patch.body["metadata"]["labels"].is_null()
        || patch.body["spec"].is_null()
    {
        return Err(GitError::Refused(
            "Petrel changes only the `spec` of a manifest; edit the manifests by hand".into(),
        ));
    }
    let mut spec = patch.body["spec"].clone();
    for list in METRIC_LISTS {
        if let Some(changed) = changed_metrics(&before[list], &spec[list]) {
            spec[list] = changed;
        }
    }
    // A merge patch also removes the items that its lists leave out.
    if patch.kind == PatchKind::Merge && has_list(&spec) {
        return Err(GitError::Refused(
            "this change replaces a whole list; edit the manifests by hand".into(),
        ));
    }
    let (mut new, mut old) = (BTreeMap::new(), BTreeMap::new());
    collect_fields(&spec, &mut vec!["spec".into()], &mut new)?;
    if new.values().filter_map(Value::as_str).any(has_hidden_value) {
        return Err(GitError::Refused("the change contains a secret; edit the manifests by hand".into()));
    }
    // Ignore errors, because the old values only help to find images.
    let _ = collect_fields(before, &mut vec!["spec".into()], &mut old);
    let changes = new.into_iter().map(|(path, new)| {
        let old = old.remove(&path).unwrap_or_default();
        ManifestChange { path, old, new }
    });
    Ok(changes.collect())
}

/// Returns the merge patches and strategic merge patches among the steps.
fn patches(steps: &[MaskedStep]) -> impl Iterator<Item = Patch<'_>> {
    steps.iter().filter_map(|step| match step.for_display() {
        Step::Patch { object, kind: kind @ (PatchKind::Merge | PatchKind::Strategic), body } => {
            Some(Patch { object, kind: *kind, body })
        }
        _ => None,
    })
}

/// Returns the changed fields of an autoscaler's metrics, by the name of each metric. Returns `None`
/// unless both lists have the same metrics, each with its own name.
fn changed_metrics(old: &Value, new: &Value) -> Option<Value> {
    fn name(metric: &Value) -> Option<&str> {
        metric["resource"]["name"].as_str().or(metric["type"].as_str())
    }
    let (old, new) = old.as_array().zip(new.as_array()).filter(|(old, new)| old.len() == new.len())?;
    let changed = old.iter().zip(new).filter(|(before, after)| before != after).map(|(before, after)| {
        let own = name(after).filter(|own| name(before) == Some(*own))?;
        let is_unique = new.iter().filter(|other| name(other) == Some(own)).count() == 1;
        is_unique.then(|| (own.to_string(), merge_patch(before, after)))
    });
    changed.collect::<Option<Map<String, Value>>>().map(Value::Object)
}

fn has_list(value: &Value) -> bool {
    value.is_array() || value.as_object().is_some_and(|fields| fields.values().any(has_list))
}

/// Collects the fields that a patch sets. Paths contain the names of list items, not their index.
/// Fails if a part of the patch is not supported, but still collects the other parts.
fn collect_fields(
    body: &Value,
    path: &mut Vec<String>,
    found: &mut BTreeMap<Vec<String>, Value>,
) -> Result<()> {
    let parts: Vec<(&str, &Value)> = match body {
        Value::Object(fields) => fields.iter().map(|(name, value)| (name.as_str(), value)).collect(),
        Value::Array(items) => {
            let named = items.iter().map(|item| Some((item["name"].as_str()?, item)));
            named.collect::<Option<_>>().ok_or_else(|| {
                GitError::Refused(
                    "Petrel cannot change a list whose items have no names; edit the manifests by hand"
                        .into(),
                )
            })?
        }
        leaf => {
            found.insert(path.clone(), leaf.clone());
            return Ok(());
        }
    };
    let mut result = Ok(());
    for (name, part) in parts {
        if name.starts_with('$') {
            result = Err(GitError::Refused(
                "this change is too complex for Petrel; edit the manifests by hand".into(),
            ));
            continue;
        }
        // The name of a list item is already part of the path.
        if name == "name" && part.is_string() {
            // Any other name refers to an object. Kustomize and Helm often generate such names.
            if path.last().is_none_or(|item| part != item) {
                result = Err(GitError::Refused(format!(
                    "this changes {}.name; edit the manifests by hand",
                    path.join(".")
                )));
            }
            continue;
        }
        path.push(name.into());
        result = result.and(collect_fields(part, path, found));
        path.pop();
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_old_image_is_found_in_an_undo_that_also_removes_a_variable() {
        let undo = json!({"env": [{"name": "A", "$patch": "delete"}], "image": "app:1"});
        let mut found = BTreeMap::new();
        assert!(collect_fields(&undo, &mut Vec::new(), &mut found).is_err());
        assert_eq!(found, BTreeMap::from([(vec!["image".to_string()], json!("app:1"))]));
    }

    #[test]
    fn a_change_that_the_manifests_would_get_only_in_part_is_refused() {
        let changes = |kind, body: Value| {
            let object = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout");
            let plan = model::Plan {
                steps: vec![Step::Patch { object, kind, body }],
                ..model::examples::plan("checkout")
            };
            of_plan(&model::examples::masked_plan(&plan).plan).map(|all| all[0].changes.len())
        };
        let image = json!({"spec": {"containers": [{"name": "app", "image": "app:1"}]}});
        assert_eq!(changes(PatchKind::Strategic, image.clone()), Ok(1));
        for (kind, body) in [
            (
                PatchKind::Strategic,
                json!({"spec": {"volumes": [{"name": "cfg", "configMap": {"name": "v1"}}]}}),
            ),
            (PatchKind::Merge, image),
            (PatchKind::Merge, json!({"data": {"LEVEL": "debug"}})),
            (PatchKind::Merge, json!({"metadata": {"labels": {"a": "b"}}, "spec": {"replicas": 2}})),
        ] {
            assert!(
                changes(kind, body.clone()).is_err_and(|why| why.to_string().contains("by hand")),
                "{body}"
            );
        }
    }

    #[test]
    fn a_plan_can_change_a_workload_and_the_target_of_its_autoscaler() {
        let patch = |kind: &str, spec: Value| Step::Patch {
            object: ObjectRef::new("v1", kind, Some("shop"), "checkout"),
            kind: PatchKind::Merge,
            body: json!({"spec": spec}),
        };
        let metrics = |cpu: u32| {
            let metric = |name: &str, percent: u32| json!({"type": "Resource", "resource": {"name": name, "target": {"averageUtilization": percent}}});
            patch("HorizontalPodAutoscaler", json!({"metrics": [metric("memory", 90), metric("cpu", cpu)]}))
        };
        let paths = |steps: Vec<Step>| {
            let plan = model::Plan { steps, undo: vec![metrics(80)], ..model::examples::plan("checkout") };
            let all = of_plan(&model::examples::masked_plan(&plan).plan).ok()?;
            Some(Vec::from_iter(all.iter().flat_map(|one| &one.changes).map(|change| change.path.join("."))))
        };
        let replicas = patch("Deployment", json!({"replicas": 2}));
        assert_eq!(
            paths(vec![replicas.clone(), metrics(60)]).unwrap(),
            ["spec.replicas", "spec.metrics.cpu.resource.target.averageUtilization"]
        );
        assert_eq!(paths(vec![replicas.clone(), replicas]), None);
    }

    #[test]
    fn every_placeholder_for_a_secret_is_recognized() {
        let numbered = text::secret::placeholder_prefix();
        for placeholder in [text::secret::HIDDEN, model::SECRET_HASH_PREFIX, numbered.as_str()] {
            assert!(has_hidden_value(&format!("postgres://app:{placeholder}@db")), "{placeholder}");
        }
    }
}
