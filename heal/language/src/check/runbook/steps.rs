//! Checks the steps of runbooks.

use super::Checker;
use super::formula::is_live;
use crate::Span;
use crate::ast::runbook::ParsedStatement;
use crate::ast::{List, Part, Term};
use crate::check::value::MONTH;
use crate::problem::{Problem, safe_excerpt};
use std::time::Duration;

/// The function calls that are allowed inside `on stop`.
const STOPS: [&str; 3] = ["delete", "http", "notify"];

const HALF_YEAR: Duration = Duration::from_secs(183 * 24 * 3600);

impl Checker<'_> {
    /// Checks a list of steps. Names that these steps define are not visible after the list.
    pub fn steps(&mut self, steps: &List<ParsedStatement>, is_repeated: bool) {
        if steps.items.is_empty() {
            self.error(steps.span, "this block has no steps", "add a step, or remove the block");
        }
        let outside = self.names.clone();
        for step in steps.items.iter().map(|item| &item.value) {
            self.step(step, is_repeated);
        }
        self.names = outside;
        self.requirements(steps);
    }

    /// Reports a `require` that reads the live state, but has no step to guard.
    fn requirements(&mut self, steps: &List<ParsedStatement>) {
        for (index, item) in steps.items.iter().enumerate() {
            let ParsedStatement::Require(condition, _) = &item.value else { continue };
            let mut later = steps.items[index..].iter().map(|item| &item.value);
            let is_guarding = match later.find(|step| !matches!(step, ParsedStatement::Require(..))) {
                Some(ParsedStatement::Set(_)) => true,
                Some(ParsedStatement::Call { name, .. }) => {
                    matches!(name.value.as_str(), "create" | "delete")
                }
                _ => false,
            };
            if is_live(condition) && !is_guarding {
                let help = "write it directly before a `set`, a `create` or a `delete`";
                self.error(condition.span, "this `require` guards no step", help);
            }
        }
    }

    fn step(&mut self, step: &ParsedStatement, is_repeated: bool) {
        match step {
            ParsedStatement::Let(name, value) => {
                self.formula(value);
                let is_later = self.answer_in(value).is_some();
                self.define(name);
                if is_later {
                    self.answers.insert(name.value.clone(), false);
                }
            }
            ParsedStatement::Set(fields) => self.set(fields),
            ParsedStatement::Wait { time, until, fails, show } => {
                self.time(time, "a wait", HALF_YEAR);
                for formula in until.iter().chain(fails).chain(show) {
                    self.formula(formula);
                    if !is_live(formula) {
                        let help = "read the object again: `now(pool)` instead of `pool`";
                        self.error(formula.span, "this never changes while Petrel waits", help);
                    }
                }
            }
            ParsedStatement::Approve { from: _, within, show } => {
                self.time(within, "the time after `within`", MONTH);
                show.iter().for_each(|show| self.formula(show));
                if is_repeated {
                    let help = "put it before the `for each`";
                    self.error(within.span, "people would have to approve each item", help);
                }
            }
            ParsedStatement::NoUndo(span) if self.is_temporary => {
                let message = "`revert after` undoes all steps, and `no_undo` forbids that";
                self.error(*span, message, "remove one of them");
            }
            ParsedStatement::NoUndo(_) => {}
            ParsedStatement::Require(condition, _) => {
                self.formula(condition);
                self.known_before_the_run(condition);
            }
            ParsedStatement::If(condition, steps) => {
                self.formula(condition);
                self.known_before_the_run(condition);
                self.steps(steps, is_repeated);
            }
            ParsedStatement::OnStop(condition, steps) => {
                condition.iter().for_each(|condition| self.formula(condition));
                self.steps(steps, is_repeated);
                for span in steps.items.iter().filter_map(|item| not_for_stops(&item.value)) {
                    let help = "use `set`, `delete`, `http`, `notify` and `wait`";
                    self.error(span, "this step is not allowed inside `on stop`", help);
                }
            }
            ParsedStatement::Each { name, items, at_once, may_fail, steps } => {
                self.loops.push(may_fail.as_ref().filter(|most| most.value > 0).map(|most| most.span));
                self.formula(items);
                self.known_before_the_run(items);
                if let Some(zero) = at_once.as_ref().filter(|most| most.value == 0) {
                    self.error(zero.span, "`0 at once` would do nothing", "write at least 1");
                }
                let outside = self.names.clone();
                self.define(name);
                self.steps(steps, true);
                self.names = outside;
            }
            ParsedStatement::Call { name, arguments, binds } => {
                self.call(name, arguments);
                let Some(binds) = binds else { return };
                if !matches!(name.value.as_str(), "create" | "http" | "script") {
                    let help = "only `create(…)`, `http(…)` and `script(…)` have a result";
                    self.error(binds.span, format!("`{}` has no result", safe_excerpt(&name.value)), help);
                }
                self.define(binds);
                if name.value != "create" {
                    self.answers.insert(binds.value.clone(), name.value == "http");
                }
            }
        }
    }

    fn set(&mut self, fields: &[(Term, Term)]) {
        if fields.is_empty() {
            self.error(Span::default(), "`set()` changes nothing", "write `set(pool.spec.replicas: 5)`");
        }
        let mut first: Option<(&str, Span)> = None;
        for (path, value) in fields {
            self.formula(path);
            self.formula(value);
            let Some(root) = root(path) else {
                let help = "write the field of an object: `set(pool.spec.replicas: 5)`";
                self.error(path.span, "this is not a field", help);
                continue;
            };
            let (name, span) = *first.get_or_insert((root, path.span));
            if name != root {
                let problem = Problem::error(path.span, "one `set` changes one object")
                    .related(span, format!("this changes `{name}`"));
                self.problems.push(problem.help("write a `set` for each object"));
            }
        }
    }
}

/// Returns the position of a step that is not allowed inside `on stop`.
/// A run that ends early must not ask people or start anything new.
fn not_for_stops(step: &ParsedStatement) -> Option<Span> {
    match step {
        ParsedStatement::Let(..) | ParsedStatement::Set(_) | ParsedStatement::Wait { .. } => None,
        ParsedStatement::If(_, steps) => steps.items.iter().find_map(|item| not_for_stops(&item.value)),
        ParsedStatement::Call { name, binds: None, .. } if STOPS.contains(&name.value.as_str()) => None,
        ParsedStatement::Call { name, .. } | ParsedStatement::Each { name, .. } => Some(name.span),
        ParsedStatement::Approve { within, .. } => Some(within.span),
        ParsedStatement::NoUndo(span) => Some(*span),
        ParsedStatement::Require(condition, _) => Some(condition.span),
        ParsedStatement::OnStop(_, steps) => Some(steps.span),
    }
}

/// Returns the name of the object to which a field belongs: `pool` for `pool.spec.replicas`.
fn root(path: &Term) -> Option<&str> {
    match &path.value {
        Part::Field(inner, _) | Part::Item(inner, _) => match &inner.value {
            Part::Name(name) => Some(name),
            _ => root(inner),
        },
        _ => None,
    }
}
