//! The page `/clusters/{cluster}/{namespace}/{kind}/{name}`: the state, usage and history of an
//! object, with buttons for commands.

use super::charts::Period;
use super::cluster::{recent_history, visible_cluster};
use super::links::links;
use super::query::ask;
use crate::console::auth::viewer::Viewer;
use crate::console::draw::object::Object;
use crate::console::problem::ErrorPage;
use app::timeline::TimelineSubject;
use app::{App, address};
use axum::extract::{Path, Query, State};
use cluster::{by_word, is_dns_label, is_dns_subdomain};
use maud::Html;
use model::{Kind, MEASURED, Target};

const NO_SUCH: ErrorPage = ErrorPage::NotFound("This object does not exist.");

pub(crate) async fn page(
    State(app): State<App>,
    viewer: Viewer,
    Path((cluster, namespace, kind, name)): Path<(String, String, String, String)>,
    Query(period): Query<Period>,
) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let found = visible_cluster(&app, &who, &cluster, now).ok_or(NO_SUCH)?;
    let kind = by_word(&kind).ok_or(NO_SUCH)?;
    let has_place =
        if kind.is_namespaced() { is_dns_label(&namespace) } else { namespace == address::NO_NAMESPACE };
    if !has_place || !is_dns_subdomain(&name) {
        return Err(NO_SUCH);
    }
    let namespace = kind.is_namespaced().then_some(namespace);
    let target = Target { cluster, namespace, kind: kind.name().into(), name, uid: None };
    let typed = format!("{}/{}", target.kind.to_ascii_lowercase(), target.name);
    let mut place = vec!["-c", target.cluster.as_str()];
    place.extend(target.namespace.iter().flat_map(|namespace| ["-n", namespace.as_str()]));
    let words = |command| [vec![command, typed.as_str()], place.clone()].concat();
    // With `--since`, Petrel reads the events from its database and does not wait for the cluster.
    let events = [words("events"), vec!["--since", "1h"]].concat();
    let describe = [words("describe"), vec!["--no-events"]].concat();
    let subject = TimelineSubject::of(&target);
    let (state, events, happened) = futures::join!(
        ask(&app, &who, &describe, now),
        ask(&app, &who, &events, now),
        recent_history(&app, &who, &subject, now)
    );
    let mut objectives = app.objectives_for(&who, now).await;
    objectives.retain(|one| one.objective.target == target);
    let is_measured = MEASURED.contains(&target.kind) && found.prometheus().is_ok();
    let has_plan =
        is_measured && state.is_ok() && app.ledger.standing().of_workload(&target).await?.is_some();
    let (usual, mut more) = links(&app, &viewer, &target);
    // Runbooks for machines need a Kubespray inventory: a ConfigMap with the key `hosts.yaml`.
    let text = state.as_ref().ok().and_then(|state| state.code.as_deref()).unwrap_or_default();
    if target.kind == Kind::ConfigMap && !text.contains("hosts.yaml") {
        more.retain(|link| !["node-add", "node-reset"].contains(&link.label.as_str()));
    }
    Ok(Object {
        viewer: &viewer,
        target: &target,
        is_production: found.is_production(),
        state: &state,
        events: &events,
        objectives: &objectives,
        usual: &usual,
        more: &more,
        range: period.range.as_deref(),
        is_measured,
        has_plan,
        happened: &happened?,
    }
    .draw())
}
