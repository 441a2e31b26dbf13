//! The environment of an end-to-end test: a database behind a proxy, a cluster, chat platforms, a
//! policy and replicas of Petrel.

mod chats;
mod config;
mod options;
mod people;

pub use options::{EnvironmentOptions, EventTransport};
pub use people::{PEOPLE, POLICY, STRANGER, token};

use crate::api::{Api, FINAL};
use crate::cluster::Cluster;
use crate::hook;
use crate::petrel::Petrel;
use crate::process::program;
use crate::proxy::Proxy;
use anyhow::{Context, Result};
use chats::Chats;
use config::ReplicaConfig;
use ledger::private::{PrivatePostgres, test_database};
use ledger::{ConnectSettings, Ledger};
use model::examples::test_keys;
use standins::discord::Discord;
use standins::slack::Slack;
use standins::wait;
use std::fs;
use std::future::ready;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::process::Command;

const SMALL_CLUSTER_NODES: u32 = 3;
const LARGE_CLUSTER_NODES: u32 = 40;
const RUNNER_CONCURRENCY: usize = 8;
/// New connections are slow, so only replicas under high load get many.
const FEW_CONNECTIONS: u32 = 5;
const MANY_CONNECTIONS: u32 = 8;

pub struct Environment {
    folder: TempDir,
    /// The proxy between the replicas and their database.
    pub proxy: Proxy,
    pub cluster: Cluster,
    pub replicas: Vec<Petrel>,
    /// A ledger that connects directly to the database, without the proxy.
    pub ledger: Ledger,
    /// The database URL of the owner, who can also forge data.
    pub owner_url: String,
    chats: Chats,
    config: ReplicaConfig,
    own_postgres: Option<PrivatePostgres>,
}

/// Which Postgres server the replicas use, and how they connect to it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DatabaseSetup {
    SharedBehindProxy,
    SharedDirect,
    OwnBehindProxy,
    OwnDirect,
}

/// Creating an environment.
impl Environment {
    /// Creates an environment without replicas and chat platforms.
    pub async fn new() -> Result<Environment> {
        Environment::without_replicas(EnvironmentOptions::default()).await
    }

    pub async fn without_replicas(options: EnvironmentOptions) -> Result<Environment> {
        Environment::build(options, DatabaseSetup::SharedBehindProxy).await
    }

    /// Creates an environment with ready replicas, but without chat platforms.
    pub async fn with_replicas(replicas: usize) -> Result<Environment> {
        Environment::with_options(replicas, EnvironmentOptions::default()).await
    }

    /// Creates an environment with ready replicas.
    pub async fn with_options(replicas: usize, options: EnvironmentOptions) -> Result<Environment> {
        Environment::without_replicas(options).await?.start_replicas(replicas).await
    }

    /// Creates an environment whose replicas quickly take over the work of a killed one.
    pub async fn for_crashes(replicas: usize) -> Result<Environment> {
        let options = EnvironmentOptions { short_leases: true, ..EnvironmentOptions::default() };
        Environment::with_options(replicas, options).await
    }

    /// Creates an environment with its own Postgres server, which the test can restart.
    pub async fn with_own_database(replicas: usize) -> Result<Environment> {
        let env = Environment::build(EnvironmentOptions::default(), DatabaseSetup::OwnBehindProxy).await?;
        env.start_replicas(replicas).await
    }

    /// Creates an environment with a large cluster and no database proxy.
    pub async fn for_benchmarks() -> Result<Environment> {
        let options = EnvironmentOptions { large_cluster: true, ..EnvironmentOptions::default() };
        Environment::build(options, DatabaseSetup::SharedDirect).await
    }

    /// Like [`Environment::for_benchmarks`], with its own Postgres server.
    pub async fn for_benchmarks_with_own_database() -> Result<Environment> {
        let options = EnvironmentOptions { large_cluster: true, ..EnvironmentOptions::default() };
        Environment::build(options, DatabaseSetup::OwnDirect).await
    }

    async fn build(options: EnvironmentOptions, database: DatabaseSetup) -> Result<Environment> {
        let folder = tempfile::tempdir()?;
        let own_postgres = match database {
            DatabaseSetup::OwnBehindProxy | DatabaseSetup::OwnDirect => {
                Some(PrivatePostgres::start(folder.path()).await?)
            }
            DatabaseSetup::SharedBehindProxy | DatabaseSetup::SharedDirect => None,
        };
        let (url, owner_url) = match &own_postgres {
            Some(postgres) => (postgres.url(), postgres.owner_url()),
            None => test_database("e2e").await?,
        };
        let proxy = Proxy::start(&url).await?;
        let nodes = if options.large_cluster { LARGE_CLUSTER_NODES } else { SMALL_CLUSTER_NODES };
        let cluster = Cluster::start("test", folder.path(), nodes).await?;
        let chats = Chats::start(&options).await?;

        let uses_proxy = matches!(database, DatabaseSetup::SharedBehindProxy | DatabaseSetup::OwnBehindProxy);
        let config = ReplicaConfig {
            file: folder.path().join("petrel.toml"),
            database_url: if uses_proxy { proxy.url.clone() } else { url.clone() },
            kubeconfig: cluster.kubeconfig.clone(),
            has_short_leases: options.short_leases,
            has_long_looks: !options.large_cluster,
            connections: if uses_proxy { FEW_CONNECTIONS } else { MANY_CONNECTIONS },
            extra_sections: options.extra_config,
            chat_sections: chats.config(folder.path(), &options.room_settings)?,
        };
        config.write(RUNNER_CONCURRENCY)?;

        let ledger = Ledger::connect(&ConnectSettings { url, connections: 4, keys: test_keys() }).await?;
        let replicas = Vec::new();
        Ok(Environment { folder, proxy, cluster, replicas, ledger, owner_url, chats, config, own_postgres })
    }
}

/// The configuration. A change affects only replicas that start later.
impl Environment {
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the path of `petrel.toml`.
    pub fn config(&self) -> &Path {
        &self.config.file
    }

    /// Lets replicas reach their database by another URL.
    pub fn use_database_url(&mut self, url: String) -> Result<()> {
        self.config.database_url = url;
        self.config.write(RUNNER_CONCURRENCY)
    }

    /// Adds text to `petrel.toml`.
    pub fn with_more_config(mut self, sections: String) -> Result<Environment> {
        self.config.extra_sections.push('\n');
        self.config.extra_sections.push_str(&sections);
        self.config.write(RUNNER_CONCURRENCY)?;
        Ok(self)
    }

    /// Gives each replica the connections to the database that a high load needs.
    pub fn with_many_connections(mut self) -> Result<Environment> {
        self.config.connections = MANY_CONNECTIONS;
        self.config.write(RUNNER_CONCURRENCY)?;
        Ok(self)
    }

    /// Writes `petrel.toml` again. If `concurrency` is 0, replicas do not run requests.
    pub fn write_config(&self, concurrency: usize) -> Result<()> {
        self.config.write(concurrency)
    }

    /// Writes the files that [`hook::CONFIG`] needs, with these healing rules.
    pub fn write_rules(&self, rules: &str) -> Result<()> {
        fs::write(self.folder().join("hook.token"), hook::TOKEN)?;
        fs::create_dir_all(self.folder().join("rules"))?;
        Ok(fs::write(self.folder().join("rules/test.heal"), rules)?)
    }

    /// Returns the configuration of the cluster `measured`: like `test`, but with this Prometheus.
    pub fn prometheus_cluster_config(&self, prometheus_url: &str) -> String {
        let kubeconfig = self.cluster.kubeconfig.display();
        format!(
            r#"[[cluster]]
name = "measured"
kubeconfig = "{kubeconfig}"
# A forecast can take long while other tests use the CPU.
timeout_s = 30
[cluster.prometheus]
url = "{prometheus_url}"
"#
        )
    }

    /// Returns the output of `petrel check`.
    pub async fn check(&self) -> String {
        self.check_with_variables(&[]).await
    }

    /// Returns the output of `petrel check` with additional environment variables.
    pub async fn check_with_variables(&self, variables: &[(&str, &str)]) -> String {
        let mut petrel = Command::new(program("petrel"));
        petrel.args(["check", "--config"]).arg(self.config()).envs(variables.iter().copied());
        let output = petrel.output().await.expect("petrel check");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// Starting and stopping processes.
impl Environment {
    /// Starts another replica, and waits until it is ready. Returns its index.
    pub async fn start(&mut self) -> Result<usize> {
        let petrel = Petrel::start(self.config(), self.new_log_file()).await?;
        self.chats.route_webhooks_to(&petrel.base);
        self.replicas.push(petrel);
        self.connected().await;
        Ok(self.replicas.len() - 1)
    }

    /// Starts this many replicas, one after the other.
    pub async fn start_replicas(mut self, count: usize) -> Result<Environment> {
        for _ in 0..count {
            self.start().await?;
        }
        Ok(self)
    }

    /// Starts another replica without waiting until it is ready. Returns its index.
    pub fn spawn(&mut self) -> Result<usize> {
        let petrel = Petrel::spawn(self.config(), self.new_log_file())?;
        self.replicas.push(petrel);
        Ok(self.replicas.len() - 1)
    }

    /// Waits until the process of a replica has ended, and starts a new replica.
    pub async fn replace_dead_replica(&mut self) -> Result<()> {
        let replicas = &mut self.replicas;
        let dead = wait::until("the end of a killed replica", || {
            ready(replicas.iter_mut().position(|replica| replica.process.ended()))
        })
        .await;
        self.start().await?;
        self.replicas.swap_remove(dead);
        Ok(())
    }

    /// Restarts the test's own Postgres server, which closes all connections.
    pub async fn restart_database(&mut self) -> Result<()> {
        self.stop_database().await?;
        self.own_postgres = Some(PrivatePostgres::start(self.folder.path()).await?);
        Ok(())
    }

    /// Stops the test's own Postgres server. If the test fails before this call, the server stops
    /// when its files are deleted.
    pub async fn stop_database(&mut self) -> Result<()> {
        let postgres = self.own_postgres.take().context("this test has no Postgres server of its own")?;
        Ok(postgres.stop().await?)
    }

    /// Returns the last log lines of all replicas, for the messages of failed tests.
    pub fn logs(&self) -> String {
        let log = |petrel: &Petrel| format!("--- {}\n{}\n", petrel.base, petrel.process.tail());
        self.replicas.iter().map(log).collect()
    }

    fn new_log_file(&self) -> PathBuf {
        self.folder().join(format!("petrel-{}.log", uuid::Uuid::new_v4().simple()))
    }
}

/// Using Petrel through its interfaces.
impl Environment {
    /// Returns a client of the last replica's API for this person.
    pub fn api(&self, name: &str) -> Api {
        Api::new(&self.replicas.last().expect("a replica").base, &token(name))
    }

    pub fn slack(&self) -> &Slack {
        let (slack, _) = self.chats.slack.as_ref().expect("an environment with Slack");
        slack
    }

    pub fn discord(&self) -> &Discord {
        let (discord, _) = self.chats.discord.as_ref().expect("an environment with Discord");
        discord
    }

    /// Waits until Petrel is connected to all chat platforms and has registered its command.
    pub async fn connected(&self) {
        let connected =
            wait::within(wait::PATIENCE, || ready(self.chats.are_connected().then_some(()))).await;
        assert!(connected.is_some(), "Petrel is not connected to all chat platforms\n{}", self.logs());
    }

    pub async fn connected_to_slack(&self) {
        wait::until_true("a socket at Slack", || self.slack().sockets() > 0).await;
    }

    /// Returns ` -c test -n <namespace>`, which tests append to commands.
    pub fn scope_options(&self) -> String {
        format!(" -c test -n {}", self.cluster.namespace)
    }

    /// Waits until a request has ended, and checks that it has succeeded.
    pub async fn succeeds(&self, request: &str) {
        let ended = self.api("ann").wait_for(request, &FINAL).await;
        assert_eq!(ended["state"], "succeeded", "{ended:#}\n{}", self.logs());
    }
}
