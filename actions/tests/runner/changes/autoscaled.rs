//! Changes of workloads whose replicas an HPA or KEDA owns.

use super::apply::applied;
use crate::runner::environment::{Environment, NAMESPACE, deployment};
use crate::runner::plans::paused;
use crate::runner::releases::release::{Helm, WORKLOAD};
use crate::runner::undo::correction::typed;
use model::RequestState::Succeeded;
use serde_json::{Value, json};
use simulator::Product;

pub const HPA: (&str, &str) = ("autoscaling/v2", "HorizontalPodAutoscaler");
pub const KEDA: (&str, &str) = ("keda.sh/v1alpha1", "ScaledObject");

/// Starts a cluster with the Deployment `web`, and an autoscaler of this kind for 2 to 10 replicas.
pub async fn environment(name: &str, (version, kind): (&str, &str), replicas: u32) -> Environment {
    let env = Environment::new(&format!("{name}_{}", kind.len())).await;
    simulator::definitions(Product::Keda).into_iter().for_each(|one| drop(env.practice.apply(one)));
    env.deployment("web", replicas).await;
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let spec = if kind == KEDA.1 {
        let triggers = json!([{"type": "prometheus", "metadata": {"query": "up", "threshold": "100"}}]);
        json!({"scaleTargetRef": {"name": "web"}, "minReplicaCount": 2, "maxReplicaCount": 10, "triggers": triggers})
    } else {
        let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}});
        json!({"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 10, "metrics": [{"type": "Resource", "resource": cpu}]})
    };
    let metadata = json!({"name": "web", "namespace": NAMESPACE});
    env.practice.apply(json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}));
    env.practice.settled().await;
    env
}

/// Returns the spec of the HPA that is in effect.
fn hpa(env: &Environment) -> Value {
    let found = ["web", "keda-hpa-web"]
        .into_iter()
        .find_map(|name| env.practice.get(HPA.0, HPA.1, Some(NAMESPACE), name));
    found.unwrap()["spec"].clone()
}

/// Returns the minimum, the replicas and the maximum.
pub async fn state(env: &Environment) -> [i64; 3] {
    env.practice.settled().await;
    let bound = |field: &str| hpa(env)[field].as_i64().unwrap();
    [bound("minReplicas"), env.replicas("web"), bound("maxReplicas")]
}

#[tokio::test]
async fn scale_changes_the_bounds_of_the_owner_of_the_replicas() {
    for owner in [HPA, KEDA] {
        let env = environment("owned_scale", owner, 3).await;
        let _runner = env.runner("first").await;
        for (replicas, expected) in
            [("5", [5, 5, 10]), ("-1", [4, 4, 4]), ("6", [6, 6, 10]), ("0", [6, 0, 10])]
        {
            let id = env.ask(&format!("scale deploy/web {replicas}")).await;
            match replicas {
                "-1" => drop(paused(&env, id).await),
                _ => drop(env.ends(id, Succeeded).await),
            }
            assert_eq!(state(&env).await, expected, "{owner:?} {replicas}");
        }
    }
}

#[tokio::test]
async fn scale_starts_a_workload_that_its_hpa_leaves_stopped() {
    let env = environment("owned_start", HPA, 0).await;
    let _runner = env.runner("first").await;
    env.ends(env.ask("scale deploy/web 3").await, Succeeded).await;
    assert_eq!(state(&env).await, [3, 3, 10]);
}

#[tokio::test]
async fn a_temporary_scale_gives_the_minimum_back() {
    let env = environment("owned_temporary", KEDA, 3).await;
    let (id, _runner) = (env.ask("scale deploy/web 12 --for 1h").await, env.runner("first").await);
    paused(&env, id).await;
    assert_eq!(state(&env).await, [12, 12, 12]);
    env.cancel(id).await;
    env.end(id).await;
    assert_eq!(state(&env).await, [2, 10, 10]);
}

#[tokio::test]
async fn hpa_set_changes_the_bounds_and_the_target_of_either_owner() {
    for (owner, pointer, target) in [
        (HPA, "/metrics/0/resource/target/averageUtilization", json!(60)),
        (KEDA, "/metrics/0/external/target/averageValue", json!("60")),
    ] {
        let env = environment("owned_set", owner, 3).await;
        let _runner = env.runner("first").await;
        env.ends(env.ask("hpa set deploy/web --min 4 --max 20 --target 60").await, Succeeded).await;
        assert_eq!(state(&env).await, [4, 4, 20]);
        assert_eq!(hpa(&env).pointer(pointer), Some(&target));
    }
}

#[tokio::test]
async fn a_file_keeps_the_replicas_of_an_autoscaler_unless_it_stops_the_workload() {
    for owner in [HPA, KEDA] {
        let env = environment("owned_apply", owner, 5).await;
        let _runner = env.runner("first").await;
        for (replicas, image, expected) in [(2, "shop/app:2", 5), (0, "shop/app:3", 0)] {
            let (_, state, note) = applied(&env, &[deployment("web", replicas, image)]).await;
            assert_eq!(
                (state, env.replicas("web"), env.image("web").as_str()),
                (Succeeded, expected, image),
                "{note}"
            );
        }
    }
}

#[tokio::test]
async fn helm_keeps_the_replicas_until_it_deletes_their_autoscaler() {
    const AUTOSCALER: &str = "{{ if not .Values.fixed }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, minReplicas: 4, maxReplicas: 10}
{{ end }}";
    let Some(helm) = Helm::new("owned_helm").await else { return };
    let (env, chart) = (&helm.env, helm.upload("1.0.0", &format!("{WORKLOAD}{AUTOSCALER}")).await);
    let _runner = env.runner("first").await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    assert_eq!(state(env).await, [4, 4, 10]);
    for line in
        [&format!("helm-upgrade web {chart} --set image=shop/app:2,replicas=2"), "helm-rollback web --to 1"]
    {
        let id = env.ask(line).await;
        env.ends(id, Succeeded).await;
        let effects = env.view(id).await.request.plan.effects.clone();
        assert!(effects.iter().all(|effect| effect.new["spec"]["replicas"].is_null()), "{effects:?}");
        // The HPA would hide a reset, because it restores its minimum.
        let patch = env.effects().into_iter().rfind(|call| call.resource == "deployments.apps").unwrap();
        assert!(patch.body["spec"]["replicas"].as_i64().is_none_or(|count| count == 4), "{line}: {patch:?}");
        assert_eq!(env.replicas("web"), 4);
    }
    helm.succeeds(&format!("helm-upgrade web {chart} --set fixed=true,replicas=2")).await;
    assert_eq!(env.replicas("web"), 2);
}

#[tokio::test]
async fn a_request_that_names_an_autoscaler_has_its_workload_as_the_target() {
    let env = environment("owned_named", KEDA, 3).await;
    let _runner = env.runner("first").await;
    for (named, min) in [("scaledobject/web", 4), ("hpa/keda-hpa-web", 5)] {
        let id = typed(&env, &format!("hpa set {named} --min {min}")).await;
        env.ends(id, Succeeded).await;
        let target = env.view(id).await.request.ask.target;
        assert_eq!((target.kind.as_str(), target.name.as_str()), ("Deployment", "web"));
        assert_eq!(state(&env).await, [min, min, 10]);
    }
}
