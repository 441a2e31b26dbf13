//! Tests the policy's decisions about changes.

use super::case::{Case, example, policy};
use ledger::{Activity, Decision, RequestId, Risk};
use serde_json::json;

#[test]
fn the_example_policy_decides_as_its_rule_names_say() {
    let policy = example();
    let busy = Activity { target_busy: Some(RequestId::new()), ..Activity::default() };
    let friday_night = "2026-11-20T20:00:00Z";
    let cases = [
        (Case::new("console:joe", "restart"), "allow by changes outside production need no approval"),
        (
            Case::new("console:joe", "restart").production(),
            "1 of sre/leads by other changes in production need one approval",
        ),
        (Case::new("console:joe", "restart").activity(busy), "refuse by one change at a time per workload"),
        (
            Case::new("console:ann", "scale").production().risk(Risk::Low).params(json!({ "replicas": 6 })),
            "allow by people on call can add replicas in production",
        ),
        (
            Case::new("console:joe", "scale").production().risk(Risk::Low).params(json!({ "replicas": 6 })),
            "1 of sre/leads by other changes in production need one approval",
        ),
        (
            Case::new("console:ann", "scale").production().risk(Risk::High).params(json!({ "replicas": 0 })),
            "refuse by nobody scales production to zero",
        ),
        (
            Case::new("console:ann", "scale").risk(Risk::High).params(json!({ "replicas": 0 })),
            "allow by changes outside production need no approval",
        ),
        (
            Case::new("console:ann", "set-image").production().risk(Risk::High),
            "refuse by risky changes in production need two approvals",
        ),
        (
            Case::new("console:ann", "set-image").production().risk(Risk::High).why("fix"),
            "2 of sre/leads by risky changes in production need two approvals",
        ),
        (
            Case::new("api:pipeline", "set-image").risk(Risk::High),
            "allow by the pipeline can set images outside production",
        ),
        (
            Case::new("api:pipeline", "set-image").production(),
            "refuse by the pipeline can change nothing else",
        ),
        (Case::new("console:ann", "restart").production().at(friday_night), "refuse by freeze weekend"),
        (
            Case::new("console:ann", "restart").at(friday_night),
            "allow by changes outside production need no approval",
        ),
        (Case::new("console:ann", "restart").production().break_glass(), "refuse by break-glass"),
        (Case::new("console:ann", "restart").production().break_glass().why("  "), "refuse by break-glass"),
        (Case::new("console:ann", "restart").production().break_glass().why("..."), "refuse by break-glass"),
        (
            Case::new("console:ann", "restart").production().break_glass().why("outage").at(friday_night),
            "allow by people on call can use break-glass",
        ),
        (Case::new("console:joe", "restart").break_glass().why("outage"), "refuse by default"),
        (
            Case::new("console:ann", "scale")
                .production()
                .params(json!({ "replicas": 9 }))
                .at("2026-12-24T12:00:00Z"),
            "1 of sre/leads by other changes in production need one approval",
        ),
        (
            Case::new("console:ann", "restart").production().at("2026-12-24T12:00:00Z"),
            "refuse by freeze end of 2026",
        ),
    ];
    for (case, expected) in cases {
        let explained = case.explained(&policy);
        assert_eq!(case.short(&policy), expected, "{} {:#?}", case.ask.line, explained);
    }
}

#[test]
fn a_rule_can_demand_a_ticket() {
    let policy = policy(
        r#"
        [[rule]]
        name = "ticket"
        action = "*"
        when = '!ticket.matches("^OPS-[0-9]+$")'
        decide = "refuse"

        [[rule]]
        name = "rest"
        action = "*"
        decide = "allow"
        "#,
    );
    let mut case = Case::new("console:ann", "restart");
    assert!(case.refused_with_every_plan(&policy).is_some());
    for (ticket, decision) in [("later", "refuse by ticket"), ("OPS-17", "allow by rest")] {
        case.ask.ticket = Some(ticket.into());
        assert_eq!(case.short(&policy), decision);
    }
}

#[test]
fn before_planning_only_requests_are_refused_that_no_plan_could_save() {
    let policy = policy(
        r#"
        [[freeze]]
        name = "noon"
        from = "0 0 12 * * *"
        lasts = "1h"
        except = ["scale"]

        [[cap]]
        name = "few"
        each = "person"
        per_hour = 5

        [[rule]]
        name = "nothing large"
        action = "*"
        when = 'plan.pods > 50'
        decide = "refuse"

        [[rule]]
        name = "leads may, with a reason"
        action = "*"
        when = '"leads" in actor.groups && plan.risk != "high"'
        decide = "allow"
        needs_why = true

        [[rule]]
        name = "nobody in kube-system"
        action = "*"
        when = 'target.namespace == "kube-system"'
        decide = "refuse"
        message = "Ask the platform team."

        [[rule]]
        name = "sre restart"
        action = "restart"
        when = '"sre" in actor.groups'
        decide = "allow"
        "#,
    );
    let refusing_rule = |case: Case| {
        case.refused_with_every_plan(&policy).map(|explained| match explained.decision {
            Decision::Refuse { rule, .. } => rule,
            other => panic!("{other:?}"),
        })
    };
    let in_kube_system = |mut case: Case| {
        case.ask.target.namespace = Some("kube-system".to_string());
        case
    };
    let mut dry_run = Case::new("console:eve", "scale");
    dry_run.ask.dry_run = true;
    let noon = "2026-11-18T12:30:00Z";
    let busy = Activity { person_last_hour: 5, ..Activity::default() };
    for (case, expected) in [
        (Case::new("console:ann", "restart"), None),
        (in_kube_system(Case::new("console:ann", "restart")), Some("nobody in kube-system")),
        (Case::new("console:ann", "scale"), Some("default")),
        (Case::new("console:eve", "scale"), Some("default")),
        (Case::new("console:eve", "scale").why("sale"), None),
        (dry_run, None),
        (in_kube_system(Case::new("console:eve", "scale").why("sale")), None),
        (Case::new("console:ann", "restart").at(noon), Some("freeze noon")),
        (Case::new("console:eve", "scale").why("sale").at(noon), None),
        (Case::new("console:ann", "restart").activity(busy), Some("cap few")),
        (Case::new("console:ann", "restart").break_glass(), Some("break-glass")),
    ] {
        let line = format!("{:?} {}", case.actor, case.ask.line);
        assert_eq!(refusing_rule(case).as_deref(), expected, "{line}");
    }
}

#[test]
fn an_explanation_lists_every_evaluated_freeze_cap_and_rule() {
    let case = Case::new("console:joe", "restart").production();
    insta::assert_debug_snapshot!(case.explained(&example()));
}

#[test]
fn without_a_matching_rule_a_request_is_refused_with_a_hint() {
    let explained = Case::new("console:ann", "restart").explained(&policy(""));
    let Decision::Refuse { rule, reason, .. } = explained.decision else { panic!("{explained:?}") };
    assert_eq!(rule, actions::policy::DEFAULT_RULE);
    assert!(reason.contains("action = \"restart\""), "{reason}");
}

#[test]
fn a_request_that_nobody_could_approve_is_refused() {
    let rule = |votes: u32| {
        format!(
            "[[rule]]\nname = \"r\"\naction = \"*\"\ndecide = \"approve\"\nvotes = {votes}\nfrom = [\"sre\"]"
        )
    };
    assert_eq!(Case::new("console:eve", "restart").short(&policy(&rule(2))), "2 of sre by r");
    assert_eq!(Case::new("console:ann", "restart").short(&policy(&rule(2))), "refuse by r");
    assert_eq!(Case::new("console:ann", "restart").short(&policy(&rule(1))), "1 of sre by r");
}

#[test]
fn a_plan_that_needs_a_person_is_not_allowed_without_approval() {
    let allow = "[[rule]]\nname = \"all\"\naction = \"*\"\nwhen = 'plan.pods >= 0'\ndecide = \"allow\"\n";
    let approve =
        "[[rule]]\nname = \"r\"\naction = \"*\"\ndecide = \"approve\"\nvotes = 1\nfrom = [\"sre\"]\n";
    let both = policy(&format!("{allow}{approve}"));
    let mut case = Case::new("api:ci", "rollback");
    assert_eq!(case.short(&both), "allow by all");
    case.plan.blast.approval_reason = Some("revision 2 was rolled back".to_string());
    assert_eq!(case.short(&both), "1 of sre by r");
    let explained = case.explained(&policy(allow));
    let Decision::Refuse { rule, reason, .. } = explained.decision else { panic!("{explained:?}") };
    assert_eq!(rule, actions::policy::DEFAULT_RULE);
    assert!(reason.contains("revision 2 was rolled back"), "{reason}");
    // The change needs a person's approval, so the refusal suggests a rule with `approve` and not
    // `allow`.
    assert!(reason.ends_with("and decide = \"approve\" to the policy file."), "{reason}");
}

#[test]
fn the_strictest_decision_about_an_object_of_a_file_counts() {
    let rule = |name: &str, when: &str, then: &str| {
        format!("[[rule]]\nname = \"{name}\"\naction = \"apply\"\nwhen = 'target.{when}'\ndecide = {then}\n")
    };
    let rules = [
        rule("no roles", "kind == \"ClusterRole\"", "\"refuse\""),
        rule("shop", "namespace == \"shop\"", "\"allow\""),
        rule("payroll", "namespace == \"payroll\"", "\"approve\"\nfrom = [\"sre\"]"),
        rule("data", "namespace == \"data\"", "\"approve\"\nfrom = [\"leads\"]"),
    ];
    let policy = policy(&rules.concat());
    let decided = |objects: &[(&str, Option<&str>)]| {
        let mut case = Case::new("console:ann", "apply");
        let step = |(kind, namespace): &(&str, Option<&str>)| {
            let object =
                json!({"api_version": "v1", "kind": kind, "namespace": namespace, "name": "a", "uid": null});
            serde_json::from_value(json!({"do": "create", "object": object, "body": {}})).unwrap()
        };
        case.plan.steps = objects.iter().map(step).collect();
        case.plan.flow.policy_per_object = true;
        case.short(&policy)
    };
    let (shop, payroll, data) =
        (("Service", Some("shop")), ("Service", Some("payroll")), ("Service", Some("data")));
    assert_eq!(decided(&[shop, shop]), "allow by shop");
    assert_eq!(decided(&[shop, payroll]), "1 of sre by payroll");
    assert_eq!(decided(&[payroll, shop, ("ClusterRole", None)]), "refuse by no roles");
    assert_eq!(decided(&[payroll, data]), "refuse by payroll and data");
}

#[test]
fn conditions_get_the_result_of_a_relative_scale() {
    let scale = |by: i32| {
        let parameters = json!({ "replicas": format!("{by:+}") });
        let mut case = Case::new("console:ann", "scale").production().risk(Risk::High).params(parameters);
        (case.plan.blast.total_pods, case.plan.blast.pods) = (3, by.unsigned_abs());
        assert!(case.refused_with_every_plan(&example()).is_none(), "only the plan has the result");
        case.short(&example())
    };
    let refusal = "refuse by nobody scales production to zero";
    assert_eq!([-3, -2, 3].map(|by| scale(by) == refusal), [true, false, false]);
}

#[test]
fn a_custom_resource_named_namespace_does_not_escape_the_rules_of_its_namespace() {
    let policy = policy(
        "[[rule]]\nname = \"vault\"\naction = \"*\"\ndecide = \"refuse\"\nwhen = 'target.namespace == \"vault\"'\n\
         [[rule]]\nname = \"rest\"\naction = \"*\"\ndecide = \"allow\"",
    );
    for (namespace, is_refused) in [(None, false), (Some("vault"), true)] {
        let mut case = Case::new("console:ann", "apply");
        case.ask.target = ledger::Target::new("lab", namespace, "Namespace", "bus");
        assert_eq!(case.short(&policy).starts_with("refuse"), is_refused, "{}", case.short(&policy));
    }
}
