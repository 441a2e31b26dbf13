//! The environment of an end-to-end test: a database behind a proxy, a cluster, chat platforms, a
//! policy and replicas of Petrel.

use crate::api::{Api, FINAL};
use crate::cluster::Cluster;
use crate::discord::{self, Discord};
use crate::petrel::Petrel;
use crate::process::program;
use crate::proxy::Proxy;
use crate::slack::{self, Slack};
use crate::{hook, wait};
use anyhow::{Context, Result};
use ledger::private::{PrivatePostgres, test_database};
use ledger::{ConnectSettings, Ledger};
use std::future::ready;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// Returns the token of a person for the API and the console.
pub fn token(name: &str) -> String {
    format!("token-of-{name}-0123456789")
}

/// The policy: a restart needs no approval, a new image needs two, and other actions need one.
pub const POLICY: &str = include_str!("policy.toml");

pub const PEOPLE: [&str; 4] = ["ann", "bob", "cat", "eve"];

const FEW_NODES: u32 = 3;
/// Enough nodes for about 4,000 pods.
const MANY_NODES: u32 = 40;
const RUNNER_CONCURRENCY: usize = 8;

/// How replicas connect to their database.
enum DatabaseRoute {
    /// Through the proxy, which can inject faults. The replicas also get short leases.
    Proxy,
    Direct,
}

/// How a chat platform sends events to Petrel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventTransport {
    /// The platform uses a connection that Petrel opened: Slack's Socket Mode or Discord's gateway.
    Connection,
    /// The platform sends signed HTTP requests.
    Http,
}

/// The chat platforms, cluster size and additional configuration of an environment.
///
/// Each chat platform has a channel `ops`, whose default cluster is `test`. Its members are
/// [`PEOPLE`], and `zed`, who is not in the policy.
#[derive(Clone, Debug, Default)]
pub struct EnvironmentOptions {
    pub slack: Option<EventTransport>,
    pub discord: Option<EventTransport>,
    pub slack_rules: slack::Rules,
    pub discord_rules: discord::Rules,
    /// Whether the cluster has enough nodes for about 4,000 pods.
    pub large_cluster: bool,
    /// Additional settings for the `[[room]]` of each platform.
    pub room_settings: String,
    /// Additional text for `petrel.toml`.
    pub extra_config: String,
}

impl EnvironmentOptions {
    /// Returns both Slack and Discord, with high rate limits.
    pub fn both(transport: EventTransport) -> EnvironmentOptions {
        EnvironmentOptions {
            slack: Some(transport),
            discord: Some(transport),
            slack_rules: slack::Rules::compressed(),
            discord_rules: discord::Rules::compressed(),
            large_cluster: false,
            room_settings: String::new(),
            extra_config: String::new(),
        }
    }
}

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
    options: EnvironmentOptions,
    slack: Option<Slack>,
    discord: Option<Discord>,
    config: PathBuf,
    /// The database URL in the replicas' configuration.
    database_url: String,
    /// The lease settings. Leases are short, so that replicas quickly replace killed ones.
    lease: &'static str,
    /// The Postgres server of this test, if the test needs its own one to restart it.
    postgres: Option<PrivatePostgres>,
}

impl Environment {
    /// Creates an environment without replicas and chat platforms.
    pub async fn new() -> Result<Environment> {
        Environment::without_replicas(EnvironmentOptions::default()).await
    }

    /// Creates an environment with these options, but without replicas.
    pub async fn without_replicas(options: EnvironmentOptions) -> Result<Environment> {
        let nodes = if options.large_cluster { MANY_NODES } else { FEW_NODES };
        Environment::build(nodes, DatabaseRoute::Proxy, None, options).await
    }

    /// Creates an environment with its own Postgres server, which the test can restart.
    pub async fn with_own_database(count: usize) -> Result<Environment> {
        let folder = tempfile::tempdir()?;
        let postgres = PrivatePostgres::start(folder.path()).await?;
        let mut env = Environment::build(
            FEW_NODES,
            DatabaseRoute::Proxy,
            Some((folder, postgres)),
            EnvironmentOptions::default(),
        )
        .await?;
        for _ in 0..count {
            env.start().await?;
        }
        Ok(env)
    }

    /// Restarts the test's own Postgres server, which closes all connections.
    pub async fn restart_database(&mut self) -> Result<()> {
        self.stop_database().await?;
        self.postgres = Some(PrivatePostgres::start(self.folder.path()).await?);
        Ok(())
    }

    /// Stops the test's own Postgres server. If the test fails before this call, the server stops
    /// when its files are deleted.
    pub async fn stop_database(&mut self) -> Result<()> {
        self.postgres
            .take()
            .context("this test has no Postgres server of its own")?
            .stop()
            .await
            .map_err(Into::into)
    }

    /// Creates an environment for benchmarks.
    /// It has enough nodes for about 4,000 pods, and no database proxy.
    pub async fn for_benchmarks() -> Result<Environment> {
        Environment::build(MANY_NODES, DatabaseRoute::Direct, None, EnvironmentOptions::default()).await
    }

    /// Adds text to `petrel.toml`. Call this function before starting a replica.
    pub fn with_more_config(mut self, config: String) -> Result<Environment> {
        self.options.extra_config.push('\n');
        self.options.extra_config.push_str(&config);
        self.write_config(RUNNER_CONCURRENCY)?;
        Ok(self)
    }

    /// Uses production leases instead of the tests' short ones, which workers cannot renew in time
    /// under high load. Call this before starting a replica.
    pub fn with_usual_leases(mut self) -> Result<Environment> {
        self.lease = "";
        self.write_config(RUNNER_CONCURRENCY)?;
        Ok(self)
    }

    async fn build(
        nodes: u32,
        route: DatabaseRoute,
        own_database: Option<(TempDir, PrivatePostgres)>,
        options: EnvironmentOptions,
    ) -> Result<Environment> {
        let (folder, postgres, (url, owner_url)) = match own_database {
            Some((folder, postgres)) => {
                let urls = (postgres.url(), postgres.owner_url());
                (folder, Some(postgres), urls)
            }
            None => (tempfile::tempdir()?, None, test_database("e2e").await?),
        };
        let proxy = Proxy::start(&url).await?;
        let is_proxied = matches!(route, DatabaseRoute::Proxy);
        let database_url = if is_proxied { proxy.url.clone() } else { url.clone() };
        let cluster = Cluster::start("test", folder.path(), nodes).await?;
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 4, keys: ledger::private::test_keys() })
                .await?;
        let config = folder.path().join("petrel.toml");
        let slack = match options.slack {
            Some(_) => Some(start_slack(options.slack_rules).await?),
            None => None,
        };
        let discord = match options.discord {
            Some(_) => Some(start_discord(options.discord_rules).await?),
            None => None,
        };
        let env = Environment {
            folder,
            proxy,
            cluster,
            replicas: Vec::new(),
            ledger,
            owner_url,
            options,
            slack,
            discord,
            config,
            database_url,
            lease: if is_proxied { "lease = \"2s\"" } else { "" },
            postgres,
        };
        env.write_config(RUNNER_CONCURRENCY)?;
        Ok(env)
    }

    /// Creates an environment with `count` ready replicas.
    pub async fn with_replicas(count: usize) -> Result<Environment> {
        Environment::with_options(count, EnvironmentOptions::default()).await
    }

    /// Creates an environment with these options and `count` ready replicas.
    pub async fn with_options(count: usize, options: EnvironmentOptions) -> Result<Environment> {
        let mut env = Environment::without_replicas(options).await?;
        for _ in 0..count {
            env.start().await?;
        }
        Ok(env)
    }

    /// Starts another replica, and waits until it is ready. Returns its index.
    pub async fn start(&mut self) -> Result<usize> {
        let petrel = Petrel::start(&self.config, self.new_log_file()).await?;
        self.route_webhooks_to(&petrel.base);
        self.replicas.push(petrel);
        self.connected().await;
        Ok(self.replicas.len() - 1)
    }

    /// Makes the chat platforms send their HTTP requests to this replica.
    pub fn route_webhooks_to(&self, base: &str) {
        if let (Some(slack), Some(EventTransport::Http)) = (&self.slack, self.options.slack) {
            slack.set_mode(slack::Mode::Http {
                events: format!("{base}/slack/events"),
                commands: format!("{base}/slack/commands"),
                interactivity: format!("{base}/slack/interactions"),
            });
        }
        if let (Some(discord), Some(EventTransport::Http)) = (&self.discord, self.options.discord) {
            discord.set_mode(discord::Mode::Http { url: format!("{base}/discord/interactions") });
        }
    }

    /// Waits until Petrel is connected to all chat platforms and has registered its command.
    pub async fn connected(&self) {
        let connected = wait::within(wait::PATIENCE, || async {
            let slack = self.options.slack != Some(EventTransport::Connection) || self.slack().sockets() > 0;
            let discord = self
                .discord
                .as_ref()
                .is_none_or(|discord| discord.connections() > 0 && !discord.commands().is_empty());
            (slack && discord).then_some(())
        });
        assert!(connected.await.is_some(), "Petrel is not connected to all chat platforms\n{}", self.logs());
    }

    pub async fn connected_to_slack(&self) {
        wait::until("a socket at Slack", || async { (self.slack().sockets() > 0).then_some(()) }).await;
    }

    pub fn slack(&self) -> &Slack {
        self.slack.as_ref().expect("an environment with Slack")
    }

    pub fn discord(&self) -> &Discord {
        self.discord.as_ref().expect("an environment with Discord")
    }

    /// Starts another replica without waiting until it is ready. Returns its index.
    pub fn spawn(&mut self) -> Result<usize> {
        self.replicas.push(Petrel::spawn(&self.config, self.new_log_file())?);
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

    fn new_log_file(&self) -> PathBuf {
        self.folder.path().join(format!("petrel-{}.log", uuid::Uuid::new_v4().simple()))
    }

    pub fn config(&self) -> &Path {
        &self.config
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a client of the last replica's API for this person.
    pub fn api(&self, name: &str) -> Api {
        Api::new(&self.replicas.last().expect("a replica").base, &token(name))
    }

    /// Waits until a request has ended, and checks that it has succeeded.
    pub async fn succeeds(&self, request: &str) {
        let ended = self.api("ann").wait_for(request, &FINAL).await;
        assert_eq!(ended["state"], "succeeded", "{ended:#}\n{}", self.logs());
    }

    /// Writes the files that [`hook::CONFIG`] needs, with these healing rules.
    pub fn write_rules(&self, rules: &str) -> Result<()> {
        std::fs::write(self.folder().join("hook.token"), hook::TOKEN)?;
        std::fs::create_dir_all(self.folder().join("rules"))?;
        Ok(std::fs::write(self.folder().join("rules/test.heal"), rules)?)
    }

    /// Returns the configuration of the cluster `measured`: like `test`, but with this Prometheus.
    pub fn prometheus_cluster_config(&self, prometheus: &str) -> String {
        let kubeconfig = self.cluster.kubeconfig.display();
        format!(
            "[[cluster]]\nname = \"measured\"\nkubeconfig = \"{kubeconfig}\"\n\
             [cluster.prometheus]\nurl = \"{prometheus}\"\n"
        )
    }

    /// Returns the output of `petrel check`.
    pub async fn check(&self) -> String {
        let mut petrel = tokio::process::Command::new(program("petrel"));
        let output =
            petrel.args(["check", "--config"]).arg(&self.config).output().await.expect("petrel check");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Returns ` -c test -n <namespace>`, which tests append to commands.
    pub fn scope_options(&self) -> String {
        format!(" -c test -n {}", self.cluster.namespace)
    }

    /// Returns the last log lines of all replicas, for the messages of failed tests.
    pub fn logs(&self) -> String {
        self.replicas
            .iter()
            .map(|petrel| format!("--- {}\n{}\n", petrel.base, petrel.process.tail()))
            .collect()
    }

    /// Returns the configuration of Slack, Discord and their rooms.
    fn platforms_config(&self) -> Result<String> {
        let (mut text, room) = (String::new(), &self.options.room_settings);
        let secret = |name: &str, value: &str| -> Result<String> {
            let file = self.folder.path().join(name);
            std::fs::write(&file, value)?;
            Ok(file.display().to_string())
        };
        if let (Some(slack), Some(transport)) = (&self.slack, self.options.slack) {
            let bot = secret("slack-bot", slack::BOT_TOKEN)?;
            let credential = match transport {
                EventTransport::Connection => {
                    format!("app_token_file = \"{}\"", secret("slack-app", slack::APP_TOKEN)?)
                }
                EventTransport::Http => {
                    format!("signing_secret_file = \"{}\"", secret("slack-signing", slack::SIGNING_SECRET)?)
                }
            };
            text.push_str(&format!(
                "\n[slack]\napi_url = \"{}\"\nbot_token_file = \"{bot}\"\n{credential}\n\
                 [[room]]\nplace = \"slack:{}:{}\"\ncluster = \"test\"\n{room}\n",
                slack.url(),
                slack::TEAM,
                slack::channel_id("ops"),
            ));
        }
        if let (Some(discord), Some(transport)) = (&self.discord, self.options.discord) {
            let token = secret("discord-token", discord::TOKEN)?;
            let key = match transport {
                EventTransport::Connection => String::new(),
                EventTransport::Http => format!("public_key = \"{}\"\n", discord.public_key()),
            };
            text.push_str(&format!(
                "\n[discord]\napi_url = \"{}\"\napplication_id = \"{}\"\ntoken_file = \"{token}\"\n{key}guilds = [\"{}\"]\n\
                 [[room]]\nplace = \"discord:{}:{}\"\ncluster = \"test\"\n{room}\n",
                discord.url(),
                discord::APP,
                discord::GUILD,
                discord::GUILD,
                discord::channel_id("ops"),
            ));
        }
        Ok(text)
    }

    /// Writes `petrel.toml` for replicas that start later.
    /// If `concurrency` is 0, they do not run requests.
    pub fn write_config(&self, concurrency: usize) -> Result<()> {
        std::fs::write(self.folder.path().join("policy.toml"), POLICY)?;
        let mut people = String::new();
        for name in PEOPLE {
            let file = self.folder.path().join(format!("{name}.token"));
            std::fs::write(&file, token(name))?;
            people.push_str(&format!(
                "[[api.token]]\nname = \"{name}\"\ntoken_file = \"{0}\"\n[[console.person]]\nperson = \"{name}\"\ntoken_file = \"{0}\"\n",
                file.display()
            ));
        }
        let text = format!(
            r#"
[server]
listen = "127.0.0.1:0"

[database]
url = "{database_url}"
key_file = "petrel.key"
connections = 8

[policy]
file = "policy.toml"

[[cluster]]
name = "test"
kubeconfig = "{kubeconfig}"
labels = {{ production = "true" }}

# This cluster does not exist. It must not slow down the others.
[[cluster]]
name = "dead"
server = "http://127.0.0.1:9"
timeout_s = 2

[[room]]
place = "console:ops"
cluster = "test"

[runner]
concurrency = {concurrency}
stable_for = "0s"
{lease}

{people}
{extra_config}
{platforms_config}
"#,
            database_url = self.database_url,
            lease = self.lease,
            extra_config = self.options.extra_config,
            platforms_config = self.platforms_config()?,
            kubeconfig = self.cluster.kubeconfig.display(),
        );
        std::fs::write(self.folder.path().join("petrel.key"), ledger::private::TEST_KEY)?;
        std::fs::write(&self.config, text)?;
        Ok(())
    }
}

async fn start_slack(rules: slack::Rules) -> Result<Slack> {
    let slack = Slack::start(rules).await?;
    for name in PEOPLE.into_iter().chain(["zed"]) {
        slack.add_person(name);
    }
    slack.add_channel("ops", slack::Kind::Public, true);
    Ok(slack)
}

async fn start_discord(rules: discord::Rules) -> Result<Discord> {
    let discord = Discord::start(rules).await?;
    for name in PEOPLE.into_iter().chain(["zed"]) {
        discord.add_person(name);
    }
    discord.add_channel("ops", discord::permission::ENOUGH);
    Ok(discord)
}
