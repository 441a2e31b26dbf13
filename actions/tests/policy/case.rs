//! A sample request with everything that a decision depends on. Tests change single values.

use crate::environment::CATALOGUE;
use actions::policy::{ExplainedDecision, Facts, Policy, Principal, RequestFacts};
use jiff::Timestamp;
use ledger::Activity;
use model::examples;
use model::{Actor, Ask, Decision, MaskedPlan, ObjectRef, Person, Plan, Risk, Step, Target};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const EXAMPLE: &str = include_str!("../../../docs/policy.example.toml");

/// Wednesday at noon in Berlin.
pub const WEDNESDAY: &str = "2026-11-18T11:00:00Z";

#[derive(Clone, Debug)]
pub struct Case {
    pub actor: Actor,
    pub ask: Ask,
    pub plan: MaskedPlan,
    pub labels: BTreeMap<String, String>,
    pub activity: Activity,
    pub now: Timestamp,
}

impl Case {
    /// Creates a request of `actor` for `action`.
    /// The target is a Deployment with three pods in a staging cluster, and the day is a Wednesday.
    pub fn new(actor: &str, action: &str) -> Case {
        let actor: Actor = actor.parse().unwrap();
        let target = Target::new("lab", Some("shop"), "Deployment", "checkout");
        let target = Target { uid: Some("u1".into()), ..target };
        let ask = Ask {
            actor: actor.clone(),
            person: Person("nobody".to_string()),
            room: None,
            line: format!("{action} deploy/checkout"),
            action: action.to_string(),
            parameters: json!({}),
            target: Target { uid: None, ..target.clone() },
            why: None,
            ..examples::ask("checkout")
        };
        let plan = MaskedPlan {
            action: action.to_string(),
            parameters: json!({}),
            target,
            steps: Vec::new(),
            risk: Risk::Medium,
            ..examples::masked_plan(&examples::plan("checkout")).plan
        };
        Case {
            actor,
            ask,
            plan,
            labels: [("production".to_string(), "false".to_string())].into(),
            activity: Activity::default(),
            now: WEDNESDAY.parse().unwrap(),
        }
    }

    pub fn production(mut self) -> Case {
        self.labels.insert("production".to_string(), "true".to_string());
        self.ask.target.cluster = "prod-eu".to_string();
        self
    }

    pub fn risk(mut self, risk: Risk) -> Case {
        self.plan.risk = risk;
        self
    }

    pub fn params(mut self, parameters: Value) -> Case {
        self.ask.parameters = parameters;
        self
    }

    pub fn why(mut self, why: &str) -> Case {
        self.ask.why = Some(why.to_string());
        self
    }

    pub fn break_glass(mut self) -> Case {
        self.ask.break_glass = true;
        self
    }

    pub fn at(mut self, now: &str) -> Case {
        self.now = now.parse().unwrap();
        self
    }

    pub fn starts(mut self, at: &str) -> Case {
        self.ask.not_before = Some(at.parse().unwrap());
        self
    }

    pub fn namespace(mut self, namespace: &str) -> Case {
        self.ask.target.namespace = Some(namespace.to_string());
        self
    }

    /// Plans to create one object for each kind and namespace. The policy decides about each.
    pub fn creates(mut self, objects: &[(&str, Option<&str>)]) -> Case {
        let create = |&(kind, namespace): &(&str, Option<&str>)| Step::Create {
            object: ObjectRef::new("v1", kind, namespace, "a"),
            body: json!({}),
        };
        let plan = Plan { steps: objects.iter().map(create).collect(), ..examples::plan("checkout") };
        self.plan.steps = examples::masked_plan(&plan).plan.steps;
        self.plan.flow.policy_per_object = true;
        self
    }

    pub fn activity(mut self, activity: Activity) -> Case {
        self.activity = activity;
        self
    }

    /// Returns the decision and its explanation. Unknown people are in no group.
    pub fn explained(&self, policy: &Policy) -> ExplainedDecision {
        self.asked(policy, |asked| policy.decide(Facts { asked, plan: &self.plan }))
    }

    /// Returns the decision before planning.
    pub fn refused_with_every_plan(&self, policy: &Policy) -> Option<ExplainedDecision> {
        self.asked(policy, |asked| policy.refusal_before_planning(asked))
    }

    /// Returns the warning about a freeze at the planned start.
    pub fn frozen_start(&self, policy: &Policy) -> Option<String> {
        self.asked(policy, |asked| policy.frozen_start(Facts { asked, plan: &self.plan }))
            .map(|note| note.to_string())
    }

    /// Returns the names of the caps that Petrel checks again at votes and at the start.
    pub fn concurrency_caps(&self, policy: &Policy) -> Vec<String> {
        let limits = self.asked(policy, |asked| policy.concurrency_limits(Facts { asked, plan: &self.plan }));
        limits.into_iter().map(|limit| limit.cap).collect()
    }

    fn asked<T>(&self, policy: &Policy, then: impl FnOnce(RequestFacts<'_>) -> T) -> T {
        let who = policy
            .who(&self.actor)
            .unwrap_or(Principal { person: Person("stranger".to_string()), groups: Vec::new() });
        then(RequestFacts {
            who: &who,
            ask: &self.ask,
            cluster_labels: &self.labels,
            activity: &self.activity,
            now: self.now,
        })
    }

    /// Returns a short form of the decision: `allow by x`, `refuse by x`, `2 of sre by x`.
    pub fn short(&self, policy: &Policy) -> String {
        match self.explained(policy).decision {
            Decision::Allow { rule } => format!("allow by {rule}"),
            Decision::Refuse { rule, .. } => format!("refuse by {rule}"),
            Decision::Needs { rule, quorum } => {
                format!("{} of {} by {rule}", quorum.votes, quorum.groups.join("/"))
            }
        }
    }
}

pub fn restart_by(person: &str) -> Case {
    Case::new(&format!("console:{person}"), "restart")
}

/// Returns the rule and the reason of a refusal. Panics for any other decision.
#[track_caller]
pub fn refusal(explained: ExplainedDecision) -> (String, String) {
    let Decision::Refuse { rule, reason, .. } = explained.decision else { panic!("{explained:?}") };
    (rule, reason)
}

/// Returns how much a decision permits: 0 for refuse, 1 for approve, 2 for allow.
pub fn permits(decision: &Decision) -> u8 {
    match decision {
        Decision::Refuse { .. } => 0,
        Decision::Needs { .. } => 1,
        Decision::Allow { .. } => 2,
    }
}

pub fn example() -> Policy {
    Policy::parse("policy.example.toml", EXAMPLE, &*CATALOGUE).unwrap()
}

/// Returns a policy with ann (sre, oncall), bob (sre), eve (leads) and the machine ci, plus `rest`.
pub fn policy(rest: &str) -> Policy {
    Policy::parse("test.toml", &format!("{PEOPLE}\n{rest}"), &*CATALOGUE).unwrap()
}

/// Returns a [`policy`] whose last rule, `all`, allows every change.
pub fn allowing_all_after(rest: &str) -> Policy {
    policy(&format!("{rest}\n[[rule]]\nname = \"all\"\naction = \"*\"\ndecide = \"allow\""))
}

pub const PEOPLE: &str = r#"
person = [
  { name = "ann", identities = ["console:ann", "slack:T1:U2"], groups = ["sre", "oncall"] },
  { name = "bob", identities = ["console:bob"], groups = ["sre"] },
  { name = "eve", identities = ["console:eve"], groups = ["leads"] },
]
machine = [{ name = "ci", identities = ["api:ci"], groups = ["sre", "automation"] }]
"#;
