//! Lets the looks at the incidents of a storm use each other's reads.
//!
//! A look uses a read only if that began after the look had become due, and is a few seconds old at
//! most. So the read is one that the look could have made itself, if it had not waited for its turn.

use super::source::Read;
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// How often a task drops the reads that are too old.
const SWEEP_EVERY: Duration = Duration::from_secs(2);

/// Names a read in a cluster. Texts are namespaces.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    IsCurrent,
    TroubledNodes,
    Pods(String),
    Outlines(String),
    EmptyServices(String),
    Changes(String, Option<Timestamp>),
    Stored(Read),
    Asked(Read),
    /// All objects of a kind, from which each look takes those of its workload.
    List(&'static str, String),
    Looks(String),
}

impl Key {
    fn max_age(&self) -> SignedDuration {
        match self {
            // Lists cost most, and the watcher confirms the release that a look finds in them.
            Key::List(..) | Key::Looks(_) => SignedDuration::from_secs(5),
            _ => SignedDuration::from_secs(1),
        }
    }
}

struct Slot {
    /// The look that has made it.
    look: u64,
    /// The read began at this time or later.
    began: Timestamp,
    drop_at: Instant,
    value: Arc<dyn Any + Send + Sync>,
}

#[derive(Default)]
struct Slots {
    all: BTreeMap<(String, Key), Slot>,
    is_swept: bool,
}

/// The recent reads that Petrel has made with its own rights. Clones share them.
#[derive(Clone, Default)]
pub struct SharedReads(Arc<Mutex<Slots>>);

/// Says which reads of other looks a question may use.
#[derive(Clone)]
pub struct Sharing {
    pub reads: SharedReads,
    /// Only reads that began after this time count.
    pub after: Timestamp,
}

/// What one look sees of the [`SharedReads`].
#[derive(Clone)]
pub(super) struct Share {
    sharing: Sharing,
    look: u64,
    cluster: String,
    pub now: Timestamp,
}

impl Share {
    /// Without `sharing`, the look only reuses its own reads.
    pub fn new(sharing: Option<Sharing>, cluster: &str, now: Timestamp) -> Share {
        static LOOKS: AtomicU64 = AtomicU64::new(0);
        let sharing = sharing.unwrap_or_else(|| Sharing { reads: SharedReads::default(), after: now });
        Share { sharing, look: LOOKS.fetch_add(1, Relaxed), cluster: cluster.into(), now }
    }

    /// Stops using the reads of other looks that began before `time`.
    pub fn not_before(&mut self, time: Timestamp) {
        let after = time.checked_sub(SignedDuration::from_nanos(1)).unwrap_or(time);
        self.sharing.after = self.sharing.after.max(after);
    }

    /// Returns the result of a recent or running read, or else that of `read`. Shares no error.
    pub async fn get<T: Send + Sync + 'static, E>(
        &self,
        key: Key,
        read: BoxFuture<'_, Result<T, E>>,
    ) -> Result<Arc<T>, E> {
        let cell = self.slot::<OnceCell<Arc<T>>>(key);
        cell.get_or_try_init(move || async move { read.await.map(Arc::new) }).await.cloned()
    }

    /// Whether [`Share::get`] would find a read.
    pub fn has(&self, key: Key) -> bool {
        let slots = self.sharing.reads.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (self.cluster.clone(), key);
        slots.all.get(&key).is_some_and(|slot| self.may_use(&key.1, slot))
    }

    /// Counts this look. Returns the number of earlier ones in the namespace that one list could
    /// have served together with it.
    pub fn count_look(&self, namespace: &str) -> usize {
        self.slot::<AtomicUsize>(Key::Looks(namespace.into())).fetch_add(1, Relaxed)
    }

    fn may_use(&self, key: &Key, slot: &Slot) -> bool {
        slot.look == self.look
            || slot.began > self.sharing.after && self.now.duration_since(slot.began) <= key.max_age()
    }

    fn slot<T: Default + Send + Sync + 'static>(&self, key: Key) -> Arc<T> {
        let shared = &self.sharing.reads.0;
        let mut slots = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (self.cluster.clone(), key);
        let known = slots.all.get(&key).filter(|slot| self.may_use(&key.1, slot));
        if let Some(value) = known.and_then(|slot| slot.value.clone().downcast::<T>().ok()) {
            return value;
        }
        let (value, drop_at) = (Arc::new(T::default()), Instant::now() + key.1.max_age().unsigned_abs());
        slots.all.insert(key, Slot { look: self.look, began: self.now, drop_at, value: value.clone() });
        if !std::mem::replace(&mut slots.is_swept, true) {
            tokio::spawn(sweep(Arc::downgrade(shared)));
        }
        value
    }
}

/// Drops old reads until none is left.
async fn sweep(shared: Weak<Mutex<Slots>>) {
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        let Some(shared) = shared.upgrade() else { return };
        let (mut slots, now) = (shared.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        slots.all.retain(|_, slot| now < slot.drop_at);
        if slots.all.is_empty() {
            slots.is_swept = false;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples::at;

    /// Returns the second in which the read began that a look gets.
    async fn read(reads: &SharedReads, cluster: &str, due: i64, now: i64) -> i64 {
        let share = Share::new(Some(Sharing { reads: reads.clone(), after: at(due) }), cluster, at(now));
        let own = Box::pin(std::future::ready(Ok::<i64, ()>(now)));
        *share.get(Key::List("Pod", "shop".into()), own).await.unwrap()
    }

    #[tokio::test]
    async fn a_look_uses_only_recent_reads_of_its_cluster_that_began_after_it_became_due() {
        for (cluster, due, now, expected) in
            [("a", 9, 12, 10), ("b", 9, 12, 12), ("a", 10, 12, 12), ("a", 11, 12, 12), ("a", 9, 16, 16)]
        {
            let reads = SharedReads::default();
            read(&reads, "a", 0, 10).await;
            assert_eq!(read(&reads, cluster, due, now).await, expected, "{cluster}, {due}, {now}");
        }
    }

    #[tokio::test]
    async fn a_failed_read_is_made_again() {
        let share = Share::new(None, "a", at(0));
        for result in [Err("down"), Ok(1_u8)] {
            let found = share.get(Key::IsCurrent, Box::pin(std::future::ready(result))).await;
            assert_eq!(found.map(|value| *value), result);
        }
    }
}
