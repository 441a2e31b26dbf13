//! Draws the home page.

use super::layout::{CurrentPage, page};
use super::parts::{cluster_badge, health_pill};
use super::{incident, request};
use crate::console::auth::viewer::Viewer;
use app::access::incidents::IncidentList;
use app::address;
use app::cards::{ListedRequest, visible};
use app::snapshots::ExpectedShortage;
use cluster::ClusterHealth;
use maud::{Html, html};
use model::RequestId;
use model::incident::{Incident, Silence};

pub struct HomePage<'a> {
    pub viewer: &'a Viewer,
    pub incidents: &'a IncidentList,
    pub silences: &'a [Silence],
    pub now: jiff::Timestamp,
    /// Requests that wait for an approval by anybody.
    pub waiting: &'a [ListedRequest],
    /// The number of such requests that the page does not list.
    pub more_waiting: usize,
    /// The ids of all such requests, also those that the page does not list.
    pub awaiting: &'a [RequestId],
    /// Started requests that wait for an answer by anybody.
    pub asking: &'a [ListedRequest],
    /// Approved requests that have not started yet.
    pub approved: &'a [ListedRequest],
    pub changes: &'a [ListedRequest],
    /// All clusters. `None` stands for a cluster that has not responded yet.
    pub clusters: &'a [(String, Option<ClusterHealth>)],
    pub capacity: &'a Capacity,
    pub is_production: &'a dyn Fn(&str) -> bool,
}

#[derive(Default)]
pub struct Capacity {
    pub shortages: Vec<ClusterShortage>,
    /// The clusters with a Prometheus, but without a complete forecast.
    pub unanswered: Vec<(String, NoAnswer)>,
}

#[derive(Clone, Copy)]
pub enum NoAnswer {
    Loading,
    Failed,
}

pub struct ClusterShortage {
    pub cluster: String,
    pub what: ExpectedShortage,
}

impl HomePage<'_> {
    pub fn draw(&self) -> Html {
        page(
            "Home",
            CurrentPage::Home,
            self.viewer,
            html! {
                h1.hush { "Home" }
                div.columns id="live" data-refresh="5" {
                    div { (self.open_incidents()) (self.asking()) (self.waiting()) (self.approved()) (self.changes()) }
                    div { (self.clusters()) (capacity(self.capacity)) }
                }
            },
        )
    }

    fn open_incidents(&self) -> Html {
        let is_production = |one: &Incident| (self.is_production)(one.group.cluster().unwrap_or_default());
        html! {
            section aria-labelledby="incidents" {
                h2 id="incidents" { a href="/incidents" { "Open incidents" } }
                @if self.incidents.rows.is_empty() { p.empty { "No open incidents." } }
                ol.requests {
                    @for (one, handling) in &self.incidents.rows {
                        (incident::row(one, handling, is_production(one), self.awaiting, self.silences, self.now))
                    }
                }
                @if let Some(more) = self.incidents.more_text() { p.small { a href="/incidents" { (more) } } }
            }
        }
    }

    fn asking(&self) -> Html {
        html! {
            @if !self.asking.is_empty() {
                section aria-labelledby="asking" {
                    h2 id="asking" { "Waiting for a decision" }
                    (self.requests(self.asking))
                }
            }
        }
    }

    fn waiting(&self) -> Html {
        html! {
            section aria-labelledby="waiting" {
                h2 id="waiting" { a href="/requests?state=awaiting" { "Waiting for approval" } }
                @if self.waiting.is_empty() { p.empty { "No request waits for an approval." } }
                (self.requests(self.waiting))
                @if self.more_waiting > 0 { p.small { a href="/requests?state=awaiting" { (self.more_waiting) " more" } } }
            }
        }
    }

    fn approved(&self) -> Html {
        html! {
            @if !self.approved.is_empty() {
                section aria-labelledby="approved" {
                    h2 id="approved" { a href="/requests?state=approved" { "Not started yet" } }
                    (self.requests(self.approved))
                }
            }
        }
    }

    fn changes(&self) -> Html {
        html! {
            section aria-labelledby="changes" {
                h2 id="changes" { a href="/requests" { "Recent changes by Petrel" } }
                @if self.changes.is_empty() { p.empty { "Petrel has changed nothing yet." } }
                (self.requests(self.changes))
            }
        }
    }

    fn requests(&self, all: &[ListedRequest]) -> Html {
        html! {
            ol.requests { @for one in all { (request::row(one, (self.is_production)(&one.request.plan.target.cluster), &[])) } }
        }
    }

    fn clusters(&self) -> Html {
        html! {
            section aria-labelledby="clusters" {
                h2 id="clusters" { a href="/clusters" { "Clusters" } }
                @if self.clusters.is_empty() { p.empty { "No clusters." } }
                ul.list {
                    @for (name, health) in self.clusters {
                        li data-cluster=(name) {
                            a href=(address::cluster(name)) { (cluster_badge(name, (self.is_production)(name))) }
                            (health_pill(health.as_ref()))
                            @if let Some(trouble) = health.as_ref().and_then(|health| health.trouble.as_ref()) {
                                p.small { (visible::line(trouble)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Lists resources that will soon run out.
pub fn capacity(Capacity { shortages: all, unanswered }: &Capacity) -> Html {
    html! {
        section aria-labelledby="capacity" {
            h2 id="capacity" { "Disks and nodes that will soon be full" }
            @for (cluster, why) in unanswered {
                p.empty { "No complete forecast for " (cluster) ": " @match why {
                    NoAnswer::Loading => { "the data is still loading." },
                    NoAnswer::Failed => { "reading the data has failed. " code { "petrel check" } " tests the cluster and its Prometheus." },
                } }
            }
            @if unanswered.is_empty() && all.is_empty() { p.empty { "None is forecast to be full within 30 days. Only clusters with a Prometheus have forecasts." } }
            ul.list {
                @for one in all {
                    li {
                        span { (visible::line(&one.what.what)) }
                        span class={ "pill tone-" (if one.what.days < 3.0 { "bad" } else { "waiting" }) } { (left(one.what.days)) }
                        p.small {
                            (one.cluster)
                            @if let Some(namespace) = &one.what.namespace { ", namespace " (visible::line(namespace)) }
                        }
                    }
                }
            }
        }
    }
}

fn left(days: f64) -> String {
    match days {
        days if days < 1.0 => "today".into(),
        days if days < 2.0 => "in 1 day".into(),
        days => format!("in {days:.0} days"),
    }
}
