//! `petrel cluster add` gives Petrel an account of its own in another cluster, and registers that
//! cluster. `petrel cluster remove` undoes both.

pub(super) mod monitoring;
mod registry;

use super::configured::ConfigArgs;
use actions::account;
use actions::rights::{MissingRights, NeededRights};
use anstream::println;
use anyhow::{Context, Result, anyhow, ensure};
use app::settings::is_name;
use clap::{Args, Subcommand};
use cluster::monitoring::Monitoring;
use cluster::{ClusterConfig, Clusters, MergedKubeconfig, kubeconfig_list_from};
use monitoring::{alertmanager_table, found_at, prometheus_table};
use registry::{ClusterFiles, ConfigFolder, HelmRelease, RegistrationStore};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use tempfile::NamedTempFile;

pub(super) const DEFAULT_KUBECONFIG: &str = "~/.kube/config";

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
    location: ConfigLocation,
}

#[derive(Args)]
pub struct Remove {
    /// The name of the cluster
    name: String,
    /// The cluster's context in your kubeconfig; also removes all rights of Petrel's account there
    #[arg(long)]
    context: Option<String>,
    #[command(flatten)]
    location: ConfigLocation,
}

/// The location of Petrel's configuration.
#[derive(Args)]
struct ConfigLocation {
    /// Your kubeconfig file, or several files
    #[arg(long, env = "KUBECONFIG", default_value = DEFAULT_KUBECONFIG)]
    kubeconfig: OsString,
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
        let (name, location) = (&self.name, &self.location);
        ensure!(is_name(name), "a cluster's name must have 1 to 40 lower-case letters, digits and dashes");
        let registry = location.registry()?;
        registry.ensure_free(name).await?;
        let entry_file = ClusterFiles::of(name).entry;
        let registered = registry.read(&entry_file).await?;
        let failed = || format!("cannot update {entry_file}");
        let mut entry: toml::Table = registered.parse().with_context(failed)?;
        let settings = self.settings(&entry).with_context(failed)?;
        let impersonates = is_on(&settings, "impersonate");
        let people = match impersonates {
            true => registry.policy().await?.kubernetes_users(),
            false => Vec::new(),
        };
        let admin = location.connection(name, &self.context)?;
        let roles = account::Roles { is_read_only: self.read_only, replaces: self.replace_roles, people };
        let account::Account { credentials, is_new, has_kept_roles, is_read_only, deleted_bindings } =
            account::create(&admin, roles, capacity::BUILT_IN)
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
        let mut needed = NeededRights::by_all(capacity::BUILT_IN);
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
        let lacks_prometheus = !settings.contains_key("prometheus");
        let lacks_alerts = !entry.contains_key("intake") && !registry.receives_alerts_of(name).await?;
        // An account with fewer rights than the defaults gets no new one.
        let may_forward = !has_kept_roles && !is_read_only;
        let found = connect_monitoring(&admin, lacks_prometheus, lacks_alerts, may_forward).await;
        let found = found.unwrap_or_else(|error| {
            println!("warning: cannot connect the Prometheus and the Alertmanager of {name}: {error}");
            String::new()
        });

        if !registered.is_empty() {
            let shown = ["watch", "impersonate", "labels"].map(|key| format!("{key} = {}", settings[key]));
            println!("kept the settings that you left out; {name} has {}", shown.join(", "));
        }
        entry.insert("cluster".into(), vec![settings].into());
        let entry = format!("# Written by `petrel cluster add`.\n{}{found}", toml::to_string(&entry)?);
        registry.register(name, &credentials, &entry).await?;
        if location.helm.is_some()
            && ["//127.0.0.1", "//localhost", "//[::1]"].iter().any(|own| credentials.contains(own))
        {
            println!(
                "warning: the address of {name} in your kubeconfig is valid only on this machine, so Petrel cannot reach it; \
                 use a kubeconfig with another address"
            );
        }
        // Check after saving. Otherwise nobody could add the first of two missing clusters.
        registry.check().await?;
        report_rights(name, &credentials, &needed).await
    }

    /// Returns the cluster's `[[cluster]]` table. `registered` is its existing file, or
    /// empty. Flags only add to that file, so that replacing a token never ends impersonation.
    fn settings(&self, registered: &toml::Table) -> Result<toml::Table> {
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
        let credentials = ClusterFiles::of(&self.name).credentials;
        settings.insert("name".into(), self.name.as_str().into());
        settings.insert("kubeconfig".into(), credentials.into());
        settings.insert("labels".into(), toml::Value::Table(labels));
        Ok(settings)
    }
}

/// Returns the tables for the lacking programs that the cluster has, and lets the account reach them.
async fn connect_monitoring(
    admin: &ClusterConfig,
    lacks_prometheus: bool,
    lacks_alerts: bool,
    may_forward: bool,
) -> Result<String> {
    let cluster = Clusters::new(vec![admin.clone()]).get(&admin.name)?;
    let Monitoring { prometheus, alertmanager } = Monitoring::find(&cluster).await?;
    let programs = [
        ("Prometheus", prometheus_table(prometheus.as_ref()), prometheus.filter(|_| lacks_prometheus)),
        (
            "Alertmanager",
            alertmanager_table(&admin.name, alertmanager.as_ref()),
            alertmanager.filter(|_| lacks_alerts),
        ),
    ];
    let mut tables = String::new();
    for (what, table, found) in programs {
        let Some(found) = found else { continue };
        let (url, namespace) = (found_at(&found), &found.address.namespace);
        if may_forward {
            account::allow_port_forward(&cluster, namespace).await?;
            println!("found {what} at {url}; the account may forward ports in the namespace {namespace}");
            tables.extend(["\n", &table]);
        } else {
            println!(
                "found {what} at {url}, but gave the account no right to reach it; see docs/capacity/METRICS.md"
            );
        }
    }
    Ok(tables)
}

fn is_on(settings: &toml::Table, key: &str) -> bool {
    settings.get(key).and_then(toml::Value::as_bool) == Some(true)
}

impl Remove {
    async fn run(self) -> Result<()> {
        let (name, location) = (&self.name, &self.location);
        let admin = self.context.as_ref().map(|context| location.connection(name, context)).transpose()?;
        let registry = location.registry()?;
        registry.ensure_unused(name).await?;
        ensure!(
            registry.forget(name).await?,
            "cluster {name} was not added with `petrel cluster add`, so nothing was changed. \
             To remove the cluster, delete its [[cluster]] from petrel.toml, \
             or its entry in the chart value `clusters`. \
             To delete Petrel's token and roles in that cluster, run:\n  \
             kubectl --context {context} -n petrel delete --ignore-not-found secret petrel-token\n  \
             kubectl --context {context} delete --ignore-not-found clusterrolebinding,clusterrole \
             petrel-read petrel-change petrel-impersonate petrel-port-forward",
            context = self.context.as_deref().unwrap_or("CONTEXT")
        );
        // An unrelated error in the configuration must not keep the account's token valid.
        let checked = registry.check().await;
        if checked.is_ok() {
            println!("Petrel no longer uses {name}");
        }
        println!(
            "warning: Petrel can no longer undo running changes, temporary changes and drills in {name}; \
             if there are any, undo them by hand"
        );
        if let (Some(admin), Some(context)) = (admin, &self.context) {
            let failed = || format!("cannot disable the account with context {context}");
            if let Some(other) = registry.user_of(&admin).await.with_context(failed)? {
                println!(
                    "kept the account petrel/petrel with its roles and its token, because {other} uses it"
                );
                return checked;
            }
            account::disable(&admin).await.with_context(failed)?;
            println!("deleted the roles and the token of the account petrel/petrel with context {context}");
        }
        checked
    }
}

impl ConfigLocation {
    /// Returns the settings to connect to a context of the user's kubeconfig.
    fn connection(&self, name: &str, context: &str) -> Result<ClusterConfig> {
        connection(name, &self.kubeconfig, Some(context))
    }

    fn registry(&self) -> Result<RegistrationStore> {
        Ok(match &self.helm {
            None => RegistrationStore::Folder(ConfigFolder { config: self.configured.config.clone() }),
            Some(context) => RegistrationStore::Helm(Box::new(HelmRelease {
                cluster: self.connection("petrel", context)?,
                namespace: self.namespace.clone(),
                release: self.release.clone(),
            })),
        })
    }
}

/// Returns the settings for a context of these kubeconfig files, by default the current one.
pub(super) fn connection(name: &str, files: &OsStr, context: Option<&str>) -> Result<ClusterConfig> {
    // Like kubectl, treat an empty variable as a missing one.
    let files = Path::new(if files.is_empty() { OsStr::new(DEFAULT_KUBECONFIG) } else { files });
    let files = match (files.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => files.to_path_buf(),
    };
    let files = kubeconfig_list_from(&files, &std::env::current_dir()?);
    let merged = MergedKubeconfig::read(&files).map_err(anyhow::Error::msg)?;
    let context = merged.context_name(context).map_err(|why| anyhow!("{why}; choose one with --context"))?;
    cluster_config(name, &files, Some(context))
}

fn cluster_config(name: &str, kubeconfig: &Path, context: Option<&str>) -> Result<ClusterConfig> {
    let config = json!({"name": name, "kubeconfig": kubeconfig, "context": context});
    serde_json::from_value(config).context("the cluster's name, kubeconfig or context is not valid")
}

/// Signs in with the new credentials and prints the commands that lack Kubernetes rights.
async fn report_rights(name: &str, credentials: &str, needed: &NeededRights) -> Result<()> {
    // Only the owner can read the temporary file, and dropping `file` deletes it.
    let mut file = NamedTempFile::new().context("cannot create a temporary file")?;
    file.write_all(credentials.as_bytes()).context("cannot write a temporary file")?;
    let cluster = Clusters::new(vec![cluster_config(name, file.path(), None)?]).get(name)?;
    let missing = needed.missing(&cluster).await;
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

    #[tokio::test]
    async fn removing_a_cluster_that_was_added_by_hand_says_how_to_delete_its_token() {
        let folder = tempfile::tempdir().unwrap();
        let location = ConfigLocation {
            kubeconfig: OsString::new(),
            helm: None,
            namespace: "petrel".into(),
            release: "petrel".into(),
            configured: ConfigArgs { config: folder.path().join("petrel.toml") },
        };
        let why = Remove { name: "us".into(), context: None, location }.run().await.unwrap_err().to_string();
        assert!(why.contains("-n petrel delete --ignore-not-found secret petrel-token\n"), "{why}");
    }

    #[tokio::test]
    async fn a_cluster_that_the_configuration_names_is_not_removed() {
        let folder = tempfile::tempdir().unwrap();
        let (config, entry) = (folder.path().join("petrel.toml"), folder.path().join("us.cluster.toml"));
        std::fs::write(&config, "[[intake]]\nclusters = ['us']").unwrap();
        std::fs::write(&entry, "[[cluster]]\nname = 'us'").unwrap();
        let location = ConfigLocation {
            kubeconfig: OsString::new(),
            helm: None,
            namespace: "petrel".into(),
            release: "petrel".into(),
            configured: ConfigArgs { config },
        };
        let why = Remove { name: "us".into(), context: None, location }.run().await.unwrap_err().to_string();
        assert!(why.contains("still names us in [[intake]] clusters") && entry.exists(), "{why}");
    }

    #[test]
    fn adding_a_cluster_again_keeps_the_settings_that_are_not_given() {
        let settings = |flags: &str| {
            let registered = "[[cluster]]\nimpersonate = true\ntimeout_s = 30\n\
                              context = 'old'\nserver = 'https://old'\ntoken_file = 'old'\nca_file = 'old'\n\
                              labels = {production = 'false', region = 'eu'}";
            let line = format!("add prod --context prod {flags}");
            let matches = AddArgs::augment_args(clap::Command::new("add")).get_matches_from(line.split(' '));
            <AddArgs as clap::FromArgMatches>::from_arg_matches(&matches)
                .unwrap()
                .settings(&registered.parse().unwrap())
        };
        let expected = json!({
            "name": "prod", "kubeconfig": "prod.kubeconfig", "watch": true, "impersonate": true,
            "timeout_s": 30, "labels": {"production": "false", "region": "us"},
        });
        assert_eq!(json!(settings("--watch --label region=us").unwrap()), expected);
        assert!(settings("--read-only").unwrap_err().to_string().contains("cannot be read-only"));
    }
}
