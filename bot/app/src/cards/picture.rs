//! Draws the pictures of cards and stores them in the ledger. If drawing fails, the card has no
//! picture.

use super::card::Picture;
use super::chart::{Chart, ChartError, Theme};
use super::chart_data::ChartData;
use super::plan_chart::PlanChart;
use super::sketch::Sketch;
use crate::App;
use crate::access::guard::Guard;
use actions::query::Plot;
use capacity::load::LoadSource;
use capacity::standing::replay_of;
use jiff::{Timestamp, tz::TimeZone};
use ledger::Ledger;
use model::incident::{Handling, Incident};
use model::{PictureId, Request};
use serde_json::json;
use std::time::Duration;

/// How long a card waits for the metrics of its picture, and for their replay.
const PATIENCE: Duration = Duration::from_secs(10);

pub async fn store(ledger: &Ledger, plot: Plot, guard: &Guard, now: Timestamp) -> Option<Picture> {
    store_as(PictureId::new(), ledger, plot, guard, now).await
}

pub async fn store_review(
    id: PictureId,
    ledger: &Ledger,
    chart: PlanChart,
    guard: &Guard,
    now: Timestamp,
) -> Option<Picture> {
    draw_and_store(id, ledger, PlanChart::ALT.into(), guard, now, move || {
        Ok((ChartData::plan(&chart).embedded_in(&chart.adaptive_svg()?), chart.png()?))
    })
    .await
}

/// Returns the picture of a request's card, if there is one. Petrel draws it before the first
/// delivery, with the metrics at the time of the request.
pub async fn ensure_for_request(app: &App, request: &Request) -> Option<Picture> {
    let [terms] = request.plan.flow.standing.as_slice() else { return None };
    let id = PictureId(request.id.0);
    if let Ok(Some(kept)) = app.ledger.chat().picture(id).await {
        return Some(Picture { id, alt: kept.alt });
    }
    let cluster = app.clusters.get(&request.plan.target.cluster).ok()?;
    let source = LoadSource { cluster: &cluster, ledger: Some(&app.ledger) };
    match tokio::time::timeout(PATIENCE, Box::pin(replay_of(source, request))).await {
        Ok(Ok(Some(review))) => {
            let chart = PlanChart::of(&terms.target(cluster.name()), review, TimeZone::UTC).typical_day();
            store_review(id, &app.ledger, chart, &Guard::request(request), app.now()).await
        }
        Ok(Ok(None)) => None,
        Ok(Err(error)) => {
            tracing::warn!(%error, request.id = %request.id, "cannot read metrics, so the card has no picture");
            None
        }
        Err(_) => {
            tracing::warn!(request.id = %request.id, "reading metrics timed out, so the card has no picture");
            None
        }
    }
}

/// Returns the picture of an incident's card, if there is a metric to show. Petrel draws it before
/// the first delivery.
pub async fn ensure_for_incident(app: &App, incident: &Incident, handling: &Handling) -> Option<Picture> {
    let seen = handling.seen.as_ref()?;
    let metric = seen.metric.as_ref()?;
    // Newer evidence gets its own picture.
    let id = PictureId(uuid::Uuid::from_u128(
        incident.id.0.as_u128() ^ u128::from(seen.at.as_second().unsigned_abs()),
    ));
    if let Ok(Some(kept)) = app.ledger.chat().picture(id).await {
        return Some(Picture { id, alt: kept.alt });
    }
    let sketch = Sketch {
        title: metric.title.clone(),
        points: metric.points.iter().map(|(at, value)| (*at, value.unwrap_or(f64::NAN))).collect(),
        bound: metric.bound,
        mark: ("detected", incident.times.detected.as_second()),
        zone: TimeZone::UTC,
    };
    store_sketch(id, &app.ledger, sketch.alt(), &Guard::incident(&incident.group), sketch).await
}

pub(super) async fn store_sketch(
    id: PictureId,
    ledger: &Ledger,
    alt: String,
    guard: &Guard,
    sketch: Sketch,
) -> Option<Picture> {
    draw_and_store(id, ledger, alt, guard, ledger.now(), move || {
        Ok((ChartData::sketch(&sketch).embedded_in(&sketch.adaptive_svg()?), sketch.png(Theme::Light)?))
    })
    .await
}

async fn store_as(
    id: PictureId,
    ledger: &Ledger,
    plot: Plot,
    guard: &Guard,
    now: Timestamp,
) -> Option<Picture> {
    let alt = plot.alt.clone();
    draw_and_store(id, ledger, alt, guard, now, move || {
        let chart = Chart {
            title: &plot.title,
            series: &plot.series,
            forecast: &plot.forecast,
            capacity: plot.capacity,
            is_bytes: plot.is_bytes,
            // Use UTC, because chat platforms do not reveal the time zones of their readers.
            zone: &TimeZone::UTC,
        };
        // A chat's theme is unknown. A picture with the light theme is readable in both.
        Ok((ChartData::forecast(&plot).embedded_in(&chart.adaptive_svg()?), chart.png(Theme::Light)?))
    })
    .await
}

async fn draw_and_store(
    id: PictureId,
    ledger: &Ledger,
    alt: String,
    guard: &Guard,
    now: Timestamp,
    draw: impl FnOnce() -> Result<(String, Vec<u8>), ChartError> + Send + 'static,
) -> Option<Picture> {
    // Drawing takes tens of milliseconds and must not block an async thread.
    let (svg, png) = match tokio::task::spawn_blocking(draw).await {
        Ok(Ok(both)) => both,
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot draw a picture, so the card omits it");
            return None;
        }
        Err(error) => {
            tracing::error!(%error, "drawing a picture panicked, so the card omits it");
            return None;
        }
    };
    match ledger
        .chat()
        .store_picture(&ledger::StoredPicture { id, alt: alt.clone(), svg, png, guard: json!(guard) }, now)
        .await
    {
        Ok(()) => Some(Picture { id, alt }),
        Err(error) => {
            tracing::warn!(%error, "cannot store a picture, so the card omits it");
            None
        }
    }
}
