//! How capacity follows decisions, in a replay that is smooth enough to have slopes.
//!
//! Pods and nodes come whole. This replay instead adds a random part of one to each wish, and uses
//! the expected loss.

use super::LOOK_BACK;
use ndarray::{Array1, ArrayView1};
use std::time::Duration;

/// What a decision sets, with its bounds in the unit of the load.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lever {
    /// The least capacity. The autoscaler raises it to the load by itself.
    Minimum { least: f64, most: f64 },
    /// Capacity on top of the load, whatever that is.
    Spare { most: f64 },
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Provisioning {
    pub lever: Lever,
    /// The time between two decisions.
    pub renewal: Duration,
    /// The time until new capacity serves the load.
    pub start_up: Duration,
    /// How long capacity stays after the last wish for it.
    pub keeps: Duration,
    /// The capacity of a pod or node.
    pub step: f64,
    /// How many idle cores cost as much as one missing core.
    pub shortage_price: f64,
}

/// The capacity that the autoscaler wants in a minute.
#[derive(Clone, Copy)]
struct Wish {
    capacity: f64,
    /// The decision that sets it, unless the load or a bound does.
    decision: Option<usize>,
}

impl Provisioning {
    /// A decision must cover the load until the capacity of the next decision is ready.
    pub fn minutes_ahead(&self) -> usize {
        minutes(self.start_up) + minutes(self.renewal)
    }

    /// Returns the mean room that the last node has without placeholders. The slopes find this too,
    /// but too slowly if the load changes by much less than a node.
    pub fn free_headroom(&self) -> f64 {
        match self.lever {
            Lever::Minimum { .. } => 0.0,
            Lever::Spare { .. } => self.step / 2.0,
        }
    }

    /// Returns by how much the loss grows with the headroom of each decision. A decision has its
    /// minute of `load`, the last load before it, and the headroom above that.
    pub fn slopes(
        &self,
        load: ArrayView1<'_, f64>,
        decisions: impl ExactSizeIterator<Item = (usize, f64, f64)>,
    ) -> Array1<f64> {
        let mut slopes = Array1::zeros(decisions.len());
        let mut wishes = vec![None; load.len()];
        for (decision, (first, last, headroom)) in decisions.enumerate() {
            for minute in first..(first + minutes(self.renewal)).min(load.len()) {
                wishes[minute] = self.wish(decision, load[minute], last, headroom);
            }
        }
        let by_capacity = |a: &Wish, b: &Wish| a.capacity.total_cmp(&b.capacity);
        let paid: Vec<Option<Wish>> = (0..load.len())
            .map(|minute| {
                let kept = &wishes[(minute + 1).saturating_sub(minutes(self.keeps))..=minute];
                wishes[minute].and(kept.iter().flatten().copied().max_by(by_capacity))
            })
            .collect();
        let mut add = |wish: Wish, slope: f64| wish.decision.into_iter().for_each(|at| slopes[at] += slope);
        let delay = minutes(self.start_up);
        for (started, load) in paid.windows(delay + 1).zip(load.iter().skip(delay)) {
            let ready = started.iter().flatten().copied().min_by(by_capacity);
            let (Some(paid), Some(ready)) = (started[delay], ready) else { continue };
            let chance_of_shortage = ((load - ready.capacity) / self.step).clamp(0.0, 1.0);
            add(paid, 1.0);
            // A core that serves the load is not idle either.
            add(ready, -(1.0 + self.shortage_price) * chance_of_shortage);
        }
        slopes
    }

    /// Returns `None` in a gap.
    fn wish(&self, decision: usize, load: f64, last: f64, headroom: f64) -> Option<Wish> {
        let (wanted, least, most) = match self.lever {
            Lever::Minimum { least, most } => (last + headroom, least.max(load), most),
            Lever::Spare { most } => (load + headroom, load, load + most),
        };
        let capacity = wanted.max(least).min(most);
        (!load.is_nan()).then_some(Wish { capacity, decision: (capacity == wanted).then_some(decision) })
    }
}

/// Returns whole minutes: at least one, and at most [`LOOK_BACK`].
fn minutes(time: Duration) -> usize {
    time.min(LOOK_BACK).as_secs().div_ceil(60).max(1) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use ndarray::array;

    /// Returns the slopes of a decision in each minute. The load jumps from 10 to 20 in the last one.
    fn slopes(lever: Lever, keeps: u64, headrooms: [f64; 6]) -> Vec<f64> {
        let [renewal, start_up, keeps] = [1, 2, keeps].map(Duration::from_mins);
        let provisioning = Provisioning { lever, renewal, start_up, keeps, step: 8.0, shortage_price: 29.0 };
        let decisions = headrooms.into_iter().enumerate().map(|(minute, headroom)| (minute, 10.0, headroom));
        provisioning.slopes(array![10.0, 10.0, 10.0, 10.0, 10.0, 20.0].view(), decisions).to_vec()
    }

    #[test]
    fn the_highest_wish_pays_for_the_nodes_that_stay_and_is_blamed_for_their_shortage() {
        let found = slopes(Lever::Spare { most: 99.0 }, 10, [1.0, 6.0, 1.0, 1.0, 1.0, 1.0]);
        assert_eq!(found, [0.0, 3.0 - 30.0 * 4.0 / 8.0, 0.0, 0.0, 0.0, 1.0]);
    }

    #[test]
    fn the_lowest_minimum_of_a_start_up_is_blamed_unless_a_bound_has_set_it() {
        let headrooms = [1.0, 1.0, -1.0, 12.0, 8.0, 12.0];
        let up_to = |most: f64| slopes(Lever::Minimum { least: 2.0, most }, 1, headrooms);
        assert_eq!(up_to(99.0), [0.0, 0.0, 0.0, 1.0, 1.0 - 30.0 * 2.0 / 8.0, 1.0]);
        assert_eq!(up_to(15.0), [0.0; 6]);
    }
}
