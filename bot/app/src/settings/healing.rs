//! `[[intake]]` lists the senders of events. `[heal]` contains the settings for healing rules.

use heal::intake::{AllowedClusters, ClusterNaming};
use heal::rules::Pack;
use model::RoomId;
use secrecy::SecretString;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A sender of events, which posts them to `/hook/<kind>/<name>`.
#[derive(Clone, Debug)]
pub struct Intake {
    pub name: String,
    pub kind: IntakeKind,
    pub proof: Proof,
    /// The clusters that events may concern, at least one. If there is only one, it is the default
    /// for events without a cluster.
    pub clusters: Vec<String>,
    pub naming: ClusterNaming,
    pub per_minute: u32,
    pub max_bytes: usize,
    pub alertmanager: Option<AlertmanagerApi>,
}

connect::table_with_login! {
    /// `[intake.alertmanager]`: where Petrel reads the present state of the intake's alerts.
    #[derive(Clone, Debug, Deserialize)]
    pub struct AlertmanagerApi {
        /// A regular expression for the name of Petrel's receiver. Petrel then reads only its alerts.
        pub receiver: Option<String>,
        /// The tenant of Mimir or Cortex, which Petrel sends in the header `X-Scope-OrgID`.
        pub tenant: Option<String>,
        /// If true, `url` names a Service of the intake's cluster, which Petrel reaches through the API
        /// server.
        #[serde(default)]
        pub port_forward: bool,
    }
}

impl AlertmanagerApi {
    pub fn resolve(mut self, kind: IntakeKind, base: &Path) -> Result<AlertmanagerApi, String> {
        if kind != IntakeKind::Alertmanager {
            return Err("the intake needs kind = \"alertmanager\"".into());
        }
        self.login().check()?;
        if self.port_forward {
            cluster::ServiceAddress::parse(&self.url)?;
        }
        for file in self.files() {
            *file = base.join(&file);
        }
        Ok(self)
    }
}

impl Intake {
    /// Returns the clusters that this intake may report. `configured` lists all known clusters.
    pub fn scope<'a>(&'a self, configured: &'a [String]) -> AllowedClusters<'a> {
        AllowedClusters::Intake {
            name: &self.name,
            clusters: &self.clusters,
            configured,
            naming: &self.naming,
        }
    }
}

/// The format of an intake's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IntakeKind {
    /// The webhook format of Alertmanager, version 4.
    Alertmanager,
    /// The webhook format of Grafana's contact points.
    Grafana,
    /// CloudEvents 1.0 in structured mode. An intake with a token also accepts binary mode.
    CloudEvents,
    /// Findings from agents of log patrol.
    Patrol,
    /// OpenTelemetry data (OTLP over HTTP).
    Otlp,
}

impl IntakeKind {
    pub fn as_str(self) -> &'static str {
        match self {
            IntakeKind::Alertmanager => "alertmanager",
            IntakeKind::Grafana => "grafana",
            IntakeKind::CloudEvents => "cloudevents",
            IntakeKind::Patrol => "patrol",
            IntakeKind::Otlp => "otlp",
        }
    }
}

/// How an intake authenticates its senders. It accepts several secrets, so that people can rotate a
/// secret without losing alerts.
#[derive(Clone, Debug)]
pub enum Proof {
    /// A token in the header `Authorization: Bearer <token>`.
    Token(Vec<SecretString>),
    /// An HMAC-SHA256 signature of the body, in the header `X-Hub-Signature-256: sha256=<hex>` or
    /// in Grafana's header `X-Grafana-Alerting-Signature: <hex>`.
    Hmac(Vec<SecretString>),
    /// Nobody may send messages. Petrel reads the alerts from Alertmanager's list.
    NoWebhook,
}

#[derive(Clone, Debug, Default)]
pub struct Heal {
    /// The folder with `*.heal` files. Petrel reloads them after changes.
    pub rules: Option<PathBuf>,
    /// The shipped rules that are switched on.
    pub pack: Pack,
    /// Short names for rooms in rules, such as `"#oncall"`.
    pub rooms: BTreeMap<String, RoomId>,
    /// Replaces the time for each round of the look for an incident's cause.
    pub cause_timeout: Option<std::time::Duration>,
}
