//! The admission webhook for `Operation` objects, with which people and programs request changes by
//! `kubectl apply`. A cluster's API server calls it over TLS. `worker` creates the requests.

pub mod manifest;
pub mod object;
pub mod worker;

use crate::server;
use crate::server::bearer;
use crate::server::tls::{ReloadingAcceptor, TlsFault};
use app::App;
use app::settings::Operations;
use axum::{
    Json, Router,
    body::Bytes,
    extract::{FromRequest, Path, Request, State},
    http::StatusCode,
    middleware,
    routing::post,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster::JsonFilter;
use cluster::views::{View, typed};
use object::{ENDED, FINALIZER, OperationView, SIGNATURE};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::task::TaskTracker;

/// Maximum size of a call in bytes. An object has at most 1.5 MB, and a call can contain two
/// objects.
const BODY_BYTES: usize = 4 * 1024 * 1024;

#[derive(Clone)]
struct WebhookServer {
    app: App,
    config: Arc<Operations>,
}

/// Serves the webhook until Petrel stops. Fails if the certificate files are invalid.
pub fn start(
    app: &App,
    config: &Operations,
    listener: TcpListener,
    tasks: &TaskTracker,
) -> Result<(), TlsFault> {
    let tls_acceptor = ReloadingAcceptor::new(&config.tls, &app.stop, tasks)?;
    let rules = server::ServerLimits {
        limits: server::ConnectionLimits::of_process(),
        ..server::ServerLimits::default()
    };
    let handshake = move |stream, from| tls_acceptor.clone().handshake(stream, from);
    tasks.spawn(server::serve_over(listener, rules, router(app, config), app.stop.clone(), handshake));
    Ok(())
}

pub fn router(app: &App, config: &Operations) -> Router {
    let server = WebhookServer { app: app.clone(), config: Arc::new(config.clone()) };
    Router::new()
        .route("/{cluster}/{token}/admit", post(admit))
        .layer(middleware::from_fn_with_state(
            server::BodyLimit::of_api(BODY_BYTES),
            server::BodyLimit::enforce,
        ))
        .with_state(server)
}

/// Handles an `AdmissionReview`. API servers send no credentials but the token in the URL.
async fn admit(
    State(server): State<WebhookServer>,
    Path((cluster, token)): Path<(String, String)>,
    call: Request,
) -> Result<Json<Value>, StatusCode> {
    let config = &server.config;
    if !(bearer::is_same(&token, &config.token_of(&cluster)) && config.clusters.contains(&cluster)) {
        return Err(StatusCode::NOT_FOUND);
    }
    server::KnownSender::confirm(call.extensions(), &format!("cluster {cluster}"));
    let body = Bytes::from_request(call, &server).await.map_err(|error| error.status())?;
    // A valid object loses nothing, because the API server keeps its own `managedFields`.
    let review: Value =
        text::json::read(&JsonFilter::for_webhooks().apply(&body)).map_err(|_| StatusCode::BAD_REQUEST)?;
    let request = &review["request"];
    let admitted = match request["operation"].as_str() {
        Some("CREATE") => admit_create(&server.app, &cluster, request).await,
        _ => admit_update(request),
    };
    let mut response = json!({"uid": request["uid"], "allowed": admitted.is_ok()});
    match admitted {
        Ok(Value::Null) => {}
        Ok(patch) => {
            response["patchType"] = "JSONPatch".into();
            response["patch"] = BASE64_STANDARD.encode(patch.to_string()).into();
        }
        Err(why) => response["status"] = json!({"code": 403, "message": why}),
    }
    Ok(Json(json!({"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response})))
}

/// Checks a new object and returns a patch with its signature. The error is a text for people.
async fn admit_create(app: &App, cluster: &str, request: &Value) -> Result<Value, String> {
    let user = request["userInfo"]["username"].as_str().unwrap_or_default();
    let actor = object::actor(cluster, user)?;
    let who = app.gate.who(&actor).await.map_err(|error| {
        tracing::warn!(%error, "cannot identify the creator of an Operation");
        "Petrel's database does not answer; try again"
    })?;
    if who.is_none() {
        return Err(app.gate.unknown_identity(&actor).to_string());
    }
    let mut object = request["object"].clone();
    let annotations = &object["metadata"]["annotations"];
    if !object["metadata"].is_object() || !(annotations.is_object() || annotations.is_null()) {
        return Err("the object has no valid metadata".into());
    }
    if cluster::objects::label(&object, ENDED).is_some() {
        return Err(format!(
            "this is a copy of an Operation that has ended; to run it again, remove the label {ENDED}"
        ));
    }
    object["metadata"]["namespace"] = request["namespace"].clone();
    object::sign(&app.catalogue, &mut object, cluster, user, app.ledger.keys())?;
    let add = |path: &str| json!({"op": "add", "path": path, "value": object.pointer(path)});
    Ok(["/spec", "/metadata/annotations", "/metadata/finalizers"].map(add).to_vec().into())
}

/// Refuses changes of an object's content, because Petrel creates its request only once.
fn admit_update(request: &Value) -> Result<Value, String> {
    let (new, old) = (&request["object"], &request["oldObject"]);
    let has_same_spec = cluster::objects::spec::has_same_spec(new, old);
    let (new, old): (&OperationView, &OperationView) = (&typed(new), &typed(old));
    let has_label = |object: &OperationView| object.label(ENDED).is_some();
    let has_finalizer = |object: &OperationView| object.finalizers().any(|name| name == FINALIZER);
    // Protect the finalizer and the label. Petrel needs the finalizer to notice a deletion, and the
    // label to handle each object only once.
    let keeps_marks = match old.has_ended() {
        true => has_label(new) || !has_label(old),
        false => (has_label(old) || !has_label(new)) && has_finalizer(new) == has_finalizer(old),
    };
    match has_same_spec && new.annotation(SIGNATURE) == old.annotation(SIGNATURE) && keeps_marks {
        true => Ok(Value::Null),
        false => Err("an Operation cannot be changed; delete it, and create another one".into()),
    }
}
