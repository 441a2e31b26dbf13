//! `petrel cluster add` gives Petrel an account of its own in another cluster, and registers that
//! cluster. `petrel cluster remove` undoes both.

use super::configured::ConfigArgs;
use crate::config::{CLUSTER_FILE, Config, is_name};
use actions::account;
use actions::cluster::{ClusterConfig, Clusters};
use actions::policy::{Policy, PolicyHandle};
use actions::rights::{MissingRights, NeededRights};
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Create an account for Petrel in another cluster, and register the cluster; no restart is
    /// needed. A registered cluster keeps the settings that you leave out
    Add(AddArgs),
    /// Remove a cluster that `petrel cluster add` has registered
    Remove(Remove),
}

#[derive(Args)]
pub struct AddArgs {
    /// The name that people type after -c
    name: String,
    /// The cluster's context in your kubeconfig; you need the rights of an administrator there
    #[arg(long)]
    context: String,
    /// Give Petrel only read access
    #[arg(long)]
    read_only: bool,
    /// Replace the roles of an existing account with the defaults, for example after an upgrade;
    /// a read-only account stays read-only
    #[arg(long)]
    replace_roles: bool,
    /// Impersonate people, so that their own Kubernetes rights apply to their queries and requests
    #[arg(long, conflicts_with = "read_only")]
    impersonate: bool,
    /// Watch for crash loops, missing images and other problems; needs no other alert source
    #[arg(long)]
    watch: bool,
    /// A label for policy rules; without production=false the cluster counts as production
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    home: ConfigLocation,
}

#[derive(Args)]
pub struct Remove {
    /// The name of the cluster
    name: String,
    /// The cluster's context in your kubeconfig; also removes all rights of Petrel's account there
    #[arg(long)]
    context: Option<String>,
    #[command(flatten)]
    home: ConfigLocation,
}

/// The location of Petrel's configuration.
#[derive(Args)]
struct ConfigLocation {
    /// Your kubeconfig file, or several files
    #[arg(long, env = "KUBECONFIG", default_value = "~/.kube/config")]
    kubeconfig: PathBuf,
    /// The context of the cluster where Helm has installed Petrel
    #[arg(long, value_name = "CONTEXT")]
    helm: Option<String>,
    /// With --helm, the namespace of Petrel
    #[arg(long, default_value = "petrel", requires = "helm")]
    namespace: String,
    /// With --helm, the name of the release
    #[arg(long, default_value = "petrel", requires = "helm")]
    release: String,
    #[command(flatten)]
    configured: ConfigArgs,
}

fn label(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE, such as production=false")?;
    Ok((name.into(), value.into()))
}

impl ClusterCommand {
    pub async fn run(self) -> Result<ExitCode> {
        match self {
            ClusterCommand::Add(add) => add.run().await?,
            ClusterCommand::Remove(remove) => remove.run().await?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl AddArgs {
    async fn run(self) -> Result<()> {
        let (name, home) = (&self.name, &self.home);
        ensure!(is_name(name), "a cluster's name must have 1 to 40 lower-case letters, digits and dashes");
        home.ensure_free(name).await?;
        let [file, entry_file] = files_of(name);
        let registered = home.read(&entry_file).await?;
        let settings = self.settings(&registered).with_context(|| format!("cannot update {entry_file}"))?;
        let impersonates = is_on(&settings, "impersonate");
        let people = match impersonates {
            true => home.policy().await?.kubernetes_users(),
            false => Vec::new(),
        };
        let admin = home.reachable(name, &self.context)?;
        let roles = account::Roles { is_read_only: self.read_only, replaces: self.replace_roles, people };
        let account::Account { credentials, is_new, has_kept_roles, is_read_only, deleted_bindings } =
            account::create(&admin, roles)
                .await
                .with_context(|| format!("cannot create an account with context {}", self.context))?;
        let verb = if is_new { "created the" } else { "found the existing" };
        println!("{verb} account petrel/petrel with context {}", self.context);
        if has_kept_roles {
            println!("kept its existing roles; --replace-roles replaces them with the defaults");
        }
        for binding in deleted_bindings {
            println!("deleted the ClusterRoleBinding {binding}");
        }
        let mut needed = NeededRights::by_all();
        // An account that impersonates people can make changes with their rights.
        if is_read_only && !impersonates {
            needed = needed.without_changes();
            println!(
                "the account {} read-only, so commands that change something do not work; to grant write access, run:\n  \
                 petrel docs rbac | kubectl --context {} apply -f -",
                if self.read_only { "is" } else { "stays" },
                self.context
            );
        }

        if !registered.is_empty() {
            let shown = ["watch", "impersonate", "labels"].map(|key| format!("{key} = {}", settings[key]));
            println!("kept the settings that you left out; {name} has {}", shown.join(", "));
        }
        let entry = BTreeMap::from([("cluster", vec![settings])]);
        let entry = format!("# Written by `petrel cluster add`.\n{}", toml::to_string(&entry)?);
        // Write the credentials first, because Petrel reads the entry as soon as the file exists.
        home.register(name, &[(file, credentials.clone()), (entry_file, entry)]).await?;
        if home.helm.is_some()
            && ["//127.0.0.1", "//localhost", "//[::1]"].iter().any(|own| credentials.contains(own))
        {
            println!(
                "warning: the address of {name} in your kubeconfig is valid only on this machine, so Petrel cannot reach it; \
                 use a kubeconfig with another address"
            );
        }
        report_rights(name, &credentials, &needed).await
    }

    /// Returns the cluster's `[[cluster]]` table. `registered` is the text of its existing file, or
    /// empty. Flags only add to that file, so that replacing a token never ends impersonation.
    fn settings(&self, registered: &str) -> Result<toml::Table> {
        let registered: toml::Table = registered.parse()?;
        let earlier = registered.get("cluster").and_then(|all| all.as_array()?.first()?.as_table());
        let mut settings = earlier.cloned().unwrap_or_default();
        ensure!(
            !(self.read_only && is_on(&settings, "impersonate")),
            "the cluster impersonates people, so it cannot be read-only; run `petrel cluster remove` first"
        );
        for (key, is_given) in [("watch", self.watch), ("impersonate", self.impersonate)] {
            let value = is_given || is_on(&settings, key);
            settings.insert(key.into(), value.into());
        }
        let mut labels = settings.get("labels").and_then(toml::Value::as_table).cloned().unwrap_or_default();
        labels.entry("production").or_insert_with(|| "true".into());
        for (name, value) in &self.labels {
            labels.insert(name.clone(), value.as_str().into());
        }
        // The new kubeconfig replaces every earlier way to connect.
        for key in ["context", "server", "token_file", "ca_file"] {
            settings.remove(key);
        }
        let [credentials, _] = files_of(&self.name);
        settings.insert("name".into(), self.name.as_str().into());
        settings.insert("kubeconfig".into(), credentials.into());
        settings.insert("labels".into(), toml::Value::Table(labels));
        Ok(settings)
    }
}

fn is_on(settings: &toml::Table, key: &str) -> bool {
    settings.get(key).and_then(toml::Value::as_bool) == Some(true)
}

impl Remove {
    async fn run(self) -> Result<()> {
        let (name, home) = (&self.name, &self.home);
        let admin = self.context.as_ref().map(|context| home.reachable(name, context)).transpose()?;
        ensure!(
            home.forget(name).await?,
            "`petrel cluster add` has not registered a cluster {name} here, so nothing was changed. \
             Remove its [[cluster]] from petrel.toml, or from the chart value `clusters`. \
             To delete Petrel's token and roles in that cluster, run:\n  \
             kubectl --context {context} -n petrel delete --ignore-not-found secret petrel-token\n  \
             kubectl --context {context} delete --ignore-not-found clusterrolebinding,clusterrole \
             petrel-read petrel-change petrel-impersonate",
            context = self.context.as_deref().unwrap_or("CONTEXT")
        );
        println!("Petrel no longer uses {name}");
        println!(
            "warning: Petrel can no longer undo running changes, temporary changes and drills in {name}; \
             if there are any, undo them by hand"
        );
        if let (Some(admin), Some(context)) = (admin, &self.context) {
            let failed = || format!("cannot disable the account with context {context}");
            if let Some(other) = home.user_of(&admin).await.with_context(failed)? {
                println!(
                    "kept the account petrel/petrel with its roles and its token, because {other} uses it"
                );
                return Ok(());
            }
            account::disable(&admin).await.with_context(failed)?;
            println!("deleted the roles and the token of the account petrel/petrel with context {context}");
        }
        Ok(())
    }
}

/// Returns the two files of a cluster beside `petrel.toml`: its credentials, and its `[[cluster]]`
/// entry.
fn files_of(name: &str) -> [String; 2] {
    [format!("{name}.kubeconfig"), format!("{name}{CLUSTER_FILE}")]
}

impl ConfigLocation {
    fn reachable(&self, name: &str, context: &str) -> Result<ClusterConfig> {
        let files = match (self.kubeconfig.strip_prefix("~"), std::env::home_dir()) {
            (Ok(rest), Some(home)) => home.join(rest),
            _ => self.kubeconfig.clone(),
        };
        let file = account::file_with(context, &files).map_err(anyhow::Error::msg)?;
        reachable(name, &file, Some(context))
    }

    /// Returns the cluster where Helm has installed Petrel, or `None` without `--helm`.
    fn cluster(&self) -> Result<Option<ClusterConfig>> {
        self.helm.as_ref().map(|context| self.reachable("petrel", context)).transpose()
    }

    fn folder(&self) -> &Path {
        self.configured.config.parent().unwrap_or(Path::new(""))
    }

    fn secret(&self) -> String {
        format!("{}-clusters", objects_of(&self.release))
    }

    /// Checks the name of a new cluster. Fails if another cluster already uses it, or if the Helm
    /// release does not exist.
    async fn ensure_free(&self, name: &str) -> Result<()> {
        let Some(cluster) = self.cluster()? else {
            return ensure_free(&self.configured.config, self.folder(), name);
        };
        let config =
            account::text(&cluster, &self.namespace, &objects_of(&self.release), "petrel.toml").await?;
        ensure!(
            !config.is_empty(),
            "the namespace {} has no Helm release {} of Petrel; check --helm, --namespace and --release",
            self.namespace,
            self.release
        );
        ensure!(!has_cluster(&config, name), "this release already has a cluster {name}; use another name");
        Ok(())
    }

    async fn policy(&self) -> Result<Arc<Policy>> {
        let Some(cluster) = self.cluster()? else {
            return Ok(PolicyHandle::load(&Config::policy_file(&self.configured.config)?)?.current());
        };
        let text =
            account::text(&cluster, &self.namespace, &objects_of(&self.release), "policy.toml").await?;
        Ok(Arc::new(Policy::parse("policy.toml", &text)?))
    }

    /// Returns a file that `register` has written, or an empty text if it does not exist.
    async fn read(&self, file: &str) -> Result<String> {
        if let Some(cluster) = self.cluster()? {
            return Ok(account::secret_text(&cluster, &self.namespace, &self.secret(), file).await?);
        }
        let file = self.folder().join(file);
        match fs::read_to_string(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            text => text.with_context(|| format!("cannot read {}", file.display())),
        }
    }

    /// Returns a registered name that signs in with the token of Petrel's account in this cluster.
    async fn user_of(&self, admin: &ClusterConfig) -> Result<Option<String>> {
        let token = account::token(admin).await?;
        let files: Vec<String> = match self.cluster()? {
            Some(cluster) => account::secret_keys(&cluster, &self.namespace, &self.secret()).await?,
            None => {
                // Append the dot, because the folder is an empty path for the working directory.
                let entries = fs::read_dir(self.folder().join("."))?.flatten();
                entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
            }
        };
        for name in files.iter().filter_map(|file| file.strip_suffix(CLUSTER_FILE)) {
            let [credentials, _] = files_of(name);
            if !token.is_empty() && self.read(&credentials).await?.contains(&token) {
                return Ok(Some(name.into()));
            }
        }
        Ok(None)
    }

    async fn register(&self, name: &str, files: &[(String, String)]) -> Result<()> {
        let Some(cluster) = self.cluster()? else {
            for (file, text) in files {
                write(&self.folder().join(file), text)?;
            }
            println!(
                "registered {name} in {}; Petrel reads it within seconds",
                self.folder().join(&files[1].0).display()
            );
            return Ok(());
        };
        let (namespace, secret) = (&self.namespace, self.secret());
        account::add_to_secret(&cluster, namespace, &secret, &files.iter().cloned().collect()).await?;
        println!("registered {name} in the Secret {namespace}/{secret}; Petrel reads it within two minutes");
        Ok(())
    }

    /// Removes the registration of a cluster. Returns false if the cluster is not registered.
    async fn forget(&self, name: &str) -> Result<bool> {
        let files = files_of(name);
        if let Some(cluster) = self.cluster()? {
            return Ok(account::forget(&cluster, &self.namespace, &self.secret(), &files).await?);
        }
        let [credentials, entry] = files.map(|file| self.folder().join(file));
        if !entry.exists() {
            return Ok(false);
        }
        // Delete the entry first, because an entry without credentials makes the configuration
        // invalid.
        for file in [entry, credentials] {
            fs::remove_file(&file).with_context(|| format!("cannot delete {}", file.display()))?;
        }
        Ok(true)
    }
}

fn reachable(name: &str, kubeconfig: &Path, context: Option<&str>) -> Result<ClusterConfig> {
    let config = json!({"name": name, "kubeconfig": kubeconfig, "context": context});
    serde_json::from_value(config).context("the cluster's name, kubeconfig or context is not valid")
}

/// Returns the name that the Helm chart gives its objects, like `petrel.name` in
/// `deploy/chart/templates/_helpers.tpl`.
fn objects_of(release: &str) -> String {
    let cut = |longest| {
        let start = release.get(..longest).unwrap_or(release);
        start.strip_suffix('-').unwrap_or(start)
    };
    if release.contains("petrel") { cut(50).into() } else { format!("{}-petrel", cut(43)) }
}

/// Whether `petrel.toml` itself contains a cluster with this name. Petrel does not start if two
/// clusters have the same name.
fn has_cluster(config: &str, name: &str) -> bool {
    let config: toml::Table = config.parse().unwrap_or_default();
    let clusters = config.get("cluster").and_then(toml::Value::as_array);
    clusters
        .into_iter()
        .flatten()
        .any(|cluster| cluster.get("name").and_then(toml::Value::as_str) == Some(name))
}

/// Checks the name of a new cluster. Fails if `petrel.toml` uses it, or if the command would
/// overwrite credentials that it did not write. Adding the same cluster again is allowed.
fn ensure_free(config: &Path, folder: &Path, name: &str) -> Result<()> {
    let text = fs::read_to_string(config).unwrap_or_default();
    ensure!(!has_cluster(&text, name), "{} already has a cluster {name}; use another name", config.display());
    let credentials = folder.join(format!("{name}.kubeconfig"));
    let is_ours = folder.join(format!("{name}{CLUSTER_FILE}")).exists();
    ensure!(
        is_ours || !credentials.exists(),
        "{} exists and would be overwritten; rename it, or use another name",
        credentials.display()
    );
    Ok(())
}

/// Replaces a file atomically. Only the owner can read it, because it may contain credentials.
fn write(file: &Path, text: &str) -> Result<()> {
    let aside = file.with_extension("new");
    let save = || {
        let _ = fs::remove_file(&aside);
        fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&aside)?
            .write_all(text.as_bytes())?;
        fs::rename(&aside, file)
    };
    save().with_context(|| format!("cannot write {}", file.display()))
}

/// Signs in with the new credentials and prints the commands that lack Kubernetes rights.
async fn report_rights(name: &str, credentials: &str, needed: &NeededRights) -> Result<()> {
    let folder = std::env::temp_dir().join(format!("petrel-{}", uuid::Uuid::new_v4().simple()));
    let file = folder.with_extension("kubeconfig");
    write(&file, credentials)?;
    let cluster = Clusters::new(vec![reachable(name, &file, None)?]).get(name)?;
    let missing = needed.missing(&cluster).await;
    let _ = fs::remove_file(&file);
    for MissingRights { commands, rights } in missing.context("cannot sign in with the new account")? {
        println!(
            "the new account may not {}, so these commands do not work: {}",
            rights.join(", "),
            commands.join(", ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_exists_and_its_credentials_are_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("petrel.toml");
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let why = |name: &str| ensure_free(&config, folder.path(), name).unwrap_err().to_string();
        assert!(ensure_free(&config, folder.path(), "eu").is_ok());
        write("petrel.toml", "[[cluster]]\nname = \"eu\"\n");
        write("us.kubeconfig", "of an administrator");
        assert!(why("eu").contains("already has a cluster eu"));
        assert!(why("us").contains("us.kubeconfig exists"));
        write("us.cluster.toml", "");
        assert!(ensure_free(&config, folder.path(), "us").is_ok(), "it was added by this command");
    }

    #[tokio::test]
    async fn removing_a_cluster_that_was_added_by_hand_says_how_to_delete_its_token() {
        let folder = tempfile::tempdir().unwrap();
        let home = ConfigLocation {
            kubeconfig: PathBuf::new(),
            helm: None,
            namespace: "petrel".into(),
            release: "petrel".into(),
            configured: ConfigArgs { config: folder.path().join("petrel.toml") },
        };
        let why = Remove { name: "us".into(), context: None, home }.run().await.unwrap_err().to_string();
        assert!(why.contains("-n petrel delete --ignore-not-found secret petrel-token\n"), "{why}");
    }

    #[test]
    fn adding_a_cluster_again_keeps_the_settings_that_are_not_given() {
        let settings = |flags: &str| {
            let registered = "[[cluster]]\nimpersonate = true\ntimeout_s = 30\n\
                              context = 'old'\nserver = 'https://old'\ntoken_file = 'old'\nca_file = 'old'\n\
                              labels = {production = 'false', region = 'eu'}";
            let line = format!("add prod --context prod {flags}");
            let matches = AddArgs::augment_args(clap::Command::new("add")).get_matches_from(line.split(' '));
            <AddArgs as clap::FromArgMatches>::from_arg_matches(&matches).unwrap().settings(registered)
        };
        let expected = json!({
            "name": "prod", "kubeconfig": "prod.kubeconfig", "watch": true, "impersonate": true,
            "timeout_s": 30, "labels": {"production": "false", "region": "us"},
        });
        assert_eq!(json!(settings("--watch --label region=us").unwrap()), expected);
        assert!(settings("--read-only").unwrap_err().to_string().contains("cannot be read-only"));
    }

    #[test]
    fn a_cluster_is_registered_where_the_chart_of_any_release_looks() {
        assert_eq!(objects_of("petrel"), "petrel");
        assert_eq!(objects_of("my-petrel"), "my-petrel");
        assert_eq!(objects_of("ops"), "ops-petrel");
    }
}
