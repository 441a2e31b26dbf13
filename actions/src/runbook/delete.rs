//! Plans the step `delete` of a runbook.

use super::plan::Planner;
use super::planned::PlannedStep;
use crate::catalogue::effect::{Diff, Effect};
use crate::catalogue::{PlanError, Result, replacement_warnings};
use cluster::views::{Pod, View};
use model::{EffectVerb, Formula, Kind, ObjectRef, Risk, Step};

impl Planner<'_> {
    pub(super) async fn delete(&mut self, object: &Formula) -> Result<PlannedStep> {
        let cluster = self.scope.context.cluster;
        let (seen, object) = self.scope.object(object).await?;
        let is_new = self.expected.get(&object).is_some_and(|expected| expected.is_new);
        if object.uid.is_none() && !is_new {
            return Err(PlanError::NotFound(format!("{} {} does not exist", object.kind, object.name)));
        }
        // Skip the dry run if an earlier step may remove what protects the object.
        let key = ObjectRef { uid: None, ..object.clone() };
        if self.can_dry_run && !self.expected.contains_key(&key) {
            cluster.try_delete(&object).await?;
        }
        // An object that the runbook creates itself has been counted already.
        if !seen.is_null() && !is_new {
            self.add_effect(&Effect::deletion(&object, &seen)).await?;
        }
        let pod = (object.kind == Kind::Pod).then(|| Pod::from(&seen));
        // A runbook's `delete` ignores disruption budgets, and its `delete_pod` respects them.
        let grace_period_seconds = pod.as_ref().map(Pod::grace_period_s);
        if pod.is_some_and(|pod| pod.is_live() && pod.controller().is_some()) {
            for warning in replacement_warnings(cluster, &seen, &mut self.impact.blast).await {
                self.impact.blast.add_serious_warning(warning);
                self.impact.risk = Risk::High;
            }
        }
        let diff = Diff::unshown(EffectVerb::Delete, &object)
            .of_workload(Effect::deletion(&object, &seen).workload());
        Ok(PlannedStep { diff, ..PlannedStep::new(Step::Delete { object, grace_period_seconds }) })
    }
}
