//! Tests single actions, from the command to the end of the run.

pub mod apply;
mod apply_jobs;
mod argo;
pub mod autoscaled;
pub mod config_set;
pub mod delay;
pub mod delete_pod;
pub mod drain;
pub mod drill;
pub mod gitops;
pub mod hpa;
mod keda;
pub mod nodes;
pub mod rollback;
pub mod rotate;
pub mod runbook;
