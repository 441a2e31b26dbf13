//! Plans the `set` steps of a runbook, which change fields of one object.

use super::call::overlap;
use super::change;
use super::change::FieldChange;
use super::plan::{ExpectedObject, Planner};
use super::planned::{PlannedStep, Undo};
use super::value::RESERVED_KEY_ERROR;
use crate::catalogue::effect::{Diff, Effect};
use crate::catalogue::{LiveTarget, PlanError, Result};
use cluster::footprint::with_missing_maps;
use cluster::objects::{SideEffect, side_effects};
use model::{Condition, Formula, Kind, ObjectRef, PatchKind, Step, Target, WORKLOADS, has_placeholder};
use serde_json::{Value, json};

impl Planner<'_> {
    /// Plans a `set` step: `set(pool.spec.replicas: 5, pool.spec.roles: ["broker"])`.
    pub async fn plan_set(&mut self, fields: &[(Formula, Formula)]) -> Result<Vec<PlannedStep>> {
        let Some((first, _)) = fields.first() else { return Ok(Vec::new()) };
        let (live, object) = self.scope.object(split_path(first).0).await?;
        let assignments = self.assignments(fields).await?;
        let key = ObjectRef { uid: None, ..object.clone() };
        // Accept a missing object after a wait, because it may exist by then.
        if live.is_null() && self.can_dry_run && !self.expected.contains_key(&key) {
            return Err(PlanError::NotFound(format!("{} {} does not exist", object.kind, object.name)));
        }
        let expected = self.expected.entry(key).or_insert_with(|| ExpectedObject {
            value: live.clone(),
            is_new: false,
            changes: Vec::new(),
        });
        let can_dry_run = self.can_dry_run && expected.changes.is_empty() && !expected.is_new;
        let before = expected.value.clone();
        let mut changes = expected.apply(assignments)?;
        let effects = side_effects(&object, &before, &expected.value).map_err(PlanError::Invalid)?;
        let implied = effects.into_iter().map(|SideEffect { keys, new }| Assignment {
            path: first,
            keys: keys.into_iter().map(Value::from).collect(),
            new,
        });
        for mut change in expected.apply(implied.collect())? {
            change.is_side_effect = true;
            changes.push(change);
        }
        let (is_new, after) = (expected.is_new, expected.value.clone());
        let (cluster, namespace) = (self.scope.context.target.cluster.clone(), object.namespace.clone());
        let target =
            Target { cluster, namespace, kind: object.kind.clone(), name: object.name.clone(), uid: None };
        // The step can run hours after its planning, and must not build on an outdated value.
        for (change, (path, new)) in changes.iter_mut().zip(fields) {
            let is_computed_from_field = new != path && new.contains(path);
            let is_ours = change.is_ours || self.is_written_by_action(&change.prior().0, &target);
            change.needs_old_value = is_computed_from_field && !is_ours && !self.is_cleanup;
        }
        let steps = change::steps(&object, &changes)?;
        let is_json = matches!(steps[0], Step::Patch { kind: PatchKind::Json, .. });
        let is_unchanged = |one: &&FieldChange| !one.changes_something() || is_json && one.removes_nothing();
        // This would restore a value, but approvers would see no change.
        let mut unchanged = changes.iter().filter(is_unchanged).map(|one| one.prior().0);
        if let Some(field) = unchanged.find(|field| self.is_written_by_action(field, &target)) {
            let why = format!(
                "set(…) cannot see what an earlier step changes in {field}; use set(…) for both steps"
            );
            return Err(PlanError::Invalid(why));
        }
        // Earlier steps may have changed what reveals an old value as a secret.
        let states = if before == live { vec![&live, &after] } else { vec![&live, &before, &after] };
        if let Some(change) =
            changes.iter().find(|one| states.iter().any(|state| one.would_show_secret(state)))
        {
            let why =
                format!("the plan would show a secret in {}; move it to a Secret first", change.prior().0);
            return Err(PlanError::Invalid(why));
        }
        if !is_new && object.kind == Kind::Service && object.api_version == "v1" {
            self.check_selector(&object, &before["spec"]["selector"], &after["spec"]["selector"]).await?;
        }
        // The step changes the object, even if it only appears during an earlier wait.
        let before = if before.is_null() { json!({}) } else { before };
        let effect = Effect { object: object.clone(), before, after };
        self.add_effect(&effect).await?;
        if can_dry_run {
            self.dry_run_patches(&steps, &live).await?;
        }
        let mut planned: Vec<PlannedStep> = steps.into_iter().map(PlannedStep::new).collect();
        let secrets = crate::secrets::read(self.scope.context.cluster, &[&live]).await;
        // Show the diff only at the first step. The other steps change the object's subresources.
        planned[0].diff = Diff::from_iter(changes.iter().map(|change| change.diff(&object, &secrets)))
            .of_workload(effect.workload());
        planned.iter_mut().for_each(|one| one.acts = changes.iter().any(FieldChange::changes_something));
        if !is_new {
            planned[0].undo = Undo::Fields(object, changes);
        }
        Ok(planned)
    }

    /// Returns a check of each rollout that the `set` steps of a block start, unless a later step
    /// checks it. The checks end the block, because new pods can need its later steps.
    pub fn rollout_checks(&self, block: &[PlannedStep]) -> Vec<PlannedStep> {
        let mut unchecked: Vec<&ObjectRef> = Vec::new();
        for one in block.iter().filter(|_| !self.is_cleanup) {
            unchecked.retain(|&workload| match &one.step {
                Step::Delete { object, .. } => !object.is_same(workload),
                Step::Wait { conditions, .. } => !conditions.iter().any(
                    |condition| matches!(condition, Condition::RolloutComplete { object } if object.is_same(workload)),
                ),
                _ => true,
            });
            if let Undo::Fields(object, changes) = &one.undo
                && WORKLOADS.contains(&object.kind)
                && changes
                    .iter()
                    .any(|change| change.changes_something() && overlap(&change.prior().0, "spec.template"))
                && !unchecked.contains(&object)
            {
                unchecked.push(object);
            }
        }
        unchecked.into_iter().filter_map(|object| self.rollout_check(object)).collect()
    }

    /// Returns `None` if the runbook leaves the workload paused, or with `OnDelete` updates.
    fn rollout_check(&self, object: &ObjectRef) -> Option<PlannedStep> {
        let (expected, cluster) =
            (self.expected.get(&ObjectRef { uid: None, ..object.clone() })?, self.scope.context.cluster);
        let target = Target::new(
            &self.scope.context.target.cluster,
            object.namespace.as_deref(),
            &object.kind,
            &object.name,
        );
        if self.is_written_by_action("spec.paused", &target) {
            return None;
        }
        LiveTarget::new(cluster, object.clone(), expected.value.clone(), target)
            .rollout_check()
            .map(PlannedStep::new)
    }

    /// Evaluates the paths and the values of a `set` step.
    async fn assignments<'f>(&mut self, fields: &'f [(Formula, Formula)]) -> Result<Vec<Assignment<'f>>> {
        let mut assignments = Vec::new();
        for (path, new) in fields {
            let mut keys = Vec::new();
            for key in split_path(path).1 {
                keys.push(self.scope.open(key).await?);
            }
            if keys.is_empty() {
                return Err(PlanError::Invalid(format!("{path} is not a field")));
            }
            assignments.push(Assignment { path, keys, new: self.step_value(new).await? });
        }
        Ok(assignments)
    }

    /// Lets the API server test the patches whose values are all known.
    async fn dry_run_patches(&self, steps: &[Step], live: &Value) -> Result<()> {
        for step in steps {
            if let Step::Patch { object, kind, body } = step
                && !has_placeholder(body)
            {
                let body = if *kind == PatchKind::Json { &with_missing_maps(body, live) } else { body };
                self.scope.context.cluster.try_patch(object, *kind, body).await?;
            }
        }
        Ok(())
    }
}

/// One field of a `set` step, and its new value.
struct Assignment<'a> {
    /// The path as the runbook writes it, for error messages.
    path: &'a Formula,
    keys: Vec<Value>,
    new: Value,
}

impl ExpectedObject {
    /// Sets the fields of the expected object, and returns the changes.
    fn apply(&mut self, assignments: Vec<Assignment<'_>>) -> Result<Vec<FieldChange>> {
        let mut changes = Vec::new();
        for Assignment { path, keys, new } in assignments {
            let change = FieldChange::apply(&mut self.value, &keys, new);
            let mut change = change.map_err(|why| PlanError::Invalid(format!("{path}: {why}")))?;
            change.is_ours = self.is_new || self.changes.iter().any(|known| known.is_same_field(&change));
            if !change.is_ours && change.old.as_ref().is_some_and(has_placeholder) {
                return Err(PlanError::Invalid(format!("{path}: {RESERVED_KEY_ERROR}")));
            }
            self.changes.push(change.clone());
            changes.push(change);
        }
        Ok(changes)
    }
}

/// Splits a path such as `pool.spec.replicas` into the variable `pool` and its keys.
fn split_path(path: &Formula) -> (&Formula, Vec<&Formula>) {
    let (mut at, mut keys) = (path, Vec::new());
    while let Formula::Field(from, key) = at {
        keys.push(&**key);
        at = from;
    }
    keys.reverse();
    (at, keys)
}
