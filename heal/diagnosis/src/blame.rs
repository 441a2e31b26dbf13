//! Ranks the services of a call graph by how much of a problem each one causes.
//!
//! A service that fails or is slow passes that on to its callers. So a caller's trouble is first
//! explained by that of its callees, and only the rest is its own. No names and no history of
//! earlier incidents are used.

use crate::snapshot::quantile;

/// Values up to this quantile of the normal times are usual.
const USUAL: f64 = 0.9;
/// The longest chain of calls. It also ends the walk through a cycle.
const LONGEST_CHAIN: usize = 12;

/// What a service did in one step of time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Observation {
    pub requests: f64,
    /// The share of failed requests, or their mean duration.
    pub cost: f64,
}

/// Returns the failed requests, or the time that requests took, beyond what is usual for a service.
/// Skips steps without a measurement. Returns 0 if nothing says what is usual.
pub fn excess(normal: &[Observation], recent: &[Observation]) -> f64 {
    let is_measured = |step: &&Observation| step.cost.is_finite() && step.requests.is_finite();
    let costs: Vec<f64> = normal.iter().filter(is_measured).map(|step| step.cost).collect();
    let Some(usual) = quantile(&costs, USUAL) else { return 0.0 };
    recent.iter().filter(is_measured).map(|step| (step.cost - usual).max(0.0) * step.requests.max(0.0)).sum()
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    /// See [`excess`].
    pub excess: f64,
    /// The positions of the services that this one calls.
    pub calls: Vec<usize>,
}

/// Returns the position of each service with its share of the problem of `symptom`, the likeliest
/// cause first. The shares add up to 1.
///
/// # Panics
/// If `symptom` or a call is no position in `services`.
pub fn rank(services: &[Service], symptom: usize) -> Vec<(usize, f64)> {
    let (mut kept, mut arriving) = (vec![0.0; services.len()], vec![0.0; services.len()]);
    arriving[symptom] = 1.0;
    for _ in 0..LONGEST_CHAIN {
        let mut passed = vec![0.0; services.len()];
        for (at, service) in services.iter().enumerate() {
            let callees = || service.calls.iter().copied().filter(|callee| *callee != at);
            let explained: f64 = callees().map(|callee| services[callee].excess).sum();
            let whole = explained.max(service.excess).max(f64::MIN_POSITIVE);
            kept[at] += arriving[at] * (1.0 - explained / whole);
            callees().for_each(|callee| passed[callee] += arriving[at] * (services[callee].excess / whole));
        }
        arriving = passed;
    }
    let mut ranked: Vec<_> = kept.iter().zip(arriving).map(|(kept, rest)| kept + rest).enumerate().collect();
    ranked.sort_by(|a, b| b.1.total_cmp(&a.1).then(services[b.0].excess.total_cmp(&services[a.0].excess)));
    ranked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_the_service_whose_trouble_no_callee_explains() {
        let chain: [&[usize]; 3] = [&[1], &[2], &[]];
        let fork: [&[usize]; 3] = [&[1, 2], &[], &[]];
        let cycle: [&[usize]; 3] = [&[0, 1], &[0, 2], &[]];
        for (calls, excess, cause) in [
            (chain, [100.0, 100.0, 90.0], 2),
            (chain, [100.0, 100.0, 10.0], 1),
            (chain, [100.0, 10.0, 10.0], 0),
            // The service in between copes with the trouble behind it.
            (chain, [100.0, 0.0, 900.0], 0),
            (chain, [0.0, 0.0, 0.0], 0),
            (fork, [100.0, 20.0, 300.0], 2),
            (cycle, [100.0, 100.0, 100.0], 2),
        ] {
            let service = |(calls, excess): (&[usize], f64)| Service { excess, calls: calls.to_vec() };
            let ranked = rank(&Vec::from_iter(calls.into_iter().zip(excess).map(service)), 0);
            assert_eq!(ranked[0].0, cause, "{calls:?} {excess:?}");
            assert!((ranked.iter().map(|(_, share)| share).sum::<f64>() - 1.0).abs() < 1e-9);
        }
    }

    #[test]
    fn only_what_is_unusual_for_a_service_counts() {
        let steps =
            |costs: &[f64]| Vec::from_iter(costs.iter().map(|&cost| Observation { requests: 8.0, cost }));
        assert_eq!(excess(&steps(&[0.0; 5]), &steps(&[0.5, f64::NAN, 0.25])), 6.0);
        assert_eq!(excess(&steps(&[0.25, 0.5, 0.5]), &steps(&[0.5])), 0.0, "it always fails that often");
        assert_eq!(excess(&steps(&[f64::NAN]), &steps(&[1.0])), 0.0);
    }
}
