//! The metrics of containers as in cAdvisor, and request metrics of typical services. All values
//! come from the simulated load.

use super::Sample;
use crate::object::{self, list, number, text};
use crate::pods::load::{Meter, Use};
use crate::store::Store;
use serde_json::Value;
use std::collections::HashMap;

const REQUESTS: &str = "http_requests_total";
const CPU_PERIOD_S: f64 = 0.1;

/// The cumulative values of each container since its last restart.
#[derive(Default)]
pub(crate) struct Counters(HashMap<(String, String, i64), Count>);

/// The resource usage and the requests of a container since its start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Count {
    /// The Unix time of the last update.
    at: f64,
    pub cpu_seconds: f64,
    pub requests: f64,
    /// The number of failed requests.
    failed: f64,
    /// The total duration of all requests, in seconds.
    pub seconds: f64,
    /// The number of the kernel's CPU periods, and of those in which the limit was reached.
    periods: [f64; 2],
}

impl Count {
    pub fn from(at: f64) -> Count {
        Count { at, cpu_seconds: 0.0, requests: 0.0, failed: 0.0, seconds: 0.0, periods: [0.0; 2] }
    }

    /// Adds the usage and the requests since the last update.
    pub fn add(&mut self, now: Use, at: f64) {
        let passed = (at - self.at).max(0.0);
        self.cpu_seconds += now.cores * passed;
        let requests = now.requests.unwrap_or(0.0) * passed;
        self.requests += requests;
        self.failed += requests * now.fails;
        self.seconds += requests * now.takes;
        self.at = self.at.max(at);
    }
}

/// A running container.
pub(super) struct Running {
    pub meter: Meter,
    key: (String, String, i64),
    labels: Vec<(&'static str, String)>,
    service: String,
}

impl Running {
    pub fn all(store: &Store) -> Vec<Running> {
        let pods = store.list("pods", "").filter(|pod| text(pod, &["status", "phase"]) == "Running");
        pods.flat_map(|pod| Running::of_pod(store, pod)).collect()
    }

    pub fn of_pod(store: &Store, pod: &Value) -> Vec<Running> {
        let mut all = Vec::new();
        for container in list(pod, &["spec", "containers"]) {
            let name = text(container, &["name"]);
            let Some(restarts) = restarts(pod, name) else { continue };
            let labels = [
                ("namespace", object::namespace(pod)),
                ("pod", object::name(pod)),
                ("container", name),
                ("node", text(pod, &["spec", "nodeName"])),
            ];
            all.push(Running {
                meter: Meter::read(store, pod, container),
                key: (object::uid(pod).to_owned(), name.to_owned(), restarts),
                labels: labels.map(|(label, value)| (label, value.to_owned())).into(),
                service: text(pod, &["metadata", "labels", "app"]).to_owned(),
            });
        }
        all
    }

    /// Returns the metrics that the generated history contains too.
    pub fn samples(&self, count: Count, now: Use) -> Vec<Sample> {
        values(count, now).map(|(name, code, value)| self.sample(name, code, value)).collect()
    }

    /// Returns the metrics of request durations.
    fn durations(&self, count: Count, now: Use) -> Vec<Sample> {
        let all = [
            ("http_request_duration_seconds_sum", count.seconds),
            ("http_request_duration_seconds_count", count.requests),
        ];
        all.into_iter()
            .filter(|_| now.requests.is_some())
            .map(|(name, value)| self.sample(name, "", value))
            .collect()
    }

    fn sample(&self, name: &'static str, code: &str, value: f64) -> Sample {
        Sample { name, labels: self.labels(name, code), value }
    }

    /// Returns the labels of a metric. `code` is the HTTP status that the metric counts, or empty.
    fn labels(&self, name: &str, code: &str) -> Vec<(&'static str, String)> {
        if !name.starts_with("http_request") {
            return self.labels.clone();
        }
        let mut labels = self.labels[..2].to_vec();
        labels.push(("service", self.service.clone()));
        if !code.is_empty() {
            labels.push(("code", code.to_owned()));
        }
        labels
    }
}

/// Returns names, status codes and values of a container's metrics, always in the same order.
pub(super) fn values(count: Count, now: Use) -> impl Iterator<Item = (&'static str, &'static str, f64)> {
    let requests = [(REQUESTS, "200", count.requests - count.failed), (REQUESTS, "500", count.failed)];
    [
        ("container_cpu_usage_seconds_total", "", count.cpu_seconds),
        ("container_memory_working_set_bytes", "", now.bytes.round()),
    ]
    .into_iter()
    .chain(requests.into_iter().filter(move |_| now.requests.is_some()))
}

/// Returns the metrics of all running containers at a Unix time, and updates their counters. The
/// counters of new containers start at zero.
pub(crate) fn samples(store: &Store, counters: &mut Counters, at: f64) -> Vec<Sample> {
    let (mut out, mut alive) = (Vec::new(), HashMap::new());
    for container in Running::all(store) {
        let now = container.meter.at(at);
        let mut count = counters.0.get(&container.key).copied().unwrap_or(Count::from(at));
        if let Some(is_throttled) = container.meter.is_throttled(now) {
            let periods = (at - count.at).max(0.0) / CPU_PERIOD_S;
            count.periods =
                [count.periods[0] + periods, count.periods[1] + periods * f64::from(is_throttled)];
            let names = ["container_cpu_cfs_periods_total", "container_cpu_cfs_throttled_periods_total"];
            out.extend(
                names.into_iter().zip(count.periods).map(|(name, value)| container.sample(name, "", value)),
            );
        }
        count.add(now, at);
        out.extend(container.samples(count, now));
        out.extend(container.durations(count, now));
        alive.insert(container.key, count);
    }
    counters.0 = alive;
    out
}

/// Returns the restart count of a container, or `None` if it does not run.
fn restarts(pod: &Value, container: &str) -> Option<i64> {
    let status =
        list(pod, &["status", "containerStatuses"]).iter().find(|status| status["name"] == container)?;
    status["state"]["running"].is_object().then(|| number(status, &["restartCount"]).unwrap_or(0))
}
