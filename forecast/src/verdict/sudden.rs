//! Notices a service that suddenly fails a large share of its requests, without a change.
//!
//! A survey of all services is cheap and only raises a suspicion. A watch then decides.

use super::{LEAST_REQUESTS, Step};

/// A survey takes place every this many steps.
pub const SURVEY_EVERY: usize = 2;
/// It counts the requests of this many steps.
pub const SURVEY_STEPS: usize = 4;
/// It compares them with those this many steps earlier. The watch takes that time as its start.
pub const SURVEY_BACK: usize = 10;
/// No pod warms up, so the watch counts as this many steps old.
pub const WATCH_AGE: usize = 3;
/// This share of failed requests is large.
pub const LARGE_SHARE: f64 = 0.15;

/// Returns true if a large share of enough requests has failed.
pub fn fails_often(recent: Step) -> bool {
    recent.requests >= LEAST_REQUESTS && recent.failed >= LARGE_SHARE * recent.requests
}

/// Returns true if a service fails often, and did far better a few minutes earlier.
pub fn is_suspect(earlier: Step, recent: Step) -> bool {
    fails_often(recent) && 3.0 * earlier.failed * recent.requests < recent.failed * earlier.requests
}
