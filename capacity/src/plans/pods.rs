//! Moves the autoscaler of a workload.

use super::course::{self, ChangeAuthor, OtherRequest};
use super::harm;
use super::step::{self, PlanStep};
use super::turn::{AnnouncedPods, FollowerTurn, MAX_REVERTS, Mover, Renewal, open_requests};
use crate::standing::{PlanReview, PlanShape, PlannedWorkload, compute, learned_load, planned_load};
use actions::catalogue::PlanError;
use cluster::objects::{STEP_ANNOTATION, is_undo_key, request_of_key};
use cluster::views::{PlanMark, Scaler, View, WithJson};
use forecast::capacity::scaling::{HISTORY, HpaSettings, LOOK_BACK, MinuteLoad, RENEWAL, ScalingModel};
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use ledger::{LedgerError, RequestFilter};
use model::{PlanEnd, PodPlan, PodTerms, Request, Resources, ScalerSetting, action_name};
use std::ops::Range;
use std::time::Duration;

/// Planning a request takes at most this long.
const PLANNING: SignedDuration = SignedDuration::from_mins(1);
/// A plan announces this many further decisions, which cover the start of the slowest node.
const ANNOUNCED: u32 = 7;

#[derive(Default)]
pub(super) struct PodMover {
    /// The request to which the plan makes way.
    other: Option<OtherRequest>,
    /// True if a request for the autoscaler was open at the last look.
    was_requested: bool,
    /// When the plan last made way. What happened before is not its harm.
    made_way_at: Option<Timestamp>,
    checked_at: Option<Timestamp>,
    learned: Option<LearnedModel>,
    pub announced: Option<AnnouncedPods>,
}

struct LearnedModel {
    model: ScalingModel,
    shape: PlanShape,
    workload: PlannedWorkload,
    expires_at: Timestamp,
}

impl Mover for PodMover {
    type Terms = PodTerms;
    const RENEWAL: Duration = RENEWAL;

    fn makes_way(&mut self, turn: &FollowerTurn<'_>, plan: &mut PodPlan) -> bool {
        self.was_requested = !plan.state.planned_from.is_empty();
        self.other =
            course::note_requests(plan, &turn.open, turn.now).map(|other| other.resting_if(turn.rests));
        if self.other.is_some() {
            self.made_way_at = Some(turn.now);
        }
        self.other.is_some()
    }

    fn review<'a>(
        &'a self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a PodPlan,
        period: Range<Timestamp>,
    ) -> Option<BoxFuture<'a, Result<PlanReview, PlanError>>> {
        let workload = &self.learned.as_ref()?.workload;
        Some(Box::pin(PlanReview::measure(turn.source(), plan, workload, turn.bounds, period)))
    }

    fn reason_to_end<'a>(
        &'a mut self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a PodPlan,
    ) -> BoxFuture<'a, Option<PlanEnd>> {
        Box::pin(async move {
            let (now, after) = (turn.now, turn.bounds.after);
            let since = self.made_way_at.unwrap_or(plan.began_at).max(plan.sized_since());
            let is_due = now >= since + after && self.checked_at.is_none_or(|at| now >= at + after / 2);
            let LearnedModel { model, workload, .. } =
                self.learned.as_ref().filter(|_| is_due && !turn.rests)?;
            self.checked_at = Some(now);
            let check = harm::check(turn.source(), plan, (workload, model), turn.bounds, since..now);
            Box::pin(check).await.unwrap_or_else(|error| {
                tracing::warn!(%error, request.id = %plan.request, "cannot check a standing plan for harm");
                None
            })
        })
    }

    fn renew<'a>(
        &'a mut self,
        turn: &'a FollowerTurn<'a>,
        plan: &'a mut PodPlan,
        decides: bool,
    ) -> BoxFuture<'a, Result<Renewal, PlanError>> {
        Box::pin(async move {
            self.announced = None;
            let decision = if decides { Box::pin(self.decide(turn, plan)).await } else { None };
            Box::pin(self.write(turn, plan, decision)).await
        })
    }
}

impl PodMover {
    /// Returns the decision for the next minutes, or `None` if there is no forecast.
    async fn decide(&mut self, turn: &FollowerTurn<'_>, plan: &mut PodPlan) -> Option<HpaSettings> {
        if let Err(error) = Box::pin(self.learn(turn, plan)).await {
            tracing::warn!(%error, request.id = %plan.request, "cannot learn the load of a standing plan");
        }
        let LearnedModel { model, workload, .. } =
            self.learned.as_ref().filter(|learned| learned.model.forecasts())?;
        let latest = planned_load(turn.source(), &plan.terms, turn.now, LOOK_BACK).await;
        // Without the present load, the model covers the highest earlier peak.
        let latest = latest.unwrap_or_else(|_| MinuteLoad::new(turn.now.as_second(), Vec::new()));
        let decision = model.decide(&latest);
        plan.state.forecast_min = decision.min.min(plan.terms.rest.max);
        // Each later decision assumes that the load stays as it is until then.
        let later = |renewals: u32| {
            let ahead = renewals * RENEWAL;
            let then = MinuteLoad::new(latest.start() + ahead.as_secs() as i64, latest.values().to_vec());
            (turn.now + ahead, course::within_bounds(plan, model.decide(&then)).min)
        };
        self.announced = Some(AnnouncedPods {
            workload: plan.terms.workload.clone(),
            pod: Resources { cores: workload.pod.request, bytes: workload.bytes },
            minimums: (0..=ANNOUNCED).map(later).collect(),
        });
        Some(decision)
    }

    /// Learns a model if there is none, if it is old, or if the pods have another size.
    async fn learn(&mut self, turn: &FollowerTurn<'_>, plan: &mut PodPlan) -> Result<(), PlanError> {
        let view = PlannedWorkload::view(turn.cluster, &plan.terms.workload).await?;
        let fits = |learned: &LearnedModel| {
            learned.workload.has_size_of(&view)
                && learned.shape.learns_like(&learned.workload.shape(plan, turn.cluster))
        };
        self.learned.take_if(|learned| !fits(learned));
        if !turn.must_learn(self.learned.as_ref().map(|learned| learned.expires_at)) {
            return Ok(());
        }
        let workload = PlannedWorkload::read(turn.cluster, view).await?;
        plan.note_size((1000.0 * workload.pod.request).round() as u32, turn.now);
        let history = learned_load(turn.source(), &plan.terms, turn.now, HISTORY).await?;
        let shape = workload.shape(plan, turn.cluster);
        let (model, shape) = compute(move || (shape.learn(&history), shape)).await?;
        let expires_at = turn.expiry(model.forecasts());
        self.learned = Some(LearnedModel { model, shape, workload, expires_at });
        Ok(())
    }

    async fn write(
        &self,
        turn: &FollowerTurn<'_>,
        plan: &mut PodPlan,
        decision: Option<HpaSettings>,
    ) -> Result<Renewal, PlanError> {
        let found = turn.cluster.find(&plan.terms.scaler).await?;
        let scaler = found.and_then(|object| WithJson::<Scaler>::read(&object).ok());
        let scaler = scaler.filter(|scaler| scaler.workload.is_same(&plan.terms.workload));
        let mark = scaler.as_ref().and_then(|scaler| PlanMark::of(scaler)).map(|mark| mark.request);
        let own = scaler.as_ref().filter(|_| mark == Some(plan.request));
        if let Some(other) = self.other {
            let Some(scaler) = own.filter(|_| plan.progress.ending.is_none()) else {
                return Ok(Renewal::Done);
            };
            let [intended, sent] = course::make_way(turn.ledger.keys(), plan, scaler.setting(), other);
            return send_setting(turn, plan, scaler, intended, sent).await;
        }
        let is_replaced =
            mark.is_some_and(|request| request != plan.request && turn.active.contains(&request));
        let Some(scaler) = scaler.as_ref().filter(|_| !is_replaced) else {
            // A request that has deleted the plan's own HPA has taken the plan back.
            let why = if self.was_requested { PlanEnd::TakenBack } else { PlanEnd::Gone };
            let why = plan.progress.ending.get_or_insert(if is_replaced { PlanEnd::Replaced } else { why });
            return match why {
                PlanEnd::Replaced | PlanEnd::Gone => Ok(Renewal::Over),
                _ => give_back(turn, plan, None).await,
            };
        };
        let wanted = |plan: &PodPlan| {
            let own = decision.map_or(plan.state.rest, |one| course::within_bounds(plan, one));
            course::at_least(plan, own, turn.lasting.held_replicas(&plan.terms.workload))
        };
        let live = scaler.setting();
        let is_settled = own.is_some()
            && plan.progress.ending.is_none()
            && [plan.state.written, wanted(plan)] == [live; 2];
        if !is_settled && has_new_request(turn, plan).await? {
            return Ok(Renewal::Outdated);
        }
        let author = author_of(turn, plan, scaler).await?;
        course::adopt(turn.ledger.keys(), plan, live, author);
        let is_reverted = (plan.progress.reverts >= MAX_REVERTS).then_some(PlanEnd::Reverted);
        let why = if own.is_none() { Some(PlanEnd::TakenBack) } else { is_reverted };
        plan.progress.ending = plan.progress.ending.take().or(why);
        if plan.progress.ending.is_some() {
            return give_back(turn, plan, Some(scaler)).await;
        }
        let wanted = wanted(plan);
        send_setting(turn, plan, scaler, wanted, wanted).await
    }
}

/// Returns true if somebody has asked for a change of the autoscaler since this turn began.
async fn has_new_request(turn: &FollowerTurn<'_>, plan: &PodPlan) -> Result<bool, LedgerError> {
    let filter = RequestFilter { after: Some(turn.now - PLANNING), ..open_requests(turn.cluster) };
    let is_known = |one: &Request| turn.open.iter().any(|known| known.id == one.id);
    let recent = turn.ledger.requests().list(&filter).await?;
    Ok(recent.iter().any(|one| !is_known(one) && course::changes(one, &plan.terms.scaler)))
}

async fn author_of(
    turn: &FollowerTurn<'_>,
    plan: &mut PodPlan,
    scaler: &Scaler,
) -> Result<ChangeAuthor, LedgerError> {
    let key = scaler.annotation(STEP_ANNOTATION).unwrap_or_default();
    let Some(id) = request_of_key(key).filter(|id| *id != plan.state.last_request) else {
        return Ok(ChangeAuthor::Other);
    };
    let view = turn.ledger.requests().view(id).await?;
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
async fn send_setting(
    turn: &FollowerTurn<'_>,
    plan: &mut PodPlan,
    scaler: &WithJson<Scaler>,
    intended: ScalerSetting,
    sent: ScalerSetting,
) -> Result<Renewal, PlanError> {
    if sent == scaler.setting() {
        return Ok(Renewal::Done);
    }
    plan.state.intended = Some(intended);
    if turn.send(plan, &[PlanStep::to(scaler, &sent)]).await? {
        plan.state.written = intended;
    }
    plan.state.intended = None;
    Ok(Renewal::Done)
}

async fn give_back(
    turn: &FollowerTurn<'_>,
    plan: &PodPlan,
    scaler: Option<&WithJson<Scaler>>,
) -> Result<Renewal, PlanError> {
    let steps =
        step::way_back(turn.cluster, plan, scaler, turn.lasting.held_replicas(&plan.terms.workload)).await?;
    turn.give_back(plan, &steps).await
}
