//! The charts `usage`, `forecast` and `plan` below `/charts/` show metrics of a workload: as `.json` for
//! the script of the page, and as `.svg` for browsers without scripts.

use super::query::ask;
use crate::console::auth::viewer::{Viewer, in_page_queue};
use crate::console::chat::picture::svg;
use crate::console::problem::ErrorPage;
use crate::console::zone;
use actions::policy::{Access, Scope};
use actions::query::Plot;
use app::App;
use app::access::permission;
use app::cards::chart::{Chart, ChartError};
use app::cards::chart_data::ChartData;
use app::cards::plan_chart::PlanChart;
use app::cards::sketch::Sketch;
use app::cards::visible;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use capacity::load::LoadSource;
use capacity::standing::{PlanReview, PlannedWorkload};
use cluster::objects::{KindAndName, parse_target};
use cluster::{Cluster, by_word};
use connect::metric::{CLUSTER, MetricScope, Range};
use jiff::{Timestamp, tz::TimeZone};
use maud::html;
use model::{MEASURED, Target};
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

/// How long a chart waits for a cluster to confirm what the reader may see there.
const PATIENCE: Duration = Duration::from_secs(3);

/// How many samples a chart of the usage has.
const SAMPLES: u32 = 120;

/// Query parameters of pages with charts.
#[derive(Deserialize)]
pub(crate) struct Period {
    /// The period of the charts, ending now.
    pub range: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct ChartQuery {
    cluster: String,
    /// The namespace. Empty for a chart of the whole cluster.
    #[serde(default)]
    namespace: String,
    /// The target, such as `deployment/checkout` or `namespace/shop`. Empty for a chart of the
    /// whole cluster.
    #[serde(default)]
    target: String,
    metric: String,
    /// The length of the past or future period, such as `6h`.
    range: String,
}

enum PageChart {
    /// With the time between two samples, in seconds.
    Usage(Sketch, i64),
    Forecast(Box<Plot>),
    Plan(Box<PlanChart>),
}

impl PageChart {
    fn data(&self, is_bytes: bool) -> ChartData {
        match self {
            PageChart::Usage(sketch, step) => {
                ChartData::usage(&sketch.title, &sketch.points, *step, is_bytes)
            }
            PageChart::Forecast(plot) => ChartData::forecast(plot),
            PageChart::Plan(chart) => ChartData::plan(chart),
        }
    }

    fn svg(&self, zone: &TimeZone) -> Result<String, ChartError> {
        match self {
            PageChart::Usage(sketch, _) => sketch.adaptive_svg(),
            PageChart::Forecast(plot) => {
                let Plot { title, series, forecast, capacity, is_bytes, .. } = &**plot;
                Chart { title, series, forecast, capacity: *capacity, is_bytes: *is_bytes, zone }
                    .adaptive_svg()
            }
            PageChart::Plan(chart) => chart.adaptive_svg(),
        }
    }
}

/// Returns a chart. If there is nothing to draw, the answer has the reason.
pub(crate) async fn file(
    State(app): State<App>,
    viewer: Viewer,
    Path(file): Path<String>,
    Query(subject): Query<ChartQuery>,
    headers: HeaderMap,
) -> Result<Response, ErrorPage> {
    let (zone, now) = (zone::of(&headers), app.now());
    let no_such = || ErrorPage::NotFound("This chart does not exist.");
    let (name, format) =
        file.split_once('.').filter(|(_, format)| ["svg", "json"].contains(format)).ok_or_else(no_such)?;
    let is_bytes = subject.metric.starts_with("memory");
    let chart = match name {
        "usage" => usage(&app, &viewer, subject, zone.clone(), now).await,
        "forecast" => forecast(&app, &viewer, subject, now).await,
        "plan" => Box::pin(plan(&app, &viewer, subject, zone.clone(), now)).await,
        _ => return Err(no_such()),
    };
    Ok(match (format, chart) {
        ("json", Ok(chart)) => Json(chart.data(is_bytes)).into_response(),
        ("json", Err(why)) => Json(json!({"note": visible::line(&why)})).into_response(),
        (_, Ok(chart)) => svg(draw(move || chart.svg(&zone)).await.unwrap_or_else(|why| note(&why))),
        (_, Err(why)) => svg(note(&why)),
    })
}

/// Returns the cluster, if the viewer may see the metrics of the chart's namespace.
async fn measured_cluster(
    app: &App,
    viewer: &Viewer,
    subject: &ChartQuery,
    now: Timestamp,
) -> Result<Cluster, String> {
    // Require the permission for the command `forecast`, which shows the same metrics.
    let namespace = Some(subject.namespace.as_str()).filter(|name| !name.is_empty());
    let scope = Scope::of(namespace);
    let access = Access { query: permission::FORECAST.into(), cluster: subject.cluster.clone(), scope };
    let cluster = app.client_for(&viewer.who(), &access, now).map_err(|refusal| refusal.to_string())?;
    // Prometheus has no per-user permissions, so check the reader's RBAC in the cluster.
    if cluster.user().is_some() && !app.snapshots.may_list(&cluster, "Pod", namespace, PATIENCE).await {
        return Err("You need the permission to list pods to see this chart.".into());
    }
    Ok(cluster)
}

fn period(subject: &ChartQuery) -> Result<Duration, String> {
    Ok(Duration::from_hours(match subject.range.as_str() {
        "1h" => 1,
        "6h" => 6,
        "24h" => 24,
        "7d" => 7 * 24,
        _ => return Err("The period must be 1h, 6h, 24h or 7d.".into()),
    }))
}

/// Draws the pods under a standing plan, and a replay of the autoscaler before it.
async fn plan(
    app: &App,
    viewer: &Viewer,
    subject: ChartQuery,
    zone: TimeZone,
    now: Timestamp,
) -> Result<PageChart, String> {
    let cluster = measured_cluster(app, viewer, &subject, now).await?;
    let KindAndName { kind, name } = parse_target(&subject.target)?;
    let target = Target::new(&subject.cluster, Some(&subject.namespace), &kind, &name);
    let plan = app.ledger.standing().of_workload(&target).await.map_err(|error| error.to_string())?;
    let plan = plan.and_then(model::StandingPlan::of_pods).ok_or("This workload has no standing plan.")?;
    let shown = plan.sized_since().max(now - period(&subject)?)..now;
    let review = async {
        let workload = PlannedWorkload::of_plan(&cluster, &plan).await?;
        let source = LoadSource { cluster: &cluster, ledger: Some(&app.ledger) };
        PlanReview::measure(source, &plan, &workload, &app.config.watch, shown).await
    };
    let review = in_page_queue(&viewer.who(), Box::pin(review)).await.map_err(|error| error.to_string())?;
    Ok(PageChart::Plan(Box::new(PlanChart::of(&target, review, zone))))
}

async fn usage(
    app: &App,
    viewer: &Viewer,
    subject: ChartQuery,
    zone: TimeZone,
    now: Timestamp,
) -> Result<PageChart, String> {
    let cluster = measured_cluster(app, viewer, &subject, now).await?;
    let points = in_page_queue(&viewer.who(), Box::pin(read(&cluster, &subject, now))).await?;
    let newest = points.last().map_or(now.as_second(), |(at, _)| *at);
    if points.len() < 2 {
        return Err(format!("There are no samples of {} in this period.", subject.metric));
    }
    let unit = match subject.metric.as_str() {
        "cpu" => " in cores",
        "memory" => " in bytes",
        _ => "",
    };
    let title = format!("{}{unit}", subject.metric);
    // Set `detected` after the newest sample, so that the chart has no detection marker.
    let sketch = Sketch { title, points, bound: None, mark: ("", newest + 1), zone };
    Ok(PageChart::Usage(sketch, (period(&subject)? / SAMPLES).as_secs() as i64))
}

async fn read(cluster: &Cluster, subject: &ChartQuery, now: Timestamp) -> Result<Vec<(i64, f64)>, String> {
    let length = period(subject)?;
    let step = length / SAMPLES;
    let target = match subject.namespace.as_str() {
        "" => KindAndName { kind: CLUSTER.into(), name: String::new() },
        _ => parse_target(&subject.target)?,
    };
    // Check that the chart's target exists in the namespace that the viewer may read. A configured
    // query may ignore the namespace and select by the target's name alone.
    let is_there = match target.kind.as_str() {
        "Namespace" => target.name == subject.namespace,
        CLUSTER => subject.namespace.is_empty(),
        kind => MEASURED.contains(kind),
    };
    if !is_there {
        return Err("There are no metrics for this object.".into());
    }
    if target.kind != CLUSTER {
        let kind = by_word(&target.kind).ok_or("There are no metrics for this object.")?;
        let namespace = kind.is_namespaced().then_some(subject.namespace.as_str());
        let object = kind.object(namespace, target.name.as_str());
        cluster.get(&object).await.map_err(|error| error.to_string())?;
    }
    let scope = MetricScope { kind: &target.kind, namespace: &subject.namespace, name: &target.name };
    let prometheus = cluster.prometheus().map_err(|error| error.to_string())?;
    let metric = prometheus.metric(&subject.metric, scope, step).map_err(|error| error.to_string())?;
    let measured = prometheus.line(&metric.promql, Range::before(now, length, step)).await;
    Ok(measured.map_err(|error| error.to_string())?.data)
}

async fn forecast(
    app: &App,
    viewer: &Viewer,
    subject: ChartQuery,
    now: Timestamp,
) -> Result<PageChart, String> {
    let words = [
        ["forecast", subject.target.as_str()],
        ["-n", subject.namespace.as_str()],
        ["-c", subject.cluster.as_str()],
        ["--metric", subject.metric.as_str()],
        ["--horizon", subject.range.as_str()],
    ]
    .concat();
    let answer = ask(app, &viewer.who(), &words, now).await?;
    let Some(plot) = answer.plot else { return Err(answer.text.unwrap_or(answer.title)) };
    Ok(PageChart::Forecast(plot))
}

/// Runs a drawing function on a blocking thread. Drawing takes tens of milliseconds.
async fn draw<E: std::fmt::Display + Send + 'static>(
    draw: impl FnOnce() -> Result<String, E> + Send + 'static,
) -> Result<String, String> {
    match tokio::task::spawn_blocking(draw).await {
        Ok(drawn) => drawn.map_err(|error| error.to_string()),
        Err(error) => {
            tracing::error!(%error, "cannot draw a chart");
            Err("An internal error stopped the drawing of this chart. Petrel's log has the cause.".into())
        }
    }
}

/// Returns a picture with a text, for charts that cannot be drawn.
fn note(why: &str) -> String {
    const IN_A_LINE: usize = 90;
    let mut lines: Vec<String> = Vec::new();
    for word in visible::line(why).split_whitespace() {
        match lines.last_mut().filter(|line| line.chars().count() + word.chars().count() < IN_A_LINE) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.into()),
        }
    }
    let height = 24 * lines.len() + 16;
    html! {
        svg xmlns="http://www.w3.org/2000/svg" width="640" height=(height) viewBox={ "0 0 640 " (height) } {
            style { "text{fill:#43555f;font:14px sans-serif}@media(prefers-color-scheme:dark){text{fill:#b6c6cd}}" }
            @for (at, line) in lines.iter().enumerate() { text x="0" y=(24 * at + 24) { (line) } }
        }
    }
    .into_string()
}
