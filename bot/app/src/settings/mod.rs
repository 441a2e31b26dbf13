//! The validated settings of a Petrel process, including defaults, environment variables and
//! secrets. The crate `bot` reads them from `petrel.toml`.

mod call;
mod chat;
mod company;
mod healing;
mod investigate;
mod listeners;
mod proxies;
mod room;
mod schedule;
mod telemetry;

pub use call::*;
pub use chat::*;
pub use company::*;
pub use healing::*;
pub use investigate::*;
pub use listeners::*;
pub use model::Prices;
pub use proxies::*;
pub use room::*;
pub use schedule::*;
pub use telemetry::*;

use actions::catalogue::Catalogue;
use cluster::ClusterConfig;
use model::{Keys, Platform, RoomId};
use secrecy::SecretString;
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// The complete configuration. All paths are resolved relative to the configuration's folder.
#[derive(Clone, Debug)]
pub struct Config {
    pub file: PathBuf,
    pub server: ServerSettings,
    pub database: Database,
    pub policy: PathBuf,
    /// The commands, with the runbooks of `[heal]`. Reloading the rules updates it.
    pub catalogue: Catalogue,
    /// The clusters at the start of the process. For the current ones, see
    /// `cluster::Clusters`.
    pub clusters: Vec<ClusterConfig>,
    /// All rooms, at least one of them in the console. The console opens its first room by default.
    pub rooms: Vec<Room>,
    pub people: Vec<ConsolePerson>,
    pub slack: Option<SlackConfig>,
    pub discord: Option<DiscordConfig>,
    pub api: Vec<ApiToken>,
    pub agents: Vec<AiAgent>,
    /// The identity provider. If not set, people sign in to the console with their tokens.
    pub oidc: Option<Oidc>,
    /// The URLs to which Petrel may post decisions about external approvals.
    pub callbacks: Callbacks,
    pub intakes: Vec<Intake>,
    pub heal: Heal,
    pub investigate: Option<LanguageModel>,
    pub call: CallSettings,
    /// The settings for checkpoints of the audit log. If not set, Petrel writes none.
    pub audit: Option<Audit>,
    pub audit_stream: Option<AuditStream>,
    pub compliance: Option<ComplianceCheck>,
    pub schedules: Vec<ScheduledCommand>,
    pub metrics: MetricsEndpoint,
    pub telemetry: Telemetry,
    /// One entry for each cluster that reads external metrics.
    pub external_metrics: Vec<ExternalMetrics>,
    /// The settings for `Operation` objects. If not set, Petrel ignores these objects.
    pub operations: Option<Operations>,
    /// `[watch]`: when a standing plan does harm, and how often it reports.
    pub watch: forecast::capacity::watch::Bounds,
    /// `[[git]]`: the repositories in which Petrel may open pull requests.
    pub git: Vec<actions::git::GitConfig>,
    /// `[cost]`: the prices of cores, memory, GPUs and disks.
    pub prices: Prices,
    /// `[capacity]`: the time zone of the load, and its special days.
    pub calendar: connect::metric::LoadCalendar,
    pub runner: RunnerSettings,
    /// The limits for commands that healing rules execute.
    pub sandbox: sandbox::Sandbox,
}

/// `[server]`: the HTTP server for the console, the API and webhooks.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    pub listen: SocketAddr,
    /// The base URL for links, such as `https://petrel.example.org`. If not set, links use
    /// `http://` and `listen`.
    pub public_url: Option<String>,
    /// Proxies whose `X-Forwarded-For` is accepted, and that may open more connections than
    /// clients.
    pub trusted_proxies: TrustedProxies,
}

#[derive(Clone, Debug)]
pub struct Database {
    pub source: DatabaseSource,
    pub trust: ledger::ServerTrust,
    /// Maximum number of database connections of this process.
    pub connections: u32,
    /// The keys from the key file. If not set, a private database stores its own key in its folder.
    pub keys: Option<Keys>,
    pub event_days: u32,
}

#[derive(Clone, Debug)]
pub enum DatabaseSource {
    /// An existing Postgres server.
    Url {
        /// The URL with the serving role, which can append to the audit log but not change it.
        url: SecretString,
        /// The URL with the role that owns the schema, which only `petrel migrate` uses.
        owner_url: Option<SecretString>,
    },
    /// The data folder of a private Postgres server that Petrel starts.
    Private(PathBuf),
}

/// A person who can sign in to the console with a token, as identity `console:<person>`.
#[derive(Clone, Debug)]
pub struct ConsolePerson {
    pub person: String,
    pub token: SecretString,
}

/// A token for scripts, which use the API with the identity `api:<name>`.
#[derive(Clone, Debug)]
pub struct ApiToken {
    pub name: String,
    /// The value in `Authorization: Bearer <token>`.
    pub token: SecretString,
}

/// `[audit]`: signed checkpoints of the audit log, kept outside the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    pub place: CheckpointPlace,
    /// An Ed25519 seed as 64 hex digits. Petrel creates the file with mode 0600 if it does not
    /// exist.
    pub signing_key_file: PathBuf,
    pub every: Duration,
}

/// Where Petrel keeps its checkpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckpointPlace {
    Folder(PathBuf),
    /// Without a kubeconfig, the Secret is in the cluster in which Petrel runs.
    Secret {
        namespace: String,
        name: String,
        kubeconfig: Option<PathBuf>,
    },
}

impl std::fmt::Display for CheckpointPlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CheckpointPlace::Folder(folder) => write!(f, "{}", folder.display()),
            CheckpointPlace::Secret { namespace, name, .. } => write!(f, "the Secret {namespace}/{name}"),
        }
    }
}

/// `[runner]`: how this replica executes approved requests.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RunnerSettings {
    /// Maximum number of parallel runs. With 0, this replica runs no requests.
    pub concurrency: usize,
    /// Another replica takes over a run if its worker has not responded for this long.
    #[serde(deserialize_with = "text::duration::setting")]
    pub lease: Duration,
    /// How long a new container without a readiness probe must run before a change is verified.
    #[serde(deserialize_with = "text::duration::setting")]
    pub stable_for: Duration,
}

impl Default for RunnerSettings {
    fn default() -> RunnerSettings {
        RunnerSettings { concurrency: 8, lease: Duration::from_secs(15), stable_for: Duration::from_secs(15) }
    }
}

impl RunnerSettings {
    pub fn check(self) -> Result<RunnerSettings, String> {
        match self {
            RunnerSettings { concurrency: 257.., .. } => {
                Err("[runner] concurrency must be at most 256".into())
            }
            RunnerSettings { lease, .. } if lease.as_secs() == 0 => {
                Err("[runner] lease must be at least 1 s".into())
            }
            // A longer `stable_for` could exceed the time limit of a verification.
            RunnerSettings { stable_for, .. } if stable_for.as_secs() > 45 => {
                Err("[runner] stable_for must be at most 45 s".into())
            }
            fine => Ok(fine),
        }
    }
}

impl Config {
    /// Returns the settings of a room. Workspaces can share a Slack channel, and then each names it
    /// with its own id. The settings apply to all of them.
    pub fn room(&self, id: &RoomId) -> Option<&Room> {
        let shared = || {
            let channel = id.slack_channel()?;
            self.rooms.iter().find(|room| room.id.slack_channel() == Some(channel))
        };
        self.rooms.iter().find(|room| room.id == *id).or_else(shared)
    }

    /// Returns true if Petrel is set up for this platform.
    pub fn has(&self, platform: Platform) -> bool {
        match platform {
            Platform::Console => true,
            Platform::Slack => self.slack.is_some(),
            Platform::Discord => self.discord.is_some(),
        }
    }

    pub fn console_rooms(&self) -> impl Iterator<Item = &Room> {
        self.rooms.iter().filter(|room| room.id.is_on(Platform::Console))
    }

    /// Returns the rooms that get notices of this kind about a cluster.
    pub fn rooms_for_notice<'a>(
        &'a self,
        notice: Notice,
        cluster: &'a str,
    ) -> impl Iterator<Item = &'a RoomId> {
        self.rooms.iter().filter(move |room| room.gets_notice(notice, cluster)).map(|room| &room.id)
    }

    /// Returns the absolute URL of a console path.
    pub fn address(&self, path: &str) -> String {
        match &self.server.public_url {
            Some(base) => format!("{base}{path}"),
            None => format!("http://{}{path}", self.server.listen),
        }
    }
}

/// Whether a name is valid in identities, places and URLs, and easy to type.
pub fn is_name(name: &str) -> bool {
    (1..=40).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}
