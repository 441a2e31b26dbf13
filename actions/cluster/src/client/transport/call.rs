//! Sends a single call to an API server, with circuit breaker, concurrency limit and timeout.

use super::breaker::{Breaker, PROBE_EVERY, Passage};
use super::json_filter::{JsonFilter, memory_of};
use super::{answer, gateway, warning};
use crate::client::error::{ClusterError, Missing, Result};
use crate::client::kinds::kind::KindLocation;
use crate::client::kinds::path;
use crate::client::registry::Cluster;
use connect::trace;
use http::response::Parts;
use http_body_util::BodyExt;
use kube::client::Body;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::{PoisonError, atomic::Ordering};
use std::time::{Duration, Instant};
use text::compute;
use tracing::Instrument;

/// The usual media type of responses.
pub(in crate::client) const JSON: &str = "application/json, */*";

/// A cheap call that needs the API server's storage, because `/version` answers even if etcd hangs.
const PROBE: &str = "/api/v1/nodes?fieldSelector=metadata.name%3Dpetrel-probe&limit=1";

/// Maximum memory for one parsed object, in bytes. A plan holds several copies of it.
const MAX_OBJECT_MEMORY: usize = 40 << 20;
/// Memory of a parsed object above which work on it can take long, in bytes.
const LARGE_OBJECT_MEMORY: usize = 256 << 10;

pub(in crate::client) struct ApiCall<'a> {
    pub method: http::Method,
    pub path: String,
    /// The accepted media type of the response.
    pub accept: &'static str,
    /// Names the object in error messages: `Deployment shop/checkout`.
    pub what: &'a str,
    pub body: Option<(&'static str, &'a Value)>,
    /// True if a success changes something. False for dry runs.
    pub writes: bool,
    /// True if a success returns a Kubernetes object. False for logs, schemas and the version.
    pub returns_object: bool,
    /// True if the API server passes the call on to a node.
    pub asks_node: bool,
    pub timeout: Duration,
}

impl Cluster {
    /// Sends a GET request that returns JSON.
    pub(in crate::client) async fn read(&self, path: String, what: &str) -> Result<Value> {
        self.read_as(JSON, path, what).await
    }

    /// Sends a GET request that returns JSON of this media type.
    pub(in crate::client) async fn read_as(
        &self,
        accept: &'static str,
        path: String,
        what: &str,
    ) -> Result<Value> {
        self.json(ApiCall { accept, ..self.reading(path, what) }).await
    }

    /// Returns a GET request. Callers change its fields for other requests.
    pub(in crate::client) fn reading<'a>(&self, path: String, what: &'a str) -> ApiCall<'a> {
        let (method, timeout) = (http::Method::GET, self.timeout());
        let returns_object = path.starts_with("/api");
        ApiCall {
            method,
            path,
            accept: JSON,
            what,
            body: None,
            writes: false,
            returns_object,
            asks_node: false,
            timeout,
        }
    }

    /// Returns a general error. For a write that may have happened, use `unreachable`.
    pub(in crate::client) fn general_error(&self, message: impl Into<String>) -> ClusterError {
        ClusterError::Other { cluster: self.name().to_string(), message: message.into(), status: None }
    }

    /// Returns the error for a write that may have happened.
    pub(in crate::client) fn unreachable(&self, why: impl Into<String>) -> ClusterError {
        ClusterError::Unreachable { cluster: self.name().to_string(), why: why.into() }
    }

    /// Returns the error for a timeout of a call that a pod's node must answer. The circuit breaker
    /// ignores it, because a node that is down must not block all calls to its cluster.
    pub(in crate::client) fn silent_node(&self, pod: &str, timeout: Duration) -> ClusterError {
        self.unreachable(format!("no answer from {pod} within {} s; its node may be down", timeout.as_secs()))
    }

    /// Sends a call, and parses the response as JSON.
    pub(in crate::client) async fn json(&self, call: ApiCall<'_>) -> Result<Value> {
        let is_list = call.path.contains("limit=");
        let answer: Value = self.parsed(call).await?;
        let listed = answer["items"].as_array().filter(|_| is_list);
        let objects = listed.map_or(std::slice::from_ref(&answer), Vec::as_slice);
        if objects.iter().any(|object| memory_of(object) > LARGE_OBJECT_MEMORY) {
            compute::expect_long_computations().await;
        }
        Ok(answer)
    }

    /// If the response to a write is not valid JSON, the error says that its outcome is unknown.
    pub(in crate::client) async fn parsed<T: DeserializeOwned>(&self, call: ApiCall<'_>) -> Result<T> {
        let (writes, returns_object, what) = (call.writes, call.returns_object, call.what);
        let is_list = call.path.contains("limit=");
        let is_one_object = returns_object && call.method == http::Method::GET && !is_list;
        let text = self.call(call).await?;
        if is_one_object && is_too_large(&text) {
            let limit = MAX_OBJECT_MEMORY >> 20;
            let message =
                format!("{what} is too large for Petrel (above {limit} MiB when parsed); use kubectl");
            return Err(ClusterError::Unreadable { message });
        }
        serde_json::from_slice(&text).map_err(|error| {
            if !writes && returns_object && text.starts_with(b"{") && !error.is_eof() {
                let message = format!(
                    "Petrel cannot read the JSON of {what} ({error}). Look for invalid or deeply nested values \
                     with `kubectl get -o json --show-managed-fields`"
                );
                return ClusterError::Unreadable { message };
            }
            let why = format!(
                "the answer is not JSON ({error}). Check whether a gateway answers instead of the API server"
            );
            if writes { self.unreachable(why) } else { self.general_error(why) }
        })
    }

    /// Sends a call and returns the body of a 2xx response.
    pub(in crate::client) async fn call(&self, call: ApiCall<'_>) -> Result<Vec<u8>> {
        let template = path::template(&call.path);
        let span = tracing::debug_span!(
            "call", otel.name = %format_args!("{} {template}", call.method), otel.kind = "client",
            http.request.method = %call.method, url.template = %template, k8s.cluster.name = self.name(),
            http.response.status_code = tracing::field::Empty
        );
        async { self.exchange(call).await.inspect_err(|_| trace::mark_failed()) }.instrument(span).await
    }

    async fn exchange(&self, call: ApiCall<'_>) -> Result<Vec<u8>> {
        let _node_turn = if call.asks_node { Some(self.turn_to_ask_node().await?) } else { None };
        let (_turn, client) = self.ready(call.timeout).await?;
        let is_read = call.method == http::Method::GET;
        let mut request = self
            .in_the_name_of_user(http::Request::builder())
            .method(call.method)
            .uri(&call.path)
            .header(http::header::ACCEPT, call.accept)
            .header(http::header::USER_AGENT, super::connect::USER_AGENT);
        let body = match call.body {
            Some((content_type, value)) => {
                request = request.header(http::header::CONTENT_TYPE, content_type);
                Body::from(text::json::for_yaml(value).into_bytes())
            }
            None => Body::empty(),
        };
        let request = request
            .body(body)
            .map_err(|error| self.general_error(format!("cannot build a request: {error}")))?;
        let (started, is_dry_run) = (Instant::now(), call.path.contains("dryRun=All"));
        let exchange = tokio::time::timeout(call.timeout, async {
            let (head, body) = client.send(request).await?.into_parts();
            if is_dry_run {
                warning::remember(&head.headers);
            }
            Ok::<_, kube::Error>((head, body.collect().await?.to_bytes().to_vec()))
        });
        let (Parts { status, headers, .. }, body) = match exchange.await {
            Ok(Ok(answered)) => {
                tracing::Span::current().record("http.response.status_code", answered.0.status.as_u16());
                answered
            }
            Ok(Err(error)) => return Err(self.record_call_error(&error)),
            Err(_) if call.asks_node => return Err(self.silent_node(call.what, call.timeout)),
            Err(_) => {
                let hint = if is_dry_run { "; an admission webhook may be hanging" } else { "" };
                let why = format!("no answer within {} s{hint}", call.timeout.as_secs());
                // A write can wait for a webhook, so its timeout must not block all other calls.
                return Err(if is_read { self.record_unreachable(why) } else { self.unreachable(why) });
            }
        };
        self.record_response();
        self.0.latency_ms.store(started.elapsed().as_millis() as u64, Ordering::Relaxed);
        if status.is_success() {
            if call.returns_object && !gateway::is_from_api_server(&headers, &body) {
                let why = gateway::instead_of_api_server(status.as_u16());
                return Err(if call.writes { self.unreachable(why) } else { self.general_error(why) });
            }
            return Ok(body);
        }
        if status == http::StatusCode::NOT_FOUND {
            self.confirm_not_found(&client, &headers, &body).await?;
        }
        let sent = call.body.map_or(&Value::Null, |(_, sent)| sent);
        let refusal = answer::refusal(self.name(), call.what, sent, status.as_u16(), &body, call.writes);
        if matches!(refusal, ClusterError::NotFound { missing: Missing::Kind, .. }) {
            self.forget_kinds(&call.path);
        }
        Err(refusal)
    }

    /// Removes the cached kinds of an API version that the cluster no longer serves. The next call
    /// then discovers their new version.
    fn forget_kinds(&self, path: &str) {
        let is_gone = |kind: &KindLocation| {
            path::group_path(&kind.api_version).is_ok_and(|group| path.starts_with(&group))
        };
        let mut discovered = self.0.discovered.write().unwrap_or_else(PoisonError::into_inner);
        discovered.retain(|_, kind| !is_gone(kind));
    }

    /// Waits until a run may check its verification. The turn ends when the result is dropped.
    pub async fn turn_to_verify(&self) -> Option<tokio::sync::SemaphorePermit<'_>> {
        self.0.checks.acquire().await.ok()
    }

    /// Waits until a call for a log or a command may start. Dropping the result ends the turn.
    pub(in crate::client) async fn turn_to_ask_node(&self) -> Result<tokio::sync::SemaphorePermit<'_>> {
        let turn = tokio::time::timeout(self.timeout(), self.0.node_turns.acquire()).await;
        let why = "too many calls for logs and commands are running; a node may be down";
        turn.ok().and_then(Result::ok).ok_or_else(|| self.general_error(why))
    }

    /// Waits for the circuit breaker, a free slot and a client.
    pub(in crate::client) async fn ready(
        &self,
        timeout: Duration,
    ) -> Result<(tokio::sync::SemaphorePermit<'_>, kube::Client)> {
        if !self.may_call().await {
            let why = self.0.last_failure.lock().unwrap_or_else(PoisonError::into_inner).clone();
            return Err(ClusterError::CircuitOpen { cluster: self.name().to_string(), why });
        }
        // A failure to get a free slot or a client does not mean that the cluster is down.
        let prepared = tokio::time::timeout(timeout, async {
            let turn = self.0.turns.acquire().await.map_err(|error| error.to_string())?;
            Ok::<_, String>((turn, self.client().await?))
        });
        match prepared.await {
            Ok(Ok(ready)) => Ok(ready),
            Ok(Err(message)) => {
                self.record_response();
                Err(self.general_error(message))
            }
            Err(_) => {
                let limit = timeout.as_secs();
                let why = format!(
                    "the call was not sent within {limit} s: too many calls are running, or Petrel is still waiting for credentials"
                );
                self.record_no_response(&why);
                Err(self.general_error(why))
            }
        }
    }

    /// Asks the circuit breaker. Waits only briefly for a probe, whose late response still counts.
    async fn may_call(&self) -> bool {
        match self.breaker(|breaker| breaker.admit(self.clock().instant())) {
            Passage::Send => true,
            Passage::Refuse => false,
            Passage::ProbeFirst => {
                let probe = tokio::spawn(self.clone().send_probe());
                let _ = tokio::time::timeout(PROBE_EVERY, probe).await;
                self.breaker(|breaker| breaker.is_closed())
            }
        }
    }

    /// Closes the circuit breaker if the API server gives any response.
    async fn send_probe(self) {
        let request = http::Request::get(PROBE).header(http::header::USER_AGENT, super::connect::USER_AGENT);
        let request = request.body(Body::empty()).expect("a constant request is valid");
        // Without a client, the next call reports why.
        let probe = async {
            match self.client().await {
                Ok(client) => client.send(request).await.map(drop),
                Err(_) => Ok(()),
            }
        };
        let answer = tokio::time::timeout(self.timeout(), probe).await;
        match answer {
            Ok(Ok(())) => self.record_response(),
            // Another probe has got a response since.
            _ if self.breaker(|breaker| breaker.is_closed()) => {}
            Ok(Err(error)) => _ = self.record_call_error(&error),
            Err(_) => self.record_no_response(&format!("no answer within {} s", self.timeout().as_secs())),
        }
    }

    /// Tells the circuit breaker that the cluster has responded.
    pub(in crate::client) fn record_response(&self) {
        self.breaker(|breaker| breaker.record_response());
    }

    /// Returns the error for a call without a response, and tells the circuit breaker.
    pub(in crate::client) fn record_call_error(&self, error: &kube::Error) -> ClusterError {
        if let kube::Error::Service(inner) = error
            && let Some(auth) = inner.downcast_ref::<kube::client::AuthError>()
        {
            // The call was not sent, so the failure says nothing about the cluster.
            self.record_response();
            return self.general_error(super::connect::sign_in_failed(auth));
        }
        tracing::info!(
            cluster = self.name(),
            error = text::error::error_chain(error),
            "the cluster did not answer a call"
        );
        self.record_unreachable(answer::no_answer(error))
    }

    /// Tells the circuit breaker that the cluster has not responded.
    pub(in crate::client) fn record_unreachable(&self, why: String) -> ClusterError {
        self.record_no_response(&why);
        self.unreachable(why)
    }

    async fn client(&self) -> Result<kube::Client, String> {
        let mut known = self.0.client.clone().lock_owned().await;
        if let Some(client) = &*known {
            return Ok(client.clone());
        }
        let (config, runtime) = (self.0.config.clone(), tokio::runtime::Handle::current());
        // The thread that creates the client keeps the lock even if this call times out. The next
        // call then waits for the running credentials plugin instead of starting another one.
        let created = tokio::task::spawn_blocking(move || {
            let client = super::connect::client(&config, &runtime)?;
            *known = Some(client.clone());
            Ok(client)
        });
        created.await.map_err(|error| error.to_string())?
    }

    /// Returns the certificate of the API server in DER form, or `None` if it cannot be read.
    pub async fn certificate(&self) -> Option<Vec<u8>> {
        super::connect::certificate(&self.0.config).await
    }

    pub async fn watcher(&self) -> Result<kube::Client> {
        let (config, runtime) = (self.0.config.clone(), tokio::runtime::Handle::current());
        let made = tokio::task::spawn_blocking(move || super::connect::watcher(&config, &runtime)).await;
        made.map_err(|error| error.to_string()).flatten().map_err(|error| self.general_error(error))
    }

    fn record_no_response(&self, why: &str) {
        *self.0.last_failure.lock().unwrap_or_else(PoisonError::into_inner) = why.to_string();
        if self.breaker(|breaker| breaker.record_no_response(self.clock().instant())) {
            let cluster = self.name();
            tracing::warn!(cluster, "the cluster does not answer; calls fail at once until a probe succeeds");
        }
    }

    fn breaker<T>(&self, act: impl FnOnce(&mut Breaker) -> T) -> T {
        // The breaker is plain data, so a panic in another thread cannot leave it inconsistent.
        act(&mut self.0.breaker.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn is_too_large(json: &[u8]) -> bool {
    // No byte of JSON needs more than 200 bytes of memory, so short texts need no scan.
    json.len() * 200 > MAX_OBJECT_MEMORY && {
        let mut filter = JsonFilter::default();
        filter.apply(json);
        filter.memory() > MAX_OBJECT_MEMORY
    }
}
