//! The command `capacity` ranks workloads by their possible saving or by their risk.

use crate::cards::note::InventoryNote;
use crate::cards::{Button, Card, Table, Tone};
use crate::commands::grammar::{CLUSTER, NAMESPACE, OwnLine};
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::fleet::{Cents, FleetPool, FleetRow, Order, Selection, Totals};
use crate::settings::Prices;
use crate::shown::Shown;
use crate::{App, address};
use std::time::Duration;

pub const MAX_ROWS: usize = 15;
const MAX_BUTTONS: usize = 3;
/// How long the answer waits for the replays of standing plans.
const PATIENCE: Duration = Duration::from_secs(10);

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let (cluster, namespace) = (command.text(CLUSTER), command.text(NAMESPACE));
    let listed = app.clusters_for(&caller.who, caller.now).listed;
    if let Some(name) = cluster.filter(|name| !listed.iter().any(|known| known == name)) {
        let reason = format!("There is no cluster '{}'. `clusters` lists them.", name.escape_debug());
        return Err(model::Refusal::Invalid { reason }.into());
    }
    let mut fleet = app.fleet_for(&caller.who, cluster, namespace, PATIENCE, caller.now).await?;
    let order = Order::named(command.text("by").unwrap_or_default());
    order.sort(&mut fleet.rows);
    let card = card(&fleet.rows, &fleet.pools, MAX_ROWS, &app.config.prices);
    let filter = [("cluster", cluster), ("namespace", namespace), ("by", Some(order.name()))];
    let query = address::query(filter.map(|(name, value)| (name, value.unwrap_or_default())));
    let link = Some(format!("/capacity?{query}"));
    let footer = InventoryNote::join(&fleet.notes, " · ");
    Ok(Reply::public(Card { guard: fleet.guard, footer, link, ..card }))
}

/// Draws the first `max_rows`, and sums up the others.
pub fn card(rows: &[FleetRow], pools: &[FleetPool], max_rows: usize, prices: &Prices) -> Card {
    if rows.is_empty() {
        return Card::titled(Tone::Neutral, "There are no workloads here");
    }
    let (shown, rest) = rows.split_at(rows.len().min(max_rows));
    let money = |amount: Cents| amount.words(prices);
    let cells = |row: &FleetRow| {
        let name = format!("{}/{} {}", row.target.cluster, row.namespace(), row.owner());
        let saving = if row.saving().is_positive() { money(row.saving()) } else { "-".into() };
        let advice = Vec::from_iter(row.advice.iter().cloned().chain(row.plan_in_words(prices)));
        vec![name, row.state().0.into(), money(row.cost), saving, advice.join("; ")]
    };
    let others = (!rest.is_empty()).then(|| Totals::of(rest)).map(|others| {
        let name = format!("{} more", others.workloads);
        vec![name, String::new(), money(others.cost), money(others.saving), String::new()]
    });
    let links = shown.iter().map(|row| address::target(&row.target).unwrap_or_default());
    let header = ["workload", "state", "per month", "saving", "advice"];
    let totals = Totals::of(rows);
    let subject = if totals.workloads == 1 {
        "1 workload costs".to_string()
    } else {
        format!("{} workloads cost", totals.workloads)
    };
    let tone = if totals.at_risk > 0 { Tone::Waiting } else { Tone::Neutral };
    let mut sentences = vec![describe(totals, prices)];
    sentences.extend(pools.iter().take(MAX_BUTTONS).map(|pool| pool.in_words(prices)));
    Card {
        text: Some(Shown::own(sentences.join(" "))),
        table: Table::new(&header, shown.iter().map(cells).chain(others), links),
        buttons: [resize_buttons(shown), plan_buttons(shown), pool_buttons(pools)].concat(),
        ..Card::titled(tone, format!("{subject} {} per month", money(totals.cost)))
    }
}

fn describe(totals: Totals, prices: &Prices) -> String {
    let mut sentences = Vec::new();
    let (by_sizes, by_plans) = (totals.size_saving, totals.saving - totals.size_saving);
    if by_sizes.is_positive() {
        sentences.push(format!("Lower requests would save {} per month.", by_sizes.words(prices)));
    }
    if by_plans.is_positive() {
        let more = if by_sizes.is_positive() { "more" } else { "per month" };
        sentences.push(format!("Standing plans would save {} {more}.", by_plans.words(prices)));
    }
    if totals.at_risk > 0 {
        let (count, extra) = (totals.at_risk, totals.extra.words(prices));
        sentences.push(format!("At risk: {count}. Fixing that costs {extra} per month."));
    }
    if totals.unknown > 0 {
        sentences.push(format!("Too little history for advice: {}.", totals.unknown));
    }
    if sentences.is_empty() { "Every size is right.".into() } else { sentences.join(" ") }
}

/// Returns a button for each of the first clusters, which applies the advice in these rows.
fn resize_buttons(rows: &[FleetRow]) -> Vec<Button> {
    let selections = Selection::of(rows.iter().filter(|row| row.can_resize()).map(|row| &row.target));
    let button = |(number, Selection { cluster, namespace, only }): (usize, Selection)| {
        let line = format!("resize ns/{namespace} --only {only} -c {cluster}");
        Button::command(&format!("resize-{number}"), &format!("Resize these in {cluster}"), line)
    };
    selections.into_iter().take(MAX_BUTTONS).enumerate().map(button).collect()
}

fn plan_buttons(rows: &[FleetRow]) -> Vec<Button> {
    let button = |(number, FleetRow { target, .. }): (usize, &FleetRow)| {
        let line = format!("hpa propose {}", target.command_arguments());
        Button::command(&format!("plan-{number}"), &format!("Plan for {}", target.name), line)
    };
    rows.iter().filter(|row| row.plan_saving.is_some()).take(MAX_BUTTONS).enumerate().map(button).collect()
}

fn pool_buttons(pools: &[FleetPool]) -> Vec<Button> {
    let button = |(number, pool): (usize, &FleetPool)| {
        Button::command(
            &format!("pool-{number}"),
            &format!("Plan for pool {}", pool.advice.pool),
            pool.command(),
        )
    };
    pools.iter().take(MAX_BUTTONS).enumerate().map(button).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use capacity::load::SizeFinding;

    #[test]
    fn a_size_and_a_plan_of_one_workload_are_not_counted_twice() {
        let row = |name: &str, plan: f64| FleetRow {
            plan_saving: Some(Cents::of(plan)),
            ..FleetRow::example(name, SizeFinding::Oversized, 100.0, 70.0)
        };
        let shown = card(&[row("web", 50.0), row("cart", 10.0)], &[], MAX_ROWS, &Prices::default());
        assert_eq!(
            shown.text.as_deref(),
            Some("Lower requests would save 60.00 USD per month. Standing plans would save 20.00 USD more.")
        );
        assert_eq!(shown.buttons[1].line.as_deref(), Some("hpa propose deployment/web -n shop -c prod-eu"));
    }

    #[test]
    fn the_plan_of_a_pool_has_a_button_and_changes_no_total() {
        let advice =
            capacity::standing::PoolAdvice { pool: "web".into(), pending_minutes: (2, 40), extra: 12.0 };
        let (rows, pools) = (
            [FleetRow::example("web", SizeFinding::Oversized, 100.0, 70.0)],
            [FleetPool { cluster: "prod-eu".into(), advice }],
        );
        let shown = card(&rows, &pools, MAX_ROWS, &Prices::default());
        assert_eq!(
            shown.text.as_deref(),
            Some(
                "Lower requests would save 30.00 USD per month. With a standing plan for pool web in prod-eu, pods \
                 would be pending for 2 min a day instead of 40, for 12.00 USD more per month."
            )
        );
        assert_eq!(shown.buttons[1].line.as_deref(), Some("spare-nodes pool/web -n default -c prod-eu"));
    }

    #[test]
    fn the_rows_and_the_row_of_the_others_add_up_to_the_totals() {
        let row =
            |number: u32| FleetRow::example(&format!("app-{number}"), SizeFinding::Oversized, 30.254, 10.0);
        let shown = card(&(0..1000).map(row).collect::<Vec<_>>(), &[], MAX_ROWS, &Prices::default());
        assert_eq!(shown.title, "1000 workloads cost 30250.00 USD per month");
        assert_eq!(shown.text.as_deref(), Some("Lower requests would save 20250.00 USD per month."));
        let rows = shown.table.unwrap().rows;
        let amount = |cell: &str| cell.trim_end_matches(" USD").parse::<f64>().unwrap();
        let sums = [2, 3].map(|column| rows.iter().map(|row| amount(&row[column])).sum::<f64>());
        assert_eq!((rows.len(), sums), (MAX_ROWS + 1, [30_250.0, 20_250.0]));
        let line = shown.buttons[0].line.as_deref().unwrap();
        assert!(line.starts_with("resize ns/shop --only deployment/app-0,deployment/app-1,"), "{line}");
        assert!(line.ends_with(",deployment/app-14 -c prod-eu"), "{line}");
    }
}
