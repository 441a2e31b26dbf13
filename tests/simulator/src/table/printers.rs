//! The table columns of built-in kinds, as in kubernetes/pkg/printers/internalversion/printers.go.

use super::cell::{Cells, age, called, count, first, labels, or, selector, since};
use super::{pod, workload};
use crate::object::{at, holds, is_deleting, list, number, text};
use crate::resource::Resource;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) fn columns(resource: &Resource) -> Vec<Value> {
    // The columns do not depend on the object.
    let columns = cells(resource, &Value::Null, Timestamp::UNIX_EPOCH).into_iter().map(|(name, cell)| {
        let kind = match cell {
            Value::Number(_) => "integer",
            Value::Bool(_) => "boolean",
            _ => "string",
        };
        let format = if name == "Name" { "name" } else { "" };
        let priority = i64::from(name.starts_with('*'));
        json!({"name": name.trim_start_matches('*'), "type": kind, "format": format, "description": "", "priority": priority})
    });
    columns.collect()
}

/// Returns the columns of a kind with the cells of an object. Clients show columns that start with
/// `*` only on request (`kubectl get -o wide`).
pub(super) fn cells(resource: &Resource, object: &Value, now: Timestamp) -> Cells {
    if resource.is("pods") {
        return pod::cells(object, now);
    }
    if let Some(cells) = workload::cells(&resource.id(), object, now) {
        return cells;
    }
    let (spec, status) = (at(object, &["spec"]), at(object, &["status"]));
    let (called, age) = (called(object), age(object, now));
    match resource.id().as_str() {
        "nodes" => {
            let address = |kind: &str| {
                let mut all = list(status, &["addresses"]).iter();
                let found = all.find(|address| text(address, &["type"]) == kind);
                json!(found.map_or("<none>", |address| text(address, &["address"])))
            };
            let info = |field: &str| or(status, &["nodeInfo", field], "<unknown>");
            vec![
                called,
                ("Status", json!(node_status(object))),
                ("Roles", json!(roles(object))),
                age,
                ("Version", or(status, &["nodeInfo", "kubeletVersion"], "")),
                ("*Internal-IP", address("InternalIP")),
                ("*External-IP", address("ExternalIP")),
                ("*OS-Image", info("osImage")),
                ("*Kernel-Version", info("kernelVersion")),
                ("*Container-Runtime", info("containerRuntimeVersion")),
            ]
        }
        "namespaces" => vec![called, ("Status", or(status, &["phase"], "")), age],
        "services" => vec![
            called,
            ("Type", or(spec, &["type"], "")),
            ("Cluster-IP", or(spec, &["clusterIP"], "<none>")),
            ("External-IP", json!(external_ip(object))),
            ("Port(s)", json!(ports(spec))),
            age,
            ("*Selector", labels(&spec["selector"])),
        ],
        "ingresses.networking.k8s.io" => {
            let hosts = list(spec, &["rules"]).iter().map(|rule| text(rule, &["host"]).to_owned());
            let hosts = hosts.filter(|host| !host.is_empty());
            vec![
                called,
                ("Class", or(spec, &["ingressClassName"], "<none>")),
                ("Hosts", json!(first(3, hosts, "*"))),
                ("Address", json!(addresses(status))),
                ("Ports", json!(if list(spec, &["tls"]).is_empty() { "80" } else { "80, 443" })),
                age,
            ]
        }
        "networkpolicies.networking.k8s.io" => {
            vec![called, ("Pod-Selector", selector(&spec["podSelector"])), age]
        }
        "events" => event(object, now),
        "endpoints" => {
            let subsets = list(object, &["subsets"]).iter().flat_map(|subset| {
                let ports = list(subset, &["ports"]).iter().map(|port| number(port, &["port"]).unwrap_or(0));
                let addresses = list(subset, &["addresses"]).iter().map(|address| text(address, &["ip"]));
                ports.flat_map(move |port| addresses.clone().map(move |ip| format!("{ip}:{port}")))
            });
            vec![called, ("Endpoints", json!(first(3, subsets, "<none>"))), age]
        }
        "endpointslices.discovery.k8s.io" => {
            let ports = list(object, &["ports"]).iter().map(|port| match number(port, &["port"]) {
                Some(port) => port.to_string(),
                None => "*".into(),
            });
            let addresses = list(object, &["endpoints"]).iter().flat_map(|one| list(one, &["addresses"]));
            let addresses = addresses.map(|address| text(address, &[]).to_owned());
            vec![
                called,
                ("AddressType", or(object, &["addressType"], "")),
                ("Ports", json!(first(3, ports, "<unset>"))),
                ("Endpoints", json!(first(3, addresses, "<unset>"))),
                age,
            ]
        }
        "secrets" => vec![called, ("Type", or(object, &["type"], "")), ("Data", json!(entries(object))), age],
        "configmaps" => vec![called, ("Data", json!(entries(object))), age],
        "serviceaccounts" => vec![called, age],
        "persistentvolumes" => {
            let claim = match at(spec, &["claimRef"]) {
                Value::Null => String::new(),
                claim => format!("{}/{}", text(claim, &["namespace"]), text(claim, &["name"])),
            };
            vec![
                called,
                ("Capacity", or(spec, &["capacity", "storage"], "0")),
                ("Access Modes", json!(access_modes(spec))),
                ("Reclaim Policy", or(spec, &["persistentVolumeReclaimPolicy"], "")),
                ("Status", json!(phase(object))),
                ("Claim", json!(claim)),
                ("StorageClass", or(spec, &["storageClassName"], "")),
                ("VolumeAttributesClass", or(spec, &["volumeAttributesClassName"], "<unset>")),
                ("Reason", or(status, &["reason"], "")),
                age,
                ("*VolumeMode", or(spec, &["volumeMode"], "<unset>")),
            ]
        }
        "persistentvolumeclaims" => vec![
            called,
            ("Status", json!(phase(object))),
            ("Volume", or(spec, &["volumeName"], "")),
            ("Capacity", or(status, &["capacity", "storage"], "")),
            ("Access Modes", json!(access_modes(status))),
            ("StorageClass", or(spec, &["storageClassName"], "")),
            ("VolumeAttributesClass", or(spec, &["volumeAttributesClassName"], "<unset>")),
            age,
            ("*VolumeMode", or(spec, &["volumeMode"], "<unset>")),
        ],
        "resourcequotas" => {
            let used = |of_limits: bool| {
                let hard = status["hard"].as_object().into_iter().flatten();
                let part = hard.filter(|(resource, _)| resource.starts_with("limits.") == of_limits);
                let shown = part.map(|(resource, hard)| {
                    let used = or(status, &["used", resource], "0");
                    format!("{resource}: {}/{}", text(&used, &[]), text(hard, &[]))
                });
                json!(shown.collect::<Vec<_>>().join(", "))
            };
            vec![called, ("Request", used(false)), ("Limit", used(true)), age]
        }
        "leases.coordination.k8s.io" => vec![called, ("Holder", or(spec, &["holderIdentity"], "")), age],
        "validatingwebhookconfigurations.admissionregistration.k8s.io" => {
            vec![called, ("Webhooks", json!(list(object, &["webhooks"]).len())), age]
        }
        "storageclasses.storage.k8s.io" => vec![
            called,
            ("Provisioner", or(object, &["provisioner"], "")),
            ("ReclaimPolicy", or(object, &["reclaimPolicy"], "Delete")),
            ("VolumeBindingMode", or(object, &["volumeBindingMode"], "Immediate")),
            ("AllowVolumeExpansion", json!(object.get("allowVolumeExpansion") == Some(&Value::Bool(true)))),
            age,
        ],
        "priorityclasses.scheduling.k8s.io" => vec![
            called,
            ("Value", count(object, "value")),
            ("Global-Default", json!(object.get("globalDefault") == Some(&Value::Bool(true)))),
            age,
            ("PreemptionPolicy", or(object, &["preemptionPolicy"], "")),
        ],
        "rolebindings.rbac.authorization.k8s.io" | "clusterrolebindings.rbac.authorization.k8s.io" => {
            let role = at(object, &["roleRef"]);
            let role = format!("{}/{}", text(role, &["kind"]), text(role, &["name"]));
            let who = |kind: &str| {
                let subjects = list(object, &["subjects"]).iter().filter(|who| text(who, &["kind"]) == kind);
                let names = subjects.map(|who| match text(who, &["namespace"]) {
                    "" => text(who, &["name"]).to_owned(),
                    namespace => format!("{namespace}/{}", text(who, &["name"])),
                });
                json!(names.collect::<Vec<_>>().join(", "))
            };
            vec![
                called,
                ("Role", json!(role)),
                age,
                ("*Users", who("User")),
                ("*Groups", who("Group")),
                ("*ServiceAccounts", who("ServiceAccount")),
            ]
        }
        // Other kinds have no columns of their own.
        _ => vec![called, ("Created At", or(object, &["metadata", "creationTimestamp"], ""))],
    }
}

fn event(event: &Value, now: Timestamp) -> Cells {
    let since_first = match text(event, &["firstTimestamp"]) {
        "" => since(event, &["eventTime"], now),
        _ => since(event, &["firstTimestamp"], now),
    };
    let since_last = match (&event["series"], text(event, &["lastTimestamp"])) {
        (Value::Null, "") => since_first.clone(),
        (Value::Null, _) => since(event, &["lastTimestamp"], now),
        (series, _) => since(series, &["lastObservedTime"], now),
    };
    let about = at(event, &["involvedObject"]);
    let object = format!("{}/{}", text(about, &["kind"]).to_lowercase(), text(about, &["name"]));
    let source = [text(event, &["source", "component"]), text(event, &["source", "host"])];
    let source: Vec<&str> = source.into_iter().filter(|part| !part.is_empty()).collect();
    let times = number(event, &["series", "count"]).or(number(event, &["count"])).unwrap_or(1);
    vec![
        ("Last Seen", json!(since_last)),
        ("Type", or(event, &["type"], "")),
        ("Reason", or(event, &["reason"], "")),
        ("Object", json!(object)),
        ("*Subobject", or(about, &["fieldPath"], "")),
        ("*Source", json!(source.join(", "))),
        ("Message", json!(text(event, &["message"]).trim())),
        ("*First Seen", json!(since_first)),
        ("*Count", json!(times)),
        ("*Name", or(event, &["metadata", "name"], "")),
    ]
}

fn node_status(node: &Value) -> String {
    let ready = list(node, &["status", "conditions"]).iter().any(|condition| condition["type"] == "Ready");
    let status = match (ready, holds(node, "Ready")) {
        (false, _) => "Unknown",
        (true, true) => "Ready",
        (true, false) => "NotReady",
    };
    let suffix =
        if at(node, &["spec", "unschedulable"]) == &json!(true) { ",SchedulingDisabled" } else { "" };
    format!("{status}{suffix}")
}

fn roles(node: &Value) -> String {
    let labels = at(node, &["metadata", "labels"]).as_object().into_iter().flatten();
    let roles: BTreeSet<&str> = labels
        .filter_map(|(label, value)| match label.strip_prefix("node-role.kubernetes.io/") {
            None if label == "kubernetes.io/role" => value.as_str(),
            role => role,
        })
        .filter(|role| !role.is_empty())
        .collect();
    if roles.is_empty() { "<none>".into() } else { roles.into_iter().collect::<Vec<_>>().join(",") }
}

fn external_ip(service: &Value) -> String {
    let own = list(service, &["spec", "externalIPs"]).iter().filter_map(Value::as_str);
    let own: Vec<&str> = own.collect();
    let balancer = addresses(at(service, &["status"]));
    match (text(service, &["spec", "type"]), own.as_slice(), balancer.as_str()) {
        ("ExternalName", ..) => text(service, &["spec", "externalName"]).to_owned(),
        ("LoadBalancer", [], "") => "<pending>".into(),
        ("LoadBalancer", [], balancer) => balancer.to_owned(),
        ("LoadBalancer", own, balancer) if !balancer.is_empty() => format!("{balancer},{}", own.join(",")),
        (_, [], _) => "<none>".into(),
        (_, own, _) => own.join(","),
    }
}

fn ports(spec: &Value) -> String {
    let ports = list(spec, &["ports"]).iter().map(|port| {
        let node = number(port, &["nodePort"]).filter(|port| *port > 0);
        let node = node.map_or(String::new(), |port| format!(":{port}"));
        format!("{}{node}/{}", number(port, &["port"]).unwrap_or(0), text(port, &["protocol"]))
    });
    let ports: Vec<String> = ports.collect();
    if ports.is_empty() { "<none>".into() } else { ports.join(",") }
}

/// Returns the addresses of a load balancer.
fn addresses(status: &Value) -> String {
    let points = list(status, &["loadBalancer", "ingress"]).iter();
    let addresses: BTreeSet<&str> =
        points.filter_map(|point| point["ip"].as_str().or(point["hostname"].as_str())).collect();
    addresses.into_iter().collect::<Vec<_>>().join(",")
}

fn access_modes(of: &Value) -> String {
    let modes = list(of, &["accessModes"]).iter().map(|mode| match text(mode, &[]) {
        "ReadWriteOnce" => "RWO",
        "ReadOnlyMany" => "ROX",
        "ReadWriteMany" => "RWX",
        "ReadWriteOncePod" => "RWOP",
        other => other,
    });
    modes.collect::<Vec<_>>().join(",")
}

fn phase(volume: &Value) -> &str {
    if is_deleting(volume) { "Terminating" } else { text(volume, &["status", "phase"]) }
}

/// Returns the number of entries in a ConfigMap or Secret.
fn entries(object: &Value) -> usize {
    let count = |field: &str| at(object, &[field]).as_object().map_or(0, |data| data.len());
    count("data") + count("binaryData")
}
