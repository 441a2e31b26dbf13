//! Chooses a metric of an HPA or a trigger of a ScaledObject, and sets its target.

use super::{Scaler, WithJson, keda};
use model::Quantity;
use serde_json::Value;
use text::json::items;

/// The name of the one metric that KEDA computes from all external triggers.
const MODIFIERS: &str = "scalingModifiers";

/// Why Petrel cannot set the target of an autoscaler.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error("it has no metric '{0}'; it has {1}")]
    NoSuchMetric(String, String),
    #[error("it has several metrics; say which one with --metric and its number: {0}")]
    SeveralMetrics(String),
    #[error("its formula replaces the target of '{0}'; use --metric {MODIFIERS}")]
    InFormula(String),
    #[error("this metric has no target that Petrel knows; change it with apply")]
    NoTarget,
    #[error("its target is a percentage of the requests; write a whole number such as 70")]
    NoPercentage,
    #[error("its target is an amount, not a percentage; write a number such as 500")]
    NoAmount,
    #[error("KEDA reads this target as a whole number; write one such as 500")]
    NotWhole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TargetType {
    Percentage,
    /// A quantity of Kubernetes, which can have a unit.
    Amount,
    Whole,
    Decimal,
}

impl TargetType {
    /// Returns an amount such as `1k` in the form that the autoscaler reads.
    fn write(self, target: &str, is_keda: bool) -> Result<Value, TargetError> {
        if self == TargetType::Percentage {
            let percent: i32 = target.trim_end_matches('%').parse().map_err(|_| TargetError::NoPercentage)?;
            return Ok(if is_keda { percent.to_string().into() } else { percent.into() });
        }
        let amount: Quantity = target.parse().map_err(|_| TargetError::NoAmount)?;
        match self {
            TargetType::Amount => Ok(target.into()),
            TargetType::Whole if amount.is_fractional() => Err(TargetError::NotWhole),
            _ => Ok(amount.to_string().into()),
        }
    }
}

/// A metric of an HPA, or a metric of a trigger.
struct Metric<'a> {
    /// The name of an HPA's metric, or the type of a trigger. Several metrics can share it.
    kind: &'a str,
    /// The optional name of a trigger.
    name: Option<&'a str>,
    target: Option<TargetField>,
}

struct TargetField {
    /// The JSON pointer of the field's parent, below `spec`.
    parent: String,
    name: &'static str,
    of_type: TargetType,
}

impl WithJson<Scaler> {
    /// Adds the new target of a metric to a merge patch. Returns the metric's name. `metric` is a name,
    /// a type of trigger, or a position from 1. Without it, takes the only metric, or else `cpu`.
    pub fn set_target(
        &self,
        patch: &mut Value,
        metric: Option<&str>,
        target: &str,
    ) -> Result<String, TargetError> {
        let spec = self.spec();
        let all = if self.is_keda { keda_metrics(spec) } else { hpa_metrics(spec) };
        let index = choose(spec, &all, metric)?;
        let TargetField { parent, name, of_type } =
            all[index].target.as_ref().ok_or(TargetError::NoTarget)?;
        let value = of_type.write(target, self.is_keda)?;
        // A merge patch replaces a list as a whole.
        match parent.split('/').nth(1).filter(|field| spec[*field].is_array()) {
            Some(list) => {
                patch["spec"][list] = spec[list].clone();
                let fields = patch["spec"].pointer_mut(parent).and_then(Value::as_object_mut);
                fields.ok_or(TargetError::NoTarget)?.insert(name.to_string(), value);
            }
            None => patch["spec"]["advanced"][MODIFIERS][*name] = value,
        }
        let label = all[index].label();
        let is_shared = all.iter().filter(|one| one.label() == label).count() > 1;
        Ok(if is_shared { format!("metric {} ({label})", index + 1) } else { label.into() })
    }
}

impl Metric<'_> {
    fn label(&self) -> &str {
        self.name.unwrap_or(self.kind)
    }
}

/// Returns the index of the one metric that `asked` means.
fn choose(spec: &Value, all: &[Metric<'_>], asked: Option<&str>) -> Result<usize, TargetError> {
    let wanted = match (asked, all) {
        (_, []) => return Err(TargetError::NoTarget),
        (None, [_]) => return Ok(0),
        _ => asked.unwrap_or("cpu"),
    };
    let matching = |is_it: &dyn Fn(usize) -> bool| {
        Some(Vec::from_iter((0..all.len()).filter(|index| is_it(*index)))).filter(|found| !found.is_empty())
    };
    let found = matching(&|index| all[index].name == Some(wanted))
        .or_else(|| matching(&|index| all[index].kind == wanted))
        .or_else(|| matching(&|index| wanted.parse() == Ok(index + 1)));
    let is_trigger = |trigger: &Value| trigger["name"] == wanted || trigger["type"] == wanted;
    match (found.as_deref(), asked) {
        (Some(&[only]), _) => Ok(only),
        (Some(_), _) | (None, None) => Err(TargetError::SeveralMetrics(in_words(spec, all))),
        _ if items(&spec["triggers"]).any(is_trigger) => Err(TargetError::InFormula(wanted.into())),
        _ => Err(TargetError::NoSuchMetric(wanted.into(), in_words(spec, all))),
    }
}

/// Returns a text such as `1 (cpu, target 70), 2 (kafka)`.
fn in_words(spec: &Value, all: &[Metric<'_>]) -> String {
    let describe = |(index, metric): (usize, &Metric<'_>)| {
        let now = metric.target.as_ref().and_then(|field| spec.pointer(&field.parent)?.get(field.name));
        let now = now.map(|now| format!(", target {}", now.to_string().trim_matches('"')));
        format!("{} ({}{})", index + 1, metric.label(), now.unwrap_or_default())
    };
    Vec::from_iter(all.iter().enumerate().map(describe)).join(", ")
}

fn hpa_metrics(spec: &Value) -> Vec<Metric<'_>> {
    items(&spec["metrics"]).enumerate().filter_map(hpa_metric).collect()
}

fn hpa_metric((index, metric): (usize, &Value)) -> Option<Metric<'_>> {
    let kind = metric["type"].as_str()?;
    let (field, source) = metric.as_object()?.iter().find(|(field, _)| field.eq_ignore_ascii_case(kind))?;
    let (name, of_type) = match source["target"]["type"].as_str()? {
        "Utilization" => ("averageUtilization", TargetType::Percentage),
        "AverageValue" => ("averageValue", TargetType::Amount),
        _ => ("value", TargetType::Amount),
    };
    let target = Some(TargetField { parent: format!("/metrics/{index}/{field}/target"), name, of_type });
    Some(Metric { kind: source["name"].as_str().or(source["metric"]["name"].as_str())?, name: None, target })
}

/// Returns every trigger that counts by itself, also if Petrel does not know its target.
fn keda_metrics(spec: &Value) -> Vec<Metric<'_>> {
    let modifiers = &spec["advanced"][MODIFIERS];
    let has_formula = modifiers["formula"].as_str().is_some_and(|formula| !formula.is_empty());
    let triggers = items(&spec["triggers"]).enumerate();
    let mut all = Vec::new();
    for (index, trigger) in triggers.filter(|(_, trigger)| !has_formula || keda::measures_pods(trigger)) {
        let (kind, name) = (trigger["type"].as_str().unwrap_or_default(), trigger["name"].as_str());
        let fields = keda::target_fields(trigger);
        if fields.is_empty() {
            all.push(Metric { kind, name, target: None });
        }
        for (field, of_type) in fields {
            let target = TargetField { parent: format!("/triggers/{index}/metadata"), name: field, of_type };
            all.push(Metric { kind, name, target: Some(target) });
        }
    }
    if has_formula {
        let parent = format!("/advanced/{MODIFIERS}");
        let target = Some(TargetField { parent, name: "target", of_type: TargetType::Decimal });
        all.push(Metric { kind: MODIFIERS, name: None, target });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::views::View;
    use TargetError::*;
    use serde_json::json;

    /// Returns the fields of `spec` that the patch changes, with their new values.
    fn set(kind: &str, spec: Value, metric: Option<&str>, target: &str) -> Result<String, TargetError> {
        let before = json!({"kind": kind, "spec": spec});
        let (mut patch, mut after) = (json!({}), before.clone());
        WithJson::<Scaler>::read(&before).unwrap().set_target(&mut patch, metric, target)?;
        json_patch::merge(&mut after, &patch);
        let changes = json!(json_patch::diff(&before["spec"], &after["spec"]));
        Ok(items(&changes).map(|one| format!("{} {}", one["path"].as_str().unwrap(), one["value"])).collect())
    }

    #[test]
    fn a_target_belongs_to_the_named_metric_the_only_one_or_cpu() {
        let resource = |name: &str| json!({"type": "Resource", "resource": {"name": name, "target": {"type": "Utilization", "averageUtilization": 80}}});
        let qps = json!({"type": "Pods", "pods": {"metric": {"name": "qps"}, "target": {"type": "AverageValue", "averageValue": "50"}}});
        let (cpu, memory) = (resource("cpu"), resource("memory"));
        let several = |list: &str| Err(SeveralMetrics(list.into()));
        for (metrics, metric, target, expected) in [
            (json!([memory, cpu]), None, "60%", Ok("/metrics/1/resource/target/averageUtilization 60")),
            (json!([qps]), None, "1k", Ok(r#"/metrics/0/pods/target/averageValue "1k""#)),
            (json!([cpu, qps]), Some("qps"), "60", Ok(r#"/metrics/1/pods/target/averageValue "60""#)),
            (json!([qps, qps]), Some("2"), "60", Ok(r#"/metrics/1/pods/target/averageValue "60""#)),
            (json!([qps, qps]), Some("qps"), "60", several("1 (qps, target 50), 2 (qps, target 50)")),
            (json!([memory, qps]), None, "60", several("1 (memory, target 80), 2 (qps, target 50)")),
            (json!([cpu]), Some("qps"), "60", Err(NoSuchMetric("qps".into(), "1 (cpu, target 80)".into()))),
            (json!([cpu]), None, "500m", Err(NoPercentage)),
            (json!([qps]), None, "60%", Err(NoAmount)),
        ] {
            let found = set("HorizontalPodAutoscaler", json!({"metrics": metrics}), metric, target);
            assert_eq!(found, expected.map(String::from), "{metrics}");
        }
    }

    #[test]
    fn every_trigger_counts_and_gets_a_value_of_its_type() {
        let sqs = json!({"type": "aws-sqs-queue", "name": "mail", "metadata": {}});
        let loki = json!({"type": "loki", "metadata": {"threshold": "5"}});
        let cpu = json!({"type": "cpu", "metricType": "Utilization", "metadata": {"value": "70"}});
        let memory = json!({"type": "memory", "metricType": "AverageValue", "metadata": {"value": "1Gi"}});
        let own = json!({"type": "external", "metadata": {"perPod": "5"}});
        let plain = |triggers: Value| json!({"triggers": triggers});
        let advanced = json!({"scalingModifiers": {"formula": "mail", "target": "2"}});
        let combined = json!({"triggers": [sqs, cpu], "advanced": advanced});
        for (spec, metric, target, expected) in [
            (plain(json!([loki, sqs])), Some("mail"), "2k", Ok(r#"/triggers/1/metadata/queueLength "2000""#)),
            (plain(json!([sqs])), Some("aws-sqs-queue"), "500m", Err(NotWhole)),
            (plain(json!([loki])), None, "500m", Ok(r#"/triggers/0/metadata/threshold "0.5""#)),
            (plain(json!([memory])), None, "2Gi", Ok(r#"/triggers/0/metadata/value "2Gi""#)),
            (plain(json!([cpu])), None, "500m", Err(NoPercentage)),
            (plain(json!([own, loki])), Some("external"), "9", Err(NoTarget)),
            (
                plain(json!([own, loki])),
                None,
                "9",
                Err(SeveralMetrics("1 (external), 2 (loki, target 5)".into())),
            ),
            (combined.clone(), Some(MODIFIERS), "1k", Ok(r#"/advanced/scalingModifiers/target "1000""#)),
            (combined.clone(), Some("cpu"), "60", Ok(r#"/triggers/1/metadata/value "60""#)),
            (combined, Some("mail"), "9", Err(InFormula("mail".into()))),
        ] {
            assert_eq!(
                set("ScaledObject", spec.clone(), metric, target),
                expected.map(String::from),
                "{spec}"
            );
        }
    }
}
