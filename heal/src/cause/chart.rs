//! Reads the last hour of the signal that is wrong, for the chart of an incident.

use crate::rules::CLAIM;
use crate::why::signals::of_traffic;
use cluster::owner;
use connect::metric::{MetricScope, Prometheus, Range, Traffic};
use diagnosis::Measure;
use forecast::verdict::Step;
use jiff::Timestamp;
use model::event::Event;
use model::incident::{Harm, MetricEvidence};
use std::time::Duration;

pub const PERIOD: Duration = Duration::from_secs(3600);
const STEP: Duration = Duration::from_secs(60);
/// Petrel draws no chart if the metric has fewer values than this.
const MIN_POINTS: usize = 5;
/// The usual alerts fire after at most this many steps of a problem.
const PROBLEM_STEPS: usize = 20;
const RECENT_STEPS: usize = 5;
/// Fewer failed requests than this share explain no alert.
const FEW_ERRORS: f64 = 0.01;
/// A latency that has grown by less than this factor explains no alert.
const SLOWER: f64 = 1.2;
const CLAIM_FULL: &str = r#"100 * max(1 - kubelet_volume_stats_available_bytes{$labels namespace="$namespace",persistentvolumeclaim="$name"} / kubelet_volume_stats_capacity_bytes{$labels namespace="$namespace",persistentvolumeclaim="$name"})"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plotted {
    Throttling,
    Replicas,
    Memory,
    Restarts,
    Errors,
    Latency,
    ReadyPods,
    Requests,
    Cpu,
}

/// Returns the signal that shows the harm, else the first unusual one. Only a mere warning gets the
/// CPU usage. An outage has no chart while Prometheus does not show it.
fn choose(alert: &str, harm: Option<Harm>, steps: &[Step], lacks_pods: bool) -> Option<Plotted> {
    let (normal, problem) = steps.split_at(steps.len().saturating_sub(PROBLEM_STEPS));
    let recent = problem[problem.len().saturating_sub(RECENT_STEPS)..].to_vec();
    let has_errors = recent.iter().any(|step| step.failed > FEW_ERRORS * step.requests);
    let is_timed = recent.iter().any(|step| step.timed > 0.0);
    let signals = of_traffic(&Traffic { normal: normal.to_vec(), recent, ..Traffic::default() });
    Some(match (harm, signals.risen()) {
        (None, _) if ["CPUThrottlingHigh", crate::checks::CPU_AT_LIMIT].contains(&alert) => {
            Plotted::Throttling
        }
        (None, _) if alert == "KubeHpaMaxedOut" => Plotted::Replicas,
        _ if harm == Some(Harm::OutOfMemory) || problem.iter().any(|step| step.oom_kills > 0.0) => {
            Plotted::Memory
        }
        (Some(Harm::Errors), _) if has_errors => Plotted::Errors,
        (Some(Harm::NoRequests), _) => Plotted::Requests,
        _ if problem.iter().any(|step| step.restarts > 0.0) => Plotted::Restarts,
        (_, Some(Measure::Errors)) => Plotted::Errors,
        (_, Some(Measure::Latency)) => Plotted::Latency,
        _ if lacks_pods => Plotted::ReadyPods,
        _ if signals.load().is_some() => Plotted::Requests,
        (Some(Harm::Worse | Harm::BudgetBurn), _) if has_errors => Plotted::Errors,
        (Some(Harm::Latency), _) if is_timed => Plotted::Latency,
        (Some(Harm::Worse), _) if has_slowed(steps) => Plotted::Latency,
        (Some(_), _) => return None,
        (None, _) => Plotted::Cpu,
    })
}

/// Whether one of the recent steps is clearly slower than the steps before it.
fn has_slowed(steps: &[Step]) -> bool {
    let mean = |steps: &[Step]| {
        steps.iter().map(|step| step.seconds).sum::<f64>() / steps.iter().map(|step| step.timed).sum::<f64>()
    };
    let mut recent = steps.len().saturating_sub(RECENT_STEPS)..steps.len();
    recent.any(|at| mean(&steps[at..=at]) > SLOWER * mean(&steps[..at]))
}

/// Returns the chart for an event about a workload or a volume claim. `harm` is that of its incident.
pub async fn of_event(
    prometheus: &Prometheus,
    event: &Event,
    harm: Option<Harm>,
    now: Timestamp,
) -> Option<MetricEvidence> {
    let namespace = event.subject.namespace.as_deref()?;
    if let Some(claim) = event.subject.object.as_ref().filter(|object| object.kind == CLAIM) {
        let query =
            prometheus.query(CLAIM_FULL, MetricScope { kind: CLAIM, namespace, name: &claim.name }, STEP);
        return of_query(prometheus, format!("Volume claim {}: % full", claim.name), &query, now).await;
    }
    let workload = event.subject.workload.as_ref()?;
    let object = owner::object(Some(namespace), &workload.kind, &workload.name)?;
    let scope = MetricScope { kind: &workload.kind, namespace, name: &workload.name };
    let usual = |name: &str| prometheus.metric(name, scope, STEP).ok().map(|metric| metric.promql);
    let missing_pods = async {
        let query = format!("({}) - ({})", usual("replicas")?, usual("ready")?);
        prometheus.value(&query, now).await.ok()?.data.value()
    };
    let range = Range::before(now, PERIOD, STEP);
    let (steps, missing_pods) =
        tokio::join!(Box::pin(prometheus.activity(&object, range, now)), Box::pin(missing_pods));
    let steps = steps.unwrap_or_default();
    let title = |what: &str| format!("{} {}: {what}", workload.kind, workload.name);
    let of_steps = |what: &str, value: fn(&Step) -> f64| {
        let ends = (range.start()..).step_by(STEP.as_secs() as usize);
        chart(title(what), ends.zip(steps.iter().map(value)).collect())
    };
    let (what, query) = match choose(&event.name, harm, &steps, missing_pods.is_some_and(|pods| pods > 0.0))?
    {
        Plotted::Restarts => return of_steps("restarts per minute", |step| step.restarts),
        Plotted::Errors => {
            return of_steps("% of requests that fail", |step| 100.0 * step.failed / step.requests);
        }
        Plotted::Latency => {
            return of_steps("milliseconds per request", |step| 1000.0 * step.seconds / step.timed);
        }
        Plotted::Requests => return of_steps("requests per minute", |step| step.requests),
        Plotted::Throttling => {
            ("% of the time throttled", format!("100 * {}", prometheus.throttling_query(&object)))
        }
        Plotted::Replicas => ("replicas", usual("replicas")?),
        Plotted::Memory => ("bytes of memory in use", usual("memory")?),
        Plotted::ReadyPods => ("ready pods", usual("ready")?),
        Plotted::Cpu => ("CPU cores in use", usual("cpu")?),
    };
    of_query(prometheus, title(what), &query, now).await
}

pub async fn of_query(
    prometheus: &Prometheus,
    title: String,
    query: &str,
    now: Timestamp,
) -> Option<MetricEvidence> {
    chart(title, prometheus.line(query, Range::before(now, PERIOD, STEP)).await.ok()?.data)
}

fn chart(title: String, points: Vec<(i64, f64)>) -> Option<MetricEvidence> {
    let points: Vec<_> =
        points.into_iter().map(|(at, value)| (at, value.is_finite().then_some(value))).collect();
    (points.len() >= MIN_POINTS).then_some(MetricEvidence { title, points, bound: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_shows_the_signal_that_has_changed() {
        let calm = Step { requests: 100.0, failed: 2.0, timed: 100.0, seconds: 10.0, ..Step::default() };
        for (alert, problem, lacks_pods, expected) in [
            ("Sick", Step { failed: 30.0, seconds: 90.0, ..calm }, true, Plotted::Errors),
            ("Sick", Step { seconds: 90.0, ..calm }, false, Plotted::Latency),
            ("Sick", Step { restarts: 1.0, failed: 30.0, ..calm }, true, Plotted::Restarts),
            ("Sick", Step { restarts: 1.0, oom_kills: 1.0, ..calm }, true, Plotted::Memory),
            ("Sick", Step { requests: 300.0, ..calm }, false, Plotted::Requests),
            ("Sick", calm, true, Plotted::ReadyPods),
            ("Sick", calm, false, Plotted::Cpu),
            ("KubePodCrashLooping", Step { restarts: 1.0, ..calm }, true, Plotted::Restarts),
            ("CPUThrottlingHigh", Step { seconds: 90.0, ..calm }, false, Plotted::Throttling),
        ] {
            let steps = [vec![calm; 50], vec![problem; 11]].concat();
            assert_eq!(choose(alert, Harm::of(alert), &steps, lacks_pods), Some(expected), "{problem:?}");
        }
        assert_eq!(choose("Sick", None, &[], false), Some(Plotted::Cpu));
    }

    #[test]
    fn a_young_outage_gets_its_own_signal_or_no_chart() {
        let calm = Step { requests: 100.0, timed: 100.0, seconds: 10.0, ..Step::default() };
        for (alert, last, expected) in [
            ("FailingRequests", Step { failed: 35.0, ..calm }, Some(Plotted::Errors)),
            ("WorseAfterChange", Step { failed: 35.0, ..calm }, Some(Plotted::Errors)),
            ("WorseAfterChange", Step { seconds: 90.0, ..calm }, Some(Plotted::Latency)),
            ("WorseAfterChange", calm, None),
            ("FailingRequests", calm, None),
            ("CrashLoopBackOff", calm, None),
        ] {
            let steps = [vec![calm; 60], vec![last]].concat();
            assert_eq!(choose(alert, Harm::of(alert), &steps, false), expected, "{alert}");
        }
    }
}
