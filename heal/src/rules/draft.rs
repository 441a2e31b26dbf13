//! Writes a draft of a runbook from the actions that people took during an incident.

use actions::catalogue::{Action, ParameterPosition, ValueKind};
use actions::runbook::ParameterType;
use cluster::by_word;
use language::{accepts_text, format, parse, quoted};
use model::incident::{Group, Incident};
use model::{Kind, Target, action_name};
use serde_json::Value;
use std::collections::BTreeSet;
use text::duration;

/// A request that somebody made during the incident.
#[derive(Clone, Debug)]
pub struct ManualRequest {
    pub action: String,
    /// The parameters, as stored in the request.
    pub parameters: Value,
    pub target: Target,
    /// When and by whom the request was made, such as `09:31 UTC ann`.
    pub by: String,
    /// The command, such as `scale deploy/checkout 6`.
    pub line: String,
    pub succeeded: bool,
}

/// An argument of a step, in the syntax of runbooks.
#[derive(Clone, Debug, PartialEq)]
struct DraftArgument {
    name: String,
    accepts: ParameterType,
    value: String,
    help: &'static str,
}

/// The parts of the runbook that have been written so far.
struct DraftParts<'a> {
    /// The target of the runbook. `None` if no change had a suitable target.
    target: Option<&'a Target>,
    /// The name of the target in formulas.
    subject: String,
    parameters: String,
    /// Names that are already used for the target and for parameters.
    taken: BTreeSet<String>,
    steps: String,
}

/// Writes a draft of a runbook. It has valid syntax, and comments show where people must complete
/// it. `changes` are the requests of people, and `questions` their queries.
/// Both must be in chronological order.
pub fn draft(incident: &Incident, changes: &[ManualRequest], questions: &[String]) -> String {
    let names: Vec<&str> = incident.names.iter().map(String::as_str).collect();
    let names = names.join(", ");
    let what = format!("{}: {names} at {}", incident.id.short(), incident.group.place());
    let mut text = format!("# Drafted from incident {}.\n", plain(&what));
    text.push_str("# - What must be true before the first step? Add `when … else \"…\"`.\n");
    text.push_str("# - Delete the steps that did not help.\n");
    text.push_str("# - What shows that it worked? Add `wait 5m until …` as the last step.\n");
    if !questions.is_empty() {
        text.push_str("# People looked at:\n");
        questions.iter().for_each(|line| text.push_str(&format!("#   {}\n", plain(line))));
    }
    let known = |change: &&ManualRequest| by_word(&change.target.kind).is_some();
    let mut callable = changes.iter().filter(|change| change.succeeded && arguments(change).is_some());
    let target = callable.find(known).or_else(|| changes.iter().find(known)).map(|change| &change.target);
    let kind = target.map_or_else(|| kind_of(incident), |target| target.kind.clone());
    let is_many = target.is_some_and(|target| is_many(&target.name));
    let subject = if is_many { "targets".to_string() } else { kind.to_lowercase() };
    let taken = BTreeSet::from([subject.clone()]);
    let mut draft = DraftParts { target, subject, parameters: String::new(), taken, steps: String::new() };
    let groups = groups(changes);
    groups.iter().for_each(|group| draft.add(group));
    if !changes.iter().any(|change| change.succeeded) {
        draft.by_hand("Petrel recorded no successful change for this incident. Write the first step here");
    }
    let DraftParts { subject, parameters, steps, .. } = draft;
    text.push_str(&format!(
        "runbook {} {{\n  about {}\n  target {subject}: {}{}\n{parameters}  then [\n{steps}  ]\n}}\n",
        quoted(&name(&names)),
        quoted(&format!("Repair {names}")),
        if is_many { "many " } else { "" },
        quoted(&kind),
    ));
    let (file, problems) = parse(&text);
    if problems.is_empty() { format(&file) } else { text }
}

impl DraftParts<'_> {
    /// Adds one step for several changes with the same action and target.
    fn add(&mut self, changes: &[&ManualRequest]) {
        for ManualRequest { by, line, succeeded, .. } in changes {
            let result = if *succeeded { "" } else { " (did not succeed)" };
            self.steps.push_str(&format!("    # {}{result}\n", plain(&format!("{by}: {line}"))));
        }
        let done: Vec<&ManualRequest> = changes.iter().copied().filter(|change| change.succeeded).collect();
        let Some(last) = done.last() else { return };
        let Some(arguments) = done.iter().map(|change| arguments(change)).collect::<Option<Vec<_>>>() else {
            return self.by_hand(&format!("Do this by hand: {}", last.line));
        };
        let is_own = self.target == Some(&last.target);
        let is_each = is_own && is_many(&last.target.name);
        let mut call = vec![match (is_own, is_each) {
            (_, true) => "one".into(),
            (true, false) => self.subject.clone(),
            (false, false) => other(&last.target),
        }];
        for argument in arguments.last().into_iter().flatten() {
            let is_same = arguments.iter().all(|others| others.contains(argument));
            let value = match is_same || argument.accepts == ParameterType::Switch {
                true => argument.value.clone(),
                false => self.declare(argument, &last.action),
            };
            call.push(format!("{}: {value}", argument.name));
        }
        let call = format!("{}({})", last.action.replace('-', "_"), call.join(", "));
        self.steps.push_str(&match is_each {
            true => format!("    for each one in targets {{ {call} }},\n"),
            false => format!("    {call},\n"),
        });
    }

    /// Adds a parameter for an argument whose value was not always the same.
    /// Its default is the last value. Returns the name of the parameter.
    fn declare(&mut self, argument: &DraftArgument, action: &str) -> String {
        let mut name = argument.name.clone();
        while !self.taken.insert(name.clone()) {
            name = format!("{}_{name}", action.replace('-', "_"));
        }
        self.parameters.push_str(&format!(
            "  param {name}: {} default {} {}\n",
            accepts_text(&argument.accepts),
            argument.value,
            quoted(argument.help)
        ));
        name
    }

    /// Adds a step that asks people to do something, and waits until they confirm it.
    fn by_hand(&mut self, what: &str) {
        self.steps.push_str(&format!("    approve within 2h show {},\n", quoted(&plain(what))));
    }
}

/// Groups the changes by action and target. The groups are in the order of their first change.
fn groups(changes: &[ManualRequest]) -> Vec<Vec<&ManualRequest>> {
    let mut groups: Vec<Vec<&ManualRequest>> = Vec::new();
    for change in changes {
        let is_same = |group: &&mut Vec<&ManualRequest>| {
            (&group[0].action, &group[0].target) == (&change.action, &change.target)
        };
        match groups.iter_mut().find(is_same) {
            Some(group) => group.push(change),
            None => groups.push(vec![change]),
        }
    }
    groups
}

/// Returns the arguments of the step for a change.
/// Returns `None` if runbooks cannot make this change.
fn arguments(change: &ManualRequest) -> Option<Vec<DraftArgument>> {
    // Drills are not allowed in runbooks.
    let is_fault = matches!(change.action.as_str(), action_name::DRILL | action_name::INJECT_DELAY);
    let action: &dyn Action =
        capacity::BUILT_IN.actions().find(|one| one.name() == change.action && !is_fault)?;
    if !action.definition().is_for_rules() {
        return None;
    }
    let mut arguments = Vec::new();
    for parameter in action.definition().parameters {
        let stored = &change.parameters[parameter.key()];
        let mut add = |name: String, accepts: ParameterType, value: String| {
            arguments.push(DraftArgument { name, accepts, value, help: parameter.help });
        };
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), String::from);
        match (&parameter.kind, stored) {
            (_, Value::Null) => {}
            (ValueKind::KeyValue(key, of), Value::Object(pairs))
                if parameter.place == ParameterPosition::AfterTarget =>
            {
                // A step can change only one container.
                let (Some((name, value)), 1) = (pairs.iter().next(), pairs.len()) else { return None };
                add(key.to_string(), ParameterType::Text, quoted(name));
                add(of.to_string(), ParameterType::Text, quoted(&text(value)));
            }
            (ValueKind::KeyValue(..), Value::Object(pairs)) => {
                let pairs: Vec<String> =
                    pairs.iter().map(|(name, value)| format!("{name}={}", text(value))).collect();
                add(parameter.field(), ParameterType::Text, quoted(&pairs.join(",")));
            }
            (ValueKind::Count(range), count) => {
                add(parameter.field(), ParameterType::Count(range.clone()), count.to_string());
            }
            (ValueKind::Change, count @ Value::Number(_)) => {
                add(parameter.field(), ParameterType::Count(0..=1000), count.to_string());
            }
            (ValueKind::Duration(range), time) => {
                let time = std::time::Duration::from_secs(time.as_u64()?);
                add(parameter.field(), ParameterType::Duration(range.clone()), duration::show(time));
            }
            (ValueKind::Choice(words), word) => {
                let words = words.iter().map(|word| word.to_string()).collect();
                add(parameter.field(), ParameterType::Choice(words), quoted(&text(word)));
            }
            (ValueKind::Switch, _) => add(parameter.field(), ParameterType::Switch, "true".into()),
            (
                ValueKind::Text
                | ValueKind::Person
                | ValueKind::NextClusters
                | ValueKind::Change
                | ValueKind::KeyValue(..),
                value,
            ) => {
                add(parameter.field(), ParameterType::Text, quoted(&text(value)));
            }
        }
        // Leave out arguments that equal the default of the command.
        let default = parameter.default.map(|default| match &parameter.kind {
            ValueKind::Count(_) => default.to_string(),
            ValueKind::Duration(_) => duration::parse(default).map(duration::show).unwrap_or_default(),
            _ => quoted(default),
        });
        arguments.pop_if(|last| last.name == parameter.field() && Some(&last.value) == default.as_ref());
    }
    Some(arguments)
}

/// Writes the target of a step if it is not the target of the runbook.
fn other(target: &Target) -> String {
    let namespace = target.namespace.as_ref().map(|name| format!(", {}", quoted(name)));
    match by_word(&target.kind) {
        Some(kind) if !is_many(&target.name) => {
            format!(
                "object({}, {}{})",
                quoted(kind.name()),
                quoted(&target.name),
                namespace.unwrap_or_default()
            )
        }
        _ => quoted(&format!("{}/{}", target.kind.to_lowercase(), target.name)),
    }
}

/// Whether a name stands for several objects, such as `n1,n2` or `pool=gpu`.
fn is_many(name: &str) -> bool {
    name.contains([',', '=', '!', '('])
}

fn kind_of(incident: &Incident) -> String {
    let kind = match &incident.group {
        Group::Workload { workload, .. } => by_word(&workload.kind),
        Group::Node { .. } => by_word("node"),
        Group::Object { .. } | Group::Name { .. } => None,
    };
    kind.map_or(Kind::Deployment.name(), |kind| kind.name()).into()
}

/// Converts the name of an alert to the name of a runbook:
/// `HighErrorRate` becomes `repair-high-error-rate`.
fn name(alert: &str) -> String {
    let mut words = String::from("repair-");
    let mut was_high = true;
    for letter in alert.chars().take(40) {
        if letter.is_ascii_uppercase() && !was_high {
            words.push('-');
        }
        was_high = letter.is_ascii_uppercase();
        words.push(if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '-' });
    }
    words.split('-').filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}

/// Removes line breaks and other control characters, so that the text fits in a one-line comment.
fn plain(text: &str) -> String {
    text.chars().map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;
    use language::{ProblemLevel, StepCatalogue, check};
    use model::event::{Severity, Workload};
    use model::incident::Times;
    use serde_json::json;

    fn incident() -> Incident {
        let at = Timestamp::UNIX_EPOCH;
        Incident {
            harm_ended: None,
            later_alerts: Vec::new(),
            problem_since: None,
            id: "0190a5a4-0000-7000-8000-00001f3c9a2b".parse().unwrap(),
            group: Group::Workload {
                cluster: Some("prod".into()),
                namespace: Some("shop".into()),
                workload: Workload { kind: "Deployment".into(), name: "checkout".into() },
            },
            severity: Severity::INFORMATION,
            alerts: 1,
            active: 0,
            names: ["HighErrorRate".to_string()].into(),
            taken: None,
            taken_for: None,
            denied: false,
            denial: None,
            inheritance: None,
            escalated: None,
            healings: Vec::new(),
            end: None,
            times: Times {
                began: at,
                detected: at,
                proposed: None,
                approved: None,
                acted: None,
                recovered: None,
            },
        }
    }

    fn change(line: &str, succeeded: bool) -> ManualRequest {
        let words = shell_words::split(line).unwrap();
        let (named, parameters) = match capacity::BUILT_IN.actions().find(|action| action.name() == words[0])
        {
            Some(action) => action.parse(&action.command().try_get_matches_from(&words).unwrap()).unwrap(),
            None => (cluster::objects::KindAndName { kind: "Node".into(), name: "n1".into() }, json!({})),
        };
        let is_namespaced = by_word(&named.kind).is_none_or(Kind::is_namespaced);
        let target = Target::new("prod", is_namespaced.then_some("shop"), named.kind, named.name);
        ManualRequest {
            action: words[0].clone(),
            parameters,
            target,
            by: "09:31 ann".into(),
            line: line.into(),
            succeeded,
        }
    }

    fn errors(source: &str) -> Vec<String> {
        let (file, mut problems) = parse(source);
        problems.extend(check(&file, &StepCatalogue::standard()));
        let errors = problems.iter().filter(|problem| problem.level == ProblemLevel::Error);
        errors.map(|problem| problem.render("draft.heal", source, false)).collect()
    }

    #[test]
    fn values_that_differed_become_parameters() {
        let changes = [
            change("scale deploy/checkout 6", true),
            change("restart sts/db", false),
            change("scale deploy/checkout 8", true),
            change("set-image deploy/checkout app=shop:2", true),
            change("cordon node/n1", true),
        ];
        let text = draft(&incident(), &changes, &["logs deploy/checkout -n shop -c prod".into()]);
        assert_eq!(errors(&text), [""; 0], "{text}");
        insta::assert_snapshot!(text);
    }

    #[test]
    fn every_action_gives_a_valid_draft() {
        for action in capacity::BUILT_IN.actions() {
            let example = action.definition().example;
            let end = example.find(" -n ").or(example.find(" -c ")).unwrap_or(example.len());
            let changes = [change(&example[..end], true), change("drain node/n1,n2", true)];
            for changes in [&changes[..], &changes[1..], &changes[..1], &[]] {
                let text = draft(&incident(), changes, &[]);
                assert_eq!(errors(&text), [""; 0], "{text}");
            }
        }
    }

    #[test]
    fn text_of_people_stays_a_comment() {
        let mut odd = change("restart deploy/checkout", true);
        odd.line = "x\n} runbook \"evil\" {".into();
        let mut incident = incident();
        incident.names = ["a\"\n]".to_string()].into();
        let text = draft(&incident, &[odd.clone(), change("cordon node/n1", true)], &[odd.line]);
        assert_eq!((errors(&text), parse(&text).0.runbooks.len()), (Vec::new(), 1), "{text}");
    }
}
