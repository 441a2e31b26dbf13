//! A change of an autoscaler has the workload as its target, whichever command makes it. Rules that
//! were written for `scale` or for the autoscaler still apply to it, if they are stricter.

use super::compiled::Policy;
use super::decide::RuleMatch;
use super::effects::is_autoscaler;
use super::rule::{NeedsPerson, PolicyRule, policy_action};
use super::types::{ExplainedDecision, Facts, RequestFacts};
use cluster::views::{Replicas, Scaler};
use model::{Ask, Target, action_name};
use serde_json::json;

/// Another way to ask for the same change.
struct Equivalent {
    ask: Ask,
    /// A rule that also matches this request was not written for `ask`.
    unlike: Ask,
}

/// Returns the request with each changed autoscaler as its target, and `hpa set` as the `scale` to
/// each of its new bounds.
fn equivalents(Facts { asked: RequestFacts { ask, .. }, plan }: Facts<'_>) -> Vec<Equivalent> {
    let sets_bounds = ask.action == action_name::HPA && ask.parameters["do"] == "set";
    let mut all = Vec::new();
    for effect in plan.effects.iter().filter(|_| !plan.flow.policy_per_object) {
        let Some(object) = effect.object.as_ref().filter(|object| is_autoscaler(object)) else { continue };
        let on = |kind: &str, name: &str| Ask {
            target: Target::new(&plan.target.cluster, object.namespace.as_deref(), kind, name),
            ..ask.clone()
        };
        all.push(Equivalent { ask: on(&object.kind, &object.name), unlike: on("", "") });
        for replicas in Scaler::bounds_in(&effect.new).filter_map(Replicas::count).filter(|_| sets_bounds) {
            let parameters = json!({ "replicas": replicas });
            let scale = Ask { action: action_name::SCALE.into(), parameters, ..ask.clone() };
            all.push(Equivalent { ask: scale, unlike: ask.clone() });
        }
    }
    all
}

impl Policy {
    /// Returns the decisions of the rules that single out an equivalent of the request.
    pub(super) fn decide_equivalents(&self, facts: Facts<'_>) -> Vec<ExplainedDecision> {
        let plan = Some(facts.plan);
        let applies = |rule: &PolicyRule, ask: &Ask| {
            rule.actions.contains(policy_action(ask))
                && self.evaluation(&RequestFacts { ask, ..facts.asked }, plan).may_hold(rule.when.as_ref())
        };
        let decide = |Equivalent { ask, unlike }: &Equivalent| {
            let asked = RequestFacts { ask, ..facts.asked };
            let mut evaluation = self.evaluation(&asked, plan);
            let RuleMatch { matched, uncertain } =
                self.first_match(policy_action(ask), NeedsPerson::of(ask, plan), &mut evaluation);
            let rule = matched.filter(|rule| !applies(rule, facts.asked.ask) && !applies(rule, unlike))?;
            let ruling = self.strictest_ruling(rule, &uncertain, &asked, &mut evaluation);
            Some(ruling.with_trace(evaluation.trace))
        };
        equivalents(facts).iter().filter_map(decide).collect()
    }
}
