//! The tables of `petrel.toml` as people write them. `resolve` adds defaults, reads secrets, and
//! checks tables against each other.

use super::secret::Sources;
use super::tables::database::RawDatabase;
use super::tables::{
    approvals, call, company, discord, external, heal, metrics, operations, sandbox, schedule, slack, watch,
};
use super::token::{check_shared_tokens, read_token};
use super::value::{check_unique, duration};
use ::heal::rules::RulesHandle;
use ::sandbox::Sandbox;
use actions::catalogue::Catalogue;
use actions::git::GitConfig;
use app::commands::grammar::Grammar;
use app::settings::{
    AiAgent, ApiToken, Audit, CheckpointPlace, Config, ConsolePerson, DatabaseSource, ExternalMetrics,
    LanguageModel, Prices, Room, RunnerSettings, ScheduledCommand, ServerSettings, Telemetry, TrustedProxies,
};
use cluster::ClusterConfig;
use connect::endpoint::EndpointConfig;
use jiff::SignedDuration;
use model::Platform;
use secrecy::ExposeSecret;
use serde::Deserialize;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

const DEFAULT_LISTEN: &str = "127.0.0.1:8420";
const DEFAULT_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(3600);
const MIN_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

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
    capacity: RawCapacity,
    #[serde(default)]
    git: Vec<GitConfig>,
    #[serde(default, rename = "chart")]
    charts: Vec<cluster::ChartSource>,
    #[serde(default)]
    runner: RunnerSettings,
    #[serde(default)]
    sandbox: Sandbox,
}

/// A file that `petrel cluster add` has written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClusterFile {
    #[serde(rename = "cluster")]
    clusters: Vec<ClusterConfig>,
    #[serde(default, rename = "intake")]
    intakes: Vec<heal::RawIntake>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct RawCapacity {
    timezone: Option<String>,
    special_days: Vec<String>,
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
pub(super) struct RawPolicy {
    file: Option<PathBuf>,
}

impl RawPolicy {
    pub(super) fn resolve(self, base: &Path) -> Result<PathBuf, String> {
        let file = self
            .file
            .ok_or("[policy] needs file = \"policy.toml\"; docs/access/POLICY.md shows an example")?;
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
    checkpoint_dir: Option<PathBuf>,
    checkpoint_secret: Option<RawCheckpointSecret>,
    signing_key_file: PathBuf,
    #[serde(default, deserialize_with = "text::duration::setting")]
    every: Option<SignedDuration>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawCheckpointSecret {
    namespace: String,
    name: String,
    kubeconfig: Option<PathBuf>,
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
        check_unique("[[console.person]] person", self.people.iter().map(|raw| raw.person.as_str()))?;
        let read = |RawPerson { person, token_file, token_env }| {
            let token = read_token(&format!("[[console.person]] {person}"), token_file, token_env, from);
            token.map(|token| ConsolePerson { person, token })
        };
        self.people.into_iter().map(read).collect()
    }
}

impl RawApi {
    fn resolve(self, from: Sources<'_>) -> Result<Vec<ApiToken>, String> {
        check_unique("[[api.token]] name", self.tokens.iter().map(|raw| raw.name.as_str()))?;
        let read = |RawToken { name, token_file, token_env }| {
            let token = read_token(&format!("[[api.token]] {name}"), token_file, token_env, from);
            token.map(|token| ApiToken { name, token })
        };
        self.tokens.into_iter().map(read).collect()
    }
}

impl RawAudit {
    fn resolve(self, base: &Path) -> Result<Audit, String> {
        let place = match (self.checkpoint_dir, self.checkpoint_secret) {
            (Some(folder), None) => CheckpointPlace::Folder(base.join(folder)),
            (None, Some(RawCheckpointSecret { namespace, name, kubeconfig })) => CheckpointPlace::Secret {
                namespace,
                name,
                kubeconfig: kubeconfig.map(|file| base.join(file)),
            },
            _ => return Err("[audit] needs either checkpoint_dir or checkpoint_secret".into()),
        };
        Ok(Audit {
            place,
            signing_key_file: base.join(self.signing_key_file),
            every: duration(
                "[audit] every",
                self.every,
                DEFAULT_CHECKPOINT_INTERVAL,
                MIN_CHECKPOINT_INTERVAL,
            )?,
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

    pub(super) fn with_clusters(mut self, files: impl IntoIterator<Item = ClusterFile>) -> RawConfig {
        for file in files {
            self.clusters.extend(file.clusters);
            self.intakes.extend(file.intakes);
        }
        self
    }

    /// Validates the clusters and returns their names, without reading secret files.
    pub(super) fn into_cluster_names(self) -> Result<Vec<String>, String> {
        let base = Path::new("");
        let clusters = resolve_clusters(self.clusters, base)?;
        resolve_external_metrics(self.external_metrics, &clusters, base)?;
        Ok(clusters.into_iter().map(|cluster| cluster.name).collect())
    }

    pub(super) fn apply_env_overrides(&mut self, env: &dyn Fn(&str) -> Option<String>) {
        if let Some(listen) = env("PETREL_SERVER__LISTEN") {
            self.server.listen = Some(listen);
        }
        if let Some(url) = env("PETREL_SERVER__PUBLIC_URL") {
            self.server.public_url = Some(url);
        }
        self.database.apply_env_overrides(env);
        if let Some(file) = env("PETREL_POLICY__FILE") {
            self.policy.file = Some(file.into());
        }
    }

    /// Adds the runbooks of `[heal]` to the catalogue.
    pub(super) fn load_runbooks(&self, base: &Path, catalogue: &Catalogue) -> Result<(), String> {
        let rules = RulesHandle::new(self.heal.clone().resolve(base)?.rules, catalogue);
        rules.reload().map(drop).map_err(|error| error.to_string())
    }

    pub(super) fn resolve(
        self,
        file: &Path,
        env: &dyn Fn(&str) -> Option<String>,
        catalogue: Catalogue,
    ) -> Result<Config, String> {
        let grammar = Grammar::new(&catalogue);
        let base = file.parent().unwrap_or(Path::new(""));
        let from = Sources { base, env };
        let server = self.server.resolve()?;
        let database = self.database.resolve(from)?;
        let policy = self.policy.resolve(base)?;
        let mut clusters = resolve_clusters(self.clusters, base)?;
        let charts = resolve_charts(self.charts, base)?;
        clusters.iter_mut().for_each(|cluster| cluster.helm.sources.clone_from(&charts));
        let cluster_names: Vec<String> = clusters.iter().map(|cluster| cluster.name.clone()).collect();
        let known_clusters: BTreeSet<&str> = cluster_names.iter().map(String::as_str).collect();
        let config = Config {
            file: file.to_path_buf(),
            server,
            database,
            policy,
            catalogue,
            schedules: resolve_schedules(self.schedules, &cluster_names, &grammar)?,
            external_metrics: resolve_external_metrics(self.external_metrics, &clusters, base)?,
            operations: self.operations.map(|raw| raw.resolve(&cluster_names, from)).transpose()?,
            compliance: self.compliance.map(|raw| raw.compliance(&cluster_names, from)).transpose()?,
            clusters,
            rooms: resolve_rooms(self.rooms, &known_clusters, &grammar)?,
            intakes: heal::intakes(self.intakes, &known_clusters, from)?,
            people: self.console.resolve(from)?,
            api: self.api.resolve(from)?,
            agents: resolve_agents(self.agents, from)?,
            slack: self.slack.map(|slack| slack.resolve(from)).transpose()?,
            discord: self.discord.map(|discord| discord.resolve(from)).transpose()?,
            oidc: self.oidc.map(|raw| raw.resolve(from)).transpose()?,
            callbacks: self.approvals.resolve()?,
            heal: self.heal.resolve(base)?,
            investigate: self.investigate.map(|model| model.resolve(base)).transpose()?,
            call: self.call.resolve(from)?,
            audit: self.audit.map(|audit| audit.resolve(base)).transpose()?,
            audit_stream: self.audit_stream.map(|raw| raw.audit_stream(from)).transpose()?,
            runner: self.runner.check()?,
            metrics: self.metrics.resolve(from)?,
            telemetry: self.telemetry.resolve(env)?,
            watch: self.watch.resolve()?,
            prices: self.cost.check()?,
            calendar: connect::metric::LoadCalendar::new(
                self.capacity.timezone.as_deref(),
                &self.capacity.special_days,
            )
            .map_err(|why| format!("[capacity]: {why}"))?,
            git: resolve_repositories(self.git, base)?,
            sandbox: sandbox::check(self.sandbox)?,
        };
        check_tokens(&config)?;
        Ok(config)
    }
}

fn check_tokens(config: &Config) -> Result<(), String> {
    check_shared_tokens(
        config.people.iter().map(|person| (person.person.as_str(), person.token.expose_secret())).collect(),
        config.api.iter().map(|client| (client.name.as_str(), client.token.expose_secret())).collect(),
        config.agents.iter().map(|agent| (agent.name.as_str(), agent.token.expose_secret())).collect(),
    )
}

fn resolve_schedules(
    schedules: Vec<schedule::RawSchedule>,
    clusters: &[String],
    grammar: &Grammar,
) -> Result<Vec<ScheduledCommand>, String> {
    let schedules =
        schedules.into_iter().map(|raw| raw.resolve(clusters, grammar)).collect::<Result<Vec<_>, _>>()?;
    check_unique("[[schedule]] name", schedules.iter().map(|schedule| schedule.name.as_str()))?;
    Ok(schedules)
}

fn resolve_external_metrics(
    tables: Vec<external::RawExternalMetrics>,
    clusters: &[ClusterConfig],
    base: &Path,
) -> Result<Vec<ExternalMetrics>, String> {
    let with_prometheus =
        clusters.iter().filter(|cluster| cluster.prometheus.is_some() || !cluster.discover_in.is_empty());
    let names: Vec<&str> = with_prometheus.map(|cluster| cluster.name.as_str()).collect();
    tables.into_iter().map(|raw| raw.resolve(&names, base)).collect()
}

fn resolve_agents(agents: Vec<company::RawAgent>, from: Sources<'_>) -> Result<Vec<AiAgent>, String> {
    check_unique("[[agent]] name", agents.iter().map(|raw| raw.name.as_str()))?;
    agents.into_iter().map(|raw| raw.resolve(from)).collect()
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
        cluster.kubeconfig = cluster.kubeconfig.take().map(|list| cluster::kubeconfig_list_from(&list, base));
        let paths = [&mut cluster.token_file, &mut cluster.ca_file];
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
    check_unique("[[cluster]] name", clusters.iter().map(|cluster| cluster.name.as_str()))?;
    Ok(clusters)
}

/// Validates the sources of Helm charts and resolves their paths relative to the folder of the
/// configuration.
fn resolve_charts(
    mut sources: Vec<cluster::ChartSource>,
    base: &Path,
) -> Result<Vec<cluster::ChartSource>, String> {
    check_unique("[[chart]] name", sources.iter().map(|source| source.name.as_str()))?;
    for source in &mut sources {
        source.check().map_err(|why| format!("[[chart]] {}: {why}", source.name))?;
        resolve_paths(source.password_file.iter_mut(), base);
    }
    Ok(sources)
}

/// Validates the rooms. Adds a console room if there is none.
fn resolve_rooms(
    mut rooms: Vec<Room>,
    clusters: &BTreeSet<&str>,
    grammar: &Grammar,
) -> Result<Vec<Room>, String> {
    let mut ids = BTreeSet::new();
    for room in &rooms {
        room.check(clusters, grammar)?;
        if !ids.insert(&room.id) {
            return Err(format!("there are two [[room]] with id = \"{}\"; remove one", room.id));
        }
    }
    if !rooms.iter().any(|room| room.id.is_on(Platform::Console)) {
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
