//! Tests changes of a release's history between Petrel's last check and the start of `helm` (G3).

use super::environment::{NAMESPACE, eventually};
use super::release::{HOOK, Helm, LEVEL};
use actions::helm::{Settings, configure};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

/// Runs an approved command, and calls `tamper` right before its `helm` starts.
/// Returns the message of the request.
async fn run_after(helm: &Helm, line: &str, tamper: impl FnOnce()) -> String {
    let id = helm.env.ask(line).await;
    let [program, waiting, go] = ["slow-helm", "waiting", "go"].map(|name| helm.folder.path().join(name));
    let script = format!(
        "#!/bin/sh\n\
         if [ $1 != template ]; then touch {waiting:?}; until [ -e {go:?} ]; do sleep 0.1; done; fi\n\
         exec {:?} \"$@\"\n",
        helm.program
    );
    fs::write(&program, script).expect("a script");
    fs::set_permissions(&program, Permissions::from_mode(0o755)).expect("a program");
    configure(Settings { program, sources: Vec::new() });
    let _runner = helm.env.runner("w2").await;
    eventually("the start of helm", async || waiting.exists()).await;
    tamper();
    fs::write(go, "").expect("a file");
    helm.env.end(id).await.1
}

#[tokio::test]
async fn an_uninstall_runs_no_hook_of_an_older_revision() {
    let Some(helm) = Helm::new("release_race_uninstall").await else { return };
    let runner = helm.env.runner("w1").await;
    let template = format!("{LEVEL}{}", HOOK.replace("pre-upgrade", "pre-delete"));
    let unseen = helm.upload("1.0.0", &template.replace("migrate:1", "unseen:1")).await;
    helm.succeeds(&format!("helm-install web {unseen}")).await;
    helm.succeeds(&format!("helm-upgrade web {}", helm.upload("2.0.0", &template).await)).await;
    runner.stop().await;
    let hide_newest = || {
        assert!(helm.env.practice.delete("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v2"));
    };
    let note = run_after(&helm, "helm-uninstall web", hide_newest).await;
    assert!(note.contains("somebody has replaced a revision"), "{note}");
    assert_eq!(helm.env.practice.get("batch/v1", "Job", Some(NAMESPACE), "migrate"), None);
}

#[tokio::test]
async fn an_upgrade_does_not_start_from_a_revision_with_another_apply_method() {
    let Some(helm) = Helm::new("release_race_method").await else { return };
    let runner = helm.env.runner("w1").await;
    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.0", LEVEL).await)).await;
    runner.stop().await;
    let line = format!("helm-upgrade web {}", helm.upload("2.0.0", &LEVEL.replace("info", "debug")).await);
    let note = run_after(&helm, &line, || helm.forge_field(1, "/apply_method", |_| "csa".into())).await;
    assert!(note.contains("somebody has replaced a revision"), "{note}");
    assert_eq!(helm.history().await.len(), 1);
}
