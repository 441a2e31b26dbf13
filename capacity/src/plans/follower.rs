//! Follows the standing plans of one cluster: renews their settings, checks them for harm, and gives
//! everything back at their end (G6).
//!
//! The database has all that matters. After a restart, a follower only learns its models again.

use super::course::{self, ChangeAuthor, OtherRequest};
use super::harm;
use super::step::{self, ScalerStep};
use crate::lasting::Lasting;
use crate::load::LoadSource;
use crate::standing::{PlanReview, PlanShape, PlannedWorkload, compute, learned_load, planned_load};
use actions::catalogue::PlanError;
use cluster::objects::{STEP_ANNOTATION, is_undo_key, request_of_key};
use cluster::views::{PlanMark, Scaler, View, WithJson};
use cluster::{Cluster, ClusterError};
use connect::metric::SETTLED;
use forecast::capacity::scaling::{
    HISTORY, HpaSettings, LOOK_BACK, MinuteLoad, RELEARN, RENEWAL, ScalingModel,
};
use forecast::capacity::watch::Bounds;
use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use ledger::{Lease, Ledger, LedgerError, RequestFilter, StandingEntry};
use model::{PlanEnd, Request, RequestId, RequestState, ScalerSetting, StandingPlan, action_name};
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

/// How many plans of a cluster are renewed at the same time.
const AT_ONCE: usize = 8;
const MAX_OPEN_REQUESTS: u32 = 1_000;
/// After this part of a turn, no more models are learned, so that the other plans get their steps.
const LEARN_FOR: Duration = Duration::from_mins(1);
/// How soon to learn again if the history was too short.
const RELEARN_SOON: Duration = Duration::from_hours(1);
/// Planning a request takes at most this long.
const PLANNING: SignedDuration = SignedDuration::from_mins(1);
/// After an outage, the saving leaves out what is older than this.
const COUNTED_BACK: SignedDuration = SignedDuration::from_hours(7 * 24);
/// A plan ends after this many reverted steps in a row.
const MAX_REVERTS: u32 = 3;

/// What people must be told.
#[derive(Clone, Debug, PartialEq)]
pub enum PlanNotice {
    /// A report is due, or the plan has given everything back. Call [`PlanFollower::reported`] then.
    Report(StandingPlan),
    /// The cluster refuses the plan's steps.
    Refused(StandingPlan),
}

pub struct PlanFollower {
    ledger: Ledger,
    bounds: Bounds,
    lease: Lease,
    memories: HashMap<(RequestId, String), PlanMemory>,
}

#[derive(Default)]
struct PlanMemory {
    /// The number of the last period of [`RENEWAL`] in which the plan was renewed.
    renewed: Option<i64>,
    has_made_way: bool,
    /// When the plan last made way. What happened before is not its harm.
    made_way_at: Option<Timestamp>,
    checked_at: Option<Timestamp>,
    counted_at: Option<Timestamp>,
    learned: Option<LearnedModel>,
}

struct LearnedModel {
    model: ScalingModel,
    shape: PlanShape,
    workload: PlannedWorkload,
    expires_at: Timestamp,
}

/// One look at all plans of a cluster.
struct FollowerTurn<'a> {
    ledger: &'a Ledger,
    bounds: &'a Bounds,
    lease: &'a Lease,
    cluster: &'a Cluster,
    open: Vec<Request>,
    lasting: Lasting,
    /// The requests that have an active plan.
    active: HashSet<RequestId>,
    /// True if Petrel stops, so that each plan must rest.
    rests: bool,
    began: Instant,
    now: Timestamp,
}

impl PlanFollower {
    pub fn new(ledger: Ledger, bounds: Bounds, lease: Lease) -> PlanFollower {
        PlanFollower { ledger, bounds, lease, memories: HashMap::new() }
    }

    /// Returns true if the cluster had no plans at the last turn.
    pub fn is_idle(&self) -> bool {
        self.memories.is_empty()
    }

    /// Does what is due at `now`.
    pub async fn turn(&mut self, cluster: &Cluster, now: Timestamp) -> Result<Vec<PlanNotice>, LedgerError> {
        Box::pin(self.look(cluster, false, now)).await
    }

    /// Gives each autoscaler the setting that is safe without Petrel.
    pub async fn rest(&mut self, cluster: &Cluster, now: Timestamp) -> Result<(), LedgerError> {
        Box::pin(self.look(cluster, true, now)).await.map(drop)
    }

    /// Stores that people have got the report of a plan.
    pub async fn reported(&self, mut plan: StandingPlan, now: Timestamp) -> Result<(), LedgerError> {
        let plans = self.ledger.standing();
        plan.state.reported_until = now;
        match plan.state.ending {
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
        let plans = ledger.standing().active(Some(cluster.name())).await?;
        let turn = FollowerTurn {
            ledger,
            bounds: &self.bounds,
            lease: &self.lease,
            cluster,
            open: ledger.requests().list(&open_requests(cluster)).await?,
            lasting: Lasting::read(Some(ledger), cluster.name(), None).await?,
            active: plans.iter().map(|plan| plan.request).collect(),
            rests,
            began: Instant::now(),
            now,
        };
        let (mut earlier, mut calls, turn) = (std::mem::take(&mut self.memories), Vec::new(), &turn);
        for plan in plans {
            let key = (plan.request, plan.workload().key());
            let mut memory = earlier.remove(&key).unwrap_or_default();
            calls.push(Box::pin(async move {
                let notice = turn.follow(plan, &mut memory).await;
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
            self.memories.insert(key, memory);
        }
        Ok(notices)
    }
}

fn open_requests(cluster: &Cluster) -> RequestFilter {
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
    fn source(&self) -> LoadSource<'_> {
        LoadSource { cluster: self.cluster, ledger: Some(self.ledger) }
    }

    fn report_if_due(&self, plan: StandingPlan) -> Option<PlanNotice> {
        let is_due =
            plan.state.ending.is_none() && self.now >= plan.state.reported_until + self.bounds.report;
        is_due.then_some(PlanNotice::Report(plan))
    }

    async fn follow(
        &self,
        mut plan: StandingPlan,
        memory: &mut PlanMemory,
    ) -> Result<Option<PlanNotice>, PlanError> {
        let (stored, now) = (plan.state.clone(), self.now);
        let other = course::note_requests(&mut plan, &self.open, now);
        let other = other.map(|other| other.resting_if(self.rests));
        if other.is_some() {
            memory.made_way_at = Some(now);
        } else if plan.state.ending.is_none() {
            Box::pin(self.count_saving(&mut plan, memory)).await;
            plan.state.ending = self.reason_to_end(&plan, memory).await;
        }
        let period = Some(now.as_second().div_euclid(RENEWAL.as_secs() as i64));
        let is_due = self.rests || memory.renewed != period || memory.has_made_way != other.is_some();
        if !is_due && plan.state == stored {
            return Ok(self.report_if_due(plan));
        }
        (memory.renewed, memory.has_made_way) = (period, other.is_some());
        let wanted = match (other, &plan.state.ending) {
            (None, None) if !self.rests => Box::pin(self.decide(&mut plan, memory)).await,
            _ => None,
        };
        let was_requested = !stored.planned_from.is_empty();
        let renewed = Box::pin(self.renew(&mut plan, other, wanted, was_requested)).await;
        if plan.state != stored && renewed.is_ok() {
            self.ledger.standing().store(self.lease, &plan, None, now).await?;
        }
        match renewed {
            Ok(Renewal::Over) => Ok(Some(PlanNotice::Report(plan))),
            Ok(Renewal::Done) => Ok(self.report_if_due(plan)),
            Ok(Renewal::Outdated) | Err(PlanError::Cluster(ClusterError::Conflict { .. })) => {
                memory.renewed = None;
                Ok(None)
            }
            Err(PlanError::Cluster(
                error @ (ClusterError::Forbidden { .. } | ClusterError::Invalid { .. }),
            )) => {
                tracing::warn!(%error, request.id = %plan.request, "the cluster refuses a step of a standing plan");
                Ok(Some(PlanNotice::Refused(plan)))
            }
            Err(error) => Err(error),
        }
    }

    /// Adds the time since the last count to what the plan has saved.
    async fn count_saving(&self, plan: &mut StandingPlan, memory: &mut PlanMemory) {
        let (now, saved) = (self.now, plan.state.saved.unwrap_or_default());
        let since = saved.until.max(plan.sized_since()).max(now - COUNTED_BACK);
        let minutes = (now - SETTLED).duration_since(since).as_mins();
        let is_due = minutes > 0 && now >= memory.counted_at.unwrap_or(since) + self.bounds.after / 2;
        let Some(learned) = memory.learned.as_ref().filter(|_| is_due && !self.rests) else { return };
        memory.counted_at = Some(now);
        let until = since + SignedDuration::from_mins(minutes);
        match PlanReview::measure(self.source(), plan, &learned.workload, self.bounds, since..until).await {
            Ok(review) => plan.state.saved = Some(review.added_to(saved, until)),
            Err(error) => {
                tracing::warn!(%error, request.id = %plan.request, "cannot measure what a standing plan has saved");
            }
        }
    }

    async fn reason_to_end(&self, plan: &StandingPlan, memory: &mut PlanMemory) -> Option<PlanEnd> {
        let (now, after) = (self.now, self.bounds.after);
        if plan.ends_at().is_some_and(|end| end <= now) {
            return Some(PlanEnd::TimeIsOver);
        }
        let since = memory.made_way_at.unwrap_or(plan.began_at).max(plan.sized_since());
        let is_due = now >= since + after && memory.checked_at.is_none_or(|at| now >= at + after / 2);
        let LearnedModel { model, workload, .. } =
            memory.learned.as_ref().filter(|_| is_due && !self.rests)?;
        memory.checked_at = Some(now);
        let check = harm::check(self.source(), plan, (workload, model), self.bounds, since..now);
        Box::pin(check).await.unwrap_or_else(|error| {
            tracing::warn!(%error, request.id = %plan.request, "cannot check a standing plan for harm");
            None
        })
    }

    /// Returns the decision for the next minutes, or `None` if there is no forecast.
    async fn decide(&self, plan: &mut StandingPlan, memory: &mut PlanMemory) -> Option<HpaSettings> {
        if let Err(error) = Box::pin(self.learn(plan, memory)).await {
            tracing::warn!(%error, request.id = %plan.request, "cannot learn the load of a standing plan");
        }
        let model = &memory.learned.as_ref().filter(|learned| learned.model.forecasts())?.model;
        let latest = planned_load(self.source(), &plan.terms, self.now, LOOK_BACK).await;
        // Without the present load, the model covers the highest earlier peak.
        let latest = latest.unwrap_or_else(|_| MinuteLoad::new(self.now.as_second(), Vec::new()));
        let decision = model.decide(&latest);
        plan.state.forecast_min = decision.min.min(plan.terms.rest.max);
        Some(decision)
    }

    /// Learns a model if there is none, if it is old, or if the pods have another size.
    async fn learn(&self, plan: &mut StandingPlan, memory: &mut PlanMemory) -> Result<(), PlanError> {
        let view = PlannedWorkload::view(self.cluster, &plan.terms.workload).await?;
        let fits = |learned: &LearnedModel| {
            learned.workload.has_size_of(&view)
                && learned.shape.learns_like(&learned.workload.shape(plan, self.cluster))
        };
        memory.learned.take_if(|learned| !fits(learned));
        let is_fresh = memory.learned.as_ref().is_some_and(|learned| self.now < learned.expires_at);
        if is_fresh || self.began.elapsed() > LEARN_FOR {
            return Ok(());
        }
        let workload = PlannedWorkload::read(self.cluster, view).await?;
        plan.note_size((1000.0 * workload.pod.request).round() as u32, self.now);
        let history = learned_load(self.source(), &plan.terms, self.now, HISTORY).await?;
        let shape = workload.shape(plan, self.cluster);
        let (model, shape) = compute(move || (shape.learn(&history), shape)).await?;
        let expires_at = self.now + if model.forecasts() { RELEARN } else { RELEARN_SOON };
        memory.learned = Some(LearnedModel { model, shape, workload, expires_at });
        Ok(())
    }

    /// Reads the autoscaler, and sends the step that is due. `was_requested` is true if a request for
    /// the autoscaler was open at the last look.
    async fn renew(
        &self,
        plan: &mut StandingPlan,
        other: Option<OtherRequest>,
        decision: Option<HpaSettings>,
        was_requested: bool,
    ) -> Result<Renewal, PlanError> {
        let found = self.cluster.find(&plan.terms.scaler).await?;
        let scaler = found.and_then(|object| WithJson::<Scaler>::read(&object).ok());
        let scaler = scaler.filter(|scaler| scaler.workload.is_same(&plan.terms.workload));
        let mark = scaler.as_ref().and_then(|scaler| PlanMark::of(scaler)).map(|mark| mark.request);
        let own = scaler.as_ref().filter(|_| mark == Some(plan.request));
        if let Some(other) = other {
            let Some(scaler) = own.filter(|_| plan.state.ending.is_none()) else { return Ok(Renewal::Done) };
            let [intended, sent] = course::make_way(plan, scaler.setting(), other);
            return self.step(plan, scaler, intended, sent).await;
        }
        let is_replaced =
            mark.is_some_and(|request| request != plan.request && self.active.contains(&request));
        let Some(scaler) = scaler.as_ref().filter(|_| !is_replaced) else {
            // A request that has deleted the plan's own HPA has taken the plan back.
            let why = if was_requested { PlanEnd::TakenBack } else { PlanEnd::Gone };
            let why = plan.state.ending.get_or_insert(if is_replaced { PlanEnd::Replaced } else { why });
            return match why {
                PlanEnd::Replaced | PlanEnd::Gone => Ok(Renewal::Over),
                _ => self.give_back(plan, None).await,
            };
        };
        let wanted = |plan: &StandingPlan| {
            let own = decision.map_or(plan.state.rest, |one| course::within_bounds(plan, one));
            course::at_least(plan, own, self.lasting.held_replicas(&plan.terms.workload))
        };
        let live = scaler.setting();
        let is_settled =
            own.is_some() && plan.state.ending.is_none() && [plan.state.written, wanted(plan)] == [live; 2];
        if !is_settled && self.has_new_request(plan).await? {
            return Ok(Renewal::Outdated);
        }
        let author = self.author(plan, scaler).await?;
        course::adopt(plan, live, author);
        let is_reverted = (plan.state.reverts >= MAX_REVERTS).then_some(PlanEnd::Reverted);
        let why = if own.is_none() { Some(PlanEnd::TakenBack) } else { is_reverted };
        plan.state.ending = plan.state.ending.take().or(why);
        if plan.state.ending.is_some() {
            return self.give_back(plan, Some(scaler)).await;
        }
        let wanted = wanted(plan);
        self.step(plan, scaler, wanted, wanted).await
    }

    /// Returns true if somebody has asked for a change of the autoscaler since this turn began.
    async fn has_new_request(&self, plan: &StandingPlan) -> Result<bool, LedgerError> {
        let filter = RequestFilter { after: Some(self.now - PLANNING), ..open_requests(self.cluster) };
        let is_known = |one: &Request| self.open.iter().any(|known| known.id == one.id);
        let recent = self.ledger.requests().list(&filter).await?;
        Ok(recent.iter().any(|one| !is_known(one) && course::changes(one, &plan.terms.scaler)))
    }

    async fn author(&self, plan: &mut StandingPlan, scaler: &Scaler) -> Result<ChangeAuthor, LedgerError> {
        let key = scaler.annotation(STEP_ANNOTATION).unwrap_or_default();
        let Some(id) = request_of_key(key).filter(|id| *id != plan.state.last_request) else {
            return Ok(ChangeAuthor::Other);
        };
        let view = self.ledger.requests().view(id).await?;
        plan.state.last_request = id;
        Ok(match view.as_ref().map(|view| view.request.ask.action.as_str()) {
            Some(action_name::SCALE) if is_undo_key(key) => ChangeAuthor::EndOfCap,
            Some(_) if is_undo_key(key) => ChangeAuthor::Other,
            Some(action_name::FLOOR | action_name::UNDO) => ChangeAuthor::HandBack,
            Some(_) => ChangeAuthor::Request,
            None => ChangeAuthor::Other,
        })
    }

    /// Sends `sent`, after which the plan's own values are `intended`.
    async fn step(
        &self,
        plan: &mut StandingPlan,
        scaler: &WithJson<Scaler>,
        intended: ScalerSetting,
        sent: ScalerSetting,
    ) -> Result<Renewal, PlanError> {
        if sent == scaler.setting() {
            return Ok(Renewal::Done);
        }
        plan.state.intended = Some(intended);
        if self.send(plan, &[ScalerStep::to(scaler, &sent)]).await? {
            plan.state.written = intended;
        }
        plan.state.intended = None;
        Ok(Renewal::Done)
    }

    async fn give_back(
        &self,
        plan: &StandingPlan,
        scaler: Option<&WithJson<Scaler>>,
    ) -> Result<Renewal, PlanError> {
        let steps =
            step::way_back(self.cluster, plan, scaler, self.lasting.held_replicas(&plan.terms.workload))
                .await?;
        Ok(if steps.is_empty() || self.send(plan, &steps).await? { Renewal::Over } else { Renewal::Done })
    }

    /// Returns false if the plan has got no permit.
    async fn send(&self, plan: &StandingPlan, steps: &[ScalerStep]) -> Result<bool, PlanError> {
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

enum Renewal {
    Done,
    /// A new request changes the autoscaler, so the plan must look again.
    Outdated,
    /// The plan ends, and has nothing more to give back.
    Over,
}
