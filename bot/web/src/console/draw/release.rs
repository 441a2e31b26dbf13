//! Draws the list of Helm releases, and the page of a release.

use super::card::table;
use super::layout::{CurrentPage, page};
use super::parts::{cluster_badge, code, time};
use super::prose::{prose, without_code};
use crate::console::auth::viewer::Viewer;
use app::cards::{CodeLanguage, visible};
use app::releases::{InstalledRelease, Releases};
use app::{address, releases};
use cluster::Cluster;
use helm::Revision;
use maud::{Html, html};
use model::KnownObject;
use model::action_name::{HELM_ROLLBACK, HELM_UNINSTALL, HELM_UPGRADE};
use std::collections::BTreeMap;

/// A release in one cluster.
pub struct ReleaseInCluster<'a> {
    pub cluster: &'a Cluster,
    pub newest: &'a Revision,
    pub workloads: Vec<&'a KnownObject>,
}

/// Whether the viewer gets the form of a command in a cluster.
type Forms<'a> = &'a dyn Fn(&str, &str) -> bool;

/// Draws the list. Each release is one entry with all its clusters.
pub fn list(
    viewer: &Viewer,
    found: Vec<ReleaseInCluster<'_>>,
    troubles: &[String],
    can_install: bool,
) -> Html {
    let mut all: BTreeMap<(&str, &str), Vec<&ReleaseInCluster<'_>>> = BTreeMap::new();
    for one in &found {
        let name = (one.newest.release.as_str(), one.newest.namespace.as_str());
        all.entry(name).or_default().push(one);
    }
    page(
        "Releases",
        CurrentPage::Releases,
        viewer,
        html! {
            h1 { "Helm releases" }
            @if can_install { div.buttons { a.button href="/commands/helm-install" { "Install a chart" } } }
            div id="live" data-refresh="10" {
                @for trouble in troubles { p.error { (prose(trouble)) } }
                @if all.is_empty() && troubles.is_empty() { p.empty { "No Helm releases, or none that you may see." } }
                ul.list { @for ((name, namespace), clusters) in &all {
                    li {
                        span { a href=(address::release(namespace, name)) { (name) } " " span.small { "in " (namespace) } }
                        @for one in clusters { p.small { (installed(one)) } }
                    }
                } }
            }
        },
    )
}

fn installed(one: &ReleaseInCluster<'_>) -> Html {
    let chart = one.workloads.iter().find_map(|workload| workload.labels.get("helm.sh/chart"));
    let (all, ready) = (one.workloads.len(), one.workloads.iter().filter(|one| one.is_ready()).count());
    html! {
        (cluster_badge(one.cluster.name(), one.cluster.is_production())) " "
        @if let Some(chart) = chart { (visible::line(chart)) " " }
        "revision " (one.newest.number) " "
        @if one.newest.status == "deployed" && ready < all {
            span.pill.tone-bad { (all - ready) " of " (all) " not ready" }
        } @else { (status(one.newest)) }
    }
}

fn status(revision: &Revision) -> Html {
    let tone = match revision.status.as_str() {
        "deployed" => "good",
        "failed" => "bad",
        _ if revision.is_pending() => "working",
        _ => "neutral",
    };
    html! { span class={ "pill tone-" (tone) } { (visible::line(&revision.status)) } }
}

/// Draws a release with all its clusters, in the order of an upgrade.
pub fn one(viewer: &Viewer, namespace: &str, name: &str, all: &Releases, forms: Forms<'_>) -> Html {
    let can_upgrade_all = all.found.iter().all(|one| forms(HELM_UPGRADE, one.cluster.name()));
    let everywhere = match all.found.as_slice() {
        [first, rest @ ..] if can_upgrade_all && !rest.is_empty() => Some(upgrade(first, rest)),
        _ => None,
    };
    let label = match all.troubles.is_empty() {
        true => "Upgrade on all clusters",
        false => "Upgrade on the clusters that have answered",
    };
    page(
        name,
        CurrentPage::Releases,
        viewer,
        html! {
            nav.path aria-label="path" { a href="/releases" { "Helm releases" } }
            h1 { "Release " (name) " in " (namespace) }
            div id="live" data-refresh="20" {
                @if let Some(form) = everywhere {
                    div.buttons { a.button.primary href=(form) { (label) } }
                    p.small { "Petrel upgrades and verifies one cluster before it requests the next upgrade." }
                }
                @for trouble in &all.troubles { p.error { (prose(trouble)) } }
                @for found in &all.found { (on_cluster(found, forms)) }
            }
        },
    )
}

fn on_cluster(found: &InstalledRelease, forms: Forms<'_>) -> Html {
    let (newest, cluster) = (&found.history[0], found.cluster.name());
    let form =
        |command: &str| address::command(command, cluster, Some(&newest.namespace), &newest.release, &[]);
    let content = found.content.clone().unwrap_or_default();
    html! {
        section aria-label=(cluster) {
            h2 { (cluster_badge(cluster, found.cluster.is_production())) " " (status(newest)) }
            div.buttons role="group" aria-label={ "actions for " (cluster) } {
                @if forms(HELM_UPGRADE, cluster) { a.button href=(upgrade(found, &[])) { "Upgrade" } }
                @if forms(HELM_ROLLBACK, cluster) && found.history.len() > 1 { a.button href=(form("helm-rollback")) { "Roll back" } }
                @if forms(HELM_UNINSTALL, cluster) { a.button.danger href=(form("helm-uninstall")) { "Uninstall" } }
            }
            dl.facts {
                div { dt { "Chart" } dd { (visible::line(&content.chart_with_version)) ", revision " (newest.number) } }
                div { dt { "Last change" } dd {
                    (without_code(&content.description)) @if let Some(at) = newest.at { ", " (time(at)) }
                } }
                @if let Some(health) = &found.health { div { dt { "Health" } dd {
                    span class={ "pill tone-" (if health.is_good { "good" } else { "bad" }) } {
                        (if health.is_good { "Ready" } else { "Not ready" })
                    }
                    " " (without_code(&health.text))
                } } }
            }
            details.fold data-keep={ "history-" (cluster) } {
                summary { "History" }
                (table(&releases::history(&found.history)))
            }
            details.fold data-keep={ "values-" (cluster) } {
                summary { "Values and notes" }
                (code(CodeLanguage::Text, &content.values_and_notes))
            }
        }
    }
}

/// Returns the URL of the form that upgrades a release, first in one cluster and then in others.
fn upgrade(first: &InstalledRelease, then: &[InstalledRelease]) -> String {
    let newest = &first.history[0];
    let chart = first.content.as_ref().map(|content| content.chart.as_str());
    let chart = chart.and_then(|chart| first.cluster.helm().qualified_chart_name(chart)).unwrap_or_default();
    let then = then.iter().map(|one| one.cluster.name()).collect::<Vec<_>>().join(",");
    let more = [("chart", chart.as_str()), ("then", then.as_str())];
    address::command("helm-upgrade", first.cluster.name(), Some(&newest.namespace), &newest.release, &more)
}
