//! Shows what the undo of a Helm upgrade or rollback does beyond restoring the live objects.
//!
//! The undo applies a stored revision. That revision can differ from the cluster, because it has
//! failed, because people have changed objects by hand, or because somebody has forged it.

use super::predict::{
    ApplyMethod, Autoscalers, HelmOperation, ManifestPair, Objects, find_in_any_version, find_live,
    pair_manifests, predict_change, with_release_metadata,
};
use crate::catalogue::change::merge_patch;
use crate::catalogue::effect::{CONCURRENT_CALLS, Diff, Effect, Warning, label, warnings};
use crate::catalogue::prelude::*;
use cluster::objects::{ItemIndex, are_unique, configured, merge_key, without_replicas};
use cluster::views::core::{Service, ServiceSpec};
use cluster::views::{Replicas, Strategy, Workload, typed};
use cluster::{ClusterError, with_warnings};
use futures::future::try_join_all;
use helm::Release;
use model::{Danger, Kind, Timing};
use text::json::items;
use text::mask::Secrets;

const AFTER_FAILURE: &str = "after a failure";

/// The command that an undo takes back.
#[derive(Clone, Copy)]
pub struct UndoneCommand<'a> {
    pub manifests: &'a Objects,
    pub method: ApplyMethod,
    pub changes: &'a [Effect],
    pub autoscalers: &'a Autoscalers,
}

impl UndoneCommand<'_> {
    /// Returns the live object if the command deletes it.
    fn deleted(&self, object: &ObjectRef) -> Option<&Value> {
        let deletion = self.changes.iter().find(|change| change.object == *object && change.deletes())?;
        Some(&deletion.before)
    }

    fn sets_replicas(&self, object: &ObjectRef) -> bool {
        find_in_any_version(self.manifests, object).is_some_and(has_replicas)
    }
}

fn has_replicas(object: &Value) -> bool {
    Replicas::of(object) != Replicas::Unset
}

/// Returns how the objects after a rollback to the `stored` revision differ from the live objects.
/// Leaves out results that the changes of the command show already.
pub async fn predict_undo(
    context: &PlanContext<'_>,
    stored: &Release,
    stored_manifests: &Objects,
    command: UndoneCommand<'_>,
) -> Result<Vec<Effect>> {
    let method = ApplyMethod::of(stored);
    let mut pairs = pair_manifests(command.manifests, stored_manifests);
    // Skip deletions, because an undo can delete only objects that the command creates. Also skip
    // objects for which the undo repeats the call of the command.
    pairs.retain(|pair| pair.new.is_some() && (pair.old != pair.new || method != command.method));
    let is_shown = |undo: &Effect| {
        let mut of_object = command.changes.iter().filter(|change| change.object == undo.object);
        of_object.any(|change| configured(&change.after) == configured(&undo.after))
    };
    let mut all = Vec::new();
    for batch in pairs.chunks(CONCURRENT_CALLS) {
        let predictions = batch.iter().map(|&pair| predict_restore(context, command, method, pair));
        // Drop the cluster's warnings. People would think that they are about the new manifests.
        let (changes, _) = with_warnings(try_join_all(predictions)).await;
        all.extend(changes?.into_iter().flatten().filter(|undo| !is_shown(undo)));
    }
    Ok(all)
}

/// Predicts how the undo changes one object. `pair.new` is its stored manifest.
async fn predict_restore(
    context: &PlanContext<'_>,
    command: UndoneCommand<'_>,
    method: ApplyMethod,
    pair: ManifestPair<'_>,
) -> Result<Option<Effect>> {
    let (object, manifest) = (pair.object, pair.new.unwrap_or(&Value::Null));
    let before = if let Some(live) = command.deleted(object) {
        // The undo creates the object again, so no field of the live object survives.
        if !loses_address(object, manifest, live)
            && recreates_unchanged(context, object, manifest, live).await?
        {
            return Ok(None);
        }
        Value::Null
    } else {
        match predict_update(context, command, method, pair).await {
            // Show the manifest itself if the cluster refuses its dry run. People must be able to
            // roll back an invalid revision, and the cluster may accept it after the command.
            Err(PlanError::Cluster(error)) if is_refusal(&error) => {}
            change => return change,
        }
        let live = find_live(context, object).await?.unwrap_or_default();
        // If neither manifest sets replicas, their number does not change.
        let changes_replicas = command.sets_replicas(object) || has_replicas(manifest);
        if changes_replicas { live } else { without_replicas(live) }
    };
    Ok(Some(Effect { object: object.clone(), before, after: manifest.clone() }))
}

/// Predicts how the undo changes an object that the command does not delete.
async fn predict_update(
    context: &PlanContext<'_>,
    command: UndoneCommand<'_>,
    method: ApplyMethod,
    pair: ManifestPair<'_>,
) -> Result<Option<Effect>> {
    let undo = predict_change(context, HelmOperation::Rollback, method, command.autoscalers, pair).await?;
    let change = command.changes.iter().find(|change| change.object == *pair.object && !change.creates());
    let (ApplyMethod::ServerSide, Some(Effect { object, before: live, after })) = (method, change) else {
        return Ok(undo);
    };
    // The dry run has used today's field owners. But Helm owns each field that the command changes,
    // so the undo removes the field unless the stored manifest sets it.
    let restored = configured(undo.as_ref().map_or(live, |undo| &undo.after));
    let [stored, new] = [pair.new, pair.old].map(|manifest| manifest.unwrap_or(&Value::Null));
    // A Secret can set its `data` under another name.
    if !stored["stringData"].is_null() {
        return Ok(undo);
    }
    let wanted = without_taken_over("", &restored, [stored, new, live, after]);
    let Some(wanted) = wanted.filter(|wanted| *wanted != restored) else { return Ok(undo) };
    // Another dry run adds the defaults of the removed fields.
    let current = configured(live);
    let after = context.cluster.try_merge(object, &merge_patch(&current, &wanted)).await?;
    if configured(&after) == current {
        return Ok(None);
    }
    Ok(Some(Effect { object: object.clone(), before: live.clone(), after }))
}

/// Returns the `value` of a field without the parts that the new manifest changes and the stored
/// manifest lacks. Returns `None` if that is the whole field. `versions` contains the same field in
/// both manifests, and in the object before and after the command.
fn without_taken_over(field: &str, value: &Value, versions: [&Value; 4]) -> Option<Value> {
    let [stored, new, before, after] = versions;
    if new.is_null() || before == after {
        return Some(value.clone());
    }
    if let Value::Object(fields) = value {
        let kept = fields.iter().filter_map(|(name, value)| {
            let value = without_taken_over(name, value, versions.map(|version| &version[name]))?;
            Some((name.clone(), value))
        });
        return Some(Value::Object(kept.collect()));
    }
    let mut keys = merge_key(field).into_iter().chain((field == "ports").then_some("port"));
    if let Value::Array(list) = value
        && let Some(key) = keys.find(|key| are_unique(list, key))
    {
        let indexes = versions.map(|version| ItemIndex::new(items(version), key));
        let same = |item: &Value| indexes.each_ref().map(|index| index.find(item));
        let kept = list.iter().filter_map(|item| without_taken_over("", item, same(item)));
        return Some(Value::Array(kept.collect()));
    }
    (!stored.is_null()).then(|| value.clone())
}

/// Returns true if a live Service has an address or a node port that its manifest lacks. A dry run
/// cannot show this, because an update keeps allocated values.
fn loses_address(object: &ObjectRef, manifest: &Value, live: &Value) -> bool {
    if object.api_version != "v1" || object.kind != Kind::Service {
        return false;
    }
    let [stored, live] = [manifest, live].map(|service| typed::<Service>(service).spec.unwrap_or_default());
    let node_ports =
        |spec: &ServiceSpec| Vec::from_iter(spec.ports.iter().flatten().filter_map(|port| port.node_port));
    live.cluster_ip.is_some() && live.cluster_ip != stored.cluster_ip
        || live.health_check_node_port.is_some()
            && live.health_check_node_port != stored.health_check_node_port
        || node_ports(&live).iter().any(|port| !node_ports(&stored).contains(port))
}

/// Returns true if the manifest alone, with the defaults of the API server, gives the live object.
/// The dry run replaces the object, because the API server refuses to create an object that exists.
async fn recreates_unchanged(
    context: &PlanContext<'_>,
    object: &ObjectRef,
    manifest: &Value,
    live: &Value,
) -> Result<bool> {
    let live = configured(live);
    let mut wanted = configured(&with_release_metadata(manifest, context.target));
    if let Some(namespace) = live["metadata"].get("namespace") {
        wanted["metadata"]["namespace"] = namespace.clone();
    }
    match context.cluster.try_merge(object, &merge_patch(&live, &wanted)).await {
        Ok(replaced) => Ok(configured(&replaced) == live),
        Err(error) if is_refusal(&error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns true if the cluster would refuse the same dry run again. A transient error must not
/// change the diff, because people would have to approve again.
pub fn is_refusal(error: &ClusterError) -> bool {
    match error {
        ClusterError::Invalid { .. }
        | ClusterError::Forbidden { .. }
        | ClusterError::Terminating { .. }
        | ClusterError::Conflict { .. }
        | ClusterError::NotFound { .. } => true,
        ClusterError::Other { status: Some(400..), .. } => !error.is_unavailable(),
        _ => false,
    }
}

/// Returns a section of the diff for each change of [`predict_undo`].
pub fn diff_of_undo(
    namespace: &str,
    command: UndoneCommand<'_>,
    changes: &[Effect],
    copies: &Secrets,
) -> Diff {
    let section = |change: &Effect| {
        let mut shown = change.clone();
        // If the command sets no replicas, an autoscaler may change them at any time. Leave out the
        // live number, so that people need not approve again.
        if change.changes(Replicas::POINTER) && !command.sets_replicas(&change.object) {
            shown.before = without_replicas(shown.before);
        }
        let title = format!("{AFTER_FAILURE}: {}", label(&change.object, Some(namespace)));
        let recreates = command.deleted(&change.object).is_some();
        Diff::hiding(&shown, copies).titled(&title).at(Timing::Undo { recreates })
    };
    changes.iter().map(section).collect()
}

/// Returns the warnings about the changes of [`predict_undo`].
pub fn undo_warnings(namespace: &str, command: UndoneCommand<'_>, changes: &[Effect]) -> Vec<Warning> {
    let mut all = Vec::new();
    let is_recreated = |change: &Effect| command.deleted(&change.object).is_some();
    if !changes.iter().all(is_recreated) {
        all.push(Warning::Note(Note::RevisionDiffers));
    }
    if changes.iter().any(is_recreated) {
        all.push(Warning::Note(Note::Recreates));
    }
    for change @ Effect { object, after, .. } in changes {
        if command.deleted(object).is_some_and(|live| loses_address(object, after, live)) {
            let name = label(object, Some(namespace));
            all.push(Warning::Note(Note::OtherAddress { name }));
        }
        all.extend(warnings(change, Some(namespace)));
    }
    let switches = command.changes.iter().filter_map(|change| strategy_warning(namespace, change));
    all.extend(switches.map(Warning::Note));
    let (note, danger) = (|one| Note::AfterFailure(Box::new(one)), |one| Danger::AfterFailure(Box::new(one)));
    let after_failure = |warning| match warning {
        Warning::Note(one) => Warning::Note(note(one)),
        Warning::Risky(one) => Warning::Risky(note(one)),
        Warning::Irreversible(one) => Warning::Irreversible(danger(one)),
        Warning::Destroys(one) => Warning::Destroys(danger(one)),
        Warning::UndoDestroys(one) => Warning::UndoDestroys(danger(one)),
    };
    all.into_iter().map(after_failure).collect()
}

/// Returns a warning if a Deployment switches to rolling updates. A rollback can keep the defaults
/// of `rollingUpdate`, and the API server refuses them together with `Recreate`.
fn strategy_warning(namespace: &str, change: &Effect) -> Option<Note> {
    let [old, new] =
        [&change.before, &change.after].map(|object| Workload::of(Kind::Deployment, object).strategy);
    (change.object.kind == Kind::Deployment && old == Strategy::Recreate && new != old && !change.deletes())
        .then(|| {
            let name = label(&change.object, Some(namespace));
            Note::StrategySwitch { name }
        })
}

/// Returns true if the undo of a plan does not restore the previous state. The undo of a correction
/// goes further back on purpose.
pub fn helm_undo_differs(plan: &Plan) -> bool {
    let is_own = plan.flow.corrects.as_ref().is_none_or(|correction| correction.own_undo == plan.undo);
    is_own && plan.effects.iter().any(|effect| effect.timing == Timing::Undo { recreates: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    static NONE: Autoscalers = Autoscalers::new();

    #[test]
    fn a_switch_from_recreate_to_rolling_updates_has_a_warning() {
        for (old, new, warnings) in [("Recreate", "RollingUpdate", 1), ("RollingUpdate", "Recreate", 0)] {
            let [before, after] = [old, new].map(|name| json!({"spec": {"strategy": {"type": name}}}));
            let object = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web");
            let (manifests, changes) = (&Objects::new(), &[Effect { object, before, after }]);
            let command =
                UndoneCommand { manifests, method: ApplyMethod::ServerSide, changes, autoscalers: &NONE };
            assert_eq!(undo_warnings("shop", command, &[]).len(), warnings, "{old} to {new}");
        }
    }

    #[test]
    fn the_live_replicas_count_for_the_warning_but_not_for_the_diff() {
        let set = |replicas: u32| {
            json!({"spec": {"replicas": replicas, "volumeClaimTemplates": [{}],
                "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}})
        };
        let object = ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "db");
        let manifests = Objects::from([(object.clone(), json!({"spec": {}}))]);
        let command = UndoneCommand {
            manifests: &manifests,
            method: ApplyMethod::ServerSide,
            changes: &[],
            autoscalers: &NONE,
        };
        let undo = |live: u32| [Effect { object: object.clone(), before: set(live), after: set(2) }];
        let diff = |live: u32| diff_of_undo("shop", command, &undo(live), &Secrets::default()).text;
        assert_eq!(diff(4), diff(5));
        let found = undo_warnings("shop", command, &undo(5));
        let warning = "after a failure: StatefulSet db deletes the volume claims of 3 pods";
        let mut blast = model::BlastRadius::default();
        for one in found {
            one.add_to(&mut blast);
        }
        assert!(blast.note_lines().iter().any(|note| note.starts_with(warning)), "{blast:?}");
    }

    #[test]
    fn the_undo_removes_only_fields_that_the_command_takes_over() {
        let object = |replicas: u32, image: &str, value: &str| {
            let env = json!([{"name": "X", "value": value}, {"name": "Y", "value": "hand"}]);
            json!({"replicas": replicas, "containers": [{"name": "app", "image": image, "env": env}]})
        };
        let stored = json!({"containers": [{"name": "app", "image": "app:1"}]});
        let (live, new) = (object(5, "app:1", "hand"), object(6, "app:2", "foo"));
        let env = json!([{"name": "X"}, {"name": "Y", "value": "hand"}]);
        let left = json!({"containers": [{"name": "app", "image": "app:1", "env": env}]});
        assert_eq!(without_taken_over("", &live, [&stored, &new, &live, &new]), Some(left));
    }

    #[test]
    fn people_are_warned_if_a_deleted_service_returns_with_another_address() {
        let service = |address: Option<&str>, port: Option<u32>| {
            let ports = json!([{"port": 80, "nodePort": port}]);
            json!({"spec": {"clusterIP": address, "ports": ports}})
        };
        let object = ObjectRef::new("v1", "Service", Some("shop"), "web");
        let change = |before: Value, after: Value| [Effect { object: object.clone(), before, after }];
        let (address, port) = (Some("10.0.0.1"), Some(30080));
        let (manifests, changes) = (Objects::new(), change(service(address, port), Value::Null));
        let method = ApplyMethod::ServerSide;
        let command = UndoneCommand { manifests: &manifests, method, changes: &changes, autoscalers: &NONE };
        for (address, port, warns) in [(None, port, true), (address, None, true), (address, port, false)] {
            let found = undo_warnings("shop", command, &change(Value::Null, service(address, port)));
            assert_eq!(found.iter().any(|one| matches!(one, Warning::Note(text) | Warning::Risky(text) if text.to_string().contains("another IP"))), warns, "{found:?}");
        }
    }

    #[test]
    fn a_transient_error_is_not_a_refusal() {
        let other = |status: Option<u16>, message: &str| {
            is_refusal(&ClusterError::Other { cluster: "prod".into(), message: message.into(), status })
        };
        assert!(is_refusal(&ClusterError::Invalid { message: "field is immutable".into() }));
        assert!(other(Some(500), "failed to create typed patch object") && other(Some(405), "denied"));
        assert!(!is_refusal(&ClusterError::Unreachable { cluster: "prod".into(), why: "no answer".into() }));
        for status in [None, Some(408), Some(429), Some(500), Some(503)] {
            assert!(!other(status, "try again"), "{status:?}");
        }
    }
}
