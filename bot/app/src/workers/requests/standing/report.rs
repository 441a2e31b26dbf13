//! The cards about a standing plan: what it has saved, why it has ended, and that it is stuck.

use crate::access::guard::Guard;
use crate::cards::{Card, Table, Tone, draw, standing};
use crate::shown::Shown;
use capacity::catalogue::scaling_in_words;
use capacity::standing::PlanReview;
use forecast::capacity::scaling::PodUsage;
use forecast::capacity::watch::Bounds;
use model::{PlanEnd, Prices, Request, StandingPlan};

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
    let (tone, title, text) = match &plan.state.ending {
        Some(end) => {
            let result = result.map(|result| format!(" It {result}.")).unwrap_or_default();
            let (tone, why) = ending(end, plan);
            (tone, "has ended".to_string(), Some(format!("{why}{result}")))
        }
        None => (Tone::Good, result.unwrap_or_else(|| "has no new measurements".into()), None),
    };
    let table = review.and_then(|review| {
        let row = |label: &str, cell: &dyn Fn(&PodUsage) -> String| {
            vec![label.to_string(), cell(&review.record.planned), cell(&review.record.previous)]
        };
        let own = |label: &str, cell: String| vec![label.to_string(), cell, String::new()];
        let mut rows = vec![
            row("Pods on average", &|usage| format!("{:.1}", usage.mean_pods())),
            row("Cost", &|usage| prices.words(cost(review, usage))),
            row("Minutes short of CPU", &|usage| usage.short_minutes.to_string()),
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
        Table::new(&["", "With the plan", "Without it, replayed"], rows, [])
    });
    let fields = Vec::from_iter(standing::saved_so_far(plan, prices));
    let buttons = Vec::from_iter(plan.state.ending.is_none().then(|| standing::end_button(plan)));
    Card { text: text.map(Shown::own), table, fields, buttons, ..about(request, plan, tone, &title) }
}

fn ending(end: &PlanEnd, plan: &StandingPlan) -> (Tone, String) {
    let why = standing::why_it_ends(end);
    let restored = format!("{why} The workload is back at {}.", scaling_in_words(&plan.state.previous));
    match end {
        PlanEnd::TakenBack | PlanEnd::Replaced | PlanEnd::Gone => (Tone::Neutral, why),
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
        "The cluster refuses to change the autoscaler, so it keeps its last settings. Petrel tries again every \
         3 minutes, and its log has the cause. To end the plan, type `{end}`."
    );
    let buttons = vec![standing::end_button(plan)];
    Card { text: Some(Shown::own(text)), buttons, ..about(request, plan, Tone::Urgent, "is stuck") }
}

fn about(request: &Request, plan: &StandingPlan, tone: Tone, news: &str) -> Card {
    let (workload, cluster) = (&plan.terms.workload, &plan.cluster);
    let place = workload.namespace.as_deref().unwrap_or_default();
    let title =
        format!("The standing plan of {} {} in {cluster}/{place} {news}", workload.kind, workload.name);
    Card {
        guard: Guard::request(request),
        link: Some(format!("/requests/{}", request.id)),
        ..Card::titled(tone, title)
    }
}
