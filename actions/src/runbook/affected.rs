//! Finds the pods that the steps of a runbook affect.

use super::change::FieldChange;
use super::plan::Planner;
use crate::catalogue::PlanError;
use crate::cluster::ClusterError;
use crate::objects::{WORKLOADS, controller, is_live, pods_of, text};
use ledger::ObjectRef;
use serde_json::Value;

/// Maximum number of pods that Petrel reads in a namespace.
const MAX_PODS: u32 = 5_000;

impl Planner<'_> {
    /// Counts the pods that a `set` step affects.
    pub async fn count_changed(
        &mut self,
        object: &ObjectRef,
        seen: &Value,
        changes: &[FieldChange],
    ) -> Result<(), PlanError> {
        if object.kind == "Pod" {
            return self.count_all(object, seen).await;
        }
        if !WORKLOADS.contains(&object.kind.as_str()) {
            return Ok(());
        }
        for change in changes {
            match (change.prior().0.as_str(), change.numbers()) {
                ("spec.replicas", Some((from, to))) => {
                    let named = ObjectRef { uid: None, ..object.clone() };
                    self.impact.replicas.entry(named).or_insert((from, to)).1 = to;
                }
                (field, _) if field.starts_with("spec.template") => {
                    return self.count_all(object, seen).await;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Counts a pod as affected, or all pods of a workload.
    pub async fn count_all(&mut self, object: &ObjectRef, seen: &Value) -> Result<(), PlanError> {
        let uid = |pod: &Value| text(pod, "/metadata/uid");
        if object.kind == "Pod" {
            if !self.impact.of.contains(&uid(seen)) {
                let beside = self.pods_beside(object, seen).await?;
                self.impact.of.extend(beside);
                self.impact.of.insert(uid(seen));
            }
            self.impact.pods.insert(uid(seen));
            return Ok(());
        }
        match pods_of(self.scope.context.cluster, object, seen).await {
            Ok(pods) => {
                self.impact.of.extend(pods.iter().map(uid));
                self.impact.pods.extend(pods.iter().map(uid));
            }
            Err(ClusterError::Forbidden { message }) => {
                let (kind, name) = (&object.kind, &object.name);
                self.blast.notes.push(format!("the pods of {kind} {name} cannot be counted: {message}"));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Returns the uids of all pods with the same controller as this pod.
    async fn pods_beside(&mut self, pod: &ObjectRef, seen: &Value) -> Result<Vec<String>, PlanError> {
        let owner = |pod: &Value| controller(pod).map(|owner| text(owner, "/uid"));
        let Some(wanted) = owner(seen) else { return Ok(Vec::new()) };
        if !self.impact.owned.contains_key(&pod.namespace) {
            let namespace = pod.namespace.as_deref();
            let listed =
                self.scope.context.cluster.list_readable("pods", "v1", "Pod", namespace, MAX_PODS).await?;
            self.blast.notes.extend(listed.unknown);
            let live = listed.items.iter().filter(|pod| is_live(pod));
            let owned = live.filter_map(|pod| Some((owner(pod)?, text(pod, "/metadata/uid")))).collect();
            self.impact.owned.insert(pod.namespace.clone(), owned);
        }
        let owned = &self.impact.owned[&pod.namespace];
        Ok(owned.iter().filter(|(owner, _)| *owner == wanted).map(|(_, uid)| uid.clone()).collect())
    }
}
