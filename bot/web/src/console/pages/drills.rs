//! The pages of drills and their reports.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::offers;
use crate::console::draw::drill;
use crate::console::problem::ErrorPage;
use app::App;
use app::cards::ListedRequest;
use app::workers::drill as reports;
use axum::extract::{Path, State};
use maud::Html;

/// Number of drills per page.
const PAGE: u32 = 50;

/// Handles `GET /drills`.
pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Result<Html, ErrorPage> {
    let (mut all, now) = (Vec::new(), app.now());
    for (request, report) in reports::newest(&app, &viewer.who(), PAGE, now).await? {
        all.push((ListedRequest::read(&app.ledger, request, now).await?, report));
    }
    Ok(drill::list(&viewer, &all, offers(&app, &viewer, model::action_name::DRILL, None, None)))
}

/// Handles `GET /drills/{id}`, with the id of the drill's request.
pub(crate) async fn one(
    State(app): State<App>,
    viewer: Viewer,
    Path(id): Path<String>,
) -> Result<Html, ErrorPage> {
    const NO_SUCH: ErrorPage = ErrorPage::NotFound("This drill does not exist or has not started.");
    let id = id.parse().map_err(|_| NO_SUCH)?;
    let now = app.now();
    let report = reports::report_for(&app, &viewer.who(), id, now).await?.ok_or(NO_SUCH)?;
    Ok(drill::one(&viewer, &report))
}
