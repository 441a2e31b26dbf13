//! The defaults and the bounds of LimitRanges, for CPU and memory.

use cluster::views::core::{LimitRange, LimitRangeItem};
use cluster::views::{Amounts, Bound, View, amount_of, units};
use model::{Allowance, ContainerSize, Resource, SizeRule, WorkloadSize};

/// Amounts that differ by a smaller factor are equal. Stored ones have only seven digits.
pub const EQUAL: f64 = 1.000_001;

pub fn rules(range: &LimitRange) -> Vec<SizeRule> {
    let rule = |item: &LimitRangeItem, resource: Resource| {
        let amount = |amounts: &Amounts| amount_of(amounts, resource.name()).map(units);
        let (min, max, ratio) = (amount(&item.min), amount(&item.max), amount(&item.max_limit_request_ratio));
        let limit = amount(&item.default).or(max);
        let request = amount(&item.default_request).or(limit).or(min);
        let (is_of_pod, default) = match item.type_.as_str() {
            "Container" => (false, Allowance { request, limit }),
            "Pod" => (true, Allowance::default()),
            _ => return None,
        };
        let rule = SizeRule { range: range.name().into(), resource, is_of_pod, min, max, ratio, default };
        request.or(ratio).map(|_| rule)
    };
    let items = range.spec.iter().flat_map(|spec| &spec.limits);
    items.flat_map(|item| Resource::ALL.map(|resource| rule(item, resource))).flatten().collect()
}

/// Returns a container with the defaults for what it does not set.
pub fn with_defaults(mut container: ContainerSize, rules: &[SizeRule]) -> ContainerSize {
    for rule in rules {
        container.set(rule.resource, container.of(rule.resource).or(rule.default));
    }
    container
}

/// How a request and a limit break a rule. Each amount is that of the rule.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Breach {
    Missing(Bound),
    BelowMin(Bound, f64),
    AboveMax(Bound, f64),
    AboveRatio(f64),
    AboveDefaultLimit(f64),
}

pub struct Violation<'a> {
    pub rule: &'a SizeRule,
    /// `None` for the whole pod.
    pub container: Option<&'a str>,
    pub breach: Breach,
}

/// Returns why the rules of `size` refuse its pods. Its containers must have their defaults.
pub fn violations(size: &WorkloadSize) -> impl Iterator<Item = Violation<'_>> {
    size.rules.iter().flat_map(move |rule| {
        let containers = size.containers.iter().chain(&size.init_containers).filter(|_| !rule.is_of_pod);
        let own = containers.map(|one| (Some(one.name.as_str()), one.of(rule.resource)));
        let all = own.chain(rule.is_of_pod.then(|| (None, size.of_pod(rule.resource))));
        all.filter_map(move |(container, has)| {
            Some(Violation { rule, container, breach: breach(rule, has)? })
        })
    })
}

fn breach(rule: &SizeRule, Allowance { request, limit }: Allowance) -> Option<Breach> {
    for (bound, amount) in [(Bound::Request, request), (Bound::Limit, limit)] {
        let Some(amount) = amount else { continue };
        if let Some(max) = rule.max.filter(|max| amount > max * EQUAL) {
            return Some(Breach::AboveMax(bound, max));
        }
        if let Some(min) = rule.min.filter(|min| amount * EQUAL < *min) {
            return Some(Breach::BelowMin(bound, min));
        }
    }
    match (request, limit) {
        (None, _) => rule.min.or(rule.ratio).map(|_| Breach::Missing(Bound::Request)),
        (_, None) => rule.max.or(rule.ratio).map(|_| Breach::Missing(Bound::Limit)),
        (Some(request), Some(limit)) if request > limit * EQUAL && rule.default.limit == Some(limit) => {
            Some(Breach::AboveDefaultLimit(limit))
        }
        (Some(request), Some(limit)) => {
            rule.ratio.filter(|ratio| limit > request * ratio * EQUAL).map(Breach::AboveRatio)
        }
    }
}
