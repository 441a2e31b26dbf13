//! The connection of the subcommands that need only a kubeconfig. They only read.

use super::cluster::{DEFAULT_KUBECONFIG, connection};
use anyhow::{Context, Result};
use cluster::monitoring::Monitoring;
use cluster::{Cluster, ClusterConfig, Clusters, MergedKubeconfig};
use serde_json::json;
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
}

pub struct Laptop {
    /// It has the name of its context, and a Prometheus only if the user has named one.
    pub cluster: Cluster,
    /// The namespace of the context, or `default`.
    pub namespace: String,
    config: ClusterConfig,
}

impl LaptopArgs {
    /// Reads the kubeconfig. Does not call the cluster yet.
    pub fn connect(&self) -> Result<Laptop> {
        let mut config = connection("", &self.kubeconfig, self.context.as_deref())?;
        config.name = config.context.clone().unwrap_or_default();
        let files = MergedKubeconfig::read(config.kubeconfig.as_deref().context("no kubeconfig")?);
        let namespace = files.map_err(anyhow::Error::msg)?.namespace(&config.name);
        let cluster = open(config.clone(), self.prometheus.as_deref(), false)?;
        Ok(Laptop { cluster, namespace: namespace.unwrap_or_else(|| "default".into()), config })
    }
}

impl Laptop {
    /// Returns the cluster with its Prometheus, which it reaches by port-forwarding unless the user
    /// has named one. Returns `None` if the cluster has none.
    pub async fn with_prometheus(&self) -> Result<Option<Cluster>> {
        if self.cluster.prometheus().is_ok() {
            return Ok(Some(self.cluster.clone()));
        }
        let found = Monitoring::find(&self.cluster).await;
        let found = found.context("cannot look for Prometheus; name it with --prometheus")?.prometheus;
        found.map(|service| open(self.config.clone(), Some(&service.url), true)).transpose()
    }
}

fn open(mut config: ClusterConfig, prometheus: Option<&str>, port_forward: bool) -> Result<Cluster> {
    if let Some(url) = prometheus {
        let table = serde_json::from_value(json!({"url": url, "port_forward": port_forward}));
        config.prometheus = Some(table.context("--prometheus is not valid")?);
    }
    let name = config.name.clone();
    Ok(Clusters::new(vec![config]).get(&name)?)
}
