//! The registry of clusters.
//! Each cluster has its own client, timeout, circuit breaker and limit on concurrent calls.
//! A slow or dead cluster therefore does not delay the others.

use super::calls::tunnel::Tunnel;
use super::capacity::CapacitySettings;
use super::charts::HelmSettings;
use super::config::{ClusterConfig, is_production};
use super::error::ClusterError;
use super::identity::user::KubernetesUser;
use super::kinds::kind::KindLocation;
use super::kubeconfig::MergedKubeconfig;
use super::pool::PoolConfig;
use super::transport::breaker::Breaker;
use arc_swap::ArcSwap;
use clock::Clock;
use connect::endpoint::Endpoint;
use connect::host::HostConfig;
use connect::metric::{MetricError, Prometheus};
use jiff::Timestamp;
use std::collections::{BTreeMap, HashMap};
use std::fs::read_to_string;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};
use std::time::Duration;
use text::similar::nearest;

/// All configured clusters. Clones share them, also after a change of the configuration.
#[derive(Clone)]
pub struct Clusters(Arc<ArcSwap<Vec<Cluster>>>, SharedLimits, Clock);

/// One value of each type. See [`Cluster::shared_limit`].
type SharedLimits = Arc<Mutex<http::Extensions>>;

/// Maximum number of concurrent calls to one cluster. Other calls wait.
const CALLS_AT_ONCE: usize = 32;
/// How many of these calls may wait for a node, which can take long if that node is down.
const NODE_CALLS_AT_ONCE: usize = 12;
/// Maximum number of runs that check their verification in one cluster at the same time. Otherwise
/// many stuck rollouts would use all calls, and even a break-glass request could not be planned.
const CHECKS_AT_ONCE: usize = 8;

impl Clusters {
    /// Creates the registry without connecting, so that a dead cluster cannot prevent the start.
    pub fn new(configs: Vec<ClusterConfig>) -> Clusters {
        Clusters::with_clock(configs, Clock::system())
    }
    /// Like [`Clusters::new`], with a clock that others share.
    pub fn with_clock(configs: Vec<ClusterConfig>, clock: Clock) -> Clusters {
        let clusters = Clusters(Arc::default(), SharedLimits::default(), clock);
        clusters.replace(configs);
        clusters
    }
    pub fn now(&self) -> Timestamp {
        self.2.now()
    }
    /// Replaces all clusters. Unchanged clusters keep their connections.
    /// Returns true if the configuration has changed.
    pub fn replace(&self, configs: Vec<ClusterConfig>) -> bool {
        let before = self.all();
        let same = |config: &ClusterConfig| {
            let cluster = before.iter().find(|cluster| cluster.0.config == *config)?;
            server_of(config).is_none_or(|server| Some(server) == cluster.0.server).then_some(cluster)
        };
        let kept = |config| same(&config).cloned().unwrap_or_else(|| Cluster::new(config, self));
        let after: Vec<Cluster> = configs.into_iter().map(kept).collect();
        let is_different = after.len() != before.len()
            || after.iter().zip(before.iter()).any(|(after, before)| !after.is_same(before));
        self.0.store(Arc::new(after));
        is_different
    }
    /// Sets what [`Cluster::capacity`] returns for all clusters, also for those that are added later.
    pub fn set_capacity(&self, settings: CapacitySettings) {
        self.1.lock().unwrap_or_else(PoisonError::into_inner).insert(Arc::new(settings));
    }
    /// Returns all clusters in the order of the configuration.
    pub fn all(&self) -> Arc<Vec<Cluster>> {
        self.0.load_full()
    }
    pub fn get(&self, name: &str) -> Result<Cluster, ClusterError> {
        let all = self.all();
        all.iter().find(|cluster| cluster.name() == name).cloned().ok_or_else(|| ClusterError::Unknown {
            name: name.to_string(),
            suggestion: nearest(name, all.iter().map(Cluster::name)).map(String::from),
        })
    }
    /// Returns the names of all clusters in the order of the configuration.
    pub fn names(&self) -> Vec<String> {
        self.all().iter().map(|cluster| cluster.name().to_string()).collect()
    }
    /// Returns the clusters with `watch = true`.
    pub fn watched(&self) -> Vec<Cluster> {
        self.all().iter().filter(|cluster| cluster.0.config.watch).cloned().collect()
    }
}

/// Returns what the files of a cluster say about its address and its certificate authority. Leaves
/// out the token, which clients renew themselves. Returns `None` if a file is unreadable.
fn server_of(config: &ClusterConfig) -> Option<String> {
    let Some(path) = &config.kubeconfig else { return read_to_string(config.ca_file.as_ref()?).ok() };
    let files = MergedKubeconfig::read(path).ok()?;
    // Do not follow the current context, which people switch for their own work.
    let cluster = files.only_cluster().or_else(|| files.cluster(Some(config.context.as_deref()?)).ok())?;
    let authority = cluster.certificate_authority.as_ref().map(read_to_string).transpose().ok()?;
    serde_json::to_string(&(cluster, authority)).ok()
}

/// Returns the URL of a cluster's API server, or `None` for the cluster in which Petrel runs.
fn url_of(config: &ClusterConfig) -> Option<String> {
    let Some(path) = &config.kubeconfig else { return config.server.clone() };
    MergedKubeconfig::read(path).ok()?.cluster(config.context.as_deref()).ok()?.server
}

fn prometheus_of(config: &ClusterConfig, cluster: Weak<Inner>) -> Option<Prometheus> {
    let tunnel = move |url: &str| match cluster.upgrade() {
        Some(inner) => Cluster(inner, None).tunnel(url),
        None => Err("the configuration of the cluster has changed".to_string()),
    };
    Some(Prometheus::in_cluster(&config.name, config.prometheus.clone()?, Box::new(tunnel)))
}

/// Access to one cluster, with Petrel's own account or as an impersonated user.
/// Clones of the handle share the connection.
#[derive(Clone)]
pub struct Cluster(pub(super) Arc<Inner>, pub(super) Option<Arc<KubernetesUser>>);

pub(super) struct Inner {
    pub(super) config: ClusterConfig,
    /// The result of [`server_of`] when this cluster was added.
    server: Option<String>,
    url: Option<String>,
    registry: Weak<ArcSwap<Vec<Cluster>>>,
    shared_limits: SharedLimits,
    node_prices: RwLock<Option<model::Prices>>,
    clock: Clock,
    /// The Kubernetes client, created on first use.
    pub(super) client: Arc<tokio::sync::Mutex<Option<kube::Client>>>,
    pub(super) breaker: Mutex<Breaker>,
    /// The error of the last call that got no response.
    pub(super) last_failure: Mutex<String>,
    pub(super) turns: tokio::sync::Semaphore,
    pub(super) node_turns: tokio::sync::Semaphore,
    pub(super) checks: tokio::sync::Semaphore,
    pub(super) discovered: RwLock<HashMap<(String, String), KindLocation>>,
    /// Duration of the last call with a response. `u64::MAX` before the first one.
    pub(super) latency_ms: AtomicU64,
    pub(super) prometheus: Option<Prometheus>,
    endpoints: Vec<Endpoint>,
    /// The open port-forwards, by the URL of their Service.
    pub(super) tunnels: Mutex<HashMap<String, Tunnel>>,
}

impl Cluster {
    fn new(config: ClusterConfig, clusters: &Clusters) -> Cluster {
        let inner = Arc::new_cyclic(|own: &Weak<Inner>| Inner {
            prometheus: prometheus_of(&config, own.clone()),
            tunnels: Mutex::default(),
            server: server_of(&config),
            url: url_of(&config),
            registry: Arc::downgrade(&clusters.0),
            shared_limits: clusters.1.clone(),
            clock: clusters.2.clone(),
            endpoints: config.endpoints.iter().cloned().map(Endpoint::new).collect(),
            config,
            client: Arc::default(),
            breaker: Mutex::new(Breaker::new()),
            last_failure: Mutex::default(),
            turns: tokio::sync::Semaphore::new(CALLS_AT_ONCE),
            node_turns: tokio::sync::Semaphore::new(NODE_CALLS_AT_ONCE),
            checks: tokio::sync::Semaphore::new(CHECKS_AT_ONCE),
            discovered: RwLock::default(),
            node_prices: RwLock::default(),
            latency_ms: AtomicU64::new(u64::MAX),
        });
        Cluster(inner, None)
    }
    /// Returns a limit that all clusters of the registry share, because it protects the memory of
    /// the process. The code that does the work defines the type.
    pub fn shared_limit<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut limits = self.0.shared_limits.lock().unwrap_or_else(PoisonError::into_inner);
        limits.get_or_insert_default::<Arc<T>>().clone()
    }
    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }
    pub fn now(&self) -> Timestamp {
        self.0.clock.now()
    }
    pub fn capacity(&self) -> Arc<CapacitySettings> {
        let settings: Arc<CapacitySettings> = self.shared_limit();
        match self.0.node_prices.read().unwrap_or_else(PoisonError::into_inner).clone() {
            Some(prices) => Arc::new(CapacitySettings { prices, calendar: settings.calendar.clone() }),
            None => settings,
        }
    }

    /// Lets [`Cluster::capacity`] return the prices of OpenCost, unless people have configured theirs.
    pub async fn renew_prices(&self) -> Result<(), MetricError> {
        if let Some(prometheus) = self.prometheus().ok().filter(|_| !self.capacity().prices.is_configured)
            && let Some(prices) = prometheus.node_prices(self.now()).await?
        {
            *self.0.node_prices.write().unwrap_or_else(PoisonError::into_inner) = Some(prices);
        }
        Ok(())
    }
    /// Returns true if both handles share one connection, and so have the same configuration.
    pub fn is_same(&self, other: &Cluster) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
    pub fn name(&self) -> &str {
        &self.0.config.name
    }
    /// Returns the configured URL of the API server.
    pub fn url(&self) -> Option<&str> {
        self.0.url.as_deref()
    }
    /// Returns the other configured clusters. Those with `impersonate = true` act as the same user.
    pub fn others(&self) -> Vec<Cluster> {
        let all = self.0.registry.upgrade().map(|registry| registry.load_full()).unwrap_or_default();
        let others = all.iter().filter(|other| other.name() != self.name());
        others
            .map(|other| Cluster(other.0.clone(), self.1.clone().filter(|_| other.impersonates())))
            .collect()
    }
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.0.config.labels
    }
    pub fn is_watched(&self) -> bool {
        self.0.config.watch
    }
    /// Returns true if each release gets a verdict, and a service that gets worse an incident.
    pub fn judges_releases(&self) -> bool {
        self.is_watched() && self.0.config.judge_releases
    }
    pub fn log_folders(&self) -> &[String] {
        &self.0.config.log_folders
    }
    pub fn pools(&self) -> &[PoolConfig] {
        &self.0.config.pools
    }
    pub fn prometheus(&self) -> Result<&Prometheus, MetricError> {
        let none = || MetricError::NotConfigured { cluster: self.name().to_string() };
        self.0.prometheus.as_ref().ok_or_else(none)
    }
    pub fn helm(&self) -> &HelmSettings {
        &self.0.config.helm
    }
    pub fn hosts(&self) -> &[HostConfig] {
        &self.0.config.hosts
    }
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.0.endpoints
    }
    pub fn is_production(&self) -> bool {
        is_production(self.labels())
    }
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(self.0.config.timeout_s.max(1))
    }

    /// Returns the maximum time for planning a request. The upper limit leaves time to answer
    /// `petrel ask`, which waits for 60 s.
    pub fn planning_timeout(&self) -> Duration {
        self.timeout().clamp(Duration::from_secs(10), Duration::from_secs(45))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_connects_again_if_its_kubeconfig_has_another_address_but_not_for_another_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = |server: &str, token: &str| -> Vec<ClusterConfig> {
            let clusters = format!("clusters: [{{name: a, cluster: {{server: '{server}'}}}}]");
            std::fs::write(&file, format!("{clusters}\nusers: [{{name: a, user: {{token: {token}}}}}]"))
                .unwrap();
            vec![
                serde_json::from_value(serde_json::json!({"name": "prod", "kubeconfig": file.path()}))
                    .unwrap(),
            ]
        };
        let clusters = Clusters::new(config("https://blue", "old"));
        assert!(!clusters.replace(config("https://blue", "new")));
        assert!(clusters.replace(config("https://green", "new")));
    }

    #[test]
    fn a_cluster_connects_again_if_its_certificate_authority_changes() {
        let folder = tempfile::tempdir().unwrap();
        let (authority, kubeconfig) = (folder.path().join("ca.crt"), folder.path().join("config"));
        let text = "clusters: [{name: a, cluster: {certificate-authority: ca.crt}}, {name: b, cluster: {}}]\n\
                    contexts: [{name: prod, context: {cluster: a}}]";
        std::fs::write(&kubeconfig, text).unwrap();
        for config in [
            serde_json::json!({"name": "prod", "server": "https://prod", "ca_file": authority}),
            serde_json::json!({"name": "prod", "kubeconfig": kubeconfig, "context": "prod"}),
        ] {
            let configs = |certificate: &str| -> Vec<ClusterConfig> {
                std::fs::write(&authority, certificate).unwrap();
                vec![serde_json::from_value(config.clone()).unwrap()]
            };
            let clusters = Clusters::new(configs("old"));
            assert!(!clusters.replace(configs("old")) && clusters.replace(configs("new")), "{config}");
        }
    }
}
