//! Tests the policy's decisions about changes.

use super::case::{Case, allowing_all_after, example, policy, refusal, restart_by};
use actions::policy::DEFAULT_RULE;
use ledger::Activity;
use model::Target;

/// Returns the rule `approval`, which asks the group sre about every change.
fn approval_rule(votes: u32) -> String {
    format!(r#"{{ name = "approval", action = "*", decide = "approve", votes = {votes}, from = ["sre"] }}"#)
}

#[test]
fn a_rule_can_demand_a_ticket() {
    let policy = allowing_all_after(
        r#"
        [[rule]]
        name = "ticket"
        action = "*"
        when = '!ticket.matches("^OPS-[0-9]+$")'
        decide = "refuse"
        "#,
    );
    let mut case = restart_by("ann");
    assert!(case.refused_with_every_plan(&policy).is_some());
    for (ticket, decision) in [("later", "refuse by ticket"), ("OPS-17", "allow by all")] {
        case.ask.ticket = Some(ticket.into());
        assert_eq!(case.short(&policy), decision);
    }
}

#[test]
fn before_planning_only_requests_are_refused_that_no_plan_could_save() {
    let policy = policy(
        r#"
        freeze = [{ name = "noon", from = "0 0 12 * * *", lasts = "1h", except = ["scale"] }]
        cap = [{ name = "few", each = "person", per_hour = 5 }]
        rule = [
            { name = "nothing large", action = "*", decide = "refuse", when = 'plan.pods > 50' },
            { name = "leads may, with a reason", action = "*", decide = "allow", needs_why = true,
              when = '"leads" in actor.groups && plan.risk != "high"' },
            { name = "nobody in kube-system", action = "*", decide = "refuse",
              when = 'target.namespace == "kube-system"', message = "Ask the platform team." },
            { name = "sre restart", action = "restart", decide = "allow", when = '"sre" in actor.groups' },
        ]
        "#,
    );
    let scale_by_lead = || Case::new("console:eve", "scale");
    let mut dry_run = scale_by_lead();
    dry_run.ask.dry_run = true;
    let noon = "2026-11-18T12:30:00Z";
    let busy = Activity { person_last_hour: 5, ..Activity::default() };
    for (case, expected) in [
        (restart_by("ann"), None),
        (restart_by("ann").namespace("kube-system"), Some("nobody in kube-system")),
        (restart_by("ann").at(noon), Some("freeze noon")),
        (restart_by("ann").activity(busy), Some("cap few")),
        (restart_by("ann").break_glass(), Some("break-glass")),
        (Case::new("console:ann", "scale"), Some("default")),
        (scale_by_lead(), Some("leads may, with a reason")),
        (scale_by_lead().why("sale"), None),
        (scale_by_lead().why("sale").namespace("kube-system"), None),
        (scale_by_lead().why("sale").at(noon), None),
        (dry_run, None),
    ] {
        let refusing_rule = case.refused_with_every_plan(&policy).map(refusal).map(|(rule, _)| rule);
        assert_eq!(refusing_rule.as_deref(), expected, "{:?}", case.ask);
    }
}

#[test]
fn an_explanation_lists_every_evaluated_freeze_cap_and_rule() {
    let case = restart_by("joe").production();
    insta::assert_debug_snapshot!(case.explained(&example()));
}

#[test]
fn without_a_matching_rule_a_request_is_refused_with_a_hint() {
    let (rule, reason) = refusal(restart_by("ann").explained(&policy("")));
    assert_eq!(rule, DEFAULT_RULE);
    assert!(reason.contains("action = \"restart\""), "{reason}");
}

#[test]
fn a_request_that_nobody_could_approve_is_refused() {
    let needing = |votes: u32| policy(&format!("rule = [{}]", approval_rule(votes)));
    assert_eq!(restart_by("eve").short(&needing(2)), "2 of sre by approval");
    assert_eq!(restart_by("ann").short(&needing(2)), "refuse by approval", "only bob could approve");
    assert_eq!(restart_by("ann").short(&needing(1)), "1 of sre by approval");
}

#[test]
fn a_plan_that_needs_a_person_is_not_allowed_without_approval() {
    let allow = r#"{ name = "all", action = "*", when = 'plan.pods >= 0', decide = "allow" }"#;
    let only_allow = policy(&format!("rule = [{allow}]"));
    let allow_then_approve = policy(&format!("rule = [{allow}, {}]", approval_rule(1)));
    let mut case = Case::new("api:ci", "rollback");
    assert_eq!(case.short(&allow_then_approve), "allow by all");

    case.plan.blast.approval_reason = Some(model::Danger::Stated("revision 2 was rolled back".into()));
    assert_eq!(case.short(&allow_then_approve), "1 of sre by approval");
    let (rule, reason) = refusal(case.explained(&only_allow));
    assert_eq!(rule, DEFAULT_RULE);
    assert!(reason.contains("revision 2 was rolled back"), "{reason}");
    assert!(reason.ends_with("and decide = \"approve\" to the policy file."), "{reason}");
}

#[test]
fn the_strictest_decision_about_an_object_of_a_file_counts() {
    let policy = policy(
        r#"rule = [
            { name = "no roles", action = "apply", when = 'target.kind == "ClusterRole"', decide = "refuse" },
            { name = "shop", action = "apply", when = 'target.namespace == "shop"', decide = "allow" },
            { name = "payroll", action = "apply", when = 'target.namespace == "payroll"',
              decide = "approve", from = ["sre"] },
            { name = "data", action = "apply", when = 'target.namespace == "data"',
              decide = "approve", from = ["leads"] },
        ]"#,
    );
    let [shop, payroll, data] = ["shop", "payroll", "data"].map(|namespace| ("Service", Some(namespace)));
    let decision_on =
        |objects: &[(&str, Option<&str>)]| Case::new("console:ann", "apply").creates(objects).short(&policy);
    assert_eq!(decision_on(&[shop, shop]), "allow by shop");
    assert_eq!(decision_on(&[shop, payroll]), "1 of sre by payroll");
    assert_eq!(decision_on(&[payroll, shop, ("ClusterRole", None)]), "refuse by no roles");
    assert_eq!(decision_on(&[payroll, data]), "refuse by payroll and data");
}

#[test]
fn the_policy_decides_about_objects_that_a_runbook_changes_outside_the_namespace_of_its_target() {
    // The catalogue has no runbooks here, and only rules for break-glass apply to unknown actions.
    let policy = policy(
        r#"rule = [
            { name = "closed", action = "break-glass", decide = "refuse",
              when = 'target.namespace == "vault" || target.name == "a"' },
            { name = "all", action = "break-glass", decide = "allow" },
        ]"#,
    );
    // Each step creates an object named `a`, so the rule refuses every object that it sees.
    let decision_on = |action: &str, target: &Target, object: (&str, Option<&str>)| {
        let mut case = Case::new("console:ann", action).break_glass().why("outage").creates(&[object]);
        case.plan.flow.policy_per_object = false;
        (case.ask.target, case.plan.target) = (target.clone(), target.clone());
        case.short(&policy)
    };
    let node = Target::new("lab", None, "Node", "n1");
    let shop = Target::new("lab", None, "Namespace", "shop");
    let web = Target::new("lab", Some("shop"), "Deployment", "web");
    let hidden = Target::new("lab", Some("vault"), "Deployment", "web");
    for (target, object, expected) in [
        (&node, ("Job", Some("kube-system")), "refuse by closed"),
        (&node, ("Namespace", None), "refuse by closed"),
        (&node, ("NodeClaim", None), "allow by all"),
        (&web, ("Job", Some("data")), "refuse by closed"),
        (&web, ("ClusterRole", None), "refuse by closed"),
        (&web, ("Job", Some("shop")), "allow by all"),
        (&shop, ("Node", None), "refuse by closed"),
        (&shop, ("Job", Some("shop")), "allow by all"),
        (&hidden, ("Job", Some("vault")), "refuse by closed"),
    ] {
        assert_eq!(decision_on("a-runbook", target, object), expected, "{target:?}, {object:?}");
    }
    assert_eq!(decision_on("drill", &shop, ("ValidatingWebhookConfiguration", None)), "allow by all");
}

#[test]
fn a_custom_resource_named_namespace_does_not_escape_the_rules_of_its_namespace() {
    let policy = allowing_all_after(
        r#"
        [[rule]]
        name = "vault"
        action = "*"
        when = 'target.namespace == "vault"'
        decide = "refuse"
        "#,
    );
    for (namespace, is_refused) in [(None, false), (Some("vault"), true)] {
        let mut case = Case::new("console:ann", "apply");
        case.ask.target = Target::new("lab", namespace, "Namespace", "bus");
        let decision = case.short(&policy);
        assert_eq!(decision.starts_with("refuse"), is_refused, "{decision}");
    }
}
