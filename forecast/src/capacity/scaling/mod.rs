//! Scales ahead of the load: the pods of a workload, and the spare nodes of a pool.
//!
//! A loop that follows a [`ScalingPlan`] or a [`PoolPlan`] makes two calls:
//! 1. Every [`RELEARN`], [`ScalingModel::learn`] or [`PoolModel::learn`] with up to [`HISTORY`] of load.
//! 2. Every [`Steering::RENEWAL`], the model's `decide` with the load of the last [`LOOK_BACK`].
//!
//! [`follow`] runs this loop over a recorded load. `docs/capacity/SCALING.md` describes the method.

mod choice;
mod clock;
mod descent;
mod follow;
mod load;
mod peak;
mod pods;
mod pool;
mod provisioning;
mod quantile;
mod recent;
mod review;
mod seasons;

pub use clock::LocalClock;
pub use follow::{Followed, Steering, follow};
pub use load::{MinuteLoad, NotMinutes};
pub use pods::{
    HIGHEST_TARGET, HpaSettings, LOWEST_TARGET, RENEWAL, ScalingModel, ScalingPlan, USUAL_TARGET,
};
pub use pool::{PoolModel, PoolPlan};
pub use review::{PlanTrial, PodUsage, SteadyScaling, within_reach};

use std::time::Duration;

/// How much of the latest load a decision reads.
pub const LOOK_BACK: Duration = Duration::from_hours(3);
/// How often to learn a new model.
pub const RELEARN: Duration = Duration::from_hours(24);
/// How much history a model learns from. It ignores older load.
pub const HISTORY: Duration = Duration::from_hours(28 * 24);
/// The forecasts are fitted to the history that is replayed, so the replay has fewer shortages than
/// the future will. Its shortages count this many times.
const HINDSIGHT: f64 = 1.2;

/// The trade-off between idle capacity and shortages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Safety {
    Low,
    #[default]
    Normal,
    High,
}

impl Safety {
    /// Returns how many idle cores cost as much as one missing core.
    pub fn shortage_price(self) -> f64 {
        match self {
            Safety::Low => 25.0,
            Safety::Normal => 100.0,
            Safety::High => 400.0,
        }
    }
}
