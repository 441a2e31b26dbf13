//! What a standing plan makes of the load of a workload or a pool: its terms, its model, and what it has saved.
//! `forecast::capacity::scaling` makes the decisions, as in `petrel hpa replay`. `plans`
//! follows the plans that people have approved.

mod advice;
mod load;
mod pool;
mod pool_load;
mod pool_node;
mod propose;
mod review;
mod shape;

pub use advice::{PoolAdvice, advise_plan, advise_pools, plan_candidates};
pub use load::{learned_load, planned_load};
pub use pool::review_pool;
pub(crate) use pool::{PlannedPool, PoolTrial};
pub(crate) use pool_node::measure_node;
pub(crate) use propose::propose;
pub use propose::replay_of;
pub use review::{PlanReview, PlannedWorkload, compute};
pub use shape::PlanShape;
