//! Runbooks are actions that are written in `.heal` files instead of in Rust.
//!
//! The parser in `heal` converts a file to [`Runbook`] values.
//! Planning converts a runbook to a [`model::Plan`], which the runner executes as usual.
//!
//! # Formulas
//!
//! | in a file | as a [`Formula`] |
//! |---|---|
//! | `pool.spec.replicas` | `Field(Field(Name("pool"), Value("spec")), Value("replicas"))` |
//! | `15m` | `Value(900)`: times are seconds |
//! | `now(pool)`, `object("Node", name)`, `time()` | `Call("now", [..])`, and so on |
//! | `promql("up{job='$job'}")`, `get("es/$name")` | `Call("promql", [Value(text)])` |
//!
//! Planning replaces placeholders such as `$job`.

mod call;
mod change;
mod delete;
mod each;
mod effects;
mod load;
mod plan;
mod planned;
mod rights;
mod scope;
mod secret;
mod selector;
mod set;
mod settings;
mod snapshot;
pub mod template;
mod value;

pub use rights::plural;

use model::{Formula, Risk};
use std::{ops::RangeInclusive, time::Duration};

#[derive(Clone, Debug, PartialEq)]
pub struct Runbook {
    /// The runbook's name, such as `kafka-scale-out`.
    pub name: String,
    pub about: String,
    /// The target and the options in the example of `help`.
    pub example: Option<String>,
    /// The variable for the target in formulas, such as `pool`.
    pub target: String,
    /// The target's kind. Custom kinds include their API group: `KafkaNodePool.kafka.strimzi.io`.
    pub kind: String,
    /// True if the runbook accepts several objects. The target variable is then a list.
    pub many: bool,
    pub parameters: Vec<RunbookParameter>,
    pub risk: Risk,
    pub undo_on_failure: bool,
    /// The time in `revert after`, in seconds. Petrel undoes the changes after this time.
    pub lasts: Option<Formula>,
    /// The `let` and `when` clauses before the first step, in order.
    pub before: Vec<Precondition>,
    pub steps: Vec<Statement>,
}

/// A parameter of a runbook. In commands it is an option, such as `--add 2`.
#[derive(Clone, Debug, PartialEq)]
pub struct RunbookParameter {
    /// The name in formulas, such as `max_pods`. The command option is `--max-pods`.
    pub name: String,
    pub kind: ParameterType,
    /// The default value as typed in a command, such as `1h`.
    /// Without a default, the parameter is required, unless it is a switch.
    pub default: Option<String>,
    pub help: String,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ParameterType {
    Text,
    Switch,
    Count(RangeInclusive<u32>),
    Duration(RangeInclusive<Duration>),
    Choice(Vec<String>),
}

/// A clause that Petrel evaluates before the first step.
#[derive(Clone, Debug, PartialEq)]
pub enum Precondition {
    Let(String, Formula),
    /// Planning fails unless the formula is true. The text explains the failure to people.
    When(Formula, Option<String>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    Let(String, Formula),
    /// Sets fields of one object. Contains pairs of a field and its new value.
    Set(Vec<(Formula, Formula)>),
    Wait {
        time: Formula,
        until: Option<Formula>,
        fails: Option<Formula>,
        /// The progress that the card shows: a percentage, or `[done, all]`.
        show: Option<Box<Formula>>,
    },
    /// Asks for an approval during the run.
    /// Without `groups`, the approvers of the request decide.
    Approve {
        groups: Vec<String>,
        within: Formula,
        show: Option<Formula>,
    },
    NoUndo,
    /// A condition for the `create`, or the `set` and `delete` steps, that follow directly. The text
    /// explains a refusal.
    Require(Formula, String),
    Each {
        /// The variable for the current item in `steps`.
        name: String,
        items: Formula,
        at_once: u32,
        may_fail: u32,
        steps: Vec<Statement>,
    },
    If(Formula, Vec<Statement>),
    /// Steps to run if the run ends early. The runner evaluates the condition at that time.
    OnStop(Option<Formula>, Vec<Statement>),
    /// A call such as `create(kind, object)`. `Planner::call` lists all calls.
    /// Calls of catalogue actions, such as `set_image`, begin with the target.
    /// The other arguments of a catalogue action are named parameters.
    Call {
        name: String,
        arguments: Vec<(Option<String>, Formula)>,
        binds: Option<String>,
    },
}

impl Statement {
    /// Returns true if a `require` also applies to the step after this statement.
    fn passes_requirements_on(&self) -> bool {
        matches!(self, Statement::Require(..) | Statement::Set(_)) || self.is_call_of("delete")
    }

    /// Returns true if the `require` before this statement applies to it. A `create` is guarded only
    /// directly, because it often needs the change that the `require` has guarded.
    fn is_guarded(&self, previous: Option<&Statement>) -> bool {
        matches!(self, Statement::Set(_))
            || self.is_call_of("delete")
            || self.is_call_of("create") && matches!(previous, Some(Statement::Require(..)))
    }

    fn is_call_of(&self, function: &str) -> bool {
        matches!(self, Statement::Call { name, .. } if name == function)
    }
}
