//! Writes the files that a replica reads at its start.

use super::people::{PEOPLE, POLICY, token};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// The parts of `petrel.toml` that differ between environments.
pub struct ReplicaConfig {
    pub file: PathBuf,
    pub database_url: String,
    pub kubeconfig: PathBuf,
    /// With short leases, a replica quickly takes over the work of a killed one.
    pub has_short_leases: bool,
    /// Gives the look for a cause more time, because one that fails on a busy machine would make a
    /// fix wait for approval. Benchmarks keep the default.
    pub has_long_looks: bool,
    /// Connections of each replica to the database.
    pub connections: u32,
    pub extra_sections: String,
    pub chat_sections: String,
}

impl ReplicaConfig {
    /// Writes `petrel.toml`, and beside it the policy, the ledger's key and people's tokens.
    pub fn write(&self, concurrency: usize) -> Result<()> {
        let folder = self.file.parent().context("petrel.toml has no folder")?;
        fs::write(folder.join("policy.toml"), POLICY)?;
        fs::write(folder.join("petrel.key"), model::examples::TEST_KEY)?;
        let mut people = String::new();
        for name in PEOPLE {
            people += &person_sections(folder, name)?;
        }
        Ok(fs::write(&self.file, self.text(concurrency, &people))?)
    }

    fn text(&self, concurrency: usize, people: &str) -> String {
        let ReplicaConfig { database_url, connections, extra_sections, chat_sections, .. } = self;
        let extra_sections = with_heal_settings(extra_sections, self.has_long_looks);
        let kubeconfig = self.kubeconfig.display();
        let lease = if self.has_short_leases { r#"lease = "2s""# } else { "" };
        // A real control plane answers slowly while other tests use the CPU.
        let timeout = std::env::var_os("PETREL_TEST_KUBECONFIG").map_or("", |_| "timeout_s = 30");
        format!(
            r#"
[server]
listen = "127.0.0.1:0"

[database]
url = "{database_url}"
key_file = "petrel.key"
connections = {connections}

[policy]
file = "policy.toml"

[[cluster]]
name = "test"
kubeconfig = "{kubeconfig}"
labels = {{ production = "true" }}
{timeout}

# This cluster does not exist. It must not slow down the others.
[[cluster]]
name = "dead"
server = "http://127.0.0.1:9"
timeout_s = 2

[[room]]
id = "console:ops"
cluster = "test"

[runner]
concurrency = {concurrency}
stable_for = "0s"
{lease}

{people}
{extra_sections}
{chat_sections}
"#
        )
    }
}

/// Switches the shipped healing rules off, unless the sections say `pack = true`. Their proposals
/// would add requests to every test that breaks a workload.
fn with_heal_settings(sections: &str, has_long_looks: bool) -> String {
    let timeout = if has_long_looks { "cause_timeout_s = 10\n" } else { "" };
    let pack = if sections.contains("pack = true") { "" } else { "pack = false\n" };
    let (before, after) = sections.split_once("[heal]\n").unwrap_or((sections, ""));
    format!("{before}\n[heal]\n{timeout}{pack}{after}")
}

/// Returns the sections that let a person use the API and the console.
fn person_sections(folder: &Path, name: &str) -> Result<String> {
    let token_file = write_secret(folder, &format!("{name}.token"), &token(name))?;
    Ok(format!(
        r#"[[api.token]]
name = "{name}"
token_file = "{token_file}"
[[console.person]]
person = "{name}"
token_file = "{token_file}"
"#
    ))
}

/// Returns the path of the new file.
pub fn write_secret(folder: &Path, name: &str, secret: &str) -> Result<String> {
    let file = folder.join(name);
    fs::write(&file, secret)?;
    Ok(file.display().to_string())
}
