//! The results of evaluating conditions.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Yes,
    No,
    /// The condition could not be evaluated. This never counts as yes.
    Unknown,
}

impl From<bool> for Outcome {
    fn from(holds: bool) -> Outcome {
        if holds { Outcome::Yes } else { Outcome::No }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Outcome::Yes => "yes",
            Outcome::No => "no",
            Outcome::Unknown => "unknown",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvaluatedPart {
    /// The clause as written in the rule.
    pub text: String,
    pub outcome: Outcome,
    /// The value that was found. Can be empty.
    pub why: String,
}

impl EvaluatedPart {
    pub(super) fn new(text: String, outcome: Outcome, why: impl Into<String>) -> EvaluatedPart {
        EvaluatedPart { text, outcome, why: why.into() }
    }
}

/// The result of a `when` condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionResult {
    pub outcome: Outcome,
    /// The measured value, or why it could not be measured.
    pub why: String,
}
