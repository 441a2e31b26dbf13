//! Capacity planning: the number and size of replicas, and the number of nodes.
//!
//! [`scaling`] renews the settings of an autoscaler every few minutes.
//! [`replay`] simulates an autoscaler.
//! [`nodes`] packs pods on nodes. Times are offsets from the current time.
//! `SIZES.md`, `POOLS.md` and `SCALING.md` in `docs/capacity/` describe the formulas.

pub mod nodes;
mod path;
mod pod;
mod relation;
pub mod replay;
pub mod scaling;
pub mod watch;

pub use pod::{MAX_REPLICAS, Replica};
pub use relation::{NoRelation, Relation};
