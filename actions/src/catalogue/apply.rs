//! `apply` creates and changes the objects in a manifest file, with server-side apply.

use super::{change::undo_patch, draft::unblock, loss, manifest, prelude::*};
use crate::cluster::{
    CONFIG_MAPS, CRON_JOBS, ClusterError, JOBS, RbacResource, SERVICES, WriteMode, normalize_target,
};
use crate::objects::{
    configured, diff, diff_new, hides_command, listed, node_access, service_accounts, text,
};
use crate::policy::{Access, Scope};
use futures::future::try_join_all;
use ledger::{Flow, Target, UndoWhen};
use serde_json::Map;
use std::collections::BTreeSet;

/// How many dry runs Petrel sends to the cluster at the same time.
const AT_ONCE: usize = 10;
/// Maximum number of objects that the summary of a plan names.
const MAX_NAMES: usize = 3;
/// How many seconds the run waits for a cluster that does not respond.
const PATIENCE_S: u32 = 300;
/// The warning for a change that scales a workload to zero.
pub(super) const NO_REPLICA: &str = "no replica is left, so requests to the workload fail";
/// Kinds that grant rights or affect the objects of other teams.
pub(super) const POWERFUL: [&str; 14] = [
    "Role",
    "RoleBinding",
    "ClusterRole",
    "ClusterRoleBinding",
    "CustomResourceDefinition",
    "APIService",
    "ValidatingWebhookConfiguration",
    "MutatingWebhookConfiguration",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "PriorityClass",
    "StorageClass",
];

pub struct Apply;

const DEFINITION: Definition = Definition {
    name: "apply",
    about: "Create or change the objects in an attached file, or in the YAML below the command",
    targets: Targets { kinds: &["Namespace"], refusal: "is not a namespace", many: false },
    parameters: &[Parameter::file(
        "manifests",
        "YAML or JSON. Objects without a namespace use the command's namespace",
    )],
    example: "apply shop -c prod-eu --why \"release 1.42\"",
    risk: Risk::High,
    rights: &[
        (
            &[Get, Create, Patch, Delete],
            &[
                DEPLOYMENTS,
                STATEFUL_SETS,
                DAEMON_SETS,
                JOBS,
                CRON_JOBS,
                SERVICES,
                CONFIG_MAPS,
                AUTOSCALERS,
                DISRUPTION_BUDGETS,
                RbacResource("", "persistentvolumeclaims"),
                RbacResource("networking.k8s.io", "ingresses"),
                RbacResource("networking.k8s.io", "networkpolicies"),
            ],
        ),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
    ],
};

impl Action for Apply {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        parameters["manifests"]
            .as_str()
            .map_or(Ok(()), |file| manifest::read(file).map(drop).map_err(ArgumentError::from))
    }

    fn changes(&self, target: &Target, parameters: &Value) -> Vec<Target> {
        let file = parameters["manifests"].as_str().unwrap_or_default();
        let objects = manifest::read(file).unwrap_or_default();
        if objects.is_empty() {
            return vec![target.clone()];
        }
        let target = |object: &Value| {
            normalize_target(Target {
                cluster: target.cluster.clone(),
                namespace: Some(namespace_of(object, target)),
                kind: text(object, "/kind"),
                name: text(object, "/metadata/name"),
                uid: None,
            })
        };
        objects.iter().map(target).collect()
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

fn namespace_of(object: &Value, target: &Target) -> String {
    Some(text(object, "/metadata/namespace")).filter(|name| !name.is_empty()).unwrap_or(target.name.clone())
}

/// Returns a label for the diff: `ConfigMap web`, or `ConfigMap prod/web` for other namespaces.
pub(super) fn label(object: &ObjectRef, namespace: Option<&str>) -> String {
    match object.namespace.as_deref().filter(|own| Some(*own) != namespace) {
        Some(other) => format!("{} {other}/{}", object.kind, object.name),
        None => format!("{} {}", object.kind, object.name),
    }
}

/// An object that the file creates or changes.
pub(super) struct ObjectChange {
    /// Reference to the object. It has a uid if the object exists.
    pub object: ObjectRef,
    /// The current object. `None` if it does not exist.
    pub before: Option<Value>,
    /// The object after the change, according to the server's dry run. Null if it is deleted.
    pub after: Value,
    /// The object as written in the file.
    pub body: Value,
}

/// Reads the file with manifests, and returns the objects that it would create or change.
async fn read_changes(context: PlanContext<'_>) -> Result<Vec<ObjectChange>> {
    let invalid = |why: &str| PlanError::Invalid(why.into());
    let file = context.parameters["manifests"].as_str();
    let file =
        file.ok_or_else(|| invalid("attach a file with manifests, or write them below the command"))?;
    let objects = manifest::read(file).map_err(PlanError::Invalid)?;
    let name = |object: &Value| {
        (text(object, "/kind"), namespace_of(object, context.target), text(object, "/metadata/name"))
    };
    if objects.iter().map(name).collect::<BTreeSet<_>>().len() < objects.len() {
        return Err(invalid("the file contains the same object twice; remove one copy"));
    }
    let is_namespace = |object: &&Value| object["kind"] == "Namespace";
    let made: Vec<String> =
        objects.iter().filter(is_namespace).map(|object| text(object, "/metadata/name")).collect();
    let mut changes = Vec::new();
    for some in objects.chunks(AT_ONCE) {
        let tried = try_join_all(some.iter().map(|object| attempt(context, object, &made))).await?;
        changes.extend(tried.into_iter().flatten());
    }
    Ok(changes)
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let changes = read_changes(context).await?;
    if changes.is_empty() {
        return Err(PlanError::Nothing("all objects already match the file".into()));
    }
    let (mut steps, mut undo, mut prior, mut diffs) = (Vec::new(), Vec::new(), Map::new(), String::new());
    let (mut blast, mut verify) =
        (BlastRadius::default(), Verify { conditions: Vec::new(), within_s: PATIENCE_S });
    for change in &changes {
        let ObjectChange { object, before, after, body } = change;
        let (named, body) = (label(object, Some(&context.target.name)), body.clone());
        let lines = match before {
            None => {
                steps.push(Step::Create { object: object.clone(), body });
                undo.push(Step::Delete { object: object.clone(), grace_period_seconds: None });
                diff_new(after)
            }
            Some(before) => {
                steps.push(Step::Patch { object: object.clone(), kind: PatchKind::Apply, body });
                let back = undo_patch(&configured(after), &configured(before));
                prior.insert(named.clone(), back.clone());
                undo.push(Step::Patch { object: object.clone(), kind: PatchKind::Merge, body: back });
                diff(before, after)
            }
        };
        diffs.push_str(&format!("@@ {named} @@\n"));
        lines.lines().skip(2).for_each(|line| diffs.extend([line, "\n"]));
        loss::warn(object, before.as_ref().unwrap_or(&Value::Null), after, &mut blast);
        rollout(&context, change, &mut blast, &mut verify).await?;
    }
    steps.extend(unblock(&verify.conditions));
    undo.reverse();
    let is_new = |change: &&ObjectChange| change.before.is_none();
    let new = changes.iter().filter(is_new).count();
    let warnings: Vec<String> = changes
        .iter()
        .filter_map(|change| hidden_command_warning(&change.object, change.before.as_ref()?, &change.after))
        .collect();
    let is_high = blast.approval_reason.is_some() || !warnings.is_empty() || changes.iter().any(is_high_risk);
    let risk = if is_high { Risk::High } else { Risk::Medium };
    blast.notes.extend(changes.iter().flat_map(new_privileges).chain(warnings));
    blast.facts.push((BlastRadius::OBJECTS.into(), format!("{new} new, {} changed", changes.len() - new)));
    Ok(Plan {
        steps,
        diff: diffs,
        blast,
        risk,
        prior: Value::Object(prior),
        undo,
        flow: Flow { undo: UndoWhen::AfterFailure, policy_per_object: true, ..Flow::default() },
        verify,
        ..context.blank_plan(summary(&changes))
    })
}

fn is_high_risk(change: &ObjectChange) -> bool {
    POWERFUL.contains(&change.object.kind.as_str())
        || replaces_pods(change)
        || change.before.as_ref().is_some_and(|before| scales_to_zero(before, &change.after))
        || !new_privileges(change).is_empty()
}

fn replaces_pods(ObjectChange { before, after, .. }: &ObjectChange) -> bool {
    let differs = |at: &str| before.as_ref().is_some_and(|before| before.pointer(at) != after.pointer(at));
    let pods = ["/spec/template", "/spec/jobTemplate", "/spec/containers", "/spec/initContainers"];
    // For pods with access to their node, treat every change of the spec as dangerous, even a
    // new schedule of a CronJob.
    pods.into_iter().any(differs) || differs("/spec") && !node_access(after).is_empty()
}

/// Whether a change removes all replicas of an object that has some.
pub(super) fn scales_to_zero(before: &Value, after: &Value) -> bool {
    let replicas = |object: &Value| object["spec"]["replicas"].as_u64();
    replicas(before).is_some_and(|count| count > 0) && replicas(after) == Some(0)
}

/// Returns a warning if a changed object keeps a hidden value that may be a command (G12). A change
/// of other lines can make that command run, for example by removing the quotes around it.
pub(super) fn hidden_command_warning(object: &ObjectRef, before: &Value, after: &Value) -> Option<String> {
    let ObjectRef { kind, name, .. } = object;
    (hides_command(before) && hides_command(after)).then(|| {
        format!("{kind} {name} has a hidden value that may be a command; check that the change cannot run it")
    })
}

/// Returns warnings about powers that pods get through a change.
pub(super) fn new_privileges(change: &ObjectChange) -> Vec<String> {
    if change.after.is_null() {
        return Vec::new();
    }
    let checks = [takes_node, takes_account, takes_token, weakens_pod_security, pins_pod_security];
    checks.iter().filter_map(|check| check(change)).collect()
}

/// Returns a warning if pods get another service account, or new pods do not use the default one.
fn takes_account(change: &ObjectChange) -> Option<String> {
    let ObjectChange { object, before, after, .. } = change;
    let known = service_accounts(before.as_ref().unwrap_or(&Value::Null));
    let new = Vec::from_iter(service_accounts(after).difference(&known).copied()).join(", ");
    (!new.is_empty())
        .then(|| format!("{} {} gets the rights of the service account {new}", object.kind, object.name))
}

/// Returns a warning if Kubernetes will write the token of a service account into a Secret.
fn takes_token(change: &ObjectChange) -> Option<String> {
    let ObjectChange { object, before, after, .. } = change;
    let account = |secret: &Value| text(secret, "/metadata/annotations/kubernetes.io~1service-account.name");
    let is_token = object.kind == "Secret" && after["type"] == "kubernetes.io/service-account-token";
    (is_token && before.as_ref().map(account) != Some(account(after)))
        .then(|| format!("Secret {} gets a token of the service account {}", object.name, account(after)))
}

/// Returns a warning if a namespace enforces a weaker Pod Security level than before.
fn weakens_pod_security(change: &ObjectChange) -> Option<String> {
    let level = |namespace: &Value| text(namespace, "/metadata/labels/pod-security.kubernetes.io~1enforce");
    let (old, new) = (change.before.as_ref().map(level).unwrap_or_default(), level(&change.after));
    // An empty Pod Security level means that the cluster's default applies. Rank it above
    // `privileged`, because the default can be stricter.
    let strength =
        |level: &str| ["privileged", "", "baseline", "restricted"].iter().position(|one| *one == level);
    let now = if new.is_empty() { "the default of the cluster" } else { new.as_str() };
    (change.object.kind == "Namespace" && strength(&new) < strength(&old))
        .then(|| format!("Namespace {} lowers its Pod Security level to {now}", change.object.name))
}

/// Returns a warning if a namespace chooses the Pod Security rules of a fixed Kubernetes version.
fn pins_pod_security(change: &ObjectChange) -> Option<String> {
    let version =
        |namespace: &Value| text(namespace, "/metadata/labels/pod-security.kubernetes.io~1enforce-version");
    let (old, new) = (change.before.as_ref().map(version).unwrap_or_default(), version(&change.after));
    let name = &change.object.name;
    (change.object.kind == "Namespace" && ![old.as_str(), "", "latest"].contains(&new.as_str()))
        .then(|| format!("Namespace {name} uses the Pod Security rules of {new}, which can be weaker"))
}

/// Returns a warning if pods get more access to their node than before.
fn takes_node(change: &ObjectChange) -> Option<String> {
    let known = change.before.as_ref().map(node_access).unwrap_or_default();
    let access: Vec<String> =
        node_access(&change.after).into_iter().filter(|one| !known.contains(one)).collect();
    let ObjectChange { object, .. } = change;
    (!access.is_empty())
        .then(|| format!("{} {} can take over its node: {}", object.kind, object.name, access.join(", ")))
}

/// Tries to apply one object with a dry run. `made` lists the namespaces that the file creates.
/// Returns `None` if the object already has these values.
async fn attempt(
    context: PlanContext<'_>,
    manifest: &Value,
    made: &[String],
) -> Result<Option<ObjectChange>> {
    let (version, kind, name) =
        (text(manifest, "/apiVersion"), text(manifest, "/kind"), text(manifest, "/metadata/name"));
    let served = context.cluster.kind_in(&version, &kind).await?;
    if served.api_version != version {
        let why = format!("{kind} {name}: this cluster does not serve {version}; use {}", served.api_version);
        return Err(PlanError::Invalid(why));
    }
    let namespace = served.namespaced.then(|| namespace_of(manifest, context.target));
    let scope = Scope::of_object(&kind, namespace.as_deref(), &name);
    (context.may_read)(&Access { scope, ..Access::describe(context.target) }).map_err(PlanError::Invalid)?;
    let mut body = manifest.clone();
    if let Some(namespace) = &namespace {
        body["metadata"]["namespace"] = namespace.as_str().into();
    }
    let mut object = ObjectRef { api_version: version, kind, namespace, name, uid: None };
    let Some(before) = context.cluster.find(&object).await? else {
        let missing = object.namespace.as_ref().filter(|name| !made.contains(name));
        match (context.cluster.create(&object, &body, WriteMode::DryRun).await, missing) {
            (Err(ClusterError::NotFound { .. }), None) => {}
            (Err(ClusterError::NotFound { .. }), Some(name)) => {
                return Err(PlanError::Invalid(format!("there is no namespace {name}; add it to the file")));
            }
            (tried, _) => drop(tried?),
        }
        return Ok(Some(ObjectChange { object, before: None, after: body.clone(), body }));
    };
    object.uid = Some(text(&before, "/metadata/uid"));
    let mut trial = body.clone();
    trial["metadata"]["resourceVersion"] = before["metadata"]["resourceVersion"].clone();
    let after = context.cluster.try_patch(&object, PatchKind::Apply, &trial).await?;
    let is_same = configured(&before) == configured(&after);
    Ok((!is_same).then_some(ObjectChange { object, before: Some(before), after, body }))
}

/// Adds the pods that a workload replaces, and the conditions for the end of its rollout.
pub(super) async fn rollout(
    context: &PlanContext<'_>,
    change: &ObjectChange,
    blast: &mut BlastRadius,
    verify: &mut Verify,
) -> Result<()> {
    let ObjectChange { object: reference, before, after, .. } = change;
    let stops = before.as_ref().is_some_and(|before| scales_to_zero(before, after));
    if stops && !blast.notes.iter().any(|note| note == NO_REPLICA) {
        blast.notes.push(NO_REPLICA.into());
    }
    let is_same = before.as_ref().is_some_and(|before| before["spec"] == after["spec"]);
    if is_same || !WORKLOADS.contains(&reference.kind.as_str()) {
        return Ok(());
    }
    let subject = LiveTarget {
        cluster: context.cluster.clone(),
        object: after.clone(),
        reference: reference.clone(),
        target: context.target.clone(),
    };
    verify.conditions.extend(subject.rollout_conditions(Vec::new()));
    let mut pods = subject.replicas();
    if let Some(before) = before
        && before["spec"]["template"] != after["spec"]["template"]
    {
        let mut own = subject.blast().await?;
        subject.rollout_notes(&mut own);
        super::quota::warn_of_surge(context.cluster, after, &mut own).await;
        super::quota::warn_of_growth(context.cluster, before, after, &mut own).await;
        pods = own.total_pods;
        blast.pods += own.pods;
        blast.total_pods += own.total_pods;
        for (all, more) in [(&mut blast.budgets, own.budgets), (&mut blast.notes, own.notes)] {
            let new: Vec<String> = more.into_iter().filter(|one| !all.contains(one)).collect();
            all.extend(new);
        }
    }
    verify.within_s = verify.within_s.max(subject.rollout_within_s(pods));
    Ok(())
}

/// Returns a summary such as `apply Service web, Deployment web and 2 more`.
fn summary(changes: &[ObjectChange]) -> String {
    let named = |change: &ObjectChange| format!("{} {}", change.object.kind, change.object.name);
    let mut names: Vec<String> = changes.iter().take(MAX_NAMES).map(named).collect();
    if changes.len() > MAX_NAMES {
        names.push(format!("{} more", changes.len() - MAX_NAMES));
    }
    format!("apply {}", listed(&names, " and "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_for_the_token_of_a_service_account_is_a_new_power() {
        let metadata = json!({"annotations": {"kubernetes.io/service-account.name": "admin"}});
        let after = json!({"type": "kubernetes.io/service-account-token", "metadata": metadata});
        let object = ObjectRef::new("v1", "Secret", Some("shop"), "key");
        let change = ObjectChange { object, before: None, after, body: Value::Null };
        assert_eq!(new_privileges(&change), ["Secret key gets a token of the service account admin"]);
    }
}
