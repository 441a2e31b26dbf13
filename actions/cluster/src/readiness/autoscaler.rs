//! Checks whether an autoscaler works with its current spec.

use super::status::{has_outdated_status, number, status_condition};
use super::{LastWrites, Readiness, Unready};
use crate::views::KedaReport;
use model::Kind;
use serde_json::Value;
use text::json::items;

/// The seconds that KEDA gets to report on a change. Its status does not say which spec it describes.
const KEDA_REPORTS_S: i64 = 3;

pub(super) fn of_scaled_object(scaled_object: &Value, written: Option<&LastWrites>) -> Readiness {
    if written.is_some_and(|written| written.ago_s < KEDA_REPORTS_S) {
        return Readiness::InProgress(Unready::AutoscalerNotObserved);
    }
    match KedaReport::of(scaled_object) {
        KedaReport::Ready => Readiness::Current,
        KedaReport::Missing => Readiness::InProgress(Unready::AutoscalerWithoutStatus),
        KedaReport::Failing(why) => Readiness::InProgress(Unready::AutoscalerInactive(why)),
        KedaReport::Refused(why) => Readiness::Failed(Unready::AutoscalerInactive(why)),
    }
}

/// After a change, `ScalingActive` describes the old spec for up to 15 s, and Kubernetes before 1.37
/// does not show that. So this also compares the metrics and the desired replicas with the spec.
pub(super) fn reason_to_wait(hpa: &Value) -> Option<Unready> {
    let Some(active) = status_condition(hpa, "ScalingActive") else {
        return Some(Unready::AutoscalerWithoutStatus);
    };
    if has_outdated_status(hpa) {
        Some(Unready::AutoscalerNotObserved)
    } else if active["status"] != "True" {
        Some(Unready::AutoscalerInactive(active["message"].as_str().map(String::from)))
    } else if !reads_its_metrics(hpa) {
        Some(Unready::MetricNotRead)
    } else {
        // The controller writes its desired replicas only after it has scaled the workload.
        (!is_within_bounds(hpa, "/status/desiredReplicas")).then_some(Unready::BoundsNotApplied)
    }
}

/// Returns true if an autoscaler without metrics has applied its minimum and its maximum. A new one
/// reports no desired replicas if its workload is already within these bounds.
pub(super) fn obeys_bounds(hpa: &Value) -> bool {
    let pointers = ["/status/desiredReplicas", "/status/currentReplicas"];
    hpa["kind"] != Kind::ScaledObject && pointers.into_iter().any(|pointer| is_within_bounds(hpa, pointer))
}

fn is_within_bounds(hpa: &Value, pointer: &str) -> bool {
    (number(hpa, "/spec/minReplicas")..=number(hpa, "/spec/maxReplicas")).contains(&number(hpa, pointer))
}

/// Returns true if the status contains one of the wanted metrics.
fn reads_its_metrics(hpa: &Value) -> bool {
    let wanted: Vec<_> = items(&hpa["spec"]["metrics"]).filter_map(metric).collect();
    let mut read = items(&hpa["status"]["currentMetrics"]).filter_map(metric);
    wanted.is_empty() || read.any(|read| wanted.contains(&read))
}

/// Returns the type and name of a metric, such as `Resource` and `cpu`.
fn metric(metric: &Value) -> Option<(&str, &str)> {
    let kind = metric["type"].as_str()?;
    let (_, source) = metric.as_object()?.iter().find(|(field, _)| field.eq_ignore_ascii_case(kind))?;
    Some((kind, source["name"].as_str().or(source["metric"]["name"].as_str())?))
}

#[cfg(test)]
mod tests {
    use super::Readiness::{Current, Failed, InProgress};
    use super::*;
    use serde_json::json;

    #[test]
    fn the_condition_of_a_scaled_object_counts_once_keda_has_had_time_to_write_it() {
        let inactive = || Unready::AutoscalerInactive(Some("why".into()));
        for (ago_s, status, reason, expected) in [
            (0, "True", Some("ScaledObjectReady"), InProgress(Unready::AutoscalerNotObserved)),
            (0, "False", Some("ScaledObjectCheckFailed"), InProgress(Unready::AutoscalerNotObserved)),
            (9, "True", Some("ScaledObjectReady"), Current),
            (9, "False", Some("ScaledObjectCheckFailed"), Failed(inactive())),
            (9, "False", Some("TriggerError"), InProgress(inactive())),
            (9, "Unknown", None, InProgress(Unready::AutoscalerWithoutStatus)),
        ] {
            let ready = json!({"type": "Ready", "status": status, "reason": reason, "message": "why"});
            let written = LastWrites { ago_s, exceeded: None, is_fault: false };
            let found = of_scaled_object(&json!({"status": {"conditions": [ready]}}), Some(&written));
            assert_eq!(found, expected, "{ago_s} {ready}");
        }
    }
}
