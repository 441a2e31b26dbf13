//! All integration tests of the crate are in this one program, because that links faster.

#![allow(clippy::disallowed_methods, reason = "a test that advances no clock may read the real time")]

mod catalogue;
mod cluster;
mod environment;
mod gate;
mod host;
mod inspection;
mod layout;
mod metric;
mod policy;
mod query;
mod rights;
mod runbook;
mod runner;
