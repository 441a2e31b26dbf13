//! Decides how long a verification may continue.

use super::progress::{self, RolloutProgress};
use crate::views::Workload;
use jiff::{SignedDuration, Timestamp};
use std::time::Duration;
use tokio::time::Instant;

/// What the verified rollouts still have to do. Both fields are sums over all workloads.
#[derive(Clone, Copy)]
pub struct RolloutWork {
    generation: i64,
    /// See [`progress::left`].
    left: i64,
}

impl RolloutWork {
    /// Returns `None` if none of the workloads has a rollout with a current status.
    pub fn of<'a>(workloads: impl IntoIterator<Item = &'a Workload>) -> Option<RolloutWork> {
        let rollouts = workloads.into_iter().filter_map(|workload| {
            Some(RolloutWork { generation: workload.metadata.generation?, left: progress::left(workload)? })
        });
        rollouts.reduce(|a, b| RolloutWork { generation: a.generation + b.generation, left: a.left + b.left })
    }
}

/// The deadline of a verification, which moves while rollouts make progress.
pub struct VerifyDeadline {
    pub until: Timestamp,
    /// True if verification may continue after the deadline while the cluster does not answer.
    may_wait: bool,
    /// How long verification may take without progress.
    timeout: SignedDuration,
    progress: RolloutProgress,
    /// True if this worker took over after the deadline and has not seen a rollout yet. The worker
    /// has no earlier state to compare with, so it assumes that the rollout has made progress.
    began_late: bool,
    /// When to stop waiting for the cluster. Set by the first unanswered check after the deadline.
    give_up_at: Option<Instant>,
}

impl VerifyDeadline {
    pub fn new(until: Timestamp, timeout: SignedDuration, may_wait: bool, now: Timestamp) -> VerifyDeadline {
        VerifyDeadline {
            until,
            may_wait,
            timeout,
            progress: RolloutProgress::default(),
            began_late: may_wait && now >= until,
            give_up_at: None,
        }
    }

    /// Moves the deadline after a check. While the fault of a drill is in place, `fault_since` is
    /// the time of the run's last change.
    pub fn update(&mut self, work: Option<RolloutWork>, fault_since: Option<Timestamp>, now: Timestamp) {
        let has_advanced = work.is_some_and(|work| {
            self.record_progress(work)
                || self.may_wait && now >= self.until && self.progress.record_recovery(work.left)
        });
        if let Some(since) = fault_since {
            // The fault of a drill never stays for longer than planned.
            self.until = self.until.min(since + self.timeout);
        } else if has_advanced {
            self.until = self.until.max(now + self.timeout);
        }
        if now < self.until {
            self.give_up_at = None;
        }
    }

    /// Returns true if the rollouts have advanced since the last check.
    fn record_progress(&mut self, work: RolloutWork) -> bool {
        let began_late = std::mem::take(&mut self.began_late);
        self.progress.record_remaining(work.generation, work.left) || began_late
    }

    /// Records an unanswered check after the deadline. Returns true until `cluster_timeout` has
    /// passed since the first such check.
    pub fn wait_for_cluster(&mut self, cluster_timeout: Duration, now: Instant) -> bool {
        now < *self.give_up_at.get_or_insert(now + cluster_timeout)
    }

    /// Shortens a pause so that it ends at the deadline. After the deadline, keeps the whole pause.
    pub fn limit_pause(&self, pause: Duration, now: Timestamp) -> Duration {
        Duration::try_from(now.duration_until(self.until)).map_or(pause, |left| pause.min(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Kind;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn deadline(until: i64, now: i64) -> VerifyDeadline {
        VerifyDeadline::new(at(until), SignedDuration::from_secs(60), true, at(now))
    }

    fn work(left: i64) -> RolloutWork {
        RolloutWork { generation: 2, left }
    }

    #[test]
    fn a_rollout_that_recovers_from_lost_pods_gets_more_time_twice() {
        // One check every 30 seconds. Returns the second at which time is up.
        let time_is_up = |lefts: &[i64]| {
            let mut deadline = deadline(60, 0);
            let mut checks = (0..).step_by(30).zip(lefts.iter().cycle()).take(100);
            let last = checks.find(|(now, left)| {
                deadline.update(Some(work(**left)), None, at(*now));
                at(*now) >= deadline.until
            });
            last.map(|(now, _)| now)
        };
        assert_eq!(time_is_up(&[1, 11, 8, 5, 2, 2, 2]), Some(180));
        assert_eq!(time_is_up(&[1, 11, 1, 1, 1]), Some(120), "all pods have returned");
        assert_eq!(time_is_up(&[1, 11, 11]), Some(60), "no pod has returned");
        assert_eq!(time_is_up(&[1, 3, 2]), Some(60), "a single pod may be flapping");
        assert_eq!(time_is_up(&[1, 9, 3, 9, 5, 9, 7, 20, 9]), Some(180));
    }

    #[test]
    fn progress_extends_the_deadline_unless_the_fault_of_a_drill_is_in_place() {
        let after_progress = |fault_since: Option<Timestamp>, until: i64| {
            let mut deadline = deadline(until, 0);
            deadline.update(Some(work(3)), None, at(40));
            deadline.update(Some(work(2)), fault_since, at(50));
            deadline.until
        };
        assert_eq!(after_progress(None, 60), at(110));
        assert_eq!(after_progress(Some(at(0)), 60), at(60));
        assert_eq!(
            after_progress(Some(at(0)), 100),
            at(60),
            "the undo of a repair has brought the fault back"
        );
    }

    #[test]
    fn a_worker_that_takes_over_after_the_deadline_extends_it_once_for_a_rollout() {
        let rollout = serde_json::json!({"metadata": {"generation": 2}, "status": {"observedGeneration": 2}});
        let rollout = Workload::of(Kind::Deployment, &rollout);
        let mut deadline = deadline(60, 90);
        let mut check = |seen: Option<&Workload>, now: i64| {
            deadline.update(RolloutWork::of(seen), None, at(now));
            deadline.until
        };
        assert_eq!(check(None, 90), at(60));
        assert_eq!(check(Some(&rollout), 100), at(160));
        assert_eq!(check(Some(&rollout), 170), at(160), "the rollout is stuck");
    }

    #[test]
    fn the_wait_for_the_cluster_starts_again_only_after_the_deadline_has_moved() {
        let (start, timeout) = (Instant::now(), Duration::from_secs(30));
        let mut deadline = deadline(60, 0);
        assert!(deadline.wait_for_cluster(timeout, start));
        deadline.update(Some(work(3)), None, at(90));
        assert!(!deadline.wait_for_cluster(timeout, start + timeout));
        deadline.update(Some(work(2)), None, at(100));
        assert!(deadline.wait_for_cluster(timeout, start + timeout));
    }
}
