//! The steps that healing rules can use. Each action of Petrel is a step.
//! A few other steps exist only in rules.

use super::ast::SubjectKind;
use actions::catalogue::{self, Action, Catalogue, Definition, ParameterPosition};
use actions::runbook::Runbook;
use cluster::objects::parse_target;
use model::{Risk, kinds};
use serde_json::{Map, Value, json};

/// The parameter that sets the namespace of a quoted target.
/// Without it, the target is in the namespace of the event.
pub const NAMESPACE: &str = "namespace";

pub const RAISE_LIMIT: &str = "raise_limit";
pub const RAISE_MAXIMUM: &str = "raise_maximum";
pub const RETRY_JOB: &str = "retry_job";
pub const ADD_NODES: &str = "add_nodes";
pub const RESTORE_PREVIOUS: &str = "restore_previous";
pub const EXPAND_VOLUMES: &str = "expand_volumes";
/// Steps whose action Petrel computes from the cluster. A runbook of the same name replaces them.
const COMPUTED: [&str; 5] = [RAISE_LIMIT, RAISE_MAXIMUM, RETRY_JOB, ADD_NODES, RESTORE_PREVIOUS];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArgumentKind {
    /// The target of a step: the event's workload, pod, node or claim, or an object in quotes such as
    /// `"deploy/checkout"`. The default is the first of these subjects that the event names.
    Target(Vec<SubjectKind>),
    Text,
    /// A whole number that is not negative.
    Count,
    /// A whole number, or a change of the current number, such as `+2`.
    Change,
    /// A duration longer than zero.
    Duration,
    /// One of these texts, in quotes.
    Choice(&'static [&'static str]),
    Switch,
    /// A share of the present size, such as `25%`.
    Percent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepParameter {
    pub name: String,
    /// An earlier name of the parameter. Rules can still use it.
    pub alias: Option<&'static str>,
    pub kind: ArgumentKind,
    pub required: bool,
    /// Whether the argument can be written without its name. Such arguments have a fixed order.
    pub by_place: bool,
}

/// The syntax of a step: its name and parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepSyntax {
    pub name: String,
    pub parameters: Vec<StepParameter>,
    /// The risk of the step. If it is high, the rule must verify that the step helped.
    pub risk: Risk,
    /// Whether the step is an action of Petrel. Runbooks can use only such steps.
    pub is_action: bool,
}

impl StepParameter {
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.alias == Some(name)
    }
}

impl StepSyntax {
    /// Derives the syntax of a rule's step from an action. A text that follows the target in a
    /// command comes first in the step: `rotate_logs("/var/log/*.log", of: workload)`.
    fn of_action(definition: &Definition) -> StepSyntax {
        let subjects = subjects(definition.targets.kinds);
        let is_first = |one: &&catalogue::Parameter| {
            one.place == ParameterPosition::AfterTarget && one.kind == catalogue::ValueKind::Text
        };
        let (first, rest): (Vec<_>, Vec<_>) = definition.parameters.iter().partition(is_first);
        let has_event_target = subjects.iter().any(|subject| *subject != SubjectKind::Claim);
        let word = subjects.first().map_or("target", |subject| subject.word());
        let target = match first.is_empty() {
            true => StepParameter { alias: Some("target"), ..place(word, ArgumentKind::Target(subjects)) },
            false => optional("of", ArgumentKind::Target(subjects)),
        };
        let first = first.iter().map(|one| place(one.name, ArgumentKind::Text));
        let mut parameters: Vec<StepParameter> = first.chain([target]).collect();
        parameters.extend(rest.into_iter().flat_map(of_parameter));
        if !has_event_target {
            parameters.push(optional(NAMESPACE, ArgumentKind::Text));
        }
        let name = definition.name.replace('-', "_");
        StepSyntax { name, parameters, risk: definition.risk, is_action: true }
    }

    /// Lets rules write `expand_volumes(claim, by: 25%)` instead of giving the `size`.
    fn with_relative_size(mut self) -> StepSyntax {
        let is_expansion = self.name == EXPAND_VOLUMES && !self.parameters.iter().any(|one| one.name == "by");
        if let Some(size) = self.parameters.iter_mut().find(|one| is_expansion && one.name == "size") {
            size.required = false;
            self.parameters
                .extend([optional("by", ArgumentKind::Percent), optional("forecast", ArgumentKind::Switch)]);
        }
        self
    }

    /// Returns an example for error messages, such as `scale(workload, replicas: +1, [max: 1])`.
    pub fn usage(&self) -> String {
        let parameters: Vec<String> = self
            .parameters
            .iter()
            .map(|parameter| {
                let value = match &parameter.kind {
                    ArgumentKind::Target(subjects) => {
                        subjects.first().map_or("\"name\"", |subject| subject.word()).into()
                    }
                    ArgumentKind::Text => "\"…\"".into(),
                    ArgumentKind::Count => "1".into(),
                    ArgumentKind::Change => "+1".into(),
                    ArgumentKind::Duration => "1m".into(),
                    ArgumentKind::Choice(words) => format!("\"{}\"", words.first().unwrap_or(&"…")),
                    ArgumentKind::Switch => "true".into(),
                    ArgumentKind::Percent => "25%".into(),
                };
                match (parameter.by_place, parameter.required) {
                    (true, true) => value,
                    (true, false) => format!("[{value}]"),
                    (false, true) => format!("{}: {value}", parameter.name),
                    (false, false) => format!("[{}: {value}]", parameter.name),
                }
            })
            .collect();
        format!("{}({})", self.name, parameters.join(", "))
    }
}

/// All steps that healing rules can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepCatalogue {
    shapes: Vec<StepSyntax>,
}

impl StepCatalogue {
    pub fn standard() -> StepCatalogue {
        let own = |name: &str, parameters| StepSyntax {
            name: name.into(),
            parameters,
            risk: Risk::Low,
            is_action: false,
        };
        let message = || {
            vec![
                place("room", ArgumentKind::Text),
                StepParameter { required: false, ..place("text", ArgumentKind::Text) },
            ]
        };
        let workload = place("workload", ArgumentKind::Target(vec![SubjectKind::Workload]));
        let by = required("by", ArgumentKind::Percent);
        let resource = required("resource", ArgumentKind::Choice(&["memory", "cpu"]));
        let container = optional("container", ArgumentKind::Text);
        let changing = |name: &str, risk, parameters| StepSyntax { risk, ..own(name, parameters) };
        let own = [
            changing(RAISE_LIMIT, Risk::Medium, vec![workload.clone(), resource, by.clone(), container]),
            changing(RAISE_MAXIMUM, Risk::Medium, vec![workload.clone(), by]),
            changing(RETRY_JOB, Risk::Medium, vec![workload.clone()]),
            changing(ADD_NODES, Risk::High, vec![workload.clone()]),
            changing(
                RESTORE_PREVIOUS,
                Risk::High,
                vec![workload.clone(), optional("restart", ArgumentKind::Switch)],
            ),
            own(SCALE_UP, vec![workload, required("replicas", ArgumentKind::Count)]),
            own("notify", message()),
            own("escalate", message()),
        ];
        let definitions = capacity::BUILT_IN.actions().map(|action| action.definition());
        let actions = definitions.filter(|one| one.is_for_rules()).map(StepSyntax::of_action);
        StepCatalogue { shapes: actions.chain(own).collect() }
    }

    /// Returns the catalogue with additional steps for these runbooks.
    /// Rules can use them, but runbooks cannot call each other.
    pub fn with(&self, runbooks: &[Runbook]) -> StepCatalogue {
        let shape = |runbook: &Runbook| {
            let action = runbook.clone().load(capacity::BUILT_IN);
            StepSyntax { is_action: false, ..StepSyntax::of_action(action.definition()) }.with_relative_size()
        };
        let added: Vec<StepSyntax> = runbooks.iter().map(shape).collect();
        let is_replaced = |known: &StepSyntax| {
            COMPUTED.contains(&known.name.as_str()) && added.iter().any(|one| one.name == known.name)
        };
        let kept = self.shapes.iter().filter(|known| !is_replaced(known));
        StepCatalogue { shapes: kept.chain(&added).cloned().collect() }
    }

    pub fn shape(&self, name: &str) -> Option<&StepSyntax> {
        self.shapes.iter().find(|shape| shape.name == name)
    }

    pub fn shapes(&self) -> &[StepSyntax] {
        &self.shapes
    }
}

/// The step that ensures a minimum number of replicas.
/// For a CronJob or Job, it starts a run unless one is active.
const SCALE_UP: &str = "scale_up";

/// Returns the action for a step of a rule, and its parameters by name. `target` has the form
/// `deploy/checkout`. Errors are messages for users.
pub fn action_of(
    catalogue: &Catalogue,
    step: &str,
    target: &str,
    parameters: &Map<String, Value>,
) -> Result<(&'static dyn Action, Map<String, Value>), String> {
    let action = |name: &str| catalogue.action(name).ok_or_else(|| format!("there is no action {name}"));
    let given = |value: Value| value.as_object().cloned().unwrap_or_default();
    if step == SCALE_UP {
        let replicas = parameters.get("replicas").unwrap_or(&Value::Null);
        let kind = parse_target(target)?.kind;
        if !kinds![Job, CronJob].contains(&kind) {
            return Ok((action("scale")?, given(json!({"replicas": replicas, "at_least": true}))));
        }
        if *replicas != 1 {
            return Err(format!("{target} can have only one run at a time; write `replicas: 1`"));
        }
        return Ok((action("run-job")?, given(json!({"unless_running": true}))));
    }
    let action = action(&step.replace('_', "-"))?;
    let mut parameters = parameters.clone();
    for one in action.definition().parameters {
        if let Some((key, value)) = halves(one)
            && let (Some(Value::String(key)), Some(value)) =
                (parameters.remove(key), parameters.remove(value))
        {
            parameters.insert(one.field(), given(json!({key: value})).into());
        }
    }
    Ok((action, parameters))
}

/// Returns the objects that an event can name as a target of these kinds.
fn subjects(kinds: &[&str]) -> Vec<SubjectKind> {
    let all = [
        (SubjectKind::Pod, "Pod"),
        (SubjectKind::Workload, "Deployment"),
        (SubjectKind::Node, "Node"),
        (SubjectKind::Claim, "PersistentVolumeClaim"),
    ];
    all.into_iter().filter(|(_, kind)| kinds.contains(kind)).map(|(subject, _)| subject).collect()
}

/// Returns the two argument names that rules use for a key-value parameter. A command writes
/// `app=nginx:1`, and a rule writes `container: "app", image: "nginx:1"`.
fn halves(one: &catalogue::Parameter) -> Option<(&'static str, &'static str)> {
    match one.kind {
        catalogue::ValueKind::KeyValue(key, value) if one.place == ParameterPosition::AfterTarget => {
            Some((key, value))
        }
        _ => None,
    }
}

fn of_parameter(one: &catalogue::Parameter) -> Vec<StepParameter> {
    let parameter = |name: &str, kind: ArgumentKind| StepParameter {
        alias: one.alias,
        required: one.is_required,
        ..optional(name, kind)
    };
    if let Some((key, value)) = halves(one) {
        return vec![parameter(key, ArgumentKind::Text), parameter(value, ArgumentKind::Text)];
    }
    let kind = match one.kind {
        catalogue::ValueKind::Text
        | catalogue::ValueKind::Person
        | catalogue::ValueKind::NextClusters
        | catalogue::ValueKind::KeyValue(..) => ArgumentKind::Text,
        catalogue::ValueKind::Count(_) => ArgumentKind::Count,
        catalogue::ValueKind::Change => ArgumentKind::Change,
        catalogue::ValueKind::Duration(_) => ArgumentKind::Duration,
        catalogue::ValueKind::Choice(words) => ArgumentKind::Choice(words),
        catalogue::ValueKind::Switch => ArgumentKind::Switch,
    };
    vec![parameter(&one.field(), kind)]
}

fn place(name: &str, kind: ArgumentKind) -> StepParameter {
    StepParameter { required: true, by_place: true, ..optional(name, kind) }
}

fn required(name: &str, kind: ArgumentKind) -> StepParameter {
    StepParameter { required: true, ..optional(name, kind) }
}

fn optional(name: &str, kind: ArgumentKind) -> StepParameter {
    StepParameter { name: name.into(), alias: None, kind, required: false, by_place: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_have_the_parameters_of_their_actions() {
        let catalogue = StepCatalogue::standard();
        let usage = |name: &str| catalogue.shape(name).unwrap().usage();
        for usage_of in [
            "restart(workload)",
            "scale(workload, replicas: +1, [at_least: true], [min: 1], [max: 1], [for: 1m])",
            "scale_up(workload, replicas: 1)",
            "set_image(workload, container: \"…\", image: \"…\", [for: 1m])",
            "rotate_logs(\"…\", [of: pod], [keep: 1], [container: \"…\"])",
            "run_job(\"name\", [unless_running: true], [namespace: \"…\"])",
            "drill(workload, fault: \"pod-kill\", [for: 1m])",
            "notify(\"…\", [\"…\"])",
        ] {
            assert_eq!(usage(usage_of.split('(').next().unwrap()), usage_of);
        }
    }

    #[test]
    fn steps_become_requests_for_actions() {
        let given = |value: Value| value.as_object().cloned().unwrap();
        for (step, target, parameters, action, stored) in [
            (
                "scale",
                "sts/x",
                json!({"replicas": "+2", "max": 12}),
                "scale",
                json!({"replicas": "+2", "max": 12}),
            ),
            (
                "scale_up",
                "deploy/x",
                json!({"replicas": 1}),
                "scale",
                json!({"replicas": 1, "at_least": true}),
            ),
            ("scale_up", "cj/x", json!({"replicas": 1}), "run-job", json!({"unless_running": true})),
            (
                "set_image",
                "deploy/x",
                json!({"container": "a", "image": "b:1"}),
                "set-image",
                json!({"images": {"a": "b:1"}}),
            ),
            (
                "set_resources",
                "deploy/x",
                json!({"limits": "cpu=1,memory=1Gi"}),
                "set-resources",
                json!({"limits": {"cpu": "1", "memory": "1Gi"}}),
            ),
            ("hpa", "deploy/x", json!({}), "hpa", json!({"do": "propose"})),
            (
                "drill",
                "deploy/x",
                json!({"fault": "pod-kill", "for": "5m"}),
                "drill",
                json!({"fault": "pod-kill", "for_s": 300}),
            ),
        ] {
            let (found, parameters) =
                action_of(&capacity::catalogue(), step, target, &given(parameters)).unwrap();
            assert_eq!(found.name(), action);
            assert_eq!(found.read(target, &parameters).unwrap().1, stored, "{step}");
        }
        assert!(
            action_of(&capacity::catalogue(), "scale_up", "job/x", &given(json!({"replicas": 2}))).is_err()
        );
    }
}
