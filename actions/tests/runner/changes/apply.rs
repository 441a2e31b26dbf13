//! Tests `apply` for manifest files, and `config-set` for ConfigMaps.

use crate::environment::{all_rights, with_rights};
use crate::runner::environment::{Environment, NAMESPACE, deployment};
use cluster::{RbacResource, Verb, may};
use engine::gate::{Rejection, SubmitOutcome};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use kube::api::{Api, Patch, PatchParams};
use ledger::{RequestOrigin, VersionFilter};
use model::examples;
use model::{Ask, MaskedPlan, RequestId, RequestState, Risk, Target};
use serde_json::{Value, json};

/// Submits a request of ann to apply a file with these objects.
pub async fn apply(env: &Environment, objects: &[Value]) -> SubmitOutcome {
    env.gate()
        .submit(ask_to_apply(objects), &RequestOrigin::Other, Timestamp::now())
        .await
        .expect("an answer")
}

pub fn ask_to_apply(objects: &[Value]) -> Ask {
    let file = objects.iter().map(Value::to_string).collect::<Vec<_>>().join("\n---\n");
    Ask {
        room: None,
        line: "apply shop -c prod".into(),
        action: "apply".into(),
        parameters: json!({ "manifests": file }),
        target: Target::new("prod", None, "Namespace", NAMESPACE),
        why: None,
        ..examples::ask("")
    }
}

pub async fn applied(env: &Environment, objects: &[Value]) -> (RequestId, RequestState, String) {
    let SubmitOutcome::Request { request, .. } = apply(env, objects).await else { panic!("no request") };
    let (state, note) = env.end(request.id).await;
    (request.id, state, note)
}

/// Applies a file whose pods do not become ready at once, and waits for the verification.
pub async fn verifying(env: &Environment, objects: &[Value]) -> RequestId {
    let SubmitOutcome::Request { request, .. } = apply(env, objects).await else { panic!("no request") };
    env.until(request.id, &[RequestState::Verifying]).await;
    request.id
}

pub fn settings(data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": data})
}

pub fn data(env: &Environment) -> Option<Value> {
    Some(env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "settings")?["data"].clone())
}

/// Returns 30 ConfigMaps with this value.
fn many_settings(level: &str) -> Vec<Value> {
    let numbered = |number| {
        let mut object = settings(json!({"level": level}));
        object["metadata"] = json!({"name": format!("c{number}"), "namespace": NAMESPACE});
        object
    };
    (0..30).map(numbered).collect()
}

#[tokio::test]
async fn a_large_file_is_planned_once_and_read_with_lists() {
    let env = Environment::new("runner_apply_calls").await;
    let _runner = env.runner("w1").await;
    assert_eq!(applied(&env, &many_settings("info")).await.1, RequestState::Succeeded);
    let before = env.practice.faults().calls();
    assert_eq!(applied(&env, &many_settings("debug")).await.1, RequestState::Succeeded);
    let calls = env.practice.faults().calls() - before;
    assert!(calls <= 2 * 30 + 15, "{calls} calls");
}

#[tokio::test]
async fn a_large_file_keeps_a_value_that_somebody_changes_after_its_objects_were_listed() {
    let env = Environment::new("runner_apply_listed").await;
    for object in many_settings("info") {
        env.practice.apply(object);
    }
    let SubmitOutcome::Request { request, .. } = apply(&env, &many_settings("debug")).await else {
        panic!("no request")
    };
    let faults = env.practice.faults();
    faults.fail_only("/c5");
    faults.fail_share(1.0, 429);
    let _runner = env.runner("w1").await;
    ledger::testing::eventually("the run at the sixth object", async || faults.failures() > 0).await;
    env.practice.apply(many_settings("by hand").remove(20));
    faults.clear();
    let (state, note) = env.end(request.id).await;
    assert!(state != RequestState::Succeeded && note.contains("ConfigMap c20"), "{note}");
    let kept = env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "c20").unwrap();
    assert_eq!(kept["data"]["level"], "by hand");
}

#[tokio::test]
async fn the_error_of_a_dry_run_quotes_no_secret_of_the_change() {
    let env = Environment::new("runner_apply_quoted").await;
    let mut object = settings(json!({"password": "hunter2&"}));
    object["metadata"]["labels"] = json!({"copy": "hunter2&"});
    for _ in ["a creation", "a patch"] {
        let SubmitOutcome::Rejected(rejection) = apply(&env, &[object.clone()]).await else {
            panic!("a request")
        };
        let why = rejection.reason();
        assert!(why.contains("Invalid value") && !why.contains("hunter2"), "{why}");
        let mut existing = settings(json!({}));
        existing["metadata"]["namespace"] = NAMESPACE.into();
        env.practice.apply(existing);
    }
}

#[tokio::test]
async fn a_value_keeps_a_character_that_yaml_reads_as_a_line_break() {
    let env = Environment::new("runner_apply_line_break").await;
    let _runner = env.runner("w1").await;
    applied(&env, &[settings(json!({"text": "old"}))]).await;
    let mut ask = ask_to_apply(&[]);
    let file = settings(json!({"text": "one two"})).to_string().replace(' ', r"\u0085");
    ask.parameters["manifests"] = file.into();
    env.ends(crate::runner::start::order::submit(&env, ask).await, RequestState::Succeeded).await;
    assert_eq!(data(&env), Some(json!({"text": "one\u{85}two"})));
}

#[tokio::test]
async fn a_file_removes_its_fields_again_after_their_undo() {
    let env = Environment::new("runner_apply_undone").await.with_rules(crate::runner::people::RULES);
    let _runner = env.runner("w1").await;

    let (both, one) = (json!({"A": "1", "B": "1"}), json!({"A": "1"}));
    applied(&env, &[settings(both.clone())]).await;
    let (id, ..) = applied(&env, &[settings(one.clone())]).await;
    let undo = crate::runner::people::undo(&env, id).await.expect("an undo").expect("a request");
    env.ends(undo, RequestState::Succeeded).await;
    assert_eq!(data(&env), Some(both));
    applied(&env, &[settings(one.clone())]).await;
    assert_eq!(data(&env), Some(one));
}

#[tokio::test]
async fn a_file_creates_and_changes_objects_and_the_next_one_removes_what_it_no_longer_has() {
    let env = Environment::new("runner_apply").await;
    env.deployment("checkout", 1).await;
    let _runner = env.runner("w1").await;
    let values = json!({"LOG_LEVEL": "info", "DB_PASSWORD": "hunter2"});
    let objects = [
        deployment("web", 1, "shop/app:1"),
        deployment("checkout", 1, "shop/app:2"),
        settings(values.clone()),
    ];
    let (id, state, note) = applied(&env, &objects).await;
    assert_eq!(state, RequestState::Succeeded, "{note}");
    assert_eq!((env.image("web").as_str(), env.image("checkout").as_str()), ("shop/app:1", "shop/app:2"));
    assert_eq!(data(&env), Some(values));
    let view = env.view(id).await;
    assert!(view.request.ask.parameters["manifests"].as_str().unwrap().starts_with("(1 KB) "));
    assert!(!format!("{view:?}").contains("hunter2"));

    let fewer = [settings(json!({"LOG_LEVEL": "debug"}))];
    assert_eq!(applied(&env, &fewer).await.1, RequestState::Succeeded);
    assert_eq!(data(&env), Some(json!({"LOG_LEVEL": "debug"})));
    assert!(matches!(apply(&env, &fewer).await, SubmitOutcome::Rejected(Rejection::NoChange(_))));
}

#[tokio::test]
async fn a_file_does_not_count_as_applied_while_another_request_still_verifies_its_objects() {
    let env = Environment::new("runner_apply_twice").await;
    let _runner = env.runner("w1").await;
    verifying(&env, &[deployment("web", 1, "shop/app:missing"), settings(json!({"A": "1", "B": "2"}))]).await;
    let outcome = apply(&env, &[settings(json!({"A": "1"}))]).await;
    assert!(format!("{outcome:?}").contains("still applying ConfigMap settings"), "{outcome:?}");
}

#[tokio::test]
async fn a_file_does_not_count_as_applied_while_set_image_still_verifies_its_image() {
    let env = Environment::new("runner_apply_after_image").await;
    let _runner = env.runner("w1").await;
    applied(&env, &[deployment("web", 1, "shop/app:1")]).await;
    let id = env.ask("set-image deploy/web app=shop/app:missing").await;
    env.until(id, &[RequestState::Verifying]).await;
    let outcome = apply(&env, &[deployment("web", 1, "shop/app:missing")]).await;
    assert!(format!("{outcome:?}").contains("still applying Deployment web"), "{outcome:?}");
}

#[tokio::test]
async fn a_formula_in_a_file_is_plain_data() {
    const ROUTE: &str = "gateway.networking.k8s.io/v1";
    let env = Environment::new("runner_apply_formula").await;
    // Use an administrator, who can read the Secret.
    env.admin();
    let env = env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"));
    for definition in simulator::definitions(simulator::Product::GatewayApi) {
        env.practice.apply(definition);
    }
    let metadata = json!({"name": "db-login", "namespace": NAMESPACE});
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
    env.practice.settled().await;
    let _runner = env.runner("w1").await;
    let secret = json!({
        "api_version": "v1", "kind": "Secret", "namespace": NAMESPACE, "name": "db-login", "uid": null,
    });
    // The first file creates the object, and the second one patches it.
    for read in [json!({"object": secret}), json!({"answer": "task"})] {
        let spec = json!({"note": {"$": {"read": read}}});
        let route =
            json!({"apiVersion": ROUTE, "kind": "HTTPRoute", "metadata": {"name": "web"}, "spec": spec});
        let (_, state, note) = applied(&env, &[route]).await;
        assert_eq!(state, RequestState::Succeeded, "{note}");
        let route = env.practice.get(ROUTE, "HTTPRoute", Some(NAMESPACE), "web").expect("the route");
        assert_eq!(route["spec"], spec);
    }
}

#[tokio::test]
async fn nobody_sees_the_data_of_a_secret() {
    let env = Environment::new("runner_apply_secret").await;
    // Use an administrator, because the generated roles do not include Secrets.
    env.admin();
    let env = env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"));
    let secret = |value: &str| {
        let metadata = json!({"name": "db-name", "namespace": NAMESPACE});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"a": value}})
    };
    env.practice.apply(secret("aHVudGVyMg=="));
    let SubmitOutcome::Request { request, .. } = apply(&env, &[secret("aHVudGVyMw==")]).await else {
        panic!("no request")
    };
    let shown = serde_json::to_string(&request.plan).expect("a plan");
    assert!(shown.contains("db-name") && !shown.contains("aHVudGVy"), "{shown}");

    // The stored versions of the Secret contain hashes instead of its data.
    let _runner = env.runner("w1").await;
    assert_eq!(env.end(request.id).await.0, RequestState::Succeeded);
    let (id, state, note) = applied(&env, &[secret("aHVudGVyNA==")]).await;
    assert_eq!(state, RequestState::Succeeded, "{note}");
    let target = Target::new("prod", Some(NAMESPACE), "Secret", "db-name");
    let versions = env.ledger.inventory().versions(&VersionFilter::of(&target, 5)).await.expect("versions");
    assert_eq!(versions.iter().map(|one| one.request).collect::<Vec<_>>(), [Some(id), Some(request.id)]);
    assert!(versions[0].changes[0].text.contains("(hidden "), "{versions:?}");
}

#[tokio::test]
async fn the_impact_counts_a_pod_that_the_file_changes_directly() {
    let env = Environment::new("runner_apply_pod").await;
    let rights = [all_rights(), may([Verb::Patch], [RbacResource("", "pods")])].concat();
    let access = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&access, with_rights(&env.practice, &rights)).unwrap();
    let env = env.configured(|config| config.kubeconfig = Some(access.path().into()));
    let pod = |image: &str| {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "solo", "namespace": NAMESPACE},
            "spec": {"containers": [{"name": "app", "image": image}]}})
    };
    env.practice.apply(pod("shop/app:1"));
    env.practice.settled().await;
    let submitted = apply(&env, &[pod("shop/app:2")]).await;
    let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
    assert_eq!(request.plan.blast.words(), "1 of 1 pod (100 %)");
}

#[tokio::test]
async fn a_change_that_kubernetes_cannot_undo_is_a_high_risk() {
    let env = Environment::new("runner_apply_irreversible").await;
    let metadata = json!({"name": "settings", "namespace": NAMESPACE});
    let mut settings = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
    env.practice.apply(settings.clone());
    settings["immutable"] = true.into();
    let SubmitOutcome::Request { request, .. } = apply(&env, &[settings]).await else { panic!("no request") };
    assert_eq!(request.plan.risk, Risk::High);
    let warning = "ConfigMap settings becomes immutable, and Kubernetes cannot undo that";
    assert_eq!(request.plan.blast.note_lines(), [warning]);
}

#[tokio::test]
async fn a_value_that_is_secret_only_because_of_the_live_object_is_not_stored() {
    let env = Environment::new("runner_apply_context").await;
    let with = |data: Value| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "db", "namespace": NAMESPACE}, "data": data});
    env.practice.apply(with(json!({"name": "DB_PASSWORD", "value": "old"})));
    let _runner = env.runner("w1").await;
    let (id, state, note) = applied(&env, &[with(json!({"value": "sw0rdfish"}))]).await;
    assert_eq!(state, RequestState::Succeeded, "{note}");
    let stored = format!("{:?}", env.view(id).await);
    assert!(stored.contains("(hidden") && !stored.contains("sw0rdfish"), "{stored}");
}

#[tokio::test]
async fn pods_that_can_take_over_their_node_are_a_high_risk() {
    let env = Environment::new("runner_apply_privileged").await;
    let mut web = deployment("web", 1, "shop/app:1");
    web["spec"]["template"]["spec"]["hostPID"] = true.into();
    let SubmitOutcome::Request { request, .. } = apply(&env, &[web]).await else { panic!("no request") };
    assert_eq!(request.plan.risk, Risk::High);
    assert_eq!(request.plan.blast.note_lines(), ["Deployment web can take over its node: hostPID"]);

    let job = |image: &str| {
        let pod = json!({"hostPID": true, "restartPolicy": "Never", "containers": [{"name": "app", "image": image}]});
        let spec = json!({"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": {"spec": pod}}}});
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "agent", "namespace": NAMESPACE}, "spec": spec})
    };
    env.practice.apply(job("shop/agent:1"));
    let submitted = apply(&env, &[job("evil/agent:1")]).await;
    let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
    assert_eq!(request.plan.risk, Risk::High, "a new image for a pod that already has access");
}

#[tokio::test]
async fn another_service_account_and_weaker_pod_security_are_a_high_risk() {
    let env = Environment::new("runner_apply_powers").await;
    // Use an administrator, because the generated roles cannot change namespaces.
    env.admin();
    let env = env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"));
    let mut web = deployment("web", 1, "shop/app:1");
    web["spec"]["template"]["spec"]["serviceAccountName"] = "admin".into();
    let namespace = |level: &str| {
        let metadata = json!({"name": "tools", "labels": {"pod-security.kubernetes.io/enforce": level}});
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    };
    env.practice.apply(namespace("restricted"));
    let mut pinned = namespace("restricted");
    pinned["metadata"]["labels"]["pod-security.kubernetes.io/enforce-version"] = "v1.0".into();
    for (object, warning) in [
        (pinned, "Namespace tools uses the Pod Security rules of v1.0, which can be weaker"),
        (web, "Deployment web gets the rights of the service account admin"),
        (namespace("baseline"), "Namespace tools lowers its Pod Security level to baseline"),
    ] {
        let submitted = apply(&env, &[object]).await;
        let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
        assert_eq!(request.plan.risk, Risk::High, "{warning}");
        assert_eq!(request.plan.blast.note_lines(), [warning]);
    }
}

#[tokio::test]
async fn a_file_that_releases_a_held_rollout_counts_its_pods() {
    let env = Environment::new("runner_apply_released").await;
    let partition = |first: u32| json!({"rollingUpdate": {"partition": first}});
    for (name, kind, field, held, released) in [
        ("a", "Deployment", "paused", json!(true), json!(false)),
        ("b", "StatefulSet", "updateStrategy", partition(3), partition(0)),
        ("c", "StatefulSet", "updateStrategy", json!({"type": "OnDelete"}), json!({"type": "RollingUpdate"})),
    ] {
        let mut workload = deployment(name, 3, "shop/app:1");
        workload["kind"] = kind.into();
        for value in [&released, &held] {
            workload["spec"][field] = value.clone();
            env.practice.apply(workload.clone());
            env.practice.settled().await;
        }
        workload["spec"][field] = released;
        assert_eq!(planned(&env, &[workload]).await.blast.pods, 3, "{name}");
    }
}

#[tokio::test]
async fn a_file_counts_the_pods_that_it_adds_or_removes_besides_a_rollout() {
    let env = Environment::new("runner_apply_scaled").await;
    env.deployment("checkout", 6).await;
    let mut paused = deployment("checkout", 1, "shop/app:2");
    paused["spec"]["paused"] = true.into();
    assert_eq!(planned(&env, &[paused]).await.blast.words(), "removes 5 of 6 pods (83 %)");
    assert_eq!(planned(&env, &[deployment("new", 4, "shop/app:1")]).await.blast.words(), "adds 4 pods");
}

#[tokio::test]
async fn removing_all_replicas_is_a_high_risk() {
    let env = Environment::new("runner_apply_zero").await;
    env.deployment("checkout", 1).await;
    let metadata = json!({"name": "checkout", "namespace": NAMESPACE});
    let spec = json!({"replicas": 0});
    let none = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec});
    let submitted = apply(&env, &[none]).await;
    let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
    assert_eq!(request.plan.risk, Risk::High);
    assert_eq!(
        request.plan.blast.note_lines(),
        [
            "no replica is left, so requests to the workload fail",
            "the replicas of Deployment checkout change from 1 to 0"
        ]
    );
}

#[tokio::test]
async fn a_change_beside_a_hidden_command_is_a_high_risk() {
    let env = Environment::new("runner_apply_hidden").await;
    for (hidden, risk, warnings) in [("hunter2", Risk::Medium, 0), ("$(/tmp/x)", Risk::High, 1)] {
        let script = |end: &str| {
            let mut map = settings(json!({"start.sh": format!("cat <<{end}\npassword={hidden}\nEND\n")}));
            map["metadata"]["namespace"] = NAMESPACE.into();
            map
        };
        // Without the quotes around END, the shell expands the hidden value.
        env.practice.apply(script("'END'"));
        let submitted = apply(&env, &[script("END")]).await;
        let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
        let config_set = env.view(env.ask("config-set configmap/settings MODE=run").await).await.request;
        for plan in [&request.plan, &config_set.plan] {
            let found =
                plan.blast.note_lines().iter().filter(|note| note.contains("may be a command")).count();
            assert_eq!((plan.risk, found), (risk, warnings), "{plan:?}");
        }
    }
}

#[tokio::test]
async fn another_image_in_a_cron_job_is_a_high_risk() {
    let env = Environment::new("runner_apply_cron").await;
    // Use an administrator, so that the test does not depend on the generated roles.
    env.admin();
    let env = env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"));
    let cron_job = |image: &str| {
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "app", "image": image}]});
        let spec = json!({"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": {"spec": pod}}}});
        let metadata = json!({"name": "report", "namespace": NAMESPACE});
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": metadata, "spec": spec})
    };
    env.practice.apply(cron_job("shop/report:1"));
    let submitted = apply(&env, &[cron_job("other/report:1")]).await;
    let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
    assert_eq!(request.plan.risk, Risk::High);
}

#[tokio::test]
async fn a_file_that_the_cluster_refuses_changes_nothing() {
    let env = Environment::new("runner_apply_refused").await;
    let mut wrong = deployment("web", 1, "shop/app:1");
    wrong["spec"]["replicsa"] = json!(3);
    let SubmitOutcome::Rejected(Rejection::NoPlan(why)) = apply(&env, &[settings(json!({})), wrong]).await
    else {
        panic!("a plan")
    };
    assert!(why.contains("replicsa"), "{why}");
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "all"}});
    let SubmitOutcome::Rejected(Rejection::NoPlan(why)) = apply(&env, &[role]).await else {
        panic!("a plan")
    };
    assert!(why.contains("does not allow"), "{why}");
    assert_eq!(env.effects().len(), 0);
}

/// Cordons or uncordons all nodes. No rollout can end while they are cordoned.
pub async fn cordon_all(env: &Environment, unschedulable: bool) {
    let nodes: Api<Node> = Api::all(env.client().await);
    let patch = Patch::Merge(json!({"spec": {"unschedulable": unschedulable}}));
    for node in nodes.list(&Default::default()).await.expect("nodes").items {
        let name = node.metadata.name.expect("a name");
        nodes.patch(&name, &PatchParams::default(), &patch).await.expect("patched");
    }
}

/// Returns the plan for a file, without running it.
pub async fn planned(env: &Environment, objects: &[Value]) -> MaskedPlan {
    let SubmitOutcome::Request { request, .. } = apply(env, objects).await else { panic!("no request") };
    request.plan
}

#[tokio::test]
async fn a_plan_warns_of_the_owner_of_a_new_object() {
    let env = Environment::new("apply_owner").await;
    let owner = json!({"apiVersion": "v1", "kind": "Service", "name": "gone", "uid": "1"});
    let metadata = json!({"name": "settings", "ownerReferences": [owner]});
    let plan = planned(&env, &[json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})]).await;
    let notes = plan.blast.note_lines().join("; ");
    assert!(notes.contains("ConfigMap settings has an owner, and Kubernetes deletes it"), "{notes}");
}

#[tokio::test]
async fn a_file_is_refused_while_one_of_its_objects_is_being_deleted() {
    let env = Environment::new("runner_apply_deleted").await;
    let mut held = settings(json!({"A": "1"}));
    held["metadata"] =
        json!({"name": "settings", "namespace": NAMESPACE, "finalizers": ["example.org/hold"]});
    env.practice.apply(held);
    env.practice.delete("v1", "ConfigMap", Some(NAMESPACE), "settings");
    for value in ["1", "2"] {
        let outcome = format!("{:?}", apply(&env, &[settings(json!({"A": value}))]).await);
        assert!(outcome.contains("is being deleted; apply the file again when it is gone"), "{outcome}");
    }
}

#[tokio::test]
async fn a_plan_warns_of_a_limit_range_and_of_the_replicas_of_a_new_autoscaler() {
    let env = Environment::new("runner_apply_warnings").await;
    env.deployment("web", 1).await;
    env.practice.apply(json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small", "namespace": NAMESPACE},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "1Gi"}}]},
    }));
    let mut large = deployment("web", 1, "shop/app:1");
    large["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"limits": {"memory": "2Gi"}});
    let autoscaler = |name: &str| {
        json!({
            "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name},
            "spec": {"maxReplicas": 9, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}},
        })
    };
    let mut new = deployment("new", 1, "shop/app:1");
    new["spec"]["template"]["spec"] = large["spec"]["template"]["spec"].clone();
    let file = [large, autoscaler("web"), new, autoscaler("new")];
    let notes = planned(&env, &file).await.blast.note_lines().join("; ");
    assert_eq!(notes.matches("LimitRange small will refuse the new pods").count(), 2, "{notes}");
    assert!(notes.contains("an undo deletes the HPA web, but keeps the replicas"), "{notes}");
    assert!(!notes.contains("the HPA new"), "{notes}");
}

#[tokio::test]
async fn the_risk_of_more_replicas_in_a_file_depends_on_the_room_of_the_nodes() {
    let env = Environment::new("runner_apply_room").await;
    let sized = |name: &str, replicas: u32| deployment(name, replicas, "registry.example/web:1");
    env.practice.apply(sized("web", 2));
    env.practice.apply(sized("large", 12));
    env.practice.settled().await;
    let hpa = |name: &str, replicas: u32| {
        json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name},
            "spec": {"minReplicas": replicas, "maxReplicas": replicas,
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}}})
    };
    let agent = |number: u32| {
        let Value::Object(mut spec) = sized("agent", 1)["spec"].take() else { panic!("no spec") };
        spec.retain(|field, _| field == "selector" || field == "template");
        json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": format!("agent-{number}")}, "spec": spec})
    };
    let beside_large = vec![sized("a", 19), sized("b", 19), sized("c", 19), sized("large", 13)];
    for (file, risk, says) in [
        (vec![sized("web", 4)], Risk::Medium, "room for all new pods of Deployment web"),
        (vec![sized("web", 50_000)], Risk::High, "will wait for other nodes"),
        (vec![sized("new", 50_000), sized("web", 3)], Risk::High, "checked only for Deployment new"),
        (vec![sized("new", 30), sized("web", 25)], Risk::High, "web can add 23 pods"),
        (beside_large, Risk::High, "workloads can add 38 pods"),
        (vec![hpa("web", 500)], Risk::High, "web can add 500 pods"),
        (vec![hpa("web", 19), hpa("large", 19)], Risk::High, "other objects can add 38 pods"),
        ((0..20).map(agent).collect(), Risk::High, "other objects can add 20 pods"),
    ] {
        let SubmitOutcome::Request { request, .. } = apply(&env, &file).await else { panic!("no request") };
        let impact = format!("{:?}", request.plan.blast);
        assert!(request.plan.risk == risk && impact.contains(says), "{}: {impact}", request.plan.risk);
    }
}

#[tokio::test]
async fn the_room_for_a_new_workload_is_unknown_if_a_limit_range_sets_its_size() {
    let env = Environment::new("runner_apply_defaults").await;
    env.practice.apply(
        json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "size", "namespace": NAMESPACE},
        "spec": {"limits": [{"type": "Container", "defaultRequest": {"cpu": "2"}}]}}),
    );
    let mut sized = deployment("web", 100, "registry.example/web:1");
    sized["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "1m"}});
    let mut with_setup = sized.clone();
    with_setup["spec"]["template"]["spec"]["initContainers"] = json!([{"name": "setup", "image": "setup:1"}]);
    for (workload, risk) in [(sized, Risk::Medium), (with_setup, Risk::High)] {
        let SubmitOutcome::Request { request, .. } = apply(&env, &[workload]).await else {
            panic!("no request")
        };
        assert_eq!(request.plan.risk, risk, "{:?}", request.plan.blast);
    }
}

/// Writes the ConfigMap `settings`, as somebody with kubectl would.
pub fn set_log_level(env: &Environment, level: &str) {
    let mut map = settings(json!({"LOG_LEVEL": level}));
    map["metadata"]["namespace"] = NAMESPACE.into();
    env.practice.apply(map);
}

#[tokio::test]
async fn a_file_does_not_succeed_if_somebody_changes_or_deletes_one_of_its_objects() {
    for (name, level) in [("restored", Some("info")), ("deleted", None), ("overwritten", Some("trace"))] {
        let env = Environment::new(&format!("runner_file_{name}")).await;
        set_log_level(&env, "info");
        cordon_all(&env, true).await;
        let _runner = env.runner("w1").await;
        let mut map = settings(json!({"LOG_LEVEL": "debug"}));
        map["metadata"]["labels"] = json!({"version": "2"});
        let id = verifying(&env, &[map.clone(), deployment("a", 1, "shop/app:1")]).await;
        match level {
            Some(level) => {
                map["metadata"]["namespace"] = NAMESPACE.into();
                map["data"]["LOG_LEVEL"] = level.into();
                env.practice.apply(map);
            }
            None => assert!(env.practice.delete("v1", "ConfigMap", Some(NAMESPACE), "settings")),
        }
        cordon_all(&env, false).await;
        let note = env.ends(id, RequestState::Failed).await;
        let why = if level.is_some() { "data.LOG_LEVEL (by " } else { "it was deleted" };
        assert!(note.contains(why) && note.contains("type `undo "), "{note}");
        assert!(env.get("Deployment", "a").is_some(), "{note}");
    }
}
