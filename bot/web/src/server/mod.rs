//! The HTTP server for the console, the API, the webhooks and all metrics. It limits connections,
//! slow clients and large bodies, so that a flood of requests cannot stop it.

pub mod bearer;
mod body;
mod body_limit;
mod client;
mod connections;
pub mod tls;

pub use body::KnownSender;
pub use body_limit::BodyLimit;
pub use client::{ClientAddress, network};
pub use connections::ConnectionLimits;

use app::settings::TrustedProxies;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::ConnectInfo;
use body::{BodyPermits, LimitedBody};
use connections::{ConnectionPermit, Connections};
use http_body_util::BodyExt;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use socket2::SockRef;
use std::{
    convert::Infallible, future::Future, io, net::SocketAddr, sync::Arc, time::Duration, time::Instant,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

/// Timeouts for slow clients.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Maximum time from the start of a connection to the end of the first request's headers,
    /// without the TLS handshake.
    pub first_request: Duration,
    /// Maximum time from a response to the end of the next request's headers. It must exceed a
    /// proxy's idle timeout (60 s in nginx and AWS). Otherwise Petrel could close a connection that
    /// the proxy is about to use, which causes a 502.
    pub next_request: Duration,
    /// Maximum time between a response and a trusted proxy's next request. It is long, because
    /// Google's load balancer keeps idle connections for ten minutes.
    pub next_proxied_request: Duration,
    /// Maximum time for receiving a request's body.
    pub body: Duration,
    /// Maximum time until the client acknowledges sent data.
    pub reading: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            first_request: Duration::from_secs(10),
            next_request: Duration::from_secs(75),
            next_proxied_request: Duration::from_secs(620),
            body: Duration::from_secs(30),
            reading: Duration::from_secs(30),
        }
    }
}

/// Maximum size of a request's headers in bytes, and of each read from a connection. A stalled
/// connection can hold about three buffers of this size.
const HEADERS: usize = 16 * 1024;
/// Maximum number of bytes that the kernel queues for a client that does not read. By default, it
/// queues megabytes for each connection, and they count towards the pod's memory limit.
const MAX_UNSENT_BYTES: u32 = 16 * 1024;
/// Delay after the system has refused a connection, usually because too many files are open.
const ACCEPT_AGAIN: Duration = Duration::from_millis(250);

/// The limits of one server.
#[derive(Clone, Debug, Default)]
pub struct ServerLimits {
    pub timeouts: Timeouts,
    pub limits: ConnectionLimits,
    pub proxies: TrustedProxies,
}

/// Serves HTTP/1.1 without TLS until `stop` is cancelled, and then finishes the requests in
/// progress. Handlers get the client's address from [`ClientAddress`].
pub async fn serve(listener: TcpListener, rules: ServerLimits, router: Router, stop: CancellationToken) {
    serve_over(listener, rules, router, stop, async |stream, peer| Some((stream, peer))).await;
}

/// Serves like [`serve`], but first calls `handshake` for each connection, for example for TLS. The
/// handshake returns the stream, and a value that handlers get as [`ConnectInfo`].
pub async fn serve_over<G, F, S, I>(
    listener: TcpListener,
    rules: ServerLimits,
    router: Router,
    stop: CancellationToken,
    handshake: G,
) where
    G: Fn(TcpStream, SocketAddr) -> F,
    F: Future<Output = Option<(S, I)>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    I: Clone + Send + Sync + 'static,
{
    let ServerLimits { timeouts, limits, proxies } = rules;
    let (connections, graceful) = (Connections::new(limits), GracefulShutdown::new());
    let places = Arc::new(BodyPermits::default());
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) if is_about_one_connection(&error) => continue,
            Err(error) => {
                if let Some(limit) = connections.shrink(Instant::now()) {
                    tracing::warn!(%error, limit, "cannot accept connections; closing idle ones and allowing fewer for a minute");
                }
                tokio::time::sleep(ACCEPT_AGAIN).await;
                continue;
            }
        };
        prepare(&stream, timeouts.reading);
        let ip = peer.ip().to_canonical();
        let connection = connections.open(ip, proxies.contains(ip), Instant::now());
        // Let the replaced connection's task run, so that it closes its socket.
        tokio::task::yield_now().await;
        let (prepared, router, watcher) = (handshake(stream, peer), router.clone(), graceful.watcher());
        let (stop, places) = (stop.clone(), places.clone());
        tokio::spawn(async move {
            let connection = Arc::new(connection);
            let served = async {
                if let Some(Some((stream, info))) = stop.run_until_cancelled(prepared).await {
                    serve_http(stream, info, router, timeouts, &places, &connection, watcher).await;
                }
            };
            tokio::select! {
                () = served => {}
                () = connection.displaced() => {}
            }
        });
    }
    drop(listener);
    graceful.shutdown().await;
}

async fn serve_http<S, I>(
    stream: S,
    info: I,
    router: Router,
    timeouts: Timeouts,
    places: &Arc<BodyPermits>,
    connection: &Arc<ConnectionPermit>,
    watcher: Watcher,
) where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    I: Clone + Send + Sync + 'static,
{
    let service = service_fn(|request: Request<Incoming>| {
        connection.record_request(Instant::now());
        let sender = KnownSender::new(connection);
        let mut request = request.map(|body| match body.is_end_stream() {
            true => Body::empty(),
            false => Body::new(LimitedBody::new(body, timeouts.body, places, &sender)),
        });
        request.extensions_mut().insert(sender.clone());
        request.extensions_mut().insert(ConnectInfo(info.clone()));
        let (router, connection) = (router.clone(), connection.clone());
        async move {
            let response = router.oneshot(request).await?;
            let answering = connection.begin_response();
            // The handler no longer needs the body, so release the permit for receiving it.
            drop(sender);
            Ok::<_, Infallible>(response.map(|body| {
                body.map_frame(move |frame| {
                    let _until_the_body_ends = &answering;
                    frame
                })
            }))
        }
    });
    let idle = match connection.is_proxied() {
        true => timeouts.next_proxied_request,
        false => timeouts.next_request,
    };
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(idle).max_buf_size(HEADERS);
    let served = watcher.watch(http.serve_connection(TokioIo::new(stream), service));
    let asks_nothing = async {
        tokio::time::sleep(timeouts.first_request).await;
        if connection.has_asked() {
            std::future::pending().await
        }
    };
    tokio::select! {
        served = served => {
            if let Err(error) = served {
                tracing::debug!(%error, "a connection ended early");
            }
        }
        () = asks_nothing => {}
    }
}

fn prepare(stream: &TcpStream, reading: Duration) {
    // Send small live updates without delay.
    let _ = stream.set_nodelay(true);
    // Close the connection if the client has disappeared or does not read. Only Linux supports
    // this.
    let socket = SockRef::from(stream);
    let _ = socket.set_tcp_user_timeout(Some(reading));
    let _ = socket.set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
}

fn is_about_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

#[cfg(test)]
mod tests;
