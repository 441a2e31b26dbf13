//! The page `/calendar`: planned changes, schedules, freezes and maintenance.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::offers;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::draw::parts::time;
use crate::console::problem::ErrorPage;
use app::calendar::{AHEAD, CalendarEntry, MAINTENANCE};
use app::cards::visible;
use app::{App, address};
use axum::extract::State;
use jiff::Timestamp;
use maud::{Html, html};

pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Result<Html, ErrorPage> {
    let all = app.calendar_for(&viewer.who(), app.now()).await?;
    Ok(draw(&app, &viewer, &all))
}

fn draw(app: &App, viewer: &Viewer, all: &[CalendarEntry]) -> Html {
    let can_end = |one: &CalendarEntry| {
        let cluster = one.clusters.first().map(String::as_str);
        one.kind == MAINTENANCE && offers(app, viewer, "maintenance", cluster, one.namespace.as_deref())
    };
    page(
        "Calendar",
        CurrentPage::Calendar,
        viewer,
        html! {
            h1 { "Calendar" }
            p { "All planned changes, and the scheduled changes and freezes of the next " (AHEAD.as_hours() / 24) " days." }
            @if offers(app, viewer, "maintenance", None, None) {
                div.buttons { a.button href="/commands/maintenance" { "Begin maintenance" } }
            }
            div id="live" data-refresh="5" {
                @if all.is_empty() { p.empty { "Nothing is planned." } }
                ul.list { @for one in all { (line(one, can_end(one), app.now())) } }
            }
        },
    )
}

fn line(one: &CalendarEntry, can_end: bool, now: Timestamp) -> Html {
    let text = visible::line(&one.text);
    html! {
        li {
            span {
                @match &one.link {
                    Some(link) => a href=(link) { (text) },
                    None => (text),
                }
                " " span.pill.tone-neutral { (one.kind) }
            }
            @if can_end {
                @let verb = if one.from > now { "Cancel" } else { "End" };
                a.button href=(end(one)) aria-label={ (verb) " the maintenance of " (visible::line(&one.place())) } { (verb) }
            }
            p.small {
                (time(one.from)) @if let Some(until) = one.until { " – " (time(until)) }
                " · " (visible::line(&one.place()))
            }
        }
    }
}

/// Returns the URL of the filled form that ends a maintenance.
fn end(one: &CalendarEntry) -> String {
    let cluster = one.clusters.first().map(String::as_str).unwrap_or_default();
    let namespace = one.namespace.as_deref().unwrap_or_default();
    let start = format!("{:.0}", one.from);
    let query = address::query([
        ("end", "on"),
        ("at", start.as_str()),
        ("cluster", cluster),
        ("namespace", namespace),
    ]);
    // An explicit empty namespace overrides the room's default namespace.
    let all = if namespace.is_empty() { "&namespace=" } else { "" };
    format!("/commands/maintenance?{query}{all}")
}
