//! Presents commands as forms, and turns a filled form into a command line.

use super::arguments::{ALL, NAMESPACE};
use super::split::join;
use super::tree::{CommandEntry, Grammar};
use actions::catalogue::ValueKind;
use clap::{Arg, ArgAction};
use std::{collections::BTreeMap, ops::RangeInclusive};

#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The field's name in URLs, such as `replicas` in `/commands/scale?replicas=6`.
    pub name: String,
    pub help: String,
    pub takes: FieldType,
    pub is_required: bool,
    /// True for a parameter of an action, and false for the options that all actions have.
    pub is_parameter: bool,
    pub default: String,
    /// The text before this value in a command line, which completion needs.
    pub before: String,
}

#[derive(Clone, Debug, PartialEq)]
pub enum FieldType {
    Text,
    Number(RangeInclusive<u32>),
    Choice(Vec<String>),
    Switch,
    /// A text with several lines.
    File,
}

/// Returns the fields of a command in the order of its help, or `None` if there is no such command.
pub fn fields(grammar: &Grammar, command: &str) -> Option<Vec<Field>> {
    let entry = grammar.entry(command)?;
    let kind = |arg: &Arg| match entry {
        CommandEntry::Action(action) => {
            let mut parameters = action.definition().parameters.iter();
            parameters.find(|one| one.name == arg.get_id().as_str()).map(|one| &one.kind)
        }
        CommandEntry::Query(_) | CommandEntry::Own(_) => None,
    };
    let mut fields = Vec::new();
    let mut positionals = 0;
    for arg in entry.command().get_arguments() {
        let before = match arg.get_long() {
            Some(long) => format!(" --{long}"),
            None => {
                positionals += 1;
                " x".repeat(positionals - 1)
            }
        };
        let choices = arg.get_possible_values();
        let takes = match kind(arg) {
            _ if is_switch(arg) => FieldType::Switch,
            _ if !choices.is_empty() => {
                FieldType::Choice(choices.iter().map(|choice| choice.get_name().to_string()).collect())
            }
            Some(ValueKind::Count(range)) => FieldType::Number(range.clone()),
            _ => FieldType::Text,
        };
        fields.push(Field {
            name: arg.get_id().to_string(),
            help: arg.get_help().map(ToString::to_string).unwrap_or_default(),
            takes,
            is_required: arg.is_required_set(),
            is_parameter: kind(arg).is_some(),
            default: default(arg),
            before,
        });
    }
    if let Some(file) = entry.file() {
        let (name, help) = (file.field(), file.help.to_string());
        let (default, before) = (String::new(), String::new());
        // A chart has defaults for its values.
        let is_required = name != "values";
        let file =
            Field { name, help, takes: FieldType::File, is_required, is_parameter: true, default, before };
        fields.insert(positionals, file);
    }
    Some(fields)
}

/// Returns the command line for a filled form, or `None` if there is no such command.
pub fn line(grammar: &Grammar, command: &str, values: &BTreeMap<String, String>) -> Option<String> {
    let given = |name: &str| values.get(name).map(|value| value.trim()).filter(|value| !value.is_empty());
    let (mut words, mut last) = (vec![command.to_string()], Vec::new());
    let entry = grammar.entry(command)?;
    for arg in entry.command().get_arguments() {
        let name = arg.get_id().as_str();
        let Some(value) = given(name) else { continue };
        let Some(long) = arg.get_long() else {
            let takes_several = arg.get_num_args().is_some_and(|count| count.max_values() > 1);
            let parts = if takes_several { value.split_whitespace().collect() } else { vec![value] };
            // The parser must not read a value as an option, or as the second word of a command
            // such as `drift accept`.
            let is_misread = parts.iter().any(|part| {
                part.starts_with('-') && part.parse::<i64>().is_err()
                    || grammar.joined(command, part).is_some()
            });
            // Keep positional values in order: once a value goes after `--`, all later values do
            // too.
            let list = if is_misread || !last.is_empty() { &mut last } else { &mut words };
            list.extend(parts.into_iter().map(String::from));
            continue;
        };
        // The form contains the room's default namespace, which must not override "all namespaces".
        if value == default(arg) || name == NAMESPACE && given(ALL).is_some() {
            continue;
        }
        match is_switch(arg) {
            true => words.push(format!("--{long}")),
            false if value.starts_with('-') => words.push(format!("--{long}={value}")),
            false => words.extend([format!("--{long}"), value.into()]),
        }
    }
    if !last.is_empty() {
        words.push("--".into());
        words.extend(last);
    }
    let line = join(&words);
    // Do not trim the file, because its first line can be indented.
    match entry.file().and_then(|file| values.get(&file.field())).filter(|text| !text.trim().is_empty()) {
        Some(text) => Some(format!("{line}\n{text}")),
        None => Some(line),
    }
}

fn is_switch(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::SetTrue)
}

fn default(arg: &Arg) -> String {
    arg.get_default_values().first().map(|value| value.to_string_lossy().into_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::split::split;
    use super::super::tree::example;
    use super::super::{ParseContext, parse};
    use super::*;
    use clap::parser::ValueSource;

    /// Fills in a form with the values of a command line.
    fn filled(entry: &CommandEntry, line: &str) -> BTreeMap<String, String> {
        let words: Vec<String> = split(line).unwrap().into_iter().map(|word| word.text).collect();
        let start = words.iter().position(|word| entry.name().ends_with(word.as_str())).unwrap() + 1;
        let words = [entry.name().to_string()].into_iter().chain(words[start..].iter().cloned());
        let command = entry.command();
        let matches = command.clone().try_get_matches_from(words).unwrap();
        let mut values = BTreeMap::new();
        for arg in command.get_arguments() {
            let name = arg.get_id().as_str();
            if matches.value_source(name) != Some(ValueSource::CommandLine) {
                continue;
            }
            let raw = matches.get_raw(name).into_iter().flatten();
            let raw: Vec<String> = raw.map(|value| value.to_string_lossy().into_owned()).collect();
            let joint = if arg.get_long().is_some() { "," } else { " " };
            values.insert(name.to_string(), if is_switch(arg) { "on".into() } else { raw.join(joint) });
        }
        values
    }

    #[test]
    fn a_form_makes_the_same_command_as_typing() {
        let clusters = ["prod-eu", "staging"].map(String::from);
        let context = ParseContext { clusters: &clusters, ..ParseContext::default() };
        let canonical = |line: &str| match parse(line, &context) {
            Ok(line) => line.canonical().to_string(),
            Err(card) => panic!("{line}: {card:?}"),
        };
        let examples: Vec<(CommandEntry, String)> = Grammar::built_in()
            .entries()
            .iter()
            .map(|entry| (*entry, example(&entry.command()).unwrap()))
            .collect();
        for (entry, typed) in examples {
            let made = line(Grammar::built_in(), entry.name(), &filled(&entry, &typed)).unwrap();
            let mut expected = canonical(&typed);
            // A form omits default values.
            for arg in entry.command().get_arguments().filter(|arg| !default(arg).is_empty()) {
                if let Some(long) = arg.get_long() {
                    expected = expected.replace(&format!(" --{long} {}", default(arg)), "");
                }
            }
            assert_eq!(canonical(&made), expected, "{made}");
        }
    }

    #[test]
    fn a_value_never_becomes_another_option() {
        let line = |pairs: &[(&str, &str)]| {
            let values = pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
            line(Grammar::built_in(), "scale", &values).unwrap()
        };
        assert_eq!(
            line(&[("target", "deploy/x"), ("replicas", "-1"), ("why", "--dry-run"), ("max", " ")]),
            "scale deploy/x -1 --why=--dry-run"
        );
        assert_eq!(line(&[("target", "--dry-run"), ("replicas", "1")]), "scale -- --dry-run 1");
        assert_eq!(line(&[("target", "deploy/x"), ("replicas", "-nan")]), "scale deploy/x -- -nan");
        assert_eq!(line(&[("target", "a b\"; x"), ("dry_run", "on")]), "scale 'a b\"; x' --dry-run");
    }

    #[test]
    fn fields_have_the_types_of_the_parameters() {
        let field = |command: &str, name: &str| {
            fields(Grammar::built_in(), command)
                .unwrap()
                .into_iter()
                .find(|field| field.name == name)
                .unwrap()
        };
        let keep = field("rotate-logs", "keep");
        assert_eq!((keep.takes, keep.default.as_str()), (FieldType::Number(1..=1000), "7"));
        assert_eq!(field("rotate-logs", "files").before, " x");
        assert_eq!(field("scale", "dry_run").takes, FieldType::Switch);
        assert!(matches!(field("drill", "fault").takes, FieldType::Choice(faults) if faults.len() > 3));
        let target = field("drill", "target");
        assert!(target.is_required && target.before == " x");
        assert_eq!(fields(Grammar::built_in(), "break-glass"), None);
    }
}
