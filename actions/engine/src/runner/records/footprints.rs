//! Compares objects with the run's [`Footprint`]s in them, to detect changes by others (G7).
//! Each write stores the footprint up to that write in the record of its step. Does no I/O.

use super::effect::{self, Intent, StepOutcome};
use super::failure::Failure;
use super::history::History;
use cluster::footprint::{
    AppliedFields, Comparison, FieldPath, Footprint, Foreign, changed_by, writes_template,
};
use cluster::objects::{RESTARTED_AT, RolloutControls};
use cluster::{gitops, readiness};
use ledger::RequestView;
use model::{Keys, ObjectRef, RequestId, Step, StepRecord, StepState, WORKLOADS};
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Copy)]
pub(crate) struct Footprints<'a> {
    pub history: History<'a>,
    pub keys: &'a Keys,
    pub request: RequestId,
    pub is_undoing: bool,
}

/// Returns the written fields of an object that `apply` owned before the run.
pub(crate) fn applied_before(history: History<'_>, object: &ObjectRef) -> AppliedFields {
    let intended = |record: &StepRecord| Intent::deserialize(&record.intent).ok()?.footprint;
    history.changes_of(object).find_map(intended).map(|footprint| footprint.applied).unwrap_or_default()
}

/// Returns the fields of an object that `apply` owned before an ended request changed or removed them.
pub(crate) fn applied_before_request(ended: &RequestView, object: &ObjectRef) -> AppliedFields {
    let is_own = |record: &&StepRecord| {
        let step = ended.request.plan.step(record.phase, record.index);
        step.and_then(Step::object).is_some_and(|own| own.is_same(object))
    };
    let footprint = ended.steps.iter().filter(is_own).find_map(|record| StepOutcome::of(record)?.footprint);
    footprint.map(|footprint| footprint.applied).unwrap_or_default()
}

impl Footprints<'_> {
    /// Returns the run's footprint in an object, or `None` if the run has not written to it.
    pub fn of(self, object: &ObjectRef, live: &Value) -> Option<Footprint> {
        self.history.changes_of(object).find_map(|record| self.after(record, live))
    }

    /// Returns the footprint after a step, or `None` if the step has written nothing.
    pub fn after(self, record: &StepRecord, live: &Value) -> Option<Footprint> {
        if record.state == StepState::Done {
            return StepOutcome::of(record)?.footprint;
        }
        let Intent { key, footprint, .. } = Intent::deserialize(&record.intent).ok()?;
        match self.history.step_of(record) {
            // A write to a subresource leaves no key, so only its values can show it.
            Step::Subresource { .. } => footprint,
            _ if effect::has_key(live, &key) => Some(footprint?.settled(self.keys, live, record.intended_at)),
            _ => None,
        }
    }

    /// Returns the footprint to which a step adds its write, or `None` if it writes no fields.
    pub fn before(self, step: &Step, live: Option<&Value>) -> Option<Footprint> {
        match step {
            Step::Patch { object, .. } | Step::Subresource { object, .. } => {
                let live = live?;
                Some(self.of(object, live).unwrap_or_else(|| self.inherited(step, live)))
            }
            Step::Create { .. } => Some(Footprint::new(self.request)),
            _ => None,
        }
    }

    /// Returns the footprint before the run's first write of an object. It has the fields of earlier
    /// requests that the run's undo restores.
    fn inherited(self, step: &Step, live: &Value) -> Footprint {
        let plan = self.history.plan;
        let own = plan.own_undo();
        let inherited = plan.undo.iter().filter(|undo| undo.has_same_target(step) && !own.contains(undo));
        inherited.fold(Footprint::new(self.request), |footprint, undo| {
            footprint.with_inherited(self.keys, undo, live)
        })
    }

    /// Compares the object of an undo step with the run's footprint, if there is one. A lasting
    /// change of a pod template also stays if somebody has halted its rollout.
    pub fn compare_for_undo(self, undo: &Step, live: &Value) -> Option<Comparison> {
        let object = undo.object()?;
        let mut written = self.of(object, live)?;
        // The layers have replaced the planned step, and left the fields of other requests out.
        if is_computed(self.history.plan, undo) {
            let changed = changed_by(undo, live);
            written = written.only(|path| changed.iter().any(|one| one.overlaps(path)));
        }
        let comparison = written.compare_for_undo(self.keys, undo, live);
        let left =
            self.history.changes_of(object).next().and_then(|record| StepOutcome::of(record)?.controls);
        let halt = RolloutControls::of(live).zip(left).and_then(|(now, left)| now.halted_since(left));
        Some(match (comparison, halt) {
            (Comparison::Intact, Some(setting))
                if writes_template(undo) && !self.history.plan.is_short_lived() =>
            {
                Comparison::Foreign(Foreign::at(vec![FieldPath::of(setting)], live, true))
            }
            (comparison, _) => comparison,
        })
    }

    /// Returns why a patch must not be sent: it would overwrite a value that nobody has approved.
    pub fn why_step_overwrites(self, step: &Step, live: &Value) -> Option<Failure> {
        let Step::Patch { object, .. } = step else { return None };
        // Without a uid, the object did not exist when the approver saw the plan.
        let mut undo = self.history.plan.own_undo();
        undo.retain(|undo| object.uid.is_some() && undo.has_same_target(step));
        let written = self.of(object, live).unwrap_or_else(|| Footprint::new(self.request));
        let fields = written.in_the_way_of(self.keys, step, &undo, live)?;
        Some(Failure::WouldOverwrite { object: object_name(step), fields })
    }

    /// Returns the tool, such as Argo CD, that has overwritten this run's last change of an object.
    /// Returns `None` for a drill, where overwriting the fault counts as a repair.
    pub fn reverted_by(self, object: &ObjectRef, seen: &Value) -> Option<&'static str> {
        let is_kept = self.history.plan.is_drill() || self.of(object, seen)?.is_as_written(self.keys, seen);
        gitops::reverted_by(
            self.history.step_of(self.history.changes_of(object).next().filter(|_| !is_kept)?),
            seen,
        )
    }

    /// Returns the fields with which somebody else has taken back the run's change of a workload, or
    /// has overwritten it in the pod template. The rollout then says nothing about that change.
    /// Another restart also replaces all pods, so it does not count.
    pub fn overwritten(self, object: &ObjectRef, seen: &Value) -> Option<Foreign> {
        let keys = self.keys;
        let written =
            self.of(object, seen).filter(|_| self.checks_for_interference() && is_workload(object))?;
        let spec = written.clone().only(|path| path.is_in("/spec"));
        let template = spec.clone().only(|path| path.is_in("/spec/template"));
        let fields = (spec.reverted(keys, seen))
            .or_else(|| template.reverted(keys, seen))
            .or_else(|| template.only(|path| !path.has_name(RESTARTED_AT)).rewritten(keys, seen))?;
        Some(Foreign { may_remain: fields.may_remain || written.is_present_in(keys, seen), ..fields })
    }

    /// Returns true if verification must fail when somebody else overwrites or halts the rollout.
    pub fn checks_for_interference(self) -> bool {
        !self.is_undoing && !self.history.plan.is_drill()
    }

    /// Returns true if a restarted reader of a ConfigMap is gone or being deleted. It needs no
    /// restart then, and says nothing about the new values.
    pub fn is_deleted_reader(self, object: &ObjectRef, seen: Option<&Value>) -> bool {
        self.history.plan.flow.restarts_readers
            && is_workload(object)
            && seen.is_none_or(readiness::is_terminating)
    }
}

fn is_computed(plan: &model::Plan, undo: &Step) -> bool {
    let is_plain_patch = matches!(undo, Step::Patch { kind, .. } if *kind != model::PatchKind::Json);
    plan.has_layers() && is_plain_patch && !plan.undo.contains(undo)
}

fn is_workload(object: &ObjectRef) -> bool {
    WORKLOADS.contains(&object.kind)
}

/// Returns the kind and the name of a step's object, such as `Deployment checkout`.
pub(crate) fn object_name(step: &Step) -> String {
    step.object().map(|object| format!("{} {}", object.kind, object.name)).unwrap_or_default()
}
