//! Reads everything that influences a decision about an incident, in one statement.

use super::StormState;
use super::rows::{AlertRow, AttemptRow, BreakerRow, IncidentRow, SilenceRow, StormRow};
use crate::database::rows::read;
use crate::database::time::{timestamp, utc};
use crate::replicas::heartbeat::MAX_GAP;
use crate::signed::Signed;
use crate::{Incidents, Result, sql};
use jiff::Timestamp;
use model::event::Event;
use model::incident::{
    Alert, CircuitBreaker, Handling, HealingAttempt, Incident, STORM_INCIDENTS, Silence, StormCounts,
};
use model::{IncidentId, Recovery};
use sqlx::PgExecutor;
use std::collections::HashMap;

/// Selects the data that [`crate::Incidents::change_incident`] reads besides the incident.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HistoryWindow {
    /// Reads healings that started after this time.
    pub attempts: Option<Timestamp>,
    /// For these rules, reads the healings of all clusters.
    pub rules: Vec<String>,
    /// Names of alerts that mean that a node is down.
    pub node_down: Vec<String>,
    /// Whether no limit of the `rules` counts the healings of other targets. These healings then
    /// matter only for acting without approval, so Petrel does not read them in an alert storm.
    pub has_only_own_limits: bool,
    /// Leaves the counts of [`HealingState::storm`] at zero.
    pub skips_storm: bool,
}

impl HistoryWindow {
    /// For changes that depend neither on limits nor on an alert storm.
    pub fn nothing() -> HistoryWindow {
        HistoryWindow { skips_storm: true, ..HistoryWindow::default() }
    }

    pub(super) fn start(&self, now: Timestamp) -> Timestamp {
        self.attempts.unwrap_or(now)
    }
}

/// Everything that influences decisions about an incident.
#[derive(Clone, Debug, PartialEq)]
pub struct HealingState {
    pub incident: Incident,
    pub handling: Handling,
    /// The active alerts of the incident, as [`crate::Incidents::alerts`] returns them.
    pub alerts: Vec<(Alert, Event)>,
    /// The circuit breakers of the incident's target, one for each rule.
    pub breakers: Vec<CircuitBreaker>,
    /// The healings that [`HistoryWindow`] selects.
    pub attempts: Vec<HealingAttempt>,
    /// Whether a circuit breaker or a healing lacks a valid signature. If so, somebody may have
    /// tampered with the limits of healing.
    pub limits_forged: bool,
    /// Silences that have not ended.
    pub silences: Vec<Silence>,
    /// The numbers that decide whether the cluster is in an alert storm.
    pub storm: StormState,
    /// Active alerts of the cluster whose name is in [`HistoryWindow::node_down`].
    pub nodes_down: Vec<Alert>,
    pub recovery: Recovery,
}

impl HealingState {
    /// Returns the circuit breaker of a rule for the target of this incident.
    pub fn breaker(&self, rule: &str) -> CircuitBreaker {
        let breaker = self.breakers.iter().find(|breaker| breaker.rule == rule);
        breaker.cloned().unwrap_or_else(|| CircuitBreaker::new(rule, self.incident.group.clone()))
    }
}

/// What a decision has seen. Its change is stored only if this is still true.
pub(super) struct Basis {
    pub row: IncidentRow,
    pub incident: Incident,
    pub handling: Handling,
    /// The transaction that has written the row. Unlike the revision, it also changes with the due time.
    pub version: String,
    /// The revision of each rule's circuit breaker.
    pub breakers: HashMap<String, i64>,
    /// `None` if the decision was made under the lock of the cluster.
    pub cluster: Option<ClusterBasis>,
}

/// What a decision has seen beyond its own target. These are the stored rows, whether signed or not.
#[derive(Clone, Copy)]
pub(super) struct ClusterBasis {
    pub attempts: i64,
    pub silences: i64,
    pub is_storm: bool,
}

impl Incidents<'_> {
    /// Returns `None` if the incident does not exist or has no valid signature.
    pub(super) async fn read_state(
        self,
        executor: impl PgExecutor<'_>,
        id: IncidentId,
        since: &HistoryWindow,
        now: Timestamp,
    ) -> Result<Option<(HealingState, Basis)>> {
        let query = sqlx::query!(
            r#"/* incident.state */ select i as "incident!: Signed<IncidentRow>", i.xmin::text as "version!",
                array(select alert from first_alerts(i.id) as alert) as "alerts!: Vec<AlertRow>",
                array(select b from breaker b where group_key = i.group_key) as "breakers!: Vec<BreakerRow>",
                array(select a from counted_attempts(i.cluster, $3, $4, $2) a
                    where not $5 or counts.opened < $6
                       or a.incident = any (array(select id from incident where group_key = i.group_key))
                    order by at) as "attempts!: Vec<Signed<AttemptRow>>",
                array(select s from silence s where until > $2) as "silences!: Vec<Signed<SilenceRow>>",
                array(select alert from unnest($7::text[]) wanted, lateral (
                    select alert from alert where is_active and cluster = i.cluster and name = wanted offset 0) named
                ) as "nodes_down!: Vec<AlertRow>",
                (select s from storm s where cluster = i.cluster) as "storm: Signed<StormRow>",
                counts.opened as "opened!", counts.arrivals as "arrivals!", counts.unhealthy as "unhealthy!",
                (select * from last_recovery($8)) as recovered_at
               from incident i, storm_counts(case when not $9 then i.cluster end, $2, $10, $11, $12, $13) counts
               where i.id = $1"#,
            id.0,
            utc(now),
            &since.rules,
            utc(since.start(now)),
            since.has_only_own_limits,
            STORM_INCIDENTS as i64,
            &since.node_down,
            MAX_GAP.as_secs_f64(),
            since.skips_storm,
            utc(now - StormCounts::WINDOW),
            utc(now - StormCounts::STANDING_AFTER),
            StormCounts::ENOUGH as i64,
            StormCounts::MANY_UNHEALTHY as i64
        );
        let Some(found) = query.fetch_optional(executor).await.map_err(sql("read an incident"))? else {
            return Ok(None);
        };
        let Some(row) = found.incident.verify(&self) else { return Ok(None) };
        let (incident, handling): (Incident, Handling) = (read(&row.doc.0)?, read(&row.handling.0)?);
        let revisions = found.breakers.iter().map(|breaker| breaker.state.unverified());
        let revisions = revisions.map(|state| (state.rule.clone(), state.revision)).collect();
        let (breakers, are_signed): (Vec<_>, Vec<_>) =
            found.breakers.into_iter().map(|breaker| breaker.breaker(&self, &incident.group)).unzip();
        let count = found.attempts.len();
        let cluster = Some(ClusterBasis {
            attempts: count as i64,
            silences: found.silences.len() as i64,
            is_storm: found.storm.as_ref().is_some_and(|storm| storm.unverified().is_active),
        });
        let attempts: Vec<_> =
            found.attempts.into_iter().filter_map(|row| AttemptRow::open(row, &self)).collect();
        let state = HealingState {
            incident: incident.clone(),
            handling: handling.clone(),
            alerts: found.alerts.into_iter().filter_map(|alert| alert.with_event(&self)).collect(),
            breakers,
            limits_forged: attempts.len() < count || are_signed.contains(&false),
            attempts,
            silences: self.silences_in_force(found.silences),
            storm: self.storm_state(found.storm, [found.opened, found.arrivals, found.unhealthy]),
            nodes_down: found.nodes_down.into_iter().filter_map(|alert| alert.alert(&self)).collect(),
            recovery: Recovery(found.recovered_at.map(timestamp)),
        };
        Ok(Some((
            state,
            Basis { row, incident, handling, version: found.version, breakers: revisions, cluster },
        )))
    }
}
