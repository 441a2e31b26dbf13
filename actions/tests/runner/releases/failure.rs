//! Tests changes of Helm releases that fail, are interrupted, or lose their cluster.

use crate::runner::environment::{NAMESPACE, broken_webhook, eventually};
use crate::runner::releases::fixes::end_hook;
use crate::runner::releases::release::{HOOK, Helm, LEVEL, WORKLOAD};
use helm::Revision;
use jiff::Timestamp;
use model::{Condition, ObjectRef, Phase, Plan, RequestState};
use serde_json::json;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

#[tokio::test]
async fn an_upgrade_whose_pods_do_not_start_is_rolled_back() {
    let Some(helm) = Helm::new("release_fails").await else { return };
    let _runner = helm.env.runner("w1").await;
    let template = [WORKLOAD, "{{ if not .Values.bare }}\n---", LEVEL, "{{ end }}"].concat();
    let chart = helm.upload("1.0.0", &template).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let upgrade = format!("helm-upgrade web {chart} --set image=crash,bare=true");
    let id = helm.env.ask(&upgrade).await;
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(helm.env.image("web"), "shop/app:1");

    // The rollback cannot restore an object whose deletion waits for a finalizer.
    let mut level = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("it");
    level["metadata"]["finalizers"] = vec!["example.org/in-use"].into();
    helm.env.practice.apply(level);
    let id = helm.env.ask(&upgrade).await;
    let note = helm.env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("ConfigMap level is still being deleted") && note.contains("--to 3"), "{note}");
}

#[tokio::test]
async fn the_undo_of_an_upgrade_replaces_the_pod_that_blocks_a_stateful_set() {
    let Some(helm) = Helm::new("release_stateful").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &WORKLOAD.replace("Deployment", "StatefulSet")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=crash")).await;
    helm.env.ends(id, RequestState::RolledBack).await;
    let pod = helm.env.get("Pod", "web-0").expect("the pod");
    assert_eq!(pod["spec"]["containers"][0]["image"], "shop/app:1");
    let refused = helm.env.refused("helm-rollback web").await;
    assert!(refused.contains("choose a revision with --to"), "the previous revision has failed: {refused}");
}

#[tokio::test]
async fn after_a_failed_rollback_petrel_does_not_say_that_there_is_nothing_to_do() {
    let Some(helm) = Helm::new("release_failed_rollback").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=crash")).await;
    helm.env.until(id, &[RequestState::Verifying]).await;
    helm.env.practice.apply(broken_webhook("UPDATE", "deployments"));
    helm.env.ends(id, RequestState::Unknown).await;
    let refused = helm.env.refused("helm-rollback web").await;
    assert!(refused.contains("did not succeed. Choose a revision with --to"), "{refused}");
}

#[tokio::test]
async fn the_repetition_of_a_failed_upgrade_checks_the_workloads_that_it_does_not_change() {
    let Some(helm) = Helm::new("release_failed_newest").await else { return };
    let _runner = helm.env.runner("w1").await;
    // Leave out the Secret, whose random value changes with each upgrade.
    let (deployment, _) = WORKLOAD.split_once("---").expect("two objects");
    let chart = helm.upload("1.0.0", deployment).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let broken = helm.upload("1.0.0", &deployment.replace("{{ .Values.image }}", "crash")).await;
    let upgrade = format!("helm-upgrade web {broken}");
    // Leave the release as a failed `helm upgrade --wait` does.
    helm.succeeds(&format!("helm-upgrade web {chart} --set unused=true")).await;
    let mut web = helm.env.get("Deployment", "web").expect("the Deployment");
    web["spec"]["template"]["spec"]["containers"][0]["image"] = "crash".into();
    helm.env.practice.apply(web);
    mark_upgrade_as_failed(&helm);

    let id = helm.env.ask(&upgrade).await;
    // The undo returns to the deployed revision, which differs from the state before the request.
    let note = helm.env.ends(id, RequestState::Unknown).await;
    assert!(note.starts_with("verification failed"), "{note}");
    assert_eq!(helm.env.image("web"), "shop/app:1");
}

#[tokio::test]
async fn the_repetition_of_a_failed_upgrade_checks_the_pods_of_a_workload_without_rollouts() {
    let Some(helm) = Helm::new("release_failed_on_delete").await else { return };
    let _runner = helm.env.runner("w1").await;
    let (web, _) = WORKLOAD.split_once("---").expect("two objects");
    let set = web
        .replace("Deployment", "StatefulSet")
        .replace("  selector:", "  updateStrategy: {type: OnDelete}\n  selector:");
    let chart = helm.upload("1.0.0", &set).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let upgrade = format!("helm-upgrade web {chart} --set image=crash");
    helm.succeeds(&upgrade).await;
    assert!(helm.env.practice.delete("v1", "Pod", Some(NAMESPACE), "web-0"));
    let image = || Some(helm.env.get("Pod", "web-0")?["spec"]["containers"][0]["image"].clone());
    eventually("the broken pod", async || image() == Some(json!("crash"))).await;
    mark_upgrade_as_failed(&helm);

    let (state, note) = helm.env.end(helm.env.ask(&upgrade).await).await;
    assert!(note.starts_with("verification failed"), "{state:?}: {note}");
}

/// Gives the two revisions of `web` the states that a failed upgrade leaves.
fn mark_upgrade_as_failed(helm: &Helm) {
    helm.mark(1, "deployed");
    helm.mark(2, "failed");
}

#[tokio::test]
async fn an_upgrade_does_not_count_as_undone_while_a_pod_runs_it() {
    let Some(helm) = Helm::new("release_on_delete").await else { return };
    let _runner = helm.env.runner("w1").await;
    let (web, _) = WORKLOAD.split_once("---").expect("two objects");
    let db =
        web.replace("Deployment", "StatefulSet").replace("{{ .Release.Name }}", "db").replace("web", "db");
    let db = db.replace("  selector:", "  updateStrategy: {type: OnDelete}\n  selector:");
    let unready = r#"{annotations: {practice.petrel.dev/behaviour: "unready with shop/app:2"}, labels:"#;
    let chart = helm.upload("1.0.0", &format!("{}---{db}", web.replace("{labels:", unready))).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let replace_pod = async |wanted: &str| {
        assert!(helm.env.practice.delete("v1", "Pod", Some(NAMESPACE), "db-0"));
        let image = || Some(helm.env.get("Pod", "db-0")?["spec"]["containers"][0]["image"].clone());
        eventually("the new pod", async || image() == Some(json!(wanted))).await;
    };
    // The second try reuses the revision of the first.
    for _ in 0..2 {
        let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
        helm.env.until(id, &[RequestState::Verifying]).await;
        replace_pod("shop/app:2").await;
        assert!(helm.env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "web"));
        let note = helm.env.ends(id, RequestState::Unknown).await;
        assert!(note.contains("StatefulSet db uses OnDelete updates"), "{note}");
        replace_pod("shop/app:1").await;
    }
}

#[tokio::test]
async fn an_undo_that_discards_a_change_by_hand_does_not_count_as_undone() {
    let Some(helm) = Helm::new("release_differs").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let mut live = helm.env.get("Deployment", "web").expect("it");
    live["spec"]["replicas"] = 5.into();
    helm.env.practice.apply(live);
    helm.env.practice.settled().await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=crash")).await;
    let note = helm.env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("the stored revision differs"), "{note}");
}

#[tokio::test]
async fn a_new_claim_must_be_bound_unless_it_waits_for_a_pod() {
    let Some(helm) = Helm::new("release_claims").await else { return };
    let mut template = String::new();
    for (name, mode) in [("early", "Immediate"), ("late", "WaitForFirstConsumer")] {
        helm.env.practice.apply(json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": name}, "provisioner": "example.org/disk", "volumeBindingMode": mode}));
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
            "spec": {"storageClassName": name, "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}}}});
        template.push_str(&format!("---\n{claim:#}\n"));
    }
    let id = helm.env.ask(&format!("helm-install web {}", helm.upload("1.0.0", &template).await)).await;
    let object = ObjectRef::new("v1", "PersistentVolumeClaim", Some(NAMESPACE), "early");
    let bound = Condition::Field { object, pointer: "/status/phase".into(), equals: json!("Bound") };
    assert_eq!(helm.env.view(id).await.request.plan.verify.conditions, [bound]);
    let _runner = helm.env.runner("w1").await;
    helm.env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_change_that_a_crash_interrupts_is_completed() {
    let Some(helm) = Helm::new("release_crash").await else { return };
    let first = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    helm.env.practice.faults().latency(Duration::from_millis(30));
    eventually("a change in progress", || async {
        helm.history().await.first().is_some_and(Revision::is_pending)
    })
    .await;
    drop(first);
    helm.env.practice.faults().latency(Duration::ZERO);
    let _second = helm.env.runner("w2").await;
    helm.env.ends(id, RequestState::Succeeded).await;
    assert_eq!(helm.env.image("web"), "shop/app:2");
    let statuses = Vec::from_iter(helm.history().await.into_iter().map(|revision| revision.status));
    assert_eq!(statuses, ["deployed", "superseded"]);
}

#[tokio::test]
async fn a_command_that_a_crash_interrupts_in_a_hook_is_completed_without_repeating_the_hook() {
    for event in ["pre-install", "pre-upgrade", "post-upgrade", "pre-rollback"] {
        let Some(helm) = Helm::new(&format!("release_resume_{}", event.replace('-', "_"))).await else {
            return;
        };
        let first = helm.env.runner("w1").await;
        let hook =
            HOOK.replace("pre-upgrade", &format!("{event}, helm.sh/hook-delete-policy: hook-succeeded"));
        let hook = hook.replace("{name: app,", "{name: app, command: [sleep, infinity],");
        let chart = helm.upload("1.0.0", &format!("{WORKLOAD}{hook}")).await;
        let (install, upgrade) =
            (format!("helm-install web {chart}"), format!("helm-upgrade web {chart} --set image=shop/app:2"));
        let (earlier, line, image) = match event {
            "pre-install" => (vec![], install.as_str(), "shop/app:1"),
            "pre-rollback" => (vec![&install, &upgrade], "helm-rollback web", "shop/app:1"),
            _ => (vec![&install], upgrade.as_str(), "shop/app:2"),
        };
        for line in &earlier {
            helm.succeeds(line).await;
        }
        let id = helm.env.ask(line).await;
        eventually("the Job of the hook", async || helm.env.get("Job", "migrate").is_some()).await;
        drop(first);
        end_hook(&helm, "Complete").await;
        let _second = helm.env.runner("w2").await;
        // A second run of the hook would never end.
        helm.env.ends(id, RequestState::Succeeded).await;
        let history = helm.history().await;
        assert_eq!((history.len(), history[0].status.as_str()), (earlier.len() + 1, "deployed"), "{event}");
        assert_eq!(
            (helm.env.image("web").as_str(), helm.env.get("Job", "migrate")),
            (image, None),
            "{event}"
        );
    }
}

#[tokio::test]
async fn an_interrupted_uninstall_does_not_remove_a_new_installation() {
    let Some(helm) = Helm::new("release_crash_reinstalled").await else { return };
    let first = helm.env.runner("w1").await;
    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.0", WORKLOAD).await)).await;
    first.stop().await;
    let id = helm.env.ask_with("helm-uninstall web", |plan| plan.target.uid = Some("earlier".into())).await;
    let (ledger, now) = (&helm.env.ledger, Timestamp::now());
    let claim = ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.unwrap().remove(0);
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({"key": ""}), now).await.unwrap();
    let _second = helm.env.runner("w2").await;
    let (state, note) = helm.env.end(id).await;
    assert!(state != RequestState::Succeeded && helm.env.get("Deployment", "web").is_some(), "{note}");
}

#[tokio::test]
async fn an_interrupted_uninstall_neither_repeats_its_hooks_nor_claims_that_they_succeeded() {
    let Some(helm) = Helm::new("release_crash_hooks").await else { return };
    let chart =
        helm.upload("1.0.0", &format!("{WORKLOAD}{}", HOOK.replace("pre-upgrade", "post-delete"))).await;
    for (has_history, advice) in
        [(true, "add --no-hooks"), (false, "whether its post-delete hooks succeeded")]
    {
        let first = helm.env.runner("w1").await;
        helm.succeeds(&format!("helm-install web {chart}")).await;
        first.stop().await;
        let id = helm.env.ask("helm-uninstall web").await;
        let (ledger, now) = (&helm.env.ledger, Timestamp::now());
        let claim = ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.unwrap().remove(0);
        ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({"key": ""}), now).await.unwrap();
        if has_history {
            helm.mark(1, "uninstalling");
        } else {
            helm.env.practice.delete("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v1");
        }
        let second = helm.env.runner("w2").await;
        let note = helm.env.ends(id, RequestState::Unknown).await;
        assert!(note.contains(advice), "{note}");
        if has_history {
            helm.succeeds("helm-uninstall web --no-hooks").await;
            assert!(helm.history().await.is_empty() && helm.env.get("Deployment", "web").is_none());
        }
        assert_eq!(helm.env.practice.get("batch/v1", "Job", Some(NAMESPACE), "migrate"), None);
        second.stop().await;
    }
}

#[tokio::test]
async fn a_cancelled_change_does_not_start_helm_after_a_crash() {
    let Some(mut helm) = Helm::new("release_cancelled_crash").await else { return };
    helm.env.can_arrive_for = Duration::from_secs(3);
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    let (ledger, now) = (&helm.env.ledger, Timestamp::now());
    let claim = ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.unwrap().remove(0);
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({"key": ""}), now).await.unwrap();
    helm.env.cancel(id).await;
    let _runner = helm.env.runner("w2").await;
    // The dead worker may have installed the chart's definitions, so the run goes through its undo.
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(helm.env.effects(), []);
    assert!(Timestamp::now() >= now + helm.env.can_arrive_for, "a call of helm could still arrive");
}

#[tokio::test]
async fn an_interrupted_install_that_has_expired_names_the_definitions_that_may_remain() {
    let Some(helm) = Helm::new("release_expired_crash").await else { return };
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    let asked = Timestamp::now() - Duration::from_secs(model::APPROVAL_LASTS_S as u64);
    let request = helm.env.planned_at(&format!("helm-install web {chart}"), asked, |_| {}).await;
    let (id, ledger) = (helm.env.submit(&request).await, &helm.env.ledger);
    let soon = asked + Duration::from_secs(1);
    let claim = ledger.runs().claim_runs("dead", Duration::ZERO, 1, soon).await.unwrap().remove(0);
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({"key": ""}), soon).await.unwrap();
    let _runner = helm.env.runner("w2").await;
    let note = helm.env.ends(id, RequestState::Failed).await;
    assert!(note.contains("expired") && note.contains("CustomResourceDefinitions of the chart"), "{note}");
}

#[tokio::test]
async fn the_new_plan_of_an_interrupted_install_names_the_definitions_that_may_remain() {
    let Some(helm) = Helm::new("release_replanned_crash").await else { return };
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    let (ledger, now) = (&helm.env.ledger, Timestamp::now());
    let claim = ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.unwrap().remove(0);
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({"key": ""}), now).await.unwrap();
    helm.env.practice.apply(json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "shops.example.org"},
        "spec": {
            "group": "example.org", "scope": "Namespaced", "names": {"plural": "shops", "kind": "Shop"},
            "versions": [{"name": "v1", "served": true, "storage": true}],
        },
    }));
    let _runner = helm.env.runner("w2").await;
    let request = helm.env.until(id, &[RequestState::Awaiting]).await.request;
    let notes = request.plan.blast.note_lines().join("; ");
    assert!(notes.contains("an interrupted attempt may have installed"), "{notes}: {:?}", request.note);
}

#[tokio::test]
async fn a_hook_that_still_runs_after_the_undo_is_named_and_not_deleted() {
    let Some(helm) = Helm::new("release_hook_runs").await else { return };
    let first = helm.env.runner("w1").await;
    let hook = HOOK.replace("{name: app,", "{name: app, command: [sleep, infinity],");
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}{hook}")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    eventually("the Job of the hook", || async { helm.env.get("Job", "migrate").is_some() }).await;
    drop(first);
    let _second = helm.env.runner("w2").await;
    let progress = async || helm.env.view(id).await.run?.progress.filter(|line| line.contains("hook"));
    eventually("the wait for the hook", progress).await;
    helm.env.cancel(id).await;
    let note = helm.env.ends(id, RequestState::Unknown).await;
    assert!(
        note.contains("but hook Job shop/migrate has not finished") && !note.contains("Undone"),
        "{note}"
    );
    assert_eq!(helm.history().await[0].status, "deployed");
    assert!(helm.env.get("Job", "migrate").is_some());
}

#[tokio::test]
async fn a_change_that_waits_for_its_cluster_says_so() {
    let Some(helm) = Helm::new("release_waits").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    helm.env.practice.faults().latency(Duration::from_millis(100));
    eventually("the new revision", || async {
        helm.env.practice.get("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v1").is_some()
    })
    .await;
    helm.env.practice.faults().refuse(true);
    eventually("the reason on the card", || async {
        let progress = helm.env.view(id).await.run.and_then(|run| run.progress);
        progress.is_some_and(|line| line.starts_with("Trying again: "))
    })
    .await;
}

#[tokio::test]
async fn a_change_that_loses_its_cluster_is_unknown() {
    let Some(helm) = Helm::new("release_lost").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let line = format!("helm-upgrade web {chart} --set image=shop/app:2");
    let id = helm.env.ask_with(&line, |plan| plan.verify.within_s = 1).await;
    helm.env.practice.faults().latency(Duration::from_millis(100));
    eventually("the new revision", || async {
        helm.env.practice.get("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v2").is_some()
    })
    .await;
    helm.env.practice.faults().refuse(true);
    let note = helm.env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("the undo failed too") && !note.contains("Not undone"), "{note}");
}

#[tokio::test]
async fn an_uninstall_that_fails_halfway_says_so() {
    let Some(helm) = Helm::new("release_halfway").await else { return };
    let _runner = helm.env.runner("w1").await;
    let hook = failing_delete_hook();
    helm.env.practice.apply(broken_webhook("DELETE", "configmaps"));
    for (version, template, is_gone) in
        [("1.0.0", format!("{WORKLOAD}{hook}"), true), ("1.0.1", LEVEL.to_string(), false)]
    {
        helm.succeeds(&format!("helm-install web {}", helm.upload(version, &template).await)).await;
        let id = helm.env.ask("helm-uninstall web").await;
        let note = helm.env.ends(id, RequestState::Unknown).await;
        assert!(note.contains("partly uninstalled: "), "{note}");
        assert!(is_gone || note.contains("gate.example.com"), "{note}");
        assert_eq!(helm.history().await.is_empty(), is_gone, "{note}");
    }
}

#[tokio::test]
async fn the_undo_of_an_installation_reports_a_failed_hook() {
    let Some(helm) = Helm::new("release_undo_hook").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}{}", failing_delete_hook())).await;
    let id = helm.env.ask(&format!("helm-install web {chart} --set image=crash")).await;
    let note = helm.env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("partly uninstalled: "), "{note}");
}

fn failing_delete_hook() -> String {
    HOOK.replace("pre-upgrade", "post-delete")
        .replace("spec: {template:", "spec: {backoffLimit: 0, template:")
        .replace("{name: app,", r#"{name: app, command: [sh, "-c", "exit 1"],"#)
}

/// The Helm change takes longer than Petrel's timeout for an unresponsive cluster.
#[tokio::test]
async fn an_error_after_a_long_change_does_not_hide_its_result() {
    let Some(helm) = Helm::new("release_long").await else { return };
    let chart = helm.upload("1.0.0", LEVEL).await;
    let short = |plan: &mut Plan| plan.verify.within_s = 1;
    let id = helm.env.ask_with(&format!("helm-install web {chart}"), short).await;
    helm.env.practice.faults().latency(Duration::from_millis(300));
    let _runner = helm.env.runner("w1").await;
    eventually("the end of the change", || async {
        let name = "sh.helm.release.v1.web.v1";
        let revision = helm.env.practice.get("v1", "Secret", Some(NAMESPACE), name);
        revision.is_some_and(|revision| revision["metadata"]["labels"]["status"] == "deployed")
    })
    .await;
    helm.env.practice.faults().fail_next(1, 503);
    helm.env.practice.faults().latency(Duration::ZERO);
    helm.env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn an_approved_upgrade_survives_a_timeout_of_helm_before_its_change() {
    let Some(helm) = Helm::new("release_slow_helm").await else { return };
    let (program, marker) = (helm.folder.path().join("helm"), helm.folder.path().join("slow"));
    let script = format!(
        "#!/bin/sh\nrm {} 2>&- && exec sleep 60\nexec {} \"$@\"\n",
        marker.display(),
        helm.program.display()
    );
    std::fs::write(&program, script).expect("a file");
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("a program");
    let helm = Helm { env: helm.env.configured(|config| config.helm.program = program), ..helm };
    let first = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    drop(first);
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set replicas=2")).await;
    std::fs::write(&marker, "").expect("a file");
    let _second = helm.env.runner("w2").await;
    helm.env.ends(id, RequestState::Succeeded).await;
    assert!(!marker.exists());
}
