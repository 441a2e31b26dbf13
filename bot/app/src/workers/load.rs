//! Records the load of each cluster that has a Prometheus, in one replica.

use crate::App;
use capacity::recorder::LoadRecorder;
use ledger::Ticker;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The time between two looks at a cluster grows from the first to the second value. Short pauses
/// after the start let the history appear as soon as the inventory is complete.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(1));
/// The pause between two older periods, which leaves Prometheus time for other queries.
const BACKFILL_PAUSE: Duration = Duration::from_secs(5);

pub async fn work(app: App) {
    let work = |_| async {
        app.stop.run_until_cancelled(record(&app)).await;
    };
    app.ledger.replicas().alone("load history", &app.worker, app.stop.cancelled(), work).await;
}

async fn record(app: &App) {
    let (mut ticker, began) = (Ticker::new(PAUSES.0, &app.stop).following(&app.ledger), Instant::now());
    let mut recorders: HashMap<String, (LoadRecorder, Instant)> = HashMap::new();
    while ticker.next().await {
        for cluster in app.clusters.all().to_vec() {
            let new = || (LoadRecorder::default(), began);
            let (recorder, due) = recorders.entry(cluster.name().into()).or_insert_with(new);
            if cluster.prometheus().is_err() || Instant::now() < *due {
                continue;
            }
            let usual = (began.elapsed() / 4).clamp(PAUSES.0, PAUSES.1);
            let pause = match Box::pin(recorder.turn(&app.ledger, &cluster, app.now())).await {
                Ok(true) => BACKFILL_PAUSE,
                Ok(false) => usual,
                Err(error) => {
                    tracing::warn!(%error, cluster = cluster.name(), "cannot record the load; trying again");
                    10 * usual
                }
            };
            *due = Instant::now() + pause;
        }
    }
}
