//! Tests the undo of requests that have ended, which is a new request.

use crate::environment::load_runbooks;
use crate::runbook::write::{runbook, set, value};
use crate::runner::changes::apply::{data, settings};
use crate::runner::environment::{Environment, NAMESPACE, deployment};
use crate::runner::releases::release::{Helm, WORKLOAD};
use actions::catalogue::undo_parameters;
use engine::gate::{Explanation, Rejection, SubmitOutcome};
use jiff::Timestamp;
use ledger::RequestOrigin;
use model::{Ask, Danger, Decision, Request, RequestId, RequestState, examples};
use serde_json::{Value, json};

async fn done(env: &Environment, line: &str) -> RequestId {
    let id = env.ask(line).await;
    env.ends(id, RequestState::Succeeded).await;
    id
}

async fn ask_to_undo(env: &Environment, person: &str, id: RequestId) -> Result<Request, Rejection> {
    let parameters = undo_parameters(&env.view(id).await.request);
    ask_with(env, person, id, parameters).await
}

async fn ask_with(
    env: &Environment,
    person: &str,
    id: RequestId,
    parameters: Value,
) -> Result<Request, Rejection> {
    let (key, target) = (RequestId::new().to_string(), env.view(id).await.request.ask.target);
    let ask = Ask { parameters, ..Ask::new(key, examples::actor(person), "undo", target) };
    match env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an answer") {
        SubmitOutcome::Request { request, .. } => Ok(*request),
        SubmitOutcome::Rejected(rejection) => Err(rejection),
    }
}

async fn undo(env: &Environment, id: RequestId) -> RequestId {
    let undo = ask_to_undo(env, "ann", id).await.expect("a request").id;
    env.ends(undo, RequestState::Succeeded).await;
    undo
}

#[tokio::test]
async fn the_undo_of_a_runbook_restores_its_fields_and_can_itself_be_undone() {
    let steps = vec![
        set("it.spec.template.spec.containers.app.image", value("shop/app:2")),
        set("it.spec.minReadySeconds", value(1)),
    ];
    load_runbooks(vec![runbook("tune", "Deployment", steps).load(capacity::BUILT_IN)]);
    let env = Environment::new("undo_ended_runbook").await;
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let state = || {
        (env.image("checkout"), env.get("Deployment", "checkout").unwrap()["spec"]["minReadySeconds"].take())
    };
    let before = state();
    let id = done(&env, "tune Deployment/checkout").await;
    done(&env, "scale deploy/checkout 1").await;
    let undone = undo(&env, id).await;
    assert_eq!((state(), env.replicas("checkout")), (before, 1));
    undo(&env, undone).await;
    assert_eq!(state(), ("shop/app:2".into(), json!(1)));
}

#[tokio::test]
async fn the_undo_of_a_value_replaces_the_pods_that_read_it() {
    let env = Environment::new("undo_ended_value").await;
    let (mut map, mut reader) = (settings(json!({"LEVEL": "info"})), deployment("a", 1, "shop/app:1"));
    map["metadata"]["namespace"] = NAMESPACE.into();
    reader["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"configMapRef": {"name": "settings"}}]);
    env.practice.apply(map);
    env.practice.apply(reader);
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let id = done(&env, "config-set configmap/settings LEVEL=debug").await;
    let pod = env.pod("a").await;
    undo(&env, id).await;
    env.practice.settled().await;
    assert_eq!(data(&env), Some(json!({"LEVEL": "info"})));
    assert_ne!(env.pod("a").await, pod);
}

#[tokio::test]
async fn no_undo_writes_the_placeholder_of_a_secret() {
    let env = Environment::new("undo_ended_secret").await;
    let mut map = settings(json!({"URL": "postgres://app:hunter2@db/shop"}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    env.practice.apply(map);
    let _runner = env.runner("w1").await;
    let id = done(&env, "config-set configmap/settings URL=none").await;
    assert!(matches!(ask_to_undo(&env, "ann", id).await, Err(Rejection::NoPlan(_))));
}

#[tokio::test]
async fn a_rule_for_all_actions_does_not_let_people_undo_what_they_may_not_change() {
    let rule = "[[rule]]\nname = \"bob does not scale\"\naction = \"scale\"\nwhen = 'actor.person == \"bob\"'\ndecide = \"refuse\"\n";
    let env = Environment::new("undo_ended_right").await.with_rules(rule);
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let id = done(&env, "scale deploy/checkout 1").await;
    assert!(matches!(ask_to_undo(&env, "bob", id).await, Err(Rejection::Refused(_))));
    undo(&env, id).await;
    assert_eq!(env.replicas("checkout"), 2);
}

#[tokio::test]
async fn the_undo_of_a_helm_upgrade_is_a_rollback_that_warns_of_later_revisions() {
    let Some(helm) = Helm::new("undo_ended_release").await else { return };
    let (env, chart) = (&helm.env, helm.upload("1.0.0", WORKLOAD).await);
    let _runner = env.runner("w1").await;
    done(env, &format!("helm-install web {chart}")).await;
    let id = done(env, &format!("helm-upgrade web {chart} --set replicas=2")).await;
    undo(env, id).await;
    assert_eq!(env.replicas("web"), 1);
    assert!(ask_to_undo(env, "ann", id).await.is_err(), "nothing is left to undo");

    let earlier = done(env, &format!("helm-upgrade web {chart} --set replicas=2")).await;
    done(env, &format!("helm-upgrade web {chart} --set replicas=3")).await;
    // This policy has nobody who could approve discarding the later revision.
    let refused = ask_to_undo(env, "ann", earlier).await.expect("a request");
    let blast = &refused.plan.blast;
    assert_eq!(
        (refused.state, &blast.approval_reason),
        (RequestState::Refused, &Some(Danger::UndoOverwrites))
    );
    assert!(blast.serious_warnings.contains(&Danger::UndoDiscardsRevision { revision: 5 }), "{blast:?}");
}

const ALWAYS: &str = r#"actor.person == "ann""#;

fn rule(action: &str, when: &str, decide: &str) -> String {
    format!(
        "[[rule]]\nname = '{decide} {action}'\naction = '{action}'\nwhen = '{when}'\ndecide = '{decide}'\n"
    )
}

/// Returns true if the policy, with these rules first, lets ann undo a request.
async fn may_undo(env: &Environment, id: RequestId, rules: &str) -> bool {
    env.replace_rules(rules);
    let request = env.view(id).await.request;
    let ask = Ask::new("key".into(), examples::actor("ann"), "undo", request.ask.target.clone());
    let ask = Ask { parameters: undo_parameters(&request), ..ask };
    match env.gate().explain(&ask, Timestamp::now()).await.expect("an answer") {
        Explanation::Decided(_, explained) => matches!(explained.decision, Decision::Allow { .. }),
        Explanation::Refused(_) => false,
        Explanation::NoPlan(why) => panic!("{why}"),
    }
}

#[tokio::test]
async fn the_policy_judges_an_undo_as_the_reversed_action_with_the_values_that_it_writes() {
    let env = Environment::new("undo_ended_policy").await.with_rules("");
    env.deployment("checkout", 3).await;
    let _runner = env.runner("w1").await;
    let scaled = done(&env, "scale deploy/checkout 1").await;
    let released = done(&env, "set-image deploy/checkout app=shop/app:2").await;
    let resized = done(&env, "set-resources deploy/checkout --container app --requests cpu=40m").await;
    let only = |action, when| rule(action, when, "allow") + &rule("*", ALWAYS, "refuse");
    for (id, rules, expected) in [
        (scaled, rule("scale", ALWAYS, "refuse"), false),
        (scaled, rule("*", r#"action == "scale""#, "refuse"), false),
        (scaled, rule("scale", "params.replicas > 2", "refuse"), false),
        (scaled, rule("scale", "params.replicas < 2", "refuse"), true),
        (scaled, rule("scale", "!has(params.for_s)", "refuse"), false),
        (scaled, only("scale", ALWAYS), true),
        (scaled, only("scale", "params.replicas == 1"), false),
        (released, only("scale", ALWAYS), false),
        (released, only("set-image", r#"params.images.app == "shop/app:1""#), true),
        (released, only("set-image", r#"params.images.app == "shop/app:2""#), false),
        (resized, only("set-resources", ALWAYS), true),
        (resized, only("set-resources", "!has(params.requests)"), false),
        (resized, rule("set-resources", "has(params.requests)", "refuse"), false),
    ] {
        assert_eq!(may_undo(&env, id, &rules).await, expected, "{rules}");
    }
    let as_restart = json!({"request": scaled.to_string(), "reverses": "restart"});
    assert!(matches!(ask_with(&env, "ann", scaled, as_restart).await, Err(Rejection::NotFound(_))));
}

#[tokio::test]
async fn a_cap_for_each_action_counts_an_undo_as_the_reversed_action() {
    let cap = "[[cap]]\nname = 'two'\neach = 'action'\nper_hour = 2\n";
    let env = Environment::new("undo_ended_cap").await.with_rules(cap);
    env.deployment("checkout", 2).await;
    let _runner = env.runner("w1").await;
    let undone = undo(&env, done(&env, "scale deploy/checkout 1").await).await;
    assert!(matches!(ask_to_undo(&env, "ann", undone).await, Err(Rejection::Refused(_))));
}
