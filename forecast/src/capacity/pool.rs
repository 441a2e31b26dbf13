//! Simulates an autoscaler of nodes, such as the Cluster Autoscaler or Karpenter.

use super::replay::{Fleet, ReplayOutcome, WindowExtreme};
use ndarray::ArrayView1;
use std::time::Duration;

/// A pool of equal nodes. Its autoscaler adds nodes for pending pods and placeholders at once.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AutoscaledPool {
    /// The cores that pods can request on a node. It must be above zero.
    pub node_cores: f64,
    /// The time from a pending pod until its node is ready.
    pub start_up: Duration,
    /// How long a node must be unneeded until the autoscaler removes it.
    pub unneeded: Duration,
    /// The fewest and the most nodes.
    pub least: u32,
    pub limit: u32,
}

impl AutoscaledPool {
    fn nodes(&self, cores: f64) -> u32 {
        // Tolerate rounding errors, which could otherwise add a node.
        ((cores / self.node_cores * (1.0 - 1e-12)).ceil() as u32).max(self.least).min(self.limit)
    }

    /// Simulates the pool for the cores that its pods request in each minute. `spare` returns the
    /// cores of the placeholders in a minute. In a gap, the pool keeps its nodes, and they count as
    /// neither idle nor short.
    pub(super) fn simulate(
        &self,
        requests: ArrayView1<'_, f64>,
        spare: impl FnMut(usize) -> f64,
    ) -> ReplayOutcome {
        self.observe(requests, spare, |_, _| ())
    }

    /// Like [`AutoscaledPool::simulate`]. `see` gets the ready nodes and all nodes of each minute.
    pub(super) fn observe(
        &self,
        requests: ArrayView1<'_, f64>,
        mut spare: impl FnMut(usize) -> f64,
        mut see: impl FnMut(u32, u32),
    ) -> ReplayOutcome {
        const HOURS: f64 = 1.0 / 60.0;
        let first = requests.iter().find(|cores| !cores.is_nan());
        let mut fleet = Fleet::new(first.map_or(0, |cores| self.nodes(*cores)));
        // A window includes both of its ends.
        let (mut needs, window) =
            (WindowExtreme::default(), self.unneeded.saturating_sub(Duration::from_secs(1)));
        let mut outcome = ReplayOutcome { hours: requests.len() as f64 * HOURS, ..ReplayOutcome::default() };
        for (minute, &cores) in requests.iter().enumerate() {
            let now = 60 * minute as u64;
            fleet.age(now);
            if !cores.is_nan() {
                let wanted = needs.push(now, self.nodes(cores + spare(minute)), window, u32::max);
                outcome.events += u32::from(wanted != fleet.all());
                fleet.resize(wanted, now.saturating_add(self.start_up.as_secs()));
                let pending = (cores - f64::from(fleet.ready) * self.node_cores).max(0.0);
                outcome.idle += (f64::from(wanted) * self.node_cores - cores + pending) * HOURS;
                outcome.missing += pending * HOURS;
                outcome.demand += cores * HOURS;
                outcome.under_minutes += f64::from(pending > 1e-9 * cores);
            }
            outcome.requested += f64::from(fleet.all()) * self.node_cores * HOURS;
            outcome.peak = outcome.peak.max(fleet.all());
            see(fleet.ready, fleet.all());
        }
        let used = outcome.demand - outcome.missing;
        outcome.slack = if outcome.idle > 0.0 { outcome.idle / (outcome.idle + used) } else { 0.0 };
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ndarray::Array1;

    const POOL: AutoscaledPool = AutoscaledPool {
        node_cores: 8.0,
        start_up: Duration::from_mins(5),
        unneeded: Duration::from_mins(10),
        least: 0,
        limit: 100,
    };

    /// Simulates an hour with 6 cores, and 20 from minute 20 to 30. Returns the minutes of all nodes,
    /// the minutes with pending pods, and the pending core minutes.
    fn job(pool: AutoscaledPool, spare: impl FnMut(usize) -> f64) -> [f64; 3] {
        let requests =
            Array1::from_shape_fn(60, |minute| if (20..30).contains(&minute) { 20.0 } else { 6.0 });
        let outcome = pool.simulate(requests.view(), spare);
        [outcome.requested * 60.0 / 8.0, outcome.under_minutes, outcome.missing * 60.0].map(f64::round)
    }

    #[test]
    fn pods_wait_for_new_nodes_which_stay_until_they_were_unneeded_for_ten_minutes() {
        assert_eq!(job(POOL, |_| 0.0), [60.0 + 2.0 * 19.0, 5.0, 5.0 * 12.0]);
    }

    #[test]
    fn placeholders_help_only_if_they_come_a_start_up_earlier() {
        let from = |first: usize| job(POOL, |minute| if (first..20).contains(&minute) { 14.0 } else { 0.0 });
        assert_eq!(from(15), [60.0 + 2.0 * 24.0, 0.0, 0.0]);
        assert_eq!(from(17), [60.0 + 2.0 * 22.0, 2.0, 2.0 * 12.0]);
    }

    #[test]
    fn pods_above_the_limit_stay_pending() {
        assert_eq!(job(AutoscaledPool { limit: 2, ..POOL }, |_| 50.0), [120.0, 10.0, 10.0 * 4.0]);
    }

    #[test]
    fn no_pod_waits_in_a_pool_whose_minimum_has_room_for_it() {
        assert_eq!(job(AutoscaledPool { least: 3, ..POOL }, |_| 0.0), [180.0, 0.0, 0.0]);
    }

    #[test]
    fn the_nodes_of_a_gap_are_paid_for_but_not_idle() {
        let outcome = POOL.simulate(ndarray::array![f64::NAN, 12.0, f64::NAN].view(), |_| 0.0);
        assert_eq!([outcome.requested, outcome.idle].map(|hours| (60.0 * hours).round()), [48.0, 4.0]);
    }
}
