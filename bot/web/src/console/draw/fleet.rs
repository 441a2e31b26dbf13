//! Draws the page Capacity.

use super::home::{Capacity, capacity};
use super::layout::{CurrentPage, page};
use super::parts::tone;
use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::Offers;
use app::address;
use app::cards::visible;
use app::fleet::{Fleet, FleetPool, FleetRow, Order, Totals};
use app::settings::Prices;
use base64::{Engine, engine::general_purpose::STANDARD};
use maud::{DOCTYPE, Html, html};
use model::{Target, action_name};

/// The page sums up the workloads after these in one row.
const MAX_ROWS: usize = 200;

pub struct CapacityPage<'a> {
    /// The rows are in the order of the page.
    pub fleet: &'a Fleet,
    pub order: Order,
    /// The clusters that the reader can choose.
    pub clusters: &'a [String],
    pub cluster: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub full: &'a Capacity,
    pub prices: &'a Prices,
    pub offers: Offers<'a>,
}

impl CapacityPage<'_> {
    pub fn draw(&self, viewer: &Viewer) -> Html {
        let rows = &self.fleet.rows;
        let table = FleetTable { rows, prices: self.prices, offers: Some(self.offers) };
        let main = html! {
            h1 { "Capacity" }
            (self.filter())
            @for note in &self.fleet.notes { p.notice.tone-waiting.fleet-note { (visible::line(&note.to_string())) } }
            @if rows.is_empty() { p.empty { "There are no workloads here." } } @else {
                (table.totals())
                form.fleet method="get" action="/capacity/resize" {
                    (table.table())
                    @if rows.iter().take(MAX_ROWS).any(|row| table.can_resize(row)) {
                        div.buttons {
                            button.button.primary { "Resize selected…" }
                            span.small { "One request for each cluster. If Git manages them, its card offers one pull request." }
                        }
                    }
                }
            }
            @for pool in &self.fleet.pools {
                @let is_offered = (self.offers)("spare-nodes", Some(&pool.cluster), None);
                p {
                    (visible::line(&pool.in_words(self.prices)))
                    @if is_offered { " " a.button href=(pool_form(pool)) { "Propose a plan" } }
                }
            }
            div.fleet-full { (capacity(self.full)) }
        };
        page("Capacity", CurrentPage::Capacity, viewer, main)
    }

    fn filter(&self) -> Html {
        html! {
            form.filter method="get" action="/capacity" role="search" {
                label { span { "Cluster" } select name="cluster" {
                    option value="" { "All" }
                    @for name in self.clusters {
                        option value=(name) selected[self.cluster == Some(name.as_str())] { (name) }
                    }
                } }
                label {
                    span { "Namespace" }
                    input name="namespace" value=(visible::line(self.namespace.unwrap_or_default())) placeholder="All" maxlength="63";
                }
                label { span { "Rank by" } select name="by" {
                    @for order in Order::ALL {
                        option value=(order.name()) selected[order == self.order] { (app::cards::draw::upper(order.name())) }
                    }
                } }
                button.button { "Show" }
            }
        }
    }
}

struct FleetTable<'a> {
    rows: &'a [FleetRow],
    prices: &'a Prices,
    /// `None` in a file, which has all rows and no links.
    offers: Option<Offers<'a>>,
}

impl FleetTable<'_> {
    fn is_offered(&self, command: &str, target: &Target) -> bool {
        self.offers.is_some_and(|offers| offers(command, Some(&target.cluster), target.namespace.as_deref()))
    }

    fn can_resize(&self, row: &FleetRow) -> bool {
        row.can_resize() && self.is_offered(action_name::RESIZE, &row.target)
    }

    fn totals(&self) -> Html {
        let totals = Totals::of(self.rows);
        html! {
            dl.totals {
                div { dt { "Cost per month" } dd { (totals.cost.words(self.prices)) } }
                div { dt { "Possible saving" } dd { (totals.saving.words(self.prices)) } }
                div { dt { "Workloads at risk" } dd { (totals.at_risk) " of " (totals.workloads) } }
                div { dt { "Cost of fixing them" } dd { (totals.extra.words(self.prices)) } }
            }
        }
    }

    fn table(&self) -> Html {
        let (shown, rest) = self.rows.split_at(self.rows.len().min(if self.offers.is_some() {
            MAX_ROWS
        } else {
            usize::MAX
        }));
        html! {
            div.scroll tabindex="0" role="group" aria-label="Workloads" {
                table.rows {
                    thead { tr {
                        th scope="col" { "Workload" } th scope="col" { "State" }
                        @for name in ["Pods", "Per month", "Saving"] { th.number scope="col" { (name) } }
                        th scope="col" { "Advice" }
                    } }
                    tbody {
                        @for row in shown { (self.row(row)) }
                        @if !rest.is_empty() {
                            @let others = Totals::of(rest);
                            tr {
                                td { (others.workloads) " more" } td {} td {}
                                td.number data-column="Per month" { (others.cost.words(self.prices)) }
                                td.number data-column="Saving" { (others.saving.words(self.prices)) }
                                td.long { "Choose a cluster or a namespace to see them." }
                            }
                        }
                    }
                }
            }
        }
    }

    fn row(&self, row: &FleetRow) -> Html {
        let (target, (state, state_tone)) = (&row.target, row.state());
        let place = format!("{} in {}/{}", target.kind, target.cluster, row.namespace());
        html! {
            tr {
                td.pick {
                    @if self.can_resize(row) {
                        input type="checkbox" name="pick" value=(target.key()) aria-label={ "Select " (visible::line(&target.name)) ", " (visible::line(&place)) };
                    }
                    div {
                        a href=[address::target(target).filter(|_| self.offers.is_some())] { (visible::line(&target.name)) }
                        p.small { (visible::line(&place)) }
                    }
                }
                td { span class={ "pill tone-" (tone(state_tone)) } { (state) } }
                td.number data-column="Pods" { (row.pods_in_words()) }
                td.number data-column="Per month" { (row.cost.words(self.prices)) }
                td.number data-column="Saving" { @if row.saving().is_positive() { (row.saving().words(self.prices)) } }
                td.long {
                    @for line in &row.advice { p { (visible::line(line)) } }
                    @if row.extra().is_positive() { p.small { "Costs " (row.extra().words(self.prices)) " more." } }
                    @if let Some(plan) = row.plan_in_words(self.prices) {
                        p { (plan) }
                        @if self.is_offered(action_name::HPA, target) { p { a.button href=(plan_form(target)) { "Propose a plan" } } }
                    }
                }
            }
        }
    }
}

fn plan_form(Target { cluster, namespace, kind, name, .. }: &Target) -> String {
    let workload = format!("{}/{name}", kind.to_lowercase());
    address::command("hpa", cluster, namespace.as_deref(), &workload, &[("do", "propose")])
}

fn pool_form(FleetPool { cluster, advice }: &FleetPool) -> String {
    address::command(
        "spare-nodes",
        cluster,
        Some(FleetPool::NAMESPACE),
        &format!("pool/{}", advice.pool),
        &[],
    )
}

/// Draws the rows and SVG charts as a standalone HTML file. `basis` says where its figures come from.
pub fn file(
    cluster: &str,
    basis: &str,
    rows: &[FleetRow],
    pools: &[FleetPool],
    prices: &Prices,
    charts: &[FleetChart],
) -> Html {
    let table = FleetTable { rows, prices, offers: None };
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "Capacity of " (visible::line(cluster)) }
                style { (Html::from_already_escaped_const(include_str!("../assets/console.css"))) }
            }
            body { main {
                h1 { "Capacity of " (visible::line(cluster)) }
                p.fleet-note { (basis) " A standing plan lets Petrel scale pods or nodes ahead of their load." }
                (table.totals())
                @for pool in pools { p.fleet-note { (visible::line(&pool.in_words(prices))) } }
                div.fleet { (table.table()) }
                @for FleetChart { title, svg } in charts {
                    p { img.fleet-chart alt=(visible::line(title)) src={ "data:image/svg+xml;base64," (STANDARD.encode(svg)) }; }
                }
            } }
        }
    }
}

pub struct FleetChart {
    pub title: String,
    pub svg: String,
}

/// Draws the links to the forms for a selection that spans clusters.
pub fn one_for_each_cluster(viewer: &Viewer, forms: &[(String, String)]) -> Html {
    let main = html! {
        h1 { "Resize in " (forms.len()) " clusters" }
        p { "Each cluster gets its own request." }
        div.buttons { @for (cluster, form) in forms { a.button href=(form) { "Resize in " (visible::line(cluster)) } } }
    };
    page("Capacity", CurrentPage::Capacity, viewer, main)
}
