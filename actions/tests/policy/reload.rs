//! Tests how Petrel reloads the policy file.

use super::case::{Case, PEOPLE};
use crate::environment::{CATALOGUE, load_runbooks};
use crate::runbook::write::{runbook, set, value};
use actions::policy::PolicyHandle;
use ledger::testing::{PATIENCE, eventually};
use std::{fs, path::Path, time::Duration};
use tokio_util::sync::CancellationToken;

fn replace_by_rename(file: &Path, text: &str) {
    let other = file.with_extension("new");
    fs::write(&other, text).unwrap();
    fs::rename(&other, file).unwrap();
}

/// Waits until the policy in force has another version than `old`.
async fn changed(handle: &PolicyHandle, old: &str) {
    eventually("the changed file to be read", async || handle.current().version() != old).await;
}

#[test]
fn an_invalid_file_is_refused_and_the_old_policy_stays_in_force() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("policy.toml");
    fs::write(&file, PEOPLE).unwrap();
    let handle = PolicyHandle::load(&file, &*CATALOGUE).unwrap();
    let version = handle.current().version().to_string();

    fs::write(&file, "[[rule]]\nname = 1").unwrap();
    let error = handle.reload().unwrap_err();
    assert_eq!((error.line, error.column), (2, 8), "{error}");
    assert_eq!(handle.current().version(), version);
    assert_eq!(handle.reload_error().as_deref(), Some(&error.to_string()));

    fs::remove_file(&file).unwrap();
    assert!(handle.reload().unwrap_err().message.contains("cannot read the policy file"));
    assert_eq!(handle.current().version(), version);

    fs::write(&file, format!("{PEOPLE}# more\n")).unwrap();
    assert_eq!(handle.reload(), Ok(true));
    assert_eq!(handle.reload(), Ok(false));
    assert_ne!(handle.current().version(), version);
    assert_eq!(handle.reload_error(), None);
}

#[test]
fn a_file_with_too_few_approvers_takes_effect_with_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("policy.toml");
    let zoe = "person = [{ name = 'zoe', identities = ['console:zoe'], groups = ['leads', 'dba'] },";
    let with_zoe = PEOPLE.replace("person = [", zoe);
    for (approvers, warning) in [
        ("from = ['leads']\nvotes = 2", "too few people are in leads (1 of 2)"),
        ("from = ['dba', 'automation']", "too few people are in dba or automation (0 of 1)"),
        ("from = ['dba']", "nobody is in the group 'dba'"),
        ("from = ['duty']\n[[on_call]]\nname = 'duty'\nfrom = ['dba']", "nobody is in the group 'dba'"),
    ] {
        let rule = format!("[[rule]]\nname = 'r'\naction = 'scale'\ndecide = 'approve'\n{approvers}\n");
        fs::write(&file, format!("{with_zoe}\n{rule}")).unwrap();
        let handle = PolicyHandle::load(&file, &*CATALOGUE).unwrap();
        assert!(handle.current().warnings().is_empty(), "{approvers}");

        fs::write(&file, format!("{PEOPLE}\n{rule}")).unwrap();
        assert_eq!(handle.reload(), Ok(true));
        let policy = handle.current();
        assert_eq!(policy.who(&"console:zoe".parse().unwrap()), None);
        assert!(policy.warnings().iter().any(|found| found.message.contains(warning)), "{approvers}");
        let decision = Case::new("console:ann", "scale").short(&policy);
        assert!(decision.starts_with("refuse"), "{approvers}: {decision}");
    }
}

#[test]
fn a_missing_file_is_an_error() {
    let error = PolicyHandle::load(Path::new("/nowhere/policy.toml"), &*CATALOGUE).err().unwrap();
    assert!(error.to_string().starts_with("/nowhere/policy.toml:1:1: cannot read"), "{error}");
}

#[tokio::test]
async fn a_file_is_reloaded_after_a_write_a_rename_or_a_new_link() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("policy.toml");
    fs::write(&file, PEOPLE).unwrap();
    let handle = PolicyHandle::load(&file, &*CATALOGUE).unwrap();
    let stop = CancellationToken::new();
    let watch = tokio::spawn({
        let (handle, stop) = (handle.clone(), stop.clone());
        async move { handle.watch(stop).await }
    });

    let version = handle.current().version().to_string();
    fs::write(&file, format!("{PEOPLE}# written\n")).unwrap();
    changed(&handle, &version).await;

    let version = handle.current().version().to_string();
    replace_by_rename(&file, &format!("{PEOPLE}# renamed\n"));
    changed(&handle, &version).await;

    // A file in a mounted ConfigMap is a symbolic link.
    // On an update, the kubelet replaces its folder.
    let version = handle.current().version().to_string();
    let data = folder.path().join("..data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("policy.toml"), format!("{PEOPLE}# linked\n")).unwrap();
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink("..data/policy.toml", &file).unwrap();
    changed(&handle, &version).await;

    stop.cancel();
    tokio::time::timeout(PATIENCE, watch).await.expect("watch should end when told to").unwrap();
}

#[tokio::test]
async fn a_rule_for_all_actions_includes_runbooks_loaded_later() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("policy.toml");
    let rule = "[[rule]]\nname = \"all\"\naction = \"*\"\ndecide = \"allow\"\n";
    fs::write(&file, format!("{PEOPLE}{rule}")).unwrap();
    let handle = PolicyHandle::load(&file, &*CATALOGUE).unwrap();
    let case = Case::new("console:ann", "loaded-later");
    assert_ne!(case.short(&handle.current()), "allow by all");

    let stop = CancellationToken::new();
    let later = runbook("loaded-later", "Deployment", vec![set("it.spec.replicas", value(5))]);
    let check = async {
        // Load the runbook repeatedly, because other tests replace the loaded runbooks.
        while case.short(&handle.current()) != "allow by all" {
            load_runbooks(vec![later.clone().load(capacity::BUILT_IN)]);
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        stop.cancel();
    };
    let both = async { tokio::join!(handle.watch(stop.clone()), check) };
    tokio::time::timeout(PATIENCE, both).await.expect("the policy should be read again");
}
