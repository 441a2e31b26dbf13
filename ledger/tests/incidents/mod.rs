//! Tests of alerts, incidents, inspections and objectives.

pub mod alert;
pub mod healing;
pub mod inspection;
pub mod investigation;
pub mod objective;
mod storm;
