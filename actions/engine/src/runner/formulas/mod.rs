//! Evaluates the formulas and placeholders of runbooks.

pub(super) mod answers;
pub(super) mod fill;
pub(super) mod live;
pub(super) mod requirement;
