//! The one model of nodes and their pods. `scale`, `drain`, `cost` and `nodes forecast` all ask it,
//! so they cannot contradict each other.
//!
//! A [`Layout`] says which pods run on which nodes. `scheduler` places more pods on it by their
//! `score`, `demand` finds the fewest nodes for them, and `growth` adds future pods. `provider` knows
//! who adds the nodes. Only `read` and `provider` do I/O.

mod demand;
pub mod examples;
mod growth;
mod layout;
mod pool;
mod provider;
mod read;
mod scheduler;
mod score;
mod shortage;
#[cfg(test)]
mod tests;

pub use growth::{End, PoolNeed, PoolTrend};
pub use layout::{CONTROL_PLANE_LABELS, ClusterNode, Layout, POOL_LABELS, PodShape, UNNAMED_POOL};
pub use pool::Pool;
pub use provider::{
    Autoscaler, PROVIDERS, Provider, Sources, karpenter_limits, karpenter_max_nodes, providers,
};
#[cfg(test)]
pub(crate) use read::add_pod;
pub(crate) use read::alike_pods;
pub use shortage::Shortage;

/// The names of Petrel's placeholder pods start with this text.
pub const SPARE_PREFIX: &str = "petrel-spare-";
