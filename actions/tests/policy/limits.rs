//! Tests how freezes and caps apply to changes.

use super::case::{Case, policy};
use actions::policy::PolicyHandle;
use jiff::SignedDuration;
use ledger::incident::{Matcher, Silence};
use ledger::{Activity, Decision, Risk};
use serde_json::json;
use uuid::Uuid;

#[test]
fn freezes_and_conditions_on_the_time_apply_to_the_planned_start() {
    let policy = policy(
        r#"
        [[freeze]]
        name = "noon"
        from = "0 0 12 * * *"
        lasts = "1h"

        [[cap]]
        name = "one at a time"
        each = "cluster"
        at_once = 1

        [[rule]]
        name = "at night"
        action = "*"
        when = 'time.hour < 6'
        decide = "allow"

        [[rule]]
        name = "by day"
        action = "*"
        decide = "approve"
        from = ["leads"]
        "#,
    );
    let (noon, night) = ("2026-11-18T12:10:00Z", "2026-11-19T02:00:00Z");
    let case = Case::new("console:ann", "restart").at(noon);
    assert_eq!(case.short(&policy), "refuse by freeze noon");
    let busy = Activity { cluster_running: 1, ..Activity::default() };
    let later = case.clone().starts(night).activity(busy);
    assert_eq!((later.short(&policy).as_str(), later.frozen_start(&policy)), ("allow by at night", None));

    let frozen = case.at(night).starts("2026-11-19T12:30:00Z");
    assert_eq!(frozen.short(&policy), "1 of leads by by day");
    let warning = frozen.frozen_start(&policy).unwrap();
    assert!(warning.contains("the freeze \"noon\" covers the planned start"), "{warning}");
    let late = frozen.starts("2026-11-19T12:50:00Z").frozen_start(&policy).unwrap();
    assert!(warning.starts_with("nothing will run") && late.contains("will start late"), "{late}");
}

#[test]
fn risky_changes_can_wait_for_maintenance() {
    let text = r#"
        [[freeze]]
        name = "announce it"
        when = 'plan.risk == "high" && !maintenance'

        [[rule]]
        name = "all"
        action = "*"
        decide = "allow"
        "#;
    let policy = PolicyHandle::fixed(policy(text));
    let risky = Case::new("console:ann", "restart").risk(Risk::High);
    assert_eq!(risky.short(&policy.current()), "refuse by freeze announce it", "nothing is known yet");
    let (from, hour) = ("2026-11-18T20:00:00Z".parse().unwrap(), SignedDuration::from_hours(1));
    let matcher = Matcher { cluster: Some("lab".into()), ..Matcher::default() };
    let maintenance = Silence::new(Uuid::from_u128(1), matcher, from, hour, "ann", "upgrade").unwrap();
    policy.set_maintenance(&[maintenance]);
    let policy = policy.current();
    assert_eq!(Case::new("console:ann", "restart").short(&policy), "allow by all");
    let Decision::Refuse { reason, .. } = risky.explained(&policy).decision else { panic!("not refused") };
    assert!(reason.contains("until maintenance begins there"), "{reason}");
    let planned = risky.clone().starts("2026-11-18T20:30:00Z");
    assert_eq!((planned.short(&policy).as_str(), planned.frozen_start(&policy)), ("allow by all", None));
    let late = risky.clone().starts("2026-11-18T21:00:00Z").frozen_start(&policy).unwrap();
    assert!(late.starts_with("nothing will run"), "{late}");
    assert_eq!(risky.at("2026-11-18T20:10:00Z").short(&policy), "allow by all");
}

#[test]
fn caps_count_by_person_action_and_cluster_in_an_hour_and_at_once() {
    let activity_with_two = |field: &str| {
        let mut activity = Activity::default();
        let count = match field {
            "person hour" => &mut activity.person_last_hour,
            "action hour" => &mut activity.action_last_hour,
            "cluster hour" => &mut activity.cluster_last_hour,
            "person once" => &mut activity.person_running,
            "action once" => &mut activity.action_running,
            _ => &mut activity.cluster_running,
        };
        *count = 2;
        activity
    };
    for each in ["person", "action", "cluster"] {
        for (key, span) in [("per_hour", "hour"), ("at_once", "once")] {
            let policy = policy(&format!(
                "[[cap]]\nname = \"c\"\neach = \"{each}\"\n{key} = 2\n[[rule]]\nname = \"all\"\naction = \"*\"\ndecide = \"allow\""
            ));
            for field in
                ["person hour", "action hour", "cluster hour", "person once", "action once", "cluster once"]
            {
                let expected =
                    if field == format!("{each} {span}") { "refuse by cap c" } else { "allow by all" };
                assert_eq!(
                    Case::new("console:ann", "restart").activity(activity_with_two(field)).short(&policy),
                    expected,
                    "{each} {key} {field}"
                );
            }
        }
    }
}

#[test]
fn caps_and_freezes_apply_to_the_target_and_to_each_object_of_a_plan() {
    let cap = |name: &str| {
        format!(
            "[[cap]]\nname = \"{name}\"\neach = \"cluster\"\nat_once = 1\nwhen = 'target.namespace == \"{name}\"'\n"
        )
    };
    let rule = "[[rule]]\nname = \"all\"\naction = \"*\"\ndecide = \"allow\"\n";
    let policy = policy(&format!("{}{rule}", ["shop", "payroll", "data"].map(cap).concat()));
    let mut case = Case::new("console:ann", "apply");
    let object =
        json!({"api_version": "v1", "kind": "Service", "namespace": "payroll", "name": "a", "uid": null});
    case.plan.steps =
        vec![serde_json::from_value(json!({"do": "create", "object": object, "body": {}})).unwrap()];
    case.plan.flow.policy_per_object = true;
    assert_eq!(case.concurrency_caps(&policy), ["shop", "payroll"]);

    // A freeze applies if it matches the request's target or any object in the plan.
    for namespace in ["shop", "payroll"] {
        let freeze = format!(
            "[[freeze]]\nname = \"f\"\nfrom = \"0 0 0 19 11 * 2026\"\nlasts = \"24h\"\n\
             when = 'target.namespace == \"{namespace}\"'\n{rule}"
        );
        let (frozen, case) = (super::case::policy(&freeze), case.clone().starts("2026-11-19T12:00:00Z"));
        assert!(case.frozen_start(&frozen).is_some(), "{namespace}");
    }
}
