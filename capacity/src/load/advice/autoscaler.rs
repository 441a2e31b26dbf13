//! Revises the requests that a target of the autoscaler is a percentage of, and advises that target.

use super::row::{Row, Rows};
use super::{MARGIN, SizeAdvice, TargetChange, is_worth_lowering, least_change, round_up};
use forecast::capacity::scaling::USUAL_TARGET;
use model::{Autoscaling, LoadSummary, Resource, UtilizationTarget};

/// Petrel keeps a CPU target in this range.
const GOOD_TARGETS: (u32, u32) = (60, 100);
const HIGHEST_NEW_TARGET: u32 = 90;

pub(super) fn follow(
    rows: &mut Rows<'_>,
    scaling: &Autoscaling,
    load: &LoadSummary,
    advice: &mut SizeAdvice,
) {
    let resource = rows.resource;
    let targets: Vec<&UtilizationTarget> =
        scaling.targets.iter().filter(|one| one.resource == resource).collect();
    for row in &mut rows.all {
        row.is_covered = targets.iter().any(|target| target.covers(&row.container.name));
    }
    // An HPA cannot compute a percentage while a container has no request.
    let requested: Option<f64> = covered(rows).map(|row| row.now.request).sum();
    let Some(requested) = requested.filter(|requested| *requested > 0.0) else { return };
    let [target] = targets.as_slice() else {
        for row in covered(rows).filter(|row| !row.is_killed()) {
            row.request = row.now.request;
        }
        return;
    };
    let percent = match resource {
        Resource::Memory => keep_memory_threshold(rows, requested, target.percent),
        Resource::Cpu => {
            let all_cores: f64 = rows.all.iter().map(|row| row.mean_cores).sum();
            let cores: f64 = covered(rows).map(|row| row.mean_cores).sum();
            let scaled =
                ScaledLoad { scaling, load, share: if all_cores > 0.0 { cores / all_cores } else { 1.0 } };
            // A standing plan moves the target every few minutes, and the target stays the plan's.
            let present = if scaling.is_planned { USUAL_TARGET } else { target.percent };
            let percent = scaled.advise(rows, requested, present);
            let before = scaled.mean_pods(requested * share_of(present));
            advice.pods_factor = scaled.mean_pods(settled(rows) * share_of(percent)) / before;
            if scaling.is_planned { target.percent } else { percent }
        }
    };
    if percent != target.percent {
        advice.targets.push(TargetChange { resource, from: target.percent, to: percent });
    }
}

/// Returns the target with which the autoscaler scales at the same memory usage as before.
fn keep_memory_threshold(rows: &mut Rows<'_>, requested: f64, percent: u32) -> u32 {
    let threshold = requested * share_of(percent);
    if in_percent(threshold, settled(rows)) > HIGHEST_NEW_TARGET {
        for row in covered(rows).filter(|row| row.request < row.now.request) {
            row.request = row.now.request;
        }
    }
    in_percent(threshold, settled(rows))
}

/// The load of the containers whose CPU usage decides the number of pods.
struct ScaledLoad<'a> {
    scaling: &'a Autoscaling,
    load: &'a LoadSummary,
    /// Their share of the workload's load.
    share: f64,
}

impl ScaledLoad<'_> {
    fn bounds(&self) -> (f64, f64) {
        let min = self.scaling.min.max(1);
        (min.into(), self.scaling.max.max(min).into())
    }

    /// Sets the requests, and returns the target. The autoscaler goes on adding pods at the same cores
    /// per pod, unless it rests at its minimum or is stuck at its maximum.
    fn advise(&self, rows: &mut Rows<'_>, requested: f64, percent: u32) -> u32 {
        let (min, max) = (self.load.lasting_pods(self.scaling.min.max(1)), self.bounds().1);
        let (busy, peak) = (self.load.busy_cores * self.share, self.load.peak_cores * self.share);
        let threshold = requested * share_of(percent);
        let is_stuck = busy / max > requested.max(threshold);
        let per_pod =
            if is_stuck { busy * MARGIN / max } else { threshold.min((busy * MARGIN / min).max(peak / max)) };
        let good = match percent {
            _ if percent < GOOD_TARGETS.0 => USUAL_TARGET,
            _ if percent > GOOD_TARGETS.1 => HIGHEST_NEW_TARGET,
            kept => kept,
        };
        let (mut fixed, mut own_cores, mut all_cores) = (0.0, 0.0, 0.0);
        for row in covered(rows) {
            all_cores += row.mean_cores;
            match row.load {
                Some(_) => own_cores += row.mean_cores,
                None => fixed += row.now.request.unwrap_or(0.0),
            }
        }
        // The containers share what the sidecars leave, but each gets at least what it uses.
        let for_own = (per_pod / share_of(good)).max(busy * MARGIN / max) - fixed;
        let per_core = if own_cores > 0.0 { (for_own / own_cores).max(per_pod / all_cores) } else { 0.0 };
        for row in covered(rows).filter(|row| row.load.is_some()) {
            row.request = Some(round_up(Resource::Cpu, per_core * row.mean_cores));
        }
        let asked: f64 = covered(rows).filter_map(|row| row.request).sum();
        let raises =
            (is_stuck || percent > GOOD_TARGETS.1) && asked - requested >= least_change(Resource::Cpu);
        let lowers = is_worth_lowering(Resource::Cpu, requested, settled(rows))
            && !covered(rows).any(|row| row.was_throttled());
        if !lowers && !raises {
            covered(rows).for_each(|row| row.request = row.now.request);
        }
        let wanted = settled(rows);
        // A higher limit or a rule can still have raised the requests.
        if !lowers && !raises || wanted == requested {
            return in_percent(threshold, wanted);
        }
        let same = in_percent(threshold.max(per_pod), wanted);
        // Requests that a constraint keeps low need a higher target, or the autoscaler adds pods.
        let least = (100.0 * threshold.min(per_pod) / wanted) as u32;
        if same.saturating_add(2) >= good { good.max(least) } else { same }
    }

    /// Returns the mean number of pods of an autoscaler that keeps each at `threshold` cores.
    fn mean_pods(&self, threshold: f64) -> f64 {
        let (min, max) = self.bounds();
        let pods =
            self.load.spread.iter().map(|cores| (cores * self.share / threshold).ceil().clamp(min, max));
        (pods.sum::<f64>() / self.load.spread.len().max(1) as f64).max(min)
    }
}

fn covered<'r, 'a>(rows: &'r mut Rows<'a>) -> impl Iterator<Item = &'r mut Row<'a>> {
    rows.all.iter_mut().filter(|row| row.is_covered)
}

/// Returns the sum of the covered requests, as the constraints allow them.
fn settled(rows: &mut Rows<'_>) -> f64 {
    rows.settle();
    covered(rows).filter_map(|row| row.to.request).sum()
}

fn share_of(percent: u32) -> f64 {
    f64::from(percent) / 100.0
}

fn in_percent(part: f64, whole: f64) -> u32 {
    (100.0 * part / whole).round().max(1.0) as u32
}
