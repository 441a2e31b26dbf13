//! One look at all plans of a cluster, and what each kind of plan does in it.

use super::step::{self, PlanStep};
use crate::lasting::Lasting;
use crate::load::LoadSource;
use crate::standing::PlanReview;
use actions::catalogue::PlanError;
use cluster::{Cluster, ClusterError};
use forecast::capacity::scaling::RELEARN;
use forecast::capacity::watch::Bounds;
use futures::future::BoxFuture;
use jiff::Timestamp;
use ledger::{Lease, Ledger, RequestFilter, StandingEntry};
use model::{ActivePlan, ObjectRef, PlanEnd, PlanTerms, Request, RequestId, RequestState, Resources};
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::time::{Duration, Instant};

const MAX_OPEN_REQUESTS: u32 = 1_000;
/// After this part of a turn, no more models are learned, so that the other plans get their steps.
const LEARN_FOR: Duration = Duration::from_mins(1);
/// How soon to learn again if the history was too short.
const RELEARN_SOON: Duration = Duration::from_hours(1);
/// A plan ends after this many reverted steps in a row.
pub(super) const MAX_REVERTS: u32 = 3;

pub(super) struct FollowerTurn<'a> {
    pub ledger: &'a Ledger,
    pub bounds: &'a Bounds,
    pub lease: &'a Lease,
    pub cluster: &'a Cluster,
    pub open: Vec<Request>,
    pub lasting: Lasting,
    /// The requests that have an active plan.
    pub active: HashSet<RequestId>,
    /// The newest plan of each pool.
    pub newest_of_pool: HashMap<String, RequestId>,
    pub announced: Vec<AnnouncedPods>,
    /// True if Petrel stops, so that each plan must rest.
    pub rests: bool,
    pub began: Instant,
    pub now: Timestamp,
}

/// What the plan of a workload is about to ask for.
#[derive(Clone, Debug)]
pub(super) struct AnnouncedPods {
    pub workload: ObjectRef,
    /// The requests of one pod.
    pub pod: Resources,
    /// Its next minimums, each with the time from which it is due.
    pub minimums: Vec<(Timestamp, u32)>,
}

/// The nodes that a pool needs with its spare ones, and those that it may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NearLimit {
    pub needed: u32,
    pub limit: u32,
}

pub(super) enum Renewal {
    Done,
    /// Done, but the pool has little or no room for more nodes.
    Cramped(NearLimit),
    /// A new request changes the autoscaler, so the plan must look again.
    Outdated,
    /// The plan ends, and has nothing more to give back.
    Over,
}

/// Moves what one kind of plan looks after, and remembers what it has learned.
pub(super) trait Mover: Default + Send + Sync {
    type Terms: PlanTerms;
    /// The time between two decisions.
    const RENEWAL: Duration;

    /// Returns true while the plan must leave its objects to a request.
    fn makes_way(&mut self, turn: &FollowerTurn<'_>, plan: &mut ActivePlan<Self::Terms>) -> bool;

    /// Compares a period with one without the plan. Returns `None` if that must wait.
    fn review<'a>(
        &'a self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a ActivePlan<Self::Terms>,
        period: Range<Timestamp>,
    ) -> Option<BoxFuture<'a, Result<PlanReview, PlanError>>>;

    fn reason_to_end<'a>(
        &'a mut self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a ActivePlan<Self::Terms>,
    ) -> BoxFuture<'a, Option<PlanEnd>>;

    /// Reads the plan's objects, and sends the step that is due. Unless the plan `decides`, that step
    /// makes way, leads to the resting setting, or gives everything back.
    fn renew<'a>(
        &'a mut self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a mut ActivePlan<Self::Terms>,
        decides: bool,
    ) -> BoxFuture<'a, Result<Renewal, PlanError>>;
}

pub(super) fn open_requests(cluster: &Cluster) -> RequestFilter {
    use RequestState::{Approved, Awaiting, Running, Verifying};
    RequestFilter {
        states: vec![Awaiting, Approved, Running, Verifying],
        cluster: Some(cluster.name().into()),
        limit: MAX_OPEN_REQUESTS,
        whole_plans: true,
        ..RequestFilter::default()
    }
}

impl FollowerTurn<'_> {
    pub fn source(&self) -> LoadSource<'_> {
        LoadSource { cluster: self.cluster, ledger: Some(self.ledger) }
    }

    /// Returns true if a model that expires at this time must be learned now.
    pub fn must_learn(&self, expires_at: Option<Timestamp>) -> bool {
        expires_at.is_none_or(|at| at <= self.now) && self.began.elapsed() <= LEARN_FOR
    }

    /// Returns when a model expires that is learned now.
    pub fn expiry(&self, forecasts: bool) -> Timestamp {
        self.now + if forecasts { RELEARN } else { RELEARN_SOON }
    }

    /// Sends the steps that remain of a plan that ends.
    pub async fn give_back<T: PlanTerms>(
        &self,
        plan: &ActivePlan<T>,
        steps: &[PlanStep],
    ) -> Result<Renewal, PlanError> {
        Ok(if steps.is_empty() || self.send(plan, steps).await? { Renewal::Over } else { Renewal::Done })
    }

    /// Returns false if the plan has got no permit.
    pub async fn send<T: PlanTerms>(
        &self,
        plan: &ActivePlan<T>,
        steps: &[PlanStep],
    ) -> Result<bool, PlanError> {
        let plans = self.ledger.standing();
        let Some(permit) = step::permit(self.ledger, self.lease, plan, self.now).await? else {
            return Ok(false);
        };
        for step in steps {
            if let Err(error) = step.send(&permit, self.cluster).await {
                let is_unknown = matches!(error, ClusterError::Unreachable { .. });
                let kind = if is_unknown { "plan.step_unknown" } else { "plan.step_failed" };
                plans
                    .store(self.lease, plan, Some(StandingEntry { kind, body: json!({}) }), self.now)
                    .await?;
                return Err(error.into());
            }
        }
        Ok(true)
    }
}
