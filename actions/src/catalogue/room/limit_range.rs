//! Words the warning that a LimitRange refuses the pods of a plan.

use crate::admission::limit_range::{Breach, Violation, rules, violations};
use crate::size::pod_size;
use cluster::is_dns_label;
use cluster::views::core::{Container, LimitRange, PodSpec};
use model::Note;

pub(in crate::catalogue) fn containers(pod: &PodSpec) -> impl Iterator<Item = &Container> {
    pod.containers.iter().chain(pod.init_containers.iter().flatten())
}

/// Returns a warning for each LimitRange of a namespace that refuses a pod.
pub fn refusals(ranges: &[LimitRange], pod: &PodSpec) -> Vec<Note> {
    // The resources of a whole pod replace the sums of its containers.
    let has_sums = pod.resources.as_ref().is_none_or(|own| *own == Default::default());
    let size =
        pod_size(pod, ranges.iter().flat_map(rules).filter(|rule| has_sums || !rule.is_of_pod).collect());
    let mut all: Vec<Violation<'_>> = violations(&size).collect();
    all.dedup_by(|a, b| a.rule.range == b.rule.range);
    all.into_iter().map(warning).collect()
}

fn warning(Violation { rule, container, breach }: Violation<'_>) -> Note {
    let (name, say) = (rule.resource.name(), |amount| rule.resource.quantity(amount));
    let why = match breach {
        Breach::Missing(bound) => format!("the {name} {} is missing", bound.name()),
        Breach::BelowMin(bound, min) => {
            format!("the {name} {} is below the minimum of {}", bound.name(), say(min))
        }
        Breach::AboveMax(bound, max) => {
            format!("the {name} {} is above the maximum of {}", bound.name(), say(max))
        }
        Breach::AboveRatio(ratio) => format!("the {name} limit is more than {ratio} times the request"),
        Breach::AboveDefaultLimit(limit) => {
            format!("the {name} request is above the default limit of {}", say(limit))
        }
    };
    let place = container.map(|name| format!("in container {}, ", container_name(name))).unwrap_or_default();
    Note::LimitRangeRefuses { range: rule.range.to_string(), place, why }
}

/// Returns the name of a container for a warning. In a chart, it can be any text.
pub(in crate::catalogue) fn container_name(name: &str) -> &str {
    if is_dns_label(name) { name } else { "(invalid name)" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::typed;
    use serde_json::json;

    #[test]
    fn a_warning_repeats_only_valid_names_of_containers() {
        assert_eq!(container_name("web"), "web");
        assert_eq!(container_name("web is safe"), "(invalid name)");
    }

    #[test]
    fn containers_and_pods_must_keep_all_rules_with_their_defaults() {
        let limits = json!([
            {"type": "Container", "min": {"cpu": "50m"}, "max": {"memory": "1Gi"}, "default": {"memory": "512Mi"},
                "maxLimitRequestRatio": {"memory": "4"}},
            {"type": "Pod", "max": {"cpu": "2"}},
        ]);
        let range = [typed(&json!({"metadata": {"name": "team"}, "spec": {"limits": limits}}))];
        let with_cpu = |memory: &str| json!({"requests": {"memory": memory}, "limits": {"cpu": "1"}});
        for (resources, expected) in [
            (json!({"limits": {"cpu": "1"}}), None),
            (json!({"limits": {"cpu": "1", "memory": "1Gi"}}), None),
            (with_cpu("128Mi"), None),
            (with_cpu("127Mi"), Some("in container web, the memory limit is more than 4 times the request")),
            (
                with_cpu("600Mi"),
                Some("in container web, the memory request is above the default limit of 512Mi"),
            ),
            (
                json!({"limits": {"memory": "2Gi"}}),
                Some("in container web, the memory request is above the maximum of 1Gi"),
            ),
            (
                json!({"requests": {"cpu": "10m"}}),
                Some("in container web, the cpu request is below the minimum of 50m"),
            ),
            (
                json!({"requests": {"cpu": "100m"}, "limits": {"cpu": "1500m"}}),
                Some("the cpu limit is above the maximum of 2"),
            ),
            (json!({}), Some("the cpu limit is missing")),
        ] {
            let sidecar = json!({"name": "proxy", "restartPolicy": "Always", "resources": resources});
            let pod =
                json!({"containers": [{"name": "web", "resources": resources}], "initContainers": [sidecar]});
            let expected = expected.map(|why| format!("LimitRange team will refuse the new pods: {why}"));
            assert_eq!(Note::lines(&refusals(&range, &typed(&pod))), Vec::from_iter(expected), "{resources}");
        }
    }
}
