//! The Deployment controller creates a ReplicaSet for each template, and maintains revisions.

use super::rollout::{self, set_annotation};
use super::{Control, Task, event, replicaset};
use crate::object::{self, annotation, at, condition, is_deleting, map_at, number, remove, set, text};
use crate::store::Place;
use crate::write::Writer;
use jiff::Timestamp;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const SOURCE: &str = "deployment-controller";
pub(crate) const REVISION: &str = "deployment.kubernetes.io/revision";
const HISTORY: &str = "deployment.kubernetes.io/revision-history";
pub(crate) const DESIRED: &str = "deployment.kubernetes.io/desired-replicas";
pub(crate) const MAX: &str = "deployment.kubernetes.io/max-replicas";
const HASH_LABEL: &str = "pod-template-hash";
const TIMED_OUT: &str = "ProgressDeadlineExceeded";
/// Annotations of a Deployment that its ReplicaSets do not copy.
const NOT_INHERITED: &[&str] = &[
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    HISTORY,
    DESIRED,
    MAX,
    "deprecated.deployment.rollback.to",
];

/// The ReplicaSets of a Deployment: the one with the current template, and the others by age.
pub(crate) struct Sets {
    pub new: Option<Arc<Value>>,
    pub old: Vec<Arc<Value>>,
}

impl Sets {
    pub fn all(&self) -> impl Iterator<Item = &Arc<Value>> {
        self.old.iter().chain(&self.new)
    }
}

pub(crate) fn sync(control: &mut Control<'_>, place: &Place) {
    let Some(deployment) = control.get("deployments.apps", place) else { return };
    // This draft becomes the new state of the Deployment. The steps below change its conditions.
    let mut draft = (*deployment).clone();
    if is_deleting(&deployment) {
        return write_status(control, &deployment, draft, false);
    }
    update_pause_condition(&mut draft, control.now);
    let sets = find(control, &deployment);
    update_current_set(control, &deployment, &mut draft, &sets);
    if write_revision_and_conditions(control, &deployment, &draft) {
        return;
    }
    let sets = find(control, &deployment);
    let paused = deployment["spec"]["paused"] == true;
    if paused || rollout::is_scaling(&deployment, &sets) {
        rollout::scale(control, &deployment, &sets);
        if paused {
            clean_up(control, &deployment);
        }
        return write_status(control, &deployment, draft, false);
    }
    if text(&deployment, &["spec", "strategy", "type"]) == "Recreate" {
        rollout::recreate(control, &deployment, &mut draft, &sets);
    } else {
        let new = ensure_new(control, &deployment, &mut draft, &sets);
        rollout::roll(control, &deployment, new);
    }
    if !write_revision_and_conditions(control, &deployment, &draft) {
        write_status(control, &deployment, draft, true);
    }
}

/// Writes the revision and the conditions, but keeps the old `observedGeneration` and counts.
/// Returns whether anything changed. This imitates the real controller, whose first write of these
/// remaining fields fails with a conflict.
fn write_revision_and_conditions(control: &mut Control<'_>, deployment: &Arc<Value>, draft: &Value) -> bool {
    if draft == &**deployment {
        return false;
    }
    let resource = control.resource("deployments.apps");
    control.store.commit(&resource, Some(deployment.clone()), Some(draft.clone()));
    true
}

/// Returns a pod template without the fields that a ReplicaSet adds to the Deployment's template.
fn without_generated_fields(template: &Value) -> Value {
    let mut template = template.clone();
    remove(&mut template, &["metadata", "labels", HASH_LABEL]);
    remove(&mut template, &["metadata", "creationTimestamp"]);
    template
}

/// Returns whether two pod templates are equal according to [`without_generated_fields`].
/// Copies neither of them.
fn is_same_template(one: &Value, other: &Value) -> bool {
    are_equal_except(one, other, "", |key, one, other| match key {
        "metadata" => are_equal_except(one, other, "creationTimestamp", |key, one, other| match key {
            "labels" => are_equal_except(one, other, HASH_LABEL, |_, one, other| one == other),
            _ => one == other,
        }),
        _ => one == other,
    })
}

/// Returns whether two sorted maps are equal, except for one key. `same` compares the values.
fn are_equal_except(one: &Value, other: &Value, but: &str, same: fn(&str, &Value, &Value) -> bool) -> bool {
    let (Some(one), Some(other)) = (one.as_object(), other.as_object()) else { return one == other };
    let mut others = other.iter().filter(|(key, _)| *key != but);
    one.iter()
        .filter(|(key, _)| *key != but)
        .all(|(key, value)| others.next().is_some_and(|(of, with)| key == of && same(key, value, with)))
        && others.next().is_none()
}

pub(crate) fn find(control: &Control<'_>, deployment: &Value) -> Sets {
    let mut all = control.store.controlled(object::uid(deployment), "replicasets.apps");
    all.sort_by_key(|set| {
        (
            text(set, &["metadata", "creationTimestamp"]).to_owned(),
            revision_of(set),
            object::name(set).to_owned(),
        )
    });
    let wanted = &deployment["spec"]["template"];
    let new = all
        .iter()
        .position(|set| is_same_template(&set["spec"]["template"], wanted))
        .map(|index| all.remove(index));
    Sets { new, old: all }
}

pub(crate) fn revision_of(object: &Value) -> i64 {
    annotation(object, REVISION).and_then(|revision| revision.parse().ok()).unwrap_or(0)
}

fn update_pause_condition(draft: &mut Value, now: Timestamp) {
    let paused = draft["spec"]["paused"] == true;
    let reason = condition(draft, "Progressing")
        .map(|condition| text(condition, &["reason"]).to_owned())
        .unwrap_or_default();
    if reason == TIMED_OUT {
        // Keep `ProgressDeadlineExceeded` when the rollout is paused or resumed.
        return;
    }
    if paused && reason != "DeploymentPaused" {
        set_progressing(draft, "Unknown", "DeploymentPaused", "Deployment is paused", now);
    } else if !paused && reason == "DeploymentPaused" {
        set_progressing(draft, "Unknown", "DeploymentResumed", "Deployment is resumed", now);
    }
}

/// Updates the revision and the annotations of the current ReplicaSet, if it exists.
fn update_current_set(control: &mut Control<'_>, deployment: &Value, draft: &mut Value, sets: &Sets) {
    let Some(new) = &sets.new else { return };
    let revision = next_revision(sets);
    update_set_annotations(control, deployment, new, revision);
    set(draft, &["metadata", "annotations", REVISION], json!(revision.to_string()));
    if condition(draft, "Progressing").is_none() {
        set_progressing(
            draft,
            "True",
            "FoundNewReplicaSet",
            &format!("Found new replica set \"{}\"", object::name(new)),
            control.now,
        );
    }
}

/// Returns the revision number of the current template, which is higher than all others.
fn next_revision(sets: &Sets) -> i64 {
    let above = sets.old.iter().map(|set| revision_of(set)).max().unwrap_or(0) + 1;
    sets.new.as_deref().map_or(above, |new| revision_of(new).max(above))
}

/// Returns the ReplicaSet for the current template. Creates it if necessary.
pub(crate) fn ensure_new(
    control: &mut Control<'_>,
    deployment: &Value,
    draft: &mut Value,
    sets: &Sets,
) -> Option<Arc<Value>> {
    if sets.new.is_some() {
        update_current_set(control, deployment, draft, sets);
        return find(control, deployment).new;
    }
    let revision = next_revision(sets);
    let wanted = number(deployment, &["spec", "replicas"]).unwrap_or(1);
    let (surge, _) = replicaset::fenceposts(deployment);
    let replicas = rollout::new_replicas(deployment, 0, rollout::old_pods(sets));
    let mut template = deployment["spec"]["template"].clone();
    let hash = object::hash(&without_generated_fields(&template));
    set(&mut template, &["metadata", "labels", HASH_LABEL], json!(hash));
    let mut selector = deployment["spec"]["selector"].clone();
    set(&mut selector, &["matchLabels", HASH_LABEL], json!(hash));
    let mut annotations = inherited_annotations(deployment);
    annotations.insert(REVISION.into(), json!(revision.to_string()));
    annotations.insert(DESIRED.into(), json!(wanted.to_string()));
    annotations.insert(MAX.into(), json!((wanted + surge).to_string()));
    let mut made = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet",
        "metadata": {"name": format!("{}-{hash}", object::name(deployment)), "labels": at(&template, &["metadata", "labels"]), "annotations": annotations,
            "ownerReferences": [object::owner_reference(deployment)]},
        "spec": {"replicas": replicas, "selector": selector, "template": template, "minReadySeconds": at(deployment, &["spec", "minReadySeconds"]).as_i64().unwrap_or(0)}});
    if made["spec"]["minReadySeconds"] == 0 {
        remove(&mut made, &["spec", "minReadySeconds"]);
    }
    let resource = control.resource("replicasets.apps");
    match control.store.create(&resource, object::namespace(deployment), made, &Writer::CONTROLLER) {
        Ok(new) => {
            if replicas > 0 {
                event::record(
                    control,
                    deployment,
                    SOURCE,
                    false,
                    "ScalingReplicaSet",
                    &format!("Scaled up replica set {} from 0 to {replicas}", object::name(&new)),
                );
            }
            set(draft, &["metadata", "annotations", REVISION], json!(revision.to_string()));
            set_progressing(
                draft,
                "True",
                "NewReplicaSetCreated",
                &format!("Created new replica set \"{}\"", object::name(&new)),
                control.now,
            );
            Some(new)
        }
        Err(failure) => {
            set_progressing(draft, "False", "ReplicaSetCreateError", &failure.message, control.now);
            None
        }
    }
}

fn inherited_annotations(deployment: &Value) -> Map<String, Value> {
    let annotations = at(deployment, &["metadata", "annotations"]).as_object().cloned().unwrap_or_default();
    annotations.into_iter().filter(|(key, _)| !NOT_INHERITED.contains(&key.as_str())).collect()
}

fn update_set_annotations(
    control: &mut Control<'_>,
    deployment: &Value,
    set_of_pods: &Arc<Value>,
    revision: i64,
) {
    let mut new = (**set_of_pods).clone();
    let old = revision_of(&new);
    let annotations = map_at(&mut new, &["metadata", "annotations"]);
    for (key, value) in inherited_annotations(deployment) {
        annotations.insert(key, value);
    }
    if old < revision {
        annotations.insert(REVISION.into(), json!(revision.to_string()));
        if old > 0 {
            let history = annotations
                .get(HISTORY)
                .and_then(Value::as_str)
                .map_or_else(|| old.to_string(), |history| format!("{history},{old}"));
            annotations.insert(HISTORY.into(), json!(history));
        }
    }
    if new != **set_of_pods {
        let resource = control.resource("replicasets.apps");
        control.store.commit(&resource, Some(set_of_pods.clone()), Some(new));
    }
}

/// Deletes old ReplicaSets beyond `revisionHistoryLimit`.
pub(crate) fn clean_up(control: &mut Control<'_>, deployment: &Value) {
    let limit = number(deployment, &["spec", "revisionHistoryLimit"]).unwrap_or(10);
    let mut idle: Vec<Arc<Value>> = find(control, deployment)
        .old
        .into_iter()
        .filter(|set| {
            number(set, &["spec", "replicas"]) == Some(0)
                && number(set, &["status", "replicas"]).unwrap_or(0) == 0
                && !is_deleting(set)
        })
        .collect();
    idle.sort_by_key(|set| revision_of(set));
    let surplus = (idle.len() as i64 - limit).max(0) as usize;
    let resource = control.resource("replicasets.apps");
    for set in idle.into_iter().take(surplus) {
        let _ = control.store.delete(
            &resource,
            object::namespace(&set),
            object::name(&set),
            &crate::delete::Options::default(),
        );
    }
}

fn set_progressing(draft: &mut Value, status: &str, reason: &str, message: &str, now: Timestamp) {
    set_condition(draft, "Progressing", status, reason, message, now);
}

/// Sets a condition and its `lastUpdateTime`, unless status and reason stay the same.
fn set_condition(draft: &mut Value, kind: &str, status: &str, reason: &str, message: &str, now: Timestamp) {
    if condition(draft, kind).is_some_and(|old| old["status"] == status && old["reason"] == reason) {
        return;
    }
    let mut draft_status = draft["status"].take();
    if draft_status.is_null() {
        draft_status = json!({});
    }
    super::pod::set_condition(&mut draft_status, kind, status, reason, message, now);
    draft["status"] = draft_status;
    if let Some(new) = condition_mut(draft, kind) {
        new["lastUpdateTime"] = json!(object::time(now));
    }
}

fn condition_mut<'a>(draft: &'a mut Value, kind: &str) -> Option<&'a mut Value> {
    let mut conditions = draft["status"]["conditions"].as_array_mut()?.iter_mut();
    conditions.find(|condition| text(condition, &["type"]) == kind)
}

/// Writes `observedGeneration`, counts and conditions. If `rolls` is set, also updates the progress
/// of the rollout. `ProgressDeadlineExceeded` stays until there is new progress.
fn write_status(control: &mut Control<'_>, deployment: &Arc<Value>, mut draft: Value, rolls: bool) {
    let sets = find(control, deployment);
    let wanted = number(deployment, &["spec", "replicas"]).unwrap_or(1);
    let sum = |path: &[&str]| sets.all().map(|set| number(set, path).unwrap_or(0)).sum::<i64>();
    let updated = sets.new.as_ref().map_or(0, |new| number(new, &["status", "replicas"]).unwrap_or(0));
    let (replicas, ready, available) = (
        sum(&["status", "replicas"]),
        sum(&["status", "readyReplicas"]),
        sum(&["status", "availableReplicas"]),
    );
    let unavailable = (sum(&["spec", "replicas"]) - available).max(0);
    let before = deployment["status"].clone();
    let terminating = sum(&["status", "terminatingReplicas"]);
    let mut status =
        json!({"observedGeneration": object::generation(deployment), "terminatingReplicas": terminating});
    for (field, count) in [
        ("replicas", replicas),
        ("updatedReplicas", updated),
        ("readyReplicas", ready),
        ("availableReplicas", available),
        ("unavailableReplicas", unavailable),
    ] {
        if count > 0 {
            status[field] = json!(count);
        }
    }
    if let Some(conditions) = draft["status"].get("conditions") {
        status["conditions"] = conditions.clone();
    }
    draft["status"] = status;
    let (_, may_miss) = replicaset::fenceposts(deployment);
    if available >= wanted - may_miss {
        set_condition(
            &mut draft,
            "Available",
            "True",
            "MinimumReplicasAvailable",
            "Deployment has minimum availability.",
            control.now,
        );
    } else {
        set_condition(
            &mut draft,
            "Available",
            "False",
            "MinimumReplicasUnavailable",
            "Deployment does not have minimum availability.",
            control.now,
        );
    }
    let done = updated == wanted && replicas == wanted && available == wanted;
    if rolls {
        update_progress(control, deployment, &mut draft, &before, &sets, done);
    }
    if draft != **deployment {
        let resource = control.resource("deployments.apps");
        control.store.commit(&resource, Some(deployment.clone()), Some(draft));
    }
    if done {
        clean_up(control, deployment);
    }
}

fn update_progress(
    control: &mut Control<'_>,
    deployment: &Value,
    draft: &mut Value,
    before: &Value,
    sets: &Sets,
    done: bool,
) {
    let Some(deadline) = number(deployment, &["spec", "progressDeadlineSeconds"])
        .filter(|seconds| *seconds < i64::from(i32::MAX))
    else {
        return;
    };
    let name = sets.new.as_deref().map_or_else(|| object::name(deployment), object::name).to_owned();
    let what = if sets.new.is_some() { "ReplicaSet" } else { "Deployment" };
    let reason = condition(draft, "Progressing")
        .map(|condition| text(condition, &["reason"]).to_owned())
        .unwrap_or_default();
    let count = |status: &Value, field: &str| number(status, &[field]).unwrap_or(0);
    let now = &draft["status"];
    let rolled_out =
        count(now, "replicas") == count(now, "updatedReplicas") && reason == "NewReplicaSetAvailable";
    if rolled_out {
        return;
    }
    let old_of = |status: &Value| count(status, "replicas") - count(status, "updatedReplicas");
    let moved = count(now, "updatedReplicas") > count(before, "updatedReplicas")
        || old_of(now) < old_of(before)
        || count(now, "readyReplicas") > count(before, "readyReplicas")
        || count(now, "availableReplicas") > count(before, "availableReplicas");
    if done {
        set_progressing(
            draft,
            "True",
            "NewReplicaSetAvailable",
            &format!("{what} \"{name}\" has successfully progressed."),
            control.now,
        );
    } else if moved {
        let message = format!("{what} \"{name}\" is progressing.");
        set_progressing(draft, "True", "ReplicaSetUpdated", &message, control.now);
        if let Some(condition) = condition_mut(draft, "Progressing") {
            (condition["message"], condition["lastUpdateTime"]) =
                (json!(message), json!(object::time(control.now)));
        }
    } else if let Some(condition) = condition(draft, "Progressing")
        && reason != TIMED_OUT
    {
        let seconds_left =
            deadline - object::age_seconds(condition, &["lastUpdateTime"], control.now).unwrap_or(0);
        if seconds_left <= 0 {
            set_progressing(
                draft,
                "False",
                TIMED_OUT,
                &format!("{what} \"{name}\" has timed out progressing."),
                control.now,
            );
        }
    }
    if !done {
        let seconds_left = condition(draft, "Progressing")
            .and_then(|condition| object::age_seconds(condition, &["lastUpdateTime"], control.now))
            .map_or(deadline, |age| deadline - age)
            .max(0);
        if text(condition(draft, "Progressing").unwrap_or(&Value::Null), &["reason"]) != TIMED_OUT {
            let place = (object::namespace(deployment).to_owned(), object::name(deployment).to_owned());
            control.work.after(Duration::from_secs(seconds_left as u64 + 1), Task::Deployment(place), false);
        }
    }
}

/// Scales a ReplicaSet, updates the annotations for proportional scaling, and writes an event.
pub(crate) fn scale_set(control: &mut Control<'_>, deployment: &Value, of: &Arc<Value>, replicas: i64) {
    let wanted = number(deployment, &["spec", "replicas"]).unwrap_or(1);
    let (surge, _) = replicaset::fenceposts(deployment);
    let current = number(of, &["spec", "replicas"]).unwrap_or(0);
    let mut new = (**of).clone();
    set_annotation(&mut new, DESIRED, wanted);
    set_annotation(&mut new, MAX, wanted + surge);
    if current != replicas {
        set(&mut new, &["spec", "replicas"], json!(replicas));
        set(&mut new, &["metadata", "generation"], json!(object::generation(of).unwrap_or(0) + 1));
    }
    if new == **of {
        return;
    }
    let resource = control.resource("replicasets.apps");
    control.store.commit(&resource, Some(of.clone()), Some(new));
    if current != replicas {
        let way = if replicas > current { "up" } else { "down" };
        event::record(
            control,
            deployment,
            SOURCE,
            false,
            "ScalingReplicaSet",
            &format!("Scaled {way} replica set {} from {current} to {replicas}", object::name(of)),
        );
    }
}
