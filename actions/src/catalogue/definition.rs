//! The definition of an action: its name, targets and parameters.
//!
//! Petrel derives everything else from the [`Definition`]: the command with help and completion,
//! the step in healing rules, the JSON schema of the HTTP API, and the Kubernetes permissions.

use super::parameter::{Parameter, ParameterPosition, ValueKind};
use crate::query::selector;
use cluster::argument::ArgumentError;
use cluster::objects::{KindAndName, accept, listed, split_target};
use cluster::{RbacResource, Right, Verb, by_word};
use model::{Risk, Target};
use serde_json::{Map, Value, json};

/// The kind of node pools that the configuration names. Kubernetes has no such kind.
pub const POOL: &str = "Pool";
/// The kind of Helm releases. Kubernetes has no such kind.
pub const RELEASE: &str = "Release";

pub struct Definition {
    /// The name in commands: `set-image`. Rules write `set_image`.
    pub name: &'static str,
    /// A short description for lists of commands.
    pub about: &'static str,
    pub targets: Targets,
    pub parameters: &'static [Parameter],
    /// An example of a complete command.
    pub example: &'static str,
    /// The usual risk of the action. Each plan starts with this risk, and planning can change it.
    /// A healing rule must verify each step whose usual risk is above low.
    pub risk: Risk,
    /// Kubernetes permissions to plan, run, verify and undo the action.
    pub rights: &'static [(&'static [Verb], &'static [RbacResource])],
}

/// The objects that an action works on.
pub struct Targets {
    pub kinds: &'static [&'static str],
    /// The end of the error message for a target of an unsupported kind, such as `cannot be paused`
    /// in "a DaemonSet cannot be paused".
    pub refusal: &'static str,
    /// The target may be a list of names (`node/n1,n2`) or a label selector (`node/pool=gpu`).
    pub many: bool,
}

impl Targets {
    /// Parses a target such as `deploy/checkout`. The error is shown to people.
    fn read(&self, text: &str) -> Result<KindAndName, ArgumentError> {
        let (kind, name) = self.split(text)?;
        accept(kind, self.kinds, self.refusal)?;
        if self.many && is_selector(name) {
            let selector = selector::parse(name).map_err(|why| ArgumentError::at(name, why))?;
            return Ok(KindAndName { kind: kind.into(), name: selector.to_string() });
        }
        if kind != POOL {
            let names = if self.many { name.split(',').collect() } else { vec![name] };
            names.into_iter().try_for_each(|name| KindAndName::new(kind, name).map(drop))?;
        }
        Ok(KindAndName { kind: kind.into(), name: name.into() })
    }

    /// Splits a target into kind and name. The kind is optional if the action has only one.
    fn split<'t>(&self, text: &'t str) -> Result<(&'static str, &'t str), ArgumentError> {
        match (text.split_once('/'), self.kinds) {
            // Read a word without a slash as the target's name, except for a built-in kind, as in
            // `drain node`. In actions for custom kinds, every such word is a name, even `events`.
            (None, [kind]) if by_word(text).is_none() || by_word(kind).is_none() => Ok((kind, text)),
            (Some((word, name)), kinds) => match kinds.iter().find(|kind| kind.eq_ignore_ascii_case(word)) {
                Some(kind) => Ok((kind, name)),
                None => split_target(text),
            },
            _ => split_target(text),
        }
    }
}

/// Returns true if the name of a target is a label selector, not a list of names.
pub fn is_selector(name: &str) -> bool {
    name.contains(['=', '!', '('])
}

impl Definition {
    /// Returns true if healing rules and runbooks can use the action as a step.
    /// Excluded are actions on whole namespaces, with files or Helm charts, and those that change nothing.
    pub fn is_for_rules(&self) -> bool {
        self.file().is_none()
            && !matches!(self.targets.kinds, [RELEASE | "Namespace"])
            && !self.rights.is_empty()
    }

    /// Returns the first parameter of this kind with its text, if the request has one.
    pub fn given<'a>(&self, kind: ValueKind, parameters: &'a Value) -> Option<(&'static Parameter, &'a str)> {
        let parameter = self.parameters.iter().find(|parameter| parameter.kind == kind)?;
        Some((parameter, parameters[parameter.key()].as_str()?))
    }

    pub fn rights(&self) -> Vec<Right> {
        let right = |verbs: &'static [Verb], resource: RbacResource| {
            verbs.iter().map(move |verb| Right { resource, verb: *verb })
        };
        let all = self.rights.iter();
        all.flat_map(|(verbs, resources)| resources.iter().flat_map(move |one| right(verbs, *one))).collect()
    }

    /// Returns the command without the options that all commands share.
    pub fn command(&self) -> clap::Command {
        let arguments = |place: ParameterPosition| {
            self.parameters.iter().filter(move |one| one.place == place).map(Parameter::argument)
        };
        let kinds = listed(self.targets.kinds, " or ");
        let help = match self.targets.many {
            true => format!("{kinds}; also several names (a,b) or a label (app=web)"),
            false => kinds,
        };
        let target = clap::Arg::new("target").value_name("KIND/NAME").required(true).help(help);
        clap::Command::new(self.name)
            .about(self.about)
            .args(arguments(ParameterPosition::BeforeTarget))
            .arg(target)
            .args(arguments(ParameterPosition::AfterTarget))
            .args(arguments(ParameterPosition::Option))
            .after_help(format!("Example: {}", self.example))
    }

    /// Returns the typed target and parameters, for [`Definition::read`].
    pub(super) fn typed(&self, matches: &clap::ArgMatches) -> (String, Map<String, Value>) {
        let given = self.parameters.iter().filter_map(|one| Some((one.field(), one.typed(matches)?)));
        (matches.get_one::<String>("target").cloned().unwrap_or_default(), given.collect())
    }

    /// Checks a target such as `deploy/checkout` and parameters by name.
    /// Returns target and parameters as a request stores them, with defaults filled in.
    /// The error is shown to people.
    pub(super) fn read(
        &self,
        target: &str,
        given: &Map<String, Value>,
    ) -> Result<(KindAndName, Value), ArgumentError> {
        let known = |name: &String| self.parameters.iter().any(|one| one.field() == *name);
        if let Some(unknown) = given.keys().find(|name| !known(name)) {
            let why = format!("{} has no parameter '{}'", self.name, unknown.escape_debug());
            return Err(ArgumentError::at(unknown, why));
        }
        let named = self.targets.read(target)?;
        let mut stored = Map::new();
        for parameter in self.parameters {
            let default = parameter.default.map(Value::from);
            match given.get(&parameter.field()).or(default.as_ref()) {
                Some(value) => {
                    stored.extend(parameter.read(value)?.map(|value| (parameter.key(), value)));
                }
                None if parameter.is_required => {
                    return Err(format!("{} needs {}", self.name, parameter.name).into());
                }
                None => {}
            }
        }
        Ok((named, Value::Object(stored)))
    }

    /// Returns the equivalent command: `scale deployment/checkout 6 -n shop -c prod-eu`.
    pub fn line(&self, target: &Target, parameters: &Value) -> String {
        let written = |place: ParameterPosition| {
            let here = self.parameters.iter().filter(move |one| one.place == place);
            here.flat_map(move |one| one.written(&parameters[one.key()]))
        };
        // A value that looks like an option goes after `--`.
        // A relative number such as `-1` needs no `--`.
        let is_like_option = |one: &Parameter| {
            one.place == ParameterPosition::AfterTarget
                && one.kind != ValueKind::Change
                && one.written(&parameters[one.key()]).iter().any(|word| word.starts_with('-'))
        };
        let are_last = self.parameters.iter().any(is_like_option);
        let mut words = vec![self.name.to_string()];
        words.extend(written(ParameterPosition::BeforeTarget));
        words.push(format!("{}/{}", target.kind.to_ascii_lowercase(), target.name));
        if !are_last {
            words.extend(written(ParameterPosition::AfterTarget));
        }
        words.extend(written(ParameterPosition::Option));
        words.extend(target.namespace.iter().flat_map(|name| ["-n".to_string(), name.clone()]));
        words.extend(["-c".to_string(), target.cluster.clone()]);
        if are_last {
            words.push("--".into());
            words.extend(written(ParameterPosition::AfterTarget));
        }
        words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
    }

    /// Describes the parameters without those that have their default value: `add 2, lasts 2h`.
    pub fn choices(&self, parameters: &Value) -> String {
        let words = |one: &Parameter| one.written(&parameters[one.key()]).join(" ");
        let all = self.parameters.iter().map(words).filter(|words| !words.is_empty());
        all.map(|words| words.trim_start_matches("--").to_string()).collect::<Vec<_>>().join(", ")
    }

    pub fn file(&self) -> Option<&'static Parameter> {
        self.parameters.iter().find(|one| one.place == ParameterPosition::File)
    }

    /// Returns the parameters without the text of attached files, which can contain secrets.
    pub fn without_files(&self, parameters: &Value) -> Value {
        let mut open = parameters.clone();
        if let Some(text) = self.file().and_then(|file| open.get_mut(file.key())) {
            *text = format!("({} KB)", text.as_str().unwrap_or_default().len().div_ceil(1024)).into();
        }
        open
    }

    /// Returns the JSON schema of the parameters.
    pub fn schema(&self) -> Value {
        let properties: Map<String, Value> =
            self.parameters.iter().map(|one| (one.field(), one.schema())).collect();
        let required: Vec<String> =
            self.parameters.iter().filter(|one| one.is_required).map(Parameter::field).collect();
        json!({
            "type": "object",
            "properties": properties,
            "required": required,
            "additionalProperties": false,
        })
    }
}

/// Quotes a word of a command if necessary.
pub fn quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@,+=%^".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_string()
    } else if !word.contains(['"', '\\', '$', '`']) {
        format!("\"{word}\"")
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}
