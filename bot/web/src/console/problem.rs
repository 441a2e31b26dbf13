//! Error pages.

use super::auth::viewer::SessionUser;
use super::draw::{icon, layout, unknown_identity};
use app::address;
use app::cards::visible;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use ledger::LedgerError;
use maud::html;

#[derive(Debug)]
pub enum ErrorPage {
    /// The person has to sign in first. They then continue to this path.
    SignIn(String),
    /// The browser did not send the cookie, because the link is on another site. See
    /// [`layout::hop`].
    Hop(String),
    /// The person has to sign in first, and the request came from the page's JavaScript.
    SignedOut,
    /// The person is signed in but not in the policy file.
    UnknownIdentity(SessionUser),
    /// The form does not come from a page of the same session.
    Forged,
    /// The form or the URL is invalid.
    Bad(String),
    /// The body is too large or incomplete.
    Unreadable(StatusCode, String),
    NotFound(&'static str),
    TooMany(&'static str),
    Ledger(LedgerError),
    /// A handler panicked. The log contains the panic.
    Died,
}

impl From<LedgerError> for ErrorPage {
    fn from(error: LedgerError) -> Self {
        ErrorPage::Ledger(error)
    }
}

/// Replaces the plain text with which axum refuses a path or a query string.
pub async fn instead_of_rejection(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_plain = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/plain"));
    if response.status() == StatusCode::BAD_REQUEST && is_plain {
        let why = "This URL lacks a value, or has one that the page cannot read. Check the link.";
        return ErrorPage::Bad(why.into()).into_response();
    }
    response
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        let (status, title, text) = match self {
            ErrorPage::SignIn(to) => {
                let onward = if to == "/" {
                    String::new()
                } else {
                    format!("?{}", address::query([("to", to.as_str())]))
                };
                return Redirect::to(&format!("/sign-in{onward}")).into_response();
            }
            ErrorPage::Hop(to) => return layout::hop(&to).into_response(),
            ErrorPage::SignedOut => {
                (StatusCode::UNAUTHORIZED, "Signed out", "Your session has ended. Sign in again.".into())
            }
            ErrorPage::UnknownIdentity(holder) => {
                let page = unknown_identity::page(&holder, None);
                return (StatusCode::FORBIDDEN, [(header::CACHE_CONTROL, "no-store")], page).into_response();
            }
            ErrorPage::Forged => (
                StatusCode::FORBIDDEN,
                "Page out of date",
                "Nothing was done, because this form is not from your current session. Load the page again."
                    .into(),
            ),
            ErrorPage::Bad(why) => (StatusCode::BAD_REQUEST, "Invalid request", why),
            ErrorPage::Unreadable(status, why) => (status, "Invalid request", why),
            ErrorPage::NotFound(what) => (StatusCode::NOT_FOUND, "Not found", what.into()),
            ErrorPage::TooMany(what) => (StatusCode::TOO_MANY_REQUESTS, "Too many requests", what.into()),
            ErrorPage::Ledger(error) => {
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "the console cannot read the database"
                );
                let text = "Petrel cannot reach its database. Try again in a moment. Confirmed commands are not lost.";
                let passing = error.is_transient();
                let status =
                    if passing { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR };
                (status, "Database unavailable", text.into())
            }
            ErrorPage::Died => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "Internal error",
                "Petrel has stored your command and will try again in a moment. Watch the room.".into(),
            ),
        };
        let page = layout::bare(
            title,
            html! {
                (icon::petrel())
                h1 { (title) }
                p.error role="alert" { (visible::line(&text)) }
                p { a href="/" { "Go to the home page" } }
            },
        );
        (status, [(header::CACHE_CONTROL, "no-store")], page).into_response()
    }
}
