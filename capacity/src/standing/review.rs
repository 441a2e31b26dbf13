//! Compares the pods of a standing plan with a replay of the previous autoscaler.

use super::load::{learned_load, planned_load};
use super::shape::{self, PlanShape};
use crate::lasting::{TemporaryTimes, changes_workload};
use crate::load::LoadSource;
use actions::catalogue::{PlanError, Result};
use cluster::Cluster;
use cluster::views::{Bound, Pod, View, Workload, units, with_template_of};
use forecast::capacity::Replica;
use forecast::capacity::scaling::{LOOK_BACK, MinuteLoad, PodUsage, within_reach};
use forecast::capacity::watch::{Bounds, WatchRecord};
use jiff::Timestamp;
use model::{Kind, ObjectRef, PlanSaving, PodPlan, Prices, Request, Resources};
use std::ops::Range;
use std::time::Duration;

const HOURS_PER_MONTH: f64 = 730.0;
/// The replay of the previous autoscaler begins this much earlier, so that it has settled.
pub(super) const LEAD_IN: Duration = Duration::from_hours(1);
/// How much history the model of a report or a proposal learns from.
pub(super) const LEARNED: Duration = Duration::from_hours(14 * 24);

/// What a plan needs to know about its workload.
pub struct PlannedWorkload {
    pub pod: Replica,
    /// The memory request of a pod.
    pub bytes: f64,
    pub slowest_start: Option<Duration>,
    /// The CPU request and limit in the template, without what admission adds.
    declared: Option<Replica>,
}

impl PlannedWorkload {
    pub async fn view(cluster: &Cluster, workload: &ObjectRef) -> Result<Workload> {
        let object = cluster.get(workload).await?;
        let object = match cluster.template_holder(&object).await? {
            Some(holder) => with_template_of(object, &holder),
            None => object,
        };
        Workload::read(&object).map_err(|why| PlanError::Invalid(why.to_string()))
    }

    pub async fn read(cluster: &Cluster, view: Workload) -> Result<PlannedWorkload> {
        PlannedWorkload::of(&view, &view.pods::<Pod>(cluster).await?.items)
    }

    pub async fn of_plan(cluster: &Cluster, plan: &PodPlan) -> Result<PlannedWorkload> {
        PlannedWorkload::read(cluster, PlannedWorkload::view(cluster, &plan.terms.workload).await?).await
    }

    pub(super) fn of(view: &Workload, pods: &[Pod]) -> Result<PlannedWorkload> {
        let containers = view.admitted_containers(pods).into_iter();
        Ok(PlannedWorkload {
            pod: shape::replica(view, pods)?,
            bytes: containers.filter_map(|container| Bound::Request.of(container, "memory").map(units)).sum(),
            slowest_start: pods.iter().filter_map(shape::ready_after).max(),
            declared: shape::replica(view, &[]).ok(),
        })
    }

    pub fn has_size_of(&self, view: &Workload) -> bool {
        self.declared == shape::replica(view, &[]).ok()
    }

    pub fn shape(&self, plan: &PodPlan, cluster: &Cluster) -> PlanShape {
        PlanShape::new(plan, self.pod, cluster.capacity().calendar.clock())
    }
}

/// The load of a period, with the pods of a plan and those of the previous autoscaler.
/// For a pool, its nodes take the place of the pods, and a shortage means pending pods.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanReview {
    pub load: MinuteLoad,
    pub pods: MinuteLoad,
    pub previous_pods: MinuteLoad,
    /// The load that one pod serves.
    pub cores_per_pod: f64,
    /// The requests of one pod.
    pub requests: Resources,
    pub record: WatchRecord,
    /// The longest start-up among the present pods.
    pub slowest_start: Option<Duration>,
}

impl PlanReview {
    /// Covers the minutes of `pods`, which are the ready ones among the `wanted`. `load` can begin earlier.
    pub(super) fn new(
        workload: &PlannedWorkload,
        shape: &PlanShape,
        bounds: &Bounds,
        load: &MinuteLoad,
        pods: &MinuteLoad,
        wanted: &MinuteLoad,
    ) -> PlanReview {
        let period = |minutes: &MinuteLoad| minutes.before(pods.end(), pods.length());
        let (pod, previous_pods) = (&shape.scaling.pod, period(&shape.previous.pods(load, &shape.scaling)));
        let previous_pods = within_reach(&previous_pods, pods, wanted, pod.start_up);
        // Both must count the same minutes.
        let (load, previous_pods) = (period(load), previous_pods.where_known(pods));
        let usage = |pods: &MinuteLoad| PodUsage::of(&load, pods, pod, bounds.busy(pod.burst));
        PlanReview {
            record: WatchRecord { planned: usage(pods), previous: usage(&previous_pods), error: None },
            cores_per_pod: pod.carries(1.0),
            requests: Resources { cores: workload.pod.request, bytes: workload.bytes },
            slowest_start: workload.slowest_start,
            pods: pods.clone(),
            load,
            previous_pods,
        }
    }

    /// Counts fixed replicas only from the time on at which the workload had that many. Otherwise a
    /// plan would claim to save pods that never ran.
    pub(super) fn limit_previous(&mut self, replicas: &MinuteLoad, pod: &Replica) {
        let mut most = f64::NAN;
        let so_far = replicas.values().mapv(|count| {
            most = most.max(count);
            most
        });
        let (previous, so_far) = (&self.previous_pods, MinuteLoad::new(replicas.start(), so_far));
        let so_far = so_far.before(previous.end(), previous.length());
        let pods: Vec<f64> =
            previous.values().into_iter().zip(so_far.values()).map(|(pods, most)| pods.min(*most)).collect();
        self.previous_pods = MinuteLoad::new(previous.start(), pods).where_known(previous);
        self.record.previous =
            PodUsage::of(&self.load, &self.previous_pods, pod, Bounds::default().busy(pod.burst));
    }

    /// Reads what has happened in a period. Leaves out the time of temporary changes, whose pods are
    /// not the plan's.
    pub async fn measure(
        source: LoadSource<'_>,
        plan: &PodPlan,
        workload: &PlannedWorkload,
        bounds: &Bounds,
        period: Range<Timestamp>,
    ) -> Result<PlanReview> {
        let seconds = period.end.duration_since(period.start).unsigned_abs().as_secs();
        let length = Duration::from_mins(seconds.div_ceil(60).max(1));
        let load = planned_load(source, &plan.terms, period.end, length + LEAD_IN).await?;
        // kube-state-metrics does not count the ready pods of a Rollout.
        let metric = if plan.terms.workload.kind == Kind::Rollout { "replicas" } else { "ready" };
        let pods = source.minutes(&plan.terms.workload, metric, period.end, length).await?;
        let is_own = |request: &Request| changes_workload(request, &plan.terms.workload);
        let temporary = TemporaryTimes::read(source.ledger, &plan.cluster, period.start, is_own).await?;
        let minutes = (pods.start() + 60..).step_by(60).zip(pods.values());
        let own: Vec<f64> =
            minutes.map(|(at, count)| if temporary.contain(at) { f64::NAN } else { *count }).collect();
        let pods = MinuteLoad::new(pods.start(), own);
        let wanted = source.minutes(&plan.terms.workload, "replicas", period.end, length + LEAD_IN).await?;
        Ok(PlanReview::new(workload, &workload.shape(plan, source.cluster), bounds, &load, &pods, &wanted))
    }

    /// Like [`PlanReview::measure`], with the error of a model that has learned only from the time
    /// before the period.
    pub async fn with_error(
        source: LoadSource<'_>,
        plan: &PodPlan,
        bounds: &Bounds,
        period: Range<Timestamp>,
    ) -> Result<PlanReview> {
        let workload = PlannedWorkload::of_plan(source.cluster, plan).await?;
        let mut review = PlanReview::measure(source, plan, &workload, bounds, period.clone()).await?;
        let history = learned_load(source, &plan.terms, period.start, LEARNED).await?;
        let load = planned_load(source, &plan.terms, period.end, review.load.length() + LOOK_BACK).await?;
        let (shape, since) = (workload.shape(plan, source.cluster), review.load.start());
        review.record.error = compute(move || shape.learn(&history).error(&load, since)).await?;
        Ok(review)
    }

    /// Returns the price of the requests of these pods.
    pub fn cost(&self, usage: &PodUsage, prices: &Prices) -> f64 {
        prices.of_hours(self.requests.times(usage.pod_hours))
    }

    /// Returns how much less the plan's pods have cost than those of the previous autoscaler.
    pub fn saved(&self, prices: &Prices) -> f64 {
        prices.of_hours(self.saved_hours())
    }

    pub fn saved_per_month(&self, prices: &Prices) -> f64 {
        self.saved(prices) * 60.0 * HOURS_PER_MONTH / f64::from(self.record.planned.minutes.max(1))
    }

    /// Adds this period, which ends at `until`, to what the plan had saved before it.
    pub fn added_to(&self, before: PlanSaving, until: Timestamp) -> PlanSaving {
        let minutes = before.minutes + self.record.planned.minutes;
        let relieved =
            i64::from(self.record.previous.short_minutes) - i64::from(self.record.planned.short_minutes);
        PlanSaving {
            until,
            minutes,
            request_hours: before.request_hours.plus(self.saved_hours()),
            relieved_minutes: before.relieved_minutes + relieved,
        }
    }

    fn saved_hours(&self) -> Resources {
        self.requests.times(self.record.previous.pod_hours - self.record.planned.pod_hours)
    }
}

/// Runs arithmetic that would block the async threads.
pub async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let failed =
        |_| PlanError::Invalid("Petrel failed to compute a forecast; please report this as a bug".into());
    tokio::task::spawn_blocking(work).await.map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_saves_no_fixed_replicas_before_the_workload_had_them() {
        let minutes = |values: [f64; 4]| MinuteLoad::new(0, values.to_vec());
        let mut review = PlanReview {
            load: minutes([5.0; 4]),
            pods: minutes([6.0; 4]),
            previous_pods: minutes([9.0; 4]),
            cores_per_pod: 1.0,
            requests: Resources::default(),
            record: WatchRecord::default(),
            slowest_start: None,
        };
        let pod = Replica { request: 1.0, idle: 0.0, burst: 2.0, start_up: Duration::ZERO };
        review.limit_previous(&minutes([6.0, f64::NAN, 12.0, 3.0]), &pod);
        assert_eq!(review.previous_pods, minutes([6.0, 6.0, 9.0, 9.0]));
        assert!((review.record.previous.mean_pods() - 7.5).abs() < 1e-9, "{:?}", review.record);
    }
}
