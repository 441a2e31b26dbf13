//! The pages about clusters and their objects.

pub(crate) mod capacity;
pub(crate) mod charts;
pub(crate) mod cluster;
pub(crate) mod clusters;
pub(crate) mod inspections;
mod links;
pub(crate) mod object;
mod query;
pub(crate) mod releases;
