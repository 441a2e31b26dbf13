//! `raise_limit` gives a container more memory or CPU.

use super::{ComputedStep, Growth, StepTarget, sizes};
use actions::catalogue::PlanError;
use cluster::is_dns_label;
use cluster::views::core::Container;
use cluster::views::{Bound, Pod, units};
use connect::metric::{MetricScope, Reading};
use model::Target;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The reserve above the highest use in the history.
const RESERVE: f64 = 1.2;

#[derive(Deserialize)]
pub(super) struct LimitArguments {
    resource: Resource,
    by: Growth,
    container: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Resource {
    Memory,
    Cpu,
}

pub(super) async fn raise(at: &StepTarget, asked: LimitArguments) -> Result<ComputedStep, PlanError> {
    let workload = at.workload().await?;
    let pods = workload.pods::<Pod>(&at.cluster).await?.items;
    let own: Vec<&Container> = workload.containers().collect();
    let container = match (&asked.container, own.as_slice()) {
        (Some(name), _) => own.iter().copied().find(|one| one.name == *name).ok_or_else(|| {
            PlanError::Invalid(format!(
                "the container {name} is not in the pod template, so Petrel cannot change it"
            ))
        })?,
        (None, [only]) => *only,
        (None, _) => {
            return Err(PlanError::Invalid("the workload has several containers; add `container`".into()));
        }
    };
    // Only a pod shows a limit that comes from a LimitRange.
    let admitted = workload.admitted_containers(&pods).into_iter().find(|one| one.name == container.name);
    let has_limit = Bound::Limit.of(container, asked.resource.name()).is_some();
    let container = admitted.filter(|_| !has_limit).unwrap_or(container);
    let peak = match asked.resource {
        Resource::Memory => memory_peak(at, &container.name).await,
        Resource::Cpu => None,
    };
    let (parameters, basis) = raised(container, &asked, peak).map_err(PlanError::Invalid)?;
    Ok(ComputedStep::new("set_resources", &at.target, parameters, basis))
}

/// Returns the most memory that the container has used in any pod during the last week. It exceeds
/// the limit if somebody has lowered that. Returns `None` without metrics.
async fn memory_peak(at: &StepTarget, container: &str) -> Option<f64> {
    let prometheus = at.cluster.prometheus().ok().filter(|_| is_dns_label(container))?;
    let Target { kind, namespace, name, .. } = &at.target;
    let scope = MetricScope { kind, namespace: namespace.as_deref()?, name };
    let series = format!(r#"{{$labels namespace="$namespace",pod=~"$pods",container="{container}"}}"#);
    let template = format!("max(max_over_time(container_memory_working_set_bytes{series}[7d]))");
    let query = prometheus.query(&template, scope, Duration::ZERO);
    match Box::pin(prometheus.value(&query, at.cluster.now())).await.ok()?.data {
        Reading::Value(bytes) => Some(bytes),
        _ => None,
    }
}

impl Resource {
    fn name(self) -> &'static str {
        if self == Resource::Memory { "memory" } else { "cpu" }
    }

    fn quantity(self, amount: f64) -> String {
        if self == Resource::Memory { sizes::memory(amount) } else { sizes::cpu(amount) }
    }
}

/// Returns the parameters of `set-resources`, and their basis. `peak` is the highest known use.
fn raised(
    container: &Container,
    asked: &LimitArguments,
    peak: Option<f64>,
) -> Result<(Value, String), String> {
    let (name, resource) = (&container.name, asked.resource.name());
    let amount = |bound: Bound| bound.of(container, resource).map(units);
    let limit =
        amount(Bound::Limit).ok_or_else(|| format!("the container {name} has no {resource} limit"))?;
    let grown = asked.by.applied_to(limit);
    let (wanted, basis) = match peak.filter(|peak| peak * RESERVE > grown) {
        Some(peak) => {
            (peak * RESERVE, format!("it has used {} in the last week", asked.resource.quantity(peak)))
        }
        None => (grown, format!("{} % more, rounded up", asked.by.percent)),
    };
    let wanted = json!({ resource: asked.resource.quantity(wanted) });
    let mut parameters = json!({ "container": name, "limits": wanted });
    // Keep the pod's quality of service. Without a request, Kubernetes uses the limit by itself.
    if amount(Bound::Request) == Some(limit) {
        parameters["requests"] = wanted;
    }
    Ok((parameters, basis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_basis_of_a_small_limit_mentions_the_rounding() {
        let container =
            cluster::views::typed(&json!({"name": "app", "resources": {"limits": {"memory": "12Mi"}}}));
        let asked = serde_json::from_value(json!({"resource": "memory", "by": {"percent": 50}})).unwrap();
        let (found, basis) = raised(&container, &asked, None).unwrap();
        assert_eq!((&found["limits"]["memory"], &*basis), (&json!("32Mi"), "50 % more, rounded up"));
    }

    #[test]
    fn a_limit_grows_by_its_share_or_to_the_peak_and_an_equal_request_follows() {
        let mib = |count: f64| Some(count * 1024.0 * 1024.0);
        for (resource, request, limit, peak, expected) in [
            ("memory", "128Mi", "256Mi", None, (None, "384Mi")),
            ("memory", "128Mi", "256Mi", mib(255.0), (None, "384Mi")),
            ("memory", "128Mi", "256Mi", mib(800.0), (None, "960Mi")),
            ("memory", "2Gi", "2048Mi", None, (Some("3Gi"), "3Gi")),
            ("cpu", "100m", "0.5", None, (None, "750m")),
        ] {
            let resources = json!({"requests": {resource: request}, "limits": {resource: limit}});
            let container: Container = cluster::views::typed(&json!({"name": "app", "resources": resources}));
            let asked = serde_json::from_value(json!({"resource": resource, "by": {"percent": 50}})).unwrap();
            let (found, _) = raised(&container, &asked, peak).unwrap();
            let (request, limit) = (&found["requests"][resource], &found["limits"][resource]);
            assert_eq!((request.as_str(), limit.as_str().unwrap()), expected);
            assert!(raised(&Container::default(), &asked, peak).is_err());
        }
    }
}
