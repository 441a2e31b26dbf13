//! The work queue of the controllers.

use super::Task;
use super::kubelet::Run;
use crate::object::text;
use crate::quantity;
use crate::store::{Change, Key, Place};
use clock::Clock;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// The requested cores, the requested bytes of memory and the number of pods on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Used {
    pub cpu: f64,
    pub memory: f64,
    pub pods: i64,
}

#[derive(Default)]
pub(crate) struct Work {
    /// The delay from [`crate::PracticeConfig::lag`].
    lag: Duration,
    clock: Clock,
    ready: VecDeque<Task>,
    queued: HashSet<Task>,
    timers: BTreeMap<(Instant, u64), (Task, bool)>,
    armed: HashMap<Task, (Instant, u64)>,
    count: u64,
    /// Number of timers for starting and stopping pods.
    moving: usize,
    /// Pods that do not fit on any node.
    waiting: BTreeSet<Place>,
    nodes: HashMap<String, Used>,
    /// The kubelet's state of each pod.
    pub runs: HashMap<Place, Run>,
    /// The keys of all events, oldest first.
    pub events: VecDeque<Key>,
    /// The replicas that each autoscaler recently recommended, with the times.
    pub recommendations: HashMap<Place, Vec<(Instant, i64)>>,
}

impl Work {
    pub fn new(lag: Duration, clock: Clock) -> Work {
        Work { lag, clock, ..Work::default() }
    }

    /// Queues a task after the delay [`crate::PracticeConfig::lag`].
    pub fn notice(&mut self, task: Task) {
        self.after(self.lag, task, true);
    }

    /// Queues a task, unless it is already queued.
    pub fn push(&mut self, task: Task) {
        if self.queued.insert(task.clone()) {
            self.ready.push_back(task);
        }
    }

    /// Queues a task after a delay, unless it is already due earlier. Set `moving` if
    /// [`crate::Practice::settled`] must wait for the task, for example while a pod starts or
    /// stops.
    pub fn after(&mut self, delay: Duration, task: Task, mut moving: bool) {
        if delay.is_zero() {
            return self.push(task);
        }
        let mut at = self.clock.instant() + delay;
        if let Some(armed) = self.armed.get(&task).copied() {
            // The task already has a timer. Keep only the earlier one.
            at = at.min(armed.0);
            moving |= self.timers.get(&armed).is_some_and(|(_, moving)| *moving);
            self.disarm(armed);
        }
        self.count += 1;
        self.moving += usize::from(moving);
        self.armed.insert(task.clone(), (at, self.count));
        self.timers.insert((at, self.count), (task, moving));
    }

    pub fn next(&mut self, now: Instant) -> Option<Task> {
        while let Some((&key, _)) = self.timers.first_key_value() {
            if key.0 > now {
                break;
            }
            if let Some(task) = self.disarm(key) {
                self.push(task);
            }
        }
        let task = self.ready.pop_front()?;
        self.queued.remove(&task);
        Some(task)
    }

    pub fn next_timer(&self) -> Option<Instant> {
        if !self.ready.is_empty() {
            return Some(self.clock.instant());
        }
        self.timers.first_key_value().map(|(key, _)| key.0)
    }

    /// Returns whether only crash loops, schedules and deadlines are left to wait for.
    pub fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.moving == 0
    }

    fn disarm(&mut self, key: (Instant, u64)) -> Option<Task> {
        let (task, moving) = self.timers.remove(&key)?;
        self.moving -= usize::from(moving);
        self.armed.remove(&task);
        Some(task)
    }

    pub fn wait_for_room(&mut self, place: &Place) {
        self.waiting.insert(place.clone());
    }

    pub fn retry_waiting_pods(&mut self) {
        for place in std::mem::take(&mut self.waiting) {
            self.push(Task::Schedule(place));
        }
    }

    pub fn used(&self, node: &str) -> Used {
        self.nodes.get(node).copied().unwrap_or_default()
    }

    /// Updates the resources in use on the node of a changed pod.
    pub fn count_pod(&mut self, change: &Change) {
        for (pod, sign) in [(&change.old, -1.0), (&change.new, 1.0)] {
            let Some(pod) = pod else { continue };
            let node = text(pod, &["spec", "nodeName"]);
            if node.is_empty() || matches!(text(pod, &["status", "phase"]), "Succeeded" | "Failed") {
                continue;
            }
            let (cpu, memory) = quantity::requests(pod);
            let used = self.nodes.entry(node.to_owned()).or_default();
            used.cpu += sign * cpu;
            used.memory += sign * memory;
            used.pods += sign as i64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn repeated_tasks_run_once_at_the_earliest_time() {
        let mut work = Work::default();
        work.push(Task::Sweep);
        work.push(Task::Sweep);
        assert_eq!(work.next(Instant::now()), Some(Task::Sweep));
        assert_eq!(work.next(Instant::now()), None);
        let node = Task::Node("a".into());
        work.after(Duration::from_secs(9), node.clone(), true);
        work.after(Duration::from_secs(2), node.clone(), true);
        work.after(Duration::from_secs(5), node.clone(), true);
        assert!(!work.is_idle());
        assert_eq!(work.next(Instant::now() + Duration::from_secs(3)), Some(node));
        assert!(work.is_idle());
        assert_eq!(work.next(Instant::now() + Duration::from_secs(60)), None);
    }
}
