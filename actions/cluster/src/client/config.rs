//! `[[cluster]]` configures how to reach a cluster.

use super::calls::tunnel::ServiceAddress;
use super::charts::HelmSettings;
use super::kinds::path::is_dns_label;
use super::pool::PoolConfig;
use connect::endpoint::EndpointConfig;
use connect::host::{HostConfig, check_folders};
use connect::metric::PrometheusConfig;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    /// The name of the cluster, which people type after `-c`.
    pub name: String,
    /// Path of a kubeconfig file for this cluster, or several as in the variable `KUBECONFIG`.
    /// Without `kubeconfig` and `server`, Petrel uses the service account of its pod.
    pub kubeconfig: Option<PathBuf>,
    /// Context in the kubeconfig file. Default: the current context.
    pub context: Option<String>,
    /// Address of the API server: `https://host:port`. Requires `token_file`.
    pub server: Option<String>,
    /// File with a bearer token. It is read again when it changes.
    pub token_file: Option<PathBuf>,
    /// Certificate authority of the API server in PEM format.
    pub ca_file: Option<PathBuf>,
    /// Labels such as `production = "false"` or `region = "eu"`, for policies and cards.
    /// [`is_production`] reads the label `production`.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Timeout of one call, in seconds. Watches and logs have their own timeouts.
    /// Planning may take as long, but at least 10 s and at most 45 s.
    #[serde(default = "ten")]
    pub timeout_s: u64,
    /// If true, Petrel creates incidents for problems of pods and nodes in this cluster.
    /// The inventory is filled even if this is false.
    #[serde(default)]
    pub watch: bool,
    /// If false, Petrel judges only its own changes in a watched cluster, and what `verify` asks for.
    #[serde(default = "yes")]
    pub judge_releases: bool,
    /// If true, people's queries and requests use their own Kubernetes identity, through
    /// impersonation.
    /// The RBAC rules of each person apply, and the cluster's audit log names the person.
    /// Automated requests, watchers, verification and undo always use Petrel's account.
    #[serde(default)]
    pub impersonate: bool,
    /// Folders in containers where `rotate-logs` may empty and delete files.
    #[serde(default = "log_folders")]
    pub log_folders: Vec<String>,
    /// Objects that define the size of node pools.
    #[serde(default, rename = "pool")]
    pub pools: Vec<PoolConfig>,
    /// The Prometheus server. Without it, there are no forecasts and no conditions on metrics.
    pub prometheus: Option<PrometheusConfig>,
    /// Namespaces where Petrel looks for a Prometheus and an Alertmanager, unless the configuration
    /// names them.
    #[serde(default)]
    pub discover_in: Vec<String>,
    /// Hosts where Petrel may run commands.
    #[serde(default, rename = "host")]
    pub hosts: Vec<HostConfig>,
    /// Services that runbooks may call.
    #[serde(default, rename = "endpoint")]
    pub endpoints: Vec<EndpointConfig>,
    /// Comes from the tables `[[chart]]`, which all clusters share.
    #[serde(skip)]
    pub helm: HelmSettings,
}

fn yes() -> bool {
    true
}

fn ten() -> u64 {
    10
}

fn log_folders() -> Vec<String> {
    vec!["/var/log".into()]
}

impl ClusterConfig {
    /// Finds mistakes in the configuration without contacting the cluster.
    pub fn check(&self) -> Result<(), String> {
        if let Some(prometheus) = self.prometheus.as_ref().filter(|prometheus| prometheus.port_forward) {
            ServiceAddress::parse(&prometheus.url)
                .map_err(|why| format!("[cluster.prometheus] of {}: {why}", self.name))?;
        }
        if let Some(name) = self.discover_in.iter().find(|name| !is_dns_label(name)) {
            return Err(format!("[[cluster]] {}: discover_in: '{name}' is not a namespace", self.name));
        }
        for pool in &self.pools {
            pool.check().map_err(|why| format!("[[cluster.pool]] of {}: {why}", self.name))?;
        }
        for host in &self.hosts {
            host.check().map_err(|why| format!("[[cluster.host]] of {}: {why}", self.name))?;
        }
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            let name = &endpoint.name;
            endpoint.check().map_err(|why| format!("[[cluster.endpoint]] {name} of {}: {why}", self.name))?;
            if self.endpoints[..index].iter().any(|other| other.name == *name) {
                return Err(format!("[[cluster.endpoint]] {name} of {} appears twice", self.name));
            }
        }
        check_folders(&self.log_folders).map_err(|why| format!("[[cluster]] {}: {why}", self.name))
    }
}

/// Returns false only for clusters with the label `production = "false"`.
/// A forgotten label therefore never weakens the protection.
pub fn is_production(labels: &BTreeMap<String, String>) -> bool {
    labels.get("production").is_none_or(|value| value != "false")
}
