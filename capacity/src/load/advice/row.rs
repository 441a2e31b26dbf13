//! The size that the usage of each container asks for, and the size that it gets.

use super::room::{Amounts, Room, Scale};
use super::{MARGIN, MIB, MIN_HOURS, SizeChange, SizeConstraint, SizeFinding};
use super::{is_worth_lowering, least_change, round_up};
use model::{Allowance, ContainerLoad, ContainerSize, Heap, LoadSummary, Resource, WorkloadSize};
use std::collections::BTreeSet;

/// A shorter history can lack a weekly peak, so it lowers no limit.
const WEEK_HOURS: u32 = 7 * 24;
/// The factor by which a limit exceeds the peak.
const LIMIT_MARGIN: f64 = 1.3;
/// The factor by which a memory limit exceeds the heap. A runtime also needs stacks, code and buffers.
const HEAP_MARGIN: f64 = 1.25;
/// After an out-of-memory kill, the memory grows by this factor, and at least by these bytes.
const AFTER_KILL: (f64, f64) = (1.2, 100.0 * MIB);
/// The factor by which the CPU limit of a throttled container grows.
const AFTER_THROTTLING: f64 = 1.5;
/// Stored amounts are less exact than declared ones.
const SAME: f64 = 1.001;
/// A container can need room that a later one frees, so each has several turns.
const TURNS: usize = 3;

/// One resource of all containers in a pod.
pub(super) struct Rows<'a> {
    pub all: Vec<Row<'a>>,
    pub resource: Resource,
    size: &'a WorkloadSize,
}

/// One resource of one container.
pub(super) struct Row<'a> {
    pub container: &'a ContainerSize,
    resource: Resource,
    pub now: Allowance,
    /// `None` if Petrel cannot change the container, or knows too little about it.
    pub load: Option<&'a ContainerLoad>,
    pub mean_cores: f64,
    is_guaranteed: bool,
    /// True if a target of the autoscaler is a percentage of the request.
    pub is_covered: bool,
    /// The request that the usage asks for.
    pub request: Option<f64>,
    /// The advice. [`Rows::settle`] sets it, and the constraints.
    pub to: Allowance,
    pub constraints: BTreeSet<SizeConstraint>,
}

impl<'a> Rows<'a> {
    /// Asks for the requests of containers whose autoscaler does not depend on them.
    pub fn alone(size: &'a WorkloadSize, resource: Resource, all: &'a LoadSummary) -> Rows<'a> {
        let (is_guaranteed, together) = (size.is_guaranteed(), Amounts::sum(&size.containers, resource));
        let row = |container: &'a ContainerSize| {
            let (now, seen) = (container.of(resource), all.containers.get(&container.name));
            let mut row = Row {
                container,
                resource,
                now,
                load: seen.filter(|load| !container.is_injected && load.hours >= MIN_HOURS),
                mean_cores: seen.map_or(0.0, |load| load.mean_cores),
                is_guaranteed,
                is_covered: false,
                request: now.request,
                to: now,
                constraints: BTreeSet::new(),
            };
            row.request = row.load.map(|load| row.asked(load, together.minus(now))).or(now.request);
            row
        };
        Rows { all: size.containers.iter().map(row).collect(), resource, size }
    }

    /// Gives each container the size nearest to its request that is safe, and that Kubernetes admits.
    pub fn settle(&mut self) {
        let mut together = Amounts::sum(&self.size.containers, self.resource);
        let init = Amounts::largest(&self.size.init_containers, self.resource);
        self.all.iter_mut().for_each(|row| row.to = row.now);
        for _ in 0..TURNS {
            for row in self.all.iter_mut().filter(|row| row.load.is_some()) {
                let others = together.minus(row.to);
                row.settle(&Room::all(self.size, self.resource, row.now, others, init));
                together = others.plus(row.to);
            }
        }
    }
}

impl Row<'_> {
    fn asked(&self, load: &ContainerLoad, others: Amounts) -> f64 {
        let resource = self.resource;
        let (used, wanted) = match (resource, self.limit_follows()) {
            (Resource::Cpu, false) => (load.busy_cores, load.busy_cores * MARGIN),
            // The peak includes the bursts of the other containers, which their limits bound.
            (Resource::Cpu, true) => {
                (load.busy_cores.max(load.peak_cores - others.limit), self.for_peak(load))
            }
            (Resource::Memory, false) => (load.peak_bytes, (load.peak_bytes * MARGIN).max(after_kill(load))),
            (Resource::Memory, true) => (load.peak_bytes, self.for_peak(load)),
        };
        let wanted = round_up(resource, wanted);
        // Extra replicas are no reason for smaller pods until they have lasted.
        let settled = if resource == Resource::Cpu { load.settled_cores * MARGIN } else { 0.0 };
        let lowest = wanted.max(round_up(resource, settled));
        match self.now.request {
            Some(now) if self.is_killed() || used > now * SAME && wanted - now >= least_change(resource) => {
                wanted
            }
            Some(now) if self.was_throttled() || !is_worth_lowering(resource, now, lowest) => now,
            _ => lowest,
        }
    }

    /// Returns the limit that the highest usage needs.
    fn for_peak(&self, load: &ContainerLoad) -> f64 {
        match self.resource {
            Resource::Cpu => load.peak_cores.max(load.busy_cores) * LIMIT_MARGIN,
            Resource::Memory => (load.peak_bytes * LIMIT_MARGIN).max(after_kill(load)),
        }
    }

    /// Returns the limit that the heap needs.
    fn for_heap(&self) -> f64 {
        match self.container.heap.filter(|_| self.resource == Resource::Memory) {
            Some(Heap::Bytes(bytes)) => round_up(self.resource, (bytes * HEAP_MARGIN / MIB).ceil() * MIB),
            Some(Heap::Unknown) => f64::INFINITY,
            None => 0.0,
        }
    }

    /// Returns the lowest limit that is safe, which is at most the present one.
    fn lowest_limit(&self) -> f64 {
        let now = self.now.limit.unwrap_or(0.0);
        match self.load.filter(|_| self.has_week() && !self.was_throttled()) {
            Some(load) => {
                self.whole(round_up(self.resource, self.for_peak(load))).max(self.for_heap()).min(now)
            }
            None => now,
        }
    }

    fn has_week(&self) -> bool {
        self.load.is_some_and(|load| load.hours >= WEEK_HOURS)
    }

    /// Returns true if the limit equals the request, and shall go on doing so.
    fn limit_follows(&self) -> bool {
        let is_equal = self.now.limit.is_some() && self.now.limit == self.now.request;
        self.is_guaranteed || self.resource == Resource::Memory && self.has_week() && is_equal
    }

    /// Returns true if the kubelet can give the container cores of its own.
    fn has_whole_cores(&self) -> bool {
        self.is_guaranteed
            && self.resource == Resource::Cpu
            && self.now.limit.is_some_and(|now| now.fract() == 0.0)
    }

    fn whole(&self, amount: f64) -> f64 {
        if self.has_whole_cores() { amount.ceil() } else { amount }
    }

    /// Returns true if a limit has hidden how much CPU the container needs.
    pub fn was_throttled(&self) -> bool {
        self.resource == Resource::Cpu && self.load.is_some_and(|load| load.throttled_at.is_some())
    }

    /// Returns the limit that the container has reached, unless it has a higher one now.
    fn reached_limit(&self) -> Option<f64> {
        let load = self.load?;
        let reached = if self.resource == Resource::Cpu { load.throttled_at } else { load.killed_at }?;
        (self.now.limit? <= reached * SAME).then_some(reached)
    }

    pub fn is_killed(&self) -> bool {
        self.resource == Resource::Memory && self.reached_limit().is_some()
    }

    /// Returns a safe size with at least this request.
    fn with_limit(&self, request: Option<f64>) -> Allowance {
        let throttled = self.reached_limit().filter(|_| self.resource == Resource::Cpu);
        let raised = throttled.map(|reached| round_up(self.resource, reached * AFTER_THROTTLING));
        let least = request.unwrap_or(0.0).max(raised.unwrap_or(0.0));
        if self.limit_follows() {
            let both = Some(self.whole(least.max(self.lowest_limit())));
            return Allowance { request: both, limit: both };
        }
        Allowance { request, limit: self.now.limit.map(|limit| limit.max(least)) }
    }

    fn settle(&mut self, rooms: &[Room]) {
        let (resource, now, wanted) = (self.resource, self.now, self.with_limit(self.request));
        let mut constraints = BTreeSet::new();
        if self.request < now.request && self.request < wanted.request {
            let heap = match self.container.heap {
                Some(Heap::Unknown) => SizeConstraint::UnknownHeap(self.container.name.clone()),
                _ => SizeConstraint::Heap(self.container.name.clone()),
            };
            constraints.extend((Some(self.for_heap()) >= wanted.request).then_some(heap));
            constraints.extend((!self.has_week()).then_some(SizeConstraint::ShortHistory));
        }
        let scale = Scale {
            now,
            steps: match resource {
                Resource::Cpu if self.has_whole_cores() => 1.0,
                Resource::Cpu => 1000.0,
                Resource::Memory => 1.0 / MIB,
            },
            lowest_limit: self.lowest_limit(),
            limit_follows: self.limit_follows(),
        };
        let mut to = scale.fit(wanted, rooms, &mut constraints);
        // What the constraints leave of a change may not be worth a rollout.
        let (before, after) = (Amounts::of(now), Amounts::of(to));
        let growth = (after.request - before.request).max(after.limit - before.limit);
        if after.request < before.request {
            if !is_worth_lowering(resource, before.request, after.request) {
                to = scale.fit(self.with_limit(now.request), rooms, &mut constraints);
            }
        } else if to != wanted && growth < least_change(resource) {
            to = scale.fit(now, rooms, &mut constraints);
        }
        (self.to, self.constraints) = (to, constraints);
    }

    /// Returns what the container lacks, also if a constraint leaves no room for it.
    pub fn finding(&self) -> SizeFinding {
        match (self.resource, self.reached_limit()) {
            (Resource::Memory, Some(_)) => SizeFinding::OutOfMemory,
            (Resource::Cpu, Some(_)) => SizeFinding::Throttled,
            _ if self.request > self.now.request => SizeFinding::Starved,
            _ => SizeFinding::Right,
        }
    }

    pub fn change(&self) -> Option<SizeChange> {
        let Row { resource, now, to, .. } = *self;
        (to != now).then(|| SizeChange { container: self.container.name.clone(), resource, from: now, to })
    }
}

fn after_kill(load: &ContainerLoad) -> f64 {
    load.killed_at.map_or(0.0, |at| (at * AFTER_KILL.0).max(at + AFTER_KILL.1))
}
