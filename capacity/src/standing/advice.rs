//! Finds the workloads for which a standing plan would save money.

use super::propose::proposal;
use super::review::PlanReview;
use crate::load::{LoadSource, Sizing};
use actions::catalogue::{PlanContext, PlanError};
use forecast::capacity::watch::WatchRecord;
use model::{ObjectRef, Person, Prices, RequestId, Risk, Target, action_name};
use serde_json::json;

/// A replay takes seconds, so only this many workloads of a cluster get one.
const MAX_REPLAYED: usize = 20;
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
