//! Finds the fewest nodes on which the scheduler places a number of pods.

use super::pool::Pool;
use super::scheduler::{Rules, Scheduler};
use forecast::capacity::nodes::Size;
use std::collections::{BTreeMap, HashMap};

/// The number of pods of each kind.
pub(super) type Demand = BTreeMap<usize, u32>;

/// The most pods that one simulation places. Kubernetes supports 150,000 in a cluster.
pub(super) const MAX_PODS: usize = 200_000;
/// A pod above this share of a node waits for an empty one. Small pods would otherwise take a part
/// of each new node, however many there are.
const LARGE: f64 = 1.0 / 3.0;
/// The nodes that the scheduler needs depend on the order of the pods, most of all if they are few.
/// So a proposal must be enough in up to this many orders, with this many pods in all of them.
/// The real order is one more, and is the worst of all with a chance of about one in this number.
const MAX_ORDERS: usize = 64;
const PODS_OF_ALL_ORDERS: usize = 4_000;

pub(super) fn count(pods: impl IntoIterator<Item = usize>) -> Demand {
    let mut demand = Demand::new();
    pods.into_iter().for_each(|kind| *demand.entry(kind).or_default() += 1);
    demand
}

/// Returns a number between 0 and 1 for each kind. Any few of them lie evenly in this range.
pub(super) fn phase(kind: usize) -> f64 {
    (0.5 + kind as f64 * 0.618_033_988_749_895).fract()
}

/// Returns the larger of the shares of cpu and memory.
pub(super) fn share(part: Size, whole: Size) -> f64 {
    let of = |part: f64, whole: f64| if part > 0.0 { part / whole.max(f64::MIN_POSITIVE) } else { 0.0 };
    of(part.cpu, whole.cpu).max(of(part.memory, whole.memory))
}

/// Returns the pods in the order in which the scheduler gets them. Workloads grow at the same time,
/// so their pods alternate.
pub(super) fn arrivals(rules: &Rules<'_>, demand: &Demand, node: Size) -> Vec<usize> {
    arrivals_in_order(rules, demand, node, 0)
}

/// In each even order, the largest ordinary pod comes last, when it is hardest to place.
fn arrivals_in_order(rules: &Rules<'_>, demand: &Demand, node: Size, order: usize) -> Vec<usize> {
    let size = |kind: usize| share(rules.kinds[kind].shape.size(), node);
    let ordinary = demand.keys().copied().filter(|kind| size(*kind) <= LARGE);
    let largest = ordinary.max_by(|a, b| size(*a).total_cmp(&size(*b))).filter(|_| order.is_multiple_of(2));
    let mut pods: Vec<(f64, usize)> = Vec::new();
    for (&kind, &count) in demand {
        let size = size(kind);
        let phase = if Some(kind) == largest { 1.0 } else { phase(kind * (order + 1) + order * order) };
        let time = |pod: u32| if size > LARGE { -size } else { (f64::from(pod) + phase) / f64::from(count) };
        pods.extend((0..count).take(MAX_PODS - pods.len()).map(|pod| (time(pod), kind)));
    }
    pods.sort_by(|a, b| a.0.total_cmp(&b.0));
    pods.into_iter().map(|(_, kind)| kind).collect()
}

/// Returns for each kind the position of the pool that would get a node for it: the one in which
/// most pods of its workload run, or else the first whose nodes take it.
pub(super) fn homes(
    rules: &Rules<'_>,
    pools: &[Pool<'_>],
    kinds: impl Iterator<Item = usize>,
) -> HashMap<usize, usize> {
    let mut by_workload: HashMap<(&str, &str), Vec<&[usize]>> = HashMap::new();
    for group in &rules.layout.groups {
        let key = (group.shape.namespace.as_str(), group.shape.owner.as_str());
        by_workload.entry(key).or_default().push(group.nodes.as_slice());
    }
    let home = |kind: usize| {
        let shape = rules.kinds[kind].shape;
        let own = by_workload.get(&(shape.namespace.as_str(), shape.owner.as_str()));
        let running = |pool: &Pool<'_>| {
            own.into_iter().flatten().copied().flatten().filter(|node| pool.has(**node)).count()
        };
        let possible = (0..pools.len()).rev().filter(|pool| takes(rules, &pools[*pool], kind));
        Some((kind, possible.max_by_key(|pool| running(&pools[*pool]))?))
    };
    kinds.filter_map(home).collect()
}

/// Returns true if a new node of the pool could take such a pod.
pub(super) fn takes(rules: &Rules<'_>, pool: &Pool<'_>, kind: usize) -> bool {
    pool.templates.iter().any(|like| rules.fits_new_node(kind, *like))
}

/// Returns a copy of the scheduler with more nodes, which the pool's zones get in turn.
pub(super) fn with_nodes<'r>(present: &Scheduler<'r>, pool: &Pool<'_>, more: u32) -> Scheduler<'r> {
    let mut scheduler = present.clone();
    pool.templates.iter().cycle().take(more as usize).for_each(|like| scheduler.add_node(*like));
    scheduler
}

/// How many more nodes a pool needs for some pods.
pub(super) struct Supply<'r> {
    pub more: u32,
    /// The pods that no number of nodes helps.
    pub misfits: Vec<usize>,
    /// The scheduler with these nodes and the other pods.
    pub scheduler: Scheduler<'r>,
}

pub(super) fn supply<'r>(present: &Scheduler<'r>, pool: &Pool<'_>, demand: &Demand) -> Supply<'r> {
    let (rules, node) = (present.rules, pool.template().room());
    let mut scheduler = present.clone();
    let mut misfits = scheduler.place_all(arrivals(rules, demand, node));
    if misfits.is_empty() {
        return Supply { more: 0, misfits, scheduler };
    }
    // Double the new nodes until the last ones take no pod.
    let mut plenty = 0;
    while !misfits.is_empty() {
        let (before, more) = (misfits.len(), plenty.max(pool.zones()));
        scheduler = with_nodes(&scheduler, pool, more);
        misfits = scheduler.place_all(misfits);
        if misfits.len() == before {
            break;
        }
        plenty += more;
    }
    let mut possible = demand.clone();
    for kind in &misfits {
        possible.entry(*kind).and_modify(|count| *count -= 1);
    }
    let attempt = |more: u32, pods: &[usize]| {
        let mut scheduler = with_nodes(present, pool, more);
        let is_enough = scheduler.place_all(pods.to_vec()).is_empty();
        (is_enough, scheduler)
    };
    let usual = arrivals(rules, &possible, node);
    // Nodes that come all at once fill less tightly than those above.
    let (mut more, most) = (0, 2 * plenty);
    for order in (0..(PODS_OF_ALL_ORDERS / usual.len().max(1)).clamp(2, MAX_ORDERS)).rev() {
        let pods = arrivals_in_order(rules, &possible, node, order);
        let is_enough = |more: u32| attempt(more, &pods).0;
        if !is_enough(more) {
            more = if is_enough(most) { fewest(more + 1, most, is_enough) } else { more.max(plenty) };
        }
    }
    Supply { more, misfits, scheduler: attempt(more, &usual).1 }
}

/// Returns the lowest number in a range that is enough, or else the end of the range.
pub(super) fn fewest(mut low: u32, mut high: u32, is_enough: impl Fn(u32) -> bool) -> u32 {
    while low < high {
        let middle = low + (high - low) / 2;
        if is_enough(middle) { high = middle } else { low = middle + 1 }
    }
    high
}
