//! The verdicts about the releases of a workload in its timeline.

use super::line::{MAX_ROWS_PER_SOURCE, TimelineLine};
use super::subject::{TimelineObject, TimelineSubject};
use crate::cards::Tone;
use actions::policy::Access;
use jiff::Timestamp;
use ledger::{Ledger, LedgerError};
use model::{Health, ReleaseVerdict};

pub(super) async fn read_verdicts(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let (Some(_), Some(TimelineObject { kind, name })) = (&subject.namespace, &subject.object) else {
        return Ok(Vec::new());
    };
    let target = subject.target(kind, name);
    let line = |ReleaseVerdict { at, release, health, .. }: ReleaseVerdict| TimelineLine {
        tone: match health {
            Health::NotWorse(_) => Tone::Good,
            Health::Worse { .. } | Health::Failing(_) => Tone::Bad,
            _ => Tone::Neutral,
        },
        object: Some(target.clone()),
        ..TimelineLine::new(
            at,
            format!("Verdict about {release}. {}", health.as_verdict()),
            Access::describe(&target).into(),
        )
    };
    let watches = ledger.inventory().watches(&target, MAX_ROWS_PER_SOURCE).await?;
    let verdicts = watches.into_iter().flat_map(|watch| watch.progress.verdicts);
    Ok(verdicts.filter(|verdict| verdict.at >= since).map(line).collect())
}
