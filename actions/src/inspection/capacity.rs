//! Finds quotas and IP address ranges that are nearly used up.

use super::facts::ClusterFacts;
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use cluster::views::core::ResourceQuota;
use cluster::views::{View, amount_of, units};
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A quota or address range counts as nearly used up from this share.
const FULL: f64 = 0.9;

static QUOTA: Advice = advice(
    3,
    "QuotaNearlyUsedUp",
    "Quotas that are nearly used up",
    "When a quota is used up, the cluster refuses new pods, also those of rollouts and autoscalers.",
    "Raise the quota, or remove what nobody needs.",
    "",
);
static ADDRESSES: Advice = advice(
    4,
    "AddressesNearlyUsedUp",
    "Address ranges that are nearly used up",
    "Without a free address, new pods or services do not start.",
    "For services, add a ServiceCIDR. For pods, add nodes, because the range of a node cannot grow.",
    "",
);

pub(super) fn quotas(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let finding = |quota: &ResourceQuota| {
        let status = quota.status.as_ref()?;
        let full = status.hard.iter().flatten().filter_map(|(name, hard)| {
            let (used, hard) = (amount_of(&status.used, name).map_or(0.0, units), units(hard));
            (hard > 0.0 && used / hard >= FULL).then_some((name, used / hard))
        });
        let full: Vec<String> = full.map(|(name, share)| format!("{name} {:.0} %", share * 100.0)).collect();
        (!full.is_empty()).then(|| QUOTA.at(Inspected::of(quota), full.join(", ")))
    };
    facts.quotas.iter().filter_map(finding).collect()
}

pub(super) fn addresses(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let mut pods: BTreeMap<&str, usize> = BTreeMap::new();
    let with_address = facts.pods.iter().filter(|pods| !pods.example.details.uses_host_network);
    for node in with_address.flat_map(|pods| &pods.nodes) {
        *pods.entry(node).or_default() += 1;
    }
    let services = facts.services.iter().flat_map(|service| &service.addresses);
    let services: Vec<IpAddr> = services.filter_map(|address| address.parse().ok()).collect();
    let mut found = Vec::new();
    let mut judge = |object: Inspected, range: IpNet, used: usize| {
        let size = 2_f64.powi(i32::from(range.max_prefix_len() - range.prefix_len()));
        if used as f64 >= size * FULL {
            found.push(ADDRESSES.at(object, format!("{used} of {size} addresses are used")));
        }
    };
    for node in &facts.nodes {
        if let Some(range) = node.spec.pod_cidr.as_ref().and_then(|range| range.parse().ok()) {
            judge(Inspected::of(node), range, pods.get(node.name()).copied().unwrap_or(0));
        }
    }
    for object in &facts.service_ranges {
        let ranges = object.spec.iter().flat_map(|spec| spec.cidrs.iter().flatten());
        for range in ranges.filter_map(|range| range.parse::<IpNet>().ok()) {
            let used = services.iter().filter(|address| range.contains(*address)).count();
            judge(Inspected::of(object), range, used);
        }
    }
    found
}
