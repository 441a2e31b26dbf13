//! The pages `/releases` and `/releases/{namespace}/{name}`: Helm releases on all clusters.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::offers;
use crate::console::draw::release;
use crate::console::draw::release::ReleaseInCluster;
use crate::console::problem::ErrorPage;
use app::App;
use app::releases::{ReleaseFilter, access, find};
use axum::extract::{Path, State};
use cluster::{is_dns_label, is_dns_subdomain};
use engine::identity;
use futures::future::join_all;
use helm::Revision;
use ledger::{InventoryFilter, LabelFilter};
use maud::Html;
use model::{KnownObject, WORKLOADS, action_name};
use std::time::Duration;
use text::compute::in_queue_of;

/// How long a page waits for a cluster.
const PATIENCE: Duration = Duration::from_secs(3);
/// Maximum number of workloads to search for the state of the releases.
const MAX_WORKLOADS: u32 = 10_000;

const NO_SUCH: ErrorPage = ErrorPage::NotFound("There is no such release, or you may not see it.");

pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let names = app.clusters_for(&who, now).listed;
    let policy = app.policy.current();
    let read = join_all(names.iter().map(async |name| {
        let cluster = app.clusters.get(name).map_err(|error| error.to_string())?;
        let cluster = identity::cluster_for(&who.person, &policy, &cluster);
        let cluster = cluster.map_err(|error| error.to_string())?;
        let read = app.snapshots.releases(&cluster, PATIENCE).await;
        let revisions = read.unwrap_or_else(|| Err("the cluster has not answered yet".into()))?;
        Ok::<_, String>((cluster, revisions))
    }));
    let workloads = InventoryFilter {
        kinds: WORKLOADS.to_strings(),
        label: Some(LabelFilter { name: "app.kubernetes.io/managed-by".into(), value: Some("Helm".into()) }),
        limit: MAX_WORKLOADS,
        ..InventoryFilter::default()
    };
    let (read, workloads) = futures::join!(read, app.objects_for(&who, workloads, now));
    let (workloads, mut found, mut troubles) = (workloads?, Vec::new(), Vec::new());
    for (name, read) in names.iter().zip(&read) {
        let (cluster, revisions) = match read {
            Ok(read) => read,
            Err(why) => {
                troubles.push(format!("{name}: {why}"));
                continue;
            }
        };
        for history in revisions.chunk_by(Revision::is_same_release) {
            let newest = &history[0];
            if app.may_query(&who, &access(name, Some(&newest.namespace)), now).is_ok() {
                let own = workloads.iter().filter(|one| one.cluster == *name && belongs(one, newest));
                found.push(ReleaseInCluster { cluster, newest, workloads: own.collect() });
            }
        }
    }
    let can_install = offers(&app, &viewer, action_name::HELM_INSTALL, None, None);
    Ok(release::list(&viewer, found, &troubles, can_install))
}

/// Whether a workload belongs to a release.
fn belongs(workload: &KnownObject, release: &Revision) -> bool {
    workload.namespace.as_deref() == Some(&release.namespace)
        && workload.details.helm_release.as_deref() == Some(release.release.as_str())
}

pub(crate) async fn one(
    State(app): State<App>,
    viewer: Viewer,
    Path((namespace, name)): Path<(String, String)>,
) -> Result<Html, ErrorPage> {
    if !is_dns_label(&namespace) || !is_dns_subdomain(&name) {
        return Err(NO_SUCH);
    }
    let asked =
        ReleaseFilter { cluster: None, namespace: Some(&namespace), name: Some(&name), within: PATIENCE };
    let who = viewer.who();
    let found = in_queue_of(viewer.actor.as_str(), find(&app, &who, &asked, app.now())).await;
    let mut releases = found.map_err(|_| NO_SUCH)?;
    if releases.found.is_empty() && releases.troubles.is_empty() {
        return Err(NO_SUCH);
    }
    // Sort production clusters last, because they are upgraded last.
    releases.found.sort_by_key(|one| one.cluster.is_production());
    let offered =
        |command: &str, cluster: &str| offers(&app, &viewer, command, Some(cluster), Some(&namespace));
    Ok(release::one(&viewer, &namespace, &name, &releases, &offered))
}
