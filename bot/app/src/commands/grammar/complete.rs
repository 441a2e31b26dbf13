//! Suggests words that fit at the cursor.

use super::arguments::{CLUSTER, NAMESPACE};
use super::kubectl::translate_word;
use super::own::OwnCommand;
use super::parsed::ParseContext;
use super::split::split;
use super::tree::CommandEntry;
use clap::{Arg, ArgAction};
use cluster::by_word;

#[derive(Clone, Debug, Default)]
pub struct CompletionNames {
    pub namespaces: Vec<String>,
    /// Known targets for completion, such as `deploy/checkout`. Those in another cluster or
    /// namespace include the needed options, as in `deploy/checkout -n shop -c staging`.
    pub targets: Vec<String>,
}

const KINDS: [&str; 7] = ["deploy/", "sts/", "ds/", "pod/", "job/", "cj/", "node/"];

const MAX_SUGGESTIONS: usize = 20;

/// Returns completions for the word that ends at the byte offset `cursor`, best first.
pub fn complete(
    text: &str,
    cursor: usize,
    context: &ParseContext<'_>,
    names: &CompletionNames,
) -> Vec<String> {
    let Some((words, current)) = words_before(text, cursor) else { return Vec::new() };
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let command = context.grammar.named(words.iter().copied());
    let candidates: Vec<String> = match &command {
        None if words.is_empty() => {
            context.grammar.tree().get_subcommands().map(|command| command.get_name().to_string()).collect()
        }
        // Complete the second word of a command such as `kafka scale-out`.
        None if words.len() == 1 => {
            let rest = |name: &'static str| name.strip_prefix(words[0])?.strip_prefix('-');
            context
                .grammar
                .entries()
                .iter()
                .filter_map(|entry| rest(entry.name()))
                .map(String::from)
                .collect()
        }
        None => return Vec::new(),
        Some(command) if command.has_subcommands() => {
            command.get_subcommands().map(|command| command.get_name().to_string()).collect()
        }
        Some(command) => of_command(command, &words, &current, context, names),
    };
    let continues = |word: &String| word.starts_with(&current) && *word != current;
    // Also match a name without its kind, because people often type only the name.
    let is_name = |word: &String| {
        !current.is_empty() && word.split_once('/').is_some_and(|(_, name)| name.starts_with(&current))
    };
    let (mut fitting, others): (Vec<String>, Vec<String>) = candidates.into_iter().partition(continues);
    fitting.extend(others.into_iter().filter(is_name));
    // If no command matches the first word, suggest Petrel's equivalent of a word such as `status`.
    if words.is_empty() && fitting.is_empty() {
        fitting.extend(translate_word(context.grammar, &current).map(|texts| texts.join(" ")));
    }
    fitting.dedup();
    fitting.truncate(MAX_SUGGESTIONS);
    fitting
}

/// The argument that a person is typing.
pub struct TypedArgument {
    /// `None` for actions and queries.
    pub command: Option<OwnCommand>,
    pub name: String,
    /// The part of the value before the cursor.
    pub typed: String,
    /// The first positional value before this one, which is usually the target.
    pub first: Option<String>,
}

/// Returns the argument whose value ends at the byte offset `cursor`.
pub fn typed_argument(text: &str, cursor: usize, context: &ParseContext<'_>) -> Option<TypedArgument> {
    let (words, typed) = words_before(text, cursor)?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let command = context.grammar.named(words.iter().copied())?;
    let name = argument(&command, &words, &typed)?.get_id().to_string();
    let first = positionals(&command, &words).first().map(ToString::to_string);
    let command = OwnCommand::ALL.iter().copied().find(|own| own.name() == command.get_name());
    Some(TypedArgument { command, name, typed, first })
}

/// Returns the complete words before the cursor, and the word that ends there.
fn words_before(text: &str, cursor: usize) -> Option<(Vec<String>, String)> {
    let before = &text[..text.floor_char_boundary(cursor.min(text.len()))];
    let mut words: Vec<String> = split(before).ok()?.into_iter().map(|word| word.text).collect();
    let current = if before.ends_with(char::is_whitespace) { None } else { words.pop() };
    Some((words, current.unwrap_or_default()))
}

fn of_command(
    command: &clap::Command,
    words: &[&str],
    current: &str,
    context: &ParseContext<'_>,
    names: &CompletionNames,
) -> Vec<String> {
    if let Some(arg) = argument(command, words, current) {
        return values(arg, command, context, names);
    }
    let unused = |arg: &&Arg| {
        matches!(arg.get_action(), ArgAction::Append)
            || !words
                .iter()
                .any(|word| option(command, word).is_some_and(|used| used.get_id() == arg.get_id()))
    };
    let longs = command.get_arguments().filter(unused).filter_map(|arg| arg.get_long());
    longs.filter(|_| current.starts_with('-')).map(|long| format!("--{long}")).collect()
}

/// Returns the argument whose value follows `words`.
fn argument<'a>(command: &'a clap::Command, words: &[&str], current: &str) -> Option<&'a Arg> {
    let of_option = words.last().and_then(|word| option(command, word)).filter(|arg| takes_value(arg));
    if of_option.is_some() || current.starts_with('-') {
        return of_option;
    }
    let takes_several = |arg: &&Arg| arg.get_num_args().is_some_and(|count| count.max_values() > 1);
    let next = command.get_positionals().nth(positionals(command, words).len());
    next.or(command.get_positionals().last().filter(takes_several))
}

fn takes_value(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Set | ArgAction::Append)
}

fn option<'a>(command: &'a clap::Command, word: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|arg| {
        let long = word.strip_prefix("--").is_some_and(|name| arg.get_long() == Some(name));
        let short = word.len() == 2 && word.starts_with('-') && arg.get_short() == word.chars().nth(1);
        long || short
    })
}

fn positionals<'a>(command: &clap::Command, words: &[&'a str]) -> Vec<&'a str> {
    let name = command.get_name();
    // Skip the command's name, which can be typed as two words, such as `kafka scale-out`.
    let whole = words.iter().position(|word| *word == name);
    let end = whole.or_else(|| words.iter().position(|word| name.ends_with(word))).unwrap_or(0);
    let (mut rest, mut found) = (words.iter().skip(end + 1), Vec::new());
    while let Some(word) = rest.next() {
        if option(command, word).is_some_and(takes_value) {
            rest.next();
        } else if !word.starts_with('-') {
            found.push(*word);
        }
    }
    found
}

fn values(
    arg: &Arg,
    command: &clap::Command,
    context: &ParseContext<'_>,
    names: &CompletionNames,
) -> Vec<String> {
    let kinds = match context.grammar.entry(command.get_name()) {
        Some(CommandEntry::Action(action)) => Some(action.definition().targets.kinds),
        _ => None,
    };
    let fits = |target: &String| {
        let word = target.split('/').next().unwrap_or_default();
        let is_it = |kind: &&str| {
            kind.eq_ignore_ascii_case(word) || by_word(word).is_some_and(|known| known.name() == *kind)
        };
        kinds.is_none_or(|kinds| kinds.iter().any(is_it))
    };
    let possible = arg.get_possible_values();
    if !possible.is_empty() {
        return possible.iter().map(|value| value.get_name().to_string()).collect();
    }
    match arg.get_id().as_str() {
        CLUSTER | "typed" => context.clusters.to_vec(),
        NAMESPACE => names.namespaces.clone(),
        "command" => {
            context.grammar.tree().get_subcommands().map(|command| command.get_name().to_string()).collect()
        }
        "target" if names.targets.is_empty() => KINDS.map(String::from).into_iter().filter(fits).collect(),
        "target" => names.targets.iter().filter(|target| fits(target)).cloned().collect(),
        _ => Vec::new(),
    }
}
