//! Reports the clusters that do not answer, or do not let Petrel watch.

use crate::App;
use crate::metrics::cluster_label;
use cluster::Cluster;
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ticker, WatchedCluster};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Interval between checks whether each cluster responds.
const ASK_EVERY: Duration = Duration::from_secs(30);
/// An inventory of this age shows that the watches of its cluster fail or stall.
const STALE_AFTER: SignedDuration = SignedDuration::from_mins(2);
/// A cluster with a stale inventory counts as unwatchable for this long after its last answer.
/// Otherwise many short outages would move it between two metrics, and neither alert would fire.
const SHORT_OUTAGE: Duration = Duration::from_secs(300);

/// Updates the metric of clusters that do not respond or do not let Petrel watch. Healing does not
/// work there, and without the metric nobody might notice for days.
pub async fn report_unreachable(app: App) {
    let mut ticker = Ticker::new(ASK_EVERY, &app.stop);
    ticker.wait(ASK_EVERY);
    let mut logged: Vec<String> = Vec::new();
    let mut answered_at: HashMap<String, Instant> = HashMap::new();
    while ticker.next().await {
        let clusters = app.clusters.all();
        let asked = join_all(clusters.iter().map(Cluster::probe));
        // Stop waiting for a slow cluster when Petrel stops.
        let Some(answers) = app.stop.run_until_cancelled(asked).await else { return };
        let mut unreachable: Vec<String> = Vec::new();
        for (cluster, answer) in clusters.iter().map(Cluster::name).zip(&answers) {
            let Err(error) = answer else { continue };
            if !logged.iter().any(|known| known == cluster) {
                let name_in_alerts = cluster_label(&app, cluster);
                tracing::warn!(cluster, name_in_alerts, %error, "the cluster does not answer");
            }
            unreachable.push(cluster.into());
        }
        let labels = || clusters.iter().map(|cluster| cluster_label(&app, cluster.name()));
        app.metrics.unreachable_clusters.set(labels().zip(answers.iter().map(Result::is_err)));
        for cluster in logged.iter().filter(|cluster| !unreachable.contains(cluster)) {
            tracing::info!(cluster, "the cluster answers again, or was removed");
        }
        logged = unreachable;
        let asked = join_all(clusters.iter().map(Cluster::missing_watch_rights));
        let Some(missing) = app.stop.run_until_cancelled(asked).await else { return };
        let Some(watched) = app.stop.run_until_cancelled(app.ledger.inventory().watched_clusters()).await
        else {
            return;
        };
        // Other alerts cover a database or a cluster that does not answer.
        let mut stale = watched.unwrap_or_default();
        stale.retain(|one| misses_problems(one, app.now()));
        let answering = clusters.iter().zip(answers).filter(|(_, answer)| answer.is_ok());
        answered_at.extend(answering.map(|(cluster, _)| (cluster.name().into(), Instant::now())));
        answered_at.retain(|_, at| at.elapsed() < SHORT_OUTAGE);
        let unwatchable = clusters.iter().zip(missing).map(|(cluster, rights)| {
            let is_stale = cluster.is_watched() && stale.iter().any(|one| one.cluster == cluster.name());
            !rights.is_empty() || (is_stale && answered_at.contains_key(cluster.name()))
        });
        app.metrics.unwatchable_clusters.set(labels().zip(unwatchable));
    }
}

/// Returns true if the inventory is old, or lacks the kinds that show problems. A proxy can refuse
/// their watches although Petrel has the rights.
fn misses_problems(watched: &WatchedCluster, now: Timestamp) -> bool {
    let is_refused = watched.missing.iter().any(|resource| ["pods", "nodes"].contains(&resource.as_str()));
    is_refused || now.duration_since(watched.at) > STALE_AFTER
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_refuses_the_watch_of_pods_is_unwatchable() {
        let at = Timestamp::UNIX_EPOCH;
        let without =
            |resource: &str| WatchedCluster { cluster: "prod".into(), at, missing: vec![resource.into()] };
        assert!(misses_problems(&without("pods"), at));
        assert!(!misses_problems(&without("ingresses"), at));
        assert!(misses_problems(&without("ingresses"), at + STALE_AFTER * 2));
    }
}
