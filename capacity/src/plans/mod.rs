//! Standing plans: one approval, after which Petrel renews the settings of an autoscaler, or the spare
//! nodes of a pool, every few minutes. `standing` has their arithmetic.
//!
//! `follower` does what all plans share, and asks `pods` or `spare` for the rest.

mod course;
mod follower;
mod harm;
mod pods;
mod spare;
mod step;
mod turn;
mod written;

pub use follower::{PlanFollower, PlanNotice};
pub use turn::NearLimit;
