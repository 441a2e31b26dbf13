//! Groups nodes into pools.

use super::layout::{ClusterNode, Layout};
use forecast::capacity::nodes::Size;
use model::ObjectRef;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub struct Pool<'a> {
    pub name: String,
    layout: &'a Layout,
    /// The positions of its nodes in the layout, in ascending order. Never empty.
    pub places: Vec<usize>,
    /// What a new node looks like in each zone. The zone with the fewest usable nodes comes first.
    pub(super) templates: Vec<usize>,
}

impl Layout {
    /// Returns the pools that run workloads, sorted by name.
    pub fn pools(&self) -> Vec<Pool<'_>> {
        let mut by_name: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (place, node) in self.nodes.iter().enumerate().filter(|(_, node)| !node.is_of_control_plane()) {
            by_name.entry(node.pool()).or_default().push(place);
        }
        by_name.into_iter().map(|(name, places)| Pool::new(self, name, places)).collect()
    }

    pub fn pool(&self, name: &str) -> Option<Pool<'_>> {
        self.pools().into_iter().find(|pool| pool.name == name)
    }

    /// Returns the pool of the nodes with these names, or `None` if the cluster has none of them.
    pub fn pool_of(&self, name: &str, nodes: &[String]) -> Option<Pool<'_>> {
        let places = self.places_of(nodes);
        (!places.is_empty()).then(|| Pool::new(self, name, places))
    }

    /// Returns the positions of those of these nodes that exist, in ascending order.
    pub(super) fn places_of(&self, names: &[String]) -> Vec<usize> {
        let mut places: Vec<usize> = names.iter().filter_map(|name| self.place_of(name)).collect();
        places.sort_unstable();
        places.dedup();
        places
    }

    pub fn place_of(&self, name: &str) -> Option<usize> {
        self.nodes.binary_search_by(|node| node.name.as_str().cmp(name)).ok()
    }
}

impl<'a> Pool<'a> {
    fn new(layout: &'a Layout, name: &str, places: Vec<usize>) -> Pool<'a> {
        let mut zones: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for place in &places {
            zones.entry(layout.nodes[*place].zone()).or_default().push(*place);
        }
        let is_usable = |place: &usize| layout.nodes[*place].is_usable();
        let template = |mut places: Vec<usize>| {
            let usable = places.iter().copied().filter(is_usable).count();
            // A taint that somebody has set on single nodes is not part of a new one.
            let oddness = |place: &usize| (!is_usable(place), layout.nodes[*place].state.taints.len());
            let plainest = places.iter().map(oddness).min();
            places.retain(|place| Some(oddness(place)) == plainest);
            places.sort_by(|a, b| layout.nodes[*a].room().cpu.total_cmp(&layout.nodes[*b].room().cpu));
            (usable, places[(places.len() - 1) / 2])
        };
        let mut templates: Vec<(usize, usize)> = zones.into_values().map(template).collect();
        templates.sort_unstable();
        Pool {
            name: name.into(),
            layout,
            places,
            templates: templates.into_iter().map(|(_, place)| place).collect(),
        }
    }

    pub fn nodes(&self) -> impl Iterator<Item = &ClusterNode> {
        self.places.iter().map(|place| &self.layout.nodes[*place])
    }

    pub fn has(&self, place: usize) -> bool {
        self.places.binary_search(&place).is_ok()
    }

    /// Returns the number of all its nodes.
    pub fn size(&self) -> u32 {
        self.places.len() as u32
    }

    /// Returns the number of nodes that take new pods.
    pub fn usable(&self) -> u32 {
        self.nodes().filter(|node| node.is_usable()).count() as u32
    }

    pub fn zones(&self) -> u32 {
        self.templates.len() as u32
    }

    /// Returns the node that the next new one probably looks like.
    pub fn template(&self) -> &ClusterNode {
        &self.layout.nodes[self.templates[0]]
    }

    /// Returns how many pods of a workload run in the pool, how many run anywhere, and how many are pending.
    pub fn pods_of(&self, workload: &ObjectRef) -> [u32; 3] {
        let owner = format!("{}/{}", workload.kind, workload.name);
        let mut counts = [0; 3];
        for group in &self.layout.groups {
            if group.shape.owner == owner && workload.namespace.as_ref() == Some(&group.shape.namespace) {
                counts[0] += group.nodes.iter().filter(|place| self.has(**place)).count() as u32;
                counts[1] += group.nodes.len() as u32;
                counts[2] += group.pending;
            }
        }
        counts
    }

    pub fn requested(&self) -> Size {
        self.nodes().fold(Size::default(), |sum, node| sum + node.requested)
    }

    /// Returns what the usable nodes offer.
    pub fn capacity(&self) -> Size {
        self.nodes().filter(|node| node.is_usable()).fold(Size::default(), |sum, node| sum + node.size())
    }
}
