//! Answers one case of Cloud-OpsBench, for its scorer: `./dev bench faults [CASES]`.
//!
//! This program only translates the files of a case into a snapshot, and the first finding into the
//! names of the data set. With `--explain`, it prints all findings in words.

use anyhow::{Context, Result};
use diagnosis::*;
use flate2::read::GzDecoder;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

fn main() -> Result<()> {
    let folder = std::env::args().nth(1).context("usage: faults CASE [--explain]")?;
    let (snapshot, objects) = read_case(Path::new(&folder))?;
    let findings = diagnose(&snapshot);
    if std::env::args().any(|word| word == "--explain") {
        for finding in &findings {
            let words = finding.explain(snapshot.now);
            println!("{}: {}{}", finding.object, words.title, if finding.unsure { " (unsure)" } else { "" });
            let evidence = words.evidence.into_iter().map(|line| line.text);
            [words.what].into_iter().chain(words.since).chain(evidence).for_each(|line| println!("  {line}"));
        }
    }
    let answer = findings
        .first()
        .map(|one| json!({"object": object_name(one, &objects), "cause": cause_name(&one.fault)}));
    println!("{}", answer.unwrap_or(json!({})));
    Ok(())
}

fn unzip(path: &Path) -> Result<String> {
    let file = std::fs::File::open(path).with_context(|| path.display().to_string())?;
    Ok(std::io::read_to_string(GzDecoder::new(file))?)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}

fn read_case(folder: &Path) -> Result<(Snapshot, Value)> {
    let case: Value = serde_json::from_str(&std::fs::read_to_string(folder.join("case.json"))?)?;
    let objects: Value = serde_json::from_str(&unzip(&folder.join("objects.json.gz"))?)?;
    let namespace = text(&case["namespace"]);
    let mut snapshot = Snapshot::new(Scope::Namespace(namespace.into()), text(&case["now"]).parse()?);
    snapshot.add(&objects);
    snapshot.mark_present_kinds_listed();
    // A case has all objects of its namespace, also if there are none of a kind.
    KINDS.iter().for_each(|(_, kind)| snapshot.mark_listed(kind, namespace));
    let workloads = diagnosis::Reach::of(&snapshot).workloads;
    let resolve = |name: &str| match name.split_once('/')? {
        ("node", node) => Some(ObjectRef::node(node)),
        (_, name) => workloads.iter().find(|one| one.name == name).cloned(),
    };
    read_logs(folder, &objects, &mut snapshot)?;
    let began =
        items(&case["alerts"]).filter_map(|alert| text(&alert["from"]).parse::<Timestamp>().ok()).min();
    for alert in items(&case["alerts"]) {
        let is_harm = alert["error"].is_string()
            || items(&alert["evidence"]).any(|one| text(one).starts_with("LATENCY"));
        let sign = if is_harm { AlertSign::Harm } else { AlertSign::Other };
        let began = began.unwrap_or(snapshot.now);
        snapshot.alerts.extend(resolve(text(&alert["object"])).map(|workload| Alert {
            workload,
            began,
            sign,
            node: None,
        }));
    }
    if folder.join("metrics.csv.gz").exists() {
        for (name, mut signals) in read_metrics(&unzip(&folder.join("metrics.csv.gz"))?, began)? {
            let Some(id) = resolve(&name) else { continue };
            // The data set measures whole pods. Their first container is the application.
            let workload = items(&objects["items"])
                .find(|one| one["kind"] == *id.kind && one["metadata"]["name"] == *id.name);
            let container =
                workload.map_or("", |one| text(&one["spec"]["template"]["spec"]["containers"][0]["name"]));
            signals.throttled =
                signals.throttled.into_values().map(|share| (container.into(), share)).collect();
            snapshot.signals.insert(id, signals);
        }
    }
    Ok((snapshot, objects))
}

fn read_logs(folder: &Path, objects: &Value, snapshot: &mut Snapshot) -> Result<()> {
    let logs: BTreeMap<String, Vec<String>> = serde_json::from_str(&unzip(&folder.join("logs.json.gz"))?)?;
    let pods = Vec::from_iter(items(&objects["items"]).filter(|one| one["kind"] == "Pod"));
    for (key, lines) in logs {
        let [namespace, name, container] = key.split('/').collect::<Vec<_>>()[..] else { continue };
        // A workload stands for its pods where it has several.
        let is_meant =
            |pod: &str| pod.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
        let names = pods.iter().map(|pod| text(&pod["metadata"]["name"])).filter(|pod| is_meant(pod));
        let Some(pod) = names.min_by_key(|pod| pod.len()) else { continue };
        let (container, previous) =
            container.strip_suffix(".previous").map_or((container, false), |name| (name, true));
        let source =
            LogSource { namespace: namespace.into(), pod: pod.into(), container: container.into(), previous };
        snapshot.logs.push(Log { source, text: lines.join("\n") });
    }
    Ok(())
}

/// The time before the first alert is normal. Without an alert, the first half is.
fn read_metrics(csv: &str, began: Option<Timestamp>) -> Result<BTreeMap<String, Signals>> {
    let mut table = BTreeMap::<(&str, &str), BTreeMap<&str, f64>>::new();
    let mut times = BTreeMap::<&str, Timestamp>::new();
    for line in csv.lines().skip(1) {
        let [time, object, metric, value] = line.split(',').collect::<Vec<_>>()[..] else { continue };
        if !times.contains_key(time) {
            times.insert(time, time.parse()?);
        }
        table.entry((object, metric)).or_default().insert(time, value.parse().unwrap_or(f64::NAN));
    }
    let moments = Vec::from_iter(times.values().copied());
    let normal = began.map_or(moments.len() / 2, |began| moments.partition_point(|at| *at < began));
    let mut all = BTreeMap::<String, Signals>::new();
    for ((object, metric), values) in table {
        let series = |convert: fn(f64) -> f64| {
            let mut values = Vec::from_iter(
                times.keys().map(|time| values.get(time).map_or(f64::NAN, |value| convert(*value))),
            );
            let recent = values.split_off(normal);
            Series { normal: values, recent }
        };
        // Without requests, the data set has a latency and a success rate of 0.
        let seconds = |milliseconds: f64| if milliseconds > 0.0 { milliseconds / 1e3 } else { f64::NAN };
        let signals = all.entry(object.into()).or_default();
        signals.step_seconds =
            moments.get(1).map_or(0.0, |second| second.duration_since(moments[0]).as_secs_f64());
        match metric {
            "rps" => signals.requests = series(|value| value),
            "success_rate" => {
                signals.errors = series(|share| if share > 0.0 { 1.0 - share } else { f64::NAN })
            }
            "p50latency" => signals.latency = series(seconds),
            "p90latency" | "p95latency" => signals.tail_latency = series(seconds),
            "cpu" => signals.cpu = series(|value| value),
            "mem" => signals.memory = series(|value| value),
            "fs_write_bytes" => signals.disk_writes = series(|value| value),
            "tcp_retans" => signals.retransmits = series(|value| value),
            "cpu_cfs" => {
                let shares = Vec::from_iter(
                    series(|seconds| seconds).recent.into_iter().filter(|one| one.is_finite()),
                );
                let mean = shares.iter().map(|seconds| seconds.min(1.0)).sum::<f64>() / shares.len() as f64;
                signals.throttled.insert(String::new(), mean);
            }
            _ => {}
        }
    }
    Ok(all)
}

fn object_name(finding: &Finding, objects: &Value) -> String {
    match (finding.object.kind.as_str(), &finding.workload) {
        ("ResourceQuota", _) => format!("namespace/{}", finding.object.namespace),
        ("Scheduler", _) => {
            let runs_it = |node: &&Value| {
                node["kind"] == "Node" && node["metadata"]["labels"]["kubernetes.io/role"] == "master"
            };
            format!(
                "node/{}",
                items(&objects["items"]).find(runs_it).map_or("", |node| text(&node["metadata"]["name"]))
            )
        }
        (_, Some(workload)) => format!("app/{}", workload.name),
        (_, None) => format!("node/{}", finding.object.name),
    }
}

/// Returns `None` for a fault that the data set has no name for.
fn cause_name(fault: &Fault) -> Option<String> {
    let name = match fault {
        Fault::Quota { resource, .. } => {
            let kinds = [
                ("cpu", "cpu"),
                ("memory", "memory"),
                ("pods", "pod"),
                ("services", "service"),
                ("storage", "storage"),
                ("claims", "storage"),
            ];
            let (_, kind) = kinds.iter().find(|(word, _)| resource.contains(word))?;
            return Some(format!("namespace_{kind}_quota_exceeded"));
        }
        Fault::Missing { object, .. } if object.kind == "ServiceAccount" => "missing_service_account",
        Fault::Missing { object, .. } | Fault::MissingKey { object, .. } if object.kind == "Secret" => {
            "missing_secret_binding"
        }
        Fault::TooBig { resource, .. } | Fault::NoRoom { resource: Some(resource), .. } => {
            return Some(format!("{resource}_capacity_mismatch"));
        }
        Fault::NodeAffinity { .. } => "node_affinity_mismatch",
        Fault::NodeSelector { .. } => "node_selector_mismatch",
        Fault::Cordon { .. } => "node_cordon_mismatch",
        Fault::PodAntiAffinity => "pod_anti_affinity_conflict",
        Fault::Taint { .. } => "taint_toleration_mismatch",
        Fault::Claim { problem, .. } => match problem {
            ClaimProblem::Taken { .. } => "pv_binding_occupied",
            ClaimProblem::AccessMode { .. } => "pvc_access_mode_mismatch",
            ClaimProblem::Size { .. } => "pvc_capacity_mismatch",
            ClaimProblem::Selector => "pvc_selector_mismatch",
            ClaimProblem::Class { .. } => "pvc_storage_class_mismatch",
            _ => return None,
        },
        Fault::Scheduler { .. } => "kube_scheduler_unavailable",
        Fault::Image { problem, .. } => match problem {
            ImageProblem::UnknownRegistry => "image_registry_dns_failure",
            ImageProblem::NotFound | ImageProblem::InvalidName => "incorrect_image_reference",
            ImageProblem::Denied { .. } => "missing_image_pull_secret",
            _ => return None,
        },
        Fault::Permissions { .. } => "volume_mount_permission_denied",
        Fault::MemoryLimit { .. } => "container_memory_limit_too_low",
        Fault::ZeroReplicas => "deployment_zero_replicas",
        Fault::Probe { probe, problem, .. } => {
            let part = match problem {
                ProbeProblem::Port { .. } => "port",
                ProbeProblem::Protocol { .. } => "protocol",
                ProbeProblem::TooEarly { .. } | ProbeProblem::Timeout { .. } => "timing",
                _ => return None,
            };
            return Some(format!("{probe:?}_probe_incorrect_{part}").to_lowercase());
        }
        Fault::PortInUse { .. } => "service_sidecar_port_conflict",
        Fault::Database { problem } => match problem {
            DatabaseProblem::TooManyConnections => "db_connection_exhaustion",
            DatabaseProblem::ReadOnly => "db_readonly_mode",
            DatabaseProblem::Credentials => "mysql_invalid_credentials",
            DatabaseProblem::Address => "mysql_invalid_port",
            _ => return None,
        },
        Fault::Route { .. } => "gateway_misrouted",
        Fault::Dns { .. } => "service_dns_resolution_failure",
        Fault::Address { .. } => "service_env_var_address_mismatch",
        Fault::ServicePort { .. } => "service_port_mapping_mismatch",
        Fault::ServiceProtocol { .. } => "service_protocol_mismatch",
        Fault::ServiceSelector { .. } => "service_selector_mismatch",
        Fault::CpuLimit { burner: CpuBurner::Requests, .. } => "code_busy_loop",
        Fault::CpuLimit { .. } => "pod_cpu_overload",
        Fault::Slow { place: Delay::Outside, .. } => "pod_network_delay",
        Fault::Slow { place: Delay::Code, .. } => "code_artificial_delay",
        Fault::MemoryLeak { .. } => "code_memory_leak",
        Fault::DiskLoad { writes: true, .. } => "code_excessive_file_writes",
        Fault::DiskLoad { writes: false, .. } => "code_excessive_file_reads",
        Fault::Node { trouble } => match trouble {
            NodeTrouble::Silent => "kubelet_unavailable",
            NodeTrouble::RuntimeDown => "containerd_unavailable",
            NodeTrouble::ServiceRouting => "kube_proxy_unavailable",
            NodeTrouble::SlowNetwork => "node_network_delay",
            NodeTrouble::PacketLoss => "node_network_packet_loss",
            _ => return None,
        },
        _ => return None,
    };
    Some(name.into())
}
