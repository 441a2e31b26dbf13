//! How a worker reaches the cluster of its run: as whom, for how long, and what it has learned.

use super::outages::Outages;
use crate::identity;
use crate::runner::lease::RunLease;
use crate::runner::worker::Runner;
use cluster::{Cluster, ClusterError, KnownObject};
use model::{Claim, ObjectRef};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time to wait for a cluster that does not respond.
/// After that time, the run ends, so that the requester learns about the problem.
const MAX_CLUSTER_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct ClusterAccess<'a> {
    runner: &'a Runner,
    claim: &'a Claim,
    pub lease: &'a RunLease,
    /// The cluster, which Petrel calls with its own account. See [`ClusterAccess::as_requester`].
    pub cluster: Cluster,
    /// True after the undo steps have begun.
    pub is_undoing: bool,
    /// True if verification or the undo gave up because the cluster did not respond. During the
    /// undo, reads then get no retries until one has succeeded.
    pub has_lost_cluster: AtomicBool,
    /// True if verification could not check an autoscaler, because the metrics API was down.
    pub has_skipped_scaling_check: AtomicBool,
    pub outages: Outages,
    known_objects: Mutex<BTreeMap<ObjectRef, KnownObject>>,
}

impl<'a> ClusterAccess<'a> {
    pub fn new(runner: &'a Runner, lease: &'a RunLease, claim: &'a Claim, cluster: Cluster) -> Self {
        ClusterAccess {
            runner,
            claim,
            lease,
            cluster,
            is_undoing: false,
            has_lost_cluster: AtomicBool::new(false),
            has_skipped_scaling_check: AtomicBool::new(false),
            outages: Outages::new(runner.ledger.clock().clone(), runner.config.retry_refused_undo),
            known_objects: Mutex::default(),
        }
    }

    /// Returns a client with the requester's permissions, for planning and making changes.
    /// Reading back, verification and undo use Petrel's own account instead. They must work even if
    /// the requester has lost a permission.
    pub fn as_requester(&self) -> Result<Cluster, ClusterError> {
        self.as_requester_in(&self.cluster)
    }

    pub fn as_requester_in(&self, cluster: &Cluster) -> Result<Cluster, ClusterError> {
        identity::cluster_for(&self.claim.request.ask.person, &self.runner.policy.current(), cluster)
    }

    /// Returns the cluster with this name, or the cluster of the target.
    pub fn named_or_own(&self, name: Option<&str>) -> Result<Cluster, ClusterError> {
        name.map_or_else(|| Ok(self.cluster.clone()), |name| self.runner.clusters.get(name))
    }

    /// Returns true if the configuration has got another connection to the cluster.
    pub fn is_replaced(&self) -> bool {
        self.runner.clusters.get(self.cluster.name()).is_ok_and(|current| !current.is_same(&self.cluster))
    }

    /// Reads or changes what this worker has learned about an object.
    pub fn with_known<T>(&self, object: &ObjectRef, work: impl FnOnce(&mut KnownObject) -> T) -> T {
        let mut known = self.known_objects.lock().unwrap_or_else(PoisonError::into_inner);
        work(known.entry(ObjectRef { uid: None, ..object.clone() }).or_default())
    }

    /// Returns how long to wait for a cluster that does not respond. Normally this is the plan's
    /// time limit for verification, but at most [`MAX_CLUSTER_TIMEOUT`].
    pub fn timeout(&self) -> Duration {
        if self.must_undo() {
            return ledger::GIVE_BACK_WITHIN.unsigned_abs();
        }
        self.claim.plan.verification_timeout().unsigned_abs().min(MAX_CLUSTER_TIMEOUT)
    }

    /// Returns how long a change that got no answer can still arrive.
    pub fn can_arrive_for(&self) -> Duration {
        self.runner.config.can_arrive_for
    }

    /// Returns true while the run undoes a temporary change or a drill. That undo is required (G6).
    pub fn must_undo(&self) -> bool {
        self.is_undoing && self.claim.plan.is_short_lived()
    }

    /// Returns true if the changes of this run are meant to stay.
    pub fn is_lasting(&self) -> bool {
        !self.is_undoing && !self.claim.plan.is_short_lived()
    }

    /// Returns true if a call that has been failing since `began` should be retried. The undo of a
    /// temporary change or a drill also retries calls that the cluster refused, for a limited time.
    pub fn may_retry(&self, error: &ClusterError, began: Instant) -> bool {
        self.outages.is_part_of_outage(error) || self.must_undo() && self.outages.is_new_refusal(error, began)
    }
}
