//! Collects the Kubernetes events of a cluster for Petrel's history.
//! Kubernetes sends an event again for each repetition, so most deliveries only increase a count.

use cluster::objects::{cluster_event, event_times};
use jiff::{SignedDuration, Timestamp};
use kube::core::DynamicObject;
use model::ClusterEvent;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use uuid::Uuid;

/// Minimum time between two updates of a repeated event in the database.
const PAUSE: SignedDuration = SignedDuration::from_secs(60);
/// Maximum number of events to remember. A forgotten event may be stored twice, which is harmless.
const MAX_REMEMBERED_EVENTS: usize = 500_000;
/// So many new events are stored at once. A first list could otherwise fill the memory.
const MAX_BATCH_EVENTS: usize = 1_000;

/// Collects events until they are stored.
#[derive(Debug, Default)]
pub struct Feed {
    stored: HashMap<Uuid, StoredEvent>,
    waiting: HashMap<Uuid, ClusterEvent>,
    /// How many events have begun to wait since the last batch.
    added: usize,
}

#[derive(Debug)]
struct StoredEvent {
    /// How often the event had occurred at `stored_at`.
    count: i32,
    stored_at: Timestamp,
}

impl Feed {
    pub fn see(&mut self, cluster: &str, event: &DynamicObject, now: Timestamp) {
        let Some(uid) = uid(event) else { return };
        let times = event_times(&event.data);
        // Ignore known events. After a lost connection, Kubernetes lists all events again.
        if self.stored.get(&uid).is_some_and(|known| known.count >= times) {
            return;
        }
        match self.waiting.entry(uid) {
            Entry::Occupied(mut waiting) => {
                let waiting = waiting.get_mut();
                if times > waiting.times {
                    (waiting.times, waiting.last) = (times, now);
                }
            }
            Entry::Vacant(place) => {
                place.insert(cluster_event(cluster, &event.data, now));
                self.added += 1;
            }
        }
    }

    pub fn is_full(&self) -> bool {
        self.added >= MAX_BATCH_EVENTS
    }

    /// Forgets an event that the cluster has deleted because it is old.
    pub fn forget(&mut self, event: &DynamicObject) {
        uid(event).and_then(|uid| self.stored.remove(&uid));
    }

    /// Returns the events to store now: new events at once, and repeated events once per minute.
    pub fn take(&mut self, now: Timestamp) -> Vec<ClusterEvent> {
        self.added = 0;
        if self.stored.len() > MAX_REMEMBERED_EVENTS {
            self.stored.clear();
        }
        let stored = &self.stored;
        let is_due = |uid: &Uuid, _: &mut ClusterEvent| {
            stored.get(uid).is_none_or(|known| now.duration_since(known.stored_at) >= PAUSE)
        };
        let due: Vec<(Uuid, ClusterEvent)> = self.waiting.extract_if(is_due).collect();
        self.waiting.shrink_to(2 * self.waiting.len());
        self.stored.extend(
            due.iter().map(|(uid, event)| (*uid, StoredEvent { count: event.times, stored_at: now })),
        );
        due.into_iter().map(|(_, event)| event).collect()
    }
}

fn uid(event: &DynamicObject) -> Option<Uuid> {
    event.metadata.uid.as_deref()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn event(count: i64) -> DynamicObject {
        let about = json!({"kind": "Pod", "namespace": "shop", "name": "cart-5f-x"});
        serde_json::from_value(json!({
            "metadata": {"uid": "7e577e57-0000-4000-8000-000000000001"}, "type": "Warning", "reason": "BackOff",
            "message": "back-off; password=hunter2", "involvedObject": about, "count": count,
            "firstTimestamp": "2026-12-24T12:00:00Z", "lastTimestamp": "2026-12-24T12:05:00Z",
        }))
        .unwrap()
    }

    #[test]
    fn a_repeated_event_is_stored_once_per_minute_and_a_repeated_delivery_never() {
        let mut feed = Feed::default();
        let mut see = |count, second| {
            let now = Timestamp::from_second(second).unwrap();
            feed.see("prod", &event(count), now);
            feed.take(now).iter().map(|event| event.times).collect::<Vec<i32>>()
        };
        assert_eq!(see(1, 0), [1]);
        assert_eq!(see(1, 1), [0; 0], "the same delivery");
        assert_eq!(see(2, 30), [0; 0]);
        assert_eq!(see(9, 61), [9]);
        assert_eq!(see(9, 200), [0; 0], "the list after a lost connection");
        feed.forget(&event(9));
        assert!(feed.stored.is_empty());
    }

    #[test]
    fn an_event_is_stored_without_secrets() {
        let mut feed = Feed::default();
        feed.see("prod", &event(3), Timestamp::UNIX_EPOCH);
        let found = feed.take(Timestamp::UNIX_EPOCH).remove(0);
        assert_eq!(
            (found.name.as_str(), found.reason.as_str(), found.warning),
            ("cart-5f-x", "BackOff", true)
        );
        assert_eq!(found.message, "back-off; password=(hidden)");
        assert_eq!(found.last.duration_since(found.first), SignedDuration::from_mins(5));
    }
}
