//! The pages `/clusters/{cluster}` and `/clusters/{cluster}/{namespace}`: workloads, incidents and
//! a timeline.

use super::charts::Period;
use super::clusters;
use super::links::links;
use super::query::ask;
use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::offers;
use crate::console::draw;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::draw::object::{MeasuredObject, buttons, charts, events as events_of};
use crate::console::draw::place::{namespaces, notes, others, workloads};
use crate::console::draw::timeline::RecentHistory;
use crate::console::pages::home::runs_out;
use crate::console::problem::ErrorPage;
use actions::policy::Principal;
use app::calendar::CalendarEntry;
use app::cards::note::InventoryNote;
use app::timeline::TimelineSubject;
use app::{App, address};
use axum::extract::{Path, Query, State};
use cluster::{Cluster, is_dns_label};
use jiff::{SignedDuration, Timestamp};
use ledger::{IncidentFilter, InventoryFilter, LedgerError};
use maud::{Html, html};
use model::incident::Silence;
use model::{Kinds, KnownObject, Target, WORKLOADS, kinds};

const IN_CLUSTER: Kinds = kinds![Node, PersistentVolume];
const IN_NAMESPACE: Kinds = kinds![
    CronJob,
    Service,
    Ingress,
    NetworkPolicy,
    PersistentVolumeClaim,
    ConfigMap,
    HorizontalPodAutoscaler,
    ResourceQuota
];
/// Frequent commands about a cluster, with their labels.
const USUAL: [(&str, &str); 3] =
    [("inspect", "Inspect"), ("nodes-forecast", "Forecast nodes"), ("maintenance", "Begin maintenance")];
/// Maximum number of objects on a page.
const MAX_OBJECTS: u32 = 10_000;
const ROWS: usize = 10;
/// The period of the timeline.
const TIMELINE_PERIOD: SignedDuration = SignedDuration::from_hours(48);

const NO_SUCH: ErrorPage = ErrorPage::NotFound("This cluster or namespace does not exist.");

pub(crate) async fn one(
    State(app): State<App>,
    viewer: Viewer,
    Path(name): Path<String>,
    Query(period): Query<Period>,
) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let cluster = visible_cluster(&app, &who, &name, now).ok_or(NO_SUCH)?;
    let subject = TimelineSubject { cluster: name.clone(), namespace: None, object: None };
    let events = ["events", "--since", "1h", "-A", "-c", &name];
    let (health, found, happened, capacity, events) = futures::join!(
        clusters::health(&app, cluster.clone()),
        readable(&app, &who, &name, None, now),
        recent_history(&app, &who, &subject, now),
        runs_out(&app, &who, &cluster, now),
        ask(&app, &who, &events, now)
    );
    let (objects, missing) = found?;
    let (running, rest) = split(objects);
    let is_taken = |command: &str| offers(&app, &viewer, command, Some(&name), None);
    Ok(page(
        &name,
        CurrentPage::Clusters,
        &viewer,
        html! {
            h1 { "Cluster " (name) }
            div.buttons role="group" aria-label="actions" {
                @for (command, label) in USUAL.iter().filter(|(command, _)| is_taken(command)) {
                    a.button href={ "/commands/" (command) "?cluster=" (name) "&namespace=" } { (label) }
                }
            }
            div id="live" data-refresh="10" {
                (clusters::card(&health))
                (happened?.draw())
                (notes(&missing))
                section aria-labelledby="namespaces" {
                    h2 id="namespaces" { "Namespaces" }
                    (namespaces(&name, &running))
                }
                @if cluster.prometheus().is_ok() { (draw::home::capacity(&capacity)) }
                (events_of(&events))
                (others(&rest))
            }
            @if cluster.prometheus().is_ok() {
                (charts(&MeasuredObject { cluster: &name, namespace: "", target: String::new() }, period.range.as_deref()))
            }
        },
    ))
}

pub(crate) async fn namespace(
    State(app): State<App>,
    viewer: Viewer,
    Path((name, namespace)): Path<(String, String)>,
    Query(period): Query<Period>,
) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let cluster =
        visible_cluster(&app, &who, &name, now).filter(|_| is_dns_label(&namespace)).ok_or(NO_SUCH)?;
    let subject = TimelineSubject { cluster: name.clone(), namespace: Some(namespace.clone()), object: None };
    let events = ["events", "--since", "1h", "-n", &namespace, "-c", &name];
    let (found, happened, events) = futures::join!(
        readable(&app, &who, &name, Some(&namespace), now),
        recent_history(&app, &who, &subject, now),
        ask(&app, &who, &events, now)
    );
    let (objects, missing) = found?;
    if objects.is_empty() && missing.is_empty() && is_absent(&app, &who, &name, &namespace, now).await? {
        return Err(NO_SUCH);
    }
    let (running, rest) = split(objects);
    let kind = "Namespace".to_string();
    let target = Target { cluster: name.clone(), namespace: None, kind, name: namespace.clone(), uid: None };
    let (usual, more) = links(&app, &viewer, &target);
    Ok(page(
        &namespace,
        CurrentPage::Clusters,
        &viewer,
        html! {
            nav.path aria-label="path" { a href=(address::cluster(&name)) { (draw::cluster_badge(&name, cluster.is_production())) } }
            h1 { "Namespace " (namespace) }
            (buttons(&usual, &more))
            div id="live" data-refresh="10" {
                (notes(&missing))
                section aria-labelledby="workloads" {
                    h2 id="workloads" { "Workloads" }
                    (workloads(&running))
                }
                (happened?.draw())
                (events_of(&events))
                (others(&rest))
            }
            @if cluster.prometheus().is_ok() { (charts(&MeasuredObject::of(&target), period.range.as_deref())) }
        },
    ))
}

/// Whether the inventory lacks a namespace, and `who` may know that.
async fn is_absent(
    app: &App,
    who: &Principal,
    cluster: &str,
    namespace: &str,
    now: Timestamp,
) -> Result<bool, LedgerError> {
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: vec!["Namespace".into()],
        name: Some(namespace.into()),
        limit: 1,
        ..InventoryFilter::default()
    };
    Ok(app.may_get(who, cluster, "Pod", Some(namespace), "", now).await
        && app.ledger.inventory().list(&filter).await?.is_empty())
}

/// Returns the cluster, unless its existence is hidden from `who`.
pub(crate) fn visible_cluster(app: &App, who: &Principal, name: &str, now: Timestamp) -> Option<Cluster> {
    let shown = app.clusters_for(who, now).listed;
    shown.iter().any(|one| one == name).then(|| app.clusters.get(name).ok()).flatten()
}

/// Returns the objects in a cluster or namespace that `who` may see, without pods, and notes about
/// missing data.
async fn readable(
    app: &App,
    who: &Principal,
    cluster: &str,
    namespace: Option<&str>,
    now: Timestamp,
) -> Result<(Vec<KnownObject>, Vec<InventoryNote>), LedgerError> {
    let kinds = if namespace.is_some() { IN_NAMESPACE } else { IN_CLUSTER };
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: WORKLOADS.iter().chain(kinds.iter()).map(String::from).collect(),
        namespace: namespace.map(String::from),
        limit: MAX_OBJECTS,
        ..InventoryFilter::default()
    };
    let name = [cluster.to_string()];
    futures::try_join!(app.objects_for(who, filter, now), app.inventory_notes(&name, now))
}

/// Separates workloads from other objects.
fn split(objects: Vec<KnownObject>) -> (Vec<KnownObject>, Vec<KnownObject>) {
    objects.into_iter().partition(|one| WORKLOADS.contains(&one.kind))
}

/// Whether a silence or a maintenance covers a place or an object now, or a part of that place.
fn acts_on(silence: &Silence, subject: &TimelineSubject, now: Timestamp) -> bool {
    let matcher = &silence.matcher;
    let is_in_place = subject.namespace.is_none() || matcher.namespace == subject.namespace;
    let acts = match (matcher.target(), &subject.object) {
        (None, _) if matcher.namespace.is_none() => true,
        (None, Some(_)) => matcher.namespace == subject.namespace,
        (Some(target), Some(object)) => is_in_place && target == format!("{}/{}", object.kind, object.name),
        (_, None) => is_in_place,
    };
    acts && matcher.cluster.as_ref() == Some(&subject.cluster) && silence.from <= now
}

/// Returns recent changes and events of a place or an object that `who` may see.
pub(crate) async fn recent_history(
    app: &App,
    who: &Principal,
    subject: &TimelineSubject,
    now: Timestamp,
) -> Result<RecentHistory, LedgerError> {
    let open = IncidentFilter { open: true, ..subject.incident_filter(ROWS as u32) };
    let (incidents, awaiting, silences, lines) = futures::try_join!(
        app.incidents_for(who, open, now),
        app.requests_needing_approval(),
        app.ledger.incidents().silences(now),
        app.timeline_for(who, subject, now - TIMELINE_PERIOD, now)
    )?;
    let is_production = app.clusters.get(&subject.cluster).is_ok_and(|cluster| cluster.is_production());
    let in_force =
        silences.iter().filter(|one| acts_on(one, subject, now)).cloned().map(CalendarEntry::of_silence);
    let in_force = in_force.filter(|entry| app.may_read(who, &entry.guard, now)).collect();
    Ok(RecentHistory { incidents, awaiting, silences, in_force, lines, is_production, now })
}
