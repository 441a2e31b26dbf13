//! Checks that the approvers of a request may still approve it (G4).

use super::attempt::Attempt;
use super::lease::Result;
use crate::identity;
use jiff::Timestamp;
use ledger::{Decision, Quorum, Vote};

impl Attempt<'_> {
    /// Returns why the request's approval no longer counts, or `None` if all votes still count.
    pub async fn why_approval_is_void(&self) -> Result<Option<String>> {
        let (ledger, request) = (&self.runner.ledger, self.request());
        let Decision::Needs { quorum, .. } = &request.decision else { return Ok(None) };
        let view = self.lease.write(|| ledger.view(request.id)).await?;
        let votes = view.map(|view| view.votes).unwrap_or_default();
        // The view omits forged votes, which must not let a voter escape the check (G10).
        if votes.len() < quorum.votes as usize {
            return Ok(Some("a vote is missing in the database, or forged".into()));
        }
        for vote in &votes {
            if let Some(why) = self.why_vote_is_void(vote, quorum).await? {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }

    async fn why_vote_is_void(&self, vote: &Vote, quorum: &Quorum) -> Result<Option<String>> {
        let (ledger, policy) = (&self.runner.ledger, self.runner.policy.current());
        let Vote { actor, person, at, .. } = vote;
        // Another replica may have taken the vote with a newer policy file that adds the voter.
        let is_file_current = !policy.may_be_outdated_at(*at, Timestamp::now());
        let who = self.lease.write(|| identity::who(&policy, ledger, actor)).await?;
        if let Some(who) = who.filter(|who| who.person == *person) {
            let is_void = is_file_current && !policy.still_counts(&who, vote, quorum);
            return Ok(
                is_void.then(|| format!("{person} has approved this request, but is no longer an approver"))
            );
        }
        // Links are in the database, so all replicas see their removal at once.
        let is_void = is_file_current || self.lease.write(|| ledger.was_ever_linked(actor)).await?;
        Ok(is_void.then(|| format!("the identity that approved this request no longer belongs to {person}")))
    }
}
