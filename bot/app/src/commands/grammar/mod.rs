//! The grammar of commands, which all interfaces share. The parser needs no clock, cluster or
//! database, and never passes text to a shell (G12).

mod arguments;
mod caret;
mod complete;
mod definitions;
mod form;
mod implied;
mod kubectl;
mod moved;
mod own;
mod parsed;
mod print;
mod reference;
mod split;
mod text;
mod tree;
mod usage_error;

pub(crate) use arguments::{AT, TICKET};
pub use arguments::{CLUSTER, DRY_RUN, NAMESPACE, WHY};
pub use complete::{CompletionNames, TypedArgument, complete, typed_argument};
pub use form::{Field, FieldType, fields, line};
pub use implied::with_implied;
pub use kubectl::ignored_options_note;
pub use moved::{object, replace_target};
pub use own::{OwnCommand, of_button};
pub use parsed::{AskLine, OwnLine, ParseContext, ParsedCommand, QueryLine};
pub use reference::{CommandHelp, command_help, described, overview, reference, summary};
pub use split::{MAX_COMMAND_CHARS, bare, join};
pub use text::{CommandText, attached, check_readable, takes_file, with_option};
pub(crate) use tree::BREAK_GLASS;
pub use tree::Grammar;
pub use tree::RUNBOOKS;
pub use usage_error::{send_instead, send_with_reason};

use crate::cards::{Button, Card};
use ::text::similar::nearest;
use actions::catalogue::Action;
use actions::policy::PlannedStart;
use actions::query::Query;
use arguments::{ALL, INCIDENT};
use clap::{ArgMatches, error::ErrorKind};
use cluster::argument::ArgumentError;
use cluster::by_word;
use cluster::objects::KindAndName;
use model::{Kind, Target};
use print::CommandScope;
use split::{Word, split};
use tree::CommandEntry;
use usage_error::{MissingPart, UsageError};

/// The title of the card about a command that lacks its namespace.
pub(crate) const WHICH_NAMESPACE: &str = "which namespace? Add -n NAMESPACE";

/// Maximum number of mistakes to correct in one command. Each mistake can hide another one.
const MAX_CORRECTIONS: u8 = 5;

/// Parses a command. The error is a card that points at the wrong word.
pub fn parse(text: &str, context: &ParseContext<'_>) -> Result<ParsedCommand, Box<Card>> {
    let CommandText { line, file } = attached(text);
    let words = split(line).map_err(|error| Box::new(usage_error::unreadable(line, &error)))?;
    let words = kubectl::accept(context.grammar, words);
    parse_words(&words, file, context).map_err(|failure| {
        Box::new(match failure {
            ParseFailure::Help(topic) => command_help(context.grammar, topic.as_deref()),
            // Offer no corrected command, because a button cannot send the file.
            ParseFailure::Usage(mistake) if file.is_some() => {
                mistake.card(context.grammar, line, &words, None)
            }
            ParseFailure::Usage(mistake) => {
                let button = correction_button(&mistake, line, context, MAX_CORRECTIONS);
                mistake.card(context.grammar, line, &words, button)
            }
        })
    })
}

/// Returns a button with the corrected command, if all its mistakes can be corrected.
fn correction_button(
    mistake: &UsageError,
    line: &str,
    context: &ParseContext<'_>,
    corrections_left: u8,
) -> Option<Button> {
    let Some(texts) = mistake.corrected.as_ref().filter(|_| corrections_left > 0) else {
        let is_corrected = corrections_left < MAX_CORRECTIONS;
        return match mistake.lacks? {
            MissingPart::Reason => Some(send_with_reason(line.into())),
            MissingPart::Place => is_corrected.then(|| send_instead(line.into())),
        };
    };
    let corrected = join(texts);
    match parse_words(&kubectl::accept(context.grammar, split(&corrected).ok()?), None, context) {
        Ok(command) => Some(send_instead(command.canonical().into())),
        Err(ParseFailure::Usage(next)) => correction_button(&next, &corrected, context, corrections_left - 1),
        Err(ParseFailure::Help(_)) => None,
    }
}

/// Whether every room allows the command, such as `help`.
pub fn is_always_allowed(name: &str) -> bool {
    matches!(Grammar::built_in().entry(name), Some(CommandEntry::Own(own)) if own.is_always_allowed())
}

/// The reason why a text is not a command.
enum ParseFailure {
    /// The text is empty or asks for `--help`.
    Help(Option<String>),
    Usage(UsageError),
}

impl From<UsageError> for ParseFailure {
    fn from(mistake: UsageError) -> Self {
        ParseFailure::Usage(mistake)
    }
}

fn parse_words(
    words: &[Word],
    file: Option<&str>,
    context: &ParseContext<'_>,
) -> Result<ParsedCommand, ParseFailure> {
    if words.is_empty() {
        return Err(ParseFailure::Help(None));
    }
    let root = parse_with_clap(context.grammar, words)?;
    let (name, matches) = root.subcommand().ok_or(ParseFailure::Help(None))?;
    let after_break_glass = matches.subcommand().filter(|_| name == BREAK_GLASS);
    let (name, matches) = after_break_glass.unwrap_or((name, matches));
    let entry = context.grammar.entry(name).ok_or(ParseFailure::Help(None))?;
    let invocation = Invocation { entry, matches, break_glass: after_break_glass.is_some(), words, context };
    Ok(match entry {
        CommandEntry::Action(action) => ParsedCommand::Ask(invocation.ask_line(action, file)?),
        CommandEntry::Query(query) => ParsedCommand::Query(invocation.query_line(query)?),
        CommandEntry::Own(kind) => ParsedCommand::Own(invocation.own_line(kind)?),
    })
}

fn parse_with_clap(grammar: &Grammar, words: &[Word]) -> Result<ArgMatches, ParseFailure> {
    let texts = clap_arguments(grammar, words);
    grammar.parser(&texts).try_get_matches_from(&texts).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let command = texts.iter().find(|text| grammar.entry(text).is_some());
            let prefix = texts.first().filter(|text| *text == BREAK_GLASS);
            ParseFailure::Help(command.or(prefix).cloned())
        }
        _ => ParseFailure::Usage(usage_error::from_clap(grammar, &error, words)),
    })
}

/// Returns the words as clap expects them: `Drift accept` becomes `drift-accept`.
fn clap_arguments(grammar: &Grammar, words: &[Word]) -> Vec<String> {
    let mut texts: Vec<String> = words.iter().map(|word| word.text.clone()).collect();
    // Phone keyboards capitalize the first letter.
    if let Some(first) = texts.first_mut() {
        first.make_ascii_lowercase();
    }
    let start = usize::from(texts.first().is_some_and(|first| first == BREAK_GLASS));
    if let Some([first, second]) = texts.get(start..start + 2)
        && let Some(name) = grammar.joined(first, second)
    {
        texts[start] = name.to_string();
        texts.remove(start + 1);
    }
    texts
}

/// A command that clap has accepted, before the defaults of its room apply.
struct Invocation<'a> {
    entry: CommandEntry,
    matches: &'a ArgMatches,
    break_glass: bool,
    words: &'a [Word],
    context: &'a ParseContext<'a>,
}

impl Invocation<'_> {
    fn ask_line(&self, action: &'static dyn Action, file: Option<&str>) -> Result<AskLine, UsageError> {
        let explain = |error| self.explain_argument(action, error);
        let (object, mut parameters) = action.parse(self.matches).map_err(explain)?;
        if let Some(file) = file {
            action.attach(&object, &mut parameters, file).map_err(explain)?;
        }
        let cluster = self.cluster()?;
        // Accept a custom kind with or without a namespace, because only the cluster knows whether
        // it needs one.
        let is_custom = action.is_runbook() && by_word(&object.kind).is_none();
        let namespace = if is_custom { self.namespace() } else { self.namespace_for(&object.kind)? };
        if self.break_glass {
            self.check_break_glass()?;
        }
        let canonical =
            self.canonical(Some(CommandScope { cluster: &cluster, namespace: namespace.as_deref() }));
        Ok(AskLine {
            action: action.name(),
            parameters,
            target: Target { cluster, namespace, kind: object.kind, name: object.name, uid: None },
            why: self.non_blank(WHY),
            ticket: self.non_blank(TICKET),
            at: self.planned_start(),
            dry_run: self.matches.get_flag(DRY_RUN),
            break_glass: self.break_glass,
            canonical,
        })
    }

    fn query_line(&self, query: &'static dyn Query) -> Result<QueryLine, UsageError> {
        let cluster = self.cluster()?;
        let namespace = if self.matches.get_flag(ALL) { None } else { self.namespace() };
        let canonical =
            self.canonical(Some(CommandScope { cluster: &cluster, namespace: namespace.as_deref() }));
        Ok(QueryLine { query, cluster, namespace, matches: self.matches.clone(), canonical })
    }

    fn own_line(&self, kind: OwnCommand) -> Result<OwnLine, UsageError> {
        let matches = self.matches.clone();
        let target = self.matches.try_get_one::<KindAndName>("target").ok().flatten();
        if !kind.wants_target() || target.is_some_and(|target| target.kind == INCIDENT) {
            let canonical = self.canonical(None);
            return Ok(OwnLine { kind, cluster: None, namespace: None, matches, canonical });
        }
        let cluster = self.cluster()?;
        let namespace = self.namespace_for(target.map_or("", |target| &target.kind))?;
        let canonical =
            self.canonical(Some(CommandScope { cluster: &cluster, namespace: namespace.as_deref() }));
        Ok(OwnLine { kind, cluster: Some(cluster), namespace, matches, canonical })
    }

    fn explain_argument(&self, action: &'static dyn Action, error: ArgumentError) -> UsageError {
        let name_position = self.words.iter().position(|word| word.text.eq_ignore_ascii_case(action.name()));
        let target_position = name_position.map(|position| position + 1);
        let takes_deployments = action.definition().targets.kinds.contains(&Kind::Deployment.name());
        let mistake = UsageError::from_argument(error, self.words, action.definition().parameters);
        mistake.correct_target(self.words, target_position, takes_deployments)
    }

    fn check_break_glass(&self) -> Result<(), UsageError> {
        if !self.non_blank(WHY).is_some_and(|why| why.contains(char::is_alphanumeric)) {
            let mistake = UsageError::missing("break-glass needs a reason in words: --why \"...\"");
            return Err(mistake.lacks(MissingPart::Reason));
        }
        if self.planned_start().is_some() {
            let message = "break-glass is for emergencies and starts at once; remove --at";
            return Err(UsageError::at("--at", self.words, message));
        }
        Ok(())
    }

    /// Returns the cluster. Its name must match exactly, so that a typing error never reaches
    /// another cluster.
    fn cluster(&self) -> Result<String, UsageError> {
        let typed = self.matches.get_one::<String>(CLUSTER).map(String::as_str);
        let Some(name) = typed.or(self.context.cluster) else {
            let message = format!("which cluster? Add -c CLUSTER: {}", self.cluster_list());
            return Err(UsageError::missing(message).lacks(MissingPart::Place));
        };
        let exists = self.context.clusters.iter().chain(self.context.hidden).any(|known| known == name);
        if exists { Ok(name.to_string()) } else { Err(self.unknown_cluster(name)) }
    }

    fn unknown_cluster(&self, name: &str) -> UsageError {
        let words = self.words;
        let mistake = UsageError::at(name, words, format!("there is no cluster '{name}'"));
        let is_logs = words.first().is_some_and(|word| word.text.eq_ignore_ascii_case("logs"));
        match nearest(name, self.context.clusters.iter().map(String::as_str)) {
            Some(similar) => mistake.correct_word(words, name, Some(similar)),
            // In kubectl, `-c` names a container, so suggest `--container`.
            None if is_logs => mistake.correct_word(words, "-c", Some("--container")),
            None => mistake.hint(format!("Known clusters: {}.", self.cluster_list())),
        }
    }

    fn cluster_list(&self) -> String {
        match self.context.clusters {
            [] => "none that you may see".into(),
            clusters => clusters.join(", "),
        }
    }

    /// Returns the namespace of a target. `None` for kinds without a namespace, such as a node.
    fn namespace_for(&self, kind: &str) -> Result<Option<String>, UsageError> {
        if by_word(&kind.to_ascii_lowercase()).is_some_and(|kind| !kind.is_namespaced()) {
            return Ok(None);
        }
        let missing = || UsageError::missing(WHICH_NAMESPACE).lacks(MissingPart::Place);
        self.namespace().ok_or_else(missing).map(Some)
    }

    fn namespace(&self) -> Option<String> {
        let typed = self.matches.get_one::<String>(NAMESPACE).map(String::as_str);
        typed.or(self.context.namespace).map(str::to_string)
    }

    fn non_blank(&self, option: &str) -> Option<String> {
        self.matches.get_one::<String>(option).filter(|text| !text.trim().is_empty()).cloned()
    }

    fn planned_start(&self) -> Option<PlannedStart> {
        self.matches.get_one::<PlannedStart>(AT).copied()
    }

    fn canonical(&self, scope: Option<CommandScope<'_>>) -> String {
        print::print(self.break_glass.then_some(BREAK_GLASS), &self.entry.command(), self.matches, scope)
    }
}
