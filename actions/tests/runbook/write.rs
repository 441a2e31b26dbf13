//! Functions to write runbooks in Rust.

use actions::runbook::{ParameterType, Precondition, Runbook, RunbookParameter, Statement};
use model::{Formula, FormulaOperation, Risk};
use serde_json::Value;

pub fn value(value: impl Into<Value>) -> Formula {
    Formula::Value(value.into())
}

/// Returns the formula for a path such as `pool.spec.replicas`.
/// A key that contains dots follows after `>`: `pool.metadata.labels>a.b/c`.
pub fn at(path: &str) -> Formula {
    let (path, key) = path.split_once('>').map_or((path, None), |(path, key)| (path, Some(key)));
    let mut names = path.split('.');
    let root = Formula::Name(names.next().unwrap().into());
    names.chain(key).fold(root, |from, key| Formula::Field(Box::new(from), Box::new(value(key))))
}

/// Returns the formula for a path in the live state: `now(pool).spec.replicas`.
pub fn now(path: &str) -> Formula {
    fn root(formula: Formula) -> Formula {
        match formula {
            Formula::Field(from, key) => Formula::Field(Box::new(root(*from)), key),
            name => call("now", [name]),
        }
    }
    root(at(path))
}

pub fn call(name: &str, arguments: impl Into<Vec<Formula>>) -> Formula {
    Formula::Call(name.into(), arguments.into())
}

pub fn op(left: Formula, operation: FormulaOperation, right: Formula) -> Formula {
    Formula::Operation(Box::new(left), operation, Box::new(right))
}

pub fn object(fields: impl IntoIterator<Item = (&'static str, Formula)>) -> Formula {
    Formula::Object(fields.into_iter().map(|(key, field)| (key.into(), field)).collect())
}

pub fn set(path: &str, to: Formula) -> Statement {
    Statement::Set(vec![(at(path), to)])
}

pub fn wait(seconds: u32, until: Formula) -> Statement {
    Statement::Wait { time: value(seconds), until: Some(until), fails: None, show: None }
}

pub fn step(name: &str, arguments: impl IntoIterator<Item = Formula>) -> Statement {
    let arguments = arguments.into_iter().map(|argument| (None, argument)).collect();
    Statement::Call { name: name.into(), arguments, binds: None }
}

/// Returns the same step with a variable for its result.
pub fn bound(name: &str, step: Statement) -> Statement {
    match step {
        Statement::Call { name: action, arguments, .. } => {
            Statement::Call { name: action, arguments, binds: Some(name.into()) }
        }
        other => other,
    }
}

pub fn each(name: &str, items: Formula, at_once: u32, steps: Vec<Statement>) -> Statement {
    Statement::Each { name: name.into(), items, at_once, may_fail: 1, steps }
}

pub fn define(name: &str, value: Formula) -> Precondition {
    Precondition::Let(name.into(), value)
}

pub fn number(name: &str) -> RunbookParameter {
    RunbookParameter {
        name: name.into(),
        kind: ParameterType::Count(1..=10),
        default: None,
        help: "How many".into(),
    }
}

pub fn text(name: &str) -> RunbookParameter {
    RunbookParameter { name: name.into(), kind: ParameterType::Text, default: None, help: "A text".into() }
}

/// Returns a runbook for one object. Its formulas call the object `it`.
pub fn runbook(name: &str, kind: &str, steps: Vec<Statement>) -> Runbook {
    Runbook {
        name: name.into(),
        about: "A test".into(),
        example: None,
        target: "it".into(),
        kind: kind.into(),
        many: false,
        parameters: Vec::new(),
        risk: Risk::High,
        undo_on_failure: false,
        lasts: None,
        before: Vec::new(),
        steps,
    }
}
