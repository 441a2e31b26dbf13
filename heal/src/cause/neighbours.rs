//! Takes the blame from a release if workloads without one got the same alert at the same time.

use crate::why::Report;
use actions::health::latest_watch;
use cluster::{Cluster, ClusterError, owner};
use diagnosis::{ChangeKind, Evidence, Fault, Finding, ObjectRef, Scope};
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, Result};
use model::event::Event;
use model::incident::Alert;
use model::{Health, Target, WORKLOADS};
use std::collections::BTreeMap;
use std::time::Duration;

/// One trouble can reach its alerts in two evaluations of Prometheus.
const TOGETHER: SignedDuration = SignedDuration::from_secs(30);
/// A neighbour with a release in this time may have a problem of its own.
const SHORTLY_BEFORE: SignedDuration = SignedDuration::from_mins(30);
/// One other alert can be chance.
const ENOUGH: usize = 2;
const MAX_NEIGHBOURS: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(3);

/// Removes the release from the findings about the workload of `event`, if nothing but shared harm
/// speaks against it.
pub async fn acquit_release(
    cluster: &Cluster,
    ledger: &Ledger,
    event: &Event,
    report: &mut Report,
) -> Result<()> {
    let Scope::Workload(subject) = &report.scope else { return Ok(()) };
    if !report.findings.iter().any(|one| is_guess(one, subject))
        || is_judged_guilty(cluster, ledger, subject).await?
        || !is_shared(cluster, ledger, event, subject).await?
    {
        return Ok(());
    }
    report.findings.retain(|one| !(is_guess(one, subject) && matches!(one.fault, Fault::Release { .. })));
    for finding in report.findings.iter_mut().filter(|one| is_guess(one, subject)) {
        (finding.change, finding.fix) = (None, None);
    }
    Ok(())
}

/// Whether only the time connects the release with trouble that can come from outside.
fn is_guess(finding: &Finding, subject: &ObjectRef) -> bool {
    let change = finding.change.as_ref().filter(|change| change.object == *subject);
    change.is_some_and(|change| matches!(change.kind, ChangeKind::Release { .. }))
        && finding.fault.is_symptom()
        && !matches!(finding.fault, Fault::Crash { .. } | Fault::InitContainer { .. })
        && !finding.evidence.iter().any(|one| matches!(one, Evidence::OldPodsReady { .. }))
}

/// A verdict has already compared the workload with its neighbours.
async fn is_judged_guilty(cluster: &Cluster, ledger: &Ledger, subject: &ObjectRef) -> Result<bool> {
    let target = Target::new(cluster.name(), Some(&subject.namespace), &subject.kind, &subject.name);
    let verdict = latest_watch(ledger, &target).await?.and_then(|mut watch| watch.progress.verdicts.pop());
    Ok(verdict.is_some_and(|verdict| matches!(verdict.health, Health::Worse { stays: None, .. })))
}

async fn is_shared(cluster: &Cluster, ledger: &Ledger, event: &Event, subject: &ObjectRef) -> Result<bool> {
    let since = event.started.checked_sub(TOGETHER).unwrap_or(event.started);
    let alerts = ledger.incidents().alerts_named(cluster.name(), &event.name, since).await?;
    let mut others = BTreeMap::new();
    for alert in alerts.iter().filter(|alert| alert.since.duration_since(event.started).abs() <= TOGETHER) {
        others.extend(workload_of(alert).filter(|one| one != subject).map(|one| (one, alert.incident)));
    }
    if others.len() < ENOUGH {
        return Ok(false);
    }
    // The callers of a broken workload share its trouble, too.
    let ids = Vec::from_iter(others.values().flatten().copied());
    for (_, handling) in ledger.incidents().incidents_with(&ids).await? {
        if let Some(cause) = handling.cause().filter(|cause| cause.callee() == Some(subject)) {
            others.remove(&cause.subject);
        }
    }
    let mut asked = Vec::new();
    for other in others.keys().take(MAX_NEIGHBOURS) {
        asked.push(Box::pin(is_unreleased(cluster, other, event.started)));
    }
    Ok(join_all(asked).await.into_iter().filter(|is_unreleased| *is_unreleased).count() >= ENOUGH)
}

fn workload_of(alert: &Alert) -> Option<ObjectRef> {
    let workload = alert.subject.workload.as_ref().filter(|one| WORKLOADS.contains(&one.kind))?;
    Some(ObjectRef::new(&workload.kind, alert.subject.namespace.as_deref()?, &workload.name))
}

/// Whether a workload exists, and had no release shortly before its trouble `began`. A workload that
/// Petrel cannot read may be such a one, so it counts.
async fn is_unreleased(cluster: &Cluster, workload: &ObjectRef, began: Timestamp) -> bool {
    let Some(object) = owner::object(Some(&workload.namespace), &workload.kind, &workload.name) else {
        return false;
    };
    let revisions = async { cluster.workload(&object).await?.revisions(cluster).await };
    match tokio::time::timeout(TIMEOUT, revisions).await {
        Ok(Ok(revisions)) => {
            !matches!(&revisions[..], [_, .., last] if began.duration_since(last.created_at) <= SHORTLY_BEFORE)
        }
        Ok(Err(ClusterError::NotFound { .. })) => false,
        Ok(Err(_)) | Err(_) => true,
    }
}
