//! Forecasts how many nodes each pool needs, and when it runs out.

use super::MAX_SPARE_NODES;
use super::history::{PoolHistory, STEP};
use crate::lasting::Lasting;
use actions::nodes::{End, Layout, Pool, PoolNeed, PoolTrend, Provider, Sources, providers};
use cluster::{Cluster, ClusterError};
use forecast::capacity::nodes::{Growth, Surge, with_headroom};
use jiff::{SignedDuration, Timestamp};
use ledger::Ledger;
use std::collections::BTreeMap;
use std::time::Duration;

const DAY_S: u64 = 86_400;
/// `cost` advises removing a node only if the forecast does not need it within this time.
const REMOVABLE_FOR: Duration = Duration::from_secs(30 * DAY_S);
/// New nodes need this long to start.
const LEAD: SignedDuration = SignedDuration::from_mins(15);

/// The forecast of all pools of a cluster.
pub(crate) struct NodeForecast<'a> {
    pub pools: Vec<PoolOutlook<'a>>,
    /// The names of the pools without nodes. They have no outlook, because their nodes are unknown.
    pub empty_pools: Vec<String>,
    /// Why the growth is unknown.
    pub no_history: Option<String>,
    /// Why providers may be missing.
    pub no_providers: Option<String>,
}

pub(crate) struct PoolOutlook<'a> {
    pub pool: Pool<'a>,
    pub provider: Option<Provider>,
    /// The growth of the requested cpu and memory.
    pub growth: [Option<Growth>; 2],
    /// The usable nodes that the pool needs for its present and pending pods, headroom included.
    pub needed_now: u32,
    /// The same for the daily peak at the end of the forecast.
    pub needed_then: u32,
    /// The pods that no number of nodes helps.
    pub misfits: u32,
    pub end: End,
    pub spare: Option<SpareNodes>,
}

/// The empty nodes that an autoscaled pool should have during its next steep rise.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SpareNodes {
    pub nodes: u32,
    pub from: Timestamp,
    pub hours: usize,
}

impl<'a> NodeForecast<'a> {
    pub async fn read(
        cluster: &Cluster,
        ledger: Option<&Ledger>,
        layout: &'a Layout,
        ahead: Duration,
        now: Timestamp,
    ) -> Result<NodeForecast<'a>, ClusterError> {
        let pools = layout.pools();
        let history = Box::pin(PoolHistory::read(cluster, ledger, layout, &pools, now));
        let (history, sources) = tokio::join!(history, Box::pin(Sources::read(cluster)));
        let sources = sources?;
        let providers = sources.providers(cluster, &pools).await;
        let empty_pools = sources.empty_pools(cluster, &pools);
        let no_history = history.as_ref().err().cloned();
        let pools = PoolOutlook::of_all(layout, pools, providers, history.unwrap_or_default(), ahead);
        Ok(NodeForecast { pools, empty_pools, no_history, no_providers: sources.unknown })
    }
}

/// A pool that will probably run out.
#[derive(Clone, Debug)]
pub struct PoolShortage {
    pub pool: String,
    pub resource: &'static str,
    pub days: f64,
    growth: [Option<Growth>; 2],
}

impl PoolShortage {
    fn of(pool: &Pool<'_>, growth: [Option<Growth>; 2], end: End, ahead: Duration) -> Option<PoolShortage> {
        let (resource, days) = match end {
            End::Now => ("room", 0.0),
            End::In { resource, likely: Some(days), .. } if days * DAY_S as f64 <= ahead.as_secs_f64() => {
                (resource, days)
            }
            _ => return None,
        };
        Some(PoolShortage { pool: pool.name.clone(), resource, days, growth })
    }
}

pub async fn pools_that_run_out(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    ahead: Duration,
    now: Timestamp,
) -> Result<Vec<PoolShortage>, ClusterError> {
    let layout = Lasting::layout(cluster, ledger).await?;
    let forecast = NodeForecast::read(cluster, ledger, &layout, ahead, now).await?;
    Ok(forecast
        .pools
        .iter()
        .filter_map(|one| PoolShortage::of(&one.pool, one.growth, one.end, ahead))
        .collect())
}

/// Repeats [`pools_that_run_out`] with the present nodes, pods and limits, and with the growth of the
/// pools that it has found `earlier`. Reads no history.
pub async fn pools_that_still_run_out(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    earlier: &[PoolShortage],
    ahead: Duration,
) -> Result<Vec<PoolShortage>, ClusterError> {
    if earlier.is_empty() {
        return Ok(Vec::new());
    }
    let layout = Lasting::layout(cluster, ledger).await?;
    let (providers, pools) = (providers(cluster, &layout).await?, layout.pools());
    let trend = |pool: &Pool<'_>| PoolTrend {
        growth: earlier.iter().find(|one| one.pool == pool.name).map_or([None; 2], |one| one.growth),
        limit: limit(&providers, pool),
    };
    let trends: Vec<PoolTrend> = pools.iter().map(trend).collect();
    let all = pools.iter().zip(&trends).zip(layout.needs(&pools, &trends, ahead));
    Ok(all
        .filter_map(|((pool, trend), need)| PoolShortage::of(pool, trend.growth, need.end, ahead))
        .collect())
}

/// Returns the number of nodes up to which an autoscaler grows the pool.
fn limit(providers: &BTreeMap<String, Provider>, pool: &Pool<'_>) -> Option<u32> {
    providers.get(&pool.name).filter(|one| one.adds_nodes()).map(|one| one.max_nodes)
}

/// Returns the nodes without workloads that the forecast does not need. Leaves out autoscaled pools.
pub async fn removable(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    now: Timestamp,
) -> Result<Vec<String>, ClusterError> {
    let nodes = Layout::read_nodes(cluster, ledger).await?;
    if nodes.iter().all(|node| node.workloads > 0 || node.is_of_control_plane()) {
        return Ok(Vec::new());
    }
    let layout = Layout::read(cluster, ledger).await?;
    let forecast = NodeForecast::read(cluster, ledger, &layout, REMOVABLE_FOR, now).await?;
    Ok(forecast.pools.iter().flat_map(PoolOutlook::removable).collect())
}

impl<'a> PoolOutlook<'a> {
    /// `history` has an entry for each pool, or none.
    pub fn of_all(
        layout: &Layout,
        pools: Vec<Pool<'a>>,
        mut providers: BTreeMap<String, Provider>,
        mut history: Vec<PoolHistory>,
        ahead: Duration,
    ) -> Vec<PoolOutlook<'a>> {
        history.resize_with(pools.len(), PoolHistory::default);
        let trend = |(pool, history): (&Pool<'_>, &PoolHistory)| PoolTrend {
            growth: [&history.cpu, &history.memory].map(|used| Growth::of(used, STEP)),
            limit: limit(&providers, pool),
        };
        let trends: Vec<PoolTrend> = pools.iter().zip(&history).map(trend).collect();
        let needs = layout.needs(&pools, &trends, ahead);
        let outlook = |(place, pool): (usize, Pool<'a>)| {
            let PoolTrend { growth, limit } = trends[place];
            let PoolNeed { now, then, misfits, end } = needs[place];
            // An autoscaler replaces the nodes of a lost zone by itself.
            let zones = if limit.is_some() { 1 } else { pool.zones() };
            let spare = limit.and_then(|limit| spare_nodes(&pool, &history[place], limit));
            let (needed_now, needed_then) = (with_headroom(now, zones), with_headroom(then, zones));
            let provider = providers.remove(&pool.name);
            PoolOutlook { pool, provider, growth, needed_now, needed_then, misfits, end, spare }
        };
        pools.into_iter().enumerate().map(outlook).collect()
    }

    pub fn is_autoscaled(&self) -> bool {
        self.provider.as_ref().is_some_and(Provider::adds_nodes)
    }

    /// Returns the size or the limit that gives the pool this many usable nodes.
    pub fn size_for(&self, usable: u32) -> u32 {
        usable + self.pool.size() - self.pool.usable()
    }

    pub(super) fn removable(&self) -> Vec<String> {
        let surplus =
            if self.is_autoscaled() { 0 } else { self.pool.usable().saturating_sub(self.needed_then) };
        let idle = self.pool.nodes().filter(|node| node.is_usable() && node.workloads == 0);
        idle.take(surplus as usize).map(|node| node.name.clone()).collect()
    }
}

fn spare_nodes(pool: &Pool<'_>, history: &PoolHistory, limit: u32) -> Option<SpareNodes> {
    let room = pool.template().room();
    let in_nodes = |(used, room): (&Vec<f64>, f64)| Surge::of(used).map(|surge| (surge.rise / room, surge));
    let surges = [(&history.cpu, room.cpu), (&history.memory, room.memory)].into_iter().filter_map(in_nodes);
    let (nodes, surge) = surges.max_by(|a, b| a.0.total_cmp(&b.0))?;
    let nodes = (nodes.round() as u32).min(MAX_SPARE_NODES).min(limit.saturating_sub(pool.size()));
    let from = history.end + SignedDuration::from_hours(surge.starts_in as i64) - LEAD;
    (nodes > 0).then_some(SpareNodes { nodes, from, hours: surge.hours + 1 })
}

impl PoolOutlook<'_> {
    /// Describes the growth: `+1.5 cores a day, +2 GiB a day`.
    pub fn growth_in_words(&self) -> Option<String> {
        let parts = ["cpu", "memory"].into_iter().zip(&self.growth).filter_map(|(name, growth)| {
            let slope = growth.as_ref()?.slope;
            let sign = if slope < 0.0 { "-" } else { "+" };
            Some(format!("{sign}{} a day", connect::metric::amount(name, slope.abs())))
        });
        let parts: Vec<String> = parts.collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    }
}
