//! The syntax tree of a `.heal` file, including its comments.
//! Two trees are equal even if their positions ([`Span`](super::Span)) differ.

mod comment;
mod file;
mod inspection;
mod log;
mod objective;
mod rule;
pub mod runbook;

pub use comment::{Commented, List, Text, Trivia};
pub use file::File;
pub use inspection::{Inspection, InspectionCheck};
pub use ledger::event::Origin;
pub use log::{ComparedValue, Log, LogCondition, LogReport};
pub use objective::{Goal, Objective};
pub use rule::{
    ANY, Argument, Attribute, Call, Check, Condition, Expression, Given, Limit, LimitScope, On, Operator,
    Pod, Rule, Step, Subject, Value, Verify, Which,
};
