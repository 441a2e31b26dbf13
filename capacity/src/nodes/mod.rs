//! The future of pools and volumes. `outlook` adds the growth from `history` to the
//! [`Layout`](actions::nodes::Layout) of a cluster.

mod history;
mod outlook;
#[cfg(test)]
mod tests;
pub mod volume;

pub(crate) use history::{MAX_UNATTRIBUTED, PoolHistory, deleted_nodes, prepared_times};
pub(crate) use outlook::{NodeForecast, PoolOutlook};
pub use outlook::{PoolShortage, pools_that_run_out, pools_that_still_run_out, removable};

pub(crate) const MAX_SPARE_NODES: u32 = 100;
