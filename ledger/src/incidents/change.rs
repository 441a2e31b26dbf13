//! Changes one incident.

use super::HealingChange;
use super::diagnosis::shows_same_cause;
use super::rows::IncidentRow;
use super::state::{Basis, HealingState, HistoryWindow};
use super::write::{postpone, write_change};
use crate::database::connection::DbConnection;
use crate::database::record::JsonText;
use crate::database::rows::read;
use crate::signed::{Document, Signed};
use crate::{Incidents, Result, Wake, sql};
use jiff::Timestamp;
use model::IncidentId;
use model::incident::{Handling, Incident, IncidentEvidence};
use sqlx::PgExecutor;

const CHANGING: &str = "change an incident";
/// How often to try to store evidence while others change the incident. Petrel collects lost
/// evidence again.
const EVIDENCE_TRIES: usize = 5;

impl Incidents<'_> {
    /// Reads the state of an incident, and stores the change that `decide` returns. Returns `None` if
    /// the incident does not exist.
    ///
    /// Holds no lock between reading and writing. If the incident or its limits have changed
    /// meanwhile, calls `decide` once more, this time with the locks of the cluster and the incident.
    pub async fn change_incident<T>(
        self,
        id: IncidentId,
        since: &HistoryWindow,
        now: Timestamp,
        mut decide: impl FnMut(HealingState) -> (Option<HealingChange>, T),
    ) -> Result<Option<T>> {
        let db_error = sql(CHANGING);
        let Some((state, basis)) = self.read_state(&self.pool, id, since, now).await? else {
            return Ok(None);
        };
        let (change, outcome) = decide(state);
        let Some(change) = change else { return Ok(Some(outcome)) };
        if let Some(wakes) = Box::pin(self.store_unless_outdated(basis, since, &change, now)).await? {
            wakes.into_iter().for_each(|wake| self.wake(wake));
            return Ok(Some(outcome));
        }
        let _permit = self.cluster_lock_permits.acquire().await;
        let mut tx = self.begin().await.map_err(db_error)?;
        // Lock the cluster, then the incident.
        let query = sqlx::query!(
            "select id from incident
             where id = (select id from incident, pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce(cluster, '')))
                         where id = $1)
             for no key update",
            id.0
        );
        query.fetch_optional(&mut *tx).await.map_err(db_error)?;
        let Some((state, basis)) = self.read_state(&mut *tx, id, since, now).await? else { return Ok(None) };
        let (change, outcome) = decide(state);
        let Some(change) = change else { return Ok(Some(outcome)) };
        let basis = Basis { cluster: None, ..basis };
        let wakes = Box::pin(self.store(&mut tx, basis, since, &change, now)).await?;
        let wakes = wakes.ok_or(sqlx::Error::RowNotFound).map_err(db_error)?;
        tx.commit().await.map_err(db_error)?;
        wakes.into_iter().for_each(|wake| self.wake(wake));
        Ok(Some(outcome))
    }

    /// Like [`Self::store`], and commits. Most changes are a single statement.
    async fn store_unless_outdated(
        self,
        basis: Basis,
        since: &HistoryWindow,
        change: &HealingChange,
        now: Timestamp,
    ) -> Result<Option<Vec<Wake>>> {
        let db_error = sql(CHANGING);
        let _permit = match change.breaker {
            Some(_) => Some(self.cluster_lock_permits.acquire().await),
            None => None,
        };
        if change.silences.is_empty() && change.messages.is_empty() && change.events.is_empty() {
            let mut connection = self.pool.acquire().await.map_err(db_error)?;
            return self.store(&mut connection, basis, since, change, now).await;
        }
        let mut tx = self.begin().await.map_err(db_error)?;
        let wakes = self.store(&mut tx, basis, since, change, now).await?;
        tx.commit().await.map_err(db_error)?;
        Ok(wakes)
    }

    /// Writes a change, and returns whom to wake after the commit. Writes nothing and returns `None`
    /// if the `basis` of the change is outdated.
    async fn store(
        self,
        connection: &mut DbConnection,
        basis: Basis,
        since: &HistoryWindow,
        change: &HealingChange,
        now: Timestamp,
    ) -> Result<Option<Vec<Wake>>> {
        let shows_card = if only_postpones(change, &basis.incident, &basis.handling) {
            postpone(connection, &self.keys, basis, change, now).await?
        } else {
            let is_written = write_change(connection, &self.keys, basis, since, change, now).await?;
            // The first request of a rule follows at once, and its card shows both.
            is_written.then_some(change.started.is_none() || change.waits_for.is_none())
        };
        let Some(shows_card) = shows_card else { return Ok(None) };
        let has_events = !change.events.is_empty();
        if has_events {
            self.signals().insert_events(connection, "petrel", &change.events, now).await?;
        }
        let wakes =
            [(shows_card, Wake::Card), (has_events, Wake::Event), (change.due_at <= now, Wake::Incident)];
        Ok(Some(wakes.into_iter().filter_map(|(is_due, wake)| is_due.then_some(wake)).collect()))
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

    /// Stores the evidence for an open incident, unless the incident already has evidence. Of
    /// newer evidence, it stores only the chart.
    pub async fn store_incident_evidence(self, id: IncidentId, seen: IncidentEvidence) -> Result<()> {
        for _ in 0..EVIDENCE_TRIES {
            let Some(row) = self.incident_row(id).await?.and_then(|row| row.verify(&self)) else { break };
            let (incident, mut handling): (Incident, Handling) = (read(&row.doc.0)?, read(&row.handling.0)?);
            handling.seen = Some(match handling.seen.take() {
                _ if incident.end.is_some() => break,
                Some(first) if seen.at <= first.at => break,
                Some(first) => {
                    IncidentEvidence { at: seen.at, metric: seen.metric.clone().or(first.metric), ..first }
                }
                None => seen.clone(),
            });
            if self.write_handling(&self.pool, row, &handling, true).await? {
                self.wake(Wake::Card);
                break;
            }
        }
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

/// Whether a change only sets the time of the next look, and records that the cause is still the same.
/// Every look at a running rule counts as a change, because its request decides about paging.
fn only_postpones(change: &HealingChange, incident: &Incident, handling: &Handling) -> bool {
    let diagnosis = &change.handling.diagnosis;
    change.handling.execution.is_none()
        && shows_same_cause(handling.diagnosis.as_ref(), diagnosis.as_ref())
        && {
            let handling = Handling { diagnosis: diagnosis.clone(), ..handling.clone() };
            *change == HealingChange::new(incident.clone(), handling, change.due_at)
        }
}
