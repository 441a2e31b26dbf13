//! Finds how many nodes a pool needs for its pods, now and after they have grown.

use super::demand::{
    Demand, MAX_PODS, arrivals, count, fewest, homes, phase, share, supply, takes, with_nodes,
};
use super::layout::Layout;
use super::pool::Pool;
use super::scheduler::{Role, Rules, Scheduler};
use forecast::capacity::nodes::{Growth, Size};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

const YEAR: Duration = Duration::from_hours(365 * 24);
/// The most nodes that Kubernetes supports. A higher limit is no limit.
const MAX_NODES: u32 = 5_000;

#[derive(Clone, Copy)]
pub struct PoolTrend {
    /// The growth of the requested cpu and memory.
    pub growth: [Option<Growth>; 2],
    /// The number of nodes up to which an autoscaler grows the pool.
    pub limit: Option<u32>,
}

#[derive(Clone, Copy)]
pub struct PoolNeed {
    /// The fewest usable nodes for the present and the pending pods.
    pub now: u32,
    /// The same for the daily peak after the growth.
    pub then: u32,
    /// The pods that no number of nodes helps.
    pub misfits: u32,
    pub end: End,
}

/// When the first pod fits neither on the pool's nodes, nor on those that its autoscaler may add.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum End {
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

impl Layout {
    /// Returns what each pool needs within `ahead`. A pending pod counts for one of the pools.
    pub fn needs(&self, pools: &[Pool<'_>], trends: &[PoolTrend], ahead: Duration) -> Vec<PoolNeed> {
        let (rules, pending) = (Rules::new(self, &[]), self.pending_pods(|_| true));
        let homes = homes(&rules, pools, pending.keys().copied());
        let need = |(place, (pool, trend)): (usize, (&Pool<'_>, &PoolTrend))| {
            let mut pending = pending.clone();
            pending.retain(|kind, _| homes.get(kind) == Some(&place));
            let simulation = Simulation::new(&rules, pool, pending, trend.growth);
            let (now, misfits) = simulation.nodes_for(&[]);
            let added = simulation.growth_within(ahead);
            let then = if added.is_empty() { now } else { simulation.nodes_for(&added).0.max(now) };
            PoolNeed { now, then, misfits, end: simulation.end(trend.limit, misfits) }
        };
        pools.iter().zip(trends).enumerate().map(need).collect()
    }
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
