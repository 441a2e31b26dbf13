//! What a standing plan makes of a workload's load: its terms, its model, and what it has saved.
//! `forecast::capacity::scaling` makes the decisions, as in `petrel hpa replay`. `plans`
//! follows the plans that people have approved.

mod advice;
mod load;
mod propose;
mod review;
mod shape;

pub use advice::{advise_plan, plan_candidates};
pub use load::{learned_load, planned_load};
pub(crate) use propose::propose;
pub use propose::replay_of;
pub use review::{PlanReview, PlannedWorkload, compute};
pub use shape::PlanShape;
