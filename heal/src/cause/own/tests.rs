use super::*;
use cluster::views::WorkloadKind;
use model::examples::{NOW, at};
use serde_json::json;

fn template(image: &str) -> Value {
    let limits = json!({"memory": "256Mi", "cpu": "500m"});
    let secret = json!([{"secretRef": {"name": "db"}}]);
    json!({"spec": {"containers": [{"name": "app", "image": image, "resources": {"limits": limits}, "envFrom": secret}]}})
}

fn revision(number: u64, minutes_ago: i64, template: Value) -> PodRevision {
    let (name, created_at) = (format!("orders-h{number}"), at(-60 * minutes_ago));
    PodRevision { name, number, earlier: Vec::new(), template, cause: String::new(), pods: 1, created_at }
}

fn pod(hash: &str, status: Value) -> Pod {
    let mut pod = template("orders:1");
    pod["metadata"] = json!({"labels": {"pod-template-hash": hash}});
    pod["spec"]["nodeName"] = "n1".into();
    pod["status"] = status;
    Pod::from(&pod)
}

fn ready() -> Value {
    json!({"conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": [{"name": "app"}]})
}

fn waiting(reason: &str, message: &str, last_end: &str) -> Value {
    let (state, last) = (
        json!({"waiting": {"reason": reason, "message": message}}),
        json!({"terminated": {"reason": last_end}}),
    );
    json!({"containerStatuses": [{"name": "app", "state": state, "lastState": last}]})
}

fn unschedulable(message: &str) -> Value {
    let condition =
        json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message});
    json!({"phase": "Pending", "conditions": [condition]})
}

fn node(ready: &str, is_cordoned: bool) -> Vec<Node> {
    let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
    vec![Node::from(
        &json!({"metadata": {"name": "n1"}, "spec": {"unschedulable": is_cordoned}, "status": status}),
    )]
}

/// A workload that lacks its only replica, and whose last release is `minutes` old.
fn facts(minutes: i64, status: Value) -> WorkloadFacts {
    WorkloadFacts {
        workload: Workload::of(WorkloadKind::Deployment, &json!({})),
        pods: vec![pod("h2", status)],
        revisions: vec![revision(1, 9000, template("orders:1")), revision(2, minutes, template("orders:2"))],
        autoscalers: Vec::new(),
        nodes: Vec::new(),
        left_nodes: BTreeSet::new(),
        warnings: Vec::new(),
        map_changes: Vec::new(),
        alert: "Sick".into(),
        alert_node: None,
        began: NOW,
        alert_reports_harm: true,
        now: NOW,
    }
}

fn cause(facts: &WorkloadFacts, throttled: f64) -> &'static str {
    let strain = Strain { throttling: vec![("app".into(), throttled)], ..Strain::default() };
    let found = facts.evident_cause().or(facts.reported_limit(&strain)).or(facts.coinciding_cause(&strain));
    found.as_ref().map_or("", Cause::word)
}

#[test]
fn the_state_of_the_pods_outweighs_what_only_coincides() {
    let crashing = || waiting("CrashLoopBackOff", "", "Error");
    let killed = || waiting("CrashLoopBackOff", "", "OOMKilled");
    let no_secret = waiting("CreateContainerConfigError", r#"secret "db" not found"#, "");
    let full = || unschedulable("0/3 nodes are available: 3 Insufficient cpu.");
    let quota = "FailedCreate: pods \"x\" is forbidden: exceeded quota: team, requested: limits.cpu=1, used: limits.cpu=4";
    let changed_map = vec![(at(-60), "settings".to_string())];
    let left = || BTreeSet::from(["n1".to_string()]);
    let mut restart = template("orders:1");
    restart["metadata"]["annotations"][RESTARTED_AT] = "now".into();
    let restarted = vec![revision(1, 9000, template("orders:1")), revision(2, 5, restart)];
    let rolled_back = vec![revision(2, 5, template("orders:2")), revision(3, 9, template("orders:1"))];
    let other_node = |spec: Value| {
        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        Node::from(&json!({"metadata": {"name": "n2"}, "spec": spec, "status": status}))
    };
    let consolidated = || WorkloadFacts {
        nodes: vec![other_node(
            json!({"taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]}),
        )],
        left_nodes: BTreeSet::from(["n2".to_string()]),
        ..facts(20, json!({}))
    };
    let mut never_ready = consolidated();
    never_ready.nodes.extend(node("True", false));
    never_ready.pods[0].metadata.creation_timestamp = Some(cluster::views::Time(at(-600)));
    for (name, facts, expected) in [
        ("Karpenter drains", consolidated(), "node"),
        ("the new pod never gets ready on a good node", never_ready, "release"),
        ("crash after a release", facts(5, crashing()), "release"),
        ("crash long after it", facts(300, crashing()), ""),
        ("release after the crash", facts(-5, crashing()), ""),
        ("restart", WorkloadFacts { revisions: restarted, ..facts(5, crashing()) }, ""),
        ("rollback", WorkloadFacts { revisions: rolled_back, ..facts(5, crashing()) }, ""),
        (
            "stuck rollout",
            WorkloadFacts { pods: vec![pod("h1", ready()), pod("h2", crashing())], ..facts(300, ready()) },
            "release",
        ),
        (
            "later ConfigMap",
            WorkloadFacts { map_changes: changed_map, ..facts(5, crashing()) },
            "configuration",
        ),
        ("OOM kill", facts(300, killed()), "memory-limit"),
        ("OOM kill after a release", facts(5, killed()), "release"),
        ("Secret that every revision needs", facts(5, no_secret), "missing"),
        (
            "quota",
            WorkloadFacts { warnings: vec![quota.into()], pods: Vec::new(), ..facts(5, ready()) },
            "quota",
        ),
        ("full nodes", facts(5, full()), "no-room"),
        ("selector", facts(300, unschedulable("3 node(s) didn't match Pod's node affinity/selector")), ""),
        ("dead node", WorkloadFacts { nodes: node("Unknown", false), ..facts(5, json!({})) }, "node"),
        (
            "drain",
            WorkloadFacts { nodes: node("True", true), left_nodes: left(), ..facts(5, full()) },
            "node",
        ),
        (
            "crash on a cordoned node",
            WorkloadFacts { nodes: node("True", true), left_nodes: left(), ..facts(5, crashing()) },
            "release",
        ),
    ] {
        assert_eq!(cause(&facts, 0.0), expected, "{name}");
    }
}

#[test]
fn a_release_that_only_changes_the_checksum_of_a_config_map_has_that_as_its_cause() {
    for (image, seconds_before, expected) in
        [("orders:1", 1, "configuration"), ("orders:1", 600, "release"), ("orders:2", 1, "release")]
    {
        let mut restarted = template(image);
        restarted["metadata"] = json!({"annotations": {"checksum/config": "5f"}});
        let mut facts = facts(5, waiting("CrashLoopBackOff", "", "Error"));
        facts.revisions[1] = revision(2, 5, restarted);
        facts.map_changes = vec![(at(-300 - seconds_before), "settings".into())];
        assert_eq!(cause(&facts, 0.0), expected, "{image}, {seconds_before} s");
    }
}

#[test]
fn throttling_comes_before_a_release_only_if_the_alert_reports_it() {
    let reported = WorkloadFacts { alert: "CPUThrottlingHigh".into(), ..facts(5, ready()) };
    let found = [cause(&reported, 0.6), cause(&facts(5, ready()), 0.6), cause(&facts(300, ready()), 0.6)];
    assert_eq!((found, cause(&facts(300, ready()), 0.1)), (["cpu-limit", "release", "cpu-limit"], ""));
}

#[test]
fn a_change_is_a_cause_only_with_a_sign_of_harm() {
    let harmless = |status| WorkloadFacts { alert_reports_harm: false, ..facts(5, status) };
    let starting =
        WorkloadFacts { pods: vec![pod("h1", ready()), pod("h2", json!({}))], ..harmless(ready()) };
    let changed = WorkloadFacts { map_changes: vec![(at(-60), "settings".into())], ..harmless(ready()) };
    for facts in [&harmless(ready()), &starting, &changed] {
        assert_eq!(cause(facts, 0.0), "");
    }
    let stuck = json!({"status": {"conditions": [{"type": "Progressing", "status": "False"}]}});
    let stuck = WorkloadFacts { workload: Workload::of(WorkloadKind::Deployment, &stuck), ..starting };
    for facts in [stuck, harmless(waiting("CrashLoopBackOff", "", "Error"))] {
        assert_eq!(cause(&facts, 0.0), "release");
    }
    assert!(changed.coinciding_cause(&Strain { serves_badly: true, ..Strain::default() }).is_some());
}

#[test]
fn the_usual_peak_of_the_day_is_no_cause() {
    let steps = |requests| vec![Step { requests, ..Step::default() }; 5];
    let traffic = Traffic { normal: steps(100.0), recent: steps(300.0), ..Traffic::default() };
    assert_eq!((load(&traffic, None), load(&traffic, Some(280.0))), (Some(Cause::Load { times: 3.0 }), None));
}
