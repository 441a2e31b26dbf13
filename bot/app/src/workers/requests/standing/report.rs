//! The cards about a standing plan: what it has saved, why it has ended, and what is in its way.

use crate::access::guard::Guard;
use crate::cards::{Button, Card, Table, Tone, draw, standing};
use crate::shown::Shown;
use capacity::catalogue::scaling_in_words;
use capacity::plans::NearLimit;
use capacity::standing::PlanReview;
use forecast::capacity::scaling::PodUsage;
use forecast::capacity::watch::Bounds;
use model::{PlanEnd, Prices, Request, StandingPlan, Target};

pub(super) fn card(
    prices: &Prices,
    watch: &Bounds,
    request: &Request,
    plan: &StandingPlan,
    review: Option<&PlanReview>,
) -> Card {
    let cost = |review: &PlanReview, usage: &PodUsage| review.cost(usage, prices);
    let result =
        review.map(|review| standing::result(review.saved(prices), review.record.planned.minutes, prices));
    let (tone, title, text) = match &plan.progress().ending {
        Some(end) => {
            let result = result.map(|result| format!(" It {result}.")).unwrap_or_default();
            let (tone, why) = ending(end, plan);
            (tone, "has ended".to_string(), Some(format!("{why}{result}")))
        }
        None => (Tone::Good, result.unwrap_or_else(|| "has no new measurements".into()), None),
    };
    let [count, short, with_plan] = match plan {
        StandingPlan::Pods(_) => ["Pods on average", "Minutes short of CPU", "With the plan"],
        StandingPlan::Pool(_) => {
            ["Nodes on average", "Minutes with pending pods", "With its steps, replayed"]
        }
    };
    let table = review.and_then(|review| {
        let row = |label: &str, cell: &dyn Fn(&PodUsage) -> String| {
            vec![label.to_string(), cell(&review.record.planned), cell(&review.record.previous)]
        };
        let own = |label: &str, cell: String| vec![label.to_string(), cell, String::new()];
        let mut rows = vec![
            row(count, &|usage| format!("{:.1}", usage.mean_pods())),
            row("Cost", &|usage| prices.words(cost(review, usage))),
            row(short, &|usage| usage.short_minutes.to_string()),
        ];
        rows.extend(
            review.record.error.map(|error| own("Forecast error", format!("{:.0} %", 100.0 * error))),
        );
        rows.extend(review.slowest_start.map(|took| {
            let limit = draw::span(watch.start.as_secs());
            let above =
                if took > watch.start { format!(", above the limit of {limit}") } else { String::new() };
            own("Start of the slowest pod", format!("{}{above}", draw::span(took.as_secs())))
        }));
        Table::new(&["", with_plan, "Without it, replayed"], rows, [])
    });
    let fields = Vec::from_iter(standing::saved_so_far(plan, prices));
    let buttons = Vec::from_iter(plan.progress().ending.is_none().then(|| standing::end_button(plan)));
    Card { text: text.map(Shown::own), table, fields, buttons, ..about(request, plan, tone, &title) }
}

fn ending(end: &PlanEnd, plan: &StandingPlan) -> (Tone, String) {
    let why = standing::why_it_ends(end);
    let restored = match plan {
        StandingPlan::Pods(plan) => {
            format!("{why} The workload is back at {}.", scaling_in_words(&plan.state.previous))
        }
        StandingPlan::Pool(_) => format!("{why} Its placeholders are deleted."),
    };
    match end {
        PlanEnd::TakenBack | PlanEnd::Replaced | PlanEnd::Gone => (Tone::Neutral, why),
        PlanEnd::Overridden => {
            (Tone::Waiting, format!("{why} They stay, and keep their nodes, until you delete them."))
        }
        PlanEnd::TimeIsOver => (Tone::Neutral, restored),
        PlanEnd::Reverted
        | PlanEnd::Shortage { .. }
        | PlanEnd::WorseSignals(_)
        | PlanEnd::ForecastError { .. } => (Tone::Bad, restored),
    }
}

pub(super) fn refused(request: &Request, plan: &StandingPlan) -> Card {
    let end = standing::end_command(plan);
    let text = format!(
        "The cluster refuses its steps, so the last settings stay. Petrel tries again every few \
         minutes, and its log has the cause. To end the plan, type `{end}`."
    );
    let buttons = vec![standing::end_button(plan)];
    Card { text: Some(Shown::own(text)), buttons, ..about(request, plan, Tone::Urgent, "is stuck") }
}

pub(super) fn cramped(
    request: &Request,
    plan: &StandingPlan,
    NearLimit { needed, limit }: NearLimit,
) -> Card {
    let text = format!(
        "With its spare nodes, the pool needs {needed} nodes, and it may have {limit}. Pods beyond that limit stay pending."
    );
    let line = format!("nodes forecast -c {}", plan.target().cluster);
    let buttons = vec![Button::command("forecast", "Forecast the nodes", line)];
    Card {
        text: Some(Shown::own(text)),
        buttons,
        ..about(request, plan, Tone::Waiting, "is near the pool's limit")
    }
}

fn about(request: &Request, plan: &StandingPlan, tone: Tone, news: &str) -> Card {
    let Target { cluster, namespace, kind, name, .. } = plan.target();
    let title =
        format!("The standing plan of {kind} {name} in {cluster}/{} {news}", namespace.unwrap_or_default());
    Card {
        guard: Guard::request(request),
        link: Some(format!("/requests/{}", request.id)),
        ..Card::titled(tone, title)
    }
}
