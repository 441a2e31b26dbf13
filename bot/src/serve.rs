//! Implements `petrel serve`: starts all configured interfaces and workers, and stops them in order
//! after a signal. A second signal stops the process immediately.

use crate::app::App;
use crate::config::{ComplianceCheck, Config};
use crate::database::{self, OpenDatabase};
use crate::interfaces::platform::ConsoleRooms;
use crate::interfaces::tls::tls;
use crate::interfaces::{
    api, console, discord, external_metrics, mcp, metrics, operations, server, slack, webhooks,
};
use crate::workers::{
    self, audit_stream, call, callback, checkpoint, clusters, drill, expiry, inbox, inspect, investigate,
    maintenance, notice, on_call, outbox, proposal_monitor, prune, refused, schedule,
};
use actions::policy::{Compliance, PolicyHandle};
use actions::runner::{Runner, RunnerConfig};
use anyhow::{Context, Result};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use jiff::Timestamp;
use ledger::{Ticker, supervise};
use secrecy::ExposeSecret;
use std::{net::SocketAddr, os::fd::AsFd, sync::Arc, time::Duration, time::Instant};
use tokio::net::{TcpListener, TcpSocket};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower_http::{catch_panic::CatchPanicLayer, trace::TraceLayer};

/// Maximum time for a clean stop. By default, Kubernetes kills a pod after 30 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(25);
/// How long Petrel waits for the database before it answers callers with an error.
const DATABASE_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Delay between attempts to listen for database notifications.
const LISTEN_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How many connections can wait until Petrel accepts them. If the queue is full, the kernel drops
/// new ones, including health checks. Linux limits the value to `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

pub fn router(app: App) -> axum::Router {
    let log = TraceLayer::new_for_http();
    let mut router = console::router().merge(api::router()).merge(mcp::router()).merge(webhooks::router());
    if app.config.metrics.listen.is_none() {
        router = router.merge(metrics::router());
    }
    if app.config.slack.is_some() {
        router = router.merge(slack::router(&app));
    }
    if app.config.discord.is_some() {
        router = router.merge(discord::router());
    }
    router.with_state(app).layer(middleware::from_fn(reject_nul)).layer(log).layer(CatchPanicLayer::new())
}

/// Refuses URLs with a null character, which the database cannot store.
async fn reject_nul(request: Request, next: Next) -> Response {
    match request.uri().to_string().contains("%00") {
        true => (StatusCode::BAD_REQUEST, "the address contains the character NUL").into_response(),
        false => next.run(request).await,
    }
}

/// Runs Petrel until it receives SIGINT or SIGTERM.
pub async fn serve(config: Config) -> Result<()> {
    let begun = Instant::now();
    let stop = CancellationToken::new();
    watch_signals(stop.clone())?;
    // Check everything that needs no database first, so that people see errors immediately.
    let policy = load_policy(&config).await?;
    let listeners = bind_listeners(&config)?;
    let signing_key =
        config.audit.as_ref().map(|audit| checkpoint::signing_key(&audit.signing_key_file)).transpose()?;
    let Some(database) = open_database(&config, &listeners.server, &stop).await? else { return Ok(()) };
    let app = App::new(config, database.ledger.clone(), policy, stop.clone());
    app.metrics.count_panics();
    app.healer.rules.reload().context("cannot use the healing rules")?;
    // Read service level objectives and maintenance before the first request, because policy
    // conditions can depend on them.
    heal::objective::read(&app.healer).await;
    app.read_maintenance(Timestamp::now()).await.context("cannot read the announced maintenance")?;

    let tasks = TaskTracker::new();
    start_workers(&app, &tasks);
    for (external, listener) in app.config.external_metrics.iter().zip(listeners.external_metrics) {
        external_metrics::start(&app, external, listener, &tasks).context("cannot serve external metrics")?;
    }
    if let Some((operations, listener)) = app.config.operations.as_ref().zip(listeners.operations) {
        operations::start(&app, operations, listener, &tasks)
            .context("cannot serve the webhooks of [operations]")?;
    }
    if let Some(listener) = listeners.metrics {
        tasks.spawn(metrics::serve(app.clone(), listener));
    }
    if let Some(key) = signing_key {
        tracing::info!(public_key = checkpoint::public_key(&key), "checkpoints of the audit log are signed");
    }
    start_checkpoints(&app, &tasks);
    // Stop sealing the audit log last, to include the entries that other tasks write while they
    // stop.
    let seal_until = CancellationToken::new();
    let sealer = start_sealer(&app, &seal_until);

    let address = app.config.address("/");
    tracing::info!(address, worker = app.worker, took_ms = begun.elapsed().as_millis(), "ready");
    tasks.spawn(server::serve(
        listeners.server,
        server_limits(&app.config),
        router(app.clone()),
        stop.clone(),
    ));

    stop.cancelled().await;
    tasks.close();
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, tasks.wait()).await.is_err() {
        tracing::warn!(
            "some tasks did not stop in time; other replicas take over their work when their leases expire"
        );
    }
    seal_until.cancel();
    if let Err(error) = sealer.await {
        tracing::warn!(%error, "the worker that seals the audit log did not stop cleanly");
    }
    drop(app);
    database.close().await?;
    tracing::info!("stopped");
    Ok(())
}

/// Starts the worker that writes checkpoints of the audit log, or warns that it is not configured.
fn start_checkpoints(app: &App, tasks: &TaskTracker) {
    let Some(audit) = app.config.audit.clone() else {
        tracing::warn!(
            "without [audit] there are no checkpoints outside the database, so `petrel audit verify` cannot see if the newest entries were deleted"
        );
        return;
    };
    tasks.spawn(supervise((app.clone(), audit), |(app, audit)| {
        let failures = app.metrics.checkpoint_failures.clone();
        checkpoint::work(app.ledger.clone(), audit, app.worker.clone(), failures, app.stop.clone())
    }));
}

/// Starts the worker that seals the audit log until `until` is cancelled.
fn start_sealer(app: &App, until: &CancellationToken) -> JoinHandle<()> {
    tokio::spawn(supervise((app.ledger.clone(), until.clone()), |(ledger, until)| async move {
        ledger.keep_sealed(until.cancelled()).await;
    }))
}

fn server_limits(config: &Config) -> server::ServerLimits {
    server::ServerLimits {
        limits: server::ConnectionLimits::of_process(),
        proxies: config.server.trusted_proxies.clone(),
        ..server::ServerLimits::default()
    }
}

/// Waits for the database. If that takes long, answers health checks meanwhile, and tells all other
/// callers why they must wait. Returns `None` if the process is stopped.
async fn open_database(
    config: &Config,
    listener: &TcpListener,
    stop: &CancellationToken,
) -> Result<Option<OpenDatabase>> {
    let mut open = std::pin::pin!(database::open(&config.database, stop));
    if let Ok(opened) = tokio::time::timeout(DATABASE_GRACE_PERIOD, &mut open).await {
        return opened;
    }
    let listener = TcpListener::from_std(listener.as_fd().try_clone_to_owned()?.into())?;
    let opened = CancellationToken::new();
    tokio::spawn(server::serve(listener, server_limits(config), api::while_starting(), opened.clone()));
    let _stop_answering = opened.drop_guard();
    open.await
}

/// The sockets of a replica, named like their tables in `petrel.toml`.
struct Listeners {
    server: TcpListener,
    metrics: Option<TcpListener>,
    external_metrics: Vec<TcpListener>,
    operations: Option<TcpListener>,
}

/// Listens on all configured addresses, and checks their TLS files.
fn bind_listeners(config: &Config) -> Result<Listeners> {
    let server = bind(config.server.listen, "[server]")?;
    let metrics = config.metrics.listen.map(|listen| bind(listen, "[metrics]")).transpose()?;
    let mut external_metrics = Vec::new();
    for external in &config.external_metrics {
        tls(&external.tls).context("cannot serve external metrics")?;
        external_metrics.push(bind(external.listen, "[[external_metrics]]")?);
    }
    let operations = match &config.operations {
        None => None,
        Some(operations) => {
            tls(&operations.tls).context("cannot serve the webhooks of [operations]")?;
            Some(bind(operations.listen, "[operations]")?)
        }
    };
    Ok(Listeners { server, metrics, external_metrics, operations })
}

/// Listens on an address. An error names `table`, the section of `petrel.toml` that sets the
/// address.
fn bind(listen: SocketAddr, table: &str) -> Result<TcpListener> {
    let socket = if listen.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let bound = socket.and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind(listen)?;
        socket.listen(BACKLOG)
    });
    bound.with_context(|| format!("cannot listen on {listen}; change `listen` below {table} in petrel.toml"))
}

/// Loads the policy file, and adds the external compliance check if there is one.
async fn load_policy(config: &Config) -> Result<PolicyHandle> {
    let policy = PolicyHandle::load(&config.policy).context("cannot use the policy file")?;
    let Some(ComplianceCheck { to, secret, optional_in }) = &config.compliance else { return Ok(policy) };
    let compliance = Compliance::new(to, secret.expose_secret(), optional_in.clone()).await;
    Ok(policy.with_compliance(compliance.map_err(anyhow::Error::msg).context("cannot use [compliance]")?))
}

/// Starts the background workers, and the connections to chat platforms.
pub fn start_workers(app: &App, tasks: &TaskTracker) {
    spawn_worker(app, tasks, listen_for_notifications);
    spawn_worker(app, tasks, inbox::work);
    spawn_worker(app, tasks, |app| {
        let rooms = ConsoleRooms(app.ledger.clone());
        outbox::work(app, Arc::new(rooms))
    });
    spawn_worker(app, tasks, notice::work);
    spawn_worker(app, tasks, call::work);
    spawn_worker(app, tasks, callback::work);
    spawn_worker(app, tasks, on_call::work);
    spawn_worker(app, tasks, maintenance::work);
    spawn_worker(app, tasks, prune::work);
    spawn_worker(app, tasks, audit_stream::work);
    heal::start(&app.healer, tasks);
    spawn_worker(app, tasks, drill::work);
    spawn_worker(app, tasks, clusters::work);
    spawn_worker(app, tasks, clusters::count_unreachable);
    spawn_worker(app, tasks, schedule::work);
    spawn_worker(app, tasks, workers::next_cluster::work);
    spawn_worker(app, tasks, inspect::work);
    spawn_worker(app, tasks, investigate::work);
    for cluster in app.config.operations.iter().flat_map(|operations| &operations.clusters) {
        let state = (app.clone(), cluster.clone());
        tasks.spawn(supervise(state, |(app, cluster)| workers::operations::work(app, cluster)));
    }
    spawn_worker(app, tasks, proposal_monitor::work);
    if app.config.slack.is_some() {
        slack::start(app, tasks);
    }
    if app.config.discord.is_some() {
        discord::start(app, tasks);
    }
    spawn_worker(app, tasks, expiry::work);
    if !app.config.git.is_empty() {
        spawn_worker(app, tasks, workers::pull_request::work);
    }
    spawn_worker(app, tasks, |app| async move { app.policy.watch(app.stop.clone()).await });
    spawn_worker(app, tasks, refused::work);
    if app.config.runner.concurrency > 0 {
        start_runner(app, tasks);
    }
}

fn start_runner(app: &App, tasks: &TaskTracker) {
    let config = RunnerConfig {
        worker: app.worker.clone(),
        concurrency: app.config.runner.concurrency,
        lease: app.config.runner.lease,
        stable_for: app.config.runner.stable_for,
        // Retry a refused undo for ten minutes, so that an operator has time to replace the
        // cluster's token.
        retry_refused_undo: Duration::from_secs(600),
    };
    let runner = Runner {
        ledger: app.ledger.clone(),
        clusters: app.clusters.clone(),
        policy: app.policy.clone(),
        config,
        starts: app.metrics.run_starts.clone(),
        rooms: app.healer.rooms.names.clone(),
        sandbox: app.healer.sandbox.clone(),
    };
    let state = (runner, app.stop.clone());
    tasks.spawn(supervise(state, |(runner, stop)| runner.run(stop)));
}

/// Starts a background worker, which starts again after a panic.
fn spawn_worker<F>(app: &App, tasks: &TaskTracker, work: impl Fn(App) -> F + Send + Sync + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    tasks.spawn(supervise(app.clone(), work));
}

/// Keeps a connection open that receives database notifications for all workers of this replica.
async fn listen_for_notifications(app: App) {
    let mut ticker = Ticker::new(LISTEN_RETRY_DELAY, &app.stop);
    while ticker.next().await {
        match app.ledger.listen().await {
            // The listener reconnects automatically, and closes when this function returns.
            Ok(_listening) => return app.stop.cancelled().await,
            Err(error) => {
                tracing::warn!(%error, "cannot listen for database notifications; workers poll instead")
            }
        }
    }
}

/// Cancels `stop` at the first SIGTERM or SIGINT, and exits the process at the second one.
fn watch_signals(stop: CancellationToken) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot watch for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot watch for SIGINT")?;
    tokio::spawn(async move {
        next_signal(&mut terminate, &mut interrupt).await;
        tracing::info!("stopping; send a second signal to stop at once");
        stop.cancel();
        next_signal(&mut terminate, &mut interrupt).await;
        tracing::warn!("stopped at once; other replicas take over unfinished work when its leases expire");
        std::process::exit(130);
    });
    Ok(())
}

async fn next_signal(terminate: &mut Signal, interrupt: &mut Signal) {
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn many_connections_can_wait_until_petrel_accepts_them() {
        let listener = bind(([127, 0, 0, 1], 0).into(), "[server]").unwrap();
        let address = listener.local_addr().unwrap();
        // Each connection is closed at once, but still occupies the listener's accept queue.
        for _ in 0..300 {
            std::net::TcpStream::connect_timeout(&address, Duration::from_secs(5)).unwrap();
        }
    }
}
