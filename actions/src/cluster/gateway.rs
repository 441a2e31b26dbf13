//! Tells a 404 of the API server from that of a gateway which has lost its route to the server.
//!
//! Both can answer with the same text. If Petrel believed the gateway, it would take every object
//! for deleted, and skip the undo of its changes (G6, G7).

use super::call::USER_AGENT;
use super::error::{ClusterError, Result};
use super::registry::Cluster;
use http::{HeaderMap, Request, header};
use kube::client::Body;
use serde_json::Value;

/// The API server adds this header to every response, even if it keeps no audit log.
const AUDIT_ID: &str = "audit-id";

impl Cluster {
    /// Fails unless the API server has sent the 404 with these headers and this body.
    pub(super) async fn confirm_not_found(
        &self,
        client: &kube::Client,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<()> {
        let is_status = || serde_json::from_slice::<Value>(body).is_ok_and(|body| body["kind"] == "Status");
        match headers.contains_key(AUDIT_ID) || is_status() || self.gateway_removes_header(client).await {
            true => Ok(()),
            false => Err(self.lost_route()),
        }
    }

    /// Returns the error for a 404 of a gateway. The call has not reached the API server.
    pub(super) fn lost_route(&self) -> ClusterError {
        self.general_error(
            "a gateway answered 404 instead of the API server. Check its route to the API server",
        )
    }

    /// Returns true if a successful response also lacks [`AUDIT_ID`]. The route then works, and the
    /// missing header means nothing.
    async fn gateway_removes_header(&self, client: &kube::Client) -> bool {
        let request = Request::get("/version").header(header::USER_AGENT, USER_AGENT).body(Body::empty());
        let request = request.expect("a constant request is valid");
        let Ok(Ok(answer)) = tokio::time::timeout(self.timeout(), client.send(request)).await else {
            return false;
        };
        answer.status().is_success() && !answer.headers().contains_key(AUDIT_ID)
    }
}
