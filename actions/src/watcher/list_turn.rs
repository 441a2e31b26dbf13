//! Limits how many lists the watchers of a process read at the same time. Each list holds a page in
//! memory, and 30 clusters would otherwise start 540 lists together.

use futures::{Stream, StreamExt, stream};
use kube::runtime::watcher::{Event, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;

static ALL_LISTS: Semaphore = Semaphore::const_new(4);
/// A list loses its turn after this long without progress, so that it cannot block other clusters.
const MAX_IDLE: Duration = Duration::from_secs(10);

/// The permission to read one list. It ends when this value is dropped.
struct ListTurn {
    progress: watch::Sender<()>,
}

impl ListTurn {
    /// Waits for a permit of `queue`, and then for one of the process.
    async fn take(queue: Arc<Semaphore>, max_idle: Duration) -> ListTurn {
        let ((progress, mut seen), (grant, granted)) = (watch::channel(()), oneshot::channel());
        // A separate task holds the permits, because a watcher that waits for the database does not
        // poll its streams.
        tokio::spawn(async move {
            let _permits = (queue.acquire().await, ALL_LISTS.acquire().await);
            let _ = grant.send(());
            while let Ok(Ok(())) = timeout(max_idle, seen.changed()).await {}
        });
        let _ = granted.await;
        ListTurn { progress }
    }

    /// Reports progress. Returns false if the turn has already ended.
    fn extend(&self) -> bool {
        self.progress.send(()).is_ok()
    }
}

/// Makes each list of a watch wait for its turn. `queue` limits the lists of one cluster.
pub(super) fn list_in_turns<T>(
    events: impl Stream<Item = Result<Event<T>>> + Unpin,
    queue: Arc<Semaphore>,
) -> impl Stream<Item = Result<Event<T>>> {
    stream::unfold((events, queue, false, None), |(mut events, queue, is_listing, mut turn)| async move {
        while is_listing && !turn.as_ref().is_some_and(ListTurn::extend) {
            turn = Some(ListTurn::take(queue.clone(), MAX_IDLE).await);
        }
        let event = events.next().await?;
        // `kube` sends `Init` before it reads the first page.
        let is_listing = matches!(event, Ok(Event::Init | Event::InitApply(_)));
        Some((event, (events, queue, is_listing, turn.filter(|_| is_listing))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::runtime::watcher::Error;

    /// Returns true if the future still waits after a moment.
    async fn waits(future: impl Future) -> bool {
        timeout(Duration::from_millis(100), future).await.is_err()
    }

    #[tokio::test]
    async fn a_fifth_list_waits_until_another_one_has_ended_or_failed() {
        for end in [Ok(Event::InitDone), Err(Error::NoResourceVersion)] {
            let begun = async |end| {
                let events = stream::iter([Ok(Event::Init), Ok(Event::InitApply(())), end]);
                let mut list = list_in_turns(events, Arc::new(Semaphore::new(1))).boxed();
                list.next().await;
                list
            };
            let mut lists = vec![begun(end).await];
            for _ in 0..4 {
                lists.last_mut().unwrap().next().await;
                lists.push(begun(Ok(Event::InitDone)).await);
            }
            assert!(waits(lists[4].next()).await);
            lists[0].next().await;
            timeout(MAX_IDLE / 2, lists[4].next()).await.expect("its turn");
        }
    }

    #[tokio::test]
    async fn a_list_without_progress_loses_its_turn() {
        let queue = Arc::new(Semaphore::new(1));
        let stuck = ListTurn::take(queue.clone(), Duration::from_millis(1)).await;
        let next = ListTurn::take(queue, MAX_IDLE).await;
        assert!(next.extend() && !stuck.extend());
    }
}
