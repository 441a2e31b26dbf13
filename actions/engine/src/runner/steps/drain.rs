//! Drains nodes: evicts their pods, as disruption budgets allow, until none is left.

use crate::runner::access::retry::yield_to_better_connection;
use crate::runner::attempt::Attempt;
use crate::runner::lease::{Backoff, Result};
use crate::runner::permit::permits::Sending;
use crate::runner::records::effect::{Evictions, has_evicted};
use crate::runner::records::failure::Failure;
use crate::runner::records::history::History;
use crate::runner::records::result::StepResult;
use actions::catalogue::lost_in_drain;
use cluster::views::{Listing, Node, OfKind, Pod, View};
use cluster::{Cluster, ClusterError, ListMemory, Permit};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use model::{Note, ObjectRef, Phase, Step, StepState};
use std::collections::BTreeSet;
use std::time::Duration;
use text::secret::HIDDEN;

/// Maximum number of evictions at the same time.
/// The API server makes sure that all together respect the disruption budgets.
const AT_ONCE: usize = 8;
/// Maximum number of pods that may arrive during a drain. The scheduler may notice a cordon late,
/// but a controller that sets `nodeName` replaces evicted pods for ever.
const MAX_ARRIVALS: usize = 3;
/// Maximum number of pending pods to read after a drain.
const MAX_PENDING: u32 = 5_000;

#[derive(Clone, Copy)]
pub(crate) struct DrainStep<'a> {
    pub nodes: &'a [ObjectRef],
    pub force: bool,
    /// After this time, the drain counts the remaining pods but evicts none.
    pub until: Timestamp,
    /// When an earlier worker began this drain.
    pub interrupted_since: Option<Timestamp>,
}

/// The result of one round of evictions.
enum Round {
    /// The number of remaining pods, and the pods whose budgets have refused their eviction.
    Evicted { left: u32, refused: Vec<Refused> },
    /// An eviction has failed for this reason, and a retry may help.
    Delayed(String),
    /// The drain must not continue, for this reason.
    Blocked(Failure),
}

/// A pod, and the message of the API server, which names the budget.
type Refused = (ObjectRef, String);

/// What this worker has learned in the earlier rounds of a drain.
#[derive(Default)]
struct DrainHistory {
    /// The uids of the pods of the first round.
    first: Option<BTreeSet<String>>,
    /// The uids of later pods that do not tolerate the cordon.
    arrivals: BTreeSet<String>,
    evictions: Evictions,
}

/// Drains nodes.
/// A drain can be repeated after a crash, because it evicts only the pods that are left.
pub(crate) async fn drain(
    attempt: &mut Attempt<'_>,
    cluster: &Cluster,
    index: u32,
    step: DrainStep<'_>,
) -> Result<(StepResult, Evictions)> {
    let evictions = if attempt.journal.record(Phase::Act, index).is_some_and(has_evicted) {
        Evictions::Confirmed
    } else if attempt.claim.steps.iter().any(|old| (old.phase, old.index) == (Phase::Act, index)) {
        Evictions::Possible
    } else {
        Evictions::None
    };
    let mut history = DrainHistory { evictions, ..DrainHistory::default() };
    let result = evict_in_rounds(attempt, cluster, index, step, &mut history).await?;
    if history.evictions == Evictions::Confirmed {
        attempt.journal.note_eviction(index);
    }
    Ok((result, history.evictions))
}

/// Until a pod is evicted, each round checks whether the run may still make a change (G2).
async fn evict_in_rounds(
    attempt: &Attempt<'_>,
    cluster: &Cluster,
    index: u32,
    step: DrainStep<'_>,
    history: &mut DrainHistory,
) -> Result<StepResult> {
    let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));
    let (mut shown, until) = (String::new(), step.until);
    let earlier_steps = &attempt.plan().steps[..index as usize];
    let follows_approval = earlier_steps.iter().any(|step| matches!(step, Step::Approve { .. }));
    let must_stop = || attempt.lease.ensure_active().is_err() || attempt.lease.cancelled().is_some();
    let is_outage = |error: &ClusterError| attempt.access.outages.is_part_of_outage(error);
    loop {
        let had_evicted = history.evictions == Evictions::Confirmed;
        let sending = if had_evicted { Sending::Eviction } else { Sending::FirstEviction };
        let checked = attempt.permits.check(attempt.history(), Phase::Act, sending).await?;
        let obstacle = checked.as_ref().err().cloned();
        let permit = checked.ok().filter(|_| attempt.lease.now() < until);
        let found = match schedulable(cluster, step.nodes, &must_stop).await {
            Ok(None) => evict(cluster, step, history, permit.as_ref(), &must_stop, &is_outage).await,
            // Fail if a node is no longer cordoned. Evicted pods could return to it, and the
            // drain would never end.
            Ok(Some(node)) => Ok(Round::Blocked(Failure::Uncordoned { node })),
            Err(error) => Err(error),
        };
        attempt.lease.ensure_active()?;
        if let Some(by) = attempt.lease.cancelled() {
            return Ok(StepResult::Cancelled(by));
        }
        let is_first_eviction = !had_evicted && history.evictions == Evictions::Confirmed;
        // Store it only if the next worker would otherwise repeat the checks.
        if is_first_eviction && (!attempt.history().has_changed() || follows_approval) {
            attempt.journal.store_first_eviction(index).await?;
        }
        let is_empty = matches!(found, Ok(Round::Evicted { left: 0, .. }));
        let may_have_evicted = history.evictions != Evictions::None;
        match obstacle.map(|veto| Failure::DrainVetoed { veto, status: shown.clone(), may_have_evicted }) {
            _ if is_empty && history.evictions == Evictions::Possible => {
                return attempt.permits.result_without_proof(attempt.history(), index).await;
            }
            _ if is_empty => return Ok(StepResult::Done),
            Some(why) if !may_have_evicted => return Ok(StepResult::NotSent(why)),
            Some(why) => return Ok(StepResult::Failed(why)),
            None => {}
        }
        let line = match found {
            Ok(Round::Evicted { left, refused }) => {
                let may_name = attempt.runner.policy.current().allows_all_queries();
                let first = refused.iter().min().filter(|_| may_name).map(blocked_pod);
                in_words(left, refused.len() as u32) + &first.unwrap_or_default()
            }
            Ok(Round::Delayed(why)) => why,
            Ok(Round::Blocked(why)) => return Ok(StepResult::Failed(why)),
            Err(error) if is_outage(&error) => {
                Box::pin(yield_to_better_connection(&attempt.access)).await?;
                error.to_string()
            }
            Err(error) => return Ok(StepResult::Failed(Failure::reported(error))),
        };
        if attempt.lease.now() >= until {
            // Prefer the status of the last round that tried to evict. It says why pods remain.
            let line = match &attempt.claim.run.progress {
                _ if permit.is_some() => line,
                _ if !shown.is_empty() => shown,
                Some(earlier) if step.interrupted_since.is_some() && *earlier != line => {
                    format!("{line}. The last status before an interruption was: {earlier}")
                }
                _ => line,
            };
            return Ok(StepResult::Failed(Failure::TimeIsUp { status: line }));
        }
        if line != shown {
            let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
            attempt.lease.write(|| ledger.runs().store_progress(fence, line.as_str(), until)).await?;
            shown = line;
        }
        attempt.lease.pause(backoff.next()).await?;
    }
}

/// Counts the pods that were created since this run began to drain, and that fit on no node.
/// Returns no names, because readers of the request may not see all namespaces (G13).
pub(crate) async fn pending_after_drain(cluster: &Cluster, history: History<'_>) -> Option<String> {
    let drains = history.records.iter().filter(|record| {
        record.state == StepState::Done
            && matches!(history.plan.step(record.phase, record.index), Some(Step::Drain { .. }))
    });
    let began = drains.map(|record| record.intended_at).min()?;
    let listing = Listing { fields: Some("status.phase=Pending"), ..Listing::default() };
    let Ok(pods) = cluster.views::<Pod>(listing.at_most(MAX_PENDING)).await else {
        return Some("the new pods, which Petrel cannot read".into());
    };
    let pending = pods.items.iter().filter(|pod| is_created_since(pod, began) && pod.is_unschedulable());
    let pending = match pending.count() {
        0 => return None,
        1 => "1 new pod in the cluster, which is Pending because no node can take it".to_string(),
        count => {
            format!("{count} new pods in the cluster, which are Pending because no node can take them")
        }
    };
    Some(format!("{pending}. Add a node, or uncordon one"))
}

/// Returns the name of the first node that accepts new pods.
/// Stops early if `must_stop` returns true.
async fn schedulable(
    cluster: &Cluster,
    nodes: &[ObjectRef],
    must_stop: &(dyn Fn() -> bool + Sync),
) -> Result<Option<String>, ClusterError> {
    for node in nodes {
        if must_stop() {
            break;
        }
        match cluster.view::<Node>(node).await {
            Ok(seen) if !seen.is_cordoned() => return Ok(Some(node.name.clone())),
            Ok(_) | Err(ClusterError::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Evicts as many pods as the disruption budgets allow now. Stops early if `must_stop` returns
/// true. Without a permit, only counts the pods.
///
/// Pods that tolerate a cordon come back after an eviction. So the drain evicts them only if the
/// first round has found them.
async fn evict(
    cluster: &Cluster,
    step: DrainStep<'_>,
    history: &mut DrainHistory,
    permit: Option<&Permit>,
    must_stop: &(dyn Fn() -> bool + Sync),
    is_outage: &(dyn Fn(&ClusterError) -> bool + Sync),
) -> Result<Round, ClusterError> {
    let uid = |pod: &Pod| pod.uid().unwrap_or_default().to_string();
    let (mut pods, memory) = (Vec::new(), ListMemory::default());
    for node in step.nodes {
        if must_stop() {
            break;
        }
        pods.extend(Pod::to_move(cluster, &node.name, &memory).await?);
    }
    let has_returned = |pod: &Pod| step.interrupted_since.is_some_and(|at| is_created_since(pod, at));
    let first_pods =
        history.first.get_or_insert_with(|| pods.iter().filter(|pod| !has_returned(pod)).map(uid).collect());
    pods.retain(|pod| first_pods.contains(&uid(pod)) || !pod.tolerates_cordon());
    history.arrivals.extend(pods.iter().map(uid).filter(|uid| !first_pods.contains(uid)));
    if history.arrivals.len() > MAX_ARRIVALS {
        return Ok(Round::Blocked(Failure::PodsKeepArriving));
    }
    let (left, mut refused, mut trouble) = (pods.len() as u32, Vec::new(), None);
    pods.retain(|pod| permit.is_some() && !pod.is_terminating());
    // Pods with `emptyDir` data or without a controller can arrive between plan and cordon.
    let lost = lost_in_drain(&pods);
    if !step.force && !lost.is_empty() {
        return Ok(Round::Blocked(Failure::NeedsForce { lost: Note::lines(&lost) }));
    }
    let pods: Vec<ObjectRef> = pods.iter().map(Pod::reference).collect();
    let evictions = stream::iter(pods).map(|pod| async move {
        match permit.filter(|_| !must_stop()) {
            Some(permit) => (Some(cluster.evict(permit, &pod).await), pod),
            None => (None, pod),
        }
    });
    let mut evictions = evictions.buffer_unordered(AT_ONCE);
    while let Some((evicted, pod)) = evictions.next().await {
        let Some(evicted) = evicted else { continue };
        history.evictions = history.evictions.max(match evicted {
            Ok(()) => Evictions::Confirmed,
            Err(ClusterError::Unreachable { .. }) => Evictions::Possible,
            Err(_) => Evictions::None,
        });
        match evicted {
            // `NotFound` and `Conflict` count as success: the pod is gone, or a new pod has its
            // name.
            Ok(()) | Err(ClusterError::NotFound { .. } | ClusterError::Conflict { .. }) => {}
            // Kubernetes deletes the pod together with its namespace.
            // `kubectl drain` waits, too.
            Err(ClusterError::Terminating { .. }) => {}
            Err(ClusterError::Budget { message }) => refused.push((pod, message)),
            // Continue with other pods.
            // For example, the API server cannot evict a pod with two budgets.
            Err(error) if is_outage(&error) => trouble = Some(without_names(&error, &pod)),
            Err(error) => return Ok(Round::Blocked(Failure::Reported(without_names(&error, &pod)))),
        }
    }
    Ok(trouble.map_or(Round::Evicted { left, refused }, Round::Delayed))
}

/// Returns the error of an eviction without the name and the namespace of its pod (G13).
fn without_names(error: &ClusterError, pod: &ObjectRef) -> String {
    tracing::debug!(%error, namespace = pod.namespace, pod = pod.name, "cannot evict a pod");
    let (name, namespace) = (&pod.name, pod.namespace.as_deref().unwrap_or_default());
    let quoted = |text: &str| format!("\"{text}\"");
    let text = error.to_string().replace(&format!("Pod {name}"), "a pod");
    text.replace(&quoted(name), HIDDEN).replace(&quoted(namespace), HIDDEN)
}

/// Creation times have a resolution of one second, so the same second counts as later.
fn is_created_since(pod: &Pod, since: Timestamp) -> bool {
    pod.created_at().is_some_and(|at| at.as_second() >= since.as_second())
}

/// Names a pod that waits, with its budget. Only for readers who may see all namespaces (G13).
fn blocked_pod((pod, why): &Refused) -> String {
    format!(", such as that of {}/{}: {why}", pod.namespace.as_deref().unwrap_or_default(), pod.name)
}

/// Returns the progress: `3 pods remain; disruption budgets do not allow 2 evictions now`.
/// Names no total, because a worker that takes over does not know how many pods have moved.
fn in_words(left: u32, refused: u32) -> String {
    let refused = match refused {
        0 => String::new(),
        1 => "; disruption budgets do not allow 1 eviction now".into(),
        _ => format!("; disruption budgets do not allow {refused} evictions now"),
    };
    if left == 1 { format!("1 pod remains{refused}") } else { format!("{left} pods remain{refused}") }
}

#[cfg(test)]
mod tests {
    use super::in_words;

    #[test]
    fn people_read_how_many_pods_remain_and_why() {
        assert_eq!(in_words(1, 0), "1 pod remains");
        let found = in_words(3, 2);
        assert_eq!(found, "3 pods remain; disruption budgets do not allow 2 evictions now");
    }
}
