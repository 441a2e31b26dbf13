//! The runner with its configuration.

use crate::identity;
use actions::catalogue::{Action, Catalogue, PlanContext, Premises};
use actions::policy::{Access, PolicyHandle};
use cluster::{Cluster, Clusters};
use ledger::Ledger;
use model::{Actor, Request, RoomId};
use prometheus_client::metrics::histogram::Histogram;
use sandbox::Sandbox;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct RunnerConfig {
    /// The name of the worker, unique for each process: `host-pid-random`.
    pub worker: String,
    /// Maximum number of active runs in this replica.
    /// A run that waits for a rollout or for a cluster is not active.
    pub concurrency: usize,
    /// A replica with this many runs, including waiting ones, starts only break-glass requests. It
    /// still continues runs that have started. Each run has a heartbeat and reads its cluster.
    pub max_runs: usize,
    /// A worker without a heartbeat for this long counts as dead.
    pub lease: Duration,
    /// How long a new container without a readiness probe must run before a change is verified.
    /// An undo also waits this long for the last pods, and for a copy of a deleted object.
    pub stable_for: Duration,
    /// How long to repeat the undo of a temporary change or a drill if the cluster refuses it.
    pub retry_refused_undo: Duration,
    /// How long a change that got no answer can still arrive.
    pub can_arrive_for: Duration,
}

#[derive(Clone)]
pub struct Runner {
    pub ledger: Ledger,
    pub clusters: Clusters,
    pub catalogue: Catalogue,
    /// The policy, which the runner needs to plan again (G3).
    pub policy: PolicyHandle,
    pub config: RunnerConfig,
    /// A metric: seconds that runs wait for a worker after they could start.
    pub starts: Histogram,
    /// Chat rooms, by the names that runbooks use, such as `#oncall`.
    pub rooms: BTreeMap<String, RoomId>,
    pub sandbox: Sandbox,
}

impl Runner {
    /// Returns the context in which a stored request is planned again, apart from other requests.
    /// `parameters` are those of its plan, because the request's own lack the text of attached files.
    pub(crate) fn plan_context<'a>(
        &'a self,
        action: &'static dyn Action,
        request: &'a Request,
        parameters: &'a Value,
        cluster: &'a Cluster,
        may_read: &'a (dyn Fn(&Access) -> Result<(), String> + Sync),
    ) -> PlanContext<'a> {
        PlanContext {
            action: action.name(),
            catalogue: &self.catalogue,
            risk: action.definition().risk,
            cluster,
            target: &request.ask.target,
            parameters,
            request: request.id,
            at: request.created_at,
            may_read,
            person: &request.ask.person,
            approved: None,
            corrects: &[],
            premises: Premises::default(),
            may_name_all: self.policy.current().allows_all_queries(),
            ledger: Some(&self.ledger),
        }
    }

    /// Returns the name of the person who owns an identity. Falls back to the identity itself.
    pub async fn name_of(&self, actor: &Actor) -> String {
        let policy = self.policy.current();
        match Box::pin(identity::who(&policy, &self.ledger, actor)).await {
            Ok(Some(who)) => who.person.to_string(),
            Ok(None) => actor.to_string(),
            Err(error) => {
                tracing::warn!(%error, %actor, "cannot look up a person's name; showing the identity");
                actor.to_string()
            }
        }
    }
}
