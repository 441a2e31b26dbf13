//! Tests the release of a Helm chart on two clusters, with the real `helm`.

use crate::{chart::with_tls, helm::Helm};
use serde_json::{Value, json};
use std::process::Command;
use tests::{cluster::Cluster, environment::Environment, environment::token, process::program, wait};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_uploaded_chart_continues_on_the_next_cluster() {
    let Some(helm) = Helm::find() else { return };
    let env = Environment::new().await.expect("an environment");
    let other = Cluster::practice("other", env.folder(), 3).await.expect("another cluster");
    let namespace = env.cluster.namespace.clone();
    let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
    other.apply(&object, false).await.expect("its namespace");
    let config = format!("[[cluster]]\nname = \"other\"\nkubeconfig = \"{}\"\n", other.kubeconfig.display());
    let mut env = env.with_more_config(config).expect("a configuration");
    env.start().await.expect("a replica");

    let folder = env.folder().display().to_string();
    helm.run(&["create", &format!("{folder}/web")]);
    helm.run(&["package", &format!("{folder}/web"), "-d", &folder]);
    let pushed = Command::new(program("petrel"))
        .args(["chart", "push", &format!("{folder}/web-0.1.0.tgz"), "--url", &env.replicas[0].base])
        .env("PETREL_TOKEN", token("ann"))
        .output()
        .expect("petrel");
    let chart = String::from_utf8(pushed.stdout).expect("a name");
    assert!(chart.starts_with("upload/"), "{}", String::from_utf8_lossy(&pushed.stderr));

    let (ann, bob) = (env.api("ann"), env.api("bob"));
    let line = format!("helm-install web {} --then other{}", chart.trim(), env.scope_options());
    let approve = async |id: &str| {
        bob.approve(id).await;
        env.succeeds(id).await;
    };
    approve(&ann.request_for(&line).await).await;
    let next = wait::until("the request for the next cluster", || async {
        let path = "/requests?cluster=other";
        let (_, found): (_, Value) = ann.call(reqwest::Method::GET, path, None, None).await.ok()?;
        Some(found["requests"][0]["id"].as_str()?.to_string())
    })
    .await;
    approve(&next).await;
    let shown = ann.ask("release", "release web").await.expect("an answer");
    // People can upgrade the release with Helm itself.
    let kubeconfig = with_tls(&other.kubeconfig, env.folder()).await.expect("TLS");
    let package = format!("{folder}/web-0.1.0.tgz");
    let upgrade =
        ["upgrade", "web", &package, "-n", &namespace, "--reuse-values", "--disable-openapi-validation"];
    helm.run_in(&kubeconfig, &upgrade);
    let history = helm.run_in(&kubeconfig, &["history", "web", "-n", &namespace]);
    assert!(history.contains("superseded") && history.contains("Upgrade complete"), "{history}");
    let rows = shown["card"]["table"]["rows"].as_array().expect("a table");
    assert_eq!(rows.iter().map(|row| &row[1]).collect::<Vec<_>>(), ["test", "other"], "{shown:#}");
}
