//! The demo runs two practice clusters, Petrel with a private Postgres, and Prometheus and
//! Alertmanager, which monitor the clusters. After half a minute, a release starts to crash.

#![allow(clippy::disallowed_methods, reason = "the real programs run in real time")]

mod capacity;
mod files;
mod patrol;
mod prometheus;
mod server;
mod trouble;

use anyhow::{Context, bail};
use clap::Parser;
use files::Files;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use simulator::{Practice, PracticeConfig, Product, definitions};
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// Starts the demo: two practice clusters with a shop in each, and Petrel with its console.
#[derive(Parser)]
struct Arguments {
    /// Folder for all data. The next start of the demo continues with it.
    #[arg(long, default_value = "data")]
    data: PathBuf,
    /// Address of the console.
    #[arg(long, default_value = "127.0.0.1:8420")]
    listen: SocketAddr,
    /// Seconds from the welcome message to the bad release. Tests shorten it.
    #[arg(long, default_value_t = 30, hide = true)]
    trouble_after: u64,
}

const PRODUCTION: &str = "prod-eu";
/// Start-up time of a pod. It is just long enough for people to watch a rollout.
const SPEED: Duration = Duration::from_secs(2);
/// Maximum start-up time of Petrel. Postgres may first have to recover or to create its files.
const READY_WITHIN: Duration = Duration::from_secs(90);
/// Maximum time for a program to stop. Petrel first finishes its current steps.
const END_WITHIN: Duration = Duration::from_secs(20);

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        // Exit at once, even if the history of metrics is still being written. The next start
        // writes the history again.
        Ok(()) => std::process::exit(0),
        Err(error) => {
            eprintln!("The demo failed: {error:#}\nStart it again to continue with the same data.");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_max_level(tracing::Level::WARN).init();
    let ask = Arguments::parse();
    // Handle signals from the beginning, so that an early Ctrl-C also stops all programs cleanly.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let files = Files::prepare(&ask.data)?;
    let production = cluster(&files, PRODUCTION).await?;
    let staging = cluster(&files, "staging").await?;
    trouble::standing(&staging);
    kafka(&staging);

    let mut stopped = pin!(async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    });
    let mut result = Ok(());
    // Start Prometheus before Petrel. Otherwise the first cards would show connection errors.
    tokio::select! {
        watching = prometheus::start(&files, ask.listen, [(PRODUCTION, &production), ("staging", &staging)]) => {
            result = run_petrel(&files, &ask, [&production, &staging], watching.is_some(), stopped.as_mut()).await;
            if let Some(servers) = watching {
                servers.stop(&files).await;
            }
        }
        () = stopped.as_mut() => {}
    }
    production.stop().await;
    staging.stop().await;
    result
}

/// Runs Petrel and log patrol until `stopped` completes or Petrel ends.
async fn run_petrel(
    files: &Files,
    ask: &Arguments,
    [production, staging]: [&Practice; 2],
    has_metrics: bool,
    stopped: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let mut petrel = serve(files, ask.listen)?;
    let running = async {
        ready(ask.listen).await.with_context(|| files.log_end())?;
        println!("{}", files.welcome(&address(ask.listen)));
        let trouble = async {
            if has_metrics {
                story(production, staging, Duration::from_secs(ask.trouble_after)).await;
            }
        };
        tokio::join!(trouble, patrol::run(files, ask.listen, production));
        anyhow::Ok(())
    };
    let result = tokio::select! {
        result = running => result,
        status = petrel.wait() => Err(ended(files, status?)),
        () = stopped => Ok(()),
    };
    end(&mut petrel, "petrel").await;
    result
}

/// Suggests commands that use the metrics, and later releases a crashing version and a failing one.
async fn story(production: &Practice, staging: &Practice, trouble_after: Duration) {
    println!("{}", files::METRICS);
    tokio::time::sleep(trouble_after).await;
    if let Some((workload, tag)) = trouble::bad_release(production, "crash") {
        println!(
            "Release {tag} of {workload} is crashing in prod-eu. The incident appears in #ops within seconds.\n"
        );
    }
    tokio::time::sleep(Duration::from_mins(2)).await;
    if let Some((workload, tag)) = trouble::bad_release(staging, "errors") {
        println!(
            "A pipeline has released {tag} of {workload} in staging. Its pods are ready, but many requests fail. \
             Try: verify deploy/{workload} -n shop -c staging\n"
        );
    }
}

/// Starts a practice cluster. On the first start, fills it with a running sample shop and its
/// history. After that, pods start slowly enough for people to watch.
async fn cluster(files: &Files, name: &str) -> anyhow::Result<Practice> {
    let data = files.cluster_data(name);
    let config = PracticeConfig {
        name: name.into(),
        speed: SPEED,
        nodes: 4,
        data: Some(data.clone()),
        ..PracticeConfig::default()
    };
    if !data.exists() {
        let fresh = Practice::start(PracticeConfig { speed: Duration::ZERO, ..config.clone() }).await?;
        fresh.seed_shop_with_history().await;
        if name == PRODUCTION {
            capacity::seed(&fresh).await;
        }
        fresh.stop().await;
    }
    let cluster =
        Practice::start(config).await.with_context(|| format!("cannot start the practice cluster {name}"))?;
    files.write_kubeconfig(name, &cluster.kubeconfig())?;
    Ok(cluster)
}

/// Creates a small Kafka cluster with a simulated operator, unless it exists.
fn kafka(cluster: &Practice) {
    let (version, kind) = ("kafka.strimzi.io/v1", "Kafka");
    if cluster.get(version, kind, Some("kafka"), "main").is_some() {
        return;
    }
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kafka"}});
    for object in
        definitions(Product::Strimzi).into_iter().chain([namespace]).chain(simulator::kafka("kafka"))
    {
        cluster.apply(object);
    }
}

/// Starts the program `petrel` from the folder of this program. It runs in its own process group,
/// so Ctrl-C reaches only the demo, which stops all programs in the right order.
fn serve(files: &Files, listen: SocketAddr) -> anyhow::Result<Child> {
    let program = std::env::current_exe()?.with_file_name("petrel");
    let log = File::create(&files.log).with_context(|| format!("cannot create {}", files.log.display()))?;
    Command::new(&program)
        .arg("serve")
        .arg("--config")
        .arg(&files.config)
        .env("PETREL_SERVER__LISTEN", listen.to_string())
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start {}; build it with `cargo build -p bot`", program.display()))
}

/// Returns the address at which people open the console. In a container, it differs from the
/// address at which Petrel listens.
fn address(listen: SocketAddr) -> String {
    std::env::var("PETREL_SERVER__PUBLIC_URL").unwrap_or_else(|_| format!("http://{listen}"))
}

/// Waits until Petrel is ready, which `/readyz` reports.
async fn ready(listen: SocketAddr) -> anyhow::Result<()> {
    let asking = async {
        while !is_ready(listen, "/readyz").await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(READY_WITHIN, asking)
        .await
        .with_context(|| format!("petrel was not ready within {} s", READY_WITHIN.as_secs()))
}

/// Returns whether a server on loopback answers a request for this path with status 200.
async fn is_ready(listen: SocketAddr, path: &str) -> bool {
    let ask = async {
        let mut socket = TcpStream::connect(listen).await?;
        let ask = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        socket.write_all(ask.as_bytes()).await?;
        let mut answer = String::new();
        socket.take(4096).read_to_string(&mut answer).await?;
        std::io::Result::Ok(answer.starts_with("HTTP/1.1 200"))
    };
    matches!(tokio::time::timeout(Duration::from_secs(2), ask).await, Ok(Ok(true)))
}

fn ended(files: &Files, status: ExitStatus) -> anyhow::Error {
    anyhow::anyhow!("petrel ended with {status}\n{}", files.log_end())
}

/// Stops a program and waits until all its processes have ended.
async fn end(program: &mut Child, name: &str) {
    let Some(pid) = program.id().and_then(|id| Pid::from_raw(id as i32)) else { return };
    if kill_process(pid, Signal::INT).is_ok()
        && tokio::time::timeout(END_WITHIN, program.wait()).await.is_err()
    {
        eprintln!("{name} did not stop within {} s and is killed", END_WITHIN.as_secs());
        let _ = program.kill().await;
    }
}

/// Returns a random token: 16 bytes in hexadecimal.
fn new_token() -> anyhow::Result<String> {
    let mut bytes = [0_u8; 16];
    std::io::Read::read_exact(&mut File::open("/dev/urandom")?, &mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Returns an error if the data folder is a file.
fn usable(data: &Path) -> anyhow::Result<()> {
    if data.is_file() {
        bail!("{} is a file; --data needs a folder", data.display());
    }
    Ok(())
}
