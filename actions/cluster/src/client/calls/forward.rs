//! Forwards API calls of another program, such as `helm`.

use super::data::DataConsent;
use super::permit::{Permit, refusal};
use crate::client::error::{ClusterError, Result};
use crate::client::registry::Cluster;
use crate::client::transport::connect;
use http::header::{ACCEPT, CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use kube::client::Body;

impl Cluster {
    /// Forwards a call to the API server with Petrel's credentials. Only a `GET` needs no permit.
    /// Streams the body of the response, because the call can be a watch.
    pub async fn forward(
        &self,
        permit: Option<&Permit>,
        consent: DataConsent<'_>,
        method: Method,
        path: &str,
        headers: &HeaderMap,
        body: Vec<u8>,
    ) -> Result<Response<Body>> {
        if method != Method::GET {
            permit.ok_or_else(|| refusal("this call"))?.check_any_call()?;
        }
        if method == Method::DELETE {
            consent.check(path)?;
        }
        let other = |error: http::Error| ClusterError::Invalid { message: error.to_string() };
        let (_turn, client) = self.ready(self.timeout()).await?;
        let request = self.in_the_name_of_user(Request::builder()).method(method).uri(path);
        let request = [ACCEPT, CONTENT_TYPE]
            .into_iter()
            .filter_map(|name| Some((headers.get(&name)?, name)))
            .fold(request, |request, (value, name)| request.header(name, value));
        let request =
            request.header(USER_AGENT, connect::USER_AGENT).body(Body::from(body)).map_err(other)?;
        let (parts, mut body) =
            client.send(request).await.map_err(|error| self.record_call_error(&error))?.into_parts();
        self.record_response();
        if parts.status == StatusCode::NOT_FOUND {
            let text = body.collect_bytes().await.map_err(|error| self.record_call_error(&error))?;
            self.confirm_not_found(&client, &parts.headers, &text).await?;
            body = Body::from(text);
        }
        let answer = Response::builder().status(parts.status);
        [CONTENT_TYPE, RETRY_AFTER]
            .into_iter()
            .filter_map(|name| Some((parts.headers.get(&name)?, name)))
            .fold(answer, |answer, (value, name)| answer.header(name, value))
            .body(body)
            .map_err(other)
    }
}
