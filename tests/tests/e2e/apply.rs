//! Tests the command `apply`, and `petrel apply -f`.

use ledger::RequestFilter;
use serde_json::{Value, json};
use standins::wait;
use std::process::Stdio;
use tests::environment::{Environment, token};
use tests::process::program;
use tokio::{io::AsyncWriteExt, process::Command};

fn config_map(name: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{LEVEL: info}}\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_from_a_terminal_become_one_request() {
    let env = Environment::with_replicas(1).await.expect("an environment");
    let file = env.folder().join("first.yaml").display().to_string();
    std::fs::write(&file, config_map("first")).expect("a file");
    let place = ["-c", "test", "-n", &env.cluster.namespace, "--url", &env.replicas[0].base];
    let apply = async |file: &str, typed: &str| {
        let mut petrel = Command::new(program("petrel"));
        petrel.args(["apply", "--wait", "--why", "a release", "-f", file, "-f", "-"]).args(place);
        petrel.env("PETREL_TOKEN", token("ann"));
        let petrel = petrel.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut petrel = petrel.spawn().expect("petrel");
        let mut input = petrel.stdin.take().expect("an input");
        input.write_all(typed.as_bytes()).await.expect("written");
        petrel
    };
    let wrong = apply(&file, "kind: ConfigMap").await.wait_with_output().await.expect("its output");
    let why = String::from_utf8_lossy(&wrong.stderr);
    assert!(wrong.status.code() == Some(2) && why.contains("object 2 needs apiVersion"), "{why}");

    // Windows programs begin a file with a byte order mark.
    let waiting = apply(&file, &format!("\u{feff}{}", config_map("second"))).await;
    let filter = RequestFilter { action: Some("apply".into()), limit: 9, ..RequestFilter::default() };
    let request = wait::until("the request", || async {
        env.ledger.requests().list(&filter).await.ok()?.into_iter().next()
    })
    .await;
    env.api("bob").approve(&request.id.to_string()).await;
    let done = waiting.wait_with_output().await.expect("its output");
    assert!(done.status.success(), "{}{}", String::from_utf8_lossy(&done.stderr), env.logs());
    for name in ["first", "second"] {
        assert_eq!(env.cluster.get("v1", "ConfigMap", name).await["data"]["LEVEL"], "info");
    }
}

/// Requests a change, approves it, and waits until it has ended in this state.
async fn change(env: &Environment, command: &str, file: Option<&Value>, state: &str) {
    let file = file.map(|file| format!("\n{file}")).unwrap_or_default();
    let id = env.api("ann").request_for(&format!("{command}{}{file}", env.scope_options())).await;
    env.api("bob").approve(&id).await;
    let ended =
        env.api("ann").wait_for(&id, &["succeeded", "unverified", "failed", "rolled_back", "unknown"]).await;
    assert_eq!(ended["state"], state, "{ended:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_removes_a_field_of_the_last_file_that_config_set_has_changed() {
    let env = Environment::with_replicas(1).await.expect("an environment");
    let apply = format!("apply {}", env.cluster.namespace);
    let file =
        |data| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": data});
    change(&env, &apply, Some(&file(json!({"KEPT": "1", "SET": "1", "EDITED": "1"}))), "succeeded").await;
    change(&env, "config-set configmap/web SET=2 ADDED=2", None, "succeeded").await;
    change(&env, "config-set configmap/web SET=3", None, "succeeded").await;
    let edit = json!({"data": {"EDITED": "2"}});
    env.cluster.patch_as_someone_else("v1", "ConfigMap", "web", edit).await.expect("a patch");
    change(&env, &apply, Some(&file(json!({"KEPT": "2"}))), "succeeded").await;
    let data = &env.cluster.get("v1", "ConfigMap", "web").await["data"];
    assert_eq!(*data, json!({"KEPT": "2", "ADDED": "2", "EDITED": "2"}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_removes_a_field_that_an_undo_has_restored() {
    let env = Environment::with_replicas(1).await.expect("an environment");
    let apply = format!("apply {}", env.cluster.namespace);
    let file = |cpu: &str, names: &[&str]| {
        let mut web = tests::cluster::deployment("web", 1);
        let app = &mut web["spec"]["template"]["spec"]["containers"][0];
        app["resources"] = json!({"requests": {"cpu": cpu}});
        app["env"] = names.iter().map(|name| json!({"name": name, "value": "1"})).collect();
        web["spec"]["progressDeadlineSeconds"] = 4.into();
        web
    };
    let variables = async || {
        env.cluster.get("apps/v1", "Deployment", "web").await["spec"]["template"]["spec"]["containers"][0]["env"].clone()
    };
    change(&env, &apply, Some(&file("10m", &["KEPT", "OLD"])), "succeeded").await;
    // No node has this much capacity.
    change(&env, &apply, Some(&file("4000", &["KEPT"])), "rolled_back").await;
    assert_eq!(variables().await[1]["name"], "OLD");
    change(&env, &apply, Some(&file("20m", &["KEPT"])), "succeeded").await;
    assert_eq!(variables().await, json!([{"name": "KEPT", "value": "1"}]));
}
