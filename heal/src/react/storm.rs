//! Detects alert storms (G9), and tells people when one begins or ends. Decisions about incidents
//! do not depend on this worker, because each decision checks for a storm itself.

use super::notice::HealingNotice;
use crate::healer::Healer;
use jiff::Timestamp;
use ledger::{HealingEntry, Result, StormChange, StormState, Ticker, Wake};
use model::entry_kind;
use model::incident::StormTransition;
use serde_json::json;
use std::time::Duration;

/// How often to check whether an alert storm has ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two checks while incidents change.
const GATHER: Duration = Duration::from_secs(1);

/// Checks for alert storms until the process stops.
pub async fn work(healer: Healer) {
    let wakes = healer.ledger.subscribe();
    let mut ticker = Ticker::new(CHECK_INTERVAL, &healer.stop).following(&healer.ledger).woken_by(
        wakes,
        |wake| *wake == Wake::Incident,
        GATHER,
    );
    while ticker.next().await {
        let now = healer.now();
        let mut states = healer.ledger.incidents().storm_states(now).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check for alert storms; trying again");
            Vec::new()
        });
        // Only a change needs the lock of the cluster.
        states.retain(|(_, state)| state.storm.update(state.load, now).0 != state.storm);
        for (cluster, _) in states {
            if let Err(error) = check(&healer, &cluster, healer.now()).await {
                tracing::warn!(%error, cluster, "cannot check for an alert storm; trying again");
            }
        }
    }
}

async fn check(healer: &Healer, cluster: &str, now: Timestamp) -> Result<()> {
    let decide = |StormState { storm: before, load }| {
        let (storm, transition) = before.update(load, now);
        let (kind, notice) = match transition {
            StormTransition::None => {
                return (storm != before).then(|| StormChange { storm, entry: None, messages: Vec::new() });
            }
            StormTransition::Begins => {
                (entry_kind::STORM_BEGAN, HealingNotice::StormBegan { cluster: cluster.into() })
            }
            StormTransition::Ends => {
                (entry_kind::STORM_ENDED, HealingNotice::StormEnded { cluster: cluster.into() })
            }
        };
        let body = json!({ "cluster": cluster, "opened": load.opened, "arrivals": load.arrivals, "unhealthy": load.unhealthy });
        let entry = Some(HealingEntry { kind, actor: "petrel".into(), request: None, body });
        let message = |room| {
            (format!("storm:{cluster}:{transition:?}:{}:{room}", now.as_microsecond()), room, json!(notice))
        };
        Some(StormChange {
            storm,
            entry,
            messages: healer.rooms.of(Some(cluster)).into_iter().map(message).collect(),
        })
    };
    healer.ledger.incidents().change_storm(cluster, now, decide).await
}
