//! Tests runs in the name of the requester, in a cluster with `impersonate = true`.

use crate::environment::{all_rights, load_runbooks, with_rights};
use crate::runbook::write::{at, call, runbook, set, step, value, wait};
use crate::runner::environment::{Environment, NAMESPACE, deployment, eventually};
use crate::runner::plans;
use actions::runbook::Statement;
use cluster::{KubernetesUser, RbacResource, Verb, may};
use engine::gate::{Explanation, Rejection, SubmitOutcome};
use jiff::Timestamp;
use ledger::RequestOrigin;
use model::{Condition, Flow, Formula, FormulaOperation, ObjectRef, Read, RequestState, RunChoice, Step};
use serde_json::{Value, json};

const RBAC: &str = "rbac.authorization.k8s.io/v1";

/// Creates a cluster with permissions for the people on call.
/// People on call may read everything, and change Deployments in one namespace.
async fn environment(name: &str) -> Environment {
    let env = Environment::new(name).await.configured(|config| config.impersonate = true);
    std::fs::write(env.config.kubeconfig.as_ref().expect("a file"), env.practice.kubeconfig())
        .expect("a kubeconfig");
    let role = |name: &str, verbs: &[&str], resources: &[&str]| {
        json!({"apiVersion": RBAC, "kind": "ClusterRole",
        "metadata": {"name": name}, "rules": [{"apiGroups": ["*"], "resources": resources, "verbs": verbs}]})
    };
    let binding = |kind: &str, role: &str| {
        json!({"apiVersion": RBAC, "kind": kind,
        "metadata": {"name": role, "namespace": (kind == "RoleBinding").then_some(NAMESPACE)},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
        "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "oncall"}]})
    };
    env.practice.apply(role("read", &["get", "list"], &["*"]));
    env.practice.apply(role("change", &["patch"], &["deployments"]));
    env.practice.apply(binding("ClusterRoleBinding", "read"));
    env.practice.apply(binding("RoleBinding", "change"));
    env.deployment("checkout", 2).await;
    env
}

/// Removes the permission of people on call to change Deployments.
fn forbid(env: &Environment) {
    assert!(env.practice.delete(RBAC, "RoleBinding", Some(NAMESPACE), "change"));
}

#[tokio::test]
async fn a_change_is_made_in_the_name_of_the_requester_and_undone_without_the_requesters_rights() {
    let env = environment("runner_in_name").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("set-image deploy/checkout app=crash").await;
    env.until(id, &[RequestState::Verifying]).await;
    forbid(&env);
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(env.image("checkout"), "shop/app:1");
    let names = env.effects().into_iter().map(|call| call.impersonated_user.map(|user| user.username));
    assert_eq!(names.collect::<Vec<_>>(), [Some("ann".into()), None]);
}

#[tokio::test]
async fn explaining_the_request_of_another_person_uses_the_rights_of_the_reader() {
    let env = environment("runner_explain_in_name").await;
    let ask = env.planned("scale deploy/checkout 4", |_| {}).await.ask;
    let explain = async |reader: &str| {
        env.gate().explain_to(&reader.parse().unwrap(), &ask, Timestamp::now()).await.unwrap()
    };
    assert!(matches!(explain("console:ann").await, Explanation::Decided(..)));
    assert!(matches!(explain("console:bob").await, Explanation::NoPlan(why) if why.contains("bob")));
}

#[tokio::test]
async fn a_wait_reads_only_what_the_requester_may_read() {
    let env = environment("runner_wait_right").await;
    let secret = ObjectRef::new("v1", "ConfigMap", Some(NAMESPACE), "prices");
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "prices", "namespace": NAMESPACE}}));
    let exists = Formula::Operation(
        Box::new(Formula::Read(Read::Object(secret))),
        FormulaOperation::NotEqual,
        Box::new(Formula::Value(Value::Null)),
    );
    let wait = Step::Wait {
        conditions: vec![Condition::Live { until: Some(exists), fails: None, show: None }],
        within_s: 3600,
    };
    let id = env.ask_with("scale deploy/checkout 4", |plan| plan.steps.push(wait)).await;
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "read"},
        "rules": [{"apiGroups": ["apps"], "resources": ["*"], "verbs": ["get", "list"]}]}));
    let _runner = env.runner("w1").await;
    let progress = eventually("the run to wait", || async {
        env.view(id).await.run.filter(|run| run.waits_for.is_some()).and_then(|run| run.progress)
    });
    assert_eq!(progress.await, "cannot read now(ConfigMap prices)");
}

#[tokio::test]
async fn a_requester_who_has_lost_the_right_changes_nothing_and_reads_which_right_is_missing() {
    let env = environment("runner_lost_right").await;
    let id = env.ask("scale deploy/checkout 4").await;
    forbid(&env);
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    let missing =
        "User \"ann\" cannot patch resource \"deployments\" in API group \"apps\" in the namespace \"shop\"";
    assert!(note.starts_with("nothing was done") && note.contains(missing), "{note}");
    assert_eq!(env.effects(), []);

    // The gate refuses the next request while it plans, before anybody approves it.
    let ask = env.view(id).await.request.ask;
    let ask = model::Ask { key: "again".into(), ..ask };
    match env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an answer") {
        SubmitOutcome::Rejected(Rejection::NoPlan(why)) => assert!(why.contains(missing), "{why}"),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_cleanup_needs_the_rights_of_the_requester_when_it_is_planned() {
    let grow = |name, cleanup| {
        let steps = vec![set("it.spec.replicas", value(3)), Statement::OnStop(None, vec![cleanup])];
        runbook(name, "Deployment", steps).load(capacity::BUILT_IN)
    };
    let (shrink, remove) = (set("it.spec.replicas", value(2)), step("delete", [at("it")]));
    load_runbooks(vec![grow("grow-or-shrink", shrink), grow("grow-or-delete", remove)]);
    let env = environment("runner_stop_right").await;
    let submit = async |name: &str| {
        let ask = env.planned(&format!("{name} deploy/checkout"), |_| {}).await.ask;
        env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an answer")
    };
    assert!(matches!(submit("grow-or-shrink").await, SubmitOutcome::Request { .. }));
    let refused = submit("grow-or-delete").await;
    let missing = "the cluster does not allow this: the runbook's `on stop` block needs permission to delete Deployment checkout";
    assert_eq!(refused, SubmitOutcome::Rejected(Rejection::NoPlan(missing.into())));
}

#[tokio::test]
async fn only_people_with_the_rights_for_a_change_can_end_it_without_being_approvers() {
    let env = environment("runner_cancel_right").await;
    let _runner = env.runner("w1").await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    plans::paused(&env, id).await;
    let bob = "console:bob".parse().unwrap();
    let cancel = async || format!("{:?}", env.gate().cancel(id, &bob, None, Timestamp::now()).await.unwrap());
    let refused = cancel().await;
    assert!(refused.contains("the right `patch Deployment`"), "{refused}");

    env.practice.apply(json!({"apiVersion": RBAC, "kind": "RoleBinding",
        "metadata": {"name": "bob", "namespace": NAMESPACE},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "change"},
        "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "bob"}]}));
    assert!(cancel().await.starts_with("Accepted"));
}

#[tokio::test]
async fn others_cannot_approve_the_requesters_step_or_start_a_cleanup_without_its_rights() {
    let env = environment("runner_foreign_step").await;
    env.deployment("cart", 2).await;
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "one"},
        "rules": [{"apiGroups": ["apps"], "resources": ["deployments"], "resourceNames": ["checkout"], "verbs": ["patch"]}]}));
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRoleBinding", "metadata": {"name": "bob"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "one"},
        "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "bob"}]}));
    let _runner = env.runner("w1").await;
    let cleanup = Step::OnStop { when: None, steps: vec![plans::scale("cart", 1)] };
    let id = plans::ask(&env, vec![cleanup, plans::approve(&[], "")], Flow::default()).await;
    plans::asked(&env, id).await;
    for (choice, why) in [(RunChoice::Approve, "Only ann"), (RunChoice::Deny, "`patch Deployment`")] {
        let outcome = format!("{:?}", plans::answer(&env, id, "bob", choice, Some("now")).await);
        assert!(outcome.contains(why), "{outcome}");
    }
}

#[tokio::test]
async fn a_runbook_with_a_command_gets_no_plan_unless_the_requester_may_run_commands() {
    let env = environment("runner_exec_right").await;
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "read"},
        "rules": [{"apiGroups": ["*"], "resources": ["pods", "deployments"], "verbs": ["get", "list"]}]}));
    let pod = call("object", [value("Pod"), value(env.pod("checkout").await)]);
    load_runbooks(vec![
        runbook("flush", "Deployment", vec![step("exec", [pod, value(json!(["sync"]))])])
            .load(capacity::BUILT_IN),
    ]);
    let env = env.with_rules("[[rule]]\nname = 'flush'\naction = 'flush'\ndecide = 'allow'\n");
    let ask = env.planned("flush deploy/checkout", |_| {}).await.ask;
    let explained = env.gate().explain(&ask, Timestamp::now()).await.unwrap();
    let Explanation::NoPlan(why) = explained else { panic!("{explained:?}") };
    assert!(why.contains("permission to run commands"), "{why}");
}

#[tokio::test]
async fn a_plan_needs_the_rights_for_steps_without_a_dry_run_too() {
    let steps = vec![wait(1, value(true)), step("delete", [at("it")])];
    load_runbooks(vec![runbook("remove", "ConfigMap", steps).load(capacity::BUILT_IN)]);
    let rule = "[[rule]]\nname = 'remove'\naction = 'remove'\ndecide = 'allow'\n";
    let env = environment("runner_all_rights").await.with_rules(rule);
    let grant = |rules: Value| {
        env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "read"},
            "rules": [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]},
                {"apiGroups": ["*"], "resources": ["configmaps", "nodes"], "verbs": ["patch"]}, rules]}))
    };
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "web", "namespace": NAMESPACE}, "data": {"A": "1"}}));
    let mut web = deployment("web", 3, "shop/app:1");
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "web"}}]);
    env.practice.apply(web);
    env.practice.settled().await;
    forbid(&env);
    for (line, verb, resource, right) in [
        ("config-set cm/web A=2", "patch", "deployments", "`patch Deployment`"),
        ("remove cm/web", "delete", "configmaps", "`delete ConfigMap`"),
        ("drain node/node-1", "create", "pods/eviction", "`create Pod/eviction`"),
    ] {
        let ask = env.planned(line, |_| {}).await.ask;
        let explain = async || env.gate().explain(&ask, Timestamp::now()).await.unwrap();
        grant(json!({"apiGroups": ["*"], "resources": [resource], "verbs": ["watch"]}));
        let refused = explain().await;
        assert!(matches!(&refused, Explanation::NoPlan(why) if why.contains(right)), "{line}: {refused:?}");
        grant(json!({"apiGroups": ["*"], "resources": [resource], "verbs": [verb]}));
        let planned = explain().await;
        assert!(matches!(planned, Explanation::Decided(..)), "{line}: {planned:?}");
    }
}

#[tokio::test]
async fn a_change_is_refused_if_petrel_could_not_check_or_undo_it() {
    let env = environment("runner_own_rights").await;
    let cleanup = Statement::OnStop(None, vec![step("delete", [at("it")])]);
    load_runbooks(vec![
        runbook("tidy", "Deployment", vec![set("it.spec.replicas", value(3)), cleanup])
            .load(capacity::BUILT_IN),
    ]);
    let env = env.with_rules("[[rule]]\nname = 'tidy'\naction = 'tidy'\ndecide = 'allow'\n");
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "change"},
        "rules": [{"apiGroups": ["*"], "resources": ["deployments"], "verbs": ["patch", "delete"]}]}));
    let scale = env.planned("scale deploy/checkout 4", |_| {}).await.ask;
    let tidy = env.planned("tidy deploy/checkout", |_| {}).await.ask;
    let limited = env.config.kubeconfig.as_ref().expect("a file").with_file_name("limited");
    let mut env = env;
    for (ask, verb) in [(&scale, Verb::Get), (&scale, Verb::Patch), (&tidy, Verb::Delete)] {
        let mut rights = all_rights();
        rights.retain(|right| (right.verb, right.resource.1) != (verb, "deployments"));
        rights.extend(may([Verb::Impersonate], [RbacResource("", "users"), RbacResource("", "groups")]));
        std::fs::write(&limited, with_rights(&env.practice, &rights)).expect("a kubeconfig");
        env = env.configured(|config| config.kubeconfig = Some(limited.clone()));
        let explained = env.gate().explain(ask, Timestamp::now()).await.unwrap();
        let Explanation::NoPlan(why) = explained else { panic!("{explained:?}") };
        assert!(why.contains(&format!("Petrel's own account needs the right `{verb} Deployment`")), "{why}");
    }
}

#[tokio::test]
async fn petrel_asks_for_rights_as_the_api_server_checks_them() {
    let env = environment("runner_own_namespace").await;
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "change"},
        "rules": [{"apiGroups": [""], "resources": ["namespaces"], "verbs": ["patch", "create"]},
            {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["web"], "verbs": ["patch", "create"]}]}));
    let ann = KubernetesUser { name: "ann".into(), groups: vec!["oncall".into()] };
    let cluster = env.cluster().acting_as(ann);
    let may = async |verb, name| {
        cluster.may_do(verb, &ObjectRef::new("v1", "Namespace", None, name), "").await.unwrap()
    };
    assert!(may(Verb::Patch, NAMESPACE).await);
    assert!(!may(Verb::Patch, "default").await && !may(Verb::Create, NAMESPACE).await);
    let web = ObjectRef::new("v1", "ConfigMap", Some(NAMESPACE), "web");
    assert!(cluster.may_do(Verb::Patch, &web, "").await.unwrap());
    assert!(!cluster.may_do(Verb::Create, &web, "").await.unwrap(), "resourceNames never allow `create`");
}

#[tokio::test]
async fn a_file_with_many_new_namespaces_needs_few_checks_and_no_right_to_delete_them() {
    let env = environment("runner_many_namespaces").await;
    env.practice.apply(json!({"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {"name": "read"},
        "rules": [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]}));
    let objects = (0..20).flat_map(|number| {
        let name = format!("team-{number}");
        [
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": name}}),
        ]
    });
    let manifests = objects.map(|object| object.to_string()).collect::<Vec<_>>().join("\n---\n");
    let ask = model::Ask {
        action: "apply".into(),
        target: model::Target::new("prod", None, "Namespace", NAMESPACE),
        parameters: json!({"manifests": manifests}),
        ..env.planned("scale deploy/checkout 4", |_| {}).await.ask
    };
    let mut rights = all_rights();
    assert!(!rights.iter().any(|right| (right.verb, right.resource.1) == (Verb::Delete, "namespaces")));
    rights.extend(may([Verb::Create], [RbacResource("", "namespaces")]));
    rights.extend(may([Verb::Impersonate], [RbacResource("", "users"), RbacResource("", "groups")]));
    let limited = env.config.kubeconfig.as_ref().expect("a file").with_file_name("limited");
    std::fs::write(&limited, with_rights(&env.practice, &rights)).expect("a kubeconfig");
    let (mut env, mut calls) = (env, Vec::new());
    for impersonate in [false, true] {
        env = env.configured(|config| {
            (config.kubeconfig, config.impersonate) = (Some(limited.clone()), impersonate)
        });
        let before = env.practice.faults().calls();
        let explained = env.gate().explain(&ask, Timestamp::now()).await.unwrap();
        assert!(matches!(explained, Explanation::Decided(..)), "{explained:?}");
        calls.push(env.practice.faults().calls() - before);
    }
    assert!(calls[1] < calls[0] + 20, "{calls:?}");
}
