use super::{plan, refused, write::*};
use crate::environment::Environment;
use actions::catalogue;
use actions::runbook::{Precondition, Runbook, Statement};
use cluster::Permit;
use model::FormulaOperation::*;
use model::examples::test_keys;
use model::{Formula, LiveValues, PatchKind, Risk, Step, UndoWhen, fill_placeholders};
use serde_json::json;

fn words(steps: &[Step]) -> Vec<String> {
    let name = |step: &Step| step.object().map(|object| object.name.clone()).unwrap_or_default();
    let word = |step: &Step| match step {
        Step::Patch { .. } => format!("patch {}", name(step)),
        Step::Subresource { name: part, .. } => format!("{part} {}", name(step)),
        Step::Create { .. } => format!("create {}", name(step)),
        Step::Delete { .. } => format!("delete {}", name(step)),
        Step::Exec { .. } => format!("exec {}", name(step)),
        Step::Wait { within_s, .. } => format!("wait {within_s}"),
        other => format!("{other:?}"),
    };
    steps.iter().map(word).collect()
}

#[tokio::test]
async fn all_changes_can_be_taken_back() {
    let environment = Environment::shop().await;
    let image = "it.spec.template.spec.containers.app.image";
    let steps = vec![
        Statement::Set(vec![
            (at("it.spec.replicas"), value(5)),
            (at("it.metadata.annotations>example.org/owner"), value("team-a")),
        ]),
        set("it.spec.replicas", value(7)),
        set(image, value("registry.example/checkout:2")),
        set("it.spec.template.spec.containers.app.resources.requests.cpu", value("200m")),
        set("it.spec.template.spec.containers.proxy.resources.requests.memory", value("64Mi")),
        step("create", [value("ConfigMap"), object([("data", object([("a", at("it.metadata.name"))]))])]),
    ];
    let before = environment.object("Deployment", "checkout");
    let plan =
        plan(&environment, &runbook("change-all", "Deployment", steps), "change-all deploy/checkout").await;
    let plan = plan.unwrap();
    environment.take(&plan.steps).await;
    let after = environment.object("Deployment", "checkout");
    let found = (&after["spec"]["replicas"], &after["metadata"]["annotations"]["example.org/owner"]);
    assert_eq!(found, (&json!(7), &json!("team-a")));
    let containers = &after["spec"]["template"]["spec"]["containers"];
    assert_eq!(containers[0]["resources"]["requests"], json!({"cpu": "200m", "memory": "128Mi"}));
    assert_eq!(containers[1]["resources"]["requests"], json!({"memory": "64Mi"}));
    // Undo needs one step for each object.
    assert_eq!(plan.undo.len(), 2, "{:?}", plan.undo);
    environment.take(&plan.undo[1..]).await;
    assert_eq!(environment.object("Deployment", "checkout")["spec"], before["spec"]);
    assert!(matches!(&plan.undo[0], Step::Delete { .. }));
    assert_eq!(plan.prior["Deployment checkout"]["spec.replicas"], 3);
}

/// In a run that takes hours, somebody may change the list between two steps.
#[tokio::test]
async fn a_field_in_a_list_is_changed_only_while_the_list_is_as_planned() {
    let environment = Environment::shop().await;
    let steps = vec![set("it.spec.template.spec.containers.proxy.image", value("registry.example/proxy:3"))];
    let runbook = runbook("set-proxy", "Deployment", steps);
    let plan = plan(&environment, &runbook, "set-proxy deploy/checkout").await.unwrap();
    let Step::Patch { object, kind: PatchKind::Json, body } = &plan.steps[0] else {
        panic!("{:?}", plan.steps)
    };
    let mut containers =
        environment.object("Deployment", "checkout")["spec"]["template"]["spec"]["containers"].clone();
    containers.as_array_mut().unwrap().swap(0, 1);
    environment.set("Deployment", "checkout", "/spec/template/spec/containers", containers);
    assert!(environment.cluster.patch(Permit::FOR_TESTS, object, PatchKind::Json, body).await.is_err());
}

#[tokio::test]
async fn a_for_each_takes_the_same_step_of_several_items_before_the_next() {
    let environment = Environment::shop().await;
    let pods = environment.pods("checkout").await;
    let steps = vec![each(
        "pod",
        call("pods", [at("it")]),
        2,
        vec![set("pod.metadata.labels.seen", value("yes")), wait(60, op(now("pod"), Is, value("Ready")))],
    )];
    let runbook = Runbook { lasts: Some(value(600)), ..runbook("mark-pods", "Deployment", steps) };
    let plan = plan(&environment, &runbook, "mark-pods deploy/checkout").await.unwrap();
    let patch = |index: usize| format!("patch {}", pods[index]);
    let found = words(&plan.steps);
    assert_eq!(found, [&patch(0), &patch(1), "wait 60", "wait 60", &patch(2), "wait 60", "wait 600"]);
    let items: Vec<_> = plan.flow.items.iter().map(|item| (item.name.clone(), item.steps.clone())).collect();
    assert_eq!(items[1], (pods[1].clone(), vec![1, 3]));
    assert_eq!((plan.flow.may_fail, plan.flow.undo, plan.undo.len()), (1, UndoWhen::Always, 3));
}

#[tokio::test]
async fn the_impact_says_how_many_nodes_change() {
    let environment = Environment::shop().await;
    let steps = vec![each("node", at("it"), 100, vec![set("node.spec.unschedulable", value(true))])];
    let runbook = Runbook { many: true, ..runbook("close-nodes", "Node", steps) };
    let plan = plan(&environment, &runbook, "close-nodes node/node-1,node-2").await.unwrap();
    assert_eq!(plan.blast.words(), "2 Nodes");
    let drain = environment.plan("drain node/node-1 --force").await.unwrap();
    assert_eq!(drain.blast.objects.as_deref(), Some("1 Node"));
}

#[tokio::test]
async fn the_impact_counts_each_pod_that_a_step_affects() {
    let environment = Environment::shop().await;
    let image = "it.spec.template.spec.containers.app.image";
    let label = set("pod.metadata.labels.seen", value("yes"));
    let pod = call("object", [value("Pod"), value(environment.pods("web").await.remove(0))]);
    for (steps, impact) in [
        (vec![set("it.spec.replicas", value(4)), set("it.spec.replicas", value(5))], "adds 2 pods (3 → 5)"),
        (vec![set("it.spec.replicas", value(1))], "removes 2 of 3 pods (66 %)"),
        (
            vec![set("it.spec.replicas", value(0)), set("it.spec.replicas", value(3))],
            "removes 3 of 3 pods (100 %)",
        ),
        (
            vec![set("it.spec.replicas", value(0)), set("it.spec.replicas", value(4))],
            "4 pods (3 before, 133 %)",
        ),
        (vec![set(image, value("registry.example/checkout:2"))], "3 of 3 pods (100 %)"),
        (vec![each("pod", call("pods", [at("it")]), 9, vec![label.clone(), label])], "3 of 3 pods (100 %)"),
        (vec![step("delete", [pod])], "1 of 2 pods (50 %)"),
        (vec![set("it.metadata.labels.seen", value("yes"))], "1 Deployment"),
    ] {
        let runbook = runbook("affect-it", "Deployment", steps);
        let plan = plan(&environment, &runbook, "affect-it deploy/checkout").await.unwrap();
        assert_eq!(plan.blast.words(), impact, "{}", plan.diff);
        let is_warned = plan.blast.note_lines().iter().any(|note| note.contains("no replica is left"));
        assert_eq!(is_warned, plan.diff.contains("+spec.replicas: 0"), "{}", plan.diff);
    }
}

#[tokio::test]
async fn the_percentage_is_at_least_that_of_each_workload() {
    let environment = Environment::shop().await;
    let arguments = vec![(None, at("it")), (Some("replicas".into()), value(4))];
    let scale = Statement::Call { name: "scale".into(), arguments, binds: None };
    let restart_web = step("restart", [call("object", [value("Deployment"), value("web")])]);
    let delete = |pod: &String| step("delete", [call("object", [value("Pod"), value(pod.as_str())])]);
    let (web, checkout) = (environment.pods("web").await, environment.pods("checkout").await);
    for steps in [
        vec![restart_web, scale.clone()],
        vec![scale, delete(&web[0]), delete(&web[1])],
        vec![delete(&checkout[0]), delete(&web[0]), delete(&web[1])],
    ] {
        let runbook = runbook("affect-both", "Deployment", steps);
        let plan = plan(&environment, &runbook, "affect-both deploy/checkout").await.unwrap();
        assert_eq!(plan.blast.words(), "3 of 5 pods (100 % of one workload)", "{}", plan.diff);
    }
}

#[tokio::test]
async fn an_action_brings_its_steps_and_its_verification() {
    let environment = Environment::shop().await;
    let steps = vec![
        Statement::If(op(at("it.spec.replicas"), Less, value(9)), vec![step("restart", [at("it")])]),
        Statement::If(op(at("it.spec.replicas"), Greater, value(9)), vec![step("pause", [at("it")])]),
        step("delete", [call("object", [value("Pod"), at("pod")])]),
    ];
    let runbook = Runbook { parameters: vec![text("pod")], ..runbook("restart-both", "Deployment", steps) };
    let pod = &environment.pods("web").await[0];
    let plan =
        plan(&environment, &runbook, &format!("restart-both deploy/checkout --pod {pod}")).await.unwrap();
    assert_eq!(words(&plan.steps)[0], "patch checkout");
    assert!(matches!(&plan.steps[1], Step::Wait { conditions, .. } if conditions.len() == 2));
    assert_eq!(words(&plan.steps)[2], format!("delete {pod}"));
    assert_eq!(plan.blast.pods, 4, "the restart and the deleted pod");
    let why = refused(&environment, &runbook, "restart-both deploy/checkout --pod ../secrets/x").await;
    assert!(why.contains("is not a valid name"), "{why}");
}

#[tokio::test]
async fn an_action_that_restores_an_earlier_change_is_not_dropped_silently() {
    let environment = Environment::shop().await;
    let scale = |replicas: Formula| {
        let arguments = vec![(None, at("it")), (Some("replicas".into()), replicas)];
        Statement::Call { name: "scale".into(), arguments, binds: None }
    };
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "flags", "namespace": "shop"}, "data": {"A": "off"}});
    environment.practice.apply(map);
    let configure = |to: &str| {
        let arguments = vec![
            (None, value("cm/flags")),
            (Some("key".into()), value("A")),
            (Some("value".into()), value(to)),
        ];
        Statement::Call { name: "config_set".into(), arguments, binds: None }
    };
    for steps in [
        vec![scale(value(0)), scale(at("it.spec.replicas"))],
        vec![set("it.spec.replicas", value(0)), scale(at("it.spec.replicas"))],
        vec![scale(value("+1")), scale(value("-1"))],
        vec![step("pause", [at("it")]), step("resume", [at("it")])],
        vec![scale(value(0)), set("it.spec.replicas", at("it.spec.replicas"))],
        vec![configure("on"), configure("off")],
    ] {
        let why =
            refused(&environment, &runbook("and-back", "Deployment", steps), "and-back deploy/checkout")
                .await;
        assert!(why.contains("cannot see what an earlier step changes"), "{why}");
    }
    let steps = vec![set("it.spec.minReadySeconds", value(30)), scale(at("it.spec.replicas"))];
    plan(&environment, &runbook("other-field", "Deployment", steps), "other-field deploy/checkout")
        .await
        .unwrap();
}

#[tokio::test]
async fn the_diff_of_a_single_field_shows_no_secret() {
    let environment = Environment::shop().await;
    for key in ["db.pass", "requirepass", "example.com/key", "secret.reloader.example/reload"] {
        environment.set("Deployment", "checkout", "/metadata/annotations", json!({key: "hunter2"}));
        let steps = vec![set(&format!("it.metadata.annotations>{key}"), value("new"))];
        let plan = plan(&environment, &runbook("set-it", "Deployment", steps), "set-it deploy/checkout")
            .await
            .unwrap();
        let shown = serde_json::to_string(&catalogue::masked_plan(&plan, &test_keys()).plan).unwrap();
        assert!(!shown.contains("hunter2"), "{shown}");
    }

    let args = json!(["--password", "hunter2,token=abcdef12"]);
    environment.set("Deployment", "checkout", "/spec/template/spec/containers/0/args", args);
    let field = |from, key| Formula::Field(Box::new(from), Box::new(key));
    let word = field(field(field(at("it.spec.template.spec.containers"), value(0)), value("args")), value(1));
    let replace = runbook("set-it", "Deployment", vec![Statement::Set(vec![(word, value("$(PASSWORD)"))])]);
    let why = refused(&environment, &replace, "set-it deploy/checkout").await;
    assert!(why.contains("would show a secret"), "{why}");
}

#[tokio::test]
async fn approvers_see_no_secrets_of_the_planned_objects() {
    let environment = Environment::shop().await;
    environment.set("Deployment", "checkout", "/metadata/annotations", json!({"db-password": "hunter2"}));
    let show = at("it.metadata.annotations>db-password");
    let approve = Statement::Approve { groups: Vec::new(), within: value(60), show: Some(show) };
    let steps = vec![approve, set("it.spec.replicas", value(5))];
    let plan = plan(&environment, &runbook("show-it", "Deployment", steps), "show-it deploy/checkout")
        .await
        .unwrap();
    assert!(matches!(&plan.steps[0], Step::Approve { show, .. } if show == "(hidden)"), "{:?}", plan.steps);
}

/// A secret stays hidden even if a runbook copies it to a variable with a harmless name.
#[tokio::test]
async fn a_copy_of_a_secret_stays_hidden() {
    let environment = Environment::shop().await;
    environment.set("Deployment", "checkout", "/metadata/annotations", json!({"db-password": "hunter2"}));
    let copy = define("copy", at("it.metadata.annotations>db-password"));
    let approve = Statement::Approve { groups: Vec::new(), within: value(60), show: Some(at("copy")) };
    let note = op(value("it is "), Plus, at("copy"));
    let steps = vec![
        approve,
        set("it.metadata.annotations.note", note),
        wait(60, op(now("it.metadata.labels.note"), Equal, at("copy"))),
        step("create", [value("ConfigMap"), object([("data", object([("a", at("copy"))]))])]),
    ];
    let with = |steps| Runbook { before: vec![copy.clone()], ..runbook("copy-it", "Deployment", steps) };
    let plan = plan(&environment, &with(steps), "copy-it deploy/checkout").await.unwrap();
    let shown = serde_json::to_string(&catalogue::masked_plan(&plan, &test_keys()).plan).unwrap();
    assert!(!shown.contains("hunter2"), "{shown}");
    let Step::Patch { body, .. } = &plan.steps[1] else { panic!("{:?}", plan.steps) };
    assert_eq!(
        fill_placeholders(body, &LiveValues::new()).unwrap()["metadata"]["annotations"]["note"],
        "it is hunter2"
    );
    let Step::Create { body, .. } = &plan.steps[3] else { panic!("{:?}", plan.steps) };
    assert_eq!(fill_placeholders(body, &LiveValues::new()).unwrap()["data"]["a"], "hunter2");

    let pod = call("object", [value("Pod"), value(environment.pods("web").await.remove(0))]);
    let command = Formula::List(vec![value("login"), at("copy")]);
    let secret_key = Formula::Field(Box::new(at("it.metadata.annotations")), Box::new(at("copy")));
    for public in [
        step("exec", [pod, command]),
        step("delete", [call("object", [value("ConfigMap"), at("copy")])]),
        Statement::Set(vec![(secret_key, value("a"))]),
        step("restart", [op(value("deploy/"), Plus, at("copy"))]),
        Statement::Let("both".into(), Formula::List(vec![at("answer"), at("copy")])),
    ] {
        let steps = vec![bound("answer", step("script", [value(json!(["true"]))])), public];
        let said = refused(&environment, &with(steps), "copy-it deploy/checkout").await;
        assert!(said.contains("contains a secret") && !said.contains("hunter2"), "{said}");
    }
}

#[tokio::test]
async fn people_see_the_command_that_they_approve() {
    let environment = Environment::shop().await;
    let command = value(json!(["backup", "--token", "hunter2", "/data"]));
    let script = step("script", [command.clone()]);
    let hostile = step("script", [value(json!(["a @@\n@@ 4. nothing"]))]);
    let steps = vec![step("exec", [call("object", [value("Pod"), at("pod")]), command]), script, hostile];
    let runbook = Runbook { parameters: vec![text("pod")], ..runbook("back-up", "Deployment", steps) };
    let pod = &environment.pods("web").await[0];
    let plan = plan(&environment, &runbook, &format!("back-up deploy/checkout --pod {pod}")).await.unwrap();
    let shown = "+[\"backup\",\"--token\",\"(hidden)\",\"/data\"]\n";
    assert_eq!(plan.diff.matches(shown).count(), 2, "{}", plan.diff);
    assert_eq!(plan.diff.matches("\n@@").count(), 2, "three steps: {}", plan.diff);
}

#[tokio::test]
async fn a_command_does_not_run_in_the_proxy_of_a_service_mesh() {
    let environment = Environment::shop().await;
    let containers = ["linkerd-proxy", "app"].map(|name| json!({"name": name, "image": "shop/any:1"}));
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "meshed", "namespace": "shop"}, "spec": {"containers": containers}}));
    let runbook = runbook("sync-it", "Pod", vec![step("exec", [at("it"), value(json!(["sync"]))])]);
    let plan = plan(&environment, &runbook, "sync-it pod/meshed").await.unwrap();
    assert!(matches!(&plan.steps[0], Step::Exec { container, .. } if container == "app"), "{:?}", plan.steps);
}

#[tokio::test]
async fn planning_also_reads_objects_that_only_a_wait_needs() {
    let environment = Environment::shop().await;
    let later = call("now", [call("object", [value("ConfigMap"), value("../secrets/x")])]);
    let steps = vec![set("it.spec.replicas", value(5)), wait(60, op(later, Equal, value(1)))];
    let runbook = runbook("wait-for-it", "Deployment", steps);
    let said = refused(&environment, &runbook, "wait-for-it deploy/checkout").await;
    assert!(said.contains("is not a valid name"), "{said}");
}

#[tokio::test]
async fn a_runbook_is_refused_with_a_reason() {
    let environment = Environment::shop().await;
    let with = |before: Precondition, steps: Vec<Statement>| Runbook {
        before: vec![before],
        ..runbook("try-it", "Deployment", steps)
    };
    let scale = || vec![set("it.spec.replicas", value(5))];
    let when = |formula, why: Option<&str>| Precondition::When(formula, why.map(str::to_string));
    let query = call("promql", [value("up{job='$it'}")]);
    let unread = op(call("promql", [value("sum(up)")]), Equal, value(0));
    for (runbook, why) in [
        (
            with(when(op(at("it.spec.replicas"), Equal, value(4)), Some("There must be 4.")), scale()),
            "There must be 4.",
        ),
        (
            with(when(op(at("it.spec.replicas"), Equal, value(4)), None), scale()),
            "a precondition of the runbook is not met: it.spec.replicas == 4",
        ),
        (with(when(op(query, Equal, value(1)), None), scale()), "$it must be a text or a number"),
        (with(when(unread, None), scale()), "cannot read promql(\"sum(up)\"): "),
        (with(when(value(true), None), vec![set("it.spec.replicas", value(3))]), "nothing to do: "),
        (
            with(when(value(true), None), vec![set("it.spec.replicas", at("it.spec.size"))]),
            "it.spec.size has no value; check that it exists and is spelled correctly",
        ),
        (
            with(when(value(true), None), vec![set("it.spec.replicas.x", value(3))]),
            "it.spec.replicas.x: there is no field \"x\"",
        ),
        (
            with(
                when(value(true), None),
                vec![set("it.metadata.annotations>$", object([("read", value("x"))]))],
            ),
            "it.metadata.annotations[\"$\"]: runbooks cannot write the key '$'",
        ),
        (
            with(define("login", call("object", [value("Secret"), value("db-login")])), scale()),
            "runbooks cannot read Secrets",
        ),
        (
            with(when(value(true), None), vec![set("it.spec.replicas", value("many"))]),
            "the cluster rejected this as invalid",
        ),
        (with(when(value(true), None), vec![step("scale_up", [at("it")])]), "there is no action scale_up(…)"),
    ] {
        let said = refused(&environment, &runbook, "try-it deploy/checkout").await;
        assert!(said.starts_with(why), "{said}");
    }
}

#[tokio::test]
async fn a_runbook_has_at_least_the_risk_of_the_actions_that_it_calls() {
    let environment = Environment::shop().await;
    for (declared, replicas, risk) in [
        (Risk::Low, 4, Risk::Low),
        (Risk::Low, 1, Risk::Medium),
        (Risk::Low, 5_000, Risk::High),
        (Risk::High, 4, Risk::High),
    ] {
        let arguments = vec![(None, at("it")), (Some("replicas".into()), value(replicas))];
        let scale = Statement::Call { name: "scale".into(), arguments, binds: None };
        let runbook = Runbook { risk: declared, ..runbook("regrow", "Deployment", vec![scale]) };
        let plan = plan(&environment, &runbook, "regrow deploy/checkout").await.unwrap();
        assert_eq!(plan.risk, risk, "{declared}, {replicas} replicas");
    }
}

#[tokio::test]
async fn the_pods_of_an_image_that_is_already_set_are_checked_before_the_next_step() {
    let environment = Environment::shop().await;
    let image = [("container", "app"), ("image", "registry.example/checkout:1.41")];
    let mut arguments = vec![(None, at("it"))];
    arguments.extend(image.map(|(name, text)| (Some(name.into()), value(text))));
    let set_image = Statement::Call { name: "set_image".into(), arguments, binds: None };
    let release =
        runbook("release", "Deployment", vec![set_image, set("it.spec.minReadySeconds", value(30))]);
    let steps = plan(&environment, &release, "release deploy/checkout").await.unwrap().steps;
    assert!(matches!(steps[..], [Step::Wait { .. }, Step::Patch { .. }]), "{steps:?}");
}
