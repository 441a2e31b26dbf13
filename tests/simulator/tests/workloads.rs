//! Tests the controllers of Deployments, Jobs, CronJobs and autoscalers.

use crate::world::{World, deployment, from, until};
use futures::TryStreamExt;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::ResourceExt;
use kube::api::{ListParams, Patch, PatchParams, PostParams, WatchEvent, WatchParams};
use serde_json::{Value, json};
use simulator::PracticeConfig;
use std::pin::pin;
use std::time::Duration;

fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    object["status"]["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .find(|condition| condition["type"] == kind)
        .unwrap_or(&Value::Null)
}

pub fn new_image(image: &str) -> Patch<Value> {
    Patch::Strategic(
        json!({"spec": {"template": {"spec": {"containers": [{"name": "app", "image": image}]}}}}),
    )
}

async fn patch(world: &World, name: &str, patch: &Patch<Value>) {
    world.api::<Deployment>().patch(name, &PatchParams::default(), patch).await.unwrap();
    world.practice.settled().await;
}

#[tokio::test]
async fn a_rolling_update_never_has_fewer_available_or_more_pods_than_it_may() {
    let world =
        World::with(PracticeConfig { speed: Duration::from_millis(50), ..PracticeConfig::default() }).await;
    let mut four = deployment("a", 4);
    four["spec"]["strategy"] =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 1}});
    world.deploy(four).await;
    world.api::<Deployment>().patch("a", &PatchParams::default(), &new_image("shop/app:2")).await.unwrap();
    let mut steps = 0;
    until("the rollout is complete", async || {
        let pods = world.pods("a").await;
        let living: Vec<_> = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none()).collect();
        let ready = living
            .iter()
            .filter(|pod| {
                pod.status
                    .as_ref()
                    .unwrap()
                    .conditions
                    .iter()
                    .flatten()
                    .any(|is| is.type_ == "Ready" && is.status == "True")
            })
            .count();
        assert!(living.len() <= 5 && ready >= 3, "{} pods, {ready} ready", living.len());
        steps += 1;
        let status = world.object("apps/v1", "Deployment", "a")["status"].clone();
        status["observedGeneration"] == 2
            && status["updatedReplicas"] == 4
            && status["replicas"] == 4
            && status["availableReplicas"] == 4
    })
    .await;
    assert!(steps > 2);
}

/// Real controllers also keep `ProgressDeadlineExceeded` until there is progress. See
/// `syncRolloutStatus` in k8s.io/kubernetes/pkg/controller/deployment/progress.go.
#[tokio::test]
async fn an_exceeded_deadline_stays_with_the_new_generation_until_the_next_rollout_makes_progress() {
    for (strategy, fix) in [("RollingUpdate", "shop/app:1"), ("Recreate", "shop/app:2")] {
        let world = World::new().await;
        let mut stuck = deployment("a", 1);
        stuck["spec"]["strategy"] = json!({"type": strategy});
        world.deploy(stuck).await;
        patch(&world, "a", &new_image("shop/app:nope")).await;
        let exceeded = json!({"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded", "lastUpdateTime": "2026-01-01T00:00:00Z"});
        let deployments = world.api::<Deployment>();
        let status = Patch::Merge(json!({"status": {"conditions": [exceeded]}}));
        deployments.patch_status("a", &PatchParams::default(), &status).await.unwrap();
        world.practice.settled().await;
        let fixed = deployments.patch("a", &PatchParams::default(), &new_image(fix)).await.unwrap();
        let generation = fixed.metadata.generation;
        let watched = WatchParams::default().timeout(20).disable_bookmarks();
        let mut events = pin!(deployments.watch(&watched, &fixed.resource_version().unwrap()).await.unwrap());
        // Collect the reason of the condition `Progressing` from each update of the new generation.
        let mut reasons: Vec<String> = Vec::new();
        while reasons.last().is_none_or(|reason| reason != "NewReplicaSetAvailable") {
            let WatchEvent::Modified(seen) = events.try_next().await.unwrap().unwrap() else { continue };
            let status = seen.status.unwrap();
            if status.observed_generation == generation {
                let progress = status.conditions.into_iter().flatten().find(|is| is.type_ == "Progressing");
                reasons.extend(progress.and_then(|is| is.reason));
            }
        }
        assert_eq!(reasons[0], "ProgressDeadlineExceeded", "{strategy}: {reasons:?}");
    }
}

#[tokio::test]
async fn a_paused_deployment_scales_but_does_not_roll_out() {
    let world = World::new().await;
    world.deploy(deployment("a", 2)).await;
    patch(&world, "a", &Patch::Merge(json!({"spec": {"paused": true}}))).await;
    assert_eq!(
        condition(&world.object("apps/v1", "Deployment", "a"), "Progressing")["reason"],
        "DeploymentPaused"
    );
    patch(&world, "a", &new_image("shop/app:2")).await;
    patch(&world, "a", &Patch::Merge(json!({"spec": {"replicas": 3}}))).await;
    assert_eq!(world.images("a").await, vec!["shop/app:1"; 3]);
    patch(&world, "a", &Patch::Merge(json!({"spec": {"paused": null}}))).await;
    assert_eq!(world.images("a").await, vec!["shop/app:2"; 3]);
}

#[tokio::test]
async fn recreate_ends_all_old_pods_before_it_starts_new_ones() {
    let world =
        World::with(PracticeConfig { speed: Duration::from_millis(60), ..PracticeConfig::default() }).await;
    let mut recreate = deployment("a", 2);
    recreate["spec"]["strategy"] = json!({"type": "Recreate"});
    world.deploy(recreate).await;
    world.api::<Deployment>().patch("a", &PatchParams::default(), &new_image("shop/app:2")).await.unwrap();
    until("the new pods are there", async || {
        let images = world.images("a").await;
        assert!(
            images.iter().all(|image| *image == images[0]),
            "old and new pods run at the same time: {images:?}"
        );
        images == ["shop/app:2", "shop/app:2"]
    })
    .await;
}

#[tokio::test]
async fn replica_sets_beyond_the_history_limit_are_deleted() {
    let world = World::new().await;
    let mut short = deployment("a", 1);
    short["spec"]["revisionHistoryLimit"] = json!(2);
    world.deploy(short).await;
    for version in 2..7 {
        patch(&world, "a", &new_image(&format!("shop/app:{version}"))).await;
    }
    assert_eq!(world.api::<ReplicaSet>().list(&ListParams::default()).await.unwrap().items.len(), 3);
}

fn job(name: &str, command: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"completions": 2, "backoffLimit": 1, "template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "app", "image": "job:1", "command": ["sh", "-c", command]}]}}}})
}

#[tokio::test]
async fn a_job_completes_or_fails_at_its_backoff_limit() {
    let world = World::new().await;
    let jobs = world.api::<Job>();
    for (name, command) in [("good", "echo hello"), ("bad", "echo oh; exit 1")] {
        jobs.create(&PostParams::default(), &from(job(name, command))).await.unwrap();
    }
    world.practice.settled().await;
    let good = world.object("batch/v1", "Job", "good");
    assert_eq!(
        (&condition(&good, "Complete")["status"], &good["status"]["succeeded"]),
        (&json!("True"), &json!(2))
    );
    let bad = world.object("batch/v1", "Job", "bad");
    assert_eq!(
        (&condition(&bad, "Failed")["reason"], &bad["status"]["failed"]),
        (&json!("BackoffLimitExceeded"), &json!(2))
    );
    let pods = world
        .api::<Pod>()
        .list(&ListParams::default().labels("batch.kubernetes.io/job-name=good"))
        .await
        .unwrap()
        .items;
    assert!(
        pods.len() == 2
            && pods.iter().all(|pod| pod.status.as_ref().unwrap().phase.as_deref() == Some("Succeeded"))
    );
}

#[tokio::test]
async fn a_job_that_never_ends_is_deleted_after_its_deadline() {
    let world = World::new().await;
    let mut endless = job("endless", "");
    endless["spec"]["ttlSecondsAfterFinished"] = json!(0);
    endless["spec"]["template"]["spec"]["containers"][0]["command"] = json!(["sleep", "infinity"]);
    world.api::<Job>().create(&PostParams::default(), &from(endless)).await.unwrap();
    world.practice.settled().await;
    let pods = async || world.api::<Pod>().list(&ListParams::default()).await.unwrap().items;
    assert_eq!(pods().await[0].status.as_ref().unwrap().phase.as_deref(), Some("Running"));
    // Set the deadline only now. It counts whole seconds, so it can pass before the pod starts.
    let deadline = Patch::Merge(json!({"spec": {"activeDeadlineSeconds": 1}}));
    world.api::<Job>().patch("endless", &PatchParams::default(), &deadline).await.unwrap();
    until("the Job is gone with its pod", async || {
        pods().await.is_empty() && world.practice.get("batch/v1", "Job", Some("default"), "endless").is_none()
    })
    .await;
}

#[tokio::test]
async fn a_cron_job_that_was_due_starts_its_job() {
    let world = World::new().await;
    let mut spec = job("x", "true")["spec"].clone();
    spec["completions"] = json!(1);
    let cron = json!({"metadata": {"name": "tick"}, "spec": {"schedule": "0 0 * * *", "jobTemplate": {"spec": spec}}});
    let crons = world.api::<CronJob>();
    crons.create(&PostParams::default(), &from(cron)).await.unwrap();
    // Set the last run to a time in the past.
    let past = json!({"status": {"lastScheduleTime": "2026-01-01T00:00:00Z"}});
    crons.patch_status("tick", &PatchParams::default(), &Patch::Merge(past)).await.unwrap();
    world.practice.settled().await;
    let jobs = world.api::<Job>().list(&ListParams::default()).await.unwrap().items;
    assert_eq!(jobs.len(), 1, "several missed times lead to one Job");
    assert_eq!(jobs[0].owner_references()[0].kind, "CronJob");
    assert!(world.object("batch/v1", "CronJob", "tick")["status"]["lastSuccessfulTime"].is_string());
}

#[tokio::test]
async fn a_cron_job_lists_only_the_jobs_that_its_schedule_started() {
    let world = World::new().await;
    let mut spec = job("x", "true")["spec"].clone();
    // The image cannot be pulled, so each Job stays active.
    spec["template"]["spec"]["containers"][0]["image"] = json!("job:nope");
    let cron =
        json!({"metadata": {"name": "tick"}, "spec": {"schedule": "@yearly", "jobTemplate": {"spec": spec}}});
    let crons = world.api::<CronJob>();
    let made = crons.create(&PostParams::default(), &from(cron)).await.unwrap();
    let owner = json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": "tick", "uid": made.uid(), "controller": true});
    let by_hand = json!({"metadata": {"name": "by-hand", "ownerReferences": [owner]}, "spec": spec});
    world.api::<Job>().create(&PostParams::default(), &from(by_hand)).await.unwrap();
    let past = json!({"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}});
    crons.patch_status("tick", &PatchParams::default(), &Patch::Merge(past)).await.unwrap();
    world.practice.settled().await;
    let running = world.api::<Job>().list(&ListParams::default()).await.unwrap().items;
    assert_eq!(running.len(), 2);
    let status = world.object("batch/v1", "CronJob", "tick")["status"].clone();
    let active: Vec<&Value> = status["active"].as_array().unwrap().iter().map(|job| &job["name"]).collect();
    assert!(active.len() == 1 && active[0] != "by-hand", "{active:?}");
    let unexpected = ListParams::default().fields("reason=UnexpectedJob");
    assert_eq!(world.api::<Event>().list(&unexpected).await.unwrap().items.len(), 1);
}

#[tokio::test]
async fn an_autoscaler_scales_by_utilization() {
    let world = World::new().await;
    let mut busy = deployment("a", 2);
    busy["spec"]["template"]["metadata"]["annotations"] = json!({"practice.petrel.dev/cpu": "180m"});
    busy["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "100m"}});
    world.deploy(busy).await;
    let hpa = json!({"metadata": {"name": "a"}, "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}, "maxReplicas": 3}});
    world.api::<HorizontalPodAutoscaler>().create(&PostParams::default(), &from(hpa)).await.unwrap();
    world.practice.settled().await;
    let object = world.object("apps/v1", "Deployment", "a");
    assert_eq!((&object["spec"]["replicas"], &object["status"]["readyReplicas"]), (&json!(3), &json!(3)));
    let status = world.object("autoscaling/v2", "HorizontalPodAutoscaler", "a");
    assert_eq!(
        (&status["status"]["desiredReplicas"], &condition(&status, "ScalingLimited")["reason"]),
        (&json!(3), &json!("TooManyReplicas"))
    );
    let managers = object["metadata"]["managedFields"].as_array().unwrap();
    assert!(
        managers
            .iter()
            .any(|manager| manager["manager"] == "kube-controller-manager"
                && manager["subresource"] == "scale"),
        "{managers:?}"
    );
}
