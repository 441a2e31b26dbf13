//! Statistics about healing. They ignore incidents and healings without a valid signature.
//!
//! An ended incident never changes, so only the audit log knows that its problem has returned.

use super::rows::{AttemptRow, IncidentRow};
use crate::database::time::{timestamp, utc};
use crate::signed::Signed;
use crate::{Incidents, Result, sql};
use futures::TryStreamExt;
use jiff::{SignedDuration, Timestamp};
use model::RequestId;
use model::incident::{End, Healing, HealingResult, Incident};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use uuid::Uuid;

/// How long Petrel suggests a fix that has helped.
const FIX_HISTORY_PERIOD: SignedDuration = SignedDuration::from_hours(90 * 24);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RuleFigures {
    pub rule: String,
    /// Number of healings that started.
    pub begun: i64,
    /// Number of healings that helped.
    pub healed: i64,
    /// Number of healings that did not help.
    pub ineffective: i64,
    /// Number of healings with a request that was rolled back.
    pub rolled_back: i64,
    /// Number of healings that were denied, expired or cancelled.
    pub not_done: i64,
    /// Median time from detection to the first request, in seconds. All medians cover only
    /// incidents that the rule has healed.
    pub propose_s: Option<f64>,
    /// Median time from the first request to its approval, in seconds.
    pub approve_s: Option<f64>,
    /// Median time from the approval to the first step, in seconds.
    pub act_s: Option<f64>,
    /// Median time from detection to the end of the incident, in seconds.
    pub recover_s: Option<f64>,
}

/// How often an action has helped in earlier incidents.
#[derive(Clone, Debug, PartialEq)]
pub struct ActionSuccessRate {
    pub action: String,
    pub helped: i64,
    pub tried: i64,
    /// The last request that helped, and when it was made.
    pub last: (RequestId, Timestamp),
}

impl Incidents<'_> {
    /// Returns up to 3 actions that helped in similar incidents, the most useful first. Similar
    /// means the same target, or the same alert in the same namespace.
    pub async fn helped_before(self, incident: &Incident) -> Result<Vec<ActionSuccessRate>> {
        let db_error = sql("find earlier fixes");
        let query = sqlx::query_scalar!(
            r#"/* incident.helped */ select i as "incident!: Signed<IncidentRow>" from incident i
               where id <> $3 and id in (
                   select incident from
                       (select incident from attempt where cluster = $1 and at > $2 order by at desc limit 200) a)"#,
            incident.group.cluster(),
            utc(incident.times.began - FIX_HISTORY_PERIOD),
            incident.id.0
        );
        let rows = query.fetch_all(&self.pool).await.map_err(db_error)?;
        let earlier = self.signed_incidents(rows).into_iter().map(|(earlier, _)| earlier);
        let healings = earlier.filter(|earlier| is_similar(earlier, incident)).flat_map(|one| one.healings);
        let results = healings.filter_map(|healing| match healing.proven_result()? {
            HealingResult::Effective => Some((healing.request.0, true)),
            HealingResult::Ineffective => Some((healing.request.0, false)),
            HealingResult::NotDone => None,
        });
        let results: HashMap<Uuid, bool> = results.collect();
        let query = sqlx::query!(
            r#"select id, action, created_at,
                   exists (select from entry e where e.request = r.id and e.kind = 'incident.not_helped') as "has_failed!"
               from request r where id = any ($1) order by created_at"#,
            &results.keys().copied().collect::<Vec<_>>()
        );
        let mut actions: BTreeMap<String, (i64, Vec<(RequestId, Timestamp)>)> = BTreeMap::new();
        for row in query.fetch_all(&self.pool).await.map_err(db_error)? {
            let (tried, helped) = actions.entry(row.action).or_default();
            *tried += 1;
            if results[&row.id] && !row.has_failed {
                helped.push((RequestId(row.id), timestamp(row.created_at)));
            }
        }
        let helped = actions.into_iter().filter_map(|(action, (tried, helped))| {
            Some(ActionSuccessRate { action, helped: helped.len() as i64, tried, last: *helped.last()? })
        });
        let mut helped: Vec<ActionSuccessRate> = helped.collect();
        helped.sort_by_key(|one| (Reverse(one.helped), one.tried));
        helped.truncate(3);
        Ok(helped)
    }

    /// Returns statistics for each rule, based on healings since a time.
    pub async fn rule_figures(self, since: Timestamp) -> Result<Vec<RuleFigures>> {
        let query = sqlx::query!(
            r#"select a as "attempt!: Signed<AttemptRow>", a.result,
                   exists (select from entry e where e.request = a.id and e.kind = 'incident.not_helped') as "has_failed!",
                   -- A join would read all incidents.
                   (select i from incident i where i.id = a.incident) as "incident: Signed<IncidentRow>"
               from attempt a where a.at >= $1"#,
            utc(since)
        );
        let mut rows = query.fetch(&self.pool);
        let mut rules: BTreeMap<String, (RuleFigures, [Vec<f64>; 4])> = BTreeMap::new();
        while let Some(row) = rows.try_next().await.map_err(sql("read statistics about rules"))? {
            let id = RequestId(row.attempt.unverified().id);
            let (attempt, incident) =
                (AttemptRow::open(row.attempt, &self), self.signed_incidents(row.incident).pop());
            let Some((attempt, (incident, _))) = attempt.zip(incident) else { continue };
            let (figures, durations) = rules.entry(attempt.rule).or_default();
            figures.begun += 1;
            figures.rolled_back += i64::from(attempt.rolled_back);
            // Only the incident knows whether the alert of a rule without `verify` ended in time.
            let healing = incident.healings.iter().find(|healing| healing.request == id);
            let at_its_end = row.result.as_deref().and_then(HealingResult::named);
            match healing.map_or(at_its_end, Healing::proven_result) {
                Some(HealingResult::Effective) if !row.has_failed => {
                    figures.healed += 1;
                    for (all, duration) in durations.iter_mut().zip(durations_of(&incident)) {
                        all.extend(duration);
                    }
                }
                Some(HealingResult::Effective | HealingResult::Ineffective) => figures.ineffective += 1,
                Some(HealingResult::NotDone) => figures.not_done += 1,
                None => {}
            }
        }
        let rules = rules.into_iter().map(|(rule, (figures, durations))| {
            let [propose_s, approve_s, act_s, recover_s] = durations.map(median);
            RuleFigures { rule, propose_s, approve_s, act_s, recover_s, ..figures }
        });
        let mut rules: Vec<RuleFigures> = rules.collect();
        rules.sort_by_key(|rule| Reverse(rule.begun));
        Ok(rules)
    }

    /// Counts the incidents that opened since a time, grouped by how they ended. Incidents that
    /// have not ended count as `open`.
    pub async fn incident_figures(self, since: Timestamp) -> Result<Vec<(String, i64)>> {
        let failed = sqlx::query_scalar!(
            "select request from entry where kind = 'incident.not_helped' and at >= $1",
            utc(since)
        );
        let failed = failed.fetch_all(&self.pool).await.map_err(sql("read the fixes that did not help"))?;
        let failed: HashSet<Uuid> = failed.into_iter().flatten().collect();
        let query = sqlx::query_scalar!(
            r#"select i as "incident!: Signed<IncidentRow>" from incident i where opened_at >= $1"#,
            utc(since)
        );
        let mut rows = query.fetch(&self.pool);
        let mut ends: BTreeMap<&str, i64> = BTreeMap::new();
        let mut count = |incident: Incident| {
            let end = match incident.end {
                None => "open",
                Some(End::Healed { request }) if failed.contains(&request.0) => "returned",
                Some(End::Healed { .. }) => "healed",
                Some(End::TakenOver { .. }) => "taken_over",
                Some(End::Escalated { .. }) => "escalated",
                Some(End::Itself) => "itself",
                Some(End::Expired) => "expired",
            };
            *ends.entry(end).or_default() += 1;
        };
        let mut symptoms = Vec::new();
        while let Some(row) = rows.try_next().await.map_err(sql("read statistics about incidents"))? {
            match IncidentRow::open(row, &self) {
                Some((incident, handling)) if handling.parent().is_some() => {
                    symptoms.push((incident, handling))
                }
                Some((incident, _)) => count(incident),
                None => {}
            }
        }
        drop(rows);
        self.credit_fixes_of_causes(&mut symptoms).await?;
        for (symptom, _) in symptoms {
            count(symptom);
        }
        let mut ends: Vec<(String, i64)> = ends.into_iter().map(|(end, count)| (end.into(), count)).collect();
        ends.sort_by_key(|(_, count)| Reverse(*count));
        Ok(ends)
    }
}

fn is_similar(earlier: &Incident, incident: &Incident) -> bool {
    earlier.group == incident.group
        || earlier.group.namespace() == incident.group.namespace()
            && !earlier.names.is_disjoint(&incident.names)
}

/// Returns the durations of [`RuleFigures`] for one incident, in seconds and in the same order.
fn durations_of(incident: &Incident) -> [Option<f64>; 4] {
    let times = &incident.times;
    let detected = Some(times.detected);
    [
        (detected, times.proposed),
        (times.proposed, times.approved),
        (times.approved, times.acted),
        (detected, incident.recovered_at()),
    ]
    .map(|(from, to)| Some(to?.duration_since(from?).as_secs_f64()))
}

fn median(mut seconds: Vec<f64>) -> Option<f64> {
    seconds.sort_by(f64::total_cmp);
    let (lower, upper) = (seconds.get(seconds.len().checked_sub(1)? / 2)?, seconds.get(seconds.len() / 2)?);
    Some((lower + upper) / 2.0)
}

#[cfg(test)]
mod tests {
    use super::median;

    #[test]
    fn the_median_of_an_even_number_of_values_is_between_the_middle_ones() {
        assert_eq!(median(vec![]), None);
        assert_eq!(median(vec![9.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![9.0, 1.0, 2.0, 3.0]), Some(2.5));
    }
}
