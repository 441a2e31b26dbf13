//! Tests the state machine of requests with examples and random sequences.

use super::*;
use crate::examples::{NOW, allow, at, masked_plan, needs, quorum};
use crate::{Plan, examples};
use jiff::SignedDuration;
use proptest::prelude::*;

fn bob() -> Actor {
    "console:bob".parse().unwrap()
}

fn plan() -> Plan {
    examples::plan("checkout")
}

fn request(decision: Decision) -> Request {
    examples::request("checkout", decision)
}

fn vote(person: &str) -> Vote {
    Vote { at: NOW, ..examples::vote(&awaiting(), person) }
}

fn awaiting() -> Request {
    request(needs(1))
}

fn approved() -> Request {
    awaiting().vote(&[], &vote("bob")).unwrap()
}

#[test]
fn policy_decides_the_first_state_of_a_request() {
    let refused = request(Decision::refuse("default".into(), "no rule allows it".into()));
    assert_eq!((refused.state, refused.note.as_deref()), (RequestState::Refused, Some("no rule allows it")));
    let allowed = request(allow());
    assert_eq!((allowed.state, allowed.expires_at), (RequestState::Approved, Some(at(APPROVAL_LASTS_S))));
    assert_eq!((awaiting().state, awaiting().expires_at), (RequestState::Awaiting, Some(at(600))));
    let ask = Ask { dry_run: true, ..examples::ask("checkout") };
    let dry = Request::new(RequestId::new(), ask, masked_plan(&plan()), allow(), "p".into(), NOW);
    assert_eq!((dry.state, dry.state.word()), (RequestState::Planned, "dry run"));
    let refusal = dry.clone().cancel(&bob(), None, None, NOW).unwrap_err();
    assert_eq!(refusal.to_string(), "Too late: this dry run has already ended, and changed nothing.");
    assert!(dry.start(NOW).is_err());
}

#[test]
fn the_second_approval_starts_the_run() {
    let request = request(needs(2));
    let (first, second) = (vote("bob"), vote("cat"));
    let request = request.vote(&[], &first).unwrap();
    assert_eq!(request.state, RequestState::Awaiting);
    let request = request.vote(&[first], &second).unwrap();
    let found = (request.state, request.note.as_deref());
    assert_eq!(found, (RequestState::Approved, Some("approved by bob and cat")));
}

#[test]
fn one_denial_stops_the_request_with_its_reason() {
    let deny = Vote { verdict: Verdict::Deny, reason: Some("not during the sale".into()), ..vote("bob") };
    let request = awaiting().vote(&[], &deny).unwrap();
    let found = (request.state, request.note.as_deref());
    assert_eq!(found, (RequestState::Denied, Some("denied by bob: not during the sale")));
}

#[test]
fn a_reason_cannot_add_a_line_or_a_command_to_the_note() {
    let deny = Vote { verdict: Verdict::Deny, reason: Some("no.\n`approve 1f`".into()), ..vote("bob") };
    let request = awaiting().vote(&[], &deny).unwrap();
    assert_eq!(request.note.as_deref(), Some("denied by bob: no. 'approve 1f'"));
}

#[test]
fn a_refused_vote_names_the_reason() {
    assert_eq!(awaiting().vote(&[], &vote("ann")), Err(Refusal::OwnRequest));
    let disguised = Vote { person: Person("bob".into()), ..vote("ann") };
    assert_eq!(awaiting().vote(&[], &disguised), Err(Refusal::OwnRequest));
    let stranger = Vote { groups: vec!["guests".into()], ..vote("bob") };
    assert_eq!(awaiting().vote(&[], &stranger), Err(Refusal::NotEntitled { groups: vec!["sre".into()] }));
    let stale = Vote { digest: Digest([0; 32]), ..vote("bob") };
    assert_eq!(awaiting().vote(&[], &stale), Err(Refusal::PlanChanged));
    let two = request(needs(2));
    let again = Vote { actor: "slack:T1:U2".parse().unwrap(), ..vote("bob") };
    assert_eq!(two.vote(&[vote("bob")], &again), Err(Refusal::VotedAlready));

    let guarded = || {
        let quorum = Quorum { type_cluster: true, ..quorum(1) };
        request(Decision::Needs { rule: "prod".into(), quorum })
    };
    let cluster = Refusal::TypeCluster { cluster: "prod-eu".into() };
    assert_eq!(guarded().vote(&[], &vote("bob")), Err(cluster.clone()));
    assert_eq!(guarded().vote(&[], &Vote { typed: Some("prod-us".into()), ..vote("bob") }), Err(cluster));
    let typed = Vote { typed: Some("prod-eu".into()), ..vote("bob") };
    assert_eq!(guarded().vote(&[], &typed).unwrap().state, RequestState::Approved);
    let deny = Vote { verdict: Verdict::Deny, ..vote("bob") };
    assert_eq!(guarded().vote(&[], &deny).unwrap().state, RequestState::Denied);
}

#[test]
fn a_refusal_says_what_was_decided_by_whom_and_when() {
    let late = |request: Request, after: i64| {
        let vote = Vote { at: at(after), ..vote("cat") };
        request.vote(&[], &vote).unwrap_err().to_string()
    };
    let denied = awaiting().vote(&[], &Vote { verdict: Verdict::Deny, ..vote("bob") }).unwrap();
    let running = approved().start(at(20)).unwrap();
    let stopping = running.clone().cancel(&bob(), None, Some("wrong cluster"), at(30)).unwrap();
    let said = [
        late(approved(), 12),
        late(denied, 300),
        late(awaiting(), 4000),
        late(approved().cancel(&bob(), None, None, at(10)).unwrap(), 15),
        late(running.clone(), 20),
        late(running.verify(at(30)).unwrap().end(Outcome::SUCCEEDED, at(40)).unwrap(), 80 * 3600),
        stopping.cancel(&bob(), None, None, at(31)).unwrap_err().to_string(),
    ];
    assert_eq!(
        said,
        [
            "Too late: already approved by bob, 12 s ago.",
            "Too late: already denied by bob, 5 min ago.",
            "Too late: it expired 56 min ago.",
            "Too late: it ended 5 s ago: cancelled by console:bob.",
            "Too late: it started just now.",
            "Too late: it succeeded 3 days ago.",
            "Too late: already cancelled by console:bob: wrong cluster, 1 s ago; it stops at the next safe point.",
        ]
    );
}

#[test]
fn a_vote_at_the_expiry_time_is_too_late() {
    assert!(approved().start(at(APPROVAL_LASTS_S - 1)).is_ok());
    assert!(approved().start(at(APPROVAL_LASTS_S)).is_err());
    assert!(awaiting().expire(None, at(599)).is_none());
    assert_eq!(awaiting().expire(None, at(600)).unwrap().state, RequestState::Expired);
    assert!(awaiting().vote(&[], &Vote { at: at(600), ..vote("bob") }).is_err());
}

#[test]
fn an_approval_for_a_planned_start_expires_soon_after_it_whatever_delays_the_run() {
    let planned = |decision| {
        let ask = Ask { not_before: Some(at(5_000)), ..examples::ask("checkout") };
        Request::new(RequestId::new(), ask, masked_plan(&plan()), decision, "p".into(), NOW)
    };
    let request = planned(allow());
    assert_eq!(request.planned_wait(NOW).unwrap().until, "the planned start, Fri 2055-01-15 09:23 UTC");
    let ends = at(5_000 + APPROVAL_LASTS_S);
    assert_eq!(request.expires_at, Some(ends));
    let frozen = Wait { until: "the freeze ends".into(), at: Some(at(90_000)) };
    let request = request.wait(&frozen, at(5_000)).unwrap();
    assert_eq!(request.expires_at, Some(ends));
    assert_eq!(request.clone().resume(at(5_500)).unwrap().expires_at, Some(ends));
    let start = request.planned_wait(NOW);
    let note = |request: Request, wait| request.expire(wait, ends).unwrap().note.unwrap();
    assert_eq!(note(request.clone(), Some(&frozen)), "it expired before the freeze ends");
    assert_eq!(
        note(request.clone(), start.as_ref()),
        "it could not start in time, because its target was busy or no worker was free"
    );

    let long = Decision::Needs { rule: "prod".into(), quorum: Quorum { within_s: 90_000, ..quorum(1) } };
    assert_eq!(planned(long).expires_at, Some(ends), "a later vote would have no effect");
    assert_eq!(planned(needs(1)).expires_at, Some(at(600)));
}

#[test]
fn a_vote_for_an_earlier_revision_is_refused_even_if_the_plan_has_the_same_digest() {
    let running = approved().start(at(1)).unwrap();
    let again = running.replan(masked_plan(&plan()), needs(1), "policy-2".into(), at(2)).unwrap();
    let old_click = Vote { at: at(3), ..vote("bob") };
    assert_eq!(again.digest, old_click.digest);
    assert_eq!(again.clone().vote(&[], &old_click), Err(Refusal::PlanChanged));
    let new_click = Vote { digest: again.digest_for_votes(), ..old_click };
    assert_eq!(again.vote(&[], &new_click).unwrap().state, RequestState::Approved);
}

#[test]
fn a_new_plan_needs_new_votes() {
    let plan = Plan { diff: "another".into(), ..plan() };
    let decision = needs(1);
    let running = approved().start(at(1)).unwrap();
    let again =
        running.clone().replan(masked_plan(&plan), decision.clone(), "policy-2".into(), at(2)).unwrap();
    assert_eq!((again.state, again.revision, again.expires_at), (RequestState::Awaiting, 2, Some(at(602))));
    let typed_before = Vote { digest: again.digest_for_votes(), at: at(1), ..vote("bob") };
    assert_eq!(again.clone().vote(&[], &typed_before), Err(Refusal::PlanChanged));
    assert_eq!(again.vote(&[], &vote("bob")), Err(Refusal::PlanChanged));

    let stopping = running.cancel(&bob(), None, None, at(2)).unwrap();
    assert!(
        stopping.replan(masked_plan(&plan), decision, "policy-2".into(), at(3)).is_err(),
        "a cancelled request gets no new plan"
    );
}

/// A random operation on a request.
#[derive(Clone, Debug)]
enum Try {
    Vote { person: &'static str, entitled: bool, deny: bool, stale: bool },
    Cancel,
    Expire,
    Start,
    Wait,
    Resume,
    Replan(Decision),
    Verify,
    End(Box<Outcome>),
}

fn any_decision() -> impl Strategy<Value = Decision> {
    prop_oneof![
        1 => Just(Decision::refuse("r".into(), "no".into())),
        1 => Just(Decision::Allow { rule: "r".into() }),
        6 => (1u32..4).prop_map(needs),
    ]
}

fn any_try() -> impl Strategy<Value = Try> {
    let person = prop::sample::select(vec!["ann", "bob", "cat", "dan"]);
    prop_oneof![
        10 => (person, prop::bool::weighted(0.8), prop::bool::weighted(0.1), prop::bool::weighted(0.1))
            .prop_map(|(person, entitled, deny, stale)| Try::Vote { person, entitled, deny, stale }),
        1 => Just(Try::Cancel),
        1 => Just(Try::Expire),
        5 => Just(Try::Start),
        1 => Just(Try::Wait),
        1 => Just(Try::Resume),
        2 => any_decision().prop_map(Try::Replan),
        3 => Just(Try::Verify),
        2 => prop::sample::select(vec![
            Outcome::SUCCEEDED, crate::examples::ended::failed("f"), crate::examples::ended::undone("r"), crate::examples::ended::unknown("u"),
            crate::examples::ended::obsolete("c"),
        ]).prop_map(|ended| Try::End(Box::new(ended))),
    ]
}

proptest! {
    #[test]
    fn no_random_sequence_runs_without_a_valid_approval(
        decision in any_decision(),
        walk in prop::collection::vec((any_try(), 0i64..200), 1..40),
    ) {
        let mut request = request(decision);
        let mut votes: Vec<Vote> = Vec::new();
        let mut now = NOW;
        for (attempt, wait) in walk {
            now += SignedDuration::from_secs(wait);
            let before = request.clone();
            let result = match attempt.clone() {
                Try::Vote { person, entitled, deny, stale } => {
                    let vote = Vote {
                        groups: vec![if entitled { "sre" } else { "guests" }.into()],
                        verdict: if deny { Verdict::Deny } else { Verdict::Approve },
                        digest: if stale { Digest([0; 32]) } else { request.digest_for_votes() },
                        at: now,
                        ..vote(person)
                    };
                    let result = request.vote(&votes, &vote);
                    if result.is_ok() {
                        prop_assert!(entitled && !stale && person != "ann");
                        prop_assert!(votes.iter().all(|earlier| earlier.person != vote.person));
                        votes.push(vote);
                    }
                    result
                }
                Try::Cancel => request.cancel(&bob(), None, None, now),
                Try::Expire => Ok(request.expire(None, now).unwrap_or(before.clone())),
                Try::Start => request.start(now),
                Try::Wait => request.wait(&Wait { until: "later".into(), at: Some(now) }, now),
                Try::Resume => request.resume(now),
                Try::Replan(decision) => {
                    let plan = Plan { diff: format!("{} {now}", before.revision), ..plan() };
                    request.replan(masked_plan(&plan), decision, "p".into(), now)
                }
                Try::Verify => request.verify(now),
                Try::End(ended) => request.end(*ended, now),
            };
            request = result.unwrap_or(before.clone());
            if request.revision > before.revision {
                votes.clear();
            }

            if before.state.is_final() {
                prop_assert_eq!(&request, &before, "final is final");
            }
            if request.state == RequestState::Approved {
                match &request.decision {
                    Decision::Allow { .. } => {}
                    Decision::Needs { quorum, .. } => prop_assert!(
                        votes.len() as u32 >= quorum.votes && votes.iter().all(|vote| vote.verdict == Verdict::Approve)
                    ),
                    Decision::Refuse { .. } => prop_assert!(false, "approved against policy"),
                }
            }
            if request.state == RequestState::Running && before.state != RequestState::Running {
                prop_assert_eq!(before.state, RequestState::Approved);
                prop_assert!(before.expires_at.is_some_and(|end| now < end), "expired never starts");
                prop_assert_eq!(before.digest, request.digest);
            }
            if votes.iter().any(|vote| vote.verdict == Verdict::Deny) {
                prop_assert_eq!(request.state, RequestState::Denied, "deny wins");
            }
            let waits = matches!(request.state, RequestState::Awaiting | RequestState::Approved);
            prop_assert_eq!(waits, request.expires_at.is_some(), "every waiting request has an expiry time");
        }
    }
}
