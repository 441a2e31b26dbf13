//! The connection of the subcommands that need only a kubeconfig. They only read.

use super::cluster::{DEFAULT_KUBECONFIG, connection};
use anyhow::{Context, Result, bail};
use cluster::monitoring::Monitoring;
use cluster::{Cluster, ClusterConfig, Clusters, MergedKubeconfig};
use serde_json::json;
use std::collections::BTreeMap;
use std::ffi::OsString;

#[derive(clap::Args)]
pub struct LaptopArgs {
    /// The cluster's context in your kubeconfig [default: the current one]
    #[arg(long)]
    context: Option<String>,
    /// Your kubeconfig file, or several files
    #[arg(long, env = "KUBECONFIG", default_value = DEFAULT_KUBECONFIG)]
    kubeconfig: OsString,
    /// The URL of the cluster's Prometheus [default: found among its Services]
    #[arg(long, value_name = "URL")]
    prometheus: Option<String>,
    /// Selects your cluster in a Prometheus that has several, such as cluster=prod-eu
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    prometheus_label: Vec<(String, String)>,
}

fn label(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once('=').context("write NAME=VALUE, such as cluster=prod-eu")?;
    Ok((name.into(), value.into()))
}

pub struct Laptop {
    /// It has the name of its context, and a Prometheus only if the user has named one.
    pub cluster: Cluster,
    /// The namespace of the context, or `default`.
    pub namespace: String,
    config: ClusterConfig,
    labels: BTreeMap<String, String>,
}

impl LaptopArgs {
    /// Reads the kubeconfig. Does not call the cluster yet.
    pub fn connect(&self) -> Result<Laptop> {
        let mut config = connection("", &self.kubeconfig, self.context.as_deref())?;
        config.name = config.context.clone().unwrap_or_default();
        let files = MergedKubeconfig::read(config.kubeconfig.as_deref().context("no kubeconfig")?);
        let namespace = files.map_err(anyhow::Error::msg)?.namespace(&config.name);
        let labels: BTreeMap<String, String> = self.prometheus_label.iter().cloned().collect();
        let cluster = open(config.clone(), self.prometheus.as_deref(), &labels, false)?;
        Ok(Laptop { cluster, namespace: namespace.unwrap_or_else(|| "default".into()), config, labels })
    }
}

impl Laptop {
    /// Returns the cluster with its Prometheus, which it reaches by port-forwarding unless the user
    /// has named one. Returns `None` if the cluster has none. Fails if its metrics mix several clusters.
    pub async fn with_prometheus(&self) -> Result<Option<Cluster>> {
        let mut cluster = self.cluster.clone();
        if cluster.prometheus().is_err() {
            let found = Monitoring::find(&self.cluster).await;
            let found = found.context("cannot look for Prometheus; name it with --prometheus")?.prometheus;
            let Some(service) = found else { return Ok(None) };
            cluster = open(self.config.clone(), Some(&service.url), &self.labels, true)?;
        }
        Box::pin(ensure_one_cluster(&cluster)).await?;
        Ok(Some(cluster))
    }
}

/// The usage of equally named pods in several clusters would add up to a plausible, wrong number.
async fn ensure_one_cluster(cluster: &Cluster) -> Result<()> {
    let prometheus = cluster.prometheus()?;
    let query = format!(
        "count by (cluster, cluster_name, k8s_cluster_name) (kube_node_info{{{}}})",
        prometheus.labels()
    );
    // The queries that follow report a Prometheus that does not answer.
    let Ok(answer) = prometheus.instant(&query, cluster.now()).await else { return Ok(()) };
    if answer.data.len() > 1 {
        let labels = answer.data.iter().filter_map(|one| one.labels.first_key_value());
        let choices: Vec<String> =
            labels.take(10).map(|(name, value)| format!("{name}={}", value.escape_debug())).collect();
        bail!(
            "this Prometheus has several clusters; choose yours with --prometheus-label: {}",
            choices.join(", ")
        );
    }
    Ok(())
}

fn open(
    mut config: ClusterConfig,
    prometheus: Option<&str>,
    labels: &BTreeMap<String, String>,
    port_forward: bool,
) -> Result<Cluster> {
    if let Some(url) = prometheus {
        let table =
            serde_json::from_value(json!({"url": url, "labels": labels, "port_forward": port_forward}));
        config.prometheus = Some(table.context("--prometheus is not valid")?);
    }
    let name = config.name.clone();
    Ok(Clusters::new(vec![config]).get(&name)?)
}
