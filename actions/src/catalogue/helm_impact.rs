//! Describes a change of a Helm release to approvers: differences, pods and warnings.

use super::change::{merge_patch, three_way};
use super::object_change::{CONCURRENT_CALLS, ObjectChange, POWERFUL, label, new_privileges, rollout};
use super::prelude::*;
use crate::cluster::ClusterError;
use crate::helm::names::{
    HOOK_ANNOTATION, KEEP, MANAGED_BY_HELM, MANAGED_BY_LABEL, RELEASE_NAME_ANNOTATION,
    RELEASE_NAMESPACE_ANNOTATION, RESOURCE_POLICY_ANNOTATION,
};
use crate::helm::{self, Hook, Release};
use crate::objects::{Secrets, configured, diff, diff_removed, diff_with_copies};
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};

const CRD_KIND: &str = "CustomResourceDefinition";

/// The diff line that stands for the existing object of another hook, which `helm` replaces.
///
/// The digest covers the diff but not the notes. With this line, a request needs a new approval if
/// such an object appears later. Changing the text changes the digests of waiting requests.
const REPLACED_HOOK_LINE: &str = "-# the object of another hook\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HelmOperation {
    Install,
    Upgrade,
    Rollback,
    Uninstall,
}

/// How `helm` changes an object that exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ApplyMethod {
    ServerSide,
    /// `helm` computes a three-way patch.
    ClientSide,
}

/// Manifests by the object that they describe.
pub type Objects = BTreeMap<ObjectRef, Value>;

/// An object of a hook, which `helm` creates before or after a command.
pub struct HookObject<'a> {
    pub hook: &'a Hook,
    pub object: ObjectRef,
    pub document: Value,
    /// True if a hook that is not part of this release has created the object.
    pub is_foreign: bool,
}

/// Returns the objects of all hooks of two releases.
pub async fn hook_objects<'a>(
    context: &PlanContext<'_>,
    namespace: &str,
    old: &'a Release,
    new: &'a Release,
) -> Result<Vec<HookObject<'a>>> {
    let mut all = Vec::new();
    for hook in old.hooks.iter().chain(new.hooks.iter().filter(|hook| !old.hooks.contains(hook))) {
        let objects = helm::objects(context.cluster, namespace, &hook.manifest).await?;
        let hook_object = |(object, document)| HookObject { hook, object, document, is_foreign: false };
        all.extend(objects.into_iter().map(hook_object));
    }
    Ok(all)
}

/// Returns true if approvers must see a hook.
/// Approvers see hooks that run now or after a failure, and hooks that are new in this release.
pub fn is_shown(operation: HelmOperation, hook: &Hook, old: &Release, new: &Release) -> bool {
    let runs_on = |command: &str| hook.events.iter().any(|event| event.ends_with(command));
    let is_old = old.hooks.contains(hook);
    match operation {
        HelmOperation::Uninstall => runs_on("delete"),
        HelmOperation::Upgrade if new.hooks.contains(hook) => {
            !is_old || runs_on("upgrade") || runs_on("rollback")
        }
        HelmOperation::Install | HelmOperation::Upgrade | HelmOperation::Rollback => {
            !is_old || runs_on("rollback")
        }
    }
}

/// Predicts how a `helm` command changes each object, given the `old` and `new` manifests.
pub async fn predict_changes(
    context: &PlanContext<'_>,
    operation: HelmOperation,
    old: &Objects,
    new: &Objects,
    method: ApplyMethod,
) -> Result<Vec<ObjectChange>> {
    let pairs = pair_manifests(old, new);
    let mut changes = Vec::new();
    for batch in pairs.chunks(CONCURRENT_CALLS) {
        let predictions = batch.iter().map(|&pair| predict_change(context, operation, method, pair));
        changes.extend(try_join_all(predictions).await?.into_iter().flatten());
    }
    Ok(changes)
}

/// The manifests of one object before and after a `helm` command.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ManifestPair<'a> {
    pub object: &'a ObjectRef,
    pub old: Option<&'a Value>,
    pub new: Option<&'a Value>,
}

/// Returns each object with its old and new manifest.
/// If only the API version of an object changes, the object appears once, with the new version.
pub fn pair_manifests<'a>(old: &'a Objects, new: &'a Objects) -> Vec<ManifestPair<'a>> {
    let kept_or_removed = old
        .iter()
        .filter(|(object, _)| new.contains_key(object) || find_in_any_version(new, object).is_none())
        .map(|(object, manifest)| ManifestPair { object, old: Some(manifest), new: new.get(object) });
    let added = new.iter().filter(|(object, _)| !old.contains_key(object)).map(|(object, manifest)| {
        ManifestPair { object, old: find_in_any_version(old, object), new: Some(manifest) }
    });
    kept_or_removed.chain(added).collect()
}

/// Finds the manifest of an object in any version of its API group.
pub fn find_in_any_version<'a>(all: &'a Objects, object: &ObjectRef) -> Option<&'a Value> {
    let is_same = |other: &ObjectRef| {
        ledger::api_group(&other.api_version) == ledger::api_group(&object.api_version)
            && other.kind == object.kind
            && other.namespace == object.namespace
            && other.name == object.name
    };
    all.iter().find(|(other, _)| is_same(other)).map(|(_, manifest)| manifest)
}

/// Fails if an object has a kind that neither the cluster nor the release defines.
/// `helm` also accepts other spellings, such as `secret`, for which Petrel finds no object.
pub async fn check_kinds(
    context: &PlanContext<'_>,
    old: &Objects,
    new: &Objects,
    hooks: &[HookObject<'_>],
) -> Result<()> {
    let all: Vec<(&ObjectRef, &Value)> =
        old.iter().chain(new).chain(hooks.iter().map(|hook| (&hook.object, &hook.document))).collect();
    let kinds: BTreeSet<(&String, &String)> =
        all.iter().map(|(object, _)| (&object.api_version, &object.kind)).collect();
    for (version, kind) in kinds {
        let defines = |(object, document): &(&ObjectRef, &Value)| {
            object.kind == CRD_KIND
                && document["spec"]["names"]["kind"] == **kind
                && version.split('/').next() == document["spec"]["group"].as_str()
        };
        match context.cluster.kind_in(version, kind).await {
            Err(ClusterError::NotFound { .. })
                if kind.starts_with(char::is_uppercase) && all.iter().any(defines) => {}
            Err(ClusterError::NotFound { .. }) => {
                let why = format!(
                    "the cluster has no kind {kind} in {version}; check its spelling, \
                     or install its definition first"
                );
                return Err(PlanError::Invalid(why));
            }
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Returns the objects that only the new manifests contain.
pub fn added_objects(old: &Objects, new: &[(ObjectRef, Value)]) -> Vec<ObjectRef> {
    new.iter()
        .map(|(object, _)| object)
        .filter(|object| find_in_any_version(old, object).is_none())
        .cloned()
        .collect()
}

/// Checks that no object to be added already exists outside of this release. `helm` would refuse
/// such an object too, but only after the approval.
pub async fn check_owners(context: &PlanContext<'_>, added: &[ObjectRef]) -> Result<()> {
    for batch in added.chunks(CONCURRENT_CALLS) {
        let found = try_join_all(batch.iter().map(|object| find_live(context, object))).await?;
        for (object, live) in batch.iter().zip(found) {
            if live.is_some_and(|live| !belongs_to(&live, context.target)) {
                return Err(PlanError::Invalid(format!(
                    "{} exists already and does not belong to release {}; \
                     rename it in the chart, or delete it first",
                    label(object, context.target.namespace.as_deref()),
                    context.target.name
                )));
            }
        }
    }
    Ok(())
}

/// Returns true if an object has the label and the annotations of a release.
fn belongs_to(live: &Value, release: &ledger::Target) -> bool {
    let (labels, annotations) = (&live["metadata"]["labels"], &live["metadata"]["annotations"]);
    labels[MANAGED_BY_LABEL] == MANAGED_BY_HELM
        && annotations[RELEASE_NAME_ANNOTATION].as_str() == Some(release.name.as_str())
        && annotations[RELEASE_NAMESPACE_ANNOTATION].as_str() == release.namespace.as_deref()
}

/// Checks whether the objects that Helm hooks will create already exist. Fails if an existing
/// object does not come from a hook, because Helm would overwrite or delete it without asking.
/// `old` contains the objects of the release's current hooks.
pub async fn check_hooks(
    context: &PlanContext<'_>,
    changes: &[ObjectChange],
    old: &BTreeSet<ObjectRef>,
    hooks: &mut [HookObject<'_>],
) -> Result<()> {
    for batch in hooks.chunks_mut(CONCURRENT_CALLS) {
        let found = try_join_all(batch.iter().map(|hook| find_live(context, &hook.object))).await?;
        for (HookObject { object, is_foreign, .. }, live) in batch.iter_mut().zip(found) {
            // Skip objects that the diff already shows as deleted. This happens when a new version
            // of a chart turns an ordinary object into a hook.
            let is_removed = |change: &ObjectChange| change.object == *object && change.deletes();
            let Some(live) = live.filter(|_| !changes.iter().any(is_removed)) else { continue };
            if live["metadata"]["annotations"][HOOK_ANNOTATION].is_null() {
                return Err(PlanError::Invalid(format!(
                    "{} exists already, and a hook of the chart would overwrite or delete it; \
                     rename the hook",
                    label(object, context.target.namespace.as_deref())
                )));
            }
            *is_foreign = !old.contains(object);
        }
    }
    Ok(())
}

/// Reads an object from the cluster. Returns `None` if the object or its kind does not exist. The
/// kind can be missing because the release itself defines it.
pub async fn find_live(context: &PlanContext<'_>, object: &ObjectRef) -> Result<Option<Value>> {
    match context.cluster.find(object).await {
        Err(ClusterError::NotFound { .. }) => Ok(None),
        found => Ok(found?),
    }
}

/// Predicts how `helm` changes one object in the cluster. For a deletion, the result's `after` is
/// null.
pub async fn predict_change(
    context: &PlanContext<'_>,
    operation: HelmOperation,
    method: ApplyMethod,
    manifests: ManifestPair<'_>,
) -> Result<Option<ObjectChange>> {
    let ManifestPair { object, old, new } = manifests;
    let live = find_live(context, object).await?;
    let is_unowned = operation == HelmOperation::Install && object.kind == CRD_KIND;
    let as_sent =
        |new: &Value| if is_unowned { new.clone() } else { with_release_metadata(new, context.target) };
    let after = match (&live, new) {
        (None, None) => return Ok(None),
        (None, Some(new)) => new.clone(),
        (Some(live), None) => {
            // `helm uninstall` reads the resource policy only from the manifest, not from the live
            // object.
            let is_kept = live["metadata"]["annotations"][RESOURCE_POLICY_ANNOTATION] == KEEP;
            if is_kept && operation != HelmOperation::Uninstall {
                return Ok(None);
            }
            Value::Null
        }
        // Send the same call as `helm`, because only the API server knows how it merges each list.
        (Some(_), Some(new)) if method == ApplyMethod::ServerSide => {
            context.cluster.try_helm_apply(object, &as_sent(new)).await?
        }
        (Some(live), Some(new)) => {
            let wanted = three_way("", old.unwrap_or(&Value::Null), &as_sent(new), live);
            let patch = merge_patch(&configured(live), &configured(&wanted));
            if patch == json!({}) {
                return Ok(None);
            }
            context.cluster.try_merge(object, &patch).await?
        }
    };
    if live.as_ref().is_some_and(|live| configured(live) == configured(&after)) {
        return Ok(None);
    }
    Ok(Some(ObjectChange { object: object.clone(), before: live.unwrap_or_default(), after }))
}

/// Returns a manifest with the label and the annotations that `helm` adds to it.
pub fn with_release_metadata(manifest: &Value, release: &ledger::Target) -> Value {
    let marks = json!({"metadata": {
        "labels": {MANAGED_BY_LABEL: MANAGED_BY_HELM},
        "annotations": {
            RELEASE_NAME_ANNOTATION: release.name,
            RELEASE_NAMESPACE_ANNOTATION: release.namespace,
        },
    }});
    three_way("", &Value::Null, &marks, manifest)
}

/// Returns the diff of a release's objects and values. Hides secret values, also where the chart
/// copies them into an object such as a ConfigMap.
pub fn diff_of_changes(
    namespace: &str,
    changes: &[ObjectChange],
    old_values: &Value,
    new_values: &Value,
    copies: &Secrets,
) -> String {
    let values = |values: &Value| json!({"values": values});
    let mut all = diff_section("values", &diff(&values(old_values), &values(new_values)));
    for change in changes {
        let ObjectChange { object, before, after } = change;
        let lines = match ObjectEffect::of(change) {
            ObjectEffect::Creates => diff_with_copies(None, after, copies),
            ObjectEffect::Changes => diff_with_copies(Some(before), after, copies),
            ObjectEffect::Deletes => {
                diff_removed(&json!({"kind": object.kind, "metadata": {"name": object.name}}))
            }
        };
        all.push_str(&diff_section(&label(object, Some(namespace)), &lines));
    }
    all
}

/// Returns the complete hooks for the diff, because `helm` creates them again each time.
pub fn diff_of_hooks(namespace: &str, hooks: &[HookObject<'_>], copies: &Secrets) -> String {
    let lines = |HookObject { hook, object, document, is_foreign }: &HookObject<'_>| {
        let name = label(object, Some(namespace));
        let diff = diff_with_copies(None, document, copies);
        let section = diff_section(&format!("hook {name}: {}", hook.events.join(", ")), &diff);
        if *is_foreign { section + REPLACED_HOOK_LINE } else { section }
    };
    hooks.iter().map(lines).collect()
}

/// Returns a warning about objects into which the chart copies secret values.
/// Approvers cannot see these values, so they cannot check that the values really are secrets.
pub fn copied_secrets_warning(
    namespace: &str,
    changes: &[ObjectChange],
    undo_changes: &[ObjectChange],
    hooks: &[HookObject<'_>],
    copies: &Secrets,
) -> Option<String> {
    let is_not_yet_listed = |undo: &&ObjectChange| {
        !changes.iter().any(|change| change.object == undo.object && copies.are_copied_into(&change.after))
    };
    let changed = changes.iter().chain(undo_changes.iter().filter(is_not_yet_listed));
    let changed = changed.map(|change| (&change.object, &change.after));
    let all = changed.chain(hooks.iter().map(|hook| (&hook.object, &hook.document)));
    let with_copies = all.filter(|(_, document)| copies.are_copied_into(document));
    let names: Vec<String> = with_copies.map(|(object, _)| label(object, Some(namespace))).collect();
    let warning = format!(
        "the chart copies secret values into {}; the diff hides them, so you cannot check them",
        names.join(", ")
    );
    (!names.is_empty()).then_some(warning)
}

/// Replaces the two header lines of a unified diff with `@@ name @@`. An empty diff stays empty.
pub fn diff_section(name: &str, diff: &str) -> String {
    let lines: String = diff.lines().skip(2).flat_map(|line| [line, "\n"]).collect();
    if lines.is_empty() { lines } else { format!("@@ {name} @@\n{lines}") }
}

/// Adds the affected pods and warnings to `blast`, and the conditions for success to `verify`.
pub async fn add_impact(
    context: &PlanContext<'_>,
    changes: &[ObjectChange],
    hooks: &[HookObject<'_>],
    blast: &mut BlastRadius,
    verify: &mut Verify,
) -> Result<()> {
    let namespace = context.target.namespace.as_deref();
    for change in changes {
        warn_of_object(namespace, change, blast);
        if WORKLOADS.contains(&change.object.kind.as_str()) {
            add_workload_impact(context, change, blast, verify).await?;
        }
    }
    blast.facts.push((BlastRadius::OBJECTS.into(), count_by_effect(changes)));
    warn_of_hooks(namespace, hooks, blast);
    Ok(())
}

/// What a change does to its object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ObjectEffect {
    Creates,
    Changes,
    Deletes,
}

impl ObjectEffect {
    fn of(change: &ObjectChange) -> ObjectEffect {
        if change.creates() {
            ObjectEffect::Creates
        } else if change.deletes() {
            ObjectEffect::Deletes
        } else {
            ObjectEffect::Changes
        }
    }

    fn verb(self) -> &'static str {
        match self {
            ObjectEffect::Creates => "creates",
            ObjectEffect::Changes => "changes",
            ObjectEffect::Deletes => "deletes",
        }
    }

    fn adjective(self) -> &'static str {
        match self {
            ObjectEffect::Creates => "new",
            ObjectEffect::Changes => "changed",
            ObjectEffect::Deletes => "removed",
        }
    }
}

/// Returns a text such as `2 new, 1 removed`.
fn count_by_effect(changes: &[ObjectChange]) -> String {
    let mut counts = Vec::new();
    for effect in [ObjectEffect::Creates, ObjectEffect::Changes, ObjectEffect::Deletes] {
        let count = changes.iter().filter(|change| ObjectEffect::of(change) == effect).count();
        if count > 0 {
            counts.push(format!("{count} {}", effect.adjective()));
        }
    }
    counts.join(", ")
}

/// Warns if a change deletes data, touches a powerful object, or grants privileges.
pub fn warn_of_object(namespace: Option<&str>, change: &ObjectChange, blast: &mut BlastRadius) {
    let ObjectChange { object, before, after } = change;
    let (name, kind) = (label(object, namespace), object.kind.as_str());
    let has_data = matches!(kind, "PersistentVolumeClaim" | CRD_KIND | "Namespace");
    if change.deletes() && has_data {
        blast.notes.push(format!("{name} is deleted, with all its data"));
    } else if POWERFUL.contains(&kind) {
        blast.notes.push(format!("{} {name}", ObjectEffect::of(change).verb()));
    }
    blast.notes.extend(new_privileges(change));
    super::loss::warn(object, before, after, blast);
}

/// Adds the pods that the change of a workload deletes or replaces, and the checks of its rollout.
async fn add_workload_impact(
    context: &PlanContext<'_>,
    change: &ObjectChange,
    blast: &mut BlastRadius,
    verify: &mut Verify,
) -> Result<()> {
    let ObjectChange { object, before, after } = change;
    let replicas = before["spec"]["replicas"].as_u64();
    if change.deletes() {
        let pods = replicas.unwrap_or(1) as u32;
        blast.pods += pods;
        blast.total_pods += pods;
        return Ok(());
    }
    if let (Some(current), Some(wanted)) = (replicas, after["spec"]["replicas"].as_u64())
        && current != wanted
    {
        let name = label(object, context.target.namespace.as_deref());
        blast.notes.push(format!("{name} has {current} replicas now; the chart sets {wanted}"));
    }
    rollout(context, change, blast, verify).await
}

/// Warns of hooks that create powerful or privileged objects, or replace another hook's object.
fn warn_of_hooks(namespace: Option<&str>, hooks: &[HookObject<'_>], blast: &mut BlastRadius) {
    for HookObject { object, document, is_foreign, .. } in hooks {
        if POWERFUL.contains(&object.kind.as_str()) {
            blast.notes.push(format!("a hook creates {}", label(object, namespace)));
        }
        let created = ObjectChange { object: object.clone(), before: Value::Null, after: document.clone() };
        blast.notes.extend(new_privileges(&created));
        if *is_foreign {
            let name = label(object, namespace);
            blast.notes.push(format!("a hook replaces {name}, which another hook has created"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_differences_contain_values_and_objects_without_secrets() {
        let change = |kind: &str, name: &str, before: Option<Value>, after: Option<Value>| {
            let with =
                |data| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data});
            let object = ObjectRef::new("v1", kind, Some("shop"), name);
            ObjectChange {
                object,
                before: before.map(with).unwrap_or_default(),
                after: after.map(with).unwrap_or_default(),
            }
        };
        let changes = [
            change("Secret", "db", Some(json!({"a": "hunter2"})), Some(json!({"a": "hunter3"}))),
            change("ConfigMap", "web", Some(json!({"LEVEL": "info"})), Some(json!({"LEVEL": "debug"}))),
            change("ConfigMap", "old", Some(json!({})), None),
        ];
        let values = json!({"level": "debug", "password": "hunter2"});
        let text = diff_of_changes("other", &changes, &Value::Null, &values, &Secrets::default());
        for part in [
            "@@ values @@",
            "+  level: debug",
            "(hidden, changed)",
            "-  LEVEL: info",
            "@@ ConfigMap shop/old @@",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("hunter"), "{text}");
        assert_eq!(diff_of_changes("shop", &[], &Value::Null, &Value::Null, &Secrets::default()), "");
    }

    #[test]
    fn an_object_stays_the_same_in_another_version_but_not_in_another_group() {
        let object = |version: &str| ObjectRef::new(version, "HorizontalPodAutoscaler", Some("shop"), "web");
        let [v1, v2, other] = ["autoscaling/v1", "autoscaling/v2", "example.org/v1"].map(object);
        let manifest = json!({});
        let [old, newer, moved] = [&v1, &v2, &other].map(|one| Objects::from([(one.clone(), json!({}))]));
        let present = Some(&manifest);
        assert_eq!(pair_manifests(&old, &newer), [ManifestPair { object: &v2, old: present, new: present }]);
        let removed = ManifestPair { object: &v1, old: present, new: None };
        let added = ManifestPair { object: &other, old: None, new: present };
        assert_eq!(pair_manifests(&old, &moved), [removed, added]);
    }

    #[test]
    fn an_object_belongs_to_a_release_only_with_all_its_marks() {
        let release = |namespace, name| ledger::Target::new("prod", Some(namespace), "Release", name);
        let mut object =
            with_release_metadata(&json!({"metadata": {"name": "level"}}), &release("shop", "web"));
        assert!(belongs_to(&object, &release("shop", "web")));
        assert!(!belongs_to(&object, &release("shop", "db")) && !belongs_to(&object, &release("pay", "web")));
        object["metadata"]["labels"] = Value::Null;
        assert!(!belongs_to(&object, &release("shop", "web")));
    }

    #[test]
    fn people_see_the_hooks_that_run_and_new_ones() {
        let hook = |event: &str| Hook { events: vec![event.into()], ..Hook::default() };
        let release = |events: &[&str]| Release {
            hooks: events.iter().map(|event| hook(event)).collect(),
            ..Release::default()
        };
        let old = release(&["test", "pre-upgrade", "pre-rollback", "pre-delete"]);
        let new = release(&["test", "pre-upgrade", "post-install"]);
        let shown = |operation, new: &Release| -> Vec<String> {
            let all = old.hooks.iter().chain(new.hooks.iter().filter(|hook| !old.hooks.contains(hook)));
            let shown = all.filter(|hook| is_shown(operation, hook, &old, new));
            shown.flat_map(|hook| hook.events.clone()).collect()
        };
        assert_eq!(shown(HelmOperation::Upgrade, &new), ["pre-upgrade", "pre-rollback", "post-install"]);
        assert_eq!(shown(HelmOperation::Rollback, &new), ["pre-rollback", "post-install"]);
        assert_eq!(shown(HelmOperation::Uninstall, &Release::default()), ["pre-delete"]);
    }
}
