//! Tests that one change has one impact, whether an action, a file or a runbook makes it.

use super::{plan, write::*};
use crate::environment::Environment;
use model::{Plan, Secrecy};
use serde_json::{Value, json};

const IMAGE: &str = "registry.example/db:17";

/// Plans a new image for the StatefulSet `db` as an action, as a file and as a runbook.
async fn in_every_way(environment: &Environment) -> [Plan; 3] {
    let mut db = cluster::objects::configured(&environment.object("StatefulSet", "db"));
    db["spec"]["template"]["spec"]["containers"][0]["image"] = IMAGE.into();
    let steps = vec![set("it.spec.template.spec.containers.db.image", value(IMAGE))];
    [
        environment.plan(&format!("set-image sts/db db={IMAGE}")).await,
        environment.plan_file("apply shop", &db.to_string()).await,
        plan(environment, &runbook("new-db", "StatefulSet", steps), "new-db sts/db").await,
    ]
    .map(Result::unwrap)
}

#[tokio::test]
async fn a_new_image_has_the_same_effect_and_impact_however_it_is_requested() {
    let environment = Environment::shop().await;
    let container =
        |image: &str| json!({"spec": {"template": {"spec": {"containers": {"db": {"image": image}}}}}});
    for plan in in_every_way(&environment).await {
        let [effect] = plan.effects.as_slice() else { panic!("{plan:?}") };
        assert_eq!((&effect.old, &effect.new), (&container("registry.example/db:16"), &container(IMAGE)));
        assert_eq!(plan.blast.words(), "2 of 2 pods (100 %)", "{}", plan.action);
        assert_eq!(plan.blast.budgets, ["db-pdb (0 more)"], "{}", plan.action);
    }
}

#[tokio::test]
async fn no_way_counts_the_pods_of_a_rollout_that_is_held_back() {
    let environment = Environment::shop().await;
    environment.set("StatefulSet", "db", "/spec/updateStrategy", json!({"type": "OnDelete"}));
    environment.practice.settled().await;
    for plan in in_every_way(&environment).await {
        assert_eq!(plan.blast.pods, 0, "{}", plan.action);
        assert!(
            plan.blast.note_lines().iter().any(|note| note.contains("uses OnDelete updates")),
            "{plan:?}"
        );
    }
}

#[tokio::test]
async fn a_workload_counts_once_if_steps_affect_it_in_different_ways() {
    let environment = Environment::shop().await;
    let pods = environment.pods("checkout").await;
    let pod = |index: usize| call("object", [value("Pod"), value(pods[index].as_str())]);
    let steps = vec![step("delete", [pod(0)]), step("delete_pod", [pod(1)])];
    let plan =
        plan(&environment, &runbook("two-ways", "Deployment", steps), "two-ways deploy/checkout").await;
    assert_eq!(plan.unwrap().blast.words(), "2 of 3 pods (66 %)");
}

#[tokio::test]
async fn a_step_that_copies_a_secret_writes_a_hidden_value() {
    let environment = Environment::shop().await;
    environment.set("Deployment", "checkout", "/metadata/annotations", json!({"db-password": "hunter2"}));
    let steps = vec![set("it.metadata.annotations.note", at("it.metadata.annotations>db-password"))];
    let plan =
        plan(&environment, &runbook("copy-one", "Deployment", steps), "copy-one deploy/checkout").await;
    let effects = plan.unwrap().effects;
    assert_eq!(effects[0].secrecy, Secrecy::Hidden);
    let stored: Value = json!(effects);
    assert!(!stored.to_string().contains("hunter2"), "{stored}");
}
