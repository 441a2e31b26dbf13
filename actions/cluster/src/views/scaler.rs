//! The object in which people set the bounds of a workload's replicas: an HPA, or the ScaledObject
//! from which KEDA writes one.

use super::{
    Hpa, Listing, ObjectMeta, OfKind, ReplicaOwner, Replicas, Unreadable, View, WithJson, number, typed,
};
use crate::{Cluster, PartialList, Result};
use model::ObjectRef;
use serde_json::{Value, json};
use text::json::items;

pub(super) const KEDA: (&str, &str) = ("keda.sh/v1alpha1", "ScaledObject");
const HPA_RANGE: [&str; 2] = ["minReplicas", "maxReplicas"];
const KEDA_RANGE: [&str; 2] = ["minReplicaCount", "maxReplicaCount"];
/// KEDA holds the workload of a ScaledObject at this number of replicas.
const PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";
/// The default of `maxReplicaCount`.
const KEDA_MAX: u32 = 100;
/// The fields of KEDA's scalers that hold the value per pod. The first one that a trigger has counts.
const KEDA_TARGETS: [&str; 9] = [
    "threshold",
    "lagThreshold",
    "queueLength",
    "listLength",
    "messageCount",
    "targetValue",
    "targetQueryValue",
    "targetMetricValue",
    "value",
];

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
}

impl View for Scaler {
    fn read(object: &Value) -> Result<Scaler, Unreadable> {
        let (metadata, spec): (ObjectMeta, _) = (typed(&object["metadata"]), &object["spec"]);
        if object["kind"] != KEDA.1 {
            let hpa = Hpa::from(object);
            let (workload, range) = (hpa.target(), ReplicaRange { min: hpa.min(), max: hpa.max() });
            return Ok(Scaler { metadata, is_keda: false, workload, range, idle: None, is_paused: false });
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
            is_paused: annotations["autoscaling.keda.sh/paused"] == "true"
                || annotations[PAUSED_REPLICAS].is_string(),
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

    /// Finds the ScaledObject of a workload that has no HPA. KEDA deletes the HPA during a pause.
    pub async fn without_hpa(cluster: &Cluster, workload: &ObjectRef) -> Result<Option<WithJson<Scaler>>> {
        let listing = Listing::of(workload.namespace.as_deref());
        let scales = |one: &WithJson<Scaler>| one.workload.is_same(workload);
        let listed = cluster.views_where(KEDA.0, KEDA.1, listing, scales).await;
        Ok(PartialList::if_readable("ScaledObjects", listed)?.items.into_iter().next())
    }

    pub fn reference(&self) -> ObjectRef {
        let (api_version, kind) = if self.is_keda { KEDA } else { (Hpa::API_VERSION, Hpa::KIND) };
        super::reference(self, api_version, kind)
    }

    /// Returns a text such as `HPA checkout`.
    pub fn title(&self) -> String {
        format!("{} {}", if self.is_keda { KEDA.1 } else { "HPA" }, self.name())
    }

    /// Returns the names of the minimum and the maximum in the `spec`.
    pub fn range_fields(&self) -> [&'static str; 2] {
        if self.is_keda { KEDA_RANGE } else { HPA_RANGE }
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

/// Why Petrel cannot set the target of an autoscaler.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error("it has no metric '{0}'; it has {1}")]
    NoSuchMetric(String, String),
    #[error("it has several metrics; choose one with --metric: {0}")]
    SeveralMetrics(String),
    #[error("it has no metric with a target that Petrel knows; change it with apply")]
    NoTarget,
    #[error("its target is a percentage of the requests; write a whole number such as 70")]
    NoPercentage,
}

/// A metric of an HPA or a trigger of a ScaledObject.
struct MetricTarget {
    name: String,
    /// The JSON pointer of its target, below the list.
    pointer: String,
}

impl WithJson<Scaler> {
    /// Adds the new target of a metric to a merge patch. Returns the metric's name. Without `metric`,
    /// takes the only metric, or else `cpu`.
    pub fn set_target(
        &self,
        patch: &mut Value,
        metric: Option<&str>,
        target: &str,
    ) -> Result<String, TargetError> {
        let field = if self.is_keda { "triggers" } else { "metrics" };
        let mut list = self.json["spec"][field].clone();
        let read = if self.is_keda { trigger_target } else { metric_target };
        let all: Vec<MetricTarget> = items(&list).enumerate().filter_map(|(at, one)| read(at, one)).collect();
        let names = || Vec::from_iter(all.iter().map(|one| one.name.as_str())).join(", ");
        let named = |name: &str| all.iter().find(|one| one.name == name);
        let chosen = match (metric, all.as_slice()) {
            (_, []) => return Err(TargetError::NoTarget),
            (Some(name), _) => named(name).ok_or_else(|| TargetError::NoSuchMetric(name.into(), names()))?,
            (None, [only]) => only,
            (None, _) => named("cpu").ok_or_else(|| TargetError::SeveralMetrics(names()))?,
        };
        let value = list.pointer_mut(&chosen.pointer).ok_or(TargetError::NoTarget)?;
        let target = target.trim_end_matches('%');
        *value = match chosen.pointer.ends_with("averageUtilization") {
            true => target.parse::<u32>().map_err(|_| TargetError::NoPercentage)?.into(),
            false => target.into(),
        };
        patch["spec"][field] = list;
        Ok(chosen.name.clone())
    }
}

fn metric_target(index: usize, metric: &Value) -> Option<MetricTarget> {
    let kind = metric["type"].as_str()?;
    let (field, source) = metric.as_object()?.iter().find(|(field, _)| field.eq_ignore_ascii_case(kind))?;
    let value = match source["target"]["type"].as_str()? {
        "Utilization" => "averageUtilization",
        "AverageValue" => "averageValue",
        _ => "value",
    };
    let name = source["name"].as_str().or(source["metric"]["name"].as_str())?.into();
    Some(MetricTarget { name, pointer: format!("/{index}/{field}/target/{value}") })
}

fn trigger_target(index: usize, trigger: &Value) -> Option<MetricTarget> {
    let field = KEDA_TARGETS.into_iter().find(|field| trigger["metadata"].get(field).is_some())?;
    let name = trigger["name"].as_str().or(trigger["type"].as_str())?.into();
    Some(MetricTarget { name, pointer: format!("/{index}/metadata/{field}") })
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

    #[test]
    fn a_target_belongs_to_the_named_metric_the_only_one_or_cpu() {
        let resource = |name: &str| json!({"type": "Resource", "resource": {"name": name, "target": {"type": "Utilization", "averageUtilization": 80}}});
        let qps = json!({"type": "Pods", "pods": {"metric": {"name": "qps"}, "target": {"type": "AverageValue", "averageValue": "50"}}});
        let hpa = |metrics: &[&Value]| scaler(Hpa::KIND, json!({"metrics": metrics}));
        let keda =
            |metadata: Value| scaler(KEDA.1, json!({"triggers": [{"type": "kafka", "metadata": metadata}]}));
        let (cpu, memory) = (resource("cpu"), resource("memory"));
        for (scaler, metric, expected) in [
            (hpa(&[&memory, &cpu]), None, Ok(("/metrics/1/resource/target/averageUtilization", json!(60)))),
            (hpa(&[&qps]), None, Ok(("/metrics/0/pods/target/averageValue", json!("60")))),
            (hpa(&[&cpu, &qps]), Some("qps"), Ok(("/metrics/1/pods/target/averageValue", json!("60")))),
            (
                keda(json!({"lagThreshold": "5"})),
                None,
                Ok(("/triggers/0/metadata/lagThreshold", json!("60"))),
            ),
            (hpa(&[&memory, &qps]), None, Err(TargetError::SeveralMetrics("memory, qps".into()))),
            (hpa(&[&cpu]), Some("qps"), Err(TargetError::NoSuchMetric("qps".into(), "cpu".into()))),
            (keda(json!({"start": "0 6 * * *"})), None, Err(TargetError::NoTarget)),
        ] {
            let mut patch = json!({});
            let found = scaler.set_target(&mut patch, metric, "60");
            match expected {
                Ok((pointer, value)) => assert_eq!(patch["spec"].pointer(pointer), Some(&value)),
                Err(error) => assert_eq!(found, Err(error)),
            }
        }
    }
}
