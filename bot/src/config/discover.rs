//! Adds the Prometheus and the Alertmanager in the namespaces of `discover_in` to the configuration,
//! unless it names its own.

use super::secret::Sources;
use super::tables::heal::intakes;
use app::settings::{Config, Intake, IntakeKind, is_name};
use cluster::monitoring::Monitoring;
use cluster::{ClusterConfig, Clusters};
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// A cluster that does not answer delays the start by this time at most.
const TIMEOUT: Duration = Duration::from_secs(10);

/// What the last search in each cluster has found.
#[derive(Clone, Default)]
pub struct Discovery {
    found: BTreeMap<String, Monitoring>,
    /// Why the last search has failed, by cluster. Such a cluster keeps its earlier result.
    pub errors: BTreeMap<String, String>,
}

impl Discovery {
    /// Searches once, and adds the result to the configuration.
    pub async fn complete(config: &mut Config) -> Discovery {
        let mut discovery = Discovery::default();
        Box::pin(discovery.search(config)).await;
        discovery.add_to(config);
        discovery
    }

    /// Returns true if the search in a cluster has not succeeded yet.
    pub(super) fn lacks_result(&self, config: &Config) -> bool {
        config.clusters.iter().any(|one| needs_search(config, one) && !self.found.contains_key(&one.name))
    }

    pub(super) async fn search(&mut self, config: &Config) {
        let mut searches = Vec::new();
        for cluster in config.clusters.iter().filter(|cluster| needs_search(config, cluster)) {
            let earlier = self.found.get(&cluster.name).cloned().unwrap_or_default();
            searches.push(search_in(cluster, earlier));
        }
        let results = join_all(searches).await;
        let mut earlier = std::mem::take(self);
        for (name, result) in results {
            match result {
                Ok(found) => drop(self.found.insert(name, found)),
                Err(error) => {
                    if earlier.errors.get(&name) != Some(&error) {
                        tracing::warn!(cluster = name, error, "cannot look for Prometheus and Alertmanager");
                    }
                    self.found.extend(earlier.found.remove_entry(&name));
                    self.errors.insert(name, error);
                }
            }
        }
    }

    pub(super) fn add_to(&self, config: &mut Config) {
        for cluster in config.clusters.iter_mut().filter(|cluster| !cluster.discover_in.is_empty()) {
            let Some(Monitoring { prometheus, alertmanager }) = self.found.get(&cluster.name) else {
                continue;
            };
            let is_outside = cluster.kubeconfig.is_some() || cluster.server.is_some();
            let table = |url: &str| json!({"url": url, "port_forward": is_outside});
            if let Some(found) = prometheus.as_ref().filter(|_| cluster.prometheus.is_none()) {
                cluster.prometheus = serde_json::from_value(table(&found.url)).ok();
            }
            if let Some(found) = alertmanager.as_ref().filter(|_| !has_alertmanager(&config.intakes, cluster))
            {
                let intake = intake(&config.intakes, &cluster.name, table(&found.url));
                config.intakes.extend(intake);
            }
        }
    }
}

async fn search_in(config: &ClusterConfig, earlier: Monitoring) -> (String, Result<Monitoring, String>) {
    let clusters = Clusters::new(vec![config.clone()]);
    let search = async { earlier.find_again(&clusters.get(&config.name)?, Some(&config.discover_in)).await };
    let result = match tokio::time::timeout(TIMEOUT, search).await {
        Ok(found) => found.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer within {} s", TIMEOUT.as_secs())),
    };
    (config.name.clone(), result)
}

fn needs_search(config: &Config, cluster: &ClusterConfig) -> bool {
    let is_complete = cluster.prometheus.is_some() && has_alertmanager(&config.intakes, cluster);
    !cluster.discover_in.is_empty() && !is_complete
}

fn has_alertmanager(all: &[Intake], cluster: &ClusterConfig) -> bool {
    all.iter().any(|one| one.kind == IntakeKind::Alertmanager && one.clusters.contains(&cluster.name))
}

/// Returns an intake without a webhook, which reads Alertmanager's list.
fn intake(others: &[Intake], cluster: &str, api: Value) -> Option<Intake> {
    let is_free = |name: &String| is_name(name) && others.iter().all(|other| other.name != *name);
    let name =
        ["alertmanager".into(), format!("alerts-{cluster}"), cluster.into()].into_iter().find(is_free)?;
    let table = json!({"name": name, "kind": "alertmanager", "clusters": [cluster], "alertmanager": api});
    let from = Sources { base: Path::new(""), env: &|_| None };
    intakes(vec![serde_json::from_value(table).ok()?], &BTreeSet::from([cluster]), from).ok()?.pop()
}
