//! What the status of a workload says about its pods. Other modules ask these questions instead of
//! comparing its counters.

use super::{Readiness, rollout};
use crate::views::{StatusCondition, Workload};

impl Workload {
    /// Returns how far the rollout has come, by the status alone.
    pub fn readiness(&self) -> Readiness {
        rollout::by_status(self, None)
    }

    /// Returns true if some pods have an earlier template.
    pub fn has_old_pods(&self) -> bool {
        self.status.updated < self.status.replicas
    }

    /// Returns true if the workload has pods, and all of them have the present template.
    pub fn has_only_new_pods(&self) -> bool {
        self.status.updated > 0 && !self.has_old_pods()
    }

    pub fn has_ready_pod(&self) -> bool {
        self.status.ready > 0
    }

    pub fn lacks_ready_pods(&self) -> bool {
        self.status.ready < self.replicas()
    }

    /// Returns true if all pods have the present template, and at least one is ready.
    pub fn serves_its_release(&self) -> bool {
        !self.has_old_pods() && self.has_ready_pod()
    }

    /// Returns true if all pods have the present template, and are ready. One in ten may be missing,
    /// because nodes come and go.
    pub fn is_mostly_ready(&self) -> bool {
        let wanted = self.replicas();
        self.is_observed() && !self.has_old_pods() && self.status.ready >= wanted - wanted / 10
    }

    /// Returns the condition that says that the rollout has exceeded its progress deadline.
    pub fn exceeded_deadline(&self) -> Option<&StatusCondition> {
        self.condition("Progressing").filter(|one| one.reason.as_deref() == Some("ProgressDeadlineExceeded"))
    }
}
