//! Tools for the end-to-end tests: real processes of Petrel and practice clusters, clients for all
//! interfaces, and a Postgres proxy. The proxy can break connections, and kill Petrel at a certain
//! commit.
//!
//! End-to-end tests use Petrel only from outside, like an operator or an attacker.

#![allow(clippy::disallowed_methods, reason = "the real programs run in real time")]

pub mod alerting;
pub mod api;
pub mod audit;
pub mod cluster;
pub mod collector;
pub mod console;
pub mod control_plane;
pub mod environment;
pub mod exporter;
pub mod figure;
pub mod hook;
pub mod interface;
pub mod petrel;
pub mod process;
pub mod prometheus;
pub mod proxy;

/// Returns whether to run the long tests (`./dev test --long`).
pub fn long() -> bool {
    std::env::var_os("PETREL_TEST_LONG").is_some()
}
