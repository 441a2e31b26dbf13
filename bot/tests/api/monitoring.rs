//! Tests that the dashboard and the alert rules in `deploy/` use only metrics that Petrel provides.

use app::metrics::{Metrics, WebhookRefusalReason};
use heal::intake::EventLabels;
use ledger::Gauges;
use model::{Platform, RequestState};
use std::{collections::BTreeSet, process::Command};

/// Returns all words in a text that start with `petrel_`.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("petrel_")).collect()
}

#[test]
fn the_dashboard_and_the_alerts_use_metrics_that_exist() {
    let metrics = Metrics::default();
    metrics.query_duration.observe(0.1);
    metrics.inbox_duration.observe(0.1);
    metrics.chat.delivery_duration.observe(0.1);
    metrics.run_start_duration.observe(0.1);
    metrics.intake.duration.observe(0.1);
    metrics.intake.events.get_or_create(&EventLabels { intake: "prom".into(), outcome: "new" }).inc();
    metrics.count_refused_webhook("prom", WebhookRefusalReason::Proof);
    metrics.count_delivery_failure(Platform::Slack);
    metrics.expect_chat_connection(Platform::Slack);
    metrics.set_refused_file("policy", true);
    metrics.set_unreadable_schedules(0);
    let gauges = Gauges { open_requests: vec![(RequestState::Awaiting, 1)], ..Gauges::default() };
    let text = metrics.text(&gauges);
    let exist = names(&text);
    let files = [
        include_str!("../../../deploy/chart/files/alerts.yaml"),
        include_str!("../../../deploy/chart/files/dashboard.json"),
    ];
    for file in files {
        let used = names(file);
        assert!(used.len() > 5, "{used:?}");
        let unknown: Vec<_> = used.difference(&exist).collect();
        assert!(unknown.is_empty(), "Petrel has no {unknown:?}, only {exist:?}");
        let file = file.replace("\\\"", "\"");
        let buckets: BTreeSet<&str> =
            file.split("_bucket{").skip(1).filter_map(|rest| rest.split('}').next()).collect();
        for bucket in buckets {
            assert!(text.contains(&format!("_bucket{{{bucket}}}")), "no histogram has the bucket {bucket}");
        }
    }
}

#[test]
fn each_alert_remembers_the_gauges_that_vanish_without_the_database() {
    let metrics = Metrics::default();
    let (with, without) = (metrics.text(&Gauges::default()), metrics.text_without_database());
    let vanishing = &names(&with) - &names(&without);
    assert!(vanishing.contains("petrel_forged_rows"), "{vanishing:?}");
    for rule in include_str!("../../../deploy/chart/files/alerts.yaml").split("- alert: ").skip(1) {
        let (expression, _) = rule.split_once("labels:").expect("a severity");
        assert!(names(expression).is_disjoint(&vanishing) || expression.contains("_over_time("), "{rule}");
    }
}

#[test]
fn the_dashboard_shows_unwatchable_clusters_and_failed_checkpoints() {
    let shown = names(include_str!("../../../deploy/chart/files/dashboard.json"));
    for metric in ["petrel_unwatchable_clusters", "petrel_checkpoint_failures_total"] {
        assert!(shown.contains(metric), "{metric}");
    }
}

#[test]
fn the_alert_rules_load_and_report_a_missed_service_level() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api");
    for arguments in
        [["check", "rules", "../../../deploy/chart/files/alerts.yaml"], ["test", "rules", "alerts.test.yaml"]]
    {
        let run = match Command::new("promtool").args(arguments).current_dir(folder).output() {
            Ok(run) => run,
            Err(_) => return println!("skipped: promtool is not installed (./dev test installs it)"),
        };
        let text = String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).into_owned();
        assert!(run.status.success() && text.contains("SUCCESS"), "{text}");
    }
}
