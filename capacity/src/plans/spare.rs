//! Moves the placeholders of a pool.

use super::step::PlanStep;
use super::turn::{AnnouncedPods, FollowerTurn, MAX_REVERTS, Mover, NearLimit, Renewal};
use super::written::PlanWrites;
use crate::standing::{PlanReview, PlannedPool, compute, review_pool};
use actions::catalogue::PlanError;
use actions::nodes::Pool;
use cluster::footprint::Comparison;
use cluster::views::{Replicas, StatusCondition};
use cluster::{Cluster, ClusterError};
use forecast::capacity::scaling::{HISTORY, LOOK_BACK, MinuteLoad, PoolModel, PoolPlan, Steering};
use futures::future::{BoxFuture, ready};
use jiff::Timestamp;
use model::{ObjectRef, Placeholders, PlanEnd, PoolNode, Resources, SparePlan, SpareState, SpareTerms};
use serde_json::Value;
use std::ops::Range;
use std::time::Duration;

/// A pool is near its limit from this share of it on.
const NEAR: f64 = 0.9;

#[derive(Default)]
pub(super) struct SpareMover {
    learned: Option<LearnedPool>,
}

struct LearnedPool {
    model: PoolModel,
    start_up: Duration,
    expires_at: Timestamp,
}

#[derive(Debug, Default, PartialEq)]
struct SpareDecision {
    placeholders: u32,
    near_limit: Option<NearLimit>,
}

impl SpareDecision {
    /// Asks for no placeholder that would need a node beyond the `limit`. The amounts are cores.
    fn within(limit: u32, node: f64, load: f64, spare: f64) -> SpareDecision {
        let size = node / f64::from(PoolNode::PLACEHOLDERS);
        let free = ((f64::from(limit) * node - load) / size).floor();
        let needed = ((load + spare) / node).ceil() as u32;
        let near_limit =
            (f64::from(needed) >= NEAR * f64::from(limit)).then_some(NearLimit { needed, limit });
        SpareDecision { placeholders: (spare / size).round().min(free) as u32, near_limit }
    }
}

impl Mover for SpareMover {
    type Terms = SpareTerms;
    const RENEWAL: Duration = <PoolPlan as Steering>::RENEWAL;

    /// The placeholders are the plan's own.
    fn makes_way(&mut self, _: &FollowerTurn<'_>, _: &mut SparePlan) -> bool {
        false
    }

    fn review<'a>(
        &'a self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a SparePlan,
        period: Range<Timestamp>,
    ) -> Option<BoxFuture<'a, Result<PlanReview, PlanError>>> {
        Some(Box::pin(review_pool(turn.source(), plan, period)))
    }

    /// Placeholders take nothing from other pods, so they do no harm.
    fn reason_to_end<'a>(
        &'a mut self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a SparePlan,
    ) -> BoxFuture<'a, Option<PlanEnd>> {
        let is_newest = turn.newest_of_pool.get(&plan.terms.pool) == Some(&plan.request);
        Box::pin(ready((!is_newest).then_some(PlanEnd::Replaced)))
    }

    fn renew<'a>(
        &'a mut self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a mut SparePlan,
        decides: bool,
    ) -> BoxFuture<'a, Result<Renewal, PlanError>> {
        Box::pin(async move {
            let mut decision = SpareDecision::default();
            if decides {
                match Box::pin(self.decide(turn, plan)).await {
                    Ok(decided) => decision = decided,
                    Err(error) => {
                        tracing::warn!(%error, request.id = %plan.request, "cannot read the pool of a standing plan")
                    }
                }
            }
            Box::pin(write(turn, plan, decision)).await
        })
    }
}

impl SpareMover {
    async fn decide(
        &mut self,
        turn: &FollowerTurn<'_>,
        plan: &SparePlan,
    ) -> Result<SpareDecision, PlanError> {
        let mut pool = PlannedPool::of_plan(turn.source(), &plan.terms).await?;
        if turn.must_learn(self.learned.as_ref().map(|learned| learned.expires_at)) {
            match Box::pin(learn(turn, &plan.terms, &mut pool)).await {
                Ok(learned) => self.learned = Some(learned),
                Err(error) => {
                    tracing::warn!(%error, request.id = %plan.request, "cannot learn the load of a standing plan")
                }
            }
        }
        let Some(LearnedPool { model, start_up, .. }) = &self.learned else {
            return Ok(SpareDecision::default());
        };
        let latest = pool.load(turn.source(), turn.now, LOOK_BACK).await;
        // Without the present load, the model covers the highest earlier rise.
        let latest = latest.unwrap_or_else(|_| MinuteLoad::new(turn.now.as_second(), Vec::new()));
        let (node, until) = (pool.node.room(), turn.now + *start_up + Self::RENEWAL);
        let announced = pool
            .layout
            .pool(&pool.name)
            .map_or(0.0, |own| announced_cores(&own, node, &turn.announced, until));
        let load = latest.values().iter().rev().copied().find(|cores| !cores.is_nan());
        // Without Prometheus, the nodes know their requests. These include the placeholder pods.
        let own = Placeholders { buffered: 0, ..plan.state.written }.nodes() * node.cores;
        let load = load
            .or_else(|| Some(pool.layout.pool(&pool.name)?.requested().cpu - own))
            .unwrap_or(0.0)
            .max(0.0);
        Ok(SpareDecision::within(pool.limit, node.cores, load, model.decide(&latest, announced)))
    }
}

async fn learn(
    turn: &FollowerTurn<'_>,
    terms: &SpareTerms,
    pool: &mut PlannedPool,
) -> Result<LearnedPool, PlanError> {
    pool.measure_times(turn.cluster).await?;
    let history = pool.learned_load(turn.source(), turn.now, HISTORY).await?;
    let steering = pool.steering(turn.cluster, terms.max_nodes, terms.safety);
    let start_up = steering.pool.start_up;
    let model = compute(move || PoolModel::learn(&history, &steering)).await?;
    Ok(LearnedPool { expires_at: turn.expiry(model.forecasts()), model, start_up })
}

/// Returns how many more cores the plans of workloads will request in a pool `until` a time. New pods
/// go where those of their workload run.
fn announced_cores(pool: &Pool<'_>, node: Resources, all: &[AnnouncedPods], until: Timestamp) -> f64 {
    let more = all.iter().fold(Resources::default(), |sum, one| {
        let [own, running, pending] = pool.pods_of(&one.workload);
        let due = one.minimums.iter().filter(|(at, _)| *at <= until).map(|(_, min)| *min).max().unwrap_or(0);
        let share = f64::from(own) / f64::from(running.max(1));
        sum.plus(one.pod.times(share * f64::from(due.saturating_sub(running + pending))))
    });
    more.cores.max(more.bytes * node.cores / node.bytes)
}

async fn write(
    turn: &FollowerTurn<'_>,
    plan: &mut SparePlan,
    decision: SpareDecision,
) -> Result<Renewal, PlanError> {
    let pods = turn.cluster.find(&plan.terms.placeholders).await?;
    let buffer = find_buffer(turn.cluster, plan.terms.buffer.as_ref()).await?;
    let count =
        |found: &Option<Value>| found.as_ref().and_then(|live| Replicas::of(live).count()).unwrap_or(0);
    let live = Placeholders { pods: count(&pods), buffered: count(&buffer) };
    let SpareState { written, intended } = plan.state;
    let writes = [written, intended.unwrap_or(written)].map(|own| (Placeholders::default(), own));
    let own = PlanWrites { keys: turn.ledger.keys(), request: plan.request, writes };
    let found = ["/buffered", "/pods"].map(|field| own.compare(field, &live));
    let is_foreign = found.each_ref().map(|one| matches!(one, Comparison::Foreign(_)));
    plan.progress.reverts = if found.contains(&Comparison::Restored) { plan.progress.reverts + 1 } else { 0 };
    let why = match pods {
        None => Some(PlanEnd::TakenBack),
        Some(_) if is_foreign.contains(&true) => Some(PlanEnd::Overridden),
        Some(_) => (plan.progress.reverts >= MAX_REVERTS).then_some(PlanEnd::Reverted),
    };
    plan.progress.ending = plan.progress.ending.take().or(why);
    if plan.progress.ending.is_some() {
        let mut steps = Vec::new();
        for (object, is_foreign) in [&buffer, &pods].into_iter().zip(is_foreign) {
            steps.extend(object.as_ref().filter(|_| !is_foreign).map(PlanStep::delete));
        }
        return turn.give_back(&*plan, &steps).await;
    }

    let wanted = match buffer.as_ref().is_some_and(is_ready) {
        true => Placeholders { pods: 0, buffered: decision.placeholders },
        false => Placeholders { pods: decision.placeholders, buffered: 0 },
    };
    let mut changes = [(&buffer, live.buffered, wanted.buffered), (&pods, live.pods, wanted.pods)];
    // One shrinks before the other grows, so that a crash between them leaves the bound intact.
    changes.sort_by_key(|(_, from, to)| to > from);
    let mut steps = Vec::new();
    for (object, from, to) in changes {
        steps.extend(
            object.as_ref().filter(|_| from != to).map(|live| PlanStep::patch(live, Replicas::patch(to))),
        );
    }
    plan.state = SpareState { written: live, intended: Some(wanted) };
    if !steps.is_empty() && turn.send(&*plan, &steps).await? {
        plan.state.written = wanted;
    }
    plan.state.intended = None;
    Ok(decision.near_limit.map_or(Renewal::Done, Renewal::Cramped))
}

/// A buffer is also gone if the cluster has lost its kind.
async fn find_buffer(cluster: &Cluster, buffer: Option<&ObjectRef>) -> Result<Option<Value>, ClusterError> {
    let Some(buffer) = buffer else { return Ok(None) };
    match cluster.get(buffer).await {
        Err(ClusterError::NotFound { .. }) => Ok(None),
        found => found.map(Some),
    }
}

fn is_ready(buffer: &Value) -> bool {
    StatusCondition::all(buffer).iter().any(|one| one.name == "ReadyForProvisioning" && one.status == "True")
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::nodes::examples::{layout, nodes, web};
    use model::Kind;

    #[test]
    fn placeholders_stay_within_the_limit_of_the_pool() {
        for (limit, load, placeholders, needed) in [
            (u32::MAX, 20.0, 16, None),
            (10, 20.0, 16, None),
            (5, 20.0, 16, Some(5)),
            (4, 20.5, 11, Some(5)),
            (2, 20.0, 0, Some(5)),
        ] {
            let near_limit = needed.map(|needed| NearLimit { needed, limit });
            assert_eq!(
                SpareDecision::within(limit, 8.0, load, 16.0),
                SpareDecision { placeholders, near_limit }
            );
        }
    }

    #[test]
    fn the_plan_of_a_workload_announces_the_pods_that_it_lacks_before_a_node_can_be_ready() {
        let layout = layout(nodes(2, 1).into_iter().chain([web("n0", "1"), web("n1", "1"), web("", "1")]));
        let (pool, node) = (layout.pool("web").unwrap(), Resources { cores: 4.0, bytes: 16.0 });
        let at = |minutes: u64| Timestamp::UNIX_EPOCH + Duration::from_mins(minutes);
        let cores = |name: &str, bytes: f64, until: u64| {
            let workload = Kind::StatefulSet.object(Some("shop"), name);
            let minimums = vec![(at(0), 2), (at(3), 5), (at(6), 9)];
            announced_cores(
                &pool,
                node,
                &[AnnouncedPods { workload, pod: Resources { cores: 1.0, bytes }, minimums }],
                at(until),
            )
        };
        assert_eq!([0, 4, 6].map(|until| cores("web", 1.0, until)), [0.0, 2.0, 6.0]);
        assert_eq!(cores("web", 8.0, 4), 4.0, "memory is short first");
        assert_eq!(cores("elsewhere", 1.0, 6), 0.0);
    }
}
