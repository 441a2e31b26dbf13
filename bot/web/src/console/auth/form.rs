//! Protects forms against cross-site request forgery: only pages of the same session can send them.

use super::viewer::{SessionUser, Viewer};
use crate::console::problem::ErrorPage;
use crate::server::KnownSender;
use app::App;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::{HeaderMap, header};
use model::Actor;
use serde::{Deserialize, de::DeserializeOwned};
use subtle::ConstantTimeEq;

/// A submitted form whose origin and CSRF token have been verified.
#[derive(Debug)]
pub struct VerifiedForm<T, By = Viewer>(pub By, pub T);

/// A person with a session.
pub trait SignedIn: FromRequestParts<App, Rejection = ErrorPage> + Send {
    /// The CSRF token that all forms of the session send.
    fn csrf(&self) -> &str;

    fn actor(&self) -> &Actor;
}

impl SignedIn for Viewer {
    fn csrf(&self) -> &str {
        &self.csrf
    }

    fn actor(&self) -> &Actor {
        &self.actor
    }
}

impl SignedIn for SessionUser {
    fn csrf(&self) -> &str {
        &self.csrf
    }

    fn actor(&self) -> &Actor {
        &self.actor
    }
}

#[derive(Deserialize)]
struct FormWithToken<T> {
    csrf: String,
    #[serde(flatten)]
    fields: T,
}

impl<T: DeserializeOwned, By: SignedIn> FromRequest<App> for VerifiedForm<T, By> {
    type Rejection = ErrorPage;

    async fn from_request(request: Request, app: &App) -> Result<Self, ErrorPage> {
        if !same_origin(request.headers()) {
            return Err(ErrorPage::Forged);
        }
        let (mut parts, body) = request.into_parts();
        let by = By::from_request_parts(&mut parts, app).await?;
        KnownSender::confirm(&parts.extensions, by.actor().as_str());
        let body = Bytes::from_request(Request::from_parts(parts.clone(), body), app);
        let body = body.await.map_err(|error| ErrorPage::Unreadable(error.status(), error.to_string()))?;
        // Check again, because the person may have lost their access while the body arrived.
        let by = By::from_request_parts(&mut parts, app).await?;
        let form =
            axum::Form::<FormWithToken<T>>::from_request(Request::from_parts(parts, body.into()), app).await;
        let axum::Form(form) = form.map_err(|error| ErrorPage::Bad(error.to_string()))?;
        if !bool::from(form.csrf.as_bytes().ct_eq(by.csrf().as_bytes())) {
            return Err(ErrorPage::Forged);
        }
        Ok(VerifiedForm(by, form.fields))
    }
}

/// Whether a request comes from the console's own pages. Browsers say so in headers that pages
/// cannot change. Requests without these headers do not come from a browser.
pub fn same_origin(headers: &HeaderMap) -> bool {
    let header = |name| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    match (header(header::HeaderName::from_static("sec-fetch-site")), header(header::ORIGIN)) {
        (Some(site), _) => site == "same-origin" || site == "none",
        (None, Some(origin)) => {
            let host = origin.split_once("://").map(|(_, host)| host);
            host.is_some() && host == header(header::HOST)
        }
        (None, None) => true,
    }
}

/// Returns true if the browser loads a page in advance. Such a request can claim that a person has
/// typed the address, although another page has caused it.
pub fn is_prefetch(headers: &HeaderMap) -> bool {
    headers.contains_key("sec-purpose")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_the_console_may_send_forms() {
        let headers = |pairs: &[(&'static str, &'static str)]| {
            pairs
                .iter()
                .map(|(k, v)| (header::HeaderName::from_static(k), v.parse().unwrap()))
                .collect::<HeaderMap>()
        };
        assert!(same_origin(&headers(&[("sec-fetch-site", "same-origin")])));
        assert!(!same_origin(&headers(&[("sec-fetch-site", "same-site")])));
        assert!(!same_origin(&headers(&[
            ("sec-fetch-site", "cross-site"),
            ("origin", "http://a"),
            ("host", "a")
        ])));
        assert!(same_origin(&headers(&[("origin", "http://a:1"), ("host", "a:1")])));
        assert!(!same_origin(&headers(&[("origin", "http://b"), ("host", "a")])));
        assert!(!same_origin(&headers(&[("origin", "null"), ("host", "a")])));
        assert!(same_origin(&headers(&[("host", "a")])));
    }
}
