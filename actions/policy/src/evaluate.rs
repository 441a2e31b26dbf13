//! Evaluates conditions, and records each result in the trace of a decision.

use super::condition::{CelCondition, holds};
use super::effects::workload_of;
use super::vocabulary::Variables;
use cel::{Context, Env};
use model::Kind;
use std::sync::Arc;

/// Evaluates conditions with the variables of one request, and records a trace of the results.
pub(super) struct Evaluation<'v> {
    context: Context<'v, 'v>,
    /// Only for a pod that has a workload, or may have one.
    of_pod: Option<PodContexts<'v>>,
    /// False before planning. Conditions on the plan then have no result.
    is_complete: bool,
    pub trace: Vec<String>,
}

/// The variables of a request for a pod, with two other targets.
struct PodContexts<'v> {
    /// The target has neither a kind nor a name that a condition could ask for.
    anonymous: Context<'v, 'v>,
    /// The target is the pod's workload. Before planning, its kind and name are unknown.
    workload: Context<'v, 'v>,
}

impl<'v> PodContexts<'v> {
    fn new(variables: &Variables<'v>, env: &Arc<Env>) -> Option<PodContexts<'v>> {
        let change = variables.change.as_ref().filter(|change| change.target.kind == Kind::Pod)?;
        let with_target = |kind, name| {
            let mut context = variables.bind(env);
            context.add_variable_as_val("target", change.target_as(kind, name));
            context
        };
        let workload = match change.plan {
            Some(plan) => workload_of(change.target, plan)
                .map(|one| with_target(Some(one.kind.as_str()), Some(one.name.as_str())))?,
            None => with_target(None, None),
        };
        Some(PodContexts { anonymous: with_target(Some(""), Some("")), workload })
    }
}

impl<'v> Evaluation<'v> {
    pub fn new(variables: &Variables<'v>, env: &Arc<Env>) -> Evaluation<'v> {
        let is_complete = variables.change.as_ref().is_none_or(|change| change.plan.is_some());
        let of_pod = PodContexts::new(variables, env);
        Evaluation { context: variables.bind(env), of_pod, is_complete, trace: Vec::new() }
    }

    /// A rule about a workload covers its pods. So a condition sees the workload in place of a pod,
    /// unless it singles out that pod by its kind or its name. This also holds for negations.
    fn holds(&self, when: Option<&CelCondition>) -> Result<bool, String> {
        let own = holds(when, &self.context)?;
        match &self.of_pod {
            Some(pod) if holds(when, &pod.anonymous) == Ok(own) => holds(when, &pod.workload),
            _ => Ok(own),
        }
    }

    pub fn note(&mut self, line: String) {
        self.trace.push(line);
    }

    /// Evaluates a condition before planning. Returns `None` if the result depends on the plan.
    pub fn try_match_before_planning(
        &mut self,
        when: Option<&CelCondition>,
        subject: &str,
        verb: &str,
    ) -> Option<bool> {
        let answer = self.holds(when).ok();
        let answered = match answer {
            Some(true) => verb,
            Some(false) => "condition is false",
            None => "depends on the plan",
        };
        self.note(format!("{subject}: {answered}{}", quoted(when)));
        answer
    }

    /// Returns true if a freeze, a cap or a refusing rule applies. A condition that cannot be
    /// evaluated counts as false before planning, and as true afterwards.
    pub fn matches_or_true(&mut self, when: Option<&CelCondition>, subject: &str, verb: &str) -> bool {
        if self.is_complete {
            self.try_match(when, subject, verb, verb).unwrap_or(true)
        } else {
            self.try_match_before_planning(when, subject, verb) == Some(true)
        }
    }

    /// Returns true unless the condition is false. Adds nothing to the trace.
    pub fn may_hold(&self, when: Option<&CelCondition>) -> bool {
        self.holds(when).unwrap_or(true)
    }

    /// Returns true if the condition of an allowing rule is true.
    /// An error counts as false.
    pub fn matches_or_false(&mut self, when: Option<&CelCondition>, subject: &str) -> bool {
        self.try_match(when, subject, "matched", "skipped").unwrap_or(false)
    }

    /// Evaluates a condition. Returns `None` after an error.
    /// The trace shows `verb` if the condition is true, and `failed` after an error.
    pub fn try_match(
        &mut self,
        when: Option<&CelCondition>,
        subject: &str,
        verb: &str,
        failed: &str,
    ) -> Option<bool> {
        let (text, answer) = match self.holds(when) {
            Ok(true) => (verb.to_string(), Some(true)),
            Ok(false) => ("condition is false".to_string(), Some(false)),
            Err(why) => (format!("{failed}, because its condition cannot be evaluated: {why}"), None),
        };
        self.note(format!("{subject}: {text}{}", quoted(when)));
        answer
    }
}

fn quoted(when: Option<&CelCondition>) -> String {
    when.map_or(String::new(), |condition| format!(": {}", condition.text))
}
