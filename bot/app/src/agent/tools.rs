//! The tools for AI agents and their arguments, made from the definitions of the chat commands.

use crate::commands::grammar::{self, Field, FieldType, Grammar, OwnCommand};
use actions::catalogue::Catalogue;
use rmcp::model::{Tool, ToolAnnotations};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

pub const PLAN: &str = "plan_change";
pub const REQUEST: &str = "request_change";

pub fn all(catalogue: &Catalogue) -> Vec<Tool> {
    let read = |command| {
        let about = grammar::summary(Grammar::built_in(), command);
        Tool::new(
            tool_name(command),
            about,
            schema(&grammar::fields(Grammar::built_in(), command).unwrap_or_default()),
        )
        .with_annotations(ToolAnnotations::new().read_only(true))
    };
    let text = |name: &str, help: &str| {
        let property = json!({"type": "string", "description": help});
        object(Map::from_iter([(name.to_string(), property)]), vec![name.to_string()])
    };
    let about = "Show exactly what a command would change, without changing anything. Returns the id of the plan for \
                 request_change. An example: `scale deploy/checkout 6 -n shop -c prod-eu --why \"many orders\"`. The \
                 argument `command` lists all commands. Call `help` with the name of one to see its options.";
    let plan = Tool::new(PLAN, about, text("command", &about_commands(catalogue)))
        .with_annotations(ToolAnnotations::new().read_only(true));
    let about = "Ask people to approve a plan. Returns at once, with the id and the address of the request. It fails if the \
                 plan would be different now, or if people denied the same change within a day.";
    let request = Tool::new(REQUEST, about, text("plan", "The id that plan_change returned"))
        .with_annotations(ToolAnnotations::new().read_only(false).idempotent(true));
    reads().map(read).chain([plan, request]).collect()
}

/// Returns the chat command that is equivalent to a tool call, or `None` if there is no read-only
/// tool with this name. The error is a text for the agent.
pub fn line(tool: &str, arguments: Map<String, Value>) -> Result<Option<String>, String> {
    let Some(command) = reads().find(|command| tool_name(command) == tool) else { return Ok(None) };
    let Some(fields) = grammar::fields(Grammar::built_in(), command) else { return Ok(None) };
    let mut values = BTreeMap::new();
    for (name, value) in arguments {
        if !fields.iter().any(|field| field.name == name) {
            return Err(format!("{tool} has no argument '{}'", name.escape_debug()));
        }
        let value = match value {
            Value::Null | Value::Bool(false) => continue,
            Value::Bool(true) => "on".into(),
            Value::String(text) => text,
            other => other.to_string(),
        };
        values.insert(name, value);
    }
    Ok(grammar::line(Grammar::built_in(), command, &values))
}

/// Returns the names of all read-only commands.
fn reads() -> impl Iterator<Item = &'static str> {
    let own = OwnCommand::ALL.iter().filter(|own| own.reads() || **own == OwnCommand::Help);
    capacity::BUILT_IN.queries().map(|query| query.name()).chain(own.map(|own| own.name()))
}

fn tool_name(command: &str) -> String {
    match command {
        "request" => "get_request".into(),
        command => command.replace('-', "_"),
    }
}

/// Describes the argument of [`PLAN`]. The description of the tool itself has no room for the list.
fn about_commands(catalogue: &Catalogue) -> String {
    let mut about = "The command, as people type it in chat. It begins with one of:".to_string();
    let definitions = catalogue.actions().into_iter().map(|action| action.definition());
    about.extend(definitions.filter(|one| one.file().is_none()).map(|one| format!(" {}", one.name)));
    about
}

fn schema(fields: &[Field]) -> Map<String, Value> {
    let required = fields.iter().filter(|field| field.is_required).map(|field| field.name.clone()).collect();
    let property = |field: &Field| {
        let mut property = match &field.takes {
            FieldType::Text | FieldType::File => json!({"type": "string"}),
            FieldType::Number(range) => {
                json!({"type": "integer", "minimum": range.start(), "maximum": range.end()})
            }
            FieldType::Choice(choices) => json!({"type": "string", "enum": choices}),
            FieldType::Switch => json!({"type": "boolean"}),
        };
        property["description"] = field.help.clone().into();
        (field.name.clone(), property)
    };
    object(fields.iter().map(property).collect(), required)
}

fn object(properties: Map<String, Value>, required: Vec<String>) -> Map<String, Value> {
    Map::from_iter([
        ("type".to_string(), "object".into()),
        ("properties".to_string(), properties.into()),
        ("required".to_string(), required.into()),
        ("additionalProperties".to_string(), false.into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Maximum length of a tool's description. Some clients and models refuse longer ones.
    const LONGEST_ABOUT: usize = 1_024;

    #[test]
    fn no_tool_decides_or_changes_an_incident() {
        let tools: Vec<String> =
            all(&capacity::catalogue()).iter().map(|tool| tool.name.to_string()).collect();
        for command in [
            "approve",
            "deny",
            "cancel",
            "retry",
            "skip",
            "undo",
            "take",
            "silence",
            "resolve",
            "maintenance",
            "unblock",
            "people",
            "drift-accept",
        ] {
            assert!(Grammar::built_in().is_command(command), "{command} has another name now");
            assert!(!tools.iter().any(|tool| tool == command), "{command}");
            assert_eq!(line(command, Map::new()), Ok(None), "{command}");
        }
        assert!(tools.iter().any(|tool| tool == "get_request"), "{tools:?}");
    }

    #[test]
    fn every_tool_fits_into_the_limits_of_language_models() {
        let tools = all(&capacity::catalogue());
        assert!(tools.len() <= 128);
        for tool in tools {
            let about = tool.description.unwrap_or_default();
            assert!((1..=LONGEST_ABOUT).contains(&about.len()), "{}: {about}", tool.name);
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
            assert!(tool.name.len() <= 64 && tool.name.bytes().all(is_plain), "{}", tool.name);
        }
    }

    #[test]
    fn arguments_become_the_line_that_people_type() {
        let line = |tool, arguments: Value| line(tool, arguments.as_object().unwrap().clone());
        let arguments =
            json!({"target": "deploy/checkout", "since": "2h", "namespace": "shop", "cluster": "prod-eu"});
        let typed = "logs-patterns deploy/checkout --since 2h --namespace shop --cluster prod-eu";
        assert_eq!(line("logs_patterns", arguments), Ok(Some(typed.into())));
        // An argument must not be read as an option, or turn a query into a command that writes.
        for (tool, arguments, typed) in [
            ("drift", json!({"target": "accept"}), "drift -- accept"),
            ("inspect", json!({"cluster": "accept"}), "inspect -- accept"),
            ("find", json!({"words": "web --help"}), "find -- web --help"),
        ] {
            assert_eq!(line(tool, arguments), Ok(Some(typed.into())));
        }
        let wrong = json!({"id": "1f3c9a2b", "namespcae": "shop"});
        assert_eq!(line("get_request", wrong).unwrap_err(), "get_request has no argument 'namespcae'");
    }

    #[test]
    fn the_tool_for_plans_lists_every_action_that_needs_no_file() {
        let catalogue = heal::rules::standard_catalogue();
        let tool = all(&catalogue).into_iter().find(|tool| tool.name == PLAN).unwrap();
        let about = tool.input_schema["properties"]["command"]["description"].as_str().unwrap();
        for definition in catalogue.actions().into_iter().map(|action| action.definition()) {
            let is_listed = about.split(' ').any(|word| word == definition.name);
            assert!(is_listed || definition.file().is_some(), "{}: {about}", definition.name);
        }
    }
}
