//! Turns a runbook into an action of the catalogue.

use super::{ParameterType, Runbook, RunbookParameter, plan, rights};
use crate::catalogue::{
    Action, BuiltIn, Definition, Parameter, PlanContext, PlanError, Targets, ValueKind, quote,
};
use cluster::argument::ArgumentError;
use cluster::objects::KindAndName;
use cluster::{RbacResource, Right, Verb, by_word, short_kind};
use futures::future::BoxFuture;
use model::Plan;
use serde_json::Value;
use std::sync::{Mutex, PoisonError};
use text::secret::{hide, is_no_secret, is_secret_field};

struct RunbookAction {
    runbook: Runbook,
    definition: &'static Definition,
}

/// All runbooks that this process has loaded. This is no registry: each `Catalogue` has its own list.
/// Their memory outlives every catalogue, so only the process can keep reloads from repeating it.
static KNOWN: Mutex<Vec<&'static RunbookAction>> = Mutex::new(Vec::new());

impl Runbook {
    /// Returns the runbook as an action, and keeps it in memory until the process ends.
    /// Commands, rules and policies have `'static` references to actions.
    /// Loading the same runbook again needs no memory. Each edited version needs about 5 KB.
    pub fn load(self, built_in: BuiltIn) -> &'static dyn Action {
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(same) = known.iter().find(|one| one.runbook == self) {
            return *same;
        }
        let definition = leak(self.definition(built_in));
        let loaded: &'static RunbookAction = leak(RunbookAction { runbook: self, definition });
        known.push(loaded);
        loaded
    }

    /// Returns a target and the required options, for a runbook without an example.
    fn placeholders(&self, kind: &str) -> String {
        let required = self.parameters.iter().filter(|one| one.is_required());
        let options: String =
            required.map(|one| format!(" --{} {}", one.option(), quote(&one.example()))).collect();
        let namespace = if by_word(kind).is_some_and(|kind| !kind.is_namespaced()) { "" } else { " -n shop" };
        format!("{}/example{options}{namespace} -c prod-eu", kind.to_ascii_lowercase())
    }

    fn definition(&self, built_in: BuiltIn) -> Definition {
        let kind = short_kind(&self.kind);
        let parameters: Vec<Parameter> = self.parameters.iter().map(RunbookParameter::parameter).collect();
        let arguments = self.example.clone().unwrap_or_else(|| self.placeholders(&kind));
        let example = format!("{} {arguments}", self.name);
        Definition {
            name: text(&self.name),
            about: text(&self.about),
            targets: Targets {
                kinds: leak([text(&kind)]),
                refusal: text(&format!("cannot be the target of {}", self.name)),
                many: self.many,
            },
            parameters: Vec::leak(parameters),
            example: text(&example),
            risk: self.risk,
            rights: Vec::leak(rights::rights(self, built_in).into_iter().map(declared).collect()),
        }
    }
}

/// Converts a permission to the form that action definitions use.
fn declared(right: Right) -> (&'static [Verb], &'static [RbacResource]) {
    (leak([right.verb]), leak([right.resource]))
}

impl Action for RunbookAction {
    fn definition(&self) -> &'static Definition {
        self.definition
    }

    fn runbook(&self) -> Option<&Runbook> {
        Some(&self.runbook)
    }

    /// Refuses secrets, because the title of the request contains the parameters.
    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        for one in self.runbook.parameters.iter().filter(|one| one.kind == ParameterType::Text) {
            let text = parameters[&one.name].as_str().unwrap_or_default();
            // Accept parameters whose name ends with `secret`. They contain the name of a
            // Kubernetes Secret, which is not confidential.
            let is_secret =
                is_secret_field(&one.name) && !one.name.ends_with("secret") && !is_no_secret(text);
            if is_secret || hide(text) != text {
                return Err(format!(
                    "--{} seems to be a secret, which everybody would see; store it in a Kubernetes Secret, and \
                     let the runbook take the name of that Secret",
                    one.option()
                )
                .into());
            }
        }
        Ok(())
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan, PlanError>> {
        Box::pin(plan::plan(&self.runbook, self.definition, context))
    }
}

impl RunbookParameter {
    fn option(&self) -> String {
        self.name.replace('_', "-")
    }

    fn is_required(&self) -> bool {
        self.default.is_none() && self.kind != ParameterType::Switch
    }

    /// Returns an example value for the parameter.
    fn example(&self) -> String {
        match &self.kind {
            ParameterType::Text | ParameterType::Switch => "example".into(),
            ParameterType::Count(range) => range.start().to_string(),
            ParameterType::Duration(range) => format!("{}s", range.start().as_secs()),
            ParameterType::Choice(words) => words.first().cloned().unwrap_or_default(),
        }
    }

    fn parameter(&self) -> Parameter {
        let kind = match &self.kind {
            ParameterType::Text => ValueKind::Text,
            ParameterType::Switch => ValueKind::Switch,
            ParameterType::Count(range) => ValueKind::Count(range.clone()),
            ParameterType::Duration(range) => ValueKind::Duration(range.clone()),
            ParameterType::Choice(words) => {
                ValueKind::Choice(Vec::leak(words.iter().map(|word| text(word)).collect::<Vec<_>>()))
            }
        };
        Parameter {
            is_required: self.is_required(),
            default: self.default.as_deref().map(text),
            ..Parameter::option(text(&self.option()), kind, text(&self.help))
        }
    }
}

fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}

fn text(text: &str) -> &'static str {
    String::leak(text.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Formula, Risk};
    use serde_json::json;

    fn runbook() -> Runbook {
        Runbook {
            name: "kafka-scale-out".into(),
            about: "Add brokers".into(),
            example: None,
            target: "pool".into(),
            kind: "KafkaNodePool.kafka.strimzi.io".into(),
            many: false,
            parameters: vec![RunbookParameter {
                name: "add_brokers".into(),
                kind: ParameterType::Count(1..=10),
                default: None,
                help: "Number of brokers".into(),
            }],
            risk: Risk::High,
            undo_on_failure: false,
            lasts: None,
            before: Vec::new(),
            steps: Vec::new(),
        }
    }

    #[test]
    fn a_runbook_is_an_action_with_a_command_and_an_example_that_parses() {
        let action = runbook().load(BuiltIn::OWN);
        assert!(action.is_runbook());
        action.command().debug_assert();
        assert_eq!(
            action.definition().example,
            "kafka-scale-out kafkanodepool/example --add-brokers 1 -n shop -c prod-eu"
        );
        let line = "kafka-scale-out kafkanodepool/events --add-brokers 2".split(' ');
        let matches = action.command().try_get_matches_from(line).unwrap();
        let (named, parameters) = action.parse(&matches).unwrap();
        assert_eq!((named.kind.as_str(), named.name.as_str()), ("KafkaNodePool", "events"));
        assert_eq!(parameters, json!({"add_brokers": 2}));
    }

    #[test]
    fn the_name_of_a_custom_object_is_enough_and_becomes_no_path() {
        let read = |target: &str, many: bool| {
            let action = Runbook { many, parameters: Vec::new(), ..runbook() }.load(BuiltIn::OWN);
            action.read(target, &serde_json::Map::new()).map(|(named, _)| named.name)
        };
        assert_eq!(read("events", false).unwrap(), "events");
        assert!(read("events,logs", false).is_err() && read("a/../b", false).is_err());
        assert_eq!(read("KafkaNodePool/events,logs", true).unwrap(), "events,logs");
        assert_eq!(read("team == data", true).unwrap(), "team=data");
        assert!(read("a,../b", true).is_err() && read("team=a&limit=1", true).is_err());
        let found = read("deploy/x", false).unwrap_err();
        assert_eq!(
            found.message,
            "a Deployment cannot be the target of kafka-scale-out; this works on KafkaNodePools"
        );
    }

    #[test]
    fn a_parameter_cannot_be_a_secret() {
        for (name, value, is_refused) in [
            ("db_password", "hunter2", true),
            ("url", "https://ann:hunter2@example.org", true),
            ("tls_secret", "web-tls", false),
            ("key", "tier", false),
        ] {
            let help = "A text".to_string();
            let parameter =
                RunbookParameter { name: name.into(), kind: ParameterType::Text, default: None, help };
            let action = Runbook { parameters: vec![parameter], ..runbook() }.load(BuiltIn::OWN);
            let given = json!({name: value}).as_object().cloned().unwrap();
            let read = action.read("events", &given);
            assert_eq!(read.is_err(), is_refused, "{read:?}");
            assert!(is_refused != format!("{read:?}").contains(value), "{read:?}");
        }
    }

    #[test]
    fn equal_runbooks_are_kept_once() {
        let address = |action: &'static dyn Action| std::ptr::from_ref(action).cast::<()>();
        let other = Runbook { lasts: Some(Formula::Value(json!(60))), ..runbook() };
        assert_eq!(address(runbook().load(BuiltIn::OWN)), address(runbook().load(BuiltIn::OWN)));
        assert_ne!(address(runbook().load(BuiltIn::OWN)), address(other.load(BuiltIn::OWN)));
    }

    #[test]
    fn kinds_lose_their_group_unless_a_built_in_kind_has_the_same_name() {
        for (kind, short) in [
            ("Node", "Node"),
            ("Job.batch", "Job"),
            ("KafkaNodePool.kafka.strimzi.io", "KafkaNodePool"),
            ("Service.serving.knative.dev", "Service.serving.knative.dev"),
        ] {
            assert_eq!(short_kind(kind), short);
        }
    }
}
