//! Tests the limits and the circuit breakers of rules (G8).

use super::*;
use heal::incident::{Caps, rule_history};
use language::ast::LimitScope;
use model::incident::{BreakerRefusal, CircuitBreaker, HealingAttempt, IncidentRefusal};
use proptest::{collection::vec, prelude::*};

fn breaker() -> CircuitBreaker {
    CircuitBreaker::new("r", group("checkout"))
}

fn healing(breaker: CircuitBreaker, hour: i64, effective: bool) -> Result<CircuitBreaker, BreakerRefusal> {
    let began = breaker.begin(at(hour * 3600))?;
    Ok(began.end(effective, at(hour * 3600 + 60)).unwrap())
}

#[test]
fn three_ineffective_healings_block_the_rule_until_a_person_unblocks_it() {
    let mut breaker = breaker();
    for hour in 0..3 {
        breaker = healing(breaker, hour, false).unwrap();
    }
    let words = breaker.allows(at(1_000_000)).unwrap_err().to_string();
    assert_eq!(
        words,
        "blocked since 2026-02-03 06:01:00 UTC: 3 attempts in a row did not help; only a person can unblock it"
    );
    stored(&breaker);
    let breaker = breaker.unblock("ann", at(20_000)).unwrap();
    assert_eq!(breaker.lifted, Some(("ann".into(), at(20_000))));
    assert_eq!(breaker.clone().unblock("ann", at(20_001)).unwrap_err(), IncidentRefusal::NotBlocked);
    assert!(healing(breaker, 6, true).is_ok());
}

#[test]
fn a_healing_that_helped_resets_the_count() {
    let mut breaker = breaker();
    for (hour, effective) in [false, false, true, false, false].into_iter().enumerate() {
        breaker = healing(breaker, hour as i64, effective).unwrap();
    }
    assert_eq!((breaker.ineffective, breaker.blocked), (2, None));
}

#[test]
fn a_healing_is_ineffective_if_the_problem_returns_soon() {
    let mut breaker = breaker();
    for hour in 0..3 {
        breaker = healing(breaker, hour, true).unwrap().record_recurrence(at(hour * 3600 + 600));
        // Another report about the same problem does not count again.
        breaker = breaker.record_recurrence(at(hour * 3600 + 700));
        assert_eq!(breaker.ineffective as i64, hour + 1);
    }
    assert!(breaker.blocked.is_some());
    let mut held = self::breaker();
    for hour in 0..10 {
        held = healing(held, hour, true).unwrap();
    }
    assert_eq!((held.ineffective, held.blocked), (0, None));
}

#[test]
fn a_problem_that_returns_after_each_healing_blocks_the_rule() {
    let mut breaker = breaker();
    let mut healings = 0;
    // Each restart helps for a few minutes.
    for restart in 0..60 {
        match breaker.clone().begin(at(restart * 360)) {
            Ok(began) => breaker = began.end(true, at(restart * 360 + 1)).unwrap(),
            Err(refusal) => {
                assert!(matches!(refusal, BreakerRefusal::Blocked { times: 3, .. }), "{refusal}");
                break;
            }
        }
        healings += 1;
    }
    assert_eq!(healings, 3);
}

#[test]
fn one_healing_at_a_time_with_a_pause_after_each() {
    let began = breaker().begin(at(0)).unwrap();
    assert_eq!(began.allows(at(9999)), Err(BreakerRefusal::UnderWay));
    let ended = began.clone().end(true, at(100)).unwrap();
    assert_eq!(ended.allows(at(399)), Err(BreakerRefusal::Cooling { until: at(400) }));
    let cooling = BreakerRefusal::Cooling { until: "2026-12-26T16:49:30.176774679Z".parse().unwrap() };
    assert!(cooling.to_string().ends_with("may start at 2026-12-26 16:49:30 UTC"), "{cooling}");
    assert_eq!(ended.allows(at(400)), Ok(()));
    assert_eq!(ended.end(true, at(100)).unwrap_err(), IncidentRefusal::NoHealing);
    let denied = began.abandon(at(50)).unwrap();
    assert_eq!((denied.ineffective, denied.allows(at(60)).is_err()), (0, true));
    assert!(denied.allows(at(350)).is_ok());
}

fn attempt(rule: &str, workload: &str, second: i64) -> HealingAttempt {
    HealingAttempt {
        rule: rule.into(),
        target: group(workload),
        at: at(second),
        healed: false,
        rolled_back: false,
        is_exempt: false,
    }
}

#[test]
fn caps_count_per_workload_namespace_and_cluster() {
    let caps = Caps { workload: 2, namespace: 3, cluster: 4 };
    let reached = |attempts: &[HealingAttempt], target: &Group| {
        caps.reached(target, attempts, at(1000)).map(|capped| capped.scope)
    };
    let two = [attempt("a", "checkout", 10), attempt("b", "checkout", 20)];
    assert_eq!(reached(&two, &group("checkout")), Some(LimitScope::Workload));
    assert_eq!(reached(&two, &group("cart")), None);
    let three = [attempt("a", "x", 10), attempt("a", "y", 20), attempt("a", "z", 30)];
    assert_eq!(reached(&three, &group("cart")), Some(LimitScope::Namespace));
    assert_eq!(reached(&three, &group("x")), None, "x is one of the three");
    let node = Group::of(&crate::rules::alert("N", &[("node", "worker-7")]));
    assert_eq!(reached(&three, &node), None);
    let mut four = three.to_vec();
    four.push(attempt("b", "x", 40));
    assert_eq!(reached(&four, &node), None, "four fixes have changed three workloads");
    four.push(attempt("b", "v", 40));
    assert_eq!(reached(&four, &node), Some(LimitScope::Cluster));
    assert_eq!(caps.reached(&node, &four, at(3640)), None, "all attempts are older than an hour");
    let words = caps.reached(&node, &four, at(1000)).unwrap().to_string();
    assert_eq!(words, "automatic fixes have changed 4 workloads of the cluster within an hour");
}

#[test]
fn proposals_and_approved_fixes_use_up_no_cap() {
    let proposal =
        |index: u32| HealingAttempt { is_exempt: true, ..attempt("a", &format!("w{}", index % 100), 10) };
    let attempts = Vec::from_iter((0..1_000).map(proposal));
    for workload in ["w1", "unrelated"] {
        assert_eq!(Caps::default().reached(&group(workload), &attempts, at(20)), None);
    }
}

#[test]
fn healings_in_other_clusters_use_up_no_cap() {
    let node = |index: u32| Group::Node { cluster: Some(format!("prod-{index}")), node: "n1".into() };
    let drain = |index| HealingAttempt { target: node(index), ..attempt("drain", "x", 10) };
    let attempts = Vec::from_iter((1..=50).map(drain));
    assert_eq!(Caps::default().reached(&node(0), &attempts, at(20)), None);
}

#[test]
fn limits_of_a_rule_count_only_its_own_healings() {
    let mut attempts =
        vec![attempt("a", "checkout", 10), attempt("b", "checkout", 20), attempt("a", "cart", 30)];
    attempts[0].healed = true;
    attempts[1].healed = true;
    let past = rule_history("a", &group("checkout"), &attempts);
    assert_eq!(past.healed, Some(at(10)));
    assert_eq!(past.asked[&LimitScope::Workload], [at(10)]);
    for scope in [LimitScope::Namespace, LimitScope::Cluster, LimitScope::Rule] {
        assert_eq!(past.asked[&scope], [at(10), at(30)]);
    }
}

proptest! {
    #[test]
    fn no_sequence_of_healings_gets_past_the_circuit_breaker(steps in vec((0_i64..2000, 0_u8..5, any::<bool>()), 1..120)) {
        let mut breaker = breaker();
        let (mut now, mut in_a_row, mut last) = (0, 0_usize, None::<(i64, bool)>);
        for (later, step, effective) in steps {
            now += later;
            match step {
                0 | 1 => {
                    if let Some((end, true)) = last {
                        let held = now - end >= 1800;
                        in_a_row = if held { 0 } else { in_a_row + 1 };
                        last = Some((end, held));
                    }
                    breaker = breaker.record_recurrence(at(now));
                    prop_assert_eq!(breaker.blocked.is_some(), in_a_row >= 3);
                    if let Ok(began) = breaker.clone().begin(at(now)) {
                        prop_assert!(in_a_row < 3 && breaker.under_way.is_none());
                        prop_assert!(last.is_none_or(|(end, _)| now - end >= 300));
                        breaker = began;
                    }
                }
                2 => if let Ok(ended) = breaker.clone().end(effective, at(now)) {
                    in_a_row += usize::from(!effective);
                    last = Some((now, effective));
                    breaker = ended;
                    prop_assert_eq!(breaker.blocked.is_some(), in_a_row >= 3);
                },
                3 => if let Ok(abandoned) = breaker.clone().abandon(at(now)) {
                    last = Some((now, false));
                    breaker = abandoned;
                },
                _ => if let Ok(free) = breaker.clone().unblock("ann", at(now)) {
                    prop_assert!(in_a_row >= 3);
                    in_a_row = 0;
                    breaker = free;
                },
            }
            stored(&breaker);
        }
    }

    #[test]
    fn no_window_ever_has_more_healings_than_the_limits_allow(
        asks in vec((0_i64..400, 0_usize..4, 0_usize..3), 1..150)
    ) {
        let caps = Caps { workload: 2, namespace: 3, cluster: 3 };
        let mut attempts: Vec<HealingAttempt> = Vec::new();
        let mut now = 0;
        for (later, workload, rule) in asks {
            now += later;
            let (workload, rule) = (format!("w{workload}"), format!("r{rule}"));
            if caps.reached(&group(&workload), &attempts, at(now)).is_none() {
                attempts.push(attempt(&rule, &workload, now));
            }
        }
        for begin in &attempts {
            let window: Vec<&HealingAttempt> =
                attempts.iter().filter(|one| (0..3600).contains(&one.at.duration_since(begin.at).as_secs())).collect();
            prop_assert!(std::collections::BTreeSet::from_iter(window.iter().map(|one| &one.target)).len() <= 3);
            prop_assert!(window.iter().filter(|one| one.target == begin.target).count() <= 2);
        }
    }
}
