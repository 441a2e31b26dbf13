//! The page `/terminal` confirms a sign-in by `petrel login`. The terminal chooses a secret and
//! sends only its hash, so the token never passes through the browser.

use super::form::VerifiedForm;
use super::viewer::Viewer;
use crate::console::chat::room::check_rate;
use crate::console::draw::{icon, layout};
use crate::console::problem::ErrorPage;
use crate::server::bearer;
use app::App;
use app::cards::visible;
use axum::extract::{Query, State};
use ledger::Session;
use maud::{Html, html};
use model::entry_kind;
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
pub(crate) struct Terminal {
    id: String,
}

impl Terminal {
    /// Returns the code that the person compares with the one in the terminal.
    fn code(&self) -> Result<String, ErrorPage> {
        bearer::code(&self.id)
            .ok_or_else(|| ErrorPage::Bad("This link is incomplete. Run petrel login again.".into()))
    }
}

/// Handles `GET /terminal`.
pub(crate) async fn page(viewer: Viewer, Query(terminal): Query<Terminal>) -> Result<Html, ErrorPage> {
    let code = terminal.code()?;
    Ok(layout::bare(
        "Sign in a terminal",
        html! {
            (icon::petrel())
            div {
                h1 { "Sign in a terminal as " (visible::line(&viewer.name)) "?" }
                p { "The terminal must show the code " strong data-code { (code) } "." }
                p { "If you did not type " code { "petrel login" } " a moment ago, close this page: somebody wants to act as you." }
            }
            form method="post" action="/terminal" {
                input type="hidden" name="csrf" value=(viewer.csrf);
                input type="hidden" name="id" value=(terminal.id);
                button.button.primary { "Sign in the terminal" }
            }
        },
    ))
}

/// Handles `POST /terminal`. The terminal's session ends together with the browser's session.
pub(crate) async fn allow(
    State(app): State<App>,
    VerifiedForm(viewer, terminal): VerifiedForm<Terminal>,
) -> Result<Html, ErrorPage> {
    check_rate(&app, &viewer, "")?;
    let (code, now) = (terminal.code()?, app.now());
    let groups = app.ledger.people().session_groups(&viewer.actor, now).await?;
    let token = bearer::sign_in_proof(&app, &viewer.actor);
    let session = Session { actor: viewer.actor, groups, expires: viewer.expires, token };
    // The first confirmation of a link wins, and everybody who knows the link can confirm it.
    if app.ledger.people().session(&terminal.id, now).await?.is_none() {
        let about = json!({ "terminal": code });
        app.ledger
            .audit()
            .record(entry_kind::SIGN_IN_TERMINAL, session.actor.as_str(), None, &about, now)
            .await?;
        app.ledger.people().begin_session(&terminal.id, &session).await?;
    }
    let stored = app.ledger.people().session(&terminal.id, now).await?;
    if stored.is_none_or(|stored| stored.actor != session.actor) {
        let why = "This link was already used, so the terminal does not act as you. Run petrel login again.";
        return Err(ErrorPage::Bad(why.into()));
    }
    let done = html! {
        (icon::petrel())
        h1 { "The terminal is signed in" }
        p { "Signing out of the console also signs out the terminal." }
    };
    Ok(layout::bare("Signed in", done))
}
