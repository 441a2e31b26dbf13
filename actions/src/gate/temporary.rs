//! Makes a healing rule's change temporary if Argo CD or Flux would revert it. The request's card
//! then offers a pull request that makes the change permanent.

use super::plan::{PlannedRequest, Submission};
use crate::{catalogue, gitops};
use ledger::Ask;

/// Seconds until Petrel reverts a temporary change. People need this time for the pull request.
const LASTS_S: u64 = 2 * 3600;

impl Submission<'_> {
    /// Makes the change temporary if a healing rule requests it and a GitOps tool would revert the
    /// plan `lasting`. Returns the new plan, or `None` if the request stays as it is.
    pub async fn make_temporary_if_reverted(&mut self, lasting: &PlannedRequest) -> Option<PlannedRequest> {
        if !self.ask.actor.is_alert() {
            return None;
        }
        let (cluster, plan) = (self.gate.clusters.get(&self.ask.target.cluster).ok()?, &lasting.plan);
        if plan.blast.reverted_in_s.is_none() && !Box::pin(gitops::reverts_after_pause(&cluster, plan)).await
        {
            return None;
        }
        let action = catalogue::action(&self.ask.action)?;
        let parameters = catalogue::temporarily(action, &self.ask.parameters, LASTS_S)?;
        let line = action.definition().line(&self.ask.target, &parameters);
        let ask = Ask { parameters: parameters.clone(), line, ..self.ask.clone() };
        let temporary = Submission { ask, full_parameters: &parameters, ..*self };
        let planned = temporary.plan().await.ok()?;
        self.ask = temporary.ask;
        Some(planned)
    }
}
