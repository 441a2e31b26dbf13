//! Reads the size and the load of all workloads without Petrel's database.

use super::sizing::sizings_of;
use super::{LoadError, Sizing, last_full_hour};
use crate::lasting::Lasting;
use actions::watcher::inventory_entry;
use cluster::views::core::{LimitRange, ResourceQuota};
use cluster::views::{Hpa, OfKind};
use cluster::{Cluster, ClusterError};
use connect::metric::{Prometheus, pod_group};
use futures::stream::{FuturesUnordered, StreamExt};
use model::{Kind, KnownObject, LoadDay, LoadMeasure, LoadSummary, ObjectRef, WORKLOADS};
use serde_json::Value;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;

const HOUR: i64 = 3600;
const QUERIES_AT_ONCE: usize = 4;

type DaysOfWorkloads = HashMap<String, Vec<LoadDay>>;

pub struct LoadSurvey {
    pub sizings: Vec<Sizing>,
    days: DaysOfWorkloads,
}

impl LoadSurvey {
    /// `progress` gets the number of answered queries, and that of all known ones.
    pub async fn read(
        cluster: &Cluster,
        namespace: Option<&str>,
        progress: impl Fn(usize, usize),
    ) -> Result<LoadSurvey, LoadError> {
        let (objects, end) = (objects(cluster, namespace).await?, last_full_hour(cluster.now()));
        let only = namespace.map(|name| Kind::Namespace.object(None, name));
        let days = days(cluster.prometheus()?, only.as_ref(), end, progress).await?;
        let settings = cluster.capacity();
        let summary = |own: &[LoadDay]| LoadSummary::of(own, end, |at| settings.calendar.is_special(at));
        let summaries = days.iter().map(|(workload, own)| (workload.clone(), summary(own))).collect();
        Ok(LoadSurvey { sizings: sizings_of(objects, &summaries, &Lasting::default()), days })
    }

    /// Returns the cores that all pods of a workload have used, with their times.
    pub fn cpu(&self, workload: &ObjectRef) -> Vec<(i64, f64)> {
        let days = self.days.get(&pod_group(workload)).into_iter().flatten();
        days.flat_map(|day| day.points(LoadMeasure::Cpu, "")).collect()
    }
}

/// Fails without the right to list one of the kinds, because the advice could then be wrong.
async fn objects(cluster: &Cluster, namespace: Option<&str>) -> Result<Vec<KnownObject>, ClusterError> {
    let workloads = WORKLOADS.iter().map(|kind| (kind.api_version(), kind.name()));
    let others = [(Hpa::API_VERSION, Hpa::KIND), ("v1", LimitRange::KIND), ("v1", ResourceQuota::KIND)];
    let mut all = Vec::new();
    for (version, kind) in workloads.chain(others) {
        let entry = |object: Value| inventory_entry(cluster.name(), kind, &object);
        match cluster.list_parts(version, kind, namespace, None, None, entry).await {
            // The cluster does not serve this kind.
            Err(ClusterError::NotFound { .. }) => {}
            listed => all.extend(listed?.into_iter().flatten()),
        }
    }
    Ok(all)
}

/// Reads each measure day by day. Halves a period that is too much for Prometheus.
async fn days(
    prometheus: &Prometheus,
    only: Option<&ObjectRef>,
    end: i64,
    progress: impl Fn(usize, usize),
) -> Result<DaysOfWorkloads, LoadError> {
    let queries = |measure: LoadMeasure| {
        let length = if measure.is_declared() { LoadDay::SECONDS } else { LoadSummary::COVERS };
        let starts = (end - length..end).step_by(LoadDay::SECONDS as usize);
        starts.map(move |start| (measure, start..start + LoadDay::SECONDS))
    };
    let mut waiting: VecDeque<_> = LoadMeasure::ALL.into_iter().flat_map(queries).collect();
    let ask = move |(measure, period): (LoadMeasure, Range<i64>)| async move {
        (prometheus.measures(&[measure], only, period.clone()).await, measure, period)
    };
    let (mut running, mut all, mut answered) = (FuturesUnordered::new(), DaysOfWorkloads::new(), 0);
    loop {
        let free = (QUERIES_AT_ONCE - running.len()).min(waiting.len());
        running.extend(waiting.drain(..free).map(ask));
        progress(answered, answered + running.len() + waiting.len());
        let Some((answer, measure, Range { start, end })) = running.next().await else { return Ok(all) };
        match answer {
            Ok(measured) => {
                answered += 1;
                for (workload, days) in measured {
                    let own = all.entry(workload).or_default();
                    days.into_iter().for_each(|day| day.add_to(own));
                }
            }
            Err(error) if error.may_be_too_much() && end - start > HOUR => {
                // These come next, so that an error with another cause ends the survey soon.
                let middle = start + (end - start) / HOUR / 2 * HOUR;
                waiting.push_front((measure, middle..end));
                waiting.push_front((measure, start..middle));
            }
            Err(error) => return Err(error.into()),
        }
    }
}
