//! Tests the command `petrel heal replay` with a real database.

use crate::environment::{app, report};
use heal::react::reconciler;
use heal::rules::{Rules, read};
use jiff::{SignedDuration, Timestamp};
use language::StepCatalogue;
use ledger::{private, *};
use serde_json::json;
use std::{path::Path, process::Command};

const POLICY: &str = "[[machine]]\nname = \"healer\"\nidentities = [\"alert:*\"]\n";
const CLUSTER: &str = "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n";
const THEN: &str = "rule \"restart\" {\n  on alert \"Sick\"\n  then [ restart(workload) ]\n}\n";

#[test]
fn petrel_accepts_the_example_rules() {
    let files = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../heal/examples")).unwrap();
    let rules = Rules::load(&files, &StepCatalogue::standard())
        .unwrap_or_else(|refused| panic!("{}", refused.reports.join("\n")));
    assert!(rules.by_title("event disk_full").is_some());
}

/// Runs `petrel heal replay` with these rules. Returns the exit code and the output.
fn replay(config: &Path, rules: &str, more: &[&str]) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.heal"), rules).unwrap();
    let done = Command::new(env!("CARGO_BIN_EXE_petrel"))
        .args(["heal", "replay", "--config"])
        .arg(config)
        .arg("--rules")
        .arg(folder.path())
        .args(more)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    (done.status.code().unwrap(), text)
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_shows_what_changed_rules_would_have_done_in_past_incidents() {
    cluster::install_tls();
    let (url, _) = private::test_database("replay").await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("rules")).unwrap();
    std::fs::write(folder.path().join("rules/a.heal"), THEN).unwrap();
    std::fs::write(folder.path().join("policy.toml"), POLICY).unwrap();
    let text = format!(
        "[database]\nurl = \"{url}\"\nkey_file = \"petrel.key\"\n[policy]\nfile = \"policy.toml\"\n[heal]\nrules = \"rules\"\n{CLUSTER}"
    );
    std::fs::write(folder.path().join("petrel.key"), model::examples::TEST_KEY).unwrap();
    let file = folder.path().join("petrel.toml");
    std::fs::write(&file, &text).unwrap();
    let ledger =
        Ledger::connect(&ConnectSettings { url, connections: 4, keys: model::examples::test_keys() })
            .await
            .unwrap();
    let app =
        app(ledger, &format!("[heal]\nrules = \"{}/rules\"\n{CLUSTER}", folder.path().display()), POLICY);
    app.healer.rules.reload().unwrap();

    // Create incidents of three workloads, two of them critical.
    let now = Timestamp::now();
    let alerts: Vec<_> = [("a", "critical"), ("b", "critical"), ("c", "info")]
        .map(|(name, severity)| {
            json!({"status": "firing", "startsAt": now.to_string(), "endsAt": "0001-01-01T00:00:00Z", "annotations": {},
                "labels": {"alertname": "Sick", "namespace": "shop", "deployment": name, "severity": severity, "cluster": "dead"}})
        })
        .into();
    report(&app, json!(alerts), now).await;
    for stored in app
        .ledger
        .incidents()
        .claim_incidents(10, &[], None, SignedDuration::from_secs(30), now)
        .await
        .unwrap()
        .claimed
    {
        reconciler::reconcile(&app.healer, stored, now).await.unwrap();
    }

    let (code, text) = replay(&file, THEN, &[]);
    assert_eq!(code, 0, "{text}");
    assert!(
        text.contains("3 incidents since") && text.contains("0 would have been different, 3 the same"),
        "{text}"
    );

    let gentler = "rule \"gently\" {\n  on alert \"Sick\" where severity >= 4\n  limit 1 per 1h per namespace\n  when exec \"x\" -> parse(\"y\") > 1\n  then [ rollback(workload) ]\n  verify within 5m { alert resolved }\n}\n";
    let (code, text) = replay(&file, gentler, &["--since", "1h"]);
    assert_eq!(code, 2, "{text}");
    assert!(text.contains("3 would have been different, 0 the same"), "{text}");
    assert_eq!(
        text.matches("\"gently\": rollback (needs approval").count(),
        1,
        "the limit counts what would have been asked: {text}"
    );
    assert!(text.contains("no rule applies: limit 1 per 1h per namespace is false"), "{text}");
    assert!(
        text.contains("no rule applies: severity >= 4 is false") || text.contains("no rule matches"),
        "{text}"
    );

    let (code, text) =
        replay(&file, "rule \"x\" {\n on alert \"Sick\"\n then [ restrat(workload) ]\n}\n", &[]);
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("did you mean `restart`?"), "{text}");
}
