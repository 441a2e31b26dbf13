//! What Prometheus knows about the cause of a problem: calls, their failures, load and throttling.

use super::convention::{Convention, Reach};
use super::labels::{is_probe, sum_requests};
use super::read::WatchTimes;
use super::scope;
use crate::metric::{MetricError, Prometheus, Range, Sample};
use forecast::verdict::{STEPS, Step};
use jiff::{SignedDuration, Timestamp};
use model::ObjectRef;
use std::collections::BTreeSet;
use std::time::Duration;

const STEP: Duration = Duration::from_secs(60);
/// The last steps show the problem.
const RECENT_STEPS: usize = 5;
/// An alert fires only after its problem has lasted for a while. These steps are not normal times.
const STEPS_BEFORE_ALERT: usize = 15;
const NORMAL_STEPS: usize = 60;
/// Petrel reads no traffic for a problem that is older.
const OLDEST_PROBLEM: SignedDuration = SignedDuration::from_hours(3);

/// The calls that a workload has made lately, by Istio, Linkerd and OpenTelemetry's service graph.
/// Each is a selector, and the labels with the namespace and the name of the callee.
const CALLS: [(&str, &str, &str); 5] = [
    (
        r#"istio_requests_total{$labels source_workload_namespace="$namespace",source_workload="$name"}"#,
        "destination_workload_namespace",
        "destination_workload",
    ),
    (
        r#"istio_tcp_connections_opened_total{$labels source_workload_namespace="$namespace",source_workload="$name"}"#,
        "destination_workload_namespace",
        "destination_workload",
    ),
    (LINKERD_CALLS, "dst_namespace", "dst_deployment"),
    (LINKERD_CALLS, "dst_namespace", "dst_statefulset"),
    // The labels of namespaces exist only if the collector has that dimension.
    (
        r#"traces_service_graph_request_total{$labels client="$name",client_k8s_namespace_name=~"$namespace|"}"#,
        "server_k8s_namespace_name",
        "server",
    ),
];
const LINKERD_CALLS: &str =
    r#"request_total{$labels direction="outbound",namespace="$namespace",pod=~"$pods"}"#;
const THROTTLED: &str = r#"sum by (container) (increase(container_cpu_cfs_throttled_periods_total{$labels namespace="$namespace",pod=~"$pods",container!=""}[$window])) / sum by (container) (increase(container_cpu_cfs_periods_total{$labels namespace="$namespace",pod=~"$pods",container!=""}[$window]))"#;

/// The requests of a workload, minute by minute.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Traffic {
    /// The hour before a problem.
    pub normal: Vec<Step>,
    pub recent: Vec<Step>,
    /// Identifies the metrics that count these requests.
    pub convention: String,
}

impl Prometheus {
    /// Returns the namespace and the name of each workload that a workload has called in the last hour.
    pub async fn callees(
        &self,
        workload: &ObjectRef,
        now: Timestamp,
    ) -> Result<BTreeSet<(String, String)>, MetricError> {
        let parts = CALLS.map(|(calls, namespace, name)| {
            format!("sum by ({namespace},{name}) (increase({calls}[1h])) > 0")
        });
        let samples = self.instant(&self.query(&parts.join(" or "), scope(workload), STEP), now).await?.data;
        let callees = samples.iter().filter_map(|sample| {
            let (_, namespace, name) = CALLS.iter().find(|(.., name)| sample.labels.contains_key(*name))?;
            let namespace = sample.labels.get(*namespace).or(workload.namespace.as_ref())?;
            Some((namespace.clone(), sample.labels.get(*name)?.clone()))
        });
        // Istio names a destination outside of the mesh `unknown`.
        Ok(callees.filter(|(_, name)| name != "unknown").collect())
    }

    /// Returns the requests around a problem that `began`, or `None` if nothing counts them.
    pub async fn traffic(
        &self,
        workload: &ObjectRef,
        began: Timestamp,
        now: Timestamp,
    ) -> Result<Option<Traffic>, MetricError> {
        let age = now.duration_since(began).max(SignedDuration::ZERO);
        if age > OLDEST_PROBLEM {
            return Ok(None);
        }
        let Some(convention) = self.convention(workload, now).await? else { return Ok(None) };
        let length = age.unsigned_abs() + STEP * (NORMAL_STEPS + STEPS_BEFORE_ALERT) as u32;
        let range = Range::before(now, length, STEP);
        let mut steps =
            self.request_steps(workload, Some(&convention), Reach::Workload, range, Vec::new()).await?;
        Ok(steps.remove(&workload.name).map(|mut normal| {
            let recent = normal.split_off(normal.len().saturating_sub(RECENT_STEPS));
            normal.truncate(NORMAL_STEPS);
            Traffic { normal, recent, convention: convention.id() }
        }))
    }

    /// Returns what a workload did in each step of a range: its restarts, and its requests if
    /// something counts them.
    pub async fn activity(
        &self,
        workload: &ObjectRef,
        range: Range,
        now: Timestamp,
    ) -> Result<Vec<Step>, MetricError> {
        let convention = self.convention(workload, now).await?;
        let mut steps = self.steps(workload, convention.as_ref(), Reach::Workload, range).await?;
        Ok(steps.remove(&workload.name).unwrap_or_default())
    }

    async fn convention(
        &self,
        workload: &ObjectRef,
        now: Timestamp,
    ) -> Result<Option<Convention>, MetricError> {
        let found = self.find_signals(workload, WatchTimes::new(now, now, STEP * STEPS as u32)).await?;
        Ok(found.convention.as_deref().and_then(Convention::named))
    }

    /// Returns the requests per minute that are usual now: those of a day or a week ago, whichever
    /// were more. Returns `None` without that much history.
    pub async fn usual_requests(
        &self,
        workload: &ObjectRef,
        traffic: &Traffic,
        now: Timestamp,
    ) -> Result<Option<f64>, MetricError> {
        let Some(convention) = Convention::named(&traffic.convention) else { return Ok(None) };
        let requests = convention.requests(Reach::Workload).increase("15m");
        let query = self.query(&sum_requests("", &requests), scope(workload), STEP);
        let ago = |hours| self.instant(&query, now - SignedDuration::from_hours(hours));
        let (day, week) = futures::try_join!(ago(24), ago(7 * 24))?;
        let per_minute = |samples: Vec<Sample>| {
            let counts = samples.into_iter().filter(|one| one.value.is_finite() && !is_probe(&one.labels));
            counts.map(|one| one.value / 15.0).reduce(|sum, count| sum + count)
        };
        Ok([day.complete()?, week.complete()?].into_iter().filter_map(per_minute).reduce(f64::max))
    }

    /// Returns a query for the share of the time in which the most throttled container is throttled.
    pub fn throttling_query(&self, workload: &ObjectRef) -> String {
        self.query(&format!("max({THROTTLED})"), scope(workload), STEP)
    }

    /// Returns each container with the share of the time in which its CPU limit has lately throttled it.
    pub async fn throttling(
        &self,
        workload: &ObjectRef,
        now: Timestamp,
    ) -> Result<Vec<(String, f64)>, MetricError> {
        let samples = self.instant(&self.query(THROTTLED, scope(workload), STEP), now).await?.data;
        let shares =
            samples.into_iter().filter_map(|mut one| Some((one.labels.remove("container")?, one.value)));
        Ok(shares.filter(|(_, share)| share.is_finite()).collect())
    }
}
