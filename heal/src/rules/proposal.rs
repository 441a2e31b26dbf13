//! The steps that a rule proposes for an event, with their targets and numbers.

use super::symptom::{Symptom, is_word, object_of};
use language::ast::{ANY, ArgumentValue, Attribute, List, RuleStep, SubjectKind, VerifyBlock};
use language::{ArgumentKind, NAMESPACE, StepCatalogue, attribute_text, step_text};
use ledger::Result;
use model::Target;
use model::incident::Cause;
use model::incident::ProposedStep;
use serde_json::{Map, json};
use std::time::Duration;
use text::duration;

#[derive(Clone, Debug, PartialEq)]
pub struct ProposedSteps {
    pub then: Vec<ProposedStep>,
    pub verify: Option<VerifyBlock>,
    /// The steps to run if verification fails.
    pub otherwise: Vec<ProposedStep>,
}

/// The rule applies, but a step cannot be completed for this event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnresolvedStep {
    #[error(
        "the event names no cluster; add a label `cluster` to the alert, or set a default cluster for the intake"
    )]
    Cluster,
    #[error("the event names no {word} for `{step}`")]
    Subject { word: &'static str, step: String },
    #[error("`{step}` needs {attribute}, which is missing or is not a plain name")]
    Attribute { attribute: String, step: String },
    /// The workload has already reached the rule's `min` or `max` replicas.
    #[error("`{step}` has nothing to do: the workload already has {now} replicas")]
    AtBound { step: String, now: u32 },
}

/// A step of a rule. Its arguments were matched with their parameters when the rules were loaded.
#[derive(Debug)]
pub(super) enum Prepared {
    Wait(Duration),
    /// An action. Its target is the first of `targets` that the event names.
    /// Steps that notify people have no target.
    Action {
        action: String,
        targets: Vec<ArgumentValue>,
        parameters: Vec<(String, ArgumentValue)>,
        text: String,
    },
}

impl Prepared {
    /// Prepares the steps of a rule. Leaves out invalid steps, which `check` reports.
    pub fn all(list: &List<RuleStep>, catalogue: &StepCatalogue) -> Vec<Prepared> {
        list.items.iter().filter_map(|item| Prepared::one(&item.value, catalogue)).collect()
    }

    fn one(step: &RuleStep, catalogue: &StepCatalogue) -> Option<Prepared> {
        let call = match step {
            RuleStep::Wait(wait) => return Some(Prepared::Wait(wait.value)),
            RuleStep::Action(call) => call,
        };
        let shape = catalogue.shape(&call.action.value)?;
        let mut places = shape.parameters.iter().filter(|parameter| parameter.by_place);
        let (mut target, mut parameters) = (None, Vec::new());
        for argument in &call.arguments {
            let parameter = match &argument.name {
                Some(name) => shape.parameters.iter().find(|parameter| parameter.is_called(&name.value))?,
                None => places.next()?,
            };
            let given = argument.value.value.clone();
            match parameter.kind {
                ArgumentKind::Target(_) => target = Some(given),
                _ => parameters.push((parameter.name.clone(), given)),
            }
        }
        let usual = shape.parameters.iter().find_map(|parameter| match &parameter.kind {
            ArgumentKind::Target(subjects) => {
                Some(subjects.iter().map(|subject| ArgumentValue::Subject(*subject)).collect())
            }
            _ => None,
        });
        let targets = target.map(|target| vec![target]).or(usual).unwrap_or_default();
        Some(Prepared::Action { action: shape.name.clone(), targets, parameters, text: step_text(step) })
    }
}

pub(super) fn resolve(step: &Prepared, symptom: Symptom<'_>) -> Result<ProposedStep, UnresolvedStep> {
    let (action, targets, given, text) = match step {
        Prepared::Wait(length) => return Ok(ProposedStep::Wait(*length)),
        Prepared::Action { action, targets, parameters, text } => (action, targets, parameters, text),
    };
    let mut target = None;
    for given in targets {
        let named = self::target(text, given, symptom);
        let found = named.is_ok();
        target = Some(named);
        if found {
            break;
        }
    }
    let mut target = target.transpose()?;
    let mut parameters = Map::new();
    let mut note = String::new();
    let changes = given.iter().any(|(_, given)| matches!(given, ArgumentValue::Change(_)));
    let has_replicas = given.iter().any(|(name, _)| name == "replicas");
    for (name, value) in given {
        let value = match value {
            // `min` and `max` limit only a relative number of replicas.
            ArgumentValue::Number(_)
                if has_replicas && !changes && matches!(name.as_str(), "min" | "max") =>
            {
                continue;
            }
            ArgumentValue::Subject(subject) => json!(symptom.event.text(subject.word(), None)),
            ArgumentValue::Attribute(attribute) if attribute_text(attribute) == "cause.replicas" => {
                let missing =
                    || UnresolvedStep::Attribute { attribute: attribute_text(attribute), step: text.clone() };
                json!(symptom.cause.and_then(Cause::replicas).ok_or_else(missing)?)
            }
            ArgumentValue::Attribute(attribute) => json!(word(text, attribute, symptom)?),
            ArgumentValue::Percent(share) => json!({ "percent": share }),
            ArgumentValue::Text(text) => json!(text),
            ArgumentValue::Number(number) => json!(*number as i64),
            ArgumentValue::Duration(length) => json!(duration::show(*length)),
            ArgumentValue::Switch(on) => json!(on),
            ArgumentValue::Change(by) => {
                // The gate adds this to the replicas when the step runs. With an earlier number,
                // `+2` could remove replicas.
                note = "from the current number".into();
                json!(format!("{:+}", *by as i64))
            }
        };
        if let (NAMESPACE, Some(namespace), Some(target)) = (name.as_str(), value.as_str(), &mut target) {
            target.namespace = Some(namespace.into());
            continue;
        }
        parameters.insert(name.clone(), value);
    }
    Ok(ProposedStep::Action { action: action.clone(), target, parameters, note })
}

/// Fails if the first step that scales the event's workload has nothing to do, because the workload
/// has reached the step's `min` or `max`. `now` is its current number of replicas.
pub(super) fn check_bounds(steps: &[Prepared], now: u32) -> Result<(), UnresolvedStep> {
    let first = steps.iter().find_map(|step| match step {
        Prepared::Action { targets, parameters, text, .. }
            if matches!(targets[..], [ArgumentValue::Subject(SubjectKind::Workload)]) =>
        {
            let (_, replicas) = parameters.iter().find(|(name, _)| name == "replicas")?;
            Some((replicas, parameters, text))
        }
        _ => None,
    });
    let Some((ArgumentValue::Change(by), given, text)) = first else { return Ok(()) };
    let bound = |wanted: &str| {
        given.iter().find_map(|(name, given)| match given {
            ArgumentValue::Number(number) if name == wanted => Some(*number),
            _ => None,
        })
    };
    let has_room = match *by > 0.0 {
        true => bound("max").is_none_or(|max| f64::from(now) < max),
        false => f64::from(now) > bound("min").unwrap_or(0.0),
    };
    if has_room { Ok(()) } else { Err(UnresolvedStep::AtBound { step: text.clone(), now }) }
}

/// Returns the value of an attribute. Senders of alerts choose it, so it must be one plain word.
fn word<'a>(step: &str, attribute: &Attribute, symptom: Symptom<'a>) -> Result<&'a str, UnresolvedStep> {
    let missing = || UnresolvedStep::Attribute { attribute: attribute_text(attribute), step: step.into() };
    Some(symptom.text(attribute)).filter(|text| is_word(text)).ok_or_else(missing)
}

fn target(text: &str, given: &ArgumentValue, symptom: Symptom<'_>) -> Result<Target, UnresolvedStep> {
    let subject = &symptom.event.subject;
    let cluster = subject.cluster.clone().ok_or(UnresolvedStep::Cluster)?;
    let namespace = subject.namespace.clone();
    let (kind, name, namespace) = match given {
        ArgumentValue::Subject(word) => {
            let missing = || UnresolvedStep::Subject { word: word.word(), step: text.into() };
            let (kind, name) = object_of(symptom.event, *word).ok_or_else(missing)?;
            (kind.to_string(), name.to_string(), namespace.filter(|_| *word != SubjectKind::Node))
        }
        ArgumentValue::Attribute(attribute) => {
            let kind = match attribute_text(attribute).as_str() {
                "cause.config_map" => "ConfigMap",
                "cause.object" => {
                    symptom.cause.and_then(Cause::restorable).map_or(ANY, |object| &object.kind)
                }
                _ => ANY,
            };
            (kind.to_string(), word(text, attribute, symptom)?.to_string(), namespace)
        }
        ArgumentValue::Text(words) => {
            let (kind, name) = words.split_once('/').unwrap_or((ANY, words));
            (kind.to_string(), name.to_string(), namespace)
        }
        // The checker has already rejected numbers, durations and switches as targets.
        ArgumentValue::Number(_)
        | ArgumentValue::Change(_)
        | ArgumentValue::Percent(_)
        | ArgumentValue::Duration(_)
        | ArgumentValue::Switch(_) => {
            return Err(UnresolvedStep::Subject { word: "target", step: text.into() });
        }
    };
    Ok(Target { cluster, namespace, kind, name, uid: None })
}
