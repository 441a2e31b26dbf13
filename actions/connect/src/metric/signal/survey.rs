//! Finds the workloads of a cluster that suddenly fail many requests.

use super::convention::{CONVENTIONS, Convention, Reach};
use super::discover::if_native;
use super::labels::{TAG, is_failure, sum_requests};
use crate::metric::template::fill;
use crate::metric::{CLUSTER, MetricError, MetricScope, Prometheus};
use forecast::verdict::Step;
use forecast::verdict::sudden::{SURVEY_BACK, SURVEY_STEPS, fails_often, is_suspect};
use jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The labels that the query adds: the index of a convention, and the workload's namespace.
const SOURCE: &str = "petrel_source";
const NAMESPACE: &str = "petrel_namespace";
/// With more conventions, a query is too long for the URL that proxies accept.
const IN_ONE_QUERY: usize = 6;

impl Prometheus {
    /// Returns the namespace and the name of each suspect. The number of queries does not depend on
    /// that of the workloads. `step` is that of a watch.
    pub async fn suddenly_failing(
        &self,
        step: Duration,
        now: Timestamp,
    ) -> Result<BTreeSet<(String, String)>, MetricError> {
        let mut suspects = BTreeSet::new();
        for conventions in CONVENTIONS.chunks(IN_ONE_QUERY) {
            suspects.extend(self.suspects(conventions, step, now).await?);
        }
        let natives = Vec::from_iter(Convention::all().filter(Convention::counts_natively));
        suspects.extend(if_native(self.suspects(&natives, step, now).await)?);
        Ok(suspects)
    }

    async fn suspects(
        &self,
        conventions: &[Convention],
        step: Duration,
        now: Timestamp,
    ) -> Result<BTreeSet<(String, String)>, MetricError> {
        let terms = conventions.iter().enumerate().map(|(index, convention)| {
            let named =
                convention.place.with_workload(&convention.requests(Reach::Cluster).increase("$window"));
            let namespace = convention.place.labels().0;
            let placed = format!(r#"label_replace({named},"{NAMESPACE}","$1","{namespace}","([^/]+).*")"#);
            format!(r#"label_replace({placed},"{SOURCE}","{index}","","")"#)
        });
        let template =
            sum_requests(&format!("{SOURCE},{NAMESPACE},{TAG},"), &Vec::from_iter(terms).join(" or "));
        let cluster = MetricScope { kind: CLUSTER, namespace: "", name: "" };
        let query = fill(&template, cluster, step * SURVEY_STEPS as u32, &self.labels());
        let mut recent = self.count_requests(&query, now).await?;
        recent.retain(|_, counted| fails_often(*counted));
        if recent.is_empty() {
            return Ok(BTreeSet::new());
        }
        let earlier = self.count_requests(&query, now - step * SURVEY_BACK as u32).await?;
        recent.retain(|key, counted| earlier.get(key).is_some_and(|earlier| is_suspect(*earlier, *counted)));
        Ok(recent.into_keys().map(|[_, namespace, name]| (namespace, name)).collect())
    }

    async fn count_requests(
        &self,
        query: &str,
        at: Timestamp,
    ) -> Result<BTreeMap<[String; 3], Step>, MetricError> {
        let mut all = BTreeMap::<_, Step>::new();
        for sample in self.instant(query, at).await?.complete()? {
            let Some(has_failed) = is_failure(&sample.labels).filter(|_| sample.value.is_finite()) else {
                continue;
            };
            let key =
                [SOURCE, NAMESPACE, TAG].map(|label| sample.labels.get(label).cloned().unwrap_or_default());
            let counted = all.entry(key).or_default();
            counted.requests += sample.value;
            counted.failed += if has_failed { sample.value } else { 0.0 };
        }
        Ok(all)
    }
}
