//! Tests that only an approved plan deletes data, and that no undo does (G7).

use crate::environment::load_runbooks;
use crate::runbook::write::*;
use crate::runner::environment::{Environment, NAMESPACE};
use crate::runner::releases::release::{Helm, LEVEL, WORKLOAD};
use actions::runbook::{Runbook, Statement};
use cluster::Permit;
use engine::gate::SubmitOutcome;
use jiff::Timestamp;
use ledger::RequestOrigin;
use model::FormulaOperation::Equal;
use model::{ObjectRef, RequestId, RequestState};
use serde_json::{Value, json};

const CLAIM: &str = "PersistentVolumeClaim";
const APPROVAL: &str = "[[rule]]\nname = 'one'\naction = '*'\nwhen = 'target.namespace == \"shop\"'\ndecide = 'approve'\nfrom = ['sre']\n";

fn claim() -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    json!({"apiVersion": "v1", "kind": CLAIM, "metadata": {"name": "data", "namespace": NAMESPACE}, "spec": spec})
}

fn is_intact(env: &Environment, api_version: &str, kind: &str, namespace: Option<&str>, name: &str) -> bool {
    let found = env.practice.get(api_version, kind, namespace, name);
    found.is_some_and(|object| object["metadata"]["deletionTimestamp"].is_null())
}

fn has_claim(env: &Environment) -> bool {
    is_intact(env, "v1", CLAIM, Some(NAMESPACE), "data")
}

/// Creates an environment with a runbook, a Deployment `web`, and all rights.
async fn environment(runbook: Runbook) -> Environment {
    let name = runbook.name.replace('-', "_");
    load_runbooks(vec![runbook.load(capacity::BUILT_IN)]);
    let env = Environment::new(&name).await;
    env.deployment("web", 1).await;
    env.admin();
    env.configured(|config| config.kubeconfig.as_mut().expect("a file").set_file_name("admin"))
}

async fn submit(env: &Environment, line: &str) -> SubmitOutcome {
    let (ask, _) = env.plan_at(line, Timestamp::now()).await;
    env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an answer")
}

/// Submits a command, lets Bob approve it, and returns the request with its warnings.
async fn approved(env: &Environment, line: &str) -> (RequestId, Vec<String>) {
    let SubmitOutcome::Request { request, .. } = submit(env, line).await else { panic!("no request") };
    crate::runner::start::order::approve_as(env, "console:bob", request.id).await;
    (request.id, request.plan.blast.note_lines().clone())
}

fn failing_step() -> Statement {
    wait(1, op(now("it.status.readyReplicas"), Equal, value(5)))
}

#[tokio::test]
async fn the_undo_of_a_helm_change_keeps_its_data_and_says_so() {
    let Some(helm) = Helm::new("data_helm_undo").await else { return };
    let (env, _runner) = (&helm.env, helm.env.runner("w1").await);
    let labels = json!({"app": "db"});
    let pods =
        json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "db", "image": "db:1"}]}});
    let db = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": pods,
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "tools"}});
    let with_data = format!("{WORKLOAD}---{LEVEL}---\n{:#}\n---\n{db:#}\n---\n{namespace:#}\n", claim());
    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.0", WORKLOAD).await)).await;
    let upgrade = format!("helm-upgrade web {}", helm.upload("2.0.0", &with_data).await);

    let (state, note) = env.end(env.ask(&format!("{upgrade} --set image=crash")).await).await;
    assert!(has_claim(env) && is_intact(env, "v1", "Namespace", None, "tools"), "{note}");
    assert!(is_intact(env, "apps/v1", "StatefulSet", Some(NAMESPACE), "db"), "{note}");
    assert!(!is_intact(env, "v1", "ConfigMap", Some(NAMESPACE), "level"), "{note}");
    assert_eq!((state, env.image("web").as_str()), (RequestState::RolledBack, "shop/app:1"), "{note}");
    let (_, kept) = note.split_once("Petrel kept ").expect(&note);
    for name in ["PersistentVolumeClaim data", "Namespace tools", "StatefulSet db"] {
        assert!(kept.contains(name), "{note}");
    }
    // The next upgrade takes over the kept objects.
    helm.succeeds(&upgrade).await;
}

#[tokio::test]
async fn a_failed_installation_keeps_its_claim_and_an_approved_uninstall_deletes_it() {
    let Some(mut helm) = Helm::new("data_helm_install").await else { return };
    let runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}---\n{:#}\n", claim())).await;
    let id = helm.env.ask(&format!("helm-install web {chart} --set image=crash")).await;
    let note = helm.env.ends(id, RequestState::RolledBack).await;
    assert!(has_claim(&helm.env) && note.contains("PersistentVolumeClaim data, because"), "{note}");
    helm.succeeds(&format!("helm-install web {chart}")).await;
    runner.stop().await;

    helm.env = helm.env.with_rules(APPROVAL);
    let _runner = helm.env.runner("w2").await;
    let (id, warnings) = approved(&helm.env, "helm-uninstall web").await;
    assert!(warnings.concat().contains("PersistentVolumeClaim shop/data is deleted"), "{warnings:?}");
    helm.env.ends(id, RequestState::Succeeded).await;
    assert!(!has_claim(&helm.env));
}

#[tokio::test]
async fn the_undo_of_a_runbook_keeps_a_new_claim() {
    let steps = vec![
        step("create", [value(CLAIM), value(claim())]),
        set("it.spec.replicas", value(2)),
        failing_step(),
    ];
    let env =
        environment(Runbook { undo_on_failure: true, ..runbook("data-undo", "Deployment", steps) }).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(env.ask("data-undo deploy/web").await, RequestState::RolledBack).await;
    assert!(has_claim(&env) && note.contains("kept PersistentVolumeClaim data"), "{note}");
    assert_eq!(env.replicas("web"), 1);
}

#[tokio::test]
async fn the_end_of_a_temporary_runbook_keeps_a_new_namespace() {
    let steps = vec![step("create", [value("Namespace"), value(json!({"metadata": {"name": "trial"}}))])];
    let env =
        environment(Runbook { lasts: Some(value(1)), ..runbook("data-trial", "Deployment", steps) }).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(env.ask("data-trial deploy/web").await, RequestState::Succeeded).await;
    assert!(is_intact(&env, "v1", "Namespace", None, "trial"), "{note}");
    assert!(note.contains("Namespace trial, which Petrel kept"), "{note}");
}

#[tokio::test]
async fn an_undo_does_not_give_a_released_volume_the_policy_that_deletes_its_disk() {
    let policy = "volume.spec.persistentVolumeReclaimPolicy";
    let steps = vec![set(policy, value("Retain")), set("it.spec.replicas", value(2)), failing_step()];
    let before = vec![define("volume", call("object", [value("PersistentVolume"), value("disk")]))];
    let runbook = Runbook { undo_on_failure: true, before, ..runbook("data-retain", "Deployment", steps) };
    let env = environment(runbook).await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"},
        "spec": {"capacity": {"storage": "1Gi"}, "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {"namespace": NAMESPACE, "name": "data", "uid": "deleted"}},
        "status": {"phase": "Released"}}));
    let _runner = env.runner("w1").await;
    let (_, note) = env.end(env.ask("data-retain deploy/web").await).await;
    let volume = env.practice.get("v1", "PersistentVolume", None, "disk").expect("the volume");
    assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain", "{note}");
    assert!(note.contains("kept PersistentVolume disk"), "{note}");
}

#[tokio::test]
async fn only_a_plan_that_a_person_has_approved_deletes_a_claim() {
    let steps = vec![step("delete", [call("object", [value(CLAIM), value("data")])])];
    let env = environment(runbook("data-delete", "Deployment", steps)).await;
    env.practice.apply(claim());
    let live = env.practice.get("v1", CLAIM, Some(NAMESPACE), "data").expect("the claim");
    let uid = live["metadata"]["uid"].as_str().map(String::from);
    let object = ObjectRef { uid, ..ObjectRef::new("v1", CLAIM, Some(NAMESPACE), "data") };
    assert!(env.cluster().delete(Permit::FOR_TESTS, &object, None).await.is_err(), "a call outside of a run");

    // The policy allows everything without approval.
    let outcome = format!("{:?}", submit(&env, "data-delete deploy/web").await);
    assert!(outcome.contains("Refuse") && outcome.contains("shop/data is deleted"), "{outcome}");
    assert!(has_claim(&env));

    let env = env.with_rules(APPROVAL);
    let _runner = env.runner("w1").await;
    let (id, _) = approved(&env, "data-delete deploy/web").await;
    env.ends(id, RequestState::Succeeded).await;
    assert!(!has_claim(&env));
}
