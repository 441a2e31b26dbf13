use crate::environment::Environment;
use cluster::Permit;
use model::examples::test_keys;
use model::{PatchKind, Step};
use serde_json::{Value, json};

/// Commands of all actions that change fields.
const PATCHING: [&str; 9] = [
    "restart deploy/checkout",
    "restart sts/db",
    "restart ds/agent",
    "scale deploy/checkout +2",
    "pause deploy/checkout",
    "set-image deploy/checkout app=registry.example/checkout:1.42 proxy=registry.example/proxy:2.1",
    "set-resources deploy/checkout --container app --requests cpu=1,memory=100Mi --limits cpu=2",
    "set-resources deploy/web --limits memory=1Gi",
    "set-resources sts/db --requests cpu=10m",
];
/// Commands of actions that create or delete objects.
const OTHERS: [&str; 2] = ["delete-pod pod/db-1 --force", "run-job cj/nightly-report"];

#[tokio::test]
async fn planning_writes_nothing() {
    let environment = Environment::shop().await;
    for line in PATCHING.iter().chain(&OTHERS) {
        environment.plan(line).await.unwrap_or_else(|error| panic!("{line}: {error}"));
    }
    let audit = environment.practice.audit();
    assert!(audit.len() >= PATCHING.len() + OTHERS.len(), "every plan made a dry run");
    for call in audit {
        assert!(call.dry_run && !call.took_effect(), "{call:?}");
        assert_eq!(call.field_manager, "petrel");
    }
}

#[tokio::test]
async fn the_same_state_gives_the_same_digest() {
    let environment = Environment::shop().await;
    for line in PATCHING.iter().chain(&OTHERS) {
        let (first, second) = (environment.plan(line).await.unwrap(), environment.plan(line).await.unwrap());
        assert_eq!(first, second, "{line}");
        assert_eq!(first.digest(&test_keys()), second.digest(&test_keys()), "{line}");
    }
}

#[tokio::test]
async fn changes_of_the_status_do_not_change_the_digest() {
    let environment = Environment::shop().await;
    for line in [
        "restart deploy/web",
        "set-image deploy/web web=registry.example/web:6",
        "pause deploy/web",
        "set-resources deploy/web --requests cpu=1",
    ] {
        let before = environment.plan(line).await.unwrap();
        let replicas = environment.object("Deployment", "web")["spec"]["replicas"].as_u64().unwrap();
        environment.set("Deployment", "web", "/spec/replicas", json!(replicas + 1));
        environment.practice.settled().await;
        let after = environment.plan(line).await.unwrap();
        assert_ne!(before.resource_version, after.resource_version, "{line}");
        assert_eq!(
            before.digest(&test_keys()),
            after.digest(&test_keys()),
            "{line}\n{}\n{}",
            before.diff,
            after.diff
        );
    }
}

#[tokio::test]
async fn changes_of_the_target_change_the_digest() {
    let environment = Environment::shop().await;
    let before = environment.plan("scale deploy/checkout 5").await.unwrap();
    environment.set("Deployment", "checkout", "/spec/replicas", json!(4));
    assert_ne!(
        before.digest(&test_keys()),
        environment.plan("scale deploy/checkout 5").await.unwrap().digest(&test_keys())
    );

    let before = environment.plan("set-image deploy/web web=registry.example/web:9").await.unwrap();
    environment.release("Deployment", "web", "registry.example/web:6").await;
    assert_ne!(
        before.digest(&test_keys()),
        environment
            .plan("set-image deploy/web web=registry.example/web:9")
            .await
            .unwrap()
            .digest(&test_keys())
    );
}

#[tokio::test]
async fn undo_restores_exactly_the_changed_fields() {
    for line in PATCHING {
        let environment = Environment::shop().await;
        let plan = environment.plan(line).await.unwrap();
        let before = environment.object(&plan.target.kind, &plan.target.name)["spec"].clone();
        environment.take(&plan.steps).await;
        let during = environment.object(&plan.target.kind, &plan.target.name)["spec"].clone();
        assert_ne!(before, during, "{line}");
        environment.take(&plan.undo).await;
        assert_eq!(environment.object(&plan.target.kind, &plan.target.name)["spec"], before, "{line}");
    }
}

#[tokio::test]
async fn undo_keeps_what_others_have_added_to_a_new_collection() {
    let environment = Environment::shop().await;
    let requests = "/spec/template/spec/containers/0/resources/requests";
    let plan = environment.plan("set-resources deploy/web --requests cpu=1").await.unwrap();
    environment.take(&plan.steps).await;
    environment.set("Deployment", "web", &format!("{requests}/memory"), json!("64Mi"));
    environment.take(&plan.undo).await;
    assert_eq!(environment.object("Deployment", "web").pointer(requests), Some(&json!({"memory": "64Mi"})));
}

#[tokio::test]
async fn a_rollback_of_the_first_variable_and_annotation_and_its_undo_keep_those_of_others() {
    let environment = Environment::shop().await;
    let template = || environment.object("Deployment", "web")["spec"]["template"].clone();
    let add = |name: &str| {
        let mut new = template();
        new["metadata"]["annotations"] = json!({name: "1"});
        new["spec"]["containers"][0]["env"] = json!([{"name": name, "value": "1"}]);
        environment.set("Deployment", "web", "/spec/template", new);
    };
    let first = template();
    add("A");
    environment.practice.settled().await;
    let plan = environment.plan("rollback deploy/web --to 1").await.unwrap();
    environment.take(&plan.steps).await;
    assert_eq!(template(), first, "no empty collection remains");
    add("OTHER");
    environment.take(&plan.undo).await;
    assert_eq!(template()["metadata"]["annotations"], json!({"A": "1", "OTHER": "1"}));
    assert_eq!(template()["spec"]["containers"][0]["env"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn the_step_makes_the_change_that_the_dry_run_showed() {
    for line in PATCHING {
        let environment = Environment::shop().await;
        let plan = environment.plan(line).await.unwrap();
        let Step::Patch { object, kind, body } = &plan.steps[0] else { panic!("{line}") };
        let shown = environment.cluster.try_patch(object, *kind, body).await.unwrap();
        let done = environment.cluster.patch(Permit::FOR_TESTS, object, *kind, body).await.unwrap();
        assert_eq!(shown["spec"], done["spec"], "{line}");
    }
}

#[tokio::test]
async fn a_rollback_and_its_undo_are_exact() {
    let environment = Environment::shop().await;
    let image = "/spec/template/spec/containers/0/image";
    let first = environment.object("Deployment", "checkout")["spec"]["template"].clone();
    environment.set("Deployment", "checkout", image, json!("registry.example/checkout:1.42"));
    let mut variables = environment
        .object("Deployment", "checkout")
        .pointer("/spec/template/spec/containers/0/env")
        .unwrap()
        .clone();
    variables.as_array_mut().unwrap().push(json!({"name": "FEATURE", "value": "on"}));
    environment.set("Deployment", "checkout", "/spec/template/spec/containers/0/env", variables);
    environment.practice.settled().await;
    let second = environment.object("Deployment", "checkout")["spec"]["template"].clone();

    let plan = environment.plan("rollback deploy/checkout --to 1").await.unwrap();
    environment.take(&plan.steps).await;
    assert_eq!(environment.object("Deployment", "checkout")["spec"]["template"], first);
    environment.take(&plan.undo).await;
    assert_eq!(environment.object("Deployment", "checkout")["spec"]["template"], second);
    let all = serde_json::to_string(&plan).unwrap();
    assert!(!all.contains("hunter2"), "a secret that does not change is nowhere in the plan: {all}");
}

#[tokio::test]
async fn no_diff_shows_a_secret() {
    let environment = Environment::shop().await;
    for line in PATCHING.iter().chain(&OTHERS) {
        let plan = environment.plan(line).await.unwrap();
        let shown = format!(
            "{}{}{:?}{}",
            plan.summary,
            plan.diff,
            plan.blast,
            serde_json::to_string(&plan.verify).unwrap()
        );
        assert!(!shown.contains("hunter2") && !shown.contains("s3cr3t"), "{line}: {shown}");
    }
}

#[tokio::test]
async fn the_runner_can_add_its_annotation_to_every_step() {
    let environment = Environment::shop().await;
    for line in PATCHING {
        let plan = environment.plan(line).await.unwrap();
        let patches = plan.steps.iter().filter(|step| !matches!(step, Step::Unblock { .. }));
        for step in patches.chain(&plan.undo) {
            let Step::Patch { object, kind, body } = step else { panic!("{line}") };
            assert!(matches!(kind, PatchKind::Merge | PatchKind::Strategic));
            assert!(object.uid.is_some() && body.is_object() && body["metadata"] == Value::Null, "{line}");
        }
        assert!(
            !plan.undo.is_empty() && !plan.verify.conditions.is_empty() && plan.verify.within_s > 0,
            "{line}"
        );
    }
}
