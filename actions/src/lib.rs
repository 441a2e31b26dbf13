//! The catalogue: actions, queries and runbooks. An action makes a plan, for which it only reads from
//! the cluster or sends server-side dry runs. The crate `engine` executes plans.

pub mod account;
pub mod admission;
pub mod catalogue;
pub mod git;
pub mod health;
pub mod inspection;
mod known;
pub mod listed;
pub mod manual_undo;
pub mod nodes;
pub mod query;
pub mod relation;
pub mod rights;
pub mod runbook;
pub mod script;
pub mod secret_files;
pub mod secrets;
pub mod size;
pub mod volumes;
pub mod watcher;
pub mod words;

pub use policy;
