//! Tests the runner with a real Postgres and practice clusters in this process.
//! The cluster's audit log shows what happened.

pub mod changes;
pub mod course;
pub mod environment;
mod people;
mod plans;
pub mod releases;
mod scenario;
pub mod start;
pub mod undo;
