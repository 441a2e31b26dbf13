//! Tests the life of PersistentVolumes and their claims.

use crate::world::World;
use serde_json::{Value, json};

const CLAIM: &str = "PersistentVolumeClaim";

/// Creates a claim in the namespace `default`, and returns it after the controllers have seen it.
async fn claim(world: &World, name: &str, volume: Option<&str>) -> Value {
    let mut spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    if let Some(volume) = volume {
        spec["volumeName"] = volume.into();
    }
    world
        .practice
        .apply(json!({"apiVersion": "v1", "kind": CLAIM, "metadata": {"name": name}, "spec": spec}));
    world.practice.settled().await;
    world.practice.get("v1", CLAIM, Some("default"), name).expect("the claim")
}

async fn volume(world: &World, name: &str) -> Value {
    world.practice.settled().await;
    world.practice.get("v1", "PersistentVolume", None, name).unwrap_or_default()
}

async fn change(world: &World, name: &str, field: &str, value: Value) {
    let mut changed = volume(world, name).await;
    changed["spec"][field] = value;
    world.practice.apply(changed);
}

#[tokio::test]
async fn a_claim_gets_a_volume_that_is_deleted_only_with_the_claim() {
    let world = World::new().await;
    let claim = claim(&world, "data", None).await;
    let name = claim["spec"]["volumeName"].as_str().unwrap();
    let bound = volume(&world, name).await;
    assert_eq!(bound["status"]["phase"], "Bound");
    assert_eq!(bound["spec"]["claimRef"]["uid"], claim["metadata"]["uid"]);
    assert_eq!(bound["spec"]["capacity"]["storage"], "1Gi");
    world.practice.delete("v1", CLAIM, Some("default"), "data");
    assert_eq!(volume(&world, name).await, Value::Null);
}

#[tokio::test]
async fn a_retained_volume_is_released_and_binds_again_only_if_somebody_frees_it() {
    let world = World::new().await;
    let first = claim(&world, "data", None).await;
    let name = first["spec"]["volumeName"].as_str().unwrap();
    change(&world, name, "persistentVolumeReclaimPolicy", "Retain".into()).await;
    world.practice.delete("v1", CLAIM, Some("default"), "data");
    let released = volume(&world, name).await;
    assert_eq!(released["status"]["phase"], "Released");
    assert!(released["status"]["lastPhaseTransitionTime"].is_string());
    assert_eq!(claim(&world, "data", Some(name)).await["status"]["phase"], "Pending");

    change(&world, name, "claimRef", json!({"namespace": "default", "name": "data"})).await;
    assert_eq!(volume(&world, name).await["status"]["phase"], "Bound");
    // A bound volume outlasts its own deletion.
    world.practice.delete("v1", "PersistentVolume", None, name);
    assert_eq!(volume(&world, name).await["status"]["phase"], "Bound");
    world.practice.delete("v1", CLAIM, Some("default"), "data");
    assert_eq!(volume(&world, name).await, Value::Null);
}
