//! Workloads that run, but badly.

use super::check;
use super::shop::{Shop, steps};
use crate::{AlertSign, ObjectRef, Signals};
use serde_json::json;

fn throttled(shop: &mut Shop, cpu_before: f64) -> &mut Shop {
    shop.signals("api").throttled.insert("app".into(), 0.6);
    shop.signals("api").cpu = steps(cpu_before, 0.5);
    shop
}

fn released(shop: &mut Shop) -> &mut Shop {
    shop.release(320, json!({"app": {"image": "api:2"}}))
}

fn full_autoscaler(shop: &mut Shop) -> &mut Shop {
    let spec = json!({"scaleTargetRef": {"kind": "Deployment", "name": "api"}, "maxReplicas": 4});
    let conditions = json!([{"type": "ScalingLimited", "status": "True", "reason": "TooManyReplicas"}]);
    shop.put("HorizontalPodAutoscaler/api", json!({"spec": spec, "status": {"conditions": conditions}}))
}

#[test]
#[rustfmt::skip]
fn a_limit_is_a_cause_only_beside_a_problem() {
    check(&[
        ("Deployment api: At the CPU limit. … 500m", |s| _ = throttled(s, 0.5).alert("api", AlertSign::Harm)),
        ("", |s| _ = throttled(s, 0.5)),
        ("Deployment api: CPU overloaded.", |s| _ = throttled(s, 0.1).alert("api", AlertSign::Harm)),
        ("Deployment api: Requests burn CPU. … back to its last healthy", |s| _ = throttled(released(s), 0.1).alert("api", AlertSign::Harm)),
        ("Deployment api: At the CPU limit. … No fix", |s| _ = throttled(released(s), 0.5).alert("api", AlertSign::CpuThrottled)),
        ("HorizontalPodAutoscaler api: Autoscaler at its maximum. … of 4", |s| _ = full_autoscaler(s).alert("api", AlertSign::Harm)),
        ("", |s| _ = full_autoscaler(s)),
        ("Deployment api: Container crashes.", |s| _ = full_autoscaler(s).crashes("panic").alert("api", AlertSign::Harm)),
        ("Deployment api: More load than usual. … 3 times", |s| s.alert("api", AlertSign::Other).signals("api").requests = steps(100.0, 300.0)),
        ("", |s| s.signals("api").requests = steps(100.0, 300.0)),
        // The peak of every day.
        ("", |s| *s.alert("api", AlertSign::Other).signals("api") = Signals { requests: steps(100.0, 300.0), usual_requests: Some(280.0), ..Signals::default() }),
        ("Deployment api: Memory keeps growing?", |s| s.alert("api", AlertSign::Other).signals("api").memory.recent = vec![1e8, 1.2e8, 1.4e8, 1.6e8, 1.8e8]),
        ("", |s| s.alert("api", AlertSign::Other).signals("api").memory.recent = vec![1e8, 1.8e8, 1.8e8, 1.8e8, 1.8e8]),
        ("Deployment api: Much more disk use.", |s| s.alert("api", AlertSign::Other).signals("api").disk_writes = steps(1e4, 5e7)),
        ("", |s| s.alert("api", AlertSign::Other).signals("api").disk_writes = steps(5e7, 5e7)),
    ]);
}

fn slow<'a>(shop: &'a mut Shop, names: &[&str]) -> &'a mut Shop {
    names.iter().for_each(|name| shop.signals(name).latency = steps(0.02, 1.0));
    shop
}

fn failing(shop: &mut Shop, shares: [f64; 3]) -> &mut Shop {
    ["web", "api", "db"]
        .iter()
        .zip(shares)
        .for_each(|(name, share)| shop.signals(name).errors = steps(0.0, share));
    shop.alert("web", AlertSign::Harm)
}

fn slow_node(shop: &mut Shop) -> &mut Shop {
    for name in ["cache", "mail", "far"] {
        shop.app(name, "app:1", 80, json!([])).signals(name);
    }
    slow(shop.put("Pod/far-1-a", json!({"spec": {"nodeName": "n2"}})), &["db", "cache", "mail"])
}

#[test]
#[rustfmt::skip]
fn the_last_callee_in_a_chain_of_trouble_is_to_blame() {
    check(&[
        ("Deployment db: Slow network or dependency? … 50 times … Affects api. Affects web.", |s| _ = slow(s, &["web", "api", "db"])),
        ("Deployment api: New code waits? … back to its last healthy", |s| _ = slow(released(s), &["web", "api"])),
        ("Deployment api: Slow network … Affects web.", |s| slow(s, &["web"]).signals("api").latency = steps(0.002, 0.2)),
        ("Deployment api: Slow network", |s| slow(s, &["api"]).signals("api").requests = steps(100.0, 300.0)),
        ("", |s| s.signals("api").latency = steps(0.002, 0.01)),
        ("Deployment db: Requests fail. 20 %", |s| _ = failing(s, [0.2, 0.2, 0.2])),
        ("Deployment api: Requests fail.", |s| _ = failing(s, [0.2, 0.2, 0.01])),
        ("Deployment web: Requests fail.", |s| _ = failing(s, [0.2, 0.02, 0.0])),
        ("Deployment db: Container crashes.", |s| _ = failing(s, [0.2, 0.2, 0.0]).ended("db", "Error", 1, "")),
        // `api` copes without its database.
        ("Deployment web: Requests fail.", |s| _ = failing(s, [0.2, 0.0, 0.0]).ended("db", "Error", 1, "")),
        ("Deployment api: Trouble after a release? … No fix.", |s| _ = failing(released(s), [0.2, 0.0, 0.0])),
        ("Node n1: Node has a slow network?", |s| _ = slow_node(s)),
        ("Node n1: Node loses packets?", |s| _ = slow_node(s).rest.signals.insert(ObjectRef::node("n1"), Signals { retransmits: steps(0.1, 90.0), ..Signals::default() })),
        ("Deployment cache: Slow network", |s| _ = slow(slow_node(s), &["far"])),
    ]);
}
