//! HorizontalPodAutoscalers, and who decides how many replicas a workload has.

use super::autoscaling::{HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec, MetricSpec};
use super::{Listing, ObjectMeta, OfKind, Replicas, Scaler, Unreadable, View, count, typed};
use crate::footprint::{FieldPath, authors};
use crate::{Cluster, PartialList, Result};
use model::{Kind, ObjectRef, SCALABLE, api_group};
use serde_json::Value;

/// Maximum number of HPAs that Petrel reads in a namespace.
const MAX_HPAS: u32 = 5_000;

#[derive(Clone, Debug)]
pub struct Hpa(HorizontalPodAutoscaler);

impl From<&Value> for Hpa {
    fn from(object: &Value) -> Hpa {
        let (spec, status) = (typed(&object["spec"]), typed(&object["status"]));
        Hpa(HorizontalPodAutoscaler { metadata: typed(&object["metadata"]), spec, status })
    }
}

impl View for Hpa {
    fn read(object: &Value) -> Result<Hpa, Unreadable> {
        Ok(object.into())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.0.metadata
    }
}

impl OfKind for Hpa {
    const API_VERSION: &'static str = "autoscaling/v2";
    const KIND: &'static str = "HorizontalPodAutoscaler";
}

impl Hpa {
    /// Lists the HPAs that scale a workload. `T` is `Hpa` or `WithJson<Hpa>`.
    pub async fn of_workload<T>(cluster: &Cluster, workload: &ObjectRef) -> Result<PartialList<T>>
    where
        T: View + AsRef<Hpa>,
    {
        let listing = Listing::of(workload.namespace.as_deref()).at_most(MAX_HPAS);
        cluster
            .views_where(Hpa::API_VERSION, Hpa::KIND, listing, |hpa: &T| hpa.as_ref().scales(workload))
            .await
    }

    pub fn spec(&self) -> &HorizontalPodAutoscalerSpec {
        &self.0.spec
    }

    pub fn min(&self) -> u32 {
        self.spec().min_replicas.map_or(1, count)
    }

    pub fn max(&self) -> u32 {
        count(self.spec().max_replicas)
    }

    pub fn metrics(&self) -> &[MetricSpec] {
        self.spec().metrics.as_deref().unwrap_or_default()
    }

    /// Returns the workload that the HPA scales.
    pub fn target(&self) -> ObjectRef {
        let target = &self.spec().scale_target_ref;
        let api_version = target.api_version.as_deref().unwrap_or_default();
        ObjectRef::new(api_version, &target.kind, self.namespace(), &target.name)
    }

    /// Returns true if this HPA, from the namespace of a workload, scales that workload.
    pub fn scales(&self, workload: &ObjectRef) -> bool {
        workload.is_same(&ObjectRef { namespace: workload.namespace.clone(), ..self.target() })
    }

    /// Returns the name of the ScaledObject from which KEDA writes this HPA.
    pub fn scaled_object(&self) -> Option<&str> {
        let mut owners = self.meta().owner_references.iter().flatten();
        let owner =
            owners.find(|one| one.kind == Kind::ScaledObject && api_group(&one.api_version) == "keda.sh");
        owner.map(|owner| owner.name.as_str())
    }

    /// Returns the current and the desired number of replicas, once the controller reports them.
    pub fn replicas(&self) -> (Option<u32>, Option<u32>) {
        let status = self.0.status.as_ref();
        let current = status.and_then(|status| status.current_replicas).map(count);
        (current, status.map(|status| count(status.desired_replicas)))
    }

    /// Returns true if only its maximum keeps the HPA from adding replicas.
    pub fn wants_more_than_max(&self) -> bool {
        let mut conditions = self.0.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.any(|one| one.status == "True" && one.reason.as_deref() == Some("TooManyReplicas"))
    }

    /// Returns the controller's message if it cannot scale the workload.
    pub fn failure(&self) -> Option<&str> {
        let failing = self.0.status.as_ref()?.conditions.iter().flatten().find(|one| {
            // An HPA reports `ScalingDisabled` when somebody has scaled the workload to zero.
            matches!(one.type_.as_str(), "AbleToScale" | "ScalingActive")
                && one.status == "False"
                && one.reason.as_deref() != Some("ScalingDisabled")
        })?;
        Some(failing.message.as_deref().unwrap_or_default())
    }
}

impl AsRef<Hpa> for Hpa {
    fn as_ref(&self) -> &Hpa {
        self
    }
}

impl AsRef<Hpa> for super::WithJson<Hpa> {
    fn as_ref(&self) -> &Hpa {
        &self.view
    }
}

/// A controller that sets the replicas of a workload, and so overrules a change by hand.
#[derive(Clone, Debug)]
pub enum ReplicaOwner {
    Hpa(Hpa),
    /// KEDA overwrites this HPA from a ScaledObject, and scales to and from zero by itself.
    Keda(Hpa),
    /// KEDA deletes the HPA during a pause, and writes none from a ScaledObject that it refuses.
    KedaWithoutHpa(Scaler),
}

impl ReplicaOwner {
    /// Returns the owners of a workload's replicas: usually none or one.
    pub async fn of(cluster: &Cluster, workload: &ObjectRef) -> Result<PartialList<ReplicaOwner>> {
        let PartialList { items, unknown } =
            PartialList::if_readable("HPAs", Hpa::of_workload::<Hpa>(cluster, workload).await)?;
        if !items.is_empty() || unknown.is_some() {
            return Ok(PartialList { items: items.into_iter().map(ReplicaOwner::from).collect(), unknown });
        }
        let PartialList { items, unknown } = Box::pin(Scaler::scaled_objects(cluster, workload)).await?;
        Ok(PartialList { items: items.into_iter().map(ReplicaOwner::KedaWithoutHpa).collect(), unknown })
    }

    /// Returns the owner of the replicas of any object, if Petrel can find one.
    pub async fn find(cluster: &Cluster, object: &ObjectRef) -> Result<Option<ReplicaOwner>> {
        if !SCALABLE.contains(&object.kind) {
            return Ok(None);
        }
        Ok(ReplicaOwner::of(cluster, object).await?.items.into_iter().next())
    }

    /// Returns the object that people edit: the HPA or the ScaledObject.
    pub fn reference(&self) -> ObjectRef {
        let hpa = match self {
            ReplicaOwner::Hpa(hpa) | ReplicaOwner::Keda(hpa) => hpa,
            ReplicaOwner::KedaWithoutHpa(scaler) => return ObjectRef { uid: None, ..scaler.reference() },
        };
        match hpa.scaled_object() {
            Some(name) => ObjectRef::new(super::scaler::KEDA.0, super::scaler::KEDA.1, hpa.namespace(), name),
            None => ObjectRef { uid: None, ..hpa.reference() },
        }
    }

    /// Changes a manifest or a patch so that it keeps the `live` replicas, and returns true if it
    /// had another number. It may still stop the workload, or start one that an HPA leaves stopped.
    /// `applier` is the field manager of a server-side apply, which resets a field that it omits.
    pub fn keep_replicas(&self, live: &Value, body: &mut Value, applier: Option<&str>) -> bool {
        let (now, asked) = (Replicas::of(live), Replicas::of(body));
        let is_inactive = now == Replicas::Count(0) && matches!(self, ReplicaOwner::Hpa(_));
        let Some(spec) = body.get_mut("spec").and_then(Value::as_object_mut) else { return false };
        if asked == Replicas::Count(0) || is_inactive {
            return false;
        }
        spec.remove("replicas");
        if authors(live, &FieldPath::of(Replicas::POINTER)).any(|author| Some(author.name()) == applier) {
            Replicas::copy(live, body);
        }
        asked != Replicas::Unset && asked != now
    }

    pub fn hpa(&self) -> Option<&Hpa> {
        match self {
            ReplicaOwner::Hpa(hpa) | ReplicaOwner::Keda(hpa) => Some(hpa),
            ReplicaOwner::KedaWithoutHpa(_) => None,
        }
    }
}

impl From<Hpa> for ReplicaOwner {
    fn from(hpa: Hpa) -> ReplicaOwner {
        if hpa.scaled_object().is_some() { ReplicaOwner::Keda(hpa) } else { ReplicaOwner::Hpa(hpa) }
    }
}
