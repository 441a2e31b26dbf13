//! Whether nodes, quotas, LimitRanges and disruption budgets leave room for a change.

pub(super) mod budgets;
pub mod growth;
mod limit_range;
pub(super) mod nodes;
pub mod quota;
