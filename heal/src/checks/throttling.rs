//! Finds containers that are throttled at their CPU limit, for the rule `petrel/cpu-at-limit`.
//!
//! The alert `CPUThrottlingHigh` seldom arrives, because kube-prometheus-stack inhibits it.

use super::THROTTLING_SOURCE;
use crate::healer::Healer;
use crate::intake::own_alerts;
use crate::react::Owners;
use crate::rules::is_word;
use connect::metric::Sample;
use jiff::Timestamp;
use ledger::Result;
use model::WORKLOADS;
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject};
use model::pack::PREFIX;
use std::collections::{BTreeMap, BTreeSet};

pub const CPU_AT_LIMIT: &str = "CPUAtLimit";
const RULE: &str = "cpu-at-limit";
/// The share of its limit that a container must use for an alert to begin. [`QUERY`] has a lower
/// share, below which the alert ends.
const BEGINS_ABOVE: f64 = 0.8;
/// Maximum number of new alerts in one round, so that a first look causes no alert storm.
const MAX_NEW: usize = 3;

/// The share of its CPU limit that each container has used in 15 minutes, if it was throttled in a
/// quarter of its periods. The limit of a deleted pod has no series, so that pod does not count.
const QUERY: &str = r#"max by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{$labels container!=""}[15m]))
/ max by (namespace, pod, container) (kube_pod_container_resource_limits{$labels resource="cpu"}) > 0.7
and max by (namespace, pod, container) (rate(container_cpu_cfs_throttled_periods_total{$labels container!=""}[15m]))
/ max by (namespace, pod, container) (rate(container_cpu_cfs_periods_total{$labels container!=""}[15m])) > 0.25"#;

pub(super) async fn check(healer: &Healer, cluster: &str, now: Timestamp) -> Result<()> {
    let (ledger, source) = (&healer.ledger, format!("{THROTTLING_SOURCE}{cluster}"));
    let Some(mut samples) = measure(healer, cluster, now).await else { return Ok(()) };
    samples.sort_by(|one, other| other.value.total_cmp(&one.value));
    let active = ledger.signals().active_reports(cluster, &source, now).await?;
    let (owners, mut found, mut lasting) = (Owners::default(), Vec::<Event>::new(), BTreeSet::new());
    for sample in &samples {
        let Some(event) = event(cluster, &source, sample, now) else { continue };
        let event = Box::pin(owners.complete(healer, event)).await;
        let Some(workload) = &event.subject.workload else {
            // Petrel may have failed to read the pod, which is no recovery.
            let is_same = |old: &&Event| old.labels == event.labels;
            lasting.extend(active.iter().filter(is_same).map(|old| old.fingerprint));
            continue;
        };
        // The pods of a workload share an alert, because they share the limit.
        let labels = event.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let pairs = labels.chain([("kind", workload.kind.as_str()), ("name", workload.name.as_str())]);
        let fingerprint = Fingerprint::new(Origin::Event, CPU_AT_LIMIT, cluster, pairs);
        let is_new = lasting.insert(fingerprint) && active.iter().all(|old| old.fingerprint != fingerprint);
        let has_fix = WORKLOADS.contains(&workload.kind);
        if is_new && has_fix && sample.value > BEGINS_ABOVE && found.len() < MAX_NEW {
            found.push(Event { id: format!("{fingerprint}/{now}"), fingerprint, ..event });
        }
    }
    own_alerts::report(ledger, &source, &active, found, &lasting, now).await
}

/// Returns `None` without a complete answer. Finds nothing if no rule would act on it.
async fn measure(healer: &Healer, cluster: &str, now: Timestamp) -> Option<Vec<Sample>> {
    let (rules, here) = (healer.rules.current(), healer.clusters.get(cluster).ok()?);
    let has_rule = rules.by_title(RULE).is_some() || rules.by_title(&format!("{PREFIX}{RULE}")).is_some();
    let Some(prometheus) = here.prometheus().ok().filter(|_| has_rule) else { return Some(Vec::new()) };
    let answer = prometheus.instant(&prometheus.with_labels(QUERY), now).await;
    let answer =
        answer.inspect_err(|error| tracing::info!(%error, cluster, "cannot measure throttling")).ok()?;
    answer.warnings.is_empty().then_some(answer.data)
}

/// Returns the event about a container. The caller adds its workload, fingerprint and id.
fn event(cluster: &str, source: &str, sample: &Sample, now: Timestamp) -> Option<Event> {
    let label = |name: &str| sample.labels.get(name).filter(|value| is_word(value)).cloned();
    let (namespace, pod, container) = (label("namespace")?, label("pod")?, label("container")?);
    let percent = sample.value.min(1.0) * 100.0;
    let text = format!(
        "Container {container} is throttled, and has used {percent:.0} % of its CPU limit for 15 minutes."
    );
    Some(Event {
        id: String::new(),
        source: source.into(),
        origin: Origin::Event,
        name: CPU_AT_LIMIT.into(),
        severity: Severity::new(2)?,
        state: EventState::Firing,
        started: now,
        ended: None,
        subject: Subject {
            cluster: Some(cluster.into()),
            namespace: Some(namespace.clone()),
            pod: Some(pod),
            ..Subject::default()
        },
        labels: [("namespace".into(), namespace), ("container".into(), container)].into(),
        annotations: BTreeMap::new(),
        evidence: vec![Evidence { title: "summary".into(), text, link: false }],
        trace: None,
        fingerprint: Fingerprint::new(Origin::Event, CPU_AT_LIMIT, cluster, []),
    })
}
