//! Reads Kubernetes events about an object and the objects it owns.

use crate::views::{Listing, Pod, View, Workload};
use crate::{Cluster, ClusterError, ListMemory, PartialList, is_dns_subdomain};
use futures::future::{join, try_join};
use jiff::Timestamp;
use model::{ClusterEvent, Kind, ObjectRef};
use serde::Deserialize;
use serde_json::Value;
use std::collections::HashSet;
use text::mask::redact;

/// Maximum number of events that a function returns.
const MAX_EVENTS_RETURNED: usize = 30;
/// Maximum number of events to read. Petrel must read all of them, because they are not sorted.
const MAX_EVENTS_READ: u32 = 5_000;
/// Maximum length of names and messages of events in characters, according to Kubernetes.
const LONGEST_NAME: usize = 253;
const LONGEST_MESSAGE: usize = 1024;

#[derive(Default)]
pub struct FoundEvents {
    pub events: Vec<Value>,
    /// Lines for people that say which events are missing, and why.
    pub unknown: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EventOutline {
    involved_object: InvolvedObject,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct InvolvedObject {
    kind: String,
    name: String,
}

/// Returns the newest Kubernetes events, oldest first.
/// With a target, these are events about the object and its owned objects, otherwise all events.
pub async fn events_about(
    cluster: &Cluster,
    namespace: Option<&str>,
    target: Option<&ObjectRef>,
) -> Result<FoundEvents, ClusterError> {
    select(cluster, namespace, target, None).await
}

/// Returns the newest warnings about an object and the objects it owns, oldest first.
pub async fn warnings_about(cluster: &Cluster, target: &ObjectRef) -> Result<FoundEvents, ClusterError> {
    select(cluster, None, Some(target), Some("type=Warning")).await
}

async fn select(
    cluster: &Cluster,
    namespace: Option<&str>,
    target: Option<&ObjectRef>,
    fields: Option<&str>,
) -> Result<FoundEvents, ClusterError> {
    // Kubernetes stores events about cluster-scoped objects, such as nodes, in `default`.
    let namespace = match target {
        Some(target) => target.namespace.as_deref().or(Some("default")),
        None => namespace,
    };
    // A selector can name only one object, so the events of a workload need the whole namespace.
    let is_alone = |one: &&ObjectRef| {
        Kind::of_workload(&one.api_version, &one.kind).is_none() && is_dns_subdomain(&one.name)
    };
    let name = target.filter(is_alone).map(|one| format!("involvedObject.name={}", one.name));
    let fields = Vec::from_iter(fields.into_iter().chain(name.as_deref())).join(",");
    let fields = (!fields.is_empty()).then_some(fields.as_str());
    let mut unknown = Vec::new();
    let listing = Listing { fields, ..Listing::of(namespace).at_most(MAX_EVENTS_READ) };
    let listed = cluster.list_unparsed("v1", "Event", listing);
    let (listed, owned) = try_join(listed, Box::pin(owned(cluster, target, &mut unknown))).await?;
    if listed.count() >= MAX_EVENTS_READ as usize {
        unknown.push(format!("Petrel has read only {MAX_EVENTS_READ} events, so newer ones can be missing"));
    }
    let wanted: Option<HashSet<(&str, &str)>> = target.map(|target| {
        let owned = owned.iter().map(|(kind, name)| (*kind, name.as_str()));
        owned.chain([(target.kind.as_str(), target.name.as_str())]).collect()
    });
    let (mut events, memory) = (Vec::new(), ListMemory::default());
    for (place, EventOutline { involved_object: about }) in listed.parts() {
        if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(about.kind.as_str(), about.name.as_str()))) {
            events.push(cluster.keep(&memory, "Event", listed.object(place)?)?);
        }
    }
    events.sort_by_cached_key(|event| {
        event_time(event).as_str().and_then(|text| text.parse::<Timestamp>().ok())
    });
    let events = events.split_off(events.len().saturating_sub(MAX_EVENTS_RETURNED));
    Ok(FoundEvents { events, unknown })
}

/// Returns kind and name of the objects that a workload owns, including its pods.
/// If Kubernetes cannot create a pod, only the event of the pod's owner explains why.
/// Adds a line to `unknown` for each kind that Petrel may not list.
async fn owned(
    cluster: &Cluster,
    target: Option<&ObjectRef>,
    unknown: &mut Vec<String>,
) -> Result<Vec<(&'static str, String)>, ClusterError> {
    let Some(target) = target else { return Ok(Vec::new()) };
    let Some(kind) = Kind::of_workload(&target.api_version, &target.kind) else { return Ok(Vec::new()) };
    let workload = Workload::of(kind, &cluster.get(target).await?);
    let all = Listing::of(workload.namespace()).at_most(MAX_EVENTS_READ);
    let is_owned = |child: &Workload| {
        // The CronJob of a Job that somebody has started by hand need not be its controller.
        child.metadata.owner_references.iter().flatten().any(|owner| Some(&*owner.uid) == workload.uid())
    };
    let (mut children, mut pods) = (Vec::new(), Vec::new());
    if kind == Kind::CronJob {
        children = or_unknown(
            "Jobs and pods",
            cluster.views_where("batch/v1", "Job", all, is_owned).await,
            unknown,
        )?;
        let is_of_job = |pod: &Pod| children.iter().any(|job: &Workload| job.owns(pod));
        let listed =
            cluster.views_where("v1", "Pod", Listing { labels: Some("job-name"), ..all }, is_of_job).await;
        pods = or_unknown("pods", listed, unknown)?;
    } else if let Some(labels) = workload.selector.as_ref().map(ToString::to_string) {
        let listing = Listing { labels: Some(&labels), ..all };
        let sets = async {
            match kind.has_replica_sets() {
                true => cluster.views_where("apps/v1", Kind::ReplicaSet.name(), listing, is_owned).await,
                false => Ok(PartialList::default()),
            }
        };
        let (sets, listed) = join(sets, workload.pods(cluster)).await;
        children = or_unknown("ReplicaSets", sets, unknown)?;
        pods = or_unknown("pods", Ok(listed?), unknown)?;
    }
    let children = children.iter().map(|child| (child.kind.name(), child.name().into()));
    Ok(children.chain(pods.iter().map(|pod| ("Pod", pod.name().into()))).collect())
}

/// Returns the listed objects. Adds a line to `unknown` if some are missing.
fn or_unknown<T>(
    what: &str,
    listed: Result<PartialList<T>, ClusterError>,
    unknown: &mut Vec<String>,
) -> Result<Vec<T>, ClusterError> {
    let list = match listed {
        Err(ClusterError::Forbidden { message }) => PartialList { items: Vec::new(), unknown: Some(message) },
        listed => listed?,
    };
    unknown.extend(list.unknown.map(|why| format!("the events of its {what} are unknown: {why}")));
    Ok(list.items)
}

/// Converts a Kubernetes `Event` object, and hides secrets in its message.
pub fn cluster_event(cluster: &str, event: &Value, now: Timestamp) -> ClusterEvent {
    let about = &event["involvedObject"];
    let time = |value: &Value| value.as_str().and_then(|text| text.parse::<Timestamp>().ok());
    let short = |text: &str, longest: usize| text.chars().take(longest).collect::<String>();
    let name = |value: &Value| short(value.as_str().unwrap_or_default(), LONGEST_NAME);
    let message = redact(event["message"].as_str().unwrap_or_default().trim()).replace('\n', " ");
    let last = time(event_time(event)).unwrap_or(now);
    ClusterEvent {
        cluster: cluster.into(),
        namespace: name(&about["namespace"]),
        kind: name(&about["kind"]),
        name: name(&about["name"]),
        reason: short(&redact(event["reason"].as_str().unwrap_or_default()), LONGEST_NAME),
        message: short(&message, LONGEST_MESSAGE),
        warning: event["type"] == "Warning",
        times: event_times(event),
        first: time(&event["firstTimestamp"]).unwrap_or(last),
        last,
    }
}

/// Returns how often a Kubernetes event happened.
pub fn event_times(event: &Value) -> i32 {
    let times = event["series"]["count"].as_i64().or(event["count"].as_i64()).unwrap_or(1);
    i32::try_from(times).unwrap_or(i32::MAX).max(1)
}

/// Returns when the event last happened. The field depends on the client that wrote the event.
pub fn event_time(event: &Value) -> &Value {
    [
        &event["series"]["lastObservedTime"],
        &event["lastTimestamp"],
        &event["eventTime"],
        &event["metadata"]["creationTimestamp"],
    ]
    .into_iter()
    .find(|time| time.is_string())
    .unwrap_or(&Value::Null)
}
