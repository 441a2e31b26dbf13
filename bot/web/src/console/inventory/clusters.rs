//! The page `/clusters`: all clusters and their health.

use crate::console::auth::viewer::Viewer;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::draw::{cluster_badge, health_pill, health_tone};
use app::cards::visible;
use app::{App, address};
use axum::extract::State;
use cluster::{Cluster, ClusterHealth, is_production};
use futures::future::join_all;
use maud::{Html, html};
use std::time::Duration;

/// How long the page waits for a cluster.
const PATIENCE: Duration = Duration::from_secs(3);

pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Html {
    let shown = app.clusters_for(&viewer.who(), app.now()).listed;
    let known = shown.into_iter().filter_map(|name| app.clusters.get(&name).ok());
    draw(&viewer, &join_all(known.map(|cluster| health(&app, cluster))).await)
}

pub(crate) async fn health(app: &App, cluster: Cluster) -> ClusterHealth {
    let asked = app.snapshots.health(&cluster, PATIENCE).await;
    asked.unwrap_or_else(|| ClusterHealth {
        name: cluster.name().to_string(),
        version: None,
        latency_ms: None,
        nodes: None,
        trouble: Some(format!("no answer within {} s", PATIENCE.as_secs())),
        labels: cluster.labels().clone(),
    })
}

pub(crate) fn draw(viewer: &Viewer, all: &[ClusterHealth]) -> Html {
    page(
        "Clusters",
        CurrentPage::Clusters,
        viewer,
        html! {
            h1 { "Clusters" }
            @if all.is_empty() { p.empty { "No clusters. Add a " code { "[[cluster]]" } " to the configuration file, then run " code { "petrel check" } "." } }
            ul.clusters id="live" data-refresh="10" { @for health in all { li { (card(health)) } } }
        },
    )
}

/// Draws the state of one cluster.
pub(crate) fn card(health: &ClusterHealth) -> Html {
    let production = is_production(&health.labels);
    html! {
        article class={ "card tone-" (health_tone(Some(health))) @if production { " on-production" } } data-cluster=(health.name) {
            header {
                a href=(address::cluster(&health.name)) { (cluster_badge(&health.name, production)) }
                (health_pill(Some(health)))
            }
            @if let Some(trouble) = &health.trouble { p { (visible::line(trouble)) } }
            dl {
                @if let Some(version) = &health.version { div { dt { "Version" } dd { (visible::line(version)) } } }
                @if let Some(latency) = health.latency_ms { div { dt { "Latency" } dd { (latency) " ms" } } }
                @if let Some((ready, of)) = health.nodes { div { dt { "Nodes" } dd { (ready) " of " (of) " ready" } } }
                @for (name, value) in health.labels.iter().filter(|(name, _)| *name != "production") {
                    div { dt { (visible::line(name)) } dd { (visible::line(value)) } }
                }
            }
        }
    }
}
