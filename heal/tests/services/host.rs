//! Tests the condition `exec` for an alert that names a node.

use super::{Environment, practice};
use heal::Healer;
use heal::intake::{AllowedClusters, IntakeContext, read};
use heal::react::condition::answer;
use heal::rules::{RulesHandle, Truth};
use language::parse;
use serde_json::json;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

#[tokio::test]
async fn petrels_own_machine_never_answers_for_a_node() {
    let env = Environment::new("rule_host", practice("web").await, ("none", "http://127.0.0.1:1")).await;
    let healer = Healer {
        ledger: env.ledger.clone(),
        clusters: env.gate.clusters.clone(),
        gate: env.gate.clone(),
        rules: RulesHandle::new(None, &env.gate.catalogue),
        objectives: Default::default(),
        rooms: Arc::default(),
        sandbox: sandbox::Sandbox::default(),
        turns: Default::default(),
        cause_timeout: heal::why::Limits::INCIDENT.time,
        shared_reads: Default::default(),
        evidence: Default::default(),
        events: Default::default(),
        otlp: Default::default(),
        worker: "w1".into(),
        stop: CancellationToken::new(),
    };
    let rule = "on alert \"DiskFull\" {\n  exec \"df -h /\" -> parse(\"Use%: ([0-9]+)%\") >= 0\n  then [ notify(\"#ops\", \"full\") ]\n}\n";
    let (file, problems) = parse(rule);
    assert!(problems.is_empty(), "{problems:?}");
    let labels = json!({"alertname": "DiskFull", "node": "worker-7"});
    let alert = json!({"status": "firing", "labels": labels, "startsAt": "2026-02-03T04:00:00Z"});
    let message = json!({"version": "4", "alerts": [alert]}).to_string();
    let context =
        IntakeContext { scope: AllowedClusters::Any(Some("prod")), received: jiff::Timestamp::now() };
    let event = read(message.as_bytes(), context).unwrap().events.remove(0);
    let answer = answer(&healer, &file.rules[0].value.when[0].value, &event).await;
    assert_eq!(answer.outcome, Truth::Unknown);
    assert!(answer.why.contains("no [[cluster.host]] of prod"), "{}", answer.why);
}
