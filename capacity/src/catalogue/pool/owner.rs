//! The object that sets how many nodes a pool has, or may have.

use actions::catalogue::{POOL, prelude::*};
use actions::nodes::{Autoscaler, Layout, Pool, Provider, karpenter_limits, karpenter_max_nodes};
use cluster::PoolConfig;
use cluster::views::{KarpenterPool, Machine, MachineDeployment, Replicas};
use model::Kind;

pub(super) struct PoolOwner<'a> {
    pub subject: LiveTarget,
    /// The desired number of nodes, or the limit of an autoscaled pool. `u32::MAX` without a limit.
    pub size: u32,
    /// `None` if the nodes are in another cluster, as those of a management cluster's pools are.
    pub pool: Option<Pool<'a>>,
    setting: Setting,
}

enum Setting {
    MachineDeployment(MachineDeployment),
    Karpenter(KarpenterPool),
    Configured(PoolConfig),
}

impl<'a> PoolOwner<'a> {
    pub async fn read(context: &PlanContext<'_>, layout: &'a Layout) -> Result<PoolOwner<'a>> {
        if context.target.kind == POOL {
            return PoolOwner::configured(context, layout).await;
        }
        let subject = LiveTarget::read(context).await?;
        let name = context.target.name.as_str();
        if subject.reference.kind == Kind::NodePool {
            let (found, pool) = (KarpenterPool::from(&subject.object), named_pool(layout, name)?);
            let size = found.replicas.unwrap_or_else(|| karpenter_max_nodes(&found, &pool));
            return Ok(PoolOwner { subject, size, pool: Some(pool), setting: Setting::Karpenter(found) });
        }
        let found = MachineDeployment::from(&subject.object);
        let machines = Machine::of_pool(context.cluster, &subject.reference).await?;
        let nodes: Vec<String> =
            machines.into_iter().map(|one| one.node).filter(|node| !node.is_empty()).collect();
        if nodes.is_empty() {
            return Err(PlanError::Invalid(format!(
                "MachineDeployment {name} has no nodes in this cluster; name the cluster that its nodes belong to"
            )));
        }
        let (size, pool) = (found.limit().unwrap_or(found.replicas), layout.pool_of(name, &nodes));
        Ok(PoolOwner { subject, size, pool, setting: Setting::MachineDeployment(found) })
    }

    async fn configured(context: &PlanContext<'_>, layout: &'a Layout) -> Result<PoolOwner<'a>> {
        let (cluster, target) = (context.cluster, context.target);
        let is_it = |pool: &&PoolConfig| {
            pool.name == target.name && target.namespace.as_ref() == Some(&pool.namespace)
        };
        let Some(config) = cluster.pools().iter().find(is_it) else {
            let known: Vec<String> =
                cluster.pools().iter().map(|pool| format!("{} -n {}", pool.name, pool.namespace)).collect();
            let known = if known.is_empty() { "none".to_string() } else { known.join(", ") };
            return Err(PlanError::Invalid(format!(
                "[[cluster.pool]] of {} names no pool {}; there are: {known}. For Karpenter, write nodepool/NAME",
                cluster.name(),
                target.name
            )));
        };
        let object = cluster.get(&config.reference()).await?;
        let size = config.size(&object).ok_or_else(|| {
            PlanError::Invalid(format!(
                "{} {} has no node count at {}; check its [[cluster.pool]] in petrel.toml",
                config.kind,
                config.object,
                config.size_pointer()
            ))
        })?;
        let mut subject = LiveTarget::new(cluster, config.reference(), object, target.clone());
        subject.reference.uid.clone_from(&subject.workload.metadata.uid);
        subject.target.uid.clone_from(&subject.workload.metadata.uid);
        let pool = Some(named_pool(layout, &config.name)?);
        Ok(PoolOwner { subject, size, pool, setting: Setting::Configured(config.clone()) })
    }

    pub fn provider(&self) -> Provider {
        let autoscaler = match &self.setting {
            Setting::MachineDeployment(found) => found.limit().map(|_| Autoscaler::ClusterAutoscaler),
            Setting::Karpenter(found) => found.replicas.is_none().then_some(Autoscaler::Karpenter),
            Setting::Configured(config) => config.limit.is_some().then_some(Autoscaler::ClusterAutoscaler),
        };
        Provider { autoscaler, min_nodes: 0, max_nodes: self.size, targets: Vec::new() }
    }

    /// Returns JSON pointers to the numbers of nodes in the object's status. A limit has none.
    pub fn counts(&self) -> Vec<String> {
        match &self.setting {
            _ if self.provider().adds_nodes() => Vec::new(),
            Setting::MachineDeployment(_) => vec!["/status/replicas".into(), "/status/readyReplicas".into()],
            Setting::Karpenter(_) => vec!["/status/nodes".into()],
            Setting::Configured(config) => vec![config.ready.clone()],
        }
    }

    /// Returns the change of the size or the limit, without conditions.
    pub async fn draft(&self, nodes: u32) -> Result<Draft> {
        let name = self.subject.kind_and_name();
        let change = match (&self.setting, &self.pool) {
            (Setting::Configured(config), _) => config.size_patch(nodes),
            (Setting::MachineDeployment(found), _) if nodes < found.minimum() => {
                let why =
                    format!("the Cluster Autoscaler keeps at least {} nodes in {name}", found.minimum());
                return Err(PlanError::Invalid(why));
            }
            (Setting::MachineDeployment(found), _) if found.limit().is_some() => {
                MachineDeployment::limit_patch(nodes)
            }
            (Setting::Karpenter(found), _) if found.static_limit().is_some_and(|most| nodes > most) => {
                let why = format!("{name} cannot have {nodes} nodes; raise its spec.limits.nodes first");
                return Err(PlanError::Invalid(why));
            }
            (Setting::Karpenter(found), Some(pool)) if found.replicas.is_none() => {
                KarpenterPool::limit_patch(&karpenter_limits(found, pool, nodes))
            }
            _ => Replicas::patch(nodes),
        };
        let (now, is_limit) = (self.size, self.provider().adds_nodes());
        let summary = match is_limit {
            true if now == u32::MAX => format!("limit {name} to {nodes} nodes"),
            true => format!("change the limit of {name} from {now} to {nodes} nodes"),
            false => format!("scale {name} from {now} to {nodes} nodes"),
        };
        let risk = Some(if nodes < now { Risk::High } else { Risk::Medium });
        let draft = Draft::new(&self.subject, PatchKind::Merge, change).await?;
        Ok(Draft { summary, risk, about_replicas: !is_limit, ..draft })
    }
}

pub(super) fn named_pool<'a>(layout: &'a Layout, name: &str) -> Result<Pool<'a>> {
    let why =
        || format!("no node belongs to a pool {}; `nodes forecast` lists the pools", name.escape_debug());
    layout.pool(name).ok_or_else(|| PlanError::Invalid(why()))
}
