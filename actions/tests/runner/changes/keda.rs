//! Changes of ScaledObjects: the targets of their triggers, and pauses.

use super::apply::applied;
use super::autoscaled::{HPA, KEDA, environment};
use crate::runner::environment::{Environment, NAMESPACE, deployment};
use model::RequestState::{RolledBack, Succeeded};
use serde_json::{Value, json};

const PAUSED: &str = "autoscaling.keda.sh/paused";
const PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";

fn scaled_object(env: &Environment) -> Value {
    env.practice.get(KEDA.0, KEDA.1, Some(NAMESPACE), "web").unwrap()
}

/// Replaces the annotations and the triggers of the ScaledObject, and adds `more` to its spec.
async fn configure(env: &Environment, annotations: Value, triggers: Value, mut more: Value) {
    (more["scaleTargetRef"], more["triggers"]) = (json!({"name": "web"}), triggers);
    (more["minReplicaCount"], more["maxReplicaCount"]) = (json!(2), json!(10));
    let metadata = json!({"name": "web", "namespace": NAMESPACE, "annotations": annotations});
    env.practice.apply(json!({"apiVersion": KEDA.0, "kind": KEDA.1, "metadata": metadata, "spec": more}));
    env.practice.settled().await;
}

fn trigger(kind: &str, field: &str, value: &str) -> Value {
    json!({"type": kind, "metadata": {field: value}})
}

fn kafka() -> Value {
    trigger("kafka", "lagThreshold", "50")
}

#[tokio::test]
async fn a_target_gets_the_type_that_its_trigger_reads() {
    let env = environment("keda_type", KEDA, 3).await;
    configure(&env, json!({}), json!([kafka()]), json!({})).await;
    let _runner = env.runner("first").await;
    env.ends(env.ask("hpa set deploy/web --target 1k").await, Succeeded).await;
    assert_eq!(scaled_object(&env)["spec"]["triggers"][0]["metadata"]["lagThreshold"], "1000");
    let why = env.refused("hpa set deploy/web --target 2.5").await;
    assert!(why.contains("whole number"), "{why}");
}

#[tokio::test]
async fn a_change_that_keda_cannot_read_is_undone() {
    let env = environment("keda_ready", KEDA, 3).await;
    // Petrel does not know this scaler, so only KEDA can tell that it needs an integer.
    configure(&env, json!({}), json!([trigger("stan", "lagThreshold", "50")]), json!({})).await;
    let _runner = env.runner("first").await;
    let note = env.ends(env.ask("hpa set deploy/web --target 2.5").await, RolledBack).await;
    assert!(note.contains("lagThreshold"), "{note}");
    assert_eq!(scaled_object(&env)["spec"]["triggers"][0]["metadata"]["lagThreshold"], "50");
}

#[tokio::test]
async fn triggers_of_one_type_are_named_by_their_number() {
    let env = environment("keda_twins", KEDA, 3).await;
    let triggers = ["300", "7"].map(|count| trigger("aws-kinesis-stream", "shardCount", count));
    configure(&env, json!({}), json!(triggers), json!({})).await;
    let why = env.refused("hpa set deploy/web --metric aws-kinesis-stream --target 9").await;
    assert!(why.contains("1 (aws-kinesis-stream, target 300), 2 (aws-kinesis-stream, target 7)"), "{why}");
    let _runner = env.runner("first").await;
    env.ends(env.ask("hpa set deploy/web --metric 2 --target 9").await, Succeeded).await;
    let changed = trigger("aws-kinesis-stream", "shardCount", "9");
    assert_eq!(scaled_object(&env)["spec"]["triggers"], json!([triggers[0], changed]));
}

#[tokio::test]
async fn with_scaling_modifiers_their_target_changes() {
    let env = environment("keda_modifiers", KEDA, 3).await;
    let mut lag = kafka();
    lag["name"] = json!("lag");
    let advanced = json!({"advanced": {"scalingModifiers": {"formula": "lag / 2", "target": "4"}}});
    configure(&env, json!({}), json!([lag]), advanced).await;
    let _runner = env.runner("first").await;
    env.ends(env.ask("hpa set deploy/web --target 6").await, Succeeded).await;
    let hpa = env.practice.get(HPA.0, HPA.1, Some(NAMESPACE), "keda-hpa-web").unwrap();
    assert_eq!(hpa["spec"]["metrics"][0]["external"]["target"]["averageValue"], "6");
    assert_eq!(scaled_object(&env)["spec"]["triggers"], json!([lag]));
}

#[tokio::test]
async fn a_minimum_of_zero_needs_a_trigger_that_works_without_pods() {
    let env = environment("keda_zero", KEDA, 3).await;
    let cpu = json!({"type": "cpu", "metricType": "Utilization", "metadata": {"value": "70"}});
    configure(&env, json!({}), json!([cpu, kafka()]), json!({})).await;
    env.planned("hpa set deploy/web --min 0", |_| {}).await;
    configure(&env, json!({}), json!([cpu]), json!({})).await;
    for command in ["set", "propose"] {
        let why = env.refused(&format!("hpa {command} deploy/web --min 0")).await;
        assert!(why.contains("other than cpu and memory"), "{why}");
    }
}

#[tokio::test]
async fn scale_changes_the_replicas_at_which_a_pause_holds_the_workload() {
    let env = environment("keda_held", KEDA, 3).await;
    configure(&env, json!({PAUSED_REPLICAS: "1"}), json!([kafka()]), json!({})).await;
    assert_eq!(env.replicas("web"), 1);
    let _runner = env.runner("first").await;
    for count in [4, 0] {
        env.ends(env.ask(&format!("scale deploy/web {count}")).await, Succeeded).await;
        let held_at = &scaled_object(&env)["metadata"]["annotations"][PAUSED_REPLICAS];
        assert_eq!((held_at, env.replicas("web")), (&json!(count.to_string()), count));
    }
    let (_, state, note) = applied(&env, &[deployment("web", 3, "shop/app:2")]).await;
    assert_eq!((state, env.replicas("web")), (Succeeded, 0), "{note}");
}

#[tokio::test]
async fn scale_says_that_a_paused_scaled_object_takes_over_again() {
    let env = environment("keda_paused", KEDA, 3).await;
    for (value, is_paused) in [("True", true), ("1", true), ("yes", true), ("False", false), ("0", false)] {
        configure(&env, json!({PAUSED: value}), json!([kafka()]), json!({})).await;
        let request = env.planned("scale deploy/web 12", |_| {}).await;
        let notes = request.plan.blast.note_lines().join("; ");
        let expected = "ScaledObject web is paused, and takes over after the pause, with 2 to 10 replicas";
        assert_eq!(notes.contains(expected), is_paused, "{value}: {notes}");
    }
}

#[tokio::test]
async fn a_plan_names_a_pause_in_one_direction_and_starts_what_keda_leaves_stopped() {
    let env = environment("keda_one_way", KEDA, 3).await;
    for direction in ["in", "out"] {
        let pause = json!({format!("{PAUSED}-scale-{direction}"): "True"});
        configure(&env, pause, json!([kafka()]), json!({"idleReplicaCount": 0})).await;
        for line in ["scale deploy/web 4", "hpa set deploy/web --max 20"] {
            let request = env.planned(line, |_| {}).await;
            let notes = request.plan.blast.note_lines().join("; ");
            let count = notes.matches(&format!("ScaledObject web has paused scaling {direction}:")).count();
            assert_eq!((count, request.plan.risk), (1, model::Risk::Medium), "{line}: {notes}");
        }
    }
    env.deployment("web", 0).await;
    let plan = env.plan_at("scale deploy/web 3", jiff::Timestamp::now()).await.1.unwrap();
    let changed = plan.steps.iter().filter_map(|step| Some(step.object()?.kind.as_str()));
    assert_eq!(Vec::from_iter(changed), ["Deployment", "ScaledObject"]);
}
