//! A cache for values that are slow to read, such as lists from clusters. Readers get the cached
//! value immediately, and a background task refreshes it when it is stale.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The cache drops values that nobody has read for this long.
const FORGOTTEN: Duration = Duration::from_secs(3600);

/// A cache by key. Clones share the same cached values.
pub struct Cache<K, V>(Arc<Mutex<HashMap<K, CacheEntry<V>>>>);

struct CacheEntry<V> {
    value: watch::Sender<Option<V>>,
    used: Instant,
    /// When the last read of the value started.
    read: Option<Instant>,
}

impl<K, V> Clone for Cache<K, V> {
    fn clone(&self) -> Self {
        Cache(self.0.clone())
    }
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache(Arc::default())
    }
}

impl<K, V> Cache<K, V>
where
    K: Clone + Eq + Hash + Send + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Returns the cached value. If it is older than `fresh`, `read` replaces it in the background.
    /// If there is no value yet, waits for the first read, but no longer than `patience`.
    pub async fn get(
        &self,
        key: K,
        fresh: Duration,
        patience: Duration,
        read: impl Future<Output = V> + Send + 'static,
    ) -> Option<V> {
        let (cell, is_due) = self.get_and_claim_refresh(&key, fresh);
        let mut values = cell.subscribe();
        let known = values.borrow().clone();
        if is_due {
            tokio::spawn(async move { cell.send_replace(Some(read.await)) });
        }
        if known.is_some() {
            return known;
        }
        tokio::time::timeout(patience, values.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
    }

    /// Like [`Cache::get`], but also waits for the read that replaces an old value.
    pub async fn get_newest(
        &self,
        key: K,
        fresh: Duration,
        patience: Duration,
        read: impl Future<Output = V> + Send + 'static,
    ) -> Option<V> {
        let (cell, is_due) = self.get_and_claim_refresh(&key, fresh);
        let mut values = cell.subscribe();
        if is_due {
            tokio::spawn(async move { cell.send_replace(Some(read.await)) });
            let _ = tokio::time::timeout(patience, values.changed()).await;
        }
        values.borrow().clone()
    }

    /// Drops a value whose last read is older than `age`, so that `get` waits for a new one.
    pub fn expire(&self, key: &K, age: Duration) {
        let mut all = self.lock();
        if all.get(key).and_then(|entry| entry.read).is_some_and(|read| read.elapsed() >= age) {
            all.remove(key);
        }
    }

    /// Returns the cell of a value, and whether the caller must read a new one.
    fn get_and_claim_refresh(&self, key: &K, fresh: Duration) -> (watch::Sender<Option<V>>, bool) {
        let now = Instant::now();
        let mut all = self.lock();
        all.retain(|_, entry| now.duration_since(entry.used) < FORGOTTEN);
        let entry = all.entry(key.clone()).or_insert_with(|| CacheEntry {
            value: watch::Sender::new(None),
            used: now,
            read: None,
        });
        entry.used = now;
        let is_due = entry.read.is_none_or(|read| now.duration_since(read) >= fresh);
        if is_due {
            entry.read = Some(now);
        }
        (entry.value.clone(), is_due)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<K, CacheEntry<V>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[tokio::test]
    async fn a_value_is_read_once_until_it_is_old() {
        let cache = Cache::default();
        assert_eq!(cache.get("a", HOUR, HOUR, async { 1 }).await, Some(1));
        assert_eq!(cache.get("a", HOUR, HOUR, async { 2 }).await, Some(1));
        assert_eq!(cache.get("b", HOUR, HOUR, async { 3 }).await, Some(3));
    }

    #[tokio::test]
    async fn an_old_value_is_returned_at_once_and_then_replaced() {
        let cache = Cache::default();
        cache.get("a", HOUR, HOUR, async { 1 }).await;
        let (done, wait) = tokio::sync::oneshot::channel();
        let read = async {
            let _ = done.send(());
            2
        };
        assert_eq!(cache.get("a", Duration::ZERO, HOUR, read).await, Some(1));
        wait.await.unwrap();
        tokio::task::yield_now().await;
        assert_eq!(cache.get("a", HOUR, HOUR, async { 3 }).await, Some(2));
    }

    #[tokio::test]
    async fn all_readers_wait_for_the_first_value_and_none_gets_an_expired_one() {
        let cache = Cache::default();
        let both =
            tokio::join!(cache.get("a", HOUR, HOUR, async { 1 }), cache.get("a", HOUR, HOUR, async { 2 }));
        assert_eq!(both, (Some(1), Some(1)));
        cache.expire(&"a", Duration::ZERO);
        assert_eq!(cache.get("a", HOUR, HOUR, async { 3 }).await, Some(3));
    }

    #[tokio::test]
    async fn nobody_waits_for_ever() {
        let cache: Cache<&str, ()> = Cache::default();
        assert_eq!(cache.get("a", HOUR, Duration::ZERO, std::future::pending()).await, None);
    }
}
