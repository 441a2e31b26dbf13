//! The one model of nodes and their pods. `scale`, `drain`, `cost` and `nodes forecast` all ask it,
//! so they cannot contradict each other.
//!
//! A [`Layout`] says which pods run on which nodes. `scheduler` places more pods on it by their
//! `score`, and `demand` finds the fewest nodes for them. `outlook` adds the growth from `history`,
//! and `provider` knows who adds the nodes. Only `read`, `history`, `provider` and `volume` do I/O.

mod demand;
mod history;
mod layout;
mod outlook;
mod pool;
mod provider;
mod read;
mod scheduler;
mod score;
mod shortage;
#[cfg(test)]
mod tests;
pub mod volume;

pub(crate) use history::PoolHistory;
pub use layout::{CONTROL_PLANE_LABELS, ClusterNode, Layout, PodShape};
pub(crate) use outlook::{NodeForecast, PoolOutlook};
pub use outlook::{pools_that_run_out, removable};
pub use pool::Pool;
pub use provider::{Autoscaler, PROVIDERS, Provider, providers};
pub(crate) use provider::{karpenter_limits, karpenter_max_nodes};
#[cfg(test)]
pub(crate) use read::add_pod;
pub(crate) use read::alike_pods;
pub use shortage::Shortage;

pub(crate) const MAX_SPARE_NODES: u32 = 100;
/// The names of Petrel's placeholder pods start with this text.
pub(crate) const SPARE_PREFIX: &str = "petrel-spare-";
