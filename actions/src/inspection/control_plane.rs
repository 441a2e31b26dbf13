//! Checks etcd and its backups, deprecated APIs, and the HTTP services of the configuration.

use super::facts::{ClusterFacts, ENDPOINTS, ETCD_SPACE, OLD_APIS};
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use cluster::objects::text;
use jiff::SignedDuration;
use model::KnownObject;
use serde_json::Value;

/// An etcd backup counts as recent for this time.
const BACKUP: SignedDuration = SignedDuration::from_hours(48);
/// An etcd database counts as nearly full from this share of its quota.
const FULL: f64 = 0.8;

static ETCD_DOWN: Advice = advice(
    5,
    "EtcdMemberDown",
    "Members of etcd that are not ready",
    "When half of the members are down, nobody can change anything in the cluster.",
    "Read the logs of the pod. Check disk and network of its node.",
    "logs",
);
static ETCD_FULL: Advice = advice(
    5,
    "EtcdNearlyFull",
    "etcd is nearly full",
    "A full etcd refuses every change in the cluster.",
    "Compact and defragment etcd, then find out which objects grow: often Events, or reports of an operator.",
    "",
);
static NO_BACKUP: Advice = advice(
    3,
    "NoRecentEtcdBackup",
    "etcd has no recent backup",
    "If the control plane is lost, all objects of the cluster are lost with it.",
    "Run `etcd-snapshot` with `--schedule`; this check counts only CronJobs with `etcd` in their name. \
     Accept this finding if another tool makes backups.",
    "etcd-snapshot",
);
static REMOVED: Advice = advice(
    4,
    "ApiWillBeRemoved",
    "APIs in use that the next Kubernetes version removes",
    "Programs and manifests that use them fail after the upgrade.",
    "Find the caller in the audit log of the API server, and use the newer version of the API.",
    "",
);
static SILENT: Advice = advice(
    4,
    "EndpointDoesNotAnswer",
    "Services that do not answer",
    "Runbooks and people need this service.",
    "Check the service, its address in `[[cluster.endpoint]]`, and the network connection.",
    "",
);

/// Checks the etcd pods and their backups. Managed clusters show no etcd pods.
pub(super) fn etcd(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let is_etcd = |pod: &&KnownObject| {
        pod.namespace.as_deref() == Some("kube-system")
            && pod.labels.get("component").is_some_and(|name| name == "etcd")
    };
    let members: Vec<&KnownObject> = facts.example_pods().filter(is_etcd).collect();
    let down = members.iter().filter(|pod| pod.details.is_unready);
    let down = down.map(|pod| Inspected::known(pod));
    let mut found: Vec<InspectionFinding> =
        down.map(|pod| ETCD_DOWN.at(pod, "the pod is not ready")).collect();
    for object in facts.others(ETCD_SPACE) {
        let share = object["sample"]["value"].as_f64().unwrap_or(0.0);
        if share >= FULL {
            found.push(
                ETCD_FULL.at(Inspected::fact(object), format!("{:.0} % of its space is used", share * 100.0)),
            );
        }
    }
    // Count CronJobs with `etcd` in their name as backups. Petrel's runbook creates
    // `etcd-snapshot`, and other tools use similar names.
    let is_backup = |name: &str| name.contains("etcd") && !name.contains("defrag");
    let saved = facts.workloads.iter().filter(|job| is_backup(&job.object.name));
    let newest = saved.filter_map(|job| job.template.last_success).max();
    if let Some(member) =
        members.first().filter(|_| newest.is_none_or(|at| facts.now.duration_since(at) > BACKUP))
    {
        let detail = newest.map_or("no CronJob for backups has succeeded".into(), |at| {
            format!("the last backup is from {}", model::format_minute(at))
        });
        let node = Inspected::new("Node", None, member.details.node.as_deref().unwrap_or_default());
        found.push(NO_BACKUP.at(node, detail));
    }
    found
}

pub(super) fn apis(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let Some(next) = minor(&facts.version).map(|minor| minor + 1) else { return Vec::new() };
    let finding = |object: &Value| {
        let label = |name: &str| text(object, &format!("/sample/labels/{name}"));
        let removed = label("removed_release");
        let name = format!("{}/{}/{}", label("group"), label("version"), label("resource"));
        let api = Inspected::new("API", None, name.trim_start_matches('/'));
        (minor(&removed)? <= next).then(|| REMOVED.at(api, format!("removed in {removed}")))
    };
    facts.others(OLD_APIS).filter_map(finding).collect()
}

/// Returns the minor version: 36 for `v1.36.1`.
pub(super) fn minor(version: &str) -> Option<u32> {
    version.split('.').nth(1)?.trim_end_matches('+').parse().ok()
}

pub(super) fn endpoints(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    facts
        .others(ENDPOINTS)
        .map(|endpoint| SILENT.at(Inspected::fact(endpoint), text(endpoint, "/error")))
        .collect()
}
