//! Stops a request if one of its approvers has lost the right to approve it (G4).

use super::attempt::{Attempt, fail_unstarted};
use super::lease::Result;
use super::messages::REQUEST_AGAIN;
use crate::identity;
use jiff::Timestamp;
use ledger::Decision;

impl Attempt<'_> {
    /// Ends the run if an identity that voted no longer belongs to its person, or if the policy
    /// file has removed that person from the approving groups. Call this before the first change.
    pub async fn ensure_votes_still_count(&self) -> Result<()> {
        let (ledger, request) = (&self.runner.ledger, self.request());
        let Decision::Needs { quorum, .. } = &request.decision else { return Ok(()) };
        let policy = self.runner.policy.current();
        let view = self.lease.write(|| ledger.view(request.id)).await?;
        let votes = view.map(|view| view.votes).unwrap_or_default();
        // The view omits forged votes, which must not let a voter escape the check (G10).
        if votes.len() < quorum.votes as usize {
            return Err(fail_unstarted("a vote is missing in the database, or forged", REQUEST_AGAIN));
        }
        for vote in votes {
            // Another replica may have taken the vote with a newer file that adds the voter.
            if policy.may_be_outdated_at(vote.at, Timestamp::now()) {
                continue;
            }
            let who = self.lease.write(|| identity::who(&policy, ledger, &vote.actor)).await?;
            let why = match who.filter(|who| who.person == vote.person) {
                Some(who) if policy.still_counts(&who, &vote, quorum) => continue,
                Some(who) => {
                    format!("{} has approved this request, but is no longer an approver", who.person)
                }
                None => {
                    format!("the identity that approved this request no longer belongs to {}", vote.person)
                }
            };
            return Err(fail_unstarted(&why, REQUEST_AGAIN));
        }
        Ok(())
    }
}
