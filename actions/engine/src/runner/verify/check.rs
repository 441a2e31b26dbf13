//! Checks all conditions of a verification once. [`Readiness`] decides; this module adds what only
//! the run knows: its own writes, and the changes of others.

use super::end::WatchEnd;
use super::interference::{halted, in_manifests};
use super::unblock;
use crate::runner::attempt::Attempt;
use crate::runner::formulas::live;
use crate::runner::lease::Result;
use crate::runner::records::footprints::Footprints;
use crate::runner::records::interference::Interference;
use cluster::objects::{RolloutControls, with_patched_container_only};
use cluster::readiness::{
    ChangeContext, ContainerCheck, Facts, ReadFailure, Readiness, RolloutWork, Sightings, Unready, evaluate,
    subject_of,
};
use jiff::Timestamp;
use model::{Condition, ObjectRef, Step};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Minimum time between two listings of the pods during a rollout. Pod problems that last less than
/// this do not matter.
const PODS_EVERY: Duration = Duration::from_secs(2);

/// The result of checking all conditions once.
pub struct CheckResult {
    /// How the watch ends if it ends now.
    pub end: WatchEnd,
    /// How reads have failed, also those that `end` does not name.
    pub failures: Vec<ReadFailure>,
    /// True if the fault of a drill is in place.
    pub has_fault: bool,
    /// `None` if no rollout has reported an up-to-date status.
    pub work: Option<RolloutWork>,
}

/// Checks the conditions of one verification, and remembers what later checks need.
pub struct Verifier<'a> {
    attempt: &'a Attempt<'a>,
    conditions: &'a [Condition],
    sightings: Sightings,
    /// The controls of each workload when this worker first read it.
    first_controls: BTreeMap<ObjectRef, RolloutControls>,
    /// When the pods were last listed, since the start of verification.
    pods_listed_at: Duration,
}

impl<'a> Verifier<'a> {
    pub fn new(attempt: &'a Attempt<'a>, conditions: &'a [Condition]) -> Verifier<'a> {
        let (sightings, first_controls, pods_listed_at) = Default::default();
        Verifier { attempt, conditions, sightings, first_controls, pods_listed_at }
    }

    /// `elapsed` is the time since the start of verification.
    pub async fn check(&mut self, elapsed: Duration) -> Result<CheckResult> {
        let attempt = self.attempt;
        let is_thorough = elapsed >= self.pods_listed_at + PODS_EVERY;
        // Both lists have the order of the conditions, which decides whose problem Petrel reports.
        let (mut objects, mut found) = (Vec::new(), Vec::new());
        for condition in self.conditions {
            found.push(match subject_of(condition) {
                Some(object) => {
                    let change = ChangeContext {
                        elapsed,
                        is_thorough,
                        ..context(attempt.footprints(), attempt.lease.now(), object)
                    };
                    Box::pin(readiness(attempt, condition, facts_about(&mut objects, object), &change))
                        .await?
                }
                None => {
                    live::check_conditions(&attempt.access.cluster, std::slice::from_ref(condition), false)
                        .await
                }
            });
        }
        for (object, seen) in existing(&objects) {
            attempt.access.with_known(object, |known| known.seen = Some(seen.clone()));
            if let Some(controls) = RolloutControls::of(seen) {
                self.first_controls.entry(object.clone()).or_insert(controls);
            }
        }
        let fault = self.conditions.iter().rposition(|one| matches!(one, Condition::Changed { .. }));
        let has_fault = fault.is_some_and(|index| matches!(found[index], Readiness::InProgress(_)));
        let all_hold = |found: &[Readiness]| found.iter().all(|one| *one == Readiness::Current);
        let is_final = all_hold(&found);
        let mut interference =
            existing(&objects).find_map(|(object, seen)| self.interference(object, seen, is_final));
        if interference.is_none() && (is_final || is_thorough) {
            found.extend(Box::pin(self.check_containers(&mut objects, is_final, elapsed)).await);
        }
        if interference.is_none() && all_hold(&found) && attempt.access.is_lasting() {
            match Box::pin(in_manifests(&attempt.access, attempt.footprints())).await {
                Ok(changed) => interference = changed,
                Err(error) => found.push(Readiness::Unknown(Unready::unreadable(None, &error))),
            }
        }
        let failures = found.iter().filter_map(|one| match one.reason()? {
            Unready::Unreadable { failure, .. } => Some(*failure),
            _ => None,
        });
        let tool =
            existing(&objects).find_map(|(object, seen)| attempt.footprints().reverted_by(object, seen));
        Ok(CheckResult {
            failures: failures.collect(),
            end: match (tool, interference) {
                (Some(tool), _) => WatchEnd::Reverted(tool),
                (None, Some(interference)) => WatchEnd::Interfered(interference),
                (None, None) => WatchEnd::Checked(Readiness::worst(found)),
            },
            has_fault,
            work: RolloutWork::of(objects.iter().filter_map(|facts| facts.workload().ok())),
        })
    }

    async fn check_containers(
        &mut self,
        objects: &mut Vec<Facts>,
        is_final: bool,
        elapsed: Duration,
    ) -> Vec<Readiness> {
        self.pods_listed_at = elapsed;
        let (attempt, conditions, mut found) = (self.attempt, self.conditions, Vec::new());
        for condition in conditions {
            let Some(object) = subject_of(condition) else { continue };
            let change =
                &ChangeContext { elapsed, ..context(attempt.footprints(), attempt.lease.now(), object) };
            let check =
                ContainerCheck { conditions, change, stable_for: attempt.runner.config.stable_for, is_final };
            let decide = |facts: &Facts| check.of(condition, facts, &mut self.sightings);
            found.push(facts_about(objects, object).readiness(&attempt.access.cluster, decide).await);
        }
        found
    }

    /// A halted rollout counts only once its conditions hold, because somebody may resume it.
    fn interference(&self, object: &ObjectRef, seen: &Value, is_final: bool) -> Option<Interference> {
        let footprints = self.attempt.footprints();
        if let Some(fields) = footprints.overwritten(object, seen) {
            return Some(Interference::of(object, &fields));
        }
        let is_rollout = self.conditions.contains(&Condition::RolloutComplete { object: object.clone() });
        halted(footprints, object, seen, self.first_controls.get(object).copied())
            .filter(|_| is_final && is_rollout)
    }
}

/// Returns what the run knows about its change of an object.
fn context<'a>(footprints: Footprints<'a>, now: Timestamp, object: &ObjectRef) -> ChangeContext<'a> {
    let blast = &footprints.history.plan.blast;
    ChangeContext {
        now,
        changed_at: footprints.history.last_change_of(object).or(footprints.history.last_change()),
        written: footprints.history.last_writes(object, footprints.is_undoing, now),
        unready_pods: &blast.unready_pods,
        unready_nodes: &blast.unready_nodes,
        ..ChangeContext::default()
    }
}

async fn readiness(
    attempt: &Attempt<'_>,
    condition: &Condition,
    facts: &mut Facts,
    change: &ChangeContext<'_>,
) -> Result<Readiness> {
    let found =
        facts.readiness(&attempt.access.cluster, |facts| Readiness::of(condition, facts, change)).await;
    let Ok(seen) = facts.object() else { return Ok(found) };
    Ok(match (condition, found) {
        _ if !attempt.access.is_undoing && attempt.footprints().is_deleted_reader(&facts.reference, seen) => {
            Readiness::Current
        }
        (Condition::Changed { .. }, found) => {
            // Another container can have the same value as the patched one, such as an 8Mi limit.
            let narrowed = match (attempt.plan().steps.first(), seen) {
                (Some(Step::Patch { body, .. }), Some(seen)) => with_patched_container_only(seen, body),
                _ => None,
            };
            narrowed.map_or(found, |narrowed| evaluate(condition, Some(&narrowed), None))
        }
        (Condition::ScalingActive { .. }, found) => {
            attempt.access.has_skipped_scaling_check.fetch_or(facts.lacks_metrics_api(), Relaxed);
            found
        }
        (Condition::RolloutComplete { .. }, Readiness::InProgress(why)) if change.is_thorough => {
            unblock::unblock(attempt, facts, change, why).await?
        }
        (_, found) => found,
    })
}

fn facts_about<'a>(objects: &'a mut Vec<Facts>, object: &ObjectRef) -> &'a mut Facts {
    let index = objects.iter().position(|facts| facts.reference == *object).unwrap_or(objects.len());
    if index == objects.len() {
        objects.push(Facts::about(object.clone()));
    }
    &mut objects[index]
}

fn existing(objects: &[Facts]) -> impl Iterator<Item = (&ObjectRef, &Value)> {
    objects.iter().filter_map(|facts| Some((&facts.reference, facts.existing()?)))
}
