//! What the card of a request says about the watch of the service's signals.

use super::button::Button;
use super::card::{Card, Picture, Tone};
use super::field::CardField;
use super::picture::store_sketch;
use super::sketch::Sketch;
use crate::App;
use crate::access::Guard;
use crate::shown::Shown;
use jiff::tz::TimeZone;
use ledger::RequestView;
use model::{MaskedPlan, ObjectRef, Phase, PictureId, RequestState, Target};
use std::time::Duration;

const MAX_BUTTONS: usize = 3;

/// Announces the watch to approvers, shows it while it lasts, and marks its warning.
pub(super) fn describe(app: &App, view: &RequestView, card: &mut Card) {
    let request = &view.request;
    let is_watching =
        view.run.as_ref().is_some_and(|run| run.phase == Phase::Verify && run.signals.is_some());
    match request.state {
        RequestState::Planned | RequestState::Awaiting | RequestState::Approved => {
            let text = announcement(app, &request.plan);
            let at = card.key_field_count();
            card.fields.splice(at..at, text.map(|text| CardField::key("Afterwards", Shown::own(text))));
        }
        RequestState::Verifying if is_watching && request.cancel.is_none() => {
            card.status = Some("Pods ready".into());
        }
        RequestState::Succeeded if request.outcome.as_deref().is_some_and(|outcome| outcome.got_worse()) => {
            (card.tone, card.finished) = (Tone::Bad, false);
            card.status = Some("Done, but worse".into());
        }
        RequestState::Unverified => {
            let watched = view.run.iter().flat_map(|run| &run.signals).flat_map(|watch| &watch.workloads);
            let buttons = check_again(&request.plan, Vec::from_iter(watched.map(|one| &one.object)));
            card.buttons.splice(0..0, buttons);
        }
        _ => {}
    }
}

/// Returns a button for each of the first workloads, which asks for its verdict.
fn check_again(plan: &MaskedPlan, workloads: Vec<&ObjectRef>) -> Vec<Button> {
    let button = |(index, one): (usize, &&ObjectRef)| {
        let label =
            if workloads.len() > 1 { format!("Check {} again", one.name) } else { "Check again".into() };
        let target = Target::new(&plan.target.cluster, one.namespace.as_deref(), &one.kind, &one.name);
        Button::command(&format!("verify-{index}"), &label, format!("verify {}", target.command_arguments()))
    };
    workloads.iter().enumerate().take(MAX_BUTTONS).map(button).collect()
}

fn announcement(app: &App, plan: &MaskedPlan) -> Option<String> {
    let seconds = app.clusters.get(&plan.target.cluster).ok()?.prometheus().ok()?.config().watch_s;
    if seconds == 0 || plan.watched_workloads().is_empty() {
        return None;
    }
    let lasts = text::duration::show(Duration::from_secs(seconds));
    let reaction = if plan.why_kept_if_worse().is_some() { "warns" } else { "undoes the change" };
    Some(format!(
        "If Prometheus has errors, latency or restarts of this service, Petrel watches them for {lasts}, \
         and {reaction} if they clearly rise"
    ))
}

/// Returns the picture of the signal that has decided the watch. Draws it at the first call.
pub async fn picture(app: &App, view: &RequestView) -> Option<Picture> {
    let run = view.run.as_ref()?;
    let watch = run.signals.as_ref()?;
    let (plot, id) = (watch.plot.as_ref()?, PictureId(run.id.0));
    if let Ok(Some(kept)) = app.ledger.chat().picture(id).await {
        return Some(Picture { id, alt: kept.alt });
    }
    let unit = Some(plot.signal.unit()).filter(|unit| !unit.is_empty()).map(|unit| format!(" in {unit}"));
    let sketch = Sketch {
        title: format!("{} of {}{}", plot.signal, plot.workload, unit.unwrap_or_default()),
        points: plot.points.iter().map(|(at, value)| (*at, plot.signal.in_unit(*value))).collect(),
        bound: None,
        mark: ("change", watch.began.as_second()),
        zone: TimeZone::UTC,
    };
    let (alt, guard) =
        (format!("{} before and after the change", sketch.title), Guard::request(&view.request));
    store_sketch(id, &app.ledger, alt, &guard, sketch).await
}
