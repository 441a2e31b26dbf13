//! Defines the parameters of actions.
//! Each kind of parameter means the same in commands, rules and the HTTP API.

use clap::builder::PossibleValuesParser;
use cluster::argument::ArgumentError;
use serde_json::{Map, Value, json};
use std::{ops::RangeInclusive, time::Duration};
use text::shorten::excerpt;

pub struct Parameter {
    /// The name, for example `at-least`: `--at-least` in commands, `at_least` in rules and in JSON.
    pub name: &'static str,
    /// An earlier name of the parameter that still works.
    pub alias: Option<&'static str>,
    pub kind: ValueKind,
    /// Explains the value to people, with an example.
    pub help: &'static str,
    /// The place of the parameter in a command.
    pub place: ParameterPosition,
    pub is_required: bool,
    pub default: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterPosition {
    /// The value comes before the target: `drill crash-loop deploy/checkout`.
    BeforeTarget,
    /// The value comes after the target: `scale deploy/checkout 6`.
    AfterTarget,
    /// The value follows the name of an option: `--keep 7`.
    Option,
    /// An attached file, or the text below the command.
    /// Files can contain secrets, so requests store only their size.
    File,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueKind {
    Text,
    /// The name of a person in the policy file.
    Person,
    /// Clusters on which Petrel repeats the request after it has succeeded: `prod-us,prod-ap`.
    NextClusters,
    /// A whole number.
    Count(RangeInclusive<u32>),
    /// A whole number, or a change of the current one: `6`, `+2`, `-1`.
    Change,
    /// A duration such as `500ms` or `5m`.
    /// Requests store it in seconds, or in milliseconds if the minimum is below a second.
    Duration(RangeInclusive<Duration>),
    /// One of these words, such as `crash-loop`.
    Choice(&'static [&'static str]),
    /// A switch, which has no value, such as `--force`.
    Switch,
    /// Pairs of a name and a value. `KeyValue("container", "image")` accepts `app=nginx:1`.
    KeyValue(&'static str, &'static str),
}

/// The largest number, and the largest change of a number.
const MAX_NUMBER: u32 = 999_999;

impl Parameter {
    pub const fn option(name: &'static str, kind: ValueKind, help: &'static str) -> Parameter {
        Parameter {
            name,
            alias: None,
            kind,
            help,
            place: ParameterPosition::Option,
            is_required: false,
            default: None,
        }
    }

    /// Creates a required parameter after the target.
    pub const fn after_target(name: &'static str, kind: ValueKind, help: &'static str) -> Parameter {
        Parameter { place: ParameterPosition::AfterTarget, ..Parameter::option(name, kind, help).required() }
    }

    /// Creates a required parameter before the target.
    pub const fn before_target(name: &'static str, kind: ValueKind, help: &'static str) -> Parameter {
        Parameter { place: ParameterPosition::BeforeTarget, ..Parameter::option(name, kind, help).required() }
    }

    /// Creates a file parameter. It is optional for the command parser, so that planning can report
    /// a missing file with a better message.
    pub const fn file(name: &'static str, help: &'static str) -> Parameter {
        Parameter { place: ParameterPosition::File, ..Parameter::option(name, ValueKind::Text, help) }
    }

    pub const fn required(mut self) -> Parameter {
        self.is_required = true;
        self
    }

    pub const fn optional(mut self) -> Parameter {
        self.is_required = false;
        self
    }

    pub const fn alias(mut self, alias: &'static str) -> Parameter {
        self.alias = Some(alias);
        self
    }

    /// Sets the default value of a parameter. Rules and API calls may then omit the parameter.
    /// Commands may omit it only if it is an option.
    pub const fn or(mut self, default: &'static str) -> Parameter {
        self.is_required = false;
        self.default = Some(default);
        self
    }

    /// Returns the name in rules and in JSON.
    pub fn field(&self) -> String {
        self.name.replace('-', "_")
    }

    /// Returns the name in stored requests, which policies see as `params`.
    /// Names of durations end with their unit: `for_s`, `delay_ms`.
    pub fn key(&self) -> String {
        match &self.kind {
            ValueKind::Duration(range) if in_millis(range) => format!("{}_ms", self.field()),
            ValueKind::Duration(_) => format!("{}_s", self.field()),
            _ => self.field(),
        }
    }

    pub(super) fn argument(&self) -> clap::Arg {
        let argument = clap::Arg::new(self.name).help(self.help);
        let argument = match self.place {
            ParameterPosition::Option => {
                argument.long(self.name).aliases(self.alias).required(self.is_required)
            }
            ParameterPosition::AfterTarget => argument.required(self.is_required),
            ParameterPosition::BeforeTarget | ParameterPosition::File => argument.required(true),
        };
        let argument = match self.default.filter(|_| self.place != ParameterPosition::BeforeTarget) {
            Some(default) => argument.default_value(default),
            None => argument,
        };
        let argument = match &self.kind {
            ValueKind::Count(_) if self.place == ParameterPosition::Option => argument.value_name("N"),
            ValueKind::Text | ValueKind::Person | ValueKind::NextClusters | ValueKind::Count(_) => {
                argument.value_name(self.name.to_uppercase())
            }
            ValueKind::Change => argument.value_name(self.name.to_uppercase()).allow_negative_numbers(true),
            ValueKind::Duration(_) => argument.value_name("TIME"),
            ValueKind::Choice(words) if words.len() < 4 => argument
                .value_name(words.join("|"))
                .value_parser(PossibleValuesParser::new(words.iter().copied()))
                .hide_possible_values(true),
            ValueKind::Choice(words) => argument
                .value_name(self.name.to_uppercase())
                .value_parser(PossibleValuesParser::new(words.iter().copied())),
            ValueKind::Switch => return argument.action(clap::ArgAction::SetTrue),
            ValueKind::KeyValue(key, value) => {
                let argument = argument.value_name(format!("{key}={value}").to_uppercase());
                return match self.place {
                    ParameterPosition::Option => {
                        argument.value_delimiter(',').num_args(1).action(clap::ArgAction::Append)
                    }
                    ParameterPosition::BeforeTarget
                    | ParameterPosition::AfterTarget
                    | ParameterPosition::File => argument.num_args(1..),
                };
            }
        };
        argument.action(clap::ArgAction::Set)
    }

    pub(super) fn typed(&self, matches: &clap::ArgMatches) -> Option<Value> {
        match self.kind {
            _ if self.place == ParameterPosition::File => None,
            ValueKind::Switch => matches.get_flag(self.name).then_some(Value::Bool(true)),
            ValueKind::KeyValue(..) => {
                let words = matches.get_many::<String>(self.name)?.map(String::as_str);
                Some(match self.place {
                    ParameterPosition::Option => rejoin_lists(words).into(),
                    _ => words.collect(),
                })
            }
            _ => matches.get_one::<String>(self.name).map(|word| word.as_str().into()),
        }
    }

    /// Checks a value and returns it as requests store it. Returns `None` for a switch that is off.
    pub(super) fn read(&self, value: &Value) -> Result<Option<Value>, ArgumentError> {
        let word = match value {
            Value::String(word) => word.clone(),
            other => other.to_string(),
        };
        let wrong = |wanted: String| self.error(&word, format!("'{}' is not {wanted}", excerpt(&word)));
        let read = match &self.kind {
            ValueKind::Text | ValueKind::Person | ValueKind::NextClusters => {
                let may_be_empty = self.default == Some("");
                value.as_str().filter(|text| !text.is_empty() || may_be_empty).map(Value::from)
            }
            ValueKind::Count(range) => digits(&word).filter(|count| range.contains(count)).map(Value::from),
            ValueKind::Change => match word.strip_prefix('+').or(word.strip_prefix('-')) {
                Some(rest) => digits(rest).map(|by| json!(format!("{}{by}", &word[..1]))),
                None => digits(&word).map(Value::from),
            },
            ValueKind::Duration(range) => {
                let time = text::duration::parse(&word).ok();
                time.filter(|time| range.contains(time)).map(|time| match in_millis(range) {
                    true => json!(time.as_millis() as u64),
                    false => json!(time.as_secs()),
                })
            }
            ValueKind::Choice(words) => words.contains(&word.as_str()).then(|| word.as_str().into()),
            ValueKind::Switch => match value {
                Value::Bool(false) => return Ok(None),
                value => value.as_bool().map(Value::Bool),
            },
            ValueKind::KeyValue(..) => return self.pairs(value).map(Some),
        };
        read.map(Some).ok_or_else(|| wrong(self.kind.wanted()))
    }

    /// Reports a mistake in `word`, which is the parameter's value or a part of the value.
    fn error(&self, word: &str, why: String) -> ArgumentError {
        let message = format!("{}: {why}", self.name);
        ArgumentError { parameter: Some(self.name), ..ArgumentError::at(word, message) }
    }

    /// Parses pairs from `{"app": "nginx:1"}`, `["app=nginx:1"]` or `"cpu=1,memory=2Gi"`.
    fn pairs(&self, value: &Value) -> Result<Value, ArgumentError> {
        let wrong =
            |word: &str| self.error(word, format!("'{}' is not {}", word.escape_debug(), self.kind.wanted()));
        let split = |pair: &str| -> Result<(String, Value), ArgumentError> {
            let (key, value) = pair.split_once('=').ok_or_else(|| wrong(pair))?;
            Ok((key.to_string(), Value::from(value)))
        };
        let pairs: Vec<(String, Value)> = match value {
            Value::Object(pairs) => pairs.clone().into_iter().collect(),
            Value::Array(pairs) => {
                pairs.iter().map(|pair| split(pair.as_str().unwrap_or_default())).collect::<Result<_, _>>()?
            }
            Value::String(pairs) => {
                rejoin_lists(pairs.split(',')).iter().map(|pair| split(pair)).collect::<Result<_, _>>()?
            }
            other => return Err(wrong(&other.to_string())),
        };
        let mut read = Map::new();
        for (key, value) in pairs {
            if !value.is_string() {
                return Err(wrong(&value.to_string()));
            }
            // The pairs become a command line, in which the first `=` ends the key.
            if key.contains('=') {
                return Err(wrong(&key));
            }
            if read.insert(key.clone(), value).is_some() {
                return Err(self.error(&key, format!("'{}' is given twice", key.escape_debug())));
            }
        }
        if read.is_empty() {
            return Err(wrong(""));
        }
        Ok(Value::Object(read))
    }

    /// Returns the words of a command for a stored value.
    /// Leaves out options with their default value.
    pub(super) fn written(&self, stored: &Value) -> Vec<String> {
        let default = self.default.and_then(|default| self.read(&default.into()).ok()).flatten();
        let is_left_out = self.place == ParameterPosition::Option && default.as_ref() == Some(stored);
        if stored.is_null() || is_left_out || self.place == ParameterPosition::File {
            return Vec::new();
        }
        let word = match (&self.kind, stored) {
            (ValueKind::Duration(range), time) => {
                let count = time.as_u64().unwrap_or_default();
                let unit = if in_millis(range) { Duration::from_millis(1) } else { Duration::from_secs(1) };
                short(unit * u32::try_from(count).unwrap_or(u32::MAX))
            }
            (_, Value::Object(pairs)) => {
                let pair =
                    |(key, value): (&String, &Value)| format!("{key}={}", value.as_str().unwrap_or_default());
                let pairs: Vec<String> = pairs.iter().map(pair).collect();
                if self.place != ParameterPosition::Option {
                    return pairs;
                }
                pairs.join(",")
            }
            (_, Value::String(text)) => text.clone(),
            (_, other) => other.to_string(),
        };
        match (self.place, &self.kind) {
            (ParameterPosition::Option, ValueKind::Switch) => vec![format!("--{}", self.name)],
            // As a word of its own, this value would look like another option.
            (ParameterPosition::Option, _) if word.starts_with('-') => {
                vec![format!("--{}={word}", self.name)]
            }
            (ParameterPosition::Option, _) => vec![format!("--{}", self.name), word],
            (
                ParameterPosition::BeforeTarget | ParameterPosition::AfterTarget | ParameterPosition::File,
                _,
            ) => vec![word],
        }
    }

    pub(super) fn schema(&self) -> Value {
        let mut schema = match &self.kind {
            ValueKind::Text | ValueKind::Person | ValueKind::NextClusters | ValueKind::Duration(_) => {
                json!({"type": "string"})
            }
            ValueKind::Count(range) => {
                json!({"type": "integer", "minimum": range.start(), "maximum": range.end()})
            }
            ValueKind::Change => json!({"oneOf": [
                {"type": "integer", "minimum": 0, "maximum": MAX_NUMBER},
                {"type": "string", "pattern": "^[+-][0-9]{1,6}$"},
            ]}),
            ValueKind::Choice(words) => json!({"type": "string", "enum": words}),
            ValueKind::Switch => json!({"type": "boolean"}),
            ValueKind::KeyValue(..) => json!({"type": "object", "additionalProperties": {"type": "string"}}),
        };
        schema["description"] = self.help.into();
        if let Some(default) = self.default {
            schema["default"] = match self.kind {
                ValueKind::Count(_) => json!(digits(default)),
                _ => default.into(),
            };
        }
        schema
    }
}

/// Lets [`super::Action::check`] read its parameters like planning does.
impl From<super::PlanError> for ArgumentError {
    fn from(error: super::PlanError) -> ArgumentError {
        error.to_string().into()
    }
}

/// Fails unless the value of a parameter can be the name of a container or a Service.
pub(super) fn check_name(name: Option<&str>, of: &str) -> Result<(), ArgumentError> {
    match name.filter(|name| !cluster::is_dns_label(name)) {
        Some(name) => Err(ArgumentError::at(name, format!("'{}' is not a {of}'s name", name.escape_debug()))),
        None => Ok(()),
    }
}

impl ValueKind {
    /// Describes valid values. Completes the sentence "this is not ...".
    fn wanted(&self) -> String {
        match self {
            ValueKind::Text => "a text".into(),
            ValueKind::Person => "the name of a person".into(),
            ValueKind::NextClusters => "a list of clusters; write prod-us,prod-ap".into(),
            ValueKind::Count(range) => format!("a number from {} to {}", range.start(), range.end()),
            ValueKind::Change => "a number; write 6, +2 or -1".into(),
            ValueKind::Duration(range) => {
                format!("a time from {} to {}", short(*range.start()), short(*range.end()))
            }
            ValueKind::Choice(words) => format!("one of {}", words.join(", ")),
            ValueKind::Switch => "true or false".into(),
            ValueKind::KeyValue(key, value) => format!("{key}={value}").to_uppercase(),
        }
    }
}

/// Returns the pairs of a text that was split at commas. A list in braces, as in `hosts={a,b}`,
/// becomes one pair again.
fn rejoin_lists<'a>(parts: impl Iterator<Item = &'a str>) -> Vec<String> {
    let (mut pairs, mut is_in_list) = (Vec::<String>::new(), false);
    for part in parts {
        match pairs.last_mut().filter(|_| is_in_list) {
            Some(list) => list.extend([",", part]),
            None => {
                is_in_list = part.split_once('=').is_some_and(|(_, value)| value.starts_with('{'));
                pairs.push(part.into());
            }
        }
        is_in_list &= !part.contains('}');
    }
    pairs
}

fn digits(text: &str) -> Option<u32> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|count| is_number && *count <= MAX_NUMBER)
}

fn in_millis(range: &RangeInclusive<Duration>) -> bool {
    *range.start() < Duration::from_secs(1)
}

/// Formats a duration exactly, with one unit: `5m`, `90s`, `250ms`.
fn short(time: Duration) -> String {
    match time.as_millis() {
        millis if millis % 1000 > 0 => format!("{millis}ms"),
        millis if millis % 3_600_000 == 0 => format!("{}h", millis / 3_600_000),
        millis if millis % 60_000 == 0 => format!("{}m", millis / 60_000),
        millis => format!("{}s", millis / 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(3600);
    const SHORT: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(60);

    fn read(kind: ValueKind, value: impl Into<Value>) -> Result<Value, String> {
        Parameter::option("it", kind, "")
            .read(&value.into())
            .map(Option::unwrap_or_default)
            .map_err(String::from)
    }

    #[test]
    fn a_value_that_begins_with_a_dash_is_joined_to_its_option() {
        let written = |value: &str| Parameter::option("it", ValueKind::Text, "").written(&value.into());
        assert_eq!(written("- 2 migrations"), ["--it=- 2 migrations"]);
        assert_eq!(written("2 migrations"), ["--it", "2 migrations"]);
    }

    #[test]
    fn numbers_in_commands_and_in_json_are_equal() {
        assert_eq!(read(ValueKind::Count(1..=9), "7"), Ok(json!(7)));
        assert_eq!(read(ValueKind::Count(1..=9), 7), Ok(json!(7)));
        assert_eq!(read(ValueKind::Count(1..=9), "0").unwrap_err(), "it: '0' is not a number from 1 to 9");
        assert_eq!(read(ValueKind::Change, "6"), Ok(json!(6)));
        assert_eq!(read(ValueKind::Change, "+2"), Ok(json!("+2")));
        assert_eq!(read(ValueKind::Change, "-1"), Ok(json!("-1")));
        for text in ["", "+", "--1", "+-1", "six", "1.5", "1000000000", "٣", " 6"] {
            assert!(read(ValueKind::Change, text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_have_bounds_and_a_unit() {
        assert_eq!(read(ValueKind::Duration(TIME), "90s"), Ok(json!(90)));
        assert_eq!(read(ValueKind::Duration(TIME), "1h"), Ok(json!(3600)));
        assert_eq!(read(ValueKind::Duration(SHORT), "2s"), Ok(json!(2000)));
        for wrong in ["", "4s", "61m", "-5m", "soon"] {
            assert!(
                read(ValueKind::Duration(TIME), wrong).unwrap_err().ends_with("is not a time from 5s to 1h")
            );
        }
        assert_eq!(Parameter::option("for", ValueKind::Duration(TIME), "").key(), "for_s");
        assert_eq!(Parameter::option("delay", ValueKind::Duration(SHORT), "").key(), "delay_ms");
    }

    #[test]
    fn pairs_can_be_typed_or_given_as_an_object() {
        let pairs = |value: Value| read(ValueKind::KeyValue("container", "image"), value);
        let both = json!({"app": "nginx:1", "proxy": "envoy:2"});
        assert_eq!(pairs(both.clone()), Ok(both.clone()));
        assert_eq!(pairs(json!(["app=nginx:1", "proxy=envoy:2"])), Ok(both.clone()));
        assert_eq!(pairs(json!("app=nginx:1,proxy=envoy:2")), Ok(both));
        assert_eq!(pairs(json!("nginx:1")).unwrap_err(), "it: 'nginx:1' is not CONTAINER=IMAGE");
        assert_eq!(pairs(json!(["a=b", "a=c"])).unwrap_err(), "it: 'a' is given twice");
        assert!(pairs(json!({"hotfix=1": "x"})).is_err());
        assert!(pairs(json!({"a": 1})).is_err() && pairs(json!({})).is_err() && pairs(json!(1)).is_err());
    }
}
