//! Decides who may cancel a request, and cancels it.

use super::stored::with_facts;
use super::{Gate, refuse_long_text, unknown_identity};
use crate::identity;
use actions::policy::{Policy, Principal};
use connect::trace;
use jiff::Timestamp;
use ledger::{AfterCancel, DecisionOutcome, LedgerError};
use model::{Actor, Ask, Decision, Refusal, Request, RequestId, entry_kind};
use serde_json::json;
use text::secret::hide_typed;
use tracing::{Instrument, debug_span};

/// Why the policy lets a person cancel a request.
pub(super) enum CancelRight {
    RequesterOrApprover,
    /// The person could make the same request without approval.
    MayMakeAlone,
}

impl Gate {
    /// Cancels a request. The requester and possible approvers may cancel it. If the request needed
    /// no approval, people who could make the same request without approval may cancel it too. So
    /// may people who could approve it now. With impersonation, people who are neither requester
    /// nor approver also need the rights in the cluster.
    pub async fn cancel(
        &self,
        request: RequestId,
        actor: &Actor,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<DecisionOutcome, LedgerError> {
        self.cancel_and(AfterCancel::AsPlanned, request, actor, why, now).await
    }

    /// Like [`Gate::cancel`], with a choice for a run that has begun. Its undo needs no approval,
    /// because that is part of the approved plan.
    pub async fn cancel_and(
        &self,
        then: AfterCancel,
        request: RequestId,
        actor: &Actor,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<DecisionOutcome, LedgerError> {
        if let Some(refusal) = refuse_long_text(why) {
            return Ok(DecisionOutcome::Refused(refusal));
        }
        let why = why.map(hide_typed);
        let span = trace::part_of(request, debug_span!("cancel"));
        let outcome = self.try_cancel(then, request, actor, why.as_deref(), now).instrument(span).await?;
        if let DecisionOutcome::Refused(refusal) = &outcome {
            self.record_refusal_if_request_exists(
                entry_kind::CANCEL_REFUSED,
                actor,
                request,
                json!({ "why": why, "refusal": refusal }),
                now,
            )
            .await?;
        }
        Ok(outcome)
    }

    async fn try_cancel(
        &self,
        then: AfterCancel,
        request: RequestId,
        actor: &Actor,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<DecisionOutcome, LedgerError> {
        let policy = self.policy.current();
        let Some(who) = identity::who(&policy, &self.ledger, actor).await? else {
            return Ok(DecisionOutcome::Refused(unknown_identity(&policy, actor)));
        };
        let Some(view) = self.ledger.requests().view(request).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::NoSuchRequest));
        };
        if let Err(refusal) = self.check_cancel(&policy, &who, actor, &view.request, now).await {
            return Ok(DecisionOutcome::Refused(refusal));
        }
        self.ledger.requests().cancel_and(then, request, actor, Some(&who.person), why, now).await
    }

    /// Fails unless the policy and their rights in the cluster let a person cancel a request.
    pub(super) async fn check_cancel(
        &self,
        policy: &Policy,
        who: &Principal,
        actor: &Actor,
        request: &Request,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        match self.may_cancel(policy, who, actor, request, now)? {
            CancelRight::RequesterOrApprover => Ok(()),
            CancelRight::MayMakeAlone => self.check_rights_for(&who.person, &request.plan).await,
        }
    }

    /// Returns why the policy lets a person cancel a request.
    pub(super) fn may_cancel(
        &self,
        policy: &Policy,
        who: &Principal,
        actor: &Actor,
        request: &Request,
        now: Timestamp,
    ) -> Result<CancelRight, Refusal> {
        let asker = &request.ask.person;
        if who.person == *asker {
            return Ok(CancelRight::RequesterOrApprover);
        }
        match &request.decision {
            Decision::Needs { quorum, .. } => policy
                .may_vote(who, asker, quorum)
                .map(|()| CancelRight::RequesterOrApprover)
                .map_err(|refusal| match refusal {
                    Refusal::NotEntitled { groups } => Refusal::Policy {
                        reason: format!(
                            "Only {asker}, who asked for it, or someone in {} may cancel this.",
                            groups.join(" or ")
                        ),
                    },
                    other => other,
                }),
            Decision::Allow { .. } | Decision::Refuse { .. } => {
                let ask = Ask { actor: actor.clone(), person: who.person.clone(), ..request.ask.clone() };
                // A freeze must not keep people from stopping a change.
                let decision = with_facts(&self.clusters, who, &ask, &request.plan, now, |facts| {
                    policy.without_freezes().decide(facts).decision
                });
                match decision {
                    Decision::Allow { .. } => Ok(CancelRight::MayMakeAlone),
                    Decision::Needs { quorum, .. } if policy.may_vote(who, asker, &quorum).is_ok() => {
                        Ok(CancelRight::RequesterOrApprover)
                    }
                    _ => Err(Refusal::Policy {
                        reason: format!(
                            "Only {asker}, who asked for it, or someone who may approve such a change or make it alone can cancel this."
                        ),
                    }),
                }
            }
        }
    }
}
