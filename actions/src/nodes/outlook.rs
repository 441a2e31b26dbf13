//! Forecasts how many nodes each pool needs, and when it runs out.

use super::MAX_SPARE_NODES;
use super::demand::{
    Demand, MAX_PODS, arrivals, count, fewest, homes, phase, share, supply, takes, with_nodes,
};
use super::history::{PoolHistory, STEP};
use super::layout::Layout;
use super::pool::Pool;
use super::provider::{Provider, Sources};
use super::scheduler::{Role, Rules, Scheduler};
use cluster::{Cluster, ClusterError};
use forecast::capacity::nodes::{Growth, Size, Surge, with_headroom};
use jiff::{SignedDuration, Timestamp};
use ledger::Ledger;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

const DAY_S: u64 = 86_400;
const YEAR: Duration = Duration::from_secs(365 * DAY_S);
/// `cost` advises removing a node only if the forecast does not need it within this time.
const REMOVABLE_FOR: Duration = Duration::from_secs(30 * DAY_S);
/// The most nodes that Kubernetes supports. A higher limit is no limit.
const MAX_NODES: u32 = 5_000;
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

/// When the first pod fits neither on the pool's nodes, nor on those that its autoscaler may add.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum End {
    Unknown,
    /// Present pods do not fit.
    Now,
    /// The days at the expected growth, and at a growth that has a risk of 10 %.
    In {
        resource: &'static str,
        likely: Option<f64>,
        early: f64,
    },
    NotWithinAYear,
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

/// Returns the pools that will probably run out within `ahead`, each with the resource and the days.
pub async fn pools_that_run_out(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    ahead: Duration,
    now: Timestamp,
) -> Result<Vec<(String, &'static str, f64)>, ClusterError> {
    let layout = Layout::read(cluster, ledger).await?;
    let forecast = NodeForecast::read(cluster, ledger, &layout, ahead, now).await?;
    let runs_out = |outlook: PoolOutlook<'_>| match outlook.end {
        End::Now => Some((outlook.pool.name, "room", 0.0)),
        End::In { resource, likely: Some(days), .. } if days * DAY_S as f64 <= ahead.as_secs_f64() => {
            Some((outlook.pool.name, resource, days))
        }
        _ => None,
    };
    Ok(forecast.pools.into_iter().filter_map(runs_out).collect())
}

/// Returns the nodes without workloads that the forecast does not need. Leaves out autoscaled pools.
pub async fn removable(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    now: Timestamp,
) -> Result<Vec<String>, ClusterError> {
    let layout = Layout::read(cluster, ledger).await?;
    if layout.nodes.iter().all(|node| node.workloads > 0 || node.is_of_control_plane()) {
        return Ok(Vec::new());
    }
    let forecast = NodeForecast::read(cluster, ledger, &layout, REMOVABLE_FOR, now).await?;
    Ok(forecast.pools.iter().flat_map(PoolOutlook::removable).collect())
}

impl<'a> PoolOutlook<'a> {
    /// `history` has an entry for each pool, or none. A pending pod counts for one of the pools.
    pub fn of_all(
        layout: &Layout,
        pools: Vec<Pool<'a>>,
        mut providers: BTreeMap<String, Provider>,
        history: Vec<PoolHistory>,
        ahead: Duration,
    ) -> Vec<PoolOutlook<'a>> {
        let (rules, pending) = (Rules::new(layout, &[]), layout.pending_pods(|_| true));
        let homes = homes(&rules, &pools, pending.keys().copied());
        let mut history = history.into_iter();
        let outlook = |(place, pool): (usize, Pool<'a>)| {
            let mut pending = pending.clone();
            pending.retain(|kind, _| homes.get(kind) == Some(&place));
            let (provider, history) = (providers.remove(&pool.name), history.next().unwrap_or_default());
            PoolOutlook::of(&rules, pool, provider, pending, &history, ahead)
        };
        pools.into_iter().enumerate().map(outlook).collect()
    }

    fn of(
        rules: &Rules<'_>,
        pool: Pool<'a>,
        provider: Option<Provider>,
        pending: Demand,
        history: &PoolHistory,
        ahead: Duration,
    ) -> PoolOutlook<'a> {
        let growth = [&history.cpu, &history.memory].map(|used| Growth::of(used, STEP));
        let limit = provider.as_ref().filter(|one| one.adds_nodes()).map(|one| one.max_nodes);
        let simulation = Simulation::new(rules, &pool, pending, growth);
        let (now, misfits) = simulation.nodes_for(&[]);
        let added = simulation.growth_within(ahead);
        let then = if added.is_empty() { now } else { simulation.nodes_for(&added).0.max(now) };
        let end = simulation.end(limit, misfits);
        // An autoscaler replaces the nodes of a lost zone by itself.
        let zones = if limit.is_some() { 1 } else { pool.zones() };
        let spare = limit.and_then(|limit| spare_nodes(&pool, history, limit));
        let (needed_now, needed_then) = (with_headroom(now, zones), with_headroom(then, zones));
        PoolOutlook { pool, provider, growth, needed_now, needed_then, misfits, end, spare }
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

/// Places the pods of one pool on its own nodes.
struct Simulation<'s> {
    rules: &'s Rules<'s>,
    pool: &'s Pool<'s>,
    growth: [Option<Growth>; 2],
    /// The usable nodes, the fullest first.
    usable: Vec<usize>,
    /// The pending pods, and those on dead and cordoned nodes.
    homeless: Vec<usize>,
    /// The requests of the pool's pods, with the pending ones.
    requested: Size,
}

impl<'s> Simulation<'s> {
    fn new(
        rules: &'s Rules<'s>,
        pool: &'s Pool<'s>,
        pending: Demand,
        growth: [Option<Growth>; 2],
    ) -> Simulation<'s> {
        let nodes = &rules.layout.nodes;
        let (mut usable, lost): (Vec<usize>, Vec<usize>) =
            pool.places.iter().copied().partition(|place| nodes[*place].is_usable());
        let load = |place: usize| share(nodes[place].requested, nodes[place].size());
        usable.sort_by(|a, b| load(*b).total_cmp(&load(*a)));
        let homeless = arrivals(rules, &pending, pool.template().room());
        let mut simulation = Simulation { rules, pool, growth, usable, homeless, requested: Size::default() };
        simulation.requested = pool.requested() + simulation.size_of(&simulation.homeless);
        let stranded = simulation.workloads_on(&lost);
        simulation.homeless.extend(stranded);
        simulation
    }

    fn workloads_on(&self, nodes: &[usize]) -> Vec<usize> {
        let all = nodes.iter().flat_map(|node| &self.rules.residents[*node]).copied();
        all.filter(|kind| !self.rules.kinds[*kind].shape.is_of_node()).collect()
    }

    fn size_of(&self, pods: &[usize]) -> Size {
        pods.iter().fold(Size::default(), |sum, kind| sum + self.rules.kinds[*kind].shape.size())
    }

    /// Returns a scheduler in which the pool has only its fullest nodes.
    fn with_fullest(&self, nodes: usize) -> Scheduler<'s> {
        let mut roles = vec![Role::Outside; self.rules.layout.nodes.len()];
        self.pool.places.iter().for_each(|place| roles[*place] = Role::Removed);
        self.usable[..nodes].iter().for_each(|place| roles[*place] = Role::Open);
        Scheduler::new(self.rules, |node| roles[node])
    }

    /// Returns the fewest usable nodes for the pool's pods and these further ones, and the misfits.
    fn nodes_for(&self, added: &[usize]) -> (u32, u32) {
        let (pods, all) = ([self.homeless.as_slice(), added].concat(), self.usable.len());
        let found = supply(&self.with_fullest(all), self.pool, &count(pods.iter().copied()));
        let misfits = found.misfits.len();
        let is_enough = |nodes: u32| {
            let moved = self.workloads_on(&self.usable[nodes as usize..]);
            let demand = count(pods.iter().copied().chain(moved));
            let pods = arrivals(self.rules, &demand, self.pool.template().room());
            self.with_fullest(nodes as usize).place_all(pods).len() <= misfits
        };
        let nodes = match found.more {
            0 => fewest(self.at_least(misfits, &pods), all as u32, is_enough),
            more => all as u32 + more,
        };
        (nodes, misfits as u32)
    }

    /// Returns how many of the fullest nodes offer as much as the pods request.
    fn at_least(&self, misfits: usize, more: &[usize]) -> u32 {
        let more = if misfits == 0 { self.size_of(more) } else { Size::default() };
        let mut left = self.size_of(&self.workloads_on(&self.usable)) + more;
        let is_needed = |place: &&usize| {
            let is_needed = left.cpu > 1e-6 || left.memory > 1.0;
            left = left - self.rules.layout.nodes[**place].room();
            is_needed
        };
        self.usable.iter().take_while(is_needed).count() as u32
    }

    /// Returns the pods that the growth adds, one after another. Each workload grows by the same factor.
    fn new_pods(&self) -> impl Iterator<Item = usize> {
        let mut present =
            count(self.workloads_on(&self.usable).into_iter().chain(self.homeless.iter().copied()));
        present.retain(|kind, _| takes(self.rules, self.pool, *kind));
        let step = |pods: u32| (1 << 40) / u64::from(pods);
        let first =
            |(kind, pods): (usize, u32)| Reverse(((step(pods) as f64 * phase(kind)) as u64, kind, pods));
        let mut due: BinaryHeap<Reverse<(u64, usize, u32)>> = present.into_iter().map(first).collect();
        let next = move || {
            let Reverse((at, kind, pods)) = due.pop()?;
            due.push(Reverse((at + step(pods), kind, pods)));
            Some(kind)
        };
        std::iter::from_fn(next).take(MAX_PODS)
    }

    /// Returns how much more than now the pods request at the daily peak after some time.
    fn rise(&self, after: Duration) -> Size {
        let rise =
            |growth: Option<Growth>, now: f64| growth.map_or(0.0, |growth| growth.peak(now, after) - now);
        Size {
            cpu: rise(self.growth[0], self.requested.cpu),
            memory: rise(self.growth[1], self.requested.memory),
        }
    }

    /// Returns the new pods up to a rise. Each comes with the requests of all new pods before it.
    fn new_pods_within(&self, after: Duration) -> impl Iterator<Item = (usize, Size)> {
        let (rise, mut sum) = (self.rise(after), Size::default());
        // A rise of a resource that only DaemonSets request adds no pods.
        let all = self.size_of(&self.workloads_on(&self.usable)) + self.size_of(&self.homeless);
        self.new_pods().map_while(move |kind| {
            let (before, size) = (sum, self.rules.kinds[kind].shape.size());
            sum = sum + size;
            // Round to the nearest pod, so that noise adds none.
            let is_due = all.cpu > 0.0 && before.cpu + size.cpu / 2.0 < rise.cpu
                || all.memory > 0.0 && before.memory + size.memory / 2.0 < rise.memory;
            is_due.then_some((kind, before))
        })
    }

    fn growth_within(&self, after: Duration) -> Vec<usize> {
        self.new_pods_within(after).map(|(kind, _)| kind).collect()
    }

    /// `limit` is the number of nodes up to which an autoscaler grows the pool.
    fn end(&self, limit: Option<u32>, misfits: u32) -> End {
        if limit.is_some_and(|limit| limit > MAX_NODES) {
            return End::NotWithinAYear;
        }
        let more = limit.map_or(0, |limit| limit.saturating_sub(self.pool.size()));
        let mut scheduler = with_nodes(&self.with_fullest(self.usable.len()), self.pool, more);
        let present =
            arrivals(self.rules, &count(self.homeless.iter().copied()), self.pool.template().room());
        if scheduler.place_all(present).len() > misfits as usize {
            return End::Now;
        }
        if self.growth.iter().all(Option::is_none) {
            return End::Unknown;
        }
        let Some((_, room)) = self.new_pods_within(YEAR).find(|(kind, _)| !scheduler.place(*kind)) else {
            return End::NotWithinAYear;
        };
        let full = self.requested + room;
        let end = |((resource, now, full), growth): ((&'static str, f64, f64), Option<Growth>)| {
            let growth = growth.filter(|growth| growth.peak(now, YEAR) > now)?;
            let [likely, early, _] = Growth { level: growth.level.max(now), ..growth }.runs_out(full);
            Some((resource, likely, early?))
        };
        let resources =
            [("cpu", self.requested.cpu, full.cpu), ("memory", self.requested.memory, full.memory)];
        let first = resources.into_iter().zip(self.growth).filter_map(end).min_by(|a, b| a.2.total_cmp(&b.2));
        first.map_or(End::NotWithinAYear, |(resource, likely, early)| End::In { resource, likely, early })
    }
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

impl std::fmt::Display for End {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            End::Unknown => f.write_str("unknown"),
            End::Now => f.write_str("now"),
            End::In { resource, likely: Some(likely), .. } if likely < 1.0 => {
                write!(f, "{resource}: within a day")
            }
            End::In { resource, likely: Some(likely), early } => {
                write!(f, "{resource}: in {likely:.0} d (10 % risk: in {early:.0} d)")
            }
            End::In { resource, likely: None, early } => write!(f, "{resource}: 10 % risk: in {early:.0} d"),
            End::NotWithinAYear => f.write_str("not within a year"),
        }
    }
}
