//! The grammar of commands, which all interfaces share. The parser needs no clock, cluster or
//! database, and never passes text to a shell (G12).

mod arguments;
mod caret;
mod complete;
mod definitions;
mod form;
mod kubectl;
mod moved;
mod own;
mod print;
mod reference;
mod split;
mod tree;
mod usage_error;

pub(crate) use arguments::{AT, CLUSTER, DRY_RUN, NAMESPACE, WHY};
pub use complete::{CompletionNames, complete};
pub use form::{Field, FieldType, fields, line};
pub use kubectl::ignored;
pub use moved::{moved, object};
pub use own::{OwnCommand, of_button};
pub use reference::{CommandHelp, command_help, described, overview, reference, summary};
pub use split::{MAX_COMMAND_CHARS, bare, join};
pub use tree::is_command;
pub(crate) use tree::{BREAK_GLASS, RUNBOOKS};
pub use usage_error::send_instead;

use crate::cards::{Button, Card};
use actions::similar::nearest;
use actions::{
    catalogue::Action, cluster::by_word, objects::KindAndName, policy::PlannedStart, query::Query,
};
use arguments::{ALL, TICKET};
use clap::ArgMatches;
use ledger::Target;
use serde_json::Value;
use split::{Word, split};
use tree::{CommandEntry, entry, joined, named, tree};
use usage_error::{MissingPart, UsageError};

#[derive(Clone, Copy, Debug, Default)]
pub struct ParseContext<'a> {
    /// The clusters that the person may see. Error messages and completion use them.
    pub clusters: &'a [String],
    /// Clusters that are hidden from the person's lists. The parser still accepts their names, so
    /// that the policy can explain its refusal.
    pub hidden: &'a [String],
    /// The cluster for commands without `-c`.
    pub cluster: Option<&'a str>,
    /// The namespace for commands without `-n`.
    pub namespace: Option<&'a str>,
}

#[derive(Clone)]
pub enum ParsedCommand {
    /// A request for a change.
    Ask(AskLine),
    Query(QueryLine),
    /// A command that Petrel answers itself.
    Own(OwnLine),
}

impl ParsedCommand {
    /// Returns the command with all default values written out. Parsing this text gives the same
    /// command.
    pub fn canonical(&self) -> &str {
        match self {
            ParsedCommand::Ask(command) => &command.canonical,
            ParsedCommand::Query(command) => &command.canonical,
            ParsedCommand::Own(command) => &command.canonical,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct AskLine {
    pub action: &'static str,
    /// The parameters in the form that a request stores.
    pub parameters: Value,
    /// The target, without its uid.
    pub target: Target,
    pub why: Option<String>,
    pub ticket: Option<String>,
    pub at: Option<PlannedStart>,
    /// Show the plan and change nothing.
    pub dry_run: bool,
    /// Skip the usual approvals in an emergency.
    pub break_glass: bool,
    pub canonical: String,
}

#[derive(Clone)]
pub struct QueryLine {
    pub query: &'static dyn Query,
    pub cluster: String,
    /// The namespace. `None` stands for all namespaces.
    pub namespace: Option<String>,
    pub matches: ArgMatches,
    pub canonical: String,
}

/// A command that Petrel answers itself.
#[derive(Clone)]
pub struct OwnLine {
    pub kind: OwnCommand,
    /// The cluster, for commands with a target.
    pub cluster: Option<String>,
    /// The namespace, for commands with a target.
    pub namespace: Option<String>,
    pub matches: ArgMatches,
    pub canonical: String,
}

impl OwnLine {
    pub fn text(&self, name: &str) -> Option<&str> {
        self.matches.try_get_one::<String>(name).ok().flatten().map(String::as_str)
    }

    /// Returns the cluster and the namespace of the command's target or filter.
    pub fn scope(&self) -> (Option<&str>, Option<&str>) {
        (self.cluster.as_deref().or(self.text(CLUSTER)), self.namespace.as_deref().or(self.text(NAMESPACE)))
    }

    /// Returns the reason without secrets, because the audit log keeps it for ever.
    pub fn why(&self) -> Option<String> {
        self.text(WHY).map(actions::secret::hide_typed)
    }
}

/// The title of the card about a command that lacks its namespace.
pub(crate) const WHICH_NAMESPACE: &str = "which namespace? Add -n NAMESPACE";

/// Maximum number of mistakes to correct in one command. Each mistake can hide another one.
const MAX_CORRECTIONS: u8 = 5;

/// Parses a command. The error is a card that points at the wrong word.
pub fn parse(text: &str, context: &ParseContext<'_>) -> Result<ParsedCommand, Box<Card>> {
    let (text, file) = attached(text);
    let words = split(text).map_err(|error| Box::new(usage_error::unreadable(text, &error)))?;
    let words = kubectl::accept(words);
    understand(&words, file, context).map_err(|failed| {
        Box::new(match failed {
            ParseFailure::Help(topic) => command_help(topic.as_deref()),
            ParseFailure::Usage(wrong) => {
                // Do not offer the corrected command as a button, because a button cannot send the
                // file.
                let instead = match file {
                    None => instead(&wrong, text, context, MAX_CORRECTIONS),
                    Some(_) => None,
                };
                wrong.card(text, &words, instead)
            }
        })
    })
}

/// Returns a button with the corrected command, if all its mistakes can be corrected.
fn instead(wrong: &UsageError, line: &str, context: &ParseContext<'_>, left: u8) -> Option<Button> {
    let Some(texts) = wrong.corrected.as_ref().filter(|_| left > 0) else {
        let is_corrected = left < MAX_CORRECTIONS;
        return match wrong.lacks? {
            MissingPart::Reason => Some(send_instead(line.into(), true)),
            MissingPart::Place => is_corrected.then(|| send_instead(line.into(), false)),
        };
    };
    let corrected = join(texts);
    match understand(&kubectl::accept(split(&corrected).ok()?), None, context) {
        Ok(line) => Some(send_instead(line.canonical().into(), false)),
        Err(ParseFailure::Usage(next)) => instead(&next, &corrected, context, left - 1),
        Err(ParseFailure::Help(_)) => None,
    }
}

/// Splits a text into the command and the file below it, which can be a code block. Only commands
/// with a file parameter have a file.
pub fn attached(text: &str) -> (&str, Option<&str>) {
    let end = [text.find('\n'), text.find("```")].into_iter().flatten().min();
    match end.filter(|end| takes_file(&text[..*end])) {
        Some(end) => (text[..end].trim_end(), Some(unfenced(&text[end..]))),
        None => (text, None),
    }
}

/// Returns the content of a code block such as ```` ```yaml ````, or the whole text.
fn unfenced(text: &str) -> &str {
    let Some(code) = text.trim_start().strip_prefix("```") else { return text };
    let code = code.rsplit_once("```").map_or(code, |(code, _)| code);
    match code.split_once('\n') {
        Some((language, code)) if language.trim().chars().all(|c| c.is_ascii_alphanumeric()) => code,
        _ => code,
    }
}

pub fn takes_file(line: &str) -> bool {
    let words = split(&line.to_ascii_lowercase()).map(kubectl::accept).unwrap_or_default();
    let command = named(words.iter().map(|word| word.text.as_str()));
    let entry = command.and_then(|command| entry(command.get_name()));
    entry.is_some_and(|entry| entry.file().is_some())
}

/// Whether the command is about Petrel itself, such as `help`.
pub fn is_about(name: &str) -> bool {
    entry(name).is_some_and(|entry| entry.group() == "About")
}

/// The reason why a text is not a command.
enum ParseFailure {
    /// The text is empty or asks for `--help`.
    Help(Option<String>),
    Usage(UsageError),
}

impl From<UsageError> for ParseFailure {
    fn from(wrong: UsageError) -> Self {
        ParseFailure::Usage(wrong)
    }
}

fn understand(
    words: &[Word],
    file: Option<&str>,
    context: &ParseContext<'_>,
) -> Result<ParsedCommand, ParseFailure> {
    let mut texts: Vec<String> = words.iter().map(|word| word.text.clone()).collect();
    match texts.first_mut() {
        // Phone keyboards capitalize the first letter.
        Some(first) => first.make_ascii_lowercase(),
        None => return Err(ParseFailure::Help(None)),
    }
    let at = usize::from(texts[0] == BREAK_GLASS);
    if let Some([first, second]) = texts.get(at..at + 2)
        && let Some(name) = joined(first, second)
    {
        drop(texts.splice(at..at + 2, [name.to_string()]));
    }
    let matches = parse_with_clap(&texts, words)?;
    // clap has already refused a line without a command.
    let Some((name, inner)) = matches.subcommand() else { return Err(ParseFailure::Help(None)) };
    let (name, inner, break_glass) = match inner.subcommand() {
        Some((action, deeper)) if name == BREAK_GLASS => (action, deeper, true),
        _ => (name, inner, false),
    };
    let Some(entry) = entry(name) else { return Err(ParseFailure::Help(None)) };
    let command = entry.command();
    match entry {
        CommandEntry::Action(action) => {
            Ok(ParsedCommand::Ask(ask(action, inner, break_glass, words, file, context)?))
        }
        CommandEntry::Query(query) => {
            let cluster = cluster(inner, words, context)?;
            let namespace = if inner.get_flag(ALL) { None } else { namespace(inner, context) };
            let canonical = print::print(None, &command, inner, Some((&cluster, namespace.as_deref())));
            Ok(ParsedCommand::Query(QueryLine {
                query,
                cluster,
                namespace,
                matches: inner.clone(),
                canonical,
            }))
        }
        CommandEntry::Own(own) if own.wants_target() => {
            let cluster = cluster(inner, words, context)?;
            let target = inner.try_get_one::<KindAndName>("target").ok().flatten();
            let namespace = place_of(target.map_or("", |target| &target.kind), inner, context)?;
            let canonical = print::print(None, &command, inner, Some((&cluster, namespace.as_deref())));
            let cluster = Some(cluster);
            Ok(ParsedCommand::Own(OwnLine {
                kind: own,
                cluster,
                namespace,
                matches: inner.clone(),
                canonical,
            }))
        }
        CommandEntry::Own(own) => {
            let canonical = print::print(None, &command, inner, None);
            Ok(ParsedCommand::Own(OwnLine {
                kind: own,
                cluster: None,
                namespace: None,
                matches: inner.clone(),
                canonical,
            }))
        }
    }
}

fn parse_with_clap(texts: &[String], words: &[Word]) -> Result<clap::ArgMatches, ParseFailure> {
    // Clone the command tree, because clap changes it while parsing.
    clap::Command::clone(&tree()).try_get_matches_from(texts).map_err(|error| match error.kind() {
        clap::error::ErrorKind::DisplayHelp
        | clap::error::ErrorKind::MissingSubcommand
        | clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let topic = texts.iter().find(|text| entry(text).is_some()).cloned();
            ParseFailure::Help(topic.or_else(|| (texts[0] == BREAK_GLASS).then(|| BREAK_GLASS.to_string())))
        }
        _ => ParseFailure::Usage(usage_error::from_clap(&error, words)),
    })
}

/// Builds the request of an action from its arguments.
fn ask(
    action: &'static dyn Action,
    inner: &ArgMatches,
    break_glass: bool,
    words: &[Word],
    file: Option<&str>,
    context: &ParseContext<'_>,
) -> Result<AskLine, UsageError> {
    let name = words.iter().position(|word| word.text.eq_ignore_ascii_case(action.name()));
    let target = name.map(|name| name + 1);
    let takes_deployments = action.definition().targets.kinds.contains(&"Deployment");
    let explain = |error| {
        let wrong = UsageError::from_argument(error, words, action.definition().parameters);
        wrong.correct_target(words, target, takes_deployments)
    };
    let (named, mut parameters) = action.parse(inner).map_err(explain)?;
    if let Some(file) = file {
        action.attach(&named, &mut parameters, file).map_err(explain)?;
    }
    let cluster = cluster(inner, words, context)?;
    // Accept a custom kind with or without a namespace, because only the cluster knows whether it
    // needs one.
    let is_custom = action.is_runbook() && by_word(&named.kind).is_none();
    let namespace =
        if is_custom { namespace(inner, context) } else { place_of(&named.kind, inner, context)? };
    let given = |name: &str| inner.get_one::<String>(name).cloned().filter(|text| !text.trim().is_empty());
    let (why, ticket) = (given(WHY), given(TICKET));
    if break_glass && !why.as_ref().is_some_and(|why| why.contains(char::is_alphanumeric)) {
        let wrong = UsageError::missing("break-glass needs a reason in words: --why \"...\"");
        return Err(wrong.lacks(MissingPart::Reason));
    }
    let at = inner.get_one::<PlannedStart>(AT).copied();
    if break_glass && at.is_some() {
        let why = "break-glass is for emergencies and starts at once; remove --at";
        return Err(UsageError::at("--at", words, why));
    }
    let canonical = print::print(
        break_glass.then_some(BREAK_GLASS),
        &CommandEntry::Action(action).command(),
        inner,
        Some((&cluster, namespace.as_deref())),
    );
    let target = Target { cluster, namespace, kind: named.kind, name: named.name, uid: None };
    let dry_run = inner.get_flag(DRY_RUN);
    let action = action.name();
    Ok(AskLine { action, parameters, target, why, ticket, at, dry_run, break_glass, canonical })
}

/// Returns the cluster of a command. Its name must match exactly, so that a typing error never
/// reaches another cluster.
fn cluster(matches: &ArgMatches, words: &[Word], context: &ParseContext<'_>) -> Result<String, UsageError> {
    let typed = matches.get_one::<String>(CLUSTER);
    let name = match (typed, context.cluster) {
        (Some(name), _) => name.as_str(),
        (None, Some(name)) => name,
        (None, None) => {
            let wrong = UsageError::missing(format!("which cluster? Add -c CLUSTER: {}", known(context)));
            return Err(wrong.lacks(MissingPart::Place));
        }
    };
    if context.clusters.iter().chain(context.hidden).any(|known| known == name) {
        return Ok(name.to_string());
    }
    let wrong = UsageError::at(name, words, format!("there is no cluster '{name}'"));
    let is_logs = words.first().is_some_and(|word| word.text.eq_ignore_ascii_case("logs"));
    Err(match nearest(name, context.clusters.iter().map(String::as_str)) {
        Some(near) => wrong.correct_word(words, name, Some(near)),
        // In kubectl, `-c` names a container, so suggest `--container`.
        None if is_logs => wrong.correct_word(words, "-c", Some("--container")),
        None => wrong.hint(format!("Known clusters: {}.", known(context))),
    })
}

fn known(context: &ParseContext<'_>) -> String {
    if context.clusters.is_empty() { "none that you may see".into() } else { context.clusters.join(", ") }
}

/// Returns the namespace of a target. `None` for kinds without a namespace, such as a node.
fn place_of(
    kind: &str,
    matches: &ArgMatches,
    context: &ParseContext<'_>,
) -> Result<Option<String>, UsageError> {
    if by_word(&kind.to_ascii_lowercase()).is_some_and(|kind| !kind.namespaced) {
        return Ok(None);
    }
    let missing = || UsageError::missing(WHICH_NAMESPACE).lacks(MissingPart::Place);
    namespace(matches, context).ok_or_else(missing).map(Some)
}

fn namespace(matches: &ArgMatches, context: &ParseContext<'_>) -> Option<String> {
    matches.get_one::<String>(NAMESPACE).cloned().or_else(|| context.namespace.map(str::to_string))
}

/// Fails if a command is too long, or contains a line break or an invisible character. The error is
/// a text for people.
pub fn check_readable(text: &str) -> Result<(), String> {
    let line = attached(text).0;
    split(line).map(drop).map_err(|error| usage_error::unreadable(line, &error).title)
}

/// Adds an option such as `why` to a command. Returns an invalid command unchanged, so that the
/// parser can report the mistake.
pub fn with_option(line: &str, name: &str, value: &str) -> String {
    let Ok(words) = split(attached(line).0) else { return line.to_string() };
    let skip =
        if words.first().is_some_and(|word| word.text.eq_ignore_ascii_case(BREAK_GLASS)) { 2 } else { 1 };
    let at = words.get(skip - 1).map_or(line.len(), |word| word.span.end);
    format!("{} --{name}={}{}", &line[..at], split::quote(value), &line[at..])
}
