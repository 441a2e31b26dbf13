//! Reloads `[[cluster]]` and `[intake.alertmanager]` without a restart, from `petrel.toml` and from
//! the files that `petrel cluster add` writes.

use super::Discovery;
use super::load::reload;
use app::App;
use ledger::Ticker;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Interval between reads of the files. Petrel polls, because a mounted Secret sends no change
/// events.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Interval between searches for monitoring, which people can install or move at any time.
const SEARCH_EVERY: Duration = Duration::from_secs(60);

/// Updates the registry of clusters from the files. Keeps the clusters if a file has errors.
pub async fn reload_clusters(app: App, mut discovery: Discovery) {
    let mut ticker = Ticker::new(LOOK_EVERY, &app.stop);
    let (mut logged, mut searched_at) = (None, Instant::now());
    while ticker.next().await {
        let (file, catalogue) = (app.config.file.clone(), app.catalogue.clone());
        let Ok(read) = tokio::task::spawn_blocking(move || reload(&file, catalogue)).await else { continue };
        let error = match read {
            Ok(mut config) => {
                if discovery.lacks_result(&config) || searched_at.elapsed() >= SEARCH_EVERY {
                    let search = Box::pin(discovery.search(&config));
                    let Some(()) = app.stop.run_until_cancelled(search).await else { return };
                    searched_at = Instant::now();
                }
                discovery.add_to(&mut config);
                if app.clusters.replace(config.clusters) {
                    tracing::info!(
                        clusters = app.clusters.names().join(", "),
                        "the configured clusters have changed"
                    );
                }
                app.reloaded_intakes.store(Arc::new(config.intakes));
                None
            }
            Err(error) => Some(error.to_string()),
        };
        if let Some(error) = error.as_ref().filter(|_| error != logged) {
            tracing::warn!(error, "cannot reload the configuration; keeping the current clusters");
        }
        app.config_error.store(error.clone().map(Arc::new));
        logged = error;
    }
}
