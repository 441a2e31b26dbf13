//! What the periodic statements of a process share: the agenda, the leases and the seals.

use super::connection::DbConnection;
use super::pool::Pool;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, broadcast};
use tokio::time::{sleep, timeout};

/// How long closing waits for a statement that is under way.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);

/// One connection outside of the pool, so that periodic statements never wait for the pool.
#[derive(Clone, Debug)]
pub(crate) struct BackgroundConnection {
    pool: Pool,
    slot: Arc<Mutex<Option<DbConnection>>>,
}

/// Dropping this value closes the connection, so an error or an interruption leads to a new one.
pub(crate) struct TakenConnection<'a> {
    pub connection: DbConnection,
    slot: MutexGuard<'a, Option<DbConnection>>,
}

impl BackgroundConnection {
    pub fn beside(pool: &Pool) -> BackgroundConnection {
        BackgroundConnection { pool: pool.clone(), slot: Arc::default() }
    }

    /// Waits until the connection is free. Opens it if necessary.
    pub async fn take(&self) -> sqlx::Result<TakenConnection<'_>> {
        let mut slot = self.slot.lock().await;
        let connection = match slot.take() {
            _ if self.pool.closed.is_cancelled() => return Err(sqlx::Error::PoolClosed),
            Some(open) => open,
            None => Box::pin(DbConnection::open(&self.pool.server)).await?,
        };
        Ok(TakenConnection { connection, slot })
    }

    pub async fn close(&self) {
        let close = async {
            if let Some(open) = self.slot.lock().await.take() {
                open.close().await;
            }
        };
        let _ = timeout(CLOSE_WITHIN, close).await;
    }
}

impl TakenConnection<'_> {
    pub fn put_back(mut self) {
        *self.slot = Some(self.connection);
    }
}

/// The results of a statement that one task repeats for all subscribers.
#[derive(Clone, Debug)]
pub(crate) struct SharedPoll<T>(broadcast::Sender<T>);

/// Paces the task of a [`SharedPoll`].
pub(crate) struct Rounds<T> {
    every: Duration,
    subscribers: broadcast::WeakSender<T>,
}

impl<T: Clone> SharedPoll<T> {
    pub fn new(every: Duration) -> (SharedPoll<T>, Rounds<T>) {
        let sender = broadcast::Sender::new(8);
        let rounds = Rounds { every, subscribers: sender.downgrade() };
        (SharedPoll(sender), rounds)
    }

    pub fn subscribe(&self) -> broadcast::Receiver<T> {
        self.0.subscribe()
    }
}

impl<T> Rounds<T> {
    /// Waits for the next round that has subscribers. Returns `None` once the poll is dropped.
    pub async fn next(&mut self) -> Option<broadcast::Sender<T>> {
        loop {
            sleep(self.every).await;
            let subscribers = self.subscribers.upgrade()?;
            if subscribers.receiver_count() > 0 {
                return Some(subscribers);
            }
        }
    }
}
