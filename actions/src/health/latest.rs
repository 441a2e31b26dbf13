//! What the watches of a workload have found last.

use cluster::readiness::PresentRelease;
use jiff::Timestamp;
use ledger::{Ledger, LedgerError};
use model::{Occasion, Target, WORKLOADS, WorkloadWatch};
use serde_json::Value;
use text::duration::duration;

/// Number of watches among which Petrel looks for the latest one that says something.
const MAX_WATCHES: u32 = 10;

/// Returns the latest watch of a workload, apart from suspicions that came to nothing.
pub async fn latest_watch(ledger: &Ledger, workload: &Target) -> Result<Option<WorkloadWatch>, LedgerError> {
    let is_telling =
        |watch: &WorkloadWatch| watch.occasion != Occasion::Errors || !watch.progress.verdicts.is_empty();
    Ok(ledger.inventory().watches(workload, MAX_WATCHES).await?.into_iter().find(is_telling))
}

/// Describes the last verdict about the present release of a workload, if Petrel has watched it.
pub async fn last_seen(ledger: &Ledger, workload: &Target, object: &Value, now: Timestamp) -> Option<String> {
    WORKLOADS.contains(&workload.kind).then_some(())?;
    let watch = latest_watch(ledger, workload).await.ok()??;
    match watch.verdict_about(&PresentRelease::template_of(object)) {
        Some(verdict) => Some(format!(
            "{} ({} ago)",
            verdict.health.as_verdict(),
            duration(now.as_second() - verdict.at.as_second())
        )),
        None => watch.due_at.map(|_| match &watch.progress.rollout_fails {
            Some(why) => format!("The rollout fails: {why}"),
            None => "No verdict yet about the last change".into(),
        }),
    }
}
