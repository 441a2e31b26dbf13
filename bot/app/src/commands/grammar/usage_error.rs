//! Explains a mistake in a command: a sentence, a caret under the wrong word, and a correction.

use super::arguments::EXAMPLE_ID;
use super::caret::{find_option, find_word, underline};
use super::kubectl;
use super::kubectl::CommandHint;
use super::split::{MAX_COMMAND_CHARS, SplitError, Word, is_invisible};
use super::tree::{BREAK_GLASS, CommandEntry, Grammar, example};
use crate::cards::{Button, Card, Code, Tone, code_span};
use crate::shown::Shown;
use actions::catalogue::{Parameter, ValueKind};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use cluster::argument::ArgumentError;
use cluster::by_word;
use std::ops::Range;
use text::similar::nearest;

#[derive(Debug)]
pub struct UsageError {
    message: Box<str>,
    /// A word that the card's title suggests, unless the card shows the whole corrected command.
    suggestion: Option<Box<str>>,
    /// Advice for correcting the mistake, if the corrected command does not already show it.
    hint: Option<Box<str>>,
    /// The position of the wrong word in bytes. `None` if something is missing at the end.
    span: Option<Range<usize>>,
    /// The word that the person probably meant.
    near: Option<String>,
    /// The words of the command without this mistake. The command can contain further mistakes.
    pub corrected: Option<Box<[String]>>,
    /// The missing part, if the command has no other mistake.
    pub lacks: Option<MissingPart>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingPart {
    Reason,
    /// The cluster or the namespace.
    Place,
}

impl UsageError {
    fn new(message: impl Into<String>, span: Option<Range<usize>>) -> UsageError {
        let message = message.into().into_boxed_str();
        UsageError { message, suggestion: None, hint: None, span, near: None, corrected: None, lacks: None }
    }

    /// Reports a missing part at the end of the command.
    pub fn missing(message: impl Into<String>) -> UsageError {
        UsageError::new(message, None)
    }

    /// Reports a mistake in the word that contains `text`.
    pub fn at(text: &str, words: &[Word], message: impl Into<String>) -> UsageError {
        UsageError::new(message, find_word(words, text))
    }

    /// Reports a mistake in the target or the `parameters` of an action. Points at the first
    /// argument if the error names no word of the command.
    pub fn from_argument(error: ArgumentError, words: &[Word], parameters: &[Parameter]) -> UsageError {
        let span = error.word.and_then(|word| find_word(words, &word));
        let span = span.or_else(|| words.get(1).map(|word| word.span.clone()));
        let wrong = UsageError::new(error.message, span).suggest(error.suggestion);
        // Add the help text of a numeric parameter. The message gives the valid range, but not the
        // meaning of the number.
        let parameter = parameters.iter().find(|one| Some(one.name) == error.parameter);
        match parameter.filter(|one| matches!(one.kind, ValueKind::Count(_))) {
            Some(parameter) => wrong.hint(format!("{}.", parameter.help)),
            None => wrong,
        }
    }

    fn suggest(self, suggestion: Option<String>) -> UsageError {
        UsageError { suggestion: suggestion.map(String::into_boxed_str), ..self }
    }

    /// Corrects a wrong word or a part of it, such as the value in `--cluster=prod-ue`.
    pub fn correct_word(self, words: &[Word], wrong: &str, right: Option<&str>) -> UsageError {
        let Some(right) = right else { return self };
        let replaced = |word: &Word| match word.text.split_once('=') {
            _ if word.text.eq_ignore_ascii_case(wrong) => Some(right.to_string()),
            Some((name, value)) if name == wrong => Some(format!("{right}={value}")),
            Some((name, value)) if value == wrong => Some(format!("{name}={right}")),
            _ => None,
        };
        let found = words.iter().enumerate().find_map(|(at, word)| Some((at, replaced(word)?)));
        let corrected = found.map(|(at, text)| with_word(words, at, text));
        UsageError { near: Some(right.into()), corrected, ..self }
    }

    /// Suggests a correction for a wrong target: `deploy/web` for `deplyo/web` or for a bare `web`.
    /// `at` is the position of the target in `words`. A bare name gets a correction only if the
    /// command `takes_deployments`.
    pub fn correct_target(self, words: &[Word], at: Option<usize>, takes_deployments: bool) -> UsageError {
        let is_wrong =
            |at: &usize| self.span.as_ref().is_some_and(|span| words[*at].span.contains(&span.start));
        let Some(at) = at.filter(|at| *at < words.len()).filter(is_wrong) else { return self };
        let right = match words[at].text.split_once('/') {
            Some((kind, name)) if by_word(kind).is_none() => {
                cluster::nearest(kind).map(|kind| format!("{kind}/{name}"))
            }
            None if takes_deployments && by_word(&words[at].text).is_none() => {
                Some(format!("deploy/{}", words[at].text))
            }
            _ => None,
        };
        UsageError { corrected: right.map(|right| with_word(words, at, right)), ..self }
    }

    /// Adds where to find the id that `command` needs.
    fn explain_id(self, command: &str) -> UsageError {
        let hint = match command {
            "approve" | "deny" | "cancel" | "end-early" | "retry" | "skip" => {
                "Replace <ID> with the id of a request. `requests` lists the open requests."
            }
            "undo" => {
                "To take back a release, use `rollback`. To reverse a request, replace <ID> with its id. \
                 `requests --all` lists the requests."
            }
            "request" | "pull-request" => {
                "Replace <ID> with the id of a request. `requests --all` lists the requests."
            }
            "incident" | "take" | "silence" | "resolve" | "unblock" => {
                "Replace <ID> with the id of an incident. `incidents` lists the open incidents."
            }
            _ => return self,
        };
        self.hint(hint.into())
    }

    fn advise(self, advice: CommandHint) -> UsageError {
        let message = advice.title.map_or(self.message, Box::from);
        UsageError { message, hint: Some(advice.hint.into()), ..self }
    }

    pub fn lacks(self, lacks: MissingPart) -> UsageError {
        UsageError { lacks: Some(lacks), ..self }
    }

    pub fn hint(self, hint: String) -> UsageError {
        UsageError { hint: Some(hint.into()), ..self }
    }

    /// Returns the card that explains this error in the command `line`. `instead` is a button that
    /// sends the corrected command.
    pub fn card(self, grammar: &Grammar, line: &str, words: &[Word], instead: Option<Button>) -> Card {
        let complete = instead.as_ref().filter(|button| !button.wants_reason);
        let corrected = complete.and_then(|button| button.line.as_deref()).map(code_span);
        let example = if corrected.is_none() { self.example_line(grammar, words) } else { None };
        // Ask "did you mean" only once, with the whole command.
        let title = match self.suggestion.filter(|_| corrected.is_none()) {
            Some(word) => format!("{}; did you mean '{word}'?", self.message),
            None => self.message.into_string(),
        };
        let meant = corrected.or(self.near).map(|meant| format!("Did you mean {meant}?"));
        let text: Vec<String> = [self.hint.map(String::from), meant, example].into_iter().flatten().collect();
        let end = words.last().map_or(0, |word| word.span.end);
        let span = self.span.unwrap_or(end + 1..end + 2);
        Card {
            buttons: instead.into_iter().collect(),
            ..error_card(title, text.join("\n"), underline(line, span))
        }
    }

    /// Returns an example of the command that the person typed or probably meant.
    fn example_line(&self, grammar: &Grammar, words: &[Word]) -> Option<String> {
        // Show no example to a person who wants a dry run, because the example makes a real change.
        if words.iter().any(|word| word.text.starts_with("--dry-run=")) {
            return None;
        }
        let typed = grammar.named(words.iter().map(|word| word.text.as_str()));
        let command = typed.or_else(|| grammar.named(self.near.as_deref()))?;
        // Replace the example's made-up id with `<ID>`, because people would copy it.
        Some(format!("Example: {}", example(&command)?.replace(EXAMPLE_ID, "<ID>")))
    }
}

fn with_word(words: &[Word], at: usize, text: String) -> Box<[String]> {
    let mut texts: Vec<String> = words.iter().map(|word| word.text.clone()).collect();
    texts[at] = text;
    texts.into()
}

/// Returns a button that sends the command `line`.
pub fn send_instead(line: String) -> Button {
    Button::command("send", "Send", line)
}

/// Returns a button that asks for a reason, and then sends the command `line` with it.
pub fn send_with_reason(line: String) -> Button {
    Button { wants_reason: true, ..Button::command("send", "Send with a reason", line) }
}

fn error_card(title: String, text: String, code: String) -> Card {
    let text = (!text.is_empty()).then_some(text).map(Shown::own);
    let code = Some(Code::plain(code));
    Card { text, code, ..Card::titled(Tone::Bad, title) }
}

/// Returns the card for a text that cannot be split into words.
pub fn unreadable(line: &str, error: &SplitError) -> Card {
    let visible = |line: &str| -> String {
        let escaped = |c: char| if is_invisible(c) { c.escape_default().to_string() } else { c.to_string() };
        line.chars().map(escaped).collect()
    };
    match error {
        SplitError::TooLong { chars } => Card {
            text: Some(Shown::own(format!(
                "A command can have at most {MAX_COMMAND_CHARS} characters. Nothing was done."
            ))),
            ..Card::titled(Tone::Bad, format!("the line is too long: {chars} characters"))
        },
        SplitError::Invisible { at, character } => {
            let before = visible(&line[..*at]);
            let shown = visible(line);
            let mark = before.len()..before.len() + character.escape_default().count();
            let what = if *character == '\n' { "a line break" } else { "an invisible character" };
            let text = "Type the command in one line of visible characters. Nothing was done.".to_string();
            error_card(format!("there is {what} in the line"), text, underline(&shown, mark))
        }
        SplitError::Unclosed { at } => {
            let width = line[*at..].chars().next().map_or(1, char::len_utf8);
            error_card(
                "this quote is never closed".into(),
                "Put the same quote at the end of the text.".into(),
                underline(line, *at..at + width),
            )
        }
    }
}

/// Returns the value's name from clap's format, such as `NAMESPACE` from `--namespace <NAMESPACE>`.
fn value_name(argument: &str) -> &str {
    argument.split_once('<').map_or(argument, |(_, name)| name.trim_end_matches(['>', '.', ']']))
}

/// Returns the shortest command that begins with `typed`, such as `restart` for `rest`. Does not
/// complete a prefix before a dash, such as `helm`, which several unrelated commands share.
fn complete_prefix<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let fits = |name: &&str| name.strip_prefix(typed).is_some_and(|rest| !rest.starts_with('-'));
    names.filter(|name| typed.len() >= 3 && fits(name)).min_by_key(|name| (name.len(), *name))
}

/// Turns an error of clap into a message for people.
pub fn from_clap(grammar: &Grammar, error: &clap::Error, words: &[Word]) -> UsageError {
    if let Some(option) = kubectl::invalid_replicas(words) {
        let hint = "To add or remove replicas, write `scale deploy/NAME +2` or `scale deploy/NAME -2`.";
        let wrong =
            UsageError::new("--replicas needs a whole number of 0 or more", Some(option.span.clone()));
        return wrong.hint(hint.into());
    }
    let argument = context_text(error, ContextKind::InvalidArg);
    let value = context_text(error, ContextKind::InvalidValue);
    let definition = grammar.named(words.iter().map(|word| word.text.as_str()));
    let command = definition.as_ref().map_or("petrel", |command| command.get_name());
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            unknown_command(grammar, &context_text(error, ContextKind::InvalidSubcommand), words)
        }
        ErrorKind::UnknownArgument if argument.starts_with('-') => {
            unknown_option(grammar, &argument, command, definition.as_ref(), words)
        }
        ErrorKind::UnknownArgument => extra_word(grammar, &argument, command, words),
        ErrorKind::MissingRequiredArgument => {
            missing_arguments(&context_texts(error, ContextKind::InvalidArg), command)
        }
        ErrorKind::InvalidValue if value.is_empty() => UsageError::new(
            format!("{argument} needs a value"),
            find_option(words, definition.as_ref(), &argument),
        ),
        ErrorKind::InvalidValue => unknown_value(error, &argument, &value, words),
        ErrorKind::ValueValidation if argument == "<ID>" => {
            invalid_value(error, &argument, &value, words).explain_id(command)
        }
        ErrorKind::ValueValidation => invalid_value(error, &argument, &value, words),
        ErrorKind::TooManyValues if argument == "--dry-run" => {
            UsageError::at(&argument, words, format!("'{value}' is not a value of --dry-run"))
                .hint("Write `--dry-run` to see only the plan. Leave it out to request the change.".into())
        }
        ErrorKind::TooManyValues if argument.starts_with('-') && !argument.contains(' ') => {
            UsageError::at(&argument, words, format!("{argument} takes no value"))
        }
        ErrorKind::ArgumentConflict => UsageError::new(
            conflict_message(error, &argument),
            find_option(words, definition.as_ref(), &argument),
        ),
        _ => UsageError::at(&argument, words, first_line(error)),
    }
}

/// Reports a value that is not among the possible values of `argument`.
fn unknown_value(error: &clap::Error, argument: &str, value: &str, words: &[Word]) -> UsageError {
    let valid = context_texts(error, ContextKind::ValidValue);
    UsageError::at(value, words, format!("'{value}' is not a value of {argument}"))
        .hint(format!("One of: {}.", valid.join(", ")))
        .correct_word(words, value, nearest(value, valid.iter().map(String::as_str)))
}

/// Reports a value that the parser of `argument` has refused.
fn invalid_value(error: &clap::Error, argument: &str, value: &str, words: &[Word]) -> UsageError {
    let source = std::error::Error::source(error);
    let (why, suggestion) = match source.and_then(|source| source.downcast_ref::<ArgumentError>()) {
        Some(wrong) => (format!(": {}", wrong.message), wrong.suggestion.clone()),
        None => (source.map(|source| format!(": {source}")).unwrap_or_default(), None),
    };
    let at = words.iter().position(|word| word.text == value);
    let message = format!("'{value}' is not a valid {}{why}", value_name(argument));
    let takes_deployments = argument == "<TARGET>";
    UsageError::at(value, words, message).suggest(suggestion).correct_target(words, at, takes_deployments)
}

fn conflict_message(error: &clap::Error, argument: &str) -> String {
    let prior = context_texts(error, ContextKind::PriorArg).join(" and ");
    if prior.is_empty() || prior == argument {
        format!("{argument} is given twice")
    } else {
        format!("{argument} cannot be used with {prior}")
    }
}

/// Returns the first line of clap's own message.
fn first_line(error: &clap::Error) -> String {
    let rendered = error.render().to_string();
    rendered.lines().next().unwrap_or_default().trim_start_matches("error: ").to_string()
}

fn unknown_command(grammar: &Grammar, typed: &str, words: &[Word]) -> UsageError {
    let all = grammar.entries();
    let names = all.iter().map(|entry| entry.name()).chain([BREAK_GLASS]);
    let verb = kubectl::after_kubectl(words).and_then(|rest| rest.first());
    let verb = verb.map_or(typed, |word| word.text.as_str());
    let wrong = UsageError::at(verb, words, format!("there is no command '{verb}'"));
    if let Some(advice) = kubectl::advice(grammar, words) {
        return wrong.advise(advice);
    }
    let Some(texts) = kubectl::translate(grammar, words) else {
        return match complete_prefix(verb, names.clone()).or_else(|| nearest(verb, names)) {
            Some(near) => wrong.correct_word(words, verb, Some(near)),
            None => wrong.hint("`help` lists all commands.".into()),
        };
    };
    let translated = UsageError { near: texts.first().cloned(), corrected: Some(texts.into()), ..wrong };
    if kubectl::is_kubectl(typed) || typed == "helm" || typed == "rollout" {
        UsageError { message: "Petrel has its own command for this".into(), ..translated }
    } else if words.len() == 1 && verb.eq_ignore_ascii_case("status") {
        let hint = "`incidents` lists the open incidents, and `clusters` shows the state of each cluster.";
        translated.hint(hint.into())
    } else {
        translated
    }
}

fn unknown_option(
    grammar: &Grammar,
    option: &str,
    command: &str,
    definition: Option<&clap::Command>,
    words: &[Word],
) -> UsageError {
    let wrong = UsageError::at(option, words, format!("{command} has no option '{option}'"));
    if option.trim_start_matches('-') == BREAK_GLASS
        && matches!(grammar.entry(command), Some(CommandEntry::Action(_)))
    {
        let rest = words.iter().map(|word| word.text.as_str()).filter(|text| *text != option);
        let rest = rest.skip_while(|text| text.eq_ignore_ascii_case(BREAK_GLASS));
        // Correct only the plain option, because `--break-glass=false` means the opposite.
        let is_plain = words.iter().any(|word| word.text == option);
        let corrected = is_plain.then(|| [BREAK_GLASS].into_iter().chain(rest).map(String::from).collect());
        return UsageError { corrected, ..wrong }.hint(format!("Put `{BREAK_GLASS}` before the command."));
    }
    if let Some(advice) = kubectl::option_advice(command, option) {
        return wrong.hint(advice.into());
    }
    let longs = definition.into_iter().flat_map(clap::Command::get_arguments).filter_map(clap::Arg::get_long);
    let near = nearest(option.trim_start_matches('-'), longs).map(|near| format!("--{near}"));
    match (kubectl::translate(grammar, words), near) {
        (Some(texts), _) => UsageError { corrected: Some(texts.into()), ..wrong },
        (None, Some(near)) => wrong.correct_word(words, option, Some(&near)),
        (None, None) if grammar.entry(command).is_some_and(|entry| entry.file().is_some()) => {
            wrong.hint("Attach the file, or write its text below the command.".into())
        }
        (None, None) => wrong.hint(format!("`help {command}` lists its options.")),
    }
}

fn extra_word(grammar: &Grammar, word: &str, command: &str, words: &[Word]) -> UsageError {
    let wrong = UsageError::at(word, words, format!("'{word}' is one word too many for {command}"));
    match (kubectl::advice(grammar, words), kubectl::translate(grammar, words)) {
        (Some(advice), _) => wrong.advise(advice),
        (None, Some(texts)) => UsageError { corrected: Some(texts.into()), ..wrong },
        (None, None) => wrong.hint("A text of several words needs quotes: --why \"flash sale\".".into()),
    }
}

fn missing_arguments(arguments: &[String], command: &str) -> UsageError {
    let wrong = UsageError::missing(format!("{command} also needs {}", arguments.join(" and ")));
    let wants_why = matches!(arguments, [missing] if missing.starts_with("--why"));
    if wants_why {
        wrong.lacks(MissingPart::Reason)
    } else if arguments.iter().any(|missing| missing == "<ID>") {
        wrong.explain_id(command)
    } else {
        wrong
    }
}

/// Returns the texts of one detail of an error, such as the possible values of an argument.
fn context_texts(error: &clap::Error, kind: ContextKind) -> Vec<String> {
    match error.get(kind) {
        Some(ContextValue::String(text)) => vec![text.clone()],
        Some(ContextValue::Strings(texts)) => texts.clone(),
        Some(ContextValue::StyledStr(text)) => vec![text.to_string()],
        Some(ContextValue::StyledStrs(texts)) => texts.iter().map(ToString::to_string).collect(),
        _ => Vec::new(),
    }
}

/// Returns the first text of one detail of an error, or an empty text if the detail is missing.
fn context_text(error: &clap::Error, kind: ContextKind) -> String {
    context_texts(error, kind).into_iter().next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_examples_use_the_same_id() {
        for text in Grammar::built_in().entries().iter().filter_map(|entry| example(&entry.command())) {
            let is_id = |word: &&str| word.len() == 8 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
            assert!(text.split(' ').filter(is_id).all(|id| id == EXAMPLE_ID), "{text}");
        }
    }
}
