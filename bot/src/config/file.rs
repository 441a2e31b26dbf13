//! The tables of `petrel.toml` as people write them. `resolve` adds defaults, reads secrets, and
//! checks tables against each other.

use super::{
    approvals, call, company,
    cost::Prices,
    discord, external, heal,
    investigate::LanguageModel,
    metrics, operations,
    proxies::TrustedProxies,
    room::Room,
    sandbox, schedule,
    secret::Sources,
    settings::{
        ApiToken, Audit, Config, ConsolePerson, Database, DatabaseSource, RunnerSettings, ServerSettings,
    },
    slack,
    telemetry::Telemetry,
    token::{check_shared_tokens, read_token},
    value::{duration, unique},
    watch,
};
use ::heal::rules::RulesHandle;
use ::sandbox::Sandbox;
use actions::{cluster::ClusterConfig, endpoint::EndpointConfig, git::GitConfig, helm};
use jiff::SignedDuration;
use ledger::Keys;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

const DEFAULT_LISTEN: &str = "127.0.0.1:8420";
const DEFAULT_CONNECTIONS: u32 = 16;
const MIN_CONNECTIONS: u32 = 4;
const DEFAULT_EVENT_DAYS: u32 = 30;
const MAX_EVENT_DAYS: u32 = 3650;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawConfig {
    #[serde(default)]
    server: RawServer,
    #[serde(default)]
    database: RawDatabase,
    #[serde(default)]
    pub(super) policy: RawPolicy,
    #[serde(default, rename = "cluster")]
    clusters: Vec<ClusterConfig>,
    #[serde(default, rename = "room")]
    rooms: Vec<Room>,
    #[serde(default)]
    console: RawConsole,
    slack: Option<slack::RawSlack>,
    discord: Option<discord::RawDiscord>,
    #[serde(default)]
    api: RawApi,
    #[serde(default, rename = "agent")]
    agents: Vec<company::RawAgent>,
    oidc: Option<company::RawOidc>,
    audit_stream: Option<company::RawReceiver>,
    compliance: Option<company::RawReceiver>,
    #[serde(default)]
    approvals: approvals::RawApprovals,
    #[serde(default, rename = "intake")]
    intakes: Vec<heal::RawIntake>,
    #[serde(default)]
    heal: heal::RawHeal,
    investigate: Option<LanguageModel>,
    #[serde(default)]
    call: call::RawCall,
    audit: Option<RawAudit>,
    #[serde(default, rename = "schedule")]
    schedules: Vec<schedule::RawSchedule>,
    #[serde(default)]
    metrics: metrics::RawMetrics,
    #[serde(default)]
    telemetry: Telemetry,
    #[serde(default)]
    external_metrics: Vec<external::RawExternalMetrics>,
    operations: Option<operations::RawOperations>,
    #[serde(default)]
    watch: watch::RawWatch,
    #[serde(default)]
    cost: Prices,
    #[serde(default)]
    git: Vec<GitConfig>,
    #[serde(default, rename = "chart")]
    charts: Vec<helm::Source>,
    #[serde(default)]
    runner: RunnerSettings,
    #[serde(default)]
    sandbox: Sandbox,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawServer {
    listen: Option<String>,
    public_url: Option<String>,
    #[serde(default)]
    trusted_proxies: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawDatabase {
    url: Option<String>,
    owner_url: Option<String>,
    /// The folder of a Postgres that Petrel starts itself.
    private: Option<PathBuf>,
    key_file: Option<PathBuf>,
    key_env: Option<String>,
    connections: Option<u32>,
    event_days: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawPolicy {
    file: Option<PathBuf>,
}

impl RawPolicy {
    pub(super) fn resolve(self, base: &Path) -> Result<PathBuf, String> {
        let file =
            self.file.ok_or("[policy] needs file = \"policy.toml\"; docs/POLICY.md shows an example")?;
        Ok(base.join(file))
    }
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawConsole {
    #[serde(default, rename = "person")]
    people: Vec<RawPerson>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawApi {
    #[serde(default, rename = "token")]
    tokens: Vec<RawToken>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawPerson {
    person: String,
    token_file: Option<PathBuf>,
    token_env: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawToken {
    name: String,
    token_file: Option<PathBuf>,
    token_env: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawAudit {
    checkpoint_dir: PathBuf,
    signing_key_file: PathBuf,
    every: Option<SignedDuration>,
}

impl RawDatabase {
    fn source(&self, base: &Path) -> Result<DatabaseSource, String> {
        match (&self.url, &self.private) {
            (Some(url), None) => Ok(DatabaseSource::Url {
                url: url.as_str().into(),
                owner_url: self.owner_url.as_deref().map(SecretString::from),
            }),
            (None, Some(dir)) => Ok(DatabaseSource::Private(base.join(dir))),
            (Some(_), Some(_)) => Err("[database] has both url and private; keep one".into()),
            (None, None) => Err(
                "[database] needs url = \"postgres://...\", or private = \"folder\" for a Postgres that Petrel \
                 starts itself; PETREL_DATABASE__URL works too"
                    .into(),
            ),
        }
    }

    fn resolve(self, from: Sources<'_>) -> Result<Database, String> {
        let source = self.source(from.base)?;
        let connections = self.connections.unwrap_or(DEFAULT_CONNECTIONS);
        let keys = from
            .secret("[database]", "key", self.key_file, self.key_env)
            .map_err(|why| format!("{why}; create a key with `openssl rand -hex 32`"))?
            .map(|text| {
                Keys::parse(text.expose_secret())
                    .map_err(|error| format!("[database] key_file or key_env: {error}"))
            })
            .transpose()?;
        if matches!(source, DatabaseSource::Url { .. }) && keys.is_none() {
            return Err(
                "[database] url also needs key_file = \"petrel.key\". The key signs and encrypts what Petrel stores, and all \
                 replicas share it. Create it with `openssl rand -hex 32 > petrel.key`"
                    .into(),
            );
        }
        if connections < MIN_CONNECTIONS {
            return Err(format!(
                "[database] connections = {connections} is too small; write at least {MIN_CONNECTIONS}"
            ));
        }
        let event_days = self.event_days.unwrap_or(DEFAULT_EVENT_DAYS);
        if !(1..=MAX_EVENT_DAYS).contains(&event_days) {
            return Err(format!(
                "[database] event_days = {event_days} is out of range; write 1 to {MAX_EVENT_DAYS}"
            ));
        }
        Ok(Database { source, connections, keys, event_days })
    }
}

impl RawServer {
    fn resolve(self) -> Result<ServerSettings, String> {
        let listen = self.listen.as_deref().unwrap_or(DEFAULT_LISTEN);
        let listen = listen.parse().map_err(|_| {
            format!("[server] listen = \"{listen}\" is not an address; write one such as 127.0.0.1:8420")
        })?;
        let public_url = self.public_url.map(normalize_public_url).transpose()?;
        let trusted_proxies = TrustedProxies::parse(self.trusted_proxies).map_err(|wrong| {
            format!(
                "[server] trusted_proxies: \"{wrong}\" is not an address or network; write one such as 10.0.0.0/8"
            )
        })?;
        Ok(ServerSettings { listen, public_url, trusted_proxies })
    }
}

impl RawConsole {
    fn resolve(self, from: Sources<'_>) -> Result<Vec<ConsolePerson>, String> {
        unique("[[console.person]] person", self.people.iter().map(|raw| raw.person.as_str()))?;
        let read = |RawPerson { person, token_file, token_env }| {
            let token = read_token(&format!("[[console.person]] {person}"), token_file, token_env, from);
            token.map(|token| ConsolePerson { person, token })
        };
        self.people.into_iter().map(read).collect()
    }
}

impl RawApi {
    fn resolve(self, from: Sources<'_>) -> Result<Vec<ApiToken>, String> {
        unique("[[api.token]] name", self.tokens.iter().map(|raw| raw.name.as_str()))?;
        let read = |RawToken { name, token_file, token_env }| {
            let token = read_token(&format!("[[api.token]] {name}"), token_file, token_env, from);
            token.map(|token| ApiToken { name, token })
        };
        self.tokens.into_iter().map(read).collect()
    }
}

impl RawAudit {
    fn resolve(self, base: &Path) -> Result<Audit, String> {
        let (default, minimum) = (Duration::from_secs(3600), Duration::from_secs(1));
        Ok(Audit {
            checkpoint_dir: base.join(self.checkpoint_dir),
            signing_key_file: base.join(self.signing_key_file),
            every: duration("[audit] every", self.every, default, minimum)?,
        })
    }
}

impl RawConfig {
    /// Removes all settings that need the secret of an interface.
    pub(super) fn without_interfaces(self) -> RawConfig {
        RawConfig {
            console: RawConsole::default(),
            api: RawApi::default(),
            agents: Vec::new(),
            oidc: None,
            audit_stream: None,
            compliance: None,
            investigate: None,
            slack: None,
            discord: None,
            intakes: Vec::new(),
            metrics: metrics::RawMetrics::default(),
            operations: None,
            call: self.call.without_secrets(),
            ..self
        }
    }

    /// Returns only the database settings, without reading secret files.
    pub(super) fn database_source(self, base: &Path) -> Result<DatabaseSource, String> {
        self.database.source(base)
    }

    pub(super) fn with_clusters(mut self, more: Vec<ClusterConfig>) -> RawConfig {
        self.clusters.extend(more);
        self
    }

    pub(super) fn apply_env_overrides(&mut self, env: &dyn Fn(&str) -> Option<String>) {
        if let Some(listen) = env("PETREL_SERVER__LISTEN") {
            self.server.listen = Some(listen);
        }
        if let Some(url) = env("PETREL_SERVER__PUBLIC_URL") {
            self.server.public_url = Some(url);
        }
        if let Some(url) = env("PETREL_DATABASE__URL") {
            self.database.url = Some(url);
            self.database.private = None;
        }
        if let Some(url) = env("PETREL_DATABASE__OWNER_URL") {
            self.database.owner_url = Some(url);
        }
        if let Some(file) = env("PETREL_POLICY__FILE") {
            self.policy.file = Some(file.into());
        }
    }

    /// Sets two global values of the process: the sources of Helm charts, and the catalogue of
    /// runbooks.
    pub(super) fn set_globals(&self, base: &Path) -> Result<(), String> {
        let sources = resolve_charts(self.charts.clone(), base)?;
        helm::configure(helm::Settings { sources, ..helm::Settings::default() });
        // Ignore errors in runbooks here, because `serve` and `petrel check` report them.
        let _ = RulesHandle::install_runbooks(self.heal.clone().resolve(base).rules);
        Ok(())
    }

    pub(super) fn resolve(self, file: &Path, env: &dyn Fn(&str) -> Option<String>) -> Result<Config, String> {
        let base = file.parent().unwrap_or(Path::new(""));
        let from = Sources { base, env };
        let server = self.server.resolve()?;
        let database = self.database.resolve(from)?;
        let policy = self.policy.resolve(base)?;
        let clusters = resolve_clusters(self.clusters, base)?;
        let cluster_names: Vec<String> = clusters.iter().map(|cluster| cluster.name.clone()).collect();
        let schedules = self.schedules.into_iter().map(|schedule| schedule.resolve(&cluster_names));
        let schedules = schedules.collect::<Result<Vec<_>, _>>()?;
        let with_prometheus = clusters.iter().filter(|cluster| cluster.prometheus.is_some());
        let with_prometheus: Vec<&str> = with_prometheus.map(|cluster| cluster.name.as_str()).collect();
        let external = self.external_metrics.into_iter().map(|raw| raw.resolve(&with_prometheus, base));
        let external_metrics = external.collect::<Result<Vec<_>, _>>()?;
        let operations = self.operations.map(|raw| raw.resolve(&cluster_names, from)).transpose()?;
        unique("[[schedule]] name", schedules.iter().map(|scheduled| scheduled.name.as_str()))?;
        unique("[[cluster]] name", cluster_names.iter().map(String::as_str))?;
        let compliance = self.compliance.map(|raw| raw.compliance(&cluster_names, from)).transpose()?;
        let cluster_names: BTreeSet<&str> = cluster_names.iter().map(String::as_str).collect();
        let rooms = resolve_rooms(self.rooms, &cluster_names)?;
        let intakes = heal::intakes(self.intakes, &cluster_names, from)?;
        let people = self.console.resolve(from)?;
        let api_tokens = self.api.resolve(from)?;
        unique("[[agent]] name", self.agents.iter().map(|raw| raw.name.as_str()))?;
        let agents = self.agents.into_iter().map(|raw| raw.resolve(from)).collect::<Result<Vec<_>, _>>()?;
        check_shared_tokens(
            people.iter().map(|one| (one.person.as_str(), one.token.expose_secret())).collect(),
            api_tokens.iter().map(|one| (one.name.as_str(), one.token.expose_secret())).collect(),
            agents.iter().map(|one| (one.name.as_str(), one.token.expose_secret())).collect(),
        )?;
        Ok(Config {
            file: file.to_path_buf(),
            server,
            database,
            policy,
            clusters,
            rooms,
            people,
            slack: self.slack.map(|slack| slack.resolve(from)).transpose()?,
            discord: self.discord.map(|discord| discord.resolve(from)).transpose()?,
            api: api_tokens,
            agents,
            oidc: self.oidc.map(|raw| raw.resolve(from)).transpose()?,
            callbacks: self.approvals.resolve()?,
            intakes,
            heal: self.heal.resolve(base),
            investigate: self.investigate.map(|model| model.resolve(base)).transpose()?,
            call: self.call.resolve(from)?,
            audit: self.audit.map(|audit| audit.resolve(base)).transpose()?,
            audit_stream: self.audit_stream.map(|raw| raw.audit_stream(from)).transpose()?,
            compliance,
            runner: self.runner.check()?,
            schedules,
            metrics: self.metrics.resolve(from)?,
            telemetry: self.telemetry.resolve(env)?,
            external_metrics,
            operations,
            watch: self.watch.resolve()?,
            prices: self.cost.check()?,
            git: resolve_repositories(self.git, base)?,
            sandbox: sandbox::check(self.sandbox)?,
        })
    }
}

/// Makes relative paths start from the folder `base`.
fn resolve_paths<'a>(paths: impl Iterator<Item = &'a mut PathBuf>, base: &Path) {
    for path in paths {
        *path = base.join(&path);
    }
}

fn resolve_repositories(mut repositories: Vec<GitConfig>, base: &Path) -> Result<Vec<GitConfig>, String> {
    for git in &mut repositories {
        git.check()?;
        resolve_paths(git.files(), base);
    }
    Ok(repositories)
}

/// Validates the clusters and resolves their paths relative to the folder of the configuration.
fn resolve_clusters(mut clusters: Vec<ClusterConfig>, base: &Path) -> Result<Vec<ClusterConfig>, String> {
    for cluster in &mut clusters {
        let paths = [&mut cluster.kubeconfig, &mut cluster.token_file, &mut cluster.ca_file];
        resolve_paths(paths.into_iter().flatten(), base);
        cluster.check()?;
        let hosts = cluster.hosts.iter_mut().flat_map(|host| [&mut host.key_file, &mut host.known_hosts]);
        resolve_paths(hosts.flatten(), base);
        resolve_paths(cluster.endpoints.iter_mut().flat_map(EndpointConfig::files), base);
        if let Some(prometheus) = &mut cluster.prometheus {
            let with_context = |why| format!("[cluster.prometheus] of {}: {why}", cluster.name);
            prometheus.check().map_err(with_context)?;
            resolve_paths(prometheus.files(), base);
        }
    }
    Ok(clusters)
}

/// Validates the sources of Helm charts and resolves their paths relative to the folder of the
/// configuration.
fn resolve_charts(mut sources: Vec<helm::Source>, base: &Path) -> Result<Vec<helm::Source>, String> {
    unique("[[chart]] name", sources.iter().map(|source| source.name.as_str()))?;
    for source in &mut sources {
        source.check().map_err(|why| format!("[[chart]] {}: {why}", source.name))?;
        resolve_paths(source.password_file.iter_mut(), base);
    }
    Ok(sources)
}

/// Validates the rooms. Adds a console room if there is none.
fn resolve_rooms(mut rooms: Vec<Room>, clusters: &BTreeSet<&str>) -> Result<Vec<Room>, String> {
    let mut ids = BTreeSet::new();
    for room in &rooms {
        room.check(clusters)?;
        if !ids.insert(&room.id) {
            return Err(format!("there are two [[room]] with place = \"{}\"; remove one", room.id));
        }
    }
    if !rooms.iter().any(|room| room.id.platform() == "console") {
        rooms.insert(0, Room::console("ops"));
    }
    Ok(rooms)
}

/// Returns the URL in ASCII, as HTTP headers require, and without a trailing slash.
fn normalize_public_url(given: String) -> Result<String, String> {
    match reqwest::Url::parse(&given) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => {
            Ok(url.as_str().trim_end_matches('/').to_string())
        }
        _ => Err(format!(
            "[server] public_url = \"{given}\" is not an address; write one such as https://petrel.example.org"
        )),
    }
}
