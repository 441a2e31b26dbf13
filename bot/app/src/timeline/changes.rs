//! The changes in a timeline: requests, changes by other tools, and changes of nodes.

use super::{
    events::{event_lines, important_events},
    line::{MAX_ROWS_PER_SOURCE, TimelineLine},
    subject::{TimelineObject, TimelineSubject},
};
use crate::access::guard::Guard;
use crate::address;
use crate::cards::{ListedRequest, draw};
use crate::shown::Shown;
use actions::policy::Access;
use jiff::Timestamp;
use ledger::{InventoryFilter, Ledger, LedgerError, RequestFilter, VersionFilter};
use model::{
    ChangedField, ClusterEvent, EventSearch, FieldDifference, Kind, ObjectVersion, Request, RequestState,
    Target,
};
use std::collections::BTreeSet;

/// Maximum number of a workload's nodes whose changes the timeline contains.
const MAX_NODES: usize = 10;
/// The namespace under which Petrel stores the events of objects without one, such as nodes.
const NO_NAMESPACE: &str = "";
/// The states of requests that have changed something, or may still do so.
pub(super) const SHOWN_STATES: &[RequestState] = &[
    RequestState::Awaiting,
    RequestState::Approved,
    RequestState::Running,
    RequestState::Verifying,
    RequestState::Succeeded,
    RequestState::Unverified,
    RequestState::Failed,
    RequestState::RolledBack,
    RequestState::Unknown,
];

/// Returns requests, configuration changes by other tools, and events of nodes. Includes the
/// subject's ConfigMaps and nodes only if `with_dependencies` is true.
pub(super) async fn read_changes(
    ledger: &Ledger,
    subject: &TimelineSubject,
    with_dependencies: bool,
    since: Timestamp,
    now: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let dependencies = match with_dependencies {
        true => read_dependencies(ledger, subject, since).await?,
        false => Dependencies::default(),
    };
    let versions = read_versions(ledger, subject, &dependencies.config_maps, since).await?;
    let requests = read_requests(ledger, subject, &dependencies, &versions, since).await?;
    let requests = ListedRequest::read_all(ledger, requests, now).await?;
    let mut found = change_lines(subject, &requests, &versions);
    if !dependencies.nodes.is_empty() {
        found.extend(event_lines(read_node_events(ledger, subject, &dependencies.nodes, since).await?));
    }
    found.retain(|line| line.at >= since);
    Ok(found)
}

async fn read_node_events(
    ledger: &Ledger,
    subject: &TimelineSubject,
    nodes: &BTreeSet<String>,
    since: Timestamp,
) -> Result<Vec<ClusterEvent>, LedgerError> {
    let all = important_events(subject, Some(NO_NAMESPACE), since);
    let mut events = ledger.inventory().cluster_events(&all).await?;
    // The events of other nodes have filled the answer, so ask for each node.
    if events.len() >= MAX_ROWS_PER_SOURCE as usize {
        events.clear();
        for node in nodes {
            let own = EventSearch { object: Some(("Node".into(), node.clone())), ..all.clone() };
            events.extend(ledger.inventory().cluster_events(&own).await?);
        }
    }
    events.retain(|event| event.kind == Kind::Node && nodes.contains(&event.name));
    Ok(events)
}

/// The ConfigMaps and nodes that a workload depends on.
#[derive(Default)]
struct Dependencies {
    config_maps: Vec<String>,
    /// The nodes on which the workload's pods run or ran.
    nodes: BTreeSet<String>,
}

async fn read_dependencies(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Dependencies, LedgerError> {
    let Some(TimelineObject { kind, name }) = &subject.object else { return Ok(Dependencies::default()) };
    if kind == "Node" {
        return Ok(Dependencies { nodes: [name.clone()].into(), ..Dependencies::default() });
    }
    let all = InventoryFilter {
        clusters: vec![subject.cluster.clone()],
        namespace: subject.namespace.clone(),
        gone_since: Some(since),
        limit: MAX_ROWS_PER_SOURCE,
        ..InventoryFilter::default()
    };
    let own = InventoryFilter { kinds: vec![kind.clone()], name: Some(name.clone()), ..all.clone() };
    let pods =
        InventoryFilter { kinds: vec!["Pod".into()], owner: Some(format!("{kind}/{name}")), ..all.clone() };
    let (own, pods) = futures::try_join!(ledger.inventory().list(&own), ledger.inventory().list(&pods))?;
    let nodes: BTreeSet<String> = pods.into_iter().filter_map(|pod| pod.details.node).collect();
    Ok(Dependencies {
        config_maps: own.into_iter().flat_map(|object| object.details.config_maps).collect(),
        nodes: nodes.into_iter().take(MAX_NODES).collect(),
    })
}

/// Returns the versions of the subject and its ConfigMaps.
async fn read_versions(
    ledger: &Ledger,
    subject: &TimelineSubject,
    config_maps: &[String],
    since: Timestamp,
) -> Result<Vec<ObjectVersion>, LedgerError> {
    let all = VersionFilter {
        cluster: subject.cluster.clone(),
        namespace: subject.namespace.clone(),
        since: Some(since),
        limit: MAX_ROWS_PER_SOURCE,
        ..VersionFilter::default()
    };
    let Some(TimelineObject { name, .. }) = &subject.object else {
        return ledger.inventory().versions(&all).await;
    };
    let mut versions = Vec::new();
    if subject.namespace.is_some() {
        // Search by name only, to include an autoscaler or service with the workload's name.
        let names: BTreeSet<&String> = config_maps.iter().chain([name]).collect();
        for name in names {
            let filter = VersionFilter { name: Some(name.clone()), ..all.clone() };
            versions.extend(ledger.inventory().versions(&filter).await?);
        }
    }
    Ok(versions)
}

/// Returns the requests for the subject and its dependencies, and those that made `versions`.
async fn read_requests(
    ledger: &Ledger,
    subject: &TimelineSubject,
    dependencies: &Dependencies,
    versions: &[ObjectVersion],
    since: Timestamp,
) -> Result<Vec<Request>, LedgerError> {
    let mut targets = Vec::new();
    if let Some(TimelineObject { kind, name }) = &subject.object {
        targets.push(subject.target(kind, name).key());
        targets.extend(dependencies.config_maps.iter().map(|name| subject.target("ConfigMap", name).key()));
        targets.extend(dependencies.nodes.iter().map(|name| subject.target("Node", name).key()));
    }
    let mut also: Vec<_> = versions.iter().filter_map(|version| version.request).collect();
    if !dependencies.nodes.is_empty() {
        also.extend(ledger.requests().for_several_nodes(&subject.cluster, &targets, since).await?);
    }
    let filter = RequestFilter {
        states: SHOWN_STATES.to_vec(),
        cluster: Some(subject.cluster.clone()),
        // The targets of a workload include its nodes, which have no namespace.
        namespace: subject.namespace.clone().filter(|_| subject.object.is_none()),
        targets,
        also,
        limit: MAX_ROWS_PER_SOURCE,
        ..RequestFilter::default()
    };
    ledger.requests().list(&filter).await
}

/// Returns one line for each request, and one for each change that belongs to none of them.
fn change_lines(
    subject: &TimelineSubject,
    requests: &[ListedRequest],
    versions: &[ObjectVersion],
) -> Vec<TimelineLine> {
    let is_release = |version: &ObjectVersion| {
        let is_of_pods =
            |change: &FieldDifference| matches!(change.field, ChangedField::Image | ChangedField::Other);
        subject.is_object(&version.kind, &version.name) && version.changes.iter().any(is_of_pods)
    };
    let mut found = Vec::new();
    for listed in requests {
        let request = &listed.request;
        let mut own = versions.iter().filter(|version| version.request == Some(request.id)).peekable();
        // Use the time of the object's version, which is the exact time of the change.
        let started = request.ask.not_before.unwrap_or(request.created_at);
        let line = request_line(listed, own.peek().map_or(started, |version| version.at));
        found.push(TimelineLine { is_release: own.any(is_release), ..line });
    }
    for version in versions {
        let is_known = requests.iter().any(|one| version.request == Some(one.request.id));
        if !is_known && !version.changes.is_empty() {
            found.push(TimelineLine { is_release: is_release(version), ..version_line(subject, version) });
        }
    }
    found
}

fn request_line(listed: &ListedRequest, at: Timestamp) -> TimelineLine {
    let (request, status) = (&listed.request, draw::lower(&listed.status));
    let person = request.ask.person.to_string();
    let is_pending = matches!(request.state, RequestState::Awaiting | RequestState::Approved);
    let is_running = matches!(request.state, RequestState::Running | RequestState::Verifying);
    // Say "requested by", because a bare name after "needs 1 approval" would look like the
    // approver.
    let (state, by) =
        if is_pending { (format!("{status}, requested by {person}"), None) } else { (status, Some(person)) };
    TimelineLine {
        tone: draw::request_tone(request),
        by,
        link: Some(format!("/requests/{}", request.id)),
        request: Some(request.id),
        is_pending,
        without_progress: is_running.then(|| draw::title(request)),
        ..TimelineLine::new(at, format!("{}: {state}", draw::title(request)), Guard::request(request))
    }
}

/// Returns the line for a change that belongs to none of the timeline's requests.
fn version_line(subject: &TimelineSubject, version: &ObjectVersion) -> TimelineLine {
    let namespace = Some(version.namespace.clone());
    let target = Target { namespace, ..subject.target(&version.kind, &version.name) };
    let changes = join_changes(&version.changes);
    let is_subject = subject.is_object(&target.kind, &target.name);
    let named = |changes: &str| format!("{} {}: {changes}", target.kind, target.name);
    let (text, in_room) = if is_subject { changes } else { changes.map(named) }.into_parts();
    TimelineLine {
        in_room,
        by: Some(version.manager.clone()).filter(|manager| !manager.is_empty()),
        link: address::target(&target).filter(|_| !is_subject),
        object: Some(target.clone()),
        ..TimelineLine::new(version.at, text, Access::describe(&target).into())
    }
}

/// Joins descriptions of changes into one line. Mentions changed annotations only if nothing else
/// has changed.
fn join_changes(changes: &[FieldDifference]) -> Shown {
    let only_annotations = changes.iter().all(|change| change.field == ChangedField::Annotation);
    let shown = changes.iter().filter(|change| only_annotations || change.field != ChangedField::Annotation);
    Shown::join(shown.map(Shown::difference), ", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::Tone;
    use ledger::RequestView;
    use model::examples;

    fn line_of(request: Request) -> TimelineLine {
        let view = RequestView::of(request);
        request_line(&ListedRequest::of(&view, examples::NOW), examples::NOW)
    }

    #[test]
    fn a_line_shows_break_glass_and_a_planned_start() {
        let mut request = examples::request("checkout", examples::allow());
        request.ask.not_before = Some(examples::at(600));
        assert!(line_of(request.clone()).text.ends_with(": scheduled, requested by ann"));
        request.ask.break_glass = true;
        assert!(line_of(request).text.starts_with("Break-glass: "));
    }

    #[test]
    fn a_waiting_request_names_its_requester_as_such() {
        let request = examples::request("checkout", examples::needs(1));
        let TimelineLine { text, by, .. } = line_of(request);
        assert!(text.ends_with(": needs 1 approval, requested by ann") && by.is_none(), "{text}, {by:?}");
    }

    #[test]
    fn a_request_has_the_same_colour_as_in_lists() {
        let mut request = examples::request("checkout", examples::needs(1));
        request.state = RequestState::Unknown;
        assert_eq!(line_of(request).tone, Tone::Urgent);
    }

    #[test]
    fn annotations_are_named_only_if_nothing_else_has_changed() {
        let changes = [(ChangedField::Image, "image of web: 1 → 2"), (ChangedField::Annotation, "a: b → c")]
            .map(|(field, text)| FieldDifference { field, text: text.into() });
        assert_eq!(join_changes(&changes).into_parts().0, changes[0].text);
        assert_eq!(join_changes(&changes[1..]).into_parts().0, changes[1].text);
    }
}
