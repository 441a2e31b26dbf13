//! Changes one incident.

use super::rows::{AlertRow, AttemptRow, BreakerRow, IncidentRow, SilenceRow};
use super::write::{postpone, write_change};
use super::{HealingChange, StormState};
use crate::database::connection::DbConnection;
use crate::database::record::JsonText;
use crate::database::rows::read;
use crate::database::time::utc;
use crate::signed::{Document, Signed};
use crate::{Incidents, Result, Wake, sql};
use jiff::Timestamp;
use model::IncidentId;
use model::event::Event;
use model::incident::{Alert, CircuitBreaker, Handling, HealingAttempt, Incident, IncidentEvidence, Silence};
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
}

impl HealingState {
    /// Returns the circuit breaker of a rule for the target of this incident.
    pub fn breaker(&self, rule: &str) -> CircuitBreaker {
        let breaker = self.breakers.iter().find(|breaker| breaker.rule == rule);
        breaker.cloned().unwrap_or_else(|| CircuitBreaker::new(rule, self.incident.group.clone()))
    }
}

impl Incidents<'_> {
    /// Changes an incident in one transaction, while holding a lock for its cluster. Writes nothing
    /// if `decide` returns no change. Returns `None` if the incident does not exist.
    pub async fn change_incident<T>(
        self,
        id: IncidentId,
        since: &HistoryWindow,
        now: Timestamp,
        decide: impl FnOnce(HealingState) -> (Option<HealingChange>, T),
    ) -> Result<Option<T>> {
        let db_error = sql("change an incident");
        let _permit = self.cluster_lock_permits.acquire().await;
        let mut tx = self.begin().await.map_err(db_error)?;
        // Lock the cluster, then the incident. `apply_event_batch` locks the incident too, so the
        // reads below see all earlier changes.
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i
               where id = (select id from incident, pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce(cluster, '')))
                           where id = $1)
               for no key update"#,
            id.0
        );
        let row = query.fetch_optional(&mut *tx).await.map_err(db_error)?;
        let Some(incident) = row.and_then(|row| row.verify(&self)) else { return Ok(None) };
        let (state, breakers) = self.read_state(&mut tx, &incident, since, now).await?;
        let unchanged = HealingChange::new(state.incident.clone(), state.handling.clone(), now);
        let (change, outcome) = decide(state);
        let Some(change) = change else { return Ok(Some(outcome)) };
        // Every look at a running rule counts as a change, because its request decides about paging.
        if change.handling.execution.is_none()
            && change == (HealingChange { due_at: change.due_at, ..unchanged })
        {
            let is_redrawn = postpone(&mut tx, id, change.due_at, now).await?;
            tx.commit().await.map_err(db_error)?;
            if is_redrawn {
                self.wake(Wake::Card);
            }
        } else {
            write_change(&mut tx, &self.keys, incident, &breakers, &change, now).await?;
            let has_events = !change.events.is_empty();
            if has_events {
                self.signals().insert_events(&mut tx, "petrel", &change.events, now).await?;
            }
            tx.commit().await.map_err(db_error)?;
            self.wake(Wake::Card);
            if has_events {
                self.wake(Wake::Event);
            }
        }
        if change.due_at <= now {
            self.wake(Wake::Incident);
        }
        Ok(Some(outcome))
    }

    /// Locks an incident. Returns `None` if it does not exist or has no valid signature.
    pub(super) async fn lock_incident(
        self,
        tx: &mut DbConnection,
        id: IncidentId,
    ) -> Result<Option<IncidentRow>> {
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i where id = $1 for no key update"#,
            id.0
        );
        let row = query.fetch_optional(tx).await.map_err(sql("lock an incident"))?;
        Ok(row.and_then(|row| row.verify(&self)))
    }

    /// Reads everything that influences decisions about an incident. Also returns the revision of
    /// each circuit breaker.
    async fn read_state(
        self,
        tx: &mut DbConnection,
        incident: &IncidentRow,
        since: &HistoryWindow,
        now: Timestamp,
    ) -> Result<(HealingState, HashMap<String, i64>)> {
        let query = sqlx::query!(
            r#"select
                array(select b from breaker b where group_key = $1) as "breakers!: Vec<BreakerRow>",
                array(select a from attempt a
                    where at > $2 and at < $5::timestamptz + interval '1 minute'
                      and (cluster is not distinct from $3 or rule = any ($4))
                    order by at) as "attempts!: Vec<Signed<AttemptRow>>",
                array(select s from silence s where until > $5) as "silences!: Vec<Signed<SilenceRow>>",
                array(select alert from alert
                    where is_active and cluster = $3 and name = any ($6)) as "nodes_down!: Vec<AlertRow>",
                array(select alert from first_alerts($7) as alert) as "alerts!: Vec<AlertRow>""#,
            incident.group_key,
            utc(since.attempts.unwrap_or(now)),
            incident.cluster,
            &since.rules,
            utc(now),
            &since.node_down,
            incident.id
        );
        let row = query.fetch_one(&mut *tx).await.map_err(sql("read an incident"))?;
        let own: Incident = read(&incident.doc.0)?;
        let revisions = row.breakers.iter().map(|breaker| breaker.state.unverified());
        let revisions = revisions.map(|state| (state.rule.clone(), state.revision)).collect();
        let (breakers, are_signed): (Vec<_>, Vec<_>) =
            row.breakers.into_iter().map(|breaker| breaker.breaker(&self, &own.group)).unzip();
        let count = row.attempts.len();
        let attempts: Vec<_> =
            row.attempts.into_iter().filter_map(|row| AttemptRow::open(row, &self)).collect();
        let state = HealingState {
            alerts: row.alerts.into_iter().filter_map(|alert| alert.with_event(&self)).collect(),
            breakers,
            incident: own,
            handling: read(&incident.handling.0)?,
            limits_forged: attempts.len() < count || are_signed.contains(&false),
            attempts,
            silences: self.silences_in_force(row.silences),
            storm: self.storm_state(tx, incident.cluster.as_deref(), now).await?,
            nodes_down: row.nodes_down.into_iter().filter_map(|alert| alert.alert(&self)).collect(),
        };
        Ok((state, revisions))
    }

    /// Stores the evidence for an open incident, unless the incident already has evidence. Of
    /// newer evidence, it stores only the chart.
    pub async fn store_incident_evidence(self, id: IncidentId, seen: IncidentEvidence) -> Result<()> {
        let db_error = sql("store the evidence of an incident");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(incident) = self.lock_incident(&mut tx, id).await? else { return Ok(()) };
        let mut handling: Handling = read(&incident.handling.0)?;
        handling.seen = Some(match handling.seen.take() {
            Some(first) if seen.at <= first.at => return Ok(()),
            Some(first) => IncidentEvidence { at: seen.at, metric: seen.metric.or(first.metric), ..first },
            None => seen,
        });
        self.write_handling(&mut *tx, incident, &handling, true).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Card);
        Ok(())
    }

    /// Replaces the handling of an incident. Returns false if the incident has ended, or has changed
    /// since it was read. Does not wait for the disk, because Petrel finds a lost cause or lost
    /// evidence again.
    pub(super) async fn write_handling(
        self,
        executor: impl PgExecutor<'_>,
        incident: IncidentRow,
        handling: &Handling,
        redraws: bool,
    ) -> Result<bool> {
        let (read, revision) = (incident.revision, incident.revision.saturating_add(1));
        let incident = IncidentRow { handling: JsonText::of(handling), revision, ..incident };
        let query = sqlx::query!(
            "/* incident.seen */ with changed as (
                 update incident set handling = $2::text::json, revision = $3, signature = $4
                 where id = $1 and revision = $6 and num_nulls(ended_at) = 1 returning id
             ), redrawn as (
                 update card set version = version + 1 where incident = $1 and $5 and exists (select from changed))
             select set_config('synchronous_commit', 'off', true) from changed",
            incident.id,
            incident.handling.0,
            incident.revision,
            incident.sign(&self.keys),
            redraws,
            read
        );
        let changed = query.fetch_optional(executor).await;
        Ok(changed.map_err(sql("store what Petrel knows about an incident"))?.is_some())
    }
}
