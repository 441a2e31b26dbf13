//! The subcommands of `petrel`.

mod audit;
mod capacity;
mod check;
mod cluster;
mod configured;
mod docs;
mod explain;
mod forecast;
mod heal;
mod import;
mod init;
mod keys;
mod laptop;
mod migrate;
mod operations;
mod output;
mod patrol;
mod rbac;
mod remote;
mod replay;
mod resume;
mod why;

use crate::serve;
use crate::telemetry::Traces;
use anyhow::Result;
use app::process_name;
use app::settings::Config;
use clap::error::{ContextKind, ContextValue};
use clap::{Parser, Subcommand};
use configured::ConfigArgs;
use output::{explain, print};
use std::{io::IsTerminal, process::ExitCode};
use tracing_subscriber::{EnvFilter, Layer, layer::SubscriberExt, util::SubscriberInitExt};

/// Chat-ops for Kubernetes: request changes in chat, approve, execute and verify them
#[derive(Parser)]
#[command(name = "petrel", version)]
struct PetrelArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Name what is wrong with a workload or a namespace; needs only your kubeconfig, and only reads
    Why(why::WhyArgs),
    /// Write a folder from which Petrel runs for the cluster of your kubeconfig
    Init(init::InitArgs),
    /// Start Petrel: chats, web console, API, healing and approved requests
    Serve(ConfigArgs),
    /// Check configuration, policy, database, chats and clusters, and say how to fix problems
    Check(ConfigArgs),
    /// Create or update the database tables
    Migrate(migrate::MigrateArgs),
    /// After a restore of the database, show why Petrel is on hold, and let it make changes again
    Resume(resume::ResumeArgs),
    /// Give Kubernetes Secrets the random keys and tokens that they lack
    Keys(keys::KeysArgs),
    /// Register clusters
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Print the Kubernetes role for what the configuration and the policy allow, with reasons
    Rbac(rbac::Rbac),
    /// Send a command to a running Petrel; needs an API token in PETREL_TOKEN
    Ask(remote::ask::AskArgs),
    /// Ask a running Petrel to create or change objects; needs an API token in PETREL_TOKEN
    Apply(remote::apply::ApplyArgs),
    /// Let a pipeline wait until people approve; needs an API token in PETREL_TOKEN
    ApproveGate(remote::approval::GateArgs),
    /// Verify proofs of approvals
    #[command(subcommand)]
    Approval(remote::approval::ApprovalCommand),
    /// Sign in this terminal as yourself; `petrel ask` and similar commands then need no token
    Login(remote::login::LoginArgs),
    /// Serve AI agents over stdio, with the token of an [[agent]] in PETREL_TOKEN, or as yourself
    Mcp(remote::mcp::Mcp),
    /// Upload Helm charts; needs an API token in PETREL_TOKEN
    #[command(subcommand)]
    Chart(remote::chart::ChartCommand),
    /// Verify, export or sign the audit log
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Explain what the policy decides about a command
    #[command(subcommand)]
    Policy(explain::PolicyCommand),
    /// Show what the workloads of a cluster could save; needs only a kubeconfig and Prometheus
    Capacity(capacity::CapacityArgs),
    /// Forecast time series from a CSV file
    Forecast(forecast::ForecastArgs),
    /// Try Petrel's scaling decisions on a recorded load
    #[command(subcommand)]
    Hpa(replay::AutoscalerCommand),
    /// Try Petrel's spare nodes on the recorded requests of a pool
    #[command(subcommand)]
    Nodes(replay::NodesCommand),
    /// Check, format, test and replay healing rules and runbooks
    #[command(subcommand)]
    Heal(heal::HealCommand),
    /// Write runbooks; needs an API token in PETREL_TOKEN
    #[command(subcommand)]
    Runbook(remote::runbook::RunbookCommand),
    /// Follow the logs of this node and report findings of log rules
    Patrol(patrol::Patrol),
    /// Inject faults and check that rules heal them; needs an API token in PETREL_TOKEN
    #[command(subcommand)]
    Drill(remote::drill::DrillCommand),
    /// Print the custom resource `Operation` and its webhooks for a cluster
    Operations(operations::OperationsArgs),
    /// Translate the configuration of another tool
    #[command(subcommand)]
    Import(import::Import),
    /// Print reference pages
    #[command(subcommand)]
    Docs(docs::Docs),
}

pub fn main() -> ExitCode {
    ::cluster::install_tls();
    let petrel = PetrelArgs::try_parse().unwrap_or_else(|error| with_tip(error).exit());
    let outcome = match petrel.command {
        // Start the log agent before the rest of the program is initialized, to save memory.
        Command::Patrol(patrol) => {
            start_logging("info", None);
            patrol.run()
        }
        command => run_in_runtime(command),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            eprintln!("petrel: {}", explain(&error));
            ExitCode::FAILURE
        }
    }
}

/// Adds a tip to the error about an unknown subcommand, such as `petrel status`.
fn with_tip(mut error: clap::Error) -> clap::Error {
    if error.kind() == clap::error::ErrorKind::InvalidSubcommand {
        let tips = [
            "`petrel check` checks the installation",
            "`petrel ask` sends chat commands, such as `petrel ask incidents` or `petrel ask help`",
        ];
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips.map(Into::into).to_vec()));
    }
    error
}

/// The deepest YAML that the parser allows can overflow the default stack of 2 MiB.
const STACK_BYTES: usize = 8 << 20;

fn run_in_runtime(command: Command) -> Result<ExitCode> {
    // Two threads are enough, because Petrel mostly waits for Postgres and the clusters.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_stack_size(STACK_BYTES)
        .on_thread_park(crate::memory::release_if_due)
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(run(command));
    // Do not wait for blocking calls. Nobody needs their results any more.
    runtime.shutdown_timeout(std::time::Duration::from_millis(200));
    outcome
}

/// Turns off log messages of libraries that would flood the log in an outage.
fn without_noise(filter: EnvFilter) -> EnvFilter {
    // Turn off kube's errors for failed calls and watches. Petrel logs these errors itself, with
    // the cluster's name.
    let quiet = ["kube_client::client::builder=off", "kube_runtime::watcher=off"];
    let quiet = quiet.into_iter().chain(ledger::QUIET_POOL);
    quiet.filter_map(|text| text.parse().ok()).fold(filter, EnvFilter::add_directive)
}

/// Starts logging to stderr. `default_filter` applies if `RUST_LOG` is not set.
fn start_logging(default_filter: &str, traces: Option<&Traces>) {
    let filter =
        without_noise(EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default_filter)));
    let is_terminal = std::io::stderr().is_terminal();
    let log = tracing_subscriber::fmt::layer().with_ansi(is_terminal).with_writer(std::io::stderr);
    tracing_subscriber::registry().with(log.with_filter(filter)).with(traces.map(Traces::layer)).init();
}

async fn serve(config: Config) -> Result<ExitCode> {
    let endpoint = config.telemetry.endpoint.as_deref();
    let traces = endpoint.map(|endpoint| Traces::start(endpoint, process_name())).transpose()?;
    // Silence the errors that kube and sqlx both log and return, because Petrel logs them with more
    // context. Also silence rmcp's log entry for every call.
    start_logging("info,kube_client=off,sqlx=warn,rmcp=warn", traces.as_ref());
    let served = serve::serve(config).await;
    if let Some(traces) = traces {
        traces.stop().await;
    }
    served.map(|()| ExitCode::SUCCESS)
}

async fn run(command: Command) -> Result<ExitCode> {
    // `serve` starts its log later, when the configuration says whether to export traces.
    if !matches!(command, Command::Serve(_)) {
        start_logging("error,kube_client=off", None);
    }
    match command {
        Command::Why(why) => Box::pin(why.run()).await.map(|()| ExitCode::SUCCESS),
        Command::Init(init) => init.run().await.map(|()| ExitCode::SUCCESS),
        Command::Serve(args) => serve(args.load()?).await,
        Command::Check(args) => check::check(&args.config).await,
        Command::Migrate(migrate) => migrate.run().await,
        Command::Resume(resume) => resume.run().await,
        Command::Keys(keys) => keys.run().await,
        Command::Cluster(cluster) => cluster.run().await,
        Command::Rbac(rbac) => rbac.run().map(|()| ExitCode::SUCCESS),
        Command::Ask(ask) => ask.run().await,
        Command::Apply(apply) => apply.run().await,
        Command::ApproveGate(gate) => gate.run().await,
        Command::Approval(approval) => approval.run(),
        Command::Login(login) => login.run().await,
        Command::Mcp(mcp) => mcp.run().await,
        Command::Audit(audit) => audit.run().await,
        Command::Chart(chart) => chart.run().await,
        Command::Policy(policy) => policy.run().await,
        Command::Capacity(capacity) => capacity.run().await.map(|()| ExitCode::SUCCESS),
        Command::Forecast(forecast) => forecast.run(),
        Command::Hpa(hpa) => hpa.run().map(|()| ExitCode::SUCCESS),
        Command::Nodes(nodes) => nodes.run().map(|()| ExitCode::SUCCESS),
        Command::Heal(heal) => heal.run().await,
        Command::Runbook(runbook) => runbook.run().await,
        Command::Drill(drill) => drill.run().await,
        Command::Patrol(patrol) => patrol.run(),
        Command::Operations(operations) => operations.run().map(|()| ExitCode::SUCCESS),
        Command::Import(import) => import.run().map(|()| ExitCode::SUCCESS),
        Command::Docs(docs) => {
            print(&docs.page())?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::{Level, enabled};

    #[test]
    fn an_unknown_subcommand_gets_a_tip() {
        let error = PetrelArgs::try_parse_from(["petrel", "status"]).err().unwrap();
        assert!(with_tip(error).to_string().contains("`petrel ask incidents`"));
    }

    #[test]
    fn the_log_has_slow_statements_but_no_warnings_of_the_pool() {
        let log = tracing_subscriber::registry().with(without_noise(EnvFilter::new("info")));
        tracing::subscriber::with_default(log, || {
            assert!(!enabled!(target: "sqlx_core::pool::connection", Level::WARN));
            assert!(!enabled!(target: "sqlx::pool::acquire", Level::WARN));
            assert!(enabled!(target: "sqlx::query", Level::WARN));
        });
    }
}
