//! The DaemonSet controller runs one pod on each suitable node. As in a real cluster, the pods of
//! nodes that are down count as unavailable, which can stop a rolling update.

use super::{Control, Task, pod, revision, scheduler::tolerates};
use crate::admit::defaults;
use crate::object::{self, at, is_deleting, list, number, set, text};
use crate::quantity;
use crate::store::Place;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The pods of a DaemonSet by node. A node that should have a pod is included even if it has none.
type ByNode = BTreeMap<String, Vec<Arc<Value>>>;

const SOURCE: &str = "daemonset-controller";
/// Taints that all DaemonSet pods tolerate.
const TOLERATED: &[(&str, &str)] = &[
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];

pub(crate) fn sync(control: &mut Control<'_>, place: &Place) {
    let Some(object) = control.get("daemonsets.apps", place) else { return };
    if is_deleting(&object) {
        return;
    }
    let Some(latest) = revision::current(control, &object) else { return };
    let hash = revision::hash(&latest);
    let (wanted, kept) = (nodes(control, &object, "NoSchedule"), nodes(control, &object, "NoExecute"));
    let surge = at(&object, &["spec", "updateStrategy", "rollingUpdate", "maxSurge"]);
    let surge = quantity::share(surge, wanted.len() as i64, true).unwrap_or(0);
    for (node, pods) in by_node(control, &object, &wanted) {
        if pods.is_empty() {
            create(control, &object, &node, &hash);
        }
        // Keep one pod per node. Delete finished pods, so that new ones replace them.
        let keep = match kept.contains(&node) {
            // During the update, a node can have an old pod and its replacement.
            true if surge > 0 => 2,
            is_kept => usize::from(is_kept),
        };
        let (finished, good): (Vec<_>, Vec<_>) =
            pods.iter().filter(|pod| !is_deleting(pod)).partition(|pod| pod::is_finished(pod));
        for doomed in finished.into_iter().chain(good.into_iter().skip(keep)) {
            pod::delete(control, &object, doomed, SOURCE);
        }
    }
    if text(&object, &["spec", "updateStrategy", "type"]) == "RollingUpdate" {
        match surge {
            0 => roll(control, &object, &wanted, &hash),
            most => roll_with_surge(control, &object, &wanted, &hash, most),
        }
    }
    write_status(control, place, &object, &wanted, &hash);
    let live: Vec<String> = vec![object::name(&latest).to_owned()];
    revision::truncate(control, &object, &live);
}

/// Returns the nodes that suit the DaemonSet's node selector and tolerations. Considers taints with
/// the effect `NoExecute` or `effect`. Pass `NoSchedule` to get the nodes for new pods.
fn nodes(control: &Control<'_>, daemons: &Value, effect: &str) -> BTreeSet<String> {
    let spec = at(daemons, &["spec", "template", "spec"]);
    let selector = crate::api::selector::Labels::of(&json!({"matchLabels": at(spec, &["nodeSelector"])}));
    let (selector, tolerations) = (selector.unwrap_or_default(), tolerations(spec));
    let keeps_away = |taint: &Value| {
        [effect, "NoExecute"].contains(&text(taint, &["effect"]))
            && !tolerations.iter().any(|toleration| tolerates(toleration, taint))
    };
    control
        .store
        .list("nodes", "")
        .filter(|node| !is_deleting(node) && selector.matches(object::labels(node)))
        .filter(|node| !list(node, &["spec", "taints"]).iter().any(&keeps_away))
        .map(|node| object::name(node).to_owned())
        .collect()
}

fn by_node(control: &Control<'_>, daemons: &Value, wanted: &BTreeSet<String>) -> ByNode {
    let mut pods: ByNode = wanted.iter().map(|node| (node.clone(), Vec::new())).collect();
    for one in control.store.controlled(object::uid(daemons), "pods") {
        pods.entry(text(&one, &["spec", "nodeName"]).to_owned()).or_default().push(one);
    }
    pods
}

/// Returns the tolerations of the pods, including those that the controller adds.
fn tolerations(pod_spec: &Value) -> Vec<Value> {
    let added =
        TOLERATED.iter().map(|(key, effect)| json!({"key": key, "operator": "Exists", "effect": effect}));
    list(pod_spec, &["tolerations"]).iter().cloned().chain(added).collect()
}

fn create(control: &mut Control<'_>, daemons: &Value, node: &str, hash: &str) {
    let mut new = pod::from_template(&daemons["spec"]["template"], daemons);
    new["metadata"]["generateName"] = json!(format!("{}-", object::name(daemons)));
    set(&mut new, &["metadata", "labels", revision::LABEL], json!(hash));
    let generation = object::annotation(daemons, defaults::TEMPLATE_GENERATION).unwrap_or("1");
    set(&mut new, &["metadata", "labels", "pod-template-generation"], json!(generation));
    let tolerations = tolerations(&new["spec"]);
    set(&mut new, &["spec", "tolerations"], Value::Array(tolerations));
    set(&mut new, &["spec", "nodeName"], json!(node));
    pod::create(control, daemons, new, SOURCE);
}

/// Deletes outdated pods, so that at most `maxUnavailable` nodes have no available pod. A node
/// whose pod is being deleted counts as unavailable, even if the deletion never ends.
fn roll(control: &mut Control<'_>, daemons: &Value, wanted: &BTreeSet<String>, hash: &str) {
    let share = at(daemons, &["spec", "updateStrategy", "rollingUpdate", "maxUnavailable"]);
    let most = quantity::share(share, wanted.len() as i64, true).unwrap_or(1).max(1);
    let min_ready = number(daemons, &["spec", "minReadySeconds"]).unwrap_or(0);
    let (mut unavailable, mut failed, mut outdated) = (0, Vec::new(), Vec::new());
    for pods in by_node(control, daemons, wanted).into_values() {
        let mut living = pods.into_iter().filter(|pod| !is_deleting(pod));
        let (Some(pod), None) = (living.next(), living.next()) else {
            unavailable += 1;
            continue;
        };
        let is_available =
            pod::until_available(&pod, min_ready, control.now).is_some_and(|wait| wait.is_zero());
        match object::labels(&pod)[revision::LABEL] == hash {
            true => unavailable += i64::from(!is_available),
            false if is_available => outdated.push(pod),
            false => {
                unavailable += 1;
                failed.push(pod);
            }
        }
    }
    let may_go = usize::try_from(most - unavailable).unwrap_or(0);
    for old in failed.iter().chain(outdated.iter().take(may_go)) {
        pod::delete(control, daemons, old, SOURCE);
    }
}

/// Performs a rolling update with surge. Starts up to `most` new pods next to available old pods,
/// and deletes each old pod once its replacement is available. Replaces unavailable pods
/// immediately, so failed nodes do not stop the update.
fn roll_with_surge(
    control: &mut Control<'_>,
    daemons: &Value,
    wanted: &BTreeSet<String>,
    hash: &str,
    most: i64,
) {
    let min_ready = number(daemons, &["spec", "minReadySeconds"]).unwrap_or(0);
    let now = control.now;
    let is_available =
        |pod: &Value| pod::until_available(pod, min_ready, now).is_some_and(|wait| wait.is_zero());
    let (mut surging, mut started, mut outdated) = (0, Vec::new(), Vec::new());
    for (node, pods) in by_node(control, daemons, wanted) {
        let living = pods.into_iter().filter(|pod| !is_deleting(pod));
        let (new, old): (Vec<_>, Vec<_>) =
            living.partition(|pod| object::labels(pod)[revision::LABEL] == hash);
        let Some(old) = old.first() else { continue };
        match (new.first(), is_available(old)) {
            (Some(new), true) => {
                surging += 1;
                if is_available(new) {
                    pod::delete(control, daemons, old, SOURCE);
                }
            }
            (Some(_), false) => pod::delete(control, daemons, old, SOURCE),
            (None, false) if wanted.contains(&node) => started.push(node),
            (None, false) => pod::delete(control, daemons, old, SOURCE),
            (None, true) => outdated.push(node),
        }
    }
    outdated.retain(|node| wanted.contains(node));
    let may_start = usize::try_from(most - surging).unwrap_or(0);
    for node in started.iter().chain(outdated.iter().take(may_start)) {
        create(control, daemons, node, hash);
    }
}

fn write_status(
    control: &mut Control<'_>,
    place: &Place,
    daemons: &Arc<Value>,
    wanted: &BTreeSet<String>,
    hash: &str,
) {
    let min_ready = number(daemons, &["spec", "minReadySeconds"]).unwrap_or(0);
    let (mut scheduled, mut misplaced, mut ready, mut available, mut updated) = (0, 0, 0, 0, 0);
    for (node, pods) in by_node(control, daemons, wanted) {
        // The status counts only the oldest pod of each node.
        let age = |pod: &&Arc<Value>| {
            (
                text(pod, &["metadata", "creationTimestamp"]).to_owned(),
                object::labels(pod)[revision::LABEL] == hash,
            )
        };
        let Some(one) = pods.iter().min_by_key(age) else { continue };
        if !wanted.contains(&node) {
            misplaced += 1;
            continue;
        }
        scheduled += 1;
        updated += i64::from(object::labels(one)[revision::LABEL] == hash);
        match pod::until_available(one, min_ready, control.now) {
            Some(wait) if wait.is_zero() => (ready, available) = (ready + 1, available + 1),
            Some(wait) => {
                ready += 1;
                control.work.after(wait, Task::DaemonSet(place.clone()), true);
            }
            None => {}
        }
    }
    let wanted = wanted.len() as i64;
    let mut status = json!({"observedGeneration": object::generation(daemons), "desiredNumberScheduled": wanted, "currentNumberScheduled": scheduled,
        "numberMisscheduled": misplaced, "numberReady": ready});
    for (field, count) in [
        ("numberAvailable", available),
        ("numberUnavailable", wanted - available),
        ("updatedNumberScheduled", updated),
    ] {
        if count > 0 {
            status[field] = json!(count);
        }
    }
    let resource = control.resource("daemonsets.apps");
    control.store.put_status(&resource, daemons, status);
}
