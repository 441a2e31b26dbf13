//! Simulates the resource usage and logs of pods.
//! They vary with the time of day, and all callers get the same values.

use crate::container::Behaviour;
use crate::controllers::pod;
use crate::object::{self, annotation, at, list, text};
use crate::pods::demand::Demand;
use crate::quantity;
use crate::store::Store;
use serde_json::Value;
use std::sync::Arc;

/// Annotation of a pod that fixes its CPU usage, such as `250m`. Tests of autoscalers use it.
const CPU: &str = "practice.petrel.dev/cpu";

/// Returns a pseudorandom value between 0 and 1, which depends only on `seed` and `number`.
fn chance(seed: &str, number: i64) -> f64 {
    // Put the number before the seed. The last bytes hardly affect an FNV hash, so at the end,
    // successive numbers would give similar values.
    (object::fnv(format!("{number}/{seed}").as_bytes()) >> 11) as f64 / (1_u64 << 53) as f64
}

/// Annotation of a workload with its usual requests per second. The ready pods share these
/// requests. Without this annotation, each pod has its own load.
pub(crate) const LOAD: &str = "practice.petrel.dev/load";
/// Annotation of a workload whose load is this many times higher at the start of each hour.
const SPIKE: &str = "practice.petrel.dev/hourly-spike";
/// The CPU time of a request, in seconds.
const COST: f64 = 0.002;
/// The usual duration of a request, in seconds.
const ANSWER: f64 = 0.04;
/// The share of HTTP requests that fail: in normal operation, and while a pod of the workload
/// crashes.
const FAILS: [f64; 2] = [0.0004, 0.02];
/// The share of requests that fail with the behaviour `errors`.
const BROKEN: f64 = 0.35;

/// The parameters of a container's simulated usage.
pub(crate) struct Meter {
    /// The requested cores and bytes of memory, or defaults.
    asked: (f64, f64),
    /// The CPU usage in cores, if the annotation [`CPU`] fixes it.
    fixed: Option<f64>,
    pod: String,
    customers: Option<Customers>,
    /// The duration of a request, in seconds.
    takes: f64,
    /// The CPU time of a request and the CPU limit, if the container has one and the variable `WORK_MS`.
    work: Option<(f64, f64)>,
}

/// The requests that one pod of a workload receives.
struct Customers {
    demand: Demand,
    /// The share of the workload's requests that this pod answers.
    share: f64,
    /// The share of requests that fail.
    fails: f64,
}

/// The resource usage and the requests of a container at one time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Use {
    pub cores: f64,
    pub bytes: f64,
    /// Requests per second. `None` if the workload has no annotation [`LOAD`].
    pub requests: Option<f64>,
    /// The share of requests that fail.
    pub fails: f64,
    /// The duration of a request, in seconds.
    pub takes: f64,
}

impl Meter {
    pub fn read(store: &Store, pod: &Value, container: &Value) -> Meter {
        let asked = |resource: &str, fallback: f64| {
            quantity::parse(at(container, &["resources", "requests", resource])).unwrap_or(fallback)
        };
        let is_first = list(pod, &["spec", "containers"]).first() == Some(container);
        Meter {
            asked: (asked("cpu", 0.05), asked("memory", 64.0 * 1_048_576.0)),
            fixed: annotation(pod, CPU).and_then(|value| quantity::parse(&value.into())),
            pod: object::name(pod).to_owned(),
            customers: customers(store, pod).filter(|_| is_first),
            takes: ANSWER + delay(store, pod),
            work: variable(container, "WORK_MS")
                .and_then(|work| Some(work.parse::<f64>().ok()? / 1000.0))
                .zip(quantity::parse(at(container, &["resources", "limits", "cpu"]))),
        }
    }

    /// Returns whether the requests need more CPU than the limit. `None` without `WORK_MS`.
    pub fn is_throttled(&self, now: Use) -> Option<bool> {
        let (work, limit) = self.work?;
        Some(now.requests? * work > limit)
    }

    /// Makes the container answer its part of the requests that this many pods share.
    pub fn share_among(&mut self, pods: usize) {
        if let Some(customers) = &mut self.customers {
            customers.share = 1.0 / pods.max(1) as f64;
        }
    }

    /// Returns the usage at a Unix time.
    pub fn at(&self, second: f64) -> Use {
        let (cpu, memory) = self.asked;
        let noise = chance(&self.pod, second as i64 / 30) - 0.5;
        let answers = self.customers.as_ref().map(|Customers { demand, share, .. }| {
            let level = demand.level(second);
            (level, demand.usual * level * demand.spike_at(second) * share)
        });
        let fails = self.customers.as_ref().map_or(0.0, |customers| customers.fails);
        let (requests, takes) = (answers.map(|(_, requests)| requests), self.takes);
        if let Some(fixed) = self.fixed {
            return Use { cores: fixed, bytes: memory * 0.6, requests, fails, takes };
        }
        if let Some((level, requests)) = answers {
            let busy = requests * COST * (1.0 + 0.1 * noise);
            let bytes = memory * (0.45 + 0.12 * level + 0.03 * noise);
            return Use { cores: cpu * 0.02 + busy, bytes, requests: Some(requests), fails, takes };
        }
        // A pod without simulated traffic uses about half of its resource requests, with a daily
        // cycle. Its random noise changes every 30 seconds.
        let hour = (second as i64 % 86_400) as f64 / 3600.0;
        let wave = ((hour - 14.0) / 24.0 * std::f64::consts::TAU).cos();
        let share = (0.5 + 0.25 * wave + 0.2 * noise).max(0.02);
        let bytes = memory * (0.55 + 0.1 * wave + 0.05 * noise);
        Use { cores: cpu * share, bytes, requests, fails, takes }
    }
}

/// Returns the mean delay in seconds that Istio adds to requests to a pod. Considers only the first
/// route of each VirtualService.
fn delay(store: &Store, pod: &Value) -> f64 {
    let namespace = object::namespace(pod);
    let leads_here = |service: &&Arc<Value>| selects(service, pod);
    let mut routes = store.list("virtualservices.networking.istio.io", namespace).peekable();
    if routes.peek().is_none() {
        return 0.0;
    }
    let services: Vec<&str> =
        store.list("services", namespace).filter(leads_here).map(|service| object::name(service)).collect();
    let routes_here = |route: &&Arc<Value>| {
        let hosts = list(route, &["spec", "hosts"]).iter().filter_map(Value::as_str);
        hosts.filter_map(|host| host.split('.').next()).any(|host| services.contains(&host))
    };
    let fault = |route: &Arc<Value>| {
        let delay = list(route, &["spec", "http"]).first()?.pointer("/fault/delay")?.clone();
        let seconds = text(&delay, &["fixedDelay"]).parse::<jiff::SignedDuration>().ok()?.as_secs_f64();
        Some(seconds * at(&delay, &["percentage", "value"]).as_f64().unwrap_or(100.0) / 100.0)
    };
    routes.filter(routes_here).filter_map(fault).sum()
}

/// Returns the requests that a pod receives, or `None` if its workload has no annotation [`LOAD`].
fn customers(store: &Store, one: &Value) -> Option<Customers> {
    let workload = workload(store, one)?;
    let usual: f64 = annotation(&workload, LOAD)?.parse().ok()?;
    let seed = format!("{}/{}", object::namespace(&workload), object::name(&workload));
    let pods = pods(store, &workload);
    let ready = pods.iter().filter(|pod| pod::is_ready(pod)).count();
    let is_cut_off =
        |container: &Value| variable(container, "NEEDS").is_some_and(|name| !is_served(store, one, name));
    let fails = match Behaviour::of(one) {
        _ if list(one, &["spec", "containers"]).iter().any(is_cut_off) => 1.0,
        Behaviour::Errors => BROKEN,
        _ => FAILS[usize::from(pods.iter().any(|pod| crashes(pod)))],
    };
    // Pods that are not ready get no requests.
    let share = if ready > 0 && pod::is_ready(one) { 1.0 / ready as f64 } else { 0.0 };
    let spike = annotation(&workload, SPIKE).and_then(|text| text.parse().ok()).unwrap_or(1.0);
    Some(Customers { demand: Demand { seed, usual, spike, origin: origin(store) }, share, fails })
}

fn variable<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
    list(container, &["env"]).iter().find(|one| one["name"] == name)?["value"].as_str()
}

/// Returns whether the Service with this name beside a pod leads to a ready pod.
fn is_served(store: &Store, caller: &Value, service: &str) -> bool {
    let namespace = object::namespace(caller);
    let service = store.get("services", namespace, service);
    service.is_some_and(|service| {
        store.list("pods", namespace).any(|one| pod::is_ready(one) && selects(&service, one))
    })
}

fn selects(service: &Value, pod: &Value) -> bool {
    let selector = at(service, &["spec", "selector"]).as_object().filter(|selector| !selector.is_empty());
    let labels = object::labels(pod);
    selector.is_some_and(|selector| selector.iter().all(|(key, value)| labels.get(key) == Some(value)))
}

fn crashes(pod: &Value) -> bool {
    let containers = list(pod, &["status", "containerStatuses"]);
    !pod::is_ready(pod) && containers.iter().any(|container| container["restartCount"].as_i64() > Some(0))
}

/// Returns the Unix time when the cluster was created. At that time, the load had its usual level.
pub(crate) fn origin(store: &Store) -> i64 {
    let begun = store.get("namespaces", "", "kube-system");
    let begun = begun.and_then(|begun| text(&begun, &["metadata", "creationTimestamp"]).parse().ok());
    begun.map_or(0, |begun: jiff::Timestamp| begun.as_second())
}

/// Returns the Deployment, StatefulSet, DaemonSet or Rollout to which a pod belongs.
pub(crate) fn workload(store: &Store, pod: &Value) -> Option<Arc<Value>> {
    let namespace = object::namespace(pod);
    let owner = |of: &Value| {
        let owner = object::controller(of)?;
        let table = match text(owner, &["kind"]) {
            "ReplicaSet" => "replicasets.apps",
            "Deployment" => "deployments.apps",
            "StatefulSet" => "statefulsets.apps",
            "DaemonSet" => "daemonsets.apps",
            "Rollout" => "rollouts.argoproj.io",
            _ => return None,
        };
        store.get(table, namespace, text(owner, &["name"]))
    };
    let first = owner(pod)?;
    Some(owner(&first).unwrap_or(first))
}

fn pods(store: &Store, workload: &Value) -> Vec<Arc<Value>> {
    let own = store.controlled(object::uid(workload), "pods");
    let sets = store.controlled(object::uid(workload), "replicasets.apps");
    sets.iter().flat_map(|set| store.controlled(object::uid(set), "pods")).chain(own).collect()
}

/// A log line with its Unix time.
pub(crate) struct Line {
    pub at: i64,
    pub text: String,
}

/// Seconds between two log lines.
const PACE: i64 = 3;
/// Maximum number of log lines of a container. Older lines are deleted.
const KEPT: i64 = 2000;

/// Returns the log lines of a container between two Unix times.
pub(crate) fn log(pod: &Value, container: &str, from: i64, to: i64, crashed: bool) -> Vec<Line> {
    let from_kept = from.max(to - KEPT * PACE);
    let mut lines = Vec::new();
    if from_kept == from {
        lines.push(Line {
            at: from,
            text: format!("level=info msg=\"starting\" service={container} pod={}", object::name(pod)),
        });
        lines
            .push(Line { at: from, text: "level=info msg=\"configuration loaded\" sources=env,file".into() });
    }
    let first = from_kept + PACE;
    let mut moment = first - first.rem_euclid(PACE) + if first.rem_euclid(PACE) == 0 { 0 } else { PACE };
    while moment <= to {
        lines.push(Line { at: moment, text: sentence(pod, container, moment) });
        moment += PACE;
    }
    if crashed {
        lines.push(Line {
            at: to,
            text: "level=error msg=\"cannot open the database\" error=\"connection refused\" attempts=5"
                .into(),
        });
        lines.push(Line { at: to, text: "panic: giving up: no database".into() });
    }
    lines
}

fn sentence(pod: &Value, container: &str, moment: i64) -> String {
    let name = object::name(pod);
    let roll = chance(name, moment);
    let ms = 3.0 + 90.0 * chance(name, moment + 1).powi(4);
    let number = (chance(name, moment + 2) * 90_000.0) as u32 + 10_000;
    if roll > 0.985 {
        return format!(
            "level=warn msg=\"slow request\" path=/{container}/{number} duration_ms={:.0}",
            ms + 900.0
        );
    }
    match container {
        "db" | "postgres" => match (roll * 3.0) as u32 {
            0 => format!(
                "LOG:  checkpoint complete: wrote {} buffers ({:.1}%); {ms:.3} s total",
                number / 100,
                ms / 10.0
            ),
            1 => format!(
                "LOG:  automatic vacuum of table \"shop.public.orders\": index scans: 1, removed {} tuples",
                number / 50
            ),
            _ => format!("LOG:  duration: {ms:.3} ms  statement: SELECT * FROM orders WHERE id = {number}"),
        },
        "payments" => {
            format!("level=info msg=\"payment captured\" order={number} provider=stripe duration_ms={ms:.0}")
        }
        "checkout" => format!(
            "level=info msg=\"order placed\" order={number} items={} duration_ms={ms:.0}",
            number % 7 + 1
        ),
        "cart" => format!("level=info msg=\"item added\" cart={number:x} duration_ms={ms:.0}"),
        "node-agent" => format!("level=info msg=\"metrics shipped\" samples={number} duration_ms={ms:.0}"),
        _ => format!("level=info msg=\"GET /\" status=200 request={number:x} duration_ms={ms:.0}"),
    }
}

pub(crate) fn container<'a>(pod: &'a Value, name: &str) -> Option<&'a Value> {
    list(pod, &["spec", "containers"])
        .iter()
        .chain(list(pod, &["spec", "initContainers"]))
        .find(|container| text(container, &["name"]) == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Simulated warnings must be rare, or log patrol would report them as a finding.
    #[test]
    fn warnings_do_not_come_in_a_row() {
        let pod = json!({"metadata": {"name": "db-0"}});
        let lines = log(&pod, "postgres", 1_798_000_000, 1_798_000_000 + KEPT * PACE, false);
        let is_warning = |line: &Line| line.text.starts_with("level=warn");
        let most = lines.windows(20).map(|some| some.iter().filter(|line| is_warning(line)).count()).max();
        assert!(lines.iter().any(is_warning) && most < Some(5), "{most:?}");
    }
}
