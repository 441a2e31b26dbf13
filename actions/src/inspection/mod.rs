//! Inspections find problems in a cluster before something breaks.
//! Petrel reads all objects once. Each check is a pure function of these objects.

mod access;
mod capacity;
mod certificate;
mod control_plane;
mod drift;
mod facts;
mod finding;
mod labelled;
mod limits;
mod node;
mod period;
mod service;
mod workload;

#[cfg(test)]
mod tests;

pub use drift::UNAPPROVED;
pub use facts::rights;
pub use finding::{Advice, InspectionFinding};

use cluster::{Cluster, ClusterError, ListMemory};
use facts::{API_SERVER, ClusterFacts, DRIFT, ENDPOINTS, ETCD_SPACE, OLD_APIS, read};
use futures::future::join_all;
use jiff::Timestamp;
use ledger::Ledger;
use model::{Kind, kinds};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use text::secret::hide;

#[derive(Debug)]
pub struct Check {
    /// The check's name in commands and `.heal` files.
    pub name: &'static str,
    pub about: &'static str,
    /// The kinds of objects and the other facts that the check reads.
    needs: &'static [&'static str],
    find: fn(&ClusterFacts) -> Vec<InspectionFinding>,
}

/// Stands in `needs` for all kinds that have a pod template.
const WORKLOADS: &str = "workloads";

impl Check {
    fn needs(&self) -> impl Iterator<Item = &'static str> {
        let has_workloads = self.needs.contains(&WORKLOADS);
        let kinds = facts::KINDS.into_iter().map(|(kind, ..)| kind);
        let workloads = kinds.filter(move |kind| has_workloads && Kind::of_workload("", kind).is_some());
        self.needs.iter().copied().filter(|need| *need != WORKLOADS).chain(workloads)
    }
}

#[rustfmt::skip]
pub static CHECKS: &[Check] = &[
    Check { name: "nodes", about: "nodes that are not ready, or that report a problem", needs: &["Node"], find: node::nodes },
    Check { name: "etcd", about: "an etcd that is down, nearly full, or has no recent backup", needs: &[Kind::Pod.name(), Kind::CronJob.name(), ETCD_SPACE], find: control_plane::etcd },
    Check { name: "certificates", about: "certificates that expire soon", needs: &["Certificate", "Secret", API_SERVER], find: certificate::certificates },
    Check { name: "endpoints", about: "services in petrel.toml that do not answer", needs: &[ENDPOINTS], find: control_plane::endpoints },
    Check { name: "quotas", about: "quotas that are nearly used up", needs: &["ResourceQuota"], find: capacity::quotas },
    Check { name: "addresses", about: "address ranges that are nearly used up", needs: &["Node", "Pod", "Service", "ServiceCIDR"], find: capacity::addresses },
    Check { name: "apis", about: "programs that use APIs which the next Kubernetes version removes", needs: &[OLD_APIS], find: control_plane::apis },
    Check { name: "drift", about: "objects that differ from what people approved", needs: &[DRIFT], find: drift::drift },
    Check { name: "images", about: "images that cannot be pulled, or have no fixed version", needs: &["Pod", WORKLOADS], find: workload::images },
    Check { name: "services", about: "services without a ready pod", needs: &["Service", "Pod", WORKLOADS], find: service::services },
    Check { name: "autoscalers", about: "autoscalers that do not work", needs: &["HorizontalPodAutoscaler"], find: workload::autoscalers },
    Check { name: "replicas", about: "services with a single pod, and missing or wrong disruption budgets", needs: kinds![Service, PodDisruptionBudget, Deployment, Rollout, StatefulSet].names, find: workload::replicas },
    Check { name: "limits", about: "containers without requests, or without a memory limit", needs: &["LimitRange", "Pod", WORKLOADS], find: limits::limits },
    Check { name: "probes", about: "containers behind a service without a readiness probe", needs: kinds![Service, Deployment, Rollout, StatefulSet, DaemonSet].names, find: workload::probes },
    Check { name: "access", about: "accounts that may do everything", needs: &["ClusterRole", "ClusterRoleBinding"], find: access::access },
    Check { name: "privileges", about: "pods with access to their node", needs: &["Namespace", WORKLOADS], find: access::privileges },
];

pub fn check(name: &str) -> Option<&'static Check> {
    CHECKS.iter().find(|check| check.name == name)
}

#[derive(Debug)]
pub struct CheckOutcome {
    pub check: String,
    pub took: Duration,
    /// The findings, or the reason why the check could not run.
    pub found: Result<Vec<InspectionFinding>, String>,
}

/// Reads the cluster and runs the checks. Fails if the cluster does not respond.
/// Without a ledger, which only happens in tests, the check `drift` finds nothing.
pub async fn inspect(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    checks: &[&'static Check],
    now: Timestamp,
) -> Result<Vec<CheckOutcome>, ClusterError> {
    let mut facts = ClusterFacts { now, version: cluster.version().await?, ..ClusterFacts::default() };
    let needs: BTreeSet<&'static str> = checks.iter().flat_map(|check| check.needs()).collect();
    let reading = needs.into_iter().map(|kind| async move {
        let (began, memory) = (Instant::now(), ListMemory::default());
        let objects = read(cluster, ledger, kind, now, &memory).await;
        (kind, objects.map(|objects| (objects, memory)), began.elapsed())
    });
    let mut read: BTreeMap<&str, (Option<String>, Duration)> = BTreeMap::new();
    // The objects count towards the budget of all lists until the checks have ended.
    let mut memories = Vec::new();
    for (kind, objects, took) in join_all(reading).await {
        let added = objects.map(|(objects, memory)| {
            facts.add(kind, objects);
            memories.push(memory);
        });
        read.insert(kind, (added.err(), took));
    }
    let outcome = |check: &&'static Check| {
        let began = Instant::now();
        let needed = || check.needs().filter_map(|kind| read.get(kind));
        let found = match needed().find_map(|(error, _)| error.clone()) {
            Some(error) => Err(hide(&error)),
            None => Ok((check.find)(&facts)),
        };
        let took = needed().map(|(_, took)| *took).max().unwrap_or_default() + began.elapsed();
        CheckOutcome { check: check.name.into(), took, found }
    };
    Ok(checks.iter().map(outcome).collect())
}
