//! The history of Kubernetes events. Each day has its own partition, so deleting old days is cheap.

use crate::database::rows::without_nul;
use crate::database::time::{timestamp, utc};
use crate::{Inventory, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::{ClusterEvent, EventSearch, family};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Events older than this are not stored, because there may be no partition for them.
const MAX_EVENT_AGE: SignedDuration = SignedDuration::from_hours(24);
/// A search first reads only the events of this most recent period. Most searches find enough
/// there, and planning a query for all partitions takes longer than running it.
const FIRST_SEARCH_PERIOD: SignedDuration = SignedDuration::from_hours(12);

impl Inventory<'_> {
    /// Stores events in one statement. A repeated event updates its row of the same day.
    pub async fn store_cluster_events(self, events: &[ClusterEvent], now: Timestamp) -> Result<()> {
        // Sort the rows, so that two replicas lock them in the same order.
        let mut rows = BTreeMap::new();
        for event in events.iter().filter(|event| event.last > now - MAX_EVENT_AGE) {
            let last = event.last.min(now);
            let (day, series) = (utc(last).date_naive().to_string(), series(event));
            let mut row = json!(ClusterEvent {
                last,
                first: event.first.max(Timestamp::UNIX_EPOCH).min(last),
                ..event.clone()
            });
            row["day"] = json!(day);
            row["series"] = json!(series);
            row["family"] = json!(family(&event.kind, &event.name));
            rows.insert((day, series), row);
        }
        if rows.is_empty() {
            return Ok(());
        }
        let query = sqlx::query!(
            "/* cluster_event.store */ insert into cluster_event as stored (
                 day, series, cluster, namespace, kind, name, family,
                 reason, message, warning, times, first, last)
             select
                 day, series, cluster, namespace, kind, name, family,
                 reason, message, warning, times, first, last
             from json_populate_recordset(null::cluster_event, $1::text::json)
             on conflict (day, series) do update
             set times = greatest(stored.times, excluded.times),
                 first = least(stored.first, excluded.first),
                 last = greatest(stored.last, excluded.last)",
            without_nul(&rows.into_values().collect::<Value>().to_string())
        );
        query.execute(&self.pool).await.map_err(sql("store the events of a cluster"))?;
        Ok(())
    }

    /// Finds events, newest first. An event that lasts for several days appears once per day.
    pub async fn cluster_events(self, search: &EventSearch) -> Result<Vec<ClusterEvent>> {
        let now = self.now();
        let middle = search.since.max(now - FIRST_SEARCH_PERIOD);
        let mut events = Vec::new();
        // Search beyond `now` too. Events can have times in the future, because the clocks of
        // replicas differ.
        for [since, until] in [[middle, now + FIRST_SEARCH_PERIOD], [search.since, middle]] {
            let missing = search.limit as usize - events.len();
            if missing > 0 && since < until {
                events.extend(self.cluster_events_between(search, since, until, missing).await?);
            }
        }
        Ok(events)
    }

    async fn cluster_events_between(
        self,
        search: &EventSearch,
        since: Timestamp,
        until: Timestamp,
        limit: usize,
    ) -> Result<Vec<ClusterEvent>> {
        let failed = sql("search events");
        let object = search.object.as_ref();
        let (words, pattern) = search.text.as_deref().map(words).unzip();
        let mut tx = self.begin().await.map_err(failed)?;
        // Filters are optional, so a generic query plan would be slow for most searches.
        let query = sqlx::query("set local plan_cache_mode = force_custom_plan");
        query.execute(&mut *tx).await.map_err(failed)?;
        let query = sqlx::query!(
            r#"/* cluster_event.search */
               select cluster, namespace, kind, name, reason, message, warning, times, first, last from cluster_event
               where cluster = $1 and last >= $2 and last < $3
                 and day between ($2::timestamptz at time zone 'UTC')::date and ($3::timestamptz at time zone 'UTC')::date
                 and ($4::text is null or namespace = $4)
                 and ($5::text is null or family = $5)
                 and ($6::text is null or name = $6 or starts_with(name, $6 || '-'))
                 and ($7::text is null or reason = $7)
                 -- The index finds the words. Their order is cheaper to check with a pattern.
                 and ($8::text is null or event_words(message) @@ to_tsquery('simple', $8) and message ~* $9)
                 and (not $10::boolean or warning or reason in ('SuccessfulRescale', 'TriggeredScaleUp', 'Preempted',
                     'NodeNotReady', 'NodeNotSchedulable', 'NodeSchedulable', 'Rebooted', 'RemovingNode'))
               order by day desc, last desc limit $11"#,
            search.cluster,
            utc(since),
            utc(until),
            search.namespace.as_deref(),
            object.map(|(kind, name)| family(kind, name)),
            object.map(|(_, name)| name.as_str()),
            search.reason.as_deref(),
            words,
            pattern,
            search.important,
            limit as i64
        );
        let rows = query.fetch_all(&mut *tx).await.map_err(failed)?;
        tx.commit().await.map_err(failed)?;
        let events = rows.into_iter().map(|row| ClusterEvent {
            cluster: row.cluster,
            namespace: row.namespace,
            kind: row.kind,
            name: row.name,
            reason: row.reason,
            message: row.message,
            warning: row.warning,
            times: row.times,
            first: timestamp(row.first),
            last: timestamp(row.last),
        });
        Ok(events.collect())
    }

    /// Creates the partitions of the next days, and drops partitions older than `days`. Returns how
    /// many it dropped. Events cannot be stored without a partition for their day.
    pub async fn rotate_cluster_events(self, days: u32) -> Result<i32> {
        let query = sqlx::query_scalar!(r#"select rotate_cluster_events($1) as "dropped!""#, days as i32);
        query.fetch_one(&self.pool).await.map_err(sql("create and drop partitions for events"))
    }
}

/// Returns an id that all repetitions of an event share.
fn series(event: &ClusterEvent) -> Uuid {
    let ClusterEvent { cluster, namespace, kind, name, reason, message, .. } = event;
    let hash = Sha256::digest(json!([cluster, namespace, kind, name, reason, message]).to_string());
    Uuid::from_slice(&hash[..16]).unwrap_or_default()
}

/// Converts search words to a full-text query for their prefixes: `exit co` becomes
/// `exit:* & co:*`. Also returns a pattern that checks the order of the words.
fn words(text: &str) -> (String, String) {
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let words: Vec<String> = words.map(str::to_lowercase).collect();
    // Match numbers exactly, not by prefix. A prefix such as `7` would match thousands of index
    // entries.
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let term = |word: &String| if is_number(word) { word.clone() } else { format!("{word}:*") };
    let query = words.iter().map(term).collect::<Vec<_>>().join(" & ");
    (query, format!("(^|[^[:alnum:]]){}", words.join("[[:alnum:]]*[^[:alnum:]]+")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_search_contains_only_words() {
        assert_eq!(super::words("Exit-code: 137 | !x & (y").0, "exit:* & code:* & 137 & x:* & y:*");
        let pattern = "(^|[^[:alnum:]])drop[[:alnum:]]*[^[:alnum:]]+it";
        assert_eq!(super::words("'); drop .* it"), ("drop:* & it:*".into(), pattern.into()));
        assert_eq!(super::words("!?").0, "");
    }
}
