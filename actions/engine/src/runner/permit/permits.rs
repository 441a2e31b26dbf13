//! The one check of cancellation, expiry, freezes, the policy and the approvers (G2, G3, G4).
//! Every function that sends a change takes a [`Permit`], which a run gets only here.

use super::{approvers, overtaken};
use crate::gate;
use crate::runner::lease::{Result, RunLease};
use crate::runner::records::failure::Failure;
use crate::runner::records::history::History;
use crate::runner::records::result::StepResult;
use crate::runner::temporary;
use crate::runner::worker::Runner;
use cluster::{DataConsent, Permit};
use jiff::{SignedDuration, Timestamp};
use ledger::{ConcurrencyLimit, Start};
use model::outcome::Veto;
use model::{Claim, Phase, Refusal, Request, Step, Wait};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// How long after the approval has expired a worker still completes a first change that has begun.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(60);

/// What a run is about to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sending {
    Change,
    /// A change that may follow a crash or a lost answer, so newer requests may have run since.
    Repetition,
    /// The rest of a change that is half done, such as a Helm uninstall. Only expiry stops it.
    Remainder,
    /// The evictions of a drain that has evicted no pod yet. The drain's own time limit applies
    /// instead of the approval's expiry, because a disruption budget can block it for hours.
    FirstEviction,
    /// Further evictions of a drain, whose first eviction has used the approval.
    Eviction,
    /// A call that changes nothing, such as a `GET`.
    Query,
}

/// Whether the time and the policy let a run make its first change.
pub(crate) enum Window {
    /// They do, unless one of these limits is reached.
    Open(Vec<ConcurrencyLimit>),
    Frozen(Wait),
    /// The approval is no longer enough.
    Refused(Refusal),
    Expired,
}

impl Window {
    fn veto(self) -> Option<Veto> {
        match self {
            Window::Open(_) => None,
            Window::Frozen(_) => Some(Veto::Frozen),
            Window::Refused(_) => Some(Veto::StricterPolicy),
            Window::Expired => Some(Veto::Expired),
        }
    }
}

/// Issues the permits of one run.
pub(crate) struct Permits<'a> {
    runner: &'a Runner,
    lease: &'a RunLease,
    claim: &'a Claim,
    /// The request with the impact that its plan had at the check before the first change.
    pub with_current_impact: Option<Box<Request>>,
    /// True once the ledger has the record of a temporary change or a drill.
    has_temporary_record: AtomicBool,
}

impl<'a> Permits<'a> {
    pub fn new(runner: &'a Runner, lease: &'a RunLease, claim: &'a Claim) -> Permits<'a> {
        let has_temporary_record = AtomicBool::new(claim.temporary.is_some());
        Permits { runner, lease, claim, with_current_impact: None, has_temporary_record }
    }

    /// Checks whether the run may send a change now.
    ///
    /// A cancellation stops every change of the plan. The loss of an approver of an `approve` step
    /// stops the next change. All other vetoes stop only the run's first change. Nothing stops an
    /// undo or a cleanup (G6).
    pub async fn check(
        &self,
        history: History<'_>,
        phase: Phase,
        sending: Sending,
    ) -> Result<Result<Permit, Veto>> {
        if phase == Phase::Act && sending != Sending::Query && !self.has_temporary_record.load(Relaxed) {
            Box::pin(temporary::record(self.lease, history.plan)).await?;
            self.has_temporary_record.store(true, Relaxed);
        }
        let veto = if phase == Phase::Act { Box::pin(self.veto(history, sending)).await? } else { None };
        self.lease.ensure_held()?;
        Ok(veto.map_or_else(|| Ok(Permit::for_approved_step()), Err))
    }

    async fn veto(&self, history: History<'_>, sending: Sending) -> Result<Option<Veto>> {
        let veto = match sending {
            Sending::Remainder => return Ok(self.expiry()),
            Sending::Query => return Ok(None),
            Sending::Eviction => None,
            _ if history.has_changed() => self.void_answer(history).await?,
            _ => {
                if sending == Sending::Repetition
                    && let Some(veto) =
                        overtaken::newer_change(self.lease, &self.claim.request, history.plan).await?
                {
                    return Ok(Some(veto));
                }
                let void = self.void_approval(history).await?;
                // The lease can lag behind the database.
                self.lease.read_cancellation().await?;
                let late = match sending {
                    Sending::FirstEviction => self.window(self.current_request(), Timestamp::MAX).veto(),
                    _ => self.lateness(),
                };
                late.or(void)
            }
        };
        Ok(self.lease.cancelled().map(|_| Veto::Cancelled).or(veto))
    }

    /// Returns why the run may no longer make a first change. Ignores a cancellation.
    pub async fn first_change_veto(&self, history: History<'_>) -> Result<Option<Veto>> {
        let void = self.void_approval(history).await?;
        Ok(self.lateness().or(void))
    }

    /// Returns why a run must not begin a step, if none of its changes has succeeded yet. That
    /// happens after waits, and if a `for each` has tolerated the failure of the first change.
    pub fn step_veto(&self, history: History<'_>, step: &Step) -> Option<Veto> {
        match (history.has_changed(), step.is_change()) {
            (true, _) => None,
            (false, true) => self.lateness(),
            // Other steps may run in a freeze, but not after the expiry: a wait extends the approval.
            (false, false) => self.expiry(),
        }
    }

    /// Returns the result of an interrupted step whose effect is visible, but may be somebody else's.
    /// That must not let a run continue if it may no longer make a first change.
    pub async fn result_without_proof(&self, history: History<'_>, index: u32) -> Result<StepResult> {
        let has_more = history.plan.steps.iter().skip(index as usize + 1).any(Step::is_change);
        let veto = match (has_more, history.has_changed()) {
            (false, _) => None,
            (true, false) => self.first_change_veto(history).await?,
            (true, true) => self.void_answer(history).await?,
        };
        Ok(veto.map(Failure::Unproven).map_or(StepResult::Done, StepResult::Unknown))
    }

    /// Returns why the requester or an approver no longer counts.
    pub async fn void_approval(&self, history: History<'_>) -> Result<Option<Veto>> {
        let policy = self.runner.policy.current();
        Box::pin(approvers::void_approval(self.lease, &policy, &self.claim.request, history)).await
    }

    async fn void_answer(&self, history: History<'_>) -> Result<Option<Veto>> {
        let policy = self.runner.policy.current();
        Box::pin(approvers::void_answer(self.lease, &policy, &self.claim.request, history)).await
    }

    /// Returns the data that the steps of this phase may delete.
    pub fn data_consent(&self, phase: Phase) -> DataConsent<'a> {
        DataConsent::of_run(&self.claim.plan, &self.claim.request.decision, phase)
    }

    pub fn current_request(&self) -> &Request {
        self.with_current_impact.as_deref().unwrap_or(&self.claim.request)
    }

    /// Returns whether the run may begin its first change now.
    pub fn window_to_begin(&self) -> Window {
        self.window(&self.claim.request, self.claim.start_by)
    }

    /// Returns the expiry, the freeze or the stricter policy that forbids a first change that has
    /// begun. Such a run cannot wait for the end of a freeze.
    pub fn lateness(&self) -> Option<Veto> {
        self.window(self.current_request(), self.claim.start_by + GRACE_PERIOD).veto()
    }

    fn expiry(&self) -> Option<Veto> {
        self.lateness().filter(|veto| *veto == Veto::Expired)
    }

    fn window(&self, request: &Request, expires_at: Timestamp) -> Window {
        let now = self.lease.now();
        if now >= expires_at {
            return Window::Expired;
        }
        match gate::start(&self.runner.clusters, &self.runner.policy.current(), request, now) {
            Ok(Start::WithinLimits(limits)) => Window::Open(limits),
            Ok(Start::After(wait)) => Window::Frozen(wait),
            Err(refusal) => Window::Refused(refusal),
        }
    }
}

/// Returns the permit to remove what the run itself has left behind. That needs only the lease.
pub(crate) fn cleanup_permit(lease: &RunLease) -> Result<Permit> {
    lease.ensure_held().map(|()| Permit::for_approved_step())
}
