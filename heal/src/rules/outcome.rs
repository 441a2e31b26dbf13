//! The results of evaluating conditions.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truth {
    Yes,
    No,
    /// The condition could not be evaluated. An unknown condition never counts as true.
    Unknown,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Truth {
        if holds { Truth::Yes } else { Truth::No }
    }
}

impl fmt::Display for Truth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Truth::Yes => "yes",
            Truth::No => "no",
            Truth::Unknown => "unknown",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvaluatedPart {
    /// The clause as written in the rule.
    pub text: String,
    pub outcome: Truth,
    /// The value that was found. Can be empty.
    pub why: String,
}

impl EvaluatedPart {
    pub(super) fn new(text: String, outcome: Truth, why: impl Into<String>) -> EvaluatedPart {
        EvaluatedPart { text, outcome, why: why.into() }
    }
}

/// The result of a `when` condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionResult {
    pub outcome: Truth,
    /// The measured value, or why it could not be measured.
    pub why: String,
}
