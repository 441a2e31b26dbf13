//! Runs long computations without delaying other tasks.
//!
//! Long computations wait in queues, so that large files cannot use all processors. Each identity
//! and each run has its own queue. All other work shares one, in which people can delay each other.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

/// Computations with less input, in bytes, take only milliseconds.
const LONG: usize = 32 << 10;
/// Maximum number of tasks that use one queue at a time. Each task that waits for the queue's lock
/// occupies one of Tokio's 512 blocking threads.
const MAX_TASKS: usize = 32;
/// Maximum size of a text from a cluster or a chart that Petrel searches for secrets, in bytes.
const MAX_MASKED: usize = 2 << 20;
/// Replaces a text that Petrel leaves out because of its size.
pub const TOO_LARGE: &str = "(too large to show)";

/// The queues that are in use, by owner. They divide the processors, which the whole process shares.
/// With a second map, one owner could compute on two of them.
static QUEUES: Mutex<BTreeMap<String, Weak<Queue>>> = Mutex::new(BTreeMap::new());
/// The lock for the computations of tasks that have no queue.
static SHARED_LOCK: Mutex<()> = Mutex::new(());

tokio::task_local! {
    static QUEUE: Arc<Queue>;
    /// True after [`expect_long_computations`], or after a long computation.
    static MAY_BLOCK: Cell<bool>;
}

thread_local! {
    /// True while this thread has a [`Turn`]. A nested computation must not wait for another.
    static HAS_TURN: Cell<bool> = const { Cell::new(false) };
}

struct Queue {
    lock: Mutex<()>,
    permits: Semaphore,
}

impl Queue {
    fn of(owner: &str) -> Arc<Queue> {
        let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        queues.get(owner).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Queue { lock: Mutex::new(()), permits: Semaphore::new(MAX_TASKS) });
            queues.retain(|_, queue| queue.strong_count() > 0);
            queues.insert(owner.into(), Arc::downgrade(&queue));
            queue
        })
    }
}

struct Turn<'a> {
    _lock: MutexGuard<'a, ()>,
}

impl Turn<'_> {
    fn take(lock: &Mutex<()>) -> Turn<'_> {
        let _lock = lock.lock().unwrap_or_else(PoisonError::into_inner);
        HAS_TURN.set(true);
        Turn { _lock }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        HAS_TURN.set(false);
    }
}

/// Runs `work`, whose long computations wait only for those of the same `owner`.
/// A nested call keeps the queue of the outer call.
pub async fn in_queue_of<T>(owner: &str, work: impl Future<Output = T>) -> T {
    if QUEUE.try_with(|_| ()).is_ok() {
        return work.await;
    }
    let queue = Queue::of(owner);
    // `acquire` cannot fail, because the semaphore is never closed.
    let _permit = queue.permits.acquire().await;
    let mut work = pin!(work);
    let work = poll_fn(|context| match MAY_BLOCK.with(Cell::get) {
        true => without_blocking_others(|| work.as_mut().poll(context)),
        false => work.as_mut().poll(context),
    });
    QUEUE.scope(queue.clone(), MAY_BLOCK.scope(Cell::new(false), work)).await
}

/// Keeps all further code of the current [`in_queue_of`] from blocking other async tasks. Call this
/// after reading a large object, because many comparisons take quadratic time on its lists.
///
/// That code does not wait for the queue's lock, because it can hold a database connection.
pub async fn expect_long_computations() {
    if MAY_BLOCK.try_with(|may_block| may_block.set(true)).is_ok() {
        // The setting takes effect with the next poll.
        tokio::task::yield_now().await;
    }
}

/// Calls `work` without blocking other async tasks. `bytes` is the size of its input.
pub fn run_cpu_bound<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < LONG || HAS_TURN.get() {
        return work();
    }
    // Later code works on the result, for example on the objects of a large file.
    let _ = MAY_BLOCK.try_with(|may_block| may_block.set(true));
    let queue = QUEUE.try_with(Arc::clone);
    without_blocking_others(|| {
        let _turn = Turn::take(queue.as_ref().map_or(&SHARED_LOCK, |queue| &queue.lock));
        work()
    })
}

/// Like [`run_cpu_bound`], but waits in no queue. For work that must not wait for other people.
pub fn run_unqueued<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < LONG { work() } else { without_blocking_others(work) }
}

fn without_blocking_others<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Calls `mask`, which hides the secrets in a text of this size. Leaves out a text that is too
/// large. Truncating it first would be unsafe, because masking misses a truncated secret.
pub fn mask_or_omit(bytes: usize, mask: impl FnOnce() -> String) -> String {
    if bytes > MAX_MASKED { TOO_LARGE.into() } else { run_cpu_bound(bytes, mask) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::sync::mpsc::channel;

    const PATIENCE: std::time::Duration = std::time::Duration::from_secs(100);

    #[test]
    fn a_nested_computation_does_not_wait_for_itself() {
        assert_eq!(run_cpu_bound(LONG, || run_cpu_bound(LONG, || 1) + run_cpu_bound(LONG, || 2)), 3);
        assert!(!HAS_TURN.get());
    }

    #[tokio::test]
    async fn a_full_queue_delays_only_new_tasks_of_its_owner() {
        let nested = || in_queue_of("eve", in_queue_of("eve", std::future::pending::<()>()));
        let mut tasks: Vec<_> = (0..MAX_TASKS).map(|_| Box::pin(nested())).collect();
        assert!(tasks.iter_mut().all(|task| task.now_or_never().is_none()));
        assert_eq!(in_queue_of("eve", async {}).now_or_never(), None);
        assert_eq!(in_queue_of("bob", async {}).now_or_never(), Some(()));
        tasks.pop();
        assert_eq!(in_queue_of("eve", in_queue_of("eve", async {})).now_or_never(), Some(()));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn work_after_a_long_computation_does_not_block_other_tasks() {
        let work = in_queue_of("ann", async {
            run_cpu_bound(LONG, || ());
            tokio::task::yield_now().await;
            // Block this thread until another task has run.
            let (ran, has_run) = channel();
            tokio::spawn(async move { ran.send(()) });
            has_run.recv_timeout(PATIENCE)
        });
        tokio::spawn(work).await.unwrap().expect("the other task runs");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_files_do_not_delay_other_tasks() {
        let ((locked, is_locked), (finish, is_finished)) = (channel(), channel::<()>());
        std::thread::spawn(move || {
            let _turn = SHARED_LOCK.lock();
            locked.send(()).unwrap();
            is_finished.recv_timeout(PATIENCE)
        });
        is_locked.recv().unwrap();
        let parsed = tokio::spawn(async { crate::yaml::check_syntax(&format!("a: {}", "a".repeat(LONG))) });
        tokio::spawn(async {}).await.unwrap();
        assert!(!parsed.is_finished());
        finish.send(()).unwrap();
        assert_eq!(parsed.await.unwrap(), Ok(()));
    }
}
