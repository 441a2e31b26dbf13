//! Recommends the resource requests of a container from its past usage.
//! The algorithm is the recommender of the Vertical Pod Autoscaler
//! (<https://github.com/kubernetes/autoscaler/tree/master/vertical-pod-autoscaler/pkg/recommender>,
//! `util/histogram.go`, `model/aggregations_config.go`, `logic/`).

use ndarray::Array1;
use std::collections::BTreeSet;
use std::time::Duration;

/// The weight of a usage sample halves after this time.
const HALF_LIFE: Duration = Duration::from_secs(24 * 3600);
/// Each histogram bucket is wider than the previous one by this fraction.
const GROWTH: f64 = 0.05;
/// The factor by which a recommended request exceeds the measured percentile.
pub const MARGIN: f64 = 1.15;
/// After an out-of-memory kill, the memory request grows by at least this factor.
const BUMP: f64 = 1.2;
/// After an out-of-memory kill, the memory request grows by at least this number of bytes.
const BUMP_BYTES: f64 = 100.0 * 1024.0 * 1024.0;
/// A histogram with a smaller total weight counts as empty.
const EPSILON: f64 = 1e-6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// CPU in cores. A container with too little CPU is slow.
    Cpu,
    /// Memory in bytes. Kubernetes kills a container that exceeds its memory limit.
    Memory,
}

impl Resource {
    /// Returns the end of the first histogram bucket, and the start of the last one.
    fn range(self) -> (f64, f64) {
        match self {
            Resource::Cpu => (0.01, 1_000.0),
            Resource::Memory => (1e7, 1e12),
        }
    }

    /// Returns the percentile of the usage that becomes the request.
    pub fn percentile(self) -> f64 {
        match self {
            Resource::Cpu => 0.90,
            Resource::Memory => 0.95,
        }
    }
}

/// A histogram of past usage. The width of its buckets grows exponentially.
/// Newer samples have more weight.
#[derive(Debug, Clone, PartialEq)]
pub struct Histogram {
    resource: Resource,
    weights: Array1<f64>,
    total: f64,
    samples: usize,
    /// The ages in hours for which there is a sample.
    hours: BTreeSet<u64>,
    most: f64,
    /// The lowest advice after an out-of-memory kill, or 0 if there was none.
    min_after_oom: f64,
}

impl Histogram {
    pub fn new(resource: Resource) -> Self {
        let (first, last) = resource.range();
        let buckets = (1.0 + GROWTH * last / first).log(1.0 + GROWTH).ceil() as usize + 1;
        Histogram {
            resource,
            weights: Array1::zeros(buckets),
            total: 0.0,
            samples: 0,
            hours: BTreeSet::new(),
            most: 0.0,
            min_after_oom: 0.0,
        }
    }

    /// Adds a usage sample of this age. Ignores negative and non-finite samples.
    pub fn add(&mut self, used: f64, age: Duration) {
        if !used.is_finite() || used < 0.0 {
            return;
        }
        let weight = (-age.as_secs_f64() / HALF_LIFE.as_secs_f64()).exp2();
        let bucket = self.bucket(used);
        self.weights[bucket] += weight;
        self.total += weight;
        self.samples += 1;
        self.hours.insert(age.as_secs() / 3600);
        self.most = self.most.max(used);
    }

    /// Records an out-of-memory kill at the memory `limit`, or else at the highest usage so far.
    /// The kill is not a sample, because one among thousands would not move the percentile.
    pub fn out_of_memory(&mut self, limit: Option<f64>) {
        let used = limit.unwrap_or(self.most);
        self.min_after_oom = self.min_after_oom.max(used * BUMP).max(used + BUMP_BYTES);
    }

    /// Returns a percentile, rounded up to the end of its bucket.
    /// Returns zero if the histogram is empty.
    pub fn percentile(&self, share: f64) -> f64 {
        if self.total < EPSILON {
            return 0.0;
        }
        let wanted = share.clamp(0.0, 1.0) * self.total;
        let mut sum = 0.0;
        let last = (0..self.weights.len()).rfind(|&bucket| self.weights[bucket] > 0.0).unwrap_or(0);
        let found = self.weights.iter().position(|&weight| {
            sum += weight;
            sum >= wanted && sum > 0.0
        });
        let bucket = found.unwrap_or(last).min(last);
        if bucket + 1 < self.weights.len() { self.start(bucket + 1) } else { self.start(bucket) }
    }

    pub fn samples(&self) -> usize {
        self.samples
    }

    fn bucket(&self, used: f64) -> usize {
        let (first, _) = self.resource.range();
        let place = (1.0 + GROWTH * used / first).log(1.0 + GROWTH);
        (place as usize).min(self.weights.len() - 1)
    }

    /// Returns the start of a bucket, as the sum of the widths of all earlier buckets.
    fn start(&self, bucket: usize) -> f64 {
        let (first, _) = self.resource.range();
        first * ((1.0 + GROWTH).powi(bucket as i32) - 1.0) / GROWTH
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SizeAdvice {
    /// The recommended request: a percentile of the usage plus a safety margin.
    pub request: f64,
    /// The recommended limit. `None` if the container has no limit.
    pub limit: Option<f64>,
    /// The confidence interval of the request. It becomes narrower as the history grows.
    pub between: (f64, f64),
    pub most: f64,
}

/// Petrel recommends nothing if the history is shorter than this.
pub const MIN_HISTORY: Duration = Duration::from_secs(24 * 3600);

/// Recommends a request of at least `least`, and a limit. `now` is the container's current
/// `(request, limit)`. Returns `None` if the history is shorter than a day.
///
/// A CPU limit keeps its ratio to the request. A memory limit is above the highest usage.
pub fn advise(seen: &Histogram, now: (Option<f64>, Option<f64>), least: f64) -> Option<SizeAdvice> {
    // Count only hours with samples. The first and the last one may be almost empty.
    let history = Duration::from_secs(seen.hours.len().saturating_sub(1) as u64 * 3600);
    if history < MIN_HISTORY || seen.total < EPSILON {
        return None;
    }
    let days = history.as_secs_f64() / 86_400.0;
    let with_margin = |share: f64| (seen.percentile(share) * MARGIN).max(least).max(seen.min_after_oom);
    let request = with_margin(seen.resource.percentile());
    // Compute the confidence interval as the Vertical Pod Autoscaler does. It narrows as the
    // history grows: the factor of the upper bound is 2 after one day, and 8/7 after a week.
    let upper = (with_margin(0.95) * (1.0 + 1.0 / days)).max(request);
    let lower = (with_margin(0.5) * (1.0 + 0.001 / days).powi(-2)).min(request);
    let limit = match (seen.resource, now) {
        (_, (_, None)) => None,
        (Resource::Cpu, (Some(requested), Some(limit))) if requested > 0.0 => {
            Some(request * (limit / requested).max(1.0))
        }
        (Resource::Cpu, (_, Some(limit))) => Some(limit.max(request)),
        (Resource::Memory, _) => Some((seen.most * MARGIN).max(request)),
    };
    Some(SizeAdvice { request, limit, between: (lower, upper), most: seen.most })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const MIB: f64 = 1024.0 * 1024.0;

    #[test]
    fn buckets_are_those_of_the_recommender() {
        let cpu = Histogram::new(Resource::Cpu);
        // The start of bucket `n` is `first * (1.05^n - 1) / 0.05`.
        assert_eq!(cpu.start(0), 0.0);
        assert!((cpu.start(1) - 0.01).abs() < 1e-12 && (cpu.start(2) - 0.0205).abs() < 1e-12);
        assert_eq!((cpu.bucket(0.0), cpu.bucket(0.009), cpu.bucket(0.0101)), (0, 0, 1));
        assert_eq!(cpu.weights.len(), 176);
        assert_eq!(cpu.bucket(1e300), 175);
    }

    #[test]
    fn a_sample_of_yesterday_has_half_the_weight() {
        let mut seen = Histogram::new(Resource::Cpu);
        seen.add(0.1, HOUR * 24);
        seen.add(2.0, Duration::ZERO);
        assert!(seen.percentile(0.33) < 0.12, "{}", seen.percentile(0.33));
        assert!(seen.percentile(0.34) > 1.9, "{}", seen.percentile(0.34));
    }

    #[test]
    fn an_idle_container_gets_a_smaller_request() {
        let mut seen = Histogram::new(Resource::Cpu);
        (0..8 * 24).for_each(|hour| seen.add(if hour % 24 < 4 { 0.2 } else { 0.1 }, HOUR * hour));
        let advice = advise(&seen, (Some(1.0), Some(2.0)), 0.025).unwrap();
        assert!((0.2 * MARGIN..0.2 * MARGIN * 1.1).contains(&advice.request), "{advice:?}");
        assert!((advice.limit.unwrap() / advice.request - 2.0).abs() < 1e-9, "the limit keeps its ratio");
        assert!(advice.between.0 <= advice.request && advice.request <= advice.between.1);
        assert_eq!(
            advise(&seen, (Some(1.0), None), 0.025).unwrap().limit,
            None,
            "a container without a limit gets none"
        );
    }

    #[test]
    fn an_out_of_memory_kill_raises_the_request() {
        let mut seen = Histogram::new(Resource::Memory);
        (0..48).for_each(|hour| seen.add(200.0 * MIB, HOUR * hour));
        let before = advise(&seen, (Some(256.0 * MIB), Some(256.0 * MIB)), 0.0).unwrap();
        seen.out_of_memory(None);
        assert_eq!(advise(&seen, (None, None), 0.0).unwrap().request, 300.0 * MIB);
        seen.out_of_memory(Some(256.0 * MIB));
        let after = advise(&seen, (Some(256.0 * MIB), Some(256.0 * MIB)), 0.0).unwrap();
        assert!(before.request < 256.0 * MIB, "{before:?}");
        assert!(after.request >= 356.0 * MIB && after.limit.unwrap() >= after.request, "{after:?}");
    }

    #[test]
    fn an_hour_of_history_gives_no_recommendation() {
        let mut seen = Histogram::new(Resource::Cpu);
        (0..60).for_each(|minute| seen.add(0.5, Duration::from_secs(60 * minute)));
        assert_eq!(advise(&seen, (None, None), 0.01), None);
        seen.add(0.5, HOUR * 48);
        assert_eq!(advise(&seen, (None, None), 0.01), None, "also if some of it is old");
    }

    proptest! {
        #[test]
        fn any_use_gives_ordered_finite_advice(
            uses in prop::collection::vec((any::<f64>(), 0u64..2_000_000), 0..60), request: Option<f64>, limit: Option<f64>,
        ) {
            for resource in [Resource::Cpu, Resource::Memory] {
                let mut seen = Histogram::new(resource);
                uses.iter().for_each(|&(used, age)| seen.add(used, Duration::from_secs(age)));
                let (p50, p90, p95) = (seen.percentile(0.5), seen.percentile(0.9), seen.percentile(0.95));
                prop_assert!(p50 <= p90 && p90 <= p95 && p95.is_finite());
                let positive = |v: Option<f64>| v.filter(|v| v.is_finite() && *v > 1e-9 && *v < 1e15);
                if let Some(advice) = advise(&seen, (positive(request), positive(limit)), 0.01) {
                    prop_assert!(advice.request.is_finite() && advice.request >= 0.01);
                    prop_assert!(advice.limit.is_none_or(|limit| limit >= advice.request * (1.0 - 1e-9)));
                    prop_assert!(advice.between.0 <= advice.request && advice.request <= advice.between.1);
                }
            }
        }

        #[test]
        fn more_use_never_means_a_smaller_request(
            uses in prop::collection::vec((0.0..100.0f64, 0u64..500_000), 1..40), more in 0.0..10.0f64,
        ) {
            let of = |extra: f64| {
                let mut seen = Histogram::new(Resource::Cpu);
                uses.iter().for_each(|&(used, age)| seen.add(used + extra, Duration::from_secs(age)));
                seen.percentile(0.9)
            };
            prop_assert!(of(more) >= of(0.0));
        }
    }
}
