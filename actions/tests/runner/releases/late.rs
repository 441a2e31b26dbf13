//! Tests writes of `helm` that a gateway delivers after it has answered with a timeout.

use crate::runner::environment::{NAMESPACE, eventually};
use crate::runner::releases::release::{HOOK, Helm, LEVEL, WORKLOAD};
use cluster::Permit;
use model::{PatchKind, RequestState};
use serde_json::json;
use std::time::Duration;

const DELAY: Duration = Duration::from_secs(15);

/// Returns an environment whose runners wait long enough for a late write.
async fn patient(name: &str) -> Option<Helm> {
    let mut helm = Helm::new(name).await?;
    helm.env.can_arrive_for = DELAY + Duration::from_secs(3);
    Some(helm)
}

fn deliver_late(helm: &Helm, path: &str) {
    helm.env.practice.faults().fail_only(path);
    helm.env.practice.faults().deliver_late(DELAY);
}

#[tokio::test]
async fn a_late_write_of_an_upgrade_does_not_outlive_the_undo() {
    let Some(helm) = patient("release_late_upgrade").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    deliver_late(&helm, "/deployments/web");
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    eventually("the late write", async || helm.env.image("web") == "shop/app:2").await;
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(helm.env.image("web"), "shop/app:1");
}

#[tokio::test]
async fn a_late_write_of_an_upgrade_does_not_overwrite_a_fix() {
    let Some(helm) = patient("release_late_fix").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    deliver_late(&helm, "/deployments/web");
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    eventually("the failure", async || helm.history().await[0].status == "failed").await;
    change_image(&helm, "shop/app:3").await;
    helm.env.ends(id, RequestState::Failed).await;
    assert_eq!(helm.env.image("web"), "shop/app:3");
}

async fn change_image(helm: &Helm, image: &str) {
    let patch = json!([{"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": image}]);
    let (cluster, web) = (helm.env.admin(), crate::runner::plans::object("web"));
    cluster.patch(Permit::FOR_TESTS, &web, PatchKind::Json, &patch).await.expect("a fix");
}

#[tokio::test]
async fn neither_a_late_write_nor_the_undo_brings_a_deleted_service_back() {
    let Some(helm) = patient("release_late_deleted").await else { return };
    let _runner = helm.env.runner("w1").await;
    let service = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}";
    let chart = helm.upload("1.0.0", service).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let chart = helm.upload("1.0.1", &service.replace("80", "81")).await;
    deliver_late(&helm, "/services/web");
    let id = helm.env.ask(&format!("helm-upgrade web {chart}")).await;
    eventually("the failure", async || helm.history().await[0].status == "failed").await;
    helm.env.practice.delete("v1", "Service", Some(NAMESPACE), "web");
    helm.env.ends(id, RequestState::Failed).await;
    assert_eq!(helm.env.practice.get("v1", "Service", Some(NAMESPACE), "web"), None);
}

#[tokio::test]
async fn an_update_requires_no_version_after_three_conflicts_but_still_after_throttling() {
    let Some(helm) = Helm::new("release_conflict").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let faults = helm.env.practice.faults();
    faults.fail_only("/deployments/web");
    faults.spare_reads(true);
    for (status, image, has_version) in [(409, "shop/app:2", false), (429, "shop/app:3", true)] {
        faults.fail_next(3, status);
        helm.succeeds(&format!("helm-upgrade web {chart} --set image={image}")).await;
        let patch = helm.env.effects().into_iter().rfind(|effect| effect.body["kind"] == "Deployment");
        let metadata = &patch.expect("a patch").body["metadata"];
        assert_eq!(metadata["resourceVersion"].is_string(), has_version, "{metadata}");
        assert_eq!(helm.env.image("web"), image);
    }
}

#[tokio::test]
async fn a_release_keeps_a_character_that_yaml_reads_as_a_line_break() {
    let Some(helm) = Helm::new("release_line_break").await else { return };
    let _runner = helm.env.runner("w1").await;
    for (action, version) in [("helm-install", "1.0.0"), ("helm-upgrade", "1.0.1")] {
        let chart = helm.upload(version, &LEVEL.replace("info", &format!(r#""a\u0085{version}""#))).await;
        helm.succeeds(&format!("{action} web {chart}")).await;
        let level = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("it");
        assert_eq!(level["data"]["LEVEL"], format!("a\u{85}{version}"));
    }
}

#[tokio::test]
async fn a_late_deletion_of_an_upgrade_does_not_remove_what_the_undo_restores() {
    let Some(helm) = patient("release_late_deletion").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}---{LEVEL}")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let bare = helm.upload("1.0.1", WORKLOAD).await;
    deliver_late(&helm, "/configmaps/level");
    let id = helm.env.ask(&format!("helm-upgrade web {bare} --set image=crash")).await;
    helm.env.ends(id, RequestState::RolledBack).await;
    eventually("the late write", async || helm.env.practice.faults().has_delivered_late()).await;
    assert!(helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").is_some());
}

#[tokio::test]
async fn a_late_revision_does_not_block_the_release() {
    let Some(helm) = patient("release_late_revision").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    deliver_late(&helm, "/secrets");
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(helm.history().await[0].status, "deployed");
}

#[tokio::test]
async fn a_late_write_of_an_undo_arrives_before_the_run_ends() {
    let Some(helm) = patient("release_late_undo").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=crash")).await;
    eventually("the broken image", async || helm.env.image("web") == "crash").await;
    deliver_late(&helm, "/deployments/web");
    helm.env.ends(id, RequestState::Unknown).await;
    assert_eq!(helm.env.image("web"), "shop/app:1");
}

#[tokio::test]
async fn a_write_that_hangs_ends_long_before_the_time_limit_of_helm() {
    let Some(helm) = Helm::new("release_hanging_write").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.env.practice.faults().fail_only("/deployments/web");
    helm.env.practice.faults().hang_writes(1);
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    eventually("the write", async || helm.env.practice.faults().has_hung_writes()).await;
    helm.env.advance(Duration::from_secs(65));
    let note = helm.env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("has not answered within 65 s"), "{note}");
}

#[tokio::test]
async fn a_restart_does_not_end_the_wait_for_a_late_write() {
    let Some(helm) = patient("release_late_restart").await else { return };
    let first = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &WORKLOAD.replace("{{ .Values.image }}", "crash")).await;
    deliver_late(&helm, "/secrets");
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    let progress = async || helm.env.view(id).await.run.and_then(|run| run.progress);
    eventually("the wait", async || progress().await.is_some_and(|line| line.contains("unanswered"))).await;
    first.stop().await;
    let _second = helm.env.runner("w2").await;
    helm.env.end(id).await;
    eventually("the late write", async || helm.env.practice.faults().has_delivered_late()).await;
    assert!(helm.history().await.is_empty());
}

#[tokio::test]
async fn after_a_crash_the_undo_waits_for_a_late_write() {
    let Some(helm) = patient("release_late_crash").await else { return };
    let first = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}{HOOK}")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    deliver_late(&helm, "/deployments/web");
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    eventually("the failure", async || helm.history().await[0].status == "failed").await;
    drop(first);
    let _second = helm.env.runner("w2").await;
    eventually("the late write", async || helm.env.image("web") == "shop/app:2").await;
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(helm.env.image("web"), "shop/app:1");
}
