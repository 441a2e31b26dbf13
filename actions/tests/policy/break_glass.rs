//! Tests the rules for break-glass, and the refusals that suggest it.

use super::case::{Case, policy};
use ledger::Decision;

#[test]
fn break_glass_requests_and_other_requests_have_separate_rules() {
    let rules = r#"
        [[rule]]
        name = "all"
        action = "*"
        decide = "allow"
    "#;
    let found = Case::new("console:ann", "restart").break_glass().why("x").short(&policy(rules));
    assert_eq!(found, "refuse by default");
    let rules = rules.replace('*', "break-glass");
    assert_eq!(Case::new("console:ann", "restart").short(&policy(&rules)), "refuse by default");
    let found = Case::new("console:ann", "restart").break_glass().why("x").short(&policy(&rules));
    assert_eq!(found, "allow by all");
}

#[test]
fn a_refusal_names_break_glass_only_if_the_policy_accepts_it() {
    let policy = policy(
        r#"
        [[freeze]]
        name = "noon"
        from = "0 0 12 * * *"
        lasts = "1h"
        except = ["break-glass"]

        [[freeze]]
        name = "evening"
        from = "0 0 20 * * *"
        lasts = "1h"

        [[rule]]
        name = "two"
        action = "*"
        decide = "approve"
        votes = 2
        from = ["sre"]

        [[rule]]
        name = "on call"
        action = "break-glass"
        when = '"oncall" in actor.groups && action != "scale"'
        decide = "allow"
        "#,
    );
    let (noon, evening) = ("2026-11-18T12:10:00Z", "2026-11-18T20:10:00Z");
    let (ann, bob) = (Case::new("console:ann", "restart"), Case::new("console:bob", "restart"));
    for (case, is_named) in [
        (ann.clone(), true),
        (ann.clone().at(noon), true),
        (ann.clone().at(evening), false),
        (ann.starts("2026-11-19T02:00:00Z"), false),
        (Case::new("console:ann", "scale"), false),
        (bob.clone(), false),
        (bob.at(noon), false),
    ] {
        for explained in [case.refused_with_every_plan(&policy).unwrap(), case.explained(&policy)] {
            let Decision::Refuse { reason, .. } = explained.decision else { panic!("{explained:?}") };
            assert_eq!(reason.contains("break-glass"), is_named, "{reason}");
            let command = "type `break-glass restart deploy/checkout --why \"...\"`.";
            assert_eq!(reason.ends_with(command), is_named, "{reason}");
        }
    }
    // The refusal suggests no `break-glass` command if that command would make a different change
    // or lack a reason.
    for (action, rest) in
        [("apply", ""), ("restart", "-- x"), ("restart", "--ticket `a`"), ("restart", "--why .")]
    {
        let mut case = Case::new("console:ann", action);
        case.ask.line = format!("{action} deploy/checkout {rest}");
        let Decision::Refuse { reason, .. } = case.explained(&policy).decision else { panic!("{rest}") };
        assert!(reason.contains("put `break-glass` before") && !reason.contains("deploy/"), "{reason}");
        assert_eq!(reason.contains("the same file"), action == "apply", "{reason}");
    }
}

#[test]
fn a_rule_that_is_named_like_a_freeze_does_not_offer_break_glass() {
    let policy = policy(
        "[[rule]]\nname = \"freeze dryer\"\naction = \"restart\"\ndecide = \"refuse\"\n\
         [[rule]]\nname = \"emergency\"\naction = \"break-glass\"\ndecide = \"allow\"",
    );
    let decision = Case::new("console:ann", "restart").explained(&policy).decision;
    let reason = "The rule \"freeze dryer\" refuses this.".into();
    assert_eq!(decision, Decision::refuse("freeze dryer".into(), reason));
}
