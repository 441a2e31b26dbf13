//! Tests the deletion of unused volumes, and the costs of workloads.

use crate::environment::Environment;
use app::cards::Card;
use ledger::testing::eventually;
use model::{ObjectRef, RequestId};
use serde_json::{Value, json};

const SNAPSHOTS: &str = "snapshot.storage.k8s.io";

/// Installs the kinds for snapshots, and a class for the driver `example.org`.
fn enable_snapshots(env: &Environment) {
    let api_version = format!("{SNAPSHOTS}/v1");
    env.apply(simulator::definition(&api_version, "VolumeSnapshot"));
    let mut classes = simulator::definition(&api_version, "VolumeSnapshotClass");
    classes["metadata"]["name"] = format!("volumesnapshotclasses.{SNAPSHOTS}").into();
    classes["spec"]["names"]["plural"] = "volumesnapshotclasses".into();
    classes["spec"]["scope"] = "Cluster".into();
    env.apply(classes);
    env.apply(
        json!({"apiVersion": api_version, "kind": "VolumeSnapshotClass", "metadata": {"name": "disks"},
        "driver": "example.org", "deletionPolicy": "Delete"}),
    );
}

fn warnings(card: &Card) -> Vec<&str> {
    card.fields.iter().filter(|field| field.label == "Warning").map(|field| field.value.as_str()).collect()
}

/// Returns a pod that mounts the PersistentVolumeClaim `data`.
fn pod() -> Value {
    let container =
        json!({"name": "app", "image": "example/batch:1", "resources": {"requests": {"cpu": "2"}}});
    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "batch", "namespace": "shop"},
        "spec": {"containers": [container], "volumes": [volume]}})
}

fn released_volume() -> Value {
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": "shop", "name": "data", "uid": RequestId::new()});
    json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "pv-1"},
        "spec": {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "claimRef": claim,
            "persistentVolumeReclaimPolicy": "Retain", "storageClassName": "fast", "volumeMode": "Filesystem",
            "csi": {"driver": "example.org", "volumeHandle": "disk-1"}},
        "status": {"phase": "Released", "lastPhaseTransitionTime": "2026-01-01T00:00:00Z"}})
}

/// Simulates the storage driver and the snapshot controller until the disk is deleted. Returns
/// whether there was a snapshot. Without `deletes`, it returns just before the deletion.
async fn storage(env: &Environment, deletes: bool) -> bool {
    let cluster = env.app.clusters.get("prod-eu").unwrap();
    let find = async |api_version: &str, kind: &str, namespace: Option<&str>| {
        let object = ObjectRef::new(api_version, kind, namespace, "pv-1");
        cluster.find(&object).await.unwrap()
    };
    let has_snapshot = eventually("the end of the disk", async || {
        let volume = find("v1", "PersistentVolume", None).await.expect("a volume");
        let snapshot = find(&format!("{SNAPSHOTS}/v1"), "VolumeSnapshot", Some("shop")).await;
        if let Some(mut snapshot) = snapshot.clone().filter(|one| one["status"]["readyToUse"] != true) {
            snapshot["status"]["readyToUse"] = true.into();
            env.apply(snapshot);
        }
        (volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete").then_some(snapshot.is_some())
    })
    .await;
    if deletes {
        env.delete("v1", "PersistentVolume", None, "pv-1");
    }
    has_snapshot
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_nothing_uses_is_found_saved_and_deleted() {
    let env = Environment::new("volumes").await;
    enable_snapshots(&env);
    env.apply(pod());
    env.apply(released_volume());
    env.answer("ann", "find pod/batch", &["1 object"]).await;
    env.delete("v1", "Pod", Some("shop"), "batch");
    let found = env.answer("ann", "volumes --orphaned", &["Pod/batch"]).await;
    assert_eq!(found.title, "1 volume that nothing uses, 10 USD per month");
    let line = &found.fields[0].value;
    assert_eq!(line, "release-volumes pv/pv-1 -c prod-eu --why \"unused volumes\"");

    let card = env.ask(line).await;
    assert_eq!(warnings(&card)[0], "Deletes the disk of shop/data (100Gi, pv-1) after a snapshot");
    assert_eq!(env.click("bob", "approve", &card).await, None);
    assert!(storage(&env, true).await, "a snapshot comes first");
    env.card("ops", "Succeeded").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_stays_unchanged_if_its_snapshot_has_no_namespace() {
    let env = Environment::new("volumes_namespace").await;
    enable_snapshots(&env);
    let mut volume = released_volume();
    volume["spec"]["claimRef"]["namespace"] = "gone".into();
    env.apply(volume);
    let card = env.ask("release-volumes pv/pv-1 --snapshot").await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let card = format!("{:?}", env.card("ops", "Failed").await);
    assert!(card.contains("Namespace gone") && card.contains("othing"), "{card}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_volume_counts_as_unused_while_petrel_may_not_watch_pods() {
    let env = Environment::new("volumes_without_pods").await;
    env.apply(released_volume());
    env.answer("ann", "volumes --orphaned", &["pv-1"]).await;
    env.faults().fail_only("/pods");
    env.faults().fail_share(1.0, 403);
    env.faults().drop_watches();
    let found =
        env.answer("ann", "volumes --orphaned", &["Missing or outdated: pods", "prod-eu is left out"]).await;
    assert_eq!(found.title, "Petrel has too little data to answer");
    // No pod changes, so the resumed watch sends no event.
    env.faults().clear();
    env.answer("ann", "volumes --orphaned", &["pv-1"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_is_stopped_during_the_deletion_does_not_advise_deleting_the_snapshot() {
    let env = Environment::new("volumes_stopped").await;
    enable_snapshots(&env);
    env.apply(released_volume());
    let card = env.ask("release-volumes pv/pv-1 --snapshot").await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    storage(&env, false).await;
    let id = card.subject.unwrap().as_request();
    let view = async || env.app.ledger.requests().view(id).await.unwrap().unwrap();
    let last = view().await.request.plan.steps.len();
    eventually("the last step", async || view().await.steps.len() == last).await;
    env.post("ann", &format!("cancel {id}")).await;
    eventually("the end", async || view().await.request.state.is_final()).await;
    let note = view().await.request.note.unwrap();
    assert!(note.contains("not be safe to restore") && !note.contains("kubectl"), "{note}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_is_deleted_only_if_no_pod_uses_it() {
    let env = Environment::new("volumes_claims").await;
    enable_snapshots(&env);
    env.apply(pod());
    let spec = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
        "storageClassName": "fast", "volumeMode": "Filesystem",
        "claimRef": {"namespace": "shop", "name": "data"}, "csi": {"driver": "example.org", "volumeHandle": "disk-1"}});
    env.apply(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "pv-1"},
        "spec": spec, "status": {"phase": "Bound"}}));
    let spec = json!({"accessModes": ["ReadWriteOnce"], "volumeName": "pv-1", "resources": {"requests": {"storage": "1Gi"}}});
    env.apply(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": spec,
        "metadata": {"name": "data", "namespace": "shop", "finalizers": ["example.org/slow"]}}));
    env.settled().await;
    for (option, says) in [("", "still has a claim"), ("--claims", "can still use the claim")] {
        let refusal = format!("{:?}", env.reply("ann", &format!("release-volumes pv/pv-1 {option}")).await);
        assert!(refusal.contains(says) && refusal.contains("pv-1"), "{refusal}");
    }

    env.delete("v1", "Pod", Some("shop"), "batch");
    let card = env.ask("release-volumes pv/pv-1 --claims --idle 0s").await;
    assert!(card.code.as_ref().unwrap().text.contains("delete PersistentVolumeClaim shop/data"), "{card:#?}");

    // Once the claim is gone, an undo must not restore the policy that deletes the disk.
    let mut volume = env
        .app
        .clusters
        .get("prod-eu")
        .unwrap()
        .get(&ObjectRef::new("v1", "PersistentVolume", None, "pv-1"))
        .await
        .unwrap();
    volume["spec"]["persistentVolumeReclaimPolicy"] = "Delete".into();
    env.apply(volume);
    env.post("ann", "release-volumes pv/pv-1 --claims --snapshot --idle 0s").await;
    let newest = ledger::RequestFilter { limit: 1, whole_plans: true, ..Default::default() };
    let model::Request { id, plan, .. } = env.app.ledger.requests().list(&newest).await.unwrap().remove(0);
    let undo: Vec<String> = plan.undo.iter().map(|step| json!(step.for_display()).to_string()).collect();
    let restores: Vec<usize> = (0..undo.len())
        .filter(|at| undo[*at].contains(r#""persistentVolumeReclaimPolicy":"Delete""#))
        .collect();
    assert_eq!(restores, [undo.len() - 1], "{undo:#?}");
    assert!(matches!(plan.undo[undo.len() - 2].for_display(), model::Step::NoUndo), "{undo:#?}");

    // The note of a stopped run must not advise that either.
    env.post("bob", &format!("approve {id} --why checked")).await;
    let view = async || env.app.ledger.requests().view(id).await.unwrap().unwrap();
    eventually("the deletion of the claim", async || view().await.steps.len() > 3).await;
    env.post("ann", &format!("cancel {id}")).await;
    eventually("the end", async || view().await.request.state.is_final()).await;
    let note = view().await.request.note.unwrap();
    assert!(note.contains("not be safe to restore") && !note.contains("ReclaimPolicy"), "{note}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saving_in_one_namespace_leads_to_a_command_for_its_disks_only() {
    let env = Environment::new("cost_namespace").await;
    let mut foreign = released_volume();
    (foreign["metadata"]["name"], foreign["spec"]["claimRef"]["namespace"]) = ("pv-2".into(), "bank".into());
    env.apply(foreign);
    env.apply(released_volume());
    env.answer("ann", "volumes --orphaned", &["pv-1", "pv-2"]).await;
    let cost = env.answer("ann", "cost -n shop", &["Save 10.00 USD"]).await;
    let mut lines = cost.buttons.iter().filter_map(|button| button.line.as_deref());
    let line = lines.find(|line| line.starts_with("volumes")).expect("a button");
    let found = env.answer("ann", line, &["To delete them"]).await;
    let commands: Vec<&str> = found.fields.iter().map(|field| field.value.as_str()).collect();
    assert_eq!(commands, ["release-volumes pv/pv-1 -c prod-eu --why \"unused volumes\""]);

    // This cluster has no kinds for snapshots.
    let card = env.ask(commands[0]).await;
    assert!(warnings(&card)[0].contains("shop/data (100Gi, pv-1) without a snapshot, because"), "{card:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_card_says_which_volumes_get_a_snapshot() {
    let env = Environment::new("volumes_mixed").await;
    enable_snapshots(&env);
    let mut other = released_volume();
    (other["metadata"]["name"], other["spec"]["csi"]["driver"]) = ("pv-2".into(), "nfs.example.org".into());
    other["spec"]["claimRef"]["namespace"] = "bank".into();
    env.apply(other);
    env.apply(released_volume());
    let card = env.ask("release-volumes pv/pv-1,pv-2").await;
    assert!(warnings(&card)[0].ends_with("shop/data (100Gi, pv-1) after a snapshot"), "{card:#?}");
    assert!(warnings(&card)[1].contains("bank/data (100Gi, pv-2) without a snapshot"), "{card:#?}");
    let refusal = format!("{:?}", env.reply("ann", "release-volumes pv/pv-1,pv-2 --snapshot").await);
    assert!(refusal.contains("cannot get a snapshot"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_can_do_without_a_snapshot() {
    let env = Environment::new("volumes_no_snapshot").await;
    enable_snapshots(&env);
    env.apply(released_volume());
    let card = env.ask("release-volumes pv/pv-1 --no-snapshot").await;
    assert!(warnings(&card)[0].ends_with("without a snapshot, as requested"), "{card:#?}");
    assert_eq!(env.click("bob", "approve", &card).await, None);
    assert!(!storage(&env, true).await);
    env.card("ops", "Succeeded").await;
}

/// Creates a claim in the namespace `shop`, and returns the name of its volume.
async fn claim(env: &Environment, name: &str, mut metadata: Value) -> String {
    (metadata["name"], metadata["namespace"]) = (name.into(), "shop".into());
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    env.apply(
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}),
    );
    env.settled().await;
    env.object("v1", "PersistentVolumeClaim", name)["spec"]["volumeName"].as_str().unwrap().into()
}

/// Returns a workload without pods whose template mounts a claim.
fn stopped(api_version: &str, kind: &str, claim: &str) -> Value {
    let (labels, mut pod) = (json!({"app": claim}), pod()["spec"].take());
    pod["volumes"][0]["persistentVolumeClaim"]["claimName"] = claim.into();
    if kind.ends_with("Job") {
        pod["restartPolicy"] = "Never".into();
    }
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = match kind {
        "CronJob" => json!({"schedule": "0 0 1 1 *", "jobTemplate": {"spec": {"template": template}}}),
        "Job" => json!({"suspend": true, "template": template}),
        _ => json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": template}),
    };
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": claim, "namespace": "shop"}, "spec": spec})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_that_a_stopped_workload_can_want_again_is_neither_listed_nor_deleted() {
    let env = Environment::new("volumes_wanted").await;
    let mut set = stopped("apps/v1", "StatefulSet", "night");
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "disk"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}]);
    env.apply(set);
    let mut wanted = vec![claim(&env, "disk-night-2", json!({})).await];
    for (api_version, kind, name) in [
        ("apps/v1", "Deployment", "uploads"),
        ("batch/v1", "CronJob", "yearly"),
        ("batch/v1", "Job", "queued"),
    ] {
        env.apply(stopped(api_version, kind, name));
        wanted.push(claim(&env, name, json!({})).await);
    }
    let uid = env.object("apps/v1", "Deployment", "uploads")["metadata"]["uid"].clone();
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "uploads", "uid": uid});
    wanted.push(claim(&env, "owned", json!({"ownerReferences": [owner]})).await);
    let labels = json!({"app.kubernetes.io/managed-by": "strimzi-cluster-operator"});
    wanted.push(claim(&env, "operated", json!({"labels": labels})).await);
    let left = claim(&env, "disk-night-old", json!({})).await;

    eventually("the list", async || {
        let said = env.said("ann", "volumes --orphaned --idle 0s -n shop").await;
        let is_right = said.contains(&left) && !wanted.iter().any(|name| said.contains(name));
        if is_right && env.said("ann", "volumes -n shop").await.contains(&wanted[5]) {
            Ok(())
        } else {
            Err(said)
        }
    })
    .await;
    for name in wanted {
        let refusal = env.said("ann", &format!("release-volumes pv/{name} --claims --idle 0s")).await;
        assert!(refusal.contains("can still use the claim"), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_is_unused_after_a_week_or_when_people_ask_for_less() {
    let env = Environment::new("volumes_week").await;
    let name = claim(&env, "export", json!({})).await;
    env.answer("ann", "volumes -n shop", &[&name]).await;
    let found = env.answer("ann", "volumes --orphaned -n shop", &[]).await;
    assert_eq!(found.title, "There are no volumes that nothing uses");
    assert!(found.footer.unwrap().contains("--idle"));
    let refusal = env.said("ann", &format!("release-volumes pv/{name} --claims")).await;
    assert!(refusal.contains("has not been idle for long enough"), "{refusal}");

    let found = env.answer("ann", "volumes --orphaned --idle 0s -n shop", &[&name]).await;
    let card = env.ask(&found.fields[0].value).await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    env.card("ops", "Succeeded").await;
    let volume = ObjectRef::new("v1", "PersistentVolume", None, name);
    assert_eq!(env.app.clusters.get("prod-eu").unwrap().find(&volume).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_stays_if_a_workload_begins_to_want_it_during_the_run() {
    let env = Environment::new("volumes_late_user").await;
    let name = claim(&env, "export", json!({})).await;
    let card = env.ask(&format!("release-volumes pv/{name} --claims --idle 0s")).await;
    // The cluster does not answer the deletion, so the runner tries again.
    env.faults().spare_reads(true);
    env.faults().fail_only("/persistentvolumeclaims/export");
    env.faults().fail_share(1.0, 429);
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let id = card.subject.unwrap().as_request();
    let view = async || env.app.ledger.requests().view(id).await.unwrap().unwrap();
    eventually("the deletion", async || view().await.steps.len() == 3).await;
    env.apply(stopped("apps/v1", "Deployment", "export"));
    eventually("the refusal", async || {
        format!("{:?}", view().await.steps).contains("can still use the claim")
    })
    .await;
}
