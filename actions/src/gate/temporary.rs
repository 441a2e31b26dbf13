//! Makes a healing rule's change temporary if Argo CD or Flux would revert it. The request's card
//! then offers a pull request that makes the change permanent.

use super::Gate;
use super::plan::PlannedRequest;
use crate::catalogue;
use crate::policy::{Policy, Principal};
use jiff::Timestamp;
use ledger::{Ask, RequestId};

/// Seconds until Petrel reverts a temporary change. People need this time for the pull request.
const LASTS_S: u64 = 2 * 3600;

impl Gate {
    /// Returns the temporary form of a request with its plan, or `None` if there is none.
    pub(super) async fn plan_temporary(
        &self,
        id: RequestId,
        ask: &Ask,
        who: &Principal,
        policy: &Policy,
        now: Timestamp,
    ) -> Option<(Ask, PlannedRequest)> {
        let action = catalogue::action(&ask.action)?;
        let parameters = catalogue::temporarily(action, &ask.parameters, LASTS_S)?;
        let line = action.definition().line(&ask.target, &parameters);
        let temporary = Ask { parameters, line, ..ask.clone() };
        let planned = self.plan(id, &temporary, &temporary.parameters, who, policy, now).await.ok()?;
        Some((temporary, planned))
    }
}
