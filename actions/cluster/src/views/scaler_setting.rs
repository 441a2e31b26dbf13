//! Reads and writes the fields of an HPA or a ScaledObject that a standing plan looks after.

use super::{Scaler, View, WithJson, number};
use model::{PreviousScaling, RequestId, ScalerSetting};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use text::json::items;

const WINDOW: &str = "stabilizationWindowSeconds";
const KEDA_BEHAVIOR: [&str; 3] = ["advanced", "horizontalPodAutoscalerConfig", "behavior"];

/// The annotation of an autoscaler with a standing plan. It grants nothing: the plan itself is in
/// the database. Without the annotation, the plan ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanMark {
    pub request: RequestId,
    /// Lets people go back even if the database has lost the plan.
    pub previous: PreviousScaling,
}

impl PlanMark {
    pub const ANNOTATION: &str = "petrel.dev/plan";

    pub fn of(scaler: &Scaler) -> Option<PlanMark> {
        serde_json::from_str(scaler.annotation(PlanMark::ANNOTATION)?).ok()
    }

    pub fn text(&self) -> String {
        json!(self).to_string()
    }
}

impl WithJson<Scaler> {
    /// Returns the whole `spec`, for patches and comparisons.
    pub fn spec(&self) -> &Value {
        &self.json["spec"]
    }

    pub fn setting(&self) -> ScalerSetting {
        let spec = self.spec();
        let percent = |value: &Value| number(value).or_else(|| value.as_str()?.parse().ok());
        let target = self.cpu_target().and_then(|pointer| percent(spec.pointer(&pointer)?));
        let behavior = self.behavior_path().iter().fold(spec, |parent, name| &parent[*name]);
        let down_window_s = number(&behavior["scaleDown"][WINDOW]);
        ScalerSetting { min: self.range.min, max: self.range.max, target, down_window_s }
    }

    /// Returns true if anything but the CPU usage of whole pods also decides the replicas.
    pub fn has_other_metrics(&self) -> bool {
        items(self.metrics()).filter(|metric| !is_forecast(metric)).count()
            > usize::from(self.cpu_target().is_some())
    }

    /// Returns the `spec` with this setting. Adds no CPU target, and removes none.
    pub fn spec_with(&self, wanted: &ScalerSetting) -> Value {
        let (mut spec, now) = (self.spec().clone(), self.setting());
        let [min, max] = self.range_fields();
        for (field, now, wanted) in [(min, now.min, wanted.min), (max, now.max, wanted.max)] {
            if now != wanted {
                spec[field] = wanted.into();
            }
        }
        if let Some(percent) = wanted.target.filter(|_| wanted.target != now.target)
            && let Some(value) = self.cpu_target().and_then(|pointer| spec.pointer_mut(&pointer))
        {
            *value = if self.is_keda { percent.to_string().into() } else { percent.into() };
        }
        if wanted.down_window_s != now.down_window_s {
            let path = [self.behavior_path(), &["scaleDown", WINDOW][..]].concat();
            set_or_prune(&mut spec, &path, wanted.down_window_s.map(Value::from));
            if !self.is_keda && has_only_defaults(&spec["behavior"]) {
                set_or_prune(&mut spec, &["behavior"], None);
            }
        }
        spec
    }

    /// Like [`WithJson::spec_with`], with `forecast` as the only metric that reads Petrel's forecast.
    pub fn spec_with_forecast(&self, wanted: &ScalerSetting, forecast: Option<Value>) -> Value {
        let mut spec = self.spec_with(wanted);
        if let Some(Value::Array(metrics)) = spec.get_mut("metrics") {
            metrics.retain(|metric| !is_forecast(metric));
            metrics.extend(forecast);
        }
        spec
    }

    fn metrics(&self) -> &Value {
        &self.spec()[if self.is_keda { "triggers" } else { "metrics" }]
    }

    fn behavior_path(&self) -> &'static [&'static str] {
        if self.is_keda { &KEDA_BEHAVIOR } else { &["behavior"] }
    }

    /// Returns the JSON pointer, below `spec`, of the target for the CPU usage of whole pods.
    fn cpu_target(&self) -> Option<String> {
        items(self.metrics()).enumerate().find_map(|(index, metric)| {
            if self.is_keda {
                let is_percent =
                    metric["metricType"] == "Utilization" || metric["metadata"]["type"] == "Utilization";
                (metric["type"] == "cpu" && is_percent && metric["metadata"]["containerName"].is_null())
                    .then(|| format!("/triggers/{index}/metadata/value"))
            } else {
                let resource = &metric["resource"];
                (resource["name"] == "cpu" && resource["target"]["averageUtilization"].is_number())
                    .then(|| format!("/metrics/{index}/resource/target/averageUtilization"))
            }
        })
    }
}

/// Returns true for an external metric of an HPA that reads Petrel's forecast.
fn is_forecast(metric: &Value) -> bool {
    let labels = &metric["external"]["metric"]["selector"]["matchLabels"];
    ["workload", "kind", "metric"].iter().all(|name| labels[*name].is_string())
}

/// Sets a field, or removes it together with the parents that become empty.
fn set_or_prune(parent: &mut Value, path: &[&str], value: Option<Value>) {
    let Some((name, rest)) = path.split_first() else { return *parent = value.unwrap_or_default() };
    if !parent.is_object() {
        *parent = json!({});
    }
    set_or_prune(&mut parent[*name], rest, value);
    if let Value::Object(fields) = parent
        && (fields[*name].is_null() || fields[*name] == json!({}))
    {
        fields.remove(*name);
    }
}

/// Returns true if a `behavior` has only what the API server adds when somebody sets a window.
fn has_only_defaults(behavior: &Value) -> bool {
    let policy = |kind: &str, value: u32| json!({"type": kind, "value": value, "periodSeconds": 15});
    let up = [policy("Pods", 4), policy("Percent", 100)];
    *behavior
        == json!({
            "scaleUp": {WINDOW: 0, "selectPolicy": "Max", "policies": up},
            "scaleDown": {"selectPolicy": "Max", "policies": [policy("Percent", 100)]},
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaler(kind: &str, spec: &Value) -> WithJson<Scaler> {
        WithJson::read(&json!({"kind": kind, "spec": spec})).unwrap()
    }

    fn resource(name: &str) -> Value {
        json!({"type": "Resource", "resource": {"name": name, "target": {"type": "Utilization", "averageUtilization": 60}}})
    }

    #[test]
    fn a_setting_can_be_written_and_taken_back_without_a_trace() {
        let cpu = json!({"type": "cpu", "metricType": "Utilization", "metadata": {"value": "60"}});
        let kafka = json!({"type": "kafka", "metadata": {"lagThreshold": "60"}});
        let slow = json!({"scaleDown": {"selectPolicy": "Min"}});
        let hpa = |metrics: Value| json!({"minReplicas": 2, "maxReplicas": 9, "metrics": metrics});
        let keda = |triggers: Value| json!({"minReplicaCount": 0, "triggers": triggers});
        for (kind, spec, target, has_others) in [
            ("HorizontalPodAutoscaler", hpa(json!([resource("cpu")])), Some(60), false),
            ("HorizontalPodAutoscaler", hpa(json!([resource("memory"), resource("cpu")])), Some(60), true),
            (
                "HorizontalPodAutoscaler",
                json!({"minReplicas": 1, "behavior": slow, "metrics": [resource("memory")]}),
                None,
                true,
            ),
            ("ScaledObject", keda(json!([kafka, cpu])), Some(60), true),
            ("ScaledObject", keda(json!([kafka])), None, true),
        ] {
            let before = scaler(kind, &spec);
            assert_eq!((before.setting().target, before.has_other_metrics()), (target, has_others), "{spec}");
            let wanted = ScalerSetting {
                min: 5,
                target: target.and(Some(90)),
                down_window_s: Some(60),
                ..before.setting()
            };
            let after = scaler(kind, &before.spec_with(&wanted));
            assert_eq!(after.setting(), wanted);
            assert_eq!(after.spec_with(&before.setting()), spec);
        }
    }

    #[test]
    fn the_defaults_of_the_api_server_go_with_the_window() {
        let policy = |kind: &str, value: u32| json!({"type": kind, "value": value, "periodSeconds": 15});
        let behavior = json!({
            "scaleUp": {WINDOW: 0, "selectPolicy": "Max", "policies": [policy("Pods", 4), policy("Percent", 100)]},
            "scaleDown": {WINDOW: 60, "selectPolicy": "Max", "policies": [policy("Percent", 100)]},
        });
        let hpa = scaler("HorizontalPodAutoscaler", &json!({"maxReplicas": 9, "behavior": behavior}));
        let spec = hpa.spec_with(&ScalerSetting { down_window_s: None, ..hpa.setting() });
        assert_eq!(spec, json!({"maxReplicas": 9}));
    }
}
