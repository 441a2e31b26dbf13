//! Detects alert storms (G9), and tells people when one begins or ends. Decisions about incidents
//! do not depend on this worker, because each decision checks for a storm itself.

use super::notice::HealingNotice;
use crate::healer::Healer;
use jiff::Timestamp;
use ledger::incident::StormTransition;
use ledger::{HealingEntry, Result, StormChange, StormState, Ticker, Wake, entry_kind};
use serde_json::json;
use std::time::Duration;

/// How often to check whether an alert storm has ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two checks while incidents change.
const GATHER: Duration = Duration::from_secs(1);

/// Checks for alert storms until the process stops.
pub async fn work(healer: Healer) {
    let wakes = healer.ledger.subscribe();
    let mut ticker =
        Ticker::new(CHECK_INTERVAL, &healer.stop).woken_by(wakes, |wake| *wake == Wake::Incident, GATHER);
    while ticker.next().await {
        let clusters = healer.ledger.unhealthy_clusters().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check for alert storms; trying again");
            Vec::new()
        });
        for cluster in clusters {
            if let Err(error) = check(&healer, &cluster, Timestamp::now()).await {
                tracing::warn!(%error, cluster, "cannot check for an alert storm; trying again");
            }
        }
    }
}

async fn check(healer: &Healer, cluster: &str, now: Timestamp) -> Result<()> {
    let turn = healer
        .ledger
        .change_storm(cluster, now, |StormState { storm, load }| {
            let (after, turn) = storm.update(load, now);
            let kind = match turn {
                StormTransition::None => None,
                StormTransition::Begins => Some(entry_kind::STORM_BEGAN),
                StormTransition::Ends => Some(entry_kind::STORM_ENDED),
            };
            let entry = kind.map(|kind| HealingEntry {
                kind,
                actor: "petrel".into(),
                request: None,
                body: json!({ "cluster": cluster, "open": load.unhealthy, "arrivals": load.arrivals }),
            });
            ((after != storm).then_some(StormChange { storm: after, entry }), turn)
        })
        .await?;
    let name = cluster.to_string();
    let notice = match turn {
        StormTransition::None => return Ok(()),
        StormTransition::Begins => HealingNotice::StormBegan { cluster: name },
        StormTransition::Ends => HealingNotice::StormEnded { cluster: name },
    };
    for room in healer.rooms.of(Some(cluster)) {
        let key = format!("storm:{cluster}:{turn:?}:{}:{room}", now.as_microsecond());
        healer.ledger.post(&key, &room, None, &json!(notice)).await?;
    }
    Ok(())
}
