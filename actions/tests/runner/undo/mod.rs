//! Tests verification, undo, and the end of temporary changes.

pub mod apply;
pub mod correction;
pub mod dead_node;
pub mod ended;
mod random;
mod random_bounds;
pub mod rollout;
pub mod setting;
pub mod signals;
pub mod surplus;
pub mod sweep;
pub mod temporary;
pub mod temporary_runbook;
pub mod verify;
