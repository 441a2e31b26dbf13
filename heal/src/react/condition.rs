//! Evaluates the conditions of rules with data from clusters, logs, metrics and commands. If data
//! is missing, the condition is unknown, and a person must approve the requests of the rule.

use crate::healer::Healer;
use crate::rules::{ConditionResult, Observation, Truth, fill_query, object_of};
use crate::turns::Work;
use actions::health::latest_watch;
use actions::script;
use cluster::lines::MatchCount;
use cluster::readiness::{Readiness, health};
use cluster::{Cluster, Clusters, lines, owner};
use connect::metric::{Measurement, Range, Reading};
use jiff::Timestamp;
use language::ast::{Pod, PodSelection, Probe, SubjectKind, Term};
use language::pattern;
use ledger::Result;
use model::Target;
use model::event::{Event, Subject};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const LOG_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for a command. It includes the time that the command waits to be started.
const EXEC_TIMEOUT: Duration = Duration::from_secs(20);

/// `promql(…) > … for 2m` reads this number of samples,
/// unless they would be closer together than `MIN_STEP`.
const SAMPLES: u32 = 20;
const MIN_STEP: Duration = Duration::from_secs(5);

/// Evaluates a condition for the object that an event is about.
pub async fn answer(healer: &Healer, condition: &Term, event: &Event) -> ConditionResult {
    let Some(probe) = condition.probe() else {
        return ConditionResult { outcome: Truth::Unknown, why: "the condition measures nothing".into() };
    };
    let timeout = match probe {
        Probe::Exec { .. } => EXEC_TIMEOUT,
        Probe::Log { .. } => LOG_TIMEOUT,
        Probe::Promql { .. } | Probe::Status { .. } => TIMEOUT,
    };
    // The future of a command is large, and several copies of it could overflow the stack.
    let found = tokio::time::timeout(timeout, Box::pin(find(healer, probe, event))).await;
    let late = || Observation::Nothing(format!("no answer within {} s", timeout.as_secs()));
    found.unwrap_or_else(|_| late()).judge(condition)
}

async fn find(healer: &Healer, probe: &Probe, event: &Event) -> Observation {
    match probe {
        Probe::Promql { query, lasting } => {
            let lasting = lasting.as_ref().map(|length| length.value);
            promql(&healer.clusters, &query.value, lasting, event, healer.now()).await
        }
        Probe::Exec { pod, command, .. } => match exec(healer, pod.as_ref(), &command.value, event).await {
            Ok(output) => Observation::Output(output),
            Err(why) => Observation::Nothing(why),
        },
        Probe::Log { pattern, within } => match log(healer, &pattern.value, within.value, event).await {
            Ok(MatchCount { lines, whole: true }) => Observation::Count(lines),
            Ok(MatchCount { lines, whole: false }) => Observation::AtLeast(lines),
            Err(why) => Observation::Nothing(why),
        },
        Probe::Status { subject, name } => status(healer, subject.value, &name.value, event).await,
    }
}

/// Runs a command and returns its output. The command runs in the rule's pod, or else on the
/// event's node. Without either, it runs in the sandbox.
///
/// An unreachable node is an error, because in the sandbox `df` would check the wrong disk.
async fn exec(healer: &Healer, pod: Option<&Pod>, line: &str, event: &Event) -> Result<String, String> {
    let actor = super::audit::actor(&event.name);
    let about = &event.subject;
    let is_in_cluster = pod.is_some() || about.node.is_some();
    let cluster = is_in_cluster.then(|| cluster(&healer.clusters, event)).transpose()?;
    let work = Work::Script(cluster.as_ref().map(|cluster| cluster.name().into()));
    let _turn = healer.turns.of(work).acquire_owned().await.map_err(|error| error.to_string())?;
    let (pod, cluster) = match (cluster, pod, &about.node) {
        (Some(cluster), Some(pod), _) => (pod, cluster),
        (Some(cluster), None, Some(node)) => {
            let printed = script::run_on_host(&healer.ledger, &cluster, node, &actor, line).await;
            return printed.map_err(|error| error.to_string());
        }
        _ => {
            let printed =
                Box::pin(script::run_in_sandbox(&healer.ledger, &healer.sandbox, &actor, line)).await;
            return printed.map_err(|error| error.to_string());
        }
    };
    let namespace = about.namespace.as_deref().ok_or("the event names no namespace")?;
    let name = match &pod.which.value {
        PodSelection::Name(name) => name.clone(),
        PodSelection::Subject(SubjectKind::Pod) => about.pod.clone().ok_or("the event names no pod")?,
        PodSelection::Subject(SubjectKind::Workload) => {
            let workload = about.workload.as_ref().ok_or("the event names no workload")?;
            let found = owner::running_pod(&cluster, Some(namespace), &workload.kind, &workload.name).await;
            let found = found.map_err(|error| error.to_string())?;
            found.ok_or_else(|| format!("{} {} has no running pod", workload.kind, workload.name))?
        }
        PodSelection::Subject(other @ (SubjectKind::Node | SubjectKind::Claim)) => {
            return Err(format!("a {} is not a pod; leave out `in pod(…)`", other.word()));
        }
    };
    let container = pod.container.as_ref().map(|container| container.value.as_str());
    let place = script::ExecTarget { cluster: &cluster, namespace, pod: &name, container };
    script::run_in_pod(&healer.ledger, place, &actor, line).await.map_err(|error| error.to_string())
}

/// Counts the matching log lines of the event's workload.
/// If the event names no workload, counts those of its pod.
async fn log(healer: &Healer, pattern: &str, within: Duration, event: &Event) -> Result<MatchCount, String> {
    let pattern = pattern::search(pattern)?;
    let cluster = cluster(&healer.clusters, event)?;
    let about = &event.subject;
    let namespace = about.namespace.as_deref().ok_or("the event names no namespace")?;
    let (kind, name) = match (&about.workload, &about.pod) {
        (Some(workload), _) => (workload.kind.as_str(), workload.name.as_str()),
        (None, Some(pod)) => ("Pod", pod.as_str()),
        (None, None) => return Err("the event names no workload and no pod".into()),
    };
    let found = lines::matching(&cluster, namespace, kind, name, within, &pattern).await;
    found.map_err(|error| error.to_string())
}

/// Runs a PromQL query. Returns one sample or, with `lasting`,
/// all samples of the period that ends at `now`. A partial result counts as missing data.
pub async fn promql(
    clusters: &Clusters,
    query: &str,
    lasting: Option<Duration>,
    event: &Event,
    now: Timestamp,
) -> Observation {
    let samples = async {
        let cluster = cluster(clusters, event)?;
        let prometheus = cluster.prometheus().map_err(|error| error.to_string())?;
        let query = &prometheus.with_labels(&fill_query(query, event)?);
        let (samples, warnings) = match lasting {
            None => {
                let Measurement { data, warnings } =
                    prometheus.value(query, now).await.map_err(|error| error.to_string())?;
                let samples = match data {
                    Reading::Value(value) => vec![value],
                    Reading::NotANumber => vec![f64::NAN],
                    Reading::Missing => Vec::new(),
                };
                (samples, warnings)
            }
            Some(length) => {
                let range = Range::before(now, length, (length / SAMPLES).max(MIN_STEP));
                let Measurement { data, warnings } =
                    prometheus.line(query, range).await.map_err(|error| error.to_string())?;
                let wanted = (range.end() - range.start()) / range.step().max(1) + 1;
                if !data.is_empty() && (data.len() as i64) < wanted {
                    return Err(format!("Prometheus returned only {} of {wanted} samples", data.len()));
                }
                (data.into_iter().map(|(_, value)| value).collect(), warnings)
            }
        };
        match warnings.first() {
            Some(warning) => Err(format!("Prometheus returned a partial result: {warning}")),
            None => Ok(samples),
        }
    };
    samples.await.map_or_else(Observation::Nothing, Observation::Samples)
}

async fn status(healer: &Healer, subject: SubjectKind, name: &str, event: &Event) -> Observation {
    let about = &event.subject;
    let Some((kind, object)) = object_of(event, subject) else {
        return Observation::Nothing(format!("the event names no {}", subject.word()));
    };
    let cluster = match cluster(&healer.clusters, event) {
        Ok(cluster) => cluster,
        Err(why) => return Observation::Nothing(why),
    };
    match owner::status(&cluster, about.namespace.as_deref(), kind, object, name).await {
        Ok(Some(status)) => Observation::Status(status),
        Ok(None) => Observation::Nothing(format!("{kind} {object} has no condition {name}")),
        Err(error) => Observation::Nothing(error.to_string()),
    }
}

fn cluster(clusters: &Clusters, event: &Event) -> Result<Cluster, String> {
    let name = event.subject.cluster.as_deref().ok_or("the event names no cluster")?;
    clusters.get(name).map_err(|error| error.to_string())
}

/// Checks whether the event's workload is completely rolled out and healthy, for `rollout healthy`.
/// A service that Petrel has seen get worse must also have recovered. `began` is the start of the rule.
pub async fn rollout(healer: &Healer, event: &Event, began: Timestamp) -> ConditionResult {
    let Some(workload) = &event.subject.workload else {
        return ConditionResult { outcome: Truth::Unknown, why: "the event names no workload".into() };
    };
    let Subject { cluster: place, namespace, .. } = &event.subject;
    let target = Target::new(
        place.as_deref().unwrap_or_default(),
        namespace.as_deref(),
        &workload.kind,
        &workload.name,
    );
    match latest_watch(&healer.ledger, &target).await.map(|watch| watch?.progress.alarm) {
        Ok(Some(alarm)) => {
            return ConditionResult { outcome: Truth::No, why: format!("still worse: {}", alarm.found) };
        }
        Ok(None) => {}
        Err(error) => return ConditionResult { outcome: Truth::Unknown, why: error.to_string() },
    }
    let looked = match cluster(&healer.clusters, event) {
        Ok(cluster) => {
            let namespace = event.subject.namespace.as_deref();
            let look = health(&cluster, namespace, &workload.kind, &workload.name, began);
            tokio::time::timeout(TIMEOUT, look).await.map_err(|_| "no answer in time".into())
        }
        Err(why) => Err(why),
    };
    let (outcome, why) = match looked {
        Ok(Readiness::Current) => (Truth::Yes, String::new()),
        Ok(Readiness::InProgress(why) | Readiness::Failed(why)) => (Truth::No, why.to_string()),
        Ok(Readiness::Unknown(why) | Readiness::Gone(why)) => (Truth::Unknown, why.to_string()),
        Err(why) => (Truth::Unknown, why),
    };
    ConditionResult { outcome, why }
}

/// Returns the number of replicas of the event's workload, or `None` if it cannot be read.
pub async fn replicas(healer: &Healer, event: &Event) -> Option<u32> {
    let workload = event.subject.workload.as_ref()?;
    let cluster = cluster(&healer.clusters, event).ok()?;
    let namespace = event.subject.namespace.as_deref();
    let asked = owner::replicas(&cluster, namespace, &workload.kind, &workload.name);
    tokio::time::timeout(TIMEOUT, asked).await.ok()?.ok()?
}
