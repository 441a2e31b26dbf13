//! The endpoint `/people/link` links an identity outside of the policy file to a person in it. It
//! is the only form that such an identity can send.

use super::form::VerifiedForm;
use super::viewer::SessionUser;
use crate::console::draw::unknown_identity;
use crate::console::problem::ErrorPage;
use app::App;
use app::commands::people;
use app::commands::reply::Reply;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use serde::Deserialize;

#[derive(Deserialize)]
pub(crate) struct LinkCodeForm {
    code: String,
}

pub(crate) async fn link(
    State(app): State<App>,
    VerifiedForm(holder, typed): VerifiedForm<LinkCodeForm, SessionUser>,
) -> Result<Response, ErrorPage> {
    if app.gate.who(&holder.actor).await?.is_some() {
        return Ok(Redirect::to("/").into_response());
    }
    // Accept the whole command too, because the other chat shows the code in that form.
    let code = people::typed_code(&typed.code).unwrap_or(&typed.code);
    let why = match people::redeem(&app, &holder.actor, code).await? {
        Reply::Private(_) => return Ok(Redirect::to("/").into_response()),
        Reply::PrivateError(card) => card.text.map_or(card.title, |text| text.to_string()),
        _ => "This code is not valid.".into(),
    };
    let page = unknown_identity::page(&holder, Some(&why));
    Ok((StatusCode::FORBIDDEN, [(header::CACHE_CONTROL, "no-store")], page).into_response())
}
