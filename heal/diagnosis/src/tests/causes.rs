//! Changes and nodes as causes, and what a snapshot and a finding may contain.

use super::shop::{Shop, ago, deployment};
use super::{check, summary};
use crate::{AlertSign, ChangeKind, Finding, ObjectRef, Scope, Snapshot, diagnose};
use serde_json::json;

fn released(shop: &mut Shop, age: i64) -> &mut Shop {
    shop.release(age, json!({"app": {"image": "api:2"}}))
}

fn resized<'a>(shop: &'a mut Shop, limit: &str) -> &'a mut Shop {
    let memory = |limit: &str| json!({"app": {"resources": {"limits": {"memory": limit}}}});
    shop.always(memory("32Mi")).release(300, memory(limit))
}

fn annotated<'a>(shop: &'a mut Shop, key: &str) -> &'a mut Shop {
    shop.put("Deployment/api", json!({"spec": {"template": {"metadata": {"annotations": {key: "new"}}}}}))
        .release(300, json!({}))
}

fn edited_map(shop: &mut Shop, age: i64) -> &mut Shop {
    shop.always(json!({"app": {"envFrom": [{"configMapRef": {"name": "settings"}}]}}));
    shop.put("ConfigMap/settings", json!({})).changed("ConfigMap/settings", age, ChangeKind::Edit)
}

#[test]
#[rustfmt::skip]
fn a_change_is_a_cause_only_shortly_before_harm() {
    check(&[
        ("Deployment api: Container crashes. … Release 2 (image api:2) came 5 min ago. Roll", |s| _ = released(s, 300).crashes("panic")),
        ("Deployment api: Container crashes. … No fix", |s| _ = released(s, 18_000).crashes("panic")),
        ("Deployment api: Container crashes. … No fix", |s| _ = released(s, 10).crashes("panic").alert("api", AlertSign::Harm)),
        ("Deployment api: Container crashes. … back to its last healthy", |s| _ = s.roll_out(18_000, json!({"app": {"image": "api:2"}})).crashes("panic")),
        ("Deployment api: Container crashes. … No fix", |s| _ = annotated(s, "kubectl.kubernetes.io/restartedAt").crashes("panic")),
        // A rollback: the newest revision is the older ReplicaSet.
        ("Deployment api: Container crashes. … No fix", |s| _ = released(s, 300).put("ReplicaSet/api-1", json!({"metadata": {"creationTimestamp": ago(200)}})).crashes("panic")),
        ("Deployment api: Out of memory. … back to its last healthy", |s| _ = released(s, 300).ended("api", "OOMKilled", 137, "")),
        ("Deployment api: Container crashes. … previous version of ConfigMap settings", |s| _ = released(edited_map(s, 100), 300).crashes("panic").alert("api", AlertSign::Harm)),
        ("Deployment api: Container crashes. … previous version of ConfigMap settings", |s| _ = annotated(edited_map(s, 301), "checksum/config").crashes("panic")),
        ("Deployment api: Container crashes. … back to its last healthy", |s| _ = annotated(edited_map(s, 900), "checksum/config").crashes("panic")),
        ("Deployment api: Trouble after a release? … back to its last healthy", |s| _ = released(s, 300).alert("api", AlertSign::Harm)),
        ("ConfigMap settings: Trouble after a configuration change?", |s| _ = edited_map(s, 100).alert("api", AlertSign::Harm)),
        ("", |s| _ = released(edited_map(s, 100), 300).alert("api", AlertSign::Other)),
        ("Deployment api: Probe fails? … previous version of ConfigMap settings", |s| {
            let restart = json!({"kubectl.kubernetes.io/restartedAt": "now"});
            edited_map(s, 100).put("Deployment/api", json!({"spec": {"template": {"metadata": {"annotations": restart}}}}));
            s.roll_out(90, json!({})).running().pod_event("Unhealthy", "Readiness probe failed: connection refused").about("api");
        }),
        ("Deployment api: Container crashes. … Release 3 … back to its last healthy", |s| {
            s.roll_out(300, json!({"app": {"image": "api:2"}})).remove("Pod/api-2-a").put("ReplicaSet/api-2", json!({"spec": {"replicas": 0}}));
            s.revision("api", 3, 200);
            s.crashes("panic");
        }),
        ("Deployment api: Out of memory. … No fix", |s| _ = resized(s, "48Mi").ended("api", "OOMKilled", 137, "")),
        ("Deployment api: Out of memory. … back to its last healthy", |s| _ = resized(s, "16Mi").ended("api", "OOMKilled", 137, "")),
        ("Deployment api: Pods not ready.", |s| _ = released(s, 90).running()),
        // Three runs of 20 s fill the life of this pod, so it crashed before the edit.
        ("Deployment api: Container crashes. … No fix", |s| {
            edited_map(s, 62).crashes("panic").put("Pod/api-1-a", json!({"metadata": {"creationTimestamp": ago(120)}})).alert("api", AlertSign::Harm);
        }),
        ("Deployment api: Container crashes. … previous version of ConfigMap settings", |s| _ = edited_map(s, 62).crashes("panic").alert("api", AlertSign::Harm)),
        ("", |s| _ = released(s, 300)),
    ]);
}

fn looping(shop: &mut Shop, age: i64) -> &mut Shop {
    let about = json!({"kind": "Pod", "namespace": "shop", "name": "api-1-a"});
    let event = json!({"involvedObject": about, "message": "Back-off restarting failed container app", "count": 20, "firstTimestamp": ago(age), "lastTimestamp": ago(5)});
    shop.crashes("panic").put("Event/loop", event)
}

#[test]
#[rustfmt::skip]
fn an_edit_after_the_trouble_began_is_no_cause_although_the_alert_came_later() {
    check(&[
        ("Deployment api: Container crashes. … It began 10 min ago. No fix", |s| _ = looping(edited_map(s, 200), 580).alert("api", AlertSign::Harm)),
        ("Deployment api: Container crashes. … It began 10 min ago. No fix", |s| _ = looping(edited_map(s, 200), 580)),
        ("Deployment api: Container crashes. … changed 60 s before. Restore", |s| _ = looping(edited_map(s, 660), 580).changed("ConfigMap/settings", 200, ChangeKind::Edit).alert("api", AlertSign::Harm)),
        // The event is that of a crash loop two days ago.
        ("Deployment api: Container crashes. … Restore", |s| _ = looping(edited_map(s, 200), 172_800).alert("api", AlertSign::Harm)),
        ("Deployment api: Pods not ready. … No fix", |s| {
            let conditions = json!([{"type": "Ready", "status": "False", "lastTransitionTime": ago(900)}]);
            edited_map(s, 200).running().put("Pod/api-1-a", json!({"status": {"conditions": conditions}})).alert("api", AlertSign::Harm);
        }),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_rollout_whose_pods_stay_unready_is_a_finding_of_its_namespace() {
    check(&[
        ("Deployment api: Rollout does not advance?", |s| _ = s.roll_out(90, json!({"app": {"image": "api:2"}})).running()),
        ("Deployment api: Rollout does not advance. … Roll", |s| _ = s.roll_out(400, json!({"app": {"image": "api:2"}})).running()),
        ("Deployment api: Probe fails? … Roll", |s| _ = s.roll_out(90, json!({"app": {"image": "api:2"}})).running().pod_event("Unhealthy", "Readiness probe failed: connection refused")),
        ("", |s| _ = s.roll_out(50, json!({"app": {"image": "api:2"}})).running()),
        // The earlier pod took 100 s to start.
        ("", |s| {
            s.put("Pod/api-1-a", json!({"metadata": {"creationTimestamp": ago(7 * 86_400 + 100)}}));
            s.roll_out(90, json!({"app": {"image": "api:2"}})).running();
        }),
    ]);
}

fn node<'a>(shop: &'a mut Shop, status: &str, message: &str) -> &'a mut Shop {
    shop.put(
        "Node/n1",
        json!({"status": {"conditions": [{"type": "Ready", "status": status, "message": message}]}}),
    )
}

fn drained(shop: &mut Shop) -> &mut Shop {
    shop.rest.left_nodes.insert((deployment("api"), "n2".into()));
    shop.put(
        "Node/n2",
        json!({"spec": {"taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]}}),
    )
}

#[test]
#[rustfmt::skip]
fn a_node_is_the_cause_only_if_no_pod_fails_by_itself() {
    check(&[
        ("Node n1: Node does not report. … Affects api. Affects db. Affects web.", |s| _ = node(s, "Unknown", "").running().unready("db", json!({}))),
        ("Node n1: Container runtime down.", |s| _ = node(s, "False", "container runtime is down").running()),
        ("Node n1: Node does not report.", |s| node(s, "Unknown", "").rest.scope = Scope::Workload(ObjectRef::node("n1"))),
        ("", |s| drained(s).rest.scope = Scope::Workload(ObjectRef::node("n2"))),
        ("Node n2: Node is being drained.", |s| _ = drained(s).pending(Some("1 Insufficient cpu"))),
        ("Deployment api: Container crashes.", |s| _ = drained(s).crashes("panic")),
        ("Deployment api: Pods not ready.", |s| _ = drained(s).running()),
        ("", |s| _ = drained(s)),
    ]);
}

#[test]
fn workloads_that_call_each_other_do_not_blame_each_other() {
    let mut shop = Shop::new();
    shop.always(json!({"app": {"env": [{"name": "WEB_URL", "value": "http://web"}]}}))
        .crashes("panic")
        .ended("web", "Error", 1, "");
    for name in ["web", "api"] {
        assert!(summary(shop.about(name)).starts_with(&format!("Deployment {name}: Container crashes.")));
    }
}

#[test]
fn text_from_the_cluster_is_only_in_private_evidence() {
    let mut shop = Shop::new();
    shop.crashes("FATAL: password authentication failed for user \u{1b}[31mhunter2");
    let snapshot = shop.snapshot();
    let mut finding = diagnose(&snapshot).remove(0);
    let words = finding.explain(snapshot.now);
    let quotes = Vec::from_iter(words.evidence.iter().filter(|line| line.text.contains("hunter2")));
    assert!(matches!(quotes[..], [line] if line.is_private && !line.text.contains('\u{1b}')), "{words:?}");
    finding.evidence.retain(|one| !one.is_private());
    let stored = serde_json::to_string(&finding).unwrap();
    assert!(!stored.contains("hunter2"));
    assert_eq!(serde_json::from_str::<Finding>(&stored).unwrap(), finding);
}

#[test]
fn pods_without_their_owners_and_kinds_are_diagnosed_too() {
    let mut shop = Shop::new();
    let mut pod = shop.ended("api", "OOMKilled", 137, "").objects["Pod/api-1-a"].clone();
    pod.as_object_mut().unwrap().remove("kind");
    let mut snapshot = Snapshot::new(Scope::Namespace("shop".into()), ago(0));
    snapshot.add(&json!({"kind": "PodList", "items": [pod, 7, {"metadata": {"name": "odd"}, "spec": []}]}));
    let found =
        Vec::from_iter(diagnose(&snapshot).into_iter().map(|one| (one.object.to_string(), one.fault.name())));
    assert_eq!(found, [("ReplicaSet api-1".into(), "memory-limit".into())]);
}

#[test]
fn a_snapshot_says_what_to_read_next() {
    let mut shop = Shop::new();
    edited_map(&mut shop, 100)
        .crashes("panic")
        .remove("ConfigMap/settings")
        .remove("Service/db")
        .about("web");
    assert_eq!(crate::Reach::of(&shop.snapshot()).objects_to_read.len(), 0, "both are known to be absent");
    shop.unlisted = vec!["ConfigMap", "Service"];
    let reach = crate::Reach::of(&shop.snapshot());
    assert_eq!(
        Vec::from_iter(reach.objects_to_read.iter().map(ToString::to_string)),
        ["ConfigMap settings", "Service db"]
    );
    let logs = Vec::from_iter(reach.logs_to_read.into_iter().map(|one| (one.pod, one.previous)));
    assert_eq!(logs, [("api-1-a".into(), false), ("api-1-a".into(), true), ("web-1-a".into(), false)]);
}
