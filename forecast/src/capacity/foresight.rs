//! Computes from a load forecast when an autoscaler's minimum must rise and when it can fall.

use super::path::Path;
use super::pod::Replica;
use super::replay::{SYNC, ScheduledMinimum};
use crate::{ForecastRefusal, Model, Options, Series};
use ndarray::{Array1, ArrayView1, s};
use std::time::Duration;

/// An autoscaler's minimum changes at most once in this time.
const SLOT: Duration = Duration::from_secs(300);
/// An autoscaler's minimum falls only if it can stay lower for this long.
/// Otherwise a short dip in the load would stop pods and start them again.
const HOLD: Duration = Duration::from_secs(1800);
/// The planned utilisation of pods at the forecast load, as a fraction of their requests. No
/// reserve is needed, because the plan uses a high quantile of the forecast ([`CONFIDENCE`]).
pub(super) const FULL: f64 = 1.0;
/// The quantile of the load forecast that the minimum must be able to serve.
pub const CONFIDENCE: f64 = 0.95;
/// Petrel replaces a forecast when it reaches this age.
pub const REFRESH: Duration = Duration::from_secs(3600);

/// Returns the time from a scaling decision until new pods are ready:
/// the controller's sync period plus the start-up time of a pod.
pub(super) fn reaction(pod: &Replica) -> Duration {
    pod.start_up + SYNC
}

/// Returns the number of replicas needed to serve the load until pods that start now are ready.
pub(super) fn needed_now(path: ArrayView1<'_, f64>, step: Duration, pod: &Replica) -> u32 {
    pod.needed(Path::new(path, step).most(0.0, reaction(pod).as_secs_f64()), FULL)
}

/// Plans when to change the autoscaler's minimum, which is never below `least`. `path` is the
/// expected load, starting now. The minimum rises early enough for new pods to be ready in time.
pub fn floors<'a>(
    path: impl Into<ArrayView1<'a, f64>>,
    step: Duration,
    pod: &Replica,
    least: u32,
    until: Duration,
) -> Vec<ScheduledMinimum> {
    let slot = SLOT.as_secs();
    let count = until.as_secs().div_ceil(slot);
    let hold = HOLD.as_secs() / slot;
    let line = Path::new(path.into(), step);
    let ahead = reaction(pod).as_secs_f64();
    let needed: Vec<u32> = (0..count + hold)
        .map(|index| {
            let from = (index * slot) as f64;
            rounded(pod.needed(line.most(from, from + slot as f64 + ahead), FULL)).max(least)
        })
        .collect();
    let mut floors: Vec<ScheduledMinimum> = Vec::new();
    for (index, held) in needed.windows(hold as usize + 1).enumerate() {
        let replicas = held.iter().copied().max().unwrap_or(least);
        if floors.last().is_none_or(|last| last.replicas != replicas) {
            floors.push(ScheduledMinimum { at: Duration::from_secs(index as u64 * slot), replicas });
        }
    }
    floors
}

/// Rounds up a number of replicas by at most 1/16,
/// so that a large workload does not scale for a single pod.
fn rounded(count: u32) -> u32 {
    let step = (count.max(1).ilog2()).saturating_sub(4);
    count.div_ceil(1 << step) << step
}

/// Returns the minimums that Petrel would have set during `demand[from..]`.
/// Every [`REFRESH`], it makes a new forecast from the values known at that time.
/// Times in the result are offsets from `from`.
pub fn rolling(
    demand: &Series,
    from: usize,
    ahead: usize,
    pod: &Replica,
    least: u32,
) -> Result<Vec<ScheduledMinimum>, ForecastRefusal> {
    let step = demand.step().unwrap_or(REFRESH);
    let every = (REFRESH.as_secs() / step.as_secs().max(1)).max(1) as usize;
    let values = demand.values();
    let from = from.min(values.len());
    let before = Series { values: values.slice(s![..from]).to_owned(), ..*demand };
    let mut model = Model::fit(&before, &Options::horizon(ahead))?;
    let mut all = Vec::new();
    let mut now = from;
    while now < values.len() {
        if let Ok(forecast) = model.forecast() {
            let path = upper(values.slice(s![..now]), &forecast.quantile(CONFIDENCE));
            let until = step * every as u32;
            let since = step * (now - from) as u32;
            // The path starts with the newest sample, which is one step older than `now`.
            for floor in floors(&path, step, pod, least, until + step) {
                let at = (floor.at + since).saturating_sub(step);
                all.retain(|earlier: &ScheduledMinimum| earlier.at < at);
                all.push(ScheduledMinimum { at, ..floor });
            }
        }
        let next = (now + every).min(values.len());
        model.extend(values.slice(s![now..next]));
        now = next;
    }
    Ok(all)
}

/// Returns the newest known value, followed by the forecast values.
pub(super) fn upper(past: ArrayView1<'_, f64>, ahead: &Array1<f64>) -> Array1<f64> {
    let newest = past.iter().rev().copied().find(|v| v.is_finite()).unwrap_or(0.0).max(0.0);
    std::iter::once(newest).chain(ahead.iter().map(|v| v.max(0.0))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ndarray::aview1;
    use proptest::prelude::*;

    const MINUTES: Duration = Duration::from_secs(300);

    fn pod(start_up: u64) -> Replica {
        Replica { request: 1.0, idle: 0.0, burst: 2.0, start_up: Duration::from_secs(start_up) }
    }

    #[test]
    fn the_minimum_rises_before_the_load_by_the_start_up_time() {
        let mut path = vec![4.0; 100];
        path[50..].fill(12.0);
        let floors = floors(&path, MINUTES, &pod(900), 1, MINUTES * 99);
        let (first, last) = (floors[0], floors[floors.len() - 1]);
        assert_eq!((first.replicas, last.replicas), (4, 12), "{floors:?}");
        // The load rises at step 50, and pods need three steps to start. The minimum rises before
        // step 47, because it covers the highest load of the next half hour.
        assert!((MINUTES * 39..=MINUTES * 46).contains(&last.at), "{floors:?}");
    }

    #[test]
    fn a_short_dip_changes_nothing() {
        let mut path = vec![8.0; 60];
        path[30..33].fill(2.0);
        assert_eq!(floors(&path, MINUTES, &pod(60), 1, MINUTES * 50).len(), 1);
    }

    #[test]
    fn large_counts_are_rounded_up_by_a_sixteenth_at_most() {
        for count in 0..5_000 {
            let up = rounded(count);
            assert!(up >= count && f64::from(up) <= f64::from(count) * (1.0 + 1.0 / 16.0), "{count} {up}");
            assert!(rounded(count + 1) >= up);
        }
        assert_eq!(rounded(31), 31);
    }

    proptest! {
        #[test]
        fn the_minimum_carries_the_load_until_pods_started_now_are_ready(
            path in prop::collection::vec(0.0..500.0f64, 2..60), start_up in 0u64..1500, least in 0u32..20,
        ) {
            let pod = pod(start_up);
            let until = MINUTES * (path.len() as u32 - 1);
            let floors = floors(&path, MINUTES, &pod, least, until);
            prop_assert_eq!(floors[0].at, Duration::ZERO);
            prop_assert!(floors[0].replicas >= needed_now(aview1(&path), MINUTES, &pod).max(least));
            let line = Path::new(aview1(&path), MINUTES);
            for second in (0..until.as_secs()).step_by(60) {
                let floor = floors.iter().rev().find(|f| f.at.as_secs() <= second).unwrap();
                let most = line.most(second as f64, second as f64 + reaction(&pod).as_secs_f64());
                prop_assert!(floor.replicas >= pod.needed(most, FULL), "{} at {}", floor.replicas, second);
            }
        }

        #[test]
        fn more_load_never_lowers_the_minimum(
            path in prop::collection::vec((0.0..500.0f64, 0.0..100.0f64), 2..40), start_up in 0u64..900,
        ) {
            let less: Vec<f64> = path.iter().map(|p| p.0).collect();
            let more: Vec<f64> = path.iter().map(|p| p.0 + p.1).collect();
            let until = MINUTES * (path.len() as u32 - 1);
            let [low, high] = [&less, &more].map(|path| floors(path, MINUTES, &pod(start_up), 1, until));
            for slot in 0..path.len() as u32 {
                let at = |floors: &[ScheduledMinimum]| floors.iter().rev().find(|f| f.at <= MINUTES * slot).unwrap().replicas;
                prop_assert!(at(&high) >= at(&low));
            }
        }

        #[test]
        fn any_numbers_are_accepted(path in prop::collection::vec(any::<f64>(), 0..20), start_up in 0u64..5000) {
            floors(&path, MINUTES, &pod(start_up), 1, MINUTES * 10);
        }
    }
}
