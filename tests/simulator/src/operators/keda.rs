//! Simulates KEDA: it writes an HPA from each ScaledObject, reports whether it can read the targets,
//! obeys a pause, and starts a workload that has fewer replicas than its minimum. No trigger becomes
//! active, and only a pause scales a workload to zero.

use super::{delete, ensure, key, report, update};
use crate::controllers::Control;
use crate::failure::Failure;
use crate::object::{self, annotation, at, list, number, text};
use crate::resource::Resource;
use crate::store::Key;
use crate::write::Writer;
use serde_json::{Value, json};

pub(super) const SCALED_OBJECTS: &str = "scaledobjects.keda.sh";
/// The fields in which common scalers have an integer as their target, and those with a float.
const INTEGERS: [&str; 5] =
    ["lagThreshold", "queueLength", "listLength", "messageCount", "unprocessedEventThreshold"];
const FLOATS: [&str; 3] = ["threshold", "targetValue", "value"];

/// Simulates KEDA's webhook, which skips this check in a dry run.
pub(crate) fn admit(resource: &Resource, scaled: &Value, writer: &Writer<'_>) -> Result<(), Failure> {
    let triggers = list(scaled, &["spec", "triggers"]);
    let is_checked = resource.operated && resource.is(SCALED_OBJECTS) && !writer.dry_run;
    let min = number(scaled, &["spec", "minReplicaCount"]).unwrap_or(0);
    if is_checked && min == 0 && !triggers.is_empty() && triggers.iter().all(is_usage) {
        let why = "a minimum of 0 needs a trigger other than cpu and memory";
        let message = format!("admission webhook \"vscaledobject.kb.io\" denied the request: {why}");
        return Err(Failure::new(403, "Forbidden", message));
    }
    Ok(())
}

pub(super) fn sync(control: &mut Control<'_>, place: &Key, scaled: &Value) {
    let hpa =
        key("horizontalpodautoscalers.autoscaling", &place.namespace, &format!("keda-hpa-{}", place.name));
    let ready = match reconcile(control, &hpa, scaled) {
        Ok(()) => json!({"type": "Ready", "status": "True", "reason": "ScaledObjectReady"}),
        Err(why) => {
            json!({"type": "Ready", "status": "False", "reason": "ScaledObjectCheckFailed", "message": why})
        }
    };
    let paused = json!({"type": "Paused", "status": if is_paused(scaled) { "True" } else { "False" }});
    report(control, place, json!({"hpaName": hpa.name, "conditions": [ready, paused]}));
}

/// KEDA counts every value as true that Go does not read as false.
fn is_paused(scaled: &Value) -> bool {
    let paused = annotation(scaled, "autoscaling.keda.sh/paused");
    held_at(scaled).is_some()
        || paused.is_some_and(|value| !matches!(value, "0" | "f" | "F" | "false" | "False" | "FALSE"))
}

fn held_at(scaled: &Value) -> Option<&str> {
    annotation(scaled, "autoscaling.keda.sh/paused-replicas")
}

/// After an error, the HPA stays as it was.
fn reconcile(control: &mut Control<'_>, hpa: &Key, scaled: &Value) -> Result<(), String> {
    let spec = &scaled["spec"];
    let target = |field: &str, default| spec["scaleTargetRef"][field].as_str().unwrap_or(default);
    let (version, kind, name) =
        (target("apiVersion", "apps/v1"), target("kind", "Deployment"), target("name", ""));
    let min = number(spec, &["minReplicaCount"]).unwrap_or(0);
    let workload =
        control.store.registry.of_kind(version, kind).map(|of| key(&of.id(), &hpa.namespace, name));
    let found = workload.as_ref().and_then(|workload| control.store.get_key(workload));
    let replicas = if is_paused(scaled) {
        delete(control, hpa);
        let count = held_at(scaled).map(str::parse::<i64>).transpose();
        count.map_err(|_| "the paused replicas are not an integer")?
    } else {
        let wanted = json!({
            "scaleTargetRef": {"apiVersion": version, "kind": kind, "name": name},
            "minReplicas": min.max(1),
            "maxReplicas": number(spec, &["maxReplicaCount"]).unwrap_or(100),
            "metrics": metrics(spec)?,
        });
        write_hpa(control, hpa, scaled, wanted);
        let is_stopped = found.as_ref().is_some_and(|found| found["spec"]["replicas"] == 0);
        (is_stopped && spec["idleReplicaCount"].is_null()).then_some(min)
    };
    if let (Some(workload), Some(found), Some(replicas)) = (workload, found, replicas) {
        let mut changed = (*found).clone();
        changed["spec"]["replicas"] = json!(replicas);
        update(control, &workload, changed);
    }
    Ok(())
}

fn write_hpa(control: &mut Control<'_>, hpa: &Key, scaled: &Value, spec: Value) {
    let metadata = json!({"ownerReferences": [object::owner_reference(scaled)]});
    ensure(
        control,
        hpa,
        json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": spec}),
    );
    if let Some(found) = control.store.get_key(hpa) {
        let mut overwritten = (*found).clone();
        overwritten["spec"] = spec;
        update(control, hpa, overwritten);
    }
}

/// With `scalingModifiers`, one metric replaces all external ones.
fn metrics(spec: &Value) -> Result<Vec<Value>, String> {
    let triggers = list(spec, &["triggers"]).iter().enumerate();
    let mut metrics = triggers.map(metric).collect::<Result<Vec<Value>, String>>()?;
    let modifiers = at(spec, &["advanced", "scalingModifiers"]);
    if modifiers["target"].is_string() {
        metrics.retain(|metric| metric["type"] == "Resource");
        metrics.push(external("composite-metric", target::<f64>(modifiers, "target")?));
    }
    Ok(metrics)
}

fn metric((index, trigger): (usize, &Value)) -> Result<Value, String> {
    let (kind, metadata) = (text(trigger, &["type"]), &trigger["metadata"]);
    if is_usage(trigger) {
        let target = match text(trigger, &["metricType"]) {
            "AverageValue" => json!({"type": "AverageValue", "averageValue": metadata["value"]}),
            _ => json!({"type": "Utilization", "averageUtilization": target::<i32>(metadata, "value")?}),
        };
        return Ok(json!({"type": "Resource", "resource": {"name": kind, "target": target}}));
    }
    let value = match INTEGERS.into_iter().chain(FLOATS).find(|field| metadata[field].is_string()) {
        Some(field) if INTEGERS.contains(&field) && kind != "rabbitmq" => {
            target::<i64>(metadata, field)? as f64
        }
        Some(field) => target(metadata, field)?,
        None => 1.0,
    };
    Ok(external(&format!("s{index}-{kind}"), value))
}

fn is_usage(trigger: &Value) -> bool {
    matches!(text(trigger, &["type"]), "cpu" | "memory")
}

fn target<T: std::str::FromStr>(parent: &Value, field: &str) -> Result<T, String> {
    text(parent, &[field])
        .parse()
        .map_err(|_| format!("{field} is not of type {}", std::any::type_name::<T>()))
}

fn external(name: &str, value: f64) -> Value {
    let target = json!({"type": "AverageValue", "averageValue": value.to_string()});
    json!({"type": "External", "external": {"metric": {"name": name}, "target": target}})
}
