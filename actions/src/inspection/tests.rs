//! Tests each check with small example objects.

use super::*;
use serde_json::{Value, json};

/// Runs a check and returns one line per finding. Objects are pairs of kind and content.
fn found(check: &str, objects: &[(&'static str, Value)]) -> Vec<String> {
    let mut facts = ClusterFacts {
        now: "2026-12-24T00:00:00Z".parse().unwrap(),
        version: "v1.36.1".into(),
        ..ClusterFacts::default()
    };
    let mut pods = std::collections::HashMap::new();
    for (kind, object) in objects {
        let mut object = object.clone();
        object["kind"] = json!(kind);
        object["metadata"]["uid"] = json!(uuid::Uuid::nil());
        match *kind {
            "Pod" => crate::nodes::add_pod(&mut pods, &object),
            _ if facts::inventory_kind(kind).is_some() => {
                let known = crate::watcher::inventory_entry("", kind, &object).unwrap();
                facts.add(kind, facts::FactsOfKind::Known(vec![known]));
            }
            _ => facts.add(kind, facts::FactsOfKind::Objects(vec![object])),
        }
    }
    facts.add("Pod", facts::FactsOfKind::Pods(pods.into_values().collect()));
    let findings = (super::check(check).unwrap().find)(&facts);
    findings.iter().map(|one| format!("{} {}: {}", one.advice.name, one.name, one.detail)).collect()
}

fn named(name: &str, more: Value) -> Value {
    let mut object = json!({"metadata": {"name": name, "namespace": "shop"}});
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

/// Returns a Deployment with one container. Its pods have the label `app`.
fn deployment(name: &str, replicas: u32, container: Value) -> (&'static str, Value) {
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}});
    ("Deployment", named(name, json!({"spec": {"replicas": replicas, "template": template}})))
}

fn service(name: &str) -> (&'static str, Value) {
    ("Service", named(name, json!({"spec": {"selector": {"app": name}}})))
}

fn pod(app: &str, is_ready: bool) -> (&'static str, Value) {
    let ready = if is_ready { "True" } else { "False" };
    let mut pod = named(app, json!({"status": {"conditions": [{"type": "Ready", "status": ready}]}}));
    pod["metadata"]["labels"] = json!({"app": app});
    ("Pod", pod)
}

#[test]
fn requests_and_the_memory_limit_are_wanted_but_no_cpu_limit() {
    let with = |resources: Value| json!({"name": "app", "resources": resources});
    let good = json!({"requests": {"cpu": "1", "memory": "1Gi"}, "limits": {"memory": "1Gi"}});
    let objects = [
        deployment("good", 1, with(good)),
        deployment("bad", 1, with(json!({"requests": {"cpu": "1"}}))),
        (
            "Deployment",
            json!({"metadata": {"name": "dns", "namespace": "kube-system"},
            "spec": {"template": {"spec": {"containers": [{"name": "dns"}]}}}}),
        ),
    ];
    assert_eq!(found("limits", &objects), ["NoLimits bad: app: no memory request, memory limit"]);
}

#[test]
fn requests_and_limits_count_if_admission_adds_them() {
    let range = |item: Value| ("LimitRange", named("team", json!({"spec": {"limits": [item]}})));
    let running = |resources: Value| {
        let containers = json!([{"name": "app", "resources": resources}, {"name": "injected"}]);
        let mut pod = named("web-6f7-2xk4p", json!({"spec": {"containers": containers}}));
        pod["metadata"]["ownerReferences"] =
            json!([{"kind": "ReplicaSet", "name": "web-6f7", "controller": true}]);
        pod["metadata"]["labels"] = json!({"pod-template-hash": "6f7"});
        ("Pod", pod)
    };
    let both = json!({"cpu": "1", "memory": "1Gi"});
    let (no_limit, nothing) = ("no memory limit", "no cpu request, memory request, memory limit");
    let mut elsewhere = range(json!({"type": "Container", "default": both}));
    elsewhere.1["metadata"]["namespace"] = "lab".into();
    for (other, missing) in [
        (range(json!({"type": "Container", "default": both})), None),
        (range(json!({"type": "Container", "max": both})), None),
        (range(json!({"type": "Container", "defaultRequest": both})), Some(no_limit)),
        (range(json!({"type": "Container", "min": both})), Some(no_limit)),
        (range(json!({"type": "Pod", "max": both})), Some(nothing)),
        (elsewhere, Some(nothing)),
        // A webhook or a VerticalPodAutoscaler shows only in the pods.
        (running(json!({"requests": both, "limits": both})), None),
        (running(json!({"requests": both})), Some(no_limit)),
        (running(json!({})), Some(nothing)),
    ] {
        let expected = Vec::from_iter(missing.map(|missing| format!("NoLimits web: app: {missing}")));
        let objects = [deployment("web", 1, json!({"name": "app"})), other];
        assert_eq!(found("limits", &objects), expected, "{}", objects[1].1);
    }
}

#[test]
fn a_native_sidecar_needs_requests_and_a_limit_too() {
    let limits = json!({"limits": {"cpu": "1", "memory": "1Gi"}});
    let mut web = deployment("web", 1, json!({"name": "app", "resources": limits}));
    web.1["spec"]["template"]["spec"]["initContainers"] =
        json!([{"name": "setup"}, {"name": "proxy", "restartPolicy": "Always"}]);
    assert_eq!(
        found("limits", &[web]),
        ["NoLimits web: proxy: no cpu request, memory request, memory limit"]
    );
}

#[test]
fn a_service_needs_no_pod_while_its_workloads_want_none() {
    let web =
        |kind: &'static str, replicas: u32| (kind, deployment("web", replicas, json!({"name": "app"})).1);
    let rollout = |replicas: u32| {
        let holder = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        ("Rollout", named("shop", json!({"spec": {"replicas": replicas, "workloadRef": holder}})))
    };
    let selecting = |label: &str| {
        ("Service", named("web", json!({"spec": {"selector": {"app": "web", label: "web-0"}}})))
    };
    let mut stopping = pod("web", false);
    stopping.1["metadata"]["ownerReferences"] =
        json!([{"kind": "StatefulSet", "name": "web", "controller": true}]);
    for (objects, is_found) in [
        (vec![service("web"), web("Deployment", 0)], false),
        (vec![service("web"), web("DaemonSet", 0)], false),
        (vec![service("web"), web("StatefulSet", 0), stopping], false),
        (vec![selecting("statefulset.kubernetes.io/pod-name"), web("StatefulSet", 0)], false),
        (vec![selecting("rollouts-pod-template-hash"), web("Deployment", 0), rollout(0)], false),
        (vec![service("web"), web("Deployment", 0), rollout(2)], true),
        (vec![service("web"), web("Deployment", 0), web("StatefulSet", 1)], true),
        (vec![service("web"), web("Deployment", 0), pod("web", false)], true),
        (vec![selecting("tier"), web("Deployment", 0)], true),
    ] {
        assert_eq!(found("services", &objects).len(), usize::from(is_found), "{objects:?}");
    }
}

#[test]
fn only_workloads_behind_a_service_need_probes_several_pods_and_a_budget() {
    let container = json!({"name": "app", "ports": [{"containerPort": 80}]});
    let budget = |name: &str, status: Value| {
        let selector = json!({"matchLabels": {"app": name}});
        ("PodDisruptionBudget", named(name, json!({"spec": {"selector": selector}, "status": status})))
    };
    let objects = [
        deployment("operator", 1, container.clone()),
        deployment("single", 1, container.clone()),
        deployment("bare", 3, container.clone()),
        deployment("safe", 3, container),
        service("single"),
        service("bare"),
        service("safe"),
        budget("safe", json!({"expectedPods": 3, "currentHealthy": 3, "disruptionsAllowed": 0})),
        budget("ill", json!({"expectedPods": 3, "currentHealthy": 2, "disruptionsAllowed": 0})),
    ];
    assert_eq!(
        found("replicas", &objects),
        [
            "SinglePod single: 1 pod",
            "NoDisruptionBudget bare: 3 pods",
            "BudgetBlocksDrains safe: none of the 3 pods may be evicted"
        ]
    );
    let probes = found("probes", &objects);
    assert_eq!((probes.len(), probes[0].as_str()), (3, "NoReadinessProbe single: app: no readiness probe"));
}

#[test]
fn a_change_that_nobody_approved_is_found_with_its_author() {
    let change = "kubectl-edit: replicas 3 → 1";
    assert_eq!(
        found("drift", &[(facts::DRIFT, named("checkout", json!({"change": change})))]),
        [format!("ChangeWithoutApproval checkout: {change}")]
    );
}

#[test]
fn images_need_a_version_and_a_registry_that_has_them() {
    let image = |image: &str| json!({"name": "app", "image": image});
    let waiting = json!([{"state": {"waiting": {"reason": "ImagePullBackOff", "message": "not found"}}}]);
    let owner = json!([{"kind": "ReplicaSet", "name": "cart-6f7c9d5b8", "controller": true}]);
    let mut stuck = named("cart-6f7c9d5b8-2xk4p", json!({"status": {"containerStatuses": waiting}}));
    stuck["metadata"]["ownerReferences"] = owner;
    stuck["metadata"]["labels"] = json!({"pod-template-hash": "6f7c9d5b8"});
    let objects = [
        deployment("a", 1, image("registry:5000/app")),
        deployment("b", 1, image("app:latest")),
        deployment("c", 1, image("registry:5000/app:1.2")),
        deployment("d", 1, image("app@sha256:00")),
        ("Pod", stuck),
    ];
    assert_eq!(
        found("images", &objects),
        [
            "ImageWithoutVersion a: app: registry:5000/app",
            "ImageWithoutVersion b: app: app:latest",
            "ImageCannotBePulled cart: not found"
        ]
    );
}

#[test]
fn a_service_that_selects_one_pod_of_a_set_depends_on_that_pod() {
    let label = |name: &str| json!({"statefulset.kubernetes.io/pod-name": name});
    let objects = [("db-0", true), ("db-1", true), ("db-2", false)].map(|(name, is_ready)| {
        let (kind, mut member) = pod(name, is_ready);
        member["metadata"]["labels"] = label(name);
        member["metadata"]["ownerReferences"] =
            json!([{"kind": "StatefulSet", "name": "db", "controller": true}]);
        [(kind, member), ("Service", named(name, json!({"spec": {"selector": label(name)}})))]
    });
    assert_eq!(found("services", &objects.concat()), ["ServiceWithoutPods db-2: none of its pods is ready"]);
}

#[test]
fn a_service_needs_a_ready_pod() {
    let no_selector = ("Service", named("external", json!({"spec": {}})));
    let objects = [service("a"), service("b"), service("c"), no_selector, pod("a", true), pod("b", false)];
    assert_eq!(
        found("services", &objects),
        [
            "ServiceWithoutPods b: none of its pods is ready",
            "ServiceWithoutPods c: no pod matches its selector"
        ]
    );
}

#[test]
fn an_autoscaler_that_cannot_read_metrics_is_found_and_one_that_is_off_is_not() {
    let autoscaler = |name: &str, reason: &str| {
        let condition =
            json!({"type": "ScalingActive", "status": "False", "reason": reason, "message": reason});
        ("HorizontalPodAutoscaler", named(name, json!({"status": {"conditions": [condition]}})))
    };
    let objects = [autoscaler("a", "FailedGetResourceMetric"), autoscaler("b", "ScalingDisabled")];
    assert_eq!(found("autoscalers", &objects), ["AutoscalerFails a: FailedGetResourceMetric"]);
}

#[test]
fn nodes_report_faults_of_the_kubelet_and_of_node_problem_detector() {
    let node = |name: &str, version: &str, conditions: &[(&str, &str)]| {
        let condition =
            |(kind, status): &(&str, &str)| json!({"type": kind, "status": status, "message": "x"});
        let conditions: Vec<Value> = conditions.iter().map(condition).collect();
        let status = json!({"conditions": conditions, "nodeInfo": {"kubeletVersion": version}});
        ("Node", json!({"metadata": {"name": name}, "status": status}))
    };
    let objects = [
        node("good", "v1.35.0", &[("Ready", "True"), ("DiskPressure", "False"), ("EtcdIsVoter", "True")]),
        node("dead", "v1.36.0", &[("Ready", "Unknown")]),
        node("ill", "v1.33.2", &[("Ready", "True"), ("KernelDeadlock", "True"), ("CalicoReady", "False")]),
    ];
    assert_eq!(
        found("nodes", &objects),
        [
            "NodeIsNotReady dead: Ready: x",
            "NodeReportsProblem ill: KernelDeadlock: x; CalicoReady: x",
            "KubeletTooOld ill: kubelet v1.33.2, API server v1.36.1"
        ]
    );
}

#[test]
fn a_certificate_is_reported_when_it_should_have_been_renewed() {
    let certificate = |name: &str, from: &str, until: &str| {
        ("Certificate", named(name, json!({"status": {"notBefore": from, "notAfter": until}})))
    };
    let objects = [
        certificate("fresh", "2026-11-01T00:00:00Z", "2027-01-30T00:00:00Z"),
        certificate("late", "2026-10-10T00:00:00Z", "2027-01-08T00:00:00Z"),
        certificate("over", "2026-01-01T00:00:00Z", "2026-12-23T00:00:00Z"),
        certificate("short-lived", "2026-12-23T12:00:00Z", "2026-12-24T12:00:00Z"),
    ];
    assert_eq!(
        found("certificates", &objects),
        [
            "CertificateExpiresSoon late: expires 2027-01-08 00:00 UTC",
            "CertificateExpires over: expires 2026-12-23 00:00 UTC"
        ]
    );
}

#[test]
fn of_a_secret_only_the_period_of_its_certificate_is_read() {
    use base64::Engine;
    let made = rcgen::generate_simple_self_signed(["shop.example".to_string()]).unwrap();
    let pem = base64::engine::general_purpose::STANDARD.encode(made.cert.pem());
    let mut secret = named("tls", json!({"data": {"tls.crt": pem, "tls.key": "c2VjcmV0"}}));
    let status = period::of_secret(&secret);
    assert!(status["notAfter"].is_string() && !status.to_string().contains("c2VjcmV0"), "{status}");
    secret["metadata"]["annotations"] = json!({"cert-manager.io/certificate-name": "tls"});
    assert_eq!(period::of_secret(&secret), Value::Null, "its Certificate is checked");
    assert_eq!(period::of_secret(&named("tls", json!({"data": {"tls.crt": "???"}}))), Value::Null);
}

#[test]
fn quotas_and_address_ranges_are_reported_before_they_are_used_up() {
    let status =
        json!({"hard": {"pods": "10", "requests.cpu": "4"}, "used": {"pods": "9", "requests.cpu": "500m"}});
    let quota = ("ResourceQuota", named("team", json!({"status": status})));
    assert_eq!(found("quotas", &[quota]), ["QuotaNearlyUsedUp team: pods 90 %"]);

    let node = ("Node", json!({"metadata": {"name": "n1"}, "spec": {"podCIDR": "10.244.1.0/30"}}));
    let on_node = |name: &str, more: Value| {
        let mut pod = named(name, json!({"spec": {"nodeName": "n1"}}));
        pod["spec"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        ("Pod", pod)
    };
    let pods = ["a", "b", "c", "d"].map(|name| on_node(name, json!({})));
    let range = (
        "ServiceCIDR",
        json!({"metadata": {"name": "kubernetes"}, "spec": {"cidrs": ["10.96.0.0/31", "fd00::/108"]}}),
    );
    let service = |address: &str| ("Service", named(address, json!({"spec": {"clusterIPs": [address]}})));
    let services = [service("10.96.0.0"), service("10.96.0.1"), service("10.97.0.1"), service("None")];
    let mut objects =
        [vec![node, range, on_node("host", json!({"hostNetwork": true}))], services.to_vec()].concat();
    objects.extend(pods[..3].to_vec());
    let full = "AddressesNearlyUsedUp kubernetes: 2 of 2 addresses are used";
    assert_eq!(found("addresses", &objects), [full]);
    objects.push(pods[3].clone());
    assert_eq!(found("addresses", &objects), ["AddressesNearlyUsedUp n1: 4 of 4 addresses are used", full]);
}

#[test]
fn etcd_must_be_up_and_saved() {
    let (_, mut member) = pod("etcd-1", true);
    member["metadata"] =
        json!({"name": "etcd-1", "namespace": "kube-system", "labels": {"component": "etcd"}});
    member["spec"] = json!({"nodeName": "master-1"});
    let backup =
        |at: &str| ("CronJob", named("etcd-snapshot", json!({"status": {"lastSuccessfulTime": at}})));
    let member = ("Pod", member);
    let none = ["NoRecentEtcdBackup master-1: no CronJob for backups has succeeded"];
    assert_eq!(found("etcd", std::slice::from_ref(&member)), none);
    assert!(found("etcd", &[member.clone(), backup("2026-12-23T12:00:00Z")]).is_empty());
    assert_eq!(found("etcd", &[member, backup("2026-12-20T12:00:00Z")]).len(), 1);
    assert!(found("etcd", &[pod("web", false)]).is_empty(), "somebody else runs the control plane");
    let space = json!({"metadata": {"name": "prod"}, "sample": {"value": 0.85}});
    assert_eq!(found("etcd", &[(ETCD_SPACE, space)]), ["EtcdNearlyFull prod: 85 % of its space is used"]);
}

#[test]
fn only_apis_that_the_next_version_removes_are_reported() {
    let used = |group: &str, removed: &str| {
        let labels =
            json!({"group": group, "version": "v1beta1", "resource": "things", "removed_release": removed});
        (OLD_APIS, json!({"metadata": {"name": "prod"}, "sample": {"labels": labels}}))
    };
    let objects = [used("a.k8s.io", "1.37"), used("b.k8s.io", "1.38"), used("c.k8s.io", "")];
    assert_eq!(found("apis", &objects), ["ApiWillBeRemoved a.k8s.io/v1beta1/things: removed in 1.37"]);
}

#[test]
fn accounts_with_all_rights_are_found_by_what_their_role_allows() {
    let role = |name: &str, verb: &str| {
        let rule = json!({"verbs": [verb], "resources": ["*"], "apiGroups": ["*"]});
        ("ClusterRole", json!({"metadata": {"name": name}, "rules": [rule]}))
    };
    let binding = |name: &str, role: &str, subject: Value| {
        (
            "ClusterRoleBinding",
            json!({"metadata": {"name": name}, "roleRef": {"name": role}, "subjects": [subject]}),
        )
    };
    let objects = [
        role("boss", "*"),
        role("reader", "get"),
        binding("admins", "boss", json!({"kind": "Group", "name": "system:masters"})),
        binding("tool", "boss", json!({"kind": "ServiceAccount", "namespace": "ci", "name": "deployer"})),
        binding("all", "boss", json!({"kind": "Group", "name": "system:authenticated"})),
        binding("eyes", "reader", json!({"kind": "Group", "name": "system:authenticated"})),
    ];
    assert_eq!(
        found("access", &objects),
        ["FullRights tool: ServiceAccount ci/deployer", "EverybodyIsAdmin all: Group system:authenticated"]
    );
}

#[test]
fn pods_may_control_their_node_only_in_namespaces_that_say_so() {
    let (kind, mut agent) =
        deployment("agent", 1, json!({"name": "a", "securityContext": {"privileged": true}}));
    agent["spec"]["template"]["spec"]["hostPID"] = true.into();
    agent["spec"]["template"]["spec"]["volumes"] = json!([{"hostPath": {"path": "/var/log"}}]);
    let space = |enforce: &str| {
        let labels = json!({"pod-security.kubernetes.io/enforce": enforce});
        ("Namespace", json!({"metadata": {"name": "shop", "labels": labels}}))
    };
    let agent = (kind, agent);
    assert_eq!(
        found("privileges", &[agent.clone(), space("baseline")]),
        ["PodControlsNode agent: hostPID, hostPath /var/log, a: privileged"]
    );
    assert!(found("privileges", &[agent, space("privileged")]).is_empty());
}

#[test]
fn similar_objects_do_not_mislead_the_checks() {
    let waiting = json!([{"state": {"waiting": {"reason": "ErrImagePull", "message": "not found"}}}]);
    let mut stuck = named("cart-1", json!({"status": {"initContainerStatuses": waiting}}));
    assert_eq!(found("images", &[("Pod", stuck.clone())]), ["ImageCannotBePulled cart-1: not found"]);
    stuck["metadata"]["ownerReferences"] =
        json!([{"kind": "ReplicaSet", "name": "cart-6f7", "controller": true}]);
    stuck["metadata"]["labels"] = json!({"rollouts-pod-template-hash": "6f7"});
    assert_eq!(found("images", &[("Pod", stuck)]), ["ImageCannotBePulled cart: not found"]);

    let rule = json!({"verbs": ["*"], "resources": ["*"], "apiGroups": ["*"]});
    let role = ("ClusterRole", json!({"metadata": {"name": "boss"}, "rules": [rule]}));
    let group = json!({"kind": "Group", "name": "system:authenticated", "namespace": "kube-system"});
    let binding = json!({"metadata": {"name": "all"}, "roleRef": {"name": "boss"}, "subjects": [group]});
    let mut objects = [role, ("ClusterRoleBinding", binding)];
    assert!(found("access", &objects)[0].starts_with("EverybodyIsAdmin"));
    objects[1].1["subjects"] = json!([{"kind": "User", "name": "system:masters"},
        {"kind": "ServiceAccount", "name": "default", "namespace": "kube-system"}]);
    assert_eq!(
        found("access", &objects),
        ["FullRights all: User system:masters, ServiceAccount kube-system/default"]
    );

    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "app"}]}});
    let status = json!({"lastSuccessfulTime": "2026-12-23T12:00:00Z"});
    let job = json!({"spec": {"jobTemplate": {"spec": {"template": template}}}, "status": status});
    let job = ("CronJob", named("etcd-defrag", job));
    assert_eq!(found("replicas", &[job.clone(), service("web")]), [""; 0]);
    let (_, mut member) = pod("etcd-1", true);
    member["metadata"] =
        json!({"name": "etcd-1", "namespace": "kube-system", "labels": {"component": "etcd"}});
    assert!(found("etcd", &[job, ("Pod", member)])[0].starts_with("NoRecentEtcdBackup"));

    let conditions =
        json!([{"type": "Ready", "status": "True"}, {"type": "SysctlChanged", "status": "True"}]);
    let node = json!({"metadata": {"name": "n1"}, "status": {"conditions": conditions}});
    assert_eq!(found("nodes", &[("Node", node)]), [""; 0]);
}

#[test]
fn everything_that_a_check_needs_can_be_read() {
    let elsewhere = [API_SERVER, DRIFT, ENDPOINTS, OLD_APIS, ETCD_SPACE];
    for need in CHECKS.iter().flat_map(Check::needs) {
        assert!(elsewhere.contains(&need) || facts::KINDS.iter().any(|(kind, ..)| *kind == need), "{need}");
    }
}
