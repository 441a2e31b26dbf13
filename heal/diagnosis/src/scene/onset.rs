//! Finds when the trouble of a workload began. An alert comes minutes later, and a pod's status keeps
//! only its last crash.

use super::pod::{BETWEEN_CRASHES, CRASH_FORGOTTEN};
use super::{PodExt, Run, Workload};
use crate::snapshot::Event;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;

/// Kubernetes cuts its times to seconds.
const ROUNDING: SignedDuration = SignedDuration::from_secs(2);

impl Workload<'_> {
    /// Returns when its problem began, as far as anything shows that.
    pub fn began(&self) -> Timestamp {
        self.alert_began().or(self.trouble_since()).unwrap_or(self.now())
    }

    /// Returns since when the first of its pods has probably been unready or failing.
    pub fn trouble_since(&self) -> Option<Timestamp> {
        let troubled = self.pods.iter().filter(|pod| !pod.is_ready() || self.is_troubled(pod));
        troubled.filter_map(|pod| self.first_crash(pod).or(pod.trouble_since(self.now()))).min()
    }

    /// Whether a pod that is still in trouble shows that it already was before this moment.
    pub fn had_failed_before(&self, moment: Timestamp) -> bool {
        let is_troubled = |pod: &&&Pod| self.is_troubled(pod) || self.keeps_waiting(pod);
        let pods = self.pods.iter().filter(is_troubled).filter(|pod| pod.node().is_some());
        let of_pods = pods
            .flat_map(|pod| [self.first_crash(pod), pod.readiness_changed_at().filter(|_| !pod.is_ready())]);
        let of_runs = self.failing_runs().flat_map(|run| {
            let restarted_at = repeated_run(run).and_then(|length| run.ended_at()?.checked_sub(length).ok());
            [restarted_at.or(run.ended_at()), has_crashed_by(run)]
        });
        of_pods.chain(of_runs).flatten().any(|at| moment.duration_since(at) > ROUNDING)
    }

    /// The kubelet first backs off after the second crash.
    fn first_crash(&self, pod: &Pod) -> Option<Timestamp> {
        let backed_off_at = *self.back_offs.get(&pod.id())?;
        let second_run = pod.runs().filter(|run| run.is_failing(self.now())).map(repeated_run).max()?;
        backed_off_at.checked_sub(second_run.unwrap_or_default()).ok().max(pod.created_at())
    }
}

/// Returns when the kubelet began to delay the restarts of a pod. It also adds to the event of an
/// earlier crash loop, whose count is then too small for its age.
pub(super) fn back_off<'a>(events: impl Iterator<Item = &'a Event>) -> Option<Timestamp> {
    let is_one_loop = |event: &&Event| {
        event.last.duration_since(event.first).as_secs_f64()
            <= event.count as f64 * BETWEEN_CRASHES.as_secs_f64()
    };
    let restarts = events.filter(|event| event.message.starts_with("Back-off restarting"));
    restarts.filter(is_one_loop).map(|event| event.first).min()
}

/// Returns the length of the last run, if that followed a crash and was short.
fn repeated_run(run: Run<'_>) -> Option<SignedDuration> {
    run.last_duration().filter(|length| run.status.restart_count >= 2 && *length < CRASH_FORGOTTEN)
}

/// Returns a time by which a container had first crashed, if runs like the last one and the kubelet's
/// pauses between them fill the whole life of the pod.
fn has_crashed_by(run: Run<'_>) -> Option<Timestamp> {
    const START: f64 = 30.0;
    let (created, length) = (run.pod.created_at()?, run.last_duration()?.as_secs_f64());
    let ends = run.status.restart_count.min(10_000) + i32::from(run.running_since().is_none());
    // The first restart comes at once. Then the pause doubles from 10 s to 5 minutes.
    let pauses: f64 = (0..ends - 2).map(|restart| (10.0 * 2_f64.powi(restart)).min(300.0)).sum();
    let expected = f64::from(ends) * length + pauses;
    let life = run.ended_at()?.duration_since(created).as_secs_f64();
    let first = created.checked_add(SignedDuration::try_from_secs_f64(length + START).ok()?).ok()?;
    (ends >= 2 && (0.5 * expected..=1.25 * expected + START).contains(&life)).then_some(first)
}
