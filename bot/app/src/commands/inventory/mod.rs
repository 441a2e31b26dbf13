//! The commands about what runs in the clusters, what it costs, and how it has changed.

pub mod capacity;
pub mod clusters;
pub mod cost;
pub mod drift;
pub mod edit;
pub mod find;
pub mod releases;
pub mod timeline;
pub mod verify;
pub mod versions;
pub(crate) mod volumes;
