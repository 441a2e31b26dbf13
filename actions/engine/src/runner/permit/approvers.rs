//! Checks that the requester and the approvers of a request still have their rights (G4).

use crate::identity;
use crate::runner::lease::{Result, RunLease};
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::history::{History, is_completed_change};
use actions::policy::{Policy, Principal};
use jiff::{SignedDuration, Timestamp};
use model::outcome::{Loss, Veto};
use model::{Actor, Decision, Person, Phase, Quorum, Request, Step, StepState, Vote};

/// Allowed clock skew between the replica that stores a vote, other replicas and the database.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(5);

/// A vote for a request, or an answer to an `approve` step.
struct Approval<'a> {
    person: &'a Person,
    actor: &'a Actor,
    /// The person's groups at the time of the approval.
    groups: &'a [String],
    at: Timestamp,
}

/// Whether an identity still belongs to the person who has used it.
enum Ownership {
    Kept(Principal),
    Lost,
    /// Another replica may have a newer policy file that adds the identity.
    Unclear,
}

/// Returns why the requester or an approver no longer counts, or `None`.
pub(crate) async fn void_approval(
    lease: &RunLease,
    policy: &Policy,
    request: &Request,
    history: History<'_>,
) -> Result<Option<Veto>> {
    let (person, actor) = (&request.ask.person, &request.ask.actor);
    if let Ownership::Lost = ownership(lease, policy, person, actor, request.created_at).await? {
        return Ok(Some(Veto::RequesterLost(person.clone())));
    }
    match void_vote(lease, policy, request).await? {
        None => void_answer(lease, policy, request, history).await,
        why => Ok(why),
    }
}

async fn void_vote(lease: &RunLease, policy: &Policy, request: &Request) -> Result<Option<Veto>> {
    let ledger = &lease.ledger;
    let Decision::Needs { quorum, .. } = &request.decision else { return Ok(None) };
    let view = lease.write(|| ledger.requests().view(request.id)).await?;
    let votes = view.map(|view| view.votes).unwrap_or_default();
    let approvals = votes.iter().map(|Vote { person, actor, groups, at, .. }| Approval {
        person,
        actor,
        groups,
        at: *at,
    });
    first_void(lease, policy, request, approvals.collect(), quorum, None).await
}

/// Returns why an `approve` step no longer counts. Checks only the steps after the last change
/// that has succeeded, because that change has used the earlier approvals.
pub(crate) async fn void_answer(
    lease: &RunLease,
    policy: &Policy,
    request: &Request,
    history: History<'_>,
) -> Result<Option<Veto>> {
    let (ledger, id) = (&lease.ledger, request.id);
    for (index, step) in history.plan.steps.iter().enumerate().rev() {
        let record = history.record(Phase::Act, index as u32);
        let Some(record) = record.filter(|record| record.state == StepState::Done) else { continue };
        if is_completed_change(&history.plan.steps, record) {
            break;
        }
        let question = StepOutcome::of(record).and_then(|outcome| outcome.question);
        let (Step::Approve { groups, within_s, .. }, Some(question)) = (step, question) else { continue };
        let answers = lease.write(|| ledger.runs().answers_to(id, &question)).await?;
        let approvals = answers.iter().map(|given| Approval {
            person: &given.person,
            actor: &given.actor,
            groups: &given.groups,
            at: given.at,
        });
        let quorum = quorum_of_step(request, groups, *within_s);
        if let Some(why) =
            first_void(lease, policy, request, approvals.collect(), &quorum, Some(index as u32)).await?
        {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

/// Returns why one of the approvals of a step, or of the request, no longer counts.
async fn first_void(
    lease: &RunLease,
    policy: &Policy,
    request: &Request,
    approvals: Vec<Approval<'_>>,
    quorum: &Quorum,
    step: Option<u32>,
) -> Result<Option<Veto>> {
    // The ledger omits forged rows, which must not let an approver escape the check (G10).
    if approvals.len() < quorum.votes as usize {
        return Ok(Some(Veto::MissingVote));
    }
    for Approval { person, actor, groups, at } in approvals {
        let loss = match ownership(lease, policy, person, actor, at).await? {
            Ownership::Lost => Loss::Identity,
            Ownership::Kept(who)
                if !policy.may_be_outdated_at(at, lease.now())
                    && !policy.still_counts(&who, actor, groups, quorum) =>
            {
                Loss::Group
            }
            _ if has_lost_passkey(lease, request, person, at).await? => Loss::Passkey,
            Ownership::Kept(_) | Ownership::Unclear => continue,
        };
        return Ok(Some(Veto::ApproverLost { person: person.clone(), step, loss }));
    }
    Ok(None)
}

/// Returns true if the request needs a passkey, and a passkey of the person has been deleted
/// since `at`. Any of them counts, because a thief can add further passkeys with a stolen one.
async fn has_lost_passkey(
    lease: &RunLease,
    request: &Request,
    person: &Person,
    at: Timestamp,
) -> Result<bool> {
    if !matches!(&request.decision, Decision::Needs { quorum, .. } if quorum.passkey) {
        return Ok(false);
    }
    let deleted_at = lease.write(|| lease.ledger.people().last_passkey_deletion(person)).await?;
    if deleted_at.is_some_and(|deleted_at| at < deleted_at + CLOCK_SKEW) {
        return Ok(true);
    }
    // `truncate` and a damaged signature remove passkeys without a record.
    let passkeys = lease.write(|| lease.ledger.people().passkeys(person)).await?;
    Ok(passkeys.iter().all(|passkey| passkey.added_at > at + CLOCK_SKEW))
}

/// Checks whether an identity that a person used at the time `at` still belongs to them.
async fn ownership(
    lease: &RunLease,
    policy: &Policy,
    person: &Person,
    actor: &Actor,
    at: Timestamp,
) -> Result<Ownership> {
    let (ledger, actor) = (&lease.ledger, &identity::without_agent(actor));
    let who = lease.write(|| identity::who(policy, ledger, actor)).await?;
    if let Some(who) = who.filter(|who| who.person == *person) {
        return Ok(Ownership::Kept(who));
    }
    // Links are in the database, so all replicas see their removal at once.
    let is_lost = !policy.may_be_outdated_at(at, lease.now())
        || lease.write(|| ledger.people().was_ever_linked(actor)).await?;
    Ok(if is_lost { Ownership::Lost } else { Ownership::Unclear })
}

/// Returns who may approve.
/// If the step names no groups, these are the approvers of the request.
/// Without approvers, everybody who may cancel the request can approve.
pub(crate) fn quorum_of_step(request: &Request, groups: &[String], within_s: u32) -> Quorum {
    let quorum = match &request.decision {
        Decision::Needs { quorum, .. } if groups.is_empty() => quorum.clone(),
        _ => Quorum { votes: 1, groups: groups.to_vec(), within_s: 0, type_cluster: false, passkey: false },
    };
    Quorum { within_s, type_cluster: false, passkey: false, ..quorum }
}
