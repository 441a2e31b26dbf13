//! Checks that the containers of changed pods start, and keep running.

use super::Readiness::{Current, Failed, InProgress};
use super::{ChangeContext, ContainerProblem, Facts, Lack, Readiness, Unready, evaluate, stateful_set};
use crate::views::{Container, Pod, View};
use jiff::Timestamp;
use model::{Condition, Kind};
use std::collections::BTreeMap;
use std::time::Duration;

/// If a problem lasts this long, it is not temporary.
const STAYS: Duration = Duration::from_secs(2);
/// If a waiting container has this many restarts, its problem is not temporary.
const RESTARTS: u64 = 2;
/// How long the kubelet may retry an image pull. Registries often fail briefly, such as at a rate
/// limit.
const IMAGE_PULL_TIMEOUT: Duration = Duration::from_secs(60);

/// When a verification first saw each state of each container, since its start. The clock of a node
/// can be wrong, so Petrel also measures with its own.
#[derive(Default)]
pub struct Sightings(BTreeMap<(String, String, Sighted), Duration>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Sighted {
    Waiting(String),
    RunningAfterRestarts(u64),
}

impl Sightings {
    /// Returns how long ago this state was first seen.
    fn age(&mut self, pod: &str, container: &str, state: Sighted, elapsed: Duration) -> Duration {
        elapsed.saturating_sub(*self.0.entry((pod.into(), container.into(), state)).or_insert(elapsed))
    }
}

/// The check of the containers that a verification's conditions are about.
pub struct ContainerCheck<'a> {
    pub conditions: &'a [Condition],
    pub change: &'a ChangeContext<'a>,
    /// How long new containers must run.
    pub stable_for: Duration,
    /// True if all other conditions hold. Only then must the containers have run for `stable_for`.
    pub is_final: bool,
}

impl ContainerCheck<'_> {
    /// Returns `Current` for a condition that is not about containers.
    pub fn of(&self, condition: &Condition, facts: &Facts, seen: &mut Sightings) -> Result<Readiness, Lack> {
        let must_be_stable = self.is_final && !self.stable_for.is_zero();
        // The replacement of a deleted pod can have any revision.
        let is_new = |pod: &&Pod| !pod.is_terminating() && !self.change.excuses(pod);
        let pods = match condition {
            Condition::OwnsPods { .. } => facts.controlled_pods()?.iter().filter(is_new).collect(),
            Condition::NotCrashLooping { object }
                if evaluate(condition, facts.object()?, None) == Current =>
            {
                let pods = facts.pods()?;
                if self.conditions.contains(&Condition::PodReplaced { object: object.clone() }) {
                    pods.iter().filter(is_new).collect()
                } else if must_be_stable || pods.iter().any(Pod::in_trouble) {
                    of_newest_revision(facts)?
                } else {
                    Vec::new()
                }
            }
            _ => Vec::new(),
        };
        let containers = || pods.iter().flat_map(|pod| pod.containers());
        let starts = Readiness::worst(containers().map(|container| self.starts(container, seen)));
        // Evicted pods keep their ended containers for ever.
        let lasting =
            containers().filter(|one| must_be_stable && one.pod.is_running() && one.keeps_running());
        Ok(starts.worse(Readiness::worst(lasting.map(|container| self.keeps_running(container, seen)))))
    }

    /// A failed image pull must last for at least `stable_for`, because a slow volume or download
    /// can use up the time for retries.
    fn starts(&self, container: Container<'_>, seen: &mut Sightings) -> Readiness {
        let Some(reason) = container.trouble() else { return Current };
        let (pod, name) = (container.pod.name(), container.name());
        let lasted = seen.age(pod, name, Sighted::Waiting(reason.into()), self.change.elapsed);
        let pulled_for = self.since(pull_start(container)).unwrap_or_default().max(lasted);
        let may_retry =
            reason == "ImagePullBackOff" && (lasted < self.stable_for || pulled_for < IMAGE_PULL_TIMEOUT);
        let why = Unready::Container(ContainerProblem {
            pod: pod.into(),
            container: name.into(),
            reason: reason.into(),
            restarts: container.restarts(),
            last_exit_code: container.end().or(container.last_end()).map(|end| end.exit_code),
        });
        if !may_retry && (lasted >= STAYS || container.restarts() >= RESTARTS) {
            Failed(why)
        } else {
            InProgress(why)
        }
    }

    /// A container without a readiness probe is ready as soon as it starts, even if it crashes a
    /// moment later. For a container with a probe, `stable_for` applies only after a restart.
    fn keeps_running(&self, container: Container<'_>, seen: &mut Sightings) -> Readiness {
        let (pod, name, restarts) = (container.pod.name(), container.name(), container.restarts());
        if let Some(exit_code) = container.exit_code() {
            return InProgress(Unready::ContainerEnded {
                pod: pod.into(),
                container: name.into(),
                exit_code,
            });
        }
        let is_probed = restarts == 0 && container.spec().is_some_and(|spec| spec.readiness_probe.is_some());
        if is_probed || self.since(container.running_since()).is_none_or(|age| age >= self.stable_for) {
            return Current;
        }
        // Containers without restarts share one timer, so that new pods from an autoscaler cannot
        // prolong the wait forever.
        let owner = if restarts > 0 { pod } else { "" };
        let age = seen.age(owner, name, Sighted::RunningAfterRestarts(restarts), self.change.elapsed);
        let last_exit_code = container.last_end().map(|end| end.exit_code);
        let why = Unready::TooYoung { time: self.stable_for, restarts, last_exit_code };
        Readiness::unless((age < self.stable_for).then_some(why))
    }

    fn since(&self, time: Option<Timestamp>) -> Option<Duration> {
        Some(self.change.now.duration_since(time?).try_into().unwrap_or_default())
    }
}

/// Returns when the kubelet began to pull the image of a container: after the start of the pod, the
/// end of its init containers, and the container's last run.
fn pull_start(container: Container<'_>) -> Option<Timestamp> {
    let inits = container.pod.containers().filter(|other| other.is_init).map(Container::ended_at);
    let started = container.pod.status.start_time.as_ref().map(|time| time.0);
    inits.chain([started, container.last_ended_at()]).max().flatten()
}

/// Returns the pods that have the workload's current template, and none until they exist.
///
/// Petrel does not compare revision numbers, because controllers write them late. With the strategy
/// Recreate, a Deployment keeps the old number until the last old pod is gone.
pub(super) fn of_newest_revision(facts: &Facts) -> Result<Vec<&Pod>, Lack> {
    let workload = facts.workload()?;
    let mut pods: Vec<&Pod> = facts.pods()?.iter().filter(|pod| !pod.is_terminating()).collect();
    match workload.kind {
        _ if !workload.is_observed() => pods.clear(),
        Kind::Rollout => pods.retain(|pod| pod.template_hash() == workload.argo.current_hash.as_deref()),
        Kind::Deployment => {
            let sets = facts.revisions()?;
            let is_current = |uid: &str| sets.iter().any(|set| set.is_current && set.uid == uid);
            pods.retain(|pod| pod.controller().is_some_and(|owner| is_current(&owner.uid)));
        }
        Kind::StatefulSet => pods.retain(|pod| stateful_set::is_updated(workload, pod)),
        // The status of a DaemonSet does not name the newest revision. Take the revision from a pod
        // that has the DaemonSet's current template generation.
        Kind::DaemonSet => {
            let current = workload.annotation("deprecated.daemonset.template.generation");
            let current: Option<u64> = current.and_then(|number| number.parse().ok());
            let newest =
                pods.iter().copied().find(|pod| current.is_some() && pod.template_generation() == current);
            let revision = newest.and_then(Pod::revision);
            pods.retain(|pod| revision.is_some() && pod.revision() == revision);
        }
        _ => pods.clear(),
    }
    Ok(pods)
}
