//! Connects to the database. If it is a private Postgres server, starts and stops it.

use crate::config;
use anyhow::{Context, Result, bail};
use app::settings::{Database, DatabaseSource};
use ledger::private::{PrivateError, PrivatePostgres, SERVING as PRIVATE_ROLE};
use ledger::{ConnectSettings, Conversion, Converter, Ledger, LedgerError, ServerTrust};
use model::Keys;
use secrecy::{ExposeSecret, SecretString};
use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};
use text::backoff::Backoff;
use tokio_util::sync::CancellationToken;

/// How long migrations wait for the database, which may start at the same time as Petrel.
const DATABASE_START_TIMEOUT: Duration = Duration::from_secs(120);

/// How long migrations wait for the connections of stopped replicas to close.
const REPLICA_STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// How long `--prepare` waits for active runs. By default, Helm waits five minutes for a hook.
const ACTIVE_RUN_TIMEOUT: Duration = Duration::from_secs(120);

/// Options for a database of an older stored format.
#[derive(Default, clap::Args)]
pub struct ConvertOptions {
    /// Only make sure that a conversion will succeed, while the old version still serves. That version
    /// then starts no change for 10 minutes
    #[arg(long)]
    pub prepare: bool,
    /// Convert although the key file lacks the key with this id. Its rows stay unverified for ever
    #[arg(long, env = "PETREL_LOST_KEYS", value_name = "ID", value_delimiter = ',')]
    pub lost_key: Vec<String>,
}

pub struct OpenDatabase {
    pub ledger: Ledger,
    /// The private Postgres server, if this process started it.
    private: Option<PrivatePostgres>,
}

impl OpenDatabase {
    /// Closes the connections. Stops the private Postgres server if this process started it.
    pub async fn close(self) -> Result<()> {
        // Do not wait for a database that does not answer. The process ends its connections anyway.
        let _ = tokio::time::timeout(Duration::from_secs(5), self.ledger.close()).await;
        match self.private {
            Some(private) => private.stop().await.context("cannot stop the private Postgres"),
            None => Ok(()),
        }
    }
}

/// Connects for `petrel serve`, and waits for the database without a time limit. Returns `None` if
/// the process is stopped while it waits. Fails if the key file belongs to another database.
pub async fn open(database: &Database, stop: &CancellationToken) -> Result<Option<OpenDatabase>> {
    let (url, private) = match &database.source {
        DatabaseSource::Url { url, .. } => (secure(url, &database.trust)?, None),
        DatabaseSource::Private(dir) => {
            let private = start_private(dir).await?;
            let (owner, options) = (private.owner_url(), ConvertOptions::default());
            if let Some(conversion) = upgrade(&owner, PRIVATE_ROLE, || keys(database), &options).await? {
                tracing::info!("{}", describe(conversion));
            }
            (private.url(), Some(private))
        }
    };
    let to = ConnectSettings { url, connections: database.connections, keys: keys(database)? };
    // Wait at most 500 ms, so that Petrel is ready within a second after the database.
    for wait in Backoff::new(Duration::from_millis(50), Duration::from_millis(500)).delays() {
        let error = match connect_and_check_keys(&to).await {
            Ok(ledger) => return Ok(Some(OpenDatabase { ledger, private })),
            Err(error) if is_starting(&error) => error,
            Err(error) => {
                if let Some(private) = private {
                    // Ignore a failed stop, because the operator needs the first error.
                    let _ = private.stop().await;
                }
                return Err(error.into());
            }
        };
        tracing::warn!(%error, retry_in_ms = wait.as_millis(), "waiting for the database");
        tokio::select! {
            () = stop.cancelled() => break,
            () = tokio::time::sleep(wait) => {}
        }
    }
    Ok(None)
}

/// Whether the database may only be starting. Waiting repairs no password or certificate.
fn is_starting(error: &LedgerError) -> bool {
    error.is_transient() && !error.is_refused_login() && !error.is_untrusted_server()
}

/// Returns a URL that makes connections verify the server's certificate.
fn secure(url: &SecretString, trust: &ServerTrust) -> Result<String> {
    // Otherwise a missing file would look like a database that is still starting.
    if let ServerTrust::Private(file) = trust {
        std::fs::read(file).with_context(|| format!("[database]: cannot read ca_file {}", file.display()))?;
    }
    Ok(trust.secure(url.expose_secret())?)
}

async fn connect_and_check_keys(to: &ConnectSettings) -> Result<Ledger, LedgerError> {
    let ledger = Ledger::connect(to).await?;
    if let Err(error) = ledger.check_keys().await {
        ledger.close().await;
        return Err(error);
    }
    Ok(ledger)
}

/// Connects for other subcommands. Fails if the database does not respond. Uses the private
/// Postgres server of a running `petrel serve`, if there is one.
pub async fn open_once(database: &Database) -> Result<OpenDatabase> {
    let (url, private) = match &database.source {
        DatabaseSource::Url { url, .. } => (secure(url, &database.trust)?, None),
        DatabaseSource::Private(dir) => match start_private(dir).await {
            Ok(private) => (private.url(), Some(private)),
            Err(error) if matches!(error.downcast_ref(), Some(PrivateError::InUse(_))) => {
                (PrivatePostgres::running(dir).await?.url(), None)
            }
            Err(error) => return Err(error),
        },
    };
    let to = ConnectSettings { url, connections: database.connections.min(4), keys: keys(database)? };
    let ledger = Ledger::connect(&to).await?;
    Ok(OpenDatabase { ledger, private })
}

/// Reads the keys from the key file. A private database stores them in its own folder, where the
/// first start creates them.
fn keys(database: &Database) -> Result<Keys> {
    if let Some(keys) = &database.keys {
        return Ok(keys.clone());
    }
    let DatabaseSource::Private(dir) = &database.source else {
        bail!("[database] url also needs key_file; create a key with `openssl rand -hex 32`");
    };
    let file = dir.join("petrel.key");
    let made = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&file);
    match made {
        Ok(mut made) => {
            made.write_all(Keys::generate().as_bytes()).and_then(|()| made.sync_all())?;
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error).with_context(|| format!("cannot create {}", file.display())),
    }
    let text = std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    Keys::parse(&text).with_context(|| format!("cannot read the keys in {}", file.display()))
}

async fn start_private(dir: &Path) -> Result<PrivatePostgres> {
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(PrivatePostgres::start(dir).await?)
}

/// Updates the database schema, and converts an older stored format. `file` is the configuration.
/// For a private Postgres server, `petrel serve` does this too.
pub async fn migrate(file: &Path, options: &ConvertOptions) -> Result<Option<Conversion>> {
    let read_keys = || keys(&config::load_database(file)?);
    match &config::load_database_source(file)? {
        DatabaseSource::Private(dir) => match start_private(dir).await {
            Ok(private) => {
                let converted = upgrade(&private.owner_url(), PRIVATE_ROLE, read_keys, options).await;
                private.stop().await?;
                converted
            }
            Err(error) if matches!(error.downcast_ref(), Some(PrivateError::InUse(_))) => Ok(None),
            Err(error) => Err(error),
        },
        DatabaseSource::Url { url, owner_url } => {
            let owner = owner_url.as_ref().context(
                "[database] owner_url is not set. Migrations need the role that owns the schema, and `petrel serve` must use \
                 another role. Set owner_url or PETREL_DATABASE__OWNER_URL",
            )?;
            let serving = user(url.expose_secret())
                .context("[database] url has no user; write postgres://user@host/database")?;
            anyhow::ensure!(
                user(owner.expose_secret()).as_ref() != Some(&serving),
                "[database] url and owner_url have the same role {serving}; use another role in url, which must not own the schema"
            );
            let owner = secure(owner, &config::load_trust(file)?)?;
            upgrade(&owner, &serving, read_keys, options).await
        }
    }
}

/// Migrates the database. Reads the keys only if it has an older stored format.
async fn upgrade(
    owner_url: &str,
    serving: &str,
    keys: impl FnOnce() -> Result<Keys>,
    options: &ConvertOptions,
) -> Result<Option<Conversion>> {
    if !options.prepare && migrate_present_format(owner_url, serving).await? {
        return Ok(None);
    }
    let keys = keys().context(LedgerError::OldFormat)?;
    let mask = |plan: &model::Plan| actions::catalogue::masked_plan(plan, &keys).plan;
    let converter = Converter {
        keys: &keys,
        mask: &mask,
        lost_keys: &options.lost_key,
        now: ledger::Clock::system().now(),
    };
    Ok(match options.prepare {
        true => Ledger::prepare_conversion(owner_url, serving, &converter, ACTIVE_RUN_TIMEOUT).await?,
        false => Ledger::convert(owner_url, serving, &converter).await?,
    })
}

/// Waits for the database, and migrates it. Returns false if it needs a conversion instead.
async fn migrate_present_format(owner_url: &str, serving: &str) -> Result<bool> {
    let started = Instant::now();
    loop {
        let error = match Ledger::migrate(owner_url, serving).await {
            Ok(()) => return Ok(true),
            Err(LedgerError::OldFormat) => return Ok(false),
            Err(error) => error,
        };
        let patience = match error {
            LedgerError::OldReplicas(_) => REPLICA_STOP_TIMEOUT,
            _ if is_starting(&error) => DATABASE_START_TIMEOUT,
            _ => Duration::ZERO,
        };
        if started.elapsed() >= patience {
            return Err(error.into());
        }
        eprintln!("waiting for the database: {error}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Says what a conversion did, and what people must do now.
pub fn describe(
    Conversion { requests, incidents, refused, waiting, expired, unlinked }: Conversion,
) -> String {
    let mut text = format!("converted the stored format (requests: {requests}, incidents: {incidents})");
    if waiting > 0 {
        text += &format!("; waiting requests that get a new plan and need their approvals again: {waiting}");
    }
    if expired > 0 {
        text += &format!("; waiting requests that people must request again: {expired}");
    }
    if refused > 0 {
        text += &format!("; rows that Petrel did not sign: {refused}, run `petrel audit verify`");
    }
    if unlinked > 0 {
        text += &format!("; identities that people must link again: {unlinked}");
    }
    text
}

/// Returns the role in a database URL: the parameter `user`, or the name before the host.
fn user(url: &str) -> Option<String> {
    let url = reqwest::Url::parse(url).ok()?;
    let parameter = url.query_pairs().find(|(name, _)| name == "user").map(|(_, value)| value.into_owned());
    let before_host = percent_encoding::percent_decode_str(url.username()).decode_utf8_lossy();
    parameter.or((!before_host.is_empty()).then(|| before_host.into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_database_role_is_read_like_in_postgres() {
        assert_eq!(user("postgres://petrel:pw@db:5432/petrel"), Some("petrel".into()));
        assert_eq!(user("postgres:///petrel?host=/run/pg&user=petrel"), Some("petrel".into()));
        assert_eq!(user("postgres://petrel%40shop.iam:pw@db/petrel"), Some("petrel@shop.iam".into()));
        assert_eq!(user("postgres://db/petrel"), None);
    }
}
