//! `apply` creates and changes the objects in a manifest file, with server-side apply.

use super::{EditOrigin, manifest};
use crate::catalogue::effect::{CONCURRENT_CALLS, Diff, Effect, Impact, Warning, count_objects, label};
use crate::catalogue::run_job::{keep_result, verify_job};
use crate::catalogue::workload::bounds::replicas_stay;
use crate::catalogue::{change::undo_patch, draft::unblock, planning, prelude::*};
use crate::listed::{ListedObjects, version_of_all};
use crate::policy::{Access, Scope};
use cluster::objects::{can_adopt, configured, listed, text, would_adopt};
use cluster::views::{ReplicaOwner, Workload};
use cluster::{
    CONFIG_MAPS, CRON_JOBS, ClusterError, FIELD_MANAGER, JOBS, RbacResource, SERVICES, normalize_target,
};
use futures::future::try_join_all;
use model::{Flow, Kind, Target, UndoWhen, kinds};
use serde_json::Map;
use std::collections::BTreeSet;
use text::json::items;

/// Maximum number of objects that the summary of a plan names.
const MAX_NAMES: usize = 3;
/// Stands in a diff for a value that the cluster chooses when Petrel makes the change.
const ASSIGNED: &str = "(assigned by Kubernetes)";

pub struct Apply;

const DEFINITION: Definition = Definition {
    name: action_name::APPLY,
    about: "Create or change the objects in an attached file, or in the YAML below the command",
    targets: Targets { kinds: kinds![Namespace].names, refusal: "is not a namespace", many: false },
    parameters: &[
        Parameter::file("manifests", "YAML or JSON. Objects without a namespace use the command's namespace"),
        Parameter::option(
            EditOrigin::OPTION,
            ValueKind::Text,
            "Send only what differs from this version of the object: prod-eu/shop/deploy/checkout@12",
        ),
    ],
    example: "apply shop -c prod-eu --why \"release 1.42\"",
    risk: Risk::High,
    rights: &[
        (
            &[Get, Create, Patch, Delete],
            &[
                DEPLOYMENTS,
                STATEFUL_SETS,
                DAEMON_SETS,
                ARGO_ROLLOUTS,
                cluster::SCALED_OBJECTS,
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
        (&[List], &[AUTOSCALERS, cluster::SCALED_OBJECTS]),
        (&[Delete], &[PODS]),
    ],
};

#[derive(Default, Deserialize)]
struct Parameters {
    /// The text of the file.
    manifests: Option<String>,
    edit_of: Option<String>,
}

impl Action for Apply {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn changes(&self, target: &Target, parameters: &Value) -> Vec<Target> {
        let Parameters { manifests, .. } = read_parameters(parameters).unwrap_or_default();
        let objects = manifest::read(&manifests.unwrap_or_default()).unwrap_or_default();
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

/// An object of the file.
struct FileObject {
    effect: Effect,
    /// The object as Petrel sends it, or the merge patch of an edit.
    body: Value,
    kind: PatchKind,
    /// Says that the file's number of replicas has no effect.
    note: Option<Note>,
}

/// Reads the file with manifests, and returns what it would do to each object.
async fn read_changes(context: PlanContext<'_>) -> Result<Vec<FileObject>> {
    let invalid = |why: &str| PlanError::Invalid(why.into());
    let Parameters { manifests, edit_of } = read_parameters(context.parameters)?;
    let unreadable = || invalid("write --edit-of as CLUSTER/NAMESPACE/KIND/NAME@VERSION");
    let origin = edit_of.map(|written| EditOrigin::parse(&written).ok_or_else(unreadable)).transpose()?;
    let file =
        manifests.ok_or_else(|| invalid("attach a file with manifests, or write them below the command"))?;
    let objects = manifest::read(&file).map_err(PlanError::Invalid)?;
    let name = |object: &Value| {
        (text(object, "/kind"), namespace_of(object, context.target), text(object, "/metadata/name"))
    };
    if objects.iter().map(name).collect::<BTreeSet<_>>().len() < objects.len() {
        return Err(invalid("the file contains the same object twice; remove one copy"));
    }
    let reference = |object: &Value| {
        let (kind, namespace, name) = name(object);
        ObjectRef::new(text(object, "/apiVersion"), &kind, Some(&namespace), &name)
    };
    let references: Vec<ObjectRef> = objects.iter().map(reference).collect();
    let existing = Box::pin(ListedObjects::read(context.cluster, references.iter().collect())).await;
    let mut effects = Vec::new();
    for batch in objects.chunks(CONCURRENT_CALLS) {
        let dry_runs =
            batch.iter().map(|object| dry_run(context, object, &objects, &existing, origin.as_ref()));
        effects.extend(try_join_all(dry_runs).await?);
    }
    Ok(effects)
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let mut objects = read_changes(context).await?;
    let notes: Vec<Note> = objects.iter().filter_map(|object| object.note.clone()).collect();
    objects.retain(|one| {
        one.effect.creates() || configured(&one.effect.before) != configured(&one.effect.after)
    });
    let (effects, bodies): (Vec<Effect>, Vec<(PatchKind, Value)>) =
        objects.into_iter().map(|one| (one.effect, (one.kind, one.body))).unzip();
    if effects.is_empty() {
        ensure_none_is_being_applied(&context).await?;
        return Err(PlanError::Nothing(
            notes.first().map_or("all objects already match the file".into(), Note::to_string),
        ));
    }
    let mut charts = helm::ChartSecretReader::new(context.cluster);
    let mut impact = Impact::new(context.cluster, context.target, Risk::Medium);
    let (mut steps, mut undo, mut prior, mut diff) = (Vec::new(), Vec::new(), Map::new(), Diff::default());
    for (effect, (kind, body)) in effects.iter().zip(bodies) {
        let Effect { object, before, after } = effect;
        let named = label(object, Some(&context.target.name));
        let shown = Effect { after: without_dry_run_values(effect, &body), ..effect.clone() };
        let part = Diff::of_written(&shown, &charts.read(before).await);
        // The patch of an edit repeats whole lists of the live object, and people see that patch.
        if kind == PatchKind::Merge && part.effects.iter().any(|one| !one.copies.is_empty()) {
            return Err(PlanError::Invalid(format!(
                "{named} contains the copy of a secret, which Petrel does not show; apply its own file instead"
            )));
        }
        diff.append(part.titled(&named));
        if effect.creates() {
            steps.push(Step::Create { object: object.clone(), body });
            match adoption_warning(&context, effect).await? {
                Some(warning) => impact.warn([Warning::Risky(warning)]),
                None => undo.push(Step::Delete { object: object.clone(), grace_period_seconds: None }),
            }
        } else {
            steps.push(Step::Patch { object: object.clone(), kind, body });
            let back = undo_patch(&configured(after), &configured(before));
            prior.insert(named, back.clone());
            undo.push(Step::Patch { object: object.clone(), kind: PatchKind::Merge, body: back });
        }
    }
    let mut verify = impact.add_manifests(&effects, context.ledger).await?;
    for job in effects.iter().filter(|effect| starts_job(effect)) {
        let Verify { conditions, within_s } = verify_job(&job.object, &job.after["spec"]);
        verify.conditions.extend(conditions);
        verify.within_s = verify.within_s.max(within_s);
    }
    let (mut blast, risk) = impact.finish();
    blast.notes.extend(notes);
    blast.objects = Some(count_objects(&effects));
    steps.extend(unblock(&verify.conditions));
    undo.reverse();
    // Restore settings before workloads. Otherwise the restored pods start with the new settings.
    undo.sort_by_key(|step| !restores_settings(step));
    Ok(diff.added_to(Plan {
        steps,
        blast,
        risk,
        prior: Value::Object(prior),
        undo,
        flow: Flow {
            undo: UndoWhen::AfterFailure,
            policy_per_object: true,
            applies_file: true,
            ..Flow::default()
        },
        verify,
        resource_version: version_of_all(effects.iter().map(|effect| &effect.before)),
        ..context.blank_plan(summary(&effects))
    }))
}

fn is_job(object: &ObjectRef) -> bool {
    Kind::of_workload(&object.api_version, &object.kind) == Some(Kind::Job)
}

/// Returns true if an effect creates a Job that is not suspended, or resumes one.
fn starts_job(effect: &Effect) -> bool {
    let is_suspended = |job| Workload::of(Kind::Job, job).is_paused;
    is_job(&effect.object)
        && (effect.creates() || is_suspended(&effect.before))
        && !is_suspended(&effect.after)
}

/// Returns the object after a change, with [`ASSIGNED`] instead of the ports and addresses that
/// only the dry run has given a Service. The real change gets others. `manifest` is the object as
/// written in the file.
fn without_dry_run_values(effect: &Effect, manifest: &Value) -> Value {
    let mut after = effect.after.clone();
    let Some(spec) = after.get_mut("spec").filter(|_| effect.object.kind == Kind::Service) else {
        return after;
    };
    let known = [&effect.before["spec"], &manifest["spec"]];
    // A group's fields are assigned together.
    for fields in [&["healthCheckNodePort"][..], &["clusterIP", "clusterIPs"]] {
        let is_chosen = fields.iter().any(|field| known.iter().any(|spec| !spec[field].is_null()));
        for field in fields {
            if let Some(value) = spec.get_mut(field).filter(|_| !is_chosen) {
                *value = ASSIGNED.into();
            }
        }
    }
    // Show all ports if the manifest chooses any. Its numbers cannot be compared with the result,
    // because Kubernetes also reads `30022.0` and `4294997318` as `30022`.
    if items(&manifest["spec"]["ports"]).all(|port| port["nodePort"].is_null()) {
        let is_old =
            |port: &Value| items(&effect.before["spec"]["ports"]).any(|old| old["nodePort"] == *port);
        let ports = spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten();
        for port in ports.filter_map(|port| port.get_mut("nodePort")).filter(|port| !is_old(port)) {
            *port = ASSIGNED.into();
        }
    }
    after
}

/// Fails if another request is still changing one of the file's objects. "Nothing to do" could then
/// be wrong: that request may be undone. Also, a dry run removes no fields from a new object until
/// that request ends, because Petrel marks them as applied only then.
async fn ensure_none_is_being_applied(context: &PlanContext<'_>) -> Result<()> {
    let in_file = Apply.changes(context.target, context.parameters);
    let is_in_file = |object: &&ObjectRef| {
        in_file.iter().any(|one| {
            let is_same_scope = object.namespace.is_none() || one.namespace == object.namespace;
            is_same_scope && one.kind == object.kind && one.name == object.name
        })
    };
    let others = planning::running_in_cluster(context, ledger::RequestFilter::default()).await?;
    // Temporary changes and drills last long, and end by themselves.
    let lasting =
        others.iter().filter(|other| other.plan.flow.undo != UndoWhen::Always && !other.plan.is_drill());
    let steps = lasting.flat_map(|other| other.plan.steps.iter());
    match steps.filter_map(|step| step.for_display().object()).find(is_in_file) {
        Some(ObjectRef { kind, name, .. }) => Err(PlanError::Occupied(format!(
            "another request is still applying {kind} {name}; try again when it has ended"
        ))),
        None => Ok(()),
    }
}

/// Returns true if an undo step restores an object that shapes new pods, or deletes new limits.
pub fn restores_settings(step: &Step) -> bool {
    let kinds: &[&str] = match step {
        Step::Patch { .. } => &["ConfigMap", "Secret", "ServiceAccount", "LimitRange", "Namespace"],
        _ => &["LimitRange", "ResourceQuota"],
    };
    step.object().is_some_and(|object| kinds.contains(&object.kind.as_str()))
}

/// Returns a warning if a new workload may adopt existing pods.
/// Such a workload gets no undo step, because its deletion would stop these pods.
async fn adoption_warning(context: &PlanContext<'_>, effect: &Effect) -> Result<Option<Note>> {
    if !can_adopt(&effect.object.kind) {
        return Ok(None);
    }
    let name = label(&effect.object, Some(&context.target.name));
    match would_adopt(context.cluster, &effect.object, &effect.after).await {
        Ok(adopts) => Ok(adopts.then(|| Note::AdoptsPods { name: name.clone() })),
        Err(ClusterError::Forbidden { .. }) => Ok(Some(Note::AdoptionUnchecked { name })),
        Err(error) => Err(error.into()),
    }
}

/// Tries to apply one object with a dry run. `file` has all objects of the request.
async fn dry_run(
    context: PlanContext<'_>,
    manifest: &Value,
    file: &[Value],
    existing: &ListedObjects,
    origin: Option<&EditOrigin>,
) -> Result<FileObject> {
    let (version, kind, name) =
        (text(manifest, "/apiVersion"), text(manifest, "/kind"), text(manifest, "/metadata/name"));
    let served = context.cluster.kind_in(&version, &kind).await?;
    if served.api_version != version {
        let why = format!("{kind} {name}: this cluster does not serve {version}; use {}", served.api_version);
        return Err(PlanError::Invalid(why));
    }
    let namespace = served.namespaced.then(|| namespace_of(manifest, context.target));
    let scope = Scope::of_reference(&ObjectRef::new(&version, &kind, namespace.as_deref(), &name));
    (context.may_read)(&Access { scope, ..Access::describe(context.target) }).map_err(PlanError::Invalid)?;
    let mut body = manifest.clone();
    if let Some(namespace) = &namespace {
        body["metadata"]["namespace"] = namespace.as_str().into();
    }
    let mut object = ObjectRef { api_version: version, kind, namespace, name, uid: None };
    if let Some(spec) = body.get_mut("spec").filter(|_| is_job(&object)) {
        keep_result(spec);
    }
    // Show a new Secret as it is written, because masking finds commands only in plain text.
    let written = body.clone();
    manifest::encode_string_data(&mut body);
    let origin = origin.filter(|origin| origin.is_of(&context.target.cluster, &object));
    let Some(before) = existing.find(context.cluster, &object).await? else {
        if origin.is_some() {
            let ObjectRef { kind, name, .. } = object;
            return Err(PlanError::Invalid(format!(
                "somebody else has deleted {kind} {name}; omit --edit-of to create it again"
            )));
        }
        match context.cluster.try_create(&object, &body).await {
            Err(ClusterError::NotFound { .. }) => {
                if let Some(name) = object
                    .namespace
                    .as_deref()
                    .filter(|name| !file.iter().any(|one| is_named(one, "Namespace", name)))
                {
                    ensure_only_new_role_is_missing(context, name, &body["roleRef"], file).await?;
                }
            }
            tried => drop(tried?),
        }
        let effect = Effect { object, before: Value::Null, after: written };
        return Ok(FileObject { effect, body, kind: PatchKind::Apply, note: None });
    };
    if cluster::readiness::is_terminating(&before) {
        let ObjectRef { kind, name, .. } = object;
        return Err(PlanError::Invalid(format!(
            "{kind} {name} is being deleted; apply the file again when it is gone"
        )));
    }
    object.uid = Some(text(&before, "/metadata/uid"));
    let owner = ReplicaOwner::find(context.cluster, &object).await?;
    let (kind, body, is_overruled) = match origin {
        Some(origin) => {
            let no_versions = || PlanError::Invalid("--edit-of needs Petrel's database".into());
            let ledger = context.ledger.ok_or_else(no_versions)?;
            let (edited, is_overruled) =
                Box::pin(origin.apply(ledger, body, &before, owner.as_ref())).await?;
            (PatchKind::Merge, undo_patch(&configured(&before), &edited), is_overruled)
        }
        None => {
            let keeps = |owner: &ReplicaOwner| owner.keep_replicas(&before, &mut body, Some(FIELD_MANAGER));
            let is_overruled = owner.as_ref().is_some_and(keeps);
            (PatchKind::Apply, body, is_overruled)
        }
    };
    let note = owner.filter(|_| is_overruled).map(|owner| replicas_stay(&object, &owner));
    let mut trial = body.clone();
    trial["metadata"]["resourceVersion"] = before["metadata"]["resourceVersion"].clone();
    let after = context.cluster.try_patch(&object, kind, &trial).await?;
    Ok(FileObject { effect: Effect { object, before, after }, body, kind, note })
}

fn is_named(object: &Value, kind: &str, name: &str) -> bool {
    let object = ObjectRef::of(object);
    object.kind == kind && object.name == name
}

/// Handles `NotFound` from the dry run of a new object. Fails unless its namespace exists, and the
/// object binds a role that the file creates. `role` is null for other objects.
async fn ensure_only_new_role_is_missing(
    context: PlanContext<'_>,
    namespace: &str,
    role: &Value,
    file: &[Value],
) -> Result<()> {
    let (kind, name) = (text(role, "/kind"), text(role, "/name"));
    let object = Kind::Namespace.object(None, namespace);
    let is_the_role = |one: &Value| {
        is_named(one, &kind, &name) && (kind != "Role" || namespace_of(one, context.target) == namespace)
    };
    let missing = if role.is_null() || matches!(context.cluster.find(&object).await, Ok(None)) {
        format!("namespace {namespace}")
    } else if file.iter().any(is_the_role) {
        return Ok(());
    } else {
        format!("{kind} {name} for the namespace {namespace}")
    };
    Err(PlanError::Invalid(format!("there is no {missing}; add it to the file")))
}

/// Returns a summary such as `apply Service web, Deployment web and 2 more`.
fn summary(effects: &[Effect]) -> String {
    let mut names: Vec<String> = effects.iter().take(MAX_NAMES).map(Effect::name).collect();
    if effects.len() > MAX_NAMES {
        names.push(format!("{} more", effects.len() - MAX_NAMES));
    }
    format!("apply {}", listed(&names, " and "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_lacks_the_ports_that_only_the_dry_run_has_assigned() {
        let service = |node_port: Value| {
            let ports = json!([{"port": 80, "nodePort": 31000}, {"port": 81, "nodePort": node_port}]);
            json!({"spec": {"clusterIP": "10.0.0.7", "ports": ports}})
        };
        let object = ObjectRef::new("v1", "Service", Some("shop"), "web");
        let effect = Effect { object, before: service(Value::Null), after: service(json!(30022)) };
        for (written, shown) in [
            (Value::Null, json!(ASSIGNED)),
            (json!(30022.0), json!(30022)),
            (json!(4_294_997_318_u64), json!(30022)),
        ] {
            let manifest = json!({"spec": {"ports": [{"port": 80}, {"port": 81, "nodePort": written}]}});
            assert_eq!(without_dry_run_values(&effect, &manifest), service(shown));
        }
    }
}
