//! Reads `petrel.toml` and reports mistakes with their position.

use super::file::{ClusterFile, RawConfig};
use actions::catalogue::Catalogue;
use app::settings::{Config, DatabaseSource};
use heal::rules::standard_catalogue;
use std::path::{Path, PathBuf};
use text::position::line_and_column;

/// The suffix of files that `petrel cluster add` writes beside `petrel.toml`: `NAME.cluster.toml`.
pub const CLUSTER_FILE: &str = ".cluster.toml";

/// An error in the configuration. Each message names the position and a correction.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(
        "cannot read {file}: {source}; use --config to choose another file, or `petrel init` to write one"
    )]
    Read { file: PathBuf, source: std::io::Error },
    /// Invalid TOML, an unknown key, or a wrong type.
    #[error("{file}:{line}:{column}: {message}")]
    Syntax {
        file: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        /// The column in characters, starting at 1.
        column: usize,
        message: String,
    },
    /// A setting is invalid or contradicts another one.
    #[error("{file}: {message}")]
    Invalid { file: PathBuf, message: String },
}

/// Reads the configuration, the cluster files beside it, and all secrets. The environment
/// variables `PETREL_SERVER__LISTEN`, `PETREL_SERVER__PUBLIC_URL`, `PETREL_DATABASE__URL`,
/// `PETREL_DATABASE__OWNER_URL` and `PETREL_POLICY__FILE` override the file.
pub fn load(file: &Path) -> Result<Config, ConfigError> {
    let added = added_clusters(file)?;
    let env = |name: &str| std::env::var(name).ok();
    resolve_with_runbooks(file, &read(file)?, &env, |raw| raw.with_clusters(added))
}

/// Like [`load`], but uses the runbooks in `catalogue`, which the worker for rules keeps current.
pub fn reload(file: &Path, catalogue: Catalogue) -> Result<Config, ConfigError> {
    let added = added_clusters(file)?;
    let env = |name: &str| std::env::var(name).ok();
    resolve(file, &read(file)?, &env, |raw, _| raw.with_clusters(added).resolve(file, &env, catalogue))
}

/// Reads the configuration for commands that only need the database, the clusters and the
/// rules. Ignores the settings of all interfaces, so their secret files can be missing.
pub fn load_offline(file: &Path) -> Result<Config, ConfigError> {
    let added = added_clusters(file)?;
    let env = |name: &str| std::env::var(name).ok();
    resolve_with_runbooks(file, &read(file)?, &env, |raw| raw.with_clusters(added).without_interfaces())
}

/// Returns the path of the policy file, and the commands that its rules can name.
/// Does not validate other settings, so they may name a cluster that is not registered yet.
pub fn policy_file(file: &Path) -> Result<(PathBuf, Catalogue), ConfigError> {
    resolve(file, &read(file)?, &|name| std::env::var(name).ok(), |raw, base| {
        let catalogue = standard_catalogue();
        // Ignore errors in runbooks here, because `serve` and `petrel check` report them.
        let _ = raw.load_runbooks(base, &catalogue);
        Ok((raw.policy.resolve(base)?, catalogue))
    })
}

/// Parses a configuration from a text. `env` returns environment variables.
pub fn parse(file: &Path, text: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Config, ConfigError> {
    resolve_with_runbooks(file, text, env, |raw| raw)
}

/// Reads only `[database]`, for `petrel migrate`. Secret files can be missing.
pub fn load_database_source(file: &Path) -> Result<DatabaseSource, ConfigError> {
    resolve(file, &read(file)?, &|name| std::env::var(name).ok(), RawConfig::database_source)
}

fn read(file: &Path) -> Result<String, ConfigError> {
    text::file::read(file).map_err(|source| ConfigError::Read { file: file.to_path_buf(), source })
}

/// Loads the runbooks, and then validates the configuration, whose scheduled commands can name them.
fn resolve_with_runbooks(
    file: &Path,
    text: &str,
    env: &dyn Fn(&str) -> Option<String>,
    adjust: impl FnOnce(RawConfig) -> RawConfig,
) -> Result<Config, ConfigError> {
    resolve(file, text, env, |raw, base| {
        let catalogue = standard_catalogue();
        // Do not fail for errors in runbooks alone. `serve` and `petrel check` report them.
        let runbooks = raw.load_runbooks(base, &catalogue);
        adjust(raw).resolve(file, env, catalogue).map_err(|why| match runbooks {
            Ok(()) => why,
            Err(error) => format!("{why}. Petrel also cannot load the runbooks: {error}"),
        })
    })
}

fn resolve<T>(
    file: &Path,
    text: &str,
    env: &dyn Fn(&str) -> Option<String>,
    resolve: impl FnOnce(RawConfig, &Path) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let mut raw: RawConfig = toml::from_str(text).map_err(|error| syntax(file, text, &error))?;
    raw.apply_env_overrides(env);
    let base = file.parent().unwrap_or(Path::new(""));
    resolve(raw, base).map_err(|message| ConfigError::Invalid { file: file.to_path_buf(), message })
}

pub(super) fn syntax(file: &Path, text: &str, error: &toml::de::Error) -> ConfigError {
    let (line, column) = line_and_column(text, error.span().map_or(0, |span| span.start));
    let lacks_cluster = |table: toml::Table| table.get("cluster").is_some_and(toml::Value::is_table);
    let message = match text.parse::<toml::Table>().is_ok_and(lacks_cluster) {
        true => format!(
            "the settings of a cluster belong below its [[cluster]], which this file lacks. \
             If `petrel cluster add` has registered the cluster, move them to the end of NAME{CLUSTER_FILE}"
        ),
        false => error.message().to_string(),
    };
    ConfigError::Syntax { file: file.to_path_buf(), line, column, message }
}

/// Reads the clusters in the files `*.cluster.toml` beside the configuration, ordered by file name.
fn added_clusters(config: &Path) -> Result<Vec<ClusterFile>, ConfigError> {
    let folder = config.parent().unwrap_or(Path::new(""));
    let listed = if folder == Path::new("") { Path::new(".") } else { folder };
    // Ignore an unreadable folder. Reading `petrel.toml` then fails too, with a better error.
    let entries = std::fs::read_dir(listed).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
    names.retain(|name| name.to_string_lossy().ends_with(CLUSTER_FILE));
    names.sort_unstable();
    let files = names.into_iter().map(|name| folder.join(name));
    files.map(|file| parse_added(&file, &read(&file)?)).collect()
}

pub(super) fn parse_added(file: &Path, text: &str) -> Result<ClusterFile, ConfigError> {
    toml::from_str(text).map_err(|error| syntax(file, text, &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::Notice;
    use secrecy::ExposeSecret;
    use std::time::Duration;

    const MINIMAL_CONFIG: &str = "[database]\nprivate = \"data\"\n[policy]\nfile = \"policy.toml\"\n";

    fn parse(text: &str) -> Result<Config, String> {
        parse_with(text, &[])
    }

    fn parse_with(text: &str, env: &[(&str, &str)]) -> Result<Config, String> {
        let env =
            |name: &str| env.iter().find(|(known, _)| *known == name).map(|(_, value)| value.to_string());
        super::parse(Path::new("/etc/petrel/petrel.toml"), text, &env).map_err(|error| error.to_string())
    }

    #[test]
    fn a_minimal_config_has_a_room_and_defaults() {
        let config = parse(MINIMAL_CONFIG).unwrap();
        assert_eq!(config.server.listen.to_string(), "127.0.0.1:8420");
        assert_eq!(config.rooms[0].name(), "ops");
        assert_eq!(config.policy, Path::new("/etc/petrel/policy.toml"));
        assert!(
            matches!(config.database.source, DatabaseSource::Private(dir) if dir == Path::new("/etc/petrel/data"))
        );
        assert_eq!(config.runner.lease, Duration::from_secs(15));
    }

    #[test]
    fn commands_need_only_the_secrets_that_they_use() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("petrel.toml");
        let text = r#"
            policy.file = "policy.toml"
            [database]
            url = "postgres://petrel@db/petrel"
            key_file = "petrel.key"
            [[cluster]]
            name = "prod"
            server = "http://127.0.0.1:1"
            [[console.person]]
            person = "ann"
            token_file = "missing.token"
            [[api.token]]
            name = "ci"
            token_file = "missing.token"
            [[intake]]
            name = "alerts"
            kind = "alertmanager"
            clusters = ["prod"]
            token_file = "missing.token"
            [metrics]
            token_file = "missing.token"
            [slack]
            bot_token_file = "missing.token"
            app_token_file = "missing.token"
            [discord]
            application_id = "1"
            token_file = "missing.token"
        "#;
        std::fs::write(&file, text).unwrap();
        assert!(matches!(load_database_source(&file), Ok(DatabaseSource::Url { .. })), "petrel migrate");
        let missing = load_offline(&file).unwrap_err().to_string();
        assert!(missing.contains("petrel.key"), "the audit log cannot be checked without it: {missing}");
        std::fs::write(folder.path().join("petrel.key"), model::examples::TEST_KEY).unwrap();
        let config = load_offline(&file).unwrap();
        assert!(config.people.is_empty() && config.slack.is_none() && config.clusters.len() == 1);
        assert!(load(&file).unwrap_err().to_string().contains("missing.token"), "petrel serve");
    }

    #[test]
    fn only_the_first_load_reads_the_runbooks_and_names_their_errors() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("petrel.toml");
        let config = "[heal]\nrules = '.'\n[[room]]\nid = 'console:ops'\ncommands = ['my-runbook']";
        std::fs::write(&file, format!("{MINIMAL_CONFIG}{config}")).unwrap();
        std::fs::write(folder.path().join("broken.heal"), "runbook").unwrap();
        assert!(load(&file).unwrap_err().to_string().contains("broken.heal"));
        assert!(!reload(&file, standard_catalogue()).unwrap_err().to_string().contains("broken.heal"));
    }

    #[test]
    fn added_clusters_are_read_from_their_own_files() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("petrel.toml");
        let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        write("petrel.toml", &format!("{MINIMAL_CONFIG}[[cluster]]\nname = \"main\"\n"));
        write("eu.cluster.toml", "[[cluster]]\nname = \"eu\"\nkubeconfig = \"eu.kubeconfig\"\n");
        let config = load(&file).unwrap();
        let names: Vec<&str> = config.clusters.iter().map(|cluster| cluster.name.as_str()).collect();
        assert_eq!(names, ["main", "eu"]);
        assert_eq!(config.clusters[1].kubeconfig, Some(folder.path().join("eu.kubeconfig")));
        write("eu.cluster.toml", "[[cluster]]\nnome = \"eu\"\n");
        let error = load(&file).unwrap_err().to_string();
        assert!(error.contains("eu.cluster.toml:2:1: unknown field `nome`"), "{error}");
    }

    #[test]
    fn files_of_hosts_and_services_are_relative_to_the_configuration() {
        let tables = "[[cluster]]\nname = \"a\"\n[[cluster.host]]\naddress = \"{node}\"\nuser = \"petrel\"\nkey_file = \"id\"\n\
            known_hosts = \"known\"\nprograms = [\"df\"]\n\
            [[cluster.endpoint]]\nname = \"es\"\nurl = \"https://es:9200\"\ntoken_file = \"es.token\"\n";
        let cluster = parse(&format!("{MINIMAL_CONFIG}{tables}")).unwrap().clusters.remove(0);
        assert_eq!(cluster.hosts[0].key_file, Some("/etc/petrel/id".into()));
        assert_eq!(cluster.endpoints[0].token_file, Some("/etc/petrel/es.token".into()));
        let root =
            parse(&format!("{MINIMAL_CONFIG}{}", tables.replace("user = \"petrel\"", "user = \"root\"")));
        assert!(root.unwrap_err().contains("[[cluster.host]] of a: commands on hosts must run unprivileged"));
    }

    #[test]
    fn a_setting_without_its_cluster_names_the_file_where_it_belongs() {
        let error = parse(&format!("{MINIMAL_CONFIG}[cluster.prometheus]\nurl = 'http://p'")).unwrap_err();
        assert!(error.contains("move them to the end of NAME.cluster.toml"), "{error}");
    }

    #[test]
    fn an_unknown_key_is_refused_with_line_and_column() {
        let error = parse(&format!("{MINIMAL_CONFIG}[server]\nlissen = \"127.0.0.1:1\"\n")).unwrap_err();
        assert!(
            error.starts_with("/etc/petrel/petrel.toml:6:1: unknown field `lissen`, expected"),
            "{error}"
        );
    }

    #[test]
    fn a_value_of_the_wrong_type_is_refused_with_line_and_column() {
        let error =
            parse(&format!("{MINIMAL_CONFIG}[[cluster]]\nname = \"a\"\ntimeout_s = \"long\"\n")).unwrap_err();
        assert!(error.starts_with("/etc/petrel/petrel.toml:7:13: invalid type"), "{error}");
    }

    #[test]
    fn a_database_url_from_the_environment_replaces_a_private_database() {
        let url = ("PETREL_DATABASE__URL", "postgres://secret@db/petrel");
        let error = parse_with(MINIMAL_CONFIG, &[url]).unwrap_err();
        assert!(error.contains("openssl rand -hex 32"), "{error}");
        let with_key = MINIMAL_CONFIG.replace("private", "key_env = \"KEY\"\nprivate");
        let config = parse_with(&with_key, &[url, ("KEY", model::examples::TEST_KEY)]).unwrap();
        assert!(matches!(config.database.source, DatabaseSource::Url { .. }));
        assert!(!format!("{config:?}").contains("secret@db"), "a secret is printed");
    }

    #[test]
    fn short_and_shared_tokens_are_refused() {
        let person = |name: &str, variable: &str| {
            format!("[[console.person]]\nperson = \"{name}\"\ntoken_env = \"{variable}\"\n")
        };
        let both = format!("{MINIMAL_CONFIG}{}{}", person("ann", "A"), person("bob", "B"));
        let good = parse_with(&both, &[("A", "0123456789abcdef"), ("B", "fedcba9876543210")]).unwrap();
        assert_eq!(good.people[1].token.expose_secret(), "fedcba9876543210");
        let same = parse_with(&both, &[("A", "0123456789abcdef"), ("B", "0123456789abcdef")]).unwrap_err();
        assert!(same.contains("bob and ann have the same token"), "{same}");
        let short = parse_with(&both, &[("A", "short"), ("B", "fedcba9876543210")]).unwrap_err();
        assert!(short.contains("openssl rand -hex 16") && !short.contains("\"short\""), "{short}");
        let unset = parse_with(&both, &[]).unwrap_err();
        assert!(unset.contains("token_env A is not set"), "{unset}");
    }

    #[test]
    fn a_room_may_only_name_clusters_commands_and_notices_that_exist() {
        let room = |text: &str| {
            let cluster = "[[cluster]]\nname = \"prod\"\nserver = \"http://127.0.0.1:1\"\n";
            parse(&format!("{MINIMAL_CONFIG}{cluster}[[room]]\nid = {text}\n"))
        };
        let error = |text: &str| room(text).unwrap_err();
        assert!(error("\"console:shop\"\ncluster = \"pord\"").contains("there is no [[cluster]] named pord"));
        assert!(error("\"console:shop\"\ncommands = [\"reboot\"]").contains("there is no command reboot"));
        assert!(error("\"console:shop\"\nnotices = [\"all\"]").contains("unknown variant `all`"));
        for id in ["shop", "console:Shop", "slack:C1", "slack:T1:C1:9", "irc:a:b", "discord:1:<@2>"] {
            assert!(error(&format!("\"{id}\"")).contains("such as console:ops"), "{id}");
        }
        let twice = error("\"slack:T1:C1\"\n[[room]]\nid = \"slack:T1:C1\"");
        assert!(twice.contains("two [[room]] with id"), "{twice}");
    }

    #[test]
    fn every_room_gets_the_most_important_notices_by_default() {
        let rooms = "[[cluster]]\nname = \"prod\"\nserver = \"http://127.0.0.1:1\"\n\
            [[room]]\nid = \"slack:T1:C1\"\nnotices = [\"approvals\"]\nnotice_clusters = [\"prod\"]\n\
            [[room]]\nid = \"discord:1:2\"\n";
        let config = parse(&format!("{MINIMAL_CONFIG}{rooms}")).unwrap();
        let hearing = |notice, cluster| -> Vec<String> {
            config.rooms_for_notice(notice, cluster).map(ToString::to_string).collect()
        };
        assert_eq!(hearing(Notice::Approvals, "prod"), ["slack:T1:C1"]);
        assert!(hearing(Notice::Approvals, "staging").is_empty());
        assert_eq!(hearing(Notice::Unknown, "prod"), ["console:ops", "discord:1:2"]);
        assert_eq!(hearing(Notice::BreakGlass, "staging"), ["console:ops", "discord:1:2"]);
    }

    #[test]
    fn a_room_with_a_list_of_commands_also_takes_help() {
        let config =
            parse(&format!("{MINIMAL_CONFIG}[[room]]\nid = \"slack:T1:C1\"\ncommands = [\"get\"]\n"))
                .unwrap();
        let room = config.room(&model::RoomId("slack:T1:C1".into())).unwrap();
        assert!(room.allows_command("get") && room.allows_command("help") && !room.allows_command("restart"));
    }

    #[test]
    fn errors_say_what_to_write() {
        assert!(parse("").unwrap_err().contains("private = \"folder\""));
        assert!(parse("[database]\nprivate = \"d\"\n").unwrap_err().contains("[policy] needs file"));
        assert!(
            parse(&format!("{MINIMAL_CONFIG}[runner]\nlease = \"10ms\"\n"))
                .unwrap_err()
                .contains("at least 1 s")
        );
    }
}
