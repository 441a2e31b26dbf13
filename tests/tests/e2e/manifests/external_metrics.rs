//! Runs the script that registers Petrel as the provider of external metrics.

use super::deploy_folder;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// A stand-in for kubectl. It prints the Service of the APIService, and records all other calls.
const KUBECTL: &str = r#"#!/bin/sh
if [ "$1" = get ]; then [ "$PROVIDER" != error ] && printf %s "$PROVIDER"; else { echo "$1"; cat; } >changes; fi
"#;

#[test]
fn the_script_changes_no_api_service_of_another_provider() {
    for (provider, is_free) in [
        ("", true),
        ("petrel/petrel-external-metrics", true),
        ("keda/keda-operator-metrics-apiserver", false),
        ("monitoring/prometheus-adapter", false),
        ("error", false),
    ] {
        for (arguments, change) in
            [(&["register", "ca.crt"][..], "caBundle: UEVN\n"), (&["remove"], "delete")]
        {
            let folder = tempfile::tempdir().expect("a folder");
            let folder = folder.path();
            fs::write(folder.join("ca.crt"), "PEM").expect("a file");
            fs::write(folder.join("kubectl"), KUBECTL).expect("a file");
            fs::set_permissions(folder.join("kubectl"), fs::Permissions::from_mode(0o755)).expect("a mode");
            let mut script = Command::new(deploy_folder().join("external-metrics/apiservice.sh"));
            script.args(arguments).current_dir(folder).env("PROVIDER", provider);
            let output =
                script.env("PATH", format!("{}:/usr/bin:/bin", folder.display())).output().expect("sh");
            let has_changed =
                fs::read_to_string(folder.join("changes")).ok().map(|text| text.contains(change));
            let expected = (is_free, is_free.then_some(true));
            assert_eq!((output.status.success(), has_changed), expected, "{provider} {arguments:?}");
        }
    }
}
