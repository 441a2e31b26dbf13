//! The object in which people set the bounds of a workload's replicas: an HPA, or the ScaledObject
//! from which KEDA writes one.

use super::{
    Hpa, Listing, ObjectMeta, OfKind, ReplicaOwner, Replicas, Unreadable, View, WithJson, keda, number, typed,
};
use crate::{Cluster, PartialList, Result};
use model::ObjectRef;
use serde_json::{Value, json};
use text::json::items;

pub(super) const KEDA: (&str, &str) = ("keda.sh/v1alpha1", "ScaledObject");
const HPA_RANGE: [&str; 2] = ["minReplicas", "maxReplicas"];
const KEDA_RANGE: [&str; 2] = ["minReplicaCount", "maxReplicaCount"];
const PAUSED: &str = "autoscaling.keda.sh/paused";
const PAUSED_SCALE_OUT: &str = "autoscaling.keda.sh/paused-scale-out";
const PAUSED_SCALE_IN: &str = "autoscaling.keda.sh/paused-scale-in";
/// KEDA holds the workload of a ScaledObject at this number of replicas.
const PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";
/// The default of `maxReplicaCount`.
const KEDA_MAX: u32 = 100;

/// The lowest and the highest number of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaRange {
    pub min: u32,
    pub max: u32,
}

impl ReplicaRange {
    /// Raises the minimum, and the maximum if it would be lower.
    pub fn at_least(self, count: u32) -> ReplicaRange {
        ReplicaRange { min: self.min.max(count), max: self.max.max(count) }
    }

    /// Lowers the maximum, and the minimum if it would be higher.
    pub fn at_most(self, count: u32) -> ReplicaRange {
        ReplicaRange { min: self.min.min(count), max: self.max.min(count) }
    }

    /// Returns the replicas that an autoscaler with this range makes of `count` at once.
    pub fn apply(self, count: u32) -> u32 {
        count.min(self.max).max(self.min)
    }
}

#[derive(Clone, Debug)]
pub struct Scaler {
    pub metadata: ObjectMeta,
    pub is_keda: bool,
    pub workload: ObjectRef,
    pub range: ReplicaRange,
    /// The replicas to which KEDA scales without load, whatever the minimum is.
    pub idle: Option<u32>,
    /// True if KEDA's annotation stops the scaling.
    pub is_paused: bool,
    /// The replicas at which KEDA holds the workload during the pause.
    pub held_at: Option<u32>,
    /// True if a metric can start a workload without pods, which a minimum of 0 needs.
    pub can_start: bool,
}

impl View for Scaler {
    fn read(object: &Value) -> Result<Scaler, Unreadable> {
        let (metadata, spec): (ObjectMeta, _) = (typed(&object["metadata"]), &object["spec"]);
        if object["kind"] != KEDA.1 {
            let hpa = Hpa::from(object);
            let (workload, range) = (hpa.target(), ReplicaRange { min: hpa.min(), max: hpa.max() });
            return Ok(Scaler {
                metadata,
                is_keda: false,
                workload,
                range,
                idle: None,
                is_paused: false,
                held_at: None,
                can_start: false,
            });
        }
        let target = |field: &str, default| spec["scaleTargetRef"][field].as_str().unwrap_or(default);
        let (version, kind) = (target("apiVersion", "apps/v1"), target("kind", "Deployment"));
        let annotations = &object["metadata"]["annotations"];
        Ok(Scaler {
            is_keda: true,
            workload: ObjectRef::new(version, kind, metadata.namespace.as_deref(), target("name", "")),
            range: ReplicaRange {
                min: number(&spec["minReplicaCount"]).unwrap_or(0),
                max: number(&spec["maxReplicaCount"]).unwrap_or(KEDA_MAX),
            },
            idle: number(&spec["idleReplicaCount"]),
            is_paused: keda::is_on(annotations[PAUSED].as_str()) || annotations[PAUSED_REPLICAS].is_string(),
            held_at: annotations[PAUSED_REPLICAS].as_str().and_then(|count| count.parse().ok()),
            can_start: !items(&spec["triggers"]).all(keda::measures_pods),
            metadata,
        })
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Scaler {
    pub const KINDS: [&'static str; 2] = ["HorizontalPodAutoscaler", KEDA.1];

    /// Reads the object that decides the bounds of an owner.
    pub async fn of(cluster: &Cluster, owner: &ReplicaOwner) -> Result<WithJson<Scaler>> {
        cluster.view(&owner.reference()).await
    }

    /// Lists the ScaledObjects of a workload.
    pub(super) async fn scaled_objects(
        cluster: &Cluster,
        workload: &ObjectRef,
    ) -> Result<PartialList<Scaler>> {
        let listing = Listing::of(workload.namespace.as_deref());
        let scales = |one: &Scaler| one.workload.is_same(workload);
        PartialList::if_readable("ScaledObjects", cluster.views_where(KEDA.0, KEDA.1, listing, scales).await)
    }

    pub fn reference(&self) -> ObjectRef {
        let (api_version, kind) = if self.is_keda { KEDA } else { (Hpa::API_VERSION, Hpa::KIND) };
        super::reference(self, api_version, kind)
    }

    /// Returns true if a pause keeps the load from adding pods. The HPA still applies its bounds.
    pub fn pauses_scale_out(&self) -> bool {
        self.is_keda && keda::is_on(self.annotation(PAUSED_SCALE_OUT))
    }

    /// Like [`Scaler::pauses_scale_out`], for removing pods.
    pub fn pauses_scale_in(&self) -> bool {
        self.is_keda && keda::is_on(self.annotation(PAUSED_SCALE_IN))
    }

    /// Returns true if the autoscaler brings a workload without replicas to its minimum.
    pub fn starts_stopped_workload(&self) -> bool {
        self.is_keda && !self.pauses_scale_out()
    }

    /// Returns a text such as `HPA checkout`.
    pub fn title(&self) -> String {
        format!("{} {}", if self.is_keda { KEDA.1 } else { "HPA" }, self.name())
    }

    /// Returns the JSON pointers of the minimum and the maximum in an autoscaler of this kind.
    pub fn range_pointers(kind: &str) -> [String; 2] {
        let fields = if kind == KEDA.1 { KEDA_RANGE } else { HPA_RANGE };
        fields.map(|field| format!("/spec/{field}"))
    }

    /// Returns the names of the minimum and the maximum in the `spec`.
    pub fn range_fields(&self) -> [&'static str; 2] {
        if self.is_keda { KEDA_RANGE } else { HPA_RANGE }
    }

    /// Raises the maximum in the JSON of an autoscaler to its minimum. The two can come from different
    /// requests.
    pub fn make_room_for_minimum(object: &mut Value) {
        for [min, max] in [HPA_RANGE, KEDA_RANGE] {
            if let (Some(least), Some(most)) = (object["spec"][min].as_u64(), object["spec"][max].as_u64())
                && most < least
            {
                object["spec"][max] = least.into();
            }
        }
    }

    /// Returns the bounds among the written fields of an autoscaler. Leaves out a minimum of 0, which
    /// stops no pod that has work.
    pub fn bounds_in(written: &Value) -> impl Iterator<Item = Replicas> {
        let bounds =
            HPA_RANGE.into_iter().chain(KEDA_RANGE).map(|name| Replicas::read(&written["spec"][name]));
        bounds.filter(|bound| !matches!(bound, Replicas::Unset | Replicas::Count(0)))
    }

    /// Returns the most replicas that the written fields of an autoscaler allow.
    pub fn most_in(written: &Value) -> Replicas {
        match &written["metadata"]["annotations"][PAUSED_REPLICAS] {
            Value::Null => {
                let highest =
                    Scaler::bounds_in(written).max_by_key(|bound| bound.count().unwrap_or(u32::MAX));
                highest.unwrap_or(Replicas::Unset)
            }
            paused => paused
                .as_str()
                .and_then(|count| count.parse().ok())
                .map_or(Replicas::Computed, Replicas::Count),
        }
    }

    /// Returns the merge patch that makes a pause hold the workload at `count` replicas.
    pub fn hold_patch(count: u32) -> Value {
        json!({"metadata": {"annotations": {PAUSED_REPLICAS: count.to_string()}}})
    }

    /// Returns the merge patch for the bounds that differ. A higher minimum also removes KEDA's
    /// `idleReplicaCount`, which would overrule it.
    pub fn range_patch(&self, wanted: ReplicaRange) -> Value {
        let [min, max] = self.range_fields();
        let mut spec = json!({});
        if wanted.min != self.range.min {
            spec[min] = wanted.min.into();
        }
        if wanted.max != self.range.max {
            spec[max] = wanted.max.into();
        }
        if self.idle.is_some_and(|idle| wanted.min > self.range.min || wanted.min <= idle) {
            spec["idleReplicaCount"] = Value::Null;
        }
        json!({"spec": spec})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaler(kind: &str, spec: Value) -> WithJson<Scaler> {
        WithJson::read(&json!({"kind": kind, "spec": spec})).unwrap()
    }

    #[test]
    fn a_patch_has_only_the_bounds_that_differ() {
        let hpa = scaler(Hpa::KIND, json!({"maxReplicas": 10}));
        let keda = scaler(KEDA.1, json!({}));
        let idle = scaler(KEDA.1, json!({"minReplicaCount": 2, "idleReplicaCount": 0}));
        for (scaler, wanted, spec) in [
            (&hpa, hpa.range.at_least(4), json!({"minReplicas": 4})),
            (&hpa, hpa.range.at_least(12), json!({"minReplicas": 12, "maxReplicas": 12})),
            (&hpa, hpa.range.at_most(4), json!({"maxReplicas": 4})),
            (&keda, keda.range.at_least(1), json!({"minReplicaCount": 1})),
            (&keda, keda.range.at_most(99), json!({"maxReplicaCount": 99})),
            (&idle, idle.range.at_least(3), json!({"minReplicaCount": 3, "idleReplicaCount": null})),
            (&idle, idle.range.at_most(1), json!({"minReplicaCount": 1, "maxReplicaCount": 1})),
        ] {
            assert_eq!(scaler.range_patch(wanted), json!({"spec": spec}));
        }
    }
}
