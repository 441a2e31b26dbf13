use super::examples::*;
use super::*;
use cluster::views::{KarpenterPool, View, Workload};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the shape of new pods of the workload `web`.
fn shape(cpu: &str, more: &Value) -> PodShape {
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": spec(cpu, more)});
    let set = json!({"kind": "StatefulSet", "metadata": {"name": "web", "namespace": "shop"}, "spec": {"template": template}});
    let set = Workload::read(&set).unwrap();
    PodShape::of(&set, &set.pod_spec)
}

fn affinity(kind: &str, app: &str, topology: &str) -> Value {
    let term = json!({"topologyKey": topology, "labelSelector": {"matchLabels": {"app": app}}});
    json!({"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}})
}

fn spread(topology: &str) -> Value {
    json!({"topologySpreadConstraints": [{"topologyKey": topology, "maxSkew": 1,
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}}]})
}

#[test]
fn each_hard_rule_limits_the_room() {
    // n0 and n2 are in zone a, n1 and n3 in zone b. n2 has a taint and a GPU, and n3 is cordoned.
    let mut all = nodes(4, 2);
    all[2]["spec"]["taints"] = json!([{"key": "team", "value": "data", "effect": "NoSchedule"}]);
    all[2]["status"]["allocatable"]["nvidia.com/gpu"] = "2".into();
    all[3]["spec"]["unschedulable"] = true.into();
    all.push(pod("StatefulSet/db", "n0", "3", &Value::Null));
    all.push(pod("StatefulSet/spare", "n1", "4", &json!({"priority": -10})));
    let layout = layout(all);
    let tolerates = json!([{"operator": "Exists"}]);
    let container = |more: Value| json!({"containers": [more], "tolerations": tolerates});
    let named = json!({"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}]});
    for (more, room) in [
        (json!({}), 5),
        (json!({"tolerations": [{"key": "team", "value": "data"}]}), 9),
        (json!({"tolerations": [{"key": "team", "value": "web"}]}), 5),
        (json!({"nodeSelector": {ZONE: "a"}}), 1),
        (json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": named}}}), 4),
        (affinity("podAntiAffinity", "web", HOST), 2),
        (affinity("podAntiAffinity", "db", ZONE), 4),
        (affinity("podAffinity", "db", HOST), 1),
        (affinity("podAffinity", "web", ZONE), 4),
        (spread(ZONE), 3),
        // The tainted and the cordoned node are domains that get no pod.
        (spread(HOST), 2),
        (container(json!({"resources": {"limits": {"nvidia.com/gpu": "1"}}})), 2),
        (container(json!({"ports": [{"containerPort": 80, "hostPort": 80}]})), 3),
    ] {
        assert_eq!(layout.room_for(&shape("1", &more), 99), room, "{more}");
    }
}

#[test]
fn the_anti_affinity_of_a_running_pod_keeps_new_pods_away() {
    let db = pod("StatefulSet/db", "n0", "0", &affinity("podAntiAffinity", "web", HOST));
    assert_eq!(layout(nodes(2, 1).into_iter().chain([db])).room_for(&shape("1", &Value::Null), 99), 4);
}

#[test]
fn new_nodes_lose_the_requests_of_daemon_sets() {
    let agents = ["n0", "n1"].map(|node| pod("DaemonSet/agent", node, "1500m", &Value::Null));
    let layout = layout(nodes(2, 1).into_iter().chain(agents));
    let shortage = layout.shortage(&[(shape("1", &Value::Null), 10), (shape("3", &Value::Null), 1)]);
    assert_eq!(shortage, Shortage { waiting: 7, nodes: [("web".to_string(), 3)].into(), misfits: 1 });
}

#[test]
fn a_drain_strands_the_pods_without_room_and_those_whose_volume_cannot_follow() {
    let zone = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["a"]}]}]});
    let volume = json!({"kind": "PersistentVolume", "metadata": {"name": "disk"},
        "spec": {"claimRef": {"namespace": "shop", "name": "data"}, "nodeAffinity": {"required": zone}}});
    let claim = json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
    let pods =
        [volume, pod("StatefulSet/db", "n0", "1", &claim), web("n0", "1"), web("n1", "2"), web("n1", "1")];
    let layout = layout(nodes(2, 2).into_iter().chain(pods));
    let waiting = |node: &str| layout.shortage_without(&[node.to_string()]).waiting;
    assert_eq!([waiting("n0"), waiting("n1"), waiting("unknown")], [1, 1, 0]);
    assert_eq!(layout.shortage_without(&["n0".to_string()]).nodes["web"], 1);
}

#[test]
fn the_scarcest_limit_of_karpenter_decides_and_only_limits_that_are_too_low_rise() {
    let layout = layout(nodes(2, 1));
    let pool = layout.pool("web").unwrap();
    // Each node has five cores, of which it offers four.
    let limits =
        json!({"spec": {"limits": {"cpu": 22, "memory": "1Ti"}}, "status": {"resources": {"cpu": "10"}}});
    let limits = KarpenterPool::from(&limits);
    assert_eq!(karpenter_max_nodes(&limits, &pool), 4);
    assert_eq!(karpenter_limits(&limits, &pool, 6), BTreeMap::from([("cpu".to_string(), 30.0)]));
    assert_eq!(karpenter_max_nodes(&KarpenterPool::from(&json!({})), &pool), u32::MAX);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn the_proposed_nodes_have_room_for_all_pods(pods in prop::collection::vec((1u32..40, 1u32..20), 1..5)) {
        let extra: Vec<(PodShape, u32)> =
            pods.iter().map(|(tenths, count)| (shape(&format!("{}m", tenths * 100), &Value::Null), *count)).collect();
        let shortage = layout(nodes(1, 1)).shortage(&extra);
        let all = 1 + shortage.nodes.values().sum::<u32>();
        prop_assert_eq!(shortage.misfits, 0);
        prop_assert!(all * 40 >= pods.iter().map(|(tenths, count)| tenths * count).sum::<u32>());
        prop_assert_eq!(layout(nodes(all as usize, 1)).shortage(&extra).waiting, 0);
    }
}
