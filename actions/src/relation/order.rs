//! Decides whether a request that is about to run has been overtaken by another one (G3).

use super::fields::may_overwrite;
use jiff::{SignedDuration, Timestamp};
use ledger::RequestView;
use model::{Decision, Phase, Plan, Request, Step, StepState, Vote, action_name};

/// Returns true if `request` must yield to the break-glass request `other`. Of two, the newer one wins.
pub fn is_newer_break_glass(other: &Request, request: &Request) -> bool {
    !request.ask.break_glass || other.asked_at() > request.asked_at()
}

/// Returns true for a chat command that its requester expects to run before their next one. That does not
/// hold for a request with votes or a planned start.
pub fn runs_at_once(request: &Request) -> bool {
    let ask = &request.ask;
    matches!(request.decision, Decision::Allow { .. })
        && ask.not_before.is_none()
        && ask.room.is_some()
        && ask.actor.is_in_chat()
}

/// Returns true if the requester has sent `other` after `request`. The times of other identities come
/// from other clocks.
pub fn is_later_command(other: &Request, request: &Request) -> bool {
    let times = |one: &Request| (one.ask.sent_at, one.created_at);
    other.ask.actor == request.ask.actor && is_clearly_later(times(other), times(request))
}

pub fn is_other_rebuild(other: &Request, request: &Request) -> bool {
    other.id != request.id && action_name::is_rebuild(&other.plan.action)
}

/// Returns the time of the first vote, or `asked_at` if the request needs no votes.
pub fn approved_at(request: &Request, votes: &[Vote]) -> Timestamp {
    votes.first().map_or(request.asked_at(), |vote| vote.at)
}

/// Returns true if `plan` may overwrite what `other` has written after `time`.
pub fn overwrites_since(plan: &Plan, other: &RequestView, time: Timestamp) -> bool {
    steps_executed_after(other, time).any(|theirs| plan.steps.iter().any(|ours| may_overwrite(ours, theirs)))
}

/// Compares two commands by the time of their chat, or by their arrival if neither has such a time.
/// Ignores differences of less than a second, because Slack's slash commands have whole seconds.
fn is_clearly_later(one: (Option<Timestamp>, Timestamp), other: (Option<Timestamp>, Timestamp)) -> bool {
    let (one, other) = match (one, other) {
        ((Some(one), _), (Some(other), _)) | ((None, one), (None, other)) => (one, other),
        _ => return false,
    };
    one.duration_since(other) >= SignedDuration::from_secs(1)
}

/// Returns the steps of a request's plan that took effect after `time`, or may still do so.
fn steps_executed_after(view: &RequestView, time: Timestamp) -> impl Iterator<Item = &Step> {
    (view.steps.iter())
        .filter(|record| record.phase == Phase::Act)
        .filter(|record| matches!(record.state, StepState::Intended | StepState::Done | StepState::Unknown))
        .filter(move |record| record.ended_at.is_none_or(|at| at > time))
        .filter_map(|record| Some(view.request.plan.steps.get(record.index as usize)?.for_display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_compared_only_by_the_same_clock() {
        let at = |millis| Timestamp::from_millisecond(millis).unwrap();
        assert!(is_clearly_later((Some(at(3_000)), at(0)), (Some(at(1_000)), at(9_000))));
        assert!(is_clearly_later((None, at(3_000)), (None, at(1_000))));
        assert!(!is_clearly_later((Some(at(1_700)), at(1_700)), (Some(at(1_000)), at(1_800))));
        assert!(!is_clearly_later((None, at(20_000)), (Some(at(6_000)), at(26_000))));
    }
}
