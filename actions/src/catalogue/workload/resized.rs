//! Says what new requests and limits of a container do to its pods and to their autoscaler.

use super::owner_in_words;
use crate::catalogue::prelude::*;
use cluster::ClusterError;
use cluster::views::autoscaling::MetricSpec;
use cluster::views::core::Container;
use cluster::views::{Bound, Listing, Pod, Usage, Workload, amount_of, units};
use model::Danger;

/// Warns about the change of `container` from the subject's template to that of `new`. Returns the
/// risk that follows from it.
pub(super) async fn warn(
    subject: &LiveTarget,
    new: &Workload,
    container: &str,
    running: &[Pod],
    blast: &mut BlastRadius,
) -> Result<Risk, ClusterError> {
    let owners = subject.autoscalers().await?;
    blast.notes.extend(owners.unknown.map(Note::Unread));
    for owner in &owners.items {
        let metrics = owner.hpa().into_iter().flat_map(|hpa| hpa.metrics());
        let changes = metrics.filter_map(|one| pod_factor(one, &subject.workload, new));
        blast.notes.extend(changes.map(|(resource, factor)| {
            let (owner, resource) = (owner_in_words(owner), resource.to_string());
            match factor.is_normal() {
                true => Note::ScalesByFactor { owner, resource, factor },
                false => Note::ScalesByRequest { owner, resource, starts: factor.is_finite() },
            }
        }));
    }
    let limit = |workload: &Workload, resource: &str| {
        Bound::Limit.of(workload.containers().find(|one| one.name == container)?, resource).map(units)
    };
    let lowered = ["cpu", "memory"].into_iter().filter_map(|resource| {
        let wanted = limit(new, resource)?;
        limit(&subject.workload, resource).is_none_or(|old| wanted < old).then_some((resource, wanted))
    });
    let lowered: Vec<(&str, f64)> = lowered.collect();
    if lowered.is_empty() || running.is_empty() {
        return Ok(Risk::Low);
    }
    let labels = subject.workload.selector.clone().unwrap_or_default().to_string();
    let listing = Listing { labels: Some(&labels), ..Listing::of(subject.workload.namespace()) };
    // Many clusters have no metrics API, and its outage must not prevent a fix.
    let Ok(mut usage) = Usage::of_pods(&subject.cluster, listing).await else {
        blast.notes.push(Note::UsageUnread);
        return Ok(Risk::Low);
    };
    usage.retain(|one| running.iter().any(|pod| pod.name() == one.name()));
    let mut risk = Risk::Low;
    for (resource, wanted) in lowered {
        let used = usage.iter().filter_map(|pod| amount_of(pod.containers.get(container)?, resource));
        let Some(most) = used.map(units).reduce(f64::max).filter(|most| *most > wanted) else { continue };
        // The amount is a fact of its own, because a warning with another value needs a new approval.
        if resource == "memory" {
            blast.add_serious_warning(Danger::MemoryAboveLimit { container: container.to_string() });
            blast
                .facts
                .push(("Memory in use".into(), format!("up to {:.0}Mi per pod", most / f64::from(1 << 20))));
            risk = Risk::High;
        } else {
            blast
                .notes
                .push(Note::Throttled { container: container.to_string(), resource: resource.to_string() });
            blast.facts.push(("CPU in use".into(), format!("up to {:.0}m per pod", most * 1000.0)));
        }
    }
    Ok(risk)
}

/// Returns the resource of a metric, and by which factor the pods that it wants change. Returns
/// `None` unless the metric is a percentage of requests that differ between the two templates. The
/// factor is 0 for the first request, and infinite if none is left.
fn pod_factor<'a>(metric: &'a MetricSpec, old: &Workload, new: &Workload) -> Option<(&'a str, f64)> {
    let (resource, target, only) = match (&metric.resource, &metric.container_resource) {
        (Some(source), _) => (&source.name, &source.target, None),
        (_, source) => source.as_ref().map(|one| (&one.name, &one.target, Some(&one.container)))?,
    };
    target.average_utilization?;
    let requested = |workload: &Workload| -> f64 {
        // Without a request, Kubernetes takes the limit.
        let request =
            |one: &Container| Bound::BOTH.into_iter().find_map(|bound| bound.of(one, resource)).map(units);
        let counted = workload
            .admitted_containers(&[])
            .into_iter()
            .filter(|one| only.is_none_or(|name| one.name == *name));
        counted.filter_map(request).sum()
    };
    let (before, after) = (requested(old), requested(new));
    (before != after).then(|| (resource.as_str(), before / after))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::typed;
    use model::Kind;

    #[test]
    fn only_a_percentage_of_changed_requests_changes_what_an_hpa_does() {
        let workload = |resources: Value| {
            let proxy = json!({"name": "proxy", "resources": {"requests": {"cpu": "200m"}}});
            let containers = json!([{"name": "app", "resources": resources}, proxy]);
            Workload::of(
                Kind::Deployment,
                &json!({"spec": {"template": {"spec": {"containers": containers}}}}),
            )
        };
        let old = workload(json!({"requests": {"cpu": "800m", "memory": "1Gi"}}));
        let new = workload(json!({"requests": {"memory": "1Gi"}, "limits": {"cpu": "300m"}}));
        let (percent, amount) = (json!({"averageUtilization": 70}), json!({"averageValue": "500m"}));
        for (metric, expected) in [
            (json!({"resource": {"name": "cpu", "target": percent}}), Some(2.0)),
            (json!({"resource": {"name": "cpu", "target": amount}}), None),
            (json!({"resource": {"name": "memory", "target": percent}}), None),
            (json!({"containerResource": {"name": "cpu", "container": "proxy", "target": percent}}), None),
            (json!({"external": {"metric": {"name": "lag"}, "target": amount}}), None),
        ] {
            let factor = pod_factor(&typed(&metric), &old, &new).map(|(_, factor)| factor);
            assert_eq!(factor, expected, "{metric}");
        }
    }
}
