//! Reads the load of many workloads with a few queries.
//!
//! The name of a pod shows its workload, also long after the pod is gone. So Prometheus sums up the
//! pods of all revisions, and needs no series that link pods to their owners.

use super::client::Prometheus;
use super::error::Result;
use super::range::Range;
use super::template::{MAX_POD_PREFIX, MetricScope, RANDOM};
use jiff::Timestamp;
use model::{Kind, LoadDay, LoadMeasure, ObjectRef};
use std::collections::BTreeMap;
use std::time::Duration;

/// A container counts as throttled in an hour if it was stopped in this share of its CPU periods.
const THROTTLED: f64 = 0.25;

/// Returns the key under which [`Prometheus::load`] returns the pods of a workload, such as
/// `shop/Deployment/checkout`. A Rollout has the key of the Deployment that it has replaced.
pub fn pod_group(workload: &ObjectRef) -> String {
    let (namespace, name) = (workload.namespace.as_deref().unwrap_or_default(), &workload.name);
    let group = match Kind::named(&workload.kind) {
        Some(Kind::StatefulSet) => format!("StatefulSet/{name}"),
        _ if name.len() >= MAX_POD_PREFIX => format!("Shortened/{name:.MAX_POD_PREFIX$}"),
        // No character of the revision's hash fits into the names of these pods.
        _ if name.len() == MAX_POD_PREFIX - 1 => format!("DaemonSet/{name}"),
        Some(Kind::Deployment | Kind::Rollout) => format!("Deployment/{name}"),
        _ => format!("{}/{name}", workload.kind),
    };
    format!("{namespace}/{group}")
}

/// Returns a query for the `requests` or `limits` of containers and native sidecars. The series of
/// other init containers stay after these have ended. `matchers` is empty, or ends with a comma.
pub fn declared_amounts(bound: &str, resource: &str, matchers: &str) -> String {
    declared_where(bound, &format!(r#"resource="{resource}""#), matchers)
}

/// Like [`declared_amounts`]. `own` matches the labels that only the amounts have: resource and node.
pub fn declared_where(bound: &str, own: &str, matchers: &str) -> String {
    let selector = format!("{{{matchers}{own}}}");
    format!(
        "kube_pod_container_resource_{bound}{selector} or kube_pod_init_container_resource_{bound}{selector} \
         and on (namespace, pod, container) kube_pod_init_container_info{{{matchers}restart_policy=\"Always\"}}"
    )
}

/// Returns a template for the memory of each container whose pod still exists. `pods` is empty, or
/// has matchers and ends with a comma.
///
/// cAdvisor sends its own timestamps, so Prometheus keeps its series for five minutes after their end.
/// Those of kube-state-metrics end at once. Without them, all pods count.
pub(super) fn present_memory(pods: &str) -> String {
    let (known, unless) = (format!("kube_pod_info{{$labels {pods}}}"), "unless on (namespace, pod)");
    format!(
        r#"container_memory_working_set_bytes{{$labels {pods}container!="",container!="POD"}} {unless} (last_over_time({known}[10m]) {unless} {known})"#
    )
}

/// Returns the patterns of pod names, each with the first part of its key. The last match wins.
fn pod_patterns() -> [(&'static str, String); 6] {
    [
        ("Shortened", format!("(.{{{MAX_POD_PREFIX}}}){RANDOM}{{5}}")),
        (Kind::DaemonSet.name(), format!("(.+)-{RANDOM}{{5}}")),
        // Kubernetes cuts off the end of the hash, with the dash after it.
        (Kind::Deployment.name(), format!("(.{{47,56}})-{RANDOM}{{6,15}}")),
        (Kind::StatefulSet.name(), "(.+)-[0-9]{1,4}".into()),
        (Kind::Deployment.name(), format!("(.+)-{RANDOM}{{6,10}}-{RANDOM}{{5}}")),
        (Kind::CronJob.name(), format!("(.+)-[23][0-9]{{7}}-{RANDOM}{{5}}")),
    ]
}

/// Returns the template of a query for one workload, or for all.
fn template(measure: LoadMeasure, is_for_one: bool) -> String {
    let only = |matcher: &str| {
        if is_for_one { format!(r#"namespace="$namespace",{matcher},"#) } else { String::new() }
    };
    let pods = only(r#"pod=~"$pods""#);
    let of = |metric: &str| format!(r#"{metric}{{$labels {pods}container!="",container!="POD"}}"#);
    // Several jobs can scrape the same container.
    let once = |series: String| format!("max by (namespace, pod, container) ({series})");
    let rate = |metric: &str, window: &str| once(format!("rate({}[{window}])", of(metric)));
    let cpu = |window: &str| rate("container_cpu_usage_seconds_total", window);
    let memory = of("container_memory_working_set_bytes");
    let and = "and on (namespace, pod, container)";
    let set = |metric: &str, resource: &str| format!(r#"{metric}{{$labels {pods}resource="{resource}"}}"#);
    // The series of native sidecars are those of init containers.
    let of_both = |query: &dyn Fn(&str) -> String| {
        format!("({} or {})", query("kube_pod_container"), query("kube_pod_init_container"))
    };
    // Init containers count only while they run, as sidecars do.
    let allowed = |bound: &str, resource: &str| {
        let amounts = of_both(&|kind| set(&format!("{kind}_resource_{bound}"), resource));
        format!("{} {and} {memory}", once(amounts))
    };
    let (aggregate, each) = match measure {
        LoadMeasure::Cpu => ("sum", cpu("5m")),
        LoadMeasure::Memory => ("sum", once(present_memory(&pods))),
        LoadMeasure::Pods => ("count", format!("max by (namespace, pod) ({})", present_memory(&pods))),
        LoadMeasure::ContainerCpu => ("sum", cpu("1h")),
        LoadMeasure::BusiestCpu => ("max", cpu("1h")),
        LoadMeasure::PeakMemory => ("max", once(format!("max_over_time({memory}[1h])"))),
        LoadMeasure::ThrottledAt => {
            let stopped = rate("container_cpu_cfs_throttled_periods_total", "1h");
            let all = rate("container_cpu_cfs_periods_total", "1h");
            ("max", format!("{} {and} ({stopped} / {all} > {THROTTLED})", allowed("limits", "cpu")))
        }
        LoadMeasure::KilledAt => {
            let killed_at = |kind: &str| {
                let limit =
                    once(format!("max_over_time({}[1h])", set(&format!("{kind}_resource_limits"), "memory")));
                let restarts = of(&format!("{kind}_status_restarts_total"));
                let reason =
                    format!(r#"{kind}_status_last_terminated_reason{{$labels {pods}reason="OOMKilled"}}"#);
                // The windows overlap, or none would contain a restart between the scrapes of two hours.
                format!(
                    "{limit} {and} (increase({restarts}[65m]) > 0) {and} (max_over_time({reason}[1h]) == 1)"
                )
            };
            ("max", of_both(&killed_at))
        }
        LoadMeasure::CpuRequest => ("max", allowed("requests", "cpu")),
        LoadMeasure::CpuLimit => ("max", allowed("limits", "cpu")),
        LoadMeasure::MemoryRequest => ("max", allowed("requests", "memory")),
        LoadMeasure::MemoryLimit => ("max", allowed("limits", "memory")),
    };
    let label = |inner: String, (group, pattern): (&str, String)| {
        format!(r#"label_replace({inner}, "workload", "{group}/$1", "pod", "{pattern}")"#)
    };
    let each = pod_patterns().into_iter().fold(each, label);
    if measure.is_of_container() {
        return format!("{aggregate} by (namespace, workload, container) ({each})");
    }
    // A workload that is scaled to zero has no samples, but its load is known.
    let stopped = |kind: Kind, metric: &str| {
        let name = kind.name().to_lowercase();
        let zero = format!("{metric}{{$labels {}}} == 0", only(&format!(r#"{name}="$name""#)));
        format!(
            r#"max by (namespace, workload) (label_replace({zero}, "workload", "{kind}/$1", "{name}", "(.+)"))"#
        )
    };
    format!(
        "{aggregate} by (namespace, workload) ({each}) or {} or {}",
        stopped(Kind::Deployment, "kube_deployment_spec_replicas"),
        stopped(Kind::StatefulSet, "kube_statefulset_replicas")
    )
}

impl Prometheus {
    /// Returns the days of each [`pod_group`], oldest first. `period` has full hours in Unix seconds.
    /// Without `only`, reads all workloads of the cluster. Fails if a part of the data is missing,
    /// because a sum would then be too low.
    pub async fn load(
        &self,
        only: Option<&ObjectRef>,
        period: std::ops::Range<i64>,
    ) -> Result<BTreeMap<String, Vec<LoadDay>>> {
        self.measures(&LoadMeasure::ALL, only, period).await
    }

    /// Like [`Prometheus::load`], with one query for each of these measures. `only` can be a namespace.
    pub async fn measures(
        &self,
        measures: &[LoadMeasure],
        only: Option<&ObjectRef>,
        period: std::ops::Range<i64>,
    ) -> Result<BTreeMap<String, Vec<LoadDay>>> {
        let scope = only.map_or(MetricScope { kind: "", namespace: "", name: "" }, MetricScope::of);
        let end = Timestamp::from_second(period.end).unwrap_or_default();
        let mut groups: BTreeMap<String, BTreeMap<i64, LoadDay>> = BTreeMap::new();
        for &measure in measures {
            let seconds = |count: i64| Duration::from_secs(count.max(0).unsigned_abs());
            let step = seconds(measure.step());
            let range = Range::before(end, seconds(period.end - period.start - measure.step()), step);
            let answer =
                self.range(&self.query(&template(measure, only.is_some()), scope, step), range).await?;
            for mut line in answer.complete()? {
                let label = |name: &str| line.labels.get(name).map(String::as_str);
                let (Some(namespace), Some(workload)) = (label("namespace"), label("workload")) else {
                    continue;
                };
                let days = groups.entry(format!("{namespace}/{workload}")).or_default();
                let container = label("container").unwrap_or_default().to_string();
                line.points.retain(|(at, _)| *at > period.start && *at <= period.end);
                let day_of = |point: &(i64, f64)| LoadDay::start_of(point.0 - 1);
                for points in line.points.chunk_by(|a, b| day_of(a) == day_of(b)) {
                    let start = day_of(&points[0]);
                    let day = days.entry(start).or_insert_with(|| LoadDay::around(start));
                    day.add(measure, &container, points.iter().copied());
                }
            }
        }
        Ok(groups.into_iter().map(|(group, days)| (group, days.into_values().collect())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pods_of_each_revision_get_the_key_of_their_workload() {
        let patterns = pod_patterns()
            .map(|(group, pattern)| (group, regex::Regex::new(&format!("^(?:{pattern})$")).unwrap()));
        let key_of = |pod: &str| {
            let mut last_first = patterns.iter().rev();
            last_first
                .find_map(|(group, pattern)| Some(format!("shop/{group}/{}", &pattern.captures(pod)?[1])))
        };
        let generated = |prefix: String| format!("{prefix:.58}x2k4q");
        for length in 4..=63 {
            let name = format!("a-{}", "o".repeat(length - 2));
            let mut pods = vec![
                ("Deployment", generated(format!("{name}-7d9f8c5b44-"))),
                ("Rollout", generated(format!("{name}-5c6f8d9b7-"))),
                ("DaemonSet", generated(format!("{name}-"))),
            ];
            if length <= 52 {
                pods.push(("StatefulSet", format!("{name}-12")));
            }
            for (kind, pod) in pods {
                let workload = ObjectRef::new("", kind, Some("shop"), name.as_str());
                assert_eq!(key_of(&pod), Some(pod_group(&workload)), "{kind} {pod}");
            }
        }
        assert_eq!(key_of("backup-29876542-x2k4q").unwrap(), "shop/CronJob/backup");
        assert_eq!(key_of("agent-24567").unwrap(), "shop/DaemonSet/agent");
        assert_eq!(key_of("debug"), None);
    }
}
