//! A local proxy through which `helm` reaches the API server.
//! The proxy's address contains a secret, so that no other program on this machine can use it.

use super::history::{PlannedBase, check_revisions};
use super::lookup::Lookups;
use super::release::Release;
use super::replicas::keeping_replicas;
use super::snapshots::{LastContent, ReleaseSnapshots, WriteTarget};
use cluster::objects::{self, STEP_ANNOTATION};
use cluster::{Cluster, ClusterError, DataConsent, is_denied_by_webhook, may_be_stored};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Collected, Limited};
use hyper::{body::Bytes, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use kube::client::Body;
use serde_json::{Map, Value, json};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{collections::HashMap, convert::Infallible, io, sync::OnceLock, time::Duration};
use tokio::{net::TcpListener, sync::Mutex};
use uuid::Uuid;

/// Maximum size of a request body in bytes. API servers have the same limit.
const MAX_BODY_BYTES: usize = 3 << 20;
/// Maximum size of the history of a release in bytes. A Secret can have 1 MiB, and Helm keeps ten.
const LARGEST_HISTORY: usize = 64 << 20;
/// Maximum size of all cached discovery responses in bytes.
const MAX_DISCOVERY_BYTES: usize = 16 << 20;
/// Maximum time for one call. An API server gives up after 60 s, but a gateway may never answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(65);
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// A callback that decides whether `helm` may make a call, given its method, path and body. The
/// error is the HTTP status that `helm` gets.
pub type CallFilter<'a> = &'a (dyn Fn(&Method, &str, &[u8]) -> Result<(), StatusCode> + Sync);

/// A callback that decides whether `helm` may use a revision of a release. Revisions are stored in
/// Secrets, so anybody who may write Secrets can forge one at any time.
pub type RevisionFilter<'a> = &'a (dyn Fn(&Release) -> bool + Sync);

/// What the proxy checks and records for one call of `helm`.
#[derive(Clone, Copy)]
pub struct ProxyRules<'a> {
    pub may: CallFilter<'a>,
    pub knows: RevisionFilter<'a>,
    /// `None` if `helm` only reads.
    pub permit: Option<&'a cluster::Permit>,
    pub consent: DataConsent<'a>,
    /// `None` unless `helm` changes a release that exists.
    pub base: Option<PlannedBase>,
    /// The proxy updates them with each write. `None` if `helm` only reads.
    pub snapshots: Option<&'a ReleaseSnapshots>,
    /// Answers the reads of objects while `helm` renders a chart.
    pub lookups: Option<&'a Lookups<'a>>,
}

impl ProxyRules<'_> {
    /// Refuses all calls.
    pub const OFFLINE: Self = ProxyRules {
        may: &|_, _, _| Err(StatusCode::FORBIDDEN),
        knows: &|_| false,
        permit: None,
        consent: DataConsent::NONE,
        base: None,
        snapshots: None,
        lookups: None,
    };
}

pub struct ApiProxy {
    listener: TcpListener,
    secret: String,
    /// The API server's message for the first deletion that it has refused.
    refused_deletion: OnceLock<String>,
    /// `helm` repeats the discovery of kinds for each object, because it has no cache on disk.
    discovery: Mutex<HashMap<PathAndMediaType, Response<Bytes>>>,
    /// True after a write that could define kinds. The proxy then stops using `discovery`.
    may_have_new_kinds: AtomicBool,
    /// True after the first write. From then on, `helm` itself changes the history.
    has_written: AtomicBool,
}

type PathAndMediaType = (String, Option<HeaderValue>);

impl ApiProxy {
    pub async fn open() -> io::Result<ApiProxy> {
        Ok(ApiProxy {
            listener: TcpListener::bind("127.0.0.1:0").await?,
            secret: format!("/{}", Uuid::new_v4().simple()),
            refused_deletion: OnceLock::new(),
            discovery: Mutex::default(),
            may_have_new_kinds: false.into(),
            has_written: false.into(),
        })
    }

    pub fn address(&self) -> io::Result<String> {
        Ok(format!("http://{}{}", self.listener.local_addr()?, self.secret))
    }

    pub fn refused_deletion(&self) -> Option<&str> {
        self.refused_deletion.get().map(String::as_str)
    }

    /// Forwards calls to the API server until the future is dropped.
    pub async fn serve(&self, cluster: &Cluster, rules: ProxyRules<'_>) -> Infallible {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((socket, _)) => {
                        let _ = socket.set_nodelay(true);
                        let (server, socket) = (http1::Builder::new(), TokioIo::new(socket));
                        let service = service_fn(move |request| self.pass_in_time(cluster, rules, request));
                        connections.push(server.serve_connection(socket, service));
                    }
                    // The process has too many open files. Try again.
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                },
                Some(_) = connections.next() => {}
            }
        }
    }

    /// Like [`ApiProxy::pass`], with a time limit. The events of a watch can follow later.
    async fn pass_in_time(
        &self,
        cluster: &Cluster,
        rules: ProxyRules<'_>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, Infallible> {
        let is_read = request.method() == Method::GET;
        tokio::select! {
            response = self.pass(cluster, rules, request) => response,
            () = cluster.clock().sleep(CALL_TIMEOUT) => {
                let why = format!("the cluster has not answered within {} s", CALL_TIMEOUT.as_secs());
                let response = refusal(StatusCode::GATEWAY_TIMEOUT, &why);
                Ok(if is_read { with_retry(response) } else { response })
            }
        }
    }

    async fn pass(
        &self,
        cluster: &Cluster,
        ProxyRules { may, knows, permit, consent, base, snapshots, lookups }: ProxyRules<'_>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, Infallible> {
        let (mut parts, body) = request.into_parts();
        let path = parts.uri.path_and_query().map_or("", |path| path.as_str());
        let Some(path) = path.strip_prefix(&self.secret).filter(|path| path.starts_with('/')) else {
            return Ok(refusal(StatusCode::UNAUTHORIZED, "wrong address"));
        };
        let Ok(body) = Limited::new(body, MAX_BODY_BYTES).collect().await else {
            return Ok(refusal(StatusCode::PAYLOAD_TOO_LARGE, "the object is too large"));
        };
        let mut body = body.to_bytes();
        let (mut write, mut preconditions) = (None, Map::new());
        if let Some(snapshots) = snapshots.filter(|_| parts.method != Method::GET) {
            let target =
                snapshots.target_of(&parts.method, path, &text::json::read(&body).unwrap_or_default());
            if matches!(target, WriteTarget::Hook(_) | WriteTarget::OtherObject) {
                self.may_have_new_kinds.store(true, Relaxed);
            }
            // Read these first, so that the write fails if the object changes after its check.
            if parts.method == Method::PATCH {
                match target.preconditions(cluster).await {
                    Ok(current) => preconditions = current,
                    Err(error) => return Ok(try_again(&error)),
                }
                if let WriteTarget::Protected(snapshot) = target {
                    let is_apply = is_yaml(&parts.headers);
                    match keeping_replicas(cluster, &snapshot.object, &body, is_apply, may).boxed().await {
                        Ok(kept) => body = kept.map_or(body, Bytes::from),
                        Err(error) => return Ok(try_again(&error)),
                    }
                }
            }
            match snapshots.why_not_writable(cluster, &parts.method, target).await {
                Ok(None) => write = Some((snapshots, target)),
                Ok(Some(why)) => return Ok(refusal(StatusCode::FORBIDDEN, &why)),
                Err(error) => return Ok(try_again(&error)),
            }
        }
        // Ask last, because this also checks the lease.
        if let Err(status) = may(&parts.method, path, &body) {
            return Ok(refusal(status, "Petrel does not forward this call"));
        }
        if let Some(lookups) = lookups.filter(|lookups| !is_about_kinds(path) && !lookups.is_history(path)) {
            return Ok(match lookups.answer(cluster, path).await {
                Ok(object) => json_response(StatusCode::OK, object),
                Err(status) => refusal(status, "Petrel does not show this object to the chart"),
            });
        }
        let has_written = self.has_written.fetch_or(parts.method != Method::GET, Relaxed);
        let base = base.filter(|_| !has_written);
        let is_history = parts.method == Method::GET
            && (path.contains("owner%3Dhelm") || path.contains("/secrets/sh.helm.release."));
        if is_history || write.is_some() {
            parts.headers.insert(ACCEPT, JSON);
        }
        let is_cached = is_about_kinds(path) && !self.may_have_new_kinds.load(Relaxed);
        // After a failed read, `helm` would silently skip the deletion of that object.
        let must_repeat = parts.method == Method::GET && snapshots.is_some() && !is_about_kinds(path);
        let deletes = parts.method == Method::DELETE;
        let pending = snapshots.and_then(ReleaseSnapshots::pending_secret);
        let (mut method, mut forwarded, mut body) = (parts.method, path.to_string(), body);
        match (write, &pending) {
            // One write replaces the pending revision, so the history shows the step at all times.
            (Some((_, WriteTarget::OwnRevision(_))), Some(name)) if method == Method::POST => {
                let (collection, query) = path.split_once('?').unwrap_or((path, ""));
                (method, forwarded) = (Method::PUT, format!("{collection}/{name}?{query}"));
            }
            (Some((snapshots, WriteTarget::Protected(_))), _) if !deletes => {
                body = with_step_key(&body, &snapshots.step_key).map_or(body, Bytes::from);
            }
            _ => {}
        }
        let conditional = with_preconditions(&body, preconditions);
        let is_conditional = conditional.is_some();
        let body = escaped_if_yaml(conditional.unwrap_or(body.into()), &parts.headers);
        let call = cluster.forward(permit, consent, method, &forwarded, &parts.headers, body);
        let answer = match write {
            Some((snapshots, target)) => {
                record_write(snapshots, target.content().filter(|_| !deletes), call).await
            }
            None if is_cached => self.discover(path, &parts.headers, call).await,
            None => call.await,
        };
        Ok(match answer {
            Ok(answer) if is_history && answer.status().is_success() => {
                checked(path, answer, knows, base, pending.as_deref()).await
            }
            Ok(answer) if deletes && !answer.status().is_success() => self.remember_refusal(answer).await,
            Ok(mut answer) if is_conditional && answer.status() == StatusCode::CONFLICT => {
                if let Some((_, target)) = write {
                    target.count_conflict();
                }
                // `helm` repeats a call only after a server error.
                *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                with_retry(answer)
            }
            Ok(answer) if must_repeat && answer.status().is_server_error() => with_retry(answer),
            Ok(answer) => answer,
            Err(error) if must_repeat => try_again(&error),
            Err(error) => refusal(StatusCode::BAD_GATEWAY, &error.to_string()),
        })
    }

    /// Makes a discovery call, unless the same call has succeeded before.
    async fn discover(
        &self,
        path: &str,
        headers: &HeaderMap,
        call: impl Future<Output = Result<Response<Body>, ClusterError>>,
    ) -> Result<Response<Body>, ClusterError> {
        let key = (path.to_string(), headers.get(ACCEPT).cloned());
        if let Some(known) = self.discovery.lock().await.get(&key) {
            return Ok(known.clone().map(Body::from));
        }
        let (parts, body) = call.await?.into_parts();
        let Ok(body) = body.collect_bytes().await else { return Ok(unreadable()) };
        let answer = Response::from_parts(parts, body);
        let mut all = self.discovery.lock().await;
        let bytes: usize = all.values().chain([&answer]).map(|one| one.body().len()).sum();
        if answer.status().is_success() && bytes <= MAX_DISCOVERY_BYTES {
            all.insert(key, answer.clone());
        }
        Ok(answer.map(Body::from))
    }

    /// Keeps the reason of a refused deletion, and returns the response for `helm`.
    async fn remember_refusal(&self, answer: Response<Body>) -> Response<Body> {
        let (parts, body) = answer.into_parts();
        let Ok(body) = Limited::new(body, MAX_BODY_BYTES).collect().await else {
            return unreadable();
        };
        let body = body.to_bytes();
        let status: Value = text::json::read(&body).unwrap_or_default();
        let message = status["message"].as_str().unwrap_or_default();
        let is_not_found = parts.status == StatusCode::NOT_FOUND;
        if !message.is_empty() && (!is_not_found || is_denied_by_webhook(message)) {
            self.refused_deletion.get_or_init(|| message.to_string());
            if is_not_found {
                // After a 404, `helm` would count the object as deleted.
                return refusal(StatusCode::FORBIDDEN, message);
            }
        }
        Response::from_parts(parts, Body::from(body.to_vec()))
    }
}

/// Returns true if an API path describes the kinds of objects in the cluster, not an object.
pub fn is_about_kinds(path: &str) -> bool {
    let path: Vec<&str> = path.split('?').next().unwrap_or_default().trim_matches('/').split('/').collect();
    matches!(
        path[..],
        ["version"] | ["api"] | ["api", _] | ["apis"] | ["apis", _] | ["apis", _, _] | ["openapi", ..]
    )
}

/// Adds fields to the `metadata` of a patch. Returns `None` if there are none, and for a JSON
/// patch, which is a list.
fn with_preconditions(patch: &[u8], fields: Map<String, Value>) -> Option<Vec<u8>> {
    if fields.is_empty() {
        return None;
    }
    let mut patch: Value = text::json::read(patch).ok()?;
    let metadata = patch.as_object_mut()?.entry("metadata").or_insert_with(|| json!({}));
    metadata.as_object_mut()?.extend(fields);
    Some(patch.to_string().into_bytes())
}

/// Adds the annotation of Petrel's steps to an object or a patch. Returns `None` for a JSON patch.
fn with_step_key(object: &[u8], key: &str) -> Option<Vec<u8>> {
    let mut object: Value = text::json::read(object).ok()?;
    let mut parent = &mut object;
    for name in ["metadata", "annotations"] {
        parent = parent.as_object_mut()?.entry(name).or_insert_with(|| json!({}));
    }
    parent.as_object_mut()?.insert(STEP_ANNOTATION.into(), key.into());
    Some(object.to_string().into_bytes())
}

/// Returns `None` unless the response is a list.
fn without_item(list: &[u8], name: &str) -> Option<Vec<u8>> {
    let mut list: Value = serde_json::from_slice(list).ok()?;
    list.get_mut("items")?.as_array_mut()?.retain(|item| objects::name(item) != Some(name));
    Some(list.to_string().into_bytes())
}

fn is_yaml(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().ends_with(b"yaml"))
}

/// In a server-side apply, `helm` sends JSON, but the API server parses it as YAML. Without
/// escapes, it could store other values than the approved ones (G3).
fn escaped_if_yaml(body: Vec<u8>, headers: &HeaderMap) -> Vec<u8> {
    match str::from_utf8(&body) {
        Ok(json) if is_yaml(headers) => text::json::escape_for_yaml(json).into_bytes(),
        _ => body,
    }
}

/// Makes a call that writes or deletes an object, and updates `content` from the response.
async fn record_write(
    snapshots: &ReleaseSnapshots,
    content: Option<&LastContent>,
    call: impl Future<Output = Result<Response<Body>, ClusterError>>,
) -> Result<Response<Body>, ClusterError> {
    // The write stays unanswered, and the content unknown, unless the response is clear.
    snapshots.unanswered_writes.fetch_add(1, Relaxed);
    let before = content.and_then(|content| content.replace(None));
    let (parts, body) = call.await?.into_parts();
    let Ok(body) = Limited::new(body, 2 * MAX_BODY_BYTES).collect().await.map(Collected::to_bytes) else {
        return Ok(unreadable());
    };
    let stored: Option<Value> = text::json::read(&body).ok();
    let message = stored.as_ref().and_then(|status| status["message"].as_str()).unwrap_or_default();
    if !may_be_stored(parts.status.as_u16(), message) {
        snapshots.unanswered_writes.fetch_sub(1, Relaxed);
        if let Some(content) = content {
            content.replace(if parts.status.is_success() { stored } else { before });
        }
    }
    Ok(Response::from_parts(parts, Body::from(body)))
}

/// Returns the response, or an error if `helm` may not use a revision in it. Leaves the Secret
/// named `hidden` out of a list.
async fn checked(
    path: &str,
    answer: Response<Body>,
    knows: RevisionFilter<'_>,
    base: Option<PlannedBase>,
    hidden: Option<&str>,
) -> Response<Body> {
    let (mut parts, body) = answer.into_parts();
    let Ok(body) = Limited::new(body, LARGEST_HISTORY).collect().await else {
        return refusal(StatusCode::BAD_GATEWAY, "the history of the release is too large");
    };
    let mut body = body.to_bytes();
    if let Some(shorter) = hidden.and_then(|name| without_item(&body, name)) {
        parts.headers.remove(CONTENT_LENGTH);
        body = shorter.into();
    }
    if let Err(why) = check_revisions(path, &body, knows, base) {
        return refusal(StatusCode::CONFLICT, &why);
    }
    Response::from_parts(parts, Body::from(body.to_vec()))
}

fn try_again(error: &ClusterError) -> Response<Body> {
    with_retry(refusal(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()))
}

/// Makes `helm` repeat a call after a server error, up to ten times.
fn with_retry(mut response: Response<Body>) -> Response<Body> {
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(1));
    response
}

fn unreadable() -> Response<Body> {
    refusal(StatusCode::BAD_GATEWAY, "the answer of the API server is unreadable")
}

/// Returns an error in the format of an API server.
fn refusal(status: StatusCode, message: &str) -> Response<Body> {
    let reason = if status == StatusCode::NOT_FOUND { "NotFound" } else { "" };
    let body = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "code": status.as_u16(), "reason": reason, "message": message,
    });
    json_response(status, body.to_string().into_bytes())
}

fn json_response(status: StatusCode, body: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_webhook_that_refuses_with_404_does_not_make_an_object_look_deleted() {
        let proxy = ApiProxy::open().await.unwrap();
        let status =
            async |message| proxy.remember_refusal(refusal(StatusCode::NOT_FOUND, message)).await.status();
        assert_eq!(status(r#"services "web" not found"#).await, StatusCode::NOT_FOUND);
        assert_eq!(proxy.refused_deletion(), None);
        let denied = r#"admission webhook "gate.example.com" denied the request: not now"#;
        assert_eq!(status(denied).await, StatusCode::FORBIDDEN);
        assert_eq!(proxy.refused_deletion(), Some(denied));
    }

    #[tokio::test]
    async fn only_a_successful_discovery_is_reused() {
        let (proxy, headers) = (ApiProxy::open().await.unwrap(), HeaderMap::new());
        for (path, answer, seen) in
            [("/api", 503, 503), ("/api", 200, 200), ("/api", 404, 200), ("/apis", 404, 404)]
        {
            let call = async { Ok(refusal(StatusCode::from_u16(answer).unwrap(), "")) };
            assert_eq!(proxy.discover(path, &headers, call).await.unwrap().status().as_u16(), seen);
        }
    }
}
