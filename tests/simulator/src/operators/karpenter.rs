//! Simulates Karpenter. Each NodeClaim becomes a node of the practice cluster. For a NodePool with
//! `replicas`, Karpenter maintains this number of nodes. With the annotation `autoscale`, it follows
//! the pods that select the pool.

use super::{delete, ensure, finalized, has_lasted, key, node, report, update};
use crate::controllers::{Control, Task, pod};
use crate::object::{self, is_deleting, list, number, text};
use crate::quantity;
use crate::store::Key;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

pub(super) const POOLS: &str = "nodepools.karpenter.sh";
pub(super) const CLAIMS: &str = "nodeclaims.karpenter.sh";

const FINALIZER: &str = "karpenter.sh/termination";
const POOL: &str = "karpenter.sh/nodepool";
const AUTOSCALE: &str = "practice.petrel.dev/autoscale";
/// The time between two looks at the pods of such a pool.
const PERIOD: Duration = Duration::from_secs(5);
const NODE_CORES: f64 = 16.0;

pub(super) fn pool(control: &mut Control<'_>, place: &Key, pool: &Arc<Value>) {
    let is_ours = |claim: &&Arc<Value>| text(claim, &["metadata", "labels", POOL]) == place.name;
    let mut claims: Vec<Arc<Value>> = control.store.list(CLAIMS, "").filter(is_ours).cloned().collect();
    let nodes = claims.iter().filter(|claim| claim["status"]["nodeName"].is_string()).count();
    claims.retain(|claim| !is_deleting(claim));
    if let Some(wanted) = number(pool, &["spec", "replicas"]).filter(|_| !is_deleting(pool)) {
        let wanted = wanted.max(0) as usize;
        (claims.len()..wanted).for_each(|_| order(control, pool));
        for claim in claims.iter().skip(wanted) {
            delete(control, &key(CLAIMS, "", object::name(claim)));
        }
    } else if object::annotation(pool, AUTOSCALE).is_some() && !is_deleting(pool) {
        control.work.after(PERIOD, Task::Operator(place.clone()), false);
        follow_pods(control, pool, &claims);
    }
    let mut status = pool["status"].clone();
    status["nodes"] = json!(nodes);
    pod::set_condition(&mut status, "Ready", "True", "Ready", "The pool is valid", control.now);
    report(control, place, status);
}

fn order(control: &mut Control<'_>, pool: &Value) {
    let (name, template) = (object::name(pool), &pool["spec"]["template"]["spec"]);
    let mut spec =
        json!({"nodeClassRef": template["nodeClassRef"], "requirements": template["requirements"]});
    if template["taints"].is_array() {
        spec["taints"] = template["taints"].clone();
    }
    let claim = key(CLAIMS, "", &format!("{name}-{}", object::random_suffix()));
    ensure(control, &claim, json!({"metadata": {"labels": {POOL: name}}, "spec": spec}));
}

/// Orders nodes for pending pods, within the limit of the CPU. Removes empty nodes, except for the last one.
fn follow_pods(control: &mut Control<'_>, pool: &Value, claims: &[Arc<Value>]) {
    let (mut pending, mut busy) = (0.0_f64, Vec::<String>::new());
    for one in control.store.list("pods", "") {
        if pod::is_active(one) && text(one, &["spec", "nodeSelector", POOL]) == object::name(pool) {
            match text(one, &["spec", "nodeName"]) {
                "" => pending += quantity::requests(one).0,
                node => busy.push(node.to_owned()),
            }
        }
    }
    let empty: Vec<&str> = claims
        .iter()
        .map(|claim| object::name(claim))
        .filter(|name| !busy.iter().any(|node| node == name))
        .collect();
    let limit = quantity::parse(&pool["spec"]["limits"]["cpu"])
        .map_or(usize::MAX, |cores| (cores / NODE_CORES) as usize);
    let wanted = (claims.len() - empty.len() + (pending / NODE_CORES).ceil() as usize).max(1);
    (claims.len()..wanted.min(limit)).for_each(|_| order(control, pool));
    for name in empty.into_iter().take(claims.len().saturating_sub(wanted)) {
        delete(control, &key(CLAIMS, "", name));
    }
}

pub(super) fn claim(control: &mut Control<'_>, place: &Key, claim: &Arc<Value>) {
    let pool = text(claim, &["metadata", "labels", POOL]).to_owned();
    control.work.notice(Task::Operator(key(POOLS, "", &pool)));
    if is_deleting(claim) {
        if has_lasted(control, place, text(claim, &["metadata", "deletionTimestamp"])) {
            delete(control, &key("nodes", "", text(claim, &["status", "nodeName"])));
            finalized(control, place, claim, FINALIZER);
        }
        return;
    }
    if list(claim, &["metadata", "finalizers"]).is_empty() {
        let mut new = (**claim).clone();
        new["metadata"]["finalizers"] = json!([FINALIZER]);
        return update(control, place, new);
    }
    if claim["status"]["nodeName"].is_string()
        || !has_lasted(control, place, text(claim, &["metadata", "creationTimestamp"]))
    {
        return;
    }
    let owner = json!({"apiVersion": claim["apiVersion"], "kind": "NodeClaim", "name": place.name, "uid": object::uid(claim), "blockOwnerDeletion": true});
    node(control, &place.name, json!({POOL: pool}), json!({}), Some(owner));
    let machine = key("nodes", "", &place.name);
    if let Some(new) = control.store.get_key(&machine).filter(|_| claim["spec"]["taints"].is_array()) {
        let mut tainted = (*new).clone();
        tainted["spec"]["taints"] = claim["spec"]["taints"].clone();
        update(control, &machine, tainted);
    }
    let mut status = json!({"nodeName": place.name, "providerID": format!("practice:///{}", place.name)});
    for condition in ["Launched", "Registered", "Initialized", "Ready"] {
        pod::set_condition(&mut status, condition, "True", condition, "", control.now);
    }
    report(control, place, status);
}
