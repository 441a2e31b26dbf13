//! The metrics at `/metrics`: counters and durations of this process, and gauges that each call of
//! `/metrics` reads from the database.

mod database;
mod flags;
mod register;

use database::DatabaseGauges;
pub use flags::FlagGauge;
use heal::intake::EventCounter;
use ledger::Gauges;
use model::Platform;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use register::{Registry, add, register_age, register_duration};
use serde::Serialize;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PlatformLabels {
    platform: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RefusalLabels {
    intake: String,
    outcome: &'static str,
}

model::names! {
    /// Why Petrel refuses a webhook message. It is the label `outcome` of `petrel_intake_refused`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
    pub enum WebhookRefusalReason {
        /// The intake is unknown, or the token or signature is wrong.
        Proof = "proof",
        /// Petrel cannot read the body of a signed message, so the sender is unknown.
        Unverified = "unverified",
        Size = "size",
        Rate = "rate",
        Slow = "slow",
        /// The message has waited too long for other large messages.
        Busy = "busy",
        Incomplete = "incomplete",
        Malformed = "malformed",
        /// The intake may not send events about this cluster.
        Cluster = "cluster",
        Database = "database",
    }
}

impl WebhookRefusalReason {
    /// Whether one such refusal triggers the alert `PetrelIntakeRefuses`.
    fn triggers_alert(self) -> bool {
        matches!(self, Self::Cluster | Self::Malformed | Self::Size | Self::Slow)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FileLabels {
    file: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct InspectionLabels {
    /// The name of the cluster.
    host: String,
    check_type: String,
}

/// A gauge that Prometheus sees only after it has been set. An ordinary gauge would show 0 after
/// each start of Petrel, which would reset the alerts that use it.
type LateGauge = Family<[(&'static str, &'static str); 0], Gauge>;

pub struct Metrics {
    process_registry: Registry,
    /// Gauges from the database. They are left out while it does not answer.
    database_registry: Registry,
    database: DatabaseGauges,
    database_up: Gauge,
    disk_full_errors: Counter,
    inspections: InspectionMetrics,
    pub audit: AuditMetrics,
    pub chat: ChatMetrics,
    pub intake: IntakeMetrics,
    pub query_duration: Histogram,
    /// Time to answer a command or click. Its exported name is `petrel_event_duration_seconds`.
    pub inbox_duration: Histogram,
    /// Time from the approval of a change to its start.
    pub run_start_duration: Histogram,
    pub unreachable_clusters: FlagGauge,
    pub unwatchable_clusters: FlagGauge,
    unreadable_schedules: LateGauge,
    refused_files: Family<FileLabels, Gauge>,
    panics: Counter,
    pub pager_failures: Counter,
    pub compliance_failures: Counter,
}

/// Counts as one connection in `petrel_chat_connected` until it is dropped.
pub struct ChatConnection(Gauge);

impl Drop for ChatConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let mut process_registry = Registry::of_petrel();
        let mut database_registry = Registry::of_petrel();
        let (process, database) = (&mut process_registry, &mut database_registry);
        Metrics {
            database: DatabaseGauges::register(database),
            inspections: InspectionMetrics::new(),
            audit: AuditMetrics::register(process, database),
            chat: ChatMetrics::register(process),
            intake: IntakeMetrics::register(process),
            query_duration: register_duration(process, "query_duration", "Time to answer a query"),
            inbox_duration: register_duration(
                process,
                "event_duration",
                "Time from the arrival of a typed line or click to its answer",
            ),
            run_start_duration: register_duration(
                process,
                "run_start_duration",
                "Time from the approval of a change to its start",
            ),
            unreachable_clusters: FlagGauge::register(
                process,
                "unreachable_clusters",
                "name",
                "Clusters that do not answer this replica",
            ),
            unwatchable_clusters: FlagGauge::register(
                process,
                "unwatchable_clusters",
                "name",
                "Watched clusters whose watches fail, stall or lack rights",
            ),
            unreadable_schedules: add(
                process,
                "unreadable_schedules",
                "On-call lists whose schedule this replica could not read at its last attempt",
            ),
            pager_failures: add(process, "pager_failures", "Failed attempts to send or resolve a page"),
            compliance_failures: add(
                process,
                "compliance_failures",
                "Calls of the compliance service that got no valid answer",
            ),
            refused_files: add(
                process,
                "refused_files",
                "Whether a changed configuration, policy or rule file has errors, so that its old version stays",
            ),
            panics: add(process, "panics", "Panics that interrupted a task"),
            database_up: add(process, "database_up", "Whether the database answers and can write"),
            disk_full_errors: add(
                process,
                "disk_full_errors",
                "Statements that failed because the disk of the database is full",
            ),
            process_registry,
            database_registry,
        }
    }
}

/// The metrics about webhooks.
pub struct IntakeMetrics {
    pub duration: Histogram,
    /// Events by intake and outcome.
    pub events: EventCounter,
    refused: Family<RefusalLabels, Counter>,
}

impl IntakeMetrics {
    fn register(process: &mut Registry) -> IntakeMetrics {
        let refusal_reasons = WebhookRefusalReason::ALL.map(WebhookRefusalReason::as_str).join(", ");
        IntakeMetrics {
            duration: register_duration(process, "intake_duration", "Time to store a webhook message"),
            events: add(
                process,
                "intake_events",
                "Events from webhooks, by outcome: new, known, refused, other_cluster (the intake may not send events about that cluster)",
            ),
            refused: add(
                process,
                "intake_refused",
                &format!("Refused webhook messages, by outcome: {refusal_reasons}"),
            ),
        }
    }
}

/// The metrics about cards and connections to chat platforms.
pub struct ChatMetrics {
    pub delivery_duration: Histogram,
    delivery_failures: Family<PlatformLabels, Counter>,
    connected: Family<PlatformLabels, Gauge>,
    pub slack_refused: Counter,
}

impl ChatMetrics {
    fn register(process: &mut Registry) -> ChatMetrics {
        ChatMetrics {
            delivery_duration: register_duration(
                process,
                "delivery_duration",
                "Time to draw and deliver a card",
            ),
            delivery_failures: add(
                process,
                "delivery_failures",
                "Failed attempts to deliver a card, by platform",
            ),
            slack_refused: add(
                process,
                "slack_refused",
                "HTTP requests with Slack's headers, but a wrong signature or time",
            ),
            connected: add(
                process,
                "chat_connected",
                "Open connections of this replica to Slack's Socket Mode or Discord's gateway, by platform",
            ),
        }
    }
}

/// The metrics about the audit log.
pub struct AuditMetrics {
    pub checkpoint_failures: Counter,
    pub checkpoint_position: Gauge,
    pub checkpoint_overdue: Gauge<f64, AtomicU64>,
    /// When this replica last noticed a loss of entries, as Unix time.
    pub lost_at: Gauge,
    pub on_hold: Gauge,
    /// How long the oldest unsent audit log entry has been waiting.
    pub stream_delay: Gauge<f64, AtomicU64>,
}

impl AuditMetrics {
    fn register(process: &mut Registry, database: &mut Registry) -> AuditMetrics {
        AuditMetrics {
            checkpoint_failures: add(process, "checkpoint_failures", "Failed attempts to write a checkpoint"),
            checkpoint_position: add(
                process,
                "checkpoint_position",
                "Position in the audit log of the last checkpoint that this replica wrote",
            ),
            lost_at: add(
                process,
                "audit_loss_timestamp_seconds",
                "When this replica last noticed that the audit log has lost entries, or 0",
            ),
            on_hold: add(
                database,
                "on_hold",
                "1 while no request runs, because the database has lost changes",
            ),
            checkpoint_overdue: register_age(
                database,
                "checkpoint_overdue",
                "How long a checkpoint of this replica is overdue. Only one replica writes, so use the minimum",
            ),
            stream_delay: register_age(
                database,
                "audit_stream_delay",
                "How long the oldest unsent audit log entry has been waiting",
            ),
        }
    }
}

/// The metrics about inspections. Their names do not begin with `petrel_`. The names and labels
/// stay, because `docs/heal/INSPECTIONS.md` publishes them and dashboards of users can depend on them.
struct InspectionMetrics {
    registry: Registry,
    successes: Family<InspectionLabels, Counter>,
    duration: Family<InspectionLabels, Gauge<f64, AtomicU64>>,
}

impl InspectionMetrics {
    fn new() -> InspectionMetrics {
        let mut registry = Registry::default();
        let duration = Family::default();
        let help = "Duration of the last check, by cluster and check";
        registry.register_seconds("inspection_duration", help, duration.clone());
        let help = "Checks that ran without an error, by cluster and check";
        let successes = add(&mut registry, "inspection_success", help);
        InspectionMetrics { registry, successes, duration }
    }
}

impl Metrics {
    /// Returns the content of `docs/reference/OWN-METRICS.md`.
    pub fn reference() -> String {
        let Metrics { process_registry, database_registry, inspections, .. } = Metrics::default();
        let mut page = String::from(
            "# Petrel's own metrics\n\n\
             Generated by `petrel docs metrics`; a test keeps it current. Each replica serves these at `/metrics`.\n\
             A metric with labels can be missing until it has a value. The chart has\n\
             [alert rules and a dashboard](../operate/OPERATIONS.md#is-it-healthy) for them.\n",
        );
        for (title, about, mut registry) in [
            ("Of one replica", "Each replica reports its own values.", process_registry),
            (
                "From the database",
                "Do not add up the values of several replicas. These are missing while the database is down.",
                database_registry,
            ),
            (
                "Of inspections",
                "These name clusters, so they need a token in `[metrics]`.",
                inspections.registry,
            ),
        ] {
            registry.rows.sort();
            let rows = registry.rows.concat();
            page += &format!("\n## {title}\n\n{about}\n\n| metric | type | meaning |\n|---|---|---|\n{rows}");
        }
        page
    }

    /// Creates an intake's refusal counters with the value 0. Otherwise a counter could be 1 both
    /// before and after a restart, and the alert `PetrelIntakeRefuses` would miss the new refusal.
    pub fn add_intake(&self, intake: &str) {
        for reason in WebhookRefusalReason::ALL.into_iter().filter(|reason| reason.triggers_alert()) {
            let outcome = reason.as_str();
            self.intake.refused.get_or_create(&RefusalLabels { intake: intake.into(), outcome }).inc_by(0);
        }
    }

    pub fn count_refused_webhook(&self, intake: &str, reason: WebhookRefusalReason) {
        let outcome = reason.as_str();
        self.intake.refused.get_or_create(&RefusalLabels { intake: intake.into(), outcome }).inc();
    }

    /// Records the duration and the success of an inspection's check.
    pub fn record_inspection(&self, cluster: &str, check: &str, has_succeeded: bool, took: Duration) {
        let labels = InspectionLabels { host: cluster.into(), check_type: check.into() };
        self.inspections.duration.get_or_create(&labels).set(took.as_secs_f64());
        if has_succeeded {
            self.inspections.successes.get_or_create(&labels).inc();
        }
    }

    /// Counts a failed attempt to deliver a card.
    pub fn count_delivery_failure(&self, platform: Platform) {
        self.chat.delivery_failures.get_or_create(&PlatformLabels { platform: platform.to_string() }).inc();
    }

    /// Reports 0 connections to a platform, so that the alert also fires if Petrel never connects.
    pub fn expect_chat_connection(&self, platform: Platform) {
        self.chat.connected.get_or_create(&PlatformLabels { platform: platform.to_string() }).inc_by(0);
    }

    /// Counts a connection over which Petrel receives events from a platform.
    pub fn count_chat_connection(&self, platform: Platform) -> ChatConnection {
        let gauge =
            self.chat.connected.get_or_create_owned(&PlatformLabels { platform: platform.to_string() });
        gauge.inc();
        ChatConnection(gauge)
    }

    /// Counts panics in all threads from now on, including those that Petrel catches.
    pub fn count_panics(&self) {
        let (panics, print) = (self.panics.clone(), std::panic::take_hook());
        std::panic::set_hook(Box::new(move |panic| {
            panics.inc();
            print(panic);
        }));
    }

    pub fn set_unreadable_schedules(&self, count: i64) {
        self.unreadable_schedules.get_or_create(&[]).set(count);
    }

    /// Records whether a changed file has errors. `file` is `configuration`, `policy` or `rules`.
    pub fn set_refused_file(&self, file: &'static str, is_refused: bool) {
        self.refused_files.get_or_create(&FileLabels { file }).set(is_refused.into());
    }

    /// Returns the metrics about inspections. They are separate because they reveal names of
    /// clusters. Put them before the result of [`Metrics::text`].
    pub fn inspections(&self) -> String {
        self.inspections.registry.text()
    }

    /// Returns the metrics of this process and the gauges from the database.
    pub fn text(&self, gauges: &Gauges) -> String {
        self.database.set(gauges);
        self.database_up.set(1);
        self.database_registry.text() + &self.process_text()
    }

    /// Returns only the metrics of this process, and reports that the database does not answer.
    pub fn text_without_database(&self) -> String {
        self.database_up.set(0);
        self.process_text()
    }

    fn process_text(&self) -> String {
        self.disk_full_errors.inner().store(ledger::disk_full_errors(), Relaxed);
        // OpenMetrics requires this last line.
        self.process_registry.text() + "# EOF\n"
    }
}

/// Returns a cluster's name, or a pseudonym if anybody can read `/metrics` (G13).
pub fn cluster_label(app: &crate::App, cluster: &str) -> String {
    if app.config.metrics.token.is_some() {
        return cluster.into();
    }
    let signature = app.ledger.keys().sign("cluster in metrics", &cluster);
    format!("hidden-{}", &signature[signature.len() - 8..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::RequestState;

    #[tokio::test]
    async fn a_background_worker_that_panics_is_counted() {
        let metrics = Metrics::default();
        metrics.count_panics();
        let starts = AtomicU64::new(0);
        ledger::supervise(&starts, |starts| async move { assert_ne!(starts.fetch_add(1, Relaxed), 0) }).await;
        let text = metrics.text(&Gauges::default());
        assert!(text.contains("\npetrel_panics_total 1\n"), "{text}");
    }

    #[test]
    fn the_help_about_refused_webhooks_lists_every_outcome() {
        let metrics = Metrics::default();
        metrics.add_intake("prom");
        let text = metrics.text_without_database();
        let help = text.lines().find(|line| line.starts_with("# HELP petrel_intake_refused")).unwrap();
        for reason in WebhookRefusalReason::ALL {
            assert!(help.contains(reason.as_str()), "{help}");
        }
        assert_eq!(text.matches("\npetrel_intake_refused_total{").count(), 4, "{text}");
        assert!(text.ends_with("\n# EOF\n"), "{text}");
    }

    #[test]
    fn series_have_their_names_units_and_labels() {
        let metrics = Metrics::default();
        metrics.query_duration.observe(0.003);
        metrics.count_delivery_failure(Platform::Slack);
        metrics.expect_chat_connection(Platform::Discord);
        let _open = metrics.count_chat_connection(Platform::Slack);
        drop(metrics.count_chat_connection(Platform::Slack));
        let early = metrics.text(&Gauges::default());
        for name in ["\npetrel_unreachable_clusters", "\npetrel_unwatchable_clusters"] {
            assert!(!early.contains(name), "Petrel has not asked the clusters yet:\n{early}");
        }
        metrics.unreachable_clusters.set([("removed".into(), true)]);
        metrics.unreachable_clusters.set([("eu".into(), true), ("us".into(), false)]);
        let request = model::RequestId(uuid::Uuid::from_u128(0x1234_abcd));
        metrics.record_inspection("prod-eu", "nodes", true, Duration::from_millis(500));
        let gauges = Gauges {
            open_requests: vec![(RequestState::Awaiting, 2)],
            unsealed_age_s: 0.5,
            unknown_runs: vec![request],
            ..Gauges::default()
        };
        let text = metrics.inspections() + &metrics.text(&gauges);
        for line in [
            "petrel_requests{state=\"awaiting\"} 2",
            "petrel_runs{state=\"queued\"} 0",
            "petrel_delivery_failures_total{platform=\"slack\"} 1",
            "petrel_chat_connected{platform=\"discord\"} 0",
            "petrel_chat_connected{platform=\"slack\"} 1",
            "petrel_unsealed_entry_age_seconds 0.5",
            "petrel_unreachable_clusters{name=\"eu\"} 1\npetrel_unreachable_clusters{name=\"us\"} 0\n",
            "petrel_unknown_runs{request=\"1234abcd\"} 1",
            "petrel_checkpoint_failures_total 0",
            "petrel_slack_refused_total 0",
            "petrel_disk_full_errors_total 0",
            "\ninspection_success_total{host=\"prod-eu\",check_type=\"nodes\"} 1",
            "\ninspection_duration_seconds{host=\"prod-eu\",check_type=\"nodes\"} 0.5",
            "petrel_query_duration_seconds_bucket{le=\"0.005\"} 1",
        ] {
            assert!(text.contains(line), "{line} is not in:\n{text}");
        }
        let page = Metrics::reference();
        for series in text.lines().filter(|line| !line.starts_with('#')) {
            let name = series.split(['{', ' ']).next().unwrap();
            let histogram = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
            assert!(page.contains(&format!("| `{}` |", histogram.unwrap_or(name))), "no row for {name}");
        }
    }
}
