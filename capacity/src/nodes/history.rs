//! Reads from Prometheus how much the pods of each pool have requested.

use crate::lasting::TemporaryTimes;
use actions::nodes::{Layout, POOL_LABELS, Pool, SPARE_PREFIX, UNNAMED_POOL};
use cluster::Cluster;
use connect::metric::{Prometheus, Range, Sample, TimeSeries, declared_amounts};
use jiff::Timestamp;
use ledger::{Ledger, LedgerError};
use model::{Request, action_name};
use std::collections::HashMap;
use std::time::Duration;

const BACK: Duration = Duration::from_hours(28 * 24);
pub(super) const STEP: Duration = Duration::from_secs(3600);
/// A time is unknown if nodes without a known pool had more than this share of the cluster.
pub(crate) const MAX_UNATTRIBUTED: f64 = 0.05;

/// The requested cpu and memory of a pool in each hour, oldest first. NaN is unknown.
#[derive(Clone, Debug, Default)]
pub(crate) struct PoolHistory {
    pub cpu: Vec<f64>,
    pub memory: Vec<f64>,
    /// The time of the last values.
    pub end: Timestamp,
}

impl PoolHistory {
    /// Returns the history of each pool, or why it is unknown.
    pub async fn read(
        cluster: &Cluster,
        ledger: Option<&Ledger>,
        layout: &Layout,
        pools: &[Pool<'_>],
        now: Timestamp,
    ) -> Result<Vec<PoolHistory>, String> {
        let prometheus = cluster.prometheus().map_err(|error| error.to_string())?;
        let range = Range::before(now, BACK, STEP);
        let (cpu, memory, deleted) = tokio::join!(
            requests(prometheus, "cpu", range),
            requests(prometheus, "memory", range),
            deleted_nodes(prometheus, ledger, now, BACK)
        );
        let owners = Owners { layout, pools, deleted };
        let end = Timestamp::from_second(range.end()).unwrap_or(now);
        let both = owners.sums(&cpu?, range).into_iter().zip(owners.sums(&memory?, range));
        let (settings, since) = (cluster.capacity(), Timestamp::from_second(range.start()).unwrap_or(now));
        let prepared = prepared_times(ledger, cluster.name(), since).await;
        let prepared = prepared.map_err(|error| error.to_string())?;
        let is_special = |at: i64| settings.calendar.is_special(at) || prepared.contain(at);
        Ok(both.map(|(cpu, memory)| PoolHistory { cpu, memory, end }.ordinary(is_special)).collect())
    }

    /// Turns special hours into gaps.
    pub(super) fn ordinary(mut self, is_special: impl Fn(i64) -> bool) -> PoolHistory {
        for values in [&mut self.cpu, &mut self.memory] {
            for (age, value) in (0_i64..).zip(values.iter_mut().rev()) {
                if is_special(self.end.as_second() - age * STEP.as_secs() as i64) {
                    *value = f64::NAN;
                }
            }
        }
        self
    }
}

/// Reads the times of `prepare`, from which no forecast must learn.
pub(crate) async fn prepared_times(
    ledger: Option<&Ledger>,
    cluster: &str,
    since: Timestamp,
) -> Result<TemporaryTimes, LedgerError> {
    let is_prepare = |request: &Request| request.ask.action == action_name::PREPARE;
    TemporaryTimes::read(ledger, cluster, since, is_prepare).await
}

async fn requests(prometheus: &Prometheus, resource: &str, range: Range) -> Result<Vec<TimeSeries>, String> {
    let labels = prometheus.labels();
    let amounts = declared_amounts("requests", resource, &format!("{labels}pod!~\"{SPARE_PREFIX}.*\","));
    // kube-state-metrics also reports the requests of pods that have ended.
    let query = format!(
        "sum by (node) (max by (node, namespace, pod, container) ({amounts}) \
         unless on (namespace, pod) kube_pod_status_phase{{{labels}phase=~\"Succeeded|Failed\"}} == 1)"
    );
    let answer = prometheus.range(&query, range).await.map_err(|error| error.to_string())?;
    if !answer.warnings.is_empty() {
        return Err("Prometheus returned only a part of the history".into());
    }
    Ok(answer.data)
}

/// Returns the pool of each deleted node, from its labels. The inventory has them since Petrel's
/// installation. kube-state-metrics has older ones, if its allowlist names the label of the pool.
pub(crate) async fn deleted_nodes(
    prometheus: &Prometheus,
    ledger: Option<&Ledger>,
    now: Timestamp,
    back: Duration,
) -> HashMap<String, String> {
    let exported = POOL_LABELS.map(|label| format!("label_{}", label.replace(['.', '/', '-'], "_")));
    let query = format!(
        "max by (node, {}) (last_over_time(kube_node_labels{{{}}}[{}s]))",
        exported.join(", "),
        prometheus.labels(),
        back.as_secs()
    );
    let samples = prometheus.instant(&query, now).await.map(|answer| answer.data).unwrap_or_default();
    let pool = |sample: &Sample| {
        let name = exported.iter().find_map(|label| sample.labels.get(label))?;
        Some((sample.labels.get("node")?.clone(), name.clone()))
    };
    let mut pools: HashMap<String, String> = samples.iter().filter_map(pool).collect();
    if let Some(ledger) = ledger {
        let labels = POOL_LABELS.map(String::from);
        let stored =
            ledger.inventory().deleted_nodes(prometheus.cluster(), &labels).await.unwrap_or_default();
        pools.extend(
            stored.into_iter().map(|(node, pool)| (node, pool.unwrap_or_else(|| UNNAMED_POOL.into()))),
        );
    }
    pools
}

pub(super) struct Owners<'a> {
    pub layout: &'a Layout,
    pub pools: &'a [Pool<'a>],
    /// The name of the pool of each deleted node.
    pub deleted: HashMap<String, String>,
}

impl Owners<'_> {
    /// Adds up the series of nodes for each pool.
    pub fn sums(&self, nodes: &[TimeSeries], range: Range) -> Vec<Vec<f64>> {
        let hours = ((range.end() - range.start()) / range.step()) as usize + 1;
        // The last row is for nodes whose pool is unknown.
        let mut sums = vec![vec![f64::NAN; hours]; self.pools.len() + 1];
        let all = self.layout.pools();
        // The labels of a node do not tell to which part of a pool it belonged.
        let row_of = |whole: &Pool<'_>| {
            let row = self.pools.iter().position(|pool| whole.has(pool.places[0]))?;
            Some(if self.pools[row].size() == whole.size() { row } else { self.pools.len() })
        };
        for series in nodes {
            let Some(node) = series.labels.get("node") else { continue };
            let row = match (self.layout.place_of(node), self.deleted.get(node), all.as_slice()) {
                (Some(place), ..) => self.pools.iter().position(|pool| pool.has(place)),
                (None, Some(name), _) => all.iter().find(|pool| pool.name == *name).and_then(row_of),
                (None, None, [only]) => row_of(only),
                (None, None, _) => Some(self.pools.len()),
            };
            let Some(row) = row else { continue };
            for (at, value) in series.points.iter().filter(|(_, value)| value.is_finite()) {
                if let Some(sum) =
                    sums[row].get_mut((at.saturating_sub(range.start()) / range.step()) as usize)
                {
                    *sum = if sum.is_nan() { *value } else { *sum + value };
                }
            }
        }
        // Without these nodes, a pool whose nodes are replaced all the time would seem to grow.
        let unattributed = sums.pop().unwrap_or_default();
        for (hour, lost) in unattributed.into_iter().enumerate() {
            let known: f64 = sums.iter().map(|pool| pool[hour]).filter(|sum| sum.is_finite()).sum();
            if lost > MAX_UNATTRIBUTED * known {
                sums.iter_mut().for_each(|pool| pool[hour] = f64::NAN);
            }
        }
        sums
    }
}
