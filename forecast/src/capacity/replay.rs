//! Simulates a HorizontalPodAutoscaler with the algorithm in the Kubernetes documentation:
//! <https://kubernetes.io/docs/tasks/run-application/horizontal-pod-autoscale/>.

use super::path::Path;
use super::pod::Replica;
use ndarray::ArrayView1;
use std::collections::VecDeque;
use std::time::Duration;

/// How often the autoscaler's controller runs (`--horizontal-pod-autoscaler-sync-period`).
pub const SYNC: Duration = Duration::from_secs(15);
/// The age of the CPU usage that the controller sees, in seconds.
/// The usage is scraped every 15 s and averaged over 15 s.
const METRIC_AGE_S: u64 = 30;
/// The controller does not scale if usage and target differ by less
/// than this fraction (`--horizontal-pod-autoscaler-tolerance`).
pub(super) const TOLERANCE: f64 = 0.1;

/// The settings of a HorizontalPodAutoscaler that affect its decisions.
#[derive(Debug, Clone, PartialEq)]
pub struct Autoscaler {
    pub min: u32,
    pub max: u32,
    /// The target utilisation, in percent of the resource request.
    pub target: u32,
    /// How fast the autoscaler may add pods.
    pub up: ScalingRules,
    /// How fast the autoscaler may remove pods.
    pub down: ScalingRules,
}

/// The settings `behavior.scaleUp` or `behavior.scaleDown` of a HorizontalPodAutoscaler.
#[derive(Debug, Clone, PartialEq)]
pub struct ScalingRules {
    /// The stabilization window. The most conservative recommendation of this period applies.
    pub window: Duration,
    /// Limits for the change within a period. `select` decides which of them applies.
    pub policies: Vec<ScalingPolicy>,
    pub select: Select,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScalingPolicy {
    pub change: ScalingAmount,
    pub period: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScalingAmount {
    Pods(u32),
    /// A percentage of the replicas at the beginning of the period.
    Percent(u32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Select {
    /// The policy that allows the largest change applies.
    Max,
    /// The policy that allows the smallest change applies.
    Min,
    /// The autoscaler does not scale in this direction.
    Disabled,
}

impl Autoscaler {
    /// Creates an autoscaler with the default scaling behaviour of Kubernetes.
    pub fn new(min: u32, max: u32, target: u32) -> Self {
        Autoscaler { min, max, target, up: ScalingRules::up(), down: ScalingRules::down() }
    }
}

impl ScalingRules {
    /// Returns the default rules for adding pods: no stabilization window,
    /// and at most 100 % or 4 pods per 15 s, whichever is more.
    pub fn up() -> Self {
        let policy = |change| ScalingPolicy { change, period: Duration::from_secs(15) };
        ScalingRules {
            window: Duration::ZERO,
            policies: vec![policy(ScalingAmount::Percent(100)), policy(ScalingAmount::Pods(4))],
            select: Select::Max,
        }
    }

    /// Returns the default rules for removing pods:
    /// a stabilization window of five minutes, and no other limit.
    pub fn down() -> Self {
        let policy = ScalingPolicy { change: ScalingAmount::Percent(100), period: Duration::from_secs(15) };
        ScalingRules { window: Duration::from_secs(300), policies: vec![policy], select: Select::Max }
    }

    /// Returns the replica limit that the scaling policies set: the maximum if `up`, otherwise the
    /// minimum. `same` contains the earlier changes in this direction, `other` those in the
    /// opposite direction.
    fn limit(&self, current: u32, now: u64, same: &RecentChanges, other: &RecentChanges, up: bool) -> u32 {
        let allowed = self.policies.iter().map(|policy| {
            let changed = |history: &RecentChanges| history.within(now, policy.period) as f64;
            let sign = if up { 1.0 } else { -1.0 };
            let start = (f64::from(current) + sign * (changed(other) - changed(same))).max(0.0);
            let end = match policy.change {
                ScalingAmount::Pods(pods) => start + sign * f64::from(pods),
                // The controller rounds up when it adds pods, and down when it removes pods.
                ScalingAmount::Percent(share) if up => (start * (1.0 + f64::from(share) / 100.0)).ceil(),
                ScalingAmount::Percent(share) => start * (1.0 - f64::from(share) / 100.0),
            };
            end.max(0.0) as u32
        });
        match (self.select, up) {
            (Select::Disabled, _) => current,
            (Select::Max, true) | (Select::Min, false) => allowed.max().unwrap_or(current),
            (Select::Min, true) | (Select::Max, false) => allowed.min().unwrap_or(current),
        }
    }
}

/// The recent changes in one direction as `(second, pods)`, newest last.
#[derive(Debug, Default)]
struct RecentChanges(VecDeque<(u64, u32)>);

impl RecentChanges {
    /// The longest period of a policy that the Kubernetes API allows, in seconds.
    const LONGEST_S: u64 = 1800;

    fn push(&mut self, now: u64, pods: u32) {
        self.0.push_back((now, pods));
        while self.0.front().is_some_and(|&(at, _)| at + Self::LONGEST_S < now) {
            self.0.pop_front();
        }
    }

    fn within(&self, now: u64, period: Duration) -> u64 {
        let recent = self.0.iter().rev().take_while(|&&(at, _)| at + period.as_secs() > now);
        recent.map(|&(_, pods)| u64::from(pods)).sum()
    }
}

/// The recommendations that can still become the lowest or the highest of a stabilization window,
/// as `(second, replicas)`, newest last.
#[derive(Debug, Default)]
pub(super) struct WindowExtreme(VecDeque<(u64, u32)>);

impl WindowExtreme {
    /// Adds a recommendation, and returns the one of the window that `pick` prefers.
    pub fn push(&mut self, now: u64, replicas: u32, window: Duration, pick: impl Fn(u32, u32) -> u32) -> u32 {
        while self.0.back().is_some_and(|&(_, earlier)| pick(earlier, replicas) == replicas) {
            self.0.pop_back();
        }
        self.0.push_back((now, replicas));
        while self.0.front().is_some_and(|&(at, _)| at + window.as_secs() < now) {
            self.0.pop_front();
        }
        self.0.front().map_or(replicas, |&(_, extreme)| extreme)
    }
}

struct Controller {
    spec: Autoscaler,
    lowest: WindowExtreme,
    highest: WindowExtreme,
    ups: RecentChanges,
    downs: RecentChanges,
}

impl Controller {
    fn new(spec: &Autoscaler) -> Self {
        Controller {
            spec: spec.clone(),
            lowest: WindowExtreme::default(),
            highest: WindowExtreme::default(),
            ups: RecentChanges::default(),
            downs: RecentChanges::default(),
        }
    }

    /// Runs the controller once, and returns the new number of replicas.
    /// `utilisation` is the mean over the ready pods, as a fraction of the request.
    /// If it is NaN, only the minimum and the maximum change the number.
    fn sync(&mut self, now: u64, current: u32, ready: u32, utilisation: f64, floor: u32) -> u32 {
        let (min, max) = (self.spec.min.max(floor).min(self.spec.max), self.spec.max);
        let raw = recommend(current, ready, utilisation / (f64::from(self.spec.target) / 100.0));
        let stable = self.stabilise(now, current, raw);
        let wanted = if stable > current {
            stable.min(self.spec.up.limit(current, now, &self.ups, &self.downs, true).max(current))
        } else if stable < current {
            stable.max(self.spec.down.limit(current, now, &self.downs, &self.ups, false).min(current))
        } else {
            current
        };
        // The autoscaler's minimum and maximum apply immediately. Policies do not slow them down.
        let wanted = wanted.clamp(min.min(max), max);
        match wanted.cmp(&current) {
            std::cmp::Ordering::Greater => self.ups.push(now, wanted - current),
            std::cmp::Ordering::Less => self.downs.push(now, current - wanted),
            std::cmp::Ordering::Equal => {}
        }
        wanted
    }

    /// Applies the stabilization windows: the lowest recent recommendation limits scaling up,
    /// and the highest limits scaling down.
    fn stabilise(&mut self, now: u64, current: u32, raw: u32) -> u32 {
        let least = self.lowest.push(now, raw, self.spec.up.window, u32::min);
        let most = self.highest.push(now, raw, self.spec.down.window, u32::max);
        current.max(least).min(most)
    }
}

/// Returns `ceil(replicas * ratio)`. When scaling up, pods that are not ready count as idle.
fn recommend(current: u32, ready: u32, ratio: f64) -> u32 {
    if ready == 0 || !ratio.is_finite() {
        return current;
    }
    let ceil = |count: f64| {
        if count < f64::from(u32::MAX) { (count * (1.0 - 1e-12)).ceil() as u32 } else { u32::MAX }
    };
    if (ratio - 1.0).abs() <= TOLERANCE {
        return current;
    }
    let starting = current.saturating_sub(ready);
    if starting == 0 || ratio < 1.0 {
        return ceil(f64::from(ready) * ratio).min(if ratio < 1.0 { current } else { u32::MAX });
    }
    let cautious = ratio * f64::from(ready) / f64::from(current);
    if cautious <= 1.0 + TOLERANCE { current } else { ceil(f64::from(current) * cautious).max(current) }
}

/// A minimum number of replicas that applies from a point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScheduledMinimum {
    /// The time since the start of the simulation.
    pub at: Duration,
    pub replicas: u32,
}

/// The outcome of a simulation. Its replicas are pods or nodes.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ReplayOutcome {
    pub hours: f64,
    /// The cost: the size of all replicas multiplied by their running time, such as core hours.
    /// It includes replicas that are not ready yet.
    pub requested: f64,
    /// The share of the requested resources that was not used.
    pub slack: f64,
    /// Minutes in which the load exceeded the size of the ready replicas.
    pub under_minutes: f64,
    /// The missing capacity, summed over the time of the shortages, for example in core hours.
    pub missing: f64,
    /// The requested capacity that was not used, summed over the time with a known load.
    pub idle: f64,
    /// The load, summed over the time in which it is known.
    pub demand: f64,
    /// How often the number of replicas changed.
    pub events: u32,
    pub peak: u32,
}

/// Simulates an autoscaler that starts with `replicas` ready pods. The values of `load` have a
/// regular step. In a gap, the autoscaler keeps its pods, and they count as neither idle nor short.
/// `floors` must be sorted by time.
pub fn replay<'a>(
    load: impl Into<ArrayView1<'a, f64>>,
    step: Duration,
    pod: &Replica,
    spec: &Autoscaler,
    floors: &[ScheduledMinimum],
    replicas: u32,
) -> ReplayOutcome {
    let (mut floors, mut floor) = (floors.iter().peekable(), 0);
    simulate(load.into(), step, pod, spec, replicas, |now, _, _| {
        while let Some(due) = floors.next_if(|floor| floor.at.as_secs() <= now) {
            floor = due.replicas;
        }
        floor
    })
}

/// Like [`replay`], but calls `adjust` with the second of each run of the controller and the ready
/// pods. `adjust` can change the autoscaler, and returns the scheduled minimum.
pub(super) fn simulate(
    load: ArrayView1<'_, f64>,
    step: Duration,
    pod: &Replica,
    spec: &Autoscaler,
    replicas: u32,
    mut adjust: impl FnMut(u64, u32, &mut Autoscaler) -> u32,
) -> ReplayOutcome {
    let load = load.mapv(|v| if v.is_finite() { v.clamp(0.0, 1e100) } else { f64::NAN });
    let path = Path::new(load.view(), step);
    let sync = SYNC.as_secs();
    let length = step.as_secs().max(1).saturating_mul(load.len().saturating_sub(1) as u64);
    let mut fleet = Fleet::new(replicas.max(1));
    let mut controller = Controller::new(spec);
    let mut seen: VecDeque<f64> = VecDeque::new();
    let mut outcome = ReplayOutcome::default();
    let (mut used, mut under_s) = (0.0, 0u64);
    let hours = sync as f64 / 3600.0;
    for now in (0..length).step_by(sync as usize) {
        fleet.age(now);
        let floor = adjust(now, fleet.ready, &mut controller.spec);
        let load = path.at(now as f64);
        let ready = f64::from(fleet.ready);
        let each =
            if fleet.ready == 0 { 0.0 } else { (load / ready + pod.idle).min(pod.request * pod.burst) };
        seen.push_back(if load.is_nan() { f64::NAN } else { each / pod.request });
        let measured =
            if seen.len() as u64 > METRIC_AGE_S / sync { seen.pop_front() } else { seen.front().copied() };
        let (all, missing) = (f64::from(fleet.all()), load - ready * pod.carries(1.0));
        outcome.requested += all * pod.request * hours;
        if !load.is_nan() {
            let busy = each.min(pod.request) * ready;
            used += busy * hours;
            outcome.idle += (all * pod.request - busy) * hours;
            outcome.demand += load * hours;
        }
        if missing > 1e-9 * load {
            under_s += sync;
            outcome.missing += missing * hours;
        }
        outcome.peak = outcome.peak.max(fleet.all());
        let wanted = controller.sync(now, fleet.all(), fleet.ready, measured.unwrap_or(0.0), floor);
        outcome.events += u32::from(wanted != fleet.all());
        fleet.resize(wanted, now + pod.start_up.as_secs());
    }
    outcome.hours = length as f64 / 3600.0;
    outcome.under_minutes = under_s as f64 / 60.0;
    outcome.slack = if outcome.idle > 0.0 { outcome.idle / (outcome.idle + used) } else { 0.0 };
    outcome
}

/// The pods of a workload, or the nodes of a pool.
pub(super) struct Fleet {
    pub ready: u32,
    /// The pods that are starting, as `(second in which they are ready, pods)`, oldest first.
    starting: VecDeque<(u64, u32)>,
}

impl Fleet {
    pub fn new(ready: u32) -> Self {
        Fleet { ready, starting: VecDeque::new() }
    }

    pub fn all(&self) -> u32 {
        self.ready + self.starting.iter().map(|&(_, pods)| pods).sum::<u32>()
    }

    pub fn age(&mut self, now: u64) {
        while let Some(&(_, pods)) = self.starting.front().filter(|&&(at, _)| at <= now) {
            self.ready += pods;
            self.starting.pop_front();
        }
    }

    /// Changes the number of pods.
    /// Like a ReplicaSet, it first removes pods that are not ready, newest first.
    pub fn resize(&mut self, wanted: u32, ready_at: u64) {
        let all = self.all();
        if wanted > all {
            self.starting.push_back((ready_at, wanted - all));
        }
        let mut surplus = all.saturating_sub(wanted);
        while surplus > 0 {
            let Some((_, pods)) = self.starting.back_mut() else { break };
            let taken = surplus.min(*pods);
            *pods -= taken;
            surplus -= taken;
            if *pods == 0 {
                self.starting.pop_back();
            }
        }
        self.ready -= surplus;
    }
}

#[cfg(test)]
#[path = "replay_tests.rs"]
mod tests;
