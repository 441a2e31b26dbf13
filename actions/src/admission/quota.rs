//! Which pods a ResourceQuota counts, and what it leaves for a workload.
//!
//! A pod has its scopes as labels, and the scopes of a quota are a selector for these labels.

use cluster::objects::{Requirement, Selector};
use cluster::views::core::{PodSpec, ResourceQuota};
use cluster::views::{Amounts, Bound, View, requests, units};
use model::{Kind, KnownObject, QuotaRoom, Resource, SizeRule, WorkloadSize};
use std::collections::BTreeMap;

pub type Scopes = BTreeMap<String, String>;

const BEST_EFFORT: &str = "BestEffort";
const TERMINATING: &str = "Terminating";

/// Returns the scopes of a pod that has a request.
pub fn scopes(pod: &PodSpec) -> Scopes {
    let affinity = pod.affinity.clone().unwrap_or_default();
    let (near, apart) =
        (affinity.pod_affinity.unwrap_or_default(), affinity.pod_anti_affinity.unwrap_or_default());
    let required = [
        near.required_during_scheduling_ignored_during_execution,
        apart.required_during_scheduling_ignored_during_execution,
    ];
    let preferred = [
        near.preferred_during_scheduling_ignored_during_execution,
        apart.preferred_during_scheduling_ignored_during_execution,
    ];
    let preferred = preferred.into_iter().flatten().flatten().map(|weighted| weighted.pod_affinity_term);
    let crosses = required.into_iter().flatten().flatten().chain(preferred).any(|term| {
        term.namespace_selector.is_some() || term.namespaces.is_some_and(|names| !names.is_empty())
    });
    let all = [
        (TERMINATING, pod.active_deadline_seconds.map(|_| String::new())),
        ("CrossNamespacePodAffinity", crosses.then(String::new)),
        ("PriorityClass", pod.priority_class_name.clone().filter(|name| !name.is_empty())),
    ];
    all.into_iter().filter_map(|(scope, value)| Some((scope.to_string(), value?))).collect()
}

/// Returns true if a quota counts a pod. `rules` are those of the LimitRanges in its namespace.
pub fn counts(quota: &ResourceQuota, pod: &PodSpec, rules: &[SizeRule]) -> bool {
    let (mut scopes, requests) = (scopes(pod), requests(pod));
    let has_request =
        Resource::ALL.iter().any(|one| requests.get(one.name()).is_some_and(|amount| *amount > 0));
    if !has_request && rules.iter().all(|rule| rule.default.request.is_none()) {
        scopes.insert(BEST_EFFORT.into(), String::new());
    }
    selector(quota).matches_map(&scopes)
}

pub fn selector(quota: &ResourceQuota) -> Selector {
    let requirement = |scope: &str, operator: &str, values: Vec<String>| match (scope, operator) {
        ("NotBestEffort", _) => Requirement::Absent(BEST_EFFORT.into()),
        ("NotTerminating", _) => Requirement::Absent(TERMINATING.into()),
        (_, "In") => Requirement::In(scope.into(), values),
        (_, "NotIn") => Requirement::NotIn(scope.into(), values),
        (_, "DoesNotExist") => Requirement::Absent(scope.into()),
        _ => Requirement::Exists(scope.into()),
    };
    let Some(spec) = &quota.spec else { return Selector::default() };
    let listed = spec.scopes.iter().flatten().map(|scope| requirement(scope, "Exists", Vec::new()));
    let expressions =
        spec.scope_selector.iter().flat_map(|selector| selector.match_expressions.iter().flatten());
    let selected = expressions
        .map(|one| requirement(&one.scope_name, &one.operator, one.values.clone().unwrap_or_default()));
    Selector(listed.chain(selected).collect())
}

/// Splits a line of a quota, such as `limits.cpu`. A name without a prefix means requests.
pub fn bound_of(name: &str) -> Option<(Bound, &str)> {
    match name.split_once('.').unwrap_or(("requests", name)) {
        ("requests", resource) => Some((Bound::Request, resource)),
        ("limits", resource) => Some((Bound::Limit, resource)),
        _ => None,
    }
}

/// A quota of the cluster or of the inventory. Amounts are in cores, bytes or units.
pub struct QuotaUsage {
    name: String,
    pub selector: Selector,
    pub hard: BTreeMap<String, f64>,
    pub used: BTreeMap<String, f64>,
}

impl QuotaUsage {
    pub fn of(quota: &ResourceQuota) -> QuotaUsage {
        let in_units =
            |all: Amounts| all.iter().flatten().map(|(name, one)| (name.clone(), units(one))).collect();
        let status = quota.status.clone().unwrap_or_default();
        let hard = status.hard.or_else(|| quota.spec.as_ref()?.hard.clone());
        QuotaUsage {
            name: quota.name().into(),
            selector: selector(quota),
            hard: in_units(hard),
            used: in_units(status.used),
        }
    }

    pub fn stored(KnownObject { name, details, .. }: KnownObject) -> QuotaUsage {
        let selector = Selector::parse(&details.scope_selector).unwrap_or_default();
        QuotaUsage { name, selector, hard: details.capacity, used: details.requests }
    }

    /// Returns what the quota leaves for a workload whose pods are in these scopes.
    pub fn rooms(&self, kind: Kind, size: &WorkloadSize, scopes: &Scopes) -> Vec<QuotaRoom> {
        // A rollout stops if it cannot start a new pod before it removes an old one.
        let pods = size.replicas.saturating_add(kind.has_replica_sets().into()).max(1);
        let room = |(line, hard): (&String, &f64)| {
            let (bound, name) = bound_of(line)?;
            let resource = Resource::ALL.into_iter().find(|resource| resource.name() == name)?;
            let (pod, is_of_limits) = (size.of_pod(resource), bound == Bound::Limit);
            let own =
                if is_of_limits { pod.limit } else { pod.request }.unwrap_or(0.0) * f64::from(size.replicas);
            let of_others = self.used.get(line).map_or(0.0, |used| (used - own).max(0.0));
            Some(QuotaRoom {
                quota: self.name.clone(),
                resource,
                is_of_limits,
                amount: hard - of_others,
                pods,
            })
        };
        if self.selector.matches_map(scopes) {
            self.hard.iter().filter_map(room).collect()
        } else {
            Vec::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::limit_range;
    use cluster::views::typed;
    use serde_json::json;

    #[test]
    fn a_quota_counts_the_pods_that_are_in_all_of_its_scopes() {
        let class = |operator: &str, values: &[&str]| {
            let expression = json!({"scopeName": "PriorityClass", "operator": operator, "values": values});
            json!({"scopeSelector": {"matchExpressions": [expression]}})
        };
        let term = json!({"podAffinityTerm": {"namespaceSelector": {}, "topologyKey": "zone"}, "weight": 1});
        let pods = [
            json!({}),
            json!({"containers": [{"resources": {"limits": {"cpu": "1"}}}], "priorityClassName": "high"}),
            json!({"activeDeadlineSeconds": 60, "priorityClassName": "low",
                "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}}}),
        ];
        for (spec, expected) in [
            (json!({}), [true, true, true]),
            (json!({"scopes": ["NotBestEffort"]}), [false, true, false]),
            (json!({"scopes": ["BestEffort", "NotTerminating"]}), [true, false, false]),
            (json!({"scopes": ["Terminating"]}), [false, false, true]),
            (json!({"scopes": ["CrossNamespacePodAffinity"]}), [false, false, true]),
            (class("In", &["high", "top"]), [false, true, false]),
            (class("NotIn", &["high"]), [true, false, true]),
            (class("Exists", &[]), [false, true, true]),
            (class("DoesNotExist", &[]), [true, false, false]),
        ] {
            let quota: ResourceQuota = typed(&json!({"spec": spec}));
            assert_eq!(pods.each_ref().map(|pod| counts(&quota, &typed(pod), &[])), expected, "{spec}");
            assert_eq!(Selector::parse(&selector(&quota).to_string()), Some(selector(&quota)));
        }
        let range = json!({"spec": {"limits": [{"type": "Container", "default": {"cpu": "1"}}]}});
        let quota = typed(&json!({"spec": {"scopes": ["BestEffort"]}}));
        assert!(!counts(&quota, &PodSpec::default(), &limit_range::rules(&typed(&range))));
    }
}
