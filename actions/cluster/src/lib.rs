//! Kubernetes: the client, views of objects, and readiness. Only this crate imports `kube`.

pub mod argument;
pub mod claims;
mod client;
mod endpoints;
pub mod evidence;
pub mod footprint;
pub mod gitops;
pub mod host;
pub mod lines;
pub mod links;
pub mod live;
pub mod memory;
pub mod monitoring;
pub mod objects;
pub mod owner;
pub mod readiness;
pub mod schema;
pub mod views;

pub use client::*;
