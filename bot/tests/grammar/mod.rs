//! Tests how the parser reads valid commands. The submodules share the helpers of this file.

mod completion;
mod docs;
mod errors;
mod examples;
mod kubectl;
mod runbooks;

use actions::catalogue::Catalogue;
use app::cards::{Card, draw};
use app::commands::grammar::{
    AskLine, Grammar, OwnCommand, ParseContext, ParsedCommand, QueryLine, parse, with_option,
};
use std::sync::LazyLock;

/// The options that name the namespace and the cluster in most tests.
const PLACE: &str = "-n shop -c prod-eu";

/// Has no runbooks until a test loads some. Each test has its own process.
static CATALOGUE: LazyLock<Catalogue> = LazyLock::new(capacity::catalogue);
static GRAMMAR: LazyLock<Grammar> = LazyLock::new(|| Grammar::new(&CATALOGUE));

fn room_without_defaults() -> ParseContext<'static> {
    static CLUSTERS: LazyLock<[String; 3]> =
        LazyLock::new(|| ["prod-eu", "prod-us", "staging"].map(String::from));
    ParseContext { grammar: &GRAMMAR, clusters: CLUSTERS.as_slice(), ..ParseContext::default() }
}

fn room_of_the_shop() -> ParseContext<'static> {
    ParseContext { cluster: Some("prod-eu"), namespace: Some("shop"), ..room_without_defaults() }
}

fn text_of(card: &Card) -> String {
    draw::text(card, str::to_string)
}

#[track_caller]
fn parsed_in(room: &ParseContext<'_>, line: &str) -> ParsedCommand {
    match parse(line, room) {
        Ok(command) => command,
        Err(card) => panic!("`{line}` is invalid:\n{}", text_of(&card)),
    }
}

#[track_caller]
fn parsed(line: &str) -> ParsedCommand {
    parsed_in(&room_without_defaults(), line)
}

#[track_caller]
fn as_change(command: ParsedCommand) -> AskLine {
    let ParsedCommand::Ask(change) = command else { panic!("`{}` is not a change", command.canonical()) };
    change
}

#[track_caller]
fn as_query(command: ParsedCommand) -> QueryLine {
    let ParsedCommand::Query(query) = command else { panic!("`{}` is not a query", command.canonical()) };
    query
}

/// Returns the parser's answer to a line that it does not accept: an error or a help text.
#[track_caller]
fn answer_card(line: &str) -> Card {
    let Err(card) = parse(line, &room_without_defaults()) else { panic!("`{line}` is valid") };
    *card
}

#[track_caller]
fn answer(line: &str) -> String {
    text_of(&answer_card(line))
}

#[track_caller]
fn assert_answer_has(line: &str, text: &str) {
    let answer = answer(line);
    assert!(answer.contains(text), "the answer to `{line}` lacks {text:?}:\n{answer}");
}

#[track_caller]
fn assert_answer_lacks(line: &str, text: &str) {
    let answer = answer(line);
    assert!(!answer.contains(text), "the answer to `{line}` has {text:?}:\n{answer}");
}

fn example_of(command: clap::Command) -> String {
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let example = help.trim().strip_prefix("Example: ").and_then(|text| text.lines().next());
    example.unwrap_or_else(|| panic!("{} has no example", command.get_name())).to_string()
}

#[test]
fn the_example_of_every_command_parses_and_equals_its_canonical_form() {
    let actions = CATALOGUE.actions().into_iter().map(|action| action.command());
    let queries = capacity::BUILT_IN.queries().map(|query| query.command());
    let own = OwnCommand::ALL.iter().copied().map(OwnCommand::command);
    let examples: Vec<String> = actions.chain(queries).chain(own).map(example_of).collect();
    assert!(examples.len() > 20, "{examples:?}");
    for example in examples {
        let command = parsed(&example);
        let reparsed = parsed(command.canonical());
        assert_eq!(reparsed.canonical(), command.canonical());
        if let ParsedCommand::Ask(change) = command {
            assert_eq!(as_change(reparsed), change);
        }
    }
}

#[test]
fn the_defaults_of_a_room_fill_in_cluster_and_namespace() {
    let scale = as_change(parsed_in(&room_of_the_shop(), "Scale deploy/checkout 6"));
    assert_eq!(scale.canonical, "scale deploy/checkout 6 -n shop -c prod-eu");
    assert_eq!(scale.target.to_string(), "prod-eu: shop/Deployment checkout");
}

#[test]
fn options_override_the_defaults_of_a_room() {
    let room = room_of_the_shop();
    let scale = as_change(parsed_in(&room, "scale deploy/checkout 6 -c staging --why 'load test'"));
    assert_eq!(scale.target.cluster, "staging");
    assert_eq!(scale.why.as_deref(), Some("load test"));
    let get = as_query(parsed_in(&room, "get pods -A"));
    assert_eq!(get.namespace, None);
    assert_eq!(get.canonical, "get pods -A -c prod-eu");
}

#[test]
fn a_command_can_begin_with_a_slash() {
    assert!(matches!(parsed("/whoami"), ParsedCommand::Own(_)));
}

#[test]
fn break_glass_goes_before_an_action_and_needs_a_reason() {
    let line = format!("break-glass restart deploy/checkout {PLACE}");
    let restart = as_change(parsed(&format!("{line} --why 'all hang'")));
    assert!(restart.break_glass);
    assert_eq!(restart.canonical, format!("break-glass restart deploy/checkout --why \"all hang\" {PLACE}"));
    assert_answer_has(&line, "--why");
    assert_answer_has(&format!("{line} --why ' '"), "reason");
    assert_answer_has(&format!("{line} --why '...'"), "reason");
    assert_answer_has("break-glass get pods", "there is no command 'get'");
    assert_answer_has("break-glass", "Put it before any command that changes something.");
}

#[test]
fn a_change_can_start_later_unless_it_uses_break_glass() {
    let line = format!("restart deploy/checkout --at \"Sun 02:00\" {PLACE}");
    let restart = as_change(parsed(&line));
    assert_eq!(restart.at, Some("Sun 02:00".parse().unwrap()));
    assert_eq!(restart.canonical, line);
    assert_answer_has(&format!("restart deploy/checkout --at soon {PLACE}"), "write \"Sun 02:00\"");
    assert_answer_has(&format!("break-glass {line} --why x"), "starts at once; remove --at");
}

#[test]
fn a_reason_with_quotes_can_be_added_to_a_command() {
    let reason = "it \"hangs\" $now";
    for line in ["restart deploy/a -n b -c prod-eu", "break-glass restart deploy/a -n b -c prod-eu"] {
        let restart = as_change(parsed(&with_option(line, "why", reason)));
        assert_eq!(restart.why.as_deref(), Some(reason), "{line}");
    }
}
