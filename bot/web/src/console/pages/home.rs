//! The home page: open incidents, requests that wait for people, recent changes, and the clusters.

use crate::console::auth::viewer::Viewer;
use crate::console::draw::home::{Capacity, ClusterShortage, HomePage, NoAnswer};
use crate::console::problem::ErrorPage;
use actions::policy::{Access, Principal, Scope};
use app::App;
use app::access::permission;
use app::cards::ListedRequest;
use axum::extract::State;
use cluster::Cluster;
use engine::identity;
use futures::future::join_all;
use jiff::Timestamp;
use ledger::{IncidentFilter, RequestFilter};
use maud::Html;
use model::RequestState;
use std::time::Duration;

/// Maximum number of rows in each list.
const ROWS: u32 = 8;
/// Maximum number of waiting requests that the page counts.
const COUNTED: u32 = 200;
/// How long the page waits for clusters. It reloads itself later.
const PATIENCE: Duration = Duration::from_millis(60);
/// States of requests that have started.
const CHANGES: [RequestState; 7] = [
    RequestState::Running,
    RequestState::Verifying,
    RequestState::Succeeded,
    RequestState::Unverified,
    RequestState::Failed,
    RequestState::RolledBack,
    RequestState::Unknown,
];

pub(crate) async fn page(State(app): State<App>, viewer: Viewer) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let in_states =
        |states: Vec<RequestState>| RequestFilter { states, limit: ROWS, ..RequestFilter::default() };
    let filter = IncidentFilter { open: true, limit: ROWS, ..IncidentFilter::default() };
    let (incidents, silences, mut waiting, mut asking, approved, changes) = futures::try_join!(
        app.worst_incidents_for(&who, filter, 1, now),
        app.ledger.incidents().silences(now),
        app.requests_for(
            &who,
            RequestFilter { limit: COUNTED, ..in_states(vec![RequestState::Awaiting]) },
            now
        ),
        app.requests_with_question(&who, now),
        app.requests_for(&who, in_states(vec![RequestState::Approved]), now),
        app.requests_for(&who, in_states(CHANGES.to_vec()), now),
    )?;
    let more_waiting = waiting.rows.len().saturating_sub(ROWS as usize);
    waiting.rows.truncate(ROWS as usize);
    asking.truncate(ROWS as usize);
    let (waiting, asking, approved, changes) = futures::try_join!(
        ListedRequest::read_all(&app.ledger, waiting.rows, now),
        ListedRequest::read_all(&app.ledger, asking, now),
        ListedRequest::read_all(&app.ledger, approved.rows, now),
        ListedRequest::read_all(&app.ledger, changes.rows, now),
    )?;
    let names = app.clusters_for(&who, now).listed;
    let clusters: Vec<Cluster> = names.iter().filter_map(|name| app.clusters.get(name).ok()).collect();
    let health =
        join_all(clusters.iter().map(async |cluster| {
            (cluster.name().to_string(), app.snapshots.health(cluster, PATIENCE).await)
        }));
    let capacity = join_all(clusters.iter().map(|cluster| runs_out(&app, &who, cluster, now)));
    let (health, capacity) = futures::join!(health, capacity);
    let mut capacity = Capacity {
        unanswered: capacity.iter().flat_map(|one| one.unanswered.clone()).collect(),
        shortages: capacity.into_iter().flat_map(|one| one.shortages).collect(),
    };
    capacity.shortages.sort_by(|a, b| a.what.days.total_cmp(&b.what.days));
    capacity.shortages.truncate(ROWS as usize);
    Ok(HomePage {
        viewer: &viewer,
        incidents: &incidents,
        silences: &silences,
        now,
        waiting: &waiting,
        more_waiting,
        awaiting: &app.requests_needing_approval().await?,
        asking: &asking,
        approved: &approved,
        changes: &changes,
        clusters: &health,
        capacity: &capacity,
        is_production: &|cluster| clusters.iter().any(|one| one.name() == cluster && one.is_production()),
    }
    .draw())
}

/// Returns the resources of a cluster that will run out and that `who` may see.
pub(crate) async fn runs_out(app: &App, who: &Principal, cluster: &Cluster, now: Timestamp) -> Capacity {
    let Ok(cluster) = identity::cluster_for(&who.person, &app.policy.current(), cluster) else {
        return Capacity::default();
    };
    let found = app.snapshots.capacity(&cluster, &app.ledger, PATIENCE).await;
    let why = if found.is_some() { NoAnswer::Failed } else { NoAnswer::Loading };
    let found = found.unwrap_or_default();
    let is_unanswered = !found.is_complete && cluster.prometheus().is_ok();
    let unanswered = is_unanswered.then(|| (cluster.name().to_string(), why)).into_iter().collect();
    let may_see = |namespace: &Option<String>| {
        let (query, scope) = match namespace {
            Some(namespace) => (permission::GET, Scope::of(Some(namespace))),
            None => (permission::NODES_FORECAST, Scope::Cluster),
        };
        let access = Access { query: query.into(), cluster: cluster.name().into(), scope };
        app.may_query(who, &access, now).is_ok()
    };
    let shown = found.shortages.iter().filter(|one| may_see(&one.namespace)).map(async |one| {
        // Prometheus has no per-user permissions, so check the reader's RBAC in the cluster.
        let may_list = match &one.namespace {
            Some(namespace) if cluster.user().is_some() => {
                app.snapshots.may_list(&cluster, "PersistentVolumeClaim", Some(namespace), PATIENCE).await
            }
            _ => true,
        };
        may_list.then(|| ClusterShortage { cluster: cluster.name().to_string(), what: one.clone() })
    });
    Capacity { shortages: join_all(shown).await.into_iter().flatten().collect(), unanswered }
}
