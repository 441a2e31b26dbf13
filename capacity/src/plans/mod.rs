//! Standing plans: one approval, after which Petrel renews the settings of an autoscaler every few
//! minutes. `standing` has their arithmetic.

mod course;
mod follower;
mod harm;
mod step;

pub use follower::{PlanFollower, PlanNotice};
