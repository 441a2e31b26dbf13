//! A sample request. Its values are used to find type errors in conditions.

use super::types::Principal;
use super::vocabulary::{ChangeVariables, Variables};
use model::{Actor, BlastRadius, Flow, Kind, MaskedPlan, Person, Risk, Target, Verify};
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(super) struct SampleRequest {
    who: Principal,
    actor: Actor,
    plan: MaskedPlan,
    labels: BTreeMap<String, String>,
}

impl SampleRequest {
    pub fn variables(&self) -> Variables<'_> {
        Variables {
            who: &self.who,
            action: "restart",
            cluster: "prod",
            labels: Some(&self.labels),
            scope: None,
            change: Some(ChangeVariables {
                actor: &self.actor,
                parameters: Some(&self.plan.parameters),
                why: "",
                ticket: "",
                healing_rule: "",
                target: &self.plan.target,
                busy: false,
                plan: Some(&self.plan),
                error_budget: Some(100),
                maintenance: Some(false),
            }),
            now: jiff::Timestamp::UNIX_EPOCH,
            zone: chrono_tz::UTC,
        }
    }
}

pub(super) static SAMPLE: LazyLock<SampleRequest> = LazyLock::new(|| SampleRequest {
    who: Principal { person: Person("ann".to_string()), groups: vec!["oncall".to_string()] },
    actor: "console:ann".parse().expect("a constant"),
    plan: MaskedPlan {
        action: "restart".to_string(),
        parameters: serde_json::json!({}),
        target: Target::new("prod", Some("shop"), Kind::Deployment, "checkout"),
        resource_version: String::new(),
        summary: "restart Deployment checkout".to_string(),
        steps: Vec::new(),
        diff: String::new(),
        effects: Vec::new(),
        image_change: None,
        blast: BlastRadius {
            pods: 3,
            total_pods: 3,
            budgets: vec!["checkout (1 more)".to_string()],
            ..BlastRadius::default()
        },
        risk: Risk::Medium,
        prior: serde_json::Value::Null,
        undo: Vec::new(),
        flow: Flow::default(),
        verify: Verify { conditions: Vec::new(), within_s: 60 },
    },
    labels: BTreeMap::new(),
});
