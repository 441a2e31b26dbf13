//! Syntax tree: a whole `.heal` file.

use super::comment::{Commented, Trivia};
use super::inspection::Inspection;
use super::log::Log;
use super::objective::Objective;
use super::rule::Rule;
use super::runbook::Runbook;

#[derive(Clone, Debug, PartialEq, Default)]
pub struct File {
    /// The healing rules, in the order in which Petrel tries them.
    pub rules: Vec<Commented<Rule>>,
    /// The log rules. The formatter puts them at the start of the file.
    pub logs: Vec<Commented<Log>>,
    /// The inspections. The formatter puts them after the log rules.
    pub inspections: Vec<Commented<Inspection>>,
    /// The objectives. The formatter puts them after the inspections.
    pub objectives: Vec<Commented<Objective>>,
    /// The runbooks. The formatter puts them at the end of the file.
    pub runbooks: Vec<Commented<Runbook>>,
    pub end: Vec<Trivia>,
}
