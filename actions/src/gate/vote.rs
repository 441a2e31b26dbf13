//! Votes on requests, clicked or typed.

use super::{Gate, refuse_long_text, start, unknown_identity};
use crate::policy::Principal;
use crate::secret::hide_typed;
use crate::{identity, trace};
use jiff::Timestamp;
use ledger::{
    Actor, Decision, DecisionOutcome, Digest, LedgerError, QuestionKind, Refusal, Request, RequestId,
    RequestState, RequestView, Run, RunChoice, Start, Verdict, Vote,
};
use serde_json::json;
use tracing::{Instrument, debug_span};

/// A vote, clicked or typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ballot {
    pub request: RequestId,
    pub actor: Actor,
    pub verdict: Verdict,
    /// The digest of the plan on the card, in hex.
    /// `None` means the current plan, for typed commands.
    pub digest: Option<String>,
    pub reason: Option<String>,
    pub typed: Option<String>,
}

impl Gate {
    /// Counts a vote in one transaction, with the request's row locked. If the request is running
    /// and asks for approval of the next steps, the vote answers that question.
    pub async fn vote(&self, ballot: &Ballot, now: Timestamp) -> Result<DecisionOutcome, LedgerError> {
        if let Some(refusal) =
            refuse_long_text(ballot.reason.as_deref()).or(refuse_long_text(ballot.typed.as_deref()))
        {
            return Ok(DecisionOutcome::Refused(refusal));
        }
        let span = debug_span!("vote", petrel.verdict = ballot.verdict.as_str());
        let outcome = self.try_vote(ballot, now).instrument(trace::part_of(ballot.request, span)).await?;
        if matches!(outcome, DecisionOutcome::Refused(Refusal::TooLate { .. }))
            && self.ledger.view(ballot.request).await?.is_some_and(|view| asks_approval(&view))
        {
            let choice = match ballot.verdict {
                Verdict::Approve => RunChoice::Approve,
                Verdict::Deny => RunChoice::Deny,
            };
            let seen = match &ballot.digest {
                Some(text) => match read_digest(text) {
                    Some(digest) => Some(digest),
                    None => return Ok(DecisionOutcome::Refused(Refusal::PlanChanged)),
                },
                None => None,
            };
            return self
                .answer(ballot.request, &ballot.actor, choice, seen, ballot.reason.as_deref(), now)
                .await;
        }
        match &outcome {
            DecisionOutcome::Refused(refusal) => {
                let body = json!({ "verdict": ballot.verdict, "refusal": refusal });
                self.record_refusal_if_request_exists(
                    "vote.refused",
                    &ballot.actor,
                    ballot.request,
                    body,
                    now,
                )
                .await?;
            }
            DecisionOutcome::Accepted(request) if request.state != RequestState::Awaiting => {
                trace::waited(request.id, "wait for approval", request.created_at);
            }
            DecisionOutcome::Accepted(_) => {}
        }
        Ok(outcome)
    }

    /// Returns true if `who` may approve a waiting request, and has not voted on it yet.
    /// Approvers may always read the request.
    pub async fn may_approve(&self, who: &Principal, request: &Request) -> Result<bool, LedgerError> {
        let Decision::Needs { quorum, .. } = &request.decision else { return Ok(false) };
        let ask = &request.ask;
        let is_own = who.person == ask.person || ask.started_by() == Some(who.person.0.as_str());
        if is_own || self.policy.current().may_vote(who, &ask.person, quorum).is_err() {
            return Ok(false);
        }
        let view = self.ledger.view(request.id).await?;
        Ok(view.is_some_and(|view| view.votes.iter().all(|vote| vote.person != who.person)))
    }

    async fn try_vote(&self, ballot: &Ballot, now: Timestamp) -> Result<DecisionOutcome, LedgerError> {
        let policy = self.policy.current();
        let who = match identity::who(&policy, &self.ledger, &ballot.actor).await? {
            Some(who) => who,
            None => return Ok(DecisionOutcome::Refused(unknown_identity(&policy, &ballot.actor))),
        };
        if ballot.actor.is_agent() {
            return Ok(DecisionOutcome::Refused(Refusal::Policy { reason: "AI agents cannot vote.".into() }));
        }
        // Most votes need only one transaction. Read the request beforehand only for a typed vote,
        // for a voter who is off call, or while a freeze or cap can delay the run.
        let may_wait = ballot.verdict == Verdict::Approve && policy.may_delay(now);
        let may_stand_in = !policy.off_call(&who).is_empty();
        let standing = if ballot.digest.is_none() || may_wait || may_stand_in {
            match self.ledger.view(ballot.request).await? {
                Some(view) => Some(view.request),
                None => return Ok(DecisionOutcome::Refused(Refusal::NoSuchRequest)),
            }
        } else {
            None
        };
        let digest = match &ballot.digest {
            Some(text) => read_digest(text),
            // A typed vote is for the current plan.
            None => standing.as_ref().map(|request| request.digest),
        };
        let Some(digest) = digest else { return Ok(DecisionOutcome::Refused(Refusal::PlanChanged)) };
        let start = match &standing {
            Some(request) if may_wait => match start(&self.clusters, &policy, request, now) {
                Ok(start) => start,
                Err(refusal) => return Ok(DecisionOutcome::Refused(refusal)),
            },
            _ => Start::Below(Vec::new()),
        };
        let mut groups = policy.voting_groups(&who);
        if let Some(request) = &standing
            && let Decision::Needs { quorum, .. } = &request.decision
        {
            groups.extend(policy.stands_in_for(&who, &request.ask.person, &quorum.groups, quorum.votes));
        }
        let vote = Vote {
            groups,
            person: who.person,
            actor: ballot.actor.clone(),
            verdict: ballot.verdict,
            digest,
            reason: ballot.reason.as_deref().map(hide_typed),
            typed: ballot.typed.as_deref().map(hide_typed),
            at: now,
        };
        self.ledger.vote(ballot.request, &vote, &start).await
    }
}

/// Returns true if a started run asks people to approve its remaining steps.
fn asks_approval(view: &RequestView) -> bool {
    let asked = view.run.as_ref().and_then(Run::asks);
    asked.is_some_and(|asked| matches!(asked.asks, QuestionKind::Approval { .. }))
}

fn read_digest(text: &str) -> Option<Digest> {
    Some(Digest(hex::decode(text).ok()?.try_into().ok()?))
}
