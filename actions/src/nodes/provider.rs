//! Finds out who gives a pool its nodes, and how many it may have.

use super::layout::{KARPENTER_LABEL, Layout};
use super::pool::Pool;
use cluster::views::{KarpenterPool, Listing, Machine, MachineDeployment, NodeGroup, View};
use cluster::{Cluster, ClusterError, MACHINE_DEPLOYMENTS, MACHINES, NODE_POOLS, RbacResource};
use futures::future::try_join3;
use model::Target;
use std::collections::{BTreeMap, BTreeSet};

/// What Petrel lists to find the providers. It also gets the status of the Cluster Autoscaler.
pub const PROVIDERS: [RbacResource; 3] = [NODE_POOLS, MACHINES, MACHINE_DEPLOYMENTS];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Autoscaler {
    Karpenter,
    ClusterAutoscaler,
}

impl std::fmt::Display for Autoscaler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if *self == Autoscaler::Karpenter { "Karpenter" } else { "the Cluster Autoscaler" })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Provider {
    pub autoscaler: Option<Autoscaler>,
    /// The nodes that its autoscaler keeps even if they are empty.
    pub min_nodes: u32,
    /// The size of a fixed pool, or the limit of an autoscaled one. `u32::MAX` without a limit.
    pub max_nodes: u32,
    /// The targets of `scale-nodes`, the smallest first. A pool can have one for each zone.
    pub targets: Vec<Target>,
}

impl Provider {
    pub fn adds_nodes(&self) -> bool {
        self.autoscaler.is_some()
    }

    /// Returns the target of `scale-nodes`, or `None` if only the cloud can change the pool.
    pub fn target(&self, cluster: &str) -> Option<Target> {
        self.targets.first().map(|target| Target { cluster: cluster.into(), ..target.clone() })
    }
}

/// Returns the provider of each pool that has a known one.
pub async fn providers(
    cluster: &Cluster,
    layout: &Layout,
) -> Result<BTreeMap<String, Provider>, ClusterError> {
    Ok(Sources::read(cluster).await?.providers(cluster, &layout.pools()).await)
}

/// The objects that size the pools of a cluster.
pub struct Sources {
    karpenter: Vec<KarpenterPool>,
    machines: Vec<Machine>,
    deployments: Vec<MachineDeployment>,
    groups: Vec<NodeGroup>,
    /// Why some may be missing.
    pub unknown: Option<String>,
}

impl Sources {
    pub async fn read(cluster: &Cluster) -> Result<Sources, ClusterError> {
        let all = Listing::default();
        let lists = try_join3(
            cluster.readable_views::<KarpenterPool>("NodePools", all),
            cluster.readable_views::<Machine>("Machines", all),
            cluster.readable_views::<MachineDeployment>("MachineDeployments", all),
        );
        let (lists, groups) = tokio::join!(Box::pin(lists), Box::pin(NodeGroup::all(cluster)));
        let (karpenter, machines, deployments) = lists?;
        let no_status =
            groups.as_ref().err().map(|why| format!("cannot read the Cluster Autoscaler's status: {why}"));
        Ok(Sources {
            unknown: karpenter.unknown.or(machines.unknown).or(deployments.unknown).or(no_status),
            karpenter: karpenter.items,
            machines: machines.items,
            deployments: deployments.items,
            groups: groups.unwrap_or_default(),
        })
    }

    pub async fn providers(&self, cluster: &Cluster, pools: &[Pool<'_>]) -> BTreeMap<String, Provider> {
        let mut all = BTreeMap::new();
        for pool in pools {
            let configured = self.configured(cluster, pool).await;
            let found = self.of_karpenter(cluster, pool).or(configured);
            let found = found.or_else(|| self.of_cluster_api(cluster, pool)).or_else(|| self.of_cloud(pool));
            all.extend(found.map(|provider| (pool.name.clone(), provider)));
        }
        all
    }

    /// Returns the sorted names of the pools that have no nodes, and so are missing from `pools`.
    pub fn empty_pools(&self, cluster: &Cluster, pools: &[Pool<'_>]) -> Vec<String> {
        let groups = self.groups.iter().filter(|group| group.is_scaled_to_zero());
        let mut names: BTreeSet<&str> = groups.map(NodeGroup::short_name).collect();
        names.extend(self.karpenter.iter().map(KarpenterPool::name));
        names.extend(cluster.pools().iter().map(|config| config.name.as_str()));
        names.retain(|name| pools.iter().all(|pool| pool.name != *name));
        names.into_iter().map(String::from).collect()
    }

    fn of_karpenter(&self, cluster: &Cluster, pool: &Pool<'_>) -> Option<Provider> {
        let name = pool.template().label(KARPENTER_LABEL)?;
        let found = self.karpenter.iter().find(|one| one.name() == name)?;
        Some(Provider {
            autoscaler: found.replicas.is_none().then_some(Autoscaler::Karpenter),
            min_nodes: 0,
            max_nodes: found.replicas.unwrap_or_else(|| karpenter_max_nodes(found, pool)),
            targets: vec![Target::new(cluster.name(), None, "NodePool", name)],
        })
    }

    async fn configured(&self, cluster: &Cluster, pool: &Pool<'_>) -> Option<Provider> {
        let config = cluster.pools().iter().find(|config| config.name == pool.name)?;
        // The Cluster Autoscaler would take back another number of nodes.
        if config.limit.is_none() && self.of_cloud(pool).is_some() {
            return None;
        }
        let object = Box::pin(cluster.get(&config.reference())).await.ok();
        Some(Provider {
            autoscaler: config.limit.is_some().then_some(Autoscaler::ClusterAutoscaler),
            min_nodes: self.of_cloud(pool).map_or(0, |cloud| cloud.min_nodes),
            max_nodes: object.and_then(|object| config.size(&object)).unwrap_or(pool.size()),
            targets: vec![Target::new(
                cluster.name(),
                Some(config.namespace.as_str()),
                "Pool",
                pool.name.as_str(),
            )],
        })
    }

    fn of_cluster_api(&self, cluster: &Cluster, pool: &Pool<'_>) -> Option<Provider> {
        let names: BTreeSet<&str> = pool.nodes().map(|node| node.name.as_str()).collect();
        let machines = self.machines.iter().filter(|machine| names.contains(machine.node.as_str()));
        let owners: BTreeSet<_> =
            machines.map(|one| (one.namespace(), one.label(Machine::DEPLOYMENT_LABEL))).collect();
        let mut own: Vec<&MachineDeployment> = self
            .deployments
            .iter()
            .filter(|one| owners.contains(&(one.namespace(), Some(one.name()))))
            .collect();
        let size = |one: &MachineDeployment| one.limit().unwrap_or(one.replicas);
        own.sort_by_key(|one| (one.limit().is_none(), size(one)));
        let target = |one: &&MachineDeployment| {
            Target::new(cluster.name(), one.namespace(), "MachineDeployment", one.name())
        };
        Some(Provider {
            autoscaler: own.first()?.limit().map(|_| Autoscaler::ClusterAutoscaler),
            min_nodes: own.iter().map(|one| one.minimum()).fold(0, u32::saturating_add),
            max_nodes: own.iter().map(|one| size(one)).fold(0, u32::saturating_add),
            targets: own.iter().map(target).collect(),
        })
    }

    fn of_cloud(&self, pool: &Pool<'_>) -> Option<Provider> {
        let own = self
            .groups
            .iter()
            .filter(|group| group.is_of(&pool.name, pool.nodes().map(|node| node.name.as_str())));
        let min_nodes = own.clone().map(NodeGroup::minimum).fold(0, u32::saturating_add);
        let max_nodes = own.map(NodeGroup::limit).reduce(u32::saturating_add)?;
        Some(Provider {
            autoscaler: Some(Autoscaler::ClusterAutoscaler),
            min_nodes,
            max_nodes,
            targets: Vec::new(),
        })
    }
}

/// Returns how much of a limit the pool's nodes use, and how much a new node would add.
fn usage(limits: &KarpenterPool, pool: &Pool<'_>, resource: &str) -> (f64, f64) {
    if resource == "nodes" {
        return (f64::from(pool.size()), 1.0);
    }
    let all: f64 = pool.nodes().filter_map(|node| node.allocatable.get(resource)).sum();
    let each = pool.template().allocatable.get(resource).copied().unwrap_or_default();
    // Limits count the whole capacity of a node, which is more than it offers to pods.
    let used = limits.provisioned.get(resource).copied().unwrap_or_default().max(all);
    (used, if all > 0.0 { each * used / all } else { 0.0 })
}

/// Returns how many nodes fit into the limits of a Karpenter pool.
pub fn karpenter_max_nodes(limits: &KarpenterPool, pool: &Pool<'_>) -> u32 {
    let nodes = |(resource, limit): (&String, &f64)| {
        let (used, each) = usage(limits, pool, resource);
        (each > 0.0).then(|| (f64::from(pool.size()) + ((limit - used) / each + 1e-6).floor()) as u32)
    };
    limits.limits.iter().filter_map(nodes).min().unwrap_or(u32::MAX)
}

/// Returns the limits that must change so that a Karpenter pool can have this many nodes, and no more.
pub fn karpenter_limits(limits: &KarpenterPool, pool: &Pool<'_>, nodes: u32) -> BTreeMap<String, f64> {
    let is_raise = nodes > karpenter_max_nodes(limits, pool);
    let changed = |(resource, limit): (&String, &f64)| {
        let (used, each) = usage(limits, pool, resource);
        let wanted = used + (f64::from(nodes) - f64::from(pool.size())) * each;
        (each > 0.0 && (wanted > *limit) == is_raise).then(|| (resource.clone(), wanted.max(each)))
    };
    if limits.limits.is_empty() {
        let (used, each) = usage(limits, pool, "cpu");
        return [("cpu".into(), (used + (f64::from(nodes) - f64::from(pool.size())) * each).max(each))]
            .into();
    }
    limits.limits.iter().filter_map(changed).collect()
}
