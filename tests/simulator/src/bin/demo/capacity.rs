//! The workloads, nodes and volumes with which people can try the advice on capacity.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use simulator::{Practice, Product, definitions};

const SHOP: &str = "shop";
const DATA: &str = "data";
const LOAD: &str = "practice.petrel.dev/load";
const CPU: &str = "practice.petrel.dev/cpu";
const POOL_LABEL: &str = "node.cluster.x-k8s.io/pool";

/// Adds them to a cluster that has the sample shop.
pub async fn seed(cluster: &Practice) {
    let products = [Product::Keda, Product::ArgoRollouts, Product::ClusterApi, Product::Karpenter];
    for definition in products.into_iter().flat_map(definitions) {
        cluster.apply(definition);
    }
    let objects = [
        spiky(),
        with_keda(),
        oversized_rollout(),
        starved(),
        growing_pool(),
        autoscaled_pool(),
        unused_volumes(),
    ];
    for object in objects.concat() {
        cluster.apply(object);
    }
    if let Some(mut claim) = cluster.get("v1", "PersistentVolumeClaim", Some(DATA), "data-db-0") {
        claim["metadata"]["annotations"] =
            json!({"practice.petrel.dev/used": "15Gi", "practice.petrel.dev/bytes-per-day": "400Mi"});
        cluster.apply(claim);
    }
    cluster.settled().await;
}

fn deployment(namespace: &str, name: &str, replicas: u32, [cpu, memory]: [&str; 2]) -> Value {
    let labels = json!({"app": name});
    let container = json!({"name": name, "image": format!("registry.shop.example/{name}:1.4.0"),
        "resources": {"requests": {"cpu": cpu, "memory": memory}, "limits": {"memory": memory}}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": name, "team": namespace}},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})
}

/// A workload whose load jumps at each full hour, faster than its HPA can follow.
fn spiky() -> Vec<Value> {
    let mut offers = deployment(SHOP, "offers", 2, ["500m", "512Mi"]);
    offers["metadata"]["annotations"] = json!({LOAD: "250", "practice.petrel.dev/hourly-spike": "4"});
    let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 70}});
    let hpa = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "offers", "namespace": SHOP},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "offers"},
            "minReplicas": 2, "maxReplicas": 12, "metrics": [{"type": "Resource", "resource": cpu}]}});
    vec![offers, hpa]
}

fn with_keda() -> Vec<Value> {
    let mut mailer = deployment(SHOP, "mailer", 2, ["250m", "256Mi"]);
    mailer["metadata"]["annotations"] = json!({LOAD: "200"});
    let scaled = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject",
        "metadata": {"name": "mailer", "namespace": SHOP},
        "spec": {"scaleTargetRef": {"name": "mailer"}, "minReplicaCount": 1, "maxReplicaCount": 8,
            "triggers": [{"type": "cpu", "metricType": "Utilization", "metadata": {"value": "70"}}]}});
    vec![mailer, scaled]
}

fn oversized_rollout() -> Vec<Value> {
    let mut catalog = deployment(SHOP, "catalog", 4, ["2", "1Gi"]);
    (catalog["apiVersion"], catalog["kind"]) = (json!("argoproj.io/v1alpha1"), json!("Rollout"));
    catalog["metadata"]["annotations"] = json!({LOAD: "400"});
    catalog["spec"]["strategy"] =
        json!({"canary": {"steps": [{"setWeight": 25}, {"pause": {"duration": "20s"}}]}});
    vec![catalog]
}

fn starved() -> Vec<Value> {
    let mut thumbnails = deployment(SHOP, "thumbnails", 2, ["100m", "256Mi"]);
    thumbnails["metadata"]["annotations"] = json!({LOAD: "300"});
    vec![thumbnails]
}

/// A pool of Cluster API, and the workload that will soon fill it.
fn growing_pool() -> Vec<Value> {
    let labels = json!({POOL_LABEL: "indexing"});
    let pool = json!({"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "MachineDeployment",
        "metadata": {"name": "indexing", "namespace": DATA},
        "spec": {"clusterName": "prod-eu", "replicas": 3, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"clusterName": "prod-eu"}}}});
    let mut indexer = deployment(DATA, "indexer", 9, ["3", "4Gi"]);
    indexer["metadata"]["annotations"] = json!({"practice.petrel.dev/pods-per-day": "0.4"});
    let template = &mut indexer["spec"]["template"];
    template["metadata"]["annotations"] = json!({CPU: "2500m"});
    template["spec"]["nodeSelector"] = labels;
    vec![pool, indexer]
}

/// A pool of Karpenter, and a workload that needs more nodes from the third minute of each hour on.
fn autoscaled_pool() -> Vec<Value> {
    let taint = json!({"key": "reports", "effect": "NoSchedule"});
    let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool",
        "metadata": {"name": "reports", "annotations": {"practice.petrel.dev/autoscale": "on"}},
        "spec": {"limits": {"cpu": "160"}, "template": {"spec": {"taints": [taint]}}}});
    let mut reporter = deployment(DATA, "reporter", 3, ["4", "256Mi"]);
    reporter["metadata"]["annotations"] = json!({LOAD: "3000", "practice.petrel.dev/hourly-spike": "4"});
    let pod = &mut reporter["spec"]["template"]["spec"];
    pod["nodeSelector"] = json!({"karpenter.sh/nodepool": "reports"});
    pod["tolerations"] = json!([{"key": "reports", "operator": "Exists"}]);
    let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 70}});
    // The pods of the generated history also come two minutes after their load.
    let behavior = json!({"scaleUp": {"stabilizationWindowSeconds": 120}});
    let hpa = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "reporter", "namespace": DATA},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "reporter"},
            "minReplicas": 2, "maxReplicas": 12, "behavior": behavior, "metrics": [{"type": "Resource", "resource": cpu}]}});
    vec![pool, reporter, hpa]
}

/// A claim that nothing mounts, and a disk whose claim was deleted six weeks ago.
fn unused_volumes() -> Vec<Value> {
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "old-exports", "namespace": DATA},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "500Gi"}}}});
    let (driver, deleted) = ("disks.shop.example", Timestamp::now() - SignedDuration::from_hours(42 * 24));
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": "pv-search-2", "annotations": {"pv.kubernetes.io/provisioned-by": driver}},
        "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "500Gi"}, "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": "Retain", "csi": {"driver": driver, "volumeHandle": "search-2"},
            "claimRef": {"namespace": DATA, "name": "data-search-2", "uid": uuid::Uuid::new_v4().to_string()}},
        "status": {"phase": "Released", "lastPhaseTransitionTime": format!("{deleted:.0}")}});
    vec![claim, volume]
}
