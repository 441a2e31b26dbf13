//! Plans a runbook: reads the target, evaluates formulas, and converts statements to steps.
//! Planning changes nothing in the cluster.

use super::change::FieldChange;
use super::planned::{PlannedRequirement, PlannedStep, assemble, insert_on_stop};
use super::scope::{Binding, VariableScope, reference_of};
use super::secret::MaskedValue;
use super::value::require_value;
use super::{Precondition, Runbook, Statement};
use crate::catalogue::effect::{Diff, Impact, rights::rights_of_step};
use crate::catalogue::{
    Definition, PlanContext, PlanError, Result, ValueKind, counted, loss, select_objects,
};
use cluster::ClusterError;
use cluster::objects::text;
use futures::future::BoxFuture;
use model::{
    Condition, Danger, Flow, Formula, Note, ObjectRef, Plan, Read, Step, Target, Timing, UndoWhen, Verify,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use text::shorten::truncate_chars;

/// Maximum duration of one step in seconds: half a year.
const MAX_STEP_S: f64 = 183.0 * 86_400.0;
const MAX_STEPS: usize = 2_000;
/// How many seconds the runner waits for a cluster that does not respond.
const UNREACHABLE_TIMEOUT_S: u32 = 300;

pub async fn plan(runbook: &Runbook, definition: &Definition, context: PlanContext<'_>) -> Result<Plan> {
    let mut planner = Planner {
        runbook,
        scope: VariableScope::new(context),
        expected: BTreeMap::new(),
        can_dry_run: true,
        has_changes: false,
        is_at_start: true,
        is_cleanup: false,
        impact: Impact::new(context.cluster, context.target, runbook.risk),
        answers: BTreeSet::new(),
        written: Vec::new(),
        standing: Vec::new(),
        warnings: Vec::new(),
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
        loss::check_temporary(&planner.impact.blast)?;
        let condition = Condition::Live { until: None, fails: None, show: None };
        planned.push(PlannedStep::new(wait_step(condition, planner.seconds(time).await?)));
    }
    let undo = match (&runbook.lasts, runbook.undo_on_failure) {
        (Some(_), _) => UndoWhen::Always,
        (None, true) => UndoWhen::AfterFailure,
        (None, false) => UndoWhen::Asked,
    };
    let assembled = assemble(planned, &target)?;
    let blast = &mut planner.impact.blast;
    // The runbook's own warnings come first, because chats shorten long lists.
    blast.approval_reason = planner.warnings.first().cloned().or(blast.approval_reason.take());
    blast.serious_warnings.extend(planner.warnings.iter().cloned());
    blast.notes.splice(..0, planner.warnings.iter().cloned().map(Note::Danger));
    let (mut blast, risk) = planner.impact.finish();
    if blast.pods == 0 && !runbook.many {
        blast.objects = Some(counted(&target.kind, 1));
    }
    blast.facts.extend(assembled.facts);
    let plan = Plan {
        action: runbook.name.clone(),
        parameters: context.parameters.clone(),
        summary: summary(&runbook.about, &target.name, &definition.choices(context.parameters)),
        target,
        // Leave the resourceVersion empty, so that the runner always plans again before the first
        // step (G3). The target's version would not cover the other objects and queries that a
        // runbook reads.
        resource_version: String::new(),
        steps: assembled.steps,
        diff: assembled.diff.text,
        effects: assembled.diff.effects,
        image_change: None,
        blast,
        risk,
        prior: assembled.prior,
        undo: assembled.undo,
        flow: Flow {
            undo,
            items: assembled.items,
            may_fail: planner.may_fail,
            reads: planner.scope.reads,
            policy_per_object: false,
            requirements: assembled.requirements,
            standing: planner.standing,
            ..Flow::default()
        },
        verify: Verify { conditions: Vec::new(), within_s: UNREACHABLE_TIMEOUT_S },
    };
    Ok(plan)
}

/// Returns a summary of at most 100 characters.
/// Example: `Add brokers to a Kafka node pool: events (add 2)`.
fn summary(about: &str, target: &str, choices: &str) -> String {
    let choices = if choices.is_empty() { String::new() } else { format!(" ({choices})") };
    // Shorten the description first, so that the summary always shows the target.
    truncate_chars(&format!("{}: {target}{choices}", truncate_chars(about, 72)), 100)
}

pub struct Planner<'a> {
    pub runbook: &'a Runbook,
    pub scope: VariableScope<'a>,
    /// The expected state of objects after the steps planned so far, by references without uid.
    pub expected: BTreeMap<ObjectRef, ExpectedObject>,
    /// True if the API server can test the next change with a dry run.
    /// After most waits, the state of the cluster is unknown.
    /// In a `for each`, only the changes of the first item are tested.
    pub can_dry_run: bool,
    /// True if a step that is already planned changes something.
    has_changes: bool,
    /// True while only markers are planned, so that the next step finds the state of the plan.
    is_at_start: bool,
    /// True in an `on stop` block. Its steps can follow any earlier step, so their objects can
    /// differ from `expected`.
    pub is_cleanup: bool,
    pub impact: Impact<'a>,
    /// Names of the step results that later steps can use.
    pub answers: BTreeSet<String>,
    /// The fields that earlier built-in actions set, each after the key of its target.
    pub written: Vec<(String, String)>,
    /// The standing plans that steps begin.
    pub standing: Vec<model::StandingTerms>,
    /// The texts of `warn(…)`.
    pub warnings: Vec<Danger>,
    may_fail: u32,
}

/// The expected state of an object after the steps that are already planned.
#[derive(Clone)]
pub struct ExpectedObject {
    /// The expected object. Values that are not known yet are placeholders.
    pub value: Value,
    /// True if the run itself creates the object.
    pub is_new: bool,
    pub changes: Vec<FieldChange>,
}

impl Planner<'_> {
    fn bind_parameters(&mut self, definition: &Definition) {
        for (declared, parameter) in self.runbook.parameters.iter().zip(definition.parameters) {
            let given = &self.scope.context.parameters[parameter.key()];
            let value = match &parameter.kind {
                ValueKind::Switch => (*given == true).into(),
                ValueKind::Duration(_) if parameter.key().ends_with("_ms") => {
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
            let all = select_objects(cluster, &object).await?;
            self.impact.blast.objects = Some(counted(&object.kind, all.len()));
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
        let value = self.scope.open(formula).await?;
        let invalid = || PlanError::Invalid(format!("the condition {formula} must return a boolean"));
        value.as_bool().ok_or_else(invalid)
    }

    pub async fn plan_statements(&mut self, statements: &[Statement]) -> Result<Vec<PlannedStep>> {
        let mut planned = Vec::new();
        self.add_statements(statements, &mut planned).await?;
        planned.extend(self.rollout_checks(&planned));
        Ok(planned)
    }

    fn add_statements<'s>(
        &'s mut self,
        statements: &'s [Statement],
        planned: &'s mut Vec<PlannedStep>,
    ) -> BoxFuture<'s, Result<()>> {
        Box::pin(async move {
            let (mut requirements, mut previous) = (Vec::new(), None);
            for statement in statements {
                let first = planned.len();
                match statement {
                    Statement::Require(condition, why) => {
                        requirements.extend(on_heap(|| self.plan_require(condition, why)).await?);
                    }
                    Statement::Let(name, formula) => {
                        let bound = on_heap(|| self.scope.bound(formula)).await?;
                        self.scope.bind(name, bound);
                    }
                    Statement::Set(fields) => planned.extend(on_heap(|| self.plan_set(fields)).await?),
                    Statement::Wait { time, until, fails, show } => {
                        planned.push(
                            on_heap(|| self.plan_wait(time, until.as_ref(), fails.as_ref(), show.as_deref()))
                                .await?,
                        );
                    }
                    Statement::Approve { groups, within, show } => {
                        planned.push(on_heap(|| self.plan_approve(groups, within, show)).await?);
                    }
                    Statement::NoUndo => planned.push(PlannedStep::new(Step::NoUndo)),
                    Statement::If(condition, steps) => {
                        if on_heap(|| self.is_true(condition)).await? {
                            self.add_statements(steps, planned).await?;
                        }
                    }
                    Statement::OnStop(when, steps) => {
                        if let Some(on_stop) = on_heap(|| self.plan_on_stop(when, steps)).await? {
                            insert_on_stop(planned, on_stop);
                        }
                    }
                    Statement::Each { name, items, at_once, may_fail, steps } => {
                        self.may_fail = self.may_fail.max(*may_fail);
                        planned.extend(on_heap(|| self.plan_for_each(name, items, *at_once, steps)).await?);
                    }
                    Statement::Call { name, arguments, binds } => {
                        // A later `on stop` belongs to this call, even if it has no steps.
                        planned.last_mut().into_iter().for_each(|last| last.rest_of_command = 0);
                        planned.extend(on_heap(|| self.call(name, arguments, binds.as_deref())).await?);
                    }
                }
                if statement.is_guarded(previous.replace(statement)) {
                    planned[first..].iter_mut().for_each(|one| one.requirements.clone_from(&requirements));
                }
                if !statement.passes_requirements_on() {
                    requirements.clear();
                }
                self.is_at_start &= planned.iter().all(|one| one.step.is_marker());
                self.has_changes = self.has_changes || planned.iter().any(|one| one.step.is_change());
                if planned.len() > MAX_STEPS {
                    let why =
                        format!("the plan would have more than {MAX_STEPS} steps; choose fewer objects");
                    return Err(PlanError::Invalid(why));
                }
            }
            Ok(())
        })
    }

    /// Fails if the condition is false already, and no earlier step could change that. Returns
    /// `None` for a condition that does not depend on the live state.
    async fn plan_require(&mut self, condition: &Formula, why: &str) -> Result<Option<PlannedRequirement>> {
        let folded = self.scope.fold(condition).await?;
        let mut reads = BTreeSet::new();
        folded.reads(&mut reads);
        if (reads.is_empty() || self.is_at_start) && !self.is_true(condition).await? {
            return Err(PlanError::Invalid(why.into()));
        }
        let shown = self.scope.fold_to_show(condition).await?.to_string();
        Ok((!reads.is_empty()).then(|| PlannedRequirement { condition: folded, shown, why: why.into() }))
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
        let step = wait_step(condition, self.seconds(time).await?);
        // Before the first change, a wait for a service is a check. It expects no other objects.
        let reads = step.reads();
        let is_check = !reads.is_empty() && reads.iter().all(|read| matches!(read, Read::Get(_)));
        self.can_dry_run &= is_check && !self.has_changes;
        Ok(PlannedStep::new(step))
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
        let is_cleanup = std::mem::replace(&mut self.is_cleanup, true);
        let is_at_start = self.is_at_start;
        let planned = self.plan_statements(steps).await?;
        (self.expected, self.can_dry_run, self.is_cleanup) = (expected, can_dry_run, is_cleanup);
        self.is_at_start = is_at_start;
        let (diffs, steps): (Vec<_>, Vec<_>) = planned.into_iter().map(|one| (one.diff, one.step)).unzip();
        let diff = Diff::from_iter(diffs).at(Timing::Cleanup);
        self.check_cleanup(&steps).await?;
        let is_empty = steps.is_empty();
        Ok((!is_empty).then(|| PlannedStep { diff, ..PlannedStep::new(Step::OnStop { when, steps }) }))
    }

    /// Fails if the requester lacks a Kubernetes permission for the cleanup steps.
    /// The runner cannot check this later, because it runs the cleanup with Petrel's own account.
    async fn check_cleanup(&self, steps: &[Step]) -> Result<()> {
        for (verb, subresource, object) in steps.iter().flat_map(rights_of_step) {
            if !self.scope.context.cluster.may_do(verb, &object, &subresource).await? {
                let message = format!(
                    "the runbook's `on stop` block needs permission to {verb} {} {}",
                    object.kind, object.name
                );
                return Err(ClusterError::Forbidden { message }.into());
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
            self.scope.open(time).await?.as_f64().filter(|seconds| (1.0..=MAX_STEP_S).contains(seconds));
        let wrong = || PlanError::Invalid(format!("{time} must be a duration between 1s and 183d"));
        seconds.map(|seconds| seconds as u32).ok_or_else(wrong)
    }
}

fn wait_step(condition: Condition, within_s: u32) -> Step {
    Step::Wait { conditions: vec![condition], within_s }
}

/// Builds a future outside of the caller's stack frame, which a recursion would repeat.
fn on_heap<F>(make: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(make())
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
