//! Tests that `rightsize`, `capacity` and `resize` give the same advice, and that it is safe to take.

use super::fleet::{MIB, environment, store_load};
use crate::environment::{Environment, ROOM};
use cluster::Permit;
use ledger::testing::eventually;
use model::{ObjectRef, PatchKind};
use serde_json::{Value, json};

fn in_shop(kind: &str, name: &str, spec: Value) -> Value {
    let version = if kind == "Deployment" { "apps/v1" } else { "v1" };
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "shop"}, "spec": spec})
}

/// Adds a Deployment with one pod that has used these cores and mebibytes.
async fn add(env: &Environment, name: &str, mut pod: Value, cores: f64, mebibytes: f64) {
    let labels = json!({"app": name});
    pod["containers"][0]["name"] = name.into();
    pod["containers"][0]["image"] = "example/app:1".into();
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
    env.apply(in_shop("Deployment", name, spec));
    env.settled().await;
    store_load(env, name, 1.0, cores, mebibytes * MIB).await;
}

fn pod(requests: Value, limits: Value) -> Value {
    json!({"containers": [{"resources": {"requests": requests, "limits": limits}}]})
}

/// Checks the advice of `rightsize` and of `capacity`, and returns the answer of `rightsize`.
async fn assert_advice(env: &Environment, name: &str, advice: &str) -> String {
    let said = env.said("ann", &format!("rightsize deploy/{name} -n shop")).await;
    assert!(said.contains(&format!("\"{advice}\"")), "{said}");
    eventually("the same advice in capacity", async || {
        let card = env.answer("ann", "capacity -n shop", &[name]).await;
        let row = card.table.unwrap().rows.into_iter().find(|row| row[0].ends_with(name)).unwrap();
        if row[4].replace(';', ",") == advice { Ok(()) } else { Err(row) }
    })
    .await;
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advice_keeps_the_rules_of_a_limit_range() {
    let env = environment("sizes_range", ROOM).await;
    let limits = json!([
        {"type": "Container", "maxLimitRequestRatio": {"cpu": "5"}, "default": {"cpu": "2"}},
        {"type": "Pod", "min": {"memory": "192Mi"}},
    ]);
    env.apply(in_shop("LimitRange", "team", json!({"limits": limits})));
    add(&env, "ledger", pod(json!({"cpu": "1", "memory": "1Gi"}), json!({})), 0.05, 40.0).await;
    let said = assert_advice(&env, "ledger", "cpu 1 → 400m, memory 1Gi → 192Mi").await;
    assert!(said.contains("LimitRange team"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guaranteed_pod_keeps_its_class_its_whole_cores_and_room_for_its_heap() {
    let env = environment("sizes_guaranteed", ROOM).await;
    let all = json!({"cpu": "3", "memory": "4Gi"});
    let mut java = pod(all.clone(), all);
    java["containers"][0]["args"] = json!(["-XX:MaxHeapSize=1G"]);
    add(&env, "ledger", java, 0.3, 400.0).await;
    let advice = "cpu 3 → 1, cpu limit 3 → 1, memory 4Gi → 1280Mi, memory limit 4Gi → 1280Mi";
    assert_advice(&env, "ledger", advice).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workloads_grow_only_into_the_room_of_the_quotas_that_count_them() {
    let env = environment("sizes_quota", ROOM).await;
    for name in ["ledger", "mailer"] {
        let mut pod = pod(json!({"cpu": "100m", "memory": "128Mi"}), json!({}));
        pod["priorityClassName"] = "high".into();
        add(&env, name, pod, 0.8, 100.0).await;
    }
    for (class, hard) in [("high", "1100m"), ("low", "200m")] {
        let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": [class]});
        let spec = json!({"hard": {"requests.cpu": hard}, "scopeSelector": {"matchExpressions": [scope]}});
        env.apply(in_shop("ResourceQuota", class, spec));
        let quota = ObjectRef::new("v1", "ResourceQuota", Some("shop"), class);
        let status = json!({"status": {"hard": {"requests.cpu": hard}, "used": {"requests.cpu": "200m"}}});
        let cluster = env.app.clusters.get("prod-eu").unwrap();
        cluster
            .patch_subresource(Permit::FOR_TESTS, &quota, "status", PatchKind::Merge, &status)
            .await
            .unwrap();
    }
    // The pod and the extra pod of a rollout share the core that the other workload leaves.
    let said = assert_advice(&env, "mailer", "cpu 100m → 500m").await;
    assert!(said.contains("quota high"), "{said}");
    let said = env.said("ann", "resize ns/shop --only deploy/ledger,deploy/mailer").await;
    assert!(said.contains("ledger: cpu 100m → 500m") && !said.contains("mailer: cpu"), "{said}");
    assert!(said.contains("mailer (limited by quota high)"), "{said}");
}
