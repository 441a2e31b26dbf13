//! Tests how Petrel decides about incidents.

use super::*;
use heal::incident::{Caps, Reaction, Reason, Situation, react};
use heal::rules::{RuleFacts, RuleHistory, RuleVerdict, Rules};
use model::incident::{BreakerRefusal, Matcher, Silence, Storm, StormCounts};

const RULE: &str =
    "rule \"r\" {\n on alert \"A\"\n then [ restart(workload) ]\n verify within 5m { alert resolved }\n}\n";

fn verdict(event: &Event) -> RuleVerdict {
    let rules: Rules = crate::rules::load(RULE);
    let known = RuleFacts { answers: &[], past: &RuleHistory::default(), replicas: None, now: at(10) };
    rules.all()[0].judge(event, known).verdict
}

fn stormy() -> Storm {
    Storm::Calm.update(StormCounts { opened: 99, ..StormCounts::default() }, at(0)).0
}

/// Returns an incident, the verdict of a rule that applies to it, and its alert.
fn scene() -> (Incident, RuleVerdict, Event) {
    let event = firing("A", "checkout", 0);
    (open(&event, 0).0, verdict(&event), event)
}

/// Returns a situation in which the rule may act without approval.
fn calm((incident, verdict, event): &(Incident, RuleVerdict, Event)) -> Situation<'_> {
    Situation {
        verdict,
        incident,
        event,
        silence: None,
        hidden_by: None,
        flapping: false,
        storm: Storm::Calm,
        breaker: Ok(()),
        capped: None,
        limits_forged: false,
    }
}

fn words(situation: Situation<'_>) -> String {
    match react(situation) {
        Reaction::Wait(reason) => format!("wait: {reason}"),
        Reaction::Escalate(reason) => format!("escalate: {reason}"),
        Reaction::Propose { approval_reasons, .. } => {
            let reasons: Vec<String> = approval_reasons.iter().map(Reason::to_string).collect();
            format!("propose [{}]", reasons.join("; "))
        }
    }
}

#[test]
fn without_a_reason_to_wait_the_rule_submits_its_request() {
    assert_eq!(words(calm(&scene())), "propose []");
}

#[test]
fn a_person_must_approve_in_a_storm_while_flapping_and_if_a_condition_is_unknown() {
    let scene = scene();
    let storm = Situation { storm: stormy(), ..calm(&scene) };
    assert_eq!(words(storm), "propose [the cluster is in an alert storm]");
    let both = Situation { flapping: true, ..storm };
    assert_eq!(
        words(both),
        "propose [the alert keeps changing between firing and resolved; the cluster is in an alert storm]"
    );
    let RuleVerdict::Propose { proposal, .. } = &scene.1 else { panic!() };
    let dark = RuleVerdict::Propose { proposal: proposal.clone(), may_skip_approval: false };
    let forged = Situation { limits_forged: true, ..calm(&scene) };
    assert!(words(forged).contains("but not by Petrel"), "{}", words(forged));
    let unknown = Situation { verdict: &dark, ..calm(&scene) };
    assert_eq!(words(unknown), "propose [a condition could not be evaluated]");
}

#[test]
fn rules_wait_during_a_silence_a_node_failure_a_takeover_a_pause_and_at_a_limit() {
    let scene = scene();
    let matcher = Matcher { name: Some("A".into()), ..Matcher::default() };
    let silence =
        Silence::new(Uuid::from_u128(1), matcher, at(0), SignedDuration::from_mins(5), "ann", "").unwrap();
    let silenced = Situation { silence: Some(&silence), ..calm(&scene) };
    assert_eq!(words(silenced), "wait: silenced by ann");
    let hidden = Situation { hidden_by: Some("worker-7"), ..calm(&scene) };
    assert_eq!(words(hidden), "wait: node worker-7 is down");
    let taken = scene.0.clone().take("bob", at(1)).unwrap();
    assert_eq!(
        words(Situation { incident: &taken, ..calm(&scene) }),
        "wait: bob has taken over the incident"
    );
    let refusal = Situation { breaker: Err(&BreakerRefusal::UnderWay), ..calm(&scene) };
    assert_eq!(words(refusal), "wait: this rule is already healing this target");
    let not = Situation { verdict: &RuleVerdict::NoMatch, ..calm(&scene) };
    assert_eq!(words(not), "wait: the rule does not apply");
}

#[test]
fn people_are_notified_if_a_rule_is_blocked_or_lacks_information() {
    let scene = scene();
    let blocked = BreakerRefusal::Blocked { since: at(0), times: 3 };
    let blocked = Situation { breaker: Err(&blocked), ..calm(&scene) };
    assert!(words(blocked).starts_with("escalate: blocked since"));
    let stuck = verdict(&crate::rules::alert("A", &[("namespace", "shop")]));
    let stuck = Situation { verdict: &stuck, ..calm(&scene) };
    assert_eq!(words(stuck), "escalate: the event names no workload for `restart(workload)`");
}

#[test]
fn nobody_is_notified_about_silenced_incidents_or_those_that_somebody_took_over() {
    let scene = scene();
    let blocked = BreakerRefusal::Blocked { since: at(0), times: 3 };
    let taken = scene.0.clone().take("bob", at(1)).unwrap();
    let situation = Situation { breaker: Err(&blocked), incident: &taken, ..calm(&scene) };
    assert_eq!(words(situation), "wait: bob has taken over the incident");
}

#[test]
fn beyond_a_limit_a_fix_needs_approval() {
    let scene = scene();
    let capped = Caps { cluster: 0, ..Caps::default() }.reached(&group("x"), &[], at(0)).unwrap();
    let reaction = react(Situation { capped: Some(&capped), ..calm(&scene) });
    let Reaction::Propose { approval_reasons, .. } = reaction else { panic!("{reaction:?}") };
    assert_eq!(approval_reasons, [Reason::Capped(capped)]);
}
