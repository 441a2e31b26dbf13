//! Identifies the alert that an event belongs to.

use super::origin::Origin;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt;

/// Identifies an alert. Events with the same fingerprint belong to the same alert. These include
/// repetitions, copies from other replicas of Alertmanager, a higher severity, and the end.
/// Severity, annotations, values and times can change during an alert, so they are not part of the
/// fingerprint.
///
/// The fingerprint is stored, so its definition must not change. It is the first 16 bytes of
/// SHA-256 over these texts, each after its length as 8 bytes (big endian):
///
/// 1. `petrel.event.v1`, the name of the origin, the name of the event
/// 2. the name of the cluster, or `intake:` and the name of the intake if the cluster is unknown
/// 3. name and value of each identifying pair, sorted by name. For an alert, these are its
///    [`Fingerprint::identifying_labels`]; for a CloudEvent, `source`, `subject` and its
///    [`Subject`](super::Subject).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Fingerprint([u8; 16]);

impl Fingerprint {
    /// Leaves out an alert's name, which is already included, its severity, and the Prometheus that
    /// has sent it.
    ///
    /// Setups with Thanos often call the replica of Prometheus `replica`, and so do exporters of
    /// databases and volumes their own. The Prometheus operator adds `prometheus` to all alerts, and
    /// drops its replica label. So `replica` identifies an alert if another label names the sender.
    pub fn identifying_labels(labels: &BTreeMap<String, String>) -> impl Iterator<Item = (&str, &str)> {
        const SENDER: [&str; 3] = ["prometheus", "prometheus_replica", "__replica__"];
        let names_sender = SENDER.iter().any(|name| labels.contains_key(*name));
        let pairs = labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        pairs.filter(move |(name, _)| match *name {
            "alertname" | "severity" => false,
            "replica" => names_sender,
            other => !SENDER.contains(&other),
        })
    }

    /// Computes a fingerprint. The order of the pairs does not matter.
    pub fn new<'a>(
        origin: Origin,
        name: &str,
        cluster: &str,
        pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Fingerprint {
        let mut pairs: Vec<(&str, &str)> = pairs.into_iter().collect();
        pairs.sort_unstable();
        let mut hash = Sha256::new();
        let mut part = |text: &str| {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        };
        part("petrel.event.v1");
        part(origin.word());
        part(name);
        part(cluster);
        for (name, value) in pairs {
            part(name);
            part(value);
        }
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&hash.finalize()[..16]);
        Fingerprint(bytes)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<Fingerprint> for String {
    fn from(fingerprint: Fingerprint) -> String {
        fingerprint.to_string()
    }
}

impl TryFrom<String> for Fingerprint {
    type Error = String;

    fn try_from(text: String) -> Result<Fingerprint, String> {
        let mut bytes = [0; 16];
        hex::decode_to_slice(&text, &mut bytes)
            .map_err(|_| "a fingerprint has 32 hexadecimal digits".to_string())?;
        Ok(Fingerprint(bytes))
    }
}
