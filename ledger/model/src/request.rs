//! A request for one action, as a state machine that consumes and returns values.

use crate::outcome::{Decided, Ending};
use crate::{
    Actor, Ask, Decision, Digest, MaskedPlan, MaskedPlanWithDigest, Outcome, Person, Quorum, Refusal,
    RequestId, RequestState, RunFailure, Tally, Verdict, Vote, Wait, tally,
};
use jiff::Timestamp;

/// A request for one action, with its plan and the policy's decision.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub id: RequestId,
    pub ask: Ask,
    /// The number of the current plan, from 1. If the cluster changes before the run, the request
    /// gets a new plan. Votes and runs belong to one revision.
    pub revision: u32,
    /// The plan without its secrets. The full plan is stored encrypted while the request can still
    /// run.
    pub plan: MaskedPlan,
    /// The digest of the full plan.
    pub digest: Digest,
    pub decision: Decision,
    /// The content hash of the policy file that decided.
    pub policy: String,
    pub state: RequestState,
    /// Why the request is in this state, such as `denied by bob: not during the sale`.
    pub note: Option<String>,
    /// How the request ended. `None` if no run and no person has ended it, and in old requests.
    /// Like `note`, it is not signed (G10).
    pub outcome: Option<Box<Outcome>>,
    /// How the run failed, if the state alone does not say so. Like `note`, it is not signed (G10).
    pub failure: Option<RunFailure>,
    /// The request can never run after this time (G2). Set while it is awaiting or approved.
    pub expires_at: Option<Timestamp>,
    /// Who cancelled the request. If it is running, the runner stops at the next safe point.
    /// Until the run ends, `note` describes the cancellation.
    pub cancel: Option<Actor>,
    /// Whether a runner has signed the success. An attacker with database access can forge `state`
    /// (G10), so code that acts on a success must also check this field.
    pub has_succeeded: bool,
    /// When the person asked. Plans use the same time.
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}

/// How long an approved request waits for a worker, in seconds. Waiting for the end of a freeze or
/// for the planned start does not count.
pub const APPROVAL_LASTS_S: i64 = 15 * 60;

impl Request {
    /// Creates a request. The policy's decision determines its first state.
    pub fn new(
        id: RequestId,
        ask: Ask,
        MaskedPlanWithDigest { plan, digest }: MaskedPlanWithDigest,
        decision: Decision,
        policy: String,
        now: Timestamp,
    ) -> Request {
        let now = to_the_microsecond(now);
        let request = Request {
            id,
            ask,
            revision: 1,
            digest,
            plan,
            decision,
            policy,
            state: RequestState::Planned,
            note: None,
            outcome: None,
            failure: None,
            expires_at: None,
            cancel: None,
            has_succeeded: false,
            created_at: now,
            updated_at: now,
        };
        request.apply_decision(now)
    }

    /// Returns when the requester asked for the change, which can be long before `created_at`.
    pub fn asked_at(&self) -> Timestamp {
        self.ask.sent_at.map_or(self.created_at, |sent_at| sent_at.min(self.created_at))
    }

    /// Returns false for a dry run, and for a change that was rejected or withdrawn. A refusal that
    /// demands a pull request allows one.
    pub fn allows_pull_request(&self) -> bool {
        match self.state {
            // A dry run skips some checks, so it could stand in for a refused request.
            _ if self.ask.dry_run => false,
            RequestState::Denied | RequestState::Cancelled | RequestState::Expired => false,
            RequestState::Refused => self.decision.needs_pull_request(),
            _ => true,
        }
    }

    /// Adds a vote to the earlier `votes` on this revision, and counts them. Refuses a vote that is
    /// late or not valid.
    pub fn vote(self, votes: &[Vote], vote: &Vote) -> Result<Request, Refusal> {
        self.check_not_expired(vote.at)?;
        let (RequestState::Awaiting, Decision::Needs { quorum, .. }) = (self.state, &self.decision) else {
            return Err(self.too_late_refusal(vote.at));
        };
        self.check_vote(quorum, votes, vote)?;
        let all_votes: Vec<Vote> = votes.iter().chain([vote]).cloned().collect();
        Ok(match tally(quorum, &self.ask.person, &all_votes) {
            Tally::Waiting { .. } => Request { updated_at: to_the_microsecond(vote.at), ..self },
            Tally::Denied { by } => {
                let denied = Ending::Denied(Decided::new(by, vote.reason.as_deref()));
                self.with_outcome(Outcome::new(denied), vote.at)
            }
            Tally::Approved => {
                let names: Vec<&str> = all_votes.iter().map(|vote| vote.person.0.as_str()).collect();
                self.into_approved(format!("approved by {}", names.join(" and ")), vote.at)
            }
        })
    }

    /// Refuses votes that are repeated or for another plan, and votes by the requester or by people
    /// who may not approve. The policy can also require the voter to type the cluster's name.
    fn check_vote(&self, quorum: &Quorum, votes: &[Vote], vote: &Vote) -> Result<(), Refusal> {
        let is_requester = vote.person == self.ask.person || vote.actor == self.ask.actor;
        // For requests by a pipeline, the person who started the pipeline cannot vote either.
        if is_requester || self.ask.started_by() == Some(&vote.person.0) {
            return Err(Refusal::OwnRequest);
        }
        // A typed vote does not say which plan it is for. It may have waited in the inbox while the
        // plan changed, so refuse a vote that is older than the current plan.
        if vote.digest != self.digest_for_votes() || self.was_replanned_after(vote.at) {
            return Err(Refusal::PlanChanged);
        }
        if !vote.is_entitled(quorum) {
            return Err(Refusal::NotEntitled { groups: quorum.groups.clone() });
        }
        // An identity has only one vote, even if it has been linked to another person since (G4).
        if votes.iter().any(|earlier| earlier.person == vote.person || earlier.actor == vote.actor) {
            return Err(Refusal::VotedAlready);
        }
        let cluster = &self.plan.target.cluster;
        if vote.verdict == Verdict::Approve && quorum.type_cluster && vote.typed.as_ref() != Some(cluster) {
            return Err(Refusal::TypeCluster { cluster: cluster.clone() });
        }
        Ok(())
    }

    /// Returns the digest that a new vote must name (G3). It differs for each revision, because a
    /// plan with a new warning or a larger impact can have the same digest as the earlier plan.
    pub fn digest_for_votes(&self) -> Digest {
        match self.revision {
            1 => self.digest,
            revision => Digest::of(&serde_json::json!([self.digest, revision])),
        }
    }

    /// Whether the request waits for votes on a plan that replaced an earlier plan after `at`.
    pub fn was_replanned_after(&self, at: Timestamp) -> bool {
        let (RequestState::Awaiting, Decision::Needs { quorum, .. }) = (self.state, &self.decision) else {
            return false;
        };
        // The voting period starts when the plan is made. A planned start can shorten the period,
        // and then `planned_at` is earlier than the true time.
        let planned_at = self.expires_at.map(|end| add_seconds(end, -i64::from(quorum.within_s)));
        self.revision > 1 && planned_at.is_some_and(|planned_at| at < planned_at)
    }

    /// Cancels the request. If it is already running, the runner stops at the next safe point.
    /// `person` is the owner of the identity `by`, or `None` if Petrel itself cancels.
    pub fn cancel(
        self,
        by: &Actor,
        person: Option<&Person>,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<Request, Refusal> {
        self.check_not_expired(now)?;
        let name = person.map_or(by.as_str(), |person| person.0.as_str());
        let withdrawn = Outcome::new(Ending::Withdrawn(Decided::new(name, why)));
        match (self.state, &self.cancel) {
            (RequestState::Awaiting | RequestState::Approved, _) => {
                Ok(Request { cancel: Some(by.clone()), ..self.with_outcome(withdrawn, now) })
            }
            (RequestState::Running | RequestState::Verifying, None) => {
                let note = Some(withdrawn.to_string());
                Ok(Request { cancel: Some(by.clone()), note, updated_at: to_the_microsecond(now), ..self })
            }
            _ => Err(self.too_late_refusal(now)),
        }
    }

    /// Cancels a request that waits for votes, because another request has made it obsolete.
    pub fn supersede(self, note: String, now: Timestamp) -> Result<Request, Refusal> {
        self.check_not_expired(now)?;
        if self.state != RequestState::Awaiting {
            return Err(self.too_late_refusal(now));
        }
        Ok(self.with_state(RequestState::Cancelled, Some(note), now))
    }

    /// Expires a request that has waited too long for approval or for a worker. `wait` is the
    /// reason why its run could not start, if there is one. Returns `None` if the request is not
    /// waiting, or still has time.
    pub fn expire(self, wait: Option<&Wait>, now: Timestamp) -> Option<Request> {
        if self.expires_at.is_none_or(|end| now < end) {
            return None;
        }
        let ongoing_wait = wait.filter(|wait| wait.at.is_none_or(|end| end > now));
        let note = match (self.state, ongoing_wait) {
            (RequestState::Awaiting, _) => "nobody approved it in time".to_string(),
            (RequestState::Approved, Some(wait)) => format!("it expired before {}", wait.until),
            (RequestState::Approved, None) => {
                "it could not start in time, because its target was busy or no worker was free".to_string()
            }
            _ => return None,
        };
        Some(self.with_state(RequestState::Expired, Some(note), now))
    }

    /// Makes an approved request wait. This also works after a worker has claimed it, until the
    /// first change. The time limit for finding a worker starts after the wait.
    pub fn wait(self, wait: &Wait, now: Timestamp) -> Result<Request, Refusal> {
        self.check_not_expired(now)?;
        if !matches!(self.state, RequestState::Approved | RequestState::Running) || self.cancel.is_some() {
            return Err(self.too_late_refusal(now));
        }
        let expires_at = match (self.ask.not_before, wait.at, self.expires_at) {
            // Waiting does not extend the expiry of a request with a planned start, because nobody
            // expects the change hours later.
            (Some(_), ..) => self.approval_expiry(now),
            // A wait without a known end keeps the current expiry.
            (None, None, Some(current_expiry)) => current_expiry,
            (None, wait_end, _) => approval_ends(wait_end.unwrap_or(now)),
        };
        Ok(self.keep_approved_until(expires_at, now))
    }

    /// Ends the wait, so that a worker can take the request.
    pub fn resume(self, now: Timestamp) -> Result<Request, Refusal> {
        self.check_not_expired(now)?;
        if self.state != RequestState::Approved {
            return Err(self.too_late_refusal(now));
        }
        let latest = approval_ends(now);
        let expires_at = self.expires_at.map_or(latest, |at| at.min(latest));
        Ok(self.keep_approved_until(expires_at, now))
    }

    /// Returns the wait for the planned start, or `None` if that time has come.
    pub fn planned_wait(&self, now: Timestamp) -> Option<Wait> {
        let at = self.ask.not_before.filter(|at| *at > now)?;
        let until = format!("the planned start, {} {}", at.strftime("%a"), crate::format_minute(at));
        Some(Wait { until, at: Some(at) })
    }

    /// Returns the expiry time of an approval given at `now`.
    fn approval_expiry(&self, now: Timestamp) -> Timestamp {
        approval_ends(self.ask.not_before.unwrap_or(now))
    }

    /// Marks the request as running. Refuses requests that are not approved or have expired (G2).
    pub fn start(self, now: Timestamp) -> Result<Request, Refusal> {
        self.check_not_expired(now)?;
        match self.state {
            RequestState::Approved => Ok(self.with_state_and_same_note(RequestState::Running, now)),
            _ => Err(self.too_late_refusal(now)),
        }
    }

    /// Replaces the plan, because the cluster changed before the first step. Earlier votes no
    /// longer count (G3). Refuses cancelled requests.
    pub fn replan(
        self,
        MaskedPlanWithDigest { plan, digest }: MaskedPlanWithDigest,
        decision: Decision,
        policy: String,
        now: Timestamp,
    ) -> Result<Request, Refusal> {
        if self.state != RequestState::Running || self.cancel.is_some() {
            return Err(self.too_late_refusal(now));
        }
        let revision = self.revision + 1;
        Ok(Request { revision, digest, plan, decision, policy, ..self }.apply_decision(now))
    }

    /// Approves a new plan with the `votes` on the plan that it has replaced. The caller has checked
    /// that they cover it (G3). Refuses votes that are not enough.
    pub fn keep_approval(self, votes: &[Vote], now: Timestamp) -> Result<Request, Refusal> {
        if self.state == RequestState::Approved {
            return Ok(self);
        }
        let (RequestState::Awaiting, Decision::Needs { quorum, .. }) = (self.state, &self.decision) else {
            return Err(self.too_late_refusal(now));
        };
        if tally(quorum, &self.ask.person, votes) != Tally::Approved {
            return Err(self.too_late_refusal(now));
        }
        let names: Vec<&str> = votes.iter().map(|vote| vote.person.0.as_str()).collect();
        Ok(self.into_approved(format!("approved by {}", names.join(" and ")), now))
    }

    /// Starts verification after the last step.
    pub fn verify(self, now: Timestamp) -> Result<Request, Refusal> {
        match self.state {
            RequestState::Running => Ok(self.with_state_and_same_note(RequestState::Verifying, now)),
            _ => Err(self.too_late_refusal(now)),
        }
    }

    /// Ends the request with the result of its run. Only a verified run can succeed.
    pub fn end(self, outcome: Outcome, now: Timestamp) -> Result<Request, Refusal> {
        let has_succeeded = outcome.state() == RequestState::Succeeded;
        let may_end = match self.state {
            RequestState::Verifying => true,
            RequestState::Running => !outcome.state().is_carried_out(),
            _ => false,
        };
        if !may_end {
            return Err(self.too_late_refusal(now));
        }
        Ok(Request { has_succeeded, ..self.with_outcome(outcome, now) })
    }

    fn with_outcome(self, outcome: Outcome, now: Timestamp) -> Request {
        let (state, failure, note) = (outcome.state(), outcome.failure(), outcome.note(&self));
        Request { failure, outcome: Some(Box::new(outcome)), ..self.with_state(state, Some(note), now) }
    }

    /// Applies the policy's decision on the current plan.
    fn apply_decision(self, now: Timestamp) -> Request {
        match self.decision.clone() {
            Decision::Refuse { reason, .. } => self.with_state(RequestState::Refused, Some(reason), now),
            _ if self.ask.dry_run => {
                self.with_state(RequestState::Planned, Some("a dry run: shown, not run".into()), now)
            }
            Decision::Allow { rule } => self.into_approved(format!("allowed by rule {rule}"), now),
            Decision::Needs { quorum, .. } => {
                let votes_end = add_seconds(now, quorum.within_s.into());
                // Voting ends at most 15 minutes after the planned start. The run cannot start
                // later, so a later approval would have no effect.
                let expires_at = self.ask.not_before.map_or(votes_end, |at| votes_end.min(approval_ends(at)));
                Request { expires_at: Some(expires_at), ..self.with_state(RequestState::Awaiting, None, now) }
            }
        }
    }

    fn into_approved(self, note: String, now: Timestamp) -> Request {
        let expires_at = Some(self.approval_expiry(now));
        Request { expires_at, ..self.with_state(RequestState::Approved, Some(note), now) }
    }

    fn keep_approved_until(self, expires_at: Timestamp, now: Timestamp) -> Request {
        Request { expires_at: Some(expires_at), ..self.with_state_and_same_note(RequestState::Approved, now) }
    }

    /// Sets the state; no other function may do so. Clears `expires_at`, so callers must set a new
    /// expiry afterwards.
    fn with_state(self, state: RequestState, note: Option<String>, now: Timestamp) -> Request {
        Request { state, note, expires_at: None, updated_at: to_the_microsecond(now), ..self }
    }

    fn with_state_and_same_note(self, state: RequestState, now: Timestamp) -> Request {
        let note = self.note.clone();
        self.with_state(state, note, now)
    }

    /// Refuses an expired request, whatever its stored state says (G2).
    fn check_not_expired(&self, now: Timestamp) -> Result<(), Refusal> {
        match self.expires_at {
            Some(end) if now >= end => Err(Refusal::TooLate {
                state: RequestState::Expired,
                because: format!("it expired {}", format_age(end, now)),
            }),
            _ => Ok(()),
        }
    }

    /// Returns a refusal with the current state, who caused it and when.
    fn too_late_refusal(&self, now: Timestamp) -> Refusal {
        let when = format_age(self.updated_at, now);
        let note = self.note.as_deref().unwrap_or_default();
        let because = match self.state {
            RequestState::Running | RequestState::Verifying if self.cancel.is_some() => {
                format!("already {note}, {when}; it stops at the next safe point")
            }
            RequestState::Planned => "this dry run has already ended, and changed nothing".into(),
            RequestState::Running => format!("it started {when}"),
            RequestState::Verifying => format!("all its steps were done {when}"),
            RequestState::Succeeded => format!("it succeeded {when}"),
            RequestState::Awaiting => format!("it still needs approval (last change {when})"),
            RequestState::Approved | RequestState::Denied => format!("already {note}, {when}"),
            RequestState::Cancelled => format!("it ended {when}: {note}"),
            state => format!("it is {}: {note}, {when}", state.word()),
        };
        Refusal::TooLate { state: self.state, because }
    }
}

/// Truncates to microseconds like the database, so that a stored time is equal to the original.
pub fn to_the_microsecond(at: Timestamp) -> Timestamp {
    Timestamp::from_microsecond(at.as_microsecond()).unwrap_or(at)
}

/// Returns the expiry time of an approval whose run can start at `from`.
pub fn approval_ends(from: Timestamp) -> Timestamp {
    add_seconds(from, APPROVAL_LASTS_S)
}

fn add_seconds(at: Timestamp, seconds: i64) -> Timestamp {
    to_the_microsecond(at).saturating_add(jiff::SignedDuration::from_secs(seconds)).unwrap_or(Timestamp::MAX)
}

/// Formats the time since `then`, such as `12 s ago`.
fn format_age(then: Timestamp, now: Timestamp) -> String {
    let age = now.duration_since(then);
    if age.as_secs() < 1 {
        "just now".into()
    } else if age.as_mins() < 2 {
        format!("{} s ago", age.as_secs())
    } else if age.as_hours() < 2 {
        format!("{} min ago", age.as_mins())
    } else if age.as_hours() < 48 {
        format!("{} h ago", age.as_hours())
    } else {
        format!("{} days ago", age.as_hours() / 24)
    }
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
