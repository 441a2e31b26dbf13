//! Generates past metrics from the current objects. Autoscaled and growing workloads had another
//! number of pods, and everything else was as it is now.

use super::past_size::PastSize;
use super::usage::{self, Count, Running};
use super::volumes::Filling;
use super::{Sample, rounded, state};
use crate::cluster::Cluster;
use crate::object::{self, text};
use crate::pods::load;
use crate::store::Store;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

/// The metrics of kube-state-metrics that the history has for each pod.
const OF_PODS: &[&str] = &["kube_pod_container_resource_requests"];
/// The metrics of kube-state-metrics that stay constant in the history.
const CONSTANT: &[&str] = &["kube_node_status_allocatable"];
const REPLICAS: &str = "kube_deployment_spec_replicas";
/// Maximum number of seconds between two samples of a slow metric. It must be below five minutes,
/// because Prometheus ignores older samples.
const SLOW_EVERY: i64 = 240;
/// The characters that Kubernetes uses at the end of generated names.
const NAME_ENDS: &str = "bcdfghjklmnpqrstvwxz2456789";

type Labels<'a> = &'a [(&'static str, &'a str)];

/// A container in the history. The start of each of its lines is formatted in advance, because a
/// history has millions of lines.
struct PastContainer {
    running: Running,
    count: Count,
    series: Vec<String>,
}

struct PastPod {
    containers: Vec<PastContainer>,
    constant: Vec<(String, f64)>,
}

struct PastWorkload {
    /// `None` if all pods have always run. Otherwise the first ones ran.
    size: Option<PastSize>,
    last_size: Option<usize>,
    pods: Vec<PastPod>,
    /// The series of a Deployment's replicas.
    replicas: Option<String>,
}

fn lines(samples: &[Sample], names: &[&str], more: Labels<'_>) -> Vec<(String, f64)> {
    let chosen = samples.iter().filter(|sample| names.contains(&sample.name));
    chosen.map(|sample| (sample.series(more), rounded(sample.value))).collect()
}

impl PastPod {
    fn of(store: &Store, pod: &Value, begin: f64, more: Labels<'_>) -> PastPod {
        let container = |running: Running| {
            let count = Count::from(begin);
            let samples = running.samples(count, running.meter.at(begin));
            let series = samples.iter().map(|sample| sample.series(more)).collect();
            PastContainer { running, count, series }
        };
        let mut samples = Vec::new();
        state::pod(&mut samples, pod);
        let containers = Running::of_pod(store, pod).into_iter().map(container).collect();
        PastPod { containers, constant: lines(&samples, OF_PODS, more) }
    }
}

impl PastWorkload {
    fn all(store: &Store, begin: f64, more: Labels<'_>) -> Vec<PastWorkload> {
        let mut by_owner: BTreeMap<String, (Arc<Value>, Vec<Value>)> = BTreeMap::new();
        for pod in store.list("pods", "").filter(|pod| text(pod, &["status", "phase"]) == "Running") {
            let owner = load::workload(store, pod).unwrap_or_else(|| pod.clone());
            let uid = object::uid(&owner).to_owned();
            by_owner.entry(uid).or_insert((owner, Vec::new())).1.push((**pod).clone());
        }
        let workload = |(owner, mut pods): (Arc<Value>, Vec<Value>)| {
            let size = PastSize::of(store, &owner, &pods);
            let gone = size.as_ref().map_or(0, PastSize::most).saturating_sub(pods.len());
            let (first, name) = (pods[0].clone(), object::name(&pods[0]).to_owned());
            for end in NAME_ENDS.chars().take(gone) {
                let mut pod = first.clone();
                pod["metadata"]["name"] = format!("{}zz{end}", &name[..name.len().saturating_sub(3)]).into();
                pods.push(pod);
            }
            let labels = [("namespace", object::namespace(&owner)), ("deployment", object::name(&owner))];
            let replicas =
                (owner["kind"] == "Deployment").then(|| Sample::new(REPLICAS, &labels, 0.0).series(more));
            let pods = pods.iter().map(|pod| PastPod::of(store, pod, begin, more)).collect();
            PastWorkload { size, last_size: None, pods, replicas }
        };
        by_owner.into_values().map(workload).collect()
    }

    fn write(&mut self, at: i64, with_slow: bool, out: &mut impl Write) -> io::Result<()> {
        let second = at as f64;
        let size = self.size.as_ref().map(|size| size.at(second).min(self.pods.len()));
        let before = std::mem::replace(&mut self.last_size, size);
        for (index, pod) in self.pods.iter_mut().enumerate() {
            let runs = size.is_none_or(|size| index < size);
            let is_new = before.is_some_and(|size| index >= size);
            for PastContainer { running, count, series } in &mut pod.containers {
                if !runs {
                    *count = Count::from(second);
                    continue;
                }
                if let Some(size) = size {
                    running.meter.share_among(size);
                }
                let now = running.meter.at(second);
                count.add(now, second);
                for (series, (.., value)) in series.iter().zip(usage::values(*count, now)) {
                    writeln!(out, "{series} {} {at}", rounded(value))?;
                }
            }
            for (series, value) in pod.constant.iter().filter(|_| runs && (with_slow || is_new)) {
                writeln!(out, "{series} {value} {at}")?;
            }
        }
        match &self.replicas {
            Some(series) if with_slow => writeln!(out, "{series} {} {at}", size.unwrap_or(self.pods.len())),
            _ => Ok(()),
        }
    }
}

/// Writes the history of metrics as OpenMetrics text, without the final `# EOF`. Adds the labels in
/// `more` to each series, as Prometheus does when it scrapes.
pub(crate) fn write(
    cluster: &Cluster,
    times: Range<i64>,
    step: usize,
    more: Labels<'_>,
    out: &mut impl Write,
) -> io::Result<()> {
    let (mut workloads, constant, volumes) = {
        let state = cluster.lock();
        let constant = lines(&state::samples(&state.store), CONSTANT, more);
        (PastWorkload::all(&state.store, times.start as f64, more), constant, Filling::all(&state.store))
    };
    let mut slow_at: Option<i64> = None;
    for at in times.step_by(step.max(1)) {
        let with_slow = slow_at.is_none_or(|last| at - last >= SLOW_EVERY);
        for workload in &mut workloads {
            workload.write(at, with_slow, out)?;
        }
        if with_slow {
            slow_at = Some(at);
            for (series, value) in &constant {
                writeln!(out, "{series} {value} {at}")?;
            }
            for sample in volumes.iter().flat_map(|volume| volume.samples(at as f64)) {
                writeln!(out, "{} {} {at}", sample.series(more), sample.value)?;
            }
        }
    }
    Ok(())
}
