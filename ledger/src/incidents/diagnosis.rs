//! Stores the likely cause of an incident, and links the incident to that of its cause.

use super::rows::IncidentRow;
use crate::database::rows::read;
use crate::database::transaction::Transaction;
use crate::signed::Signed;
use crate::{Incidents, Result, Wake, sql};
use model::IncidentId;
use model::incident::{Diagnosis, Group, Handling, Incident};
use std::collections::BTreeSet;

const STORING: &str = "store the cause of an incident";

impl Incidents<'_> {
    /// Stores what `decide` concludes about an open incident, and returns the incident.
    ///
    /// `source` is the cause, if other incidents can share it. `decide` then also gets the open
    /// incidents of that group, those that stand for it, and the present parent, which may have ended.
    pub async fn store_diagnosis(
        self,
        id: IncidentId,
        source: Option<&Group>,
        decide: impl FnOnce(&Incident, &Handling, &[(Incident, Handling)]) -> Diagnosis,
    ) -> Result<Option<(Incident, Handling)>> {
        let Some(source) = source else { return self.store_own_diagnosis(id, decide).await };
        let db_error = sql(STORING);
        let parent = self.incident(id).await?.and_then(|(_, handling)| handling.parent());
        let _permit = self.cluster_lock_permits.acquire().await;
        let mut tx = self.begin().await.map_err(db_error)?;
        // Symptoms of one cause arrive together, and each must see the earlier ones.
        let query = sqlx::query!(
            "select pg_advisory_xact_lock(hashtext('petrel.cause'), hashtext($1))",
            source.cluster().unwrap_or_default()
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i
               where id = any ($1::uuid[] || array(select id from incident where ended_at is null and group_key = $2)
                   || array(select id from incident where ended_at is null and cause_key = $2 order by id limit 50))"#,
            &[Some(id), parent].into_iter().flatten().map(|id| id.0).collect::<Vec<_>>(),
            source.key()
        );
        let mut related = self.signed_incidents(query.fetch_all(&mut *tx).await.map_err(db_error)?);
        related.retain(|(incident, _)| incident.end.is_none() || Some(incident.id) == parent);
        let Some((incident, handling)) = related.iter().find(|(incident, _)| incident.id == id) else {
            return Ok(None);
        };
        let diagnosis = decide(incident, handling, &related);
        self.write_diagnosis(tx, id, handling.parent(), Some(source), diagnosis).await
    }

    /// Stores a diagnosis that needs no other incidents. It usually needs no lock either.
    async fn store_own_diagnosis(
        self,
        id: IncidentId,
        decide: impl FnOnce(&Incident, &Handling, &[(Incident, Handling)]) -> Diagnosis,
    ) -> Result<Option<(Incident, Handling)>> {
        let Some(row) = self.incident_row(id).await?.and_then(|row| row.verify(&self)) else {
            return Ok(None);
        };
        let (incident, mut handling): (Incident, Handling) = (read(&row.doc.0)?, read(&row.handling.0)?);
        if incident.end.is_some() {
            return Ok(None);
        }
        let (diagnosis, last_parent) = (decide(&incident, &handling, &[]), handling.parent());
        let is_new = replace_diagnosis(&mut handling, &diagnosis);
        if last_parent.or(diagnosis.parent).is_none()
            && self.write_handling(&self.pool, row, &handling, is_new).await?
        {
            if is_new {
                self.wake(Wake::Card);
            }
            return Ok(Some((incident, handling)));
        }
        self.write_diagnosis(self.begin().await.map_err(sql(STORING))?, id, last_parent, None, diagnosis)
            .await
    }

    /// Writes the diagnosis, updates the last and the new parent, and commits.
    async fn write_diagnosis(
        self,
        mut tx: Transaction,
        id: IncidentId,
        last_parent: Option<IncidentId>,
        source: Option<&Group>,
        diagnosis: Diagnosis,
    ) -> Result<Option<(Incident, Handling)>> {
        let has_moved = last_parent != diagnosis.parent;
        // Lock incidents in the same order as `apply_event_batch` to avoid deadlocks.
        let ids: BTreeSet<IncidentId> =
            [Some(id), last_parent, diagnosis.parent].into_iter().flatten().collect();
        let mut rows = Vec::new();
        for id in ids {
            rows.extend(self.lock_incident(&mut tx, id).await?);
        }
        let mut stored = None;
        for row in rows {
            let mut handling: Handling = read(&row.handling.0)?;
            if row.id == id.0 {
                let is_new = replace_diagnosis(&mut handling, &diagnosis);
                let incident: Incident = read(&row.doc.0)?;
                self.write_handling(&mut *tx, row, &handling, is_new).await?;
                stored = Some((incident, handling));
            } else if handling.add_symptom(id) || has_moved {
                self.write_handling(&mut *tx, row, &handling, true).await?;
            }
        }
        if let Some(source) = source {
            let query = sqlx::query!(
                "update incident set cause_key = $2
                 where id = $1 and num_nulls(ended_at) = 1 and cause_key is distinct from $2",
                id.0,
                diagnosis.parent.is_none().then(|| source.key())
            );
            query.execute(&mut *tx).await.map_err(sql(STORING))?;
        }
        tx.commit().await.map_err(sql(STORING))?;
        self.wake(Wake::Card);
        Ok(stored)
    }
}

/// Returns whether the card must be redrawn.
fn replace_diagnosis(handling: &mut Handling, diagnosis: &Diagnosis) -> bool {
    let last = handling.diagnosis.replace(diagnosis.clone());
    !shows_same_cause(last.as_ref(), Some(diagnosis))
}

/// Whether the card of an incident looks the same with both diagnoses.
pub(super) fn shows_same_cause(one: Option<&Diagnosis>, other: Option<&Diagnosis>) -> bool {
    one.map(|one| (&one.cause, one.parent)) == other.map(|other| (&other.cause, other.parent))
}
