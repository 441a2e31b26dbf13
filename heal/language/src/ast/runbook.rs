//! Syntax tree: runbooks.

use super::comment::{Commented, List, Text, Trivia};
use super::expression::Term;
use crate::{Span, WithSpan};
use actions::runbook::ParameterType;
use model::Risk;

/// A runbook, such as `runbook "kafka-scale-out" { … }`.
#[derive(Clone, Debug, PartialEq)]
pub struct ParsedRunbook {
    pub name: Text,
    /// All clauses except `then`, in the order of the file.
    pub clauses: Vec<Commented<Clause>>,
    pub then: Commented<List<ParsedStatement>>,
    pub end: Vec<Trivia>,
    pub span: Span,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Clause {
    /// What the runbook does, such as `about "Add brokers"`.
    About(Text),
    /// What follows the runbook's name in the example of `help`, such as `example "sts/kafka --add 2"`.
    Example(Text),
    /// The objects that the runbook changes,
    /// such as `target pool: "KafkaNodePool.kafka.strimzi.io"` or `target nodes: many "Node"`.
    Target {
        name: Text,
        many: bool,
        kind: Text,
    },
    /// A parameter that people can set,
    /// such as `param add: count(1, 10) default 1 "Number of brokers"`.
    Parameter {
        name: Text,
        accepts: WithSpan<ParameterType>,
        default: Option<Term>,
        help: Text,
    },
    /// A name for a value, such as `let kafka: pool.metadata.name`.
    Let(Text, Term),
    /// A precondition with an error message,
    /// such as `when es.status.health == "green" else "Repair it first."`.
    When(Term, Option<Text>),
    Risk(WithSpan<Risk>),
    UndoOnFailure(Span),
    /// How long the changes last, such as `revert after 1h`.
    RevertAfter(Term),
}

#[derive(Clone, Debug, PartialEq)]
pub enum ParsedStatement {
    /// A name for a value, such as `let group: object("MachineDeployment.cluster.x-k8s.io", name)`.
    Let(Text, Term),
    /// Changes fields of an object, such as `set(pool.spec.replicas: 5)`.
    Set(Vec<(Term, Term)>),
    /// Waits for a condition,
    /// such as `wait 10m until now(job) is "Complete" fail if now(job) is "Failed" show …`.
    Wait {
        time: Term,
        until: Option<Term>,
        fails: Option<Term>,
        show: Option<Term>,
    },
    /// Waits for the approval of a person,
    /// such as `approve from "dba" within 2h show now(move).status`.
    Approve {
        from: Option<Text>,
        within: Term,
        show: Option<Term>,
    },
    NoUndo(Span),
    /// A condition for the next changes,
    /// such as `require now(db) is "Ready" else "The database is not ready."`.
    Require(Term, Text),
    /// Steps that run only if a condition is true,
    /// such as `if pod.status.qosClass == "Guaranteed" { … }`.
    If(Term, List<ParsedStatement>),
    /// Steps that run if the run ends early, such as `on stop if now(move) is "Rebalancing" { … }`.
    OnStop(Option<Term>, List<ParsedStatement>),
    /// Steps that run for each item of a list,
    /// such as `for each node in nodes, 5 at once, 2 may fail { … }`.
    Each {
        name: Text,
        items: Term,
        at_once: Option<WithSpan<u32>>,
        may_fail: Option<WithSpan<u32>>,
        steps: List<ParsedStatement>,
    },
    /// An action or function, such as `create("Job.batch", { … }) as job`.
    Call {
        name: Text,
        arguments: Vec<(Option<Text>, Term)>,
        binds: Option<Text>,
    },
}

impl ParsedStatement {
    /// Returns the steps inside the braces of this step, if it has any.
    pub fn block(&self) -> Option<&List<ParsedStatement>> {
        match self {
            ParsedStatement::If(_, steps)
            | ParsedStatement::OnStop(_, steps)
            | ParsedStatement::Each { steps, .. } => Some(steps),
            _ => None,
        }
    }
}
