//! Translates the standing plan of a pool into the terms of `forecast::capacity::scaling`, and
//! compares its nodes with those that the pool would have without it.

use super::pool_load;
use super::pool_node::measure_node;
use super::review::{LEAD_IN, LEARNED, PlanReview, compute};
use super::shape::safety;
use crate::load::LoadSource;
use crate::nodes::prepared_times;
use actions::catalogue::{PlanError, Result};
use actions::nodes::{Layout, providers};
use cluster::Cluster;
use forecast::capacity::AutoscaledPool;
use forecast::capacity::scaling::{MinuteLoad, PoolPlan, Steering};
use forecast::capacity::watch::WatchRecord;
use jiff::Timestamp;
use ledger::EntryFilter;
use model::{Placeholders, PoolNode, SafetyLevel, SparePlan, SpareTerms};
use serde::Deserialize;
use std::ops::Range;
use std::time::Duration;

/// How many steps one statement reads from the audit log.
const STEPS_AT_ONCE: u32 = 2_000;

/// What a plan needs to know about its pool.
pub(crate) struct PlannedPool {
    pub name: String,
    pub layout: Layout,
    pub node: PoolNode,
    pub least: u32,
    /// `u32::MAX` if the pool has no limit, or Petrel does not know it.
    pub limit: u32,
}

/// A replay of the last week.
pub(crate) struct PoolTrial {
    pub review: PlanReview,
    /// Whether the waiting that the plan ends is worth its nodes.
    pub gains: bool,
    /// The hours in which cores were pending, with the plan and without it. They decide `gains`.
    pub pending_core_hours: (f64, f64),
    /// The most spare nodes that it has used.
    pub most_nodes: u32,
}

impl PlannedPool {
    /// The pool may have no node at present.
    pub async fn of_plan(source: LoadSource<'_>, terms: &SpareTerms) -> Result<PlannedPool> {
        let layout = Box::pin(Layout::read(source.cluster, source.ledger)).await?;
        let provider = Box::pin(providers(source.cluster, &layout)).await?.remove(&terms.pool);
        let (least, limit) =
            provider.map_or((0, u32::MAX), |provider| (provider.min_nodes, provider.max_nodes));
        Ok(PlannedPool { name: terms.pool.clone(), layout, node: terms.node, least, limit })
    }

    /// Measures the times of the nodes again. Their size stays that of the approved placeholders.
    pub async fn measure_times(&mut self, cluster: &Cluster) -> Result<()> {
        if let Some(pool) = self.layout.pool(&self.name) {
            let PoolNode { start_up_s, unneeded_s, .. } = Box::pin(measure_node(cluster, &pool)).await?;
            self.node = PoolNode { start_up_s, unneeded_s, ..self.node };
        }
        Ok(())
    }

    pub fn steering(&self, cluster: &Cluster, max_spare: u32, level: SafetyLevel) -> PoolPlan {
        let [start_up, unneeded] =
            [self.node.start_up_s, self.node.unneeded_s].map(u64::from).map(Duration::from_secs);
        let pool = AutoscaledPool {
            node_cores: self.node.room().cores,
            start_up,
            unneeded,
            least: self.least,
            limit: self.limit,
        };
        PoolPlan { pool, max_spare, safety: safety(level), clock: cluster.capacity().calendar.clock() }
    }

    pub async fn load(&self, source: LoadSource<'_>, end: Timestamp, length: Duration) -> Result<MinuteLoad> {
        Ok(Box::pin(pool_load::read(source, &self.layout, (&self.name, self.node.room()), end, length))
            .await?)
    }

    /// Like [`PlannedPool::load`], without the special days and the times of `prepare`.
    pub async fn learned_load(
        &self,
        source: LoadSource<'_>,
        end: Timestamp,
        length: Duration,
    ) -> Result<MinuteLoad> {
        let load = self.load(source, end, length).await?;
        let prepared = prepared_times(source.ledger, source.cluster.name(), end - length).await?;
        let minutes = (load.start() + 60..).step_by(60).zip(load.values());
        let usual: Vec<f64> =
            minutes.map(|(at, cores)| if prepared.contain(at) { f64::NAN } else { *cores }).collect();
        Ok(source.cluster.capacity().calendar.ordinary(&MinuteLoad::new(load.start(), usual)))
    }

    pub async fn trial(
        &self,
        source: LoadSource<'_>,
        max_spare: u32,
        level: SafetyLevel,
        at: Timestamp,
    ) -> Result<PoolTrial> {
        let history = self.learned_load(source, at, LEARNED).await?;
        let known =
            Duration::from_mins(history.values().iter().filter(|cores| !cores.is_nan()).count() as u64);
        let (plan, node) = (self.steering(source.cluster, max_spare, level), self.node);
        let tried = compute(move || {
            let (load, decisions) = plan.trial(&history)?;
            let [planned, usual] = [plan.replay(&load, decisions.iter().copied()), plan.replay(&load, [])];
            let most = decisions.iter().map(|(_, cores)| *cores).fold(0.0, f64::max);
            Some(PoolTrial {
                review: compare(&plan, node, &load, load.length(), &decisions),
                gains: plan.loss(&planned) < plan.loss(&usual),
                pending_core_hours: (planned.missing, usual.missing),
                most_nodes: (most / plan.pool.node_cores - 1e-9).ceil() as u32,
            })
        });
        tried.await?.ok_or_else(|| {
            PlanError::Invalid(format!(
                "a standing plan needs the requests of pool {} for two days, but there are only {}; until then, \
                 name a number of nodes and --for",
                self.name,
                text::duration::show(known)
            ))
        })
    }
}

/// Replays the steps that a plan has made in a period, and the same load without them. Real nodes
/// would charge the plan for all room that pods cannot use.
pub async fn review_pool(
    source: LoadSource<'_>,
    plan: &SparePlan,
    period: Range<Timestamp>,
) -> Result<PlanReview> {
    let mut pool = PlannedPool::of_plan(source, &plan.terms).await?;
    pool.measure_times(source.cluster).await?;
    let seconds = period.end.duration_since(period.start).unsigned_abs().as_secs();
    let counted = Duration::from_mins(seconds.div_ceil(60).max(1));
    let load = pool.load(source, period.end, counted + LEAD_IN).await?;
    let decisions = spare_cores(source, plan, period.start - LEAD_IN).await?;
    let steering = pool.steering(source.cluster, plan.terms.max_nodes, plan.terms.safety);
    Ok(compare(&steering, pool.node, &load, counted, &decisions))
}

/// Reads from the audit log which spare cores a plan has held from which minute on. Each step says
/// what it has found, so a step that has failed does not count.
async fn spare_cores(source: LoadSource<'_>, plan: &SparePlan, since: Timestamp) -> Result<Vec<(i64, f64)>> {
    let cores = |held: Placeholders| held.nodes() * plan.terms.node.room().cores;
    let mut filter = EntryFilter {
        request: Some(plan.request),
        kind: Some("plan.step".into()),
        since: Some(since),
        limit: STEPS_AT_ONCE,
        ..EntryFilter::default()
    };
    let (mut held, mut decisions, key) = (plan.state.written, Vec::new(), plan.target().key());
    let Some(ledger) = source.ledger else { return Ok(decisions) };
    loop {
        let steps = ledger.audit().entries(&filter).await?;
        for step in steps.iter().filter(|step| step.body["workload"] == key.as_str()) {
            decisions.push((step.at.as_second().div_euclid(60) * 60, cores(held)));
            held = Placeholders::deserialize(&step.body["from"]).unwrap_or(held);
        }
        filter.before = steps.last().map(|step| step.id);
        if steps.len() < STEPS_AT_ONCE as usize {
            break;
        }
    }
    decisions.push((i64::MIN, cores(held)));
    decisions.reverse();
    Ok(decisions)
}

fn compare(
    plan: &PoolPlan,
    node: PoolNode,
    load: &MinuteLoad,
    counted: Duration,
    decisions: &[(i64, f64)],
) -> PlanReview {
    let ((pods, planned), (previous_pods, previous)) =
        (plan.nodes(load, counted, decisions), plan.nodes(load, counted, &[]));
    PlanReview {
        load: load.before(load.end(), counted),
        pods,
        previous_pods,
        cores_per_pod: node.room().cores,
        requests: node.room(),
        record: WatchRecord { planned, previous, error: None },
        slowest_start: None,
    }
}
