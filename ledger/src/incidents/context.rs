//! Reads what Petrel needs before it looks for the cause of an incident and evaluates conditions.

use super::rows::{AlertRow, IncidentRow};
use crate::database::time::{timestamp, utc};
use crate::signed::Signed;
use crate::{Incidents, Result, sql};
use chrono::{DateTime, Utc};
use jiff::{SignedDuration, Timestamp};
use model::action_name;
use model::event::Event;
use model::incident::{Alert, Incident};

/// Longer than the time for which looks share their reads.
const JUST_ENDED: SignedDuration = SignedDuration::from_secs(10);

/// The surroundings of an incident.
#[derive(Clone, Debug, PartialEq)]
pub struct IncidentContext {
    /// The active alerts, as [`crate::Incidents::alerts`] returns them.
    pub alerts: Vec<(Alert, Event)>,
    /// Other open incidents of the same group.
    pub others: Vec<Incident>,
    /// Whether an incident of the same group has ended.
    pub has_history: bool,
    /// Whether a run changes, verifies or undoes the object, so that rules must leave it alone.
    /// Drills do not count, nor do runs that wait for a person or for the end of a temporary change.
    pub is_held: bool,
    /// Whether a run at the object is open or has just ended, so that earlier reads can be outdated.
    pub has_recent_run: bool,
    /// When this database first got a version of Petrel with shipped rules.
    pub pack_installed_at: Timestamp,
}

type ContextRow = (Vec<AlertRow>, Vec<Signed<IncidentRow>>, bool, bool, bool, Option<DateTime<Utc>>);

impl Incidents<'_> {
    pub async fn context(self, incident: &Incident) -> Result<IncidentContext> {
        let now = self.now();
        let query = sqlx::query_as(
            "/* incident.context */ select
                 array(select alert from first_alerts($1) as alert),
                 array(select i from incident i
                     where ended_at is null and group_key between $2 and $2 and id <> $1 order by group_key limit 10),
                 exists (select from incident where group_key = $2 and ended_at is not null),
                 exists (select from run u where ended_at is null and started_at is not null and question is null
                     and ($3 = any (watched) or not frees_target and (u.target = $3 or $3 = any (targets || objects)))
                     and (select r.action from request r where r.id = u.request) <> $4),
                 exists (select from run where ended_at is null and started_at is not null
                     and (target = $3 or $3 = any (watched || targets || objects)))
                 or exists (select from run where ended_at between $5 and $6 and started_at is not null
                     and (target = $3 or $3 = any (watched || targets || objects))),
                 (select min(installed_on) from _sqlx_migrations where version >= 330)",
        )
        .bind(incident.id.0)
        .bind(incident.group.key())
        .bind(incident.group.target().map(|target| target.key()))
        .bind(action_name::DRILL)
        .bind(utc(now - JUST_ENDED))
        .bind(utc(now + JUST_ENDED));
        let (alerts, others, has_history, is_held, has_recent_run, installed_at): ContextRow =
            query.fetch_one(&self.pool).await.map_err(sql("read the context of an incident"))?;
        Ok(IncidentContext {
            alerts: alerts.into_iter().filter_map(|row| row.with_event(&self)).collect(),
            others: self.signed_incidents(others).into_iter().map(|(other, _)| other).collect(),
            has_history,
            is_held,
            has_recent_run,
            pack_installed_at: installed_at.map_or(Timestamp::MIN, timestamp),
        })
    }
}
