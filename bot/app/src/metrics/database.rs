//! The gauges that each call of `/metrics` reads from the database.

use super::FlagGauge;
use super::register::{Registry, add, gauge_value, register_age};
use ledger::Gauges;
use model::RequestState;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::atomic::AtomicU64;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    state: String,
}

impl StateLabels {
    fn of(state: impl Into<String>) -> StateLabels {
        StateLabels { state: state.into() }
    }
}

/// The gauges that show the values of [`Gauges`].
pub struct DatabaseGauges {
    requests: Family<StateLabels, Gauge>,
    runs: Family<StateLabels, Gauge>,
    unknown_runs: FlagGauge,
    unverified_changes: FlagGauge,
    unhealthy_undos: FlagGauge,
    overdue_undos: FlagGauge,
    undelivered_cards: Gauge,
    given_up_cards: Gauge,
    /// Its exported name is `petrel_unhandled_events`.
    unhandled_inbox_messages: Gauge,
    waiting_events: Gauge,
    late_cards: Gauge,
    late_commands: Gauge,
    late_events: Gauge,
    late_incidents: Gauge,
    late_runs: Gauge,
    open_incidents: Gauge,
    blocked_rules: Gauge,
    storms: Gauge,
    unsealed_age: Gauge<f64, AtomicU64>,
    forged_rows: Gauge,
}

impl DatabaseGauges {
    pub fn register(registry: &mut Registry) -> DatabaseGauges {
        DatabaseGauges {
            requests: add(registry, "requests", "Open requests, by state"),
            runs: add(registry, "runs", "Runs that wait for a worker (queued) or have one (held)"),
            unknown_runs: FlagGauge::register(
                registry,
                "unknown_runs",
                "request",
                "Runs of the last day whose result Petrel could not determine",
            ),
            unverified_changes: FlagGauge::register(
                registry,
                "unverified_changes",
                "request",
                "Changes of the last hour that failed and may still be in effect",
            ),
            unhealthy_undos: FlagGauge::register(
                registry,
                "unhealthy_undos",
                "request",
                "Undos of the last hour after which Petrel could not confirm that the target is healthy",
            ),
            overdue_undos: FlagGauge::register(
                registry,
                "overdue_undos",
                "request",
                "Undos that need a decision, and late undos of drills and temporary changes",
            ),
            undelivered_cards: add(registry, "undelivered_cards", "Cards that wait for their delivery"),
            given_up_cards: add(
                registry,
                "given_up_cards",
                "Cards that could not be delivered within the last day",
            ),
            unhandled_inbox_messages: add(
                registry,
                "unhandled_events",
                "Typed lines and clicks that wait to be handled",
            ),
            waiting_events: add(registry, "waiting_events", "Events that wait to be assigned to incidents"),
            late_cards: add(registry, "late_cards", "Cards that have been due or failing for over a minute"),
            late_commands: add(
                registry,
                "late_commands",
                "Commands and clicks that have waited for over a minute",
            ),
            late_events: add(
                registry,
                "late_events",
                "Events from intakes that have waited for over a minute",
            ),
            late_incidents: add(
                registry,
                "late_incidents",
                "Open incidents that have waited for a healing worker for over a minute",
            ),
            late_runs: add(
                registry,
                "late_runs",
                "Runs without a worker that were queued, or whose lease expired, over a minute ago",
            ),
            open_incidents: add(registry, "open_incidents", "Open incidents"),
            blocked_rules: add(registry, "blocked_rules", "Blocked rules; a person must unblock them"),
            storms: add(registry, "storms", "Clusters with an alert storm"),
            unsealed_age: register_age(
                registry,
                "unsealed_entry_age",
                "Age of the oldest entry of the audit log that is not sealed",
            ),
            forged_rows: add(
                registry,
                "forged_rows",
                "Database rows without a valid signature, which Petrel ignored",
            ),
        }
    }

    pub fn set(&self, gauges: &Gauges) {
        for (state, count) in &gauges.open_requests {
            self.requests
                .get_or_create(&StateLabels::of(RequestState::as_str(*state)))
                .set(gauge_value(*count));
        }
        self.runs.get_or_create(&StateLabels::of("queued")).set(gauge_value(gauges.queued_runs));
        self.runs.get_or_create(&StateLabels::of("held")).set(gauge_value(gauges.held_runs));
        for (gauge, requests) in [
            (&self.unknown_runs, &gauges.unknown_runs),
            (&self.unverified_changes, &gauges.unverified_changes),
            (&self.unhealthy_undos, &gauges.unhealthy_undos),
            (&self.overdue_undos, &gauges.overdue_undos),
        ] {
            gauge.set(requests.iter().map(|request| (request.short(), true)));
        }
        self.undelivered_cards.set(gauge_value(gauges.undelivered_cards));
        self.given_up_cards.set(gauge_value(gauges.given_up_cards));
        self.unhandled_inbox_messages.set(gauge_value(gauges.unhandled_inbox_messages));
        self.waiting_events.set(gauge_value(gauges.waiting_events));
        self.late_cards.set(gauge_value(gauges.late_cards));
        self.late_commands.set(gauge_value(gauges.late_commands));
        self.late_events.set(gauge_value(gauges.late_events));
        self.late_incidents.set(gauge_value(gauges.late_incidents));
        self.late_runs.set(gauge_value(gauges.late_runs));
        self.open_incidents.set(gauge_value(gauges.open_incidents));
        self.blocked_rules.set(gauge_value(gauges.blocked_rules));
        self.storms.set(gauge_value(gauges.storms));
        self.unsealed_age.set(gauges.unsealed_age_s);
        self.forged_rows.set(gauge_value(gauges.forged_rows));
    }
}
