//! What cards and the audit log say about a standing plan.

use super::{Button, ButtonAction, Card, CardField, draw};
use crate::App;
use crate::shown::Shown;
use capacity::catalogue::scaling_in_words;
use ledger::{Entry, LedgerError};
use model::{
    Placeholders, PlanEnd, PreviousScaling, Prices, Request, RequestState, ScalerSetting, StandingPlan,
};
use serde::Deserialize;

/// Adds whether the plan of a request runs. If so, also what it has saved, and the button that ends it.
pub(super) async fn describe(app: &App, request: &Request, card: &mut Card) -> Result<(), LedgerError> {
    if request.plan.flow.standing.is_empty() || request.state != RequestState::Succeeded {
        return Ok(());
    }
    let cluster = &request.plan.target.cluster;
    let mut own = app.ledger.standing().active(Some(cluster)).await?;
    own.retain(|plan| plan.request() == request.id && plan.progress().ending.is_none());
    let state = if own.is_empty() { "has ended" } else { "is running" };
    card.fields.insert(0, CardField::key("Standing plan", Shown::own(state.to_string())));
    // A runbook can have other changes beside its plans.
    if !matches!(request.plan.flow.standing.as_slice(), [terms] if terms.target(cluster).key() == request.plan.target.key())
    {
        return Ok(());
    }
    let Some(plan) = own.pop() else {
        card.buttons.retain(|button| !button.is(ButtonAction::Undo));
        return Ok(());
    };
    if let Some(field) = saved_so_far(&plan, &app.prices_in(cluster)) {
        card.fields.insert(1, field);
    }
    if let Some(undo) = card.buttons.iter_mut().find(|button| button.is(ButtonAction::Undo)) {
        *undo = end_button(&plan);
    }
    Ok(())
}

pub fn saved_so_far(plan: &StandingPlan, prices: &Prices) -> Option<CardField> {
    let saved = plan.progress().saved.filter(|saved| saved.minutes > 0)?;
    let mut result = result(prices.of_hours(saved.request_hours), saved.minutes, prices);
    if matches!(plan, StandingPlan::Pool(_)) {
        result += &format!("; pods were pending for {} min less, by a replay", saved.relieved_minutes.max(0));
    }
    Some(CardField::key("So far", Shown::own(result)))
}

/// Returns a text such as `saved 12 USD in 7 d`.
pub fn result(saved: f64, minutes: u32, prices: &Prices) -> String {
    let verb = if saved < 0.0 { "cost an extra" } else { "saved" };
    format!("{verb} {} in {}", prices.words(saved.abs()), draw::span(60 * u64::from(minutes)))
}

pub fn end_command(plan: &StandingPlan) -> String {
    let arguments = plan.target().command_arguments();
    match plan {
        StandingPlan::Pods(_) => format!("hpa rollback {arguments}"),
        StandingPlan::Pool(_) => format!("spare-nodes {}", arguments.replacen(' ', " 0 ", 1)),
    }
}

pub fn end_button(plan: &StandingPlan) -> Button {
    Button::command("end", "End the plan", end_command(plan))
}

pub fn why_it_ends(end: &PlanEnd) -> String {
    match end {
        PlanEnd::TimeIsOver => "Its time is over.".into(),
        PlanEnd::TakenBack => "Somebody has taken it back.".into(),
        PlanEnd::Replaced => "A newer plan replaces it.".into(),
        PlanEnd::Gone => "Somebody has deleted its autoscaler.".into(),
        PlanEnd::Reverted => "Something, such as Argo CD or Flux, keeps reverting its steps.".into(),
        PlanEnd::Overridden => "Somebody else has scaled its placeholders.".into(),
        PlanEnd::Shortage { minutes, previous_minutes } => format!(
            "The pods were short of CPU for {minutes} min, instead of {previous_minutes} min without the plan."
        ),
        PlanEnd::WorseSignals(figures) => format!("The service got worse: {figures}."),
        PlanEnd::ForecastError { percent, limit_percent } => {
            format!("The forecast was off by {percent} %, and the limit is {limit_percent} %.")
        }
    }
}

/// Describes an entry of the audit log. Returns `None` if it is not about a standing plan.
pub fn sentence(entry: &Entry) -> Option<String> {
    let body = &entry.body;
    let setting = |name: &str| ScalerSetting::deserialize(&body[name]).ok();
    let spare = |name: &str| Placeholders::deserialize(&body[name]).ok().map(Placeholders::nodes);
    Some(match entry.kind.as_str() {
        "plan.begun" => "The standing plan began.".into(),
        "plan.step" => match spare("from").zip(spare("to")) {
            Some((from, to)) => format!("The standing plan set the spare nodes from {from} to {to}."),
            None => format!("The standing plan {}.", step(setting("from")?, setting("to")?)),
        },
        "plan.step_failed" => "A step of the standing plan failed.".into(),
        "plan.step_unknown" => "The result of a step of the standing plan is unknown.".into(),
        "plan.giving_back" if body["to"].is_null() => {
            "The standing plan began to delete its placeholders.".into()
        }
        "plan.giving_back" => {
            let previous = PreviousScaling::deserialize(&body["to"]).ok()?;
            format!("The standing plan began to restore {}.", scaling_in_words(&previous))
        }
        "plan.ended" => {
            format!("The standing plan ended. {}", why_it_ends(&PlanEnd::deserialize(&body["why"]).ok()?))
        }
        _ => return None,
    })
}

fn step(from: ScalerSetting, to: ScalerSetting) -> String {
    let percent = |target: Option<u32>| target.map_or("none".into(), |target| format!("{target} %"));
    let window =
        |seconds: Option<u32>| seconds.map_or("the default".into(), |seconds| draw::span(seconds.into()));
    let fields = [
        ("the minimum", from.min.to_string(), to.min.to_string()),
        ("the maximum", from.max.to_string(), to.max.to_string()),
        ("the CPU target", percent(from.target), percent(to.target)),
        ("the scale-down window", window(from.down_window_s), window(to.down_window_s)),
    ];
    let changed = fields.into_iter().filter(|(_, from, to)| from != to);
    let changes = Vec::from_iter(changed.map(|(name, from, to)| format!("{name} from {from} to {to}")));
    if changes.is_empty() {
        "wrote its settings again".into()
    } else {
        format!("set {}", changes.join(", and "))
    }
}
