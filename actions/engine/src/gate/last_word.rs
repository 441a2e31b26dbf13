//! Reads the requests that a new one may correct or conflict with, and stores what
//! [`actions::relation`] decides about them.

use super::plan::Submission;
use super::{Gate, repeated};
use actions::policy::Policy;
use actions::relation::{self, Progress, is_later, is_writing, progress};
use jiff::Timestamp;
use ledger::{AfterCancel, Ledger, LedgerError, Relation, RequestFilter, RequestView};
use model::{Ask, Request, RequestId, RequestState, Target};
use std::collections::HashSet;
use std::time::Duration;

/// How long a correction waits for a run that is making its change at this moment.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// Maximum number of requests that one request corrects.
const MAX_CORRECTED: u32 = 20;

/// Returns true if the requester is a person, and neither a machine nor an AI agent.
pub(super) fn is_by_person(policy: &Policy, ask: &Ask) -> bool {
    !ask.actor.is_agent() && !policy.is_machine(&ask.person)
}

/// Returns the requests that the plan of a stored request corrects, as they are now.
pub(crate) async fn corrected_by(
    ledger: &Ledger,
    request: &Request,
) -> Result<Vec<RequestView>, LedgerError> {
    views(ledger, corrected_ids(request).collect()).await
}

fn corrected_ids(request: &Request) -> impl Iterator<Item = RequestId> {
    request.plan.corrected().iter().copied()
}

/// Reads the first [`MAX_CORRECTED`] of these requests, and returns the newest first.
async fn views(ledger: &Ledger, mut ids: Vec<RequestId>) -> Result<Vec<RequestView>, LedgerError> {
    let mut seen = HashSet::new();
    ids.retain(|id| seen.insert(*id));
    ids.truncate(MAX_CORRECTED as usize);
    ledger.requests().views(&ids).await
}

impl Gate {
    /// Returns the requests that a typed command corrects if it changes their fields, and those
    /// that they correct. Only its plan shows the fields.
    pub(super) async fn may_be_corrected(
        &self,
        ask: &Ask,
        policy: &Policy,
        now: Timestamp,
    ) -> Result<Vec<RequestView>, LedgerError> {
        use RequestState::{Approved, Awaiting, Running, Succeeded, Unverified, Verifying};
        if !is_by_person(policy, ask) {
            return Ok(Vec::new());
        }
        let filter = RequestFilter {
            states: vec![Awaiting, Approved, Running, Verifying],
            cluster: Some(ask.target.cluster.clone()),
            person: Some(ask.person.clone()),
            limit: MAX_CORRECTED,
            ..RequestFilter::default()
        };
        let mut open = self.ledger.requests().list(&filter).await?;
        if let updated_after @ Some(_) = relation::corrects_successes_since(ask, now) {
            let (states, targets) = (vec![Succeeded, Unverified], vec![ask.target.key()]);
            // Only the newest success counts, because it may have undone the others.
            let newest =
                RequestFilter { states, targets, updated_after, limit: 1, whole_plans: true, ..filter };
            open.extend(
                self.ledger.requests().list(&newest).await?.into_iter().filter(relation::has_raised_maximum),
            );
        }
        open.retain(|older| relation::may_be_corrected(ask, repeated::has_file(ask), older, now));
        let ids = open.iter().map(|older| older.id).chain(open.iter().flat_map(corrected_ids)).collect();
        views(&self.ledger, ids).await
    }

    /// Relates a stored request to the open requests for the same fields, and cancels those that
    /// are replaced. Calling this again changes nothing more.
    ///
    /// This happens after the request is stored. So of two requests that arrive together, at least
    /// one sees the other.
    pub(super) async fn settle(&self, own: &Request, is_typed: bool) -> Result<(), LedgerError> {
        if own.state.is_final() || own.cancel.is_some() || own.plan.effects.is_empty() {
            return Ok(());
        }
        let is_by_person = is_typed && is_by_person(&self.policy.current(), &own.ask);
        for other in self.open_on(own.plan.changed(), own.id).await? {
            if is_later(own, &other.request) {
                self.apply_relation(own, &other, is_by_person).await?;
            } else if let Some(own) = self.ledger.requests().view(own.id).await? {
                self.apply_relation(&other.request, &own, is_by_person).await?;
            }
        }
        Ok(())
    }

    /// Ends the verification of the runs that a correction follows, now that it is approved.
    pub(super) async fn stop_followed(&self, approved: &Request) -> Result<(), LedgerError> {
        for id in self.ledger.requests().related(approved.id, Relation::Follows).await? {
            if let Some(older) = self.ledger.requests().view(id).await? {
                self.apply_relation(approved, &older, true).await?;
            }
        }
        Ok(())
    }

    async fn apply_relation(
        &self,
        newer: &Request,
        older: &RequestView,
        is_by_person: bool,
    ) -> Result<(), LedgerError> {
        let (requests, Ask { actor, person, .. }) = (self.ledger.requests(), &newer.ask);
        match relation::relation(newer, older, is_by_person) {
            Some(Relation::Replaces) => {
                let why = format!("replaced by request {}", newer.id.short());
                let (id, then) = (older.request.id, AfterCancel::ReplacedBy(newer.id));
                // A refusal means that the older request has just ended.
                requests
                    .cancel_and(then, id, actor, Some(person), Some(&why), self.ledger.now())
                    .await
                    .map(drop)
            }
            Some(relation) => requests.relate(newer.id, relation, older.request.id).await,
            None => Ok(()),
        }
    }

    /// Returns the requests other than `own` that change one of these objects, and can still do so.
    async fn open_on(
        &self,
        keys: impl IntoIterator<Item = String>,
        own: RequestId,
    ) -> Result<Vec<RequestView>, LedgerError> {
        let ids = self.ledger.requests().open_on(&Vec::from_iter(keys), own).await?;
        let mut views = self.ledger.requests().views(&ids).await?;
        views.retain(|RequestView { request, .. }| {
            request.cancel.is_none() && request.expires_at.is_none_or(|at| at > self.ledger.now())
        });
        Ok(views)
    }

    /// Waits until a run has ended, or has finished a change and is not making another one.
    async fn until_written(&self, id: RequestId) -> Result<Option<RequestView>, LedgerError> {
        let give_up_at = self.ledger.clock().instant() + WRITE_TIMEOUT;
        loop {
            let view = self.ledger.requests().view(id).await?;
            let is_open = |view: &RequestView| {
                !view.request.state.is_final() && (progress(view) == Progress::NotBegun || is_writing(view))
            };
            if !view.as_ref().is_some_and(is_open) || self.ledger.clock().instant() >= give_up_at {
                return Ok(view);
            }
            self.ledger.clock().sleep(POLL).await;
        }
    }
}

impl Submission<'_> {
    /// Returns the request that keeps the target busy, if this one may be its correction.
    pub async fn own_blocker(&self, busy: Option<RequestId>) -> Result<Option<Request>, LedgerError> {
        let Some(id) = busy.filter(|_| is_by_person(self.policy, &self.ask)) else { return Ok(None) };
        let blocker = self.gate.ledger.requests().view(id).await?.map(|view| view.request);
        Ok(blocker.filter(|other| relation::yields_target(other, &self.ask)))
    }

    /// Handles a command that asks for the present state: cancels the person's requests that are
    /// about to change it. Returns these requests, as they are afterwards. One of them may have been
    /// faster, so the caller must plan again.
    pub async fn take_back(&self) -> Result<Vec<Request>, LedgerError> {
        let (gate, ask) = (self.gate, &self.ask);
        let action = gate.catalogue.action(&ask.action);
        let Some(action) = action.filter(|_| !ask.dry_run && is_by_person(self.policy, ask)) else {
            return Ok(Vec::new());
        };
        let named = action.changes(&ask.target, self.full_parameters);
        let mut taken = Vec::new();
        for older in gate.open_on(named.iter().map(Target::key), self.id).await? {
            if !relation::is_taken_back(ask, &named, &older.request, self.now) {
                continue;
            }
            let id = older.request.id;
            if progress(&older) == Progress::NotBegun {
                let why = Some("a later command keeps the present state");
                gate.ledger
                    .requests()
                    .cancel(id, &ask.actor, Some(&ask.person), why, self.gate.ledger.now())
                    .await?;
            }
            taken.extend(gate.until_written(id).await?.map(|view| view.request));
        }
        Ok(taken)
    }
}

/// Returns the first of these requests that has ended without a change.
pub(super) fn withdrawn(requests: Vec<Request>) -> Option<Request> {
    requests.into_iter().find(|request| request.state == RequestState::Cancelled)
}
