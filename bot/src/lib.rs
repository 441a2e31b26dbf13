//! The program `petrel`: its command line, its configuration file, and the start of all interfaces
//! and workers.

pub mod cli;
pub mod config;
pub mod database;
mod memory;
pub mod serve;
pub mod telemetry;
