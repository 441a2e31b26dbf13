//! A claim: a worker's exclusive right to execute a run.

use crate::{Fence, GivenChoice, Plan, Request, Run, StepRecord, TemporaryChange};
use jiff::Timestamp;

#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    /// The fencing token, which every write of the worker needs.
    pub fence: Fence,
    pub run: Run,
    /// The request of the run, in state `running` or `verifying`.
    pub request: Request,
    /// The full plan, as it was approved.
    pub plan: Plan,
    /// When the approval expires. The run must not make its first change after that (G2).
    pub start_by: Timestamp,
    /// When the run became ready to start. `None` if an earlier worker has already started it.
    pub ready_since: Option<Timestamp>,
    /// Steps that were recorded before this claim.
    pub steps: Vec<StepRecord>,
    /// The record of a temporary change or a drill that has begun.
    pub temporary: Option<TemporaryChange>,
    /// True if a step has no valid signature, so that `steps` come from the way back of `temporary`.
    pub has_forged_step: bool,
    /// People's answers to the question of the run, oldest first.
    pub answers: Vec<GivenChoice>,
}
