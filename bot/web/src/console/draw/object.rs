//! Draws the page of a workload or another object.

use super::card::{chart, lines, table};
use super::layout::{CurrentPage, page};
use super::parts::{cluster_badge, code};
use super::timeline::RecentHistory;
use crate::console::auth::viewer::Viewer;
use actions::query::Answer;
use app::address;
use app::cards::{CodeLanguage, Table, visible};
use heal::objective::ObjectiveState;
use maud::{Html, html};
use model::Target;

pub struct Object<'a> {
    pub viewer: &'a Viewer,
    pub target: &'a Target,
    pub is_production: bool,
    /// The answer to the command `describe`, or the reason why there is none.
    pub state: &'a Result<Answer, String>,
    /// The answer to the command `events`, or the reason why there is none.
    pub events: &'a Result<Answer, String>,
    pub objectives: &'a [ObjectiveState],
    pub usual: &'a [CommandLink],
    pub more: &'a [CommandLink],
    /// Whether the page shows charts.
    pub is_measured: bool,
    /// Whether a standing plan scales the workload.
    pub has_plan: bool,
    /// The selected period of the charts.
    pub range: Option<&'a str>,
    pub happened: &'a RecentHistory,
}

/// A link to the filled form of a command.
pub struct CommandLink {
    pub address: String,
    pub label: String,
    pub about: String,
    /// True if the link leads to more information, and changes nothing.
    pub is_reference: bool,
}

/// Number of events to show. The page folds earlier events.
const EVENTS: usize = 10;
pub const RANGES: [&str; 4] = ["1h", "6h", "24h", "7d"];

impl Object<'_> {
    pub fn draw(&self) -> Html {
        let Target { cluster, namespace, kind, name, .. } = self.target;
        page(
            name,
            CurrentPage::Clusters,
            self.viewer,
            html! {
                nav.path aria-label="path" {
                    a href=(address::cluster(cluster)) { (cluster_badge(cluster, self.is_production)) }
                    @if let Some(namespace) = namespace { a href=(address::namespace(cluster, namespace)) { (namespace) } }
                }
                h1 { (kind) " " (name) }
                (buttons(self.usual, self.more))
                div id="live" data-refresh="10" {
                    (self.happened.open_incidents())
                    section aria-labelledby="state" { h2 id="state" { "State" } (self.state()) }
                    (self.budgets())
                    (self.happened.timeline())
                    (events(self.events))
                }
                @if self.is_measured { (charts(&MeasuredObject::of(self.target), self.range)) }
                @if self.is_measured && self.has_plan { (self.plan()) }
            },
        )
    }

    fn plan(&self) -> Html {
        let range = self.range.filter(|range| RANGES.contains(range)).unwrap_or("6h");
        html! {
            section aria-labelledby="plan" {
                h2 id="plan" { "Standing plan" }
                (MeasuredObject::of(self.target).chart("plan", "cpu", range, app::cards::plan_chart::PlanChart::ALT))
            }
        }
    }

    fn state(&self) -> Html {
        let answer = match self.state {
            Ok(answer) => answer,
            Err(why) => return html! { p.error { (visible::line(why)) } },
        };
        html! {
            dl.facts { @for (label, value) in &answer.fields { div { dt { (visible::line(label)) } dd { (lines(value)) } } } }
            @if let Some((header, rows)) = &answer.table {
                h3 { "Pods" }
                (table(&self.pods(header, rows)))
            }
            @if let Some(text) = &answer.code {
                @let title = match text.split(':').next() {
                    Some("keys") => "Keys",
                    Some("spec") => "Definition",
                    _ => "Containers",
                };
                details.fold data-keep="definition" { summary { (title) } (code(CodeLanguage::Text, text)) }
            }
        }
    }

    fn budgets(&self) -> Html {
        html! {
            @if !self.objectives.is_empty() {
                section aria-labelledby="budget" {
                    h2 id="budget" { "Error budget" }
                    dl.facts { @for one in self.objectives { div {
                        dt { (visible::line(&one.objective.name)) }
                        dd {
                            @if let Ok(budget) = &one.budget {
                                meter min="0" max="100" low="25" value=(budget.percent().max(0)) aria-hidden="true" {}
                                " "
                            }
                            (visible::line(&one.to_string())) ". Target: " (one.objective.goal())
                        }
                    } } }
                }
            }
        }
    }

    /// Lists the pods, each with a link to its page.
    fn pods(&self, header: &[String], rows: &[Vec<String>]) -> Table {
        let Target { cluster, namespace, .. } = self.target;
        let link = |row: &Vec<String>| address::object(cluster, namespace.as_deref(), "pod", row.first()?);
        let links = rows.iter().map(|row| link(row).unwrap_or_default()).collect();
        Table { header: header.to_vec(), rows: rows.to_vec(), links }
    }
}

/// Draws buttons for the usual commands, and a menu with all others.
pub fn buttons(usual: &[CommandLink], more: &[CommandLink]) -> Html {
    html! {
        div.buttons role="group" aria-label="actions" {
            @for link in usual.iter().filter(|link| !link.is_reference) { a.button href=(link.address) { (link.label) } }
        }
        @if usual.iter().any(|link| link.is_reference) {
            p.see-also { @for link in usual.iter().filter(|link| link.is_reference) { a href=(link.address) { (link.label) } } }
        }
        @if !more.is_empty() {
            details.fold {
                summary { "More actions and runbooks" }
                ul.list { @for link in more {
                    li { a href=(link.address) { (link.label) } span.small { (visible::line(&link.about)) } }
                } }
            }
        }
    }
}

/// Draws the answer to `events --since 1h`, or the reason why there is none.
pub fn events(events: &Result<Answer, String>) -> Html {
    html! {
        section aria-labelledby="events" {
            h2 id="events" { "Events" }
            @match events {
                Ok(Answer { table: Some((header, rows)), .. }) => {
                    // Reverse the order, so that the newest event comes first as in other lists.
                    @let rows: Vec<_> = rows.iter().rev().cloned().collect();
                    @let (newest, earlier) = rows.split_at(rows.len().min(EVENTS));
                    @let part = |rows: &[_]| table(&Table { header: header.clone(), rows: rows.to_vec(), links: Vec::new() });
                    (part(newest))
                    @if !earlier.is_empty() {
                        details.fold data-keep="events" { summary { (earlier.len()) " earlier" } (part(earlier)) }
                    }
                }
                Ok(_) => p.empty { "No events in the last hour." },
                Err(why) => p.error { (visible::line(why)) },
            }
        }
    }
}

/// A workload, a namespace or a cluster with metrics.
pub struct MeasuredObject<'a> {
    pub cluster: &'a str,
    /// The namespace. Empty for a whole cluster.
    pub namespace: &'a str,
    /// The target, such as `deployment/checkout` or `namespace/shop`. Empty for a whole cluster.
    pub target: String,
}

impl<'a> MeasuredObject<'a> {
    pub fn of(target: &'a Target) -> MeasuredObject<'a> {
        MeasuredObject {
            cluster: &target.cluster,
            namespace: target.namespace.as_deref().unwrap_or(&target.name),
            target: format!("{}/{}", target.kind.to_ascii_lowercase(), target.name),
        }
    }

    fn chart(&self, file: &str, metric: &str, range: &str, alt: &str) -> Html {
        let place =
            [("cluster", self.cluster), ("namespace", self.namespace), ("target", self.target.as_str())];
        let query = address::query(place.into_iter().chain([("metric", metric), ("range", range)]));
        chart(&format!("/charts/{file}.json?{query}"), &format!("/charts/{file}.svg?{query}"), alt)
    }
}

/// Draws the charts of an object's past usage and of its forecast. A cluster gets no forecast
/// chart, because `nodes forecast` covers that.
pub fn charts(of: &MeasuredObject<'_>, range: Option<&str>) -> Html {
    let range = range.filter(|range| RANGES.contains(range)).unwrap_or("6h");
    html! {
        section aria-labelledby="usage" {
            h2 id="usage" { "Usage" }
            nav.pages aria-label="period" {
                @for one in RANGES { a href={ "?range=" (one) "#usage" } aria-current=[(one == range).then_some("true")] { (one) } }
            }
            div.charts { @for metric in ["cpu", "memory"] {
                (of.chart("usage", metric, range, &format!("{metric} in the last {range}")))
            } }
        }
        @if !of.target.is_empty() {
            section aria-labelledby="forecast" {
                h2 id="forecast" { "Forecast" }
                (of.chart("forecast", "cpu", "24h", "cpu in the next 24 hours, with prediction intervals"))
            }
        }
    }
}
