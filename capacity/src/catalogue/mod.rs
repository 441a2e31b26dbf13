//! The actions that change capacity: autoscalers, pools, and the size of several workloads.

mod hpa;
mod pool;
pub mod several;

use actions::catalogue::Action;

pub(crate) use hpa::proposal::{ProposalEvidence, ProposalSubject};
pub(crate) use hpa::standing::marked_patch;
pub use hpa::standing::scaling_in_words;

pub(crate) const ALL: &[&dyn Action] = &[
    &several::Resize,
    &several::Prepare,
    &hpa::Hpa,
    &hpa::floor::Floor,
    &pool::scale_nodes::ScaleNodes,
    &pool::spare_nodes::SpareNodes,
];
