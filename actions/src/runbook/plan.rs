//! Plans a runbook: reads the target, evaluates formulas, and converts statements to steps.
//! Planning changes nothing in the cluster.

use super::change::FieldChange;
use super::impact::Impact;
use super::planned::{PlannedStep, Undo, assemble};
use super::scope::{Binding, VariableScope, reference_of};
use super::secret::MaskedValue;
use super::{Precondition, Runbook, Statement, change};
use crate::catalogue::{Definition, Kind, PlanContext, PlanError, Result, chosen, counted, loss};
use crate::cluster::{ClusterError, Verb};
use crate::objects::text;
use crate::shorten::cut;
use futures::future::BoxFuture;
use ledger::{
    BlastRadius, Condition, Flow, Formula, ObjectRef, Plan, Risk, Step, Target, UndoWhen, Verify,
    has_placeholder, no_value, placeholder,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum duration of one step in seconds: half a year.
const MAX_STEP_S: f64 = 183.0 * 86_400.0;
const MAX_STEPS: usize = 2_000;
/// How many seconds the runner waits for a cluster that does not respond.
const UNREACHABLE_TIMEOUT_S: u32 = 300;

/// The expected state of an object after the steps that are already planned.
#[derive(Clone)]
pub struct ExpectedObject {
    /// The expected object. Values that are not known yet are placeholders.
    pub value: Value,
    /// True if the run itself creates the object.
    pub is_new: bool,
    pub changes: Vec<FieldChange>,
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

/// One field of a `set` step, and its new value.
struct Assignment<'a> {
    /// The path as the runbook writes it, for error messages.
    path: &'a Formula,
    keys: Vec<Value>,
    new: Value,
}

pub struct Planner<'a> {
    pub runbook: &'a Runbook,
    pub scope: VariableScope<'a>,
    /// The expected state of objects after the steps planned so far, by references without uid.
    pub expected: BTreeMap<ObjectRef, ExpectedObject>,
    /// True if the API server can test the next change with a dry run.
    /// After a wait, the state of the cluster is unknown.
    /// In a `for each`, only the changes of the first item are tested.
    pub can_dry_run: bool,
    pub blast: BlastRadius,
    pub impact: Impact,
    /// Names of the step results that later steps can use.
    pub answers: BTreeSet<String>,
    may_fail: u32,
}

pub async fn plan(runbook: &Runbook, definition: &Definition, context: PlanContext<'_>) -> Result<Plan> {
    let mut planner = Planner {
        runbook,
        scope: VariableScope::new(context),
        expected: BTreeMap::new(),
        can_dry_run: true,
        blast: BlastRadius::default(),
        impact: Impact::default(),
        answers: BTreeSet::new(),
        may_fail: 0,
    };
    planner.bind_parameters(definition);
    let target = planner.bind_target().await?;
    planner.check_preconditions().await?;
    let mut planned = planner.plan_statements(&runbook.steps).await?;
    if !planned.iter().any(|one| one.acts) {
        return Err(PlanError::Nothing("the runbook would change nothing".into()));
    }
    if let Some(time) = &runbook.lasts {
        loss::check_temporary(&planner.blast).map_err(PlanError::Invalid)?;
        let condition = Condition::Live { until: None, fails: None, show: None };
        planned.push(PlannedStep::new(wait_step(condition, planner.seconds(time).await?)));
    }
    let undo = match (&runbook.lasts, runbook.undo_on_failure) {
        (Some(_), _) => UndoWhen::Always,
        (None, true) => UndoWhen::AfterFailure,
        (None, false) => UndoWhen::Asked,
    };
    let assembled = assemble(planned, &target).map_err(PlanError::Invalid)?;
    let mut blast = planner.blast;
    planner.impact.add_to(&mut blast);
    if blast.pods == 0 && !runbook.many {
        blast.facts.push(counted(&target.kind, 1));
    }
    blast.facts.extend(assembled.facts);
    let risk = if blast.approval_reason.is_some() { Risk::High } else { runbook.risk };
    Ok(Plan {
        action: runbook.name.clone(),
        parameters: context.parameters.clone(),
        summary: summary(&runbook.about, &target.name, &definition.choices(context.parameters)),
        target,
        // Leave the resourceVersion empty, so that the runner always plans again before the first
        // step (G3). The target's version would not cover the other objects and queries that a
        // runbook reads.
        resource_version: String::new(),
        steps: assembled.steps,
        diff: assembled.diff,
        blast,
        risk,
        prior: assembled.prior,
        undo: assembled.undo,
        flow: Flow {
            undo,
            items: assembled.items,
            may_fail: planner.may_fail,
            reads: planner.scope.reads,
            each: false,
        },
        verify: Verify { conditions: Vec::new(), within_s: UNREACHABLE_TIMEOUT_S },
    })
}

/// Returns a summary of at most 100 characters.
/// Example: `Add brokers to a Kafka node pool: events (add 2)`.
fn summary(about: &str, target: &str, choices: &str) -> String {
    let choices = if choices.is_empty() { String::new() } else { format!(" ({choices})") };
    // Shorten the description first, so that the summary always shows the target.
    cut(&format!("{}: {target}{choices}", cut(about, 72)), 100)
}

impl Planner<'_> {
    fn bind_parameters(&mut self, definition: &Definition) {
        for (declared, parameter) in self.runbook.parameters.iter().zip(definition.parameters) {
            let given = &self.scope.context.parameters[parameter.key()];
            let value = match &parameter.kind {
                Kind::Switch => (*given == true).into(),
                Kind::Duration(_) if parameter.key().ends_with("_ms") => {
                    json!(given.as_f64().unwrap_or_default() / 1000.0)
                }
                _ => given.clone(),
            };
            self.scope.bind(&declared.name, Binding::Value(MaskedValue::open(value)));
        }
    }

    /// Reads the target and binds its variable.
    /// Returns the target, with its uid if it is a single object.
    async fn bind_target(&mut self) -> Result<Target> {
        let (asked, cluster) = (self.scope.context.target, self.scope.context.cluster);
        // Require a namespace. Without one, a selector would find objects in all namespaces.
        if asked.namespace.is_none() && cluster.kind_of(&self.runbook.kind).await?.namespaced {
            let why = format!("add the namespace of {} {} with -n", asked.kind, asked.name);
            return Err(PlanError::Invalid(why));
        }
        let object =
            self.scope.named(&self.runbook.kind, asked.name.clone(), asked.namespace.clone()).await?;
        let asked = Target { namespace: object.namespace.clone(), ..asked.clone() };
        if self.runbook.many {
            let all = chosen(cluster, &object).await?;
            self.blast.facts.push(counted(&object.kind, all.len()));
            let named: Vec<ObjectRef> = all.iter().map(reference_of).collect();
            self.scope.bind(&self.runbook.target, Binding::Objects(all.into_iter().zip(named).collect()));
            return Ok(asked);
        }
        let seen = cluster.get(&object).await?;
        let target = Target { uid: Some(text(&seen, "/metadata/uid")), ..asked };
        let object = ObjectRef { uid: target.uid.clone(), ..object };
        self.scope.bind(&self.runbook.target, Binding::Object(seen, object));
        Ok(target)
    }

    async fn check_preconditions(&mut self) -> Result<()> {
        for precondition in &self.runbook.before {
            match precondition {
                Precondition::Let(name, formula) => {
                    let bound = self.scope.bound(formula).await?;
                    self.scope.bind(name, bound);
                }
                Precondition::When(formula, why) => {
                    if !self.is_true(formula).await? {
                        let why = why.clone().unwrap_or_else(|| {
                            format!("a precondition of the runbook is not met: {formula}")
                        });
                        return Err(PlanError::Invalid(why));
                    }
                }
            }
        }
        Ok(())
    }

    async fn is_true(&mut self, formula: &Formula) -> Result<bool> {
        let value = self.scope.value(formula).await?;
        value.as_bool().ok_or_else(|| PlanError::Invalid(format!("{formula} is neither true nor false")))
    }

    fn plan_statements<'s>(
        &'s mut self,
        statements: &'s [Statement],
    ) -> BoxFuture<'s, Result<Vec<PlannedStep>>> {
        Box::pin(async move {
            let mut planned = Vec::new();
            for statement in statements {
                match statement {
                    Statement::Let(name, formula) => {
                        let bound = self.scope.bound(formula).await?;
                        self.scope.bind(name, bound);
                    }
                    Statement::Set(fields) => planned.extend(self.plan_set(fields).await?),
                    Statement::Wait { time, until, fails, show } => {
                        planned.push(
                            self.plan_wait(time, until.as_ref(), fails.as_ref(), show.as_deref()).await?,
                        );
                    }
                    Statement::Approve { groups, within, show } => {
                        planned.push(self.plan_approve(groups, within, show).await?);
                    }
                    Statement::NoUndo => planned.push(PlannedStep::new(Step::NoUndo)),
                    Statement::If(condition, steps) => {
                        if self.is_true(condition).await? {
                            planned.extend(self.plan_statements(steps).await?);
                        }
                    }
                    Statement::OnStop(when, steps) => planned.extend(self.plan_on_stop(when, steps).await?),
                    Statement::Each { name, items, at_once, may_fail, steps } => {
                        self.may_fail = self.may_fail.max(*may_fail);
                        planned.extend(self.plan_for_each(name, items, *at_once, steps).await?);
                    }
                    Statement::Call { name, arguments, binds } => {
                        planned.extend(self.call(name, arguments, binds.as_deref()).await?);
                    }
                }
                if planned.len() > MAX_STEPS {
                    let why =
                        format!("the plan would have more than {MAX_STEPS} steps; choose fewer objects");
                    return Err(PlanError::Invalid(why));
                }
            }
            Ok(planned)
        })
    }

    async fn plan_wait(
        &mut self,
        time: &Formula,
        until: Option<&Formula>,
        fails: Option<&Formula>,
        show: Option<&Formula>,
    ) -> Result<PlannedStep> {
        let condition = Condition::Live {
            until: self.fold_optional(until).await?,
            fails: self.fold_optional(fails).await?,
            show: self.fold_optional(show).await?,
        };
        let within_s = self.seconds(time).await?;
        self.can_dry_run = false;
        Ok(PlannedStep::new(wait_step(condition, within_s)))
    }

    async fn plan_approve(
        &mut self,
        groups: &[String],
        within: &Formula,
        show: &Option<Formula>,
    ) -> Result<PlannedStep> {
        let show = match show {
            Some(formula) => require_value(self.scope.fold_to_show(formula).await?, formula)?,
            None => Value::Null,
        };
        let within_s = self.seconds(within).await?;
        self.can_dry_run = false;
        Ok(PlannedStep::new(Step::Approve { groups: groups.to_vec(), show, within_s }))
    }

    /// Plans the cleanup steps (`on stop`) for a run that ends early. Their changes do not affect
    /// the planning of later steps.
    async fn plan_on_stop(
        &mut self,
        when: &Option<Formula>,
        steps: &[Statement],
    ) -> Result<Option<PlannedStep>> {
        let when = self.fold_optional(when.as_ref()).await?;
        let expected = self.expected.clone();
        let can_dry_run = std::mem::replace(&mut self.can_dry_run, false);
        let planned = self.plan_statements(steps).await?;
        (self.expected, self.can_dry_run) = (expected, can_dry_run);
        let diff = planned.iter().map(|one| one.diff.as_str()).collect();
        let steps: Vec<Step> = planned.into_iter().map(|one| one.step).collect();
        self.check_cleanup(&steps).await?;
        let is_empty = steps.is_empty();
        Ok((!is_empty).then(|| PlannedStep { diff, ..PlannedStep::new(Step::OnStop { when, steps }) }))
    }

    /// Fails if the requester lacks a Kubernetes permission for the cleanup steps.
    /// The runner cannot check this later, because it runs the cleanup with Petrel's own account.
    async fn check_cleanup(&self, steps: &[Step]) -> Result<()> {
        for step in steps {
            let (verb, object, subresource) = match step {
                Step::Patch { object, .. } => (Verb::Patch, object, ""),
                Step::Subresource { object, name, .. } => (Verb::Patch, object, name.as_str()),
                Step::Delete { object, .. } => (Verb::Delete, object, ""),
                _ => continue,
            };
            if !self.scope.context.cluster.may_do(verb, object, subresource).await? {
                let message = format!(
                    "the runbook's `on stop` block needs permission to {verb} {} {}",
                    object.kind, object.name
                );
                return Err(ClusterError::Forbidden { message }.into());
            }
        }
        Ok(())
    }

    /// Plans a `for each` in groups of `at_once` items.
    /// In each group, the first step of all items comes first, then their second step.
    /// The items of a group therefore wait at the same time.
    async fn plan_for_each(
        &mut self,
        name: &str,
        items: &Formula,
        at_once: u32,
        steps: &[Statement],
    ) -> Result<Vec<PlannedStep>> {
        let items = labelled_items(self.scope.bound(items).await?)
            .ok_or_else(|| PlanError::Invalid(format!("{items} is not a list")))?;
        let mut planned = Vec::new();
        for group in items.chunks(at_once.max(1) as usize) {
            let mut lists = Vec::new();
            for (label, item) in group {
                self.scope.bind(name, item.clone());
                let mut steps = self.plan_statements(steps).await?;
                for one in &mut steps {
                    one.items = vec![label.clone()];
                    if let Step::OnHost { at_once: limit, .. } = &mut one.step {
                        *limit = at_once;
                    }
                }
                lists.push(steps);
                self.can_dry_run = false;
            }
            planned.extend(interleave(lists));
        }
        Ok(planned)
    }

    /// Plans a `set` step: `set(pool.spec.replicas: 5, pool.spec.roles: ["broker"])`.
    async fn plan_set(&mut self, fields: &[(Formula, Formula)]) -> Result<Vec<PlannedStep>> {
        let Some((first, _)) = fields.first() else { return Ok(Vec::new()) };
        let (value, object) = self.scope.object(split_path(first).0).await?;
        let assignments = self.assignments(fields).await?;
        let key = ObjectRef { uid: None, ..object.clone() };
        // Accept a missing object after a wait, because it may exist by then.
        if value.is_null() && self.can_dry_run && !self.expected.contains_key(&key) {
            return Err(PlanError::NotFound(format!("{} {} does not exist", object.kind, object.name)));
        }
        let expected = self.expected.entry(key).or_insert_with(|| ExpectedObject {
            value,
            is_new: false,
            changes: Vec::new(),
        });
        let can_dry_run = self.can_dry_run && expected.changes.is_empty() && !expected.is_new;
        // Check for lost data or pods only in StatefulSets and Nodes. Skip volumes, because a
        // runbook that changes their reclaim policy intends to delete them.
        let before = matches!(object.kind.as_str(), "StatefulSet" | "Node").then(|| expected.value.clone());
        let changes = expected.apply(assignments)?;
        let (is_new, after) = (expected.is_new, expected.value.clone());
        let steps = change::steps(&object, &changes).map_err(PlanError::Invalid)?;
        if !is_new {
            self.count_changed(&object, &after, &changes).await?;
            if let Some(before) = &before {
                loss::warn(&object, before, &after, &mut self.blast);
            }
        }
        if can_dry_run {
            self.dry_run_patches(&steps).await?;
        }
        let mut planned: Vec<PlannedStep> = steps.into_iter().map(PlannedStep::new).collect();
        // Show the diff only at the first step. The other steps change the object's subresources.
        planned[0].diff = changes.iter().flat_map(FieldChange::diff).collect();
        planned.iter_mut().for_each(|one| one.acts = changes.iter().any(FieldChange::changes_something));
        if !is_new {
            planned[0].undo = Undo::Fields(object, changes);
        }
        Ok(planned)
    }

    /// Evaluates the paths and the values of a `set` step.
    async fn assignments<'f>(&mut self, fields: &'f [(Formula, Formula)]) -> Result<Vec<Assignment<'f>>> {
        let mut assignments = Vec::new();
        for (path, new) in fields {
            let mut keys = Vec::new();
            for key in split_path(path).1 {
                keys.push(self.scope.value(key).await?);
            }
            if keys.is_empty() {
                return Err(PlanError::Invalid(format!("{path} is not a field")));
            }
            assignments.push(Assignment { path, keys, new: self.step_value(new).await? });
        }
        Ok(assignments)
    }

    /// Lets the API server test the patches whose values are all known.
    async fn dry_run_patches(&self, steps: &[Step]) -> Result<()> {
        for step in steps {
            if let Step::Patch { object, kind, body } = step
                && !has_placeholder(body)
            {
                self.scope.context.cluster.try_patch(object, *kind, body).await?;
            }
        }
        Ok(())
    }

    async fn fold_optional(&mut self, formula: Option<&Formula>) -> Result<Option<Formula>> {
        match formula {
            Some(formula) => self.scope.fold(formula).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the value of a formula for a step. Values from the live state become placeholders.
    pub async fn step_value(&mut self, formula: &Formula) -> Result<Value> {
        require_value(self.scope.fold(formula).await?, formula)
    }

    pub async fn seconds(&mut self, time: &Formula) -> Result<u32> {
        let seconds =
            self.scope.value(time).await?.as_f64().filter(|seconds| (1.0..=MAX_STEP_S).contains(seconds));
        let wrong = || PlanError::Invalid(format!("{time} must be a duration between 1s and 183d"));
        seconds.map(|seconds| seconds as u32).ok_or_else(wrong)
    }
}

/// Returns each item of a list with the label that people see, or `None` if `list` is not a list.
fn labelled_items(list: Binding) -> Option<Vec<(String, Binding)>> {
    match list {
        Binding::Objects(all) => {
            let item =
                |(value, object): (Value, ObjectRef)| (object.name.clone(), Binding::Object(value, object));
            Some(all.into_iter().map(item).collect())
        }
        Binding::Value(MaskedValue { value: Value::Array(all), redacted }) => {
            let item = |(index, value): (usize, Value)| {
                let redacted = redacted.get(index).cloned().unwrap_or_default();
                let name = redacted.as_str().or(redacted["name"].as_str());
                let label = name.map_or_else(|| redacted.to_string(), str::to_string);
                (label, Binding::Value(MaskedValue { value, redacted }))
            };
            Some(all.into_iter().enumerate().map(item).collect())
        }
        _ => None,
    }
}

/// Returns the first step of each list, then the second step of each list, and so on.
/// Joins steps at the same position if [`PlannedStep::join`] allows it.
fn interleave(lists: Vec<Vec<PlannedStep>>) -> Vec<PlannedStep> {
    let mut lists: Vec<_> = lists.into_iter().map(Vec::into_iter).collect();
    let mut planned = Vec::new();
    loop {
        let mut row: Vec<PlannedStep> = Vec::new();
        for step in lists.iter_mut().filter_map(Iterator::next) {
            let unjoined = match row.last_mut() {
                Some(last) => last.join(step),
                None => Some(step),
            };
            row.extend(unjoined);
        }
        if row.is_empty() {
            return planned;
        }
        planned.extend(row);
    }
}

fn wait_step(condition: Condition, within_s: u32) -> Step {
    Step::Wait { conditions: vec![condition], within_s }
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

const RESERVED_KEY_ERROR: &str = "a value contains the key '$', which runbooks cannot write";

/// Converts an evaluated formula to a value for a step. Fails if the value is missing.
/// Only a literal `null` may become null, because null in a patch deletes the field.
pub fn require_value(folded: Formula, formula: &Formula) -> Result<Value> {
    if folded == Formula::Value(Value::Null) && folded != *formula {
        return Err(PlanError::Invalid(no_value(formula)));
    }
    with_placeholders(folded).map_err(PlanError::Invalid)
}

/// Converts a formula to the JSON body of a step, with placeholders for live values. Refuses data
/// with the placeholder key `$`, so that no object in the cluster can inject a formula.
fn with_placeholders(formula: Formula) -> Result<Value, String> {
    match formula {
        Formula::Value(value) | Formula::Secret(value) if has_placeholder(&value) => {
            Err(RESERVED_KEY_ERROR.into())
        }
        Formula::Value(value) => Ok(value),
        Formula::List(items) => items.into_iter().map(with_placeholders).collect(),
        Formula::Object(fields) => {
            let field = |(key, item): (String, Formula)| match key.as_str() {
                "$" => Err(RESERVED_KEY_ERROR.into()),
                _ => Ok((key, with_placeholders(item)?)),
            };
            fields.into_iter().map(field).collect()
        }
        live => Ok(placeholder(&live)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_says_what_happens_and_to_which_object() {
        assert_eq!(summary("Keep new pods off nodes", "pool=gpu", ""), "Keep new pods off nodes: pool=gpu");
        let long = summary(&"é".repeat(200), "events", &"x".repeat(200));
        assert!(long.contains("é…: events (x") && long.ends_with("x…"), "{long}");
        assert_eq!(long.chars().count(), 100);
    }
}
