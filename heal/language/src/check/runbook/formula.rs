//! Checks formulas: unknown names and functions, and values that are not known during planning.

use super::Checker;
use crate::ast::{Part, Term, Text};
use crate::check::expression::{self, Leaves, Type};
use crate::check::template;
use crate::check::value::{SECOND, between};
use crate::problem::{Problems, safe_excerpt};
use crate::{Span, WithSpan, suggest};
use std::{ops::RangeInclusive, time::Duration};

/// All functions, with the number of their arguments.
static FUNCTIONS: [(&str, RangeInclusive<usize>); 19] = [
    ("now", 1..=1),
    ("object", 2..=3),
    ("pods", 1..=1),
    ("endpoints", 1..=1),
    ("snapshot_class", 1..=1),
    ("users", 1..=1),
    ("idle_time", 1..=1),
    ("settings", 1..=1),
    ("promql", 1..=1),
    ("get", 1..=1),
    ("header", 2..=2),
    ("count", 1..=1),
    ("highest", 2..=2),
    ("without", 2..=2),
    ("split", 2..=2),
    ("matches", 2..=2),
    ("text", 1..=1),
    ("quantity", 1..=1),
    ("time", 0..=0),
];

/// Shells and interpreters, with the option letters that take code, such as `c` for `sh -c`.
const INTERPRETERS: [(&str, &str); 13] = [
    ("sh", "c"),
    ("bash", "c"),
    ("ash", "c"),
    ("dash", "c"),
    ("ksh", "c"),
    ("zsh", "c"),
    ("su", "c"),
    ("python", "c"),
    ("perl", "eE"),
    ("ruby", "e"),
    ("lua", "e"),
    ("node", "ep"),
    ("php", "r"),
];

/// Functions that read the current state. A `wait` condition must call one of them, because
/// otherwise the condition could never change.
const LIVE: [&str; 5] = ["now", "users", "endpoints", "promql", "get"];

impl Leaves for Checker<'_> {
    fn problems(&mut self) -> &mut Problems {
        self.problems
    }

    /// Reports unknown names and functions. Their types depend on the objects in the cluster.
    fn check_leaf(&mut self, leaf: &Term) -> Option<Type> {
        match &leaf.value {
            Part::Name(name) if !self.names.contains_key(name) => {
                let help = suggest::did_you_mean(name, self.names.keys().map(String::as_str));
                self.error(leaf.span, format!("there is no `{}` here", safe_excerpt(name)), help);
            }
            Part::Call(name, arguments) => self.function(leaf.span, name, arguments),
            Part::List(words) => self.shell(words),
            _ => {}
        }
        None
    }
}

impl Checker<'_> {
    pub fn formula(&mut self, term: &Term) {
        expression::check(self, term);
    }

    /// Reports values in the code of a shell, because the shell would execute them (G12).
    fn shell(&mut self, words: &[Term]) {
        if let Some(code) = executed(words) {
            let help =
                r#"write the code in quotes, and values after it: ["sh", "-c", "df \"$1\"", "sh", folder]"#;
            self.error(code.span, "the shell would execute these values as code", help);
        }
    }

    fn function(&mut self, span: Span, name: &Text, arguments: &[Term]) {
        let Some((_, counts)) = FUNCTIONS.iter().find(|function| function.0 == name.value) else {
            let help = suggest::did_you_mean(&name.value, FUNCTIONS.iter().map(|function| function.0));
            return self.error(
                name.span,
                format!("there is no function `{}`", safe_excerpt(&name.value)),
                help,
            );
        };
        if !counts.contains(&arguments.len()) {
            let help = match counts.end() {
                0 => format!("write `{}()`", name.value),
                1 => format!("write `{}(…)` with one value", name.value),
                _ => format!("write `{}(…)` with {} values", name.value, counts.start()),
            };
            return self.error(name.span, format!("`{}` has the wrong arguments", name.value), help);
        }
        match (name.value.as_str(), arguments) {
            ("promql", [query]) => {
                let known = self.names.keys().filter(|name| !self.answers.contains_key(*name));
                template::query(self.problems, query, &known.map(String::as_str).collect::<Vec<_>>());
            }
            ("get", [address]) => self.address(address),
            ("now" | "users" | "endpoints", [object]) => self.known_before_the_run(object),
            ("header", [answer, header]) => {
                let is_answer =
                    matches!(&answer.value, Part::Name(name) if self.answers.get(name) == Some(&true));
                if !is_answer || !matches!(header.value, Part::Text(_)) {
                    let help = "write `http(…) as answer`, and then `header(answer, \"Location\")`";
                    self.error(span, "`header` needs an answer and a name in quotes", help);
                }
            }
            _ => {}
        }
    }

    /// Checks the address of a service, such as `"elasticsearch/_cat/allocation/$node"`.
    pub fn address(&mut self, address: &Term) {
        let names: Vec<&str> = self.names.keys().map(String::as_str).collect();
        template::address(self.problems, address, &names);
    }

    /// Checks a time, which can be a duration or a formula.
    pub fn time(&mut self, time: &Term, what: &str, most: Duration) {
        match &time.value {
            Part::Duration(length) => {
                between(self.problems, &WithSpan::new(*length, time.span), SECOND, most, what);
            }
            Part::Number(number) => {
                self.error(time.span, "this time has no unit", format!("write `{number}m`, or s, h or d"));
            }
            _ => {
                self.formula(time);
                self.known_before_the_run(time);
            }
        }
    }

    /// Reports a value that is only known during the run, but is needed for planning.
    pub fn known_before_the_run(&mut self, term: &Term) {
        if let Some((name, span)) = self.answer_in(term) {
            let message = format!("`{}` is only known during the run", safe_excerpt(&name));
            self.error(span, message, "use it in `wait`, `http`, `set`, `create`, `approve` or `notify`");
        }
    }

    /// Returns the first name in a formula whose value is only known during the run.
    pub fn answer_in(&self, term: &Term) -> Option<(String, Span)> {
        match &term.value {
            Part::Name(name) if self.answers.contains_key(name) => Some((name.clone(), term.span)),
            // A value from the run can also be part of an address:
            // `get("alertmanager/api/v2/silence/$id")`.
            Part::Call(call, arguments) if call.value == "get" => {
                let Part::Text(address) = &arguments.first()?.value else { return None };
                let name = template::names(address).find(|name| self.answers.contains_key(*name))?;
                Some((name.to_string(), term.span))
            }
            _ => term.value.parts().into_iter().find_map(|part| self.answer_in(part)),
        }
    }
}

/// Returns the argument that a shell or interpreter would execute as code, such as `code` in
/// `["timeout", "5", "sh", "-ec", code]`. Ignores string literals.
fn executed(words: &[Term]) -> Option<&Term> {
    let (mut letters, mut is_code) = (None, false);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let Part::Text(text) = &word.value else {
            if is_code {
                return Some(word);
            }
            continue;
        };
        if let Some(option) = text.strip_prefix('-') {
            is_code |= letters.is_some_and(|letters| is_for_code(option, letters));
            // In `bash -ceo pipefail`, the next word belongs to `-o`, and the code follows it.
            if is_code && letters == Some("c") && option.ends_with(['o', 'O']) {
                words.next();
            }
            continue;
        }
        // Ignore the version: treat `python3.12` as `python`.
        let name = text.rsplit('/').next().unwrap_or_default();
        let name = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
        match INTERPRETERS.iter().find(|(known, _)| *known == name) {
            // Some programs take more code after another `-e`.
            _ if is_code && letters.is_some_and(|letters| letters.contains('e')) => is_code = false,
            // The words after the code, or after the file of a script, are only its arguments.
            _ if is_code => return None,
            None if letters.is_some() && text.contains(['/', '.']) => return None,
            None => {}
            Some((_, its)) => letters = Some(*its),
        }
    }
    None
}

/// Whether the argument after this option is code. `option` excludes the first dash.
fn is_for_code(option: &str, letters: &str) -> bool {
    match option.strip_prefix('-') {
        Some(name) => ["eval", "print", "command"].contains(&name),
        None => option.contains(|letter| letters.contains(letter)),
    }
}

/// Whether a formula reads the current state.
pub fn is_live(term: &Term) -> bool {
    matches!(&term.value, Part::Call(name, _) if LIVE.contains(&name.value.as_str()))
        || term.value.parts().into_iter().any(is_live)
}
