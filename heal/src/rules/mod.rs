//! The current rules and runbooks.
//!
//! [`Rules::load`] compiles rule files. [`Rules::matching`] finds the rules for an event.
//! [`Rule::judge`] decides whether a rule applies, and what it proposes.
//! It is a pure function: results of conditions, earlier healings and the time are parameters.

mod answer;
mod built_in;
mod draft;
mod folder;
mod formula;
mod judge;
mod log;
mod outcome;
mod pack;
mod predicate;
mod proposal;
mod rule;
mod runbook;
mod set;
mod symptom;

pub use answer::Observation;
pub use draft::{ManualRequest, draft};
pub use folder::{RulesError, RulesHandle, read, standard_catalogue};
pub use judge::{Judgement, RuleFacts, RuleHistory, RuleVerdict};
pub use language::ast::ANY;
pub use outcome::{ConditionResult, EvaluatedPart, Truth};
pub use pack::{Pack, unmet_condition};
pub use proposal::{ProposedSteps, UnresolvedStep};
pub use rule::Rule;
pub use runbook::compile as compile_runbook;
pub use set::{RuleErrors, RuleFile, Rules};
pub(crate) use symptom::is_word;
pub use symptom::{CLAIM, Symptom, fill_query, object_of};
