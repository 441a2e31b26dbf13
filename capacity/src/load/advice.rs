//! Advises the requests of a workload together with the targets of its autoscaler.
//!
//! The advice depends only on what a new size does not change: the total load, the peaks of memory,
//! and the load per pod at which the autoscaler adds pods. So there is no new advice after it is applied.

mod autoscaler;
mod room;
mod row;

use crate::catalogue::several::NewSize;
use actions::admission::limit_range::{Breach, violations};
use model::{Allowance, LoadSummary, Resource, WorkloadSize};
use row::Rows;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use text::duration::show;

const MIB: f64 = 1_048_576.0;
const MIN_HOURS: u32 = 24;
/// The factor by which a request exceeds the usage.
const MARGIN: f64 = 1.15;
/// A request is lowered only to this share or less.
const WORTH_LOWERING: f64 = 0.8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} of history, but advice needs {}", in_words(self.have), in_words(self.need))]
pub struct TooLittleHistory {
    pub have: Duration,
    pub need: Duration,
}

fn in_words(time: Duration) -> String {
    if time.is_zero() { "less than 1h".into() } else { show(time) }
}

/// The state of a workload's size, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SizeFinding {
    /// A LimitRange refuses new pods of the present size.
    Refused,
    /// A container was killed at its present memory limit.
    OutOfMemory,
    /// A container often waits at its present CPU limit.
    Throttled,
    /// A container uses more than it requests.
    Starved,
    Oversized,
    Right,
}

/// What keeps the advice from the size that the usage alone would give.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SizeConstraint {
    LimitRange(String),
    Quota(String),
    /// The heap of the container with this name.
    Heap(String),
    /// The container with this name has variables that Petrel does not see.
    UnknownHeap(String),
    ShortHistory,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SizeAdvice {
    pub finding: SizeFinding,
    pub changes: Vec<SizeChange>,
    pub targets: Vec<TargetChange>,
    /// The mean number of pods after the change, divided by that before.
    pub pods_factor: f64,
    pub constraints: BTreeSet<SizeConstraint>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SizeChange {
    pub container: String,
    pub resource: Resource,
    pub from: Allowance,
    pub to: Allowance,
}

/// A new target of the autoscaler, in percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetChange {
    pub resource: Resource,
    pub from: u32,
    pub to: u32,
}

impl SizeAdvice {
    fn none() -> SizeAdvice {
        let constraints = BTreeSet::new();
        SizeAdvice {
            finding: SizeFinding::Right,
            changes: vec![],
            targets: vec![],
            pods_factor: 1.0,
            constraints,
        }
    }

    /// Names the constraints, if there are any.
    pub fn limited_by(&self) -> Option<String> {
        let words = self.constraints.iter().map(|constraint| match constraint {
            SizeConstraint::LimitRange(name) => format!("LimitRange {name}"),
            SizeConstraint::Quota(name) => format!("quota {name}"),
            SizeConstraint::Heap(container) => format!("the heap of container {container}"),
            SizeConstraint::UnknownHeap(container) => {
                format!("a heap that a ConfigMap or a Secret may set in container {container}")
            }
            SizeConstraint::ShortHistory => "less than a week of history".into(),
        });
        words.reduce(|all, next| format!("{all}, {next}"))
    }

    pub fn applied_to(&self, size: &WorkloadSize) -> WorkloadSize {
        let mut size = size.clone();
        for change in &self.changes {
            let named = size.containers.iter_mut().filter(|one| one.name == change.container);
            named.for_each(|container| container.set(change.resource, change.to));
        }
        for target in size.autoscaler.iter_mut().flat_map(|scaling| &mut scaling.targets) {
            let change = self.targets.iter().find(|change| change.resource == target.resource);
            target.percent = change.map_or(target.percent, |change| change.to);
        }
        size
    }

    pub fn new_size(&self) -> NewSize {
        let mut size = NewSize::default();
        for change in &self.changes {
            let resources = size.containers.entry(change.container.clone()).or_insert_with(|| json!({}));
            for (bound, _, to) in change.bounds() {
                resources[bound][change.resource.name()] = change.resource.quantity(to).into();
            }
        }
        size.targets
            .extend(self.targets.iter().map(|target| (target.resource.name().to_string(), target.to)));
        size
    }

    /// Describes each change, such as `cpu 500m → 200m`. Names containers if several change.
    pub fn words(&self) -> Vec<String> {
        let are_several = self.changes.windows(2).any(|pair| pair[0].container != pair[1].container);
        let mut words = Vec::new();
        for change in &self.changes {
            let SizeChange { container, resource, .. } = change;
            let owner = if are_several { format!("{container}: ") } else { String::new() };
            for (bound, from, to) in change.bounds().filter(|(_, from, to)| *from != Some(*to)) {
                let what = if bound == "limits" { " limit" } else { "" };
                let from = from.map_or("none".into(), |from| resource.quantity(from));
                words.push(format!("{owner}{}{what} {from} → {}", resource.name(), resource.quantity(to)));
            }
        }
        let target =
            |one: &TargetChange| format!("{} target {} % → {} %", one.resource.name(), one.from, one.to);
        words.extend(self.targets.iter().map(target));
        words
    }
}

impl SizeChange {
    /// Returns the fields to write, each with its old and its new value. A new limit comes with the
    /// request, because a template without one would otherwise request the whole limit.
    fn bounds(&self) -> impl Iterator<Item = (&'static str, Option<f64>, f64)> {
        let (from, to) = (self.from, self.to);
        let request = to.request;
        let limit = to.limit.filter(|_| to.limit != from.limit);
        let request = request.map(|request| ("requests", from.request, request));
        request.into_iter().chain(limit.map(|limit| ("limits", from.limit, limit)))
    }
}

pub fn advise(size: &WorkloadSize, load: &LoadSummary) -> Result<SizeAdvice, TooLittleHistory> {
    let own = size.containers.iter().filter(|one| !one.is_injected);
    let hours =
        own.filter_map(|one| Some(load.containers.get(&one.name)?.hours)).max().unwrap_or(0).min(load.hours);
    if hours < MIN_HOURS {
        let [have, need] = [hours, MIN_HOURS].map(|hours| Duration::from_hours(hours.into()));
        return Err(TooLittleHistory { have, need });
    }
    let mut advice = SizeAdvice::none();
    for resource in Resource::ALL {
        let mut rows = Rows::alone(size, resource, load);
        if let Some(scaling) = &size.autoscaler {
            autoscaler::follow(&mut rows, scaling, load, &mut advice);
        }
        rows.settle();
        for row in rows.all {
            advice.finding = advice.finding.min(row.finding());
            advice.changes.extend(row.change());
            advice.constraints.extend(row.constraints);
        }
    }
    // If no safe size keeps the rules, any change starts a rollout that cannot end.
    if let Some(range) = refusing_range(&advice.applied_to(size)) {
        let constraints = [SizeConstraint::LimitRange(range)].into();
        advice = SizeAdvice { finding: advice.finding, constraints, ..SizeAdvice::none() };
    }
    if refusing_range(size).is_some() {
        advice.finding = SizeFinding::Refused;
    } else if !advice.changes.is_empty() {
        advice.finding = advice.finding.min(SizeFinding::Oversized);
    }
    Ok(advice)
}

/// Ignores missing amounts, because a webhook can add them.
fn refusing_range(size: &WorkloadSize) -> Option<String> {
    violations(size).find(|one| !matches!(one.breach, Breach::Missing(_))).map(|one| one.rule.range.clone())
}

/// Returns the smallest change of a request that is worth a rollout.
fn least_change(resource: Resource) -> f64 {
    if resource == Resource::Cpu { 0.02 } else { 32.0 * MIB }
}

fn is_worth_lowering(resource: Resource, now: f64, wanted: f64) -> bool {
    wanted <= now * WORTH_LOWERING && now - wanted >= least_change(resource)
}

/// Rounds up to an amount that people would write, and at least to 10m or 16Mi.
fn round_up(resource: Resource, amount: f64) -> f64 {
    // Ignore the errors of floats, which would add a whole step.
    let steps = |amount: f64, step: f64| (amount / step - 1e-3).ceil().max(1.0) * step;
    match resource {
        Resource::Cpu => steps(amount * 1000.0, if amount > 1.0 { 50.0 } else { 10.0 }) / 1000.0,
        Resource::Memory => steps(amount / MIB, if amount > 2048.0 * MIB { 128.0 } else { 16.0 }) * MIB,
    }
}

#[cfg(test)]
mod tests;
