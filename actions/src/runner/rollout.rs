//! Completes rollouts that their controllers do not complete.
//! A StatefulSet waits forever for a pod that cannot become ready, even with a new template.
//! The documentation of Kubernetes describes this as "forced rollback".
//! A DaemonSet counts the pods on nodes that are down as unavailable.
//! By default, it then replaces no other pods.

use super::attempt::Attempt;
use super::condition::{ConditionState, number, observed};
use super::effect::{status_condition, uid};
use crate::cluster::ClusterError;
use crate::json::{has_condition, items};
use crate::objects::{Selector, in_trouble, pods_of, share_of, text};
use futures::future::try_join_all;
use jiff::{SignedDuration, Timestamp};
use ledger::{ObjectRef, Step};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const HASH: &str = "/metadata/labels/controller-revision-hash";
/// A pod that is not ready after this time blocks its StatefulSet.
const STARTS_WITHIN: Duration = Duration::from_secs(60);
pub(super) const PARTITION: &str = "/spec/updateStrategy/rollingUpdate/partition";
const REVISIONS: u32 = 500;
/// Maximum number of nodes that a message names.
const NAMED: usize = 10;

impl Attempt<'_> {
    /// Checks the pods of an incomplete rollout, and deletes those that block it if the plan allows
    /// that. A DaemonSet's rollout counts as complete without the nodes that were down before the
    /// change. `why` explains why the rollout is incomplete.
    pub async fn unblock(
        &self,
        object: &ObjectRef,
        workload: &Value,
        why: String,
        elapsed: Duration,
    ) -> ConditionState {
        let waits = ConditionState::Waiting(why);
        if !observed(workload) {
            return waits;
        }
        let Ok(pods) = pods_of(&self.cluster, object, workload).await else { return waits };
        let blocking = match object.kind.as_str() {
            "StatefulSet" => stuck(workload, &pods, elapsed, Timestamp::now()).into_iter().collect(),
            "DaemonSet" => {
                let Ok(nodes) = self.down(object, &pods).await else { return waits };
                if let Some(lost) = nodes.lost() {
                    return lost;
                }
                let down = nodes.before;
                let newest = if down.is_empty() { None } else { self.newest(object, workload).await };
                let Some(newest) = newest else { return waits };
                let daemons = Daemons::new(workload, &pods, &down, &newest, Timestamp::now());
                if daemons.outdated.is_empty() && daemons.unavailable <= 0 {
                    return ConditionState::Holds;
                }
                daemons.blocking()
            }
            _ => Vec::new(),
        };
        let is_allowed = |step: &Step| matches!(step, Step::Unblock { object: named } if named == object);
        if blocking.is_empty() || !self.plan().steps.iter().any(is_allowed) {
            return waits;
        }
        let cluster = if self.is_undoing { Ok(self.cluster.clone()) } else { self.cluster_as_requester() };
        let mut names = Vec::new();
        for pod in blocking {
            let name = text(pod, "/metadata/name");
            let exact = ObjectRef {
                uid: uid(pod).map(String::from),
                ..ObjectRef::new("v1", "Pod", object.namespace.as_deref(), name.clone())
            };
            let deleted = match &cluster {
                Ok(cluster) => cluster.delete(&exact, None, false).await.map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            if let Err(error) = deleted {
                return ConditionState::Waiting(format!(
                    "{name} blocks the rollout and cannot be deleted: {error}"
                ));
            }
            tracing::info!(pod = name, "replacing a pod that blocks a rollout");
            names.push(name);
        }
        ConditionState::Waiting(format!("replacing {}, which blocked the rollout", names.join(", ")))
    }

    /// Checks the pods of a rollout whose status says that it is complete. The status can be wrong
    /// in two cases. After a rollback, a StatefulSet counts the pods below its partition as
    /// updated. When a node goes down, a DaemonSet counts its pod as misscheduled, not as
    /// unavailable.
    pub async fn check_complete(
        &self,
        object: &ObjectRef,
        workload: &Value,
    ) -> Result<ConditionState, ClusterError> {
        if number(workload, "/status/numberMisscheduled") > 0 {
            let pods = pods_of(&self.cluster, object, workload).await?;
            return Ok(self.down(object, &pods).await?.lost().unwrap_or(ConditionState::Holds));
        }
        if number(workload, PARTITION) == 0 {
            return Ok(ConditionState::Holds);
        }
        Ok(from_partition(workload, &pods_of(&self.cluster, object, workload).await?))
    }

    /// Returns the nodes that a verified rollout has not reached: `node-3, which is down`.
    pub async fn left_out(&self) -> Option<String> {
        let mut down = BTreeSet::new();
        for step in &self.plan().steps {
            let Step::Unblock { object } = step else { continue };
            if object.kind == "DaemonSet"
                && let Ok(workload) = self.cluster.get(object).await
                && let Ok(pods) = pods_of(&self.cluster, object, &workload).await
                && let Ok(nodes) = self.down(object, &pods).await
            {
                down.extend(nodes.before.into_iter().chain(nodes.after));
            }
        }
        let names: Vec<&str> = down.iter().take(NAMED).map(String::as_str).collect();
        match down.len() {
            0 => None,
            1 => Some(format!("{}, which is down", names[0])),
            all if all > NAMED => Some(format!("{all} nodes, which are down: {}, ...", names.join(", "))),
            _ => Some(format!("{}, which are down", names.join(", "))),
        }
    }

    /// Returns the nodes of a DaemonSet's pods that are down.
    async fn down(&self, object: &ObjectRef, pods: &[Value]) -> Result<DownNodes, ClusterError> {
        let suspects = pods.iter().filter(|pod| !is_ready(pod)).map(|pod| text(pod, "/spec/nodeName"));
        let suspects: BTreeSet<String> = suspects.filter(|node| !node.is_empty()).collect();
        let look = |name: String| async move {
            let named = format!("metadata.name={name}");
            self.cluster.list("v1", "Node", None, None, Some(&named), 1).await
        };
        let nodes = try_join_all(suspects.into_iter().map(look)).await?.concat();
        Ok(DownNodes::new(&nodes, self.last_change_of(object).or(self.last_change())))
    }

    /// Returns the hash of a DaemonSet's newest revision, which its pods have as a label.
    async fn newest(&self, object: &ObjectRef, workload: &Value) -> Option<String> {
        let (namespace, selector) =
            (object.namespace.as_deref(), Selector::of(&workload["spec"]["selector"]));
        let selector = selector.map(|selector| selector.to_string());
        let kind = "ControllerRevision";
        let all = self.cluster.list("apps/v1", kind, namespace, selector.as_deref(), None, REVISIONS).await;
        let own = all.ok()?.into_iter().filter(|revision| {
            items(&revision["metadata"]["ownerReferences"])
                .any(|owner| owner["uid"].as_str() == uid(workload))
        });
        own.max_by_key(|revision| revision["revision"].as_i64()).map(|revision| text(&revision, HASH))
    }
}

/// The names of nodes that are not ready.
#[derive(Default)]
struct DownNodes {
    /// Nodes that were down before the change. Verification skips them.
    before: BTreeSet<String>,
    /// Nodes that went down after the change. The new pods may be the cause.
    after: BTreeSet<String>,
}

impl DownNodes {
    fn new(nodes: &[Value], changed: Option<Timestamp>) -> DownNodes {
        let mut down = DownNodes::default();
        for node in nodes.iter().filter(|node| !has_condition(node, "Ready")) {
            let is_new = readiness_changed(node).zip(changed).is_some_and(|(since, changed)| since > changed);
            let names = if is_new { &mut down.after } else { &mut down.before };
            names.insert(text(node, "/metadata/name"));
        }
        down
    }

    /// Returns `Waiting` if nodes went down after the change. The rollout does not fail at once,
    /// because a restart of a network plugin can make its node unready for a moment.
    fn lost(&self) -> Option<ConditionState> {
        let first = self.after.first()?;
        Some(ConditionState::Waiting(match self.after.len() {
            1 => format!("node {first} went down after the change"),
            all => format!("{all} nodes went down after the change, such as {first}"),
        }))
    }
}

/// Returns true if a pod is ready and is not being deleted.
fn is_ready(pod: &Value) -> bool {
    has_condition(pod, "Ready") && pod["metadata"]["deletionTimestamp"].is_null()
}

/// Returns when a pod or a node last became ready, or stopped being ready.
fn readiness_changed(object: &Value) -> Option<Timestamp> {
    text(status_condition(object, "Ready")?, "/lastTransitionTime").parse().ok()
}

/// Returns the pods that a StatefulSet should have, in their order. Missing pods are `None`.
fn in_order<'a>(set: &Value, pods: &'a [Value]) -> Vec<Option<&'a Value>> {
    let ordinal = |pod: &Value| text(pod, "/metadata/name").rsplit('-').next()?.parse::<i64>().ok();
    let by_ordinal: BTreeMap<i64, &'a Value> =
        pods.iter().filter_map(|pod| Some((ordinal(pod)?, pod))).collect();
    let (start, replicas) = (number(set, "/spec/ordinals/start"), set["spec"]["replicas"].as_i64());
    // Limit the length of the list, because `replicas` can be huge. Callers need only the first
    // missing pod.
    let count = replicas.unwrap_or(1).min(pods.len() as i64 + 1);
    (start..start + count).map(|ordinal| by_ordinal.get(&ordinal).copied()).collect()
}

fn is_updated(set: &Value, pod: &Value) -> bool {
    text(pod, HASH) == text(set, "/status/updateRevision")
}

/// Checks that a StatefulSet's pods from its partition on are updated and ready.
fn from_partition(set: &Value, pods: &[Value]) -> ConditionState {
    let partition = number(set, PARTITION);
    let due = (set["spec"]["replicas"].as_i64().unwrap_or(1) - partition).max(0);
    let above = in_order(set, pods).into_iter().skip(partition as usize).flatten();
    let updated = above.filter(|pod| is_updated(set, pod) && is_ready(pod)).count() as i64;
    if updated < due {
        return ConditionState::Waiting(format!("{updated} of {due} pods updated (partition {partition})"));
    }
    ConditionState::Holds
}

/// Returns the pod that blocks a StatefulSet, because it has an earlier revision and cannot start.
/// `waited` is the time since the change.
fn stuck<'a>(set: &Value, pods: &'a [Value], waited: Duration, now: Timestamp) -> Option<&'a Value> {
    let spec = &set["spec"];
    // With the policy `Parallel`, the controller never waits for a pod.
    if spec["podManagementPolicy"] == "Parallel" || spec["updateStrategy"]["type"] == "OnDelete" {
        return None;
    }
    // The StatefulSet controller handles pods in order. It creates the first missing pod only if
    // all earlier pods are ready.
    let pods = in_order(set, pods);
    let index = pods.iter().position(|pod| !pod.is_some_and(is_ready))?;
    let first = pods[index]?;
    let is_outdated = !is_updated(set, first) && index as i64 >= number(set, PARTITION);
    // Spare a pod that was ready a moment ago. Members of a quorum often fail their probes while
    // the controller replaces another member.
    let is_late =
        waited >= STARTS_WITHIN && readiness_changed(first).is_none_or(|since| since <= now - STARTS_WITHIN);
    let cannot_start = in_trouble(first) || !has_condition(first, "PodScheduled") || is_late;
    let is_going = !first["metadata"]["deletionTimestamp"].is_null();
    (is_outdated && cannot_start && !is_going).then_some(first)
}

/// The pods of a DaemonSet, without those on nodes that are down.
struct Daemons<'a> {
    /// Available pods of earlier revisions, which the controller must replace.
    outdated: Vec<&'a Value>,
    /// Number of pods that are missing or not available.
    unavailable: i64,
    /// Maximum number of unavailable pods during a rollout.
    most: i64,
    /// True if the nodes that are down already reach the limit of unavailable pods. The controller
    /// then replaces no other pods.
    is_blocked: bool,
}

impl<'a> Daemons<'a> {
    fn new(
        set: &Value,
        pods: &'a [Value],
        down: &BTreeSet<String>,
        newest: &str,
        now: Timestamp,
    ) -> Daemons<'a> {
        let desired = number(set, "/status/desiredNumberScheduled");
        let most =
            share_of(&set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"], desired).unwrap_or(1);
        let is_rolling = set["spec"]["updateStrategy"]["type"] != "OnDelete";
        let least = SignedDuration::from_secs(number(set, "/spec/minReadySeconds"));
        let is_available = |pod: &&Value| {
            let since = readiness_changed(pod);
            is_ready(pod)
                && (least.is_zero() || since.is_some_and(|since| now.duration_since(since) >= least))
        };
        let available = pods
            .iter()
            .filter(|pod| !down.contains(&text(pod, "/spec/nodeName")))
            .filter(is_available)
            .collect::<Vec<_>>();
        let lost = down.len() as i64;
        // Expect no pods on nodes that are down. Kubernetes already excludes some of these nodes
        // from `desired`, and counts their pods as misscheduled. Add those back, so that they are
        // not subtracted twice.
        let wanted = desired - lost + number(set, "/status/numberMisscheduled");
        Daemons {
            unavailable: wanted - available.len() as i64,
            outdated: available.into_iter().filter(|pod| is_rolling && text(pod, HASH) != newest).collect(),
            most,
            is_blocked: lost >= most,
        }
    }

    /// Returns the pods to replace now.
    fn blocking(self) -> Vec<&'a Value> {
        let may_go = if self.is_blocked { self.most - self.unavailable.max(0) } else { 0 };
        self.outdated.into_iter().take(usize::try_from(may_go).unwrap_or(0)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{ConditionState, Daemons, DownNodes, from_partition, stuck, text};
    use jiff::Timestamp;
    use serde_json::{Value, json};
    use std::collections::BTreeSet;
    use std::time::Duration;

    fn pod(name: &str, hash: &str, ready: bool) -> Value {
        let condition =
            |kind: &str, is: bool| json!({"type": kind, "status": if is { "True" } else { "False" }});
        json!({"metadata": {"name": name, "labels": {"controller-revision-hash": hash}}, "spec": {"nodeName": name},
            "status": {"conditions": [condition("PodScheduled", true), condition("Ready", ready)]}})
    }

    fn names<'a>(pods: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
        pods.into_iter().map(|pod| text(pod, "/metadata/name")).collect()
    }

    #[test]
    fn only_a_pod_of_an_earlier_revision_that_cannot_start_blocks_a_stateful_set() {
        let set = json!({"spec": {"replicas": 3}, "status": {"updateRevision": "new"}});
        let mut broken = pod("db-2", "broken", false);
        let blocking = |set: &Value, last: &Value, waited_s: u64| {
            let pods = [last.clone(), pod("db-0", "old", true), pod("db-1", "old", true)];
            names(stuck(set, &pods, Duration::from_secs(waited_s), "2026-12-24T12:00:00Z".parse().unwrap()))
        };
        assert!(blocking(&set, &broken, 5).is_empty(), "it may be starting");
        assert_eq!(blocking(&set, &broken, 60), ["db-2"]);
        broken["status"]["conditions"][1]["lastTransitionTime"] = "2026-12-24T11:59:50Z".into();
        assert!(blocking(&set, &broken, 600).is_empty(), "it was ready a moment ago");
        broken["status"]["conditions"][1]["lastTransitionTime"] = "2026-12-24T11:59:00Z".into();
        assert_eq!(blocking(&set, &broken, 600), ["db-2"]);
        broken["status"]["containerStatuses"] =
            json!([{"state": {"waiting": {"reason": "ImagePullBackOff"}}}]);
        assert_eq!(blocking(&set, &broken, 5), ["db-2"]);
        let mut going = broken.clone();
        going["metadata"]["deletionTimestamp"] = "2026-12-24T12:00:00Z".into();
        assert!(blocking(&set, &going, 60).is_empty());
        assert!(
            blocking(&set, &pod("db-2", "new", false), 60).is_empty(),
            "it would not get another template"
        );
        for (field, value) in [
            ("podManagementPolicy", json!("Parallel")),
            ("updateStrategy", json!({"type": "OnDelete"})),
            ("updateStrategy", json!({"rollingUpdate": {"partition": 3}})),
            ("ordinals", json!({"start": 3})),
        ] {
            let mut other = set.clone();
            other["spec"][field] = value;
            assert!(blocking(&other, &broken, 60).is_empty(), "{other}");
        }
    }

    #[test]
    fn a_pod_that_cannot_start_blocks_a_stateful_set_also_if_later_pods_are_missing() {
        let set = json!({"spec": {"replicas": 3}, "status": {"updateRevision": "new"}});
        let blocking = |name: &str| {
            let pods = [pod(name, "broken", false)];
            names(stuck(&set, &pods, Duration::from_secs(60), Timestamp::UNIX_EPOCH))
        };
        assert_eq!(blocking("db-0"), ["db-0"]);
        assert!(blocking("db-1").is_empty(), "the controller creates db-0 first");
    }

    #[test]
    fn pods_below_the_partition_do_not_complete_a_rollback() {
        let spec = json!({"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}});
        let set = json!({"spec": spec, "status": {"updateRevision": "a"}});
        let check =
            |last: Value| from_partition(&set, &[pod("db-0", "a", true), pod("db-1", "a", true), last]);
        let waiting = ConditionState::Waiting("0 of 1 pods updated (partition 2)".into());
        assert_eq!(check(pod("db-2", "b", true)), waiting);
        assert_eq!(check(pod("db-2", "a", false)), waiting);
        assert_eq!(check(pod("db-2", "a", true)), ConditionState::Holds);
    }

    #[test]
    fn only_nodes_that_were_down_before_the_change_are_skipped() {
        let node = |name: &str, ready: &str, since: &str| {
            let condition = json!({"type": "Ready", "status": ready, "lastTransitionTime": since});
            json!({"metadata": {"name": name}, "status": {"conditions": [condition]}})
        };
        let (before, after) = ("2026-12-24T11:59:00Z", "2026-12-24T12:01:00Z");
        let nodes = [node("a", "Unknown", before), node("b", "True", after), node("c", "False", after)];
        let changed: Option<Timestamp> = "2026-12-24T12:00:00Z".parse().ok();
        assert_eq!(DownNodes::new(&nodes[..2], changed).lost(), None);
        let down = DownNodes::new(&nodes, changed);
        assert_eq!(down.before, BTreeSet::from(["a".to_string()]));
        assert_eq!(down.lost(), Some(ConditionState::Waiting("node c went down after the change".into())));
    }

    /// The numbers in the status are from a real cluster (Kubernetes 1.34).
    #[test]
    fn a_daemon_set_is_rolled_out_without_the_nodes_that_are_down() {
        let down = BTreeSet::from(["c".to_string()]);
        let look = |status: Value, most: Value, pods: &[Value]| {
            let set = json!({"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": most}}}, "status": status});
            let found = Daemons::new(&set, pods, &down, "new", Timestamp::UNIX_EPOCH);
            (found.outdated.len(), found.unavailable, names(found.blocking()))
        };
        let (a, b, lost) = (pod("a", "old", true), pod("b", "old", true), pod("c", "old", false));
        // In the second status, the pods tolerate the taint of the node that is down.
        for status in [
            json!({"desiredNumberScheduled": 2, "numberMisscheduled": 1}),
            json!({"desiredNumberScheduled": 3, "numberMisscheduled": 0}),
        ] {
            let look = |most: Value, pods: &[Value]| look(status.clone(), most, pods);
            let pods = [a.clone(), b.clone(), lost.clone()];
            assert_eq!(look(json!(1), &pods), (2, 0, vec!["a".into()]));
            assert_eq!(look(json!(2), &pods).2, [""; 0], "the controller continues");
            assert_eq!(look(json!("10%"), &pods).2, ["a"]);
            let pods = [pod("a", "new", false), b.clone(), lost.clone()];
            assert_eq!(look(json!(1), &pods), (1, 1, vec![]), "one at a time");
            assert_eq!(look(json!(1), &pods[1..]), (1, 1, vec![]), "it is not created yet");
            let pods = [pod("a", "new", true), pod("b", "new", true), lost.clone()];
            assert_eq!(look(json!(1), &pods), (0, 0, vec![]));
        }
    }
}
