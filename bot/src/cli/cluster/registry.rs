//! Stores the clusters that `petrel cluster add` has registered.

use crate::config::{CLUSTER_FILE, check_clusters, cluster_references};
use actions::account;
use actions::policy::{Policy, PolicyHandle};
use anstream::println;
use anyhow::{Context, Result, ensure};
use cluster::ClusterConfig;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::NamedTempFile;

/// The names of the two files of a registered cluster.
pub(crate) struct ClusterFiles {
    pub credentials: String,
    /// The file with the table `[[cluster]]`.
    pub entry: String,
}

impl ClusterFiles {
    pub fn of(name: &str) -> ClusterFiles {
        ClusterFiles { credentials: format!("{name}.kubeconfig"), entry: format!("{name}{CLUSTER_FILE}") }
    }
}

/// Where Petrel reads the files of registered clusters.
pub(crate) enum RegistrationStore {
    Folder(ConfigFolder),
    Helm(Box<HelmRelease>),
}

impl RegistrationStore {
    /// Fails if a new cluster cannot have this name. Adding the same cluster again is allowed.
    pub async fn ensure_free(&self, name: &str) -> Result<()> {
        match self {
            RegistrationStore::Folder(folder) => folder.ensure_free(name),
            RegistrationStore::Helm(helm) => helm.ensure_free(name).await,
        }
    }

    /// Fails if `petrel.toml` needs the registration of this cluster.
    pub async fn ensure_unused(&self, name: &str) -> Result<()> {
        let config = self.config_text().await?;
        let references = cluster_references(&config).into_iter().filter(|(_, cluster)| cluster == name);
        let mut settings: Vec<String> = references.map(|(setting, _)| setting).collect();
        settings.dedup();
        ensure!(
            settings.is_empty() || has_cluster(&config, name),
            "petrel.toml still names {name} in {}, so nothing was changed. \
             Remove the name there (with Helm: from the chart values), then repeat this command. \
             To end Petrel's access at once, run this in that cluster:\n  \
             kubectl -n petrel delete secret petrel-token",
            settings.join(", ")
        );
        Ok(())
    }

    /// Whether an intake in `petrel.toml` gets alerts of this cluster from Alertmanager.
    pub async fn receives_alerts_of(&self, name: &str) -> Result<bool> {
        let config: toml::Table = self.config_text().await?.parse().unwrap_or_default();
        let mut intakes = config.get("intake").and_then(toml::Value::as_array).into_iter().flatten();
        Ok(intakes.any(|intake| {
            let clusters = intake.get("clusters").and_then(toml::Value::as_array);
            intake.get("kind").and_then(toml::Value::as_str) == Some("alertmanager")
                && clusters.is_some_and(|clusters| clusters.contains(&name.into()))
        }))
    }

    /// Fails if Petrel would refuse the stored clusters. Needs none of Petrel's secrets.
    pub async fn check(&self) -> Result<()> {
        let mut added = Vec::new();
        for file in self.file_names().await? {
            if file.ends_with(CLUSTER_FILE) {
                let text = self.read(&file).await?;
                added.push((file, text));
            }
        }
        let config = self.config_text().await?;
        check_clusters(&config, &added).context(
            "the change is saved, but Petrel keeps its old clusters and cannot restart \
             until you correct this error",
        )
    }

    /// Returns `petrel.toml`, or an empty text if it does not exist.
    async fn config_text(&self) -> Result<String> {
        match self {
            RegistrationStore::Folder(folder) => read_or_empty(&folder.config),
            RegistrationStore::Helm(helm) => helm.config_file("petrel.toml").await,
        }
    }

    async fn file_names(&self) -> Result<Vec<String>> {
        Ok(match self {
            RegistrationStore::Folder(folder) => folder.file_names()?,
            RegistrationStore::Helm(helm) => {
                account::secret_keys(&helm.cluster, &helm.namespace, &helm.secret()).await?
            }
        })
    }

    pub async fn policy(&self) -> Result<Arc<Policy>> {
        Ok(match self {
            RegistrationStore::Folder(folder) => {
                let (file, catalogue) = crate::config::policy_file(&folder.config)?;
                PolicyHandle::load(&file, &catalogue)?.current()
            }
            RegistrationStore::Helm(helm) => {
                Arc::new(without_rules(&helm.config_file("policy.toml").await?)?)
            }
        })
    }

    /// Returns a file that `register` has written, or an empty text if it does not exist.
    pub async fn read(&self, file: &str) -> Result<String> {
        match self {
            RegistrationStore::Folder(folder) => folder.read(file),
            RegistrationStore::Helm(helm) => {
                Ok(account::secret_text(&helm.cluster, &helm.namespace, &helm.secret(), file).await?)
            }
        }
    }

    /// Returns a registered name that signs in with the token of Petrel's account in this cluster.
    pub async fn user_of(&self, admin: &ClusterConfig) -> Result<Option<String>> {
        let token = account::token(admin).await?;
        let files = self.file_names().await?;
        for name in files.iter().filter_map(|file| file.strip_suffix(CLUSTER_FILE)) {
            if !token.is_empty() && self.read(&ClusterFiles::of(name).credentials).await?.contains(&token) {
                return Ok(Some(name.into()));
            }
        }
        Ok(None)
    }

    /// Stores a cluster's credentials and configuration entry, and prints their locations.
    pub async fn register(&self, name: &str, credentials: &str, entry: &str) -> Result<()> {
        match self {
            RegistrationStore::Folder(folder) => folder.register(name, credentials, entry),
            RegistrationStore::Helm(helm) => helm.register(name, credentials, entry).await,
        }
    }

    /// Removes the registration of a cluster. Returns false if the cluster is not registered.
    pub async fn forget(&self, name: &str) -> Result<bool> {
        match self {
            RegistrationStore::Folder(folder) => folder.forget(name),
            RegistrationStore::Helm(helm) => helm.forget(name).await,
        }
    }
}

/// The folder that contains `petrel.toml`.
pub(crate) struct ConfigFolder {
    /// The path of `petrel.toml`.
    pub config: PathBuf,
}

impl ConfigFolder {
    fn path(&self, file: &str) -> PathBuf {
        self.config.parent().unwrap_or(Path::new("")).join(file)
    }

    /// Fails if `petrel.toml` uses the name, or if `petrel cluster add` would overwrite credentials
    /// that it did not write.
    fn ensure_free(&self, name: &str) -> Result<()> {
        let text = text::file::read(&self.config).unwrap_or_default();
        ensure!(
            !has_cluster(&text, name),
            "{} already has a cluster {name}; use another name",
            self.config.display()
        );
        let files = ClusterFiles::of(name);
        let credentials = self.path(&files.credentials);
        ensure!(
            self.path(&files.entry).exists() || !credentials.exists(),
            "{} exists and would be overwritten; rename it, or use another name",
            credentials.display()
        );
        Ok(())
    }

    fn file_names(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(self.path("."))?.flatten();
        Ok(entries.filter_map(|entry| entry.file_name().into_string().ok()).collect())
    }

    fn read(&self, file: &str) -> Result<String> {
        read_or_empty(&self.path(file))
    }

    /// Replaces a file atomically. Only the owner can read it, because it may contain credentials.
    fn write(&self, file: &str, text: &str) -> Result<()> {
        let file = self.path(file);
        let save = || -> io::Result<()> {
            let mut temporary = NamedTempFile::new_in(self.path("."))?;
            temporary.write_all(text.as_bytes())?;
            temporary.persist(&file)?;
            Ok(())
        };
        save().with_context(|| format!("cannot write {}", file.display()))
    }

    fn register(&self, name: &str, credentials: &str, entry: &str) -> Result<()> {
        let files = ClusterFiles::of(name);
        // Write the credentials first, because Petrel reads the entry as soon as the file exists.
        self.write(&files.credentials, credentials)?;
        self.write(&files.entry, entry)?;
        println!(
            "registered {name} in {}; Petrel reads it within seconds",
            self.path(&files.entry).display()
        );
        Ok(())
    }

    fn forget(&self, name: &str) -> Result<bool> {
        let files = ClusterFiles::of(name);
        let entry = self.path(&files.entry);
        if !entry.exists() {
            return Ok(false);
        }
        // Delete the entry first, because an entry without credentials makes the configuration
        // invalid.
        for file in [entry, self.path(&files.credentials)] {
            fs::remove_file(&file).with_context(|| format!("cannot delete {}", file.display()))?;
        }
        Ok(true)
    }
}

fn read_or_empty(file: &Path) -> Result<String> {
    match text::file::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        text => text.with_context(|| format!("cannot read {}", file.display())),
    }
}

/// A Helm release of Petrel. It reads the files of registered clusters from a Secret.
pub(crate) struct HelmRelease {
    /// The cluster where Helm has installed Petrel.
    pub cluster: ClusterConfig,
    pub namespace: String,
    pub release: String,
}

impl HelmRelease {
    fn secret(&self) -> String {
        format!("{}-clusters", chart_name(&self.release))
    }

    /// Returns a configuration file of the release, or an empty text if it does not exist.
    async fn config_file(&self, file: &str) -> Result<String> {
        Ok(account::config_map_text(&self.cluster, &self.namespace, &chart_name(&self.release), file).await?)
    }

    /// Fails if `petrel.toml` uses the name, or if the release does not exist.
    async fn ensure_free(&self, name: &str) -> Result<()> {
        let config = self.config_file("petrel.toml").await?;
        ensure!(
            !config.is_empty(),
            "the namespace {} has no Helm release {} of Petrel; check --helm, --namespace and --release",
            self.namespace,
            self.release
        );
        ensure!(!has_cluster(&config, name), "this release already has a cluster {name}; use another name");
        Ok(())
    }

    async fn register(&self, name: &str, credentials: &str, entry: &str) -> Result<()> {
        let files = ClusterFiles::of(name);
        let texts = [(files.credentials, credentials.to_string()), (files.entry, entry.to_string())];
        let (namespace, secret) = (&self.namespace, self.secret());
        account::add_to_secret(&self.cluster, namespace, &secret, &texts.into_iter().collect()).await?;
        println!("registered {name} in the Secret {namespace}/{secret}; Petrel reads it within two minutes");
        Ok(())
    }

    async fn forget(&self, name: &str) -> Result<bool> {
        let ClusterFiles { credentials, entry } = ClusterFiles::of(name);
        Ok(account::remove_from_secret(&self.cluster, &self.namespace, &self.secret(), &[credentials, entry])
            .await?)
    }
}

/// Returns the name that the Helm chart gives its objects, like `petrel.name` in
/// `deploy/chart/templates/_helpers.tpl`.
fn chart_name(release: &str) -> String {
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

/// Parses a policy file without its rules, which can name runbooks that only the server has.
fn without_rules(policy: &str) -> Result<Policy> {
    let mut file: toml::Table = policy.parse()?;
    file.retain(|key, _| !matches!(key, "rule" | "freeze" | "cap"));
    Ok(Policy::parse("policy.toml", &file.to_string(), &actions::policy::CommandNames::default())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_exists_and_its_credentials_are_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let registry = ConfigFolder { config: folder.path().join("petrel.toml") };
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let why = |name: &str| registry.ensure_free(name).unwrap_err().to_string();
        assert!(registry.ensure_free("eu").is_ok());
        write("petrel.toml", "[[cluster]]\nname = \"eu\"\n");
        write("us.kubeconfig", "of an administrator");
        assert!(why("eu").contains("already has a cluster eu"));
        assert!(why("us").contains("us.kubeconfig exists"));
        write("us.cluster.toml", "");
        assert!(registry.ensure_free("us").is_ok(), "it was added by this command");
    }

    #[test]
    fn the_policy_of_a_release_may_name_runbooks_that_only_the_server_has() {
        let policy = r#"
            person = [{ name = "ann", identities = ["console:ann"], groups = ["sre"] }]
            rule = [{ name = "ours", action = ["own-runbook"], decide = "allow" }]
        "#;
        assert!(Policy::parse("policy.toml", policy, &actions::policy::CommandNames::default()).is_err());
        without_rules(policy).unwrap();
    }

    #[test]
    fn a_cluster_is_registered_where_the_chart_of_any_release_looks() {
        assert_eq!(chart_name("petrel"), "petrel");
        assert_eq!(chart_name("my-petrel"), "my-petrel");
        assert_eq!(chart_name("ops"), "ops-petrel");
    }
}
