//! Receives logs, metrics and traces from programs and collectors that use OpenTelemetry.
//!
//! Petrel does not store the received data. It applies log rules to log records and failed spans,
//! and converts metrics to events if a rule refers to them.

mod lines;
mod logs;
mod message;
mod metrics;
mod parts;
mod reader;
mod resource;

pub use lines::Records;
pub use message::{Encoding, OtlpMessage, RejectedRecords, Signal, answer, refusal};
pub use reader::{Intakes, LogReader, NewLines};

use super::IntakeContext;
use crate::healer::Healer;
use jiff::{SignedDuration, Timestamp};
use ledger::{LedgerError, Ticker};
use std::time::Duration;
use text::compute::run_cpu_bound;

/// How often to check whether findings have ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Missing data ends no finding this soon after an outage. Metrics usually arrive every minute.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(2);

/// Applies the rules to a message, and stores their findings.
/// `id` identifies the message, and is the same if the sender repeats it.
pub async fn receive(
    healer: &Healer,
    intake: &str,
    logs: &mut LogReader,
    message: OtlpMessage,
    id: u64,
    context: IntakeContext<'_>,
) -> Result<RejectedRecords, LedgerError> {
    if message.signal == Signal::Metrics {
        return metrics::receive(healer, intake, message, context).await;
    }
    let parts = message.groups.iter().flat_map(|group| group.records.iter().chain([&group.resource]));
    let records = run_cpu_bound(parts.map(|part| part.len()).sum(), || Records::read(message, context));
    logs::read(healer, intake, logs, records, id, context.received).await
}

/// Ends findings and alerts when no more data arrives. Runs until the process stops.
/// Several replicas can do this at the same time.
pub async fn work(healer: Healer) {
    let mut ticker = Ticker::new(CHECK_INTERVAL, &healer.stop).following(&healer.ledger);
    while ticker.next().await {
        if let Err(error) = settle(&healer, healer.now()).await {
            tracing::warn!(%error, "cannot close expired findings from OpenTelemetry data; trying again");
        }
    }
}

/// Ends findings whose problem has not occurred again.
pub async fn settle(healer: &Healer, now: Timestamp) -> Result<(), LedgerError> {
    if healer.ledger.replicas().recovery().await?.within(GRACE_PERIOD, now).is_some() {
        return Ok(());
    }
    for (intake, logs) in healer.ledger.signals().idle_logs(now - logs::RESTS).await? {
        let logs = logs.into_iter().map(|log| (log, Vec::new())).collect();
        let records = Records { logs, ..Records::default() };
        logs::read(healer, &intake, &mut *healer.otlp.lock_reader(&intake).await, records, 0, now).await?;
    }
    metrics::end_silent(healer, now).await
}
