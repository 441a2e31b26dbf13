//! The configuration in `petrel.toml`. The loader refuses unknown keys and reports their position.
//! Secrets come from files or environment variables, and Petrel never prints them.
//!
//! `load` reads the file, `tables` parses its tables, and `app::settings` contains the result.

mod cluster_names;
mod discover;
mod file;
mod load;
mod reload;
mod secret;
mod tables;
mod token;
mod value;

pub use cluster_names::{check_clusters, cluster_references};
pub use discover::Discovery;
pub use load::{CLUSTER_FILE, ConfigError, load, load_database_source, load_offline, parse, policy_file};
pub use reload::reload_clusters;
pub use tables::database::{load_database, load_trust};
