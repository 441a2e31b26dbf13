//! Implements `petrel serve`: starts all configured interfaces and workers, and stops them in order
//! after a signal. A second signal stops the process immediately.

use crate::config::{Discovery, reload_clusters};
use crate::database::{self, OpenDatabase};
use actions::policy::{Compliance, PolicyHandle};
use anyhow::{Context, Result};
use app::App;
use app::chat::platform::ConsoleRooms;
use app::chat::{inbox, outbox};
use app::settings::{ComplianceCheck, Config};
use app::workers::audit::{audit_loss, audit_stream, checkpoint, hold};
use app::workers::requests::{
    expiry, maintenance, next_cluster, notice, outdated, pull_request, schedule, standing,
};
use app::workers::{call, clusters, drill, heartbeat, inspect, investigate, on_call, prune, refused};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use engine::runner::{Runner, RunnerConfig};
use heal::rules::RulesHandle;
use ledger::{Ticker, supervise};
use secrecy::ExposeSecret;
use socket2::SockRef;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};
use std::{io, os::fd::AsFd, sync::Arc};
use tokio::net::{TcpListener, TcpSocket};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower_http::{catch_panic::CatchPanicLayer, trace::TraceLayer};
use web::api::callback;
use web::server::tls::tls;
use web::{api, console, external_metrics, mcp, metrics, operations, server, webhooks};

/// Maximum time for a clean stop. By default, Kubernetes kills a pod after 30 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(25);
const LAST_CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long Petrel waits for the database before it answers callers with an error.
const DATABASE_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Delay between attempts to listen for database notifications.
const LISTEN_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the runner retries a refused undo, so that an operator has time to replace the
/// cluster's token.
const RETRY_REFUSED_UNDO_FOR: Duration = Duration::from_secs(600);
/// How long an API server works on a call, by default.
const API_SERVER_TIMEOUT: Duration = Duration::from_secs(60);
/// See [`RunnerConfig::max_runs`].
const MAX_RUNS: usize = 256;
/// The exit code after a second signal. Shells use it for a process that SIGINT has ended.
const EXIT_INTERRUPTED: i32 = 130;
/// How many connections can wait until Petrel accepts them. If the queue is full, the kernel drops
/// new ones, including health checks. Linux limits the value to `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

pub fn router(app: App) -> axum::Router {
    let check_session = middleware::from_fn_with_state(app.clone(), api::check_session_after_body);
    let for_terminals = api::router().merge(mcp::router()).route_layer(check_session);
    let mut router = console::router().merge(for_terminals).merge(webhooks::router());
    if app.config.metrics.listen.is_none() {
        router = router.merge(metrics::router());
    }
    if app.config.slack.is_some() {
        router = router.merge(slack::router(&app));
    }
    if app.config.discord.is_some() {
        router = router.merge(discord::router());
    }
    router
        .with_state(app)
        .layer(middleware::from_fn(reject_nul))
        .layer(TraceLayer::new_for_http())
        .layer(CatchPanicLayer::new())
}

/// Refuses URLs with a null character, which the database cannot store.
async fn reject_nul(request: Request, next: Next) -> Response {
    if request.uri().to_string().contains("%00") {
        return (StatusCode::BAD_REQUEST, "the address contains the character NUL").into_response();
    }
    next.run(request).await
}

/// Runs Petrel until it receives SIGINT or SIGTERM.
pub async fn serve(mut config: Config) -> Result<()> {
    let started = Instant::now();
    let stop = CancellationToken::new();
    watch_signals(stop.clone())?;
    // Check everything that needs no database first, so that people see errors immediately.
    // The rules come before the policy, which can name their runbooks.
    RulesHandle::new(config.heal.rules.clone(), &config.catalogue)
        .reload()
        .context("cannot use the healing rules")?;
    let policy = load_policy(&config).await?;
    let listener = bind(config.server.listen, "[server]")?;
    let extra_listeners = ExtraListeners::bind(&config)?;
    let signing_key =
        config.audit.as_ref().map(|audit| checkpoint::signing_key(&audit.signing_key_file)).transpose()?;
    let Some(database) = open_database(&config, &listener, &stop).await? else { return Ok(()) };
    let discovery = Discovery::complete(&mut config).await;
    let app = App::new(config, database.ledger.clone(), policy, stop.clone());
    app.metrics.count_panics();
    load_rules_and_conditions(&app).await?;
    Box::pin(hold::check_at_start(&app)).await.context("cannot check whether the database was restored")?;

    let tasks = TaskTracker::new();
    start_workers(&app, &tasks);
    tasks.spawn(supervise((app.clone(), discovery), |(app, discovery)| reload_clusters(app, discovery)));
    extra_listeners.serve(&app, &tasks)?;
    if let Some(key) = signing_key {
        tracing::info!(public_key = checkpoint::public_key(&key), "checkpoints of the audit log are signed");
    }
    start_checkpoints(&app, &tasks);
    let sealer = Sealer::start(&app);
    let address = app.config.address("/");
    tracing::info!(address, worker = app.worker, took_ms = started.elapsed().as_millis(), "ready");
    tasks.spawn(server::serve(listener, server_limits(&app.config), router(app.clone()), stop.clone()));

    stop.cancelled().await;
    wait_for_tasks(&tasks).await;
    // Stop the sealer last, to include the entries that other tasks write while they stop.
    sealer.stop().await;
    Box::pin(write_last_checkpoint(&app)).await;
    drop(app);
    database.close().await?;
    tracing::info!("stopped");
    Ok(())
}

/// Loads the healing rules, and the data that policy conditions need before the first request:
/// service level objectives and maintenance.
async fn load_rules_and_conditions(app: &App) -> Result<()> {
    app.healer.rules.reload().context("cannot use the healing rules")?;
    heal::objective::read(&app.healer).await;
    app.refresh_maintenance(app.now()).await.context("cannot read the announced maintenance")?;
    Ok(())
}

/// Waits until all tasks have stopped, for at most [`SHUTDOWN_TIMEOUT`].
async fn wait_for_tasks(tasks: &TaskTracker) {
    tasks.close();
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, tasks.wait()).await.is_err() {
        tracing::warn!(
            "some tasks did not stop in time; other replicas take over their work when their leases expire"
        );
    }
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
        checkpoint::work(app.ledger.clone(), audit, app.worker.clone(), app.metrics.clone(), app.stop.clone())
    }));
}

async fn write_last_checkpoint(app: &App) {
    let Some(audit) = &app.config.audit else { return };
    let written =
        tokio::time::timeout(LAST_CHECKPOINT_TIMEOUT, checkpoint::write_last(&app.ledger, audit)).await;
    if let Err(error) = written.unwrap_or_else(|late| Err(late.into())) {
        tracing::warn!(error = format!("{error:#}"), "cannot write a last checkpoint of the audit log");
    }
}

/// The worker that seals the audit log. It ignores the signal that stops the other workers.
struct Sealer {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Sealer {
    fn start(app: &App) -> Sealer {
        let stop = CancellationToken::new();
        let task = tokio::spawn(supervise((app.ledger.clone(), stop.clone()), |(ledger, stop)| async move {
            ledger.audit().keep_sealed(stop.cancelled()).await;
        }));
        Sealer { stop, task }
    }

    async fn stop(self) {
        self.stop.cancel();
        if let Err(error) = self.task.await {
            tracing::warn!(%error, "the worker that seals the audit log did not stop cleanly");
        }
    }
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

/// The sockets beside the one of `[server]`, named like their tables in `petrel.toml`.
struct ExtraListeners {
    metrics: Option<TcpListener>,
    external_metrics: Vec<TcpListener>,
    operations: Option<TcpListener>,
}

impl ExtraListeners {
    const EXTERNAL_METRICS_ERROR: &'static str = "cannot serve external metrics";
    const OPERATIONS_ERROR: &'static str = "cannot serve the webhooks of [operations]";

    /// Listens on the configured addresses, and checks their TLS files.
    fn bind(config: &Config) -> Result<ExtraListeners> {
        let metrics = config.metrics.listen.map(|listen| bind(listen, "[metrics]")).transpose()?;
        let mut external_metrics = Vec::new();
        for external in &config.external_metrics {
            tls(&external.tls).context(Self::EXTERNAL_METRICS_ERROR)?;
            external_metrics.push(bind(external.listen, "[[external_metrics]]")?);
        }
        let operations = config.operations.as_ref().map(|operations| {
            tls(&operations.tls).context(Self::OPERATIONS_ERROR)?;
            bind(operations.listen, "[operations]")
        });
        Ok(ExtraListeners { metrics, external_metrics, operations: operations.transpose()? })
    }

    fn serve(self, app: &App, tasks: &TaskTracker) -> Result<()> {
        for (external, listener) in app.config.external_metrics.iter().zip(self.external_metrics) {
            external_metrics::start(app, external, listener, tasks).context(Self::EXTERNAL_METRICS_ERROR)?;
        }
        if let Some((operations, listener)) = app.config.operations.as_ref().zip(self.operations) {
            operations::start(app, operations, listener, tasks).context(Self::OPERATIONS_ERROR)?;
        }
        if let Some(listener) = self.metrics {
            tasks.spawn(metrics::serve(app.clone(), listener));
        }
        Ok(())
    }
}

/// Listens on an address. An error names `table`, the section of `petrel.toml` that sets the
/// address.
fn bind(listen: SocketAddr, table: &str) -> Result<TcpListener> {
    let bound = open_socket(listen).and_then(|(socket, listen)| {
        socket.set_reuseaddr(true)?;
        socket.bind(listen)?;
        socket.listen(BACKLOG)
    });
    bound.with_context(|| format!("cannot listen on {listen}; change `listen` below {table} in petrel.toml"))
}

/// Opens a socket, and returns it with the address to bind. `[::]` means all addresses of both IPv4
/// and IPv6, and also works on a machine without IPv6.
fn open_socket(listen: SocketAddr) -> io::Result<(TcpSocket, SocketAddr)> {
    if listen.is_ipv4() {
        return Ok((TcpSocket::new_v4()?, listen));
    }
    match TcpSocket::new_v6() {
        Ok(socket) => SockRef::from(&socket).set_only_v6(false).map(|()| (socket, listen)),
        Err(_) if listen.ip().is_unspecified() => open_socket((Ipv4Addr::UNSPECIFIED, listen.port()).into()),
        Err(error) => Err(error),
    }
}

/// Loads the policy file, and adds the external compliance check if there is one.
async fn load_policy(config: &Config) -> Result<PolicyHandle> {
    let policy =
        PolicyHandle::load(&config.policy, &config.catalogue).context("cannot use the policy file")?;
    let Some(ComplianceCheck { to, secret, optional_in }) = &config.compliance else { return Ok(policy) };
    let compliance = Compliance::new(to, secret.expose_secret(), optional_in.clone()).await;
    Ok(policy.with_compliance(compliance.map_err(anyhow::Error::msg).context("cannot use [compliance]")?))
}

/// Starts the background workers, and the connections to chat platforms.
pub fn start_workers(app: &App, tasks: &TaskTracker) {
    // Do this before any worker can count a vote or send a direct message.
    app.config.call.schedules.iter().for_each(|(name, _)| app.policy.expect_schedule(name));
    spawn_worker(app, tasks, listen_for_notifications);
    start_messaging(app, tasks);
    start_cluster_workers(app, tasks);
    start_request_workers(app, tasks);
    start_housekeeping(app, tasks);
}

/// Starts the workers that receive commands, and those that tell people and other systems.
fn start_messaging(app: &App, tasks: &TaskTracker) {
    spawn_worker(app, tasks, inbox::work);
    spawn_worker(app, tasks, |app| {
        let rooms = ConsoleRooms(app.ledger.clone());
        outbox::work(app, Arc::new(rooms))
    });
    spawn_worker(app, tasks, notice::work);
    spawn_worker(app, tasks, call::work);
    spawn_worker(app, tasks, callback::work);
    spawn_worker(app, tasks, on_call::work);
    if app.config.slack.is_some() {
        slack::start(app, tasks);
    }
    if app.config.discord.is_some() {
        discord::start(app, tasks);
    }
}

/// Starts the workers that watch, inspect and heal clusters.
fn start_cluster_workers(app: &App, tasks: &TaskTracker) {
    spawn_worker(app, tasks, maintenance::work);
    heal::start(&app.healer, tasks);
    spawn_worker(app, tasks, webhooks::alert_list::work);
    spawn_worker(app, tasks, drill::work);
    spawn_worker(app, tasks, clusters::report_unreachable);
    spawn_worker(app, tasks, inspect::work);
    spawn_worker(app, tasks, app::workers::load::work);
    spawn_worker(app, tasks, app::workers::prices::work);
    spawn_worker(app, tasks, investigate::work);
}

/// Starts the workers that create, execute and follow up requests.
fn start_request_workers(app: &App, tasks: &TaskTracker) {
    spawn_worker(app, tasks, schedule::work);
    spawn_worker(app, tasks, next_cluster::work);
    for cluster in app.config.operations.iter().flat_map(|operations| &operations.clusters) {
        let state = (app.clone(), cluster.clone());
        tasks.spawn(supervise(state, |(app, cluster)| operations::worker::work(app, cluster)));
    }
    spawn_worker(app, tasks, standing::work);
    spawn_worker(app, tasks, expiry::work);
    spawn_worker(app, tasks, outdated::work);
    if !app.config.git.is_empty() {
        spawn_worker(app, tasks, pull_request::work);
    }
    if app.config.runner.concurrency > 0 {
        start_runner(app, tasks);
    }
}

/// Starts the workers that look after Petrel's own data and files.
fn start_housekeeping(app: &App, tasks: &TaskTracker) {
    spawn_worker(app, tasks, heartbeat::work);
    spawn_worker(app, tasks, prune::work);
    spawn_worker(app, tasks, audit_stream::work);
    spawn_worker(app, tasks, audit_loss::work);
    spawn_worker(app, tasks, |app| async move { app.policy.watch(app.stop.clone()).await });
    spawn_worker(app, tasks, refused::work);
}

fn start_runner(app: &App, tasks: &TaskTracker) {
    let config = RunnerConfig {
        worker: app.worker.clone(),
        concurrency: app.config.runner.concurrency,
        max_runs: MAX_RUNS,
        lease: app.config.runner.lease,
        stable_for: app.config.runner.stable_for,
        retry_refused_undo: RETRY_REFUSED_UNDO_FOR,
        can_arrive_for: API_SERVER_TIMEOUT,
    };
    let runner = Runner {
        ledger: app.ledger.clone(),
        clusters: app.clusters.clone(),
        catalogue: app.catalogue.clone(),
        policy: app.policy.clone(),
        config,
        starts: app.metrics.run_start_duration.clone(),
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
        std::process::exit(EXIT_INTERRUPTED);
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
    async fn one_listener_serves_ipv4_and_ipv6() {
        let listener = bind("[::]:0".parse().unwrap(), "[server]").unwrap();
        let port = listener.local_addr().unwrap().port();
        // Some machines have no IPv6.
        for host in ["127.0.0.1", "::1"] {
            let is_available = std::net::TcpListener::bind((host, 0)).is_ok();
            assert_eq!(std::net::TcpStream::connect((host, port)).is_ok(), is_available, "{host}");
        }
    }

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
