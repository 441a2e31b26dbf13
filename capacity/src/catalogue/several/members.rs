//! Reads the workloads of a namespace that have replicas, with one list for each kind.

use cluster::objects::MAX_PODS;
use cluster::views::core::PodSpec;
use cluster::views::{Hpa, Listing, OfKind, Pod, Scaler, View, Workload};
use cluster::{Cluster, ClusterError, PartialList};
use jiff::Timestamp;
use model::{Kind, ObjectRef};
use serde::Deserialize;
use std::collections::BTreeMap;

const KINDS: [Kind; 3] = [Kind::Deployment, Kind::StatefulSet, Kind::Rollout];

/// A workload of a namespace.
pub struct Member {
    pub workload: Workload,
    pub scaling: Scaling,
    /// What a new pod would look like. It is a running pod if there is one, because the template lacks
    /// defaults and injected sidecars.
    pub pod: PodSpec,
    /// The target of its HPA in percent, if that scales by nothing but the CPU usage of whole pods.
    pub cpu_target: Option<u32>,
}

impl Member {
    /// Returns the object in which people set its replicas or their bounds.
    pub fn replica_holder(&self) -> ObjectRef {
        match &self.scaling {
            Scaling::By(scaler) => scaler.reference(),
            Scaling::Fixed | Scaling::Ambiguous => self.workload.reference(),
        }
    }
}

/// Who sets the replicas of a workload.
pub enum Scaling {
    Fixed,
    By(Box<Scaler>),
    /// Several autoscalers, which Kubernetes therefore ignores.
    Ambiguous,
}

/// Fails if a list is incomplete, because a workload could then look as if it had no autoscaler.
pub async fn members(cluster: &Cluster, namespace: &str) -> Result<Vec<Member>, ClusterError> {
    let listing = Listing::of(Some(namespace));
    let mut workloads: Vec<Workload> = Vec::new();
    for kind in KINDS {
        workloads.extend(list::<Workload>(cluster, kind.api_version(), kind.name(), listing).await?);
    }
    let mut scalers: Vec<Scaler> = list(cluster, Hpa::API_VERSION, Hpa::KIND, listing).await?;
    scalers.retain(|hpa| {
        hpa.metadata.owner_references.iter().flatten().all(|one| one.kind != Kind::ScaledObject)
    });
    scalers.extend(list::<Scaler>(cluster, "keda.sh/v1alpha1", "ScaledObject", listing).await?);
    // KEDA's HPAs show the triggers of its ScaledObjects.
    let hpas: Vec<Hpa> = list(cluster, Hpa::API_VERSION, Hpa::KIND, listing).await?;
    let newest = newest_pods(cluster, listing).await?;
    let member = |workload: Workload| {
        let reference = workload.reference();
        let mut own = scalers.iter().filter(|scaler| scaler.workload.is_same(&reference));
        let scaling = match (own.next(), own.next()) {
            (None, _) => Scaling::Fixed,
            (Some(scaler), None) => Scaling::By(Box::new(scaler.clone())),
            (Some(_), Some(_)) => Scaling::Ambiguous,
        };
        let like = newest.iter().filter(|pod| workload.owns(*pod)).max_by_key(|pod| pod.created_at());
        let pod = like.map_or(&workload.pod_spec, |pod| &pod.spec);
        let pod = PodSpec { node_name: workload.pod_spec.node_name.clone(), ..pod.clone() };
        let cpu_target = hpas.iter().find(|hpa| hpa.scales(&reference)).and_then(only_cpu_target);
        Member { workload, scaling, pod, cpu_target }
    };
    Ok(workloads.into_iter().map(member).collect())
}

/// Returns the newest pod of each owner.
async fn newest_pods(cluster: &Cluster, listing: Listing<'_>) -> Result<Vec<Pod>, ClusterError> {
    #[derive(Deserialize)]
    struct Outline {
        metadata: Origin,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Origin {
        creation_timestamp: Option<Timestamp>,
        owner_references: Vec<Owner>,
    }
    #[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
    struct Owner {
        uid: String,
    }
    let pods = cluster.list_unparsed(Pod::API_VERSION, Pod::KIND, listing.at_most(MAX_PODS)).await?;
    let mut newest = BTreeMap::new();
    for (place, Outline { metadata }) in pods.parts() {
        let own = (metadata.creation_timestamp, place);
        let known = newest.entry(metadata.owner_references).or_insert(own);
        *known = own.max(*known);
    }
    Ok(newest.into_values().filter_map(|(_, place)| Pod::read(&pods.object(place).ok()?).ok()).collect())
}

fn only_cpu_target(hpa: &Hpa) -> Option<u32> {
    let [metric] = hpa.metrics() else { return None };
    let percent = metric.resource.as_ref().filter(|one| one.name == "cpu")?.target.average_utilization?;
    u32::try_from(percent).ok().filter(|percent| *percent > 0)
}

async fn list<T: View>(
    cluster: &Cluster,
    api_version: &str,
    kind: &str,
    listing: Listing<'_>,
) -> Result<Vec<T>, ClusterError> {
    let listed = cluster.views_where(api_version, kind, listing, |_: &T| true).await;
    PartialList::if_readable(&format!("{kind}s"), listed)?.complete()
}
