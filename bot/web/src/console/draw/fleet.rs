//! Draws the page Capacity.

use super::home::{Capacity, capacity};
use super::layout::{CurrentPage, page};
use super::parts::tone;
use crate::console::auth::viewer::Viewer;
use app::address;
use app::cards::visible;
use app::fleet::{Fleet, FleetRow, Order, Totals};
use app::settings::Prices;
use maud::{Html, html};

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
}

impl CapacityPage<'_> {
    pub fn draw(&self, viewer: &Viewer) -> Html {
        let rows = &self.fleet.rows;
        let main = html! {
            h1 { "Capacity" }
            (self.filter())
            @for note in &self.fleet.notes { p.notice.tone-waiting.fleet-note { (visible::line(&note.to_string())) } }
            @if rows.is_empty() { p.empty { "There are no workloads here." } } @else {
                (self.totals(Totals::of(rows)))
                form.fleet method="get" action="/capacity/resize" {
                    (self.table())
                    @if rows.iter().any(FleetRow::can_resize) {
                        div.buttons {
                            button.button.primary { "Resize selected…" }
                            span.small { "One request for each cluster. If Git manages them, its card offers one pull request." }
                        }
                    }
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

    fn totals(&self, totals: Totals) -> Html {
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
        let (shown, rest) = self.fleet.rows.split_at(self.fleet.rows.len().min(MAX_ROWS));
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
                    @if row.can_resize() {
                        input type="checkbox" name="pick" value=(target.key()) aria-label={ "Select " (visible::line(&target.name)) ", " (visible::line(&place)) };
                    }
                    div {
                        a href=[address::target(target)] { (visible::line(&target.name)) }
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
                }
            }
        }
    }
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
