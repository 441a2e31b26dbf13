//! Follows the standing plans of one cluster: renews their settings, checks them for harm, and gives
//! everything back at their end (G6).
//!
//! The database has all that matters. After a restart, a follower only learns its models again.

use super::pods::PodMover;
use super::spare::SpareMover;
use super::turn::{FollowerTurn, Mover, NearLimit, Renewal, open_requests};
use crate::lasting::Lasting;
use actions::catalogue::PlanError;
use cluster::{Cluster, ClusterError};
use connect::metric::SETTLED;
use forecast::capacity::watch::Bounds;
use futures::future::join;
use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use ledger::{Lease, Ledger, LedgerError};
use model::{ActivePlan, PlanEnd, PlanTerms, RequestId, StandingPlan};
use std::collections::{HashMap, HashSet};
use std::time::Instant;

/// How many plans of one kind are renewed at the same time in a cluster.
const AT_ONCE: usize = 8;
/// After an outage, the saving leaves out what is older than this.
const COUNTED_BACK: SignedDuration = SignedDuration::from_hours(7 * 24);

/// What people must be told.
#[derive(Clone, Debug, PartialEq)]
pub enum PlanNotice {
    /// A report is due, or the plan has given everything back. Call [`PlanFollower::reported`] then.
    Report(StandingPlan),
    /// The cluster refuses the plan's steps.
    Refused(StandingPlan),
    /// The limit of its pool is near.
    Cramped(StandingPlan, NearLimit),
}

pub struct PlanFollower {
    ledger: Ledger,
    bounds: Bounds,
    lease: Lease,
    pods: PlanMemories<PodMover>,
    pools: PlanMemories<SpareMover>,
}

/// The memory of each plan, by its request and the key of its target.
type PlanMemories<M> = HashMap<(RequestId, String), PlanMemory<M>>;

#[derive(Default)]
struct PlanMemory<M> {
    /// The number of the last period of [`Mover::RENEWAL`] in which the plan was renewed.
    renewed: Option<i64>,
    has_made_way: bool,
    counted_at: Option<Timestamp>,
    mover: M,
}

impl PlanFollower {
    pub fn new(ledger: Ledger, bounds: Bounds, lease: Lease) -> PlanFollower {
        PlanFollower { ledger, bounds, lease, pods: HashMap::new(), pools: HashMap::new() }
    }

    /// Returns true if the cluster had no plans at the last turn.
    pub fn is_idle(&self) -> bool {
        self.pods.is_empty() && self.pools.is_empty()
    }

    /// Does what is due at `now`.
    pub async fn turn(&mut self, cluster: &Cluster, now: Timestamp) -> Result<Vec<PlanNotice>, LedgerError> {
        Box::pin(self.look(cluster, false, now)).await
    }

    /// Gives each autoscaler the setting that is safe without Petrel, and takes all spare nodes away.
    pub async fn rest(&mut self, cluster: &Cluster, now: Timestamp) -> Result<(), LedgerError> {
        Box::pin(self.look(cluster, true, now)).await.map(drop)
    }

    /// Stores that people have got the report of a plan.
    pub async fn reported(&self, plan: StandingPlan, now: Timestamp) -> Result<(), LedgerError> {
        match plan {
            StandingPlan::Pods(plan) => Box::pin(self.store_report(*plan, now)).await,
            StandingPlan::Pool(plan) => Box::pin(self.store_report(*plan, now)).await,
        }
    }

    async fn store_report<T: PlanTerms>(
        &self,
        mut plan: ActivePlan<T>,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        let plans = self.ledger.standing();
        plan.progress.reported_until = now;
        match plan.progress.ending {
            Some(_) => plans.end(&self.lease, &plan, now).await,
            None => plans.store(&self.lease, &plan, None, now).await,
        }
    }

    async fn look(
        &mut self,
        cluster: &Cluster,
        rests: bool,
        now: Timestamp,
    ) -> Result<Vec<PlanNotice>, LedgerError> {
        let ledger = &self.ledger;
        let (mut pods, mut pools) = (Vec::new(), Vec::new());
        let (mut active, mut newest_of_pool) = (HashSet::new(), HashMap::new());
        for plan in ledger.standing().active(Some(cluster.name())).await? {
            active.insert(plan.request());
            match plan {
                StandingPlan::Pods(plan) => pods.push(*plan),
                StandingPlan::Pool(plan) => {
                    newest_of_pool.insert(plan.terms.pool.clone(), plan.request);
                    pools.push(*plan);
                }
            }
        }
        let announced: Vec<_> =
            self.pods.values().filter_map(|memory| memory.mover.announced.clone()).collect();
        let turn = FollowerTurn {
            ledger,
            bounds: &self.bounds,
            lease: &self.lease,
            cluster,
            open: ledger.requests().list(&open_requests(cluster)).await?,
            lasting: Lasting::read(Some(ledger), cluster.name(), None).await?,
            active,
            newest_of_pool,
            announced,
            rests,
            began: Instant::now(),
            now,
        };
        let (mut notices, more) =
            join(follow_all(&turn, pods, &mut self.pods), follow_all(&turn, pools, &mut self.pools)).await;
        notices.extend(more);
        Ok(notices)
    }
}

/// Follows the plans of one kind, and forgets those that have ended.
async fn follow_all<M: Mover>(
    turn: &FollowerTurn<'_>,
    plans: Vec<ActivePlan<M::Terms>>,
    memories: &mut PlanMemories<M>,
) -> Vec<PlanNotice> {
    let (mut earlier, mut calls) = (std::mem::take(memories), Vec::new());
    for plan in plans {
        let key = (plan.request, plan.target().key());
        let mut memory = earlier.remove(&key).unwrap_or_default();
        calls.push(Box::pin(async move {
            let notice = follow(turn, plan, &mut memory).await;
            (key, memory, notice)
        }));
    }
    let (mut calls, mut notices) = (stream::iter(calls).buffer_unordered(AT_ONCE), Vec::new());
    while let Some((key, memory, notice)) = calls.next().await {
        match notice {
            Ok(notice) => notices.extend(notice),
            Err(error) => {
                tracing::warn!(%error, request.id = %key.0, workload = key.1, "cannot follow a standing plan; trying again");
            }
        }
        memories.insert(key, memory);
    }
    notices
}

async fn follow<M: Mover>(
    turn: &FollowerTurn<'_>,
    mut plan: ActivePlan<M::Terms>,
    memory: &mut PlanMemory<M>,
) -> Result<Option<PlanNotice>, PlanError> {
    let (stored, now) = (plan.clone(), turn.now);
    let makes_way = memory.mover.makes_way(turn, &mut plan);
    if !makes_way && plan.progress.ending.is_none() {
        Box::pin(count_saving(turn, &mut plan, memory)).await;
        let is_over = plan.ends_at().is_some_and(|end| end <= now);
        let why =
            if is_over { Some(PlanEnd::TimeIsOver) } else { memory.mover.reason_to_end(turn, &plan).await };
        plan.progress.ending = why;
    }
    let period = Some(now.as_second().div_euclid(M::RENEWAL.as_secs() as i64));
    let mut renewed = Ok(Renewal::Done);
    if turn.rests || memory.renewed != period || memory.has_made_way != makes_way || plan != stored {
        (memory.renewed, memory.has_made_way) = (period, makes_way);
        let decides = !makes_way && !turn.rests && plan.progress.ending.is_none();
        renewed = memory.mover.renew(turn, &mut plan, decides).await;
    }
    if plan != stored && renewed.is_ok() {
        turn.ledger.standing().store(turn.lease, &plan, None, now).await?;
    }
    let must_report =
        plan.progress.ending.is_none() && now >= plan.progress.reported_until + turn.bounds.report;
    let plan = PlanTerms::any(plan);
    match renewed {
        Ok(Renewal::Over) => Ok(Some(PlanNotice::Report(plan))),
        Ok(Renewal::Done | Renewal::Cramped(_)) if must_report => Ok(Some(PlanNotice::Report(plan))),
        Ok(Renewal::Cramped(near)) => Ok(Some(PlanNotice::Cramped(plan, near))),
        Ok(Renewal::Done) => Ok(None),
        Ok(Renewal::Outdated) | Err(PlanError::Cluster(ClusterError::Conflict { .. })) => {
            memory.renewed = None;
            Ok(None)
        }
        Err(PlanError::Cluster(error @ (ClusterError::Forbidden { .. } | ClusterError::Invalid { .. }))) => {
            tracing::warn!(%error, request.id = %plan.request(), "the cluster refuses a step of a standing plan");
            Ok(Some(PlanNotice::Refused(plan)))
        }
        Err(error) => Err(error),
    }
}

/// Adds the time since the last count to what the plan has saved.
async fn count_saving<M: Mover>(
    turn: &FollowerTurn<'_>,
    plan: &mut ActivePlan<M::Terms>,
    memory: &mut PlanMemory<M>,
) {
    let (now, saved) = (turn.now, plan.progress.saved.unwrap_or_default());
    let since = saved.until.max(plan.sized_since()).max(now - COUNTED_BACK);
    let minutes = (now - SETTLED).duration_since(since).as_mins();
    if turn.rests || minutes <= 0 || now < memory.counted_at.unwrap_or(since) + turn.bounds.after / 2 {
        return;
    }
    let until = since + SignedDuration::from_mins(minutes);
    let review = match memory.mover.review(turn, plan, since..until) {
        Some(review) => review.await,
        None => return,
    };
    memory.counted_at = Some(now);
    match review {
        Ok(review) => plan.progress.saved = Some(review.added_to(saved, until)),
        Err(error) => {
            tracing::warn!(%error, request.id = %plan.request, "cannot measure what a standing plan has saved");
        }
    }
}
