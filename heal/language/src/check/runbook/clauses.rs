//! Checks the clauses before `then`: the name, the target, the parameters and their defaults.

use super::Checker;
use crate::ast::runbook::{Clause, ParsedRunbook};
use crate::ast::{Part, Term, Text};
use crate::check::value::MONTH;
use crate::problem::{Problem, safe_excerpt};
use crate::{Span, suggest};
use actions::runbook::ParameterType;
use std::collections::BTreeMap;
use text::duration;

/// Options that all commands have. Parameters cannot use these names.
const TAKEN: [&str; 8] = ["target", "namespace", "cluster", "why", "ticket", "dry_run", "at", "help"];

impl Checker<'_> {
    pub fn name(&mut self, name: &Text) {
        let is_word = |word: &str| {
            !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit())
        };
        let mut commands = capacity::BUILT_IN
            .actions()
            .map(|action| action.name())
            .chain(capacity::BUILT_IN.queries().map(|query| query.name()));
        if name.value.len() > 60 || !name.value.split('-').all(is_word) {
            let help = "use small letters, with dashes between words: \"kafka-scale-out\"";
            self.error(name.span, "this is not a valid name for a runbook", help);
        } else if commands.any(|known| known == name.value) {
            self.error(name.span, format!("`{}` is already a command", name.value), "use another name");
        }
    }

    pub fn clauses(&mut self, runbook: &ParsedRunbook) {
        let clauses = || runbook.clauses.iter().map(|clause| &clause.value);
        let mut once: BTreeMap<&str, Span> = BTreeMap::new();
        for clause in clauses() {
            let (keyword, span) = match clause {
                Clause::About(about) => ("about", about.span),
                Clause::Example(example) => ("example", example.span),
                Clause::Risk(risk) => ("risk", risk.span),
                Clause::UndoOnFailure(span) => ("undo", *span),
                Clause::RevertAfter(time) => ("revert", time.span),
                Clause::Target { name, kind, .. } => {
                    self.define(name);
                    self.kind(kind);
                    ("target", name.span)
                }
                Clause::Parameter { name, accepts, default, .. } => {
                    self.define(name);
                    if TAKEN.contains(&name.value.as_str()) {
                        self.error(name.span, format!("`--{}` is reserved", name.value), "use another name");
                    }
                    self.parameter(&accepts.value, accepts.span, default.as_ref());
                    continue;
                }
                Clause::Let(..) | Clause::When(..) => continue,
            };
            if let Some(first) = once.insert(keyword, span) {
                let problem = Problem::error(span, format!("`{keyword}` is written twice"));
                self.problems.push(problem.related(first, "the first one"));
            }
        }
        self.is_temporary = once.contains_key("revert");
        for (keyword, help) in [
            ("about", "say what it does: `about \"Add brokers to a node pool\"`"),
            ("target", "say what it works on: `target pool: \"KafkaNodePool.kafka.strimzi.io\"`"),
        ] {
            if !once.contains_key(keyword) {
                self.error(runbook.name.span, format!("this runbook has no `{keyword}`"), help);
            }
        }
        // Check formulas only now, because they can use a parameter that is declared later.
        for clause in clauses() {
            match clause {
                Clause::Let(name, value) => {
                    self.formula(value);
                    self.define(name);
                }
                Clause::When(condition, _) => self.formula(condition),
                Clause::RevertAfter(time) => self.time(time, "the time after `revert after`", MONTH),
                _ => {}
            }
        }
    }

    fn kind(&mut self, kind: &Text) {
        let is_name =
            |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let starts_high = kind.value.starts_with(|c: char| c.is_ascii_uppercase());
        if !starts_high || !kind.value.split('.').all(is_name) {
            let help = "write the kind and its group: \"Deployment\", \"KafkaNodePool.kafka.strimzi.io\"";
            self.error(kind.span, format!("`{}` is not a kind of object", safe_excerpt(&kind.value)), help);
        }
    }

    fn parameter(&mut self, accepts: &ParameterType, span: Span, default: Option<&Term>) {
        let is_empty = match accepts {
            ParameterType::Count(range) => range.is_empty(),
            ParameterType::Duration(range) => range.is_empty(),
            ParameterType::Choice(words) => words.is_empty(),
            ParameterType::Text | ParameterType::Switch => false,
        };
        if is_empty {
            return self.error(span, "no value fits this parameter", "write the smaller value first");
        }
        let Some(default) = default else { return };
        let fits = match (accepts, &default.value) {
            (ParameterType::Text, Part::Text(_)) => true,
            (ParameterType::Choice(words), Part::Text(word)) => words.contains(word),
            (ParameterType::Count(range), Part::Number(number)) => {
                number.fract() == 0.0
                    && (f64::from(*range.start())..=f64::from(*range.end())).contains(number)
            }
            (ParameterType::Duration(range), Part::Duration(length)) => range.contains(length),
            _ => false,
        };
        let wanted = match accepts {
            _ if fits => return,
            ParameterType::Switch => "a switch is off unless somebody sets it: remove the default".into(),
            ParameterType::Text => "write a text in quotes".into(),
            ParameterType::Choice(words) => suggest::one_of(words.iter().map(String::as_str)),
            ParameterType::Count(range) => {
                format!("write a whole number from {} to {}", range.start(), range.end())
            }
            ParameterType::Duration(range) => {
                let [least, most] = [range.start(), range.end()].map(|length| duration::show(*length));
                format!("write a duration from {least} to {most}")
            }
        };
        self.error(default.span, "the parameter does not accept its own default", wanted);
    }
}
