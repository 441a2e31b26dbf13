//! The actions with which a requester writes configuration: whole manifests, an earlier version,
//! or the values of a ConfigMap.

mod apply;
mod config_set;
mod edit;
mod manifest;
mod merge;
mod readers;
mod restore;
mod restore_deleted;
mod restore_readers;

pub use apply::{Apply, restores_settings};
pub use config_set::ConfigSet;
pub use edit::EditOrigin;
pub use restore::Restore;
