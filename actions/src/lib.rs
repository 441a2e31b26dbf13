//! Reads and changes Kubernetes clusters safely. Only this crate imports `kube`.
//!
//! - Clusters change only when the runner executes an approved plan (`gate`).
//! - Each change happens exactly once, even after a crash (`runner`).
//! - Planning a change only reads from the cluster, or sends server-side dry runs.
//!
//! Chat interfaces, HTTP servers and SQL are in other crates.

pub mod account;
pub mod argument;
mod autoscaler;
pub mod catalogue;
pub mod cluster;
pub mod compute;
pub mod endpoint;
pub mod evidence;
pub mod gate;
pub mod git;
mod gitops;
pub mod glob;
pub mod helm;
pub mod host;
pub mod identity;
pub mod inspection;
pub mod json;
pub mod lines;
pub mod links;
mod live;
mod memory;
pub mod metric;
pub mod objects;
pub mod outside;
pub mod owner;
pub mod policy;
pub mod position;
pub mod query;
pub mod rights;
pub mod runbook;
pub mod runner;
pub mod schema;
pub mod script;
pub mod secret;
pub mod shorten;
pub mod similar;
pub mod text_file;
pub mod trace;
pub mod watcher;
pub mod webhook;
pub mod words;
pub mod yaml;
