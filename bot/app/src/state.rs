//! The state that all interfaces and workers of this process share.

use crate::cards::Card;
use crate::commands::grammar::Grammar;
use crate::commands::late::LateCommands;
use crate::commands::suggest::names::NameCache;
use crate::metrics::Metrics;
use crate::settings::{Config, Intake, Notice};
use crate::shown::Guests;
use crate::snapshots::Snapshots;
use actions::catalogue::Catalogue;
use actions::policy::PolicyHandle;
use arc_swap::{ArcSwap, ArcSwapOption};
use cluster::Clusters;
use engine::gate::Gate;
use heal::rules::RulesHandle;
use heal::{Healer, Rooms};
use jiff::Timestamp;
use ledger::{Ledger, Rates};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// The shared state. Cloning is cheap, because the fields are handles.
#[derive(Clone)]
pub struct App {
    pub ledger: Ledger,
    pub clusters: Clusters,
    pub catalogue: Catalogue,
    pub grammar: Grammar,
    pub policy: PolicyHandle,
    pub healer: Healer,
    /// Checks, records and queues every change to a cluster.
    pub gate: Gate,
    pub config: Arc<Config>,
    /// The intakes as of the last reload of the clusters. Webhooks use those of `config`.
    pub reloaded_intakes: Arc<ArcSwap<Vec<Intake>>>,
    /// Why the last reload of the clusters failed. Empty if it succeeded.
    pub config_error: Arc<ArcSwapOption<String>>,
    /// The unique name of this process: `host-pid-random`.
    pub worker: String,
    /// Rate limits for each webhook intake, API token, agent and cluster user.
    pub rates: Arc<Rates>,
    pub metrics: Arc<Metrics>,
    pub late_commands: LateCommands,
    pub guests: Guests,
    /// Names of Kubernetes objects, for completion.
    pub names: NameCache,
    /// The last known state of each cluster, for console pages.
    pub snapshots: Snapshots,
    /// The cached answer of the command `on-call`, with its time and the version of its policy.
    pub on_call: Arc<Mutex<Option<(Timestamp, String, Card)>>>,
    /// A token that is cancelled when the process stops. Event streams and other long responses
    /// must then end.
    pub stop: CancellationToken,
}

impl App {
    pub fn now(&self) -> Timestamp {
        self.ledger.now()
    }

    pub fn load_source<'a>(&'a self, cluster: &'a cluster::Cluster) -> capacity::load::LoadSource<'a> {
        capacity::load::LoadSource { cluster, ledger: Some(&self.ledger) }
    }

    /// Creates the shared state without starting workers or contacting clusters.
    pub fn new(config: Config, ledger: Ledger, policy: PolicyHandle, stop: CancellationToken) -> App {
        let clusters = Clusters::with_clock(config.clusters.clone(), ledger.clock().clone());
        let (calendar, prices) = (config.calendar.clone(), config.prices.clone());
        clusters.set_capacity(cluster::CapacitySettings { calendar, prices });
        let catalogue = config.catalogue.clone();
        let gate = Gate {
            ledger: ledger.clone(),
            clusters: clusters.clone(),
            catalogue: catalogue.clone(),
            policy: policy.clone(),
        };
        let metrics: Arc<Metrics> = Arc::default();
        config.intakes.iter().for_each(|intake| metrics.add_intake(&intake.name));
        let worker = format!("{}-{:04x}", process_name(), rand::random::<u16>());
        let healer = Healer {
            ledger: ledger.clone(),
            clusters: clusters.clone(),
            gate: gate.clone(),
            rules: RulesHandle::with_pack(config.heal.rules.clone(), config.heal.pack.clone(), &catalogue),
            objectives: Default::default(),
            rooms: Arc::new(rooms(&config)),
            sandbox: config.sandbox.clone(),
            turns: Default::default(),
            cause_timeout: config.heal.cause_timeout.unwrap_or(heal::why::Limits::INCIDENT.time),
            shared_reads: Default::default(),
            evidence: Default::default(),
            events: metrics.intake.events.clone(),
            otlp: Default::default(),
            worker: worker.clone(),
            stop: stop.clone(),
        };
        App {
            ledger,
            clusters,
            grammar: Grammar::new(&catalogue),
            catalogue,
            policy,
            healer,
            gate,
            reloaded_intakes: Arc::new(ArcSwap::from_pointee(config.intakes.clone())),
            config: Arc::new(config),
            config_error: Arc::default(),
            worker,
            rates: Arc::default(),
            metrics,
            late_commands: LateCommands::default(),
            guests: Guests::default(),
            names: NameCache::default(),
            snapshots: Snapshots::default(),
            on_call: Arc::default(),
            stop,
        }
    }

    /// Returns each kind of file that Petrel reloads, with the error of its last reload.
    pub fn reload_errors(&self) -> [(&'static str, Option<Arc<String>>); 3] {
        [
            ("policy", self.policy.reload_error()),
            ("rules", self.healer.rules.reload_error()),
            ("configuration", self.config_error.load_full()),
        ]
    }

    /// Returns the labels of a cluster, or none if the configuration no longer contains the
    /// cluster.
    pub fn labels(&self, cluster: &str) -> BTreeMap<String, String> {
        self.clusters.get(cluster).map(|cluster| cluster.labels().clone()).unwrap_or_default()
    }
}

/// Returns the chat rooms for messages about incidents.
fn rooms(config: &Config) -> Rooms {
    let by_id = config.rooms.iter().map(|room| (room.id.to_string(), room.id.clone()));
    let names = by_id.chain(config.heal.rooms.clone()).collect();
    let shows = config.rooms.iter().filter(|room| room.notices.contains(&Notice::Incidents));
    Rooms { names, incidents: shows.map(|room| (room.id.clone(), room.notice_clusters.clone())).collect() }
}

/// Returns the host name and the process id, such as `host-17`.
pub fn process_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = if host.trim().is_empty() { "petrel" } else { host.trim() };
    format!("{host}-{}", std::process::id())
}
