//! The HTTPS server of the simulated kubelets.
//! The API server gets container logs and metrics from it.

use anyhow::Result;
use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::routing::{any, get};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use rcgen::CertifiedKey;
use rustls::pki_types::PrivatePkcs8KeyDer;
use std::{collections::HashMap, sync::Arc};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// Starts a server for all nodes. Returns its port.
pub async fn serve(client: Client, certificate: &CertifiedKey<rcgen::KeyPair>) -> Result<u16> {
    let key = PrivatePkcs8KeyDer::from(certificate.signing_key.serialize_der());
    let config = connect::tls::server()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.cert.der().clone()], key.into())?;
    let tls = TlsAcceptor::from(Arc::new(config));
    let app = Router::new()
        .route("/containerLogs/{namespace}/{pod}/{container}", get(log))
        .merge(super::metrics_api::router())
        .fallback(any((StatusCode::NOT_IMPLEMENTED, "the containers of this node are simulated")))
        .with_state(client);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (tls, app) = (tls.clone(), TowerToHyperService::new(app.clone()));
            tokio::spawn(async move {
                // Ignore errors, because the API server reports broken connections.
                if let Ok(stream) = tls.accept(stream).await {
                    let _ =
                        Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), app).await;
                }
            });
        }
    });
    Ok(port)
}

async fn log(
    State(client): State<Client>,
    Path((namespace, pod, container)): Path<(String, String, String)>,
    Query(query): Query<HashMap<String, String>>,
) -> Result<String, (StatusCode, String)> {
    let pod: Pod = Api::namespaced(client, &namespace)
        .get(&pod)
        .await
        .map_err(|error| (StatusCode::NOT_FOUND, error.to_string()))?;
    let pod = serde_json::to_value(pod).expect("a pod is JSON");
    simulator::container::read_log(
        &pod,
        &container,
        |name| query.get(name).map_or("", String::as_str),
        jiff::Timestamp::now(),
    )
    .map_err(|message| (StatusCode::BAD_REQUEST, message))
}
