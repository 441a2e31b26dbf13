//! The page `/capacity`: workloads by their possible saving or by their risk, and the way from a
//! selection to one request.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::offers;
use crate::console::draw::fleet::{CapacityPage, one_for_each_cluster};
use crate::console::draw::home::Capacity;
use crate::console::pages::home::runs_out;
use crate::console::problem::ErrorPage;
use app::fleet::{Order, Selection};
use app::{App, address};
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Redirect, Response};
use capacity::catalogue::several::MAX_WORKLOADS;
use futures::future::join_all;
use maud::Html;
use model::Target;
use serde::Deserialize;
use std::time::Duration;

/// How long the page waits for the replays of standing plans.
const PATIENCE: Duration = Duration::from_millis(200);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    cluster: String,
    namespace: String,
    by: String,
}

/// Handles `GET /capacity`.
pub(crate) async fn list(
    State(app): State<App>,
    viewer: Viewer,
    Query(filter): Query<Filter>,
) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let [cluster, namespace] =
        [&filter.cluster, &filter.namespace].map(|name| Some(name.trim()).filter(|name| !name.is_empty()));
    let clusters = app.clusters_for(&who, now).listed;
    let mut shown: Vec<_> = clusters.iter().filter_map(|name| app.clusters.get(name).ok()).collect();
    shown.retain(|one| cluster.is_none_or(|name| name == one.name()));
    let forecasts: Vec<_> = shown.iter().map(|one| runs_out(&app, &who, one, now)).collect();
    let (fleet, forecasts) =
        futures::join!(app.fleet_for(&who, cluster, namespace, PATIENCE, now), join_all(forecasts));
    let (mut fleet, order) = (fleet?, Order::named(&filter.by));
    order.sort(&mut fleet.rows);
    let mut full = Capacity::default();
    for one in forecasts {
        full.unanswered.extend(one.unanswered);
        full.shortages.extend(one.shortages);
    }
    full.shortages
        .retain(|one| one.what.namespace.as_deref().zip(namespace).is_none_or(|(own, wanted)| own == wanted));
    full.shortages.sort_by(|a, b| a.what.days.total_cmp(&b.what.days));
    let prices = &app.config.prices;
    let offered = |command: &str, cluster: Option<&str>, namespace: Option<&str>| {
        offers(&app, &viewer, command, cluster, namespace)
    };
    let page = CapacityPage {
        fleet: &fleet,
        order,
        clusters: &clusters,
        cluster,
        namespace,
        full: &full,
        prices,
        offers: &offered,
    };
    Ok(page.draw(&viewer))
}

/// Handles `GET /capacity/resize`, which leads to the form of `resize` for the selected workloads.
pub(crate) async fn resize(
    viewer: Viewer,
    Query(fields): Query<Vec<(String, String)>>,
) -> Result<Response, ErrorPage> {
    let picked: Vec<&str> =
        fields.iter().filter(|(name, _)| name == "pick").map(|(_, key)| key.as_str()).collect();
    let forms = forms(&picked).map_err(ErrorPage::Bad)?;
    Ok(match forms.as_slice() {
        [(_, only)] => Redirect::to(only).into_response(),
        _ => one_for_each_cluster(&viewer, &forms).into_response(),
    })
}

/// Returns each cluster with the address of its filled form. `picked` has the [`Target::key`]s.
fn forms(picked: &[&str]) -> Result<Vec<(String, String)>, String> {
    let read = |key: &&str| match *Vec::from_iter(key.split('/')).as_slice() {
        [cluster, namespace, kind, name] => Some(Target::new(cluster, Some(namespace), kind, name)),
        _ => None,
    };
    let targets: Option<Vec<Target>> = picked.iter().map(read).collect();
    let targets = targets.ok_or("The selection is not valid. Select the workloads again.")?;
    if targets.is_empty() || targets.len() > MAX_WORKLOADS {
        return Err(format!("Select between 1 and {MAX_WORKLOADS} workloads."));
    }
    let form = |Selection { cluster, namespace, only }: Selection| {
        let form = address::command("resize", &cluster, None, &format!("ns/{namespace}"), &[("only", &only)]);
        (cluster, form)
    };
    Ok(Selection::of(&targets).into_iter().map(form).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_becomes_one_form_for_each_cluster() {
        let found =
            forms(&["eu/shop/Deployment/web", "us/shop/Rollout/web", "eu/data/StatefulSet/db"]).unwrap();
        let start = "/commands/resize?target=ns%2Fshop";
        assert_eq!(
            found,
            [
                ("eu".into(), format!("{start}&cluster=eu&only=deployment%2Fweb%2Cdata%2Fstatefulset%2Fdb")),
                ("us".into(), format!("{start}&cluster=us&only=rollout%2Fweb"))
            ]
        );
        for wrong in [vec![], vec!["eu/shop"], vec!["eu/shop/Deployment/web"; MAX_WORKLOADS + 1]] {
            assert!(forms(&wrong).is_err(), "{wrong:?}");
        }
    }
}
