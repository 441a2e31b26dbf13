//! Simulates Karpenter. Each NodeClaim becomes a node of the practice cluster. For a NodePool with
//! `replicas`, Karpenter maintains this number of nodes.

use super::{delete, ensure, finalized, has_lasted, key, node, report, update};
use crate::controllers::{Control, Task, pod};
use crate::object::{self, is_deleting, list, number, text};
use crate::store::Key;
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) const POOLS: &str = "nodepools.karpenter.sh";
pub(super) const CLAIMS: &str = "nodeclaims.karpenter.sh";

const FINALIZER: &str = "karpenter.sh/termination";
const POOL: &str = "karpenter.sh/nodepool";

pub(super) fn pool(control: &mut Control<'_>, place: &Key, pool: &Arc<Value>) {
    let is_ours = |claim: &&Arc<Value>| text(claim, &["metadata", "labels", POOL]) == place.name;
    let mut claims: Vec<Arc<Value>> = control.store.list(CLAIMS, "").filter(is_ours).cloned().collect();
    let nodes = claims.iter().filter(|claim| claim["status"]["nodeName"].is_string()).count();
    claims.retain(|claim| !is_deleting(claim));
    // The practice cluster does not simulate pools without `replicas`, for which Karpenter adds
    // nodes when pods need them.
    if let Some(wanted) = number(pool, &["spec", "replicas"]).filter(|_| !is_deleting(pool)) {
        let wanted = wanted.max(0) as usize;
        for _ in claims.len()..wanted {
            let name = format!("{}-{}", place.name, object::random_suffix());
            let template = &pool["spec"]["template"]["spec"];
            let spec =
                json!({"nodeClassRef": template["nodeClassRef"], "requirements": template["requirements"]});
            ensure(
                control,
                &key(CLAIMS, "", &name),
                json!({"metadata": {"labels": {POOL: place.name}}, "spec": spec}),
            );
        }
        for claim in claims.iter().skip(wanted) {
            delete(control, &key(CLAIMS, "", object::name(claim)));
        }
    }
    let mut status = pool["status"].clone();
    status["nodes"] = json!(nodes);
    pod::set_condition(&mut status, "Ready", "True", "Ready", "The pool is valid", control.now);
    report(control, place, status);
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
    let mut status = json!({"nodeName": place.name, "providerID": format!("practice:///{}", place.name)});
    for condition in ["Launched", "Registered", "Initialized", "Ready"] {
        pod::set_condition(&mut status, condition, "True", condition, "", control.now);
    }
    report(control, place, status);
}
