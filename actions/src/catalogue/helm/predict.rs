//! Predicts what `helm` does to the objects and hooks of a release.
//! Refuses a release that has an unknown kind, or that would take over objects of others.

use crate::catalogue::change::{merge_patch, three_way};
use crate::catalogue::effect::{CONCURRENT_CALLS, Effect, label};
use crate::catalogue::prelude::*;
use cluster::objects::{self, annotation, configured};
use cluster::views::ReplicaOwner;
use cluster::{ClusterError, memory_of};
use futures::future::try_join_all;
use helm::names::{
    HOOK_ANNOTATION, KEEP, MANAGED_BY_HELM, MANAGED_BY_LABEL, MANAGER, RELEASE_NAME_ANNOTATION,
    RELEASE_NAMESPACE_ANNOTATION, RESOURCE_POLICY_ANNOTATION,
};
use helm::{Hook, Release};
use std::collections::{BTreeMap, BTreeSet};

pub const CRD_KIND: &str = "CustomResourceDefinition";
/// Maximum memory for the parsed hooks of two revisions, in bytes. The limits of the parser apply
/// to each hook separately.
const MAX_HOOKS_MEMORY: usize = 24 << 20;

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

impl ApplyMethod {
    /// Returns the method with which `helm` has applied a revision.
    pub fn of(revision: &Release) -> ApplyMethod {
        if revision.is_server_side() { ApplyMethod::ServerSide } else { ApplyMethod::ClientSide }
    }
}

/// Manifests by the object that they describe.
pub type Objects = BTreeMap<ObjectRef, Value>;

/// The autoscalers whose replicas `helm` keeps, by their workload.
pub type Autoscalers = BTreeMap<ObjectRef, ReplicaOwner>;

/// Finds the autoscalers of the workloads in `new`. Leaves out those that the command deletes.
pub async fn autoscalers(context: &PlanContext<'_>, old: &Objects, new: &Objects) -> Result<Autoscalers> {
    let mut all = Autoscalers::new();
    for object in new.keys().filter(|object| find_in_any_version(old, object).is_some()) {
        let owner = ReplicaOwner::find(context.cluster, object).await?;
        let is_in =
            |objects, owner: &ReplicaOwner| find_in_any_version(objects, &owner.reference()).is_some();
        let staying = owner.filter(|owner| !is_in(old, owner) || is_in(new, owner));
        all.extend(staying.map(|owner| (object.clone(), owner)));
    }
    Ok(all)
}

/// An object of a hook, which `helm` creates before or after a command.
pub struct HookObject<'a> {
    pub hook: &'a Hook,
    pub effect: Effect,
    /// True if a hook that is not part of this release has created the object.
    pub is_foreign: bool,
}

/// Returns the objects of all hooks of two releases. Fails if they need too much memory.
pub async fn hook_objects<'a>(
    context: &PlanContext<'_>,
    namespace: &str,
    old: &'a Release,
    new: &'a Release,
) -> Result<Vec<HookObject<'a>>> {
    let (mut all, mut memory) = (Vec::new(), 0);
    for hook in old.hooks.iter().chain(new.hooks.iter().filter(|hook| !old.hooks.contains(hook))) {
        let objects = helm::objects(context.cluster, namespace, &hook.manifest).await?;
        memory += objects.iter().map(|(_, document)| memory_of(document)).sum::<usize>();
        if memory > MAX_HOOKS_MEMORY {
            return Err(PlanError::Invalid("the hooks of the release are too large; use plain Helm".into()));
        }
        let hook_object = |(object, after)| HookObject {
            hook,
            effect: Effect { object, before: Value::Null, after },
            is_foreign: false,
        };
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
    autoscalers: &Autoscalers,
) -> Result<Vec<Effect>> {
    let pairs = pair_manifests(old, new);
    let mut changes = Vec::new();
    for batch in pairs.chunks(CONCURRENT_CALLS) {
        let predictions =
            batch.iter().map(|&pair| predict_change(context, operation, method, autoscalers, pair));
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
        model::api_group(&other.api_version) == model::api_group(&object.api_version)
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
    let all: Vec<(&ObjectRef, &Value)> = old
        .iter()
        .chain(new)
        .chain(hooks.iter().map(|hook| (&hook.effect.object, &hook.effect.after)))
        .collect();
    let kinds: BTreeSet<(&String, &String)> =
        all.iter().map(|(object, _)| (&object.api_version, &object.kind)).collect();
    for (version, kind) in kinds {
        let defines = |(object, document): &(&ObjectRef, &Value)| {
            object.kind == CRD_KIND
                && objects::spec::defined_kind(document) == version.split('/').next().zip(Some(kind.as_str()))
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
                     delete it first, or use a chart or revision without this name",
                    label(object, context.target.namespace.as_deref()),
                    context.target.name
                )));
            }
        }
    }
    Ok(())
}

/// Fails if a command would change or delete an object of another release. `helm` does not check
/// that for the definitions in `crds/`, or for objects that the release had before.
pub fn check_changed_owners(
    operation: HelmOperation,
    release: &model::Target,
    changes: &[Effect],
) -> Result<()> {
    for Effect { object, before, .. } in changes {
        if let Some((owner, namespace)) = other_owner(before, release) {
            let advice = match operation {
                HelmOperation::Install => "remove it from this chart".into(),
                _ => format!(
                    "annotate it with {RESOURCE_POLICY_ANNOTATION}={KEEP}, then upgrade release {} to a chart without it",
                    release.name
                ),
            };
            let object = label(object, release.namespace.as_deref());
            let why = format!("{object} belongs to release {owner} in namespace {namespace}; {advice}");
            return Err(PlanError::Invalid(why));
        }
    }
    Ok(())
}

/// Returns the name and the namespace of the release that owns an object, unless it is `release`.
fn other_owner<'a>(live: &'a Value, release: &'a model::Target) -> Option<(&'a str, &'a str)> {
    let own = (release.name.as_str(), release.namespace.as_deref().unwrap_or_default());
    let namespace = annotation(live, RELEASE_NAMESPACE_ANNOTATION).unwrap_or(own.1);
    Some((annotation(live, RELEASE_NAME_ANNOTATION)?, namespace)).filter(|owner| *owner != own)
}

/// Returns true if an object has the label and the annotations of a release.
pub fn belongs_to(live: &Value, release: &model::Target) -> bool {
    objects::label(live, MANAGED_BY_LABEL) == Some(MANAGED_BY_HELM)
        && annotation(live, RELEASE_NAME_ANNOTATION) == Some(release.name.as_str())
        && annotation(live, RELEASE_NAMESPACE_ANNOTATION) == release.namespace.as_deref()
}

/// Checks whether the objects that Helm hooks will create already exist. Fails if an existing
/// object does not come from a hook, or if another release owns it, because Helm would overwrite or
/// delete it without asking. Marks objects that the hooks of other releases left (`is_foreign`).
/// `old` contains the objects of the release's current hooks.
pub async fn check_hooks(
    context: &PlanContext<'_>,
    changes: &[Effect],
    old: &BTreeSet<ObjectRef>,
    hooks: &mut [HookObject<'_>],
) -> Result<()> {
    for batch in hooks.chunks_mut(CONCURRENT_CALLS) {
        let found = try_join_all(batch.iter().map(|hook| find_live(context, &hook.effect.object))).await?;
        for (HookObject { effect: Effect { object, .. }, is_foreign, .. }, live) in
            batch.iter_mut().zip(found)
        {
            // Skip objects that the diff already shows as deleted. This happens when a new version
            // of a chart turns an ordinary object into a hook.
            let is_removed = |change: &Effect| change.object == *object && change.deletes();
            let Some(live) = live.filter(|_| !changes.iter().any(is_removed)) else { continue };
            // An object can keep the annotation of a hook when another release takes it over.
            let is_taken_over = other_owner(&live, context.target).is_some();
            if is_taken_over || annotation(&live, HOOK_ANNOTATION).is_none() {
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
    autoscalers: &Autoscalers,
    manifests: ManifestPair<'_>,
) -> Result<Option<Effect>> {
    let ManifestPair { object, old, new } = manifests;
    let live = find_live(context, object).await?;
    let is_unowned = operation == HelmOperation::Install && object.kind == CRD_KIND;
    let as_sent =
        |new: &Value| if is_unowned { new.clone() } else { with_release_metadata(new, context.target) };
    // The proxy of `helm` changes its calls in the same way.
    let keeping_replicas = |live: &Value, mut body: Value, applier| {
        if let Some(owner) = autoscalers.get(object) {
            owner.keep_replicas(live, &mut body, applier);
        }
        body
    };
    let after = match (&live, new) {
        (None, None) => return Ok(None),
        (None, Some(new)) => new.clone(),
        (Some(live), None) => {
            // `helm uninstall` reads the resource policy only from the manifest, not from the live
            // object.
            let is_kept = annotation(live, RESOURCE_POLICY_ANNOTATION) == Some(KEEP);
            if is_kept && operation != HelmOperation::Uninstall {
                return Ok(None);
            }
            Value::Null
        }
        // Send the same call as `helm`, because only the API server knows how it merges each list.
        (Some(live), Some(new)) if method == ApplyMethod::ServerSide => {
            context
                .cluster
                .try_helm_apply(object, &keeping_replicas(live, as_sent(new), Some(MANAGER)))
                .await?
        }
        (Some(live), Some(new)) => {
            let patch = keeping_replicas(live, client_side_patch(object, old, &as_sent(new), live), None);
            if patch == json!({}) {
                return Ok(None);
            }
            context.cluster.try_merge(object, &patch).await?
        }
    };
    if live.as_ref().is_some_and(|live| configured(live) == configured(&after)) {
        return Ok(None);
    }
    Ok(Some(Effect { object: object.clone(), before: live.unwrap_or_default(), after }))
}

/// Returns what `helm` changes with client-side apply. For a custom resource, it compares only the
/// manifests, so it keeps values that people have changed, and replaces lists as a whole.
fn client_side_patch(object: &ObjectRef, old: Option<&Value>, new: &Value, live: &Value) -> Value {
    const BUILT_IN: [&str; 11] = [
        "admissionregistration",
        "apiextensions",
        "certificates",
        "coordination",
        "discovery",
        "flowcontrol.apiserver",
        "networking",
        "node",
        "rbac.authorization",
        "scheduling",
        "storage",
    ];
    let (group, _) = object.api_version.split_once('/').unwrap_or_default();
    let is_built_in =
        group.strip_suffix(".k8s.io").map_or(!group.contains('.'), |name| BUILT_IN.contains(&name));
    match old {
        Some(old) if !is_built_in => merge_patch(old, new),
        _ => merge_patch(
            &configured(live),
            &configured(&three_way("", old.unwrap_or(&Value::Null), new, live)),
        ),
    }
}

/// Returns a manifest with the label and the annotations that `helm` adds to it.
pub fn with_release_metadata(manifest: &Value, release: &model::Target) -> Value {
    let marks = json!({"metadata": {
        "labels": {MANAGED_BY_LABEL: MANAGED_BY_HELM},
        "annotations": {
            RELEASE_NAME_ANNOTATION: release.name,
            RELEASE_NAMESPACE_ANNOTATION: release.namespace,
        },
    }});
    three_way("", &Value::Null, &marks, manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_side_apply_resets_a_value_only_in_built_in_kinds() {
        let (chart, live) = (json!({"spec": {"replicas": 2}}), json!({"spec": {"replicas": 5}}));
        let patch = |version| {
            client_side_patch(&ObjectRef::new(version, "Any", None, "a"), Some(&chart), &chart, &live)
        };
        assert_eq!(["v1", "apps/v1", "networking.k8s.io/v1"].map(patch), [(); 3].map(|()| chart.clone()));
        assert_eq!(["example.org/v1", "gateway.networking.k8s.io/v1"].map(patch), [json!({}), json!({})]);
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
        let release = |namespace, name| model::Target::new("prod", Some(namespace), "Release", name);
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
