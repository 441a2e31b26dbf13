//! Checks that a workload has the right number of ready pods.

use super::Readiness::{Current, Failed, InProgress};
use super::{ChangeContext, Facts, Lack, Readiness, Unready, rollout};
use crate::objects::MAX_PODS;
use crate::views::{Pod, View, Workload};
use model::Kind;

pub(super) fn by_status(workload: &Workload, wanted: u32) -> Readiness {
    let status = &workload.status;
    // A Deployment keeps its surge pods while its rollout is paused or stuck.
    let has_surge = workload.kind.has_replica_sets() && workload.has_old_pods() && wanted > 0;
    let most = match has_surge {
        // A Rollout can run both revisions in full.
        true if workload.kind == Kind::Rollout => wanted.saturating_mul(2),
        true => wanted.saturating_add(workload.strategy.surge(wanted)),
        false => wanted,
    };
    if workload.replicas() != wanted {
        Failed(Unready::ScaledByOthers { found: workload.replicas(), expected: wanted })
    } else if !workload.is_observed() {
        InProgress(Unready::NotObserved)
    } else if status.replicas > most {
        InProgress(Unready::TooManyPods(status.replicas - most))
    } else {
        at_least(wanted, status.ready)
    }
}

/// Checks that an autoscaler has applied its bounds. Pods above the minimum need not be ready,
/// because the autoscaler can add them at any time.
pub(super) fn within(workload: &Workload, min: u32, max: u32) -> Readiness {
    if !(min..=max).contains(&workload.replicas()) {
        return InProgress(Unready::BoundsNotApplied);
    }
    match by_status(workload, workload.replicas()) {
        InProgress(Unready::PodsReady { ready, .. }) => at_least(min, ready),
        readiness => readiness,
    }
}

/// Corrects the result of [`by_status`]. The status of a StatefulSet looks complete if surplus pods
/// make up for missing ones, for example after a change of `ordinals`.
pub(super) fn by_pods(facts: &Facts, by_status: Readiness) -> Result<Readiness, Lack> {
    let set = facts.workload()?;
    let may_mislead = by_status == Current || set.status.replicas > set.replicas();
    if set.kind == Kind::StatefulSet && may_mislead { by_ordinals(facts, by_status) } else { Ok(by_status) }
}

/// Looks for surplus and missing pods of a StatefulSet. Returns `by_status` if there are none.
pub(super) fn by_ordinals(facts: &Facts, by_status: Readiness) -> Result<Readiness, Lack> {
    let set = facts.workload()?;
    let (wanted, start) = (set.replicas(), i64::from(set.first_ordinal));
    let is_member =
        |pod: &&Pod| pod.ordinal().is_some_and(|at| (start..start + i64::from(wanted)).contains(&at));
    let (members, others): (Vec<&Pod>, Vec<&Pod>) = facts.pods()?.iter().partition(is_member);
    // Lists omit a pod that has ended and waits for a finalizer, but the status counts it.
    let surplus = set.status.replicas.saturating_sub(wanted).max(others.len() as u32);
    // The list has at most `MAX_PODS` pods, so trust the status above that number.
    if surplus == 0 && (members.len() as u32 == wanted || wanted > MAX_PODS) {
        return Ok(by_status);
    }
    let ready = members.iter().filter(|pod| pod.is_ready()).count() as u32;
    Ok(at_least(wanted, ready).worse(InProgress(Unready::SurplusPods(surplus))))
}

/// Checks that a workload has all its pods again after one was deleted. Counts the pods, because a
/// deletion does not change the generation, so nothing would show that the status is outdated.
pub(super) fn replaced(facts: &Facts, change: &ChangeContext<'_>) -> Result<Readiness, Lack> {
    let workload = facts.workload()?;
    let count = match workload.kind {
        // During a rollout, the ReplicaSets include the surge pods.
        Kind::Deployment | Kind::Rollout => {
            let sets = facts.revisions()?.iter().fold(0, |sum, set| set.replicas.saturating_add(sum));
            workload.replicas().max(sets)
        }
        // A DaemonSet counts the pods on some nodes that are down as misscheduled.
        _ => workload.replicas() + workload.status.misscheduled,
    };
    if count > MAX_PODS {
        // The list of pods would be incomplete.
        return Ok(rollout::by_status(workload, None));
    }
    // These controllers replace a pod only after it is gone.
    let waits = workload.kind.waits_for_each_pod();
    let placed = facts.pods()?.iter().filter(|pod| !pod.is_terminating() || waits && change.excuses(pod));
    Ok(all_ready(placed, count, workload.min_ready_s, change))
}

/// Like [`replaced`], for a controller whose spec Petrel cannot interpret.
pub(super) fn owns_pods(pods: &[Pod], count: u32, change: &ChangeContext<'_>) -> Readiness {
    all_ready(pods.iter().filter(|pod| !pod.is_terminating()), count, 0, change)
}

/// Checks that none of `count` pods is missing, and that all are ready unless they are excused.
fn all_ready<'a>(
    pods: impl Iterator<Item = &'a Pod>,
    count: u32,
    min_ready_s: u32,
    change: &ChangeContext<'_>,
) -> Readiness {
    let (excused, others): (Vec<&Pod>, Vec<&Pod>) = pods.partition(|pod| change.excuses(pod));
    let wanted = count.saturating_sub(excused.len() as u32).max(others.len() as u32);
    at_least(wanted, others.iter().filter(|pod| pod.is_available(min_ready_s, change.now)).count() as u32)
}

fn at_least(wanted: u32, ready: u32) -> Readiness {
    Readiness::unless((ready < wanted).then_some(Unready::PodsReady { ready, wanted }))
}
