//! Runs `petrel init` with the kubeconfigs that people have.

use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use tests::cluster::Cluster;
use tests::process::program;
use tokio::process::Command;

/// Returns whether the command succeeds, and its output.
async fn petrel(folder: &Path, kubeconfig: &str, arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new(program("petrel"));
    command.args(arguments).current_dir(folder).env("KUBECONFIG", kubeconfig).env("HOME", folder);
    let output = command.output().await.expect("petrel");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[tokio::test]
async fn init_and_its_folder_merge_the_files_of_the_variable_kubeconfig() {
    let folder = tempfile::tempdir().expect("a folder");
    let home = folder.path();
    let cluster = Cluster::practice("eu", home, 1).await.expect("a cluster");
    let whole: Value =
        serde_saphyr::from_str(&fs::read_to_string(&cluster.kubeconfig).expect("a file")).expect("YAML");
    let server = &whole["clusters"][0]["cluster"]["server"];
    let token = whole["users"][0]["user"]["token"].as_str().expect("a token");
    let shared = json!({
        "current-context": "",
        "clusters": [{"name": "eu", "cluster": {"server": server}}],
        "contexts": [{"name": "eu", "context": {"cluster": "eu", "user": "me"}}, {"name": "old", "context": {}}],
    });
    let retired = json!({"name": "retired", "user": {"exec": {"command": "x", "provideClusterInfo": null}}});
    let own =
        json!({"current-context": "eu", "users": [retired, {"name": "me", "user": {"tokenFile": "token"}}]});
    let late = json!({"current-context": "old", "users": [{"name": "me", "user": {"token": "wrong"}}]});
    fs::create_dir(home.join("own")).expect("a folder");
    let files =
        [("shared", shared), ("own/config", own), ("late", late)].map(|(name, it)| (name, it.to_string()));
    for (name, text) in files.into_iter().chain([("own/token", token.into()), ("empty", String::new())]) {
        fs::write(home.join(name), text).expect("a file");
    }
    let (is_written, said) = petrel(home, "missing::empty:shared:own/config:late", &["init"]).await;
    assert!(is_written, "{said}");

    let (_, said) = petrel(&home.join("petrel-home"), "", &["check"]).await;
    assert!(said.contains("ok    cluster main: its credentials have the rights"), "{said}");
    assert!(said.contains("warn  cluster main: it has no Prometheus"), "{said}");
    assert!(said.contains("warn  cluster main: it has no source of alerts"), "{said}");
}

#[tokio::test]
async fn an_unreadable_kubeconfig_is_named_with_its_line() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir(folder.path().join(".kube")).expect("a folder");
    let text = "current-context: eu\nusers:\n- name: me\n  user: {token: s3cret]\n";
    fs::write(folder.path().join(".kube/config"), text).expect("a file");
    // An empty variable means the default file.
    for variable in [".kube/config", ""] {
        let (is_written, said) = petrel(folder.path(), variable, &["init"]).await;
        assert!(!is_written && said.contains(".kube/config is not valid YAML in line 4"), "{said}");
        assert!(!said.contains("s3cret"), "{said}");
    }
}
