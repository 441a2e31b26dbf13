//! `petrel init` writes a folder from which `petrel serve` runs for one cluster. It only reads there.

use super::cluster::monitoring::{alertmanager_table, found_at, prometheus_table};
use super::cluster::{DEFAULT_KUBECONFIG, connection};
use anstream::println;
use anyhow::{Context, Result, ensure};
use app::settings::is_name;
use cluster::monitoring::Monitoring;
use cluster::{ClusterConfig, Clusters};
use ledger::private::PrivatePostgres;
use model::Keys;
use serde_json::json;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

const POLICY: &str = include_str!("../../../deploy/example/policy.toml");
/// The people in [`POLICY`].
const PEOPLE: [&str; 2] = ["ann", "bob"];

#[derive(clap::Args)]
pub struct InitArgs {
    /// The new folder
    #[arg(default_value = "petrel-home")]
    folder: PathBuf,
    /// The cluster's context in your kubeconfig [default: the current one]
    #[arg(long)]
    context: Option<String>,
    /// The cluster's name in Petrel
    #[arg(long, default_value = "main")]
    name: String,
    /// Your kubeconfig file, or several files
    #[arg(long, env = "KUBECONFIG", default_value = DEFAULT_KUBECONFIG)]
    kubeconfig: OsString,
}

impl InitArgs {
    pub async fn run(self) -> Result<()> {
        let (name, folder) = (&self.name, self.folder.display());
        ensure!(is_name(name), "a cluster's name must have 1 to 40 lower-case letters, digits and dashes");
        let is_used = fs::read_dir(&self.folder).is_ok_and(|mut files| files.next().is_some());
        ensure!(!is_used, "{folder} is not empty; name a new folder");
        PrivatePostgres::check_installed().await?;
        let connection = connection(name, &self.kubeconfig, self.context.as_deref())?;
        let context = connection.context.clone().unwrap_or_default();
        let cluster = Clusters::new(vec![connection.clone()]).get(name)?;
        let found = Monitoring::find(&cluster).await;
        let found = found.with_context(|| format!("cannot list the Services with context {context}"))?;
        self.write(&config(&connection, &found)?).with_context(|| format!("cannot write {folder}"))?;

        println!("wrote {folder} for the context {context}, where Petrel has your own rights");
        for (what, service) in [("Prometheus", &found.prometheus), ("Alertmanager", &found.alertmanager)] {
            match service {
                Some(service) => println!("found {what} at {}", found_at(service)),
                None => println!("found no {what}; petrel.toml shows where to add one"),
            }
        }
        println!(
            "\nStart Petrel:\n  cd {folder} && petrel serve\n\n\
             Open http://127.0.0.1:8420, and sign in with the token in ann.token or bob.token.\n\
             Or use another terminal in that folder:\n  export PETREL_TOKEN=$(cat ann.token)\n  petrel ask incidents\n\n\
             Petrel proposes fixes, and changes nothing until one of them approves."
        );
        Ok(())
    }

    fn write(&self, config: &str) -> std::io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.folder.join("rules"))?;
        let write = |name: &str, text: &str| {
            let mut file =
                File::options().write(true).create_new(true).mode(0o600).open(self.folder.join(name))?;
            file.write_all(text.as_bytes())
        };
        for person in PEOPLE {
            write(&format!("{person}.token"), &Keys::generate())?;
        }
        write("petrel.key", &Keys::generate())?;
        write("policy.toml", POLICY)?;
        write("petrel.toml", config)
    }
}

/// Returns the text of `petrel.toml`.
fn config(cluster: &ClusterConfig, found: &Monitoring) -> Result<String> {
    let kubeconfig = cluster.kubeconfig.as_deref().context("no kubeconfig")?;
    let kubeconfig = kubeconfig.to_str().context("the path of the kubeconfig is not UTF-8")?;
    // The strings of JSON are also valid in TOML.
    let (name, kubeconfig, context) = (json!(cluster.name), json!(kubeconfig), json!(cluster.context));
    let prometheus = prometheus_table(found.prometheus.as_ref());
    let intake = alertmanager_table(&cluster.name, found.alertmanager.as_ref());
    let person = |person: &str| {
        let token = format!("token_file = \"{person}.token\"");
        format!(
            "[[console.person]]\nperson = \"{person}\"\n{token}\n\n[[api.token]]\nname = \"{person}\"\n{token}\n"
        )
    };
    let people = PEOPLE.map(person).join("\n");
    Ok(format!(
        r#"# Written by `petrel init`. Paths are relative to this file, and `petrel check` tests it.

[database]
private = "data"                  # Petrel starts its own PostgreSQL in this folder
key_file = "petrel.key"

[policy]
file = "policy.toml"

[heal]
rules = "rules"                   # your own *.heal files; they come before the shipped rules

[audit]
checkpoint_dir = "checkpoints"
signing_key_file = "audit.key"

[[cluster]]
name = {name}
kubeconfig = {kubeconfig}
context = {context}
labels = {{ production = "true" }}
watch = true                      # find crash loops and other problems without alerts

{prometheus}
{intake}
[[room]]
id = "console:ops"
cluster = {name}
notices = ["approvals", "incidents", "inspections", "break-glass", "unknown"]

{people}"#
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_without_monitoring_gets_a_valid_configuration() {
        let folder = tempfile::tempdir().unwrap();
        let (name, context) = ("main".to_string(), "arn:aws:eks/\"odd\"");
        let cluster = json!({"name": name, "kubeconfig": "kubeconfig", "context": context});
        let text = config(&serde_json::from_value(cluster).unwrap(), &Monitoring::default()).unwrap();
        let init =
            InitArgs { folder: folder.path().into(), context: None, name, kubeconfig: OsString::new() };
        init.write(&text).unwrap();
        let config = crate::config::load(&folder.path().join("petrel.toml")).unwrap();
        assert_eq!(config.clusters[0].context.as_deref(), Some(context));
        assert!(config.clusters[0].prometheus.is_none() && config.intakes.is_empty());
        assert!(init.write(&text).is_err(), "it must never replace a key");
    }
}
