//! Finds the workloads for which a standing plan would save money, and the pools in which it would
//! save waiting.

use super::pool::PlannedPool;
use super::pool_node::measure_node;
use super::propose::proposal;
use super::review::PlanReview;
use crate::load::{LoadSource, Sizing};
use crate::nodes::MAX_SPARE_NODES;
use actions::catalogue::{PlanContext, PlanError};
use actions::nodes::{Layout, providers};
use connect::metric::SETTLED;
use forecast::capacity::watch::WatchRecord;
use model::{ObjectRef, Person, Prices, RequestId, Risk, SafetyLevel, Target, action_name};
use serde_json::json;

/// A replay takes seconds, so only this many workloads of a cluster get one.
const MAX_REPLAYED: usize = 20;
/// The same for its largest pools.
const MAX_REPLAYED_POOLS: usize = 5;
/// A plan is worth its approval if it saves this share of the pods.
const LEAST_SAVING: f64 = 0.05;
/// How many more minutes a day an advised plan may be short of CPU.
const MAX_ADDED_SHORTAGE: f64 = 3.0;

/// Returns the most expensive workloads that could get a plan.
pub fn plan_candidates(all: &[Sizing], prices: &Prices) -> Vec<ObjectRef> {
    let can_scale = |one: &&Sizing| match &one.size.autoscaler {
        Some(scaling) => !scaling.is_planned,
        // The pods of a StatefulSet often hold data.
        None => one.shares_load() && one.size.replicas > 2,
    };
    let mut found: Vec<&Sizing> = all.iter().filter(|one| one.advice.is_ok()).filter(can_scale).collect();
    found.sort_by(|a, b| b.costs(prices).0.total_cmp(&a.costs(prices).0));
    found.into_iter().take(MAX_REPLAYED).map(|one| one.workload.clone()).collect()
}

/// Returns the replay of the plan that `hpa propose` would make without options, if that plan is
/// possible and worth it. Only reads.
pub async fn advise_plan(
    source: LoadSource<'_>,
    workload: &ObjectRef,
) -> Result<Option<PlanReview>, PlanError> {
    let (LoadSource { cluster, ledger }, ObjectRef { namespace, kind, name, .. }) = (source, workload);
    let context = PlanContext {
        action: action_name::HPA,
        catalogue: &crate::catalogue(),
        risk: Risk::Medium,
        cluster,
        target: &Target::new(cluster.name(), namespace.as_deref(), kind, name),
        parameters: &json!({}),
        request: RequestId::new(),
        at: cluster.now(),
        may_read: &|_| Ok(()),
        person: &Person("petrel".into()),
        approved: None,
        corrects: &[],
        premises: Default::default(),
        may_name_all: true,
        ledger,
    };
    match Box::pin(proposal(context)).await {
        Ok(proposal) => Ok(Some(proposal.review).filter(|review| is_worth_it(&review.record))),
        Err(PlanError::Invalid(_) | PlanError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A pool in which a standing plan is worth its spare nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct PoolAdvice {
    pub pool: String,
    /// The minutes a day with pending pods, with the plan and without it.
    pub pending_minutes: (u32, u32),
    /// What its nodes cost more in a month.
    pub extra: f64,
}

/// Replays the plans that `spare-nodes` would make without options. Only reads.
pub async fn advise_pools(source: LoadSource<'_>) -> Result<Vec<PoolAdvice>, PlanError> {
    let (cluster, mut advised) = (source.cluster, Vec::new());
    let layout = Box::pin(Layout::read(cluster, source.ledger)).await?;
    let (providers, mut pools) = (Box::pin(providers(cluster, &layout)).await?, layout.pools());
    pools.retain(|pool| providers.get(&pool.name).is_some_and(|provider| provider.adds_nodes()));
    pools.sort_by(|a, b| b.capacity().cpu.total_cmp(&a.capacity().cpu));
    pools.truncate(MAX_REPLAYED_POOLS);
    for pool in &pools {
        let (node, provider) = (Box::pin(measure_node(cluster, pool)).await?, &providers[&pool.name]);
        let (least, limit) = (provider.min_nodes, provider.max_nodes);
        let planned = PlannedPool { name: pool.name.clone(), layout: layout.clone(), node, least, limit };
        let trial = planned.trial(source, MAX_SPARE_NODES, SafetyLevel::default(), cluster.now() - SETTLED);
        let review = match Box::pin(trial).await {
            Ok(trial) if trial.gains => trial.review,
            Ok(_) | Err(PlanError::Invalid(_)) => continue,
            Err(error) => return Err(error),
        };
        let WatchRecord { planned, previous, .. } = review.record;
        let daily =
            |minutes: u32| (1440.0 * f64::from(minutes) / f64::from(planned.minutes.max(1))).round() as u32;
        let pending_minutes = (daily(planned.short_minutes), daily(previous.short_minutes));
        if pending_minutes.0 >= pending_minutes.1 {
            continue;
        }
        advised.push(PoolAdvice {
            pool: pool.name.clone(),
            pending_minutes,
            extra: -review.saved_per_month(&cluster.capacity().prices),
        });
    }
    Ok(advised)
}

fn is_worth_it(record: &WatchRecord) -> bool {
    let days = f64::from(record.planned.minutes) / (24.0 * 60.0);
    record.planned.pod_hours < (1.0 - LEAST_SAVING) * record.previous.pod_hours
        && f64::from(record.added_shortage()) <= MAX_ADDED_SHORTAGE * days
}

#[cfg(test)]
mod tests {
    use super::*;
    use forecast::capacity::scaling::PodUsage;

    #[test]
    fn a_plan_is_advised_if_it_saves_pods_without_more_shortage() {
        let week = |pod_hours, short_minutes| PodUsage { minutes: 7 * 24 * 60, pod_hours, short_minutes };
        for (planned, is_advised) in
            [(week(800.0, 30), true), (week(980.0, 0), false), (week(500.0, 90), false)]
        {
            let record = WatchRecord { planned, previous: week(1000.0, 20), error: None };
            assert_eq!(is_worth_it(&record), is_advised, "{planned:?}");
        }
    }
}
