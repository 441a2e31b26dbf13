//! Capacity planning: the number and size of replicas, and the number of nodes.
//!
//! [`scaling`] renews the settings of an autoscaler, or the spare nodes of a pool.
//! [`replay`] simulates an autoscaler of pods, and [`AutoscaledPool`] one of nodes.
//! [`nodes`] packs pods on nodes. Times are offsets from the current time.
//! `SIZES.md`, `POOLS.md` and `SCALING.md` in `docs/capacity/` describe the formulas.

pub mod nodes;
mod path;
mod pod;
mod pool;
mod relation;
pub mod replay;
pub mod scaling;
pub mod watch;

pub use pod::{MAX_REPLICAS, Replica};
pub use pool::AutoscaledPool;
pub use relation::{NoRelation, Relation};
