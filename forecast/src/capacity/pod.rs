//! The resources that a pod requests, and the load that it can serve.

use std::time::Duration;

pub const MAX_REPLICAS: u32 = 1_000_000;

/// One replica of a workload. The load has the unit of the resource (cores or bytes).
/// A [`Relation`] converts loads in other units.
///
/// [`Relation`]: super::Relation
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Replica {
    /// The resource request. It must be above zero.
    pub request: f64,
    /// The resource usage without any load.
    pub idle: f64,
    /// The resource limit as a multiple of the request, at least 1.
    pub burst: f64,
    /// The time from a scaling decision until the pod is ready.
    pub start_up: Duration,
}

impl Replica {
    /// Returns the load that the pod serves at this utilisation of its request (0.7 for 70 %).
    pub fn carries(&self, utilisation: f64) -> f64 {
        let carried = self.request * utilisation - self.idle;
        if carried.is_finite() { carried.max(0.0) } else { 0.0 }
    }

    /// Returns the smallest number of replicas that serve `load` at this utilisation.
    /// Returns [`MAX_REPLICAS`] if no number is enough.
    pub fn needed(&self, load: f64, utilisation: f64) -> u32 {
        if load.is_nan() || load <= 0.0 {
            return 0;
        }
        // Tolerate rounding errors, which could otherwise add a pod.
        let exact = load / self.carries(utilisation);
        let count = (exact * (1.0 - 1e-12)).ceil();
        if count.is_nan() || count >= f64::from(MAX_REPLICAS) { MAX_REPLICAS } else { count as u32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pod(request: f64, idle: f64) -> Replica {
        Replica { request, idle, burst: 2.0, start_up: Duration::from_secs(60) }
    }

    #[test]
    fn idle_use_reduces_the_load_that_a_pod_serves() {
        assert_eq!(pod(0.5, 0.0).needed(3.5, 0.7), 10);
        assert_eq!(pod(0.5, 0.1).needed(2.5, 0.7), 10);
        assert_eq!(pod(0.5, 0.5).needed(0.1, 0.7), MAX_REPLICAS, "the idle usage needs the whole request");
        assert_eq!(pod(0.1, 0.0).needed(0.7, 1.0), 7);
    }

    proptest! {
        #[test]
        fn what_is_needed_carries_the_load_and_grows_with_it(
            request in 1e-3..1e3f64, idle in 0.0..0.3f64, load in 0.0..1e4f64, more in 0.0..1e4f64, target in 0.4..1.0f64,
        ) {
            let pod = pod(request, idle * request);
            let needed = pod.needed(load, target);
            prop_assert!(needed == MAX_REPLICAS || f64::from(needed) * pod.carries(target) >= load * (1.0 - 1e-9));
            prop_assert!(pod.needed(load + more, target) >= needed);
        }

        #[test]
        fn any_numbers_give_a_count(request: f64, idle: f64, load: f64, target: f64) {
            prop_assert!(pod(request, idle).needed(load, target) <= MAX_REPLICAS);
        }
    }
}
