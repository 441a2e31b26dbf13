//! Petrel judges the releases that others make, and notices errors without a release.

use super::{BROKEN, WORKLOADS, monitor};
use diagnosis::ChangeKind;
use model::incident::{Cause, End, Handling, Incident};
use model::{ReleaseHistory, Target};
use serde_json::{Value, json};
use standins::wait;
use tests::environment::{Environment, EnvironmentOptions, token};
use tests::prometheus::Prometheus;
use tokio::process::Command;

async fn watched() -> Option<(Environment, Prometheus)> {
    if !Prometheus::is_installed() {
        eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
        return None;
    }
    let env = Environment::without_replicas(EnvironmentOptions::default()).await.expect("an environment");
    env.cluster
        .create(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}))
        .await
        .expect("a map");
    for name in WORKLOADS {
        let mut object = tests::cluster::deployment(name, 1);
        let pod = &mut object["spec"]["template"]["spec"];
        if name == "search" {
            pod["volumes"] = json!([{"name": "settings", "configMap": {"name": "settings"}}]);
            pod["containers"][0]["volumeMounts"] = json!([{"name": "settings", "mountPath": "/settings"}]);
        } else if name == "checkout" {
            pod["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
        }
        env.cluster.create(object).await.expect("a deployment");
        env.cluster.ready("Deployment", name, 1).await;
    }
    let prometheus = monitor(&env).await;
    let cluster = env
        .prometheus_cluster_config(&prometheus.url)
        .replace("[cluster.prometheus]", "watch = true\n[cluster.prometheus]");
    let env = env.with_more_config(cluster + "watch_s = 18\n[heal]\npack = true\n").expect("a configuration");
    let env = env.start_replicas(1).await.expect("a replica");
    wait::until("the first inventory", || async {
        let inventory = env.ledger.inventory();
        let history = inventory.release_history(&target(&env, "checkout")).await.ok()?;
        let is_current =
            inventory.is_current("measured", &["configmaps"], jiff::Timestamp::now()).await.ok()?;
        (is_current && history != ReleaseHistory::default()).then_some(())
    })
    .await;
    Some((env, prometheus))
}

fn target(env: &Environment, name: &str) -> Target {
    Target::new("measured", Some(&env.cluster.namespace), "Deployment", name)
}

async fn change(env: &Environment, name: &str, spec: Value) {
    env.cluster
        .patch_as_someone_else("apps/v1", "Deployment", name, json!({"spec": spec}))
        .await
        .expect("a change");
}

async fn release(env: &Environment, name: &str, image: &str) {
    change(env, name, json!({"template": {"spec": {"containers": [{"name": "app", "image": image}]}}})).await;
}

/// Returns the exit code and the output of `petrel ask`.
async fn ask(env: &Environment, options: &[&str], line: &str) -> (Option<i32>, String) {
    let line = format!("{line} -n {} -c measured", env.cluster.namespace);
    let mut petrel = Command::new(tests::process::program("petrel"));
    petrel
        .args(["ask", "--url", &env.replicas[0].base])
        .args(options)
        .arg(line)
        .env("PETREL_TOKEN", token("ann"));
    let output = petrel.output().await.expect("petrel");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

/// Waits for an incident of a workload that is as `is_wanted` says.
async fn incident(
    env: &Environment,
    name: &str,
    is_wanted: impl Fn(&Incident, &Handling) -> bool,
) -> (Incident, Handling) {
    let place = format!("{}/Deployment {name}", env.cluster.namespace);
    wait::until(&format!("the incident of {name}"), || async {
        let all = env.ledger.incidents().list(false, 100).await.ok()?;
        all.into_iter()
            .find(|(incident, handling)| incident.group.place() == place && is_wanted(incident, handling))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_release_by_others_fails_its_pipeline_and_gets_a_proposal_that_heals_it() {
    let Some((env, _prometheus)) = watched().await else { return };
    let (code, said) = ask(&env, &[], "verify deploy/cart --image 2.0").await;
    assert!(code == Some(1) && said.contains("Waiting for the image 2.0"), "{said}");
    let (code, said) = ask(&env, &["--wait"], "verify deploy/cart --image ''").await;
    assert!(code != Some(0) && said.contains("is empty"), "{said}");

    release(&env, "checkout", BROKEN).await;
    release(&env, "cart", "registry.example/shop/app:2.0").await;
    let (code, said) = ask(&env, &["--wait"], "verify deploy/checkout").await;
    assert!(code == Some(1) && said.contains("errors 0.5 % → 35 %") && said.contains(BROKEN), "{said}");
    let (code, said) = ask(&env, &["--wait"], "verify deploy/cart --image 2.0").await;
    assert!(code == Some(0) && said.contains("Verified: errors 0.5 % → 0.5 %"), "{said}");
    let (_, described) = ask(&env, &[], "describe deploy/checkout").await;
    assert!(described.contains("Worse than before"), "{described}");
    let (_, timeline) = ask(&env, &[], "timeline deploy/cart").await;
    assert!(timeline.contains("Verdict about revision 2") && !timeline.contains("Incident"), "{timeline}");

    let (found, handling) = incident(&env, "checkout", |incident, _| !incident.healings.is_empty()).await;
    let release = handling.cause().and_then(Cause::own_change).map(|change| &change.kind);
    assert!(matches!(release, Some(ChangeKind::Release { revision: 2, .. })), "{:?}", handling.cause());
    let proposal = found.healings[0].request.to_string();
    let waits =
        async || env.api("ann").request(&proposal).await.ok().filter(|one| one["state"] == "awaiting");
    assert_eq!(wait::until("the proposal", waits).await["action"], "rollback");
    for voter in ["bob", "cat"] {
        // The policy may need only one of them.
        env.api(voter).vote(&proposal, "approve", None).await.expect("an answer");
    }
    env.api("ann").wait_for(&proposal, &["succeeded"]).await;
    let (ended, _) = incident(&env, "checkout", |incident, _| incident.active == 0).await;
    assert!(matches!(ended.end, None | Some(End::Healed { .. })), "{:?}", ended.end);
    let (code, said) = ask(&env, &["--wait"], "verify deploy/checkout").await;
    assert_eq!(code, Some(0), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sudden_errors_open_an_incident_and_a_harmless_config_map_only_gets_its_verdict() {
    let Some((env, _prometheus)) = watched().await else { return };
    // With three replicas, the service fails a third of its requests. That is no release.
    change(&env, "orders", json!({"replicas": 3})).await;
    let data = json!({"data": {"LOG_LEVEL": "debug"}});
    env.cluster.patch_as_someone_else("v1", "ConfigMap", "settings", data).await.expect("a change");

    let (found, _) = incident(&env, "orders", |_, _| true).await;
    assert_eq!(found.alert_names(), "FailingRequests");
    let verdict = wait::until("the verdict about the reader", || async {
        env.ledger.inventory().watches(&target(&env, "search"), 1).await.ok()?.pop()?.progress.verdicts.pop()
    })
    .await;
    assert!(matches!(verdict.health, model::Health::NotWorse(_)), "{verdict:?}");
    let (code, said) = ask(&env, &["--wait"], "verify deploy/checkout").await;
    assert!(code == Some(1) && said.contains("only when they are restarted"), "{said}");
    assert_eq!(env.ledger.inventory().watches(&target(&env, "cart"), 1).await.expect("no watch"), []);
}
