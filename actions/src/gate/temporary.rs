//! Makes a healing rule's change temporary if Argo CD or Flux would revert it. The request's card
//! then offers a pull request that makes the change permanent.

use super::{Gate, PlannedRequest, Unplanned};
use crate::catalogue;
use crate::policy::{Policy, Who};
use jiff::Timestamp;
use ledger::{Ask, Decision, RequestId};

/// Seconds until Petrel reverts a temporary change. People need this time for the pull request.
const LASTS_S: u64 = 2 * 3600;

impl Gate {
    /// Makes the change of a healing rule temporary if a GitOps tool would revert it.
    /// Also makes it temporary if the policy demands a pull request.
    /// Keeps the plan if a temporary change is not possible.
    pub(super) async fn make_temporary(
        &self,
        id: RequestId,
        ask: &mut Ask,
        who: &Who,
        policy: &Policy,
        planned: Result<PlannedRequest, Unplanned>,
        now: Timestamp,
    ) -> Result<PlannedRequest, Unplanned> {
        let is_temporary = match &planned {
            _ if !ask.actor.is_alert() => false,
            Ok(planned) => planned.plan.blast.reverted_in_s.is_some(),
            Err(Unplanned::RefusedByRule { rule, reason, .. }) => {
                Decision::Refuse { rule: rule.clone(), reason: reason.clone() }.needs_pull_request()
            }
            Err(_) => false,
        };
        let Some(action) = catalogue::action(&ask.action).filter(|_| is_temporary) else { return planned };
        let Some(parameters) = catalogue::temporarily(action, &ask.parameters, LASTS_S) else {
            return planned;
        };
        let line = action.definition().line(&ask.target, &parameters);
        let temporary = Ask { parameters, line, ..ask.clone() };
        match self.plan(id, &temporary, &temporary.parameters, who, policy, now).await {
            Ok(again) => {
                *ask = temporary;
                Ok(again)
            }
            Err(_) => planned,
        }
    }
}
