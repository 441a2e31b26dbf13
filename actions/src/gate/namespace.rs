//! Removes the namespace from a request for a cluster-scoped target, such as a Node. Otherwise the
//! requester could choose which namespace the policy checks.

use super::Gate;
use super::plan::{PLAN_DEADLINE, PlannedRequest, Unplanned};
use crate::catalogue;
use crate::policy::{Policy, Principal};
use jiff::Timestamp;
use ledger::{Ask, RequestId};
use serde_json::Value;

impl Gate {
    /// Like [`Gate::plan`], but removes the namespace of the request if its target has none.
    pub(super) async fn plan_with_correct_namespace(
        &self,
        id: RequestId,
        ask: &mut Ask,
        full_parameters: &Value,
        who: &Principal,
        policy: &Policy,
        now: Timestamp,
    ) -> Result<PlannedRequest, Unplanned> {
        match self.is_namespaced(ask, who, policy, now).await {
            Some(false) => ask.target.namespace = None,
            Some(true) if ask.target.namespace.is_none() => {
                let (kind, name) = (&ask.target.kind, &ask.target.name);
                return Err(Unplanned::no_plan(format!("add the namespace of {kind} {name} with -n")));
            }
            _ => {}
        }
        let planned = self.plan(id, ask, full_parameters, who, policy, now).await?;
        if planned.plan.target.namespace.is_some() || ask.target.namespace.is_none() {
            return Ok(planned);
        }
        // Only planning has revealed that the target is cluster-scoped.
        // Plan again without the namespace, so that no check sees it.
        ask.target.namespace = None;
        self.plan(id, ask, full_parameters, who, policy, now).await
    }

    /// Returns whether the target of a runbook has a namespace. Reads only the cluster's kinds.
    /// Returns `None` for other actions, and if the cluster is hidden or does not respond.
    async fn is_namespaced(
        &self,
        ask: &Ask,
        who: &Principal,
        policy: &Policy,
        now: Timestamp,
    ) -> Option<bool> {
        let kind = &catalogue::action(&ask.action)?.runbook()?.kind;
        let cluster = self.clusters.get(&ask.target.cluster).ok()?;
        if policy.hides(who, &ask.target.cluster, cluster.labels(), now) {
            return None;
        }
        let found = tokio::time::timeout(PLAN_DEADLINE, cluster.kind_of(kind)).await.ok()?.ok()?;
        Some(found.namespaced)
    }
}
