//! Simulates Strimzi's KafkaRebalance: the operator proposes a plan, people approve it, data moves.

use super::{ensure, has_lasted, key, report, strimzi, update};
use crate::controllers::Control;
use crate::object::{self, annotation, list, text};
use crate::store::Key;
use serde_json::{Value, json};
use std::sync::Arc;

/// Annotation with which people approve, repeat and stop a rebalance.
/// The operator removes it afterwards.
const ASKED: &str = "strimzi.io/rebalance";
/// Annotation of a Kafka cluster that simulates a failing rebalance.
const FAULT: &str = "practice.petrel.dev/rebalance";

pub(super) fn sync(control: &mut Control<'_>, place: &Key, rebalance: &Arc<Value>) {
    let cluster = text(rebalance, &["metadata", "labels", "strimzi.io/cluster"]).to_owned();
    let Some(kafka) = control.store.get(strimzi::KAFKAS, &place.namespace, &cluster) else { return };
    let state = list(rebalance, &["status", "conditions"]).first().cloned().unwrap_or_default();
    let (is, since) = (text(&state, &["type"]), text(&state, &["lastTransitionTime"]));
    let (asked, fault) = (annotation(rebalance, ASKED), annotation(&kafka, FAULT));
    let is_changed =
        object::generation(rebalance) != object::number(rebalance, &["status", "observedGeneration"]);
    // The next state, and whether the operator has handled the annotation.
    let (next, is_handled) = match (is, asked) {
        ("" | "New", _) => (Some("PendingProposal"), false),
        ("ProposalReady", Some("approve")) => (Some("Rebalancing"), true),
        ("Rebalancing" | "PendingProposal", Some("stop")) => (Some("Stopped"), true),
        ("ProposalReady" | "Ready" | "Stopped" | "NotReady", Some("refresh")) => {
            (Some("PendingProposal"), true)
        }
        // A changed specification also stops a running rebalance.
        _ if is_changed => (Some("PendingProposal"), false),
        ("PendingProposal", _) if has_lasted(control, place, since) => (Some("ProposalReady"), false),
        ("Rebalancing", _) if fault == Some("stuck") => (None, false),
        ("Rebalancing", _) if has_lasted(control, place, since) => match fault {
            Some("restart") => (Some("PendingProposal"), false),
            _ => (Some("Ready"), false),
        },
        _ => (None, false),
    };
    let Some(next) = next else { return };
    let mut status = rebalance["status"].clone();
    let mut condition =
        json!({"type": next, "status": "True", "lastTransitionTime": object::time(control.now)});
    match next {
        "ProposalReady" => match trouble(control, &kafka, rebalance) {
            Some((reason, message)) => {
                condition["type"] = json!("NotReady");
                condition["reason"] = json!(reason);
                condition["message"] = json!(message);
            }
            None => {
                status["optimizationResult"] = result(control, place, &cluster, rebalance);
                status["sessionId"] = json!(uuid::Uuid::new_v4().to_string());
            }
        },
        "Rebalancing" => {
            let moved = if fault == Some("stuck") { "35" } else { "0" };
            let name = key("configmaps", &place.namespace, &place.name);
            let owner = object::owner_reference(rebalance);
            let data = json!({"completedByteMovementPercentage": moved});
            ensure(control, &name, json!({"metadata": {"ownerReferences": [owner]}, "data": data}));
        }
        "Ready" => move_data(control, place, &cluster, rebalance),
        _ => {}
    }
    status["conditions"] = json!([condition]);
    status["observedGeneration"] = json!(object::generation(rebalance));
    report(control, place, status);
    if is_handled && let Some(now) = control.store.get_key(place) {
        let mut new = (*now).clone();
        object::remove(&mut new, &["metadata", "annotations", ASKED]);
        update(control, place, new);
    }
}

fn brokers(rebalance: &Value) -> Vec<i64> {
    list(rebalance, &["spec", "brokers"]).iter().filter_map(Value::as_i64).collect()
}

/// Returns the reason and the message if Cruise Control cannot make a proposal.
fn trouble(control: &Control<'_>, kafka: &Value, rebalance: &Value) -> Option<(&'static str, String)> {
    let mode = text(rebalance, &["spec", "mode"]);
    let (wanted, cluster) = (brokers(rebalance), object::name(kafka));
    let known: Vec<i64> = strimzi::pod_sets(control.store, object::namespace(kafka), cluster)
        .flat_map(|set| strimzi::members(set))
        .collect();
    if kafka["spec"]["cruiseControl"].is_null() {
        let why = "Kafka resource lacks 'cruiseControl' declaration : No deployed Cruise Control for doing a rebalance.";
        return Some(("InvalidResourceException", why.into()));
    }
    if mode.ends_with("-brokers") && wanted.is_empty() {
        let why = format!("The brokers list is mandatory when using the {mode} rebalancing mode");
        return Some(("InvalidResourceException", why));
    }
    if wanted.iter().any(|id| !known.contains(id)) {
        let why = "Some/all brokers specified in the brokers list don't exist";
        return Some(("IllegalArgumentException", why.into()));
    }
    if annotation(kafka, FAULT) == Some("fail") {
        let why = "Error processing POST request '/rebalance' due to: 'com.linkedin.kafka.cruisecontrol.exception.OptimizationFailureException: [DiskCapacityGoal] Insufficient capacity for disk'.";
        return Some(("CruiseControlRestException", why.into()));
    }
    None
}

fn result(control: &Control<'_>, place: &Key, cluster: &str, rebalance: &Value) -> Value {
    let count = match brokers(rebalance).len() {
        0 => strimzi::pod_sets(control.store, &place.namespace, cluster)
            .map(|set| strimzi::members(set).len())
            .sum::<usize>(),
        some => some,
    };
    json!({"dataToMoveMB": 1200 * count, "intraBrokerDataToMoveMB": 0, "numReplicaMovements": 24 * count,
        "numIntraBrokerReplicaMovements": 0, "numLeaderMovements": 8 * count, "monitoredPartitionsPercentage": 100,
        "onDemandBalancednessScoreBefore": 78.4, "onDemandBalancednessScoreAfter": 91.2, "recentWindows": 5,
        "provisionStatus": "RIGHT_SIZED", "provisionRecommendation": ""})
}

fn move_data(control: &mut Control<'_>, place: &Key, cluster: &str, rebalance: &Value) {
    let named = brokers(rebalance);
    let is_leaving = text(rebalance, &["spec", "mode"]) == "remove-brokers";
    let sets: Vec<Arc<Value>> =
        strimzi::pod_sets(control.store, &place.namespace, cluster).cloned().collect();
    for set in sets {
        let had = strimzi::with_partitions(&set);
        let mut now = strimzi::members(&set);
        now.retain(|id| match (is_leaving, named.is_empty()) {
            (true, _) => had.contains(id) && !named.contains(id),
            (false, true) => true,
            (false, false) => had.contains(id) || named.contains(id),
        });
        if now != had {
            strimzi::place_partitions(control, &set, &now);
        }
    }
}
