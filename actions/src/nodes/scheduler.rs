//! Places pods on nodes like kube-scheduler: on the best node that passes all hard rules.

use super::demand::phase;
use super::layout::{ClusterNode, Layout, PodShape, ZONE};
use super::score::{Candidate, best};
use model::{LabelRule, NODE_NAME_KEY, PodTerm, SpreadRule};
use std::collections::{BTreeSet, HashMap};

const HOSTNAME: &str = "kubernetes.io/hostname";
/// The positions of the resources that every node has.
const CPU: usize = 0;
const MEMORY: usize = 1;
const PODS: usize = 2;
/// Like kube-scheduler, the model stops looking when it has found enough nodes that take a pod.
const MAX_CANDIDATES: usize = 50;

/// The shapes of pods in a form that is quick to check. A shape's position is its *kind*: first come
/// the groups of the layout, then the extra shapes.
pub(super) struct Rules<'a> {
    pub layout: &'a Layout,
    pub kinds: Vec<PodKind<'a>>,
    /// For each node, what it offers of each resource, in thousandths. A host port is a resource too.
    offers: Vec<Vec<f64>>,
    /// For each node, the kinds of its pods.
    pub residents: Vec<Vec<usize>>,
    /// For each counter of pods, the position of its topology.
    counters: Vec<usize>,
    topologies: Vec<Topology>,
    /// The zone of each node that has one.
    zones: Vec<Option<usize>>,
    zone_count: usize,
    workload_count: usize,
}

pub(super) struct PodKind<'a> {
    pub shape: &'a PodShape,
    /// Equal for all kinds with the same owner.
    workload: usize,
    /// Positions of resources, with their amounts.
    needs: Vec<(usize, f64)>,
    volumes: Vec<&'a [Vec<LabelRule>]>,
    /// The counters that count this pod.
    feeds: Vec<usize>,
    /// The counters that must be zero in the node's domain.
    avoids: Vec<usize>,
    /// The counters that must not be zero there.
    seeks: Vec<usize>,
    spreads: Vec<(usize, &'a SpreadRule)>,
}

/// A node label that divides the nodes into domains.
struct Topology {
    /// The domain of each node that has the label.
    domains: Vec<Option<usize>>,
    /// Each new node is a new domain.
    is_per_node: bool,
}

/// Gives each name a position.
fn position<'a>(names: &mut HashMap<&'a str, usize>, name: &'a str) -> usize {
    let next = names.len();
    *names.entry(name).or_insert(next)
}

impl<'a> Rules<'a> {
    pub fn new(layout: &'a Layout, extra: &[&'a PodShape]) -> Rules<'a> {
        let shapes = layout.groups.iter().map(|group| &group.shape).chain(extra.iter().copied());
        let mut resources = HashMap::from([("cpu", CPU), ("memory", MEMORY), ("pods", PODS)]);
        let mut ports = Vec::new();
        let (mut kinds, mut workloads) = (Vec::new(), HashMap::new());
        for shape in shapes {
            let mut needs = vec![(PODS, 1000.0)];
            for (resource, amount) in shape.requests.iter().filter(|(_, amount)| **amount > 0.0) {
                needs.push((position(&mut resources, resource), (amount * 1000.0).round()));
            }
            for port in &shape.rules.ports {
                let port = position(&mut resources, port);
                ports.push(port);
                needs.push((port, 1000.0));
            }
            let (feeds, avoids, seeks, spreads) = Default::default();
            let next = workloads.len();
            kinds.push(PodKind {
                shape,
                workload: *workloads.entry((&shape.namespace, &shape.owner)).or_insert(next),
                needs,
                volumes: layout.volume_rules(shape),
                feeds,
                avoids,
                seeks,
                spreads,
            });
        }
        let mut nothing = vec![0.0; resources.len()];
        ports.into_iter().for_each(|port| nothing[port] = 1000.0);
        let offer = |node: &ClusterNode| {
            let mut offer = nothing.clone();
            for (resource, amount) in &node.allocatable {
                if let Some(place) = resources.get(resource.as_str()) {
                    offer[*place] = (amount * 1000.0).round();
                }
            }
            offer
        };
        let mut residents = vec![Vec::new(); layout.nodes.len()];
        for (kind, group) in layout.groups.iter().enumerate() {
            group.nodes.iter().for_each(|node| residents[*node].push(kind));
        }
        let offers = layout.nodes.iter().map(offer).collect();
        let mut names = HashMap::new();
        let zones = layout.nodes.iter().map(|node| Some(position(&mut names, node.label(ZONE)?))).collect();
        let mut rules = Rules {
            layout,
            kinds,
            offers,
            residents,
            counters: Vec::new(),
            topologies: Vec::new(),
            zones,
            zone_count: names.len(),
            workload_count: workloads.len(),
        };
        rules.add_counters();
        rules
    }

    /// Adds a counter for each rule about other pods. Equal rules share their counters.
    fn add_counters(&mut self) {
        let shapes: Vec<&'a PodShape> = self.kinds.iter().map(|kind| kind.shape).collect();
        let mut by_namespace: HashMap<&str, Vec<usize>> = HashMap::new();
        for (kind, shape) in shapes.iter().copied().enumerate() {
            by_namespace.entry(&shape.namespace).or_default().push(kind);
        }
        let selected = |term: &PodTerm| -> Vec<usize> {
            let mut kinds: Vec<usize> = if term.namespaces.is_empty() {
                (0..shapes.len()).collect()
            } else {
                term.namespaces
                    .iter()
                    .filter_map(|name| by_namespace.get(name.as_str()))
                    .flatten()
                    .copied()
                    .collect()
            };
            kinds.retain(|kind| term.selects(&shapes[*kind].namespace, &shapes[*kind].labels));
            kinds
        };
        let mut keys = HashMap::new();
        // For each term, the counter of the pods that it selects, and of those that keep them away.
        let mut of_selected: HashMap<&'a PodTerm, usize> = HashMap::new();
        let mut of_repelling: HashMap<&'a PodTerm, usize> = HashMap::new();
        for (kind, shape) in shapes.iter().copied().enumerate() {
            let rules = &shape.rules;
            for term in rules.terms() {
                of_selected.entry(term).or_insert_with(|| {
                    let counter = self.add_counter(&mut keys, &term.topology);
                    selected(term).into_iter().for_each(|other| self.kinds[other].feeds.push(counter));
                    counter
                });
            }
            for term in &rules.apart {
                let counter = *of_repelling.entry(term).or_insert_with(|| {
                    let counter = self.add_counter(&mut keys, &term.topology);
                    selected(term).into_iter().for_each(|other| self.kinds[other].avoids.push(counter));
                    counter
                });
                self.kinds[kind].feeds.push(counter);
                self.kinds[kind].avoids.push(of_selected[term]);
            }
            self.kinds[kind].seeks = rules.near.iter().map(|term| of_selected[term]).collect();
            self.kinds[kind].spreads =
                rules.spread.iter().map(|rule| (of_selected[&rule.pods], rule)).collect();
        }
    }

    fn add_counter(&mut self, keys: &mut HashMap<&'a str, usize>, key: &'a str) -> usize {
        let topology = position(keys, key);
        if topology == self.topologies.len() {
            let (layout, mut values) = (self.layout, HashMap::new());
            let domains =
                layout.nodes.iter().map(|node| node.label(key).map(|value| position(&mut values, value)));
            self.topologies.push(Topology { domains: domains.collect(), is_per_node: key == HOSTNAME });
        }
        self.counters.push(topology);
        self.counters.len() - 1
    }

    /// Returns true if a new copy of this node has room for such a pod, and passes its rules about nodes.
    pub fn fits_new_node(&self, kind: usize, like: usize) -> bool {
        let (slot, kind) = (self.new_slot(like), &self.kinds[kind]);
        slot.has_room(kind) && self.admits(kind, &slot)
    }

    fn empty_slot(&self, node: usize, is_new: bool, role: Role) -> Slot {
        Slot { node, is_new, role, free: self.offers[node].clone() }
    }

    fn new_slot(&self, like: usize) -> Slot {
        let mut slot = self.empty_slot(like, true, Role::Open);
        self.overhead(like).for_each(|kind| slot.take(&self.kinds[kind]));
        slot
    }

    /// Returns the kinds of the pods that each copy of a node runs.
    fn overhead(&self, node: usize) -> impl Iterator<Item = usize> {
        self.residents[node].iter().copied().filter(|kind| self.kinds[*kind].shape.is_of_node())
    }

    fn admits(&self, kind: &PodKind<'_>, slot: &Slot) -> bool {
        self.tolerates(kind, slot)
            && self.meets(&kind.shape.rules.nodes, slot)
            && kind.volumes.iter().all(|alternatives| self.meets(alternatives, slot))
    }

    fn tolerates(&self, kind: &PodKind<'_>, slot: &Slot) -> bool {
        let taints = &self.layout.nodes[slot.node].state.taints;
        !taints.iter().any(|taint| taint.repels(&kind.shape.rules.tolerations))
    }

    fn meets(&self, alternatives: &[Vec<LabelRule>], slot: &Slot) -> bool {
        let node = &self.layout.nodes[slot.node];
        let holds = |rule: &LabelRule| {
            rule.holds(match rule.key.as_str() {
                NODE_NAME_KEY | HOSTNAME if slot.is_new => Some("a new node"),
                NODE_NAME_KEY => Some(node.name.as_str()),
                key => node.label(key),
            })
        };
        alternatives.is_empty() || alternatives.iter().any(|rules| rules.iter().all(holds))
    }
}

/// The part that a present node plays in a simulation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Open,
    /// It keeps its pods and takes no others.
    Closed,
    /// It is cordoned, and its workloads have left. It still is a domain for spread constraints.
    Drained,
    /// It is not part of the question. Its pods count only for affinity.
    Outside,
    Removed,
}

#[derive(Clone)]
struct Slot {
    /// The node of the layout. A new node is a copy of it.
    node: usize,
    is_new: bool,
    role: Role,
    free: Vec<f64>,
}

impl Slot {
    fn has_room(&self, kind: &PodKind<'_>) -> bool {
        kind.needs.iter().all(|(resource, amount)| self.free[*resource] >= *amount)
    }

    fn take(&mut self, kind: &PodKind<'_>) {
        kind.needs.iter().for_each(|(resource, amount)| self.free[*resource] -= amount);
    }
}

#[derive(Clone)]
pub(super) struct Scheduler<'r> {
    pub rules: &'r Rules<'r>,
    /// The nodes of the layout, and then the new ones.
    slots: Vec<Slot>,
    /// The positions of the slots that take pods.
    open: Vec<usize>,
    /// The number of attempts to place a pod. It decides between equally good nodes.
    turn: usize,
    /// For each workload, the slots that have its pods and their numbers, sorted by slot.
    in_slots: Vec<Vec<(usize, u32)>>,
    /// The number of pods for each workload and zone.
    in_zones: Vec<u32>,
    /// For each counter, the number of pods in each domain that has any.
    counts: Vec<HashMap<usize, u32>>,
}

impl<'r> Scheduler<'r> {
    pub fn new(rules: &'r Rules<'r>, role_of: impl Fn(usize) -> Role) -> Scheduler<'r> {
        let counts = vec![HashMap::new(); rules.counters.len()];
        let in_zones = vec![0; rules.workload_count * rules.zone_count];
        let in_slots = vec![Vec::new(); rules.workload_count];
        let mut scheduler =
            Scheduler { rules, slots: Vec::new(), open: Vec::new(), turn: 0, in_slots, in_zones, counts };
        for (node, residents) in rules.residents.iter().enumerate() {
            let role = role_of(node);
            let stays = |kind: &usize| match role {
                Role::Removed => false,
                Role::Drained => rules.kinds[*kind].shape.is_of_node(),
                Role::Open | Role::Closed | Role::Outside => true,
            };
            scheduler.add_slot(rules.empty_slot(node, false, role), residents.iter().copied().filter(stays));
        }
        scheduler
    }

    /// Adds a copy of a node of the layout, with the pods of its DaemonSets.
    pub fn add_node(&mut self, like: usize) {
        let rules = self.rules;
        self.add_slot(rules.empty_slot(like, true, Role::Open), rules.overhead(like));
    }

    fn add_slot(&mut self, slot: Slot, pods: impl Iterator<Item = usize>) {
        let (place, is_open) = (self.slots.len(), slot.role == Role::Open);
        self.slots.push(slot);
        pods.for_each(|kind| self.bind(kind, place));
        if is_open {
            self.open.push(place);
        }
    }

    /// Places pods in this order. Returns those for which no node has room.
    pub fn place_all(&mut self, mut pods: Vec<usize>) -> Vec<usize> {
        loop {
            let (before, mut is_stuck) = (pods.len(), vec![false; self.rules.kinds.len()]);
            pods.retain(|kind| {
                is_stuck[*kind] = is_stuck[*kind] || !self.place(*kind);
                is_stuck[*kind]
            });
            // A later pod can be the one that an affinity or a spread constraint has waited for.
            let depends_on_others = |kind: &usize| {
                let kind = &self.rules.kinds[*kind];
                !kind.seeks.is_empty() || !kind.spreads.is_empty()
            };
            if pods.len() == before || !pods.iter().any(depends_on_others) {
                return pods;
            }
        }
    }

    /// Returns false if no node takes the pod.
    pub fn place(&mut self, kind: usize) -> bool {
        let rules = self.rules;
        let pod = &rules.kinds[kind];
        let most: Vec<u32> =
            pod.spreads.iter().map(|(counter, rule)| self.most(pod, *counter, rule)).collect();
        self.turn += 1;
        let takes = |place: &usize| {
            let slot = &self.slots[*place];
            slot.has_room(pod) && rules.admits(pod, slot) && self.suits_neighbours(pod, *place, &most)
        };
        let (later, first) = self.open.split_at((phase(self.turn) * self.open.len() as f64) as usize);
        let found = first.iter().chain(later).copied().filter(takes).take(MAX_CANDIDATES);
        let candidates: Vec<Candidate> = found.map(|place| self.candidate(pod, place)).collect();
        let Some(place) = best(&candidates, pod.shape.spreads_by_default()) else { return false };
        self.bind(kind, place);
        true
    }

    fn bind(&mut self, kind: usize, place: usize) {
        let rules = self.rules;
        self.slots[place].take(&rules.kinds[kind]);
        let slots = &mut self.in_slots[rules.kinds[kind].workload];
        match slots.binary_search_by_key(&place, |(slot, _)| *slot) {
            Ok(found) => slots[found].1 += 1,
            Err(missing) => slots.insert(missing, (place, 1)),
        }
        if let Some(zone) = rules.zones[self.slots[place].node] {
            self.in_zones[rules.kinds[kind].workload * rules.zone_count + zone] += 1;
        }
        for counter in &rules.kinds[kind].feeds {
            if let Some(domain) = self.domain(*counter, place) {
                *self.counts[*counter].entry(domain).or_default() += 1;
            }
        }
    }

    fn candidate(&self, pod: &PodKind<'_>, place: usize) -> Candidate {
        let (rules, slot) = (self.rules, &self.slots[place]);
        let share = |resource: usize| {
            let need = pod.needs.iter().find(|(own, _)| *own == resource).map_or(0.0, |(_, need)| *need);
            (1.0 - (slot.free[resource] - need) / rules.offers[slot.node][resource].max(1.0)).min(1.0)
        };
        let siblings = &self.in_slots[pod.workload];
        Candidate {
            place,
            shares: [share(CPU), share(MEMORY)],
            on_node: siblings
                .binary_search_by_key(&place, |(slot, _)| *slot)
                .map_or(0, |found| siblings[found].1),
            zone: rules.zones[slot.node]
                .map(|zone| (zone, self.in_zones[pod.workload * rules.zone_count + zone])),
        }
    }

    fn domain(&self, counter: usize, place: usize) -> Option<usize> {
        let (topology, slot) = (&self.rules.topologies[self.rules.counters[counter]], &self.slots[place]);
        // The position of a new slot is above the domains of all present nodes.
        topology.domains[slot.node]
            .map(|domain| if slot.is_new && topology.is_per_node { place } else { domain })
    }

    /// Returns the pods of a counter in the domain of a slot, or `None` if its node lacks the label.
    fn count(&self, counter: usize, place: usize) -> Option<u32> {
        self.domain(counter, place).map(|domain| self.counts[counter].get(&domain).copied().unwrap_or(0))
    }

    /// `most` has the result of [`Scheduler::most`] for each spread constraint.
    fn suits_neighbours(&self, pod: &PodKind<'_>, place: usize, most: &[u32]) -> bool {
        // The first of several pods that want to be together may go anywhere.
        let is_first = |counter: &usize| self.counts[*counter].is_empty() && pod.feeds.contains(counter);
        let is_near =
            |counter: &usize| self.count(*counter, place).is_some_and(|pods| pods > 0 || is_first(counter));
        let is_even = |((counter, _), most): (&(usize, &SpreadRule), &u32)| {
            self.count(*counter, place)
                .is_some_and(|pods| pods + u32::from(pod.feeds.contains(counter)) <= *most)
        };
        pod.avoids.iter().all(|counter| self.count(*counter, place).unwrap_or(0) == 0)
            && pod.seeks.iter().all(is_near)
            && pod.spreads.iter().zip(most).all(is_even)
    }

    /// Returns how many pods a spread constraint now allows in one domain.
    fn most(&self, pod: &PodKind<'_>, counter: usize, rule: &SpreadRule) -> u32 {
        let (mut least, mut domains) = (u32::MAX, BTreeSet::new());
        for (place, slot) in self.slots.iter().enumerate() {
            let is_domain = !matches!(slot.role, Role::Outside | Role::Removed)
                && (rule.ignores_affinity || self.rules.meets(&pod.shape.rules.nodes, slot))
                && (!rule.honors_taints || slot.role == Role::Open && self.rules.tolerates(pod, slot));
            let Some(pods) = self.count(counter, place).filter(|_| is_domain) else { continue };
            least = least.min(pods);
            if least == 0 {
                break;
            }
            if domains.len() < rule.min_domains as usize {
                domains.insert(self.domain(counter, place));
            }
        }
        rule.max_skew.saturating_add(if domains.len() < rule.min_domains as usize { 0 } else { least })
    }
}
