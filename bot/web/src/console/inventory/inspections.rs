//! The pages `/inspections` and `/inspections/{cluster}`: findings of inspections, also as a file.

use super::cluster::visible_cluster;
use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::{Offers, offers};
use crate::console::draw::findings;
use crate::console::draw::findings::FindingsReport;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::problem::ErrorPage;
use app::App;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use serde::Deserialize;

#[derive(Deserialize)]
pub(crate) struct ReportQuery {
    #[serde(default, rename = "as")]
    format: Option<ReportFormat>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ReportFormat {
    Html,
    Json,
}

pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Html {
    let clusters = app.clusters_for(&viewer.who(), app.now()).listed;
    page(
        "Inspections",
        CurrentPage::Inspections,
        &viewer,
        html! {
            h1 { "Inspections" }
            p { "Inspections check a cluster for problems before something breaks. To run them regularly, add an "
                code { "inspection" } " to your rules." }
            ul.list { @for name in &clusters { li {
                a href={ "/inspections/" (name) } { (name) }
                a.button href={ "/commands/inspect?cluster=" (name) } aria-label={ "Inspect " (name) } { "Inspect" }
            } } }
        },
    )
}

pub(crate) async fn one(
    State(app): State<App>,
    viewer: Viewer,
    Path(name): Path<String>,
    Query(ReportQuery { format }): Query<ReportQuery>,
) -> Result<Response, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    visible_cluster(&app, &who, &name, now).ok_or(ErrorPage::NotFound("This cluster does not exist."))?;
    let results = app.findings_for(&who, &name, now).await?;
    let offered: Offers<'_> =
        &|command, cluster, namespace| offers(&app, &viewer, command, cluster, namespace);
    let report =
        FindingsReport { cluster: &name, results: &results, offers: format.is_none().then_some(offered) };
    let file = |end: &str| (CONTENT_DISPOSITION, format!("attachment; filename=\"inspection-{name}.{end}\""));
    Ok(match format {
        Some(ReportFormat::Json) => ([file("json")], Json(&results)).into_response(),
        Some(ReportFormat::Html) => {
            let kind = (CONTENT_TYPE, "text/html; charset=utf-8".to_string());
            ([kind, file("html")], findings::file(&report).into_string()).into_response()
        }
        None => {
            let title = format!("Findings in {name}");
            page(&title, CurrentPage::Inspections, &viewer, report.draw()).into_response()
        }
    })
}
