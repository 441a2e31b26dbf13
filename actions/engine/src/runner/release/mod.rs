//! Changes Helm releases. The history of a release shows what has happened.

pub(super) mod command;
pub(super) mod fixes;
pub(super) mod guard;
pub(super) mod history;
pub(super) mod outcome;
pub(super) mod resume;
pub(super) mod step;
pub(super) mod turn;
