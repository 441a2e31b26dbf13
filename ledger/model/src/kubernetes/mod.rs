//! What Petrel stores about the objects of a cluster.

mod approved;
mod cluster_event;
mod image;
mod inventory;
mod quantity;
mod release;
mod scheduling;
mod target;
mod verdict;

pub use approved::*;
pub use cluster_event::*;
pub use image::*;
pub use inventory::*;
pub use kind::*;
pub use quantity::*;
pub use release::*;
pub use scheduling::*;
pub use target::*;
pub use verdict::*;
