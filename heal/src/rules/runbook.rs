//! Converts the syntax tree of a runbook to the form from which the crate `actions` creates plans.

use super::formula::formula;
use actions::runbook;
use actions::runbook::{Precondition, RunbookParameter};
use language::ast::runbook::{Clause, ParsedRunbook, ParsedStatement};
use language::ast::{List, Part, Term};
use model::Risk;
use text::duration;

/// Converts a runbook, which must have passed [`check`](language::check).
pub fn compile(tree: &ParsedRunbook) -> runbook::Runbook {
    let mut runbook = runbook::Runbook {
        name: tree.name.value.clone(),
        about: String::new(),
        example: None,
        target: String::new(),
        kind: String::new(),
        many: false,
        parameters: Vec::new(),
        risk: Risk::High,
        undo_on_failure: false,
        lasts: None,
        before: Vec::new(),
        steps: statements(&tree.then.value),
    };
    for clause in tree.clauses.iter().map(|clause| &clause.value) {
        match clause {
            Clause::About(about) => runbook.about.clone_from(&about.value),
            Clause::Example(example) => runbook.example = Some(example.value.clone()),
            Clause::Target { name, many, kind } => {
                runbook.target.clone_from(&name.value);
                runbook.kind.clone_from(&kind.value);
                runbook.many = *many;
            }
            Clause::Parameter { name, accepts, default, help } => runbook.parameters.push(RunbookParameter {
                name: name.value.clone(),
                kind: accepts.value.clone(),
                default: default.as_ref().map(typed),
                help: help.value.clone(),
            }),
            Clause::Let(name, value) => {
                runbook.before.push(Precondition::Let(name.value.clone(), formula(value)));
            }
            Clause::When(condition, why) => {
                let why = why.as_ref().map(|why| why.value.clone());
                runbook.before.push(Precondition::When(formula(condition), why));
            }
            Clause::Risk(risk) => runbook.risk = risk.value,
            Clause::UndoOnFailure(_) => runbook.undo_on_failure = true,
            Clause::RevertAfter(time) => runbook.lasts = Some(formula(time)),
        }
    }
    runbook
}

/// Returns a default value in the form in which people type it.
fn typed(default: &Term) -> String {
    match &default.value {
        Part::Text(text) => text.clone(),
        Part::Duration(length) => duration::show(*length),
        Part::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

fn statements(steps: &List<ParsedStatement>) -> Vec<runbook::Statement> {
    steps.items.iter().map(|item| statement(&item.value)).collect()
}

fn statement(step: &ParsedStatement) -> runbook::Statement {
    match step {
        ParsedStatement::Let(name, value) => runbook::Statement::Let(name.value.clone(), formula(value)),
        ParsedStatement::Set(fields) => runbook::Statement::Set(
            fields.iter().map(|(path, value)| (formula(path), formula(value))).collect(),
        ),
        ParsedStatement::Wait { time, until, fails, show } => runbook::Statement::Wait {
            time: formula(time),
            until: until.as_ref().map(formula),
            fails: fails.as_ref().map(formula),
            show: show.as_ref().map(|show| Box::new(formula(show))),
        },
        ParsedStatement::Approve { from, within, show } => runbook::Statement::Approve {
            groups: from.iter().map(|group| group.value.clone()).collect(),
            within: formula(within),
            show: show.as_ref().map(formula),
        },
        ParsedStatement::NoUndo(_) => runbook::Statement::NoUndo,
        ParsedStatement::Require(condition, why) => {
            runbook::Statement::Require(formula(condition), why.value.clone())
        }
        ParsedStatement::If(condition, steps) => {
            runbook::Statement::If(formula(condition), statements(steps))
        }
        ParsedStatement::OnStop(condition, steps) => {
            runbook::Statement::OnStop(condition.as_ref().map(formula), statements(steps))
        }
        ParsedStatement::Each { name, items, at_once, may_fail, steps } => runbook::Statement::Each {
            name: name.value.clone(),
            items: formula(items),
            at_once: at_once.as_ref().map_or(1, |most| most.value),
            may_fail: may_fail.as_ref().map_or(0, |most| most.value),
            steps: statements(steps),
        },
        ParsedStatement::Call { name, arguments, binds } => runbook::Statement::Call {
            name: name.value.clone(),
            arguments: arguments
                .iter()
                .map(|(name, value)| (name.as_ref().map(|name| name.value.clone()), formula(value)))
                .collect(),
            binds: binds.as_ref().map(|name| name.value.clone()),
        },
    }
}
