//! The timeline of a workload, node, namespace or cluster: all changes, incidents, and important
//! Kubernetes events.

use crate::{
    access::guard::{self, Guard},
    app::App,
    cards::{ListedRequest, Tone, draw},
    interfaces::console::address,
};
use actions::{
    policy::{Access, Principal, Scope},
    shorten::cut,
};
use heal::{
    incident::{Group, Incident},
    intake::messages::{LogMessage, Messages, place_of},
};
use jiff::{SignedDuration, Timestamp};
use ledger::{
    ChangedField, ClusterEvent, EventSearch, FieldDifference, IncidentFilter, InventoryFilter, Ledger,
    LedgerError, ObjectVersion, Request, RequestFilter, RequestId, RequestState, Target, VersionFilter,
    event::Workload, family,
};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of lines in a timeline.
const MAX_LINES: usize = 50;
/// Maximum number of rows that Petrel reads from each source.
const MAX_ROWS_PER_SOURCE: u32 = 200;
/// Maximum number of a workload's nodes whose changes the timeline contains.
const MAX_NODES: usize = 10;
/// How far before an incident's start its card looks for changes.
const CARD_LOOKBACK: SignedDuration = SignedDuration::from_hours(1);
/// Maximum number of new log messages in a timeline. A new release can write many of them.
const MAX_MESSAGES: usize = 10;
/// An incident's card shows at most this many changes from before the incident, and as many since.
const MAX_ON_CARD: usize = 3;
/// Maximum number of requests that Petrel searches for the manual fixes of an incident.
const MAX_MANUAL_FIXES: u32 = 20;
/// Maximum length of an event's message in characters.
const MAX_MESSAGE_CHARS: usize = 160;
/// The name of the query that reads logs, as the policy knows it.
const LOGS_QUERY: &str = "logs";
/// The namespace under which Petrel stores the events of objects without one, such as nodes.
const NO_NAMESPACE: &str = "";
/// The states of requests that have changed something, or may still do so.
const SHOWN_STATES: &[RequestState] = &[
    RequestState::Awaiting,
    RequestState::Approved,
    RequestState::Running,
    RequestState::Verifying,
    RequestState::Succeeded,
    RequestState::Failed,
    RequestState::RolledBack,
    RequestState::Unknown,
];

/// The subject of a timeline: an object, a namespace or a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct TimelineSubject {
    pub cluster: String,
    /// The namespace. `None` for nodes and for a whole cluster.
    pub namespace: Option<String>,
    /// `None` for a whole namespace or cluster.
    pub object: Option<TimelineObject>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TimelineObject {
    pub kind: String,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TimelineLine {
    pub at: Timestamp,
    pub tone: Tone,
    pub text: String,
    /// The person who made the change, or the tool that `managedFields` names.
    pub by: Option<String>,
    /// The console page with details.
    pub link: Option<String>,
    pub request: Option<RequestId>,
    pub guard: Guard,
    /// The object that this timeline entry describes. In a cluster with impersonation, the reader
    /// needs the cluster's permission to see it.
    pub object: Option<Target>,
    /// Whether this change created a new revision of the workload's pods, to which `rollback` can
    /// return.
    pub is_release: bool,
    /// Whether this is a request that has not started, and so has changed nothing yet.
    pub is_pending: bool,
    /// For a running request, the text without its progress.
    pub without_progress: Option<String>,
}

impl TimelineLine {
    pub fn new(at: Timestamp, text: impl Into<String>, guard: Guard) -> TimelineLine {
        TimelineLine {
            at,
            tone: Tone::Neutral,
            text: text.into(),
            by: None,
            link: None,
            request: None,
            guard,
            object: None,
            is_release: false,
            is_pending: false,
            without_progress: None,
        }
    }

    /// Whether the line quotes a log, so that its reader needs permission to read logs.
    fn is_log(&self) -> bool {
        self.guard.needs.iter().any(|access| access.query == LOGS_QUERY)
    }
}

impl TimelineSubject {
    /// Returns the subject for a target. The target `Namespace` means all objects in it.
    pub fn of(target: &Target) -> TimelineSubject {
        let Target { cluster, namespace, kind, name, .. } = target.clone();
        match kind.as_str() {
            "Namespace" => TimelineSubject { cluster, namespace: Some(name), object: None },
            _ => TimelineSubject { cluster, namespace, object: Some(TimelineObject { kind, name }) },
        }
    }

    /// Returns the subject of an incident, or `None` if its alerts name neither a workload nor a
    /// node.
    pub fn of_incident(group: &Group) -> Option<TimelineSubject> {
        let (namespace, object) = match group {
            Group::Workload { namespace, workload, .. } => (
                namespace.clone(),
                TimelineObject { kind: workload.kind.clone(), name: workload.name.clone() },
            ),
            Group::Node { node, .. } => (None, TimelineObject { kind: "Node".into(), name: node.clone() }),
            Group::Name { .. } => return None,
        };
        Some(TimelineSubject { cluster: group.cluster()?.into(), namespace, object: Some(object) })
    }

    /// Returns a filter that selects the newest incidents of the subject.
    pub fn incident_filter(&self, limit: u32) -> IncidentFilter {
        let (cluster, namespace) = (Some(self.cluster.clone()), self.namespace.clone());
        let group = match self.object.clone() {
            None => return IncidentFilter { cluster, namespace, limit, ..IncidentFilter::default() },
            Some(TimelineObject { kind, name: node }) if kind == "Node" => Group::Node { cluster, node },
            Some(TimelineObject { kind, name }) => {
                Group::Workload { cluster, namespace, workload: Workload { kind, name } }
            }
        };
        IncidentFilter { group: Some(group), limit, ..IncidentFilter::default() }
    }

    /// Returns the console page of the subject.
    pub fn page(&self) -> Option<String> {
        let TimelineObject { kind, name } = self.object.as_ref()?;
        address::object(&self.cluster, self.namespace.as_deref(), kind, name)
    }

    fn is_object(&self, kind: &str, name: &str) -> bool {
        self.object.as_ref().is_some_and(|object| object.kind == kind && object.name == name)
    }

    fn target(&self, kind: &str, name: &str) -> Target {
        let namespace = self.namespace.clone().filter(|_| kind != "Node");
        Target { cluster: self.cluster.clone(), namespace, kind: kind.into(), name: name.into(), uid: None }
    }
}

impl App {
    /// Returns the parts of the timeline that this person may read, newest first.
    pub async fn timeline_for(
        &self,
        who: &Principal,
        subject: &TimelineSubject,
        since: Timestamp,
        now: Timestamp,
    ) -> Result<Vec<TimelineLine>, LedgerError> {
        let (changes, symptoms) = futures::try_join!(
            read_changes(&self.ledger, subject, since),
            read_symptoms(&self.ledger, subject, since)
        )?;
        let mut all = [changes, symptoms].concat();
        all.retain(|line| self.may_read(who, &line.guard, now));
        all.sort_by_key(|line| std::cmp::Reverse(line.at));
        let impersonates = self.clusters.get(&subject.cluster).is_ok_and(|cluster| cluster.impersonates());
        if impersonates
            && all.iter().any(TimelineLine::is_log)
            && !self.cluster_shows_logs(who, &subject.cluster, subject.namespace.as_deref()).await
        {
            all.retain(|line| !line.is_log());
        }
        let mut shown = Vec::new();
        for mut line in all {
            if let Some(Target { cluster, namespace, kind, name, .. }) = &line.object
                && impersonates
                && !self.may_get(who, cluster, kind, namespace.as_deref(), name, now).await
            {
                continue;
            }
            if let Some((id, by)) = line.request.zip(line.by.as_mut()) {
                *by = self.with_approvers(by, id).await?;
            }
            shown.push(line);
            if shown.len() == MAX_LINES {
                break;
            }
        }
        Ok(shown)
    }

    /// Returns the changes shortly before an incident, newest first. The list is empty unless `who`
    /// may read all changes before and since the incident's start, as for [`Guard::past`].
    pub async fn changes_before_for(
        &self,
        who: &Principal,
        incident: &Incident,
        now: Timestamp,
    ) -> Result<Vec<TimelineLine>, LedgerError> {
        let (before, since) = changes_around_incident(&self.ledger, incident).await?;
        let may_read = |access: &Access| self.may_query(who, access, now).is_ok();
        let is_readable = before.iter().chain(&since).all(|line| line.guard.needs.iter().all(may_read));
        Ok(if is_readable { before } else { Vec::new() })
    }

    /// Adds the approvers of a request to the name of its requester: `healer, approved by ann`.
    pub async fn with_approvers(&self, requester: &str, id: RequestId) -> Result<String, LedgerError> {
        let approvers = self.ledger.view(id).await?.as_ref().and_then(draw::approved_by);
        Ok(approvers.map_or(requester.into(), |names| format!("{requester}, approved by {names}")))
    }
}

/// Returns two lists of the newest changes: from the hour before an incident, and since its start.
/// Omits fixes by rules, which the incident's card shows elsewhere.
pub async fn changes_around_incident(
    ledger: &Ledger,
    incident: &Incident,
) -> Result<(Vec<TimelineLine>, Vec<TimelineLine>), LedgerError> {
    let Some(subject) = TimelineSubject::of_incident(&incident.group) else {
        return Ok((Vec::new(), Vec::new()));
    };
    let (began, ended) = (incident.times.began, incident.ended_at().unwrap_or(Timestamp::MAX));
    let mut found = read_changes(ledger, &subject, began - CARD_LOOKBACK).await?;
    let is_fix = |line: &TimelineLine| incident.healings.iter().any(|one| Some(one.request) == line.request);
    found.retain(|line| line.at <= ended && !line.is_pending && !is_fix(line));
    found.sort_by_key(|line| std::cmp::Reverse(line.at));
    let (mut before, mut since): (Vec<_>, Vec<_>) = found.into_iter().partition(|line| line.at <= began);
    before.truncate(MAX_ON_CARD);
    since.truncate(MAX_ON_CARD);
    Ok((before, since))
}

/// Returns the requests for the object of an incident while it was open, newest first. Omits fixes
/// by rules, drills, dry runs and refused requests.
pub async fn manual_fixes(ledger: &Ledger, incident: &Incident) -> Result<Vec<Request>, LedgerError> {
    let subject = TimelineSubject::of_incident(&incident.group);
    let Some((subject, TimelineObject { kind, name })) =
        subject.as_ref().and_then(|one| Some((one, one.object.as_ref()?)))
    else {
        return Ok(Vec::new());
    };
    let not_run = [RequestState::Denied, RequestState::Expired, RequestState::Cancelled];
    let filter = RequestFilter {
        states: [SHOWN_STATES, &not_run].concat(),
        targets: vec![subject.target(kind, name).key()],
        before: incident.ended_at(),
        limit: MAX_MANUAL_FIXES,
        ..RequestFilter::default()
    };
    let mut requests = ledger.requests(&filter).await?;
    requests.retain(|request| {
        request.created_at >= incident.times.began
            && !request.plan.is_drill()
            && incident.healings.iter().all(|healing| healing.request != request.id)
    });
    Ok(requests)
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
    let (own, pods) = futures::try_join!(ledger.inventory(&own), ledger.inventory(&pods))?;
    Ok(Dependencies {
        config_maps: own.into_iter().flat_map(|object| object.details.config_maps).collect(),
        nodes: pods.into_iter().filter_map(|pod| pod.details.node).take(MAX_NODES).collect(),
    })
}

/// Returns requests, configuration changes by other tools, and changes of nodes.
async fn read_changes(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let dependencies = read_dependencies(ledger, subject, since).await?;
    let versions = read_versions(ledger, subject, &dependencies.config_maps, since).await?;
    let requests = read_requests(ledger, subject, &dependencies).await?;
    let requests = ListedRequest::read_all(ledger, requests, Timestamp::now()).await?;
    let mut found = change_lines(subject, &requests, &versions);
    if !dependencies.nodes.is_empty() {
        let mut events = ledger.cluster_events(&important_events(subject, Some(NO_NAMESPACE), since)).await?;
        events.retain(|event| event.kind == "Node" && dependencies.nodes.contains(&event.name));
        found.extend(event_lines(events));
    }
    found.retain(|line| line.at >= since);
    Ok(found)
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
    let Some(TimelineObject { name, .. }) = &subject.object else { return ledger.versions(&all).await };
    let mut versions = Vec::new();
    if subject.namespace.is_some() {
        // Search by name only, to include an autoscaler or service with the workload's name.
        let names: BTreeSet<&String> = config_maps.iter().chain([name]).collect();
        for name in names {
            let filter = VersionFilter { name: Some(name.clone()), ..all.clone() };
            versions.extend(ledger.versions(&filter).await?);
        }
    }
    Ok(versions)
}

/// Returns the requests for the subject and its dependencies.
async fn read_requests(
    ledger: &Ledger,
    subject: &TimelineSubject,
    dependencies: &Dependencies,
) -> Result<Vec<Request>, LedgerError> {
    let mut targets = Vec::new();
    if let Some(TimelineObject { kind, name }) = &subject.object {
        targets.push(subject.target(kind, name).key());
        targets.extend(dependencies.config_maps.iter().map(|name| subject.target("ConfigMap", name).key()));
        targets.extend(dependencies.nodes.iter().map(|name| subject.target("Node", name).key()));
    }
    let filter = RequestFilter {
        states: SHOWN_STATES.to_vec(),
        cluster: Some(subject.cluster.clone()),
        // The targets of a workload include its nodes, which have no namespace.
        namespace: subject.namespace.clone().filter(|_| subject.object.is_none()),
        targets,
        limit: MAX_ROWS_PER_SOURCE,
        ..RequestFilter::default()
    };
    ledger.requests(&filter).await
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

/// Returns the line for a change that belongs to none of the timeline's requests.
fn version_line(subject: &TimelineSubject, version: &ObjectVersion) -> TimelineLine {
    let namespace = Some(version.namespace.clone());
    let target = Target { namespace, ..subject.target(&version.kind, &version.name) };
    let changes = join_changes(&version.changes);
    let is_subject = subject.is_object(&target.kind, &target.name);
    let text = if is_subject { changes } else { format!("{} {}: {changes}", target.kind, target.name) };
    TimelineLine {
        by: Some(version.manager.clone()).filter(|manager| !manager.is_empty()),
        link: address::target(&target).filter(|_| !is_subject),
        object: Some(target.clone()),
        ..TimelineLine::new(version.at, text, Access::describe(&target).into())
    }
}

/// Joins descriptions of changes into one line. Mentions changed annotations only if nothing else
/// has changed.
fn join_changes(changes: &[FieldDifference]) -> String {
    let only_annotations = changes.iter().all(|change| change.field == ChangedField::Annotation);
    let shown = changes.iter().filter(|change| only_annotations || change.field != ChangedField::Annotation);
    shown.map(|change| change.text.as_str()).collect::<Vec<_>>().join(", ")
}

/// Returns incidents, events and new log messages of the subject.
async fn read_symptoms(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let filter = IncidentFilter { since: Some(since), ..subject.incident_filter(MAX_ROWS_PER_SOURCE) };
    let incidents = ledger.find_incidents(&filter).await?;
    let mut found: Vec<TimelineLine> =
        incidents.iter().flat_map(|(incident, _)| incident_lines(incident)).collect();
    // Skip the events of nodes, which `read_changes` returns.
    if subject.object.as_ref().is_none_or(|object| object.kind != "Node") {
        let search = EventSearch {
            object: subject.object.clone().map(|object| (object.kind, object.name)),
            ..important_events(subject, subject.namespace.as_deref(), since)
        };
        found.extend(event_lines(ledger.cluster_events(&search).await?));
    }
    found.extend(read_new_messages(ledger, subject, since).await?);
    Ok(found)
}

/// Returns log messages that the workload has never written before.
async fn read_new_messages(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let (Some(namespace), Some(TimelineObject { kind, name })) = (&subject.namespace, &subject.object) else {
        return Ok(Vec::new());
    };
    let cluster = subject.cluster.clone();
    let messages = Messages::read(ledger.log_messages(&place_of(&cluster, namespace, name)).await?);
    let access = Access { query: LOGS_QUERY.into(), cluster, scope: Scope::of(Some(namespace)) };
    let line = |message: &LogMessage| TimelineLine {
        tone: if message.is_error { Tone::Bad } else { Tone::Neutral },
        object: Some(subject.target(kind, name)),
        ..TimelineLine::new(
            message.first,
            format!("New log message: {}", message.text),
            access.clone().into(),
        )
    };
    Ok(messages.new_since(since).into_iter().take(MAX_MESSAGES).map(line).collect())
}

fn important_events(subject: &TimelineSubject, namespace: Option<&str>, since: Timestamp) -> EventSearch {
    let namespace = namespace.map(String::from);
    EventSearch {
        namespace,
        important: true,
        ..EventSearch::of(&subject.cluster, since, MAX_ROWS_PER_SOURCE)
    }
}

fn request_line(listed: &ListedRequest, at: Timestamp) -> TimelineLine {
    let (request, status) = (&listed.request, listed.status.to_lowercase());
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

/// Returns the start of an incident, and its end if it has one.
fn incident_lines(incident: &Incident) -> Vec<TimelineLine> {
    let line = |at, tone, what: &str| {
        let text = format!("Incident {} at {}: {what}", incident.alert_names(), incident.group.place());
        let link = Some(format!("/incidents/{}", incident.id));
        TimelineLine { tone, link, ..TimelineLine::new(at, text, guard::incident(&incident.group).into()) }
    };
    match incident.end.as_ref().zip(incident.ended_at()) {
        Some((end, at)) => vec![
            line(at, Tone::Good, &draw::incident_end(end).to_lowercase()),
            line(incident.times.began, Tone::Bad, "began"),
        ],
        None => vec![line(incident.times.began, Tone::Bad, "open")],
    }
}

/// Returns one line for each reason and workload, with the newest event. `events` must begin with
/// the newest event.
fn event_lines(events: Vec<ClusterEvent>) -> Vec<TimelineLine> {
    let mut newest = BTreeMap::new();
    for event in events {
        let family = family(&event.kind, &event.name).to_string();
        newest.entry((event.namespace.clone(), family, event.reason.clone())).or_insert(event);
    }
    let line = |event: ClusterEvent| {
        let ClusterEvent { cluster, namespace, kind, name, reason, message, .. } = event;
        let namespace = Some(namespace).filter(|namespace| !namespace.is_empty());
        let scope = Scope::of_object(&kind, namespace.as_deref(), &name);
        let message = cut(&message, MAX_MESSAGE_CHARS);
        let text = format!("{reason} of {} {name}: {message}", kind.to_lowercase());
        let access = Access::events(&cluster, scope);
        TimelineLine {
            tone: if event.warning { Tone::Bad } else { Tone::Neutral },
            link: address::object(&cluster, namespace.as_deref(), &kind, &name),
            object: Some(Target { cluster, namespace, kind: "Event".into(), name: String::new(), uid: None }),
            ..TimelineLine::new(event.last, text, access.into())
        }
    };
    newest.into_values().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::{RequestView, testing};

    fn line_of(request: Request) -> TimelineLine {
        let view =
            RequestView { request, votes: Vec::new(), run: None, steps: Vec::new(), pull_request: None };
        request_line(&ListedRequest::of(&view, testing::NOW), testing::NOW)
    }

    #[test]
    fn a_line_shows_break_glass_and_a_planned_start() {
        let mut request = testing::request("checkout", testing::allow());
        request.ask.not_before = Some(testing::at(600));
        assert!(line_of(request.clone()).text.ends_with(": scheduled, requested by ann"));
        request.ask.break_glass = true;
        assert!(line_of(request).text.starts_with("Break-glass: "));
    }

    #[test]
    fn a_waiting_request_names_its_requester_as_such() {
        let request = testing::request("checkout", testing::needs(1));
        let TimelineLine { text, by, .. } = line_of(request);
        assert!(text.ends_with(": needs 1 approval, requested by ann") && by.is_none(), "{text}, {by:?}");
    }

    #[test]
    fn a_request_has_the_same_colour_as_in_lists() {
        let mut request = testing::request("checkout", testing::needs(1));
        request.state = RequestState::Unknown;
        assert_eq!(line_of(request).tone, Tone::Urgent);
    }

    #[test]
    fn annotations_are_named_only_if_nothing_else_has_changed() {
        let changes = [(ChangedField::Image, "image of web: 1 → 2"), (ChangedField::Annotation, "a: b → c")]
            .map(|(field, text)| FieldDifference { field, text: text.into() });
        assert_eq!(join_changes(&changes), changes[0].text);
        assert_eq!(join_changes(&changes[1..]), changes[1].text);
    }
}
