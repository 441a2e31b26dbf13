//! Presents the measurements of an applied proposal, as a card and as an audit log entry.

use crate::access::Guard;
use crate::cards::{Card, Table, Tone, UnreadSummary, draw};
use forecast::capacity::watch::{Bounds, WatchRecord};
use ledger::Request;
use serde_json::{Value, json};
use std::time::Duration;

/// Why Petrel posts the measurements.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReportReason {
    ForecastEnded,
    /// A measurement has exceeded a limit, so Petrel requests a rollback.
    Rollback,
}

/// Returns the card that compares the measurements with their limits.
pub(super) fn report_card(
    request: &Request,
    bounds: &Bounds,
    measurements: Option<WatchRecord>,
    reason: ReportReason,
) -> Card {
    let rolls_back = reason == ReportReason::Rollback;
    let measured = measurements.filter(|measured| !measured.watched.is_zero());
    let percent = |share: f64| format!("{:.0} %", 100.0 * share);
    let overloaded_share =
        measured.map(|measured| measured.short_minutes * 60.0 / measured.watched.as_secs_f64());
    let duration = |time: Duration| draw::span(time.as_secs());
    let none = || "none".to_string();
    let rows = [
        [
            "Average forecast error".into(),
            measured.and_then(|measured| measured.error).map_or_else(none, percent),
            percent(bounds.error),
        ],
        [
            format!("Time above {} CPU", percent(bounds.cpu)),
            overloaded_share.map_or_else(none, percent),
            percent(bounds.short),
        ],
        [
            "Start of the slowest new pod".into(),
            measured.and_then(|measured| measured.slowest_start).map_or_else(none, duration),
            duration(bounds.start),
        ],
    ];
    let (tone, result) = match measured.and_then(|measured| measured.outside(bounds)) {
        Some(why) if rolls_back => (Tone::Bad, format!("{why}. Petrel requests a rollback")),
        Some(why) => (Tone::Bad, why.to_string()),
        None if measured.is_some_and(|measured| measured.watched >= bounds.after) => {
            (Tone::Good, "within all limits".to_string())
        }
        None => (Tone::Neutral, "too few measurements to check the forecast".to_string()),
    };
    let change = request.plan.summary.clone();
    Card {
        news: (!rolls_back).then(|| UnreadSummary::Update {
            change,
            result: result.clone(),
            is_denial: false,
        }),
        guard: Guard::request(request),
        table: Table::new(&["", "Measured", "Limit"], rows.map(Vec::from), []),
        link: Some(format!("/requests/{}", request.id)),
        finished: !rolls_back,
        ..Card::titled(tone, format!("{}: {result}", request.plan.summary))
    }
}

/// Returns the body of an audit log entry with measurements. `why` names an exceeded limit.
pub(super) fn measurements_entry(measured: Option<WatchRecord>, why: Option<&str>) -> Value {
    json!({
        "why": why,
        "watched_s": measured.map_or(0, |measured| measured.watched.as_secs()),
        "error": measured.and_then(|measured| measured.error),
        "short_minutes": measured.map(|measured| measured.short_minutes),
        "slowest_start_s": measured.and_then(|measured| measured.slowest_start).map(|slowest| slowest.as_secs()),
    })
}
