//! The endpoints `/pictures/{id}.svg` and `.png` return the pictures on cards.

use crate::console::auth::viewer::Viewer;
use crate::console::problem::ErrorPage;
use app::App;
use app::access::guard::Guard;
use axum::extract::{Path, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};

pub(crate) async fn file(
    State(app): State<App>,
    viewer: Viewer,
    Path(file): Path<String>,
) -> Result<Response, ErrorPage> {
    let none = || ErrorPage::NotFound("This picture does not exist. Petrel deletes pictures after 90 days.");
    let (id, ending) = file.split_once('.').ok_or_else(none)?;
    let picture = app.ledger.chat().picture(id.parse().map_err(|_| none())?).await?.ok_or_else(none)?;
    let guard = serde_json::from_value(picture.guard).unwrap_or_else(|_| Guard::everything());
    if !app.may_read(&viewer.who(), &guard, app.now()) {
        return Err(none());
    }
    let (kind, bytes) = match ending {
        "svg" => ("image/svg+xml", picture.svg.into_bytes()),
        "png" => ("image/png", picture.png),
        _ => return Err(none()),
    };
    Ok(image(kind, bytes))
}

pub fn svg(text: String) -> Response {
    image("image/svg+xml", text.into_bytes())
}

fn image(kind: &str, bytes: Vec<u8>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        // Allow inline styles, which the picture needs for dark mode.
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
        ),
    ];
    (headers, bytes).into_response()
}
