//! Tests the course of a run: its steps, waits and ends, also after crashes and faults.

pub mod act;
pub mod approvals;
pub mod cancel;
pub mod cleanup;
pub mod compute;
pub mod cost;
pub mod crash;
pub mod data;
pub mod fault;
pub mod outside;
pub mod secret;
pub mod steps;
pub mod wait;
