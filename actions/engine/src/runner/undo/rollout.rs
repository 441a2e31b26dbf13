//! Waits for the rollouts that an undo has started, and names their problems.

use crate::runner::attempt::Attempt;
use crate::runner::lease::Result;
use crate::runner::records::journal::Journal;
use crate::runner::release::history::is_uninstall;
use crate::runner::verify::end::{OnCancel, WatchEnd};
use crate::runner::verify::watch::watch;
use crate::runner::worker::Runner;
use cluster::gitops;
use cluster::readiness::{Readiness, object_of};
use futures::future::try_join_all;
use jiff::{SignedDuration, Timestamp};
use model::outcome::UndoObstacle;
use model::{Condition, Kind, ObjectRef, Phase, Plan, Step, WORKLOADS, action_name};
use serde_json::Value;
use std::sync::atomic::Ordering::Relaxed;
use text::json::items;

/// How long to wait until a resumed GitOps tool has synced.
const SYNC_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);
/// How long to wait for restored workloads if the undo has already failed, or is overdue.
const SHORT_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Returns the problems of the restored workloads whose rollouts do not complete. The watch
/// also deletes the pods that block StatefulSets and DaemonSets, which Kubernetes would keep.
pub(crate) async fn watch_each_workload(
    attempt: &Attempt<'_>,
    on_cancel: OnCancel,
    done: &[Step],
    until: Timestamp,
) -> Result<Vec<UndoObstacle>> {
    if attempt.access.has_lost_cluster.load(Relaxed) {
        return Ok(Vec::new());
    }
    let conditions = rollout_conditions(attempt.plan(), done);
    // Watch each workload separately, because the first failed condition ends a watch.
    let mut watches = Vec::new();
    for own in conditions.chunk_by(|one, next| object_of(one) == object_of(next)) {
        if let Some(object) = object_of(&own[0]) {
            watches.push(async move {
                let problem = problem_of(attempt.runner, watch(attempt, own, until, on_cancel).await?).await;
                let object = format!("{} {}", object.kind, object.name);
                Ok(problem.map(|problem| UndoObstacle::Unverified { object, problem }))
            });
        }
    }
    let problems: Result<Vec<Option<UndoObstacle>>> = try_join_all(watches).await;
    Ok(problems?.into_iter().flatten().collect())
}

/// Waits for the rollouts that the undo steps have started. Returns the problem, if any.
pub(crate) async fn watch_undo_rollouts(
    attempt: &Attempt<'_>,
    on_cancel: OnCancel,
    done: &[Step],
) -> Result<Option<String>> {
    // Wait for the sync, but ignore its result, because some applications are never in sync.
    let resumed: Vec<Condition> = done.iter().filter_map(gitops::sync_condition).collect();
    if !resumed.is_empty() {
        watch(attempt, &resumed, attempt.lease.now() + SYNC_TIMEOUT, OnCancel::Continue).await?;
    }
    let conditions = rollout_conditions(attempt.plan(), done);
    let outcome = watch(attempt, &conditions, undo_deadline(&attempt.journal), on_cancel).await?;
    // One failing workload has ended the watch, but the others may still be blocked.
    let has_several = conditions.windows(2).any(|pair| object_of(&pair[0]) != object_of(&pair[1]));
    if has_several && matches!(&outcome, WatchEnd::Checked(last) if *last != Readiness::Current) {
        let problems = Box::pin(watch_each_workload(
            attempt,
            on_cancel,
            done,
            short_deadline(attempt.plan(), attempt.lease.now()),
        ))
        .await?;
        if !problems.is_empty() {
            return Ok(Some(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")));
        }
    }
    Ok(problem_of(attempt.runner, outcome).await)
}

/// Returns the deadline for the rollouts of the undo. A worker that takes over the undo keeps
/// the earlier deadline, but gets enough time to delete pods that block a rollout.
pub(crate) fn undo_deadline(journal: &Journal<'_>) -> Timestamp {
    let (run, timeout) = (&journal.claim.run, journal.claim.plan.verification_timeout());
    let steps = journal.history().records.iter().filter(|record| record.phase == Phase::Undo);
    match steps.filter_map(|record| record.ended_at).max().filter(|_| run.phase == Phase::Undo) {
        // Progress can have moved the stored deadline.
        Some(undone_at) => (undone_at + timeout)
            .max(run.undo_until.unwrap_or(undone_at))
            .max(short_deadline(&journal.claim.plan, journal.lease.now())),
        None => journal.lease.now() + timeout,
    }
}

pub(crate) fn short_deadline(plan: &Plan, now: Timestamp) -> Timestamp {
    now + plan.verification_timeout().min(SHORT_TIMEOUT)
}

async fn problem_of(runner: &Runner, outcome: WatchEnd) -> Option<String> {
    match outcome {
        WatchEnd::Checked(Readiness::Current) => None,
        WatchEnd::Reverted(tool) => Some(format!("{tool} has overwritten the undo")),
        WatchEnd::Cancelled(by) => Some(runner.name_of(&by).await + " stopped the check of the rollout"),
        end => Some(end.to_string()),
    }
}

/// Returns the conditions that verify an undo: each restored workload completes its rollout and
/// does not crash. A workload that already crashed before the change never meets them.
fn rollout_conditions(plan: &Plan, undone: &[Step]) -> Vec<Condition> {
    // `prepare` checks no pods in either direction. Among many workloads, one often
    // fails for its own reasons.
    if plan.action == action_name::PREPARE {
        return Vec::new();
    }
    let verified = plan.verify.conditions.iter().filter_map(|condition| match condition {
        Condition::RolloutComplete { object } => Some(object),
        _ => None,
    });
    let mut conditions = Vec::new();
    for step in undone {
        let restored: Vec<&ObjectRef> = match step {
            Step::Patch { object, body, .. } if WORKLOADS.contains(&object.kind) && writes_spec(body) => {
                // The Rollout that takes its template from this object has the pods.
                let is_holder =
                    object.kind == Kind::Deployment && !verified.clone().any(|one| one.is_same(object));
                let stays = |other: &ObjectRef| !plan.steps.iter().any(|step| step.creates(other));
                let rollouts =
                    verified.clone().filter(|other| is_holder && other.kind == Kind::Rollout && stays(other));
                std::iter::once(object).chain(rollouts).collect()
            }
            Step::Helm { deletes, command, .. } if !is_uninstall(command) => verified
                .clone()
                .filter(|object| !deletes.iter().any(|deleted| deleted.is_same(object)))
                .collect(),
            _ => continue,
        };
        for object in restored {
            conditions.push(Condition::RolloutComplete { object: object.clone() });
            conditions.push(Condition::NotCrashLooping { object: object.clone() });
            // The controller keeps surplus pods for good if several of them are not ready.
            if object.kind == Kind::StatefulSet && may_remove_pods(step) {
                conditions.push(Condition::NoSurplusPods { object: object.clone() });
            }
        }
    }
    conditions
}

/// Returns true if a patch writes the `spec`. Other patches start no rollout.
fn writes_spec(patch: &Value) -> bool {
    let touches =
        |operation: &Value| operation["path"].as_str().is_some_and(|path| path.starts_with("/spec"));
    patch.get("spec").is_some() || items(patch).any(touches)
}

fn may_remove_pods(step: &Step) -> bool {
    let Step::Patch { body, .. } = step else { return true };
    [cluster::views::Replicas::POINTER, "/spec/ordinals"].into_iter().any(|field| {
        let touches = |operation: &Value| {
            operation["path"].as_str().is_some_and(|path| path.starts_with(field) || path == "/spec")
        };
        body.pointer(field).is_some() || items(body).any(touches)
    })
}
