//! What the card of a request says about the watch of the service's signals.

use super::card::{Card, Picture, Tone};
use super::field::CardField;
use super::picture::store_sketch;
use super::sketch::Sketch;
use crate::App;
use crate::access::Guard;
use jiff::tz::TimeZone;
use ledger::RequestView;
use model::{MaskedPlan, Phase, PictureId, RequestState};
use std::time::Duration;

/// Announces the watch to approvers, shows it while it lasts, and marks its warning.
pub(super) fn describe(app: &App, view: &RequestView, card: &mut Card) {
    let request = &view.request;
    let is_watching =
        view.run.as_ref().is_some_and(|run| run.phase == Phase::Verify && run.signals.is_some());
    match request.state {
        RequestState::Planned | RequestState::Awaiting | RequestState::Approved => {
            let text = announcement(app, &request.plan);
            let at = card.key_field_count();
            card.fields.splice(at..at, text.map(|text| CardField::key("Afterwards", text)));
        }
        RequestState::Verifying if is_watching && request.cancel.is_none() => {
            card.status = Some("Pods ready".into());
        }
        RequestState::Succeeded if request.outcome.as_deref().is_some_and(|outcome| outcome.got_worse()) => {
            (card.tone, card.finished) = (Tone::Bad, false);
            card.status = Some("Done, but worse".into());
        }
        _ => {}
    }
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
