//! Formulas: the expressions of runbooks and filters, in the form in which Petrel evaluates them.

mod body;
mod fold;
mod operate;
mod operator;
mod show;
#[cfg(test)]
mod tests;

pub use body::{
    fill_placeholders, has_placeholder, is_placeholder, marked_secrets, placeholder, placeholders, readable,
    with_known,
};
pub use operator::{FormulaOperation, Precedence};

use crate::ObjectRef;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// An expression in a runbook. The planner replaces all names by their values. A stored formula
/// therefore contains only values, operations, and reads of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Formula {
    Value(Value),
    /// A value that people must not see, such as a password. Its JSON form looks like a field that
    /// contains a secret, so Petrel hides it wherever it shows plans.
    Secret(Value),
    /// A parameter, a `let`, the target, or the item of a `for each`.
    Name(String),
    /// Access to a field: `a.b`, `a["b"]` or `a[0]`. In a list, a text index selects the item with
    /// this `name` or `type`.
    ///
    /// A missing field is null. Null works with `==` and `!=`. Other comparisons with null are
    /// false, and arithmetic with null fails.
    Field(Box<Formula>, Box<Formula>),
    List(Vec<Formula>),
    Object(Vec<(String, Formula)>),
    Not(Box<Formula>),
    Operation(Box<Formula>, FormulaOperation, Box<Formula>),
    /// A function call, such as `now(pool)` or `count(ids)`.
    Call(String, Vec<Formula>),
    /// A value that is read when the formula is evaluated.
    Read(Read),
}

/// A value from outside of the formula, such as an object in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Read {
    /// The object that has this name when the formula is evaluated. Null if it does not exist.
    Object(ObjectRef),
    /// Compares the endpoints of this Service with the pods that it selects.
    Endpoints(ObjectRef),
    /// The result of a PromQL query that returns one number.
    Promql(String),
    /// The objects that can use this PersistentVolumeClaim, such as `StatefulSet/db`.
    Users(ObjectRef),
    /// The answer of a configured service, such as `elasticsearch/_cluster/health`.
    Get(String),
    /// The answer of an earlier step, by its name.
    Answer(String),
    /// A header of the answer of an earlier step. The header's name is in lower case.
    Header(String, String),
}

impl Read {
    /// Whether the value comes from an earlier step of the run.
    pub fn is_answer(&self) -> bool {
        matches!(self, Read::Answer(_) | Read::Header(..))
    }
}

/// The values that were read from clusters, services and earlier steps. Failed reads have no entry.
pub type LiveValues = BTreeMap<Read, Value>;

/// What a name means during planning.
#[derive(Clone, Debug, PartialEq)]
pub struct ResolvedName {
    /// The value that the name stands for. An object that the run has yet to create contains only
    /// its own name.
    pub value: Value,
    pub object: Option<ObjectRef>,
}

/// Returns the error text for a formula or variable that is null where a value is required.
pub fn no_value(what: impl std::fmt::Display) -> String {
    format!("{what} has no value; check that it exists and is spelled correctly")
}
