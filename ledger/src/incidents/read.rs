//! Reads incidents and alerts.

use super::rows::{AlertRow, IncidentRow, SilenceRow};
use crate::database::connection::DbConnection;
use crate::database::time::utc;
use crate::requests::view::PAGES;
use crate::signed::Signed;
use crate::{Incidents, Result, sql};
use chrono::{DateTime, Utc};
use futures::TryStreamExt;
use jiff::Timestamp;
use model::IncidentId;
use model::event::{Event, Fingerprint};
use model::incident::{Alert, End, Group, Handling, Incident, Silence};
use sqlx::{AssertSqlSafe, Postgres, QueryBuilder};
use uuid::Uuid;

/// Selects incidents. Each field narrows the selection.
#[derive(Clone, Debug, Default)]
pub struct IncidentFilter {
    /// Selects only incidents that have not ended.
    pub open: bool,
    pub cluster: Option<String>,
    pub namespace: Option<String>,
    pub group: Option<Group>,
    /// Selects incidents that opened at this time or later.
    pub since: Option<Timestamp>,
    /// Selects incidents that opened before this time.
    pub before: Option<Timestamp>,
    /// Selects incidents that this person has taken over, also in an earlier incident.
    pub taken_by: Option<String>,
    /// Maximum number of incidents, newest first.
    pub limit: u32,
}

impl IncidentFilter {
    /// Begins a statement that selects `columns` of the matching incidents.
    fn select(&self, columns: &'static str) -> QueryBuilder<Postgres> {
        let mut query = QueryBuilder::new(format!("select {columns} from incident i where true"));
        if self.open {
            query.push(" and ended_at is null");
        }
        if let Some(cluster) = &self.cluster {
            query.push(" and cluster = ").push_bind(cluster);
        }
        if let Some(namespace) = &self.namespace {
            query.push(" and namespace = ").push_bind(namespace);
        }
        if let Some(group) = &self.group {
            query.push(" and group_key = ").push_bind(group.key());
        }
        if let Some(since) = self.since {
            query.push(" and opened_at >= ").push_bind(utc(since));
        }
        if let Some(before) = self.before {
            query.push(" and opened_at < ").push_bind(utc(before));
        }
        if let Some(person) = &self.taken_by {
            query.push(" and ").push_bind(person).push(" = any(taken_by)");
        }
        query
    }
}

impl Incidents<'_> {
    /// Lists the ids and groups of incidents in the order in which people should see them: all open
    /// ones, the most severe and then the newest first. Up to `filter.limit` ended ones follow,
    /// newest first. Checks no signatures, so show only what [`crate::Incidents::incidents_with`] returns.
    pub async fn rank_incidents(self, filter: &IncidentFilter) -> Result<Vec<(IncidentId, Group)>> {
        let mut queries = vec![filter.select("id, group_key")];
        queries[0].push(" and ended_at is null order by severity desc, opened_at desc, id");
        if !filter.open {
            let mut ended = filter.select("id, group_key");
            ended.push(" and ended_at is not null order by opened_at desc, id limit ").push(filter.limit);
            queries.push(ended);
        }
        let mut ranked = Vec::new();
        for mut query in queries {
            let query = query.build_query_as::<(Uuid, String)>();
            let rows = query.fetch_all(&self.pool).await.map_err(sql("list incidents"))?;
            let parse = |(id, key): (Uuid, String)| Some((IncidentId(id), serde_json::from_str(&key).ok()?));
            ranked.extend(rows.into_iter().filter_map(parse));
        }
        Ok(ranked)
    }

    /// Returns the incidents with these ids, in the same order.
    pub async fn incidents_with(self, ids: &[IncidentId]) -> Result<Vec<(Incident, Handling)>> {
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i
               where id = any ($1) order by array_position($1, id)"#,
            &ids.iter().map(|id| id.0).collect::<Vec<_>>()
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list incidents"))?;
        Ok(self.signed_incidents(rows))
    }

    /// Gives symptoms the end that people see: healed, if the fix of their cause has ended them.
    pub async fn credit_fixes_of_causes(self, all: &mut [(Incident, Handling)]) -> Result<()> {
        let cause_of = |incident: &Incident, handling: &Handling| {
            handling.parent().filter(|_| incident.end == Some(End::Itself))
        };
        let ids = Vec::from_iter(all.iter().filter_map(|(incident, handling)| cause_of(incident, handling)));
        if ids.is_empty() {
            return Ok(());
        }
        let causes = self.incidents_with(&ids).await?;
        for (incident, handling) in all {
            if let Some((cause, _)) = causes.iter().find(|(cause, _)| handling.parent() == Some(cause.id)) {
                incident.end = incident.end_as_symptom_of(cause);
            }
        }
        Ok(())
    }

    /// Returns a page of incidents that opened since a time, oldest first. `after` is the last
    /// incident of the previous page.
    pub async fn incidents_since(
        self,
        since: Timestamp,
        after: Option<IncidentId>,
        limit: u32,
    ) -> Result<Vec<(Incident, Handling)>> {
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "select i from incident i
             where opened_at >= $1 and ($2::uuid is null or id > $2) order by id limit {limit}"
        )))
        .bind(utc(since))
        .bind(after.map(|id| id.0));
        let rows: Vec<Signed<IncidentRow>> =
            query.fetch_all(&self.pool).await.map_err(sql("list incidents"))?;
        Ok(self.signed_incidents(rows))
    }

    pub async fn incident(self, id: IncidentId) -> Result<Option<(Incident, Handling)>> {
        Ok(self.signed_incidents(self.incident_row(id).await?).pop())
    }

    pub(super) async fn incident_row(self, id: IncidentId) -> Result<Option<Signed<IncidentRow>>> {
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i where id = $1"#,
            id.0
        );
        query.fetch_optional(&self.pool).await.map_err(sql("read an incident"))
    }

    /// Returns the newest incidents, either all or only open ones.
    pub async fn list(self, open: bool, limit: u32) -> Result<Vec<(Incident, Handling)>> {
        self.find_incidents(&IncidentFilter { open, limit, ..IncidentFilter::default() }).await
    }

    /// Returns the newest incidents that match a filter.
    pub async fn find_incidents(self, filter: &IncidentFilter) -> Result<Vec<(Incident, Handling)>> {
        let (most, mut found, mut before) = (filter.limit as usize, Vec::new(), None::<DateTime<Utc>>);
        for _ in 0..PAGES {
            let rows = self.incident_page(filter, before).await?;
            before = rows.last().map(|(_, opened_at)| *opened_at);
            let is_last = rows.len() < most;
            found.extend(self.signed_incidents(rows.into_iter().map(|(row, _)| row)));
            if is_last || found.len() >= most {
                break;
            }
        }
        found.truncate(most);
        Ok(found)
    }

    /// Reads one page, with the time when each incident opened. Forged incidents are included.
    async fn incident_page(
        self,
        filter: &IncidentFilter,
        before: Option<DateTime<Utc>>,
    ) -> Result<Vec<(Signed<IncidentRow>, DateTime<Utc>)>> {
        let mut query = filter.select("i, opened_at");
        if let Some(before) = before {
            query.push(" and opened_at < ").push_bind(before);
        }
        query.push(" order by opened_at desc, id limit ").push(filter.limit);
        let query = query.build_query_as();
        query.fetch_all(&self.pool).await.map_err(sql("list incidents"))
    }

    /// Returns the incidents that opened in a cluster between two times, oldest first.
    pub async fn incidents_between(
        self,
        cluster: &str,
        from: Timestamp,
        until: Timestamp,
        limit: u32,
    ) -> Result<Vec<(Incident, Handling)>> {
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i
               where cluster = $1 and opened_at between $2 and $3 order by opened_at limit $4"#,
            cluster,
            utc(from),
            utc(until),
            i64::from(limit)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list incidents"))?;
        Ok(self.signed_incidents(rows))
    }

    /// Returns silences that have not ended.
    pub async fn silences(self, now: Timestamp) -> Result<Vec<Silence>> {
        let query = sqlx::query_scalar!(
            r#"select s as "silence!: Signed<SilenceRow>" from silence s where until > $1"#,
            utc(now)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list silences"))?;
        Ok(self.silences_in_force(rows))
    }

    pub(super) fn silences_in_force(self, rows: Vec<Signed<SilenceRow>>) -> Vec<Silence> {
        let signed = self.verified(rows).into_iter();
        Silence::in_force(signed.filter_map(|row| self.parse_or_ignore("silence", &row.doc.0)).collect())
    }

    /// Parses incidents. Leaves out those that cannot be read or have no valid signature.
    pub(crate) fn signed_incidents(
        self,
        rows: impl IntoIterator<Item = Signed<IncidentRow>>,
    ) -> Vec<(Incident, Handling)> {
        rows.into_iter().filter_map(|row| IncidentRow::open(row, &self)).collect()
    }

    /// Finds incidents by the last eight characters of their id. Returns at most 5, newest first.
    pub async fn find_incident(self, short: &str) -> Result<Vec<IncidentId>> {
        let query = sqlx::query_scalar!(
            "select id from incident where right(id::text, 8) = lower($1) order by opened_at desc limit 5",
            short
        );
        let ids = query.fetch_all(&self.pool).await.map_err(sql("find an incident"))?;
        Ok(ids.into_iter().map(IncidentId).collect())
    }

    /// Returns the newest few incidents whose id begins in this way.
    pub async fn beginning_with(self, id: &crate::IdBeginning) -> Result<Vec<IncidentId>> {
        Ok(id.find(&self, "incident").await?.into_iter().map(IncidentId).collect())
    }

    /// Returns those of the incidents that have an alert with all the words, which must be in lower
    /// case. Also searches what a reader may not see, so check each result.
    pub async fn with_alert_words(self, ids: &[IncidentId], words: &[String]) -> Result<Vec<IncidentId>> {
        let query = sqlx::query_scalar(
            "select given.id from unnest($1::uuid[]) as given (id) where exists (
                 select from (select lower(event::text) as text from alert where incident = given.id limit 20) a
                 where (select bool_and(position(word in a.text) > 0) from unnest($2::text[]) as word))",
        );
        let query = query.bind(Vec::from_iter(ids.iter().map(|id| id.0))).bind(words);
        let found: Vec<Uuid> = query.fetch_all(&self.pool).await.map_err(sql("search alerts"))?;
        Ok(found.into_iter().map(IncidentId).collect())
    }

    /// Returns up to 20 active alerts of an incident, each with its last firing event. The oldest
    /// alert of each name and severity comes first, so that many similar alerts hide no others.
    pub async fn alerts(self, id: IncidentId) -> Result<Vec<(Alert, Event)>> {
        let query =
            sqlx::query_scalar!(r#"select alert as "alert!: AlertRow" from first_alerts($1) as alert"#, id.0);
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read alerts"))?;
        Ok(rows.into_iter().filter_map(|row| row.with_event(&self)).collect())
    }

    /// Returns all firing alerts of an incident, or of all incidents, each with its last event.
    pub async fn firing_alerts(self, incident: Option<IncidentId>) -> Result<Vec<(Alert, Event)>> {
        let query = sqlx::query_scalar!(
            r#"select alert as "alert!: AlertRow" from alert
               where is_active and ($1::uuid is null or incident = $1)"#,
            incident.map(|id| id.0)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read alerts"))?;
        let alerts = rows.into_iter().filter_map(|row| row.with_event(&self));
        Ok(alerts.filter(|(alert, _)| alert.firing).collect())
    }

    pub async fn alert(self, fingerprint: Fingerprint) -> Result<Option<Alert>> {
        Ok(self.alert_row(fingerprint).await?.and_then(|row| row.alert(&self)))
    }

    /// Returns the last event that reported the alert as firing.
    pub async fn alert_event(self, fingerprint: Fingerprint) -> Result<Option<Event>> {
        Ok(self.alert_row(fingerprint).await?.and_then(|row| row.event(&self)))
    }

    /// Returns those of these alerts that Petrel knows, whether they fire or have ended.
    pub async fn known_alerts(self, fingerprints: &[Fingerprint]) -> Result<Vec<Alert>> {
        let query = sqlx::query_scalar!(
            r#"select alert as "alert!: AlertRow" from alert where fingerprint = any ($1)"#,
            &fingerprints.iter().map(Fingerprint::to_string).collect::<Vec<_>>()
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read alerts"))?;
        Ok(rows.into_iter().filter_map(|row| row.alert(&self)).collect())
    }

    /// Returns the first alerts of a name that a cluster has reported since a time, also ended ones.
    pub async fn alerts_named(self, cluster: &str, name: &str, since: Timestamp) -> Result<Vec<Alert>> {
        let query = sqlx::query_scalar!(
            r#"select alert as "alert!: AlertRow" from alert
               where cluster = $1 and name = $2 and began_at >= $3 order by began_at limit 200"#,
            cluster,
            name,
            utc(since)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read alerts"))?;
        Ok(rows.into_iter().filter_map(|row| row.alert(&self)).collect())
    }

    async fn alert_row(self, fingerprint: Fingerprint) -> Result<Option<AlertRow>> {
        let query = sqlx::query_scalar!(
            r#"select alert as "alert!: AlertRow" from alert where fingerprint = $1"#,
            fingerprint.to_string()
        );
        query.fetch_optional(&self.pool).await.map_err(sql("read an alert"))
    }

    /// Verifies all incidents, for `petrel audit verify`.
    pub(crate) async fn verify_incidents(self, mut conn: DbConnection) -> Result<()> {
        let query = sqlx::query!(r#"select i as "incident!: Signed<IncidentRow>", ended_at from incident i"#);
        let mut rows = query.fetch(&mut conn);
        while let Some(row) = rows.try_next().await.map_err(sql("check the signatures of rows"))? {
            let Some((incident, _)) = IncidentRow::open(row.incident, &self) else { continue };
            if row.ended_at.is_some() && incident.end.is_none() {
                self.ignore(&format!("incident {}", incident.id), "somebody ended it in the database");
            }
        }
        Ok(())
    }
}
