//! Tests conditions on the effects of real plans, and rules about a workload for its pods.

use super::case::{Case, PEOPLE, allowing_all_after, example};
use crate::environment::{CATALOGUE, Environment, load_runbooks};
use crate::runbook::write::{at, call, runbook, set, step, value};
use actions::policy::Policy;
use model::{Decision, Plan, Target, examples};

/// Rules for break-glass apply to every action, also to a runbook that the policy does not know.
fn case(plan: &Plan) -> Case {
    let mut case = Case::new("console:ann", &plan.action).break_glass().why("test");
    case.ask.target = Target { uid: None, ..plan.target.clone() };
    Case { plan: examples::masked_plan(plan).plan, ..case }
}

fn refusing(condition: &str) -> Policy {
    allowing_all_after(&format!(
        "[[rule]]\nname = 'no'\naction = 'break-glass'\ndecide = 'refuse'\nwhen = '{condition}'\n\
         [[rule]]\nname = 'yes'\naction = 'break-glass'\ndecide = 'allow'"
    ))
}

fn matches(condition: &str, plan: &Plan) -> bool {
    let explained = case(plan).explained(&refusing(condition));
    assert!(!explained.trace.join("\n").contains("cannot be evaluated"), "{explained:?}");
    matches!(explained.decision, Decision::Refuse { .. })
}

#[tokio::test]
async fn a_rule_against_zero_replicas_stops_every_command_that_sets_them() {
    let environment = Environment::shop().await;
    for replicas in [0, 1] {
        let mut checkout = cluster::objects::configured(&environment.object("Deployment", "checkout"));
        checkout["spec"]["replicas"] = replicas.into();
        let name = format!("set-{replicas}");
        load_runbooks(vec![
            runbook(&name, "Deployment", vec![set("it.spec.replicas", value(replicas))])
                .load(capacity::BUILT_IN),
        ]);
        let plans = [
            environment.plan(&format!("scale deploy/checkout {replicas}")).await,
            environment.plan_file("apply shop", &checkout.to_string()).await,
            environment.plan(&format!("{name} deploy/checkout")).await,
        ]
        .map(Result::unwrap);
        for plan in &plans {
            assert_eq!(matches("effects.exists(e, e.replicas == 0)", plan), replicas == 0, "{}", plan.action);
        }
        let mut apply = case(&plans[1]).production();
        apply.ask.break_glass = false;
        assert_eq!(apply.short(&example()) == "refuse by nobody scales production to zero", replicas == 0);
    }
}

#[tokio::test]
async fn conditions_see_fields_images_evictions_and_commands() {
    let environment = Environment::shop().await;
    let pod = call("object", [value("Pod"), value("db-0")]);
    load_runbooks(vec![
        runbook("sync-db", "StatefulSet", vec![step("exec", [pod, value(serde_json::json!(["sync"]))])])
            .load(capacity::BUILT_IN),
        runbook("drop-it", "StatefulSet", vec![step("delete", [at("it")])]).load(capacity::BUILT_IN),
    ]);
    let node = environment.object("Pod", "db-0")["spec"]["nodeName"].as_str().unwrap().to_string();
    let conditions = [
        r#"e.images.exists(image, image.startsWith("other.example/"))"#,
        r#""spec.replicas" in e.fields && e.replicas > 3"#,
        r#"e.verb == "evict" && e.workload == "db""#,
        r#"e.verb == "exec" && e.workload == "db""#,
        r#"e.verb == "delete" && e.kind == "StatefulSet""#,
    ];
    let lines = [
        "set-image sts/db db=other.example/db:17",
        "scale deploy/checkout 4",
        &format!("drain node/{node} --force"),
        "sync-db sts/db",
        "drop-it sts/db",
    ];
    for (own, line) in lines.into_iter().enumerate() {
        let plan = environment.plan(line).await.unwrap();
        for (index, condition) in conditions.into_iter().enumerate() {
            assert_eq!(
                matches(&format!("effects.exists(e, {condition})"), &plan),
                index == own,
                "{line}: {condition}"
            );
        }
    }
}

#[tokio::test]
async fn a_rule_about_a_workload_covers_its_pods() {
    let environment = Environment::shop().await;
    let pod = environment.pods("checkout").await.remove(0);
    let plan = environment.plan(&format!("delete-pod pod/{pod}")).await.unwrap();
    for (condition, expected) in [
        (r#"target.kind == "Deployment" && target.name == "checkout""#, true),
        (r#"target.name == "db""#, false),
        (r#"target.name != "checkout""#, false),
        (r#"target.name != "db""#, true),
        (r#"target.kind == "Pod""#, true),
        (r#"target.kind != "Pod""#, false),
        (r#"target.name.startsWith("checkout-")"#, true),
        (r#"!target.name.startsWith("checkout-")"#, false),
    ] {
        assert_eq!(matches(condition, &plan), expected, "{condition}");
        let is_refused_early = case(&plan).refused_with_every_plan(&refusing(condition)).is_some();
        assert!(expected || !is_refused_early, "only the plan has the workload: {condition}");
    }
}

#[test]
fn a_condition_on_effects_that_could_never_match_is_refused() {
    let is_valid = |condition: &str| {
        let rule =
            format!("{PEOPLE}\n[[rule]]\nname = 'a'\naction = '*'\ndecide = 'refuse'\nwhen = '{condition}'");
        Policy::parse("test.toml", &rule, &*CATALOGUE).is_ok()
    };
    assert!(is_valid(r#"effects.all(e, e.verb in ["create", "change"] && e.images.all(i, i != e.name))"#));
    for wrong in [
        "e.replcas == 0",
        r#"e.replicas == "0""#,
        r#"e.verb == "remove""#,
        r#"e.kind == "deployment""#,
        "has(e.replicas)",
        "effects.exists(f, f.name == e.name)",
        "e.images.exists(i, e.fields.exists(f, f == i))",
    ] {
        assert!(!is_valid(&format!("effects.exists(e, {wrong})")), "{wrong}");
    }
}

#[tokio::test]
async fn rules_for_scale_and_for_an_autoscaler_restrict_hpa_set() {
    let environment = Environment::shop().await;
    let plan = environment.plan("hpa set deploy/web --min 1 --max 60").await.unwrap();
    let mut case = case(&plan).params(plan.parameters.clone());
    case.ask.break_glass = false;
    let refuse = |action: &str, when: &str| {
        format!("[[rule]]\nname = 'no'\naction = '{action}'\ndecide = 'refuse'\nwhen = '{when}'\n")
    };
    let allow =
        |action: &str, when: &str| refuse(action, when).replace("'no'", "'yes'").replace("refuse", "allow");
    let (any, of_web) = (r#"target.namespace == "shop""#, r#"target.kind == "Deployment""#);
    for (rules, expected) in [
        (refuse("scale", "params.replicas > 50"), "refuse by no"),
        (refuse("scale", "params.replicas < 2"), "refuse by no"),
        (refuse("scale", "params.replicas > 60"), "allow by all"),
        (refuse("*", r#"target.kind == "HorizontalPodAutoscaler""#), "refuse by no"),
        (refuse("*", r#"target.kind != "Deployment""#), "allow by all"),
        (allow("hpa", of_web) + &refuse("*", any), "allow by yes"),
        (allow("scale", any) + &refuse("hpa", any), "refuse by no"),
    ] {
        assert_eq!(case.short(&allowing_all_after(&rules)), expected, "{rules}");
    }
}
