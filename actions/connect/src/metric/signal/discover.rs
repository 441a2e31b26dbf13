//! Finds out which signals Prometheus has, without any configuration.

use super::convention::{CONVENTIONS, Convention, Reach, SCRAPED};
use super::labels::{TAG, is_failure, sum_requests};
use super::read::{RESTARTS, WatchTimes};
use super::scope;
use crate::metric::template::fill;
use crate::metric::{CLUSTER, MetricError, MetricScope, Prometheus, Sample};
use forecast::verdict::{LEAST_REQUESTS_BEFORE, LEAST_REQUESTS_BEFORE_LONG, STEPS_BEFORE};
use futures::future::try_join_all;
use jiff::Timestamp;
use model::ObjectRef;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

const NATIVE: &str = "native";

/// What Prometheus knew about a workload before its change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundSignals {
    /// Identifies the usual metrics that have counted enough requests.
    pub convention: Option<String>,
    /// Whether an objective or the configuration has queries for the workload's requests.
    pub has_queries: bool,
    pub has_restarts: bool,
}

/// Returns the result of a query for native histograms. A server without their function has none.
pub(super) fn if_native<T: Default>(result: Result<T, MetricError>) -> Result<T, MetricError> {
    match result {
        Err(MetricError::Query { why, .. } | MetricError::Unavailable { why, .. })
            if why.contains("histogram_count") =>
        {
            Ok(T::default())
        }
        result => result,
    }
}

impl Prometheus {
    /// Finds the signals of a workload with one query, and with a second one if its namespace has
    /// native histograms.
    pub async fn find_signals(
        &self,
        workload: &ObjectRef,
        times: WatchTimes,
    ) -> Result<FoundSignals, MetricError> {
        let restarts = format!("count({})", SCRAPED.select(RESTARTS, "", Reach::Workload));
        let natives =
            || CONVENTIONS.iter().enumerate().filter_map(|(index, one)| Some((index, one.native()?)));
        let histograms = BTreeSet::from_iter(natives().map(|(_, native)| native.histogram(Reach::Namespace)));
        let histograms = format!("count({})", Vec::from_iter(histograms).join(" or "));
        let requests = CONVENTIONS.iter().enumerate().map(|(index, one)| tagged(&increase(one), index));
        let terms = requests.chain([tagged(&restarts, RESTARTS), tagged(&histograms, NATIVE)]).collect();
        let classic = self.count_before(workload, terms, times).await?;
        let has =
            |tag: &str| classic.iter().any(|sample| sample.labels.get(TAG).is_some_and(|own| own == tag));
        let mut native = Vec::new();
        if has(NATIVE) {
            let terms = natives().map(|(index, one)| {
                tagged(&format!("{} and on () {}", increase(&one), one.histogram(Reach::Workload)), index)
            });
            native = if_native(self.count_before(workload, terms.collect(), times).await)?;
        }
        let counts = CONVENTIONS.iter().enumerate().flat_map(|(index, one)| {
            [
                one.native().map(|one| (one, requests_of(&native, index))),
                Some((*one, requests_of(&classic, index))),
            ]
        });
        Ok(FoundSignals {
            convention: choose(&Vec::from_iter(counts.flatten()), times).map(Convention::id),
            has_queries: !self.own_queries(workload).is_empty(),
            has_restarts: has(RESTARTS),
        })
    }

    /// Evaluates tagged templates for the steps before a change.
    async fn count_before(
        &self,
        workload: &ObjectRef,
        terms: Vec<String>,
        times: WatchTimes,
    ) -> Result<Vec<Sample>, MetricError> {
        let template = sum_requests(&format!("{TAG},"), &terms.join(" or "));
        let query = fill(&template, scope(workload), times.step * STEPS_BEFORE as u32, &self.labels());
        self.instant(&query, times.began).await?.complete()
    }

    /// Returns the workloads whose requests Prometheus counts, as `namespace/name`, for each product.
    pub async fn workloads_with_signals(
        &self,
        now: Timestamp,
    ) -> Result<BTreeMap<&'static str, BTreeSet<String>>, MetricError> {
        let found = Convention::all().map(async |convention| {
            let series = convention.place.with_workload(convention.requests(Reach::Cluster).selector());
            let namespace = convention.place.labels().0;
            let template =
                sum_requests(&format!("{namespace},{TAG},"), &format!("count without (instance) ({series})"));
            let cluster = MetricScope { kind: CLUSTER, namespace: "", name: "" };
            let samples = self.instant(&self.query(&template, cluster, Duration::ZERO), now).await?.data;
            let names = samples.into_iter().filter_map(|mut sample| {
                let (place, name) = (sample.labels.remove(namespace)?, sample.labels.remove(TAG)?);
                is_failure(&sample.labels)?;
                Some((convention.product, format!("{}/{name}", place.split('/').next()?)))
            });
            Ok::<_, MetricError>(names.collect::<Vec<_>>())
        });
        let mut products = BTreeMap::<_, BTreeSet<_>>::new();
        for (product, workload) in try_join_all(found).await?.into_iter().flatten() {
            products.entry(product).or_default().insert(workload);
        }
        Ok(products)
    }
}

fn tagged(series: &str, tag: impl Display) -> String {
    format!(r#"label_replace({series},"{TAG}","{tag}","","")"#)
}

fn increase(convention: &Convention) -> String {
    convention.requests(Reach::Workload).increase("$window")
}

/// Returns how many requests with a known result have this tag.
fn requests_of(samples: &[Sample], tag: usize) -> f64 {
    let tagged = samples.iter().filter(|sample| sample.labels.get(TAG) == Some(&tag.to_string()));
    tagged.filter(|sample| is_failure(&sample.labels).is_some()).map(|sample| sample.value).sum()
}

/// Returns the first convention that sees most of the traffic. A gRPC server, for example, also
/// counts a few HTTP requests.
fn choose(counts: &[(Convention, f64)], times: WatchTimes) -> Option<&Convention> {
    let least =
        if times.patient_steps.is_some() { LEAST_REQUESTS_BEFORE_LONG } else { LEAST_REQUESTS_BEFORE };
    let enough = counts.iter().fold(least, |enough, (_, count)| enough.max(count / 2.0));
    counts.iter().find(|(_, count)| *count >= enough).map(|(convention, _)| convention)
}
