//! Asks for the cause of an incident, for a few seconds only, because rules wait.

use super::{acquit_release, next_look, reports_harm};
use crate::Healer;
use crate::checks::CPU_AT_LIMIT;
use crate::turns::Work;
use crate::why::{Limits, Obstacle, Question, ReadRight, Sharing, Unread, ask};
use actions::health::latest_watch;
use diagnosis::{Alert, AlertSign, ObjectRef, Scope};
use jiff::Timestamp;
use ledger::{IncidentContext, Ledger};
use model::event::Event;
use model::incident::{Cause, Group, Handling, Incident};
use model::{Health, Target};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// How long Petrel looks for no causes in a cluster that has not answered. Otherwise each incident
/// of a storm would wait for that cluster.
const PAUSE: Duration = Duration::from_secs(15);

/// The cluster has not answered all calls in time, so Petrel concludes nothing.
pub(super) struct Unreadable;

pub(super) async fn find_cause(
    healer: &Healer,
    (incident, handling): (&Incident, &Handling),
    context: &IncidentContext,
    event: &Event,
    now: Timestamp,
) -> Result<Option<Cause>, Unreadable> {
    let group = &incident.group;
    let cluster = group.cluster().and_then(|name| healer.clusters.get(name).ok());
    let Some((cluster, subject)) = cluster.zip(subject_of(group, event)) else { return Ok(None) };
    let pause = healer.turns.of(Work::CausePause(cluster.name().into()));
    if pause.available_permits() == 0 {
        return Err(Unreadable);
    }
    let began = Instant::now();
    let (asked, ledger, scope) = (cluster.clone(), healer.ledger.clone(), Scope::Workload(subject.clone()));
    let alert = Some(alert_about(&ledger, &subject, event).await);
    // A read from the time of a run can show the fault that this run has repaired.
    let after = if context.has_recent_run { now } else { due_since(incident, handling, event, now) };
    let sharing = Some(Sharing { reads: healer.shared_reads.clone(), after });
    let limits = Limits { time: healer.cause_timeout, ..Limits::INCIDENT };
    // A task of its own has a whole stack, and a panic in one kind of fault stops no healing.
    let task = tokio::spawn(async move {
        let (cluster, ledger, rights) = (&asked, Some(&ledger), &|_: &str| ReadRight::Logs);
        Box::pin(ask(Question { cluster, ledger, sharing, scope, alert, now, limits, rights })).await
    });
    let mut report = match AbortOnDropHandle::new(task).await.map_err(|_| Unreadable)? {
        Ok(report) => report,
        // "Not found" and "forbidden" are answers.
        Err(error) if !error.is_unavailable() => return Ok(None),
        Err(_) => {
            if began.elapsed() >= limits.time
                && let Ok(permit) = pause.try_acquire_owned()
            {
                tokio::spawn(async move {
                    tokio::time::sleep(PAUSE).await;
                    drop(permit);
                });
            }
            return Err(Unreadable);
        }
    };
    if let Some(log) = &report.log {
        healer.evidence.offer(incident.id, log);
    }
    Box::pin(acquit_release(&cluster, &healer.ledger, event, &mut report)).await.map_err(|_| Unreadable)?;
    let cause = report.findings.into_iter().find_map(|finding| Cause::of(finding, &subject));
    // A callee that Petrel could not read would leave the blame to a harmless release. A failing
    // callee counts despite gaps, because a symptom gets no proposal.
    let is_gap =
        |one: &Unread| one.why == Obstacle::NoAnswer && !["logs", "metrics", "events"].contains(&&*one.what);
    let is_sure =
        !report.unread.iter().any(is_gap) || cause.as_ref().is_some_and(|cause| cause.word() == "service");
    if is_sure { Ok(cause) } else { Err(Unreadable) }
}

/// Returns since when the look is due. Earlier reads can lack what has made it necessary.
fn due_since(incident: &Incident, handling: &Handling, event: &Event, now: Timestamp) -> Timestamp {
    match &handling.diagnosis {
        None => incident.times.detected.max(event.started),
        Some(last) if last.is_outdated || last.alert != Some(event.fingerprint) => now,
        Some(_) => next_look(incident, handling),
    }
}

/// Returns the workload or the node that a diagnosis of an incident is about.
pub fn subject_of(group: &Group, event: &Event) -> Option<ObjectRef> {
    match group {
        Group::Node { node, .. } => Some(ObjectRef::node(node)),
        Group::Workload { namespace, workload, .. } => {
            // The pods of a CronJob belong to its runs.
            let run = event.subject.workload.as_ref().filter(|run| run.cron_job().as_ref() == Some(workload));
            let workload = run.unwrap_or(workload);
            let object = cluster::owner::object(namespace.as_deref(), &workload.kind, &workload.name)?;
            Some(ObjectRef::new(&object.kind, object.namespace.as_deref()?, &object.name))
        }
        Group::Object { .. } | Group::Name { .. } => None,
    }
}

/// Says what an alert, or else the verdict about the last release, shows about a workload.
pub async fn alert_about(ledger: &Ledger, subject: &ObjectRef, event: &Event) -> Alert {
    let sign = match event.name.as_str() {
        "KubeHpaMaxedOut" => AlertSign::ReplicaLimit,
        "CPUThrottlingHigh" | CPU_AT_LIMIT => AlertSign::CpuThrottled,
        "Evicted" => AlertSign::Evicted,
        _ if reports_harm(event) || is_judged_worse(ledger, subject, event).await => AlertSign::Harm,
        _ => AlertSign::Other,
    };
    Alert { workload: subject.clone(), began: event.started, sign, node: event.subject.node.clone() }
}

async fn is_judged_worse(ledger: &Ledger, workload: &ObjectRef, event: &Event) -> bool {
    let cluster = event.subject.cluster.as_deref().unwrap_or_default();
    let target = Target::new(cluster, Some(&workload.namespace), &workload.kind, &workload.name);
    let watch = latest_watch(ledger, &target).await.ok().flatten();
    watch.is_some_and(|watch| {
        watch.progress.verdicts.last().is_some_and(|last| matches!(last.health, Health::Worse { .. }))
    })
}
