//! `[[intake]]` lists the senders of events. `[heal]` contains the settings for healing rules.

use crate::config::secret::Sources;
use crate::config::value::TOKEN_CHARS;
use app::settings::is_name;
use app::settings::{AlertmanagerApi, Heal, Intake, IntakeKind, Proof};
use heal::intake::ClusterNaming;
use heal::rules::Pack;
use model::RoomId;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Default limit for the number of messages per minute.
const PER_MINUTE: u32 = 6_000;
/// Default size limit for a message in MiB, which is enough for ten thousand typical alerts.
const MAX_MIB: u32 = 16;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawIntake {
    name: String,
    kind: IntakeKind,
    token_file: Option<PathBuf>,
    token_env: Option<String>,
    hmac_file: Option<PathBuf>,
    hmac_env: Option<String>,
    #[serde(default)]
    clusters: Vec<String>,
    cluster_labels: Option<Vec<String>>,
    #[serde(default)]
    aliases: BTreeMap<String, String>,
    per_minute: Option<u32>,
    max_mib: Option<u32>,
    alertmanager: Option<AlertmanagerApi>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawHeal {
    rules: Option<PathBuf>,
    pack: Option<bool>,
    #[serde(default)]
    disabled: Vec<String>,
    #[serde(default)]
    rooms: BTreeMap<String, RoomId>,
    cause_timeout_s: Option<u64>,
}

impl RawHeal {
    pub(crate) fn resolve(self, base: &Path) -> Result<Heal, String> {
        let pack = Pack::except(&self.disabled).map_err(|why| format!("[heal] disabled: {why}"))?;
        let pack = if self.pack == Some(false) { Pack::default() } else { pack };
        if self.cause_timeout_s.is_some_and(|seconds| !(1..=10).contains(&seconds)) {
            return Err("[heal] cause_timeout_s must be from 1 to 10".into());
        }
        let cause_timeout = self.cause_timeout_s.map(std::time::Duration::from_secs);
        Ok(Heal { rules: self.rules.map(|rules| base.join(rules)), pack, rooms: self.rooms, cause_timeout })
    }
}

/// Splits a text with one secret per line.
fn lines(text: SecretString) -> Vec<SecretString> {
    text.expose_secret().lines().map(str::trim).filter(|line| !line.is_empty()).map(Into::into).collect()
}

pub(crate) fn intakes(
    raw: Vec<RawIntake>,
    clusters: &BTreeSet<&str>,
    from: Sources<'_>,
) -> Result<Vec<Intake>, String> {
    let mut names = BTreeSet::new();
    raw.into_iter()
        .map(|raw| {
            let name = raw.name.clone();
            let table = format!("[[intake]] {name}");
            if !is_name(&name) {
                return Err(format!("{table}: the name must have 1 to 40 lower case letters, digits and dashes"));
            }
            if !names.insert(name.clone()) {
                return Err(format!("[[intake]] name = \"{name}\" appears twice; use different names"));
            }
            if raw.clusters.is_empty() {
                let all: Vec<_> = clusters.iter().map(|cluster| format!("\"{cluster}\"")).collect();
                return Err(format!(
                    "{table} needs the list of clusters that it may send events about; for all of them write clusters = [{}]",
                    all.join(", ")
                ));
            }
            if let Some(cluster) = raw.clusters.iter().find(|cluster| !clusters.contains(cluster.as_str())) {
                return Err(format!("{table} clusters: there is no [[cluster]] named {cluster}"));
            }
            if let Some((alias, cluster)) = raw.aliases.iter().find(|(_, one)| !raw.clusters.contains(one)) {
                return Err(format!("{table} aliases: {alias} means {cluster}, which is not in `clusters`"));
            }
            let naming = ClusterNaming { labels: raw.cluster_labels, aliases: raw.aliases };
            let token = from.secret(&table, "token", raw.token_file, raw.token_env)?.map(lines);
            let hmac = from.secret(&table, "hmac", raw.hmac_file, raw.hmac_env)?.map(lines);
            let proof = match (token, hmac) {
                (Some(token), None) => Proof::Token(token),
                (None, Some(key)) => Proof::Hmac(key),
                (None, None) if raw.alertmanager.is_some() => Proof::NoWebhook,
                _ => {
                    return Err(format!(
                        "{table} needs token_file or token_env (a bearer token), or hmac_file or hmac_env (a signature)"
                    ));
                }
            };
            if raw.kind == IntakeKind::Patrol && (raw.clusters.len() != 1 || matches!(proof, Proof::Hmac(_))) {
                return Err(format!(
                    "{table}: agents of log patrol need a bearer token (token_file or token_env), and an intake for each cluster"
                ));
            }
            if raw.kind == IntakeKind::Otlp && matches!(proof, Proof::Hmac(_)) {
                return Err(format!("{table}: OpenTelemetry cannot sign messages; use token_file or token_env"));
            }
            let secrets: &[SecretString] = match &proof {
                Proof::Token(secrets) | Proof::Hmac(secrets) => secrets,
                Proof::NoWebhook => &[],
            };
            if secrets.iter().any(|secret| secret.expose_secret().chars().count() < TOKEN_CHARS) {
                return Err(format!("{table}: the secret is too short; create one with `openssl rand -hex 16`"));
            }
            // Refuse lines of the secret file that look like prose. Otherwise a comment, or the
            // first line of a PEM file, would be a valid secret.
            let is_text = |line: &str| line.starts_with('#') || line.starts_with("--") || line.contains(' ');
            if secrets.len() > 1 && secrets.iter().any(|secret| is_text(secret.expose_secret())) {
                return Err(format!("{table}: each line is a secret, so remove comments and lines with spaces"));
            }
            let per_minute = raw.per_minute.unwrap_or(PER_MINUTE);
            let max_mib = raw.max_mib.unwrap_or(MAX_MIB);
            if per_minute == 0 || !(1..=64).contains(&max_mib) {
                return Err(format!("{table}: per_minute must be at least 1, and max_mib 1 to 64"));
            }
            let max_bytes = max_mib as usize * 1024 * 1024;
            let alertmanager = raw.alertmanager.map(|api| api.resolve(raw.kind, from.base)).transpose();
            let alertmanager = alertmanager.map_err(|why| format!("[intake.alertmanager] of {name}: {why}"))?;
            if alertmanager.as_ref().is_some_and(|api| api.port_forward) && raw.clusters.len() != 1 {
                return Err(format!("{table}: port_forward needs exactly one cluster in `clusters`"));
            }
            Ok(Intake { name, kind: raw.kind, proof, clusters: raw.clusters, naming, per_minute, max_bytes, alertmanager })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_pem_headers_cannot_become_secrets() {
        let read = |first: &str| {
            let env = |_: &str| Some(format!("{first}\n0123456789abcdef"));
            let raw =
                toml::from_str("name = 'a'\nkind = 'alertmanager'\ntoken_env = 'A'\nclusters = ['prod']");
            intakes(vec![raw.unwrap()], &BTreeSet::from(["prod"]), Sources::of("/etc/petrel", &env)).err()
        };
        assert_eq!(read("fedcba9876543210"), None);
        for text in ["# rotated in December", "-----BEGIN PRIVATE KEY-----"] {
            assert!(read(text).is_some_and(|why| why.contains("each line is a secret")), "{text}");
        }
    }
}
