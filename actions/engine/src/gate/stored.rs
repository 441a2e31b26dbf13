//! Asks the current policy about stored requests.

use actions::policy::{Access, Facts, Obstacle, Policy, Principal, RequestFacts};
use cluster::{Cluster, Clusters};
use jiff::Timestamp;
use ledger::{Activity, Start};
use model::{Ask, Decision, MaskedPlan, Refusal, Request, Wait};
use std::collections::BTreeMap;

/// Returns when a request may start if it is approved now.
/// Fails if a freeze lasts too long, or if the approval is no longer enough.
pub fn start(
    clusters: &Clusters,
    policy: &Policy,
    request: &Request,
    now: Timestamp,
) -> Result<Start, Refusal> {
    if let Some(wait) = request.planned_wait(now) {
        return Ok(Start::After(wait));
    }
    let who = requester(policy, request);
    let start = with_facts(clusters, &who, &request.ask, &request.plan, now, |facts| policy.start(facts))?;
    match &start {
        Start::WithinLimits(_) => check_approval_suffices(clusters, policy, request, &who, now)?,
        Start::After(wait) if request.ask.not_before.is_none() => check_wait(wait, request.created_at)?,
        Start::After(_) => {}
    }
    Ok(start)
}

/// Fails if a freeze ends too long after the request. The policy limits each wait, but one freeze
/// can follow another.
fn check_wait(wait: &Wait, requested: Timestamp) -> Result<(), Refusal> {
    const MAX_DAYS: i64 = 4;
    if wait.at.is_none_or(|at| requested.duration_until(at).as_hours() < MAX_DAYS * 24) {
        return Ok(());
    }
    let reason = format!(
        "The request would have to wait until {}. That is more than {MAX_DAYS} days after it was made, so request the change again afterwards.",
        wait.until
    );
    Err(Refusal::Policy { reason })
}

/// Fails if the request now needs more approval than it got: the policy file became stricter or no
/// longer names the requester, the cluster has other labels, maintenance was cancelled, or an error
/// budget is spent.
fn check_approval_suffices(
    clusters: &Clusters,
    policy: &Policy,
    request: &Request,
    who: &Principal,
    now: Timestamp,
) -> Result<(), Refusal> {
    let decide = |policy: &Policy| decide_again(clusters, policy, request, who, &request.plan, now);
    let current = decide(policy);
    let is_enough = policy.is_still_enough(&request.decision, &current);
    let asks_less = |best_case: &Policy| {
        let best = decide(best_case);
        // A new on-call shift can change the approver groups, so that the approval covers not even
        // the best case. Then look for another rule that is stricter than the best case.
        let has_stricter_rule =
            current.rule() != request.decision.rule() && !policy.is_enough(&best, &current);
        !matches!(best, Decision::Refuse { .. })
            && (policy.is_still_enough(&request.decision, &best) || has_stricter_rule)
    };
    let has_policy_changed = policy.is_newer_than(request, now);
    let earlier_labels = request.ask.cluster_labels.as_ref();
    let labels = clusters.get(&request.ask.target.cluster).ok().zip(earlier_labels);
    let has_other_labels = labels.is_some_and(|(cluster, earlier)| cluster.labels() != earlier);
    let why = if has_policy_changed && policy.person(&who.person).is_none() {
        "The policy no longer names the requester"
    } else if has_policy_changed && !is_enough {
        "The policy has become stricter since the request"
    } else if has_other_labels && !is_enough {
        "The labels of the cluster have changed since the request, so the policy is stricter"
    } else if !is_enough && policy.at_best(&request.ask.target).iter().any(asks_less) {
        "The maintenance or the error budget has changed since the request, so the policy is stricter"
    } else if earlier_labels.is_none() && !is_enough {
        "The request now needs more approval than it has"
    } else {
        return Ok(());
    };
    let reason = format!("{why}. Request the change again.");
    Err(Refusal::Policy { reason })
}

/// Returns true if a request's approval also covers `current`, which is the same change with its
/// current impact. The policy must not demand more for it, and no other freeze or cap may apply.
pub fn approval_covers(
    clusters: &Clusters,
    policy: &Policy,
    request: &Request,
    current: &MaskedPlan,
    now: Timestamp,
) -> bool {
    let who = requester(policy, request);
    let start = |plan| with_facts(clusters, &who, &request.ask, plan, now, |facts| policy.start(facts));
    let has_new_obstacle = match (start(&request.plan), start(current)) {
        (Ok(Start::WithinLimits(known)), Ok(Start::WithinLimits(limits))) => {
            limits.iter().any(|limit| !known.contains(limit))
        }
        (known, start) => known != start,
    };
    let decide = |plan| decide_again(clusters, policy, request, &who, plan, now);
    let decision = decide(current);
    // If both impacts get the same decision, only the policy has changed. `start` checks that case.
    !has_new_obstacle
        && (policy.is_still_enough(&request.decision, &decision) || decision == decide(&request.plan))
}

/// Returns what the policy decides about a plan at the time for which the requester asked.
fn decide_again(
    clusters: &Clusters,
    policy: &Policy,
    request: &Request,
    who: &Principal,
    plan: &MaskedPlan,
    now: Timestamp,
) -> Decision {
    let decide = |at| with_facts(clusters, who, &request.ask, plan, at, |facts| policy.decide(facts));
    match decide(request.ask.not_before.unwrap_or(request.created_at)) {
        // A freeze at the requested start may have ended since.
        explained if explained.obstacle == Some(Obstacle::Freeze) => decide(now).decision,
        explained => explained.decision,
    }
}

/// Implements `PlanContext::may_read` for stored requests.
/// Fails if the requester may not run this query.
pub fn may_read(
    clusters: &Clusters,
    policy: &Policy,
    request: &Request,
    access: &Access,
    now: Timestamp,
) -> Result<(), String> {
    let who = requester(policy, request);
    let check = |facts: Facts<'_>| check_read_access(policy, &facts.asked, access);
    with_facts(clusters, &who, &request.ask, &request.plan, now, check)
}

pub fn check_read_access(policy: &Policy, asked: &RequestFacts<'_>, access: &Access) -> Result<(), String> {
    policy.refusal_to_read(asked, access).map_or(Ok(()), |refusal| Err(refusal.reason))
}

/// Returns the requester with their groups. The groups come from the current policy, and from the
/// identity provider at the time of the request. A requester who was removed from the policy file
/// has no groups.
fn requester(policy: &Policy, request: &Request) -> Principal {
    let person = &request.ask.person;
    // Ignore the identity if it belongs to another person now.
    let who = policy.who(&request.ask.actor).filter(|who| who.person == *person);
    let who = who.or_else(|| policy.person(person));
    let who = who.map(|who| policy.with_oidc_groups(who, request.ask.oidc_groups.clone()));
    who.unwrap_or_else(|| Principal { person: person.clone(), groups: Vec::new() })
}

/// Calls `then` with the facts for a policy decision. All counts for caps are zero.
pub fn with_facts<T>(
    clusters: &Clusters,
    who: &Principal,
    ask: &Ask,
    plan: &MaskedPlan,
    now: Timestamp,
    then: impl FnOnce(Facts<'_>) -> T,
) -> T {
    let cluster = clusters.get(&plan.target.cluster).ok();
    let no_labels = BTreeMap::new();
    let cluster_labels = cluster.as_ref().map_or(&no_labels, Cluster::labels);
    let activity = Activity::default();
    then(Facts { asked: RequestFacts { who, ask, cluster_labels, activity: &activity, now }, plan })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freezes_that_follow_each_other_do_not_extend_an_approval_for_ever() {
        let until = |at: &str| Wait { until: "the freeze ends".into(), at: at.parse().ok() };
        let requested = "2026-12-19T23:50:00Z".parse().unwrap();
        assert!(check_wait(&until("2026-12-23T00:00:00Z"), requested).is_ok());
        assert!(check_wait(&until("2026-12-24T00:00:00Z"), requested).is_err());
    }
}
