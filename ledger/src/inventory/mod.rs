//! The objects of all clusters, with their versions and events.

mod approved;
pub(crate) mod cluster_event;
pub(crate) mod drift;
mod layout;
mod load;
pub(crate) mod object_version;
pub(crate) mod objects;
pub(crate) mod release_history;
pub(crate) mod version_author;
pub(crate) mod version_row;
mod workload_watch;
