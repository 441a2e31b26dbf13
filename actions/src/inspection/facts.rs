//! Reads the objects and metrics that the inspection checks need.

use super::period;
use crate::{known, nodes::alike_pods};
use cluster::objects::{Requirement, Selector};
use cluster::views::core::{LimitRange, Namespace, ResourceQuota};
use cluster::views::networking::ServiceCIDR;
use cluster::views::rbac::{ClusterRole, ClusterRoleBinding};
use cluster::views::{Budget, Hpa, Node, typed};
use cluster::{Cluster, ClusterError, ListMemory, RbacResource, Right, Verb, may};
use connect::outside::CallError;
use futures::future::join_all;
use jiff::Timestamp;
use ledger::{Drift, DriftFilter, Ledger};
use model::{AlikePods, Kind, KnownObject, ObjectVersion, ServiceFacts, TemplateFacts};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use text::json::retain_fields;

/// Kind, API version and resource name of the objects that checks read.
pub(super) const KINDS: [(&str, &str, &str); 18] = [
    known(Kind::Node),
    known(Kind::Namespace),
    known(Kind::Pod),
    known(Kind::Service),
    known(Kind::ResourceQuota),
    known(Kind::LimitRange),
    known(Kind::Secret),
    known(Kind::Deployment),
    known(Kind::StatefulSet),
    known(Kind::DaemonSet),
    known(Kind::Rollout),
    known(Kind::CronJob),
    known(Kind::PodDisruptionBudget),
    known(Kind::HorizontalPodAutoscaler),
    ("ClusterRole", "rbac.authorization.k8s.io/v1", "clusterroles"),
    ("ClusterRoleBinding", "rbac.authorization.k8s.io/v1", "clusterrolebindings"),
    ("ServiceCIDR", "networking.k8s.io/v1", "servicecidrs"),
    ("Certificate", "cert-manager.io/v1", "certificates"),
];

const fn known(kind: Kind) -> (&'static str, &'static str, &'static str) {
    (kind.name(), kind.api_version(), kind.plural())
}

/// Facts that do not come from listed objects, such as metrics and unreachable HTTP services.
pub(super) const API_SERVER: &str = "API server";
pub(super) const ENDPOINTS: &str = "endpoints";
pub(super) const OLD_APIS: &str = "old APIs";
pub(super) const ETCD_SPACE: &str = "etcd space";
/// Objects that differ from the last version that people approved.
pub(super) const DRIFT: &str = "drift";

/// Timeout for reading all objects of one kind.
const LIST_TIMEOUT: Duration = Duration::from_secs(40);
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the permissions to list all objects that checks read.
/// Excludes Secrets, because listing them would reveal their content.
pub fn rights() -> Vec<Right> {
    let kinds = KINDS.into_iter().filter(|(kind, ..)| *kind != "Secret");
    let resource =
        |(_, version, plural): (_, &'static str, _)| RbacResource(model::api_group(version), plural);
    kinds.flat_map(|kind| may([Verb::List], [resource(kind)])).collect()
}

#[derive(Default)]
pub(super) struct ClusterFacts {
    pub now: Timestamp,
    /// The version of the API server, such as `v1.36.1`.
    pub version: String,
    pub nodes: Vec<Node>,
    pub namespaces: Vec<Namespace>,
    /// Sorted by namespace and name.
    pub pods: Vec<AlikePods>,
    pub services: Vec<InspectedService>,
    pub budgets: Vec<Budget>,
    pub quotas: Vec<ResourceQuota>,
    pub limit_ranges: Vec<LimitRange>,
    pub workloads: Vec<InspectedWorkload>,
    pub hpas: Vec<Hpa>,
    pub roles: Vec<ClusterRole>,
    pub bindings: Vec<ClusterRoleBinding>,
    pub service_ranges: Vec<ServiceCIDR>,
    /// Custom resources, and facts that do not come from listed objects.
    pub others: BTreeMap<&'static str, Vec<Value>>,
}

pub(super) struct InspectedWorkload {
    pub kind: Kind,
    pub object: KnownObject,
    pub template: TemplateFacts,
}

impl InspectedWorkload {
    pub fn namespace(&self) -> Option<&str> {
        self.object.namespace.as_deref()
    }

    /// Returns the text by which its pods name it, such as `Deployment/checkout`.
    pub fn as_owner(&self) -> String {
        format!("{}/{}", self.object.kind, self.object.name)
    }

    /// Returns the pods that it should have. A CronJob has pods only while it runs.
    pub fn replicas(&self) -> u32 {
        self.object.details.desired.unwrap_or(0)
    }
}

pub(super) struct InspectedService {
    pub object: KnownObject,
    /// `None` if it selects no pods.
    pub selector: Option<Selector>,
    pub addresses: Vec<String>,
}

/// The facts of one kind.
pub(super) enum FactsOfKind {
    Objects(Vec<Value>),
    /// See [`inventory_kind`].
    Known(Vec<KnownObject>),
    Pods(Vec<AlikePods>),
}

/// Returns the kind if checks need only what the inventory has of its objects. Pods come in groups.
pub(super) fn inventory_kind(kind: &str) -> Option<Kind> {
    Kind::of_workload("", kind).or((kind == "Service").then_some(Kind::Service))
}

impl ClusterFacts {
    pub fn add(&mut self, kind: &'static str, facts: FactsOfKind) {
        match facts {
            FactsOfKind::Objects(objects) => self.add_objects(kind, objects),
            FactsOfKind::Known(objects) => objects.into_iter().for_each(|object| self.add_known(object)),
            FactsOfKind::Pods(all) => {
                self.pods = all;
                self.pods
                    .sort_by_cached_key(|pods| (pods.example.namespace.clone(), pods.example.name.clone()));
            }
        }
    }

    fn add_known(&mut self, mut object: KnownObject) {
        if let Some(service) = object.details.service.take() {
            let ServiceFacts { selector, addresses } = *service;
            let rules =
                Vec::from_iter(selector.into_iter().map(|(key, value)| Requirement::In(key, vec![value])));
            let selector = (!rules.is_empty()).then_some(Selector(rules));
            self.services.push(InspectedService { object, selector, addresses });
        } else if let Some((kind, template)) = Kind::named(&object.kind).zip(object.details.template.take()) {
            self.workloads.push(InspectedWorkload { kind, object, template: *template });
        }
    }

    fn add_objects(&mut self, kind: &'static str, objects: Vec<Value>) {
        for object in objects {
            match kind {
                "Node" => self.nodes.push((&object).into()),
                "Namespace" => self.namespaces.push(typed(&object)),
                "PodDisruptionBudget" => self.budgets.push((&object).into()),
                "ResourceQuota" => self.quotas.push(typed(&object)),
                "LimitRange" => self.limit_ranges.push(typed(&object)),
                "HorizontalPodAutoscaler" => self.hpas.push((&object).into()),
                "ClusterRole" => self.roles.push(typed(&object)),
                "ClusterRoleBinding" => self.bindings.push(typed(&object)),
                "ServiceCIDR" => self.service_ranges.push(typed(&object)),
                _ => self.others.entry(kind).or_default().push(object),
            }
        }
    }

    /// Returns one pod of each shape.
    pub fn example_pods(&self) -> impl Iterator<Item = &KnownObject> {
        self.pods.iter().map(|pods| &pods.example)
    }

    pub fn others(&self, kind: &str) -> impl Iterator<Item = &Value> + use<'_> {
        self.others.get(kind).into_iter().flatten()
    }
}

/// Reads all objects of a kind. Pods, workloads and Services come from the inventory, if that is current.
pub(super) async fn read(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    kind: &'static str,
    now: Timestamp,
    memory: &ListMemory<'static>,
) -> Result<FactsOfKind, String> {
    let reading = async {
        let facts = match (kind, inventory_kind(kind)) {
            ("Pod", _) => alike_pods(cluster, ledger).await.map(FactsOfKind::Pods),
            (_, Some(kind)) => match known::objects(cluster, ledger, kind).await {
                Err(ClusterError::NotFound { .. }) => Ok(FactsOfKind::Known(Vec::new())),
                listed => listed.map(FactsOfKind::Known),
            },
            _ => return read_objects(cluster, ledger, kind, now, memory).await.map(FactsOfKind::Objects),
        };
        facts.map_err(|error| error.to_string())
    };
    tokio::time::timeout(LIST_TIMEOUT, reading).await.unwrap_or_else(|_| {
        Err(format!("reading all objects of kind {kind} takes longer than {} s", LIST_TIMEOUT.as_secs()))
    })
}

/// Returns an empty list if the cluster does not have this kind.
async fn read_objects(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    kind: &'static str,
    now: Timestamp,
    memory: &ListMemory<'static>,
) -> Result<Vec<Value>, String> {
    match kind {
        API_SERVER => {
            let status = cluster.certificate().await.and_then(|der| period::validity(&der));
            return Ok(status.map(|status| about(cluster, "status", status)).into_iter().collect());
        }
        ENDPOINTS => return Ok(silent_endpoints(cluster).await),
        DRIFT => return unapproved(cluster, ledger).await,
        OLD_APIS => {
            let labels = "group, version, resource, removed_release";
            let metric = "apiserver_requested_deprecated_apis";
            return samples(cluster, |own| format!("max by ({labels}) ({metric}{{{own}}}) > 0"), now).await;
        }
        ETCD_SPACE if cluster.prometheus().is_err() => return Ok(Vec::new()),
        ETCD_SPACE => {
            let (used, quota) = ("etcd_mvcc_db_total_size_in_bytes", "etcd_server_quota_backend_bytes");
            return samples(cluster, |own| format!("max({used}{{{own}}}) / min({quota}{{{own}}})"), now)
                .await;
        }
        _ => {}
    }
    let version = KINDS.iter().find(|(known, ..)| *known == kind).map_or("v1", |(_, version, _)| version);
    let fields = (kind == "Secret").then_some("type=kubernetes.io/tls");
    match cluster.list_selected(version, kind, None, fields, memory, |object| Some(part(kind, object))).await
    {
        Err(ClusterError::NotFound { .. }) => Ok(Vec::new()),
        // Without permission to list Secrets, the certificate check skips them.
        Err(ClusterError::Forbidden { .. }) if kind == "Secret" => Ok(Vec::new()),
        listed => listed.map_err(|error| error.to_string()),
    }
}

/// Keeps only the fields that checks need. The result contains no data of Secrets.
fn part(kind: &'static str, object: Value) -> Value {
    let Value::Object(mut object) = object else { return Value::Null };
    match kind {
        "Secret" => {
            let status = period::of_secret(&Value::Object(object.clone()));
            object.retain(|name, _| name == "metadata");
            object.insert("status".into(), status);
        }
        "Node" => retain_fields(object.get_mut("status"), &["conditions", "nodeInfo"]),
        _ => {}
    }
    retain_fields(object.get_mut("metadata"), &["name", "namespace", "labels", "ownerReferences"]);
    object.insert("kind".into(), kind.into());
    Value::Object(object)
}

/// Returns a fact about the whole cluster in the form of an object.
fn about(cluster: &Cluster, field: &str, fact: Value) -> Value {
    json!({"kind": "Cluster", "metadata": {"name": cluster.name()}, field: fact})
}

/// Runs a PromQL query. `query` builds it from the cluster's configured label selector.
async fn samples(
    cluster: &Cluster,
    query: impl Fn(&str) -> String,
    now: Timestamp,
) -> Result<Vec<Value>, String> {
    let prometheus = cluster.prometheus().map_err(|error| error.to_string())?;
    let found = prometheus.instant(&query(&prometheus.labels()), now).await;
    let found = found.map_err(|error| error.to_string())?.data.into_iter();
    Ok(found
        .map(|sample| about(cluster, "sample", json!({"labels": sample.labels, "value": sample.value})))
        .collect())
}

async fn unapproved(cluster: &Cluster, ledger: Option<&Ledger>) -> Result<Vec<Value>, String> {
    let Some(ledger) = ledger else { return Ok(Vec::new()) };
    let filter = DriftFilter { clusters: vec![cluster.name().into()], ..DriftFilter::default() };
    let object = |drift: Drift| {
        let ObjectVersion { kind, namespace, name, manager, .. } = &drift.newest;
        // Rooms see findings (G12).
        let changes = Vec::from_iter(drift.newest.changes.iter().map(text::harmless::without_free_text));
        let change = format!("{manager}: {}", changes.join("; "));
        json!({"kind": kind, "metadata": {"name": name, "namespace": namespace}, "change": change})
    };
    let found = ledger.inventory().drift(&filter).await.map_err(|error| error.to_string())?;
    Ok(found.into_iter().map(object).collect())
}

/// Returns the configured HTTP services that do not respond.
/// An error status counts as a response, because many services have no page at their base URL.
async fn silent_endpoints(cluster: &Cluster) -> Vec<Value> {
    let calls = cluster.endpoints().iter().map(|endpoint| async move {
        let call = cluster.read_service(endpoint.name());
        let why = match tokio::time::timeout(ENDPOINT_TIMEOUT, call).await {
            Ok(Ok(_) | Err(CallError::Failed(_))) => return None,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {} s", ENDPOINT_TIMEOUT.as_secs()),
        };
        Some(json!({"kind": "Endpoint", "metadata": {"name": endpoint.name()}, "error": why}))
    });
    join_all(calls).await.into_iter().flatten().collect()
}
